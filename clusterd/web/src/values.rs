//! Columns and rows in answers over HTTP. Values are text, as psql shows them.

use plan::scalar::catalog_fns::{self, CatalogFns};
use repr::format::{FormatCtx, to_text};
use repr::{RelationDesc, Row, RowArena};

pub fn columns(desc: &RelationDesc) -> Vec<serde_json::Value> {
    desc.columns()
        .map(|(name, column)| serde_json::json!({ "name": name, "type": column.ty.pg_name() }))
        .collect()
}

/// `names`: for values that stand for objects of the catalog.
pub fn cells(
    row: &Row,
    desc: &RelationDesc,
    names: Option<&dyn CatalogFns>,
    context: &FormatCtx,
) -> Vec<Option<String>> {
    row.iter()
        .zip(&desc.types)
        .map(|(datum, column)| match names {
            _ if datum.is_null() => None,
            Some(names) if catalog_fns::has_names(&column.ty) => {
                let arena = RowArena::new();
                let (ty, datum) = catalog_fns::with_names(names, &column.ty, datum, &arena);
                Some(to_text(&ty, datum, context))
            }
            _ => Some(to_text(&column.ty, datum, context)),
        })
        .collect()
}
