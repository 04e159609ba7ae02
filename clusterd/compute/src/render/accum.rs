//! Aggregates that can be accumulated: counts, exact sums, and bool_and / bool_or as counts of
//! FALSE and TRUE.
//!
//! A group's state is a list of 128-bit counters. Counters that are usually zero (NULLs, high
//! halves of sums, NaNs) come last, and trailing zeros are not stored. Numerics of more than 38
//! digits need more limbs than the plan has counters: a group stores them only while it has such
//! values.

use crate::diff::{plus, times};
use crate::types::WideDiff;
use plan::agg::{AggregateFunc, Spread};
use plan::{AggregateExpr, ScalarExpr};
use repr::numeric::{Moments, Precision};
use repr::{Datum, Decimal, Numeric, Row, RowArena, RowPacker, SqlError, SqlState};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smallvec::SmallVec;

/// Counters of one group, or changes to them. The first is the number of rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Accum(SmallVec<[i128; 3]>);

impl Accum {
    /// Drops trailing zeros.
    pub fn from_slots(slots: &[i128]) -> Self {
        let len = slots.iter().rposition(|s| *s != 0).map_or(0, |i| i + 1);
        Accum(SmallVec::from_slice(&slots[..len]))
    }

    pub fn add(&mut self, other: &Accum) {
        if self.0.len() < other.0.len() {
            self.0.resize(other.0.len(), 0);
        }
        for (slot, change) in self.0.iter_mut().zip(&other.0) {
            *slot = plus(*slot, *change);
        }
        while self.0.last() == Some(&0) {
            self.0.pop();
        }
        // The group may have contained a numeric of thousands of digits.
        if self.0.capacity() > 64 && self.0.capacity() / 4 > self.0.len() {
            self.0.shrink_to_fit();
        }
    }

    /// Bytes used by limbs of numerics of more than 38 digits.
    pub fn large_bytes(&self, plan: &AccumPlan) -> usize {
        self.0.len().saturating_sub(plan.slots) * size_of::<i128>()
    }

    pub fn is_zero(&self) -> bool {
        self.0.is_empty()
    }

    #[inline]
    pub fn slot(&self, index: usize) -> i128 {
        self.0.get(index).copied().unwrap_or(0)
    }
}

impl Serialize for Accum {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.as_slice().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Accum {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Accum(Vec::deserialize(deserializer)?.into()))
    }
}

/// The counters that a list of aggregates needs, how a row changes them, and how results are
/// computed from them.
#[derive(Clone, Debug)]
pub struct AccumPlan {
    /// The distinct arguments to evaluate per row, each with its counter of NULLs.
    args: Vec<(ScalarExpr, Option<usize>)>,
    inputs: Vec<Input>,
    outputs: Vec<Output>,
    slots: usize,
    /// Number of sums that may have limbs beyond `slots`; those limbs are interleaved round-robin.
    scheduler: usize,
}

/// The counters that an argument changes.
#[derive(Clone, Copy, Debug)]
enum Input {
    Int {
        arg: usize,
        sum: usize,
    },
    Numeric {
        arg: usize,
        scale: u16,
        sum: Wide,
    },
    Bool {
        arg: usize,
        value: bool,
        count: usize,
    },
    Spread {
        arg: usize,
        scale: u16,
        sums: Sums,
    },
}

/// Counters of a numeric sum: the two halves of the mantissas, and the numbers of NaNs and
/// infinities.
#[derive(Clone, Copy, Debug)]
struct Wide {
    low: usize,
    high: usize,
    turn: usize,
    nans: usize,
    infinities: usize,
    neg_infinities: usize,
}

/// Counters for the sum of values and the sum of their squares, in limbs of 64 bits: the first
/// limbs of `Moments`.
#[derive(Clone, Copy, Debug)]
struct Sums {
    sum: [usize; 2],
    squares: [usize; 4],
    /// Round-robin positions of the sum's and of the squares' further limbs.
    scheduler: [usize; 2],
    /// Number of NaNs and infinities.
    infinite: usize,
}

