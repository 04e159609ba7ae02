//! The variables of the routine in which a text stands.

use super::record;
use crate::hir::HirScalar;
use crate::query::{Ctx, QueryContext};
use crate::routine::{ValueType, VariableAccess};
use crate::types::coerce::Typed;
use plan::routine::Variable;
use repr::{Datum, SqlError, SqlState, SqlType};
use syntax::ast::plpgsql::VariableConflict;

/// Resolves `[label.]name[.field]`. Inner blocks are searched first.
pub(crate) fn variable(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    names: &[String],
) -> Result<Option<Typed>, SqlError> {
    let params = qcx.params.borrow();
    let Some(scope) = &params.scope else {
        return Ok(None);
    };
    let variables = scope.variables.as_deref().unwrap_or_default();
    for (index, (binding, ty)) in variables.iter().enumerate().rev() {
        let fields = binding.fields_in(names);
        let Some(fields) = fields.filter(|of| of.is_empty() || ty.ty.fields().is_some()) else {
            continue;
        };
        let mut value = match scope.access {
            VariableAccess::Parameters => ty.value(HirScalar::Param(index, ty.ty.clone())),
            VariableAccess::Direct => read_variable(binding.variable, ty),
            VariableAccess::OuterRow => ty.value(HirScalar::column(index).shifted(ctx.levels())),
        };
        for field in fields {
            let (at, _) = field_of(
                binding.name(),
                &ValueType::of_value(qcx.collations(), &value),
                field,
            )?;
            value = record::numbered(&value, at)?;
        }
        return Ok(Some(value));
    }
    Ok(None)
}

/// Resolves `$n`, unless the text has parameters of its own.
pub(super) fn numbered(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    name: &str,
) -> Result<Option<Typed>, SqlError> {
    if (qcx.params.borrow().scope.as_ref()).is_none_or(|scope| scope.variables.is_none()) {
        return Ok(None);
    }
    let missing = || {
        let message = format!("there is no parameter {name}");
        SqlError::new(SqlState::UNDEFINED_PARAMETER, message)
    };
    variable(qcx, ctx, &[name.to_owned()])?
        .ok_or_else(missing)
        .map(Some)
}

/// For names that mean a column: the variable that they mean instead, if there is one.
///
/// # Errors
/// 42702 if they may mean both.
pub(super) fn instead_of_column(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    names: &[String],
) -> Result<Option<Typed>, SqlError> {
    let conflict = qcx
        .params
        .borrow()
        .scope
        .as_ref()
        .map(|scope| scope.conflict);
    let found = match conflict {
        None | Some(VariableConflict::UseColumn) => None,
        Some(_) => variable(qcx, ctx, names).ok().flatten(),
    };
    if found.is_none() || conflict == Some(VariableConflict::UseVariable) {
        return Ok(found);
    }
    let message = format!("column reference \"{}\" is ambiguous", names.join("."));
    Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, message)
        .with_detail("It could refer to either a PL/pgSQL variable or a table column."))
}

/// The value of a variable, for an expression that the interpreter of routines evaluates.
pub(crate) fn read_variable(variable: Variable, ty: &ValueType) -> Typed {
    let number = HirScalar::literal(Datum::Oid(variable), SqlType::Oid);
    ty.value(HirScalar::call("variable", vec![number], ty.ty.clone()))
}

/// The position and the type of a field of the variable with this name and type.
pub(crate) fn field_of(
    variable: &str,
    ty: &ValueType,
    field: &str,
) -> Result<(usize, ValueType), SqlError> {
    if ty.is_unassigned() {
        let message = format!("record \"{variable}\" is not assigned yet");
        return Err(
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail("The tuple structure of a not-yet-assigned record is indeterminate."),
        );
    }
    ty.field_named(field).ok_or_else(|| match ty.ty.fields() {
        Some(_) => {
            let message = format!("record \"{variable}\" has no field \"{field}\"");
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        }
        None => {
            let message = format!("\"{variable}.{field}\" is not a known variable");
            SqlError::new(SqlState::SYNTAX_ERROR, message)
        }
    })
}
