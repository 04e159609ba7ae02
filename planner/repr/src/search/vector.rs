//! `tsvector`: distinct lexemes in the order of their bytes, each with its positions in the document.
//!
//! ```text
//! count: u32 | count x (offset << 11 | length): u32 | count x (text, positions: u16 each)
//! ```
//!
//! Numbers are little-endian. An offset counts from the first text, and the positions of a lexeme end where
//! the next text begins.

use super::{POSITIONS_MAX, VALUE_BYTES_MAX, check_lexeme, is_lexeme, too_large};
use crate::{Datum, RowArena, SqlError};
use std::cmp::Ordering;

const LENGTH_BITS: u32 = 11;

/// The label of a position. Rankings count `A` most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    #[default]
    D,
    C,
    B,
    A,
}

impl Weight {
    /// The weights in ascending order.
    pub const ALL: [Weight; 4] = [Weight::D, Weight::C, Weight::B, Weight::A];

    /// The weight that a letter of either case names.
    pub fn from_letter(letter: char) -> Option<Weight> {
        let letter = letter.to_ascii_uppercase();
        Weight::ALL
            .into_iter()
            .find(|weight| weight.letter() == letter)
    }

    pub fn letter(self) -> char {
        char::from(b'D' - self as u8)
    }
}

/// A set of weights.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weights(u8);

impl Weights {
    pub(super) fn from_bits(bits: u8) -> Option<Weights> {
        (bits < 16).then_some(Weights(bits))
    }

    pub(super) fn bits(self) -> u8 {
        self.0
    }

    #[must_use]
    pub fn with(self, weight: Weight) -> Weights {
        Weights(self.0 | 1 << weight as u8)
    }

    pub fn has(self, weight: Weight) -> bool {
        self.with(weight) == self
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }
}

/// The number of a word in its document, from 1, with a weight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position(pub(super) u16);

impl Position {
    /// All later words have this number, too.
    pub const LAST: u16 = (1 << 14) - 1;

    pub fn new(number: usize, weight: Weight) -> Position {
        Position(number.min(Position::LAST.into()) as u16 | (weight as u16) << 14)
    }

    #[inline]
    pub fn number(self) -> u16 {
        self.0 & Position::LAST
    }

    #[inline]
    pub fn weight(self) -> Weight {
        Weight::ALL[usize::from(self.0 >> 14)]
    }
}

/// One entry of a vector.
#[derive(Clone, Copy, Debug)]
pub struct Lexeme<'a> {
    text: &'a [u8],
    positions: &'a [[u8; 2]],
}

impl<'a> Lexeme<'a> {
    #[inline]
    pub fn bytes(self) -> &'a [u8] {
        self.text
    }

    pub fn text(self) -> &'a str {
        str::from_utf8(self.text).expect("vectors are valid")
    }

    /// The positions, ascending. A stripped lexeme has none.
    #[inline]
    pub fn positions(self) -> impl ExactSizeIterator<Item = Position> + Clone + 'a {
        (self.positions.iter()).map(|bytes| Position(u16::from_le_bytes(*bytes)))
    }

    #[inline]
    pub fn is_stripped(self) -> bool {
        self.positions.is_empty()
    }
}

/// A packed `tsvector`.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct TsVectorRef<'a>(&'a [u8]);

impl<'a> TsVectorRef<'a> {
    /// The bytes must have passed [`TsVectorRef::validate`], or the methods panic.
    pub(crate) fn from_valid(bytes: &'a [u8]) -> TsVectorRef<'a> {
        TsVectorRef(bytes)
    }

    pub(crate) fn validate(bytes: &[u8]) -> Result<(), &'static str> {
        let (vector, mut last, mut bytes_seen) = (TsVectorRef(bytes), &[][..], 0);
        let (directory, data) = vector.sections().ok_or("tsvector is cut short")?;
        for at in 0..directory.len() {
            let lexeme = vector.entry(at).ok_or("tsvector has a wrong offset")?;
            let numbers = lexeme.positions().map(Position::number);
            if !is_lexeme(lexeme.text) || crate::compare_bytes(lexeme.text, last).is_le() {
                return Err("tsvector has a wrong lexeme");
            }
            if numbers.len() > POSITIONS_MAX
                || ![0].into_iter().chain(numbers).is_sorted_by(|a, b| a < b)
            {
                return Err("tsvector has wrong positions");
            }
            bytes_seen += lexeme.text.len() + size_of_val(lexeme.positions);
            last = lexeme.text;
        }
        (bytes_seen == data.len())
            .then_some(())
            .ok_or("tsvector has unused bytes")
    }

    pub fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    #[inline]
    fn sections(self) -> Option<(&'a [[u8; 4]], &'a [u8])> {
        let (count, rest) = self.0.split_first_chunk()?;
        let (directory, data) = rest.split_at_checked(4 * u32::from_le_bytes(*count) as usize)?;
        Some((directory.as_chunks().0, data))
    }

