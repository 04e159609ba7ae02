//! `clusterd backup` and `clusterd restore`: acknowledged writes come back as of one moment, in an
//! environment of its own.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use harness::{Launch, Server, Sql};

use crate::operations::releases::{RELEASES, level};
use crate::support::command::{back_up, clusterd, join_token, printed};
use crate::support::mesh::form;
use crate::support::node::{Node, binary, column, run};
use crate::support::wait::{said, soon, until};

fn restore(file: &Path, data_dir: &Path) -> Output {
    let (file, dir) = (file.display().to_string(), data_dir.display().to_string());
    clusterd(&["restore", &file, "--data-dir", &dir])
}

/// What a restore prints, which must succeed.
fn restored(file: &Path, data_dir: &Path) -> String {
    let Output {
        status,
        stdout,
        stderr,
    } = restore(file, data_dir);
    let error = String::from_utf8_lossy(&stderr);
    assert!(status.success(), "{error}");
    String::from_utf8_lossy(&stdout).into_owned()
}

/// Why one fails.
fn refused(file: &Path, data_dir: &Path) -> String {
    let Output { status, stderr, .. } = restore(file, data_dir);
    assert!(!status.success(), "{} was restored", file.display());
    String::from_utf8_lossy(&stderr).into_owned()
}

async fn session(server: &Server) -> Sql {
    server.target().connect().await.expect("a session")
}

async fn number(sql: &Sql, query: &str) -> u64 {
    let found = column(sql, query).await;
    let number = found.parse();
    number.unwrap_or_else(|_| panic!("{query}: {found}"))
}

/// Writes 1, 2, 3 and so on to two tables, each number in one transaction, until a file is there;
/// the last one.
async fn write_until(sql: &Sql, there: &Path) -> u64 {
    for n in 1.. {
        let both =
            format!("begin; insert into one values ({n}); insert into other values ({n}); commit");
        sql.run(&both).await.expect("a write");
        if there.exists() {
            return n;
        }
    }
    unreachable!("numbers do not end")
}

const OBJECTS: &str = "create database more;
    create schema sales;
    create cluster busy (workers 2, memory limit '1 GB');
    create table orders (id int primary key, customer text not null default 'nobody', amount numeric(10,2), unique (customer, id));
    insert into orders select g, 'customer ' || g % 7, g * 1.25 from generate_series(1, 5000) g;
    create function is_large(amount numeric) returns bool return amount > 5000;
    create view large as select id, amount from orders where is_large(amount);
    create materialized view revenue in cluster busy as select customer, count(*) as n, sum(amount) as total from orders group by customer;
    create materialized view sales.best as select max(total) as total from revenue;
    create index by_total on revenue (total);
    create source ticks from load generator counter (tick interval '20ms');
    create table one (n int);
    create table other (n int)";

/// All objects and what they hold, but for what changes by itself.
const QUERIES: [&str; 9] = [
    "select datname from pg_database order by datname",
    "select nspname || '.' || relname from pg_class c join pg_namespace n on n.oid = relnamespace where c.oid >= 16384 order by 1",
    "select c.name, workers, memory_limit_bytes, count(*) from mz_clusters c join mz_cluster_replicas r on r.cluster_id = c.id group by 1, 2, 3 order by 1",
    "select count(*), sum(amount), min(customer) from orders",
    "select count(*), sum(amount) from large",
    "select customer, n, total from revenue order by customer",
    "select total from sales.best",
    "select n from revenue where total = (select total from sales.best)",
    "select count(*) from (select n from one except all select n from other) x",
];

