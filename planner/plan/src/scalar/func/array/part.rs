//! Slices of arrays, and arrays of which a part has changed: `a[1:2][2:3]` and `SET a[1] = x`.
//!
//! A bound that is left out is the smallest or largest integer.

use super::{check_bytes, check_elements, list};
use crate::scalar::eval::EvalCtx;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::{ArrayDim, ArrayRef, Datum, Level, RowArena, SqlError, SqlState, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    // array_slices(array, from, to, ...): a range for each dimension; those without one are taken
    // whole. The result starts at 1.
    FuncDef::strict("array_slices", array_slices).corrects("array_slice", Level(1)),
    // trim_array(array, n): without the last n elements of the first dimension.
    FuncDef::fallible("array_trim", |_, _, a, arena| {
        let (array, n) = (a[0].unwrap_array(), i64::from(a[1].unwrap_int32()));
        let first = array.dims().next();
        let length = first.map_or(0, |dim| i64::from(dim.length));
        match first.map(whole) {
            _ if !(0..=length).contains(&n) => {
                let message = format!("number of elements to trim must be between 0 and {length}");
                Err(wrong(&message))
            }
            Some((lower, upper)) => slice(array, &[(lower, upper - n)], arena),
            None => Ok(a[0]),
        }
    })
    .corrects("trim_array", Level(1)),
    // array_assign(array, element, subscript, ...)
    FuncDef::null_aware("array_assign", array_assign)
        .erring()
        .since(Level(1)),
    // array_assign_slice(array, array, from, to, ...): the elements of the second one in place of
    // the range.
    FuncDef::null_aware("array_assign_slice", array_assign_slice)
        .nullable()
        .erring()
        .since(Level(1)),
    // array_fill(element, lengths [, lower bounds])
    FuncDef::null_aware("array_fill", array_fill)
        .erring()
        .since(Level(1)),
];

fn wrong(message: &str) -> SqlError {
    SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
}

/// The first and the last subscript of a dimension.
type Range = (i64, i64);

fn whole(dim: ArrayDim) -> Range {
    let lower = i64::from(dim.lower_bound);
    (lower, lower + i64::from(dim.length) - 1)
}

fn dim((lower, upper): Range) -> ArrayDim {
    ArrayDim {
        lower_bound: lower as i32,
        ..ArrayDim::new((upper - lower + 1) as usize)
    }
}

/// For each element of an array with these dimensions, in order, whether it lies in the ranges.
fn within<'r>(dims: &'r [ArrayDim], ranges: &'r [Range]) -> impl Iterator<Item = bool> + 'r {
    let mut place: Vec<i64> = dims.iter().map(|d| i64::from(d.lower_bound)).collect();
    let count: usize = dims.iter().map(|d| d.length as usize).product();
    (0..count).map(move |_| {
        let mut ranges = place.iter().zip(ranges);
        let is_within = ranges.all(|(at, (from, to))| from <= at && at <= to);
        for (at, dim) in place.iter_mut().zip(dims).rev() {
            *at += 1;
            if *at <= whole(*dim).1 {
                break;
            }
            *at = i64::from(dim.lower_bound);
        }
        is_within
    })
}

fn array_slices<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let (given, _) = a[1..].as_chunks();
    let given = given
        .iter()
        .map(|[lower, upper]| (lower.unwrap_int32().into(), upper.unwrap_int32().into()));
    slice(a[0].unwrap_array(), &given.collect::<Vec<Range>>(), arena)
}

/// The elements in the ranges, which are those of the first dimensions.
fn slice<'a>(array: ArrayRef<'a>, given: &[Range], arena: &'a RowArena) -> EvalResult<'a> {
    let dims: Vec<ArrayDim> = array.dims().collect();
    let mut ranges: Vec<Range> = dims.iter().copied().map(whole).collect();
    if given.len() > dims.len() {
        return Ok(list(&[], arena));
    }
    for (range, given) in ranges.iter_mut().zip(given) {
        *range = (range.0.max(given.0), range.1.min(given.1));
        if range.0 > range.1 {
            return Ok(list(&[], arena));
        }
    }
    let elements = array.iter().zip(within(&dims, &ranges));
    let elements: Vec<Datum<'_>> = elements
        .filter(|(_, taken)| *taken)
        .map(|(e, _)| e)
        .collect();
    let lengths = ranges.iter().map(|(from, to)| (to - from + 1) as usize);
    let dims: Vec<ArrayDim> = lengths.map(ArrayDim::new).collect();
    Ok(arena.make_datum(|packer| packer.push_array(&dims, elements.iter())))
}

/// The array to change; NULL counts as an empty one.
fn target<'a>(array: Datum<'a>) -> ArrayRef<'a> {
    match array {
        Datum::Array(array) => array,
        _ => ArrayRef::EMPTY,
    }
}

fn subscript(subscript: Datum<'_>) -> Result<i64, SqlError> {
    match subscript {
        Datum::Null => Err(SqlError::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "array subscript in assignment must not be null",
        )),
        subscript => Ok(subscript.unwrap_int32().into()),
    }
}

fn array_assign<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let at: Result<Vec<Range>, SqlError> = a[2..]
        .iter()
        .map(|s| subscript(*s).map(|at| (at, at)))
        .collect();
    assign(target(a[0]), &at?, &[a[1]], arena)
}

