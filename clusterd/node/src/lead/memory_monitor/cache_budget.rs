//! Sizes the block cache by the memory that nothing else needs.
//!
//! The cache can always be filled again, so it is the first to give way: it has its least size before
//! a dataflow is given up or a row is refused. It shrinks before the process reaches its limit, and
//! grows back to `--cache-bytes` as far as there is room.

/// The cache shrinks when less than this fraction of the memory is left.
const SHRINK_PART: u64 = 12;
/// The cache then leaves this fraction of the memory free. The distance from `SHRINK_PART` keeps a
/// full cache from shrinking at every check.
const FREE_PART: u64 = 8;
/// The cache keeps this fraction of the memory, for the index blocks that each write reads.
const LEAST_PART: u64 = 128;

#[derive(Clone, Copy)]
pub(super) struct CacheBudget {
    memory_bytes: u64,
    configured_bytes: u64,
}

impl CacheBudget {
    pub fn new(memory_bytes: u64, configured_bytes: u64) -> CacheBudget {
        CacheBudget {
            memory_bytes,
            configured_bytes,
        }
    }

    pub fn is_short(self, left_bytes: u64) -> bool {
        left_bytes < self.memory_bytes / SHRINK_PART
    }

    pub fn can_shrink(self, limit_bytes: u64) -> bool {
        limit_bytes > self.least_bytes()
    }

    pub fn can_grow(self, limit_bytes: u64) -> bool {
        limit_bytes < self.configured_bytes
    }

    /// The next limit of a cache that has `limit_bytes` and uses `cached_bytes` of them.
    /// `left_bytes` is the memory that the process can still allocate.
    pub fn next_limit(self, limit_bytes: u64, cached_bytes: u64, left_bytes: u64) -> u64 {
        let affordable = cached_bytes
            .saturating_add(left_bytes)
            .saturating_sub(self.memory_bytes / FREE_PART);
        let next = if self.is_short(left_bytes) {
            affordable.min(limit_bytes)
        } else {
            affordable.max(limit_bytes)
        };
        next.clamp(self.least_bytes(), self.configured_bytes)
    }

    fn least_bytes(self) -> u64 {
        self.configured_bytes.min(self.memory_bytes / LEAST_PART)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_gives_way_and_comes_back() {
        let budget = CacheBudget::new(1280, 320);
        for (limit, cached, left, next) in [
            (320, 320, 500, 320),
            (320, 320, 110, 320),
            (320, 320, 100, 260),
            (260, 260, 160, 260),
            (260, 260, 0, 100),
            (100, 100, 0, 10),
            (320, 0, 0, 10),
            (10, 10, 200, 50),
            (50, 10, u64::MAX, 320),
        ] {
            assert_eq!(budget.next_limit(limit, cached, left), next);
        }
    }

    #[test]
    fn a_small_cache_never_exceeds_its_flag() {
        assert_eq!(CacheBudget::new(1280, 4).next_limit(4, 4, 0), 4);
    }
}
