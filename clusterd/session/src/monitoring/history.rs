//! The last hour of a node's main metrics.

use crate::adapter::Adapter;
use host::{Instant, Memory};
use parking_lot::Mutex;
use protocol::monitoring::Sample;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Samples are taken at multiples of this, so that those of all nodes line up.
const PERIOD_US: u64 = 10_000_000;
const KEPT_US: u64 = 3_600_000_000;
/// Latencies have 8 buckets for each power of two of nanoseconds, so a quantile is off by at most
/// 7 %. The buckets in `/metrics` are too coarse for a chart.
const STEPS: usize = 8;
const BUCKETS: usize = 64 * STEPS;

/// Errors since the last sample. Like the metric it belongs to the process, because errors are also
/// sent to clients that have no session.
static ERRORS: AtomicU64 = AtomicU64::new(0);

/// Counts an error that is sent to a client.
pub fn count_error() {
    ERRORS.fetch_add(1, Relaxed);
}

pub(super) struct SampleLog {
    /// Statements since the last sample, by [`bucket`].
    latencies: Box<[AtomicU64]>,
    samples: Mutex<VecDeque<Sample>>,
}

impl Default for SampleLog {
    fn default() -> Self {
        SampleLog {
            latencies: (0..BUCKETS).map(|_| AtomicU64::new(0)).collect(),
            samples: Mutex::default(),
        }
    }
}

impl SampleLog {
    pub(super) fn count_statement(&self, took: Duration) {
        self.latencies[bucket(took)].fetch_add(1, Relaxed);
    }

    pub(super) fn report(&self) -> Vec<Sample> {
        self.samples.lock().iter().cloned().collect()
    }

    fn push(&self, sample: Sample) {
        // There are later ones if the clock was set back.
        let kept = (sample.unix_us + 1).saturating_sub(KEPT_US)..sample.unix_us;
        let mut samples = self.samples.lock();
        samples.retain(|old| kept.contains(&old.unix_us));
        samples.push_back(sample);
    }
}

/// The readings at the last sample.
pub(super) struct Sampler {
    period: u64,
    at: Instant,
    cpu_seconds: f64,
}

impl Sampler {
    pub(super) fn new(adapter: &Adapter) -> Sampler {
        Sampler {
            period: adapter.env().wall_us() / PERIOD_US,
            at: adapter.host().clock.now(),
            cpu_seconds: host::measure_cpu_seconds(),
        }
    }

    pub(super) fn sample_if_due(&mut self, adapter: &Adapter) {
        let env = adapter.env();
        let host = adapter.host();
        let clusters = adapter.clusters();
        let monitor = adapter.monitor();
        let config = adapter.config();
        if env.wall_us() / PERIOD_US == self.period {
            return;
        }
        let before = std::mem::replace(self, Sampler::new(adapter));
        let seconds = self.at.since(before.at).as_secs_f64();
        let counts: Vec<u64> = monitor
            .history
            .latencies
            .iter()
            .map(|count| count.swap(0, Relaxed))
            .collect();
        monitor.history.push(Sample {
            unix_us: self.period * PERIOD_US,
            statements_per_second: counts.iter().sum::<u64>() as f64 / seconds,
            errors_per_second: ERRORS.swap(0, Relaxed) as f64 / seconds,
            latency_p50_seconds: percentile_seconds(&counts, 50),
            latency_p99_seconds: percentile_seconds(&counts, 99),
            lag_seconds: clusters
                .lag_here(monitor.settled())
                .map(|lag| lag.as_secs_f64()),
            cpu_cores: Some((self.cpu_seconds - before.cpu_seconds) / seconds),
            cpu_seconds: Some(self.cpu_seconds),
            resident_bytes: Memory::of_this_machine().resident_bytes(),
            memory_limit_bytes: Some(clusters.memory_limit_bytes())
                .filter(|limit| *limit != u64::MAX),
            disk_free_bytes: host.disk.free_bytes(&config.data_dir).ok(),
        });
    }
}

fn bucket(took: Duration) -> usize {
    let ns = (took.as_nanos() as u64).max(STEPS as u64);
    let shift = ns.ilog2() - STEPS.ilog2();
    shift as usize * STEPS + (ns >> shift) as usize % STEPS
}

/// The middle of the bucket in which the percentile lies.
fn percentile_seconds(counts: &[u64], percent: u64) -> Option<f64> {
    let rank = (counts.iter().sum::<u64>() * percent).div_ceil(100).max(1);
    let mut seen = 0;
    let at = counts.iter().position(|count| {
        seen += count;
        seen >= rank
    })?;
    Some(((STEPS + at % STEPS) as f64 + 0.5) * (1_u64 << (at / STEPS)) as f64 / 1e9)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_close() {
        let mut counts = [0; BUCKETS];
        assert_eq!(percentile_seconds(&counts, 50), None);
        (0..=1000).for_each(|ms| counts[bucket(Duration::from_millis(ms))] += 1);
        for percent in 1..=100 {
            let found = 100.0 * percentile_seconds(&counts, percent).unwrap();
            assert!(
                (found / percent as f64 - 1.0).abs() < 0.07,
                "{percent}: {found}"
            );
        }
    }
}
