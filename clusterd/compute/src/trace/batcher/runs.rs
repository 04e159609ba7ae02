//! Updates in sorted runs, in memory and on disk, until they become one batch.

use crate::data::types::{T, Update, Updates};
use crate::pace::{Slice, Stall};
use crate::trace::BatchReader;
use crate::trace::batch::{NewCombiner, RunMerger, SortedBatch, UpdateBuffer, span};
use crate::trace::budget::Usage;
use crate::trace::job_queue::JobKind;
use crate::trace::resources::{Job, Resources};
use crate::trace::{RowBatch, TraceBatch, stored};
use differential_dataflow::trace::Description;
use std::mem::take;

/// With fewer waiting updates than this, consolidation is not worth the effort.
pub(super) const CONSOLIDATE_MIN: usize = 1 << 16;

#[derive(Default)]
pub(super) struct Runs {
    /// Updates that are not sorted yet.
    recent: UpdateBuffer,
    in_memory: Vec<SortedBatch>,
    /// The updates and the bytes of `in_memory`.
    len: usize,
    bytes: usize,
    /// The runs are merged when they hold this many updates, because some may cancel out.
    merge_at: usize,
    /// With the number of updates that it merges.
    merger: Option<(Box<RunMerger>, usize)>,
    /// Each with the memory that it keeps.
    writes: Vec<(Job<TraceBatch>, usize)>,
    on_disk: Vec<TraceBatch>,
    disk_bytes: u64,
    /// Whether the merge or the write in progress yields the batch.
    is_finishing: bool,
}

impl Runs {
    pub fn push(&mut self, update: Update<'_>) {
        self.recent.push(update);
        self.end_full_run();
    }

    pub fn push_message(&mut self, updates: Updates) {
        self.recent.append(updates);
        self.end_full_run();
    }

    fn end_full_run(&mut self) {
        if self.recent.is_full() {
            self.end_run();
        }
    }

    fn end_run(&mut self) {
        if !self.recent.is_empty() {
            let run = take(&mut self.recent).into_batch(span(0, None));
            self.push_run(run);
        }
    }

    fn push_run(&mut self, run: SortedBatch) {
        // Empty runs would pile up: they bring no merge nearer.
        if !run.is_empty() {
            self.len += run.len();
            self.bytes += run.heap_bytes();
            self.in_memory.push(run);
        }
    }

    fn take_runs(&mut self) -> Vec<SortedBatch> {
        (self.len, self.bytes) = (0, 0);
        take(&mut self.in_memory)
    }

    /// Consolidates if there are many updates. All must have this time.
    pub fn consolidate(
        &mut self,
        time: T,
        combiner: Option<NewCombiner>,
        slice: &mut Slice<'_>,
    ) -> Result<(), Stall> {
        if self.merger.is_none() && self.len > self.merge_at.max(CONSOLIDATE_MIN) {
            let merger = self.begin_merge();
            if let Some(new) = combiner {
                merger.combine_with(new(), time);
            }
        }
        self.end_consolidation(slice)
    }

    fn end_consolidation(&mut self, slice: &mut Slice<'_>) -> Result<(), Stall> {
        if let Some((merger, before)) = self.end_merge(slice)? {
            let merged = merger.done(span(0, None));
            // If few updates cancelled out, wait longer before the next attempt.
            let factor = if merged.len() < before / 4 * 3 { 2 } else { 16 };
            self.merge_at = factor * merged.len();
            self.push_run(merged);
        }
        Ok(())
    }

    fn begin_merge(&mut self) -> &mut RunMerger {
        let updates = self.len;
        let merger = Box::new(RunMerger::new(self.take_runs()));
        &mut self.merger.insert((merger, updates)).0
    }

    fn end_merge(
        &mut self,
        slice: &mut Slice<'_>,
    ) -> Result<Option<(Box<RunMerger>, usize)>, Stall> {
        while let Some((merger, _)) = &mut self.merger {
            slice.next_piece()?;
            if merger.work() {
                break;
            }
        }
        Ok(self.merger.take())
    }

