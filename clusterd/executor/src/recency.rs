//! `real_time_recency`: a statement waits until its sources have all that was committed upstream.
//!
//! Only a source's runner knows that, because it commits nothing for changes of unpublished tables.
//! So the statement asks the runner that has claimed the source, and then takes a new read point. If
//! that runner still follows the statement's tables there, they have everything.

use crate::query::advance::advance;
use catalog::session::Session;
use catalog::{Catalog, Origin};
use connector_config::runner::RunnerId;
use futures::future::try_join_all;
use planner::statement::rights::Needs;
use repr::error::Result;
use repr::{Feature, GlobalId, SqlError, SqlState};
use session::Attempt;
use session::adapter::Adapter;
use state::State;
use state::progress::Progress;
use std::collections::BTreeMap;
use std::time::Duration;

/// How often a waiting statement looks for another runner, and for failures.
const POLL_PERIOD: Duration = Duration::from_millis(50);
/// Stands for `real_time_recency_timeout = 0`.
const NO_TIMEOUT: Duration = Duration::from_secs(u32::MAX as u64);
const STATUS_HINT: &str = "mz_internal.mz_source_statuses shows the state of the source.";

/// Waits for the sources below these relations. Returns whether the transaction has a new read
/// point, or needs one.
pub async fn wait_for_sources(
    attempt: &mut Attempt<'_>,
    needs: &Needs,
    catalog: &Catalog,
) -> Result<bool> {
    let mut sources = tables_by_source(catalog, needs);
    sources.retain(|source, _| !attempt.txn.is_recent(*source));
    if sources.is_empty() {
        return Ok(false);
    }
    if !catalog.level.has(Feature::RealTimeRecency) {
        return Err(SqlError::needs_upgrade("real_time_recency"));
    }
    let (adapter, limit) = (
        attempt.adapter,
        attempt
            .context
            .settings
            .real_time_recency_timeout()
            .unwrap_or(NO_TIMEOUT),
    );
    let waits = sources.iter().map(|(source, tables)| async move {
        host::within(&*adapter.host().clock, limit, wait_for(adapter, *source, tables, limit)).await.unwrap_or_else(|| {
            let message = format!("canceling statement because source \"{}\" has not caught up within real_time_recency_timeout", name_of(catalog, *source));
            Err(SqlError::new(SqlState::QUERY_CANCELED, message).with_hint(STATUS_HINT))
        })
    });
    tokio::select! {
        biased;
        error = attempt.cancel.ended_early() => return Err(error),
        waited = try_join_all(waits) => waited?,
    };
    if attempt.txn.status().is_block() {
        advance(attempt).await.map_err(|_| {
            SqlError::conflict().with_detail("The transaction has waited for a source, and rows that it had read before have changed.")
        })?;
    } else {
        attempt.txn.snapshot_mut().release_read_point();
    }
    attempt.txn.snapshot_mut().note_recent(sources.into_keys());
    Ok(true)
}

fn tables_by_source(catalog: &Catalog, needs: &Needs) -> BTreeMap<GlobalId, Vec<GlobalId>> {
    let has_server = |source| {
        matches!(
            catalog.item(source).and_then(|item| item.origin()),
            Some(Origin::Postgres(_) | Origin::MySql { .. } | Origin::Kafka(_))
        )
    };
    let mut sources: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for table in catalog.with_inputs(needs.relations().collect()) {
        if let Some(upstream) = catalog
            .rules
            .upstream_of(table.id)
            .filter(|upstream| has_server(upstream.source))
        {
            sources.entry(upstream.source).or_default().push(table.id);
        }
    }
    sources
}

async fn wait_for(
    adapter: &Adapter,
    source: GlobalId,
    tables: &[GlobalId],
    limit: Duration,
) -> Result<()> {
    let current = || runner_of(&adapter.env().storage().view(), source, tables);
    loop {
        if let Some(runner) = current()? {
            let replaced = async {
                while current() == Ok(Some(runner)) {
                    adapter.host().clock.sleep(POLL_PERIOD).await;
                }
            };
            let is_confirmed = tokio::select! {
                biased;
                is_confirmed = adapter.request_recency(runner, limit) => is_confirmed,
                () = replaced => continue,
            };
            if is_confirmed
                && runner_of(&adapter.read_points().join().await?.state, source, tables)?
                    == Some(runner)
            {
                return Ok(());
            }
        }
        adapter.host().clock.sleep(POLL_PERIOD).await;
    }
}

/// The runner that follows these tables. `None` while one of them awaits its copy.
fn runner_of(state: &State, source: GlobalId, tables: &[GlobalId]) -> Result<Option<Session>> {
    let catalog = state.catalog();
    let progress = Progress::read(
        state,
        catalog
            .item(source)
            .and_then(|item| item.shard())
            .ok_or_else(SqlError::conflict)?,
    );
    for (table, copy) in connector_config::copies(catalog, source)
        .into_iter()
        .filter(|(table, _)| tables.contains(table))
    {
        let Some(copied) = progress
            .tables
            .get(&table)
            .filter(|copied| copied.copy == copy)
        else {
            return Ok(None);
        };
        if copied.error.is_some()
            || progress
                .source
                .as_ref()
                .is_some_and(|source| source.status == "failed")
        {
            let message = format!(
                "table \"{}\" no longer follows its source",
                name_of(catalog, table)
            );
            return Err(
                SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_hint(STATUS_HINT),
            );
        }
    }
    Ok(progress
        .source
        .and_then(|source| Some(RunnerId::parse(&source.runner)?.session)))
}

fn name_of(catalog: &Catalog, id: GlobalId) -> &str {
    catalog.item(id).map_or("", |item| &item.name)
}
