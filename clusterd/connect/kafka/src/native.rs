//! A client of librdkafka. Everything here blocks.
//!
//! The consumers and producers of crate `rdkafka` have no way to refuse an address, hide the offset
//! at which a partition ends, and panic on a header whose name is not UTF-8. So this module takes
//! only the bare client from it, and calls the C library for the rest.

mod admin;
mod config;
mod consumer;
mod producer;
mod relay;
mod socket;
mod tls;

use std::cell::RefCell;
use std::ffi::{CStr, CString, c_char, c_int};
use std::ptr::{self, NonNull};
use std::time::Duration;

use connect::{AddressFilter, Failure, FailureKind, Tls};
use host::{Clock, Instant, RealClock};
use rdkafka::ClientConfig;
use rdkafka::bindings as c;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::types::RDKafkaType;

pub(crate) use admin::{NewTopic, OffsetSpec, Topic};
pub(crate) use config::{Config, TopicConfig};
pub(crate) use consumer::{Consumer, Item, Message};
pub(crate) use producer::Producer;

use crate::worker::Abandoned;
use crate::{permanent, transient};

/// How long an answer may take.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// How long it may take once every broker has failed. A name may have further addresses to try.
const DOWN_TIME_MAX: Duration = Duration::from_secs(2);
/// How long a call blocks before it looks for errors and whether it is still wanted.
const SLICE_MS: c_int = 50;

/// The settings of a client.
pub(crate) struct Settings {
    pub config: ClientConfig,
    /// Without names.
    pub guard: AddressFilter,
    /// The TLS settings of `config`, for relays.
    pub tls: Option<Tls>,
    /// Where relays run.
    pub runtime: tokio::runtime::Handle,
}

#[derive(Clone, Copy)]
pub(crate) enum Role {
    /// Only queries the brokers.
    Inspector,
    Consumer,
    Producer,
}

pub(crate) struct Client {
    /// Messages, errors and log lines. It has to be dropped before `inner`.
    queue: Queue,
    inner: rdkafka::client::Client<socket::Context>,
    abandoned: Abandoned,
    clock: RealClock,
    /// The last problem with a connection. librdkafka tries again by itself, and its calls only say
    /// that they have timed out.
    trouble: RefCell<Option<String>>,
}

/// An error of librdkafka or of a broker.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
struct Error {
    code: Code,
    reason: String,
}

impl Client {
    pub(crate) fn new(
        settings: Settings,
        role: Role,
        abandoned: Abandoned,
    ) -> Result<Client, Failure> {
        let Settings {
            mut config,
            guard,
            tls,
            runtime,
        } = settings;
        let relays = match role {
            Role::Consumer => {
                leave_tls_to_relays(&mut config);
                Some(socket::Relays::new(tls.as_ref(), runtime)?)
            }
            Role::Inspector | Role::Producer => None,
        };
        // A connection that a broker closes is only logged, at this level.
        config.set_log_level(RDKafkaLogLevel::Info);
        let native = config.create_native_config().map_err(refused_settings)?;
        let (kind, events) = match role {
            Role::Inspector | Role::Consumer => (RDKafkaType::RD_KAFKA_CONSUMER, 0),
            Role::Producer => (RDKafkaType::RD_KAFKA_PRODUCER, c::RD_KAFKA_EVENT_DR),
        };
        // SAFETY: the settings are alive. The client below makes its context the callback's last
        // argument, and drops it only after its threads have ended.
        unsafe {
            c::rd_kafka_conf_set_events(native.ptr(), events | c::RD_KAFKA_EVENT_ERROR);
            c::rd_kafka_conf_set_connect_cb(native.ptr(), Some(socket::connect));
        }
        let context = socket::Context::new(guard, relays);
        let inner = rdkafka::client::Client::new(&config, native, kind, context);
        let inner = inner.map_err(refused_settings)?;
        // SAFETY: the client is alive, and the reference to its queue is ours.
        let queue = unsafe { Queue::new(c::rd_kafka_queue_get_main(inner.native_ptr())) };
        Ok(Client {
            queue,
            inner,
            abandoned,
            clock: RealClock::new(),
            trouble: RefCell::default(),
        })
    }

    fn ptr(&self) -> *mut c::rd_kafka_t {
        self.inner.native_ptr()
    }

    /// Begins to wait for something. `doing` follows "cannot" in errors.
    fn wait<'a>(&'a self, doing: &'a str, at_most: Duration) -> Wait<'a> {
        Wait {
            client: self,
            doing,
            deadline: self.clock.now() + at_most,
        }
    }

