//! Expressions with a syntax of their own.

use super::literal::field_name;
use super::operands::Operands;
use super::{comparison_symbol, not, operator_symbol, position_after};
use crate::func;
use crate::hir::HirScalar;
use crate::query::expr::subquery::{in_subquery, quantified_subquery, row_of_subquery};
use crate::query::expr::{self, plan_expr};
use crate::query::{Ctx, QueryContext};
use crate::types::cast::{self, CastContext};
use crate::types::coerce::Typed;
use plan::KnownFunc;
use repr::error::Cause;
use repr::{Datum, SqlError, SqlState, SqlType};
use syntax::ast::position;
use syntax::ast::sql::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, InTarget, Spanned,
    TrimWhereField, UnaryOperator, Value, ValueWithSpan,
};
use syntax::error::unsupported_feature;

/// Longer lists of constants are searched as an array.
const IN_LIST_MAX: usize = 64;

/// Fields of rows that are compared, as in PostgreSQL. Each nests the comparison deeper.
const ROW_FIELDS_MAX: usize = 1664;

pub(super) fn special(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
) -> Result<Typed, SqlError> {
    match expr {
        Expr::IsNull(e) => null_test(qcx, ctx, e, "is_null"),
        Expr::IsNotNull(e) => null_test(qcx, ctx, e, "is_not_null"),
        Expr::IsTrue(e) => truth_test(qcx, ctx, e, "is_true", "IS TRUE"),
        Expr::IsNotTrue(e) => truth_test(qcx, ctx, e, "is_not_true", "IS NOT TRUE"),
        Expr::IsFalse(e) => truth_test(qcx, ctx, e, "is_false", "IS FALSE"),
        Expr::IsNotFalse(e) => truth_test(qcx, ctx, e, "is_not_false", "IS NOT FALSE"),
        Expr::IsUnknown(e) => truth_test(qcx, ctx, e, "is_null", "IS UNKNOWN"),
        Expr::IsNotUnknown(e) => truth_test(qcx, ctx, e, "is_not_null", "IS NOT UNKNOWN"),
        Expr::IsDistinctFrom(l, r) => distinct_test(qcx, ctx, l, r, "is_distinct_from"),
        Expr::IsNotDistinctFrom(l, r) => distinct_test(qcx, ctx, l, r, "is_not_distinct_from"),
        Expr::Between {
            expr,
            negated,
            low,
            high,
        } => between(qcx, ctx, expr, *negated, low, high),
        Expr::In {
            expr,
            target: InTarget::List(list),
            negated,
            global: false,
        } => in_list(qcx, ctx, expr, list, *negated),
        Expr::In {
            expr,
            target: InTarget::Subquery(subquery),
            negated,
            global: false,
        } => in_subquery(qcx, ctx, expr, subquery, *negated),
        Expr::Like {
            negated,
            any,
            expr,
            pattern,
            escape_char,
        } => like(
            qcx,
            ctx,
            (*negated, *any),
            expr,
            pattern,
            escape_char.as_deref(),
            ["~~", "!~~"],
        ),
        Expr::ILike {
            negated,
            any,
            expr,
            pattern,
            escape_char,
        } => like(
            qcx,
            ctx,
            (*negated, *any),
            expr,
            pattern,
            escape_char.as_deref(),
            ["~~*", "!~~*"],
        ),
        Expr::AnyOp {
            left,
            compare_op,
            right,
            ..
        } => quantified(qcx, ctx, left, compare_op, right, true),
        Expr::AllOp {
            left,
            compare_op,
            right,
        } => quantified(qcx, ctx, left, compare_op, right, false),
        Expr::Extract { field, expr, .. } => {
            let field = field_name(field);
            let name = super::literal::unknown_text(&field);
            let lead = "extract( from ".len() + field.len();
            let at = position(expr.span()).saturating_sub(lead);
            named_call(qcx, ctx, "extract", vec![name], &[expr], at).map_err(of_catalog("extract"))
        }
        Expr::Substring {
            expr,
            substring_from,
            substring_for,
            special,
            ..
        } => substring(
            qcx,
            ctx,
            expr,
            substring_from.as_deref(),
            substring_for.as_deref(),
        )
        .map_err(|e| {
            if *special {
                e
            } else {
                of_catalog("substring")(e)
            }
        }),
        Expr::Trim {
            trim_where,
            trim_what,
            expr,
            trim_characters,
        } => {
            let name = match trim_where {
                None | Some(TrimWhereField::Both) => "btrim",
                Some(TrimWhereField::Leading) => "ltrim",
                Some(TrimWhereField::Trailing) => "rtrim",
            };
            let mut args: Vec<&Expr> = vec![expr];
            args.extend(trim_what.as_deref());
            args.extend(trim_characters.iter().flatten());
            let at = match (trim_where, trim_what) {
                (None, None) => position(expr.span()).saturating_sub("trim(".len()),
                (_, _) => position(expr.span()),
            };
            named_call(qcx, ctx, name, vec![], &args, at).map_err(of_catalog(name))
        }
        Expr::Position { expr, r#in } => {
            let at = position(expr.span()).saturating_sub("position(".len());
            named_call(qcx, ctx, "position", vec![], &[r#in, expr], at)
                .map_err(of_catalog("position"))
        }
        Expr::Overlay {
            expr,
            overlay_what,
            overlay_from,
            overlay_for,
        } => {
            let mut args: Vec<&Expr> = vec![expr, overlay_what, overlay_from];
            args.extend(overlay_for.as_deref());
            let at = position(expr.span()).saturating_sub("overlay(".len());
            named_call(qcx, ctx, "overlay", vec![], &args, at).map_err(of_catalog("overlay"))
        }
        Expr::Ceil { expr, .. } => {
            named_call(qcx, ctx, "ceil", vec![], &[expr], position(expr.span()))
        }
        Expr::Floor { expr, .. } => {
            named_call(qcx, ctx, "floor", vec![], &[expr], position(expr.span()))
        }
        Expr::AtTimeZone {
            timestamp,
            time_zone,
        } => {
            let zone = plan_expr(qcx, ctx, time_zone)?;
            named_call(
                qcx,
                ctx,
                "timezone",
                vec![zone],
                &[timestamp],
                position(timestamp.span()),
            )
        }
        Expr::SimilarTo {
            negated,
            expr,
            pattern,
            escape_char,
        } => {
            let mut args: Vec<&Expr> = vec![pattern];
            args.extend(escape_char.as_deref());
            let at = position(pattern.span());
            let pattern = named_call(qcx, ctx, "similar_to_escape", vec![], &args, at)?;
            let pattern = Typed::new(qcx.coercer().fold(pattern.expr)?, SqlType::Text);
            let value = plan_expr(qcx, ctx, expr)?;
            let operator = if *negated { "!~" } else { "~" };
            func::binary(
                &qcx.coercer(),
                operator,
                value,
                pattern,
                position_after(expr),
            )
            .map(|t| t.at(position(expr.span())))
        }
        Expr::IsNormalized {
            expr,
            form,
            negated,
        } => {
            let form = form.as_ref().map_or("NFC".to_owned(), ToString::to_string);
            let args = vec![
                plan_expr(qcx, ctx, expr)?,
                super::literal::unknown_text(&form),
            ];
            let at = position(expr.span());
            let test = func::call(&qcx.coercer(), "is_normalized", args, at)?;
            let test = if *negated { not(test.expr) } else { test.expr };
            Ok(Typed::bool(test).at(at))
        }
        Expr::JsonAccess { .. } => Err(unsupported_feature("type json").at(position(expr.span()))),
        Expr::Wildcard(_) | Expr::QualifiedWildcard(..) => Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "syntax error at or near \"*\"",
        )
        .at(position(expr.span()))),
        other => Err(unsupported_feature("this kind of expression").at(position(other.span()))),
    }
}

