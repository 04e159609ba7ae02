//! Reads several runs and blocks as one sorted sequence.
//!
//! This is a k-way merge. Its inputs are kept in a list, sorted by their next entries. The input that
//! was read is first compared with its neighbour, so the entries of one large run cost two
//! comparisons each however many small runs there are. Otherwise a binary search finds its place.

use std::cmp::Ordering;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use repr::byte_prefix;
use repr::{Diff, Timestamp};

use crate::block::compare_pairs;
use crate::read::Blocks;
use crate::{Block, Caching, KeyRange, Result, Run, Store};

/// Skipping fewer entries costs less than opening the runs does, so the store is not told of them.
const SKIPPED_ENTRIES_MIN: u64 = 64;
/// An input prefetches the entry that is so many ahead. The processor does not foresee the reads of wide rows.
const PREFETCH_DISTANCE: usize = 4;

/// The keys and times that a [`Merge`] reads.
#[derive(Clone, Debug)]
pub struct Scan {
    pub range: KeyRange,
    pub backwards: bool,
    pub times: RangeInclusive<Timestamp>,
    /// Replaces earlier times.
    pub floor: Timestamp,
    pub caching: Caching,
}

impl Scan {
    /// All updates, once.
    pub fn all() -> Scan {
        Scan {
            range: KeyRange::default(),
            backwards: false,
            times: 0..=Timestamp::MAX,
            floor: 0,
            caching: Caching::Bypass,
        }
    }

    /// The content at a time.
    pub fn at(ts: Timestamp) -> Scan {
        Scan {
            times: 0..=ts,
            floor: ts,
            caching: Caching::Keep,
            ..Scan::all()
        }
    }

    #[inline]
    pub(crate) fn take(&self, left: &mut Range<usize>) -> Option<usize> {
        if self.backwards {
            left.next_back()
        } else {
            left.next()
        }
    }
}

/// The entries with one key and one value.
#[derive(Clone, Copy, Debug)]
pub struct Group<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    /// Consolidated, and sorted by time. Empty if they cancel out.
    pub updates: &'a [(Timestamp, Diff)],
}

impl Group<'_> {
    #[inline]
    pub fn count(&self) -> Diff {
        self.updates
            .iter()
            .fold(0, |sum, (_, diff)| sum.wrapping_add(*diff))
    }
}

pub struct Merge {
    store: Arc<dyn Store>,
    scan: Scan,
    inputs: Vec<Input>,
    /// Inputs that have not been read yet.
    unopened: Range<usize>,
    /// The inputs that have an entry, the next one last.
    order: Vec<usize>,
    /// An entry of the current group, if its input has left this block.
    left_block: Option<Arc<Block>>,
    /// The input and the position of that entry.
    current: (usize, usize),
    updates: Vec<(Timestamp, Diff)>,
    /// The entries that were read and have cancelled out.
    skipped: u64,
    /// A scan must not go on with an input missing.
    failure: Option<repr::SqlError>,
}

struct Input {
    blocks: Option<Blocks>,
    block: Arc<Block>,
    at: Option<Timestamp>,
    head: usize,
    prefix: u128,
    left: Range<usize>,
}

impl Input {
    /// Returns false at the end.
    #[inline]
    fn advance(&mut self, store: &dyn Store, scan: &Scan) -> Result<bool> {
        loop {
            if let Some(head) = scan.take(&mut self.left) {
                if self.left.len() >= PREFETCH_DISTANCE {
                    self.block.prefetch(if scan.backwards {
                        head - PREFETCH_DISTANCE
                    } else {
                        head + PREFETCH_DISTANCE
                    });
                }
                (self.head, self.prefix) = (head, byte_prefix(self.block.pair(head).0));
                return Ok(true);
            }
            let next = self.blocks.as_mut().map(|blocks| blocks.next(store, scan));
            let Some((block, at)) = next.transpose()?.flatten() else {
                return Ok(false);
            };
            (self.left, self.block, self.at) = (block.within(&scan.range), block, at);
        }
    }

