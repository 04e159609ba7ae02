//! Evidence that a run has used the two paths that relieve ENV's leader: streaming loads, which bypass
//! the log, and the delivery of entries to learners by followers.

use std::collections::BTreeMap;
use std::sync::Mutex;

use anyhow::{Result, ensure};
use clap::Args;
use harness::mesh::Mesh;
use harness::server::metric_sum;

const COUNTERS: [&str; 2] = [
    "clusterd_streaming_loads_total",
    "clusterd_raft_delivered_bytes_total",
];

#[derive(Args, Default)]
pub struct Offloading {
    /// Fails the run unless commits have bypassed the log as streaming loads, and followers have
    /// delivered entries to learners.
    #[arg(long = "require-offloading")]
    pub is_required: bool,
    /// The last values of the counters, by process id: a counter ends with its process.
    #[arg(skip)]
    seen: Mutex<BTreeMap<u32, [f64; 2]>>,
}

impl Offloading {
    /// Reads the counters of all nodes. Call it before each fault, while all nodes run.
    pub async fn observe(&self, mesh: &Mesh) -> Result<()> {
        let pool = mesh.pool_nodes().await?;
        tokio::task::block_in_place(|| {
            for node in (0..mesh.count()).map(|place| mesh.node(place)) {
                self.record(node.pid(), &node.metrics()?);
            }
            for node in pool {
                self.record(node.pid()?, &node.metrics()?);
            }
            Ok(())
        })
    }

    /// A metric that the node does not have counts as 0.
    fn record(&self, pid: u32, samples: &BTreeMap<String, f64>) {
        let values = COUNTERS.map(|name| metric_sum(samples, name).unwrap_or(0.0));
        let mut seen = self.seen.lock().expect("nobody panics with it");
        seen.insert(pid, values);
    }

    /// Prints the sums over all processes, and fails if one that is required is 0.
    pub fn check(&self) -> Result<()> {
        let seen = self.seen.lock().expect("nobody panics with it");
        let sums = [0, 1].map(|at| seen.values().map(|values| values[at]).sum::<f64>());
        for (name, sum) in COUNTERS.iter().zip(sums) {
            println!("{name} of all nodes: {sum}");
        }
        for (name, sum) in COUNTERS.iter().zip(sums) {
            ensure!(
                sum > 0.0 || !self.is_required,
                "{name} is 0: the run shows nothing about that path"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_required_counter_must_have_grown_in_some_process() {
        let offloading = Offloading {
            is_required: true,
            ..Offloading::default()
        };
        let only = |series: &str| BTreeMap::from([(series.to_owned(), 2.0)]);
        offloading.record(1, &only("clusterd_streaming_loads_total{source=\"s\"}"));
        assert!(offloading.check().is_err());
        offloading.record(2, &only("clusterd_raft_delivered_bytes_total"));
        assert!(offloading.check().is_ok());
    }
}
