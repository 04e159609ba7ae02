//! Collations in indexes, as the default of a database, and beside older nodes. `tests/sql/collations.slt` has their
//! answers.

use std::time::Duration;

use harness::Target;

use crate::resources::nesting::state_within;
use crate::support::node::{Node, all, column, run};
use crate::support::plans::rows_read;

#[test]
fn indexes_on_disk_serve_orders_and_equality_after_a_restart() {
    let mut node = Node::start_with(|launch| launch.args(&["--tail-bytes", "16kB"]));
    run(async {
        let statements = [
            r#"create table people (id int primary key, team text collate "de-x-icu", name text collate "de-x-icu", plain text)"#,
            "create index on people (team, name)",
            "insert into people select i, chr(65 + i % 3 * 16), n, n
             from generate_series(1, 3000) i, concat(chr(65 + i % 26 + i % 4 / 2 * 32), i) n",
            "create index on people (name)",
            r#"create index on people (plain collate "sv-x-icu")"#,
            "update people set name = 'Ä1' where id = 5",
        ];
        all(&node.sql().await, &statements).await;
    });
    node.crash();
    run(async {
        let sql = node.sql().await;
        for rest in [
            "order by name limit 5",
            "where name > 'b' order by name limit 5",
            "where name = 'Ä1'",
            "where team = 'Q' order by name desc limit 5",
            "order by team, name limit 5",
            r#"order by plain collate "sv-x-icu" limit 5"#,
        ] {
            let query = format!("select id from people {rest}");
            all(&sql, &["set clusterd.execution = 'interpreter'"]).await;
            let expected = column(&sql, &query).await;
            all(&sql, &["reset clusterd.execution"]).await;
            assert_eq!(column(&sql, &query).await, expected, "{query}");
            let (rows, plan) = rows_read(&sql, &query).await;
            assert!(rows < 100, "{query}: {plan}");
        }
    });
}

#[test]
fn a_database_keeps_its_default_collation() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let session = async |database: &str| {
            let target = Target {
                dbname: database.to_owned(),
                ..node.server.target()
            };
            target.connect().await.expect("a session")
        };
        all(
            &sql,
            &[
                "create database forest locale 'en_US.UTF-8'",
                "alter database forest reset all",
            ],
        )
        .await;
        let statements = [
            "create table trees (name text); insert into trees values ('Birch'), ('Willow'), ('acorn')",
            "create materialized view first as select min(name), count(*) filter (where name < 'c') from trees",
        ];
        all(&session("forest").await, &statements).await;
        all(&sql, &["create database copy template forest"]).await;
        for database in ["forest", "copy"] {
            let own = session(database).await;
            assert_eq!(
                column(&own, "select * from trees order by name").await,
                "acorn Birch Willow"
            );
            assert_eq!(column(&own, "select * from first").await, "acorn|2");
            let as_json = "select name from trees order by jsonb_build_array(name)";
            assert_eq!(column(&own, as_json).await, "acorn Birch Willow");
            let of_names = "select 'a'::name < 'B'::text, 'a'::name::text < 'B'";
            assert_eq!(column(&own, of_names).await, "f|f");
            assert_eq!(column(&own, "show lc_collate").await, "en_US.UTF-8");
            assert_eq!(
                column(&own, r#"select 'a' < 'B', 'a' < 'B' collate "C""#).await,
                "t|f"
            );
        }
        let listed =
            "select datcollate from pg_database where datname in ('clusterd', 'copy') order by 1";
        assert_eq!(column(&sql, listed).await, "C en_US.UTF-8");
        assert_eq!(
            column(&sql, "select count(*) from pg_db_role_setting").await,
            "0"
        );
        assert_eq!(
            sql.state("create database other locale 'xx_YY'").await,
            "42704"
        );
        assert_eq!(
            sql.state("create database other template forest locale 'C'")
                .await,
            "22023"
        );
    });
}

#[test]
fn changes_within_a_timestamp_sort_in_their_collation() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(r#"create table t (a text collate "de-x-icu"); insert into t values ('B'), ('ä'), ('a'), (null)"#)
            .await;
        for rows in ["t", "(select a || '' as a from t)"] {
            all(&sql, &["begin", &format!("declare c cursor for subscribe {rows} within timestamp order by a desc nulls last")]).await;
            let changes = column(&sql, "fetch 4 c").await;
            let values = Vec::from_iter(
                changes
                    .split(' ')
                    .filter_map(|change| change.rsplit('|').next()),
            );
            assert_eq!(values[..3], ["B", "ä", "a"], "{changes}");
            all(&sql, &["rollback"]).await;
        }
    });
}

#[test]
fn a_megabyte_of_combining_marks_takes_linear_time() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        for marks in ["chr(769) || chr(803)", "chr(3953) || chr(3954)"] {
            let query =
                format!(r#"select 'a' || repeat({marks}, 250000) < 'b' collate "und-x-icu""#);
            assert_eq!(
                state_within(&sql, Duration::from_secs(60), &query).await,
                "00000"
            );
        }
    });
}

#[test]
fn collations_wait_for_all_nodes_to_know_them() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--hold-level", "3"]));
        let sql = node
            .sql_after(r#"create table t (a text collate "C")"#)
            .await;
        for statement in [
            r#"create table u (a text collate "de-x-icu")"#,
            r#"create view v as select a collate "de-x-icu" from t"#,
            r#"create index on t (a collate "de-x-icu")"#,
            "create database d locale 'en_US.UTF-8'",
            r#"create collation bytes from "C""#,
            "create text search configuration own (copy = simple)",
        ] {
            assert_eq!(sql.state(statement).await, "0A000", "{statement}");
        }
    });
}
