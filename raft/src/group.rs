//! This node's membership in one group.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::marker::PhantomData;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use fault_injection::Bug;
use futures::StreamExt;
use futures::future::Either;
use host::metrics::{IntCounterVec, IntGaugeVec, counter_vec, gauge_vec};
use host::{BoxFuture, Host, Instant};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::error::{ClientWriteError, Fatal, ForwardToLeader, InitializeError, RaftError};
use openraft::{Raft, ServerState};
use tokio::sync::{Notify, Semaphore, SemaphorePermit, watch};

use crate::error::{GroupError, ProposeError, ReadError};
use crate::learners::{InUse, usage};
use crate::machine::{ErasedStateMachine, LOW_DISK_SHARE, Machine, Shared, StateMachine};
use crate::network::Network;
use crate::peers::{PeerError, Peers, Responder, RpcKind};
use crate::read_index::{Confirmer, Unconfirmed, VoterConfirmation};
use crate::server::Server;
use crate::snapshot::SnapshotDir;
use crate::store::GroupStore;
use crate::types::{Member, Payload, Response, Types, log_pos};
use crate::wal::{LogPos, Wal};
use crate::{
    FatalHook, GroupConfig, GroupId, committed, disk_check, election, readmit, runtime, slow_leader,
};

/// Unit of the limit on proposals in flight.
const PERMIT_BYTES: usize = 1024;
/// On a full disk, a snapshot is taken only if it frees at least `1 / RELIEF_SHARE` of its own
/// size.
const RELIEF_SHARE: u64 = 64;
/// A member that lacks at most this many entries counts as caught up: under load some are always in
/// flight.
pub(crate) const LAG_ENTRIES_MAX: u64 = 256;
/// Pause between attempts while the group has no leader.
const LEADER_RETRY: Duration = Duration::from_millis(2);
/// How long a new learner has to hear of the change before it is removed.
const LEARNER_KNOWS_WITHIN: Duration = Duration::from_secs(2);

/// Leader, term and members of a group, as this node sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// The highest term seen.
    pub term: u64,
    /// The leader of that term, if known.
    pub leader: Option<u64>,
    /// Whether this node leads, as far as it knows. That is not enough for reads, see
    /// [`RaftGroup::read_index`].
    pub is_leader: bool,
    pub voters: BTreeSet<u64>,
    /// The voters are being changed: both the old and the new ones have to agree (joint consensus).
    pub joint: bool,
    /// All members, learners included.
    pub members: BTreeMap<u64, Member>,
}

/// Indexes that this node has reached in a group. Only hints: they are not updated together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Index of the last entry in the log.
    pub last: Option<u64>,
    /// Index of the last entry that is known to be committed.
    pub committed: Option<u64>,
    pub applied: Option<u64>,
}

/// A proposal that was committed and applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proposed<R> {
    /// The proposal's position in the log.
    pub pos: LogPos,
    pub response: R,
}

/// A member of a group. Clones share it. It runs until [`RaftGroup::shutdown`], even if all handles
/// are dropped.
pub struct RaftGroup<SM: StateMachine> {
    inner: Arc<Inner>,
    types: PhantomData<fn() -> SM>,
}

impl<SM: StateMachine> Clone for RaftGroup<SM> {
    fn clone(&self) -> Self {
        RaftGroup {
            inner: self.inner.clone(),
            types: PhantomData,
        }
    }
}

struct Inner {
    shared: Arc<Shared>,
    wal: Arc<Wal>,
    raft: Raft<Types, Machine>,
    server: Arc<Server>,
    status: watch::Receiver<GroupStatus>,
    inflight: Semaphore,
    stop: Arc<Notify>,
    confirmer: Confirmer,
}

impl<SM: StateMachine> RaftGroup<SM> {
    /// Starts this node's membership: restores the newest snapshot into `state`, replays what is
    /// known to be committed, and stands for election at once if there is no other voter. If the
    /// group was never founded, waits for [`RaftGroup::found`] or for a leader that adds this node.
    ///
    /// Errors: the snapshot or the log is damaged or missing; the settings are wrong.
    pub async fn start(
        config: GroupConfig,
        host: &Host,
        wal: Arc<Wal>,
        state: SM,
        peers: Arc<dyn Peers>,
        fatal: FatalHook,
    ) -> Result<RaftGroup<SM>, GroupError> {
        let inner = Inner::start(config, host, wal, Box::new(state), peers, fatal).await?;
        Ok(RaftGroup {
            inner,
            types: PhantomData,
        })
    }

