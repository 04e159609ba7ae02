//! Decides when the batches of an arrangement are merged.
//!
//! Without merges, an arrangement would keep every batch and every superseded update for ever, and
//! each lookup would search every batch. With too many merges, each small change would rewrite the
//! whole arrangement. So a batch is merged at once when the newer ones together have become as
//! large. That keeps the number of batches small and the number of merges per update low. When the
//! worker is idle, batches are merged earlier, but not if one is much larger than all newer ones
//! together, or if those retract little: that would free little memory. Batches with many bytes per
//! key, and those that newer keys hardly overlap, count as larger while the arrangement only grows. Tiny
//! ones are merged four at a time (see `spine`).

/// The rule's constants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exertion {
    /// Updates merged per activation while there is time.
    pub effort: usize,
    /// When idle, the oldest batch is not merged while it is at least this many times as large as
    /// all newer ones together; the factor halves from batch to batch. A greater factor copies
    /// updates more often. With a smaller one, more updates that would cancel stay in memory: up to
    /// `1 / factor` of the oldest batch.
    pub factor: usize,
}

impl Default for Exertion {
    fn default() -> Self {
        Exertion {
            effort: 1000,
            factor: 4,
        }
    }
}

/// When a batch is to be merged with the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    Never,
    /// When no other work waits.
    WhenIdle,
    Now,
}

/// The key of [`Exertion`] in a timely worker's configuration.
pub const EXERTION: &str = "compute/exertion";

/// A timely worker configuration with these parameters.
pub fn worker_config(exertion: Exertion) -> timely::WorkerConfig {
    let mut config = timely::WorkerConfig::default();
    config.set(EXERTION.to_owned(), exertion);
    config
}

impl Exertion {
    /// The urgency of merging a batch that has `older` batches before it.
    pub fn urgency(self, older: usize, updates: usize, newer_updates: usize) -> Urgency {
        let factor = self.factor.checked_shr(older as u32).unwrap_or(0).max(1);
        if updates <= newer_updates {
            Urgency::Now
        } else if updates < factor.saturating_mul(newer_updates) {
            Urgency::WhenIdle
        } else {
            Urgency::Never
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn effort_goes_to_batches_of_similar_size() {
        let rule = Exertion::default();
        assert_eq!(
            rule.urgency(0, 1_000_000, 8),
            Urgency::Never,
            "a small change does not merge the whole"
        );
        assert_eq!(rule.urgency(0, 1_000_000, 300_000), Urgency::WhenIdle);
        assert_eq!(rule.urgency(0, 1_000_000, 1_000_000), Urgency::Now);
        assert_eq!(rule.urgency(3, 400, 200), Urgency::Never);
        assert_eq!(rule.urgency(70, 200, 200), Urgency::Now);
    }
}