    #[inline]
    fn entry(self, at: usize) -> Option<Lexeme<'a>> {
        let (directory, data) = self.sections()?;
        let (start, length) = place(*directory.get(at)?);
        let end = directory
            .get(at + 1)
            .map_or(data.len(), |next| place(*next).0);
        let (text, positions) = data.get(start..end)?.split_at_checked(length)?;
        let (positions, []) = positions.as_chunks() else {
            return None;
        };
        Some(Lexeme { text, positions })
    }

    /// The number of lexemes.
    pub fn len(self) -> usize {
        self.sections().expect("vectors are valid").0.len()
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    pub fn iter(self) -> impl Iterator<Item = Lexeme<'a>> + Clone {
        self.iter_from(0)
    }

    #[inline]
    fn iter_from(self, first: usize) -> impl Iterator<Item = Lexeme<'a>> + Clone {
        (first..).map_while(move |at| self.entry(at))
    }

    /// The lexemes from the first one that is not less than `text`.
    #[inline]
    pub fn seek(self, text: &[u8]) -> impl Iterator<Item = Lexeme<'a>> + use<'a> {
        let (directory, data) = self.sections().expect("vectors are valid");
        self.iter_from(directory.partition_point(|entry| {
            let (start, length) = place(*entry);
            data[start..start + length] < *text
        }))
    }

    /// Bytes that sort as PostgreSQL sorts vectors: by their size there, and then by their entries.
    pub fn order_key(self) -> Vec<u8> {
        let entries = self.iter().map(|of| (of.text.len(), of.positions.len()));
        let size = 4 * self.len() + entries.fold(0, postgres_size);
        let mut key = [size, self.len()]
            .map(|n| (n as u32).to_be_bytes())
            .concat();
        for lexeme in self.iter() {
            key.push(lexeme.is_stripped().into());
            key.extend(lexeme.text);
            key.push(0);
            key.extend((!(lexeme.positions.len() as u16)).to_be_bytes());
            key.extend((lexeme.positions()).flat_map(|at| (!at.0.rotate_left(2)).to_be_bytes()));
        }
        key
    }
}

/// The offset and the length in an entry of the directory.
#[inline]
fn place(entry: [u8; 4]) -> (usize, usize) {
    let entry = u32::from_le_bytes(entry) as usize;
    (entry >> LENGTH_BITS, entry & ((1 << LENGTH_BITS) - 1))
}

/// The size of PostgreSQL's form after one more lexeme of so many bytes and positions.
fn postgres_size(before: usize, (bytes, positions): (usize, usize)) -> usize {
    match positions {
        0 => before + bytes,
        _ => (before + bytes).next_multiple_of(2) + 2 + 2 * positions,
    }
}

impl Ord for TsVectorRef<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        match self == other {
            true => Ordering::Equal,
            false => self.order_key().cmp(&other.order_key()),
        }
    }
}

impl PartialOrd for TsVectorRef<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A `tsvector` that owns its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TsVector(Vec<u8>);

impl TsVector {
    /// The vector of lexemes in any order. Those that occur several times get all of their positions.
    ///
    /// # Errors
    /// As [`VectorBuilder::push`].
    pub fn from_unsorted<T: AsRef<str>>(
        mut lexemes: Vec<(T, Vec<Position>)>,
    ) -> Result<TsVector, SqlError> {
        lexemes.sort_unstable_by(|a, b| a.0.as_ref().cmp(b.0.as_ref()));
        let (mut vector, mut positions) = (VectorBuilder::default(), Vec::<Position>::new());
        for equal in lexemes.chunk_by(|a, b| a.0.as_ref() == b.0.as_ref()) {
            positions.clear();
            positions.extend(equal.iter().flat_map(|(_, positions)| positions));
            // Of equal numbers, the one with the greatest weight stays.
            positions.sort_unstable_by_key(|at| (at.number(), std::cmp::Reverse(at.weight())));
            vector.push(equal[0].0.as_ref(), positions.iter().copied())?;
        }
        Ok(vector.finish())
    }

    pub fn as_ref(&self) -> TsVectorRef<'_> {
        TsVectorRef(&self.0)
    }

    pub fn into_datum(self, arena: &RowArena) -> Datum<'_> {
        Datum::TsVector(TsVectorRef(arena.push_vec(self.0)))
    }
}

/// Packs lexemes that come in ascending order.
#[derive(Debug, Default)]
pub struct VectorBuilder {
    directory: Vec<[u8; 4]>,
    data: Vec<u8>,
    postgres_size: usize,
}

impl VectorBuilder {
    /// Appends a lexeme with its first [`POSITIONS_MAX`] ascending positions.
    ///
    /// # Errors
    /// 54000 if the lexeme or the vector is too long.
    ///
    /// # Panics
    /// If the lexeme is not greater than the one before it.
    pub fn push(
        &mut self,
        text: &str,
        positions: impl IntoIterator<Item = Position>,
    ) -> Result<(), SqlError> {
        check_lexeme(text)?;
        if let Some((start, length)) = self.directory.last().copied().map(place) {
            assert!(self.data[start..start + length] < *text.as_bytes());
        }
        let entry = self.data.len() << LENGTH_BITS | text.len();
        self.directory.push((entry as u32).to_le_bytes());
        self.data.extend(text.as_bytes());
        let (mut last, mut count) = (0, 0);
        for position in positions {
            if position.number() > last && count < POSITIONS_MAX {
                self.data.extend(position.0.to_le_bytes());
                (last, count) = (position.number(), count + 1);
            }
        }
        self.postgres_size = postgres_size(self.postgres_size, (text.len(), count));
        TsVector::check_size(self.postgres_size)
    }

    pub fn finish(self) -> TsVector {
        let count = (self.directory.len() as u32).to_le_bytes();
        TsVector([&count, self.directory.as_flattened(), &self.data].concat())
    }
}

impl TsVector {
    /// Refuses a vector whose lexemes and positions take at least so many bytes, if that is too much.
    ///
    /// # Errors
    /// 54000.
    pub fn check_size(bytes: usize) -> Result<(), SqlError> {
        (bytes <= VALUE_BYTES_MAX).then_some(()).ok_or_else(|| {
            too_large(format!(
                "string is too long for tsvector (max {VALUE_BYTES_MAX} bytes)"
            ))
        })
    }
}
