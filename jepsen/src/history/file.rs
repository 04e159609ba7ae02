//! `history.jsonl`: one record a line. The first names the format, and the last counts the others,
//! because a history that has lost lines could get either verdict.

use std::collections::{HashMap, HashSet};

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use super::{Fault, History, INITIAL, Model, Operation, Outcome, Run, Sample, Transaction};

const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Record {
    ClusterdHistory { version: u32 },
    Run(Run),
    Transaction(Transaction),
    Fault(Fault),
    Sample(Sample),
    Finding(String),
    Gap(String),
    End { records: usize },
}

pub fn encode(history: &History) -> String {
    let History {
        run,
        transactions,
        faults,
        samples,
        findings,
        gaps,
    } = history.clone();
    let mut records = vec![
        Record::ClusterdHistory { version: VERSION },
        Record::Run(run),
    ];
    records.extend(transactions.into_iter().map(Record::Transaction));
    records.extend(faults.into_iter().map(Record::Fault));
    records.extend(samples.into_iter().map(Record::Sample));
    records.extend(findings.into_iter().map(Record::Finding));
    records.extend(gaps.into_iter().map(Record::Gap));
    records.push(Record::End {
        records: records.len(),
    });
    let line = |record| serde_json::to_string(record).expect("all keys are strings") + "\n";
    records.iter().map(line).collect()
}

pub fn decode(text: &str) -> Result<History> {
    let mut lines = text.trim_end().lines().map(serde_json::from_str::<Record>);
    let Some(Ok(Record::ClusterdHistory { version })) = lines.next() else {
        bail!("not a history.jsonl of this program");
    };
    ensure!(
        version == VERSION,
        "its format has version {version}, and this program reads {VERSION}"
    );
    let Some(Ok(Record::End { records })) = lines.next_back() else {
        bail!("truncated: its last record is missing");
    };
    let mut history = History::default();
    let mut line = 1;
    for record in lines {
        line += 1;
        match record.with_context(|| format!("record {line} is damaged"))? {
            Record::Run(run) => history.run = run,
            Record::Transaction(txn) => history.transactions.push(txn),
            Record::Fault(fault) => {
                ensure!(
                    fault.start < fault.end,
                    "the fault of record {line} ends before it starts"
                );
                history.faults.push(fault);
            }
            Record::Sample(sample) => history.samples.push(sample),
            Record::Finding(text) => history.findings.push(text),
            Record::Gap(text) => history.gaps.push(text),
            Record::ClusterdHistory { .. } | Record::End { .. } => {
                bail!("it contains several histories")
            }
        }
    }
    ensure!(
        line == records,
        "it has {line} records instead of {records}"
    );
    validate(&history)?;
    Ok(history)
}

/// Verifies the checker's assumptions. If one is false, anomalies could go unnoticed.
fn validate(history: &History) -> Result<()> {
    let mut written = HashSet::new();
    let mut last_of_process = HashMap::new();
    for (number, txn) in history.transactions.iter().enumerate() {
        ensure!(is_well_formed(txn), "transaction T{number} is malformed");
        let before = last_of_process.insert(txn.process, txn);
        ensure!(
            before
                .is_none_or(|before| before.end < txn.start && before.outcome != Outcome::Unknown),
            "transaction T{number} overlaps another one of its process"
        );
        for operation in &txn.operations {
            let is_new = |value| {
                value > INITIAL && written.insert((operation.model(), operation.key(), value))
            };
            ensure!(
                operation.written().is_none_or(is_new),
                "transaction T{number} writes a value that is not new"
            );
        }
    }
    Ok(())
}

fn is_well_formed(txn: &Transaction) -> bool {
    let fits = |operation: &Operation| {
        let reads = !matches!(
            operation,
            Operation::Append { .. } | Operation::Write { .. }
        );
        operation.observed().is_some() == (reads && txn.outcome == Outcome::Ok)
            && (operation.model() == Model::Append || txn.operations.len() == 1)
    };
    txn.process > 0
        && txn.start < txn.end
        && !txn.operations.is_empty()
        && txn.operations.iter().all(fits)
}
