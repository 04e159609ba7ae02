//! Writes rows as one file.

use std::sync::Arc;

use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::{ByteArray, FixedLenByteArray};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type;
use repr::time::UNIX_TO_PG_EPOCH_DAYS;
use repr::{Datum, NumericTypmod, RelationDesc, Row, SqlType};

use crate::Error;

/// A row group ends when its values take so much memory.
const GROUP_BYTES: usize = 32 << 20;
/// The most digits that common readers take in a decimal.
const PRECISION_MAX: u16 = 38;

/// Gives the text of a value whose type Parquet does not have.
pub type TextOf<'a> = &'a dyn Fn(&SqlType, Datum<'_>) -> String;

/// Collects rows, and gives out the file piece by piece.
pub struct Writer {
    file: SerializedFileWriter<Vec<u8>>,
    columns: Vec<Column>,
    /// The approximate size of the rows buffered for the next row group: uncompressed in the file
    /// (`pending`), and in memory (`held`).
    pending: usize,
    held: usize,
}

struct Column {
    name: String,
    /// The column's type, or the element type of a list.
    ty: SqlType,
    is_list: bool,
    stored: Stored,
    values: Values,
}

#[derive(Clone, Copy)]
enum Stored {
    /// As Parquet's equal of the type.
    Same,
    Decimal {
        scale: u16,
    },
    Text,
}

/// A column's levels and values. Only the value buffer for the column's type is used.
#[derive(Default)]
struct Values {
    definition: Vec<i16>,
    repetition: Vec<i16>,
    bools: Vec<bool>,
    int32s: Vec<i32>,
    int64s: Vec<i64>,
    floats: Vec<f32>,
    doubles: Vec<f64>,
    arrays: Vec<ByteArray>,
    fixed: Vec<FixedLenByteArray>,
}

impl Writer {
    pub fn new(desc: &RelationDesc) -> Result<Writer, Error> {
        let (mut columns, mut fields) = (vec![], vec![]);
        for (name, column) in desc.names.iter().zip(&desc.types) {
            let (column, field) = Column::new(name, &column.ty).map_err(Error::Write)?;
            columns.push(column);
            fields.push(Arc::new(field));
        }
        let schema = Type::group_type_builder("schema")
            .with_fields(fields)
            .build();
        let schema = Arc::new(schema.map_err(Error::Write)?);
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY);
        let file = SerializedFileWriter::new(vec![], schema, Arc::new(properties.build()));
        Ok(Writer {
            file: file.map_err(Error::Write)?,
            columns,
            pending: 0,
            held: 0,
        })
    }

    /// Adds a row. If that completes a row group, it is appended to `out`.
    pub fn row(&mut self, row: &Row, text: TextOf<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
        let mut entries = 0;
        for (column, datum) in self.columns.iter_mut().zip(row.iter()) {
            let before = column.values.definition.len();
            column.push(datum, text).map_err(|what| Error::Unwritable {
                column: column.name.clone(),
                what,
            })?;
            entries += column.values.definition.len() - before;
        }
        self.pending += row.byte_len();
        self.held += row.byte_len() + entries * size_of::<ByteArray>();
        if self.held >= GROUP_BYTES {
            self.end_group().map_err(Error::Write)?;
            out.append(self.file.inner_mut());
        }
        Ok(())
    }

    /// About how many bytes the rows that have not been given out will take, before compression.
    pub fn pending_bytes(&self) -> usize {
        self.pending
    }

    /// Appends the rest of the file.
    pub fn finish(mut self, out: &mut Vec<u8>) -> Result<(), Error> {
        self.end_group().map_err(Error::Write)?;
        out.append(&mut self.file.into_inner().map_err(Error::Write)?);
        Ok(())
    }

    fn end_group(&mut self) -> Result<(), ParquetError> {
        if self.held == 0 {
            return Ok(());
        }
        (self.pending, self.held) = (0, 0);
        let mut group = self.file.next_row_group()?;
        for column in &mut self.columns {
            let mut writer = group.next_column()?.expect("a leaf for each column");
            let values = std::mem::take(&mut column.values);
            let def = Some(&values.definition[..]);
            let rep = column.is_list.then_some(&values.repetition[..]);
            match writer.untyped() {
                ColumnWriter::BoolColumnWriter(w) => w.write_batch(&values.bools, def, rep),
                ColumnWriter::Int32ColumnWriter(w) => w.write_batch(&values.int32s, def, rep),
                ColumnWriter::Int64ColumnWriter(w) => w.write_batch(&values.int64s, def, rep),
                ColumnWriter::FloatColumnWriter(w) => w.write_batch(&values.floats, def, rep),
                ColumnWriter::DoubleColumnWriter(w) => w.write_batch(&values.doubles, def, rep),
                ColumnWriter::ByteArrayColumnWriter(w) => w.write_batch(&values.arrays, def, rep),
                ColumnWriter::FixedLenByteArrayColumnWriter(w) => {
                    w.write_batch(&values.fixed, def, rep)
                }
                ColumnWriter::Int96ColumnWriter(_) => unreachable!("no type is stored as INT96"),
            }?;
            writer.close()?;
        }
        group.close().map(drop)
    }
}

