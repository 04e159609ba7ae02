//! Advisory locks, locked rows and notifications: sessions on one node and on several coordinate as
//! on one PostgreSQL server.

use std::time::Duration;

use futures::future::{join_all, poll_fn};
use harness::{Sql, Target};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio_postgres::{AsyncMessage, Client, NoTls};

use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, column, refusal, run};

/// Whatever is waited for in these cases comes at once, or after the time that a silent node has.
pub const SOON: Duration = Duration::from_secs(60);

/// Each query with its answer.
async fn answers(sql: &Sql, cases: &[(&str, &str)]) {
    for (query, answer) in cases {
        assert_eq!(column(sql, query).await, *answer, "{query}");
    }
}

/// Waits until so many requests for locks wait.
pub async fn waiting(sql: &Sql, count: u32) {
    let query = "select count(distinct pid) from pg_locks where not granted";
    let wanted = count.to_string();
    let found = sql.wait_for(query, SOON, |line| line == wanted).await;
    found.unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn advisory_locks_are_held_by_one_session_at_a_time() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        answers(
            &a,
            &[("select pg_advisory_lock(1), pg_advisory_lock(1)", "|")],
        )
        .await;
        answers(
            &b,
            &[
                ("select pg_try_advisory_lock(1)", "f"),
                ("select pg_try_advisory_lock_shared(1)", "f"),
                ("select pg_try_advisory_xact_lock(1)", "f"),
                (
                    "select pg_try_advisory_lock(0, 1), pg_advisory_unlock(0, 1)",
                    "t|t",
                ),
                ("select pg_advisory_unlock(1)", "f"),
            ],
        )
        .await;
        // It was taken twice.
        answers(&a, &[("select pg_advisory_unlock(1)", "t")]).await;
        answers(&b, &[("select pg_try_advisory_lock(1)", "f")]).await;
        answers(
            &a,
            &[("select pg_advisory_unlock(1), pg_advisory_unlock(1)", "t|f")],
        )
        .await;
        answers(&b, &[("select pg_try_advisory_lock(1)", "t")]).await;
        answers(&b, &[("select pg_advisory_unlock_all()", "")]).await;

        answers(
            &a,
            &[(
                "select pg_advisory_lock_shared(5000000000), pg_advisory_lock(-1, 2)",
                "|",
            )],
        )
        .await;
        answers(
            &b,
            &[("select pg_try_advisory_lock_shared(5000000000)", "t")],
        )
        .await;
        answers(&b, &[("select pg_try_advisory_lock(5000000000)", "f")]).await;
        let locks = "select locktype, classid, objid, objsubid, mode, granted, pid = pg_backend_pid() from pg_locks
            join pg_database d on d.oid = database and d.datname = current_database() order by 2, 7";
        answers(
            &a,
            &[(
                locks,
                "advisory|1|705032704|1|ShareLock|t|f advisory|1|705032704|1|ShareLock|t|t advisory|4294967295|2|2|ExclusiveLock|t|t",
            )],
        )
        .await;
        b.run("discard all").await.expect("discard");
        answers(&a, &[("select count(*) from pg_locks", "2")]).await;

        // Those of a transaction end with it, however it ends.
        for end in ["commit", "rollback"] {
            a.run("begin; select pg_advisory_xact_lock(7)")
                .await
                .expect("a lock");
            answers(&b, &[("select pg_try_advisory_lock(7)", "f")]).await;
            a.run(end).await.expect(end);
            answers(
                &b,
                &[(
                    "select pg_try_advisory_lock(7), pg_advisory_unlock(7)",
                    "t|t",
                )],
            )
            .await;
        }
        a.run("begin; select pg_advisory_xact_lock(7)")
            .await
            .expect("a lock");
        assert_eq!(a.state("select 1 / 0").await, "22012");
        answers(
            &b,
            &[(
                "select pg_try_advisory_lock(7), pg_advisory_unlock(7)",
                "t|t",
            )],
        )
        .await;
        a.run("rollback").await.expect("rollback");

        // A session takes its locks with it.
        answers(&a, &[("select pg_advisory_lock(8)", "")]).await;
        let (next, ()) = tokio::join!(column(&b, "select pg_advisory_lock(8)"), async {
            waiting(&node.sql().await, 1).await;
            drop(a);
        });
        assert_eq!(next, "");
        // One that ends while it waits does not get the lock later.
        let c = node.sql().await;
        let gone = tokio::spawn(async move { c.state("select pg_advisory_lock(8)").await });
        let d = node.sql().await;
        waiting(&d, 1).await;
        gone.abort();
        waiting(&d, 0).await;
        answers(&b, &[("select pg_advisory_unlock(8)", "t")]).await;
        answers(&d, &[("select pg_try_advisory_lock(8)", "t")]).await;
    });
}

