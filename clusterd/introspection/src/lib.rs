//! The rows of system relations, as a session sees them.
//!
//! What this is: the relations that show sessions, nodes, replicas, storage and sources. Crate
//! `system_catalog` computes those that need only the catalog, and this crate caches them.
//!
//! What this is not: no definitions of the relations (`planner::builtin`), and no collection of
//! figures (`session::monitoring`).
//!
//! The life of one query: crate `executor` calls [`request_reports`], which asks other nodes for
//! what the query's relations need. Then it reads each of them through [`system_relation`].

#![forbid(unsafe_code)]

pub mod dataflows;
mod events;
mod locks;
mod metrics;
mod node;
mod operators;
mod progress;
mod requests;
pub mod sessions;
pub mod sources;
pub mod statements;
mod storage;
mod time_zones;
mod view_errors;
mod view_matching;

use catalog::{Catalog, SequencePosition};
use plan::scalar::catalog_fns::CatalogFns;
use planner::builtin;
use planner::statement::rights::Authorizer;
use repr::error::Result;
use repr::{Datum, GlobalId, RelationDesc, Row, SqlError};
pub use requests::request_reports;
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::system_relations::{RelationKey, SystemRelation};
use session::context::Context;
use session::numbers::{CURRENT, sequence_position};
use state::State;
use std::sync::Arc;
use system_catalog::BuiltinCtx;
use system_catalog::table::Table;
pub use view_matching::shows_advice;

/// Relations that [show activity](shows_activity), besides statistics and statuses.
const ACTIVITY_RELATIONS: [&str; 26] = [
    "mz_view_advice",
    "mz_view_usage",
    "mz_wallclock_global_lag",
    "mz_cluster_replica_status_history",
    "mz_pooled_replicas",
    "mz_view_errors",
    "pg_locks",
    "mz_lock_waits",
    "mz_session_activity",
    "mz_load_progress",
    "mz_table_storage",
    "mz_parts",
    "mz_node_storage",
    "mz_view_storage",
    "mz_events",
    "mz_metrics_history",
    "mz_node_round_trips",
    "mz_slow_links",
    "mz_object_lag",
    "mz_frontiers",
    "mz_node_liveness",
    "mz_zones",
    "mz_groups",
    "mz_cluster_leaders",
    "mz_cluster_replica_processes",
    "mz_mesh_links",
];

/// A built-in relation with its rows.
pub fn system_relation(
    attempt: &Attempt<'_>,
    id: GlobalId,
    catalog: &Arc<Catalog>,
    state: &Arc<State>,
) -> Result<Arc<SystemRelation>> {
    let search_path = attempt.context.search_path(catalog);
    let role = catalog.role_by_name(attempt.context.role());
    let rights = role.map(|role| catalog.rights_of(role.id));
    let reader = rights.as_ref().filter(|rights| !rights.is_superuser);
    let application = attempt.context.settings.known("application_name");
    let ctx = BuiltinCtx {
        catalog,
        reader,
        database: &attempt.context.database,
        search_path: &search_path,
        state: Some(state),
        lists_materialized: application.starts_with("dbt-materialize"),
    };
    let counted = |rows: Vec<Row>| rows.into_iter().map(|row| (row, 1)).collect();
    if system_catalog::is_cached_per_catalog(id) {
        let seen = RelationKey {
            id,
            database: attempt.context.database.clone(),
            search_path: search_path.clone(),
            lists_materialized: ctx.lists_materialized,
            row_counts: system_catalog::size::row_counts(id, &ctx),
            reader: reader.map(|_| attempt.context.role().to_owned()),
        };
        let compute = || counted(system_catalog::rows(id, &ctx).unwrap_or_default());
        return Ok(attempt
            .adapter
            .system_relations()
            .get(catalog, seen, compute));
    }
    let rows = match system_catalog::rows(id, &ctx) {
        Some(rows) => rows,
        None => node_rows(attempt, id, &ctx, state)?,
    };
    Ok(Arc::new(SystemRelation::new(Arc::new(counted(rows)))))
}

/// Whether a system relation shows the current activity of sessions and nodes. Its rows are part of
/// no snapshot, so a commit does not depend on them.
pub fn shows_activity(id: GlobalId) -> bool {
    builtin::by_id(id).is_some_and(|relation| {
        let name = relation.name;
        name.starts_with("pg_stat_")
            || name.ends_with("_statuses")
            || name.ends_with("_statistics")
            || ACTIVITY_RELATIONS.contains(&name)
    })
}