/// Plans more arguments and calls a function.
fn named_call(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    name: &str,
    mut args: Vec<Typed>,
    more: &[&Expr],
    at: usize,
) -> Result<Typed, SqlError> {
    for expr in more {
        args.push(plan_expr(qcx, ctx, expr)?);
    }
    func::call(&qcx.coercer(), name, args, at).map(|t| t.at(at))
}

fn substring(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    from: Option<&Expr>,
    length: Option<&Expr>,
) -> Result<Typed, SqlError> {
    let mut args = vec![plan_expr(qcx, ctx, expr)?];
    match (from, length) {
        (Some(from), _) => args.push(plan_expr(qcx, ctx, from)?),
        (None, Some(_)) => {
            let one = HirScalar::literal(Datum::Int32(1), SqlType::Int32);
            args.push(Typed::new(one, SqlType::Int32));
        }
        (None, None) => {}
    }
    if let Some(length) = length {
        args.push(plan_expr(qcx, ctx, length)?);
    }
    let at = position(expr.span()).saturating_sub("substring(".len());
    func::call(&qcx.coercer(), "substring", args, at).map(|t| t.at(at))
}

fn null_test(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    test: &str,
) -> Result<Typed, SqlError> {
    let typed = plan_expr(qcx, ctx, expr)?;
    let typed = qcx.coercer().concrete(typed)?;
    let at = typed.position;
    let test = match typed.ty.fields() {
        Some(types) => row_test(test, typed.expr, types.to_vec())?,
        None => HirScalar::call(test, vec![typed.expr], SqlType::Bool),
    };
    Ok(Typed::bool(test).at(at))
}

