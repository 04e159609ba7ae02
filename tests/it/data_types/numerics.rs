//! Numerics of more than 38 digits: in tables, keys and maintained views, over changes and
//! restarts.

use crate::support::node::{Node, column, run};
use crate::support::wait::until;

const SETUP: &str = "create table t (k int, a numeric(80,20), b numeric unique);
    create materialized view v as select k, count(*) as n, sum(a) as s, avg(a) as m, stddev_pop(a) as d, sum(b) as sb, max(b) as hi from t group by k;
    create materialized view products as select k, avg(a) * avg(a) * avg(a) as p from t group by k;
    insert into t select x % 3, x * 1234567890123456789012345678901234567890.5, x * 1e50 + x from generate_series(1, 30) x;
    insert into t select x % 3, x * 0.1, x from generate_series(1, 30) x";

const CHANGES: &[&str] = &[
    "delete from t where b > 2e51 and k = 1",
    "update t set a = a * -3 where k = 2",
    "insert into t values (0, 1e59, 0.00000000000000000000000000000000000000000000000001)",
    "delete from t where k = 0 and a > 100",
    "delete from t where k = 2",
];

#[test]
fn views_over_large_numerics_are_exact_over_changes() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql().await;
        // A new environment reaches the newest level a moment after its start.
        until("large numerics are there", async || {
            sql.state("select 1e50").await == "00000"
        })
        .await;
        let sql = node.sql_after(SETUP).await;
        let query = "select k, count(*) as n, sum(a) as s, avg(a) as m, stddev_pop(a) as d, sum(b) as sb, max(b) as hi from t group by k";
        let products = "select k, avg(a) * avg(a) * avg(a) as p from t group by k";
        for change in [""].iter().chain(CHANGES) {
            sql.run(change).await.expect("a change");
            for (view, query) in [("v", query), ("products", products)] {
                let kept = sql.rows(&format!("select * from {view}")).await;
                let asked = sql.rows(query).await.expect("rows");
                let difference = kept.expect("rows").difference(&asked);
                assert!(
                    difference.is_none(),
                    "{view} after {change:?}: {difference:?}"
                );
            }
        }
        // Of what is left, only small numbers: as if the others had never been there.
        let sum = column(&sql, "select s from v where k = 0").await;
        assert_eq!(sum, "16.50000000000000000000");
        node.crash();
        let sql = node.sql().await;
        assert_eq!(column(&sql, "select s from v where k = 0").await, sum);
        assert_eq!(
            column(&sql, "select count(*) from t where b = 3e51 + 30.000").await,
            "0"
        );
        // Keys compare by value, not by form.
        sql.run("insert into t values (9, 0, 1e50)")
            .await
            .expect("insert");
        assert_eq!(
            sql.state("insert into t values (9, 0, 100000000000000000000000000000000000000000000000000.00)").await,
            "23505"
        );
        assert_eq!(
            column(&sql, "select k from t where b = 1e50::numeric(90,30)").await,
            "9"
        );
    });
}

/// Nodes of the first release could neither read larger ones nor calculate with them.
#[test]
fn below_level_1_numerics_have_at_most_38_digits() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--hold-level", "0"]));
        let sql = node
            .sql_after(
                "create table t (a numeric, b text); insert into t values (1e30, '1e50');
                 create materialized view v as select avg(a) as m from t; prepare q (numeric) as select a from t where a < $1",
            )
            .await;
        for statement in [
            "select a * a from t",
            "select power(a, 2) from t",
            "select b::numeric from t",
            "select 1e50",
            "select a from t where a < 1e50",
            "execute q (1e50)",
            "insert into t values (1e50, '')",
            "insert into t select b::numeric from t",
            "update t set a = a * a",
        ] {
            assert_eq!(sql.state(statement).await, "22003", "{statement}");
        }
        assert_eq!(column(&sql, "select 1e300::float8").await, "1e+300");
        assert_eq!(
            column(&sql, "select m from v").await,
            "1000000000000000000000000000000"
        );
    });
}
