//! The history of a run: the clients' requests and responses, and the injected faults.
//!
//! A [`Recorder`] collects it. The verdict, the exports and the report are functions of the
//! [`History`] alone, so a saved one is judged exactly like a fresh one.

pub mod check;
pub mod commands;
mod export;
mod file;
mod linearizability;
mod plant;
mod recorder;
mod report;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

pub use recorder::Recorder;

/// Nanoseconds since the start of the run. No two events have the same time.
pub type Time = u64;
const SECOND: Time = 1_000_000_000;
/// The value of a register before its first write.
pub const INITIAL: i64 = 0;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    pub run: Run,
    /// The transactions of the workloads `append` and `register`.
    pub transactions: Vec<Transaction>,
    pub faults: Vec<Fault>,
    /// The requests of all workloads.
    pub samples: Vec<Sample>,
    /// Violations that the workloads found by themselves.
    pub findings: Vec<String>,
    /// Why the run shows less than it should.
    pub gaps: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Run {
    pub started: String,
    pub seed: u64,
    pub nodes: Vec<String>,
    pub workloads: Vec<String>,
    /// The changes that `jepsen plant` has made.
    pub planted: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Transaction {
    /// A sequence of transactions that ends with the first unknown outcome. Counted from 1.
    pub process: u32,
    pub node: String,
    pub start: Time,
    pub end: Time,
    pub outcome: Outcome,
    pub operations: Vec<Operation>,
    /// SQLSTATE, `connection` or `hung`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Ok,
    /// The transaction certainly did not commit.
    Fail,
    /// The transaction may have committed, or may still commit.
    Unknown,
}

/// A `result` is there if the transaction's outcome is `Ok`. No value is written twice.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    Append {
        key: u32,
        value: i64,
    },
    ReadList {
        key: u32,
        result: Option<Vec<i64>>,
    },
    Write {
        key: u32,
        value: i64,
    },
    Read {
        key: u32,
        result: Option<i64>,
    },
    /// Compare-and-set. The result is the register's content afterwards.
    Cas {
        key: u32,
        expected: i64,
        value: i64,
        result: Option<i64>,
    },
}

/// The workloads that record their transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, clap::ValueEnum)]
pub enum Model {
    Append,
    Register,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fault {
    pub name: String,
    pub start: Time,
    /// When healing had ended.
    pub end: Time,
    pub detail: String,
}

/// The requests that ended in one second of the run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    pub second: u32,
    pub ok: u32,
    pub errors: BTreeMap<String, u32>,
    /// Median, 99th percentile and maximum of the successful ones.
    pub latency_us: Option<[u64; 3]>,
}

impl History {
    /// Writes the history, its exports and the report to a directory.
    pub fn save(&self, analysis: &check::Analysis, dir: &Path) -> Result<()> {
        let mut files = vec![
            ("history.jsonl".to_owned(), file::encode(self)),
            ("report.html".to_owned(), report::html(self, analysis)),
        ];
        files.extend(export::files(self));
        for (name, text) in files {
            let path = dir.join(name);
            std::fs::create_dir_all(path.parent().unwrap_or(dir))
                .and_then(|()| std::fs::write(&path, text))
                .with_context(|| format!("writing {}", path.display()))?;
        }
        say!("history, exports and report.html are in {}", dir.display());
        Ok(())
    }

    /// The transactions of a model, with their numbers.
    fn of(&self, model: Model) -> Vec<Numbered<'_>> {
        let all = self.transactions.iter().enumerate();
        all.filter(|(_, txn)| txn.operations[0].model() == model)
            .collect()
    }

    /// The transactions of each register. Each has one operation.
    fn registers(&self) -> BTreeMap<u32, Vec<Numbered<'_>>> {
        let mut keys = BTreeMap::<_, Vec<_>>::new();
        for (number, txn) in self.of(Model::Register) {
            keys.entry(txn.operations[0].key())
                .or_default()
                .push((number, txn));
        }
        keys
    }
}

/// A transaction and its position in the history: explanations call that of position 7 `T7`.
type Numbered<'a> = (usize, &'a Transaction);

/// Creates the directory for [`History::save`]. The files of two runs must not mix.
pub fn create_dir(dir: &Path) -> Result<()> {
    let entries = std::fs::create_dir_all(dir)
        .and_then(|()| tempfile::tempfile_in(dir))
        .and_then(|_| std::fs::read_dir(dir));
    let mut entries = entries.with_context(|| format!("cannot write to {}", dir.display()))?;
    ensure!(entries.next().is_none(), "{} is not empty", dir.display());
    Ok(())
}

/// Text that is not a number becomes a value that nobody writes, and so an anomaly.
pub fn parse_value(text: &str) -> i64 {
    text.parse().unwrap_or(i64::MAX)
}

fn seconds(time: Time) -> f64 {
    time as f64 / SECOND as f64
}

impl Model {
    const ALL: [Model; 2] = [Model::Append, Model::Register];

    fn name(self) -> &'static str {
        match self {
            Model::Append => "append",
            Model::Register => "register",
        }
    }
}

impl Operation {
    fn model(&self) -> Model {
        match self {
            Self::Append { .. } | Self::ReadList { .. } => Model::Append,
            Self::Write { .. } | Self::Read { .. } | Self::Cas { .. } => Model::Register,
        }
    }

    fn key(&self) -> u32 {
        let (Self::Append { key, .. }
        | Self::ReadList { key, .. }
        | Self::Write { key, .. }
        | Self::Read { key, .. }
        | Self::Cas { key, .. }) = self;
        *key
    }

    /// The value that it writes if its transaction commits.
    fn written(&self) -> Option<i64> {
        match *self {
            Self::Append { value, .. } | Self::Write { value, .. } => Some(value),
            Self::Cas { value, result, .. } => {
                result.is_none_or(|after| after == value).then_some(value)
            }
            Self::ReadList { .. } | Self::Read { .. } => None,
        }
    }

    /// The values that it has found: a list, or the one of a register.
    fn observed(&self) -> Option<&[i64]> {
        match self {
            Self::Append { .. } | Self::Write { .. } => None,
            Self::ReadList { result, .. } => result.as_deref(),
            Self::Cas {
                expected,
                value,
                result,
                ..
            } if *result == Some(*value) => Some(std::slice::from_ref(expected)),
            Self::Read { result, .. } | Self::Cas { result, .. } => {
                result.as_ref().map(std::slice::from_ref)
            }
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Append { key, value } => write!(f, "append {value} to list {key}"),
            Self::ReadList { key, .. } => write!(f, "read list {key}"),
            Self::Write { key, value } => write!(f, "set register {key} to {value}"),
            Self::Read { key, .. } => write!(f, "read register {key}"),
            Self::Cas {
                key,
                expected,
                value,
                ..
            } => write!(f, "set register {key} to {value} if it is {expected}"),
        }?;
        match (self.model(), self.observed()) {
            (_, None) => Ok(()),
            (Model::Append, Some(list)) => write!(f, ": found {list:?}"),
            (Model::Register, Some(value)) => write!(f, ": found {}", value[0]),
        }
    }
}
