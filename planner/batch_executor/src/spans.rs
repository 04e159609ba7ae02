//! Spans: the ranges of an index's keys in which the rows that satisfy some conditions lie.
//!
//! Each condition gives a union of *regions*, and a region has a set of values for each part of the
//! key. AND intersects regions, and OR unites them. A region then becomes spans: one for each
//! combination of the single values of its first parts with an interval of the next part.
//!
//! ```text
//! index on (a, b)
//!
//! a IN (1, 2) AND b > 5           (1, 5) < key < (1, NULL),  (2, 5) < key < (2, NULL)
//! (a, b) > (1, 5)                 (1, 5) < key < (1, NULL),  (1) < key < (NULL)
//! a IS NULL OR a < 0              key < (0),  key = (NULL)
//! ```
//!
//! Spans may contain rows that fail the conditions, so the reader evaluates those again. A
//! condition that is not understood is therefore simply left out.

mod comparison;
mod values;

use crate::expressions::{as_call, peeled};
use comparison::KeyPart;
pub(super) use comparison::OuterRow;
use fault_injection::Bug;
use plan::scalar::ScalarExpr;
use repr::{ColumnType, Datum, Row, RowArena};
use std::cmp::Ordering;
use std::ops::Bound;
use values::{Cut, ValueSet};

/// The most combinations of regions or of values that are formed. One list may be longer.
const COMBINATIONS_MAX: usize = 10_000;

/// A place between two keys of an index: before or after all keys that begin with some values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Edge {
    pub prefix: Row,
    pub is_after: bool,
}

impl Edge {
    fn compare(&self, other: &Edge) -> Ordering {
        let (mut left, mut right) = (self.prefix.iter(), other.prefix.iter());
        let side = |edge: &Edge| edge.is_after.cmp(&!edge.is_after);
        loop {
            match (left.next(), right.next()) {
                (Some(l), Some(r)) if l == r => {}
                (Some(l), Some(r)) => return l.cmp(&r),
                (None, Some(_)) => return side(self),
                (Some(_), None) => return side(other).reverse(),
                (None, None) => return self.is_after.cmp(&other.is_after),
            }
        }
    }

    /// How many leading values two edges have in common.
    pub fn common_values(&self, other: &Edge) -> usize {
        let pairs = self.prefix.iter().zip(other.prefix.iter());
        pairs.take_while(|(l, r)| l == r).count()
    }
}

/// A range of the keys of an index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    pub(super) start: Edge,
    pub(super) end: Edge,
}

