//! Rows that expire.

use super::webhooks::{added, post};
use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, all, column, run};
use crate::support::part_checks::small_parts;
use crate::support::source_checks::refused;
use crate::support::wait::soon;
use crate::support::warnings::warnings_of;

const TTL: &str = "(ttl = '1 second', ttl_column = 'at')";
const IDS: &str = "select string_agg(id::text, ' ' order by id) from t";

#[test]
fn old_rows_leave_a_table_on_disk_and_its_views_in_batches() {
    run(async {
        let mut node = Node::start_with(small_parts);
        let sql = node.sql().await;
        all(&sql, &["create table t (id int primary key, at timestamptz)",
            "insert into t select g, now() - interval '1 day' from generate_series(10, 10000) g",
            "insert into t values (1, null), (2, 'infinity'), (3, now() + interval '1 day')",
            "create materialized view total as select count(*) from t"]).await;
        all(
            &sql,
            &[
                "alter table t set (ttl = '1 year', ttl_column = 'at')",
                "insert into t values (4, now() - interval '364 days'), (5, '-infinity')",
            ],
        )
        .await;
        soon(&sql, "select count(*) from t where id in (4, 5)", "1").await;
        let plan = column(&sql, "explain select at, id from t where at <= '2020-01-01' and (at, id) > ('2010-01-01', '1') order by at, id limit 9").await;
        assert!(plan.contains("the index of its TTL"), "{plan}");
        let watcher = node
            .sql_after("begin; declare c cursor for subscribe total with (snapshot = false)")
            .await;
        all(&sql, &[&format!("alter table t set {TTL}")]).await;
        soon(&sql, "table total", "3").await;
        let first = watcher.rows("fetch 2 c").await.expect("changes").line();
        assert!(first.contains("|1|5899"), "{first}");
        node.crash();
        let sql = node
            .sql_after("alter table t rename at to seen; insert into t values (5, now())")
            .await;
        soon(&sql, IDS, "1 2 3").await;
        assert_eq!(
            column(&sql, "select reloptions from pg_class where relname = 't'").await,
            r#"{"ttl=1 second",ttl_column=seen}"#
        );
    });
}

#[test]
fn rows_that_cannot_be_deleted_do_not_keep_the_others() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        all(&sql, &["create table t (id int not null unique, at date)", "insert into t select generate_series(1, 20), '2020-01-01'",
            "create table refusing (id int references t (id)); insert into refusing values (2)",
            "create table child (id int primary key references t (id) on delete cascade); insert into child values (3), (4)",
            "create table grandchild (id int references child); insert into grandchild values (4)",
            "alter table t enable row level security, force row level security", &format!("alter table t set {TTL}")]).await;
        soon(&sql, IDS, "2 4").await;
        assert_eq!(column(&sql, "table child").await, "4");
        let status = "select rows_deleted || ' ' || coalesce(substring(error from 'foreign key'), '') from mz_internal.mz_expiry_statuses";
        soon(&sql, status, "18 foreign key").await;
        let renewal = node
            .sql_after("begin; update t set at = 'infinity' where id = 2")
            .await;
        all(&sql, &["delete from refusing", "delete from grandchild"]).await;
        soon(&sql, IDS, "2").await;
        all(&renewal, &["commit"]).await;
        soon(&sql, status, "19 ").await;
        assert_eq!(column(&sql, IDS).await, "2");
    });
}

#[test]
fn a_webhook_forgets_the_deliveries_that_are_deleted() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        let leader = mesh
            .place(mesh.roles(0, None).await.expect("roles").env_leader)
            .expect("a node");
        let (sql, at) = (
            sessions(&mesh).await.remove((leader + 1) % 3),
            mesh.node((leader + 1) % 3).http_addr(),
        );
        all(&sql, &["create source w from webhook body format json array include timestamp as at deduplicate by header 'id'
            with (ttl = '1 day', retain history for '1 minute', ttl_column = 'at')"]).await;
        let shown = sql
            .rows("show create source w")
            .await
            .expect("a row")
            .line()
            .replace("public.w|", "");
        all(&sql, &["drop source w", &shown]).await;
        let deliver = || post(at, "w", "id: a\r\n", "[1, 2]");
        assert_eq!([deliver(), deliver()], [added(2), added(0)]);
        for delete in ["delete from w where delivery_id = 'a'", "delete from w"] {
            assert_eq!(sql.count(delete).await.expect(delete), 2);
            assert_eq!(deliver(), added(2));
        }
        refused(&sql, &[("update w set body = '1'", "42809")]).await;
        all(&sql, &["alter source w set (ttl = '1 second')"]).await;
        mesh.node_mut(leader).kill9();
        soon(&sql, "select count(*) from w", "0").await;
        assert_eq!(deliver(), added(2));
    });
}

#[test]
fn wrong_options_are_refused() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(&format!(
                "create table t with {TTL} as select 1 as id, localtimestamp as at"
            ))
            .await;
        all(&sql, &["alter table t set (fillfactor = 50)"]).await;
        refused(
            &sql,
            &[
                ("create table u (at date) with (ttl = '1 day')", "22023"),
                (&format!("create table u (at int) with {TTL}"), "42804"),
                (
                    &format!("create source u from webhook body format text with {TTL}"),
                    "42703",
                ),
                (
                    &format!("create temporary table u (at date) with {TTL}"),
                    "0A000",
                ),
                (
                    &format!("create materialized view u with {TTL} as table t"),
                    "0A000",
                ),
                ("alter table t set (ttl = '-1 day')", "22023"),
                ("alter table t set (ttl = '100000 years')", "22023"),
                ("alter table t drop at", "2BP01"),
                ("alter table t alter at type text", "2BP01"),
            ],
        )
        .await;
        soon(&sql, "select count(*) from t", "0").await;
        all(&sql, &["alter table t reset (ttl), drop at"]).await;
        let held = Node::start_with(|launch| launch.args(&["--hold-level", "2"]));
        refused(
            &held.sql().await,
            &[
                (&format!("create table t (at date) with {TTL}"), "0A000"),
                (
                    "create source w from webhook body format text include timestamp",
                    "0A000",
                ),
                (
                    "create connection h to http (url 'http://127.0.0.1') with (validate = false)",
                    "0A000",
                ),
            ],
        )
        .await;
    });
}

#[test]
fn an_unclear_unit_gets_a_warning() {
    run(async {
        let node = Node::start();
        let create = "create table t (at date) with (ttl = 30, ttl_column = 'at')";
        assert_eq!(
            warnings_of(&node, create).await,
            ["TTL '30' means 30 seconds"]
        );
        for (age, expected) in [
            ("6M", "TTL '6M' means 6 minutes"),
            ("1y 6m", "TTL '1y 6m' means 12 months 6 minutes"),
            ("6 min", ""),
            ("1h 30m", ""),
            ("P6M", ""),
            ("00:30", ""),
        ] {
            let alter = format!("alter table t set (ttl = '{age}')");
            assert_eq!(warnings_of(&node, &alter).await.concat(), expected);
        }
    });
}
