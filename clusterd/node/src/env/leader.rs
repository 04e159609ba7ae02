//! Sends requests to ENV's leader, whichever node it is.
//!
//! A request goes to the leader known to this node's group membership. If that leader is gone or
//! refuses, the request is sent to the next one, until its patience ends. Retries are safe: a
//! ReadIndex has no effect, and S executes a transaction once however often its token arrives
//! (H13). So an election delays a statement but does not fail it.

mod claim;
mod draw;

use super::{Env, leader_full};
use crate::outcome::unknown_outcome_after;
use crate::raft_peers::raft_link;
use bytes::Bytes;
use fault_injection::Bug;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use host::BoxFuture;
use host::Instant;
use mesh::{CallError, Delivery, Message};
use protocol::{ClaimAnswer, Kind, Lane, ProposeAnswer, ReadPointAnswer, ReadPointCall};
use raft::{ProposeError, ReadError};
use repr::error::Result;
use repr::{ClusterId, Feature, NodeId, SqlError, SqlState, Timestamp};
use state::{Command, Outcome};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Time-out for a live leader's answer. A dead leader is detected by the transport, or by the
/// election of another. A leader without a quorum says so, but one with a slow link or a slow disk
/// may need minutes for the entries ahead of a proposal.
const ANSWER_WITHIN: Duration = Duration::from_secs(600);
/// Pause between attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(3);
/// The reason given when this node is on the minority side of a partition.
const NO_MAJORITY: &str = "this node cannot reach a majority of the voters";

/// A log entry that the leader has applied.
#[derive(Clone, Debug)]
pub struct Applied {
    pub index: u64,
    /// One per transaction.
    pub outcomes: Vec<Outcome>,
    /// The time of its apply, if this node is that leader.
    pub apply_time: Option<Duration>,
}

/// Why an attempt failed.
struct Failed {
    reason: String,
    /// The request may have been executed.
    perhaps_done: bool,
    /// The error of the transport, if that has failed.
    transport: Option<CallError>,
}

impl Failed {
    fn not_done(reason: impl ToString) -> Failed {
        Failed {
            reason: reason.to_string(),
            perhaps_done: false,
            transport: None,
        }
    }

    fn perhaps(reason: impl ToString) -> Failed {
        Failed {
            reason: reason.to_string(),
            perhaps_done: true,
            transport: None,
        }
    }
}

impl From<CallError> for Failed {
    fn from(error: CallError) -> Failed {
        Failed {
            reason: error.to_string(),
            perhaps_done: error.delivery() == Delivery::Unknown,
            transport: Some(error),
        }
    }
}

/// The result of an attempt: an answer, a definite error, or a reason to retry.
type Attempt<T> = std::result::Result<Result<T>, Failed>;

