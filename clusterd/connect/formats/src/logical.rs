//! Logical types: what a stored number or string means. Avro names some itself. Kafka Connect and
//! Debezium name theirs in the schemas of all formats.

use repr::format::parse_datum;
use repr::time::UNIX_TO_PG_EPOCH_DAYS;
use repr::{Date, Datum, FormatCtx, Interval, NumericTypmod, PgTimestamp, RowArena, SqlType, Time};

use crate::{Error, debezium, value};

/// Times from here on stand for infinity. Debezium's two values are a little short of the ends of
/// `i64` in microseconds.
const INFINITE_MICROS: i128 = 9_223_372_036_825_200_000;
/// Debezium adds the days between 1970 and 2000 to PostgreSQL's infinite dates, the ends of `i32`.
/// One sum overflows.
const INFINITE_DAYS: i32 = i32::MAX.wrapping_add(UNIX_TO_PG_EPOCH_DAYS);
const NEG_INFINITE_DAYS: i32 = i32::MIN + UNIX_TO_PG_EPOCH_DAYS;

/// Which logical types a table knows. That decides its columns, so it never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogicalTypeSet {
    /// The logical types of feature level 1.
    Basic,
    Full,
    /// The same for rows of MySQL, whose TIME is a duration.
    FullWithLongTimes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Logical {
    /// Digits in two's complement, with a scale and a precision. Without that the column is a plain
    /// `numeric`.
    Decimal(i16, Option<u16>),
    SmallInt,
    Date,
    Time(Unit),
    Timestamp(Unit),
    Duration(Unit),
    Uuid,
    Json,
    /// Text in the form of ISO 8601.
    Iso(Iso),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Millis,
    Micros,
    Nanos,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Iso {
    Date,
    Time,
    Timestamp,
    TimestampTz,
    Interval,
}

/// The physical type that stores a logical type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    Int32,
    Int64,
    String,
}

impl Logical {
    /// A type of Kafka Connect or Debezium, other than decimals.
    pub fn named(name: &str, storage: Storage, typing: LogicalTypeSet) -> Option<Logical> {
        use Storage::{Int32, Int64, String};
        let time = |unit| match typing {
            LogicalTypeSet::Basic | LogicalTypeSet::Full => Logical::Time(unit),
            LogicalTypeSet::FullWithLongTimes => Logical::Duration(unit),
        };
        Some(match (name, storage) {
            ("io.debezium.time.Date", Int32) => Logical::Date,
            ("io.debezium.time.Time", Int32) => time(Unit::Millis),
            ("io.debezium.time.MicroTime", Int64) => time(Unit::Micros),
            ("io.debezium.time.NanoTime", Int64) => time(Unit::Nanos),
            ("io.debezium.time.Timestamp", Int64) => Logical::Timestamp(Unit::Millis),
            ("io.debezium.time.MicroTimestamp", Int64) => Logical::Timestamp(Unit::Micros),
            ("io.debezium.time.NanoTimestamp", Int64) => Logical::Timestamp(Unit::Nanos),
            ("io.debezium.data.Uuid", String) => Logical::Uuid,
            ("io.debezium.data.Json", String) => Logical::Json,
            _ if typing == LogicalTypeSet::Basic => return None,
            ("io.debezium.time.MicroDuration", Int64) => Logical::Duration(Unit::Micros),
            ("io.debezium.time.NanoDuration", Int64) => Logical::Duration(Unit::Nanos),
            ("io.debezium.time.Interval", String) => Logical::Iso(Iso::Interval),
            ("io.debezium.time.ZonedTimestamp", String) => Logical::Iso(Iso::TimestampTz),
            ("io.debezium.time.IsoDate", String) => Logical::Iso(Iso::Date),
            ("io.debezium.time.IsoTime", String) => Logical::Iso(Iso::Time),
            ("io.debezium.time.IsoTimestamp", String) => Logical::Iso(Iso::Timestamp),
            ("org.apache.kafka.connect.data.Date", Int32) => Logical::Date,
            ("org.apache.kafka.connect.data.Time", Int32) => Logical::Time(Unit::Millis),
            ("org.apache.kafka.connect.data.Timestamp", Int64) => Logical::Timestamp(Unit::Millis),
            ("int8" | "int16", Int32) => Logical::SmallInt,
            _ => return None,
        })
    }

