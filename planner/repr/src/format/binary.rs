//! Postgres's binary forms. Lengths are compared with what is there before anything is allocated.

mod range;

use super::{bits, bits_fit, name_fit, string};
use crate::arena::RowArena;
use crate::array::{ARRAY_DIMS_MAX, ArrayDim, ArrayRef, RecordRef};
use crate::datum::{Datum, Uuid};
use crate::inet::Inet;
use crate::numeric::{Decimal, Numeric, NumericBinaryError, NumericError, fit_typmod};
use crate::time::{Date, Interval, PgTimestamp, Time, TimeTz};
use crate::types::{CompositeType, SqlType};
use crate::{SqlError, SqlState, json, search};
use bytes::{BufMut, BytesMut};
use std::fmt::Write;

fn insufficient() -> SqlError {
    SqlError::new(
        SqlState::PROTOCOL_VIOLATION,
        "insufficient data left in message",
    )
}

fn malformed(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message)
}

/// The unread rest of a binary value.
struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], SqlError> {
        let (taken, rest) = self
            .rest
            .split_at_checked(length)
            .ok_or_else(insufficient)?;
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], SqlError> {
        let (taken, rest) = self
            .rest
            .split_first_chunk::<N>()
            .ok_or_else(insufficient)?;
        self.rest = rest;
        Ok(*taken)
    }

    fn i32(&mut self) -> Result<i32, SqlError> {
        self.array().map(i32::from_be_bytes)
    }

    fn u32(&mut self) -> Result<u32, SqlError> {
        self.array().map(u32::from_be_bytes)
    }

    fn i64(&mut self) -> Result<i64, SqlError> {
        self.array().map(i64::from_be_bytes)
    }

    fn finish(&self) -> Result<(), SqlError> {
        match self.rest {
            [] => Ok(()),
            _ => Err(malformed("incorrect binary data format")),
        }
    }
}

/// Reads a value of type `ty`, its modifier included, from Postgres's binary form.
///
/// # Errors
/// In Postgres's words, with its SQLSTATEs.
pub fn parse_binary<'a>(
    ty: &SqlType,
    bytes: &'a [u8],
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let mut reader = Reader { rest: bytes };
    let datum = read(ty, &mut reader, arena)?;
    reader.finish()?;
    Ok(datum)
}

