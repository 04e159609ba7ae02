//! Groups of which `min`, `max`, percentiles, DISTINCT and top-k keep only a part.

use super::disk::{TestDisk, replica_on, wait_until};
use super::*;
use plan::agg::{Percentile, Statistic};

/// Of the second column.
fn statistic(statistic: Statistic) -> plan::AggregateExpr {
    let record = call(
        "make_record",
        vec![col(1)],
        SqlType::Record(vec![SqlType::Int64]),
    );
    agg(
        AggregateFunc::OrderStatistic(statistic, SqlType::Int64),
        record,
    )
}

fn percentile(fraction: f64) -> plan::AggregateExpr {
    statistic(Statistic::Percentile(Percentile {
        fraction: fraction.to_bits(),
        continuous: false,
        backwards: false,
    }))
}

fn nth(order: &str, index: u32) -> plan::AggregateExpr {
    let order = order.to_owned();
    statistic(Statistic::Nth { order, index })
}

/// Each groups rows of two numbers by the first, and has this many columns.
fn plans() -> Vec<(Dataflow, usize)> {
    let [min, max] =
        [AggregateFunc::Min, AggregateFunc::Max].map(|func| agg(func(SqlType::Int64), col(1)));
    let distinct = plan::AggregateExpr {
        distinct: true,
        ..agg(AggregateFunc::SumInt8, col(1))
    };
    let top = |desc, limit, offset| Node::TopK {
        input: Box::new(get(1)),
        plan: TopKPlan {
            arity: 2,
            group_key: vec![0],
            order_key: vec![ColumnOrder {
                column: 1,
                desc,
                nulls_last: true,
            }],
            limit: Some(limit),
            offset,
        },
    };
    let nodes = [
        (reduce(get(1), 2, &[0], vec![nth("al", 0), nth("df", 0)]), 3),
        (reduce(get(1), 2, &[0], vec![percentile(0.5)]), 2),
        (
            reduce(
                get(1),
                2,
                &[0],
                vec![percentile(0.99), max.clone(), count_all()],
            ),
            4,
        ),
        (reduce(get(1), 2, &[0], vec![min.clone(), max.clone()]), 3),
        (
            reduce(get(1), 2, &[0], vec![max, distinct, min, count_all()]),
            5,
        ),
        (top(false, int(3), 2), 2),
        (
            top(
                true,
                call("int8mul", vec![col(0), int(40)], SqlType::Int64),
                0,
            ),
            2,
        ),
    ];
    nodes
        .map(|(node, arity)| {
            (
                dataflow(
                    100,
                    vec![(1, source(1, Mfp::identity(2)))],
                    node,
                    arity,
                    &[0],
                ),
                arity,
            )
        })
        .into()
}

#[test]
pub fn heads_are_refilled_until_a_group_is_empty() {
    for (seed, budget) in [(0, 0), (1, 1 << 30), (2, 0)] {
        for (dataflow, arity) in plans() {
            let storage = TestDisk::default().storage();
            storage.set_budget(Some(budget));
            let (mut engine, mut random) = (replica_on(&storage, shape_for(seed)), Random(seed));
            let mut below = |n| random.below(n) as i64;
            let mut rows = Vec::from_iter((0..1200).map(|_| (below(900), below(3))));
            let updates = |rows: &[(i64, i64)], diff| {
                Vec::from_iter(rows.iter().map(|(value, key)| (row(*key, *value), diff)))
            };
            engine.create(
                dataflow.clone(),
                engine.commit(vec![(1, updates(&rows, 1))]),
            );
            while !rows.is_empty() {
                // Several times are in one batch. Each deletes from both ends.
                let mut history = vec![];
                engine.hold_commits();
                for _ in 0..=below(3) {
                    let new = Vec::from_iter((0..below(9)).map(|_| (below(900), below(3))));
                    rows.extend(&new);
                    rows.sort_unstable();
                    let mut gone = rows.split_off(rows.len().saturating_sub(below(90) as usize));
                    gone.extend(rows.drain(..rows.len().min(below(90) as usize)));
                    let ts =
                        engine.commit(vec![(1, [updates(&new, 1), updates(&gone, -1)].concat())]);
                    history.push((ts, Tables::from([(1, updates(&rows, 1))])));
                }
                engine.release_commits();
                for (ts, tables) in history {
                    assert_eq!(
                        peeked(&mut engine, arity, ts),
                        lir_interpreter::content(&dataflow, &tables, ts),
                        "seed {seed} at {ts}"
                    );
                }
            }
        }
    }
}

/// The rows are a window that slides, grows and then shrinks, so cursors cross pages in both directions.
#[test]
fn pages_are_read_as_percentiles_move() {
    let aggregates = vec![percentile(0.5), nth("dl", 3_000), percentile(0.1)];
    let node = reduce(get(1), 2, &[0], aggregates);
    let dataflow = dataflow(100, vec![(1, source(1, Mfp::identity(2)))], node, 4, &[0]);
    let windows = [
        0..9_000,
        700..9_100,
        -2_500..8_000,
        -2_400..2_000,
        5_000..12_000,
        11_990..12_000,
        0..0,
    ];
    for (seed, budget) in [(0, 0), (1, 1 << 30)] {
        let storage = TestDisk::default().storage();
        storage.set_budget(Some(budget));
        let mut engine = replica_on(&storage, shape_for(seed));
        engine.create(dataflow.clone(), 0);
        let mut rows = vec![];
        // Several times are in one batch.
        for batch in windows.chunks(2) {
            let mut history = vec![];
            engine.hold_commits();
            for window in batch {
                let mut changes = Vec::from_iter(rows.drain(..).map(|(row, _)| (row, -1)));
                rows.extend(window.clone().map(|value| (row(1, value), 1)));
                changes.extend(rows.iter().cloned());
                differential_dataflow::consolidation::consolidate(&mut changes);
                history.push((
                    engine.commit(vec![(1, changes)]),
                    Tables::from([(1, rows.clone())]),
                ));
            }
            engine.release_commits();
            for (ts, tables) in history {
                let expected = lir_interpreter::content(&dataflow, &tables, ts);
                assert_eq!(peeked(&mut engine, 4, ts), expected, "seed {seed} at {ts}");
            }
        }
    }
}

#[test]
fn a_large_group_is_neither_kept_in_memory_nor_read_whole() {
    const ROWS: i64 = 30_000;
    for (dataflow, arity) in plans() {
        let disk = TestDisk::default();
        let storage = disk.storage();
        let mut engine = replica_on(&storage, (1, 1));
        let change = |engine: &mut Engine, values: Vec<i64>, diff| {
            let ts = engine.commit(vec![(
                1,
                values
                    .into_iter()
                    .map(|value| (row(1, value), diff))
                    .collect(),
            )]);
            assert!(!peeked(engine, arity, ts).unwrap().is_empty());
        };
        engine.create(dataflow, 0);
        change(&mut engine, (0..ROWS).collect(), 1);
        wait_until("the rows leave memory", || {
            storage.used_bytes() < ROWS as usize
        });
        let reads = disk.reads();
        change(&mut engine, (0..20).chain(ROWS - 20..ROWS).collect(), -1);
        // A block has about five rows.
        assert!(
            disk.reads() - reads < 1000,
            "{} blocks",
            disk.reads() - reads
        );
    }
}
