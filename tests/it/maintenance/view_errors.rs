//! `mz_view_errors` lists the errors that views hold.

use crate::support::node::{Node, all, column, run};
use crate::support::wait::soon;

#[test]
fn held_errors_are_listed_for_those_who_may_read_the_view() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let listed = "select name, sqlstate from mz_internal.mz_view_errors";
        all(
            &sql,
            &[
                "create table t (a text); create role guest",
                "create materialized view broken as select a::int from t",
                "create materialized view intact as table t",
                "insert into t values ('secret')",
            ],
        )
        .await;
        soon(&sql, listed, "broken|22P02").await;
        all(&sql, &["set role guest"]).await;
        assert_eq!(column(&sql, listed).await, "");
        all(&sql, &["reset role", "delete from t"]).await;
        assert_eq!(column(&sql, listed).await, "");
    });
}

#[test]
fn a_view_reads_no_system_relation_that_older_nodes_lack() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--hold-level", "1"]));
        let sql = node.sql().await;
        for (relation, state) in [
            ("mz_view_errors", "0A000"),
            ("mz_parts", "0A000"),
            ("mz_leases", "00000"),
        ] {
            assert_eq!(
                sql.state(&format!("create view v as table mz_internal.{relation}"))
                    .await,
                state
            );
        }
    });
}
