//! The two ports of a node against too many clients, silent ones, vanished ones, and those that
//! come under another name.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::time::Duration;

use harness::wire::{Raw, startup};
use harness::{Launch, Sql, sqlstate};

use crate::clients::connections::allow_files;
use crate::support::command::printed;
use crate::support::mesh::form;
use crate::support::node::{Node, binary, column, run};
use crate::support::wait::{PATIENCE, soon, until};

/// A node that may open this many files.
fn node_with_files(limits: &str) -> Node {
    let script = format!("ulimit {limits} && exec \"$@\"");
    Node::start_with(|launch| launch.wrapper(&["sh", "-c", &script, "sh"]))
}

fn silent_connections(to: SocketAddr, count: usize) -> Vec<TcpStream> {
    let connect = |_| TcpStream::connect(to).expect("a connection");
    (0..count).map(connect).collect()
}

#[test]
fn silent_connections_take_nothing_from_probes_and_writers() {
    run(async {
        // Soft and hard: it cannot be raised.
        let node = node_with_files("-n 120");
        let sql = node
            .sql_after("create table t (k int primary key); insert into t values (1), (2)")
            .await;
        let http = node.server.http_addr();
        let mut silent = Vec::new();
        for round in 0..4 {
            silent.extend(silent_connections(http, 50));
            let (status, body) = node.server.http("/livez").expect("an answer");
            assert_eq!((status, body.as_str()), (200, "ok\n"), "round {round}");
        }
        sql.run("delete from t where k = 1").await.expect("a write");
        let low = node.server.metrics().expect("metrics")["clusterd_wal_disk_low"];
        assert_eq!(low, 0.0);
        // Those that were in the way for longest had to go.
        let first = &mut silent[0];
        first
            .set_read_timeout(Some(PATIENCE))
            .expect("a time limit");
        assert_eq!(first.read(&mut [0]).expect("its end"), 0);
    });
}

#[test]
fn clients_beyond_the_files_that_are_left_are_refused_in_words() {
    run(async {
        let node = node_with_files("-n 120");
        let mut sessions: Vec<Sql> = Vec::new();
        let refused = loop {
            match node.server.target().connect().await {
                Ok(session) => sessions.push(session),
                Err(error) => break error,
            }
            assert!(sessions.len() < 120, "more sessions than files");
        };
        assert_eq!(sqlstate(&refused), "53300");
        let hint = refused.as_db_error().and_then(|error| error.hint());
        assert!(
            hint.is_some_and(|hint| hint.contains("ulimit -n")),
            "{hint:?}"
        );
        assert!(sessions.len() > 30, "{}", sessions.len());
        let first = &sessions[0];
        first.run("create table t (k int)").await.expect("a table");
        first.run("insert into t values (1)").await.expect("a row");
        assert_eq!(node.server.http("/readyz").expect("an answer").0, 200);
        // A place is free again as soon as somebody leaves.
        drop(sessions.pop());
        until("a place is free", async || {
            node.server.target().connect().await.is_ok()
        })
        .await;
    });
}

#[test]
fn half_open_logins_hold_up_nobody() {
    allow_files(2_500);
    run(async {
        // Several times as many as the node can have.
        let node = node_with_files("-n 400");
        let at = node.server.sql_addr();
        let sql = node.sql().await;
        sql.run("alter role clusterd password 'x'")
            .await
            .expect("a password");
        let mut strangers = Vec::new();
        for round in 0..10 {
            strangers.extend(silent_connections(at, 100));
            for _ in 0..100 {
                let mut stranger = Raw::open(at).expect("a connection");
                let packet = startup(&[("user", "clusterd"), ("database", "clusterd")]);
                // It may have been closed already.
                let _ = stranger.bytes(&packet);
                strangers.push(stranger.into_stream());
            }
            let entered = node.server.target().connect_as("clusterd", Some("x")).await;
            let entered = entered.unwrap_or_else(|error| panic!("round {round}: {error}"));
            assert_eq!(column(&entered, "select 1").await, "1");
        }
        assert_eq!(column(&sql, "select 1").await, "1");
        assert_eq!(node.server.http("/readyz").expect("an answer").0, 200);
    });
}

