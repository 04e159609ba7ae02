//! Reads a snapshot of which some batches are on disk. The reader's own thread waits for the blocks.

use super::Snapshot;
use super::layout::RowBuilder;
use super::merge::{CHECK_BYTES, multiplicity};
use super::span::Span;
use crate::trace::BatchReader;
use crate::trace::TraceBatch;
use crate::trace::merged::MergedRows;
use crate::trace::stored::StoredBatch;
use parts::{KeyRange, Scan};
use repr::{Diff, RowRef, SqlError};

/// The places from which a sample is taken. Each costs a block of every batch.
const SAMPLE_PLACES: usize = 128;

impl Snapshot {
    /// Whether a read may have to wait for files.
    pub fn is_on_disk(&self) -> bool {
        self.workers
            .iter()
            .flat_map(|of| &of.batches)
            .any(TraceBatch::is_on_disk)
    }

    fn stored_batches(&self) -> impl Iterator<Item = &StoredBatch> {
        self.trace_batches(None).filter_map(TraceBatch::on_disk)
    }

    /// The values in memory and the entries on disk.
    pub(super) fn stored_values(&self) -> usize {
        self.piece_count() + self.stored_batches().map(StoredBatch::len).sum::<usize>()
    }

    pub(super) fn count_on_disk(&self, span: &Span) -> Result<u64, SqlError> {
        let count =
            |batch: &StoredBatch| parts::count(&**batch.store(), batch.run(), &span.to_range());
        self.stored_batches().map(count).sum()
    }

    pub(super) fn show_from_disk(
        &self,
        worker: Option<usize>,
        span: &Span,
        backwards: bool,
        go_on: &dyn Fn() -> bool,
        see: &mut dyn FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<bool, SqlError> {
        let scan = Scan {
            range: span.to_range(),
            backwards,
            ..Scan::at(self.ts)
        };
        let mut rows = MergedRows::new(self.trace_batches(worker), scan);
        if let Some(key) = span.only_key() {
            // Filters spare it the batches that lack the key.
            rows.restart_at(key)?;
        }
        let (mut builder, mut unchecked_bytes) = (RowBuilder::new(self.layout()), 0);
        while let Some(row) = rows.next_row()? {
            if let Some((_, count)) = row.updates.first() {
                builder.set_key(row.key);
                if !see(builder.row(row.value), multiplicity(*count)?) {
                    return Ok(false);
                }
            }
            unchecked_bytes += row.weight();
            if unchecked_bytes >= CHECK_BYTES {
                unchecked_bytes = 0;
                if !go_on() {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Shows the first rows of ranges of equal size. An error only makes the sample smaller: the read
    /// that it is for will report it.
    pub(super) fn sample_from_disk(&self, rows: usize, see: &mut dyn FnMut(RowRef<'_>, Diff)) {
        let split = |first: &StoredBatch| {
            let runs = self.stored_batches().map(StoredBatch::run);
            parts::split_keys(&**first.store(), runs, rows.min(SAMPLE_PLACES)).ok()
        };
        let splits = self
            .stored_batches()
            .next()
            .and_then(split)
            .unwrap_or_default();
        for place in (0..=splits.len()).take(rows) {
            let KeyRange { start, end } = KeyRange::between(&splits, place);
            // No key starts with the greatest byte.
            let span = Span::between(&start, end.as_deref().unwrap_or(&[u8::MAX]));
            let mut left = (rows / (splits.len() + 1)).max(1);
            let _ = self.show_from_disk(None, &span, false, &|| false, &mut |row, count| {
                see(row, count);
                left -= 1;
                left > 0
            });
        }
    }
}
