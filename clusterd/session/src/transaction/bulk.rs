//! Changes of one statement that are too large to be held in memory: how to compute them again
//! (`executor::dml::bulk`).

pub mod found;
pub mod returned;

use crate::adapter::lease::Leases;
use crate::statement::compiled::DmlKind;
use crate::statement::new_rows::NewRows;
use crate::statement::output::RowSet;
use found::MatchedRows;
use plan::memory::Reservation;
use plan::mfp::{MfpPlan, MfpScratch};
use repr::{Diff, RelationDesc, Row, RowPacker, RowRef, SqlError, Timestamp};
use returned::{Answer, ReturnedRows};
use state::shard::{Shard, SnapshotCursor};
use std::fmt;
use std::sync::Arc;

/// Rows processed before other tasks may use the thread and cancellation is checked.
const PIECE_ROWS: usize = 1 << 14;

/// Changes that are too large to be held in memory.
pub struct Bulk {
    pub kind: DmlKind,
    pub shard: Arc<Shard>,
    pub ts: Timestamp,
    pub changing: RowChange,
    pub new_rows: NewRows,
    /// Number of columns of the table.
    pub arity: usize,
    /// Number of rows that change, including duplicates.
    pub count: Diff,
    /// Positions of the rows that change, as in [`state::Command::StageDeletes`].
    pub places: Vec<(Row, Vec<u32>)>,
    /// Size of the rows that change, with their new versions.
    pub bytes: usize,
    /// For RETURNING.
    pub answer: Option<Answer>,
    /// The memory that the changes take in a transaction block.
    pub reservation: Option<Reservation>,
    /// A transaction block has a lease of its own.
    pub _hold: Option<ReadLease>,
}

impl fmt::Debug for Bulk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} rows", self.kind.name(), self.count)
    }
}

/// What the statement does with a row of the table.
#[derive(Clone)]
pub enum RowChange {
    Plan(Arc<MfpPlan>),
    Found(Arc<MatchedRows>),
}

impl RowChange {
    /// `None`: the row does not change. Otherwise the row, and for an UPDATE its new version after
    /// it.
    fn evaluate(&self, row: RowRef<'_>, scratch: &mut MfpScratch) -> Result<Option<Row>, SqlError> {
        match self {
            RowChange::Plan(plan) => plan.evaluate(row, scratch),
            RowChange::Found(found) => Ok(found.change(row)),
        }
    }
}

impl Bulk {
    pub fn walk(&self) -> Walk {
        Walk {
            changing: self.changing.clone(),
            cursor: self
                .shard
                .table()
                .memory_cursor(self.ts)
                .expect("a table with parts gets a load instead"),
            shard: Arc::clone(&self.shard),
            buffer: RowPacker::new(),
        }
    }

    /// The rows for RETURNING; `None` without that clause.
    pub fn returned(&mut self, desc: Arc<RelationDesc>, tag: &'static str) -> Option<RowSet> {
        let mut answer = self.answer.take()?;
        let rows = match answer.collected() {
            Some((rows, reservation)) => RowSet::new(desc, rows, tag).holding(reservation),
            None => {
                let (walk, returning) = (self.walk(), answer.returning);
                let new_rows = self.new_rows.clone();
                let rows = ReturnedRows::new(walk, self.kind, self.arity, new_rows, returning);
                RowSet::scanned(desc, rows.map(Ok), tag)
            }
        };
        Some(rows.returned())
    }

    /// The new version of a row, as it is given to [`NewRows`]. The plan of an UPDATE returns the
    /// old columns, followed by the new ones.
    pub fn new_row(&self, row: &Row) -> Row {
        let mut columns = row.iter();
        columns.skip_n(self.arity);
        columns.take_packed(self.arity).to_row()
    }

    pub fn is_all(&self) -> bool {
        u64::try_from(self.count) == Ok(self.shard.rows())
    }

    pub fn deletes_all(&self) -> bool {
        self.kind == DmlKind::Delete && self.is_all()
    }
}

/// A scan of the table.
pub struct Walk {
    pub changing: RowChange,
    cursor: SnapshotCursor,
    pub shard: Arc<Shard>,
    buffer: RowPacker,
}

impl Walk {
    /// Scans the next rows, until `see` returns false. `see` gets each stored row with its number
    /// of copies, and the plan's result: `None` if the row does not change. Returns false at the
    /// end of the table.
    pub fn go_on(
        &mut self,
        mut see: impl FnMut(RowRef<'_>, Diff, Result<Option<Row>, SqlError>) -> bool,
    ) -> bool {
        let mut scratch = MfpScratch::new();
        for _ in 0..PIECE_ROWS {
            let Some((row, diff)) = self.cursor.next_stored() else {
                return false;
            };
            let whole = self.shard.layout().whole(row, &mut self.buffer);
            let changed = self.changing.evaluate(whole, &mut scratch);
            if !see(row, diff, changed) {
                break;
            }
        }
        true
    }
}

/// A lease that keeps the table readable at the statement's timestamp, however long it takes.
pub struct ReadLease {
    pub leases: Leases,
    pub session: u64,
}

impl ReadLease {
    pub fn new(leases: &Leases, session: u64, ts: Timestamp) -> ReadLease {
        leases.open(session, ts);
        let leases = leases.clone();
        ReadLease { leases, session }
    }
}

impl Drop for ReadLease {
    fn drop(&mut self) {
        self.leases.close(self.session);
    }
}
