//! Runs the same transactions on a state that keeps all rows in memory, where apply checks them
//! exactly, and on one whose tables are flushed, merged, loaded and given other trees at random.
//! Proofs are made in states that lag.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use catalog::predicate::{Comparison, Operator, Predicate};
use parts::{Compaction, MemoryStore, Part, Run, Store};
use repr::{Datum, Diff, Feature, NodeId, Row, ShardId, Timestamp};
use table_engine::shard::Shard;
use table_engine::shard::TreeKey;
use table_engine::table::TableIndex;

use super::build::*;
use crate::command::{Check, Holders, Load, PartOp, Write};
use crate::{Command, NodeOp, Outcome, State, Txn};

const TABLES: [ShardId; 2] = [ShardId(16384), ShardId(16400)];

struct Twins {
    random: u64,
    memory: MemoryStore,
    store: Arc<dyn Store>,
    exact: State,
    flushed: State,
    /// Has the log of `flushed`, and is often restored from a snapshot.
    follower: State,
    /// Recent versions of `flushed`.
    lagging: Vec<State>,
    seen: BTreeMap<&'static str, usize>,
}

fn holders<'p>(parts: impl Iterator<Item = &'p Arc<Part>>) -> Holders {
    parts.map(|part| (part.id, [NodeId(1)].into())).collect()
}

fn rows(shard: &Shard, ts: Timestamp) -> Vec<(Row, Diff)> {
    let mut rows = vec![];
    shard
        .table()
        .for_each(ts, |row, diff| rows.push((row.to_row(), diff)))
        .unwrap();
    rows.sort();
    rows
}

/// The rows with a < 10, by b.
fn partial() -> TableIndex {
    TableIndex::Computed(partial_index(1, 10))
}

fn snapshot(state: &State) -> Vec<u8> {
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    bytes
}

impl Twins {
    fn new(seed: u64) -> Twins {
        let mut state = with_tables();
        let (node, [mesh_addr, sql_addr, http_addr]) =
            (state.members().next_node_id(), ["a:1"; 3].map(String::from));
        let started = NodeOp::Started {
            node,
            incarnation: 1,
            mesh_addr,
            sql_addr,
            http_addr,
            version: "0.3.0".into(),
        };
        for command in [
            admit(node, "a", None, 0),
            Command::Node(started),
            Command::Level(Feature::Parts.level()),
        ] {
            state.apply(state.applied() + 1, &command);
        }
        let memory = MemoryStore::new(state.era());
        let store: Arc<dyn Store> = Arc::new(memory.clone());
        state.attach(Arc::clone(&store));
        Twins {
            random: seed,
            memory,
            store,
            exact: state.clone(),
            flushed: state.clone(),
            follower: state.clone(),
            lagging: vec![state],
            seen: BTreeMap::new(),
        }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random = xxhash_rust::xxh3::xxh3_64(&self.random.to_le_bytes());
        self.random as usize % bound
    }

    fn lagging(&mut self) -> State {
        let back = self.below(self.lagging.len().min(6));
        self.lagging[self.lagging.len() - 1 - back].clone()
    }

    fn apply(&mut self, command: &Command) -> Option<Outcome> {
        let (index, reads) = (self.flushed.applied() + 1, self.memory.reads());
        let mut outcomes = self
            .flushed
            .apply(index, &Command::decode(&command.encode()).unwrap())
            .outcomes;
        self.follower.apply(index, command);
        assert_eq!(self.follower.hash(), self.flushed.hash());
        assert_eq!(self.memory.reads(), reads, "apply reads no part");
        self.lagging.push(self.flushed.clone());
        outcomes.pop()
    }

    fn propose(&mut self, kind: &'static str, op: PartOp) {
        match self.apply(&Command::Parts(op)).unwrap() {
            Outcome::Committed { .. } => *self.seen.entry(kind).or_default() += 1,
            Outcome::Stale { .. } => {}
            other => panic!("{kind}: {other:?}"),
        }
    }

