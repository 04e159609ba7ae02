//! Values that an upstream server sends as text, as rows of this database.

use super::source::{Column, Table};
use crate::batch::{NewRow, key_of};
use crate::{Error, RowOrigin, TableId};
use repr::format::{read_datum, text_of};
use repr::{Datum, FormatCtx, Row, RowArena, RowPacker, SqlError};

/// Makes rows, with buffers that it uses again.
#[derive(Default)]
pub(super) struct RowReader {
    arena: RowArena,
    packer: RowPacker,
    settings: FormatCtx,
    /// Where the next rows come from.
    pub place: RowOrigin,
}

/// A value of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Field<'a> {
    Null,
    Text(&'a [u8]),
    /// As it was before an UPDATE.
    Unchanged,
}

impl RowReader {
    /// The row of these values, one for each column, and its key.
    pub(super) fn read<'a>(
        &mut self,
        id: TableId,
        table: &Table,
        fields: impl Fn(usize) -> Field<'a>,
    ) -> Result<NewRow, Error> {
        self.arena.clear();
        let mut unchanged = vec![];
        let mut datums = Vec::with_capacity(table.columns.len());
        for (at, column) in table.columns.iter().enumerate() {
            let field = fields(at);
            if field == Field::Unchanged {
                unchanged.push(at);
            }
            let datum = datum(&self.settings, &self.arena, column, field);
            datums.push(datum.map_err(|source| Error::Value {
                id,
                table: table.full_name(),
                column: column.name.clone(),
                place: self.place,
                source,
            })?);
        }
        if table.key.iter().any(|column| datums[*column].is_null()) {
            // The table was without its key for a while, or a partition has another replica
            // identity.
            return Err(Error::Diverged {
                id,
                table: table.full_name(),
                difference: "a row has come without its key",
            });
        }
        self.packer.extend(&datums);
        Ok(NewRow {
            key: key_of(
                table
                    .key
                    .iter()
                    .map(|at| (datums[*at], &table.columns[*at].ty)),
            ),
            row: self.packer.finish_row(),
            unchanged,
        })
    }

    /// The key of a row of which only its columns are known.
    pub(super) fn read_key<'a>(
        &mut self,
        id: TableId,
        table: &Table,
        fields: impl Fn(usize) -> Field<'a>,
    ) -> Result<Row, Error> {
        let only_key = |at: usize| {
            if table.key.contains(&at) {
                fields(at)
            } else {
                Field::Unchanged
            }
        };
        Ok(self.read(id, table, only_key)?.key)
    }
}

fn datum<'a>(
    settings: &FormatCtx,
    arena: &'a RowArena,
    column: &Column,
    field: Field<'a>,
) -> Result<Datum<'a>, SqlError> {
    match field {
        Field::Text(bytes) => read_datum(&column.ty, text_of(bytes)?, settings, arena),
        Field::Null | Field::Unchanged => Ok(Datum::Null),
    }
}
