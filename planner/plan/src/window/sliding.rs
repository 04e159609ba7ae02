//! The sums of a frame whose rows come and go in any order.

use super::ORDERED_FLOATS_MAX;
use super::accumulate::FrameState;
use crate::agg::AggregateFunc;
use repr::{Datum, Diff, RowArena, SqlError};

/// It has the values that [`super::Evaluation`] gives to a frame whose start moves.
pub struct FrameSums {
    state: FrameState,
    /// Rows with NULL count, too.
    rows: Diff,
}

impl FrameSums {
    /// Of an empty frame. `None` if a value cannot be taken out of the aggregate.
    pub fn new(func: &AggregateFunc) -> Option<FrameSums> {
        let state = FrameState::new(func, true);
        matches!(state, FrameState::Sums(_) | FrameState::Floats(_))
            .then_some(FrameSums { state, rows: 0 })
    }

    /// Adds a value this many times; a negative count removes it.
    pub fn add(&mut self, func: &AggregateFunc, value: Datum<'_>, times: Diff) {
        self.rows = self.rows.wrapping_add(times);
        match &mut self.state {
            _ if value.is_null() => {}
            FrameState::Sums(sums) => sums.add(func, value, times),
            FrameState::Floats(floats) => floats.change(value, times),
            _ => unreachable!("the constructor accepts only sums"),
        }
    }

    /// The aggregate. `values` are those of the frame in order; only few floats are read from there.
    ///
    /// # Errors
    /// If the aggregate does not fit its type.
    pub fn value<'a>(
        &self,
        func: &AggregateFunc,
        values: &mut dyn Iterator<Item = Datum<'a>>,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        match &self.state {
            FrameState::Sums(sums) => sums.value(func, arena),
            FrameState::Floats(floats) if self.rows > ORDERED_FLOATS_MAX as Diff => {
                floats.value(func)
            }
            _ => {
                let values = values.take(self.rows as usize);
                func.eval(values.map(|value| (value, 1)), arena)
            }
        }
    }

    pub fn heap_bytes(&self) -> usize {
        self.state.heap_bytes()
    }
}
