//! Subscribers hear of every change at once, whoever else writes, and whoever else does not read.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use harness::wire::{Raw, cstr};

use crate::support::node::{Node, column, run, run_alone};

/// Begins a subscription on a session of its own.
fn subscribe(addr: SocketAddr, statement: &str) -> Raw {
    let mut session = Raw::session(addr).expect("a session");
    session.send(b'Q', &cstr(statement)).expect("sent");
    session
}

/// The next change, of a COPY or not; fails after the time-out of [`Raw`].
fn change(session: &mut Raw) -> String {
    loop {
        let message = session.read().expect("a change");
        let text = String::from_utf8_lossy(&message.body).into_owned();
        match message.tag {
            b'd' | b'D' => return text,
            b'E' => panic!("{text}"),
            _ => {}
        }
    }
}

/// What another table goes through brings no row, but wakes every subscription.
#[test]
fn changes_and_first_rows_do_not_wait_while_others_write() {
    const ROUNDS: i64 = 60;
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int); create table other (k int); insert into t values (0)",
            )
            .await;
        let stop = Arc::new(AtomicBool::new(false));
        let mut writers = vec![];
        for _ in 0..4 {
            let (writer, stop) = (node.sql().await, Arc::clone(&stop));
            writers.push(tokio::spawn(async move {
                while !stop.load(Ordering::Acquire) {
                    let written = writer.run("insert into other values (1)").await;
                    written.expect("another table is written");
                }
            }));
        }
        let addr = node.server.sql_addr();
        let mut copied = subscribe(addr, "copy (subscribe t) to stdout");
        let mut plain = subscribe(addr, "subscribe t");
        for k in 0..ROUNDS {
            tokio::task::block_in_place(|| {
                assert!(change(&mut copied).ends_with(&format!("\t1\t{k}\n")));
                assert!(change(&mut plain).ends_with(&k.to_string()));
                change(&mut subscribe(addr, "subscribe (select max(k) from t)"));
            });
            let insert = format!("insert into t values ({})", k + 1);
            sql.run(&insert).await.expect("insert");
        }
        stop.store(true, Ordering::Release);
        for writer in writers {
            writer.await.expect("no error");
        }
    });
}

/// What remains of changes, each a line of COPY without its time: the rows with how often they are
/// there.
fn sum_up<'a>(changes: impl IntoIterator<Item = &'a (u64, i64, String)>) -> BTreeMap<String, i64> {
    let mut rows = BTreeMap::new();
    for (_, diff, row) in changes {
        *rows.entry(row.clone()).or_insert(0) += diff;
    }
    rows.retain(|_, count| *count != 0);
    rows
}

/// Some begin with a scan of the table, some with the rows of a view, some with what a dataflow
/// computes.
#[test]
fn whatever_a_subscription_begins_with_it_adds_up() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int primary key, g int, at mz_timestamp);
                 create table twice (a int);
                 create materialized view m as select g, count(*) as n from t group by g;
                 insert into t select x, x % 7, 1 from generate_series(1, 3000) x;
                 insert into twice values (1), (1), (2);
                 select count(*) from m",
            )
            .await;
        let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
        // While it is open, what it reads is kept.
        let reader = node.sql_after("begin").await;
        let begin = column(&reader, "select mz_now()").await;
        for change in [
            "delete from t where k % 3 = 0",
            "update t set g = 9 where k < 100",
            "insert into twice values (1), (3)",
            "delete from twice where a = 2",
        ] {
            sql.run(change).await.expect(change);
        }
        let end = column(&sql, "select mz_now()").await;
        for query in [
            "select * from t",
            "select k, g + 1 from t where g <> 3",
            "select g from t",
            "select k from t where mz_now() >= at",
            "select a from twice",
            "select * from m",
            "select n from m where g > 2",
            "select m.n, t.k from m join t on m.g = t.g where t.k < 50",
        ] {
            let copy = format!("copy (subscribe ({query}) as of {begin} up to {end}) to stdout");
            let answer = raw.query(&copy).expect("an answer");
            let lines = answer.iter().filter(|message| message.tag == b'd');
            let changes: Vec<(u64, i64, String)> = lines
                .map(|line| {
                    let line = String::from_utf8_lossy(&line.body);
                    let mut fields = line.trim_end().splitn(3, '\t');
                    let mut field = || fields.next().expect("a field").to_owned();
                    let (time, diff) = (field(), field());
                    let number = "a number";
                    (
                        time.parse().expect(number),
                        diff.parse().expect(number),
                        field(),
                    )
                })
                .collect();
            let start: u64 = begin.parse().expect("a time");
            let last: u64 = end.parse::<u64>().expect("a time") - 1;
            for (time, until) in [(start, start), (last, last)] {
                let seen = sum_up(changes.iter().filter(|change| change.0 <= until));
                let select = format!("copy (select * from ({query}) q as of {time}) to stdout");
                let rows = raw.query(&select).expect("an answer");
                let rows = rows.iter().filter(|message| message.tag == b'd');
                let rows: Vec<(u64, i64, String)> = rows
                    .map(|row| {
                        let row = String::from_utf8_lossy(&row.body).trim_end().to_owned();
                        (time, 1, row)
                    })
                    .collect();
                assert!(!rows.is_empty(), "{query}");
                assert_eq!(seen, sum_up(&rows), "{query} at {time}");
            }
            let first = changes.iter().filter(|change| change.0 == start);
            let rows: BTreeSet<&String> = first.clone().map(|change| &change.2).collect();
            assert_eq!(rows.len(), first.count(), "{query}: a row comes once");
        }
    });
}

