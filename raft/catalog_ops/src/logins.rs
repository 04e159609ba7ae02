//! Authentication rules and access tokens; see [`catalog::logins`].

use crate::CatalogOpError;
use catalog::Catalog;
use catalog::logins::{AccessToken, LoginRule, Logins, TokenHash};
use repr::DatabaseId;
use std::sync::Arc;

pub fn set_login_rule(
    catalog: &mut Catalog,
    number: u32,
    rule: Option<LoginRule>,
) -> Result<(), CatalogOpError> {
    let Some(rule) = rule else {
        let removed = logins_mut(catalog).rules.remove(&number);
        return removed.map(drop).ok_or(CatalogOpError::CatalogMoved);
    };
    let has_role = |id| catalog.role(id).is_some();
    let has_database = |id| catalog.databases.contains_key(&id);
    let fits = rule.role.is_none_or(has_role)
        && rule.database.is_none_or(has_database)
        && !catalog.logins.rules.contains_key(&number);
    if !fits {
        return Err(CatalogOpError::CatalogMoved);
    }
    logins_mut(catalog).rules.insert(number, rule);
    Ok(())
}

pub fn set_access_token(
    catalog: &mut Catalog,
    hash: &TokenHash,
    token: Option<&AccessToken>,
) -> Result<(), CatalogOpError> {
    let Some(token) = token else {
        let removed = logins_mut(catalog).tokens.remove(hash);
        return removed.map(drop).ok_or(CatalogOpError::CatalogMoved);
    };
    let same_name = |(_, other): (_, &AccessToken)| other.name == token.name;
    let is_taken = catalog.logins.tokens_of(token.role).any(same_name);
    if is_taken || !catalog.roles.contains_key(&token.role) {
        return Err(CatalogOpError::CatalogMoved);
    }
    logins_mut(catalog).tokens.insert(*hash, token.clone());
    Ok(())
}

pub fn allow_connections(
    catalog: &mut Catalog,
    database: DatabaseId,
    allowed: bool,
) -> Result<(), CatalogOpError> {
    if !catalog.databases.contains_key(&database) {
        return Err(CatalogOpError::CatalogMoved);
    }
    if allowed {
        logins_mut(catalog).closed.remove(&database)
    } else {
        logins_mut(catalog).closed.insert(database)
    };
    Ok(())
}

pub fn set_template(
    catalog: &mut Catalog,
    database: DatabaseId,
    is_template: bool,
) -> Result<(), CatalogOpError> {
    if !catalog.databases.contains_key(&database) {
        return Err(CatalogOpError::CatalogMoved);
    }
    if is_template {
        logins_mut(catalog).templates.insert(database)
    } else {
        logins_mut(catalog).templates.remove(&database)
    };
    Ok(())
}

pub(crate) fn logins_mut(catalog: &mut Catalog) -> &mut Logins {
    Arc::make_mut(&mut catalog.logins)
}
