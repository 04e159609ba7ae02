//! WITH before statements that change rows, and WITH queries that change rows: all parts see the
//! state before the statement.

use crate::support::node::{Node, column, refusal, run};

const TABLES: &str = "create table a (id int primary key, v int); create table b (id int primary key, v int); create table log (x int);
    insert into a select i, i * 10 from generate_series(1, 5) i";

#[test]
fn rows_move_between_tables_in_one_statement() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(TABLES).await;
        for (statement, returned) in [
            (
                "with moved as (delete from a where id <= 2 returning *) insert into b select * from moved returning id",
                "1 2",
            ),
            (
                "with gone as (delete from a where id = 30 returning *) select * from gone",
                "",
            ),
            (
                "with u as (update a set v = v + 1 returning *) select a.v, u.v from a join u using (id) order by 1",
                "30|31 40|41 50|51",
            ),
            // Nobody reads what it returns, and it runs all the same.
            (
                "with d as (delete from a where id = 5) select count(*) from a",
                "3",
            ),
            (
                "with x as (insert into log values (1) returning *), y as (select x + 1 as y from x), z as (insert into log select y + 10 from y returning *) select z.x, y from z, y",
                "12|2",
            ),
            (
                "with i(n) as (insert into log values (3) returning x) select n from i",
                "3",
            ),
            (
                "with i as (insert into log values (5), (6) returning x) select * from i union all select x from log where x > 4",
                "5 6 12",
            ),
            ("select sum(x), count(*) from log", "27|5"),
            // Ordinary WITH queries.
            (
                "with t as (select 3 as k) update a set v = t.k from t where id = t.k returning *",
                "3|3|3",
            ),
            (
                "with t as (select 3 as k), u as (select k + 1 as k from t) delete from a where id in (select k from u) returning *",
                "4|41",
            ),
            (
                "with t as (select 7 as k) insert into a select k, (select k from t) from t returning *",
                "7|7",
            ),
            (
                "with t as (select 40 as k) insert into a values (7) on conflict (id) do update set v = (select k + 2 from t) returning v",
                "42",
            ),
            ("select id, v from a order by id", "3|3 7|42"),
            ("select id, v from b order by id", "1|10 2|20"),
        ] {
            assert_eq!(column(&sql, statement).await, returned, "{statement}");
        }
        let count = "with m as (delete from b returning *) insert into a select * from m";
        assert_eq!(sql.count(count).await.expect(count), 2);
    });
}

/// As PostgreSQL does: a row is changed once, and keys that one part takes or frees are taken or
/// free for the others.
#[test]
fn parts_that_want_the_same_row_do_not_both_get_it() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(TABLES).await;
        for (statement, returned) in [
            (
                "with x as (update a set v = 7 where id = 1 returning *) update a set v = 8 where id = 1 returning *",
                "1|8",
            ),
            (
                "with x as (update a set v = 7 where id = 1 returning *) update a set v = 8 from x where a.id = x.id returning a.id",
                "",
            ),
            (
                "with d as (delete from a where id = 2 returning *) insert into a select id, 100 from d returning *",
                "2|100",
            ),
            (
                "with d as (delete from a where id = 3 returning *) insert into a select 3, 1 from d on conflict (id) do update set v = 66 returning v",
                "1",
            ),
            (
                "with i as (insert into a values (9, 9) returning *) insert into a select * from i on conflict do nothing returning id",
                "",
            ),
            (
                "select id, v from a order by id",
                "1|7 2|100 3|1 4|40 5|50 9|9",
            ),
        ] {
            assert_eq!(column(&sql, statement).await, returned, "{statement}");
        }
        for (statement, error) in [
            (
                "with i as (insert into a values (10, 9) returning *) insert into a select * from i on conflict (id) do update set v = 1",
                "21000",
            ),
            (
                "with i as (update a set v = 55 where id = 1 returning *) insert into a select 1, 1 from i on conflict (id) do update set v = 66",
                "21000",
            ),
            (
                "with i as (insert into a values (11)) insert into a values (11)",
                "23505",
            ),
            (
                "with d as (delete from a) select * from d",
                "0A000: WITH query \"d\" does not have a RETURNING clause",
            ),
            (
                "select * from (with x as (delete from a returning *) select * from x) y",
                "0A000: WITH clause containing a data-modifying statement must be at the top level",
            ),
            (
                "insert into log with i as (delete from a returning id) select * from i",
                "0A000: WITH clause",
            ),
            (
                "create view vv as with x as (delete from a returning *) select * from x",
                "0A000",
            ),
            (
                "with x as (insert into log values (1)), x as (select 1) select 1",
                "42712",
            ),
            (
                "with a(p, q) as (insert into log values (3) returning x) select q from a",
                "42P10: WITH query \"a\" has 1 columns available but 2 columns specified",
            ),
            (
                "with x as (delete from a returning *), y as (insert into log values (1 / 0)) select * from x",
                "22012",
            ),
        ] {
            let refused = refusal(&sql, statement).await;
            assert!(refused.starts_with(error), "{statement}: {refused}");
        }
        assert_eq!(column(&sql, "select count(*) from a").await, "6");
        sql.run("begin read only").await.expect("begin");
        assert_eq!(
            sql.state("with x as (delete from a returning *) select * from x")
                .await,
            "25006"
        );
        sql.run("rollback").await.expect("rollback");
    });
}

#[test]
fn such_statements_work_in_blocks_and_with_parameters() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(TABLES).await;
        sql.run("create materialized view total as select (select count(*) from a) as a, (select count(*) from b) as b")
            .await
            .expect("a view");
        let moves = "with m as (delete from a where id = $1 returning id, v) insert into b select id, v + $2 from m returning v";
        let prepared = sql.client().prepare(moves).await.expect("prepare");
        for (id, returned) in [(1, Some(15)), (1, None), (2, Some(25))] {
            let rows = sql
                .client()
                .query(&prepared, &[&id, &5])
                .await
                .expect("a run");
            assert_eq!(rows.first().map(|row| row.get::<_, i32>(0)), returned);
        }
        assert_eq!(column(&sql, "select a, b from total").await, "3|2");
        sql.run("begin; insert into a values (6, 60)")
            .await
            .expect("begin");
        let own = "with m as (delete from a where id > 4 returning *) insert into b select * from m returning id";
        assert_eq!(column(&sql, own).await, "5 6");
        assert_eq!(column(&sql, "select a, b from total").await, "2|4");
        sql.run("commit").await.expect("commit");
        assert_eq!(column(&sql, "select a, b from total").await, "2|4");
        let explained = format!("explain {own}");
        assert!(column(&sql, &explained).await.contains("With m"));
        assert_eq!(column(&sql, "select count(*) from b").await, "4");
    });
}

/// Each worker takes jobs from a queue: none is taken twice, and none is lost.
#[test]
fn concurrent_moves_lose_and_repeat_nothing() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table jobs (id int primary key); create table done (id int primary key, who int); insert into jobs select generate_series(1, 60)")
            .await;
        let workers = (0..4).map(|who| {
            let target = node.server.target();
            tokio::spawn(async move {
                let sql = target.connect().await.expect("a session");
                let take = format!("with job as (delete from jobs where id = (select min(id) from jobs) returning id) insert into done select id, {who} from job");
                while sql.count(&take).await.expect("a job") > 0 {}
            })
        });
        for worker in workers.collect::<Vec<_>>() {
            worker.await.expect("a worker");
        }
        let left = "select (select count(*) from jobs), (select count(*) from done)";
        assert_eq!(column(&sql, left).await, "0|60");
    });
}
