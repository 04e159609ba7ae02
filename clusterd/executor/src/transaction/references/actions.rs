//! ON DELETE and ON UPDATE: changes of the rows that refer to a key which is gone.

use crate::transaction::scratch;
use catalog::Catalog;
use catalog::rules::Action;
use optimizer::optimize::looks_into_catalog;
use planner::statement::{RowRules, default_value};
use repr::error::Result;
use repr::{Datum, Diff, Row, RowArena, SqlError};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::new_rows::new_rows_by;
use session::statement::values::with_values;
use session::transaction::Transaction;
use session::transaction::reads::Read;
use session::transaction::references::link::Link;
use session::transaction::references::noted::RemovedKey;
use session::transaction::references::{KEYS_LISTED_MAX, Name, Side};
use state::shard::KeySpace;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Rows that refer to a key, and what becomes of them.
struct ReferencingRows {
    rows: Vec<(Row, Diff)>,
    action: Action,
    /// The referenced columns of the updated row. `None` if it was deleted.
    new: Option<Row>,
}

/// Carries out the action of a foreign key for keys that are gone. Returns the keys that rows
/// may still refer to, and must not.
pub(super) fn run_action(
    attempt: &mut Attempt<'_>,
    name: Name,
    keys: Vec<RemovedKey>,
    point: &ReadPoint,
) -> Result<Vec<Row>> {
    let catalog = Arc::clone(attempt.txn.view(point).0.catalog());
    let mut left = vec![];
    let Some(link) = Link::named(&catalog, name) else {
        return Ok(left);
    };
    let (state, ts) = attempt.txn.view(point);
    let state = Arc::clone(state);
    let is_known = link.is_known(point.state.catalog());
    // All rows are found before the first one is changed: keys may change places.
    let (mut affected, mut bytes, mut share) = (vec![], 0, None);
    for RemovedKey { key, new } in keys {
        if is_known && !link.exists(&state, &key, ts)? {
            super::use_key(attempt.txn, Side::Removed, &link, &key, point.ts);
        }
        let action = match new {
            None => link.key.on_delete,
            Some(_) => link.key.on_update,
        };
        if action == Action::NoAction {
            left.push(key);
            continue;
        }
        let rows = link.rows(&state, &key, ts, attempt.cancel)?;
        if rows.is_empty() {
            continue;
        }
        if action == Action::Restrict {
            return Err(super::remaining_child(
                attempt.context,
                attempt.txn,
                &link,
                &key,
                &rows[0].0,
            ));
        }
        if action == Action::SetDefault
            || action == Action::Cascade && new.is_some() && link.may_round()
        {
            // The default or the rounded value may be the key that is gone.
            left.push(key);
        }
        bytes += rows
            .iter()
            .map(|(row, _)| row.byte_len() + session::transaction::ROW_BYTES)
            .sum::<usize>();
        attempt.memory.hold(&mut share, bytes)?;
        affected.push(ReferencingRows { rows, action, new });
    }
    drop(share);
    if !affected.is_empty() {
        change_referring(attempt, &link, &catalog, affected, point)?;
    }
    Ok(left)
}

fn change_referring(
    attempt: &mut Attempt<'_>,
    link: &Link<'_>,
    catalog: &Arc<Catalog>,
    affected: Vec<ReferencingRows>,
    point: &ReadPoint,
) -> Result<()> {
    let children = affected.iter().flat_map(|of| &of.rows).map(|(row, _)| row);
    read_children(attempt.txn, link, children);
    let rules = RowRules::new(catalog, link.child, |_| true)?;
    attempt
        .txn
        .read_catalog_if(rules.exprs().any(looks_into_catalog));
    let new_rows = new_rows_by(attempt, rules, link.child, catalog);
    let defaults = if affected.iter().any(|a| a.action == Action::SetDefault) {
        defaults(attempt, link, catalog, point)?
    } else {
        Row::empty()
    };
    let mut updates = vec![];
    for ReferencingRows { rows, action, new } in affected {
        for (row, count) in rows {
            let changed = match (action, &new) {
                (Action::Cascade, None) => None,
                (action, new) => {
                    let changed =
                        updated_referring_row(link, &row, action, new.as_ref(), &defaults)?;
                    Some(new_rows.pass(changed)?)
                }
            };
            updates.push((row, -count));
            updates.extend(changed.map(|row| (row, count)));
        }
    }
    let shard = link.child_table.shard;
    scratch::write(attempt, point, link.child, shard, updates, false)
}

/// Makes the commit depend on rows of the referencing table.
pub(super) fn read_children<'r>(
    txn: &mut Transaction,
    link: &Link<'_>,
    rows: impl IntoIterator<Item = &'r Row>,
) {
    if txn.is_read_committed() {
        return;
    }
    let shard = link.child_table.shard;
    let spaces = KeySpace::of_table(link.child_table).unwrap_or_default();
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

/// The defaults of the foreign key's columns.
fn defaults(
    attempt: &Attempt<'_>,
    link: &Link<'_>,
    catalog: &Arc<Catalog>,
    point: &ReadPoint,
) -> Result<Row> {
    let (planned, _) = with_values(attempt, catalog, |values| {
        let mut defaults = vec![];
        for column in &link.key.columns {
            let mut value = default_value(values.view, link.child, *column)?;
            values.put_into_scalar(&mut value);
            value.fix_time(point.ts);
            defaults.push(value);
        }
        Ok::<_, SqlError>(defaults)
    });
    let (planned, arena) = (planned?, RowArena::new());
    let ctx = attempt.context.eval_context(catalog);
    let values = planned.iter().map(|value| value.eval(&ctx, &[], &arena));
    let values: Vec<Datum<'_>> = plan::guarded(|| values.collect())?;
    Ok(Row::pack_slice(&values))
}

/// A referring row after SET NULL, SET DEFAULT or the CASCADE of an update.
fn updated_referring_row(
    link: &Link<'_>,
    row: &Row,
    action: Action,
    new: Option<&Row>,
    defaults: &Row,
) -> Result<Row> {
    let arena = RowArena::new();
    let mut columns = row.unpack();
    let given = &link.key.set_columns;
    for (place, column) in link.key.columns.iter().enumerate() {
        // A list of columns is for deletions only.
        if new.is_none() && !given.is_empty() && !given.contains(column) {
            continue;
        }
        columns[*column] = match (action, new) {
            (Action::Cascade, Some(new)) => link.own_value(place, new.column(place), &arena)?,
            (Action::SetDefault, _) => defaults.column(place),
            (_, _) => Datum::Null,
        };
    }
    Ok(Row::pack_slice(&columns))
}
