//! Tasks and threads, each with a name.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Wake, Waker};
use std::time::Duration;

/// Stack size of every thread of a node. Sessions and workers process plans recursively, and
/// `plan::stack` ends a recursion that has used half of this.
pub const STACK_BYTES: usize = 32 << 20;

/// An owned, sendable future.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The task panicked or was aborted before it ended.
#[derive(Debug, thiserror::Error)]
#[error("task {name} ended abnormally")]
pub struct TaskPanicked {
    /// The name it was spawned under.
    pub name: &'static str,
    #[source]
    source: tokio::task::JoinError,
}

/// A running async task. Dropping the handle detaches the task.
#[derive(Debug)]
pub struct TaskHandle {
    name: &'static str,
    handle: tokio::task::JoinHandle<()>,
}

impl TaskHandle {
    /// The name it was spawned under.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Stops the task at its next await point.
    pub fn abort(&self) {
        self.handle.abort();
    }

    /// True once the task has ended, however it ended.
    pub fn is_finished(&self) -> bool {
        self.handle.is_finished()
    }

    /// Waits until the task has ended.
    pub async fn join(self) -> Result<(), TaskPanicked> {
        let name = self.name;
        self.handle
            .await
            .map_err(|source| TaskPanicked { name, source })
    }
}

/// A running thread. Dropping the handle detaches the thread.
#[derive(Debug)]
pub struct ThreadHandle {
    /// None: there is no thread, see [`ThreadHandle::simulated`].
    handle: Option<std::thread::JoinHandle<()>>,
}

impl ThreadHandle {
    /// The handle of a simulated thread, which cannot be waited for.
    pub fn simulated() -> ThreadHandle {
        ThreadHandle { handle: None }
    }

    /// Waits until the thread has ended; false when it panicked.
    pub fn join(self) -> bool {
        self.handle.is_none_or(|handle| handle.join().is_ok())
    }
}

/// An endless loop that has a thread of its own. It works in turns, so that a simulation can run
/// several of them on its only thread.
pub trait Routine {
    /// Works for a while.
    fn turn(&mut self) -> Next;

    /// Lets the thread sleep until there is work, or until the time limit (none: no limit). With a
    /// limit of zero it does not sleep. Returns whether there was work.
    fn wait(&mut self, at_most: Option<Duration>) -> bool;
}

/// The next action of a [`Routine`] after a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Continue with another turn.
    Turn,
    /// Wait, at most for this long; its waker ends the wait.
    Wait(Option<Duration>),
    /// Stop.
    End,
}

/// Creates a routine on the thread where it will stay. The waker ends its waits.
pub type Begin = Box<dyn FnOnce(Waker) -> Box<dyn Routine> + Send>;

struct ThreadWaker(std::thread::Thread);

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.0.unpark();
    }
}

fn run(begin: Begin) {
    let waker = Waker::from(Arc::new(ThreadWaker(std::thread::current())));
    let mut routine = begin(waker);
    loop {
        match routine.turn() {
            Next::Turn => {}
            Next::Wait(at_most) => drop(routine.wait(at_most)),
            Next::End => return,
        }
    }
}

/// The only spawner of tasks and threads.
pub trait Spawn: Send + Sync + 'static {
    /// Runs `future` as a task; `name` shows in logs and in [`TaskPanicked`].
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> TaskHandle;

    /// Runs `work`, which may block, on a pool of threads for such work.
    fn spawn_blocking(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) -> TaskHandle;

    /// Runs `work` on its own thread with a stack of [`STACK_BYTES`], for loops that live as long
    /// as the process. The operating system shows the first 15 bytes of `name`. Errors: the system
    /// refuses another thread.
    fn spawn_thread(&self, name: &str, work: Box<dyn FnOnce() + Send>) -> io::Result<ThreadHandle>;

    /// Runs a routine on a thread created as by [`Spawn::spawn_thread`]. A panic in it ends the
    /// process, because other tasks may wait for the routine. Errors: the system refuses another
    /// thread.
    fn spawn_routine(&self, name: &str, begin: Begin) -> io::Result<ThreadHandle> {
        self.spawn_thread(name, Box::new(move || abort_on_panic(|| run(begin))))
    }
}

fn abort_on_panic(run: impl FnOnce()) {
    if std::panic::catch_unwind(std::panic::AssertUnwindSafe(run)).is_err() {
        let thread = std::thread::current();
        tracing::error!(
            thread = thread.name(),
            "a thread panicked; stopping the process"
        );
        std::process::abort();
    }
}

/// Tasks on a tokio runtime, threads of the operating system.
#[derive(Clone, Debug)]
pub struct TokioSpawn {
    runtime: tokio::runtime::Handle,
}

impl TokioSpawn {
    /// Spawns on the runtime of the caller. Panics outside a runtime, which would be a wiring
    /// mistake.
    pub fn current() -> TokioSpawn {
        TokioSpawn {
            runtime: tokio::runtime::Handle::current(),
        }
    }

    /// Spawns on `runtime`.
    pub fn on(runtime: tokio::runtime::Handle) -> TokioSpawn {
        TokioSpawn { runtime }
    }
}

impl Spawn for TokioSpawn {
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> TaskHandle {
        tracing::trace!(name, "spawn task");
        TaskHandle {
            name,
            handle: self.runtime.spawn(future),
        }
    }

    fn spawn_blocking(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) -> TaskHandle {
        tracing::trace!(name, "spawn blocking work");
        TaskHandle {
            name,
            handle: self.runtime.spawn_blocking(work),
        }
    }

    fn spawn_thread(&self, name: &str, work: Box<dyn FnOnce() + Send>) -> io::Result<ThreadHandle> {
        tracing::trace!(name, "spawn thread");
        let handle = std::thread::Builder::new()
            .name(name.to_owned())
            .stack_size(STACK_BYTES)
            .spawn(work)?;
        Ok(ThreadHandle {
            handle: Some(handle),
        })
    }
}
