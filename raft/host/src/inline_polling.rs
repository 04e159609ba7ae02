//! Inline polling: runs the tasks that serve a lone request on the request's own thread.
//!
//! The tokio runtime wakes another thread as soon as two tasks of one thread are ready. With many
//! concurrent requests that is right. But a single request passes through several tasks, each of
//! which waits for the previous one; waking a thread that then finds nothing to do takes longer
//! than most of these steps.
//!
//! So while a request that is wrapped in [`alone`] is polled, tasks created by [`hand_over`] that
//! are woken on its thread are queued there, and polled inline until the request is answered or
//! waits for an external event. Their remaining work is done after the answer has been sent, at the
//! end of the poll ([`settling`]), or else is left to the runtime. At all other times these tasks
//! run like any others.
//!
//! ```text
//! a write, all on one thread:
//!
//! request     proposes, which wakes the Raft core
//! Raft core   commits, which wakes the apply task
//! apply task  applies, which wakes the request and the Raft core
//! request     sends its answer
//! Raft core   does its remaining work
//! ```
//!
//! No wake-up is lost: every queued task is either polled here or woken in the runtime, also after
//! a panic. No task is polled by two threads at once: a thread must claim it by an atomic change of
//! its phase, and a task that is woken while it is polled is polled again. A panic of a task is
//! delivered to that task's handle, not to the request.
//!
//! Do not use [`alone`] when many requests are in progress: it serializes work that other threads
//! could do in parallel. A task given to [`hand_over`] must not depend on the runtime task that
//! polls it, as task-local values set outside of it do.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, TryLockError};
use std::task::{Context, Poll, Wake, Waker};
use std::thread;

/// How often a task may wake itself before the thread continues with others.
const POLLS_MAX: u32 = 4;

thread_local! {
    static POLLER: InlinePoller = const { InlinePoller {
        of: Cell::new(ptr::null()),
        settled: Cell::new(false),
        due: RefCell::new(VecDeque::new()),
        last: RefCell::new(VecDeque::new()),
        later: RefCell::new(Vec::new()),
    } };
}

/// The state of a thread that serves a lone request.
pub(crate) struct InlinePoller {
    /// The request that is being served; null: none.
    of: Cell<*const Requester>,
    /// Whether [`Settling`] will do the remaining work at the end.
    settled: Cell<bool>,
    /// Jobs woken during inline polling.
    due: RefCell<VecDeque<Arc<dyn Job>>>,
    /// Jobs to run when nothing else is due: see [`at_last`].
    last: RefCell<VecDeque<Arc<dyn Job>>>,
    /// Tasks to wake when the request has been answered.
    later: RefCell<Vec<Waker>>,
}

/// Work that the thread of a lone request can do itself, or leave to the runtime.
pub trait Job: Send + Sync {
    /// Does the work, if there is any.
    fn run(self: Arc<Self>);
    /// Leaves the work to the task that does it at other times.
    fn leave(&self);
}

impl InlinePoller {
    fn is_on(&self) -> bool {
        !self.of.get().is_null()
    }

    fn next(&self) -> Option<Arc<dyn Job>> {
        // Running a job may add to both queues, so neither may be borrowed meanwhile.
        self.due.borrow_mut().pop_front()
    }

    fn next_last(&self) -> Option<Arc<dyn Job>> {
        self.last.borrow_mut().pop_front()
    }

    /// Does the remaining work.
    fn settle(&self) {
        while let Some(task) = self.next() {
            task.run();
        }
        self.leave();
    }

    /// Leaves the remaining work to the runtime.
    fn leave(&self) {
        while let Some(job) = self.next().or_else(|| self.next_last()) {
            job.leave();
        }
        for waker in self.later.take() {
            waker.wake();
        }
    }
}

/// Queries this thread's poller; false while the thread is exiting.
fn is_on(of: impl FnOnce(&InlinePoller) -> bool) -> bool {
    POLLER.try_with(of).unwrap_or(false)
}