    fn maintain(&mut self, shard: ShardId) {
        let state = if self.below(3) == 0 {
            self.lagging()
        } else {
            self.flushed.clone()
        };
        let (table, since) = (state.shard(shard).unwrap(), state.since(shard).unwrap());
        let fingerprints = |runs: &[Run]| runs.iter().map(Run::fingerprint).collect();
        match (self.below(8), table.sealed_at()) {
            (0..4, None) => self.propose("seal", PartOp::Seal { shard }),
            (0..4, Some(sealed_at)) => {
                let forest = table
                    .table()
                    .write_sealed(&state.written_trees(table), since)
                    .unwrap();
                self.propose(
                    "flush",
                    PartOp::Flush {
                        shard,
                        sealed_at,
                        holders: holders(forest.parts()),
                        forest,
                    },
                );
            }
            (4 | 5, _) if table.has_parts() => {
                let tree = &table.forest().trees[self.below(table.forest().trees.len())];
                let inputs: Vec<_> = tree
                    .runs
                    .iter()
                    .filter(|_| self.below(4) > 0)
                    .cloned()
                    .collect();
                let outputs = Compaction::new(&self.store, inputs.clone(), since)
                    .step()
                    .unwrap()
                    .runs();
                let holders = holders(outputs.iter().flat_map(Run::parts));
                self.propose(
                    "merge",
                    PartOp::Merge {
                        shard,
                        tree: tree.key.clone(),
                        inputs: fingerprints(&inputs),
                        outputs,
                        holders,
                    },
                );
            }
            (6, _) if table.has_parts() => {
                let mut keys = vec![
                    TreeKey::Hashed,
                    TreeKey::ordered_by(&[0], table.layout()),
                    TreeKey::ordered_by(&[1], table.layout()),
                ];
                keys.rotate_left(self.below(3));
                keys.truncate(1 + self.below(3));
                keys.extend((self.below(2) == 0).then(|| partial().tree_key(table.layout())));
                let built = table.table().write_trees(&keys).unwrap();
                table.table().forget_derived(true);
                self.propose(
                    "trees",
                    PartOp::SetTrees {
                        shard,
                        keys,
                        inputs: fingerprints(table.forest().row_runs()),
                        holders: holders(built.parts()),
                        built,
                    },
                );
            }
            _ => {
                self.propose("generations", PartOp::DropGenerations { shard });
                self.flushed
                    .merge_jobs()
                    .into_iter()
                    .for_each(|job| _ = self.flushed.install_merge(&job.run()));
                assert_eq!(snapshot(&self.follower), snapshot(&self.flushed));
                self.follower = State::read_snapshot(&mut &snapshot(&self.flushed)[..]).unwrap();
                self.follower.attach(Arc::clone(&self.store));
                assert!(self.follower.parts().keys().eq(self.flushed.parts().keys()));
            }
        }
    }

    fn random_txn(&mut self, shard: ShardId, read: &State) -> Txn {
        let (since, mut txn) = (read.last_ts(), txn(token(7, self.flushed.applied(), 0)));
        let existing = rows(read.shard(shard).unwrap(), since);
        let (mut updates, truncate) = (vec![], self.below(30) == 0);
        for _ in 0..=self.below(4) {
            updates.push(if self.below(3) == 0 && !existing.is_empty() {
                (existing[self.below(existing.len())].0.clone(), -1)
            } else {
                (
                    row(
                        self.below(40) as i32,
                        Some(self.below(50) as i32).filter(|b| *b < 40),
                    ),
                    1,
                )
            });
        }
        txn.writes = vec![Write {
            shard,
            updates,
            truncate,
        }];
        let (key, space) = (key(self.below(40) as i32), self.below(2) as u32);
        let clauses = vec![vec![Comparison {
            column: 0,
            operator: Operator::Less,
            value: key.clone(),
        }]];
        txn.checks.extend(match self.below(8) {
            0 => Some(Check::KeyUnchanged {
                shard: TABLES[0],
                space,
                key,
                since,
            }),
            1 => Some(Check::KeyExists {
                shard: TABLES[0],
                space,
                key,
            }),
            2 => Some(Check::RowsUnchanged {
                shard,
                predicates: vec![Predicate { clauses }],
                since,
            }),
            _ => None,
        });
        txn
    }

