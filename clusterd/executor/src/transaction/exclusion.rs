//! Checks EXCLUDE constraints.
//!
//! A write notes the keys that it adds. At the end of the statement, or at COMMIT if the constraint is deferred,
//! each key is compared with the others of its *group*, which have equal values where the operator is `=`. Usually
//! only its two neighbours in the index have to be read.
//!
//! That check sees the transaction's snapshot. So the commit also depends on the condition that nobody else has
//! added a key to these groups since, at every isolation level. ENV checks it as it does for foreign keys: the
//! transaction counts as one that both refers to the group and removes it, which conflicts with every other such
//! transaction. ENV thus evaluates no expression. A lock on the group lets writers wait instead of failing.

use crate::blocking::block_in_place_if;
use crate::transaction::references::read_rows;
use crate::transaction::rejection::values_text;
use crate::transaction::unapplied::apply_inserts;
use catalog::{Item, ItemKind};
use repr::error::{ConstraintNames, Result};
use repr::{Datum, Diff, GlobalId, Row, ShardId, SqlError, SqlState, Timestamp};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::registry::CancelHandle;
use session::transaction::Transaction;
use session::transaction::claims::{Claim, ClaimTarget};
use session::transaction::exclusion::{
    ExclusionIndex, ExclusionKey, UncheckedExclusions, UncheckedKeys,
};
use session::transaction::reads::Read;
use session::transaction::references::{KEYS_LISTED_MAX, Name, Side, violated};
use session::transaction::row_access::{CoveredBy, RowAccess};
use state::State;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use table_engine::table::{IndexReader, TableIndex};

/// The check of more keys may block its thread.
const INLINE_KEYS_MAX: usize = 100;

/// Notes one chunk of a load. Its keys would fill the memory, so the whole table is checked afterwards.
pub(super) fn note_chunk(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
    table: &Item,
    updates: &[(Row, Diff)],
) -> Result<()> {
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    if updates.iter().any(|(_, diff)| *diff > 0) {
        for index in ExclusionIndex::all_of(&catalog, table.id)? {
            attempt
                .txn
                .references_mut()
                .note_all_exclusion_keys(index.name());
        }
    }
    Ok(())
}

/// Ends a statement: claims the groups of its keys, and checks the keys unless that is deferred.
pub(crate) fn check_noted(attempt: &mut Attempt<'_>, point: &ReadPoint) -> Result<()> {
    if attempt.txn.references().noted_exclusions().is_empty() {
        return Ok(());
    }
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let mut due = UncheckedExclusions::new();
    for (name, unchecked) in attempt.txn.references_mut().take_noted_exclusions() {
        let Some(index) = ExclusionIndex::named(&catalog, name)? else {
            continue;
        };
        claim_groups(attempt, &index, &unchecked, point);
        if attempt.txn.status().is_block()
            && attempt
                .txn
                .references()
                .is_deferred(name.1, index.exclusion.deferral)
        {
            attempt
                .txn
                .references_mut()
                .defer_exclusion(name, unchecked);
        } else {
            due.insert(name, unchecked);
        }
    }
    check(attempt, due, point)
}

/// Checks the deferred keys of these constraints, or of all.
pub(crate) fn check_due(
    attempt: &mut Attempt<'_>,
    constraints: Option<&[GlobalId]>,
    may_be_undone: bool,
    point: &ReadPoint,
) -> Result<()> {
    let due = attempt
        .txn
        .references_mut()
        .take_due_exclusions(constraints, may_be_undone);
    check(attempt, due, point)
}

/// Checks all rows of a table for a constraint that it has in the transaction's own state.
pub fn check_new_constraint(
    attempt: &mut Attempt<'_>,
    name: Name,
    point: &ReadPoint,
) -> Result<()> {
    apply_inserts(attempt, point)?;
    let (state, ts) = attempt.txn.snapshot().view(point);
    let state = Arc::clone(state);
    let Some(reader) = ExclusionReader::open(&state, ts, name, attempt.cancel)? else {
        return Ok(());
    };
    attempt.txn.read(Read::Table(reader.shard));
    match reader.first_violation()? {
        Some((key, other)) => {
            let mut error = violation(attempt, &state, &reader.index, (&key, &other), "key");
            error.message = format!(
                "could not create exclusion constraint \"{}\"",
                reader.index.index.name
            );
            Err(error)
        }
        None => Ok(()),
    }
}

