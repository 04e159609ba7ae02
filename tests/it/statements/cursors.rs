//! Cursors and portals compute their rows in pages, from the snapshots of their statement.

use harness::Sql;

use crate::support::node::{Node, all, column, run};

const SETUP: &str = "create table t (id int primary key, k int);
    insert into t select g, g % 7 from generate_series(1, 3000) g;
    create index on t (k);
    create materialized view m as select * from t";

/// Declares the cursor `c` in a new transaction.
async fn declare(sql: &Sql, query: &str) {
    all(sql, &["begin", &format!("declare c cursor for {query}")]).await;
}

/// Only a query that reaches the last row fails.
#[test]
fn the_first_rows_come_before_the_last_are_computed() {
    run(async {
        let node = Node::start();
        let mut sql = node.sql_after(SETUP).await;
        for from in [
            "t order by id",
            "m order by id",
            "m",
            "t join m using (id) order by id",
        ] {
            let query = format!("select id, 1 / (id - 3000) from {from}");
            declare(&sql, &query).await;
            assert_eq!(column(&sql, "fetch 2 c").await, "1|0 2|0", "{from}");
            assert_eq!(sql.state("fetch all c").await, "22012");
            all(&sql, &["rollback"]).await;

            let block = sql.client_mut().transaction().await.expect("begin");
            let portal = block.bind(&query, &[]).await.expect("a portal");
            assert_eq!(block.query_portal(&portal, 5).await.expect(from).len(), 5);
            block.query_portal(&portal, 0).await.expect_err(from);
        }
    });
}

#[test]
fn pages_have_each_row_once_and_in_order() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        for (query, has_one_order) in [
            ("select k from t order by id desc", true),
            ("select k from t order by k", true),
            ("select id from t where id <= 1024 order by id", true),
            ("select id % 200 from m order by k", false),
            ("select k from m", false),
            ("select id / 2, count(*) from m group by 1", false),
            (
                "select t.k, m.k from t left join m on m.id = t.id * 2",
                false,
            ),
        ] {
            let expected = column(&sql, query).await;
            declare(&sql, query).await;
            let fetched =
                column(&sql, "fetch 130 c").await + " " + &column(&sql, "fetch all c").await;
            let mut both = [&fetched, &expected].map(|rows| Vec::from_iter(rows.split(' ')));
            if !has_one_order {
                both.iter_mut().for_each(|rows| rows.sort_unstable());
            }
            assert!(both[0] == both[1], "{query}");
            all(&sql, &["commit"]).await;
        }
    });
}

#[test]
fn a_cursor_keeps_its_rows_when_its_tables_change_and_its_view_is_replaced() {
    run(async {
        let node = Node::start();
        let (sql, other) = (node.sql_after(SETUP).await, node.sql().await);
        let query = "select id, t.k + m.k from t join m using (id) order by id";
        let expected = column(&sql, query).await;
        declare(&sql, query).await;
        all(&sql, &["delete from t where id = 500"]).await;
        let changes = [
            "update t set k = 9 where id > 2000",
            "create or replace materialized view m as select id, -k as k from t",
            "drop materialized view m",
            "alter cluster quickstart set (replication factor 0)",
        ];
        all(&other, &changes).await;
        assert!(column(&sql, "fetch all c").await == expected);
    });
}

#[test]
fn the_rows_of_later_pages_are_checked_at_commit() {
    run(async {
        let node = Node::start();
        let (sql, other) = (node.sql_after(SETUP).await, node.sql().await);
        declare(&sql, "select * from t order by id").await;
        all(&sql, &["move all c"]).await;
        all(&other, &["update t set k = 9 where id = 2000"]).await;
        assert_eq!(
            sql.state("insert into t values (9000, 0); commit").await,
            "40001"
        );
    });
}

#[test]
fn snapshots_that_do_not_fit_are_not_kept() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        let wide = "create materialized view wide as select id, repeat('x', 2000 + k) from t";
        all(&sql, &[wide, "set clusterd.memory_limit = '32MB'", "begin"]).await;
        let mut states = vec![];
        for name in ["a", "b", "c", "d"] {
            let query = "select 1 / (id - 3000) from wide order by id";
            states.push(
                sql.state(&format!("declare {name} cursor for {query}"))
                    .await,
            );
        }
        // The cursor that finds no room computes all its rows at once.
        assert!(
            states[0] == "00000" && states.iter().any(|of| of == "22012"),
            "{states:?}"
        );
    });
}
