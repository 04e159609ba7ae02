//! Additional threads for queries that read many rows.
//!
//! The threads run for one step of a query. Creating a thread takes about 50 microseconds, and it
//! saves milliseconds. The workers of CLUSTERs are separate threads.

use batch_executor::Threads;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::runtime::{Handle, RuntimeFlavor};

/// Limits the number of additional threads of all queries together.
pub struct QueryThreadLimiter {
    free: AtomicUsize,
}

impl QueryThreadLimiter {
    /// Allows one thread less than there are processors. Allows none in a single-threaded runtime,
    /// which simulations use to be repeatable.
    pub fn new() -> QueryThreadLimiter {
        let is_alone = Handle::try_current()
            .is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::CurrentThread);
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        QueryThreadLimiter {
            free: AtomicUsize::new(if is_alone { 0 } else { processors - 1 }),
        }
    }

    /// Reserves up to `wanted` threads. The caller must return them to `free`.
    fn take(&self, wanted: usize) -> usize {
        let taken = |free: usize| Some(free - free.min(wanted));
        let order = Ordering::Relaxed;
        match self.free.try_update(order, order, taken) {
            Ok(free) | Err(free) => free.min(wanted),
        }
    }
}

impl Threads for QueryThreadLimiter {
    fn share(&self, others: usize, work: &(dyn Fn() + Sync)) {
        let taken = self.take(others);
        std::thread::scope(|scope| {
            for _ in 0..taken {
                let thread = std::thread::Builder::new()
                    .name("query".to_owned())
                    .stack_size(host::STACK_BYTES);
                // If the thread cannot be created, the others do its work.
                drop(thread.spawn_scoped(scope, work));
            }
            work();
        });
        self.free.fetch_add(taken, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_queries_share_the_helpers() {
        let helpers = QueryThreadLimiter {
            free: AtomicUsize::new(2),
        };
        let (running, most) = (AtomicUsize::new(0), AtomicUsize::new(0));
        helpers.share(5, &|| {
            let now = running.fetch_add(1, Ordering::SeqCst) + 1;
            most.fetch_max(now, Ordering::SeqCst);
            helpers.share(5, &|| {});
        });
        assert_eq!(running.into_inner(), 3);
        assert_eq!(helpers.free.into_inner(), 2);
    }
}
