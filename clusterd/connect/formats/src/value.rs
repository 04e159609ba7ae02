//! The tree that an Avro or Protobuf message is read into, and how its branches become datums.

use num_bigint::BigInt;
use repr::format::to_text;
use repr::json::{Event, JsonbWriter};
use repr::{Datum, Decimal, FormatCtx, Numeric, PgTimestamp, RowArena, SqlType};

use crate::Error;

/// How deep types and values may nest: readers call themselves for each level.
pub(crate) const DEPTH_MAX: usize = 64;
/// How large the tree of one message may be. A few bytes can announce any number of empty values.
const TREE_BYTES_MAX: usize = 64 << 20;
/// Enough for the 1000 digits of the largest `numeric(p, s)`. Longer numbers take quadratic time.
const DECIMAL_BYTES_MAX: usize = 512;
/// The lowest scale of a `numeric(p, s)` is minus this.
const ZEROS_MAX: i64 = 1000;

#[derive(Clone, Debug)]
pub(crate) enum Value<'a> {
    Scalar(Datum<'a>),
    List(Vec<Value<'a>>),
    /// A record, with its fields in the order of the table's schema, or a map.
    Object(Vec<(&'a str, Value<'a>)>),
}

impl<'a> Value<'a> {
    pub const NULL: Value<'static> = Value::Scalar(Datum::Null);

    pub fn is_null(&self) -> bool {
        matches!(self, Value::Scalar(Datum::Null))
    }

    /// The value for a column whose type was derived from the same schema.
    pub fn into_datum(self, ty: &SqlType, arena: &'a RowArena) -> Result<Datum<'a>, Error> {
        match (self, ty) {
            (Value::Scalar(datum @ (Datum::Null | Datum::Jsonb(_))), _) => Ok(datum),
            (value, SqlType::Jsonb) => value.to_jsonb(arena),
            (Value::Scalar(datum), _) => Ok(datum),
            (Value::List(items), SqlType::Array(element)) => {
                let items = items
                    .into_iter()
                    .map(|item| item.into_datum(element, arena));
                let items = items.collect::<Result<Vec<_>, _>>()?;
                Ok(arena.make_datum(|packer| packer.push_list(items)))
            }
            (Value::List(_) | Value::Object(_), _) => unreachable!("a tree is no {ty:?}"),
        }
    }

    pub fn to_jsonb<'b>(&self, arena: &'b RowArena) -> Result<Datum<'b>, Error> {
        let mut writer = JsonbWriter::new();
        self.write(&mut writer)?;
        Ok(writer.finish(arena)?)
    }

    fn write(&self, writer: &mut JsonbWriter) -> Result<(), Error> {
        match self {
            Value::Scalar(datum) => return write_scalar(*datum, writer),
            Value::List(items) => {
                writer.begin_array()?;
                for item in items {
                    item.write(writer)?;
                }
            }
            Value::Object(fields) => {
                writer.begin_object()?;
                for (name, value) in fields {
                    writer.key(name)?;
                    value.write(writer)?;
                }
            }
        }
        Ok(writer.end()?)
    }
}

fn write_scalar(datum: Datum<'_>, writer: &mut JsonbWriter) -> Result<(), Error> {
    match datum {
        Datum::Null => writer.null(),
        Datum::Bool(value) => writer.bool(value),
        Datum::Int16(value) => writer.number(integer(value.into())),
        Datum::Int32(value) => writer.number(integer(value.into())),
        Datum::Int64(value) => writer.number(integer(value.into())),
        Datum::Float32(value) if value.is_finite() => {
            writer.event(Event::Number(&value.to_string()))?;
        }
        Datum::Float64(value) if value.is_finite() => {
            writer.event(Event::Number(&value.to_string()))?;
        }
        Datum::Numeric(_) | Datum::Decimal(_) => writer.number(datum),
        Datum::String(text) => writer.string(text)?,
        Datum::Jsonb(json) => writer.value(json)?,
        other => writer.string(&scalar_text(other))?,
    }
    Ok(())
}