    /// Founds the group with `members` as its voters, this node among them. Does nothing if the
    /// group exists already.
    pub async fn found(&self, members: BTreeMap<u64, Member>) -> Result<(), GroupError> {
        match self.inner.raft.initialize(members).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {
                self.inner.elect_if_alone().await
            }
            Err(RaftError::APIError(error)) => Err(self.inner.refused(&error)),
            Err(RaftError::Fatal(fatal)) => Err(stopped(self.inner.group(), &fatal)),
        }
    }

    /// Founds the group with this node as its only voter.
    pub async fn found_alone(&self, addr: &str) -> Result<(), GroupError> {
        let member = Member {
            addr: addr.to_owned(),
        };
        self.found(BTreeMap::from([(self.inner.shared.config.node, member)]))
            .await
    }

    /// Adds a learner, which then catches up. Leader only.
    pub async fn add_learner(&self, node: u64, member: Member) -> Result<(), GroupError> {
        let added = self.inner.raft.add_learner(node, member, false).await;
        added.map(drop).map_err(|e| self.inner.refused(&e))
    }

    /// Makes `voters` the voters of the group. They must be members already; all other voters
    /// become learners. Waits first until new voters have caught up with the log, because from the
    /// change on an absent voter counts against the quorum. Leader only, one change at a time.
    pub async fn change_voters(&self, voters: BTreeSet<u64>) -> Result<(), GroupError> {
        let before = self.inner.status.borrow().voters.clone();
        let last = self.progress().last;
        let mut metrics = self.inner.raft.metrics();
        let has_log = |node: &u64| {
            self.hurry(*node);
            self.matched(*node) >= last
        };
        while !voters.difference(&before).all(has_log) {
            if !self.is_leader() || metrics.changed().await.is_err() {
                return Err(self.inner.refused(&"this node no longer leads the group"));
            }
        }
        let changed = self.inner.raft.change_membership(voters, true).await;
        changed.map(drop).map_err(|e| self.inner.refused(&e))
    }

    /// Removes a learner. Leader only, one change at a time. First waits until the node knows that
    /// it is a learner, unless it does not answer: a removed node gets no more messages.
    pub async fn remove_member(&self, node: u64) -> Result<(), GroupError> {
        let mut metrics = self.inner.raft.metrics();
        let knows = async {
            while self.is_leader() && self.matched(node) < self.members_since() {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            () = knows => {}
            () = self.inner.shared.host.clock.sleep(LEARNER_KNOWS_WITHIN) => {}
        }
        let nodes = openraft::ChangeMembers::RemoveNodes(BTreeSet::from([node]));
        let changed = self.inner.raft.change_membership(nodes, true).await;
        changed.map(drop).map_err(|e| self.inner.refused(&e))
    }

    /// Proposes a command and waits until it is applied here. Leader only.
    ///
    /// During an election this waits for the new leader, at most [`RaftGroup::leader_wait`].
    /// The bytes are shared with the log, not copied.
    pub async fn propose(&self, payload: Bytes) -> Result<Proposed<SM::Response>, ProposeError> {
        let inner = &self.inner;
        inner.check_size(&payload)?;
        let _permit = inner.permit(payload.len()).await?;
        let deadline = inner.leader_deadline();
        loop {
            if inner.lacks_quorum() {
                inner
                    .retry_write(ForwardToLeader::empty().into(), deadline)
                    .await?;
                continue;
            }
            match inner.raft.client_write(Payload(payload.clone())).await {
                Ok(done) => return proposed(log_pos(&done.log_id), done.data),
                Err(RaftError::Fatal(fatal)) => return Err(unknown(&fatal)),
                Err(RaftError::APIError(error)) => inner.retry_write(error, deadline).await?,
            }
        }
    }

    /// Proposes several commands, for adjacent positions in the log if possible. Returns the
    /// results in order; some may fail and others not.
    pub async fn propose_all(
        &self,
        payloads: Vec<Bytes>,
    ) -> Result<Vec<Result<Proposed<SM::Response>, ProposeError>>, ProposeError> {
        let inner = &self.inner;
        payloads
            .iter()
            .try_for_each(|payload| inner.check_size(payload))?;
        let _permit = inner.permit(payloads.iter().map(Bytes::len).sum()).await?;
        inner.await_leader().await?;
        let sent = inner
            .raft
            .client_write_many(payloads.into_iter().map(Payload), Default::default())
            .await;
        let results = sent.map_err(|fatal| unknown(&fatal))?;
        let results = results.map(|result| match result {
            Ok(Ok(done)) => proposed(log_pos(&done.log_id), done.response),
            Ok(Err(error)) => Err(write_error(error)),
            Err(fatal) => Err(unknown(&fatal)),
        });
        Ok(results.collect().await)
    }

    /// Confirms with a quorum that this node leads, and waits until everything committed before
    /// this call began is applied here: a read of the state is then linearizable. Never relies on a
    /// lease. Returns the read's log position.
    pub async fn read_index(&self) -> Result<LogPos, ReadError> {
        self.read_index_with(None).await
    }

    /// Like [`RaftGroup::read_index`], for a read on this node that another member has requested.
    /// `witness`: as in [`RaftGroup::read_position`].
    pub async fn read_index_with(
        &self,
        witness: Option<VoterConfirmation>,
    ) -> Result<LogPos, ReadError> {
        let pos = self.confirmed_position(witness).await?;
        self.wait_applied(pos.index).await?;
        Ok(pos)
    }

    /// Whether this node is the only voter, leads, and has applied all entries of earlier leaders.
    /// Then it has applied every entry whose response any proposer has got.
    pub fn leads_alone(&self) -> bool {
        let Some(pos) = self.inner.confirmer.confirm_alone() else {
            return false;
        };
        let applied = *self.inner.shared.applied.borrow();
        applied.is_some_and(|applied| applied.term == pos.term)
    }

    /// Whether [`RaftGroup::read_index`] would return at once: this node is the only voter, leads,
    /// and has applied what is committed.
    pub fn is_readable_alone(&self) -> bool {
        let Some(pos) = self.inner.confirmer.confirm_alone() else {
            return false;
        };
        let applied = *self.inner.shared.applied.borrow();
        applied.is_some_and(|applied| applied.index >= pos.index)
    }

    /// Tells the followers at once that the entry at `index` is committed: a follower waits for it.
    pub fn announce_commit(&self, index: u64) {
        self.inner.shared.commit_delay.wants(index);
    }

    /// The highest term in which this node has voted or followed a leader, for a
    /// [`VoterConfirmation`]. 0 while this node may not vote.
    pub fn voted_term(&self) -> u64 {
        let shared = &self.inner.shared;
        if shared.disk_check.may_vote(&self.inner.wal, shared) {
            shared.read_index.term()
        } else {
            0
        }
    }

    /// From now on this node asks the other voters whether its disk was set back, and votes only
    /// once they have answered. All members must support the request.
    pub fn check_disks(&self) {
        let disk_check = &self.inner.shared.disk_check;
        if !disk_check.open.swap(true, Ordering::SeqCst) {
            disk_check.opened.notify_one();
        }
    }

    /// Like [`RaftGroup::read_index`], but does not wait for the position to be applied: for a read
    /// on another member, which waits there. `witness`: that member's own confirmation of this
    /// leader, which saves a request to it.
    pub async fn read_position(
        &self,
        witness: Option<VoterConfirmation>,
    ) -> Result<LogPos, ReadError> {
        let pos = self.confirmed_position(witness).await?;
        if witness.is_some() {
            self.announce_commit(pos.index);
        }
        Ok(pos)
    }

    /// Like [`RaftGroup::read_position`], for a member that [asks the voters](RaftGroup::ask_voters)
    /// itself. `None` if this node does not lead.
    pub fn claim(&self) -> Option<crate::Claim> {
        self.note_read();
        let claim = self.inner.confirmer.claim()?;
        self.announce_commit(claim.index);
        Some(claim)
    }

    /// The answers of the voters besides this node and `leader`, as they arrive. The requests leave
    /// when the stream is first polled.
    pub fn ask_voters(
        &self,
        leader: u64,
    ) -> impl futures::Stream<Item = VoterConfirmation> + Unpin {
        self.inner.confirmer.ask_voters(leader)
    }

    fn note_read(&self) -> host::Instant {
        let now = self.inner.shared.host.clock.now();
        (self.inner.shared.read_nanos).store(now.as_nanos(), Ordering::SeqCst);
        now
    }

    async fn confirmed_position(
        &self,
        witness: Option<VoterConfirmation>,
    ) -> Result<LogPos, ReadError> {
        let (inner, now) = (&self.inner, self.note_read());
        if Bug::ReadWithoutQuorum.is_active()
            && self.is_leader()
            && let Some(pos) = *inner.shared.applied.borrow()
        {
            return Ok(pos);
        }
        loop {
            match inner.confirmer.confirm(witness).await {
                Ok(pos) => return Ok(pos),
                Err(why) => inner.may_retry_read(why, now)?,
            }
            inner.shared.host.clock.sleep(LEADER_RETRY).await;
        }
    }

    /// Waits until the entry with `index` is applied here.
    pub async fn wait_applied(&self, index: u64) -> Result<(), ReadError> {
        let mut applied = self.inner.shared.applied.subscribe();
        let reached = applied.wait_for(|pos| pos.is_some_and(|pos| pos.index >= index));
        let closed = || ReadError::Closed {
            reason: "shut down".to_owned(),
        };
        let mut status = self.inner.status.clone();
        let ended = async move { while status.changed().await.is_ok() {} };
        match futures::future::select(pin!(reached), pin!(ended)).await {
            Either::Left((reached, _)) => reached.map(drop).map_err(|_| closed()),
            Either::Right(_) => Err(closed()),
        }
    }

    /// The last entry applied here, and its changes.
    pub fn applied(&self) -> watch::Receiver<Option<LogPos>> {
        self.inner.shared.applied.subscribe()
    }

    /// The last, committed and applied entries of this node.
    pub fn progress(&self) -> Progress {
        let metrics = self.inner.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        Progress {
            last: metrics.last_log.map(|id| id.index),
            committed: metrics.cluster_committed.map(|id| id.index),
            applied: metrics.last_applied.map(|id| id.index),
        }
    }

    /// The group's status, and its changes.
    pub fn status(&self) -> watch::Receiver<GroupStatus> {
        self.inner.status.clone()
    }

    /// The leader, if known.
    pub fn leader(&self) -> Option<u64> {
        self.inner.status.borrow().leader
    }

    /// The highest term seen.
    pub fn term(&self) -> u64 {
        self.inner.status.borrow().term
    }

    /// Whether this node leads, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.inner.status.borrow().is_leader
    }

    /// Whether the disk is too full for commands that add data, see [`Wal::disk_low`].
    pub fn disk_low(&self) -> bool {
        self.inner.wal.disk_low()
    }

    /// The largest command that can be proposed, in bytes.
    pub fn payload_bytes_max(&self) -> usize {
        self.inner.wal.config().entry_bytes_max()
    }

    /// Asks `node`, a voter, to take over the leadership. Returns once the request is on its way.
    pub async fn transfer_leader(&self, node: u64) -> Result<(), GroupError> {
        let sent = self.inner.raft.trigger().transfer_leader(node).await;
        sent.map_err(|fatal| stopped(self.inner.group(), &fatal))
    }

    /// Whether this node leads, as far as it knows, and a quorum has confirmed that within about an
    /// election timeout. A hint, for deciding when to give up.
    pub fn has_quorum(&self) -> bool {
        let shared = &self.inner.shared;
        self.is_leader() && shared.has_heard_quorum(shared.timeouts.check_quorum())
    }

    /// How long a request should wait for a leader: long enough for two elections on this network.
    pub fn leader_wait(&self) -> Duration {
        self.inner.shared.timeouts.leader_wait()
    }

    /// The round trip to the leader or, on the leader, to a majority of the voters.
    pub fn round_trip(&self) -> Duration {
        self.inner.shared.timeouts.round_trip()
    }

    /// The configured election timeouts.
    pub fn election(&self) -> crate::Election {
        self.inner.shared.config.election
    }

    /// For how long the log has been waiting for its current write or sync.
    pub fn disk_wait(&self) -> Duration {
        self.inner.wal.disk_wait()
    }

    /// The other voter that has most of the log, as far as this node knows while it leads.
    pub fn most_caught_up(&self) -> Option<u64> {
        slow_leader::most_caught_up(&self.inner.raft)
    }

    /// Whether a member has caught up with the log, but for entries in flight. Known only while
    /// this node leads.
    pub fn is_level(&self, node: u64) -> bool {
        let last = self.progress().last.unwrap_or(0);
        let matched = self.matched(node);
        let is_level = matched.is_some_and(|matched| matched + LAG_ENTRIES_MAX >= last);
        if !is_level {
            // A batch for an idle learner may have more entries than that.
            self.hurry(node);
        }
        is_level
    }

    /// Has a learner get each entry at once for a while.
    fn hurry(&self, node: u64) {
        let shared = &self.inner.shared;
        shared.learner_use.note(node, shared.host.clock.now());
    }

    /// Notes that somebody on this node needs new entries without delay. Otherwise a learner gets them
    /// in batches.
    pub fn note_use(&self) {
        usage::note_use(&self.inner.shared, &*self.inner.confirmer.peers);
    }

    /// The same for as long as the result lives.
    pub fn keep_in_use(&self) -> InUse {
        self.note_use();
        self.inner.shared.own_use.guard()
    }

    /// Index of the last entry that a member is known to have. Known only while this node leads.
    fn matched(&self, node: u64) -> Option<u64> {
        if node == self.inner.shared.config.node {
            return self.progress().last;
        }
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref()?.get(&node)?.as_ref()?;
        Some(matched.index())
    }

    /// Index of the entry that changed the membership last.
    fn members_since(&self) -> Option<u64> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let changed = metrics.membership_config.log_id().as_ref();
        changed.map(|id| id.index())
    }

    /// Members whose disks were set back to older copies, as far as this node knows. They must have
    /// no vote for as long as they are listed here.
    pub fn older_disks(&self) -> BTreeSet<u64> {
        self.inner.shared.disks.older()
    }

    /// Takes a snapshot now, and purges the log below it once the snapshot is durable.
    pub async fn trigger_snapshot(&self) -> Result<(), GroupError> {
        let sent = self.inner.raft.trigger().snapshot().await;
        sent.map_err(|fatal| stopped(self.inner.group(), &fatal))
    }

    /// Last entry in the newest durable snapshot.
    pub fn snapshot_last(&self) -> Option<LogPos> {
        *self.inner.shared.snapshot.borrow()
    }

    /// Resolves when a leader turns out to have different entries where this node has committed
    /// ones: the group has lost entries. From then on this member refuses the messages of such a
    /// leader.
    pub async fn has_lost_entries(&self) {
        let mut replaced = self.inner.shared.replaced.subscribe();
        // Cannot fail: the sender lives as long as this handle.
        let _ = replaced.wait_for(|replaced| *replaced).await;
    }

    /// Answers requests of the group's other members.
    pub fn responder(&self) -> Arc<dyn Responder> {
        self.inner.clone()
    }

    /// Stops this member. The log stays open.
    pub async fn shutdown(&self) {
        self.inner.shared.stopped.store(true, Ordering::Relaxed);
        self.inner.stop.notify_waiters();
        if let Err(error) = self.inner.raft.shutdown().await {
            tracing::warn!(group = self.inner.group(), %error, "raft's core task ended abnormally");
        }
    }
}

