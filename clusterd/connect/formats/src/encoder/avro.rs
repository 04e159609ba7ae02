//! Writes rows as Avro records, and the schemas of these.

use std::collections::BTreeSet;

use catalog::Column;
use num_bigint::BigInt;
use repr::format::to_text;
use repr::numeric::fit_typmod;
use repr::time::UNIX_TO_PG_EPOCH_DAYS;
use repr::{Datum, FormatCtx, NumericTypmod, RowArena, SqlType};
use serde_json::{Value as Json, json};

use super::field_names;
use crate::Error;
use crate::wire::{write_bytes, write_zigzag};

pub(super) struct Writer {
    fields: Vec<Field>,
    /// The place of each field in a row.
    places: Vec<usize>,
    settings: FormatCtx,
}

struct Field {
    name: String,
    form: Form,
    nullable: bool,
}

/// The Avro type that an SQL type is written as.
enum Form {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    Decimal(NumericTypmod),
    Date,
    Time,
    Timestamp,
    /// A string with the text form of a value.
    Text(SqlType),
    /// An array with nullable items.
    Array(Box<Form>),
    Record(Vec<Field>),
}

impl Writer {
    pub fn new(columns: &[Column], places: &[usize]) -> Writer {
        // Named among all columns, so that a column has the same name in keys and in values.
        let names = valid_names(columns.iter().map(|column| column.name.clone()).collect());
        let field = |&at: &usize| Field {
            name: names[at].clone(),
            form: Form::of(&columns[at].ty),
            nullable: columns[at].nullable,
        };
        Writer {
            fields: places.iter().map(field).collect(),
            places: places.to_vec(),
            settings: FormatCtx::default(),
        }
    }

    pub fn schema(&self, name: &str) -> Json {
        record_schema(name, &self.fields, &mut 0)
    }

    pub fn event_schema(&self) -> Json {
        json!({"type": "record", "name": "envelope", "fields": [
            {"name": "before", "type": ["null", self.schema("row")], "default": null},
            {"name": "after", "type": ["null", "row"], "default": null},
        ]})
    }

