//! Window functions as text, near to SQL.

use super::scalar::{aggregate_call_text, literal_text};
use super::{Columns, column, columns_text, order_text};
use crate::mir::ColumnOrder;
use crate::window::{Bound, Exclude, Frame, FrameUnits, Operand, WindowExpr, WindowFunc};

/// The operator with its functions.
pub fn window_text(
    partition_key: &[usize],
    order_key: &[ColumnOrder],
    functions: &[WindowExpr],
    columns: &Columns,
) -> String {
    let operand = |operand: &Operand| match operand {
        Operand::Column(c) => column(*c, columns),
        Operand::Constant(row, ty) => literal_text(&Ok(row.clone()), ty),
    };
    let calls: Vec<String> = functions
        .iter()
        .map(|f| {
            let args: Vec<String> = f.args.iter().map(operand).collect();
            window_call_text(&f.func, &args, &f.frame.clone().map(&mut |o| operand(&o)))
        })
        .collect();
    let mut text = "Window".to_owned();
    if !partition_key.is_empty() {
        text += &format!(" partition_by=[{}]", columns_text(partition_key, columns));
    }
    if !order_key.is_empty() {
        text += &format!(" order_by=[{}]", order_text(order_key, columns));
    }
    text + &format!(" functions=[{}]", calls.join(", "))
}

/// A call, with its frame unless that is the usual one.
pub fn window_call_text(func: &WindowFunc, args: &[String], frame: &Frame<String>) -> String {
    let name = match func {
        WindowFunc::RowNumber => "row_number",
        WindowFunc::Rank => "rank",
        WindowFunc::DenseRank => "dense_rank",
        WindowFunc::PercentRank => "percent_rank",
        WindowFunc::CumeDist => "cume_dist",
        WindowFunc::Ntile => "ntile",
        WindowFunc::Lag => "lag",
        WindowFunc::Lead => "lead",
        WindowFunc::FirstValue => "first_value",
        WindowFunc::LastValue => "last_value",
        WindowFunc::NthValue => "nth_value",
        WindowFunc::IgnoreNulls(func) => {
            let (name, args) = (func.name(), args.join(", "));
            return format!("{name}({args}) ignore nulls{}", frame_text(frame));
        }
        WindowFunc::Aggregate(func) => {
            let argument = args.first().map_or("", String::as_str);
            return aggregate_call_text(func, false, argument) + &frame_text(frame);
        }
    };
    format!("{name}({}){}", args.join(", "), frame_text(frame))
}

fn frame_text(frame: &Frame<String>) -> String {
    if *frame == Frame::default() {
        return String::new();
    }
    let units = match frame.units {
        FrameUnits::Rows => "rows",
        FrameUnits::Range => "range",
        FrameUnits::Groups => "groups",
    };
    let bound = |bound: &Bound<String>, unbounded: &str| match bound {
        Bound::Unbounded => format!("unbounded {unbounded}"),
        Bound::CurrentRow => "current row".to_owned(),
        Bound::Preceding(n) => format!("{n} preceding"),
        Bound::Following(n) => format!("{n} following"),
        Bound::Reach(value) => value.clone(),
    };
    let exclude = match frame.exclude {
        Exclude::NoOthers => "",
        Exclude::CurrentRow => " exclude current row",
        Exclude::Group => " exclude group",
        Exclude::Ties => " exclude ties",
    };
    let (start, end) = (
        bound(&frame.start, "preceding"),
        bound(&frame.end, "following"),
    );
    format!(" {units} between {start} and {end}{exclude}")
}