/// The rows of relations that are not made from the catalog.
fn node_rows(
    attempt: &Attempt<'_>,
    id: GlobalId,
    ctx: &BuiltinCtx<'_>,
    state: &Arc<State>,
) -> Result<Vec<Row>> {
    let catalog = ctx.catalog;
    let unknown = || SqlError::internal(format!("{id} is not a system relation"));
    let relation = builtin::by_id(id).ok_or_else(unknown)?;
    let mut table = Table::new(relation);
    match relation.name {
        "pg_settings" => setting_rows(attempt.context, &mut table),
        "pg_stat_activity" => sessions::pg_stat_activity(attempt, &mut table)?,
        "pg_stat_ssl" => sessions::pg_stat_ssl(attempt.reports(), &mut table),
        "pg_stat_gssapi" => sessions::pg_stat_gssapi(attempt.reports(), &mut table),
        "mz_session_activity" => sessions::session_activity(attempt, &mut table)?,
        "pg_stat_statements" => statements::pg_stat_statements(attempt, &mut table)?,
        "pg_stat_progress_copy" => progress::copies(attempt, &mut table)?,
        "mz_load_progress" => progress::loads(attempt, &mut table)?,
        "mz_table_storage" => storage::tables(attempt.adapter.env(), &mut table),
        "mz_parts" => storage::parts(attempt.adapter.env(), attempt.reports(), &mut table),
        "mz_view_storage" => storage::views(attempt.adapter.env(), attempt.reports(), &mut table),
        "mz_node_storage" => storage::nodes(attempt.reports(), &mut table),
        "mz_view_errors" => view_errors::rows(attempt.reports(), catalog, &mut table),
        "mz_view_advice" => view_matching::advice(attempt.reports(), &mut table),
        "mz_view_usage" => view_matching::usage(attempt, catalog, &mut table),
        "mz_events" => events::events(attempt, &mut table)?,
        "mz_metrics_history" => metrics::history(attempt.reports(), &mut table),
        "mz_node_round_trips" => metrics::round_trips(attempt.reports(), &mut table),
        "mz_cluster_write_statistics" => metrics::writes(attempt.reports(), catalog, &mut table),
        "mz_slow_links" => metrics::slow_links(attempt, &mut table),
        "mz_object_lag" => metrics::object_lag(attempt, state, &mut table),
        "mz_wallclock_global_lag" => metrics::lag_intervals(attempt, state, &mut table),
        "mz_cluster_replica_status_history" => node::process_statuses(attempt.adapter, &mut table),
        "mz_expiry_statuses" => storage::expiry(attempt, catalog, &mut table),
        "pg_prepared_statements" => attempt.statements().list(&mut table),
        "pg_cursors" => attempt.cursors().list(&mut table),
        "pg_timezone_names" => time_zones::names(attempt.adapter.now(), &mut table),
        "pg_timezone_abbrevs" => time_zones::abbreviations(attempt.adapter.now(), &mut table),
        "mz_frontiers" => frontier_rows(attempt.adapter, catalog, state, &mut table),
        "mz_node_liveness" => node::liveness(attempt.adapter, state, &mut table),
        "mz_pooled_replicas" => node::pooled_replicas(state, &mut table),
        "mz_zones" => node::zones(attempt.adapter, &mut table),
        "mz_groups" => node::groups(attempt.adapter, catalog, &mut table),
        "mz_cluster_replica_sizes" => node::replica_sizes(attempt.adapter, &mut table),
        "mz_cluster_leaders" => node::cluster_leaders(attempt.adapter, &mut table),
        "mz_replica_statuses" => node::replica_statuses(attempt.adapter, state, &mut table),
        "mz_cluster_replica_processes" => node::processes(attempt.adapter, catalog, &mut table),
        "mz_hydration_statuses" => node::hydration(attempt.adapter, catalog, &mut table),
        "mz_relation_sizes" => {
            let maintained = node::maintained_bytes(attempt.adapter, attempt.reports(), catalog);
            system_catalog::size::relation_sizes(ctx, &maintained, &mut table);
        }
        "mz_source_statuses" => {
            sources::connector_statuses(attempt.adapter, attempt.context, state, false, &mut table)
        }
        "mz_source_statistics" => sources::connector_statistics(
            attempt.adapter,
            attempt.context,
            state,
            false,
            &mut table,
        ),
        "mz_sink_statuses" => {
            sources::connector_statuses(attempt.adapter, attempt.context, state, true, &mut table)
        }
        "mz_sink_statistics" => {
            sources::connector_statistics(attempt.adapter, attempt.context, state, true, &mut table)
        }
        "mz_dataflow_operators" => operators::operators(attempt, catalog, &mut table)?,
        "mz_dataflow_operator_statistics" => operators::statistics(attempt, catalog, &mut table)?,
        "mz_compute_dependencies" => operators::dependencies(attempt, catalog, &mut table),
        "mz_mesh_links" => node::mesh_links(attempt.adapter, &mut table),
        "mz_server_authority" => {
            node::server_authority(attempt.adapter, state, &mut table);
        }
        "pg_sequences" => {
            system_catalog::sequence::pg_sequences(
                ctx,
                |id| readable_position(attempt, id, catalog),
                &mut table,
            );
        }
        "mz_sequence_values" => sequence_rows(attempt, catalog, &mut table),
        "pg_locks" => {
            // Locks do not wait for commits: the transaction's own snapshot has old ones.
            locks::pg_locks(
                &attempt.adapter.env().storage().view(),
                &attempt.reports().locks,
                catalog,
                &mut table,
            );
        }
        "mz_lock_waits" => locks::waits(
            &attempt.adapter.env().storage().view(),
            &attempt.reports().locks,
            &mut table,
        ),
        _ => return Err(unknown()),
    }
    Ok(table.into_rows())
}

