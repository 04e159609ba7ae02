//! The processor time of a subject.
//!
//! The time of each poll of the subject's futures is charged to two leaky buckets. Each is the instant
//! at which it will be empty:
//!
//! | bucket | drains at | holds | bounds |
//! |---|---|---|---|
//! | short | one core | [`SHORT_BURST`] | the threads that the subject has at a time |
//! | long | the rule's share of a core | [`LONG_BURST`] | the subject's load in the long run |
//!
//! Work that has overfilled a bucket waits until its charge has drained. Later charges drain later, so
//! many statements of one subject take turns, and do not wake together.

use super::Subject;
use host::{BoxFuture, Clock, Instant, thread_cpu_time};
use parking_lot::Mutex;
use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

const SHORT_BURST: Duration = Duration::from_millis(20);
/// A rested subject can run one statement up to its default timeout at full speed.
const LONG_BURST: Duration = Duration::from_secs(10);
/// Work whose turn has come gives way to newer charges for at most so long: it may hold locks.
const GIVE_WAY_MAX: Duration = Duration::from_secs(1);
/// A blocked thread looks at this interval whether its statement has to end.
const BLOCKED_CHECK_EVERY: Duration = Duration::from_millis(50);

thread_local! {
    /// The subject whose paced future this thread polls, and the thread's time at the last charge.
    static PACED: RefCell<Option<(Arc<Subject>, Duration)>> = const { RefCell::new(None) };
}

pub(super) struct CpuBudget {
    clock: Arc<dyn Clock>,
    /// 0: no limit.
    percent: u32,
    empty_at: Mutex<[Instant; 2]>,
}

impl CpuBudget {
    pub fn new(clock: Arc<dyn Clock>, percent: u32) -> CpuBudget {
        CpuBudget {
            empty_at: Mutex::new([clock.now(); 2]),
            clock,
            percent,
        }
    }

    /// The time in which this much work drains from each bucket.
    fn drain_times(&self, work: Duration) -> [Duration; 2] {
        let short = if self.percent == 0 {
            0
        } else {
            self.percent.max(100)
        };
        [short, self.percent].map(|percent| (work * 100).checked_div(percent).unwrap_or_default())
    }

    /// The time until each bucket is no longer overfull.
    fn excess(&self, empty_at: [Instant; 2], now: Instant) -> [Duration; 2] {
        let bursts = [
            self.drain_times(SHORT_BURST)[0],
            self.drain_times(LONG_BURST)[1],
        ];
        [0, 1].map(|bucket| empty_at[bucket].since(now).saturating_sub(bursts[bucket]))
    }

    /// Charges work that has just ended. Returns when the one who did it may go on, unless that is now.
    fn charge(&self, work: Duration) -> Option<Instant> {
        let now = self.clock.now();
        let began = Instant::from_nanos(now.as_nanos().saturating_sub(work.as_nanos() as u64));
        let mut empty_at = self.empty_at.lock();
        for (at, time) in empty_at.iter_mut().zip(self.drain_times(work)) {
            *at = began.max(*at) + time;
        }
        let [short, long] = self.excess(*empty_at, now);
        Some(now + short.max(long)).filter(|resumes| *resumes > now)
    }

    /// The wait for the subject's turn, if it is not now.
    pub fn pause(&self) -> Option<BoxFuture<'static, ()>> {
        self.charge(Duration::ZERO)
            .map(|resumes| self.clock.sleep_until(resumes))
    }

    /// The time until the subject may begin new work, if it is over its share.
    pub fn overdraft(&self) -> Option<Duration> {
        let [_, long] = self.excess(*self.empty_at.lock(), self.clock.now());
        (!long.is_zero()).then_some(long)
    }

    /// Whether the subject has all of its bursts.
    pub fn is_full(&self) -> bool {
        let now = self.clock.now();
        self.empty_at.lock().iter().all(|at| *at <= now)
    }
}

