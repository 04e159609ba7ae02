//! The encoding of messages between processes. Within a process nothing is encoded.
//!
//! Each byte is encrypted and sent, so integers have variable length, and times are relative to that of
//! the message.

use crate::data::types::{T, Update, Updates};
use bincode::serde::{borrow_decode_from_slice, encode_into_std_write};
use repr::RowRef;
use serde::{Serialize, de::DeserializeOwned};
use std::cell::OnceCell;
use timely::bytes::arc::Bytes;
use timely::communication::Bytesable;
use timely::dataflow::channels::{Message, Stamp};

pub struct Envelope {
    message: Message<T, Updates>,
    /// Timely asks for the length before the bytes.
    encoded: OnceCell<Vec<u8>>,
}

impl Envelope {
    pub fn new(message: Message<T, Updates>) -> Self {
        Envelope {
            message,
            encoded: OnceCell::new(),
        }
    }

    pub fn into_message(self) -> Message<T, Updates> {
        self.message
    }

    fn encoded(&self) -> &[u8] {
        self.encoded.get_or_init(|| {
            let (base, updates) = (*self.message.stamp.expect_singleton(), &self.message.data);
            let mut out = Vec::with_capacity(updates.heap_bytes());
            encode((base, updates.len()), &mut out);
            for Update {
                key,
                value,
                time,
                diff,
            } in updates.iter()
            {
                for row in [key, value] {
                    encode(row.byte_len(), &mut out);
                    out.extend_from_slice(row.as_bytes());
                }
                encode((time.wrapping_sub(base), diff), &mut out);
            }
            out
        })
    }
}

impl Bytesable for Envelope {
    fn from_bytes(bytes: Bytes) -> Self {
        let bytes = &mut &bytes[..];
        let (base, count): (T, usize) = decode(bytes);
        let updates = Updates::from_iter((0..count).map(|_| {
            let (key, value, (later, diff)) = (decode_row(bytes), decode_row(bytes), decode(bytes));
            Update {
                key,
                value,
                time: base.wrapping_add(later),
                diff,
            }
        }));
        assert!(bytes.is_empty(), "a message is longer than its updates");
        Envelope::new(Message::new(Stamp::from_elem(base), updates))
    }

    fn length_in_bytes(&self) -> usize {
        self.encoded().len()
    }

    fn into_bytes<W: std::io::Write>(&self, writer: &mut W) {
        writer
            .write_all(self.encoded())
            .expect("timely has reserved the length");
    }
}

fn decode_row<'a>(bytes: &mut &'a [u8]) -> RowRef<'a> {
    let length: usize = decode(bytes);
    let row = bytes
        .split_off(..length)
        .and_then(|row| RowRef::from_bytes(row).ok());
    row.expect("a message cannot be decoded")
}

#[inline]
pub fn encode(value: impl Serialize, out: &mut Vec<u8>) {
    encode_into_std_write(value, out, bincode::config::standard()).expect("updates can be encoded");
}

/// Timely has no way to report an error. The panic halts the process: see `worker::routine`.
#[inline]
pub fn decode<V: DeserializeOwned>(bytes: &mut &[u8]) -> V {
    let (value, length) = borrow_decode_from_slice(bytes, bincode::config::standard())
        .expect("a message cannot be decoded");
    *bytes = &bytes[length..];
    value
}
