//! The casts there are, and where they are applied.

use crate::hir::HirScalar;
use CastContext::{Assignment, Explicit, Implicit};
use plan::Func;
use plan::scalar::Unmaterializable;
use plan::scalar::catalog_fns::{self, RegKind};
use repr::{Datum, SqlError, SqlType};
use syntax::error::unsupported_feature;

/// How freely a cast is applied, from the freest on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CastContext {
    /// Anywhere an expression of the target type is wanted.
    Implicit,
    /// When a value is stored in a column.
    Assignment,
    /// Only where CAST or `::` is written.
    Explicit,
}

/// Types held as OIDs.
pub fn is_oid_like(ty: &SqlType) -> bool {
    matches!(
        ty,
        SqlType::Oid
            | SqlType::RegClass
            | SqlType::RegType
            | SqlType::RegProc
            | SqlType::RegNamespace
            | SqlType::RegRole
            | SqlType::RegProcedure
            | SqlType::RegOper
            | SqlType::RegOperator
            | SqlType::RegCollation
            | SqlType::RegConfig
            | SqlType::RegDictionary
    )
}

/// Types held as strings.
pub fn is_string(ty: &SqlType) -> bool {
    matches!(
        ty,
        SqlType::Text
            | SqlType::Varchar(_)
            | SqlType::Char(_)
            | SqlType::Name
            | SqlType::PgChar
            | SqlType::Unknown
    )
}

/// Types that take the collations and operator classes of text.
pub fn is_collatable(ty: &SqlType) -> bool {
    is_string(ty) || *ty == SqlType::Citext
}

