//! An upstream server whose answers are held back.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::join_all;
use harness::Sql;
use harness::postgres::Postgres;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::{change, status};
use crate::support::node::{Node, all, column, run};
use crate::support::wait::soon;

const SOURCE: &str = "create source s from postgres connection pg (publication 'p') for all tables";

/// Passes on only so many bytes of a server, over all connections together.
struct Relay {
    allowed: watch::Sender<u64>,
    passed: AtomicU64,
}

impl Relay {
    /// Also creates the connection `pg` through it.
    async fn start(server: &Postgres, sql: &Sql, allowed: u64) -> Arc<Relay> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let (port, to) = (listener.local_addr().expect("a port").port(), server.port);
        let relay = Arc::new(Relay {
            allowed: watch::Sender::new(allowed),
            passed: AtomicU64::new(0),
        });
        let serving = Arc::clone(&relay);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&serving).serve(client, to));
            }
        });
        let connection = format!(
            "create connection pg to postgres (host '127.0.0.1', port {port}, user 'postgres', database 'postgres')"
        );
        all(sql, &[&connection]).await;
        relay
    }

    async fn serve(self: Arc<Self>, mut client: TcpStream, port: u16) -> std::io::Result<()> {
        let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
        let ((mut asked, mut answer), (mut answered, mut ask)) = (client.split(), server.split());
        let answers = async {
            let (mut buffer, mut allowed) = (vec![0; 1 << 16], self.allowed.subscribe());
            while let count @ 1.. = answered.read(&mut buffer).await? {
                let before = self.passed.fetch_add(count as u64, Ordering::Relaxed);
                drop(allowed.wait_for(|allowed| before < *allowed).await);
                answer.write_all(&buffer[..count]).await?;
            }
            Ok(())
        };
        tokio::select! {
            biased;
            ended = answers => ended,
            ended = tokio::io::copy(&mut asked, &mut ask) => ended.map(drop),
        }
    }
}

#[test]
fn a_copy_outlasts_more_sessions_than_env_remembers() {
    const TABLE_BYTES: u64 = 8_000_000;
    run(async {
        let server = Postgres::start("");
        let setup = "create table a (id int primary key, v text); create publication p for table a;
            insert into a select g, repeat('x', 1000) from generate_series(1, 8000) g";
        change(&server.client().await, setup).await;
        let node = Node::start();
        let sql = node.sql_after("create table other (a int)").await;
        let relay = Relay::start(&server, &sql, TABLE_BYTES * 3 / 4).await;
        all(&sql, &[SOURCE]).await;
        let has_staged = "select rows > 0 from mz_internal.mz_source_statistics";
        soon(&sql, has_staged, "t").await;
        let write = async |_| {
            for _ in 0..100 {
                node.sql_after("insert into other values (1)").await;
            }
        };
        join_all((0..16).map(write)).await;
        relay.allowed.send_replace(u64::MAX);
        soon(&sql, "select count(*) from a", "8000").await;
        let passed = relay.passed.load(Ordering::Relaxed);
        assert!(passed < TABLE_BYTES * 3 / 2, "copied again: {passed} bytes");
    });
}

#[test]
fn the_lag_grows_while_the_server_is_silent() {
    run(async {
        let server = Postgres::start("");
        let setup = "create table a (id int primary key); create publication p for table a";
        change(&server.client().await, setup).await;
        let node = Node::start();
        let sql = node.sql().await;
        let relay = Relay::start(&server, &sql, u64::MAX).await;
        all(&sql, &[SOURCE]).await;
        let lag = |test| format!("select lag_seconds {test} from mz_internal.mz_source_statistics");
        soon(&sql, &status("status", "s"), "running").await;
        soon(&sql, &lag("= 0"), "t").await;
        relay.allowed.send_replace(0);
        soon(&sql, &lag("> 3"), "t").await;
        assert_eq!(column(&sql, &status("status", "s")).await, "running");
        relay.allowed.send_replace(u64::MAX);
        soon(&sql, &lag("= 0"), "t").await;
    });
}
