//! Foreign keys and UNIQUE indexes as they affect DROP, TRUNCATE and SET CONSTRAINTS.

use super::key::remove_key;
use crate::names::PathEntry;
use crate::plans::TableLoss;
use crate::session::SessionView;
use crate::statement::create_sql;
use catalog::rules::{Deferral, ForeignKey};
use catalog::{Item, ItemKind, KeyConstraint, Schema};
use repr::{GlobalId, Notice, SqlError, SqlState};
use std::sync::Arc;
use syntax::ast::sql::ObjectName;
use syntax::ast::{Drop, ObjectKind};
use syntax::name::Name;

/// The schemas in which a name without one is looked up, or its own.
fn schemas_of<'a>(session: &'a SessionView<'_>, name: &Name) -> Vec<&'a Arc<Schema>> {
    match &name.schema {
        Some(schema) => session.schema(schema).ok().into_iter().collect(),
        None => {
            let path = session.effective_path().into_iter();
            let user = path.filter_map(|entry| match entry {
                PathEntry::User(schema) | PathEntry::Temporary(schema) => Some(schema),
                PathEntry::System(_) => None,
            });
            user.collect()
        }
    }
}

/// The key that an index name means, with its table.
fn key_named<'a>(
    session: &'a SessionView<'_>,
    name: &Name,
) -> Option<(&'a Arc<Item>, &'a KeyConstraint)> {
    session.check_database(name).ok()?;
    let catalog = session.catalog;
    schemas_of(session, name).into_iter().find_map(|schema| {
        let tables = catalog.items.with_key(&name.name);
        let mut tables = tables.filter(|table| table.schema == schema.id);
        tables.find_map(|item| {
            let mut keys = catalog::item::keys_of(item).iter();
            let named = keys.find(|key| key.name == name.name);
            named.map(|key| (item, key))
        })
    })
}

/// The UNIQUE index that DROP INDEX names, if the name means one.
pub(crate) fn dropped_key(
    session: &SessionView<'_>,
    drop: &Drop,
    name: &Name,
) -> Result<Option<GlobalId>, SqlError> {
    let found = match drop.kind {
        ObjectKind::Index => key_named(session, name),
        _ => None,
    };
    match found {
        None => Ok(None),
        Some((table, key)) => {
            if let Some(schema) = &name.schema {
                session.usable_schema(schema)?;
            }
            session.guard()?.check_drops(table.id)?;
            if !key.kind.is_constraint() {
                return Ok(Some(key.id));
            }
            let constraint = format!("constraint {} on table {}", key.name, table.name);
            let message = format!(
                "cannot drop index {} because {constraint} requires it",
                key.name
            );
            Err(
                SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint(format!("You can drop {constraint} instead.")),
            )
        }
    }
}

/// Foreign keys of tables that stay, which refer to dropped tables or keys.
pub(crate) fn referring<'a>(
    session: &'a SessionView<'_>,
    dropped: &[GlobalId],
    keys: &[GlobalId],
) -> Vec<(&'a Arc<Item>, &'a ForeignKey)> {
    let catalog = session.catalog;
    let mut found = vec![];
    let referrers = catalog.rules.referrers();
    for table in referrers.filter(|table| !dropped.contains(table)) {
        let foreign = catalog.rules.foreign_keys(table);
        let foreign =
            foreign.filter(|key| dropped.contains(&key.references) || keys.contains(&key.key));
        found.extend(foreign.filter_map(|key| Some((catalog.item(table)?, key))));
    }
    found
}

/// The remaining definitions of the tables that lose these keys and foreign keys.
pub(crate) fn losses(
    session: &SessionView<'_>,
    keys: &[GlobalId],
    foreign: &[GlobalId],
) -> Vec<TableLoss> {
    let catalog = session.catalog;
    if keys.is_empty() && foreign.is_empty() {
        return vec![];
    }
    let mut losses = vec![];
    for item in catalog.items.values() {
        let ItemKind::Table(before) = &item.kind else {
            continue;
        };
        let (old, mut table) = (catalog.rules.of(item.id), before.clone());
        let mut rules = old.to_vec();
        rules.retain(|rule| {
            let foreign_key = rule.as_foreign_key();
            foreign_key.is_none_or(|key| !foreign.contains(&key.id))
        });
        keys.iter()
            .for_each(|key| remove_key(&mut table, &mut rules, *key));
        let loses_key = table.keys.len() < before.keys.len();
        if !loses_key && rules.len() == old.len() {
            continue;
        }
        let left = loses_key.then(|| {
            let mut left = Item::clone(item);
            left.kind = ItemKind::Table(table);
            left.create_sql = create_sql(catalog, &left);
            left
        });
        losses.push(TableLoss {
            table: item.id,
            item: left,
            rules,
        });
    }
    losses
}