#[derive(Clone, Debug)]
struct Output {
    nulls: Option<usize>,
    value: Value,
}

#[derive(Clone, Debug)]
enum Value {
    Count,
    /// int8
    Int(usize),
    /// numeric of scale 0
    WideInt(usize),
    Numeric(Wide, u16, Precision),
    /// TRUE unless this counter of FALSEs is positive.
    And(usize),
    /// FALSE unless this counter of TRUEs is positive.
    Or(usize),
    Spread(Spread, Sums, u16, Precision),
}

/// Number of rows in the group.
pub const TOTAL: usize = 0;

impl AccumPlan {
    /// The aggregates must be accumulable. DISTINCT is up to the caller.
    pub fn new(aggregates: &[AggregateExpr]) -> Self {
        let mut plan = AccumPlan {
            args: vec![],
            inputs: vec![],
            outputs: vec![],
            slots: 1,
            scheduler: 0,
        };
        let args: Vec<usize> = aggregates.iter().map(|a| plan.arg(&a.expr)).collect();
        // Counters that every row changes come first.
        let firsts: Vec<usize> = aggregates
            .iter()
            .map(|a| {
                if a.func == AggregateFunc::Count {
                    TOTAL
                } else {
                    plan.slot()
                }
            })
            .collect();
        for arg in 0..plan.args.len() {
            let nullable = !matches!(plan.args[arg].0.as_literal(), Some(d) if !d.is_null());
            plan.args[arg].1 = nullable.then(|| plan.slot());
        }
        for ((aggregate, arg), first) in aggregates.iter().zip(args).zip(firsts) {
            let value = plan.value(&aggregate.func, arg, first);
            plan.outputs.push(Output {
                nulls: plan.args[arg].1,
                value,
            });
        }
        plan
    }

    fn arg(&mut self, expr: &ScalarExpr) -> usize {
        self.args
            .iter()
            .position(|(e, _)| e == expr)
            .unwrap_or_else(|| {
                self.args.push((expr.clone(), None));
                self.args.len() - 1
            })
    }

    fn slot(&mut self) -> usize {
        self.slots += 1;
        self.slots - 1
    }

    fn turn(&mut self) -> usize {
        self.scheduler += 1;
        self.scheduler - 1
    }

    fn value(&mut self, func: &AggregateFunc, arg: usize, first: usize) -> Value {
        match func {
            AggregateFunc::Count => Value::Count,
            AggregateFunc::SumInt => {
                self.inputs.push(Input::Int { arg, sum: first });
                Value::Int(first)
            }
            AggregateFunc::SumInt8 => {
                self.inputs.push(Input::Int { arg, sum: first });
                Value::WideInt(first)
            }
            AggregateFunc::SumNumeric { scale: Some(scale) }
            | AggregateFunc::SumDecimal { scale: Some(scale) } => {
                let sum = Wide {
                    low: first,
                    high: self.slot(),
                    turn: self.turn(),
                    nans: self.slot(),
                    infinities: self.slot(),
                    neg_infinities: self.slot(),
                };
                self.inputs.push(Input::Numeric {
                    arg,
                    scale: *scale,
                    sum,
                });
                Value::Numeric(sum, *scale, precision(func))
            }
            AggregateFunc::BoolAnd => {
                self.inputs.push(Input::Bool {
                    arg,
                    value: false,
                    count: first,
                });
                Value::And(first)
            }
            AggregateFunc::BoolOr => {
                self.inputs.push(Input::Bool {
                    arg,
                    value: true,
                    count: first,
                });
                Value::Or(first)
            }
            AggregateFunc::Spread {
                measure,
                scale: Some(scale),
            }
            | AggregateFunc::SpreadDecimal {
                measure,
                scale: Some(scale),
            } => {
                let sums = Sums {
                    sum: [first, self.slot()],
                    squares: std::array::from_fn(|_| self.slot()),
                    scheduler: [self.turn(), self.turn()],
                    infinite: self.slot(),
                };
                let scale = *scale;
                self.inputs.push(Input::Spread { arg, scale, sums });
                Value::Spread(*measure, sums, scale, precision(func))
            }
            AggregateFunc::SumNumeric { scale: None }
            | AggregateFunc::SumDecimal { scale: None }
            | AggregateFunc::Spread { scale: None, .. }
            | AggregateFunc::SpreadDecimal { scale: None, .. }
            | AggregateFunc::SpreadFloat(_)
            | AggregateFunc::BitAnd(_)
            | AggregateFunc::BitOr(_)
            | AggregateFunc::BitXor(_)
            | AggregateFunc::SumFloat32
            | AggregateFunc::SumFloat64
            | AggregateFunc::SumInterval
            | AggregateFunc::Min(_)
            | AggregateFunc::Max(_)
            | AggregateFunc::ArrayAgg { .. }
            | AggregateFunc::StringAgg => panic!("{func:?} does not add up"),
        }
    }

