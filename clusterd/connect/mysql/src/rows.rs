//! Values of an upstream server as rows of this database. Values from a copy and from the log both
//! come through here, so that they are equal.

use std::borrow::Cow;

use connect::batch::{NewRow, key_of};
use mysql_async::Value;
use repr::format::{parse_datum, to_text};
use repr::{Datum, FormatCtx, Interval, Row, RowArena, RowPacker, SqlType};

use crate::Table;
use crate::error::Problem;
use crate::types::Kind;

/// Makes rows of one table, with buffers that it uses again.
pub(crate) struct RowMaker<'a> {
    pub table: &'a Table,
    /// One for each column.
    pub kinds: Vec<Kind>,
    arena: RowArena,
    packer: RowPacker,
    settings: FormatCtx,
}

impl<'a> RowMaker<'a> {
    pub(crate) fn new(table: &'a Table) -> Result<RowMaker<'a>, Problem> {
        let kinds = table.columns.iter().map(|column| {
            Kind::parse(&column.upstream_type)
                .ok_or_else(|| Problem::ColumnChanged(column.name.clone()))
        });
        Ok(RowMaker {
            table,
            kinds: kinds.collect::<Result<_, _>>()?,
            arena: RowArena::new(),
            packer: RowPacker::default(),
            settings: FormatCtx::default(),
        })
    }

    /// The row of these values, one for each column, and its key.
    pub(crate) fn row(&mut self, values: &[Value]) -> Result<NewRow, Problem> {
        self.arena.clear();
        let Table { columns, key, .. } = self.table;
        let mut datums = Vec::with_capacity(columns.len());
        for ((column, kind), value) in columns.iter().zip(&self.kinds).zip(values) {
            let datum = datum(*kind, &column.ty, value, &self.settings, &self.arena);
            datums.push(datum.map_err(|why| Problem::Value {
                column: column.name.clone(),
                why,
            })?);
        }
        if datums.len() != columns.len() || key.iter().any(|at| datums[*at].is_null()) {
            return Err(Problem::KeyChanged);
        }
        self.packer.extend(&datums);
        Ok(NewRow {
            key: key_of(key.iter().map(|at| (datums[*at], &columns[*at].ty))),
            row: self.packer.finish_row(),
            unchanged: vec![],
        })
    }

    /// The key of a row. Its other values may be null.
    pub(crate) fn key(&mut self, values: &[Value]) -> Result<Row, Problem> {
        Ok(self.row(values)?.key)
    }
}

/// A value as one of `ty`, which is the equal of `kind`, or text.
fn datum<'a>(
    kind: Kind,
    ty: &SqlType,
    value: &'a Value,
    settings: &FormatCtx,
    arena: &'a RowArena,
) -> Result<Datum<'a>, String> {
    let parse = |ty: &SqlType, text: Cow<'a, str>| {
        let text = match text {
            Cow::Borrowed(text) => text,
            Cow::Owned(text) => arena.push_string(text),
        };
        parse_datum(ty, text, settings, arena)
            .map_err(|error| format!("{:.200}", error.to_string()))
    };
    let is_text = *ty == SqlType::Text;
    // For a column in TEXT COLUMNS, the text of its equal.
    let or_text = |equal: &SqlType, datum: Datum<'a>| {
        if is_text {
            Datum::String(arena.push_string(to_text(equal, datum, settings)))
        } else {
            datum
        }
    };
    let integer = |number: i128| {
        let small = match ty {
            SqlType::Int16 => number.try_into().ok().map(Datum::Int16),
            SqlType::Int32 => number.try_into().ok().map(Datum::Int32),
            SqlType::Int64 => number.try_into().ok().map(Datum::Int64),
            _ => None,
        };
        small.map_or_else(|| parse(ty, number.to_string().into()), Ok)
    };
    const NO_TEXT: &str = "its bytes are not text of the column's character set";
    match (kind, value) {
        (_, Value::NULL) => Ok(Datum::Null),
        (Kind::Integer { .. } | Kind::Year, Value::Int(number)) => integer((*number).into()),
        (Kind::Integer { .. } | Kind::Year, Value::UInt(number)) => integer((*number).into()),
        (Kind::Bit { .. }, Value::Bytes(bytes)) if bytes.len() <= 8 => integer(
            bytes
                .iter()
                .fold(0, |number, byte| number << 8 | i128::from(*byte)),
        ),
        (Kind::Float, Value::Float(number)) => {
            Ok(or_text(&SqlType::Float32, Datum::Float32(*number)))
        }
        (Kind::Double, Value::Double(number)) => {
            Ok(or_text(&SqlType::Float64, Datum::Float64(*number)))
        }
        (Kind::Decimal { .. } | Kind::Json | Kind::Uuid, Value::Bytes(bytes)) => {
            let equal = kind.equal().expect("these have an equal");
            let text = str::from_utf8(bytes).map_err(|_| NO_TEXT)?;
            Ok(or_text(&equal, parse(&equal, text.into())?))
        }
        (
            Kind::Date | Kind::DateTime { .. } | Kind::Timestamp { .. },
            &Value::Date(year, month, day, hour, minute, second, micros),
        ) => {
            let mut text = format!("{year:04}-{month:02}-{day:02}");
            if !is_text && (year == 0 || month == 0 || day == 0) {
                return Err(format!("{text} is not a date"));
            }
            if let Kind::DateTime { digits } | Kind::Timestamp { digits } = kind {
                text += &format!(
                    " {}",
                    clock_text(hour.into(), minute, second, micros, digits)
                );
            }
            if let SqlType::TimestampTz(_) = ty {
                text += "+00";
            }
            parse(ty, text.into())
        }
        (Kind::Time { digits }, &Value::Time(is_negative, days, hour, minute, second, micros))
            if days < 100 =>
        {
            let hours = days * 24 + u32::from(hour);
            if is_text {
                let sign = if is_negative { "-" } else { "" };
                let text = clock_text(hours, minute, second, micros, digits);
                return parse(ty, format!("{sign}{text}").into());
            }
            let seconds = (i64::from(hours) * 60 + i64::from(minute)) * 60 + i64::from(second);
            let micros = seconds * 1_000_000 + i64::from(micros);
            Ok(Datum::Interval(Interval::new(
                0,
                0,
                if is_negative { -micros } else { micros },
            )))
        }
        (Kind::Char(charset), Value::Bytes(bytes)) => {
            let text = charset.read(bytes).ok_or(NO_TEXT)?;
            parse(ty, arena.push_str(text.trim_end_matches(' ')).into())
        }
        (Kind::Text(charset) | Kind::Enum(charset) | Kind::Set(charset), Value::Bytes(bytes)) => {
            parse(ty, charset.read(bytes).ok_or(NO_TEXT)?)
        }
        (Kind::Binary { .. } | Kind::Blob | Kind::Geometry, Value::Bytes(bytes)) => {
            Ok(or_text(&SqlType::Bytea, Datum::Bytes(bytes)))
        }
        _ => Err("it has another type".to_owned()),
    }
}

/// A time as the server writes it, with this many digits after the second.
pub(crate) fn clock_text(hours: u32, minute: u8, second: u8, micros: u32, digits: u8) -> String {
    let mut text = format!("{hours:02}:{minute:02}:{second:02}");
    if digits > 0 {
        text += &format!(".{micros:06}")[..=usize::from(digits)];
    }
    text
}
