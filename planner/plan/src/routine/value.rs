//! The value of a variable.

use repr::{Datum, Row};

/// An owned datum. Numbers, over which loops mostly compute, are neither packed nor decoded.
#[derive(Clone, Debug)]
pub enum Value {
    Plain(Datum<'static>),
    /// A row with one column.
    Packed(Row),
}

impl Value {
    pub const NULL: Value = Value::Plain(Datum::Null);

    #[inline]
    pub fn of(datum: Datum<'_>) -> Value {
        Value::Plain(match datum {
            Datum::Null => Datum::Null,
            Datum::Bool(value) => Datum::Bool(value),
            Datum::Int16(value) => Datum::Int16(value),
            Datum::Int32(value) => Datum::Int32(value),
            Datum::Int64(value) => Datum::Int64(value),
            Datum::Float64(value) => Datum::Float64(value),
            other => return Value::Packed(Row::pack_slice(&[other])),
        })
    }

    #[inline]
    pub fn datum(&self) -> Datum<'_> {
        match self {
            Value::Plain(datum) => *datum,
            Value::Packed(row) => row.iter().next().unwrap_or(Datum::Null),
        }
    }

    /// The size by which reading or making the value costs fuel.
    #[inline]
    pub(super) fn byte_len(&self) -> usize {
        match self {
            Value::Plain(_) => 0,
            Value::Packed(row) => row.byte_len(),
        }
    }

    #[inline]
    pub fn heap_bytes(&self) -> usize {
        match self {
            Value::Plain(_) => 0,
            Value::Packed(row) => row.heap_bytes(),
        }
    }
}

impl From<Row> for Value {
    fn from(row: Row) -> Value {
        Value::Packed(row)
    }
}
