//! Calls that turn values into JSON. A datum does not tell which texts are `json`, nor the names of
//! a record's fields: the functions get that as one more argument, the *shape*
//! ([`plan::scalar::func`]'s `json/build.rs` says what is in it).

use super::{Candidate, exact};
use crate::hir::HirScalar;
use crate::types::cast::{self, CastContext};
use crate::types::coerce::{Coercer, Typed};
use crate::types::fields::FieldNames;
use plan::scalar::catalog_fns::has_names;
use repr::json::JsonbWriter;
use repr::{RowArena, SqlError, SqlState, SqlType};
use syntax::error::unsupported_feature;

/// A call of one of these functions, with its arguments as they were written; none for all others.
pub(super) fn build(
    coercer: &Coercer<'_>,
    candidate: &Candidate<'_>,
    args: &[Typed],
) -> Result<Option<Typed>, SqlError> {
    let (func, ret) = (candidate.signature.func, candidate.ret.clone());
    let binary = ret == SqlType::Jsonb;
    let mut built = vec![];
    match func {
        "to_json" | "to_jsonb" | "to_json_pretty" => {
            if args[0].is_unknown() {
                let message = "could not determine polymorphic type because input has type unknown";
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
            }
            let (value, shape) = with_shape(coercer, args[0].clone())?;
            built.push(value.expr);
            built.push(shape);
            if let Some(pretty) = args.get(1) {
                let pretty = pretty.clone();
                built.push(coercer.coerce(pretty, &SqlType::Bool, CastContext::Implicit)?);
            }
        }
        "json_build_array" | "jsonb_build_array" => {
            for arg in args {
                built.push(to_json(coercer, arg.clone(), binary)?);
            }
        }
        "json_build_object" | "jsonb_build_object" => {
            if !args.len().is_multiple_of(2) {
                let message = "argument list must have even number of elements";
                return Err(
                    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_hint(format!(
                        "The arguments of {func}() must consist of alternating keys and values."
                    )),
                );
            }
            for pair in args.as_chunks::<2>().0 {
                built.push(key(coercer, pair[0].clone())?);
                built.push(to_json(coercer, pair[1].clone(), binary)?);
            }
        }
        _ => return Ok(None),
    }
    exact(func, built, ret).map(Some)
}

/// The value as `json` or `jsonb`; SQL NULL stays NULL.
pub fn to_json(coercer: &Coercer<'_>, value: Typed, binary: bool) -> Result<HirScalar, SqlError> {
    let (func, ty) = if binary {
        ("to_jsonb", SqlType::Jsonb)
    } else {
        ("to_json", SqlType::Json)
    };
    if value.ty == ty {
        return Ok(value.expr);
    }
    let (value, shape) = with_shape(coercer, value)?;
    cast::call(func, vec![value.expr, shape], ty)
}

/// The value as the key of an object.
pub fn key(coercer: &Coercer<'_>, value: Typed) -> Result<HirScalar, SqlError> {
    if value.ty == SqlType::Text || value.is_unknown() {
        return Ok(coercer.concrete(value)?.expr);
    }
    let (value, shape) = with_shape(coercer, value)?;
    cast::call("json_key", vec![value.expr, shape], SqlType::Text)
}

/// A value that can become JSON, and its shape.
pub fn with_shape(coercer: &Coercer<'_>, value: Typed) -> Result<(Typed, HirScalar), SqlError> {
    let Typed {
        collation: _,
        mut expr,
        mut ty,
        names,
        position,
    } = coercer.concrete(value)?;
    // Names of the catalog are read here.
    if has_names(&ty) && !matches!(ty, SqlType::Record(_)) {
        let text = match ty {
            SqlType::Array(_) => SqlType::Text.array_of(),
            _ => SqlType::Text,
        };
        expr = cast::apply(expr, &ty, &text)?;
        super::configuration::add_names(coercer.session, &mut expr);
        ty = text;
    }
    let arena = RowArena::new();
    let mut writer = JsonbWriter::new();
    put_shape(&ty, &names, &mut writer).map_err(|e| e.at(position))?;
    let shape = writer.finish(&arena)?;
    let shape = HirScalar::literal(shape, SqlType::Jsonb);
    Ok((Typed::new(expr, ty), shape))
}

fn put_shape(ty: &SqlType, names: &FieldNames, writer: &mut JsonbWriter) -> Result<(), SqlError> {
    match ty {
        SqlType::Json => writer.bool(true),
        SqlType::Array(element) => put_shape(element, names, writer)?,
        SqlType::Record(types) if has_names(ty) => {
            let named = types.iter().find(|ty| has_names(ty)).unwrap_or(ty);
            return Err(
                unsupported_feature(format!("a record with a {named} as JSON"))
                    .with_hint("Cast the column to text."),
            );
        }
        SqlType::Record(_) | SqlType::Composite(_) => {
            let types = ty.fields().unwrap_or_default();
            let fields = names.fields();
            if fields.len() != types.len() {
                return Err(unsupported_feature(
                    "a record whose column names are not known as JSON",
                )
                .with_hint("Use the name of a table or subquery as the value."));
            }
            writer.begin_array()?;
            for (field, ty) in fields.iter().zip(types) {
                writer.begin_array()?;
                writer.string(&field.name)?;
                put_shape(ty, &field.names, writer)?;
                writer.end()?;
            }
            writer.end()?;
        }
        _ => writer.null(),
    }
    Ok(())
}
