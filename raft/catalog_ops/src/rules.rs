//! The rules of tables; see [`catalog::rules`].

use crate::items::raise_item_version;
use crate::temporary::outlives;
use crate::{AssignedIds, CatalogOpError};
use catalog::rules::{ForeignKey, Rule, Rules};
use catalog::{Catalog, ItemKind, Table};
use repr::{Feature, GlobalId};
use std::collections::BTreeSet;
use std::sync::Arc;

pub fn set_rules(
    catalog: &mut Catalog,
    table: GlobalId,
    rules: &[Rule],
    ids: &mut AssignedIds,
) -> Result<(), CatalogOpError> {
    let before = &catalog.rules;
    // Other relations only have rules of their indexes, views collations, webhooks a TTL, and sources their settings.
    let fits_others = rules.iter().all(|rule| {
        rule.index().is_some()
            || rule.as_collation().is_some()
            || rule.as_ttl().is_some()
            || rule.as_source_settings().is_some()
    });
    if as_table(catalog, table).is_none() && !(fits_others && catalog.item(table).is_some()) {
        return Err(CatalogOpError::CatalogMoved);
    }
    let known: BTreeSet<GlobalId> = constraint_ids(before.of(table)).collect();
    let mut new = constraint_ids(rules).filter(|id| !known.contains(id));
    new.try_for_each(|id| ids.take(id.0))?;
    let keys: Vec<&ForeignKey> = rules.iter().filter_map(Rule::as_foreign_key).collect();
    if !keys.iter().all(|key| has_referenced(catalog, table, key)) {
        return Err(CatalogOpError::CatalogMoved);
    }
    changed_by_rules(catalog, table, rules)
        .into_iter()
        .for_each(|id| raise_item_version(catalog, id));
    rules_mut(catalog).set(table, rules.to_vec());
    Ok(())
}

/// The relations that get a new version if `table` gets these rules.
pub fn changed_by_rules(catalog: &Catalog, table: GlobalId, rules: &[Rule]) -> BTreeSet<GlobalId> {
    let before = catalog.rules.of(table);
    // Writers keep a constraint before it is validated, so VALIDATE CONSTRAINT need not wait
    // for them.
    let is_kept = |(old, new): (&Rule, &Rule)| old == new || old.validated() == *new;
    if catalog.level.has(Feature::TableLocks)
        && as_table(catalog, table).is_some()
        && before.len() == rules.len()
        && before.iter().zip(rules).all(is_kept)
    {
        return BTreeSet::new();
    }
    // The writers of a referenced table have to know the foreign key.
    let gone = before.iter().filter(|rule| !rules.contains(rule));
    let changed = gone.chain(rules.iter().filter(|rule| !before.contains(rule)));
    let keys = changed.clone().filter_map(Rule::as_foreign_key);
    let mut concerned: BTreeSet<GlobalId> = keys.map(|key| key.references).collect();
    // The writers of a table do not depend on its indexes, so CREATE INDEX need not wait for
    // them.
    let spares_writers = catalog.level.has(Feature::TableLocks)
        && as_table(catalog, table).is_some()
        && changed.clone().all(|rule| rule.index().is_some());
    concerned.extend((!spares_writers).then_some(table));
    concerned
}

/// Removes the rules of dropped items. Refused if a table that is left refers to one of them.
pub fn forget_rules_of(catalog: &mut Catalog, dropped: &[GlobalId]) -> Result<(), CatalogOpError> {
    if catalog.rules.is_empty() {
        return Ok(());
    }
    let rules = rules_mut(catalog);
    let of_index = |rule: &Rule| rule.index().is_some_and(|index| dropped.contains(&index));
    let with_index: Vec<GlobalId> = rules
        .iter()
        .filter(|(_, rules)| rules.iter().any(of_index))
        .map(|(table, _)| table)
        .collect();
    for table in with_index {
        let kept = rules.of(table).iter().filter(|rule| !of_index(rule));
        let kept = kept.cloned().collect();
        rules.set(table, kept);
    }
    for id in dropped {
        rules.set(*id, vec![]);
    }
    let is_needed = |id: &GlobalId| rules.references_to(*id).next().is_some();
    if dropped.iter().any(is_needed) {
        Err(CatalogOpError::CatalogMoved)
    } else {
        Ok(())
    }
}

fn rules_mut(catalog: &mut Catalog) -> &mut Rules {
    Arc::make_mut(&mut catalog.rules)
}

fn as_table(catalog: &Catalog, id: GlobalId) -> Option<&Table> {
    match &catalog.item(id)?.kind {
        ItemKind::Table(table) => Some(table),
        ItemKind::View(_)
        | ItemKind::MaterializedView(_)
        | ItemKind::Index(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Sequence(_) => None,
    }
}

fn has_referenced(catalog: &Catalog, from: GlobalId, key: &ForeignKey) -> bool {
    let table = as_table(catalog, key.references);
    let items = catalog.item(key.references).zip(catalog.item(from));
    table.is_some_and(|table| table.keys.iter().any(|found| found.id == key.key))
        && items.is_some_and(|(read, reader)| outlives(catalog, read, reader))
}

fn constraint_ids(rules: &[Rule]) -> impl Iterator<Item = GlobalId> + '_ {
    rules.iter().filter_map(|rule| Some(rule.constraint()?.0))
}