#[test]
#[ignore = "slow"]
fn an_environment_comes_back_while_the_old_one_is_written_to() {
    run(async {
        let old = Node::start();
        let sql = old.sql_after(OBJECTS).await;
        let mut before = vec![];
        for query in QUERIES {
            before.push(column(&sql, query).await);
        }
        let file = old.beside("backup");
        sql.run("insert into one values (0); insert into other values (0)")
            .await
            .expect("a write");
        let writer = {
            let (sql, file) = (old.sql().await, file.clone());
            tokio::spawn(async move { write_until(&sql, &file).await })
        };
        soon(&sql, "select count(*) > 5 from other", "t").await;
        let least = number(&sql, "select max(n) from one").await;
        let (time, ticks) = ("select mz_now()::text", "select max(counter) from ticks");
        let (old_time, old_ticks) = (number(&sql, time).await, number(&sql, ticks).await);
        let said = {
            let (addr, out) = (
                old.server.sql_addr().to_string(),
                file.display().to_string(),
            );
            let backup = move || printed(&["backup", "--sql-addr", &addr, "--out", &out]);
            tokio::task::spawn_blocking(backup).await.expect("a backup")
        };
        assert!(said.contains("KiB in "), "{said}");
        let most = writer.await.expect("the writer");
        let beside = std::fs::read_dir(file.parent().expect("a directory")).expect("files");
        let partial = |name: &std::ffi::OsString| name.to_string_lossy().contains("partial");
        assert!(!beside.flatten().any(|entry| partial(&entry.file_name())));

        let new_dir = old.beside("new");
        let said = restored(&file, &new_dir);
        assert!(said.contains("To start it"), "{said}");
        let mut new = Launch::new(binary(), &new_dir).start().expect("ready");
        let there = session(&new).await;
        for (query, before) in QUERIES.into_iter().zip(&before) {
            soon(&there, query, before).await;
        }
        // Dataflows that read only other dataflows start at the first attempt, too.
        assert!(!new.output().contains("is readable from"));
        // All that was acknowledged when it began, nothing of later, no half of a transaction.
        let last = number(&there, "select max(n) from one").await;
        assert!((least..=most).contains(&last), "{least} {last} {most}");
        for table in ["one", "other"] {
            let all = format!("select count(*) from {table}");
            assert_eq!(number(&there, &all).await, last + 1);
        }
        // It goes on: time, sources, keys, defaults, views.
        assert!(number(&there, time).await > old_time);
        soon(
            &there,
            &format!("select max(counter) > {old_ticks} from ticks"),
            "t",
        )
        .await;
        assert_eq!(there.state("insert into orders values (5)").await, "23505");
        there
            .run("insert into orders (id, amount) values (0, 9e7)")
            .await
            .expect("a write");
        assert_eq!(
            column(&there, "select total from sales.best").await,
            "90000000.00"
        );
        let nobody = "select n from revenue where customer = 'nobody'";
        assert_eq!(column(&there, nobody).await, "1");

        // Once more from its own disk, and a backup of what was restored.
        new.restart().expect("ready");
        let there = session(&new).await;
        assert_eq!(column(&there, nobody).await, "1");
        let again = old.beside("again");
        back_up(&new, &again);
        let third_dir = old.beside("third");
        restored(&again, &third_dir);
        let third = Launch::new(binary(), &third_dir).start().expect("ready");
        assert_eq!(column(&session(&third).await, nobody).await, "1");
    });
}

#[test]
#[ignore = "slow"]
fn three_nodes_become_one_which_others_join_and_the_old_ones_refuse() {
    run(async {
        let (mut mesh, dir) = form(3).await;
        let sql = mesh.sql(1).await.expect("a session");
        for statement in [
            "create cluster c (replication factor 2, placement (2, 3))",
            "create table t (k int primary key)",
            "create materialized view m in cluster c as select count(*) as n from t",
            "insert into t select g from generate_series(1, 100) g",
        ] {
            sql.run(statement).await.expect(statement);
        }
        // Another node than the one that was written to.
        let file = dir.path().join("backup");
        back_up(mesh.node(2), &file);
        let new_dir = dir.path().join("new");
        let said_first = restored(&file, &new_dir);
        assert!(
            said_first.contains("The PLACEMENT of cluster \"c\""),
            "{said_first}"
        );

        // In the place of an old node, whose peers are still there.
        let gone = 0;
        mesh.node_mut(gone).kill9();
        let at = mesh.node(gone).launch().bound_mesh_address();
        let launch = Launch::new(binary(), &new_dir).mesh_addr(at);
        let new = launch.start().expect("ready");
        let there = session(&new).await;
        soon(&there, "select n from m", "100").await;
        assert_eq!(column(&there, "select id from mz_nodes").await, "1");
        for place in 1..3 {
            said(
                mesh.node(place),
                "not signed by this node's environment's authority",
            );
        }
        // The old nodes go on as soon as they have a leader, without being heard there.
        until("the old environment takes a write", async || {
            sql.run("delete from t where k = 1").await.is_ok()
        })
        .await;
        assert_eq!(column(&there, "select count(*) from t").await, "100");

        let token = join_token(&new, &[]);
        let second = Launch::new(binary(), dir.path().join("second")).args(&[
            "--join",
            &at.to_string(),
            "--join-token",
            &token,
        ]);
        let second = second.start().expect("ready");
        let beside = session(&second).await;
        assert_eq!(column(&beside, "select n from m").await, "100");
        beside
            .run("insert into t values (102)")
            .await
            .expect("a write");
        assert_eq!(column(&there, "select n from m").await, "101");
        let ready = "select count(*) from mz_internal.mz_replica_statuses s join mz_clusters c on c.id = cluster_id where c.name = 'c' and ready";
        soon(&there, ready, "2").await;
    });
}