    /// Returns the error of an event that is no message, unless librdkafka deals with it.
    /// `Ok(true)`: every broker has failed.
    fn note(&self, event: &Event) -> Result<bool, Error> {
        let error = match event.kind() {
            c::RD_KAFKA_EVENT_ERROR => event.error(),
            c::RD_KAFKA_EVENT_DR => event.delivery_error(),
            c::RD_KAFKA_EVENT_LOG => {
                let (facility, line) = event.log();
                tracing::debug!(facility, line, "librdkafka");
                if facility == "FAIL" || facility == "TXNERR" {
                    self.trouble.replace(Some(line));
                }
                None
            }
            _ => None,
        };
        let Some(error) = error else {
            return Ok(false);
        };
        match error.code {
            Code::AllBrokersDown => Ok(true),
            // The transaction has failed, and takes neither messages nor a commit. The event with
            // the cause comes later.
            Code::PurgeQueue | Code::PurgeInflight => Ok(false),
            Code::BrokerTransportFailure | Code::Resolve | Code::OperationTimedOut => {
                self.trouble.replace(Some(error.reason));
                Ok(false)
            }
            _ => Err(error),
        }
    }

    /// The last problem with a connection. A relay knows more than librdkafka, which only sees its
    /// socket close.
    fn take_trouble(&self) -> Option<String> {
        let own = self.trouble.take();
        self.inner.context().take_trouble().or(own)
    }

    /// Fails if there is no use in going on.
    fn check_wanted(&self) -> Result<(), Failure> {
        self.inner.context().check()?;
        if self.abandoned.is_set() {
            Err(transient("the Kafka client was closed"))
        } else {
            Ok(())
        }
    }
}

fn leave_tls_to_relays(config: &mut ClientConfig) {
    let protocol = match config.get("sasl.mechanisms") {
        Some(_) => "sasl_plaintext",
        None => "plaintext",
    };
    config.set("security.protocol", protocol);
}

/// The time that is left for an answer.
struct Wait<'a> {
    client: &'a Client,
    doing: &'a str,
    deadline: Instant,
}

impl Wait<'_> {
    /// Fails if the time is over, or if the answer will not come. It empties the client's queue, so
    /// a client that reads messages must not use it.
    fn check(&mut self) -> Result<(), Failure> {
        let client = self.client;
        client.check_wanted()?;
        while let Some(event) = client.queue.poll(0) {
            if client.note(&event).map_err(|error| self.failure(error))? {
                self.deadline = self.deadline.min(client.clock.now() + DOWN_TIME_MAX);
            }
        }
        if client.clock.now() < self.deadline {
            return Ok(());
        }
        let trouble = client.take_trouble();
        let cause = trouble
            .as_deref()
            .map_or("no answer in time", without_thread);
        Err(transient(format!("cannot {}: {cause}", self.doing)).with_hint(
            "Check that the brokers run, that this node reaches the addresses that they advertise, and the connection's SECURITY PROTOCOL.",
        ))
    }

    fn failure(&self, error: Error) -> Failure {
        error.while_doing(self.doing)
    }
}

impl Error {
    fn new(code: c::rd_kafka_resp_err_t, reason: String) -> Option<Error> {
        let code = Code::from(code);
        let reason = if reason.is_empty() {
            code.to_string()
        } else {
            reason
        };
        (code != Code::NoError).then_some(Error { code, reason })
    }

    fn of(code: c::rd_kafka_resp_err_t) -> Option<Error> {
        Error::new(code, String::new())
    }

    /// # Safety
    /// `error` is null or alive.
    unsafe fn copy(error: *const c::rd_kafka_error_t) -> Option<Error> {
        if error.is_null() {
            return None;
        }
        // SAFETY: it is alive, and so is its text.
        unsafe {
            let reason = text(c::rd_kafka_error_string(error));
            Error::new(c::rd_kafka_error_code(error), reason)
        }
    }

    fn while_doing(self, doing: &str) -> Failure {
        let (kind, hint) = match self.code {
            Code::Authentication | Code::SaslAuthenticationFailed => (
                FailureKind::Transient,
                Some("Check the connection's SASL MECHANISMS, SASL USERNAME and SASL PASSWORD."),
            ),
            Code::SSL => (
                FailureKind::Transient,
                Some("Check the connection's SECURITY PROTOCOL and its certificates."),
            ),
            Code::TopicAuthorizationFailed
            | Code::ClusterAuthorizationFailed
            | Code::TransactionalIdAuthorizationFailed => (
                FailureKind::Transient,
                Some("Allow it to the connection's user in the ACLs of the brokers."),
            ),
            // The sink tries again with smaller batches.
            Code::MessageBatchTooLarge => (FailureKind::TooLarge, None),
            Code::MessageSizeTooLarge => (
                FailureKind::Transient,
                Some("Raise max.message.bytes of the topic. A message has at most 32 MiB."),
            ),
            Code::InvalidTopic => (
                FailureKind::Final,
                Some("The name of a topic has up to 249 letters, digits, '.', '_' and '-'."),
            ),
            _ => (FailureKind::Transient, None),
        };
        Failure {
            message: format!("cannot {doing}: {}", without_thread(&self.reason)),
            hint: hint.map(str::to_owned),
            kind,
        }
    }
}

