//! Casts of arrays, element by element.

use crate::scalar::eval::EvalCtx;
use crate::scalar::func::array::check_size;
use crate::scalar::func::{EvalResult, Func, FuncDef, Kind};
use repr::{ArrayDim, Datum, Level, RowArena, SqlError, SqlState, SqlType};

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
    let array = a[0].unwrap_array();
    let mut elements = Vec::with_capacity(array.len());
    for value in array {
        elements.push(match cast.kind {
            Kind::Strict(_) if value.is_null() => Datum::Null,
            Kind::Strict(f) | Kind::NullAware(f) => f(ctx, &element, &[value], arena)?,
            Kind::Lazy(_) => return Err(unknown()),
        });
    }
    check_size(&elements)?;
    let dims: Vec<ArrayDim> = array.dims().collect();
    Ok(arena.make_datum(|packer| packer.push_array(&dims, elements.iter())))
}
