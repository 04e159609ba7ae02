//! The transactions of a sink.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fault_injection::Bug;
use host::{BoxFuture, Clock, Instant};
use repr::{Diff, Row, Timestamp};

use super::changes::{RowGroup, group, not_unique};
use super::copy::SnapshotCopy;
use super::exchange;
use super::progress::ProgressTable;
use super::table::TargetTable;
use super::transaction::TransactionControl;
use super::{Sink, SinkError};
use crate::postgres::wire::Connection;
use crate::sink::{Batch, BatchEnd, SinkWriter, WriteOutcome};
use crate::{Claim, Error, Failure, FailureKind};

/// How often the sink checks that no source has begun to follow its table.
const LOOP_CHECK_PERIOD: Duration = Duration::from_secs(10);
/// After a copy that the server has refused, the sink pauses for this many times its duration,
/// because each attempt leaves dead rows.
const COPY_PAUSE_FACTOR: u32 = 10;
const COPY_PAUSE_MAX: Duration = Duration::from_secs(600);
/// Statements are sent when their parameters have this size.
const QUEUED_BYTES: usize = 64 << 10;

pub(super) struct Writer<'a> {
    sink: &'a Sink,
    clock: &'a Arc<dyn Clock>,
    connection: Connection,
    control: TransactionControl<'a>,
    table: TargetTable<'a>,
    progress: ProgressTable<'a>,
    epoch: u64,
    copy: Option<SnapshotCopy>,
    /// When the open transaction has begun, if it has a snapshot.
    copy_began: Option<Instant>,
    loop_checked_at: Instant,
}

impl<'a> Writer<'a> {
    pub fn new(
        sink: &'a Sink,
        clock: &'a Arc<dyn Clock>,
        connection: Connection,
        control: TransactionControl<'a>,
        table: TargetTable<'a>,
        progress: ProgressTable<'a>,
        epoch: u64,
    ) -> Self {
        Writer {
            sink,
            clock,
            connection,
            control,
            table,
            progress,
            epoch,
            copy: None,
            copy_began: None,
            loop_checked_at: clock.now(),
        }
    }

    async fn write_batch(&mut self, batch: Batch) -> Result<WriteOutcome, SinkError> {
        if batch.begins_snapshot {
            self.begin_copy().await?;
        }
        let mut updates = batch.updates.into_iter().peekable();
        if let Some(mut copy) = self.copy.take() {
            let mut piece = Vec::from_iter(std::iter::from_fn(|| {
                updates.next_if(|(time, ..)| copy.takes(*time))
            }));
            let mut index_order = self.table.index_order();
            piece.sort_by_cached_key(|(_, row, _)| index_order(row));
            for (_, row, count) in piece {
                if count != 1 {
                    return Err(not_unique(&self.table, &row));
                }
                copy.add(&self.table, &mut self.connection, &row).await?;
            }
            if batch.upper == 0 {
                self.copy = Some(copy);
                return Ok(WriteOutcome::Copying);
            }
            copy.finish(&self.table, &mut self.connection).await?;
        }
        self.commit(updates.map(|(_, row, diff)| (row, diff)), batch.upper)
            .await?;
        if self.clock.now().since(self.loop_checked_at) >= LOOP_CHECK_PERIOD {
            self.control.begin_check(&mut self.connection).await?;
            self.table.check_not_followed(&mut self.connection).await?;
            self.control.commit(&mut self.connection).await?;
            self.loop_checked_at = self.clock.now();
        }
        Ok(WriteOutcome::Committed)
    }

    async fn begin_copy(&mut self) -> Result<(), Error> {
        if let Some(copy) = self.copy.take() {
            copy.abandon(&mut self.connection).await?;
            self.control.roll_back(&mut self.connection).await?;
        }
        self.control.queue_begin(&mut self.connection)?;
        self.connection.run_queued().await?;
        self.copy = Some(SnapshotCopy::begin(&self.table, &mut self.connection).await?);
        self.copy_began = Some(self.clock.now());
        Ok(())
    }

