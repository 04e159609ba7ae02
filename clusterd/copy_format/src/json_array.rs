//! Finds the objects of a JSON array while it arrives, so that the array may be larger than a line.
//!
//! The splitter only counts braces outside of strings. `json.rs` checks each object.

use super::header::BYTE_ORDER_MARK;
use repr::error::Result;
use repr::{SqlError, SqlState};
use std::ops::Range;

/// Data that begins with more white space is read as lines.
const WHITE_SPACE_BYTES_MAX: usize = 4096;

/// The framing of JSON input, detected from its first bytes.
pub(super) enum JsonFraming {
    /// More has to arrive.
    Unknown,
    Lines,
    /// An array that begins after this many bytes.
    Array(usize),
}

pub(super) fn beginning(data: &[u8]) -> JsonFraming {
    let mark = BYTE_ORDER_MARK.as_bytes();
    let rest = data.strip_prefix(mark).unwrap_or(data).trim_ascii_start();
    match rest.first() {
        _ if mark.starts_with(data) => JsonFraming::Unknown,
        _ if data.len() - rest.len() > WHITE_SPACE_BYTES_MAX => JsonFraming::Lines,
        None => JsonFraming::Unknown,
        Some(b'[') => JsonFraming::Array(data.len() - rest.len()),
        Some(_) => JsonFraming::Lines,
    }
}

/// State of the search. Another array may follow the first one.
#[derive(Default)]
pub(super) struct Elements {
    state: State,
    /// How much of an incomplete object has been searched.
    searched: usize,
    depth: usize,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    Outside,
    BeforeElement,
    Object,
    String,
    Escape,
    AfterElement,
}

pub(super) enum Next {
    /// The next call must begin at its end.
    Object(Range<usize>),
    /// The next call must begin after this many bytes.
    Incomplete(usize),
}

impl Elements {
    /// `complete`: no data follows after `bytes`.
    pub fn next(&mut self, bytes: &[u8], complete: bool) -> Result<Next> {
        let malformed = |message: &str| {
            let hint = "FORMAT json reads an array of objects, or one object from each line.";
            Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message).with_hint(hint))
        };
        let mut start = 0;
        for (at, byte) in bytes
            .iter()
            .enumerate()
            .skip(std::mem::take(&mut self.searched))
        {
            self.state = match (self.state, byte) {
                (State::String, b'"') => State::Object,
                (State::String, b'\\') => State::Escape,
                (State::String | State::Escape, _) | (State::Object, b'"') => State::String,
                (State::BeforeElement | State::Object, b'{') => {
                    self.depth += 1;
                    State::Object
                }
                (State::Object, b'}') if self.depth == 1 => {
                    (self.state, self.depth) = (State::AfterElement, 0);
                    return Ok(Next::Object(start..at + 1));
                }
                (State::Object, _) => {
                    self.depth -= usize::from(*byte == b'}');
                    State::Object
                }
                (state, b' ' | b'\t' | b'\n' | b'\r') => state,
                (State::Outside, b'[') | (State::AfterElement, b',') => State::BeforeElement,
                (State::BeforeElement | State::AfterElement, b']') => State::Outside,
                (State::Outside, _) => return malformed("data after the end of the JSON array"),
                (State::BeforeElement, _) => {
                    return malformed("an element of the JSON array is not an object");
                }
                (State::AfterElement, _) => {
                    return malformed("a comma is missing between elements of the JSON array");
                }
            };
            if self.depth == 0 {
                start = at + 1;
            }
        }
        if complete && self.state != State::Outside {
            return malformed("the JSON array has no end");
        }
        self.searched = bytes.len() - start;
        Ok(Next::Incomplete(start))
    }
}
