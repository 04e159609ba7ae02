//! Decides after how many bytes a new file is synced.
//!
//! A sync of the log waits for whatever the disk is writing, so each sync of a part should be short. But
//! a disk with slow syncs must not slow the writer much. So the next sync comes after as many bytes as a
//! fixed rate would bring in the time of the last one. On a fast disk that is the least interval. With
//! syncs of 5 ms it is a megabyte or two, and on a disk that is slower than the rate it is the greatest.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const BYTES_MIN: u64 = 256 << 10;
const BYTES_MAX: u64 = 16 << 20;
const BYTES_PER_SECOND: f64 = 200e6;

pub(super) struct SyncInterval(AtomicU64);

impl Default for SyncInterval {
    fn default() -> SyncInterval {
        SyncInterval(AtomicU64::new(BYTES_MIN))
    }
}

impl SyncInterval {
    pub fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Notes the time of a sync after a whole interval. A single slow one at most doubles the interval.
    pub fn note_sync(&self, took: Duration) {
        let bytes = (took.as_secs_f64() * BYTES_PER_SECOND) as u64;
        let bytes = bytes.min(2 * self.bytes()).clamp(BYTES_MIN, BYTES_MAX);
        self.0.store(bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the interval on which such a disk settles, and the writer's megabytes per second.
    fn settle(interval: &SyncInterval, latency_ms: f64, mb_per_second: f64) -> (u64, f64) {
        let seconds = || latency_ms / 1e3 + interval.bytes() as f64 / 1e6 / mb_per_second;
        for _ in 0..30 {
            interval.note_sync(Duration::from_secs_f64(seconds()));
        }
        (interval.bytes(), interval.bytes() as f64 / 1e6 / seconds())
    }

    #[test]
    fn syncs_are_small_unless_that_would_slow_the_writer() {
        let interval = SyncInterval::default();
        assert_eq!(settle(&interval, 0.3, 500.0).0, BYTES_MIN);
        let (bytes, rate) = settle(&interval, 5.0, 500.0);
        assert!(bytes < 2 << 20 && rate > 199.0, "{bytes}, {rate}");
        assert_eq!(settle(&interval, 1.0, 125.0).0, BYTES_MAX);
        assert_eq!(settle(&interval, 0.3, 500.0).0, BYTES_MIN);
        interval.note_sync(Duration::from_secs(1));
        assert_eq!(interval.bytes(), 2 * BYTES_MIN);
    }
}
