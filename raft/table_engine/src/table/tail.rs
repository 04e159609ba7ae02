//! Copies of batches in the order of a tree, so that they can be merged with its runs.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use parts::{Block, Entry, Store};

use crate::shard::{Batch, Projection};

/// Offsets in a block have 32 bits.
const BLOCK_BYTES: usize = 256 << 20;
/// Sorting more updates would hold up the other tasks of a thread.
const INLINE_UPDATES_MAX: usize = 10_000;

type LazyBlocks = Arc<OnceLock<Vec<Arc<Block>>>>;

/// The copies of one batch. Each is made by its first reader.
#[derive(Debug, Default)]
pub(crate) struct SortedTails(Mutex<Vec<(Projection, LazyBlocks)>>);

/// A batch is cloned only to be changed.
impl Clone for SortedTails {
    fn clone(&self) -> SortedTails {
        SortedTails::default()
    }
}

impl SortedTails {
    fn lock(&self) -> MutexGuard<'_, Vec<(Projection, LazyBlocks)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, projection: &Projection) -> LazyBlocks {
        let mut all = self.lock();
        let at = all
            .iter()
            .position(|(of, _)| of == projection)
            .unwrap_or_else(|| {
                all.push((projection.clone(), LazyBlocks::default()));
                all.len() - 1
            });
        Arc::clone(&all[at].1)
    }

    pub fn heap_bytes(&self) -> usize {
        self.lock()
            .iter()
            .filter_map(|(_, lazy)| lazy.get())
            .flatten()
            .map(|block| block.heap_bytes())
            .sum()
    }
}

pub(super) fn sorted(
    store: &dyn Store,
    batches: &[Arc<Batch>],
    projection: &Projection,
) -> Vec<Arc<Block>> {
    let mut blocks = vec![];
    for batch in batches {
        let lazy = batch.sorted.get(projection);
        let mut add = || blocks.extend_from_slice(lazy.get_or_init(|| sort(batch, projection)));
        let may_take_long = batch.updates() > INLINE_UPDATES_MAX || projection.key.is_computed();
        if lazy.get().is_none() && may_take_long {
            store.blocking(&mut add);
        } else {
            add();
        }
    }
    blocks
}

fn sort(batch: &Batch, projection: &Projection) -> Vec<Arc<Block>> {
    let (mut blocks, mut buffers) = (BlockList::default(), Default::default());
    batch.iter().for_each(|update| {
        let Ok(()) = projection.entries::<Infallible>(update, &mut buffers, |entry| {
            blocks.push(entry);
            Ok(())
        });
    });
    blocks.finish()
}

/// Turns entries in any order into sorted blocks.
#[derive(Default)]
pub(super) struct BlockList {
    full: Vec<Block>,
    last: Block,
}

impl BlockList {
    #[inline]
    pub fn push(&mut self, entry: Entry<'_>) {
        self.last.push(entry);
        if self.last.heap_bytes() >= BLOCK_BYTES {
            self.full.push(std::mem::take(&mut self.last));
        }
    }

    pub fn finish(mut self) -> Vec<Arc<Block>> {
        self.full.push(self.last);
        self.full.iter_mut().for_each(Block::sort);
        self.full.into_iter().map(Arc::new).collect()
    }
}