fn truth_test(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    test: &str,
    place: &str,
) -> Result<Typed, SqlError> {
    let inner = expr::boolean(qcx, ctx, expr, place)?;
    Ok(Typed::bool(HirScalar::call(
        test,
        vec![inner],
        SqlType::Bool,
    )))
}

fn distinct_test(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    left: &Expr,
    right: &Expr,
    name: &str,
) -> Result<Typed, SqlError> {
    if let (Some(lefts), Some(rights)) = (row_fields(left), row_fields(right)) {
        return distinct_rows(qcx, ctx, &lefts, &rights, name, position(left.span()));
    }
    let (left, right) = (plan_expr(qcx, ctx, left)?, plan_expr(qcx, ctx, right)?);
    // Typed as an equality is; character(n) is compared without its padding.
    let equal = func::binary(&qcx.coercer(), "=", left, right, 0)?;
    let HirScalar::Call { func, mut args, .. } = equal.expr else {
        return Err(unsupported_feature("IS DISTINCT FROM of these types"));
    };
    if func.is(KnownFunc::BpcharEq) {
        for arg in &mut args {
            let inner = std::mem::replace(arg, HirScalar::bool(true));
            *arg = cast::call("cast_bpchar_to_text", vec![inner], SqlType::Text)?;
        }
    }
    Ok(Typed::bool(cast::call(name, args, SqlType::Bool)?))
}

/// Rows are distinct if one of their fields is.
fn distinct_rows(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    lefts: &[&Expr],
    rights: &[&Expr],
    name: &str,
    at: usize,
) -> Result<Typed, SqlError> {
    if lefts.len() != rights.len() {
        let message = "unequal number of entries in row expressions";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
    }
    let mut tests = vec![];
    for (left, right) in lefts.iter().zip(rights) {
        tests.push(distinct_test(qcx, ctx, left, right, name)?.expr);
    }
    let connective = match name {
        "is_distinct_from" => "or",
        _ => "and",
    };
    Ok(Typed::bool(match tests.len() {
        0 => HirScalar::bool(connective == "and"),
        1 => tests.remove(0),
        _ => HirScalar::call(connective, tests, SqlType::Bool),
    }))
}

