//! SUBSCRIBE follows the streams of its node. The tests count runs and dataflows, because a
//! fallback would give the same rows.

use futures::TryStreamExt;
use harness::{Sql, sqlstate};

use crate::support::node::{Node, all, column, refusal, run};
use crate::support::wait::until;

const SETUP: &str = "create table teams (id int primary key, name text);
    create table cards (id int primary key, team int, rank int, cost numeric, note text);
    create index on cards (team, rank);
    insert into teams values (1, 'one'), (2, 'two');
    insert into cards values (1, 1, 10, 5), (2, 1, 20, 5), (3, 1, 30, 5), (4, 2, 10, 5)";

struct Cursor(Sql);

impl Cursor {
    /// `clauses` follow WITH.
    async fn open(node: &Node, what: &str, clauses: &str) -> Cursor {
        Cursor(
            node.sql_after(&format!(
                "begin; declare c cursor for subscribe {what} with (progress) {clauses}"
            ))
            .await,
        )
    }

    /// The changes up to the present of `sql`, without their timestamps.
    async fn changes(&self, sql: &Sql) -> String {
        let (now, mut changes) = (column(sql, "select mz_now()").await, vec![]);
        loop {
            let row = column(&self.0, "fetch 1 c").await;
            match row.splitn(3, '|').collect::<Vec<_>>()[..] {
                [time, "t", _] if *time > *now => return changes.join(" "),
                [_, "f", change] => changes.push(change.to_owned()),
                _ => {}
            }
        }
    }
}

/// Deltas, refreshes, and the subscriptions that follow streams without a dataflow.
fn counts(node: &Node) -> [u64; 3] {
    let metrics = node.server.metrics().expect("metrics");
    let runs =
        |method| metrics[&format!("clusterd_subscription_runs_total{{method=\"{method}\"}}")];
    [
        runs("delta"),
        runs("refresh"),
        metrics["clusterd_shared_subscriptions"] - metrics["clusterd_subscription_dataflows"],
    ]
    .map(|count| count as u64)
}

#[test]
fn only_a_change_within_the_ranges_of_a_subscriber_makes_it_run() {
    run(async {
        let (none, delta, refresh) = ([0, 0], [1, 0], [0, 1]);
        // A page that has kept no rows reads them, and adjusts them by a delta.
        let both = [1, 1];
        let cases = [
            (
                "select id from cards where team = 3",
                vec![
                    ("update cards set note = 'a'", "", none),
                    ("insert into cards values (5, 3)", "1|5", delta),
                    ("update cards set note = 'b'", "", delta),
                ],
            ),
            (
                "select id from cards where cost = 1.0",
                vec![
                    ("update cards set cost = 2", "", none),
                    ("update cards set cost = 1.00 where id = 1", "1|1", delta),
                ],
            ),
            (
                "select id from cards where team = 1 order by rank limit 1",
                vec![
                    ("update cards set rank = 40 where id = 3", "", none),
                    ("delete from cards where id = 1", "-1|1 1|2", both),
                    ("update cards set note = 'c' where id = 2", "", both),
                    ("update cards set note = 'd' where id = 2", "", delta),
                ],
            ),
            (
                "select c.id, name from cards c join teams t on t.id = team where c.id = 4",
                vec![
                    ("update teams set name = 'first' where id = 1", "", none),
                    (
                        "update cards set team = 1 where id = 4",
                        "-1|4|two 1|4|first",
                        delta,
                    ),
                    (
                        "update teams set name = 'uno' where id = 1",
                        "-1|4|first 1|4|uno",
                        delta,
                    ),
                    (
                        "update teams set name = name || '!'; update cards set team = 2 where id = 4",
                        "-1|4|uno 1|4|two!",
                        refresh,
                    ),
                    ("update teams set name = 'one' where id = 1", "", none),
                ],
            ),
        ];
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        for (query, steps) in cases {
            let cursor = Cursor::open(
                &node,
                &format!("({query}) within timestamp order by mz_diff"),
                "",
            )
            .await;
            cursor.changes(&sql).await;
            for (change, expected, [deltas, refreshes]) in steps {
                let before = counts(&node);
                all(&sql, &[change]).await;
                assert_eq!(cursor.changes(&sql).await, expected, "{query}: {change}");
                assert_eq!(
                    counts(&node),
                    [before[0] + deltas, before[1] + refreshes, 1],
                    "{query}: {change}"
                );
            }
            drop(cursor);
            until("the subscription ends", async || counts(&node)[2] == 0).await;
        }
    });
}

