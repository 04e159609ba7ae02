//! Dates and times that `datetime()` makes of strings.

use super::run::Failure;
use repr::format::{FormatCtx, parse_datum, to_text};
use repr::{Datum, PgTimestamp, RowArena, SqlError, SqlState, SqlType};
use std::cmp::Ordering;

/// A date, a time or a timestamp; one with a time zone keeps its offset in seconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    value: Datum<'static>,
    offset: i32,
}

/// Reads fields as PostgreSQL's templates do: with spaces before them and fewer digits than usual.
struct Fields<'t>(&'t str);

/// A date as it is written for [`parse_datum`], a time likewise, and an offset in seconds.
type Parts = (Option<String>, Option<String>, Option<i32>);

impl<'t> Fields<'t> {
    /// Reads up to `digits` digits after spaces.
    fn number(&mut self, digits: usize) -> Option<&'t str> {
        let text = self.0.trim_ascii_start();
        let length = text.bytes().take(digits).take_while(u8::is_ascii_digit);
        let (number, rest) = text.split_at(length.count());
        self.0 = rest;
        (!number.is_empty()).then_some(number)
    }

    fn below(&mut self, limit: i32) -> Option<i32> {
        let number = self.number(2)?.parse().ok();
        number.filter(|number| *number < limit)
    }

    /// Whether the text goes on with this.
    fn next(&mut self, c: char) -> bool {
        match self.0.strip_prefix(c) {
            Some(rest) => {
                self.0 = rest;
                true
            }
            None => false,
        }
    }

    fn date(&mut self) -> Option<String> {
        let year = self.number(7)?;
        let month = self.next('-').then(|| self.number(2))??;
        let day = self.next('-').then(|| self.number(2))??;
        Some(format!("{year:0>4}-{month:0>2}-{day:0>2}"))
    }

    fn time(&mut self) -> Option<String> {
        // 24:00:00 and leap seconds are no times here.
        let hour = self.below(24)?;
        let minute = self.next(':').then(|| self.below(60))??;
        let second = self.next(':').then(|| self.below(60))??;
        let fraction = if self.next('.') { self.number(6)? } else { "0" };
        Some(format!("{hour:02}:{minute:02}:{second:02}.{fraction}"))
    }

    /// The offset at the end of a time; none if the text ends before it.
    fn offset(&mut self) -> Option<Option<i32>> {
        self.0 = self.0.trim_ascii_start();
        if self.0.is_empty() {
            return Some(None);
        }
        let west = self.next('-');
        if !west {
            self.next('+');
        }
        let hours = self.below(16)?;
        let minutes = if self.next(':') { self.below(60)? } else { 0 };
        let seconds = hours * 3600 + minutes * 60;
        Some(Some(if west { -seconds } else { seconds }))
    }

    fn end<T>(&self, value: T) -> Option<T> {
        self.0.trim_ascii_start().is_empty().then_some(value)
    }

    fn all(text: &str) -> Option<Parts> {
        let mut fields = Fields(text);
        let Some(date) = fields.date() else {
            let mut fields = Fields(text);
            let parts = (None, Some(fields.time()?), fields.offset()?);
            return fields.end(parts);
        };
        if fields.0.trim_ascii_start().is_empty() {
            return Some((Some(date), None, None));
        }
        if !fields.next('T') && !fields.0.starts_with(|c: char| c.is_ascii_whitespace()) {
            return None;
        }
        let parts = (Some(date), Some(fields.time()?), fields.offset()?);
        fields.end(parts)
    }
}

