//! Constraints and labels change over time: reads of other times, subscriptions and retained
//! history.

use harness::Sql;

use crate::support::node::{Node, all, column, refusal, run};
use crate::support::wait::{soon, until};

async fn now(sql: &Sql) -> String {
    column(sql, "select mz_now()").await
}

/// The rows of a query, sorted.
async fn sorted(sql: &Sql, query: &str) -> Vec<String> {
    let rows = column(sql, query).await;
    let mut rows: Vec<String> = rows.split_whitespace().map(str::to_owned).collect();
    rows.sort();
    rows
}

/// The rows that the changes of a subscription lead to from these, sorted.
async fn changed(sql: &Sql, mut rows: Vec<String>, subscribe: &str) -> Vec<String> {
    for change in column(sql, subscribe).await.split_whitespace() {
        let [_, diff, row] = change.splitn(3, '|').collect::<Vec<_>>()[..] else {
            panic!("{subscribe}: {change}");
        };
        let diff: i64 = diff.parse().expect("a count");
        rows.extend((0..diff).map(|_| row.to_owned()));
        for _ in diff..0 {
            let at = rows.iter().position(|known| known == row);
            rows.remove(at.unwrap_or_else(|| panic!("{subscribe} takes back {row}")));
        }
    }
    rows.sort();
    rows
}

/// A session with an open cursor `c` over a subscription.
async fn subscribed(node: &Node, relation: &str) -> Sql {
    let sql = node.sql().await;
    let declare = format!("declare c cursor for subscribe {relation}");
    all(&sql, &["begin", &declare]).await;
    sql
}

/// The next change of such a cursor without its timestamp, or the SQLSTATE that ends it.
async fn next(sql: &Sql) -> String {
    match sql.rows("fetch 1 c").await {
        Ok(rows) => match rows.line().split_once('|') {
            Some((_, change)) => change.to_owned(),
            None => "complete".to_owned(),
        },
        Err(error) => harness::sql::sqlstate(&error),
    }
}

/// Each has another plan if `v` is NOT NULL or `k` a key.
const QUERIES: [&str; 14] = [
    "select count(v) from u",
    "select k from u where v is null",
    "select count(*) from u where v is not null",
    "select coalesce(v, -1) from u",
    "select distinct k from u",
    "select k, sum(v) from u group by k",
    "select distinct on (k) k, v from u order by k, v",
    "select n from w where n not in (select v from u)",
    "select n from w where (n in (select v from u)) is null",
    "select n, (select count(*) from u where u.v is not distinct from x.v) from w, u x",
    "select n, u is null from w left join u on k = n",
    "select v from u where k = 1",
    "with x as (select * from u) select count(v), count(distinct k) from x",
    "select k from u union select 7",
];

#[test]
fn earlier_times_are_read_without_later_constraints() {
    run(async {
        let node = Node::start();
        let setup = "create table u (k int, v int) with (retain history for '1h');
            create table w (n int) with (retain history for '1h'); insert into w values (1), (5), (9);
            insert into u values (1, 5), (1, 6), (1, 6), (2, null), (3, 7), (null, 8)";
        let sql = node.sql_after(setup).await;
        let mut past = vec![];
        for query in QUERIES {
            past.push(sorted(&sql, query).await);
        }
        let then = now(&sql).await;
        let constrain = [
            "delete from u where v is null or k is null or v = 6",
            "alter table u alter v set not null, add primary key (k)",
        ];
        all(&sql, &constrain).await;
        for (number, (query, past)) in QUERIES.iter().zip(past).enumerate() {
            let columns = if past.iter().any(|row| row.contains('|')) {
                "a, b"
            } else {
                "a"
            };
            let views = [
                format!("create view v{number} ({columns}) as {query}"),
                format!(
                    "create view top{number} as select distinct * from v{number} where a is null or a is not null"
                ),
            ];
            all(&sql, &[&views[0], &views[1]]).await;
            let mut distinct = past.clone();
            distinct.dedup();
            let (view, top) = (
                format!("select * from v{number}"),
                format!("select * from top{number}"),
            );
            for (query, past) in [
                (*query, &past),
                (view.as_str(), &past),
                (top.as_str(), &distinct),
            ] {
                let read = format!("{query} as of {then}");
                assert_eq!(&sorted(&sql, &read).await, past, "{read}");
                let present = sorted(&sql, query).await;
                let end = now(&sql).await.parse::<u64>().expect("a time");
                let range = format!("as of {then} up to {end}");
                for (rows, options) in [(vec![], ""), (past.clone(), "with (snapshot = false)")] {
                    let subscribe = format!("subscribe ({query}) {options} {range}");
                    assert_eq!(
                        changed(&sql, rows, &subscribe).await,
                        present,
                        "{subscribe}"
                    );
                }
            }
        }
        // The key lets the query name `v`.
        let grouped = format!("select k, v from u where k = 1 group by k as of {then}");
        assert_eq!(sorted(&sql, &grouped).await, ["1|5", "1|6"]);
        let cursor = format!("declare c cursor for select * from v0 as of {then}");
        all(&sql, &["begin", &cursor]).await;
        assert_eq!(column(&sql, "fetch all c").await, "5");
    });
}

