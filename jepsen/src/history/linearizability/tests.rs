use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::history::{INITIAL, Operation, Outcome, Transaction};

fn transaction(start: u64, end: u64, outcome: Outcome, operation: Operation) -> Transaction {
    Transaction {
        process: start as u32 + 1,
        node: String::new(),
        start,
        end,
        outcome,
        operations: vec![operation],
        error: None,
    }
}

fn is_accepted(transactions: &[Transaction]) -> bool {
    super::check(&transactions.iter().enumerate().collect::<Vec<_>>()).is_ok()
}

/// Tries every order.
fn is_linearizable(content: i64, rest: &[&Transaction]) -> bool {
    let Some(first_end) = rest
        .iter()
        .filter(|txn| txn.outcome == Outcome::Ok)
        .map(|txn| txn.end)
        .min()
    else {
        return true;
    };
    rest.iter().enumerate().any(|(at, txn)| {
        let (after, result) = match txn.operations[0] {
            Operation::Write { value, .. } => (value, None),
            Operation::Cas {
                expected,
                value,
                result,
                ..
            } if expected == content => (value, result),
            // This result means that it has matched.
            Operation::Cas { value, result, .. } if result == Some(value) => return false,
            Operation::Read { result, .. } | Operation::Cas { result, .. } => (content, result),
            Operation::Append { .. } | Operation::ReadList { .. } => unreachable!(),
        };
        txn.outcome != Outcome::Fail
            && txn.start <= first_end
            && result.is_none_or(|result| result == after)
            && is_linearizable(after, &[&rest[..at], &rest[at + 1..]].concat())
    })
}

/// A history of a register that sometimes jumps to another value, at times that only roughly fit.
fn random_history(rng: &mut StdRng) -> Vec<Transaction> {
    let (key, mut content) = (0, INITIAL);
    (1..=rng.random_range(2..9))
        .map(|value: i64| {
            let other = rng.random_range(0..value + 2);
            if rng.random_bool(0.1) {
                content = other;
            }
            let outcome = match rng.random_range(0..12) {
                0 => Outcome::Fail,
                1..4 => Outcome::Unknown,
                _ => Outcome::Ok,
            };
            let result = |content| (outcome == Outcome::Ok).then_some(content);
            let operation = match rng.random_range(0..3) {
                0 => Operation::Read {
                    key,
                    result: result(content),
                },
                1 => {
                    content = value;
                    Operation::Write { key, value }
                }
                _ => {
                    let expected = if rng.random_bool(0.7) { content } else { other };
                    if (expected == content) == rng.random_bool(0.95) {
                        content = value;
                    }
                    Operation::Cas {
                        key,
                        expected,
                        value,
                        result: result(content),
                    }
                }
            };
            let start = (value as u64 + rng.random_range(0..5)) * 100 + value as u64;
            transaction(
                start,
                start + rng.random_range(0..3) * 100 + 50,
                outcome,
                operation,
            )
        })
        .collect()
}

#[test]
fn verdict_equals_that_of_brute_force() {
    let mut verdicts = [0, 0];
    for seed in 0..10_000 {
        let history = random_history(&mut StdRng::seed_from_u64(seed));
        let wanted = is_linearizable(INITIAL, &history.iter().collect::<Vec<_>>());
        assert_eq!(is_accepted(&history), wanted, "seed {seed}: {history:?}");
        verdicts[usize::from(wanted)] += 1;
    }
    assert!(verdicts.iter().all(|count| *count > 2000), "{verdicts:?}");
}

#[test]
fn each_of_many_unknown_compare_and_sets_needs_its_expected_value() {
    let (key, last) = (0, 10_000);
    let cas = |value| {
        transaction(
            value as u64,
            20_000,
            Outcome::Unknown,
            Operation::Cas {
                key,
                expected: value - 1,
                value,
                result: None,
            },
        )
    };
    let mut history: Vec<_> = (1..=last).map(cas).collect();
    history.push(transaction(
        30_000,
        30_001,
        Outcome::Ok,
        Operation::Read {
            key,
            result: Some(last),
        },
    ));
    assert!(is_accepted(&history));
    history.remove(0);
    assert!(!is_accepted(&history));
}
