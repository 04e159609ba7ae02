//! A session's record of its locks in the log: advisory locks, and those of locking clauses.

use catalog::lock_mode::RowLockMode;
use plan::scalar::sequence_calls::SequenceCall;
use state::lock::{LockObject, LockRequest, LockScope, Unlock};
use std::collections::BTreeMap;

/// An advisory lock that does not end with a transaction.
pub type SessionLock = (LockObject, RowLockMode);

#[derive(Default)]
pub struct DurableLocks {
    /// How often the session has taken each lock.
    counts: BTreeMap<SessionLock, u64>,
    since: Option<u64>,
    /// The session has locks that end with the transaction.
    in_transaction: bool,
    asked_in_transaction: bool,
    /// A lock that the session has asked for, until it knows the answer.
    asked: Option<SessionLock>,
    /// A request may still wait in the log although the statement has ended.
    waits: bool,
    are_newer: bool,
    /// The answers that the running statement has got. Another attempt gets the same ones.
    answers: Vec<(SequenceCall, Option<i64>)>,
    used: usize,
    /// Answers of earlier attempts for which another one had no use.
    void: Vec<(SequenceCall, Option<i64>)>,
}

impl DurableLocks {
    /// Called before the first attempt at a statement.
    pub fn begin_statement(&mut self) {
        self.answers.clear();
        self.void.clear();
        (self.used, self.are_newer) = (0, false);
    }

    /// The log index since which the session has had locks without interruption; `None` if it has
    /// none.
    pub fn since(&self) -> Option<u64> {
        self.since
    }

    /// Whether the statement has got locks after its read point was chosen.
    pub fn are_newer(&self) -> bool {
        self.are_newer
    }

    pub fn note_granted(&mut self) {
        self.are_newer = true;
    }

    /// The read point has moved past all grants.
    pub fn note_advance(&mut self) {
        self.are_newer = false;
    }

    /// Whether the log has to be told when the transaction ends.
    pub fn asked_in_transaction(&self) -> bool {
        self.asked_in_transaction
    }

    /// Called before a request is proposed. From here on the session may have its locks.
    pub fn begin_request(&mut self, request: &LockRequest) {
        match request.scope {
            LockScope::Transaction => self.asked_in_transaction = true,
            LockScope::Session => {
                let target = request.choices.iter().flatten().next();
                self.asked = target.map(|target| (target.object, target.mode));
            }
        }
    }

    pub fn has_asked_for(&self, lock: SessionLock) -> bool {
        self.asked == Some(lock)
    }

    pub fn note_refused(&mut self) {
        self.asked = None;
    }

    pub fn note_waiting(&mut self) {
        self.waits = true;
    }

    /// Takes over the log's view of the session, whose request waits no longer. Returns false if
    /// the log has ended locks that the client relies on.
    #[must_use]
    pub fn follow_log(&mut self, since: Option<u64>, in_transaction: bool) -> bool {
        self.waits = false;
        if since.is_none() && self.since.is_some() && !self.counts.is_empty() {
            return false;
        }
        (self.since, self.in_transaction) = (since, in_transaction);
        true
    }

    pub fn session_locks(&self) -> &BTreeMap<SessionLock, u64> {
        &self.counts
    }

    pub fn add_session_lock(&mut self, lock: SessionLock) {
        self.asked = None;
        *self.counts.entry(lock).or_default() += 1;
    }

    /// Returns how often the session still holds the lock; `None` if it did not hold it.
    pub fn remove_session_lock(&mut self, lock: SessionLock) -> Option<u64> {
        let left = self.counts.remove(&lock)? - 1;
        self.counts.extend((left > 0).then_some((lock, left)));
        Some(left)
    }

    /// Returns whether the session held any.
    pub fn clear_session_locks(&mut self) -> bool {
        !std::mem::take(&mut self.counts).is_empty()
    }

    /// The releases that the log still needs: of requests of failed statements, and of an ended
    /// transaction.
    pub fn owed_releases(&self, transaction_has_ended: bool) -> Vec<Unlock> {
        let owed = [
            self.waits.then_some(Unlock::Request),
            (self.asked_in_transaction && transaction_has_ended).then_some(Unlock::Transaction),
            self.asked.map(|(object, mode)| Unlock::One(object, mode)),
        ];
        owed.into_iter().flatten().collect()
    }

    /// Called when the log has committed a release.
    pub fn note_released(&mut self, released: &Unlock) {
        match released {
            Unlock::Request => self.waits = false,
            Unlock::Transaction => {
                (self.in_transaction, self.asked_in_transaction) = (false, false)
            }
            Unlock::One(object, mode) => _ = self.asked.take_if(|asked| *asked == (*object, *mode)),
            Unlock::Session | Unlock::Some(_) => {}
        }
        if self.counts.is_empty() && !self.in_transaction {
            self.since = None;
        }
    }

    /// Called before another attempt.
    pub fn use_again(&mut self) {
        self.used = 0;
    }

    /// The answer that an earlier attempt has got at this place.
    pub fn answered(&mut self, call: &SequenceCall) -> Option<Option<i64>> {
        let (known, answer) = self.answers.get(self.used)?;
        if known != call {
            // The rows are others now.
            self.void.extend(self.answers.drain(self.used..));
            return None;
        }
        self.used += 1;
        Some(*answer)
    }

    pub fn remember(&mut self, call: SequenceCall, answer: Option<i64>) {
        self.answers.push((call, answer));
        self.used = self.answers.len();
    }

    /// Whether an attempt at the statement has got answers for which the last one had no use.
    pub fn has_void(&self) -> bool {
        !self.void.is_empty() || self.used < self.answers.len()
    }

    /// Takes the answers that the last attempt has not used. Called when the statement has ended.
    pub fn take_void(&mut self) -> Vec<(SequenceCall, Option<i64>)> {
        let mut void = std::mem::take(&mut self.void);
        void.extend(self.answers.drain(self.used.min(self.answers.len())..));
        void
    }

    /// Whether the session has any lock, or may have one.
    pub fn any(&self) -> bool {
        self.since.is_some() || self.asked_in_transaction || self.asked.is_some()
    }
}
