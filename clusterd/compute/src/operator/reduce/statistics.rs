//! Order statistics of a group, at a cost that does not depend on its size.
//!
//! The argument of each is a record of sort keys and value. A percentile, or the value at a place, has two
//! cursors in the sorted records (see `groups::Pages`), for the two values between which it lies. For the mode,
//! values that occur more than once are also kept in the order of their frequency.

use super::values::{self, Values, datum};
use crate::data::ordered::{self, OrderKey};
use crate::data::types::{Append, WideDiff};
use crate::operator::groups::Pages;
use crate::operator::sorted_rows::SortedRows;
use plan::AggregateExpr;
use plan::agg::{AggregateFunc, Statistic};
use repr::{Datum, Row, RowRef, SqlError};
use std::cmp::Ordering;

/// Packs a record behind an order key (see `ordered`). Records that are equal in the statistic's order are in
/// that of `array_agg`.
pub fn order_record(
    statistic: &Statistic,
    section: usize,
    record: Datum<'_>,
    key: &mut OrderKey,
    out: &mut impl Append,
) {
    let mut directions = statistic.key_directions();
    key.begin(section);
    for field in record.unwrap_record().iter() {
        let (is_descending, nulls_last) = directions.next().unwrap_or((false, true));
        key.push(&field, is_descending, nulls_last);
    }
    key.finish(out);
    out.append_datum(&record);
}

/// The value in a row of [`order_record`].
pub fn value_in_row<'a>(statistic: &Statistic, row: RowRef<'a>) -> Option<Datum<'a>> {
    statistic.value_in(datum(ordered::payload(row)))
}

/// Whether two aggregates keep the same records in the same order.
pub fn sort_alike(one: &AggregateExpr, other: &AggregateExpr) -> bool {
    let (AggregateFunc::OrderStatistic(a, _), AggregateFunc::OrderStatistic(b, _)) =
        (&one.func, &other.func)
    else {
        return false;
    };
    let is_same_order = match (a, b) {
        (Statistic::Percentile(_), Statistic::Percentile(_)) => true,
        (Statistic::Nth { order: a, .. }, Statistic::Nth { order: b, .. }) => a == b,
        _ => false,
    };
    is_same_order && one.expr == other.expr && one.distinct == other.distinct
}

/// A percentile, or the value at a place.
pub struct Ranked {
    statistic: Statistic,
    /// The number of earlier aggregates that use the same pages.
    earlier: usize,
}

impl Ranked {
    pub fn new(statistic: &Statistic, earlier: usize) -> Ranked {
        let statistic = statistic.clone();
        Ranked { statistic, earlier }
    }

    pub fn statistic(&self) -> &Statistic {
        &self.statistic
    }

    /// Whether an earlier aggregate fills the pages.
    pub fn is_shared(&self) -> bool {
        self.earlier > 0
    }

    fn cursors(&self) -> [usize; 2] {
        [2 * self.earlier, 2 * self.earlier + 1]
    }

    /// `None` if there are too few records.
    fn positions(&self, count: u64) -> Option<[u64; 2]> {
        match &self.statistic {
            Statistic::Percentile(percentile) => (count > 0).then(|| percentile.positions(count)),
            Statistic::Nth { index, .. } => {
                Some([u64::from(*index); 2]).filter(|[index, _]| *index < count)
            }
            Statistic::Mode { .. } => unreachable!("a mode has frequencies"),
        }
    }

    pub fn move_cursors(&self, pages: &mut Pages) {
        let positions = count_of(pages).ok().and_then(|count| self.positions(count));
        for (cursor, position) in self
            .cursors()
            .into_iter()
            .zip(positions.into_iter().flatten())
        {
            pages.seek(cursor, position);
        }
    }

    /// The cursors must have been moved since the last change.
    pub fn value<'a>(&self, pages: &'a Pages) -> Result<Datum<'a>, SqlError> {
        let count = count_of(pages)?;
        if self.positions(count).is_none() {
            return Ok(Datum::Null);
        }
        let [low, high] = self.cursors().map(|cursor| {
            let row = pages.row_at(cursor);
            row.and_then(|row| value_in_row(&self.statistic, row))
                .ok_or_else(negative_count)
        });
        match (&self.statistic, [low?, high?]) {
            (Statistic::Percentile(percentile), values) => {
                plan::guarded(|| percentile.between(count, values))
            }
            (Statistic::Nth { .. } | Statistic::Mode { .. }, [value, _]) => Ok(value),
        }
    }
}

fn count_of(pages: &Pages) -> Result<u64, SqlError> {
    u64::try_from(pages.count().count()?).map_err(|_| negative_count())
}

fn negative_count() -> SqlError {
    SqlError::internal("an aggregated row has a negative multiplicity")
}

/// Records, and how often equal ones occur.
#[derive(Default)]
pub struct Frequencies {
    records: Values,
    /// For each set of equal records that has more than one: how many, and the first of them.
    repeated: SortedRows,
}

/// The two columns of a row of `Frequencies::repeated`.
fn frequency_and_record(row: RowRef<'_>) -> (i64, RowRef<'_>) {
    let mut columns = row.iter();
    let frequency = datum(columns.take_packed(1)).unwrap_int64();
    (frequency, columns.remainder())
}

fn by_frequency(left: RowRef<'_>, right: RowRef<'_>) -> Ordering {
    let (left, right) = (frequency_and_record(left), frequency_and_record(right));
    (left.0.cmp(&right.0)).then_with(|| values::compare(left.1, right.1))
}

impl Frequencies {
    pub fn change(&mut self, record: RowRef<'_>, diff: WideDiff) {
        let before = self.entry(record);
        self.records.change(record, diff);
        for (entry, diff) in [
            (before, -WideDiff::ONE),
            (self.entry(record), WideDiff::ONE),
        ] {
            if let Some(entry) = entry {
                let entry = entry.as_ref();
                self.repeated
                    .add(entry, diff, &|other| by_frequency(other, entry));
            }
        }
    }

    /// What `repeated` has for the records that are equal to this one.
    fn entry(&self, record: RowRef<'_>) -> Option<Row> {
        let mut equal = self.records.equal_to(datum(record));
        let first = equal.next()?;
        let count = equal.fold(first.count, |all, record| all + record.count);
        // A group with more rows has an error instead of a mode.
        let count = count.count().unwrap_or(i64::MAX);
        (count > 1).then(|| Row::pack_slice(&[Datum::Int64(count), datum(first.row)]))
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub fn heap_bytes(&self) -> usize {
        self.records.heap_bytes() + self.repeated.heap_bytes()
    }

    /// The first of the most frequent records, or with `backwards` the last.
    pub fn mode(&self, backwards: bool) -> Option<Datum<'_>> {
        let last = self.repeated.iter_back().next();
        match last.map(|last| frequency_and_record(last.row)) {
            None if backwards => self.records.greatest(),
            None => self.records.least(),
            Some((_, greatest)) if backwards => {
                let last = self.records.equal_to(datum(greatest)).last();
                last.map(|record| datum(record.row))
            }
            Some((most, _)) => {
                let from = self
                    .repeated
                    .seek(&|row| frequency_and_record(row).0 < most);
                let least = self.repeated.after(from).next();
                least.map(|least| datum(frequency_and_record(least.row).1))
            }
        }
    }
}
