//! The verdict on a history.
//!
//! For lists, adya infers which transaction must precede which, from their values and from real
//! time; a cycle contradicts strict serializability. Registers are decided one by one, which
//! suffices because linearizability is a local property.

use std::collections::HashSet;
use std::fmt;
use std::process::ExitCode;
use std::time::Duration;

use serde_json::{Value, json};

use super::export::{Event, events};
use super::{History, INITIAL, Model, Numbered, Operation, Outcome, linearizability, seconds};

/// Longest search for a cycle in one component of the graph.
const SEARCH_MAX: Duration = Duration::from_secs(60);
/// The report has the other anomalies.
const PRINTED_MAX: usize = 5;
/// The class of cycles that have one anti-dependency and need real time.
const STALE_READ: &str = "G-single-item-realtime";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Valid,
    Invalid,
    /// Nothing wrong was found, but not everything was tested.
    Unknown,
}

pub struct Analysis {
    pub anomalies: Vec<Anomaly>,
    pub gaps: Vec<String>,
}

pub struct Anomaly {
    pub title: String,
    pub transactions: Vec<usize>,
    pub explanation: Vec<String>,
}

pub fn analyze(history: &History) -> Analysis {
    let mut analysis = Analysis {
        anomalies: Vec::new(),
        gaps: history.gaps.clone(),
    };
    analysis.check_lists(history, &history.of(Model::Append));
    for transactions in history.registers().values() {
        analysis
            .anomalies
            .extend(linearizability::check(transactions).err());
    }
    analysis
        .anomalies
        .extend(history.findings.iter().map(|finding| Anomaly {
            title: "A check of a workload failed".to_owned(),
            transactions: Vec::new(),
            explanation: vec![finding.clone()],
        }));
    if history.samples.iter().all(|sample| sample.ok == 0) {
        analysis.gaps.push("no request succeeded".to_owned());
    }
    for model in Model::ALL {
        let transactions = history.of(model);
        let mut observed = operations(&transactions)
            .filter_map(|(_, operation)| operation.observed())
            .flatten();
        if history
            .run
            .workloads
            .iter()
            .any(|name| name == model.name())
            && observed.all(|value| *value == INITIAL)
        {
            analysis
                .gaps
                .push(format!("{}: no write was ever read", model.name()));
        }
    }
    analysis
}

fn operations<'a>(transactions: &[Numbered<'a>]) -> impl Iterator<Item = (usize, &'a Operation)> {
    transactions.iter().flat_map(|&(number, txn)| {
        txn.operations
            .iter()
            .map(move |operation| (number, operation))
    })
}

/// How many transactions committed, failed, and have an unknown outcome.
pub(super) fn outcomes(transactions: &[Numbered]) -> [usize; 3] {
    [Outcome::Ok, Outcome::Fail, Outcome::Unknown].map(|outcome| {
        transactions
            .iter()
            .filter(|(_, txn)| txn.outcome == outcome)
            .count()
    })
}

impl Analysis {
    pub fn verdict(&self) -> Verdict {
        match (self.anomalies.is_empty(), self.gaps.is_empty()) {
            (false, _) => Verdict::Invalid,
            (true, false) => Verdict::Unknown,
            (true, true) => Verdict::Valid,
        }
    }

    /// The reason for the verdict.
    pub fn summary(&self) -> String {
        match self.verdict() {
            Verdict::Valid => "no violation of strict serializability was found".to_owned(),
            Verdict::Invalid if self.anomalies.len() == 1 => "1 anomaly was found".to_owned(),
            Verdict::Invalid => format!("{} anomalies were found", self.anomalies.len()),
            Verdict::Unknown => "no anomaly was found, but the test is incomplete".to_owned(),
        }
    }

    /// The last line begins with the verdict.
    pub fn print(&self, history: &History) {
        for model in Model::ALL {
            let [ok, failed, unknown] = outcomes(&history.of(model));
            if ok + failed + unknown > 0 {
                say!(
                    "{}: {ok} ok, {failed} failed, {unknown} unknown",
                    model.name()
                );
            }
        }
        for anomaly in self.anomalies.iter().take(PRINTED_MAX) {
            say!("{}", anomaly.title);
            for number in &anomaly.transactions {
                let txn = &history.transactions[*number];
                let operations: Vec<_> = txn.operations.iter().map(Operation::to_string).collect();
                say!("  T{number} at {}: {}", txn.node, operations.join("; "));
            }
            say!("  {}", anomaly.explanation.join("\n  "));
        }
        for gap in &self.gaps {
            say!("incomplete: {gap}");
        }
        say!("{}: {}", self.verdict(), self.summary());
    }

