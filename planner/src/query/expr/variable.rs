//! Variables of PL/pgSQL blocks. They are parameters that have names.

use super::record;
use crate::hir::HirScalar;
use crate::query::QueryContext;
use crate::types::coerce::Typed;
use crate::types::fields::FieldNames;
use repr::{SqlError, SqlState, SqlType};

/// Resolves `name` or `name.field` as a variable. Inner blocks are searched first.
pub(super) fn variable(
    qcx: &QueryContext<'_>,
    name: &str,
    field: Option<&str>,
) -> Result<Option<Typed>, SqlError> {
    let params = qcx.params.borrow();
    let variables = params.variables();
    let Some(last) = variables.iter().rposition(|v| v.name == name) else {
        return Ok(None);
    };
    let value = |index: usize| {
        let ty = params.get(index).cloned().unwrap_or(SqlType::Unknown);
        Typed::new(HirScalar::Param(index, ty.clone()), ty)
    };
    if variables[last].field.is_none() {
        return Ok(field.is_none().then(|| value(last)));
    }
    // The fields of a record stand side by side.
    let others = variables[..last].iter().rposition(|v| v.name != name);
    let fields = others.map_or(0, |other| other + 1)..=last;
    if let Some(field) = field {
        let mut fields = fields.rev();
        let found = fields.find(|index| variables[*index].field.as_deref() == Some(field));
        return match found {
            Some(index) => Ok(Some(value(index))),
            None => {
                let message = format!("record \"{name}\" has no field \"{field}\"");
                Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
            }
        };
    }
    let names = variables[fields.clone()].iter().map(|v| v.field.clone());
    let names = names.map(|name| (name.unwrap_or_default(), FieldNames::default()));
    let names = FieldNames::new(names);
    Ok(Some(record(fields.map(value).collect())?.named(names)))
}

/// 42702 if the name of a column is also that of a variable.
pub(super) fn check_no_variable(
    qcx: &QueryContext<'_>,
    name: &str,
    field: Option<&str>,
) -> Result<(), SqlError> {
    let params = qcx.params.borrow();
    let mut variables = params.variables().iter();
    let is_same =
        |v: &crate::Variable| v.name == name && (field.is_none() || v.field.as_deref() == field);
    if !variables.any(is_same) {
        return Ok(());
    }
    let name = field.map_or(name.to_owned(), |field| format!("{name}.{field}"));
    let message = format!("column reference \"{name}\" is ambiguous");
    Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, message)
        .with_detail("It could refer to either a PL/pgSQL variable or a table column."))
}
