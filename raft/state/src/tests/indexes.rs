//! Partial and inverted trees: the catalog calls for them, and all writers of parts keep them.

use std::ops::Bound;
use std::sync::Arc;

use catalog::rules::{Attribute, Rule};
use catalog::{DEFAULT_CLUSTER, IndexKey, Item, ItemKind};
use parts::MemoryStore;
use repr::{
    ArrayDim, Datum, Diff, GlobalId, Level, NodeId, Row, RowArena, RowRef, ShardId, SqlType,
    Timestamp,
};
use table_engine::shard::{Forest, TreeKey};
use table_engine::table::{Search, TableIndex};

use super::build::{admit, batch, index, partial_index, table, token, txn, with_tables, write};
use crate::command::{CatalogOp, Check, Holders, Load, PartOp};
use crate::{Command, NodeOp, Outcome, State, Txn};

const TAGGED: ShardId = ShardId(16500);
const GIN: GlobalId = GlobalId(16501);
const PARTIAL: GlobalId = GlobalId(16502);

fn apply(state: &mut State, command: &Command) {
    let command = Command::decode(&command.encode()).unwrap();
    let outcomes = state.apply(state.applied() + 1, &command).outcomes;
    let is_refusal = |o: &Outcome| matches!(o, Outcome::Invalid { .. } | Outcome::Stale { .. });
    assert!(!outcomes.iter().any(is_refusal), "{outcomes:?}");
}

fn commit(state: &mut State, fill: impl FnOnce(&mut Txn)) {
    let mut txn = txn(token(3, state.applied(), 0));
    fill(&mut txn);
    state.prove(&mut txn).unwrap();
    apply(state, &batch(state.last_ts() + 1000, vec![txn]));
}

fn below_five() -> Attribute {
    Attribute::Computed(partial_index(0, 5))
}

/// A table (a int4, b int4[]) with a GIN index on b, and an index on a. At level 3, that one has
/// only the rows with a < 5.
fn with_indexes(level: Level) -> State {
    let mut state = with_tables();
    let (node, [mesh_addr, sql_addr, http_addr]) = (NodeId(1), ["a:1"; 3].map(String::from));
    let started = NodeOp::Started {
        node,
        incarnation: 1,
        mesh_addr,
        sql_addr,
        http_addr,
        version: "0.4.0".into(),
    };
    apply(&mut state, &admit(node, "a", None, 0));
    apply(&mut state, &Command::Node(started));
    apply(&mut state, &Command::Level(level));
    state.attach(Arc::new(MemoryStore::new(state.era())));
    let mut tagged = Item::clone(&table(TAGGED.0, "tagged", &[]));
    if let ItemKind::Table(table) = &mut tagged.kind {
        table.columns[1].ty = SqlType::Array(SqlType::Int32.into());
    }
    let on = |id: GlobalId, name: &str, column| {
        let mut item = Item::clone(&index(id.0, name, TAGGED.0, DEFAULT_CLUSTER));
        if let ItemKind::Index(index) = &mut item.kind {
            let (sql, column) = (name.to_owned(), Some(column));
            index.keys.push(IndexKey { sql, column });
        }
        item
    };
    let items = [tagged, on(GIN, "b", 1), on(PARTIAL, "a", 0)];
    let mut rules = vec![Rule::of_index(GIN, Attribute::Method("gin".into()))];
    rules.extend(
        level
            .has(repr::Feature::SparseTrees)
            .then(|| Rule::of_index(PARTIAL, below_five())),
    );
    rules.extend(
        level
            .has(repr::Feature::SparseTrees)
            .then(|| Rule::IndexPredicate {
                index: PARTIAL,
                sql: "a < 5".into(),
            }),
    );
    let version = state.catalog().version;
    commit(&mut state, |txn| {
        txn.checks = vec![Check::CatalogUnchanged { version }];
        txn.catalog_ops = items.map(|i| CatalogOp::CreateItem(Arc::new(i))).to_vec();
        let table = GlobalId(TAGGED.0);
        txn.catalog_ops.push(CatalogOp::SetRules { table, rules });
    });
    state
}

fn list<'a>(elements: &[i32], arena: &'a RowArena) -> Datum<'a> {
    let (dims, elements) = ([ArrayDim::new(elements.len())], elements.iter());
    arena.make_datum(|packer| packer.push_array(&dims, elements.map(|e| Datum::Int32(*e))))
}

/// Row `a` has the elements `a % 2` and `100 + a`.
fn updates(all: &[i32], diff: Diff) -> Vec<(Row, Diff)> {
    let arena = RowArena::new();
    let row = |a: &i32| Row::pack_slice(&[Datum::Int32(*a), list(&[a % 2, 100 + a], &arena)]);
    all.iter().map(|a| (row(a), diff)).collect()
}