/// Removes the log and the snapshots of a group that no longer exists. This node's member must be
/// shut down, see [`RaftGroup::shutdown`].
///
/// Snapshots are removed first: after a crash in between, the group is still in the log
/// ([`Wal::groups`]), so that the caller knows to remove it again.
pub fn remove_group(
    host: &Host,
    wal: &Wal,
    group: GroupId,
    snapshot_dir: &Path,
) -> Result<(), GroupError> {
    SnapshotDir::remove_all(&*host.disk, snapshot_dir)?;
    wal.remove_group(group).map_err(|e| GroupError::Stopped {
        group: group.0,
        reason: e.to_string(),
    })
}

/// The log must reach down to the snapshot, or to the first entry if there is no snapshot.
fn check_log(shared: &Shared, wal: &Wal, snapshot: Option<LogPos>) -> Result<(), GroupError> {
    let group = shared.config.group.0;
    let state = wal.state(shared.config.group);
    match (snapshot, state.purged) {
        (Some(LogPos { index, .. }), _) if state.vote.is_none() => {
            Err(GroupError::LogMissing { group, index })
        }
        (snapshot, Some(purged)) if snapshot.is_none_or(|s| s.index < purged.index) => {
            Err(GroupError::SnapshotMissing {
                group,
                index: purged.index,
            })
        }
        (Some(_) | None, Some(_) | None) => Ok(()),
    }
}

