//! Size-tiered compaction: which runs to merge, and how.
//!
//! A merge goes through the keys in steps. After each, the runs before it can be replaced by the
//! merged part of the keys and what is left of the inputs, so it needs little free space. The parts
//! in which a step ends are rewritten without their first keys. A large part that overlaps no other
//! moves to the output as it is, so ascending keys are written only once.

use std::sync::Arc;

use fault_injection::Bug;
use repr::Timestamp;

use crate::Part;
use crate::part::bound;
use crate::{KeyRange, Merge, PartRef, Result, Run, RunWriter, Scan, Store};

/// Number of runs of a similar size that triggers a merge.
const TIER_RUNS: usize = 4;
/// The largest of them has at most this many times the size of the smallest.
const TIER_SPREAD: u64 = 3;
/// With more runs, the smallest are merged whatever their sizes.
const RUNS_MAX: usize = 16;
/// Runs are also merged if `1 / DELETED_FRACTION` of the entries, or bytes, belong to deletions
/// that no one can read any more.
const DELETED_FRACTION: u64 = 5;
/// A step writes this many parts for each input, so rewriting one of each costs little.
const STEP_PARTS: usize = if cfg!(test) { 1 } else { 4 };

/// The runs of a tree that should be merged next, if any.
pub fn runs_to_merge(runs: &[Run], since: Timestamp) -> Vec<Run> {
    let mut runs = runs.to_vec();
    runs.sort_by_cached_key(Run::bytes);
    for (at, smallest) in runs.iter().enumerate() {
        let tier = runs[at..].partition_point(|run| run.bytes() <= TIER_SPREAD * smallest.bytes());
        if tier >= TIER_RUNS {
            return runs[at..at + tier.min(RUNS_MAX)].to_vec();
        }
    }
    if runs.len() > RUNS_MAX {
        return runs[..TIER_RUNS].to_vec();
    }
    runs.retain(|run| run.time_max() <= since);
    let parts = || runs.iter().flat_map(Run::parts);
    let stats = || parts().map(|part| &part.stats);
    let may_cancel = runs.len() > 1
        || stats().any(|stats| stats.deletions > 0 && stats.time_min < stats.time_max);
    let deletions: u64 = stats().map(|stats| stats.deletions).sum();
    let deleted_bytes: u64 = parts().map(|part| deleted_bytes(part)).sum();
    let is_wasteful = deletions * DELETED_FRACTION >= stats().map(|stats| stats.entries).sum()
        || deleted_bytes * DELETED_FRACTION >= parts().map(|part| part.bytes).sum();
    if may_cancel && is_wasteful {
        runs
    } else {
        vec![]
    }
}

/// The runs of a tree whose merge removes all deletions up to `since`. None if there are no such
/// deletions, as far as the statistics of the parts tell.
pub fn runs_to_purge(runs: &[Run], since: Timestamp) -> Vec<Run> {
    let is_old = |listed: &PartRef| listed.at.unwrap_or(listed.part.stats.time_min) <= since;
    let has_old_deletions = |listed: &PartRef| is_old(listed) && listed.part.stats.deletions > 0;
    if !runs.iter().any(|run| run.0.iter().any(has_old_deletions)) {
        return vec![];
    }
    let old = runs.iter().filter(|run| run.0.iter().any(is_old));
    old.cloned().collect()
}

/// An estimate of the bytes of a file that belong to deletions.
fn deleted_bytes(part: &Part) -> u64 {
    let by_count = part.bytes * part.stats.deletions / part.stats.entries.max(1);
    // The deleted values are larger in total than the inserted ones.
    if part.stats.sums.bytes < 0 {
        by_count.max(part.bytes / 2)
    } else {
        by_count
    }
}

/// A merge of runs into one. Times before `since` become `since`.
pub struct Compaction {
    store: Arc<dyn Store>,
    since: Timestamp,
    merged: Vec<PartRef>,
    inputs: Vec<Run>,
}