/// Wakes a task after the lone request that this thread serves has been answered, or at once if
/// there is none.
pub fn wake_later(task: &Waker) {
    if is_on(InlinePoller::is_on) {
        POLLER.with(|poller| poller.later.borrow_mut().push(task.clone()))
    } else {
        task.wake_by_ref()
    }
}

/// Queues a job to run when the lone request of this thread would otherwise begin to wait. By then,
/// the work that other tasks do for it has begun. False: this thread serves no lone request.
pub fn at_last(job: &Arc<impl Job + 'static>) -> bool {
    let on = is_on(InlinePoller::is_on);
    if on {
        POLLER.with(|poller| poller.last.borrow_mut().push_back(job.clone()));
    }
    on
}

/// Leaves the deferred work of this thread to the runtime.
pub(crate) fn leave_deferred() {
    POLLER.with(InlinePoller::leave);
}

/// Serves a lone request: see the module documentation. The caller pins the future, because moving
/// it would take longer than much of its work.
pub async fn alone<T>(mut request: impl Future<Output = T> + Unpin) -> T {
    let mut requester = None;
    poll_fn(|cx| poll_inline(&mut request, &mut requester, cx)).await
}

/// The task that waits for a lone request.
struct Requester {
    pub(crate) task: Waker,
    /// Whether the task was woken while its own thread was polling inline for it.
    woken: AtomicBool,
}

impl Wake for Requester {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if is_on(|poller| ptr::eq(poller.of.get(), Arc::as_ptr(self))) {
            self.woken.store(true, SeqCst)
        } else {
            self.task.wake_by_ref()
        }
    }
}

/// Ends inline polling, even if a job panics.
struct EndPolling;

impl Drop for EndPolling {
    fn drop(&mut self) {
        POLLER.with(|poller| {
            poller.of.set(ptr::null());
            if !poller.settled.get() {
                poller.leave();
            }
        });
    }
}

fn poll_inline<F: Future + Unpin>(
    request: &mut F,
    requester: &mut Option<Arc<Requester>>,
    cx: &mut Context<'_>,
) -> Poll<F::Output> {
    if is_on(InlinePoller::is_on) {
        // A nested request is polled as a part of the outer one.
        return Pin::new(request).poll(cx);
    }
    let known = requester.take();
    let known = known.filter(|requester| requester.task.will_wake(cx.waker()));
    let requester = requester.insert(known.unwrap_or_else(|| {
        Arc::new(Requester {
            task: cx.waker().clone(),
            woken: AtomicBool::new(false),
        })
    }));
    let waker = Waker::from(requester.clone());
    POLLER.with(|poller| poller.of.set(Arc::as_ptr(requester)));
    let _end = EndPolling;
    loop {
        let polled = Pin::new(&mut *request).poll(&mut Context::from_waker(&waker));
        if polled.is_ready() {
            return polled;
        }
        while !requester.woken.swap(false, SeqCst) {
            match POLLER.with(|poller| poller.next().or_else(|| poller.next_last())) {
                Some(job) => job.run(),
                None => return Poll::Pending,
            }
        }
        // Once the task has used up its budget, tokio's channels and timers stay pending until it
        // yields. After `block_in_place` they also wake it at once, so this loop would never end.
        if !tokio::task::coop::has_budget_remaining() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
    }
}

/// Wraps a task that makes lone requests: every poll ends with their remaining work. See the module
/// documentation.
pub fn settling<F: Future + Unpin>(task: F) -> Settling<F> {
    Settling(task)
}

/// See [`settling`].
pub struct Settling<F>(F);

struct Settle;

impl Drop for Settle {
    fn drop(&mut self) {
        POLLER.with(|poller| {
            poller.settled.set(false);
            if thread::panicking() {
                poller.leave()
            } else {
                poller.settle()
            }
        });
    }
}

impl<F: Future + Unpin> Future for Settling<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        POLLER.with(|poller| poller.settled.set(true));
        let _settle = Settle;
        Pin::new(&mut self.0).poll(cx)
    }
}