    /// The expressions to evaluate per row, in the order that [`AccumPlan::accumulate`] expects.
    pub fn args(&self) -> impl Iterator<Item = &ScalarExpr> {
        self.args.iter().map(|(expr, _)| expr)
    }

    pub fn slots(&self) -> usize {
        self.slots
    }

    /// Adds a row `diff` times; `args` returns an argument by index. Returns false if there are
    /// numerics of more than 38 digits, which must then be added by [`AccumPlan::large`].
    #[inline]
    #[must_use]
    pub fn accumulate<'a>(
        &self,
        args: impl Fn(usize) -> Datum<'a>,
        diff: WideDiff,
        slots: &mut [i128],
    ) -> bool {
        let diff = diff.get();
        let mut complete = true;
        add(slots, TOTAL, diff);
        for (arg, (_, nulls)) in self.args.iter().enumerate() {
            if let Some(nulls) = nulls
                && args(arg).is_null()
            {
                add(slots, *nulls, diff);
            }
        }
        for input in &self.inputs {
            match input {
                Input::Int { arg, sum } => {
                    let value = match args(*arg) {
                        Datum::Null => continue,
                        Datum::Int16(v) => i128::from(v),
                        Datum::Int32(v) => i128::from(v),
                        other => i128::from(other.unwrap_int64()),
                    };
                    add(slots, *sum, times(value, diff));
                }
                Input::Numeric { arg, scale, sum } => match args(*arg) {
                    Datum::Null => {}
                    Datum::Decimal(_) => complete = false,
                    datum => accumulate_numeric(datum.unwrap_numeric(), *scale, *sum, diff, slots),
                },
                Input::Spread { arg, scale, sums } => match args(*arg) {
                    Datum::Null => {}
                    Datum::Decimal(_) => complete = false,
                    datum => accumulate_moments(datum.unwrap_numeric(), *scale, sums, diff, slots),
                },
                Input::Bool { arg, value, count } => match args(*arg) {
                    Datum::Null => {}
                    datum => {
                        if datum.unwrap_bool() == *value {
                            add(slots, *count, diff);
                        }
                    }
                },
            }
        }
        complete
    }

    /// The changes caused by numerics of more than 38 digits.
    #[cold]
    pub fn large<'a>(&self, args: impl Fn(usize) -> Datum<'a>, diff: WideDiff) -> Accum {
        let mut slots: Vec<i128> = vec![0; self.slots];
        let mut add_limbs = |own: &[usize], turn: usize, limbs: Vec<i128>| {
            for (place, limb) in limbs.into_iter().enumerate() {
                let slot = match own.get(place) {
                    Some(slot) => *slot,
                    None => self.slots + (place - own.len()) * self.scheduler + turn,
                };
                if slot >= slots.len() {
                    slots.resize(slot + 1, 0);
                }
                add(&mut slots, slot, times(limb, diff.get()));
            }
        };
        for input in &self.inputs {
            match input {
                Input::Numeric { arg, scale, sum } => {
                    if let Datum::Decimal(value) = args(*arg) {
                        let limbs = value.unpack().limbs(*scale, false);
                        add_limbs(&[sum.low, sum.high], sum.turn, limbs);
                    }
                }
                Input::Spread { arg, scale, sums } => {
                    if let Datum::Decimal(value) = args(*arg) {
                        let value = value.unpack();
                        add_limbs(&sums.sum, sums.scheduler[0], value.limbs(*scale, false));
                        add_limbs(&sums.squares, sums.scheduler[1], value.limbs(*scale, true));
                    }
                }
                Input::Int { .. } | Input::Bool { .. } => {}
            }
        }
        Accum::from_slots(&slots)
    }

    /// All limbs of a sum, lowest first.
    fn limbs(&self, own: &[usize], turn: usize, accum: &Accum) -> Vec<i128> {
        let own = own.iter().copied();
        let beyond = (self.slots + turn..accum.0.len()).step_by(self.scheduler.max(1));
        own.chain(beyond).map(|slot| accum.slot(slot)).collect()
    }

    /// Packs the aggregates' values for a group with these counters; if some fail, returns the
    /// least of their errors.
    pub fn finish(&self, accum: &Accum, packer: &mut RowPacker) -> Result<(), SqlError> {
        let mut least: Option<SqlError> = None;
        let arena = RowArena::new();
        for output in &self.outputs {
            match self.finish_one(output, accum, &arena) {
                Ok(datum) => packer.push(datum),
                Err(error) if least.as_ref().is_none_or(|l| error < *l) => least = Some(error),
                Err(_) => {}
            }
        }
        least.map_or(Ok(()), Err)
    }

    fn finish_one<'a>(
        &self,
        output: &Output,
        accum: &Accum,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        let count = accum.slot(TOTAL) - output.nulls.map_or(0, |slot| accum.slot(slot));
        if matches!(output.value, Value::Count) {
            return match i64::try_from(count) {
                Ok(count) => Ok(Datum::Int64(count)),
                Err(_) => Err(SqlError::too_many_rows()),
            };
        }
        if count <= 0 {
            return Ok(Datum::Null);
        }
        if count > VALUES_MAX {
            return Err(SqlError::too_many_rows());
        }
        match &output.value {
            Value::Count => unreachable!("handled above"),
            Value::Int(sum) => match i64::try_from(accum.slot(*sum)) {
                Ok(sum) => Ok(Datum::Int64(sum)),
                Err(_) => Err(SqlError::out_of_range("bigint")),
            },
            Value::WideInt(sum) => numeric(accum.slot(*sum), 0),
            Value::Numeric(wide, scale, precision) => {
                if let Some(special) = infinite_sum(wide, accum) {
                    return Ok(Datum::Numeric(special));
                }
                if accum.0.len() <= self.slots
                    && let Some(sum) = compact_sum(wide, *scale, accum)
                {
                    return Ok(Datum::Numeric(sum));
                }
                let limbs = self.limbs(&[wide.low, wide.high], wide.turn, accum);
                let sum = precision.check(Decimal::from_limbs(&limbs, *scale)?)?;
                Ok(sum.to_datum(arena))
            }
            Value::And(falses) => Ok(Datum::Bool(accum.slot(*falses) <= 0)),
            Value::Spread(measure, sums, scale, precision) => {
                let infinite = accum.slot(sums.infinite);
                let moments = Moments::from_limbs(
                    count,
                    &self.limbs(&sums.sum, sums.scheduler[0], accum),
                    &self.limbs(&sums.squares, sums.scheduler[1], accum),
                    *scale,
                );
                measure.of(&moments, count, infinite, *precision, arena)
            }
            Value::Or(trues) => Ok(Datum::Bool(accum.slot(*trues) > 0)),
        }
    }

    /// Like [`AccumPlan::finish`], but returns a row.
    pub fn finish_row(&self, accum: &Accum, packer: &mut RowPacker) -> Result<Row, SqlError> {
        packer.clear();
        self.finish(accum, packer)?;
        Ok(packer.finish_row())
    }
}

