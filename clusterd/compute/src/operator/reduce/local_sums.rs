//! Sums a worker's own rows per group before they are exchanged.

use crate::data::types::{T, Updates, WideDiff};
use crate::operator::accum::{AccumPlan, CounterPacker, Sparse};
use crate::operator::keying::{Keyer, add_rows};
use crate::operator::row_mfp::{BlockView, RowMask, View};
use crate::trace::footprint::{Footprint, Gauge};
use hashbrown::HashTable;
use repr::{BLOCK_ROWS, Row, RowPacker};

/// Sums per key at one time. If most rows have distinct keys, it passes them on without summing.
pub struct LocalSums {
    plan: AccumPlan,
    key_arity: usize,
    summands: Summands,
    time: T,
    rows: usize,
    /// The group of the previous row, which the next one often has, too.
    last_group: usize,
    keys: Vec<Row>,
    slots: Vec<i128>,
    sparse: Vec<Sparse>,
    /// The index of each group. A key can have two groups, one by each kind of fingerprint.
    table: HashTable<(Fingerprint, u32)>,
    packer: RowPacker,
    counters: CounterPacker,
    /// Rows to pass on individually before summing is tried again.
    bypass: usize,
    scratch: Vec<i128>,
    /// Reports the buffers, which keep their capacity while rows are summed.
    gauge: Gauge,
}

/// The meaning of the columns after the key.
pub enum Summands {
    /// Arguments of a row. The plan has their columns.
    Rows,
    /// A set, bits and a value (see `distinct`). It has the argument of the plan for each set and bit.
    DistinctValues(Vec<Vec<usize>>),
}

impl Summands {
    #[inline]
    fn add(
        &self,
        plan: &AccumPlan,
        row: &View<'_, '_>,
        diff: WideDiff,
        slots: &mut [i128],
        sparse: &mut Sparse,
    ) {
        match self {
            Summands::Rows => plan.accumulate(|column| row.value(column), diff, slots, sparse),
            Summands::DistinctValues(sets) => {
                let [set, bits, value] = [3, 2, 1].map(|back| row.value(row.arity() - back));
                for (bit, arg) in sets[set.unwrap_int32() as usize].iter().enumerate() {
                    if bits.unwrap_int32() >> bit & 1 == 1 {
                        plan.replace_null(*arg, value, diff, slots, sparse);
                    }
                }
            }
        }
    }
}

/// With fewer rows than this, the share of distinct keys says little.
const SAMPLE_ROWS_MIN: usize = 512;
/// Rows passed on individually after a sample with hardly any repeated keys.
const BYPASS_ROWS: usize = 1 << 16;
/// Maximum number of groups summed together: more would not fit the cache, and take long to emit.
const LOCAL_GROUPS_MAX: usize = 1 << 12;

impl LocalSums {
    pub fn new(plan: AccumPlan, key_arity: usize, summands: Summands) -> Self {
        LocalSums {
            summands,
            key_arity,
            scratch: vec![0; plan.slots()],
            plan,
            time: 0,
            rows: 0,
            last_group: 0,
            keys: vec![],
            slots: vec![],
            sparse: vec![],
            table: HashTable::new(),
            packer: RowPacker::new(),
            counters: CounterPacker::default(),
            bypass: 0,
            gauge: Footprint::building().new_gauge(),
        }
    }

    #[inline(always)]
    fn make_room(&mut self, time: T, out: &mut Updates) {
        if time != self.time || self.keys.len() >= LOCAL_GROUPS_MAX {
            self.flush(out);
            self.time = time;
        }
    }

    /// The index of the row's group, which is added if it is new.
    #[inline(always)]
    fn group_of(&mut self, row: &View<'_, '_>) -> usize {
        self.rows += 1;
        let short = Fingerprint::short(row, self.key_arity);
        let known = short.and_then(|short| self.table.find(short.hash(), |(of, _)| *of == short));
        let group = match known {
            Some((_, group)) => *group as usize,
            None => self.group_by_packed_key(row, short),
        };
        self.last_group = group;
        group
    }

    fn group_by_packed_key(&mut self, row: &View<'_, '_>, short: Option<Fingerprint>) -> usize {
        row.pack(0..self.key_arity, &mut self.packer);
        let key = self.packer.as_row_ref();
        if self
            .keys
            .get(self.last_group)
            .is_some_and(|last| last.as_ref() == key)
        {
            self.packer.clear();
            return self.last_group;
        }
        let print = short.unwrap_or_else(|| Fingerprint::Long(key.hash64()));
        let is_same = |(of, group): &(Fingerprint, u32)| {
            *of == print && self.keys[*group as usize].as_ref() == key
        };
        if let Some((_, group)) = self.table.find(print.hash(), is_same) {
            self.packer.clear();
            return *group as usize;
        }
        let group = self.keys.len();
        self.keys.push(self.packer.finish_row());
        self.slots.resize(self.slots.len() + self.plan.slots(), 0);
        self.sparse.push(Sparse::default());
        (self.table).insert_unique(print.hash(), (print, group as u32), |(of, _)| of.hash());
        group
    }
}

