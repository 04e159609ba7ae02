//! Reads indexes of a table that is written, merged, flushed and altered at random, and compares
//! their rows with those of a list of all updates.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use parts::{Compaction, MemoryStore, Store};
use plan::{ComputedIndex, Func, ScalarExpr};
use repr::json::{JsonValue, parse_jsonb};
use repr::{ArrayDim, Datum, Diff, JsonbRef, Row, RowArena, RowRef, ShardId, SqlType, Timestamp};

use super::{IndexReader, Search, TableIndex};
use crate::shard::{
    BatchBuilder, Layout, OVERSIZED, Shard, StoreHandle, Terms, Thresholds, TreeKey,
};

const NAME: usize = 0;
const NUMBER: usize = 1;
const CODE: usize = 2;
const DOCUMENT: usize = 3;
const LIST: usize = 4;
/// The table gets this column later, with the value 1.
const ADDED: usize = 5;

const NUMBERS: [&str; 7] = ["1", "1.0", "1.00", "-2.5", "0", "1e50", "123456789012.3456"];
/// Values of a `char(3)`.
const CODES: [&str; 4] = ["   ", "a  ", "a b", "ab "];
const KEYS: [&str; 3] = ["a", "b", "a "];

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = xxhash_rust::xxh3::xxh3_64(&self.0.to_le_bytes());
        self.0 as usize % bound
    }

    fn pick<T: Clone>(&mut self, of: &[T]) -> T {
        of[self.below(of.len())].clone()
    }

    fn json(&mut self, depth: usize) -> String {
        let parts = 0..self.below(3);
        match self.below(if depth == 0 { 3 } else { 8 }) {
            0 => self.pick(&["null", "true", "false"]).to_owned(),
            1 => self.pick(&NUMBERS).to_owned(),
            2 => format!("{:?}", self.pick(&KEYS)),
            3 | 4 => {
                let elements = Vec::from_iter(parts.map(|_| self.json(depth - 1)));
                format!("[{}]", elements.join(","))
            }
            _ => {
                let member = |_| format!("{:?}:{}", self.pick(&KEYS), self.json(depth - 1));
                format!("{{{}}}", Vec::from_iter(parts.map(member)).join(","))
            }
        }
    }

    fn value<'a>(&mut self, column: usize, arena: &'a RowArena) -> Datum<'a> {
        match column {
            // Long names agree in all bytes that an inverted tree keeps.
            NAME => {
                let start = "x".repeat(self.pick(&[0, 0, 0, 252, 253, 300]));
                Datum::String(arena.push_string(format!("{start}{}", self.below(30))))
            }
            _ if self.below(6) == 0 => Datum::Null,
            NUMBER => match json(self.pick(&NUMBERS), arena).unwrap_jsonb().value() {
                JsonValue::Number(number) => number,
                _ => unreachable!(),
            },
            CODE => Datum::String(self.pick(&CODES)),
            DOCUMENT => json(&self.json(3), arena),
            LIST => {
                let elements = (0..self.below(4)).map(|_| self.value(NUMBER, arena));
                array(&Vec::from_iter(elements), arena)
            }
            _ => Datum::Int32(self.below(3) as i32),
        }
    }
}

fn json<'a>(text: &str, arena: &'a RowArena) -> Datum<'a> {
    parse_jsonb(text, arena).unwrap()
}

fn array<'a>(elements: &[Datum<'_>], arena: &'a RowArena) -> Datum<'a> {
    let dims = Vec::from_iter((!elements.is_empty()).then(|| ArrayDim::new(elements.len())));
    arena.make_datum(|packer| packer.push_array(&dims, elements.iter().copied()))
}

