//! Dataflows over random histories have, at every time, the content that a naive evaluation of
//! their plan gives.

mod aggregates;
mod checkpoints;
mod disk;
mod large_groups;
mod large_partitions;
mod multiplicities;
mod processes;
mod range_joins;
mod windows;

use crate::engine::{self, Engine};
use crate::lir::*;
use crate::random::Random;
use compute::ReplicaConfig;
use plan::agg::{AggregateFunc, Spread};
use plan::lir::{DeltaPath, ExportKind, IndexImport, JoinPlan, Node, TopKPlan};
use plan::mfp::TemporalBound;
use plan::mir::ColumnOrder;
use plan::{Dataflow, Mfp, ScalarExpr, TableFunc};
use protocol::compute::*;
use repr::{Datum, Decimal, Diff, GlobalId, Numeric, Row, RowArena, SqlError, SqlType};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Tables 1 to 3 have columns: int8 key, nullable int8, numeric(,2), text.
const ARITY: usize = 4;

fn random_row(random: &mut Random) -> Row {
    row_among(random, 1)
}

/// `spread` multiplies the number of distinct keys.
fn row_among(random: &mut Random, spread: u64) -> Row {
    let second = match random.below(6 * spread) {
        0 => Datum::Null,
        n => Datum::Int64(n as i64 - 2),
    };
    let money = i128::from(random.below(500)) - 100;
    let money = match random.below(4) {
        // Often more than 38 digits, and up to 120 more.
        0 => format!("{money}{}.25", "7".repeat(20 * random.below(7) as usize)),
        _ => Numeric::from_parts(money, 2).unwrap().to_string(),
    };
    let arena = RowArena::new();
    let text = ["", "a", "some longer text that is not inline", "b"][random.below(4) as usize];
    Row::pack_slice(&[
        Datum::Int64(random.below(5 * spread) as i64),
        second,
        Decimal::parse(&money).unwrap().to_datum(&arena),
        Datum::String(text),
    ])
}

fn int(value: i64) -> ScalarExpr {
    lit(Datum::Int64(value), SqlType::Int64)
}

