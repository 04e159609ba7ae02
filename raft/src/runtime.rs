//! tokio as openraft's runtime, with the busy time of its tasks metered. Time and randomness can be
//! simulated, see [`time`].

mod time;

use std::any::Any;
use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::time::Duration;

use host::BoxFuture;
use host::inline_polling::hand_over;
use host::metrics::BusyMeter;
use openraft::OptionalSend;
use openraft_rt_tokio::TokioRuntime;
use tokio::task::JoinHandle;

use crate::config::GroupClass;
pub use time::simulate_this_thread;
use time::{Elapsed, GroupInstant, GroupRng, Sleep, Timeout};

thread_local! {
    /// The class of the group that is being started on this thread. openraft spawns its core and
    /// apply tasks synchronously, so they find it here.
    static STARTING: Cell<Option<GroupClass>> = const { Cell::new(None) };
    /// A future that will run in the core task of the group that is being started.
    static BESIDE_CORE: Cell<Option<BoxFuture<'static, ()>>> = const { Cell::new(None) };
}

/// Runs `start`. The busy time of the tasks that it spawns is metered under `class`.
pub(crate) fn starting<T>(class: GroupClass, start: impl FnOnce() -> T) -> T {
    STARTING.set(Some(class));
    let result = start();
    STARTING.set(None);
    BESIDE_CORE.set(None);
    result
}

/// Returns `()` if that is what `T` is.
fn unit<T: 'static>() -> Option<T> {
    let unit: Box<dyn Any> = Box::new(());
    unit.downcast().ok().map(|value| *value)
}

/// See the module.
#[derive(Debug)]
pub struct MeteredRuntime {
    inner: TokioRuntime,
}

/// The role of a task in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Core,
    Apply,
    /// Tells the core task what the log has written.
    Forwarder,
    Other,
}

/// Polls `beside` first whenever `main` is polled, so that messages from `beside` to `main` need no
/// wake-up.
fn beside<M: Future + Unpin>(
    beside: Option<BoxFuture<'static, ()>>,
    main: M,
) -> impl Future<Output = M::Output> {
    let (mut beside, mut main) = (beside, main);
    poll_fn(move |cx| {
        if beside
            .as_mut()
            .is_some_and(|beside| beside.as_mut().poll(cx).is_ready())
        {
            beside = None;
        }
        Pin::new(&mut main).poll(cx)
    })
}

/// The role of the task that runs a future of type `F`.
fn role<F>() -> Role {
    // openraft does not name its tasks; the types of their futures do.
    let future = std::any::type_name::<F>();
    if future.contains("sm::worker") {
        Role::Apply
    } else if future.contains("io_completion_forwarder") && STARTING.get().is_some() {
        Role::Forwarder
    } else if future.contains("raft_core::RaftCore") && STARTING.get().is_some() {
        Role::Core
    } else {
        Role::Other
    }
}

/// The busy meter of a task.
fn meter(role: Role) -> BusyMeter {
    let class = STARTING.get();
    BusyMeter::named(match role {
        Role::Apply => class.map_or("raft-apply", GroupClass::apply_task),
        Role::Core => class.map_or("raft-core", GroupClass::core_task),
        Role::Forwarder | Role::Other => "raft-other",
    })
}

/// Takes a boxed future, so that tokio's code for a task is not compiled for each type of future.
fn spawn<T: Send + 'static>(role: Role, future: BoxFuture<'static, T>) -> JoinHandle<T> {
    let meter = meter(role);
    let task: BoxFuture<'static, T> = match role {
        Role::Core => Box::pin(hand_over(meter.meter(beside(BESIDE_CORE.take(), future)))),
        Role::Apply | Role::Other => Box::pin(hand_over(meter.meter(future))),
        Role::Forwarder => match unit::<T>() {
            Some(unit) => {
                BESIDE_CORE.set(Some(Box::pin(async { drop(future.await) })));
                // openraft does not wait for the end of this task.
                Box::pin(std::future::ready(unit))
            }
            None => Box::pin(meter.meter(future)),
        },
    };
    <TokioRuntime as openraft::AsyncRuntime>::spawn(task)
}

impl openraft::AsyncRuntime for MeteredRuntime {
    type JoinError = <TokioRuntime as openraft::AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> =
        <TokioRuntime as openraft::AsyncRuntime>::JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = GroupInstant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = GroupRng;
    type Mpsc = <TokioRuntime as openraft::AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as openraft::AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as openraft::AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as openraft::AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        spawn(role::<T>(), Box::pin(future))
    }

    fn sleep(duration: Duration) -> Sleep {
        time::sleep(duration)
    }

    fn sleep_until(deadline: GroupInstant) -> Sleep {
        time::sleep(deadline - GroupInstant::now())
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Timeout<F> {
        Timeout::new(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: GroupInstant,
        future: F,
    ) -> Timeout<F> {
        Timeout::new(deadline - GroupInstant::now(), future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        GroupRng
    }

    fn new(threads: usize) -> Self {
        MeteredRuntime {
            inner: TokioRuntime::new(threads),
        }
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.inner.block_on(future)
    }
}
