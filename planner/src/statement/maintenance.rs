//! VACUUM and REINDEX: the tables that they mean, and the privileges that they need.

use crate::names::{Relation, is_system_schema};
use crate::plans::{AdminPlan, Plan};
use crate::session::SessionView;
use crate::statement::connector::ingest::check_not_upstream;
use crate::statement::ddl::alter::rename::table_of_key;
use crate::statement::query::item_of_kind;
use catalog::comment::Subject;
use catalog::{Item, ItemKind};
use repr::{Notice, SqlError, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::ObjectKind;
use syntax::ast::sql::ObjectName;
use syntax::name::Name;

pub(super) fn vacuum(
    session: &SessionView<'_>,
    names: &[ObjectName],
    is_full: bool,
) -> Result<Plan, SqlError> {
    let mut items = if names.is_empty() {
        tables_of_database(session)?
    } else {
        vec![]
    };
    for name in names {
        if let Relation::Item(item) = session.resolve(&Name::new(name)?)? {
            items.push(item);
        }
    }
    let guard = session.guard()?;
    let owns_database = guard
        .check_owner(Subject::Database(session.database()?.id))
        .is_ok();
    let (mut tables, mut notices) = (BTreeSet::new(), vec![]);
    for item in items {
        let reason = if !owns_database && guard.check_owner(Subject::Item(item.id)).is_err() {
            "only table or database owner can vacuum it"
        } else if !is_full && matches!(item.kind, ItemKind::MaterializedView(_)) {
            // Arrangements drop their deleted rows by themselves.
            continue;
        } else if !matches!(item.kind, ItemKind::Table(_)) {
            "cannot vacuum non-tables or special system tables"
        } else if is_full && check_not_upstream(session.catalog, item).is_err() {
            "only its source can write it"
        } else {
            tables.insert(item.id);
            continue;
        };
        let message = format!("skipping \"{}\" --- {reason}", item.name);
        notices.push(Notice::warning(SqlState::WARNING, message));
    }
    Ok(Plan::Admin(AdminPlan::Vacuum {
        tables: Vec::from_iter(tables),
        is_full,
        notices,
    }))
}

pub(super) fn reindex(
    session: &SessionView<'_>,
    kind: ObjectKind,
    name: &ObjectName,
) -> Result<Plan, SqlError> {
    let name = Name::new(name)?;
    let (owned, tables) = match kind {
        ObjectKind::Database if session.database()?.name != name.name => {
            let message = "can only reindex the currently open database";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        ObjectKind::Database => (
            Some(Subject::Database(session.database()?.id)),
            tables_of_database(session)?,
        ),
        ObjectKind::Schema if is_system_schema(&name.name) => (None, vec![]),
        ObjectKind::Schema => {
            let (schema, mut tables) = (
                session.schema_named(&name)?.id,
                tables_of_database(session)?,
            );
            tables.retain(|table| table.schema == schema);
            (Some(Subject::Schema(schema)), tables)
        }
        _ => {
            let table = indexed_relation(session, kind, &name)?;
            (
                table.map(|table| Subject::Item(table.id)),
                Vec::from_iter(table),
            )
        }
    };
    if let Some(owned) = owned {
        session.guard()?.check_owner(owned)?;
    }
    Ok(Plan::Admin(AdminPlan::Reindex(
        tables.iter().filter_map(|table| table.shard()).collect(),
    )))
}

/// The relation of REINDEX INDEX or REINDEX TABLE; `None` for a system relation.
fn indexed_relation<'a>(
    session: &'a SessionView<'_>,
    kind: ObjectKind,
    name: &Name,
) -> Result<Option<&'a Arc<Item>>, SqlError> {
    if kind == ObjectKind::Index
        && let Some(table) = table_of_key(session, name)
    {
        return Ok(Some(table));
    }
    let Relation::Item(item) = session.resolve(name)? else {
        return Ok(None);
    };
    match (kind, &item.kind) {
        (ObjectKind::Index, ItemKind::Index(index)) => Ok(session.catalog.item(index.on)),
        (
            ObjectKind::Table,
            ItemKind::View(_) | ItemKind::MaterializedView(_) | ItemKind::Source(_),
        ) => Ok(Some(item)),
        (_, _) => item_of_kind(session, name, kind).map(Some),
    }
}

/// The permanent tables of the session's database.
fn tables_of_database<'a>(session: &'a SessionView<'_>) -> Result<Vec<&'a Arc<Item>>, SqlError> {
    let (catalog, database) = (session.catalog, session.database()?.id);
    let tables = catalog.items.values().filter(|item| {
        matches!(item.kind, ItemKind::Table(_))
            && catalog
                .schemas
                .get(&item.schema)
                .is_some_and(|schema| schema.database == database && !schema.is_temporary())
    });
    Ok(tables.collect())
}