fn array_assign_slice<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let Datum::Array(new) = a[1] else {
        // There is nothing to take elements from.
        return Ok(a[0]);
    };
    let array = target(a[0]);
    let mut ranges = vec![];
    for (n, given) in a[2..].as_chunks::<2>().0.iter().enumerate() {
        let (mut from, mut to) = (subscript(given[0])?, subscript(given[1])?);
        let (no_from, no_to) = (from == i64::from(i32::MIN), to == i64::from(i32::MAX));
        match array.dims().nth(n).map(whole) {
            Some((lower, upper)) => {
                from = if no_from { lower } else { from };
                to = if no_to { upper } else { to };
            }
            None if array.is_empty() && (no_from || no_to) => {
                let detail = "When assigning to a slice of an empty array value, slice boundaries must be fully specified.";
                return Err(
                    wrong("array slice subscript must provide both boundaries").with_detail(detail)
                );
            }
            None => {}
        }
        if from > to {
            return Err(wrong("upper bound cannot be less than lower bound"));
        }
        ranges.push((from, to));
    }
    if !array.is_empty() {
        ranges.extend(array.dims().skip(ranges.len()).map(whole));
    }
    let new: Vec<Datum<'_>> = new.iter().collect();
    assign(array, &ranges, &new, arena)
}

/// The array with these elements in place of those in the ranges. One with a single dimension grows
/// as far as it needs to.
fn assign<'a>(
    array: ArrayRef<'a>,
    ranges: &[Range],
    new: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let mut dims: Vec<ArrayDim> = array.dims().collect();
    let size = ranges
        .iter()
        .fold(1i64, |size, (from, to)| size.saturating_mul(to - from + 1));
    if (new.len() as i64) < size {
        return Err(wrong("source array too small"));
    }
    if dims.is_empty() {
        check_ranges(ranges)?;
        if ranges.len() > repr::array::ARRAY_DIMS_MAX {
            let message = "number of array dimensions exceeds the maximum allowed (6)";
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        dims = ranges.iter().copied().map(dim).collect();
        let new = &new[..size as usize];
        super::check_size(new)?;
        return Ok(arena.make_datum(|packer| packer.push_array(&dims, new)));
    }
    if dims.len() != ranges.len() {
        return Err(wrong("wrong number of array subscripts"));
    }
    let mut elements: Vec<Datum<'_>> = array.iter().collect();
    if let ([dim_before], [(from, to)]) = (dims.as_slice(), ranges) {
        let (lower, upper) = whole(*dim_before);
        let all = (lower.min(*from), upper.max(*to));
        check_ranges(&[all])?;
        let before = (lower - all.0) as usize;
        elements.splice(..0, std::iter::repeat_n(Datum::Null, before));
        elements.resize((all.1 - all.0 + 1) as usize, Datum::Null);
        dims = vec![dim(all)];
    } else {
        let mut pairs = dims.iter().copied().map(whole).zip(ranges);
        if pairs.any(|((lower, upper), (from, to))| *from < lower || *to > upper) {
            return Err(wrong("array subscript out of range"));
        }
    }
    let places = elements.iter_mut().zip(within(&dims, ranges));
    let places = places
        .filter(|(_, taken)| *taken)
        .map(|(element, _)| element);
    places.zip(new).for_each(|(element, new)| *element = *new);
    super::check_size(&elements)?;
    Ok(arena.make_datum(|packer| packer.push_array(&dims, elements.iter())))
}

/// Fails if an array with these ranges would have too many elements, or subscripts that are no
/// integers.
fn check_ranges(ranges: &[Range]) -> Result<(), SqlError> {
    let mut count = 1i64;
    for (from, to) in ranges {
        if *to >= i64::from(i32::MAX) {
            let message = format!("array lower bound is too large: {from}");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        count = count.saturating_mul(to - from + 1);
    }
    match usize::try_from(count) {
        Ok(count) => check_elements(count, 0),
        Err(_) => check_bytes(usize::MAX),
    }
}

fn array_fill<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let numbers = |array: Datum<'a>, wrong_elements: &str| match array {
        Datum::Array(array) if array.ndims() > 1 => {
            let detail = "Dimension array must be one dimensional.";
            Err(wrong("wrong number of array subscripts").with_detail(detail))
        }
        Datum::Array(array) => {
            let numbers = array.iter().map(|n| match n {
                Datum::Int32(n) => Ok(i64::from(n)),
                _ => Err(SqlError::new(
                    SqlState::NULL_VALUE_NOT_ALLOWED,
                    wrong_elements,
                )),
            });
            numbers.collect::<Result<Vec<i64>, SqlError>>()
        }
        _ => {
            let message = "dimension array or low bound array cannot be null";
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message))
        }
    };
    let no_nulls = "dimension values cannot be null";
    let lengths = numbers(a[1], no_nulls)?;
    let lowers = match a.get(2) {
        None => vec![1; lengths.len()],
        Some(lowers) => numbers(*lowers, no_nulls)?,
    };
    if lowers.len() != lengths.len() {
        let detail = "Low bound array has different size than dimensions array.";
        return Err(wrong("wrong number of array subscripts").with_detail(detail));
    }
    if lengths.len() > repr::array::ARRAY_DIMS_MAX {
        let message = format!(
            "number of array dimensions ({}) exceeds the maximum allowed (6)",
            lengths.len()
        );
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    if lengths.is_empty() || lengths.contains(&0) {
        return Ok(list(&[], arena));
    }
    let ranges = lowers.iter().zip(&lengths);
    let ranges: Vec<Range> = ranges
        .map(|(lower, length)| (*lower, lower + length - 1))
        .collect();
    if lengths.iter().any(|length| *length < 0) {
        return check_bytes(usize::MAX).map(|()| Datum::Null);
    }
    check_ranges(&ranges)?;
    let count = lengths.iter().product::<i64>() as usize;
    check_bytes(a[0].packed_bytes_max().saturating_mul(count))?;
    let dims: Vec<ArrayDim> = ranges.into_iter().map(dim).collect();
    Ok(arena.make_datum(|packer| {
        packer.push_array(&dims, std::iter::repeat_n(a[0], count));
    }))
}