/// `(start, end) OVERLAPS (start, end)`; either end may be given as an interval after the start.
pub(super) fn overlaps(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    left: &Expr,
    right: &Expr,
    at: usize,
) -> Result<Typed, SqlError> {
    let mut args = vec![];
    for (side, expr) in [("left", left), ("right", right)] {
        let fields = row_fields(expr).unwrap_or_default();
        if fields.len() != 2 {
            let message =
                format!("wrong number of parameters on {side} side of OVERLAPS expression");
            let at = position(expr.span()).saturating_sub(1);
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
        }
        for field in fields {
            args.push(plan_expr(qcx, ctx, field)?);
        }
    }
    func::overlaps(&qcx.coercer(), args, at).map(|t| t.at(at))
}

fn between(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    negated: bool,
    low: &Expr,
    high: &Expr,
) -> Result<Typed, SqlError> {
    // The parser encodes SYMMETRIC as a NOT on the lower bound, where NOT is otherwise invalid.
    let (low, symmetric) = match low {
        Expr::UnaryOp {
            op: UnaryOperator::Not,
            expr,
        } => (expr.as_ref(), true),
        low => (low, false),
    };
    let value = plan_expr(qcx, ctx, expr)?;
    let (mut low, mut high) = (plan_expr(qcx, ctx, low)?, plan_expr(qcx, ctx, high)?);
    let mut operands = Operands::default();
    let value = operands.add_typed(value);
    if symmetric {
        (low, high) = (operands.add_typed(low), operands.add_typed(high));
    }
    let (at, operator_at) = (position(expr.span()), position_after(expr));
    let coercer = qcx.coercer();
    let within = |low: Typed, high: Typed| {
        let from = func::binary(&coercer, ">=", value.clone(), low, operator_at)?;
        let to = func::binary(&coercer, "<=", value.clone(), high, operator_at)?;
        let both = vec![from.expr, to.expr];
        Ok::<_, SqlError>(HirScalar::call("and", both, SqlType::Bool))
    };
    let mut within_either = within(low.clone(), high.clone())?;
    if symmetric {
        let either = vec![within_either, within(high, low)?];
        within_either = HirScalar::call("or", either, SqlType::Bool);
    }
    let between = if negated {
        not(within_either)
    } else {
        within_either
    };
    Ok(Typed::bool(operands.around(between, &SqlType::Bool)).at(at))
}

fn in_list(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    list: &[Expr],
    negated: bool,
) -> Result<Typed, SqlError> {
    let at = position(expr.span());
    let has_rows = list.iter().chain([expr]).all(|e| row_fields(e).is_some());
    let fields = row_fields(expr).unwrap_or_default();
    let in_list = match has_rows || matches!(expr, Expr::Tuple(_)) {
        true if list.len() > 1 && are_rows_of(list, fields.len()) => {
            in_rows(qcx, ctx, &fields, list)?
        }
        true => {
            let mut tests = vec![];
            for item in list {
                tests.push(row_comparison(qcx, ctx, expr, &BinaryOperator::Eq, item)?.expr);
            }
            any_of(tests)
        }
        false => in_values(qcx, ctx, expr, list)?,
    };
    Ok(Typed::bool(if negated { not(in_list) } else { in_list }).at(at))
}

fn in_rows(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    fields: &[&Expr],
    list: &[Expr],
) -> Result<HirScalar, SqlError> {
    let mut operands = Operands::default();
    let mut lefts = vec![];
    for field in fields {
        lefts.push(operands.add_typed(plan_expr(qcx, ctx, field)?));
    }
    let mut tests = vec![];
    for item in list {
        let rights = row_fields(item).into_iter().flatten();
        let rights: Result<_, _> = rights.map(|right| plan_expr(qcx, ctx, right)).collect();
        tests.push(compare_rows(qcx, lefts.clone(), "=", rights?)?);
    }
    Ok(operands.around(any_of(tests), &SqlType::Bool))
}

