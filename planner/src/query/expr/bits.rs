//! Bit strings on the way from a text to a number, below feature level 2.
//!
//! Job queues and migrations name their advisory locks by hashes:
//! `('x' || substr(md5(name), 1, 16))::bit(64)::bigint`. Older nodes have no type `bit`, but
//! such an expression ends as a number. In between, the value is a text of zeros and ones.

use crate::hir::HirScalar;
use crate::query::expr::plan_expr;
use crate::query::{Ctx, QueryContext};
use crate::types::cast::{self, CastContext};
use crate::types::coerce::Typed;
use repr::{Datum, SqlError, SqlState, SqlType};
use syntax::ast::sql::{BinaryOperator, CastKind, DataType, Expr};
use syntax::error::unsupported_feature;

/// Numbers need 64.
const BITS_MAX: u64 = 4096;

/// Plans a cast of a bit string to a number; `None` if it is another cast.
pub(super) fn bits_as_number(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    to: &SqlType,
) -> Result<Option<Typed>, SqlError> {
    let func = match to {
        _ if qcx.session.catalog.level >= SqlType::Bit(None).level() => return Ok(None),
        SqlType::Int32 => "bits_to_int4",
        SqlType::Int64 => "bits_to_int8",
        _ => return Ok(None),
    };
    let Some(bits) = plan_bits(qcx, ctx, expr)? else {
        return Ok(None);
    };
    let number = cast::call(func, vec![bits], to.clone())?;
    Ok(Some(Typed::new(number, to.clone())))
}

fn plan_bits(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
) -> Result<Option<HirScalar>, SqlError> {
    match expr {
        Expr::Nested(inner) => plan_bits(qcx, ctx, inner),
        Expr::Cast {
            kind: CastKind::Cast | CastKind::DoubleColon,
            expr,
            data_type: DataType::Bit(length),
            ..
        } => {
            let length = length.unwrap_or(1);
            if length == 0 {
                let message = "length for type bit must be at least 1";
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            let Some(length) = i32::try_from(length).ok().filter(|_| length <= BITS_MAX) else {
                let what = format!("a bit string of more than {BITS_MAX} bits");
                return Err(unsupported_feature(what));
            };
            let text = match plan_bits(qcx, ctx, expr)? {
                Some(bits) => bits,
                None => {
                    let typed = qcx.coercer().concrete(plan_expr(qcx, ctx, expr)?)?;
                    if !matches!(
                        typed.ty.without_typmod(),
                        SqlType::Text | SqlType::Varchar(_)
                    ) {
                        let what = format!("a cast from {} to bit", typed.ty.pg_name());
                        return Err(unsupported_feature(what));
                    }
                    qcx.coercer()
                        .coerce(typed, &SqlType::Text, CastContext::Explicit)?
                }
            };
            let length = HirScalar::literal(Datum::Int32(length), SqlType::Int32);
            cast::call("bits_of_text", vec![text, length], SqlType::Text).map(Some)
        }
        Expr::BinaryOp { left, op, right } => {
            let func = match op {
                BinaryOperator::PGBitwiseShiftLeft => "bits_shifted_left",
                BinaryOperator::PGBitwiseShiftRight => "bits_shifted_right",
                _ => return Ok(None),
            };
            let Some(bits) = plan_bits(qcx, ctx, left)? else {
                return Ok(None);
            };
            let count = plan_expr(qcx, ctx, right)?;
            let count = qcx
                .coercer()
                .coerce(count, &SqlType::Int32, CastContext::Implicit)?;
            cast::call(func, vec![bits, count], SqlType::Text).map(Some)
        }
        _ => Ok(None),
    }
}
