//! The schemas of temporary objects, and ON COMMIT.

use crate::namespaces::create_schema;
use crate::{AssignedIds, CatalogOpError};
use catalog::session::Session;
use catalog::temporary::{OnCommit, Temporary};
use catalog::{Catalog, Item, ItemKind, Schema};
use repr::GlobalId;
use std::sync::Arc;

pub fn create_temporary_schema(
    catalog: &mut Catalog,
    schema: &Schema,
    session: Session,
    ids: &mut AssignedIds,
) -> Result<(), CatalogOpError> {
    if !schema.is_temporary() {
        return Err(CatalogOpError::Invalid {
            reason: format!("{} is not named like a temporary schema", schema.id),
        });
    }
    create_schema(catalog, schema, ids)?;
    if temporary_mut(catalog).begin(session, schema.id) {
        Ok(())
    } else {
        Err(CatalogOpError::CatalogMoved)
    }
}

pub fn set_on_commit(
    catalog: &mut Catalog,
    table: GlobalId,
    action: OnCommit,
) -> Result<(), CatalogOpError> {
    let item = catalog.item(table).ok_or(CatalogOpError::CatalogMoved)?;
    let is_table = matches!(item.kind, ItemKind::Table(_));
    if !is_table || catalog.temporary_schema_of(item).is_none() {
        return Err(CatalogOpError::Invalid {
            reason: format!("{table} is not a temporary table"),
        });
    }
    temporary_mut(catalog).set_on_commit(table, action);
    Ok(())
}

/// Whether everything that the item reads lives as long as the item itself.
pub fn outlives(catalog: &Catalog, read: &Item, reader: &Item) -> bool {
    read.schema == reader.schema || catalog.temporary_schema_of(read).is_none()
}

pub fn temporary_mut(catalog: &mut Catalog) -> &mut Temporary {
    Arc::make_mut(&mut catalog.temporary)
}
