//! Keeps a table of a PostgreSQL server equal to a relation.
//!
//! Each transaction changes rows and the table's row in `clusterd_sink_progress` together, so after
//! any failure that row says where to go on. A new runner ends a transaction of its predecessor and
//! raises the row's epoch, which every transaction checks before it commits.
//!
//! Where changes cannot bring the table up to date, the sink copies a new snapshot: if its history
//! is gone, if it reads another relation now, or if the table was altered or lacks rows.

mod changes;
mod copy;
mod exchange;
mod progress;
mod table;
mod transaction;
mod types;
mod values;
mod writer;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use host::{BoxFuture, Clock};
use repr::{SqlType, Timestamp};

use super::Upstream;
use super::wire::{Connection, Purpose};
use crate::runner::show;
use crate::sink::{FeedStart, SinkInput, deliver, has_same_number};
use crate::{Claim, Connector, Error, Failure, FailureKind, FollowOutcome, Run, State};
use progress::ProgressTable;
use table::TargetTable;
use transaction::TransactionControl;
use writer::Writer;

/// The table that a sink writes.
pub struct SinkTable {
    pub server: Upstream,
    pub schema: String,
    pub name: String,
    pub columns: Vec<SinkColumn>,
    /// Places in `columns`.
    pub key: Vec<usize>,
    /// Whether rows that the sink has not written may be replaced.
    pub replaces_rows: bool,
    /// Identifies the environment and the sink.
    pub sink: String,
    /// When the sink has got its relation and its columns.
    pub as_of: Timestamp,
    /// When the sink was created or restored.
    pub first_as_of: Timestamp,
    /// The table must be in none of them.
    pub publications: Vec<FollowedPublication>,
}

pub struct SinkColumn {
    pub name: String,
    pub ty: SqlType,
    pub nullable: bool,
}

/// The publication of a source of this environment.
pub struct FollowedPublication {
    pub name: String,
    pub source: String,
    /// The source follows the sink's database if it has the same address, or if its slot is there.
    pub has_same_address: bool,
    pub slot: String,
}

#[derive(Debug, thiserror::Error)]
enum SinkError {
    #[error(transparent)]
    Connection(#[from] Error),
    #[error("{problem}")]
    Unfit { problem: String, hint: String },
    #[error("lacks rows that the sink has written")]
    Diverged,
    #[error("was altered, or another runner has taken it over")]
    Fenced,
}

impl SinkError {
    fn unfit(problem: impl Into<String>, hint: impl Into<String>) -> SinkError {
        SinkError::Unfit {
            problem: problem.into(),
            hint: hint.into(),
        }
    }
}

impl SinkTable {
    /// Tries all that a new sink does before its first copy, and takes it back. Returns the sink
    /// that has last written the table.
    pub async fn check(&self, clock: &Arc<dyn Clock>) -> Result<Option<String>, Failure> {
        let mut connection = self
            .connect(clock)
            .await
            .map_err(|error| self.failure(error))?;
        let trial = async {
            TransactionControl::new(&self.sink, &connection)
                .begin_check(&mut connection)
                .await?;
            let progress = ProgressTable::open(self, &mut connection).await?;
            let target = TargetTable::open(self, &mut connection).await?;
            target.check_may_replace(&mut connection).await?;
            let last = progress.lock_row(&mut connection).await?;
            connection.query("rollback").await?;
            Ok(last.map(|row| row.sink))
        };
        trial.await.map_err(|error| Failure {
            kind: FailureKind::Final,
            ..self.failure(error)
        })
    }

    async fn connect(&self, clock: &Arc<dyn Clock>) -> Result<Connection, SinkError> {
        let connection = Connection::open(&self.server, Purpose::Transactions, clock).await?;
        if connection.version < 15 {
            return Err(SinkError::unfit(
                format!("is on a server of version {}", connection.version),
                "Sinks need PostgreSQL 15 or later.",
            ));
        }
        Ok(connection)
    }

