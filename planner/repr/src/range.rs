//! Ranges and multiranges.
//!
//! A bound is a [`Cut`]: a place between two values. `[1` and `1)` are both the cut before 1, and `(1` and `1]`
//! the cut after it. A range is the [`Extent`] between two cuts, so its operations only compare cuts. Integers and
//! dates have one form, in which every cut lies before a value: `(1,3]` is `[2,4)`.
//!
//! A packed range is a list of datums that sorts as PostgreSQL's ranges do. That of the empty range has none:
//!
//! ```text
//! has a lower bound | lower or NULL | the cut is after it | upper or NULL | the cut is after it
//! ```
//!
//! A packed multirange is a list of ranges in ascending order. None is empty, and none touches another.

use crate::array::RecordRef;
use crate::{Date, Datum, DatumIter, RowArena, SqlError, SqlState, SqlType};

/// A place among the values of a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cut<'a> {
    /// Before all values: there is no lower bound.
    Start,
    /// Beside a value.
    At {
        /// Never NULL.
        value: Datum<'a>,
        /// Whether the cut is after the value, and not before it.
        is_after: bool,
    },
    /// After all values: there is no upper bound.
    End,
}

impl<'a> Cut<'a> {
    /// The cut of a lower bound. NULL is no bound.
    pub fn lower(value: Datum<'a>, is_inclusive: bool) -> Cut<'a> {
        Cut::beside(value, !is_inclusive).unwrap_or(Cut::Start)
    }

    /// The cut of an upper bound. NULL is no bound.
    pub fn upper(value: Datum<'a>, is_inclusive: bool) -> Cut<'a> {
        Cut::beside(value, is_inclusive).unwrap_or(Cut::End)
    }

    fn beside(value: Datum<'a>, is_after: bool) -> Option<Cut<'a>> {
        (!value.is_null()).then_some(Cut::At { value, is_after })
    }

    /// The value of the bound, or NULL if there is none.
    pub fn value(self) -> Datum<'a> {
        match self {
            Cut::At { value, .. } => value,
            Cut::Start | Cut::End => Datum::Null,
        }
    }

    fn is_after_value(self) -> bool {
        matches!(self, Cut::At { is_after: true, .. })
    }

    /// The same place as the cut before a value, if the type has a next value.
    fn canonical(self) -> Result<Cut<'a>, SqlError> {
        let overflow = |ty| {
            SqlError::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                format!("{ty} out of range"),
            )
        };
        let value = match self.value() {
            _ if !self.is_after_value() => return Ok(self),
            Datum::Int32(n) => Datum::Int32(n.checked_add(1).ok_or_else(|| overflow("integer"))?),
            Datum::Int64(n) => Datum::Int64(n.checked_add(1).ok_or_else(|| overflow("bigint"))?),
            Datum::Date(date) if date.is_finite() => {
                Datum::Date(Date::from_days(i64::from(date.0) + 1)?)
            }
            _ => return Ok(self),
        };
        Ok(Cut::lower(value, true))
    }
}

/// The values between two cuts. The lower cut is less than the upper one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent<'a> {
    lower: Cut<'a>,
    upper: Cut<'a>,
}

impl<'a> Extent<'a> {
    /// The extent of a range with these bounds; `None` if it is empty.
    ///
    /// # Errors
    /// If the bounds are reversed, or a value after one of them does not exist.
    pub fn of_bounds(lower: Cut<'a>, upper: Cut<'a>) -> Result<Option<Extent<'a>>, SqlError> {
        if let (Cut::At { value: low, .. }, Cut::At { value: high, .. }) = (lower, upper)
            && low > high
        {
            let message = "range lower bound must be less than or equal to range upper bound";
            return Err(SqlError::new(SqlState::DATA_EXCEPTION, message));
        }
        if lower >= upper {
            return Ok(None);
        }
        Ok(Extent::between(lower.canonical()?, upper.canonical()?))
    }

    /// The extent between cuts of other extents; `None` if it is empty.
    pub fn between(lower: Cut<'a>, upper: Cut<'a>) -> Option<Extent<'a>> {
        (lower < upper).then_some(Extent { lower, upper })
    }

    /// The cut at its beginning.
    pub fn lower(self) -> Cut<'a> {
        self.lower
    }

    /// The cut at its end.
    pub fn upper(self) -> Cut<'a> {
        self.upper
    }

    /// Whether it has a lower bound that belongs to it.
    pub fn includes_lower(self) -> bool {
        self.lower != Cut::Start && !self.lower.is_after_value()
    }

    /// Whether it has an upper bound that belongs to it.
    pub fn includes_upper(self) -> bool {
        self.upper.is_after_value()
    }

    /// Whether the value lies in it.
    pub fn contains(self, value: Datum<'_>) -> bool {
        self.lower <= Cut::lower(value, true) && Cut::upper(value, true) <= self.upper
    }

    /// The values that are in both; `None` if there is none.
    pub fn intersection(self, other: Extent<'a>) -> Option<Extent<'a>> {
        // Of equal numerics with different scales, PostgreSQL keeps the first.
        Extent::between(other.lower.max(self.lower), self.upper.min(other.upper))
    }

    /// The smallest extent that contains both.
    #[must_use]
    pub fn hull(self, other: Extent<'a>) -> Extent<'a> {
        Extent {
            lower: other.lower.min(self.lower),
            upper: self.upper.max(other.upper),
        }
    }

    fn fields(self) -> [Datum<'a>; 5] {
        [
            Datum::Bool(self.lower != Cut::Start),
            self.lower.value(),
            Datum::Bool(self.lower.is_after_value()),
            self.upper.value(),
            Datum::Bool(self.upper.is_after_value()),
        ]
    }

    /// `None` if there are no fields.
    fn of_fields(mut fields: DatumIter<'a>) -> Option<Extent<'a>> {
        Some(Extent {
            lower: Cut::lower(fields.nth(1)?, !fields.next()?.is_true()),
            upper: Cut::upper(fields.next()?, fields.next()?.is_true()),
        })
    }
}

/// A packed range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RangeRef<'a>(pub(crate) RecordRef<'a>);

impl<'a> RangeRef<'a> {
    /// `None` if the range is empty.
    pub fn extent(self) -> Option<Extent<'a>> {
        Extent::of_fields(self.0.iter())
    }

    /// The datums by which ranges are ordered.
    pub fn fields(self) -> DatumIter<'a> {
        self.0.iter()
    }

    pub(crate) fn is_valid(self) -> bool {
        let Some(extent) = self.extent() else {
            return self.fields().next().is_none();
        };
        self.fields().eq(extent.fields())
            && Extent::of_bounds(extent.lower, extent.upper) == Ok(Some(extent))
    }
}

