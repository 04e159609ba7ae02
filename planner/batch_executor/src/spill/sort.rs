//! External merge sort. Whenever the buffer is full, it is sorted and written as a run. The runs
//! are merged while the result is read; if they are too many, some are merged beforehand.
//!
//! ```text
//! input   5 2 8 | 1 9 3 | 4
//! runs    2 5 8   1 3 9   4
//! merge   1 2 3 4 5 8 9
//! ```
//!
//! Each row has a 64-bit prefix that decides most comparisons without decoding the row.

use super::file::OPEN_RUNS_MAX;
use super::run::{Run, RunReader};
use crate::memory::QueryMemory;
use crate::pipeline::{Pipeline, RowBuffer, split};
use crate::{Check, Next, Query, RowSink};
use plan::mir::ColumnOrder;
use repr::{Diff, RowPacker, RowRef, SqlError, order_prefix};
use std::cmp::Ordering;
use std::collections::VecDeque;
use std::sync::Arc;

/// Rows that are sorted between two checks for cancellation,
const CHECK_SORTED_ROWS: usize = 1 << 16;
/// and that are merged.
const CHECK_MERGED_ROWS: usize = 1 << 10;

/// Ties are broken by the bytes of the rows, as in [`plan::finishing::sorted`].
#[derive(Clone, Default)]
pub(crate) struct SortOrder {
    /// Rows that are identical in so many first columns are adjacent. These keys are in the order
    /// of their hashes.
    pub key: usize,
    /// The order within a key. Columns are numbered from the first one after the key.
    pub columns: Vec<ColumnOrder>,
}

impl SortOrder {
    pub fn by_key(key: usize) -> SortOrder {
        let columns = vec![];
        SortOrder { key, columns }
    }

    pub fn by_columns(columns: &[ColumnOrder]) -> SortOrder {
        let columns = columns.to_vec();
        SortOrder { key: 0, columns }
    }

    fn prefix(&self, row: RowRef<'_>) -> u64 {
        if self.key > 0 {
            return split(row, self.key).0.hash64();
        }
        let Some(first) = self.columns.first() else {
            return 0;
        };
        let value = row.column(first.column);
        match value.is_null() {
            true if first.nulls_last => u64::MAX,
            true => 0,
            false if first.desc => !order_prefix(value),
            false => order_prefix(value),
        }
    }

    /// For rows with the same prefix.
    fn compare(&self, left: RowRef<'_>, right: RowRef<'_>) -> Ordering {
        if self.columns.is_empty() {
            return left.cmp(&right);
        }
        let ((left_key, left), (right_key, right)) =
            (split(left, self.key), split(right, self.key));
        let by_key = left_key.cmp(&right_key);
        by_key
            .then_with(|| compare_rows(&self.columns, left, right))
            .then_with(|| left.cmp(&right))
    }
}

pub(crate) fn compare_rows(by: &[ColumnOrder], left: RowRef<'_>, right: RowRef<'_>) -> Ordering {
    by.iter()
        .map(|term| term.compare(left.column(term.column), right.column(term.column)))
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

/// The prefix of a row, and its position in a buffer or the number of its run.
type Entry = (u64, usize);

/// Always writes to disk: operators turn to it once their rows have not fitted in memory.
pub(crate) struct Sorter<'q> {
    order: SortOrder,
    /// Rows that so many others precede may be dropped.
    wanted: usize,
    memory: QueryMemory,
    check: Check<'q>,
    rows: RowBuffer,
    runs: VecDeque<Run>,
}

impl<'q> Query<'q> {
    pub fn sorter(&self, order: SortOrder) -> Sorter<'q> {
        Sorter::new(order, &self.memory, self.env.limits.check)
    }

    /// A sorter with the rows of a pipeline.
    pub fn sort(&self, input: Pipeline<'_>, order: SortOrder) -> Result<Sorter<'q>, SqlError> {
        let mut sorter = self.sorter(order);
        self.run(&input, &mut |row, diff| {
            sorter.push(row, diff)?;
            Ok(Next::More)
        })?;
        Ok(sorter)
    }
}

impl<'q> Sorter<'q> {
    pub fn new(order: SortOrder, memory: &QueryMemory, check: Check<'q>) -> Self {
        let memory = memory.transient();
        Sorter {
            order,
            wanted: usize::MAX,
            rows: RowBuffer::new(&memory),
            memory,
            check,
            runs: VecDeque::new(),
        }
    }

    /// If only so many of the first rows will be read. Multiplicities must be positive.
    pub fn limited(mut self, wanted: Option<u64>) -> Self {
        let wanted = wanted.and_then(|wanted| usize::try_from(wanted).ok());
        self.wanted = wanted.unwrap_or(usize::MAX);
        self
    }

    pub fn push(&mut self, row: RowRef<'_>, diff: Diff) -> Result<(), SqlError> {
        self.rows.grow(row, diff, size_of::<Entry>())?;
        if self.rows.is_full() {
            self.flush()?;
        }
        Ok(())
    }