/// Plans that together use every operator.
fn plans() -> Vec<(&'static str, Dataflow)> {
    let whole = |shard: u64| (shard, source(shard, Mfp::identity(ARITY)));
    let view = |node: Node, arity: usize, key: &[usize]| {
        dataflow(100, vec![whole(1), whole(2), whole(3)], node, arity, key)
    };
    let spread = |scale: Option<u16>, root: bool| AggregateFunc::SpreadDecimal {
        measure: Spread { sample: true, root },
        scale,
    };
    let positive = |c: usize| call("gt", vec![col(c), int(0)], SqlType::Bool);
    let divided = call("int8div", vec![int(10), col(1)], SqlType::Int64);
    let minmax = vec![
        agg(AggregateFunc::Min(SqlType::Int64), col(1)),
        agg(AggregateFunc::Max(SqlType::Text), col(3)),
        count_all(),
        plan::AggregateExpr {
            distinct: true,
            ..agg(AggregateFunc::Count, col(3))
        },
        plan::AggregateExpr {
            distinct: true,
            ..agg(AggregateFunc::SumInt8, col(1))
        },
        agg(AggregateFunc::SumDecimal { scale: None }, col(2)),
        agg(
            AggregateFunc::ArrayAgg {
                element: SqlType::Int64,
            },
            col(1),
        ),
        agg(spread(None, true), col(2)),
        agg(
            AggregateFunc::SpreadFloat(Spread {
                sample: false,
                root: true,
            }),
            call("cast_int8_to_float8", vec![col(1)], SqlType::Float64),
        ),
        agg(AggregateFunc::BitAnd(SqlType::Int64), col(1)),
        agg(AggregateFunc::BitXor(SqlType::Int64), col(1)),
        plan::AggregateExpr {
            distinct: true,
            ..agg(spread(Some(2), false), col(2))
        },
    ];
    let sums = vec![
        agg(AggregateFunc::SumInt8, col(1)),
        agg(AggregateFunc::Count, col(1)),
        agg(AggregateFunc::SumDecimal { scale: Some(2) }, col(2)),
        agg(AggregateFunc::BoolAnd, positive(1)),
        agg(AggregateFunc::BoolOr, positive(1)),
        agg(spread(Some(2), true), col(2)),
        agg(spread(Some(2), false), col(2)),
        count_all(),
    ];
    let numeric = call("cast_int8_to_numeric", vec![col(1)], SqlType::Numeric(None));
    let measure = Spread {
        sample: false,
        root: false,
    };
    let older_sums = vec![
        agg(
            AggregateFunc::SumNumeric { scale: Some(0) },
            numeric.clone(),
        ),
        agg(
            AggregateFunc::Spread {
                measure,
                scale: Some(0),
            },
            numeric,
        ),
    ];
    let order = vec![
        ColumnOrder {
            column: 1,
            desc: true,
            nulls_last: false,
        },
        ColumnOrder {
            column: 2,
            desc: false,
            nulls_last: true,
        },
    ];
    let top = |limit: Option<i64>, offset| TopKPlan {
        arity: ARITY,
        group_key: vec![0],
        order_key: order.clone(),
        limit: limit.map(int),
        offset,
    };
    let having = Node::Reduce {
        input: Box::new(get(1)),
        plan: plan::lir::ReducePlan {
            input_arity: ARITY,
            group_key: cols(&[3]),
            aggregates: vec![count_all()],
            mfp: mfp(
                2,
                vec![],
                vec![call("gt", vec![col(1), int(2)], SqlType::Bool)],
                &[1, 0],
            ),
        },
    };
    let mut plans = vec![
        ("copy", view(get(1), ARITY, &[0, 1, 2, 3])),
        (
            "filter and map",
            view(
                Node::Mfp {
                    input: Box::new(get(1)),
                    mfp: mfp(
                        ARITY,
                        vec![call("int8pl", vec![col(0), col(1)], SqlType::Int64)],
                        vec![positive(0)],
                        &[4, 3, 0],
                    ),
                },
                3,
                &[1],
            ),
        ),
        (
            "division that fails",
            view(
                Node::Mfp {
                    input: Box::new(get(1)),
                    mfp: mfp(ARITY, vec![divided.clone()], vec![], &[4, 0]),
                },
                2,
                &[0],
            ),
        ),
        ("failing key", {
            let mut d = view(get(1), ARITY, &[0]);
            d.exports[0].kind = ExportKind::Index {
                key: vec![divided],
                types: types(ARITY),
            };
            d
        }),
        (
            "sums",
            view(reduce(get(1), ARITY, &[0], sums.clone()), 9, &[0]),
        ),
        (
            "sums of the first release",
            view(reduce(get(1), ARITY, &[0], older_sums), 3, &[0]),
        ),
        (
            "sums of all",
            view(reduce(get(1), ARITY, &[], sums), 8, &[]),
        ),
        (
            "least and greatest",
            view(reduce(get(1), ARITY, &[0], minmax), 13, &[0]),
        ),
        ("having", view(having, 2, &[1])),
        (
            "distinct",
            view(
                reduce(
                    Node::Mfp {
                        input: Box::new(get(1)),
                        mfp: project(ARITY, &[1, 3]),
                    },
                    2,
                    &[0, 1],
                    vec![],
                ),
                2,
                &[0, 1],
            ),
        ),
        (
            "first of each",
            view(
                Node::TopK {
                    input: Box::new(get(1)),
                    plan: top(Some(1), 0),
                },
                ARITY,
                &[0],
            ),
        ),
        (
            // All rows of a group are ties in this order.
            "any of each",
            view(
                Node::TopK {
                    input: Box::new(get(1)),
                    plan: TopKPlan {
                        order_key: vec![],
                        ..top(Some(1), 0)
                    },
                },
                ARITY,
                &[0],
            ),
        ),
        (
            "third and fourth of each",
            view(
                Node::TopK {
                    input: Box::new(get(1)),
                    plan: top(Some(2), 2),
                },
                ARITY,
                &[0],
            ),
        ),
        (
            "two of many that are alike",
            view(
                Node::TopK {
                    input: Box::new(get(1)),
                    plan: TopKPlan {
                        order_key: order[..1].to_vec(),
                        ..top(Some(2), 0)
                    },
                },
                ARITY,
                &[0],
            ),
        ),
        (
            "all but the first",
            view(
                Node::TopK {
                    input: Box::new(get(1)),
                    plan: top(None, 1),
                },
                ARITY,
                &[0],
            ),
        ),
        (
            "except all",
            view(
                Node::Threshold {
                    input: Box::new(Node::Union {
                        inputs: vec![
                            get(1),
                            Node::Negate {
                                input: Box::new(get(2)),
                            },
                        ],
                    }),
                    arity: ARITY,
                },
                ARITY,
                &[0],
            ),
        ),
        (
            "series",
            view(
                Node::FlatMap {
                    input: Box::new(get(1)),
                    func: TableFunc::GenerateSeriesInt64,
                    args: vec![col(0), col(1)],
                    mfp: mfp(ARITY + 1, vec![], vec![positive(4)], &[0, 1, 4]),
                },
                3,
                &[2],
            ),
        ),
        (
            "let and constants",
            view(
                Node::Let {
                    id: 7,
                    value: Box::new(Node::Mfp {
                        input: Box::new(get(1)),
                        mfp: project(ARITY, &[0]),
                    }),
                    body: Box::new(Node::Union {
                        inputs: vec![
                            Node::Get {
                                id: plan::mir::Id::Local(7),
                            },
                            Node::Get {
                                id: plan::mir::Id::Local(7),
                            },
                            Node::Constant {
                                rows: Ok(vec![(Row::pack_slice(&[Datum::Int64(99)]), 3)]),
                            },
                        ],
                    }),
                },
                1,
                &[0],
            ),
        ),
        ("linear join", view(linear_join(), 5, &[0])),
        ("join of arrangements", view(arranged_join(), 3, &[0, 1])),
        ("delta join", view(delta_join(), 5, &[0])),
        (
            "temporal filter",
            view(
                Node::Mfp {
                    input: Box::new(get(1)),
                    mfp: temporal(),
                },
                ARITY,
                &[0],
            ),
        ),
        (
            "sums over a temporal filter",
            view(
                reduce(
                    Node::Mfp {
                        input: Box::new(get(1)),
                        mfp: temporal(),
                    },
                    ARITY,
                    &[0],
                    vec![count_all()],
                ),
                2,
                &[0],
            ),
        ),
        ("import that filters by time", {
            let mut d = view(get(1), ARITY, &[3]);
            d.sources.get_mut(&GlobalId(1)).unwrap().mfp = temporal();
            d
        }),
    ];
    let groups = aggregates::plans().into_iter();
    plans.extend(groups.map(|(name, (node, arity))| (name, view(node, arity, &[]))));
    let ranges = range_joins::plans(temporal()).into_iter();
    plans.extend(ranges.map(|(name, (node, arity))| (name, view(node, arity, &[0]))));
    let windows = windows::plans().into_iter();
    plans.extend(windows.map(|(name, (node, arity))| (name, view(node, arity, &[0]))));
    plans
}

