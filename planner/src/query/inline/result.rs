//! From the columns of a body to the value that its function returns.

use super::overload::Call;
use crate::hir::HirScalar;
use crate::query::QueryContext;
use crate::query::expr::domain::declared_value;
use crate::query::expr::{self, record};
use crate::routine::ValueType;
use crate::signature::current_type;
use crate::types::DeclaredType;
use crate::types::cast::{CastContext, cast_context};
use crate::types::coerce::Typed;
use crate::types::collation::Collation;
use crate::types::fields::FieldNames;
use catalog::functions::TypeRef;
use repr::{Datum, SqlError, SqlType};
use syntax::parse::ddl::function::invalid;

/// A type of the signature, in a call where `anyelement` is `element`.
pub(super) fn concrete(qcx: &QueryContext<'_>, ty: &TypeRef, element: &SqlType) -> DeclaredType {
    ty.instance(element)
        .map_or_else(|| current_type(qcx.session.catalog, ty), DeclaredType::from)
}

/// The type of a relation's rows does not have the names of its fields.
pub(super) fn with_field_names(qcx: &QueryContext<'_>, value: Typed, ty: &TypeRef) -> Typed {
    let TypeRef::Row(id) = ty else { return value };
    value.named(ValueType::of_rows(qcx.session.catalog, *id).names)
}

/// The types of the columns that the body has to have; none if any will do.
pub(super) fn column_types(qcx: &QueryContext<'_>, call: &Call) -> Vec<DeclaredType> {
    let returns = concrete(qcx, &call.function.returns, &call.element);
    match (&call.function.returns, returns.ty.fields()) {
        (TypeRef::Record, _) => call
            .function
            .outputs()
            .map(|p| concrete(qcx, &p.ty, &call.element))
            .collect(),
        (_, Some(fields)) => fields.iter().map(|ty| ty.clone().into()).collect(),
        (_, None) if returns.ty == SqlType::Void => vec![],
        (_, None) => vec![returns],
    }
}

pub(super) fn value(
    qcx: &QueryContext<'_>,
    call: &Call,
    mut columns: Vec<Typed>,
) -> Result<Typed, SqlError> {
    let function = &call.function;
    let (returns, types) = (
        concrete(qcx, &function.returns, &call.element),
        column_types(qcx, call),
    );
    if returns.ty == SqlType::Void {
        // The columns are evaluated for their effects.
        let nothing = Box::new(HirScalar::literal(Datum::Null, SqlType::Void));
        let cond = Box::new(is_null(expr::record(columns)?.expr));
        return Ok(Typed::new(
            HirScalar::If {
                cond,
                then: nothing.clone(),
                els: nothing,
            },
            SqlType::Void,
        ));
    }
    if returns.ty.fields().is_none() {
        return Ok(cast_all(qcx, columns, &types)?.remove(0));
    }
    // One column may be the whole row.
    let is_whole = matches!(&columns[..], [only] if only.ty.fields().is_some()
        && !matches!(&types[..], [field] if field.ty.same_base(&only.ty)));
    let whole = is_whole.then(|| columns.remove(0));
    if let Some(whole) = &whole {
        columns = fields(whole)?;
    }
    if !types.is_empty() {
        columns = cast_all(qcx, columns, &types)?;
    }
    let mut row = expr::record(columns)?;
    if function.returns != TypeRef::Record {
        row = with_field_names(qcx, cast(qcx, row, &returns)?, &function.returns);
    } else if !types.is_empty() {
        let outputs = function.outputs().zip(row.names.fields()).zip(1..);
        row.names = FieldNames::new(outputs.map(|((p, field), n)| {
            let name = if p.name.is_empty() {
                format!("column{n}")
            } else {
                p.name.clone()
            };
            (name, field.names.clone())
        }))
        .collated(
            types
                .iter()
                .map(|ty| Collation::declared(qcx.session.catalog.collation_of_domain(ty.domain))),
        );
    }
    if let Some(whole) = whole {
        row.expr = null_if(is_null(whole.expr), row.expr, &row.ty);
    }
    Ok(row)
}

pub(crate) fn is_null(value: HirScalar) -> HirScalar {
    HirScalar::call("is_null", vec![value], SqlType::Bool)
}

pub(crate) fn null_if(condition: HirScalar, value: HirScalar, ty: &SqlType) -> HirScalar {
    HirScalar::If {
        cond: Box::new(condition),
        then: Box::new(HirScalar::null(ty.clone())),
        els: Box::new(value),
    }
}

pub(crate) fn fields(row: &Typed) -> Result<Vec<Typed>, SqlError> {
    (0..row.ty.fields().map_or(0, <[_]>::len))
        .map(|i| record::numbered(row, i))
        .collect()
}

pub(super) fn cast_all(
    qcx: &QueryContext<'_>,
    columns: Vec<Typed>,
    types: &[DeclaredType],
) -> Result<Vec<Typed>, SqlError> {
    let mismatch = |detail: String| invalid("return type mismatch in function").with_detail(detail);
    if columns.len() != types.len() {
        let amount = if columns.len() < types.len() {
            "few"
        } else {
            "many"
        };
        return Err(mismatch(format!(
            "Final statement returns too {amount} columns."
        )));
    }
    let each = columns.into_iter().zip(types).map(|(column, to)| {
        if cast_context(&column.ty, &to.ty).is_some_and(|needed| needed <= CastContext::Assignment)
        {
            return cast(qcx, column, to);
        }
        let (from, to) = (column.ty.base_name(), to.ty.base_name());
        Err(mismatch(format!(
            "Final statement returns {from} instead of {to}."
        )))
    });
    each.collect()
}

pub(super) fn cast(
    qcx: &QueryContext<'_>,
    value: Typed,
    to: &DeclaredType,
) -> Result<Typed, SqlError> {
    let names = value.names.clone();
    let expr = qcx
        .coercer()
        .coerce(value, &to.ty, CastContext::Assignment)?;
    Ok(Typed::new(declared_value(qcx, expr, to)?, to.ty.clone()).named(names))
}
