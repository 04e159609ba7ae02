//! Expressions.

mod array;
mod bits;
mod branches;
pub(crate) mod domain;
pub(super) mod inherited;
pub(crate) mod json;
pub(crate) mod literal;
mod logical_time;
pub(crate) mod operands;
pub(crate) mod record;
mod regex_array;
pub(super) mod special;
pub(crate) mod subquery;
pub(super) mod system_column;
pub(crate) mod variable;

use super::{Ctx, NameScope, QueryContext};
use crate::func;
use crate::hir::{ColumnRef, HirScalar};
use crate::query::function;
use crate::query::function::catalog_fn::bare_function;
use crate::query::inline::{InlineMode, argument_named, argument_numbered};
use crate::query::mentions::keep::keep_column;
use crate::query::mentions::{mention_column, mention_field, mention_row};
use crate::query::select::project_set::refuse_table_functions;
use crate::query::select::qualify::output_value;
use crate::routine::{ValueType, convert};
use crate::scope::{WholeRow, ambiguous_column};
use crate::types::cast::{self, CastContext};
use crate::types::coerce::Typed;
use crate::types::collation::{
    Collation, DEFAULT, collation_sql, has_collation, is_by_bytes, not_collatable,
};
use crate::types::declared::cast_target;
use crate::types::fields::FieldNames;
use array::subscripted;
use literal::{as_number, number};
use operands::Operands;
use plan::KnownFunc;
use repr::error::Cause;
use repr::{SqlError, SqlState, SqlType};
use special::row_fields;
use syntax::ast::sql::{
    AccessExpr, Array, BinaryOperator, CaseWhen, CastKind, DataType, Expr, FunctionArg,
    FunctionArgExpr, FunctionArguments, Ident, ObjectName, ObjectNamePart, Spanned, UnaryOperator,
    Value,
};
use syntax::ast::{Span, position};
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::fold;

pub(super) fn plan_expr(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
) -> Result<Typed, SqlError> {
    inherited::as_operand(qcx, || qcx.nested(|| expr_unguarded(qcx, ctx, expr)))
}

/// Plans an expression that gives no collation to the one around it, such as the ORDER BY of an aggregate.
pub(super) fn plan_apart(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
) -> Result<Typed, SqlError> {
    inherited::apart(qcx, || plan_expr(qcx, ctx, expr))
}

fn expr_unguarded(qcx: &QueryContext<'_>, ctx: &Ctx<'_>, expr: &Expr) -> Result<Typed, SqlError> {
    match expr {
        Expr::Nested(inner) => plan_expr(qcx, ctx, inner),
        Expr::Value(value) => {
            if let Value::Placeholder(name) = &value.value
                && let Some(argument) = argument_numbered(qcx, ctx, name)
            {
                return Ok(argument);
            }
            if let Value::Placeholder(name) = &value.value
                && let Some(variable) = variable::numbered(qcx, ctx, name)?
            {
                return Ok(variable);
            }
            literal::value(qcx, value)
        }
        Expr::Identifier(ident) => identifier(qcx, ctx, ident),
        Expr::CompoundIdentifier(parts) => compound(qcx, ctx, parts),
        Expr::BinaryOp { .. } => binary_chain(qcx, ctx, expr),
        Expr::UnaryOp { op, expr } => unary(qcx, ctx, *op, expr),
        Expr::Cast {
            kind: CastKind::Cast | CastKind::DoubleColon,
            expr,
            data_type,
            ..
        } => cast(qcx, ctx, expr, data_type),
        Expr::TypedString(typed) => {
            let data_type = match &typed.data_type {
                // In a constant, no length is any length.
                DataType::Char(None) | DataType::Character(None) => {
                    &DataType::Custom(vec![Ident::new("bpchar")].into(), vec![])
                }
                DataType::Bit(None) => &DataType::Custom(vec![Ident::new("bit")].into(), vec![]),
                other => other,
            };
            cast(qcx, ctx, &Expr::Value(typed.value.clone()), data_type)
        }
        Expr::QualifiedWildcard(name, _) => row_of(qcx, ctx, name),
        Expr::Interval(interval) => literal::interval(qcx, ctx, interval),
        Expr::Function(function) => function::function(qcx, ctx, function),
        Expr::Case {
            operand,
            conditions,
            else_result,
            ..
        } => case(
            qcx,
            ctx,
            operand.as_deref(),
            conditions,
            else_result.as_deref(),
        ),
        Expr::Array(array) => plan_array(qcx, ctx, array, None),
        Expr::Tuple(fields) => row(qcx, ctx, fields),
        Expr::CompoundFieldAccess { root, access_chain } => access(qcx, ctx, root, access_chain),
        Expr::Subquery(query) => subquery::scalar_subquery(qcx, ctx, query),
        Expr::Exists { subquery, negated } => subquery::exists(qcx, ctx, subquery, *negated),
        Expr::Collate { expr, collation } => collate(qcx, ctx, expr, collation),
        other => special::special(qcx, ctx, other),
    }
}