fn stopped(group: u64, error: &dyn std::error::Error) -> GroupError {
    GroupError::Stopped {
        group,
        reason: error.to_string(),
    }
}

fn unknown(fatal: &Fatal<Types>) -> ProposeError {
    ProposeError::Unknown {
        reason: fatal.to_string(),
    }
}

fn proposed<R: 'static>(pos: LogPos, response: Response) -> Result<Proposed<R>, ProposeError> {
    match response.take() {
        Some(response) => Ok(Proposed { pos, response }),
        // Only if the handle's type differs from the state machine's: a bug of ours.
        None => Err(ProposeError::Unknown {
            reason: "the response has another type".to_owned(),
        }),
    }
}

fn write_error(error: ClientWriteError<Types>) -> ProposeError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => ProposeError::NotLeader {
            leader: forward.leader_id,
        },
        // The entry was in this node's log, so another leader may have committed it.
        other @ (ClientWriteError::LogEntryDiscarded(_)
        | ClientWriteError::ChangeMembershipError(_)
        | ClientWriteError::PreconditionFailed(_)) => ProposeError::Unknown {
            reason: other.to_string(),
        },
    }
}

impl Inner {
    /// Neither generic nor an `async fn`: else every crate that starts a group would compile all
    /// of openraft again.
    fn start(
        config: GroupConfig,
        host: &Host,
        wal: Arc<Wal>,
        state: Box<dyn ErasedStateMachine>,
        peers: Arc<dyn Peers>,
        fatal: FatalHook,
    ) -> BoxFuture<'_, Result<Arc<Inner>, GroupError>> {
        Box::pin(async move {
            let group = config.group.0;
            let raft_config = config.openraft().map_err(|e| GroupError::Config {
                group,
                reason: e.to_string(),
            })?;
            let shared = Arc::new(Shared::new(
                config,
                host.clone(),
                wal.snapshot_space(),
                fatal,
            )?);
            let machine = Machine::open(shared.clone(), state)?;
            check_log(&shared, &wal, *shared.snapshot.borrow())?;
            let store = GroupStore::new(wal.clone(), shared.clone());
            let network = Network {
                shared: shared.clone(),
                wal: wal.clone(),
                peers: peers.clone(),
            };
            let built = Raft::build(shared.config.node, raft_config, network, store, machine).await;
            let raft = built.map_err(|e| stopped(group, &e))?;
            runtime::starting(shared.config.class, || raft.run());
            let inner = Inner::new(shared, wal, raft, peers);
            inner.elect_if_alone().await?;
            Ok(inner)
        })
    }

    fn new(
        shared: Arc<Shared>,
        wal: Arc<Wal>,
        raft: Raft<Types, Machine>,
        peers: Arc<dyn Peers>,
    ) -> Arc<Inner> {
        let (status, watched) = watch::channel(current_status(&raft));
        shared.set_role(&status.borrow());
        let server = Arc::new(Server::new(
            shared.clone(),
            wal.clone(),
            raft.clone(),
            peers.clone(),
        ));
        let confirmer = Confirmer {
            shared: shared.clone(),
            raft: raft.clone(),
            peers,
        };
        let permits = shared.config.inflight_bytes_max as usize / PERMIT_BYTES;
        let inner = Arc::new(Inner {
            shared: shared.clone(),
            wal,
            raft,
            server,
            status: watched,
            inflight: Semaphore::new(permits.max(1)),
            stop: Arc::new(Notify::new()),
            confirmer,
        });
        // These tasks end with openraft's core task at the latest.
        let (raft, stop) = (inner.raft.clone(), inner.stop.clone());
        let wal = inner.wal.clone();
        let follow = follow_status(shared.clone(), wal, raft.clone(), status, stop.clone());
        shared.host.spawn.spawn("raft-status", Box::pin(follow));
        let disk_check = disk_check::run(
            shared.clone(),
            inner.wal.clone(),
            inner.confirmer.peers.clone(),
            inner.status.clone(),
        );
        let disk_check = until_stopped(stop.clone(), disk_check);
        shared
            .host
            .spawn
            .spawn("raft-disk_check", Box::pin(disk_check));
        let elections = election::keep_time(
            shared.clone(),
            inner.wal.clone(),
            raft.clone(),
            inner.confirmer.peers.clone(),
            inner.status.clone(),
        );
        let elections = until_stopped(stop.clone(), elections);
        shared
            .host
            .spawn
            .spawn("raft-elections", Box::pin(elections));
        let readmit = readmit::run(
            shared.clone(),
            inner.wal.clone(),
            raft.clone(),
            inner.status.clone(),
        );
        let readmit = until_stopped(stop.clone(), readmit);
        shared.host.spawn.spawn("raft-readmit", Box::pin(readmit));
        let committed = committed::persist_committed(shared.clone(), inner.wal.clone());
        let committed = until_stopped(stop.clone(), committed);
        shared
            .host
            .spawn
            .spawn("raft-committed", Box::pin(committed));
        let snapshots = drive_snapshots(shared.clone(), inner.wal.clone(), raft, stop);
        shared
            .host
            .spawn
            .spawn("raft-snapshots", Box::pin(snapshots));
        inner
    }

    fn group(&self) -> u64 {
        self.shared.config.group.0
    }

    fn refused(&self, error: &dyn std::fmt::Display) -> GroupError {
        GroupError::Refused {
            group: self.group(),
            reason: error.to_string(),
        }
    }

    /// Starts an election at once if this node is the only voter.
    async fn elect_if_alone(&self) -> Result<(), GroupError> {
        let node = self.shared.config.node;
        let alone = self.raft.with_raft_state(move |state| {
            let voters: Vec<u64> = state.membership_state.effective().voter_ids().collect();
            voters == [node] && state.server_state != ServerState::Leader
        });
        if alone.await.map_err(|fatal| stopped(self.group(), &fatal))? {
            let elected = self.raft.trigger().elect(false).await;
            elected.map_err(|fatal| stopped(self.group(), &fatal))?;
        }
        Ok(())
    }

    fn check_size(&self, payload: &Bytes) -> Result<(), ProposeError> {
        let (bytes, limit) = (payload.len(), self.wal.config().entry_bytes_max());
        if bytes > limit {
            Err(ProposeError::TooLarge { bytes, limit })
        } else {
            Ok(())
        }
    }

    async fn permit(&self, bytes: usize) -> Result<SemaphorePermit<'_>, ProposeError> {
        let most = self.shared.config.inflight_bytes_max as usize / PERMIT_BYTES;
        let permits = (bytes / PERMIT_BYTES + 1).min(most.max(1));
        let permits = u32::try_from(permits).unwrap_or(u32::MAX);
        self.inflight
            .acquire_many(permits)
            .await
            .map_err(|_| ProposeError::Closed)
    }

    fn leader_deadline(&self) -> Instant {
        self.shared.host.clock.now() + self.shared.timeouts.leader_wait()
    }

    /// Right after founding or an election openraft may not yet know that this node leads, and
    /// answers "not leader" without naming one. Nothing was proposed then, so trying again is safe.
    async fn retry_write(
        &self,
        error: ClientWriteError<Types>,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        match &error {
            ClientWriteError::ForwardToLeader(forward) if self.worth_waiting(forward, deadline) => {
                self.shared.host.clock.sleep(LEADER_RETRY).await;
                Ok(())
            }
            ClientWriteError::ForwardToLeader(_)
            | ClientWriteError::LogEntryDiscarded(_)
            | ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_) => Err(write_error(error)),
        }
    }

    /// Whether this node leads, but has not heard from a quorum lately. Proposals wait then: one
    /// that never enters the log has a definite outcome.
    fn lacks_quorum(&self) -> bool {
        !self
            .shared
            .has_heard_quorum(self.shared.timeouts.quorum_contact())
            && self.status.borrow().is_leader
    }

    /// Errors: a read that began at `begun` should not wait for this node any longer.
    fn may_retry_read(&self, why: Unconfirmed, begun: Instant) -> Result<(), ReadError> {
        let Shared {
            config,
            host,
            timeouts,
            stopped,
            ..
        } = &*self.shared;
        if stopped.load(Ordering::Relaxed) || self.status.has_changed().is_err() {
            let reason = "shut down".to_owned();
            return Err(ReadError::Closed { reason });
        }
        let waited = host.clock.now().since(begun);
        let lacks_quorum = why == Unconfirmed::NoQuorum || self.lacks_quorum();
        let GroupStatus {
            leader, is_leader, ..
        } = *self.status.borrow();
        let other_leads = leader.is_some_and(|leader| leader != config.node);
        if other_leads || !is_leader && waited >= timeouts.leader_wait() {
            Err(ReadError::NotLeader { leader })
        } else if lacks_quorum && waited >= timeouts.quorum_contact() {
            Err(ReadError::NoQuorum)
        } else {
            Ok(())
        }
    }

    fn worth_waiting(&self, forward: &ForwardToLeader<Types>, deadline: Instant) -> bool {
        let elsewhere = forward
            .leader_id
            .is_some_and(|leader| leader != self.shared.config.node);
        !elsewhere && self.shared.host.clock.now() < deadline
    }

    /// Waits until this node leads. Errors: another node does, or there is no leader in time.
    async fn await_leader(&self) -> Result<(), ProposeError> {
        let deadline = self.leader_deadline();
        loop {
            match self.raft.as_leader() {
                Ok(_) if self.lacks_quorum() => {
                    self.retry_write(ForwardToLeader::empty().into(), deadline)
                        .await?
                }
                Ok(_) => return Ok(()),
                Err(forward) => {
                    self.retry_write(ClientWriteError::ForwardToLeader(forward), deadline)
                        .await?
                }
            }
        }
    }
}

