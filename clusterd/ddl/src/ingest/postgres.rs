//! The tables of sources that follow PostgreSQL, and of sinks that write to it.

use super::draft::{Draft, changed, copied_columns, twice};
use connect::postgres::{FoundTable, SinkTable, Source, Table, check_copy, inspect};
use connector_config::postgres::{parts, sinks_into, source, stored};
use connector_config::{UpstreamContext, sink_id, to_sql_error};
use host::Clock;
use planner::statement::NewTable;
use repr::error::Result;
use repr::{SqlError, SqlState, SqlType};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) async fn add_tables(
    draft: &mut Draft<'_>,
    outside: UpstreamContext<'_>,
    clock: &Arc<dyn Clock>,
) -> Result<()> {
    let source = source(outside, &draft.plan.source)?;
    let found = inspect(&source.upstream, &source.publication, clock).await;
    let found = found.map_err(|error| match error {
        // A runner waits for the setting, but the server is not out of reach.
        connect::Error::WalLevel(_) => {
            to_sql_error(error).with_sqlstate(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE)
        }
        error => to_sql_error(error),
    })?;
    if let Some((sink, table)) = sinks_into(outside, &source.upstream)
        .find(|(_, table)| found.table(&table.schema, &table.name).is_ok())
    {
        let message = format!(
            "the publication has table {}.{}, which sink \"{}\" writes",
            table.schema, table.name, sink.name
        );
        return Err(
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Its changes could come back without end. Publish only other tables."),
        );
    }
    let level = outside.state.catalog().level;
    let mut tables = BTreeMap::new();
    for id in draft.refreshed() {
        let old = source.tables.get(id).ok_or_else(SqlError::conflict)?;
        // Find the published table by its OID, or else by its name.
        let same = found.tables.iter().find(|table| table.oid == old.oid);
        let now = same.map_or_else(|| found.table(&old.schema, &old.name), Ok);
        let new = with_same_columns(old, now.map_err(to_sql_error)?)?;
        if source
            .tables
            .iter()
            .any(|(other, table)| other != id && table.oid == new.oid)
        {
            return Err(twice(&new.schema, &new.name));
        }
        draft.copy_again(*id, Some(&stored(&new, level)));
        tables.insert(*id, new);
    }
    for wanted in draft.wanted(
        found
            .tables
            .iter()
            .map(|table| (&*table.schema, &*table.name)),
    )? {
        let [text, excluded] = draft.wishes(&wanted);
        let table = found.table(&wanted.schema, &wanted.name);
        let table = table
            .and_then(|table| table.select(&text, &excluded))
            .map_err(to_sql_error)?;
        if table.key.is_empty() && !level.has(repr::Feature::UpstreamMigrations) {
            return Err(SqlError::needs_upgrade("an upstream table without a key"));
        }
        draft.check_once(&wanted, |other| {
            parts(other).is_some_and(|(other, _)| other.oid == table.oid)
        })?;
        let id = draft.create(NewTable {
            into: wanted.into,
            columns: copied_columns(table.columns.iter().map(|c| (&c.name, &c.ty)), &table.key),
            key: table.key.clone(),
            origin: stored(&table, level),
        })?;
        tables.insert(id, table);
    }
    check_copy(&Source { tables, ..source }, &found, clock)
        .await
        .map_err(to_sql_error)
}

/// An upstream table with the columns and the key that the table here has.
fn with_same_columns(old: &Table, found: &FoundTable) -> Result<Table> {
    let is_old = |name: &&str| old.columns.iter().any(|column| column.name == *name);
    let names = found.columns.iter().map(|column| column.name.as_str());
    let excluded: Vec<&str> = names.clone().filter(|name| !is_old(name)).collect();
    let is_text = |name: &&str| {
        old.columns
            .iter()
            .any(|c| c.name == *name && c.ty == SqlType::Text)
    };
    let text: Vec<&str> = names.filter(is_text).collect();
    let now = found.select(&text, &excluded).map_err(to_sql_error)?;
    let mut columns = vec![];
    for column in &old.columns {
        let fits =
            |now: &&connect::postgres::Column| now.name == column.name && now.ty == column.ty;
        let what = || format!("column \"{}\" is gone or has another type", column.name);
        columns.push(
            now.columns
                .iter()
                .find(fits)
                .ok_or_else(|| changed(&old.schema, &old.name, &what()))?
                .clone(),
        );
    }
    let key_names = |table: &Table| {
        let mut names: Vec<String> = table
            .key
            .iter()
            .map(|at| table.columns[*at].name.clone())
            .collect();
        names.sort();
        names
    };
    if key_names(old) != key_names(&now) {
        return Err(changed(&old.schema, &old.name, "its key has other columns"));
    }
    Ok(Table {
        columns,
        key: old.key.clone(),
        ..now
    })
}

pub(super) async fn check_sink(
    outside: UpstreamContext<'_>,
    table: &SinkTable,
    clock: &Arc<dyn Clock>,
) -> Result<()> {
    let by_address = sinks_into(outside, &table.server)
        .filter(|(sink, _)| sink_id(outside.state, sink.id) != table.sink)
        .find(|(_, other)| (&other.schema, &other.name) == (&table.schema, &table.name));
    let rival = match by_address {
        Some((sink, _)) => Some(sink),
        None => {
            let last = table.check(clock).await?.filter(|last| *last != table.sink);
            outside
                .state
                .catalog()
                .items
                .sources()
                .map(Arc::as_ref)
                .find(|sink| Some(sink_id(outside.state, sink.id)) == last)
        }
    };
    rival.map_or(Ok(()), |sink| {
        let message = format!(
            "sink {} already writes to table {}.{}",
            sink.name, table.schema, table.name
        );
        Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message)
            .with_hint("Drop that sink first, or choose another table."))
    })
}
