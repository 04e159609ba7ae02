//! Catalog operations on the types of users; see [`catalog::types`].

use std::collections::BTreeSet;
use std::sync::Arc;

use repr::{CompositeType, GlobalId};

use super::State;
use super::ddl::Ids;
use crate::command::Outcome;
use catalog::Subject;
use catalog::rules::Rule;
use catalog::types::{TypeKind, UserType};

impl State {
    pub(super) fn create_type(&mut self, ty: &Arc<UserType>, ids: &mut Ids) -> Result<(), Outcome> {
        ty.ids().iter().try_for_each(|id| ids.take(id.0))?;
        self.check_type(ty)?;
        Arc::make_mut(&mut self.catalog_mut().types).put(Arc::clone(ty));
        Ok(())
    }

    pub(super) fn change_type(&mut self, ty: &Arc<UserType>, ids: &mut Ids) -> Result<(), Outcome> {
        let old = self.catalog.types.get(ty.id).ok_or(Outcome::CatalogMoved)?;
        let stays = match (&old.kind, &ty.kind) {
            (TypeKind::Enum(old), TypeKind::Enum(new)) => {
                (old.oid, old.array_oid) == (new.oid, new.array_oid)
            }
            (TypeKind::Domain(old), TypeKind::Domain(new)) => old.base == new.base,
            // Rows are not changed: another number of fields needs a type that no column has.
            (TypeKind::Composite(old), TypeKind::Composite(new)) => {
                let ids = |ty: &CompositeType| (ty.oid, ty.array_oid, ty.relation);
                let is_used = || {
                    self.catalog
                        .items
                        .values()
                        .any(|item| item.has_type(old.oid))
                };
                ids(old) == ids(new) && (old.types == new.types || !is_used())
            }
            (_, _) => false,
        };
        if !stays || old.array != ty.array {
            return Err(Outcome::CatalogMoved);
        }
        let known: BTreeSet<GlobalId> = old.ids().into_iter().collect();
        let is_new = |id: &GlobalId| !known.contains(id);
        let mut new = ty.ids().into_iter().filter(is_new);
        new.try_for_each(|id| ids.take(id.0))?;
        self.check_type(ty)?;
        let old_owner = old.owner;
        self.change_owner(Subject::Type(ty.id), old_owner, ty.owner);
        self.catalog_mut().change_type(ty);
        if ty.as_domain().is_some() {
            self.raise_tables_of(ty.id);
        }
        Ok(())
    }

    /// A statement that writes to a table has to know the conditions of its domains.
    fn raise_tables_of(&mut self, domain: GlobalId) {
        let catalog = Arc::clone(&self.catalog);
        let is_of = |rule: &Rule| {
            let chain = rule.domain().map(|(_, id)| catalog.domain_chain(id));
            chain.is_some_and(|chain| chain.iter().any(|ty| ty.id == domain))
        };
        let tables = catalog.rules.iter();
        tables
            .filter(|(_, rules)| rules.iter().any(is_of))
            .for_each(|(table, _)| self.raise_item_version(table));
        let is_over = |ty: &&Arc<UserType>| {
            let chain = catalog.domain_chain(ty.id);
            chain.iter().any(|ty| ty.id == domain)
        };
        let domains: Vec<u32> = (catalog.types.iter().filter(is_over))
            .map(|ty| ty.id.oid())
            .collect();
        let items = catalog.items.values();
        items
            .filter(|item| domains.iter().any(|oid| item.has_type(*oid)))
            .for_each(|item| self.raise_item_version(item.id));
    }

    /// The objects that the type refers to must exist, and the type's name must be free.
    fn check_type(&self, ty: &UserType) -> Result<(), Outcome> {
        let catalog = &self.catalog;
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
            return Err(Outcome::CatalogMoved);
        }
        let taken = catalog.types.by_name(ty.schema, &ty.name);
        if taken.is_some_and(|taken| taken.id != ty.id) {
            Err(Outcome::NameTaken {
                name: ty.name.clone(),
            })
        } else {
            Ok(())
        }
    }

    pub(super) fn drop_types(&mut self, list: &[GlobalId]) -> Result<(), Outcome> {
        let types = Arc::make_mut(&mut self.catalog_mut().types);
        for id in list {
            types.remove(*id).ok_or(Outcome::CatalogMoved)?;
        }
        let catalog = &self.catalog;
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
            Err(Outcome::CatalogMoved)
        } else {
            Ok(())
        }
    }
}
