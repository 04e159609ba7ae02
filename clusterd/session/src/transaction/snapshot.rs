//! The state that a transaction reads: its read point, and the scratch state with its own changes
//! on top.

use super::{Queued, Transaction};
use crate::adapter::read_point::ReadPoint;
use repr::error::Result;
use repr::{GlobalId, ShardId, SqlError, Timestamp};
use state::{Outcome, State, Txn};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use syntax::ast::SnapshotId;
use table_engine::shard::RebaseError;
use table_engine::shard::Shard;

#[derive(Default)]
pub struct Snapshot {
    /// Set by the first statement that reads.
    read_point: Option<ReadPoint>,
    /// The state at the read point with this transaction's own DDL and writes applied. If present,
    /// its statements read this state.
    scratch: Option<Arc<State>>,
    /// Whether the transaction has left its first read point.
    has_moved: bool,
    has_older_catalog: bool,
    has_unconfirmed_catalog: bool,
    /// The sources for which the transaction has waited under `real_time_recency`.
    recent_sources: BTreeSet<GlobalId>,
    /// Snapshots that other sessions may import until the transaction ends.
    exported: Vec<SnapshotId>,
}

/// The rows that a statement has seen, including the transaction's writes before it.
pub struct PastSnapshot {
    point: ReadPoint,
    state: Arc<State>,
}

impl PastSnapshot {
    pub fn point(&self) -> &ReadPoint {
        &self.point
    }
}

impl fmt::Debug for PastSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the snapshot at {}", self.point.ts)
    }
}

impl Snapshot {
    /// For a transaction that only repeats a query of another one.
    pub fn return_to(&mut self, past: &PastSnapshot) {
        self.read_point = Some(past.point.clone());
        self.scratch = Some(Arc::clone(&past.state));
    }

    pub(super) fn copy_for_retry(&self) -> Snapshot {
        Snapshot {
            read_point: self.read_point.clone(),
            scratch: self.scratch.clone(),
            has_unconfirmed_catalog: self.has_unconfirmed_catalog,
            ..Snapshot::default()
        }
    }

    pub fn read_point(&self) -> Option<&ReadPoint> {
        self.read_point.as_ref()
    }

    pub fn set_read_point(&mut self, point: ReadPoint) {
        self.read_point = Some(point);
    }

    /// An unconfirmed read point becomes confirmed if a confirmed one is no later.
    pub fn confirm_with(&mut self, other: &ReadPoint) {
        if let Some(own) = &mut self.read_point {
            own.confirm_with(other);
        }
    }

    /// Lets go of the read point, whose state keeps the parts of all tables on disk.
    pub fn release_read_point(&mut self) {
        self.read_point = None;
    }

    /// Whether the commit has to show that this node's catalog was current.
    pub fn has_unconfirmed_catalog(&self) -> bool {
        self.has_unconfirmed_catalog
    }

    pub fn set_unconfirmed_catalog(&mut self, is_unconfirmed: bool) {
        self.has_unconfirmed_catalog = is_unconfirmed;
    }

    pub fn note_recent(&mut self, sources: impl IntoIterator<Item = GlobalId>) {
        self.recent_sources.extend(sources);
    }

    pub fn ts(&self) -> Option<Timestamp> {
        self.read_point.as_ref().map(|p| p.ts)
    }

    /// The state that statements of this transaction read, and the timestamp to read it at.
    pub fn view<'a>(&'a self, point: &'a ReadPoint) -> (&'a Arc<State>, Timestamp) {
        match &self.scratch {
            Some(scratch) => (scratch, scratch.last_ts()),
            None => (&point.state, point.ts),
        }
    }

    pub fn scratch(&self) -> Option<&Arc<State>> {
        self.scratch.as_ref()
    }

    pub fn forget_scratch(&mut self) {
        self.scratch = None;
    }

    pub(super) fn restore_scratch(&mut self, scratch: Option<Arc<State>>) {
        self.scratch = scratch;
    }

    /// The scratch state, which begins as the state at `point`.
    pub(super) fn ensure_scratch(&mut self, point: &ReadPoint) -> &mut Arc<State> {
        self.scratch.get_or_insert_with(|| Arc::clone(&point.state))
    }

    pub(super) fn scratch_mut(&mut self) -> Option<&mut State> {
        self.scratch.as_mut().map(Arc::make_mut)
    }

    /// The committed table at the read point.
    pub(super) fn shard_at_point(&self, id: ShardId) -> Option<&Arc<Shard>> {
        self.read_point.as_ref()?.state.shard(id)
    }

    pub(super) fn catalog_version(&self) -> Option<u64> {
        let point = self.read_point.as_ref();
        point.map(|point| point.state.catalog().version)
    }

    /// Moves to a read point on which the scratch state has just been built again.
    pub(super) fn continue_at(&mut self, point: ReadPoint) {
        (self.read_point, self.has_moved) = (Some(point), true);
        self.has_older_catalog = false;
    }

    /// Whether a serializable block has read rows that are newer than its catalog. Then its answers
    /// have to be checked even if it writes nothing.
    pub fn has_older_catalog(&self) -> bool {
        self.has_older_catalog
    }

    /// Called after ROLLBACK TO: the savepoint's scratch state may be that of an earlier read
    /// point.
    pub fn rebase_restored(&mut self) -> Result<()> {
        if self.has_moved
            && let (Some(scratch), Some(point)) = (&mut self.scratch, &self.read_point)
        {
            *scratch = Arc::new(scratch.rebased(&point.state).map_err(|error| match error {
                RebaseError::Conflict => SqlError::conflict(),
                RebaseError::Storage(error) => error,
            })?);
        }
        Ok(())
    }

    pub fn note_exported(&mut self, id: SnapshotId) {
        self.exported.push(id);
    }

    pub(crate) fn take_exported(&mut self) -> Vec<SnapshotId> {
        std::mem::take(&mut self.exported)
    }
}

