//! The status of sources and sinks, according to the rows that their runners commit. Every node has
//! these rows.

use catalog::grants::Privileges;
use catalog::{Item, Subject};
use connector_config::runner::RunnerId;
use planner::statement::rights::Authorizer;
use repr::{Datum, Feature, GlobalId, NodeId, PgTimestamp};
use session::adapter::Adapter;
use session::context::Context;
use state::State;
use state::progress::{Progress, SourceProgress};
use std::sync::Arc;
use system_catalog::table::Table;

const PAUSED_HINT: &str = "Its CLUSTER has no replica on any node. Check its REPLICATION FACTOR, its PLACEMENT and SHOW CLUSTER REPLICAS.";
const RESUME_HINT: &str = "ALTER SINK ... RESUME lets it go on.";

/// The committed state of a source or a sink.
struct ConnectorState {
    source: SourceProgress,
    progress: Progress,
    node: Option<NodeId>,
}

impl ConnectorState {
    /// Status, error and hint of one of its tables.
    fn table(&self, id: GlobalId, copy: u64) -> (&str, Option<&str>, Option<&str>) {
        let table = self.progress.tables.get(&id);
        let status = self.source.status.as_str();
        match table.filter(|table| table.copy == copy) {
            Some(table) if table.error.is_some() => {
                ("failed", table.error.as_deref(), table.hint.as_deref())
            }
            Some(_) | None => (status, None, None),
        }
    }
}

/// `mz_sink_statuses`, or else `mz_source_statuses`.
pub(super) fn connector_statuses(
    adapter: &Adapter,
    context: &Context,
    state: &State,
    of_sinks: bool,
    table: &mut Table,
) {
    let catalog = state.catalog();
    let guard = Authorizer::of(catalog, context.role()).ok();
    for item in connectors_here(context, state, of_sinks) {
        let id = item.id.to_string();
        let mut row = vec![
            ("id", Datum::String(&id)),
            ("name", Datum::String(&item.name)),
            ("type", Datum::String(item.connector_type())),
        ];
        if !of_sinks {
            row.push(("source_id", Datum::String(&id)));
        }
        if !item.has_progress() {
            let (status, hint, node) = plain_status(adapter, state, item);
            row.push(("status", Datum::String(status)));
            row.push(("hint", text(hint)));
            row.push(("node_id", node.map_or(Datum::Null, |n| number(n.0))));
            table.add(&row);
            continue;
        }
        // Errors can contain values of rows.
        let may_read = |guard: &Authorizer<'_>| {
            guard
                .check(Subject::Item(item.id), Privileges::SELECT)
                .is_ok()
        };
        let hidden = (!guard.as_ref().is_some_and(may_read)).then_some("<insufficient privilege>");
        let seen = connector_state(adapter, state, item);
        let slot = connector_config::postgres::slot(state, item);
        let node = ("node_id", seen.node.map_or(Datum::Null, |n| number(n.0)));
        let error = seen.source.error.as_deref();
        row.extend([
            ("status", Datum::String(&seen.source.status)),
            ("error", text(error.map(|error| hidden.unwrap_or(error)))),
            ("hint", text(seen.source.hint.as_deref())),
            node,
            ("position", text(seen.source.position.as_deref())),
        ]);
        row.extend(slot.as_deref().map(|slot| ("slot", Datum::String(slot))));
        table.add(&row);
        for (fed, copy) in connector_config::copies(catalog, item.id) {
            let (status, error, hint) = seen.table(fed, copy);
            table.add(&[
                ("id", Datum::String(&fed.to_string())),
                ("name", text(catalog.item(fed).map(|fed| fed.name.as_str()))),
                ("type", Datum::String("table")),
                ("source_id", Datum::String(&id)),
                ("status", Datum::String(status)),
                ("error", text(error.map(|error| hidden.unwrap_or(error)))),
                ("hint", text(hint)),
                node,
            ]);
        }
    }
}

/// `mz_sink_statistics`, or else `mz_source_statistics`.
pub(super) fn connector_statistics(
    adapter: &Adapter,
    context: &Context,
    state: &State,
    of_sinks: bool,
    table: &mut Table,
) {
    for item in connectors_here(context, state, of_sinks) {
        let source = if item.has_progress() {
            connector_state(adapter, state, item).source
        } else {
            stored(state, item)
        };
        let rate = |rate: u64| {
            if item.has_progress() {
                number(rate)
            } else {
                Datum::Null
            }
        };
        table.add(&[
            ("id", Datum::String(&item.id.to_string())),
            ("name", Datum::String(&item.name)),
            ("rows", number(source.rows)),
            ("bytes", number(source.bytes)),
            ("rows_per_second", rate(source.rows_per_second)),
            ("bytes_per_second", rate(source.bytes_per_second)),
            ("lag_bytes", number(source.lag_bytes)),
            ("lag_seconds", Datum::Float64(lag_seconds(adapter, &source))),
        ]);
    }
}

/// The lag of each source and sink in seconds. It is unknown for one that does not run, unless it
/// was behind already.
pub(super) fn connector_lags(
    adapter: &Adapter,
    context: &Context,
    state: &State,
) -> Vec<(GlobalId, Option<f64>)> {
    let lag = |item: &Item| {
        if !item.has_progress() {
            return (!is_paused(adapter, item)).then_some(0.0);
        }
        let source = connector_state(adapter, state, item).source;
        (source.status == "running" || source.behind_since.is_some())
            .then(|| lag_seconds(adapter, &source))
    };
    let items = connectors_here(context, state, false).chain(connectors_here(context, state, true));
    items.map(|item| (item.id, lag(item))).collect()
}

