//! The operator's logic without a dataflow: what it emits, and how many steps that takes.

use super::*;
use crate::random::Random;
use plan::agg::AggregateFunc;
use plan::window::{self, Bound, Evaluation, Exclude, Frame, FrameUnits, Operand, ValueFunc};
use plan::{Func, WindowExpr, WindowFunc};
use repr::{Datum, Diff, Numeric, RowPacker, RowRef, SqlType};
use std::collections::BTreeMap;

const KEY: usize = 0;
pub(super) const INT: usize = 1;
pub(super) const FLOAT: usize = 2;
const NUMERIC: usize = 3;
/// What RANGE offsets reach: 3 before the key, 1 before it, and 2 behind it.
pub(super) const REACHES: [usize; 3] = [4, 5, 6];
pub(super) const ARITY: usize = 7;

/// `skew` is added to what the row reaches.
pub(super) fn row(key: Option<i64>, value: Option<i32>, float: f64, skew: i64) -> Row {
    let reach = |by: i64| key.map_or(Datum::Null, |k| Datum::Numeric((k + by + skew).into()));
    let numeric = |n: i32| Numeric::from_parts(n.into(), u16::from(n == 3)).unwrap();
    Row::pack_slice(&[
        key.map_or(Datum::Null, Datum::Int64),
        value.map_or(Datum::Null, Datum::Int32),
        Datum::Float64(float),
        value.map_or(Datum::Null, |n| Datum::Numeric(numeric(n))),
        reach(-3),
        reach(-1),
        reach(2),
    ])
}

fn int4(n: i32) -> Operand {
    Operand::constant(Datum::Int32(n), SqlType::Int32)
}

pub(super) fn int8(n: usize) -> Operand {
    Operand::constant(Datum::Int64(n as i64), SqlType::Int64)
}

pub(super) fn over(
    func: WindowFunc,
    column: usize,
    units: FrameUnits,
    bounds: [Bound; 2],
) -> WindowExpr {
    let [start, end] = bounds;
    let frame = Frame {
        units,
        start,
        end,
        exclude: Exclude::NoOthers,
    };
    let args = vec![Operand::Column(column)];
    WindowExpr { func, args, frame }
}

pub(super) fn plain(func: WindowFunc, args: Vec<Operand>) -> WindowExpr {
    let frame = Frame::default();
    WindowExpr { func, args, frame }
}

pub(super) fn plan_of(functions: Vec<WindowExpr>, desc: bool) -> WindowPlan {
    WindowPlan {
        arity: ARITY,
        partition_key: vec![],
        order_key: vec![ColumnOrder {
            column: KEY,
            desc,
            nulls_last: !desc,
        }],
        functions,
    }
}

/// Keeps the rows whose first function is at most `n`.
pub(super) fn at_most(plan: &WindowPlan, n: i64) -> Mfp {
    let n = ScalarExpr::literal(Datum::Int64(n), SqlType::Int64);
    let args = vec![ScalarExpr::Column(ARITY), n];
    let predicate = ScalarExpr::call(Func::get("le"), args, SqlType::Bool);
    Mfp {
        predicates: vec![(ARITY + 1, predicate)],
        ..Mfp::identity(ARITY + plan.functions.len())
    }
}

pub(super) type Counts = BTreeMap<Row, Diff>;

pub(super) fn add(counts: &mut Counts, row: Row, diff: Diff) {
    let count = counts.entry(row.clone()).or_default();
    *count += diff;
    if *count == 0 {
        counts.remove(&row);
    }
}

/// One partition, and the sum of what has been emitted for it.
struct Driver {
    windows: Windows,
    state: Partition,
    output: Counts,
}

impl Driver {
    fn new(plan: &WindowPlan, above: Option<&Mfp>) -> Driver {
        Driver {
            windows: Windows::new(plan, above, NegativeCounter::default()),
            state: Partition::default(),
            output: Counts::new(),
        }
    }

    /// Applies the changes of one time and emits in pieces; returns the steps taken.
    fn commit(&mut self, changes: Vec<(Row, Diff)>, piece: usize) -> usize {
        for (row, diff) in changes {
            self.windows
                .apply_row(&mut self.state, row.as_ref(), diff.into());
        }
        let (mut taken, mut is_over) = (0, false);
        while !is_over {
            let (mut out, mut steps) = (Changes::default(), piece);
            is_over =
                (self.windows).emit_part(&Row::empty(), &mut self.state, 0, &mut out, &mut steps);
            taken += piece - steps;
            assert!(piece < 100 || out.oks.len() <= 3 * piece, "not paced");
            for update in out.oks.iter() {
                add(
                    &mut self.output,
                    update.value.to_row(),
                    update.diff.count().unwrap(),
                );
            }
        }
        taken
    }
}

