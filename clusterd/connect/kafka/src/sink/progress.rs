//! How far a sink has come, as the progress topic has it. Every later release has to read these
//! records.
//!
//! The key is the sink's id. The value `{"topic":"t","upper":5}` says that the topic with this id,
//! which may be null, has all changes before time 5.

use std::time::Duration;

use connect::Failure;
use connect::sink::has_same_number;
use host::{Clock, RealClock};
use repr::Timestamp;
use serde_json::{Value, json};

use super::{CREATE_AGAIN, Sink};
use crate::native::{Consumer, Item};
use crate::worker::Worker;
use crate::{permanent, transient};

/// How long reading may stand still.
const SILENCE_MAX: Duration = Duration::from_secs(10);

pub(super) struct Progress {
    pub topic: Option<String>,
    pub upper: Timestamp,
}

impl Progress {
    pub(super) fn encode(&self) -> Vec<u8> {
        let Progress { topic, upper } = self;
        let value = json!({ "topic": topic, "upper": upper });
        value.to_string().into_bytes()
    }

    fn decode(bytes: &[u8]) -> Option<Progress> {
        let value: Value = serde_json::from_slice(bytes).ok()?;
        Some(Progress {
            topic: value["topic"].as_str().map(str::to_owned),
            upper: value["upper"].as_u64()?,
        })
    }
}

/// The sink's last committed record before `end`. A restored sink has none at first. It finds
/// that of its original, and goes on from the position that was `reported` before the backup.
///
/// `end` has to count open transactions. One of another sink hides all that follows it, also
/// committed records of this one, so reading waits for it.
pub(super) async fn read(
    sink: &Sink,
    end: i64,
    reported: Option<Timestamp>,
) -> Result<Option<Progress>, Failure> {
    if end == 0 {
        return Ok(None);
    }
    let (settings, topic) = (sink.brokers.settings().await?, sink.progress_topic.clone());
    let create = move |abandoned| Consumer::new(settings, &topic, &[Consumer::OLDEST], abandoned);
    let consumer = Worker::start("kafka-progress", create).await?;
    let (topic, key) = (sink.progress_topic.clone(), sink.id.clone());
    let last = consumer.call(move |consumer| last_values(consumer, &topic, &key, end));
    let decode = |value: Vec<u8>| {
        Progress::decode(&value).ok_or_else(|| {
            let topic = &sink.progress_topic;
            let message = format!("the sink's record in topic \"{topic}\" is not valid");
            permanent(message).with_hint(CREATE_AGAIN)
        })
    };
    let LastValues { own, original } = last.await?;
    match (own, original.zip(reported)) {
        (Some(own), _) => decode(own).map(Some),
        (None, Some((original, upper))) => Ok(Some(Progress {
            upper,
            ..decode(original)?
        })),
        (None, None) => Ok(None),
    }
}

#[derive(Default)]
struct LastValues {
    own: Option<Vec<u8>>,
    /// Of the same sink in another environment.
    original: Option<Vec<u8>>,
}

fn last_values(
    consumer: &Consumer,
    topic: &str,
    id: &str,
    end: i64,
) -> Result<LastValues, Failure> {
    let clock = RealClock::new();
    let (mut last, mut next, mut heard_at) = (LastValues::default(), 0, clock.now());
    while next < end {
        match consumer.next()? {
            Some(Item::Message(message)) => {
                next = message.offset.saturating_add(1);
                let key = String::from_utf8_lossy(message.key.as_deref().unwrap_or_default());
                if key == id {
                    last.own = message.value;
                } else if has_same_number(&key, id) {
                    last.original = message.value;
                }
            }
            Some(Item::End { offset, .. }) => next = offset,
            Some(Item::OutOfRange { .. }) => {
                return Err(transient(format!(
                    "topic \"{topic}\" was shortened while the sink read it"
                )));
            }
            None if clock.now().since(heard_at) < SILENCE_MAX => continue,
            None => {
                let open = "another writer has an open transaction in it";
                let cause = consumer.trouble().unwrap_or(open.to_owned());
                return Err(transient(format!(
                    "cannot read topic \"{topic}\" to its end: {cause}"
                )));
            }
        }
        heard_at = clock.now();
    }
    Ok(last)
}