    /// Takes the updates of other runs.
    pub fn append(&mut self, other: &mut Runs, slice: &mut Slice<'_>) -> Result<(), Stall> {
        other.end_consolidation(slice)?;
        slice.next_piece()?;
        other.end_run();
        other
            .take_runs()
            .into_iter()
            .for_each(|run| self.push_run(run));
        self.writes.append(&mut other.writes);
        self.on_disk.append(&mut other.on_disk);
        self.disk_bytes += take(&mut other.disk_bytes);
        Ok(())
    }

    pub fn has_spilled(&self) -> bool {
        !self.writes.is_empty() || !self.on_disk.is_empty()
    }

    /// Starts to write the runs that are in memory.
    pub fn spill(&mut self, resources: &Resources) {
        self.write(vec![], span(0, None), resources);
    }

    fn write(
        &mut self,
        mut runs: Vec<TraceBatch>,
        description: Description<T>,
        resources: &Resources,
    ) {
        self.end_run();
        let bytes = self.bytes;
        runs.extend(
            self.take_runs()
                .into_iter()
                .map(RowBatch::new)
                .map(TraceBatch::Memory),
        );
        let job = resources.spawn(JobKind::rewriting(&runs), |store| {
            stored::write(store, runs, description)
        });
        self.writes.push((job, bytes));
    }

    /// Takes the results of the writes that have ended.
    pub fn collect_writes(&mut self) {
        let ended = self.writes.extract_if(.., |(job, _)| job.is_done());
        for run in ended.filter_map(|(mut job, _)| job.take().ok()) {
            self.disk_bytes += run.on_disk().map_or(0, |stored| stored.run().bytes());
            self.on_disk.push(run);
        }
    }

    /// Merges all runs. The batch is on disk if any of them is. No update may be pushed from the first
    /// call on.
    pub fn finish(
        &mut self,
        description: Description<T>,
        resources: &Resources,
        slice: &mut Slice<'_>,
    ) -> Result<TraceBatch, Stall> {
        let in_memory = |batch| Ok(TraceBatch::Memory(RowBatch::new(batch)));
        self.collect_writes();
        if !self.writes.is_empty() {
            return Err(Stall::Disk);
        }
        if !self.is_finishing {
            self.end_consolidation(slice)?;
            slice.next_piece()?;
            self.is_finishing = true;
            if self.has_spilled() {
                let runs = take(&mut self.on_disk);
                self.write(runs, description, resources);
                return Err(Stall::Disk);
            }
            if self.in_memory.is_empty() {
                return in_memory(take(&mut self.recent).into_batch(description));
            }
            self.end_run();
            self.begin_merge();
        }
        match self.end_merge(slice)? {
            Some((merger, _)) => in_memory(merger.done(description)),
            None => Ok(self.on_disk.pop().expect("the last write has ended")),
        }
    }

    pub fn usage(&self) -> Usage {
        let merging = self
            .merger
            .as_ref()
            .map_or(0, |(merger, _)| merger.heap_bytes());
        let evictable_bytes = self.bytes + self.recent.heap_bytes();
        let writing_bytes = self.writes.iter().map(|(_, bytes)| bytes).sum();
        Usage {
            memory_bytes: evictable_bytes + merging + writing_bytes,
            evictable_bytes,
            writing_bytes,
            disk_bytes: self.disk_bytes,
            updates: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::types::WideDiff;
    use repr::Row;

    #[test]
    fn updates_that_cancel_leave_no_run() {
        let mut runs = Runs::default();
        for diff in [WideDiff::ONE, -WideDiff::ONE] {
            runs.push(Update::new(&Row::empty(), Default::default(), 0, diff));
        }
        runs.end_run();
        assert!(runs.in_memory.is_empty());
    }
}