fn in_values(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    list: &[Expr],
) -> Result<HirScalar, SqlError> {
    let value = plan_expr(qcx, ctx, expr)?;
    let items = expr::exprs(qcx, ctx, list)?;
    // All items are compared as one type, if there is one.
    let mut types: Vec<SqlType> = items.iter().map(|i| i.ty.clone()).collect();
    types.push(value.ty.clone());
    let common = crate::types::common_type(&types);
    let constants = items.iter().all(|i| {
        matches!(i.expr, HirScalar::Literal(Ok(_), _)) && i.expr.as_literal() != Some(Datum::Null)
    });
    if let Some(ty) =
        common.filter(|t| constants && list.len() > IN_LIST_MAX && t.without_padding().is_none())
    {
        let value = qcx.coercer().coerce(value, &ty, CastContext::Implicit)?;
        let mut elements = vec![];
        for item in items {
            elements.push(qcx.coercer().coerce(item, &ty, CastContext::Implicit)?);
        }
        let array = cast::call("make_array", elements, ty.array_of())?;
        let array = qcx.coercer().fold(array)?;
        return cast::call("any_eq", vec![value, array], SqlType::Bool);
    }
    // So PostgreSQL does it with two or more items that name no columns; it makes a difference for
    // floating-point numbers.
    let free = |i: &Typed| {
        let mut columns = false;
        i.expr.visit_columns(&mut |_| columns = true);
        !columns
    };
    let as_float = match crate::types::common_type(&types) {
        Some(ty @ (SqlType::Float32 | SqlType::Float64))
            if items.iter().filter(|i| free(i)).count() > 1 =>
        {
            Some(ty)
        }
        _ => None,
    };
    let mut operands = Operands::default();
    let value = match items.len() {
        1 => value,
        _ => operands.add_typed(value),
    };
    let mut tests = vec![];
    for mut item in items {
        if let Some(ty) = as_float.as_ref().filter(|_| free(&item)) {
            let at = item.position;
            let expr = qcx.coercer().coerce(item, ty, CastContext::Implicit)?;
            item = Typed::new(expr, ty.clone()).at(at);
        }
        let test = func::binary(&qcx.coercer(), "=", value.clone(), item, 0)
            .map_err(|e| e.at(position_after(expr)))?;
        tests.push(test.expr);
    }
    Ok(operands.around(any_of(tests), &SqlType::Bool))
}

fn like(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    (negated, any): (bool, bool),
    expr: &Expr,
    pattern: &Expr,
    escape: Option<&Expr>,
    operators: [&str; 2],
) -> Result<Typed, SqlError> {
    let operator = operators[usize::from(negated)];
    if any {
        let op = match operator {
            "~~" => BinaryOperator::PGLikeMatch,
            "!~~" => BinaryOperator::PGNotLikeMatch,
            "~~*" => BinaryOperator::PGILikeMatch,
            _ => BinaryOperator::PGNotILikeMatch,
        };
        return quantified(qcx, ctx, expr, &op, pattern, true);
    }
    let value = plan_expr(qcx, ctx, expr)?;
    let mut pattern = plan_expr(qcx, ctx, pattern)?;
    if let Some(escape) = escape {
        let escape = match escape {
            Expr::Value(ValueWithSpan {
                value: Value::Null, ..
            }) => super::literal::unknown_null(),
            other => plan_expr(qcx, ctx, other)?,
        };
        if pattern.ty == SqlType::Bytea {
            let error = unsupported_feature("ESCAPE in a pattern of bytea");
            return Err(error.with_hint("Leave ESCAPE out, and escape with a backslash."));
        }
        let pattern_text = qcx
            .coercer()
            .coerce(pattern, &SqlType::Text, CastContext::Implicit)?;
        let escape = qcx
            .coercer()
            .coerce(escape, &SqlType::Text, CastContext::Implicit)?;
        let escaped = cast::call("like_escape", vec![pattern_text, escape], SqlType::Text)?;
        pattern = Typed::new(qcx.coercer().fold(escaped)?, SqlType::Text);
    }
    func::binary(&qcx.coercer(), operator, value, pattern, 0)
        .map_err(|e| e.at(position_after(expr)))
        .map(|t| t.at(position(expr.span())))
}

