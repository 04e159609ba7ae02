//! Aggregates over frames. From one frame to the next rows come and go: most aggregates can take a
//! value away again, and min and max remember what may still be best.

use super::ORDERED_FLOATS_MAX;
use super::exact::ExactSum;
use super::frame::{Parts, Range};
use crate::agg::{Accumulator, AggregateFunc, Float, Spread, add_float32, add_float64, overflow};
use repr::numeric::{Moments, Precision};
use repr::{Datum, Decimal, Numeric, RowArena, SqlError, SqlState};
use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};

/// The argument's value at a position.
pub(super) type Values<'v, 'a> = &'v dyn Fn(usize) -> Datum<'a>;

/// What is known of the values in the parts of a frame. NULLs do not count.
pub(super) enum FrameState {
    Sums(Accumulator),
    Numbers(Numbers),
    /// For each part the best value, the best of those behind it, and so on.
    Best([VecDeque<usize>; 3]),
    /// Sums of floats of frames whose start moves.
    Floats(Box<Floats>),
    /// The sum so far, or how the values are spread, in the order of the window: no value leaves.
    Float32(Option<f32>),
    Float64(Option<f64>),
    Spread(Float),
    /// All values are read again for each frame.
    Reread,
}

/// Numerics, by their scale: the result has the largest that occurs.
#[derive(Default)]
pub(super) struct Numbers {
    finite: BTreeMap<u16, Sums>,
    nans: i64,
    infinities: i64,
    neg_infinities: i64,
}

/// Sums of mantissas and of their squares, in limbs as [`Decimal::limbs`] has them.
#[derive(Default)]
struct Sums {
    count: i64,
    sum: Vec<i128>,
    squares: Vec<i128>,
}

pub(super) struct Floats {
    finite: ExactSum,
    count: i64,
    nans: i64,
    infinities: i64,
    neg_infinities: i64,
}

/// The aggregate of a frame's values, which come in the order of the window. `moves`: see
/// [`ORDERED_FLOATS_MAX`].
pub(crate) fn aggregate<'a>(
    func: &AggregateFunc,
    moves: bool,
    values: &[Datum<'a>],
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let is_exact = moves
        && values.len() > ORDERED_FLOATS_MAX
        && matches!(func, AggregateFunc::SumFloat32 | AggregateFunc::SumFloat64);
    if !is_exact {
        return func.eval(values.iter().map(|value| (*value, 1)), arena);
    }
    let mut floats = Floats::new();
    for value in values.iter().filter(|value| !value.is_null()) {
        floats.change(float(*value), 1);
    }
    floats.value(func)
}

impl FrameState {
    /// Of no value. `moves`: whether rows leave the frame.
    pub fn new(func: &AggregateFunc, moves: bool) -> FrameState {
        match func {
            AggregateFunc::Count
            | AggregateFunc::SumInt
            | AggregateFunc::SumInt8
            | AggregateFunc::SumInterval
            | AggregateFunc::BoolAnd
            | AggregateFunc::BoolOr
            | AggregateFunc::BitAnd(_)
            | AggregateFunc::BitOr(_)
            | AggregateFunc::BitXor(_) => {
                Accumulator::new(func).map_or(FrameState::Reread, FrameState::Sums)
            }
            AggregateFunc::SumNumeric { .. }
            | AggregateFunc::SumDecimal { .. }
            | AggregateFunc::Spread { .. }
            | AggregateFunc::SpreadDecimal { .. } => FrameState::Numbers(Numbers::default()),
            AggregateFunc::SumFloat32 | AggregateFunc::SumFloat64 if moves => {
                FrameState::Floats(Box::new(Floats::new()))
            }
            AggregateFunc::SumFloat32 => FrameState::Float32(None),
            AggregateFunc::SumFloat64 => FrameState::Float64(None),
            AggregateFunc::Min(_) | AggregateFunc::Max(_) => FrameState::Best(Default::default()),
            AggregateFunc::SpreadFloat(_) if !moves => FrameState::Spread(Float::default()),
            AggregateFunc::SpreadFloat(_)
            | AggregateFunc::ArrayAgg { .. }
            | AggregateFunc::StringAgg => FrameState::Reread,
        }
    }

    /// Changes the rows that are taken in from `held` to `wanted`; false if the steps end before.
    pub fn move_to(
        &mut self,
        func: &AggregateFunc,
        held: &mut Parts,
        wanted: Parts,
        values: Values<'_, '_>,
        steps: &mut usize,
    ) -> Result<bool, SqlError> {
        let rows: usize = wanted.iter().map(|(start, end)| end - start).sum();
        if matches!(self, FrameState::Reread) {
            *held = wanted;
            *steps = steps.saturating_sub(rows);
            return Ok(true);
        }
        for (part, (held, wanted)) in held.iter_mut().zip(wanted).enumerate() {
            if !self.move_part(func, part, held, wanted, values, steps)? {
                return Ok(false);
            }
        }
        if matches!(self, FrameState::Floats(_)) && rows <= ORDERED_FLOATS_MAX {
            *steps = steps.saturating_sub(rows);
        }
        Ok(true)
    }

