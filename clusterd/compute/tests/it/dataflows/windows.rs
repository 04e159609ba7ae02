//! Plans with window functions over rows of (int8, nullable int8, numeric, text).

use crate::lir::*;
use plan::agg::AggregateFunc;
use plan::lir::{Node, WindowPlan};
use plan::mir::ColumnOrder;
use plan::window::{Bound, Exclude, Frame, FrameUnits, Operand};
use plan::{ScalarExpr, WindowExpr, WindowFunc};
use repr::{Datum, SqlType};

const ARITY: usize = 4;

fn int(value: i32) -> Operand {
    Operand::constant(Datum::Int32(value), SqlType::Int32)
}

fn rows(value: i64) -> Operand {
    Operand::constant(Datum::Int64(value), SqlType::Int64)
}

fn frame(units: FrameUnits, start: Bound, end: Bound, exclude: Exclude) -> Frame {
    Frame {
        units,
        start,
        end,
        exclude,
    }
}

fn function(func: WindowFunc, args: Vec<Operand>, frame: Frame) -> WindowExpr {
    WindowExpr { func, args, frame }
}

fn window(
    input: Node,
    partition_key: &[usize],
    order: &[(usize, bool)],
    functions: Vec<WindowExpr>,
) -> (Node, usize) {
    let arity = match &input {
        Node::Mfp { mfp, .. } => mfp.projection.len(),
        _ => ARITY,
    };
    let order = order.iter().map(|(column, desc)| ColumnOrder {
        column: *column,
        desc: *desc,
        nulls_last: !*desc,
    });
    let outputs = arity + functions.len();
    let plan = WindowPlan {
        arity,
        partition_key: partition_key.to_vec(),
        order_key: order.collect(),
        functions,
    };
    let input = Box::new(input);
    (Node::Window { input, plan }, outputs)
}

/// Functions that read a few rows and a checkpoint, in an order whose first bytes decide nothing if the texts
/// have a common prefix.
pub fn by_text_and_number() -> (Node, usize) {
    let column = Operand::Column;
    let (start, end) = (Bound::Preceding(rows(2)), Bound::Following(rows(1)));
    let functions = vec![
        function(WindowFunc::Lag, vec![column(1)], Frame::default()),
        function(WindowFunc::FirstValue, vec![column(1)], Frame::default()),
        function(
            WindowFunc::Aggregate(AggregateFunc::SumInt8),
            vec![column(1)],
            frame(FrameUnits::Rows, start, end, Exclude::NoOthers),
        ),
    ];
    window(get(1), &[0], &[(3, true), (1, false)], functions)
}

/// Functions that look at the whole partition.
fn ranks() -> (Node, usize) {
    let column = Operand::Column;
    let functions = vec![
        (WindowFunc::RowNumber, vec![]),
        (WindowFunc::Rank, vec![]),
        (WindowFunc::DenseRank, vec![]),
        (WindowFunc::PercentRank, vec![]),
        (WindowFunc::CumeDist, vec![]),
        (WindowFunc::Ntile, vec![int(3)]),
        (WindowFunc::Lag, vec![column(3), int(2), column(3)]),
        (WindowFunc::Lead, vec![column(2)]),
    ];
    let functions = functions
        .into_iter()
        .map(|(func, args)| function(func, args, Frame::default()));
    window(get(1), &[0], &[(1, true)], functions.collect())
}

/// Frames that grow, slide, have holes, and are empty.
fn frames() -> (Node, usize) {
    use Bound::{CurrentRow, Following, Preceding, Unbounded};
    use FrameUnits::{Groups, Range, Rows};
    let flags = [false, true, false].map(ScalarExpr::bool);
    let reach = [col(1), lit(Datum::Int64(1), SqlType::Int64)];
    let reach = reach.into_iter().chain(flags).collect();
    let with_reach = Node::Mfp {
        input: Box::new(get(1)),
        mfp: mfp(
            ARITY,
            vec![call("frame_reach", reach, SqlType::Numeric(None))],
            vec![],
            &[0, 1, 2, 3, 4],
        ),
    };
    let array = AggregateFunc::ArrayAgg {
        element: SqlType::Text,
    };
    let aggregates = vec![
        (
            AggregateFunc::SumInt8,
            1,
            frame(Range, Unbounded, CurrentRow, Exclude::NoOthers),
        ),
        (
            AggregateFunc::SumDecimal { scale: None },
            2,
            frame(
                Rows,
                Preceding(rows(2)),
                Following(rows(1)),
                Exclude::NoOthers,
            ),
        ),
        (
            AggregateFunc::Min(SqlType::Int64),
            1,
            frame(Groups, Preceding(rows(1)), CurrentRow, Exclude::Ties),
        ),
        (
            AggregateFunc::Max(SqlType::Text),
            3,
            frame(Rows, CurrentRow, Unbounded, Exclude::CurrentRow),
        ),
        (
            AggregateFunc::Count,
            1,
            frame(
                Range,
                Bound::Reach(Operand::Column(4)),
                Unbounded,
                Exclude::Group,
            ),
        ),
        (
            array,
            3,
            frame(
                Rows,
                Preceding(rows(1)),
                Preceding(rows(1)),
                Exclude::NoOthers,
            ),
        ),
    ];
    let aggregates = aggregates.into_iter().map(|(func, argument, frame)| {
        let argument = vec![Operand::Column(argument)];
        function(WindowFunc::Aggregate(func), argument, frame)
    });
    window(with_reach, &[3], &[(1, false)], aggregates.collect())
}

