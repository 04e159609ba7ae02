//! Writes sorted entries into parts.

use std::cmp::Ordering;
use std::mem::take;
use std::sync::Arc;

use crate::index::{build_filter, key_hash, put_extent};
use crate::part::{FORMAT, bound};
use crate::{
    Block, Checksum, Entry, Extent, Group, NewFile, Part, PartRef, Result, Run, Sizes, Stats,
    Store, Sums,
};

/// A section ends when its index fills a block, or its filter two. The fewer there are, the sooner
/// the cache has them all.
const FILTER_BLOCKS: usize = 2;
/// A read that misses the cache decodes every entry of a block. The entries of an index are so short
/// that this would take several times as long as decompressing them.
const BLOCK_ENTRIES_MAX: usize = 384;
const BUFFER_BYTES: usize = 1 << 20;
/// A part also ends when its entries have this many times its size before compression.
const COMPRESSION_MAX: usize = 8;

pub struct RunWriter {
    store: Arc<dyn Store>,
    sizes: Sizes,
    parts: Vec<PartRef>,
    open: Option<PartWriter>,
    last_key: Option<Vec<u8>>,
}

impl RunWriter {
    pub fn new(store: &Arc<dyn Store>) -> RunWriter {
        RunWriter {
            store: Arc::clone(store),
            sizes: store.sizes(),
            parts: vec![],
            open: None,
            last_key: None,
        }
    }

    pub(crate) fn last_key(&self) -> Option<&[u8]> {
        self.last_key.as_deref()
    }

    /// The number of complete parts.
    pub(crate) fn parts(&self) -> usize {
        self.parts.len()
    }

    /// Groups must come in the order of their keys and values.
    pub fn push(&mut self, group: Group<'_>) -> Result<()> {
        let Group {
            key,
            value,
            updates,
        } = group;
        for &(time, diff) in updates {
            let order = self
                .last_key()
                .map_or(Ordering::Less, |last| repr::compare_bytes(last, key));
            assert!(order.is_le(), "keys are written in order");
            let open = match &mut self.open {
                Some(open) => open,
                none => none.insert(PartWriter::new(self.store.create()?, key)),
            };
            open.push(
                Entry {
                    key,
                    value,
                    time,
                    diff,
                },
                order.is_eq(),
            );
            if order.is_lt() {
                key.clone_into(self.last_key.get_or_insert_default());
            }
            if open.data.data_bytes() >= self.sizes.block_bytes
                || open.data.len() >= BLOCK_ENTRIES_MAX
            {
                open.end_block()?;
                // A filter takes about a byte for each key.
                let section_bytes = open
                    .index
                    .data_bytes()
                    .max(open.hashes.len() / FILTER_BLOCKS);
                if open.index.len() > 1 && section_bytes >= self.sizes.block_bytes {
                    open.end_section()?;
                }
                if (open.file.len as usize).max(open.raw_bytes / COMPRESSION_MAX)
                    >= self.sizes.part_bytes
                {
                    self.end_part()?;
                }
            }
        }
        Ok(())
    }

    pub(crate) fn end_part(&mut self) -> Result<()> {
        if let Some(open) = self.open.take() {
            let part = open.finish(self.last_key().unwrap_or_default())?;
            self.parts.push(PartRef { part, at: None });
        }
        Ok(())
    }

    /// Returns the run, and starts another.
    pub fn finish(&mut self) -> Result<Run> {
        self.end_part()?;
        self.last_key = None;
        Ok(Run(take(&mut self.parts).into()))
    }
}

struct PartWriter {
    file: BlockFile,
    data: Block,
    index: Block,
    root: Block,
    /// The hashes of the keys in the open section.
    hashes: Vec<u64>,
    stats: Stats,
    raw_bytes: usize,
    first: Box<[u8]>,
}

impl PartWriter {
    fn new(file: Box<dyn NewFile>, first: &[u8]) -> PartWriter {
        PartWriter {
            file: BlockFile {
                file,
                buffer: vec![],
                len: 0,
                checksum: Box::default(),
            },
            data: Block::default(),
            index: Block::default(),
            root: Block::default(),
            hashes: vec![],
            stats: Stats {
                time_min: u64::MAX,
                ..Stats::default()
            },
            raw_bytes: 0,
            first: bound(first).into(),
        }
    }

    fn push(&mut self, entry: Entry<'_>, repeats_key: bool) {
        let stats = &mut self.stats;
        stats.entries += 1;
        stats.deletions += u64::from(entry.diff < 0);
        stats.repeats += u64::from(repeats_key || entry.diff > 1);
        stats.time_min = stats.time_min.min(entry.time);
        stats.time_max = stats.time_max.max(entry.time);
        stats.sums = stats.sums.plus(Sums::of(&entry));
        if !repeats_key || self.hashes.is_empty() {
            self.hashes.push(key_hash(entry.key));
        }
        self.data.push(entry);
    }

    fn end_block(&mut self) -> Result<()> {
        self.raw_bytes += self.data.data_bytes();
        let entries = self.data.len() as i64;
        self.file
            .put_child(&mut self.index, &mut self.data, entries, None)
    }

    fn end_section(&mut self) -> Result<()> {
        let entries = self.index.entries().map(|child| child.diff).sum();
        self.file.put_child(
            &mut self.root,
            &mut self.index,
            entries,
            Some(&mut self.hashes),
        )
    }

    fn finish(mut self, last: &[u8]) -> Result<Arc<Part>> {
        self.end_block()?;
        self.end_section()?;
        let root = self.file.put(&mut self.root)?;
        self.file.flush()?;
        let BlockFile {
            file,
            len,
            checksum,
            ..
        } = self.file;
        let part = Arc::new(Part {
            id: file.id(),
            format: FORMAT,
            bytes: len.into(),
            checksum: checksum.digest(),
            root,
            stats: self.stats,
            first: self.first,
            last: bound(last).into(),
        });
        file.finish(&part)?;
        Ok(part)
    }
}

struct BlockFile {
    file: Box<dyn NewFile>,
    buffer: Vec<u8>,
    len: u32,
    checksum: Box<Checksum>,
}

impl BlockFile {
    /// Writes a block unless it is empty, and enters it into its parent.
    fn put_child(
        &mut self,
        parent: &mut Block,
        child: &mut Block,
        entries: i64,
        hashes: Option<&mut Vec<u64>>,
    ) -> Result<()> {
        let Some(key) = child.entries().next_back().map(|last| last.key.to_vec()) else {
            return Ok(());
        };
        let time = child.entries().fold(0, |time, entry| entry.time.max(time));
        let mut value = vec![];
        put_extent(self.put(child)?, &mut value);
        if let Some(hashes) = hashes {
            put_extent(self.put(&mut build_filter(hashes))?, &mut value);
        }
        parent.push(Entry {
            key: &key,
            value: &value,
            time,
            diff: entries,
        });
        Ok(())
    }

    fn put(&mut self, block: &mut Block) -> Result<Extent> {
        let (offset, before) = (self.len, self.buffer.len());
        block.encode(self.file.id(), offset, &mut self.buffer);
        let len = (self.buffer.len() - before) as u32;
        self.len = offset.checked_add(len).expect("parts are kept below 4 GiB");
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
        }
        Ok(Extent { offset, len })
    }

    fn flush(&mut self) -> Result<()> {
        self.checksum.update(&self.buffer);
        self.file.append(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }
}