/// Migrations of several servers that start together: the second one finds what the first one has
/// made.
#[test]
fn a_block_sees_what_was_committed_before_it_got_its_lock() {
    run(async {
        let node = Node::start();
        let (a, b, c) = (node.sql().await, node.sql().await, node.sql().await);
        let migrate = async |sql: &Sql| {
            sql.run("begin; select pg_advisory_xact_lock(1)")
                .await
                .expect("a lock");
            if column(sql, "select to_regclass('migrations') is null").await == "t" {
                waiting(&c, 1).await;
                sql.run("create table migrations (version int)")
                    .await
                    .expect("a table");
            }
            sql.run("insert into migrations select count(*) + 1 from migrations")
                .await
                .expect("a row");
            sql.run("commit").await.expect("commit");
        };
        tokio::join!(migrate(&a), migrate(&b));
        answers(&c, &[("select version from migrations order by 1", "1 2")]).await;
    });
}

/// Nodes of the first release cannot read what these statements write.
#[test]
fn older_nodes_are_not_told_of_locks() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--hold-level", "0"]));
        let sql = node.sql_after("create table t (id int primary key)").await;
        for statement in [
            "select * from t for update",
            "select pg_advisory_lock(1)",
            "select pg_notify('a', 'b')",
            "notify a",
            "listen a",
        ] {
            let text = refusal(&sql, statement).await;
            assert!(
                text.contains("cannot be used until all nodes run this release"),
                "{text}"
            );
        }
        sql.run("unlisten *").await.expect("unlisten");
        sql.run("discard all").await.expect("discard");
        answers(&sql, &[("select pg_advisory_unlock_all()", "")]).await;
    });
}

#[test]
fn waiting_for_a_lock_can_end_early() {
    run(async {
        let node = Node::start();
        let (a, b, c) = (node.sql().await, node.sql().await, node.sql().await);
        answers(&a, &[("select pg_advisory_lock(1)", "")]).await;
        b.run("set lock_timeout = '50ms'").await.expect("set");
        let late = "55P03: canceling statement due to lock timeout";
        assert_eq!(refusal(&b, "select pg_advisory_lock(1)").await, late);
        b.run("set lock_timeout = 0").await.expect("set");
        let timed = "set local statement_timeout = '50ms'; select pg_advisory_lock(1)";
        assert_eq!(b.state(timed).await, "57014");
        let cancel = b.cancel_token();
        let (ended, ()) = tokio::join!(b.state("select pg_advisory_lock(1)"), async {
            waiting(&c, 1).await;
            cancel.cancel_query(NoTls).await.expect("cancel");
        });
        assert_eq!(ended, "57014");
        answers(&c, &[("select count(*) from pg_locks", "1")]).await;

        // Whoever would close a circle does not wait.
        answers(&b, &[("select pg_advisory_lock(2)", "")]).await;
        let (first, second) = tokio::join!(a.state("select pg_advisory_lock(2)"), async {
            waiting(&c, 1).await;
            let state = b.state("select pg_advisory_lock(1)").await;
            b.run("select pg_advisory_unlock(2)").await.expect("unlock");
            state
        });
        assert_eq!((first.as_str(), second.as_str()), ("00000", "40P01"));
        answers(&c, &[("select count(*) from pg_locks", "2")]).await;
    });
}

