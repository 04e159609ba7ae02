//! Fields of composite columns as targets: `UPDATE t SET place.zip = ...`,
//! `INSERT INTO t (place.zip)`.

use super::{Target, is_default};
use crate::hir::HirScalar;
use crate::query::{QueryContext, numbered_field, scalar_for};
use crate::scope::Scope;
use crate::types::cast::{self, CastContext};
use crate::types::coerce::{CoerceError, Typed};
use repr::{CompositeType, SqlError, SqlState, SqlType};
use std::sync::Arc;
use syntax::ast::sql::{
    Expr, Ident, Insert, ObjectName, ObjectNamePart, SetExpr, Spanned, Value, ValueWithSpan,
};
use syntax::ast::{Span, position};
use syntax::error::unsupported_feature;
use syntax::parse::fold;

/// The column and the fields in it that a name of several parts means; none if it does not begin
/// with a column.
pub(super) fn field_target<'s>(
    target: &Target<'_>,
    name: &'s ObjectName,
) -> Option<(usize, Vec<&'s Ident>)> {
    let ident = |part: &'s ObjectNamePart| match part {
        ObjectNamePart::Identifier(ident) => Some(ident),
        _ => None,
    };
    let idents: Option<Vec<&Ident>> = name.0.iter().map(ident).collect();
    let mut idents = idents.filter(|idents| idents.len() > 1)?;
    let column = target.desc.position(&fold(idents.remove(0)))?;
    Some((column, idents))
}

/// Refuses an assignment to a field of an element, if the elements of the type have fields.
pub(super) fn refuse_field_of_element(ty: &SqlType, field: Span) -> Result<(), SqlError> {
    if !matches!(ty.element(), Some(SqlType::Composite(_))) {
        return Ok(());
    }
    let error = unsupported_feature("an assignment to a field of an array's element");
    Err(error
        .with_hint("Assign a whole element.")
        .at(position(field)))
}

/// The place of a field in a type, for an assignment to it.
fn field_of<'t>(
    ty: &'t SqlType,
    field: &Ident,
    column: &str,
) -> Result<(&'t Arc<CompositeType>, usize), SqlError> {
    let name = fold(field);
    let refusal = |sqlstate, reason: String| {
        let message = format!("cannot assign to field \"{name}\" of column \"{column}\" {reason}");
        SqlError::new(sqlstate, message).at(position(field.span))
    };
    refuse_field_of_element(ty, field.span)?;
    let own = ty.base_name();
    let SqlType::Composite(composite) = ty else {
        let reason = format!("because its type {own} is not a composite type");
        return Err(refusal(SqlState::DATATYPE_MISMATCH, reason));
    };
    let place = composite.position(&name).ok_or_else(|| {
        let reason = format!("because there is no such column in data type {own}");
        refusal(SqlState::UNDEFINED_COLUMN, reason)
    })?;
    Ok((composite, place))
}

fn no_default(value: &Expr) -> Result<(), SqlError> {
    if is_default(value) {
        let message = "cannot set a subfield to DEFAULT";
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(position(value.span())))
    } else {
        Ok(())
    }
}

/// A value with another one in one of its fields.
pub(super) fn with_field(
    planner: &QueryContext<'_>,
    before: Typed,
    column: &str,
    fields: &[&Ident],
    new: &Expr,
    scope: &Scope,
) -> Result<HirScalar, SqlError> {
    let Some((field, inner)) = fields.split_first() else {
        return Ok(before.expr);
    };
    let (composite, place) = field_of(&before.ty, field, column)?;
    let mut all = vec![];
    for i in 0..composite.types.len() {
        let own = numbered_field(&before, i)?;
        all.push(match (i == place, inner.is_empty()) {
            (false, _) => own.expr,
            (true, false) => with_field(planner, own, &fold(field), inner, new, scope)?,
            (true, true) => {
                no_default(new)?;
                let typed = scalar_for(planner, new, scope, "UPDATE", &own.ty)?;
                let coercer = planner.coercer();
                let value = coercer.try_coerce(typed, &own.ty, CastContext::Assignment);
                value.map_err(|e| wrong_type(e, &fold(field), &own.ty))?
            }
        });
    }
    cast::call("make_record", all, before.ty.clone())
}

