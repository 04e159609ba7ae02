//! Delivers a large append to a learner through its parent.
//!
//! The leader sends the parent only the header and the id of the last entry. The parent waits until
//! its own log has that entry, fills in the entries, passes the request on, and returns the learner's
//! answer. Logs that share an entry are equal up to it, so the learner gets exactly the leader's
//! request. A parent never sends anything on its own.
//!
//! A small append may overtake a large one, because it goes directly. The learner puts them back in
//! order, as it does with all [`RpcKind::AppendNext`].

use std::time::Duration;

use bytes::Bytes;
use fault_injection::Bug;
use host::Instant;
use openraft::raft::AppendEntriesRequest;

use super::parents;
use crate::machine::Shared;
use crate::peers::{PeerError, Peers, RpcKind};
use crate::rpc::{self, Delivery};
use crate::types::{Types, log_pos, raft_entry, stored_vote};
use crate::wal::Wal;

/// After a delivery has failed, the leader sends the entries itself for this long. The time doubles
/// with each failure in a row, up to the maximum.
const DIRECT_FOR_MIN: Duration = Duration::from_secs(1);
const DIRECT_FOR_MAX: Duration = Duration::from_secs(64);
/// Frees the resources of a parent whose leader has given up on the request long ago.
pub(crate) const DELIVER_WITHIN: Duration = Duration::from_secs(60);

/// The leader's choice between the parent and the direct way, for one learner.
#[derive(Debug, Default)]
pub(crate) struct Route {
    direct_until: Instant,
    direct_for: Duration,
}

impl Route {
    /// The parent that is to deliver a large request; `None` if the leader sends it itself.
    pub fn parent(
        &self,
        shared: &Shared,
        peers: &dyn Peers,
        learner: u64,
        request: &AppendEntriesRequest<Types>,
    ) -> Option<u64> {
        if !super::applies_to(shared, peers, learner) {
            return None;
        }
        let now = shared.host.clock.now();
        let parent = (shared.parents.of(learner, shared, peers))
            .filter(|parent| now >= self.direct_until && parents::answers(shared, *parent))?;
        // A parent that is catching up would hold its child back.
        if !has_nearly(shared, parent, request) {
            return None;
        }
        if shared.learner_use.is_in_use(learner, now) {
            shared.learner_use.note(parent, now);
        }
        Some(parent)
    }

    pub fn note_success(&mut self) {
        self.direct_for = Duration::ZERO;
    }

    pub fn note_failure(&mut self, now: Instant) {
        if !Bug::NoDirectDelivery.is_active() {
            self.direct_for = (2 * self.direct_for).clamp(DIRECT_FOR_MIN, DIRECT_FOR_MAX);
            self.direct_until = now + self.direct_for;
        }
    }
}

/// Whether the parent lacks no more of the entries before this request than may be in flight.
fn has_nearly(shared: &Shared, parent: u64, request: &AppendEntriesRequest<Types>) -> bool {
    let has = (shared.disks).acknowledged(parent, request.vote.leader_id.term);
    let previous = request.prev_log_id.as_ref().map_or(0, |id| id.index());
    has.is_some_and(|has| has.index + crate::group::LAG_ENTRIES_MAX >= previous)
}

/// The leader's request to the parent, for an append that has entries.
pub(crate) fn request(learner: u64, is_next: bool, append: AppendEntriesRequest<Types>) -> Bytes {
    let last = append.entries.last().expect("a large append has entries");
    rpc::encode_delivery(&Delivery {
        learner,
        is_next,
        vote: append.vote,
        prev_log_id: append.prev_log_id,
        leader_commit: append.leader_commit,
        last: log_pos(&last.log_id),
    })
}

/// The parent's part: sends the append to the learner, and returns its answer.
pub(crate) async fn deliver(
    shared: &Shared,
    wal: &Wal,
    peers: &dyn Peers,
    delivery: &Delivery,
) -> Result<Bytes, PeerError> {
    let refused = |why: &str| PeerError::Refused(why.to_owned());
    let member = (shared.parents.member(delivery.learner))
        .or_else(|| (Bug::ParentServesRemovedNode.is_active()).then(Default::default))
        .ok_or_else(|| refused("the learner is no member"))?;
    let append =
        fill_in(wal, shared, delivery).ok_or_else(|| refused("its log lacks the entries"))?;
    let kind = if delivery.is_next {
        RpcKind::DeliveredNext
    } else {
        RpcKind::DeliveredEntries
    };
    let (group, body) = (shared.config.group, rpc::encode_append(append));
    shared.delivered_bytes.inc_by(body.len() as u64);
    let answer = peers.call(delivery.learner, &member, group, kind, body, DELIVER_WITHIN);
    answer.await
}

/// The leader's request; `None` unless this node follows that leader, and has all of the entries.
fn fill_in(wal: &Wal, shared: &Shared, delivery: &Delivery) -> Option<AppendEntriesRequest<Types>> {
    let group = shared.config.group;
    let first = delivery
        .prev_log_id
        .map_or(Some(0), |id| id.index().checked_add(1))?;
    let range = first..delivery.last.index.checked_add(1)?;
    let entries = wal.read(group, range, rpc::BYTES_MAX as u64).ok()?;
    // After disks were set back, one term may have two leaders. So the vote is compared, too.
    let is_equal = entries.last()?.pos == delivery.last
        && wal.state(group).vote == Some(stored_vote(&delivery.vote));
    if entries.first()?.pos.index != first || !is_equal && !Bug::ParentIgnoresTerms.is_active() {
        return None;
    }
    Some(AppendEntriesRequest {
        vote: delivery.vote,
        prev_log_id: delivery.prev_log_id,
        entries: entries.into_iter().map(raft_entry).collect::<Option<_>>()?,
        leader_commit: delivery.leader_commit,
    })
}

#[cfg(test)]
mod tests;