impl Transaction {
    /// Whether the snapshot has all that was committed upstream of this source before the transaction.
    /// Under READ COMMITTED each statement has to wait again.
    pub fn is_recent(&self, source: GlobalId) -> bool {
        !self.status.is_read_committed() && self.snapshot.recent_sources.contains(&source)
    }

    /// As [`Snapshot::view`], without the writes of the routines that the running statement has called.
    pub fn statement_view<'a>(&'a self, point: &'a ReadPoint) -> (&'a Arc<State>, Timestamp) {
        match self.current.frozen() {
            None => self.snapshot.view(point),
            Some(Some(scratch)) => (scratch, scratch.last_ts()),
            Some(None) => (&point.state, point.ts),
        }
    }

    /// The snapshot of the running statement. Later writes do not change it.
    pub fn keep_snapshot(&self, point: &ReadPoint) -> PastSnapshot {
        PastSnapshot {
            point: point.clone(),
            state: Arc::clone(self.statement_view(point).0),
        }
    }

    pub(crate) fn freeze_statement(&mut self) {
        if !fault_injection::Bug::StatementSeesItsCalls.is_active() {
            self.current.freeze(self.snapshot.scratch());
        }
    }

    /// Applies a step of the transaction to its scratch state. The inner error is a violated
    /// constraint.
    pub fn apply_to_scratch(
        &mut self,
        point: &ReadPoint,
        step: Txn,
    ) -> Result<Result<(), Outcome>> {
        let scratch = self.snapshot.ensure_scratch(point);
        Arc::make_mut(scratch).apply_private(step, self.references.unchecked())
    }

    /// Moves the transaction's own changes to a later read point. The caller has checked its reads.
    /// `keeps_catalog`: the new state has later rows, but still the catalog of the old one.
    pub fn move_to(&mut self, new: ReadPoint, keeps_catalog: bool) -> Result<(), RebaseError> {
        if let Some(scratch) = &mut self.snapshot.scratch {
            let rebase = || scratch.rebased(&new.state);
            let rebased = if self.writes.has_loads() {
                host::block_in_place(rebase)
            } else {
                rebase()
            };
            *scratch = Arc::new(rebased?);
        }
        let old_version = self.snapshot.catalog_version();
        if old_version != Some(new.state.catalog().version)
            && !self.status.is_read_committed()
            && !self.catalog_changes.history().use_nothing()
        {
            // If the block comes to depend on the whole catalog, COMMIT plans its statements again.
            self.catalog_changes.note_planned_at(old_version);
        }
        (self.snapshot.read_point, self.snapshot.has_moved) = (Some(new), true);
        self.snapshot.has_older_catalog |= keeps_catalog && !self.status.is_read_committed();
        Ok(())
    }

    /// Whether the transaction's writes are read before the commit, so that it needs a scratch
    /// state.
    pub fn is_read_back(&self) -> bool {
        self.status.is_block()
            || self.current.queued() == Queued::InRound { shared: true }
            || self.references.read_own_writes()
            || self.writes.has_loads()
    }

    /// Whether any of the shards has data that only this transaction sees, because it has written
    /// to the shard or created it.
    pub fn has_own(&self, shards: &BTreeSet<ShardId>, point: &ReadPoint) -> bool {
        let written = |state: &State, id| state.shard(id).map(|shard| shard.last_write());
        shards.iter().any(|s| {
            let scratch = self.snapshot.scratch.as_ref();
            self.writes.by_shard().contains_key(s)
                || scratch.is_some_and(|own| written(own, *s) != written(&point.state, *s))
        })
    }

    /// The committed table, unless this transaction has created it or changed its definition.
    pub fn committed_shard<'a>(&self, point: &'a ReadPoint, id: ShardId) -> Option<&'a Arc<Shard>> {
        let is_same = |shard: &&Arc<Shard>| {
            self.snapshot
                .view(point)
                .0
                .shard(id)
                .is_some_and(|own| own.is_defined_like(shard))
        };
        point
            .state
            .shard(id)
            .filter(|shard| self.catalog_changes.ops().is_empty() || is_same(shard))
    }
}
