//! One attempt at a statement or a commit, with the parts of the session that it works on.
//!
//! An attempt that is dropped leaves nothing in its transaction, so a statement can run again after
//! it has waited for a lock. [`Attempt::keep`] makes its reads and writes final. An attempt cannot
//! reach the portals of its session, and cannot end a block.

use crate::activity::Activity;
use crate::adapter::Adapter;
use crate::adapter::notification_hub::Inbox;
use crate::adapter::read_point::ReadPoint;
use crate::adapter::temp_files::TempSpace;
use crate::context::Context;
use crate::locks::durable::DurableLocks;
use crate::locks::held::HeldLocks;
use crate::messages::Messages;
use crate::monitoring::reports::Reports;
use crate::numbers::SessionNumbers;
use crate::registry::{CancelHandle, RunningGuard, SessionKey};
use crate::request::Request;
use crate::routines::CallStack;
use crate::running::RunningStatement;
use crate::settings::SavedSettings;
use crate::statement::compiled::CachedMfp;
use crate::statement::control::ControlPlans;
use crate::statement::cursor::Cursors;
use crate::statement::prepared::Statements;
use crate::subject::Subject;
use crate::transaction::attempt::AttemptStart;
use crate::transaction::claims::Claim;
use crate::transaction::reads::{ReadScope, UncheckedRead};
use crate::transaction::references::noted::KeyChanges;
use crate::transaction::{CurrentStatement, Transaction, TransactionBlock};
use crate::{Session, SessionParts};
use plan::Mfp;
use plan::memory::{MemoryAccount, Pool};
use plan::mfp::MfpPlan;
use planner::routine::trigger::FiringMode;
use protocol::locks::LockCommand;
use repr::Timestamp;
use state::command::{Check, Token};
use std::sync::Arc;

/// The public fields are loans from the session, so that a function can pass on several of them at
/// once.
pub struct Attempt<'s> {
    pub adapter: &'s Arc<Adapter>,
    pub cancel: &'s Arc<CancelHandle>,
    pub memory: &'s Arc<Pool>,
    pub context: &'s mut Context,
    pub txn: &'s mut Transaction,
    pub messages: &'s mut Messages,
    parts: &'s mut SessionParts,
    /// Where the attempt's additions to the transaction begin; `None` if there is nothing to take
    /// back.
    start: Option<AttemptStart>,
    /// For a statement of a routine: the state of the calling statement, which gets it back afterwards.
    caller: Option<Box<(CurrentStatement, RunningStatement, KeyChanges)>>,
}

impl Session {
    pub fn attempt(&mut self) -> Attempt<'_> {
        self.adapter.env().group().note_use();
        Attempt {
            adapter: &self.adapter,
            cancel: &self.cancel,
            memory: &self.memory,
            context: &mut self.context,
            txn: &mut self.txn,
            messages: &mut self.messages,
            parts: &mut self.parts,
            start: None,
            caller: None,
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if let Some(start) = self.start.take() {
            if let Some((savepoint, settings)) = self.txn.discard_calls(&start) {
                self.follow_rollback(savepoint, settings);
            }
            self.txn.discard_attempt(start);
        }
        if let Some(caller) = self.caller.take() {
            let noted;
            (*self.txn.current_mut(), self.parts.running, noted) = *caller;
            self.txn.references_mut().restore_noted(noted);
            self.txn.references_mut().leave_nested();
        }
    }
}

