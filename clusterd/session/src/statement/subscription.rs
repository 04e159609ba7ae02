//! A running SUBSCRIBE: the changes that its client has not read yet.

pub mod changes;
pub mod dependencies;
pub mod difference;
pub mod switch;

use crate::statement::scan::TableScan;
use changes::Changes;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use host::{Clock, TaskHandle};
use node::lead::Rows;
use planner::plans::ResumeToken;
use protocol::SubscribeBatch;
use repr::error::Result;
use repr::{Datum, Diff, RelationDesc, Row, RowPacker, SqlError, Timestamp};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Number of rows converted at a time.
const ROWS_AT_A_TIME: usize = 1024;
/// After converting this many portions of rows for a FETCH, the task yields to others.
const TIMES_PER_TURN: usize = 64;
/// Maximum size of the answer to one FETCH, whatever number of rows it asks for: the answer is held
/// in memory before it is sent.
const FETCH_BYTES_MAX: usize = 64 << 20;

/// A running SUBSCRIBE. Dropping it ends its dataflow.
///
/// The initial rows are either read directly from where they are stored (see `start`), or they are
/// the first batch of the dataflow.
pub struct Subscription {
    /// The remaining initial rows, unless the dataflow sends them.
    pub start: Option<Start>,
    /// The timestamp of the initial rows.
    pub as_of: Timestamp,
    /// When the dataflow begins: `as_of`, or a later time with the same rows.
    pub begin: Timestamp,
    /// The rest of the batch that is being returned.
    pub batch: Option<Batch>,
    /// The source of changes. `None` if there cannot be any.
    pub changes: Option<Changes>,
    pub desc: Arc<RelationDesc>,
    /// See [`planner::plans::SubscribePlan::order_by`].
    pub order_by: Vec<plan::mir::ColumnOrder>,
    /// UP TO: changes at this time or later are not returned.
    pub up_to: Option<Timestamp>,
    pub clock: Arc<dyn Clock>,
    /// The next rows to return, and their size.
    pub ready: VecDeque<Row>,
    pub ready_bytes: usize,
    pub ended: bool,
    /// The error that has ended the subscription, once it is known which view holds it.
    pub failed: Option<Shared<BoxFuture<'static, SqlError>>>,
    pub shape: Shape,
}

/// A batch of changes that has arrived.
pub struct Batch {
    pub updates: std::vec::IntoIter<(Timestamp, Row, Diff)>,
    pub upper: Option<Timestamp>,
}

/// The format of the returned rows.
pub struct Shape {
    pub progress: bool,
    /// Set for a resumable subscription, whose rows end with a token.
    pub fingerprint: Option<u64>,
    /// Number of columns of the query.
    pub arity: usize,
    pub packer: RowPacker,
}

impl Shape {
    fn change(&mut self, time: Timestamp, diff: Diff, row: &Row) -> Row {
        self.packer.push(Datum::MzTimestamp(time));
        if self.progress {
            self.packer.push(Datum::Bool(false));
        }
        self.packer.push(Datum::Int64(diff));
        self.packer.extend_row(row.as_ref());
        self.finish(None)
    }

    /// A progress row: all changes before `upper` have been returned.
    fn progress(&mut self, upper: Timestamp, token: Option<ResumeToken>) -> Row {
        self.packer.push(Datum::MzTimestamp(upper));
        self.packer.push(Datum::Bool(true));
        for _ in 0..=self.arity {
            self.packer.push(Datum::Null);
        }
        self.finish(token)
    }

    fn finish(&mut self, token: Option<ResumeToken>) -> Row {
        if self.fingerprint.is_some() {
            let text = token.map(|token| token.to_string());
            self.packer
                .push(text.as_deref().map_or(Datum::Null, Datum::String));
        }
        self.packer.finish_row()
    }
}