/// Takes jobs until there are none, in one of the ways in which people do it. Nothing is run again
/// after an error.
async fn work(sql: &Sql, way: usize) -> Vec<String> {
    let next = "select id from jobs where state = 'new' order by id limit 1 for update skip locked";
    let mut done = vec![];
    loop {
        let ids = match way % 6 {
            0 => {
                sql.run("begin").await.expect("begin");
                let id = column(sql, next).await;
                if !id.is_empty() {
                    let change = format!("update jobs set state = 'done' where id = {id}");
                    assert_eq!(sql.count(&change).await.expect("update"), 1);
                }
                sql.run("commit")
                    .await
                    .unwrap_or_else(|e| panic!("{}", harness::sql::error_text(&e)));
                id
            }
            1 => {
                let change =
                    format!("update jobs set state = 'done' where id = ({next}) returning id");
                column(sql, &change).await
            }
            2 => {
                let change = format!(
                    "with next as ({next}) update jobs set state = 'done' from next where jobs.id = next.id returning jobs.id"
                );
                column(sql, &change).await
            }
            3 => {
                let some = next.replace("limit 1", "limit 3");
                let change = format!("delete from jobs where id in ({some}) returning id");
                column(sql, &change).await
            }
            4 => {
                let change = format!(
                    "update jobs j set state = 'done' from ({next}) s where j.id = s.id returning j.id"
                );
                column(sql, &change).await
            }
            _ => with_parameters(sql.client()).await,
        };
        if ids.is_empty() {
            return done;
        }
        done.extend(ids.split(' ').map(str::to_owned));
    }
}

/// The same with prepared statements.
async fn with_parameters(client: &Client) -> String {
    client.batch_execute("begin").await.expect("begin");
    let next =
        "select id from jobs where state = $1 order by id limit $2 for no key update skip locked";
    let rows = client.query(next, &[&"new", &2i64]).await.expect("jobs");
    let ids: Vec<i32> = rows.iter().map(|row| row.get(0)).collect();
    for id in &ids {
        let change = "update jobs set state = 'done' where id = $1";
        assert_eq!(client.execute(change, &[id]).await.expect("update"), 1);
    }
    client.batch_execute("commit").await.expect("commit");
    let ids: Vec<String> = ids.iter().map(i32::to_string).collect();
    ids.join(" ")
}

/// Lets workers do all jobs, and checks that each was done once and that nobody did them all.
async fn share(workers: &[Sql], jobs: usize) {
    let sql = &workers[0];
    let fill = format!("insert into jobs select i, 'new' from generate_series(1, {jobs}) i");
    sql.run("truncate jobs").await.expect("truncate");
    sql.run(&fill).await.expect("jobs");
    let done = join_all(workers.iter().enumerate().map(|(way, sql)| work(sql, way))).await;
    let mut all: Vec<usize> = done
        .iter()
        .flatten()
        .map(|id| id.parse().expect("a number"))
        .collect();
    all.sort_unstable();
    assert_eq!(all, Vec::from_iter(1..=jobs), "{done:?}");
    let idle = done.iter().filter(|done| done.is_empty()).count();
    assert!(idle < workers.len() - 1, "{done:?}");
    assert_eq!(
        column(sql, "select count(*) from jobs where state = 'new'").await,
        "0"
    );
}

#[test]
fn workers_share_the_jobs_of_a_table() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table jobs (id int primary key, state text)")
            .await;
        let mut workers = vec![sql];
        for _ in 1..8 {
            workers.push(node.sql().await);
        }
        share(&workers, 120).await;
        answers(&workers[0], &[("select count(*) from pg_locks", "0")]).await;
    });
}

