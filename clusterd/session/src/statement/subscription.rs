//! A running SUBSCRIBE: the changes that its client has not read yet.

pub mod changes;
pub mod dependencies;
pub mod difference;
pub mod switch;

use crate::adapter::Adapter;
use crate::registry::CancelHandle;
use crate::rights::Admission;
use crate::statement::scan::TableScan;
use crate::task::OwnedTask;
use fault_injection::Bug;
use futures::FutureExt;
use node::lead::{LeaderError, SubscribeReceiver};
use parking_lot::Mutex;
use plan::memory::Reservation;
use planner::plans::{Envelope, Fingerprint, ResumeToken, SubscribePlan};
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

/// The rights of a subscription. Its task renews them, and they are checked before rows leave.
pub type SharedAdmission = Arc<Mutex<Admission>>;

/// A running SUBSCRIBE. A task computes its changes whether the client reads or not, and queues
/// them.
pub struct Subscription {
    pub desc: Arc<RelationDesc>,
    /// See [`SubscribePlan::order_by`].
    pub order_by: Vec<plan::mir::ColumnOrder>,
    adapter: Arc<Adapter>,
    /// The remaining initial rows, unless they come through the queue.
    start: Option<Start>,
    /// The timestamp of the initial rows.
    as_of: Timestamp,
    /// UP TO: changes at this time or later are not returned.
    up_to: Option<Timestamp>,
    /// The rest of the batch that is being returned.
    batch: Option<Batch>,
    /// `None` if there cannot be any changes.
    producer: Option<Producer>,
    /// The next rows to return, and their size.
    ready: VecDeque<Row>,
    ready_bytes: usize,
    ended: bool,
    failed: Option<SqlError>,
    shape: Shape,
}

/// The task of a subscription, and its output.
pub struct Producer {
    /// Closed without a value if all rows come through the queue.
    pub start: Option<oneshot::Receiver<Start>>,
    pub queue: SubscribeReceiver,
    pub admission: SharedAdmission,
    /// Interrupts the task while it computes.
    pub cancel: Arc<CancelHandle>,
    pub task: OwnedTask<()>,
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.cancel.hang_up();
    }
}

/// A batch of changes that has arrived.
struct Batch {
    updates: std::vec::IntoIter<(Timestamp, Row, Diff)>,
    upper: Option<Timestamp>,
}

/// The format of the returned rows.
struct Shape {
    progress: bool,
    /// Otherwise the rows begin with their `mz_state`.
    has_diffs: bool,
    /// Set for a resumable subscription, whose rows end with a token.
    fingerprint: Option<Fingerprint>,
    /// Number of columns of the query.
    arity: usize,
    packer: RowPacker,
}

impl Shape {
    fn change(&mut self, time: Timestamp, diff: Diff, row: &Row) -> Row {
        self.packer.push(Datum::MzTimestamp(time));
        if self.progress {
            self.packer.push(Datum::Bool(false));
        }
        if self.has_diffs {
            self.packer.push(Datum::Int64(diff));
        }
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
    pub fn new(
        adapter: &Arc<Adapter>,
        plan: &SubscribePlan,
        (as_of, up_to): (Timestamp, Option<Timestamp>),
        fingerprint: Option<Fingerprint>,
        producer: Option<Producer>,
    ) -> Subscription {
        let has_diffs = !matches!(plan.envelope, Some(Envelope::Upsert { .. }));
        Subscription {
            desc: Arc::new(plan.output_desc()),
            order_by: plan.order_by.clone(),
            adapter: Arc::clone(adapter),
            start: None,
            as_of,
            up_to,
            batch: producer.is_none().then(|| Batch {
                updates: vec![].into_iter(),
                upper: up_to,
            }),
            producer,
            ready: VecDeque::new(),
            ready_bytes: 0,
            ended: false,
            failed: None,
            shape: Shape {
                progress: plan.progress,
                has_diffs,
                fingerprint,
                arity: plan.desc.arity(),
                packer: RowPacker::new(),
            },
        }
    }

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
                let late = self.adapter.host().clock.sleep(limit);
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
            return Err(error.clone());
        }
        if let Err(error) = self.read().await {
            self.producer = None;
            return Err(self.failed.insert(error).clone());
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

    async fn read(&mut self) -> Result<()> {
        if self.start.is_none() && self.batch.is_none() {
            self.receive().await?;
        }
        if let Some(producer) = self
            .producer
            .as_ref()
            .filter(|_| !Bug::QueuedChangesSkipRights.is_active())
        {
            producer
                .admission
                .lock()
                .check(self.adapter.env().storage().view().catalog())?;
        }
        let Some(mut start) = self.start.take() else {
            self.read_batch();
            return Ok(());
        };
        let more = start.read(ROWS_AT_A_TIME, |row, diff| {
            let change = self.shape.change(self.as_of, diff, &row);
            self.push(change);
        })?;
        self.start = more.then_some(start);
        Ok(())
    }

    /// Waits for the initial rows or the next batch.
    async fn receive(&mut self) -> Result<()> {
        let Some(producer) = &mut self.producer else {
            self.ended = true;
            return Ok(());
        };
        if let Some(start) = &mut producer.start {
            (self.start, producer.start) = (start.await.ok(), None);
            return Ok(());
        }
        let SubscribeBatch { updates, upper, .. } = match producer.queue.next().await {
            Some(Ok(batch)) => batch,
            Some(Err(LeaderError::Sql(error))) => return Err(error),
            Some(Err(LeaderError::NotLeader(_) | LeaderError::NoAnswer)) | None => {
                return Err(SqlError::shutdown());
            }
        };
        self.batch = Some(Batch {
            updates: updates?.into_iter(),
            upper,
        });
        Ok(())
    }

    fn read_batch(&mut self) {
        let Some(mut batch) = self.batch.take() else {
            return;
        };
        for (time, row, diff) in batch.updates.by_ref().take(ROWS_AT_A_TIME) {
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
    Gathered(std::vec::IntoIter<(Row, Diff)>, Option<Reservation>),
}

impl Start {
    /// Filters and projects the next `rows_max` stored rows and passes them to `take`. Returns
    /// false if there are no more.
    ///
    /// # Errors
    /// If a row cannot be computed.
    fn read(
        &mut self,
        rows_max: usize,
        mut take: impl FnMut(Row, Diff),
    ) -> std::result::Result<bool, SqlError> {
        match self {
            Start::Scanned(scan) => scan.read(rows_max, take),
            Start::Gathered(rows, _memory) => {
                let next = rows.by_ref().take(rows_max);
                next.for_each(|(row, diff)| take(row, diff));
                Ok(!rows.as_slice().is_empty())
            }
        }
    }
}
