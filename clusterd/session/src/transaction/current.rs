//! The part of a transaction's state that concerns only the statement that is running.

use super::copied_keys::CopiedKeys;
use super::events::TableEvents;
use super::pending::Pending;
use catalog::Item;
use planner::statement::{NEW_ROWS, OLD_ROWS};
use repr::{Diff, GlobalId, Row};
use state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Default)]
pub struct CurrentStatement {
    /// Whether the statement writes. Then its reads must be recorded even in autocommit mode.
    is_writing: bool,
    /// Whether this is a single statement that runs again if its commit is refused.
    is_retried: bool,
    is_behind: bool,
    is_speculative: bool,
    queued: Queued,
    /// See [`planner::statement::is_session_relation`].
    computed_rows: BTreeMap<GlobalId, Arc<Vec<(Row, Diff)>>>,
    /// The changes of a WITH statement. None of its parts sees them.
    pending: Option<Pending>,
    /// Set if the statement writes row by row: its new rows whose DEFERRABLE keys wait for its end, each with its table.
    unchecked_rows: Option<Vec<(GlobalId, Row)>>,
    /// The origin of the keys that a COPY FROM is writing, for error messages.
    copied: Option<CopiedKeys>,
    /// Whether the statement does nothing but call routines, so that they need not be pinned.
    only_calls: bool,
    /// The state that the statement's queries read, if routines may have written since it began.
    frozen: Option<Frozen>,
    /// For the AFTER triggers, in the order in which the statement has reached their tables.
    events: Vec<TableEvents>,
    /// The relations that the statement uses while it calls routines.
    used: Vec<GlobalId>,
    /// The same for the statements that have called its routine.
    used_by_callers: Vec<GlobalId>,
}

/// A scratch state; `None` if the transaction had none yet.
pub(super) type Frozen = Option<Arc<State>>;

/// Whether an autocommit statement has waited in a queue before this attempt, and for what.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Queued {
    #[default]
    No,
    /// The statement has its turn: others that would change the same data wait.
    Alone,
    /// The statement has its turn within a round. `shared`: earlier statements of the round have
    /// written, or later ones will read what this one writes.
    InRound { shared: bool },
}

impl CurrentStatement {
    /// For a statement of a routine that this one calls. It sees the transition tables of its trigger.
    pub(crate) fn for_nested(&self, is_stable: bool) -> CurrentStatement {
        let transition = [OLD_ROWS, NEW_ROWS].into_iter();
        let transition =
            transition.filter_map(|id| Some((id, Arc::clone(self.computed_rows(id)?))));
        CurrentStatement {
            frozen: self.frozen.clone().filter(|_| is_stable),
            computed_rows: transition.collect(),
            used_by_callers: [&self.used_by_callers[..], &self.used].concat(),
            ..CurrentStatement::default()
        }
    }

    /// The relations that its routines must not alter, truncate or drop.
    pub fn used_mut(&mut self) -> &mut Vec<GlobalId> {
        &mut self.used
    }

    pub fn is_used_by_caller(&self, relation: GlobalId) -> bool {
        self.used_by_callers.contains(&relation)
    }

    pub fn events_of(&mut self, table: &Arc<Item>) -> &mut TableEvents {
        let at = self
            .events
            .iter()
            .position(|of| of.table.id == table.id)
            .unwrap_or_else(|| {
                self.events.push(TableEvents::new(Arc::clone(table)));
                self.events.len() - 1
            });
        &mut self.events[at]
    }

    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub fn take_events(&mut self) -> Vec<TableEvents> {
        std::mem::take(&mut self.events)
    }

    /// From now on, DEFERRABLE keys are checked at the end of the statement instead of with each write.
    pub fn begin_writing_by_row(&mut self) {
        self.unchecked_rows.get_or_insert_default();
    }

    pub fn writes_by_row(&self) -> bool {
        self.unchecked_rows.is_some()
    }

