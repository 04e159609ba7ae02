//! Dates, times and timestamps from text: ISO 8601 and the many older forms that Postgres reads.
//!
//! Text is cut into fields by [`lexer`]; `reader` understands each in the light of those before it.

pub(super) mod clock;
pub(crate) mod lexer;
pub(super) mod number;
mod parts;
pub(super) mod reader;
mod time_only;
mod word;

use super::{FormatCtx, invalid_syntax};
use crate::time::{
    Date, PgTimestamp, Time, TimeError, TimeTz, TimeZone, UNIX_TO_PG_EPOCH_DAYS,
    UNIX_TO_PG_EPOCH_USECS, USECS_PER_HOUR, USECS_PER_MINUTE, USECS_PER_SEC,
};
use crate::{SqlError, SqlState};
use reader::Reader;

impl From<TimeError> for SqlError {
    fn from(error: TimeError) -> SqlError {
        let converted = SqlError::new(error.sqlstate(), error.to_string());
        match &error {
            TimeError::UnsupportedUnit { unit, ty } if *ty == "interval" && unit == "week" => {
                converted.with_detail("Months usually have fractional weeks.")
            }
            _ => converted,
        }
    }
}

/// Why text is no date or time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Problem {
    /// No such form.
    Syntax,
    /// A part is out of its range.
    FieldRange,
    /// A month or day is out of its range, perhaps because the order was misunderstood.
    DateOrder,
    /// An offset from UTC is too large.
    ZoneRange,
    /// A part of an interval is too large.
    IntervalRange,
    /// The parts of an interval are too large together.
    IntervalTotal,
    /// The name of a zone is unknown.
    UnknownZone(String),
    /// A zone cannot be used.
    Zone(TimeError),
}

impl Problem {
    pub(crate) fn into_error(self, ty: &str, text: &str) -> SqlError {
        let field_range = || {
            SqlError::new(
                SqlState::DATETIME_FIELD_OVERFLOW,
                format!("date/time field value out of range: \"{text}\""),
            )
        };
        match self {
            Problem::Syntax => invalid_syntax(SqlState::INVALID_DATETIME_FORMAT, ty, text),
            Problem::FieldRange => field_range(),
            Problem::DateOrder => {
                field_range().with_hint("Perhaps you need a different \"datestyle\" setting.")
            }
            Problem::ZoneRange => SqlError::new(
                SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE,
                format!("time zone displacement out of range: \"{text}\""),
            ),
            Problem::IntervalRange => SqlError::new(
                SqlState::INTERVAL_FIELD_OVERFLOW,
                format!("interval field value out of range: \"{text}\""),
            ),
            Problem::IntervalTotal => {
                SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range")
            }
            Problem::UnknownZone(zone) => SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("time zone \"{zone}\" not recognized"),
            ),
            Problem::Zone(error) => error.into(),
        }
    }
}

/// The parsed value of a text that must contain a date.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Reading {
    Moment(Moment),
    Epoch,
    Infinity,
    NegInfinity,
}

/// A date with its time; neither is known to be in range.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Moment {
    /// Days since 2000-01-01.
    days: i64,
    /// Microseconds since 2000-01-01, local time.
    local: i128,
    /// The zone in the text.
    zone: Option<TimeZone>,
}

/// The value of digits; `None` if there are others.
fn digits(text: &[u8]) -> Option<i32> {
    text.iter().try_fold(0, |value, byte| {
        let digit = byte.wrapping_sub(b'0');
        (digit <= 9).then(|| value * 10 + i32::from(digit))
    })
}

/// `YYYY-MM-DD`, by far the most common form.
#[inline(always)]
pub(crate) fn parse_iso_date(text: &[u8]) -> Option<Date> {
    let [y1, y2, y3, y4, b'-', m1, m2, b'-', d1, d2] = *text else {
        return None;
    };
    let year = digits(&[y1, y2, y3, y4]).filter(|year| *year > 0)?;
    Date::from_civil(year, digits(&[m1, m2])?, digits(&[d1, d2])?).ok()
}

/// `YYYY-MM-DD[ HH:MM:SS[.ffffff][+HH[:MM]]]`: the local time and the seconds east of UTC. Text
/// that does not look exactly like this, or is out of range, is left to the general parser.
pub fn parse_iso_moment(text: &str) -> Option<(PgTimestamp, Option<i32>)> {
    let (date, rest) = text.as_bytes().split_at_checked(10)?;
    let midnight = parse_iso_date(date)?.to_timestamp().ok()?;
    let [
        b' ' | b'T',
        h1,
        h2,
        b':',
        m1,
        m2,
        b':',
        s1,
        s2,
        ref rest @ ..,
    ] = *rest
    else {
        return rest.is_empty().then_some((midnight, None));
    };
    let (hour, minute, second) = (digits(&[h1, h2])?, digits(&[m1, m2])?, digits(&[s1, s2])?);
    if hour > 23 || minute > 59 || second > 59 {
        return None;
    }
    let (mut micros, mut zone) = (0, rest);
    if let [b'.', fraction @ ..] = rest {
        zone = fraction;
        // A seventh digit stays in `zone`, and is refused there.
        for unit in [100_000, 10_000, 1000, 100, 10, 1] {
            let [digit @ b'0'..=b'9', later @ ..] = zone else {
                break;
            };
            (micros, zone) = (micros + unit * i32::from(digit - b'0'), later);
        }
    }
    let offset = match *zone {
        [] => None,
        [b'Z'] => Some(0),
        [sign @ (b'+' | b'-'), h1, h2, ref rest @ ..] => {
            let minute = match *rest {
                [] => 0,
                [b':', m1, m2] => digits(&[m1, m2])?,
                _ => return None,
            };
            let hour = digits(&[h1, h2])?;
            if hour > 15 || minute > 59 {
                return None;
            }
            let secs = hour * 3600 + minute * 60;
            Some(if sign == b'-' { -secs } else { secs })
        }
        _ => return None,
    };
    let time = i64::from(hour) * USECS_PER_HOUR
        + i64::from(minute) * USECS_PER_MINUTE
        + i64::from(second) * USECS_PER_SEC
        + i64::from(micros);
    Some((PgTimestamp(midnight.0 + time), offset))
}

