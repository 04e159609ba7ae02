//! Formats of messages: how those of a Kafka topic become rows, and how changes of rows become
//! messages.
//!
//! What this is: pure functions of bytes, schemas and rows, as [`catalog::topic`] describes them.
//! What this is not: it talks to neither brokers nor schema registries, and it remembers no rows.
//!
//! # The life of one message
//!
//! [`layout()`] gives the columns of a table when it is created. [`Decoder::new`] prepares a reader
//! (`part.rs`) for keys and one for values. [`Decoder::decode`] reads both and puts the row
//! together. Avro and Protobuf are first read into a tree (`value.rs`), whose branches become
//! arrays or `jsonb`. If a message names a schema that the decoder has not seen, the caller fetches
//! it, calls [`Decoder::add_schema`] and decodes the message again.
//!
//! In the other direction, [`Encoder::encode`] takes all changes of one timestamp, groups them by
//! key and writes a [`Record`] for each change.
//!
//! # Caveats
//!
//! * The logical types that a table knows (`logical.rs`) are fixed by its format: [`typed`] gives
//!   the formats that know all.
//! * Avro's and Protobuf's own points in time are read as `timestamp` in UTC. Digits below a
//!   microsecond are dropped.
//! * Fields that a table's schema does not have are ignored.
//! * Types that contain themselves are refused, except `google.protobuf.Struct` and its parts.
//! * A message may nest 64 levels deep and take 64 MiB as a tree.
//! * Avro has no NaN in decimals and no arrays of several dimensions: writing one is an error.
//!   Lower bounds of arrays are not written.

#![forbid(unsafe_code)]
#![cfg_attr(
    not(feature = "decoding"),
    allow(dead_code, reason = "readers share modules with the encoder")
)]

#[cfg(feature = "decoding")]
mod avro;
#[cfg(feature = "decoding")]
mod csv;
#[cfg(feature = "decoding")]
mod debezium;
#[cfg(feature = "decoding")]
mod decoder;
mod encoder;
mod error;
#[cfg(feature = "decoding")]
mod json;
#[cfg(feature = "decoding")]
mod layout;
#[cfg(feature = "decoding")]
mod logical;
#[cfg(feature = "decoding")]
mod part;
#[cfg(feature = "decoding")]
mod protobuf;
#[cfg(feature = "decoding")]
mod value;
mod wire;

#[cfg(feature = "decoding")]
pub use avro::avro_format;
#[cfg(feature = "decoding")]
pub use decoder::{Decoded, Decoder, Message};
pub use encoder::{Encoder, Record};
pub use error::Error;
#[cfg(feature = "decoding")]
pub use layout::{Layout, layout};
#[cfg(feature = "decoding")]
pub use part::typed;
#[cfg(feature = "decoding")]
pub use protobuf::{is_protobuf_of_level_1, protobuf_format};

/// A schema from a registry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registered {
    pub text: String,
    /// The names and texts of all that it refers to, transitively, dependencies first.
    pub references: Vec<(String, String)>,
}

impl Registered {
    /// Real schemas have some kilobytes.
    const BYTES_MAX: usize = 8 << 20;
    /// The Protobuf compiler calls itself for each import.
    const REFERENCES_MAX: usize = 200;

    fn check_size(&self) -> Result<(), Error> {
        let texts = self.references.iter().map(|(_, text)| text.len());
        if self.text.len() + texts.sum::<usize>() > Self::BYTES_MAX {
            return Err(Error::unsupported("the schema is larger than 8 MiB"));
        }
        if self.references.len() > Self::REFERENCES_MAX {
            return Err(Error::unsupported(format!(
                "the schema refers to more than {} others",
                Self::REFERENCES_MAX
            )));
        }
        Ok(())
    }
}