impl Responder for Inner {
    fn respond(&self, kind: RpcKind, body: Bytes) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let server = self.server.clone();
        Box::pin(async move { server.respond(kind, body).await })
    }
}

fn current_status(raft: &Raft<Types, Machine>) -> GroupStatus {
    let metrics = raft.server_metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    GroupStatus {
        term: metrics.vote.leader_id().term,
        leader: metrics.current_leader,
        is_leader: metrics.state == ServerState::Leader,
        voters: membership.voter_ids().collect(),
        joint: membership.get_joint_config().len() > 1,
        members: membership
            .nodes()
            .map(|(node, member)| (*node, member.clone()))
            .collect(),
    }
}

/// Metrics of one group. They are removed when the member stops.
struct Gauges {
    group: String,
    term: IntGaugeVec,
    leader: IntGaugeVec,
    voters: IntGaugeVec,
    changes: IntCounterVec,
}

impl Gauges {
    fn new(group: GroupId) -> Gauges {
        let gauge = |name, help| gauge_vec(name, help, &["group"]);
        Gauges {
            group: group.0.to_string(),
            term: gauge("clusterd_raft_term", "Highest term seen of the group."),
            leader: gauge(
                "clusterd_raft_leader",
                "Node that leads the group, 0 if none is known.",
            ),
            voters: gauge("clusterd_raft_voters", "Number of voters of the group."),
            changes: counter_vec(
                "clusterd_raft_leader_changes_total",
                "Changes of the group's leader that this node has seen.",
                &["group"],
            ),
        }
    }