    fn move_part(
        &mut self,
        func: &AggregateFunc,
        part: usize,
        (start, end): &mut Range,
        wanted: Range,
        values: Values<'_, '_>,
        steps: &mut usize,
    ) -> Result<bool, SqlError> {
        let mut may_go_on = || match steps.checked_sub(1) {
            Some(left) => {
                *steps = left;
                true
            }
            None => false,
        };
        while start < end {
            // Frames seldom move back, or far: then all rows leave.
            let is_apart = wanted.0 < *start || wanted.0 >= *end || wanted.1 < *end;
            if !is_apart && *start == wanted.0 {
                break;
            }
            if !may_go_on() {
                return Ok(false);
            }
            self.change(func, part, *start, values, false)?;
            *start += 1;
        }
        if start == end {
            (*start, *end) = (wanted.0, wanted.0);
        }
        while *end < wanted.1 {
            if !may_go_on() {
                return Ok(false);
            }
            self.change(func, part, *end, values, true)?;
            *end += 1;
        }
        Ok(true)
    }

    /// Takes in the value at a position, behind all others of its part, or takes the first of a
    /// part away.
    fn change(
        &mut self,
        func: &AggregateFunc,
        part: usize,
        position: usize,
        values: Values<'_, '_>,
        is_added: bool,
    ) -> Result<(), SqlError> {
        let value = values(position);
        if value.is_null() {
            return Ok(());
        }
        let times = if is_added { 1 } else { -1 };
        match self {
            FrameState::Sums(sums) => sums.add(value, times),
            FrameState::Numbers(numbers) => numbers.change(value, times, spread(func).is_some()),
            FrameState::Best(best) => {
                let best = &mut best[part];
                if !is_added {
                    if best.front() == Some(&position) {
                        best.pop_front();
                    }
                    return Ok(());
                }
                let wanted = match func {
                    AggregateFunc::Min(_) => Ordering::Less,
                    _ => Ordering::Greater,
                };
                while let Some(last) = best.back()
                    && func.compare(values(*last), value) != wanted
                {
                    best.pop_back();
                }
                best.push_back(position);
            }
            FrameState::Floats(floats) => floats.change(float(value), times),
            FrameState::Float32(sum) if is_added => {
                *sum = Some(add_float32(sum.unwrap_or(-0.0), value.unwrap_float32(), 1)?);
            }
            FrameState::Float64(sum) if is_added => {
                *sum = Some(add_float64(sum.unwrap_or(-0.0), value.unwrap_float64(), 1)?);
            }
            FrameState::Spread(state) if is_added => state.add(value.unwrap_float64(), 1.0)?,
            // These frames only grow; should one not, all of its rows leave.
            FrameState::Float32(_) | FrameState::Float64(_) | FrameState::Spread(_) => {
                *self = FrameState::new(func, false);
            }
            FrameState::Reread => {}
        }
        Ok(())
    }

    /// The aggregate of the frame that was moved to.
    pub fn value<'a>(
        &self,
        func: &AggregateFunc,
        parts: &Parts,
        values: Values<'_, 'a>,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        match self {
            FrameState::Sums(sums) => sums.value(func),
            FrameState::Numbers(numbers) => match spread(func) {
                Some(measure) => numbers.spread(measure, arena),
                None => numbers.sum(arena),
            },
            FrameState::Best(best) => {
                let wanted = match func {
                    AggregateFunc::Min(_) => Ordering::Less,
                    _ => Ordering::Greater,
                };
                let best = best.iter().filter_map(VecDeque::front);
                let best = best.map(|position| values(*position)).reduce(|best, next| {
                    if func.compare(next, best) == wanted {
                        next
                    } else {
                        best
                    }
                });
                Ok(best.unwrap_or(Datum::Null))
            }
            FrameState::Floats(floats) => {
                let rows: usize = parts.iter().map(|(start, end)| end - start).sum();
                if rows > ORDERED_FLOATS_MAX {
                    floats.value(func)
                } else {
                    reread(func, parts, values, arena)
                }
            }
            FrameState::Float32(sum) => Ok(Datum::from(*sum)),
            FrameState::Float64(sum) => Ok(Datum::from(*sum)),
            FrameState::Spread(state) => match func {
                AggregateFunc::SpreadFloat(measure) => Ok(state.measure(*measure)),
                _ => Err(SqlError::new(
                    SqlState::INTERNAL_ERROR,
                    "an aggregate has no measure",
                )),
            },
            FrameState::Reread => reread(func, parts, values, arena),
        }
    }
}

fn reread<'a>(
    func: &AggregateFunc,
    parts: &Parts,
    values: Values<'_, 'a>,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let positions = parts.iter().flat_map(|(start, end)| *start..*end);
    func.eval(positions.map(|position| (values(position), 1)), arena)
}

