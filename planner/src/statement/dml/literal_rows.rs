//! Packs the literal rows of an INSERT without planning an expression for each value.
//!
//! The values are those that the expressions would have. If one of them fails or is no constant, the caller
//! plans the statement's whole tree instead, which also finds the position of an error.

use super::{INSERTED, Target, assign, ignores};
use crate::hir::{Hir, HirScalar};
use crate::query::QueryContext;
use crate::query::expr::literal::{number, unknown_null, unknown_text};
use crate::statement::StatementContext;
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use repr::format::read_datum;
use repr::{Datum, RowArena, RowPacker, SqlType};
use syntax::ast::literal_rows::{Literal, LiteralRows};

pub(super) enum PackedRows {
    /// With all columns of the table.
    Whole(Hir),
    /// With these columns of the table, and then the number of the row. The defaults of the others are
    /// computed for each row.
    Given(Hir, Vec<usize>),
}

/// `columns` are those that the statement names, or all. No default is planned here, because the planner
/// counts the calls of sequences that it has seen.
pub(super) fn pack(
    scx: &StatementContext<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    columns: &[usize],
    rows: &LiteralRows,
) -> Option<PackedRows> {
    // The columns to be packed, each with its place among the literals. Without one it is NULL.
    let mut sources = vec![];
    for column in 0..target.desc.arity() {
        let is_default =
            |i: &usize| (0..rows.height()).all(|row| rows.get(row, *i) == Literal::Default);
        let given = columns.iter().position(|c| *c == column);
        match given.filter(|i| !is_default(i)) {
            Some(i) if !ignores(scx, target, column).ok()? => {
                target.check_given(column, INSERTED).ok()?;
                sources.push((column, Some(i)));
            }
            Some(_) | None if target.default(column).is_none() => sources.push((column, None)),
            Some(_) | None => {}
        }
    }
    let is_whole = sources.len() == target.desc.arity();

    let type_of = |column: usize| &target.desc.types[column].ty;
    let types = sources.iter().map(|(c, _)| type_of(*c).clone());
    let mut types = Vec::from_iter(types.map(|ty| ty.nullable(false)));
    let (mut packer, mut packed) = (RowPacker::new(), Vec::with_capacity(rows.height()));
    for row in 0..rows.height() {
        plan::budget::checkpoint();
        let arena = RowArena::new();
        for ((column, place), ty) in sources.iter().zip(&mut types) {
            let mut push = |value: Datum<'_>| {
                ty.nullable |= value.is_null();
                packer.push(value);
            };
            let literal = place.map_or(Literal::Null, |i| rows.get(row, i));
            match read(planner, &literal, type_of(*column), &arena) {
                Some(value) => push(value),
                None => push(planned(planner, target, *column, &literal)?.as_literal()?),
            }
        }
        if !is_whole {
            packer.push(Datum::Int64(row as i64));
        }
        packed.push(packer.finish_row());
    }
    types.extend((!is_whole).then(|| SqlType::Int64.nullable(false)));
    let rows = Hir::Constant {
        rows: packed,
        types,
    };
    Some(match is_whole {
        true => PackedRows::Whole(rows),
        false => PackedRows::Given(rows, sources.into_iter().map(|(c, _)| c).collect()),
    })
}

/// The value of a literal, where the input function of the column's type gives what its casts would.
fn read<'a>(
    planner: &QueryContext<'_>,
    literal: &'a Literal<'_>,
    ty: &SqlType,
    arena: &'a RowArena,
) -> Option<Datum<'a>> {
    use SqlType as T;
    let input = |text: &'a str| read_datum(ty, text, &planner.session.eval.format, arena).ok();
    match (literal, ty) {
        (Literal::Null, _) => Some(Datum::Null),
        (Literal::Bool(value), T::Bool) => Some(Datum::Bool(*value)),
        (Literal::Number(text), T::Int16 | T::Int32 | T::Int64 | T::Numeric(_)) => input(text),
        // Integers and numerics have no negative zero.
        (Literal::Number(text), T::Float64) => input(text).filter(|n| n.unwrap_float64() != 0.0),
        (Literal::String(_, Some(cast)), _) if !cast.same_base(ty) => None,
        (Literal::String(text, _), T::Text | T::Varchar(_) | T::Uuid | T::Jsonb | T::Bytea)
        | (Literal::String(text, _), T::Date | T::Timestamp(_) | T::TimestampTz(_))
        | (Literal::String(text, _), T::Bool | T::Int16 | T::Int32 | T::Int64 | T::Numeric(_)) => {
            input(text)
        }
        (_, _) => None,
    }
}

/// The value of any literal, as the expression of one is planned.
fn planned(
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    column: usize,
    literal: &Literal<'_>,
) -> Option<HirScalar> {
    let typed = match literal {
        Literal::Default if target.default(column).is_some() => return None,
        Literal::Default | Literal::Null => unknown_null(),
        Literal::Bool(value) => Typed::bool(HirScalar::bool(*value)),
        Literal::Number(text) => number(text, false).ok()?,
        Literal::String(text, None) => unknown_text(text),
        Literal::String(text, Some(ty)) => {
            let cast = planner
                .coercer()
                .coerce(unknown_text(text), ty, CastContext::Explicit);
            Typed::new(cast.ok()?, (*ty).clone())
        }
    };
    assign(planner, target, column, typed).ok()
}
