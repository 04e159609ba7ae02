//! Whether rows that a block has written or checked are still right when it is planned again.
//!
//! Planning a block again does not look at rows. But the same statements may now give a table
//! another definition: a domain of its columns has another condition, an enum type another label,
//! the table that LIKE copies another constraint, or REFERENCES names another table. The version of
//! a table that the block creates does not show that. So everything that its rows had to satisfy is
//! compared.

use catalog::rules::{ForeignKey, Rule};
use catalog::types::DomainType;
use catalog::{Catalog, Column, Item, ItemKind, KeyConstraint};
use repr::{GlobalId, SqlType};
use session::statement::subscription::dependencies::keeps_labels;
use std::collections::BTreeMap;

/// The catalog after all statements of a block, before and after they were planned again.
pub(super) struct Catalogs<'a> {
    pub old: &'a Catalog,
    pub new: &'a Catalog,
    /// The new ids of the items that the block has created.
    pub ids: &'a BTreeMap<GlobalId, GlobalId>,
}

impl Catalogs<'_> {
    /// Whether the rows of a table of the old catalog are valid in the new one. The block may have
    /// dropped it.
    pub(super) fn keep_rows_of(&self, table: GlobalId) -> bool {
        let Some(old) = self.old.item(table) else {
            return true;
        };
        let Some(new) = self.new.item(self.renumbered(table)) else {
            return false;
        };
        let same_column = |old: &Column, new: &Column| {
            old.nullable == new.nullable && self.same_type(&old.ty, &new.ty)
        };
        let same_key = |old: &KeyConstraint, new: &KeyConstraint| {
            old.kind == new.kind && old.columns == new.columns
        };
        let columns = (old.columns(), new.columns());
        let rules = (self.old.rules.of(old.id), self.new.rules.of(new.id));
        let rules = (binding(rules.0), binding(rules.1));
        pairwise(
            columns.0.unwrap_or_default(),
            columns.1.unwrap_or_default(),
            same_column,
        ) && pairwise(keys(old), keys(new), same_key)
            && pairwise(&rules.0, &rules.1, |old, new| self.same_rule(old, new))
    }

    fn renumbered(&self, item: GlobalId) -> GlobalId {
        self.ids.get(&item).copied().unwrap_or(item)
    }

    /// Types of users are compared by their values: those that the block has created have new ids.
    fn same_type(&self, old: &SqlType, new: &SqlType) -> bool {
        match (old, new) {
            (SqlType::Enum(old), SqlType::Enum(new)) => keeps_labels(old, new),
            (SqlType::Array(old), SqlType::Array(new)) => self.same_type(old, new),
            (SqlType::Composite(old), SqlType::Composite(new)) => {
                let id = |oid: &u32| GlobalId(u64::from(*oid));
                let same_domain = |old: &u32, new: &u32| self.same_domain(id(old), id(new));
                pairwise(&old.types, &new.types, |old, new| self.same_type(old, new))
                    && pairwise(&old.domains, &new.domains, same_domain)
            }
            (old, new) => old == new,
        }
    }

    fn same_domain(&self, old: GlobalId, new: GlobalId) -> bool {
        let same = |old: &DomainType, new: &DomainType| {
            (old.not_null, &old.default) == (new.not_null, &new.default)
                && pairwise(&old.checks, &new.checks, |old, new| old.sql == new.sql)
        };
        let (old, new) = (self.old.domain_chain(old), self.new.domain_chain(new));
        pairwise(&old, &new, |old, new| {
            let domains = old.as_domain().zip(new.as_domain());
            domains.is_some_and(|(old, new)| same(old, new))
        })
    }

    fn same_rule(&self, old: &Rule, new: &Rule) -> bool {
        match (old, new) {
            (Rule::Check(old), Rule::Check(new)) => old.sql == new.sql,
            (Rule::ForeignKey(old), Rule::ForeignKey(new)) => {
                let renumbered = ForeignKey {
                    id: new.id,
                    name: new.name.clone(),
                    references: self.renumbered(old.references),
                    key: new.key,
                    ..old.clone()
                };
                renumbered == *new
            }
            (old, new) => match old.domain().zip(new.domain()) {
                Some((old, new)) => old.0 == new.0 && self.same_domain(old.1, new.1),
                None => old == new,
            },
        }
    }
}

fn keys(item: &Item) -> &[KeyConstraint] {
    match &item.kind {
        ItemKind::Table(table) => &table.keys,
        ItemKind::View(_)
        | ItemKind::MaterializedView(_)
        | ItemKind::Index(_)
        | ItemKind::Source(_)
        | ItemKind::Sequence(_)
        | ItemKind::Sink(_) => &[],
    }
}

/// The rules that rows have to keep.
fn binding(rules: &[Rule]) -> Vec<&Rule> {
    let binds = |rule: &&Rule| match rule {
        Rule::Check(_) | Rule::Generated(_) | Rule::ForeignKey(_) | Rule::Domain { .. } => true,
        Rule::IndexPredicate { .. } | Rule::IndexOrder { .. } | Rule::Declared(_) => false,
    };
    rules.iter().filter(binds).collect()
}

fn pairwise<T>(old: &[T], new: &[T], same: impl Fn(&T, &T) -> bool) -> bool {
    old.len() == new.len() && old.iter().zip(new).all(|(old, new)| same(old, new))
}