fn json_contains(outer: JsonbRef<'_>, inner: JsonbRef<'_>) -> bool {
    match (outer.value(), inner.value()) {
        (JsonValue::Object(outer), JsonValue::Object(inner)) => inner
            .iter()
            .all(|(key, value)| outer.get(key).is_some_and(|v| json_contains(v, value))),
        (JsonValue::Array(outer), JsonValue::Array(inner)) => inner
            .iter()
            .all(|value| outer.iter().any(|v| json_contains(v, value))),
        _ => outer == inner,
    }
}

/// What SQL's operator says.
fn is_match(value: Datum<'_>, search: &Search<'_>) -> bool {
    let has = |array: repr::ArrayRef<'_>, wanted: Datum<'_>| {
        !wanted.is_null() && array.iter().any(|element| element == wanted)
    };
    match (value, *search) {
        (Datum::Array(all), Search::Contains(Datum::Array(some))) => {
            some.iter().all(|wanted| has(all, wanted))
        }
        (Datum::Array(all), Search::Overlaps(Datum::Array(some))) => {
            some.iter().any(|wanted| has(all, wanted))
        }
        (Datum::Jsonb(outer), Search::Contains(Datum::Jsonb(inner))) => match outer.value() {
            JsonValue::Array(all) if !inner.is_container() => all.iter().any(|v| v == inner),
            _ => json_contains(outer, inner),
        },
        (Datum::Jsonb(_), Search::Overlaps(Datum::Array(keys))) => keys
            .iter()
            .any(|key| is_match(value, &Search::HasKey(key.unwrap_str()))),
        (Datum::Jsonb(json), Search::HasKey(key)) => {
            let is_key = |v: JsonbRef<'_>| matches!(v.value(), JsonValue::String(s) if s == key);
            match json.value() {
                JsonValue::Object(object) => object.get(key).is_some(),
                JsonValue::Array(all) => all.iter().any(is_key),
                _ => is_key(json),
            }
        }
        _ => false,
    }
}

fn call(name: &str, args: &[ScalarExpr], ty: SqlType) -> ScalarExpr {
    ScalarExpr::call(Func::get(name), args.to_vec(), ty)
}

fn is_below(column: usize, bound: i32) -> ScalarExpr {
    let bound = ScalarExpr::literal(Datum::Int32(bound), SqlType::Int32);
    call("lt", &[ScalarExpr::Column(column), bound], SqlType::Bool)
}

fn computed(key: Vec<ScalarExpr>, filter: Vec<ScalarExpr>, types: &[SqlType]) -> TableIndex {
    let types = Vec::from_iter(types.iter().map(|ty| ty.clone().nullable(true)));
    TableIndex::Computed(Arc::new(ComputedIndex::ordered(key, filter, &types)))
}

fn evaluated(exprs: &[ScalarExpr], row: &Row) -> Row {
    let (ctx, columns, arena) = (Default::default(), row.unpack(), RowArena::new());
    Row::pack(
        exprs
            .iter()
            .map(|e| e.eval(&ctx, &columns, &arena).unwrap()),
    )
}

/// A shard, and all its updates with whole rows.
struct Model {
    shard: Shard,
    memory: MemoryStore,
    store: StoreHandle,
    updates: Vec<(Row, Timestamp, Diff)>,
    since: Timestamp,
    now: Timestamp,
}

impl Model {
    fn new(arity: usize) -> Model {
        let memory = MemoryStore::default();
        Model {
            shard: Shard::new(ShardId(1), arity, [].into(), 0, &Thresholds::SMALL),
            store: StoreHandle(Some(Arc::new(memory.clone()) as Arc<dyn Store>)),
            memory,
            updates: vec![],
            since: 0,
            now: 0,
        }
    }

    fn rows(&self, ts: Timestamp) -> BTreeMap<Row, Diff> {
        let mut rows = BTreeMap::new();
        for (row, _, diff) in self.updates.iter().filter(|(_, time, _)| *time <= ts) {
            *rows.entry(row.clone()).or_default() += diff;
        }
        rows.retain(|_, count| *count != 0);
        rows
    }