/// Bounds on the values of the first parts of a key.
pub type KeyBounds<'a> = (Bound<&'a [Datum<'a>]>, Bound<&'a [Datum<'a>]>);

impl Span {
    /// The keys that begin with these values; without values, all keys.
    pub fn equal(prefix: Row) -> Span {
        Span {
            start: Edge {
                prefix: prefix.clone(),
                is_after: false,
            },
            end: Edge {
                prefix,
                is_after: true,
            },
        }
    }

    pub(super) fn all() -> Span {
        Span::equal(Row::empty())
    }

    /// Calls `read` with the ends of the span.
    pub fn with_bounds<T>(&self, read: impl FnOnce(&KeyBounds<'_>) -> T) -> T {
        fn bound<'a>(values: &'a [Datum<'a>], is_included: bool) -> Bound<&'a [Datum<'a>]> {
            match (values, is_included) {
                ([], _) => Bound::Unbounded,
                (_, true) => Bound::Included(values),
                (_, false) => Bound::Excluded(values),
            }
        }
        let (start, end) = (self.start.prefix.unpack(), self.end.prefix.unpack());
        read(&(
            bound(&start, !self.start.is_after),
            bound(&end, self.end.is_after),
        ))
    }

    /// How many leading parts have one value in the whole span.
    pub(super) fn fixed(&self) -> usize {
        self.start.common_values(&self.end)
    }

    /// The values that all keys begin with, if the span says nothing else and none is NULL.
    pub(super) fn as_key(&self) -> Option<&Row> {
        let key = &self.start.prefix;
        let is_key = *key == self.end.prefix && !key.iter().any(|value| value.is_null());
        (is_key && key.byte_len() > 0).then_some(key)
    }

    /// `key` must have at least as many values as the ends of the span.
    pub(super) fn contains(&self, key: &[Datum<'_>]) -> bool {
        let precedes = |edge: &Edge| {
            let mut orders = edge
                .prefix
                .iter()
                .zip(key)
                .map(|(own, value)| own.cmp(value));
            orders
                .find(|order| order.is_ne())
                .map_or(!edge.is_after, Ordering::is_lt)
        };
        precedes(&self.start) && !precedes(&self.end)
    }

    /// `None` if no key lies in both.
    pub(super) fn intersect(&self, other: &Span) -> Option<Span> {
        let start = std::cmp::max_by(&self.start, &other.start, |l, r| l.compare(r));
        let end = std::cmp::min_by(&self.end, &other.end, |l, r| l.compare(r));
        start.compare(end).is_lt().then(|| Span {
            start: start.clone(),
            end: end.clone(),
        })
    }
}

/// A condition is left out if combining it with the others would copy more intervals.
const COPIED_INTERVALS_MAX: usize = 1 << 16;

/// A set of values for each part of a key; `None` allows any value.
type Region<'a> = Vec<Option<ValueSet<'a>>>;

/// Derives spans from conditions, for the key of one index.
pub(super) struct SpanFinder<'k> {
    parts: Vec<KeyPart<'k>>,
    combinations_max: usize,
}

/// The spans that contain the rows which satisfy some conditions.
pub(super) struct Spans {
    /// Ascending and disjoint.
    pub spans: Vec<Span>,
    /// False if the conditions exclude only single values, as `a <> 1` and `a IS NOT NULL` do. To
    /// count such spans is not worth opening an index.
    pub narrows: bool,
    /// Whether a list was left out because it would have given too many spans.
    pub is_coarse: bool,
}

impl<'k> SpanFinder<'k> {
    /// `types` are those of the columns that `key` and the conditions read.
    pub fn new(key: &'k [ScalarExpr], types: &[ColumnType]) -> SpanFinder<'k> {
        let parts = key.iter().map(|part| KeyPart::new(peeled(part), types));
        SpanFinder {
            parts: parts.collect(),
            combinations_max: COMBINATIONS_MAX,
        }
    }

    /// Leaves out the lists of later parts that would give more spans.
    pub fn with_combinations_max(self, combinations_max: usize) -> SpanFinder<'k> {
        SpanFinder {
            combinations_max,
            ..self
        }
    }

    pub fn spans(&self, conditions: &[ScalarExpr], outer: OuterRow<'_>) -> Spans {
        let arena = RowArena::new();
        let Some(regions) = self.all_of(conditions, outer, &arena) else {
            return Spans {
                spans: vec![Span::all()],
                narrows: false,
                is_coarse: false,
            };
        };
        let narrows = |region: &Region<'_>| region[0].as_ref().is_some_and(ValueSet::narrows);
        let (mut spans, mut is_coarse) = (vec![], false);
        for region in &regions {
            is_coarse |= push_spans(region, self.combinations_max / regions.len(), &mut spans);
        }
        if regions.len() > 1 && Bug::RowComparisonLosesNulls.is_active() {
            spans.retain(|span| !span.start.prefix.iter().any(|value| value.is_null()));
        }
        if regions.len() > 1 {
            spans.sort_by(|l, r| l.start.compare(&r.start));
            spans.dedup_by(|next, kept| {
                let overlaps = next.start.compare(&kept.end).is_le();
                if overlaps && next.end.compare(&kept.end).is_gt() {
                    kept.end = next.end.clone();
                }
                overlaps
            });
        }
        Spans {
            spans,
            narrows: regions.iter().all(narrows),
            is_coarse,
        }
    }

    /// `None` if the conditions say nothing about the key.
    fn all_of<'a>(
        &self,
        conditions: &'a [ScalarExpr],
        outer: OuterRow<'a>,
        arena: &'a RowArena,
    ) -> Option<Vec<Region<'a>>> {
        let each = conditions.iter();
        let each = each.filter_map(|condition| self.regions(condition, outer, arena));
        each.reduce(|left, right| {
            if are_too_many_to_intersect(&left, &right) {
                let has_first_part = left.iter().all(|region| region[0].is_some());
                return if has_first_part { left } else { right };
            }
            let pairs = left.iter().flat_map(|l| right.iter().map(move |r| (l, r)));
            pairs.filter_map(|(l, r)| intersect(l, r)).collect()
        })
    }

    fn regions<'a>(
        &self,
        condition: &'a ScalarExpr,
        outer: OuterRow<'a>,
        arena: &'a RowArena,
    ) -> Option<Vec<Region<'a>>> {
        let mut parts = self.parts.iter().enumerate();
        let of_part = |(at, part): (usize, &KeyPart<'_>)| {
            Some((at, part.values(condition, outer, arena)?.values))
        };
        if let Some((at, values)) = parts.find_map(of_part) {
            if values.is_empty() {
                return Some(vec![]);
            }
            let mut region = vec![None; self.parts.len()];
            region[at] = Some(values);
            return Some(vec![region]);
        }
        match as_call(condition)? {
            ("and", args) => self.all_of(args, outer, arena),
            ("or", args) => {
                let mut all = vec![];
                for arg in args {
                    all.extend(self.regions(arg, outer, arena)?);
                }
                Some(all)
            }
            _ => None,
        }
    }
}