    pub fn sql_type(self) -> SqlType {
        match self {
            Logical::Decimal(scale, precision) => {
                SqlType::Numeric(precision.map(|precision| NumericTypmod { precision, scale }))
            }
            Logical::SmallInt => SqlType::Int16,
            Logical::Date | Logical::Iso(Iso::Date) => SqlType::Date,
            Logical::Time(_) | Logical::Iso(Iso::Time) => SqlType::Time,
            Logical::Timestamp(_) | Logical::Iso(Iso::Timestamp) => SqlType::Timestamp(None),
            Logical::Iso(Iso::TimestampTz) => SqlType::TimestampTz(None),
            Logical::Duration(_) | Logical::Iso(Iso::Interval) => SqlType::Interval,
            Logical::Uuid => SqlType::Uuid,
            Logical::Json => SqlType::Jsonb,
        }
    }

    /// The value of a type that is stored as a number.
    pub fn integer(self, value: i64) -> Result<Datum<'static>, Error> {
        let out_of_range = |what: &str| Error::new(format!("{what} is out of range"));
        Ok(match self {
            Logical::SmallInt => {
                Datum::Int16(value.try_into().map_err(|_| out_of_range("a smallint"))?)
            }
            Logical::Date => Datum::Date(match i32::try_from(value) {
                Ok(i32::MAX | INFINITE_DAYS) => Date::INFINITY,
                Ok(i32::MIN | NEG_INFINITE_DAYS) => Date::NEG_INFINITY,
                _ => Date::from_days(value.saturating_sub(UNIX_TO_PG_EPOCH_DAYS.into()))
                    .map_err(|_| out_of_range("a date"))?,
            }),
            Logical::Time(unit) => match i64::try_from(unit.micros(value)) {
                Ok(micros) if (0..=Time::MAX.0).contains(&micros) => Datum::Time(Time(micros)),
                _ => {
                    return Err(out_of_range("a time").with_hint(
                        "A new table with ENVELOPE DEBEZIUM reads the TIME of MySQL as interval.",
                    ));
                }
            },
            Logical::Timestamp(unit) => match unit.micros(value) {
                INFINITE_MICROS.. => Datum::Timestamp(PgTimestamp::INFINITY),
                micros if micros <= -INFINITE_MICROS => Datum::Timestamp(PgTimestamp::NEG_INFINITY),
                micros => value::timestamp(micros)?,
            },
            Logical::Duration(unit) => {
                let micros = i64::try_from(unit.micros(value));
                let micros = micros.map_err(|_| out_of_range("a duration"))?;
                Datum::Interval(Interval::new(0, 0, micros))
            }
            Logical::Decimal(..) | Logical::Uuid | Logical::Json | Logical::Iso(_) => {
                return Err(self.misfit("a number"));
            }
        })
    }

    /// The value of a type that is stored as a string.
    pub fn text<'a>(self, text: &'a str, arena: &'a RowArena) -> Result<Datum<'a>, Error> {
        let parse = |text| parse_datum(&self.sql_type(), text, &FormatCtx::default(), arena);
        let datum = match self {
            Logical::Json => value::json(text.as_bytes(), arena),
            Logical::Uuid | Logical::Iso(Iso::Interval) => parse(text).map_err(Error::from),
            Logical::Iso(Iso::Time) => parse(text.trim_end_matches('Z')).map_err(Error::from),
            Logical::Iso(Iso::Date) => {
                parse(with_era(text.trim_end_matches('Z'), arena)).map_err(Error::from)
            }
            Logical::Iso(Iso::Timestamp | Iso::TimestampTz) => {
                parse(with_era(text, arena)).map_err(Error::from)
            }
            Logical::Decimal(..)
            | Logical::SmallInt
            | Logical::Date
            | Logical::Time(_)
            | Logical::Timestamp(_)
            | Logical::Duration(_) => Err(self.misfit("a string")),
        };
        datum.map_err(|error| debezium::refuse_placeholder(text).err().unwrap_or(error))
    }

    fn misfit(self, stored: &str) -> Error {
        let ty = self.sql_type().pg_name();
        Error::new(format!("{stored} cannot be read as {ty}"))
    }
}

impl Unit {
    fn micros(self, value: i64) -> i128 {
        let value = i128::from(value);
        match self {
            Unit::Millis => value * 1000,
            Unit::Micros => value,
            Unit::Nanos => value.div_euclid(1000),
        }
    }
}

/// Writes the year of a date as SQL does. ISO 8601 gives long years a sign, and calls 1 BC the year
/// zero.
fn with_era<'a>(text: &'a str, arena: &'a RowArena) -> &'a str {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let parts = unsigned.split_once('-');
    let Some((Ok(year), rest)) = parts.map(|(year, rest)| (year.parse::<u32>(), rest)) else {
        return text;
    };
    if text.starts_with('-') || year == 0 {
        arena.push_string(format!("{:04}-{rest} BC", u64::from(year) + 1))
    } else {
        unsigned
    }
}
