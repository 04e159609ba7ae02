//! The speed at which other nodes have copied this node's parts.
//!
//! A large copy is late only in comparison with the last one, so equally slow links cause no
//! substitutes. All times exclude an allowance for round trips and syncs.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Instant;
use parking_lot::Mutex;
use repr::NodeId;

/// A copy at this rate is never late: 25 MB/s.
const NANOS_PER_BYTE_MIN: u64 = 40;
/// A copy is late if it takes this many times as long for each byte as the last one.
const LATE_FACTOR: u64 = 3;
/// The time of a smaller copy is mostly that of round trips and syncs.
const MEASURED_BYTES_MIN: u64 = 256 << 10;
/// A node that was overtaken is asked last for this long.
const SLOW_FOR: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct CopySpeeds(Mutex<MeasuredSpeeds>);

#[derive(Default)]
struct MeasuredSpeeds {
    nanos_per_byte: u64,
    slow_until: BTreeMap<NodeId, Instant>,
}

impl CopySpeeds {
    /// The time after which a copy of this size is late.
    pub(super) fn late_after(&self, bytes: u64) -> Duration {
        let nanos_per_byte = NANOS_PER_BYTE_MIN.max(LATE_FACTOR * self.0.lock().nanos_per_byte);
        Duration::from_nanos(bytes.saturating_mul(nanos_per_byte))
    }

    pub(super) fn note_copy(&self, bytes: u64, took: Duration) {
        if bytes >= MEASURED_BYTES_MIN {
            self.0.lock().nanos_per_byte = took.as_nanos() as u64 / bytes;
        }
    }

    /// Notes that a substitute has completed its copy before this node, which was asked earlier.
    pub(super) fn note_overtaken(&self, node: NodeId, now: Instant) {
        let before = self.0.lock().slow_until.insert(node, now + SLOW_FOR);
        if before <= Some(now) {
            tracing::warn!(%node, "a node copies parts much more slowly than others; check its link and its disk");
        }
    }

    pub(super) fn is_slow(&self, node: NodeId, now: Instant) -> bool {
        self.0.lock().slow_until.get(&node) > Some(&now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_that_is_as_slow_as_the_last_large_one_is_not_late() {
        let (speeds, bytes, took) = (CopySpeeds::default(), 10 << 20, Duration::from_secs(5));
        assert!(speeds.late_after(bytes) < took);
        speeds.note_copy(bytes, took);
        speeds.note_copy(100, took);
        assert!((2 * took..4 * took).contains(&speeds.late_after(bytes)));
    }
}
