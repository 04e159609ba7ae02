//! Tables that change while they have rows.

use std::sync::Arc;

use repr::{Datum, Diff, GlobalId, Row, ShardId, Timestamp};

use super::build::{batch, key, row, token, txn, with_tables, write};
use crate::command::{CatalogOp, Command, Outcome};
use crate::state::State;
use catalog::{Column, Item, ItemKind, KeyConstraint, KeyConstraintKind};

const BAG: ShardId = ShardId(16400);

/// Applies commands with new tokens and times.
struct Log {
    state: State,
    seq: u64,
}

impl Log {
    fn new() -> Log {
        Log {
            state: with_tables(),
            seq: 1,
        }
    }

    fn commit(&mut self, ops: Vec<CatalogOp>, updates: Vec<(Row, Diff)>) -> Outcome {
        self.seq += 1;
        let mut next = txn(token(1, self.seq, 2));
        next.catalog_ops = ops;
        if !updates.is_empty() {
            next.writes = vec![write(BAG, updates)];
        }
        self.apply(|ts| batch(ts, vec![next]))
            .into_iter()
            .next()
            .expect("a transaction has an outcome")
    }

    fn apply(&mut self, command: impl FnOnce(Timestamp) -> Command) -> Vec<Outcome> {
        let index = self.state.applied() + 1;
        self.state.apply(index, &command(1000 * index)).outcomes
    }

    /// The table without a key, with one on these columns.
    fn bag_with(&self, columns: &[usize]) -> Arc<Item> {
        let mut item = Item::clone(&self.state.catalog().items[&GlobalId(BAG.0)]);
        let ItemKind::Table(bag) = &mut item.kind else {
            panic!("bag is a table")
        };
        bag.keys = vec![KeyConstraint {
            name: "bag_key".into(),
            id: GlobalId(self.state.catalog().next_id),
            kind: KeyConstraintKind::Unique,
            columns: columns.to_vec(),
        }];
        bag.keys.retain(|key| !key.columns.is_empty());
        Arc::new(item)
    }

    fn count(&self, a: i32) -> Diff {
        let mut count = 0;
        let shard = self.state.shard(BAG).expect("the table");
        let now = self.state.last_ts();
        shard.lookup(0, key(a).as_ref(), now, |_, diff| count += diff);
        count
    }

    /// Whether the rows would be valid with a key on this column.
    fn is_unique(&self, column: usize) -> bool {
        let mut trial = Log {
            state: self.state.clone(),
            seq: self.seq,
        };
        let key = change(trial.bag_with(&[column]));
        assert!(matches!(
            trial.commit(vec![key], vec![]),
            Outcome::Committed { .. }
        ));
        let shard = trial.state.shard(BAG).expect("the table");
        let now = trial.state.last_ts();
        assert_eq!(shard.check_unique(0, now, &|| false), None);
        let checked = shard.check_unique(0, now, &|| true);
        checked.expect("it was waited for").is_ok()
    }
}

/// Replaces a table without adding columns.
fn change(item: Arc<Item>) -> CatalogOp {
    CatalogOp::ChangeTable {
        item,
        added: Row::empty(),
        fills: false,
    }
}

/// The rows are in several batches, some of which delete or change those of others.
#[test]
fn rows_with_the_same_key_are_found_across_batches() {
    let mut log = Log::new();
    log.commit(vec![], (0..40).map(|a| (row(a, Some(a % 7)), 1)).collect());
    log.commit(vec![], vec![(row(3, Some(3)), -1), (row(3, None), 1)]);
    log.commit(vec![], vec![(row(50, None), 1), (row(51, None), 1)]);
    assert!(log.is_unique(0));
    assert!(!log.is_unique(1));
    log.commit(vec![], vec![(row(7, None), 1)]);
    assert!(!log.is_unique(0));
    log.commit(vec![], vec![(row(7, Some(0)), -1)]);
    assert!(log.is_unique(0));
    log.commit(vec![], vec![(row(9, Some(2)), 1)]);
    assert!(!log.is_unique(0));
}

