//! Listeners for changes of the state.
//!
//! An entry costs nothing for the listeners that it does not concern: those with the same interest are
//! asked once, and those of shards are found by the shards that the entry writes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::Wake;

use repr::{ShardId, Timestamp};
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

impl Event {
    /// After the event, every shard is complete below this time.
    pub fn upper(&self) -> Timestamp {
        match self {
            Event::Changes(changes) => changes.upper,
            Event::Jump(jump) => jump.to.upper(),
        }
    }
}

type Waker = Box<dyn Fn() + Send + Sync>;

/// Receives the changes after the state with which it was created, until it is dropped.
pub struct Listener {
    queue: Arc<Queue>,
}

/// Receives the entries that write to chosen shards. Of all others it learns only how far they have
/// advanced the time, and only when it asks.
pub struct ShardListener {
    queue: Arc<Queue>,
    listeners: Arc<Listeners>,
}

/// Selects the entries that a listener receives.
pub type Interest = fn(&Changes) -> bool;

struct Queue {
    /// The order of creation.
    number: u64,
    inner: Mutex<Inner>,
    notify: Notify,
}

#[derive(Default)]
struct Inner {
    events: VecDeque<Event>,
    /// The state before the first event, if there is one.
    base: Option<Arc<State>>,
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
        self.queue.drain()
    }

    /// Sets a function to be called on the publisher's thread whenever an event arrives. It must
    /// not block.
    pub fn set_waker(&mut self, waker: impl Fn() + Send + Sync + 'static) {
        lock(&self.queue.inner).waker = Some(Box::new(waker));
    }

    /// Waits until there is an event. Cancel safe.
    pub async fn wait(&mut self) {
        self.queue.wait_until(|| false).await;
    }
}

impl ShardListener {
    /// Adds a shard. Each write to it is received, or is in the states that are viewed from now on.
    pub fn add(&self, shard: ShardId) {
        let mut registry = lock(&self.listeners.0);
        let queues = registry.by_shard.entry(shard).or_default();
        queues.insert(self.queue.number, Arc::downgrade(&self.queue));
    }

    /// Takes all queued events, and returns the time before which there are no others.
    pub fn drain(&self) -> (Vec<Event>, Timestamp) {
        let registry = lock(&self.listeners.0);
        (self.queue.drain(), registry.newest.upper())
    }

    /// Waits until there is an event. Cancel safe.
    pub async fn wait(&self) {
        self.queue.wait_until(|| false).await;
    }

    /// Waits until there is an event, or the upper of the tables has passed `upper`. Cancel safe.
    pub async fn wait_beyond(&self, upper: Timestamp) {
        let has_passed = || {
            let mut registry = lock(&self.listeners.0);
            let has_passed = registry.newest.upper() > upper;
            if !has_passed {
                let queue = Arc::downgrade(&self.queue);
                registry.awaiting_time.insert(self.queue.number, queue);
            }
            has_passed
        };
        self.queue.wait_until(has_passed).await;
    }
}

/// Lets a queue act as the waker of its listener.
impl Wake for Queue {
    fn wake(self: Arc<Self>) {
        self.notify.notify_one();
    }
}

impl Queue {
    fn drain(&self) -> Vec<Event> {
        let mut inner = lock(&self.inner);
        inner.base = None;
        inner.events.drain(..).collect()
    }

    /// Waits for an event, or for a wake-up after which the condition holds.
    async fn wait_until(&self, condition: impl Fn() -> bool) {
        loop {
            let arrived = self.notify.notified();
            let has_events = !lock(&self.inner).events.is_empty();
            if has_events || condition() {
                return;
            }
            arrived.await;
        }
    }

    /// If a lone writer is waiting for its answer, the listener is woken after it.
    fn wake_listener(self: &Arc<Self>) {
        host::inline_polling::wake_later(&self.clone().into());
    }

    /// Queues some of the entries between two states, or else a jump between them.
    fn push(
        self: &Arc<Self>,
        changes: Option<&[Arc<Changes>]>,
        from: &Arc<State>,
        to: &Arc<State>,
    ) {
        let mut inner = lock(&self.inner);
        let Inner {
            events,
            base,
            waker,
        } = &mut *inner;
        let base = base.get_or_insert_with(|| from.clone());
        events.extend(changes.into_iter().flatten().cloned().map(Event::Changes));
        if changes.is_none() || events.len() > LISTENER_EVENTS_MAX {
            events.clear();
            events.push_back(Event::Jump(Jump {
                from: base.clone(),
                to: to.clone(),
            }));
        }
        if let Some(waker) = waker {
            waker();
        }
        drop(inner);
        self.wake_listener();
    }
}

/// Queues by their numbers. Those of dropped listeners are removed when the next one is created.
type Queues = BTreeMap<u64, Weak<Queue>>;

fn live(queues: &Queues) -> impl Iterator<Item = Arc<Queue>> {
    queues.values().filter_map(Weak::upgrade)
}

