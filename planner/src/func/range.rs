//! The signatures of functions of ranges, their aggregates, and their comparison with the time.
//!
//! There is a fixed number of range types, so a line of a table with `anyrange` or `anymultirange` stands for one
//! signature for each of them. The choice among overloads then needs no rule for polymorphic ranges.

use crate::hir::HirScalar;
use plan::scalar::Unmaterializable;
use repr::{RangeKind, SqlType};

pub(super) fn is_generic(line: &str) -> bool {
    line.contains("anyrange") || line.contains("anymultirange")
}

/// The type that a name in this line means for one kind of range, if that depends on the kind.
pub(super) fn concrete_type(line: &str, name: &str, kind: RangeKind) -> Option<SqlType> {
    match name {
        "anyrange" => Some(SqlType::Range(kind)),
        "anymultirange" => Some(SqlType::Multirange(kind)),
        "anyelement" if is_generic(line) => Some(kind.subtype()),
        _ => None,
    }
}

/// Whether all built-in functions of this name are about ranges.
pub(super) fn has_function(name: &str) -> bool {
    const NAMES: &str = "isempty lower_inc upper_inc lower_inf upper_inf multirange";
    is_type_name(name) || name.starts_with("range_") || NAMES.split(' ').any(|own| own == name)
}

/// Whether this is the name of a range type or a multirange type.
pub(crate) fn is_type_name(name: &str) -> bool {
    name.ends_with("range") && SqlType::from_typname(name).is_some()
}

pub(super) fn is_aggregate(name: &str) -> bool {
    matches!(name, "range_agg" | "range_intersect_agg")
}

/// The function that computes an aggregate from the array of its values, and the type of its result.
pub(super) fn final_function(aggregate: &str, ty: &SqlType) -> Option<(&'static str, SqlType)> {
    let kind = ty.range_kind()?;
    Some(match aggregate {
        "range_agg" => ("range_agg_finalfn", SqlType::Multirange(kind)),
        _ => ("range_intersect_agg_finalfn", ty.clone()),
    })
}

/// `period @> now()` as two inequalities, which views and subscriptions can follow as the time passes. `None` for
/// any other call.
pub(super) fn containing_now(
    func: &str,
    args: &[HirScalar],
    types: &[SqlType],
) -> Option<HirScalar> {
    let (range, time, ty) = match (func, args, types) {
        ("range_contains_elem", [range, time], [SqlType::Range(kind), _])
        | ("elem_contained_by_range", [time, range], [_, SqlType::Range(kind)]) => {
            (range, time, kind.subtype())
        }
        _ => return None,
    };
    let reads_now =
        time.any(&mut |e| matches!(e, HirScalar::Unmaterializable(Unmaterializable::Now)));
    // Both are evaluated twice.
    let is_simple = |e: &HirScalar| {
        !e.has_subquery()
            && !e.has_table_func()
            && !e.any(&mut |e| matches!(e, HirScalar::Call { func, .. } if !func.folds()))
    };
    if !reads_now || ty.category() != 'D' || !is_simple(range) || !is_simple(time) {
        return None;
    }
    let bound = |func| HirScalar::call(func, vec![range.clone()], ty.clone());
    let pairs = [
        [bound("range_first_time"), time.clone()],
        [time.clone(), bound("range_last_time")],
    ];
    let both = pairs.map(|pair| HirScalar::call("le", pair.into(), SqlType::Bool));
    Some(HirScalar::call("and", both.into(), SqlType::Bool))
}