impl Env {
    /// Waits until the local state includes everything that was acknowledged before this call,
    /// confirmed by a quorum.
    pub fn read_index(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.ask_with_quorum(|| self.try_read_index()).await })
    }

    /// Makes a request that the leader answers after a quorum has confirmed it, and that may be
    /// repeated. Fails early if this node cannot reach a majority.
    async fn ask_with_quorum<T, F>(&self, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Attempt<T>>,
    {
        let reason = tokio::select! {
            biased;
            asked = self.repeat_in_time(attempt) => match asked {
                Ok(answer) => return self.found(answer),
                Err(failed) => failed.reason,
            },
            () = self.is_in_minority() => NO_MAJORITY.to_owned(),
        };
        Err(self.unread(&reason))
    }

    /// The error of a request that found no leader, for which this node itself may be to blame.
    fn no_leader(&self, reason: &str) -> SqlError {
        let error = SqlError::new(
            SqlState::CANNOT_CONNECT_NOW,
            "the environment has no reachable leader",
        );
        error.with_detail(match self.check_progress() {
            Ok(()) => reason.to_owned(),
            Err(stall) => format!("{reason}; on this node, {stall}"),
        })
    }

    /// The error of a read that found no leader.
    fn unread(&self, reason: &str) -> SqlError {
        self.abandoned.store(true, Ordering::Relaxed);
        self.no_leader(reason).with_hint(
            "Try again, or SET clusterd.isolation = 'stale serializable' to read what this node has.",
        )
    }

    /// The error for statements that depend on other nodes, if this node cannot reach a majority of
    /// the voters: a new statement would get the same.
    pub fn cut_off(&self) -> BoxFuture<'_, Option<SqlError>> {
        Box::pin(async move {
            if self.hears_majority(self.silence_max()).await {
                None
            } else {
                Some(self.unread(NO_MAJORITY))
            }
        })
    }

    /// Like [`Env::wait_for_time`], but for a time chosen by the client: a node without a majority
    /// would wait for ever, so this returns an error.
    pub async fn wait_for_named_time(&self, ts: Timestamp) -> Result<()> {
        let cut_off = async {
            loop {
                self.host.clock.sleep(2 * self.election()).await;
                if let Some(error) = self.cut_off().await {
                    return error;
                }
            }
        };
        tokio::select! {
            biased;
            reached = self.wait_for_time(ts) => reached,
            error = cut_off => Err(error),
        }
    }

    /// Retries until there is an answer or the request's patience ends.
    async fn repeat_in_time<T, F>(&self, attempt: impl Fn() -> F) -> Attempt<T>
    where
        F: Future<Output = Attempt<T>>,
    {
        let deadline = self.deadline();
        loop {
            let asked = self.leader();
            // All statements that share this attempt have arrived before it is sent.
            let failed = match attempt().await {
                Ok(answer) => return Ok(answer),
                Err(failed) => failed,
            };
            if !self.pause_until(deadline, asked).await {
                return Err(failed);
            }
        }
    }

    /// Whether the last request found no leader.
    pub(super) fn is_lost(&self) -> bool {
        self.abandoned.load(Ordering::Relaxed)
    }

    /// Whether this node has a leader, as far as it knows. A hint, for deciding whether a request is
    /// likely to be answered.
    pub fn hears_leader(&self) -> bool {
        let is_heard = |leader| leader != self.node() || self.group.has_quorum();
        !self.is_lost() && self.leader().is_some_and(is_heard)
    }

    /// Time without answers from a majority after which this node counts as cut off. One election
    /// time-out is enough if the last request found no leader.
    fn silence_max(&self) -> Duration {
        if self.is_lost() {
            self.election()
        } else {
            2 * self.election()
        }
    }

    /// How long a request searches for a leader before it fails. It grows with the round trips.
    pub(super) fn patience(&self) -> Duration {
        2 * self.group.leader_wait()
    }

    /// A time-out for a request to the leader that suits a fast network, plus the time that this
    /// network may need: round trips to the leader and to a majority, with lost packets.
    pub fn with_round_trips(&self, timeout: Duration) -> Duration {
        timeout + 8 * self.group.round_trip()
    }

    /// The longest election time-out.
    pub(super) fn election(&self) -> Duration {
        self.patience() / 8
    }

    /// Resolves when a request has waited for an election time-out and then no majority of the
    /// voters has answered pings for two more (`Env::silence_max`): this node could not reach a
    /// new leader either. If a majority answers, a failover is in progress and the request waits
    /// for its end.
    async fn is_in_minority(&self) {
        let clock = &self.host.clock;
        let (election, silence) = (self.election(), self.silence_max());
        if !self.is_lost() {
            clock.sleep(election).await;
        }
        while self.hears_majority(silence).await {
            clock.sleep(election).await;
        }
    }

    /// Whether a majority of the voters answers pings within this time; this node's own vote counts
    /// if it has one.
    pub(super) async fn hears_majority(&self, silence: Duration) -> bool {
        let own = self.node().0;
        let voters = self.group.status().borrow().voters.clone();
        let wanted = voters.len() / 2 + usize::from(!voters.contains(&own));
        let heard: FuturesUnordered<_> = voters
            .into_iter()
            .filter(|voter| *voter != own)
            .map(|voter| self.ping_until_answered(NodeId(voter), self.election() / 2))
            .collect();
        tokio::select! {
            biased;
            () = heard.take(wanted).collect() => true,
            () = self.host.clock.sleep(silence) => false,
        }
    }

    /// Pings a node until it answers.
    async fn ping_until_answered(&self, node: NodeId, within: Duration) {
        let clock = &*self.host.clock;
        while mesh::ping(&*self.transport, clock, node, Lane::Control, within)
            .await
            .is_err()
        {
            clock.sleep(RETRY_PAUSE).await;
        }
    }

    async fn try_read_index(&self) -> Attempt<()> {
        match self.leader_elsewhere()? {
            None if Bug::ReadOnRecentQuorum.is_active() && self.group.has_quorum() => Ok(Ok(())),
            // The view is published before the group reports the entry as applied.
            None => match self.while_confirmed(pin!(self.group.read_index())).await {
                None => Err(Failed::not_done(ReadError::NoQuorum)),
                Some(Ok(_)) => Ok(Ok(())),
                Some(Err(ReadError::Closed { .. })) => Ok(Err(SqlError::shutdown())),
                Some(Err(error @ (ReadError::NotLeader { .. } | ReadError::NoQuorum))) => {
                    Err(Failed::not_done(error))
                }
            },
            Some(leader) => {
                let applied = self.group.applied().borrow().map_or(0, |pos| pos.index);
                match self.read_position(leader).await? {
                    // The leader's disk and those of its voters were reset to an older state, so
                    // this node's state is not comparable.
                    ReadPointAnswer::At { index } if index < applied => Err(Failed::not_done(
                        "the leader lacks entries that this node has applied",
                    )),
                    ReadPointAnswer::At { index } => match self.applied_in_time(index).await {
                        Some(applied) => Ok(applied),
                        None => Err(Failed::not_done(
                            "this node does not receive the leader's entries",
                        )),
                    },
                    ReadPointAnswer::NotLeader { .. } => {
                        Err(Failed::not_done("the leader has changed"))
                    }
                    ReadPointAnswer::NoQuorum => Err(Failed::not_done(ReadError::NoQuorum)),
                    ReadPointAnswer::Stopping => Err(Failed::not_done("the leader is stopping")),
                }
            }
        }
    }

    async fn read_position(&self, leader: NodeId) -> std::result::Result<ReadPointAnswer, Failed> {
        let claimed = async {
            let bytes = self
                .ask(leader, Kind::LEAD_CLAIM, Bytes::new())
                .await
                .ok()?;
            let claim = ClaimAnswer::decode(&bytes).ok()?.0?;
            let index = claim.index;
            Some((claim, index))
        };
        if let Some(index) = self.with_claim(leader, claimed).await {
            return Ok(ReadPointAnswer::At { index });
        }
        self.check_leader(leader)?;
        let voted_term = self.group.voted_term();
        let call = Bytes::from(ReadPointCall { voted_term }.encode());
        let bytes = self.ask(leader, Kind::READ_POINT, call).await?;
        ReadPointAnswer::decode(&bytes).map_err(Failed::not_done)
    }

    /// Commits a command and waits until it is applied on this node. Commands that are not
    /// idempotent must carry tokens.
    pub async fn propose(&self, command: &Command) -> Result<Vec<Outcome>> {
        let applied = self.propose_at(command).await?;
        self.wait_applied(applied.index).await?;
        Ok(applied.outcomes)
    }

    /// Encodes a command. Errors: it is larger than some node may be able to read; such an entry
    /// would stop that node at every start.
    pub(super) fn encode(&self, command: &Command) -> Result<Bytes> {
        let bytes = Bytes::from(command.encode());
        let limit = Command::bytes_max(self.storage().view().catalog().level);
        if bytes.len() > limit {
            Err(too_large(bytes.len() as u64, limit as u64))
        } else {
            Ok(bytes)
        }
    }

    /// Proposes a decision of ENV's leader, in a single attempt: if this leader has been deposed,
    /// its decision must not reach the next one.
    pub async fn propose_as_leader(&self, command: &Command) -> Result<()> {
        let bytes = self.encode(command)?;
        match self.while_confirmed(pin!(self.group.propose(bytes))).await {
            Some(Ok(_)) => Ok(()),
            Some(Err(error)) => Err(self.no_leader(&error.to_string())),
            None => Err(self.no_leader("no quorum confirms the entry")),
        }
    }

    /// Commits a command and waits until the leader has applied it, so that its outcomes are final.
    /// This node applies it slightly later, see [`Env::wait_applied`]; any later read point
    /// includes it.
    pub fn propose_at<'a>(&'a self, command: &'a Command) -> BoxFuture<'a, Result<Applied>> {
        Box::pin(async move {
            self.check_command(command)?;
            self.propose_for(None, command).await
        })
    }

    /// The same for the committer, which has checked the command, and names the CLUSTER that writes.
    pub(super) async fn propose_for(
        &self,
        cluster: Option<ClusterId>,
        command: &Command,
    ) -> Result<Applied> {
        self.propose_encoded(cluster, self.encode(command)?).await
    }

    pub(super) fn propose_encoded(
        &self,
        cluster: Option<ClusterId>,
        bytes: Bytes,
    ) -> BoxFuture<'_, Result<Applied>> {
        Box::pin(async move {
            let mut deadline = self.deadline();
            let mut perhaps_done = false;
            loop {
                let (asked, sent) = (self.leader(), self.host.clock.now());
                let failed = match self.try_propose(cluster, bytes.clone()).await {
                    // An earlier attempt may have committed the command, even if this one was refused.
                    Ok(Err(error)) if perhaps_done => {
                        return Err(unknown_outcome_after(&error.message));
                    }
                    Ok(answer) => return self.found(answer),
                    Err(failed) => failed,
                };
                perhaps_done |= failed.perhaps_done;
                // The time on a narrow link, or in the queue for it, was no search for a leader.
                let was_long = self.host.clock.now().since(sent) > self.patience();
                if let (Some(CallError::Full { .. }), _) | (Some(CallError::Lost { .. }), true) =
                    (&failed.transport, was_long)
                {
                    deadline = self.deadline();
                }
                if !self.pause_until(deadline, asked).await {
                    self.abandoned.store(true, Ordering::Relaxed);
                    return Err(if perhaps_done {
                        unknown_outcome_after(&failed.reason)
                    } else {
                        self.no_leader(&failed.reason)
                        .with_hint("Try again; reads with clusterd.isolation = 'stale serializable' still work.")
                    });
                }
            }
        })
    }

    async fn try_propose(&self, cluster: Option<ClusterId>, command: Bytes) -> Attempt<Applied> {
        match self.leader_elsewhere()? {
            None if self.is_stalled_without_quorum() => Err(Failed::not_done(ReadError::NoQuorum)),
            None => match self
                .while_confirmed(pin!(self.group.propose(command)))
                .await
            {
                None => Err(Failed::perhaps("no quorum confirms the entry")),
                Some(Ok(done)) => Ok(Ok(Applied {
                    index: done.pos.index,
                    outcomes: done.response.outcomes,
                    apply_time: Some(done.response.apply_time),
                })),
                Some(Err(ProposeError::TooLarge { bytes, limit })) => {
                    Ok(Err(too_large(bytes as u64, limit as u64)))
                }
                Some(Err(ProposeError::Closed)) => Ok(Err(SqlError::shutdown())),
                Some(Err(error @ ProposeError::NotLeader { .. })) => Err(Failed::not_done(error)),
                Some(Err(ProposeError::Unknown { reason })) => Err(Failed::perhaps(reason)),
            },
            Some(leader) => {
                let (kind, body) =
                    match cluster.filter(|_| self.has_feature(Feature::ClusterQueues)) {
                        Some(cluster) => (
                            Kind::PROPOSE_FOR_CLUSTER,
                            protocol::with_cluster(command, cluster),
                        ),
                        None => (Kind::PROPOSE, command),
                    };
                let bytes = self.ask(leader, kind, body).await?;
                match ProposeAnswer::decode(&bytes).map_err(Failed::perhaps)? {
                    ProposeAnswer::Applied { index, outcomes } => Ok(Ok(Applied {
                        index,
                        outcomes,
                        apply_time: None,
                    })),
                    ProposeAnswer::NotLeader { .. } => {
                        Err(Failed::not_done("the leader has changed"))
                    }
                    ProposeAnswer::TooLarge { bytes, limit } => Ok(Err(too_large(bytes, limit))),
                    ProposeAnswer::DiskFull => Ok(Err(leader_full())),
                    ProposeAnswer::Unknown { reason } => Err(Failed::perhaps(reason)),
                    ProposeAnswer::Stopping => Err(Failed::not_done("the leader is stopping")),
                }
            }
        }
    }

    fn deadline(&self) -> Instant {
        let patience = if self.is_lost() {
            self.patience() / 10
        } else {
            self.patience()
        };
        self.host.clock.now() + patience
    }

    fn found<T>(&self, answer: Result<T>) -> Result<T> {
        if self.is_lost() {
            self.abandoned.store(false, Ordering::Relaxed);
        }
        answer
    }

    /// Runs `work`, which needs this node to lead, and gives up when no quorum has responded for
    /// the patience of a request: otherwise an entry without a quorum would wait for ever.
    pub(super) async fn while_confirmed<T>(
        &self,
        mut work: impl Future<Output = T> + Unpin,
    ) -> Option<T> {
        let mut deadline = self.deadline();
        loop {
            let left = deadline.since(self.host.clock.now()).max(RETRY_PAUSE);
            tokio::select! {
                biased;
                done = &mut work => return Some(done),
                () = self.host.clock.sleep(left) => {}
            }
            if !self.group.has_quorum() {
                return None;
            }
            // The quorum responds, so the work is only slow, because of a full disk queue or a
            // loaded machine.
            deadline = self.host.clock.now() + self.patience();
        }
    }

    /// The leader, if it is another node.
    fn leader_elsewhere(&self) -> std::result::Result<Option<NodeId>, Failed> {
        match self.leader() {
            None => Err(Failed::not_done("there is no leader at the moment")),
            Some(leader) if leader == self.node() => Ok(None),
            Some(leader) => Ok(Some(leader)),
        }
    }

    /// Fails if an earlier request of the attempt has outlasted its leader.
    fn check_leader(&self, leader: NodeId) -> std::result::Result<(), Failed> {
        match self.leader() {
            Some(now) if now == leader => Ok(()),
            Some(_) | None => Err(Failed::not_done("the leader has changed")),
        }
    }

    /// Sends a request to a leader, and gives up as soon as another leader is known.
    async fn ask(
        &self,
        leader: NodeId,
        kind: Kind,
        body: Bytes,
    ) -> std::result::Result<Bytes, Failed> {
        let message = Message::new(Lane::Control, kind, body);
        let call = self.transport.call(leader, message, ANSWER_WITHIN);
        let mut status = self.group.status();
        let term = status.borrow().term;
        // The same node may lead again in a later term without knowing the request.
        let deposed = status.wait_for(|status| {
            status.term > term && status.leader.is_some()
                || status.leader.is_some_and(|l| l != leader.0)
        });
        tokio::select! {
            biased;
            answer = call => Ok(answer?),
            _ = deposed => Err(Failed::perhaps("the leader has changed")),
        }
    }

    /// Waits until this node has applied the entry; `None` if it makes no progress for the patience
    /// of a request: it applies no entry, and receives no large one.
    pub async fn applied_in_time(&self, index: u64) -> Option<Result<()>> {
        let clock = &*self.host.clock;
        let stalled = async {
            // Most waits end before the statistics of the links are worth reading.
            clock.sleep(self.deadline().since(clock.now()) / 8).await;
            let mut before = None;
            loop {
                let link = self
                    .leader()
                    .and_then(|node| raft_link(&*self.transport, node));
                let received = link.map(|link| link.large_bytes_received);
                let progress = (*self.group.applied().borrow(), received);
                match before.replace(progress) {
                    None => {}
                    Some(before) if before == progress => return,
                    Some(_) => {
                        let applied = progress.0.map_or(0, |pos| pos.index);
                        self.lag_warning
                            .log(index.saturating_sub(applied), clock.now());
                    }
                }
                clock.sleep_until(self.deadline()).await;
            }
        };
        tokio::select! {
            biased;
            applied = self.wait_applied(index) => Some(applied),
            () = stalled => None,
        }
    }

    /// Waits until this node has applied the entry.
    pub async fn wait_applied(&self, index: u64) -> Result<()> {
        let applied = self.group.wait_applied(index).await;
        applied.map(drop).map_err(|_| SqlError::shutdown())
    }

    /// Pauses between attempts, at most until a leader other than `asked` is known. Returns false
    /// if the deadline has passed, unless there is such a leader: the last attempt may have been slow.
    async fn pause_until(&self, deadline: Instant, asked: Option<NodeId>) -> bool {
        if self.host.clock.now() >= deadline {
            return self.leader().is_some_and(|leader| Some(leader) != asked);
        }
        let mut status = self.group.status();
        let other = status.wait_for(|status| {
            let leader = status.leader.map(NodeId);
            leader.is_some() && leader != asked
        });
        tokio::select! {
            biased;
            Ok(_) = other => {}
            () = self.host.clock.sleep(RETRY_PAUSE) => {}
        }
        true
    }
}

fn too_large(bytes: u64, limit: u64) -> SqlError {
    let text = format!("a log entry of {bytes} bytes is larger than {limit} bytes");
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text)
        .with_hint("Each row has to fit into one log entry. Split large values over several rows.")
}
