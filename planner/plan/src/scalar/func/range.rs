//! Functions and operators of ranges. Each takes a multirange wherever it takes a range, because it sees only
//! the extents of its arguments. The type of the call says which of the two it returns.

use super::{EvalFn, EvalResult, FuncDef};
use repr::range::{
    Cut, Extent, are_adjacent, extents, hull, intersection, make_multirange, make_range, overlap,
    union,
};
use repr::{
    ArrayDim, Date, Datum, Level, Numeric, PgTimestamp, RowArena, SqlError, SqlState, SqlType,
};

const fn strict(name: &'static str, f: EvalFn) -> FuncDef {
    FuncDef::strict(name, f).since(Level(4))
}

const fn fallible(name: &'static str, f: EvalFn) -> FuncDef {
    FuncDef::fallible(name, f).since(Level(4))
}

pub(super) static TABLE: &[FuncDef] = &[
    FuncDef::null_aware("range_constructor", |_, _, a, arena| {
        let (includes_lower, includes_upper) =
            a.get(2).map_or(Ok((true, false)), |of| flags(*of))?;
        let extent = Extent::of_bounds(
            Cut::lower(a[0], includes_lower),
            Cut::upper(a[1], includes_upper),
        )?;
        Ok(make_range(extent, arena))
    })
    .erring()
    .since(Level(4)),
    strict("range_to_multirange", |_, _, a, arena| {
        Ok(make_multirange(extents(a[0]).collect(), arena))
    }),
    FuncDef::null_aware("multirange_constructor", |_, _, a, arena| {
        if a.iter().any(|range| range.is_null()) {
            let message = "multirange values cannot contain null members";
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        Ok(make_multirange(
            a.iter().copied().flat_map(extents).collect(),
            arena,
        ))
    })
    .erring()
    .since(Level(4)),
    strict("multirange_to_array", |_, _, a, arena| {
        let ranges = Vec::from_iter(extents(a[0]).map(|extent| make_range(Some(extent), arena)));
        let dims = Vec::from_iter((!ranges.is_empty()).then(|| ArrayDim::new(ranges.len())));
        Ok(arena.make_datum(|packer| packer.push_array(&dims, ranges)))
    }),
    strict("range_lower", |_, _, a, _| {
        Ok(hull(a[0]).map_or(Datum::Null, |of| of.lower().value()))
    })
    .nullable(),
    strict("range_upper", |_, _, a, _| {
        Ok(hull(a[0]).map_or(Datum::Null, |of| of.upper().value()))
    })
    .nullable(),
    strict("range_empty", |_, _, a, _| {
        Ok(extents(a[0]).next().is_none().into())
    }),
    strict("range_lower_inc", |_, _, a, _| {
        Ok(hull(a[0]).is_some_and(Extent::includes_lower).into())
    }),
    strict("range_upper_inc", |_, _, a, _| {
        Ok(hull(a[0]).is_some_and(Extent::includes_upper).into())
    }),
    strict("range_lower_inf", |_, _, a, _| {
        Ok(hull(a[0]).is_some_and(|of| of.lower() == Cut::Start).into())
    }),
    strict("range_upper_inf", |_, _, a, _| {
        Ok(hull(a[0]).is_some_and(|of| of.upper() == Cut::End).into())
    }),
    // For joins: no value of the range is less or greater. Those of the empty range are reversed.
    strict("range_least", |_, ty, a, _| {
        Ok(value_of(hull(a[0]).map_or(Cut::End, Extent::lower), ty))
    }),
    strict("range_greatest", |_, ty, a, _| {
        Ok(value_of(hull(a[0]).map_or(Cut::Start, Extent::upper), ty))
    }),
    // For comparisons with the time: exactly the finite times between these two are in a range of times.
    strict("range_first_time", |_, ty, a, _| {
        Ok(time_beside(
            hull(a[0]).map_or(Cut::End, Extent::lower),
            true,
            ty,
        ))
    }),
    strict("range_last_time", |_, ty, a, _| {
        Ok(time_beside(
            hull(a[0]).map_or(Cut::Start, Extent::upper),
            false,
            ty,
        ))
    }),
    strict("range_contains_elem", |_, _, a, _| {
        Ok(extents(a[0]).any(|of| of.contains(a[1])).into())
    })
    .commutes_to("elem_contained_by_range"),
    strict("elem_contained_by_range", |_, _, a, _| {
        Ok(extents(a[1]).any(|of| of.contains(a[0])).into())
    })
    .commutes_to("range_contains_elem"),
    strict("range_contains", |_, _, a, _| {
        Ok(contains(a[0], a[1]).into())
    })
    .commutes_to("range_contained_by"),
    strict("range_contained_by", |_, _, a, _| {
        Ok(contains(a[1], a[0]).into())
    })
    .commutes_to("range_contains"),
    strict(
        "range_overlaps",
        |_, _, a, _| Ok(overlap(a[0], a[1]).into()),
    )
    .commutes_to("range_overlaps"),
    strict("range_before", |_, _, a, _| {
        of_hulls(a, |a, b| a.upper() <= b.lower())
    }),
    strict("range_after", |_, _, a, _| {
        of_hulls(a, |a, b| a.lower() >= b.upper())
    }),
    strict("range_overleft", |_, _, a, _| {
        of_hulls(a, |a, b| a.upper() <= b.upper())
    }),
    strict("range_overright", |_, _, a, _| {
        of_hulls(a, |a, b| a.lower() >= b.lower())
    }),
    strict("range_adjacent", |_, _, a, _| {
        Ok(are_adjacent(a[0], a[1]).into())
    }),
    strict("range_merge", |_, _, a, arena| {
        Ok(make_range(
            a.iter().copied().filter_map(hull).reduce(Extent::hull),
            arena,
        ))
    }),
    fallible("range_union", |_, ty, a, arena| {
        result(
            union(a.iter().copied().flat_map(extents).collect()),
            ty,
            "union",
            arena,
        )
    }),
    fallible("range_minus", |_, ty, a, arena| {
        result(difference(a[0], a[1]), ty, "difference", arena)
    }),
    strict("range_intersect", |_, ty, a, arena| {
        result(
            intersection(a[0], a[1]).collect(),
            ty,
            "intersection",
            arena,
        )
    }),
    // The aggregates, over an array of their values.
    strict("range_agg_finalfn", |_, _, a, arena| {
        let mut values = a[0]
            .unwrap_array()
            .iter()
            .filter(|value| !value.is_null())
            .peekable();
        Ok(match values.peek() {
            Some(_) => make_multirange(values.flat_map(extents).collect(), arena),
            None => Datum::Null,
        })
    })
    .nullable(),
    strict("range_intersect_agg_finalfn", |_, ty, a, arena| {
        let values = Vec::from_iter(a[0].unwrap_array().iter().filter(|value| !value.is_null()));
        // The complement of the union of all complements takes no time for each pair of values.
        let outside = union(
            values
                .iter()
                .flat_map(|value| gaps(extents(*value)))
                .collect(),
        );
        match values.is_empty() {
            true => Ok(Datum::Null),
            false => result(
                gaps(outside.into_iter()).collect(),
                ty,
                "intersection",
                arena,
            ),
        }
    })
    .nullable(),
];

fn flags(text: Datum<'_>) -> Result<(bool, bool), SqlError> {
    if text.is_null() {
        let message = "range constructor flags argument must not be null";
        return Err(SqlError::new(SqlState::DATA_EXCEPTION, message));
    }
    match text.unwrap_str().as_bytes() {
        [lower @ (b'[' | b'('), upper @ (b']' | b')')] => Ok((*lower == b'[', *upper == b']')),
        _ => Err(
            SqlError::new(SqlState::SYNTAX_ERROR, "invalid range bound flags")
                .with_hint("Valid values are \"[]\", \"[)\", \"(]\", and \"()\"."),
        ),
    }
}

/// False if an argument is empty.
fn of_hulls<'a>(args: &[Datum<'a>], test: fn(Extent<'_>, Extent<'_>) -> bool) -> EvalResult<'a> {
    Ok(hull(args[0])
        .zip(hull(args[1]))
        .is_some_and(|(a, b)| test(a, b))
        .into())
}

