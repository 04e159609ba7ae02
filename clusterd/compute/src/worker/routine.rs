//! Runs a worker, and ends it.
//!
//! A worker ends by *halting*: it refuses its peeks and drops its dataflows without another step.
//! It must not close its inputs and step, because that tells the other workers that no more rows
//! will come, and their incomplete times would look complete.
//!
//! Timely panics on a message that it cannot decode. So in a replica of several processes a panic
//! halts the process and not the node. The worker is owned outside of the unwinding code: timely's
//! queues poison each other when they are dropped by a panic.

use super::ComputeWorker;
use crate::network::Halt;
use crate::network::allocator::IdleThreads;
use host::metrics::BusyMeter;
use host::{Next, Routine};
use protocol::compute::Refusal;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub struct WorkerRoutine {
    worker: ComputeWorker,
    meter: BusyMeter,
    /// Dropped after the worker.
    _idle_threads: Option<Arc<IdleThreads>>,
}

impl WorkerRoutine {
    pub fn new(worker: ComputeWorker, _idle_threads: Option<Arc<IdleThreads>>) -> Self {
        WorkerRoutine {
            worker,
            meter: BusyMeter::named("compute"),
            _idle_threads,
        }
    }
}

impl Routine for WorkerRoutine {
    fn turn(&mut self) -> Next {
        let step = self.meter.start();
        let next = guarded(&mut self.worker, ComputeWorker::work);
        add_busy(&self.worker, step.finish());
        next.unwrap_or(Next::End)
    }

    fn wait(&mut self, at_most: Option<Duration>) -> bool {
        let step = self.meter.start();
        let worked =
            guarded(&mut self.worker, |worker| worker.step_or_park(at_most)).unwrap_or(true);
        if worked {
            add_busy(&self.worker, step.finish());
        } else {
            step.ignore();
        }
        worked
    }
}

fn add_busy(worker: &ComputeWorker, time: Duration) {
    worker
        .shared
        .busy_ns
        .fetch_add(time.as_nanos() as u64, Ordering::Relaxed);
}

/// Does the work and sends its messages. `None`: the worker has halted.
fn guarded<R>(worker: &mut ComputeWorker, work: impl FnOnce(&mut ComputeWorker) -> R) -> Option<R> {
    if worker.is_halted {
        return None;
    }
    if worker.peers.is_none() {
        return Some(work(worker));
    }
    let result = catch_unwind(AssertUnwindSafe(|| work(worker)));
    if let Err(panic) = &result {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        worker.halt(Halt::Panicked(text.unwrap_or_default().to_owned()));
    }
    worker.shared.network.flush();
    result.ok()
}

impl Drop for WorkerRoutine {
    fn drop(&mut self) {
        let worker = &mut self.worker;
        worker.pace.leave();
        worker.publisher.withdraw_all();
        worker.mailbox.close();
        worker.peeks.refuse_all(Refusal::Stopping);
        for dataflow in worker.timely.installed_dataflows() {
            worker.timely.drop_dataflow(dataflow);
        }
    }
}
