//! `to_date(text, template)` and `to_timestamp(text, template)`.
//!
//! [`reader`] takes the fields that the template names from the text; [`fields`] makes a date and a
//! time of them.

mod fields;
mod level_1;
mod reader;

use crate::scalar::eval::EvalCtx;
use crate::scalar::func::{EvalResult, FuncDef};
use fields::Moment;
use repr::{Datum, Level, PgTimestamp, RowArena, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("date_by_template", to_date).corrects("to_date", Level(2)),
    FuncDef::fallible("timestamptz_by_template", to_timestamp)
        .by_session()
        .corrects("to_timestamp", Level(2)),
    FuncDef::fallible("to_date", level_1::to_date),
    FuncDef::fallible("to_timestamp", level_1::to_timestamp).by_session(),
];

fn to_date<'a>(_: &EvalCtx, _: &SqlType, a: &[Datum<'a>], _: &'a RowArena) -> EvalResult<'a> {
    let text = a[0].unwrap_str();
    let fields = reader::read(text, a[1].unwrap_str())?;
    Ok(Datum::Date(fields.moment(text)?.date))
}

fn to_timestamp<'a>(
    ctx: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    _: &'a RowArena,
) -> EvalResult<'a> {
    let text = a[0].unwrap_str();
    let fields = reader::read(text, a[1].unwrap_str())?;
    let Moment { date, time, zone } = fields.moment(text)?;
    let local = PgTimestamp::from_date_time(date, time)?;
    let utc = zone.unwrap_or(*ctx.zone()).to_utc(local)?;
    let rounded = utc.round_to_digits(fields.fraction_digits.unwrap_or(6));
    Ok(Datum::TimestampTz(PgTimestamp::from_micros(rounded.0)?))
}
