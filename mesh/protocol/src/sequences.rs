//! Requests for the numbers of sequences that ENV's leader gives out in order.

use crate::LeadClaim;
use repr::{GlobalId, NodeId};
use serde::{Deserialize, Serialize};
use state::state::SequenceValue;

const VERSION: u8 = 1;
const BYTES_MAX: usize = 8 << 20;

/// Numbers that one statement has taken: `first`, `first + increment`, ...
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Numbers {
    pub first: i64,
    pub increment: i64,
    pub count: u64,
    /// As in [`SequenceValue`].
    pub set_at: u64,
}

impl Numbers {
    /// The number that follows the last one.
    pub fn after(&self) -> Option<i64> {
        let steps = i128::from(self.count) * i128::from(self.increment);
        i64::try_from(i128::from(self.first) + steps).ok()
    }

    /// Appends `next` if it continues these numbers. Returns whether it does.
    pub fn extend(&mut self, next: Numbers) -> bool {
        let continues = (self.set_at, self.increment) == (next.set_at, next.increment)
            && self.after() == Some(next.first);
        if continues {
            self.count += next.count;
        }
        continues
    }
}

/// A sequence, and how many of its numbers a statement wants.
pub type Draw = (GlobalId, u64);

/// Body of [`Kind::DRAW_NUMBERS`](crate::Kind::DRAW_NUMBERS). It must be made after the last
/// statement of its batch has arrived. It may be repeated: the numbers of a lost answer are
/// skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrawCall {
    /// As in [`ReadPointCall`](crate::ReadPointCall).
    pub voted_term: u64,
    pub draws: Vec<Draw>,
}

/// Answer to a [`DrawCall`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrawAnswer {
    /// One result for each draw, in their order.
    Drawn(Vec<Drawn>),
    /// The node does not lead, or no quorum has confirmed it. The sender may ask again.
    Refused { reason: String },
}

/// The results of draws, which are in order only if the claim is confirmed. `None` if the node does not
/// lead, or has got no range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimedDraw(pub Option<(LeadClaim, Vec<Drawn>)>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Drawn {
    /// At least one number, and at most as many as were wanted.
    Numbers(Vec<Numbers>),
    /// The sequence has no more numbers.
    Exhausted,
    Dropped,
}

/// Body of [`Kind::NUMBER_RANGES`](crate::Kind::NUMBER_RANGES).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangesCall {
    Report,
    /// Give the unused numbers of this sequence back, and then report.
    Release(GlobalId),
    /// The report is empty. Sent from feature level 4 on.
    TakeBack(SpareNumbers),
}

/// Numbers that the sender has drawn and will not use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpareNumbers {
    pub node: NodeId,
    /// As in [`LockStreamCall`](crate::locks::LockStreamCall).
    pub incarnation: u64,
    /// Counts the sender's messages of this kind.
    pub message: u64,
    pub numbers: Vec<(GlobalId, Numbers)>,
}

/// Answer to a [`RangesCall`]: the sequences whose last reservation the node holds. Each position
/// is that of the number given out last, and `changed_at` is the log index of that reservation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangesReport(pub Vec<(GlobalId, SequenceValue)>);

crate::message!(VERSION, DrawCall, BYTES_MAX);
crate::message!(VERSION, DrawAnswer, BYTES_MAX);
crate::message!(VERSION, ClaimedDraw, BYTES_MAX);
crate::message!(VERSION, RangesCall, BYTES_MAX);
crate::message!(VERSION, RangesReport, BYTES_MAX);

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different versions exchange these.
    #[test]
    fn golden_bytes() {
        let call = DrawCall {
            voted_term: 7,
            draws: vec![(GlobalId(5), 3)],
        };
        assert_eq!(call.encode(), [1, 7, 1, 5, 3]);
        let numbers = Numbers {
            first: 4,
            increment: -1,
            count: 3,
            set_at: 9,
        };
        let drawn = vec![
            Drawn::Numbers(vec![numbers]),
            Drawn::Exhausted,
            Drawn::Dropped,
        ];
        let bytes = [1, 0, 3, 0, 1, 8, 1, 3, 9, 1, 2];
        assert_eq!(DrawAnswer::Drawn(drawn).encode(), bytes);
        let reason = "x".to_owned();
        assert_eq!(DrawAnswer::Refused { reason }.encode(), [1, 1, 1, b'x']);
        let claim = LeadClaim {
            term: 2,
            index: 9,
            voters: vec![[1, 3].into()],
            older_disks: [3].into(),
        };
        let claimed = ClaimedDraw(Some((claim, vec![Drawn::Dropped])));
        assert_eq!(claimed.encode(), [1, 1, 2, 9, 1, 2, 1, 3, 1, 3, 1, 2]);
        assert_eq!(RangesCall::Report.encode(), [1, 0]);
        assert_eq!(RangesCall::Release(GlobalId(5)).encode(), [1, 1, 5]);
        let take_back = RangesCall::TakeBack(SpareNumbers {
            node: NodeId(3),
            incarnation: 4,
            message: 6,
            numbers: vec![(GlobalId(5), numbers)],
        });
        assert_eq!(take_back.encode(), [1, 2, 3, 4, 6, 1, 5, 8, 1, 3, 9]);
        let report = RangesReport::decode(&[1, 1, 5, 8, 1, 2, 3]).unwrap();
        let [(id, value)] = report.0[..] else {
            panic!("{report:?}");
        };
        let read = (value.position.last_value, value.set_at, value.changed_at);
        assert_eq!((id, read), (GlobalId(5), (4, 2, 3)));
    }
}