/// librdkafka begins log lines with the name of its thread.
fn without_thread(line: &str) -> &str {
    let rest = line.strip_prefix("[thrd:");
    let rest = rest.and_then(|rest| rest.split_once("]: "));
    rest.map_or(line, |(_, rest)| rest)
}

fn refused_settings(error: KafkaError) -> Failure {
    // The errors themselves would show the value, which may be a secret.
    permanent(match error {
        KafkaError::ClientConfig(_, _, name, _) => {
            format!("the Kafka client does not take this value of {name}")
        }
        KafkaError::ClientCreation(reason) => format!("cannot create a Kafka client: {reason}"),
        _ => "a setting of the Kafka client contains a zero byte".to_owned(),
    })
}

/// A reference to a queue. It must not outlive its client.
struct Queue(NonNull<c::rd_kafka_queue_t>);

impl Queue {
    /// # Safety
    /// The caller gives away its reference.
    unsafe fn new(queue: *mut c::rd_kafka_queue_t) -> Queue {
        Queue(NonNull::new(queue).expect("a queue"))
    }

    fn poll(&self, timeout_ms: c_int) -> Option<Event> {
        // SAFETY: the queue is alive, and the event is ours.
        NonNull::new(unsafe { c::rd_kafka_queue_poll(self.0.as_ptr(), timeout_ms) }).map(Event)
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        // SAFETY: the reference is ours.
        unsafe { c::rd_kafka_queue_destroy(self.0.as_ptr()) }
    }
}

/// An event from a librdkafka queue. It must not outlive its client.
struct Event(NonNull<c::rd_kafka_event_t>);

impl Event {
    fn ptr(&self) -> *mut c::rd_kafka_event_t {
        self.0.as_ptr()
    }

    fn kind(&self) -> c_int {
        // SAFETY: the event is alive.
        unsafe { c::rd_kafka_event_type(self.ptr()) }
    }

    fn error(&self) -> Option<Error> {
        // SAFETY: the event is alive, and so is its text.
        unsafe {
            let reason = text(c::rd_kafka_event_error_string(self.ptr()));
            Error::new(c::rd_kafka_event_error(self.ptr()), reason)
        }
    }

    /// Why messages were not written. All messages of one event have the same result.
    fn delivery_error(&self) -> Option<Error> {
        // SAFETY: the event is alive, and owns the message.
        let (count, message) = unsafe {
            let count = c::rd_kafka_event_message_count(self.ptr());
            (count, c::rd_kafka_event_message_next(self.ptr()).as_ref())
        };
        let mut error = Error::of(message?.err)?;
        // Brokers limit whole batches, and use both codes for that.
        if matches!(
            error.code,
            Code::MessageSizeTooLarge | Code::MessageBatchTooLarge
        ) {
            error.code = match count {
                1 => Code::MessageSizeTooLarge,
                _ => Code::MessageBatchTooLarge,
            };
        }
        Some(error)
    }

    /// The facility and the text of a log line.
    fn log(&self) -> (String, String) {
        let (mut facility, mut line, mut level) = (ptr::null(), ptr::null(), 0);
        // SAFETY: the event is alive, and owns the texts. For another kind of event they stay null.
        unsafe {
            c::rd_kafka_event_log(self.ptr(), &mut facility, &mut line, &mut level);
            (text(facility), text(line))
        }
    }
}

impl Drop for Event {
    fn drop(&mut self) {
        // SAFETY: the event is ours.
        unsafe { c::rd_kafka_event_destroy(self.ptr()) }
    }
}

/// # Safety
/// `text` is null or ends with a zero byte.
unsafe fn text(text: *const c_char) -> String {
    if text.is_null() {
        return String::new();
    }
    // SAFETY: as the caller has promised.
    let text = unsafe { CStr::from_ptr(text) };
    text.to_string_lossy().into_owned()
}

/// # Safety
/// `start` is null, or points to `count` values that stay for `'a`.
unsafe fn slice<'a, T>(start: *const T, count: usize) -> Option<&'a [T]> {
    // SAFETY: as the caller has promised.
    (!start.is_null()).then(|| unsafe { std::slice::from_raw_parts(start, count) })
}

/// Checks the name of a topic. librdkafka would take some others for patterns.
fn topic_name(topic: &str) -> Result<CString, Failure> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    if (1..=249).contains(&topic.len()) && topic.chars().all(is_plain) {
        return Ok(CString::new(topic).expect("no zero byte"));
    }
    let error = Error {
        code: Code::InvalidTopic,
        reason: "the name is not valid".to_owned(),
    };
    Err(error.while_doing(&format!("use topic {topic:?}")))
}