fn contains(outer: Datum<'_>, inner: Datum<'_>) -> bool {
    intersection(inner, outer).eq(extents(inner))
}

/// The extents before, between and after these, which are ascending.
fn gaps<'a>(extents: impl Iterator<Item = Extent<'a>>) -> impl Iterator<Item = Extent<'a>> {
    let cuts = extents
        .map(|of| (of.lower(), of.upper()))
        .chain([(Cut::End, Cut::End)]);
    cuts.scan(Cut::Start, |from, (lower, upper)| {
        Some(Extent::between(std::mem::replace(from, upper), lower))
    })
    .flatten()
}

fn difference<'a>(a: Datum<'a>, b: Datum<'a>) -> Vec<Extent<'a>> {
    gaps(union(gaps(extents(a)).chain(extents(b)).collect()).into_iter()).collect()
}

fn result<'a>(
    extents: Vec<Extent<'_>>,
    ty: &SqlType,
    operation: &str,
    arena: &'a RowArena,
) -> EvalResult<'a> {
    match ty {
        SqlType::Multirange(_) => Ok(make_multirange(extents, arena)),
        _ if extents.len() <= 1 => Ok(make_range(extents.first().copied(), arena)),
        _ => {
            let message = format!("result of range {operation} would not be contiguous");
            Err(SqlError::new(SqlState::DATA_EXCEPTION, message))
        }
    }
}

/// The value at a cut, or the least or the greatest one of the type.
fn value_of<'a>(cut: Cut<'a>, ty: &SqlType) -> Datum<'a> {
    if let Cut::At { value, .. } = cut {
        return value;
    }
    let timestamps = [PgTimestamp::NEG_INFINITY, PgTimestamp::INFINITY];
    let extremes = match ty {
        SqlType::Int32 => [i32::MIN, i32::MAX].map(Datum::Int32),
        SqlType::Int64 => [i64::MIN, i64::MAX].map(Datum::Int64),
        SqlType::Date => [Date::NEG_INFINITY, Date::INFINITY].map(Datum::Date),
        SqlType::Timestamp(_) => timestamps.map(Datum::Timestamp),
        SqlType::TimestampTz(_) => timestamps.map(Datum::TimestampTz),
        _ => [Numeric::NEG_INFINITY, Numeric::NAN].map(Datum::Numeric),
    };
    extremes[usize::from(cut == Cut::End)]
}

/// The next date or timestamp after a cut, or the last one before it.
fn time_beside<'a>(cut: Cut<'a>, is_next: bool, ty: &SqlType) -> Datum<'a> {
    let step: i32 = match cut {
        Cut::At { is_after, .. } => i32::from(is_after) - i32::from(!is_next),
        Cut::Start | Cut::End => 0,
    };
    let moved =
        |time: PgTimestamp| PgTimestamp(time.0 + i64::from(step) * i64::from(time.is_finite()));
    match value_of(cut, ty) {
        Datum::Date(date) if date.is_finite() => Datum::Date(Date(date.0 + step)),
        Datum::Timestamp(time) => Datum::Timestamp(moved(time)),
        Datum::TimestampTz(time) => Datum::TimestampTz(moved(time)),
        other => other,
    }
}