#[test]
fn a_soft_limit_of_open_files_is_raised() {
    run(async {
        let node = node_with_files("-S -n 100");
        let mut sessions = Vec::new();
        for _ in 0..200 {
            sessions.push(node.sql().await);
        }
        assert_eq!(column(&sessions[199], "select 1").await, "1");
    });
}

/// When the system asks the client of this connection for a sign of life: `None` if it never does.
pub fn keepalive_in(server: SocketAddr, client: SocketAddr) -> Option<Duration> {
    let table = std::fs::read_to_string("/proc/net/tcp").expect("the connections");
    let hex = |at: SocketAddr| match at {
        SocketAddr::V4(at) => format!(
            "{:08X}:{:04X}",
            u32::from_ne_bytes(at.ip().octets()),
            at.port()
        ),
        SocketAddr::V6(_) => panic!("tests use IPv4"),
    };
    let (server, client) = (hex(server), hex(client));
    let fields = table
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>());
    let line = fields
        .into_iter()
        .find(|line| line[1] == server && line[2] == client);
    let line = line.expect("the connection");
    // Which timer runs, and for how many hundredths of a second.
    let (timer, left) = line[5].split_once(':').expect("a timer");
    const KEEPALIVE: &str = "02";
    let left = u64::from_str_radix(left, 16).expect("a time");
    (timer == KEEPALIVE).then(|| Duration::from_millis(left * 10))
}

#[test]
#[cfg(target_os = "linux")]
fn vanished_clients_are_asked_for_a_sign_of_life() {
    run(async {
        let node = Node::start();
        let system = |name: &str| {
            let path = format!("/proc/sys/net/ipv4/{name}");
            std::fs::read_to_string(path)
                .expect("a number")
                .trim()
                .to_owned()
        };
        let sql = node.sql().await;
        for (setting, of_system) in [
            ("tcp_keepalives_idle", "tcp_keepalive_time"),
            ("tcp_keepalives_interval", "tcp_keepalive_intvl"),
            ("tcp_keepalives_count", "tcp_keepalive_probes"),
        ] {
            assert_eq!(
                column(&sql, &format!("show {setting}")).await,
                system(of_system)
            );
        }
        assert_eq!(column(&sql, "show tcp_user_timeout").await, "0");
        let (server, mut raw) = (
            node.server.sql_addr(),
            Raw::session(node.server.sql_addr()).expect("a session"),
        );
        let client = raw.local_addr().expect("an address");
        let idle = system("tcp_keepalive_time").parse().expect("a number");
        let half = Duration::from_secs(idle) / 2;
        assert!(keepalive_in(server, client).is_some_and(|left| left > half));
        raw.query("set tcp_keepalives_idle = 30").expect("set");
        until("the system follows", async || {
            keepalive_in(server, client).is_some_and(|left| left <= Duration::from_secs(30))
        })
        .await;
        raw.query("reset tcp_keepalives_idle").expect("reset");
        until("the system follows", async || {
            keepalive_in(server, client).is_some_and(|left| left > half)
        })
        .await;
    });
}

