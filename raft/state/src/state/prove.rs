//! Does for a transaction what apply cannot: reads the parts that its checks and writes concern.
//!
//! The content of a table at a time is the same on every node, so any node can prove, however far it
//! lags. Apply covers the time since (`txn::proven`).

use std::borrow::Cow;

use parts::Result;
use repr::{Row, RowRef, ShardId, Timestamp};
use table_engine::shard::Shard;
use table_engine::table::{DerivedRuns, Validation, conform};

use super::State;
use super::txn::ShardWrites;
use crate::command::{CatalogOp, Check, Load, Outcome, Proof, Txn};
use crate::lock::{LockObject, LockTarget};

/// If more rows have changed, the rows of a predicate count as changed, too.
const CHANGED_ROWS_MAX: usize = 1 << 22;

impl State {
    /// Adds or renews the proofs that the transaction needs, and moves its checks past the horizons.
    /// The proof that a load has already is taken as true, and only extended.
    ///
    /// # Errors
    /// If a part cannot be read.
    pub fn prove(&self, txn: &mut Txn) -> Result<()> {
        for check in &mut txn.checks {
            self.advance_check(check)?;
        }
        for op in &mut txn.catalog_ops {
            if let CatalogOp::Lock(request) = op {
                request
                    .choices
                    .iter_mut()
                    .flatten()
                    .try_for_each(|target| self.advance_lock(target))?;
            }
        }
        let has_parts = |id| self.shard(id).is_some_and(|shard| shard.has_parts());
        if txn.staged == 0
            && txn.loads().next().is_none()
            && !txn.writes.iter().any(|write| has_parts(write.shard))
        {
            return Ok(());
        }
        // A transaction that fails here fails in apply, too, or is stale there for lack of a proof.
        let mut state = Cow::Borrowed(self);
        if self.check_schema(txn).is_err()
            || txn.catalog_ops.iter().any(CatalogOp::changes_catalog)
                && state
                    .to_mut()
                    .catalog_ops(&txn.catalog_ops, self.last_ts + 1)
                    .is_err()
        {
            return Ok(());
        }
        let mut proven = vec![];
        for (id, writes) in state.writes_by_shard(txn).unwrap_or_default() {
            if let Some(shard) = state.shard(id).filter(|shard| writes.needs_proof(shard)) {
                proven.extend(state.prove_writes(shard, writes, txn.proof(id))?);
            }
        }
        for (proof, load) in proven {
            if let Some((old, new)) = txn
                .loads_mut()
                .find(|load| load.shard == proof.shard)
                .zip(load)
            {
                *old = new;
            }
            txn.checks
                .retain(|check| !matches!(check, Check::Proven(old) if old.shard == proof.shard));
            txn.checks.push(Check::Proven(Box::new(proof)));
        }
        Ok(())
    }

    /// Also returns the load, with the trees that the table has now.
    fn prove_writes(
        &self,
        shard: &Shard,
        writes: ShardWrites<'_>,
        earlier: Option<&Proof>,
    ) -> Result<Option<(Proof, Option<Load>)>> {
        let emptied = writes.truncates().then(|| shard.without_rows());
        let (table, mut load) = (emptied.as_ref().unwrap_or(shard), writes.load.cloned());
        let Ok((mut own, _)) = writes.into_batches(shard, 0) else {
            return Ok(None);
        };
        if let Some(Load { forest, .. }) = &mut load {
            if !table.forest().accepts(forest) {
                *forest = conform(
                    self.store.get()?,
                    forest,
                    &table.forest().keys(),
                    &DerivedRuns::default(),
                )?;
            }
            own.add_load(forest, 0, &self.store);
        }
        let validation = Validation {
            table,
            writes: &own,
            spaces: self.private.checked_spaces(shard),
        };
        let refusal = match earlier.filter(|proof| load.is_some() && proof.refusal.is_none()) {
            Some(proof)
                if emptied.is_some()
                    || shard.last_write() <= proof.at
                    || shard.created() > self.last_ts =>
            {
                None
            }
            Some(proof) if self.has_history(shard.id, proof.at) => validation.since(proof.at)?,
            Some(_) | None => validation.of_all()?,
        };
        Ok(Some((
            Proof {
                shard: shard.id,
                at: self.last_ts,
                refusal: refusal.map(Outcome::from),
            },
            load,
        )))
    }

    /// # Errors
    /// The outcome of a transaction with this check, if it fails now or a part cannot be read.
    pub fn check(&self, check: &Check) -> std::result::Result<(), Outcome> {
        match self.check_in_memory(check) {
            Err(stale @ Outcome::Stale { .. }) => {
                let mut check = check.clone();
                self.advance_check(&mut check).map_err(|_| stale)?;
                self.check_in_memory(&check)
            }
            checked => checked,
        }
    }

