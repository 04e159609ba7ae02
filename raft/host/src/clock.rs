//! Time: a wall clock that may jump, a monotonic clock that may not, a clock that also counts while
//! the machine is suspended, and sleeping.

use std::ops::{Add, Sub};
use std::time::Duration;

use crate::BoxFuture;

/// A point on the monotonic clock, in nanoseconds since an arbitrary start of this process's
/// [`Clock`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Instant {
    nanos: u64,
}

impl Instant {
    /// The point `nanos` nanoseconds after the clock's start.
    pub fn from_nanos(nanos: u64) -> Instant {
        Instant { nanos }
    }

    /// Nanoseconds since the clock's start.
    pub fn as_nanos(self) -> u64 {
        self.nanos
    }

    /// Time from `earlier` to `self`; zero when `earlier` is later.
    pub fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.nanos.saturating_sub(earlier.nanos))
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    fn add(self, rhs: Duration) -> Instant {
        let nanos = u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX);
        Instant {
            nanos: self.nanos.saturating_add(nanos),
        }
    }
}

impl Sub<Instant> for Instant {
    type Output = Duration;

    fn sub(self, rhs: Instant) -> Duration {
        self.since(rhs)
    }
}

/// The only source of time.
pub trait Clock: Send + Sync + 'static {
    /// Microseconds since the Unix epoch. May jump in either direction, so use it only for
    /// proposals.
    fn wall_us(&self) -> u64;

    /// Monotonic time; never goes back. Time-outs, leases and elections are measured by it.
    fn now(&self) -> Instant;

    /// Microseconds since some moment before this process started, including time during which the
    /// machine was suspended. It cannot be set and never goes back.
    fn boot_us(&self) -> u64 {
        self.now().as_nanos() / 1_000
    }

    /// Resolves after `duration`.
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()>;

    /// Resolves once [`Clock::now`] has reached `deadline`.
    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        self.sleep(deadline.since(self.now()))
    }
}

/// The result of `work`, or `None` if it takes longer than `limit`.
pub async fn within<T>(
    clock: &dyn Clock,
    limit: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        () = clock.sleep(limit) => None,
    }
}

/// Resolves after `limit`; never if there is none.
pub async fn after(clock: &dyn Clock, limit: Option<Duration>) {
    match limit {
        Some(limit) => clock.sleep(limit).await,
        None => std::future::pending().await,
    }
}

/// The machine's clocks; sleeping uses tokio's timer.
#[derive(Debug)]
pub struct RealClock {
    start: std::time::Instant,
}

impl RealClock {
    /// A clock whose monotonic time starts at zero now.
    pub fn new() -> RealClock {
        RealClock {
            start: std::time::Instant::now(),
        }
    }
}

impl Default for RealClock {
    fn default() -> Self {
        RealClock::new()
    }
}

impl Clock for RealClock {
    fn wall_us(&self) -> u64 {
        // A clock set before 1970 reads as zero: timestamps then advance by 1 at a time.
        let since_epoch = std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .unwrap_or_default();
        u64::try_from(since_epoch.as_micros()).unwrap_or(u64::MAX)
    }

    fn now(&self) -> Instant {
        Instant::default() + self.start.elapsed()
    }

    fn boot_us(&self) -> u64 {
        let time = rustix::time::clock_gettime(cfg_select! {
            // Unlike on Linux, this clock advances during suspend.
            target_os = "macos" => rustix::time::ClockId::Monotonic,
            _ => rustix::time::ClockId::Boottime,
        });
        // Neither part is ever negative.
        time.tv_sec.unsigned_abs() * 1_000_000 + time.tv_nsec.unsigned_abs() / 1_000
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }
}
