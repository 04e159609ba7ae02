//! AFTER triggers: at the end of their statement, or, if they are deferred, of the transaction.

use super::call::{TriggerCall, owner_of, visible};
use crate::transaction::snapshot::known_point;
use catalog::Catalog;
use catalog::rules::Deferral;
use catalog::triggers::{Event, Trigger};
use planner::statement::{NEW_ROWS, OLD_ROWS};
use repr::error::Result;
use repr::{Diff, GlobalId, Row, SqlError, SqlState};
use session::Attempt;
use session::transaction::events::{DeferredEvent, RowChange, TableEvents};
use session::transaction::failure::Failure;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type TransitionRows = BTreeMap<(GlobalId, Event), Arc<Vec<(Row, Diff)>>>;

/// The deferred events that fire.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Due {
    /// The events whose constraints SET CONSTRAINTS has made immediate.
    Immediate,
    All,
}

/// Fires the triggers that the statement which has just ended has queued.
pub async fn fire_queued(attempt: &mut Attempt<'_>) -> Result<(), Failure> {
    let mut queues = vec![];
    let tables = attempt.txn.current_mut().take_events();
    for events in &tables {
        let role = attempt
            .context
            .is_of_server()
            .then(|| owner_of(&catalog(attempt), &events.table));
        let role = role
            .transpose()?
            .unwrap_or_else(|| Arc::from(attempt.context.role()));
        let mut queue = Queue {
            events,
            role,
            deferred: BTreeSet::new(),
            transition_rows: BTreeMap::new(),
        };
        queue.defer(attempt)?;
        queues.push(queue);
    }
    // The statement's deferred events thus come before those that its immediate triggers cause.
    for mut queue in queues {
        let (events, attempt) = (queue.events, &mut attempt.nested());
        for (change, due) in events.rows() {
            for trigger in due {
                queue.fire(attempt, trigger, change).await?;
            }
        }
        for &(ref trigger, event) in &events.statement_triggers {
            queue
                .fire(attempt, trigger, &RowChange::of_statement(event))
                .await?;
        }
    }
    Ok(())
}

/// The events of one table, while they fire.
struct Queue<'a> {
    events: &'a TableEvents,
    role: Arc<str>,
    /// The triggers whose events have moved to the transaction.
    deferred: BTreeSet<GlobalId>,
    transition_rows: TransitionRows,
}

impl Queue<'_> {
    /// Only row triggers can be deferred.
    fn defer(&mut self, attempt: &mut Attempt<'_>) -> Result<()> {
        for (change, due) in self.events.rows() {
            for trigger in due {
                if is_deferred(attempt, trigger) {
                    self.deferred.insert(trigger.id);
                    let event = self.event(trigger, change);
                    attempt
                        .txn
                        .deferred_events_mut()
                        .push(event, attempt.memory)?;
                }
            }
        }
        Ok(())
    }

    async fn fire(
        &mut self,
        attempt: &mut Attempt<'_>,
        trigger: &Arc<Trigger>,
        change: &RowChange,
    ) -> Result<(), Failure> {
        if self.deferred.contains(&trigger.id) {
            return Ok(());
        }
        self.show_transition_tables(attempt, trigger, change.event);
        fire(attempt, &self.event(trigger, change)).await
    }

    fn event(&self, trigger: &Arc<Trigger>, change: &RowChange) -> DeferredEvent {
        DeferredEvent {
            table: Arc::clone(&self.events.table),
            trigger: Arc::clone(trigger),
            change: change.clone(),
            role: Arc::clone(&self.role),
        }
    }

    fn show_transition_tables(
        &mut self,
        attempt: &mut Attempt<'_>,
        trigger: &Trigger,
        event: Event,
    ) {
        let named = [
            (&trigger.old_table, OLD_ROWS),
            (&trigger.new_table, NEW_ROWS),
        ];
        for (_, relation) in named.into_iter().filter(|(name, _)| name.is_some()) {
            let rows = self
                .transition_rows
                .entry((relation, event))
                .or_insert_with(|| {
                    let changes = self
                        .events
                        .rows()
                        .iter()
                        .map(|(change, _)| change)
                        .filter(|of| of.event == event);
                    let rows = changes.filter_map(|of| {
                        if relation == OLD_ROWS {
                            of.old.as_ref()
                        } else {
                            of.new.as_ref()
                        }
                    });
                    Arc::new(
                        rows.map(|row| (visible(&self.events.table, row), 1))
                            .collect(),
                    )
                });
            attempt
                .txn
                .current_mut()
                .share_computed_rows(relation, Arc::clone(rows));
        }
    }
}

/// Fires deferred events, also those that these queue.
pub async fn fire_deferred(attempt: &mut Attempt<'_>, due: Due) -> Result<(), Failure> {
    let mut at = 0;
    while at < attempt.txn.deferred_events().count() {
        let waiting = attempt.txn.deferred_events().waiting(at);
        if let Some(event) = waiting
            .filter(|of| due == Due::All || !is_deferred(attempt, &of.trigger))
            .cloned()
        {
            let savepoints = attempt.txn.savepoints().count();
            attempt.txn.deferred_events_mut().note_fired(at, savepoints);
            fire(attempt, &event).await?;
        }
        at += 1;
    }
    Ok(())
}

/// # Errors
/// 55006 if deferred events have rows of the table, which a change of it would outdate.
pub fn check_has_no_events(
    attempt: &Attempt<'_>,
    statement: &str,
    table: &catalog::Item,
) -> Result<()> {
    if attempt.txn.deferred_events().wait_for(table.id) {
        return Err(pending_events(statement, &table.name));
    }
    Ok(())
}

async fn fire(attempt: &mut Attempt<'_>, event: &DeferredEvent) -> Result<(), Failure> {
    attempt.cancel.check()?;
    let catalog = catalog(attempt);
    // An earlier trigger may have dropped this one, or its table.
    let Some(trigger) = catalog
        .triggers_of(event.table.id)
        .iter()
        .find(|now| now.id == event.trigger.id)
    else {
        return Ok(());
    };
    let table = catalog
        .item(event.table.id)
        .filter(|now| now.columns() == event.table.columns());
    let call = TriggerCall {
        table: table.ok_or_else(|| pending_events("ALTER TABLE", &event.table.name))?,
        trigger,
        change: &event.change,
        role: Some(&event.role),
    };
    call.run(attempt).await.map(drop)
}

fn is_deferred(attempt: &Attempt<'_>, trigger: &Trigger) -> bool {
    attempt.txn.references().is_deferred(
        trigger.id,
        trigger.deferral.unwrap_or(Deferral::NotDeferrable),
    )
}

fn catalog(attempt: &Attempt<'_>) -> Arc<Catalog> {
    let point = known_point(attempt.adapter, attempt.txn);
    Arc::clone(attempt.txn.snapshot().view(&point).0.catalog())
}

fn pending_events(statement: &str, table: &str) -> SqlError {
    let message = format!("cannot {statement} \"{table}\" because it has pending trigger events");
    SqlError::new(SqlState::OBJECT_IN_USE, message)
}