#[test]
fn a_search_runs_only_for_the_documents_that_have_its_words() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table docs (id int primary key, body text);
                 insert into docs select i, 'word' || i from generate_series(10, 500) i;
                 create index on docs using gin (to_tsvector('english', body))",
            )
            .await;
        for query in [
            "select id from docs where to_tsvector('english', body) @@ to_tsquery('english', 'cats | eleph:*')",
            "select id from docs, to_tsquery('english', 'cats | eleph:*') q where to_tsvector('english', body) @@ q
             order by ts_rank(to_tsvector('english', body), q) desc limit 5",
            // No index has this expression.
            "select id from docs where 'cat | eleph:*' @@ to_tsvector('english', body || '.')",
        ] {
            let cursor = Cursor::open(&node, &format!("({query})"), "").await;
            cursor.changes(&sql).await;
            for (change, expected) in [
                ("insert into docs values (1, 'Dogs and catfish')", ""),
                ("update docs set body = 'A cat' where id = 1", "1|1"),
                ("insert into docs values (2, 'Elephants')", "1|2"),
                ("update docs set body = body || ' more' where id >= 10", ""),
                ("update docs set body = 'Mice' where id = 1", "-1|1"),
                ("delete from docs where id < 10", "-1|2"),
            ] {
                let before = counts(&node);
                all(&sql, &[change]).await;
                assert_eq!(cursor.changes(&sql).await, expected, "{query}: {change}");
                let [deltas, refreshes, shared] = counts(&node);
                let runs = deltas + refreshes - before[0] - before[1];
                // A page reads its old rows for its first change.
                let reads_page = query.contains("limit") && expected == "1|1";
                assert_eq!((runs, shared), (u64::from(!expected.is_empty()) + u64::from(reads_page), 1), "{query}: {change}");
            }
            drop(cursor);
            until("the subscription ends", async || counts(&node)[2] == 0).await;
        }
    });
}

#[test]
fn a_late_subscriber_gets_each_timestamp_of_the_retained_changes() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        let early = Cursor::open(&node, "cards", "").await;
        early.changes(&sql).await;
        let reader = node.sql_after("begin").await;
        let then = column(&reader, "select mz_now() from teams limit 1").await;
        all(
            &sql,
            &[
                "insert into cards values (5, 3)",
                "delete from cards where id = 5",
            ],
        )
        .await;
        early.changes(&sql).await;
        let late = Cursor::open(
            &node,
            "(select id from cards where team = 3)",
            &format!("as of {then}"),
        )
        .await;
        assert_eq!(late.changes(&sql).await, "1|5 -1|5");
    });
}

#[test]
fn a_subscriber_returns_to_the_streams_after_ddl() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        all(
            &sql,
            &["create materialized view m as select team, rank from cards"],
        )
        .await;
        let cursor = Cursor::open(&node, "(select sum(rank) from m join teams t on t.id = team where name = 'two') envelope upsert (key (sum))", "").await;
        assert_eq!(cursor.changes(&sql).await, "upsert|10");
        let write = "update cards set rank = rank + 1";
        for (ddl, expected) in [
            (
                "alter table teams add extra int default 1",
                "delete|10 upsert|11",
            ),
            ("create index on m (rank)", "delete|11 upsert|12"),
            ("drop index m_rank_idx", "delete|12 upsert|13"),
            (
                "create or replace materialized view m as select team, 2 * rank as rank from cards",
                "delete|13 upsert|26 delete|26 upsert|28",
            ),
        ] {
            all(&sql, &[ddl, write]).await;
            assert_eq!(cursor.changes(&sql).await, expected, "{ddl}");
            until("it follows streams again", async || counts(&node)[2] == 1).await;
        }
    });
}

