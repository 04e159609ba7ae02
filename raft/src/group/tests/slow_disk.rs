//! Groups whose disks are slow, as while another process writes gigabytes.

use super::*;

/// Longer than it takes until followers miss their leader, and than a candidate first waits for votes.
const SYNC_TIME: Duration = Duration::from_millis(800);

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow"]
async fn a_leader_is_elected_and_stays_while_each_sync_outlasts_an_election() {
    let mut three = Three::new(config).await;
    let first = three.propose(command(0)).await;
    three.converged().await;
    for disk in &three.disks {
        disk.set_sync_time(SYNC_TIME);
    }
    three.kill(first).await;
    let second = three.propose(command(1)).await;
    assert_ne!(first, second);
    let term = three.nodes[&second].group.term();
    for i in 2..4 {
        assert_eq!(three.propose(command(i)).await, second);
    }
    assert_eq!(three.nodes[&second].group.term(), term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_append_that_waits_for_a_slow_sync_is_sent_once() {
    let three = Three::new(config).await;
    let leader = three.propose(command(0)).await;
    three.converged().await;
    three.sent.entries.store(0, Ordering::Relaxed);
    for follower in (1..=3).filter(|node| *node != leader) {
        three.disks[follower as usize - 1].set_sync_time(2 * SYNC_TIME);
    }
    // A small entry would be written by the task that also answers heartbeats.
    three.propose(Bytes::from(vec![1; 10_000])).await;
    assert_eq!(three.sent.entries.load(Ordering::Relaxed), 2);
}
