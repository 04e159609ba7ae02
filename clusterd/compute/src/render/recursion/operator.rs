//! The one timely operator of a loop. It gives changes to a [`Logic`] one time after another, in
//! pieces, and tells it when a round is complete.
//!
//! Timely orders the pairs (time, round) lexicographically. So when the frontier has reached a
//! time, all rounds of earlier times are complete, and the changes of this time may be taken, in
//! any order of their rounds.

use crate::data::chunked_vec::{ChunkedVec, Items};
use crate::data::error_row;
use crate::data::shape::key_hash;
use crate::data::types::{T, WideDiff};
use crate::data::updates::MESSAGE_UPDATES;
use crate::operator::message_time::MessageTime;
use crate::operator::pieces::BYTES_PER_ROW;
use crate::pace::{self, SchedulerHandle};
use crate::trace::footprint::Footprint;
use repr::{Datum, Row, SqlError};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use timely::dataflow::channels::pact::{Exchange, Pipeline};
use timely::dataflow::channels::pushers;
use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;
use timely::dataflow::operators::{Capability, InputCapability};
use timely::dataflow::{Scope, Stream};

pub type Round = u64;
pub type Time = (T, Round);

/// A change of a collection in the loop.
#[derive(Clone, Serialize, Deserialize)]
pub struct Change {
    /// Empty, except on the way to an operator that needs one.
    pub key: Row,
    pub row: Row,
    pub time: Time,
    pub diff: WideDiff,
}

impl Change {
    pub fn new(row: Row, time: Time, diff: WideDiff) -> Change {
        Change {
            key: Row::empty(),
            row,
            time,
            diff,
        }
    }

    /// A number for one worker: see [`Route::Worker`].
    pub fn for_worker(worker: usize, time: Time, number: WideDiff) -> Change {
        Change {
            key: Row::pack_slice(&[Datum::Int64(worker as i64)]),
            ..Change::new(Row::empty(), time, number)
        }
    }

    fn bytes(&self) -> usize {
        size_of::<(usize, Change)>() + self.key.heap_bytes() + self.row.heap_bytes()
    }
}

pub type Changes<'i> = Stream<'i, Time, Vec<Change>>;

/// The streams of one input, and which worker gets a change.
pub type Input<'i> = (Vec<Changes<'i>>, Route);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Route {
    Local,
    Key,
    Row,
    /// The key is the number of the worker.
    Worker,
}

/// What an operator does. It may send changes at the time that it is called for, and in later
/// rounds of that time.
pub trait Logic: 'static {
    /// Takes a change of an input. All work for earlier times is done.
    fn accept(&mut self, input: usize, change: Change, out: &mut Output);

    /// Does a part of the work that the last change has left; returns false if there was none.
    fn resume(&mut self, _out: &mut Output) -> bool {
        false
    }

    /// Called after some changes of this time and round.
    fn flush(&mut self, _time: Time, _out: &mut Output) {}

    /// Called for a round given to [`Output::notify_at`], once all changes up to it are accepted.
    /// Does a part of the work, and returns whether that was all.
    fn complete(&mut self, _time: Time, _out: &mut Output) -> bool {
        true
    }

    /// Approximate bytes of the state.
    fn bytes(&self) -> usize {
        0
    }
}

/// The outputs of an operator of the step.
pub const ROWS: usize = 0;
pub const ERRORS: usize = 1;

/// Rows processed between two clock checks.
pub const PIECE: usize = 128;

/// What a [`Logic`] produces.
pub struct Output {
    ports: Vec<Vec<Change>>,
    notifications: BTreeSet<Time>,
    /// The cost of the current piece, in rows.
    pub effort: usize,
}

impl Output {
    /// Whether the current piece may go on.
    pub fn has_time(&self) -> bool {
        self.effort < PIECE && !pace::is_piece_spent()
    }

    pub fn push(&mut self, port: usize, change: Change) {
        self.effort += change.row.byte_len() / BYTES_PER_ROW;
        self.ports[port].push(change);
    }

    /// Sends a row, if there is one, or an error.
    pub fn push_result(&mut self, row: Result<Option<Row>, SqlError>, time: Time, diff: WideDiff) {
        match row {
            Ok(None) => {}
            Ok(Some(row)) => self.push(ROWS, Change::new(row, time, diff)),
            Err(error) => self.push(ERRORS, Change::new(error_row::to_row(&error), time, diff)),
        }
    }

    /// Asks for a call of [`Logic::complete`].
    pub fn notify_at(&mut self, time: Time) {
        self.notifications.insert(time);
    }

    /// Sends the containers that have at least `len` changes.
    fn send(&mut self, len: usize, pushers: &mut [Pusher], held: &[Capability<Time>]) {
        for (port, changes) in self.ports.iter_mut().enumerate() {
            if changes.len() >= len {
                (pushers[port].activate()).give(&held[port], &mut std::mem::take(changes));
            }
        }
    }
}

type Pusher = pushers::Output<Time, Vec<Change>>;

/// Changes that are not accepted yet, each with the number of its input.
#[derive(Default)]
struct Queue {
    waiting: BTreeMap<Time, ChunkedVec<(usize, Change)>>,
    current: Option<(Time, Items<(usize, Change)>)>,
    bytes: usize,
}

