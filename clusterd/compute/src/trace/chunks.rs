//! Gives an operator the rows of some batches without making its worker wait for a disk.
//!
//! If all batches are in memory, they are the only *chunk*. Otherwise another thread merges the selected
//! rows into small batches in memory, one ahead of the operator. These chunks ascend, and each has all
//! updates of its values. A key may continue in the next chunk, so no key has to fit into memory.
//!
//! Batches whose keys lie outside the range of the selection are left out. So if the keys of a view grow
//! with time, its recent ones need few batches, and neither the disk nor another thread.

use super::batch::{BatchBuilder, span};
use super::job_queue::JobKind;
use super::merged::MergedRows;
use super::resources::{Job, Resources};
use super::{RowBatch, TraceBatch};
use crate::data::key::{Key, KeyRef};
use crate::data::ordered;
use crate::data::types::{WideDiff, total};
use crate::pace::Stall;
use crate::trace::BatchReader;
use differential_dataflow::trace::implementations::BatchContainer;
use fault_injection::Bug;
use parts::{Caching, Scan};
use repr::Row;
use std::sync::Arc;

/// Chunks double from one block to this many, because some readers need only the first rows.
const CHUNK_BLOCKS_MAX: usize = 64;
/// To search so many batches in memory costs less than to make a selection.
const FEW_BATCHES: usize = 8;

/// The rows that chunks must have. They may have others, too.
pub enum Selection {
    All,
    From(Key),
    /// Ascending, and without duplicates.
    Keys(Arc<[Key]>),
    KeysOf(RowBatch),
    /// As `Keys`, but of the first `heads` sections (see `ordered`) only the first values that have not been deleted.
    Heads {
        keys: Arc<[Key]>,
        heads: usize,
        values: usize,
        /// Whether other sections follow, which are read whole.
        has_further_sections: bool,
    },
    ValuesFrom(Key, Row),
}

impl Selection {
    /// Whether the batch may have selected rows.
    fn reaches(&self, batch: &TraceBatch) -> bool {
        let within = |first: KeyRef<'_>, last: Option<KeyRef<'_>>| {
            batch.reaches(first.as_bytes(), last.map(KeyRef::as_bytes))
        };
        match self {
            Selection::All => true,
            Selection::From(key) => within(key.as_ref(), None),
            Selection::Keys(keys) | Selection::Heads { keys, .. } => (keys.first())
                .is_some_and(|first| within(first.as_ref(), keys.last().map(Key::as_ref))),
            Selection::KeysOf(batch) => {
                (batch.keys.get(0)).is_some_and(|first| within(first, batch.keys.last()))
            }
            Selection::ValuesFrom(key, _) => within(key.as_ref(), Some(key.as_ref())),
        }
    }
}

pub enum Chunks {
    InMemory(Vec<RowBatch>),
    /// The job returns its reader unless that was the last chunk.
    Fetching(Resources, Job<(RowBatch, Option<Box<ChunkReader>>)>),
    Done,
}

impl Chunks {
    /// `selection` is not called for few batches in memory.
    pub fn new(
        mut batches: Vec<TraceBatch>,
        selection: impl FnOnce() -> Selection,
        resources: &Resources,
    ) -> Chunks {
        if batches.len() > FEW_BATCHES || batches.iter().any(TraceBatch::is_on_disk) {
            let selection = selection();
            batches.retain(|batch| selection.reaches(batch));
            if batches.is_empty() {
                return Chunks::Done;
            }
            if batches.iter().any(TraceBatch::is_on_disk) {
                return Chunks::fetch(&batches, selection, resources);
            }
        }
        Chunks::InMemory(
            batches
                .into_iter()
                .filter_map(TraceBatch::into_memory)
                .collect(),
        )
    }

    fn fetch(batches: &[TraceBatch], selection: Selection, resources: &Resources) -> Chunks {
        let mut scan = Scan::all();
        match &selection {
            Selection::All => {}
            Selection::From(key) => {
                (scan.range.start, scan.caching) = (key.as_ref().as_bytes().to_vec(), Caching::Keep)
            }
            Selection::Keys(keys) | Selection::Heads { keys, .. } if keys.is_empty() => {
                return Chunks::Done;
            }
            // The scan has no rows until it restarts at the first key.
            Selection::Keys(_)
            | Selection::KeysOf(_)
            | Selection::Heads { .. }
            | Selection::ValuesFrom(..) => {
                (scan.range.end, scan.caching) = (Some(vec![]), Caching::Keep)
            }
        }
        let rows = MergedRows::new(batches.iter(), scan);
        Box::new(ChunkReader {
            rows,
            selection,
            next_key: 0,
            head: (0, 0),
            blocks: 1,
        })
        .start(resources)
    }

