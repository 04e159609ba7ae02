//! Rewrites conditions of a join as inequalities between one value of each side.
//!
//! ```text
//! a.day - b.day < 5               a.day < b.day + 5
//! (a.x, a.y) < (b.x, b.y)         record(a.x, a.y) < record(b.x, b.y), a.x and b.x are not NULL
//! ```
//!
//! The new sum cannot overflow: it has a wider type, or is an infinity. An infinite operand still fails.
//! Floats and numerics stay as they are, because of rounding and NaN, and so do integers whose
//! difference can overflow.

use super::with_conjuncts;
use crate::mir_mfp::MirMfp;
use crate::transform::saturating::{Sign, add_micros};
use crate::transform::scalars::{call, case, parts, to_numeric, unwidened};
use plan::ScalarExpr;
use planner::mir::expr;
use repr::time::Date;
use repr::{ColumnType, Datum, SqlType};

/// The block with its predicates as conjuncts in normal form. `types` are those of its input.
pub fn normalized(block: MirMfp, types: &[ColumnType]) -> MirMfp {
    let mut block = with_conjuncts(block);
    for predicate in std::mem::take(&mut block.predicates) {
        let normal = Some(&predicate).filter(|p| super::is_of_row(p, types.len()));
        let normal =
            normal.and_then(|p| without_difference(p, types).or_else(|| of_records(p, types)));
        expr::conjuncts(normal.unwrap_or(predicate), &mut block.predicates);
    }
    block
}

fn without_difference(predicate: &ScalarExpr, types: &[ColumnType]) -> Option<ScalarExpr> {
    let (op @ ("lt" | "le" | "gt" | "ge"), [difference, amount]) = parts(predicate)? else {
        return None;
    };
    let (name, [x, y]) = parts(difference)? else {
        return None;
    };
    let constant = amount
        .as_literal()
        .filter(|_| !x.support().is_empty() && !y.support().is_empty())?;
    let [x, y, amount] = [x, y, amount].map(ScalarExpr::clone);
    let int8 = |e| call("cast_int4_to_int8", vec![e], SqlType::Int64);
    let as_int8 = |x, y| {
        vec![
            int8(x),
            call(
                "int8pl",
                vec![int8(y), int8(amount.clone())],
                SqlType::Int64,
            ),
        ]
    };
    let operands = match (name, constant) {
        ("date_mi", _) => {
            let origin = || ScalarExpr::literal(Datum::Date(Date(0)), SqlType::Date);
            let number = |day| call("date_mi", vec![day, origin()], SqlType::Int32);
            as_int8(number(x), number(y))
        }
        ("int4mi" | "int8mi", _) if *unwidened(&x) != x && *unwidened(&y) != y => {
            let terms = vec![to_numeric(y, types)?, to_numeric(amount, types)?];
            vec![
                to_numeric(x, types)?,
                call("decimal_add", terms, SqlType::Numeric(None)),
            ]
        }
        // Intervals are compared with months of 30 days.
        ("timestamp_mi" | "timestamptz_mi", Datum::Interval(span)) => {
            let ty = y.typ(types).ty;
            let finite = |e: ScalarExpr| {
                let difference = call(name, vec![e.clone(), e.clone()], SqlType::Interval);
                case(
                    expr::is_not_null(difference),
                    e,
                    ScalarExpr::null(ty.clone()),
                )
            };
            vec![
                finite(x),
                add_micros(finite(y), &ty, Sign::Plus, span.justified_usecs())?,
            ]
        }
        _ => return None,
    };
    Some(call(op, operands, SqlType::Bool))
}

/// A comparison of rows is not true if it reaches a NULL. Records sort NULL last, which is right on
/// the lesser side. On the greater side, a flag before the field sorts it first.
fn of_records(predicate: &ScalarExpr, types: &[ColumnType]) -> Option<ScalarExpr> {
    let mut pairs = vec![];
    let op = compared_fields(predicate, &mut pairs)?;
    // Later fields would be evaluated for more rows.
    if pairs.len() < 2 || pairs[1..].iter().flatten().any(|e| expr::can_error(e)) {
        return None;
    }
    let mut fields = pairs[0].map(|first| vec![first.clone()]);
    for &[lesser, greater] in &pairs[1..] {
        if greater.nullable(types) {
            fields[0].push(ScalarExpr::bool(true));
            fields[1].push(expr::is_not_null(greater.clone()));
        }
        fields[0].push(lesser.clone());
        fields[1].push(greater.clone());
    }
    let records = fields.map(|fields| {
        let ty = fields
            .iter()
            .map(|field| field.typ(types).ty.without_typmod());
        let ty = SqlType::Record(ty.collect());
        call("make_record", fields, ty)
    });
    let mut conjuncts = vec![call(op, records.into(), SqlType::Bool)];
    for first in pairs[0].into_iter().filter(|e| e.nullable(types)) {
        if expr::can_error(first) {
            return None;
        }
        conjuncts.push(expr::is_not_null(first.clone()));
    }
    Some(expr::and(conjuncts))
}

/// Takes `a < b OR a = b AND rest` apart into pairs of a lesser and a greater field. Returns the
/// operator of the last pair.
fn compared_fields<'e>(
    e: &'e ScalarExpr,
    pairs: &mut Vec<[&'e ScalarExpr; 2]>,
) -> Option<&'static str> {
    let ("or", [x, y]) = parts(e)? else {
        let (op, pair) = ordered(e)?;
        pairs.push(pair);
        return Some(op);
    };
    let (strict, tie) = if ordered(x).is_some() { (x, y) } else { (y, x) };
    let (("lt", [a, b]), ("and", [x, y])) = (ordered(strict)?, parts(tie)?) else {
        return None;
    };
    let is_tie =
        |e| matches!(parts(e), Some(("eq", [l, r])) if [l, r] == [a, b] || [r, l] == [a, b]);
    let (_, rest) = [(x, y), (y, x)].into_iter().find(|(e, _)| is_tie(*e))?;
    pairs.push([a, b]);
    compared_fields(rest, pairs)
}

fn ordered(e: &ScalarExpr) -> Option<(&'static str, [&ScalarExpr; 2])> {
    match parts(e)? {
        ("lt", [a, b]) | ("gt", [b, a]) => Some(("lt", [a, b])),
        ("le", [a, b]) | ("ge", [b, a]) => Some(("le", [a, b])),
        _ => None,
    }
}
