//! The events for which AFTER triggers have yet to fire: at the end of their statement, or of the
//! transaction. `executor::trigger` fires them.

use catalog::Item;
use catalog::triggers::{Event, Trigger};
use plan::memory::{Pool, Reservation};
use repr::error::Result;
use repr::{GlobalId, Row};
use std::sync::Arc;

/// The change of one row.
#[derive(Clone, Debug)]
pub struct RowChange {
    pub event: Event,
    pub old: Option<Row>,
    pub new: Option<Row>,
}

/// The events of one statement on one table.
pub struct TableEvents {
    pub table: Arc<Item>,
    /// The events whose statement triggers are fired or queued.
    pub begun: Vec<Event>,
    pub statement_triggers: Vec<(Arc<Trigger>, Event)>,
    /// Each with the row triggers whose condition has held. The others are for transition tables.
    rows: Vec<(RowChange, Vec<Arc<Trigger>>)>,
    bytes: usize,
    memory: Option<Reservation>,
}

/// An event of a constraint trigger that waits for the end of the transaction.
#[derive(Clone)]
pub struct DeferredEvent {
    pub table: Arc<Item>,
    pub trigger: Arc<Trigger>,
    pub change: RowChange,
    /// The role that has queued it.
    pub role: Arc<str>,
}

#[derive(Default)]
pub struct DeferredEvents {
    /// Each with the number of savepoints that the block had set when it fired, if it has.
    events: Vec<(DeferredEvent, Option<u64>)>,
    bytes: usize,
    memory: Option<Reservation>,
}

impl RowChange {
    /// A statement trigger gets no rows.
    pub fn of_statement(event: Event) -> RowChange {
        RowChange {
            event,
            old: None,
            new: None,
        }
    }

    fn bytes(&self) -> usize {
        let rows = self.old.iter().chain(&self.new);
        2 * size_of::<DeferredEvent>() + rows.map(Row::heap_bytes).sum::<usize>()
    }
}

impl TableEvents {
    pub fn new(table: Arc<Item>) -> TableEvents {
        TableEvents {
            table,
            begun: vec![],
            statement_triggers: vec![],
            rows: vec![],
            bytes: 0,
            memory: None,
        }
    }

    /// # Errors
    /// 53200 if the events do not fit into the statement's memory.
    pub fn push(
        &mut self,
        change: RowChange,
        due: Vec<Arc<Trigger>>,
        pool: &Arc<Pool>,
    ) -> Result<()> {
        self.bytes += change.bytes();
        self.rows.push((change, due));
        pool.hold(&mut self.memory, self.bytes).map_err(too_many)
    }

    pub fn rows(&self) -> &[(RowChange, Vec<Arc<Trigger>>)] {
        &self.rows
    }
}

impl DeferredEvents {
    pub fn push(&mut self, event: DeferredEvent, pool: &Arc<Pool>) -> Result<()> {
        self.bytes += event.change.bytes();
        self.events.push((event, None));
        pool.hold(&mut self.memory, self.bytes).map_err(too_many)
    }

    /// Also counts those that have fired.
    pub fn count(&self) -> usize {
        self.events.len()
    }

    /// The event at this position, unless it has fired.
    pub fn waiting(&self, at: usize) -> Option<&DeferredEvent> {
        let (event, fired) = self.events.get(at)?;
        fired.is_none().then_some(event)
    }

    pub fn note_fired(&mut self, at: usize, savepoints: u64) {
        self.events[at].1 = Some(savepoints);
    }

    /// Whether an event of this table has not fired yet.
    pub fn wait_for(&self, table: GlobalId) -> bool {
        (self.events.iter()).any(|(event, fired)| fired.is_none() && event.table.id == table)
    }

    /// Returns to a savepoint, before which there were `count` events.
    pub(super) fn undo(&mut self, savepoint: u64, count: usize) {
        let undone = self.events.drain(count.min(self.events.len())..);
        self.bytes -= undone.map(|(event, _)| event.change.bytes()).sum::<usize>();
        for (_, fired) in &mut self.events {
            fired.take_if(|after| *after >= savepoint);
        }
    }
}

fn too_many(error: repr::SqlError) -> repr::SqlError {
    error.with_hint("The rows for AFTER triggers wait in memory. Change fewer rows at a time.")
}