struct Sorted<'a>(Vec<RowRef<'a>>);

impl window::Partition for Sorted<'_> {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn row(&self, position: usize) -> RowRef<'_> {
        self.0[position]
    }
}

/// The output as a query computes it.
pub(super) fn from_scratch(plan: &WindowPlan, rows: &[Row]) -> Result<Counts, SqlError> {
    let mut sorted = Sorted(rows.iter().map(Row::as_ref).collect());
    (sorted.0).sort_by(|l, r| window::compare_rows(&plan.order_key, *l, *r));
    let mut evaluation = Evaluation::new(spec(plan));
    let (mut output, mut packer, mut steps) = (Counts::new(), RowPacker::new(), usize::MAX);
    for row in &sorted.0 {
        packer.extend_row(*row);
        evaluation.next(spec(plan), &sorted, &mut steps, &mut packer)?;
        add(&mut output, packer.finish_row(), 1);
    }
    Ok(output)
}

fn random_function(random: &mut Random, is_whole: bool) -> WindowExpr {
    use AggregateFunc::*;
    let measure = plan::agg::Spread {
        sample: true,
        root: false,
    };
    let aggregates = [
        (Count, INT),
        (SumInt, INT),
        (Min(SqlType::Int32), INT),
        (Max(SqlType::Float64), FLOAT),
        (SumFloat64, FLOAT),
        (SumDecimal { scale: None }, NUMERIC),
        (BitOr(SqlType::Int32), INT),
        (SpreadFloat(measure), FLOAT),
        (
            SpreadDecimal {
                measure,
                scale: None,
            },
            NUMERIC,
        ),
    ];
    if is_whole {
        let (func, column) = random.pick(&aggregates[..4]);
        let bounds = [Bound::Unbounded, Bound::Unbounded];
        return over(
            WindowFunc::Aggregate(func),
            column,
            FrameUnits::Rows,
            bounds,
        );
    }
    let (func, column) = match random.below(12) {
        0 => return plain(random_rank(random), vec![]),
        1 | 2 => {
            let offset = int4(random.below(7) as i32 - 2);
            let args = vec![Operand::Column(INT), offset, int4(-1)];
            return plain(random.pick(&[WindowFunc::Lag, WindowFunc::Lead]), args);
        }
        3 => (WindowFunc::FirstValue, INT),
        4 => (WindowFunc::LastValue, INT),
        5 => (WindowFunc::NthValue, INT),
        _ => {
            let (func, column) = random.pick(&aggregates);
            (WindowFunc::Aggregate(func), column)
        }
    };
    let units = random.pick(&[FrameUnits::Rows, FrameUnits::Range, FrameUnits::Groups]);
    let bounds = [2, 12].map(|one_in| match (random.below(one_in), random.below(3)) {
        (0, _) => Bound::Unbounded,
        (_, 0) => Bound::CurrentRow,
        _ if units == FrameUnits::Range => Bound::Reach(Operand::Column(random.pick(&REACHES))),
        (_, 1) => Bound::Preceding(int8(random.below(5))),
        _ => Bound::Following(int8(random.below(5))),
    });
    let mut expr = over(func, column, units, bounds);
    if expr.func == WindowFunc::NthValue {
        expr.args.push(int4(1 + random.below(9) as i32));
    }
    if random.below(3) == 0 {
        expr.frame.exclude = random.pick(&[Exclude::CurrentRow, Exclude::Group, Exclude::Ties]);
    }
    expr
}

/// A value function with IGNORE NULLS. Its frame often ends at the end of the partition.
fn random_ignoring_nulls(random: &mut Random) -> WindowExpr {
    let func = random.pick(&ValueFunc::ALL);
    let mut frame = random_function(random, false).frame;
    if random.below(3) == 0 {
        frame.end = Bound::Unbounded;
    }
    let mut args = vec![Operand::Column(INT)];
    match func {
        ValueFunc::Lag | ValueFunc::Lead => {
            args.extend([int4(random.below(6) as i32 - 2), int4(-1)]);
        }
        ValueFunc::Nth => args.push(int4(1 + random.below(3) as i32)),
        ValueFunc::First | ValueFunc::Last => {}
    }
    let func = WindowFunc::IgnoreNulls(func);
    WindowExpr { func, args, frame }
}

