//! Transfers the leadership away from a node whose disk hangs.
//!
//! The followers of such a leader are a quorum without it, so entries still commit and no election
//! begins. But the leader can neither flush tables nor purge its log.
//!
//! The leader follows one of its entries at a time, and compares how long the group and its own disk
//! take for it. It hands over only if the others were several times as fast. Where all disks are
//! equally slow, an entry takes between one and two syncs on each, so the leadership stays.

use std::time::Duration;

use host::Instant;
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::error::Fatal;

use crate::machine::{Machine, Shared};
use crate::types::{Types, log_pos};
use crate::wal::{LogPos, Wal};

/// The leader hands over when its disk takes this long for an entry,
const LAG_MIN: Duration = Duration::from_secs(2);
/// and this many times as long as the disks of a quorum.
const LAG_FACTOR: u32 = 4;

/// See the module.
#[derive(Default)]
pub(crate) struct DiskLag {
    watched: Option<WatchedEntry>,
}

struct WatchedEntry {
    pos: LogPos,
    appended: Instant,
    committed_after: Option<Duration>,
}

impl DiskLag {
    /// To be called by a leader with each heartbeat.
    pub async fn check(
        &mut self,
        shared: &Shared,
        wal: &Wal,
        raft: &Raft<Types, Machine>,
    ) -> Result<(), Fatal<Types>> {
        let group = shared.config.group;
        let log = wal.state(group);
        let durable = log.vote.and_then(|vote| wal.last_durable(group, vote));
        let positions = [log.last, log.committed, durable.max(log.purged)];
        // A deposed leader keeps its role until the successor's term is on its disk.
        let has_followers = shared.has_heard_quorum(shared.timeouts.quorum_contact());
        if self.is_too_slow(
            shared.host.clock.now(),
            shared.timeouts.round_trip(),
            positions,
        ) && has_followers
            && let Some(successor) = most_caught_up(raft)
        {
            tracing::warn!(
                group = group.0,
                successor,
                "this node's disk is much slower than those of the other voters; transferring leadership"
            );
            self.watched = None;
            raft.trigger().transfer_leader(successor).await?;
        }
        Ok(())
    }

    fn is_too_slow(
        &mut self,
        now: Instant,
        round_trip: Duration,
        [last, committed, durable]: [Option<LogPos>; 3],
    ) -> bool {
        self.watched.take_if(|entry| durable >= Some(entry.pos));
        let Some(pos) = last.filter(|last| durable < Some(*last)) else {
            return false;
        };
        let entry = self.watched.get_or_insert(WatchedEntry {
            pos,
            appended: now,
            committed_after: None,
        });
        let waited = now.since(entry.appended);
        if committed < Some(entry.pos) {
            return false;
        }
        let others = entry
            .committed_after
            .get_or_insert(waited)
            .saturating_sub(round_trip);
        waited >= LAG_MIN.max(LAG_FACTOR * others)
    }
}

/// The other voter that has most of the log, as far as this node knows while it leads.
pub(crate) fn most_caught_up(raft: &Raft<Types, Machine>) -> Option<u64> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let replication = metrics.replication.as_ref()?;
    let voters = metrics.membership_config.membership().voter_ids();
    let matched = |node: &u64| replication.get(node)?.as_ref().map(log_pos);
    voters
        .filter(|node| *node != metrics.id)
        .max_by_key(matched)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When the leader hands over, if an entry is committed and on its own disk after these times.
    fn hands_over_at_ms(committed_ms: u64, durable_ms: u64) -> Option<u64> {
        let mut lag = DiskLag::default();
        (0..60_000).step_by(50).find(|now_ms| {
            let reached = |ms| {
                Some(LogPos {
                    term: 1,
                    index: u64::from(*now_ms >= ms),
                })
            };
            let positions = [0, committed_ms, durable_ms].map(reached);
            lag.is_too_slow(
                Instant::from_nanos(now_ms * 1_000_000),
                Duration::ZERO,
                positions,
            )
        })
    }

    #[test]
    fn a_leader_hands_over_only_to_much_faster_disks() {
        assert_eq!(hands_over_at_ms(1, u64::MAX), Some(2000));
        assert_eq!(hands_over_at_ms(3000, u64::MAX), Some(12_000));
        assert_eq!(hands_over_at_ms(1, 1900), None, "a short stall");
        assert_eq!(hands_over_at_ms(3000, 6000), None, "all disks are slow");
        assert_eq!(hands_over_at_ms(u64::MAX, u64::MAX), None, "all disks hang");
    }
}
