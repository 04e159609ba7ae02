//! The changes that a transaction makes to the catalog, and the catalog version that it depends on.

use super::Transaction;
use super::history::Steps;
use crate::adapter::read_point::ReadPoint;
use repr::GlobalId;
use state::command::CatalogOp;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Default)]
pub struct CatalogChanges {
    ops: Vec<CatalogOp>,
    unreadable: Arc<BTreeSet<GlobalId>>,
    /// The block's statements, with the objects of the catalog that each has used.
    history: Steps,
    replaying: Option<Vec<CatalogOp>>,
    /// The catalog version at which `ops` were planned, if it is not that of the read point.
    planned_at: Option<u64>,
}

impl CatalogChanges {
    pub(super) fn copy_for_retry(&self) -> CatalogChanges {
        CatalogChanges {
            ops: self.ops.clone(),
            unreadable: Arc::clone(&self.unreadable),
            history: self.history.clone(),
            replaying: None,
            planned_at: self.planned_at,
        }
    }

    pub fn ops(&self) -> &[CatalogOp] {
        &self.ops
    }

    pub fn add_ops(&mut self, ops: Vec<CatalogOp>) {
        self.ops.extend(ops);
    }

    pub fn take_ops(&mut self) -> Vec<CatalogOp> {
        std::mem::take(&mut self.ops)
    }

    /// The catalog operations after the first `count`.
    pub fn ops_since(&self, count: usize) -> Vec<CatalogOp> {
        self.ops.get(count..).unwrap_or_default().to_vec()
    }

    /// Keeps only the first `count` operations, after which these objects were unreadable.
    pub(super) fn truncate(&mut self, count: usize, unreadable: Arc<BTreeSet<GlobalId>>) {
        self.ops.truncate(count);
        self.unreadable = unreadable;
    }

    /// Views and indexes that the transaction has created. Their dataflows start at COMMIT.
    pub fn unreadable(&self) -> &Arc<BTreeSet<GlobalId>> {
        &self.unreadable
    }

    pub fn add_unreadable(&mut self, created: impl IntoIterator<Item = GlobalId>) {
        Arc::make_mut(&mut self.unreadable).extend(created);
    }

    pub fn history(&self) -> &Steps {
        &self.history
    }

    pub fn history_mut(&mut self) -> &mut Steps {
        &mut self.history
    }

    /// While a statement is planned again with the newest catalog: the operations of its first run.
    pub fn replaying(&self) -> Option<&[CatalogOp]> {
        self.replaying.as_deref()
    }

    pub fn set_replaying(&mut self, ops: Option<Vec<CatalogOp>>) {
        self.replaying = ops;
    }

    /// Notes the version of the catalog that the transaction leaves, unless it has left one before.
    pub(super) fn note_planned_at(&mut self, version: Option<u64>) {
        self.planned_at = self.planned_at.or(version);
    }

    /// Notes that all statements have been planned again at this version of the catalog.
    pub fn note_planned_again(&mut self, version: u64, history: Steps) {
        (self.planned_at, self.history) = (Some(version), history);
    }
}

impl Transaction {
    /// Whether a block can go on after it has been planned again. Savepoints, loads and deferred
    /// checks would still refer to the earlier catalog.
    pub fn can_change_catalog(&self) -> bool {
        self.status.is_block()
            && self.may_write()
            && self.catalog_changes.history.is_complete()
            && !self.savepoints.are_open()
            && !self.writes.has_loads()
            && !self.references.has_deferrals()
    }

    /// Moves to the read point for whose catalog all statements have just been planned again.
    pub fn continue_at(&mut self, point: ReadPoint) {
        self.snapshot.continue_at(point);
        let changes = &mut self.catalog_changes;
        changes.planned_at = None;
        changes.history.end_statement(changes.ops.len());
    }

    /// Whether the commit checks the version of the whole catalog.
    pub fn depends_on_catalog(&self) -> bool {
        self.reads.has_catalog() && !self.status.is_read_committed()
            || !self.catalog_changes.ops.is_empty()
    }

    /// The catalog version that must be unchanged at commit.
    pub fn catalog_version(&self) -> u64 {
        let read_at = self.snapshot.catalog_version();
        self.catalog_changes
            .planned_at
            .or(read_at)
            .unwrap_or_default()
    }

    /// Discards the writes to tables that this transaction has dropped, and the numbers of its
    /// sequences. S applies DDL before writes, and would not find these tables. It still checks
    /// that they existed and were unchanged.
    pub fn forget_dropped(&mut self) {
        if let Some(scratch) = self.snapshot.scratch() {
            self.sequences.forget_dropped(scratch.catalog());
            self.writes.forget_dropped(scratch);
        }
    }
}
