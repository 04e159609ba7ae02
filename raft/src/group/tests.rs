//! Groups of one and of three members with a toy state machine: a list of commands and their
//! running hash.

mod full_disk;
mod older;
mod readers;
mod slow_disk;
mod slow_links;

use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard};

use host::Disk;
use host::sim::{CrashStyle, SimDisk};

use super::*;
use crate::peers::{LocalPeers, NoPeers};
use crate::wal::WalConfig;
use crate::{Committed, ENV_GROUP, GroupClass, SnapshotWriter};

/// The commands that a [`Toy`] has applied; shared with the test.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Applied {
    commands: Vec<Bytes>,
    hash: u64,
    runs: usize,
}

impl Applied {
    fn push(&mut self, command: &Bytes) {
        for byte in command {
            self.hash = (self.hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
        self.commands.push(command.clone());
    }
}

#[derive(Clone, Default)]
pub(crate) struct Toy {
    applied: Arc<Mutex<Applied>>,
    /// How often it was asked for its size.
    measured: Arc<AtomicU64>,
}

impl Toy {
    fn lock(&self) -> MutexGuard<'_, Applied> {
        self.applied.lock().unwrap()
    }

    fn hash(&self) -> u64 {
        self.lock().hash
    }

    fn len(&self) -> usize {
        self.lock().commands.len()
    }
}

impl SnapshotWriter for Vec<Bytes> {
    fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        for command in self {
            out.write_all(&(command.len() as u64).to_le_bytes())?;
            out.write_all(command)?;
        }
        Ok(())
    }
}

impl StateMachine for Toy {
    type Response = u64;

    fn apply(&mut self, run: &[Committed]) -> Vec<u64> {
        let mut applied = self.lock();
        applied.runs += 1;
        run.iter()
            .map(|command| {
                assert_ne!(&command.payload[..], b"panic");
                applied.push(&command.payload);
                applied.hash
            })
            .collect()
    }

    fn snapshot(&self) -> Box<dyn SnapshotWriter> {
        Box::new(self.lock().commands.clone())
    }

    fn snapshot_bytes(&self) -> u64 {
        self.measured.fetch_add(1, Ordering::SeqCst);
        let applied = self.lock();
        applied.commands.iter().map(|c| c.len() as u64 + 8).sum()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> io::Result<()> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        let mut rest = &bytes[..];
        let mut applied = Applied::default();
        while let Some((len, after)) = rest.split_first_chunk::<8>() {
            let (command, after) = after.split_at(u64::from_le_bytes(*len) as usize);
            applied.push(&Bytes::copy_from_slice(command));
            rest = after;
        }
        *self.lock() = applied;
        Ok(())
    }
}

/// Counts what was reported as fatal.
#[derive(Clone, Default)]
struct Fatals {
    texts: Arc<Mutex<Vec<String>>>,
}

impl Fatals {
    fn hook(&self) -> FatalHook {
        let texts = self.texts.clone();
        Arc::new(move |error| texts.lock().unwrap().push(error.to_string()))
    }

    fn texts(&self) -> Vec<String> {
        self.texts.lock().unwrap().clone()
    }
}

pub(crate) struct Node {
    pub group: RaftGroup<Toy>,
    toy: Toy,
    wal: Arc<Wal>,
}

fn host_on(disk: &SimDisk) -> Host {
    Host {
        disk: Arc::new(disk.clone()),
        ..Host::real()
    }
}

fn small_wal() -> WalConfig {
    WalConfig {
        segment_bytes: 256 << 10,
        free_bytes_min: 0,
        ..WalConfig::new("/data/wal")
    }
}

pub(crate) fn config(node: u64) -> GroupConfig {
    let dir = PathBuf::from("/data/snapshots/env");
    GroupConfig {
        log_keep_bytes: 0,
        ..GroupConfig::new(ENV_GROUP, node, GroupClass::Env, dir)
    }
}