/// Several expressions.
pub(super) fn exprs(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    exprs: &[Expr],
) -> Result<Vec<Typed>, SqlError> {
    exprs.iter().map(|e| plan_expr(qcx, ctx, e)).collect()
}

pub(super) fn boolean(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    place: &str,
) -> Result<HirScalar, SqlError> {
    let typed = plan_expr(qcx, ctx, expr)?;
    qcx.coercer()
        .boolean(typed, place)
        .map_err(|e| e.at(position(expr.span())))
}

fn identifier(qcx: &QueryContext<'_>, ctx: &Ctx<'_>, ident: &Ident) -> Result<Typed, SqlError> {
    let at = position(ident.span);
    let name = fold(ident);
    if ident.quote_style.is_none() && name == "default" {
        let message = "DEFAULT is not allowed in this context";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
    }
    if let Some(value) = output_value(qcx, ctx, ident)? {
        return Ok(value);
    }
    let mut found: Option<(NameScope<'_>, usize)> = None;
    for place in ctx.places() {
        match found {
            Some((first, _)) if qcx.stored || first.namespace != place.namespace => break,
            Some(_) | None => {}
        }
        if let Some(column) = place.ctx.scope.column(&name).map_err(|e| e.at(at))?
            && found.replace((place, column)).is_some()
        {
            return Err(ambiguous_column(&name).at(at));
        }
    }
    if let Some((place, column)) = found {
        let variable = variable::instead_of_column(qcx, ctx, std::slice::from_ref(&name));
        if let Some(value) = variable.map_err(|e| e.at(at))? {
            return Ok(value.at(at));
        }
        keep_column(qcx, ctx, place, column, ident);
        mention_column(qcx, place.ctx.scope, column, std::slice::from_ref(ident));
        return Ok(plan_column(place.ctx, place.level, column, at));
    }
    if let Some(value) = system_column::system_column(qcx, ctx, None, &name, at)? {
        return Ok(value);
    }
    // A column of any enclosing query comes before a row.
    for NameScope { ctx, level, .. } in ctx.places() {
        match ctx.scope.whole_row(&name) {
            Some(WholeRow::Value(index)) => return Ok(plan_column(ctx, level, index, at)),
            Some(WholeRow::Columns(columns)) => {
                mention_row(qcx, ctx.scope, &columns, ident);
                return whole_row(ctx, level, &columns, at);
            }
            None => {}
        }
    }
    if let Some(value) = argument_named(qcx, ctx, std::slice::from_ref(&name))? {
        return Ok(value.at(at));
    }
    if let Some(value) = variable::variable(qcx, ctx, std::slice::from_ref(&name))? {
        return Ok(value.at(at));
    }
    if ident.quote_style.is_none()
        && let Some(value) = bare_function(qcx, &name, at)?
    {
        return Ok(value);
    }
    system_column::refuse_in_definition(ctx, &name).map_err(|e| e.at(at))?;
    let error = SqlError::new(
        SqlState::UNDEFINED_COLUMN,
        format!("column \"{name}\" does not exist"),
    )
    .at(at);
    Err(match ctx.scope.suggestion(&name) {
        Some(column) => error.with_hint(format!(
            "Perhaps you meant to reference the column \"{column}\"."
        )),
        None => error,
    })
}

pub(super) fn plan_column(ctx: &Ctx<'_>, level: usize, index: usize, at: usize) -> Typed {
    ctx.seen.borrow_mut().entry(index).or_insert(at);
    ctx.scope
        .value_of(index, HirScalar::Column(ColumnRef { level, index }))
        .at(at)
}

fn whole_row(ctx: &Ctx<'_>, level: usize, columns: &[usize], at: usize) -> Result<Typed, SqlError> {
    let fields: Vec<Typed> = columns
        .iter()
        .map(|c| plan_column(ctx, level, *c, at))
        .collect();
    let names = columns.iter().zip(&fields);
    let names = names.map(|(c, f)| (ctx.scope.columns[*c].name.clone(), f.names.clone()));
    let names = FieldNames::new(names).collated(fields.iter().map(|field| field.collation.clone()));
    let row = record(fields)?.named(names.clone()).at(at);
    let relation = columns
        .first()
        .and_then(|c| ctx.scope.columns[*c].relation.as_ref());
    let Some(witness) = relation.and_then(|r| ctx.scope.witness(r)) else {
        return Ok(row);
    };
    // Where an outer join found no row there is none, not one of NULLs.
    let witness = plan_column(ctx, level, witness, at).expr;
    let expr = HirScalar::If {
        cond: Box::new(HirScalar::call("is_null", vec![witness], SqlType::Bool)),
        then: Box::new(HirScalar::null(row.ty.clone())),
        els: Box::new(row.expr),
    };
    Ok(Typed::new(expr, row.ty).named(names).at(at))
}

/// The row of a FROM item, written as `name.*`.
pub(super) fn row_of(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    name: &ObjectName,
) -> Result<Typed, SqlError> {
    if let Some(record) = record_variable(qcx, ctx, name)? {
        return Ok(record);
    }
    let (place, columns, at) = columns_of(qcx, ctx, name)?;
    whole_row(place.ctx, place.level, &columns, at)
}

/// The variable in `name.*`, unless a relation has that name.
pub(super) fn record_variable(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    name: &ObjectName,
) -> Result<Option<Typed>, SqlError> {
    if qcx.params.borrow().scope.is_none() || find_columns(ctx, name).is_ok() {
        return Ok(None);
    }
    let names = Vec::from_iter(name.0.iter().filter_map(|part| part.as_ident()).map(fold));
    Ok(variable::variable(qcx, ctx, &names)?.filter(|value| value.ty.fields().is_some()))
}

/// Expands `name.*` in `ROW(...)`.
pub(super) fn fields_of(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    name: &ObjectName,
) -> Result<Vec<Typed>, SqlError> {
    if let Some(record) = record_variable(qcx, ctx, name)? {
        return super::inline::result::fields(&record);
    }
    let (place, columns, at) = columns_of(qcx, ctx, name)?;
    let columns = columns.into_iter();
    Ok(columns
        .map(|index| plan_column(place.ctx, place.level, index, at))
        .collect())
}

/// As [`find_columns`], for the item's row as a whole.
fn columns_of<'c>(
    qcx: &QueryContext<'_>,
    ctx: &'c Ctx<'c>,
    written: &ObjectName,
) -> Result<(NameScope<'c>, Vec<usize>, usize), SqlError> {
    let (place, columns, at) = find_columns(ctx, written)?;
    let scope = place.ctx.scope;
    match written.0.as_slice() {
        [ObjectNamePart::Identifier(ident)] => mention_row(qcx, scope, &columns, ident),
        _ => (columns.iter()).for_each(|c| mention_column(qcx, scope, *c, &[])),
    }
    Ok((place, columns, at))
}

