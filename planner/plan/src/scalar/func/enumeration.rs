//! The labels of enum types. The planner passes them as the first argument: a value does not tell
//! the others of its type.

use super::{EvalResult, FuncDef};
use crate::scalar::eval::EvalCtx;
use repr::{Datum, Level, RowArena, SqlType};

pub(super) static TABLE: &[FuncDef] = &[
    // The first or the last label: the argument itself.
    FuncDef::null_aware("enum_end", |_, _, a, _| Ok(a[0]))
        .nullable()
        .since(Level(1)),
    // enum_range(labels, first, last): those from the first to the last; NULL is no limit.
    FuncDef::null_aware("enum_range", range).since(Level(1)),
];

/// Functions whose results change when a type gets another label.
pub fn lists_labels(func: &str) -> bool {
    matches!(func, "enum_end" | "enum_range")
}

fn range<'a>(_: &EvalCtx, _: &SqlType, a: &[Datum<'a>], arena: &'a RowArena) -> EvalResult<'a> {
    let (first, last) = (a[1], a[2]);
    let is_within = |label: &Datum<'a>| {
        (first.is_null() || first <= *label) && (last.is_null() || *label <= last)
    };
    let within: Vec<Datum<'a>> = a[0].unwrap_array().iter().filter(is_within).collect();
    Ok(arena.make_datum(|packer| packer.push_list(within.iter())))
}
