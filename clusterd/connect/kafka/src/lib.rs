//! Kafka: a [`Source`] that fills tables from a topic, a [`Sink`] that writes the changes of a
//! relation to one, and the client of a schema [`Registry`].
//!
//! What this is: two [`connect::Connector`]s that handle every message exactly once. What this is
//! not: it knows no SQL, and leaves the bytes of messages to crate `formats`.
//!
//! # The life of one message of a source
//!
//! A thread takes it from librdkafka (`source/reader.rs`). `source/batch_collector.rs` decodes it
//! for each table that has not seen its offset, while the batch before is being committed.
//! `source.rs` makes sure that the topic is still the same one, looks up the old rows of the
//! batch's keys, and commits the rows together with the next offsets (`source/position.rs`). The
//! brokers never hear of these offsets.
//!
//! # The life of one change of a sink
//!
//! The `SinkInput` delivers it with all others of its timestamp. `sink/writer.rs` encodes them, and
//! writes them and a progress record (`sink/progress.rs`) in one Kafka transaction. Later `sink.rs`
//! tells the database, which may then forget that history. After any error the sink begins again:
//! it fences whoever wrote before, and reads the progress.
//!
//! # Threads
//!
//! Calls of librdkafka block, and so does dropping a client. So each client lives on a thread of
//! its own (`worker.rs`). All unsafe code is in `native.rs` and below it.
//!
//! # Caveats
//!
//! * Transactions of a source's topic do not appear as a whole, and partitions have no order among
//!   each other.
//! * If brokers give topics no ids (Kafka before 2.8), a recreated topic is noticed only while it
//!   has fewer partitions or messages than the source has read.
//! * A partition that was truncated, and has grown past the stored offset before a fetch has asked
//!   for that, is not noticed.
//! * A request that is under way when a run is dropped may still reach the broker.
//! * Leader hints can crash a consumer of librdkafka 2.16. So consumers reach brokers through a
//!   relay (`native/relay.rs`), which copies all that they read once more.
//! * A table that is far behind in a compacted topic fails at any gap in the offsets, even if no
//!   tombstone was there (`source/compaction.rs`).

#![cfg(feature = "librdkafka")]

mod brokers;
mod native;
mod registry;
mod sink;
mod source;
mod worker;

use connect::{Failure, FailureKind};

pub use brokers::{Brokers, Sasl};
pub use registry::Registry;
pub use sink::Sink;
pub use source::{Source, Table, error_columns};

fn transient(message: impl Into<String>) -> Failure {
    Failure::new(FailureKind::Transient, message)
}

fn permanent(message: impl Into<String>) -> Failure {
    Failure::new(FailureKind::Final, message)
}

/// An error of crate `formats`. None of them passes.
fn format_failure(error: formats::Error) -> Failure {
    let kind = if error.is_unsupported() {
        FailureKind::Unsupported
    } else {
        FailureKind::Final
    };
    Failure {
        hint: error.hint(),
        ..Failure::of(kind, &error)
    }
}

/// Whether two ids of a topic or a cluster show that it is another one. Some brokers have no ids.
fn ids_differ(one: &Option<String>, other: &Option<String>) -> bool {
    one.is_some() && other.is_some() && one != other
}
