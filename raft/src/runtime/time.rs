//! Time and randomness as openraft sees them: real ones, or those of a simulation.
//!
//! openraft gets both from the type of its runtime, not from a value. So a simulation belongs to a
//! thread, and all its groups run on that thread.

use std::cell::RefCell;
use std::convert::Infallible;
use std::future::Future;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use host::sim::SimRng;
use host::{BoxFuture, Clock, RealRng, Rng};

struct Simulation {
    clock: Arc<dyn Clock>,
    rng: SimRng,
    /// Where simulated time begins.
    epoch: tokio::time::Instant,
}

thread_local! {
    static SIMULATION: RefCell<Option<Simulation>> = const { RefCell::new(None) };
}

/// From now on the groups of this thread use `clock`, and what openraft draws at random (election
/// timeouts, the start of timers) is a function of `seed`.
pub fn simulate_this_thread(clock: Arc<dyn Clock>, seed: u64) {
    SIMULATION.set(Some(Simulation {
        clock,
        rng: SimRng::new(seed),
        epoch: tokio::time::Instant::now(),
    }));
}

fn simulated<T>(get: impl FnOnce(&Simulation) -> T) -> Option<T> {
    SIMULATION.with_borrow(|simulation| simulation.as_ref().map(get))
}

/// A point in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupInstant(tokio::time::Instant);

impl GroupInstant {
    pub fn now() -> GroupInstant {
        let now = simulated(|s| s.epoch + Duration::from_nanos(s.clock.now().as_nanos()));
        GroupInstant(now.unwrap_or_else(tokio::time::Instant::now))
    }
}

impl openraft::async_runtime::Instant for GroupInstant {
    fn now() -> GroupInstant {
        GroupInstant::now()
    }

    fn checked_add(&self, duration: Duration) -> Option<GroupInstant> {
        self.0.checked_add(duration).map(GroupInstant)
    }

    fn checked_sub(&self, duration: Duration) -> Option<GroupInstant> {
        self.0.checked_sub(duration).map(GroupInstant)
    }
}

impl Add<Duration> for GroupInstant {
    type Output = GroupInstant;

    fn add(self, rhs: Duration) -> GroupInstant {
        GroupInstant(self.0 + rhs)
    }
}

impl AddAssign<Duration> for GroupInstant {
    fn add_assign(&mut self, rhs: Duration) {
        self.0 += rhs;
    }
}

impl Sub<Duration> for GroupInstant {
    type Output = GroupInstant;

    fn sub(self, rhs: Duration) -> GroupInstant {
        GroupInstant(self.0 - rhs)
    }
}

impl SubAssign<Duration> for GroupInstant {
    fn sub_assign(&mut self, rhs: Duration) {
        self.0 -= rhs;
    }
}

/// Zero if the other instant is later.
impl Sub<GroupInstant> for GroupInstant {
    type Output = Duration;

    fn sub(self, rhs: GroupInstant) -> Duration {
        self.0.saturating_duration_since(rhs.0)
    }
}

pub type Sleep = BoxFuture<'static, ()>;

pub fn sleep(duration: Duration) -> Sleep {
    simulated(|s| s.clock.sleep(duration)).unwrap_or_else(|| Box::pin(tokio::time::sleep(duration)))
}

/// A [`Timeout`] has expired.
#[derive(Debug, thiserror::Error)]
#[error("timed out")]
pub struct Elapsed;

/// A future with a deadline.
pub struct Timeout<T> {
    future: Pin<Box<T>>,
    sleep: Sleep,
}

impl<T> Timeout<T> {
    pub fn new(duration: Duration, future: T) -> Timeout<T> {
        Timeout {
            future: Box::pin(future),
            sleep: sleep(duration),
        }
    }
}

impl<T: Future> Future for Timeout<T> {
    type Output = Result<T::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        self.sleep.as_mut().poll(context).map(|()| Err(Elapsed))
    }
}

/// openraft's source of randomness.
#[derive(Debug)]
pub struct GroupRng;

impl rand::TryRng for GroupRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((self.try_next_u64()? >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(simulated(|s| s.rng.next_u64()).unwrap_or_else(|| RealRng.next_u64()))
    }

    fn try_fill_bytes(&mut self, dest: &mut [u8]) -> Result<(), Infallible> {
        if simulated(|s| s.rng.fill(dest)).is_none() {
            RealRng.fill(dest);
        }
        Ok(())
    }
}
