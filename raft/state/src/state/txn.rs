//! Applies one transaction of a batch, completely or not at all.

mod locking;
mod proven;

use super::locks::TableChanges;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fault_injection::Bug;
use repr::{Diff, Feature, Level, RowRef, ShardId, Timestamp};
use table_engine::shard::ROW_OVERHEAD_BYTES;
use table_engine::shard::{BATCH_BYTES_MAX, Batch, Entry, KeyList, Shard, consolidate, row_hash};

use super::apply::Effects;
use super::sessions::Admission;
use super::stage::StagedShard;
use super::{STORED_BYTES_MAX, Signal, State};
use crate::command::{CatalogOp, Check, Load, Outcome, Txn};
use crate::lock::NotLocked;
use catalog::session::Session;
pub(super) use proven::ShardWrites;

/// A table with at most this many updates is truncated row by row. Otherwise many ended batches
/// could pile up, and skipping them would take longer than a few deletions.
const EMPTIED_BY_ROW_MAX: usize = if cfg!(test) { 8 } else { 1024 };

/// With parts, the size of all rows is limited only so that sums cannot overflow.
const COUNTED_BYTES_MAX: u64 = 1 << 60;

/// A larger transaction is split into batches of this many bytes of rows.
const SPLIT_BYTES: usize = if cfg!(test) { 300 } else { BATCH_BYTES_MAX / 3 };

/// A transaction's changes to one shard, checked and ready to commit.
struct Prepared {
    shard: ShardId,
    /// All existing rows are deleted before the batches are added.
    clears: bool,
    batches: Vec<Arc<Batch>>,
    sums: Sums,
    load: Option<Box<Load>>,
}

/// How updates change the totals of a shard.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sums {
    rows: i128,
    bytes: i128,
    content: u64,
}

impl Sums {
    /// The sums for deleting all rows.
    fn clearing(shard: &Shard) -> Sums {
        Sums {
            rows: -i128::from(shard.rows()),
            bytes: -i128::from(shard.bytes),
            content: shard.content().wrapping_neg(),
        }
    }

    fn merge(&mut self, other: Sums) {
        let Sums {
            rows,
            bytes,
            content,
        } = other;
        self.rows += rows;
        self.bytes += bytes;
        self.content = self.content.wrapping_add(content);
    }

