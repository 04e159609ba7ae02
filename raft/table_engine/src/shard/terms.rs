//! The terms of an inverted index: numbers that stand for the parts of a value. They are part of the format
//! of parts.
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
//! A text has a term for each of its trigrams. A `tsvector` has two for each lexeme: a hash of all of it, and
//! one with five bits of each of its first characters. So the lexemes that begin with a prefix have their terms
//! of the second kind in one range. That term alone tells short ASCII lexemes apart, so they have no other.
//!
//! A value with too many parts has only the term [`OVERSIZED`], which every search reads.

mod search;

pub use search::Search;
pub(crate) use search::SearchTerms;

use repr::json::JsonValue;
use repr::{ArrayRef, Datum, JsonbRef};
use std::ops::RangeInclusive;
use text_search::trigram::{self, Trigram};
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) type Term = u32;
pub(crate) type TermRange = RangeInclusive<Term>;

/// The only term of a value with more than [`PARTS_MAX`] parts. No hash equals it.
pub(crate) const OVERSIZED: Term = 0;
/// Limits the time and the entries that one row takes. Scalars, arrays and objects all count.
const PARTS_MAX: usize = 1 << 14;
/// A longer text counts as having too many parts.
const TEXT_BYTES_MAX: usize = 1 << 20;

/// The characters of a lexeme that have bits in its term, and the number of those bits.
const PREFIX_CHARS: u32 = 6;
const CHAR_BITS: u32 = 5;
/// Set in the terms of prefixes, and not in the hashes of lexemes.
const PREFIX_MARK: Term = 1 << 31;

/// The hash of the path of top-level values.
const ROOT: u64 = 0;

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
            Datum::TsVector(vector) => vector.iter().try_for_each(|lexeme| {
                let text = lexeme.text();
                self.terms.push(*prefix_terms(text).start());
                self.terms.extend(hash_term(text));
                self.count_part()
            }),
            Datum::String(text) => self.push_trigrams(text),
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

    fn push_trigrams(&mut self, text: &str) -> Option<()> {
        (text.len() <= TEXT_BYTES_MAX).then_some(())?;
        self.terms
            .extend(trigram::of_text(text).into_iter().map(trigram_term));
        (self.terms.len() <= PARTS_MAX).then_some(())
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

fn trigram_term(trigram: Trigram) -> Term {
    trigram.bits() + OVERSIZED + 1
}

/// The terms of which every lexeme that begins with the text has one. The first is that of the text itself.
fn prefix_terms(text: &str) -> TermRange {
    let (mut term, mut free_bits) = (PREFIX_MARK, PREFIX_CHARS * CHAR_BITS);
    for c in text.chars().take(PREFIX_CHARS as usize) {
        free_bits -= CHAR_BITS;
        // Zero stands for the end of a lexeme.
        term |= (u32::from(c) % ((1 << CHAR_BITS) - 1) + 1) << free_bits;
    }
    term..=term | ((1 << free_bits) - 1)
}

fn lexeme_term(text: &str) -> Term {
    hash_term(text).unwrap_or_else(|| *prefix_terms(text).start())
}

/// `None` for a lexeme that its prefix term tells apart.
fn hash_term(text: &str) -> Option<Term> {
    let hash =
        || (xxh3_64_with_seed(text.as_bytes(), ROOT) as Term & !PREFIX_MARK).max(OVERSIZED + 1);
    (text.len() >= PREFIX_CHARS as usize || !text.is_ascii()).then(hash)
}