#[test]
fn locked_rows_wait_for_their_transaction() {
    run(async {
        let node = Node::start();
        let a = node
            .sql_after("create table t (id int primary key, n int, s text); insert into t values (1, 0, 'a'), (2, 0, 'b'); create table u (n int); insert into u values (1)")
            .await;
        let b = node.sql().await;
        // Everybody reads, adds one and writes. Nobody has to begin again.
        let add = async |sql: &Sql| {
            for _ in 0..10 {
                sql.run("begin").await.expect("begin");
                let n: u32 = column(sql, "select n from t where id = 1 for update")
                    .await
                    .parse()
                    .expect("n");
                sql.run(&format!("update t set n = {} where id = 1", n + 1))
                    .await
                    .expect("update");
                sql.run("commit").await.expect("commit");
            }
        };
        let c = node.sql().await;
        tokio::join!(add(&a), add(&b), add(&c));
        answers(&a, &[("select n from t where id = 1", "30")]).await;

        a.run("begin").await.expect("begin");
        answers(
            &a,
            &[("select s, id from t where n > 0 for no key update", "a|1")],
        )
        .await;
        let taken = "55P03: could not obtain lock on row in relation \"t\"";
        b.run("begin").await.expect("begin");
        answers(
            &b,
            &[
                ("select id from t order by id for key share nowait", "1 2"),
                ("select id from t order by id for share skip locked", "2"),
                (
                    "select x.id from t x join u on true order by id for update of x skip locked",
                    "2",
                ),
                ("select count(*) from t", "2"),
            ],
        )
        .await;
        assert_eq!(
            refusal(&b, "select id from t x order by id for update nowait").await,
            taken
        );
        b.run("rollback").await.expect("rollback");
        // Outside of a block it is a SELECT.
        answers(
            &b,
            &[("select id from t order by id for update nowait", "1 2")],
        )
        .await;
        // Who changes a locked row waits, too.
        let (changed, ()) = tokio::join!(b.state("update t set n = n + 1"), async {
            waiting(&c, 1).await;
            a.run("update t set n = 100 where id = 1; commit")
                .await
                .expect("commit");
        });
        assert_eq!(changed, "00000");
        answers(&a, &[("select n from t order by id", "101 1")]).await;

        // So does a block, which then changes the newest version.
        a.run("begin; select * from t where id = 2 for update")
            .await
            .expect("a lock");
        let (changed, ()) = tokio::join!(
            b.state("begin; select 1; update t set n = n + 1 where id = 2; commit"),
            async {
                waiting(&c, 1).await;
                a.run("update t set n = 50 where id = 2; commit")
                    .await
                    .expect("commit");
            }
        );
        assert_eq!(changed, "00000");
        answers(&a, &[("select n from t order by id", "101 51")]).await;

        // Rows without a key are locked together.
        a.run("begin").await.expect("begin");
        answers(&a, &[("select n from u for update", "1")]).await;
        b.run("begin").await.expect("begin");
        answers(&b, &[("select n from u for update skip locked", "")]).await;
        b.run("rollback").await.expect("rollback");
        a.run("update u set n = 2; commit").await.expect("commit");
    });
}

/// Single statements queue for rows that others change, and wait for rows that others have locked.
#[test]
#[ignore = "slow"]
fn single_updates_and_blocks_that_lock_the_same_row_all_go_on() {
    const ROUNDS: usize = 60;
    run(async {
        let node = Node::start();
        let setup = "create table hot (id int primary key, n int); insert into hot values (1, 0)";
        let first = node.sql_after(setup).await;
        let single = async |sql: Sql, update: &str| {
            for _ in 0..ROUNDS {
                sql.run(update).await.expect(update);
            }
        };
        let block = async |sql: Sql| {
            for _ in 0..ROUNDS {
                sql.run("begin; select n from hot where id = 1 for update")
                    .await
                    .expect("locked");
                sql.run("update hot set n = n + 1 where id = 1; commit")
                    .await
                    .expect("committed");
            }
        };
        let update = "update hot set n = n + 1 where id = 1";
        let upsert = "insert into hot values (1, 1) on conflict (id) do update set n = hot.n + 1";
        let (a, b, c, d) = (
            node.sql().await,
            node.sql().await,
            node.sql().await,
            node.sql().await,
        );
        let all = async { tokio::join!(single(a, update), single(b, upsert), block(c), block(d)) };
        tokio::time::timeout(SOON, all).await.expect("nobody hangs");
        let n = column(&first, "select n from hot").await;
        assert_eq!(n, (4 * ROUNDS).to_string());
    });
}

#[test]
fn what_cannot_be_locked_is_refused_as_in_postgres() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (id int primary key, n int); create view v as select * from t; create materialized view m as select * from t")
            .await;
        for (query, error) in [
            (
                "select distinct n from t for update",
                "0A000: FOR UPDATE is not allowed with DISTINCT clause",
            ),
            (
                "select n from t group by n for share",
                "0A000: FOR SHARE is not allowed with GROUP BY clause",
            ),
            (
                "select count(*) from t for update",
                "0A000: FOR UPDATE is not allowed with aggregate functions",
            ),
            (
                "select n from t having true for update",
                "0A000: FOR UPDATE is not allowed with HAVING clause",
            ),
            (
                "select row_number() over () from t for key share",
                "0A000: FOR KEY SHARE is not allowed with window functions",
            ),
            (
                "select generate_series(1, n) from t for update",
                "0A000: FOR UPDATE is not allowed with set-returning functions in the target list",
            ),
            (
                "select n from t union select n from t for no key update",
                "0A000: FOR NO KEY UPDATE is not allowed with UNION/INTERSECT/EXCEPT",
            ),
            (
                "select * from t a left join t b on a.id = b.n for update",
                "0A000: FOR UPDATE cannot be applied to the nullable side of an outer join",
            ),
            (
                "select * from t for update of u",
                "42P01: relation \"u\" in FOR UPDATE clause not found in FROM clause",
            ),
            (
                "select * from m for update",
                "42809: cannot lock rows in materialized view \"m\"",
            ),
            (
                "select * from v for update",
                "0A000: FOR UPDATE of a view, a subquery or a WITH query",
            ),
        ] {
            let text = refusal(&sql, query).await;
            assert!(text.starts_with(error), "{query}: {text}");
        }
        sql.run("begin read only").await.expect("begin");
        let text = refusal(&sql, "select * from t for update").await;
        assert_eq!(
            text,
            "25006: cannot execute SELECT FOR UPDATE in a read-only transaction"
        );
    });
}