fn random_rank(random: &mut Random) -> WindowFunc {
    use WindowFunc::*;
    random.pick(&[RowNumber, Rank, DenseRank])
}

/// `nulls`: how many of six values are NULL. `is_wild`: some rows make sums overflow, or reach less
/// far than earlier rows.
pub(super) fn random_row(random: &mut Random, keys: usize, nulls: usize, is_wild: bool) -> Row {
    let key = (random.below(20) > 0).then(|| random.below(keys) as i64);
    let value = (random.below(6) >= nulls).then(|| random.pick(&[0, 0, 0, 1, -1, 3, 8, 20]));
    let (float, skew) = match random.below(40) {
        0 | 1 if is_wild => (1.7e308, 0),
        2 if is_wild => (f64::NAN, 0),
        3 if is_wild => (0.0, random.pick(&[-6, 6])),
        _ => (random.pick(&[0.0, -0.0, 0.0, 0.1, -0.3, 1e17, 2.5]), 0),
    };
    row(key, value, float, skew)
}

#[test]
fn changes_give_what_a_query_computes() {
    check_random_windows(0..250, Functions::Any);
}

#[test]
fn changes_give_what_a_query_computes_where_nulls_are_ignored() {
    check_random_windows(0..250, Functions::IgnoringNulls);
}

#[ignore = "slow"]
#[test]
fn changes_give_what_a_query_computes_with_more_seeds() {
    check_random_windows(250..3000, Functions::Any);
    check_random_windows(250..3000, Functions::IgnoringNulls);
    check_random_windows(250..2000, Functions::Sliding);
}

/// The kind of functions that a window has at least.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Functions {
    Any,
    IgnoringNulls,
    Sliding,
}

pub(super) struct RandomWindow {
    pub plan: WindowPlan,
    /// For the first function.
    pub limit: Option<i64>,
    /// See [`random_row`].
    pub nulls: usize,
}

impl RandomWindow {
    pub fn new(random: &mut Random, wanted: Functions) -> RandomWindow {
        let kind = random.below(10);
        let functions = (0..1 + random.below(2)).map(|_| random_function(random, kind == 0));
        let mut functions: Vec<_> = functions.collect();
        let mut nulls = 1;
        if wanted == Functions::Sliding {
            let all = std::iter::repeat_with(|| random_function(random, false));
            functions.splice(..1, all.filter(sliding::applies).take(2));
        }
        if wanted == Functions::IgnoringNulls {
            functions.truncate(random.pick(&[0, 0, 1]));
            functions.extend((0..1 + random.below(2)).map(|_| random_ignoring_nulls(random)));
            nulls = random.pick(&[1, 3, 5]);
        }
        let limit = matches!(kind, 1 | 2).then(|| random.below(7) as i64);
        if limit.is_some() {
            functions.insert(0, plain(random_rank(random), vec![]));
        }
        let plan = plan_of(functions, random.below(3) == 0);
        RandomWindow { plan, limit, nulls }
    }
}

