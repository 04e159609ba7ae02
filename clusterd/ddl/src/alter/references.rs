//! Foreign keys from and to a table whose rows are written anew.
//!
//! No state has the new rows before the commit, so they are checked as they pass. Their references
//! to other tables are looked up at once. Their own keys are collected, and after the last row
//! compared with the references from other tables and from the new rows themselves.

use catalog::Catalog;
use catalog::rules::ForeignKey;
use executor::transaction::references::dangling;
use planner::plans::AlterPlan;
use repr::error::Result;
use repr::{GlobalId, Row, RowRef, SqlError, SqlState, Timestamp};
use session::Attempt;
use session::transaction::references::link::{ForeignKeyValue, Link};
use session::transaction::references::{ROWS_PER_CHECK, Side};
use session::transaction::row_access::{CoveredBy, RowAccess};
use session::transaction::{ROW_BYTES, Transaction};
use state::State;
use state::command::CatalogOp;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// The foreign keys that are new, or whose columns get new values.
pub(super) struct ChangedReferences {
    table: GlobalId,
    /// With the table as it will be.
    after: Catalog,
    /// Each with the table that has it.
    keys: Vec<(GlobalId, ForeignKey)>,
}

/// The check of one foreign key.
pub(super) struct ReferenceCheck<'a> {
    table: GlobalId,
    link: Link<'a>,
    /// The tables before the statement.
    state: &'a State,
    ts: Timestamp,
    /// The referenced keys of the new rows.
    present: HashSet<Row>,
    /// Keys of their own table that the new rows refer to.
    wanted: BTreeSet<Row>,
    /// The memory of both.
    pub bytes: usize,
}

impl ChangedReferences {
    pub fn of(plan: &AlterPlan, catalog: &Catalog) -> ChangedReferences {
        let mut after = catalog.clone();
        after
            .items
            .extend(plan.updates.iter().cloned().map(Arc::new));
        let losses = plan.drop.iter().flat_map(|drop| &drop.losses);
        let losses = losses.map(|loss| (loss.table, &loss.rules));
        for (table, rules) in losses.chain(plan.rules.iter().map(|rules| (plan.id, rules))) {
            Arc::make_mut(&mut after.rules).set(table, rules.clone());
        }
        let changes = |columns: &[usize]| plan.retyped.iter().any(|(c, _)| columns.contains(c));
        let is_new = |key: &ForeignKey| plan.references.iter().any(|new| new.id == key.id);
        let own = after.rules.foreign_keys(plan.id);
        let own = own.filter(|key| is_new(key) || changes(&key.columns));
        let incoming = after.rules.references_to(plan.id);
        let incoming = incoming.filter(|(_, key)| changes(&key.referenced));
        let keys = own.map(|key| (plan.id, key)).chain(incoming);
        let mut keys: Vec<_> = keys.map(|(from, key)| (from, key.clone())).collect();
        keys.sort_by_key(|(_, key)| key.id);
        keys.dedup_by_key(|(_, key)| key.id);
        ChangedReferences {
            table: plan.id,
            after,
            keys,
        }
    }

    /// Raises the versions of the other tables. A transaction that has deleted a row there may have
    /// found no old row that refers to it, while a new one does.
    pub fn version_ops(&self) -> impl Iterator<Item = CatalogOp> {
        let items = self
            .other_tables()
            .into_iter()
            .filter_map(|id| self.after.item(id));
        items.cloned().map(CatalogOp::UpdateItem)
    }

    /// Makes the commit depend on the rows of the other tables.
    ///
    /// # Errors
    /// 55006 if checks of old values are deferred to the commit.
    pub fn add_to(&self, txn: &mut Transaction) -> Result<()> {
        for ((_, (_, id)), pending) in txn.references().deferred() {
            if !pending.is_empty() && self.keys.iter().any(|(_, key)| key.id == *id) {
                let name = self.after.item(self.table).map_or("", |item| &item.name);
                let message =
                    format!("cannot ALTER TABLE \"{name}\" because it has pending trigger events");
                return Err(SqlError::new(SqlState::OBJECT_IN_USE, message)
                    .with_hint("First SET CONSTRAINTS ALL IMMEDIATE."));
            }
        }
        let shards = self
            .other_tables()
            .into_iter()
            .filter_map(|id| self.after.item(id)?.shard());
        txn.read_tables(shards);
        Ok(())
    }

    pub fn checks<'a>(
        &'a self,
        state: &'a State,
        ts: Timestamp,
    ) -> Result<Vec<ReferenceCheck<'a>>> {
        let valid = self.keys.iter().filter(|(_, key)| key.is_valid);
        let checks = valid.map(|(from, key)| {
            Ok(ReferenceCheck {
                table: self.table,
                link: Link::new(&self.after, *from, key).ok_or_else(SqlError::conflict)?,
                state,
                ts,
                present: HashSet::new(),
                wanted: BTreeSet::new(),
                bytes: 0,
            })
        });
        checks.collect()
    }

    pub fn other_tables(&self) -> BTreeSet<GlobalId> {
        let tables = self
            .keys
            .iter()
            .flat_map(|(from, key)| [*from, key.references]);
        tables.filter(|id| *id != self.table).collect()
    }
}

impl ReferenceCheck<'_> {
    /// Takes the next new row.
    pub fn push(&mut self, attempt: &Attempt<'_>, row: &Row) -> Result<()> {
        if self.link.parent.id == self.table
            && let Some(key) = self.link.key_of(row)
        {
            self.bytes += key.byte_len() + ROW_BYTES;
            self.present.insert(key);
        }
        if self.link.child.id == self.table
            && let Some(key) = self.referred(row.as_ref())?
        {
            if !self.link.is_to_itself() {
                return self.check_exists(attempt, &key);
            }
            self.bytes += key.byte_len() + ROW_BYTES;
            self.wanted.insert(key);
        }
        Ok(())
    }

    /// After the last new row.
    pub fn finish(&self, attempt: &Attempt<'_>) -> Result<()> {
        if self.link.child.id == self.table {
            return self
                .wanted
                .iter()
                .try_for_each(|key| self.check_exists(attempt, key));
        }
        let shard = self.state.shard(self.link.child_table.shard);
        let mut rows = shard
            .ok_or_else(SqlError::conflict)?
            .read(CoveredBy::TableRead)
            .cursor(self.ts)?;
        for number in 0usize.. {
            if number.is_multiple_of(ROWS_PER_CHECK) {
                attempt.cancel.check()?;
            }
            let Some((row, _)) = rows.next_row()? else {
                break;
            };
            if let Some(key) = self.referred(row)? {
                self.check_exists(attempt, &key)?;
            }
        }
        Ok(())
    }

    fn referred(&self, row: RowRef<'_>) -> Result<Option<Row>> {
        match self.link.referred(row) {
            ForeignKeyValue::Key(key) => Ok(Some(key)),
            ForeignKeyValue::Nothing => Ok(None),
            ForeignKeyValue::Mixed => Err(self.link.mixed()),
        }
    }

    fn check_exists(&self, attempt: &Attempt<'_>, key: &Row) -> Result<()> {
        let exists = if self.link.parent.id == self.table {
            self.present.contains(key)
        } else {
            self.link.exists(self.state, key, self.ts)?
        };
        if exists {
            Ok(())
        } else {
            Err(dangling(attempt.context, &self.link, key, Side::Referenced))
        }
    }
}
