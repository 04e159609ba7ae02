//! RENAME.

use super::names::{rules_with_new_texts, with_new_texts};
use super::skipped;
use crate::names::{PathEntry, is_system_schema};
use crate::plans::{AlterPlan, DdlPlan, Plan};
use crate::session::SessionView;
use crate::statement::access::role::rename_role;
use crate::statement::create_sql;
use crate::statement::ddl::alter;
use crate::statement::ddl::cluster::rename_cluster;
use crate::statement::ddl::drop::skipping;
use crate::statement::ddl::taken::taken_names;
use crate::statement::ddl::temporary::check_permanent;
use crate::statement::ddl::types::usage::{text_of_rule, texts_of, texts_of_type};
use catalog::{Catalog, Database, Item, ItemKind, Schema};
use repr::{GlobalId, SqlError, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::sql::Ident;
use syntax::ast::{ObjectKind, Rename, position};
use syntax::error::unsupported_feature;
use syntax::name::{Name, quote};
use syntax::parse::fold;

pub(crate) fn rename(session: &SessionView<'_>, rename: &Rename) -> Result<Plan, SqlError> {
    let name = Name::new(&rename.name)?;
    let to = fold(&rename.to);
    match rename.kind {
        ObjectKind::Cluster => {
            let there = session.catalog.cluster_by_name(&name.name).is_some();
            if rename.if_exists && !there {
                return Ok(Plan::NoOp {
                    tag: "ALTER CLUSTER".to_owned(),
                    notices: vec![skipping(rename.kind, &name.name)],
                });
            }
            rename_cluster(session, &name, to, rename.swaps)
        }
        ObjectKind::Schema => rename_schema(session, &name, &rename.to, rename.swaps),
        ObjectKind::Database => rename_database(session, &name, to),
        ObjectKind::Role => {
            let from = rename.name.0.last().and_then(|part| part.as_ident());
            let from = from.ok_or_else(|| SqlError::syntax(None))?;
            rename_role(session, from, &rename.to)
        }
        // Statements of their own.
        ObjectKind::Secret | ObjectKind::Connection => Err(SqlError::syntax(None)),
        ObjectKind::Table
        | ObjectKind::View
        | ObjectKind::MaterializedView
        | ObjectKind::Index
        | ObjectKind::Source
        | ObjectKind::Sink
        | ObjectKind::Sequence => rename_relation(session, &name, rename, to),
    }
}

fn rename_relation(
    session: &SessionView<'_>,
    name: &Name,
    rename: &Rename,
    to: String,
) -> Result<Plan, SqlError> {
    let kind = rename.kind;
    let item = match alter::altered(session, name, kind, rename.if_exists) {
        Ok(Some(item)) => item,
        // The index of a key constraint has the constraint's name.
        found => match table_of_key(session, name) {
            Some(table) if matches!(kind, ObjectKind::Index | ObjectKind::Table) => {
                return rename_key(session, table, kind, &name.name, to);
            }
            Some(_) | None => match found? {
                Some(item) => item,
                None => return Ok(skipped(kind, name)),
            },
        },
    };
    check_name_free(session, item, &to)?;
    let mut renamed = Item::clone(item);
    renamed.name = to;
    redefined(session, item, renamed, kind)
}

fn check_name_free(session: &SessionView<'_>, item: &Item, to: &str) -> Result<(), SqlError> {
    if taken_names(session, item.schema).contains(to) {
        Err(SqlError::new(
            SqlState::DUPLICATE_TABLE,
            format!("relation \"{to}\" already exists"),
        ))
    } else {
        Ok(())
    }
}

/// The table with a key constraint of this name.
pub(crate) fn table_of_key<'a>(session: &'a SessionView<'_>, name: &Name) -> Option<&'a Arc<Item>> {
    session.check_database(name).ok()?;
    let schemas = match &name.schema {
        Some(schema) => vec![session.schema(schema).ok()?.id],
        None => {
            let path = session.effective_path().into_iter();
            let schemas = path.filter_map(|entry| match entry {
                PathEntry::User(schema) | PathEntry::Temporary(schema) => Some(schema.id),
                PathEntry::System(_) => None,
            });
            schemas.collect()
        }
    };
    let has_key = |item: &Item| match &item.kind {
        ItemKind::Table(table) => table.keys.iter().any(|key| key.name == name.name),
        _ => false,
    };
    let mut items = schemas.into_iter().flat_map(|schema| {
        let items = session.catalog.items.values();
        items.filter(move |item| item.schema == schema)
    });
    items.find(|item| has_key(item))
}

pub(super) fn rename_constraint(
    session: &SessionView<'_>,
    item: &Arc<Item>,
    kind: ObjectKind,
    from: &Ident,
    to: &Ident,
) -> Result<Plan, SqlError> {
    let name = fold(from);
    let has_it = match &item.kind {
        ItemKind::Table(table) => table.keys.iter().any(|key| key.name == name),
        _ => false,
    };
    let mut rules = session.catalog.rules.of(item.id).to_vec();
    if let Some(known) = rules.iter_mut().find_map(|rule| rule.name_mut(&name)) {
        *known = fold(to);
        return Ok(Plan::Ddl(DdlPlan::Alter(AlterPlan {
            rules: Some(rules),
            ..AlterPlan::of_items(kind, item.id, vec![])
        })));
    }
    if let Some((index, _)) = session.catalog.exclusion_named(item.id, &name) {
        let renamed = Item {
            name: fold(to),
            ..Item::clone(index)
        };
        check_name_free(session, item, &renamed.name)?;
        return redefined(session, index, renamed, kind);
    }
    if !has_it {
        let message = format!(
            "constraint \"{name}\" for table \"{}\" does not exist",
            item.name
        );
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message).at(position(from.span)));
    }
    rename_key(session, item, kind, &name, fold(to))
}

