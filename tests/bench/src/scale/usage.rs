//! The processor time and the bytes that each node of a mesh spends on some work.
//!
//! Processor time comes from the CPU clock of each process, and bytes from its metrics. Mesh bytes
//! are those of messages, without the headers of QUIC and UDP. Each measurement is preceded by one
//! of the idle mesh, whose rates are subtracted.

use std::ops::Index;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use harness::mesh::Mesh;
use harness::server::metric_sum;

use super::Options;
use super::testbed::Testbed;
use crate::processor::process_time;

/// After this time without statements, earlier work has ended and learners count as unused.
pub const SETTLE: Duration = Duration::from_millis(1500);
/// How long an idle mesh is measured.
const IDLE: Duration = Duration::from_secs(3);

/// An amount that a node counts.
#[derive(Clone, Copy)]
pub enum Counter {
    ProcessorSeconds,
    SentBytes,
    ReceivedBytes,
    LogBytes,
    SourceRows,
    SourceBytes,
}

const COUNTERS: usize = Counter::SourceBytes as usize + 1;

/// The counters of one node, or their growth.
#[derive(Clone, Copy, Default)]
pub struct NodeUsage([f64; COUNTERS]);

impl Index<Counter> for NodeUsage {
    type Output = f64;

    fn index(&self, counter: Counter) -> &f64 {
        &self.0[counter as usize]
    }
}

impl NodeUsage {
    /// Reads all counters but the processor time.
    pub fn from_metrics(mesh: &Mesh, place: usize) -> Result<NodeUsage> {
        let samples = mesh.node(place).metrics().context("reading metrics")?;
        let mut usage = NodeUsage::default();
        // A lone node has no peers, and only a runner has the metrics of a source.
        let has_peers = mesh.count() > 1;
        for (counter, name, is_required) in [
            (Counter::SentBytes, "mesh_sent_bytes", has_peers),
            (Counter::ReceivedBytes, "mesh_received_bytes", has_peers),
            (Counter::LogBytes, "wal_written_bytes", true),
            (Counter::SourceRows, "source_rows", false),
            (Counter::SourceBytes, "source_bytes", false),
        ] {
            let name = format!("clusterd_{name}_total");
            let value = metric_sum(&samples, &name).or((!is_required).then_some(0.0));
            usage.0[counter as usize] = value.with_context(|| format!("no metric {name}"))?;
        }
        Ok(usage)
    }

    fn minus(self, other: NodeUsage, times: f64) -> NodeUsage {
        NodeUsage(std::array::from_fn(|at| self.0[at] - times * other.0[at]))
    }
}

/// The usage of all nodes during some time.
pub struct Usage {
    pub seconds: f64,
    /// By place.
    pub nodes: Vec<NodeUsage>,
}

impl Usage {
    /// Measures a mesh that has nothing to do.
    pub async fn idle(options: &Options, testbed: &Testbed) -> Result<Usage> {
        tokio::time::sleep(SETTLE).await;
        let rest = async {
            tokio::time::sleep(options.duration(IDLE)).await;
            Ok(())
        };
        Ok(Usage::gross(testbed, rest).await?.0)
    }

    /// Runs `work`, and returns its usage beyond the rates of `idle`, with its result.
    pub async fn net<T>(
        testbed: &Testbed,
        idle: &Usage,
        work: impl Future<Output = Result<T>>,
    ) -> Result<(Usage, T)> {
        let (mut usage, result) = Usage::gross(testbed, work).await?;
        testbed.check_leader().await?;
        for (node, idle_node) in usage.nodes.iter_mut().zip(&idle.nodes) {
            *node = node.minus(*idle_node, usage.seconds / idle.seconds);
        }
        Ok((usage, result))
    }

    async fn gross<T>(
        testbed: &Testbed,
        work: impl Future<Output = Result<T>>,
    ) -> Result<(Usage, T)> {
        let mesh = &testbed.mesh;
        let places = || 0..mesh.count();
        let metrics = || places().map(|place| NodeUsage::from_metrics(mesh, place));
        let clocks = || places().map(|place| process_time(mesh.node(place).pid()));
        // Reading the metrics takes processor time, so it happens outside the readings of the clocks.
        let before: Vec<_> = metrics().collect::<Result<_>>()?;
        let (started, clocks_before) = (Instant::now(), clocks().collect::<Result<Vec<_>>>()?);
        let result = work.await?;
        let clocks_after: Vec<_> = clocks().collect::<Result<_>>()?;
        let seconds = started.elapsed().as_secs_f64();
        let mut nodes = Vec::new();
        for (place, after) in metrics().enumerate() {
            let mut node = after?.minus(before[place], 1.0);
            let time = clocks_after[place] - clocks_before[place];
            node.0[Counter::ProcessorSeconds as usize] = time.as_secs_f64();
            nodes.push(node);
        }
        Ok((Usage { seconds, nodes }, result))
    }

    pub fn total(&self, counter: Counter) -> f64 {
        self.nodes.iter().map(|node| node[counter]).sum()
    }

    pub fn mean(&self, counter: Counter, places: &[usize]) -> f64 {
        self.of(counter, places).sum::<f64>() / places.len() as f64
    }

    pub fn max(&self, counter: Counter, places: &[usize]) -> f64 {
        self.of(counter, places).fold(f64::NAN, f64::max)
    }

    fn of(&self, counter: Counter, places: &[usize]) -> impl Iterator<Item = f64> {
        places.iter().map(move |place| self.nodes[*place][counter])
    }
}