    pub fn record(&self, row: &[Datum<'_>], out: &mut Vec<u8>) -> Result<(), Error> {
        self.fields(&self.fields, self.places.iter().map(|at| row[*at]), out)
    }

    pub fn event(
        &self,
        before: Option<&[Datum<'_>]>,
        after: Option<&[Datum<'_>]>,
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        for row in [before, after] {
            write_zigzag(row.is_some().into(), out);
            if let Some(row) = row {
                self.record(row, out)?;
            }
        }
        Ok(())
    }

    fn fields<'a>(
        &self,
        fields: &[Field],
        mut datums: impl Iterator<Item = Datum<'a>>,
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        for field in fields {
            let datum = datums.next().unwrap_or(Datum::Null);
            let written = if field.nullable {
                self.nullable(&field.form, datum, out)
            } else {
                self.value(&field.form, datum, out)
            };
            written.map_err(|error| error.in_field(&field.name))?;
        }
        Ok(())
    }

    fn nullable(&self, form: &Form, datum: Datum<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
        write_zigzag((!datum.is_null()).into(), out);
        match datum {
            Datum::Null => Ok(()),
            _ => self.value(form, datum, out),
        }
    }

    fn value(&self, form: &Form, datum: Datum<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
        match (form, datum) {
            (_, Datum::Null) => {
                return Err(Error::new("it is NULL, but the schema is not nullable"));
            }
            (Form::Boolean, Datum::Bool(value)) => out.push(value.into()),
            (Form::Int, Datum::Int16(value)) => write_zigzag(value.into(), out),
            (Form::Int, Datum::Int32(value)) => write_zigzag(value.into(), out),
            (Form::Long, Datum::Int64(value)) => write_zigzag(value, out),
            (Form::Long, Datum::Oid(value)) => write_zigzag(value.into(), out),
            (Form::Float, Datum::Float32(value)) => out.extend(value.to_le_bytes()),
            (Form::Double, Datum::Float64(value)) => out.extend(value.to_le_bytes()),
            (Form::Bytes, Datum::Bytes(bytes)) => write_bytes(bytes, out),
            (Form::Decimal(typmod), Datum::Numeric(_) | Datum::Decimal(_)) => {
                write_bytes(&unscaled(datum, *typmod)?.to_signed_bytes_be(), out);
            }
            // The infinities are the ends of the range, here and there.
            (Form::Date, Datum::Date(date)) => {
                let shift = if date.is_finite() {
                    UNIX_TO_PG_EPOCH_DAYS
                } else {
                    0
                };
                write_zigzag(i64::from(date.0) + i64::from(shift), out);
            }
            (Form::Time, Datum::Time(time)) => write_zigzag(time.0, out),
            (Form::Timestamp, Datum::Timestamp(at) | Datum::TimestampTz(at)) => {
                let micros = if at.is_finite() {
                    at.to_unix_micros()
                } else {
                    Some(at.0)
                };
                write_zigzag(micros.ok_or_else(|| no_equal("so late a timestamp"))?, out);
            }
            (Form::Text(_), Datum::String(text)) => write_bytes(text.as_bytes(), out),
            (Form::Text(ty), _) => write_bytes(to_text(ty, datum, &self.settings).as_bytes(), out),
            (Form::Array(_), Datum::Array(array)) if array.ndims() > 1 => {
                return Err(no_equal("an array of several dimensions"));
            }
            (Form::Array(form), Datum::Array(array)) => {
                if !array.is_empty() {
                    write_zigzag(array.len() as i64, out);
                }
                for item in array {
                    self.nullable(form, item, out)?;
                }
                out.push(0);
            }
            (Form::Record(fields), Datum::Record(record)) => {
                self.fields(fields, record.iter(), out)?;
            }
            _ => return Err(Error::new("the value does not have the type of its column")),
        }
        Ok(())
    }
}

/// The digits of a number at the scale of its type.
fn unscaled(number: Datum<'_>, typmod: NumericTypmod) -> Result<BigInt, Error> {
    let arena = RowArena::new();
    match fit_typmod(number, typmod, &arena) {
        Ok(Datum::Numeric(fitted)) if fitted.is_finite() => Ok(fitted.mantissa().into()),
        Ok(Datum::Decimal(fitted)) => Ok(fitted.unpack().mantissa().clone()),
        _ => Err(no_equal("a decimal that is NaN or out of range")),
    }
}

fn no_equal(what: &str) -> Error {
    Error::unsupported(format!("Avro cannot hold {what}"))
        .with_hint("Cast the column to text in a view, or use FORMAT JSON.")
}

impl Form {
    fn of(ty: &SqlType) -> Form {
        if let Some(element) = ty.element() {
            return Form::Array(Box::new(Form::of(&element)));
        }
        if let Some(types) = ty.fields() {
            let fields = valid_names(field_names(ty)).into_iter().zip(types);
            let field = |(name, ty)| Field {
                name,
                form: Form::of(ty),
                nullable: true,
            };
            return Form::Record(fields.map(field).collect());
        }
        match ty {
            SqlType::Bool => Form::Boolean,
            SqlType::Int16 | SqlType::Int32 => Form::Int,
            SqlType::Int64 | SqlType::Oid => Form::Long,
            SqlType::Float32 => Form::Float,
            SqlType::Float64 => Form::Double,
            SqlType::Bytea => Form::Bytes,
            SqlType::Numeric(Some(typmod))
                if (0..=typmod.precision as i16).contains(&typmod.scale) =>
            {
                Form::Decimal(*typmod)
            }
            SqlType::Date => Form::Date,
            SqlType::Time | SqlType::TimeDigits(_) => Form::Time,
            SqlType::Timestamp(_) | SqlType::TimestampTz(_) => Form::Timestamp,
            // Every type has a text form, also one that is added later.
            other => Form::Text(other.clone()),
        }
    }

    /// `records` counts the nested records, which need distinct names.
    fn schema(&self, records: &mut usize) -> Json {
        let logical = |ty, name| json!({"type": ty, "logicalType": name});
        match self {
            Form::Boolean => json!("boolean"),
            Form::Int => json!("int"),
            Form::Long => json!("long"),
            Form::Float => json!("float"),
            Form::Double => json!("double"),
            Form::Bytes => json!("bytes"),
            Form::Decimal(NumericTypmod { precision, scale }) => {
                json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
            }
            Form::Date => logical("int", "date"),
            Form::Time => logical("long", "time-micros"),
            Form::Timestamp => logical("long", "timestamp-micros"),
            Form::Text(SqlType::Uuid) => logical("string", "uuid"),
            Form::Text(SqlType::Jsonb) => {
                json!({"type": "string", "connect.name": "io.debezium.data.Json"})
            }
            Form::Text(_) => json!("string"),
            Form::Array(form) => json!({"type": "array", "items": ["null", form.schema(records)]}),
            Form::Record(fields) => {
                *records += 1;
                record_schema(&format!("record{records}"), fields, records)
            }
        }
    }
}

fn record_schema(name: &str, fields: &[Field], records: &mut usize) -> Json {
    let fields = fields.iter().map(|field| {
        let ty = field.form.schema(records);
        if field.nullable {
            json!({"name": field.name, "type": ["null", ty], "default": null})
        } else {
            json!({"name": field.name, "type": ty})
        }
    });
    json!({"type": "record", "name": name, "fields": fields.collect::<Json>()})
}

/// Distinct names of letters, digits and underscores. Valid names are kept.
fn valid_names(names: Vec<String>) -> Vec<String> {
    let valid = |name: &str| {
        let name = name.replace(|one: char| !one.is_ascii_alphanumeric(), "_");
        if name.starts_with(|first: char| !first.is_ascii_digit()) {
            name
        } else {
            format!("_{name}")
        }
    };
    let reserved: BTreeSet<_> = names.iter().filter(|name| valid(name) == **name).collect();
    let mut taken = BTreeSet::new();
    let mut distinct = Vec::new();
    for name in &names {
        let stem = valid(name);
        let numbered = (1..).map(|number| format!("{stem}{number}"));
        let mut choices = std::iter::once(stem.clone()).chain(numbered);
        let free = choices.find(|choice| {
            (choice == name || !reserved.contains(choice)) && taken.insert(choice.clone())
        });
        distinct.push(free.expect("numbers do not end"));
    }
    distinct
}
