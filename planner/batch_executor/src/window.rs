//! Window functions: the rows are sorted once, then each partition is computed by itself.
//!
//! Rows that do not fit in memory are sorted on disk. Each partition must still fit, because frames
//! need random access to it.

pub(super) mod first_rows;

use super::memory::Reservation;
use super::pipeline::{Pipeline, RowBuffer};
use super::spill::sort::{SortOrder, Sorter, compare_rows};
use super::spill::spool::{Materialized, Spool};
use super::{Check, Next, Query};
use plan::mir::ColumnOrder;
use plan::window::{
    Evaluation, PARTITION_ROWS_MAX, Partition, Spec, WindowExpr, partition_order,
    partition_too_large,
};
use repr::{Datum, Diff, RowList, RowPacker, RowRef, SqlError};
use std::ops::Range;

/// A thread takes partitions of about so many rows at a time.
const PIECE_ROWS: usize = 1 << 14;
/// How many rows are looked at between two looks whether the query is to go on.
const CHECK_STEPS: usize = 1 << 12;

/// Rows in the order of a window.
struct SortedRows<'a> {
    rows: &'a RowList,
    /// Which row is at each position.
    order: &'a [u32],
}

impl Partition for SortedRows<'_> {
    fn count(&self) -> usize {
        self.order.len()
    }

    fn row(&self, position: usize) -> RowRef<'_> {
        self.rows.get(self.order[position] as usize)
    }
}

impl SortedRows<'_> {
    /// Writes each row with the values of the functions.
    fn evaluate(
        &self,
        spec: Spec<'_>,
        check: Check<'_>,
        packer: &mut RowPacker,
        out: &mut Spool<'_>,
    ) -> Result<(), SqlError> {
        let mut evaluation = Evaluation::new(spec);
        let mut steps = CHECK_STEPS;
        for position in 0..self.count() {
            packer.clear();
            packer.extend_row(self.row(position));
            while !evaluation.next(spec, self, &mut steps, packer)? {
                check()?;
                steps = CHECK_STEPS;
            }
            out.push(packer.as_row_ref(), 1)?;
        }
        Ok(())
    }
}