    fn write(&mut self, updates: Vec<(Row, Diff)>) {
        self.now += 1;
        let (layout, mut builder) = (self.shard.layout(), BatchBuilder::default());
        let stored = updates.iter().map(|(r, d)| (layout.stored(r.as_ref()), *d));
        let mut stored = Vec::from_iter(stored);
        parts::consolidate(&mut stored);
        for (row, diff) in stored {
            builder.push(row, self.now, diff);
        }
        self.shard.push(Arc::new(builder.finish(&[])), self.since);
        let timed = updates.into_iter().map(|(row, diff)| (row, self.now, diff));
        self.updates.extend(timed);
    }

    fn tree_keys(&self, row_key: TreeKey, indexes: &[TableIndex]) -> Vec<TreeKey> {
        let keys = indexes.iter().map(|i| i.tree_key(self.shard.layout()));
        std::iter::once(row_key).chain(keys).collect()
    }

    /// `keys` count only for the first flush.
    fn flush(&mut self, mut keys: Vec<TreeKey>) {
        if self.shard.has_parts() {
            keys = self.shard.forest().keys();
        }
        self.shard.seal(1, &self.store);
        let forest = self.shard.table().write_sealed(&keys, self.since).unwrap();
        assert!(forest.is_consistent());
        let seal = self.shard.header().seal.unwrap();
        self.shard.replace_sealed(seal, &forest, &self.store);
    }

    fn merge(&mut self) {
        while let Some(job) = self.shard.merge_job(self.since) {
            assert!(self.shard.install(&job.run()));
        }
    }

    fn compact(&mut self, number: usize) {
        let tree = &mut self.shard.stored_mut(&self.store).forest.trees[number];
        let runs = std::mem::take(&mut tree.runs);
        let merged = Compaction::new(self.store.get().unwrap(), runs, self.since);
        tree.runs = Vec::from_iter(merged.finish().ok().filter(|run| !run.is_empty()));
    }

    fn add_column(&mut self, value: Datum<'_>) {
        let (arity, added) = (self.shard.arity(), Row::pack_slice(&[value]));
        let layout = self.shard.layout().with(arity, &added, None);
        self.shard.change(arity + 1, layout, vec![]);
        for (row, ..) in &mut self.updates {
            *row = Row::pack(row.iter().chain([value]));
        }
    }

    fn open(&self, index: &TableIndex, ts: Timestamp) -> IndexReader {
        let reader = self.shard.table().index(index, ts, &|| true);
        reader.unwrap().unwrap()
    }
}

fn collect(rows: &mut Vec<(Row, Diff)>) -> impl FnMut(RowRef<'_>, Diff) -> bool {
    |row, diff| {
        rows.push((row.to_row(), diff));
        true
    }
}

fn found(reader: &IndexReader, search: &Search<'_>) -> Vec<(Row, Diff)> {
    let mut rows = vec![];
    reader.search(search, &|| true, collect(&mut rows)).unwrap();
    rows
}

fn indexes(arity: usize) -> Vec<TableIndex> {
    use ScalarExpr::Column;
    use SqlType::{Bool, Int32, Jsonb, Numeric, Text};
    let types = [
        Text,
        Numeric(None),
        Text,
        Jsonb,
        Numeric(None).array_of(),
        Int32,
    ];
    let partial = |columns: &[usize], filter| {
        computed(
            columns.iter().copied().map(Column).collect(),
            filter,
            &types,
        )
    };
    let text = |code| ScalarExpr::literal(Datum::String(code), Text);
    let is_code = |code| call("eq", &[Column(CODE), text(code)], Bool);
    let has_list = call("is_not_null", &[Column(LIST)], Bool);
    let code_or_name = call("coalesce", &[Column(CODE), Column(NAME)], Text);
    let mut all = vec![
        TableIndex::Inverted { column: DOCUMENT },
        TableIndex::Inverted { column: LIST },
        TableIndex::ordered_by(&[CODE, NUMBER]),
        TableIndex::ordered_by(&[NUMBER]),
        partial(
            &[NUMBER, CODE],
            vec![call("or", &[is_code("a  "), is_code("ab ")], Bool)],
        ),
        partial(&[NUMBER], vec![is_code("a  "), has_list.clone()]),
        partial(&[NAME], vec![is_code("no ")]),
        partial(&[NAME], vec![is_code("a b")]),
        computed(vec![code_or_name.clone()], vec![], &types),
        computed(vec![Column(NUMBER), code_or_name], vec![has_list], &types),
    ];
    if arity > ADDED {
        all.push(partial(&[ADDED, CODE], vec![is_below(ADDED, 2)]));
    }
    all
}

