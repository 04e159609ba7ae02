//! docs/reference/metrics.md names every metric, and every metric that it names is there.

use std::collections::BTreeSet;

use crate::concurrency::write_locks::must;
use crate::support::mesh::{form, sessions};
use crate::support::node::run;

/// The names in backquotes.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

#[test]
fn metrics_are_those_of_the_documentation() {
    run(async {
        let text = include_str!("../../../docs/reference/metrics.md");
        let documented: BTreeSet<&str> = quoted(text)
            .filter(|name| name.starts_with("clusterd_"))
            // Those of connectors need one: see `sources.rs`.
            .filter(|name| !matches!(name.split('_').nth(1), Some("source" | "sink" | "webhook")))
            .map(|name| name.split('{').next().unwrap_or(name))
            .collect();
        let (mesh, _dir) = form(3).await;
        for (n, sql) in sessions(&mesh).await.iter().enumerate() {
            let statements = format!(
                "create table t{n} (k int); insert into t{n} values (1); create materialized view m{n} as select count(*) as c from t{n}"
            );
            sql.run(&statements).await.expect("statements");
            sql.run(&format!("select c from m{n}")).await.expect("rows");
            let subscribe =
                format!("begin; declare c cursor for subscribe m{n}; fetch 1 c; commit");
            sql.run(&subscribe).await.expect("a subscription");
        }
        assert_eq!(
            mesh.sql(0)
                .await
                .expect("a session")
                .state("nonsense")
                .await,
            "42601"
        );
        // Counters by table appear with their first event.
        let both = sessions(&mesh).await;
        let (a, b) = (&both[0], &both[1]);
        must(a, "begin; delete from t0").await;
        must(b, "begin; delete from t1").await;
        tokio::join!(a.state("delete from t1"), b.state("delete from t0"));
        must(b, "rollback").await;
        must(a, "rollback; begin; table t0; insert into t1 values (2)").await;
        must(b, "delete from t0").await;
        assert_eq!(a.state("commit").await, "40001");
        let mut found = BTreeSet::new();
        let mut tasks = BTreeSet::new();
        for place in 0..3 {
            let (_, body) = mesh.node(place).http("/metrics").expect("an answer");
            for line in body.lines() {
                let mut words = line.split(' ');
                if line.starts_with("# TYPE clusterd_") {
                    found.extend(words.nth(2).map(str::to_owned));
                }
                let busy = line.strip_prefix("clusterd_task_busy_seconds_total{task=\"");
                tasks.extend(busy.and_then(|rest| Some(rest.split_once('"')?.0.to_owned())));
            }
        }
        let unknown = found.iter().filter(|name| !documented.contains(&name[..]));
        assert_eq!(unknown.count(), 0, "{found:?} against {documented:?}");
        let missing: Vec<_> = documented
            .iter()
            .filter(|name| !found.contains(**name))
            .collect();
        assert!(missing.is_empty(), "{missing:?}");
        // The table of tasks: everything that sessions share is measured.
        let (_, table) = text.split_once("| task | what it is |").expect("the table");
        let rows = table.lines().skip(2).take_while(|row| row.starts_with('|'));
        let named = rows.flat_map(|row| quoted(row.split('|').nth(1).unwrap_or_default()));
        let named: BTreeSet<String> = named.map(str::to_owned).collect();
        assert_eq!(tasks, named);
    });
}
