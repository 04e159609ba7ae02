//! `time with time zone`.

use super::zone::offset_zone;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, Interval, Level, PgTimestamp, TimeTz, TimeZone};

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::strict("cast_timetz_to_time", |_, _, a, _| {
        Ok(Datum::Time(a[0].unwrap_timetz().time()))
    })
    .since(Level(2)),
    // cast_time_to_timetz(time, now())
    FuncDef::fallible("cast_time_to_timetz", |ctx, _, a, _| {
        TimeTz::today(
            a[0].unwrap_time(),
            ctx.zone(),
            Some(a[1].unwrap_timestamptz()),
        )
        .map(Datum::TimeTz)
    })
    .by_session()
    .since(Level(2)),
    FuncDef::fallible("cast_timestamptz_to_timetz", |ctx, _, a, _| {
        let (utc, zone) = (a[0].unwrap_timestamptz(), ctx.zone());
        if !utc.is_finite() {
            return Ok(Datum::Null);
        }
        TimeTz::new(zone.to_local(utc).time(), zone.offset_at_utc(utc)).map(Datum::TimeTz)
    })
    .nullable()
    .by_session()
    .since(Level(2)),
    FuncDef::strict("timetz_pl_interval", |_, _, a, _| {
        Ok(add(a[0].unwrap_timetz(), a[1].unwrap_interval()))
    })
    .since(Level(2)),
    FuncDef::fallible("timetz_mi_interval", |_, _, a, _| {
        Ok(add(
            a[0].unwrap_timetz(),
            a[1].unwrap_interval().checked_neg()?,
        ))
    })
    .since(Level(2)),
    FuncDef::fallible("datetimetz_timestamptz", |_, _, a, _| {
        let since_midnight = Interval::new(0, 0, a[1].unwrap_timetz().utc_micros());
        Ok(Datum::TimestampTz(
            a[0].unwrap_date().checked_add_interval(since_midnight)?,
        ))
    })
    .since(Level(2)),
    FuncDef::fallible("extract_timetz", |_, _, a, _| {
        Ok(Datum::Numeric(
            a[1].unwrap_timetz().extract(a[0].unwrap_str())?,
        ))
    })
    .since(Level(2)),
    FuncDef::fallible("timetz_part", |_, _, a, _| {
        let part = a[1].unwrap_timetz().extract(a[0].unwrap_str())?;
        Ok(Datum::Float64(part.to_f64()))
    })
    .since(Level(2)),
    // timetz_zone(zone, timetz [, now()])
    FuncDef::fallible("timetz_zone", |_, _, a, _| {
        let (name, now) = (
            a[0].unwrap_str(),
            a.get(2).map(|now| now.unwrap_timestamptz()),
        );
        let zone = match now {
            Some(now) => TimeZone::parse_at_utc(name, now)?,
            None => TimeZone::parse(name)?,
        };
        in_zone(a[1].unwrap_timetz(), zone, now)
    })
    .since(Level(2)),
    FuncDef::fallible("timetz_izone", |_, _, a, _| {
        in_zone(
            a[1].unwrap_timetz(),
            offset_zone(a[0].unwrap_interval())?,
            None,
        )
    })
    .since(Level(2)),
];

fn add<'a>(value: TimeTz, interval: Interval) -> Datum<'a> {
    Datum::TimeTz(value.with_time(value.time().wrapping_add_interval(interval)))
}

fn in_zone<'a>(value: TimeTz, zone: TimeZone, now: Option<PgTimestamp>) -> EvalResult<'a> {
    value.at_offset(zone.offset_now(now)?).map(Datum::TimeTz)
}
