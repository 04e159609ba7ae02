//! `(start, end) OVERLAPS (start, end)` of dates and times.

use crate::scalar::func::{EvalResult, FuncDef};
use repr::Datum;

pub(crate) static TABLE: &[FuncDef] =
    &[FuncDef::null_aware("overlaps", |_, _, a, _| overlaps(a)).nullable()];

/// A period in order: its start, and its end unless that is not known. `None` if nothing is known.
fn period<'a>(a: Datum<'a>, b: Datum<'a>) -> Option<(Datum<'a>, Datum<'a>)> {
    match (a.is_null(), b.is_null()) {
        (true, true) => None,
        (true, false) => Some((b, Datum::Null)),
        (false, false) if a > b => Some((b, a)),
        (false, _) => Some((a, b)),
    }
}

fn overlaps<'a>(a: &[Datum<'a>]) -> EvalResult<'a> {
    let (Some(one), Some(other)) = (period(a[0], a[1]), period(a[2], a[3])) else {
        return Ok(Datum::Null);
    };
    if one.0 == other.0 {
        let known = !one.1.is_null() && !other.1.is_null();
        return Ok(if known { Datum::TRUE } else { Datum::Null });
    }
    let (first, second) = if one.0 < other.0 {
        (one, other)
    } else {
        (other, one)
    };
    Ok(if first.1.is_null() {
        Datum::Null
    } else if second.0 < first.1 {
        Datum::TRUE
    } else if second.1.is_null() {
        Datum::Null
    } else {
        Datum::FALSE
    })
}