#[test]
fn a_table_with_rows_gets_and_loses_a_key() {
    let mut log = Log::new();
    log.commit(vec![], (0..60).map(|a| (row(a, None), 1)).collect());
    // The same transaction may write, which looks keys up at once.
    let keyed = change(log.bag_with(&[0]));
    let refused = log.commit(vec![keyed.clone()], vec![(row(5, Some(5)), 1)]);
    assert!(matches!(refused, Outcome::UniqueViolation { .. }));
    let shard = log.state.shard(BAG).expect("the table");
    assert!(shard.key_spaces().is_empty(), "nothing was changed");
    let done = log.commit(vec![keyed.clone()], vec![(row(60, None), 1)]);
    assert!(matches!(done, Outcome::Committed { .. }));
    assert_eq!((log.count(5), log.count(60), log.count(61)), (1, 1, 0));
    let twice = vec![(row(5, Some(5)), 1)];
    let refused = log.commit(vec![], twice.clone());
    assert!(matches!(refused, Outcome::UniqueViolation { .. }));
    let moved = vec![(row(5, None), -1), (row(5, Some(5)), 1)];
    assert!(matches!(
        log.commit(vec![], moved),
        Outcome::Committed { .. }
    ));

    let mut bytes = vec![];
    log.state.write_snapshot(&mut bytes).expect("a snapshot");
    let restored = State::read_snapshot(&mut &bytes[..]).expect("the snapshot");
    assert_eq!(restored.catalog(), log.state.catalog());
    log.state = restored;
    assert_eq!(log.count(5), 1);

    // Another session has staged rows that were checked with the key.
    let stage = |_| Command::Stage {
        token: token(2, 1, 2),
        number: 0,
        writes: vec![write(BAG, vec![(row(70, None), 1)])],
    };
    assert_eq!(log.apply(stage), []);
    let plain = change(log.bag_with(&[]));
    assert!(matches!(
        log.commit(vec![plain], twice),
        Outcome::Committed { .. }
    ));
    assert!(!log.is_unique(0));
    let more = |_| Command::Stage {
        token: token(2, 1, 2),
        number: 1,
        writes: vec![write(BAG, vec![(row(70, None), 1)])],
    };
    assert_eq!(log.apply(more), []);
    let mut link = txn(token(2, 1, 2));
    link.staged = 2;
    let outcomes = log.apply(|ts| batch(ts, vec![link]));
    assert!(matches!(outcomes[..], [Outcome::Committed { .. }]));
    assert_eq!(log.state.shard(BAG).expect("the table").rows(), 64);

    // A key on another column, whose values the rows do not repeat, and a column that is not there.
    let unknown = change(log.bag_with(&[7]));
    assert!(matches!(
        log.commit(vec![unknown], vec![]),
        Outcome::Invalid { .. }
    ));
}

fn ints(values: &[Option<i32>]) -> Row {
    Row::pack(values.iter().map(|v| v.map_or(Datum::Null, Datum::Int32)))
}

impl Log {
    /// The table with more columns, and a key on these.
    fn bag_of(&self, arity: usize, key: &[usize]) -> Arc<Item> {
        let mut item = Item::clone(&self.bag_with(key));
        let ItemKind::Table(bag) = &mut item.kind else {
            panic!("bag is a table")
        };
        while bag.columns.len() < arity {
            bag.columns.push(Column {
                name: format!("c{}", bag.columns.len()),
                ..bag.columns[0].clone()
            });
        }
        Arc::new(item)
    }

    fn rows(&self) -> Vec<(Row, Diff)> {
        let shard = self.state.shard(BAG).expect("the table");
        let mut rows = vec![];
        shard.for_each(self.state.last_ts(), |row, diff| {
            rows.push((row.to_row(), diff))
        });
        rows.sort();
        rows
    }

    /// Writes a snapshot, and goes on with the state that it contains.
    fn restore(&mut self) {
        let mut bytes = vec![];
        self.state.write_snapshot(&mut bytes).expect("a snapshot");
        let restored = State::read_snapshot(&mut &bytes[..]).expect("the snapshot");
        let mut again = vec![];
        restored.write_snapshot(&mut again).expect("a snapshot");
        assert!(bytes == again, "both states are the same");
        self.state = restored;
    }
}

