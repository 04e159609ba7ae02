//! Summaries of the first rows of a partition, so that window functions can resume after them.
//!
//! Ranks need a count. A frame that starts at UNBOUNDED PRECEDING needs the state of its aggregate,
//! or the one value that it may return. `lag` with IGNORE NULLS needs the last few values. Other
//! functions keep nothing: the rows that they read have to be given to
//! [`super::Evaluation::resume`].
//!
//! ```text
//! row_number(), sum(v) OVER (ORDER BY v ROWS UNBOUNDED PRECEDING)
//!
//! rows      10 20 | 30 40
//! prefix    2 rows, sum 30
//! values            (3, 60) (4, 100)
//! ```
//!
//! The rows of a prefix count as part of every such frame. So it must end before any frame that is
//! computed ends or excludes a row, and between two groups of peers if a function asks for peers.

use super::accumulate::FrameState;
use super::{Bound, Operand, Spec, ValueFunc, WindowExpr, WindowFunc, compare_keys, nth};
use crate::agg::AggregateFunc;
use repr::{Datum, Row, RowRef, SqlError};
use std::cmp::Ordering;

/// The most values that a prefix keeps for one function. Every checkpoint has a copy of them.
const RECENT_VALUES_MAX: usize = 32;

/// A summary of the rows before some position, for each function.
#[derive(Clone)]
pub struct Prefix(pub(super) Vec<Summary>);

#[derive(Clone, Default)]
pub(super) enum Summary {
    #[default]
    Nothing,
    Rows(usize),
    Groups(usize),
    /// `first_value` or `nth_value` returns the value that follows after this many more rows.
    Ahead(usize),
    /// The function's value is in the prefix.
    Found(Row),
    /// The last value.
    Last(Option<Row>),
    /// The last values that are not NULL, the latest first, and how many are kept at most.
    Recent(Vec<Row>, usize),
    /// The least or the greatest value.
    Best(Option<Row>),
    State(FrameState),
}

impl Prefix {
    /// An empty prefix. `None` if a function may need all rows of a prefix, as `array_agg` does.
    pub fn new(spec: Spec<'_>) -> Option<Prefix> {
        let summaries: Option<_> = spec.functions.iter().map(Summary::new).collect();
        summaries.map(Prefix)
    }

    /// Whether any function keeps something.
    pub fn is_needed(&self) -> bool {
        !self.0.iter().all(|kept| matches!(kept, Summary::Nothing))
    }

    /// Takes in the next row. `previous` may be missing if it is no peer of the row.
    ///
    /// # Errors
    /// If a sum of floats overflows. The partition need not have that error: perhaps the row is in
    /// no frame.
    pub fn push(
        &mut self,
        spec: Spec<'_>,
        previous: Option<RowRef<'_>>,
        row: RowRef<'_>,
    ) -> Result<(), SqlError> {
        for (summary, expr) in self.0.iter_mut().zip(spec.functions) {
            let value = || match expr.args.first() {
                Some(Operand::Column(c)) => row.column(*c),
                Some(Operand::Constant(constant, _)) => constant.column(0),
                None => Datum::Null,
            };
            if matches!(expr.func, WindowFunc::IgnoreNulls(_)) && value().is_null() {
                continue;
            }
            match summary {
                Summary::Nothing | Summary::Found(_) => {}
                Summary::Rows(rows) => *rows += 1,
                Summary::Groups(groups) => {
                    let differs = |previous| compare_keys(spec.order_key, previous, row).is_ne();
                    *groups += usize::from(previous.is_none_or(differs));
                }
                Summary::Ahead(0) => *summary = Summary::Found(Row::pack_slice(&[value()])),
                Summary::Ahead(rows) => *rows -= 1,
                Summary::Last(last) => *last = Some(Row::pack_slice(&[value()])),
                Summary::Recent(values, count) => {
                    values.truncate(*count - 1);
                    values.insert(0, Row::pack_slice(&[value()]));
                }
                Summary::Best(best) => {
                    let value = value();
                    let known = best.as_ref().map_or(Datum::Null, |best| best.column(0));
                    if let WindowFunc::Aggregate(func) = &expr.func
                        && is_better(func, value, known)
                    {
                        *best = Some(Row::pack_slice(&[value]));
                    }
                }
                Summary::State(state) => {
                    if let WindowFunc::Aggregate(func) = &expr.func {
                        state.push(func, value())?;
                    }
                }
            }
        }
        Ok(())
    }

    /// True only if any rows get the same values behind both prefixes.
    pub fn is_equivalent(&self, other: &Prefix, spec: Spec<'_>) -> bool {
        let mut summaries = self.0.iter().zip(&other.0).zip(spec.functions);
        summaries.all(|((own, other), expr)| own.is_equivalent(other, expr))
    }