/// The freest context in which a value of type `from` becomes one of type `to`; modifiers do not
/// matter.
pub fn cast_context(from: &SqlType, to: &SqlType) -> Option<CastContext> {
    use SqlType as T;
    if from.same_base(to) {
        return Some(Implicit);
    }
    let context = match (from, to) {
        (T::Unknown, _) => Implicit,
        (_, T::Any) => Implicit,
        (T::Int16, T::Int32 | T::Int64 | T::Float32 | T::Float64 | T::Numeric(_)) => Implicit,
        (T::Int32, T::Int64 | T::Float32 | T::Float64 | T::Numeric(_)) => Implicit,
        (T::Int64, T::Float32 | T::Float64 | T::Numeric(_)) => Implicit,
        (T::Numeric(_), T::Float32 | T::Float64) => Implicit,
        (T::Float32, T::Float64) => Implicit,
        (
            T::Int32 | T::Int64 | T::Numeric(_) | T::Float32 | T::Float64,
            T::Int16 | T::Int32 | T::Int64 | T::Numeric(_) | T::Float32,
        ) => Assignment,
        (T::Int32, T::Bool) | (T::Bool, T::Int32) => Explicit,
        (T::Int16 | T::Int32 | T::Int64, to) if is_oid_like(to) => Implicit,
        (from, T::Int32 | T::Int64) if is_oid_like(from) => Assignment,
        (T::Oid, to) if is_oid_like(to) => Implicit,
        (from, T::Oid) if is_oid_like(from) => Implicit,
        (T::RegProc, T::RegProcedure) | (T::RegProcedure, T::RegProc) => Implicit,
        (T::RegOper, T::RegOperator) | (T::RegOperator, T::RegOper) => Implicit,
        (T::Text | T::Varchar(_) | T::Name, T::RegClass) => Implicit,
        (T::Text | T::Varchar(_) | T::Char(_), T::Text | T::Varchar(_) | T::Char(_) | T::Name) => {
            Implicit
        }
        (T::Name | T::PgChar, T::Text) => Implicit,
        (T::Name | T::PgChar, T::Varchar(_) | T::Char(_)) => Assignment,
        (T::Text | T::Varchar(_) | T::Char(_), T::PgChar) => Assignment,
        (T::PgChar, T::Int32) | (T::Int32, T::PgChar) => Explicit,
        (T::Date, T::Timestamp(_) | T::TimestampTz(_)) => Implicit,
        (T::Timestamp(_), T::TimestampTz(_)) => Implicit,
        (T::Time | T::TimeDigits(_), T::Interval | T::IntervalOf(_)) => Implicit,
        (T::Timestamp(_) | T::TimestampTz(_), T::Date | T::Time | T::TimeDigits(_)) => Assignment,
        (T::TimestampTz(_), T::Timestamp(_)) => Assignment,
        (T::Interval | T::IntervalOf(_), T::Time | T::TimeDigits(_)) => Assignment,
        (
            T::Int32 | T::Int64 | T::Numeric(_) | T::Timestamp(_) | T::TimestampTz(_) | T::Date,
            T::MzTimestamp,
        ) => Implicit,
        (T::MzTimestamp, T::Int64 | T::Numeric(_) | T::Timestamp(_) | T::TimestampTz(_)) => {
            Explicit
        }
        (T::Int2Vector, T::Array(e)) if **e == T::Int16 => Implicit,
        (T::OidVector, T::Array(e)) if **e == T::Oid => Implicit,
        (T::OidVector, T::Array(e)) if is_oid_like(e) => Explicit,
        (T::Array(a), T::Array(b)) => return cast_context(a, b),
        // Any row where any is wanted.
        (T::Record(_) | T::Composite(_), T::Record(to)) if to.is_empty() => Implicit,
        (T::Composite(from), T::Record(to)) if from.types == *to => Implicit,
        // The fields decide: see `Coercer::composite`.
        (T::Record(_), T::Composite(_)) => Implicit,
        (T::Time | T::TimeDigits(_), T::TimeTz(_)) => Implicit,
        (T::TimeTz(_), T::Time | T::TimeDigits(_)) | (T::TimestampTz(_), T::TimeTz(_)) => {
            Assignment
        }
        (T::Bit(_), T::VarBit(_)) | (T::VarBit(_), T::Bit(_)) => Implicit,
        (T::Int32 | T::Int64, T::Bit(_)) | (T::Bit(_), T::Int32 | T::Int64) => Explicit,
        (T::Citext, T::Text | T::Varchar(_)) => Implicit,
        (_, T::Citext) => Assignment,
        (T::Citext, to) if !matches!(to, T::Char(_)) => Explicit,
        (T::Cidr, T::Inet) => Implicit,
        (T::Range(a), T::Multirange(b)) if a == b => Explicit,
        (T::Inet, T::Cidr) => Assignment,
        (T::Json, T::Jsonb) | (T::Jsonb, T::Json) => Assignment,
        (
            T::Jsonb,
            T::Bool | T::Int16 | T::Int32 | T::Int64 | T::Float32 | T::Float64 | T::Numeric(_),
        ) => Explicit,
        // PostgreSQL does not count `"char"` as a string type.
        (_, T::PgChar) | (T::PgChar, _) if !is_string(from) || !is_string(to) => return None,
        // Every value has a text form, and every type can be read from one.
        (_, to) if is_string(to) => {
            if matches!(to, T::Text | T::Varchar(_) | T::Char(_) | T::Name) {
                Assignment
            } else {
                Explicit
            }
        }
        (from, _) if is_string(from) => Explicit,
        _ => return None,
    };
    Some(context)
}