/// Present from 5 times the first column on, for 8 time units; for ever where the second column is
/// not positive.
fn temporal() -> Mfp {
    let from = call("int8mul", vec![col(0), int(5)], SqlType::Int64);
    let until = call("int8pl", vec![from.clone(), int(8)], SqlType::Int64);
    let time = |e: ScalarExpr| call("cast_int8_to_mz_timestamp", vec![e], SqlType::MzTimestamp);
    let until = ScalarExpr::If {
        cond: Box::new(call("gt", vec![col(1), int(0)], SqlType::Bool)),
        then: Box::new(time(until)),
        els: Box::new(lit(Datum::MzTimestamp(u64::MAX), SqlType::MzTimestamp)),
    };
    Mfp {
        temporal: vec![TemporalBound::From(time(from)), TemporalBound::Until(until)],
        ..Mfp::identity(ARITY)
    }
}

/// Joins 1 with 2 on the nullable column, then with 3 on the first.
fn linear_join() -> Node {
    let inputs = vec![
        get(1),
        arranged(get(2), ARITY, &[1]),
        arranged(get(3), ARITY, &[0]),
    ];
    let plan = JoinPlan::Linear {
        start: 0,
        initial: mfp(
            ARITY,
            vec![],
            vec![call("gt", vec![col(0), int(0)], SqlType::Bool)],
            &[0, 1, 3],
        ),
        stages: vec![
            stage((1, ARITY, &[1]), (3, &[1]), project(7, &[0, 1, 2, 6])),
            stage(
                (2, ARITY, &[0]),
                (4, &[0]),
                mfp(
                    8,
                    vec![call("int8pl", vec![col(0), col(5)], SqlType::Int64)],
                    vec![],
                    &[0, 1, 3, 7, 8],
                ),
            ),
        ],
    };
    Node::Join { inputs, plan }
}

