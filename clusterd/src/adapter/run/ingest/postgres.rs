//! The tables and the slots of sources that follow PostgreSQL.

use super::draft::{Draft, changed, copied_columns, twice};
use crate::adapter::Adapter;
use crate::adapter::session::messages::Messages;
use crate::upstream::postgres::{parts, server, slot, source, stored};
use crate::upstream::{Outside, refused};
use connect::postgres::{FoundTable, Source, Table, Upstream, check_copy, drop_slot, inspect};
use futures::future::join_all;
use host::Clock;
use planner::statement::NewTable;
use repr::error::Result;
use repr::{Notice, SqlError, SqlState, SqlType};
use state::command::CatalogOp;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a statement that has dropped a source waits for the upstream server.
const DROP_SLOT_WITHIN: Duration = Duration::from_secs(10);

/// The slot of a source, and how to reach its server.
type Slot = (String, Result<Upstream>);

pub(super) async fn add_tables(
    draft: &mut Draft<'_>,
    outside: Outside<'_>,
    clock: &Arc<dyn Clock>,
) -> Result<()> {
    let source = source(outside, &draft.plan.source)?;
    let found = inspect(&source.upstream, &source.publication, clock).await;
    let found = found.map_err(|error| match error {
        // A runner waits for the setting, but the server is not out of reach.
        connect::Error::WalLevel(_) => {
            refused(error).with_sqlstate(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE)
        }
        error => refused(error),
    })?;
    let level = outside.state.catalog().level;
    let mut tables = BTreeMap::new();
    for id in draft.refreshed() {
        let old = source.tables.get(id).ok_or_else(SqlError::conflict)?;
        // What is published under its OID, or else under its name.
        let same = found.tables.iter().find(|table| table.oid == old.oid);
        let now = same.map_or_else(|| found.table(&old.schema, &old.name), Ok);
        let new = with_same_columns(old, now.map_err(refused)?)?;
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
            .map_err(refused)?;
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
        .map_err(refused)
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
    let now = found.select(&text, &excluded).map_err(refused)?;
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

/// The slots of the sources that these operations drop. Asked before the commit, which may also
/// drop their connections.
pub(crate) fn slots_of_dropped(adapter: &Adapter, ops: &[CatalogOp]) -> Vec<Slot> {
    let mut slots = vec![];
    for op in ops {
        let CatalogOp::DropItems(ids) = op else {
            continue;
        };
        let state = adapter.env.storage().view();
        let items = ids.iter().filter_map(|id| state.catalog().item(*id));
        for item in items {
            if let Some(slot) = slot(&state, item) {
                slots.push((slot, server(adapter.outside(&state), item)));
            }
        }
    }
    slots
}

/// Drops slots upstream. The sources are gone already, so a failure is only a warning.
pub(crate) async fn drop_slots(adapter: &Adapter, messages: &mut Messages, slots: Vec<Slot>) {
    let clock = &adapter.host.clock;
    let drop_one = async |(slot, upstream): Slot| {
        let why = match upstream {
            Err(error) => error.message.clone(),
            Ok(upstream) => tokio::select! {
                biased;
                dropped = drop_slot(&upstream, &slot, clock) => dropped.err()?.with_causes(),
                () = clock.sleep(DROP_SLOT_WITHIN) => "the upstream server does not answer".to_owned(),
            },
        };
        Some(format!(
            "could not drop the replication slot: {why}. The upstream server keeps its log until you run there: SELECT pg_drop_replication_slot('{slot}')"
        ))
    };
    let warnings = join_all(slots.into_iter().map(drop_one)).await;
    for warning in warnings.into_iter().flatten() {
        tracing::warn!("{warning}");
        messages.notice(Notice::warning(SqlState::WARNING, warning));
    }
}
