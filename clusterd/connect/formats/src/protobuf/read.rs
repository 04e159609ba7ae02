//! Reads Protobuf's binary form by a plan.

use repr::format::parse_datum;
use repr::{Date, Datum, FormatCtx, RowArena, SqlType};

use super::plan::{Content, Count, Field, Numbers, Plan, Scalar, Type, TypeId, WellKnownType};
use crate::Error;
use crate::logical::{Logical, Unit};
use crate::value::{self, Budget, Value, deeper};
use crate::wire::Input;

// The wire types.
const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const DELIMITED: u64 = 2;
const GROUP_START: u64 = 3;
const GROUP_END: u64 = 4;
const FIXED_32: u64 = 5;

pub(super) fn message<'a>(
    plan: &'a Plan,
    numbers: &'a Numbers,
    bytes: &'a [u8],
    arena: &'a RowArena,
) -> Result<Value<'a>, Error> {
    let mut reading = Reading {
        plan,
        numbers,
        arena,
        budget: Budget::new(),
    };
    reading.message(0, &[bytes], 0)
}

struct Reading<'a> {
    plan: &'a Plan,
    numbers: &'a Numbers,
    arena: &'a RowArena,
    budget: Budget,
}

/// The values read so far for one field.
#[derive(Clone)]
enum Slot<'a> {
    Empty,
    One(Value<'a>),
    Many(Vec<Value<'a>>),
    /// A message that occurs several times is all of them merged.
    Pieces(Vec<&'a [u8]>),
}

impl<'a> Reading<'a> {
    fn message(
        &mut self,
        id: TypeId,
        pieces: &[&'a [u8]],
        depth: usize,
    ) -> Result<Value<'a>, Error> {
        let depth = deeper(depth)?;
        let ty: &'a Type = &self.plan.types[id];
        let numbers: &'a [_] = &self.numbers[id];
        let mut slots = vec![Slot::Empty; ty.fields.len()];
        for piece in pieces {
            let mut input = Input(piece);
            while !input.is_empty() {
                let (number, wire) = tag(&mut input)?;
                let Ok(found) = numbers.binary_search_by_key(&number, |(one, _)| *one) else {
                    skip(number, wire, &mut input, depth)?;
                    continue;
                };
                let at = numbers[found].1;
                let field = &ty.fields[at];
                if field.oneof.is_some() && matches!(slots[at], Slot::Empty) {
                    let all = slots.iter_mut().zip(&ty.fields);
                    all.filter(|(_, other)| other.oneof == field.oneof)
                        .for_each(|(slot, _)| *slot = Slot::Empty);
                }
                self.occurrence(field, wire, &mut input, &mut slots[at], depth)
                    .map_err(|error| error.in_field(&field.name))?;
            }
        }
        let mut fields = Vec::with_capacity(slots.len());
        for (field, slot) in ty.fields.iter().zip(slots) {
            let value = self
                .finish(field, slot, depth)
                .and_then(|value| match field.logical {
                    Some(logical) => convert(logical, value, &field.content, self.arena),
                    None => Ok(value),
                });
            let value = value.map_err(|error| error.in_field(&field.name))?;
            fields.push((field.name.as_str(), value));
        }
        interpret(ty.meaning, fields, &mut self.budget, self.arena)
    }

    fn occurrence(
        &mut self,
        field: &'a Field,
        wire: u64,
        input: &mut Input<'a>,
        slot: &mut Slot<'a>,
        depth: usize,
    ) -> Result<(), Error> {
        let expected = wire_type(&field.content);
        let is_repeated = matches!(field.count, Count::List | Count::Map);
        let is_packed = is_repeated && wire == DELIMITED && expected != DELIMITED;
        if wire != expected && !is_packed {
            return Err(Error::new(format!(
                "the data has wire type {wire}, but the schema needs {expected}"
            )));
        }
        *slot = match (std::mem::replace(slot, Slot::Empty), &field.content) {
            (before, content) if is_repeated => {
                let mut items = match before {
                    Slot::Many(items) => items,
                    _ => Vec::new(),
                };
                if is_packed {
                    let mut packed = Input(delimited(input)?);
                    while !packed.is_empty() {
                        items.push(self.value(content, &mut packed, depth)?);
                    }
                } else {
                    items.push(self.value(content, input, depth)?);
                }
                Slot::Many(items)
            }
            (Slot::Pieces(mut pieces), _) => {
                self.budget.spend(0)?;
                pieces.push(delimited(input)?);
                Slot::Pieces(pieces)
            }
            (_, Content::Message(_)) => Slot::Pieces(vec![delimited(input)?]),
            (_, content) => Slot::One(self.value(content, input, depth)?),
        };
        Ok(())
    }

    fn value(
        &mut self,
        content: &'a Content,
        input: &mut Input<'a>,
        depth: usize,
    ) -> Result<Value<'a>, Error> {
        self.budget.spend(0)?;
        match content {
            Content::Scalar(ty) => scalar(*ty, input).map(Value::Scalar),
            Content::Enum(names) => {
                let number = input.varint()? as i32;
                // A newer writer may know more symbols. The number says as much as the name.
                let name = match names.get(&number) {
                    Some(name) => name,
                    None => self.arena.push_string(number.to_string()),
                };
                self.budget.spend(name.len())?;
                Ok(Value::Scalar(Datum::String(name)))
            }
            Content::Message(id) => self.message(*id, &[delimited(input)?], depth),
        }
    }

    fn finish(
        &mut self,
        field: &'a Field,
        slot: Slot<'a>,
        depth: usize,
    ) -> Result<Value<'a>, Error> {
        self.budget.spend(field.name.len())?;
        Ok(match (slot, &field.count) {
            (Slot::One(value), _) => value,
            (Slot::Pieces(pieces), _) => match field.content {
                Content::Message(id) => self.message(id, &pieces, depth)?,
                Content::Scalar(_) | Content::Enum(_) => unreachable!("only messages have pieces"),
            },
            (Slot::Many(entries), Count::Map) => {
                let entries = entries.into_iter().map(|one| entry(one, self.arena));
                Value::Object(entries.collect::<Result<_, _>>()?)
            }
            (Slot::Many(items), _) => Value::List(items),
            (Slot::Empty, Count::Optional(absent)) => {
                self.budget.spend(absent.byte_len())?;
                Value::Scalar(absent.column(0))
            }
            (Slot::Empty, Count::Required) => return Err(Error::new("it is required, but absent")),
            (Slot::Empty, Count::List) => Value::List(Vec::new()),
            (Slot::Empty, Count::Map) => Value::Object(Vec::new()),
        })
    }
}