impl Compaction {
    pub fn new(store: &Arc<dyn Store>, inputs: Vec<Run>, since: Timestamp) -> Compaction {
        Compaction {
            store: Arc::clone(store),
            since,
            merged: vec![],
            inputs,
        }
    }

    pub fn is_done(&self) -> bool {
        self.inputs.is_empty()
    }

    /// Together these have the content of the original runs.
    pub fn runs(&self) -> Vec<Run> {
        let all = self
            .inputs
            .iter()
            .cloned()
            .chain([self.merged.iter().cloned().collect()]);
        all.filter(|run| !run.is_empty()).collect()
    }

    pub fn finish(mut self) -> Result<Run> {
        while !self.is_done() {
            self = self.step()?;
        }
        Ok(Run(self.merged.into()))
    }

    pub fn step(mut self) -> Result<Compaction> {
        let next_movable = self.move_parts();
        let range = KeyRange {
            start: vec![],
            end: next_movable.clone(),
        };
        let mut merge = Merge::new(
            &self.store,
            &self.inputs,
            &[],
            Scan {
                range,
                floor: self.since,
                ..Scan::all()
            },
        );
        let (mut writer, mut end) = (RunWriter::new(&self.store), next_movable);
        if Bug::MergeLosesRow.is_active() {
            merge.next_group()?;
        }
        while let Some(group) = merge.next_group()? {
            if writer.parts() >= STEP_PARTS * self.inputs.len()
                && writer.last_key() != Some(group.key)
            {
                end = Some(group.key.to_vec());
                break;
            }
            writer.push(group)?;
        }
        self.merged.extend_from_slice(&writer.finish()?.0);
        self.inputs = match end {
            Some(end) => self
                .inputs
                .iter()
                .map(|run| self.rest_of(run, &end))
                .collect::<Result<_>>()?,
            None => vec![],
        };
        self.inputs.retain(|run| !run.is_empty());
        Ok(self)
    }

    /// Moves the first parts as far as they need no rewrite. Returns where the next such part starts.
    fn move_parts(&mut self) -> Option<Vec<u8>> {
        let mut all = vec![];
        for (input, run) in self.inputs.iter().enumerate() {
            all.extend(run.0.iter().map(|listed| (input, listed.clone())));
        }
        all.sort_by(|a, b| a.1.part.first.cmp(&b.1.part.first));
        let large = self.store.sizes().part_bytes as u64 / 2;
        let (mut reached, mut moved, mut next) = (None, vec![0; self.inputs.len()], None);
        for (at, (input, listed)) in all.iter().enumerate() {
            let part = &listed.part;
            let is_alone = reached < Some(&part.first)
                && all
                    .get(at + 1)
                    .is_none_or(|(_, next)| part.last < next.part.first);
            if !is_alone || part.bytes < large || part.stats.deletions > 0 {
                reached = reached.max(Some(&part.last));
            } else if reached.is_none() {
                moved[*input] += 1;
                self.merged.push(listed.clone());
            } else {
                next = Some(part.first.to_vec());
                break;
            }
        }
        for (run, moved) in self.inputs.iter_mut().zip(moved) {
            *run = Run(run.0[moved..].into());
        }
        next
    }

    /// The entries of a run from a key on.
    fn rest_of(&self, run: &Run, start: &[u8]) -> Result<Run> {
        let (cut, whole) = run
            .0
            .split_at(run.0.partition_point(|listed| *listed.part.first < *start));
        let cut = cut
            .iter()
            .filter(|listed| *listed.part.last >= *bound(start))
            .cloned()
            .collect();
        let range = KeyRange {
            start: start.to_vec(),
            end: None,
        };
        let mut merge = Merge::new(
            &self.store,
            &[cut],
            &[],
            Scan {
                range,
                ..Scan::all()
            },
        );
        let mut writer = RunWriter::new(&self.store);
        while let Some(group) = merge.next_group()? {
            writer.push(group)?;
        }
        Ok(writer.finish()?.0.iter().chain(whole).cloned().collect())
    }
}