/// All rows are one partition, and peers of each other.
fn whole() -> (Node, usize) {
    let nth = vec![Operand::Column(3), int(2)];
    let functions = vec![
        function(
            WindowFunc::FirstValue,
            vec![Operand::Column(0)],
            Frame::default(),
        ),
        function(
            WindowFunc::LastValue,
            vec![Operand::Column(1)],
            Frame::default(),
        ),
        function(WindowFunc::NthValue, nth, Frame::default()),
        function(
            WindowFunc::Aggregate(AggregateFunc::Count),
            vec![Operand::Column(1)],
            Frame::default(),
        ),
    ];
    window(get(1), &[], &[], functions)
}

/// Partitions that begin with zero have no result.
fn failing() -> (Node, usize) {
    let number = call("cast_int8_to_int4", vec![col(0)], SqlType::Int32);
    let input = Node::Mfp {
        input: Box::new(get(1)),
        mfp: mfp(ARITY, vec![number], vec![], &[0, 1, 4]),
    };
    let buckets = function(
        WindowFunc::Ntile,
        vec![Operand::Column(2)],
        Frame::default(),
    );
    window(input, &[1], &[(0, true)], vec![buckets])
}

/// Functions that read a few neighbours.
fn neighbours() -> (Node, usize) {
    use Bound::{CurrentRow, Following, Preceding};
    let column = Operand::Column;
    let moving = frame(
        FrameUnits::Rows,
        Preceding(rows(3)),
        Following(rows(1)),
        Exclude::CurrentRow,
    );
    let groups = frame(
        FrameUnits::Groups,
        Preceding(rows(1)),
        CurrentRow,
        Exclude::NoOthers,
    );
    let sum = AggregateFunc::SumDecimal { scale: None };
    let functions = vec![
        function(WindowFunc::Lag, vec![column(3), int(2)], Frame::default()),
        function(WindowFunc::Lead, vec![column(2)], Frame::default()),
        function(WindowFunc::Aggregate(sum), vec![column(2)], moving),
        function(WindowFunc::FirstValue, vec![column(0)], groups),
    ];
    window(get(1), &[], &[(1, false)], functions)
}

/// Functions of all earlier rows.
fn running() -> (Node, usize) {
    let aggregate = |func| (WindowFunc::Aggregate(func), vec![Operand::Column(1)]);
    let functions = [
        (WindowFunc::RowNumber, vec![]),
        (WindowFunc::DenseRank, vec![]),
        aggregate(AggregateFunc::SumInt8),
        aggregate(AggregateFunc::Max(SqlType::Int64)),
    ];
    let functions = functions.map(|(func, args)| function(func, args, Frame::default()));
    window(get(1), &[], &[(0, true)], functions.into())
}

/// The rows whose rank is less than 4, with the value of a later row.
fn first_ranks(rank: WindowFunc) -> (Node, usize) {
    let functions = vec![
        function(
            WindowFunc::Lead,
            vec![Operand::Column(2), int(2)],
            Frame::default(),
        ),
        function(rank, vec![], Frame::default()),
    ];
    let (input, arity) = window(get(1), &[3], &[(1, true)], functions);
    let limit = vec![col(ARITY + 1), lit(Datum::Int64(4), SqlType::Int64)];
    let all: Vec<usize> = (0..arity).collect();
    let node = Node::Mfp {
        input: Box::new(input),
        mfp: mfp(arity, vec![], vec![call("lt", limit, SqlType::Bool)], &all),
    };
    (node, arity)
}

/// The greatest value of all rows.
fn total() -> (Node, usize) {
    let max = WindowFunc::Aggregate(AggregateFunc::Max(SqlType::Int64));
    let max = function(max, vec![Operand::Column(1)], Frame::default());
    window(get(1), &[], &[], vec![max])
}

/// Those of which a change computes only a part of a large partition.
pub fn incremental_plans() -> Vec<(&'static str, (Node, usize))> {
    vec![
        ("neighbours", neighbours()),
        ("running aggregates", running()),
        ("first row numbers", first_ranks(WindowFunc::RowNumber)),
        ("first ranks", first_ranks(WindowFunc::Rank)),
        ("first dense ranks", first_ranks(WindowFunc::DenseRank)),
        ("a total", total()),
    ]
}

pub fn plans() -> Vec<(&'static str, (Node, usize))> {
    let mut plans = vec![
        ("ranks", ranks()),
        ("frames", frames()),
        ("the whole relation as a frame", whole()),
        ("buckets that fail", failing()),
    ];
    plans.extend(incremental_plans());
    plans
}
