//! The Avro types without parts: how they are stored, what they mean, and which datums they give.

use repr::format::parse_datum;
use repr::numeric::fit_typmod;
use repr::time::UNIX_TO_PG_EPOCH_DAYS;
use repr::{Date, Datum, FormatCtx, NumericTypmod, PgTimestamp, RowArena, SqlType, Time, Uuid};
use serde_json::Value as Json;

use crate::Error;
use crate::value;
use crate::wire::Input;

/// The most digits of a `numeric(p, s)`.
const PRECISION_MAX: u64 = 1000;
/// Microseconds from here on stand for infinity. Debezium's two values are a little short of the ends of `i64`.
const INFINITE_MICROS: i64 = 9_223_372_036_825_200_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leaf {
    pub physical: Physical,
    logical: Logical,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Physical {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Fixed(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Logical {
    None,
    Decimal(NumericTypmod),
    Date,
    Time(Unit),
    Timestamp(Unit),
    Uuid,
    Json,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    Millis,
    Micros,
    Nanos,
}

/// How a writer's leaf is read as a reader's.
#[derive(Clone, Copy)]
pub(super) struct Conversion {
    from: Physical,
    /// What the stored value means.
    meaning: Logical,
    to: Leaf,
}

/// A value as it is stored.
pub(super) enum Stored<'a> {
    Boolean(bool),
    Integer(i64),
    Float(f32),
    Double(f64),
    Bytes(&'a [u8]),
}

impl Physical {
    pub fn named(name: &str) -> Option<Physical> {
        Some(match name {
            "boolean" => Physical::Boolean,
            "int" => Physical::Int,
            "long" => Physical::Long,
            "float" => Physical::Float,
            "double" => Physical::Double,
            "bytes" => Physical::Bytes,
            "string" => Physical::String,
            _ => return None,
        })
    }

    pub fn read<'a>(self, input: &mut Input<'a>) -> Result<Stored<'a>, Error> {
        Ok(match self {
            Physical::Boolean => match input.fixed()? {
                [byte @ (0 | 1)] => Stored::Boolean(byte == 1),
                [_] => return Err(Error::new("a boolean is neither 0 nor 1")),
            },
            Physical::Int => match i32::try_from(input.zigzag()?) {
                Ok(value) => Stored::Integer(value.into()),
                Err(_) => return Err(Error::new("an int has more than 32 bits")),
            },
            Physical::Long => Stored::Integer(input.zigzag()?),
            Physical::Float => Stored::Float(f32::from_le_bytes(input.fixed()?)),
            Physical::Double => Stored::Double(f64::from_le_bytes(input.fixed()?)),
            Physical::Bytes | Physical::String => Stored::Bytes(read_bytes(input)?),
            Physical::Fixed(size) => Stored::Bytes(input.take(size)?),
        })
    }
}

pub(super) fn read_bytes<'a>(input: &mut Input<'a>) -> Result<&'a [u8], Error> {
    let length = u64::try_from(input.zigzag()?).map_err(|_| Error::new("a length is negative"))?;
    input.take(length)
}

impl Leaf {
    /// A logical type that is unknown or not valid is ignored, as the specification demands.
    pub fn new(physical: Physical, json: &Json) -> Result<Leaf, Error> {
        use Physical::{Bytes, Fixed, Int, Long, String};
        let name = json["logicalType"].as_str();
        let name = name.or(json["connect.name"].as_str()).unwrap_or_default();
        let logical = match (name, physical) {
            ("decimal", Bytes | Fixed(_)) => decimal(json)?,
            ("date" | "io.debezium.time.Date", Int) => Logical::Date,
            ("time-millis" | "io.debezium.time.Time", Int) => Logical::Time(Unit::Millis),
            ("time-micros" | "io.debezium.time.MicroTime", Long) => Logical::Time(Unit::Micros),
            ("io.debezium.time.NanoTime", Long) => Logical::Time(Unit::Nanos),
            ("uuid" | "io.debezium.data.Uuid", String | Fixed(16)) => Logical::Uuid,
            ("io.debezium.data.Json", String) => Logical::Json,
            (_, Long) => match name.strip_prefix("local-").unwrap_or(name) {
                "timestamp-millis" | "io.debezium.time.Timestamp" => {
                    Logical::Timestamp(Unit::Millis)
                }
                "timestamp-micros" | "io.debezium.time.MicroTimestamp" => {
                    Logical::Timestamp(Unit::Micros)
                }
                "timestamp-nanos" | "io.debezium.time.NanoTimestamp" => {
                    Logical::Timestamp(Unit::Nanos)
                }
                _ => Logical::None,
            },
            _ => Logical::None,
        };
        Ok(Leaf { physical, logical })
    }

    pub fn sql_type(self) -> SqlType {
        match self.logical {
            Logical::Decimal(typmod) => SqlType::Numeric(Some(typmod)),
            Logical::Date => SqlType::Date,
            Logical::Time(_) => SqlType::Time,
            Logical::Timestamp(_) => SqlType::Timestamp(None),
            Logical::Uuid => SqlType::Uuid,
            Logical::Json => SqlType::Jsonb,
            Logical::None => match self.physical {
                Physical::Boolean => SqlType::Bool,
                Physical::Int => SqlType::Int32,
                Physical::Long => SqlType::Int64,
                Physical::Float => SqlType::Float32,
                Physical::Double => SqlType::Float64,
                Physical::Bytes | Physical::Fixed(_) => SqlType::Bytea,
                Physical::String => SqlType::Text,
            },
        }
    }