#[test]
fn a_later_time_is_read_without_constraints_that_are_gone_by_then() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table u (v int not null) with (retain history for '1h')")
            .await;
        let block = node.sql().await;
        all(&block, &["begin", "select from u"]).await;
        let weaken = [
            "alter table u alter v drop not null",
            "insert into u values (null)",
        ];
        all(&sql, &weaken).await;
        let later = format!("select count(v) from u as of {}", now(&sql).await);
        assert_eq!(block.state(&later).await, "40001");

        // The other way round: a block's own constraint says nothing about committed rows.
        let own = [
            "rollback",
            "begin",
            "delete from u",
            "alter table u alter v set not null",
        ];
        all(&block, &own).await;
        assert_eq!(column(&block, &later).await, "0");
    });
}

#[test]
fn an_answer_that_follows_from_a_constraint_must_hold_at_commit() {
    run(async {
        let node = Node::start();
        let setup = "create table u (v int not null); create table log (n bigint);
            create view nulls as select 1 as one from u where v is null";
        let (sql, block) = (node.sql_after(setup).await, node.sql().await);
        for count in [
            "select count(*) from u where v is null",
            "select count(*) from nulls",
        ] {
            all(&block, &["begin", &format!("insert into log {count}")]).await;
            let weaken = [
                "alter table u alter v drop not null",
                "insert into u values (null)",
            ];
            all(&sql, &weaken).await;
            assert_eq!(block.state("commit").await, "40001", "{count}");
            all(
                &sql,
                &["delete from u", "alter table u alter v set not null"],
            )
            .await;
        }
    });
}

#[test]
fn a_subscription_that_is_empty_because_of_a_constraint_is_not_complete() {
    run(async {
        let node = Node::start();
        let setup = "create table t (k int primary key, v int not null);
            create view nulls as select k from t where v is null;
            create view twice as select k from t group by k having count(*) > 1;
            create view indexed as select k from t where v is null; create index on indexed (k);
            create materialized view kept as select k from t where v is null;
            create materialized view top as select * from kept; create view never as select k from t where false";
        let sql = node.sql_after(setup).await;
        let mut open = vec![];
        let query = "(with x as (select * from t) select k from x where v is null)";
        for relation in ["nulls", "twice", "indexed", "kept", "top", query] {
            open.push((relation, subscribed(&node, relation).await));
        }
        assert_eq!(next(&subscribed(&node, "never").await).await, "complete");
        let weaken = [
            "alter table t drop constraint t_pkey, alter v drop not null",
            "insert into t values (1, null), (1, 1)",
        ];
        all(&sql, &weaken).await;
        for (relation, session) in open {
            assert_eq!(next(&session).await, "0A000", "{relation}");
        }
    });
}

#[test]
fn a_constant_view_is_resumed_without_the_history_of_its_table() {
    run(async {
        let node = Node::start();
        let setup = "create table t (v int not null);
            create materialized view m with (retain history for '1h') as select count(*) from t where v is null";
        let sql = node.sql_after(setup).await;
        let then = now(&sql).await;
        let read = format!("select from t as of {then}");
        until(&read, async || sql.state(&read).await == "22023").await;
        let session = subscribed(&node, &format!("m as of {then}")).await;
        assert_eq!(column(&session, "fetch 1 c").await, format!("{then}|1|0"));
        let weaken = [
            "alter materialized view m reset (retain history)",
            "alter table t alter v drop not null",
        ];
        all(&sql, &weaken).await;
        assert_eq!(next(&session).await, "0A000");
    });
}

#[test]
fn a_subscription_ends_when_a_column_that_it_uses_has_other_values() {
    run(async {
        let node = Node::start();
        let setup = "create type e as enum ('a', 'b');
            create table t (k int, x numeric(6, 2), y int not null, e e); insert into t values (1, 1, 1, 'a')";
        let sql = node.sql_after(setup).await;
        let table = subscribed(&node, "t").await;
        let keys = subscribed(&node, "(select k from t)").await;
        assert_eq!(next(&table).await, "1|1|1.00|1|a");
        assert_eq!(next(&keys).await, "1|1");
        for (query, change) in [
            (
                "(select sum(x) from t)",
                "alter table t alter x type numeric",
            ),
            ("(select max(y) from t)", "alter table t drop y"),
            (
                "(select k from t where e = 'a')",
                "alter type e rename value 'a' to 'z'",
            ),
        ] {
            let session = subscribed(&node, query).await;
            assert!(next(&session).await.starts_with("1|"), "{query}");
            all(&sql, &[change]).await;
            assert_eq!(next(&session).await, "0A000", "{query}");
            if change.contains("drop") {
                all(&sql, &["update t set k = 2"]).await;
                let mut changes = [next(&keys).await, next(&keys).await];
                changes.sort();
                assert_eq!(changes, ["-1|1", "1|2"]);
            }
        }
        for _ in 0..4 {
            assert!(next(&table).await.contains("|1.00|"));
        }
    });
}

