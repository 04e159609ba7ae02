//! Casts of arrays, element by element.

use crate::scalar::eval::EvalCtx;
use crate::scalar::func::array::map_elements;
use crate::scalar::func::{EvalResult, Func, FuncDef, Kind};
use repr::{Datum, Level, RowArena, SqlError, SqlState, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    // cast_elements(array, name of the function that casts one)
    FuncDef::fallible("cast_elements", cast_elements)
        .by_session()
        .since(Level(1)),
];

fn cast_elements<'a>(
    ctx: &EvalCtx,
    ty: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let name = a[1].unwrap_str();
    let unknown = || {
        SqlError::new(
            SqlState::INTERNAL_ERROR,
            format!("no cast of elements is named {name}"),
        )
    };
    let cast = Func::by_name(name).ok_or_else(unknown)?;
    let element = ty.element().ok_or_else(unknown)?;
    map_elements(a[0].unwrap_array(), arena, |value| match cast.kind {
        Kind::Strict(_) if value.is_null() => Ok(Datum::Null),
        Kind::Strict(f) | Kind::NullAware(f) => f(ctx, &element, &[value], arena),
        Kind::Lazy(_) => Err(unknown()),
    })
}
