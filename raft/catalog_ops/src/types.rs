//! The types of users; see [`catalog::types`].

use crate::items::raise_item_version;
use crate::privileges::change_owner;
use crate::{AssignedIds, CatalogOpError};
use catalog::rules::Rule;
use catalog::types::{TypeKind, UserType};
use catalog::{Catalog, Subject};
use repr::{CompositeType, GlobalId};
use std::collections::BTreeSet;
use std::sync::Arc;

pub fn create_type(
    catalog: &mut Catalog,
    ty: &Arc<UserType>,
    ids: &mut AssignedIds,
) -> Result<(), CatalogOpError> {
    ty.ids().iter().try_for_each(|id| ids.take(id.0))?;
    check_type(catalog, ty)?;
    Arc::make_mut(&mut catalog.types).put(Arc::clone(ty));
    Ok(())
}

pub fn change_type(
    catalog: &mut Catalog,
    ty: &Arc<UserType>,
    ids: &mut AssignedIds,
) -> Result<(), CatalogOpError> {
    let old = catalog
        .types
        .get(ty.id)
        .ok_or(CatalogOpError::CatalogMoved)?;
    let stays = match (&old.kind, &ty.kind) {
        (TypeKind::Enum(old), TypeKind::Enum(new)) => {
            (old.oid, old.array_oid) == (new.oid, new.array_oid)
        }
        (TypeKind::Domain(old), TypeKind::Domain(new)) => old.base == new.base,
        // Rows are not changed: another number of fields needs a type that no column has.
        (TypeKind::Composite(old), TypeKind::Composite(new)) => {
            let ids = |ty: &CompositeType| (ty.oid, ty.array_oid, ty.relation);
            let is_used = || catalog.items.values().any(|item| item.has_type(old.oid));
            ids(old) == ids(new) && (old.types == new.types || !is_used())
        }
        (_, _) => false,
    };
    if !stays || old.array != ty.array {
        return Err(CatalogOpError::CatalogMoved);
    }
    let known: BTreeSet<GlobalId> = old.ids().into_iter().collect();
    let is_new = |id: &GlobalId| !known.contains(id);
    let mut new = ty.ids().into_iter().filter(is_new);
    new.try_for_each(|id| ids.take(id.0))?;
    check_type(catalog, ty)?;
    let old_owner = old.owner;
    change_owner(catalog, Subject::Type(ty.id), old_owner, ty.owner);
    catalog.change_type(ty);
    if ty.as_domain().is_some() {
        raise_tables_of(catalog, ty.id);
    }
    Ok(())
}

/// A statement that writes to a table has to know the conditions of its domains.
fn raise_tables_of(catalog: &mut Catalog, domain: GlobalId) {
    let before = catalog.clone();
    let is_of = |rule: &Rule| {
        let chain = rule.domain().map(|(_, id)| before.domain_chain(id));
        chain.is_some_and(|chain| chain.iter().any(|ty| ty.id == domain))
    };
    let tables = before.rules.iter();
    tables
        .filter(|(_, rules)| rules.iter().any(is_of))
        .for_each(|(table, _)| raise_item_version(catalog, table));
    let is_over = |ty: &&Arc<UserType>| {
        let chain = before.domain_chain(ty.id);
        chain.iter().any(|ty| ty.id == domain)
    };
    let domains: Vec<u32> = (before.types.iter().filter(is_over))
        .map(|ty| ty.id.oid())
        .collect();
    let items = before.items.values();
    items
        .filter(|item| domains.iter().any(|oid| item.has_type(*oid)))
        .for_each(|item| raise_item_version(catalog, item.id));
}

/// The objects that the type refers to must exist, and the type's name must be free.
fn check_type(catalog: &Catalog, ty: &UserType) -> Result<(), CatalogOpError> {
    let over = ty.as_domain().and_then(|domain| domain.over);
    let is_whole = ty.as_composite().is_none_or(|ty| {
        let count = ty.types.len();
        ty.names.len() == count && ty.domains.len() == count
    });
    let there = catalog.schemas.contains_key(&ty.schema)
        && catalog.can_own(ty.owner)
        && is_whole
        && over.is_none_or(|id| id != ty.id && catalog.types.get(id).is_some());
    if !there {
        return Err(CatalogOpError::CatalogMoved);
    }
    let taken = catalog.types.by_name(ty.schema, &ty.name);
    if taken.is_some_and(|taken| taken.id != ty.id) {
        Err(CatalogOpError::NameTaken {
            name: ty.name.clone(),
        })
    } else {
        Ok(())
    }
}

pub fn drop_types(catalog: &mut Catalog, list: &[GlobalId]) -> Result<(), CatalogOpError> {
    let types = Arc::make_mut(&mut catalog.types);
    for id in list {
        types.remove(*id).ok_or(CatalogOpError::CatalogMoved)?;
    }
    let is_gone = |id: GlobalId| list.contains(&id);
    let in_column = |id: &GlobalId| catalog.items.values().any(|item| item.has_type(id.oid()));
    let in_rule = |rule: &Rule| rule.domain().is_some_and(|(_, id)| is_gone(id));
    let in_type = |ty: &Arc<UserType>| list.iter().any(|id| ty.is_made_of(*id));
    let is_used = list.iter().any(in_column)
        || catalog.types.iter().any(in_type)
        || catalog
            .rules
            .iter()
            .any(|(_, rules)| rules.iter().any(in_rule));
    if is_used {
        Err(CatalogOpError::CatalogMoved)
    } else {
        Ok(())
    }
}
