//! The terms of an inverted index: hashes of the parts of an array or a `jsonb` value. They are
//! part of the format of parts.
//!
//! An array has a term for each element that is not NULL. A `jsonb` value has one for each scalar,
//! together with the keys that lead to it, and one for each top-level key. Arrays do not count as
//! steps of a path, and a top-level key has the term of the same string at the top level.
//!
//! ```text
//! {"a": [1, {"b": 2}], "c": {}}      "a"   a: 1   a.b: 2   "c"
//! ["a", [3]]                         "a"   3
//! ```
//!
//! So a value has every term of each value that it contains, and `?` looks for one term. The
//! converse is not true, and hashes collide: the caller checks the rows that a search finds.
//!
//! A value with too many parts has only the term [`OVERSIZED`], which every search reads.

use fault_injection::Bug;
use repr::json::JsonValue;
use repr::{ArrayRef, Datum, JsonbRef};
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) type Term = u32;

/// The only term of a value with more than [`PARTS_MAX`] parts. No hash equals it.
pub(crate) const OVERSIZED: Term = 0;
/// Limits the time and the entries that one row takes. Scalars, arrays and objects all count.
const PARTS_MAX: usize = 1 << 14;
/// Number of terms among which a search looks for the rarest, because counting one reads blocks.
const COUNTED_TERMS_MAX: usize = 32;

/// The hash of the path of top-level values.
const ROOT: u64 = 0;

/// A condition on an array or a `jsonb` value that an inverted index serves.
#[derive(Clone, Copy, Debug)]
pub enum Search<'a> {
    /// `column @> value`. On a `jsonb` column, an array of text stands for `?&`.
    Contains(Datum<'a>),
    /// `column && value`. On a `jsonb` column, an array of text stands for `?|`.
    Overlaps(Datum<'a>),
    /// `column ? key`.
    HasKey(&'a str),
}

impl Search<'_> {
    /// Ascending terms of which every matching row has one, or `None` if a row without terms can
    /// match. `count` says how many rows have a term.
    pub(crate) fn terms<E>(
        &self,
        mut count: impl FnMut(Term) -> Result<u64, E>,
    ) -> Result<Option<Vec<Term>>, E> {
        let mut found = Terms::default();
        match *self {
            Search::Contains(Datum::Null) | Search::Overlaps(Datum::Null) => {
                return Ok(Some(vec![]));
            }
            Search::HasKey(key) => found.push_text(ROOT, key),
            Search::Overlaps(Datum::Array(array)) => {
                array.iter().for_each(|value| found.push_value(ROOT, value));
            }
            Search::Overlaps(_) => return Ok(None),
            Search::Contains(value) => {
                // A matching row has all terms, so those of a part of a large value are enough.
                _ = match value {
                    Datum::Array(array) => found.push_array(array),
                    Datum::Jsonb(json) => found.push_document(json, Keys::WithoutScalars),
                    _ => None,
                };
                let mut rarest: Option<(u64, Term)> = None;
                let is_only = found.terms.len() == 1;
                for &term in found.terms.iter().take(COUNTED_TERMS_MAX) {
                    let rows = if is_only { 0 } else { count(term)? };
                    rarest = rarest
                        .filter(|least| least.0 <= rows)
                        .or(Some((rows, term)));
                    if rows <= 1 {
                        break;
                    }
                }
                if rarest.is_none() && Bug::GinMissesEmptyObject.is_active() {
                    return Ok(Some(vec![OVERSIZED]));
                }
                return Ok(rarest.map(|(_, term)| vec![OVERSIZED, term]));
            }
        }
        found.terms.push(OVERSIZED);
        found.sort();
        Ok(Some(found.terms))
    }
}

/// Which top-level keys of a `jsonb` value get a term.
#[derive(Clone, Copy, PartialEq)]
enum Keys {
    All,
    /// A search needs no term of a key below which it has a scalar, because that is never more
    /// frequent.
    WithoutScalars,
}

/// Computes the terms of values, and keeps its buffers from one value to the next.
#[derive(Debug, Default)]
pub(crate) struct Terms {
    terms: Vec<Term>,
    parts: usize,
    encoded: Vec<u8>,
}

impl Terms {
    /// The distinct terms of a column's value, ascending.
    pub fn of(&mut self, value: Datum<'_>) -> &[Term] {
        self.terms.clear();
        self.parts = 0;
        let complete = match value {
            Datum::Array(array) => self.push_array(array),
            Datum::Jsonb(json) => self.push_document(json, Keys::All),
            // NULL matches nothing, and nobody reads values from before a change of the type.
            _ => Some(()),
        };
        if complete.is_none() {
            self.terms.clear();
            self.terms.push(OVERSIZED);
        }
        self.sort();
        &self.terms
    }

    fn sort(&mut self) {
        self.terms.sort_unstable();
        self.terms.dedup();
    }

    /// Returns `None` if the value has too many parts, as do the methods that call this one.
    fn count_part(&mut self) -> Option<()> {
        self.parts += 1;
        (self.parts <= PARTS_MAX).then_some(())
    }

    fn push_array(&mut self, array: ArrayRef<'_>) -> Option<()> {
        for element in array.iter() {
            self.count_part()?;
            self.push_value(ROOT, element);
        }
        Some(())
    }

    fn push_document(&mut self, json: JsonbRef<'_>, keys: Keys) -> Option<()> {
        let JsonValue::Object(object) = json.value() else {
            return self.push_json(ROOT, json);
        };
        for (key, value) in object.iter() {
            let before = self.terms.len();
            self.push_json(step(ROOT, key), value)?;
            if keys == Keys::All || self.terms.len() == before {
                self.push_text(ROOT, key);
            }
        }
        Some(())
    }

    /// The recursion is bounded by [`repr::json::JSON_DEPTH_MAX`].
    fn push_json(&mut self, path: u64, json: JsonbRef<'_>) -> Option<()> {
        self.count_part()?;
        match json.value() {
            JsonValue::Null => self.push_hash(xxh3_64_with_seed(&[sort_key::NULL], path)),
            JsonValue::Bool(value) => self.push_value(path, Datum::Bool(value)),
            JsonValue::Number(number) => self.push_value(path, number),
            JsonValue::String(text) => self.push_text(path, text),
            JsonValue::Array(array) => {
                for element in array.iter() {
                    self.push_json(path, element)?;
                }
            }
            JsonValue::Object(object) => {
                for (key, value) in object.iter() {
                    self.push_json(step(path, key), value)?;
                }
            }
        }
        Some(())
    }

    /// Equal values have equal sort keys, also `1.0` and `1.00`.
    fn push_value(&mut self, path: u64, value: Datum<'_>) {
        match value {
            Datum::Null => {}
            Datum::String(text) => self.push_text(path, text),
            other => {
                self.encoded.clear();
                sort_key::push(other, &mut self.encoded);
                self.push_hash(xxh3_64_with_seed(&self.encoded, path));
            }
        }
    }

    /// Trailing blanks are left out, because `char(n)` ignores them. The inverted seed keeps text
    /// apart from other values with the same bytes.
    fn push_text(&mut self, path: u64, text: &str) {
        let text = text.trim_end_matches(' ');
        self.push_hash(xxh3_64_with_seed(text.as_bytes(), !path));
    }

    fn push_hash(&mut self, hash: u64) {
        self.terms.push((hash as Term).max(OVERSIZED + 1));
    }
}

/// The hash of a path with one more key.
fn step(path: u64, key: &str) -> u64 {
    xxh3_64_with_seed(key.as_bytes(), path)
}
