//! Reads the rows of a file. The caller fetches the ranges that it is asked for.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use parquet::schema::types::TypePtr;
use repr::{RelationDesc, SqlType};

use super::arrow;
use super::column::{Column, uneven};
use super::limits::{check_footer, too_large};
use super::scalar::Scalar;
use super::shape::{Levels, Shape, invalid};
use crate::Error;
use crate::error::damaged;

/// The end of a file: the length of the footer, and `PAR1`.
pub const TAIL_BYTES: u64 = 8;
const FOOTER_BYTES_MAX: usize = 64 << 20;
/// The maximum stored size of a row group's selected columns, which are in memory together.
const GROUP_BYTES_MAX: usize = 1 << 30;
/// About so many values of a column are decoded at a time.
const BATCH_VALUES: usize = 1024;
/// Fewer, if they would be larger than this.
const BATCH_BYTES: usize = 16 << 20;
/// The maximum number of the file's columns that an error lists.
const NAMES_SHOWN: usize = 20;

/// A value for a column of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cell {
    Null,
    /// As SQL reads it.
    Text(String),
    /// A list, a map or a structure.
    Json(String),
}

/// The metadata of a file, and which of its columns are wanted.
pub struct Reader {
    meta: ParquetMetaData,
    size: u64,
    wanted: Vec<SelectedColumn>,
    /// The file's leaf columns, in the order of the positions in `wanted`.
    leaves: Vec<usize>,
}

struct SelectedColumn {
    name: String,
    ty: SqlType,
    shape: Shape,
}

impl Reader {
    /// Where the footer is, by the last [`TAIL_BYTES`] of a file of `size` bytes.
    pub fn footer(tail: &[u8], size: u64) -> Result<Range<u64>, Error> {
        let length = match tail.split_first_chunk() {
            Some((length, b"PAR1")) => u64::from(u32::from_le_bytes(*length)),
            Some((_, b"PARE")) => return Err(Error::Unsupported("encrypted Parquet".to_owned())),
            _ => return Err(damaged("it does not end with PAR1")),
        };
        let end = size.saturating_sub(TAIL_BYTES);
        let start = end.checked_sub(length);
        let start = start.ok_or_else(|| damaged("its footer is longer than the file"))?;
        if length > FOOTER_BYTES_MAX as u64 {
            Err(too_large(
                "the size of the footer in bytes",
                FOOTER_BYTES_MAX,
            ))
        } else {
            Ok(start..end)
        }
    }

    /// Finds the columns of `desc` by their names.
    pub fn new(footer: &[u8], size: u64, desc: &RelationDesc) -> Result<Reader, Error> {
        check_footer(footer)?;
        caught(|| {
            let meta = ParquetMetaDataReader::decode_metadata(footer).map_err(damaged)?;
            let schema = meta.file_metadata().schema_descr();
            let fields = schema.root_schema().get_fields();
            let (mut wanted, mut leaves) = (vec![], vec![]);
            for (name, column) in desc.names.iter().zip(&desc.types) {
                let root = find(name, fields, desc)?;
                wanted.push(SelectedColumn {
                    name: name.clone(),
                    ty: column.ty.clone(),
                    shape: Shape::of(&fields[root], Levels::default(), &mut leaves.len())?,
                });
                let all = 0..schema.num_columns();
                leaves.extend(all.filter(|leaf| schema.get_column_root_idx(*leaf) == root));
            }
            let counts = arrow::counts(meta.file_metadata());
            let counts: Vec<_> = leaves.iter().map(|leaf| counts[*leaf]).collect();
            for SelectedColumn { ty, shape, .. } in &mut wanted {
                shape.count_for(ty, &counts);
            }
            let mut groups = meta.row_groups().iter();
            let rows = groups.try_fold(0i64, |sum, group| sum.checked_add(group.num_rows()));
            // Some writers leave the total at zero.
            let total = meta.file_metadata().num_rows();
            if rows.is_none_or(|rows| rows != total && total != 0) {
                return Err(damaged("its row groups do not add up to its rows"));
            }
            Ok(Reader {
                meta,
                size,
                wanted,
                leaves,
            })
        })
    }

    /// The number of row groups.
    pub fn groups(&self) -> usize {
        self.meta.num_row_groups()
    }

    /// The ranges of the file that [`Reader::rows`] needs.
    pub fn ranges(&self, group: usize) -> Result<Vec<Range<u64>>, Error> {
        let (mut ranges, mut total) = (vec![], 0u64);
        for leaf in &self.leaves {
            let chunk = self.meta.row_group(group).columns().get(*leaf);
            let chunk = chunk.ok_or_else(|| damaged("a row group lacks a column"))?;
            if chunk.file_path().is_some() {
                return Err(Error::Unsupported(
                    "Parquet with columns in other files".to_owned(),
                ));
            }
            // Some writers give zero for a page that does not exist.
            let start = chunk.dictionary_page_offset().filter(|start| *start != 0);
            let start = start.unwrap_or(chunk.data_page_offset());
            let range = match (u64::try_from(start), u64::try_from(chunk.compressed_size())) {
                (Ok(start), Ok(length)) if start + length <= self.size => start..start + length,
                _ => return Err(damaged("a column is outside of the file")),
            };
            total = total.saturating_add(range.end - range.start);
            ranges.push(range);
        }
        if total > GROUP_BYTES_MAX as u64 {
            Err(too_large(
                "the size of a row group in bytes",
                GROUP_BYTES_MAX,
            ))
        } else {
            Ok(ranges)
        }
    }

