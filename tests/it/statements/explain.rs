//! EXPLAIN ANALYZE, the same figures in system relations, warnings about costly plans, and the
//! indexes that EXPLAIN suggests.
//!
//! The scripts in `explain/` are statements with their notices and rows. Memory is shown as `*`.

use std::error::Error;
use std::fmt::Write;

use harness::Sql;
use harness::wire::Raw;

use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, all, column, refusal, run};
use crate::support::wait::soon;

const STATISTICS: &str = "mz_internal.mz_dataflow_operator_statistics";

/// Waits for the newest feature level, which the cheapest plans and requests to other nodes need.
async fn upgraded(sql: &Sql) {
    soon(sql, "select mz_now() - interval '1 day' < now()", "t").await;
}

struct Script(Raw);

impl goldenscript::Runner for Script {
    type Command = goldenscript::Command;

    fn run(
        &mut self,
        command: &Self::Command,
        _: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        let mut out = String::new();
        for message in self.0.query(&command.name)? {
            match message.tag {
                // The scripts' queries have one column.
                b'D' => writeln!(
                    out,
                    "{}",
                    without_memory(str::from_utf8(&message.body[6..])?)
                )?,
                b'N' | b'E' => {
                    let field = |code| message.field(code).unwrap_or_default();
                    writeln!(out, "{}: {}", field(b'S'), field(b'M'))?;
                    if let Some(hint) = message.field(b'H') {
                        writeln!(out, "HINT: {hint}")?;
                    }
                }
                _ => {}
            }
        }
        Ok(out)
    }
}

fn without_memory(line: &str) -> String {
    let masked = line.split_once("memory=").and_then(|(before, rest)| {
        let (_, after) = rest.split_once(" kB")?;
        Some(format!("{before}memory=*{after}"))
    });
    masked.unwrap_or_else(|| line.to_owned())
}

fn script(name: &str) {
    run(async {
        let node = Node::start();
        upgraded(&node.sql().await).await;
        let raw = Raw::session(node.server.sql_addr()).expect("a session");
        let path = format!(
            "{}/../tests/it/statements/explain/{name}",
            env!("CARGO_MANIFEST_DIR")
        );
        goldenscript::run(&mut Script(raw), path).expect("the script's output is as recorded");
    });
}

#[test]
fn queries_count_their_rows() {
    script("queries_count_their_rows");
}

#[test]
fn views_count_their_rows() {
    script("views_count_their_rows");
}

#[test]
fn costly_plans_get_a_notice() {
    script("costly_plans_get_a_notice");
}

#[test]
fn mistakes_get_advice() {
    script("mistakes_get_advice");
}

#[test]
fn indexes_are_suggested() {
    script("indexes_are_suggested");
}

async fn lines(sql: &Sql, statement: &str) -> Vec<String> {
    let answer = sql.rows(statement).await.expect(statement);
    let cells = answer.rows().iter().flatten().flatten();
    cells.cloned().collect()
}

/// The number that follows `label` in the first line of this operator.
fn figure(plan: &[String], operator: &str, label: &str) -> f64 {
    let line = plan.iter().find(|line| line.trim().starts_with(operator));
    let number = line.and_then(|line| line.split_once(label)?.1.split([' ', ')']).next());
    let number = number.and_then(|number| number.parse().ok());
    number.unwrap_or_else(|| panic!("no {label} of {operator} in\n{}", plan.join("\n")))
}

#[test]
fn every_suggested_index_is_used_by_the_next_view() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                r#"create cluster "Other";
                create table f (id int primary key, a int, b text, n numeric);
                create table d (id int primary key, "B" text, n numeric, v int);
                create table e (id int primary key, v int);
                create materialized view m in cluster "Other" as select id, v + 1 as w from e"#,
            )
            .await;
        upgraded(&sql).await;
        for query in [
            "select f.id, d.v from f join d on d.id = f.a where d.v > 3",
            r#"select f.id from f join d on d."B" = f.b and d.id = f.a"#,
            "select f.id from f join d using (n)",
            "select f.id, e.v from f join d on d.id = f.a join e on e.id = d.v",
            "select f.id, d.v from f left join d on d.id = f.a",
            "select f.id from f join m on m.w = f.a",
            "select x.id from f x join f y on x.a = y.id",
        ] {
            let create = format!(r#"create materialized view v in cluster "Other" as {query}"#);
            let suggested = async || {
                let mut plan = lines(&sql, &format!("explain {create}")).await;
                plan.retain(|line| line.contains("CREATE INDEX"));
                plan
            };
            let indexes = suggested().await;
            assert!(!indexes.is_empty(), "{query}");
            all(&sql, &[&indexes.concat(), &create]).await;
            let used = "select count(*) from mz_internal.mz_compute_dependencies \
                        join mz_indexes on id = dependency_id";
            assert_eq!(
                column(&sql, used).await,
                indexes.len().to_string(),
                "{query}"
            );
            all(&sql, &["drop materialized view v"]).await;
            assert_eq!(suggested().await, [""; 0], "{query}");
            let drop = "select 'drop index ' || string_agg(quote_ident(name), ',') from mz_indexes";
            all(&sql, &[&column(&sql, drop).await]).await;
        }
    });
}

