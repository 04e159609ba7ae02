//! The data that a node records about itself for system relations: [`statements`], a [`history`] of
//! metrics, and [`events`].
//!
//! All of it is bounded, lives in memory, and ends with the process. Nothing goes through the log,
//! so it also works without a majority. A query collects it from all nodes ([`reports`]).

pub mod events;
pub mod history;
pub mod reports;
pub mod statements;

use crate::adapter::Adapter;
use events::{EventDetector, EventLog};
use history::{SampleLog, Sampler};
use protocol::monitoring::ExpiryReport;
use repr::Timestamp;
use statements::StatementTable;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Longer than it takes until a leader knows the frontiers of idle dataflows.
const OBSERVE_EVERY: Duration = Duration::from_millis(250);
/// The metrics of storage visit every table and part, so they are updated only once in this number
/// of rounds.
const STORAGE_ROUNDS: u64 = 8;

/// The records of one node.
#[derive(Default)]
pub struct Monitor {
    statements: StatementTable,
    history: SampleLog,
    events: EventLog,
    settled: AtomicU64,
    expiry: parking_lot::Mutex<Vec<ExpiryReport>>,
}

impl Monitor {
    pub fn set_expiry(&self, reports: Vec<ExpiryReport>) {
        *self.expiry.lock() = reports;
    }

    /// A timestamp that every dataflow has passed unless it lags.
    pub fn settled(&self) -> Timestamp {
        self.settled.load(Relaxed)
    }
}

/// Takes samples and notes events, for ever. It reads figures of the real machine, so simulated
/// nodes do not run it.
pub async fn run(adapter: Arc<Adapter>) {
    let (mut detector, mut sampler) = (EventDetector::new(&adapter), Sampler::new(&adapter));
    for round in 0u64..=u64::MAX {
        if round.is_multiple_of(STORAGE_ROUNDS) {
            node::maintenance::status::update_metrics(adapter.env());
            node::membership::zones::update_metrics(adapter.env());
        }
        detector.observe(&adapter);
        sampler.sample_if_due(&adapter);
        let latest = adapter.env().storage().view().last_ts();
        adapter.host().clock.sleep(OBSERVE_EVERY).await;
        adapter.monitor().settled.store(latest, Relaxed);
    }
}
