//! MERGE.

use crate::support::node::{Node, column, refusal, run};

const TABLES: &str = "create table t (id int primary key, v int, w text default 'dw', u uuid default gen_random_uuid()); create table s (id int, v int);
    insert into t values (1, 10), (2, 20), (3, 30); insert into s values (2, 200), (3, 300), (4, 400)";

#[test]
fn the_first_clause_that_applies_changes_the_row() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(TABLES).await;
        for (statement, count, after) in [
            (
                "merge into t using s on t.id = s.id when matched and s.v > 250 then delete when matched then update set v = s.v when not matched then insert (id, v) values (s.id, s.v)",
                3,
                "1|10|dw 2|200|dw 4|400|dw",
            ),
            (
                "merge into t using s on t.id = s.id when matched then do nothing when not matched then do nothing",
                0,
                "1|10|dw 2|200|dw 4|400|dw",
            ),
            (
                "merge into t as x using s as y on x.id = y.id when matched then update set (v, w) = (y.v + x.v, 'm') when not matched then insert (w, id) values (default, y.id)",
                3,
                "1|10|dw 2|400|m 3|NULL|dw 4|800|m",
            ),
            (
                "merge into t using (values (1, 1), (1, 2)) q(id, v) on t.id = q.id when matched and q.v = 2 then update set v = q.v when matched then do nothing",
                1,
                "1|2|dw 2|400|m 3|NULL|dw 4|800|m",
            ),
            (
                "with q as (select 4 as k) merge into t using q on t.id = q.k when matched and exists (select 1 from s where s.id = t.id) then delete",
                1,
                "1|2|dw 2|400|m 3|NULL|dw",
            ),
            (
                "with q as (delete from s where id = 4 returning id) merge into t using q on t.id = q.id when not matched then insert values (q.id, 1, 'with')",
                1,
                "1|2|dw 2|400|m 3|NULL|dw 4|1|with",
            ),
            (
                "merge into t using t as o on t.id = o.id + 1 when matched then update set v = o.v when not matched and o.id > 100 then insert default values",
                3,
                "1|2|dw 2|2|m 3|400|dw 4|NULL|with",
            ),
            (
                "merge into t using s join (values (2)) z(id) on z.id = s.id on s.id = t.id when matched then update set w = (select 'sub')",
                1,
                "1|2|dw 2|2|sub 3|400|dw 4|NULL|with",
            ),
        ] {
            let done = sql.count(statement).await;
            assert_eq!(
                done.unwrap_or_else(|e| panic!("{statement}: {e:?}")),
                count,
                "{statement}"
            );
            assert_eq!(
                column(&sql, "select id, v, w from t order by id").await,
                after,
                "{statement}"
            );
        }
        // Rows from equal ones of the source get defaults of their own.
        sql.run("create table r (a int, u uuid default gen_random_uuid()); merge into r using (values (1), (1)) q(a) on false when not matched then insert (a) values (q.a)")
            .await
            .expect("defaults");
        assert_eq!(column(&sql, "select count(distinct u) from r").await, "2");
        // Equal rows of a table without a key.
        sql.run("create table d (x int); insert into d values (1), (1), (2)")
            .await
            .expect("rows");
        let both =
            "merge into d using (values (1)) q(x) on d.x = q.x when matched then update set x = 5";
        assert_eq!(sql.count(both).await.expect(both), 2);
        let twice = "merge into d using (values (5), (5)) q(x) on d.x = q.x when matched then update set x = 6";
        assert_eq!(sql.state(twice).await, "21000");
        assert_eq!(column(&sql, "select x from d order by x").await, "2 5 5");
    });
}

#[test]
fn refused_merges_change_nothing() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(TABLES).await;
        sql.run("create view vt as select id, v from t")
            .await
            .expect("a view");
        for (statement, error) in [
            (
                "merge into t using (values (1, 1), (1, 2)) q(id, v) on t.id = q.id when matched then update set v = q.v",
                "21000: MERGE command cannot affect row a second time; hint: Ensure that not more than one source row matches any one target row.",
            ),
            (
                "merge into t using (values (91), (91)) q(id) on t.id = q.id when not matched then insert values (q.id)",
                "23505",
            ),
            (
                "merge into t using s on t.id = s.id when not matched then insert default values",
                "23502",
            ),
            (
                "merge into t using s on t.id = s.id when matched then update set id = null",
                "23502",
            ),
            (
                "merge into t using s on t.id = s.id when matched then do nothing when matched then delete",
                "42601: unreachable WHEN clause",
            ),
            (
                "merge into t using s on t.id = s.id when matched then insert values (1)",
                "42601",
            ),
            (
                "merge into t using s on t.id = s.id when not matched then insert values (t.id)",
                "42P01",
            ),
            (
                "merge into t using s on t.id = s.id when matched then delete returning *",
                "42601",
            ),
            ("merge into t using s on t.id = s.id", "42601"),
            (
                "merge into t using s on t.id = s.id when not matched then insert (id) values (s.id, s.v)",
                "42601: INSERT has more expressions than target columns",
            ),
            (
                "merge into t using s on id = id when matched then delete",
                "42702",
            ),
            (
                "merge into t using s on t.id = s.id when matched and 1 then delete",
                "42804: argument of WHEN must be type boolean, not type integer",
            ),
            (
                "merge into t using t on t.id = t.id when matched then delete",
                "42712",
            ),
            (
                "merge into vt using s on vt.id = s.id when matched then delete",
                "0A000: cannot execute MERGE on relation \"vt\"",
            ),
            (
                "with x as (merge into t using s on t.id = s.id when matched then delete) select 1",
                "0A000: MERGE not supported in WITH query",
            ),
        ] {
            let refused = refusal(&sql, statement).await;
            assert!(refused.starts_with(error), "{statement}: {refused}");
        }
        assert_eq!(
            column(&sql, "select id, v from t order by id").await,
            "1|10 2|20 3|30"
        );
    });
}

#[test]
fn merges_work_in_blocks_with_parameters_and_at_once() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(TABLES).await;
        let merge = "merge into t using (select $1::int as id, $2::int as v) q on t.id = q.id when matched then update set v = t.v + q.v when not matched then insert (id, v) values (q.id, q.v)";
        let prepared = sql.client().prepare(merge).await.expect("prepare");
        sql.run("begin").await.expect("begin");
        for (id, v) in [(500, 1), (500, 4), (1, 1)] {
            let done = sql.client().execute(&prepared, &[&id, &v]).await;
            assert_eq!(done.expect("a merge"), 1);
        }
        sql.run("commit").await.expect("commit");
        assert_eq!(
            column(&sql, "select id, v from t where id in (1, 500) order by id").await,
            "1|11 500|5"
        );
        assert!(
            !column(
                &sql,
                "explain merge into t using s on t.id = s.id when matched then delete"
            )
            .await
            .is_empty()
        );
        let count = "merge into t using (values (7)) q(id) on t.id = q.id when matched then update set v = t.v + 1 when not matched then insert (id, v) values (q.id, 1)";
        let workers = (0..4).map(|_| {
            let target = node.server.target();
            tokio::spawn(async move {
                let sql = target.connect().await.expect("a session");
                for _ in 0..20 {
                    sql.run(count).await.expect("a merge");
                }
            })
        });
        for worker in workers.collect::<Vec<_>>() {
            worker.await.expect("a worker");
        }
        assert_eq!(column(&sql, "select v from t where id = 7").await, "80");
    });
}
