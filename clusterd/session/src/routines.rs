//! The calls of routines that a session is running, and the plans that it keeps for them.
//! `executor::routine` runs the calls.
//!
//! A call from a plan that has read rows, or will write some, is *pinned*: the caller still depends on
//! its read point. So the statements of the routine cannot wait for a lock and go on at a later one.
//! The caller's whole attempt is discarded instead.

pub mod plans;

use crate::Attempt;
use crate::locks::durable::SessionLock;
use crate::statement::output::Output;
use crate::statement::params::Params;
use crate::statement::prepared::Prepared;
use crate::transaction::failure::Failure;
use host::BoxFuture;
use plan::routine::{Place, Program};
use plans::RoutineCache;
use repr::SqlError;
use repr::error::Result;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type SessionLocks = BTreeMap<SessionLock, u64>;

/// The steps of a routine that only the highest layer can take: a body may contain any statement.
pub trait StatementRunner: Send + Sync {
    /// Runs a statement in the current block.
    fn run<'a>(
        &self,
        attempt: &'a mut Attempt<'_>,
        prepared: &'a Arc<Prepared>,
        params: &'a Params,
    ) -> BoxFuture<'a, Result<Output, Failure>>;

    /// Commits or rolls back the implicit transaction, and begins another one.
    fn end_transaction<'a>(
        &self,
        attempt: &'a mut Attempt<'_>,
        commits: bool,
        chain: bool,
    ) -> BoxFuture<'a, Result<()>>;

    /// Begins the implicit transaction again, after it has had this conflict. `earlier` is the number
    /// of its conflicts before that.
    fn restart<'a>(
        &self,
        attempt: &'a mut Attempt<'_>,
        conflict: SqlError,
        earlier: u32,
    ) -> BoxFuture<'a, Result<()>>;
}

#[derive(Default)]
pub struct CallStack {
    runner: Option<&'static dyn StatementRunner>,
    /// The innermost last.
    calls: Vec<Call>,
    pins: usize,
    /// The number of running calls that may be repeated or left out, and so must not write.
    repeatable_calls: usize,
    /// Whether the client's statement is the only one of its transaction.
    may_commit: bool,
    /// The session's advisory locks at the point from which the work runs again after a conflict.
    /// `None` if it cannot.
    restart_point: Option<SessionLocks>,
    commits: u64,
    /// Counts the steps that a rollback does not undo.
    lasting_effects: u64,
    /// The cursors that routines have opened during the client's statement.
    own_cursors: BTreeSet<String>,
    unnamed_cursors: u64,
    cache: RoutineCache,
}

/// A running call.
pub struct Call {
    pub program: Arc<Program>,
    /// The routine's last request to the session, and its text if it is a statement.
    pub place: Option<Place>,
    pub statement: Option<Arc<str>>,
    pub is_volatile: bool,
    /// Whether its transaction must not end now.
    pub is_atomic: bool,
    pub has_handlers: bool,
}

impl CallStack {
    pub fn set_runner(&mut self, runner: &'static dyn StatementRunner) {
        self.runner = Some(runner);
    }

    pub fn runner(&self) -> Result<&'static dyn StatementRunner> {
        (self.runner).ok_or_else(|| SqlError::internal("this session cannot run routines"))
    }

    pub fn set_may_commit(&mut self, may_commit: bool) {
        self.may_commit = may_commit;
    }

    pub fn depth(&self) -> usize {
        self.calls.len()
    }

    pub fn push(&mut self, call: Call) {
        self.calls.push(call);
    }

    pub fn pop(&mut self) {
        self.calls.pop();
    }

    pub fn innermost(&mut self) -> Option<&mut Call> {
        self.calls.last_mut()
    }

    /// PG_CONTEXT.
    pub fn describe(&self) -> String {
        let lines = self.calls.iter().rev().flat_map(|call| {
            let statement =
                (call.statement.as_ref()).map(|text| format!("SQL statement \"{text}\""));
            statement
                .into_iter()
                .chain(call.place.map(|place| place.describe(&call.program.name)))
        });
        Vec::from_iter(lines).join("\n")
    }

    pub fn is_pinned(&self) -> bool {
        self.pins > 0
    }

    /// Each call of this is followed by one of [`CallStack::unpin`].
    pub fn pin(&mut self, is_repeatable: bool) {
        self.pins += 1;
        self.repeatable_calls += usize::from(is_repeatable);
    }

    pub fn unpin(&mut self, is_repeatable: bool) {
        self.pins -= 1;
        self.repeatable_calls -= usize::from(is_repeatable);
    }

    /// Whether the running routine sees the state with which its caller's statement has begun.
    pub fn is_stable(&self) -> bool {
        self.calls.last().is_some_and(|call| !call.is_volatile)
    }

    pub fn may_write(&self) -> bool {
        self.repeatable_calls == 0 && !self.is_stable()
    }

    /// Whether a handler may catch the error of the next statement.
    pub fn has_handlers(&self) -> bool {
        self.calls.iter().any(|call| call.has_handlers)
    }

    pub fn may_commit(&self) -> bool {
        self.may_commit && self.calls.iter().all(|call| !call.is_atomic)
    }

    /// The number of transactions that routines have ended.
    pub fn commits(&self) -> u64 {
        self.commits
    }

    pub fn note_commit(&mut self) {
        self.commits += 1;
        self.note_lasting_effect();
    }

    pub(crate) fn may_restart(&self, locks: &SessionLocks) -> bool {
        self.restart_point.as_ref() == Some(locks)
    }

    pub(crate) fn set_restart_point(&mut self, locks: Option<SessionLocks>) {
        self.restart_point = locks;
        self.own_cursors.clear();
    }

    pub fn lasting_effects(&self) -> u64 {
        self.lasting_effects
    }

    pub fn note_lasting_effect(&mut self) {
        self.lasting_effects += 1;
        self.restart_point = None;
    }

    /// A name for a cursor whose variable is NULL.
    pub fn next_cursor_name(&mut self) -> String {
        self.unnamed_cursors += 1;
        format!("<unnamed portal {}>", self.unnamed_cursors)
    }

    pub fn note_opened(&mut self, cursor: String) {
        self.own_cursors.insert(cursor);
    }

    /// A rollback closes the cursors that it has opened, but does not move others back.
    pub fn note_moved(&mut self, cursor: Option<&str>, is_closed: bool) {
        let is_own = cursor.is_some_and(|name| match is_closed {
            true => self.own_cursors.remove(name),
            false => self.own_cursors.contains(name),
        });
        if !is_own {
            self.note_lasting_effect();
        }
    }

    pub fn cache(&mut self) -> &mut RoutineCache {
        &mut self.cache
    }
}