const LOW_BITS: u32 = 64;
/// With more values than this, the sum of their lower halves could exceed the counter's range.
const VALUES_MAX: i128 = 1 << 61;

#[inline]
fn add(slots: &mut [i128], slot: usize, change: i128) {
    slots[slot] = plus(slots[slot], change);
}

#[inline]
fn accumulate_numeric(value: Numeric, scale: u16, sum: Wide, diff: i128, slots: &mut [i128]) {
    if !value.is_finite() {
        let slot = if value.is_nan() {
            sum.nans
        } else if value.is_negative() {
            sum.neg_infinities
        } else {
            sum.infinities
        };
        add(slots, slot, diff);
        return;
    }
    let mantissa = mantissa_at(value, scale);
    let low = (mantissa as u128 & u128::from(u64::MAX)) as i128;
    let high = mantissa >> LOW_BITS;
    add(slots, sum.low, times(low, diff));
    add(slots, sum.high, times(high, diff));
}

/// The mantissa at this scale. The planner guarantees a common scale; values of a smaller one are
/// rescaled, so that a sum never mixes units.
#[inline]
fn mantissa_at(value: Numeric, scale: u16) -> i128 {
    let mut mantissa = value.mantissa();
    for _ in value.scale()..scale {
        mantissa = mantissa.wrapping_mul(10);
    }
    assert!(
        value.scale() <= scale,
        "numeric of scale {} in a sum of scale {scale}",
        value.scale()
    );
    mantissa
}