/// Reads the scalars of a field as its logical type.
fn convert<'a>(
    logical: Logical,
    value: Value<'a>,
    content: &Content,
    arena: &'a RowArena,
) -> Result<Value<'a>, Error> {
    let datum = match value {
        Value::List(items) => {
            let items = items
                .into_iter()
                .map(|item| convert(logical, item, content, arena));
            return items.collect::<Result<_, _>>().map(Value::List);
        }
        Value::Scalar(Datum::Int32(number)) => logical.integer(number.into())?,
        Value::Scalar(Datum::Int64(number)) => logical.integer(number)?,
        Value::Scalar(Datum::String("")) if matches!(content, Content::Scalar(_)) => Datum::Null,
        Value::Scalar(Datum::String(text)) => logical.text(text, arena)?,
        Value::Scalar(_) | Value::Object(_) => return Ok(value),
    };
    Ok(Value::Scalar(datum))
}

fn interpret<'a>(
    meaning: WellKnownType,
    mut fields: Vec<(&'a str, Value<'a>)>,
    budget: &mut Budget,
    arena: &'a RowArena,
) -> Result<Value<'a>, Error> {
    use Datum::{Bytes, Int32, Int64, String};
    use Value::Scalar;
    match (meaning, &fields[..]) {
        (WellKnownType::Record, _) => Ok(Value::Object(fields)),
        (WellKnownType::Wrapper, _) => Ok(fields.swap_remove(0).1),
        (WellKnownType::Choice, _) => {
            // The first field stands for null.
            let mut values = fields.into_iter().skip(1).map(|(_, value)| value);
            Ok(values.find(|value| !value.is_null()).unwrap_or(Value::NULL))
        }
        (
            WellKnownType::Timestamp,
            [
                (_, Scalar(Int64(seconds))),
                (_, Scalar(Int32(nanos @ 0..1_000_000_000))),
            ],
        ) => value::timestamp(i128::from(*seconds) * 1_000_000 + i128::from(nanos / 1000))
            .map(Scalar),
        (WellKnownType::Timestamp, _) => Err(Error::new("a timestamp is not valid")),
        (WellKnownType::Decimal, [(_, Scalar(Bytes(digits))), _, (_, Scalar(Int32(scale)))])
        | (
            WellKnownType::VariableScaleDecimal,
            [(_, Scalar(Int32(scale))), (_, Scalar(Bytes(digits)))],
        ) => value::scaled(digits, (*scale).into(), budget, arena).map(Scalar),
        // `google.type.Decimal` defines the empty string as zero.
        (WellKnownType::TextDecimal, [(_, Scalar(String("")))]) => Ok(Scalar(value::integer(0))),
        (WellKnownType::TextDecimal, [(_, Scalar(String(text)))]) => {
            let exponent = text
                .split_once(['e', 'E'])
                .and_then(|(_, exponent)| exponent.parse::<i32>().ok());
            budget.spend(exponent.map_or(0, i32::unsigned_abs) as usize)?;
            Ok(Scalar(parse_datum(
                &SqlType::Numeric(None),
                text,
                &FormatCtx::default(),
                arena,
            )?))
        }
        (
            WellKnownType::Decimal
            | WellKnownType::VariableScaleDecimal
            | WellKnownType::TextDecimal,
            _,
        ) => Err(Error::new("a decimal is not valid")),
        (
            WellKnownType::Date,
            [
                (_, Scalar(Int32(year @ 1..))),
                (_, Scalar(Int32(month))),
                (_, Scalar(Int32(day))),
            ],
        ) => {
            let date = Date::from_civil(*year, *month, *day).map_err(|_| not_a_date())?;
            Ok(Scalar(Datum::Date(date)))
        }
        (WellKnownType::Date, _) => Err(not_a_date()),
        (
            WellKnownType::Time,
            [
                (_, Scalar(Int32(hours @ 0..=24))),
                (_, Scalar(Int32(minutes @ 0..60))),
                (_, Scalar(Int32(seconds @ 0..=60))),
                (_, Scalar(Int32(nanos @ 0..1_000_000_000))),
            ],
        ) => {
            let seconds = i64::from(hours * 3600 + minutes * 60 + seconds);
            Logical::Time(Unit::Nanos)
                .integer(seconds * 1_000_000_000 + i64::from(*nanos))
                .map(Scalar)
        }
        (WellKnownType::Time, _) => Err(Error::new("a time is not valid")),
    }
}