/// The filter hashes 138 MB, which takes more than 100 ms on any processor. A busy machine only
/// adds to times, so nothing here has an upper bound but the time of the whole.
#[test]
fn time_and_memory_are_charged_to_the_operator_that_takes_them() {
    run(async {
        let node = Node::start();
        let query = "select distinct g from (select g from t order by v limit 2000) s \
                     where length(md5(repeat(g::text, 20000))) > 0";
        let sql = node
            .sql_after(&format!(
                "create table t (g int, v int);
                insert into t select g, g from generate_series(1, 2000) g;
                create materialized view m as {}",
                query.replace("distinct ", "")
            ))
            .await;
        assert_eq!(column(&sql, "select count(*) from m").await, "2000");
        let plan = lines(&sql, "explain analyze materialized view m").await;
        let time = |operator| figure(&plan, operator, "time=");
        assert!(time("MapFilterProject") > 50.0, "{plan:#?}");
        assert!(time("TopK") > 0.0 && time("Source") > 0.0, "{plan:#?}");
        assert!(figure(&plan, "TopK", "memory=") > 30.0, "{plan:#?}");

        let plan = lines(&sql, &format!("explain analyze {query}")).await;
        let time = |operator| figure(&plan, operator, "time=");
        assert!(time("Run once") <= figure(&plan, "Execution", "Time: "));
        assert!(time("TopK") > 0.0, "{plan:#?}");
        assert!(time("Filter") > 50.0, "{plan:#?}");
        let parts = time("TopK") + time("Filter") + time("Distinct");
        assert!(parts < time("Run once"), "{plan:#?}");
        assert!(figure(&plan, "TopK", "memory=") > 30.0, "{plan:#?}");
    });
}

#[test]
fn the_operators_within_a_recursion_have_their_own_figures() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        upgraded(&sql).await;
        let setup = [
            "create table e (a int, b int); insert into e values (1, 2), (2, 3), (3, 4), (8, 9)",
            "create materialized view m as with recursive r (n) as \
             (select 1 union select b from r join e on a = n) table r",
        ];
        all(&sql, &setup).await;
        assert_eq!(column(&sql, "select count(*) from m").await, "4");
        let plan = lines(&sql, "explain analyze materialized view m").await;
        assert_eq!(figure(&plan, "LinearJoin", "(rows="), 3.0, "{plan:#?}");
        assert!(figure(&plan, "LinearJoin", "memory=") > 0.0, "{plan:#?}");
    });
}

#[test]
fn a_view_of_the_own_transaction_has_no_figures_yet() {
    run(async {
        let node = Node::start();
        let setup = "create table t (a int); begin; create cluster c (workers 1);
            create materialized view m in cluster c as table t";
        let sql = node.sql_after(setup).await;
        let plan = lines(&sql, "explain analyze materialized view m").await;
        let last = plan.last().map(String::as_str);
        assert_eq!(last, Some("No replica has reported figures."));
    });
}