/// Checkpoints are dense and any share of changes is followed, so small partitions are cut, too.
fn check_random_windows(seeds: std::ops::Range<u64>, wanted: Functions) {
    for seed in seeds {
        let random = &mut Random(seed);
        let RandomWindow { plan, limit, nulls } = RandomWindow::new(random, wanted);
        let above = limit.map(|n| at_most(&plan, n));
        let mut driver = Driver::new(&plan, above.as_ref());
        driver.windows.shape.checkpoint_rows = 1 + random.below(6);
        driver.windows.shape.rows_per_change_min = 1 + random.below(2);
        let (keys, is_wild) = (random.pick(&[1, 8, 25, 80]), random.below(4) == 0);
        let mut rows: Vec<Row> = vec![];
        for time in 0..25 {
            let mut changes = vec![];
            let count = if time == 0 {
                30
            } else {
                random.pick(&[1, 1, 2, 6])
            };
            for _ in 0..count {
                if time > 0 && !rows.is_empty() && random.below(2) == 0 {
                    changes.push((rows.swap_remove(random.below(rows.len())), -1));
                    continue;
                }
                let row = match random.below(6) {
                    0 if !rows.is_empty() => random.pick(&rows),
                    _ => random_row(random, keys, nulls, is_wild),
                };
                rows.push(row.clone());
                changes.push((row, 1));
            }
            driver.commit(changes, random.pick(&[1, 3, 128]));
            let kept = |mut rows: Counts| {
                rows.retain(|row, _| limit.is_none_or(|n| row.column(ARITY).unwrap_int64() <= n));
                rows
            };
            let found = match &driver.state.error {
                Some(error) if driver.output.is_empty() => Err(error.clone()),
                Some(_) => panic!("seed {seed} at {time}: rows and an error"),
                None => Ok(kept(driver.output.clone())),
            };
            let expected = from_scratch(&plan, &rows).map(kept);
            assert!(found == expected, "seed {seed} at {time}: {plan:?}");
        }
        driver.commit(rows.into_iter().map(|row| (row, -1)).collect(), 3);
        assert!(driver.output.is_empty(), "seed {seed}");
        assert!(Windows::is_removable(&driver.state), "seed {seed}");
        assert_eq!(driver.state.rows.heap_bytes(), 0, "seed {seed}");
        let all = (std::ops::Bound::Unbounded, std::ops::Bound::Unbounded);
        assert_eq!(driver.state.prefixes.rows(all).count(), 0, "seed {seed}");
    }
}

#[test]
fn a_bad_count_beyond_the_changed_slice_or_the_rank_limit_is_an_error() {
    let plan = plan_of(vec![plain(WindowFunc::Rank, vec![])], false);
    let at = |key: i64| row(Some(key), None, 0.0, 0);
    for above in [None, Some(at_most(&plan, 2))] {
        let mut driver = Driver::new(&plan, above.as_ref());
        driver.commit((0..200).map(|key| (at(key), 1)).collect(), 128);
        let output = driver.output.clone();
        for diff in [-2, window::PARTITION_ROWS_MAX as Diff - 10] {
            driver.commit(vec![(at(150), diff)], 128);
            assert!(driver.state.error.is_some() && driver.output.is_empty());
            driver.commit(vec![(at(150), -diff)], 128);
            assert!(driver.state.error.is_none() && driver.output == output);
        }
    }
}

#[test]
fn the_steps_of_a_change_do_not_grow_with_the_partition() {
    use AggregateFunc::{Max, SumFloat64, SumInt};
    use Bound::{CurrentRow, Following, Preceding, Reach, Unbounded};
    use FrameUnits::{Groups, Range, Rows};
    let sum = |units, bounds| over(WindowFunc::Aggregate(SumInt), INT, units, bounds);
    let max = |bounds| {
        over(
            WindowFunc::Aggregate(Max(SqlType::Int32)),
            INT,
            Rows,
            bounds,
        )
    };
    let floats = |bounds| over(WindowFunc::Aggregate(SumFloat64), FLOAT, Rows, bounds);
    let value = |func| plain(func, vec![Operand::Column(INT)]);
    let rank = |func| plain(func, vec![]);
    let reach = |n: usize| Reach(Operand::Column(REACHES[n]));
    // The functions, a rank limit, and where a row with the value 0 comes and goes, in percent.
    let cases = [
        (
            vec![value(WindowFunc::Lag), value(WindowFunc::Lead)],
            None,
            50,
        ),
        (vec![floats([Preceding(int8(9)), CurrentRow])], None, 50),
        (
            vec![sum(Groups, [CurrentRow, Following(int8(2))])],
            None,
            50,
        ),
        (vec![sum(Range, [reach(0), reach(2)])], None, 50),
        (vec![sum(Range, [Unbounded, CurrentRow])], None, 50),
        (vec![max([Unbounded, Preceding(int8(1))])], None, 50),
        (vec![max([Unbounded, Unbounded])], None, 50),
        (vec![value(WindowFunc::FirstValue)], None, 50),
        (vec![floats([Unbounded, CurrentRow])], None, 100),
        (vec![rank(WindowFunc::RowNumber)], None, 100),
        (
            vec![rank(WindowFunc::Rank), rank(WindowFunc::DenseRank)],
            None,
            100,
        ),
        (vec![rank(WindowFunc::Rank)], Some(3), 0),
        (vec![rank(WindowFunc::DenseRank)], Some(3), 50),
        (
            vec![rank(WindowFunc::RowNumber), value(WindowFunc::Lead)],
            Some(3),
            0,
        ),
    ];
    for (functions, limit, percent) in cases {
        let plan = plan_of(functions, false);
        let above = limit.map(|n| at_most(&plan, n));
        let [small, large] = [256, 4096].map(|rows: i64| {
            let mut driver = Driver::new(&plan, above.as_ref());
            let load = (0..rows).map(|n| (row(Some(2 * n), Some(1 + n as i32 % 7), 0.1, 0), 1));
            driver.commit(load.collect(), 128);
            let new = row(Some(2 * rows * percent / 100 + 1), Some(0), 0.7, 0);
            [1, -1].map(|diff| driver.commit(vec![(new.clone(), diff)], 128))
        });
        assert_eq!(small, large, "{plan:?}");
        assert!(large.iter().all(|steps| *steps < 300), "{large:?} {plan:?}");
    }
}

