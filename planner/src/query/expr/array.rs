//! Subscripts and slices of arrays: read, and assigned to.

use crate::hir::HirScalar;
use crate::query::expr::plan_expr;
use crate::query::{Ctx, QueryContext};
use crate::types::cast::{self, CastContext};
use crate::types::coerce::{CoerceError, Typed};
use repr::{Datum, SqlError, SqlState, SqlType};
use syntax::ast::position;
use syntax::ast::sql::{AccessExpr, Expr, Spanned, Subscript};

/// One subscript: an index or a slice.
pub(super) enum Part {
    At(HirScalar),
    /// `[from:to]`; an omitted bound is the smallest or largest integer.
    Slice(HirScalar, HirScalar),
}

pub(super) fn array_part(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    subscript: &Subscript,
) -> Result<Part, SqlError> {
    let bound = |bound: Option<&Expr>, otherwise: i32| match bound {
        None => Ok(integer(otherwise)),
        Some(expr) => integer_subscript(qcx, ctx, expr),
    };
    match subscript {
        Subscript::Index { index } => Ok(Part::At(integer_subscript(qcx, ctx, index)?)),
        Subscript::Slice {
            lower_bound,
            upper_bound,
            stride: None,
        } => Ok(Part::Slice(
            bound(lower_bound.as_ref(), i32::MIN)?,
            bound(upper_bound.as_ref(), i32::MAX)?,
        )),
        Subscript::Slice {
            stride: Some(stride),
            ..
        } => Err(SqlError::syntax(Some(":")).at(position(stride.span()))),
    }
}

fn integer_subscript(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
) -> Result<HirScalar, SqlError> {
    let index = plan_expr(qcx, ctx, expr)?;
    let at = index.position;
    let index = qcx
        .coercer()
        .try_coerce(index, &SqlType::Int32, CastContext::Assignment);
    index.map_err(|e| match e {
        CoerceError::NoCast { .. } => SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            "array subscript must have type integer",
        )
        .at(at),
        CoerceError::Other(error) => error,
    })
}

/// The value of an array column after `SET column[steps] = new`.
pub(super) fn assign_array_part(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    column: Typed,
    name: &str,
    steps: &[AccessExpr],
    new: Typed,
) -> Result<HirScalar, SqlError> {
    let mut parts = vec![];
    for step in steps {
        let AccessExpr::Subscript(subscript) = step else {
            let message = format!(
                "cannot assign to a field of column \"{name}\" because its type {} is not a composite type",
                column.ty.base_name()
            );
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(column.position));
        };
        parts.push(array_part(qcx, ctx, subscript)?);
    }
    let element = column.ty.element().unwrap_or(SqlType::Text);
    let (func, ty) = if parts.iter().any(|part| matches!(part, Part::Slice(..))) {
        ("array_assign_slice", column.ty.clone())
    } else {
        ("array_assign", element)
    };
    let new = qcx
        .coercer()
        .try_coerce(new, &ty, CastContext::Assignment)
        .map_err(|e| wrong_part(e, name, &ty))?;
    let mut args = vec![column.expr, new];
    args.extend(arguments(parts));
    cast::call(func, args, column.ty)
}

/// A value of the wrong type for a part of an array or of a jsonb value.
pub(super) fn wrong_part(error: CoerceError, name: &str, ty: &SqlType) -> SqlError {
    let ty = ty.base_name();
    error.of_assignment(|from| {
        format!(
            "subscripted assignment to \"{name}\" requires type {ty} but expression is of type {from}"
        )
    })
}

fn integer(value: i32) -> HirScalar {
    HirScalar::literal(Datum::Int32(value), SqlType::Int32)
}

/// With a slice among them, a subscript alone is the end of one that begins at 1.
fn arguments(parts: Vec<Part>) -> Vec<HirScalar> {
    let slices = parts.iter().any(|part| matches!(part, Part::Slice(..)));
    let mut args = vec![];
    for part in parts {
        match part {
            Part::At(index) if slices => args.extend([integer(1), index]),
            Part::At(index) => args.push(index),
            Part::Slice(from, to) => args.extend([from, to]),
        }
    }
    args
}

/// An element or a slice of an array, or the whole value if there are no subscripts.
pub(super) fn subscripted(value: Typed, parts: Vec<Part>) -> Result<Typed, SqlError> {
    let slices = parts.iter().any(|part| matches!(part, Part::Slice(..)));
    if parts.is_empty() {
        return Ok(value);
    }
    let mut args = vec![value.expr];
    // A name is an array of its bytes, from 0 on.
    if value.ty == SqlType::Name && parts.len() == 1 && !slices {
        args.extend(arguments(parts));
        let byte = cast::call("name_get", args, SqlType::PgChar)?;
        return Ok(Typed::new(byte, SqlType::PgChar).at(value.position));
    }
    let Some(element) = value.ty.element() else {
        let message = format!(
            "cannot subscript type {} because it does not support subscripting",
            value.ty.base_name()
        );
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(value.position));
    };
    args.extend(arguments(parts));
    let (func, ty) = if slices {
        ("array_slices", value.ty)
    } else {
        ("array_get", element)
    };
    Ok(Typed::new(cast::call(func, args, ty.clone())?, ty)
        .named(value.names)
        .at(value.position))
}