fn check(attempt: &mut Attempt<'_>, due: UncheckedExclusions, point: &ReadPoint) -> Result<()> {
    for (name, UncheckedKeys { keys, are_all }) in due {
        apply_inserts(attempt, point)?;
        let (state, ts) = attempt.txn.snapshot().view(point);
        let state = Arc::clone(state);
        let Some(reader) = ExclusionReader::open(&state, ts, name, attempt.cancel)? else {
            continue;
        };
        let found = block_in_place_if(are_all || keys.len() > INLINE_KEYS_MAX, || match are_all {
            true => reader.first_violation(),
            false => {
                let violation =
                    |key: ExclusionKey| Ok(reader.violation_of(&key)?.map(|other| (key, other)));
                keys.into_iter()
                    .map(violation)
                    .find_map(Result::transpose)
                    .transpose()
            }
        })?;
        if let Some((key, other)) = found {
            return Err(violation(
                attempt,
                &state,
                &reader.index,
                (&key, &other),
                "existing key",
            ));
        }
    }
    Ok(())
}

/// Makes the commit depend on the groups of the keys, and claims their locks.
fn claim_groups(
    attempt: &mut Attempt<'_>,
    index: &ExclusionIndex<'_>,
    unchecked: &UncheckedKeys,
    point: &ReadPoint,
) {
    let Some(shard) = index
        .table
        .shard()
        .filter(|shard| attempt.txn.committed_shard(point, *shard).is_some())
    else {
        return;
    };
    let (constraint, since) = (index.index.id, point.ts);
    let mut groups = Vec::from_iter(unchecked.keys.iter());
    groups.dedup_by(|a, b| index.is_same_group(a, b));
    let references = attempt.txn.references_mut();
    if unchecked.are_all || groups.len() > KEYS_LISTED_MAX {
        references.use_all_keys((shard, constraint), since);
        groups.clear();
    }
    let claim = |key: &ExclusionKey| {
        // Equal values have equal sort keys, also where their bytes in a row differ.
        let mut bytes = constraint.0.to_be_bytes().to_vec();
        key.parts()[..index.group_parts()]
            .iter()
            .for_each(|part| sort_key::push(*part, &mut bytes));
        let group = Row::pack_slice(&[Datum::Bytes(&bytes)]);
        for side in [Side::Referenced, Side::Removed] {
            references.use_key(side, (shard, constraint), &group, since);
        }
        ClaimTarget::ExclusionGroup {
            constraint,
            group,
            since,
        }
    };
    let mut targets = Vec::from_iter(groups.into_iter().map(claim));
    // Now every other writer would fail the commit.
    if references.uses_all_keys((shard, constraint)) {
        targets = vec![ClaimTarget::Table];
    }
    attempt
        .txn
        .writes_mut()
        .add_claims(targets.into_iter().map(|target| Claim { shard, target }));
}

/// A row of the index.
struct Entry {
    key: ExclusionKey,
    row: Row,
}

/// The rows of a constraint's index at one time.
struct ExclusionReader<'a> {
    index: ExclusionIndex<'a>,
    shard: ShardId,
    state: &'a State,
    ts: Timestamp,
    rows: IndexReader,
    /// Stored rows that an earlier part of the statement has deleted.
    deleted: BTreeSet<Row>,
    cancel: &'a CancelHandle,
}