    /// Writes changes and progress, and commits if each statement has changed the rows that it should.
    async fn commit(
        &mut self,
        updates: impl Iterator<Item = (Row, Diff)>,
        upper: Timestamp,
    ) -> Result<(), SinkError> {
        let advance = self.progress.advance_sql(&self.table, self.epoch, upper);
        if Bug::SinkCommitsProgressApart.is_active() {
            self.connection.query(&advance).await?;
        }
        let (mut expected, mut counts, mut queued_bytes) = (vec![], vec![], 0);
        if self.copy_began.is_none() {
            expected = self.control.queue_begin(&mut self.connection)?;
        }
        let mut is_running = false;
        let mut groups = group(&self.table, updates)?.into_iter().peekable();
        while let Some(mut rows) = groups.next() {
            if rows.may_exchange_values() {
                if std::mem::take(&mut is_running) {
                    counts.extend(self.connection.row_counts().await?);
                }
                counts.extend(self.connection.run_queued().await?);
                let (sql, params) = rows.statement(&self.table);
                if let Some(updated) =
                    exchange::try_update(&mut self.connection, &sql, &params).await?
                {
                    expected.push(rows.row_count());
                    counts.extend(updated);
                    continue;
                }
                rows = rows.reinserted(groups.next_if(RowGroup::is_reinsertion));
            }
            expected.push(rows.row_count());
            let (sql, params) = rows.statement(&self.table);
            self.connection.queue(&sql, &params)?;
            queued_bytes += params.iter().map(|param| param.len()).sum::<usize>();
            if queued_bytes > QUEUED_BYTES {
                // The server reads nothing during a statement, and a full socket would time out. So only the
                // encoding of the next statements overlaps with it.
                if is_running {
                    counts.extend(self.connection.row_counts().await?);
                }
                self.connection.send_queued().await?;
                (queued_bytes, is_running) = (0, true);
            }
        }
        if is_running {
            counts.extend(self.connection.row_counts().await?);
        }
        self.connection.queue(&advance, &[])?;
        counts.extend(self.connection.run_queued().await?);
        if counts.pop() != Some(1) {
            return Err(SinkError::Fenced);
        }
        if counts != expected {
            return Err(SinkError::Diverged);
        }
        self.control.commit(&mut self.connection).await?;
        self.copy_began = None;
        self.sink.needs_snapshot.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// The next attempt adds later changes, which may mend a refused row. If it has no room for
    /// them (`is_full`), or somebody else has written the table, only a snapshot helps.
    fn failure(&self, error: SinkError, is_full: bool) -> Failure {
        let (is_of_row, has_diverged) = match &error {
            SinkError::Connection(Error::Server(error)) => (
                ["22", "23", "54", "P0"]
                    .iter()
                    .any(|class| error.sqlstate.starts_with(class)),
                error.sqlstate == "23505",
            ),
            SinkError::Unfit { .. } => (true, false),
            SinkError::Diverged => (true, true),
            SinkError::Connection(_) | SinkError::Fenced => (false, false),
        };
        self.sink
            .needs_snapshot
            .fetch_or(has_diverged || is_of_row && is_full, Ordering::Relaxed);
        let is_overflow = matches!(&error, SinkError::Connection(Error::Server(error)) if ["22001", "22003"].contains(&&*error.sqlstate));
        let mut failure = self.sink.table.failure(error);
        if is_overflow {
            failure.hint = self.table.widening_hint().or(failure.hint);
        }
        if let Some(began) = self.copy_began.filter(|_| is_of_row) {
            failure.kind = FailureKind::RetryAfter(
                (self.clock.now().since(began) * COPY_PAUSE_FACTOR).min(COPY_PAUSE_MAX),
            );
        }
        failure
    }
}

impl SinkWriter for Writer<'_> {
    fn write<'a>(
        &'a mut self,
        batch: Batch,
        _: &'a mut Claim,
    ) -> BoxFuture<'a, Result<WriteOutcome, Failure>> {
        let is_full = batch.end == BatchEnd::MoreFollows;
        Box::pin(async move {
            self.write_batch(batch)
                .await
                .map_err(|error| self.failure(error, is_full))
        })
    }
}
