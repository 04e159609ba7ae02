//! The processor time of a subject.
//!
//! The time of each poll of the subject's futures is charged to two leaky buckets. Each is the instant
//! at which it will be empty:
//!
//! | bucket | drains at | holds | bounds |
//! |---|---|---|---|
//! | short | the [`BurstShare`] | [`SHORT_BURST`] | the part of the node that the subject has at a time |
//! | long | the rule's share of a core | [`LONG_BURST`] | the subject's load in the long run |
//!
//! Work that has overfilled a bucket waits until its charge has drained. Later charges drain later, so
//! many statements of one subject take turns, and do not wake together.
//!
//! Work that finds a bucket overfull joins a queue. The next one leaves the queue only after the one before
//! has been charged, because a first [`SLICE`] may take far longer than it should, as for a new thread.

use super::Subject;
use host::{BoxFuture, Clock, Instant, thread_cpu_time, within};
use parking_lot::Mutex;
use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::ready;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;

const SHORT_BURST: Duration = Duration::from_millis(5);
/// A rested subject can run one statement up to its default timeout.
const LONG_BURST: Duration = Duration::from_secs(10);
/// A long computation lets other threads run at this interval, so that it delays no request for longer.
pub(crate) const SLICE: Duration = Duration::from_millis(1);
/// Work stays in the queue for at most so long: it may hold locks.
const QUEUED_MAX: Duration = Duration::from_secs(5);
/// A blocked thread looks at this interval whether its statement has to end.
const BLOCKED_CHECK_EVERY: Duration = Duration::from_millis(50);

thread_local! {
    static PACED: RefCell<Option<PacedWork>> = const { RefCell::new(None) };
}

/// The paced future that a thread polls.
struct PacedWork {
    subject: Arc<Subject>,
    /// The thread's time at the last charge.
    charged: Duration,
    /// Held until the first charge.
    queue_head: Option<OwnedMutexGuard<()>>,
}

/// The speed at which a subject may spend its saved time: one core, but at most a quarter of all cores
/// while the node has other subjects.
pub(super) struct BurstShare {
    percent_beside_others: u32,
    has_several_subjects: AtomicBool,
}

impl Default for BurstShare {
    fn default() -> BurstShare {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        BurstShare {
            percent_beside_others: 25 * cores.min(4) as u32,
            has_several_subjects: AtomicBool::new(false),
        }
    }
}

impl BurstShare {
    pub fn note_subjects(&self, count: usize) {
        self.has_several_subjects
            .store(count > 1, Ordering::Relaxed);
    }

    fn percent(&self) -> u32 {
        match self.has_several_subjects.load(Ordering::Relaxed) {
            true => self.percent_beside_others,
            false => 100,
        }
    }
}

pub(super) struct CpuBudget {
    clock: Arc<dyn Clock>,
    /// 0: no limit.
    percent: u32,
    empty_at: Mutex<[Instant; 2]>,
    burst_share: Arc<BurstShare>,
    queue: Arc<tokio::sync::Mutex<()>>,
}

impl CpuBudget {
    pub fn new(clock: Arc<dyn Clock>, percent: u32, burst_share: Arc<BurstShare>) -> CpuBudget {
        CpuBudget {
            burst_share,
            empty_at: Mutex::new([clock.now(); 2]),
            queue: Arc::default(),
            clock,
            percent,
        }
    }

    /// The time in which this much work drains from each bucket.
    fn drain_times(&self, work: Duration) -> [Duration; 2] {
        let short = if self.percent == 0 {
            0
        } else {
            self.percent.max(self.burst_share.percent())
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
    pub fn charge(&self, work: Duration) -> Option<Instant> {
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

    /// The same through the queue. The head of the queue has to be released after the next charge.
    fn queued_turn(&self) -> Option<BoxFuture<'_, Option<OwnedMutexGuard<()>>>> {
        if self.charge(Duration::ZERO).is_none() && self.queue.try_lock().is_ok() {
            return None;
        }
        Some(Box::pin(async {
            let head = within(
                &*self.clock,
                QUEUED_MAX,
                Arc::clone(&self.queue).lock_owned(),
            )
            .await;
            if let Some(pause) = self.pause() {
                pause.await;
            }
            head
        }))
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
    let mut turn = None;
    poll_fn(|context| {
        if turn.is_none() {
            turn = subject.cpu.queued_turn();
        }
        let queue_head = match &mut turn {
            Some(turn) => ready!(turn.as_mut().poll(context)),
            None => None,
        };
        turn = None;
        let _polling = PacedPoll::begin(&subject, queue_head);
        let polled = Pin::new(&mut work).poll(context);
        charge_thread();
        polled
    })
    .await
}

/// Whether this thread works for a subject.
pub(crate) fn is_paced() -> bool {
    PACED.with_borrow(Option::is_some)
}

/// Sets [`PACED`] until it is dropped.
struct PacedPoll;

impl PacedPoll {
    fn begin(subject: &Arc<Subject>, queue_head: Option<OwnedMutexGuard<()>>) -> PacedPoll {
        PACED.set(Some(PacedWork {
            subject: Arc::clone(subject),
            charged: thread_cpu_time(),
            queue_head,
        }));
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
        let PacedWork {
            subject,
            charged,
            queue_head,
        } = paced.as_mut()?;
        let before = std::mem::replace(charged, thread_cpu_time());
        let resumes = subject.cpu.charge(charged.saturating_sub(before));
        *queue_head = None;
        Some((Arc::clone(&subject.cpu.clock), resumes?))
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
        CpuBudget::new(Arc::new(host::RealClock::new()), percent, Arc::default())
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

    #[tokio::test]
    async fn queued_work_waits_for_the_charge_of_the_work_before_it() {
        let budget = budget(100);
        assert!(budget.queued_turn().is_none());
        let head = budget.queue.try_lock().expect("the queue is empty");
        let mut turn = budget.queued_turn().expect("it has to wait");
        assert!(futures::poll!(&mut turn).is_pending());
        budget.charge(Duration::from_secs(100));
        budget.charge(Duration::from_secs(100));
        drop(head);
        assert!(futures::poll!(&mut turn).is_pending());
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
