//! Catalog operations on authentication rules and access tokens; see [`catalog::logins`].

use super::State;
use crate::command::Outcome;
use catalog::logins::{AccessToken, LoginRule, Logins, TokenHash};
use repr::DatabaseId;
use std::sync::Arc;

impl State {
    pub(super) fn set_login_rule(
        &mut self,
        number: u32,
        rule: Option<LoginRule>,
    ) -> Result<(), Outcome> {
        let Some(rule) = rule else {
            let removed = self.logins_mut().rules.remove(&number);
            return removed.map(drop).ok_or(Outcome::CatalogMoved);
        };
        let catalog = &self.catalog;
        let has_role = |id| catalog.role(id).is_some();
        let has_database = |id| catalog.databases.contains_key(&id);
        let fits = rule.role.is_none_or(has_role)
            && rule.database.is_none_or(has_database)
            && !catalog.logins.rules.contains_key(&number);
        if !fits {
            return Err(Outcome::CatalogMoved);
        }
        self.logins_mut().rules.insert(number, rule);
        Ok(())
    }

    pub(super) fn set_access_token(
        &mut self,
        hash: &TokenHash,
        token: Option<&AccessToken>,
    ) -> Result<(), Outcome> {
        let Some(token) = token else {
            let removed = self.logins_mut().tokens.remove(hash);
            return removed.map(drop).ok_or(Outcome::CatalogMoved);
        };
        let catalog = &self.catalog;
        let same_name = |(_, other): (_, &AccessToken)| other.name == token.name;
        let is_taken = catalog.logins.tokens_of(token.role).any(same_name);
        if is_taken || !catalog.roles.contains_key(&token.role) {
            return Err(Outcome::CatalogMoved);
        }
        self.logins_mut().tokens.insert(*hash, token.clone());
        Ok(())
    }

    pub(super) fn allow_connections(
        &mut self,
        database: DatabaseId,
        allowed: bool,
    ) -> Result<(), Outcome> {
        if !self.catalog.databases.contains_key(&database) {
            return Err(Outcome::CatalogMoved);
        }
        if allowed {
            self.logins_mut().closed.remove(&database)
        } else {
            self.logins_mut().closed.insert(database)
        };
        Ok(())
    }

    pub(super) fn logins_mut(&mut self) -> &mut Logins {
        Arc::make_mut(&mut self.catalog_mut().logins)
    }
}