/// `left op ANY (right)` or `left op ALL (right)`; `right` is a subquery or an array.
fn quantified(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    left: &Expr,
    op: &BinaryOperator,
    right: &Expr,
    any: bool,
) -> Result<Typed, SqlError> {
    let mut inner = right;
    while let Expr::Nested(e) = inner {
        inner = e;
    }
    let symbol = operator_symbol(op)?;
    if let Expr::Subquery(query) = inner {
        return quantified_subquery(qcx, ctx, left, &symbol, query, any);
    }
    let value = plan_expr(qcx, ctx, left)?;
    let array = plan_expr(qcx, ctx, inner)?;
    quantified_array(qcx, value, &symbol, array, any, position_after(left))
}

fn quantified_array(
    qcx: &QueryContext<'_>,
    value: Typed,
    symbol: &str,
    array: Typed,
    any: bool,
    at: usize,
) -> Result<Typed, SqlError> {
    let kind = if any { "any" } else { "all" };
    let element = match &array.ty {
        SqlType::Array(element) => element,
        other => other,
    };
    let name = match func::citext::operator(symbol, &value.ty, element) {
        "=" => "eq",
        "<>" => "ne",
        "<" => "lt",
        "<=" => "le",
        ">" => "gt",
        ">=" => "ge",
        "~~" => "textlike",
        "!~~" => "textnlike",
        "~~*" => "texticlike",
        "!~~*" => "texticnlike",
        "~" | "!~" | "~*" | "!~*" => {
            let results = super::regex_array::results(qcx, value, symbol, array, at)?;
            return quantified_array(
                qcx,
                Typed::bool(HirScalar::bool(true)),
                "=",
                results,
                any,
                at,
            );
        }
        _ => {
            let place = kind.to_uppercase();
            let hint = format!("Write {symbol} {place} (SELECT unnest(array)).");
            return Err(unsupported_feature(format!("{symbol} {place} (array)"))
                .with_hint(hint)
                .at(at));
        }
    };
    // A constant of unknown type is an array of the left side's type.
    let element = match &array.ty {
        SqlType::Unknown => match &value.ty {
            SqlType::Unknown => SqlType::Text,
            ty => ty.without_typmod(),
        },
        ty => ty.element().ok_or_else(|| {
            SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                "op ANY/ALL (array) requires array on right side",
            )
            .at(at)
        })?,
    };
    let ty = func::comparison_type(&value.ty, &element).ok_or_else(|| {
            let message = format!(
                "operator does not exist: {} {symbol} {}",
                value.ty.base_name(),
                element.base_name()
            );
            SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
                .at(at)
                .with_hint("No operator matches the given name and argument types. You might need to add explicit type casts.")
        })?;
    let is_like = name.ends_with("like");
    let order = match symbol {
        "<" | "<=" | ">" | ">=" => qcx.collations().order([&value, &array], &ty)?,
        _ => None,
    };
    let ty = if is_like { SqlType::Text } else { ty };
    let value = match value.ty {
        // A pattern must also match the padding, which a cast to text would remove.
        SqlType::Char(_) if is_like => value.expr,
        _ => qcx.coercer().coerce(value, &ty, CastContext::Implicit)?,
    };
    let array = qcx
        .coercer()
        .coerce(array, &ty.clone().array_of(), CastContext::Implicit)?;
    let args = match order {
        Some(order) => Vec::from(
            [(value, ty.clone()), (array, ty.array_of())]
                .map(|(of, ty)| order.key(Typed::new(of, ty)).expr),
        ),
        None => vec![
            func::unpadded(value, &ty)?,
            func::unpadded(array, &ty.array_of())?,
        ],
    };
    let test = cast::call(&format!("{kind}_{name}"), args, SqlType::Bool)?;
    Ok(Typed::bool(test).at(at))
}

