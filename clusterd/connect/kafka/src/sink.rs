//! Writes the changes of a relation to a topic.

mod progress;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use catalog::Column;
use catalog::topic::Encoding;
use connect::{Claim, Connector, Failure, FailureKind, FollowOutcome, Run, State};
use formats::Encoder;
use futures::FutureExt;
use host::{BoxFuture, Instant};
use repr::{Diff, Row, Timestamp};

use self::writer::Writer;
use crate::native::Config;
use crate::worker::Worker;
use crate::{Brokers, Registry, format_failure, permanent};

/// How often the database hears of progress, at most. Each time costs an entry of its log.
const REPORT_PERIOD: Duration = Duration::from_secs(1);
/// How often a sink that is reading its progress makes sure that the topic still exists.
const WATCH_PERIOD: Duration = Duration::from_secs(1);
/// How often the progress moves without changes, so that the database can forget history.
const IDLE_PERIOD: Duration = Duration::from_secs(10);
/// A transaction takes no further batches once it has this many bytes of rows, or this many
/// batches.
const TRANSACTION_BYTES: usize = 4 << 20;
const TRANSACTION_BATCHES_MAX: usize = 1000;
/// The size of a batch of messages, unless the topic allows less. It is just below Kafka's default
/// limit.
const MESSAGE_BATCH_BYTES_MAX: usize = 1_000_000;

const CREATE_AGAIN: &str = "Drop the sink and create it again. It then begins with a snapshot.";

/// A relation and the topic that gets its changes.
pub struct Sink {
    pub brokers: Brokers,
    pub topic: String,
    /// Several sinks may share it. Only its first partition is used.
    pub progress_topic: String,
    /// Identifies the environment and the sink, never a node: the `transactional.id`, and the key
    /// of the progress records.
    pub id: String,
    /// For a topic that the sink creates. `None` leaves the choice to the brokers.
    pub partitions: Option<i32>,
    pub replication_factor: Option<i32>,
    /// none, gzip, snappy, lz4 or zstd.
    pub compression: Option<String>,
    pub columns: Vec<Column>,
    pub encoding: Encoding,
    pub registry: Option<Registry>,
    pub feed: Arc<dyn SinkInput>,
}

/// Where the changes of a sink come from.
pub trait SinkInput: Send + Sync {
    /// The changes at times from `from` on. `None`: from the sink's beginning, with its snapshot if
    /// it has one.
    ///
    /// The `upper` of any batch may become a later `from`. So no batch may come before the one with
    /// the snapshot, unless its `upper` is zero.
    fn changes(&self, from: Option<Timestamp>) -> BoxFuture<'_, Result<Box<dyn Changes>, Failure>>;
}

/// The changes of a relation, as they happen.
pub trait Changes: Send {
    /// Cancel-safe. A batch comes about once a second, also without updates.
    fn next(&mut self) -> BoxFuture<'_, Result<Batch, Failure>>;
}

/// Whole timestamps.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// With ascending times: all that are before `upper` and were not in an earlier batch.
    pub updates: Vec<(Timestamp, Row, Diff)>,
    pub upper: Timestamp,
}

impl Connector for Sink {
    fn follow<'a>(
        &'a self,
        run: Run<'a>,
        claim: &'a mut Claim,
    ) -> BoxFuture<'a, Result<FollowOutcome, Failure>> {
        Box::pin(self.stream_with_fitting_batches(run, claim))
    }
}

impl Sink {
    /// `max.message.bytes` limits whole batches of messages. If the brokers do not tell it, or it
    /// has changed, their refusals show it.
    async fn stream_with_fitting_batches(
        &self,
        run: Run<'_>,
        claim: &mut Claim,
    ) -> Result<FollowOutcome, Failure> {
        let (inspector, topic) = (self.brokers.inspector().await?, self.topic.clone());
        let limit = match inspector.call(move |client| client.config(&topic)).await? {
            Config::Known(config) => config.max_message_bytes,
            Config::Refused | Config::Absent => None,
        };
        drop(inspector);
        let mut bytes = limit
            .unwrap_or(usize::MAX)
            .clamp(1, MESSAGE_BATCH_BYTES_MAX);
        loop {
            match self.stream(run, claim, bytes).await {
                // With one byte, each message is a batch.
                Err(failure) if failure.kind == FailureKind::TooLarge && bytes > 1 => {
                    bytes = bytes.div_ceil(4);
                    tracing::info!(
                        topic = self.topic,
                        bytes,
                        "batch refused: sink uses smaller ones"
                    );
                }
                ended => return ended,
            }
        }
    }

