//! Delays updates of future times until the frontier reaches them.
//!
//! Temporal filters schedule retractions far ahead. An arrangement would sort and scan them again at
//! every step, so they wait here, in a trace whose keys are the times at which they are due. When the
//! frontier passes a key, its rows are sent, and retracted from the trace. Reads begin after the last key
//! that was sent, so they never go through those retractions.

use super::activity::TablesUpper;
use super::floor::Floor;
use super::inbox::Inbox;
use super::state_trace::StateTrace;
use crate::data::key::Key;
use crate::data::rows::Item;
use crate::data::types::{Append, Rows, T, Update, Updates, WideDiff, total};
use crate::data::updates::MESSAGE_UPDATES;
use crate::operator::channel;
use crate::operator::message_time::MessageTime;
use crate::pace::{SchedulerHandle, Slice, Stall};
use crate::trace::batcher::Batcher;
use crate::trace::chunks::Selection;
use crate::trace::footprint::Footprint;
use crate::trace::key_reader::KeyReader;
use crate::trace::registry::TraceRegistry;
use crate::trace::resources::Resources;
use fault_injection::Bug;
use repr::{Datum, Row, RowPacker};
use std::rc::Rc;
use timely::container::NoopBuilder;
use timely::dataflow::operators::Capability;
use timely::dataflow::operators::generic::Operator;

/// The same collection, but an update is sent only when the tables have reached its time. When the
/// dataflow is dropped, waiting updates are discarded.
pub fn delay<'s>(rows: Rows<'s>, tables_upper: TablesUpper, footprint: &Footprint) -> Rows<'s> {
    let scope = rows.scope();
    rows.unary_frontier::<NoopBuilder<Updates>, _, _, _>(
        channel::local(),
        "TemporalDelay",
        move |capability, info| {
            let scheduler =
                SchedulerHandle::new(&info.address, scope.activator_for(Rc::clone(&info.address)));
            let resources = Resources::new(footprint, scope, &info.address);
            let trace = StateTrace::new(scope, &info.address, &scheduler, &resources);
            let mut delay = Delay {
                inbox: Inbox::default(),
                tables_upper,
                batcher: trace.new_batcher(),
                trace,
                registry: Rc::clone(footprint.registry()),
                floor: Floor::building(),
                upper: Some(0),
                unsealed_due: None,
                next_due: footprint.registry().resumed_at().map(|time| time + 1),
                reader: None,
                held: Some(capability),
            };
            move |(input, frontier), output| {
                delay.inbox.receive(input);
                let mut send = |capability: &Capability<T>, mut updates: Updates| {
                    output
                        .session_with_builder(capability)
                        .give_container(&mut updates);
                };
                let progress = if resources.is_dropped() {
                    (delay.inbox, delay.held) = Default::default();
                    Ok(())
                } else {
                    delay.resume_work(
                        frontier.frontier().first().copied(),
                        &mut scheduler.begin(),
                        &mut send,
                    )
                };
                let is_behind = progress == Err(Stall::OutOfTime);
                scheduler.end(is_behind);
                delay.downgrade();
                delay.batcher.account_memory(delay.inbox.heap_bytes());
                delay.trace.merge(is_behind);
            }
        },
    )
}

struct Delay {
    inbox: Inbox<Updates>,
    tables_upper: TablesUpper,
    registry: Rc<TraceRegistry>,
    /// Changes of the trace. Their times only count its batches.
    batcher: Batcher,
    trace: StateTrace,
    floor: Floor,
    /// The frontier at the last seal: the trace gets all updates that are due before it.
    upper: Option<T>,
    /// No update is due earlier: of those that have arrived since, and of the others.
    unsealed_due: Option<T>,
    next_due: Option<T>,
    /// Set while the updates before `upper` are being sent.
    reader: Option<KeyReader>,
    held: Option<Capability<T>>,
}

type Sender<'a> = &'a mut dyn FnMut(&Capability<T>, Updates);

