//! Partial aggregates over rows that are only added, never retracted.

use hashbrown::HashSet;
use plan::agg::{Accumulator, AggregateExpr, AggregateFunc, Statistic};
use repr::{Datum, Diff, Numeric, Row, RowPacker, SqlError};

/// What is known of the values so far, enough for the aggregate over all of them.
#[derive(Clone, Debug)]
pub(super) enum PartialAggregate {
    /// Counts and sums.
    Sums(Accumulator),
    /// Of numerics, and partial sums that would not fit with it.
    Numeric(Option<Numeric>, Vec<(Row, Diff)>),
    /// The least, the greatest, or the first of an order.
    Best(Option<Row>),
    /// Each value once.
    Distinct(HashSet<Row>),
    /// All of them: the aggregate depends on their order.
    Values(Vec<(Row, Diff)>),
}

impl PartialAggregate {
    /// At the beginning.
    pub fn new(aggregate: &AggregateExpr) -> PartialAggregate {
        match &aggregate.func {
            // It keeps NULLs, too.
            AggregateFunc::ArrayAgg { .. } => PartialAggregate::Values(vec![]),
            _ if aggregate.distinct => PartialAggregate::Distinct(HashSet::new()),
            // Most numerics have one scale and few digits: this is faster than counters.
            AggregateFunc::SumNumeric { .. } | AggregateFunc::SumDecimal { .. } => {
                PartialAggregate::Numeric(None, vec![])
            }
            AggregateFunc::Min(_)
            | AggregateFunc::Max(_)
            | AggregateFunc::OrderStatistic(Statistic::Nth { index: 0, .. }, _) => {
                PartialAggregate::Best(None)
            }
            other => match Accumulator::new(other) {
                Some(sums) => PartialAggregate::Sums(sums),
                None => PartialAggregate::Values(vec![]),
            },
        }
    }

    /// Takes in a value that occurs so many times; returns how many bytes more are kept.
    #[inline(always)]
    pub fn add(&mut self, func: &AggregateFunc, value: &Datum<'_>, times: Diff) -> usize {
        // A value that has just been computed is slow to copy, so the most frequent cases read it in place.
        if let PartialAggregate::Sums(sums) = self {
            let plain = match (func, value) {
                (_, Datum::Null) => return 0,
                (AggregateFunc::Count, _) => Some(1),
                (AggregateFunc::SumInt, Datum::Int16(value)) => Some(i32::from(*value)),
                (AggregateFunc::SumInt, Datum::Int32(value)) => Some(*value),
                _ => None,
            };
            if let Some(value) = plain {
                sums.add(func, Datum::Int32(value), times);
                return 0;
            }
        }
        if let (PartialAggregate::Numeric(Some(sum), _), Datum::Numeric(value), 1) =
            (&mut *self, value, times)
            && let Some(next) = small_sum(sum, value)
        {
            *sum = next;
            return 0;
        }
        self.add_any(func, *value, times)
    }

    #[inline]
    fn add_any(&mut self, func: &AggregateFunc, value: Datum<'_>, times: Diff) -> usize {
        if value.is_null() && !matches!(func, AggregateFunc::ArrayAgg { .. }) {
            return 0;
        }
        match self {
            PartialAggregate::Sums(sums) => {
                let before = sums.heap_bytes();
                sums.add(func, value, times);
                return sums.heap_bytes().saturating_sub(before);
            }
            PartialAggregate::Numeric(sum, rest) => {
                let before = sum.unwrap_or(Numeric::ZERO);
                let next = value.compact_numeric().and_then(|value| match times {
                    1 => before.checked_add(value),
                    times => before.checked_add(value.checked_mul(Numeric::from(times))?),
                });
                if let Ok(next) = next {
                    *sum = Some(next);
                    return 0;
                }
                return keep(rest, value, times);
            }
            PartialAggregate::Best(best) => {
                if best
                    .as_ref()
                    .is_none_or(|best| is_better(func, value, best.column(0)))
                {
                    let next = Row::pack_slice(&[value]);
                    let before = best.as_ref().map_or(0, Row::heap_bytes);
                    let more = next.heap_bytes().saturating_sub(before);
                    *best = Some(next);
                    return more;
                }
            }
            PartialAggregate::Distinct(values) => {
                let value = Row::pack_slice(&[value]);
                let bytes = size_of::<Row>() + value.heap_bytes();
                if values.insert(value) {
                    return 2 * bytes;
                }
            }
            PartialAggregate::Values(values) => return keep(values, value, times),
        }
        0
    }

