//! Ranges on the wire, in joins and beside older nodes. `tests/sql/ranges.slt` has their answers.

use bytes::Bytes;
use futures::{SinkExt, TryStreamExt};

use crate::support::node::{Node, all, column, run};

#[test]
fn binary_values_are_those_of_postgresql() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (a int4range, b numrange, m datemultirange); insert into t values ('empty', '(,1]', '{[2000-01-02,)}')")
            .await;
        let stream = sql
            .client()
            .copy_out("copy t to stdout (format binary)")
            .await;
        let pieces: Vec<Bytes> = stream.expect("a COPY").try_collect().await.expect("data");
        let data = pieces.concat();
        let hex: String = data.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            hex,
            "5047434f50590aff0d0a000000000000000000000300000001010000000f0c0000000a00010000000000000001000000110000000100000009120000000400000001ffff"
        );
        let sink = sql
            .client()
            .copy_in("copy t from stdin (format binary)")
            .await;
        let mut sink = std::pin::pin!(sink.expect("a COPY"));
        sink.send(Bytes::from(data)).await.expect("sent");
        sink.finish().await.expect("loaded");
        assert_eq!(
            column(&sql, "select count(*) from t group by a, b, m").await,
            "2"
        );
    });
}

#[test]
fn views_that_join_by_ranges_have_range_joins() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table a (r int4range, x int, y int); create table b (r int4range, x int, y int)").await;
        for condition in [
            "a.r @> b.x",
            "a.r && b.r",
            "a.r <@ b.r and a.x = b.x",
            "int4range(a.x, a.y) && int4range(b.x, b.y)",
        ] {
            all(
                &sql,
                &[&format!(
                    "create materialized view v as select a.x, b.y from a join b on {condition}"
                )],
            )
            .await;
            let plan = column(&sql, "explain physical plan for materialized view v").await;
            assert!(plan.contains("RangeJoin"), "{condition}: {plan}");
            all(&sql, &["drop materialized view v"]).await;
        }
    });
}

#[test]
fn ranges_wait_for_all_nodes_to_know_them() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--hold-level", "3"]));
        let sql = node.sql_after("create table t (a int)").await;
        for statement in [
            "create table u (a int4range)",
            "create table u (a tsmultirange[])",
            "create table u (a int, exclude (a with =))",
            "alter table t add exclude (a with =)",
            "create view v as select int4range(a, null) @> 5 from t",
            "create materialized view m as select range_agg(int4range(a, a + 1))::text from t",
        ] {
            assert_eq!(sql.state(statement).await, "0A000", "{statement}");
        }
    });
}
