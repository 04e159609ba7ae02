//! Processor time of this process.

use crate::metrics::counter_f64;
use rustix::time::{ClockId, clock_gettime};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Seconds that all threads have run, in user and kernel mode. Also updates the metric.
pub fn measure_cpu_seconds() -> f64 {
    // Two callers must not both add the same difference.
    static UPDATE: Mutex<()> = Mutex::new(());
    let time = clock_gettime(ClockId::ProcessCPUTime);
    let seconds = time.tv_sec as f64 + time.tv_nsec as f64 / 1e9;
    let total = counter_f64(
        "clusterd_cpu_seconds_total",
        "Processor time of this process.",
    );
    let _update = UPDATE.lock().unwrap_or_else(PoisonError::into_inner);
    total.inc_by((seconds - total.get()).max(0.0));
    seconds
}

/// The time that the calling thread has run.
pub fn thread_cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}
