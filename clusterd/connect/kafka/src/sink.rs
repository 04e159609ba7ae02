//! Writes the changes of a relation to a topic.

mod progress;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use catalog::Column;
use catalog::topic::Encoding;
use connect::sink::{Batch, FeedStart, SinkInput, SinkWriter, WriteOutcome, deliver};
use connect::{Claim, Connector, Failure, FailureKind, FollowOutcome, Run};
use formats::Encoder;
use host::BoxFuture;
use repr::Timestamp;

use self::writer::Writer;
use crate::native::Config;
use crate::worker::Worker;
use crate::{Brokers, Registry, format_failure, permanent};

/// How often a sink that is reading its progress makes sure that the topic still exists.
const WATCH_PERIOD: Duration = Duration::from_secs(1);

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
    pub has_portable_json: bool,
    pub registry: Option<Registry>,
    pub feed: Arc<dyn SinkInput>,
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

impl SinkWriter for Worker<Writer> {
    fn write<'a>(
        &'a mut self,
        batch: Batch,
        _: &'a mut Claim,
    ) -> BoxFuture<'a, Result<WriteOutcome, Failure>> {
        Box::pin(self.call(move |writer| writer.write(batch)))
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
        let (mut writer, from) = self.take_over(run, claim, batch_bytes_max).await?;
        deliver(run, claim, &*self.feed, FeedStart::at(from), &mut writer).await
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
            progress = progress::read(self, end, reported) => progress?,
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
        let mut encoder = Encoder::new(&self.columns, &self.encoding)
            .map_err(format_failure)?
            .with_portable_json(self.has_portable_json);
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
