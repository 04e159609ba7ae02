//! What a session knows of its write locks. ENV's leader has the locks themselves.

use protocol::write_locks::LockReport;
use state::lock::{LockObject, WriteLock, WriteMode};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct OwnWriteLocks {
    /// What it need not ask for again. After a failover it may have lost them.
    held: BTreeMap<LockObject, WriteMode>,
    /// The locks that the running statement has taken.
    new: Vec<LockObject>,
    /// Those of them that its current attempt has not needed so far.
    unused: BTreeSet<LockObject>,
    /// What the statement has to wait for before its next attempt.
    pub wanted: Vec<WriteLock>,
    /// The number of the session's last request.
    pub request: u64,
    /// The leader has to be told when the transaction ends.
    pub asked: bool,
    /// A request may still wait although its statement has ended.
    pub waits: bool,
    /// The statement has got locks after its read point was chosen.
    pub are_newer: bool,
    /// The statement has been attempted before.
    pub is_rerun: bool,
    /// For a statement that reads `pg_locks`.
    pub report: LockReport,
}

impl OwnWriteLocks {
    pub fn count(&self) -> usize {
        self.held.len()
    }

    /// Called before the first attempt at a statement.
    pub fn begin_statement(&mut self) {
        self.new.clear();
        self.unused.clear();
        (self.are_newer, self.is_rerun) = (false, false);
    }

    /// Called before another attempt.
    pub fn use_again(&mut self) {
        self.unused.extend(&self.new);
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

    pub fn add(&mut self, locks: &[WriteLock]) {
        for &WriteLock { object, mode } in locks {
            self.unused.remove(&object);
            let held = self.held.entry(object).or_insert_with(|| {
                self.new.push(object);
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