/// Both inputs are arranged by the nullable column.
fn arranged_join() -> Node {
    let inputs = vec![arranged(get(1), ARITY, &[1]), arranged(get(2), ARITY, &[1])];
    let stages = vec![stage(
        (1, ARITY, &[1]),
        (ARITY, &[1]),
        project(8, &[1, 0, 4]),
    )];
    Node::Join {
        inputs,
        plan: JoinPlan::Linear {
            start: 0,
            initial: Mfp::identity(ARITY),
            stages,
        },
    }
}

/// Joins 1 with 2 on the nullable column and with 3 on the first; output: 1.0, 1.1, 2.3, 3.3, 1.0 +
/// 3.1.
fn delta_join() -> Node {
    let both = Node::ArrangeBy {
        input: Box::new(get(1)),
        keys: vec![cols(&[0]), cols(&[1])],
        arity: ARITY,
    };
    let inputs = vec![
        both,
        arranged(get(2), ARITY, &[1]),
        arranged(get(3), ARITY, &[0]),
    ];
    let result = |arity: usize, [a0, a1, b3, c3, c1]: [usize; 5]| {
        mfp(
            arity,
            vec![call("int8pl", vec![col(a0), col(c1)], SqlType::Int64)],
            vec![],
            &[a0, a1, b3, c3, arity],
        )
    };
    let paths = vec![
        DeltaPath {
            source: 0,
            source_key: cols(&[0]),
            initial: Mfp::identity(ARITY),
            stages: vec![
                stage((1, ARITY, &[1]), (4, &[1]), project(8, &[0, 1, 7])),
                stage((2, ARITY, &[0]), (3, &[0]), result(7, [0, 1, 2, 6, 4])),
            ],
        },
        DeltaPath {
            source: 1,
            source_key: cols(&[1]),
            initial: project(ARITY, &[1, 3]),
            stages: vec![
                stage((0, ARITY, &[1]), (2, &[0]), project(6, &[1, 2, 3])),
                stage((2, ARITY, &[0]), (3, &[1]), result(7, [1, 2, 0, 6, 4])),
            ],
        },
        DeltaPath {
            source: 2,
            source_key: cols(&[0]),
            initial: Mfp::identity(ARITY),
            stages: vec![
                stage((0, ARITY, &[0]), (4, &[0]), project(8, &[1, 3, 4, 5])),
                stage((1, ARITY, &[1]), (4, &[3]), result(8, [2, 3, 7, 1, 0])),
            ],
        },
    ];
    Node::Join {
        inputs,
        plan: JoinPlan::Delta { paths },
    }
}

type Tables = BTreeMap<u64, Vec<(Row, Diff)>>;

/// Random inserts, and deletes of existing rows, in up to three tables at once.
fn random_writes(random: &mut Random, tables: &mut Tables) -> Vec<(u64, Vec<(Row, Diff)>)> {
    writes_among(random, tables, 1)
}

/// `spread` multiplies the number of writes and of distinct keys.
fn writes_among(
    random: &mut Random,
    tables: &mut Tables,
    spread: u64,
) -> Vec<(u64, Vec<(Row, Diff)>)> {
    writes_of(random, tables, spread, |random| row_among(random, spread))
}