fn read<'a>(
    ty: &SqlType,
    reader: &mut Reader<'a>,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    Ok(match ty {
        SqlType::Bool => Datum::Bool(reader.array::<1>()? != [0]),
        SqlType::Int16 => Datum::Int16(i16::from_be_bytes(reader.array()?)),
        SqlType::Int32 => Datum::Int32(reader.i32()?),
        SqlType::Int64 => Datum::Int64(reader.i64()?),
        SqlType::Float32 => Datum::Float32(f32::from_be_bytes(reader.array()?)),
        SqlType::Float64 => Datum::Float64(f64::from_be_bytes(reader.array()?)),
        SqlType::Numeric(typmod) => {
            let number = read_numeric(reader, arena)?;
            match typmod {
                Some(typmod) => fit_typmod(number, *typmod, arena)?,
                None => number,
            }
        }
        SqlType::Text | SqlType::Unknown => Datum::String(read_str(reader)?),
        SqlType::Varchar(length) => {
            Datum::String(super::varchar_fit(read_str(reader)?, *length, false)?)
        }
        SqlType::Char(length) => {
            Datum::String(super::char_fit(read_str(reader)?, *length, false, arena)?)
        }
        SqlType::Name => Datum::String(name_fit(read_str(reader)?)),
        SqlType::PgChar => {
            let [byte] = reader.array()?;
            Datum::String(string::char_of_byte(byte, arena))
        }
        SqlType::Bytea => Datum::Bytes(reader.take(reader.rest.len())?),
        SqlType::Date => Datum::Date(read_date(reader)?),
        SqlType::Time => Datum::Time(read_time(reader)?),
        SqlType::Timestamp(digits) => Datum::Timestamp(read_timestamp(reader, *digits)?),
        SqlType::TimestampTz(digits) => Datum::TimestampTz(read_timestamp(reader, *digits)?),
        SqlType::TimeDigits(digits) => Datum::Time(read_time(reader)?.round_to_digits(*digits)),
        SqlType::Interval => Datum::Interval(read_interval(reader)?),
        SqlType::IntervalOf(typmod) => Datum::Interval(typmod.apply(read_interval(reader)?)),
        SqlType::TimeTz(digits) => {
            let (time, west) = (read_time(reader)?, reader.i32()?);
            Datum::TimeTz(TimeTz::new(time, west.saturating_neg())?.fit(*digits))
        }
        SqlType::Bit(_) | SqlType::VarBit(_) => {
            Datum::String(bits_fit(read_bits(reader, arena)?, ty, false, arena)?)
        }
        SqlType::Citext => Datum::Citext(read_str(reader)?),
        SqlType::Uuid => Datum::Uuid(Uuid(reader.array()?)),
        SqlType::Inet | SqlType::Cidr => {
            let bytes = reader.take(reader.rest.len())?;
            Datum::Inet(Inet::from_binary(bytes, *ty == SqlType::Cidr)?)
        }
        SqlType::Oid
        | SqlType::Xid
        | SqlType::Cid
        | SqlType::RegClass
        | SqlType::RegType
        | SqlType::RegProc
        | SqlType::RegNamespace
        | SqlType::RegRole
        | SqlType::RegProcedure
        | SqlType::RegOper
        | SqlType::RegOperator
        | SqlType::RegCollation
        | SqlType::RegConfig
        | SqlType::RegDictionary => Datum::Oid(reader.u32()?),
        SqlType::MzTimestamp => Datum::MzTimestamp(crate::timestamp_of_number(u64::from_be_bytes(
            reader.array()?,
        ))),
        SqlType::Int2Vector => read_array(&SqlType::Int16, reader, arena)?,
        SqlType::OidVector => read_array(&SqlType::Oid, reader, arena)?,
        SqlType::Array(element) => read_array(element, reader, arena)?,
        SqlType::Json => Datum::String(json::check_text(read_str(reader)?)?),
        SqlType::Jsonb => {
            read_version("jsonb", reader)?;
            json::parse_jsonb(read_str(reader)?, arena)?
        }
        SqlType::JsonPath => {
            read_version("jsonpath", reader)?;
            Datum::String(arena.push_string(json::path::parse_path(read_str(reader)?)?))
        }
        SqlType::TsVector => {
            search::read_vector(reader.take(reader.rest.len())?)?.into_datum(arena)
        }
        SqlType::TsQuery => search::read_query(reader.take(reader.rest.len())?)?.into_datum(arena),
        SqlType::Range(kind) => crate::range::make_range(range::read(*kind, reader, arena)?, arena),
        SqlType::Multirange(kind) => range::read_multirange(*kind, reader, arena)?,
        SqlType::Enum(ty) => ty.parse(read_str(reader)?, arena)?,
        SqlType::Composite(ty) => read_composite(ty, reader, arena)?,
        SqlType::Void => Datum::String(""),
        SqlType::Record(_) => {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "input of anonymous composite types is not implemented",
            ));
        }
        SqlType::AnyArray | SqlType::AnyElement | SqlType::Any => {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("cannot accept a value of type {}", ty.base_name()),
            ));
        }
    })
}

fn read_str<'a>(reader: &mut Reader<'a>) -> Result<&'a str, SqlError> {
    string::text_of(reader.take(reader.rest.len())?)
}

fn read_bits<'a>(reader: &mut Reader<'_>, arena: &'a RowArena) -> Result<&'a str, SqlError> {
    let count = usize::try_from(reader.i32()?)
        .map_err(|_| malformed("invalid length in external bit string"))?;
    bits::unpack(reader.take(count.div_ceil(8))?, count, arena)
}

/// The byte before the text of `jsonb` and `jsonpath`.
fn read_version(ty: &str, reader: &mut Reader<'_>) -> Result<(), SqlError> {
    match reader.array()? {
        [json::BINARY_VERSION] => Ok(()),
        [version] => {
            let message = format!("unsupported {ty} version number {version}");
            Err(SqlError::new(SqlState::INTERNAL_ERROR, message))
        }
    }
}

