//! `RANGE BETWEEN x PRECEDING AND y FOLLOWING`: how far the frame of a row reaches from the row's
//! value.

use crate::scalar::eval::EvalCtx;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, Interval, Level, Numeric, RowArena, SqlError, SqlState, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    // frame_reach(value, offset, is_end, is_following, is_descending): the last value that is in
    // the frame, in the form that `window::comparable` gives values. NULL for NULL: its frame has
    // the other NULLs.
    FuncDef::null_aware("frame_reach", frame_reach)
        .nullable()
        .erring()
        .since(Level(1)),
    // The same of a timestamptz: days are as long as they are in the session's time zone.
    FuncDef::null_aware("frame_reach_timestamptz", frame_reach)
        .nullable()
        .erring()
        .since(Level(1))
        .by_session(),
];

fn frame_reach<'a>(
    ctx: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let (value, offset) = (a[0], a[1]);
    let [is_end, is_following, is_descending] = [2, 3, 4].map(|i| a[i].unwrap_bool());
    if offset.is_null() {
        let which = if is_end { "ending" } else { "starting" };
        let message = format!("frame {which} offset must not be null");
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    }
    if value.is_null() {
        return Ok(Datum::Null);
    }
    let is_added = is_following != is_descending;
    // Whether the frame has smaller values, not larger ones.
    let is_greatest = is_end != is_descending;
    Ok(match offset {
        Datum::Int16(_) | Datum::Int32(_) | Datum::Int64(_) => {
            let (value, offset) = (integer(value), integer(offset));
            check(offset < 0)?;
            let reach = value + if is_added { offset } else { -offset };
            Datum::Numeric(Numeric::from_i128(reach)?)
        }
        Datum::Float64(offset) => {
            let value = match value {
                Datum::Float32(value) => value.into(),
                value => value.unwrap_float64(),
            };
            check(offset.is_nan() || offset < 0.0)?;
            let reach = if is_added {
                value + offset
            } else {
                value - offset
            };
            // From one infinity to the other every number is reached.
            Datum::Float64(match (reach.is_nan() && !value.is_nan(), is_greatest) {
                (false, _) => reach,
                (true, true) => f64::INFINITY,
                (true, false) => f64::NEG_INFINITY,
            })
        }
        Datum::Numeric(_) | Datum::Decimal(_) => {
            let (value, offset) = (value.to_decimal(), offset.to_decimal());
            check(offset.is_nan() || offset.is_negative())?;
            let reach = if is_added {
                value.checked_add(&offset)?
            } else {
                value.checked_sub(&offset)?
            };
            match (reach.is_nan() && !value.is_nan(), is_greatest) {
                (false, _) => reach.to_datum(arena),
                (true, true) => Datum::Numeric(Numeric::INFINITY),
                (true, false) => Datum::Numeric(Numeric::NEG_INFINITY),
            }
        }
        offset => {
            let offset = offset.unwrap_interval();
            // For a time of day only the interval's time part counts, and the result does not wrap
            // at midnight.
            if let Datum::Time(value) = value {
                check(offset.micros < 0)?;
                let (value, offset) = (i128::from(value.0), i128::from(offset.micros));
                let reach = value + if is_added { offset } else { -offset };
                return Ok(Datum::Numeric(Numeric::from_i128(reach)?));
            }
            check(offset < Interval::ZERO)?;
            let offset = if is_added {
                offset
            } else {
                offset.checked_neg()?
            };
            match value {
                Datum::Date(value) => Datum::Timestamp(value.checked_add_interval(offset)?),
                Datum::Timestamp(value) => Datum::Timestamp(value.checked_add_interval(offset)?),
                Datum::Interval(value) => Datum::Interval(value.checked_add(offset)?),
                value => {
                    let value = value.unwrap_timestamptz();
                    Datum::TimestampTz(value.checked_add_interval_in(offset, ctx.zone())?)
                }
            }
        }
    })
}

fn check(is_invalid: bool) -> Result<(), SqlError> {
    if is_invalid {
        Err(SqlError::new(
            SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE,
            "invalid preceding or following size in window function",
        ))
    } else {
        Ok(())
    }
}

fn integer(value: Datum<'_>) -> i128 {
    match value {
        Datum::Int16(n) => n.into(),
        Datum::Int32(n) => n.into(),
        other => other.unwrap_int64().into(),
    }
}
