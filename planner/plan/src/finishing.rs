//! Sorts, limits and projects the rows of a peek into a query's result.

mod by_prefixes;

use crate::mir::ColumnOrder;
use repr::{Datum, Diff, Row, RowPacker, SqlError, SqlState};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

/// Sort, cut and project, in that order.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Finishing {
    pub order_by: Vec<ColumnOrder>,
    pub limit: Option<u64>,
    pub offset: u64,
    pub project: Vec<usize>,
}

impl Finishing {
    /// Rows of this arity, in any order, all of them.
    pub fn trivial(arity: usize) -> Self {
        Finishing {
            order_by: vec![],
            limit: None,
            offset: 0,
            project: (0..arity).collect(),
        }
    }

    pub fn is_trivial(&self, arity: usize) -> bool {
        self.order_by.is_empty()
            && self.limit.is_none()
            && self.offset == 0
            && self.project.len() == arity
            && self.project.iter().enumerate().all(|(i, c)| i == *c)
    }

    /// How many rows have to be there, at most, to cut the answer out of them.
    pub fn wanted(&self) -> Option<u64> {
        self.limit.map(|limit| limit.saturating_add(self.offset))
    }

    /// Drops rows that sort too late to be in the result. All multiplicities are positive.
    pub fn keep_first(&self, rows: &mut Vec<(Row, Diff)>) {
        let Some(wanted) = self.wanted() else {
            return;
        };
        let mut kept = vec![false; rows.len()];
        for position in sorted(rows, &self.order_by, Some(wanted)) {
            kept[position] = true;
        }
        let mut kept = kept.into_iter();
        rows.retain(|_| kept.next() == Some(true));
    }

    /// The answer's rows. Rows that the order does not tell apart come in the order of their bytes,
    /// so that the answer is the same everywhere.
    ///
    /// # Errors
    /// If a row has a negative multiplicity, which no query may show.
    pub fn finish(&self, rows: Vec<(Row, Diff)>) -> Result<FinishedRows, SqlError> {
        self.cut(rows, false)
    }

    /// As [`Finishing::finish`], for rows that come in the same order each time. Without ORDER BY
    /// they keep it, so that whoever read the first of them only cuts the same answer out.
    ///
    /// # Errors
    /// The same.
    pub fn finish_in_order(&self, rows: Vec<(Row, Diff)>) -> Result<FinishedRows, SqlError> {
        self.cut(rows, true)
    }

    fn cut(&self, mut rows: Vec<(Row, Diff)>, is_ordered: bool) -> Result<FinishedRows, SqlError> {
        rows.retain(|(_, diff)| *diff != 0);
        if rows.iter().any(|(_, diff)| *diff < 0) {
            return Err(SqlError::new(
                SqlState::INTERNAL_ERROR,
                "a row of the result has a negative multiplicity",
            ));
        }
        let wanted = self.wanted();
        let order = if self.order_by.is_empty() && (is_ordered || wanted.is_none()) {
            (0..rows.len()).collect()
        } else {
            sorted(&rows, &self.order_by, wanted)
        };
        let arity = rows.first().map_or(0, |(row, _)| row.arity());
        if !self.projects_nothing_away(arity) {
            rows.iter().try_for_each(|(row, _)| self.check_size(row))?;
        }
        let mut finished = FinishedRows {
            rows,
            order: order.into_iter(),
            current: None,
            remaining: self.limit.unwrap_or(u64::MAX),
            project: (!self.projects_nothing_away(arity)).then(|| self.project.clone()),
            packer: RowPacker::new(),
        };
        finished.skip_rows(self.offset);
        Ok(finished)
    }

    /// A projection may repeat a large value.
    fn check_size(&self, row: &Row) -> Result<(), SqlError> {
        if row.byte_len().saturating_mul(self.project.len()) < crate::memory::PIECE {
            return Ok(());
        }
        let datums = row.unpack();
        let bytes = self.project.iter().map(|c| datums[*c].packed_bytes_max());
        crate::effort::hold_row(bytes.sum())
    }

    fn projects_nothing_away(&self, arity: usize) -> bool {
        self.project.iter().copied().eq(0..arity)
    }
}

/// The rows of an answer, in order.
pub struct FinishedRows {
    rows: Vec<(Row, Diff)>,
    order: std::vec::IntoIter<usize>,
    /// The row that is being repeated, and how often it still has to be.
    current: Option<(Row, u64)>,
    /// How many rows the limit still allows.
    remaining: u64,
    /// `None`: rows are returned as they are.
    project: Option<Vec<usize>>,
    packer: RowPacker,
}

