//! Writes rows as JSON objects. Numerics are strings, because most readers of JSON would round
//! them.

use std::fmt::{self, Write};

use catalog::Column;
use repr::format::{to_text, write_text};
use repr::json::escape_into;
use repr::{ArrayDim, Datum, DatumIter, FormatCtx, SqlType};

use super::field_names;

pub(super) struct Writer {
    /// The columns to write, each with its place in a row.
    columns: Vec<(usize, Column)>,
    settings: FormatCtx,
    is_portable: bool,
}

impl Writer {
    pub fn new(columns: &[Column], places: &[usize]) -> Writer {
        Writer {
            columns: places.iter().map(|&at| (at, columns[at].clone())).collect(),
            settings: FormatCtx::default(),
            is_portable: false,
        }
    }

    pub fn set_portable(&mut self, is_portable: bool) {
        self.is_portable = is_portable;
    }

    pub fn message(&self, row: &[Datum<'_>]) -> Vec<u8> {
        written(|out| self.row(Some(row), out))
    }

    pub fn event(&self, before: Option<&[Datum<'_>]>, after: Option<&[Datum<'_>]>) -> Vec<u8> {
        written(|out| {
            out.push_str("{\"before\":");
            self.row(before, out)?;
            out.push_str(",\"after\":");
            self.row(after, out)?;
            out.write_char('}')
        })
    }

    fn row(&self, row: Option<&[Datum<'_>]>, out: &mut String) -> fmt::Result {
        let Some(row) = row else {
            return out.write_str("null");
        };
        let columns = self.columns.iter();
        self.object(columns.map(|(at, one)| (&one.name, &one.ty, row[*at])), out)
    }

    fn object<'a>(
        &self,
        fields: impl Iterator<Item = (&'a String, &'a SqlType, Datum<'a>)>,
        out: &mut String,
    ) -> fmt::Result {
        out.push('{');
        for (index, (name, ty, datum)) in fields.enumerate() {
            if index > 0 {
                out.push(',');
            }
            escape_into(name, out)?;
            out.push(':');
            self.value(ty, datum, out)?;
        }
        out.write_char('}')
    }

    fn value(&self, ty: &SqlType, datum: Datum<'_>, out: &mut String) -> fmt::Result {
        let mut bare = || write_text(ty, datum, &self.settings, out);
        match (datum, ty) {
            (Datum::Int64(value), _) if self.is_portable => write!(out, "\"{value}\""),
            (Datum::Timestamp(_) | Datum::TimestampTz(_), _) if self.is_portable => {
                let text = to_text(ty, datum, &self.settings);
                escape_into(&rfc_3339(&text).unwrap_or(text), out)
            }
            (Datum::Int16(_) | Datum::Int32(_) | Datum::Int64(_) | Datum::Jsonb(_), _)
            | (Datum::String(_), SqlType::Json) => bare(),
            (Datum::Float32(value), _) if value.is_finite() => bare(),
            (Datum::Float64(value), _) if value.is_finite() => bare(),
            (Datum::Null, _) => out.write_str("null"),
            (Datum::Bool(value), _) => write!(out, "{value}"),
            (Datum::Oid(value), _) => write!(out, "{value}"),
            (Datum::String(text), _) => escape_into(text, out),
            (Datum::Array(array), _) if array.is_empty() && ty.element().is_some() => {
                out.write_str("[]")
            }
            (Datum::Array(array), _) if let Some(element) = ty.element() => {
                let dims: Vec<_> = array.dims().collect();
                self.array(&element, &dims, &mut array.iter(), out)
            }
            (Datum::Record(record), _) if let Some(types) = ty.fields() => {
                let names = field_names(ty);
                let datums = record.iter().chain(std::iter::repeat(Datum::Null));
                let fields = names.iter().zip(types).zip(datums);
                self.object(fields.map(|((name, ty), datum)| (name, ty, datum)), out)
            }
            _ => escape_into(&to_text(ty, datum, &self.settings), out),
        }
    }

    /// Each dimension is a level of JSON arrays.
    fn array(
        &self,
        element: &SqlType,
        dims: &[ArrayDim],
        items: &mut DatumIter<'_>,
        out: &mut String,
    ) -> fmt::Result {
        let Some((dim, inner)) = dims.split_first() else {
            return self.value(element, items.next().expect("as the dimensions say"), out);
        };
        out.push('[');
        for index in 0..dim.length {
            if index > 0 {
                out.push(',');
            }
            self.array(element, inner, items, out)?;
        }
        out.write_char(']')
    }
}

/// Converts the SQL text of a timestamp in UTC. `None` for infinity and outside of the years 1 to 9999.
fn rfc_3339(text: &str) -> Option<String> {
    let (date, time) = text.split_once(' ')?;
    let time = time.strip_suffix("+00").unwrap_or(time);
    (date.len() == "YYYY-MM-DD".len() && !time.ends_with("BC")).then(|| format!("{date}T{time}Z"))
}

fn written(write: impl FnOnce(&mut String) -> fmt::Result) -> Vec<u8> {
    let mut out = String::new();
    write(&mut out).expect("a string takes everything");
    out.into_bytes()
}