    /// Every cause on the server can be mended there, so the sink keeps trying.
    fn failure(&self, error: SinkError) -> Failure {
        let table = format!("table {}.{}", self.schema, self.name);
        let (message, hint) = match error {
            SinkError::Connection(Error::Server(error)) => {
                let detail = error
                    .detail
                    .map(|detail| format!(" ({detail})"))
                    .unwrap_or_default();
                let hint = match error.sqlstate.as_str() {
                    "55P03" => Some("pg_locks there shows the session that holds the lock."),
                    "23503" | "23505" => {
                        Some("If the relation's rows satisfy the constraint, make it DEFERRABLE.")
                    }
                    _ => None,
                };
                (
                    format!("cannot write to {table}: {}{detail}", error.message),
                    error.hint.or(hint.map(str::to_owned)),
                )
            }
            SinkError::Connection(Error::SlotBusy { .. }) => {
                (format!("another session keeps writing to {table}"), None)
            }
            SinkError::Connection(error) => return error.into(),
            SinkError::Unfit { problem, hint } => (format!("{table} {problem}"), Some(hint)),
            SinkError::Diverged => (
                format!("{table} {error}"),
                Some("The sink compares all rows now.".to_owned()),
            ),
            SinkError::Fenced => (format!("{table} {error}"), None),
        };
        Failure {
            message,
            hint,
            kind: FailureKind::Transient,
        }
    }
}

const OBSTACLE_CHECK_PERIOD: Duration = Duration::from_millis(50);

pub struct Sink {
    table: SinkTable,
    feed: Arc<dyn SinkInput>,
    /// Set from a failure that the same changes would meet again, until the next commit.
    needs_snapshot: AtomicBool,
}

impl Sink {
    pub fn new(table: SinkTable, feed: Arc<dyn SinkInput>) -> Sink {
        Sink {
            table,
            feed,
            needs_snapshot: false.into(),
        }
    }

    /// Becomes the only writer. Returns the time before which the table has all changes, or 0.
    async fn take_over<'a>(
        &'a self,
        run: Run<'a>,
        reported: Option<Timestamp>,
    ) -> Result<(Writer<'a>, Timestamp), SinkError> {
        let table = &self.table;
        let mut connection = table.connect(run.clock).await?;
        let control = TransactionControl::new(&table.sink, &connection);
        control.begin_takeover(&mut connection, run.target).await?;
        let progress = ProgressTable::open(table, &mut connection).await?;
        let target = TargetTable::open(table, &mut connection).await?;
        let mut last = progress.lock_row(&mut connection).await?;
        // A restored sink has a position from before its time. It inherits the table, and so fences its
        // original.
        if let Some(row) = &mut last
            && reported.is_some_and(|reported| reported <= table.first_as_of)
            && has_same_number(&row.sink, &table.sink)
        {
            row.sink.clone_from(&table.sink);
        }
        if reported.is_some() && last.as_ref().is_some_and(|row| row.sink != table.sink) {
            return Err(SinkError::unfit(
                "belongs to another sink",
                "Drop this sink. To take the table over, create it again with REPLACE ROWS.",
            ));
        }
        let own = last.filter(|row| row.sink == table.sink && row.table_oid == target.oid());
        if own.is_none() {
            target.check_may_replace(&mut connection).await?;
        }
        let (version, upper) = own.map_or((String::new(), 0), |row| (row.version, row.upper));
        let epoch = progress
            .raise_epoch(&mut connection, &target, &version, upper)
            .await?;
        control.commit(&mut connection).await?;
        let goes_on = version == target.version() && !self.needs_snapshot.load(Ordering::Relaxed);
        Ok((
            Writer::new(
                self, run.clock, connection, control, target, progress, epoch,
            ),
            if goes_on { upper } else { 0 },
        ))
    }
}

impl Connector for Sink {
    fn follow<'a>(
        &'a self,
        run: Run<'a>,
        claim: &'a mut Claim,
    ) -> BoxFuture<'a, Result<FollowOutcome, Failure>> {
        Box::pin(async move {
            while let Some(stall) = self.feed.takeover_obstacle() {
                if run.status.borrow().error.as_ref() != Some(&stall.message) {
                    show(run, State::Stalled, &stall);
                }
                run.clock.sleep(OBSTACLE_CHECK_PERIOD).await;
            }
            let (mut writer, from) = self
                .take_over(run, claim.position.as_ref().and_then(|at| at.parse().ok()))
                .await
                .map_err(|error| self.table.failure(error))?;
            let start = FeedStart {
                from,
                repeated: None,
                is_mirror: true,
            };
            deliver(run, claim, &*self.feed, start, &mut writer).await
        })
    }
}
