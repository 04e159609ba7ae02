//! The conversions of PL/pgSQL's assignments. They refuse less than those of SQL: a value without an
//! assignment cast goes through its text, and rows are matched by position.

use super::ValueType;
use crate::hir::HirScalar;
use crate::query::QueryContext;
use crate::query::expr::domain::declared_value;
use crate::query::expr::operands::Operands;
use crate::query::function::catalog_fn::text_form;
use crate::query::inline::result::{fields, is_null, null_if};
use crate::types::DeclaredType;
use crate::types::cast::{self, CastContext, cast_context, is_string};
use crate::types::coerce::Typed;
use repr::{SqlError, SqlState, SqlType};

pub(crate) fn convert(
    qcx: &QueryContext<'_>,
    value: Typed,
    to: &ValueType,
) -> Result<HirScalar, SqlError> {
    let is_null_literal = value.expr.as_literal().is_some_and(|datum| datum.is_null());
    let converted = match (value.ty.fields(), to.ty.fields()) {
        _ if is_null_literal => HirScalar::null(to.ty.clone()),
        (Some(from), Some(wanted)) if from == wanted && !to.has_field_domains() => value.expr,
        (Some(_), Some(_)) => by_position(qcx, value, to)?,
        (None, Some(_)) if !value.is_unknown() && !is_string(&value.ty) => {
            let message = "cannot assign non-composite value to a row variable";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        (_, _) => scalar(qcx, value, &to.ty)?,
    };
    let (ty, domain) = (to.ty.clone(), to.domain);
    declared_value(qcx, converted, &DeclaredType { ty, domain })
}

fn scalar(qcx: &QueryContext<'_>, value: Typed, to: &SqlType) -> Result<HirScalar, SqlError> {
    let is_via_text = is_string(&value.ty) || is_string(to);
    let context = match cast_context(&value.ty, to) {
        _ if value.is_unknown() => CastContext::Assignment,
        Some(needed) if needed <= CastContext::Assignment => CastContext::Assignment,
        Some(needed) if !is_via_text => needed,
        Some(_) | None => {
            let mut read = cast::apply(text_form(qcx, value)?, &SqlType::Text, to)?;
            crate::func::configuration::add_names(qcx.session, &mut read);
            return cast::apply_typmod(read, &to.without_typmod(), to, CastContext::Assignment);
        }
    };
    qcx.coercer().coerce(value, to, context)
}

/// Further fields are dropped, and missing ones are NULL.
fn by_position(qcx: &QueryContext<'_>, row: Typed, to: &ValueType) -> Result<HirScalar, SqlError> {
    let mut operands = Operands::default();
    let is_written_out =
        matches!(&row.expr, HirScalar::Call { func, .. } if func.is(plan::KnownFunc::MakeRecord));
    // The conversion of a field may bind operands of its own, which would hide this one.
    let is_plain = |field: ValueType| field.domain.is_none() && field.ty.fields().is_none();
    let is_bound = !is_written_out && to.fields().all(is_plain);
    let row = if is_bound {
        operands.add_typed(row)
    } else {
        row
    };
    let mut given = fields(&row)?.into_iter();
    let converted = to.fields().map(|ty| {
        let missing = || ty.value(HirScalar::null(ty.ty.clone()));
        convert(qcx, given.next().unwrap_or_else(missing), &ty)
    });
    let converted = converted.collect::<Result<Vec<_>, SqlError>>()?;
    let record = cast::call("make_record", converted, to.ty.clone())?;
    if is_written_out {
        return Ok(record);
    }
    Ok(operands.around(null_if(is_null(row.expr), record, &to.ty), &to.ty))
}