/// Casts between base types; the caller checks that the cast exists, and applies the target's
/// modifier.
pub fn apply(expr: HirScalar, from: &SqlType, to: &SqlType) -> Result<HirScalar, SqlError> {
    use SqlType as T;
    let target = to.without_typmod();
    if from.same_base(to) || matches!((from, to), (T::Record(_) | T::Composite(_), T::Record(_))) {
        return Ok(expr);
    }
    let name = match (from, to) {
        (T::Char(_), T::Text | T::Varchar(_) | T::Name) => "cast_bpchar_to_text".to_owned(),
        (from, T::Name) if is_string(from) => "fit_typmod".to_owned(),
        (T::Name | T::Text | T::Varchar(_) | T::Char(_), T::PgChar) => {
            "text_to_byte_char".to_owned()
        }
        (from, to) if cast_takes_length(from, to) => {
            return call(
                &format!("bits_of_{}", from.typname()),
                vec![expr],
                to.clone(),
            );
        }
        (T::Bit(_), T::Int32 | T::Int64) => format!("bits_to_{}", to.typname()),
        (T::Bit(_), T::VarBit(_)) | (T::VarBit(_), T::Bit(_)) => "relabel".to_owned(),
        (T::Time | T::TimeDigits(_), T::TimeTz(_)) => {
            let now = HirScalar::Unmaterializable(Unmaterializable::Now);
            return call("cast_time_to_timetz", vec![expr, now], target);
        }
        (T::Text, T::Citext) => "cast_text_to_citext".to_owned(),
        (T::Citext, T::Text) => "cast_citext_to_text".to_owned(),
        (T::Json, T::Jsonb) | (T::Jsonb, T::Json) | (T::Citext, _) | (_, T::Citext) => {
            let text = apply(expr, from, &T::Text)?;
            return apply(text, &T::Text, to);
        }
        (T::Range(_), T::Multirange(_)) => "range_to_multirange".to_owned(),
        (T::Inet, T::Cidr) => "network_network".to_owned(),
        (T::Inet, T::Text | T::Varchar(_) | T::Char(_)) => "network_show".to_owned(),
        // The type of the call says which.
        (T::Jsonb, to) if !is_string(to) => "jsonb_to_value".to_owned(),
        (T::Int64, T::MzTimestamp) => "int8_as_mz_timestamp".to_owned(),
        (T::Numeric(_), T::MzTimestamp) => "numeric_as_mz_timestamp".to_owned(),
        (from, T::MzTimestamp) if is_string(from) => {
            let number = T::Numeric(None);
            let value = call("text_to_value", vec![expr], number.clone())?;
            return apply(value, &number, to);
        }
        (from, to) if is_string(from) && is_string(to) => "relabel".to_owned(),
        (T::PgChar, T::Int32) | (T::Int32, T::PgChar) => {
            format!("cast_{}_to_{}", from.typname(), to.typname())
        }
        (from, to) if is_oid_like(from) && is_oid_like(to) => "relabel".to_owned(),
        (T::Int2Vector | T::OidVector, T::Array(_)) => "relabel".to_owned(),
        (T::Int2Vector | T::OidVector, T::Name) => {
            let text = apply(expr, from, &T::Text)?;
            return apply(text, &T::Text, to);
        }
        (T::Int2Vector | T::OidVector, to) if is_string(to) => {
            let blank = HirScalar::literal(Datum::String(" "), T::Text);
            return call("array_to_text", vec![expr, blank], target);
        }
        (_, to) if is_string(to) => match (RegKind::of(from), element_kind(from)) {
            (Some(kind), _) => catalog_fns::to_text(kind).to_owned(),
            (None, Some(kind)) => catalog_fns::array_to_text(kind).to_owned(),
            (None, None) => "cast_to_text".to_owned(),
        },
        (from, _) if is_string(from) => match (RegKind::of(to), element_kind(to)) {
            (Some(kind), _) => catalog_fns::from_text(kind).to_owned(),
            (None, Some(_)) => "reg_array_in".to_owned(),
            (None, None) => "text_to_value".to_owned(),
        },
        (T::Array(a), T::Array(b)) if matches!(**a, T::Char(_)) && is_string(b) => {
            "cast_bpchar_array_to_text".to_owned()
        }
        (T::Array(a), T::Array(b)) if is_string(a) && **b == T::Name => "fit_typmod".to_owned(),
        (T::Array(a), T::Array(b)) if is_string(a) && is_string(b) => "relabel".to_owned(),
        (T::Array(a), T::Array(b)) if is_oid_like(a) && is_oid_like(b) => "relabel".to_owned(),
        (T::Array(a), T::Array(b)) if has_fields_of(a, b) => "relabel".to_owned(),
        (T::Array(a), T::Array(b)) => {
            if let Some(cast) = cast_of_elements(a, b)? {
                let cast = HirScalar::literal(Datum::String(cast), T::Text);
                let target = if cast_takes_length(a, b) {
                    to.clone()
                } else {
                    target
                };
                return call("cast_elements", vec![expr, cast], target);
            }
            // All elements at once, through the text form.
            let text = apply(expr, from, &T::Text)?;
            return apply(text, &T::Text, &target);
        }
        (from, to) if is_oid_like(to) => {
            let oid = call(
                &format!("cast_{}_to_oid", from.typname()),
                vec![expr],
                T::Oid,
            )?;
            return match to {
                T::Oid => Ok(oid),
                _ => call("relabel", vec![oid], target),
            };
        }
        (from, to) if is_oid_like(from) => {
            return call(&format!("cast_oid_to_{}", to.typname()), vec![expr], target);
        }
        (T::Float32 | T::Float64, T::Numeric(_)) => {
            format!("cast_{}_to_decimal", from.typname())
        }
        (T::Numeric(_), T::Float64) => "cast_decimal_to_float8".to_owned(),
        (from, to) => format!("cast_{}_to_{}", from.typname(), to.typname()),
    };
    if name == "relabel"
        && let HirScalar::Literal(Ok(row), ty) = expr
    {
        let nullable = ty.nullable;
        return Ok(HirScalar::Literal(Ok(row), target.nullable(nullable)));
    }
    let value = call(&name, vec![expr], target)?;
    if *to == T::Name && name != "fit_typmod" {
        // A name is cut to 63 bytes.
        return call("fit_typmod", vec![value], T::Name);
    }
    Ok(value)
}