/// The measure of an aggregate over numerics that is one.
fn spread(func: &AggregateFunc) -> Option<Spread> {
    match func {
        AggregateFunc::Spread { measure, .. } | AggregateFunc::SpreadDecimal { measure, .. } => {
            Some(*measure)
        }
        _ => None,
    }
}

fn float(value: Datum<'_>) -> f64 {
    match value {
        Datum::Float32(n) => n.into(),
        other => other.unwrap_float64(),
    }
}

impl Numbers {
    fn change(&mut self, value: Datum<'_>, times: i64, with_squares: bool) {
        if let Datum::Numeric(n) = value
            && n.is_finite()
            && !with_squares
        {
            let mantissa = n.mantissa();
            let halves = [mantissa & i128::from(u64::MAX), mantissa >> u64::BITS];
            return self.change_finite(n.scale(), &halves, &[], times);
        }
        let decimal = value.to_decimal();
        let scale = decimal.scale();
        match (decimal.is_finite(), decimal.is_nan()) {
            (true, _) => {
                let squares = if with_squares {
                    decimal.limbs(scale, true)
                } else {
                    vec![]
                };
                self.change_finite(scale, &decimal.limbs(scale, false), &squares, times);
            }
            (false, true) => self.nans += times,
            (false, false) if decimal.is_negative() => self.neg_infinities += times,
            (false, false) => self.infinities += times,
        }
    }

    fn change_finite(&mut self, scale: u16, mantissa: &[i128], square: &[i128], times: i64) {
        let sums = self.finite.entry(scale).or_default();
        sums.count += times;
        add_limbs(&mut sums.sum, mantissa, times);
        add_limbs(&mut sums.squares, square, times);
        if sums.count == 0 {
            self.finite.remove(&scale);
        }
    }

    fn infinite(&self) -> i64 {
        self.nans + self.infinities + self.neg_infinities
    }

    fn sum<'a>(&self, arena: &'a RowArena) -> Result<Datum<'a>, SqlError> {
        if self.infinite() > 0 {
            let sum = match (self.nans, self.infinities, self.neg_infinities) {
                (0, 0, _) => Numeric::NEG_INFINITY,
                (0, _, 0) => Numeric::INFINITY,
                _ => Numeric::NAN,
            };
            return Ok(Datum::Numeric(sum));
        }
        let mut total: Option<Decimal> = None;
        for (scale, sums) in &self.finite {
            let sum = Decimal::from_limbs(&sums.sum, *scale)?;
            total = Some(match total {
                None => sum,
                Some(total) => total.checked_add(&sum)?,
            });
        }
        Ok(total.map_or(Datum::Null, |total| total.to_datum(arena)))
    }

    fn spread<'a>(&self, measure: Spread, arena: &'a RowArena) -> Result<Datum<'a>, SqlError> {
        let finite = self.finite.iter().map(|(scale, sums)| {
            Moments::from_limbs(sums.count.into(), &sums.sum, &sums.squares, *scale)
        });
        let moments = finite.reduce(Moments::merge);
        let moments = moments.unwrap_or_else(|| Moments::new(0));
        let finite: i64 = self.finite.values().map(|sums| sums.count).sum();
        let infinite = i128::from(self.infinite());
        let count = i128::from(finite) + infinite;
        measure.of(&moments, count, infinite, Precision::Full, arena)
    }
}

fn add_limbs(sum: &mut Vec<i128>, limbs: &[i128], times: i64) {
    if sum.len() < limbs.len() {
        sum.resize(limbs.len(), 0);
    }
    for (sum, limb) in sum.iter_mut().zip(limbs) {
        *sum += limb * i128::from(times);
    }
}

impl Floats {
    fn new() -> Floats {
        Floats {
            finite: ExactSum::new(),
            count: 0,
            nans: 0,
            infinities: 0,
            neg_infinities: 0,
        }
    }

    fn change(&mut self, value: f64, times: i64) {
        self.count += times;
        if value.is_finite() {
            self.finite.add(value, times > 0);
        } else if value.is_nan() {
            self.nans += times;
        } else if value > 0.0 {
            self.infinities += times;
        } else {
            self.neg_infinities += times;
        }
    }

    fn value(&self, func: &AggregateFunc) -> Result<Datum<'static>, SqlError> {
        let (sum, is_finite) = match (self.nans, self.infinities, self.neg_infinities) {
            _ if self.count == 0 => return Ok(Datum::Null),
            (0, 0, 0) => (self.finite.value(), true),
            (0, 0, _) => (f64::NEG_INFINITY, false),
            (0, _, 0) => (f64::INFINITY, false),
            _ => (f64::NAN, false),
        };
        let (sum, is_lost) = match func {
            AggregateFunc::SumFloat32 => (Datum::Float32(sum as f32), (sum as f32).is_infinite()),
            _ => (Datum::Float64(sum), sum.is_infinite()),
        };
        if is_finite && is_lost {
            Err(overflow())
        } else {
            Ok(sum)
        }
    }
}