/// Charges the processor time of `work`, but never delays it: other subjects may be waiting for it.
pub async fn metered<F: Future + Unpin>(subject: Option<Arc<Subject>>, mut work: F) -> F::Output {
    poll_fn(|context| {
        let began = subject.as_ref().map(|subject| (subject, thread_cpu_time()));
        let polled = Pin::new(&mut work).poll(context);
        if let Some((subject, began)) = began {
            subject.cpu.charge(thread_cpu_time().saturating_sub(began));
        }
        polled
    })
    .await
}

/// Charges the processor time of `work`, and delays it while the subject is over a limit.
pub async fn paced<F: Future + Unpin>(subject: Option<Arc<Subject>>, mut work: F) -> F::Output {
    let Some(subject) = subject else {
        return work.await;
    };
    let (cpu, mut pause, mut gives_way_until) =
        (&subject.cpu, None::<BoxFuture<'static, ()>>, None);
    poll_fn(|context| {
        loop {
            if let Some(pause) = &mut pause {
                ready!(pause.as_mut().poll(context));
            }
            let now = cpu.clock.now();
            let limit = *gives_way_until.get_or_insert(now + GIVE_WAY_MAX);
            let resumes = cpu.charge(Duration::ZERO).filter(|_| now < limit);
            pause = resumes.map(|at| cpu.clock.sleep_until(at.min(limit)));
            if pause.is_none() {
                break;
            }
        }
        gives_way_until = None;
        let polling = PacedPoll::begin(&subject);
        let polled = Pin::new(&mut work).poll(context);
        let resumes = charge_thread();
        drop(polling);
        if matches!(polled, Poll::Pending) {
            pause = resumes.map(|(_, at)| cpu.clock.sleep_until(at));
        }
        polled
    })
    .await
}

/// Sets [`PACED`] until it is dropped.
struct PacedPoll;

impl PacedPoll {
    fn begin(subject: &Arc<Subject>) -> PacedPoll {
        PACED.set(Some((Arc::clone(subject), thread_cpu_time())));
        PacedPoll
    }
}

impl Drop for PacedPoll {
    fn drop(&mut self) {
        PACED.set(None);
    }
}

/// Charges the time since the last charge. Returns the subject's clock, and when the thread may go on.
fn charge_thread() -> Option<(Arc<dyn Clock>, Instant)> {
    PACED.with_borrow_mut(|paced| {
        let (subject, charged) = paced.as_mut()?;
        let before = std::mem::replace(charged, thread_cpu_time());
        let resumes = subject.cpu.charge(charged.saturating_sub(before))?;
        Some((Arc::clone(&subject.cpu.clock), resumes))
    })
}

/// Blocks a long computation within [`paced`] until its next turn, or until it `has_to_end`.
pub(crate) fn wait_for_turn(has_to_end: impl Fn() -> bool) {
    let Some((clock, resumes)) = charge_thread() else {
        return;
    };
    while clock.now() < resumes && !has_to_end() {
        std::thread::park_timeout(resumes.since(clock.now()).min(BLOCKED_CHECK_EVERY));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(percent: u32) -> CpuBudget {
        CpuBudget::new(Arc::new(host::RealClock::new()), percent)
    }

    #[test]
    fn concurrent_work_gets_turns_one_after_another() {
        let budget = budget(100);
        let turns = [(); 3].map(|()| {
            budget
                .charge(Duration::from_secs(100))
                .expect("it has to wait")
        });
        assert!(turns[1].since(turns[0]) > Duration::from_secs(99));
        assert!(turns[2].since(turns[1]) > Duration::from_secs(99));
    }

    #[test]
    fn only_work_beyond_the_burst_is_refused() {
        let (limited, unlimited) = (budget(1), budget(0));
        limited.charge(LONG_BURST / 2);
        assert_eq!(limited.overdraft(), None);
        limited.charge(LONG_BURST);
        assert!(limited.overdraft().is_some() && !limited.is_full());
        unlimited.charge(100 * LONG_BURST);
        assert_eq!(unlimited.overdraft(), None);
    }
}
