//! The result of a statement.

use crate::adapter::backup::Backup;
use crate::messages::Messages;
use crate::monitoring::statements::RowCounter;
use crate::registry::CancelHandle;
use crate::statement::copy::{CopyIn, CopyOut};
use crate::statement::subscription::Subscription;
use plan::memory::{Pool, Reservation};
use plan::scalar::catalog_fns::CatalogFns;
use repr::error::Result;
use repr::{Notice, RelationDesc, Row, SqlError, SqlState};
use std::sync::Arc;

/// The result of a statement.
pub enum Output {
    Complete(String),
    Empty,
    Rows(RowSet),
    CopyIn(Box<CopyIn>),
    CopyOut(Box<CopyOut>),
    Backup(Backup),
    Subscribe(Box<Subscription>),
}

/// The rows of a result.
pub struct RowSet {
    pub desc: Arc<RelationDesc>,
    rows: Rows,
    tag: &'static str,
    /// Translates OIDs of types such as `regclass` to names, for text format. `None`: they are sent
    /// as numbers.
    pub names: Option<Arc<dyn CatalogFns>>,
    /// The session's settings after the statement, if the rows are sent when those may be others.
    pub format: Option<Box<repr::FormatCtx>>,
    /// Whether the command tag includes the row count.
    counted: bool,
    /// Whether these are the rows of a RETURNING clause.
    of_write: bool,
    /// Rows returned by `next_row` since the last [`RowSet::start_count`].
    sent: usize,
    /// The rows' part of the memory that all queries share.
    reservation: Option<Reservation>,
}

enum Rows {
    Gathered(std::vec::IntoIter<Row>),
    /// Computed while they are sent.
    Scanned(
        Box<dyn Iterator<Item = Result<Row>> + Send + Sync>,
        Option<RowCounter>,
    ),
}

impl RowSet {
    /// `tag` is the command tag without the row count, for example `SELECT` or `INSERT 0`.
    pub fn new(desc: Arc<RelationDesc>, rows: Vec<Row>, tag: &'static str) -> Self {
        RowSet::of(desc, Rows::Gathered(rows.into_iter()), tag)
    }

    /// Rows that are read from a table or a temporary file while they are sent.
    pub fn scanned(
        desc: Arc<RelationDesc>,
        rows: impl Iterator<Item = Result<Row>> + Send + Sync + 'static,
        tag: &'static str,
    ) -> Self {
        RowSet::of(desc, Rows::Scanned(Box::new(rows), None), tag)
    }

    fn of(desc: Arc<RelationDesc>, rows: Rows, tag: &'static str) -> Self {
        RowSet {
            desc,
            rows,
            tag,
            names: None,
            format: None,
            counted: true,
            of_write: false,
            sent: 0,
            reservation: None,
        }
    }

    /// Counts the memory of the rows towards the limit for all queries, until they are sent.
    ///
    /// # Errors
    /// 53200 if the limit is exceeded.
    pub fn held_of(mut self, pool: &Arc<Pool>) -> Result<Self> {
        let bytes = self.memory_bytes();
        pool.hold(&mut self.reservation, bytes)?;
        Ok(self)
    }

    /// The size of the rows that are in memory.
    pub fn memory_bytes(&self) -> usize {
        let bytes = |row: &Row| row.heap_bytes() + size_of::<Row>();
        self.remaining().iter().map(bytes).sum()
    }

    /// As [`RowSet::holding`]. The previous reservation ends.
    pub fn set_reservation(&mut self, reservation: Option<Reservation>) {
        self.reservation = reservation;
    }

    /// `reservation`: what the rows take of the memory for queries, until they are sent.
    #[must_use]
    pub fn holding(mut self, reservation: Option<Reservation>) -> Self {
        self.reservation = reservation;
        self
    }

    /// # Errors
    /// If a row is computed only now, and cannot be: then there are no more.
    pub fn next_row(&mut self) -> Result<Option<Row>> {
        let row = match &mut self.rows {
            Rows::Gathered(rows) => Ok(rows.next()),
            Rows::Scanned(rows, counter) => {
                let row = rows.next();
                if let (Some(_), Some(counter)) = (&row, counter) {
                    counter.rows += 1;
                }
                row.transpose()
            }
        };
        match row.as_ref().unwrap_or(&None) {
            Some(_) => self.sent += 1,
            // Free the memory now: a portal may keep the `RowSet` for long.
            None => (self.rows, self.reservation) = (Rows::Gathered(vec![].into_iter()), None),
        }
        row
    }

