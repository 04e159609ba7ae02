//! How a group frees space on a full disk.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_is_relieved_by_snapshots() {
    let disk = SimDisk::new(1);
    let config = GroupConfig {
        relieve_interval: Duration::from_millis(10),
        ..config(1)
    };
    let node = alone(&disk, config).await;
    wait(|| disk.used_bytes() >= 3 * (256 << 10)).await;
    disk.set_capacity(Some(disk.used_bytes() + (200 << 10)));
    // No snapshot is due by log bytes; the log alone fills the disk.
    let mut low = 0;
    for _ in 0..20 {
        while !node.group.disk_low() {
            node.toy.lock().commands.clear();
            node.group
                .propose(Bytes::from(vec![1; 20_000]))
                .await
                .unwrap();
        }
        low += 1;
        node.toy.lock().commands.clear();
        // Small commands go on meanwhile, and the state's next snapshot is small.
        node.group.propose(command(low)).await.unwrap();
        wait(|| !node.group.disk_low()).await;
    }
    node.stop().await;
}

/// Something else has filled the disk, so that the snapshot of a full table cannot be written. Once
/// the table is empty, its snapshot can.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_is_filled_and_cleaned_again_and_again_has_room_each_time() {
    let disk = SimDisk::new(1);
    let config = GroupConfig {
        relieve_interval: Duration::from_millis(20),
        snapshot_log_bytes: 500_000,
        ..config(1)
    };
    let node = alone(&disk, config).await;
    for round in 0..10 {
        disk.set_capacity(Some(4_000_000));
        wait(|| !node.group.disk_low()).await;
        while !node.group.disk_low() {
            let row = Bytes::from(vec![1; 20_000]);
            node.group.propose(row).await.unwrap();
        }
        assert!(
            node.toy.len() > 30,
            "round {round}: {} rows",
            node.toy.len()
        );
        // A snapshot may still be under way. The space that it frees must stay taken, and openraft
        // ignores triggers until it ends.
        disk.set_capacity(Some(0));
        let measured = || node.toy.measured.load(Ordering::SeqCst);
        let before = measured();
        let attempts = async {
            while measured() <= before + 1 {
                node.group.trigger_snapshot().await.unwrap();
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let attempts = tokio::time::timeout(Duration::from_secs(30), attempts);
        attempts.await.expect("no snapshot is attempted");
        wait(|| node.group.disk_low()).await;
        node.toy.lock().commands.clear();
        disk.set_capacity(Some(disk.used_bytes() + 20_000));
        node.group.propose(command(round)).await.unwrap();
        wait(|| !node.group.disk_low()).await;
    }
    node.stop().await;
}

/// Nothing more is written after the table is dropped, so the log alone never calls for a snapshot.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_dropped_leaves_the_disk() {
    let disk = SimDisk::new(1);
    let node = alone(&disk, config(1)).await;
    for _ in 0..50 {
        let row = Bytes::from(vec![1; 20_000]);
        node.group.propose(row).await.unwrap();
    }
    node.group.trigger_snapshot().await.unwrap();
    let last = node.group.applied().borrow().unwrap();
    wait(|| node.group.snapshot_last() == Some(last)).await;
    let log = 4 * small_wal().segment_bytes;
    assert!(disk.used_bytes() > 1_000_000);
    node.stop().await;
    // A start finds the old snapshot, and replaces it as well.
    let config = GroupConfig {
        snapshot_log_bytes: 200_000,
        ..config(1)
    };
    let node = alone(&disk, config).await;
    node.toy.lock().commands.clear();
    let dropped = async || {
        node.group.propose(command(1)).await.unwrap();
        disk.used_bytes() <= log + 10_000
    };
    let deadline = std::time::Instant::now() + Duration::from_secs(10);
    while !dropped().await {
        assert!(
            std::time::Instant::now() < deadline,
            "{} bytes",
            disk.used_bytes()
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    node.stop().await;
}
