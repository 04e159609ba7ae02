//! The sizes at which a shard changes how it merges, checks and scans.

use super::BATCH_BYTES_MAX;

/// All nodes must use the same thresholds, because those of checks decide outcomes.
#[derive(Debug)]
pub struct Thresholds {
    /// Batches with at least this many updates are settled, so that a merge within apply takes only
    /// about a millisecond.
    pub(crate) settled_updates: usize,
    /// Batches with more bytes of rows in total are merged only if much of their content cancels
    /// out. The result of such a merge is divided into batches of a third of this size.
    pub(crate) merge_bytes_max: usize,
    /// Number of insert-only batches that are merged together in a shard without lookups.
    pub(crate) wide_tier_batches: usize,
    /// If the changed rows times the comparisons of a check exceed this limit, the rows count as
    /// changed: nothing else is applied while a check runs.
    pub(crate) comparisons_max: usize,
    /// If more rows that a check covers have changed, their columns count as changed, too.
    pub(crate) compared_rows_max: usize,
    /// Minimum number of rows in a piece of a scan, because each piece starts with a search in each
    /// run.
    pub(crate) piece_rows: usize,
}

impl Thresholds {
    pub const PRODUCTION: Thresholds = Thresholds {
        settled_updates: 4096,
        merge_bytes_max: BATCH_BYTES_MAX,
        wide_tier_batches: 16,
        comparisons_max: 1 << 22,
        compared_rows_max: 20_000,
        piece_rows: 1 << 15,
    };

    /// Lets tests reach every code path with a few rows.
    pub const SMALL: Thresholds = Thresholds {
        settled_updates: 16,
        merge_bytes_max: 600,
        wide_tier_batches: 6,
        comparisons_max: 64,
        compared_rows_max: 8,
        piece_rows: 4,
    };
}
