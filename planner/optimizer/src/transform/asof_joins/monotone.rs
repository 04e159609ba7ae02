//! Recognizes values that are sorted whenever their rows are.

use crate::transform::Zone;
use crate::transform::saturating::added_to;
use crate::transform::scalars::{as_number, call, parts, unwidened};
use plan::ScalarExpr;
use plan::mir::ColumnOrder;
use planner::mir::expr::is_not_null;
use repr::{ColumnType, Datum, SqlType};

const SHIFTS: [&str; 6] = [
    "timestamp_pl_interval",
    "timestamp_mi_interval",
    "timestamptz_pl_interval",
    "timestamptz_mi_interval",
    "date_pl_interval",
    "date_mi_interval",
];

/// Whether rows in this order have their values in the direction of its first term.
pub fn follows_order(
    value: &ScalarExpr,
    order: &[(ScalarExpr, ColumnOrder)],
    types: &[ColumnType],
    zone: Zone,
) -> bool {
    let (first, direction) = &order[0];
    if rises_with(value, first, zone) {
        return true;
    }
    let Some(("make_record", fields)) = parts(value) else {
        return false;
    };
    let fields = Vec::from_iter(fields.iter().filter(|field| field.as_literal().is_none()));
    let agrees = |(field, (sorted, term)): (&&ScalarExpr, &(ScalarExpr, ColumnOrder))| {
        unwidened(field) == unwidened(sorted)
            && term.desc == direction.desc
            && (term.nulls_last != term.desc || !field.nullable(types))
    };
    fields.len() <= order.len() && fields.iter().zip(order).all(agrees)
}

/// Whether `value` is `sorted`, or a function of it that never decreases and is NULL only for NULL.
pub fn rises_with(value: &ScalarExpr, sorted: &ScalarExpr, zone: Zone) -> bool {
    let value = unwidened(value);
    value == unwidened(sorted)
        || added_to(value)
            .or_else(|| rising_argument(value, zone))
            .is_some_and(|inner| rises_with(inner, sorted, zone))
}

fn rising_argument(e: &ScalarExpr, zone: Zone) -> Option<&ScalarExpr> {
    // A timestamp that fails if it is infinite: see `comparisons::normalized`.
    if let ScalarExpr::If { cond, then, els } = e
        && els.as_literal() == Some(Datum::Null)
    {
        let difference = |name| call(name, vec![(**then).clone(); 2], SqlType::Interval);
        return ["timestamp_mi", "timestamptz_mi"]
            .into_iter()
            .any(|name| **cond == is_not_null(difference(name)))
            .then_some(then);
    }
    let ScalarExpr::Call { func, args, .. } = e else {
        return None;
    };
    let is_number = |e| as_number(unwidened(e)).is_some();
    let is_utc = zone.is_utc_for(*func);
    match (func.name(), args.as_slice()) {
        ("date_among_timestamps" | "date_among_instants" | "cast_timestamp_to_date", [x]) => {
            Some(x)
        }
        ("cast_int2_to_float8" | "cast_int4_to_float8" | "cast_int8_to_float8", [x]) => Some(x),
        ("cast_timestamp_to_timestamptz" | "cast_timestamptz_to_date", [x]) if is_utc => Some(x),
        ("int2pl" | "int4pl" | "int8pl" | "decimal_add", [n, x] | [x, n]) if is_number(n) => {
            Some(x)
        }
        ("int2mi" | "int4mi" | "int8mi" | "decimal_sub" | "date_pli" | "date_mii", [x, n])
            if is_number(n) =>
        {
            Some(x)
        }
        ("date_mi", [x, day]) if matches!(day.as_literal()?, Datum::Date(_)) => Some(x),
        ("timestamp_trunc" | "timestamptz_trunc", [unit, x])
            if is_utc && !unit.as_literal()?.is_null() =>
        {
            Some(x)
        }
        // Months differ in length, and so do days outside of UTC.
        (name, [x, span]) if SHIFTS.contains(&name) => {
            let Datum::Interval(span) = span.as_literal()? else {
                return None;
            };
            (span.months == 0 && (span.days == 0 || is_utc)).then_some(x)
        }
        _ => None,
    }
}
