//! Type names of SQL.

use crate::types::missing::{is_missing, unsupported_type};
use repr::{IntervalFields, IntervalTypmod, NumericTypmod, SqlError, SqlState, SqlType};
use syntax::ast::sql::{
    self, ArrayElemTypeDef, CharacterLength, DataType, ExactNumberInfo, ObjectName, ObjectNamePart,
    TimezoneInfo, TypeModifier,
};
use syntax::extension;
use syntax::parse::fold;

/// The type that a name as written means.
pub fn resolve_type(data_type: &DataType) -> Result<SqlType, SqlError> {
    use DataType as D;
    Ok(match data_type {
        D::Bool | D::Boolean => SqlType::Bool,
        D::SmallInt(_) | D::Int2(_) => SqlType::Int16,
        D::Int(_) | D::Integer(_) | D::Int4(_) => SqlType::Int32,
        D::BigInt(_) | D::Int8(_) => SqlType::Int64,
        D::Real | D::Float4 => SqlType::Float32,
        D::DoublePrecision | D::Double(_) | D::Float8 => SqlType::Float64,
        D::Float(info) => float(info)?,
        D::Numeric(info) | D::Decimal(info) | D::Dec(info) => numeric(info)?,
        D::Text => SqlType::Text,
        D::Varchar(length) | D::CharacterVarying(length) | D::CharVarying(length) => {
            SqlType::Varchar(character_length(length.as_ref(), "varchar")?)
        }
        D::Char(length) | D::Character(length) => SqlType::Char(Some(
            character_length(length.as_ref(), "char")?.unwrap_or(1),
        )),
        D::Bit(length) => SqlType::Bit(bit_length(length.or(Some(1)), "bit")?),
        D::BitVarying(length) | D::VarBit(length) => {
            SqlType::VarBit(bit_length(*length, "varbit")?)
        }
        D::Time(p, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => {
            SqlType::TimeTz(precision(*p)?)
        }
        D::Bytea => SqlType::Bytea,
        D::Date => SqlType::Date,
        D::Time(p, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            precision(*p)?.map_or(SqlType::Time, SqlType::TimeDigits)
        }
        D::Timestamp(p, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            SqlType::Timestamp(precision(*p)?)
        }
        D::Timestamp(p, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => {
            SqlType::TimestampTz(precision(*p)?)
        }
        D::Interval {
            fields,
            precision: digits,
        } => interval_type(fields.as_ref().map(declared_fields), precision(*digits)?),
        D::Uuid => SqlType::Uuid,
        // As Materialize has it.
        D::String(None) => SqlType::Text,
        D::Regclass => SqlType::RegClass,
        D::JSON => SqlType::Json,
        D::JSONB => SqlType::Jsonb,
        D::TsVector => SqlType::TsVector,
        D::TsQuery => SqlType::TsQuery,
        D::Array(
            ArrayElemTypeDef::SquareBracket(element, _)
            | ArrayElemTypeDef::Qualified(element, _)
            | ArrayElemTypeDef::AngleBracket(element)
            | ArrayElemTypeDef::Parenthesis(element),
        ) => {
            // The number of dimensions is not part of a type.
            match resolve_type(element)? {
                array @ SqlType::Array(_) => array,
                element => element.array_of(),
            }
        }
        D::Custom(name, modifiers) => custom(name, modifiers)?,
        other => {
            let name = other.to_string().to_lowercase();
            return Err(if is_known_elsewhere(&name) {
                unsupported_type(&name)
            } else {
                SqlError::type_not_found(&name)
            });
        }
    })
}

/// Text, or an array of it, for the type of access privileges: the catalog has them as text.
pub(super) fn access_privileges(data_type: &DataType) -> Option<SqlType> {
    let is_privilege = |ty: &DataType| {
        matches!(ty, DataType::Custom(name, _)
            if matches!(name.to_string().as_str(), "aclitem" | "pg_catalog.aclitem"))
    };
    match data_type {
        ty if is_privilege(ty) => Some(SqlType::Text),
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) if is_privilege(element) => {
            Some(SqlType::Text.array_of())
        }
        _ => None,
    }
}

/// Types that PostgreSQL has and we do not.
fn is_known_elsewhere(name: &str) -> bool {
    let base = name.split(['(', ' ']).next().unwrap_or(name);
    is_missing(base) || matches!(base, "serial" | "bigserial" | "smallserial")
}

fn custom(name: &ObjectName, modifiers: &[TypeModifier]) -> Result<SqlType, SqlError> {
    let mut parts = vec![];
    for part in &name.0 {
        match part {
            ObjectNamePart::Identifier(ident) => parts.push((fold(ident), ident)),
            ObjectNamePart::Function(_) => {
                return Err(SqlError::type_not_found(&name.to_string()));
            }
        }
    }
    let Some((base, ident)) = parts.pop() else {
        return Err(SqlError::type_not_found(""));
    };
    let position = syntax::ast::position(ident.span);
    let qualified = match parts.pop() {
        None => false,
        Some((schema, _)) if schema == "pg_catalog" || schema == "mz_catalog" => true,
        // Dumps name the schema into which an extension was installed.
        Some(_) if extension::has_type(&base) => true,
        Some((schema, _))
            if matches!(schema.as_str(), "public" | "information_schema") && is_missing(&base) =>
        {
            return Err(unsupported_type(&base).at(position));
        }
        Some((schema, _)) => {
            return Err(SqlError::type_not_found(&format!("{schema}.{base}")).at(position));
        }
    };
    // `char` alone is a keyword; quoted or qualified it is the one-byte type.
    let ty = match base.as_str() {
        "decimal" => Some(SqlType::Numeric(None)),
        "string" => Some(SqlType::Text),
        "char" if ident.quote_style.is_none() && !qualified => Some(SqlType::Char(Some(1))),
        "nchar" if ident.quote_style.is_none() && !qualified => Some(SqlType::Char(Some(1))),
        "bool" | "boolean" => Some(SqlType::Bool),
        "any" | "anyelement" | "anyarray" | "unknown" if !qualified => None,
        other => SqlType::from_typname(other),
    };
    let Some(ty) = ty else {
        let error = if is_known_elsewhere(&base) {
            unsupported_type(&base)
        } else {
            SqlError::type_not_found(&base)
        };
        return Err(error.at(position));
    };
    let mut numbers = vec![];
    for modifier in modifiers {
        let modifier = match modifier {
            TypeModifier::Identifier(name) => &name.value,
            TypeModifier::Number(text, _) | TypeModifier::String(text) => text,
        };
        match modifier.parse::<i64>() {
            Ok(n) => numbers.push(n),
            Err(_) => {
                let message = format!("invalid type modifier \"{modifier}\"");
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).at(position));
            }
        }
    }
    with_modifiers(ty, &numbers)
}

