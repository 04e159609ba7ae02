//! ON DELETE and ON UPDATE: changes of the rows that refer to a key which is gone.

use crate::dml::called::check_untouched;
use crate::transaction::claims::WriteKind;
use crate::transaction::load;
use crate::transaction::references::{read_rows, remaining_child, use_key};
use crate::transaction::scratch;
use crate::trigger::Firing;
use catalog::Catalog;
use catalog::rules::Action;
use catalog::triggers::Event;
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
use session::transaction::bytes_of;
use session::transaction::events::RowChange;
use session::transaction::failure::Failure;
use session::transaction::reads::Read;
use session::transaction::references::link::Link;
use session::transaction::references::noted::RemovedKey;
use session::transaction::references::{Name, Side};
use std::collections::BTreeSet;
use std::sync::Arc;
use table_engine::table::LoadWriter;

/// Carries out the action of a foreign key for keys that are gone. Returns the keys that rows
/// may still refer to, and must not, and the part of the action that has to wait for the session.
pub(super) fn run_action(
    attempt: &mut Attempt<'_>,
    name: Name,
    keys: Vec<RemovedKey>,
    point: &ReadPoint,
) -> Result<(Vec<Row>, Option<CallingAction>), Failure> {
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let mut left = vec![];
    let Some(link) = Link::named(&catalog, name) else {
        return Ok((left, None));
    };
    let (state, ts) = attempt.txn.snapshot().view(point);
    let state = Arc::clone(state);
    let is_known = link.is_known(point.state.catalog());
    // All rows are found in the state before the first change: keys may change places.
    let (mut changes, cancel) = (None, Arc::clone(attempt.cancel));
    let firing = plan_triggers(attempt, &link, &catalog, &keys, point)?;
    let may_skip = firing
        .as_ref()
        .is_some_and(|firing| firing.planned().change_rows());
    for RemovedKey { key, new } in keys {
        if is_known && !link.exists(&state, &key, ts)? {
            use_key(attempt.txn, Side::Removed, &link, &key, point.ts);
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
                return Err(remaining_child(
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
                none => none.insert(ChildChanges::new(
                    attempt,
                    &link,
                    &catalog,
                    firing.as_ref(),
                    point,
                )?),
            };
            changes.add(attempt, (row, count), action, new.as_ref())?;
            Ok(true)
        })?;
        // The default or the rounded value may be the key that is gone, and a trigger may keep the row.
        let may_remain = may_skip
            || action == Action::SetDefault
            || action == Action::Cascade && new.is_some() && link.may_round();
        if has_children && may_remain {
            left.push(key);
        }
    }
    drop(state);
    let calling = changes
        .map(|changes| changes.write(attempt))
        .transpose()?
        .flatten();
    let Some(firing) = firing.filter(|firing| firing.planned().call_before()) else {
        return Ok((left, None));
    };
    Ok((
        left,
        Some(CallingAction {
            name,
            firing,
            rows: calling,
        }),
    ))
}

/// The triggers of the referencing table that the action fires for these keys.
fn plan_triggers(
    attempt: &mut Attempt<'_>,
    link: &Link<'_>,
    catalog: &Catalog,
    keys: &[RemovedKey],
    point: &ReadPoint,
) -> Result<Option<Firing>, Failure> {
    if catalog.triggers_of(link.child.id).is_empty() {
        return Ok(None);
    }
    let event = |key: &RemovedKey| match key
        .new
        .as_ref()
        .map_or(link.key.on_delete, |_| link.key.on_update)
    {
        Action::NoAction | Action::Restrict => None,
        Action::Cascade if key.new.is_none() => Some(Event::Delete),
        Action::Cascade | Action::SetNull | Action::SetDefault => Some(Event::Update),
    };
    let events = Vec::from_iter(BTreeSet::from_iter(keys.iter().filter_map(event)));
    let Some(firing) = Firing::plan_action(attempt, link.child, &events, &link.key.columns, point)?
    else {
        return Ok(None);
    };
    // The commit has to notice new triggers, also if the action finds no rows.
    attempt.txn.rely_on(point, link.child.id);
    if !firing.planned().call_before() {
        firing.queue_statement(attempt)?;
    }
    Ok(Some(firing))
}

/// An action on a table whose BEFORE triggers need the session.
pub(super) struct CallingAction {
    name: Name,
    firing: Firing,
    /// The changes that the triggers get, and the rules that the rows pass afterwards.
    rows: Option<(Vec<RowChange>, NewRows)>,
}

