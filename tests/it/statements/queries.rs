//! Queries that run once over tables that are large enough for several threads and for indexes: the
//! reference evaluator gives the same.

use harness::Sql;

use crate::support::node::{Node, run};

const SETUP: &str = "create table big (id int primary key, a int, b int, t text, n numeric);
    insert into big select x, x % 97, nullif(x * 7 % 1009, 5), 'row ' || x % 1013, x / 8.0 from generate_series(1, 34000) x;
    create index on big (b);
    create index on big (a, t);
    create table small (id int primary key, name text);
    insert into small select x, 'name ' || x from generate_series(0, 96) x;
    create table twice (k int, v text);
    insert into twice select x % 500, 'v' from generate_series(1, 2000) x";

/// After these some rows lie in one part of the table and are taken away in another.
const CHANGES: [&str; 3] = [
    "delete from big where id % 1000 = 3",
    "update big set a = a + 1, n = n + 0.5 where id between 30000 and 30100",
    "insert into big select x, x % 97, x % 5, 'new', null from generate_series(34001, 34050) x; delete from twice where k < 20",
];

const QUERIES: [&str; 47] = [
    "select count(*), sum(a), min(t), max(n), count(distinct b) from big",
    "select a, count(*), sum(n), avg(b), bool_or(b > 3), array_agg(distinct b % 3) from big group by a",
    "select max(id), min(id) from big",
    "select max(b), min(b) from big where a = 5",
    "select max(b) from big where id < 0",
    "select min(n) from big",
    "select * from big order by id limit 3",
    "select * from big order by id desc limit 3 offset 2",
    "select id, b from big order by b, id limit 5",
    "select id, b from big order by b desc, id limit 5",
    "select id, b from big order by b desc nulls last, id desc limit 5",
    "select id, b from big order by b nulls first, id limit 70",
    "select id, t from big where a = 12 order by t, id limit 4",
    "select id from big where a = 12 and t > 'row 5' order by t, id limit 4",
    "select id from big where a = 12 and t ~ '^(row 12)$'",
    "select id from big where id > 30000 order by id limit 20",
    "select id from big where id > 30000 and id <= 30011",
    "select id from big where 30000 < id and 30011 >= id and n is not null",
    "select id, t from big where id in (5, 3, 1003, 59999, 77777, 5)",
    "select count(*) from big where id = any (array(select x * 33 from generate_series(1, 1000) x))",
    "select count(*) from big where id = any ('{1,2,3,4,5,6,7,8,9,10,11,12}'::int[])",
    "select count(*) from big where b in (1, 2, 3)",
    "select count(*) from big where b = 7 or b = 8",
    "select id from big where b = 11 and a = 3",
    "select name, count(*) from big join small on small.id = a group by name",
    "select name, t from big join small on small.id = a where big.id = 4711",
    "select s.name, x.id from small s join big x on x.b = s.id where s.id = 17",
    "select s.name, x.id, y.id from small s join big x on x.id = s.id join big y on y.id = x.id + 1 where s.id < 5",
    "select count(*) from small s left join big x on x.id = s.id * 1000",
    "select s.id from small s left join big x on x.id = s.id * 1000 where x.id is null",
    "select s.id from small s where not exists (select 1 from big where big.id = s.id * 1000)",
    "select s.id from small s where exists (select 1 from big where b = s.id and a = 1)",
    "select s.id, (select max(n) from big where a = s.id) from small s",
    "select count(*) from big x join big y on x.b = y.b and x.a = y.a where x.id < 2000",
    "select k, count(*) from twice t join small s on s.id = t.k group by k having count(*) > 3",
    "select v from twice where k = 30",
    "select a, id from (select a, id, t from big order by t, id limit 10) x order by 1, 2",
    "select distinct on (a) a, id from big order by a, id desc",
    "select k from twice except select 30",
    "select k from twice except all select 30",
    "select s.id, x.id from small s, small x where s.id + x.id = 5 and s.id + x.id = 6",
    "select s.id, count(x.id) from small s left join big x on x.b = s.id group by s.id",
    "select id from small s where not exists (select 1 from big where b = s.id) union all select 1000",
    "select id from big where a = 12 order by a, t, id limit 4",
    "select count(distinct t), count(distinct n), sum(distinct b) from big",
    "select * from (select count(*) from big x join big y on x.a = y.b) z limit 0",
    "select t from big except select 'row ' || x from generate_series(0, 1000) x",
];

#[test]
#[ignore = "slow"]
fn large_tables_answer_as_the_reference_does() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        for changes in [&[][..], &CHANGES] {
            for change in changes {
                sql.run(change).await.expect(change);
            }
            for query in QUERIES {
                let right = answer(&sql, "interpreter", query).await;
                let found = answer(&sql, "auto", query).await;
                assert_eq!(found, right, "{query} after {changes:?}");
            }
        }
    });
}

/// Rows that come in no certain order are sorted.
async fn answer(sql: &Sql, execution: &str, query: &str) -> Vec<String> {
    let set = format!("set clusterd.execution = '{execution}'");
    sql.run(&set).await.expect("set");
    let answer = sql.rows(query).await;
    let answer = answer.unwrap_or_else(|e| panic!("{query}: {}", harness::sql::error_text(&e)));
    let rows = answer.rows().iter();
    let mut rows: Vec<String> = rows.map(|row| format!("{row:?}")).collect();
    if !query.contains("order by") {
        rows.sort();
    }
    rows
}

#[test]
fn any_rows_will_do_without_an_order_but_the_same_ones_again() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        // Its row lies in two parts of the table now.
        let change = "update big set a = a + 1 where id = 5";
        sql.run(change).await.expect(change);
        let page = |cut| format!("select id from big where t <> 'x' {cut}");
        let page = |offset| {
            page(match offset {
                0 => "limit 17000",
                _ => "offset 17000",
            })
        };
        let first = answer(&sql, "auto", &page(0)).await;
        let second = answer(&sql, "auto", &page(1)).await;
        assert_eq!((first.len(), second.len()), (17000, 17000));
        let second: std::collections::BTreeSet<_> = second.into_iter().collect();
        assert!(first.iter().all(|row| !second.contains(row)));
        assert_eq!(answer(&sql, "auto", &page(0)).await, first);
    });
}

#[test]
#[ignore = "slow"]
fn what_is_too_large_for_a_node_is_computed_in_a_cluster() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--memory-limit", "1GB"]));
        let sql = node
            .sql_after("create table t (k int); insert into t select generate_series(1, 90000)")
            .await;
        // A quarter of that belongs to queries, and the distinct values of `max` cannot spill.
        let wide = "select max(distinct repeat(md5(k::text), 100)) from t";
        let alone = "set clusterd.execution = 'interpreter'";
        assert_eq!(answer(&sql, "auto", wide).await.len(), 1);
        sql.run(alone).await.expect("set");
        assert_eq!(sql.state(wide).await, "53200");
    });
}
