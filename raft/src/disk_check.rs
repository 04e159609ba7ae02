//! Before a member votes, it asks the others whether its disk was set back to an older copy.
//!
//! A node that starts on an older copy of its disk could vote a second time in a term, or help to
//! elect a leader that lacks what this node had acknowledged. The other members remember what it
//! had ([`crate::disks`]). It repeats in its own reports what they answer, so that the leader
//! learns of it. A majority, this node included, has to answer; without one there is no new leader
//! anyway.
//!
//! Caveats. If all members that remember are unreachable, the node votes without knowing what it
//! lacks. It follows a leader before anybody has answered, since only the leader may know the
//! current members: until then a deposed leader may count on this node.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use futures::future::{self, Either};
use futures::stream::FuturesUnordered;
use tokio::sync::{Notify, watch};

use crate::disks::DiskState;
use crate::group::GroupStatus;
use crate::machine::Shared;
use crate::peers::{Peers, RpcKind};
use crate::rpc::{self, DiskReport};
use crate::wal::{GroupState, Wal};

/// Pause between two reports once this node may vote. The other members' record of this disk may be
/// out of date by as much.
const REPORT_EVERY: Duration = Duration::from_secs(1);

/// Why this node neither grants votes nor asks for them.
pub(crate) const NO_VOTE: &str = "no vote until other members have confirmed that this node's disk was not set back to an older copy";

/// The other members' answers about this node's own disk.
#[derive(Debug, Default)]
pub(crate) struct DiskCheck {
    /// All members support the request. Until then no disk is suspected.
    pub open: AtomicBool,
    pub opened: Notify,
    told: Mutex<DiskStatus>,
}

#[derive(Clone, Copy, Debug, Default)]
struct DiskStatus {
    /// A majority has answered since this node started.
    confirmed: bool,
    /// The disk's state before it was set back.
    lost: Option<DiskState>,
}

impl DiskCheck {
    /// Whether this node may grant votes and ask for them.
    pub fn may_vote(&self, wal: &Wal, shared: &Shared) -> bool {
        if !self.open.load(Ordering::SeqCst) {
            return true;
        }
        let DiskStatus { confirmed, lost } = *self.lock();
        let has_it = |lost: DiskState| held(wal, shared).is_some_and(|now| now.has(lost));
        confirmed && lost.is_none_or(has_it)
    }

    /// The disk's state before it was set back, if another member has reported that.
    pub fn lost(&self) -> Option<DiskState> {
        self.lock().lost
    }

    fn lock(&self) -> MutexGuard<'_, DiskStatus> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The current state of this node's disk.
fn held(wal: &Wal, shared: &Shared) -> Option<DiskState> {
    let GroupState { vote, last, .. } = wal.state(shared.config.group);
    let (vote, last) = vote.zip(last)?;
    let term = vote.term;
    Some(DiskState { term, last })
}

/// Handles a member's report about its disk. Returns what the disk is known to have held, if the
/// report says less.
///
/// Such a report alone proves nothing: the member may have acknowledged more while the report was
/// in flight. The member checks whether its disk lacks the returned state, and says so in its next
/// report.
pub(crate) fn answer(shared: &Shared, report: &DiskReport) -> Option<DiskState> {
    let DiskReport {
        node,
        now,
        durable,
        lost,
    } = *report;
    // The vote for an entry's term is on disk before the entry.
    let durable = durable.map(|last| DiskState {
        term: last.term,
        last,
    });
    for held in [durable, lost].into_iter().flatten() {
        shared.disks.holds(node, held);
    }
    let now = now?;
    if lost.is_some_and(|lost| !now.has(lost)) {
        shared.disks.found(node);
    }
    shared.disks.lost(node, now)
}

/// Sends reports for as long as the group runs.
pub(crate) async fn run(
    shared: Arc<Shared>,
    wal: Arc<Wal>,
    peers: Arc<dyn Peers>,
    mut status: watch::Receiver<GroupStatus>,
) {
    let disk_check = &shared.disk_check;
    while !disk_check.open.load(Ordering::SeqCst) {
        disk_check.opened.notified().await;
    }
    let (heartbeat, timeout, _) = shared.config.millis();
    let heartbeat = Duration::from_millis(heartbeat);
    // Longer than a heartbeat interval, so that members that stall can still answer. An election
    // takes longer anyway.
    let timeout = Duration::from_millis(timeout);
    loop {
        let now = status.borrow_and_update().clone();
        // A node that is no voter asks too: its disk may be from before it became one.
        let agreed = !now.voters.is_empty() && ask(&shared, &wal, &*peers, &now, timeout).await;
        let confirmed = {
            let mut told = disk_check.lock();
            told.confirmed |= agreed;
            told.confirmed
        };
        // A node whose disk was set back reports again soon: only then do the others take its vote
        // away.
        let pause = if confirmed && disk_check.may_vote(&wal, &shared) {
            REPORT_EVERY
        } else {
            heartbeat
        };
        let changed = pin!(status.changed());
        let pause = shared.host.clock.sleep(pause);
        if let Either::Left((Err(_), _)) = future::select(changed, pause).await {
            return;
        }
    }
}

/// Sends one report to all voters. Returns whether a majority has answered. Waits for every voter
/// all the same: the slowest may be the only one that remembers.
async fn ask(
    shared: &Shared,
    wal: &Wal,
    peers: &dyn Peers,
    status: &GroupStatus,
    timeout: Duration,
) -> bool {
    let (group, own) = (shared.config.group, shared.config.node);
    let vote = wal.state(group).vote;
    let report = DiskReport {
        node: own,
        now: held(wal, shared),
        durable: vote.and_then(|vote| wal.last_durable(group, vote)),
        lost: shared.disk_check.lost(),
    };
    let body = rpc::encode_disk_report(&report);
    let others = status.voters.iter().filter(|node| **node != own);
    let ask = |node: &u64| {
        let member = status.members.get(node).cloned().unwrap_or_default();
        let kind = RpcKind::DiskReport;
        peers.call(*node, &member, group, kind, body.clone(), timeout)
    };
    let mut answers: FuturesUnordered<_> = others.map(ask).collect();
    let mut agreed = usize::from(status.voters.contains(&own));
    while let Some(answer) = answers.next().await {
        let Some(lost) = answer.ok().and_then(|body| rpc::decode_lost(&body)) else {
            continue;
        };
        agreed += 1;
        let lacks = |lost: DiskState| held(wal, shared).is_none_or(|now| now.lacks(lost));
        let is_lost = lost.is_some_and(lacks);
        let mut told = shared.disk_check.lock();
        if is_lost && lost > told.lost {
            tracing::error!(
                ?lost,
                "this node's disk was set back to an older copy: it does not vote until it has caught up"
            );
            told.lost = lost;
        }
    }
    agreed > status.voters.len() / 2
}
