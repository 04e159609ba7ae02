//! A batch on disk: one run of parts. Writing and loading block, so they are not for workers.
//!
//! An entry has the bytes of a key, and those of a value followed by the number of a *limb*. Parts add
//! up differences in 64 bits, and ours have 128. So a difference is split into limbs, each an entry of
//! its own, which parts can add up independently. Nearly all differences have only limb 0.
//!
//! ```text
//! (k, v) at 5 with -(3 * 2^24 + 7)   becomes   (k, v 0) at 5 with -7,  (k, v 1) at 5 with -3
//! ```

use super::TraceBatch;
use super::batch::BatchBuilder;
use super::merged::{MergedRow, MergedRows};
use crate::data::key::{Key, KeyRef};
use crate::data::rows::Item;
use crate::data::types::{T, WideDiff};
use crate::trace::BatchReader;
use differential_dataflow::trace::Description;
use parts::{Compaction, Group, Result, Run, RunWriter, Scan, Store};
use repr::{Row, RowRef};
use std::sync::Arc;

/// It takes 2^39 updates of one row to overflow the sum of such limbs.
const LIMB_BITS: u32 = 24;

pub struct StoredBatch {
    store: Arc<dyn Store>,
    run: Run,
    len: usize,
    retractions: usize,
    loaded_bytes: usize,
    description: Description<T>,
}

impl StoredBatch {
    pub fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    /// The same batch, read through another store.
    pub fn with_store(&self, store: Arc<dyn Store>) -> TraceBatch {
        open(
            store,
            self.run.clone(),
            self.loaded_bytes,
            self.description.clone(),
        )
    }

    pub fn run(&self) -> &Run {
        &self.run
    }

    pub fn retractions(&self) -> usize {
        self.retractions
    }

    /// An estimate from the batches that it was written from.
    pub fn loaded_bytes(&self) -> usize {
        self.loaded_bytes
    }
}

impl BatchReader for StoredBatch {
    fn len(&self) -> usize {
        self.len
    }

    fn description(&self) -> &Description<T> {
        &self.description
    }
}

/// Merges batches into one on disk. Earlier times may be advanced to the description's `since`.
pub fn write(
    store: &Arc<dyn Store>,
    batches: Vec<TraceBatch>,
    description: Description<T>,
) -> Result<TraceBatch> {
    let updates: usize = batches.iter().map(TraceBatch::len).sum();
    let bytes: usize = batches.iter().map(TraceBatch::loaded_bytes).sum();
    let on_disk = batches.iter().filter_map(TraceBatch::on_disk);
    let mut runs: Vec<Run> = on_disk.map(|batch| batch.run.clone()).collect();
    let scan = compacting_scan(&description);
    let since = scan.floor;
    let rows = MergedRows::new(batches.iter().filter(|batch| !batch.is_on_disk()), scan);
    // A compaction frees its inputs as it goes, unless they are still referred to.
    drop(batches);
    let mut run = write_run(store, rows)?;
    if !runs.is_empty() {
        runs.push(run);
        run = Compaction::new(store, runs, since).finish()?;
    }
    let loaded_bytes = run.entries() as usize * bytes.div_ceil(updates.max(1));
    Ok(open(Arc::clone(store), run, loaded_bytes, description))
}

/// The run must have been written by [`write_run`].
pub fn open(
    store: Arc<dyn Store>,
    run: Run,
    loaded_bytes: usize,
    description: Description<T>,
) -> TraceBatch {
    TraceBatch::Disk(Arc::new(StoredBatch {
        store,
        len: run.entries() as usize,
        retractions: run.parts().map(|part| part.stats.deletions as usize).sum(),
        loaded_bytes,
        run,
        description,
    }))
}

/// Merges batches into one in memory.
pub fn load(batches: &[TraceBatch], description: Description<T>) -> Result<TraceBatch> {
    let mut rows = MergedRows::new(batches.iter(), compacting_scan(&description));
    let mut builder = BatchBuilder::default();
    while let Some(row) = rows.next_row()? {
        builder.push(row.key, row.value, row.updates);
    }
    Ok(TraceBatch::Memory(builder.done(description)))
}

fn compacting_scan(description: &Description<T>) -> Scan {
    let floor = description.since().first().copied().unwrap_or(T::MAX);
    Scan {
        floor,
        ..Scan::all()
    }
}

pub fn write_run(store: &Arc<dyn Store>, mut rows: MergedRows) -> Result<Run> {
    let (mut writer, mut bytes, mut limbs) = (RunWriter::new(store), vec![], vec![]);
    while let Some(MergedRow {
        key,
        value,
        updates,
    }) = rows.next_row()?
    {
        let all_bits = updates
            .iter()
            .fold(0, |bits, (_, diff)| bits | diff.get().unsigned_abs());
        for number in 0..(u128::BITS - all_bits.leading_zeros()).div_ceil(LIMB_BITS) {
            value.as_bytes().clone_into(&mut bytes);
            bytes.push(number as u8);
            limbs.clear();
            limbs.extend(
                updates
                    .iter()
                    .map(|(time, diff)| (*time, limb(*diff, number))),
            );
            limbs.retain(|(_, limb)| *limb != 0);
            writer.push(Group {
                key: key.as_bytes(),
                value: &bytes,
                updates: &limbs,
            })?;
        }
    }
    writer.finish()
}

/// Limbs have the sign of their difference, so that a retraction cancels each of them.
fn limb(diff: WideDiff, number: u32) -> i64 {
    let magnitude = (diff.get().unsigned_abs() >> (number * LIMB_BITS)) % (1 << LIMB_BITS);
    magnitude as i64 * diff.get().signum() as i64
}

/// The key and the value of some entries, and the factor of their differences.
///
/// # Safety
/// The entries must be from the run of a [`StoredBatch`].
#[inline]
pub(super) unsafe fn decode(group: Group<'_>) -> (KeyRef<'_>, RowRef<'_>, WideDiff) {
    let (number, value) = group
        .value
        .split_last()
        .expect("a value ends with its limb");
    let factor = WideDiff::new(1 << (u32::from(*number) * LIMB_BITS));
    // SAFETY: `write_run` copied the bytes from a key and a row, and their block has passed its checksum.
    unsafe {
        (
            Key::from_item_bytes(group.key),
            Row::from_item_bytes(value),
            factor,
        )
    }
}
