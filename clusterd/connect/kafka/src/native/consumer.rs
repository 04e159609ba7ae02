//! Reads the committed messages of partitions from given offsets, without a consumer group.

use std::ffi::c_int;
use std::ptr::{self, NonNull};

use connect::Failure;
use rdkafka::bindings as c;
use rdkafka::error::RDKafkaErrorCode as Code;

use super::{Client, Error, Event, Role, SLICE_MS, Settings, slice, text, topic_name};
use crate::transient;
use crate::worker::Abandoned;

/// librdkafka holds 16 MiB of messages, and the answer to one fetch for each broker.
const SETTINGS: [(&str, &str); 11] = [
    ("isolation.level", "read_committed"),
    ("auto.offset.reset", "error"),
    ("enable.auto.commit", "false"),
    ("enable.auto.offset.store", "false"),
    ("enable.partition.eof", "true"),
    ("check.crcs", "true"),
    ("queued.max.messages.kbytes", "16384"),
    ("fetch.max.bytes", "4194304"),
    ("receive.message.max.bytes", "41943040"),
    // By default a full queue stops fetching for a second.
    ("fetch.queue.backoff.ms", "10"),
    ("fetch.wait.max.ms", "200"),
];

pub(crate) struct Consumer {
    topic: NonNull<c::rd_kafka_topic_t>,
    /// The partitions before this one are being read.
    started: i32,
    doing: String,
    client: Client,
}

/// A message or event from a consumer. The items of one partition come in order.
pub(crate) enum Item {
    Message(Message),
    /// For now there is nothing more before `offset`. It may be far behind the last message: marks
    /// of transactions and aborted messages have offsets, too.
    End {
        partition: i32,
        offset: i64,
    },
    /// The partition does not have the offset that comes next. It is negative if a new leader lacks
    /// messages that were read.
    OutOfRange {
        partition: i32,
        offset: i64,
    },
}

/// A name and a value.
type Header = (String, Option<Vec<u8>>);

pub(crate) struct Message {
    pub partition: i32,
    pub offset: i64,
    pub timestamp_ms: Option<i64>,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<Header>,
}

impl Message {
    /// The size of its key, value and headers.
    pub(crate) fn bytes(&self) -> usize {
        let len = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let header = |(name, value): &(String, _)| name.len() + len(value);
        len(&self.key) + len(&self.value) + self.headers.iter().map(header).sum::<usize>()
    }
}

impl Consumer {
    /// The offset of the oldest message, whichever that is.
    pub(crate) const OLDEST: i64 = c::RD_KAFKA_OFFSET_BEGINNING as i64;

    /// Begins to read the first partitions, each at its offset.
    pub(crate) fn new(
        mut settings: Settings,
        topic: &str,
        offsets: &[i64],
        abandoned: Abandoned,
    ) -> Result<Consumer, Failure> {
        let (name, doing) = (topic_name(topic)?, format!("read topic \"{topic}\""));
        for (name, value) in SETTINGS {
            settings.config.set(name, value);
        }
        let client = Client::new(settings, Role::Consumer, abandoned)?;
        // SAFETY: the client is alive, and copies the name.
        let topic = unsafe { c::rd_kafka_topic_new(client.ptr(), name.as_ptr(), ptr::null_mut()) };
        let mut consumer = Consumer {
            topic: NonNull::new(topic).ok_or_else(|| last_error(&doing))?,
            started: 0,
            doing,
            client,
        };
        for &offset in offsets {
            let queue = consumer.client.queue.0.as_ptr();
            // SAFETY: topic and queue are alive, and the partition is started once.
            if unsafe { c::rd_kafka_consume_start_queue(topic, consumer.started, offset, queue) }
                != 0
            {
                return Err(last_error(&consumer.doing));
            }
            consumer.started += 1;
        }
        Ok(consumer)
    }

    /// The next item, if one comes within a moment. After an error the consumer must not be used:
    /// librdkafka goes on behind messages that it cannot read.
    pub(crate) fn next(&self) -> Result<Option<Item>, Failure> {
        self.poll(SLICE_MS)
    }

    /// The same without waiting.
    pub(crate) fn next_at_once(&self) -> Result<Option<Item>, Failure> {
        self.poll(0)
    }

