//! Counters as the value of an update, so that they can be sorted and kept in a trace.
//!
//! The value has one column of bytes: the number of slots, the slots, and the sparse counters if there
//! are any, all as integers of variable length. It counts as often as the update's difference says. A
//! value without columns stands for one row, and for no other counter.

use super::{Accum, AccumPlan, Sparse, TOTAL};
use crate::data::diff::{plus, times};
use crate::data::types::{T, Update, Updates, WideDiff};
use crate::operator::envelope::{decode, encode};
use crate::trace::batch::Combiner;
use repr::{Datum, Row, RowPacker, RowRef};

#[derive(Default)]
pub struct CounterPacker {
    bytes: Vec<u8>,
    packer: RowPacker,
    /// As a combiner: the sum of the values so far.
    sum: Accum,
}

impl CounterPacker {
    /// Adds the update for the counters that a plan has accumulated, unless all are zero.
    pub fn push(
        &mut self,
        plan: &AccumPlan,
        (key, time): (RowRef<'_>, T),
        slots: &mut [i128],
        sparse: &Sparse,
        out: &mut Updates,
    ) {
        plan.count_nulls(slots);
        if plan.counts_only_rows() {
            if slots[TOTAL] != 0 {
                out.push(Update {
                    key,
                    value: RowRef::default(),
                    time,
                    diff: WideDiff::new(slots[TOTAL]),
                });
            }
        } else if let Some(value) = self.pack_parts(slots, sparse) {
            out.push(Update {
                key,
                value,
                time,
                diff: WideDiff::ONE,
            });
        }
    }

    /// `None` if all counters are zero.
    pub fn pack(&mut self, accum: &Accum) -> Option<Row> {
        self.pack_parts(&accum.slots, &accum.sparse)
            .map(RowRef::to_row)
    }

    fn pack_parts(&mut self, slots: &[i128], sparse: &Sparse) -> Option<RowRef<'_>> {
        let len = slots
            .iter()
            .rposition(|slot| *slot != 0)
            .map_or(0, |last| last + 1);
        self.bytes.clear();
        encode(len, &mut self.bytes);
        slots[..len]
            .iter()
            .for_each(|slot| encode(slot, &mut self.bytes));
        if !sparse.totals().is_empty() {
            encode(sparse, &mut self.bytes);
        } else if len == 0 {
            return None;
        }
        self.packer.clear();
        self.packer.push_inline(&Datum::Bytes(&self.bytes));
        Some(self.packer.as_row_ref())
    }
}

impl Combiner for CounterPacker {
    fn add(&mut self, value: RowRef<'_>, diff: WideDiff) {
        self.sum.add_packed(value, diff);
    }

    fn finish(&mut self) -> Option<Row> {
        let sum = std::mem::take(&mut self.sum);
        self.pack(&sum)
    }
}

impl Accum {
    pub fn add_packed(&mut self, value: RowRef<'_>, diff: WideDiff) {
        let Some(Datum::Bytes(mut bytes)) = value.iter().next() else {
            return self.add(&Accum::new(&[diff.get()], Sparse::default()));
        };
        let len: usize = decode(&mut bytes);
        self.slots.resize(len.max(self.slots.len()), 0);
        for slot in &mut self.slots[..len] {
            *slot = plus(*slot, times(decode(&mut bytes), diff.get()));
        }
        self.trim();
        if !bytes.is_empty() {
            for (key, change) in decode::<Sparse>(&mut bytes).totals() {
                self.sparse.add(*key, times(*change, diff.get()));
            }
        }
    }
}