    pub(super) fn add(&mut self, shard: ShardId, entries: &[Entry<'_>]) {
        for entry in entries {
            self.rows += i128::from(entry.diff);
            self.bytes += i128::from(entry.diff) * entry.row.byte_len() as i128;
            let content = row_hash(shard, entry.row).wrapping_mul(entry.diff as u64);
            self.content = self.content.wrapping_add(content);
        }
    }
}

/// A transaction's writes to one shard, in order.
#[derive(Default)]
struct Writes<'a> {
    truncate: bool,
    updates: Vec<(RowRef<'a>, Diff)>,
}

impl<'a> Writes<'a> {
    fn add(&mut self, truncate: bool, updates: impl Iterator<Item = (RowRef<'a>, Diff)>) {
        if truncate {
            self.truncate = true;
            self.updates.clear();
        }
        self.updates.extend(updates);
    }

    /// The staged writes, followed by these.
    fn after(self, staged: &'a StagedShard) -> Writes<'a> {
        if self.truncate {
            return self;
        }
        Writes {
            truncate: staged.truncate,
            updates: staged.iter().chain(self.updates).collect(),
        }
    }
}

/// The planted bug `h31`: a table counts as unchanged if no rows were deleted from it.
fn only_grew(shard: &Shard, since: Timestamp) -> bool {
    let updates = shard.updates_after(since);
    updates.iter().all(|(_, _, diff)| *diff > 0)
}

impl State {
    pub(super) fn txn(&mut self, txn: &Txn, ts: Timestamp, effects: &mut Effects) -> Outcome {
        match self.sessions.admit(&txn.token) {
            Admission::New => {}
            Admission::Known(outcome) => return outcome,
            Admission::Expired => return Outcome::TokenExpired,
        }
        let outcome = match self.execute(txn, ts, effects) {
            Ok(()) => Outcome::Committed { ts },
            Err(stale @ Outcome::Stale { .. }) => {
                self.set_fences(txn, ts);
                return stale;
            }
            Err(outcome) => outcome,
        };
        self.stages.drop_session(&txn.token.session);
        self.sessions
            .record(txn.token.session, txn.token.seq, outcome.clone());
        outcome
    }

    pub(super) fn execute(
        &mut self,
        txn: &Txn,
        ts: Timestamp,
        effects: &mut Effects,
    ) -> Result<(), Outcome> {
        self.check_schema(txn)?;
        if !Bug::ReadsUnchecked.is_active() {
            txn.checks
                .iter()
                .try_for_each(|check| self.check_in_memory(check))?;
        }
        if txn.catalog_ops.is_empty() {
            let prepared = self.prepare(txn, ts)?;
            self.check_locked(&txn.token.session, &prepared)?;
            self.commit(txn, prepared, ts, effects);
            return Ok(());
        }
        let before = (
            self.catalog.clone(),
            self.shards.clone(),
            self.holds.clone(),
            self.members.clone(),
            self.stages.clone(),
            self.sequences.clone(),
            self.locks.clone(),
            self.manifest.clone(),
            self.stored_bytes,
        );
        let prepared = self
            .catalog_ops(&txn.catalog_ops, ts)
            .and_then(|()| self.change_locks(txn))
            .and_then(|()| self.prepare(txn, ts));
        let prepared = prepared.and_then(|prepared| {
            self.check_locked(&txn.token.session, &prepared)?;
            Ok(prepared)
        });
        match prepared {
            Ok(prepared) => {
                let notified = txn.catalog_ops.iter().filter_map(|op| match op {
                    CatalogOp::Notify(notification) => Some(Signal::Notified(notification.clone())),
                    _ => None,
                });
                effects.signals.extend(notified);
                let changes = |op: &CatalogOp| op.changes_catalog();
                effects.catalog_changed |= txn.catalog_ops.iter().any(changes);
                self.commit(txn, prepared, ts, effects);
                Ok(())
            }
            Err(outcome) => {
                (
                    self.catalog,
                    self.shards,
                    self.holds,
                    self.members,
                    self.stages,
                    self.sequences,
                    self.locks,
                    self.manifest,
                    self.stored_bytes,
                ) = before;
                Err(outcome)
            }
        }
    }

    pub(super) fn check_schema(&self, txn: &Txn) -> Result<(), Outcome> {
        let same = |(id, version): &(_, u64)| {
            self.catalog
                .item(*id)
                .is_some_and(|item| item.version == *version)
        };
        if txn.schema.iter().all(same) || Bug::WriteIgnoresDefinitions.is_active() {
            Ok(())
        } else {
            Err(Outcome::CatalogMoved)
        }
    }

    /// # Errors
    /// The outcome of a transaction with this check, if it fails now.
    pub(super) fn check_in_memory(&self, check: &Check) -> Result<(), Outcome> {
        match check {
            Check::KeyUnchanged { shard, since, .. }
            | Check::RowsUnchanged { shard, since, .. }
            | Check::ColumnsUnchanged { shard, since, .. }
                if self.behind_horizon(*shard, *since).is_some() =>
            {
                Err(self.stale())
            }
            Check::KeyExists { shard, .. }
                if self.shard(*shard).is_some_and(|read| read.has_parts()) =>
            {
                Err(self.stale())
            }
            Check::KeyKept {
                shard,
                space,
                key,
                since,
            } if self.shard(*shard).is_some_and(|read| read.has_parts()) => {
                if !self.has_history(*shard, *since)
                    || self.behind_horizon(*shard, *since).is_some()
                {
                    return Err(self.stale());
                }
                self.check_shard(*shard, |read| {
                    !read.key_removed(*space as usize, key.as_ref(), *since)
                })
            }
            // Proofs and loads are checked with the writes.
            Check::Proven(_) | Check::Loaded(_) => Ok(()),
            Check::CatalogUnchanged { version } if self.catalog.version == *version => Ok(()),
            Check::RightsUnchanged { version } if self.catalog.grants.changed_at() == *version => {
                Ok(())
            }
            Check::CatalogUnchanged { .. } | Check::RightsUnchanged { .. } => {
                Err(Outcome::CatalogMoved)
            }
            Check::SchemaNamed { schema, name } => {
                let found = self.catalog.schemas.get(schema);
                let has_name = found.is_some_and(|found| found.name == *name);
                has_name.then_some(()).ok_or(Outcome::CatalogMoved)
            }
            Check::SequenceUnchanged { sequence, set_at } => {
                let value = self.sequences.get(sequence);
                if value.is_some_and(|value| value.set_at == *set_at) {
                    Ok(())
                } else {
                    Err(Outcome::SequenceMoved {
                        sequence: *sequence,
                    })
                }
            }
            Check::ShardUnchanged { shard, since } => self.check_shard(*shard, |read| {
                read.last_write() <= *since
                    || Bug::ScanMissesNewRows.is_active() && only_grew(read, *since)
            }),
            Check::KeyUnchanged {
                shard,
                space,
                key,
                since,
            } => self.check_shard(*shard, |read| {
                read.last_write() <= *since
                    || self.has_history(*shard, *since)
                        && !read.key_changed(*space as usize, key.as_ref(), *since)
            }),
            Check::RowsUnchanged {
                shard,
                predicates,
                since,
            } => self.check_shard(*shard, |read| {
                read.last_write() <= *since
                    || self.has_history(*shard, *since) && !read.rows_changed(predicates, *since)
            }),
            Check::ColumnsUnchanged {
                shard,
                rows,
                columns,
                since,
            } => self.check_shard(*shard, |read| {
                read.last_write() <= *since
                    || self.has_history(*shard, *since)
                        && !read.columns_changed(rows, columns, *since)
            }),
            Check::KeyExists { shard, space, key }
            | Check::KeyKept {
                shard, space, key, ..
            } => self.check_shard(*shard, |read| read.has_key(*space, key)),
            Check::Locks(_) => Err(Outcome::NotLocked(NotLocked::Taken)),
            Check::KeyReferenced { .. } | Check::KeyRemoved { .. } => self.check_key_use(check),
            Check::LocksHeld { session, since } => {
                let held = self.locks.since(session) == Some(*since);
                held.then_some(())
                    .ok_or(Outcome::NotLocked(NotLocked::Lost))
            }
        }
    }

    fn check_shard(&self, id: ShardId, holds: impl FnOnce(&Shard) -> bool) -> Result<(), Outcome> {
        let shard = self.shards.get(&id).ok_or(Outcome::CatalogMoved)?;
        holds(shard)
            .then_some(())
            .ok_or(Outcome::Conflict { shard: Some(id) })
    }

    /// Whether the times of a shard's updates after `since` are still known.
    pub(super) fn has_history(&self, id: ShardId, since: Timestamp) -> bool {
        self.since(id).is_some_and(|readable| readable <= since)
    }

    /// Refuses to change rows that other sessions have locked.
    fn check_locked(&self, session: &Session, prepared: &[Prepared]) -> Result<(), Outcome> {
        if !self.locks.have_rows() {
            return Ok(());
        }
        prepared.iter().try_for_each(|part| {
            let updates = part.batches.iter().flat_map(|batch| {
                (0..batch.rows()).map(|row| (batch.row(row), batch.count_at(row, Timestamp::MAX)))
            });
            let count = part.batches.iter().map(|batch| batch.rows()).sum();
            let deletes_many = part.clears
                || part
                    .load
                    .as_ref()
                    .is_some_and(|load| load.forest.has_deletions());
            self.check_row_locks(
                session,
                part.shard,
                TableChanges {
                    deletes_many,
                    count,
                    updates,
                },
            )
        })
    }

    pub(super) fn writes_by_shard<'a>(
        &'a self,
        txn: &'a Txn,
    ) -> Result<Vec<(ShardId, ShardWrites<'a>)>, Outcome> {
        let staged = self.stages.staged(&txn.token, txn.staged)?;
        let mut by_shard: BTreeMap<ShardId, Writes<'_>> = BTreeMap::new();
        for id in staged.iter().flat_map(|staged| staged.shards.keys()) {
            by_shard.insert(*id, Writes::default());
        }
        for load in txn.loads() {
            by_shard.entry(load.shard).or_default();
        }
        for write in &txn.writes {
            let updates = write
                .updates
                .iter()
                .map(|(row, diff)| (row.as_ref(), *diff));
            by_shard
                .entry(write.shard)
                .or_default()
                .add(write.truncate, updates);
        }
        let complete = |(id, writes)| {
            let staged = staged.and_then(|staged| staged.shards.get(&id));
            (
                id,
                ShardWrites {
                    staged,
                    writes,
                    load: txn.loads().find(|load| load.shard == id),
                },
            )
        };
        Ok(by_shard.into_iter().map(complete).collect())
    }

    /// Checks all writes against the current state and builds their batches.
    fn prepare(&self, txn: &Txn, ts: Timestamp) -> Result<Vec<Prepared>, Outcome> {
        let level = self.catalog.level;
        let prepared = self.writes_by_shard(txn)?.into_iter().map(|(id, all)| {
            let shard = self.shards.get(&id).ok_or(Outcome::CatalogMoved)?;
            if self.is_fenced(txn, shard, ts) {
                return Err(self.stale());
            }
            if all.needs_proof(shard) {
                return self.prepare_proven(txn, shard, all, ts);
            }
            let ShardWrites { staged, writes, .. } = all;
            let rules = Checked {
                level,
                deferred: &self.private.deferred,
            };
            match staged {
                None => prepare_shard(shard, writes, ts, rules),
                Some(staged) => match link(shard, staged, &writes, ts, level) {
                    Some(prepared) => Ok(prepared),
                    None => prepare_shard(shard, writes.after(staged), ts, rules),
                },
            }
        });
        let prepared = prepared.collect::<Result<Vec<_>, _>>()?;
        self.check_size(&prepared)?;
        Ok(prepared)
    }

    fn check_size(&self, prepared: &[Prepared]) -> Result<(), Outcome> {
        let grows = |p: &Prepared| p.sums.bytes + p.sums.rows * i128::from(ROW_OVERHEAD_BYTES);
        let growth: i128 = prepared.iter().map(grows).sum();
        let limit_bytes = if !self.catalog.level.has(Feature::Parts) {
            STORED_BYTES_MAX
        } else {
            COUNTED_BYTES_MAX
        };
        if growth > 0 && i128::from(self.stored_bytes) + growth > i128::from(limit_bytes) {
            return Err(Outcome::TooLarge { limit_bytes });
        }
        Ok(())
    }

    fn commit(&mut self, txn: &Txn, prepared: Vec<Prepared>, ts: Timestamp, effects: &mut Effects) {
        // Other sessions that stage updates for these shards are told about this commit. The
        // transaction's own staged chunks are now part of the commit, so they are dropped first.
        self.stages.drop_session(&txn.token.session);
        self.note_key_uses(&txn.checks, ts);
        for part in prepared {
            let Prepared {
                shard: id,
                clears,
                batches,
                sums,
                load,
            } = part;
            let since = self.since(id).expect("the shard was found");
            let shard = Arc::make_mut(self.shards.get_mut(&id).expect("the shard was found"));
            if self.private.written.contains(&id) {
                shard.begin_overlay(txn.writes.iter().any(|w| w.shard == id && w.truncate));
            }
            let before = shard.stored_bytes();
            let (rows, bytes, content) = (
                add(shard.rows(), sums.rows),
                add(shard.bytes, sums.bytes),
                shard.content().wrapping_add(sums.content),
            );
            let mut gone = vec![];
            if clears && (shard.has_left_memory() || load.is_some()) {
                let old = shard.end_generation(ts, &self.store);
                effects
                    .segments
                    .push((id, old.table().content(ts).retracted_at(ts)));
            } else if clears {
                gone = shard.clear(ts);
            }
            shard.set_totals(rows, bytes, content);
            shard.set_last_write(ts);
            if let Some(load) = load {
                let named = shard.add_load(&load.forest, ts, &self.store);
                self.manifest.add(id, &named, &load.holders);
                effects.parts.extend(named);
                let mut loaded = shard.without_rows();
                loaded.add_load(&load.forest, ts, &self.store);
                effects.segments.push((id, loaded.table().content(ts)));
            }
            for batch in &batches {
                shard.push(batch.clone(), since);
            }
            self.stored_bytes = self.stored_bytes - before + shard.stored_bytes();
            self.stages.follow(shard, clears, &batches);
            if !shard.layout().is_plain() {
                effects.layouts.insert(id, shard.layout().clone());
            }
            effects.touched.insert(id);
            let written = gone.into_iter().chain(batches);
            let written = written.filter(|batch| batch.updates() > 0);
            effects.writes.extend(written.map(|batch| (id, batch)));
        }
    }
}

/// Prepares the staged batches and the transaction's other writes, without checking the staged
/// updates again. Returns `None` if they have to be checked.
fn link(
    shard: &Shard,
    staged: &StagedShard,
    writes: &Writes<'_>,
    ts: Timestamp,
    level: Level,
) -> Option<Prepared> {
    let new = writes.updates.iter().map(|(row, _)| row.byte_len() as u64);
    let clears = staged.truncate;
    if writes.truncate
        || !staged.follows()
        || staged.updates.key_spaces() != shard.key_spaces()
        || clears && !may_clear(shard, staged.row_bytes() + new.sum::<u64>(), level)
    {
        return None;
    }
    let mut staged = staged.clone();
    if !writes.updates.is_empty() {
        staged.add(Some(shard), false, writes.updates.iter().copied());
    }
    let (batches, mut sums) = staged.linked(shard, ts)?;
    if clears {
        sums.merge(Sums::clearing(shard));
    }
    Some(Prepared {
        shard: shard.id,
        clears,
        batches,
        sums,
        load: None,
    })
}

/// The caller has checked that the result stays within the limits.
fn add(total: u64, more: i128) -> u64 {
    u64::try_from(i128::from(total) + more).expect("rows are counted exactly")
}

fn invalid(reason: impl Into<String>) -> Outcome {
    Outcome::Invalid {
        reason: reason.into(),
    }
}

/// Whether a table can be truncated and filled with `new_bytes` of rows without reading the rows
/// that it contains. Below feature level 1, the total size of the old and new rows is limited.
fn may_clear(shard: &Shard, new_bytes: u64, level: Level) -> bool {
    level.has(Feature::LargeCommands) || shard.bytes + new_bytes <= BATCH_BYTES_MAX as u64
}

fn clears(shard: &Shard, writes: &Writes<'_>, level: Level) -> bool {
    let updates = || shard.live().iter().map(|batch| batch.updates());
    let new = || writes.updates.iter().map(|(row, _)| row.byte_len() as u64);
    writes.truncate
        && (shard.has_left_memory() || updates().sum::<usize>() > EMPTIED_BY_ROW_MAX)
        && may_clear(shard, new().sum(), level)
}

/// What new rows are checked for.
#[derive(Clone, Copy)]
struct Checked<'a> {
    level: Level,
    /// See [`State::apply_private`].
    deferred: &'a BTreeSet<(ShardId, u32)>,
}

fn prepare_shard(
    shard: &Shard,
    writes: Writes<'_>,
    ts: Timestamp,
    rules: Checked<'_>,
) -> Result<Prepared, Outcome> {
    if !clears(shard, &writes, rules.level) {
        return prepare_rows(shard, &writes, ts, rules);
    }
    let mut prepared = match prepare_rows(&shard.without_rows(), &writes, ts, rules) {
        // Whether the shard is cleared depends on the layout of this node's batches. The reason of
        // a refusal must not depend on it.
        Err(_) if !shard.has_left_memory() => return prepare_rows(shard, &writes, ts, rules),
        prepared => prepared?,
    };
    prepared.clears = true;
    prepared.sums.merge(Sums::clearing(shard));
    Ok(prepared)
}

/// The updates as they are stored, consolidated.
fn checked_entries<'a>(
    shard: &Shard,
    writes: &Writes<'a>,
    ts: Timestamp,
) -> Result<Vec<Entry<'a>>, Outcome> {
    if writes.updates.iter().any(|(row, _)| !shard.accepts(*row)) {
        return Err(invalid(format!(
            "a row of {} has not {} columns",
            shard.id,
            shard.arity()
        )));
    }
    let mut entries: Vec<Entry<'_>> = writes
        .updates
        .iter()
        .map(|(row, diff)| Entry::new(shard.layout().stored(*row), ts, *diff))
        .collect();
    consolidate(&mut entries);
    Ok(entries)
}

