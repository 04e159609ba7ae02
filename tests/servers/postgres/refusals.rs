//! What keeps a source from working, what it says then, and what it survives.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use connect::postgres::{Source, drop_slot, inspect};
use connect::{Ended, Error, Failure, FailureKind, Lsn, Position, State};
use tokio::sync::Notify;
use tokio_postgres::Client;

use crate::server::{Server, execute, rows};
use crate::{Runner, clock, fast_clock, soon, source, until_equal};
use connect::model::{Database, Hook, Step};

async fn slots(client: &Client) -> usize {
    rows(client, "select 1 from pg_replication_slots")
        .await
        .len()
}

/// Why a run fails.
async fn failure(source: &Source, database: &Arc<Database>) -> Failure {
    match Runner::start(source, database.access(), clock())
        .ended()
        .await
    {
        Ended::Failed(error) => error,
        ended => panic!("{ended:?}"),
    }
}

#[tokio::test]
async fn inspection_names_what_is_missing() {
    let server = Server::start("");
    let client = server.client().await;
    let upstream = crate::server::upstream(&server);
    let look = async || inspect(&upstream, "p", &clock()).await;
    let error = look().await.expect_err("no publication");
    assert!(matches!(error, Error::NoPublication(_)), "{error}");
    execute(&client, "create publication p").await;
    let error = look().await.expect_err("no tables");
    assert!(matches!(error, Error::EmptyPublication(_)), "{error}");
    execute(
        &client,
        "
        create type mood as enum ('good', 'bad');
        create table no_key (id int, v text);
        create table late (id int primary key deferrable);
        create table whole (id int); alter table whole replica identity full;
        create table feels (id int primary key, m mood, p point, t tid);
        alter publication p add table no_key, late, whole, feels;",
    )
    .await;
    let found = look().await.expect("a publication");
    let refusal = |name: &str, as_text: &[&str], excluded: &[&str]| {
        let table = found.table("public", name).expect("a table");
        table
            .select(as_text, excluded)
            .expect_err("a refusal")
            .to_string()
    };
    let texts = [
        refusal("no_key", &[], &[]),
        refusal("late", &[], &[]),
        refusal("feels", &[], &["t", "p"]),
        refusal("feels", &["m", "p", "t"], &["id"]),
        refusal("feels", &["x"], &[]),
    ];
    assert_eq!(
        texts,
        [
            "table public.no_key has no primary key and no other replica identity",
            "table public.late has no primary key and no other replica identity",
            "column \"m\" of table public.feels has type public.mood, which is not supported",
            "table public.feels does not publish all columns of its key",
            "table public.feels has no published column \"x\"",
        ]
    );
    let whole = found.table("public", "whole").expect("a table");
    assert!(whole.select(&[], &[]).expect("a table").key.is_empty());
    let feels = found.table("public", "feels").expect("a table");
    let feels = feels.select(&["m"], &["p", "t"]).expect("a table");
    assert_eq!(feels.columns.len(), 2);
    execute(
        &client,
        "alter publication p set (publish = 'insert, update')",
    )
    .await;
    let error = look().await.expect_err("no deletes");
    assert_eq!(
        error.to_string(),
        "publication \"p\" does not publish the DELETEs of its tables"
    );
}

#[tokio::test]
async fn an_address_that_is_forbidden_is_not_used() {
    let server = Server::start("");
    let mut upstream = crate::server::upstream(&server);
    upstream.guard.own = vec![("localhost".to_owned(), server.port)];
    let error = inspect(&upstream, "p", &clock())
        .await
        .expect_err("forbidden");
    assert!(matches!(error, Error::ForbiddenAddress { .. }), "{error}");
}

