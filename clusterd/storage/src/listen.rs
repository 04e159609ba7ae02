//! Listeners for changes of the state.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::Wake;

use state::{Changes, State};
use tokio::sync::Notify;

use crate::jump::Jump;

/// Maximum number of events in a queue; beyond it, they are replaced by one [`Jump`].
pub const LISTENER_EVENTS_MAX: usize = 16384;

/// A change of the state. Events are delivered in log order.
#[derive(Clone)]
pub enum Event {
    /// The changes of one log entry.
    Changes(Arc<Changes>),
    /// The changes of many entries at once.
    Jump(Jump),
}

type Waker = Box<dyn Fn() + Send + Sync>;

/// Receives every change after the state with which it was created, until it is dropped.
pub struct Listener {
    queue: Arc<Queue>,
}

/// Selects the entries that a listener receives.
pub type Interest = fn(&Changes) -> bool;

struct Queue {
    interest: Interest,
    inner: Mutex<Inner>,
    notify: Notify,
}

struct Inner {
    events: VecDeque<Event>,
    /// The state before the first event.
    base: Arc<State>,
    /// The state after the last event.
    newest: Arc<State>,
    waker: Option<Waker>,
}

/// Locks a mutex whose data stays valid if a holder panics, because every change to it is a single
/// assignment.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Listener {
    /// Takes all queued events.
    pub fn drain(&mut self) -> Vec<Event> {
        let mut inner = lock(&self.queue.inner);
        inner.base = inner.newest.clone();
        inner.events.drain(..).collect()
    }

    /// Sets a function to be called on the publisher's thread whenever an event arrives. It must
    /// not block.
    pub fn set_waker(&mut self, waker: impl Fn() + Send + Sync + 'static) {
        lock(&self.queue.inner).waker = Some(Box::new(waker));
    }

    /// Waits until there is an event. Cancel safe.
    pub async fn wait(&mut self) {
        loop {
            let arrived = self.queue.notify.notified();
            if !lock(&self.queue.inner).events.is_empty() {
                return;
            }
            arrived.await;
        }
    }
}

/// Lets a queue act as the waker of its listener.
impl Wake for Queue {
    fn wake(self: Arc<Self>) {
        self.notify.notify_one();
    }
}

impl Queue {
    /// If a lone writer is waiting for its answer, the listener is woken after it.
    fn wake_listener(self: &Arc<Self>) {
        host::inline_polling::wake_later(&self.clone().into());
    }

    fn push(self: &Arc<Self>, changes: &[Arc<Changes>], newest: &Arc<State>) {
        let mut inner = lock(&self.inner);
        let wanted = changes.iter().filter(|changes| (self.interest)(changes));
        inner.events.extend(wanted.cloned().map(Event::Changes));
        inner.newest = newest.clone();
        if inner.events.len() > LISTENER_EVENTS_MAX {
            inner.collapse();
        }
        if inner.events.is_empty() {
            // Only batches were merged, or no entry matched the listener's interest.
            inner.base = newest.clone();
            return;
        }
        if let Some(waker) = &inner.waker {
            waker();
        }
        drop(inner);
        self.wake_listener();
    }

    fn jump(self: &Arc<Self>, newest: &Arc<State>) {
        let mut inner = lock(&self.inner);
        inner.newest = newest.clone();
        inner.collapse();
        if let Some(waker) = &inner.waker {
            waker();
        }
        drop(inner);
        self.wake_listener();
    }
}

impl Inner {
    fn collapse(&mut self) {
        self.events.clear();
        self.events.push_back(Event::Jump(Jump {
            from: self.base.clone(),
            to: self.newest.clone(),
        }));
    }
}

/// All existing listeners.
#[derive(Default)]
pub(crate) struct Listeners {
    queues: Mutex<Vec<Weak<Queue>>>,
}

impl Listeners {
    /// Makes a state visible with `store` and queues its changes for all listeners, as one atomic
    /// step.
    pub(crate) fn publish(
        &self,
        changes: &[Arc<Changes>],
        store: impl FnOnce(),
        newest: &Arc<State>,
    ) {
        self.each(store, |queue| queue.push(changes, newest));
    }

    pub(crate) fn jump(&self, store: impl FnOnce(), newest: &Arc<State>) {
        self.each(store, |queue| queue.jump(newest));
    }

    fn each(&self, store: impl FnOnce(), notify: impl Fn(&Arc<Queue>)) {
        let mut queues = lock(&self.queues);
        store();
        queues.retain(|queue| queue.upgrade().map(|queue| notify(&queue)).is_some());
    }

    /// Number of events queued for the slowest listener.
    pub(crate) fn longest(&self) -> usize {
        let queues = lock(&self.queues);
        let queues = queues.iter().filter_map(Weak::upgrade);
        let lengths = queues.map(|queue| lock(&queue.inner).events.len());
        lengths.max().unwrap_or(0)
    }

    pub(crate) fn listen(
        &self,
        interest: Interest,
        load: impl FnOnce() -> Arc<State>,
    ) -> (Arc<State>, Listener) {
        let mut queues = lock(&self.queues);
        let view = load();
        let inner = Inner {
            events: VecDeque::new(),
            base: view.clone(),
            newest: view.clone(),
            waker: None,
        };
        let queue = Arc::new(Queue {
            interest,
            inner: Mutex::new(inner),
            notify: Notify::new(),
        });
        queues.push(Arc::downgrade(&queue));
        (view, Listener { queue })
    }
}
