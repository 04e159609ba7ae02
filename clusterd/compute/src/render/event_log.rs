//! Adds up timely's log events: how long each timely operator has run, and how many records each
//! channel has carried.
//!
//! Timely logs an event when it starts or stops an operator and when it sends a container. That
//! costs a reading of the clock, whatever the number of rows, and needs no code in the operators.
//! The events wait in a small buffer until it is full or somebody asks for the totals. Only
//! operators and channels get the logger, so a step in which none of them runs logs nothing.
//!
//! Operators and channels take their identifiers from one counter of the worker, so those of a
//! dataflow are a range.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use timely::logging::{ChannelsEvent, ScheduleEvent, StartStop, TimelyEvent, TimelyEventBuilder};
use timely::logging_core::Logger;
use timely::worker::Worker;

/// The name under which timely looks for its logger.
const TIMELY: &str = "timely";

type Events = Vec<(Duration, TimelyEvent)>;

/// The log of one worker. Clones share it.
#[derive(Clone)]
pub struct EventLog {
    logger: Logger<TimelyEventBuilder>,
    totals: Rc<RefCell<Totals>>,
}

/// What has been logged about an operator or a channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Total {
    /// Without the operators of a nested scope.
    pub busy_ns: u64,
    pub records: u64,
}

#[derive(Default)]
struct Totals {
    /// By the first identifier of each dataflow: one for each of its identifiers.
    dataflows: BTreeMap<usize, Box<[Total]>>,
    /// The operators that run now, the outermost first: their start, and the time of those within.
    running: Vec<(Duration, Duration)>,
    /// Those of the dataflow that is being built.
    channels: Vec<ChannelsEvent>,
}

impl EventLog {
    pub fn new(worker: &Worker) -> EventLog {
        let totals = Rc::<RefCell<Totals>>::default();
        let shared = Rc::clone(&totals);
        let add = move |_: &Duration, events: &mut Option<Events>| {
            if let Some(events) = events {
                shared.borrow_mut().add(events);
            }
        };
        let timer = worker.timer().expect("a worker has a timer");
        EventLog {
            logger: Logger::new(timer, Duration::ZERO, add),
            totals,
        }
    }

    /// Makes the operators and channels log that are built from now on.
    pub fn attach(&self, worker: &Worker) {
        if let Some(mut registry) = worker.log_register() {
            registry.insert_logger(TIMELY, self.logger.clone());
        }
    }

    /// Ends [`EventLog::attach`], starts totals for the dataflow with these identifiers, and
    /// returns its channels.
    pub fn detach(&self, worker: &Worker, identifiers: Range<usize>) -> Vec<ChannelsEvent> {
        if let Some(mut registry) = worker.log_register() {
            registry.remove(TIMELY);
        }
        self.logger.flush();
        let mut totals = self.totals.borrow_mut();
        let zeros = vec![Total::default(); identifiers.len()];
        totals.dataflows.insert(identifiers.start, zeros.into());
        std::mem::take(&mut totals.channels)
    }

    /// Logs `work` as a run of an operator with this identifier.
    pub fn timed<R>(&self, identifier: usize, work: impl FnOnce() -> R) -> R {
        let log = |event| self.logger.log(TimelyEvent::Schedule(event));
        log(ScheduleEvent::start(identifier));
        let result = work();
        log(ScheduleEvent::stop(identifier));
        result
    }

    /// The totals of the dataflow that begins with this identifier.
    pub fn totals(&self, first: usize) -> Box<[Total]> {
        self.logger.flush();
        let totals = self.totals.borrow();
        totals.dataflows.get(&first).cloned().unwrap_or_default()
    }

    /// Ignores the events of the dataflow that begins with this identifier from now on.
    pub fn forget(&self, first: usize) {
        self.totals.borrow_mut().dataflows.remove(&first);
    }
}

impl Totals {
    fn add(&mut self, events: &mut Events) {
        // Most events belong to the same dataflow as the one before.
        let (mut first, mut totals): (usize, &mut [Total]) = (0, &mut []);
        for (time, event) in events.drain(..) {
            let (identifier, busy, records) = match event {
                TimelyEvent::Schedule(event) if event.start_stop == StartStop::Start => {
                    self.running.push((time, Duration::ZERO));
                    continue;
                }
                TimelyEvent::Schedule(event) => {
                    let (start, nested) = self.running.pop().unwrap_or((time, Duration::ZERO));
                    let elapsed = time.saturating_sub(start);
                    if let Some((_, of_outer)) = self.running.last_mut() {
                        *of_outer += elapsed;
                    }
                    (event.id, elapsed.saturating_sub(nested), 0)
                }
                TimelyEvent::Messages(event) if event.is_send => {
                    (event.channel, Duration::ZERO, event.record_count)
                }
                TimelyEvent::Channels(channel) => {
                    self.channels.push(channel);
                    continue;
                }
                _ => continue,
            };
            if !(first..first + totals.len()).contains(&identifier) {
                (first, totals) = match self.dataflows.range_mut(..=identifier).next_back() {
                    Some((first, totals)) => (*first, &mut **totals),
                    None => (0, &mut [][..]),
                };
            }
            if let Some(total) = totals.get_mut(identifier - first) {
                total.busy_ns += busy.as_nanos() as u64;
                total.records += records.unsigned_abs();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operator_is_charged_its_own_time_and_a_dropped_dataflow_nothing() {
        let mut totals = Totals::default();
        totals.dataflows.insert(10, [Total::default(); 2].into());
        let (start, stop) = (ScheduleEvent::start, ScheduleEvent::stop);
        let events = [
            (0, start(10)),
            (1, start(11)),
            (4, stop(11)),
            (9, stop(10)),
            (10, start(12)),
            (20, stop(12)),
            (20, start(3)),
            (30, stop(3)),
            (30, start(11)),
            (31, stop(11)),
        ];
        let events = events.map(|(ns, event)| (Duration::from_nanos(ns), event.into()));
        totals.add(&mut events.into());
        let busy: Vec<u64> = totals.dataflows[&10].iter().map(|of| of.busy_ns).collect();
        assert_eq!(busy, [6, 4]);
    }
}