fn rename_key(
    session: &SessionView<'_>,
    item: &Arc<Item>,
    kind: ObjectKind,
    from: &str,
    to: String,
) -> Result<Plan, SqlError> {
    check_name_free(session, item, &to)?;
    let mut renamed = Item::clone(item);
    if let ItemKind::Table(table) = &mut renamed.kind
        && let Some(key) = table.keys.iter_mut().find(|key| key.name == from)
    {
        key.name = to;
    }
    renamed.create_sql = create_sql(session.catalog, &renamed);
    let plan = AlterPlan::of_items(kind, item.id, vec![renamed]);
    Ok(Plan::Ddl(DdlPlan::Alter(plan)))
}

pub(super) fn rename_column(
    session: &SessionView<'_>,
    item: &Arc<Item>,
    kind: ObjectKind,
    from: &Ident,
    to: &Ident,
) -> Result<Plan, SqlError> {
    let (old, new) = (fold(from), fold(to));
    let mut renamed = Item::clone(item);
    let columns = match &mut renamed.kind {
        ItemKind::Table(table) => &mut table.columns,
        ItemKind::View(view) => &mut view.columns,
        ItemKind::MaterializedView(view) => &mut view.columns,
        ItemKind::Source(_) | ItemKind::Sink(_) | ItemKind::Index(_) | ItemKind::Sequence(_) => {
            let message = format!("cannot rename columns of \"{}\"", item.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
    };
    let Some(at) = columns.iter().position(|c| c.name == old) else {
        let message = format!("column \"{old}\" does not exist");
        return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(position(from.span)));
    };
    if columns.iter().any(|c| c.name == new) {
        let message = format!(
            "column \"{new}\" of relation \"{}\" already exists",
            item.name
        );
        return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message).at(position(to.span)));
    }
    columns[at].name = new;
    redefined(session, item, renamed, kind)
}

/// Gives an item another definition, and new texts to everything that names it.
fn redefined(
    session: &SessionView<'_>,
    old: &Item,
    new: Item,
    kind: ObjectKind,
) -> Result<Plan, SqlError> {
    let before = session.catalog;
    let mut after = Catalog::clone(before);
    let id = new.id;
    after.names.remove(&(old.schema, old.name.clone()));
    after.names.insert((new.schema, new.name.clone()), id);
    after.items.put(Arc::new(new));
    let updates = with_new_texts(before, &after, &BTreeSet::from([id]))?;
    Ok(Plan::Ddl(DdlPlan::Alter(AlterPlan {
        rules: rules_with_new_texts(before, &after, id)?,
        ..AlterPlan::of_items(kind, id, updates)
    })))
}