/// A packed multirange.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MultirangeRef<'a>(pub(crate) RecordRef<'a>);

impl<'a> MultirangeRef<'a> {
    /// The ranges of the multirange, in ascending order.
    pub fn ranges(self) -> DatumIter<'a> {
        self.0.iter()
    }

    pub(crate) fn is_valid(self) -> bool {
        let is_filled = |datum| matches!(datum, Datum::Range(range) if range.extent().is_some());
        let all = || extents(Datum::Multirange(self));
        self.ranges().all(is_filled) && all().zip(all().skip(1)).all(|(a, b)| a.upper < b.lower)
    }
}

/// The extents of a range or a multirange, in ascending order. Any other datum has none.
pub fn extents(datum: Datum<'_>) -> impl Iterator<Item = Extent<'_>> {
    let ranges = match datum {
        Datum::Multirange(multirange) => Some(multirange.ranges()),
        _ => None,
    };
    ranges
        .into_iter()
        .flatten()
        .chain([datum])
        .filter_map(|datum| match datum {
            Datum::Range(range) => range.extent(),
            _ => None,
        })
}

/// Whether two ranges or multiranges have a value in common.
pub fn overlap(a: Datum<'_>, b: Datum<'_>) -> bool {
    intersection(a, b).next().is_some()
}

/// The smallest extent that contains a range or a multirange. `None` if that is empty.
pub fn hull(value: Datum<'_>) -> Option<Extent<'_>> {
    extents(value).reduce(Extent::hull)
}

/// Whether one of two ranges or multiranges ends where the other begins.
pub fn are_adjacent(a: Datum<'_>, b: Datum<'_>) -> bool {
    hull(a)
        .zip(hull(b))
        .is_some_and(|(a, b)| a.upper == b.lower || b.upper == a.lower)
}

/// The extents that two ranges or multiranges have in common, in linear time.
pub fn intersection<'a>(a: Datum<'a>, b: Datum<'a>) -> impl Iterator<Item = Extent<'a>> {
    let (mut a, mut b) = (extents(a).peekable(), extents(b).peekable());
    let pairs = std::iter::from_fn(move || {
        let pair = (*a.peek()?, *b.peek()?);
        if pair.0.upper < pair.1.upper {
            a.next();
        } else {
            b.next();
        }
        Some(pair)
    });
    pairs.filter_map(|(a, b)| a.intersection(b))
}

/// Sorts extents, and joins those that overlap or touch.
pub fn union(mut extents: Vec<Extent<'_>>) -> Vec<Extent<'_>> {
    extents.sort_by_key(|extent| (extent.lower, extent.upper));
    extents.dedup_by(|next, last| {
        let touches = next.lower <= last.upper;
        if touches {
            *last = last.hull(*next);
        }
        touches
    });
    extents
}

/// Packs a range.
pub fn make_range<'a>(extent: Option<Extent<'_>>, arena: &'a RowArena) -> Datum<'a> {
    arena.make_datum(|packer| packer.push_range(extent.into_iter().flat_map(Extent::fields)))
}

/// Packs the multirange that has the values of all these extents.
pub fn make_multirange<'a>(extents: Vec<Extent<'_>>, arena: &'a RowArena) -> Datum<'a> {
    arena
        .make_datum(|packer| packer.push_multirange(union(extents).into_iter().map(Extent::fields)))
}

/// [`Datum::key_canonical`] of a range or a multirange of numerics.
pub(crate) fn key_canonical<'a>(datum: Datum<'a>, arena: &'a RowArena) -> Datum<'a> {
    let trimmed = |cut: Cut<'a>| {
        let value = cut.value().key_canonical(&SqlType::Numeric(None), arena);
        Cut::beside(value, cut.is_after_value()).unwrap_or(cut)
    };
    let mut all = extents(datum).map(|extent| Extent {
        lower: trimmed(extent.lower),
        upper: trimmed(extent.upper),
    });
    match datum {
        Datum::Range(_) => make_range(all.next(), arena),
        _ => make_multirange(all.collect(), arena),
    }
}
