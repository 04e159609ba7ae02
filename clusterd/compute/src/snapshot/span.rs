//! A range of keys as bytes, and where it lies in a batch.

use super::Range;
use super::merge::Run;
use crate::data::key::KeyRef;
use crate::data::rows::PrefixedBytes;
use crate::trace::batch::SortedBatch;
use differential_dataflow::trace::implementations::BatchContainer;
use parts::KeyRange;
use repr::{Datum, RowRef};
use std::ops::Bound;

/// Room for the bounds of most spans.
const BOUNDS_BYTES: usize = 64;

/// The keys from one string of bytes on, and before another.
pub struct Span {
    /// The lower bound, then the upper one.
    bytes: Vec<u8>,
    lower_bytes: usize,
    /// Whether no key but the lower bound can be in the span.
    is_one_key: bool,
}

impl Span {
    pub fn new((lower, upper): &Range<'_>) -> Span {
        let mut bytes = Vec::with_capacity(BOUNDS_BYTES);
        match lower {
            Bound::Included(values) => push_before(values, &mut bytes),
            Bound::Excluded(values) => push_after(values, &mut bytes),
            Bound::Unbounded => push_before(&[], &mut bytes),
        }
        let lower_bytes = bytes.len();
        match upper {
            Bound::Included(values) => push_after(values, &mut bytes),
            Bound::Excluded(values) => push_before(values, &mut bytes),
            Bound::Unbounded => push_after(&[], &mut bytes),
        }
        Span {
            bytes,
            lower_bytes,
            is_one_key: false,
        }
    }

    pub fn all() -> Span {
        Span::new(&(Bound::Unbounded, Bound::Unbounded))
    }

    /// The keys from these bytes on, and before those.
    pub fn between(lower: &[u8], upper: &[u8]) -> Span {
        Span {
            bytes: [lower, upper].concat(),
            lower_bytes: lower.len(),
            is_one_key: false,
        }
    }

    /// The keys whose first columns equal these values.
    pub fn equal(values: &[Datum<'_>], is_one_key: bool) -> Span {
        Span {
            is_one_key,
            ..Span::new(&(Bound::Included(values), Bound::Included(values)))
        }
    }

    pub fn only_key(&self) -> Option<&[u8]> {
        self.is_one_key.then(|| &self.bytes[..self.lower_bytes])
    }

    pub fn to_range(&self) -> KeyRange {
        let (lower, upper) = self.bytes.split_at(self.lower_bytes);
        KeyRange {
            start: lower.to_vec(),
            end: Some(upper.max(lower).to_vec()),
        }
    }

    /// The one key whose columns are identical to these.
    pub fn identical(columns: RowRef<'_>) -> Span {
        let mut bytes = Vec::with_capacity(BOUNDS_BYTES);
        let lower_bytes = KeyRef::encode(columns, &mut bytes).as_bytes().len();
        bytes.extend_from_within(..);
        bytes.push(0);
        Span {
            bytes,
            lower_bytes,
            is_one_key: true,
        }
    }

    /// `None` if the batch has no key in the span.
    pub fn run_in<'a>(&self, batch: &'a SortedBatch) -> Option<Run<'a>> {
        let (lower, upper) = self.bytes.split_at(self.lower_bytes);
        if !batch.reaches(lower, Some(upper)) {
            return None;
        }
        let keys = &batch.keys;
        let start = keys.search(0..keys.len(), PrefixedBytes::new(lower));
        let end = keys.seek(start..keys.len(), PrefixedBytes::new(upper));
        Run::of_keys(batch, start..end)
    }
}

/// Appends a bound that only the keys with lesser first columns are less than.
fn push_before(values: &[Datum<'_>], out: &mut Vec<u8>) {
    values.iter().for_each(|value| sort_key::push(*value, out));
}

/// Appends a bound that only the keys with lesser or equal first columns are less than.
///
/// To append `0xFF` would not do, because packed columns may follow the sort keys. So the last byte
/// that can be incremented is.
fn push_after(values: &[Datum<'_>], out: &mut Vec<u8>) {
    let start = out.len();
    push_before(values, out);
    match out[start..].iter().rposition(|byte| *byte < u8::MAX) {
        Some(last) => {
            out.truncate(start + last + 1);
            out[start + last] += 1;
        }
        // There are no values, and no key starts with this byte.
        None => out.push(u8::MAX),
    }
}
