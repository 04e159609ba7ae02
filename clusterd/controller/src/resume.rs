//! Resumes a subscription after its replica or leader has failed.
//!
//! The content of a collection at a given time is the same on every replica. So a subscription can
//! be restarted anywhere, at the last complete time, and changes that the client has already
//! received are filtered out: there are neither gaps nor duplicates.

use fault_injection::Bug;
use protocol::compute::SubscribeBatch;
use repr::Timestamp;

/// The part of a subscription that has been delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resume {
    as_of: Timestamp,
    /// Changes before this time have been delivered; `None`: all changes, the subscription is
    /// complete.
    delivered: Option<Timestamp>,
}

impl Resume {
    /// A subscription that begins at `as_of`, of which nothing has been delivered.
    pub fn new(as_of: Timestamp) -> Resume {
        Resume {
            as_of,
            delivered: Some(0),
        }
    }

    /// The time at which a restarted dataflow has to read its inputs.
    pub fn needed_from(&self) -> Timestamp {
        match self.delivered {
            Some(delivered) => self.as_of.max(delivered.saturating_sub(1)),
            None => Timestamp::MAX,
        }
    }

    /// Whether the initial rows at [`Resume::needed_from`] are still to be delivered.
    pub fn wants_snapshot(&self) -> bool {
        self.delivered
            .is_some_and(|delivered| delivered <= self.as_of)
    }

    /// The new part of a batch; `None` if nothing is new, or if there is a gap between it and the
    /// delivered changes.
    pub fn accept(&mut self, mut batch: SubscribeBatch) -> Option<SubscribeBatch> {
        let delivered = self.delivered?;
        let beyond = batch.upper.is_none_or(|upper| upper > delivered);
        // After a gap, changes would be lost: the batch comes from a dataflow that began later than
        // the delivered part ends.
        let joins = batch.lower <= delivered.max(self.as_of);
        if !beyond || !joins {
            return None;
        }
        if let Ok(updates) = &mut batch.updates
            && !Bug::SubscriptionRepeatsUpdates.is_active()
        {
            updates.retain(|(time, _, _)| *time >= delivered);
        }
        batch.lower = batch.lower.max(delivered);
        let needed_from = self.needed_from();
        self.delivered = batch.upper;
        assert!(
            self.needed_from() >= needed_from,
            "a subscription never needs history that it has released"
        );
        Some(batch)
    }
}