impl Subscription {
    /// Returns the next row, or `None` at the end of the subscription. Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<Row>> {
        loop {
            if let Some(row) = self.ready.pop_front() {
                self.ready_bytes -= row.byte_len();
                return Ok(Some(row));
            }
            if self.ended {
                return Ok(None);
            }
            if let Err(error) = self.make_ready().await
                && self.ready.is_empty()
            {
                return Err(error);
            }
        }
    }

    /// Returns the result of [`Subscription::next`] if it is available without waiting. Batches
    /// without rows are skipped, so the arrival of a batch does not mean that there is a row.
    pub fn next_at_hand(&mut self) -> Option<Result<Option<Row>>> {
        self.next().now_or_never()
    }

    /// Whether the rows returned so far contain all changes of their timestamps. Only valid if
    /// `next_at_hand` has just returned `None`.
    pub fn is_between_times(&self) -> bool {
        self.start.is_none() && self.batch.is_none() && self.failed.is_none()
    }

    /// The token of a progress row with this timestamp. `None` if the initial rows may not be
    /// complete.
    pub fn token(&self, upper: Timestamp) -> Option<ResumeToken> {
        let upper = self.up_to.map_or(upper, |up_to| upper.min(up_to));
        (upper > self.as_of).then(|| ResumeToken {
            time: upper - 1,
            fingerprint: self.shape.fingerprint,
        })
    }

    /// Returns up to `max` rows. With a timeout, it waits for `max` rows until the time is up.
    /// Without one, it waits for the first row and adds those that are available. Cancel-safe: rows
    /// are removed from the buffer only at the end.
    pub async fn fetch(&mut self, max: usize, timeout: Option<Duration>) -> Result<Vec<Row>> {
        let gathered = match timeout {
            None => self.gather(max, false).await,
            Some(limit) => {
                let late = self.clock.sleep(limit);
                tokio::select! {
                    biased;
                    gathered = self.gather(max, true) => gathered,
                    // Return what has arrived.
                    () = late => Ok(()),
                }
            }
        };
        if self.ready.is_empty() {
            gathered?;
        }
        let count = self.ready.len().min(max);
        let rows: Vec<Row> = self.ready.drain(..count).collect();
        self.ready_bytes -= rows.iter().map(Row::byte_len).sum::<usize>();
        Ok(rows)
    }

    /// Fills `ready` with `max` rows, or as many as fit into one answer. If `patient` is false, it
    /// waits only for the first row.
    async fn gather(&mut self, max: usize, patient: bool) -> Result<()> {
        let mut made_ready = 0;
        while self.ready.len() < max && self.ready_bytes < FETCH_BYTES_MAX && !self.ended {
            if patient || self.ready.is_empty() {
                self.make_ready().await?;
            } else {
                match self.make_ready().now_or_never() {
                    Some(made) => made?,
                    None => break,
                }
            }
            made_ready += 1;
            if made_ready % TIMES_PER_TURN == 0 {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Converts the next rows; there may be none yet. An error is returned after all rows before
    /// it, and again by each later call.
    async fn make_ready(&mut self) -> Result<()> {
        if let Some(error) = &self.failed {
            return Err(error.clone().await);
        }
        let made = if let Some(start) = &mut self.start {
            match start.wait().await {
                Ok(()) => self.read_start(),
                Err(error) => Err(error),
            }
        } else if self.batch.is_some() {
            self.read_batch();
            Ok(())
        } else {
            self.receive().await
        };
        if let Err(error) = made {
            let error = match &self.changes {
                Some(changes) => changes.with_view_name(error),
                None => std::future::ready(error).boxed(),
            };
            return Err(self.failed.insert(error.shared()).clone().await);
        }
        // Yield, because a filter may drop most rows of a table.
        if self.start.is_some() && self.ready.is_empty() {
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn push(&mut self, row: Row) {
        self.ready_bytes += row.byte_len();
        self.ready.push_back(row);
    }

    fn read_start(&mut self) -> Result<()> {
        let Some(mut start) = self.start.take() else {
            return Ok(());
        };
        let more = start.read(ROWS_AT_A_TIME, |row, diff| {
            let change = self.shape.change(self.as_of, diff, &row);
            self.push(change);
        })?;
        self.start = more.then_some(start);
        match &mut self.changes {
            Some(changes) => changes.take_early(),
            None => Ok(()),
        }
    }

    async fn receive(&mut self) -> Result<()> {
        let Some(changes) = &mut self.changes else {
            self.ended = true;
            return Ok(());
        };
        let SubscribeBatch { updates, upper, .. } = changes.next().await?;
        self.batch = Some(Batch {
            updates: updates?.into_iter(),
            upper,
        });
        self.read_batch();
        Ok(())
    }

    fn read_batch(&mut self) {
        let Some(mut batch) = self.batch.take() else {
            return;
        };
        for (time, row, diff) in batch.updates.by_ref().take(ROWS_AT_A_TIME) {
            let time = if time == self.begin { self.as_of } else { time };
            if self.up_to.is_none_or(|up_to| time < up_to) {
                let change = self.shape.change(time, diff, &row);
                self.push(change);
            }
        }
        if !batch.updates.as_slice().is_empty() {
            self.batch = Some(batch);
            return;
        }
        // A resumable subscription that reaches UP TO ends with a token.
        let last = self.up_to.filter(|_| self.shape.fingerprint.is_some());
        if self.shape.progress
            && let Some(upper) = batch.upper.or(last)
        {
            let progress = self.shape.progress(upper, self.token(upper));
            self.push(progress);
        }
        let complete = batch
            .upper
            .is_none_or(|upper| self.up_to.is_some_and(|up_to| upper >= up_to));
        self.ended |= complete;
    }
}

/// The remaining initial rows.
pub enum Start {
    Scanned(Box<TableScan>),
    Asked(PendingPeek),
    Gathered(std::vec::IntoIter<(Row, Diff)>),
}

/// A peek that is running in the background.
pub struct PendingPeek {
    pub rows: oneshot::Receiver<Result<Rows>>,
    pub task: TaskHandle,
}

impl Drop for PendingPeek {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Start {
    /// Waits until rows can be read. Cancel-safe.
    ///
    /// # Errors
    /// If the peek fails.
    pub async fn wait(&mut self) -> Result<()> {
        if let Start::Asked(asked) = self {
            let rows = (&mut asked.rows).await;
            let rows = rows.unwrap_or_else(|_| Err(SqlError::shutdown()))?;
            *self = Start::Gathered(rows.into_iter());
        }
        Ok(())
    }

    /// Filters and projects the next `rows_max` stored rows and passes them to `take`. Returns
    /// false if there are no more.
    ///
    /// # Errors
    /// If a row cannot be computed.
    pub fn read(
        &mut self,
        rows_max: usize,
        mut take: impl FnMut(Row, Diff),
    ) -> std::result::Result<bool, SqlError> {
        match self {
            Start::Scanned(scan) => scan.read(rows_max, take),
            Start::Asked(_) => Ok(true),
            Start::Gathered(rows) => {
                let next = rows.by_ref().take(rows_max);
                next.for_each(|(row, diff)| take(row, diff));
                Ok(!rows.as_slice().is_empty())
            }
        }
    }
}
