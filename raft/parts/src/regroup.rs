//! Makes fewer runs of the same parts, without reading or writing any.
//!
//! Keys that nearly ascend, such as the times of events, give each flush a part that overlaps only its
//! neighbours. A [`Compaction`](crate::Compaction) would rewrite them all. But a run may have any parts
//! that do not overlap, so every second one fits into the same run:
//!
//! ```text
//! 1---5                        1---5  7---11
//!    4---8                ->      4---8  10---14
//!       7---11
//!          10---14
//! ```
//!
//! Each part, in the order of their first keys, joins the first run that ends before it. That gives as
//! many runs as there are parts around the most crowded key, and no fewer are possible.

use crate::{PartRef, Run, Sizes};

/// Parts with less than `1 / SMALL_PART_FRACTION` of their full size on average are merged into larger ones.
const SMALL_PART_FRACTION: u64 = 8;
/// Runs with more parts are merged, too. That limits the number of parts below full size, each of which
/// takes an entry in ENV's state.
const PARTS_MAX: usize = 256;

/// Lists the same parts as at most half as many runs. Returns `None` if that is impossible, or if a merge
/// would gain more: it makes small parts larger, and removes deleted rows.
pub fn regrouped(runs: &[Run], sizes: &Sizes) -> Option<Vec<Run>> {
    let parts = Vec::from_iter(runs.iter().flat_map(|run| &*run.0));
    let bytes: u64 = runs.iter().map(Run::bytes).sum();
    if parts.len() > PARTS_MAX
        || bytes < (parts.len() * sizes.part_bytes) as u64 / SMALL_PART_FRACTION
        || parts.iter().any(|listed| listed.part.stats.deletions > 0)
    {
        return None;
    }
    let groups = fewest_runs(parts);
    let run = |parts: Vec<&PartRef>| parts.into_iter().cloned().collect();
    (2 * groups.len() <= runs.len()).then(|| groups.into_iter().map(run).collect())
}

/// The most parts of these runs that the search for one key has to look at.
pub fn overlap<'a>(runs: impl Iterator<Item = &'a Run>) -> usize {
    fewest_runs(runs.flat_map(|run| &*run.0).collect()).len()
}

fn fewest_runs(mut parts: Vec<&PartRef>) -> Vec<Vec<&PartRef>> {
    parts.sort_by_key(|listed| &listed.part.first);
    let mut groups: Vec<Vec<&PartRef>> = vec![];
    for listed in parts {
        // Bounds are cut, so equal ones may stand for keys in any order.
        let precedes = |last: &&PartRef| last.part.last < listed.part.first;
        match groups
            .iter_mut()
            .find(|run| run.last().is_some_and(precedes))
        {
            Some(run) => run.push(listed),
            None => groups.push(vec![listed]),
        }
    }
    groups
}