/// The columns of a FROM item, where they are found, and where the name stands.
pub(super) fn find_columns<'c>(
    ctx: &'c Ctx<'c>,
    written: &ObjectName,
) -> Result<(NameScope<'c>, Vec<usize>, usize), SqlError> {
    let name = Name::new(written)?;
    for place in ctx.places() {
        let scope = place.ctx.scope;
        let columns = scope.of_relation(name.schema.as_deref(), &name.name);
        if !columns.is_empty() {
            return Ok((place, columns, name.position));
        }
    }
    let message = format!("missing FROM-clause entry for table \"{}\"", name.name);
    Err(SqlError::new(SqlState::UNDEFINED_TABLE, message)
        .with_cause(Cause::NoFromItem)
        .at(name.position))
}

fn compound(qcx: &QueryContext<'_>, ctx: &Ctx<'_>, parts: &[Ident]) -> Result<Typed, SqlError> {
    let at = parts.first().map_or(0, |i| position(i.span));
    let names: Vec<String> = parts.iter().map(fold).collect();
    let (schema, relation, name) = match names.as_slice() {
        [relation, name] => (None, relation, name),
        [schema, relation, name] => (Some(schema.as_str()), relation, name),
        [database, schema, relation, name] if database == qcx.session.database => {
            (Some(schema.as_str()), relation, name)
        }
        _ => {
            let message = format!(
                "improper qualified name (too many dotted names): {}",
                names.join(".")
            );
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
        }
    };
    for place in ctx.places() {
        match place.ctx.scope.resolve_qualified(schema, relation, name) {
            Ok(Some(index)) => {
                if let Some(value) =
                    variable::instead_of_column(qcx, ctx, &names).map_err(|e| e.at(at))?
                {
                    return Ok(value.at(at));
                }
                mention_column(qcx, place.ctx.scope, index, parts);
                return Ok(plan_column(place.ctx, place.level, index, at));
            }
            Ok(None) => {}
            Err(error) => {
                let system =
                    system_column::system_column_of(qcx, place, (schema, relation), name, at)?;
                let variable = || variable::variable(qcx, ctx, &names).ok().flatten();
                return system.or_else(variable).ok_or_else(|| error.at(at));
            }
        }
    }
    if let Some(value) = argument_named(qcx, ctx, &names)? {
        return Ok(value.at(at));
    }
    if let Some(value) = variable::variable(qcx, ctx, &names)? {
        return Ok(value.at(at));
    }
    let message = format!("missing FROM-clause entry for table \"{relation}\"");
    Err(SqlError::new(SqlState::UNDEFINED_TABLE, message)
        .with_cause(Cause::NoFromItem)
        .at(at))
}

