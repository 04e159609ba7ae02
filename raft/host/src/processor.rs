//! Processor time of this process.

use crate::metrics::counter_f64;
use std::sync::{Mutex, PoisonError};

/// The unit of times in `/proc`, whatever the kernel's own tick is.
const TICKS_PER_SECOND: f64 = 100.0;

/// Seconds that all threads have run, in user and kernel mode, if the system reports that. Also
/// updates the metric.
pub fn measure_cpu_seconds() -> Option<f64> {
    // Two callers must not both add the same difference.
    static UPDATE: Mutex<()> = Mutex::new(());
    let seconds = seconds_in(&std::fs::read_to_string("/proc/self/stat").ok()?)?;
    let total = counter_f64(
        "clusterd_cpu_seconds_total",
        "Processor time of this process.",
    );
    let _update = UPDATE.lock().unwrap_or_else(PoisonError::into_inner);
    total.inc_by((seconds - total.get()).max(0.0));
    Some(seconds)
}

fn seconds_in(stat: &str) -> Option<f64> {
    // The program's name, in parentheses, may contain anything.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let mut ticks = || fields.next()?.parse::<f64>().ok();
    Some((ticks()? + ticks()?) / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    #[test]
    fn user_and_kernel_time_are_added() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 90 0 0 0 125 25 3 4 20 0";
        assert_eq!(super::seconds_in(stat), Some(1.5));
    }
}
