//! Checks the keys of foreign keys.
//! [`session::transaction::references`] explains what is noted, and why.

use crate::transaction::claims::{LOCKS_MAX, identifies_rows};
use crate::transaction::deferrable_keys::check_unchecked;
use crate::transaction::rejection::values_text;
use crate::transaction::scratch::show_writes;
use catalog::rules::ForeignKey;
use fault_injection::Bug;
use repr::error::Result;
use repr::{GlobalId, Notice, Row, SqlError, SqlState, Timestamp};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::context::Context;
use session::statement::output::Output;
use session::transaction::Transaction;
use session::transaction::claims::{Claim, ClaimTarget};
use session::transaction::reads::Read;
use session::transaction::references::link::{ForeignKeyValue, Link};
use session::transaction::references::noted::FirstUses;
use session::transaction::references::{DeferredKeys, KEYS_LISTED_MAX, Name, ROWS_PER_CHECK, Side};
use session::transaction::row_access::{CoveredBy, RowAccess};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use table_engine::shard::KeySpace;

/// Approximate memory of a key that waits for the end of its statement.
const NOTED_KEY_BYTES: usize = 96;

/// Notes the keys of one chunk of a load. Keys that are valid whatever else the statement does are
/// settled at once, so that they do not fill the memory.
pub(super) fn note_chunk(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
    item: &catalog::Item,
    updates: &[(Row, repr::Diff)],
) -> Result<()> {
    let (state, ts) = attempt.txn.snapshot().view(point);
    let state = Arc::clone(state);
    let mut left = attempt.txn.references_mut().take_noted();
    attempt
        .txn
        .note_references(state.catalog(), item, updates, false)?;
    let new = attempt.txn.references_mut().take_noted();
    let link = |name| Link::named(state.catalog(), name).ok_or_else(SqlError::conflict);
    for (name, keys) in new.referenced {
        let link = link(name)?;
        let may_come = link.is_to_itself()
            || attempt
                .txn
                .references()
                .is_deferred(link.key.id, link.key.deferral);
        for key in keys.in_order() {
            if link.exists(&state, &key, ts)? {
                if !fault_injection::Bug::LoadLeavesNoKeyNotes.is_active() {
                    depend_on(attempt, &link, &key, point, point.ts);
                }
            } else if may_come
                || link.exists(
                    &attempt.adapter.env().storage().view(),
                    &key,
                    Timestamp::MAX,
                )?
            {
                left.referenced.entry(name).or_default().add(key);
            } else {
                return Err(missing_parent(attempt.context, attempt.txn, &link, &key));
            }
        }
    }
    for (name, keys) in new.removed {
        let link = link(name)?;
        for removed in keys {
            if link.is_to_itself()
                || link
                    .first_row(&state, &removed.key, ts, attempt.cancel)?
                    .is_some()
            {
                left.removed.entry(name).or_default().push(removed);
            } else if link.is_known(point.state.catalog()) {
                use_key(attempt.txn, Side::Removed, &link, &removed.key, point.ts);
            }
        }
    }
    let noted_bytes = left.count() * NOTED_KEY_BYTES;
    attempt.txn.references_mut().restore_noted(left);
    attempt.txn.reserve(attempt.memory, 0, noted_bytes)
}

pub(crate) fn check_owed(
    attempt: &mut Attempt<'_>,
    owed: BTreeMap<(Side, Name), Vec<Row>>,
    point: &ReadPoint,
) -> Result<()> {
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    for ((side, name), keys) in owed {
        let Some(link) = Link::named(&catalog, name) else {
            continue;
        };
        // Outside of a block the statement ends with its commit.
        if attempt.txn.status().is_block()
            && attempt
                .txn
                .references()
                .is_deferred(link.key.id, link.key.deferral)
        {
            attempt.txn.references_mut().defer(side, name, keys);
            continue;
        }
        for key in keys {
            check_key(attempt, &link, &key, side, point)?;
        }
    }
    Ok(())
}

pub(crate) fn check_deferred(
    attempt: &mut Attempt<'_>,
    deferred: DeferredKeys,
    point: &ReadPoint,
) -> Result<()> {
    if deferred.is_empty() {
        return Ok(());
    }
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    for ((side, name), keys) in deferred {
        // The table or the foreign key may have been dropped since.
        let Some(link) = Link::named(&catalog, name) else {
            continue;
        };
        for key in keys {
            check_key(attempt, &link, &key, side, point)?;
        }
    }
    Ok(())
}

/// SET CONSTRAINTS: for these keys and foreign keys, or for all.
pub fn set_constraints(
    attempt: &mut Attempt<'_>,
    keys: Option<&[GlobalId]>,
    deferred: bool,
    point: &ReadPoint,
) -> Result<Output> {
    if attempt.txn.status().is_single() {
        let message = "SET CONSTRAINTS can only be used in transaction blocks";
        attempt.messages.notice(Notice::warning(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            message,
        ));
    }
    let may_be_undone = attempt.txn.savepoints().are_open();
    let references = attempt.txn.references_mut();
    references.set_deferred(keys, deferred);
    if !deferred {
        let due = references.take_due(keys, may_be_undone);
        check_deferred(attempt, due, point)?;
        check_unchecked(attempt, keys, point)?;
        super::exclusion::check_due(attempt, keys, may_be_undone, point)?;
    }
    Ok(Output::Complete("SET CONSTRAINTS".to_owned()))
}

