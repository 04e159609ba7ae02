//! The tables of sources that follow MySQL.

use super::draft::{Draft, changed, copied_columns};
use catalog::source::TableOrigin;
use connector_config::mysql::{source, stored};
use connector_config::{UpstreamContext, to_sql_error};
use host::Clock;
use mysql::{Found, FoundTable, Source, Table, check_copy, inspect};
use planner::statement::NewTable;
use repr::error::Result;
use repr::{Feature, GlobalId, Level, SqlError, SqlState, SqlType};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) async fn add_tables(
    draft: &mut Draft<'_>,
    outside: UpstreamContext<'_>,
    connection: GlobalId,
    clock: &Arc<dyn Clock>,
) -> Result<()> {
    let source = source(outside, draft.plan.source.id, connection)?;
    let found = inspect(&source.server, clock).await.map_err(to_sql_error)?;
    let level = outside.state.catalog().level;
    let mut tables = BTreeMap::new();
    for id in draft.refreshed() {
        let old = source.tables.get(id).ok_or_else(SqlError::conflict)?;
        let table = find(&found, &old.schema, &old.name)?;
        let new = with_same_columns(old, table)?;
        check_level(table, level)?;
        draft.copy_again(*id, Some(&stored(&new)));
        tables.insert(*id, new);
    }
    for wanted in draft.wanted(
        found
            .tables
            .iter()
            .map(|table| (&*table.schema, &*table.name)),
    )? {
        let [text, excluded] = draft.wishes(&wanted);
        let upstream = find(&found, &wanted.schema, &wanted.name)?;
        let table = upstream.select(&text, &excluded).map_err(to_sql_error)?;
        check_level(upstream, level)?;
        draft.check_once(&wanted, |other| {
            matches!(other, TableOrigin::MySql(other) if (&other.schema, &other.name) == (&table.schema, &table.name))
        })?;
        let id = draft.create(NewTable {
            into: wanted.into,
            columns: copied_columns(table.columns.iter().map(|c| (&c.name, &c.ty)), &table.key),
            key: table.key.clone(),
            origin: stored(&table),
        })?;
        tables.insert(id, table);
    }
    check_copy(&Source { tables, ..source }, clock)
        .await
        .map_err(to_sql_error)
}

/// An older node that takes over would fail a table with cascading keys.
fn check_level(table: &FoundTable, level: Level) -> Result<()> {
    if table.has_cascades && !level.has(Feature::MysqlCascades) {
        Err(SqlError::needs_upgrade(
            "a table with cascading foreign keys",
        ))
    } else {
        Ok(())
    }
}

fn find<'a>(found: &'a Found, schema: &str, name: &str) -> Result<&'a FoundTable> {
    let table = found
        .tables
        .iter()
        .find(|table| table.schema == schema && table.name == name);
    table.ok_or_else(|| {
        SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("table {schema}.{name} does not exist upstream"),
        )
        .with_hint("The user needs SELECT on it. Put names with capital letters in double quotes.")
    })
}

/// An upstream table with the columns and the key that the table here has.
fn with_same_columns(old: &Table, found: &FoundTable) -> Result<Table> {
    let type_here = |name: &str| {
        old.columns
            .iter()
            .find(|column| column.name == name)
            .map(|column| &column.ty)
    };
    let with_type = |ty: Option<&SqlType>| {
        let mut names = found.column_names();
        names.retain(|name| type_here(name) == ty);
        names
    };
    let now = found
        .select(&with_type(Some(&SqlType::Text)), &with_type(None))
        .map_err(to_sql_error)?;
    let mut pairs = old.columns.iter().zip(&now.columns);
    let is_same = old.columns.len() == now.columns.len()
        && pairs.all(|(old, now)| (&old.name, &old.ty) == (&now.name, &now.ty));
    if is_same && old.key == now.key {
        Ok(now)
    } else {
        Err(changed(
            &old.schema,
            &old.name,
            "it has other columns or another key",
        ))
    }
}
