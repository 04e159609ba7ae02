//! Secrets and connections; see [`catalog::external`].

use crate::privileges::change_owner;
use crate::{AssignedIds, CatalogOpError};
use catalog::external::External;
use catalog::{Catalog, Subject};
use repr::GlobalId;
use std::sync::Arc;

pub fn put_external(
    catalog: &mut Catalog,
    external: &Arc<External>,
    ids: &mut AssignedIds,
) -> Result<(), CatalogOpError> {
    let known = catalog.externals.get(external.id).map(|old| old.owner);
    if known.is_none() {
        ids.take(external.id.0)?;
    }
    let is_secret = |id| {
        let secret = catalog.externals.get(id);
        secret.is_some_and(|secret| secret.as_secret().is_some())
    };
    let there = catalog.schemas.contains_key(&external.schema)
        && catalog.can_own(external.owner)
        && external.secrets().all(is_secret);
    if !there {
        return Err(CatalogOpError::CatalogMoved);
    }
    let taken = catalog.externals.by_name(external.schema, &external.name);
    if taken.is_some_and(|taken| taken.id != external.id) {
        return Err(CatalogOpError::NameTaken {
            name: external.name.clone(),
        });
    }
    if let Some(old) = known {
        change_owner(catalog, Subject::External(external.id), old, external.owner);
    }
    Arc::make_mut(&mut catalog.externals).put(Arc::clone(external));
    Ok(())
}

/// Nothing that stays may use them.
pub fn drop_externals(catalog: &mut Catalog, list: &[GlobalId]) -> Result<(), CatalogOpError> {
    let externals = Arc::make_mut(&mut catalog.externals);
    for id in list {
        externals.remove(*id).ok_or(CatalogOpError::CatalogMoved)?;
    }
    let is_used = |id: &GlobalId| {
        catalog.externals.users_of(*id).next().is_some()
            || catalog.items.dependents_of(*id).next().is_some()
    };
    if list.iter().any(is_used) {
        Err(CatalogOpError::CatalogMoved)
    } else {
        Ok(())
    }
}
