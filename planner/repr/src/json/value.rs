//! Reading `jsonb`.
//!
//! A value is a tag byte and a body; whoever holds it knows where it ends.
//!
//! * `null`, `false`, `true` and numbers are the packed datums that rows have for them.
//! * A string is its UTF-8.
//! * Arrays and objects have their parts one after another, then where each part ends, counted from
//!   the first part on, then the number of elements or members. All of these numbers are
//!   little-endian, of 1, 2 or 4 bytes, whichever is the first that holds the length of all parts:
//!   the tag says which. The parts of a member are its key and its value. Keys differ and are
//!   sorted by length, then by bytes, as in PostgreSQL.
//!
//! These bytes are stored: tags are only appended.

use std::fmt;

use crate::datum::Datum;
use crate::row::DatumIter;

// Tags up to 0x02, and from the row format's `NUMERIC` on, are the same as in rows.
pub(super) const NULL: u8 = 0x00;
pub(super) const FALSE: u8 = 0x01;
pub(super) const TRUE: u8 = 0x02;
pub(super) const STRING: u8 = 0x03;
/// `ARRAY + w`: numbers of `1 << w` bytes.
pub(super) const ARRAY: u8 = 0x04;
pub(super) const ARRAY_END: u8 = ARRAY + 2;
/// `OBJECT + w`: numbers of `1 << w` bytes.
pub(super) const OBJECT: u8 = 0x07;
pub(super) const OBJECT_END: u8 = OBJECT + 2;

/// A borrowed `jsonb` value.
#[derive(Clone, Copy)]
pub struct JsonbRef<'a> {
    // Invariant: made by a `JsonbWriter`, or checked by `validate`.
    bytes: &'a [u8],
}

/// A `jsonb` value, opened by one level.
#[derive(Clone, Copy)]
pub enum JsonValue<'a> {
    Null,
    Bool(bool),
    /// A finite numeric.
    Number(Datum<'a>),
    String(&'a str),
    Array(JsonbArray<'a>),
    Object(JsonbObject<'a>),
}

impl<'a> JsonbRef<'a> {
    /// # Safety
    /// The bytes must be those of a `jsonb` value.
    #[inline]
    pub(crate) unsafe fn from_bytes_unchecked(bytes: &'a [u8]) -> JsonbRef<'a> {
        JsonbRef { bytes }
    }

    #[inline]
    pub(crate) fn as_bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// The value itself.
    #[inline]
    pub fn value(self) -> JsonValue<'a> {
        let body = &self.bytes[1..];
        match self.bytes[0] {
            NULL => JsonValue::Null,
            FALSE => JsonValue::Bool(false),
            TRUE => JsonValue::Bool(true),
            // SAFETY: by the invariant, strings are UTF-8.
            STRING => JsonValue::String(unsafe { std::str::from_utf8_unchecked(body) }),
            tag @ ARRAY..=ARRAY_END => {
                JsonValue::Array(JsonbArray(Parts::new(body, tag - ARRAY, 1)))
            }
            tag @ OBJECT..=OBJECT_END => {
                JsonValue::Object(JsonbObject(Parts::new(body, tag - OBJECT, 2)))
            }
            _ => {
                // SAFETY: by the invariant, all others are packed numerics.
                let mut number = unsafe { DatumIter::from_bytes_unchecked(self.bytes) };
                JsonValue::Number(number.next().expect("a number is a datum"))
            }
        }
    }

    /// Where this value is in another one, if it is a part of it.
    pub fn offset_in(self, whole: JsonbRef<'_>) -> Option<usize> {
        let (start, end) = (
            whole.bytes.as_ptr_range().start,
            whole.bytes.as_ptr_range().end,
        );
        let here = self.bytes.as_ptr();
        (start..end)
            .contains(&here)
            .then(|| here as usize - start as usize)
    }

    /// Whether this is an array or an object.
    pub fn is_container(self) -> bool {
        (ARRAY..=OBJECT_END).contains(&self.bytes[0])
    }
}

/// The inside of an array or object.
#[derive(Clone, Copy)]
struct Parts<'a> {
    parts: &'a [u8],
    ends: &'a [u8],
    /// Number of elements or members.
    count: usize,
    /// Bytes of a number, as a power of two.
    width: u8,
}

impl<'a> Parts<'a> {
    #[inline]
    fn new(body: &'a [u8], width: u8, parts_each: usize) -> Parts<'a> {
        let (rest, count) = body.split_at(body.len() - (1 << width));
        let count = number(count, 0, width);
        let (parts, ends) = rest.split_at(rest.len() - ((count * parts_each) << width));
        Parts {
            parts,
            ends,
            count,
            width,
        }
    }

    #[inline]
    fn part(&self, index: usize) -> &'a [u8] {
        let start = match index {
            0 => 0,
            _ => number(self.ends, index - 1, self.width),
        };
        &self.parts[start..number(self.ends, index, self.width)]
    }

    #[inline]
    fn value(&self, index: usize) -> JsonbRef<'a> {
        JsonbRef {
            bytes: self.part(index),
        }
    }
}

/// The number at this index among others of `1 << width` bytes.
#[inline]
pub(super) fn number(bytes: &[u8], index: usize, width: u8) -> usize {
    let at = index << width;
    match width {
        0 => usize::from(bytes[at]),
        1 => usize::from(u16::from_le_bytes([bytes[at], bytes[at + 1]])),
        _ => {
            let four = [bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]];
            u32::from_le_bytes(four) as usize
        }
    }
}

/// The elements of an array.
#[derive(Clone, Copy)]
pub struct JsonbArray<'a>(Parts<'a>);

impl<'a> JsonbArray<'a> {
    pub fn len(self) -> usize {
        self.0.count
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    pub fn get(self, index: usize) -> Option<JsonbRef<'a>> {
        (index < self.len()).then(|| self.0.value(index))
    }

    pub fn iter(self) -> impl ExactSizeIterator<Item = JsonbRef<'a>> + DoubleEndedIterator {
        (0..self.len()).map(move |index| self.0.value(index))
    }
}

/// The members of an object, in the order of their keys.
#[derive(Clone, Copy)]
pub struct JsonbObject<'a>(Parts<'a>);

impl<'a> JsonbObject<'a> {
    pub fn len(self) -> usize {
        self.0.count
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    #[inline]
    fn key(self, index: usize) -> &'a str {
        // SAFETY: by the invariant of `JsonbRef`, keys are UTF-8.
        unsafe { std::str::from_utf8_unchecked(self.0.part(2 * index)) }
    }

    /// The value of a member.
    pub fn get(self, key: &str) -> Option<JsonbRef<'a>> {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low + (high - low) / 2;
            match key_order(self.key(middle), key) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Greater => high = middle,
                std::cmp::Ordering::Equal => return Some(self.0.value(2 * middle + 1)),
            }
        }
        None
    }

    pub fn iter(self) -> impl ExactSizeIterator<Item = (&'a str, JsonbRef<'a>)> {
        (0..self.len()).map(move |index| (self.key(index), self.0.value(2 * index + 1)))
    }
}

/// The order of an object's keys.
#[inline]
pub(super) fn key_order(left: &str, right: &str) -> std::cmp::Ordering {
    left.len().cmp(&right.len()).then_with(|| left.cmp(right))
}

impl fmt::Display for JsonbRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        super::text::write(*self, f)
    }
}

impl fmt::Debug for JsonbRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
