//! Counts the work of a replica: a worker reads its clock after every piece.

use crate::engine::Engine;
use compute::ReplicaConfig;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A clock that advances only when it is read.
pub struct CountingClock {
    pub reads: AtomicU64,
    nanos_per_read: u64,
}

impl host::Clock for CountingClock {
    fn wall_us(&self) -> u64 {
        0
    }

    fn now(&self) -> host::Instant {
        let reads = self.reads.fetch_add(1, Ordering::Relaxed);
        host::Instant::from_nanos(reads * self.nanos_per_read)
    }

    fn sleep(&self, _: Duration) -> host::BoxFuture<'static, ()> {
        unreachable!("workers do not sleep on their clock")
    }
}

/// With `nanos_per_read` of zero no periodic work is ever due, so a read that needs it would hang.
pub fn counted(workers: usize, nanos_per_read: u64) -> (Engine, Arc<CountingClock>) {
    let clock = Arc::new(CountingClock {
        reads: AtomicU64::new(0),
        nanos_per_read,
    });
    let config = ReplicaConfig {
        workers,
        ..ReplicaConfig::default()
    };
    let engine = Engine::on(Arc::clone(&clock) as _, config, |spawner| Box::new(spawner));
    (engine, clock)
}