/// A left-deep chain of operators, without recursion into its left sides.
fn binary_chain(qcx: &QueryContext<'_>, ctx: &Ctx<'_>, expr: &Expr) -> Result<Typed, SqlError> {
    let mut spine = vec![];
    let mut first = expr;
    while let Expr::BinaryOp { left, op, right } = first {
        spine.push((left.as_ref(), op, right.as_ref()));
        first = left;
    }
    let mut result: Option<Typed> = None;
    for (left, op, right) in spine.into_iter().rev() {
        let left_typed = match result.take() {
            Some(typed) => typed,
            None => match (op, left) {
                // A row on the left of a comparison is compared field by field.
                (op, left) if comparison_symbol(op).is_some() && are_rows(left, right) => {
                    result = Some(special::row_comparison(qcx, ctx, left, op, right)?);
                    continue;
                }
                (BinaryOperator::Overlaps, _) => {
                    let at = operator_position(left, right, "overlaps");
                    result = Some(special::overlaps(qcx, ctx, left, right, at)?);
                    continue;
                }
                _ => plan_expr(qcx, ctx, left)?,
            },
        };
        result = Some(binary_step(qcx, ctx, left_typed, left, op, right)?);
    }
    result.ok_or_else(SqlError::too_complex)
}

fn binary_step(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    left: Typed,
    left_syntax: &Expr,
    op: &BinaryOperator,
    right: &Expr,
) -> Result<Typed, SqlError> {
    match op {
        BinaryOperator::And => connective(qcx, KnownFunc::And, left, right, ctx),
        BinaryOperator::Or => connective(qcx, KnownFunc::Or, left, right, ctx),
        BinaryOperator::Xor => Err(unsupported_feature("XOR")),
        _ => {
            let symbol = operator_symbol(op)?;
            let right_typed = plan_expr(qcx, ctx, right)?;
            let at = || operator_position(left_syntax, right, &symbol);
            if let (SqlType::Record(l), SqlType::Record(r)) = (&left.ty, &right_typed.ty)
                && l.len() != r.len()
                && comparison_symbol(op).is_some()
            {
                let message = "unequal number of entries in row expressions";
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at()));
            }
            if let Some(time) = logical_time::shifted(qcx, &symbol, &left, &right_typed)? {
                return Ok(time);
            }
            func::binary(&qcx.coercer(), &symbol, left, right_typed, 0).map_err(|e| e.at(at()))
        }
    }
}