/// Creates a task, to be spawned, that lone requests may poll on their own threads.
pub fn hand_over<F>(future: F) -> HandedOver<F>
where
    F: Future + Send + 'static,
    F::Output: Send,
{
    HandedOver(Arc::new(Shared {
        phase: AtomicU8::new(WOKEN),
        work: Mutex::new(Work::Going(Box::pin(future))),
        task: OnceLock::new(),
    }))
}

/// See [`hand_over`].
pub struct HandedOver<F: Future>(Arc<Shared<F>>);

/// The task is not being polled and has not been woken.
const IDLE: u8 = 0;
/// The task has been woken; the first thread to take it polls it.
const WOKEN: u8 = 1;
const POLLED: u8 = 2;
/// Woken while being polled: it is polled once more.
const POLLED_AND_WOKEN: u8 = 3;

struct Shared<F: Future> {
    phase: AtomicU8,
    /// Locked while the task is polled, and by the runtime's task to take the result.
    work: Mutex<Work<F>>,
    /// Waker of the runtime's task, once it has begun.
    pub(crate) task: OnceLock<Waker>,
}

enum Work<F: Future> {
    Going(Pin<Box<F>>),
    Done(thread::Result<F::Output>),
    Over,
}

impl<F> Shared<F>
where
    F: Future + Send + 'static,
    F::Output: Send,
{
    fn lock(&self) -> MutexGuard<'_, Work<F>> {
        self.work.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Polls until the task is not woken meanwhile. Returns true if it is complete.
    fn poll(&self, waker: &Waker) -> bool {
        let mut work = self.lock();
        for _ in 0..POLLS_MAX {
            let Work::Going(future) = &mut *work else {
                return true;
            };
            let mut cx = Context::from_waker(waker);
            let polled = catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(&mut cx)));
            let done = match polled {
                Ok(Poll::Ready(output)) => Ok(output),
                Err(panic) => Err(panic),
                Ok(Poll::Pending) => {
                    let slept = self.phase.compare_exchange(POLLED, IDLE, SeqCst, SeqCst);
                    if slept.is_ok() {
                        return false;
                    }
                    self.phase.swap(POLLED, SeqCst);
                    continue;
                }
            };
            let ended = std::mem::replace(&mut *work, Work::Over);
            // A panic in the destructor also belongs to the task.
            let dropped = catch_unwind(AssertUnwindSafe(|| drop(ended)));
            *work = Work::Done(dropped.and(done));
            return true;
        }
        drop(work);
        // The task keeps waking itself, so others come first.
        self.phase.swap(WOKEN, SeqCst);
        self.leave();
        false
    }
}

impl<F> Job for Shared<F>
where
    F: Future + Send + 'static,
    F::Output: Send,
{
    fn run(self: Arc<Self>) {
        let woken = self.phase.compare_exchange(WOKEN, POLLED, SeqCst, SeqCst);
        if woken.is_ok() && self.poll(&Waker::from(self.clone())) {
            // The runtime's task has to end, too.
            self.leave();
        }
    }

    fn leave(&self) {
        // Before its first poll, the task need not be woken.
        if let Some(task) = self.task.get() {
            task.wake_by_ref();
        }
    }
}

impl<F> Wake for Shared<F>
where
    F: Future + Send + 'static,
    F::Output: Send,
{
    fn wake(self: Arc<Self>) {
        let woken = self.phase.try_update(SeqCst, SeqCst, |phase| match phase {
            IDLE => Some(WOKEN),
            POLLED => Some(POLLED_AND_WOKEN),
            _ => None,
        });
        if woken != Ok(IDLE) {
            return;
        }
        if is_on(InlinePoller::is_on) {
            POLLER.with(|poller| poller.due.borrow_mut().push_back(self))
        } else {
            self.leave()
        }
    }
}

