//! Values that are cast to a domain.

use super::operands::{Operands, binds_operands};
use crate::hir::HirScalar;
use crate::query::QueryPlanner;
use crate::statement::ddl::types::domain::{Condition, conditions, field_conditions};
use crate::types::Declared;
use repr::{GlobalId, SqlError, SqlType};

impl QueryPlanner<'_> {
    /// A value of the domain's base type, or the error that it does not belong to the domain.
    fn domain_value(
        &self,
        value: HirScalar,
        ty: &SqlType,
        domain: GlobalId,
    ) -> Result<HirScalar, SqlError> {
        self.value_with(value, ty, &conditions(self.session.catalog, domain)?)
    }

    /// A value that has been cast to a type, if it belongs to the domains in it.
    pub(crate) fn declared_value(
        &self,
        value: HirScalar,
        to: &Declared,
    ) -> Result<HirScalar, SqlError> {
        match to.domain {
            Some(domain) => self.domain_value(value, &to.ty, domain),
            None => {
                let conditions = field_conditions(self.session.catalog, &to.ty)?;
                self.value_with(value, &to.ty, &conditions)
            }
        }
    }

    /// The value, or the error of the first condition that it breaks.
    pub(crate) fn value_with(
        &self,
        value: HirScalar,
        ty: &SqlType,
        conditions: &[Condition],
    ) -> Result<HirScalar, SqlError> {
        if conditions.is_empty() {
            return Ok(value);
        }
        let is_literal = matches!(value, HirScalar::Literal(..));
        let mut operands = Operands::default();
        let value = match conditions.iter().any(|c| binds_operands(&c.expr)) {
            true => value,
            false => operands.add(value, ty),
        };
        let mut checked = value.clone();
        for condition in conditions.iter().rev() {
            checked = condition.guard(&value, checked, ty);
        }
        match is_literal {
            true => self.coercer().fold(checked),
            false => Ok(operands.around(checked, ty)),
        }
    }
}
