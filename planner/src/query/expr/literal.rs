//! Constants.

use crate::hir::HirScalar;
use crate::query::expr::plan_expr;
use crate::query::{Ctx, QueryContext};
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use crate::types::{interval_type, precision};
use repr::{Datum, Decimal, IntervalFields, RowArena, SqlError, SqlState, SqlType};
use syntax::ast::position;
use syntax::ast::sql::{DateTimeField, Expr, Interval, Value, ValueWithSpan};
use syntax::error::unsupported_feature;

pub(crate) fn value(qcx: &QueryContext<'_>, value: &ValueWithSpan) -> Result<Typed, SqlError> {
    let at = position(value.span);
    let typed = match &value.value {
        Value::Number(digits, _) => number(digits, false)?,
        Value::Boolean(b) => Typed::bool(HirScalar::bool(*b)),
        Value::Null => unknown_null(),
        Value::SingleQuotedString(s)
        | Value::EscapedStringLiteral(s)
        | Value::NationalStringLiteral(s) => unknown_text(s),
        Value::DollarQuotedString(s) => unknown_text(&s.value),
        Value::Placeholder(name) => parameter(qcx, name).map_err(|e| e.at(at))?,
        Value::HexStringLiteral(digits) => {
            bits(qcx, &format!("x{digits}")).map_err(|e| e.at(at))?
        }
        Value::SingleQuotedByteStringLiteral(digits) => {
            bits(qcx, &format!("b{digits}")).map_err(|e| e.at(at))?
        }
        _ => return Err(unsupported_feature("this kind of constant").at(at)),
    };
    Ok(typed.at(at))
}

fn bits(qcx: &QueryContext<'_>, text: &str) -> Result<Typed, SqlError> {
    let ty = SqlType::Bit(None);
    crate::mir::level::check_type(&ty, qcx.session.catalog.level)?;
    let expr = qcx
        .coercer()
        .coerce(unknown_text(text), &ty, CastContext::Explicit)?;
    Ok(Typed::new(expr, ty))
}

fn parameter(qcx: &QueryContext<'_>, name: &str) -> Result<Typed, SqlError> {
    let number: Option<usize> = name.strip_prefix('$').and_then(|n| n.parse().ok());
    let Some(index) = number.and_then(|n| n.checked_sub(1)) else {
        return Err(SqlError::new(
            SqlState::UNDEFINED_PARAMETER,
            format!("there is no parameter {name}"),
        ));
    };
    let mut params = qcx.params.borrow_mut();
    params.mention(index)?;
    let ty = params.get(index).cloned().unwrap_or(SqlType::Unknown);
    Ok(Typed::new(HirScalar::Param(index, ty.clone()), ty))
}

/// `interval '1' day`: a number alone takes the field as its unit.
pub(super) fn interval(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    interval: &Interval,
) -> Result<Typed, SqlError> {
    let value = plan_expr(qcx, ctx, &interval.value)?;
    let at = value.position;
    let Some(text) = value.constant_text() else {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "an interval constant must be a string",
        )
        .at(at));
    };
    let fields = match &interval.leading_field {
        None => None,
        Some(first) => Some(fields(first, interval.last_field.as_ref()).ok_or_else(|| {
            SqlError::new(SqlState::SYNTAX_ERROR, "these fields make no interval").at(at)
        })?),
    };
    let digits = match interval.leading_field {
        Some(DateTimeField::Second) => interval.leading_precision,
        _ => interval.fractional_seconds_precision,
    };
    let ty = interval_type(fields, precision(digits)?);
    let text = unknown_text(text).at(at);
    let expr = qcx.coercer().coerce(text, &ty, CastContext::Explicit)?;
    Ok(Typed::new(expr, ty).at(at))
}

/// `first TO last`, or one field.
fn fields(first: &DateTimeField, last: Option<&DateTimeField>) -> Option<IntervalFields> {
    use {DateTimeField as D, IntervalFields as F};
    Some(match (first, last) {
        (D::Year | D::Years, None) => F::Year,
        (D::Month | D::Months, None) => F::Month,
        (D::Day | D::Days, None) => F::Day,
        (D::Hour | D::Hours, None) => F::Hour,
        (D::Minute | D::Minutes, None) => F::Minute,
        (D::Second | D::Seconds, None) => F::Second,
        (D::Year, Some(D::Month)) => F::YearToMonth,
        (D::Day, Some(D::Hour)) => F::DayToHour,
        (D::Day, Some(D::Minute)) => F::DayToMinute,
        (D::Day, Some(D::Second)) => F::DayToSecond,
        (D::Hour, Some(D::Minute)) => F::HourToMinute,
        (D::Hour, Some(D::Second)) => F::HourToSecond,
        (D::Minute, Some(D::Second)) => F::MinuteToSecond,
        _ => return None,
    })
}

/// The lower-case name of a field of EXTRACT or an interval.
pub(super) fn field_name(field: &DateTimeField) -> String {
    match field {
        DateTimeField::Custom(ident) => ident.value.to_lowercase(),
        other => other.to_string().to_lowercase(),
    }
}

pub(crate) fn unknown_text(text: &str) -> Typed {
    let literal = HirScalar::literal(Datum::String(text), SqlType::Unknown);
    Typed::new(literal, SqlType::Unknown)
}

pub(crate) fn unknown_null() -> Typed {
    Typed::new(HirScalar::null(SqlType::Unknown), SqlType::Unknown)
}

/// int4 if it fits, else int8, else numeric.
pub(crate) fn number(digits: &str, negative: bool) -> Result<Typed, SqlError> {
    let text = if negative {
        format!("-{digits}")
    } else {
        digits.to_owned()
    };
    if let Ok(n) = text.parse::<i32>() {
        return Ok(Typed::new(
            HirScalar::literal(Datum::Int32(n), SqlType::Int32),
            SqlType::Int32,
        ));
    }
    if let Ok(n) = text.parse::<i64>() {
        return Ok(Typed::new(
            HirScalar::literal(Datum::Int64(n), SqlType::Int64),
            SqlType::Int64,
        ));
    }
    let ty = SqlType::Numeric(None);
    let numeric = Decimal::parse(&text).map_err(|_| {
        SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            "numeric constant is out of range",
        )
    })?;
    let arena = RowArena::new();
    let expr = HirScalar::literal(numeric.to_datum(&arena), ty.clone());
    Ok(Typed::new(expr, ty))
}

/// The number that an expression writes, if it is one.
pub(super) fn as_number(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(ValueWithSpan {
            value: Value::Number(digits, _),
            ..
        }) => Some(digits),
        _ => None,
    }
}