    /// The last problem with a connection.
    pub(crate) fn trouble(&self) -> Option<String> {
        self.client.take_trouble()
    }

    fn poll(&self, timeout_ms: c_int) -> Result<Option<Item>, Failure> {
        self.client.check_wanted()?;
        let Some(event) = self.client.queue.poll(timeout_ms) else {
            return Ok(None);
        };
        let item = self.item(&event);
        item.map_err(|error| error.while_doing(&self.doing))
    }

    fn item(&self, event: &Event) -> Result<Option<Item>, Error> {
        if event.kind() == c::RD_KAFKA_EVENT_FETCH {
            return Ok(event.message()?.map(Item::Message));
        }
        let Err(error) = self.client.note(event) else {
            return Ok(None);
        };
        match (error.code, event.place()) {
            (Code::PartitionEOF, Some((partition, offset))) => {
                Ok(Some(Item::End { partition, offset }))
            }
            (Code::AutoOffsetReset | Code::LogTruncation, Some((partition, offset))) => {
                Ok(Some(Item::OutOfRange { partition, offset }))
            }
            _ => Err(error),
        }
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        // SAFETY: these partitions were started, and the reference to the topic is ours. The client
        // is dropped afterwards.
        unsafe {
            for partition in 0..self.started {
                c::rd_kafka_consume_stop(self.topic.as_ptr(), partition);
            }
            // Events left in the queue refer to the partitions, and would keep the client from
            // ending.
            while self.client.queue.poll(0).is_some() {}
            c::rd_kafka_topic_destroy(self.topic.as_ptr());
        }
    }
}

fn last_error(doing: &str) -> Failure {
    // SAFETY: it only reads a variable of this thread.
    match Error::of(unsafe { c::rd_kafka_last_error() }) {
        Some(error) => error.while_doing(doing),
        None => transient(format!("cannot {doing}")),
    }
}

impl Event {
    /// The partition and the offset that an error is about.
    fn place(&self) -> Option<(i32, i64)> {
        // SAFETY: the event is alive, and the result is ours.
        unsafe {
            let found = c::rd_kafka_event_topic_partition(self.ptr());
            let place = found.as_ref().map(|at| (at.partition, at.offset))?;
            c::rd_kafka_topic_partition_destroy(found);
            Some(place)
        }
    }

    fn message(&self) -> Result<Option<Message>, Error> {
        // SAFETY: the event is alive, and owns the message with its key and value.
        unsafe {
            let Some(message) = c::rd_kafka_event_message_next(self.ptr()).as_ref() else {
                return Ok(None);
            };
            if let Some(error) = Error::of(message.err) {
                return Err(error);
            }
            let timestamp_ms = c::rd_kafka_message_timestamp(message, ptr::null_mut());
            Ok(Some(Message {
                partition: message.partition,
                offset: message.offset,
                timestamp_ms: (timestamp_ms != -1).then_some(timestamp_ms),
                key: slice(message.key.cast::<u8>(), message.key_len).map(<[u8]>::to_vec),
                value: slice(message.payload.cast::<u8>(), message.len).map(<[u8]>::to_vec),
                headers: headers(message)?,
            }))
        }
    }
}

/// # Safety
/// The message is part of an event.
unsafe fn headers(message: *const c::rd_kafka_message_t) -> Result<Vec<Header>, Error> {
    let mut headers = ptr::null_mut();
    // SAFETY: the message owns its headers, and each index is below their count.
    unsafe {
        match Error::of(c::rd_kafka_message_headers(message, &mut headers)) {
            Some(error) if error.code == Code::NoEnt => return Ok(vec![]),
            Some(error) => return Err(error),
            None => {}
        }
        let header = |at| {
            let (mut name, mut value, mut len) = (ptr::null(), ptr::null(), 0);
            c::rd_kafka_header_get_all(headers, at, &mut name, &mut value, &mut len);
            (
                text(name),
                slice(value.cast::<u8>(), len).map(<[u8]>::to_vec),
            )
        };
        Ok((0..c::rd_kafka_header_cnt(headers)).map(header).collect())
    }
}
