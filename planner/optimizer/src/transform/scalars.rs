//! Expressions that several rewrites build or look for.

use plan::{Func, ScalarExpr};
use planner::mir::expr;
use repr::{ColumnType, Datum, FormatCtx, Numeric, SqlType};

/// A call of a function whose result, for these arguments, depends on no settings.
pub fn call(name: &str, args: Vec<ScalarExpr>, ty: SqlType) -> ScalarExpr {
    ScalarExpr::call(Func::get(name).bound_to(&FormatCtx::default()), args, ty)
}

/// A call that returns a numeric.
pub fn numeric_call(name: &str, args: Vec<ScalarExpr>) -> ScalarExpr {
    call(name, args, SqlType::Numeric(None))
}

pub fn numeric(value: Numeric) -> ScalarExpr {
    ScalarExpr::literal(Datum::Numeric(value), SqlType::Numeric(None))
}

pub fn int8(value: i64) -> ScalarExpr {
    ScalarExpr::literal(Datum::Int64(value), SqlType::Int64)
}

pub fn text(value: &str) -> ScalarExpr {
    ScalarExpr::literal(Datum::String(value), SqlType::Text)
}

pub fn case(cond: ScalarExpr, then: ScalarExpr, els: ScalarExpr) -> ScalarExpr {
    ScalarExpr::If {
        cond: Box::new(cond),
        then: Box::new(then),
        els: Box::new(els),
    }
}

/// The value, or NULL where it fails.
pub fn or_null(e: ScalarExpr, ty: SqlType) -> ScalarExpr {
    if expr::can_error(&e) {
        call("or_null", vec![e], ty)
    } else {
        e
    }
}

/// The error of the expression as a value, or NULL where it has none.
pub fn error_of(e: ScalarExpr) -> ScalarExpr {
    call("error_of", vec![e], SqlType::Bytea)
}

/// Raises `error`, a result of [`error_of`]. If that is NULL, it is the value.
pub fn unless_failed(error: ScalarExpr, value: ScalarExpr, ty: SqlType) -> ScalarExpr {
    call("unless_failed", vec![error, value], ty)
}

/// A join key that matches NULL with NULL: a record of NULL is not NULL.
pub fn null_safe(key: ScalarExpr, ty: &SqlType) -> ScalarExpr {
    let record = SqlType::Record(vec![ty.without_typmod()]);
    call("make_record", vec![key], record)
}

/// The value as a numeric, if it is one or an integer.
pub fn to_numeric(e: ScalarExpr, columns: &[ColumnType]) -> Option<ScalarExpr> {
    let ty = e.typ(columns).ty;
    cast_to_numeric(e, &ty)
}

/// As [`to_numeric`], for a value of a known type.
pub fn cast_to_numeric(e: ScalarExpr, ty: &SqlType) -> Option<ScalarExpr> {
    let cast = match ty {
        SqlType::Numeric(_) => return Some(e),
        SqlType::Int16 => "cast_int2_to_numeric",
        SqlType::Int32 => "cast_int4_to_numeric",
        SqlType::Int64 => "cast_int8_to_numeric",
        _ => return None,
    };
    Some(numeric_call(cast, vec![e]))
}

/// The expression without the casts around it that turn an integer into the same number.
pub fn unwidened(e: &ScalarExpr) -> &ScalarExpr {
    match parts(e) {
        Some((
            "cast_int2_to_int4"
            | "cast_int2_to_int8"
            | "cast_int4_to_int8"
            | "cast_int2_to_numeric"
            | "cast_int4_to_numeric"
            | "cast_int8_to_numeric",
            [inner],
        )) => unwidened(inner),
        _ => e,
    }
}

/// The value of a literal integer or finite numeric.
pub fn as_number(e: &ScalarExpr) -> Option<Numeric> {
    match e.as_literal()? {
        Datum::Int16(n) => Some(n.into()),
        Datum::Int32(n) => Some(n.into()),
        Datum::Int64(n) => Some(n.into()),
        Datum::Numeric(n) if n.is_finite() => Some(n),
        _ => None,
    }
}

/// The expression over the columns that follow `width` others.
pub fn shifted(e: &ScalarExpr, width: usize) -> ScalarExpr {
    let mut e = e.clone();
    e.permute(&|c| c + width);
    e
}

/// The position of `one`, which is appended if it is new.
pub fn place<T: PartialEq>(all: &mut Vec<T>, one: T) -> usize {
    let known = all.iter().position(|other| *other == one);
    known.unwrap_or_else(|| {
        all.push(one);
        all.len() - 1
    })
}

/// The function's name and the arguments, if this is a call.
pub fn parts(e: &ScalarExpr) -> Option<(&'static str, &[ScalarExpr])> {
    let ScalarExpr::Call { func, args, .. } = e else {
        return None;
    };
    Some((func.name(), args))
}