fn writes_of(
    random: &mut Random,
    tables: &mut Tables,
    spread: u64,
    new_row: impl Fn(&mut Random) -> Row,
) -> Vec<(u64, Vec<(Row, Diff)>)> {
    let mut writes = vec![];
    for (shard, rows) in tables.iter_mut() {
        let mut updates = vec![];
        for _ in 0..random.below(4 * spread) {
            if random.below(3) > 0 || rows.is_empty() {
                let row = new_row(random);
                rows.push((row.clone(), 1));
                updates.push((row, 1));
            } else {
                let (row, _) = rows.swap_remove(random.below(rows.len() as u64) as usize);
                updates.push((row, -1));
            }
        }
        if !updates.is_empty() {
            writes.push((*shard, updates));
        }
    }
    writes
}

/// The result of a peek of all rows, sorted.
fn peeked(engine: &mut Engine, arity: usize, ts: u64) -> Result<Vec<(Row, Diff)>, SqlError> {
    match engine.peek(100, arity, ts) {
        PeekResponse::Rows(rows) => {
            let mut sums: BTreeMap<Row, Diff> = BTreeMap::new();
            for (row, diff) in rows.rows {
                *sums.entry(row).or_default() += diff;
            }
            Ok(sums.into_iter().collect())
        }
        PeekResponse::Error(error) => Err(error),
        PeekResponse::Refused(refusal) => panic!("refused at {ts}: {refusal:?}"),
    }
}

fn check(name: &str, dataflow: &Dataflow, seed: u64) {
    let mut random = Random(seed);
    let mut engine = replica_for(seed);
    let mut tables: Tables = (1..=3).map(|shard| (shard, vec![])).collect();
    let mut history: BTreeMap<u64, Tables> = BTreeMap::new();
    let as_of = 1 + random.below(10);
    let ExportKind::Index { types, .. } = &dataflow.exports[0].kind else {
        panic!("an index")
    };
    let arity = types.len();
    for _ in 0..25 {
        let ts = engine.commit(random_writes(&mut random, &mut tables));
        history.insert(ts, tables.clone());
        if ts == as_of + 2 {
            // Created later than its as_of, so it has to catch up with the commits in between.
            engine.create(dataflow.clone(), as_of);
        }
    }
    for (ts, tables) in history.range(as_of..) {
        let expected = lir_interpreter::content(dataflow, tables, *ts);
        assert_eq!(
            peeked(&mut engine, arity, *ts),
            expected,
            "{name}, seed {seed}, at {ts}"
        );
    }
    engine.replica.shutdown();
}

#[test]
fn dataflows_mean_what_their_plans_mean() {
    for (name, dataflow) in plans() {
        for seed in 1..=4 {
            check(name, &dataflow, seed);
        }
    }
}

#[test]
fn windows_follow_few_changes_of_large_partitions() {
    const SPREAD: u64 = 12;
    for (seed, (name, (node, arity))) in (1..).zip(windows::incremental_plans()) {
        let sources = vec![(1, source(1, Mfp::identity(ARITY)))];
        let dataflow = dataflow(100, sources, node, arity, &[0]);
        let mut random = Random(seed);
        let mut engine = replica_for(seed);
        let rows: Vec<_> = (0..130)
            .map(|_| (row_among(&mut random, SPREAD), 1))
            .collect();
        let as_of = engine.commit(vec![(1, rows.clone())]);
        engine.create(dataflow.clone(), as_of);
        let mut tables = Tables::from([(1, rows)]);
        for _ in 0..20 {
            let rows = tables.get_mut(&1).unwrap();
            let change = if random.below(2) == 0 {
                let (row, _) = rows.swap_remove(random.below(rows.len() as u64) as usize);
                (row, -1)
            } else {
                let row = row_among(&mut random, SPREAD);
                rows.push((row.clone(), 1));
                (row, 1)
            };
            let ts = engine.commit(vec![(1, vec![change])]);
            let expected = lir_interpreter::content(&dataflow, &tables, ts);
            assert!(
                peeked(&mut engine, arity, ts) == expected,
                "{name}, seed {seed}, at {ts}"
            );
        }
        engine.replica.shutdown();
    }
}