pub(super) fn parse_date(text: &str, ctx: &FormatCtx) -> Result<Date, SqlError> {
    if let Some(date) = parse_iso_date(text.as_bytes()) {
        return Ok(date);
    }
    let reading = Reader::new(text, ctx).and_then(Reader::moment);
    match reading.map_err(|problem| problem.into_error("date", text))? {
        Reading::Moment(moment) => Date::from_days(moment.days).map_err(|_| {
            SqlError::new(
                SqlState::DATETIME_FIELD_OVERFLOW,
                format!("date out of range: \"{text}\""),
            )
        }),
        Reading::Epoch => Ok(Date(-UNIX_TO_PG_EPOCH_DAYS)),
        Reading::Infinity => Ok(Date::INFINITY),
        Reading::NegInfinity => Ok(Date::NEG_INFINITY),
    }
}

pub(super) fn parse_time(text: &str, ctx: &FormatCtx) -> Result<Time, SqlError> {
    let micros = Reader::new(text, ctx).and_then(Reader::time);
    micros
        .map(Time)
        .map_err(|problem| problem.into_error("time", text))
}

pub(super) fn parse_timetz(text: &str, ctx: &FormatCtx) -> Result<TimeTz, SqlError> {
    let reading = Reader::new(text, ctx).and_then(Reader::time_with_offset);
    match reading.map_err(|problem| problem.into_error("time with time zone", text))? {
        (micros, Some(east)) => TimeTz::new(Time(micros), east),
        (micros, None) => TimeTz::today(Time(micros), &ctx.timezone, ctx.now),
    }
}

pub(super) fn parse_timestamp(text: &str, ctx: &FormatCtx) -> Result<PgTimestamp, SqlError> {
    parse_moment(text, ctx, "timestamp", |local, _| Ok(local))
}

pub(super) fn parse_timestamptz(text: &str, ctx: &FormatCtx) -> Result<PgTimestamp, SqlError> {
    parse_moment(text, ctx, "timestamp with time zone", |local, zone| {
        zone.unwrap_or(ctx.timezone).to_utc(local)
    })
}

/// Reads a date and time; `place` turns it into the type's idea of a moment, given the zone in the
/// text.
fn parse_moment(
    text: &str,
    ctx: &FormatCtx,
    ty: &str,
    place: impl Fn(PgTimestamp, Option<TimeZone>) -> Result<PgTimestamp, TimeError>,
) -> Result<PgTimestamp, SqlError> {
    let out_of_range = || {
        SqlError::new(
            SqlState::DATETIME_FIELD_OVERFLOW,
            format!("timestamp out of range: \"{text}\""),
        )
    };
    let (local, zone) = match parse_iso_moment(text) {
        Some((local, offset)) => (local, offset.map(TimeZone::Fixed)),
        None => {
            let reading = Reader::new(text, ctx).and_then(Reader::moment);
            match reading.map_err(|problem| problem.into_error(ty, text))? {
                Reading::Moment(moment) => {
                    let local = i64::try_from(moment.local).map_err(|_| out_of_range())?;
                    (PgTimestamp(local), moment.zone)
                }
                Reading::Epoch => return Ok(PgTimestamp(-UNIX_TO_PG_EPOCH_USECS)),
                Reading::Infinity => return Ok(PgTimestamp::INFINITY),
                Reading::NegInfinity => return Ok(PgTimestamp::NEG_INFINITY),
            }
        }
    };
    let placed = place(local, zone).map_err(|_| out_of_range())?;
    PgTimestamp::from_micros(placed.0).map_err(|_| out_of_range())
}

/// The zone of a timestamp that is given apart from it: an offset, whose sign is positive to the
/// east, or a name.
///
/// # Errors
/// No such zone.
pub fn parse_zone(text: &str, local: PgTimestamp) -> Result<TimeZone, SqlError> {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        let error = invalid_syntax(SqlState::INVALID_PARAMETER_VALUE, "numeric time zone", text);
        return Err(
            error.with_hint("Numeric time zones must have \"-\" or \"+\" as first character.")
        );
    }
    match number::offset(text) {
        Ok(east) => Ok(TimeZone::Fixed(east)),
        Err(Problem::ZoneRange) => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("numeric time zone \"{text}\" out of range"),
        )),
        Err(_) => Ok(TimeZone::parse_at_local(text, local)?),
    }
}
