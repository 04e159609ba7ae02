//! Aggregates over frames. From one frame to the next rows come and go: most aggregates can take a
//! value away again, and min and max remember what may still be best.

use super::ORDERED_FLOATS_MAX;
use super::frame::{Parts, Range};
use crate::agg::{
    Accumulator, AggregateFunc, ExactFloat, Float, add_float32, add_float64, overflow,
};
use repr::{Datum, RowArena, SqlError, SqlState};
use std::cmp::Ordering;
use std::collections::VecDeque;

/// The argument's value at a position.
pub(super) type Values<'v, 'a> = &'v dyn Fn(usize) -> Datum<'a>;

/// The aggregate state of the values in the parts of a frame. NULLs do not count.
#[derive(Clone)]
pub(super) enum FrameState {
    Sums(Accumulator),
    /// For each part the best value, the best of those behind it, and so on.
    Best([VecDeque<usize>; 3]),
    /// Sums of floats of frames whose start moves.
    Floats(Floats),
    /// The sum so far, or how the values are spread, in the order of the window: no value leaves.
    Float32(Option<f32>),
    Float64(Option<f64>),
    Spread(Float),
    /// All values are read again for each frame.
    Reread,
}

/// An exact sum of floats of either width.
#[derive(Clone)]
pub(super) struct Floats(Accumulator);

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
        floats.change(*value, 1);
    }
    floats.value(func)
}

impl FrameState {
    /// The state of an empty frame. `moves`: whether rows leave the frame.
    pub fn new(func: &AggregateFunc, moves: bool) -> FrameState {
        if let Some(sums) = Accumulator::new(func) {
            return FrameState::Sums(sums);
        }
        match func {
            AggregateFunc::SumFloat32 | AggregateFunc::SumFloat64 if moves => {
                FrameState::Floats(Floats::new())
            }
            AggregateFunc::SumFloat32 => FrameState::Float32(None),
            AggregateFunc::SumFloat64 => FrameState::Float64(None),
            AggregateFunc::Min(_) | AggregateFunc::Max(_) => FrameState::Best(Default::default()),
            AggregateFunc::SpreadFloat(_) if !moves => FrameState::Spread(Float::default()),
            // Rereading the frame can be slow, but is correct for every aggregate.
            _ => FrameState::Reread,
        }
    }

    /// Takes in a value that never leaves. Not for the states that read values again by position.
    pub fn push(&mut self, func: &AggregateFunc, value: Datum<'_>) -> Result<(), SqlError> {
        self.change(func, 0, 0, &|_| value, true)
    }

    /// True only if two states that were made by [`FrameState::push`] have the same value, whatever
    /// else both take in.
    pub fn is_equivalent(&self, other: &FrameState, func: &AggregateFunc) -> bool {
        match (self, other) {
            (FrameState::Sums(own), FrameState::Sums(other)) => own.is_equivalent(other, func),
            (FrameState::Float32(own), FrameState::Float32(other)) => {
                own.map(f32::to_bits) == other.map(f32::to_bits)
            }
            (FrameState::Float64(own), FrameState::Float64(other)) => {
                own.map(f64::to_bits) == other.map(f64::to_bits)
            }
            (FrameState::Spread(own), FrameState::Spread(other)) => own == other,
            (_, _) => false,
        }
    }

    /// Approximate bytes that a state made by [`FrameState::push`] has allocated.
    pub fn heap_bytes(&self) -> usize {
        match self {
            FrameState::Sums(sums) | FrameState::Floats(Floats(sums)) => sums.heap_bytes(),
            _ => 0,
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
            FrameState::Sums(sums) => sums.add(func, value, times),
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
            FrameState::Floats(floats) => floats.change(value, times),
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
            FrameState::Sums(sums) => sums.value(func, arena),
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

impl Floats {
    const SUM: AggregateFunc = AggregateFunc::ExactFloat(ExactFloat::Sum64);

    fn new() -> Floats {
        Floats(Accumulator::new(&Floats::SUM).expect("it is accumulable"))
    }

    pub fn change(&mut self, value: Datum<'_>, times: i64) {
        self.0.add(&Floats::SUM, value, times);
    }

    /// Stored plans rely on the details: a float4 is rounded from the float8, and zero has no sign.
    pub fn value(&self, func: &AggregateFunc) -> Result<Datum<'static>, SqlError> {
        let sum = match self.0.value(&Floats::SUM, &RowArena::new())? {
            Datum::Float64(0.0) => 0.0,
            Datum::Float64(sum) => sum,
            _ => return Ok(Datum::Null),
        };
        match func {
            AggregateFunc::SumFloat32 if sum.is_finite() && (sum as f32).is_infinite() => {
                Err(overflow())
            }
            AggregateFunc::SumFloat32 => Ok(Datum::Float32(sum as f32)),
            _ => Ok(Datum::Float64(sum)),
        }
    }
}
