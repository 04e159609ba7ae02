//! Collects the rows of a query. If they do not fit in memory, they are sorted on disk and read
//! from there while they are sent.

use super::pipeline::Pipeline;
use super::spill::run::RunWriter;
use super::spill::sort::{Merge, SortOrder, Sorter};
use super::{Check, Next, Query};
use plan::Finishing;
use repr::{Datum, Diff, Row, RowRef, SqlError};

/// Rows that OFFSET skips between two checks for cancellation.
const CHECK_ROWS: usize = 1 << 10;

/// Which rows of a plan the caller needs.
#[derive(Clone, Copy, Default)]
pub struct OutputSpec<'a> {
    /// Any rows will do, if they are at least so many.
    pub rows: Option<u64>,
    /// What will be done with them. `None`: they are needed in memory.
    pub finishing: Option<&'a Finishing>,
    /// With `finishing`: more rows go to disk although the query has memory left.
    pub held_bytes_max: Option<usize>,
}

/// The result of a query.
pub enum Answer<Rows = Vec<(Row, Diff)>> {
    Memory(Rows),
    /// [`OutputSpec::finishing`] has been applied to these.
    Streamed(RowStream),
}

/// Sorted, limited and projected rows that are read or computed while they are sent.
pub struct RowStream {
    rows: Box<dyn Iterator<Item = Result<Row, SqlError>> + Send + Sync>,
    plan_rows: u64,
}

impl RowStream {
    pub fn new(
        rows: impl Iterator<Item = Result<Row, SqlError>> + Send + Sync + 'static,
        plan_rows: u64,
    ) -> RowStream {
        let rows = Box::new(rows);
        RowStream { rows, plan_rows }
    }

    /// How many rows the plan had given when the stream began, before OFFSET and LIMIT.
    pub fn plan_rows(&self) -> u64 {
        self.plan_rows
    }
}

impl Iterator for RowStream {
    type Item = Result<Row, SqlError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.rows.next()
    }
}

impl<Rows> Answer<Rows> {
    /// The rows of a query without [`OutputSpec::finishing`].
    ///
    /// # Errors
    /// An internal one, if they are streamed.
    pub fn in_memory(self) -> Result<Rows, SqlError> {
        match self {
            Answer::Memory(rows) => Ok(rows),
            Answer::Streamed(_) => Err(SqlError::internal("the rows are not in memory")),
        }
    }
}

/// The rows of an answer on disk. They keep the temporary file, and none of the query's memory.
struct SpilledRows {
    merge: Merge,
    /// Neither sorts nor cuts.
    projection: Finishing,
    /// The current row, and how many of its copies are left.
    row: Row,
    copies: u64,
    /// How many rows LIMIT still allows.
    left: u64,
}

enum Overflow<'q> {
    Sorted(Sorter<'q>),
    Unsorted(RunWriter),
}

impl Overflow<'_> {
    fn push(&mut self, row: RowRef<'_>, diff: Diff) -> Result<(), SqlError> {
        if diff < 0 {
            return Err(SqlError::internal(
                "a row of the result has a negative multiplicity",
            ));
        }
        match self {
            Overflow::Sorted(sorter) => sorter.push(row, diff),
            Overflow::Unsorted(writer) => writer.push(row, diff),
        }
    }

    fn finish(self) -> Result<Merge, SqlError> {
        match self {
            Overflow::Sorted(sorter) => sorter.finish(),
            Overflow::Unsorted(writer) => Merge::new(SortOrder::default(), [writer.finish()?]),
        }
    }
}

