//! The keys of arrangements: bytes that sort in SQL order, with NULLs last.
//!
//! A key is the [`sort_key`] of each of its columns. If one of them cannot be decoded, the packed
//! columns and their length follow. So `1.0` and `1.00` are neighbours but different keys, and two
//! keys are equal exactly if their packed rows are.
//!
//! ```text
//! (7, 'a')    7 'a'
//! (7, 1.00)   7 1 | packed (7, 1.00) | length
//! ```
//!
//! Among keys with the same number of columns, none is a prefix of another. Workers own keys by the
//! hash of the packed row, so rows are encoded only after the exchange.

use crate::data::rows::Item;
use compact_bytes::CompactBytes;
use fault_injection::Bug;
use repr::{Row, RowPacker, RowRef};
use std::cmp::Ordering;

/// The last byte of a key whose packed columns have this many bytes or more. Their length is in the
/// four bytes before it.
const LONG: u8 = u8::MAX;

/// A borrowed key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRef<'a>(
    // Invariant: `KeyRef::encode` has written these bytes.
    &'a [u8],
);

/// An owned key. Short ones need no allocation.
#[derive(Clone)]
pub struct Key(CompactBytes);

impl<'a> KeyRef<'a> {
    /// Appends the key of these columns to `out`.
    #[inline(always)]
    pub fn encode(columns: RowRef<'_>, out: &'a mut Vec<u8>) -> KeyRef<'a> {
        let start = out.len();
        let mut is_decodable = true;
        columns.for_each_inline(
            #[inline(always)]
            |datum| {
                is_decodable &= sort_key::is_decodable(datum);
                sort_key::push_inline(&datum, out);
            },
        );
        if !is_decodable {
            std::hint::cold_path();
            let merged = Bug::KeyDropsNumericScale
                .is_active()
                .then(|| without_scales(columns));
            let columns = merged.as_ref().map_or(columns, Row::as_ref);
            out.extend_from_slice(columns.as_bytes());
            let length = u32::try_from(columns.byte_len()).expect("a row is smaller than 4 GiB");
            if length >= u32::from(LONG) {
                out.extend_from_slice(&length.to_le_bytes());
            }
            out.push(u8::try_from(length).unwrap_or(LONG));
        }
        KeyRef(&out[start..])
    }

    /// Replaces the contents of `packer` by the key's columns.
    #[inline]
    pub fn decode(self, packer: &mut RowPacker) -> RowRef<'_> {
        packer.clear();
        let mut rest = self.0;
        while !rest.is_empty() {
            let Some(after) = sort_key::unpack_first(rest, packer) else {
                packer.clear();
                packer.extend_row(self.packed_columns());
                break;
            };
            rest = after;
        }
        packer.as_row_ref()
    }

    /// Must be called only for a key with a column that cannot be decoded.
    fn packed_columns(self) -> RowRef<'a> {
        let (before, length) = match *self.0 {
            [ref before @ .., a, b, c, d, LONG] => (before, u32::from_le_bytes([a, b, c, d])),
            [ref before @ .., length] => (before, length.into()),
            [] => unreachable!("the key has a column"),
        };
        // SAFETY: `encode` copied these bytes from a row.
        unsafe { RowRef::from_bytes_unchecked(&before[before.len() - length as usize..]) }
    }

    #[inline]
    pub fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    #[cfg(test)]
    pub fn to_row(self) -> Row {
        self.decode(&mut RowPacker::new()).to_row()
    }
}

/// The planted bug `h90k`.
fn without_scales(columns: RowRef<'_>) -> Row {
    let (ty, arena) = (repr::SqlType::Numeric(None), repr::RowArena::new());
    Row::pack(columns.iter().map(|datum| datum.key_canonical(&ty, &arena)))
}

impl Key {
    /// The key of these columns. `scratch` is overwritten.
    #[inline]
    pub fn new(columns: RowRef<'_>, scratch: &mut Vec<u8>) -> Key {
        scratch.clear();
        Key::owned(KeyRef::encode(columns, scratch))
    }

    #[inline]
    pub fn as_ref(&self) -> KeyRef<'_> {
        KeyRef(self.0.as_slice())
    }
}

impl Item for Key {
    type Ref<'a> = KeyRef<'a>;

    #[inline(always)]
    fn bytes<'a>(key: Self::Ref<'a>) -> &'a [u8] {
        key.0
    }

    #[inline(always)]
    unsafe fn from_item_bytes(bytes: &[u8]) -> KeyRef<'_> {
        KeyRef(bytes)
    }

    #[inline]
    fn owned(key: KeyRef<'_>) -> Key {
        Key(CompactBytes::new(key.0))
    }

    #[inline]
    fn borrowed(&self) -> KeyRef<'_> {
        self.as_ref()
    }
}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Key) -> Ordering {
        self.as_ref().cmp(&other.as_ref())
    }
}

impl PartialOrd for Key {
    #[inline]
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    #[inline]
    fn eq(&self, other: &Key) -> bool {
        self.as_ref() == other.as_ref()
    }
}

impl Eq for Key {}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::Datum;
    use repr::Numeric;

    #[test]
    fn keys_keep_their_identity_and_sort_in_sql_order() {
        let numeric =
            |mantissa, scale| Datum::Numeric(Numeric::from_parts(mantissa, scale).unwrap());
        // Around the length from which a key ends in four more bytes.
        let texts: Vec<String> = (245..258).map(|length| "x".repeat(length)).collect();
        let mut datums = vec![Datum::Null, Datum::Int64(-1), Datum::String("\0\x01")];
        datums.extend([numeric(10, 1), numeric(100, 2), numeric(9, 1)]);
        datums.extend([0.0, -0.0, f64::NAN].map(Datum::Float64));
        datums.extend(texts.iter().map(|text| Datum::String(text)));
        let pairs = datums
            .iter()
            .flat_map(|a| datums.iter().map(move |b| [*a, *b]));
        let key_of = |pair| (Key::new(Row::pack(pair).as_ref(), &mut vec![]), pair);
        let mut keys: Vec<_> = pairs.map(key_of).collect();
        keys.sort_by(|a, b| a.0.cmp(&b.0));
        for (key, pair) in &keys {
            assert_eq!(key.as_ref().to_row(), Row::pack(pair));
        }
        for neighbours in keys.windows(2) {
            let [(a_key, a), (b_key, b)] = neighbours else {
                unreachable!()
            };
            assert!(a <= b, "{a:?} and {b:?}");
            assert!(!b_key.0.starts_with(&a_key.0), "{a:?} and {b:?}");
        }
    }

    #[cfg(debug_assertions)]
    #[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
    #[test]
    fn planted_merge_of_equal_keys_is_noticed() {
        let planted = fault_injection::switch();
        planted.choose(Some("h90k"));
        assert!(std::panic::catch_unwind(keys_keep_their_identity_and_sort_in_sql_order).is_err());
    }
}
