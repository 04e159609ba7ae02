//! Disks that are set back to older copies.

use super::*;

/// Three members. The disks of two were set back, so that they lack the last ten commands, and
/// these two run. The third has all commands, and does not run.
async fn two_set_back(config: impl Fn(u64) -> GroupConfig) -> Three {
    let mut three = Three::new(&config).await;
    for i in 0..10 {
        three.propose(command(i)).await;
    }
    three.converged().await;
    let older: Vec<SimDisk> = three.disks.iter().map(|disk| disk.fork(1)).collect();
    for i in 10..20 {
        three.propose(command(i)).await;
    }
    three.converged().await;
    for id in 1..=3 {
        three.kill(id).await;
    }
    for (id, disk) in (1..=2).zip(older) {
        three.disks[id as usize - 1] = disk;
        three.start(config(id)).await;
    }
    for i in 0..5 {
        three.propose(Bytes::from(format!("other {i}"))).await;
    }
    three.converged().await;
    three
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_leader_replaces_what_is_committed_here() {
    let mut three = two_set_back(config).await;
    let kept = |disk: &SimDisk| {
        let hook = Fatals::default().hook();
        let wal = Wal::open(&host_on(&disk.fork(1)), small_wal(), hook).unwrap();
        let remains = crate::remains(&wal, ENV_GROUP).unwrap();
        let log = wal.read(ENV_GROUP, 0..99, u64::MAX).unwrap();
        (remains.committed, remains.last, log)
    };
    let before = kept(&three.disks[2]);
    assert_eq!(before.0, before.1);
    assert_eq!(three.fatals.texts(), Vec::<String>::new());
    three.start(config(3)).await;
    wait(|| !three.fatals.texts().is_empty()).await;
    let why = three.fatals.texts().remove(0);
    assert!(
        why.contains("clusterd recover plan") && why.contains("empty its data directory"),
        "{why}"
    );
    // The process would have ended; here it goes on, and still accepts nothing from the leader.
    for i in 5..10 {
        three.propose(Bytes::from(format!("other {i}"))).await;
    }
    assert_eq!(three.nodes[&3].toy.len(), 20);
    three.kill(3).await;
    assert_eq!(kept(&three.disks[2]), before);
}

/// The log of the other two is now longer than the third's, and of later terms.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_snapshot_replaces_it_either() {
    let config = |id| GroupConfig {
        log_keep_bytes: 0,
        ..config(id)
    };
    let mut three = two_set_back(config).await;
    for id in 1..=2 {
        three.nodes[&id].group.check_disks();
    }
    for i in 5..30 {
        three.propose(Bytes::from(format!("other {i}"))).await;
    }
    three.converged().await;
    for id in 1..=2 {
        let node = &three.nodes[&id];
        node.group.trigger_snapshot().await.unwrap();
        let purged = || node.wal.state(ENV_GROUP).purged;
        wait(|| purged().is_some_and(|purged| purged.index > 30)).await;
    }
    three.start(config(3)).await;
    wait(|| !three.fatals.texts().is_empty()).await;
    assert_eq!(three.nodes[&3].toy.len(), 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clusters_group_that_lost_entries_says_so() {
    let _turn = CLUSTER_GROUPS.lock().await;
    let class = GroupClass::Cluster;
    let config = |id| GroupConfig {
        class,
        ..config(id)
    };
    let mut three = two_set_back(config).await;
    three.start(config(3)).await;
    three.nodes[&3].group.has_lost_entries().await;
    assert_eq!(three.fatals.texts(), Vec::<String>::new());
    for id in 1..=3 {
        three.kill(id).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_disk_soon_knows_what_is_committed() {
    let three = Three::new(config).await;
    three.propose(command(0)).await;
    three.converged().await;
    for disk in &three.disks {
        let known = || {
            let remains = last_on(disk);
            remains.last.is_some() && remains.committed == remains.last
        };
        wait(known).await;
    }
}

/// What would be left of the group's log after a power loss.
fn last_on(disk: &SimDisk) -> crate::SurvivingLog {
    let hook = Fatals::default().hook();
    let wal = Wal::open(&host_on(&disk.fork(1)), small_wal(), hook).unwrap();
    crate::remains(&wal, ENV_GROUP).unwrap()
}

/// Election timeouts so long that no leader is elected by chance during a test.
fn with_long_timeouts(id: u64) -> GroupConfig {
    GroupConfig {
        election: crate::Election::Wan,
        ..config(id)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_with_an_older_disk_votes_again_once_it_has_caught_up() {
    let mut three = Three::new(with_long_timeouts).await;
    let leader = three.propose(command(0)).await;
    three.converged().await;
    let back = other(leader);
    let older = three.disks[back as usize - 1].fork(1);
    for i in 1..30 {
        three.propose(command(i)).await;
    }
    three.converged().await;
    three.kill(back).await;
    three.disks[back as usize - 1] = older;
    three.start(with_long_timeouts(back)).await;
    let group = three.nodes[&leader].group.clone();
    wait(|| group.older_disks() == BTreeSet::from([back])).await;
    // It has a vote, so its answers must not count: it is sent nothing.
    group.propose(command(30)).await.unwrap();
    assert!(three.nodes[&back].toy.len() < 30);
    let rest = (1..=3).filter(|id| *id != back).collect();
    group.change_voters(rest).await.unwrap();
    wait(|| group.older_disks().is_empty()).await;
    three.converged().await;
    group.change_voters([1, 2, 3].into()).await.unwrap();
    group.propose(command(31)).await.unwrap();
    three.converged().await;
    assert_eq!(three.nodes[&back].toy.len(), 32);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_older_disk_elects_nobody_who_lacks_what_it_had() {
    elects_nobody(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_from_before_its_node_had_a_vote_elects_nobody_either() {
    elects_nobody(true).await;
}

async fn elects_nobody(copied_without_vote: bool) {
    let mut three = Three::new(config).await;
    let check = |three: &Three, id: u64| three.nodes[&id].group.check_disks();
    let leader = three.propose(command(0)).await;
    three.converged().await;
    for id in 1..=3 {
        check(&three, id);
    }
    let (back, lags) = (other(leader), other(other(leader)));
    let group = three.nodes[&leader].group.clone();
    if copied_without_vote {
        group.change_voters([leader, lags].into()).await.unwrap();
        three.converged().await;
    }
    let older = three.disks[back as usize - 1].fork(1);
    if copied_without_vote {
        group.change_voters([1, 2, 3].into()).await.unwrap();
        three.converged().await;
    }
    three.isolate(lags, true);
    group.propose(command(1)).await.unwrap();
    three.kill(back).await;
    three.disks[back as usize - 1] = older;
    three.start(config(back)).await;
    check(&three, back);
    let told = &three.nodes[&back].group.inner.shared.disk_check;
    wait(|| told.lost().is_some()).await;
    three.kill(leader).await;
    three.isolate(lags, false);
    let elected = || {
        [back, lags]
            .iter()
            .any(|id| three.nodes[id].group.is_leader())
    };
    let silence = std::time::Instant::now();
    while silence.elapsed() < Duration::from_secs(2) {
        assert!(!elected(), "an acknowledged command is lost");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    three.start(config(leader)).await;
    check(&three, leader);
    wait(|| three.nodes[&lags].toy.len() == 2).await;
}

/// Two nodes whose votes were set back elect a leader in a term that already had another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_term_with_two_leaders_comes_to_its_end() {
    let mut three = Three::new(config).await;
    let first = three.propose(command(0)).await;
    let (second, third) = (other(first), other(other(first)));
    three.converged().await;
    // A leader applies what the others have on disk, also if it does not have it there itself yet.
    let last = |disk: &SimDisk| last_on(disk).last;
    let are_level = || {
        let mut disks = three.disks.iter();
        disks.all(|disk| last(disk) == last(&three.disks[0]))
    };
    wait(are_level).await;
    let older: Vec<SimDisk> = three.disks.iter().map(|disk| disk.fork(1)).collect();
    let group = three.nodes[&first].group.clone();
    group.transfer_leader(second).await.unwrap();
    wait(|| three.nodes[&second].group.is_leader()).await;
    three.propose(command(1)).await;
    three.converged().await;
    for id in 1..=3 {
        three.kill(id).await;
    }
    // The second node cannot be elected again.
    three.peers.cut(second, first, true);
    for id in [first, second] {
        three.disks[id as usize - 1] = older[id as usize - 1].clone();
        three.start(config(id)).await;
    }
    // Some of the new leader's entries have the same terms and indexes as earlier ones.
    for _ in 0..3 {
        three.propose(Bytes::from_static(b"other")).await;
    }
    three.start(config(third)).await;
    wait(|| !three.fatals.texts().is_empty()).await;
}