/// Whether the target's modifier cannot be applied afterwards: an integer keeps its last bits.
fn cast_takes_length(from: &SqlType, to: &SqlType) -> bool {
    matches!(
        (from, to),
        (SqlType::Int32 | SqlType::Int64, SqlType::Bit(_))
    )
}

/// Whether a record already is a value of the composite type.
fn has_fields_of(record: &SqlType, to: &SqlType) -> bool {
    matches!((record, to), (SqlType::Record(types), SqlType::Composite(of)) if *types == of.types)
}

/// The function that casts the elements of an array, if it is one alone. Texts are read all at
/// once, and so are records and names of the catalog.
fn cast_of_elements(from: &SqlType, to: &SqlType) -> Result<Option<&'static str>, SqlError> {
    let is_name = RegKind::of(from).is_some() || RegKind::of(to).is_some();
    if is_string(from) || is_name || matches!(to, SqlType::Composite(_)) {
        return Ok(None);
    }
    Ok(match apply(HirScalar::column(0), from, to)? {
        HirScalar::Call { func, args, .. } if matches!(args[..], [HirScalar::Column(_)]) => {
            Some(func.name())
        }
        _ => None,
    })
}

/// The kind of object that an array's elements name, for types such as `regclass[]`.
pub(crate) fn element_kind(ty: &SqlType) -> Option<RegKind> {
    match ty {
        SqlType::Array(element) => RegKind::of(element),
        _ => None,
    }
}

/// Brings a value of the right base type to the target's modifier.
pub fn apply_typmod(
    expr: HirScalar,
    from: &SqlType,
    to: &SqlType,
    context: CastContext,
) -> Result<HirScalar, SqlError> {
    if to.typmod() < 0 || from == to {
        return Ok(expr);
    }
    let name = match context {
        Implicit | Explicit => "fit_typmod",
        Assignment => "fit_typmod_assign",
    };
    call(name, vec![expr], to.clone())
}

/// A call of a function that should exist; 0A000 otherwise.
pub fn call(name: &str, args: Vec<HirScalar>, ty: SqlType) -> Result<HirScalar, SqlError> {
    match Func::by_name(name) {
        Some(func) => Ok(HirScalar::Call { func, args, ty }),
        None => Err(unsupported_feature(format!("the function {name}"))),
    }
}

/// An integer literal as a literal of a narrower integer type, if the value fits.
pub fn narrow_integer(literal: &HirScalar, to: &SqlType) -> Option<HirScalar> {
    let value = match literal.as_literal()? {
        Datum::Int16(v) => i64::from(v),
        Datum::Int32(v) => i64::from(v),
        Datum::Int64(v) => v,
        _ => return None,
    };
    let datum = match to {
        SqlType::Int16 => Datum::Int16(i16::try_from(value).ok()?),
        SqlType::Int32 => Datum::Int32(i32::try_from(value).ok()?),
        SqlType::Int64 => Datum::Int64(value),
        _ => return None,
    };
    Some(HirScalar::literal(datum, to.clone()))
}