    /// Whether the rows with this key are known to be as they were at `since`.
    pub fn key_is_unchanged(
        &self,
        shard: ShardId,
        space: u32,
        key: &Row,
        since: Timestamp,
    ) -> bool {
        self.check(&Check::KeyUnchanged {
            shard,
            space,
            key: key.clone(),
            since,
        })
        .is_ok()
    }

    /// Whether the row of a lock is as the session has read it.
    pub fn is_as_read(&self, target: &LockTarget) -> bool {
        read_check(target).is_none_or(|check| self.check(&check).is_ok())
    }

    /// The shard, if some of its updates after `since` are only in parts.
    pub(super) fn behind_horizon(&self, id: ShardId, since: Timestamp) -> Option<&Shard> {
        self.shard(id)
            .map(|shard| &**shard)
            .filter(|shard| since < shard.horizon() && self.has_history(id, since))
    }

    /// Replaces a check that needs parts by one for the time from now on, or by one that fails.
    fn advance_check(&self, check: &mut Check) -> Result<()> {
        let (shard, holds) = match check {
            Check::KeyUnchanged {
                shard,
                space,
                key,
                since,
            } => {
                let Some(read) = self.behind_horizon(*shard, *since) else {
                    return Ok(());
                };
                (
                    *shard,
                    has_same_rows(
                        read,
                        *space,
                        key.as_ref(),
                        std::mem::replace(since, self.last_ts),
                    )?,
                )
            }
            Check::RowsUnchanged {
                shard,
                predicates,
                since,
            } => {
                let Some(read) = self.behind_horizon(*shard, *since) else {
                    return Ok(());
                };
                let mut seen = 0;
                let changed =
                    read.table()
                        .any_change(std::mem::replace(since, self.last_ts), |row| {
                            seen += 1;
                            Ok(seen > CHANGED_ROWS_MAX || read.matches(predicates, row))
                        })?;
                (*shard, !changed)
            }
            Check::ColumnsUnchanged {
                shard,
                rows,
                columns,
                since,
            } => {
                let Some(read) = self.behind_horizon(*shard, *since) else {
                    return Ok(());
                };
                let (table, since) = (read.table(), std::mem::replace(since, self.last_ts));
                let changed = table.columns_changed(rows, columns, since, CHANGED_ROWS_MAX)?;
                (*shard, !changed)
            }
            Check::KeyExists { shard, space, key }
            | Check::KeyKept {
                shard, space, key, ..
            } => {
                let Some(read) = self.shard(*shard).filter(|read| read.has_parts()) else {
                    return Ok(());
                };
                let exists = read.table().has_key(*space, key)?;
                *check = Check::KeyKept {
                    shard: *shard,
                    space: *space,
                    key: key.clone(),
                    since: self.last_ts,
                };
                (read.id, exists)
            }
            Check::ShardUnchanged { .. }
            | Check::CatalogUnchanged { .. }
            | Check::SequenceUnchanged { .. }
            | Check::KeyReferenced { .. }
            | Check::KeyRemoved { .. }
            | Check::LocksHeld { .. }
            | Check::RightsUnchanged { .. }
            | Check::SchemaNamed { .. }
            | Check::Locks(_)
            | Check::Proven(_)
            | Check::Loaded(_) => return Ok(()),
        };
        if !holds {
            *check = Check::ShardUnchanged { shard, since: 0 };
        }
        Ok(())
    }

    fn advance_lock(&self, target: &mut LockTarget) -> Result<()> {
        if let (LockObject::Row { shard, space, .. }, Some(read)) =
            (&target.object, &mut target.read)
            && let Some(shard) = self.behind_horizon(*shard, read.since)
        {
            read.since = if has_same_rows(shard, *space, read.key.as_ref(), read.since)? {
                self.last_ts
            } else {
                0
            };
        }
        Ok(())
    }
}

pub(super) fn read_check(target: &LockTarget) -> Option<Check> {
    let (LockObject::Row { shard, space, .. }, Some(read)) = (&target.object, &target.read) else {
        return None;
    };
    Some(Check::KeyUnchanged {
        shard: *shard,
        space: *space,
        key: read.key.clone(),
        since: read.since,
    })
}

/// A transaction takes effect when it commits, so a change that was undone does not matter.
fn has_same_rows(shard: &Shard, space: u32, key: RowRef<'_>, since: Timestamp) -> Result<bool> {
    let rows = |ts| {
        let mut rows = vec![];
        shard
            .table()
            .lookup(space as usize, key, ts, |row, diff| {
                rows.push((row.to_row(), diff))
            })
            .map(|()| rows)
    };
    Ok((space as usize) < shard.key_spaces().len() && rows(since)? == rows(Timestamp::MAX)?)
}