    /// Approximate bytes in use.
    pub fn bytes(&self) -> usize {
        let heap_bytes = |summary: &Summary| match summary {
            Summary::Nothing | Summary::Rows(_) | Summary::Groups(_) | Summary::Ahead(_) => 0,
            Summary::Found(value) => value.heap_bytes(),
            Summary::Last(value) | Summary::Best(value) => {
                value.as_ref().map_or(0, Row::heap_bytes)
            }
            Summary::Recent(values, _) => {
                size_of_val(values.as_slice()) + values.iter().map(Row::heap_bytes).sum::<usize>()
            }
            Summary::State(state) => state.heap_bytes(),
        };
        let heap_bytes: usize = self.0.iter().map(heap_bytes).sum();
        size_of::<Prefix>() + size_of_val(self.0.as_slice()) + heap_bytes
    }
}

impl Summary {
    fn new(expr: &WindowExpr) -> Option<Summary> {
        Some(match &expr.func {
            WindowFunc::RowNumber | WindowFunc::Rank => Summary::Rows(0),
            WindowFunc::DenseRank => Summary::Groups(0),
            WindowFunc::PercentRank | WindowFunc::CumeDist | WindowFunc::Ntile => return None,
            WindowFunc::Lag | WindowFunc::Lead => Summary::Nothing,
            WindowFunc::IgnoreNulls(ValueFunc::Lag) => Summary::behind(expr.constant_count()?)?,
            WindowFunc::IgnoreNulls(ValueFunc::Lead) => Summary::behind(-expr.constant_count()?)?,
            WindowFunc::FirstValue
            | WindowFunc::LastValue
            | WindowFunc::NthValue
            | WindowFunc::IgnoreNulls(_)
            | WindowFunc::Aggregate(_)
                if expr.frame.start != Bound::Unbounded =>
            {
                Summary::Nothing
            }
            WindowFunc::FirstValue | WindowFunc::IgnoreNulls(ValueFunc::First) => Summary::Ahead(0),
            WindowFunc::LastValue => Summary::Last(None),
            WindowFunc::IgnoreNulls(ValueFunc::Last) => Summary::Recent(vec![], 1),
            WindowFunc::NthValue | WindowFunc::IgnoreNulls(ValueFunc::Nth) => {
                match expr.args.get(1)? {
                    Operand::Constant(n, _) if !n.column(0).is_null() => {
                        Summary::Ahead(nth(n.column(0).unwrap_int32()).ok()?)
                    }
                    Operand::Constant(..) | Operand::Column(_) => return None,
                }
            }
            WindowFunc::Aggregate(func) => match FrameState::new(func, expr.frame.moves()) {
                FrameState::Best(_) => Summary::Best(None),
                FrameState::Floats(_) | FrameState::Reread => return None,
                state @ (FrameState::Sums(_)
                | FrameState::Float32(_)
                | FrameState::Float64(_)
                | FrameState::Spread(_)) => Summary::State(state),
            },
        })
    }

    /// For a function that returns the value `count` values back.
    fn behind(count: i64) -> Option<Summary> {
        match usize::try_from(count) {
            Ok(0) | Err(_) => Some(Summary::Nothing),
            Ok(count) => (count <= RECENT_VALUES_MAX).then(|| Summary::Recent(vec![], count)),
        }
    }

    fn is_equivalent(&self, other: &Summary, expr: &WindowExpr) -> bool {
        match (self, other, &expr.func) {
            (Summary::Nothing, Summary::Nothing, _) => true,
            (Summary::Rows(own), Summary::Rows(other), _)
            | (Summary::Groups(own), Summary::Groups(other), _)
            | (Summary::Ahead(own), Summary::Ahead(other), _) => own == other,
            (Summary::Found(own), Summary::Found(other), _) => own == other,
            (Summary::Recent(own, _), Summary::Recent(other, _), _) => own == other,
            (Summary::Last(own), Summary::Last(other), _)
            | (Summary::Best(own), Summary::Best(other), _) => own == other,
            (Summary::State(own), Summary::State(other), WindowFunc::Aggregate(func)) => {
                own.is_equivalent(other, func)
            }
            (_, _, _) => false,
        }
    }

    /// The number of rows or peer groups that a rank adds to its count.
    pub fn count(&self) -> usize {
        if let Summary::Rows(count) | Summary::Groups(count) = self {
            *count
        } else {
            0
        }
    }

    /// The last value that is not NULL, after skipping `skipped` such values.
    pub fn recent(&self, skipped: usize) -> Option<Datum<'_>> {
        if let Summary::Recent(values, _) = self {
            values.get(skipped).map(|value| value.column(0))
        } else {
            None
        }
    }

    /// The aggregate of a whole frame, given what its [`FrameState`] returned.
    pub fn complete<'a>(&'a self, func: &AggregateFunc, value: Datum<'a>) -> Datum<'a> {
        if let Summary::Best(Some(best)) = self
            && is_better(func, best.column(0), value)
        {
            best.column(0)
        } else {
            value
        }
    }
}

/// Whether `min` or `max` prefers a value to the known one.
fn is_better(func: &AggregateFunc, value: Datum<'_>, known: Datum<'_>) -> bool {
    let wanted = if matches!(func, AggregateFunc::Min(_)) {
        Ordering::Less
    } else {
        Ordering::Greater
    };
    !value.is_null() && (known.is_null() || func.compare(value, known) == wanted)
}
