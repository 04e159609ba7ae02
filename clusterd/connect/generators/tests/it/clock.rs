//! A clock on which time passes only by sleeping, and at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use host::{BoxFuture, Clock, Instant};
use tokio::sync::Notify;

/// 2030-01-01 00:00:00 UTC.
pub const START_US: u64 = 1_893_456_000_000_000;

pub struct FastClock {
    elapsed_us: Arc<AtomicU64>,
    /// Who sleeps beyond this never wakes.
    end_us: u64,
    pub ended: Notify,
}

impl FastClock {
    pub fn until(end: Duration) -> Arc<FastClock> {
        Arc::new(FastClock {
            elapsed_us: Arc::default(),
            end_us: end.as_micros() as u64,
            ended: Notify::new(),
        })
    }
}

impl Clock for FastClock {
    fn wall_us(&self) -> u64 {
        START_US + self.elapsed_us.load(Relaxed)
    }

    fn now(&self) -> Instant {
        Instant::from_nanos(self.elapsed_us.load(Relaxed) * 1000)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let elapsed_us = self.elapsed_us.clone();
        let wake_us = elapsed_us.load(Relaxed) + duration.as_micros() as u64;
        if wake_us > self.end_us {
            self.ended.notify_one();
            return Box::pin(std::future::pending());
        }
        Box::pin(async move {
            tokio::task::yield_now().await;
            elapsed_us.fetch_max(wake_us, Relaxed);
        })
    }
}