fn connective(
    qcx: &QueryContext<'_>,
    junction: KnownFunc,
    left: Typed,
    right: &Expr,
    ctx: &Ctx<'_>,
) -> Result<Typed, SqlError> {
    let place = if junction == KnownFunc::And {
        "AND"
    } else {
        "OR"
    };
    let at = left.position;
    let left = qcx.coercer().boolean(left, place)?;
    let right = boolean(qcx, ctx, right, place)?;
    let terms = |side: HirScalar| match side {
        HirScalar::Call { func, args, .. } if func.is(junction) => args,
        other => vec![other],
    };
    let mut args = terms(left);
    args.extend(terms(right));
    Ok(Typed::bool(HirScalar::call(junction.name(), args, SqlType::Bool)).at(at))
}

fn unary(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    op: UnaryOperator,
    expr: &Expr,
) -> Result<Typed, SqlError> {
    let symbol = match op {
        UnaryOperator::Not => {
            let inner = boolean(qcx, ctx, expr, "NOT")?;
            return Ok(Typed::bool(subquery::not_in(inner)));
        }
        UnaryOperator::Minus => {
            // The least integer has no positive counterpart.
            if let Some(digits) = as_number(expr) {
                return Ok(number(digits, true)?.at(position(expr.span())));
            }
            "-"
        }
        UnaryOperator::Plus => "+",
        UnaryOperator::BitwiseNot => "~",
        UnaryOperator::PGSquareRoot => "|/",
        UnaryOperator::PGCubeRoot => "||/",
        UnaryOperator::PGAbs => "@",
        UnaryOperator::PGPrefixFactorial => "!!",
        other => return Err(unsupported_feature(format!("the operator {other}"))),
    };
    let typed = plan_expr(qcx, ctx, expr)?;
    let at = typed.position.saturating_sub(symbol.len());
    func::unary(&qcx.coercer(), symbol, typed, at)
}

fn cast(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    data_type: &DataType,
) -> Result<Typed, SqlError> {
    let declared = match cast_target(qcx, data_type) {
        // A stored text would not follow the changes of the relation.
        Err(_)
            if qcx.inlining.mode != InlineMode::Definition
                && let Some(rows) = ValueType::of_named_rows(qcx.session, data_type)
                && !rows.ty.has_domain() =>
        {
            return Ok(rows.value(convert(qcx, plan_expr(qcx, ctx, expr)?, &rows)?));
        }
        declared => declared?,
    };
    let to = declared.ty.clone();
    // An array constructor takes its element type from the cast.
    if let (Expr::Array(array), SqlType::Array(element)) = (expr, &to) {
        let array = plan_array(qcx, ctx, array, Some(element))?;
        let expr = domain::declared_value(qcx, array.expr, &declared)?;
        return Ok(Typed { expr, ..array });
    }
    let typed = match bits::bits_as_number(qcx, ctx, expr, &to)? {
        Some(number) => number,
        None => record::wanted(qcx, ctx, expr, &to, CastContext::Explicit)?,
    };
    let at = typed.position;
    let collation = match &typed.collation {
        explicit @ Collation::Explicit(_) => explicit.clone(),
        _ => Collation::declared(qcx.session.catalog.collation_of_domain(declared.domain)),
    };
    let expr = qcx.coercer().coerce(typed, &to, CastContext::Explicit)?;
    let expr = domain::declared_value(qcx, expr, &declared)?;
    Ok(Typed::new(expr, to).collated(collation).at(at))
}