/// Checks that rows refer to this key only if it exists, and makes the commit depend on it.
fn check_key(
    attempt: &mut Attempt<'_>,
    link: &Link<'_>,
    key: &Row,
    side: Side,
    point: &ReadPoint,
) -> Result<()> {
    attempt.cancel.check()?;
    let (state, ts) = attempt.txn.snapshot().view(point);
    let state = Arc::clone(state);
    let exists = link.exists(&state, key, ts)?;
    if side == Side::Removed {
        let child = if exists {
            None
        } else {
            link.first_row(&state, key, ts, attempt.cancel)?
        };
        return match child {
            None => Ok(()),
            Some(row) => Err(remaining_child(
                attempt.context,
                attempt.txn,
                link,
                key,
                &row,
            )),
        };
    }
    if exists {
        depend_on(attempt, link, key, point, point.ts);
        return Ok(());
    }
    // The rows may be gone again.
    if attempt.txn.is_read_back() && link.first_row(&state, key, ts, attempt.cancel)?.is_none() {
        return Ok(());
    }
    // Another transaction may have inserted the key after this one began. PostgreSQL accepts
    // that, too.
    let latest = attempt.adapter.env().storage().view();
    let is_known = link.is_known(point.state.catalog());
    if is_known
        && !attempt.txn.references().has_removed(link, key)
        && link.exists(&latest, key, latest.last_ts())?
    {
        depend_on(attempt, link, key, point, latest.last_ts());
        return Ok(());
    }
    // A duplicate key would have been noticed before this.
    show_writes(attempt.context, attempt.txn, point)?;
    Err(missing_parent(attempt.context, attempt.txn, link, key))
}

/// The error for a key that rows refer to. It tells the client that the key is absent, so that is a
/// read.
fn missing_parent(
    context: &Context,
    txn: &mut Transaction,
    link: &Link<'_>,
    key: &Row,
) -> SqlError {
    if txn.records_reads() && !Bug::FailedReadsUnchecked.is_active() {
        let (shard, space) = link.key_space();
        txn.read(Read::Key {
            shard,
            space,
            key: key.clone(),
        });
    }
    dangling(context, link, key, Side::Referenced)
}

/// The error for a removed key that `row` refers to. It tells the client that the row exists, so
/// that is a read.
pub(crate) fn remaining_child(
    context: &Context,
    txn: &mut Transaction,
    link: &Link<'_>,
    key: &Row,
    row: &Row,
) -> SqlError {
    if !Bug::FailedReadsUnchecked.is_active() {
        read_rows(txn, link.child_table, [row]);
    }
    dangling(context, link, key, Side::Removed)
}

/// Makes the commit depend on rows of a table.
pub(crate) fn read_rows<'r>(
    txn: &mut Transaction,
    table: &catalog::Table,
    rows: impl IntoIterator<Item = &'r Row>,
) {
    if !txn.records_reads() {
        return;
    }
    let shard = table.shard;
    let spaces = KeySpace::of_table(table).unwrap_or_default();
    let mut keys = BTreeSet::new();
    for row in rows {
        let key = spaces.iter().zip(0..).find_map(|(space, number)| {
            let key = space.key(row.as_ref())?;
            Some((number, key))
        });
        match key {
            Some(key) if keys.len() < KEYS_LISTED_MAX => keys.insert(key),
            Some(_) | None => {
                txn.read(Read::Table(shard));
                return;
            }
        };
    }
    keys.into_iter()
        .for_each(|(space, key)| txn.read(Read::Key { shard, space, key }));
}

/// Refuses rows that refer to a key which their own statement removes, also by a cascade. The
/// action of the foreign key would change or delete them right after they were reported as written.
pub(crate) fn check_own_removals(
    attempt: &Attempt<'_>,
    written: &BTreeMap<Name, FirstUses>,
    point: &ReadPoint,
) -> Result<()> {
    let (state, ts) = attempt.txn.snapshot().view(point);
    let (state, references) = (Arc::clone(state), attempt.txn.references());
    for (name, removed) in &references.noted().removed {
        let (Some(referenced), Some(link)) =
            (written.get(name), Link::named(state.catalog(), *name))
        else {
            continue;
        };
        if references.is_deferred(link.key.id, link.key.deferral) {
            continue;
        }
        // As in PostgreSQL, an UPDATE may move a row's key together with the rows that refer to it.
        let removed = removed
            .iter()
            .filter(|removed| removed.new.is_none() || !link.is_to_itself());
        for key in removed
            .map(|removed| &removed.key)
            .filter(|key| referenced.contains(key))
        {
            if !link.exists(&state, key, ts)? {
                return Err(dangling(attempt.context, &link, key, Side::Referenced));
            }
        }
    }
    Ok(())
}