    fn skip_to(&mut self, store: &dyn Store, scan: &Scan, pair: (&[u8], &[u8])) -> Result<()> {
        if let Some(blocks) = &mut self.blocks {
            blocks.skip_to(store, &scan.range, pair)?;
        }
        while self.advance(store, scan)? {
            if self.block.pair(self.head) >= pair {
                self.left.start = self.head;
                break;
            }
        }
        Ok(())
    }

    #[inline]
    fn compare(&self, other: &Input) -> Ordering {
        self.prefix
            .cmp(&other.prefix)
            .then_with(|| compare_pairs(self.block.pair(self.head), other.block.pair(other.head)))
    }
}

impl Merge {
    /// Reads nothing yet.
    pub fn new(store: &Arc<dyn Store>, runs: &[Run], blocks: &[Arc<Block>], scan: Scan) -> Merge {
        let input = |blocks, block: Arc<Block>| Input {
            blocks,
            left: block.within(&scan.range),
            block,
            at: None,
            head: 0,
            prefix: 0,
        };
        let runs = runs
            .iter()
            .map(|run| input(Some(Blocks::new(run.clone(), &scan.range)), Arc::default()));
        let inputs: Vec<_> = runs
            .chain(blocks.iter().map(|block| input(None, Arc::clone(block))))
            .collect();
        Merge {
            store: Arc::clone(store),
            scan,
            unopened: 0..inputs.len(),
            inputs,
            order: vec![],
            left_block: None,
            current: (0, 0),
            updates: vec![],
            skipped: 0,
            failure: None,
        }
    }

    /// Starts again with the entries of one key. Neighbouring keys share their blocks, so looking up
    /// many in order costs little more than a scan.
    pub fn restart_at(&mut self, key: &[u8]) -> Result<()> {
        self.scan.range.set_key(key);
        self.order.clear();
        self.unopened = 0..self.inputs.len();
        for input in &mut self.inputs {
            match &mut input.blocks {
                Some(blocks) if !input.block.surrounds(key) => {
                    input.left = 0..0;
                    let restarted = blocks.restart_at(&*self.store, key);
                    restarted.inspect_err(|error| self.failure = Some(error.clone()))?;
                }
                blocks => {
                    blocks.iter_mut().for_each(Blocks::clear);
                    input.left = input.block.within(&self.scan.range);
                }
            }
        }
        Ok(())
    }

    /// Starts again with the entries of one key from this value on. The scan must go forwards.
    pub fn restart_at_value(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.restart_at(key)?;
        let skip = |input: &mut Input| input.skip_to(&*self.store, &self.scan, (key, value));
        let skipped = self.inputs.iter_mut().try_for_each(skip);
        skipped.inspect_err(|error| self.failure = Some(error.clone()))
    }

