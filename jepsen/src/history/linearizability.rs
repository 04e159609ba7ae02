//! Decides whether one register is linearizable, exactly and in O(n log n).
//!
//! No value is written twice, so each read names its write, and no search is needed:
//!
//! 1. A write of unknown outcome has happened if its value was found, also by a compare-and-set
//!    that has happened. It has no end. The other ones can be left out.
//! 2. A *chain* is a blind write or the initial value, its reads, the compare-and-set that replaced
//!    it, the reads of that, and so on. Every linearization has them in this order, with nothing in
//!    between. Real time must not contradict that order.
//! 3. A chain precedes another if its first end is before the other's last start (the zones of
//!    Gibbons and Korach). If this relation has a cycle, it has one of two chains: the one with the
//!    earliest end, and its predecessor.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use super::check::Anomaly;
use super::{INITIAL, Numbered, Operation, Outcome, Time, seconds};

/// A value that the register has had.
#[derive(Default)]
struct Version<'a> {
    /// `None` for the initial value.
    writer: Option<Numbered<'a>>,
    readers: Vec<Numbered<'a>>,
    /// The compare-and-set that replaced it.
    successor: Option<Numbered<'a>>,
}

struct Chain<'a> {
    values: Vec<i64>,
    first_end: Numbered<'a>,
    last_start: Numbered<'a>,
}

/// Fails with the first anomaly in the transactions of one register.
pub fn check(transactions: &[Numbered]) -> Result<(), Anomaly> {
    let mut versions = versions(transactions)?;
    let heads: Vec<_> = versions
        .iter()
        .filter(|(_, version)| version.writer.and_then(expected).is_none())
        .map(|(value, _)| *value)
        .collect();
    let mut chains = Vec::new();
    for head in heads {
        chains.push(take_chain(&mut versions, head)?);
    }
    if !versions.is_empty() {
        let writers: Vec<_> = versions
            .values()
            .filter_map(|version| version.writer)
            .collect();
        let why =
            "Each of these has replaced a value that one of them wrote, so none can be the first.";
        return Err(anomaly("Circular writes", &writers, [why.to_owned()]));
    }
    order_chains(chains)
}

fn versions<'a>(transactions: &[Numbered<'a>]) -> Result<BTreeMap<i64, Version<'a>>, Anomaly> {
    let writers: BTreeMap<_, _> = transactions
        .iter()
        .filter_map(|txn| Some((operation(*txn).written()?, *txn)))
        .collect();
    let mut versions = BTreeMap::<_, Version>::new();
    let mut happened: Vec<_> = transactions
        .iter()
        .rev()
        .copied()
        .filter(|(_, txn)| txn.outcome == Outcome::Ok)
        .collect();
    while let Some(txn) = happened.pop() {
        let written = operation(txn).written();
        if let Some(value) = written
            && versions
                .entry(value)
                .or_default()
                .writer
                .replace(txn)
                .is_some()
        {
            continue;
        }
        let Some(value) = found(txn) else { continue };
        let wrong = |name, involved: &[Numbered], but: &str| {
            Err(anomaly(
                name,
                involved,
                [format!("T{} found {value}, but {but}.", txn.0)],
            ))
        };
        match writers.get(&value) {
            None if value == INITIAL => {}
            None => return wrong("Garbage read", &[txn], "nobody wrote it"),
            Some(&writer) => match writer.1.outcome {
                Outcome::Ok => {}
                Outcome::Unknown => happened.push(writer),
                Outcome::Fail => {
                    return wrong(
                        "Read of an aborted write",
                        &[writer, txn],
                        "its write has failed",
                    );
                }
            },
        }
        let version = versions.entry(value).or_default();
        if written.is_none() {
            if expected(txn) == Some(value) {
                return wrong("Ignored match", &[txn], "did not replace it");
            }
            version.readers.push(txn);
        } else if let Some(other) = version.successor.replace(txn) {
            return wrong(
                "Lost update",
                &[other, txn],
                &format!("so did T{}, and both have replaced it", other.0),
            );
        }
    }
    Ok(versions)
}