#[tokio::test]
async fn tables_that_are_too_large_are_refused_without_a_trace() {
    let server = Server::start("");
    let client = server.client().await;
    execute(&client, "create table t (id int primary key, v text); create publication p for table t;
        insert into t select n, repeat('x', 100) from generate_series(1, 1000) n; alter table t alter v set storage main").await;
    let mut source = source(&server).await;
    let database = crate::database_of(&source);
    source.limits.copy_bytes_max = 50_000;
    let error = failure(&source, &database).await;
    assert_eq!(error.kind, FailureKind::TooLarge, "{error}");
    // Compressed values are larger than their table.
    execute(
        &client,
        "truncate t; insert into t select n, repeat('x', 100000) from generate_series(1, 10) n",
    )
    .await;
    source.limits.copy_bytes_max = 500_000;
    let error = failure(&source, &database).await;
    assert_eq!(error.kind, FailureKind::TooLarge, "{error}");
    assert_eq!(
        (slots(&client).await, crate::position_of(&database)),
        (0, None)
    );
    // Dead rows do not count.
    execute(&client, "delete from t where id > 2").await;
    let _runner = Runner::start(&source, database.access(), clock());
    until_equal(&client, &source, &database).await;
}

#[tokio::test]
async fn a_source_fails_when_its_slot_does_not_fit() {
    let server = Server::start("");
    let client = server.client().await;
    execute(
        &client,
        "create table t (id int primary key); create publication p for table t",
    )
    .await;
    let source = source(&server).await;
    let database = crate::database_of(&source);
    let runner = Runner::start(&source, database.access(), clock());
    runner
        .until("streaming", |status| status.state == State::Streaming)
        .await;
    drop(runner);
    let position = crate::position_of(&database).expect("a position");
    let other = Position {
        system: position.system + 1,
        ..position
    };
    database.set_position(other.to_string());
    let error = failure(&source, &database).await;
    assert!(error.message.contains("is another one"), "{error}");
    let later = Position {
        timeline: 2,
        ..position
    };
    database.set_position(later.to_string());
    let error = failure(&source, &database).await;
    assert!(
        error.message.contains("has failed over to timeline"),
        "{error}"
    );
    let beyond = Position {
        lsn: Lsn(position.lsn.0 + (1 << 30)),
        ..position
    };
    database.set_position(beyond.to_string());
    let error = failure(&source, &database).await;
    assert!(error.message.contains("server ends at"), "{error}");
    let earlier = Position {
        lsn: Lsn(position.lsn.0 - 1),
        ..position
    };
    database.set_position(earlier.to_string());
    let error = failure(&source, &database).await;
    assert!(
        error.message.contains("after this source's position"),
        "{error}"
    );
    database.set_position(position.to_string());
    drop_slot(&source.upstream, &source.slot, &clock())
        .await
        .expect("a slot to drop");
    drop_slot(&source.upstream, &source.slot, &clock())
        .await
        .expect("it is gone already");
    let error = failure(&source, &database).await;
    assert!(error.message.contains("does not exist"), "{error}");
    assert!(error.hint.is_some());
}

#[tokio::test]
async fn new_columns_are_ignored_and_other_changes_fail_their_table_only() {
    let server = Server::start("");
    let client = server.client().await;
    for name in ["a", "b", "c", "d", "e", "f"] {
        execute(&client, &format!("create table {name} (id int primary key, v text, w int); insert into {name} values (1, 'a', 1)")).await;
    }
    execute(&client, "create publication p for table a, b, c, d, e, f").await;
    let mut source = source(&server).await;
    let database = crate::database_of(&source);
    let runner = Runner::start(&source, database.access(), fast_clock());
    runner
        .until("streaming", |status| status.state == State::Streaming)
        .await;
    execute(&client, "alter table a add x int default 5; insert into a values (2, 'b', 2, 2); alter table a rename to u").await;
    execute(
        &client,
        "update u set v = 'c' where id = 1; alter table u rename to a",
    )
    .await;
    until_equal(&client, &source, &database).await;
    // Only the second of them is followed by a message.
    for (id, change, expected) in [
        (
            2,
            "alter table b alter w type bigint",
            "column \"w\" now has type bigint",
        ),
        (
            3,
            "alter table c drop v; insert into c values (4, 4)",
            "column \"v\"",
        ),
        (
            4,
            "alter table d drop w, add w int",
            "column \"w\" was replaced by another one",
        ),
        (
            5,
            "alter publication p drop table e; delete from e; alter publication p add table e",
            "it was published anew",
        ),
        (
            6,
            "drop table f",
            "it was dropped or is not published any more",
        ),
    ] {
        let id = repr::GlobalId(id);
        let before = database.text(id);
        execute(&client, change).await;
        soon(change, database.until(|| database.failure(id).is_some())).await;
        let failure = database.failure(id).expect("a failure");
        assert!(failure.contains(expected), "{failure}");
        assert_eq!(database.text(id), before);
        source.tables.remove(&id);
    }
    execute(
        &client,
        "insert into a values (3); insert into b values (3)",
    )
    .await;
    until_equal(&client, &source, &database).await;
    // Deletions would be missing for good.
    execute(&client, "alter publication p set (publish = 'insert')").await;
    let ended = runner.ended().await;
    assert!(
        matches!(&ended, Ended::Failed(why) if why.message.starts_with("all tables")),
        "{ended:?}"
    );
    assert_eq!(slots(&client).await, 0);
}

// Stopping the server blocks a thread, and waits for clients that are just logging in.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_follows_its_server_to_a_later_timeline() {
    let mut server = Server::start("");
    let mut client = server.client().await;
    execute(
        &client,
        "create table t (id serial primary key); create publication p for table t",
    )
    .await;
    let source = source(&server).await;
    let database = crate::database_of(&source);
    for is_promoted in [false, true, false] {
        if is_promoted {
            server.stop();
            server.write_file("standby.signal", "");
            server.boot();
            client = server.client().await;
            execute(&client, "select pg_promote()").await;
        }
        let _runner = Runner::start(&source, database.access(), clock());
        execute(&client, "insert into t default values").await;
        until_equal(&client, &source, &database).await;
    }
    assert_eq!(
        crate::position_of(&database).map(|position| position.timeline),
        Some(2)
    );
}

