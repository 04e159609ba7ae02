//! Integers bit by bit.

use super::eval::count;
use repr::{Datum, Diff, SqlError};

/// The fold of integers, which are all of one type, or NULL over none. The last argument of `step`
/// says whether the value occurs an odd number of times.
pub(super) fn fold<'a>(
    values: impl Iterator<Item = (Datum<'a>, Diff)>,
    step: impl Fn(i64, i64, bool) -> i64,
) -> Result<Datum<'a>, SqlError> {
    let mut folded = None;
    for (value, diff) in values {
        let odd = count(diff)? % 2 == 1;
        let bits = integer(value);
        folded = Some(match folded {
            None => (step(step(bits, bits, true), bits, odd), value),
            Some((all, _)) => (step(all, bits, odd), value),
        });
    }
    Ok(match folded {
        None => Datum::Null,
        // Signs are extended, so that narrowing loses nothing.
        Some((all, Datum::Int16(_))) => Datum::Int16(all as i16),
        Some((all, Datum::Int32(_))) => Datum::Int32(all as i32),
        Some((all, _)) => Datum::Int64(all),
    })
}

/// An integer of any width, or a boolean as 0 or 1.
#[inline]
pub(super) fn integer(value: Datum<'_>) -> i64 {
    match value {
        Datum::Bool(v) => v.into(),
        Datum::Int16(v) => v.into(),
        Datum::Int32(v) => v.into(),
        other => other.unwrap_int64(),
    }
}