    fn check_lists(&mut self, history: &History, transactions: &[Numbered]) {
        self.anomalies.extend(garbage_read(transactions));
        let encode = |event: &Event| json!({"index": event.number, "type": event.kind(), "process": event.txn.process, "value": event.micro_operations()});
        let input: Value = events(transactions).iter().map(encode).collect();
        let input = adya::History::from_json(&input.to_string()).expect("adya's own format");
        let options = adya::Opts {
            timeout: SEARCH_MAX,
            ..adya::Opts::default()
        };
        let found = adya::check(&input, adya::Workload::ListAppend, &options).anomalies;
        for anomaly in found.values().flatten() {
            match anomaly.kind.as_str() {
                // `analyze` checks that the workload did something.
                "empty-transaction-graph" => {}
                "cycle-search-timeout" => self.gaps.push(anomaly.explanation.clone()),
                _ => self.anomalies.push(explain(history, anomaly)),
            }
        }
    }
}

/// The first read of a value that nobody wrote. It has no dependencies, so it is in no cycle.
fn garbage_read(transactions: &[Numbered]) -> Option<Anomaly> {
    let written: HashSet<_> = operations(transactions)
        .filter_map(|(_, operation)| Some((operation.key(), operation.written()?)))
        .collect();
    operations(transactions).find_map(|(number, operation)| {
        let key = operation.key();
        let value = operation
            .observed()?
            .iter()
            .find(|value| !written.contains(&(key, **value)))?;
        Some(Anomaly {
            title: "Garbage read (append)".to_owned(),
            transactions: vec![number],
            explanation: vec![format!(
                "T{number} found {value} in key {key}, but nobody wrote it there."
            )],
        })
    })
}

fn explain(history: &History, anomaly: &adya::Anomaly) -> Anomaly {
    let mut transactions: Vec<_> = anomaly.ops.iter().map(|number| *number as usize).collect();
    let (mut kind, mut explanation) = (anomaly.kind.as_str(), Vec::new());
    if let Some(edges) = anomaly.detail["steps"].as_array() {
        let dependencies = edges
            .iter()
            .map(|edge| (edge["rel"] != "realtime").then_some(edge));
        let mut cycle = shorten(
            history,
            transactions.into_iter().zip(dependencies).collect(),
        );
        // The class of a cycle depends on its anti-dependencies, and some may be gone now.
        let remaining = cycle.iter().filter_map(|(_, edge)| *edge);
        if cycle.len() < edges.len() && remaining.filter(|edge| edge["rel"] == "rw").count() == 1 {
            kind = STALE_READ;
        }
        let earliest = (0..cycle.len()).min_by_key(|at| cycle[*at].0);
        cycle.rotate_left(earliest.unwrap_or(0));
        for (&(from, edge), &(to, _)) in cycle.iter().zip(cycle.iter().cycle().skip(1)) {
            let gap =
                seconds(history.transactions[to].start) - seconds(history.transactions[from].end);
            let why = match edge.and_then(|edge| edge["why"].as_str()) {
                Some(reason) => reason.to_owned(),
                None => format!(
                    "T{from} was acknowledged {:.3} ms before T{to} began",
                    gap * 1e3
                ),
            };
            explanation.push(format!("T{from} comes before T{to}, because {why}."));
        }
        explanation.push("No order of these transactions satisfies all of this.".to_owned());
        transactions = cycle.iter().map(|(number, _)| *number).collect();
    } else {
        explanation.push(anomaly.explanation.clone());
    }
    let name = match kind {
        STALE_READ => "Stale read",
        "G-single-item" => "Read skew",
        "G2-item" => "Write skew",
        "G1a" => "Read of an aborted write",
        "G1b" => "Read of an intermediate write",
        "lost-update" => "Lost update",
        _ => "Contradicting transactions",
    };
    Anomaly {
        title: format!("{name} (append, {kind})"),
        transactions,
        explanation,
    }
}

/// Transactions, each with adya's edge to the next; `None` is real time.
type Cycle<'a> = Vec<(usize, Option<&'a Value>)>;

/// adya keeps few edges of real time, so its cycles pass through transactions that have no part in
/// the anomaly. This finds the shortest piece of such a cycle that one edge of real time closes.
fn shorten<'a>(history: &History, mut cycle: Cycle<'a>) -> Cycle<'a> {
    if cycle.iter().all(|(_, edge)| edge.is_some()) {
        return cycle;
    }
    for length in 2..cycle.len() {
        for offset in 0..cycle.len() {
            let txn = |at: usize| &history.transactions[cycle[(offset + at) % cycle.len()].0];
            let (first, last) = (txn(0), txn(length - 1));
            if last.outcome == Outcome::Ok && last.end < first.start {
                cycle.rotate_left(offset);
                cycle.truncate(length);
                cycle[length - 1].1 = None;
                return cycle;
            }
        }
    }
    cycle
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verdict::Valid => "valid",
            Verdict::Invalid => "invalid",
            Verdict::Unknown => "unknown",
        })
    }
}

impl From<Verdict> for ExitCode {
    fn from(verdict: Verdict) -> ExitCode {
        ExitCode::from(match verdict {
            Verdict::Valid => 0,
            Verdict::Invalid => 1,
            Verdict::Unknown => 2,
        })
    }
}