impl Delay {
    fn resume_work(
        &mut self,
        frontier: Option<T>,
        slice: &mut Slice<'_>,
        send: Sender<'_>,
    ) -> Result<(), Stall> {
        while !self.inbox.is_empty() {
            slice.next_piece()?;
            self.take_message(send);
        }
        if frontier.is_none() {
            // Updates of future times now wait in other operators.
            self.registry.note_other_state();
        }
        loop {
            if self.batcher.is_sealing() {
                self.trace.insert(self.batcher.resume_work(slice)?);
            } else if let Some(from) = self.next_due.filter(|due| is_before(*due, self.upper)) {
                slice.next_piece()?;
                let mut due = Updates::default();
                let progress = self.take_due(from, &mut due);
                send(self.held.as_ref().expect("held while updates wait"), due);
                progress?;
            } else if self.upper != frontier || self.reader.is_some() {
                // After a read, this seals its retractions.
                (self.upper, self.reader) = (frontier, None);
                self.next_due = earlier(self.next_due, self.unsealed_due.take());
                if self.batcher.earliest().is_some() {
                    self.batcher.seal(Some(self.batcher.upper() + 1));
                }
            } else {
                self.trace.advance_to(frontier);
                return self.batcher.tidy(slice);
            }
        }
    }

    fn take_message(&mut self, send: Sender<'_>) {
        let Some((capability, updates)) = self.inbox.next() else {
            return;
        };
        let capability = capability.retain(0);
        // The frontier will soon pass the times of the tables, and sending early does no harm.
        let barrier = self
            .registry
            .barrier()
            .filter(|_| !Bug::TemporalFilterPassesBarrier.is_active());
        let upper = barrier.unwrap_or(self.tables_upper.get());
        let (now, batch) = (
            upper.saturating_sub(1).max(*capability.time()),
            self.batcher.upper(),
        );
        let (mut present, mut later) = (Updates::default(), Updates::default());
        for update in updates.iter() {
            if update.time > now {
                self.unsealed_due = earlier(self.unsealed_due, Some(update.time));
                later.push_with(
                    |key| key.append_datum(&Datum::MzTimestamp(update.time)),
                    |value| value.append_row(update.value),
                    batch,
                    update.diff,
                );
            } else {
                present.push(update);
            }
        }
        self.batcher.append(later);
        send(&capability, present);
        if self
            .held
            .as_ref()
            .is_none_or(|held| capability.time() < held.time())
        {
            self.held = Some(capability);
        }
    }

    /// Moves some of the updates that are due at `from` or later from the trace to `out`.
    fn take_due(&mut self, from: T, out: &mut Updates) -> Result<(), Stall> {
        let from = Key::new(key_of(from).as_ref(), &mut vec![]);
        let open = || self.trace.read(|| Selection::From(from.clone()));
        let reader = self.reader.get_or_insert_with(open);
        let (mut steps, mut packer) = (MESSAGE_UPDATES, RowPacker::new());
        // After a long pause, each of many rows would otherwise have a time of its own.
        let floor = self.floor.get();
        while steps > 0 {
            let Some((key, _)) = reader.seek(Some(from.as_ref()))? else {
                self.next_due = None;
                break;
            };
            let Datum::MzTimestamp(due) = key.decode(&mut packer).column(0) else {
                unreachable!("a key is a time")
            };
            self.next_due = Some(due);
            if !is_before(due, self.upper) {
                break;
            }
            let key = Key::owned(key);
            reader.read(key.as_ref(), &mut steps, |row, updates| {
                let diff = total(updates);
                if diff != WideDiff::ZERO {
                    out.push_row(row, due.max(floor), diff);
                    let batch = self.batcher.upper();
                    self.batcher.push(Update {
                        key: packer.as_row_ref(),
                        value: row,
                        time: batch,
                        diff: -diff,
                    });
                }
            })?;
        }
        Ok(())
    }

    fn downgrade(&mut self) {
        match earlier(self.next_due, self.unsealed_due).zip(self.held.as_mut()) {
            Some((time, held)) => held.downgrade(&time),
            None => self.held = None,
        }
    }
}

fn key_of(due: T) -> Row {
    Row::pack([Datum::MzTimestamp(due)])
}

fn is_before(time: T, frontier: Option<T>) -> bool {
    frontier.is_none_or(|frontier| time < frontier)
}

fn earlier(a: Option<T>, b: Option<T>) -> Option<T> {
    a.into_iter().chain(b).min()
}