/// A comparison whose left side is a row.
pub(super) fn row_comparison(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    left: &Expr,
    op: &BinaryOperator,
    right: &Expr,
) -> Result<Typed, SqlError> {
    let at = position(left.span());
    if let (Some(lefts), Expr::Subquery(query)) = (row_fields(left), right) {
        let lefts: Result<Vec<Typed>, _> =
            lefts.into_iter().map(|f| plan_expr(qcx, ctx, f)).collect();
        let symbol = comparison_symbol(op).unwrap_or("=");
        return row_of_subquery(qcx, ctx, lefts?, symbol, query, position_after(left));
    }
    let (Some(lefts), Some(rights)) = (row_fields(left), row_fields(right)) else {
        return Err(unsupported_feature("a comparison of a row with this expression").at(at));
    };
    if lefts.len() != rights.len() {
        let message = "unequal number of entries in row expressions";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(position_after(left)));
    }
    if lefts.is_empty() && !qcx.stored {
        let message = "cannot compare rows of zero length";
        return Err(
            SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(position_after(left))
        );
    }
    let symbol = comparison_symbol(op).unwrap_or("=");
    let typed = |fields: Vec<&Expr>| fields.into_iter().map(|f| plan_expr(qcx, ctx, f)).collect();
    let (lefts, rights): (Result<Vec<_>, _>, Result<Vec<_>, _>) = (typed(lefts), typed(rights));
    let (lefts, rights) = (lefts?, rights?);
    Ok(Typed::bool(compare_rows(qcx, lefts, symbol, rights)?).at(at))
}