fn holders(forest: &Forest) -> Holders {
    let parts = forest.parts();
    parts.map(|part| (part.id, [NodeId(1)].into())).collect()
}

fn flush(state: &mut State) {
    apply(state, &Command::Parts(PartOp::Seal { shard: TAGGED }));
    let shard = state.shard(TAGGED).unwrap();
    let forest = shard.table().write_sealed(&state.written_trees(shard), 0);
    let forest = forest.unwrap();
    let flush = PartOp::Flush {
        shard: TAGGED,
        sealed_at: shard.sealed_at().unwrap(),
        holders: holders(&forest),
        forest,
    };
    apply(state, &Command::Parts(flush));
}

/// The rows of the partial index, and those with the element 1.
fn read(state: &State, ts: Timestamp) -> [Vec<i32>; 2] {
    let (table, arena) = (state.shard(TAGGED).unwrap().table(), RowArena::new());
    [PARTIAL, GIN].map(|id| {
        let (index, mut found) = (TableIndex::of(state.catalog(), id).unwrap(), vec![]);
        assert!(table.has_index(&index, ts));
        let reader = table.index(&index, ts, &|| true).unwrap().unwrap();
        let see = |row: RowRef<'_>, diff| {
            assert_eq!(diff, 1);
            found.push(row.column(0).unwrap_int32());
            true
        };
        let all = (Bound::Unbounded, Bound::Unbounded);
        if id == GIN {
            let search = Search::Contains(list(&[1], &arena));
            reader.search(&search, &|| true, see).unwrap();
        } else {
            reader.scan(&all, false, &|| true, see).unwrap();
        }
        found.sort_unstable();
        found
    })
}

#[test]
fn flushes_loads_and_own_writes_keep_the_trees() {
    let mut state = with_indexes(Level(3));
    let change = |state: &mut State, all: &[i32], diff| {
        commit(state, |txn| {
            txn.writes = vec![write(TAGGED, updates(all, diff))]
        });
    };
    // The partial tree starts without a run.
    change(&mut state, &[6, 7, 8, 9], 1);
    flush(&mut state);
    change(&mut state, &[1, 2], 1);
    let early = state.last_ts();
    flush(&mut state);

    let mut writer = state.load_writer(TAGGED, false).unwrap();
    writer.push(&updates(&[3, 11], 1)).unwrap();
    writer.push(&updates(&[1], -1)).unwrap();
    let forest = writer.finish().unwrap();
    let load = Box::new(Load {
        shard: TAGGED,
        holders: holders(&forest),
        forest,
    });
    commit(&mut state, |txn| txn.checks = vec![Check::Loaded(load)]);
    change(&mut state, &[2, 9], -1);

    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let mut restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    let store = &state.shard(TAGGED).unwrap().stored().unwrap().store;
    restored.attach(Arc::clone(store.get().unwrap()));
    for state in [&state, &restored] {
        assert_eq!(read(state, early), [vec![1, 2], vec![1, 7, 9]]);
        assert_eq!(read(state, state.last_ts()), [vec![3], vec![3, 7, 11]]);
        let shard = state.shard(TAGGED).unwrap();
        assert_eq!(shard.forest().keys(), state.wanted_trees(shard));
        assert!(
            !shard
                .table()
                .has_index(&TableIndex::ordered_by(&[0]), state.last_ts())
        );
    }

    let mut own = txn(token(4, 1, 0));
    let both = [updates(&[3], -1), updates(&[4, 13], 1)].concat();
    own.writes = vec![write(TAGGED, both)];
    state.apply_private(own, Arc::default()).unwrap().unwrap();
    for _ in ["in memory", "in parts"] {
        assert_eq!(read(&state, state.last_ts()), [vec![4], vec![7, 11, 13]]);
        state.flush_private(TAGGED).unwrap();
    }
}

#[test]
fn a_gin_index_is_an_order_until_level_3() {
    let mut state = with_indexes(Level(2));
    let trees = |state: &State| state.wanted_trees(state.shard(TAGGED).unwrap());
    let order = |column| TreeKey::ordered_by(&[column], &Default::default());
    assert_eq!(trees(&state), [TreeKey::Hashed, order(1), order(0)]);
    apply(&mut state, &Command::Level(Level(3)));
    let inverted = TableIndex::Inverted { column: 1 }.tree_key(&Default::default());
    assert_eq!(trees(&state), [TreeKey::Hashed, inverted, order(0)]);
}

#[test]
fn the_attributes_of_level_3_keep_their_bytes() {
    let rules =
        [below_five(), Attribute::ArrangedOnDemand].map(|with| Rule::of_index(PARTIAL, with));
    let bytes = repr::codec::encode(1, &rules);
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(
        hex,
        "010602fb7640070100000104026c740200000100020705020000000100020602fb764008"
    );
}
