//! Writes messages in transactions.

use std::ffi::{CStr, c_int, c_void};
use std::ptr;
use std::time::Duration;

use connect::Failure;
use rdkafka::bindings as c;
use rdkafka::bindings::rd_kafka_vtype_t as Tag;
use rdkafka::error::RDKafkaErrorCode as Code;

use super::{ANSWER_TIME_MAX, Client, Error, Role, SLICE_MS, Settings, topic_name};
use crate::worker::Abandoned;

const SETTINGS: [(&str, &str); 8] = [
    ("enable.idempotence", "true"),
    // A snapshot is one transaction. Brokers allow 15 minutes by default.
    ("transaction.timeout.ms", "600000"),
    ("message.timeout.ms", "30000"),
    ("delivery.report.only.error", "true"),
    ("queue.buffering.max.kbytes", "40960"),
    // The topic's own limit usually is lower.
    ("message.max.bytes", "33554432"),
    // The Java client's partitioner, so that both clients send a key to the same partition.
    ("partitioner", "murmur2_random"),
    ("retry.backoff.ms", "20"),
];

/// Longer than `message.timeout.ms`, whose error says more.
const DELIVERY_TIME_MAX: Duration = Duration::from_secs(40);
/// How long a producer that is dropped tries to abort its transaction.
const ABORT_SLICES_MAX: usize = 20;

/// After an error it must not be used: only a new one can learn what has become of a transaction.
pub(crate) struct Producer {
    pub client: Client,
    is_in_transaction: bool,
}

/// One of the calls that begin or end a transaction, with a time limit. Calling it again resumes
/// it.
type Step = unsafe extern "C" fn(*mut c::rd_kafka_t, c_int) -> *mut c::rd_kafka_error_t;

impl Producer {
    pub(crate) fn new(
        mut settings: Settings,
        transactional_id: &str,
        compression: Option<&str>,
        batch_bytes_max: usize,
        abandoned: Abandoned,
    ) -> Result<Producer, Failure> {
        for (name, value) in SETTINGS {
            settings.config.set(name, value);
        }
        settings.config.set("transactional.id", transactional_id);
        // A message that is larger has a batch of its own.
        settings
            .config
            .set("batch.size", batch_bytes_max.to_string());
        let compression = compression.unwrap_or("none").to_ascii_lowercase();
        settings.config.set("compression.codec", compression);
        Ok(Producer {
            client: Client::new(settings, Role::Producer, abandoned)?,
            is_in_transaction: false,
        })
    }

    /// Ends the transaction of any earlier producer with this id, and makes its further ones fail.
    pub(crate) fn fence(&self) -> Result<(), Failure> {
        let doing = "take over the transactional id of the sink";
        self.finish(doing, 3 * ANSWER_TIME_MAX, c::rd_kafka_init_transactions)
    }

    pub(crate) fn begin(&mut self) -> Result<(), Failure> {
        // SAFETY: the client is alive, and the error is ours.
        let begun = unsafe { take(c::rd_kafka_begin_transaction(self.client.ptr())) };
        begun.map_err(|(error, _)| error.while_doing("begin a Kafka transaction"))?;
        self.is_in_transaction = true;
        Ok(())
    }