impl Moment {
    /// Reads a text in one of ISO's forms.
    pub fn parse(text: &str) -> Result<Moment, Failure> {
        let unknown = || {
            Failure::path(
                SqlState::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
                format!("datetime format is not recognized: \"{text}\""),
            )
            .with_hint("Use a datetime template argument to specify the input data format.")
        };
        let (ty, text, offset) = match Fields::all(text).ok_or_else(unknown)? {
            (Some(date), None, _) => (SqlType::Date, date, None),
            (None, Some(_), Some(_)) => {
                let message = "type time with time zone is not supported";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).into());
            }
            (None, time, _) => (SqlType::Time, time.unwrap_or_default(), None),
            (Some(date), Some(time), offset) => {
                (SqlType::Timestamp(None), format!("{date} {time}"), offset)
            }
        };
        let arena = RowArena::new();
        let value = match parse_datum(&ty, &text, &FormatCtx::default(), &arena) {
            Ok(Datum::Date(v)) => Datum::Date(v),
            Ok(Datum::Time(v)) => Datum::Time(v),
            Ok(Datum::Timestamp(PgTimestamp(micros))) => match offset {
                Some(offset) => {
                    let utc = micros - i64::from(offset) * 1_000_000;
                    Datum::TimestampTz(PgTimestamp(utc))
                }
                None => Datum::Timestamp(PgTimestamp(micros)),
            },
            Ok(_) | Err(_) => return Err(unknown()),
        };
        Ok(Moment {
            value,
            offset: offset.unwrap_or(0),
        })
    }

    /// The result of `type()`.
    pub fn type_name(self) -> &'static str {
        match self.value {
            Datum::Date(_) => "date",
            Datum::Time(_) => "time without time zone",
            Datum::Timestamp(_) => "timestamp without time zone",
            _ => "timestamp with time zone",
        }
    }

    /// The text that stands for it in JSON.
    pub fn text(self) -> String {
        let format = FormatCtx::default();
        match self.value {
            Datum::Date(_) => to_text(&SqlType::Date, self.value, &format),
            Datum::Time(_) => to_text(&SqlType::Time, self.value, &format),
            Datum::TimestampTz(PgTimestamp(micros)) => {
                let local = micros + i64::from(self.offset) * 1_000_000;
                let local = Datum::Timestamp(PgTimestamp(local));
                let text = to_text(&SqlType::Timestamp(None), local, &format);
                let sign = if self.offset < 0 { '-' } else { '+' };
                let minutes = self.offset.abs() / 60;
                let (hours, minutes) = (minutes / 60, minutes % 60);
                format!(
                    "{}{sign}{hours:02}:{minutes:02}",
                    text.replacen(' ', "T", 1)
                )
            }
            timestamp => {
                to_text(&SqlType::Timestamp(None), timestamp, &format).replacen(' ', "T", 1)
            }
        }
    }

    /// The order of two of them; none if they are of kinds that cannot be compared.
    pub fn compare(self, other: Moment) -> Result<Option<Ordering>, Failure> {
        let without_zone = |value: Datum<'static>| match value {
            // Later than every timestamp.
            Datum::Date(date) => Some(date.to_timestamp().unwrap_or(PgTimestamp::INFINITY)),
            Datum::Timestamp(at) => Some(at),
            _ => None,
        };
        Ok(match (self.value, other.value) {
            (Datum::Date(l), Datum::Date(r)) => Some(l.cmp(&r)),
            (Datum::Time(l), Datum::Time(r)) => Some(l.cmp(&r)),
            (Datum::Time(_), _) | (_, Datum::Time(_)) => None,
            (Datum::TimestampTz(l), Datum::TimestampTz(r)) => Some(l.cmp(&r)),
            (Datum::TimestampTz(_), _) | (_, Datum::TimestampTz(_)) => {
                let short = |moment: Moment| match moment.value {
                    Datum::Date(_) => "date",
                    Datum::Timestamp(_) => "timestamp",
                    _ => "timestamptz",
                };
                let (from, to) = match self.value {
                    Datum::TimestampTz(_) => (other, self),
                    _ => (self, other),
                };
                let message = format!(
                    "cannot convert value from {} to {} without time zone usage",
                    short(from),
                    short(to)
                );
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_hint("Use *_tz() function for time zone support.")
                    .into());
            }
            (l, r) => match (without_zone(l), without_zone(r)) {
                (Some(l), Some(r)) => Some(l.cmp(&r)),
                (_, _) => None,
            },
        })
    }
}