async fn start(
    disk: &SimDisk,
    config: GroupConfig,
    peers: Arc<dyn Peers>,
    fatals: &Fatals,
) -> Result<Node, GroupError> {
    let host = host_on(disk);
    let wal = Wal::open(&host, small_wal(), fatals.hook()).unwrap();
    let toy = Toy::default();
    let group = RaftGroup::start(
        config,
        &host,
        wal.clone(),
        toy.clone(),
        peers,
        fatals.hook(),
    )
    .await?;
    Ok(Node { group, toy, wal })
}

pub(crate) async fn alone(disk: &SimDisk, config: GroupConfig) -> Node {
    let node = start(disk, config, Arc::new(NoPeers), &Fatals::default())
        .await
        .unwrap();
    node.group.found_alone("here").await.unwrap();
    node
}

impl Node {
    pub async fn stop(self) {
        self.group.shutdown().await;
        self.wal.close();
    }
}

fn command(i: u64) -> Bytes {
    Bytes::from(format!("command {i}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_voter_keeps_what_it_acknowledged() {
    let disk = SimDisk::new(1);
    let mut terms = Vec::new();
    for life in 0..4u64 {
        let node = alone(&disk, config(1)).await;
        node.group.read_index().await.unwrap();
        assert_eq!(node.toy.len() as u64, life * 10, "life {life}");
        for i in 0..10 {
            let done = node.group.propose(command(life * 10 + i)).await.unwrap();
            assert_eq!(done.response, node.toy.hash());
        }
        assert!(node.group.is_leader() && node.group.leader() == Some(1));
        terms.push(node.group.term());
        node.stop().await;
        disk.crash(CrashStyle::PowerInOrder);
    }
    assert!(
        terms.is_sorted_by(|a, b| a < b),
        "a restarted leader is elected again: {terms:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_metrics_of_a_group_end_with_it() {
    let group = GroupId(7_777);
    let config = GroupConfig { group, ..config(1) };
    let node = alone(&SimDisk::new(1), config).await;
    let label = "{group=\"7777\"}";
    let shown = || host::metrics::render().matches(label).count();
    wait(|| shown() == 4).await;
    node.stop().await;
    wait(|| shown() == 0).await;
}

/// A process closes its log when it ends. A group that still has something to write then reports
/// nothing fatal.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_was_closed_is_no_fault_of_a_group() {
    let fatals = Fatals::default();
    let node = start(&SimDisk::new(1), config(1), Arc::new(NoPeers), &fatals)
        .await
        .unwrap();
    node.group.found_alone("here").await.unwrap();
    node.group.propose(command(0)).await.unwrap();
    node.wal.close();
    assert!(node.group.propose(command(1)).await.is_err());
    let mut status = node.group.status();
    while status.changed().await.is_ok() {}
    assert_eq!(fatals.texts(), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_are_answered_in_order_and_applied_in_runs() {
    let disk = SimDisk::new(1);
    let node = alone(&disk, config(1)).await;
    let results = node
        .group
        .propose_all((0..500).map(command).collect())
        .await
        .unwrap();
    let mut expected = Applied::default();
    let mut last = None;
    for (i, result) in results.into_iter().enumerate() {
        let done = result.unwrap();
        expected.push(&command(i as u64));
        assert_eq!(done.response, expected.hash);
        assert!(last < Some(done.pos));
        last = Some(done.pos);
    }
    assert!(node.toy.lock().runs < 100, "{} runs", node.toy.lock().runs);
    let too_large = Bytes::from(vec![0; node.group.payload_bytes_max() + 1]);
    assert!(matches!(
        node.group.propose(too_large).await,
        Err(ProposeError::TooLarge { .. })
    ));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_and_the_rest_of_the_log_give_the_same_state() {
    let disk = SimDisk::new(1);
    let config = GroupConfig {
        snapshot_log_bytes: 20_000,
        ..config(1)
    };
    let node = alone(&disk, config.clone()).await;
    let body = vec![7; 500];
    let mut expected = Applied::default();
    for i in 0..400u64 {
        let command = Bytes::from([&i.to_le_bytes()[..], &body].concat());
        expected.push(&command);
        node.group.propose(command).await.unwrap();
    }
    // By bytes: 400 commands of 508 bytes make about ten snapshots, the log below them goes.
    wait(|| {
        node.wal
            .state(ENV_GROUP)
            .purged
            .is_some_and(|p| p.index > 300)
    })
    .await;
    let snapshot = node.group.snapshot_last().unwrap();
    assert!(
        snapshot.index > 300 && snapshot.index <= 401,
        "{snapshot:?}"
    );
    wait(|| node.wal.segments() <= 2).await;
    node.stop().await;
    disk.crash(CrashStyle::Kill);
    let node = alone(&disk, config).await;
    node.group.read_index().await.unwrap();
    assert_eq!(node.toy.hash(), expected.hash);
    assert_eq!(node.toy.len(), 400);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_log_or_snapshot_is_refused() {
    let disk = SimDisk::new(1);
    let node = alone(&disk, config(1)).await;
    node.group.propose(command(1)).await.unwrap();
    node.group.trigger_snapshot().await.unwrap();
    wait(|| node.wal.state(ENV_GROUP).purged.is_some()).await;
    node.stop().await;

    let no_log = disk.fork(1);
    for name in no_log.list(&PathBuf::from("/data/wal")).unwrap() {
        no_log
            .remove(&PathBuf::from("/data/wal").join(name))
            .unwrap();
    }
    let error = start(&no_log, config(1), Arc::new(NoPeers), &Fatals::default())
        .await
        .err()
        .unwrap();
    assert!(
        matches!(error, GroupError::LogMissing { group: 0, .. }),
        "{error}"
    );

    let no_snapshot = disk.fork(1);
    let dir = config(1).snapshot_dir;
    for name in no_snapshot.list(&dir).unwrap() {
        no_snapshot.remove(&dir.join(name)).unwrap();
    }
    let error = start(
        &no_snapshot,
        config(1),
        Arc::new(NoPeers),
        &Fatals::default(),
    )
    .await
    .err()
    .unwrap();
    assert!(
        matches!(error, GroupError::SnapshotMissing { group: 0, .. }),
        "{error}"
    );

    let name = disk.list(&dir).unwrap().pop().unwrap();
    disk.flip(&dir.join(name), 60, 1).unwrap();
    let error = start(&disk, config(1), Arc::new(NoPeers), &Fatals::default())
        .await
        .err()
        .unwrap();
    assert!(
        error.to_string().contains(".snap is damaged at byte"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_sync_or_apply_is_fatal_and_acknowledges_nothing() {
    let disk = SimDisk::new(1);
    let fatals = Fatals::default();
    let node = start(&disk, config(1), Arc::new(NoPeers), &fatals)
        .await
        .unwrap();
    node.group.found_alone("here").await.unwrap();
    node.group.propose(command(1)).await.unwrap();
    disk.set_faults(host::sim::Faults {
        syncs_until_error: Some(0),
        ..Default::default()
    });
    let error = node.group.propose(command(2)).await.unwrap_err();
    assert!(matches!(error, ProposeError::Unknown { .. }), "{error}");
    wait(|| {
        fatals
            .texts()
            .iter()
            .any(|t| t.contains("cannot sync log file"))
    })
    .await;
    node.stop().await;

    disk.crash(CrashStyle::PowerInOrder);
    let fatals = Fatals::default();
    let node = start(&disk, config(1), Arc::new(NoPeers), &fatals)
        .await
        .unwrap();
    node.group.read_index().await.unwrap();
    assert_eq!(node.toy.len(), 1);
    let error = node
        .group
        .propose(Bytes::from_static(b"panic"))
        .await
        .unwrap_err();
    assert!(matches!(error, ProposeError::Unknown { .. }), "{error}");
    wait(|| {
        fatals
            .texts()
            .iter()
            .any(|t| t.contains("the state machine failed at entry"))
    })
    .await;
    node.stop().await;
}

/// Counts the messages between members.
#[derive(Default)]
struct Sent {
    /// Size of the largest AppendEntries.
    append_bytes_most: AtomicU64,
    /// AppendEntries that brought any.
    appends: AtomicU64,
    heartbeats: AtomicU64,
    snapshot_pieces: AtomicU64,
    /// Entries in all appends.
    entries: AtomicU64,
    /// Appends that were sent while others were in flight.
    pipelined: AtomicU64,
}

/// Notes what is sent, and passes it over the links.
struct Noted {
    links: Arc<slow_links::Links>,
    peers: Arc<dyn Peers>,
    sent: Arc<Sent>,
}

impl Peers for Noted {
    fn call(
        &self,
        to: u64,
        member: &Member,
        group: GroupId,
        kind: RpcKind,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let mut has_entries = false;
        if let RpcKind::AppendEntries | RpcKind::AppendNext = kind {
            let bytes = body.len() as u64;
            self.sent
                .append_bytes_most
                .fetch_max(bytes, Ordering::Relaxed);
            let request = crate::rpc::decode_append(&body).expect("a request of ours");
            has_entries = !request.entries.is_empty();
            let brings = u64::from(has_entries);
            self.sent
                .entries
                .fetch_add(request.entries.len() as u64, Ordering::Relaxed);
            self.sent
                .pipelined
                .fetch_add(u64::from(kind == RpcKind::AppendNext), Ordering::Relaxed);
            self.sent.appends.fetch_add(brings, Ordering::Relaxed);
            self.sent
                .heartbeats
                .fetch_add(1 - brings, Ordering::Relaxed);
        }
        if kind == RpcKind::Snapshot {
            self.sent.snapshot_pieces.fetch_add(1, Ordering::Relaxed);
        }
        let call = self.peers.call(to, member, group, kind, body, timeout);
        self.links.carry(call, has_entries)
    }

    fn send(&self, to: u64, group: GroupId, kind: RpcKind, body: Bytes) {
        self.peers.send(to, group, kind, body);
    }

    fn accept_pipelining(&self) -> bool {
        self.links.accept_pipelining()
    }

    fn round_trip(&self, _to: u64) -> Duration {
        self.links.round_trip()
    }
}

/// Three members in one process.
struct Three {
    peers: LocalPeers,
    links: Arc<slow_links::Links>,
    sent: Arc<Sent>,
    disks: Vec<SimDisk>,
    nodes: BTreeMap<u64, Node>,
    fatals: Fatals,
}

impl Three {
    async fn new(config: impl Fn(u64) -> GroupConfig) -> Three {
        let disks = (0..3).map(SimDisk::new).collect();
        let mut three = Three {
            peers: LocalPeers::new(),
            links: Arc::default(),
            sent: Arc::default(),
            disks,
            nodes: BTreeMap::new(),
            fatals: Fatals::default(),
        };
        for id in 1..=3 {
            three.start(config(id)).await;
        }
        let members = (1..=3)
            .map(|id| {
                (
                    id,
                    Member {
                        addr: format!("node {id}"),
                    },
                )
            })
            .collect();
        three.nodes[&1].group.found(members).await.unwrap();
        three
    }

    async fn start(&mut self, config: GroupConfig) {
        let id = config.node;
        let disk = &self.disks[id as usize - 1];
        let peers = Arc::new(Noted {
            peers: self.peers.of(id),
            links: self.links.clone(),
            sent: self.sent.clone(),
        });
        let node = start(disk, config, peers, &self.fatals).await.unwrap();
        self.peers.join(id, ENV_GROUP, node.group.responder());
        self.nodes.insert(id, node);
    }

    async fn kill(&mut self, id: u64) {
        self.peers.leave(id, ENV_GROUP);
        self.nodes.remove(&id).unwrap().stop().await;
        self.disks[id as usize - 1].crash(CrashStyle::PowerInOrder);
    }

    fn isolate(&self, id: u64, cut: bool) {
        for other in 1..=3 {
            self.peers.cut(id, other, cut);
            self.peers.cut(other, id, cut);
        }
    }

    /// The leader, once a quorum has confirmed it.
    async fn leader(&self) -> u64 {
        let deadline = std::time::Instant::now() + Duration::from_secs(20);
        loop {
            for (id, node) in &self.nodes {
                if node.group.is_leader() && node.group.read_index().await.is_ok() {
                    return *id;
                }
            }
            if std::time::Instant::now() > deadline {
                let known = self.nodes.iter();
                let known = known.map(|(id, node)| {
                    let status = node.group.status().borrow().clone();
                    (id, status.term, status.leader, node.group.progress())
                });
                panic!("no leader: {:?}", known.collect::<Vec<_>>());
            }
            tokio::task::yield_now().await;
        }
    }

    async fn propose(&self, payload: Bytes) -> u64 {
        loop {
            let leader = self.leader().await;
            if self.nodes[&leader]
                .group
                .propose(payload.clone())
                .await
                .is_ok()
            {
                return leader;
            }
        }
    }

    /// Waits until all members have applied the same.
    async fn converged(&self) {
        let same = || {
            let hashes: BTreeSet<u64> = self.nodes.values().map(|n| n.toy.hash()).collect();
            hashes.len() == 1
        };
        wait(same).await;
    }
}

/// A member that is not this one.
fn other(id: u64) -> u64 {
    id % 3 + 1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_survive_their_leader_and_catch_up_by_log_and_by_snapshot() {
    let config = |id| GroupConfig {
        snapshot_log_bytes: 500_000,
        ..config(id)
    };
    let mut three = Three::new(config).await;
    let first = three.propose(command(0)).await;
    three.converged().await;
    three.kill(first).await;
    let second = three.propose(command(1)).await;
    assert_ne!(first, second);
    // Timing decides where snapshots are cut. One that has 50 entries fills more than two pieces.
    let has_purged = |node: &Node| {
        node.wal
            .state(ENV_GROUP)
            .purged
            .is_some_and(|p| p.index > 50)
    };
    let (body, mut large) = (Bytes::from(vec![1; 60_000]), 0);
    while !three.nodes.values().all(has_purged) {
        assert!(large < 1000, "the log is not purged");
        three.propose(body.clone()).await;
        large += 1;
    }
    three.start(config(first)).await;
    three.converged().await;
    // The dead member lacked too much of the log, so it got a snapshot, in several pieces.
    wait(|| three.nodes[&first].group.snapshot_last().is_some()).await;
    let pieces = three.sent.snapshot_pieces.load(Ordering::Relaxed);
    assert!(pieces >= 3, "{pieces} pieces");
    three.propose(command(2)).await;
    three.converged().await;
    assert_eq!(three.nodes[&first].toy.len(), large + 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_cut_off_serves_no_read_and_acknowledges_no_write() {
    let three = Three::new(config).await;
    let old = three.propose(command(0)).await;
    three.isolate(old, true);
    let group = three.nodes[&old].group.clone();
    let read = tokio::time::timeout(Duration::from_secs(2), group.read_index()).await;
    assert!(!matches!(read, Ok(Ok(_))), "{read:?}");
    let lost = tokio::spawn(async move { group.propose(Bytes::from_static(b"lost")).await });
    let rest: Vec<u64> = three
        .nodes
        .keys()
        .copied()
        .filter(|id| *id != old)
        .collect();
    wait(|| rest.iter().any(|id| three.nodes[id].group.is_leader())).await;
    let new = three.propose(command(1)).await;
    assert!(rest.contains(&new));
    three.isolate(old, false);
    three.converged().await;
    assert!(matches!(
        lost.await.unwrap(),
        Err(ProposeError::Unknown { .. } | ProposeError::NotLeader { .. })
    ));
    assert_eq!(three.nodes[&old].toy.len(), 2);
    assert!(
        three.nodes[&old]
            .toy
            .lock()
            .commands
            .iter()
            .all(|c| &c[..] != b"lost")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_and_membership_move_on_request() {
    let three = Three::new(config).await;
    let old = three.propose(command(0)).await;
    let next = other(old);
    three.nodes[&old].group.transfer_leader(next).await.unwrap();
    wait(|| three.nodes[&next].group.is_leader()).await;
    three.nodes[&next].group.read_index().await.unwrap();
    let two: BTreeSet<u64> = [next, old].into();
    three.nodes[&next]
        .group
        .change_voters(two.clone())
        .await
        .unwrap();
    wait(|| three.nodes[&old].group.status().borrow().voters == two).await;
    assert_eq!(three.nodes[&next].group.status().borrow().members.len(), 3);
    three.propose(command(1)).await;
    three.converged().await;
}

/// From the change on, an absent voter counts against the quorum.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_voter_counts_once_it_has_the_log() {
    let three = Three::new(config).await;
    let leader = three.propose(command(0)).await;
    let group = three.nodes[&leader].group.clone();
    let lags = other(leader);
    let two: BTreeSet<u64> = (1..=3).filter(|id| *id != lags).collect();
    group.change_voters(two.clone()).await.unwrap();
    three.isolate(lags, true);
    group.propose(command(1)).await.unwrap();
    let change = {
        let group = group.clone();
        tokio::spawn(async move { group.change_voters([1, 2, 3].into()).await })
    };
    // This takes much longer than a change of the members does.
    for i in 2..50 {
        group.propose(command(i)).await.unwrap();
    }
    assert_eq!(group.status().borrow().voters, two);
    assert!(!change.is_finished());
    three.isolate(lags, false);
    change.await.unwrap().unwrap();
    assert_eq!(group.status().borrow().voters.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_lags_gets_the_log_in_pieces_that_arrive_in_time() {
    // All of the log stays.
    let three = Three::new(|id| GroupConfig {
        snapshot_log_bytes: 1 << 30,
        snapshot_log_bytes_max: 1 << 30,
        ..config(id)
    })
    .await;
    let leader = three.propose(command(0)).await;
    three.converged().await;
    let lags = other(leader);
    three.isolate(lags, true);
    let body = Bytes::from(vec![1; 5_000]);
    for _ in 0..400 {
        three.nodes[&leader]
            .group
            .propose(body.clone())
            .await
            .unwrap();
    }
    three.isolate(lags, false);
    three.converged().await;
    let most = three.sent.append_bytes_most.load(Ordering::Relaxed);
    assert!(
        (50_000..300_000).contains(&most),
        "{most} of 2,000,000 bytes"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_need_not_search_for_what_its_followers_have() {
    let three = Three::new(|id| GroupConfig {
        snapshot_log_bytes: 1 << 30,
        snapshot_log_bytes_max: 1 << 30,
        ..config(id)
    })
    .await;
    let old = three.propose(command(0)).await;
    let group = &three.nodes[&old].group;
    let many = (1..3_000).map(|i| group.propose(command(i)));
    for done in futures::future::join_all(many).await {
        done.unwrap();
    }
    three.converged().await;
    let before = three.sent.appends.load(Ordering::Relaxed);
    let new = other(old);
    group.transfer_leader(new).await.unwrap();
    wait(|| three.nodes[&new].group.is_leader()).await;
    three.nodes[&new].group.read_index().await.unwrap();
    // Each follower gets one append from the middle of the log, and one with the rest. openraft may
    // drop one and start again.
    let appends = three.sent.appends.load(Ordering::Relaxed) - before;
    assert!(appends <= 6, "{appends} appends");
}

/// Steps are counted for all groups of a class in this process: tests with groups of this class
/// take turns.
static CLUSTER_GROUPS: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// A node is in many groups, so what idle groups cost adds up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_at_rest_takes_few_steps() {
    let _turn = CLUSTER_GROUPS.lock().await;
    let class = GroupClass::Cluster;
    let three = Three::new(|id| GroupConfig {
        class,
        ..config(id)
    })
    .await;
    three.propose(command(0)).await;
    three.converged().await;
    let core = host::metrics::BusyMeter::named(class.core_task());
    let (steps, sent) = (core.steps(), three.sent.heartbeats.load(Ordering::Relaxed));
    let beats = || three.sent.heartbeats.load(Ordering::Relaxed) - sent;
    wait(|| beats() >= 40).await;
    let (steps, beats) = (core.steps() - steps, beats());
    // The leader is asked for a pair of heartbeats, a follower gets one, the leader gets its
    // answer: two and a half.
    assert!(steps <= 4 * beats, "{steps} steps for {beats} heartbeats");
}

/// Entries that only a deposed leader has are dropped, however many there are.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tail_of_a_deposed_leader_gives_way() {
    let three = Three::new(config).await;
    let old = three.propose(command(0)).await;
    three.converged().await;
    three.isolate(old, true);
    let group = three.nodes[&old].group.clone();
    let lost = tokio::spawn(async move {
        let tail = (0..500).map(|_| group.propose(Bytes::from_static(b"lost")));
        futures::future::join_all(tail).await
    });
    wait(|| three.nodes[&old].group.progress().last > Some(500)).await;
    let rest: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    wait(|| rest.iter().any(|id| three.nodes[id].group.is_leader())).await;
    let new = three.propose(command(1)).await;
    for i in 2..100 {
        three.nodes[&new].group.propose(command(i)).await.unwrap();
    }
    three.isolate(old, false);
    three.converged().await;
    assert!(lost.await.unwrap().iter().all(Result::is_err));
    // Whichever node leads next, all continue with the same log.
    three.nodes[&new].group.transfer_leader(old).await.ok();
    three.propose(command(100)).await;
    three.converged().await;
    let commands = three.nodes[&old].toy.lock().commands.clone();
    assert_eq!(commands, (0..=100).map(command).collect::<Vec<_>>());
}

/// A test that spins slows down snapshots, and the pause after one is a multiple of its duration.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Waits for a condition, with a deadline.
#[track_caller]
fn wait(condition: impl Fn() -> bool) -> impl Future<Output = ()> {
    let caller = std::panic::Location::caller();
    let deadline = std::time::Instant::now() + Duration::from_secs(30);
    async move {
        while !condition() {
            assert!(
                std::time::Instant::now() < deadline,
                "the condition at {caller} does not come true"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_goes_on_alone_after_the_majority_is_lost() {
    let mut three = Three::new(config).await;
    for i in 0..20 {
        three.propose(command(i)).await;
    }
    three.converged().await;
    for id in 1..=3 {
        three.kill(id).await;
    }
    let disk = three.disks[1].clone();
    let hook = Fatals::default().hook();
    let wal = Wal::open(&host_on(&disk), small_wal(), hook).unwrap();
    let remains = crate::remains(&wal, ENV_GROUP).unwrap();
    assert_eq!(remains.voters, BTreeSet::from([1, 2, 3]));
    let addr = "alone".to_owned();
    let pos = crate::force_single_voter(&wal, ENV_GROUP, 2, Member { addr })
        .await
        .unwrap();
    assert!(pos.term > remains.term && Some(pos.index - 1) == remains.last.map(|p| p.index));
    wal.close();
    let node = start(&disk, config(2), Arc::new(NoPeers), &Fatals::default())
        .await
        .unwrap();
    node.group.read_index().await.unwrap();
    assert_eq!(node.toy.len(), 20);
    assert_eq!(node.group.status().borrow().voters, BTreeSet::from([2]));
    node.group.propose(command(20)).await.unwrap();
    node.stop().await;
    // An empty disk has nothing to recover.
    let empty = Wal::open(
        &host_on(&SimDisk::new(9)),
        small_wal(),
        Fatals::default().hook(),
    );
    let addr = String::new();
    let refused = crate::force_single_voter(&empty.unwrap(), ENV_GROUP, 2, Member { addr }).await;
    assert!(refused.is_err());
}