fn case(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    operand: Option<&Expr>,
    conditions: &[CaseWhen],
    else_result: Option<&Expr>,
) -> Result<Typed, SqlError> {
    let operand = operand.map(|o| plan_apart(qcx, ctx, o)).transpose()?;
    // An operand without a type is text in every comparison.
    let operand = operand.map(|o| qcx.coercer().concrete(o)).transpose()?;
    let mut operands = Operands::default();
    let operand = operand.map(|operand| match conditions.len() {
        1 => operand,
        _ => operands.add_typed(operand),
    });
    let mut tests = vec![];
    let mut results = vec![];
    for CaseWhen { condition, result } in conditions {
        tests.push(match &operand {
            None => boolean(qcx, ctx, condition, "CASE/WHEN")?,
            Some(operand) => {
                let value = plan_apart(qcx, ctx, condition)?;
                func::binary(&qcx.coercer(), "=", operand.clone(), value, 0)
                    .map_err(|e| e.at(position(condition.span())))?
                    .expr
            }
        });
        results.push(plan_expr(qcx, ctx, result)?);
    }
    // PostgreSQL takes the ELSE branch first when it looks for the common type.
    let otherwise = match else_result {
        Some(expr) => plan_expr(qcx, ctx, expr)?,
        None => literal::unknown_null(),
    };
    results.insert(0, otherwise);
    let parts = tests.iter().chain(results.iter().map(|t| &t.expr));
    refuse_table_functions(qcx, parts, "CASE")?;
    let (mut results, ty) = qcx.coercer().unify(results, "CASE")?;
    let otherwise = results.remove(0);
    let value = branches::first_match(tests.into_iter().zip(results).collect(), otherwise, &ty);
    Ok(Typed::new(operands.around(value, &ty), ty))
}

fn plan_array(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    array: &Array,
    element: Option<&SqlType>,
) -> Result<Typed, SqlError> {
    let elements = array
        .elem
        .iter()
        .map(|e| match e {
            // Nested brackets make another dimension.
            Expr::Array(inner) => plan_array(qcx, ctx, inner, element),
            other => match element {
                Some(ty) => record::wanted(qcx, ctx, other, ty, CastContext::Explicit),
                None => plan_expr(qcx, ctx, other),
            },
        })
        .collect::<Result<Vec<_>, _>>()?;
    if elements.is_empty() && element.is_none() {
        return Err(SqlError::new(
            SqlState::INDETERMINATE_DATATYPE,
            "cannot determine type of empty array",
        )
        .with_hint("Explicitly cast to the desired type, for example ARRAY[]::integer[]."));
    }
    let nested = elements
        .first()
        .is_some_and(|e| matches!(e.ty, SqlType::Array(_)));
    // Rows with the same names keep them.
    let names = elements.first().map(|e| e.names.clone());
    let names = names.filter(|names| elements.iter().all(|e| e.names == *names));
    let (args, ty) = match element {
        Some(element) => {
            let target = if nested {
                element.clone().array_of()
            } else {
                element.clone()
            };
            let mut args = vec![];
            for e in elements {
                args.push(qcx.coercer().coerce(e, &target, CastContext::Explicit)?);
            }
            (args, element.clone())
        }
        None => {
            let (args, ty) = qcx.coercer().unify(elements, "ARRAY")?;
            let ty = match ty {
                SqlType::Array(inner) => *inner,
                other => other,
            };
            (args, ty)
        }
    };
    let array = cast::call("make_array", args, ty.clone().array_of())?;
    let array = Typed::new(qcx.coercer().fold(array)?, ty.array_of());
    Ok(array.named(names.unwrap_or_default()))
}

