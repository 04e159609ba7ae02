//! CREATE TABLE AS and SELECT INTO.

use crate::support::node::{Node, column, refusal, run};

#[test]
fn tables_are_made_from_queries() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table d (x int, t varchar(4)); insert into d values (1, 'a'), (1, 'a'), (2, 'b')").await;
        for (statement, count) in [
            ("create table c1 as select * from d", 3),
            (
                "create table c2 (a) as select x, x + 1 as b from d where x > 1",
                1,
            ),
            ("create table c3 as select x from d with no data", 0),
            ("create table if not exists c1 as select 5 as x", 0),
            ("create table c4 as values (1, 'a') with data", 1),
            (
                "create unlogged table public.c5 with (fillfactor = 70) as with q as (select 1 as a) select a from q",
                1,
            ),
            ("select x, x * 2 as y into c6 from d where x = 1", 2),
            (
                "with q as (select 8 as a) select a into table c7 from q union all select 9",
                2,
            ),
            (
                "create table c8 as (select x from d order by x desc limit 1)",
                1,
            ),
        ] {
            assert_eq!(
                sql.count(statement).await.expect(statement),
                count,
                "{statement}"
            );
        }
        sql.run("prepare q (int) as select x + $1 as y from d; create table e1 as execute q (10); create table e2 (z) as execute q (5) with no data")
            .await
            .expect("prepared statements");
        for (query, answer) in [
            ("select x, t from c1 order by x", "1|a 1|a 2|b"),
            ("select a, b from c2", "2|3"),
            ("select count(*) from c3", "0"),
            ("select column1, column2 from c4", "1|a"),
            ("select a from c5", "1"),
            ("select sum(x), sum(y) from c6", "2|4"),
            ("select sum(a) from c7", "17"),
            ("select x from c8", "2"),
            ("select sum(y) from e1", "34"),
            ("select count(z) from e2", "0"),
            (
                "select column_name, data_type, is_nullable from information_schema.columns where table_name = 'c1' order by 1",
                "t|character varying|YES x|integer|YES",
            ),
        ] {
            assert_eq!(column(&sql, query).await, answer, "{query}");
        }
        for (statement, error) in [
            (
                "create table c1 as select 1 as x",
                "42P07: relation \"c1\" already exists",
            ),
            ("select 1 as x into c1", "42P07"),
            (
                "create table n (a, b, c) as select 1, 2",
                "42601: too many column names were specified",
            ),
            (
                "create table n as select 1, 2",
                "42701: column \"?column?\" specified more than once",
            ),
            (
                "create table n as select row(1, 2) as r",
                "42P16: column \"r\" has pseudo-type record",
            ),
            ("create table n as select x / 0 as x from d", "22012"),
            ("create table n as select * from nosuch", "42P01"),
            ("create table n as execute nosuch", "26000"),
            (
                "create table n as execute q",
                "42601: wrong number of parameters",
            ),
            (
                "select (select x into n from d)",
                "42601: SELECT ... INTO is not allowed here",
            ),
            ("select * from n", "42P01"),
        ] {
            let refused = refusal(&sql, statement).await;
            assert!(refused.starts_with(error), "{statement}: {refused}");
        }
    });
}

/// The table and its rows are one transaction, also with more rows than fit into one log entry, and
/// after a crash.
#[test]
fn table_and_rows_come_and_go_together() {
    run(async {
        let mut node = Node::start();
        let sql = node
            .sql_after("create table d (x int); insert into d values (1), (2)")
            .await;
        sql.run("begin; insert into d values (3); create table own as select x from d; insert into own values (4)")
            .await
            .expect("a block");
        assert_eq!(column(&sql, "select sum(x) from own").await, "10");
        // Another change of the catalog: the block is planned again at COMMIT.
        node.sql()
            .await
            .run("create table other (a int)")
            .await
            .expect("another table");
        sql.run("commit; begin; create table gone as select 1 as x; rollback")
            .await
            .expect("commit");
        assert_eq!(sql.state("select * from gone").await, "42P01");
        let many = "create table many as select g, 'some text of a row ' || g as t from generate_series(1, 50000) g";
        assert_eq!(sql.count(many).await.expect(many), 50_000);
        drop(sql);
        node.crash();
        let sql = node.sql().await;
        assert_eq!(column(&sql, "select sum(x) from own").await, "10");
        assert_eq!(
            column(&sql, "select count(*), max(g) from many").await,
            "50000|50000"
        );
    });
}