/// All rows are in the frame of the last one. Exact sums of floats begin at 1,000 rows.
#[test]
fn the_steps_of_an_appended_row_do_not_grow_with_its_frame() {
    use AggregateFunc::{Count, Max, SumFloat64, SumInt};
    let functions = [
        (Count, INT),
        (SumInt, INT),
        (Max(SqlType::Int32), INT),
        (SumFloat64, FLOAT),
    ];
    let functions = functions.map(|(func, column)| {
        let bounds = [Bound::Reach(Operand::Column(REACHES[0])), Bound::CurrentRow];
        over(
            WindowFunc::Aggregate(func),
            column,
            FrameUnits::Range,
            bounds,
        )
    });
    let plan = plan_of(functions.into(), false);
    let at = |n: i64| row(Some(n), Some(n as i32 % 7), 0.1 * n as f64, -1_000_000);
    let [small, large] = [1200, 4800].map(|count| {
        let (mut driver, mut rows) = (Driver::new(&plan, None), Vec::from_iter((0..count).map(at)));
        driver.commit(rows.iter().map(|row| (row.clone(), 1)).collect(), 128);
        let steps = [0, 1, 2].map(|n| {
            rows.push(at(count + n));
            driver.commit(vec![(at(count + n), 1)], 128)
        });
        driver.commit(vec![(rows.swap_remove(900), -1)], 128);
        assert!(Ok(driver.output) == from_scratch(&plan, &rows));
        steps[2]
    });
    assert_eq!(small, large);
    assert!(large < 30, "{large}");
}

#[test]
fn sliding_frames_give_what_a_query_computes() {
    check_random_windows(0..250, Functions::Sliding);
}

/// The first half of the partition has values, and the second half has none.
#[test]
fn the_steps_of_a_change_do_not_grow_with_a_run_of_ignored_nulls() {
    use Bound::{CurrentRow, Unbounded};
    let ignoring = |func, bounds| {
        over(
            WindowFunc::IgnoreNulls(func),
            INT,
            FrameUnits::Range,
            bounds,
        )
    };
    // The function, and where which value comes and goes, in percent.
    let backward = [(25, Some(0)), (75, None), (100, None), (100, Some(0))];
    let forward = [(25, Some(0)), (25, None), (100, None)];
    let cases = [
        (
            ignoring(ValueFunc::Last, [Unbounded, CurrentRow]),
            &backward[..],
        ),
        (
            ignoring(ValueFunc::First, [Unbounded, CurrentRow]),
            &backward,
        ),
        (ignoring(ValueFunc::Lag, [Unbounded, CurrentRow]), &backward),
        (ignoring(ValueFunc::Lead, [Unbounded, CurrentRow]), &forward),
        (
            ignoring(ValueFunc::First, [CurrentRow, Unbounded]),
            &forward,
        ),
    ];
    for (function, changes) in cases {
        let plan = plan_of(vec![function], false);
        for (percent, value) in changes {
            let [small, large] = [256, 2048].map(|rows: i64| {
                let mut driver = Driver::new(&plan, None);
                let old = |n: i64| row(Some(2 * n), (n < rows / 2).then_some(1), 0.1, 0);
                driver.commit((0..rows).map(|n| (old(n), 1)).collect(), 128);
                let new = row(Some(2 * rows * percent / 100 + 1), *value, 0.7, 0);
                [1, -1].map(|diff| driver.commit(vec![(new.clone(), diff)], 128))
            });
            assert_eq!(small, large, "{percent} {plan:?}");
            assert!(large.iter().all(|steps| *steps < 400), "{large:?} {plan:?}");
        }
    }
}