fn not_a_date() -> Error {
    Error::new("a date is not valid, or lacks its year, its month or its day")
}

/// An entry of a map, with its key as text.
fn entry<'a>(entry: Value<'a>, arena: &'a RowArena) -> Result<(&'a str, Value<'a>), Error> {
    let fields = match entry {
        Value::Object(fields) => <[_; 2]>::try_from(fields).ok(),
        Value::Scalar(_) | Value::List(_) => None,
    };
    let Some([(_, Value::Scalar(key)), (_, value)]) = fields else {
        return Err(Error::new("an entry of a map is not a key and a value"));
    };
    let key = match key {
        Datum::String(text) => text,
        Datum::Bool(true) => "true",
        Datum::Bool(false) => "false",
        number => arena.push_string(value::scalar_text(number)),
    };
    Ok((key, value))
}

fn wire_type(content: &Content) -> u64 {
    use Scalar::*;
    match content {
        Content::Enum(_)
        | Content::Scalar(Int32 | Int64 | Uint32 | Uint64 | Sint32 | Sint64 | Bool) => VARINT,
        Content::Scalar(Double | Fixed64 | Sfixed64) => FIXED_64,
        Content::Scalar(Float | Fixed32 | Sfixed32) => FIXED_32,
        Content::Message(_) | Content::Scalar(String | Bytes) => DELIMITED,
    }
}

fn scalar<'a>(ty: Scalar, input: &mut Input<'a>) -> Result<Datum<'a>, Error> {
    // Other readers cut off the upper bits when a writer has widened a field. That would be a wrong
    // number.
    let too_wide = |_| Error::new("an integer has more than 32 bits");
    Ok(match ty {
        Scalar::Double => Datum::Float64(f64::from_le_bytes(input.fixed()?)),
        Scalar::Float => Datum::Float32(f32::from_le_bytes(input.fixed()?)),
        Scalar::Int32 => Datum::Int32(i32::try_from(input.varint()? as i64).map_err(too_wide)?),
        Scalar::Int64 => Datum::Int64(input.varint()? as i64),
        Scalar::Uint32 => Datum::Int64(u32::try_from(input.varint()?).map_err(too_wide)?.into()),
        Scalar::Uint64 => value::integer(input.varint()?.into()),
        Scalar::Sint32 => Datum::Int32(i32::try_from(input.zigzag()?).map_err(too_wide)?),
        Scalar::Sint64 => Datum::Int64(input.zigzag()?),
        Scalar::Fixed32 => Datum::Int64(u32::from_le_bytes(input.fixed()?).into()),
        Scalar::Fixed64 => value::integer(u64::from_le_bytes(input.fixed()?).into()),
        Scalar::Sfixed32 => Datum::Int32(i32::from_le_bytes(input.fixed()?)),
        Scalar::Sfixed64 => Datum::Int64(i64::from_le_bytes(input.fixed()?)),
        Scalar::Bool => Datum::Bool(input.varint()? != 0),
        Scalar::String => Datum::String(value::text(delimited(input)?)?),
        Scalar::Bytes => Datum::Bytes(delimited(input)?),
    })
}

/// The number of a field and its wire type.
fn tag(input: &mut Input<'_>) -> Result<(u32, u64), Error> {
    match u32::try_from(input.varint()?) {
        Ok(tag @ 8..) => Ok((tag >> 3, u64::from(tag & 7))),
        _ => Err(Error::new("the number of a field is not valid")),
    }
}

fn delimited<'a>(input: &mut Input<'a>) -> Result<&'a [u8], Error> {
    let length = input.varint()?;
    input.take(length)
}

/// Passes over a field that the table's schema does not have.
fn skip(number: u32, wire: u64, input: &mut Input<'_>, depth: usize) -> Result<(), Error> {
    match wire {
        VARINT => input.varint().map(drop),
        FIXED_64 => input.take(8).map(drop),
        DELIMITED => delimited(input).map(drop),
        FIXED_32 => input.take(4).map(drop),
        GROUP_START => loop {
            match tag(input)? {
                (inner, GROUP_END) if inner == number => return Ok(()),
                (inner, wire) => skip(inner, wire, input, deeper(depth)?)?,
            }
        },
        _ => Err(Error::new(format!("wire type {wire} is not valid here"))),
    }
}
