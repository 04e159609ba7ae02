//! For each kind of operator with groups, the memory that a view reports is what the allocator has
//! given to its worker, and a small multiple of its input.

use super::*;
use plan::agg::{AggregateFunc, Percentile, Statistic};
use plan::lir::{TopKPlan, WindowPlan};
use plan::mir::ColumnOrder;
use plan::window::{Frame, Operand};
use plan::{AggregateExpr, WindowExpr, WindowFunc};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// There is only one counter of bytes.
pub fn measure_alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}

const ROWS: i64 = 6_000;
const ARITY: usize = 4;
const KEY: usize = 0;
const VALUE: usize = 1;
const TIME: usize = 2;

/// The rows of each group, and the most bytes for a byte of input. A group of more than 64 rows has them
/// twice: in the trace, and in its cached state.
const GROUP_ROWS: [(i64, u64); 4] = [(1, 4), (64, 4), (65, 5), (2_000, 5)];

/// A row of 32 bytes.
fn event(n: i64, group_rows: i64) -> Row {
    Row::pack_slice(&[
        Datum::Int64(100_000 + n / group_rows),
        Datum::Int64(n * 104_729 % 1_000_003),
        Datum::Int64(1_700_000_000_000_000 + n * 7_919 % ROWS),
        Datum::String("a short comment"),
    ])
}

/// What is not reported: a few messages between operators, and their progress.
const FIXED_BYTES: u64 = 24 << 10;

/// Loads the view. It must come to report what its worker has allocated for that, and at most so
/// many bytes for each byte of its input.
fn check_load((node, arity): &(Node, usize), group_rows: i64, ratio_max: u64) {
    let mut engine = Engine::new(ReplicaConfig::default());
    engine.keep_history = false;
    engine.create_table(1, vec![]);
    *engine.tables.pace.lock().unwrap() = Some(Arc::new(|_| {
        if !IS_MEASURED.replace(true) {
            HELD_BYTES.store(0, Ordering::Relaxed);
        }
        true
    }));
    let sources = vec![(1, source(1, Mfp::identity(ARITY)))];
    let built = engine.commit(vec![]);
    engine.create(dataflow(100, sources, node.clone(), *arity, &[0]), built);
    engine.wait_for(100, built);
    // Kept here, so that the worker does not free what this thread has allocated.
    let update = |n| (event(n, group_rows), built + 1, 1);
    let rows: Vec<(Row, u64, Diff)> = (0..ROWS).map(update).collect();
    let input: u64 = rows.iter().map(|(row, ..)| row.byte_len() as u64).sum();
    let rows = Arc::new(rows);
    let writes = vec![compute::TableWrite {
        shard: repr::ShardId(1),
        lost_before: None,
        updates: compute::Written::Rows(Arc::clone(&rows) as _),
    }];
    let upper = built + 2;
    (engine.replica).commit(compute::TableChanges { upper, writes });
    engine.wait_for(100, built + 1);
    // Memory is measured at intervals, and buffers are freed later.
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let held = HELD_BYTES.load(Ordering::Relaxed) as u64;
        let reported = engine.replica.arrangement_bytes();
        if reported.abs_diff(held) <= held / 20 + FIXED_BYTES && held <= ratio_max * input {
            break;
        }
        assert!(
            Instant::now() < deadline,
            "{reported} of {held} for {input} in groups of {group_rows}"
        );
        std::thread::sleep(Duration::from_millis(10));
    }
    engine.replica.shutdown();
}

fn check(view: (Node, usize)) {
    let _alone = measure_alone();
    for (group_rows, ratio_max) in GROUP_ROWS {
        check_load(&view, group_rows, ratio_max);
    }
}

fn by_time(desc: bool) -> Vec<ColumnOrder> {
    vec![ColumnOrder {
        column: TIME,
        desc,
        nulls_last: true,
    }]
}

fn top(limit: i64) -> (Node, usize) {
    let plan = TopKPlan {
        arity: ARITY,
        group_key: vec![KEY],
        order_key: by_time(true),
        limit: Some(lit(Datum::Int64(limit), SqlType::Int64)),
        offset: 0,
    };
    let input = Box::new(get(1));
    (Node::TopK { input, plan }, ARITY)
}

fn grouped(aggregates: Vec<AggregateExpr>) -> (Node, usize) {
    let arity = 1 + aggregates.len();
    (reduce(get(1), ARITY, &[KEY], aggregates), arity)
}

fn statistic(statistic: Statistic) -> AggregateExpr {
    let ty = SqlType::Record(vec![SqlType::Int64]);
    let record = call("make_record", vec![col(VALUE)], ty);
    agg(
        AggregateFunc::OrderStatistic(statistic, SqlType::Int64),
        record,
    )
}

fn window(func: WindowFunc) -> (Node, usize) {
    let (args, frame) = (vec![Operand::Column(VALUE)], Frame::default());
    let plan = WindowPlan {
        arity: ARITY,
        partition_key: vec![KEY],
        order_key: by_time(false),
        functions: vec![WindowExpr { func, args, frame }],
    };
    let input = Box::new(get(1));
    (Node::Window { input, plan }, ARITY + 1)
}

#[test]
fn of_the_latest_row() {
    check(top(1));
}

#[test]
fn of_a_limit_that_most_rows_are_within() {
    check(top(1_500));
}

#[test]
fn of_min_and_max() {
    let funcs = [AggregateFunc::Min, AggregateFunc::Max];
    check(grouped(
        funcs
            .map(|func| agg(func(SqlType::Int64), col(VALUE)))
            .into(),
    ));
}

#[test]
fn of_count_distinct() {
    check(grouped(vec![AggregateExpr {
        distinct: true,
        ..agg(AggregateFunc::Count, col(VALUE))
    }]));
}

#[test]
fn of_a_median_and_a_mode() {
    let median = Statistic::Percentile(Percentile {
        fraction: 0.5f64.to_bits(),
        continuous: false,
        backwards: false,
    });
    let mode = Statistic::Mode { backwards: false };
    check(grouped(vec![statistic(median), statistic(mode)]));
}

#[test]
fn of_lag() {
    check(window(WindowFunc::Lag));
}

#[test]
fn of_a_running_sum() {
    check(window(WindowFunc::Aggregate(AggregateFunc::SumInt8)));
}

#[test]
fn of_distinct_and_threshold() {
    let input = Box::new(reduce(get(1), ARITY, &[KEY, VALUE], vec![]));
    check((Node::Threshold { input, arity: 2 }, 2));
}

#[test]
fn of_sums() {
    let _alone = measure_alone();
    let sums = [VALUE, TIME].map(|column| agg(AggregateFunc::SumInt8, col(column)));
    check_load(&grouped([sums.clone(), sums].concat()), 1, 4);
}