fn with_modifiers(ty: SqlType, numbers: &[i64]) -> Result<SqlType, SqlError> {
    let length = |n: i64| u32::try_from(n).ok().filter(|n| *n > 0);
    match (&ty, numbers) {
        (_, []) => Ok(ty),
        (SqlType::Varchar(_), [n]) if length(*n).is_some() => Ok(SqlType::Varchar(length(*n))),
        (SqlType::Char(_), [n]) if length(*n).is_some() => Ok(SqlType::Char(length(*n))),
        (SqlType::Timestamp(_), [p]) => Ok(SqlType::Timestamp(precision(u64::try_from(*p).ok())?)),
        (SqlType::TimestampTz(_), [p]) => {
            Ok(SqlType::TimestampTz(precision(u64::try_from(*p).ok())?))
        }
        (SqlType::Bit(_), [n]) if *n >= 0 => {
            bit_length(Some(n.unsigned_abs()), "bit").map(SqlType::Bit)
        }
        (SqlType::VarBit(_), [n]) if *n >= 0 => {
            bit_length(Some(n.unsigned_abs()), "varbit").map(SqlType::VarBit)
        }
        (SqlType::TimeTz(_), [p]) => Ok(SqlType::TimeTz(precision(u64::try_from(*p).ok())?)),
        (SqlType::Time, [p]) => {
            let digits = precision(u64::try_from(*p).ok())?;
            Ok(digits.map_or(SqlType::Time, SqlType::TimeDigits))
        }
        (SqlType::Interval, [p]) => Ok(interval_type(None, precision(u64::try_from(*p).ok())?)),
        (SqlType::Numeric(_), [p]) => numeric_typmod(*p, 0),
        (SqlType::Numeric(_), [p, s]) => numeric_typmod(*p, *s),
        _ => {
            let message = format!("type modifier is not allowed for type \"{}\"", ty.typname());
            Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
        }
    }
}