/// For EXPLAIN TIMESTAMP: how up to date a table is that a source writes.
pub fn source_line(adapter: &Adapter, state: &State, table: &Item) -> Option<String> {
    let upstream = state.catalog().rules.upstream_of(table.id)?;
    let source = state.catalog().item(upstream.source)?;
    let seen = connector_state(adapter, state, source);
    let (status, error, _) = seen.table(table.id, upstream.copy);
    let line = format!("table {} of source {}: {status}", table.name, source.name);
    let (bytes, seconds) = (seen.source.lag_bytes, lag_seconds(adapter, &seen.source));
    Some(match error {
        // The lag is that of the other tables.
        Some(_) => format!("{line}, no longer updated"),
        None => format!("{line}, lag {bytes} bytes, {seconds:.1} s"),
    })
}

fn lag_seconds(adapter: &Adapter, source: &SourceProgress) -> f64 {
    let since = source.behind_since;
    let us = since.map_or(0, |since| adapter.now().0.saturating_sub(since.0));
    us.max(0) as f64 / 1e6
}

/// The sinks, or else the sources, of the session's database.
fn connectors_here<'a>(
    context: &Context,
    state: &'a State,
    sinks: bool,
) -> impl Iterator<Item = &'a Arc<Item>> {
    let catalog = state.catalog();
    let database = catalog.database_by_name(&context.database);
    let database = database.map(|database| database.id);
    catalog
        .items
        .sources()
        .filter(move |item| item.sink().is_some() == sinks)
        .filter(move |item| catalog.schemas.get(&item.schema).map(|s| s.database) == database)
}

fn is_paused(adapter: &Adapter, item: &Item) -> bool {
    let cluster = item.connector_cluster();
    cluster.is_some_and(|cluster| !adapter.clusters().has_replicas(cluster))
}

/// Status, hint and node of a source that does not store them: a webhook or a COUNTER.
fn plain_status(
    adapter: &Adapter,
    state: &State,
    item: &Item,
) -> (&'static str, Option<&'static str>, Option<NodeId>) {
    let Some(cluster) = item.connector_cluster() else {
        return ("running", None, None);
    };
    if !state.catalog().level.has(Feature::SourcesOnClusters) {
        return ("running", None, adapter.env().leader());
    }
    match adapter.clusters().ordered_node(cluster, item.id) {
        _ if is_paused(adapter, item) => ("paused", Some(PAUSED_HINT), None),
        Some(node) => ("running", None, Some(node)),
        None => ("starting", None, None),
    }
}

/// The rows of a source, corrected by what its runner cannot say: that it is gone or out of date.
fn connector_state(adapter: &Adapter, state: &State, item: &Item) -> ConnectorState {
    let shard = item.shard();
    let mut progress = shard
        .map(|shard| Progress::read(state, shard))
        .unwrap_or_default();
    let mut source = progress.source.take().unwrap_or_default();
    let runner = RunnerId::parse(&source.runner);
    let runner = runner.filter(|runner| runner.era == RunnerId::era_of(state));
    let gateway = runner
        .map(|runner| runner.session.gateway)
        .filter(|gateway| {
            let node = state.members().nodes().get(&gateway.node);
            node.is_some_and(|node| node.incarnation == gateway.incarnation)
        });
    let awaits_resume = item.sink().is_some_and(|sink| sink.options.is_paused);
    let is_paused = awaits_resume || is_paused(adapter, item);
    let node = gateway.map(|gateway| gateway.node).filter(|_| !is_paused);
    let neighbours = adapter.neighbours().known();
    let silent_since = node.and_then(|node| neighbours.get(&node)?.silent_since);
    let copies = connector_config::copies(state.catalog(), item.id);
    let is_known = |(id, copy)| progress.tables.get(id).is_some_and(|t| t.copy == copy);
    let awaits_copy = !copies.iter().map(|(id, copy)| (id, *copy)).all(is_known);
    let is_settled = matches!(source.status.as_str(), "running" | "created");
    if is_paused {
        source.status = "paused".to_owned();
        let hint = if awaits_resume {
            RESUME_HINT
        } else {
            PAUSED_HINT
        };
        (source.error, source.hint) = (None, Some(hint.to_owned()));
    } else if node.is_none() || is_settled && awaits_copy {
        source.status = "starting".to_owned();
        (source.error, source.hint) = (None, None);
    } else if let Some((node, since)) = node.zip(silent_since) {
        source.status = "stalled".to_owned();
        source.error = Some(format!(
            "node {node}, which runs the source, does not answer"
        ));
        source.hint = Some("Another node with a replica of its CLUSTER takes over.".to_owned());
        let silence = adapter.host().clock.now().since(since).as_micros();
        let since = adapter
            .now()
            .0
            .saturating_sub(i64::try_from(silence).unwrap_or(0));
        source.behind_since.get_or_insert(PgTimestamp(since));
    }
    ConnectorState {
        source,
        progress,
        node,
    }
}

fn number(n: u64) -> Datum<'static> {
    Datum::Int64(i64::try_from(n).unwrap_or(i64::MAX))
}

fn text(text: Option<&str>) -> Datum<'_> {
    text.map_or(Datum::Null, Datum::String)
}

/// The size of a source that has its rows itself.
fn stored(state: &State, source: &Item) -> SourceProgress {
    let shard = source.shard().and_then(|shard| state.shard(shard));
    let (rows, bytes) = shard.map_or((0, 0), |shard| (shard.rows(), shard.bytes()));
    SourceProgress {
        rows,
        bytes,
        ..SourceProgress::default()
    }
}
