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
use crate::running::RunningStatement;
use crate::statement::compiled::CachedMfp;
use crate::statement::control::ControlPlans;
use crate::statement::cursor::Cursors;
use crate::statement::prepared::Statements;
use crate::transaction::attempt::AttemptStart;
use crate::transaction::claims::Claim;
use crate::transaction::reads::UncheckedRead;
use crate::transaction::{Transaction, TransactionBlock};
use crate::{Session, SessionParts};
use plan::Mfp;
use plan::memory::{MemoryAccount, Pool};
use plan::mfp::MfpPlan;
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
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if let Some(start) = self.start.take() {
            self.txn.discard_attempt(start);
        }
    }
}

impl Attempt<'_> {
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