/// A session that keeps what it is notified of.
struct Ear {
    client: Client,
    heard: UnboundedReceiver<String>,
}

impl Ear {
    async fn open(target: &Target, statement: &str) -> Ear {
        let (client, mut connection) = target.config().connect(NoTls).await.expect("a session");
        let (sender, heard) = unbounded_channel();
        tokio::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await
            {
                if let AsyncMessage::Notification(sent) = message {
                    let _ = sender.send(format!(
                        "{} {} {}",
                        sent.process_id(),
                        sent.channel(),
                        sent.payload()
                    ));
                }
            }
        });
        client.batch_execute(statement).await.expect(statement);
        Ear { client, heard }
    }

    async fn next(&mut self) -> String {
        let next = tokio::time::timeout(SOON, self.heard.recv()).await;
        next.expect("a notification in time")
            .expect("an open connection")
    }
}

async fn pid(sql: &Sql) -> String {
    column(sql, "select pg_backend_pid()").await
}

#[test]
fn listeners_hear_what_is_committed() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (id int primary key)").await;
        let mut ear = Ear::open(&node.server.target(), "listen a; listen \"B\"").await;
        let me = pid(&sql).await;
        sql.run("notify a; notify b, 'folded'")
            .await
            .expect("notify");
        sql.run("begin; notify a, '1'; notify a, '1'; notify \"B\", 'x'; savepoint s; notify a, 'undone'; rollback to s; select pg_notify('a', id::text) from generate_series(2, 3) id; commit")
            .await
            .expect("a block");
        sql.run("begin; notify a, 'rolled back'; rollback")
            .await
            .expect("a block");
        sql.run("select count(*) from (select pg_notify('a', 'inside')) x")
            .await
            .expect("a subquery that notifies");
        sql.run("notify a, 'last'").await.expect("notify");
        for heard in ["a ", "a 1", "B x", "a 2", "a 3", "a inside", "a last"] {
            assert_eq!(ear.next().await, format!("{me} {heard}"));
        }
        // In a block it hears nothing, and everything after it.
        ear.client
            .batch_execute("begin; select 1")
            .await
            .expect("begin");
        sql.run("notify a, 'later'").await.expect("notify");
        assert_eq!(
            column(&sql, "select pg_notification_queue_usage() < 0.1").await,
            "t"
        );
        assert!(ear.heard.is_empty());
        ear.client.batch_execute("commit").await.expect("commit");
        assert_eq!(ear.next().await, format!("{me} a later"));
        let channels = ear
            .client
            .query("select * from pg_listening_channels() order by 1", &[])
            .await;
        let channels: Vec<String> = channels
            .expect("channels")
            .iter()
            .map(|row| row.get(0))
            .collect();
        assert_eq!(channels, ["B", "a"]);
        ear.client
            .batch_execute("unlisten a; begin; listen c; notify c, 'own'; commit")
            .await
            .expect("listen");
        assert!(ear.next().await.ends_with(" c own"));
        sql.run("notify a, 'gone'; notify c, 'end'")
            .await
            .expect("notify");
        assert_eq!(ear.next().await, format!("{me} c end"));

        let long = "x".repeat(8_000);
        for (statement, error) in [
            (
                format!("notify a, '{long}'"),
                "22023: payload string too long",
            ),
            (
                "select pg_notify('', 'x')".to_owned(),
                "22023: channel name cannot be empty",
            ),
            (
                format!("select pg_notify('{}', 'x')", &long[..64]),
                "22023: channel name too long",
            ),
        ] {
            assert_eq!(refusal(&sql, &statement).await, error);
        }
        let longest = format!("notify c, '{}'", &long[..7_999]);
        sql.run(&longest).await.expect("notify");
        assert_eq!(ear.next().await.len(), format!("{me} c ").len() + 7_999);
    });
}

