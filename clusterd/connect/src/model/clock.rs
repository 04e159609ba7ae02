//! A clock for tests that wait for a connector's timers beside a real server.

use std::sync::Arc;
use std::time::Duration;

use host::{BoxFuture, Clock, Instant, RealClock};

/// A clock that is ten times as fast as the real one.
pub fn fast_clock() -> Arc<dyn Clock> {
    Arc::new(FastClock(RealClock::new()))
}

struct FastClock(RealClock);

const FAST: u32 = 10;

impl Clock for FastClock {
    fn wall_us(&self) -> u64 {
        self.0.wall_us()
    }

    fn now(&self) -> Instant {
        Instant::from_nanos(self.0.now().as_nanos() * u64::from(FAST))
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.0.sleep(duration / FAST)
    }
}