    /// `chunks`: the contents of [`Reader::ranges`].
    pub fn rows(&self, group: usize, chunks: Vec<Bytes>) -> Result<Rows<'_>, Error> {
        let group = self.meta.row_group(group);
        let left = usize::try_from(group.num_rows()).map_err(|_| uneven())?;
        let mut columns = vec![];
        for (leaf, bytes) in self.leaves.iter().zip(chunks) {
            columns.push(caught(|| Column::new(group.column(*leaf), bytes, left))?);
        }
        let sizes = || columns.iter().map(|column| column.sizes);
        if sizes().map(|of| of.page_bytes_max).sum::<usize>() > GROUP_BYTES_MAX {
            return Err(too_large(
                "the size of one page of each column in bytes",
                GROUP_BYTES_MAX,
            ));
        }
        let values = sizes().map(|of| of.values).max().unwrap_or(0);
        let value_bytes: usize = sizes().map(|of| of.value_bytes_max).sum();
        let batch_values = BATCH_VALUES.min(BATCH_BYTES / value_bytes.max(1));
        Ok(Rows {
            wanted: &self.wanted,
            columns,
            batch_rows: (batch_values.saturating_mul(left) / values.max(1)).clamp(1, BATCH_VALUES),
            left,
            in_batch: 0,
        })
    }
}

/// The field of that name. Failing that, one that differs in case and is not another column's.
fn find(name: &str, fields: &[TypePtr], desc: &RelationDesc) -> Result<usize, Error> {
    let all = |is_it: &dyn Fn(&str) -> bool| -> Vec<usize> {
        (0..fields.len())
            .filter(|i| is_it(fields[*i].name()))
            .collect()
    };
    let mut found = all(&|field| field == name);
    if found.is_empty() {
        found = all(&|field| field.eq_ignore_ascii_case(name) && desc.position(field).is_none());
    }
    let name = name.to_owned();
    match found[..] {
        [only] => Ok(only),
        [] => {
            let names = fields.iter().take(NAMES_SHOWN).map(|field| field.name());
            let more = (fields.len() > NAMES_SHOWN).then_some("and more");
            let found = names.chain(more).collect::<Vec<_>>().join(", ");
            Err(Error::NoColumn { name, found })
        }
        _ => Err(Error::SeveralColumns { name }),
    }
}

/// The rows of one row group.
pub struct Rows<'a> {
    wanted: &'a [SelectedColumn],
    columns: Vec<Column>,
    batch_rows: usize,
    /// Rows that have not been decoded, and decoded ones that have not been returned.
    left: usize,
    in_batch: usize,
}

impl Rows<'_> {
    /// The next row, in the order of the wanted columns. Must not be called after an error.
    pub fn next_row(&mut self) -> Result<Option<Vec<Cell>>, Error> {
        caught(|| {
            if self.in_batch == 0 && !self.next_batch()? {
                return Ok(None);
            }
            self.in_batch -= 1;
            let cells = self.wanted.iter().map(|w| w.cell(&mut self.columns));
            let cells = cells.collect::<Result<_, _>>()?;
            if self.columns.iter().all(|column| column.repetition() == 0) {
                Ok(Some(cells))
            } else {
                Err(uneven())
            }
        })
    }

    fn next_batch(&mut self) -> Result<bool, Error> {
        self.in_batch = self.left.min(self.batch_rows);
        self.left -= self.in_batch;
        for column in &mut self.columns {
            // At the end, this shows a column with too many rows.
            if column.read(self.in_batch.max(1))? != self.in_batch {
                return Err(uneven());
            }
        }
        Ok(self.in_batch > 0)
    }
}

impl SelectedColumn {
    fn cell(&self, columns: &mut [Column]) -> Result<Cell, Error> {
        let Some(shape) = self.shape.unless_null(columns)? else {
            return Ok(Cell::Null);
        };
        let mut text = String::new();
        let Shape::Leaf(leaf, scalar) = shape else {
            shape.write(&self.name, columns, &mut text)?;
            return Ok(Cell::Json(text));
        };
        let scalar = match (*scalar, &self.ty) {
            (Scalar::Binary | Scalar::String | Scalar::Json, SqlType::Bytea) => Scalar::Binary,
            // Older writers do not mark their texts. A text for a JSON column is read as JSON, as
            // in CSV.
            (Scalar::Binary | Scalar::String | Scalar::Json, _) => Scalar::String,
            (_, SqlType::Json | SqlType::Jsonb) => {
                shape.write(&self.name, columns, &mut text)?;
                return Ok(Cell::Text(text));
            }
            (scalar, _) => scalar,
        };
        let written = scalar.write(columns[*leaf].take()?, &mut text);
        written.map_err(|problem| invalid(&self.name, problem))?;
        Ok(Cell::Text(text))
    }
}

/// The decoder panics on some damaged files.
fn caught<T>(decode: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    let caught = catch_unwind(AssertUnwindSafe(decode));
    caught.unwrap_or_else(|_| Err(damaged("it cannot be decoded")))
}