    /// Has the rows counted, if they are computed while they are sent.
    pub(crate) fn count_scanned(&mut self, new: impl FnOnce() -> RowCounter) {
        if let Rows::Scanned(_, counter) = &mut self.rows {
            *counter = Some(new());
        }
    }

    /// The rows that are left.
    pub fn rest(&mut self) -> impl Iterator<Item = Result<Row>> {
        std::iter::from_fn(|| self.next_row().transpose())
    }

    /// Resets the row count of the command tag: each Execute of a portal reports only its own rows.
    pub fn start_count(&mut self) {
        self.sent = 0;
    }

    pub fn sent(&self) -> usize {
        self.sent
    }

    #[must_use]
    pub fn with_tag(mut self, tag: &'static str) -> Self {
        self.tag = tag;
        self
    }

    /// Omits the row count from the command tag, as SHOW does.
    #[must_use]
    pub fn without_count(mut self) -> Self {
        self.counted = false;
        self
    }

    pub fn tag(&self) -> String {
        self.tag_for(self.sent)
    }

    /// The command tag once the [remaining](RowSet::remaining) rows are sent, too.
    pub fn final_tag(&self) -> String {
        self.tag_for(self.sent + self.remaining().len())
    }

    fn tag_for(&self, count: usize) -> String {
        if self.counted {
            [self.tag, " ", itoa::Buffer::new().format(count)].concat()
        } else {
            self.tag.to_owned()
        }
    }

    /// Whether these are the rows of a RETURNING clause.
    pub fn is_of_write(&self) -> bool {
        self.of_write
    }

    #[must_use]
    pub fn returned(mut self) -> Self {
        self.of_write = true;
        self
    }

    /// Reads the rows of a table into memory, for a result that is not sent row by row.
    ///
    /// # Errors
    /// If the result is too large.
    pub fn gather(&mut self, cancel: &CancelHandle, pool: &Arc<Pool>) -> Result<()> {
        if let Rows::Scanned(rows, counter) = &mut self.rows {
            let rows = host::block_in_place(|| gather(rows, cancel, pool))?;
            if let Some(counter) = counter {
                counter.rows += rows.len() as u64;
            }
            self.rows = Rows::Gathered(rows.into_iter());
        }
        Ok(())
    }

    pub fn is_in_memory(&self) -> bool {
        matches!(self.rows, Rows::Gathered(_))
    }

    /// The rows in memory that have not been sent; none if they are read from a table while they
    /// are sent.
    pub fn remaining(&self) -> &[Row] {
        match &self.rows {
            Rows::Gathered(rows) => rows.as_slice(),
            Rows::Scanned(..) => &[],
        }
    }
}

/// The answer of a statement that has nothing to do.
pub fn no_op(messages: &mut Messages, tag: &str, notices: &[Notice]) -> Output {
    messages.planner_notices(notices);
    Output::Complete(tag.to_owned())
}

/// Maximum size of an answer that is buffered before it is sent; larger ones fail with 53400.
pub const RESULT_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// Bytes of rows that a scan computes between two checks for cancellation and memory.
pub const CHECK_BYTES: u64 = 1024 * 1024;

/// Rows that are buffered between two checks for cancellation and memory.
const ROWS_PER_CHECK: usize = 1 << 16;

/// Collects the rows of an answer, one entry per copy. The limits are checked here, because a
/// single row may have a multiplicity of millions.
pub fn gather(
    rows: impl Iterator<Item = Result<Row>>,
    cancel: &CancelHandle,
    pool: &Arc<Pool>,
) -> Result<Vec<Row>> {
    let (mut gathered, mut bytes, mut reservation) = (vec![], 0, None);
    let mut check_at = CHECK_BYTES;
    for row in rows {
        let row = row?;
        bytes += (row.byte_len() + size_of::<Row>()) as u64;
        if bytes > RESULT_BYTES_MAX {
            return Err(SqlError::new(
                SqlState::CONFIGURATION_LIMIT_EXCEEDED,
                format!("result is larger than {RESULT_BYTES_MAX} bytes"),
            )
            .with_hint("Add a filter, or use LIMIT."));
        }
        gathered.push(row);
        if gathered.len() % ROWS_PER_CHECK == 0 || bytes >= check_at {
            check_at = bytes + CHECK_BYTES;
            pool.hold(&mut reservation, bytes as usize)?;
            cancel.check()?;
        }
    }
    Ok(gathered)
}

pub fn result_too_large() -> SqlError {
    SqlError::new(
        SqlState::CONFIGURATION_LIMIT_EXCEEDED,
        format!("the answer is larger than {RESULT_BYTES_MAX} bytes"),
    )
    .with_hint("Read it in parts: add a filter, such as a range of the key, or use LIMIT.")
}
