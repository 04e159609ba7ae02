//! Values of enum types.
//!
//! PostgreSQL stores the number of a label and looks its place in the order up. Here a value has
//! two parts: a *key*, by which values are compared, and the label. So rows are compared, sorted
//! and shown without the catalog. A label that is added between others gets a key between theirs,
//! and no row changes. Keys are fractions: there is always another one between two.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::arena::RowArena;

/// PostgreSQL's NAMEDATALEN - 1.
pub const LABEL_BYTES_MAX: usize = 63;

/// Keys grow by a byte with about eight labels that are added at the same place.
const KEY_BYTES_MAX: usize = 128;

/// A borrowed value of an enum type. It is ordered by its key.
#[derive(Clone, Copy)]
pub struct EnumRef<'a> {
    // The length of the key in one byte, the key, the label. Invariant: `validate` accepts them.
    bytes: &'a [u8],
}

impl<'a> EnumRef<'a> {
    /// # Safety
    /// The bytes must be those of a value.
    pub(crate) unsafe fn from_bytes_unchecked(bytes: &'a [u8]) -> EnumRef<'a> {
        EnumRef { bytes }
    }

    pub(crate) fn as_bytes(self) -> &'a [u8] {
        self.bytes
    }

    #[inline]
    fn parts(self) -> (&'a [u8], &'a [u8]) {
        self.bytes[1..].split_at(usize::from(self.bytes[0]))
    }

    /// The value's sort key.
    #[inline]
    pub fn key(self) -> &'a [u8] {
        self.parts().0
    }

    /// The text of the value.
    pub fn label(self) -> &'a str {
        // SAFETY: the invariant of `bytes` includes that labels are UTF-8.
        unsafe { std::str::from_utf8_unchecked(self.parts().1) }
    }

    /// The same value in the arena.
    pub(crate) fn copied(self, arena: &RowArena) -> EnumRef<'_> {
        EnumRef {
            bytes: arena.push_bytes(self.bytes),
        }
    }
}

/// Checks bytes that came from outside.
pub(crate) fn validate(bytes: &[u8]) -> Result<(), &'static str> {
    let Some((length, rest)) = bytes.split_first() else {
        return Err("enum value is empty");
    };
    let Some((key, label)) = rest.split_at_checked(usize::from(*length)) else {
        return Err("enum key is cut short");
    };
    if key.len() > KEY_BYTES_MAX || key.last().is_none_or(|last| *last == 0) {
        return Err("enum key is malformed");
    }
    if label.len() > LABEL_BYTES_MAX || std::str::from_utf8(label).is_err() {
        return Err("enum label is malformed");
    }
    Ok(())
}

impl PartialEq for EnumRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for EnumRef<'_> {}

impl PartialOrd for EnumRef<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for EnumRef<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(other.key())
    }
}

impl Hash for EnumRef<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key().hash(state);
    }
}

impl fmt::Debug for EnumRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.label())
    }
}

/// A value of an enum type, as the type keeps it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<u8>", into = "Vec<u8>")]
pub struct EnumValue(Vec<u8>);

impl EnumValue {
    /// The value with this key. Labels that are too long are the caller's to refuse.
    ///
    /// # Panics
    /// If the label is longer than [`LABEL_BYTES_MAX`].
    pub fn new(key: &EnumKey, label: &str) -> EnumValue {
        let EnumKey(key) = key;
        let length = u8::try_from(key.len()).expect("keys are short");
        let mut bytes = Vec::with_capacity(1 + key.len() + label.len());
        bytes.push(length);
        bytes.extend_from_slice(key);
        bytes.extend_from_slice(label.as_bytes());
        assert_eq!(validate(&bytes), Ok(()), "{label}");
        EnumValue(bytes)
    }

    pub fn get(&self) -> EnumRef<'_> {
        EnumRef { bytes: &self.0 }
    }

    pub fn key(&self) -> EnumKey {
        EnumKey(self.get().key().to_vec())
    }
}

impl TryFrom<Vec<u8>> for EnumValue {
    type Error = &'static str;

    fn try_from(bytes: Vec<u8>) -> Result<EnumValue, &'static str> {
        validate(&bytes)?;
        Ok(EnumValue(bytes))
    }
}

impl From<EnumValue> for Vec<u8> {
    fn from(value: EnumValue) -> Vec<u8> {
        value.0
    }
}

