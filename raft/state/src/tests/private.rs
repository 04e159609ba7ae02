//! A transaction's private copy moves onto later states.

use std::sync::Arc;

use repr::{Diff, ShardId};

use super::build::{batch, row, token, txn, with_tables, write};
use crate::{Outcome, State, Txn};

const KEYED: ShardId = ShardId(16384);

fn writes(seq: u64, updates: &[(i32, Diff)]) -> Txn {
    let updates = updates.iter().map(|(a, diff)| (row(*a, None), *diff));
    Txn {
        writes: vec![write(KEYED, updates.collect())],
        ..txn(token(2, seq, 2))
    }
}

fn committed(state: &State, updates: &[(i32, Diff)]) -> Option<State> {
    let (mut state, index) = (state.clone(), state.applied() + 1);
    let applied = state.apply(index, &batch(0, vec![writes(index, updates)]));
    matches!(applied.outcomes[0], Outcome::Committed { .. }).then_some(state)
}

#[test]
fn it_equals_a_commit_of_its_writes_or_fails_like_that() {
    let contents = |state: State| {
        let (shard, mut rows) = (state.shard(KEYED).unwrap(), vec![]);
        shard.for_each(state.last_ts(), |row, diff| rows.push((row.to_row(), diff)));
        (rows, shard.rows(), state.stored_bytes())
    };
    let old = committed(&with_tables(), &[(1, 1), (2, 1)]).unwrap();
    let changes: [&[(i32, Diff)]; 5] = [
        &[(1, -1)],
        &[(3, 1)],
        &[(2, -1), (4, 1)],
        &[(1, -1), (5, 1)],
        &[(3, 1), (6, 1)],
    ];
    for own in changes {
        let mut private = old.clone();
        private
            .apply_private(writes(0, own), Arc::default())
            .unwrap()
            .unwrap();
        for other in changes {
            let new = committed(&old, other).unwrap();
            let newest = committed(&new, &[(9, 1)]).unwrap();
            let moved = private
                .rebased(&new)
                .and_then(|moved| moved.rebased(&newest));
            assert_eq!(
                moved.ok().map(contents),
                committed(&newest, own).map(contents),
                "{own:?} {other:?}"
            );
        }
    }
}
