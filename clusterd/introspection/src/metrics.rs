//! System relations with measurements: the history of metrics, writes, round trips, and lag.

use super::node::{maybe, number, seconds, timestamp};
use super::operators::maintained;
use super::sources::connector_lags;
use protocol::monitoring::WriteReport;
use repr::{Datum, GlobalId};
use session::Attempt;
use session::monitoring::reports::Reports;
use state::State;
use std::time::Duration;
use system_catalog::table::Table;

pub(super) fn history(reports: &Reports, table: &mut Table) {
    for (node, of) in &reports.samples {
        table.add(&[
            ("node_id", number(node.0)),
            ("occurred_at", timestamp(of.unix_us)),
            (
                "statements_per_second",
                Datum::from(of.statements_per_second),
            ),
            ("errors_per_second", Datum::from(of.errors_per_second)),
            ("latency_p50_seconds", float(of.latency_p50_seconds)),
            ("latency_p99_seconds", float(of.latency_p99_seconds)),
            ("lag_seconds", float(of.lag_seconds)),
            ("cpu_cores", float(of.cpu_cores)),
            ("cpu_seconds", float(of.cpu_seconds)),
            ("resident_bytes", maybe(of.resident_bytes)),
            ("memory_limit_bytes", maybe(of.memory_limit_bytes)),
            ("disk_free_bytes", maybe(of.disk_free_bytes)),
        ]);
    }
}

/// `mz_cluster_write_statistics`: the sums over all nodes, for each CLUSTER and for the system.
pub(super) fn writes(reports: &Reports, catalog: &catalog::Catalog, table: &mut Table) {
    let all = || reports.writes.iter().map(|(_, report)| report);
    let logged: f64 = all().map(|report| report.logged_bytes_per_second).sum();
    // A rate decays without ever reaching zero.
    let ratio = |part: f64, whole: f64| float((whole >= 0.01).then(|| part / whole));
    for cluster in catalog.clusters.values().map(Some).chain([None]) {
        let own = || all().filter(|report| report.cluster == cluster.map(|of| of.id));
        let sum = |rate: fn(&WriteReport) -> f64| own().map(rate).fold(0.0, |a, b| a + b);
        let rounded = |value: f64| Datum::from((value * 1e4).round() / 1e4);
        let bytes = sum(|report| report.logged_bytes_per_second);
        let requests = sum(|report| report.requests_per_second);
        let waited_ms = 1e3 * sum(|report| report.wait_seconds_per_second);
        table.add(&[
            ("cluster_id", maybe(cluster.map(|of| of.id.0))),
            (
                "cluster",
                cluster.map_or(Datum::Null, |of| Datum::String(&of.name)),
            ),
            ("bytes_per_second", rounded(bytes)),
            ("log_share", ratio(bytes, logged)),
            (
                "apply_busy",
                rounded(sum(|report| report.apply_seconds_per_second)),
            ),
            ("requests_per_second", rounded(requests)),
            ("wait_ms", ratio(waited_ms, requests)),
            (
                "waiting",
                number(own().map(|report| report.waiting).sum::<u64>()),
            ),
        ]);
    }
}

pub(super) fn round_trips(reports: &Reports, table: &mut Table) {
    for (node, trip) in &reports.round_trips {
        table.add(&[
            ("node_id", number(node.0)),
            ("peer_id", number(trip.peer.0)),
            ("round_trip_seconds", float(trip.seconds)),
        ]);
    }
}

pub(super) fn slow_links(attempt: &Attempt<'_>, table: &mut Table) {
    for (node, trip) in &attempt.reports().round_trips {
        let time = trip
            .seconds
            .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        if let Some(remedy) =
            time.and_then(|time| attempt.adapter.neighbours().slow_link_remedy(time))
        {
            table.add(&[
                ("node_id", number(node.0)),
                ("peer_id", number(trip.peer.0)),
                ("round_trip_seconds", float(trip.seconds)),
                ("remedy", Datum::String(remedy)),
            ]);
        }
    }
}

pub(super) fn object_lag(attempt: &Attempt<'_>, state: &State, table: &mut Table) {
    for (id, seconds) in lag_seconds(attempt, state) {
        table.add(&[
            ("object_id", Datum::String(&id.to_string())),
            ("lag_seconds", seconds),
        ]);
    }
}

/// The same in Materialize's form.
pub(super) fn lag_intervals(attempt: &Attempt<'_>, state: &State, table: &mut Table) {
    for (id, mut lag) in lag_seconds(attempt, state) {
        if let Datum::Float64(seconds) = lag {
            lag = Datum::Interval(repr::Interval {
                months: 0,
                days: 0,
                micros: (seconds * 1e6) as i64,
            });
        }
        table.add(&[("object_id", Datum::String(&id.to_string())), ("lag", lag)]);
    }
}

fn lag_seconds(attempt: &Attempt<'_>, state: &State) -> Vec<(GlobalId, Datum<'static>)> {
    let views = maintained(attempt, state.catalog()).map(|item| {
        (
            item.id,
            seconds(attempt.reports().lags.get(&item.id).copied()),
        )
    });
    let connectors = connector_lags(attempt.adapter, attempt.context, state).into_iter();
    views
        .chain(connectors.map(|(id, lag)| (id, float(lag))))
        .collect()
}

fn float(value: Option<f64>) -> Datum<'static> {
    value.map_or(Datum::Null, Datum::from)
}
