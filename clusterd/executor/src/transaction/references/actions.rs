//! ON DELETE and ON UPDATE: changes of the rows that refer to a key which is gone.

use crate::transaction::claims::WriteKind;
use crate::transaction::load;
use crate::transaction::scratch;
use catalog::Catalog;
use catalog::rules::Action;
use optimizer::optimize::looks_into_catalog;
use plan::memory::Reservation;
use planner::statement::{RowRules, default_value};
use repr::error::Result;
use repr::{Datum, Diff, Row, RowArena, SqlError};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::new_rows::NewRows;
use session::statement::new_rows::new_rows_by;
use session::statement::values::with_values;
use session::transaction::Transaction;
use session::transaction::bytes_of;
use session::transaction::reads::Read;
use session::transaction::references::link::Link;
use session::transaction::references::noted::RemovedKey;
use session::transaction::references::{KEYS_LISTED_MAX, Name, Side};
use std::collections::BTreeSet;
use std::sync::Arc;
use table_engine::shard::KeySpace;
use table_engine::table::LoadWriter;

/// Carries out the action of a foreign key for keys that are gone. Returns the keys that rows
/// may still refer to, and must not.
pub(super) fn run_action(
    attempt: &mut Attempt<'_>,
    name: Name,
    keys: Vec<RemovedKey>,
    point: &ReadPoint,
) -> Result<Vec<Row>> {
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let mut left = vec![];
    let Some(link) = Link::named(&catalog, name) else {
        return Ok(left);
    };
    let (state, ts) = attempt.txn.snapshot().view(point);
    let state = Arc::clone(state);
    let is_known = link.is_known(point.state.catalog());
    // All rows are found in the state before the first change: keys may change places.
    let (mut changes, cancel) = (None, Arc::clone(attempt.cancel));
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
        let mut has_children = false;
        link.visit_rows(&state, &key, ts, &cancel, |row, count| {
            let row = row.to_row();
            if action == Action::Restrict {
                return Err(super::remaining_child(
                    attempt.context,
                    attempt.txn,
                    &link,
                    &key,
                    &row,
                ));
            }
            has_children = true;
            let changes = match &mut changes {
                Some(changes) => changes,
                none => none.insert(ChildChanges::new(attempt, &link, &catalog, point)?),
            };
            changes.add(attempt, (row, count), action, new.as_ref())?;
            Ok(true)
        })?;
        // The default or the rounded value may be the key that is gone.
        let may_remain = action == Action::SetDefault
            || action == Action::Cascade && new.is_some() && link.may_round();
        if has_children && may_remain {
            left.push(key);
        }
    }
    drop(state);
    if let Some(changes) = changes {
        changes.write(attempt)?;
    }
    Ok(left)
}

/// The changes of a referencing table. They are in memory until they are many, and then a load.
struct ChildChanges<'a> {
    link: &'a Link<'a>,
    catalog: &'a Arc<Catalog>,
    point: &'a ReadPoint,
    new_rows: NewRows,
    /// Empty until a row needs them.
    defaults: Row,
    updates: Vec<(Row, Diff)>,
    bytes: usize,
    memory: Option<Reservation>,
    load: Option<LoadWriter>,
}

impl<'a> ChildChanges<'a> {
    fn new(
        attempt: &mut Attempt<'_>,
        link: &'a Link<'a>,
        catalog: &'a Arc<Catalog>,
        point: &'a ReadPoint,
    ) -> Result<Self> {
        let rules = RowRules::new(catalog, link.child, &|_| true)?;
        attempt
            .txn
            .read_catalog_if(rules.exprs().any(looks_into_catalog));
        Ok(ChildChanges {
            link,
            catalog,
            point,
            new_rows: new_rows_by(attempt, rules, link.child, catalog),
            defaults: Row::empty(),
            updates: vec![],
            bytes: 0,
            memory: None,
            load: None,
        })
    }

    /// `new` has the referenced columns of the updated parent, and is `None` if that was deleted.
    fn add(
        &mut self,
        attempt: &mut Attempt<'_>,
        (row, count): (Row, Diff),
        action: Action,
        new: Option<&Row>,
    ) -> Result<()> {
        if action == Action::SetDefault && self.defaults.is_empty() {
            self.defaults = defaults(attempt, self.link, self.catalog, self.point)?;
        }
        let changed = if action == Action::Cascade && new.is_none() {
            None
        } else {
            let changed = updated_referring_row(self.link, &row, action, new, &self.defaults)?;
            Some(self.new_rows.pass(changed)?)
        };
        let first = self.updates.len();
        self.updates.push((row, -count));
        self.updates.extend(changed.map(|row| (row, count)));
        self.bytes += bytes_of(&self.updates[first..]);
        self.spill(attempt)?;
        attempt.memory.hold(&mut self.memory, self.bytes)
    }

    fn spill(&mut self, attempt: &mut Attempt<'_>) -> Result<()> {
        if self.bytes < load::CHUNK_BYTES || attempt.txn.current().is_in_round() {
            return Ok(());
        }
        let shard = self.link.child_table.shard;
        if self.load.is_none() && load::exceeds_memory(attempt, self.point, shard, self.bytes) {
            if attempt.txn.records_reads() {
                attempt.txn.read(Read::Table(shard));
            }
            self.load = Some(load::begin(attempt, self.point, shard, false)?);
        }
        if let Some(writer) = &mut self.load {
            load::push(attempt, self.point, self.link.child, writer, &self.updates)?;
            (self.updates, self.bytes, self.memory) = (vec![], 0, None);
        }
        Ok(())
    }

    fn write(self, attempt: &mut Attempt<'_>) -> Result<()> {
        let (link, point) = (self.link, self.point);
        drop(self.memory);
        if let Some(mut writer) = self.load {
            load::push(attempt, point, link.child, &mut writer, &self.updates)?;
            return load::finish(attempt, point, link.child, writer);
        }
        let children = self.updates.iter().filter(|(_, diff)| *diff < 0);
        read_children(attempt.txn, link, children.map(|(row, _)| row));
        scratch::write(
            attempt,
            point,
            link.child,
            link.child_table.shard,
            self.updates,
            WriteKind::Change,
        )
    }
}

/// Makes the commit depend on rows of the referencing table.
pub(super) fn read_children<'r>(
    txn: &mut Transaction,
    link: &Link<'_>,
    rows: impl IntoIterator<Item = &'r Row>,
) {
    if !txn.records_reads() {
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
