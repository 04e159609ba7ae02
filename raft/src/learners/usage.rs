//! Which learners are in use, and so get each entry at once.
//!
//! A learner tells its leader when it comes into use, and again while that lasts. The message leaves
//! before the request that has caused it, so that request waits for no batch.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use host::Instant;
use tokio::sync::Notify;

use crate::machine::Shared;
use crate::peers::{Peers, RpcKind};
use crate::rpc;

/// For how long the leader counts a learner as in use after its last message.
const IN_USE_FOR: Duration = Duration::from_secs(1);
/// The least time between two messages of a learner.
const TELL_EVERY: Duration = Duration::from_millis(250);

/// The use of this node.
#[derive(Debug, Default)]
pub(crate) struct OwnUse {
    /// The leader while this node is a learner, and otherwise 0.
    leader: AtomicU64,
    /// The time from which on the leader is to be told again, in nanoseconds of the host's clock.
    tell_from_nanos: AtomicU64,
    /// The number of [`InUse`] guards.
    guards: Arc<AtomicUsize>,
}

/// Keeps a node in use until it is dropped.
#[derive(Debug)]
pub struct InUse(Arc<AtomicUsize>);

impl Drop for InUse {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl OwnUse {
    /// `None` unless this node is a learner.
    pub fn set_leader(&self, leader: Option<u64>) {
        self.leader.store(leader.unwrap_or(0), Relaxed);
    }

    pub fn guard(&self) -> InUse {
        self.guards.fetch_add(1, Relaxed);
        InUse(Arc::clone(&self.guards))
    }

    pub fn has_guards(&self) -> bool {
        self.guards.load(Relaxed) > 0
    }
}

/// Notes a use of this node. On a voter, that is one atomic load.
pub(crate) fn note_use(shared: &Shared, peers: &dyn Peers) {
    let own = &shared.own_use;
    let leader = own.leader.load(Relaxed);
    if leader == 0 {
        return;
    }
    let now = shared.host.clock.now();
    if now.as_nanos() < own.tell_from_nanos.load(Relaxed) || !peers.accept_learner_requests() {
        return;
    }
    let next = (now + TELL_EVERY).as_nanos();
    own.tell_from_nanos.store(next, Relaxed);
    let body = rpc::encode_number(shared.config.node);
    peers.send(leader, shared.config.group, RpcKind::InUse, body);
}

/// The leader's knowledge of the use of other members.
#[derive(Debug, Default)]
pub(crate) struct LearnerUse {
    until: Mutex<BTreeMap<u64, Instant>>,
    began: Notify,
}

impl LearnerUse {
    pub fn note(&self, learner: u64, now: Instant) {
        let mut until = self.lock();
        until.retain(|_, until| *until > now);
        let was_idle = until.insert(learner, now + IN_USE_FOR).is_none();
        drop(until);
        if was_idle {
            self.began.notify_waiters();
        }
    }

    pub fn is_in_use(&self, learner: u64, now: Instant) -> bool {
        self.lock().get(&learner).is_some_and(|until| *until > now)
    }

    /// Resolves when the learner comes into use, or if it was in use at `now`.
    pub async fn until_in_use(&self, learner: u64, now: Instant) {
        loop {
            // Registered before the check, so that no notification is missed in between.
            let began = self.began.notified();
            if self.is_in_use(learner, now) {
                return;
            }
            began.await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Instant>> {
        self.until.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
