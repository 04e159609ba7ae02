//! The task is polled by hand, with a clock that stands still, so that its wake-ups can be counted.

use super::*;
use compute::{ProcessConfig, Replica, ReplicaConfig};
use host::{BoxFuture, Host, Instant};
use parking_lot::Mutex;
use state::{Command, State};
use std::pin::pin;
use std::sync::atomic::AtomicUsize;
use std::task::{Context, Wake, Waker};

/// Moves only when it is set, and ends no sleep.
#[derive(Default)]
struct StoppedClock(Mutex<Instant>);

impl Clock for StoppedClock {
    fn now(&self) -> Instant {
        *self.0.lock()
    }

    fn wall_us(&self) -> u64 {
        0
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }
}

#[derive(Default)]
struct CountingWaker(AtomicUsize);

impl Wake for CountingWaker {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn commits_wake_the_feed_of_a_replica_only_while_it_is_in_use() {
    let mut state = State::new();
    let init = Command::Init {
        environment: 1,
        generation: 0,
        wall_us: 1,
        superusers: vec!["u".into()],
    };
    state.apply(1, &init);
    let storage = Storage::new(Arc::new(state.clone()));
    let (host, tables) = (Host::real(), ReplicaTables::new(&storage));
    let (replica, _) = Replica::spawn(
        ReplicaConfig::default(),
        ProcessConfig::default(),
        tables.clone(),
        Arc::new(|_| {}),
        Arc::clone(&host.clock),
        &*host.spawn,
    )
    .expect("threads");
    let clock = Arc::new(StoppedClock::default());
    let mut feed = pin!(Arc::clone(&tables).feed(replica.clone(), clock.clone()));
    let counter = Arc::new(CountingWaker::default());
    let waker = Waker::from(Arc::clone(&counter));
    // Returns how many of these commits have woken the task.
    let mut commit = |commits: usize| {
        let mut wakeups = 0;
        for _ in 0..commits {
            assert!(
                feed.as_mut()
                    .poll(&mut Context::from_waker(&waker))
                    .is_pending()
            );
            counter.0.store(0, Ordering::Relaxed);
            let wall_us = state.last_ts() + 10;
            let applied = state.apply(state.applied() + 1, &Command::Close { wall_us });
            storage.publish(Arc::new(state.clone()), vec![applied.changes]);
            wakeups += counter.0.load(Ordering::Relaxed);
        }
        wakeups
    };
    assert_eq!(commit(10), 10, "a new replica is in use");
    *clock.0.lock() = Instant::default() + IN_USE_FOR;
    assert_eq!(commit(10), 0);
    tables.demand_time();
    assert_eq!(counter.0.load(Ordering::Relaxed), 1);
    assert_eq!(commit(10), 10, "it has been read");
    *clock.0.lock() = Instant::default() + 2 * IN_USE_FOR;
    let _waiting = replica.count_peek();
    assert_eq!(commit(10), 10, "a peek waits");
    replica.shutdown();
}