/// Answers of tables are read as they are sent: clients that do not take them cost next to nothing,
/// and can still be ended.
#[test]
fn clients_that_do_not_read_take_no_memory() {
    const TABLE_BYTES: u64 = 30 << 20;
    const CLIENTS: usize = 6;
    run_alone(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int, text text);
                 insert into t select x, repeat('x', 2500) from generate_series(1, 12000) x",
            )
            .await;
        let addr = node.server.sql_addr();
        let begun = |statement| {
            let mut session = subscribe(addr, statement);
            change(&mut session);
            session
        };
        // What the first of each needs for itself.
        let statements = [
            "copy (subscribe t) to stdout",
            "copy t to stdout",
            "table t",
        ];
        let mut clients: Vec<Raw> = statements.into_iter().map(begun).collect();
        let resident = || node.server.resident_bytes().expect("a size");
        let before = resident();
        for statement in statements {
            clients.extend((0..CLIENTS).map(|_| begun(statement)));
        }
        let grown = resident().saturating_sub(before);
        let limit = TABLE_BYTES * CLIENTS as u64;
        assert!(grown < limit, "{grown} bytes, not less than {limit}");
        let running =
            "select pid from pg_stat_activity where state = 'active' and pid <> pg_backend_pid()";
        for pid in column(&sql, running).await.split(' ') {
            let cancel = format!("select pg_cancel_backend({pid})");
            sql.run(&cancel).await.expect("cancelled");
        }
        for client in &mut clients {
            let end = client.until(b'Z').expect("the session goes on");
            let error = end.iter().find(|message| message.tag == b'E');
            let error = error.expect("it was cancelled");
            assert_eq!(error.field(b'C').as_deref(), Some("57014"));
        }
    });
}

#[test]
fn a_subscription_ends_when_its_plan_would_give_wrong_rows() {
    run(async {
        let node = Node::start();
        let setup = "create table t (a int primary key, b int); create index i on t (b); insert into t values (1, 1);
            create view v as select a from t where b = 1; create materialized view m as select * from v;
            create materialized view top as select * from m";
        let sql = node.sql_after(setup).await;
        let [mut table, mut view, mut query] =
            ["t", "top", "(select distinct a from t)"].map(|relation| {
                let statement = format!("copy (subscribe {relation}) to stdout");
                let mut session = subscribe(node.server.sql_addr(), &statement);
                change(&mut session);
                session
            });
        let end = |session: &mut Raw| {
            let message = session.read().expect("a message");
            let text = String::from_utf8_lossy(&message.body).into_owned();
            assert!(message.tag == b'E' && text.contains("0A000"), "{text}");
        };

        sql.run("drop index i; insert into t values (2, 1)")
            .await
            .expect("a row");
        for session in [&mut table, &mut view, &mut query] {
            assert!(change(session).contains("\t1\t2"));
        }
        let replace = "create or replace view v as select a + 1 as a from t";
        sql.run(replace).await.expect(replace);
        end(&mut view);
        sql.run("alter table t drop constraint t_pkey")
            .await
            .expect("no key");
        sql.run("insert into t values (1, 2)").await.expect("a row");
        end(&mut query);
        assert!(change(&mut table).ends_with("\t1\t1\t2\n"));
    });
}

#[test]
fn a_subscription_ends_when_a_function_of_its_view_is_replaced() {
    run(async {
        let node = Node::start();
        let setup = "create table t (a int); insert into t values (1);
            create function f(x int) returns int return x + 1;
            create materialized view m as select f(a) from t";
        let sql = node.sql_after(setup).await;
        let mut session = subscribe(node.server.sql_addr(), "copy (subscribe m) to stdout");
        assert!(change(&mut session).ends_with("\t1\t2\n"));

        let harmless = "alter function f immutable; insert into t values (2)";
        sql.run(harmless).await.expect(harmless);
        assert!(change(&mut session).ends_with("\t1\t3\n"));

        let replace = "create or replace function f(x int) returns int return -x";
        sql.run(replace).await.expect(replace);
        let message = session.read().expect("a message");
        let text = String::from_utf8_lossy(&message.body);
        assert!(message.tag == b'E' && text.contains("0A000"), "{text}");
    });
}