    pub fn describe(self) -> String {
        match self.logical {
            Logical::None => format!("{:?}", self.physical).to_lowercase(),
            _ => self.sql_type().pg_name(),
        }
    }

    /// How to read what was written as `self`, if the reader's type can hold it.
    pub fn conversion(self, to: Leaf) -> Option<Conversion> {
        use Physical::{Bytes, Double, Float, Int, Long, String};
        let is_promotable = self.physical == to.physical
            || matches!(
                (self.physical, to.physical),
                (Int, Long | Float | Double)
                    | (Long, Float | Double)
                    | (Float, Double)
                    | (String, Bytes)
                    | (Bytes, String)
            );
        // Units and scales are the writer's.
        let meaning = match (self.logical, to.logical) {
            (Logical::None, meaning) | (_, meaning @ Logical::None) if is_promotable => meaning,
            (Logical::None, _) => return None,
            (own, other) if std::mem::discriminant(&own) == std::mem::discriminant(&other) => own,
            _ => return None,
        };
        Some(Conversion {
            from: self.physical,
            meaning,
            to,
        })
    }
}

fn decimal(json: &Json) -> Result<Logical, Error> {
    let scale = json.get("scale").map_or(Some(0), Json::as_u64);
    match (json["precision"].as_u64(), scale) {
        (Some(precision), _) if precision > PRECISION_MAX => Err(Error::unsupported(format!(
            "decimals of more than {PRECISION_MAX} digits are not supported"
        ))),
        (Some(precision @ 1..), Some(scale)) if scale <= precision => {
            Ok(Logical::Decimal(NumericTypmod {
                precision: precision as u16,
                scale: scale as i16,
            }))
        }
        _ => Ok(Logical::None),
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

impl Conversion {
    pub fn read<'a>(self, input: &mut Input<'a>, arena: &'a RowArena) -> Result<Datum<'a>, Error> {
        Ok(match self.from.read(input)? {
            Stored::Boolean(value) => Datum::Bool(value),
            Stored::Integer(value) => self.integer(value)?,
            Stored::Float(value) if self.to.physical == Physical::Float => Datum::Float32(value),
            Stored::Float(value) => Datum::Float64(value.into()),
            Stored::Double(value) => Datum::Float64(value),
            Stored::Bytes(bytes) => self.bytes(bytes, arena)?,
        })
    }

    fn integer(self, value: i64) -> Result<Datum<'static>, Error> {
        Ok(match (self.meaning, self.to.physical) {
            (Logical::Date, _) => Datum::Date(match value as i32 {
                i32::MAX => Date::INFINITY,
                i32::MIN => Date::NEG_INFINITY,
                _ => Date::from_days(value - i64::from(UNIX_TO_PG_EPOCH_DAYS))
                    .map_err(|_| Error::new("a date is out of range"))?,
            }),
            (Logical::Time(unit), _) => match i64::try_from(unit.micros(value)) {
                Ok(micros) if (0..=Time::MAX.0).contains(&micros) => Datum::Time(Time(micros)),
                _ => return Err(Error::new("a time is out of range")),
            },
            (Logical::Timestamp(Unit::Micros), _) if value >= INFINITE_MICROS => {
                Datum::Timestamp(PgTimestamp::INFINITY)
            }
            (Logical::Timestamp(Unit::Micros), _) if value <= -INFINITE_MICROS => {
                Datum::Timestamp(PgTimestamp::NEG_INFINITY)
            }
            (Logical::Timestamp(unit), _) => value::timestamp(unit.micros(value))?,
            (_, Physical::Int) => Datum::Int32(value as i32),
            (_, Physical::Float) => Datum::Float32(value as f32),
            (_, Physical::Double) => Datum::Float64(value as f64),
            _ => Datum::Int64(value),
        })
    }

    fn bytes<'a>(self, bytes: &'a [u8], arena: &'a RowArena) -> Result<Datum<'a>, Error> {
        Ok(match (self.meaning, self.to.logical) {
            (Logical::Decimal(written), Logical::Decimal(typmod)) => {
                let exact = value::decimal(bytes, written.scale as u32)?.to_datum(arena);
                match fit_typmod(exact, typmod, arena) {
                    Ok(fitted) if fitted == exact => fitted,
                    _ => {
                        let ty = self.to.describe();
                        return Err(Error::new(format!("a decimal does not fit {ty}")));
                    }
                }
            }
            (Logical::Uuid, _) => match (self.from, bytes.try_into()) {
                (Physical::Fixed(_), Ok(bytes)) => Datum::Uuid(Uuid(bytes)),
                _ => {
                    let text = value::text(bytes)?;
                    parse_datum(&SqlType::Uuid, text, &FormatCtx::default(), arena)?
                }
            },
            (Logical::Json, _) => value::json(bytes, arena)?,
            _ if self.to.physical == Physical::String => Datum::String(value::text(bytes)?),
            _ => Datum::Bytes(bytes),
        })
    }
}
