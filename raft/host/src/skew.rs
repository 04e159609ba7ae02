//! A clock with configurable errors, for simulations and for fault injection in real processes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::{BoxFuture, Clock, Instant};

/// Wraps another clock. The wall time can be set, the oscillator can run fast or slow, and the
/// machine can be suspended. Monotonic time and sleeping are unchanged, because time-outs are not
/// what it tests. Without configuration it has no error.
pub struct SkewedClock {
    inner: Arc<dyn Clock>,
    skew: Mutex<Skew>,
}

#[derive(Default)]
struct Skew {
    /// Offset of the wall clock, without drift.
    ahead_us: i64,
    /// Rate error of the oscillator in parts per million; positive means fast.
    drift_ppm: i64,
    /// Accumulated drift when the rate last changed, and the inner clock's time of that change.
    drifted_us: i64,
    since_us: u64,
    /// Total time for which the machine was suspended.
    suspended_us: u64,
}

impl Skew {
    fn drifted(&self, inner_boot_us: u64) -> i64 {
        let passed = inner_boot_us.saturating_sub(self.since_us);
        self.drifted_us + i64::try_from(passed).unwrap_or(i64::MAX) / 1_000 * self.drift_ppm / 1_000
    }
}

/// A setting that [`SkewedClock::execute`] does not understand.
#[derive(Debug, thiserror::Error)]
#[error("invalid clock setting: {0}")]
pub struct ClockOrderError(String);

impl SkewedClock {
    /// A clock without error, compared with `inner`.
    pub fn new(inner: Arc<dyn Clock>) -> SkewedClock {
        SkewedClock {
            inner,
            skew: Mutex::default(),
        }
    }

    /// Sets the wall clock to be this far ahead of the inner one, regardless of the drift so far.
    pub fn set_ahead(&self, micros: i64) {
        let boot_us = self.inner.boot_us();
        let mut skew = self.lock();
        // CLOCK_BOOTTIME cannot be set, so it keeps the accumulated drift.
        skew.ahead_us = micros.saturating_sub(skew.drifted(boot_us));
    }

    /// Makes the machine's oscillator run fast by this many parts per million from now on; slow if
    /// negative.
    pub fn set_drift(&self, ppm: i64) {
        let boot_us = self.inner.boot_us();
        let mut skew = self.lock();
        skew.drifted_us = skew.drifted(boot_us);
        skew.since_us = boot_us;
        skew.drift_ppm = ppm;
    }

    /// Simulates a suspension of the machine, which monotonic time does not count.
    pub fn suspend(&self, time: Duration) {
        let time = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let mut skew = self.lock();
        skew.suspended_us = skew.suspended_us.saturating_add(time);
    }

    /// Applies settings: `ahead_ms=-3600000`, `drift_ppm=500`, or both.
    ///
    /// # Errors
    /// If a setting is invalid. Then nothing is changed.
    pub fn execute(&self, order: &str) -> Result<(), ClockOrderError> {
        let (mut ahead, mut drift) = (None, None);
        for word in order.split_whitespace() {
            let read = word
                .split_once('=')
                .and_then(|(key, value)| Some((key, value.parse::<i64>().ok()?)));
            match read {
                Some(("ahead_ms", millis)) => ahead = Some(millis.saturating_mul(1_000)),
                Some(("drift_ppm", ppm)) => drift = Some(ppm),
                _ => return Err(ClockOrderError(word.to_owned())),
            }
        }
        drift.into_iter().for_each(|ppm| self.set_drift(ppm));
        ahead.into_iter().for_each(|micros| self.set_ahead(micros));
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Skew> {
        self.skew.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clock for SkewedClock {
    fn wall_us(&self) -> u64 {
        let (wall_us, boot_us) = (self.inner.wall_us(), self.inner.boot_us());
        let skew = self.lock();
        wall_us
            .saturating_add(skew.suspended_us)
            .saturating_add_signed(skew.ahead_us.saturating_add(skew.drifted(boot_us)))
    }

    fn now(&self) -> Instant {
        self.inner.now()
    }

    fn boot_us(&self) -> u64 {
        let boot_us = self.inner.boot_us();
        let skew = self.lock();
        boot_us
            .saturating_add(skew.suspended_us)
            .saturating_add_signed(skew.drifted(boot_us))
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.inner.sleep(duration)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};

    const START_US: u64 = 1_000_000_000;

    /// A correct clock that is advanced by hand, in seconds.
    #[derive(Default)]
    struct Right(AtomicU64);

    impl Clock for Right {
        fn wall_us(&self) -> u64 {
            START_US + self.boot_us()
        }

        fn now(&self) -> Instant {
            Instant::default() + Duration::from_secs(self.0.load(Ordering::Relaxed))
        }

        fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
            Box::pin(std::future::pending())
        }
    }

    #[test]
    fn steps_drift_and_suspension_affect_the_right_clocks() {
        let right = Arc::new(Right::default());
        let clock = SkewedClock::new(right.clone());
        let seen = || (clock.wall_us() - START_US, clock.boot_us());
        let pass = |seconds| right.0.fetch_add(seconds, Ordering::Relaxed);
        pass(1);
        assert_eq!(seen(), (1_000_000, 1_000_000));
        clock.execute("drift_ppm=10000").unwrap();
        pass(10);
        assert_eq!(seen(), (11_100_000, 11_100_000));
        // Setting the wall clock does not change the elapsed time.
        clock.execute("ahead_ms=5000 drift_ppm=0").unwrap();
        pass(1);
        assert_eq!(seen(), (17_000_000, 12_100_000));
        clock.suspend(Duration::from_secs(60));
        assert_eq!(seen(), (77_000_000, 72_100_000));
        assert_eq!(clock.now().as_nanos(), 12_000_000_000);
        for wrong in ["ahead_ms", "ahead_ms=x", "ahead_ms=1 tomorrow"] {
            assert!(clock.execute(wrong).is_err(), "{wrong}");
        }
        assert_eq!(seen(), (77_000_000, 72_100_000));
    }
}