fn accumulate_moments(value: Numeric, scale: u16, sums: &Sums, diff: i128, slots: &mut [i128]) {
    if !value.is_finite() {
        add(slots, sums.infinite, diff);
        return;
    }
    const LIMB: u128 = u64::MAX as u128;
    let mantissa = mantissa_at(value, scale);
    add(slots, sums.sum[0], times(mantissa & LIMB as i128, diff));
    add(slots, sums.sum[1], times(mantissa >> LOW_BITS, diff));
    let magnitude = mantissa.unsigned_abs();
    let (high, low) = (magnitude >> LOW_BITS, magnitude & LIMB);
    // (high * 2^64 + low)^2. Twice the product of the halves fits, because a mantissa is below
    // 2^127.
    let middle = 2 * high * low;
    let parts = [low * low, middle, high * high];
    for (place, part) in parts.into_iter().enumerate() {
        let (low, high) = ((part & LIMB) as i128, (part >> LOW_BITS) as i128);
        add(slots, sums.squares[place], times(low, diff));
        add(slots, sums.squares[place + 1], times(high, diff));
    }
}

/// The sum, if it is NaN or infinite.
fn infinite_sum(sum: &Wide, accum: &Accum) -> Option<Numeric> {
    let (nans, plus, minus) = (
        accum.slot(sum.nans) > 0,
        accum.slot(sum.infinities) > 0,
        accum.slot(sum.neg_infinities) > 0,
    );
    match (nans, plus, minus) {
        (true, _, _) | (_, true, true) => Some(Numeric::NAN),
        (_, true, _) => Some(Numeric::INFINITY),
        (_, _, true) => Some(Numeric::NEG_INFINITY),
        (false, false, false) => None,
    }
}

/// The sum, if it and all values fit in 38 digits.
fn compact_sum(sum: &Wide, scale: u16, accum: &Accum) -> Option<Numeric> {
    let low = accum.slot(sum.low);
    let high = accum.slot(sum.high) + (low >> LOW_BITS);
    let high = i128::from(i64::try_from(high).ok()?);
    let low = low & i128::from(u64::MAX);
    Numeric::from_parts((high << LOW_BITS) | low, scale).ok()
}

/// The maximum number of digits of the aggregate.
fn precision(func: &AggregateFunc) -> Precision {
    match func {
        AggregateFunc::SumNumeric { .. } | AggregateFunc::Spread { .. } => Precision::Compact,
        _ => Precision::Full,
    }
}

fn numeric(mantissa: i128, scale: u16) -> Result<Datum<'static>, SqlError> {
    Numeric::from_parts(mantissa, scale)
        .map(Datum::Numeric)
        .map_err(|_| numeric_overflow())
}

fn numeric_overflow() -> SqlError {
    SqlError::new(
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
        "value overflows numeric format",
    )
}