/// Removes the versions of a chain, and checks their order against real time.
fn take_chain<'a>(
    versions: &mut BTreeMap<i64, Version<'a>>,
    head: i64,
) -> Result<Chain<'a>, Anomaly> {
    let (mut values, mut order, mut next) = (Vec::new(), Vec::new(), Some(head));
    while let Some((value, mut version)) = next.and_then(|value| versions.remove_entry(&value)) {
        values.push(value);
        version.readers.sort_by_key(|(_, txn)| txn.start);
        order.extend(version.writer.into_iter().chain(version.readers));
        next = version.successor.and_then(|txn| operation(txn).written());
    }
    let mut chain = Chain {
        values,
        first_end: order[0],
        last_start: order[0],
    };
    for txn in order {
        let earlier = chain.last_start;
        if end(txn) < earlier.1.start {
            let name = if operation(earlier).written().is_some() {
                "Read of a future write"
            } else {
                "Stale read"
            };
            let why = format!(
                "{} So T{} comes before T{}.",
                chain.describe(),
                earlier.0,
                txn.0
            );
            return Err(anomaly(
                name,
                &[txn, earlier],
                [why, real_time(txn, earlier)],
            ));
        }
        if txn.1.start > earlier.1.start {
            chain.last_start = txn;
        }
        if end(txn) < end(chain.first_end) {
            chain.first_end = txn;
        }
    }
    Ok(chain)
}

/// Looks for two chains that each precede the other.
fn order_chains(mut chains: Vec<Chain>) -> Result<(), Anomaly> {
    chains.sort_by_key(|chain| (!chain.is_initial(), end(chain.first_end)));
    // For each prefix of `chains`, the one with the last start.
    let mut latest: Vec<&Chain> = Vec::new();
    for (at, chain) in chains.iter().enumerate() {
        let predecessors = chains[..at].partition_point(|other| other.precedes(chain));
        if let Some(older) = latest[..predecessors].last()
            && chain.precedes(older)
        {
            let mut involved = vec![chain.first_end, older.last_start];
            let mut why = vec![older.describe(), chain.describe()];
            if !older.is_initial() {
                involved.extend([older.first_end, chain.last_start]);
                why.push(real_time(older.first_end, chain.last_start));
            }
            why.push(real_time(chain.first_end, older.last_start));
            why.push(format!("So the register had {:?} both before and after {:?}, but no value is written twice.", older.values, chain.values));
            return Err(anomaly("Stale read", &involved, why));
        }
        let later = latest
            .last()
            .copied()
            .filter(|other| other.last_start.1.start > chain.last_start.1.start);
        latest.push(later.unwrap_or(chain));
    }
    Ok(())
}

impl Chain<'_> {
    fn is_initial(&self) -> bool {
        self.values[0] == INITIAL
    }

    fn precedes(&self, other: &Chain) -> bool {
        self.is_initial() || end(self.first_end) < other.last_start.1.start
    }

    fn describe(&self) -> String {
        let origin = if self.is_initial() {
            "began with"
        } else {
            "was set to"
        };
        let head = format!("The register {origin} {}", self.values[0]);
        match &self.values[1..] {
            [] => format!("{head}."),
            rest => format!(
                "{head}, and compare-and-sets changed that to {rest:?}, with no other value in between."
            ),
        }
    }
}

fn operation((_, txn): Numbered<'_>) -> &Operation {
    &txn.operations[0]
}

fn expected(txn: Numbered) -> Option<i64> {
    let Operation::Cas { expected, .. } = operation(txn) else {
        return None;
    };
    Some(*expected)
}

/// The value that a transaction found in the register, given that it took effect.
fn found(txn: Numbered) -> Option<i64> {
    operation(txn)
        .observed()
        .map(|values| values[0])
        .or(expected(txn))
}

fn end((_, txn): Numbered) -> Time {
    if txn.outcome == Outcome::Ok {
        txn.end
    } else {
        Time::MAX
    }
}

fn real_time((from, first): Numbered, (to, second): Numbered) -> String {
    format!(
        "T{from} was acknowledged {:.3} ms before T{to} began.",
        seconds(second.start - first.end) * 1e3
    )
}

fn anomaly(name: &str, involved: &[Numbered], why: impl IntoIterator<Item = String>) -> Anomaly {
    let by_number: BTreeMap<_, _> = involved.iter().copied().collect();
    let unknown = by_number
        .iter()
        .filter(|(_, txn)| txn.outcome == Outcome::Unknown)
        .map(|(number, _)| format!("T{number} has happened, because its value was found."));
    Anomaly {
        title: format!("{name} (register {})", operation(involved[0]).key()),
        transactions: by_number.keys().copied().collect(),
        explanation: unknown.chain(why).collect(),
    }
}
