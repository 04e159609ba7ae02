//! The Avro types without parts: how they are stored, what they mean, and which datums they give.

use repr::numeric::fit_typmod;
use repr::{Datum, RowArena, SqlType, Uuid};
use serde_json::Value as Json;

use crate::Error;
use crate::debezium::CONNECT_DECIMAL;
use crate::logical::{Logical, LogicalTypeSet, Storage, Unit};
use crate::value::{self, Budget};
use crate::wire::Input;

/// The most digits of a `numeric(p, s)`.
const PRECISION_MAX: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leaf {
    pub physical: Physical,
    logical: Option<Logical>,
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

/// How a writer's leaf is read as a reader's.
#[derive(Clone, Copy)]
pub(super) struct Conversion {
    from: Physical,
    /// The logical type of the stored value.
    meaning: Option<Logical>,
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

    fn storage(self) -> Option<Storage> {
        match self {
            Physical::Int => Some(Storage::Int32),
            Physical::Long => Some(Storage::Int64),
            Physical::String => Some(Storage::String),
            Physical::Boolean
            | Physical::Float
            | Physical::Double
            | Physical::Bytes
            | Physical::Fixed(_) => None,
        }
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
    pub fn new(physical: Physical, json: &Json, typing: LogicalTypeSet) -> Result<Leaf, Error> {
        let (own, connect) = (json["logicalType"].as_str(), json["connect.name"].as_str());
        let name = own.or(connect).unwrap_or_default();
        let is_full = typing != LogicalTypeSet::Basic;
        let logical = match avro_logical(name, physical, json)? {
            None if is_full && connect == Some(CONNECT_DECIMAL) && physical == Physical::Bytes => {
                connect_decimal(&json["connect.parameters"])
            }
            None => physical.storage().and_then(|storage| {
                let named = |name| Logical::named(name, storage, typing);
                named(name).or_else(|| named(json["connect.type"].as_str().filter(|_| is_full)?))
            }),
            found => found,
        };
        Ok(Leaf { physical, logical })
    }

    pub fn sql_type(self) -> SqlType {
        match (self.logical, self.physical) {
            (Some(logical), _) => logical.sql_type(),
            (None, Physical::Boolean) => SqlType::Bool,
            (None, Physical::Int) => SqlType::Int32,
            (None, Physical::Long) => SqlType::Int64,
            (None, Physical::Float) => SqlType::Float32,
            (None, Physical::Double) => SqlType::Float64,
            (None, Physical::Bytes | Physical::Fixed(_)) => SqlType::Bytea,
            (None, Physical::String) => SqlType::Text,
        }
    }

    pub fn describe(self) -> String {
        match self.logical {
            None => format!("{:?}", self.physical).to_lowercase(),
            Some(logical) => logical.sql_type().pg_name(),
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
            (None, meaning) | (_, meaning @ None) if is_promotable => meaning,
            (own @ Some(Logical::Decimal(..)), Some(Logical::Decimal(..))) => own,
            (Some(own), Some(other)) if own.sql_type() == other.sql_type() => Some(own),
            _ => return None,
        };
        Some(Conversion {
            from: self.physical,
            meaning,
            to,
        })
    }
}

/// A logical type of Avro's specification.
fn avro_logical(name: &str, physical: Physical, json: &Json) -> Result<Option<Logical>, Error> {
    use Physical::{Bytes, Fixed, Int, Long, String};
    Ok(Some(match (name, physical) {
        ("decimal", Bytes | Fixed(_)) => return decimal(json),
        ("date", Int) => Logical::Date,
        ("time-millis", Int) => Logical::Time(Unit::Millis),
        ("time-micros", Long) => Logical::Time(Unit::Micros),
        ("timestamp-millis" | "local-timestamp-millis", Long) => Logical::Timestamp(Unit::Millis),
        ("timestamp-micros" | "local-timestamp-micros", Long) => Logical::Timestamp(Unit::Micros),
        ("timestamp-nanos" | "local-timestamp-nanos", Long) => Logical::Timestamp(Unit::Nanos),
        ("uuid", String) | ("uuid" | "io.debezium.data.Uuid", Fixed(16)) => Logical::Uuid,
        _ => return Ok(None),
    }))
}

fn decimal(json: &Json) -> Result<Option<Logical>, Error> {
    let scale = json.get("scale").map_or(Some(0), Json::as_u64);
    match (json["precision"].as_u64(), scale) {
        (Some(precision), _) if precision > PRECISION_MAX => Err(Error::unsupported(format!(
            "decimals of more than {PRECISION_MAX} digits are not supported"
        ))),
        (Some(precision @ 1..), Some(scale)) if scale <= precision => {
            Ok(Some(Logical::Decimal(scale as i16, Some(precision as u16))))
        }
        _ => Ok(None),
    }
}

/// A decimal that Avro's own type does not describe: it has no precision, or a scale that is
/// negative or above the precision.
fn connect_decimal(parameters: &Json) -> Option<Logical> {
    let number = |name: &str| parameters[name].as_str()?.parse::<i16>().ok();
    let is_valid = |number: &i16| u64::from(number.unsigned_abs()) <= PRECISION_MAX;
    let precision =
        number("connect.decimal.precision").filter(|digits| *digits > 0 && is_valid(digits));
    let scale = number("scale").filter(is_valid)?;
    Some(Logical::Decimal(scale, precision.map(i16::unsigned_abs)))
}

impl Conversion {
    pub fn read<'a>(
        self,
        input: &mut Input<'a>,
        budget: &mut Budget,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, Error> {
        Ok(match self.from.read(input)? {
            Stored::Boolean(value) => Datum::Bool(value),
            Stored::Integer(value) => self.integer(value)?,
            Stored::Float(value) if self.to.physical == Physical::Float => Datum::Float32(value),
            Stored::Float(value) => Datum::Float64(value.into()),
            Stored::Double(value) => Datum::Float64(value),
            Stored::Bytes(bytes) => self.bytes(bytes, budget, arena)?,
        })
    }

    fn integer(self, value: i64) -> Result<Datum<'static>, Error> {
        Ok(match (self.meaning, self.to.physical) {
            (Some(logical), _) => logical.integer(value)?,
            (None, Physical::Int) => Datum::Int32(value as i32),
            (None, Physical::Float) => Datum::Float32(value as f32),
            (None, Physical::Double) => Datum::Float64(value as f64),
            (None, _) => Datum::Int64(value),
        })
    }

    fn bytes<'a>(
        self,
        bytes: &'a [u8],
        budget: &mut Budget,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, Error> {
        Ok(match (self.meaning, self.from, bytes.try_into()) {
            (Some(Logical::Decimal(scale, _)), ..) => {
                let exact = value::scaled(bytes, scale.into(), budget, arena)?;
                let SqlType::Numeric(Some(typmod)) = self.to.sql_type() else {
                    return Ok(exact);
                };
                match fit_typmod(exact, typmod, arena) {
                    Ok(fitted) if fitted == exact => fitted,
                    _ => {
                        let ty = self.to.describe();
                        return Err(Error::new(format!("a decimal does not fit {ty}")));
                    }
                }
            }
            (Some(Logical::Uuid), Physical::Fixed(_), Ok(bytes)) => Datum::Uuid(Uuid(bytes)),
            (Some(logical), ..) => logical.text(value::text(bytes)?, arena)?,
            (None, ..) if self.to.physical == Physical::String => {
                Datum::String(value::text(bytes)?)
            }
            (None, ..) => Datum::Bytes(bytes),
        })
    }
}
