//! Casts of `jsonb`.

use super::{FuncDef, invalid};
use crate::scalar::eval::EvalCtx;
use crate::scalar::func::Func;
use repr::json::JsonValue;
use repr::{Datum, Level, SqlError, SqlState, SqlType};

pub(super) static TABLE: &[FuncDef] = &[
    // jsonb to boolean or a number: the call's type.
    FuncDef::fallible("jsonb_to_value", |ctx, ty, a, arena| {
        let value = a[0].unwrap_jsonb().value();
        let kind = match (value, ty) {
            (JsonValue::Bool(value), SqlType::Bool) => return Ok(Datum::Bool(value)),
            (JsonValue::Number(number), ty) if *ty != SqlType::Bool => {
                return number_as(ctx, number, ty, arena);
            }
            (JsonValue::Null, _) => "null",
            (JsonValue::Bool(_), _) => "boolean",
            (JsonValue::Number(_), _) => "numeric",
            (JsonValue::String(_), _) => "string",
            (JsonValue::Array(_), _) => "array",
            (JsonValue::Object(_), _) => "object",
        };
        let ty = ty.base_name();
        Err(invalid(format!("cannot cast jsonb {kind} to type {ty}")))
    })
    .since(Level(1)),
];

/// As a cast of the numeric.
fn number_as<'a>(
    ctx: &EvalCtx,
    number: Datum<'a>,
    ty: &SqlType,
    arena: &'a repr::RowArena,
) -> Result<Datum<'a>, SqlError> {
    let name = match ty {
        SqlType::Int16 => "cast_numeric_to_int2",
        SqlType::Int32 => "cast_numeric_to_int4",
        SqlType::Int64 => "cast_numeric_to_int8",
        SqlType::Float32 => "cast_numeric_to_float4",
        SqlType::Float64 => "cast_decimal_to_float8",
        _ => return Ok(number),
    };
    let func = Func::get(name);
    match func.def().kind {
        crate::scalar::func::Kind::Strict(f) => f(ctx, ty, &[number], arena),
        crate::scalar::func::Kind::NullAware(_) | crate::scalar::func::Kind::Lazy(_) => Err(
            SqlError::new(SqlState::INTERNAL_ERROR, format!("{name} is no cast")),
        ),
    }
}
