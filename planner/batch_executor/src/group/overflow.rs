//! Aggregates the rows that the hash table had no room for.
//!
//! They come sorted by key, so only one of their groups is in memory at a time. If the table has
//! that group too, its partial aggregates are continued. The values of a `count(DISTINCT)` may be
//! too many even for one group. Then they are sorted in turn, and counted while they are merged.

use super::{Grouping, Groups};
use crate::memory::Reservation;
use crate::pipeline::split;
use crate::running::PartialAggregate;
use crate::spill::sort::{SortOrder, Sorter};
use crate::spill::spool::Spool;
use crate::{Next, Query};
use plan::window::partition_order;
use repr::{Datum, Diff, Row, RowPacker, RowRef, SqlError};

struct CurrentGroup<'a> {
    query: &'a Query<'a>,
    grouping: &'a Grouping<'a>,
    /// `None` before the first row.
    key: Option<Row>,
    /// Each with the distinct values that were moved out of it.
    partials: Vec<(PartialAggregate, Option<Sorter<'a>>)>,
    /// The memory of the values of `count(DISTINCT)`, and of the other aggregates.
    distinct: Reservation,
    others: Reservation,
    packer: RowPacker,
}

/// Writes the groups of these rows to `out`. Returns the numbers of the table's other groups.
pub(super) fn aggregate(
    query: &Query<'_>,
    grouping: &Grouping<'_>,
    rows: Sorter<'_>,
    table: &mut Groups<'_>,
    out: &mut Spool<'_>,
) -> Result<Vec<usize>, SqlError> {
    let mut is_done = vec![false; table.keys.rows.len()];
    let mut group = CurrentGroup {
        query,
        grouping,
        key: None,
        partials: vec![],
        distinct: query.memory.held(),
        others: query.memory.held(),
        packer: RowPacker::new(),
    };
    rows.drain(&mut |row, diff| {
        let (key, _) = split(row, grouping.key);
        if group.key.as_ref().is_none_or(|last| last.as_ref() != key) {
            group.finish(out)?;
            group.key = Some(key.to_row());
            let empty = grouping.empty_partials();
            group.partials.extend(empty.map(|partial| (partial, None)));
            if let Some(at) = table.keys.find(key) {
                is_done[at] = true;
                let begun = &mut table.partials[at * grouping.aggregates.len()..];
                for ((partial, _), begun) in group.partials.iter_mut().zip(begun) {
                    std::mem::swap(partial, begun);
                }
            }
        }
        group.add(row, diff)?;
        Ok(Next::More)
    })?;
    group.finish(out)?;
    Ok((0..is_done.len()).filter(|at| !is_done[*at]).collect())
}

impl CurrentGroup<'_> {
    fn add(&mut self, row: RowRef<'_>, diff: Diff) -> Result<(), SqlError> {
        let values = row.unpack();
        for ((partial, sorter), of) in self.partials.iter_mut().zip(&self.grouping.aggregates) {
            let value = of.argument.value(|at| values[at]);
            if !of.counts_distinct() {
                self.others.add(partial.add(&of.expr.func, &value, diff))?;
            } else if let Some(sorter) = sorter {
                sorter.push(Row::pack_slice(&[value]).as_ref(), 1)?;
            } else {
                self.distinct
                    .grow(partial.add(&of.expr.func, &value, diff))?;
                if self.distinct.is_full()
                    && let PartialAggregate::Distinct(values) = partial
                {
                    let order = SortOrder::by_columns(&partition_order(&[0]));
                    let sorter = sorter.insert(self.query.sorter(order));
                    for value in std::mem::take(values) {
                        sorter.push(value.as_ref(), 1)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn finish(&mut self, out: &mut Spool<'_>) -> Result<(), SqlError> {
        let Some(key) = self.key.take() else {
            return Ok(());
        };
        self.packer.clear();
        self.packer.extend_row(key.as_ref());
        for ((partial, sorter), of) in self.partials.drain(..).zip(&self.grouping.aggregates) {
            match sorter {
                Some(values) => self.packer.push(Datum::Int64(count_distinct(values)?)),
                None => partial.finish(of.expr, &mut self.packer)?,
            }
        }
        self.distinct.clear();
        self.others.clear();
        out.push(self.packer.as_row_ref(), 1)
    }
}

fn count_distinct(values: Sorter<'_>) -> Result<i64, SqlError> {
    let (mut count, mut last) = (0, None::<Row>);
    values.drain(&mut |row, _| {
        let value = row.column(0);
        let differs = |last: &Row| last.column(0).cmp(&value).is_ne();
        if !value.is_null() && last.as_ref().is_none_or(differs) {
            count += 1;
            last = Some(row.to_row());
        }
        Ok(Next::More)
    })?;
    Ok(count)
}
