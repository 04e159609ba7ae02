//! The bookkeeping with which a [`crate::Attempt`] takes back its additions to a transaction.
//!
//! An attempt only adds to the transaction, so it remembers where its additions begin. Nothing here
//! costs more in a long transaction.

use crate::adapter::read_point::ReadPoint;
use crate::settings::{SavedSettings, Settings};
use crate::transaction::Transaction;
use crate::transaction::claims::Claim;
use crate::transaction::reads::{ReadScope, UncheckedRead};
use crate::transaction::savepoint::INTERNAL_SAVEPOINT;
use crate::transaction::writes::WritesMark;
use state::State;
use state::command::Check;
use std::sync::Arc;

/// The transaction before the running attempt.
pub(crate) struct AttemptStart {
    reads: ReadScope,
    claims: usize,
    key_uses: usize,
    notifications: usize,
    /// `None` unless the attempt may be discarded after it has written.
    writes: Option<WritesBefore>,
    /// `None` unless its plan has called routines.
    calls: Option<BeforeCalls>,
}

/// Routines may run any statement, so only a savepoint can undo them.
struct BeforeCalls {
    savepoint: u64,
    were_rolled_back: bool,
    lasting_effects: u64,
}

struct WritesBefore {
    scratch: Option<Arc<State>>,
    mark: WritesMark,
}

impl AttemptStart {
    pub(crate) fn protects_writes(&self) -> bool {
        self.writes.is_some()
    }

    pub(crate) fn effects_before_calls(&self) -> Option<u64> {
        self.calls.as_ref().map(|calls| calls.lasting_effects)
    }
}

impl Transaction {
    pub(crate) fn begin_attempt(&mut self) -> AttemptStart {
        AttemptStart {
            reads: self.reads.open_scope(),
            claims: self.writes.claims().len(),
            key_uses: self.references.use_count(),
            notifications: self.notifications.count(),
            writes: None,
            calls: None,
        }
    }

    pub(crate) fn protect_writes(&self, start: &mut AttemptStart) {
        start.writes.get_or_insert_with(|| WritesBefore {
            scratch: self.snapshot.scratch().cloned(),
            mark: self.writes.mark(),
        });
    }

    pub(crate) fn protect_calls(
        &mut self,
        start: &mut AttemptStart,
        settings: &Settings,
        lasting_effects: u64,
    ) {
        start.calls.get_or_insert_with(|| BeforeCalls {
            were_rolled_back: self.savepoints.were_rolled_back(),
            savepoint: self.set_savepoint(INTERNAL_SAVEPOINT, settings.save()),
            lasting_effects,
        });
    }

    pub(crate) fn keep_reads_of_call(&mut self, scope: ReadScope, start: Option<&AttemptStart>) {
        let reads = self.reads.close_scope(scope);
        if !fault_injection::Bug::CallForgetsReads.is_active() {
            self.reads.add_to(start.map(|start| &start.reads), reads);
        }
    }

    /// Undoes the routines that the attempt has called. Returns the number and the settings of their
    /// savepoint.
    pub(crate) fn discard_calls(&mut self, start: &AttemptStart) -> Option<(u64, SavedSettings)> {
        let calls = start.calls.as_ref()?;
        let at = self.savepoints.position(calls.savepoint);
        let restored = self.undo(at);
        self.forget_savepoint(at, calls.were_rolled_back);
        Some(restored)
    }

    fn keep_calls(&mut self, start: &AttemptStart) {
        self.current.thaw();
        if let Some(calls) = &start.calls {
            self.release(self.savepoints.position(calls.savepoint));
        }
    }

    pub(crate) fn claims_since(&self, start: &AttemptStart) -> &[Claim] {
        self.writes.claims().get(start.claims..).unwrap_or_default()
    }

    pub(crate) fn checks_since(
        &self,
        start: &AttemptStart,
        point: &ReadPoint,
    ) -> impl Iterator<Item = Check> {
        self.reads.scope_checks(&start.reads, point)
    }

    pub(crate) fn forget_claims_since(&mut self, start: &AttemptStart) {
        self.writes.truncate_claims(start.claims);
    }

    pub(crate) fn keep_attempt(&mut self, start: AttemptStart) {
        self.keep_calls(&start);
        let reads = self.reads.close_scope(start.reads);
        self.reads.add(reads);
    }

    pub(crate) fn keep_attempt_without_rows(&mut self, start: AttemptStart, why: UncheckedRead) {
        self.keep_calls(&start);
        self.reads.close_without_rows(start.reads, why);
    }

    pub(crate) fn discard_attempt(&mut self, start: AttemptStart) {
        let AttemptStart {
            reads,
            claims,
            key_uses,
            notifications,
            writes,
            calls: _,
        } = start;
        drop(self.reads.close_scope(reads));
        // A cancel may have ended the attempt between two parts of a WITH statement.
        self.current.end_parts();
        drop((
            self.current.take_events(),
            self.current.end_writing_by_row(),
        ));
        self.current.thaw();
        self.writes.truncate_claims(claims);
        self.references.forget_uses(key_uses);
        self.notifications.truncate(notifications);
        if let Some(WritesBefore { scratch, mark }) = writes {
            self.writes.return_to(mark);
            self.snapshot.restore_scratch(scratch);
        }
    }
}
