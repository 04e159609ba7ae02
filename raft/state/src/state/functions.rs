//! Catalog operations on the functions of users; see [`catalog::functions`].

use super::State;
use super::ddl::Ids;
use crate::command::Outcome;
use catalog::Subject;
use catalog::functions::{TypeRef, UserFunction};
use repr::GlobalId;
use std::sync::Arc;

impl State {
    pub(super) fn put_function(
        &mut self,
        function: &Arc<UserFunction>,
        ids: &mut Ids,
    ) -> Result<(), Outcome> {
        let catalog = &self.catalog;
        let exists = |id| catalog.types.get(id).is_some() || catalog.item(id).is_some();
        if !catalog.schemas.contains_key(&function.schema)
            || !catalog.can_own(function.owner)
            || !function.types().filter_map(TypeRef::object).all(exists)
        {
            return Err(Outcome::CatalogMoved);
        }
        let same = catalog.functions.with_signature_of(function);
        if same.is_some_and(|same| same.id != function.id) {
            return Err(Outcome::NameTaken {
                name: function.name.clone(),
            });
        }
        match catalog.functions.get(function.id).map(|old| old.owner) {
            Some(old) => self.change_owner(Subject::Function(function.id), old, function.owner),
            None => ids.take(function.id.0)?,
        }
        self.catalog_mut().functions.put(Arc::clone(function));
        Ok(())
    }

    pub(super) fn drop_functions(&mut self, list: &[GlobalId]) -> Result<(), Outcome> {
        let functions = &mut self.catalog_mut().functions;
        for id in list {
            functions.remove(*id).ok_or(Outcome::CatalogMoved)?;
        }
        Ok(())
    }
}
