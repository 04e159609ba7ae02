//! Each CLUSTER's share of the log and its waits, as metrics and as recent rates.

use super::queues::Totals;
use crate::env::{APPLY_TASK, Env};
use catalog::Catalog;
use host::Instant;
use host::metrics::{
    BYTES_BUCKETS, BusyMeter, COUNT_BUCKETS, CounterVec, Histogram, IntCounter, IntGauge,
    SECONDS_BUCKETS, counter, counter_f64_vec, gauge, histogram,
};
use protocol::monitoring::WriteReport;
use repr::ClusterId;
use std::collections::BTreeMap;
use std::time::Duration;

/// The time constant of the rates.
const AVERAGE_OVER: Duration = Duration::from_secs(3);

pub(super) struct Metrics {
    batch_txns: Histogram,
    batch_bytes: Histogram,
    seconds: Histogram,
    waiting: IntGauge,
    pub stale: IntCounter,
}

impl Metrics {
    pub fn new() -> Metrics {
        Metrics {
            stale: counter(
                "clusterd_commit_stale_total",
                "Transactions that were sent again with a newer proof.",
            ),
            waiting: gauge(
                "clusterd_commit_queue_length",
                "Transactions that wait for the next log entry.",
            ),
            batch_txns: histogram(
                "clusterd_commit_batch_txns",
                "Transactions per log entry.",
                COUNT_BUCKETS,
            ),
            batch_bytes: histogram(
                "clusterd_commit_batch_bytes",
                "Estimated bytes per log entry.",
                BYTES_BUCKETS,
            ),
            seconds: histogram(
                "clusterd_commit_seconds",
                "Time from proposing an entry to its being applied.",
                SECONDS_BUCKETS,
            ),
        }
    }

    /// The entry's time ends when the result is dropped.
    pub fn observe_entry(&self, txns: usize, bytes: usize) -> impl Send {
        self.batch_txns.observe(txns as f64);
        self.batch_bytes.observe(bytes as f64);
        self.seconds.start_timer()
    }

    pub fn set_waiting(&self, totals: &[(Option<ClusterId>, Totals)]) {
        let waiting = totals.iter().map(|(_, totals)| totals.waiting as i64);
        self.waiting.set(waiting.sum());
    }
}

pub(super) struct WriteStatistics {
    /// With the label of the CLUSTER's metrics.
    clusters: BTreeMap<Option<ClusterId>, (String, WriteReport)>,
    sampled: Instant,
    apply_meter: BusyMeter,
    /// The busy time of apply at the last sample.
    apply_time: Duration,
    /// Requests, seconds of waiting, logged bytes and seconds of apply.
    counters: [CounterVec; 4],
}

impl WriteStatistics {
    pub fn new(now: Instant) -> WriteStatistics {
        let apply_meter = BusyMeter::named(APPLY_TASK);
        let by_cluster = |name, help| counter_f64_vec(name, help, &["cluster"]);
        WriteStatistics {
            clusters: BTreeMap::new(),
            sampled: now,
            apply_time: apply_meter.busy(),
            apply_meter,
            counters: [
                by_cluster(
                    "clusterd_cluster_write_requests_total",
                    "Transactions and chunks that this node's writers have sent to the log.",
                ),
                by_cluster(
                    "clusterd_cluster_write_wait_seconds_total",
                    "Time that transactions and chunks have waited in this node's queue of a cluster.",
                ),
                by_cluster(
                    "clusterd_cluster_logged_bytes_total",
                    "Estimated bytes that this node has added to the log for a cluster as ENV's leader.",
                ),
                by_cluster(
                    "clusterd_cluster_apply_seconds_total",
                    "Time in which this node has applied a cluster's writes as ENV's leader.",
                ),
            ],
        }
    }

    pub fn add(&mut self, env: &Env, catalog: &Catalog, totals: Vec<(Option<ClusterId>, Totals)>) {
        let now = env.host.clock.now();
        let elapsed = now.since(std::mem::replace(&mut self.sampled, now));
        let mut totals = BTreeMap::from_iter(totals);
        let busy = self.apply_meter.busy();
        let applying = busy - std::mem::replace(&mut self.apply_time, busy);
        if env.group.is_leader() {
            // The rest of the apply thread's work counts as the system's.
            let attributed = totals.values().map(|totals| totals.apply_time).sum();
            totals.entry(None).or_default().apply_time += applying.saturating_sub(attributed);
        }
        let name_of = |id: Option<ClusterId>| match id {
            Some(id) => catalog
                .clusters
                .get(&id)
                .map(|cluster| cluster.name.as_str()),
            None => Some(""),
        };
        self.clusters.retain(|id, (label, _)| {
            let stays = name_of(*id) == Some(label) && totals.contains_key(id);
            for counters in self.counters.iter().filter(|_| !stays) {
                // The label was added with the entry.
                let _ = counters.remove_label_values(&[label.as_str()]);
            }
            stays
        });
        for (id, totals) in totals {
            if let Some(name) = name_of(id) {
                self.add_one(id, name, totals, elapsed.max(Duration::from_millis(1)));
            }
        }
    }

    fn add_one(&mut self, id: Option<ClusterId>, name: &str, totals: Totals, elapsed: Duration) {
        let new = || (name.to_owned(), WriteReport::default());
        let (_, report) = self.clusters.entry(id).or_insert_with(new);
        (report.cluster, report.waiting) = (id, totals.waiting);
        let amounts = [
            (&mut report.requests_per_second, totals.requests as f64),
            (
                &mut report.wait_seconds_per_second,
                totals.waited.as_secs_f64(),
            ),
            (
                &mut report.logged_bytes_per_second,
                totals.logged_bytes as f64,
            ),
            (
                &mut report.apply_seconds_per_second,
                totals.apply_time.as_secs_f64(),
            ),
        ];
        let kept = (-elapsed.div_duration_f64(AVERAGE_OVER)).exp();
        for ((rate, amount), counters) in amounts.into_iter().zip(&self.counters) {
            *rate = kept * *rate + (1.0 - kept) * amount / elapsed.as_secs_f64();
            counters.with_label_values(&[name]).inc_by(amount);
        }
    }

    pub fn reports(&self) -> Vec<WriteReport> {
        let reports = self.clusters.values();
        reports.map(|(_, report)| report.clone()).collect()
    }
}
