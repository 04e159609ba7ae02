//! Checks of reads by predicates.

use catalog::predicate::{Comparison, Operator, Predicate, RowSelection};
use repr::{Diff, Row, ShardId};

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

fn same_columns(rows: RowSelection, columns: &[usize]) -> Check {
    Check::ColumnsUnchanged {
        shard: BAG,
        rows,
        columns: columns.to_vec(),
        since: 3000,
    }
}

/// The states of two nodes, one of which has restored a snapshot, after rows 0 to 19 were inserted
/// at 3000 and these changes were committed at 4000.
fn after_changes(commits: Vec<Vec<(Row, Diff)>>) -> [State; 2] {
    let mut state = with_tables();
    let commit = |(updates, session)| {
        let mut txn = txn(token(session, 1, 2));
        txn.writes = vec![write(BAG, updates)];
        txn
    };
    let first = Vec::from_iter((0..20).map(|a| (row(a, None), 1)));
    state.apply(3, &batch(3000, vec![commit((first, 2))]));
    let later = commits.into_iter().zip(3..).map(commit);
    state.apply(4, &batch(4000, later.collect()));
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    [state, State::read_snapshot(&mut &bytes[..]).unwrap()]
}

#[test]
fn only_changes_of_used_columns_and_of_existence_count() {
    let all = || RowSelection::Matching(vec![Predicate::default()]);
    let update = |rows: i32, old, new| {
        Vec::from_iter((0..rows).flat_map(|a| [(row(a, old), -1), (row(a, new), 1)]))
    };
    let (old, new) = (None, Some(7));
    for (commits, columns, passes) in [
        (vec![update(1, old, new)], &[0][..], true),
        (vec![update(1, old, new)], &[], true),
        (vec![update(1, old, new)], &[1], false),
        (vec![update(1, old, new)], &[2], false),
        (vec![vec![(row(0, old), -1)]], &[], false),
        (vec![vec![(row(0, old), 1)]], &[0], false),
        // Tests compare up to eight rows, whether or not a node has merged away further ones.
        (vec![update(4, old, new)], &[0], true),
        (vec![update(5, old, new)], &[0], false),
        (vec![update(20, old, new), update(20, new, old)], &[1], true),
    ] {
        let case = format!("{commits:?} {columns:?}");
        for state in after_changes(commits) {
            let checked = state.check(&same_columns(all(), columns));
            assert_eq!(checked.is_ok(), passes, "{case}");
        }
    }
}

#[test]
fn checks_of_columns_keep_their_bytes() {
    let by_key = RowSelection::Key {
        space: 1,
        key: key(7),
    };
    let all = RowSelection::Matching(vec![Predicate::default()]);
    assert_eq!(
        repr::codec::encode(1, &vec![same_columns(by_key, &[2]), same_columns(all, &[])]),
        [
            1, 2, 14, 251, 16, 64, 0, 1, 2, 7, 7, 1, 2, 251, 184, 11, 14, 251, 16, 64, 1, 1, 0, 0,
            251, 184, 11
        ]
    );
}
