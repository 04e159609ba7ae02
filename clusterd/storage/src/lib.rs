//! The tables of this node, as they are in S, readable locally at any held timestamp.
//!
//! What this is: a shared handle to the newest applied [`State`], for sessions and dataflows. What
//! this is not: it does not decide what is applied (crate `raft` drives [`State::apply`]) and
//! not which parts exist. [`PartFiles`] keeps their files, and reads those of other nodes.
//!
//! The life of one commit: the driver applies an entry, then calls [`Storage::publish`] with the
//! resulting state and its [`Changes`]. From then on readers get the new state ([`Storage::view`],
//! wait-free), each [`Listener`] that they concern has the changes in its queue, and tasks that wait
//! for the index ([`Storage::wait_applied`]) continue.
//!
//! The life of one read: [`Storage::view`] gives a state that never changes; [`State::readable`]
//! says whether a shard can be read at a timestamp; [`table_engine::table`] and [`history`] read
//! it without locks and without copying batches.
//!
//! Caveats:
//! * A listener that does not drain its queue causes no leak: beyond a limit, the queue collapses
//!   into one [`Jump`].
//! * A view keeps its batches and parts. Readers must drop it when the statement ends.

#![forbid(unsafe_code)]

mod files;
mod history;
mod jump;
mod listen;
mod maintain;
mod read_ahead;
mod share;

use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use repr::{ShardId, Timestamp};
pub use state::ReadError;

use state::{Changes, State};
use tokio::sync::watch;

pub use files::{
    CacheStats, IncomingCopy, Manifest, ManifestName, PartFiles, Pins, RemoteParts, StorageConfig,
    ViewFiles, pieces,
};
pub use history::{History, HistoryScan, history};
pub use jump::{Jump, ShardJump};
use listen::Listeners;
pub use listen::{Event, Interest, LISTENER_EVENTS_MAX, Listener, ShardListener};
pub use maintain::{MergeRun, merge_once};
pub use read_ahead::ReadAhead;
pub use share::WorkerShare;

/// Receives the entries that have signals for sessions; `None` after a [`Jump`], which may have
/// skipped some.
type SignalHandler = Box<dyn Fn(Option<&Changes>) + Send + Sync>;

/// The newest applied state and its listeners. Clones share it.
#[derive(Clone)]
pub struct Storage {
    shared: Arc<Shared>,
}

struct Shared {
    view: ArcSwap<State>,
    applied: watch::Sender<u64>,
    /// Locked while a state is published, so that no listener can be created between a view and its
    /// changes.
    listeners: Arc<Listeners>,
    signal_handler: OnceLock<SignalHandler>,
}

impl Storage {
    pub fn new(state: Arc<State>) -> Storage {
        let applied = watch::Sender::new(state.applied());
        let listeners = Listeners::new(state.clone());
        Storage {
            shared: Arc::new(Shared {
                view: ArcSwap::new(state),
                applied,
                listeners,
                signal_handler: OnceLock::new(),
            }),
        }
    }

    /// Publishes a state with the changes since the previous one: those of all entries in between,
    /// in order. No changes means that only batches were merged.
    ///
    /// Called only by the driver that applies entries.
    pub fn publish(&self, view: Arc<State>, changes: Vec<Arc<Changes>>) {
        let applied = view.applied();
        self.shared
            .listeners
            .publish(&changes, || self.shared.view.store(view.clone()), &view);
        let signalling = changes.iter().filter(|c| !c.signals.is_empty());
        signalling.for_each(|changes| self.deliver_signals(Some(changes)));
        self.shared
            .applied
            .send_if_modified(|now| std::mem::replace(now, applied) != applied);
    }

    /// Publishes a state that did not result from single entries, because a snapshot was installed.
    /// Listeners get a [`Jump`].
    pub fn install(&self, view: Arc<State>) {
        let applied = view.applied();
        self.shared
            .listeners
            .jump(|| self.shared.view.store(view.clone()), &view);
        self.deliver_signals(None);
        self.shared
            .applied
            .send_if_modified(|now| std::mem::replace(now, applied) != applied);
    }

    /// Sets the only receiver of signals. It is called by the thread that publishes, when the state
    /// is visible and before anybody is told that the entry is applied. It must not block.
    pub fn set_signal_handler(
        &self,
        signal_handler: impl Fn(Option<&Changes>) + Send + Sync + 'static,
    ) {
        // There is one adapter per process.
        let _ = self.shared.signal_handler.set(Box::new(signal_handler));
    }

    fn deliver_signals(&self, changes: Option<&Changes>) {
        if let Some(signal_handler) = self.shared.signal_handler.get() {
            signal_handler(changes);
        }
    }

    /// The newest applied state.
    pub fn view(&self) -> Arc<State> {
        self.shared.view.load_full()
    }

    /// The newest state, and a listener for the entries after it that match `interest`, without a gap.
    /// Jumps are always reported.
    pub fn listen_for(&self, interest: Interest) -> (Arc<State>, Listener) {
        self.shared.listeners.listen(interest)
    }

    /// A listener that has no shards yet. Jumps are always reported.
    pub fn listen_to_shards(&self) -> ShardListener {
        self.shared.listeners.listen_to_shards()
    }

    /// Number of events queued for the slowest listener.
    pub fn listener_queue_length(&self) -> usize {
        self.shared.listeners.longest()
    }

    /// The index of the newest state.
    pub fn watch_applied(&self) -> watch::Receiver<u64> {
        self.shared.applied.subscribe()
    }

    /// Waits until the command at `index` or a later one has been applied, and returns a state that
    /// includes it. Entries without a command advance the index only if the driver publishes after
    /// [`State::advance`].
    pub async fn wait_applied(&self, index: u64) -> Arc<State> {
        let mut applied = self.watch_applied();
        // The sender lives as long as `self`.
        let _ = applied.wait_for(|now| *now >= index).await;
        self.view()
    }

    /// All updates of a shard, for a dataflow that starts at `as_of`. They stay readable while the
    /// result is held.
    ///
    /// # Errors
    /// See [`State::readable`].
    pub fn history(&self, shard: ShardId, as_of: Timestamp) -> Result<History, ReadError> {
        history(&self.view(), shard, as_of)
    }
}

#[cfg(test)]
mod tests;
