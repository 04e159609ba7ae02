//! Aggregates with an ORDER BY of their own: their values are collected with the sort keys, then
//! put in order here.

use crate::scalar::eval::EvalCtx;
use crate::scalar::func::text::check_length;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::{ArrayDim, Datum, Level, RowArena, SqlError, SqlState, SqlType};
use std::cmp::Ordering;

pub(crate) static TABLE: &[FuncDef] = &[
    // array_ordered(array of records (keys, value), order): the values as an array.
    // Arrays become one array with another dimension.
    FuncDef::null_aware("array_ordered", array_ordered)
        .nullable()
        .erring(),
    // string_ordered(array of records (keys, value, separator), order): the values, each after the
    // first preceded by its separator.
    FuncDef::null_aware("string_ordered", string_ordered).nullable(),
    // The same of bytea.
    FuncDef::null_aware("bytes_ordered", bytes_ordered)
        .nullable()
        .erring()
        .since(Level(1)),
];

/// The records in the order that `order` says, two letters for each key: `a`scending or
/// `d`escending, NULLs `f`irst or `l`ast. NULL records are those that the aggregate's FILTER left
/// out.
pub(crate) fn sorted<'a>(records: Datum<'a>, order: &str) -> Vec<Vec<Datum<'a>>> {
    let Datum::Array(array) = records else {
        return vec![];
    };
    let mut rows: Vec<Vec<Datum<'a>>> = array
        .iter()
        .filter_map(|d| match d {
            Datum::Record(record) => Some(record.iter().collect()),
            _ => None,
        })
        .collect();
    rows.sort_by(|l, r| compare(l, r, order));
    rows
}

pub(super) fn compare(left: &[Datum<'_>], right: &[Datum<'_>], order: &str) -> Ordering {
    compare_pairs(left.iter().copied().zip(right.iter().copied()), order)
}

/// For each key of an order: whether it descends, and whether its NULLs come last.
#[inline]
pub(crate) fn directions(order: &str) -> impl Iterator<Item = (bool, bool)> {
    let codes = order.as_bytes().as_chunks().0.iter();
    codes.map(|[direction, nulls]| (*direction == b'd', *nulls != b'f'))
}

#[inline]
pub(crate) fn compare_pairs<'a, 'b>(
    keys: impl Iterator<Item = (Datum<'a>, Datum<'b>)>,
    order: &str,
) -> Ordering {
    for ((is_descending, nulls_last), (l, r)) in directions(order).zip(keys) {
        let ordering = match (l.is_null(), r.is_null()) {
            (true, true) => Ordering::Equal,
            (true, false) if nulls_last => Ordering::Greater,
            (true, false) => Ordering::Less,
            (false, true) if nulls_last => Ordering::Less,
            (false, true) => Ordering::Greater,
            (false, false) if is_descending => r.cmp(&l),
            (false, false) => l.cmp(&r),
        };
        if ordering.is_ne() {
            return ordering;
        }
    }
    Ordering::Equal
}

fn array_ordered<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let rows = sorted(a[0], a[1].unwrap_str());
    if rows.is_empty() {
        return Ok(Datum::Null);
    }
    let values: Vec<Datum<'_>> = rows.iter().filter_map(|row| row.last().copied()).collect();
    if values.iter().any(|v| matches!(v, Datum::Array(_))) {
        stacked(&values, arena)
    } else {
        Ok(crate::scalar::func::array::list(&values, arena))
    }
}

/// Arrays of equal dimensions as one array.
fn stacked<'a>(values: &[Datum<'a>], arena: &'a RowArena) -> EvalResult<'a> {
    let mut dims: Option<Vec<ArrayDim>> = None;
    for value in values {
        let Datum::Array(array) = value else {
            return Err(SqlError::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "cannot accumulate null arrays",
            ));
        };
        let inner: Vec<ArrayDim> = array.dims().collect();
        if inner.is_empty() {
            return Err(SqlError::new(
                SqlState::ARRAY_SUBSCRIPT_ERROR,
                "cannot accumulate empty arrays",
            ));
        }
        if dims.as_ref().is_some_and(|dims| *dims != inner) {
            let message = "cannot accumulate arrays of different dimensionality";
            return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
        }
        dims = Some(inner);
    }
    crate::scalar::func::array::make_array(values, arena)
}

fn string_ordered<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let mut text: Option<String> = None;
    for row in sorted(a[0], a[1].unwrap_str()) {
        let [.., value, separator] = row.as_slice() else {
            continue;
        };
        let Datum::String(value) = value else {
            continue;
        };
        match &mut text {
            None => text = Some((*value).to_owned()),
            Some(text) => {
                if let Datum::String(separator) = separator {
                    text.push_str(separator);
                }
                text.push_str(value);
            }
        }
    }
    Ok(text.map_or(Datum::Null, |text| Datum::String(arena.push_string(text))))
}

fn bytes_ordered<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let mut bytes: Option<Vec<u8>> = None;
    for row in sorted(a[0], a[1].unwrap_str()) {
        let [.., Datum::Bytes(value), separator] = row.as_slice() else {
            continue;
        };
        let is_first = bytes.is_none();
        let joined = bytes.get_or_insert_default();
        if !is_first && let Datum::Bytes(separator) = separator {
            joined.extend_from_slice(separator);
        }
        joined.extend_from_slice(value);
        check_length(joined.len())?;
    }
    Ok(bytes.map_or(Datum::Null, |bytes| Datum::Bytes(arena.push_bytes(&bytes))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scalar::{Func, ScalarExpr};
    use repr::{Row, RowPacker};

    fn records(rows: &[&[Datum<'_>]]) -> Row {
        let arena = RowArena::new();
        let records: Vec<Datum<'_>> = rows
            .iter()
            .map(|r| arena.make_datum(|p| p.push_record(r.iter())))
            .collect();
        let mut packer = RowPacker::new();
        packer.push_list(records.iter());
        packer.finish_row()
    }

    #[test]
    fn keys_decide_the_order_and_null_values_are_not_joined() {
        let rows = records(&[
            &[Datum::Int32(1), Datum::String("a"), Datum::String("-")],
            &[Datum::Null, Datum::String("n"), Datum::String("+")],
            &[Datum::Int32(2), Datum::Null, Datum::String("*")],
            &[Datum::Int32(3), Datum::String("c"), Datum::String("/")],
        ]);
        let ty = SqlType::Record(vec![]).array_of().nullable(false);
        let call = |order: &str| {
            let order = ScalarExpr::literal(Datum::String(order), SqlType::Text);
            let args = vec![ScalarExpr::Literal(Ok(rows.clone()), ty.clone()), order];
            let call = ScalarExpr::call(Func::get("string_ordered"), args, SqlType::Text);
            let arena = RowArena::new();
            call.eval(&EvalCtx::default(), &[], &arena)
                .unwrap()
                .unwrap_str()
                .to_owned()
        };
        assert_eq!(call("dl"), "c-a+n");
        assert_eq!(call("af"), "n-a/c");
    }
}