/// Groups outgrow their small form, and most commits come after the grant that passes them.
#[test]
fn dataflows_that_skip_times_are_right_at_the_others() {
    for (seed, (name, dataflow)) in (1..).zip(plans()) {
        let mut random = Random(seed);
        let mut engine = replica_for(seed);
        let mut tables: Tables = (1..=3).map(|shard| (shard, vec![])).collect();
        let ExportKind::Index { types, .. } = &dataflow.exports[0].kind else {
            panic!("an index")
        };
        let as_of = engine.commit(vec![]);
        engine.create(dataflow.clone(), as_of);
        engine.wait_for(100, as_of);
        for _ in 0..3 {
            let granted = engine.upper() + 5 + random.below(20);
            let (id, frontier) = (GlobalId(100), Some(granted));
            engine.command(Command::AllowCompaction { id, frontier });
            let mut readable = vec![];
            while readable.len() < 2 {
                let ts = engine.commit(random_writes(&mut random, &mut tables));
                readable.extend((ts >= granted).then(|| (ts, tables.clone())));
            }
            for (ts, tables) in readable {
                let expected = lir_interpreter::content(&dataflow, &tables, ts);
                let found = peeked(&mut engine, types.len(), ts);
                assert!(found == expected, "{name}, seed {seed}, at {ts}");
            }
        }
        engine.replica.shutdown();
    }
}

/// Processes and workers.
fn shape_for(seed: u64) -> (usize, usize) {
    [(1, 1), (1, 2), (2, 2), (3, 1)][seed as usize % 4]
}

fn replica_for(seed: u64) -> Engine {
    let (processes, workers) = shape_for(seed);
    with_empty_tables(Engine::spread(processes, workers))
}

fn replica(workers: usize) -> Engine {
    with_empty_tables(Engine::spread(1, workers))
}

fn with_empty_tables(engine: Engine) -> Engine {
    (1..=3).for_each(|shard| engine.create_table(shard, vec![]));
    engine
}

/// Two replicas have the same content at the same time, whatever their history: one has a single
/// worker and follows every commit; the other has two, builds the dataflow late from a compacted
/// history, and gets the rows of each commit in another order.
fn check_agreement(name: &str, dataflow: &Dataflow, seed: u64) {
    let mut random = Random(seed);
    let (mut early, mut late) = (replica(1), replica(2));
    let ExportKind::Index { types, .. } = &dataflow.exports[0].kind else {
        panic!("an index")
    };
    let arity = types.len();
    let begin = early.upper();
    early.create(dataflow.clone(), begin);
    let mut tables: Tables = (1..=3).map(|shard| (shard, vec![])).collect();
    let (as_of, mut last) = (begin + 10 + random.below(10), begin);
    while last < as_of + 15 {
        let writes = random_writes(&mut random, &mut tables);
        let mut reversed = writes.clone();
        reversed.reverse();
        reversed.iter_mut().for_each(|(_, rows)| rows.reverse());
        last = early.commit(writes);
        assert_eq!(late.commit(reversed), last);
        if last == as_of + 3 {
            late.create(dataflow.clone(), as_of);
        }
    }
    for ts in as_of..=last {
        assert_eq!(
            peeked(&mut early, arity, ts),
            peeked(&mut late, arity, ts),
            "{name}, seed {seed}: two replicas differ at {ts}"
        );
    }
    early.replica.shutdown();
    late.replica.shutdown();
}

#[test]
fn replicas_agree_at_every_time() {
    for (name, dataflow) in plans() {
        for seed in 1..=2 {
            check_agreement(name, &dataflow, seed);
        }
    }
}

#[cfg(debug_assertions)]
#[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
#[test]
fn planted_bugs_are_caught() {
    engine::check_planted_bugs(
        "dataflows::planted_bugs_are_caught",
        &[
            ("h103", dataflows_mean_what_their_plans_mean),
            ("h104", checkpoints::importers_resume_with_their_exporters),
            ("h105", checkpoints::importers_resume_with_their_exporters),
            ("h106", checkpoints::importers_resume_with_their_exporters),
            ("h107", checkpoints::importers_resume_with_their_exporters),
            ("h108", checkpoints::importers_resume_with_their_exporters),
            (
                "h109",
                large_groups::heads_are_refilled_until_a_group_is_empty,
            ),
            ("h113", checkpoints::importers_resume_with_their_exporters),
            (
                "h117",
                checkpoints::in_doubt_a_dataflow_is_built_from_its_tables,
            ),
            ("h25", replicas_agree_at_every_time),
            ("h100", disk::a_damaged_block_ends_the_dataflow),
            (
                "h101",
                disk::state_on_disk_gives_the_same_rows_at_every_time,
            ),
            (
                "h102",
                disk::state_on_disk_gives_the_same_rows_at_every_time,
            ),
            (
                "h59",
                processes::a_later_snapshot_or_a_jump_does_not_wait_for_idle_processes,
            ),
        ],
    );
}

