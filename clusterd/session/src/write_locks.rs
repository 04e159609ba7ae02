//! What a session knows of its write locks. ENV's leader has the locks themselves.

use state::lock::{LockObject, WriteLock, WriteMode};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct OwnWriteLocks {
    /// What it need not ask for again. After a failover it may have lost them.
    held: BTreeMap<LockObject, WriteMode>,
    /// The same in the order in which they were taken, each with the number of savepoints by then.
    taken: Vec<(LockObject, u64)>,
    /// Where those of the running statement begin.
    statement: usize,
    /// Locks to give back, such as those that the statement's current attempt has not needed so far.
    unused: BTreeSet<LockObject>,
    /// What the statement has to wait for before its next attempt.
    pub wanted: Vec<WriteLock>,
    /// The number of the session's last request.
    pub request: u64,
    /// The leader has to be told when the transaction ends.
    pub asked: bool,
    /// The new locks of a request that was not granted. It may still wait after its statement.
    pub unanswered: Option<Vec<LockObject>>,
    /// The statement has got locks after its read point was chosen.
    pub are_newer: bool,
    /// The statement cannot do without its lock on a whole table.
    pub needs_table: bool,
    /// The statement has been attempted before.
    pub is_rerun: bool,
}

impl OwnWriteLocks {
    pub fn count(&self) -> usize {
        self.held.len()
    }

    /// Called before the first attempt at a statement.
    pub fn begin_statement(&mut self) {
        self.statement = self.taken.len();
        self.unused.clear();
        (self.are_newer, self.is_rerun, self.needs_table) = (false, false, false);
    }

    /// Called before another attempt.
    pub fn use_again(&mut self) {
        let new = self.taken.iter().skip(self.statement);
        self.unused.extend(new.map(|(object, _)| object));
        self.is_rerun = true;
    }

    /// Notes that the attempt needs a lock, and returns whether the session has it.
    pub fn needs(&mut self, lock: &WriteLock) -> bool {
        self.unused.remove(&lock.object);
        let table = lock
            .object
            .shard()
            .and_then(|shard| self.held.get(&LockObject::Rows { shard }));
        table == Some(&WriteMode::Exclusive)
            || self
                .held
                .get(&lock.object)
                .is_some_and(|held| held.includes(lock.mode))
    }

    /// Called before a request. If the statement ends meanwhile, it may have got some of the locks.
    pub fn begin_request(&mut self, locks: &[WriteLock]) {
        let new = locks
            .iter()
            .filter(|lock| !self.held.contains_key(&lock.object));
        self.unanswered = Some(new.map(|lock| lock.object).collect());
    }

    /// ROLLBACK TO the savepoint with this number: later locks become unused, unless `keeps`.
    pub fn roll_back(&mut self, savepoint: u64, keeps: impl Fn(&LockObject) -> bool) {
        let first = self.taken.partition_point(|(_, after)| *after < savepoint);
        let undone = self.taken.drain(first..).map(|(object, _)| object);
        self.unused.extend(undone.filter(|object| !keeps(object)));
    }

    pub fn add(&mut self, locks: &[WriteLock], savepoints: u64) {
        for &WriteLock { object, mode } in locks {
            self.unused.remove(&object);
            let held = self.held.entry(object).or_insert_with(|| {
                self.taken.push((object, savepoints));
                mode
            });
            *held = held.join(mode);
        }
        self.are_newer = true;
    }

    /// Removes the locks that only earlier attempts needed, such as those of an old version of a row.
    pub fn take_unused(&mut self) -> Vec<LockObject> {
        let unused = std::mem::take(&mut self.unused).into_iter();
        unused
            .filter(|object| self.held.remove(object).is_some())
            .collect()
    }

    /// Forgets all locks.
    pub fn clear(&mut self) {
        *self = OwnWriteLocks {
            request: self.request,
            ..OwnWriteLocks::default()
        };
    }
}