    fn set(&self, current: &GroupStatus, before: &GroupStatus) {
        let set = |gauges: &IntGaugeVec, value: u64| {
            gauges.with_label_values(&[&self.group]).set(value as i64);
        };
        set(&self.term, current.term);
        set(&self.leader, current.leader.unwrap_or(0));
        set(&self.voters, current.voters.len() as u64);
        let elected = |status: &GroupStatus| status.leader.map(|leader| (status.term, leader));
        if elected(current).is_some() && elected(current) != elected(before) {
            self.changes.with_label_values(&[&self.group]).inc();
        }
    }
}

impl Drop for Gauges {
    fn drop(&mut self) {
        let label = &[&*self.group];
        // Fails for a series that was never set, which does no harm.
        for gauges in [&self.term, &self.leader, &self.voters] {
            let _ = gauges.remove_label_values(label);
        }
        let _ = self.changes.remove_label_values(label);
    }
}

/// Runs `work` until it ends or the group stops.
async fn until_stopped(stop: Arc<Notify>, work: impl Future<Output = ()>) {
    futures::future::select(pin!(stop.notified()), pin!(work)).await;
}

/// Publishes the status. Reports it as fatal if the core task ends by itself.
async fn follow_status(
    shared: Arc<Shared>,
    wal: Arc<Wal>,
    raft: Raft<Types, Machine>,
    status: watch::Sender<GroupStatus>,
    stop: Arc<Notify>,
) {
    let follow = async {
        let mut metrics = raft.server_metrics();
        let gauges = Gauges::new(shared.config.group);
        while metrics.changed().await.is_ok() {
            let current = current_status(&raft);
            gauges.set(&current, &status.borrow());
            shared.set_role(&current);
            status.send_if_modified(|old| {
                let changed = *old != current;
                *old = current;
                changed
            });
        }
        let ended = raft.metrics().borrow_watched().running_state.clone();
        match ended {
            Ok(()) | Err(Fatal::Stopped) => {}
            // The log was closed on purpose while this group still had something to write.
            Err(_) if wal.is_closed() => {}
            Err(fatal) => (shared.fatal)(&stopped(shared.config.group.0, &fatal)),
        }
    };
    until_stopped(stop, follow).await;
}

