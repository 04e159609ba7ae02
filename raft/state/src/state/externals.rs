//! Catalog operations on secrets and connections; see [`catalog::external`].

use super::State;
use super::ddl::Ids;
use crate::command::Outcome;
use catalog::Subject;
use catalog::external::External;
use repr::GlobalId;
use std::sync::Arc;

impl State {
    pub(super) fn put_external(
        &mut self,
        external: &Arc<External>,
        ids: &mut Ids,
    ) -> Result<(), Outcome> {
        let catalog = &self.catalog;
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
            return Err(Outcome::CatalogMoved);
        }
        let taken = catalog.externals.by_name(external.schema, &external.name);
        if taken.is_some_and(|taken| taken.id != external.id) {
            return Err(Outcome::NameTaken {
                name: external.name.clone(),
            });
        }
        if let Some(old) = known {
            self.change_owner(Subject::External(external.id), old, external.owner);
        }
        Arc::make_mut(&mut self.catalog_mut().externals).put(Arc::clone(external));
        Ok(())
    }

    /// Nothing that stays may use them.
    pub(super) fn drop_externals(&mut self, list: &[GlobalId]) -> Result<(), Outcome> {
        let externals = Arc::make_mut(&mut self.catalog_mut().externals);
        for id in list {
            externals.remove(*id).ok_or(Outcome::CatalogMoved)?;
        }
        let catalog = &self.catalog;
        let is_used = |id: &GlobalId| {
            catalog.externals.users_of(*id).next().is_some()
                || catalog.items.dependents_of(*id).next().is_some()
        };
        if list.iter().any(is_used) {
            Err(Outcome::CatalogMoved)
        } else {
            Ok(())
        }
    }
}
