//! Checks of reads by predicates.

use catalog::predicate::{Comparison, Operator, Predicate};
use repr::ShardId;

use super::build::{batch, key, row, token, txn, with_tables, write};
use crate::State;
use crate::command::Check;
use crate::lock::Lock;

const BAG: ShardId = ShardId(16400);

fn unchanged_below(column: usize, value: i32, since: u64) -> Check {
    let clauses = vec![vec![Comparison {
        column,
        operator: Operator::Less,
        value: key(value),
    }]];
    Check::RowsUnchanged {
        shard: BAG,
        predicates: vec![Predicate { clauses }],
        since,
    }
}

#[test]
fn the_outcome_does_not_depend_on_merges() {
    // Rows 0 to 99 come at one time, and the first `gone` go at the same time.
    for (gone, below, passes) in [
        (100, 200, true),
        (90, 90, true),
        (90, 91, false),
        (36, 0, true),
        (35, 0, false),
    ] {
        let mut state = with_tables();
        let txns = [(2, 100, 1), (3, gone, -1)].map(|(session, rows, diff)| {
            let mut txn = txn(token(session, 1, 2));
            txn.writes = vec![write(
                BAG,
                (0..rows).map(|a| (row(a, None), diff)).collect(),
            )];
            txn
        });
        state.apply(3, &batch(3000, txns.into()));
        let mut bytes = vec![];
        state.write_snapshot(&mut bytes).unwrap();
        for state in [state, State::read_snapshot(&mut &bytes[..]).unwrap()] {
            assert_eq!(
                state.check(&unchanged_below(0, below, 2000)).is_ok(),
                passes,
                "{gone} {below}"
            );
            assert!(state.check(&unchanged_below(0, below, 3000)).is_ok());
            assert!(
                state.check(&unchanged_below(2, below, 2000)).is_err(),
                "no such column"
            );
        }
    }
}

#[test]
fn checks_keep_their_bytes() {
    let checks = vec![
        unchanged_below(1, 7, 9),
        Check::KeyExists {
            shard: BAG,
            space: 1,
            key: key(7),
        },
        Check::Locks(vec![Lock::table(BAG, crate::lock::LockMode::RowExclusive)]),
    ];
    assert_eq!(
        repr::codec::encode(1, &checks),
        [
            1, 3, 8, 251, 16, 64, 1, 1, 1, 1, 2, 2, 7, 7, 9, 9, 251, 16, 64, 1, 2, 7, 7, 10, 1, 2,
            251, 16, 64, 0
        ]
    );
}