/// Rows are equal if all their columns are, whenever they were written.
#[test]
fn rows_from_before_a_column_have_its_value() {
    let mut log = Log::new();
    log.commit(vec![], (0..30).map(|a| (row(a, None), 1)).collect());
    let wider = CatalogOp::ChangeTable {
        item: log.bag_of(4, &[0, 2]),
        added: ints(&[Some(7), None]),
        fills: false,
    };
    let whole = |a: i32, c: i32| ints(&[Some(a), None, Some(c), None]);
    let done = log.commit(vec![wider], vec![(whole(30, 7), 1), (whole(31, 8), 1)]);
    assert!(matches!(done, Outcome::Committed { .. }));
    let all = |from: i32| {
        (from..31)
            .map(|a| (whole(a, 7), 1))
            .chain([(whole(31, 8), 1)])
    };
    assert_eq!(log.rows(), all(0).collect::<Vec<_>>());
    let twice = log.commit(vec![], vec![(whole(3, 7), 1)]);
    assert!(matches!(twice, Outcome::UniqueViolation { .. }));
    log.commit(vec![], vec![(whole(0, 7), -1), (row(1, None), -1)]);
    for _ in 0..2 {
        assert_eq!(log.rows(), all(2).collect::<Vec<_>>());
        let shard = log.state.shard(BAG).expect("the table");
        let now = log.state.last_ts();
        let mut found = vec![];
        shard.lookup(0, ints(&[Some(5), Some(7)]).as_ref(), now, |row, _| {
            found.push(row.to_row());
        });
        let ordered = shard
            .table()
            .ordered(&[2, 0], now, &|| true)
            .unwrap()
            .expect("it waits");
        ordered
            .find(&[Datum::Int32(8)], |row, _| {
                found.push(row.to_row());
                true
            })
            .unwrap();
        assert_eq!(found, [whole(5, 7), whole(31, 8)]);
        log.restore();
    }
}

/// The new rows replace the old ones, whether they arrive at once or were staged.
#[test]
fn a_column_gets_a_value_for_each_row() {
    for (staged, restored) in [(false, false), (true, false), (true, true)] {
        let mut log = Log::new();
        log.commit(vec![], (0..50).map(|a| (row(a, None), 1)).collect());
        let new = |a: i32| (ints(&[Some(a), None, (a % 2 == 0).then_some(a)]), 1);
        let rows: Vec<(Row, Diff)> = (0..50).map(new).collect();
        let mut change = txn(token(2, 1, 2));
        change.catalog_ops = vec![CatalogOp::ChangeTable {
            item: log.bag_of(3, &[2]),
            added: ints(&[None]),
            fills: true,
        }];
        for (number, part) in rows.chunks(20).enumerate() {
            let mut part = write(BAG, part.to_vec());
            part.truncate = number == 0;
            if !staged {
                change.writes.push(part);
                continue;
            }
            change.staged += 1;
            let stage = |_| Command::Stage {
                token: token(2, 1, 2),
                number: number as u32,
                writes: vec![part],
            };
            assert_eq!(log.apply(stage), []);
            if restored {
                log.restore();
            }
        }
        let outcomes = log.apply(|ts| batch(ts, vec![change]));
        assert!(matches!(outcomes[..], [Outcome::Committed { .. }]));
        assert_eq!(log.rows(), rows);
        let shard = log.state.shard(BAG).expect("the table");
        assert_eq!(shard.layout().filled(), log.state.last_ts());
        let twice = log.commit(vec![], vec![(ints(&[Some(0), None, Some(4)]), 1)]);
        assert!(matches!(twice, Outcome::UniqueViolation { .. }));
        log.commit(vec![], vec![(ints(&[Some(1), None, None]), -1)]);
        assert_eq!(log.rows().len(), 49);
        log.restore();
    }
}
