//! Sources and sinks against tansu, and against the mock cluster of librdkafka for what tansu
//! cannot show. The database is a model.

// Tests use the machine's time, and tasks that they can kill.
#![allow(clippy::disallowed_methods)]

mod access;
mod cluster;
mod compaction;
mod front;
mod registry;
mod scram;
mod sink;
mod source;
mod source_faults;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use connect::model::{Hook, Step};
use connect::{AddressFilter, Connector, Ended, Failure, FailureKind, State, Status, Target};
use host::{BoxFuture, Clock, RealClock};
use kafka::Brokers;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

/// Only a test that fails waits this long.
const PATIENCE: Duration = Duration::from_secs(90);

fn plain(address: &str) -> Brokers {
    Brokers {
        addresses: vec![address.to_owned()],
        tls: None,
        sasl: None,
        guard: AddressFilter::default(),
    }
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{text:?} lacks {part:?}");
}

/// The machine's clock, which a test can put forward.
#[derive(Default)]
struct TestClock {
    real: RealClock,
    ahead_s: AtomicU64,
}

impl Clock for TestClock {
    fn wall_us(&self) -> u64 {
        self.real.wall_us() + self.ahead_s.load(Ordering::Relaxed) * 1_000_000
    }

    fn now(&self) -> host::Instant {
        self.real.now() + Duration::from_secs(self.ahead_s.load(Ordering::Relaxed))
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.real.sleep(duration)
    }
}

/// A connector that runs. Dropping it kills it.
struct Runner {
    task: JoinHandle<Ended>,
    status: watch::Receiver<Status>,
    clock: Arc<TestClock>,
}

impl Runner {
    fn start(connector: impl Connector + 'static, target: Arc<dyn Target>) -> Runner {
        let (sender, status) = watch::channel(Status::default());
        let clock = Arc::new(TestClock::default());
        let run = connect::run(Arc::new(connector), target, clock.clone(), sender);
        Runner {
            task: tokio::spawn(run),
            status,
            clock,
        }
    }

    fn skip_seconds(&self, seconds: u64) {
        self.clock.ahead_s.fetch_add(seconds, Ordering::Relaxed);
    }

    /// Waits for something that the run brings about, and shows its status if it does not.
    async fn awaits<T>(&self, future: impl Future<Output = T>) -> T {
        let mut status = self.status.clone();
        let has_ended = async { while status.changed().await.is_ok() {} };
        tokio::select! {
            biased;
            done = future => done,
            () = has_ended => panic!("the run has ended: {:?}", *self.status.borrow()),
            () = tokio::time::sleep(PATIENCE) => panic!("waited in vain: {:?}", *self.status.borrow()),
        }
    }

    async fn status_where(&self, condition: impl Fn(&Status) -> bool) -> Status {
        let mut status = self.status.clone();
        let found = async { status.wait_for(condition).await.map(|found| found.clone()) };
        let found = self.awaits(found).await;
        found.unwrap_or_else(|_| panic!("the run has ended: {:?}", *self.status.borrow()))
    }

    async fn stalled_with(&self, part: &str) -> Status {
        let has_it = |error: &String| error.contains(part);
        self.status_where(|status| {
            status.state == State::Stalled && status.error.as_ref().is_some_and(has_it)
        })
        .await
    }

    async fn ended(mut self) -> Ended {
        let ended = tokio::time::timeout(PATIENCE, &mut self.task).await;
        let ended = ended.unwrap_or_else(|_| panic!("it goes on: {:?}", *self.status.borrow()));
        ended.expect("no panic")
    }

    async fn fails_with(self, message: &str, hint: &str) -> Failure {
        let Ended::Failed(failure) = self.ended().await else {
            panic!("the run has not failed");
        };
        assert_eq!(failure.kind, FailureKind::Final, "{failure:?}");
        assert_has(&failure.message, message);
        assert_has(failure.hint.as_deref().unwrap_or_default(), hint);
        failure
    }

    async fn kill(mut self) {
        self.task.abort();
        drop((&mut self.task).await);
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Freezes a runner at one of its steps in the database.
#[derive(Default)]
struct Freezer {
    frozen: Notify,
    thaw: Notify,
    seen: AtomicUsize,
}

impl Freezer {
    /// At the step that has `before` of its kind before it.
    fn at(wanted: Step, before: usize) -> (Arc<Freezer>, Hook) {
        let freezer = Arc::new(Freezer::default());
        let shared = freezer.clone();
        let hook: Hook = Arc::new(move |step| {
            let freezer = shared.clone();
            Box::pin(async move {
                if step == wanted && freezer.seen.fetch_add(1, Ordering::Relaxed) == before {
                    freezer.frozen.notify_one();
                    freezer.thaw.notified().await;
                }
                Ok(())
            })
        });
        (freezer, hook)
    }
}