fn prepare_rows(
    shard: &Shard,
    writes: &Writes<'_>,
    ts: Timestamp,
    rules: Checked<'_>,
) -> Result<Prepared, Outcome> {
    let mut entries = checked_entries(shard, writes, ts)?;
    if writes.truncate {
        if entries.iter().any(|entry| entry.diff < 0) {
            return Err(Outcome::missing_row(shard.id));
        }
        delete_all(shard, ts, &mut entries);
    } else {
        check_deletes(shard, &entries)?;
    }
    // From feature level 1 on, staged updates may be larger, and a node that restored them from a
    // snapshot may have to check them here.
    if !rules.level.has(Feature::LargeCommands) && bytes_of(&entries) > BATCH_BYTES_MAX {
        return Err(Outcome::TooLarge {
            limit_bytes: BATCH_BYTES_MAX as u64,
        });
    }
    let keys: Vec<KeyList> = shard
        .key_spaces()
        .iter()
        .map(|space| KeyList::of(space, entries.iter().map(|entry| entry.row)))
        .collect();
    for (space, keys) in keys.iter().enumerate() {
        if rules.deferred.contains(&(shard.id, space as u32)) {
            continue;
        }
        if let Some(key) = first_duplicate(shard, space, keys, &entries, |_, _| 0) {
            return Err(Outcome::UniqueViolation {
                shard: shard.id,
                space: space as u32,
                key: key.to_row(),
            });
        }
    }
    let mut sums = Sums::default();
    sums.add(shard.id, &entries);
    let slices = split(&entries);
    let batches = match &slices[..] {
        [all] => vec![Arc::new(Batch::from_entries(all, &keys))],
        slices => slices.iter().map(|part| batch_of(shard, part)).collect(),
    };
    Ok(Prepared {
        shard: shard.id,
        clears: false,
        batches,
        sums,
        load: None,
    })
}