/// A bit is held as a character, and has its limit.
fn bit_length(length: Option<u64>, ty: &str) -> Result<Option<u32>, SqlError> {
    let length = length.map(|length| CharacterLength::IntegerLength { length, unit: None });
    character_length(length.as_ref(), ty)
}

fn character_length(length: Option<&CharacterLength>, ty: &str) -> Result<Option<u32>, SqlError> {
    /// PostgreSQL's limit.
    const LENGTH_MAX: u64 = 10_485_760;
    match length {
        None => Ok(None),
        Some(CharacterLength::IntegerLength { length: 0, .. }) => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("length for type {ty} must be at least 1"),
        )),
        Some(CharacterLength::IntegerLength { length, .. }) if *length <= LENGTH_MAX => {
            Ok(Some(*length as u32))
        }
        Some(_) => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("length for type {ty} cannot exceed {LENGTH_MAX}"),
        )),
    }
}

/// The digits after the second.
pub fn precision(precision: Option<u64>) -> Result<Option<u8>, SqlError> {
    // PostgreSQL reduces a larger precision to the largest there is, with a warning.
    Ok(precision.map(|p| p.min(6) as u8))
}

/// `interval`, with the fields and the digits after the second that it keeps.
pub fn interval_type(fields: Option<IntervalFields>, digits: Option<u8>) -> SqlType {
    match (fields, digits) {
        (None, None) => SqlType::Interval,
        (fields, digits) => SqlType::IntervalOf(IntervalTypmod {
            fields: fields.unwrap_or(IntervalFields::All),
            digits,
        }),
    }
}

fn declared_fields(fields: &sql::IntervalFields) -> IntervalFields {
    use sql::IntervalFields as F;
    match fields {
        F::Year => IntervalFields::Year,
        F::Month => IntervalFields::Month,
        F::Day => IntervalFields::Day,
        F::Hour => IntervalFields::Hour,
        F::Minute => IntervalFields::Minute,
        F::Second => IntervalFields::Second,
        F::YearToMonth => IntervalFields::YearToMonth,
        F::DayToHour => IntervalFields::DayToHour,
        F::DayToMinute => IntervalFields::DayToMinute,
        F::DayToSecond => IntervalFields::DayToSecond,
        F::HourToMinute => IntervalFields::HourToMinute,
        F::HourToSecond => IntervalFields::HourToSecond,
        F::MinuteToSecond => IntervalFields::MinuteToSecond,
    }
}

fn float(info: &ExactNumberInfo) -> Result<SqlType, SqlError> {
    match info {
        ExactNumberInfo::None => Ok(SqlType::Float64),
        ExactNumberInfo::Precision(1..=24) => Ok(SqlType::Float32),
        ExactNumberInfo::Precision(25..=53) => Ok(SqlType::Float64),
        ExactNumberInfo::Precision(0) => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "precision for type float must be at least 1 bit",
        )),
        ExactNumberInfo::Precision(_) | ExactNumberInfo::PrecisionAndScale(..) => {
            Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "precision for type float must be less than 54 bits",
            ))
        }
    }
}

fn numeric(info: &ExactNumberInfo) -> Result<SqlType, SqlError> {
    match info {
        ExactNumberInfo::None => Ok(SqlType::Numeric(None)),
        ExactNumberInfo::Precision(p) => numeric_typmod(*p as i64, 0),
        ExactNumberInfo::PrecisionAndScale(p, s) => numeric_typmod(*p as i64, *s),
    }
}

fn numeric_typmod(precision: i64, scale: i64) -> Result<SqlType, SqlError> {
    if !(1..=1000).contains(&precision) {
        let message = format!("NUMERIC precision {precision} must be between 1 and 1000");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    if !(-1000..=1000).contains(&scale) {
        let message = format!("NUMERIC scale {scale} must be between -1000 and 1000");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(SqlType::Numeric(Some(NumericTypmod {
        precision: precision as u16,
        scale: scale as i16,
    })))
}