    /// Queues messages, and waits while the queue is full. Without a partition the key decides.
    pub(crate) fn send<'a>(
        &self,
        topic: &str,
        partition: Option<i32>,
        header: (&CStr, &[u8]),
        records: impl IntoIterator<Item = &'a formats::Record>,
    ) -> Result<(), Failure> {
        let (name, doing) = (topic_name(topic)?, format!("write to topic \"{topic}\""));
        let parts = |bytes: &Option<Vec<u8>>| match bytes {
            Some(bytes) => (bytes.as_ptr().cast::<c_void>(), bytes.len()),
            None => (ptr::null(), 0),
        };
        for record in records {
            let ((key, key_len), (value, value_len)) = (parts(&record.key), parts(&record.value));
            let mut wait = None;
            loop {
                // SAFETY: each tag is followed by the types that it demands, and all bytes are
                // copied.
                let code = unsafe {
                    c::rd_kafka_producev(
                        self.client.ptr(),
                        Tag::RD_KAFKA_VTYPE_TOPIC,
                        name.as_ptr(),
                        Tag::RD_KAFKA_VTYPE_PARTITION,
                        partition.unwrap_or(-1),
                        Tag::RD_KAFKA_VTYPE_MSGFLAGS,
                        c::RD_KAFKA_MSG_F_COPY,
                        Tag::RD_KAFKA_VTYPE_KEY,
                        key,
                        key_len,
                        Tag::RD_KAFKA_VTYPE_VALUE,
                        value,
                        value_len,
                        Tag::RD_KAFKA_VTYPE_HEADER,
                        header.0.as_ptr(),
                        header.1.as_ptr(),
                        header.1.len() as isize,
                        Tag::RD_KAFKA_VTYPE_END,
                    )
                };
                let Some(mut error) = Error::of(code) else {
                    break;
                };
                if error.code == Code::State {
                    // The transaction has failed. If an earlier message is the cause, its event
                    // tells why.
                    self.flush(topic)?;
                    error.reason = self.client.take_trouble().unwrap_or(error.reason);
                }
                let wait = wait.get_or_insert_with(|| self.client.wait(&doing, DELIVERY_TIME_MAX));
                wait.check()?;
                if error.code != Code::QueueFull {
                    return Err(wait.failure(error));
                }
                self.is_flushed();
            }
        }
        Ok(())
    }

    /// Waits until the brokers have all messages, or the transaction has failed. Then the next call
    /// fails.
    pub(crate) fn flush(&self, topic: &str) -> Result<(), Failure> {
        let doing = format!("write to topic \"{topic}\"");
        let mut wait = self.client.wait(&doing, DELIVERY_TIME_MAX);
        while !self.is_flushed() {
            wait.check()?;
        }
        Ok(())
    }

    /// After an error the transaction may be committed or not.
    pub(crate) fn commit(&mut self) -> Result<(), Failure> {
        let doing = "commit a Kafka transaction";
        self.finish(doing, ANSWER_TIME_MAX, c::rd_kafka_commit_transaction)?;
        self.is_in_transaction = false;
        Ok(())
    }

    /// Waits for a moment. A message that has failed counts as waiting until its event is taken.
    fn is_flushed(&self) -> bool {
        // SAFETY: the client is alive.
        Error::of(unsafe { c::rd_kafka_flush(self.client.ptr(), SLICE_MS) }).is_none()
    }

    fn finish(&self, doing: &str, at_most: Duration, step: Step) -> Result<(), Failure> {
        let mut wait = self.client.wait(doing, at_most);
        loop {
            wait.check()?;
            // SAFETY: the client is alive, and the error is ours.
            match unsafe { take(step(self.client.ptr(), SLICE_MS)) } {
                Ok(()) => return Ok(()),
                Err((error, false)) => return Err(wait.failure(error)),
                Err((error, true)) if error.code == Code::OperationTimedOut => {}
                Err((error, true)) => {
                    self.client.trouble.replace(Some(error.reason));
                    // Such an error may come at once.
                    std::thread::sleep(Duration::from_millis(10));
                }
            }
        }
    }
}

impl Drop for Producer {
    /// An open transaction keeps readers of the topic waiting, until it times out or a successor
    /// ends it.
    fn drop(&mut self) {
        let client = self.client.ptr();
        for _ in (0..ABORT_SLICES_MAX).take_while(|_| self.is_in_transaction) {
            while self.client.queue.poll(0).is_some() {}
            // SAFETY: the client is alive, and the error is ours.
            let aborted = unsafe { take(c::rd_kafka_abort_transaction(client, SLICE_MS)) };
            if !matches!(aborted, Err((_, true))) {
                break;
            }
        }
        // SAFETY: the client is alive.
        unsafe {
            c::rd_kafka_purge(
                client,
                c::RD_KAFKA_PURGE_F_QUEUE | c::RD_KAFKA_PURGE_F_INFLIGHT,
            )
        };
        while self.client.queue.poll(0).is_some() {}
    }
}

/// An error, and whether the call may be repeated.
///
/// # Safety
/// `error` is null, or the caller gives it away.
unsafe fn take(error: *mut c::rd_kafka_error_t) -> Result<(), (Error, bool)> {
    if error.is_null() {
        return Ok(());
    }
    // SAFETY: it is alive and ours.
    unsafe {
        let (copy, is_retriable) = (Error::copy(error), c::rd_kafka_error_is_retriable(error));
        c::rd_kafka_error_destroy(error);
        copy.map_or(Ok(()), |copy| Err((copy, is_retriable != 0)))
    }
}