impl Queue {
    fn push(&mut self, input: usize, change: Change) {
        self.bytes += change.bytes();
        let changes = self.waiting.entry(change.time).or_default();
        changes.push((input, change));
    }

    /// Does a little work; returns false if none can be done before the frontier moves.
    fn advance(&mut self, logic: &mut dyn Logic, frontier: Option<Time>, out: &mut Output) -> bool {
        out.effort += 1;
        if let Some((time, changes)) = &mut self.current {
            if logic.resume(out) {
                return true;
            }
            if let Some((input, change)) = changes.next() {
                self.bytes -= change.bytes();
                logic.accept(input, change, out);
            } else {
                logic.flush(*time, out);
                self.current = None;
            }
            return true;
        }
        let notification = out.notifications.first().copied();
        let mut unfinished = [frontier, notification].into_iter().flatten();
        if let Some(first) = self.waiting.first_entry()
            && unfinished.all(|(time, _)| time >= first.key().0)
        {
            let (time, changes) = first.remove_entry();
            self.current = Some((time, changes.into_iter()));
            return true;
        }
        let Some(time) = notification.filter(|time| frontier.is_none_or(|f| *time < f)) else {
            return false;
        };
        if logic.complete(time, out) {
            out.notifications.remove(&time);
        }
        true
    }

    fn earliest(&self) -> Option<Time> {
        let current = self.current.as_ref().map(|(time, _)| time);
        let times = current.into_iter().chain(self.waiting.keys().next());
        times.min().copied()
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        if let Some((_, changes)) = self.current.take() {
            pace::discard(changes);
        }
        if !self.waiting.is_empty() {
            pace::discard(std::mem::take(&mut self.waiting).into_values().flatten());
        }
    }
}

/// Shows the messages that have arrived on one stream.
type Puller = Box<dyn FnMut(&mut dyn FnMut(InputCapability<Time>, &mut Vec<Change>))>;

fn connect<'i>(builder: &mut OperatorBuilder<'i, Time>, from: Changes<'i>, route: Route) -> Puller {
    if route == Route::Local || from.scope().peers() == 1 {
        let mut input = builder.new_input(from, Pipeline);
        return Box::new(move |visit| input.for_each(visit));
    }
    let worker = move |change: &Change| match route {
        Route::Key => key_hash(change.key.as_ref()),
        Route::Row | Route::Local => key_hash(change.row.as_ref()),
        Route::Worker => change.key.column(0).unwrap_int64() as u64,
    };
    let mut input = builder.new_input(from, Exchange::new(worker));
    Box::new(move |visit| input.for_each(visit))
}

/// Builds the operator. When the dataflow is dropped, its remaining work is discarded.
pub fn build<'i>(
    scope: Scope<'i, Time>,
    name: String,
    inputs: Vec<Input<'i>>,
    outputs: usize,
    mut logic: Box<dyn Logic>,
    footprint: &Footprint,
) -> Vec<Changes<'i>> {
    let (dropped, gauge) = (footprint.dropped(), footprint.new_gauge());
    let mut builder = OperatorBuilder::new(name, scope);
    let address = builder.operator_info().address;
    let scheduler = SchedulerHandle::new(&address, scope.activator_for(Rc::clone(&address)));
    let mut pullers = vec![];
    for (input, (streams, route)) in inputs.into_iter().enumerate() {
        for stream in streams {
            pullers.push((input, connect(&mut builder, stream, route)));
        }
    }
    let (mut pushers, streams): (Vec<Pusher>, _) =
        (0..outputs).map(|_| builder.new_output()).unzip();
    let mut queue = Queue::default();
    let mut out = Output {
        ports: vec![vec![]; outputs],
        notifications: BTreeSet::new(),
        effort: 0,
    };
    // One for each output, while there is work.
    let mut held: Vec<Capability<Time>> = vec![];
    builder.build(move |_capabilities| {
        move |frontiers| {
            for (input, puller) in &mut pullers {
                puller(&mut |message, changes| {
                    if held.first().is_none_or(|held| message.time() < held.time()) {
                        held = (0..outputs).map(|port| message.retain(port)).collect();
                    }
                    for change in changes.drain(..) {
                        queue.push(*input, change);
                    }
                });
            }
            if held.is_empty() {
                return;
            }
            if dropped.get() {
                queue = Queue::default();
                out.notifications.clear();
            }
            let frontier = frontiers
                .iter()
                .filter_map(|input| input.frontier().first().copied())
                .min();
            let mut slice = scheduler.begin();
            let mut has_more = true;
            while has_more && slice.may_continue() {
                out.effort = 0;
                while has_more && out.has_time() {
                    has_more = queue.advance(&mut *logic, frontier, &mut out);
                }
                out.send(MESSAGE_UPDATES, &mut pushers, &held);
            }
            out.send(1, &mut pushers, &held);
            let notification = out.notifications.first().copied();
            match queue.earliest().into_iter().chain(notification).min() {
                Some(time) => held.iter_mut().for_each(|held| held.downgrade(&time)),
                None => held.clear(),
            }
            scheduler.end(has_more && !held.is_empty());
            gauge.set(queue.bytes + logic.bytes());
        }
    });
    streams
}
