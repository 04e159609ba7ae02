//! Nodes that come, lead, die and are removed while the environment is in use.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use harness::mesh::roles::Roles;
use harness::ports::free_udp_addr;
use harness::{Launch, Server, Sql};

use crate::support::command::{join_token, printed};
use crate::support::node::{binary, column, run};
use crate::support::wait::{PATIENCE, said, soon_at, until};

/// An environment that one node has made, and the others have joined: ids count from 1 in the order
/// of the list.
fn grown(dir: &Path, count: usize) -> Vec<Server> {
    let place =
        |n: usize| -> (PathBuf, SocketAddr) { (dir.join(format!("n{n}")), free_udp_addr()) };
    let (path, first_at) = place(1);
    let first = Launch::new(binary(), path).mesh_addr(first_at);
    let mut nodes = vec![first.start().unwrap_or_else(|error| panic!("{error}"))];
    for n in 2..=count {
        let token = join_token(&nodes[0], &[]);
        let (path, at) = place(n);
        let node = Launch::new(binary(), path).mesh_addr(at).args(&[
            "--join",
            &first_at.to_string(),
            "--join-token",
            &token,
        ]);
        nodes.push(node.start().unwrap_or_else(|error| panic!("{error}")));
    }
    nodes
}

/// Removes a node for ever, at another one.
fn remove(node: &str, at: &Server) {
    let at = at.sql_addr().to_string();
    printed(&["node", "remove", node, "--sql-addr", &at]);
}

async fn session(node: &Server) -> Sql {
    node.target().connect().await.expect("a session")
}

const VOTERS: &str = "select voters from mz_internal.mz_groups where name = 'env'";

/// Writes rows until it is dropped; every one that was acknowledged is counted.
struct Writer {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    task: tokio::task::JoinHandle<()>,
}

impl Writer {
    fn start(node: &Server) -> Writer {
        let (stop, acknowledged) = (
            Arc::new(AtomicBool::new(false)),
            Arc::new(AtomicU64::new(0)),
        );
        let (stopped, count, target) = (stop.clone(), acknowledged.clone(), node.target());
        let write = async move {
            let sql = target.connect().await.expect("a session");
            for row in 0_u64.. {
                if stopped.load(Ordering::Relaxed) {
                    return;
                }
                let written = sql.run(&format!("insert into t values ({row})")).await;
                if written.is_ok() {
                    count.fetch_add(1, Ordering::Relaxed);
                }
            }
        };
        Writer {
            stop,
            acknowledged,
            task: tokio::spawn(write),
        }
    }

    /// Waits until it has gone on by a few rows since now.
    async fn goes_on(&self) {
        let acknowledged = || self.acknowledged.load(Ordering::Relaxed);
        let before = acknowledged();
        until("rows are written", async || acknowledged() >= before + 10).await;
    }

    async fn end(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.expect("the writer ends");
        self.acknowledged.load(Ordering::Relaxed)
    }
}

#[test]
#[ignore = "slow"]
fn a_founder_comes_back_while_a_node_that_joined_later_leads() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mut nodes = grown(dir.path(), 3);
        soon_at(&nodes[0], VOTERS, "{1,2,3}").await;
        let sql = session(&nodes[0]).await;
        sql.run("create table t (a int)").await.expect("a table");
        sql.run("insert into t values (1)").await.expect("a row");
        drop(sql);
        for crash in [false, true] {
            if crash {
                nodes[0].kill9()
            } else {
                assert!(nodes[0].terminate().is_some_and(|status| status.success()))
            }
            soon_at(&nodes[1], "insert into t values (2) returning a", "2").await;
            let roles = Roles::ask(&session(&nodes[1]).await, None).await;
            assert_ne!(roles.expect("roles").env_leader, 1);
            // What it knows of the others it has from its log: it was there before them.
            nodes[0].restart().unwrap_or_else(|error| panic!("{error}"));
            let sql = session(&nodes[0]).await;
            let there = column(&session(&nodes[2]).await, "select count(*) from t").await;
            assert_eq!(column(&sql, "select count(*) from t").await, there);
            sql.run("insert into t values (3)").await.expect("a write");
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_voter_that_is_removed_without_being_drained_stops_and_stays_out() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mut nodes = grown(dir.path(), 3);
        soon_at(&nodes[0], VOTERS, "{1,2,3}").await;
        let sql = session(&nodes[0]).await;
        sql.run("create table t (a int)").await.expect("a table");
        let writer = Writer::start(&nodes[0]);
        writer.goes_on().await;
        let stale = session(&nodes[2]).await;
        stale
            .run("set clusterd.isolation = 'stale serializable'")
            .await
            .expect("set");
        remove("3", &nodes[1]);
        // It stops by itself, says why, and what to do; sessions end with it.
        let status = nodes[2].wait_exit(PATIENCE);
        let output = nodes[2].output();
        assert!(
            status.is_some_and(|status| status.code() == Some(1)),
            "{status:?}: {output}"
        );
        said(
            &nodes[2],
            "node n3 is no longer part of its environment and has stopped serving",
        );
        said(&nodes[2], "let it join as a new node with a new token");
        assert!(stale.rows("select count(*) from t").await.is_err());
        writer.goes_on().await;
        soon_at(&nodes[0], VOTERS, "{1}").await;
        // Its directory is of no use, and both sides say so.
        let mut again = nodes[2].spawn_again().expect("a process");
        let status = again.wait_exit(PATIENCE);
        assert!(
            status.is_some_and(|status| !status.success()),
            "{}",
            again.output()
        );
        said(&again, "node n3 is no longer part of its environment");
        let told = |node: &Server| {
            let output = node.output();
            output.lines().any(|line| {
                line.contains("a mesh connection was refused")
                    && line.contains("node n3 was removed")
            })
        };
        until("somebody says that it was refused", async || {
            nodes[..2].iter().any(told)
        })
        .await;
        let written = writer.end().await;
        let count = column(&session(&nodes[1]).await, "select count(*) from t").await;
        assert_eq!(count, written.to_string());
    });
}

#[test]
#[ignore = "slow"]
fn a_dead_voter_gives_its_place_to_one_that_has_caught_up_while_writes_go_on() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mut nodes = grown(dir.path(), 4);
        soon_at(&nodes[0], VOTERS, "{1,2,3}").await;
        let sql = session(&nodes[0]).await;
        sql.run("create table t (a int)").await.expect("a table");
        let writer = Writer::start(&nodes[0]);
        writer.goes_on().await;
        nodes[1].kill9();
        writer.goes_on().await;
        remove("2", &nodes[0]);
        soon_at(&nodes[0], VOTERS, "{1,3,4}").await;
        writer.goes_on().await;
        // The new one's vote counts: without it there would be no majority now.
        nodes[2].kill9();
        writer.goes_on().await;
        let written = writer.end().await;
        let count = column(&session(&nodes[3]).await, "select count(*) from t").await;
        let count: u64 = count.parse().expect("a number");
        // What was not acknowledged may be there.
        assert!(
            count >= written,
            "{count} rows of {written} that were acknowledged"
        );
    });
}