/// Adds the tables that TRUNCATE has to empty together with these, with CASCADE.
pub(crate) fn truncated_with(
    session: &SessionView<'_>,
    tables: &mut Vec<GlobalId>,
    cascade: bool,
) -> Result<Vec<Notice>, SqlError> {
    let catalog = session.catalog;
    let (mut notices, mut next) = (vec![], 0);
    while let Some(table) = tables.get(next).copied() {
        next += 1;
        for (from, _) in catalog.rules.references_to(table) {
            if tables.contains(&from) {
                continue;
            }
            let name = |id| catalog.item(id).map_or("", |item| item.name.as_str());
            let (from_name, name) = (name(from), name(table));
            if !cascade {
                let message = "cannot truncate a table referenced in a foreign key constraint";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                        .with_detail(format!("Table \"{from_name}\" references \"{name}\"."))
                        .with_hint(format!(
                            "Truncate table \"{from_name}\" at the same time, or use TRUNCATE ... CASCADE."
                        )));
            }
            let message = format!("truncate cascades to table \"{from_name}\"");
            notices.push(Notice::plain(message));
            tables.push(from);
        }
    }
    Ok(notices)
}

/// SET CONSTRAINTS: the ids of the keys and foreign keys that are named.
pub(crate) fn deferrable_keys(
    session: &SessionView<'_>,
    names: &[ObjectName],
) -> Result<Vec<GlobalId>, SqlError> {
    let catalog = session.catalog;
    let mut ids = vec![];
    for name in names {
        let name = Name::new(name)?;
        if let Some(schema) = &name.schema
            && !crate::names::is_system_schema(schema)
        {
            session.schema(schema)?;
        }
        let mut is_constraint = false;
        let found = schemas_of(session, &name).into_iter().find_map(|schema| {
            let items = catalog.tables_with_constraint(schema.id, &name.name);
            let mut found: Vec<(GlobalId, Deferral)> = vec![];
            for item in items {
                let keys = catalog.rules.foreign_keys(item.id);
                let keys = keys.filter(|key| key.name == name.name);
                found.extend(keys.map(|key| (key.id, key.deferral)));
                if let ItemKind::Table(table) = &item.kind {
                    let keys = table.keys.iter().filter(|key| key.name == name.name);
                    let keys = keys.filter(|key| key.kind.is_constraint());
                    found.extend(keys.map(|key| (key.id, key.kind.deferral())));
                }
                let mut others = super::constraint::constraint_names(catalog, item);
                is_constraint |= others.any(|other| other == name.name);
            }
            if let Some(item) = catalog.item_by_name(schema.id, &name.name)
                && let ItemKind::Index(index) = &item.kind
            {
                found.extend(
                    catalog
                        .exclusion_of(index.on, item.id)
                        .map(|of| (item.id, of.deferral)),
                );
            }
            let triggers = catalog.triggers().filter(|(table, trigger)| {
                trigger.name == name.name
                    && catalog
                        .item(*table)
                        .is_some_and(|item| item.schema == schema.id)
            });
            found.extend(triggers.filter_map(|(_, trigger)| Some((trigger.id, trigger.deferral?))));
            (!found.is_empty()).then_some(found)
        });
        let message = match &found {
            Some(found) if found.iter().all(|k| k.1 != Deferral::NotDeferrable) => {
                ids.extend(found.iter().map(|key| key.0));
                continue;
            }
            None if !is_constraint => {
                let message = format!("constraint \"{}\" does not exist", name.name);
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
            }
            Some(_) | None => format!("constraint \"{}\" is not deferrable", name.name),
        };
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    Ok(ids)
}