/// A clock that advances by up to three milliseconds whenever it is read: mostly there is no time
/// for another piece of work.
struct HastyClock {
    clock: host::RealClock,
    nanos: AtomicU64,
}

impl host::Clock for HastyClock {
    fn wall_us(&self) -> u64 {
        self.clock.wall_us()
    }

    fn now(&self) -> host::Instant {
        let before = self.nanos.load(Ordering::Relaxed);
        let passed = Random(before).below(3_000_000) * Random(before + 1).below(2);
        host::Instant::from_nanos(self.nanos.fetch_add(passed + 1, Ordering::Relaxed) + passed + 1)
    }

    fn sleep(&self, duration: Duration) -> host::BoxFuture<'static, ()> {
        self.clock.sleep(duration)
    }
}

/// The result does not depend on where operators interrupt their work.
#[test]
fn results_do_not_depend_on_the_size_of_pieces() {
    const SPREAD: u64 = 60;
    for (n, (name, dataflow)) in plans().into_iter().enumerate() {
        let seed = 1 + n as u64;
        let mut random = Random(seed);
        let clock = Arc::new(HastyClock {
            clock: host::RealClock::new(),
            nanos: AtomicU64::new(seed),
        });
        let (processes, workers) = shape_for(seed);
        let config = ReplicaConfig {
            workers,
            storage: (n % 3 == 0).then(|| disk::TestDisk::default().storage()),
            ..ReplicaConfig::default()
        };
        let mut hasty = Engine::start(processes, clock, config, |spawner| Box::new(spawner));
        let mut patient = replica(1);
        (1..=3).for_each(|shard| hasty.create_table(shard, vec![]));
        let mut tables: Tables = (1..=3).map(|shard| (shard, vec![])).collect();
        let (mut as_of, mut last) = (0, 0);
        for round in 0..16 {
            let writes = writes_among(&mut random, &mut tables, SPREAD);
            last = hasty.commit(writes.clone());
            assert_eq!(patient.commit(writes), last);
            if round == 8 {
                // From the compacted history, while further changes arrive.
                as_of = last - random.below(3);
                hasty.create(dataflow.clone(), as_of);
                patient.create(dataflow.clone(), as_of);
            }
        }
        let ExportKind::Index { types, .. } = &dataflow.exports[0].kind else {
            panic!("an index")
        };
        for ts in [as_of, as_of + 4, last] {
            let arity = types.len();
            let (found, expected) = (
                peeked(&mut hasty, arity, ts),
                peeked(&mut patient, arity, ts),
            );
            assert!(found == expected, "{name}, seed {seed}, at {ts}");
        }
        hasty.replica.shutdown();
        patient.replica.shutdown();
    }
}

