//! Columns and rows in answers over HTTP. Values are text, as psql shows them.

use plan::memory::{Pool, Reservation};
use plan::scalar::catalog_fns::{self, CatalogFns};
use repr::error::Result;
use repr::format::{FormatCtx, to_text};
use repr::{Datum, RelationDesc, Row, RowArena, SqlType};
use session::adapter::Adapter;
use std::sync::Arc;

/// Approximate size of an empty cell in JSON.
const CELL_JSON_BYTES: usize = 4;

pub fn columns(desc: &RelationDesc) -> Vec<serde_json::Value> {
    desc.columns()
        .map(|(name, column)| serde_json::json!({ "name": name, "type": column.ty.pg_name() }))
        .collect()
}

/// `names`: for values that stand for objects of the catalog.
pub fn cell(
    datum: Datum<'_>,
    ty: &SqlType,
    names: Option<&dyn CatalogFns>,
    context: &FormatCtx,
) -> Option<String> {
    match names {
        _ if datum.is_null() => None,
        Some(names) if catalog_fns::has_names(ty) => {
            let arena = RowArena::new();
            let (ty, datum) = catalog_fns::with_names(names, ty, datum, &arena);
            Some(to_text(&ty, datum, context))
        }
        _ => Some(to_text(ty, datum, context)),
    }
}

/// The size of the cells in one message, and the memory that is reserved for the message.
pub struct MessageMemory {
    pool: Arc<Pool>,
    json_bytes: usize,
    cell_count: usize,
    reservation: Option<Reservation>,
}

impl MessageMemory {
    pub fn new(adapter: &Adapter) -> MessageMemory {
        MessageMemory {
            pool: Arc::clone(adapter.memory()),
            json_bytes: 0,
            cell_count: 0,
            reservation: None,
        }
    }

    /// The approximate size of the cells as JSON.
    pub fn json_bytes(&self) -> usize {
        self.json_bytes
    }

    /// Formats a row, and counts its cells.
    ///
    /// # Errors
    /// As [`MessageMemory::count`].
    pub fn cells(
        &mut self,
        row: &Row,
        desc: &RelationDesc,
        names: Option<&dyn CatalogFns>,
        context: &FormatCtx,
    ) -> Result<Vec<Option<String>>> {
        row.iter()
            .zip(&desc.types)
            .map(|(datum, column)| self.count(cell(datum, &column.ty, names, context)))
            .collect()
    }

    /// Adds a cell to the message, and returns it.
    ///
    /// # Errors
    /// 53200 if the node's queries have no memory left for the message.
    pub fn count(&mut self, cell: Option<String>) -> Result<Option<String>> {
        self.json_bytes += CELL_JSON_BYTES + cell.as_deref().map_or(0, escaped_bytes);
        self.cell_count += 1;
        // The cells and their JSON exist at the same time.
        let bytes = 2 * self.json_bytes + self.cell_count * size_of_val(&cell);
        self.pool.hold(&mut self.reservation, bytes)?;
        Ok(cell)
    }
}

fn escaped_bytes(text: &str) -> usize {
    let escaped = |byte| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
        0..0x20 => 6,
        _ => 1,
    };
    text.bytes().map(escaped).sum()
}
