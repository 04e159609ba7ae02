//! `AT TIME ZONE`.

use crate::scalar::eval::EvalCtx;
use crate::scalar::func::FuncDef;
use repr::level_0::parse_zone;
use repr::time::{TimeZone, USECS_PER_SEC};
use repr::{Datum, Interval, Level, SqlError, SqlState};

pub(crate) static TABLE: &[FuncDef] = &[
    // The TimeZone setting, for functions that return rows: settings bind to scalar functions only.
    FuncDef::strict("session_time_zone", |ctx, _, _, arena| {
        Ok(Datum::String(arena.push_string(ctx.zone().encode())))
    })
    .by_session(),
    // timezone(zone, timestamp): that local time as a moment.
    FuncDef::fallible("timestamp_at_zone", |_, _, a, _| {
        let local = a[1].unwrap_timestamp();
        Ok(Datum::TimestampTz(if local.is_finite() {
            TimeZone::parse_at_local(a[0].unwrap_str(), local)?.to_utc(local)?
        } else {
            local
        }))
    })
    .corrects("timestamp_zone", Level(1)),
    // timezone(zone, timestamptz): the moment in local time.
    FuncDef::fallible("timestamptz_at_zone", |_, _, a, _| {
        let utc = a[1].unwrap_timestamptz();
        Ok(Datum::Timestamp(if utc.is_finite() {
            TimeZone::parse_at_utc(a[0].unwrap_str(), utc)?.to_local(utc)
        } else {
            utc
        }))
    })
    .corrects("timestamptz_zone", Level(1)),
    FuncDef::fallible("timestamp_izone", |_, _, a, _| {
        Ok(Datum::TimestampTz(
            offset_zone(a[0].unwrap_interval())?.to_utc(a[1].unwrap_timestamp())?,
        ))
    }),
    FuncDef::fallible("timestamptz_izone", |_, _, a, _| {
        Ok(Datum::Timestamp(
            offset_zone(a[0].unwrap_interval())?.to_local(a[1].unwrap_timestamptz()),
        ))
    }),
    FuncDef::fallible("timestamp_zone", |_, _, a, _| {
        Ok(Datum::TimestampTz(
            parse_zone(a[0].unwrap_str())?.to_utc(a[1].unwrap_timestamp())?,
        ))
    }),
    FuncDef::fallible("timestamptz_zone", |_, _, a, _| {
        Ok(Datum::Timestamp(
            parse_zone(a[0].unwrap_str())?.to_local(a[1].unwrap_timestamptz()),
        ))
    }),
];

/// The zone with this offset from UTC, positive to the east.
pub(super) fn offset_zone(offset: Interval) -> Result<TimeZone, SqlError> {
    let invalid = || {
        let mut text = String::new();
        EvalCtx::default().write_text(Datum::Interval(offset), &mut text);
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("interval time zone \"{text}\" must not include months or days"),
        )
    };
    if offset.months != 0 || offset.days != 0 {
        return Err(invalid());
    }
    let seconds = i32::try_from(offset.micros / USECS_PER_SEC).map_err(|_| invalid())?;
    TimeZone::from_offset_secs(seconds).ok_or_else(invalid)
}