fn bytes_of(entries: &[Entry<'_>]) -> usize {
    entries.iter().map(|entry| entry.row.byte_len()).sum()
}

/// Splits the entries into slices that fit into one batch each.
fn split<'e, 'a>(entries: &'e [Entry<'a>]) -> Vec<&'e [Entry<'a>]> {
    let (mut slices, mut from, mut bytes) = (vec![], 0, 0);
    for (at, entry) in entries.iter().enumerate() {
        bytes += entry.row.byte_len();
        if bytes >= SPLIT_BYTES {
            slices.push(&entries[from..=at]);
            (from, bytes) = (at + 1, 0);
        }
    }
    if from < entries.len() || slices.is_empty() {
        slices.push(&entries[from..]);
    }
    slices
}

fn batch_of(shard: &Shard, entries: &[Entry<'_>]) -> Arc<Batch> {
    let rows = || entries.iter().map(|entry| entry.row);
    let keys = shard
        .key_spaces()
        .iter()
        .map(|space| KeyList::of(space, rows()));
    Arc::new(Batch::from_entries(entries, &keys.collect::<Vec<_>>()))
}

/// Adds a deletion of every existing row.
fn delete_all<'a>(shard: &'a Shard, ts: Timestamp, entries: &mut Vec<Entry<'a>>) {
    for batch in shard.batches() {
        for row in 0..batch.rows() {
            let count = batch.count_at(row, Timestamp::MAX);
            entries.push(Entry::new(batch.row(row), ts, count.wrapping_neg()));
        }
    }
    consolidate(entries);
}

