//! A session's record of its locks in the log: advisory locks, and those of locking clauses.

use catalog::lock_mode::RowLockMode;
use plan::scalar::sequence_calls::SequenceCall;
use state::lock::LockObject;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct DurableLocks {
    /// How often the session has taken each advisory lock that does not end with a transaction.
    pub counts: BTreeMap<(LockObject, RowLockMode), u64>,
    /// Since which log index it has had locks without interruption; `None` if it has none.
    pub since: Option<u64>,
    /// The session has locks that end with the transaction.
    pub in_transaction: bool,
    /// The session may have such locks, or wait for some: ENV has to be told when the transaction ends.
    pub asked_in_transaction: bool,
    /// Another lock that it has asked for, until it knows the answer.
    pub asked: Option<(LockObject, RowLockMode)>,
    /// A request may still wait although the statement has ended.
    pub waits: bool,
    /// The transaction has got locks since its read point was chosen.
    pub is_newer: bool,
    /// This node knows all locks that were taken before the running statement began.
    pub are_known: bool,
    /// Attempts at the running statement that found too few free rows.
    pub misses: u32,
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
        (self.used, self.misses) = (0, 0);
        (self.is_newer, self.are_known) = (false, false);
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

    /// Those answers. Called when the statement has ended.
    pub fn take_void(&mut self) -> Vec<(SequenceCall, Option<i64>)> {
        let mut void = std::mem::take(&mut self.void);
        void.extend(self.answers.drain(self.used.min(self.answers.len())..));
        void
    }

    /// Whether the session has any lock, or may have one.
    pub fn any(&self) -> bool {
        self.since.is_some() || self.asked_in_transaction || self.asked.is_some()
    }

    /// The locks of the transaction have ended.
    pub fn end_transaction(&mut self) {
        (self.in_transaction, self.asked_in_transaction) = (false, false);
        self.forget_since();
    }

    /// Called after locks were given back.
    pub fn forget_since(&mut self) {
        if self.counts.is_empty() && !self.in_transaction {
            self.since = None;
        }
    }
}