#[test]
fn locks_end_when_their_server_starts_again() {
    run(async {
        let mut node = Node::start();
        let sql = node
            .sql_after("create table t (id int primary key); insert into t values (1)")
            .await;
        sql.run("select pg_advisory_lock(1); begin; select * from t for update")
            .await
            .expect("locks");
        node.crash();
        let sql = node.sql().await;
        answers(
            &sql,
            &[
                ("select count(*) from pg_locks", "0"),
                ("select pg_try_advisory_lock(1)", "t"),
            ],
        )
        .await;
        sql.run("update t set id = 2").await.expect("update");
    });
}

#[test]
#[ignore = "slow"]
fn nodes_share_locks_jobs_and_notifications() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        sql[0]
            .run("create table jobs (id int primary key, state text)")
            .await
            .expect("a table");
        let targets = mesh.targets();
        let mut ears = vec![];
        for target in &targets {
            ears.push(Ear::open(target, "listen news").await);
        }
        let mut workers = sessions(&mesh).await;
        workers.extend(sessions(&mesh).await);
        share(&workers, 60).await;

        // All listeners hear the same, in the same order.
        join_all(sql.iter().enumerate().map(async |(node, sql)| {
            for i in 0..5 {
                sql.run(&format!("notify news, '{node}.{i}'"))
                    .await
                    .expect("notify");
            }
        }))
        .await;
        let mut heard = vec![];
        for ear in &mut ears {
            let mut own = vec![];
            for _ in 0..15 {
                own.push(ear.next().await);
            }
            heard.push(own);
        }
        assert!(heard[0] == heard[1] && heard[1] == heard[2], "{heard:?}");
        let mut all = heard.remove(0);
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 15);

        // A node dies with a lock: the next one gets it.
        answers(&sql[2], &[("select pg_advisory_lock(1)", "")]).await;
        answers(&sql[0], &[("select pg_try_advisory_lock(1)", "f")]).await;
        mesh.node_mut(2).kill9();
        answers(&sql[0], &[("select pg_advisory_lock(1)", "")]).await;
        answers(&sql[1], &[("select pg_try_advisory_lock(1)", "f")]).await;
    });
}

/// A node that does not know yet that it was cut off must not go on as if it had its locks.
#[test]
#[ignore = "slow"]
fn a_frozen_node_loses_its_locks_before_it_can_write_again() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        sql[0]
            .run("create table t (id int primary key, who text)")
            .await
            .expect("a table");
        // Not the leader, whose silence would be an election.
        let roles = mesh.roles(0, None).await.expect("roles");
        let leader = mesh.place(roles.env_leader);
        let place = (0..3)
            .find(|place| Some(*place) != leader)
            .expect("a follower");
        let other = (0..3).find(|other| *other != place).expect("another");
        let (held, next) = (&sql[place], &sql[other]);
        answers(held, &[("select pg_advisory_lock(1)", "")]).await;
        mesh.pause(place);
        answers(next, &[("select pg_advisory_lock(1)", "")]).await;
        next.run("insert into t values (1, 'next')")
            .await
            .expect("insert");
        mesh.resume(place);
        assert_ne!(
            held.state("insert into t values (2, 'held')").await,
            "00000"
        );
        answers(
            next,
            &[
                ("select who from t", "next"),
                ("select pg_advisory_unlock(1)", "t"),
            ],
        )
        .await;
    });
}

/// Terraform's provider changes several things at a time, and locks the role that each concerns.
#[test]
fn locks_on_rows_of_the_catalog_do_not_conflict_with_other_changes() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after("create role app").await, node.sql().await);
        let lock = "select pg_advisory_xact_lock(oid::bigint) from pg_roles where rolname = 'app'";
        for (own, other, state) in [
            ("create schema a1", "create schema b1", "00000"),
            // The lock is no longer that of the role.
            (
                "create schema a2",
                "drop role app; create role app",
                "40001",
            ),
        ] {
            for statement in ["begin", lock, own] {
                assert_eq!(a.state(statement).await, "00000", "{statement}");
            }
            assert_eq!(b.state(other).await, "00000", "{other}");
            assert_eq!(a.state("commit").await, state, "beside {other}");
        }
        let held = "select count(*) from pg_locks where locktype = 'advisory'";
        let released = b.wait_for(held, SOON, |line| line == "0").await;
        released.unwrap_or_else(|error| panic!("{error}"));
    });
}
