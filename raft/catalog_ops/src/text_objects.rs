//! Collations and text search configurations; see [`catalog::text_objects`].

use crate::{AssignedIds, CatalogOpError, check_name_is_free};
use catalog::Catalog;
use catalog::text_objects::TextObject;
use repr::GlobalId;
use std::sync::Arc;

pub fn put_text_object(
    catalog: &mut Catalog,
    object: &Arc<TextObject>,
    ids: &mut AssignedIds,
) -> Result<(), CatalogOpError> {
    if catalog.text_objects.get(object.id).is_none() {
        ids.take(object.id.0)?;
    }
    if !catalog.schemas.contains_key(&object.schema) || !catalog.can_own(object.owner) {
        return Err(CatalogOpError::CatalogMoved);
    }
    let taken = catalog
        .text_objects
        .by_name(object.kind(), object.schema, &object.name);
    check_name_is_free(
        taken.is_some_and(|taken| taken.id != object.id),
        &object.name,
    )?;
    Arc::make_mut(&mut catalog.text_objects).put(Arc::clone(object));
    Ok(())
}

pub fn drop_text_objects(catalog: &mut Catalog, list: &[GlobalId]) -> Result<(), CatalogOpError> {
    let objects = Arc::make_mut(&mut catalog.text_objects);
    for id in list {
        objects.remove(*id).ok_or(CatalogOpError::CatalogMoved)?;
    }
    Ok(())
}
