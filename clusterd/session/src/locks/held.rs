//! A session's record of its locks in the lock manager, so that it asks for each lock only once.

use crate::adapter::fair::{ContentionKey, QueuePermit};
use catalog::lock_mode::LockModes;
use repr::ShardId;
use state::lock::{Lock, LockMode, LockObject};
use std::collections::{BTreeMap, BTreeSet};

/// The locks that the manager has granted to the transaction. It may have lost them in a failover.
#[derive(Default)]
pub struct HeldLocks {
    modes: BTreeMap<LockObject, LockModes>,
    /// The locks in the order in which they were taken, each with the number of savepoints by then.
    taken: Vec<(Lock, u64)>,
    /// The position in `taken` of the running statement's first lock.
    statement_start: usize,
    /// Locks to release, such as those that the current attempt has not needed so far.
    unused: BTreeSet<Lock>,
    /// Locks on tables that the manager ends after some time, so that they replace no other lock.
    expiring: BTreeSet<Lock>,
    /// The commit gates that the session has closed.
    gates: BTreeSet<Lock>,
    /// The locks of a request that was not granted. The request may still wait after its statement.
    unanswered: Option<Vec<Lock>>,
    /// The statement's turn among those that have conflicted over the same data.
    turn: Option<QueuePermit>,
    last_request: u64,
    /// The manager has to be told when the transaction ends.
    has_asked: bool,
    /// The statement has got locks after its read point was chosen.
    are_newer: bool,
    /// A conflict suggests that the locks were lost, so the next request repeats them.
    are_in_doubt: bool,
}

impl HeldLocks {
    /// The number of locked objects.
    pub fn count(&self) -> usize {
        self.modes.len()
    }

    /// The tables that are locked in any mode.
    pub fn tables(&self) -> impl Iterator<Item = ShardId> {
        self.modes
            .keys()
            .filter(|object| object.is_relation())
            .filter_map(|object| object.shard())
    }

    pub fn is_locked(&self, object: &LockObject) -> bool {
        self.modes.contains_key(object)
    }

    /// Whether the statement has got locks after its read point was chosen.
    pub fn are_newer(&self) -> bool {
        self.are_newer
    }

    /// The read point has moved past all grants.
    pub fn note_advance(&mut self) {
        self.are_newer = false;
    }

    pub fn note_conflict(&mut self) {
        self.are_in_doubt = true;
    }

    /// Called before the first attempt at a statement.
    pub fn begin_statement(&mut self) {
        self.statement_start = self.taken.len();
        self.are_newer = false;
    }

    /// Called before another attempt. The statement's locks count as unused until the attempt needs
    /// them.
    pub fn begin_retry(&mut self) {
        let own = self.taken.iter().skip(self.statement_start);
        self.unused.extend(own.map(|(lock, _)| lock));
    }

    /// Notes that the attempt needs these locks, and returns those that it has to ask for.
    pub fn missing(&mut self, mut locks: Vec<Lock>) -> Vec<Lock> {
        if !self.modes.is_empty() {
            locks.retain(|lock| {
                let covering = self.covering(lock);
                covering
                    .inspect(|held| _ = self.unused.remove(held))
                    .is_none()
                    || self.are_in_doubt
            });
        }
        locks
    }

    /// A held lock that makes this one unnecessary.
    fn covering(&self, lock: &Lock) -> Option<Lock> {
        let on = |object: LockObject, wanted: LockMode| {
            let mode = self.modes.get(&object)?.iter().find(|mode| {
                mode.covers(wanted)
                    && !self.expiring.contains(&Lock {
                        object,
                        mode: *mode,
                    })
            })?;
            Some(Lock { object, mode })
        };
        let on_table = || match lock.object {
            LockObject::Row { shard, .. } => on(LockObject::Table { shard }, LockMode::Exclusive),
            _ => None,
        };
        on(lock.object, lock.mode).or_else(on_table)
    }

    pub fn holds(&self, lock: &Lock) -> bool {
        self.modes
            .get(&lock.object)
            .is_some_and(|modes| modes.contains(lock.mode))
    }

    /// Called before a request for these locks, and returns its id. If the statement ends before
    /// the answer, the session may have got some of the locks.
    pub fn begin_request<'a>(&mut self, locks: impl Iterator<Item = &'a Lock>) -> u64 {
        self.unanswered = Some(locks.filter(|lock| !self.holds(lock)).copied().collect());
        self.last_request += 1;
        self.has_asked = true;
        self.last_request
    }

    /// The request has its answer, and the session holds nothing that it does not [add](Self::add).
    pub fn end_request(&mut self) {
        self.unanswered = None;
    }

    /// `savepoints` is the number of savepoints that the transaction has set so far.
    pub fn add(&mut self, locks: &[Lock], savepoints: u64) {
        for lock in locks {
            self.unused.remove(lock);
            if matches!(lock.object, LockObject::CommitGate { .. }) {
                self.gates.insert(*lock);
            }
            if !self.holds(lock) {
                self.modes.entry(lock.object).or_default().insert(lock.mode);
                self.taken.push((*lock, savepoints));
            }
        }
        (self.has_asked, self.are_newer, self.are_in_doubt) = (true, true, false);
    }

    pub fn note_expiring(&mut self, locks: &[Lock]) {
        self.expiring
            .extend(locks.iter().filter(|lock| lock.object.is_relation()));
    }

    /// Marks the commit gates and expiring locks as unused.
    pub fn mark_priority_unused(&mut self) {
        self.unused.append(&mut self.expiring);
        self.unused.append(&mut self.gates);
    }

    /// ROLLBACK TO the savepoint with this number: later locks become unused.
    pub fn roll_back(&mut self, savepoint: u64) {
        let first = self.taken.partition_point(|(_, after)| *after < savepoint);
        self.unused
            .extend(self.taken.drain(first..).map(|(lock, _)| lock));
        self.statement_start = self.statement_start.min(first);
    }

    /// Removes the locks that have to be released. `None` if the manager need not be told anything.
    pub fn take_unused(&mut self) -> Option<Vec<Lock>> {
        if self.unused.is_empty() {
            return self.unanswered.take();
        }
        let unused = std::mem::take(&mut self.unused);
        let mut released = self.remove(unused);
        released.extend(self.unanswered.take().into_iter().flatten());
        Some(released)
    }

    /// Forgets locks, and returns those that the session held.
    pub fn remove(&mut self, locks: impl IntoIterator<Item = Lock>) -> Vec<Lock> {
        let held: Vec<Lock> = locks.into_iter().filter(|lock| self.holds(lock)).collect();
        for lock in &held {
            self.expiring.remove(lock);
            let modes = self.modes.entry(lock.object).or_default();
            modes.remove(lock.mode);
            if modes.is_empty() {
                self.modes.remove(&lock.object);
            }
        }
        let mut own = self.taken.split_off(self.statement_start);
        own.retain(|(lock, _)| self.holds(lock));
        self.taken.append(&mut own);
        held
    }

    /// The data for which the statement has its turn.
    pub fn turn(&self) -> Option<ContentionKey> {
        self.turn.as_ref().map(QueuePermit::of)
    }

    /// Replaces the turn, which passes the previous one on.
    pub fn set_turn(&mut self, turn: Option<QueuePermit>) {
        self.turn = turn;
    }

    /// Forgets all locks. Returns whether the manager has to be told.
    pub fn clear(&mut self) -> bool {
        self.turn = None;
        let has_asked = self.has_asked;
        if has_asked {
            *self = HeldLocks {
                last_request: self.last_request,
                ..HeldLocks::default()
            };
        }
        has_asked
    }
}