    /// Takes in what is known of other values.
    pub fn merge(&mut self, other: PartialAggregate, func: &AggregateFunc) {
        match (self, other) {
            (PartialAggregate::Sums(sums), PartialAggregate::Sums(more)) => sums.merge(&more),
            (this @ PartialAggregate::Numeric(..), PartialAggregate::Numeric(sum, rest)) => {
                for (row, times) in rest {
                    this.add_any(func, row.column(0), times);
                }
                if let Some(sum) = sum {
                    this.add_any(func, Datum::Numeric(sum), 1);
                }
            }
            (this @ PartialAggregate::Best(_), PartialAggregate::Best(best)) => {
                if let Some(best) = best {
                    this.add_any(func, best.column(0), 1);
                }
            }
            (PartialAggregate::Distinct(values), PartialAggregate::Distinct(more)) => {
                values.extend(more)
            }
            (PartialAggregate::Values(values), PartialAggregate::Values(more)) => {
                values.extend(more)
            }
            (this, other) => unreachable!("one aggregate has {this:?} and {other:?}"),
        }
    }

    /// Appends the aggregate: that of a few values that stand for all.
    pub fn finish(&self, aggregate: &AggregateExpr, out: &mut RowPacker) -> Result<(), SqlError> {
        let arena = repr::RowArena::new();
        let values: Vec<(Datum<'_>, Diff)> = match self {
            PartialAggregate::Sums(sums) => {
                out.push(sums.value(&aggregate.func, &arena)?);
                return Ok(());
            }
            PartialAggregate::Best(None) => vec![],
            PartialAggregate::Best(Some(best)) => vec![(best.column(0), 1)],
            PartialAggregate::Numeric(sum, rest) => {
                let sum = sum.iter().map(|sum| (Datum::Numeric(*sum), 1));
                sum.chain(rest.iter().map(|(row, times)| (row.column(0), *times)))
                    .collect()
            }
            // Equal values may differ in their bytes: then they have to be sorted.
            PartialAggregate::Distinct(values)
                if matches!(&aggregate.func, AggregateFunc::Count)
                    && values
                        .iter()
                        .next()
                        .is_none_or(|row| is_exact(row.column(0))) =>
            {
                out.push(Datum::Int64(values.len() as i64));
                return Ok(());
            }
            PartialAggregate::Distinct(values) => {
                values.iter().map(|row| (row.column(0), 1)).collect()
            }
            PartialAggregate::Values(values) => {
                let values = values.iter();
                values.map(|(row, times)| (row.column(0), *times)).collect()
            }
        };
        out.push(aggregate.eval(values, &arena)?);
        Ok(())
    }
}

/// The sum of two numerics of one scale, if all mantissas have 64 bits.
#[inline(always)]
fn small_sum(left: &Numeric, right: &Numeric) -> Option<Numeric> {
    let mantissa = left
        .small_mantissa()?
        .checked_add(right.small_mantissa()?)?;
    Numeric::from_small(mantissa, left.scale()).filter(|_| left.scale() == right.scale())
}

/// Whether an aggregate that keeps one value prefers this one to the best so far.
fn is_better(func: &AggregateFunc, value: Datum<'_>, best: Datum<'_>) -> bool {
    if let AggregateFunc::OrderStatistic(first, _) = func {
        let by_keys = first.compare_keys(value, best);
        by_keys.then_with(|| func.compare(value, best)).is_lt()
    } else if matches!(func, AggregateFunc::Min(_)) {
        func.compare(value, best).is_lt()
    } else {
        func.compare(value, best).is_gt()
    }
}

/// Whether equal values of this kind are identical.
fn is_exact(value: Datum<'_>) -> bool {
    !matches!(
        value,
        Datum::Numeric(_)
            | Datum::Decimal(_)
            | Datum::Float32(_)
            | Datum::Float64(_)
            | Datum::Interval(_)
            | Datum::Citext(_)
            | Datum::TsVector(_)
            | Datum::TsQuery(_)
            | Datum::Range(_)
            | Datum::Multirange(_)
            | Datum::Array(_)
            | Datum::Record(_)
            | Datum::Jsonb(_)
    )
}

/// Adds a value to those that are kept; returns what it takes.
fn keep(values: &mut Vec<(Row, Diff)>, value: Datum<'_>, times: Diff) -> usize {
    let row = Row::pack_slice(&[value]);
    let bytes = size_of::<(Row, Diff)>() + row.heap_bytes();
    values.push((row, times));
    bytes
}