/// Rows are equal if all fields are; in order, the first fields that differ decide.
pub(super) fn compare_rows(
    qcx: &QueryContext<'_>,
    lefts: Vec<Typed>,
    symbol: &str,
    rights: Vec<Typed>,
) -> Result<HirScalar, SqlError> {
    let coercer = qcx.coercer();
    let pair = |symbol: &str, l: &Typed, r: &Typed| {
        func::binary(&coercer, symbol, l.clone(), r.clone(), 0).map(|t| t.expr)
    };
    let pairs: Vec<(Typed, Typed)> = lefts.into_iter().zip(rights).collect();
    if symbol == "=" || symbol == "<>" {
        let mut tests = vec![];
        for (l, r) in &pairs {
            tests.push(pair(symbol, l, r)?);
        }
        let name = if symbol == "=" { "and" } else { "or" };
        return Ok(match tests.len() {
            1 => tests.remove(0),
            _ => HirScalar::call(name, tests, SqlType::Bool),
        });
    }
    let strict = symbol.trim_end_matches('=');
    if pairs.len() > ROW_FIELDS_MAX {
        let message = format!("ROW expressions can have at most {ROW_FIELDS_MAX} entries");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    let mut operands = Operands::default();
    let mut result: Option<HirScalar> = None;
    for (l, r) in pairs.into_iter().rev() {
        result = Some(match result {
            None => pair(symbol, &l, &r)?,
            Some(rest) => {
                let (l, r) = (&operands.add_typed(l), &operands.add_typed(r));
                let tie = HirScalar::call("and", vec![pair("=", l, r)?, rest], SqlType::Bool);
                HirScalar::call("or", vec![pair(strict, l, r)?, tie], SqlType::Bool)
            }
        });
    }
    let result = result.unwrap_or_else(|| HirScalar::bool(true));
    Ok(operands.around(result, &SqlType::Bool))
}

/// Whether all items are written as rows of so many fields.
fn are_rows_of(items: &[Expr], width: usize) -> bool {
    let is_row = |item| row_fields(item).is_some_and(|fields| fields.len() == width);
    width > 0 && items.iter().all(is_row)
}

/// The fields of `(a, b)` or `ROW(a, b)`.
pub fn row_fields(expr: &Expr) -> Option<Vec<&Expr>> {
    match expr {
        Expr::Nested(inner) => row_fields(inner),
        Expr::Tuple(fields) => Some(fields.iter().collect()),
        Expr::Function(function) => {
            let FunctionArguments::List(list) = &function.args else {
                return None;
            };
            let is_row = crate::query::function::function_name(&function.name)
                .is_ok_and(|(name, _)| name == "row");
            let field = |arg| match arg {
                &FunctionArg::Unnamed(FunctionArgExpr::Expr(ref field)) => Some(field),
                _ => None,
            };
            if is_row {
                list.args.iter().map(field).collect()
            } else {
                None
            }
        }
        _ => None,
    }
}

/// Makes an ambiguity error use PostgreSQL's name for a function with special syntax.
fn of_catalog(name: &str) -> impl FnOnce(SqlError) -> SqlError {
    move |mut error| {
        if matches!(&error.cause, Some(Cause::NoUniqueFunction(called)) if called == name) {
            error.message = error
                .message
                .replacen(name, &format!("pg_catalog.{name}"), 1);
        }
        error
    }
}

/// A row is NULL if it is missing or all of its fields are, and not NULL if none is (PostgreSQL 15,
/// 9.2).
fn row_test(test: &str, row: HirScalar, types: Vec<SqlType>) -> Result<HirScalar, SqlError> {
    let each = |fields: Vec<HirScalar>| -> Vec<HirScalar> {
        let fields = fields.into_iter();
        fields
            .map(|f| HirScalar::call(test, vec![f], SqlType::Bool))
            .collect()
    };
    let is_row =
        |e: &HirScalar| matches!(e, HirScalar::Call { func, .. } if func.is(KnownFunc::MakeRecord));
    match row {
        HirScalar::Call { args, func, .. } if func.is(KnownFunc::MakeRecord) => {
            Ok(all_of(each(args)))
        }
        // A row that an outer join may have left out.
        HirScalar::If { cond, then, els }
            if matches!(&*cond, HirScalar::Call { func, .. } if func.is(KnownFunc::IsNull))
                && then.as_literal() == Some(Datum::Null)
                && is_row(&els) =>
        {
            let (HirScalar::Call { args: witness, .. }, HirScalar::Call { args, .. }) =
                (&*cond, *els)
            else {
                return Err(SqlError::too_complex());
            };
            let mut tests = each(args);
            if test == "is_null" {
                return Ok(if tests.contains(&cond) {
                    *cond
                } else {
                    HirScalar::call("or", vec![*cond, all_of(tests)], SqlType::Bool)
                });
            }
            let present = HirScalar::call(test, witness.clone(), SqlType::Bool);
            if !tests.contains(&present) {
                tests.push(present);
            }
            Ok(all_of(tests))
        }
        row => {
            let mut operands = Operands::default();
            let row = operands.add(row, &SqlType::Record(types.clone()));
            let field = |(i, ty)| {
                let index = HirScalar::literal(Datum::Int32(i), SqlType::Int32);
                cast::call("record_get", vec![row.clone(), index], ty)
            };
            let fields: Result<_, _> = (0i32..).zip(types).map(field).collect();
            Ok(operands.around(all_of(each(fields?)), &SqlType::Bool))
        }
    }
}

fn all_of(mut tests: Vec<HirScalar>) -> HirScalar {
    match tests.len() {
        0 => HirScalar::bool(true),
        1 => tests.remove(0),
        _ => HirScalar::call("and", tests, SqlType::Bool),
    }
}

fn any_of(mut tests: Vec<HirScalar>) -> HirScalar {
    match tests.len() {
        0 => HirScalar::bool(false),
        1 => tests.remove(0),
        _ => HirScalar::call("or", tests, SqlType::Bool),
    }
}
