//! Fields of records: `(row).field`, `(row).*`.

use super::special::row_fields;
use crate::hir::HirScalar;
use crate::query::Env;
use crate::query::expr::plan_expr;
use crate::query::{Ctx, QueryContext};
use crate::scope::Scope;
use crate::types::cast::{self, CastContext};
use crate::types::coerce::Typed;
use plan::KnownFunc;
use repr::{Datum, SqlError, SqlState, SqlType};
use std::borrow::Cow;
use syntax::ast::position;
use syntax::ast::sql::{AccessExpr, Expr, Ident, Spanned};
use syntax::parse::fold;

/// A field by its name. `root` is what the value is written as.
pub(super) fn field(value: Typed, field: &Ident, root: &Expr) -> Result<Typed, SqlError> {
    let name = fold(field);
    let Some(types) = value.ty.fields() else {
        let message = format!(
            "column notation .{name} applied to type {}, which is not a composite type",
            value.ty.base_name()
        );
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(value.position));
    };
    let mut names = value.names.fields().iter();
    match names.position(|field| field.name == name) {
        Some(i) if i < types.len() => numbered(&value, i),
        Some(_) | None => {
            let is_column = matches!(value.expr, HirScalar::Column(_));
            let message = match root {
                _ if matches!(value.ty, SqlType::Composite(_)) => {
                    let ty = value.ty.base_name();
                    format!("column \"{name}\" not found in data type {ty}")
                }
                Expr::Nested(inner) if !is_column && matches!(**inner, Expr::Identifier(_)) => {
                    format!("column {inner}.{name} does not exist")
                }
                _ => format!("could not identify column \"{name}\" in record data type"),
            };
            Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(value.position))
        }
    }
}

/// Field `i`, from 0 on, of a record that has it.
pub fn numbered(value: &Typed, i: usize) -> Result<Typed, SqlError> {
    let Some(types) = value.ty.fields() else {
        return Err(SqlError::new(
            SqlState::INTERNAL_ERROR,
            "a value that is no record has no fields",
        ));
    };
    let ty = types[i].clone();
    let expr = match &value.expr {
        HirScalar::Call { func, args, .. } if func.is(KnownFunc::MakeRecord) => args[i].clone(),
        record => {
            let index = i32::try_from(i).map_err(|_| SqlError::too_complex())?;
            let index = HirScalar::literal(Datum::Int32(index), SqlType::Int32);
            cast::call("record_get", vec![record.clone(), index], ty.clone())?
        }
    };
    let own = value.names.fields().get(i);
    let names = own.map(|field| field.names.clone()).unwrap_or_default();
    Ok(Typed::new(expr, ty)
        .named(names)
        .collated(own.map_or_default(|field| field.collation.clone()))
        .at(value.position))
}

/// The expression before a trailing `.*`, if there is one.
pub(crate) fn before_star(expr: &Expr) -> Option<Expr> {
    let expr = super::unnested(expr);
    if let Expr::QualifiedWildcard(..) = expr {
        return Some(expr.clone());
    }
    let Expr::CompoundFieldAccess { root, access_chain } = expr else {
        return None;
    };
    let (last, before) = access_chain.split_last()?;
    if !matches!(last, AccessExpr::Dot(Expr::Wildcard(_))) {
        return None;
    }
    Some(if before.is_empty() {
        (**root).clone()
    } else {
        Expr::CompoundFieldAccess {
            root: root.clone(),
            access_chain: before.to_vec(),
        }
    })
}

/// An expression in a place that wants a type. The fields of a row that is written out take their
/// types from it, as a literal does.
pub(crate) fn wanted(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    to: &SqlType,
    context: CastContext,
) -> Result<Typed, SqlError> {
    let written =
        row_fields(expr).filter(|fields| !fields.iter().any(|f| before_star(f).is_some()));
    let (SqlType::Composite(composite), Some(written)) = (to, written) else {
        return plan_expr(qcx, ctx, expr);
    };
    let mut fields = vec![];
    for (i, field) in written.into_iter().enumerate() {
        fields.push(match composite.types.get(i) {
            Some(ty) => wanted(qcx, ctx, field, ty, context)?,
            None => plan_expr(qcx, ctx, field)?,
        });
    }
    let at = position(expr.span());
    let row = qcx.coercer().composite(fields, composite, context, at)?;
    Ok(Typed::new(row, to.clone()).at(at))
}

/// The items of a row or of VALUES, where `t.*` and `(record).*` stand for several.
pub(crate) fn expanded(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    items: &[Expr],
) -> Result<Vec<Typed>, SqlError> {
    let mut values = Vec::with_capacity(items.len());
    for item in items {
        match all_fields(qcx, ctx, item)? {
            Some(fields) => values.extend(fields.into_iter().map(|(_, field)| field)),
            None => values.push(plan_expr(qcx, ctx, item)?),
        }
    }
    Ok(values)
}

/// The items of a row of VALUES, with one for each field in the place of `(record).*`.
pub(crate) fn expand_stars<'e>(
    qcx: &QueryContext<'_>,
    items: &'e [Expr],
) -> Result<Cow<'e, [Expr]>, SqlError> {
    if items.iter().all(|item| before_star(item).is_none()) {
        return Ok(Cow::Borrowed(items));
    }
    let (scope, mut expanded) = (Scope::default(), vec![]);
    let ctx = Ctx::new(&scope, Env::root(), "VALUES");
    for item in items {
        let Some((record, fields)) = before_star(item).zip(all_fields(qcx, &ctx, item)?) else {
            expanded.push(item.clone());
            continue;
        };
        expanded.extend(
            fields
                .into_iter()
                .map(|(name, _)| Expr::CompoundFieldAccess {
                    root: Box::new(Expr::Nested(Box::new(record.clone()))),
                    access_chain: vec![AccessExpr::Dot(Expr::Identifier(Ident::with_quote(
                        '"', name,
                    )))],
                }),
        );
    }
    Ok(Cow::Owned(expanded))
}

/// The fields that an item `(record).*` of a select list stands for, with their names; none if it
/// is no such item.
pub(crate) fn all_fields(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    item: &Expr,
) -> Result<Option<Vec<(String, Typed)>>, SqlError> {
    let Some(record) = before_star(item) else {
        return Ok(None);
    };
    let value = plan_expr(qcx, ctx, &record)?;
    let Some(types) = value.ty.fields() else {
        let message = format!("type {} is not composite", value.ty.base_name());
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(value.position));
    };
    if !value.names.are_known() {
        let message = "record type has not been registered";
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(value.position));
    }
    let fields = value.names.fields().iter().take(types.len()).enumerate();
    if let Some(mentions) = &qcx.mentions
        && !matches!(value.ty, SqlType::Composite(_))
    {
        let names = fields.clone().map(|(_, field)| field.name.clone());
        mentions.borrow_mut().expanded_names.extend(names);
    }
    let fields = fields.map(|(i, field)| Ok((field.name.clone(), numbered(&value, i)?)));
    fields.collect::<Result<_, _>>().map(Some)
}