fn wrong_type(error: CoerceError, field: &str, ty: &SqlType) -> SqlError {
    let ty = ty.base_name();
    error.of_assignment(|from| {
        format!("subfield \"{field}\" is of type {ty} but expression is of type {from}")
    })
}

/// The fields that an INSERT gives for a column: each with its value or with its own fields.
enum FieldValue {
    Value(Box<Expr>),
    Fields(Vec<Option<FieldValue>>),
}

impl FieldValue {
    fn put(
        slot: &mut Option<FieldValue>,
        ty: &SqlType,
        column: &str,
        fields: &[&Ident],
        value: &Expr,
    ) -> Result<(), SqlError> {
        let Some((field, inner)) = fields.split_first() else {
            *slot = Some(FieldValue::Value(Box::new(value.clone())));
            return Ok(());
        };
        let (composite, place) = field_of(ty, field, column)?;
        if !matches!(slot, Some(FieldValue::Fields(_))) {
            let none = composite.types.iter().map(|_| None);
            *slot = Some(FieldValue::Fields(none.collect()));
        }
        let Some(FieldValue::Fields(all)) = slot else {
            return Err(SqlError::too_complex());
        };
        let ty = &composite.types[place];
        FieldValue::put(&mut all[place], ty, &fold(field), inner, value)
    }

    /// The value as a row that is written out.
    fn into_expr(given: Option<FieldValue>) -> Expr {
        match given {
            None => Expr::Value(ValueWithSpan {
                value: Value::Null,
                span: Span::empty(),
            }),
            Some(FieldValue::Value(value)) => *value,
            Some(FieldValue::Fields(all)) => {
                Expr::Tuple(all.into_iter().map(FieldValue::into_expr).collect())
            }
        }
    }
}

/// The same INSERT with whole columns, if it names fields of some.
pub(super) fn with_whole_columns(
    target: &Target<'_>,
    insert: &Insert,
) -> Result<Option<Insert>, SqlError> {
    let named: Vec<_> = insert
        .columns
        .iter()
        .map(|name| field_target(target, name))
        .collect();
    let Some(first) = named.iter().position(Option::is_some) else {
        return Ok(None);
    };
    let rows = insert.source.as_deref().map(|query| query.body.as_ref());
    let Some(SetExpr::Values(values)) = rows else {
        let what = "INSERT of a query into fields of a column";
        return Err(unsupported_feature(what)
            .with_hint("Give the whole column a value, as in SELECT ROW(...)::type."));
    };
    // Each column stands where its first field is named.
    let mut columns: Vec<(ObjectName, Option<usize>)> = vec![];
    let mut places = vec![];
    for (name, field) in insert.columns.iter().zip(&named) {
        let column = field.as_ref().map(|(column, _)| *column);
        let known = columns
            .iter()
            .position(|(_, c)| column.is_some() && *c == column);
        places.push(known.unwrap_or(columns.len()));
        if known.is_none() {
            let own = name
                .0
                .iter()
                .take(if field.is_some() { 1 } else { name.0.len() });
            columns.push((ObjectName(own.cloned().collect()), column));
        }
    }
    let mut whole = insert.clone();
    let mut rows = values.clone();
    for row in &mut rows.rows {
        let given = &row.content;
        if given.len() != named.len() {
            let message = if given.len() > named.len() {
                "INSERT has more expressions than target columns"
            } else {
                "INSERT has more target columns than expressions"
            };
            let at = position(insert.columns[first].span());
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
        }
        let mut slots: Vec<Option<FieldValue>> = columns.iter().map(|_| None).collect();
        for ((value, field), place) in given.iter().zip(&named).zip(&places) {
            match field {
                None => slots[*place] = Some(FieldValue::Value(Box::new(value.clone()))),
                Some((column, fields)) => {
                    no_default(value)?;
                    let (name, ty) = (&target.desc.names[*column], &target.desc.types[*column]);
                    FieldValue::put(&mut slots[*place], &ty.ty, name, fields, value)?;
                }
            }
        }
        let content = slots.into_iter().map(FieldValue::into_expr).collect();
        row.content = content;
    }
    whole.columns = columns.into_iter().map(|(name, _)| name).collect();
    if let Some(source) = &mut whole.source {
        *source.body = SetExpr::Values(rows);
    }
    Ok(Some(whole))
}
