//! WITH RECURSIVE and functions that return rows, as clients see them: answers of every evaluator,
//! limits, and maintained views.

use std::time::{Duration, Instant};

use crate::support::node::{Node, column, run, run_alone};

const ENDLESS: &str =
    "with recursive t(n) as (select 1::int8 union all select n + 1 from t) select count(*) from t";
/// Each round adds a megabyte.
const GROWING: &str = "with recursive t(s) as (select repeat('x', 1000000) union select s || 'y' from t) select count(*) from t";

const SETUP: &str = "create table edge (a int, b int);
    insert into edge select x, x + 1 from generate_series(1, 2000) x;
    insert into edge values (2001, 1), (7, 3000);
    create table item (id int primary key, tags text[]);
    insert into item values (1, array['a', 'b']), (2, '{}'), (3, null)";

#[test]
#[ignore = "slow"]
fn recursive_queries_answer_alike_in_every_evaluator() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        let reachable = "with recursive r(n) as (select 7 union select b from edge join r on a = n) select count(*) || '/' || sum(n) from r";
        let per_row = "select array_agg(depth order by id) from item, lateral
            (with recursive up(n) as (select id union all select n + id from up where n < 9) select count(*) as depth from up) u";
        // The shorter one of the two goes on with NULL.
        let in_step = "select id || coalesce(n::text, '-') || coalesce(t, '-') from
            (select id, generate_series(1, id) as n, unnest(tags) as t from item) s order by 1";
        for execution in ["auto", "interpreter"] {
            let set = format!("set clusterd.execution = '{execution}'");
            sql.run(&set).await.expect("set");
            assert_eq!(column(&sql, reachable).await, "2002/2006001");
            assert_eq!(column(&sql, per_row).await, "{9,5,3}");
            let rows = "1-b 11a 21- 22- 31- 32- 33-";
            assert_eq!(column(&sql, in_step).await, rows, "{execution}");
        }
    });
}

#[test]
fn an_endless_recursion_ends_at_its_limits() {
    run_alone(async {
        let node = Node::start_with(|launch| launch.args(&["--memory-limit", "1GB"]));
        let sql = node.sql().await;
        let first = "with recursive t(n) as (select 1 union all select n + 1 from t) select n from t limit 3";
        for execution in ["auto", "interpreter"] {
            let set = format!("set clusterd.execution = '{execution}'");
            sql.run(&set).await.expect("set");
            sql.run("set statement_timeout = '300ms'")
                .await
                .expect("set");
            let asked = Instant::now();
            assert_eq!(sql.state(ENDLESS).await, "57014", "{execution}");
            assert!(asked.elapsed() < Duration::from_secs(10), "{execution}");
            sql.run("set statement_timeout = 0").await.expect("set");
            assert_eq!(sql.state(GROWING).await, "53200", "{execution}");
        }
        // Whoever needs only some of its rows gets them.
        sql.run("set clusterd.execution = 'auto'")
            .await
            .expect("set");
        assert_eq!(column(&sql, first).await, "1 2 3");
    });
}

#[test]
#[ignore = "slow"]
fn what_is_maintained_holds_recursion_and_functions_in_step() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        let recursive = "with recursive r(n) as (select 1 union select b from edge join r on a = n) select n from r";
        sql.run(&format!(
            "create view v as {recursive}; create index on v (n)"
        ))
        .await
        .expect("an indexed view");
        assert_eq!(column(&sql, "select count(*) from v").await, "2002");
        sql.run("delete from edge where a = 8")
            .await
            .expect("a delete");
        assert_eq!(column(&sql, "select count(*) from v").await, "9");

        sql.run("create materialized view tagged as select id, t, n from item, unnest(tags) with ordinality as u(t, n)")
            .await
            .expect("a view");
        sql.run("insert into item values (4, array['x', 'y'])")
            .await
            .expect("an insert");
        let tags = "select id || t || n from tagged order by id, n";
        assert_eq!(column(&sql, tags).await, "1a1 1b2 4x1 4y2");
    });
}

#[test]
#[ignore = "slow"]
fn a_recursion_may_be_much_larger_than_its_input() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--memory-limit", "2GB"]));
        let sql = node.sql_after(
            "create table s as select id, repeat('x', 1000) as plan from generate_series(1, 150) id;
             create materialized view days as with recursive d (id, plan, day) as (
               select id, plan, 1 from s union all select id, plan, day + 1 from d where day < 366
             ) select count(plan) from d",
        ).await;
        assert_eq!(column(&sql, "table days").await, "54900");
    });
}