/// How far a sequence has come, if the role may know.
fn readable_position(
    attempt: &Attempt<'_>,
    id: GlobalId,
    catalog: &Catalog,
) -> Option<SequencePosition> {
    let guard = Authorizer::of(catalog, attempt.context.role()).ok()?;
    guard.check_any(id, CURRENT).ok()?;
    sequence_position(attempt.adapter, attempt.txn, id)
}

/// How far each sequence has come. This is what `SELECT * FROM sequence` reads.
fn sequence_rows(attempt: &Attempt<'_>, catalog: &Catalog, table: &mut Table) {
    for item in catalog.items.values().filter(|i| i.sequence().is_some()) {
        let Some(position) = readable_position(attempt, item.id, catalog) else {
            continue;
        };
        table.add(&[
            ("sequence_id", Datum::Oid(item.id.oid())),
            ("last_value", Datum::Int64(position.last_value)),
            ("log_cnt", Datum::Int64(0)),
            ("is_called", Datum::Bool(position.is_called)),
        ]);
    }
}

fn setting_rows(context: &Context, table: &mut Table) {
    for (name, value, help) in context.settings.all() {
        table.add(&[
            ("name", Datum::String(name)),
            ("setting", Datum::String(&value)),
            ("short_desc", Datum::String(help)),
            (
                "context",
                Datum::String(if session::settings::is_fixed(name) {
                    "internal"
                } else {
                    "user"
                }),
            ),
            ("vartype", Datum::String("string")),
            ("source", Datum::String("session")),
            ("pending_restart", Datum::FALSE),
        ]);
    }
}

/// Frontiers of tables, which every node can read, and of maintained objects, according to the
/// latest reports of their CLUSTERs' leaders.
fn frontier_rows(adapter: &Adapter, catalog: &Catalog, state: &State, table: &mut Table) {
    for item in catalog.items.values() {
        let Some(shard) = item.shard() else { continue };
        table.add(&[
            ("object_id", Datum::String(&item.id.to_string())),
            (
                "read_frontier",
                state.since(shard).map_or(Datum::Null, Datum::MzTimestamp),
            ),
            ("write_frontier", Datum::MzTimestamp(state.upper())),
        ]);
    }
    let objects = node::served_objects(catalog);
    for (cluster, id, frontier) in adapter.clusters().frontiers() {
        let Some(object) = objects.get(&id) else {
            continue;
        };
        table.add(&[
            ("object_id", Datum::String(&object.to_string())),
            (
                "cluster_id",
                i64::try_from(cluster.0).map_or(Datum::Null, Datum::Int64),
            ),
            ("read_frontier", Datum::MzTimestamp(frontier.since)),
            (
                "write_frontier",
                frontier.upper.map_or(Datum::Null, Datum::MzTimestamp),
            ),
        ]);
    }
}

/// Like `Context::names_for`, for rows that belong to no read point: those of subscriptions.
pub fn latest_names(attempt: &Attempt<'_>, desc: &RelationDesc) -> Option<Arc<dyn CatalogFns>> {
    match attempt.txn.snapshot().scratch() {
        Some(scratch) => attempt.context.names_for(desc, scratch.catalog()),
        None => attempt
            .context
            .names_for(desc, attempt.adapter.env().storage().view().catalog()),
    }
}