#[test]
fn every_node_reports_the_skew_of_a_replica_on_another() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sessions = sessions(&mesh).await;
        upgraded(&sessions[0]).await;
        all(
            &sessions[0],
            &[
                "create cluster two (workers 2, replication factor 1)",
                "create table t (k int, v int)",
                "insert into t select 1, g from generate_series(1, 500) g",
                "create materialized view m in cluster two as \
                 select v, lag(v) over (partition by k order by v) from t",
            ],
        )
        .await;
        for sql in &sessions {
            assert_eq!(column(sql, "select count(*) from t").await, "500");
            assert_eq!(lines(sql, "select v from m where v = 7").await, ["7"]);
            let plan = lines(sql, "explain analyze materialized view m").await;
            assert_eq!(figure(&plan, "Window", "(rows="), 500.0);
            assert_eq!(figure(&plan, "Window", "skew rows="), 2.0);
            assert!(figure(&plan, "Source", "skew rows=") < 1.3, "{plan:#?}");
            assert_eq!(figure(&plan, "Replica", "workers="), 2.0);
            let by_worker = format!(
                "select rows from {STATISTICS} join mz_internal.mz_dataflow_operators \
                 using (object_id, operator_id) where operator like 'Window%' order by 1"
            );
            assert_eq!(column(sql, &by_worker).await, "0 500");

            let in_cluster = ["set cluster = two", "set clusterd.execution = 'dataflow'"];
            all(sql, &in_cluster).await;
            let query = "explain analyze select v % 10, count(*) from m group by 1";
            let plan = lines(sql, query).await;
            assert_eq!(figure(&plan, "GetArrangement", "(rows="), 500.0);
            assert_eq!(figure(&plan, "Reduce", "(rows="), 10.0);
        }
    });
}

#[test]
fn figures_need_the_privileges_of_explain() {
    run(async {
        let node = Node::start();
        let admin = node
            .sql_after(
                "create role app login; grant create on schema public to app;
                create cluster closed; create table t (a int); create index i on t (a);
                create materialized view theirs as select sum(a) from t",
            )
            .await;
        let app = node.server.target().connect_as("app", None).await;
        let app = app.expect("a session");
        let visible = format!(
            "select distinct name from {STATISTICS} join mz_objects on id = object_id order by 1"
        );
        soon(&admin, &visible, "i theirs").await;
        for target in ["materialized view theirs", "index i", "table t"] {
            let denied = refusal(&app, &format!("explain analyze {target}")).await;
            assert!(denied.starts_with("42501"), "{denied}");
            assert_eq!(denied, refusal(&app, &format!("explain {target}")).await);
        }
        assert_eq!(column(&app, &visible).await, "");

        all(&admin, &["grant select on t to app"]).await;
        let create = "create materialized view own as select max(a) from t";
        all(&app, &[create, "explain analyze materialized view own"]).await;
        assert_eq!(column(&app, &visible).await, "own");
        all(
            &app,
            &["set cluster = closed; set clusterd.execution = dataflow"],
        )
        .await;
        assert_eq!(
            refusal(&app, "explain analyze select from t x join t y using (a)").await,
            "42501: permission denied for cluster closed"
        );

        all(&admin, &["revoke select on t from app"]).await;
        assert_eq!(column(&app, &visible).await, "");
        all(&admin, &["grant pg_read_all_stats to app"]).await;
        assert_eq!(column(&app, &visible).await, "i own theirs");
    });
}

#[test]
fn a_query_is_analyzed_with_its_parameters_and_a_view_after_a_replan() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (a int); insert into t select generate_series(1, 10);
                create view v as select a from t;
                create materialized view m as select a from v",
            )
            .await;
        let query = "explain analyze select distinct a from t where a <= $1";
        let rows = sql.client().query(query, &[&4i32]).await.expect("a plan");
        let plan: Vec<String> = rows.iter().map(|row| row.get(0)).collect();
        assert_eq!(figure(&plan, "Distinct", "(rows="), 4.0);

        all(
            &sql,
            &["create or replace view v as select a from t where a > 7"],
        )
        .await;
        assert_eq!(column(&sql, "select count(*) from m").await, "3");
        let plan = lines(&sql, "explain analyze materialized view m").await;
        assert_eq!(figure(&plan, "Source", "(rows="), 10.0);
        assert_eq!(figure(&plan, "ArrangeBy", "arranged="), 3.0);
    });
}

#[test]
fn parameters_of_a_wider_integer_type_use_an_index() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int primary key); insert into t select generate_series(1, 5000)",
            )
            .await;
        let query = "select k from t where k between $1::int8 and $2::int8";
        for (to, count) in [(4993_i64, 3), (1 << 40, 10)] {
            let rows = sql.client().query(query, &[&4991_i64, &to]).await;
            assert_eq!(rows.expect("rows").len(), count);
            let explain = format!("explain analyze {query}");
            let plan = sql.client().query(&explain, &[&4991_i64, &to]).await;
            let plan: Vec<String> = plan.expect("a plan").iter().map(|row| row.get(0)).collect();
            assert_eq!(figure(&plan, "Get", "rows=") as usize, count, "{plan:#?}");
        }
    });
}