impl Attempt<'_> {
    /// Another attempt at the same statement, which is kept or discarded by itself.
    pub fn again(&mut self) -> Attempt<'_> {
        Attempt {
            adapter: self.adapter,
            cancel: self.cancel,
            memory: self.memory,
            context: self.context,
            txn: self.txn,
            messages: self.messages,
            parts: self.parts,
            start: None,
            caller: None,
        }
    }

    /// For a statement of a routine that this statement calls.
    pub fn nested(&mut self) -> Attempt<'_> {
        let running = self.parts.running.for_nested();
        // A statement is planned for the newest catalog, so it needs the tables of that.
        let is_stable = self.parts.calls.is_stable() && self.txn.catalog_changes().ops().is_empty();
        let current = self.txn.current().for_nested(is_stable);
        let caller = (
            std::mem::replace(self.txn.current_mut(), current),
            std::mem::replace(&mut self.parts.running, running),
            self.txn.references_mut().take_noted(),
        );
        self.txn.references_mut().enter_nested();
        let mut nested = self.again();
        nested.caller = Some(Box::new(caller));
        nested
    }

    /// Called before the first attempt at a statement.
    pub fn begin_statement(&mut self) {
        self.parts.running = RunningStatement::default();
        self.parts.numbers.begin_statement();
        self.parts.durable_locks.begin_statement();
        self.parts.held_locks.begin_statement();
    }

    /// Called before another attempt, which uses the numbers and locks of the discarded one again.
    pub fn begin_retry(&mut self) {
        self.parts.running.count_retry();
        self.parts.numbers.use_again();
        self.parts.durable_locks.use_again();
        self.parts.held_locks.begin_retry();
    }

    /// Called before the attempt's plan calls a routine. From here on, all that routines do is taken back
    /// with the attempt, and its queries go on reading the state that there is now.
    pub fn protect_calls(&mut self) {
        let effects = self.parts.calls.lasting_effects();
        self.txn.freeze_statement();
        if let Some(start) = &mut self.start {
            self.txn
                .protect_calls(start, &self.context.settings, effects);
        }
    }

    /// Whether the attempt would leave nothing if it were dropped now, although it has called routines.
    pub fn can_discard_calls(&self) -> bool {
        let effects = self.parts.calls.lasting_effects();
        self.start
            .as_ref()
            .is_some_and(|start| start.effects_before_calls() == Some(effects))
    }

    /// Closes the scope of a routine's reads. They are not those of any query that is running, which
    /// might be repeated or narrowed.
    pub fn keep_reads_of_call(&mut self, scope: ReadScope) {
        self.txn.keep_reads_of_call(scope, self.start.as_ref());
    }

    /// Restores the settings and closes the cursors after a rollback to the savepoint with this number.
    pub fn follow_rollback(&mut self, savepoint: u64, settings: SavedSettings) {
        if self.context.settings.differ_from(&settings) {
            let before = self.context.settings.reported();
            self.context.settings.restore(settings);
            self.report_changes(&before);
        }
        self.parts.cursors.close_since(savepoint);
    }

    /// Ends the transaction block and returns to autocommit mode.
    pub fn end_block(&mut self, committed: bool) {
        self.leave_block(committed);
        self.release_locks();
        self.parts.timer.end();
    }

    /// Called before a client's statement.
    pub fn begin_timed_statement(&mut self) {
        self.parts
            .timer
            .begin_statement(self.adapter.host(), self.cancel, &self.context.settings);
    }

    /// Called after each statement, also of a routine, because it may have written or set a timeout.
    pub fn end_timed_statement(&mut self) {
        if self.txn.status().is_single() {
            return self.parts.timer.end();
        }
        let has_written = self.txn.has_effects()
            || self.parts.held_locks.count() > 0
            || self.parts.durable_locks.asked_in_transaction();
        self.parts.timer.follow(
            self.adapter.host(),
            self.cancel,
            &self.context.settings,
            has_written,
        );
    }

    pub fn subject(&self) -> Option<&Arc<Subject>> {
        self.parts.subject.as_ref()
    }

    /// As [`Attempt::end_block`], but the session keeps its locks.
    pub fn leave_block(&mut self, committed: bool) {
        let before = self.context.settings.reported();
        self.context.settings.end_transaction(committed);
        self.report_changes(&before);
        self.reset_transaction(TransactionBlock::Auto);
        self.parts.cursors.end_block(committed);
    }

    /// From here on, a conflict may make the server run the work of routines again.
    pub fn allow_restart(&mut self, is_allowed: bool) {
        let locks = is_allowed.then(|| self.parts.durable_locks.session_locks().clone());
        self.parts.calls.set_restart_point(locks);
    }

    /// Whether a rollback would undo all that has happened since [`Attempt::allow_restart`].
    pub fn may_restart(&self) -> bool {
        self.parts
            .calls
            .may_restart(self.parts.durable_locks.session_locks())
    }

    pub fn firing_mode(&self) -> FiringMode {
        FiringMode {
            is_replica: self.context.settings.is_replica(),
            as_owner: self.context.is_of_server(),
        }
    }

    pub fn calls(&self) -> &CallStack {
        &self.parts.calls
    }

    pub fn calls_mut(&mut self) -> &mut CallStack {
        &mut self.parts.calls
    }

    /// The CLUSTER in whose share of the log the session writes. `None` if it does not exist.
    pub fn writing_cluster(&self) -> Option<repr::ClusterId> {
        let (state, name) = (
            self.adapter.env().storage().view(),
            self.context.settings.known("cluster"),
        );
        state
            .catalog()
            .cluster_by_name(name)
            .map(|cluster| cluster.id)
    }

    /// From here on, the attempt's reads, claims and notifications are taken back unless it is
    /// kept.
    pub fn begin(&mut self) {
        self.keep();
        self.start = Some(self.txn.begin_attempt());
    }

    /// From here on, updates and loads are taken back, too. This costs a copy of the scratch
    /// state's pointers, which plain inserts avoid. The attempt must be kept before it truncates a
    /// table or changes the catalog.
    pub fn protect_writes(&mut self) {
        let start = self.start.get_or_insert_with(|| self.txn.begin_attempt());
        self.txn.protect_writes(start);
    }

    /// Whether the attempt's writes can be taken back, and are therefore locked before the
    /// statement ends.
    pub fn are_writes_protected(&self) -> bool {
        self.start
            .as_ref()
            .is_some_and(AttemptStart::protects_writes)
    }

    /// Makes the attempt part of the transaction. This also applies if it has failed: the error
    /// tells the client about rows, and a rollback to a savepoint removes only the writes.
    pub fn keep(&mut self) {
        if let Some(start) = self.start.take() {
            self.txn.keep_attempt(start);
        }
    }

    /// As [`Attempt::keep`], for reads of rows that only a validation needs.
    pub fn keep_without_rows(&mut self, why: UncheckedRead) {
        if let Some(start) = self.start.take() {
            self.txn.keep_attempt_without_rows(start, why);
        }
    }

    /// The claims that the attempt has added.
    pub fn claims(&self) -> &[Claim] {
        self.start
            .as_ref()
            .map_or(self.txn.writes().claims(), |start| {
                self.txn.claims_since(start)
            })
    }

    /// Notes that the attempt's claims have their locks.
    pub fn settle_claims(&mut self) {
        match &self.start {
            Some(start) => self.txn.forget_claims_since(start),
            None => drop(self.txn.writes_mut().take_claims()),
        }
    }

    /// The conditions under which the rows that the attempt has read are still as they were at
    /// `point`.
    pub fn checks(&self, point: &ReadPoint) -> impl Iterator<Item = Check> {
        self.start
            .iter()
            .flat_map(move |start| self.txn.checks_since(start, point))
    }

    /// Replaces the transaction by an empty one.
    pub fn reset_transaction(&mut self, block: TransactionBlock) {
        self.start = None;
        if self.txn.status().is_block() {
            self.adapter.leases().close(self.parts.key.number);
            self.parts.numbers.forget_uncommitted();
        }
        self.withdraw_snapshots();
        *self.txn = Transaction::new(block, self.context.settings.read_only_by_default());
        if block != TransactionBlock::Auto {
            self.txn.status_mut().set_started(self.adapter.now());
        }
    }

    pub(crate) fn withdraw_snapshots(&mut self) {
        for id in self.txn.snapshot_mut().take_exported() {
            self.adapter.withdraw_snapshot(id);
        }
    }

    /// Called when a transaction ends.
    pub fn release_locks(&mut self) {
        if self.parts.held_locks.clear() {
            let me = *self.context.session();
            node::env::locks::release(self.adapter.env(), me, LockCommand::ReleaseAll);
        }
    }

    /// Called after settings have changed. `before` has the old values of reported settings.
    pub fn report_changes(&mut self, before: &[(&'static str, String)]) {
        let after = self.context.settings.reported();
        self.messages.report_changes(before, &after);
        self.context.derive();
    }

    /// Makes the commit depend on the sequences whose numbers the statement has drawn.
    pub fn rely_on_numbers(&mut self) {
        self.txn
            .sequences_mut()
            .rely_on(self.parts.numbers.relied_on());
    }

    /// Creates the token for the session's next proposal to the log.
    pub fn next_token(&mut self) -> Token {
        self.parts.token_seq += 1;
        Token {
            session: *self.context.session(),
            seq: self.parts.token_seq,
            base: self.adapter.env().storage().view().applied(),
        }
    }

    /// The number of the session's last token.
    pub fn token_seq(&self) -> u64 {
        self.parts.token_seq
    }

    /// The timestamp of the session's last commit.
    pub fn last_commit(&self) -> Timestamp {
        self.parts.last_commit
    }

    pub fn note_commit(&mut self, ts: Timestamp) {
        self.parts.last_commit = self.parts.last_commit.max(ts);
    }

    pub fn has_inbox(&self) -> bool {
        self.parts.inbox.is_some()
    }

    /// The session's inbox for notifications and grants of locks, which the first call opens.
    pub fn open_inbox(&mut self) -> Arc<Inbox> {
        let (hub, number) = (self.adapter.notification_hub(), self.parts.key.number);
        Arc::clone(self.parts.inbox.get_or_insert_with(|| hub.inbox(number)))
    }

    /// Compiles an MFP. The last one is cached: executions of the same plan without parameters
    /// share it.
    pub fn prepared_block(&mut self, mfp: &Arc<Mfp>) -> Arc<MfpPlan> {
        let derived_at = self.context.derived_at;
        if let Some(last) = &self.parts.last_block
            && last.derived_at == derived_at
            && Arc::ptr_eq(&last.mfp, mfp)
        {
            return Arc::clone(&last.plan);
        }
        let plan = Arc::new(MfpPlan::with_ctx(
            Mfp::clone(mfp),
            self.context.eval.clone(),
        ));
        self.parts.last_block = Some(CachedMfp {
            mfp: Arc::clone(mfp),
            derived_at,
            plan: Arc::clone(&plan),
        });
        plan
    }

    /// Lets a cancel or the last statement's timeout end a wait outside of any statement, such as
    /// that of the commit at the end of a pipeline.
    pub fn mark_running(&self) -> Option<RunningGuard> {
        (!self.cancel.is_running()).then(|| self.cancel.running_until(self.parts.ends_at))
    }

    /// The client's address; empty if it is unknown.
    pub(crate) fn client(&self) -> &str {
        &self.parts.client
    }

    pub fn key(&self) -> &SessionKey {
        &self.parts.key
    }

    pub fn activity(&self) -> &Arc<Activity> {
        &self.parts.activity
    }

    pub fn temp_space(&self) -> &Arc<TempSpace> {
        &self.parts.temp_space
    }

    /// The account for memory that the session keeps between statements.
    pub fn kept(&self) -> &Arc<MemoryAccount> {
        &self.parts.kept
    }

    pub fn request(&self) -> &Request {
        &self.parts.request
    }

    pub fn request_mut(&mut self) -> &mut Request {
        &mut self.parts.request
    }

    pub fn running(&self) -> &RunningStatement {
        &self.parts.running
    }

    pub fn running_mut(&mut self) -> &mut RunningStatement {
        &mut self.parts.running
    }

    pub fn numbers(&self) -> &SessionNumbers {
        &self.parts.numbers
    }

    pub fn numbers_mut(&mut self) -> &mut SessionNumbers {
        &mut self.parts.numbers
    }

    pub fn held_locks(&self) -> &HeldLocks {
        &self.parts.held_locks
    }

    pub fn held_locks_mut(&mut self) -> &mut HeldLocks {
        &mut self.parts.held_locks
    }

    pub fn durable_locks(&self) -> &DurableLocks {
        &self.parts.durable_locks
    }

    pub fn durable_locks_mut(&mut self) -> &mut DurableLocks {
        &mut self.parts.durable_locks
    }

    pub fn reports(&self) -> &Reports {
        &self.parts.reports
    }

    pub fn reports_mut(&mut self) -> &mut Reports {
        &mut self.parts.reports
    }

    pub fn statements(&self) -> &Statements {
        &self.parts.statements
    }

    pub fn statements_mut(&mut self) -> &mut Statements {
        &mut self.parts.statements
    }

    pub fn cursors(&self) -> &Cursors {
        &self.parts.cursors
    }

    pub fn cursors_mut(&mut self) -> &mut Cursors {
        &mut self.parts.cursors
    }

    pub fn controls(&self) -> &ControlPlans {
        &self.parts.controls
    }

    pub fn controls_mut(&mut self) -> &mut ControlPlans {
        &mut self.parts.controls
    }
}
