//! The values of one leaf column of a row group, with their levels.

use bytes::Bytes;
use parquet::basic::Compression;
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::{ByteArray, DataType, FixedLenByteArray, Int96};
use parquet::file::metadata::ColumnChunkMetaData;

use super::limits::{Sizes, check_pages};
use super::pages::Pages;
use super::scalar::Raw;
use crate::Error;
use crate::error::damaged;

/// Reads a batch of rows at a time, and steps through it.
pub(super) struct Column {
    reader: ColumnReader,
    pub sizes: Sizes,
    definition_max: i16,
    values: Values,
    levels: Levels,
    /// Positions in `levels` and `values`.
    level: usize,
    value: usize,
}

/// Value buffers. Only the one for the column's type is used.
#[derive(Default)]
struct Values {
    bools: Vec<bool>,
    int32s: Vec<i32>,
    int64s: Vec<i64>,
    int96s: Vec<Int96>,
    floats: Vec<f32>,
    doubles: Vec<f64>,
    arrays: Vec<ByteArray>,
    fixed: Vec<FixedLenByteArray>,
}

/// A kind of level is not stored if it is always zero.
#[derive(Default)]
struct Levels {
    count: usize,
    definition: Vec<i16>,
    repetition: Vec<i16>,
}

impl Column {
    pub fn new(meta: &ColumnChunkMetaData, bytes: Bytes, rows: usize) -> Result<Column, Error> {
        if matches!(
            meta.compression(),
            Compression::LZO | Compression::BROTLI(_)
        ) {
            let what = "Parquet that is compressed with Brotli or LZO";
            return Err(Error::Unsupported(what.to_owned()));
        }
        let described = meta.column_descr_ptr();
        let sizes = check_pages(&bytes, described.max_rep_level() > 0, meta.compression())?;
        let pages = Pages::new(meta, bytes, rows);
        Ok(Column {
            definition_max: described.max_def_level(),
            reader: get_column_reader(described, Box::new(pages.map_err(damaged)?)),
            sizes,
            values: Values::default(),
            levels: Levels::default(),
            level: 0,
            value: 0,
        })
    }

    /// Replaces the batch by the next one, of at most `rows`. Returns how many it has.
    pub fn read(&mut self, rows: usize) -> Result<usize, Error> {
        if self.level != self.levels.count {
            return Err(uneven());
        }
        (self.level, self.value) = (0, 0);
        let (levels, values) = (&mut self.levels, &mut self.values);
        match &mut self.reader {
            ColumnReader::BoolColumnReader(r) => levels.read(r, rows, &mut values.bools),
            ColumnReader::Int32ColumnReader(r) => levels.read(r, rows, &mut values.int32s),
            ColumnReader::Int64ColumnReader(r) => levels.read(r, rows, &mut values.int64s),
            ColumnReader::Int96ColumnReader(r) => levels.read(r, rows, &mut values.int96s),
            ColumnReader::FloatColumnReader(r) => levels.read(r, rows, &mut values.floats),
            ColumnReader::DoubleColumnReader(r) => levels.read(r, rows, &mut values.doubles),
            ColumnReader::ByteArrayColumnReader(r) => levels.read(r, rows, &mut values.arrays),
            ColumnReader::FixedLenByteArrayColumnReader(r) => {
                levels.read(r, rows, &mut values.fixed)
            }
        }
    }

    /// The definition level of the next value.
    pub fn definition(&self) -> Result<i16, Error> {
        if self.level < self.levels.count {
            Ok(self.levels.definition.get(self.level).copied().unwrap_or(0))
        } else {
            Err(uneven())
        }
    }

    /// The repetition level of the next value. Zero at the end of the batch, as at the start of a
    /// row.
    pub fn repetition(&self) -> i16 {
        self.levels.repetition.get(self.level).copied().unwrap_or(0)
    }

    /// Steps over the entry of a NULL or an empty list.
    pub fn skip(&mut self) -> Result<(), Error> {
        if self.definition()? >= self.definition_max {
            return Err(uneven());
        }
        self.level += 1;
        Ok(())
    }

    pub fn take(&mut self) -> Result<Raw<'_>, Error> {
        if self.definition()? != self.definition_max {
            return Err(uneven());
        }
        let (at, values) = (self.value, &self.values);
        (self.level, self.value) = (self.level + 1, at + 1);
        let raw = match &self.reader {
            ColumnReader::BoolColumnReader(_) => values.bools.get(at).map(|v| Raw::Bool(*v)),
            ColumnReader::Int32ColumnReader(_) => values.int32s.get(at).map(|v| Raw::Int32(*v)),
            ColumnReader::Int64ColumnReader(_) => values.int64s.get(at).map(|v| Raw::Int64(*v)),
            ColumnReader::Int96ColumnReader(_) => {
                values.int96s.get(at).map(|v| Raw::Int96(v.data()))
            }
            ColumnReader::FloatColumnReader(_) => values.floats.get(at).map(|v| Raw::Float(*v)),
            ColumnReader::DoubleColumnReader(_) => values.doubles.get(at).map(|v| Raw::Double(*v)),
            ColumnReader::ByteArrayColumnReader(_) => {
                values.arrays.get(at).map(|v| Raw::Bytes(v.data()))
            }
            ColumnReader::FixedLenByteArrayColumnReader(_) => {
                values.fixed.get(at).map(|v| Raw::Bytes(v.data()))
            }
        };
        raw.ok_or_else(uneven)
    }
}

impl Levels {
    fn read<T: DataType>(
        &mut self,
        reader: &mut ColumnReaderImpl<T>,
        rows: usize,
        values: &mut Vec<T::T>,
    ) -> Result<usize, Error> {
        values.clear();
        self.definition.clear();
        self.repetition.clear();
        let (definition, repetition) = (Some(&mut self.definition), Some(&mut self.repetition));
        let read = reader.read_records(rows, definition, repetition, values);
        let (rows, _, levels) = read.map_err(damaged)?;
        self.count = levels;
        Ok(rows)
    }
}

pub(super) fn uneven() -> Error {
    damaged("its columns do not have the same rows")
}
