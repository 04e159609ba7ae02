//! Makes one read of a history stale, to show that a checker would notice.
//!
//! The read is a transaction of its own, and misses a write that was acknowledged before it began.
//! So the history stays serializable, and only a checker that respects real time rejects it.

use std::collections::HashMap;

use anyhow::{Result, ensure};

use super::{History, INITIAL, Model, Operation, Outcome};

/// Returns what was changed.
pub fn stale_read(history: &mut History, model: Model) -> Result<String> {
    let mut candidates = match model {
        Model::Append => list_reads(history),
        Model::Register => register_reads(history),
    };
    ensure!(
        !candidates.is_empty(),
        "no read of the workload {} follows an acknowledged write",
        model.name()
    );
    let (number, stale) = candidates.swap_remove(candidates.len() / 2);
    let read = &mut history.transactions[number].operations[0];
    let change = format!("T{number} was \"{read}\" and is now \"{stale}\"");
    *read = stale;
    history.run.planted.push(change.clone());
    Ok(change)
}

/// Reads without the elements of their last writer.
fn list_reads(history: &History) -> Vec<(usize, Operation)> {
    let transactions = history.of(Model::Append);
    let (mut writers, mut readers) = (HashMap::new(), HashMap::<_, usize>::new());
    for (_, txn) in transactions
        .iter()
        .filter(|(_, txn)| txn.outcome == Outcome::Ok)
    {
        for operation in &txn.operations {
            writers.extend(
                operation
                    .written()
                    .map(|value| ((operation.key(), value), *txn)),
            );
            for value in operation.observed().unwrap_or_default() {
                *readers.entry((operation.key(), *value)).or_default() += 1;
            }
        }
    }
    let stale = transactions.iter().filter_map(|(number, txn)| {
        let [
            Operation::ReadList {
                key,
                result: Some(list),
            },
        ] = &txn.operations[..]
        else {
            return None;
        };
        let last = (*key, *list.last()?);
        // Another read has to show where the element belongs.
        let writer = writers
            .get(&last)
            .filter(|writer| writer.end < txn.start && readers[&last] > 1)?;
        let older = list
            .iter()
            .copied()
            .take_while(|value| writers.get(&(*key, *value)) != Some(writer));
        Some((
            *number,
            Operation::ReadList {
                key: *key,
                result: Some(older.collect()),
            },
        ))
    });
    stale.collect()
}

/// Reads of the initial value: the only one of which every checker knows that it is older.
fn register_reads(history: &History) -> Vec<(usize, Operation)> {
    let stale = history
        .registers()
        .into_iter()
        .filter_map(|(key, transactions)| {
            let mut committed = transactions
                .iter()
                .filter(|(_, txn)| txn.outcome == Outcome::Ok);
            let (_, write) = committed.find(|(_, txn)| txn.operations[0].written().is_some())?;
            let (number, _) = committed.find(|(_, txn)| {
                txn.start > write.end && matches!(txn.operations[0], Operation::Read { .. })
            })?;
            Some((
                *number,
                Operation::Read {
                    key,
                    result: Some(INITIAL),
                },
            ))
        });
    stale.collect()
}
