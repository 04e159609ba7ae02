//! Notices that compaction may have removed a tombstone before a table has read it.
//!
//! Compaction keeps a tombstone for `delete.retention.ms` after it was written, at least. Then
//! nothing shows that its key was deleted, and a table that has the key's row would keep it for
//! ever. All that is left is a gap in the offsets. But overwritten messages and the marks of
//! transactions leave the same gaps, so only their age can tell.
//!
//! The source asks where the partitions end about once a second. Whatever follows these ends was
//! written after the question. So a table that has reached them is *current as of* that time, and a
//! gap is harmless while that time is less than the retention ago. Otherwise the table fails. For
//! example, with a retention of one hour:
//!
//! | the table is current as of | it finds a gap at | result |
//! |---|---|---|
//! | 10:00 | 10:50 | it goes on |
//! | 10:00 | 11:10 | it fails |
//!
//! A new table is current as of its beginning: a tombstone that was about to expire then had no row
//! left to delete. The timestamps of messages are the producers' choice, so they count only for a
//! table whose position has no time.

use std::collections::VecDeque;
use std::time::Duration;

use connect::{Failure, FailureKind, TableId};

use super::topic::Ends;
use crate::native::{Config, TopicConfig};
use crate::transient;

/// A shorter retention counts as this one. A table that keeps up is current as of up to two surveys
/// ago.
const RETENTION_MIN: Duration = Duration::from_secs(3);
/// Times are remembered and stored in steps of this part of the retention. A table may fail two
/// steps earlier than it has to.
const STEPS: u64 = 32;

/// Offsets that a table passes without a message.
pub(super) struct OffsetGap {
    pub table: TableId,
    pub partition: usize,
    pub first: i64,
    pub last: i64,
    /// The table's time in the position, or else the timestamp of the message after the gap.
    pub current_as_of_ms: Option<u64>,
}

pub(super) struct Compaction {
    config: Config,
    /// The oldest first.
    surveys: VecDeque<Ends>,
}

impl Compaction {
    pub(super) fn new(config: Config, ends: Ends) -> Compaction {
        Compaction {
            config,
            surveys: VecDeque::from([ends]),
        }
    }

    pub(super) fn set_config(&mut self, config: Config) {
        self.config = config;
    }

    fn retention_ms(&self) -> u64 {
        let config = match self.config {
            Config::Known(config) => config,
            Config::Refused | Config::Absent => TopicConfig::DEFAULT,
        };
        let retention = config.delete_retention.max(RETENTION_MIN);
        u64::try_from(retention.as_millis()).unwrap_or(u64::MAX)
    }

    /// Keeps the newest survey, and one for each step of the retention before it.
    pub(super) fn note(&mut self, ends: Ends) {
        let retention_ms = self.retention_ms();
        let mut newest = self.surveys.iter().rev();
        if let (Some(last), Some(before)) = (newest.next(), newest.next())
            && last.asked_ms.saturating_sub(before.asked_ms) < retention_ms / STEPS
        {
            self.surveys.pop_back();
        }
        (self.surveys).retain(|old| ends.asked_ms.saturating_sub(old.asked_ms) <= retention_ms);
        self.surveys.push_back(ends);
    }

    /// The time to store for a table that goes on at the offsets `next`. It moves in steps, because
    /// each change costs a commit.
    pub(super) fn advance(&self, stored_ms: Option<u64>, next: &[i64]) -> Option<u64> {
        let is_reached = |ends: &&Ends| {
            let next = next.iter().chain(std::iter::repeat(&0));
            ends.offsets.iter().zip(next).all(|(end, next)| end <= next)
        };
        let step_ms = self.retention_ms() / STEPS;
        let is_news = |ms: &u64| stored_ms.is_none_or(|old| ms.saturating_sub(old) >= step_ms);
        let reached = self.surveys.iter().rfind(is_reached);
        (reached.map(|ends| ends.asked_ms).filter(is_news)).or(stored_ms)
    }

    /// Fails if a tombstone may have been among the offsets.
    pub(super) fn check(
        &self,
        topic: &str,
        skipped: OffsetGap,
        now_ms: u64,
    ) -> Result<(), Failure> {
        let OffsetGap {
            table,
            partition,
            first,
            last,
            current_as_of_ms,
        } = skipped;
        let is_reached = |ends: &&Ends| ends.offsets.get(partition).is_none_or(|end| *end <= first);
        let reached = self.surveys.iter().rfind(is_reached);
        let as_of_ms = reached.map(|ends| ends.asked_ms).max(current_as_of_ms);
        let behind_ms = as_of_ms.map_or(0, |ms| now_ms.saturating_sub(ms));
        if behind_ms <= self.retention_ms() {
            return Ok(());
        }
        let gap = || {
            format!(
                "partition {partition} of topic \"{topic}\" has no messages at offsets {first} to {last}, and the table is {} s behind",
                behind_ms / 1000
            )
        };
        match self.config {
            Config::Known(config) if config.is_compacted => {
                let message = format!(
                    "compaction may have removed tombstones that the table has not read, so it may have rows of deleted keys: {}, but delete.retention.ms is {}",
                    gap(),
                    config.delete_retention.as_millis()
                );
                Err(Failure::new(FailureKind::Tables(vec![table]), message).with_hint(
                    "ALTER SOURCE ... REFRESH TABLE empties the table and reads what the topic has now. Raise delete.retention.ms above the longest pause of the source, and above the time to read the whole topic.",
                ))
            }
            Config::Known(_) | Config::Absent => Ok(()),
            // Failing the table would be wrong for a topic that is not compacted, and REFRESH would
            // then lose expired messages.
            Config::Refused => {
                let message = format!(
                    "cannot tell whether compaction has removed tombstones: {}",
                    gap()
                );
                Err(transient(message).with_hint(
                    "Allow DescribeConfigs on the topic to the connection's user in the ACLs of the brokers.",
                ))
            }
        }
    }
}
