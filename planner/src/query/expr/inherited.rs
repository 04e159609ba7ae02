//! The collation, and the names of a record's fields, that an expression takes from its operands.

use crate::query::QueryContext;
use crate::types::coerce::Typed;
use crate::types::collation::{Collation, has_collation};
use crate::types::fields::FieldNames;
use repr::{SqlError, SqlType};

/// The contributions of the operands so far of the expression that is being planned.
#[derive(Default)]
pub(crate) struct Inherited {
    collations: Vec<Collation>,
    /// The field types and names of the first operand that is a record, or an array of records.
    record: Option<(Vec<SqlType>, FieldNames)>,
}

/// Plans an expression, completes it from its operands, and notes it as an operand of the one around it.
pub(super) fn as_operand(
    qcx: &QueryContext<'_>,
    plan: impl FnOnce() -> Result<Typed, SqlError>,
) -> Result<Typed, SqlError> {
    let (value, Inherited { collations, record }) = with_operands(qcx, plan);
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
        if let Some((_, names)) =
            record.filter(|(types, _)| types == fields && !value.names.are_known())
        {
            value.names = names;
        }
        if value.names.are_known() {
            qcx.inherited
                .borrow_mut()
                .record
                .get_or_insert_with(|| (fields.to_vec(), value.names.clone()));
        }
    }
    Ok(value)
}

/// Plans expressions that are no operands of the one around them.
pub(super) fn apart<T>(qcx: &QueryContext<'_>, plan: impl FnOnce() -> T) -> T {
    with_operands(qcx, plan).0
}

fn with_operands<T>(qcx: &QueryContext<'_>, plan: impl FnOnce() -> T) -> (T, Inherited) {
    let outer = qcx.inherited.take();
    (plan(), qcx.inherited.replace(outer))
}

fn record_fields(ty: &SqlType) -> Option<&[SqlType]> {
    match ty {
        SqlType::Array(element) => record_fields(element),
        SqlType::Record(fields) => Some(fields),
        _ => None,
    }
}
