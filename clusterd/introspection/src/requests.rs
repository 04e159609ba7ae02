//! Which system relations need which reports. A query is computed without waiting, so they are
//! requested before it.

use super::view_errors;
use host::BoxFuture;
use node::env::locks;
use planner::builtin;
use protocol::monitoring::{MonitorCall, SessionReport, Wait};
use repr::GlobalId;
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::monitoring::reports::{Reports, collect};
use std::collections::BTreeSet;

/// Requests what these relations show, all at once, so that waits for a dead node do not add up.
pub fn request_reports<'a>(
    attempt: &'a Attempt<'_>,
    ids: &BTreeSet<GlobalId>,
    point: &'a ReadPoint,
) -> BoxFuture<'a, Reports> {
    let names = BTreeSet::from_iter(ids.iter().filter_map(|id| Some(builtin::by_id(*id)?.name)));
    Box::pin(async move {
        let errors = when(
            names.contains("mz_view_errors"),
            view_errors::request(attempt, point),
        );
        let (view_errors, mut reports) = tokio::join!(errors, request(attempt.adapter, names));
        // The other sessions of the role belong to other users.
        if attempt.context.settings.has_claims() {
            reports
                .sessions
                .retain(|(_, session)| session.pid == attempt.key().pid);
            reports = Reports {
                sessions: reports.sessions,
                ..Reports::default()
            };
        }
        Reports {
            view_errors,
            ..reports
        }
    })
}

async fn request(adapter: &Adapter, names: BTreeSet<&'static str>) -> Reports {
    let reads = |any: &[&str]| any.iter().any(|name| names.contains(name));
    let clusters = adapter.clusters();
    let activity = reads(&["pg_stat_activity", "mz_session_activity"]);
    let progress = reads(&["pg_stat_progress_copy", "mz_load_progress"]);
    let request_lags = || clusters.lags(adapter.monitor().settled());
    let (
        sessions,
        statements,
        samples,
        events,
        expiry,
        writes,
        round_trips,
        storage,
        view_storage,
        mut lags,
        locks,
        starts,
        view_usage,
        ..,
    ) = tokio::join!(
        when(
            activity || progress || reads(&["pg_stat_ssl", "pg_stat_gssapi"]),
            collect::<SessionReport>(adapter, MonitorCall::Sessions { pid: None })
        ),
        when(
            reads(&["pg_stat_statements"]),
            collect(adapter, MonitorCall::Statements)
        ),
        when(
            reads(&["mz_metrics_history"]),
            collect(adapter, MonitorCall::Samples)
        ),
        when(reads(&["mz_events"]), collect(adapter, MonitorCall::Events)),
        when(
            reads(&["mz_expiry_statuses"]),
            collect(adapter, MonitorCall::Expiry)
        ),
        when(
            reads(&["mz_cluster_write_statistics"]),
            collect(adapter, MonitorCall::Writes)
        ),
        when(
            reads(&["mz_node_round_trips", "mz_slow_links"]),
            collect(adapter, MonitorCall::RoundTrips)
        ),
        when(
            reads(&["mz_node_storage", "mz_parts"]),
            collect(adapter, MonitorCall::Storage)
        ),
        when(
            reads(&["mz_view_storage", "mz_relation_sizes"]),
            collect(adapter, MonitorCall::ViewStorage)
        ),
        when(
            reads(&["mz_object_lag", "mz_wallclock_global_lag"]),
            request_lags()
        ),
        when(
            activity || reads(&["pg_locks", "mz_lock_waits"]),
            locks::report(adapter.env(), reads(&["pg_locks"]))
        ),
        when(
            reads(&["pg_stat_activity"]),
            collect(adapter, MonitorCall::TransactionStarts)
        ),
        when(
            reads(&["mz_view_usage"]),
            collect(adapter, MonitorCall::ViewUsage)
        ),
        when(
            reads(&["mz_frontiers", "mz_cluster_leaders", "mz_replica_statuses"]),
            clusters.refresh_leader_reports()
        ),
        when(
            reads(&["mz_hydration_statuses", "mz_relation_sizes"]),
            clusters.refresh_build_reports()
        ),
        when(
            reads(&[
                "mz_cluster_replica_processes",
                "mz_cluster_replica_status_history"
            ]),
            clusters.refresh_process_reports()
        ),
        when(
            reads(&["mz_dataflow_operator_statistics"]),
            clusters.refresh_operator_reports()
        ),
        when(
            reads(&["pg_sequences", "mz_sequence_values"]),
            adapter.sequences().refresh_positions()
        ),
    );
    // These reports cover all objects, and mostly no session waits for one.
    let awaits_objects = sessions
        .iter()
        .any(|(_, of)| matches!(of.wait, Some(Wait::Peek(_) | Wait::Dataflow { .. })));
    if awaits_objects && reads(&["mz_session_activity"]) {
        (lags, ()) = tokio::join!(request_lags(), clusters.refresh_build_reports());
    }
    Reports {
        sessions,
        statements,
        samples,
        events,
        expiry,
        writes,
        round_trips,
        storage,
        view_storage,
        lags,
        locks,
        transaction_starts: starts.into_iter().map(|(_, start)| start).collect(),
        view_errors: vec![],
        view_usage,
        view_advice: vec![],
    }
}

async fn when<T: Default>(is_needed: bool, request: impl Future<Output = T>) -> T {
    if is_needed {
        request.await
    } else {
        T::default()
    }
}
