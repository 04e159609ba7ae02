//! `enum_first`, `enum_last` and `enum_range`: they ask for a type, and their arguments only say
//! which.

use crate::func;
use crate::hir::HirScalar;
use crate::query::QueryContext;
use crate::types::cast::{self, CastContext};
use crate::types::coerce::Typed;
use repr::{Datum, EnumType, RowArena, SqlError, SqlState, SqlType};
use std::sync::Arc;

/// The call, if it is of one of these functions.
pub(super) fn enum_function(
    qcx: &QueryContext<'_>,
    name: &str,
    args: &[Typed],
    at: usize,
) -> Result<Option<Typed>, SqlError> {
    let arguments = match name {
        "enum_first" | "enum_last" => 1..=1,
        "enum_range" => 1..=2,
        _ => return Ok(None),
    };
    let types: Vec<SqlType> = args.iter().map(|arg| arg.ty.clone()).collect();
    let missing = || func::no_function(name, &types, at);
    if !arguments.contains(&args.len()) {
        return Err(missing());
    }
    let mut known = types.iter().filter(|ty| **ty != SqlType::Unknown);
    let ty = match known.next() {
        Some(SqlType::Enum(ty)) => ty,
        Some(_) => return Err(missing()),
        None => {
            let message = "could not determine polymorphic type because input has type unknown";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(at));
        }
    };
    if known.any(|other| *other != SqlType::Enum(Arc::clone(ty))) {
        return Err(missing());
    }
    if name != "enum_range" {
        return end(ty, name == "enum_first").map(Some);
    }
    let own = SqlType::Enum(Arc::clone(ty));
    let mut limits = vec![];
    for arg in args.iter().filter(|_| args.len() == 2) {
        let coercer = qcx.coercer();
        limits.push(coercer.coerce(arg.clone(), &own, CastContext::Implicit)?);
    }
    limits.resize(2, HirScalar::null(own.clone()));
    limits.insert(0, labels(ty));
    let result = own.array_of();
    let range = cast::call("enum_range", limits, result.clone())?;
    Ok(Some(Typed::new(range, result)))
}

/// The first or the last label; NULL if there is none.
fn end(ty: &Arc<EnumType>, is_first: bool) -> Result<Typed, SqlError> {
    let label = if is_first {
        ty.labels.first()
    } else {
        ty.labels.last()
    };
    let value = label.map_or(Datum::Null, |label| Datum::Enum(label.value.get()));
    let ty = SqlType::Enum(Arc::clone(ty));
    let value = HirScalar::literal(value, ty.clone());
    Ok(Typed::new(
        cast::call("enum_end", vec![value], ty.clone())?,
        ty,
    ))
}

fn labels(ty: &Arc<EnumType>) -> HirScalar {
    let arena = RowArena::new();
    let labels = ty.labels.iter();
    let labels: Vec<Datum<'_>> = labels.map(|l| Datum::Enum(l.value.get())).collect();
    let labels = arena.make_datum(|packer| packer.push_list(labels.iter()));
    HirScalar::literal(labels, SqlType::Enum(Arc::clone(ty)).array_of())
}
