//! Fires triggers, at the gateway and before the commit. A write has these phases:
//!
//! 1. BEFORE STATEMENT triggers fire, even if no row matches ([`Firing::begin`]).
//! 2. The target rows are computed from the statement's first state.
//! 3. Each row passes the BEFORE ROW triggers ([`Firing::before`]) and the table's rules. It is written,
//!    and its change is queued for the AFTER triggers whose conditions hold ([`Firing::queue`]).
//! 4. Foreign keys act, and their rows pass these phases, too.
//! 5. The statement's attempt is kept, and the queued triggers fire like statements of their own
//!    ([`after`]). So they wait for locks without losing the statement's work.
//!
//! A BEFORE ROW trigger that only computes is an expression. With any other, the rows are written one by
//! one, so that it sees the earlier ones.

pub mod after;
mod call;

use crate::routine::{CallKind, Pin, check_is_in_block};
use call::{TriggerCall, owner_of};
use catalog::triggers::{Event, Timing};
use catalog::{Catalog, Item};
use optimizer::optimize::looks_into_catalog;
use plan::ScalarExpr;
use plan::scalar::EvalCtx;
use planner::routine::trigger::{FiringMode, PlannedTrigger, TableTriggers, visible_columns};
use repr::error::Result;
use repr::{Datum, Row, RowArena, Timestamp};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::values::{fill_in, has_session_values, with_values};
use session::transaction::events::RowChange;
use session::transaction::failure::Failure;
use std::sync::Arc;

/// The triggers of one table, for the rows of one statement.
pub struct Firing {
    planned: Arc<TableTriggers>,
    ctx: EvalCtx,
    /// The role as which BEFORE triggers run, unless it is the current one.
    role: Option<Arc<str>>,
}

impl Firing {
    pub fn new(
        attempt: &Attempt<'_>,
        planned: &Arc<TableTriggers>,
        point: &ReadPoint,
    ) -> Result<Firing, Failure> {
        if planned.call_before() || planned.call_after() {
            check_is_in_block(attempt)?;
        }
        let catalog = attempt.txn.snapshot().view(point).0.catalog();
        let ctx = match planned.exprs().any(looks_into_catalog) {
            true => attempt.context.eval_context(catalog),
            false => attempt.context.eval.clone(),
        };
        let role = attempt
            .context
            .is_of_server()
            .then(|| owner_of(catalog, &planned.table));
        Ok(Firing {
            planned: with_session_values(attempt, planned, catalog, point.ts),
            ctx,
            role: role.transpose()?,
        })
    }

    /// For a write that has no compiled plan. `None` if it fires no trigger.
    pub fn plan(
        attempt: &Attempt<'_>,
        table: &Arc<Item>,
        events: &[Event],
        point: &ReadPoint,
    ) -> Result<Option<Firing>, Failure> {
        Firing::plan_as(attempt, table, events, &[], attempt.firing_mode(), point)
    }

    /// The same for the action of a foreign key that assigns these columns. As in PostgreSQL, its BEFORE
    /// triggers run as the owner of their table.
    pub(crate) fn plan_action(
        attempt: &Attempt<'_>,
        table: &Arc<Item>,
        events: &[Event],
        assigned: &[usize],
        point: &ReadPoint,
    ) -> Result<Option<Firing>, Failure> {
        let owner = owner_of(attempt.txn.snapshot().view(point).0.catalog(), table)?;
        let mut mode = attempt.firing_mode();
        mode.as_owner |= *owner != *attempt.context.role();
        let firing = Firing::plan_as(attempt, table, events, assigned, mode, point)?;
        let role = Some(owner);
        Ok(firing.map(|firing| Firing { role, ..firing }))
    }

    fn plan_as(
        attempt: &Attempt<'_>,
        table: &Arc<Item>,
        events: &[Event],
        assigned: &[usize],
        mode: FiringMode,
        point: &ReadPoint,
    ) -> Result<Option<Firing>, Failure> {
        let catalog = attempt.txn.snapshot().view(point).0.catalog();
        if catalog.triggers_of(table.id).is_empty() {
            return Ok(None);
        }
        let plan = || {
            with_values(attempt, catalog, |of| {
                TableTriggers::plan(of.view, table, events, assigned, mode)
            })
        };
        let planned = crate::prepare::preparer(attempt).limited(plan)?.0?;
        planned
            .map(|planned| Firing::new(attempt, &Arc::new(planned), point))
            .transpose()
    }

    pub fn planned(&self) -> &Arc<TableTriggers> {
        &self.planned
    }

    /// Fires the BEFORE STATEMENT triggers, and queues the AFTER STATEMENT triggers. Each fires once for a
    /// statement, however many of its parts write to the table.
    pub async fn begin(&self, attempt: &mut Attempt<'_>) -> Result<(), Failure> {
        for event in self.queue_statement(attempt)? {
            let change = RowChange::of_statement(event);
            for trigger in &self.planned.triggers {
                if trigger.is(Timing::Before, false)
                    && trigger.event == event
                    && self.holds(trigger, &change)?
                {
                    self.call(attempt, trigger, &change).await?;
                }
            }
        }
        Ok(())
    }