/// All existing listeners.
pub(crate) struct Listeners(Mutex<ListenerRegistry>);

struct ListenerRegistry {
    /// The state that was published last.
    newest: Arc<State>,
    last_number: u64,
    all: Queues,
    by_interest: Vec<(Interest, Queues)>,
    by_shard: BTreeMap<ShardId, Queues>,
    /// To be woken once, when the upper next advances.
    awaiting_time: Queues,
}

impl ListenerRegistry {
    fn new_queue(&mut self) -> Arc<Queue> {
        let prune = |queues: &mut Queues| {
            queues.retain(|_, queue| queue.strong_count() > 0);
            !queues.is_empty()
        };
        prune(&mut self.all);
        self.by_interest.retain_mut(|(_, queues)| prune(queues));
        self.by_shard.retain(|_, queues| prune(queues));
        self.last_number += 1;
        let queue = Arc::new(Queue {
            number: self.last_number,
            inner: Mutex::default(),
            notify: Notify::new(),
        });
        self.all.insert(queue.number, Arc::downgrade(&queue));
        queue
    }

    /// The entries for each [`ShardListener`] that any of them concerns, by its number.
    fn by_writes(&self, changes: &[Arc<Changes>]) -> BTreeMap<u64, Vec<Arc<Changes>>> {
        let mut found: BTreeMap<u64, Vec<Arc<Changes>>> = BTreeMap::new();
        for entry in changes {
            let rows = entry.writes.iter().map(|(shard, _)| shard);
            let shards = rows.chain(entry.segments.iter().map(|(shard, _)| shard));
            let queues = shards.filter_map(|shard| self.by_shard.get(shard));
            for number in queues.flat_map(Queues::keys) {
                let entries = found.entry(*number).or_default();
                if !entries.last().is_some_and(|last| Arc::ptr_eq(last, entry)) {
                    entries.push(entry.clone());
                }
            }
        }
        found
    }
}

impl Listeners {
    pub(crate) fn new(state: Arc<State>) -> Arc<Listeners> {
        Arc::new(Listeners(Mutex::new(ListenerRegistry {
            newest: state,
            last_number: 0,
            all: Queues::new(),
            by_interest: vec![],
            by_shard: BTreeMap::new(),
            awaiting_time: Queues::new(),
        })))
    }

    /// Makes a state visible with `store` and queues its changes for the listeners, as one atomic step.
    pub(crate) fn publish(
        &self,
        changes: &[Arc<Changes>],
        store: impl FnOnce(),
        newest: &Arc<State>,
    ) {
        let mut registry = lock(&self.0);
        store();
        let before = std::mem::replace(&mut registry.newest, newest.clone());
        for (interest, queues) in &registry.by_interest {
            let wanted = changes.iter().filter(|changes| interest(changes));
            let wanted: Vec<Arc<Changes>> = wanted.cloned().collect();
            if !wanted.is_empty() {
                live(queues).for_each(|queue| queue.push(Some(&wanted), &before, newest));
            }
        }
        for (number, wanted) in registry.by_writes(changes) {
            if let Some(queue) = registry.all.get(&number).and_then(Weak::upgrade) {
                registry.awaiting_time.remove(&number);
                queue.push(Some(&wanted), &before, newest);
            }
        }
        if newest.upper() > before.upper() {
            let awaiting = std::mem::take(&mut registry.awaiting_time);
            live(&awaiting).for_each(|queue| queue.wake_listener());
        }
        // Freeing the previous state need not delay the listeners.
        drop(registry);
    }

    pub(crate) fn jump(&self, store: impl FnOnce(), newest: &Arc<State>) {
        let mut registry = lock(&self.0);
        store();
        let before = std::mem::replace(&mut registry.newest, newest.clone());
        live(&registry.all).for_each(|queue| queue.push(None, &before, newest));
    }

    /// Number of events queued for the slowest listener.
    pub(crate) fn longest(&self) -> usize {
        let registry = lock(&self.0);
        let lengths = live(&registry.all).map(|queue| lock(&queue.inner).events.len());
        lengths.max().unwrap_or(0)
    }

    pub(crate) fn listen(&self, interest: Interest) -> (Arc<State>, Listener) {
        let mut registry = lock(&self.0);
        let queue = registry.new_queue();
        let entry = (queue.number, Arc::downgrade(&queue));
        // Equal functions may have different addresses; then they are merely asked separately.
        let mut groups = registry.by_interest.iter_mut();
        match groups.find(|(of, _)| std::ptr::fn_addr_eq(*of, interest)) {
            Some((_, queues)) => queues.extend([entry]),
            None => registry.by_interest.push((interest, [entry].into())),
        }
        (registry.newest.clone(), Listener { queue })
    }

    pub(crate) fn listen_to_shards(self: &Arc<Self>) -> ShardListener {
        ShardListener {
            queue: lock(&self.0).new_queue(),
            listeners: self.clone(),
        }
    }
}