impl<'a> ExclusionReader<'a> {
    /// `None` if the constraint has been dropped.
    fn open(
        state: &'a State,
        ts: Timestamp,
        name: Name,
        cancel: &'a CancelHandle,
    ) -> Result<Option<Self>> {
        let Some(index) = ExclusionIndex::named(state.catalog(), name)? else {
            return Ok(None);
        };
        let shard = index
            .table
            .shard()
            .and_then(|shard| state.shard(shard))
            .ok_or_else(SqlError::conflict)?;
        let (table, tree) = (
            shard.read(CoveredBy::KeyChecks),
            TableIndex::Computed(Arc::clone(index.computed)),
        );
        let is_long = table.unindexed_rows(&tree) > KEYS_LISTED_MAX || !table.has_index(&tree, ts);
        let rows = block_in_place_if(is_long, || {
            table.index(&tree, ts, &|| cancel.check().is_ok())
        })?;
        cancel.check()?;
        let rows = rows.ok_or_else(SqlError::cancelled)?;
        Ok(Some(ExclusionReader {
            index,
            shard: shard.id(),
            state,
            ts,
            rows,
            deleted: BTreeSet::new(),
            cancel,
        }))
    }

    /// Calls `see` with the rows between two bounds that can conflict, until it returns false.
    fn scan(
        &self,
        range: (Bound<&[Datum<'_>]>, Bound<&[Datum<'_>]>),
        backwards: bool,
        mut see: impl FnMut(Entry, Diff) -> bool,
    ) -> Result<()> {
        let mut outcome = Ok(());
        self.rows.scan(
            &range,
            backwards,
            &|| self.cancel.check().is_ok(),
            |row, copies| {
                match self.index.key_of(row) {
                    Ok(_) if !self.deleted.is_empty() && self.deleted.contains(&row.to_row()) => {}
                    Ok(Some(key)) => {
                        return see(
                            Entry {
                                key,
                                row: row.to_row(),
                            },
                            copies,
                        );
                    }
                    Ok(None) => {}
                    Err(error) => outcome = Err(error),
                }
                outcome.is_ok()
            },
        )?;
        outcome.and_then(|()| self.cancel.check())
    }

    /// The number of rows with this key, as far as it matters, and a row that one with the key conflicts with.
    /// The first `own` rows with the key do not count as such.
    fn search(&self, key: &ExclusionKey, own: Diff) -> Result<(Diff, Option<Entry>)> {
        let (parts, is_local) = (key.parts(), self.index.has_conflicts_of_neighbours(key));
        let group = match &parts[..self.index.group_parts()] {
            [] => Bound::Unbounded,
            group => Bound::Included(group),
        };
        let (mut count, mut found) = (0, None);
        for backwards in [false, true] {
            let range = match backwards {
                false => (Bound::Included(&parts[..]), group),
                true => (group, Bound::Excluded(&parts[..])),
            };
            self.scan(range, backwards, |entry, copies| {
                let is_equal = entry.key == *key;
                count += if is_equal { copies } else { 0 };
                if (!is_equal || count > own) && self.index.conflict(key, &entry.key) {
                    found = Some(entry);
                    return false;
                }
                is_equal || !is_local
            })?;
            if found.is_some() || count < own {
                break;
            }
        }
        Ok((count, found))
    }

    /// A row that conflicts with a row of this key. The transaction may have deleted that one again.
    fn violation_of(&self, key: &ExclusionKey) -> Result<Option<Entry>> {
        let (count, found) = self.search(key, 1)?;
        Ok(found.filter(|_| count > 0))
    }

    /// Checks the whole table.
    fn first_violation(&self) -> Result<Option<(ExclusionKey, Entry)>> {
        if self.rows.has_failed_rows()? {
            let table = self
                .state
                .shard(self.shard)
                .ok_or_else(SqlError::conflict)?;
            let mut cursor = table.read(CoveredBy::KeyChecks).cursor(self.ts)?;
            while let Some((row, _)) = cursor.next_row()? {
                self.index.key_of(row)?;
            }
        }
        let (mut last, mut found) = (None::<ExclusionKey>, Ok(None));
        self.scan(
            (Bound::Unbounded, Bound::Unbounded),
            false,
            |entry, copies| {
                if !self.index.has_conflicts_of_neighbours(&entry.key) || copies > 1 {
                    found = self
                        .violation_of(&entry.key)
                        .map(|other| Some((entry.key.clone(), other?)));
                }
                match last.replace(entry.key.clone()) {
                    Some(last) if self.index.conflict(&last, &entry.key) => {
                        found = Ok(Some((last, entry)))
                    }
                    Some(_) | None => {}
                }
                matches!(found, Ok(None))
            },
        )?;
        found
    }
}