    fn transact(&mut self, shard: ShardId) {
        let mut prover = self.lagging();
        let mut plain = self.random_txn(shard, &prover);
        let (mut txn, form) = (plain.clone(), self.below(5));
        let Write {
            updates, truncate, ..
        } = &mut txn.writes[0];
        if form == 0 {
            let mut writer = prover.load_writer(shard, *truncate).unwrap();
            writer.push(&updates.split_off(updates.len() / 3)).unwrap();
            txn.checks.push(Check::Loaded(Box::new(Load {
                shard,
                forest: writer.finish().unwrap(),
                holders: Holders::new(),
            })));
        } else if form == 1 {
            let writes = vec![Write {
                shard,
                updates: updates.split_off(updates.len() / 3),
                truncate: std::mem::take(truncate),
            }];
            let stage = Command::Stage {
                token: txn.token,
                number: 0,
                writes,
            };
            self.apply(&stage);
            prover.apply(prover.applied() + 1, &stage);
            txn.staged = 1;
        }
        let (ts, mut outcome) = (self.flushed.last_ts() + 300_000, None);
        let is_lagging = prover.last_ts() < self.flushed.last_ts();
        for (attempt, prover) in [prover, self.flushed.clone()].iter().enumerate() {
            prover.prove(&mut txn).unwrap();
            txn.loads_mut()
                .for_each(|load| load.holders = holders(load.forest.parts()));
            outcome = self
                .apply(&batch(ts, vec![txn.clone()]))
                .filter(|outcome| !matches!(outcome, Outcome::Stale { .. }));
            if outcome.is_some() {
                *self
                    .seen
                    .entry(["at once", "after stale"][attempt])
                    .or_default() += 1;
                break;
            }
        }
        let outcome = outcome.expect("a proof in the newest state is not stale");
        let is_conflict = matches!(outcome, Outcome::Conflict { .. });
        if let Some(check) = plain.checks.pop() {
            let holds = self.exact.check(&check).is_ok();
            // A key may have been missing where it was looked up, and a row may have been restored.
            let may_differ = if holds {
                is_lagging
            } else {
                self.has_same_rows(&check)
            };
            assert!(holds != is_conflict || may_differ, "{check:?}: {outcome:?}");
        }
        let command = batch(
            self.flushed.last_ts(),
            Vec::from_iter((!is_conflict).then_some(plain)),
        );
        let exact = self
            .exact
            .apply(self.exact.applied() + 1, &command)
            .outcomes
            .pop();
        match (exact, outcome) {
            (None, _) => {}
            // A load may find another violation first.
            (
                Some(Outcome::UniqueViolation { .. } | Outcome::Invalid { .. }),
                Outcome::UniqueViolation { .. } | Outcome::Invalid { .. },
            ) if form == 0 => {}
            (Some(exact), outcome) => assert_eq!(outcome, exact),
        }
    }

    fn has_same_rows(&self, check: &Check) -> bool {
        let Check::KeyUnchanged {
            shard,
            space,
            key,
            since,
        } = check
        else {
            return false;
        };
        let with_key = |ts| {
            rows(self.exact.shard(*shard).unwrap(), ts)
                .into_iter()
                .filter(|(row, _)| row.column(*space as usize) == key.column(0))
        };
        with_key(*since).eq(with_key(Timestamp::MAX))
    }

    fn compare(&mut self, id: ShardId) {
        let ts = self.lagging().last_ts().max(self.exact.since(id).unwrap());
        let (column, value, backwards) = (self.below(2), self.below(40) as i32, self.below(2) == 0);
        let read = |state: &State| {
            let (table, mut found) = (state.shard(id).unwrap().table(), vec![]);
            table
                .lookup(column, key(value).as_ref(), ts, |row, diff| {
                    found.push((("lookup", row.to_row(), ts), diff))
                })
                .unwrap();
            let (index, mut order) = (
                table.ordered(&[column], ts, &|| true).unwrap().unwrap(),
                vec![],
            );
            let see = |row: repr::RowRef<'_>, diff| {
                order.push(Row::pack_slice(&[row.column(column)]));
                found.push((("range", row.to_row(), ts), diff));
                true
            };
            index
                .scan(
                    &(Bound::Excluded(&[Datum::Int32(value)]), Bound::Unbounded),
                    backwards,
                    &|| true,
                    see,
                )
                .unwrap();
            let partial = table.index(&partial(), ts, &|| true).unwrap().unwrap();
            let see = |row: repr::RowRef<'_>, diff| {
                found.push((("partial", row.to_row(), ts), diff));
                true
            };
            partial.find(&[], see).unwrap();
            let pieces = table.pieces(ts).unwrap();
            let mut see =
                |row: repr::RowRef<'_>, diff| found.push((("all", row.to_row(), ts), diff));
            match pieces {
                None => table.for_each(ts, see).unwrap(),
                Some(pieces) => (0..pieces.count()).for_each(|at| {
                    pieces
                        .scan(at..at + 1, |row, diff| {
                            see(row, diff);
                            true
                        })
                        .unwrap()
                }),
            }
            for segment in table.changes(ts).into_iter().chain([table.content(ts)]) {
                let mut cursor = segment.cursor(Default::default()).unwrap();
                while let Some((row, updates)) = cursor.next_updates().unwrap() {
                    found.extend(
                        updates
                            .iter()
                            .map(|(time, diff)| (("history", row.to_row(), *time), *diff)),
                    );
                }
            }
            parts::consolidate(&mut found);
            (
                found,
                order,
                rows(state.shard(id).unwrap(), ts),
                state.stored_bytes(),
            )
        };
        assert_eq!(read(&self.flushed), read(&self.exact));
        assert_eq!(read(&self.follower), read(&self.exact));
    }
}