/// `ROW(...)` or `(a, b)`.
pub(super) fn row(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    fields: &[Expr],
) -> Result<Typed, SqlError> {
    let mut typed = vec![];
    for field in record::expanded(qcx, ctx, fields)? {
        typed.push(qcx.coercer().concrete(field)?);
    }
    record(typed)
}

/// Subscripts and fields.
pub(super) fn access(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    root: &Expr,
    chain: &[AccessExpr],
) -> Result<Typed, SqlError> {
    // `a.b[1]` comes as a chain of `.b` and `[1]` on `a`.
    let mut idents = match root {
        Expr::Identifier(ident) => vec![ident.clone()],
        Expr::CompoundIdentifier(parts) => parts.clone(),
        _ => vec![],
    };
    let mut rest = chain;
    if !idents.is_empty() {
        while let Some((AccessExpr::Dot(Expr::Identifier(ident)), tail)) = rest.split_first() {
            idents.push(ident.clone());
            rest = tail;
        }
    }
    let mut value = match idents.as_slice() {
        [] => plan_expr(qcx, ctx, root)?,
        [ident] => identifier(qcx, ctx, ident)?,
        parts => compound(qcx, ctx, parts)?,
    };
    if let Some(part) = json::json_part(qcx, ctx, &value, rest)? {
        return Ok(part);
    }
    let mut subscripts = vec![];
    for (i, step) in rest.iter().enumerate() {
        match step {
            AccessExpr::Dot(Expr::Identifier(field)) => {
                value = subscripted(value, std::mem::take(&mut subscripts))?;
                mention_field(qcx, &value.ty, field);
                value = record::field(value, field, root)?;
                if let Some(part) = json::json_part(qcx, ctx, &value, &rest[i + 1..])? {
                    return Ok(part);
                }
            }
            AccessExpr::Subscript(subscript) => {
                subscripts.push(array::array_part(qcx, ctx, subscript)?);
            }
            AccessExpr::Dot(Expr::Wildcard(star)) => {
                let message = "row expansion via \"*\" is not supported here";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .at(position(star.0.span)));
            }
            AccessExpr::Dot(field) => {
                let message = format!(
                    "column notation .{field} applied to type {}, which is not a composite type",
                    value.ty.base_name()
                );
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(value.position));
            }
        }
    }
    subscripted(value, subscripts)
}

fn collate(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    collation: &syntax::ast::sql::ObjectName,
) -> Result<Typed, SqlError> {
    let written = Name::new(collation)?;
    let collation = qcx.session.collation(&written);
    let collation = collation.map_err(|error| error.without_position().at(position_after(expr)))?;
    let value = plan_expr(qcx, ctx, expr)?;
    if let Some(id) = collation.object {
        super::mentions::note_type(
            qcx,
            &written,
            id,
            collation_sql(qcx.session.catalog, &collation),
        );
    }
    let name = collation.order;
    // Releases that knew only the orders by bytes accepted them for any type.
    if !has_collation(&value.ty) && !is_by_bytes(&name) && name != DEFAULT {
        return Err(not_collatable(&value.ty).at(position_after(expr)));
    }
    Ok(value.collated(Collation::explicit(&name)))
}

/// The expression without parentheses around it.
pub(super) fn unnested(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}

pub(crate) fn not(expr: HirScalar) -> HirScalar {
    HirScalar::call("not", vec![expr], SqlType::Bool)
}

/// `ROW(a, b)`: its fields are called f1, f2 and so on.
pub(crate) fn record(fields: Vec<Typed>) -> Result<Typed, SqlError> {
    let types: Vec<SqlType> = fields.iter().map(|f| f.ty.clone()).collect();
    let names = FieldNames::of_row(fields.iter().map(|f| f.names.clone()));
    let names = names.collated(fields.iter().map(|field| field.collation.as_column()));
    let args = fields.into_iter().map(|f| f.expr).collect();
    let ty = SqlType::Record(types);
    Ok(Typed::new(cast::call("make_record", args, ty.clone())?, ty).named(names))
}

