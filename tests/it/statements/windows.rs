//! Window functions in maintained views and in queries. The results match PostgreSQL 15.

use harness::Sql;

use crate::support::node::{Node, column, refusal, run};

const SETUP: &str = "create table pay (dep text, emp int, salary int, since date, share float8);
    insert into pay values ('dev', 1, 5200, '2020-01-10', 0.5), ('dev', 2, 4200, '2020-03-01', 0.25), ('dev', 3, 6000, null, null), ('dev', 4, 5200, '2021-02-01', 2),
    ('hr', 5, 3500, '2020-05-01', 1), ('hr', 6, 3900, '2019-12-31', 0.125), ('ops', 7, 4800, '2020-01-31', 1), ('ops', 7, 4800, '2020-01-31', 1)";

const CHANGES: [&str; 5] = [
    "insert into pay values ('hr', 8, 3500, '2020-05-20', 8), ('new', 9, 1, '2022-01-01', 1)",
    "update pay set salary = salary + 1000 where emp = 2",
    "delete from pay where dep = 'ops'",
    "update pay set dep = 'dev' where dep = 'hr' and emp < 8",
    "insert into pay select 'many', i, i % 7, date '2020-01-01' + i % 50, i % 5 from generate_series(1, 200) i",
];

/// The view's columns, and what it has before and after the changes.
const VIEWS: [(&str, &str, &str); 6] = [
    (
        "emp, row_number() over w as n, lag(emp, 1, 0) over w as l from pay
            window w as (partition by dep order by salary desc, emp)",
        "1|2|3 2|4|4 3|1|0 4|3|1 5|2|6 6|1|0 7|1|0 7|2|7",
        "1|2|3 2|3|1 3|1|0 4|4|2 5|6|6 6|5|4 8|1|0 9|1|0",
    ),
    (
        "emp, rank() over w as r, percent_rank() over w as p, ntile(2) over (order by emp) as b,
            sum(salary) over w as s, avg(salary) over (partition by dep order by salary, emp rows 1 preceding) as a
            from pay window w as (partition by dep order by salary)",
        "1|2|0.3333333333333333|1|14600|4700.0000000000000000 2|1|0|1|4200|4200.0000000000000000 3|4|1|1|20600|5600.0000000000000000 4|2|0.3333333333333333|1|14600|5200.0000000000000000 5|1|0|2|3500|3500.0000000000000000 6|2|1|2|7400|3700.0000000000000000 7|1|0|2|9600|4800.0000000000000000 7|1|0|2|9600|4800.0000000000000000",
        "1|3|0.4|1|23000|4550.0000000000000000 2|3|0.4|1|23000|5200.0000000000000000 3|6|1|1|29000|5600.0000000000000000 4|3|0.4|1|23000|5200.0000000000000000 5|1|0|2|3500|3500.0000000000000000 6|2|0.2|2|7400|3700.0000000000000000 8|1|0|2|3500|3500.0000000000000000 9|1|0|2|1|1.00000000000000000000",
    ),
    (
        "emp, count(*) filter (where salary > 4000) over w as c, max(salary) over w as m,
            first_value(emp) over (order by since nulls first, emp) as f
            from pay window w as (order by since range between '1 month' preceding and '1 month' following exclude current row)",
        "1|2|4800|3 2|0|NULL|3 3|0|NULL|3 4|0|NULL|3 5|0|NULL|3 6|3|5200|3 7|2|5200|3 7|2|5200|3",
        "1|0|3900|3 2|0|NULL|3 3|0|NULL|3 4|0|NULL|3 5|0|3500|3 6|1|5200|3 8|0|3500|3 9|0|NULL|3",
    ),
    (
        "dep, sum(salary) as s, rank() over (order by sum(salary) desc) as r, sum(count(*)) over (order by dep) as c
            from pay group by dep",
        "dev|20600|1|4 hr|7400|3|6 ops|9600|2|8",
        "dev|29000|1|6 hr|3500|2|7 new|1|3|8",
    ),
    (
        "dep, emp from (select dep, emp, row_number() over (partition by dep order by salary desc, emp) as n from pay) s
            where n <= 2",
        "dev|1 dev|3 hr|5 hr|6 ops|7 ops|7",
        "dev|1 dev|3 hr|8 new|9",
    ),
    (
        "emp, sum(share) over (order by emp rows between 2 preceding and 1 following) as s,
            min(salary) over (partition by dep order by salary groups between 1 preceding and 1 preceding) as m from pay",
        "1|0.75|4200 2|0.75|NULL 3|2.75|5200 4|3.25|4200 5|3.125|NULL 6|4.125|3500 7|2.125|NULL 7|3.125|NULL",
        "1|0.75|3900 2|0.75|3900 3|2.75|5200 4|3.25|3900 5|3.125|NULL 6|11.125|3500 8|10.125|NULL 9|9.125|NULL",
    ),
];