#[tokio::test]
async fn a_slot_waits_for_open_transactions_and_the_copy_has_their_rows() {
    let server = Server::start("");
    let (client, writer) = (server.client().await, server.client().await);
    execute(
        &client,
        "create table t (id int primary key); create publication p for table t",
    )
    .await;
    let source = source(&server).await;
    let database = crate::database_of(&source);
    execute(&writer, "begin; insert into t values (1)").await;
    let runner = Runner::start(&source, database.access(), clock());
    let waits = "select 1 from pg_stat_activity where backend_type = 'walsender' and wait_event = 'transactionid'";
    soon("the wait", async {
        while rows(&client, waits).await.is_empty() {}
    })
    .await;
    assert_eq!(runner.status.borrow().state, State::CreatingSlot);
    execute(&writer, "commit").await;
    until_equal(&client, &source, &database).await;
}

#[tokio::test]
async fn an_idle_source_lets_the_log_go() {
    let server = Server::start("");
    let client = server.client().await;
    execute(&client, "create table t (id int primary key); create publication p for table t; create table other (id int)").await;
    let source = source(&server).await;
    let database = crate::database_of(&source);
    let _runner = Runner::start(&source, database.access(), fast_clock());
    soon(
        "the first copy",
        database.until(|| crate::position_of(&database).is_some()),
    )
    .await;
    execute(
        &client,
        "insert into other select generate_series(1, 10000)",
    )
    .await;
    let end: Lsn = rows(&client, "select pg_current_wal_lsn()").await[0][0]
        .as_deref()
        .expect("a place")
        .parse()
        .expect("a place");
    let has_passed = || crate::position_of(&database).is_some_and(|position| position.lsn >= end);
    soon("a commit of the position alone", database.until(has_passed)).await;
    let confirmed = &format!("select confirmed_flush_lsn >= '{end}' from pg_replication_slots");
    soon("the slot", async {
        while rows(&client, confirmed).await[0][0].as_deref() != Some("t") {}
    })
    .await;
}

// Stopping the server blocks a thread, and waits for clients that are just logging in.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_commit_keeps_the_connection_and_a_restart_does_not_hurt() {
    let mut server = Server::start("-c wal_sender_timeout=2s");
    let client = server.client().await;
    execute(
        &client,
        "create table t (id int primary key, v text); create publication p for table t",
    )
    .await;
    let source = source(&server).await;
    let database = crate::database_of(&source);
    let (is_slow, go_on) = (Arc::new(AtomicBool::new(false)), Arc::new(Notify::new()));
    let (slow, wait) = (is_slow.clone(), go_on.clone());
    let hook: Hook = Arc::new(move |step| {
        let (slow, wait) = (slow.clone(), wait.clone());
        Box::pin(async move {
            if step == Step::Commit && slow.load(Ordering::Relaxed) {
                wait.notified().await;
            }
            Ok(())
        })
    });
    let runner = Runner::start(&source, database.access_with(hook), fast_clock());
    runner
        .until("streaming", |status| status.state == State::Streaming)
        .await;
    is_slow.store(true, Ordering::Relaxed);
    // More than a batch and all buffers on the way hold.
    execute(&client, "insert into t values (0, 'first')").await;
    for _ in 0..20 {
        execute(&client, "insert into t select (select max(id) from t) + n, repeat(md5(n::text), 30) from generate_series(1, 1000) n").await;
    }
    let walsender =
        "select pid from pg_stat_replication where state = 'streaming' or state = 'catchup'";
    let before = rows(&client, walsender).await;
    assert_eq!(before.len(), 1);
    // The server would give up after two seconds.
    execute(&client, "select pg_sleep(3)").await;
    assert_eq!(rows(&client, walsender).await, before);
    is_slow.store(false, Ordering::Relaxed);
    go_on.notify_one();
    until_equal(&client, &source, &database).await;
    let status = runner.status.borrow().clone();
    assert_eq!(status.errors, 0);
    server.stop();
    runner
        .until("stalled", |status| status.state == State::Stalled)
        .await;
    server.boot();
    let client = server.client().await;
    execute(&client, "insert into t values (-1, 'after')").await;
    until_equal(&client, &source, &database).await;
}
