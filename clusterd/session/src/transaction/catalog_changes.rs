//! The changes that a transaction makes to the catalog, and the catalog version that it depends on.

use super::Transaction;
use super::history::Steps;
use crate::adapter::read_point::ReadPoint;
use repr::GlobalId;
use state::command::CatalogOp;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Transaction {
    pub fn catalog_ops(&self) -> &[CatalogOp] {
        &self.catalog_ops
    }

    pub fn add_catalog_ops(&mut self, ops: Vec<CatalogOp>) {
        self.catalog_ops.extend(ops);
    }

    pub fn take_catalog_ops(&mut self) -> Vec<CatalogOp> {
        std::mem::take(&mut self.catalog_ops)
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

    /// Notes that all statements have been planned again at this version of the catalog.
    pub fn note_planned_again(&mut self, version: u64, history: Steps) {
        (self.planned_at, self.history) = (Some(version), history);
    }

    /// Whether a block can go on after it has been planned again. Savepoints, loads and deferred
    /// checks would still refer to the earlier catalog.
    pub fn can_change_catalog(&self) -> bool {
        self.is_block()
            && self.may_write()
            && self.history.is_complete()
            && !self.savepoints.are_open()
            && !self.has_loads()
            && !self.references.has_deferrals()
    }

    /// Moves to the read point for whose catalog all statements have just been planned again.
    pub fn continue_at(&mut self, point: ReadPoint) {
        (self.read_point, self.has_moved) = (Some(point), true);
        (self.planned_at, self.has_older_catalog) = (None, false);
        self.history.end_statement(self.catalog_ops.len());
    }

    /// Whether the commit checks the version of the whole catalog.
    pub fn depends_on_catalog(&self) -> bool {
        self.reads.has_catalog() && !self.read_committed || !self.catalog_ops.is_empty()
    }

    /// The catalog version that must be unchanged at commit.
    pub fn catalog_version(&self) -> u64 {
        let read_at = self.read_point.as_ref().map(|p| p.state.catalog().version);
        self.planned_at.or(read_at).unwrap_or_default()
    }

    /// Discards the writes to tables that this transaction has dropped, and the numbers of its
    /// sequences. S applies DDL before writes, and would not find these tables. It still checks
    /// that they existed and were unchanged.
    pub fn forget_dropped(&mut self) {
        if let Some(scratch) = &self.scratch {
            self.sequences.forget_dropped(scratch.catalog());
            self.writes
                .retain(|shard, _| scratch.shard(*shard).is_some());
        }
    }
}