    /// Adds the rows of another thread.
    pub fn append(&mut self, mut more: Sorter<'_>) -> Result<(), SqlError> {
        more.flush()?;
        self.runs.append(&mut more.runs);
        Ok(())
    }

    /// Shows the rows in order.
    pub fn drain(self, sink: RowSink<'_>) -> Result<(), SqlError> {
        let check = self.check;
        self.finish()?.drain(check, sink)
    }

    pub fn finish(mut self) -> Result<Merge, SqlError> {
        self.flush()?;
        // A merge holds a row of each run.
        let row_bytes = self.runs.iter().map(|run| run.row_bytes_max);
        let fan_in = self.memory.guaranteed_bytes() / row_bytes.fold(1, usize::max);
        let fan_in = fan_in.clamp(2, OPEN_RUNS_MAX);
        while self.runs.len() > fan_in {
            let count = fan_in.min(self.runs.len() - fan_in + 1);
            let merge = Merge::new(self.order.clone(), self.runs.drain(..count))?;
            let mut writer = self.memory.writer();
            merge.drain(self.check, &mut |row, diff| {
                writer.push(row, diff)?;
                Ok(Next::More)
            })?;
            self.runs.push_back(writer.finish()?);
        }
        Merge::new(self.order, self.runs)
    }

    fn flush(&mut self) -> Result<(), SqlError> {
        let buffer = std::mem::replace(&mut self.rows, RowBuffer::new(&self.memory));
        let (rows, order) = (&buffer.rows, &self.order);
        if rows.is_empty() {
            return Ok(());
        }
        let entries = (0..rows.len()).map(|at| (order.prefix(rows.get(at)), at));
        let mut entries: Vec<Entry> = entries.collect();
        let compare = |left: &Entry, right: &Entry| {
            let by_prefix = left.0.cmp(&right.0);
            by_prefix.then_with(|| order.compare(rows.get(left.1), rows.get(right.1)))
        };
        if self.wanted < entries.len() {
            entries.select_nth_unstable_by(self.wanted, compare);
            entries.truncate(self.wanted);
        }
        let mut writer = self.memory.writer();
        // Splits at medians first, because a single long sort could not be canceled.
        let mut pending = vec![&mut entries[..]];
        while let Some(entries) = pending.pop() {
            (self.check)()?;
            if entries.len() > CHECK_SORTED_ROWS {
                let middle = entries.len() / 2;
                entries.select_nth_unstable_by(middle, compare);
                let (low, high) = entries.split_at_mut(middle);
                pending.extend([high, low]);
                continue;
            }
            entries.sort_unstable_by(compare);
            for (_, at) in entries {
                writer.push(rows.get(*at), buffer.diffs.get(*at))?;
            }
        }
        self.runs.push_back(writer.finish()?);
        Ok(())
    }
}

/// The rows of sorted runs, in order. A single run need not be sorted.
pub(crate) struct Merge {
    order: SortOrder,
    heads: Vec<Head>,
    /// The heads that have a row, in descending order.
    queue: Vec<Entry>,
    /// The head whose row was returned last. It is not in the queue.
    current: Option<usize>,
}

struct Head {
    reader: RunReader,
    row: RowPacker,
    diff: Diff,
}

impl Merge {
    pub fn new(order: SortOrder, runs: impl IntoIterator<Item = Run>) -> Result<Merge, SqlError> {
        let heads = runs.into_iter().map(|run| Head {
            reader: RunReader::new(Arc::new(run)),
            row: RowPacker::new(),
            diff: 0,
        });
        let mut merge = Merge {
            order,
            heads: heads.collect(),
            queue: vec![],
            current: None,
        };
        (0..merge.heads.len()).try_for_each(|run| merge.advance(run))?;
        Ok(merge)
    }

    pub fn next_row(&mut self) -> Result<Option<(RowRef<'_>, Diff)>, SqlError> {
        if let Some(run) = self.current {
            self.advance(run)?;
        }
        self.current = self.queue.pop().map(|(_, run)| run);
        let head = self.current.map(|run| &self.heads[run]);
        Ok(head.map(|head| (head.row.as_row_ref(), head.diff)))
    }

    fn drain(mut self, check: Check<'_>, sink: RowSink<'_>) -> Result<(), SqlError> {
        let mut count = 0usize;
        while let Some((row, diff)) = self.next_row()?
            && sink(row, diff)? == Next::More
        {
            if count.is_multiple_of(CHECK_MERGED_ROWS) {
                check()?;
            }
            count += 1;
        }
        Ok(())
    }

    fn advance(&mut self, run: usize) -> Result<(), SqlError> {
        let head = &mut self.heads[run];
        let Some((row, diff)) = head.reader.next_row()? else {
            return Ok(());
        };
        head.row.clear();
        head.row.extend_row(row);
        head.diff = diff;
        let prefix = self.order.prefix(row);
        let row = |run: usize| self.heads[run].row.as_row_ref();
        let at = self.queue.partition_point(|other| {
            let by_row = || self.order.compare(row(other.1), row(run));
            other.0.cmp(&prefix).then_with(by_row).is_gt()
        });
        self.queue.insert(at, (prefix, run));
        Ok(())
    }
}
