//! Values that are cast to a domain.

use super::operands::{Operands, binds_operands};
use crate::hir::HirScalar;
use crate::query::QueryContext;
use crate::statement::ddl::types::domain::{Condition, conditions, field_conditions};
use crate::types::DeclaredType;
use repr::{GlobalId, SqlError, SqlType};

/// A value of the domain's base type, or the error that it does not belong to the domain.
fn domain_value(
    qcx: &QueryContext<'_>,
    value: HirScalar,
    ty: &SqlType,
    domain: GlobalId,
) -> Result<HirScalar, SqlError> {
    value_with(qcx, value, ty, &conditions(qcx.session.catalog, domain)?)
}

/// A value that has been cast to a type, if it belongs to the domains in it.
pub(crate) fn declared_value(
    qcx: &QueryContext<'_>,
    value: HirScalar,
    to: &DeclaredType,
) -> Result<HirScalar, SqlError> {
    match to.domain {
        Some(domain) => domain_value(qcx, value, &to.ty, domain),
        None => {
            let conditions = field_conditions(qcx.session.catalog, &to.ty)?;
            value_with(qcx, value, &to.ty, &conditions)
        }
    }
}

/// The value, or the error of the first condition that it breaks.
pub(crate) fn value_with(
    qcx: &QueryContext<'_>,
    value: HirScalar,
    ty: &SqlType,
    conditions: &[Condition],
) -> Result<HirScalar, SqlError> {
    if conditions.is_empty() {
        return Ok(value);
    }
    let is_literal = matches!(value, HirScalar::Literal(..));
    let mut operands = Operands::default();
    let value = if conditions.iter().any(|c| binds_operands(&c.expr)) {
        value
    } else {
        operands.add(value, ty)
    };
    let mut checked = value.clone();
    for condition in conditions.iter().rev() {
        checked = condition.guard(&value, checked, ty);
    }
    if is_literal {
        qcx.coercer().fold(checked)
    } else {
        Ok(operands.around(checked, ty))
    }
}