    pub fn next_chunk(&mut self) -> Result<Option<Vec<RowBatch>>, Stall> {
        let (chunk, rest) = match self {
            Chunks::Done => return Ok(None),
            Chunks::InMemory(batches) => (std::mem::take(batches), Chunks::Done),
            Chunks::Fetching(_, job) if Bug::OperatorSkipsFetch.is_active() && !job.is_done() => {
                return Ok(None);
            }
            Chunks::Fetching(resources, job) => {
                let (chunk, reader) = job.take()?;
                (
                    vec![chunk],
                    reader.map_or(Chunks::Done, |reader| reader.start(resources)),
                )
            }
        };
        *self = rest;
        Ok(Some(chunk))
    }
}

pub struct ChunkReader {
    rows: MergedRows,
    selection: Selection,
    next_key: usize,
    /// The section that is being read, and the number of its values so far, without deleted ones.
    head: (usize, usize),
    /// The size of the next chunk.
    blocks: usize,
}

impl ChunkReader {
    fn start(mut self: Box<Self>, resources: &Resources) -> Chunks {
        let job = resources.spawn(JobKind::Read, move |store| {
            let mut chunk = BatchBuilder::default();
            let read = self.read(self.blocks * store.sizes().block_bytes, &mut chunk);
            let has_more = if Bug::UnreadableBlockAsEmpty.is_active() {
                read == Ok(true)
            } else {
                read?
            };
            self.blocks = CHUNK_BLOCKS_MAX.min(2 * self.blocks);
            Ok((chunk.done(span(0, None)), has_more.then_some(self)))
        });
        Chunks::Fetching(resources.clone(), job)
    }

    /// Returns whether there may be more rows.
    fn read(&mut self, bytes_max: usize, chunk: &mut BatchBuilder) -> parts::Result<bool> {
        let mut bytes = 0;
        while bytes < bytes_max {
            if let Some(row) = self.rows.next_row()? {
                bytes += row.weight();
                chunk.push(row.key, row.value, row.updates);
                let Selection::Heads {
                    keys,
                    heads,
                    values,
                    has_further_sections,
                } = &self.selection
                else {
                    continue;
                };
                let section = ordered::section(row.value);
                let before = if section == self.head.0 {
                    self.head.1
                } else {
                    0
                };
                self.head = (
                    section,
                    before + usize::from(total(row.updates) != WideDiff::ZERO),
                );
                if self.head.1 < *values || section >= *heads {
                    continue;
                }
                if section + 1 < *heads || *has_further_sections {
                    let (key, next) = (
                        keys[self.next_key - 1].as_ref(),
                        ordered::section_start(section + 1),
                    );
                    self.rows
                        .restart_at_value(key.as_bytes(), next.as_bytes())?;
                    continue;
                }
            }
            let key = match &self.selection {
                Selection::All | Selection::From(_) => None,
                Selection::ValuesFrom(key, _) => (self.next_key == 0).then(|| key.as_ref()),
                Selection::Keys(keys) | Selection::Heads { keys, .. } => {
                    keys.get(self.next_key).map(Key::as_ref)
                }
                Selection::KeysOf(batch) => batch.keys.get(self.next_key),
            };
            let Some(key) = key else {
                return Ok(false);
            };
            if let Selection::ValuesFrom(_, value) = &self.selection {
                self.rows
                    .restart_at_value(key.as_bytes(), value.as_bytes())?;
            } else {
                self.rows.restart_at(key.as_bytes())?;
            }
            (self.next_key, self.head) = (self.next_key + 1, (0, 0));
        }
        Ok(true)
    }
}

/// The chunks of two lists of batches, paired so that any two values with the same key meet exactly
/// once. The smaller list is scanned, and the keys of each of its chunks are looked up in the other.
pub struct ChunkPairs {
    outer: Chunks,
    inner: Vec<TraceBatch>,
    is_left_outer: bool,
    /// A chunk of `outer`, and the remaining chunks of `inner` for it.
    current: Option<(Vec<RowBatch>, Chunks)>,
    resources: Resources,
}