impl fmt::Debug for EnumValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.get().fmt(f)
    }
}

/// The place of a label in the order: the digits of a fraction to the base 256, the last of which
/// is not 0.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EnumKey(Vec<u8>);

/// Values of a digit in the keys of labels that follow each other.
const DIGITS: usize = 255;

impl EnumKey {
    /// The key of the label with this number in a new type; `None` if there are too many.
    pub fn numbered(number: usize) -> Option<EnumKey> {
        let digit = |n: usize| u8::try_from(n + 1).ok();
        Some(EnumKey(vec![
            digit(number / DIGITS)?,
            digit(number % DIGITS)?,
        ]))
    }

    /// A key after all others.
    pub fn after(last: &EnumKey) -> Option<EnumKey> {
        let digit = |at: usize| usize::from(last.0.get(at).copied().unwrap_or(0).max(1)) - 1;
        let next = EnumKey::numbered(digit(0) * DIGITS + digit(1) + 1);
        next.or_else(|| EnumKey::between(Some(last), None))
    }

    /// A key between two; `None` if it would be too long.
    pub fn between(lower: Option<&EnumKey>, upper: Option<&EnumKey>) -> Option<EnumKey> {
        let digit = |key: Option<&EnumKey>, at: usize| {
            let digit = key.and_then(|EnumKey(digits)| digits.get(at));
            digit.copied().map_or(0, u16::from)
        };
        // Once a digit is less than that of the upper key, the next ones may be any.
        let (mut key, mut below) = (vec![], upper.is_none());
        for at in 0..KEY_BYTES_MAX {
            let from = digit(lower, at);
            let to = if below { 256 } else { digit(upper, at) };
            let middle = (from + to.max(from)) / 2;
            key.push(u8::try_from(middle).ok()?);
            if middle > from {
                return Some(EnumKey(key));
            }
            below |= from < to;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(digits: &[u8]) -> EnumKey {
        EnumKey(digits.to_vec())
    }

    type Limit = Option<&'static [u8]>;

    #[test]
    fn there_is_a_key_between_any_two() {
        let cases: [(Limit, Limit); 8] = [
            (None, Some(&[1, 1])),
            (None, Some(&[0, 1])),
            (Some(&[1, 1]), Some(&[1, 2])),
            (Some(&[1, 255]), Some(&[2, 1])),
            (Some(&[1]), Some(&[1, 1])),
            (Some(&[1, 255, 255]), Some(&[2])),
            (Some(&[255, 255]), None),
            (Some(&[7, 9]), Some(&[200])),
        ];
        for (lower, upper) in cases {
            let (lower, upper) = (lower.map(key), upper.map(key));
            let found = EnumKey::between(lower.as_ref(), upper.as_ref()).unwrap();
            assert!(found.0.last() != Some(&0), "{found:?}");
            assert!(lower.as_ref().is_none_or(|l| *l < found), "{found:?}");
            assert!(upper.as_ref().is_none_or(|u| found < *u), "{found:?}");
        }
    }

    #[test]
    fn hundreds_of_labels_fit_at_one_place() {
        let (lower, mut upper) = (key(&[1, 1]), key(&[1, 2]));
        for _ in 0..500 {
            let next = EnumKey::between(Some(&lower), Some(&upper)).unwrap();
            assert!(lower < next && next < upper);
            upper = next;
        }
        let mut last = EnumKey::numbered(0).unwrap();
        for _ in 0..1000 {
            let next = EnumKey::after(&last).unwrap();
            assert!(last < next && next.0.len() == 2);
            last = next;
        }
        assert_eq!(EnumKey::numbered(DIGITS * DIGITS), None);
        let greatest = EnumKey::numbered(DIGITS * DIGITS - 1).unwrap();
        assert!(greatest < EnumKey::after(&greatest).unwrap());
    }

    #[test]
    fn values_are_ordered_by_their_keys_and_malformed_ones_refused() {
        let value = |number, label| EnumValue::new(&EnumKey::numbered(number).unwrap(), label);
        let (low, high) = (value(0, "z"), value(1, "a"));
        assert!(low.get() < high.get());
        assert_eq!((low.get().label(), high.get().label()), ("z", "a"));
        for bad in [&b""[..], b"\x02a", b"\x01\x00a", b"\x00a", b"\x01\x01\xff"] {
            assert!(EnumValue::try_from(bad.to_vec()).is_err(), "{bad:?}");
        }
    }
}