#[test]
fn retained_history_is_kept_or_the_change_is_refused() {
    run(async {
        let node = Node::start();
        let setup = "create type e as enum ('a', 'b');
            create table t (k int primary key, v int not null, e e); insert into t values (1, 10, 'a'), (2, 20, 'b')";
        let sql = node.sql_after(setup).await;
        let views = [
            ("counted", "select count(v) from t"),
            ("keyed", "select distinct k, v from t"),
            ("named", "select k from t where e = 'a'"),
            ("passed", "select v, e from t"),
            ("grouped", "select e, count(*) from t group by e"),
        ];
        let mut past = vec![];
        for (name, query) in views {
            let create = format!(
                "create materialized view {name} with (retain history for '1h') as {query}"
            );
            all(&sql, &[&create]).await;
            past.push(sorted(&sql, query).await);
        }
        let then = now(&sql).await;
        all(&sql, &["update t set v = v + 1"]).await;
        let changes = [
            ("alter table t alter v drop not null", vec!["counted"]),
            ("alter type e rename value 'a' to 'z'", vec!["named"]),
        ];
        let mut ended = vec![];
        for (change, losers) in changes {
            for name in losers {
                let refused = refusal(&sql, change).await;
                assert!(
                    refused.contains("2BP01") && refused.contains(name),
                    "{refused}"
                );
                let reset = format!("alter materialized view {name} reset (retain history)");
                all(&sql, &[&reset]).await;
                ended.push(name);
            }
            all(&sql, &[change]).await;
        }
        let refused = refusal(&sql, "alter table t drop constraint t_pkey").await;
        assert!(refused.contains("2BP01"), "{refused}");
        for ((name, query), past) in views.into_iter().zip(past) {
            let present = sorted(&sql, &query.replace("'a'", "'z'")).await;
            assert_eq!(
                sorted(&sql, &format!("table {name}")).await,
                present,
                "{name}"
            );
            if !ended.contains(&name) {
                assert_eq!(
                    sorted(&sql, &format!("table {name} as of {then}")).await,
                    past,
                    "{name}"
                );
            }
        }
    });
}

#[test]
fn a_renamed_label_finds_the_rows_of_earlier_times() {
    run(async {
        let node = Node::start();
        let setup = "create type e as enum ('a', 'b', 'c');
            create table t (e e primary key, v int) with (retain history for '1h'); insert into t values ('a', 1), ('b', 2);
            create materialized view m with (retain history for '1h') as select e, sum(v) as v from t group by e";
        let sql = node.sql_after(setup).await;
        let then = now(&sql).await;
        all(&sql, &["alter type e rename value 'a' to 'z'"]).await;
        for relation in ["t", "m"] {
            for condition in ["e = 'z'", "e in ('z', 'c')", "e = any('{z,c}')", "e < 'b'"] {
                let query = format!("select v from {relation} where {condition} as of {then}");
                assert_eq!(column(&sql, &query).await, "1", "{query}");
            }
        }
    });
}

#[test]
fn views_that_keep_their_dataflows_follow_a_renamed_label() {
    run(async {
        let node = Node::start();
        let setup =
            "create type e as enum ('a', 'b'); create table t (k int, e e); create index on t (e);
            insert into t values (1, 'a'), (2, 'b'), (3, 'a')";
        let sql = node.sql_after(setup).await;
        let queries = [
            "select min(e), max(e) from t",
            "select distinct e from t",
            "select e, k from t order by e, k limit 2",
            "select e::text, array_agg(e) from t group by e",
            "select a.k, b.k as other, e from t a join t b using (e)",
            "select k, e, rank() over (order by e) from t",
        ];
        for (number, query) in queries.iter().enumerate() {
            all(
                &sql,
                &[&format!("create materialized view m{number} as {query}")],
            )
            .await;
        }
        for change in [
            "alter type e rename value 'a' to 'z'",
            "delete from t where k = 1",
        ] {
            all(&sql, &[change]).await;
            for (number, query) in queries.iter().enumerate() {
                let kept = sorted(&sql, &format!("table m{number}")).await;
                assert_eq!(kept, sorted(&sql, query).await, "{query}");
            }
        }
    });
}

#[test]
fn a_dataflow_that_is_being_built_does_not_keep_a_dropped_constraint() {
    run(async {
        let node = Node::start();
        let setup = "create table t (v int); insert into t values (1);
            create materialized view m as select count(v) from t; alter table t alter v set not null;
            alter materialized view m replan";
        let sql = node.sql_after(setup).await;
        let has_said = |words: &str| node.server.output().contains(words);
        until("a new dataflow", async || {
            has_said("building the new dataflow")
        })
        .await;
        let weaken = [
            "alter table t alter v drop not null",
            "insert into t values (null)",
        ];
        all(&sql, &weaken).await;
        until("the end of replanning", async || {
            has_said("the plan has not changed") || has_said("serves now")
        })
        .await;
        soon(&sql, "table m", "1").await;
    });
}