fn check_deletes(shard: &Shard, entries: &[Entry<'_>]) -> Result<(), Outcome> {
    let there = |entry: &Entry<'_>| {
        entry.diff >= 0 || shard.count_row(entry.row) >= entry.diff.saturating_neg()
    };
    if entries.iter().all(there) {
        return Ok(());
    }
    Err(Outcome::missing_row(shard.id))
}

/// Returns the first key, in the order of the entries, that would occur more than once after the
/// transaction. `staged` returns how often the transaction has already added a key.
pub(super) fn first_duplicate<'k>(
    shard: &Shard,
    space: usize,
    keys: &'k KeyList,
    entries: &[Entry<'_>],
    staged: impl Fn(RowRef<'_>, u64) -> Diff,
) -> Option<RowRef<'k>> {
    let mut order: Vec<(u64, usize)> = (0..keys.len())
        .filter_map(|i| Some((keys.hash(i)?, i)))
        .collect();
    order.sort_unstable_by(|a, b| {
        a.0.cmp(&b.0)
            .then_with(|| keys.bytes(a.1).cmp(&keys.bytes(b.1)))
            .then(a.1.cmp(&b.1))
    });
    let mut first: Option<usize> = None;
    for group in order.chunk_by(|a, b| a.0 == b.0 && keys.bytes(a.1) == keys.bytes(b.1)) {
        let (hash, index) = group[0];
        let Some(key) = keys.row(index) else { continue };
        let more: i128 = group
            .iter()
            .map(|(_, i)| i128::from(entries[*i].diff))
            .sum();
        if more <= 0 {
            continue;
        }
        let added = more + i128::from(staged(key, hash));
        if added > 0 && added + stored(shard, space, key, hash) > 1 {
            first = Some(first.map_or(index, |first| first.min(index)));
        }
    }
    first.and_then(|index| keys.row(index))
}

fn stored(shard: &Shard, space: usize, key: RowRef<'_>, hash: u64) -> i128 {
    match shard.rows() {
        0 => 0,
        _ => i128::from(shard.count_key(space, key, hash)),
    }
}
