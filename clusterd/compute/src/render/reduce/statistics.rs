//! Order statistics of a group, at a cost that does not depend on its size.
//!
//! The records of a group are kept sorted. For each percentile, a cursor names a record and counts
//! the records before it. A change adjusts that count. One change moves the position that is asked
//! for by one record at most, so the cursor has to walk no further than there were changes.
//!
//! ```text
//! the median
//!
//! time  input       records        cursor
//! 1     +1 +5 +9    1 5 9          at 5, 1 before
//! 2     +2 +3       1 2 3 5 9      at 5, 3 before; walks to 3, 2 before
//! ```
//!
//! For the mode, values that occur more than once are also kept in the order of their frequency.

use super::values::{Value, Values, change};
use crate::types::WideDiff;
use plan::agg::Statistic;
use repr::{Datum, SqlError};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;

/// A record in the order of a statistic.
#[derive(Clone)]
struct Record {
    value: Value,
    order: Rc<Statistic>,
}

impl Ord for Record {
    fn cmp(&self, other: &Self) -> Ordering {
        let (left, right) = (&self.value, &other.value);
        let by_keys = self.order.compare_keys(left.datum(), right.datum());
        by_keys.then_with(|| left.cmp(right))
    }
}

impl PartialOrd for Record {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Record {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl Eq for Record {}

/// Sorted records that can be looked up by position.
#[derive(Default)]
pub struct Ranking {
    records: BTreeMap<Record, WideDiff>,
    count: WideDiff,
    /// By the number of the aggregate that uses it.
    cursors: Vec<(usize, Cursor)>,
}

#[derive(Default)]
struct Cursor {
    /// It may have been deleted. `None`: before all records.
    at: Option<Record>,
    before: WideDiff,
}

pub const CURSOR_BYTES: usize = size_of::<(usize, Cursor)>();

impl Cursor {
    /// Walks to the record at this position, which counts copies.
    fn seek<'r>(
        &mut self,
        records: &'r BTreeMap<Record, WideDiff>,
        position: u64,
    ) -> Option<&'r Record> {
        let position = i128::from(position);
        let (mut from, mut before) = (self.at.as_ref(), self.before);
        if let Some(at) = from {
            for (record, count) in records.range(..at).rev() {
                if before.get() <= position {
                    break;
                }
                (from, before) = (Some(record), before + -*count);
            }
        }
        let from = from.map_or(Bound::Unbounded, Bound::Included);
        for (record, count) in records.range::<Record, _>((from, Bound::Unbounded)) {
            if (before + *count).get() > position {
                (self.at, self.before) = (Some(record.clone()), before);
                return Some(record);
            }
            before += *count;
        }
        None
    }
}

impl Ranking {
    /// Returns the change in bytes.
    pub fn change(&mut self, order: &Rc<Statistic>, record: Datum<'_>, diff: WideDiff) -> isize {
        let record = Record {
            value: Value::new(record),
            order: Rc::clone(order),
        };
        self.count += diff;
        for (_, cursor) in &mut self.cursors {
            if cursor.at.as_ref().is_some_and(|at| record < *at) {
                cursor.before += diff;
            }
        }
        record.value.bytes() * change(&mut self.records, record, diff)
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The value of a percentile or at a place. Each `aggregate` has a cursor of its own.
    pub fn value(&mut self, aggregate: usize, of: &Statistic) -> Result<Datum<'_>, SqlError> {
        let negative = || SqlError::internal("an aggregated row has a negative multiplicity");
        let count = u64::try_from(self.count.count()?).map_err(|_| negative())?;
        let known = self.cursors.iter().position(|(of, _)| *of == aggregate);
        let known = known.unwrap_or_else(|| {
            self.cursors.reserve_exact(1);
            self.cursors.push((aggregate, Cursor::default()));
            self.cursors.len() - 1
        });
        let (cursor, records) = (&mut self.cursors[known].1, &self.records);
        let mut at = |position: u64| {
            let record = cursor.seek(records, position);
            let value = record.and_then(|record| of.value_in(record.value.datum()));
            value.ok_or_else(negative)
        };
        match of {
            Statistic::Percentile(percentile) if count > 0 => {
                let [low, high] = percentile.positions(count);
                percentile.between(count, [at(low)?, at(high)?])
            }
            Statistic::Nth { index, .. } if u64::from(*index) < count => at((*index).into()),
            Statistic::Percentile(_) | Statistic::Nth { .. } => Ok(Datum::Null),
            Statistic::Mode { .. } => unreachable!("a mode has frequencies"),
        }
    }
}

/// Records, and how often equal ones occur.
#[derive(Default)]
pub struct Frequencies {
    records: Values,
    /// For each set of equal records that has more than one: how many, and the first of them.
    repeated: BTreeSet<(i128, Value)>,
}

impl Frequencies {
    /// Returns the change in bytes.
    pub fn change(&mut self, record: Datum<'_>, diff: WideDiff) -> isize {
        let record = Value::new(record);
        let mut bytes = 0;
        if let Some(entry) = self.entry(&record) {
            bytes -= entry.1.bytes();
            self.repeated.remove(&entry);
        }
        bytes += self.records.change(record.clone(), diff);
        if let Some(entry) = self.entry(&record) {
            bytes += entry.1.bytes();
            self.repeated.insert(entry);
        }
        bytes
    }

    /// What `repeated` has for the records that are equal to this one.
    fn entry(&self, record: &Value) -> Option<(i128, Value)> {
        let mut equal = self.records.equal_to(record);
        let (first, count) = equal.next()?;
        let count = equal.fold(count, |all, (_, count)| all + count).get();
        (count > 1).then(|| (count, first.clone()))
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The first of the most frequent records, or with `backwards` the last.
    pub fn mode(&self, backwards: bool) -> Option<Datum<'_>> {
        let record = match self.repeated.last() {
            None if backwards => self.records.present().next_back(),
            None => self.records.present().next(),
            Some((_, greatest)) if backwards => self.records.equal_to(greatest).last().map(|r| r.0),
            Some((most, _)) => {
                // NULL sorts after all records.
                let after_the_less_frequent = (most - 1, Value::new(Datum::Null));
                let least = self.repeated.range(after_the_less_frequent..).next();
                least.map(|(_, record)| record)
            }
        };
        record.map(Value::datum)
    }
}
