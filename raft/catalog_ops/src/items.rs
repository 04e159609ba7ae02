//! Changes of items that concern neither their rows nor their dataflows.

use crate::{CatalogOpError, check_name_is_free};
use catalog::{Catalog, Item};
use repr::GlobalId;
use std::sync::Arc;

pub fn rename_item(catalog: &mut Catalog, id: GlobalId, name: &str) -> Result<(), CatalogOpError> {
    let old = catalog
        .item(id)
        .cloned()
        .ok_or(CatalogOpError::CatalogMoved)?;
    check_name_is_free(catalog.item_by_name(old.schema, name).is_some(), name)?;
    let mut item = Item::clone(&old);
    item.name = name.to_owned();
    item.version += 1;
    catalog.names.remove(&(old.schema, old.name.clone()));
    catalog.names.insert((item.schema, item.name.clone()), id);
    catalog.items.put(Arc::new(item));
    Ok(())
}

pub(crate) fn raise_item_version(catalog: &mut Catalog, id: GlobalId) {
    if let Some(item) = catalog.item(id) {
        let mut raised = Item::clone(item);
        raised.version += 1;
        catalog.items.put(Arc::new(raised));
    }
}