/// The rows as one text, in the order of their bytes.
async fn rows(sql: &Sql, query: &str) -> String {
    let answer = sql.rows(query).await;
    let answer = answer.unwrap_or_else(|e| panic!("{query}: {}", harness::sql::error_text(&e)));
    let rows = answer.rows().iter().map(|row| {
        let values = row.iter().map(|v| v.as_deref().unwrap_or("NULL"));
        values.collect::<Vec<_>>().join("|")
    });
    let mut rows: Vec<String> = rows.collect();
    rows.sort();
    rows.join(" ")
}

/// The maintained rows, those of the interpreter, of the server's own choice and of a dataflow for
/// one query are the same.
async fn compare(sql: &Sql, after: &str) -> Vec<String> {
    let mut all = vec![];
    for (i, (view, ..)) in VIEWS.iter().enumerate() {
        let (query, maintained) = (format!("select {view}"), format!("select * from v{i}"));
        let maintained = rows(sql, &maintained).await;
        for execution in ["interpreter", "dataflow", "auto"] {
            let set = format!("set clusterd.execution = '{execution}'");
            sql.run(&set).await.expect("a setting");
            assert_eq!(
                rows(sql, &query).await,
                maintained,
                "{query} by {execution} {after}"
            );
        }
        all.push(maintained);
    }
    all
}

#[test]
fn views_with_windows_follow_changes_and_a_restart() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql_after(SETUP).await;
        for (i, (view, ..)) in VIEWS.iter().enumerate() {
            let create = format!("create materialized view v{i} as select {view}");
            sql.run(&create).await.expect(&create);
        }
        let first = compare(&sql, "at first").await;
        for (found, (view, before, _)) in first.iter().zip(VIEWS) {
            assert_eq!(found, before, "{view}");
        }
        for (i, change) in CHANGES.iter().enumerate() {
            sql.run(change).await.expect("a change");
            let now = compare(&sql, change).await;
            if i == 3 {
                for (found, (view, _, after)) in now.iter().zip(VIEWS) {
                    assert_eq!(found, after, "{view}");
                }
            }
        }
        drop(sql);
        node.crash();
        let sql = node.sql().await;
        sql.run("delete from pay where emp % 10 = 0")
            .await
            .expect("a change");
        compare(&sql, "after a restart").await;
    });
}

/// A partition whose function fails has no rows; other partitions do not help.
#[test]
fn errors_of_partitions_are_served_until_they_are_gone() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (g int, n int);
                 insert into t values (1, 2), (2, 0);
                 create materialized view v as select g, ntile(n) over (partition by g) as b from t",
            )
            .await;
        let read = "select g, b from v";
        let wrong = "22014: argument of ntile must be greater than zero";
        assert!(refusal(&sql, read).await.contains(wrong));
        sql.run("update t set n = 1 where g = 2")
            .await
            .expect("a change");
        assert_eq!(column(&sql, "select g + b from v order by 1").await, "2 3");
        sql.run("insert into t values (1, -1)")
            .await
            .expect("a change");
        assert_eq!(column(&sql, "select count(b) from v").await, "3");
        sql.run("delete from t where n = 2")
            .await
            .expect("a change");
        assert!(refusal(&sql, read).await.contains(wrong));
    });
}

#[test]
fn a_query_ends_within_a_partition_when_its_time_is_over() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        sql.run("set statement_timeout = '300ms'")
            .await
            .expect("a setting");
        let slow = "select array_agg(i) over (order by i rows between 90000 preceding and current row) from generate_series(1, 200000) i";
        let ended = sql
            .state(&format!("select count(array_agg) from ({slow}) s"))
            .await;
        assert_eq!(ended, "57014");
    });
}

#[test]
fn qualify_has_the_plan_of_a_condition_around_a_subquery() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        for (function, operator) in [
            ("row_number", "TopK"),
            ("rank", "Window"),
            ("dense_rank", "Window"),
        ] {
            let call = format!("{function}() over (partition by dep order by salary)");
            let inner = format!("select emp, {call} as n from pay");
            let pairs = [
                (
                    format!("{inner} qualify n <= 2"),
                    format!("select * from ({inner}) s where n <= 2"),
                ),
                (
                    format!("select emp from pay qualify {call} <= 2"),
                    format!("select emp from ({inner}) s where n <= 2"),
                ),
            ];
            for (qualified, nested) in pairs {
                for explain in ["explain", "explain create materialized view v as"] {
                    let plan = column(&sql, &format!("{explain} {qualified}")).await;
                    assert_eq!(plan, column(&sql, &format!("{explain} {nested}")).await);
                    assert!(plan.contains(operator), "{plan}");
                }
            }
        }
    });
}

/// Nodes of the second release could read neither the plans nor the text of such a view.
#[test]
fn newer_syntax_waits_until_all_nodes_know_it() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--hold-level", "1"]));
        let sql = node.sql_after(SETUP).await;
        for query in [
            "select emp from pay qualify rank() over (order by salary) = 1",
            "select lag(share) ignore nulls over () from pay",
            "select lag(share respect nulls) over () from pay",
            "select min_by(emp, salary) from pay",
            "select max_by(emp, salary) over () from pay",
        ] {
            let text = refusal(&sql, &format!("create view v as {query}")).await;
            assert!(text.contains("until all nodes run this release"), "{text}");
        }
    });
}
