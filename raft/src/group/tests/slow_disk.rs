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