impl<'q> Query<'q> {
    /// The rows of a consolidated pipeline.
    pub fn answer(&self, input: Pipeline<'_>, demand: OutputSpec<'_>) -> Result<Answer, SqlError> {
        let sorted = demand.finishing.filter(|of| !of.order_by.is_empty());
        let input = match sorted.and_then(|of| Some((of, of.wanted()?))) {
            Some((of, wanted)) => self
                .candidates(&input, &of.order_by, wanted)?
                .unwrap_or(input),
            None => input,
        };
        let (mut rows, mut held) = (vec![], self.memory.held());
        let (mut overflow, mut count) = (None::<Overflow<'_>>, 0u64);
        let (mut bytes, bytes_max) = (
            0,
            demand
                .held_bytes_max
                .filter(|_| self.env.limits.spill.is_some()),
        );
        self.run(&input, &mut |row, diff| {
            if let Some(overflow) = &mut overflow {
                overflow.push(row, diff)?;
            } else if let Some(finishing) = demand.finishing {
                // The caller's sort decodes the keys.
                let key_bytes = finishing.order_by.len() * size_of::<Datum<'_>>();
                held.grow(size_of::<(Row, Diff)>() + row.byte_len() + key_bytes)?;
                rows.push((row.to_row(), diff));
                bytes += size_of::<Row>() + row.byte_len();
                if held.is_full() || bytes_max.is_some_and(|max| bytes > max) {
                    let overflow = overflow.insert(self.overflow(finishing));
                    for (row, diff) in std::mem::take(&mut rows) {
                        overflow.push(row.as_ref(), diff)?;
                    }
                    held.clear();
                }
            } else {
                let row = row.to_row();
                held.add(size_of::<(Row, Diff)>() + row.heap_bytes())?;
                rows.push((row, diff));
            }
            count = count.saturating_add(diff.unsigned_abs());
            let is_enough = count >= demand.rows.unwrap_or(u64::MAX);
            Ok(if is_enough { Next::Enough } else { Next::More })
        })?;
        drop(input);
        let (Some(overflow), Some(finishing)) = (overflow, demand.finishing) else {
            return Ok(Answer::Memory(rows));
        };
        let mut rows = SpilledRows {
            merge: overflow.finish()?,
            projection: Finishing {
                project: finishing.project.clone(),
                ..Finishing::trivial(0)
            },
            row: Row::default(),
            copies: 0,
            left: finishing.limit.unwrap_or(u64::MAX),
        };
        rows.skip_rows(finishing.offset, self.env.limits.check)?;
        Ok(Answer::Streamed(RowStream::new(rows, count)))
    }

    fn overflow(&self, finishing: &Finishing) -> Overflow<'q> {
        if finishing.order_by.is_empty() {
            return Overflow::Unsorted(self.memory.writer());
        }
        let sorter = self.sorter(SortOrder::by_columns(&finishing.order_by));
        Overflow::Sorted(sorter.limited(finishing.wanted()))
    }
}

impl SpilledRows {
    fn skip_rows(&mut self, mut offset: u64, check: Check<'_>) -> Result<(), SqlError> {
        let mut count = 0usize;
        while offset > 0 && self.load()? {
            let skipped = offset.min(self.copies);
            offset -= skipped;
            self.copies -= skipped;
            count += 1;
            if count.is_multiple_of(CHECK_ROWS) {
                check()?;
            }
        }
        Ok(())
    }

    /// Makes sure that a copy of the current row is left. Returns false at the end.
    fn load(&mut self) -> Result<bool, SqlError> {
        while self.copies == 0 {
            let Some((row, diff)) = self.merge.next_row()? else {
                return Ok(false);
            };
            (self.row, self.copies) = (row.to_row(), diff.unsigned_abs());
            if !self.projection.is_trivial(self.row.arity()) {
                let row = vec![(std::mem::take(&mut self.row), 1)];
                self.row = self.projection.finish(row)?.next().expect("one row");
            }
        }
        Ok(true)
    }
}

impl Iterator for SpilledRows {
    type Item = Result<Row, SqlError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        match self.load() {
            Ok(true) => self.copies -= 1,
            Ok(false) => return None,
            Err(error) => {
                self.left = 0;
                return Some(Err(error));
            }
        }
        Some(Ok(match self.copies {
            0 => std::mem::take(&mut self.row),
            _ => self.row.clone(),
        }))
    }
}
