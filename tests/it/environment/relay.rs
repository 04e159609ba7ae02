//! The tests' own slow links and syncs take effect on real nodes.

use std::time::{Duration, Instant};

use harness::mesh::Mesh;
use harness::mesh::link::Link;

use crate::support::node::{binary, column, patient, run};
use crate::support::wait::{PATIENCE, until};

#[test]
fn the_relay_delays_and_counts_the_packets_of_nodes_that_join_and_restart() {
    run(async {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mesh = Mesh::form_over(&binary(), dir.path(), 1, Link::default(), patient).await;
        let mut mesh = mesh.expect("a mesh");
        let added = mesh.add_node(dir.path(), 0, patient).await.expect("a node");
        mesh.node_mut(added).restart().expect("a restart");
        mesh.wait_ready(PATIENCE).expect("both are ready");
        let sql = mesh.sql(added).await.expect("a session");
        sql.run("create table t (v text)").await.expect("a write");

        mesh.relay().set_node(added, Link::round_trip_ms(40));
        let sent = || mesh.relay().traffic(added, 0).sent_bytes;
        let before = sent();
        sql.run("insert into t select md5(n::text) from generate_series(1, 2000) n")
            .await
            .expect("a write");
        // Each row has 16 bytes that cannot be compressed.
        assert!(sent() - before >= 2000 * 16);
        for _ in 0..3 {
            let began = Instant::now();
            sql.run("insert into t values ('')").await.expect("a write");
            assert!(began.elapsed() >= Duration::from_millis(40));
        }
    });
}

#[test]
#[cfg(target_os = "linux")]
fn a_write_waits_until_the_syncs_are_released() {
    run(async {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mesh = Mesh::form_over(&binary(), dir.path(), 1, Link::default(), patient).await;
        let mesh = mesh.expect("a mesh");
        let (sql, syncs) = (mesh.sql(0).await.expect("a session"), mesh.syncs());
        sql.run("create table t (k int)").await.expect("a write");

        let delay = Duration::from_millis(200);
        syncs.hang(0);
        let mut write = std::pin::pin!(sql.run("insert into t values (1)"));
        assert!(tokio::time::timeout(delay, &mut write).await.is_err());
        until("a sync hangs", async || syncs.delayed(0) > 0).await;
        syncs.release(0);
        write.await.expect("the released write");

        syncs.delay(0, delay);
        let began = Instant::now();
        sql.run("insert into t values (2)").await.expect("a write");
        assert!(began.elapsed() >= delay);
        assert_eq!(column(&sql, "select count(*) from t").await, "2");
    });
}
