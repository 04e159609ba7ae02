//! Type modifiers: `numeric(p, s)`, `varchar(n)`, `char(n)`, `timestamp(p)`, `time(p)`,
//! `interval`'s. The modifier is that of the call's result type.

use crate::scalar::func::array::map_elements;
use crate::scalar::func::number::numeric::compact::without_large;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::format::{bits_fit, char_fit, name_fit, varchar_fit};
use repr::{Datum, Level, RowArena, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    // An explicit cast: text that is too long is cut.
    FuncDef::fallible("fit_typmod", |_, ty, a, arena| apply(a[0], ty, true, arena))
        .corrects("apply_typmod", Level(1)),
    // Assignment to a column: text that is too long is an error, unless all that is lost are
    // spaces.
    FuncDef::fallible("fit_typmod_assign", |_, ty, a, arena| {
        apply(a[0], ty, false, arena)
    })
    .corrects("apply_typmod_assign", Level(1)),
    // The same without numerics of more than 38 digits.
    FuncDef::fallible("apply_typmod", |_, ty, a, arena| {
        without_large(apply(a[0], ty, true, arena)?)
    }),
    FuncDef::fallible("apply_typmod_assign", |_, ty, a, arena| {
        without_large(apply(a[0], ty, false, arena)?)
    }),
];

fn apply<'a>(
    value: Datum<'a>,
    ty: &SqlType,
    explicit: bool,
    arena: &'a RowArena,
) -> EvalResult<'a> {
    Ok(match (ty, value) {
        (SqlType::Numeric(Some(typmod)), Datum::Numeric(_) | Datum::Decimal(_)) => {
            repr::numeric::fit_typmod(value, *typmod, arena)?
        }
        (SqlType::Varchar(length), Datum::String(s)) => {
            Datum::String(varchar_fit(s, *length, explicit)?)
        }
        (SqlType::Char(length), Datum::String(s)) => {
            Datum::String(char_fit(s, *length, explicit, arena)?)
        }
        (SqlType::Bit(_) | SqlType::VarBit(_), Datum::String(bits)) => {
            Datum::String(bits_fit(bits, ty, explicit, arena)?)
        }
        (SqlType::TimeTz(digits), Datum::TimeTz(t)) => Datum::TimeTz(t.fit(*digits)),
        (SqlType::Name, Datum::String(s)) => Datum::String(name_fit(s)),
        (SqlType::Timestamp(Some(digits)), Datum::Timestamp(t)) => {
            Datum::Timestamp(t.round_to_digits(*digits))
        }
        (SqlType::TimestampTz(Some(digits)), Datum::TimestampTz(t)) => {
            Datum::TimestampTz(t.round_to_digits(*digits))
        }
        (SqlType::TimeDigits(digits), Datum::Time(t)) => Datum::Time(t.round_to_digits(*digits)),
        (SqlType::IntervalOf(typmod), Datum::Interval(i)) => Datum::Interval(typmod.apply(i)),
        (SqlType::Array(element), Datum::Array(array)) => {
            map_elements(array, arena, |value| apply(value, element, explicit, arena))?
        }
        (_, other) => other,
    })
}