    /// Any error ends it. The next call learns from the progress topic what was committed.
    async fn stream(
        &self,
        run: Run<'_>,
        claim: &mut Claim,
        batch_bytes_max: usize,
    ) -> Result<FollowOutcome, Failure> {
        let (writer, from) = self.take_over(run, claim, batch_bytes_max).await?;
        let mut changes = self.feed.changes(from).await?;
        // Kafka has all changes before this time.
        let mut upper = from.unwrap_or(0);
        let (mut written_at, mut reported_at) = (None, None);
        let is_due = |last: Option<Instant>, period| {
            last.is_none_or(|last| run.clock.now().since(last) >= period)
        };
        loop {
            let (batch, bytes, stop) = gather(&mut *changes).await?;
            let is_in_range =
                |(time, ..): &(Timestamp, Row, Diff)| (upper..batch.upper).contains(time);
            assert!(batch.updates.iter().all(is_in_range), "each change once");
            let rows = batch.updates.len() as u64;
            if rows > 0 || batch.upper > upper && is_due(written_at, IDLE_PERIOD) {
                show_waiting(run, &batch, bytes);
                upper = batch.upper;
                writer.call(move |writer| writer.write(batch)).await?;
                written_at = Some(run.clock.now());
            }
            run.status.send_modify(|status| {
                // An error stays until a transaction has worked.
                if written_at.is_some() || status.error.is_none() {
                    status.enter(State::Streaming);
                    (status.lag_bytes, status.behind_since_us) = (0, None);
                }
                status.rows += rows;
                status.bytes += bytes as u64;
            });
            let position = upper.to_string();
            let is_news = upper > 0 && claim.position.as_ref() != Some(&position);
            if is_news && is_due(reported_at, REPORT_PERIOD) {
                run.target.commit(vec![], position.clone(), vec![]).await?;
                claim.position = Some(position);
                reported_at = Some(run.clock.now());
            }
            stop?;
        }
    }

    /// Becomes the only writer. Returns the time before which Kafka has all changes, if it has any
    /// progress.
    async fn take_over(
        &self,
        run: Run<'_>,
        claim: &Claim,
        batch_bytes_max: usize,
    ) -> Result<(Worker<Writer>, Option<Timestamp>), Failure> {
        let reported = claim.position.as_deref().map(str::parse::<Timestamp>);
        let reported = reported.transpose().map_err(|_| {
            permanent("the position of the sink is not valid").with_hint(CREATE_AGAIN)
        })?;
        let writer = Writer::start(self, self.encoder().await?, batch_bytes_max).await?;
        let may_create = reported.is_none();
        let prepare = move |writer: &mut Writer| writer.prepare_progress_topic(may_create);
        writer.call(prepare).await?;
        // A runner that was replaced would fence its successor with each attempt. It can still do
        // so once, between these two checks.
        run.target.verify_claim().await?;
        writer.call(|writer| writer.fence()).await?;
        run.target.verify_claim().await?;
        let end = writer.call(|writer| writer.progress_end()).await?;
        let progress = tokio::select! {
            biased;
            progress = progress::read(self, end) => progress?,
            failure = watch_progress_topic(run, &writer) => return Err(failure),
        };
        let from = progress.as_ref().map(|progress| progress.upper);
        if from < reported {
            let message = format!(
                "topic \"{}\" has lost progress of the sink, so it is unknown which changes were written",
                self.progress_topic
            );
            return Err(permanent(message).with_hint(CREATE_AGAIN));
        }
        let prepare = move |writer: &mut Writer| writer.prepare_topic(progress);
        writer.call(prepare).await?;
        Ok((writer, from))
    }

    async fn encoder(&self) -> Result<Encoder, Failure> {
        let mut encoder = Encoder::new(&self.columns, &self.encoding).map_err(format_failure)?;
        let Some((key, value)) = encoder.schemas() else {
            return Ok(encoder);
        };
        let registry = self.registry.as_ref();
        let registry = registry.ok_or_else(|| permanent("the sink has no schema registry"))?;
        let subject = |part| format!("{}-{part}", self.topic);
        let key = match key {
            Some(key) => Some(registry.register(&subject("key"), &key).await?),
            None => None,
        };
        let value = registry.register(&subject("value"), &value).await?;
        encoder.set_schema_ids(key, value);
        Ok(encoder)
    }
}

/// Ends when the progress topic cannot be found. A consumer only falls silent then, as it does
/// behind an open transaction.
async fn watch_progress_topic(run: Run<'_>, writer: &Worker<Writer>) -> Failure {
    loop {
        run.clock.sleep(WATCH_PERIOD).await;
        let found = writer.call(|writer| writer.prepare_progress_topic(false));
        if let Err(failure) = found.await {
            return failure;
        }
    }
}

/// The next batch and those that wait behind it, as one. Also the bytes of its rows, and an error
/// that came after it.
async fn gather(changes: &mut dyn Changes) -> Result<(Batch, usize, Result<(), Failure>), Failure> {
    let size = |batch: &Batch| -> usize {
        let rows = batch.updates.iter().map(|(_, row, _)| row.byte_len());
        rows.sum()
    };
    let mut all = changes.next().await?;
    let mut bytes = size(&all);
    for _ in 1..TRANSACTION_BATCHES_MAX {
        if bytes >= TRANSACTION_BYTES {
            break;
        }
        match changes.next().now_or_never() {
            None => break,
            Some(Err(failure)) => return Ok((all, bytes, Err(failure))),
            Some(Ok(batch)) => {
                bytes += size(&batch);
                all.updates.extend(batch.updates);
                all.upper = all.upper.max(batch.upper);
            }
        }
    }
    Ok((all, bytes, Ok(())))
}

/// Shows a batch as lag, if it is older than a second.
fn show_waiting(run: Run<'_>, batch: &Batch, bytes: usize) {
    let second_ago = run.clock.wall_us().saturating_sub(1_000_000);
    let oldest = batch.updates.first().map(|(time, ..)| *time);
    run.status.send_modify(|status| {
        status.lag_bytes = bytes as u64;
        let since = oldest.filter(|time| *time < second_ago);
        status.behind_since_us = status.behind_since_us.or(since);
    });
}