fn check_range(model: &Model, index: &TableIndex, ts: Timestamp, random: &mut Random) {
    let (parts, filter) = match index {
        TableIndex::Computed(index) => (index.key().to_vec(), index.filter()),
        _ => (
            Vec::from_iter(index.leading_columns().into_iter().map(ScalarExpr::Column)),
            &[][..],
        ),
    };
    let arena = RowArena::new();
    let mut key = || {
        let first = parts[..random.below(parts.len() + 1)].iter();
        Vec::from_iter(first.map(|part| random.value(part.as_column().unwrap_or(CODE), &arena)))
    };
    let (from, to) = (key(), key());
    let mut bound =
        |key| random.pick(&[Bound::Included(key), Bound::Excluded(key), Bound::Unbounded]);
    let (range, point) = ((bound(&from[..]), bound(&to[..])), Bound::Included(&to[..]));
    let order =
        |row: &Row, key: &[Datum<'_>]| evaluated(&parts[..key.len()], row).unpack()[..].cmp(key);
    let expected = |(from, to): crate::shard::Range<'_>| {
        let mut rows = model.rows(ts);
        rows.retain(|row, _| {
            let is_beyond = |bound, side| match bound {
                Bound::Included(key) => order(row, key) == side,
                Bound::Excluded(key) => order(row, key) != std::cmp::Ordering::reverse(side),
                Bound::Unbounded => false,
            };
            evaluated(filter, row).iter().all(|passes| passes.is_true())
                && !is_beyond(from, std::cmp::Ordering::Less)
                && !is_beyond(to, std::cmp::Ordering::Greater)
        });
        Vec::from_iter(rows)
    };
    let (reader, backwards, mut rows) = (model.open(index, ts), random.below(2) == 0, vec![]);
    let scanned = reader.scan(&range, backwards, &|| true, collect(&mut rows));
    scanned.unwrap();
    if backwards {
        rows.reverse();
    }
    let keys = Vec::from_iter(rows.iter().map(|(row, _)| evaluated(&parts, row)));
    assert!(keys.iter().map(|key| key.unpack()).is_sorted(), "{index:?}");
    assert_eq!(reader.has_failed_rows(), Ok(false));
    rows.sort();
    assert_eq!(rows, expected(range), "{index:?} {range:?}");
    assert!(rows.is_empty() || reader.estimate(&range).unwrap() > 0);

    rows.clear();
    reader.find(&to, collect(&mut rows)).unwrap();
    rows.sort();
    assert_eq!(rows, expected((point, point)), "{index:?} {to:?}");

    let columns = [
        NAME,
        random.pick(&[NUMBER, CODE, CODE, model.shard.arity() - 1]),
    ];
    let selected = |rows: &[(Row, Diff)]| {
        let of_row =
            |(row, count): &(Row, Diff)| (Row::pack(columns.map(|c| row.column(c))), *count);
        let mut selected = Vec::from_iter(rows.iter().map(of_row));
        parts::consolidate(&mut selected);
        selected
    };
    let (mut reader, mut narrow) = (reader, vec![]);
    reader.select_columns(&columns.into());
    reader.find(&to, collect(&mut narrow)).unwrap();
    assert_eq!(selected(&narrow), selected(&rows), "{index:?} {columns:?}");
}

