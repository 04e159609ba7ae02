//! Privileges, owners and policies.

use crate::{AssignedIds, CatalogOpError, invalid};
use catalog::grants::{DefaultsOf, Grant};
use catalog::security::RelationSecurity;
use catalog::{Catalog, Subject};
use repr::{GlobalId, RoleId};
use std::sync::Arc;

pub fn set_grants(
    catalog: &mut Catalog,
    on: Subject,
    grants: &[Grant],
) -> Result<(), CatalogOpError> {
    if !catalog.has(&on) || !are_roles(catalog, grants) {
        return Err(CatalogOpError::CatalogMoved);
    }
    let all = Arc::make_mut(&mut catalog.grants);
    all.set(on, grants.to_vec());
    Ok(())
}

pub fn set_security(
    catalog: &mut Catalog,
    relation: GlobalId,
    security: &RelationSecurity,
    ids: &mut AssignedIds,
) -> Result<(), CatalogOpError> {
    let mut roles = security.policies.iter().flat_map(|policy| &policy.roles);
    if catalog.item(relation).is_none() || roles.any(|role| catalog.role(*role).is_none()) {
        return Err(CatalogOpError::CatalogMoved);
    }
    let old = &catalog.security_of(relation).policies;
    for policy in &security.policies {
        if old.iter().all(|old| old.id != policy.id) {
            ids.take(policy.id.0)?;
        }
    }
    catalog.set_security(relation, security);
    Ok(())
}

pub fn set_owner(catalog: &mut Catalog, on: Subject, owner: RoleId) -> Result<(), CatalogOpError> {
    let old = catalog.owner_of(&on).ok_or(CatalogOpError::CatalogMoved)?;
    if !matches!(on, Subject::Database(_) | Subject::Cluster(_)) {
        return Err(invalid("its owner is part of the object"));
    }
    if !catalog.has(&on) || !catalog.can_own(owner) {
        return Err(CatalogOpError::CatalogMoved);
    }
    change_owner(catalog, on, old, owner);
    Arc::make_mut(&mut catalog.grants).set_owner(on, owner);
    Ok(())
}

pub fn set_default_grants(
    catalog: &mut Catalog,
    of: DefaultsOf,
    grants: Option<&[Grant]>,
) -> Result<(), CatalogOpError> {
    let has_schema = of.schema.is_none_or(|id| catalog.schemas.contains_key(&id));
    let has_creator = catalog.can_own(of.creator);
    if !has_schema || !has_creator || !are_roles(catalog, grants.unwrap_or_default()) {
        return Err(CatalogOpError::CatalogMoved);
    }
    let all = Arc::make_mut(&mut catalog.grants);
    all.set_defaults(of, grants.map(<[Grant]>::to_vec));
    Ok(())
}

/// The privileges of an object's old owner go to the new one.
pub fn change_owner(catalog: &mut Catalog, on: Subject, old: RoleId, new: RoleId) {
    if let Subject::Item(id) = on {
        for column in Vec::from_iter(catalog.grants.columns_of(id)) {
            change_owner(catalog, column, old, new);
        }
    }
    if old != new && catalog.grants.get(&on).is_some() {
        Arc::make_mut(&mut catalog.grants).change_owner(&on, old, new);
    }
}

fn are_roles(catalog: &Catalog, grants: &[Grant]) -> bool {
    let mut roles = grants.iter().flat_map(|grant| [Some(grant.by), grant.to]);
    roles.all(|role| role.is_none_or(|role| catalog.role(role).is_some()))
}
