//! The metrics of the processes that this node runs for one CLUSTER.

use super::local_cluster::LocalCluster;
use host::metrics::{IntCounterVec, IntGaugeVec, counter_vec, gauge_vec};
use parking_lot::Mutex;
use protocol::cluster::ProcessStatus;
use std::collections::BTreeSet;

const LABELS: &[&str] = &["cluster", "replica_id", "process"];
type Labels = [String; 3];

/// The time series of a process are removed when it ends, or when this is dropped.
pub(super) struct ProcessMetrics {
    shown: Mutex<BTreeSet<Labels>>,
    waiting: IntGaugeVec,
    arrangement_bytes: IntGaugeVec,
    busy_ns: IntCounterVec,
    sent_bytes: IntCounterVec,
    received_bytes: IntCounterVec,
    restarts: IntCounterVec,
}

impl Default for ProcessMetrics {
    fn default() -> Self {
        ProcessMetrics {
            shown: Mutex::default(),
            waiting: gauge_vec(
                "clusterd_replica_process_waiting",
                "1 while the process of a replica does not run, or lags behind.",
                LABELS,
            ),
            arrangement_bytes: gauge_vec(
                "clusterd_replica_process_arrangement_bytes",
                "Bytes of the process's share of its replica's arrangements.",
                LABELS,
            ),
            busy_ns: counter_vec(
                "clusterd_replica_process_busy_nanoseconds_total",
                "Time that the workers of the process have spent on dataflows.",
                LABELS,
            ),
            sent_bytes: counter_vec(
                "clusterd_replica_process_sent_bytes_total",
                "Bytes sent to the other processes of the replica.",
                LABELS,
            ),
            received_bytes: counter_vec(
                "clusterd_replica_process_received_bytes_total",
                "Bytes received from the other processes of the replica.",
                LABELS,
            ),
            restarts: counter_vec(
                "clusterd_replica_process_restarts_total",
                "How often the process has halted and built its dataflows again.",
                LABELS,
            ),
        }
    }
}

impl ProcessMetrics {
    pub fn set(&self, site: &LocalCluster) {
        let mut shown = self.shown.lock();
        let before = std::mem::take(&mut *shown);
        for (replica, status) in site.process_statuses() {
            let topology = site.topology(replica);
            let Some(process) = topology.and_then(|of| of.process_on(site.shared.node)) else {
                continue;
            };
            let labels = [
                site.name.to_string(),
                replica.0.to_string(),
                process.to_string(),
            ];
            self.set_process(&labels, status);
            shown.insert(labels);
        }
        before
            .difference(&shown)
            .for_each(|labels| self.remove(labels));
    }

    fn set_process(&self, labels: &Labels, status: ProcessStatus) {
        let ProcessStatus {
            waiting,
            arrangement_bytes,
            busy_ns,
            sent_bytes,
            received_bytes,
            restarts,
        } = status;
        let labels = labels.each_ref().map(String::as_str);
        let set = |gauges: &IntGaugeVec, value| gauges.with_label_values(&labels).set(value);
        let raise = |counters: &IntCounterVec, total: u64| {
            let counter = counters.with_label_values(&labels);
            counter.inc_by(total.saturating_sub(counter.get()));
        };
        set(&self.waiting, i64::from(waiting.is_some()));
        set(&self.arrangement_bytes, arrangement_bytes as i64);
        raise(&self.busy_ns, busy_ns);
        raise(&self.sent_bytes, sent_bytes);
        raise(&self.received_bytes, received_bytes);
        raise(&self.restarts, restarts);
    }

    fn remove(&self, labels: &Labels) {
        let labels = labels.each_ref().map(String::as_str);
        for gauges in [&self.waiting, &self.arrangement_bytes] {
            let _ = gauges.remove_label_values(&labels);
        }
        for counters in [
            &self.busy_ns,
            &self.sent_bytes,
            &self.received_bytes,
            &self.restarts,
        ] {
            let _ = counters.remove_label_values(&labels);
        }
    }
}

impl Drop for ProcessMetrics {
    fn drop(&mut self) {
        self.shown
            .lock()
            .iter()
            .for_each(|labels| self.remove(labels));
    }
}