impl ChunkPairs {
    pub fn new([left, right]: [Vec<TraceBatch>; 2], resources: &Resources) -> ChunkPairs {
        let updates = |batches: &[TraceBatch]| batches.iter().map(TraceBatch::len).sum::<usize>();
        let is_left_outer = updates(&left) <= updates(&right);
        let (outer, inner) = if is_left_outer {
            (left, right)
        } else {
            (right, left)
        };
        let outer = if updates(&outer) == 0 {
            Chunks::Done
        } else if outer.len() > 1 && inner.iter().any(TraceBatch::is_on_disk) {
            // The keys to look up must be in one batch.
            Chunks::fetch(&outer, Selection::All, resources)
        } else {
            Chunks::new(outer, || Selection::All, resources)
        };
        ChunkPairs {
            outer,
            inner,
            is_left_outer,
            current: None,
            resources: resources.clone(),
        }
    }

    /// A left and a right chunk.
    pub fn next_pair(&mut self) -> Result<Option<[Vec<RowBatch>; 2]>, Stall> {
        loop {
            if let Some((outer, inner)) = &mut self.current
                && let Some(inner) = inner.next_chunk()?
            {
                let outer = outer.clone();
                return Ok(Some(if self.is_left_outer {
                    [outer, inner]
                } else {
                    [inner, outer]
                }));
            }
            let Some(outer) = self.outer.next_chunk()? else {
                return Ok(None);
            };
            let keys = || match &outer[..] {
                [batch] => Selection::KeysOf(batch.clone()),
                _ => Selection::All,
            };
            let inner = Chunks::new(self.inner.clone(), keys, &self.resources);
            self.current = Some((outer, inner));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::batch::batch_of;
    use crate::trace::footprint::Footprint;
    use crate::trace::stored;
    use parts::{MemoryStore, Store};
    use repr::Datum;

    fn row(number: i64) -> Row {
        Row::pack([Datum::Int64(number)])
    }

    fn key(number: i64) -> Key {
        Key::new(row(number).as_ref(), &mut vec![])
    }

    fn in_memory(keys: &[i64]) -> RowBatch {
        let update = |key: &i64| ((row(*key), Row::empty()), 0, WideDiff::ONE);
        batch_of(&Vec::from_iter(keys.iter().map(update)), 0, 1)
    }

    fn on_disk(keys: &[i64]) -> TraceBatch {
        let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
        let batches = vec![TraceBatch::Memory(in_memory(keys))];
        stored::write(&store, batches, span(0, Some(1))).unwrap()
    }

    #[test]
    fn a_selection_reaches_a_batch_up_to_its_first_and_last_key() {
        let batches = [on_disk(&[10, 20]), TraceBatch::Memory(in_memory(&[10, 20]))];
        let reaches = |selection: Selection| batches.each_ref().map(|of| selection.reaches(of));
        for (keys, expected) in [
            (&[][..], false),
            (&[1, 9], false),
            (&[1, 10], true),
            (&[1, 15, 30], true),
            (&[20, 30], true),
            (&[21, 30], false),
        ] {
            let listed = keys.iter().copied().map(key).collect();
            assert_eq!(reaches(Selection::Keys(listed)), [expected; 2], "{keys:?}");
            let of_batch = Selection::KeysOf(in_memory(keys));
            assert_eq!(reaches(of_batch), [expected; 2], "{keys:?}");
        }
        for number in [9, 10, 20, 21] {
            assert_eq!(reaches(Selection::From(key(number))), [number <= 20; 2]);
            let values = Selection::ValuesFrom(key(number), Row::empty());
            assert_eq!(reaches(values), [(10..=20).contains(&number); 2]);
        }
    }

    #[test]
    fn many_batches_in_memory_are_left_out_only_if_no_outer_batch_reaches_them() {
        let batches = |keys: &[i64]| {
            let batch = |key: &i64| TraceBatch::Memory(in_memory(&[*key]));
            Vec::from_iter(keys.iter().map(batch))
        };
        let resources = Resources::in_memory(&Footprint::default());
        let inner = Vec::from_iter(0..=FEW_BATCHES as i64);
        for (outer, searched) in [(&[3][..], 1), (&[3, 5], inner.len())] {
            let mut pairs = ChunkPairs::new([batches(outer), batches(&inner)], &resources);
            let [_, right] = pairs.next_pair().unwrap().unwrap();
            assert_eq!(right.len(), searched);
        }
    }

    #[test]
    fn keys_beyond_those_on_disk_are_read_without_a_job() {
        let batches = vec![on_disk(&[10, 20]), TraceBatch::Memory(in_memory(&[30]))];
        let resources = Resources::in_memory(&Footprint::default());
        let mut chunks = Chunks::new(batches, || Selection::Keys([key(30)].into()), &resources);
        let chunk = chunks.next_chunk().unwrap().unwrap();
        assert_eq!(chunk[0].keys.get(0), Some(key(30).as_ref()));
    }
}
