//! ALTER SINK, and restored sinks.

use super::{Receiver, changes, data, sink};
use crate::sink_checks::{restored, sink_status, soon_reported};
use crate::support::node::{Node, all, column, run};
use crate::support::source_checks::refused;
use crate::support::wait::soon;

#[test]
fn set_from_sends_the_unsent_changes_and_then_the_difference() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql().await;
        let mut receiver = Receiver::start(&sql).await;
        all(&sql, &[
            "insert into t values (1, 1), (2, 2)",
            "create materialized view old as table t",
            "create table new (id int primary key, n int, more text); insert into new values (2, 2, null), (3, 4, 'm')",
            "create table unfit (id int primary key, n text)",
            &sink("old", ""),
        ]).await;
        assert_eq!(receiver.accept(), "1=1 2=2");
        soon_reported(&sql).await;
        all(
            &sql,
            &[
                "alter sink s pause",
                "insert into t values (3, 3)",
                "alter sink s set from new",
                "insert into t values (9, 9)",
                "delete from new where id = 2",
            ],
        )
        .await;
        refused(
            &sql,
            &[
                ("drop table t cascade", "55006"),
                ("alter sink s set from old", "42804"),
                ("alter sink s set from unfit", "42804"),
            ],
        )
        .await;
        all(&sql, &["create materialized view third as table new"]).await;
        refused(&sql, &[("alter sink s set from third", "55006")]).await;
        // Without the sink, the history of both relations would be gone after this.
        let now = column(&sql, "select mz_now()").await;
        let is_compacted = format!(
            "select read_frontier > {now} from mz_frontiers f join mz_objects o on o.id = f.object_id where o.name = 'unfit'"
        );
        soon(&sql, &is_compacted, "t").await;
        node.crash();
        let sql = node.sql().await;
        assert_eq!(column(&sql, &sink_status("status", "s")).await, "paused");
        all(&sql, &["alter sink s resume"]).await;
        assert_eq!(receiver.accept(), "3=3");
        let difference = receiver.next();
        assert_eq!(changes(&difference), "1=null 3=4");
        assert_eq!(data(&difference)[1]["value"]["more"], "m");
        receiver.answer("200 OK");
        assert_eq!(receiver.accept(), "2=null");
        all(
            &sql,
            &["drop table t cascade", "insert into new values (5, 5)"],
        )
        .await;
        assert_eq!(receiver.accept(), "5=5");
    });
}

#[test]
fn options_are_checked_and_shown() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let _receiver = Receiver::start(&sql).await;
        all(
            &sql,
            &[
                &sink(
                    "t",
                    "snapshot = false, portable json, commit interval '90s', request timeout '1s'",
                ),
                "alter sink s set (max request size = '2kB', max request changes 7)",
                "alter sink s reset (request timeout)",
            ],
        )
        .await;
        let shown = column(&sql, "select create_sql from mz_sinks").await;
        let options = "WITH (SNAPSHOT = false, PORTABLE JSON, COMMIT INTERVAL = '90 seconds', MAX REQUEST SIZE = 2048, MAX REQUEST CHANGES = 7)";
        assert!(shown.ends_with(options), "{shown}");
        all(&sql, &["drop sink s", &shown]).await;
        for (change, sqlstate) in [
            ("set (max request size '1GB')", "22023"),
            ("set (max request changes 0)", "22023"),
            ("set (request timeout '-1s')", "22023"),
            ("set (commit interval '2 hours')", "22023"),
            ("set (commit interval 'soon')", "22007"),
            ("set (snapshot)", "22023"),
            ("reset (commit interval '1s')", "42601"),
            ("set (colour 'red')", "42601"),
            ("skip change ''", "55000"),
        ] {
            refused(&sql, &[(&format!("alter sink s {change}"), sqlstate)]).await;
        }
    });
}

#[test]
fn a_restored_sink_goes_on_from_a_table_and_begins_again_from_a_view() {
    run(async {
        for (from, expected) in [("t", "2=2"), ("v", "1=1 2=2")] {
            let mut node = Node::start();
            let sql = node.sql().await;
            let mut receiver = Receiver::start(&sql).await;
            all(
                &sql,
                &[
                    "insert into t values (1, 1)",
                    "create materialized view v as table t",
                    &sink(from, "request timeout '1 hour'"),
                ],
            )
            .await;
            assert_eq!(receiver.accept(), "1=1");
            all(&sql, &["insert into t values (2, 2)"]).await;
            receiver.next();
            let (_copy, sql) = restored(&node, &["--pause-sinks", "--without-secrets"]).await;
            node.server.kill9();
            receiver.answer("close");
            assert_eq!(column(&sql, &sink_status("status", "s")).await, "paused");
            all(
                &sql,
                &[
                    &format!("alter secret key as '{}'", super::KEY),
                    "alter sink s resume",
                ],
            )
            .await;
            assert_eq!(receiver.accept(), expected);
            all(&sql, &["delete from t where id = 1"]).await;
            assert_eq!(receiver.accept(), "1=null");
        }
    });
}
