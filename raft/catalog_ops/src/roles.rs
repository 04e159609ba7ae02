//! Roles, their memberships, and the settings of new sessions.

use crate::comments::forget_comments;
use crate::logins::logins_mut;
use crate::{AssignedIds, CatalogOpError, check_name_is_free, invalid};
use catalog::access::{Membership, RoleDetails};
use catalog::settings::{SettingsOf, Values};
use catalog::{Catalog, Role};
use repr::{Feature, RoleId};
use std::sync::Arc;

pub fn create_role(
    catalog: &mut Catalog,
    role: &Role,
    ids: &mut AssignedIds,
) -> Result<(), CatalogOpError> {
    ids.take(role.id.0)?;
    check_name_is_free(catalog.role_by_name(&role.name).is_some(), &role.name)?;
    catalog.roles.insert(role.id, Arc::new(role.clone()));
    Ok(())
}

pub fn set_role(
    catalog: &mut Catalog,
    role: &Role,
    details: &Arc<RoleDetails>,
) -> Result<(), CatalogOpError> {
    let old = catalog.roles.get(&role.id);
    if old.ok_or(CatalogOpError::CatalogMoved)?.name != role.name {
        check_name_is_free(catalog.role_by_name(&role.name).is_some(), &role.name)?;
    }
    catalog.roles.insert(role.id, Arc::new(role.clone()));
    Arc::make_mut(&mut catalog.access).set(role.id, Arc::clone(details));
    if details.password.is_some() {
        logins_mut(catalog).had_password = true;
    }
    Ok(())
}

pub fn set_membership(
    catalog: &mut Catalog,
    member: RoleId,
    of: RoleId,
    terms: Option<Membership>,
) -> Result<(), CatalogOpError> {
    if !catalog.can_own(member) || catalog.role(of).is_none() {
        return Err(CatalogOpError::CatalogMoved);
    }
    if terms.is_some() && catalog.access.roles_of(of).contains(&member) {
        return Err(invalid(format!("{of} is a member of {member}")));
    }
    let access = Arc::make_mut(&mut catalog.access);
    access.set_membership(member, of, terms);
    Ok(())
}

pub fn drop_role(catalog: &mut Catalog, id: RoleId) -> Result<(), CatalogOpError> {
    // The transaction may have dropped the objects on which the role had privileges. Nodes of lower levels refuse that.
    if catalog.level.has(Feature::Routines) {
        forget_comments(catalog);
    }
    let owns = catalog.items.values().any(|item| item.owner == id)
        || catalog.types.iter().any(|ty| ty.owner == id)
        || catalog.functions.iter().any(|f| f.owner == id)
        || catalog.text_objects.iter().any(|of| of.owner == id)
        || catalog.externals.iter().any(|s| s.owner == id);
    let has_policy = catalog
        .policies()
        .any(|(_, policy)| policy.roles.contains(&id));
    if has_policy || catalog.grants.names(id) {
        return Err(invalid(format!("{id} has privileges")));
    }
    if owns || catalog.schemas.values().any(|schema| schema.owner == id) {
        return Err(invalid(format!("{id} owns objects")));
    }
    catalog
        .roles
        .remove(&id)
        .ok_or(CatalogOpError::CatalogMoved)?;
    Arc::make_mut(&mut catalog.access).forget(id);
    Arc::make_mut(&mut catalog.settings).forget_role(id);
    Arc::make_mut(&mut catalog.logins).forget_role(id);
    Ok(())
}

pub fn set_settings(
    catalog: &mut Catalog,
    of: &SettingsOf,
    values: &Values,
) -> Result<(), CatalogOpError> {
    let has_database = |id| catalog.databases.contains_key(&id);
    let has_role = |id| catalog.roles.contains_key(&id);
    if !of.database.is_none_or(has_database) || !of.role.is_none_or(has_role) {
        return Err(CatalogOpError::CatalogMoved);
    }
    Arc::make_mut(&mut catalog.settings).set(*of, values.clone());
    Ok(())
}