/// The status of a request under a host name.
fn asked_as(host: &str, at: SocketAddr, method: &str, path: &str) -> u16 {
    let body = r#"{"query": "select 1"}"#;
    let request = format!(
        "{method} {path} HTTP/1.1\r\n{host}Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(at).expect("a connection");
    stream.write_all(request.as_bytes()).expect("a request");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    let status = answer.split_whitespace().nth(1);
    status
        .and_then(|status| status.parse().ok())
        .expect("a status")
}

#[test]
fn a_web_page_cannot_ask_under_its_own_name() {
    run(async {
        let node =
            Node::start_with(|launch| launch.args(&["--http-hosts", "db.example,other.example"]));
        let at = node.server.http_addr();
        for (host, status) in [
            (format!("Host: {at}\r\n"), 200),
            (format!("Host: localhost:{}\r\n", at.port()), 200),
            ("Host: db.example\r\n".to_owned(), 200),
            ("Host: evil.example\r\n".to_owned(), 403),
            (format!("Host: evil.example:{}\r\n", at.port()), 403),
        ] {
            assert_eq!(asked_as(&host, at, "POST", "/sql"), status, "{host}");
            for path in ["/livez", "/readyz", "/metrics"] {
                assert_eq!(asked_as(&host, at, "GET", path), 200, "{path} {host}");
            }
        }
    });
}

#[test]
fn a_hang_up_ends_no_node() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql().await;
        node.server.signal(libc::SIGHUP);
        assert_eq!(column(&sql, "select 1").await, "1");
        let ended = node.server.wait_exit(Duration::from_millis(200));
        assert_eq!(ended, None);
    });
}

#[test]
fn nothing_panics_when_its_reader_has_gone() {
    run(async {
        let node = Node::start();
        let at = node.server.sql_addr().to_string();
        for words in [
            &["config", "show"][..],
            &["node", "ls", "--sql-addr", &at],
            &["token", "new"],
        ] {
            let (reader, writer) = std::io::pipe().expect("a pipe");
            drop(reader);
            let output = Command::new(binary()).args(words).stdout(writer).output();
            let output = output.expect("the binary runs");
            let error = String::from_utf8_lossy(&output.stderr);
            assert!(
                output.status.success() && error.is_empty(),
                "{words:?}: {error}"
            );
        }
        // A node goes on without anybody who reads its log.
        let dir = tempfile::tempdir().expect("a directory");
        let recipe = Launch::new(binary(), dir.path().join("data"));
        let (sql, http) = (recipe.sql_address(), recipe.http_address());
        let mut child = Command::new(binary())
            .args(["--data-dir", &dir.path().join("data").display().to_string()])
            .args([
                "--sql-addr",
                &sql.to_string(),
                "--http-addr",
                &http.to_string(),
            ])
            .args(["--mesh-addr", "127.0.0.1:0", "--log-filter", "debug"])
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("a process");
        drop((child.stdout.take(), child.stderr.take()));
        let target = harness::Target::clusterd(sql);
        until("it serves", async || target.connect().await.is_ok()).await;
        let session = target.connect().await.expect("a session");
        session
            .run("create table t (a int)")
            .await
            .expect("a table");
        assert!(child.try_wait().expect("its state").is_none());
        child.kill().expect("its end");
        child.wait().expect("its end");
    });
}

#[test]
#[ignore = "slow"]
fn the_nodes_are_listed_without_a_majority() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        mesh.node_mut(1).kill9();
        mesh.node_mut(2).kill9();
        let at = mesh.node(0).sql_addr().to_string();
        let listed = || printed(&["node", "ls", "--sql-addr", &at]);
        let known = listed();
        assert!(
            known.starts_with("no majority of the environment's voters answers"),
            "{known}"
        );
        assert_eq!(known.lines().count(), 5, "{known}");
        // One that was started again has nothing but what is on its disk.
        mesh.node_mut(0).kill9();
        mesh.spawn(0).expect("a process");
        let mut known = String::new();
        until("it says what it waits for", async || {
            known = String::from_utf8_lossy(
                &crate::support::command::clusterd(&["node", "ls", "--sql-addr", &at]).stdout,
            )
            .into_owned();
            known.contains("waits for a majority")
        })
        .await;
        assert_eq!(
            known.lines().filter(|line| line.ends_with(" f")).count(),
            2,
            "{known}"
        );
        // It is told as soon as somebody is back.
        mesh.spawn(1).expect("a process");
        mesh.node_mut(0).wait_ready().expect("a majority");
        let sql = mesh.sql(0).await.expect("a session");
        soon(&sql, "select count(*) from mz_nodes", "3").await;
        let whole = listed();
        assert!(
            !whole.contains("majority") && whole.lines().count() == 4,
            "{whole}"
        );
    });
}
