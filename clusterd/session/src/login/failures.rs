//! Rate-limits failed logins.
//!
//! Each address may fail a few times. From then on its attempts take turns, one a second, until it
//! has stopped for as long as it has failed often. Other addresses are not affected. Neither are
//! roles that have logged in from the address before: they have a count of their own, so that
//! nobody behind the same proxy can keep them out.
//!
//! A node counts for itself and in memory. Refused logins are reported to ENV ([`super::refused`]).

use super::source::Source;
use host::{Clock, Instant};
use mesh::LogLimit;
use parking_lot::Mutex;
use repr::error::Result;
use repr::{SqlError, SqlState};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// Failures that have no consequence.
const FREE: u32 = 10;
/// How long a failure counts, and the pause between attempts after too many.
const EVERY: Duration = Duration::from_secs(1);
/// Longest time for which failures count.
const COUNTED_MAX: Duration = Duration::from_secs(300);
/// An attempt that would have to wait longer is refused.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// Addresses, and roles with their addresses, that are remembered.
const REMEMBERED_MAX: usize = 4096;

/// The failed logins of this node.
pub struct Failures {
    clock: Arc<dyn Clock>,
    counts: Mutex<Counts>,
    told: LogLimit,
}

#[derive(Default)]
struct Counts {
    of_sources: BTreeMap<Source, Count>,
    /// Failures of roles that have logged in from the same source before.
    of_known: BTreeMap<(Source, String), Count>,
}

#[derive(Clone, Copy, Default)]
struct Count {
    /// When the last failure no longer counts.
    until: Instant,
    /// When the next attempt may be made, after too many failures.
    next: Instant,
    used: Instant,
}

impl Count {
    /// When an attempt may be made. It takes its turn.
    fn turn(&mut self, now: Instant) -> Option<Instant> {
        if self.until.since(now) <= EVERY * FREE {
            return Some(now);
        }
        let turn = self.next.max(now);
        (turn.since(now) <= WAIT_MAX).then(|| {
            self.next = turn + EVERY;
            turn
        })
    }

    fn fail(&mut self, now: Instant) {
        let until = self.until.max(now) + EVERY;
        self.until = until.min(now + COUNTED_MAX);
        self.used = now;
    }
}

impl Counts {
    fn of(&mut self, source: Source, user: &str) -> Option<&mut Count> {
        match self.of_known.get_mut(&(source, user.to_owned())) {
            Some(known) => Some(known),
            None => self.of_sources.get_mut(&source),
        }
    }
}

impl Failures {
    pub fn new(clock: Arc<dyn Clock>) -> Failures {
        Failures {
            clock,
            counts: Mutex::default(),
            told: LogLimit::default(),
        }
    }

    /// Whether to log that the address has failed in this way. The log gets a few lines a minute
    /// from each address, and a few hundred in all.
    pub fn may_log(&self, from: IpAddr, how: &str) -> bool {
        self.told.allows(from, how, self.clock.now())
    }

    /// Waits until the address may show another password.
    ///
    /// # Errors
    /// If too many others of the address are waiting.
    pub async fn turn(&self, from: IpAddr, user: &str) -> Result<()> {
        let now = self.clock.now();
        let turn = match self.counts.lock().of(Source::of(from), user) {
            None => return Ok(()),
            Some(count) => count.turn(now),
        };
        let Some(turn) = turn else {
            let refused = SqlError::fatal(
                SqlState::TOO_MANY_CONNECTIONS,
                "too many failed logins from this address",
            );
            return Err(refused.with_hint("Try again later."));
        };
        if turn > now {
            self.clock.sleep_until(turn).await;
        }
        Ok(())
    }

    /// The address has shown a wrong password.
    pub fn add(&self, from: IpAddr, user: &str) {
        let (source, now) = (Source::of(from), self.clock.now());
        let mut counts = self.counts.lock();
        match counts.of(source, user) {
            Some(count) => count.fail(now),
            None => {
                let mut count = Count::default();
                count.fail(now);
                remember(&mut counts.of_sources, source, count);
            }
        }
    }

    /// The role has logged in from there.
    pub fn knows(&self, from: IpAddr, user: &str) {
        let (source, now) = (Source::of(from), self.clock.now());
        let mut counts = self.counts.lock();
        let key = (source, user.to_owned());
        match counts.of_known.get_mut(&key) {
            Some(count) => count.used = now,
            None => {
                let count = Count {
                    used: now,
                    ..Count::default()
                };
                remember(&mut counts.of_known, key, count);
            }
        }
    }
}

/// Adds a count. If there are too many, the one that was used longest ago has to go.
fn remember<K: Ord + Clone>(counts: &mut BTreeMap<K, Count>, key: K, count: Count) {
    if counts.len() >= REMEMBERED_MAX {
        let oldest = counts.iter().min_by_key(|(_, count)| count.used);
        if let Some(oldest) = oldest.map(|(key, _)| key.clone()) {
            counts.remove(&oldest);
        }
    }
    counts.insert(key, count);
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use host::BoxFuture;

    /// Time passes when the test says so. Sleeping never ends.
    #[derive(Default)]
    struct Still(Mutex<Duration>);

    impl Clock for Still {
        fn wall_us(&self) -> u64 {
            0
        }

        fn now(&self) -> Instant {
            Instant::default() + Duration::from_secs(1) + *self.0.lock()
        }

        fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
            Box::pin(std::future::pending())
        }
    }

    /// How an attempt ends: at once, after a wait, or refused.
    fn attempt(failures: &Failures, from: IpAddr, user: &str) -> &'static str {
        match failures.turn(from, user).now_or_never() {
            Some(Ok(())) => "now",
            None => "later",
            Some(Err(error)) => {
                assert_eq!(error.sqlstate, SqlState::TOO_MANY_CONNECTIONS);
                "never"
            }
        }
    }

    #[test]
    fn an_address_that_fails_is_slowed_down_and_no_other() {
        let clock = Arc::new(Still::default());
        let failures = Failures::new(clock.clone());
        let (bad, good) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        failures.knows(bad, "app");
        for _ in 0..FREE {
            failures.add(bad, "clusterd");
            assert_eq!(attempt(&failures, bad, "clusterd"), "now");
        }
        for _ in 0..FREE {
            failures.add(bad, "other");
        }
        let attempts: Vec<_> = (0..8).map(|_| attempt(&failures, bad, "x")).collect();
        let (now, later, never) = ("now", "later", "never");
        assert_eq!(
            attempts,
            [now, later, later, later, later, later, never, never]
        );
        assert_eq!(attempt(&failures, bad, "app"), "now");
        assert_eq!(attempt(&failures, good, "clusterd"), "now");
        *clock.0.lock() = EVERY * FREE;
        assert_eq!(attempt(&failures, bad, "clusterd"), "now");
        assert_eq!(attempt(&failures, bad, "clusterd"), "now");
    }

    #[test]
    fn memory_is_bounded() {
        let failures = Failures::new(Arc::new(Still::default()));
        for n in 0..10_000_u32 {
            failures.add(n.to_be_bytes().into(), "x");
            failures.knows(n.to_be_bytes().into(), "x");
        }
        let counts = failures.counts.lock();
        assert_eq!(counts.of_sources.len(), REMEMBERED_MAX);
        assert_eq!(counts.of_known.len(), REMEMBERED_MAX);
    }
}