impl Column {
    fn new(name: &str, ty: &SqlType) -> Result<(Column, Type), ParquetError> {
        let (ty, is_list) = match ty {
            // In a list, a reader could not tell JSON's arrays from further dimensions.
            SqlType::Array(element) if !matches!(**element, SqlType::Json | SqlType::Jsonb) => {
                (&**element, true)
            }
            ty => (ty, false),
        };
        let (stored, mut field) = leaf(if is_list { "element" } else { name }, ty)?;
        if is_list {
            let entry = Type::group_type_builder("list")
                .with_repetition(Repetition::REPEATED)
                .with_fields(vec![Arc::new(field)]);
            field = Type::group_type_builder(name)
                .with_repetition(Repetition::OPTIONAL)
                .with_logical_type(Some(LogicalType::List))
                .with_fields(vec![Arc::new(entry.build()?)])
                .build()?;
        }
        let column = Column {
            name: name.to_owned(),
            ty: ty.clone(),
            is_list,
            stored,
            values: Values::default(),
        };
        Ok((column, field))
    }

    /// An error says what cannot be stored.
    fn push(&mut self, datum: Datum<'_>, text: TextOf<'_>) -> Result<(), &'static str> {
        let array = match datum {
            Datum::Array(array) if self.is_list => array,
            datum => return self.entry(datum, 0, 0, text),
        };
        if array.ndims() > 1 || array.dims().any(|dim| dim.lower_bound != 1) {
            return Err("an array with several dimensions or a lower bound other than 1");
        }
        if array.is_empty() {
            return self.entry(Datum::Null, 1, 0, text);
        }
        let mut elements = array.iter().enumerate();
        elements.try_for_each(|(i, element)| self.entry(element, 2, (i > 0).into(), text))
    }

    /// `definition`: the level of a NULL in this place.
    fn entry(
        &mut self,
        datum: Datum<'_>,
        definition: i16,
        repetition: i16,
        text: TextOf<'_>,
    ) -> Result<(), &'static str> {
        let values = &mut self.values;
        values.repetition.push(repetition);
        values
            .definition
            .push(definition + i16::from(!datum.is_null()));
        match (self.stored, datum) {
            (_, Datum::Null) => {}
            (Stored::Decimal { scale }, datum) => {
                let number = unscaled(datum, scale).ok_or("a numeric that is not finite")?;
                values.fixed.push(number.to_be_bytes().to_vec().into());
            }
            (Stored::Same, Datum::Bool(value)) => values.bools.push(value),
            (Stored::Same, Datum::Int16(value)) => values.int32s.push(value.into()),
            (Stored::Same, Datum::Int32(value)) => values.int32s.push(value),
            (Stored::Same, Datum::Oid(value)) => values.int32s.push(value.cast_signed()),
            (Stored::Same, Datum::Int64(value)) => values.int64s.push(value),
            (Stored::Same, Datum::MzTimestamp(value)) => values.int64s.push(value.cast_signed()),
            (Stored::Same, Datum::Float32(value)) => values.floats.push(value),
            (Stored::Same, Datum::Float64(value)) => values.doubles.push(value),
            (Stored::Same, Datum::Bytes(value)) => values.arrays.push(value.into()),
            (Stored::Same, Datum::Uuid(value)) => values.fixed.push(value.0.to_vec().into()),
            (Stored::Same, Datum::Time(time)) => values.int64s.push(time.0),
            (Stored::Same, Datum::Date(date)) => {
                let days = date.0.checked_add(UNIX_TO_PG_EPOCH_DAYS);
                let days = days.filter(|_| date.is_finite());
                values.int32s.push(days.ok_or("an infinite date")?);
            }
            (Stored::Same, Datum::Timestamp(time) | Datum::TimestampTz(time)) => {
                let micros = time.to_unix_micros().filter(|_| time.is_finite());
                values
                    .int64s
                    .push(micros.ok_or("an infinite or too late timestamp")?);
            }
            (Stored::Same | Stored::Text, datum) => {
                values
                    .arrays
                    .push(text(&self.ty, datum).into_bytes().into());
            }
        }
        Ok(())
    }
}

