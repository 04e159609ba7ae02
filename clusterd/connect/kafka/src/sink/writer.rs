//! The part of a sink that blocks: topics, encoding and transactions.

use std::ffi::CStr;

use connect::Failure;
use connect::sink::{BatchEnd, WriteOutcome};
use formats::{Encoder, Record};

use super::progress::Progress;
use super::{Batch, CREATE_AGAIN, Sink};
use crate::brokers::missing;
use crate::native::{NewTopic, OffsetSpec, Producer};
use crate::worker::Worker;
use crate::{format_failure, ids_differ, permanent};

/// Has the time of a change, in decimal microseconds since the Unix epoch.
const TIMESTAMP_HEADER: &CStr = c"clusterd-timestamp";

pub(super) struct Writer {
    producer: Producer,
    encoder: Encoder,
    id: String,
    topic: String,
    topic_id: Option<String>,
    progress_topic: String,
    partitions: Option<i32>,
    replication_factor: Option<i32>,
    /// Whether a transaction waits for further pieces.
    is_in_transaction: bool,
}

impl Writer {
    pub(super) async fn start(
        sink: &Sink,
        encoder: Encoder,
        batch_bytes_max: usize,
    ) -> Result<Worker<Writer>, Failure> {
        if sink.topic == sink.progress_topic {
            return Err(permanent(
                "the topic of a sink cannot be its progress topic",
            ));
        }
        let settings = sink.brokers.settings().await?;
        let (id, compression) = (sink.id.clone(), sink.compression.clone());
        let (topic, progress_topic) = (sink.topic.clone(), sink.progress_topic.clone());
        let (partitions, replication_factor) = (sink.partitions, sink.replication_factor);
        let create = move |abandoned| {
            Ok(Writer {
                producer: Producer::new(
                    settings,
                    &id,
                    compression.as_deref(),
                    batch_bytes_max,
                    abandoned,
                )?,
                encoder,
                id,
                topic,
                topic_id: None,
                is_in_transaction: false,
                progress_topic,
                partitions,
                replication_factor,
            })
        };
        Worker::start("kafka-writer", create).await
    }

    pub(super) fn prepare_progress_topic(&self, may_create: bool) -> Result<(), Failure> {
        let (client, name) = (&self.producer.client, &self.progress_topic);
        if client.topic(name)?.is_some() {
            return Ok(());
        }
        if !may_create {
            return Err(absent(name));
        }
        let new = NewTopic {
            name,
            partitions: Some(1),
            replication_factor: self.replication_factor,
            is_compacted: true,
        };
        client.create_topic(&new).map(drop)
    }

    pub(super) fn fence(&self) -> Result<(), Failure> {
        self.producer.fence()
    }

    pub(super) fn progress_end(&self) -> Result<i64, Failure> {
        let client = &self.producer.client;
        Ok(client.offsets(&self.progress_topic, 1, OffsetSpec::End)?[0])
    }

    /// Creates the topic if nothing was written yet. Otherwise it has to be the one that was
    /// written to.
    pub(super) fn prepare_topic(&mut self, progress: Option<Progress>) -> Result<(), Failure> {
        let (client, name) = (&self.producer.client, &self.topic);
        self.topic_id = match (client.topic(name)?, progress) {
            (Some(topic), None) => topic.id,
            (Some(topic), Some(progress)) if !ids_differ(&topic.id, &progress.topic) => {
                topic.id.or(progress.topic)
            }
            (Some(_), Some(_)) => return Err(self.deleted()),
            (None, Some(_)) => return Err(absent(name)),
            (None, None) => {
                let new = NewTopic {
                    name,
                    partitions: self.partitions,
                    replication_factor: self.replication_factor,
                    is_compacted: false,
                };
                client.create_topic(&new)?.id
            }
        };
        Ok(())
    }

    /// Commits a batch, the pieces before it and its progress in one transaction.
    pub(super) fn write(
        &mut self,
        Batch {
            updates,
            upper,
            end,
            ..
        }: Batch,
    ) -> Result<WriteOutcome, Failure> {
        if !std::mem::replace(&mut self.is_in_transaction, end == BatchEnd::Piece) {
            self.check_topic()?;
            self.producer.begin()?;
        }
        let mut updates = updates.into_iter().peekable();
        while let Some(&(time, ..)) = updates.peek() {
            let same = std::iter::from_fn(|| updates.next_if(|(next, ..)| *next == time));
            let rows = same.map(|(_, row, diff)| (row, diff)).collect();
            let records = self.encoder.encode(rows).map_err(format_failure)?;
            let time = time.to_string();
            let header = (TIMESTAMP_HEADER, time.as_bytes());
            self.producer.send(&self.topic, None, header, &records)?;
        }
        // Some brokers show aborted records. With this order they can cause repetitions, but no
        // loss.
        self.producer.flush(&self.topic)?;
        if self.is_in_transaction {
            return Ok(WriteOutcome::Copying);
        }
        let progress = Progress {
            topic: self.topic_id.clone(),
            upper,
        };
        let record = Record {
            key: Some(self.id.clone().into_bytes()),
            value: Some(progress.encode()),
        };
        let (topic, time) = (&self.progress_topic, upper.to_string());
        let header = (TIMESTAMP_HEADER, time.as_bytes());
        self.producer.send(topic, Some(0), header, [&record])?;
        self.producer.flush(topic)?;
        self.producer.commit().map(|()| WriteOutcome::Committed)
    }

    /// A producer would go on with a new topic of the same name. It also shows soon that no broker
    /// answers.
    fn check_topic(&self) -> Result<(), Failure> {
        match self.producer.client.topic(&self.topic)? {
            None => Err(absent(&self.topic)),
            Some(topic) if ids_differ(&topic.id, &self.topic_id) => Err(self.deleted()),
            Some(_) => Ok(()),
        }
    }

    fn deleted(&self) -> Failure {
        let topic = &self.topic;
        let message = format!("topic \"{topic}\" was deleted with what the sink had written");
        permanent(message).with_hint(CREATE_AGAIN)
    }
}

/// A transient failure: a broker that has just started does not know all topics yet.
fn absent(topic: &str) -> Failure {
    missing(topic).with_hint(
        "If the topic was deleted, drop the sink and create it again. It then begins with a snapshot.",
    )
}