    pub fn note_unchecked_rows(&mut self, table: GlobalId, updates: &[(Row, Diff)]) {
        let added = updates.iter().filter(|(_, diff)| *diff > 0);
        (self.unchecked_rows.get_or_insert_default())
            .extend(added.map(|(row, _)| (table, row.clone())));
    }

    pub fn end_writing_by_row(&mut self) -> Vec<(GlobalId, Row)> {
        self.unchecked_rows.take().unwrap_or_default()
    }

    pub fn only_calls(&self) -> bool {
        self.only_calls
    }

    pub fn set_only_calls(&mut self, only_calls: bool) {
        self.only_calls = only_calls;
    }

    pub(super) fn frozen(&self) -> Option<&Frozen> {
        self.frozen.as_ref()
    }

    pub(super) fn freeze(&mut self, scratch: Option<&Arc<State>>) {
        self.frozen.get_or_insert_with(|| scratch.cloned());
    }

    /// Whether the statement's plan has called routines, which may have changed anything.
    pub fn has_called(&self) -> bool {
        self.frozen.is_some()
    }

    pub(super) fn thaw(&mut self) {
        self.frozen = None;
    }

    pub fn is_writing(&self) -> bool {
        self.is_writing
    }

    /// Makes the running statement record its reads, also in autocommit mode.
    pub fn begin_writing(&mut self) {
        self.is_writing = true;
    }

    pub fn is_retried(&self) -> bool {
        self.is_retried
    }

    /// Notes that the statement runs again if its commit is refused.
    pub fn allow_retry(&mut self) {
        self.is_retried = true;
    }

    /// Whether the statement's answer has to be validated. Then its reads are recorded at every
    /// isolation level, and also those behind an error that ends the transaction.
    pub fn is_speculative(&self) -> bool {
        self.is_speculative
    }

    pub fn set_speculative(&mut self, is_speculative: bool) {
        self.is_speculative = is_speculative;
    }

    pub fn queued(&self) -> Queued {
        self.queued
    }

    pub fn set_queued(&mut self, queued: Queued) {
        self.queued = queued;
    }

    pub fn is_in_round(&self) -> bool {
        matches!(self.queued, Queued::InRound { .. })
    }

    /// Whether the last attempt failed because this node's state was too old.
    pub fn is_behind(&self) -> bool {
        self.is_behind
    }

    pub fn set_behind(&mut self, is_behind: bool) {
        self.is_behind = is_behind;
    }

    /// The rows of a relation that the running statement has computed.
    pub fn computed_rows(&self, relation: GlobalId) -> Option<&Arc<Vec<(Row, Diff)>>> {
        self.computed_rows.get(&relation)
    }

    pub fn set_computed_rows(&mut self, relation: GlobalId, rows: Vec<(Row, Diff)>) {
        self.computed_rows.insert(relation, Arc::new(rows));
    }

    pub fn share_computed_rows(&mut self, relation: GlobalId, rows: Arc<Vec<(Row, Diff)>>) {
        self.computed_rows.insert(relation, rows);
    }

    pub fn forget_computed_rows(&mut self, relation: GlobalId) {
        self.computed_rows.remove(&relation);
    }

    /// Holds back all writes until [`CurrentStatement::end_parts`], so that the parts of a WITH
    /// statement do not see each other's changes.
    pub fn begin_parts(&mut self) {
        self.pending = Some(Pending::default());
    }

    pub fn end_parts(&mut self) {
        (self.computed_rows).retain(|id, _| [OLD_ROWS, NEW_ROWS].contains(id));
        self.pending = None;
    }

    pub fn pending(&self) -> Option<&Pending> {
        self.pending.as_ref()
    }

    pub fn pending_mut(&mut self) -> Option<&mut Pending> {
        self.pending.as_mut()
    }

    pub fn copied(&self) -> Option<&CopiedKeys> {
        self.copied.as_ref()
    }

    pub fn set_copied(&mut self, keys: Option<CopiedKeys>) {
        self.copied = keys;
    }
}