fn unscaled(datum: Datum<'_>, scale: u16) -> Option<i128> {
    match datum {
        Datum::Numeric(number) if number.is_finite() => {
            let missing = scale.checked_sub(number.scale())?;
            number
                .mantissa()
                .checked_mul(10i128.checked_pow(missing.into())?)
        }
        _ => None,
    }
}

fn leaf(name: &str, ty: &SqlType) -> Result<(Stored, Type), ParquetError> {
    let of = |physical, logical| {
        Type::primitive_type_builder(name, physical)
            .with_repetition(Repetition::OPTIONAL)
            .with_logical_type(logical)
    };
    let fixed = |logical| of(Physical::FIXED_LEN_BYTE_ARRAY, Some(logical)).with_length(16);
    let timestamp = |is_utc| Some(LogicalType::timestamp(is_utc, TimeUnit::MICROS));
    let mut stored = Stored::Same;
    let builder = match ty {
        SqlType::Bool => of(Physical::BOOLEAN, None),
        SqlType::Int16 => of(Physical::INT32, Some(LogicalType::integer(16, true))),
        SqlType::Int32 => of(Physical::INT32, None),
        SqlType::Int64 => of(Physical::INT64, None),
        SqlType::Oid => of(Physical::INT32, Some(LogicalType::integer(32, false))),
        SqlType::MzTimestamp => of(Physical::INT64, Some(LogicalType::integer(64, false))),
        SqlType::Float32 => of(Physical::FLOAT, None),
        SqlType::Float64 => of(Physical::DOUBLE, None),
        SqlType::Bytea => of(Physical::BYTE_ARRAY, None),
        SqlType::Uuid => fixed(LogicalType::Uuid),
        SqlType::Date => of(Physical::INT32, Some(LogicalType::Date)),
        SqlType::Time | SqlType::TimeDigits(_) => of(
            Physical::INT64,
            Some(LogicalType::time(false, TimeUnit::MICROS)),
        ),
        SqlType::Timestamp(_) => of(Physical::INT64, timestamp(false)),
        SqlType::TimestampTz(_) => of(Physical::INT64, timestamp(true)),
        SqlType::Numeric(Some(NumericTypmod { precision, scale }))
            if *precision <= PRECISION_MAX && (0..=precision.cast_signed()).contains(scale) =>
        {
            stored = Stored::Decimal {
                scale: scale.cast_unsigned(),
            };
            let (precision, scale) = (i32::from(*precision), i32::from(*scale));
            let decimal = fixed(LogicalType::decimal(scale, precision));
            decimal.with_precision(precision).with_scale(scale)
        }
        other => {
            stored = Stored::Text;
            if matches!(other, SqlType::Json | SqlType::Jsonb) {
                of(Physical::BYTE_ARRAY, Some(LogicalType::Json))
            } else {
                of(Physical::BYTE_ARRAY, Some(LogicalType::String))
            }
        }
    };
    Ok((stored, builder.build()?))
}