fn rename_schema(
    session: &SessionView<'_>,
    name: &Name,
    to: &Ident,
    swaps: bool,
) -> Result<Plan, SqlError> {
    let schema = session.schema_named(name)?;
    check_permanent(schema)?;
    let (new, at) = (fold(to), position(to.span));
    if is_system_schema(&new) || new.starts_with("pg_") {
        let message = format!("unacceptable schema name \"{new}\"");
        return Err(SqlError::new(SqlState::RESERVED_NAME, message)
            .at(at)
            .with_detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    let before = session.catalog;
    let other = swaps
        .then(|| session.schema_named(&Name::from_idents(&[to])?))
        .transpose()?;
    if swaps && new == schema.name {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "cannot swap a schema with itself",
        ));
    }
    if !swaps && before.schema_by_name(schema.database, &new).is_some() {
        let message = format!("schema \"{new}\" already exists");
        return Err(SqlError::new(SqlState::DUPLICATE_SCHEMA, message));
    }
    let renamed = Schema {
        name: new,
        ..Schema::clone(schema)
    };
    let mut after = Catalog::clone(before);
    let swapped = other.map(|other| Schema {
        name: schema.name.clone(),
        ..Schema::clone(other)
    });
    let mut inside = BTreeSet::new();
    for new in swapped.iter().chain([&renamed]) {
        after.schemas.insert(new.id, Arc::new(new.clone()));
        inside.extend(
            before
                .items
                .values()
                .filter(|item| item.schema == new.id)
                .map(|item| item.id),
        );
        inside.extend(users_of_types_in(session, &before.schemas[&new.id])?);
    }
    Ok(Plan::Ddl(DdlPlan::AlterSchema {
        schema: renamed,
        swapped,
        updates: with_new_texts(before, &after, &inside)?,
    }))
}

/// The items that name types, functions, collations or configurations of a schema.
fn users_of_types_in(
    session: &SessionView<'_>,
    schema: &Schema,
) -> Result<Vec<GlobalId>, SqlError> {
    let catalog = session.catalog;
    if catalog.types.iter().all(|ty| ty.schema != schema.id)
        && catalog.functions.iter().all(|f| f.schema != schema.id)
        && catalog.text_objects.iter().all(|of| of.schema != schema.id)
    {
        return Ok(vec![]);
    }
    let prefix = format!("{}.", quote(&schema.name));
    let has_it = |text: &str| text.contains(&prefix);
    let rules = catalog.rules.iter().flat_map(|(_, rules)| rules);
    let types = catalog.types.iter().flat_map(|ty| texts_of_type(ty));
    if rules.filter_map(text_of_rule).chain(types).any(has_it) {
        let what = "RENAME of a schema while a constraint or a domain names an object in it";
        return Err(unsupported_feature(what));
    }
    let items = catalog.items.values();
    let has_collation = |id| {
        catalog
            .rules
            .of(id)
            .iter()
            .any(|rule| rule.user_collation().is_some())
    };
    let items =
        items.filter(|item| texts_of(item).into_iter().any(has_it) || has_collation(item.id));
    Ok(items.map(|item| item.id).collect())
}

fn rename_database(session: &SessionView<'_>, name: &Name, to: String) -> Result<Plan, SqlError> {
    let catalog = session.catalog;
    let Some(database) = catalog.database_by_name(&name.name) else {
        let message = format!("database \"{}\" does not exist", name.name);
        return Err(SqlError::new(SqlState::INVALID_CATALOG_NAME, message));
    };
    if name.name == session.database {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "current database cannot be renamed",
        ));
    }
    if catalog.database_by_name(&to).is_some() {
        let message = format!("database \"{to}\" already exists");
        return Err(SqlError::new(SqlState::DUPLICATE_DATABASE, message));
    }
    Ok(Plan::Ddl(DdlPlan::AlterDatabase(Database {
        name: to,
        ..Database::clone(database)
    })))
}
