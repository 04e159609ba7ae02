//! The collation, and the names of a record's fields, that an expression takes from its operands.

use crate::query::QueryContext;
use crate::types::coerce::Typed;
use crate::types::collation::{Collation, has_collation};
use crate::types::fields::FieldNames;
use repr::{SqlError, SqlType};

/// The contributions of the operands so far of the expression that is being planned.
#[derive(Default)]
pub(crate) struct OperandTraits {
    collations: Vec<Collation>,
    /// The field types and names of each operand that is a record, or an array of records.
    records: Vec<(Vec<SqlType>, FieldNames)>,
}

/// Plans an expression, completes it from its operands, and notes it as an operand of the one around it.
pub(super) fn as_operand(
    qcx: &QueryContext<'_>,
    plan: impl FnOnce() -> Result<Typed, SqlError>,
) -> Result<Typed, SqlError> {
    let (
        value,
        OperandTraits {
            collations,
            records,
        },
    ) = with_operands(qcx, plan);
    let mut value = value?;
    if has_collation(&value.ty) {
        if value.collation == Collation::Default {
            let merged = collations.iter().try_fold(Collation::Default, |all, one| {
                qcx.collations().merge(&all, one)
            });
            value.collation = merged.map_err(|error| error.at(value.position))?;
        }
        if value.ty == SqlType::Name {
            value.collation = qcx.collations().of_name(&value.collation);
        }
        qcx.inherited
            .borrow_mut()
            .collations
            .push(value.collation.clone());
    } else if let Some(fields) = record_fields(&value.ty) {
        let alike = records
            .into_iter()
            .filter(|(types, _)| types == fields)
            .map(|(_, names)| names);
        let of_operands = alike
            .reduce(|all, one| all.common(&one))
            .unwrap_or_default();
        if !value.names.are_known() {
            value.names = of_operands;
        } else {
            // A function such as `json_populate_record` has the names of its operand, but not their collations.
            let common = value.names.common(&of_operands);
            value.names = value
                .names
                .collated(common.fields().iter().map(|field| field.collation.clone()));
        }
        qcx.inherited
            .borrow_mut()
            .records
            .push((fields.to_vec(), value.names.clone()));
    }
    Ok(value)
}

/// Plans expressions that are no operands of the one around them.
pub(super) fn apart<T>(qcx: &QueryContext<'_>, plan: impl FnOnce() -> T) -> T {
    with_operands(qcx, plan).0
}

fn with_operands<T>(qcx: &QueryContext<'_>, plan: impl FnOnce() -> T) -> (T, OperandTraits) {
    let outer = qcx.inherited.take();
    (plan(), qcx.inherited.replace(outer))
}

fn record_fields(ty: &SqlType) -> Option<&[SqlType]> {
    match ty {
        SqlType::Array(element) => record_fields(element),
        other => other.fields(),
    }
}