impl<'q> Query<'q> {
    pub fn window(
        &self,
        input: Pipeline<'q>,
        partition_key: &[usize],
        order_key: &[ColumnOrder],
        functions: &[WindowExpr],
    ) -> Result<Pipeline<'q>, SqlError> {
        let input = self.ensure_consolidated(input)?;
        let rows = self.gather(&input)?;
        drop(input);
        let spec = Spec {
            order_key,
            functions,
        };
        let keys = [&partition_order(partition_key), order_key].concat();
        if let Materialized::Memory(rows) = &rows {
            let mut held = self.memory.held();
            let key_bytes = rows.rows.len() * keys.len() * size_of::<Datum<'_>>();
            held.grow(key_bytes + 2 * rows.rows.len() * size_of::<u32>())?;
            if !held.is_full() {
                let (order, ends) = self.partitions(rows, partition_key, &keys, &mut held)?;
                held.give_back(key_bytes);
                return self.window_in_memory(&rows.rows, &order, &ends, spec);
            }
            held.clear();
        }
        let sorter = self.sort(rows.into_pipeline(), SortOrder::by_columns(&keys))?;
        self.window_on_disk(sorter, &keys[..partition_key.len()], spec)
    }

    fn window_in_memory(
        &self,
        rows: &RowList,
        order: &[u32],
        ends: &[usize],
        spec: Spec<'_>,
    ) -> Result<Pipeline<'q>, SqlError> {
        let pieces = pieces(ends);
        let (memory, check) = (&self.memory, self.env.limits.check);
        let computed = self.each(pieces.len(), &|piece| {
            let (mut out, mut packer) = (Spool::new(memory), RowPacker::new());
            for partition in pieces[piece].clone() {
                let start = partition.checked_sub(1).map_or(0, |before| ends[before]);
                let order = &order[start..ends[partition]];
                SortedRows { rows, order }.evaluate(spec, check, &mut packer, &mut out)?;
            }
            Ok(out)
        })?;
        Ok(Spool::concat(memory, computed)?.into_pipeline())
    }

    fn window_on_disk(
        &self,
        sorter: Sorter<'_>,
        partition_key: &[ColumnOrder],
        spec: Spec<'_>,
    ) -> Result<Pipeline<'q>, SqlError> {
        let (mut out, mut packer) = (Spool::new(&self.memory), RowPacker::new());
        let mut evaluate = |rows: &RowList, order: &[u32]| {
            SortedRows { rows, order }.evaluate(spec, self.env.limits.check, &mut packer, &mut out)
        };
        let (mut rows, mut order, mut held) = (RowList::new(), vec![], self.memory.held());
        sorter.drain(&mut |row, diff| {
            if !rows.is_empty() && compare_rows(partition_key, rows.get(0), row).is_ne() {
                evaluate(&rows, &order)?;
                rows = RowList::new();
                order.clear();
                held.clear();
            }
            let times = copies(diff, order.len())?;
            held.add(row.byte_len() + RowBuffer::ROW_BYTES + times * size_of::<u32>())?;
            order.extend(std::iter::repeat_n(rows.len() as u32, times));
            rows.push(row);
            Ok(Next::More)
        })?;
        evaluate(&rows, &order)?;
        Ok(out.finish()?.into_pipeline())
    }

    /// The rows in the order of their partitions and of the window, each as often as it occurs, and
    /// where each partition ends.
    fn partitions(
        &self,
        rows: &RowBuffer,
        partition_key: &[usize],
        keys: &[ColumnOrder],
        held: &mut Reservation,
    ) -> Result<(Vec<u32>, Vec<usize>), SqlError> {
        let count = u32::try_from(rows.rows.len()).map_err(|_| partition_too_large())?;
        let width = keys.len();
        let mut values: Vec<Datum<'_>> = Vec::with_capacity(rows.rows.len() * width);
        for row in rows.rows.iter() {
            values.extend(keys.iter().map(|term| row.column(term.column)));
        }
        let compare = |terms: Range<usize>, left: u32, right: u32| {
            let (left, right) = (left as usize * width, right as usize * width);
            let mut orders = terms.map(|n| keys[n].compare(values[left + n], values[right + n]));
            orders.find(|order| order.is_ne())
        };
        let sorted = self.sorted(count, &|left, right| {
            let bytes = |row: u32| rows.rows.get(row as usize);
            let by_key = compare(0..width, left, right);
            by_key.unwrap_or_else(|| bytes(left).cmp(&bytes(right)))
        })?;
        let (mut order, mut ends) = (Vec::with_capacity(sorted.len()), vec![]);
        let is_one = |l: &u32, r: &u32| compare(0..partition_key.len(), *l, *r).is_none();
        for partition in sorted.chunk_by(is_one) {
            let start = order.len();
            for row in partition {
                let times = copies(rows.diffs.get(*row as usize), order.len() - start)?;
                held.add(times.saturating_sub(1) * size_of::<u32>())?;
                order.extend(std::iter::repeat_n(*row, times));
            }
            ends.push(order.len());
        }
        held.grow(ends.len() * size_of::<usize>())?;
        Ok((order, ends))
    }
}

/// How often a row occurs that follows so many others in its partition.
fn copies(diff: Diff, before: usize) -> Result<usize, SqlError> {
    let times = usize::try_from(diff)
        .map_err(|_| SqlError::internal("a row of a window has a negative multiplicity"))?;
    if times > PARTITION_ROWS_MAX - before {
        return Err(partition_too_large());
    }
    Ok(times)
}

/// Ranges of partitions that are computed together.
fn pieces(ends: &[usize]) -> Vec<Range<usize>> {
    let (mut pieces, mut first, mut start) = (vec![], 0, 0);
    for (partition, end) in ends.iter().enumerate() {
        if end - start >= PIECE_ROWS || partition + 1 == ends.len() {
            pieces.push(first..partition + 1);
            (first, start) = (partition + 1, *end);
        }
    }
    pieces
}