/// Makes the commit depend on a key that exists at `since`.
fn depend_on(
    attempt: &mut Attempt<'_>,
    link: &Link<'_>,
    key: &Row,
    point: &ReadPoint,
    since: Timestamp,
) {
    let locks = attempt.held_locks().count() + attempt.txn.writes().claims().len();
    let txn = &mut *attempt.txn;
    // The table must still have the same keys.
    if let Some(parent) = point.state.catalog().item(link.parent.id) {
        txn.read(Read::Definition {
            id: parent.id,
            version: parent.version,
        });
    }
    if link.is_known(point.state.catalog()) {
        let (shard, _) = link.constraint();
        // Most locks are left for changed rows, unless the parent is known to have locked rows.
        let has_room =
            locks < LOCKS_MAX / 4 || locks < LOCKS_MAX && point.state.locks().rows_of(shard) > 0;
        if !use_key(txn, Side::Referenced, link, key, since) && has_room {
            // The key is one of too many to be listed, or ROLLBACK TO may have released its lock.
            txn.writes_mut()
                .add_claims([claim_of(Side::Referenced, link, key, since)]);
        }
        let keyless = Claim {
            shard,
            target: ClaimTarget::KeylessReference,
        };
        if !identifies_rows(link.parent) && txn.writes().claims().last() != Some(&keyless) {
            txn.writes_mut().add_claims([keyless]);
        }
    } else {
        // Others do not know the foreign key yet, so they do not tell which keys they remove.
        let (shard, space) = link.key_space();
        if txn.writes().has_loads() {
            txn.read(Read::Table(shard));
        } else {
            txn.read(Read::Key {
                shard,
                space,
                key: key.clone(),
            });
        }
    }
}

/// Notes a key that the transaction refers to or removes, for its commit and its locks. Returns
/// whether the key is newly listed.
pub(crate) fn use_key(
    txn: &mut Transaction,
    side: Side,
    link: &Link<'_>,
    key: &Row,
    since: Timestamp,
) -> bool {
    let is_new = txn
        .references_mut()
        .use_key(side, link.constraint(), key, since);
    txn.writes_mut()
        .add_claims(is_new.then(|| claim_of(side, link, key, since)));
    is_new
}

fn claim_of(side: Side, link: &Link<'_>, key: &Row, since: Timestamp) -> Claim {
    let (shard, constraint) = link.constraint();
    let target = ClaimTarget::Reference {
        side,
        constraint,
        space: link.key_space().1,
        key: key.clone(),
        since,
    };
    Claim { shard, target }
}

/// Checks that all rows of a table keep a new foreign key.
pub fn check_references(
    attempt: &mut Attempt<'_>,
    table: GlobalId,
    key: &ForeignKey,
    point: &ReadPoint,
) -> Result<()> {
    let (state, ts) = attempt.txn.snapshot().view(point);
    let state = Arc::clone(state);
    let link = Link::new(state.catalog(), table, key).ok_or_else(SqlError::conflict)?;
    let shards = [link.child_table.shard, link.parent_table.shard];
    attempt.txn.read_tables(shards);
    let rows = state.shard(link.child_table.shard);
    let mut rows = rows
        .ok_or_else(SqlError::conflict)?
        .read(CoveredBy::TableRead)
        .cursor(ts)?;
    host::block_in_place(|| {
        for number in 0usize.. {
            if number.is_multiple_of(ROWS_PER_CHECK) {
                attempt.cancel.check()?;
            }
            let Some((row, _)) = rows.next_row()? else {
                break;
            };
            match link.referred(row) {
                ForeignKeyValue::Key(key) if !link.exists(&state, &key, ts)? => {
                    return Err(dangling(attempt.context, &link, &key, Side::Referenced));
                }
                ForeignKeyValue::Mixed => return Err(link.mixed()),
                ForeignKeyValue::Key(_) | ForeignKeyValue::Nothing => {}
            }
        }
        Ok(())
    })
}

/// The error (23503) for rows that refer to a key that does not exist.
pub fn dangling(context: &Context, link: &Link<'_>, key: &Row, side: Side) -> SqlError {
    let (child, parent, name) = (&link.child.name, &link.parent.name, &link.key.name);
    let key = values_text(context, link.columns(side), &link.in_order(key));
    let (message, detail) = match side {
        Side::Referenced => (
            format!(
                "insert or update on table \"{child}\" violates foreign key constraint \"{name}\""
            ),
            format!("Key {key} is not present in table \"{parent}\"."),
        ),
        Side::Removed => (
            format!(
                "update or delete on table \"{parent}\" violates foreign key constraint \"{name}\" on table \"{child}\""
            ),
            format!("Key {key} is still referenced from table \"{child}\"."),
        ),
    };
    SqlError::new(SqlState::FOREIGN_KEY_VIOLATION, message)
        .with_detail(detail)
        .with_violated(link.violated())
}