/// A view over an index, and a join of indexes, have the content that the indexes have.
#[test]
fn dataflows_read_indexes_of_others() {
    for seed in 1..=12 {
        let mut random = Random(seed);
        let storage = disk::TestDisk::default().storage();
        storage.set_budget((seed > 6).then_some(0));
        let mut engine = disk::replica_on(&storage, shape_for(seed));
        let mut tables: Tables = (1..=3).map(|shard| (shard, vec![])).collect();
        for shard in 1..=3u64 {
            let copy = |key: &[usize], export: u64| {
                let mut d = dataflow(
                    export,
                    vec![(shard, source(shard, Mfp::identity(ARITY)))],
                    get(shard),
                    ARITY,
                    key,
                );
                d.objects[0].0 = global(shard + 50);
                d.exports[0].from = global(shard + 50);
                d
            };
            engine.create(copy(&[0], 200 + shard), 1);
            engine.create(copy(&[1], 300 + shard), 1);
        }
        // The same join as over tables, but over relations 51 to 53.
        let over_indexes = |node: Node| {
            let mut d = dataflow(100, vec![], node, 5, &[0]);
            for shard in 1..=3u64 {
                for (index, key) in [(200, 0), (300, 1)] {
                    let import = IndexImport {
                        on: GlobalId(shard),
                        key: cols(&[key]),
                        types: types(ARITY),
                    };
                    d.indexes.insert(GlobalId(index + shard), import);
                }
            }
            d
        };
        let Node::Join { plan, .. } = (if seed % 3 == 0 {
            linear_join()
        } else {
            delta_join()
        }) else {
            unreachable!()
        };
        let node = Node::Join {
            inputs: vec![get(1), get(2), get(3)],
            plan,
        };
        let meaning = dataflow(
            100,
            (1..=3)
                .map(|s| (s, source(s, Mfp::identity(ARITY))))
                .collect(),
            node.clone(),
            5,
            &[0],
        );
        let mut history: BTreeMap<u64, Tables> = BTreeMap::new();
        let as_of = 6;
        for _ in 0..20 {
            let ts = engine.commit(random_writes(&mut random, &mut tables));
            history.insert(ts, tables.clone());
            if ts == as_of + random.below(4) && ts < 100 {
                engine.create(over_indexes(node.clone()), as_of);
            }
            if ts == 10 {
                engine.create(over_indexes(node.clone()), as_of);
            }
        }
        for (ts, tables) in history.range(as_of..) {
            assert_eq!(
                peeked(&mut engine, 5, *ts),
                lir_interpreter::content(&meaning, tables, *ts),
                "seed {seed} at {ts}"
            );
        }
        // The indexes are dropped, but the dataflows that read them continue.
        for shard in 1..=3u64 {
            engine.command(Command::AllowCompaction {
                id: GlobalId(200 + shard),
                frontier: None,
            });
            engine.command(Command::AllowCompaction {
                id: GlobalId(300 + shard),
                frontier: None,
            });
        }
        let ts = engine.commit(random_writes(&mut random, &mut tables));
        assert_eq!(
            peeked(&mut engine, 5, ts),
            lir_interpreter::content(&meaning, &tables, ts),
            "seed {seed} without its indexes' owners"
        );
        engine.replica.shutdown();
    }
}

#[test]
fn lookups_find_what_scans_find() {
    for (processes, workers) in (0..4).map(shape_for) {
        let mut engine = Engine::spread(processes, workers);
        let mut random = Random(3);
        let rows: Vec<Row> = (0..200).map(|_| random_row(&mut random)).collect();
        engine.create_table(1, rows.clone());
        engine.create(
            dataflow(
                100,
                vec![(1, source(1, Mfp::identity(ARITY)))],
                get(1),
                ARITY,
                &[0, 1],
            ),
            1,
        );
        engine.close(2);
        let keys: Vec<Row> = (0..7)
            .map(|k| Row::pack_slice(&[Datum::Int64(k), Datum::Int64(1)]))
            .collect();
        let projected = Arc::new(mfp(
            ARITY,
            vec![],
            vec![call(
                "ne",
                vec![col(3), lit(Datum::String("a"), SqlType::Text)],
                SqlType::Bool,
            )],
            &[3, 0],
        ));
        let peek = |peek: &mut Peek| {
            peek.target.keys = Some(keys.clone());
            peek.mfp = Arc::clone(&projected);
        };
        let PeekResponse::Rows(found) = engine.peek_with(peek, 100, ARITY, 1).recv().unwrap()
        else {
            panic!("rows")
        };
        let mut found: BTreeMap<Row, Diff> =
            found
                .rows
                .into_iter()
                .fold(BTreeMap::new(), |mut sums, (row, d)| {
                    *sums.entry(row).or_default() += d;
                    sums
                });
        for row in &rows {
            let matches = keys
                .iter()
                .any(|k| k.column(0) == row.column(0) && k.column(1) == row.column(1));
            if matches && row.column(3) != Datum::String("a") {
                let out = Row::pack_slice(&[row.column(3), row.column(0)]);
                *found.get_mut(&out).expect("found") -= 1;
            }
        }
        assert!(found.values().all(|count| *count == 0), "{found:?}");
        engine.replica.shutdown();
    }
}