impl Keyer for LocalSums {
    fn add(&mut self, row: &View<'_, '_>, time: T, diff: WideDiff, out: &mut Updates) -> usize {
        if self.bypass > 0 {
            row.pack(0..self.key_arity, &mut self.packer);
            self.bypass -= 1;
            self.scratch.fill(0);
            let mut sparse = Sparse::default();
            self.summands
                .add(&self.plan, row, diff, &mut self.scratch, &mut sparse);
            let bytes = self.packer.byte_len();
            self.counters.push(
                &self.plan,
                (self.packer.as_row_ref(), time),
                &mut self.scratch,
                &sparse,
                out,
            );
            self.packer.clear();
            return bytes;
        }
        self.make_room(time, out);
        let group = self.group_of(row);
        let width = self.plan.slots();
        let slots = &mut self.slots[group * width..(group + 1) * width];
        self.summands
            .add(&self.plan, row, diff, slots, &mut self.sparse[group]);
        self.keys[group].byte_len()
    }

    fn add_block(&mut self, block: &BlockView<'_>, out: &mut Updates) -> usize {
        if self.bypass > 0 || !matches!(self.summands, Summands::Rows) {
            return add_rows(self, block, out);
        }
        self.make_room(block.time(), out);
        // A direct-mapped cache of places in `groups`. After a collision, a group is listed twice.
        let (mut groups, mut places) = (
            Vec::<(usize, RowMask)>::with_capacity(BLOCK_ROWS),
            [0u8; BLOCK_ROWS],
        );
        block.for_each(
            self.key_arity,
            #[inline(always)]
            |index, key| {
                let group = self.group_of(key);
                let place = &mut places[group % BLOCK_ROWS];
                match groups.get_mut(usize::from(*place)) {
                    Some((listed, rows)) if *listed == group => *rows |= 1 << index,
                    Some(_) | None => {
                        *place = groups.len() as u8;
                        groups.push((group, 1 << index));
                    }
                }
            },
        );
        self.plan
            .accumulate_block(block, &groups, &mut self.slots, &mut self.sparse);
        groups
            .iter()
            .map(|(group, _)| self.keys[*group].byte_len())
            .sum()
    }

    fn flush(&mut self, out: &mut Updates) {
        if self.rows >= SAMPLE_ROWS_MIN && self.keys.len() > self.rows / 2 {
            self.bypass = BYPASS_ROWS;
        }
        let counters = self.slots.chunks_exact_mut(self.plan.slots());
        for (key, (slots, sparse)) in self.keys.drain(..).zip(counters.zip(self.sparse.drain(..))) {
            self.counters
                .push(&self.plan, (key.as_ref(), self.time), slots, &sparse, out);
        }
        self.slots.clear();
        self.table.clear();
        self.rows = 0;
        if self.bypass > 0 {
            (self.keys, self.slots, self.sparse, self.table) = Default::default();
        }
        self.gauge.set(
            self.keys.capacity() * size_of::<Row>()
                + self.slots.capacity() * size_of::<i128>()
                + self.sparse.capacity() * size_of::<Sparse>()
                + self.table.allocation_size(),
        );
    }
}

/// What a group is found by: the bytes of a short key, or the hash of a long one.
#[derive(Clone, Copy, PartialEq)]
enum Fingerprint {
    /// The columns' bytes, and their number.
    Short(u64, u8),
    Long(u64),
}

impl Fingerprint {
    /// For a key of at most eight bytes that is copied from the input: it need not be packed.
    #[inline]
    fn short(row: &View<'_, '_>, key_arity: usize) -> Option<Fingerprint> {
        let (mut word, mut len) = (0, 0);
        for column in 0..key_arity {
            let bytes = row.copied(column)?.as_bytes();
            len += bytes.len();
            if len > size_of::<u64>() {
                return None;
            }
            word = match *bytes {
                [a, b] => word << 16 | u64::from(u16::from_be_bytes([a, b])),
                [a, b, c] => word << 24 | u64::from(u32::from_be_bytes([0, a, b, c])),
                [a, b, c, d] => word << 32 | u64::from(u32::from_be_bytes([a, b, c, d])),
                _ => (bytes.iter()).fold(word, |word, byte| word << 8 | u64::from(*byte)),
            };
        }
        Some(Fingerprint::Short(word, len as u8))
    }

    #[inline]
    fn hash(self) -> u64 {
        match self {
            Fingerprint::Short(word, _) => {
                let product = u128::from(word) * 0x9e37_79b9_7f4a_7c15;
                product as u64 ^ (product >> 64) as u64
            }
            Fingerprint::Long(hash) => hash,
        }
    }
}
