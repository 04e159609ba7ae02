//! The functions of users; see [`catalog::functions`].

use crate::privileges::change_owner;
use crate::{AssignedIds, CatalogOpError};
use catalog::functions::{TypeRef, UserFunction};
use catalog::{Catalog, Subject};
use repr::GlobalId;
use std::sync::Arc;

pub fn put_function(
    catalog: &mut Catalog,
    function: &Arc<UserFunction>,
    ids: &mut AssignedIds,
) -> Result<(), CatalogOpError> {
    let exists = |id| catalog.types.get(id).is_some() || catalog.item(id).is_some();
    if !catalog.schemas.contains_key(&function.schema)
        || !catalog.can_own(function.owner)
        || !function.types().filter_map(TypeRef::object).all(exists)
    {
        return Err(CatalogOpError::CatalogMoved);
    }
    let same = catalog.functions.with_signature_of(function);
    if same.is_some_and(|same| same.id != function.id) {
        return Err(CatalogOpError::NameTaken {
            name: function.name.clone(),
        });
    }
    match catalog.functions.get(function.id).map(|old| old.owner) {
        Some(old) => change_owner(catalog, Subject::Function(function.id), old, function.owner),
        None => ids.take(function.id.0)?,
    }
    catalog.functions.put(Arc::clone(function));
    Ok(())
}

pub fn drop_functions(catalog: &mut Catalog, list: &[GlobalId]) -> Result<(), CatalogOpError> {
    let functions = &mut catalog.functions;
    for id in list {
        functions.remove(*id).ok_or(CatalogOpError::CatalogMoved)?;
    }
    Ok(())
}