#[test]
fn a_damaged_backup_or_a_used_directory_changes_nothing() {
    run(async {
        let node = Node::start();
        node.sql_after("create table t (k int)").await;
        let file = node.beside("backup");
        back_up(&node.server, &file);
        let whole = std::fs::read(&file).expect("the backup");
        let (bad, dir) = (node.beside("bad"), node.beside("new"));
        let mut flipped = whole.clone();
        flipped[whole.len() / 2] ^= 1;
        let cases: [(&[u8], &str); 4] = [
            (&flipped, "is damaged at byte"),
            (&whole[..whole.len() - 1], "is not complete"),
            (&[], "is not complete"),
            (b"-- PostgreSQL database dump", "not a clusterd backup"),
        ];
        for (content, words) in cases {
            std::fs::write(&bad, content).expect("a file");
            let error = refused(&bad, &dir);
            assert!(error.contains(words), "{error}");
            assert!(!dir.exists());
        }
        let addr = node.server.sql_addr().to_string();
        let device = clusterd(&["backup", "--sql-addr", &addr, "--out", "/dev/zero"]);
        let error = String::from_utf8_lossy(&device.stderr);
        assert!(error.contains("is not a regular file"), "{error}");
        let error = refused(&file, node.server.data_dir());
        assert!(
            error.contains("is the data directory of a node already"),
            "{error}"
        );
        std::fs::create_dir(&dir).expect("a directory");
        std::fs::write(dir.join("thesis.tex"), "x").expect("a file");
        let error = refused(&file, &dir);
        assert!(error.contains("is not empty"), "{error}");
        assert_eq!(std::fs::read_dir(&dir).expect("files").count(), 1);
        assert_eq!(
            column(&node.sql().await, "select count(*) from t").await,
            "0"
        );
    });
}

/// Starts a backup whose reader stops after the first part. The state that it holds has been taken
/// by then; the rest is more than what pipes and sockets hold.
fn begin(addr: &str) -> (Child, Vec<u8>) {
    let mut backup = Command::new(binary())
        .args(["backup", "--sql-addr", addr, "--out", "-"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    let mut start = vec![0; 64 << 10];
    let stdout = backup.stdout.as_mut().expect("a pipe");
    stdout.read_exact(&mut start).expect("a part");
    (backup, start)
}

#[test]
#[ignore = "slow"]
fn a_slow_reader_holds_up_nobody_and_a_broken_connection_is_no_backup() {
    const ROWS: &str =
        "insert into t select g, repeat('long ', 4000) from generate_series(1, 800) g";
    run(async {
        let mut node = Node::start();
        let setup = format!("create table t (k int primary key, v text); {ROWS}");
        let sql = node.sql_after(&setup).await;
        let addr = node.server.sql_addr().to_string();
        let (mut slow, mut content) = begin(&addr);
        sql.run("truncate t").await.expect("a write");
        assert_eq!(column(&sql, "select count(*) from t").await, "0");
        sql.run(ROWS).await.expect("a write");
        let (mut other, _) = begin(&addr);
        let third = clusterd(&["backup", "--sql-addr", &addr, "--out", "-"]);
        let error = String::from_utf8_lossy(&third.stderr);
        assert!(error.contains("writes 2 backups already"), "{error}");
        other.kill().expect("a signal");
        other.wait().expect("it ends");
        let running =
            "select count(*) from pg_stat_activity where query like 'BACKUP%' and state = 'active'";
        soon(&sql, running, "1").await;

        // As it was when it began.
        sql.run("delete from t where k > 1").await.expect("a write");
        let mut stdout = slow.stdout.take().expect("a pipe");
        stdout.read_to_end(&mut content).expect("the rest");
        assert!(slow.wait().expect("it ends").success());
        let (file, dir) = (node.beside("backup"), node.beside("new"));
        std::fs::write(&file, &content).expect("a file");
        restored(&file, &dir);
        let new = Launch::new(binary(), &dir).start().expect("ready");
        let count = "select count(*) from t";
        assert_eq!(column(&session(&new).await, count).await, "800");
        drop(new);

        // The node dies while somebody reads.
        sql.run("truncate t").await.expect("a write");
        sql.run(ROWS).await.expect("a write");
        let (slow, mut content) = begin(&addr);
        node.server.kill9();
        let Output {
            status,
            stdout,
            stderr,
        } = slow.wait_with_output().expect("it ends");
        let error = String::from_utf8_lossy(&stderr);
        assert!(
            !status.success() && error.contains("receiving the backup failed"),
            "{error}"
        );
        content.extend(stdout);
        std::fs::write(&file, content).expect("a file");
        let error = refused(&file, &node.beside("newer"));
        assert!(error.contains("is not complete"), "{error}");
    });
}

#[test]
#[ignore = "slow"]
fn data_of_older_releases_at_their_own_level_come_back() {
    for release in RELEASES {
        run(async {
            let dir = release.unpack("one");
            let launch = Launch::new(binary(), dir.path().join("one/node1"));
            let old = release.hold(launch).start().expect("ready");
            let file: PathBuf = dir.path().join("backup");
            back_up(&old, &file);
            let new_dir = dir.path().join("new");
            let [from, to] = [&file, &new_dir].map(|path| path.to_str().expect("a path"));
            printed(&["restore", from, "--data-dir", to, "--without-secrets"]);
            let new = Launch::new(binary(), &new_dir).start().expect("ready");
            assert_eq!(level(&old), release.level);
            until("the level rises", async || level(&new) > release.level).await;
            release.compare(&new).await;
        });
    }
}