/// Returns the numbers of rows that were found, and that match.
fn check_search(model: &Model, column: usize, ts: Timestamp, random: &mut Random) -> [usize; 2] {
    let arena = RowArena::new();
    let keys = [(); 2].map(|()| Datum::String(random.pick(&KEYS)));
    let search = match (column, random.below(4)) {
        (LIST, 0 | 1) => Search::Overlaps(random.value(LIST, &arena)),
        (DOCUMENT, 0) => Search::HasKey(random.pick(&KEYS)),
        (DOCUMENT, 1) => Search::Overlaps(array(&keys, &arena)),
        _ => Search::Contains(random.value(column, &arena)),
    };
    let reader = model.open(&TableIndex::Inverted { column }, ts);
    let (mut rows, mut expected) = (found(&reader, &search), model.rows(ts));
    let is_exact = |(row, count): &(Row, Diff)| expected.get(row) == Some(count);
    assert!(rows.iter().all(is_exact), "{search:?}");
    let read = rows.len();
    let estimate = reader.estimate_search(&search).unwrap();
    assert!(estimate != Some(0) || read == 0);
    rows.retain(|(row, _)| is_match(row.column(column), &search));
    rows.sort();
    expected.retain(|row, _| is_match(row.column(column), &search));
    assert_eq!(rows, Vec::from_iter(expected), "{search:?}");
    estimate.map_or([0, 0], |_| [read, rows.len()])
}

fn random_updates(model: &Model, random: &mut Random) -> Vec<(Row, Diff)> {
    let (arena, mut updates) = (RowArena::new(), vec![]);
    let mut old = Vec::from_iter(model.rows(model.now));
    for _ in 0..random.pick(&[1, 2, 3, 20]) {
        let columns = 0..model.shard.arity();
        let mut new = Vec::from_iter(columns.map(|column| random.value(column, &arena)));
        if old.is_empty() || random.below(2) == 0 {
            updates.push((Row::pack_slice(&new), random.pick(&[1, 1, 1, 3])));
            continue;
        }
        let (row, count) = old.swap_remove(random.below(old.len()));
        if random.below(2) == 0 {
            let (changed, value) = (random.below(new.len()), new);
            new = row.unpack();
            new[changed] = value[changed];
            updates.push((Row::pack_slice(&new), 1));
        }
        updates.push((row, -random.pick(&[1, count])));
    }
    updates
}

#[test]
fn indexes_have_the_rows_of_a_list_of_updates() {
    let (mut read, mut matching) = (0, 0);
    for seed in 0..12 {
        println!("seed {seed}");
        let (mut model, mut random) = (Model::new(ADDED), Random(seed));
        let leaves_memory = seed % 3 > 0;
        for step in 0..250 {
            let indexes = indexes(model.shard.arity());
            let by_name = TreeKey::ordered_by(&[NAME], model.shard.layout());
            let keys = model.tree_keys(random.pick(&[TreeKey::Hashed, by_name]), &indexes);
            match random.below(20) {
                _ if step == 120 => model.add_column(Datum::Int32(1)),
                0..5 => model.write(random_updates(&model, &mut random)),
                5 | 6 => model.merge(),
                7 => model.since = model.since.max(model.now.saturating_sub(4)),
                8 if leaves_memory => model.flush(keys),
                9 if model.shard.has_parts() => {
                    model.compact(random.below(model.shard.forest().trees.len()));
                }
                10 if model.shard.has_parts() && random.below(2) == 0 => {
                    let forest = model.shard.table().write_trees(&keys).unwrap();
                    assert!(forest.is_consistent());
                    model.shard.stored_mut(&model.store).forest = forest;
                }
                _ => {
                    let ts =
                        model.since + random.below(1 + (model.now - model.since) as usize) as u64;
                    check_range(&model, &random.pick(&indexes[2..]), ts, &mut random);
                    let column = random.pick(&[DOCUMENT, DOCUMENT, LIST]);
                    let rows = check_search(&model, column, ts, &mut random);
                    (read, matching) = (read + rows[0], matching + rows[1]);
                }
            }
        }
        assert_eq!(model.shard.has_parts(), leaves_memory);
    }
    assert!(matching > 1000 && read < 2 * matching, "{read} {matching}");
}

