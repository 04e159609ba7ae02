//! The metrics of a CLUSTER, labelled with its name.

use super::local_cluster::LocalCluster;
use super::process_metrics::ProcessMetrics;
use host::metrics::{GaugeVec, IntGaugeVec, gauge_f64_vec, gauge_vec};
use parking_lot::Mutex;
use std::sync::atomic::Ordering;

/// The time series of one CLUSTER. They are removed when this is dropped.
pub(super) struct Gauges {
    /// The name with which they were last set.
    name: Mutex<String>,
    pending_peeks: IntGaugeVec,
    worker_queue_length: IntGaugeVec,
    read_holds: IntGaugeVec,
    controller_events: IntGaugeVec,
    arrangement_bytes: IntGaugeVec,
    leads: IntGaugeVec,
    term: IntGaugeVec,
    replicas: IntGaugeVec,
    hydrated_replicas: IntGaugeVec,
    hydrating_dataflows: IntGaugeVec,
    lag: GaugeVec,
    processes: ProcessMetrics,
}

impl Default for Gauges {
    fn default() -> Self {
        let labels = &["cluster"];
        Gauges {
            name: Mutex::default(),
            processes: ProcessMetrics::default(),
            pending_peeks: gauge_vec(
                "clusterd_pending_peeks",
                "Reads of arrangements that replicas of this node have not answered.",
                labels,
            ),
            worker_queue_length: gauge_vec(
                "clusterd_worker_queue_length",
                "Commands and commits that wait for the workers of this node's replicas.",
                labels,
            ),
            read_holds: gauge_vec(
                "clusterd_read_holds",
                "Statements that keep an arrangement's history readable, where this node leads.",
                labels,
            ),
            controller_events: gauge_vec(
                "clusterd_controller_events",
                "Events that wait for the CLUSTER's controller, where this node leads.",
                labels,
            ),
            arrangement_bytes: gauge_vec(
                "clusterd_arrangement_bytes",
                "Bytes of arrangements, all replicas of this node together.",
                labels,
            ),
            leads: gauge_vec(
                "clusterd_cluster_leads",
                "1 while this node leads the CLUSTER.",
                labels,
            ),
            term: gauge_vec(
                "clusterd_cluster_term",
                "Term of the CLUSTER's group, where this node is a member.",
                labels,
            ),
            replicas: gauge_vec(
                "clusterd_replicas",
                "Replicas of the CLUSTER that are placed on nodes, where this node leads.",
                labels,
            ),
            hydrated_replicas: gauge_vec(
                "clusterd_hydrated_replicas",
                "Replicas that can answer from all of their dataflows, where this node leads.",
                labels,
            ),
            hydrating_dataflows: gauge_vec(
                "clusterd_hydrating_dataflows",
                "Dataflows that connected replicas cannot answer from yet, where this node leads.",
                labels,
            ),
            lag: gauge_f64_vec(
                "clusterd_cluster_lag_seconds",
                "How far the view or index that is furthest behind is behind the tables, where this node leads.",
                labels,
            ),
        }
    }
}

impl Gauges {
    pub fn set(&self, site: &LocalCluster) {
        let Gauges {
            name,
            pending_peeks,
            worker_queue_length,
            read_holds,
            controller_events,
            arrangement_bytes,
            leads,
            term,
            replicas,
            hydrated_replicas,
            hydrating_dataflows,
            lag,
            processes,
        } = self;
        processes.set(site);
        let current = site.name.to_string();
        let before = std::mem::replace(&mut *name.lock(), current.clone());
        if before != current {
            self.remove(&before);
        }
        let (mut peeks, mut queue, mut bytes) = (0, 0, 0);
        for process in site.processes() {
            peeks += process.handle.pending_peeks();
            queue += process.handle.worker_queue_length();
            bytes += process.handle.arrangement_bytes();
        }
        let lead = site.leading();
        let holds = lead.as_ref().map_or(0, |lead| lead.holds.outstanding());
        let events = lead
            .as_ref()
            .map(|l| l.waiting_events.load(Ordering::Relaxed));
        let led = lead.as_ref().map(|lead| lead.progress(vec![]).replicas);
        let led = led.unwrap_or_default();
        let hydrated = led
            .iter()
            .filter(|of| of.ready && of.hydrated == of.dataflows);
        let hydrating = led.iter().map(|of| of.dataflows - of.hydrated).sum::<u64>();
        let set =
            |gauges: &IntGaugeVec, value: i64| gauges.with_label_values(&[&current]).set(value);
        set(pending_peeks, peeks as i64);
        set(worker_queue_length, queue as i64);
        set(read_holds, holds as i64);
        set(controller_events, events.unwrap_or(0) as i64);
        set(arrangement_bytes, bytes as i64);
        set(leads, i64::from(lead.is_some()));
        set(term, site.group_term() as i64);
        set(replicas, led.len() as i64);
        set(hydrated_replicas, hydrated.count() as i64);
        set(hydrating_dataflows, hydrating as i64);
        match lead {
            Some(lead) => {
                let lag_us = site.tables_at().saturating_sub(lead.complete_to());
                lag.with_label_values(&[&current]).set(lag_us as f64 / 1e6);
            }
            // Only the leader knows the lag, so a former leader's value is removed.
            None => drop(lag.remove_label_values(&[&current])),
        }
    }

    fn remove(&self, name: &str) {
        for gauges in [
            &self.pending_peeks,
            &self.worker_queue_length,
            &self.read_holds,
            &self.controller_events,
            &self.arrangement_bytes,
            &self.leads,
            &self.term,
            &self.replicas,
            &self.hydrated_replicas,
            &self.hydrating_dataflows,
        ] {
            // Some series may never have been set.
            let _ = gauges.remove_label_values(&[name]);
        }
        let _ = self.lag.remove_label_values(&[name]);
    }
}

impl Drop for Gauges {
    fn drop(&mut self) {
        self.remove(&self.name.lock());
    }
}