impl CallingAction {
    pub async fn run(self, attempt: &mut Attempt<'_>, point: &ReadPoint) -> Result<(), Failure> {
        let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
        let link = Link::named(&catalog, self.name).ok_or(Failure::CatalogMoved)?;
        attempt.protect_calls();
        self.firing.begin(attempt).await?;
        let Some((changes, new_rows)) = self.rows else {
            return Ok(());
        };
        read_rows(
            attempt.txn,
            link.child_table,
            changes.iter().flat_map(|change| &change.old),
        );
        for mut change in changes {
            attempt.cancel.check()?;
            if !self.firing.before(attempt, &mut change).await? {
                continue;
            }
            change.new = change.new.map(|row| new_rows.pass(row)).transpose()?;
            let old = change.old.iter().map(|row| (row.clone(), -1));
            let updates = Vec::from_iter(old.chain(change.new.iter().map(|row| (row.clone(), 1))));
            check_untouched(attempt, link.child, &updates, point)?;
            scratch::write(
                attempt,
                point,
                link.child,
                link.child_table.shard,
                updates,
                WriteKind::Change,
            )?;
            self.firing.queue(attempt, change)?;
        }
        Ok(())
    }
}

/// The changes of a referencing table. They are in memory until they are many, and then a load.
struct ChildChanges<'a> {
    link: &'a Link<'a>,
    catalog: &'a Arc<Catalog>,
    point: &'a ReadPoint,
    new_rows: NewRows,
    firing: Option<&'a Firing>,
    /// The changes for a [`CallingAction`].
    calling: Vec<RowChange>,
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
        firing: Option<&'a Firing>,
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
            firing,
            calling: vec![],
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
        let is_deleted = action == Action::Cascade && new.is_none();
        let changed = (!is_deleted)
            .then(|| updated_referring_row(self.link, &row, action, new, &self.defaults));
        let (changed, first) = (changed.transpose()?, self.updates.len());
        match self.firing {
            None => self.push(row, changed, count)?,
            Some(firing) => {
                let event = if is_deleted {
                    Event::Delete
                } else {
                    Event::Update
                };
                let change = RowChange {
                    event,
                    old: Some(row),
                    new: changed,
                };
                (0..count).try_for_each(|_| self.fire(attempt, firing, change.clone()))?;
            }
        }
        self.bytes += bytes_of(&self.updates[first..]);
        self.spill(attempt)?;
        attempt.memory.hold(&mut self.memory, self.bytes)
    }

    fn push(&mut self, old: Row, new: Option<Row>, count: Diff) -> Result<()> {
        let new = new.map(|row| self.new_rows.pass(row)).transpose()?;
        self.updates.push((old, -count));
        self.updates.extend(new.map(|row| (row, count)));
        Ok(())
    }

    fn fire(
        &mut self,
        attempt: &mut Attempt<'_>,
        firing: &Firing,
        mut change: RowChange,
    ) -> Result<()> {
        if firing.planned().call_before() {
            self.bytes += size_of::<RowChange>()
                + change
                    .old
                    .iter()
                    .chain(&change.new)
                    .map(Row::heap_bytes)
                    .sum::<usize>();
            self.calling.push(change);
        } else if firing.compute_before(&mut change)? {
            self.push(
                change.old.clone().unwrap_or_else(Row::empty),
                change.new.take(),
                1,
            )?;
            change.new = self
                .updates
                .last()
                .filter(|(_, diff)| *diff > 0)
                .map(|(row, _)| row.clone());
            firing.queue(attempt, change)?;
        }
        Ok(())
    }

    fn spill(&mut self, attempt: &mut Attempt<'_>) -> Result<()> {
        if self.bytes < load::CHUNK_BYTES
            || !self.calling.is_empty()
            || attempt.txn.current().is_in_round()
        {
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

    /// Returns the changes that still have to pass their triggers.
    fn write(self, attempt: &mut Attempt<'_>) -> Result<Option<(Vec<RowChange>, NewRows)>> {
        if !self.calling.is_empty() {
            return Ok(Some((self.calling, self.new_rows)));
        }
        let (link, point) = (self.link, self.point);
        drop(self.memory);
        if let Some(mut writer) = self.load {
            load::push(attempt, point, link.child, &mut writer, &self.updates)?;
            return load::finish(attempt, point, link.child, writer).map(|()| None);
        }
        let children = self.updates.iter().filter(|(_, diff)| *diff < 0);
        read_rows(attempt.txn, link.child_table, children.map(|(row, _)| row));
        scratch::write(
            attempt,
            point,
            link.child,
            link.child_table.shard,
            self.updates,
            WriteKind::Change,
        )?;
        Ok(None)
    }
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