/// Whether `wanted` holds for all rows that satisfy the conditions. This is so if it is one of
/// them, or if they allow some expression only values for which it holds.
pub(super) fn implies(
    conditions: &[ScalarExpr],
    wanted: &ScalarExpr,
    types: &[ColumnType],
) -> bool {
    if conditions.contains(wanted) || Bug::PartialIndexIgnoresParameters.is_active() {
        return true;
    }
    let (arena, mut found) = (RowArena::new(), false);
    wanted.visit(&mut |subject| {
        if found || subject.as_literal().is_some() {
            return;
        }
        let part = KeyPart::new(peeled(subject), types);
        let accepted = part.values(wanted, OuterRow::NONE, &arena);
        let Some(accepted) = accepted.filter(|accepted| accepted.is_exact) else {
            return;
        };
        let each = conditions.iter();
        let each = each.filter_map(|condition| part.values(condition, OuterRow::NONE, &arena));
        let possible = each.map(|of| of.values).reduce(|l, r| l.intersect(&r));
        found = possible.is_some_and(|possible| possible.intersect(&accepted.values) == possible);
    });
    found
        || matches!(as_call(wanted), Some(("or", arms)) if arms.iter().any(|arm| implies(conditions, arm, types)))
}

/// Each region of one side is paired with each of the other, and every pair copies their values.
fn are_too_many_to_intersect(left: &[Region<'_>], right: &[Region<'_>]) -> bool {
    let intervals = |regions: &[Region<'_>]| -> usize {
        let sets = regions.iter().flatten().flatten();
        sets.map(|set| set.intervals().len()).sum()
    };
    let (of_left, of_right) = (intervals(left), intervals(right));
    let copies = of_left * right.len() + of_right * left.len();
    left.len().min(right.len()) > 1 && left.len() * right.len() > COMBINATIONS_MAX
        || copies > COPIED_INTERVALS_MAX.max(of_left + of_right)
}

fn intersect<'a>(left: &Region<'a>, right: &Region<'a>) -> Option<Region<'a>> {
    let part = |pair: (&Option<ValueSet<'a>>, &Option<ValueSet<'a>>)| match pair {
        (Some(left), Some(right)) => {
            let both = left.intersect(right);
            (!both.is_empty()).then_some(Some(both))
        }
        (only, None) | (None, only) => Some(only.clone()),
    };
    left.iter().zip(right).map(part).collect()
}

/// Appends the spans of a region, in ascending order. Returns whether a list was left out.
fn push_spans(region: &Region<'_>, combinations_max: usize, spans: &mut Vec<Span>) -> bool {
    let mut is_coarse = false;
    let mut prefixes: Vec<Vec<Datum<'_>>> = vec![vec![]];
    for values in region.iter().map_while(Option::as_ref) {
        let intervals = values.intervals();
        if prefixes.len() > 1 && intervals.len() > 1.max(combinations_max / prefixes.len()) {
            is_coarse = true;
            break;
        }
        let pairs = prefixes.iter();
        let pairs = pairs.flat_map(|prefix| intervals.iter().map(move |of| (prefix, of)));
        if !intervals.iter().all(|of| of.as_point().is_some()) {
            spans.extend(pairs.map(|(prefix, of)| Span {
                start: edge(prefix, of.start),
                end: edge(prefix, of.end),
            }));
            return false;
        }
        let longer = pairs.map(|(prefix, of)| prefix.iter().copied().chain(of.as_point()));
        prefixes = longer.map(Vec::from_iter).collect();
    }
    let keys = prefixes.iter().map(|prefix| Row::pack_slice(prefix));
    spans.extend(keys.map(Span::equal));
    is_coarse
}

fn edge(prefix: &[Datum<'_>], (value, is_after): Cut<'_>) -> Edge {
    Edge {
        prefix: Row::pack(prefix.iter().copied().chain(value)),
        is_after,
    }
}