/// A table of numbers and documents, of which all have the same kind and another owner.
fn documents(count: i32) -> Model {
    let (mut model, arena) = (Model::new(2), RowArena::new());
    let row = |id| {
        let document = json(&format!(r#"{{"kind": "x", "owner": {id}}}"#), &arena);
        (Row::pack_slice(&[Datum::Int32(id), document]), 1)
    };
    model.write((0..count).map(row).collect());
    model
}

const BY_DOCUMENT: TableIndex = TableIndex::Inverted { column: 1 };

fn flush_documents(model: &mut Model) {
    let by_id = TreeKey::ordered_by(&[0], model.shard.layout());
    model.flush(model.tree_keys(by_id, &[BY_DOCUMENT]));
}

#[test]
fn a_search_reads_the_rarest_term_and_the_oversized_values() {
    let (mut model, arena) = (documents(500), RowArena::new());
    let elements = Vec::from_iter((0..20_000).map(|n| n.to_string()));
    let large = json(&format!(r#"{{"all": [{}]}}"#, elements.join(",")), &arena);
    assert_eq!(Terms::default().of(large), [OVERSIZED]);
    model.write(vec![(Row::pack_slice(&[Datum::Int32(-1), large]), 1)]);
    for _ in ["in memory", "in parts"] {
        let reader = model.open(&BY_DOCUMENT, model.now);
        for (text, estimate, ids) in [
            (r#"{"kind": "x", "owner": 7.0}"#, Some(2), vec![-1, 7]),
            (r#"{"all": [19999]}"#, Some(1), vec![-1]),
            ("{}", None, Vec::from_iter(-1..500)),
        ] {
            let (search, before) = (Search::Contains(json(text, &arena)), model.memory.reads());
            let rows = found(&reader, &search);
            assert!(estimate.is_none() || model.memory.reads() - before < 40);
            let mut found = Vec::from_iter(rows.iter().map(|(row, _)| row.column(0)));
            found.sort();
            assert_eq!(found, Vec::from_iter(ids.into_iter().map(Datum::Int32)));
            assert_eq!(reader.estimate_search(&search), Ok(estimate));
        }
        flush_documents(&mut model);
    }
}

#[test]
fn readers_stop_when_they_have_enough_or_are_cancelled() {
    let mut model = documents(500);
    model.add_column(Datum::Null);
    let by_null = TableIndex::ordered_by(&[2]);
    for index in [&BY_DOCUMENT, &by_null] {
        let table = model.shard.table();
        assert!(table.index(index, 1, &|| false).unwrap().is_none());
        assert!(table.unindexed_rows(index) >= 500);
    }
    for _ in ["in memory", "in parts"] {
        let (inverted, ordered) = (model.open(&BY_DOCUMENT, 1), model.open(&by_null, 1));
        let (mut calls, before) = (0, model.memory.reads());
        let mut first = |_: RowRef<'_>, _| {
            calls += 1;
            false
        };
        let search = Search::HasKey("kind");
        inverted.search(&search, &|| true, &mut first).unwrap();
        ordered.find(&[Datum::Null], &mut first).unwrap();
        assert_eq!(calls, 2);
        assert!(model.memory.reads() - before < 40);
        assert!(ordered.estimate_search(&search).is_err());
        flush_documents(&mut model);
    }
}

#[test]
fn an_index_that_has_all_selected_columns_fetches_no_row() {
    let mut model = documents(500);
    model.add_column(Datum::Int32(1));
    flush_documents(&mut model);
    let blocks = [[0, 2], [1, 2]].map(|columns| {
        let mut reader = model.open(&TableIndex::ordered_by(&[2]), 1);
        reader.select_columns(&columns.into());
        let (before, mut rows) = (model.memory.reads(), vec![]);
        reader.find(&[Datum::Int32(1)], collect(&mut rows)).unwrap();
        assert_eq!((rows.len(), rows[7].0.column(0)), (500, Datum::Int32(7)));
        model.memory.reads() - before
    });
    assert!(blocks[0] + 500 <= blocks[1], "{blocks:?}");
}

#[test]
fn a_merge_keeps_the_indexes_that_were_used() {
    let mut model = documents(4096);
    model.shard.thresholds = &Thresholds::PRODUCTION;
    let rows = Vec::from_iter(model.rows(1));
    (0..3).for_each(|_| model.write(rows.clone()));
    let partial = computed(
        vec![ScalarExpr::Column(0)],
        vec![is_below(0, 3)],
        &[SqlType::Int32],
    );
    let indexes = [BY_DOCUMENT, partial, TableIndex::ordered_by(&[0])];
    indexes[..2].iter().for_each(|i| drop(model.open(i, 4)));
    model.merge();
    assert_eq!(model.shard.batches().len(), 1);
    let unindexed = indexes.map(|index| model.shard.table().unindexed_rows(&index));
    assert_eq!(unindexed, [0, 0, 4096]);
}

#[test]
fn an_order_does_not_outlive_a_column_that_was_rolled_back() {
    let committed = documents(3).shard;
    for value in [Datum::Int32(1), Datum::Int32(2)] {
        let mut model = Model::new(2);
        model.shard = committed.clone();
        model.add_column(value);
        let (reader, mut rows) = (model.open(&TableIndex::ordered_by(&[2]), 1), vec![]);
        reader.find(&[value], collect(&mut rows)).unwrap();
        assert_eq!(rows.len(), 3);
    }
}

/// These bytes are in logs, snapshots and parts.
#[test]
fn golden_keys_and_terms() {
    let arena = RowArena::new();
    let layout = Layout::default().with(ADDED, &Row::pack_slice(&[Datum::Int32(1)]), None);
    let all = indexes(ADDED + 1);
    let keys = [&all[0], &all[10]].map(|index| index.tree_key(&layout));
    let bytes = repr::codec::encode(1, &keys);
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let document = json(r#"{"a": [1.50, {"b": null}, true], "c": "d"}"#, &arena);
    let list = array(&[Datum::Int32(7), Datum::Null, Datum::String("e ")], &arena);
    let terms = [document, list].map(|value| Terms::default().of(value).to_vec());
    assert_eq!(
        hex,
        "01030300000202000500020104026c74020005010002070202000000020207050202020000050102070100"
    );
    assert_eq!(
        terms[0],
        [
            0x466c536f, 0x57e667ed, 0x5abc3d15, 0x95e88f42, 0xc8a25756, 0xd892885f
        ]
    );
    assert_eq!(terms[1], [0x36598afa, 0x5c6b4c08]);
}

/// These bytes are in logs, snapshots and parts, too.
#[test]
fn golden_vectors_and_their_terms() {
    let vector = repr::search::parse_vector("cat:1A,3 éléphant").expect("a vector");
    let values = [Datum::TsVector(vector.as_ref()), Datum::String("Thé")];
    let hex: String = Row::pack_slice(&values[..1])
        .as_bytes()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let terms = values.map(|value| Terms::default().of(value).to_vec());
    assert_eq!(
        format!("{hex} {terms:x?}"),
        "431d00000002000000030000000a38000063617401c00300c3a96cc3a97068616e74 \
         [[40ae860f, 8e5c0000, a308d185], [127838, 202075, 207469, 6788c6]]"
    );
}