    /// The count of one key and value. Passes all entries up to them, so the scan must go forwards, and the pairs of
    /// successive calls must ascend.
    pub fn count_of(&mut self, pair: (&[u8], &[u8])) -> Result<Diff> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        let is_there = self
            .skip_before(pair)
            .inspect_err(|error| self.failure = Some(error.clone()))?;
        Ok(if is_there && self.advance()? {
            self.group().count()
        } else {
            0
        })
    }

    /// Returns whether the next entry has the key and the value.
    fn skip_before(&mut self, pair: (&[u8], &[u8])) -> Result<bool> {
        while let Some(number) = self.unopened.next() {
            self.step(number)?;
        }
        while let Some(&number) = self.order.last() {
            let input = &mut self.inputs[number];
            let order = compare_pairs(input.block.pair(input.head), pair);
            if order.is_ge() {
                return Ok(order.is_eq());
            }
            input.left.start = input.block.gallop(input.left.clone(), pair);
            self.order.pop();
            self.step(number)?;
        }
        Ok(false)
    }

    /// Moves to the next group, which may have no updates. Returns false at the end.
    #[inline]
    pub fn advance(&mut self) -> Result<bool> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        self.read_group()
            .inspect_err(|error| self.failure = Some(error.clone()))
    }

    /// The group at which [`Merge::advance`] has stopped.
    #[inline]
    pub fn group(&self) -> Group<'_> {
        let (key, value) = self.block().pair(self.current.1);
        Group {
            key,
            value,
            updates: &self.updates,
        }
    }

    /// The block that has the key and the value of [`Merge::group`].
    #[inline]
    pub fn block(&self) -> &Block {
        (self.left_block.as_ref()).unwrap_or(&self.inputs[self.current.0].block)
    }

    /// The next group that has updates.
    #[inline]
    pub fn next_group(&mut self) -> Result<Option<Group<'_>>> {
        while self.advance()? {
            if !self.updates.is_empty() {
                return Ok(Some(self.group()));
            }
        }
        Ok(None)
    }

    fn read_group(&mut self) -> Result<bool> {
        while let Some(number) = self.unopened.next() {
            self.step(number)?;
        }
        self.updates.clear();
        let Some(mut number) = self.order.pop() else {
            return Ok(false);
        };
        loop {
            let input = &self.inputs[number];
            let (entry, prefix) = (input.block.entry(input.head), input.prefix);
            let time = input.at.unwrap_or(entry.time);
            if self.scan.times.contains(&time) && entry.diff != 0 {
                self.updates.push((time.max(self.scan.floor), entry.diff));
            }
            self.current = (number, input.head);
            self.left_block = input.left.is_empty().then(|| Arc::clone(&input.block));
            self.step(number)?;
            let is_same = |next: &&usize| {
                let next = &self.inputs[**next];
                next.prefix == prefix
                    && compare_pairs(
                        next.block.pair(next.head),
                        (self.group().key, self.group().value),
                    )
                    .is_eq()
            };
            let Some(&next) = self.order.last().filter(is_same) else {
                break;
            };
            number = next;
            self.order.pop();
        }
        if self.updates.len() > 1 {
            let entries = self.updates.len();
            consolidate(&mut self.updates);
            self.skipped += (entries - self.updates.len()) as u64;
        }
        Ok(true)
    }

    /// Advances an input, and puts it into its place.
    #[inline]
    fn step(&mut self, number: usize) -> Result<()> {
        if !self.inputs[number].advance(&*self.store, &self.scan)? {
            return Ok(());
        }
        let earlier = if self.scan.backwards {
            Ordering::Greater
        } else {
            Ordering::Less
        };
        let is_later = |other: &usize| self.inputs[*other].compare(&self.inputs[number]) != earlier;
        if self.order.last().is_none_or(is_later) {
            self.order.push(number);
        } else {
            self.order
                .insert(self.order.partition_point(is_later), number);
        }
        Ok(())
    }
}

impl Drop for Merge {
    fn drop(&mut self) {
        // Compactions and readers of changes do not come back to the same entries.
        let reads_one_time = self.scan.floor == *self.scan.times.end();
        if self.skipped < SKIPPED_ENTRIES_MIN || !reads_one_time {
            return;
        }
        let runs = self.inputs.iter().filter_map(|input| input.blocks.as_ref());
        // The largest run is the last to be replaced by a merge.
        let largest = runs.map(Blocks::run).max_by_key(|run| run.bytes());
        if let Some(part) = largest.and_then(|run| run.parts().next()) {
            self.store.note_skipped(part.id, self.skipped);
        }
    }
}

/// Sorts, adds up the differences of equal items, and removes those with sum 0.
pub fn consolidate<T: Ord>(updates: &mut Vec<(T, Diff)>) {
    updates.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    updates.dedup_by(|next, kept| {
        let same = next.0 == kept.0;
        if same {
            kept.1 = kept.1.wrapping_add(next.1);
        }
        same
    });
    updates.retain(|(_, diff)| *diff != 0);
}