/// Takes snapshots while disk space is low: only they free old log, and the space of deleted rows.
async fn relieve_disk(shared: &Shared, wal: &Wal) {
    loop {
        let last = Duration::from_nanos(shared.snapshot_nanos.load(Ordering::Relaxed));
        let pause = shared.config.relieve_interval.max(last * LOW_DISK_SHARE);
        shared.host.clock.sleep(pause).await;
        let relief = shared.relief_bytes.load(Ordering::Relaxed);
        let is_worth_it = relief.saturating_mul(RELIEF_SHARE) >= shared.snapshot_space.bytes();
        let is_older = || *shared.applied.borrow() != *shared.snapshot.borrow();
        if wal.disk_low() && is_worth_it && is_older() {
            shared.snapshot_due.notify_one();
        }
    }
}

/// Takes snapshots when they are due, and purges the log below each one that is durable.
async fn drive_snapshots(
    shared: Arc<Shared>,
    wal: Arc<Wal>,
    raft: Raft<Types, Machine>,
    stop: Arc<Notify>,
) {
    let cut = async {
        loop {
            shared.snapshot_due.notified().await;
            if raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
    };
    let free = async {
        let mut progress = raft.watch_snapshot_progress();
        while progress.changed().await.is_ok() {
            let Some(last) = progress.get() else { continue };
            let upto = log_pos(&last).index;
            // No log is kept for lagging followers if there are none, or if disk space is low.
            let alone = current_status(&raft).members.len() <= 1;
            let keep_bytes = if alone || wal.disk_low() {
                0
            } else {
                shared.config.log_keep_bytes
            };
            let keep_from = wal.keep_from(shared.config.group, upto, keep_bytes);
            if let Some(purge_to) = keep_from.checked_sub(1)
                && raft.trigger().purge_log(purge_to).await.is_err()
            {
                return;
            }
            shared
                .purge_to
                .fetch_max(keep_from.saturating_sub(1), Ordering::Relaxed);
        }
    };
    let relieve = relieve_disk(&shared, &wal);
    let (cut, free, relieve) = (pin!(cut), pin!(free), pin!(relieve));
    let any = async move {
        futures::future::select(futures::future::select(cut, free), relieve).await;
    };
    until_stopped(stop, any).await;
}

#[cfg(test)]
#[allow(
    clippy::disallowed_methods,
    reason = "tests have deadlines of their own"
)]
pub(crate) mod tests;