fn read_numeric<'a>(reader: &mut Reader<'_>, arena: &'a RowArena) -> Result<Datum<'a>, SqlError> {
    let bytes = reader.take(reader.rest.len())?;
    let number = match Numeric::parse_binary(bytes) {
        Err(NumericBinaryError::Overflow) => {
            Decimal::parse_binary(bytes).map(|large| large.to_datum(arena))
        }
        compact => compact.map(Datum::Numeric),
    };
    number.map_err(|error| match error {
        NumericBinaryError::Length => malformed("invalid length in external \"numeric\" value"),
        NumericBinaryError::Sign => malformed("invalid sign in external \"numeric\" value"),
        NumericBinaryError::Scale => malformed("invalid scale in external \"numeric\" value"),
        NumericBinaryError::Digit => malformed("invalid digit in external \"numeric\" value"),
        NumericBinaryError::Overflow => NumericError::Overflow.into(),
    })
}

fn read_date(reader: &mut Reader<'_>) -> Result<Date, SqlError> {
    let date = Date(reader.i32()?);
    if date.is_finite() {
        Ok(Date::from_days(date.0.into())?)
    } else {
        Ok(date)
    }
}

fn read_interval(reader: &mut Reader<'_>) -> Result<Interval, SqlError> {
    let micros = reader.i64()?;
    let days = reader.i32()?;
    Ok(Interval::new(reader.i32()?, days, micros))
}

fn read_time(reader: &mut Reader<'_>) -> Result<Time, SqlError> {
    let time = Time(reader.i64()?);
    if !(Time(0)..=Time::MAX).contains(&time) {
        return Err(SqlError::new(
            SqlState::DATETIME_FIELD_OVERFLOW,
            "time out of range",
        ));
    }
    Ok(time)
}

fn read_timestamp(reader: &mut Reader<'_>, digits: Option<u8>) -> Result<PgTimestamp, SqlError> {
    let ts = PgTimestamp(reader.i64()?);
    if !ts.is_finite() {
        return Ok(ts);
    }
    let ts = PgTimestamp::from_micros(ts.0)?;
    Ok(digits.map_or(ts, |digits| ts.round_to_digits(digits)))
}

fn read_array<'a>(
    element: &SqlType,
    reader: &mut Reader<'a>,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let ndims = reader.i32()?;
    let ndims = match usize::try_from(ndims) {
        Ok(n) if n <= ARRAY_DIMS_MAX => n,
        Ok(_) | Err(_) => return Err(malformed(format!("invalid number of dimensions: {ndims}"))),
    };
    let flags = reader.i32()?;
    if !matches!(flags, 0 | 1) {
        return Err(malformed("invalid array flags"));
    }
    let oid = reader.u32()?;
    if oid != element.oid() {
        return Err(SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            format!(
                "binary data has array element type {oid} instead of expected {} ({})",
                element.oid(),
                element.base_name()
            ),
        ));
    }
    let mut dims = Vec::with_capacity(ndims);
    let mut count = u64::from(ndims > 0);
    for _ in 0..ndims {
        let (length, lower_bound) = (reader.i32()?, reader.i32()?);
        let length = u32::try_from(length).map_err(|_| malformed("invalid array length"))?;
        count = count.saturating_mul(length.into());
        dims.push(ArrayDim {
            lower_bound,
            length,
        });
    }
    // Every element has a length of four bytes at least.
    if count > reader.rest.len() as u64 / 4 {
        return Err(insufficient());
    }
    if count == 0 {
        dims.clear();
    }
    let mut elements = Vec::with_capacity(count as usize);
    for _ in 0..count {
        elements.push(read_element(element, reader, arena)?);
    }
    Ok(arena.make_datum(|packer| packer.push_array(&dims, elements)))
}

fn read_element<'a>(
    ty: &SqlType,
    reader: &mut Reader<'a>,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    match reader.i32()? {
        -1 => Ok(Datum::Null),
        length => {
            let length = usize::try_from(length).map_err(|_| insufficient())?;
            parse_binary(ty, reader.take(length)?, arena)
        }
    }
}