/// The text form of a datum that has no parts.
pub(crate) fn scalar_text(datum: Datum<'_>) -> String {
    to_text(&SqlType::Unknown, datum, &FormatCtx::default())
}

/// The remaining memory and time for decoding one message.
pub(crate) struct Budget(usize);

impl Budget {
    pub fn new() -> Budget {
        Budget(TREE_BYTES_MAX)
    }

    /// Pays for one value, and for bytes that come from the schema and not from the message.
    pub fn spend(&mut self, bytes: usize) -> Result<(), Error> {
        let left = self.0.checked_sub(size_of::<Value<'_>>() + bytes);
        self.0 = left.ok_or_else(|| Error::new("the data takes more than 64 MiB when decoded"))?;
        Ok(())
    }
}

/// The next level below `depth`.
pub(crate) fn deeper(depth: usize) -> Result<usize, Error> {
    if depth < DEPTH_MAX {
        Ok(depth + 1)
    } else {
        Err(too_deep())
    }
}

pub(crate) fn too_deep() -> Error {
    Error::unsupported(format!(
        "more than {DEPTH_MAX} levels of nesting are not supported"
    ))
}

pub(crate) fn recursive(name: &str) -> Error {
    Error::unsupported(format!("recursive type \"{name}\" is not supported"))
        .with_hint("FORMAT BYTES reads such messages without decoding them.")
}

/// Bytes as SQL text.
pub(crate) fn text(bytes: &[u8]) -> Result<&str, Error> {
    let text = str::from_utf8(bytes).map_err(|_| Error::new("text is not valid UTF-8"))?;
    if bytes.contains(&0) {
        Err(Error::new("text contains a NUL character"))
    } else {
        Ok(text)
    }
}

pub(crate) fn json<'a>(bytes: &[u8], arena: &'a RowArena) -> Result<Datum<'a>, Error> {
    Ok(repr::json::parse_jsonb(text(bytes)?, arena)?)
}

/// An integer of at most 64 bits as a numeric.
pub(crate) fn integer(value: i128) -> Datum<'static> {
    Datum::Numeric(Numeric::from_parts(value, 0).expect("20 digits fit"))
}

/// A number from its digits in two's complement, big-endian.
pub(crate) fn decimal(bytes: &[u8], scale: u32) -> Result<Decimal, Error> {
    let out_of_range = || Error::new("a decimal is out of range");
    if bytes.len() > DECIMAL_BYTES_MAX {
        return Err(out_of_range());
    }
    Decimal::new(BigInt::from_signed_bytes_be(bytes), scale).map_err(|_| out_of_range())
}

/// The same with a scale that comes with the digits. A negative one stands for zeros before the
/// point.
pub(crate) fn scaled<'a>(
    bytes: &[u8],
    scale: i64,
    budget: &mut Budget,
    arena: &'a RowArena,
) -> Result<Datum<'a>, Error> {
    let out_of_range = || Error::new("a decimal is out of range");
    let number = match u32::try_from(scale) {
        Ok(scale) => decimal(bytes, scale)?,
        Err(_) if (-ZEROS_MAX..0).contains(&scale) => {
            // Charge for the trailing zeros, which take no space in the message.
            budget.spend(scale.unsigned_abs() as usize)?;
            let factor = BigInt::from(10).pow(scale.unsigned_abs() as u32);
            Decimal::new(decimal(bytes, 0)?.mantissa() * factor, 0).map_err(|_| out_of_range())?
        }
        Err(_) => return Err(out_of_range()),
    };
    Ok(number.to_datum(arena))
}

/// A timestamp from microseconds since the Unix epoch.
pub(crate) fn timestamp(micros: i128) -> Result<Datum<'static>, Error> {
    i64::try_from(micros)
        .ok()
        .and_then(|micros| PgTimestamp::from_unix_micros(micros).ok())
        .map(Datum::Timestamp)
        .ok_or_else(|| Error::new("a timestamp is out of range"))
}