impl<F> Future for HandedOver<F>
where
    F: Future + Send + 'static,
    F::Output: Send,
{
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let shared = &self.0;
        // A spawned future is polled by the same task for its whole life.
        let task = shared.task.get_or_init(|| cx.waker().clone());
        debug_assert!(task.will_wake(cx.waker()), "one task polls it");
        shared.clone().run();
        // If another thread is polling, it wakes this task after it has released the lock.
        let mut work = match shared.work.try_lock() {
            Ok(work) => work,
            Err(TryLockError::WouldBlock) => return Poll::Pending,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
        };
        match std::mem::replace(&mut *work, Work::Over) {
            Work::Done(Ok(output)) => Poll::Ready(output),
            Work::Done(Err(panic)) => {
                drop(work);
                resume_unwind(panic)
            }
            going @ (Work::Going(_) | Work::Over) => {
                *work = going;
                Poll::Pending
            }
        }
    }
}

impl<F: Future> Drop for HandedOver<F> {
    fn drop(&mut self) {
        let mut work = self.0.work.lock().unwrap_or_else(PoisonError::into_inner);
        let ended = std::mem::replace(&mut *work, Work::Over);
        // The destructor may take long and wake other tasks, so it runs without the lock.
        drop(work);
        drop(ended);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicUsize;
    use std::thread::ThreadId;
    use tokio::runtime::{Builder, Runtime};
    use tokio::sync::{Notify, mpsc, oneshot};

    type PollLog = Arc<Mutex<Vec<(&'static str, ThreadId)>>>;

    fn say(said: &PollLog, what: &'static str) {
        let entry = (what, thread::current().id());
        said.lock().unwrap().push(entry);
    }

    fn threads(count: usize) -> Runtime {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(count).enable_time().build().unwrap()
    }

    type Request = oneshot::Sender<()>;

    /// Simulates a Raft group: each request passes through the core and the apply task.
    fn log(said: &PollLog) -> mpsc::UnboundedSender<Request> {
        let (propose, mut proposed) = mpsc::unbounded_channel::<Request>();
        let (commit, mut committed) = mpsc::unbounded_channel::<Request>();
        let (applied, mut hear) = mpsc::unbounded_channel();
        let core = said.clone();
        tokio::spawn(hand_over(async move {
            loop {
                tokio::select! {
                    biased;
                    Some(()) = hear.recv() => say(&core, "core hears"),
                    Some(request) = proposed.recv() => {
                        say(&core, "core");
                        commit.send(request).unwrap();
                    }
                    else => return,
                }
            }
        }));
        let apply = said.clone();
        let listener = Arc::new(Notify::new());
        let (listening, listens) = (listener.clone(), said.clone());
        tokio::spawn(async move {
            loop {
                listening.notified().await;
                say(&listens, "listener");
            }
        });
        struct Tell(Arc<Notify>);
        impl Wake for Tell {
            fn wake(self: Arc<Self>) {
                self.0.notify_one();
            }
        }
        let listener = Waker::from(Arc::new(Tell(listener)));
        tokio::spawn(hand_over(async move {
            while let Some(request) = committed.recv().await {
                say(&apply, "apply");
                wake_later(&listener);
                applied.send(()).unwrap();
                request.send(()).unwrap();
            }
        }));
        propose
    }

    async fn ask(log: mpsc::UnboundedSender<Request>, said: PollLog) {
        let (request, answer) = oneshot::channel();
        log.send(request).unwrap();
        answer.await.unwrap();
        say(&said, "answered");
    }

    #[test]
    fn a_lone_request_is_served_by_its_own_thread_and_answered_first() {
        let said = PollLog::default();
        threads(4).block_on(async {
            let log = log(&said);
            // Let all tasks start and wait.
            tokio::spawn(ask(log.clone(), said.clone())).await.unwrap();
            while said.lock().unwrap().len() < 5 {
                tokio::task::yield_now().await;
            }
            said.lock().unwrap().clear();
            let request = settling(Box::pin(alone(Box::pin(ask(log.clone(), said.clone())))));
            tokio::spawn(request).await.unwrap();
            while said.lock().unwrap().len() < 5 {
                tokio::task::yield_now().await;
            }
        });
        let said = said.lock().unwrap();
        let order: Vec<_> = said.iter().map(|(what, _)| *what).collect();
        assert_eq!(
            order,
            ["core", "apply", "answered", "core hears", "listener"]
        );
        let own = &said[..4];
        assert!(own.iter().all(|(_, thread)| *thread == own[0].1), "{own:?}");
    }

    #[test]
    fn unsettled_work_is_left_to_the_runtime() {
        let said = PollLog::default();
        threads(1).block_on(async {
            let log = log(&said);
            for _ in 0..3 {
                tokio::spawn(alone(Box::pin(ask(log.clone(), said.clone()))))
                    .await
                    .unwrap();
            }
            while said.lock().unwrap().len() < 15 {
                tokio::task::yield_now().await;
            }
        });
    }

    #[test]
    fn no_wake_is_lost_between_threads() {
        let served = Arc::new(AtomicUsize::new(0));
        threads(4).block_on(async {
            let (propose, mut proposed) = mpsc::unbounded_channel::<Request>();
            let count = served.clone();
            let server = tokio::spawn(hand_over(async move {
                while let Some(request) = proposed.recv().await {
                    count.fetch_add(1, SeqCst);
                    request.send(()).unwrap();
                }
            }));
            let clients = (0..32).map(|client| {
                let propose = propose.clone();
                let requests = async move {
                    for _ in 0..500 {
                        let ask = async {
                            let (request, answer) = oneshot::channel();
                            propose.send(request).unwrap();
                            answer.await.unwrap();
                        };
                        match client % 2 {
                            0 => alone(Box::pin(ask)).await,
                            _ => ask.await,
                        }
                    }
                };
                tokio::spawn(settling(Box::pin(requests)))
            });
            for client in clients.collect::<Vec<_>>() {
                client.await.unwrap();
            }
            drop(propose);
            server.await.unwrap();
        });
        assert_eq!(served.load(SeqCst), 32 * 500);
    }

    #[test]
    fn a_request_without_budget_yields_also_after_blocking() {
        let task = async {
            // When another task has run, another thread has taken this one's place in the runtime.
            tokio::task::block_in_place(|| {
                let (ran, wait) = std::sync::mpsc::channel();
                tokio::spawn(async move { ran.send(()) });
                wait.recv().unwrap();
            });
            let mut request = Box::pin(async {
                for _ in 0..1000 {
                    tokio::task::coop::consume_budget().await;
                }
            });
            let mut polls = 0;
            let counted = poll_fn(|cx| {
                polls += 1;
                assert!(polls < 100, "the request is polled without progress");
                request.as_mut().poll(cx)
            });
            alone(counted).await;
        };
        threads(1).block_on(async { tokio::spawn(task).await.unwrap() });
    }

    #[test]
    fn a_panic_ends_the_task_that_panicked_and_no_other() {
        threads(2).block_on(async {
            let (ask, mut asked) = mpsc::unbounded_channel::<Request>();
            let server = tokio::spawn(hand_over(async move {
                asked.recv().await;
                panic!("on purpose");
            }));
            tokio::task::yield_now().await;
            let answer = tokio::spawn(settling(Box::pin(alone(Box::pin(async move {
                let (request, answer) = oneshot::channel();
                ask.send(request).unwrap();
                answer.await
            })))));
            assert!(answer.await.unwrap().is_err(), "no answer arrives");
            assert!(server.await.unwrap_err().is_panic());
        });
    }

    #[test]
    fn a_task_that_is_aborted_drops_its_future() {
        threads(2).block_on(async {
            let (held, dropped) = oneshot::channel::<()>();
            let task = tokio::spawn(hand_over(async move {
                std::future::pending::<()>().await;
                drop(held);
            }));
            tokio::task::yield_now().await;
            task.abort();
            assert!(dropped.await.is_err());
            assert!(task.await.unwrap_err().is_cancelled());
        });
    }

    #[test]
    fn a_task_that_wakes_itself_does_not_keep_its_thread() {
        threads(1).block_on(async {
            let restless = tokio::spawn(hand_over(std::future::poll_fn(|cx| {
                cx.waker().wake_by_ref();
                Poll::<()>::Pending
            })));
            for _ in 0..10 {
                tokio::spawn(async {}).await.unwrap();
            }
            restless.abort();
        });
    }
}