impl FinishedRows {
    fn skip_rows(&mut self, mut offset: u64) {
        while offset > 0 {
            let Some(index) = self.order.next() else {
                return;
            };
            let (row, diff) = &mut self.rows[index];
            let count = diff.unsigned_abs();
            if count > offset {
                self.current = Some((self.project(index), count - offset));
                return;
            }
            let _ = std::mem::take(row);
            offset -= count;
        }
    }

    fn project(&mut self, index: usize) -> Row {
        let row = std::mem::take(&mut self.rows[index].0);
        let Some(project) = &self.project else {
            return row;
        };
        let datums = row.unpack();
        project.iter().for_each(|c| self.packer.push(datums[*c]));
        self.packer.finish_row()
    }
}

impl Iterator for FinishedRows {
    type Item = Row;

    fn next(&mut self) -> Option<Row> {
        if self.remaining == 0 {
            return None;
        }
        if self.current.is_none() {
            let index = self.order.next()?;
            let count = self.rows[index].1.unsigned_abs();
            self.current = Some((self.project(index), count));
        }
        self.remaining -= 1;
        let (row, count) = self.current.as_mut()?;
        *count -= 1;
        if *count > 0 {
            return Some(row.clone());
        }
        self.current.take().map(|(row, _)| row)
    }
}

/// Compares two rows by these columns, in SQL order. `left` and `right` have all columns.
pub fn compare_columns(order: &[ColumnOrder], left: &[Datum<'_>], right: &[Datum<'_>]) -> Ordering {
    compare_by(order, |term| (left[term.column], right[term.column]))
}

fn compare_by<'a>(
    order: &[ColumnOrder],
    mut pair: impl FnMut(&ColumnOrder) -> (Datum<'a>, Datum<'a>),
) -> Ordering {
    for term in order {
        let (l, r) = pair(term);
        let ordering = term.compare(l, r);
        if ordering.is_ne() {
            return ordering;
        }
    }
    Ordering::Equal
}

impl ColumnOrder {
    /// Compares two values of the column.
    #[inline]
    pub fn compare(&self, left: Datum<'_>, right: Datum<'_>) -> Ordering {
        match (left.is_null(), right.is_null()) {
            (true, true) => Ordering::Equal,
            (true, false) if self.nulls_last => Ordering::Greater,
            (true, false) => Ordering::Less,
            (false, true) if self.nulls_last => Ordering::Less,
            (false, true) => Ordering::Greater,
            (false, false) if self.desc => right.cmp(&left),
            (false, false) => left.cmp(&right),
        }
    }
}

/// The positions of the rows in order; if only the first `wanted` count, maybe only those.
pub fn sorted(rows: &[(Row, Diff)], order: &[ColumnOrder], wanted: Option<u64>) -> Vec<usize> {
    let width = order.len();
    let mut keys: Vec<Datum<'_>> = Vec::with_capacity(rows.len() * width);
    let decoded = order.iter().map(|term| term.column + 1).max().unwrap_or(0);
    let mut columns = Vec::with_capacity(decoded);
    for (row, _) in rows {
        if let [only] = order {
            keys.push(row.column(only.column));
        } else {
            columns.clear();
            columns.extend(row.iter().take(decoded));
            keys.extend(order.iter().map(|term| columns[term.column]));
        }
    }
    let compare = |l: &usize, r: &usize| {
        let (left, right) = (
            &keys[l * width..(l + 1) * width],
            &keys[r * width..(r + 1) * width],
        );
        let mut at = 0;
        compare_by(order, |_| {
            at += 1;
            (left[at - 1], right[at - 1])
        })
        .then_with(|| rows[*l].0.cmp(&rows[*r].0))
    };
    let mut positions: Vec<usize> = (0..rows.len()).collect();
    // Every row occurs at least once: the first `wanted` positions suffice.
    if let Some(wanted) = wanted
        .and_then(|n| usize::try_from(n).ok())
        .filter(|n| *n < positions.len())
    {
        if wanted > 0 {
            positions.select_nth_unstable_by(wanted - 1, compare);
        }
        positions.truncate(wanted);
    }
    match order.first() {
        Some(first) => by_prefixes::sort(&mut positions, first, |at| keys[at * width], compare),
        None => positions.sort_unstable_by(compare),
    }
    positions
}
