//! A history under way. One lock orders its events, so that real time can be judged.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use super::{Fault, History, Operation, Outcome, Run, Sample, Time, Transaction};

/// Further findings would say the same.
const FINDINGS_MAX: usize = 20;
/// The end of a transaction that is running.
const PENDING: Time = Time::MAX;

pub struct Recorder(Mutex<State>);

struct State {
    started: Instant,
    last: Time,
    processes: u32,
    history: History,
    /// By second.
    samples: BTreeMap<u32, Requests>,
}

#[derive(Default)]
struct Requests {
    errors: BTreeMap<String, u32>,
    /// The latencies of successful requests, in microseconds.
    latencies: Vec<u64>,
}

/// A transaction that has begun. Unless it is completed, its outcome is unknown.
pub struct Invocation<'a> {
    recorder: &'a Recorder,
    process: &'a mut u32,
    number: usize,
}

impl State {
    fn tick(&mut self) -> Time {
        self.last = (self.started.elapsed().as_nanos() as Time).max(self.last + 1);
        self.last
    }
}

impl Recorder {
    pub fn new(run: Run) -> Recorder {
        Recorder(Mutex::new(State {
            started: Instant::now(),
            last: 0,
            processes: 0,
            history: History {
                run,
                ..History::default()
            },
            samples: BTreeMap::new(),
        }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("the history")
    }

    pub fn now(&self) -> Time {
        self.state().tick()
    }

    pub fn process(&self) -> u32 {
        let mut state = self.state();
        state.processes += 1;
        state.processes
    }

    /// Call it before the first statement is sent. An unknown outcome replaces `process`.
    pub fn invoke<'a>(
        &'a self,
        process: &'a mut u32,
        node: &str,
        operations: Vec<Operation>,
    ) -> Invocation<'a> {
        let mut state = self.state();
        let (number, start) = (state.history.transactions.len(), state.tick());
        state.history.transactions.push(Transaction {
            process: *process,
            node: node.to_owned(),
            start,
            end: PENDING,
            outcome: Outcome::Unknown,
            operations,
            error: None,
        });
        Invocation {
            recorder: self,
            process,
            number,
        }
    }

    /// A request has just ended, with this latency or this error.
    pub fn request(&self, end: Result<Duration, &str>) {
        let mut state = self.state();
        let second = state.started.elapsed().as_secs() as u32;
        let Requests { errors, latencies } = state.samples.entry(second).or_default();
        match end {
            Ok(latency) => latencies.push(latency.as_micros() as u64),
            Err(error) => *errors.entry(error.to_owned()).or_default() += 1,
        }
    }

    /// A fault has just ended.
    pub fn fault(&self, name: &str, start: Time, detail: String) {
        let (name, end) = (name.to_owned(), self.now());
        self.state().history.faults.push(Fault {
            name,
            start,
            end,
            detail,
        });
    }

    pub fn finding(&self, text: String) {
        let findings = &mut self.state().history.findings;
        if findings.len() < FINDINGS_MAX {
            say!("FINDING: {text}");
            findings.push(text);
        }
    }

    /// Something could not be done or checked, so the run cannot be valid.
    pub fn gap(&self, text: String) {
        let gaps = &mut self.state().history.gaps;
        if !gaps.contains(&text) {
            gaps.push(text);
        }
    }

    /// The history so far.
    pub fn snapshot(&self) -> History {
        let mut state = self.state();
        let mut history = state.history.clone();
        for txn in history
            .transactions
            .iter_mut()
            .filter(|txn| txn.end == PENDING)
        {
            txn.end = state.tick();
        }
        for (second, Requests { errors, latencies }) in &mut state.samples {
            latencies.sort_unstable();
            let percentile = |p: usize| latencies[(latencies.len() * p).div_ceil(100) - 1];
            history.samples.push(Sample {
                second: *second,
                ok: latencies.len() as u32,
                errors: errors.clone(),
                latency_us: (!latencies.is_empty()).then(|| [50, 99, 100].map(percentile)),
            });
        }
        history
    }
}

impl Invocation<'_> {
    /// The transaction has committed; `operations` have their results.
    pub fn ok(self, operations: Vec<Operation>) {
        self.complete(Outcome::Ok, |txn| txn.operations = operations);
    }

    pub fn error(self, outcome: Outcome, error: String) {
        self.complete(outcome, |txn| txn.error = Some(error));
    }

    fn complete(self, outcome: Outcome, change: impl FnOnce(&mut Transaction)) {
        if outcome == Outcome::Unknown {
            *self.process = self.recorder.process();
        }
        let mut state = self.recorder.state();
        let end = state.tick();
        let txn = &mut state.history.transactions[self.number];
        (txn.end, txn.outcome) = (end, outcome);
        change(txn);
    }
}