/// Decides which rows of an INSERT ... ON CONFLICT DO NOTHING some constraints let in.
pub(crate) struct ExclusionArbiters<'a>(Vec<ExclusionReader<'a>>);

impl<'a> ExclusionArbiters<'a> {
    pub fn open(
        state: &'a State,
        ts: Timestamp,
        table: GlobalId,
        indexes: &[GlobalId],
        cancel: &'a CancelHandle,
    ) -> Result<Self> {
        let readers = indexes.iter().filter_map(|index| {
            ExclusionReader::open(state, ts, (table, *index), cancel).transpose()
        });
        readers.collect::<Result<_>>().map(ExclusionArbiters)
    }

    /// Takes account of the changes that earlier parts of the statement hold back.
    pub fn add_pending(&mut self, txn: &mut Transaction, updates: &[(Row, Diff)]) -> Result<()> {
        for reader in &mut self.0 {
            for (row, diff) in updates {
                if *diff < 0 {
                    reader.deleted.insert(row.clone());
                } else if *diff > 0
                    && let Some(key) = reader.index.key_of(row.as_ref())?
                {
                    txn.references_mut()
                        .note_exclusion_key(reader.index.name(), key);
                }
            }
        }
        Ok(())
    }

    /// Whether the row conflicts neither with a stored row nor with one that the statement has let in before.
    pub fn admit(&self, txn: &mut Transaction, row: &Row) -> Result<bool> {
        let mut keys = vec![];
        for reader in &self.0 {
            let index = &reader.index;
            let Some(key) = index.key_of(row.as_ref())? else {
                continue;
            };
            if let Some(noted) = txn.references().noted_exclusions().get(&index.name()) {
                let reach = if index.has_conflicts_of_neighbours(&key) {
                    1
                } else {
                    usize::MAX
                };
                let is_near = |other: &&ExclusionKey| index.is_same_group(&key, other);
                let before = noted
                    .keys
                    .range(..&key)
                    .rev()
                    .take(reach)
                    .take_while(is_near);
                let after = noted.keys.range(&key..).take(reach).take_while(is_near);
                if before.chain(after).any(|other| index.conflict(&key, other)) {
                    return Ok(false);
                }
            }
            if let (Some(other), Some(table)) = (reader.search(&key, 0)?.1, index.table.as_table())
            {
                read_rows(txn, &table, [&other.row]);
                return Ok(false);
            }
            keys.push((index.name(), key));
        }
        keys.into_iter()
            .for_each(|(name, key)| txn.references_mut().note_exclusion_key(name, key));
        Ok(true)
    }
}

/// The error (23P01) for two rows. It tells the client that the second exists, so that is a read.
fn violation(
    attempt: &mut Attempt<'_>,
    state: &State,
    index: &ExclusionIndex<'_>,
    (key, other): (&ExclusionKey, &Entry),
    other_is: &str,
) -> SqlError {
    if let Some(table) = index.table.as_table() {
        read_rows(attempt.txn, &table, [&other.row]);
    }
    let (name, columns) = (&index.index.name, index.table.columns().unwrap_or_default());
    let message = format!("conflicting key value violates exclusion constraint \"{name}\"");
    let error =
        SqlError::new(SqlState::EXCLUSION_VIOLATION, message).with_violated(ConstraintNames {
            constraint: Some(name.clone()),
            ..violated(state.catalog(), index.table)
        });
    let ItemKind::Index(definition) = &index.index.kind else {
        return error;
    };
    let types = Vec::from_iter(
        columns
            .iter()
            .map(|column| column.ty.clone().nullable(true)),
    );
    let types = index.as_declared(index.computed.key().iter().map(|expr| expr.typ(&types).ty));
    let [key, other] = [key, &other.key].map(|key| {
        let names = definition.keys.iter().map(|key| key.sql.as_str());
        values_text(
            attempt.context,
            names.zip(&types),
            &Row::pack(index.as_declared(key.parts().into_iter())),
        )
    });
    error.with_detail(format!("Key {key} conflicts with {other_is} {other}."))
}