#[test]
fn a_subscriber_whose_refreshes_grow_gets_a_dataflow() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (a int)").await;
        let cursor = Cursor::open(
            &node,
            "(select count(*) from t) within timestamp order by mz_diff",
            "",
        )
        .await;
        all(
            &sql,
            &[
                "insert into t values (1)",
                "insert into t select generate_series(1, 20000)",
                "insert into t values (1)",
            ],
        )
        .await;
        assert_eq!(
            cursor.changes(&sql).await,
            "1|0 -1|0 1|1 -1|1 1|20001 -1|20001 1|20002"
        );
        assert_eq!(
            node.server.metrics().expect("metrics")["clusterd_subscription_dataflows"],
            1.0
        );
    });
}

#[test]
fn queued_changes_do_not_leave_after_a_revoke() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t as select 1 as a; create role ann; grant select on t to ann")
            .await;
        let ann = node
            .sql_after("set role ann; begin; declare c cursor for subscribe t; fetch 1 c")
            .await;
        all(&sql, &["insert into t values (2)"]).await;
        until("the change is computed", async || counts(&node)[0] == 1).await;
        // Unlike a cursor, COPY has no further statement that would check the privilege.
        let copying = node.sql_after("set role ann").await;
        let copy = "copy (subscribe (select count(*) from t)) to stdout";
        let mut rows = Box::pin(copying.client().copy_out(copy).await.expect("it starts"));
        rows.try_next().await.expect("the first row");
        all(
            &sql,
            &["revoke select on t from ann", "insert into t values (3)"],
        )
        .await;
        assert!(refusal(&ann, "fetch 1 c").await.starts_with("42501"));
        let error = rows.try_next().await.expect_err("no further row");
        assert_eq!(sqlstate(&error), "42501");
    });
}

#[test]
fn envelopes_shape_the_changes_of_each_timestamp() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (v text, k int); insert into t values ('a', 1), ('b', 2)")
            .await;
        let upsert = Cursor::open(&node, "t envelope upsert (key (k))", "").await;
        let ordered =
            Cursor::open(&node, "t", "within timestamp order by k desc, mz_diff, v").await;
        all(&sql, &["update t set v = 'c' where k = 1; delete from t where k = 2; insert into t values ('d', 3), ('e', 3), ('f', null)"]).await;
        assert_eq!(
            upsert.changes(&sql).await,
            "upsert|1|a upsert|2|b upsert|1|c delete|2|NULL key_violation|3|NULL upsert|NULL|f"
        );
        assert_eq!(
            ordered.changes(&sql).await,
            "1|b|2 1|a|1 1|f|NULL 1|d|3 1|e|3 -1|b|2 -1|a|1 1|c|1"
        );
        for (clause, code) in [
            ("envelope upsert (key (x))", "42703"),
            ("envelope upsert (key (k, k))", "42701"),
            (
                "envelope upsert (key (k)) within timestamp order by k",
                "42601",
            ),
            ("envelope debezium (key (k))", "0A000"),
        ] {
            assert!(
                refusal(&sql, &format!("subscribe t {clause}"))
                    .await
                    .starts_with(code),
                "{clause}"
            );
        }
    });
}

#[test]
fn explain_names_the_method() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        for (query, expected) in [
            (
                "select * from cards where team = 1",
                "changes of public.cards: delta",
            ),
            (
                "select max(rank) from cards",
                "changes of public.cards: adjustment or refresh",
            ),
            (
                "select * from cards where mz_now() < rank",
                "changes of public.cards: refresh",
            ),
            (
                "select mz_now() from cards",
                "a dataflow of its own, because its rows depend on the time",
            ),
        ] {
            let plan = column(&sql, &format!("explain subscribe ({query})")).await;
            assert!(plan.contains(expected), "{plan}");
        }
    });
}

#[test]
fn an_error_among_unwanted_initial_rows_ends_a_subscription() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        let statement = "subscribe (select 1 / (id - 1) from cards) with (snapshot = false)";
        assert_eq!(sql.state(statement).await, "22012");
    });
}