fn read_composite<'a>(
    ty: &CompositeType,
    reader: &mut Reader<'a>,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let (count, expected) = (reader.i32()?, ty.types.len());
    if usize::try_from(count) != Ok(expected) {
        let message = format!("wrong number of columns: {count}, expected {expected}");
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let mut fields = Vec::with_capacity(expected);
    for (index, field) in ty.types.iter().enumerate() {
        let (oid, own) = (reader.u32()?, ty.field_oid(index));
        if oid != own {
            let (name, place) = (field.base_name(), index + 1);
            let message = format!(
                "binary data has type {oid} instead of expected {own} ({name}) in record column {place}"
            );
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        fields.push(read_element(field, reader, arena)?);
    }
    Ok(arena.make_datum(|packer| packer.push_record(fields)))
}

/// Writes a value of type `ty` in Postgres's binary form, without its length. NULL writes nothing.
pub fn write_binary(ty: &SqlType, datum: Datum<'_>, out: &mut BytesMut) {
    match datum {
        Datum::Null => {}
        Datum::Bool(v) => out.put_u8(v.into()),
        Datum::Int16(v) => out.put_i16(v),
        Datum::Int32(v) => out.put_i32(v),
        Datum::Int64(v) => out.put_i64(v),
        Datum::Float32(v) => out.put_f32(v),
        Datum::Float64(v) => out.put_f64(v),
        Datum::Numeric(v) => v.write_binary(out),
        Datum::Decimal(v) => v.unpack().write_binary(out),
        // Always one byte, also where the text is empty.
        Datum::String(v) if *ty == SqlType::PgChar => out.put_u8(string::byte_of_char(v)),
        Datum::String(v) if ty.is_bit_string() => {
            out.put_i32(v.len() as i32);
            out.extend(bits::pack(v));
        }
        Datum::String(v) | Datum::Citext(v) => {
            if *ty == SqlType::JsonPath {
                out.put_u8(json::BINARY_VERSION);
            }
            out.put_slice(v.as_bytes());
        }
        Datum::Bytes(v) => out.put_slice(v),
        Datum::Date(v) => out.put_i32(v.0),
        Datum::Time(v) => out.put_i64(v.0),
        Datum::TimeTz(v) => {
            out.put_i64(v.time().0);
            out.put_i32(-v.east_secs());
        }
        Datum::Timestamp(v) | Datum::TimestampTz(v) => out.put_i64(v.0),
        Datum::Interval(v) => {
            out.put_i64(v.micros);
            out.put_i32(v.days);
            out.put_i32(v.months);
        }
        Datum::Uuid(v) => out.put_slice(&v.0),
        Datum::Inet(v) => out.put_slice(&v.to_binary()),
        Datum::Oid(v) => out.put_u32(v),
        Datum::MzTimestamp(v) => out.put_u64(v),
        Datum::Array(v) => write_array(ty, v, out),
        Datum::Record(v) => write_record(ty, v, out),
        Datum::Enum(v) => out.put_slice(v.label().as_bytes()),
        Datum::Range(v) => range::write(v, out),
        Datum::Multirange(v) => range::write_multirange(v, out),
        Datum::TsVector(v) => search::write_vector(v, out),
        Datum::TsQuery(v) => search::write_query(v, out),
        Datum::Jsonb(v) => {
            out.put_u8(json::BINARY_VERSION);
            write!(out, "{v}").expect("memory takes all text");
        }
    }
}

fn write_array(ty: &SqlType, array: ArrayRef<'_>, out: &mut BytesMut) {
    let element = ty.element().unwrap_or(SqlType::Text);
    let has_null = array.iter().any(Datum::is_null);
    // Vectors always have their one dimension.
    let empty_vector = array.is_empty() && matches!(ty, SqlType::Int2Vector | SqlType::OidVector);
    out.put_i32(array.ndims() as i32 + i32::from(empty_vector));
    out.put_i32(has_null.into());
    out.put_u32(element.oid());
    if empty_vector {
        out.put_u64(0);
    }
    for dim in array.dims() {
        out.put_u32(dim.length);
        out.put_i32(dim.lower_bound);
    }
    for datum in array.iter() {
        write_sized(&element, datum, out);
    }
}

fn write_record(ty: &SqlType, record: RecordRef<'_>, out: &mut BytesMut) {
    let types = ty.fields().unwrap_or_default();
    out.put_i32(record.iter().count() as i32);
    for (index, field) in record.iter().enumerate() {
        let field_type = types.get(index).unwrap_or(&SqlType::Text);
        out.put_u32(match ty {
            SqlType::Composite(ty) => ty.field_oid(index),
            _ => field_type.oid(),
        });
        write_sized(field_type, field, out);
    }
}

/// A length (-1 for NULL) and the value.
fn write_sized(ty: &SqlType, datum: Datum<'_>, out: &mut BytesMut) {
    if datum.is_null() {
        out.put_i32(-1);
        return;
    }
    let start = out.len();
    out.put_i32(0);
    write_binary(ty, datum, out);
    let length = (out.len() - start - 4) as i32;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}
