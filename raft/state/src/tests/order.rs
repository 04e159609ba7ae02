//! Ranges of a sorted table.

use std::ops::Bound;

use repr::ShardId;

use super::build::{batch, row, token, txn, with_tables, write};
use crate::State;

const BAG: ShardId = ShardId(16400);

#[test]
fn old_versions_are_neither_counted_nor_returned() {
    let mut state = with_tables();
    for (index, kept, diff) in [(3, 0, 1), (4, 5, -1)] {
        let mut txn = txn(token(index, 1, 2));
        txn.writes = vec![write(
            BAG,
            (kept..1000).map(|a| (row(a, None), diff)).collect(),
        )];
        state.apply(index, &batch(index * 1000, vec![txn]));
    }
    // A snapshot merges the batches.
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let state = State::read_snapshot(&mut &bytes[..]).unwrap();
    let all = (Bound::Unbounded, Bound::Unbounded);
    for (ts, rows) in [(3000, 1000), (4000, 5)] {
        let ordered = state
            .shard(BAG)
            .unwrap()
            .table()
            .ordered(&[0], ts, &|| true)
            .unwrap()
            .unwrap();
        assert!(ordered.estimate(&all).unwrap().abs_diff(rows) < 50, "{ts}");
        for backwards in [false, true] {
            let mut found = 0;
            ordered
                .scan(&all, backwards, &|| true, |_, _| {
                    found += 1;
                    true
                })
                .unwrap();
            assert_eq!(found, rows);
        }
    }
}
