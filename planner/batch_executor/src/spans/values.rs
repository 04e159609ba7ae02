//! Sets of values, as lists of intervals in SQL's order. NULL is the greatest value.

use repr::Datum;

/// A place between two values: before a value, or with `true` after it. `None` is before all.
pub(super) type Cut<'a> = (Option<Datum<'a>>, bool);

const FIRST: Cut<'static> = (None, false);
const BEFORE_NULL: Cut<'static> = (Some(Datum::Null), false);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Interval<'a> {
    pub start: Cut<'a>,
    pub end: Cut<'a>,
}

impl<'a> Interval<'a> {
    pub fn as_point(&self) -> Option<Datum<'a>> {
        self.start.0.filter(|_| self.start.0 == self.end.0)
    }
}

/// The intervals ascend, and none is empty or touches another.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ValueSet<'a>(Vec<Interval<'a>>);

impl<'a> ValueSet<'a> {
    fn of(mut intervals: Vec<Interval<'a>>) -> ValueSet<'a> {
        intervals.retain(|of| of.start < of.end);
        intervals.sort_unstable_by_key(|of| of.start);
        intervals.dedup_by(|next, kept| {
            let touches = next.start <= kept.end;
            if touches {
                kept.end = kept.end.max(next.end);
            }
            touches
        });
        ValueSet(intervals)
    }

    fn between(start: Cut<'a>, end: Cut<'a>) -> ValueSet<'a> {
        ValueSet::of(vec![Interval { start, end }])
    }

    pub fn point(value: Datum<'a>) -> ValueSet<'a> {
        ValueSet::between((Some(value), false), (Some(value), true))
    }

    pub fn not_null() -> ValueSet<'a> {
        ValueSet::between(FIRST, BEFORE_NULL)
    }

    pub fn below(value: Datum<'a>, or_equal: bool) -> ValueSet<'a> {
        ValueSet::between(FIRST, (Some(value), or_equal))
    }

    /// Without NULL, which no comparison accepts.
    pub fn above(value: Datum<'a>, or_equal: bool) -> ValueSet<'a> {
        ValueSet::between((Some(value), !or_equal), BEFORE_NULL)
    }

    pub fn union(sets: impl IntoIterator<Item = ValueSet<'a>>) -> ValueSet<'a> {
        ValueSet::of(sets.into_iter().flat_map(|set| set.0).collect())
    }

    pub fn intersect(&self, other: &ValueSet<'a>) -> ValueSet<'a> {
        let (mut left, mut right, mut both) = (&self.0[..], &other.0[..], vec![]);
        while let ([l, left_rest @ ..], [r, right_rest @ ..]) = (left, right) {
            let (start, end) = (l.start.max(r.start), l.end.min(r.end));
            if start < end {
                both.push(Interval { start, end });
            }
            if l.end <= r.end {
                left = left_rest;
            } else {
                right = right_rest;
            }
        }
        ValueSet(both)
    }

    pub fn intervals(&self) -> &[Interval<'a>] {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether more than single values are missing.
    pub fn narrows(&self) -> bool {
        let (Some(first), Some(last)) = (self.0.first(), self.0.last()) else {
            return true;
        };
        let has_gap = self.0.windows(2).any(|of| of[0].end.0 != of[1].start.0);
        first.start != FIRST || last.end < BEFORE_NULL || has_gap
    }
}