/// Whether the sides of a comparison are written as rows.
fn are_rows(left: &Expr, right: &Expr) -> bool {
    matches!(left, Expr::Tuple(_)) || (row_fields(left).is_some() && row_fields(right).is_some())
}

/// The symbol of a comparison operator.
pub(super) fn comparison_symbol(op: &BinaryOperator) -> Option<&'static str> {
    match op {
        BinaryOperator::Eq => Some("="),
        BinaryOperator::NotEq => Some("<>"),
        BinaryOperator::Lt => Some("<"),
        BinaryOperator::LtEq => Some("<="),
        BinaryOperator::Gt => Some(">"),
        BinaryOperator::GtEq => Some(">="),
        _ => None,
    }
}

/// An operator's symbol. `OPERATOR(pg_catalog.~)` is the plain operator.
pub(super) fn operator_symbol(op: &BinaryOperator) -> Result<String, SqlError> {
    let symbol = match op {
        BinaryOperator::PGCustomBinaryOperator(parts) => match parts.as_slice() {
            [operator] => operator,
            // Dumps name the schema of an extension's operators.
            [schema, operator] if schema == "pg_catalog" || schema == "public" => operator,
            _ => return Err(unsupported_feature(format!("the operator {op}"))),
        },
        BinaryOperator::PGBitwiseXor => "#",
        BinaryOperator::PGExp | BinaryOperator::BitwiseXor => "^",
        other => return Ok(other.to_string()),
    };
    Ok(symbol.to_owned())
}

/// Where an operator stands between its operands: the syntax tree does not say, but most people
/// write one space.
fn operator_position(left: &Expr, right: &Expr, symbol: &str) -> usize {
    let (end, start) = (end_of(left), start_of(right));
    if end == 0 || start == 0 {
        return 0;
    }
    if start.saturating_sub(end) == symbol.len() {
        end
    } else {
        end + 1
    }
}

/// Where a word after an expression stands: `IN`, `LIKE`, `BETWEEN`; 0 if that is not known.
pub(super) fn position_after(expr: &Expr) -> usize {
    match end_of(expr) {
        0 => 0,
        end => end + 1,
    }
}

/// The place after an expression's last character: the library's spans leave out what closes it.
pub(super) fn end_of(expr: &Expr) -> usize {
    let after = |inner: usize, more: usize| match inner {
        0 => 0,
        end => end + more,
    };
    match expr {
        Expr::Nested(inner) => after(end_of(inner), 1),
        Expr::Tuple(fields) => after(fields.last().map_or(0, end_of), 1),
        Expr::Function(function) => match &function.args {
            FunctionArguments::List(list) => match list.args.last() {
                None => after(end_of_span(function.name.span()), 2),
                Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(arg))) => after(end_of(arg), 1),
                Some(_) => 0,
            },
            FunctionArguments::None => end_of_span(function.name.span()),
            FunctionArguments::Subquery(_) => 0,
        },
        Expr::Cast {
            kind: CastKind::DoubleColon,
            expr,
            data_type,
            ..
        } => after(end_of(expr), "::".len() + data_type.to_string().len()),
        Expr::Subquery(query) => after(end_of_span(query.span()), 1),
        Expr::BinaryOp { right, .. } => end_of(right),
        Expr::UnaryOp { expr, .. } => end_of(expr),
        other => end_of_span(other.span()),
    }
}

fn end_of_span(span: Span) -> usize {
    match span.end.line {
        0 => 0,
        _ => span.end.column as usize,
    }
}

/// The place of an expression's first character.
fn start_of(expr: &Expr) -> usize {
    match expr {
        Expr::Nested(inner) => start_of(inner).saturating_sub(1),
        Expr::Tuple(fields) => fields.first().map_or(0, start_of).saturating_sub(1),
        Expr::BinaryOp { left, .. } => start_of(left),
        other => position(other.span()),
    }
}