    /// The part of [`Firing::begin`] that calls nothing. Returns the events that are new to the statement.
    pub(crate) fn queue_statement(&self, attempt: &mut Attempt<'_>) -> Result<Vec<Event>> {
        if self
            .planned
            .triggers
            .iter()
            .all(|of| of.trigger.is_for_rows)
        {
            return Ok(vec![]);
        }
        let queued = attempt.txn.current_mut().events_of(&self.planned.table);
        let events = self.planned.events.iter().copied();
        let events = Vec::from_iter(events.filter(|event| !queued.begun.contains(event)));
        queued.begun.extend(&events);
        for &event in events.iter().rev() {
            for trigger in self
                .planned
                .of(Timing::After, false)
                .filter(|of| of.event == event)
            {
                if self.holds(trigger, &RowChange::of_statement(event))? {
                    queued
                        .statement_triggers
                        .push((Arc::clone(&trigger.trigger), event));
                }
            }
        }
        Ok(events)
    }

    /// Fires the BEFORE ROW or INSTEAD OF triggers, which may replace the new row. Returns false if one
    /// skips the change.
    pub async fn before(
        &self,
        attempt: &mut Attempt<'_>,
        change: &mut RowChange,
    ) -> Result<bool, Failure> {
        for trigger in &self.planned.triggers {
            if !trigger.trigger.is_for_rows
                || trigger.trigger.timing == Timing::After
                || trigger.event != change.event
                || !self.holds(trigger, change)?
            {
                continue;
            }
            let result = match &trigger.body {
                Some(body) => self.evaluate(body, change)?,
                None => Box::pin(self.call(attempt, trigger, change)).await?,
            };
            if !self.follow(change, &result) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// As [`Firing::before`], unless the triggers [need the session](TableTriggers::call_by_row).
    pub(crate) fn compute_before(&self, change: &mut RowChange) -> Result<bool> {
        for trigger in self.planned.of(Timing::Before, true) {
            if let Some(body) = trigger
                .body
                .as_ref()
                .filter(|_| trigger.event == change.event)
                && self.holds(trigger, change)?
                && let result = self.evaluate(body, change)?
                && !self.follow(change, &result)
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether [`Firing::queue`] has to get the changes.
    pub fn queues_rows(&self) -> bool {
        let mut after = self
            .planned
            .triggers
            .iter()
            .filter(|of| of.trigger.timing == Timing::After);
        after.any(|of| of.trigger.is_for_rows || of.trigger.has_transition_tables())
    }

    /// Queues a change that has been made.
    pub fn queue(&self, attempt: &mut Attempt<'_>, change: RowChange) -> Result<()> {
        let (mut due, mut is_in_table) = (vec![], false);
        for trigger in self
            .planned
            .triggers
            .iter()
            .filter(|of| of.event == change.event)
        {
            let of = &trigger.trigger;
            is_in_table |= of.has_transition_tables();
            if of.timing == Timing::After && of.is_for_rows && self.holds(trigger, &change)? {
                due.push(Arc::clone(of));
            }
        }
        if due.is_empty() && !is_in_table {
            return Ok(());
        }
        attempt
            .txn
            .current_mut()
            .events_of(&self.planned.table)
            .push(change, due, attempt.memory)
    }

    async fn call(
        &self,
        attempt: &mut Attempt<'_>,
        trigger: &PlannedTrigger,
        change: &RowChange,
    ) -> Result<Row, Failure> {
        let call = TriggerCall {
            table: &self.planned.table,
            trigger: &trigger.trigger,
            change,
            role: self.role.as_deref(),
        };
        if attempt.txn.current().only_calls() {
            return call.run(attempt).await;
        }
        let pin = Pin::new(attempt, CallKind::ByRow)?;
        let result = call.run(attempt).await;
        pin.end(attempt, result)
    }

    /// Takes over the row that a BEFORE trigger has returned. Returns false if that is NULL.
    fn follow(&self, change: &mut RowChange, result: &Row) -> bool {
        let Datum::Record(fields) = result.column(0) else {
            return false;
        };
        if let Some(new) = &mut change.new {
            let mut columns = new.unpack();
            for (column, value) in visible_columns(&self.planned.table).zip(fields.iter()) {
                columns[column] = value;
            }
            *new = Row::pack_slice(&columns);
        }
        true
    }

    fn holds(&self, trigger: &PlannedTrigger, change: &RowChange) -> Result<bool> {
        match &trigger.condition {
            Some(condition) => Ok(self.evaluate(condition, change)?.column(0) == Datum::TRUE),
            None => Ok(true),
        }
    }

    fn evaluate(&self, expr: &ScalarExpr, change: &RowChange) -> Result<Row> {
        let arity = self.planned.table.columns().map_or(0, <[_]>::len);
        let (arena, mut columns) = (RowArena::new(), Vec::with_capacity(2 * arity));
        for (row, end) in [(&change.old, arity), (&change.new, 2 * arity)] {
            columns.extend(row.iter().flatten());
            columns.resize(end, Datum::Null);
        }
        plan::guarded(|| Ok(Row::pack_slice(&[expr.eval(&self.ctx, &columns, &arena)?])))
    }
}

/// Plans leave values such as `now()` open in their triggers, so that later statements can use them.
fn with_session_values(
    attempt: &Attempt<'_>,
    planned: &Arc<TableTriggers>,
    catalog: &Arc<Catalog>,
    ts: Timestamp,
) -> Arc<TableTriggers> {
    if !planned.exprs().any(has_session_values) {
        return Arc::clone(planned);
    }
    let mut filled = TableTriggers::clone(planned);
    for expr in filled.exprs_mut() {
        expr.fix_time(ts);
        fill_in(attempt, catalog, expr);
    }
    Arc::new(filled)
}