#[test]
fn proofs_and_parts_give_the_outcomes_and_rows_of_memory() {
    for seed in 0..8 {
        println!("seed {seed}");
        let mut twins = Twins::new(seed);
        for _ in 0..400 {
            let shard = TABLES[twins.below(3) / 2];
            match twins.below(5) {
                0 | 1 => twins.transact(shard),
                2 | 3 => twins.maintain(shard),
                _ => twins.compare(shard),
            }
        }
        assert_eq!(twins.seen.len(), 7, "{:?}", twins.seen);
    }
}

#[test]
fn the_node_with_the_only_copy_is_not_removed() {
    let mut twins = Twins::new(0);
    while !twins.flushed.shard(TABLES[0]).unwrap().has_parts() {
        twins.transact(TABLES[0]);
        twins.maintain(TABLES[0]);
    }
    let (hash, node) = ([1; 32], NodeId(2));
    twins.apply(&Command::Node(NodeOp::Token {
        hash,
        expires_us: u64::MAX,
    }));
    twins.apply(&admit(node, "b", Some(1), 0));
    let remove = Command::Node(NodeOp::RemoveIfCopied { node: NodeId(1) });
    assert!(matches!(
        twins.apply(&remove),
        Some(Outcome::Invalid { .. })
    ));
    let (gateway, parts) = (
        catalog::session::Gateway {
            node,
            incarnation: 1,
        },
        twins.flushed.parts().keys().copied().collect(),
    );
    twins.propose("copies", PartOp::AddCopies { gateway, parts });
    assert!(matches!(
        twins.apply(&remove),
        Some(Outcome::Committed { .. })
    ));
}

/// The entries and the snapshot are kept, because they depend on the libraries that write parts.
#[test]
fn golden_entries_of_parts_give_the_golden_snapshot() {
    let (log, expected): (Vec<Vec<u8>>, Vec<u8>) =
        repr::codec::decode(1..=1, 1 << 24, include_bytes!("../../tests/parts.golden")).unwrap();
    let mut twins = Twins::new(0);
    log.iter()
        .for_each(|entry| drop(twins.apply(&Command::decode(entry).unwrap())));
    assert_eq!(snapshot(&twins.flushed), expected);
    assert!(
        !State::read_snapshot(&mut &expected[..])
            .unwrap()
            .parts()
            .is_empty()
    );
}

#[test]
fn golden_row_keys() {
    let (row, layout) = (row(300, None), Default::default());
    let hex = |key: TreeKey| {
        key.of_row(row.as_ref())
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect::<String>()
    };
    assert_eq!(
        [TreeKey::Hashed, TreeKey::ordered_by(&[1, 0], &layout)].map(hex),
        ["10012cfe19b2c2642537b6a3", "fe10012c"]
    );
}

#[test]
fn a_stale_load_fences_other_writers_off_for_a_second() {
    let (mut twins, shard) = (Twins::new(0), TABLES[0]);
    let mut writer = twins.flushed.load_writer(shard, false).unwrap();
    writer.push(&[(row(1, None), 1)]).unwrap();
    let forest = writer.finish().unwrap();
    let mut load = Txn {
        checks: vec![Check::Loaded(Box::new(Load {
            shard,
            holders: holders(forest.parts()),
            forest,
        }))],
        ..txn(token(7, 1, 0))
    };
    twins.flushed.prove(&mut load).unwrap();
    let insert = |a| Txn {
        writes: vec![write(shard, vec![(row(a, None), 1)])],
        ..txn(token(8, a as u64, 0))
    };
    let mut is_stale = |ts, txn| {
        matches!(
            twins.apply(&batch(ts, vec![txn])),
            Some(Outcome::Stale { .. })
        )
    };
    assert!(!is_stale(10_000, insert(2)));
    assert!(is_stale(20_000, load));
    assert!(is_stale(1_000_000, insert(3)));
    assert!(!is_stale(1_020_000, insert(3)));
    assert_eq!(twins.flushed.shard(shard).unwrap().rows(), 2);
}

#[test]
#[cfg(debug_assertions)]
#[ignore = "enables bugs for the whole process"]
fn planted_bugs_of_parts_are_caught() {
    for bug in ["h61", "h62"] {
        let switch = fault_injection::switch();
        switch.choose(Some(bug));
        assert!(
            std::panic::catch_unwind(proofs_and_parts_give_the_outcomes_and_rows_of_memory)
                .is_err(),
            "{bug}"
        );
    }
}
