//! Window functions: the rows are sorted once, then each partition is computed by itself.

use super::Query;
use super::pipeline::{Pipeline, RowBuffer};
use plan::memory::MemoryReservation;
use plan::mir::{ColumnOrder, Mir};
use plan::window::{
    Evaluation, PARTITION_ROWS_MAX, Partition, Spec, WindowExpr, partition_order,
    partition_too_large,
};
use repr::{Datum, RowList, RowPacker, RowRef, SqlError, SqlState};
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

impl<'q> Query<'q> {
    pub fn window(
        &mut self,
        input: &Mir,
        partition_key: &[usize],
        order_key: &[ColumnOrder],
        functions: &[WindowExpr],
    ) -> Result<Pipeline<'q>, SqlError> {
        let input = self.build(input)?;
        let input = self.ensure_consolidated(input)?;
        let rows = self.gather(&input)?;
        drop(input);
        let mut held = self.ledger.held();
        let (order, ends) = self.partitions(&rows, partition_key, order_key, &mut held)?;
        let spec = Spec {
            order_key,
            functions,
        };
        let pieces = pieces(&ends);
        let (ledger, check) = (&self.ledger, self.env.limits.check);
        let computed = self.each(pieces.len(), &|piece| {
            let (mut out, mut packer) = (RowBuffer::new(ledger), RowPacker::new());
            for partition in pieces[piece].clone() {
                let start = partition.checked_sub(1).map_or(0, |before| ends[before]);
                let partition = SortedRows {
                    rows: &rows.rows,
                    order: &order[start..ends[partition]],
                };
                let mut evaluation = Evaluation::new(spec);
                let mut steps = CHECK_STEPS;
                for position in 0..partition.count() {
                    packer.clear();
                    packer.extend_row(partition.row(position));
                    while !evaluation.next(spec, &partition, &mut steps, &mut packer)? {
                        check()?;
                        steps = CHECK_STEPS;
                    }
                    out.push(packer.as_row_ref(), 1)?;
                }
            }
            Ok(out)
        })?;
        let mut computed = computed.into_iter();
        let mut all = computed.next().unwrap_or_else(|| RowBuffer::new(ledger));
        computed.try_for_each(|more| all.append(more))?;
        Ok(Pipeline::of_rows(all))
    }

    /// The rows in the order of their partitions and of the window, each as often as it occurs, and
    /// where each partition ends.
    fn partitions(
        &self,
        rows: &RowBuffer,
        partition_key: &[usize],
        order_key: &[ColumnOrder],
        held: &mut MemoryReservation,
    ) -> Result<(Vec<u32>, Vec<usize>), SqlError> {
        let count = u32::try_from(rows.rows.len()).map_err(|_| partition_too_large())?;
        let keys = [&partition_order(partition_key), order_key].concat();
        let width = keys.len();
        let key_bytes = rows.rows.len() * width * size_of::<Datum<'_>>();
        held.add(key_bytes + 2 * rows.rows.len() * size_of::<u32>())?;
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
                let times = usize::try_from(rows.diffs.get(*row as usize)).map_err(|_| {
                    SqlError::new(
                        SqlState::INTERNAL_ERROR,
                        "a row of a window has a negative multiplicity",
                    )
                })?;
                if times > PARTITION_ROWS_MAX - (order.len() - start) {
                    return Err(partition_too_large());
                }
                held.add(times.saturating_sub(1) * size_of::<u32>())?;
                order.extend(std::iter::repeat_n(*row, times));
            }
            ends.push(order.len());
        }
        held.add(ends.len() * size_of::<usize>())?;
        held.give_back(key_bytes);
        Ok((order, ends))
    }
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
