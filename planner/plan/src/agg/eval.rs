//! The semantics of aggregates: the result over all values of a group.
//!
//! Results do not depend on the order of the values: where it matters (sums of floats,
//! concatenations, the choice among values that are equal but not identical) the order of
//! [`AggregateFunc::compare`] is taken.

use super::{Accumulator, AggregateExpr, AggregateFunc, bits, counters, spread};
use repr::numeric::Precision;
use repr::{Datum, Decimal, Diff, Numeric, Row, RowArena, SqlError, SqlState, SqlType};
use std::cmp::Ordering;

/// The most bytes that an aggregate collects into one value.
pub const COLLECTED_BYTES_MAX: usize = 256 * 1024 * 1024;

impl AggregateExpr {
    /// The aggregate of a group, from the argument's values and how often each occurs. Values may
    /// repeat.
    ///
    /// # Errors
    /// Overflow; a value that occurs a negative number of times.
    pub fn eval<'a>(
        &self,
        values: impl IntoIterator<Item = (Datum<'a>, Diff)>,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        let values = values.into_iter();
        if self.distinct || self.func.needs_order() {
            self.func.eval(self.ordered(values)?.into_iter(), arena)
        } else {
            self.func.eval(values, arena)
        }
    }

    /// The values that contribute, equal ones side by side; with DISTINCT, each once.
    fn ordered<'a>(
        &self,
        values: impl Iterator<Item = (Datum<'a>, Diff)>,
    ) -> Result<Vec<(Datum<'a>, Diff)>, SqlError> {
        let keeps_null = self.func.keeps_null();
        let mut ordered: Vec<(Datum<'a>, Diff)> =
            values.filter(|(d, _)| keeps_null || !d.is_null()).collect();
        ordered.sort_by(|(l, _), (r, _)| self.func.compare(*l, *r));
        if self.distinct {
            // Copies may come apart, with the counts that cancel each other out.
            let mut merged: Vec<(Datum<'a>, Diff)> = Vec::with_capacity(ordered.len());
            for (value, diff) in ordered {
                match merged.last_mut() {
                    Some((kept, total)) if self.func.sql_cmp(*kept, value).is_eq() => {
                        *total += diff
                    }
                    _ => merged.push((value, diff)),
                }
            }
            merged.retain(|(_, diff)| *diff != 0);
            for (_, diff) in &mut merged {
                count(*diff)?;
                *diff = 1;
            }
            return Ok(merged);
        }
        Ok(ordered)
    }
}

impl AggregateFunc {
    /// SQL order of the argument, and the order of bytes where SQL sees no difference.
    pub fn compare(&self, left: Datum<'_>, right: Datum<'_>) -> Ordering {
        self.sql_cmp(left, right).then_with(|| match (left, right) {
            // Only these have values that are equal without being identical.
            (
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
                | Datum::String(_)
                | Datum::Array(_)
                | Datum::Record(_)
                | Datum::Jsonb(_),
                _,
            ) => Row::pack_slice(&[left]).cmp(&Row::pack_slice(&[right])),
            _ => Ordering::Equal,
        })
    }

    fn sql_cmp(&self, left: Datum<'_>, right: Datum<'_>) -> Ordering {
        match (self, left, right) {
            (
                AggregateFunc::Min(SqlType::Char(_)) | AggregateFunc::Max(SqlType::Char(_)),
                Datum::String(l),
                Datum::String(r),
            ) => l.trim_end_matches(' ').cmp(r.trim_end_matches(' ')),
            (_, l, r) => l.cmp(&r),
        }
    }

    /// Whether the result depends on the order in which the values are taken.
    fn needs_order(&self) -> bool {
        match self {
            AggregateFunc::SumFloat32
            | AggregateFunc::SumFloat64
            | AggregateFunc::SumNumeric { .. }
            | AggregateFunc::SumDecimal { .. }
            | AggregateFunc::ArrayAgg { .. }
            | AggregateFunc::OrderStatistic(..)
            | AggregateFunc::SpreadFloat(_)
            | AggregateFunc::StringAgg => true,
            AggregateFunc::Count
            | AggregateFunc::SumInt
            | AggregateFunc::SumInt8
            | AggregateFunc::SumInterval
            | AggregateFunc::ExactFloat(_)
            | AggregateFunc::Partial(_)
            | AggregateFunc::Merged(_)
            | AggregateFunc::Min(_)
            | AggregateFunc::Max(_)
            | AggregateFunc::BoolAnd
            | AggregateFunc::BoolOr
            | AggregateFunc::Spread { .. }
            | AggregateFunc::SpreadDecimal { .. }
            | AggregateFunc::BitAnd(_)
            | AggregateFunc::BitOr(_)
            | AggregateFunc::BitXor(_) => false,
        }
    }

    /// Whether the result is made of all values, one after another, and has a limit
    /// ([`COLLECTED_BYTES_MAX`]).
    pub fn collects(&self) -> bool {
        matches!(
            self,
            AggregateFunc::ArrayAgg { .. } | AggregateFunc::StringAgg
        )
    }

    fn keeps_null(&self) -> bool {
        matches!(self, AggregateFunc::ArrayAgg { .. })
    }

    /// The aggregate of values that are taken in this order.
    pub fn eval<'a>(
        &self,
        values: impl Iterator<Item = (Datum<'a>, Diff)>,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        let keeps_null = self.keeps_null();
        let values = values.filter(|(d, _)| keeps_null || !d.is_null());
        match self {
            AggregateFunc::Count => {
                let total = values.map(|(_, diff)| i128::from(diff)).sum::<i128>();
                i64::try_from(total)
                    .map(Datum::Int64)
                    .map_err(|_| SqlError::out_of_range("bigint"))
            }
            AggregateFunc::SumInt => match integer_sum(values)? {
                None => Ok(Datum::Null),
                Some(sum) => i64::try_from(sum)
                    .map(Datum::Int64)
                    .map_err(|_| SqlError::out_of_range("bigint")),
            },
            AggregateFunc::SumInt8 => match integer_sum(values)? {
                None => Ok(Datum::Null),
                Some(sum) => Ok(Datum::Numeric(Numeric::from_i128(sum)?)),
            },
            AggregateFunc::SumNumeric { .. } => fold(values, |sum: Numeric, value, diff| {
                let value = value.compact_numeric()?;
                Ok(sum.checked_add(value.checked_mul(Numeric::from(diff))?)?)
            }),
            AggregateFunc::SumDecimal { .. } => decimal_sum(values, arena),
            // Copies of a value are added at once, rounded once.
            AggregateFunc::SumFloat32 => fold(values, |sum, value, diff| {
                add_float32(sum, value.unwrap_float32(), diff)
            }),
            AggregateFunc::SumFloat64 => fold(values, |sum, value, diff| {
                add_float64(sum, value.unwrap_float64(), diff)
            }),
            AggregateFunc::SumInterval => interval_sum(values),
            AggregateFunc::ExactFloat(_) | AggregateFunc::Partial(_) | AggregateFunc::Merged(_) => {
                let mut sums = Accumulator::new(self).expect("it is accumulable");
                values.for_each(|(value, diff)| sums.add(self, value, diff));
                sums.value(self, arena)
            }
            AggregateFunc::OrderStatistic(statistic, _) => statistic.eval(values),
            AggregateFunc::Min(_) => self.best(values, Ordering::Less),
            AggregateFunc::Max(_) => self.best(values, Ordering::Greater),
            AggregateFunc::BoolAnd => Ok(values
                .map(|(v, _)| v.unwrap_bool())
                .reduce(|l, r| l && r)
                .into()),
            AggregateFunc::BoolOr => Ok(values
                .map(|(v, _)| v.unwrap_bool())
                .reduce(|l, r| l || r)
                .into()),
            AggregateFunc::ArrayAgg { .. } => array_agg(values, arena),
            AggregateFunc::StringAgg => string_agg(values, arena),
            AggregateFunc::Spread { measure, .. } => {
                spread::numeric(values, *measure, Precision::Compact, arena)
            }
            AggregateFunc::SpreadDecimal { measure, .. } => {
                spread::numeric(values, *measure, Precision::Full, arena)
            }
            AggregateFunc::SpreadFloat(measure) => spread::float(values, *measure),
            AggregateFunc::BitAnd(_) => bits::fold(values, |all, v, _| all & v),
            AggregateFunc::BitOr(_) => bits::fold(values, |all, v, _| all | v),
            AggregateFunc::BitXor(_) => {
                bits::fold(values, |all, v, odd| if odd { all ^ v } else { all })
            }
        }
    }

    fn best<'a>(
        &self,
        values: impl Iterator<Item = (Datum<'a>, Diff)>,
        wanted: Ordering,
    ) -> Result<Datum<'a>, SqlError> {
        let mut best = Datum::Null;
        for (value, diff) in values {
            count(diff)?;
            if best.is_null() || self.compare(value, best) == wanted {
                best = value;
            }
        }
        Ok(best)
    }
}

pub(crate) fn overflow() -> SqlError {
    SqlError::new(
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
        "value out of range: overflow",
    )
}

/// Adds a value `times` times.
pub(crate) fn add_float32(sum: f32, value: f32, times: Diff) -> Result<f32, SqlError> {
    let next = value.mul_add(times as f32, sum);
    if next.is_infinite() && sum.is_finite() && value.is_finite() {
        Err(overflow())
    } else {
        Ok(next)
    }
}

/// Adds a value `times` times.
pub(crate) fn add_float64(sum: f64, value: f64, times: Diff) -> Result<f64, SqlError> {
    let next = value.mul_add(times as f64, sum);
    if next.is_infinite() && sum.is_finite() && value.is_finite() {
        Err(overflow())
    } else {
        Ok(next)
    }
}

/// The number of times a value occurs.
pub(super) fn count(diff: Diff) -> Result<usize, SqlError> {
    usize::try_from(diff).map_err(|_| {
        SqlError::new(
            SqlState::INTERNAL_ERROR,
            "an aggregated row has a negative multiplicity",
        )
    })
}

fn integer_sum<'a>(
    values: impl Iterator<Item = (Datum<'a>, Diff)>,
) -> Result<Option<i128>, SqlError> {
    let mut sum = None;
    for (value, diff) in values {
        let added = i128::from(bits::integer(value)) * i128::from(diff);
        sum = Some(
            sum.unwrap_or(0i128)
                .checked_add(added)
                .ok_or_else(|| SqlError::out_of_range("bigint"))?,
        );
    }
    Ok(sum)
}

/// The sum of numerics of any size, or NULL over none.
fn decimal_sum<'a>(
    values: impl Iterator<Item = (Datum<'a>, Diff)>,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let mut sum: Option<Numeric> = None;
    // The part of the sum that does not fit 38 digits.
    let mut rest: Option<Decimal> = None;
    for (value, diff) in values {
        let before = sum.unwrap_or(Numeric::ZERO);
        let next = value
            .compact_numeric()
            .and_then(|value| before.checked_add(value.checked_mul(Numeric::from(diff))?));
        match next {
            Ok(next) => sum = Some(next),
            Err(_) => {
                let product = value.to_decimal().checked_mul(&diff.into())?;
                rest = Some(match rest {
                    Some(rest) => rest.checked_add(&product)?,
                    None => product,
                });
            }
        }
    }
    Ok(match (sum, rest) {
        (None, None) => Datum::Null,
        (Some(sum), None) => Datum::Numeric(sum),
        (sum, Some(rest)) => {
            let sum = sum.unwrap_or(Numeric::ZERO);
            rest.checked_add(&sum.into())?.to_datum(arena)
        }
    })
}

/// The initial value of a fold.
trait Start {
    const START: Self;
}

impl Start for Numeric {
    const START: Numeric = Numeric::ZERO;
}

impl Start for f32 {
    // Minus zero is the neutral element: the sum of minus zeros is minus zero.
    const START: f32 = -0.0;
}

impl Start for f64 {
    const START: f64 = -0.0;
}

/// The fold of the values, or NULL over none.
fn fold<'a, S: Start + Into<Datum<'a>>>(
    values: impl Iterator<Item = (Datum<'a>, Diff)>,
    mut step: impl FnMut(S, Datum<'a>, Diff) -> Result<S, SqlError>,
) -> Result<Datum<'a>, SqlError> {
    let mut sum = None;
    for (value, diff) in values {
        sum = Some(step(sum.unwrap_or(S::START), value, diff)?);
    }
    Ok(sum.map_or(Datum::Null, Into::into))
}

/// Only the whole sum has to fit an interval.
fn interval_sum<'a>(
    values: impl Iterator<Item = (Datum<'a>, Diff)>,
) -> Result<Datum<'a>, SqlError> {
    let mut sums = None;
    for (value, diff) in values {
        let value = value.unwrap_interval();
        let fields = [value.months.into(), value.days.into(), value.micros];
        for (sum, field) in sums.get_or_insert([0i128; 3]).iter_mut().zip(fields) {
            *sum = sum.saturating_add(i128::from(field) * i128::from(diff));
        }
    }
    sums.map_or(Ok(Datum::Null), counters::interval)
}

/// The error of an aggregate that collects more than [`COLLECTED_BYTES_MAX`] bytes.
pub fn too_large() -> SqlError {
    SqlError::new(
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        "the aggregated value is too large",
    )
}

fn array_agg<'a>(
    values: impl Iterator<Item = (Datum<'a>, Diff)>,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let mut elements = vec![];
    let mut bytes = 0usize;
    for (value, diff) in values {
        let copies = count(diff)?;
        bytes = bytes.saturating_add(value.packed_bytes_max().saturating_mul(copies));
        if bytes > COLLECTED_BYTES_MAX {
            return Err(too_large());
        }
        elements.extend(std::iter::repeat_n(value, copies));
    }
    if elements.is_empty() {
        return Ok(Datum::Null);
    }
    Ok(arena.make_datum(|packer| packer.push_list(elements.iter())))
}

fn string_agg<'a>(
    values: impl Iterator<Item = (Datum<'a>, Diff)>,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let mut text: Option<String> = None;
    for (pair, diff) in values {
        let mut fields = pair.unwrap_record().iter();
        let (Some(Datum::String(value)), separator) = (fields.next(), fields.next()) else {
            continue;
        };
        let separator = separator
            .filter(|d| !d.is_null())
            .map_or("", |d| d.unwrap_str());
        // Copies of nothing are nothing: the limit would never end them.
        let copies = if value.is_empty() && separator.is_empty() {
            count(diff)?.min(1)
        } else {
            count(diff)?
        };
        for _ in 0..copies {
            match &mut text {
                None => text = Some(value.to_owned()),
                Some(text) => {
                    text.push_str(separator);
                    text.push_str(value);
                }
            }
            if text.as_ref().is_some_and(|t| t.len() > COLLECTED_BYTES_MAX) {
                return Err(too_large());
            }
        }
    }
    Ok(text.map_or(Datum::Null, |text| Datum::String(arena.push_string(text))))
}
