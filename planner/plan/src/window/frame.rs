//! Which rows are in the frame of a row.

use super::run::View;
use super::{Bound, Exclude, Frame, FrameUnits, Operand};
use repr::{Datum, Numeric, PgTimestamp, SqlError, SqlState};
use std::cmp::Ordering;

/// Positions, the last one exclusive.
pub(super) type Range = (usize, usize);

/// The ranges of a frame that EXCLUDE leaves, in order: before the row, the row or nothing, after
/// it.
pub(super) type Parts = [Range; 3];

/// The first and the last row of a frame, as far as they have been looked for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Edges {
    start: usize,
    end: usize,
}

impl Edges {
    /// Finds the frame of a position from that of its neighbour; `None` if the steps end before.
    pub fn find(
        &mut self,
        frame: &Frame,
        view: View<'_>,
        position: usize,
        steps: &mut usize,
    ) -> Result<Option<Range>, SqlError> {
        let (units, start, end) = (frame.units, &frame.start, &frame.end);
        let is_found = find(&mut self.start, start, false, units, view, position, steps)?
            && find(&mut self.end, end, true, units, view, position, steps)?;
        Ok(is_found.then_some((self.start, self.end.max(self.start))))
    }
}

fn find(
    edge: &mut usize,
    bound: &Bound,
    is_end: bool,
    units: FrameUnits,
    view: View<'_>,
    position: usize,
    steps: &mut usize,
) -> Result<bool, SqlError> {
    let (operand, is_following) = match bound {
        Bound::Reach(reach) => return search(edge, reach, is_end, view, position, steps),
        Bound::Unbounded => {
            *edge = if is_end { view.count() } else { 0 };
            return Ok(true);
        }
        Bound::CurrentRow => (None, false),
        Bound::Preceding(operand) => (Some(operand), false),
        Bound::Following(operand) => (Some(operand), true),
    };
    let distance = match operand {
        None => 0,
        // The offset is the same for the whole partition.
        Some(operand) => offset(view.value(operand, 0), is_end)?,
    };
    let distance = if is_following { distance } else { -distance };
    *edge = match units {
        FrameUnits::Rows => {
            let row = position as i128 + distance + i128::from(is_end);
            row.clamp(0, view.count() as i128) as usize
        }
        FrameUnits::Range | FrameUnits::Groups => {
            let group = view.peers.current() as i128 + distance;
            match usize::try_from(group) {
                Err(_) => 0,
                Ok(group) => match (view.peers.range(group), is_end) {
                    (None, _) => view.count(),
                    (Some((start, _)), false) => start,
                    (Some((_, end)), true) => end,
                },
            }
        }
    };
    Ok(true)
}

/// Moves the edge to the first row that does not lie before what the current row reaches, or, as
/// the end, to the first one that lies behind it.
fn search(
    edge: &mut usize,
    reach: &Operand,
    is_end: bool,
    view: View<'_>,
    position: usize,
    steps: &mut usize,
) -> Result<bool, SqlError> {
    let Some(order) = view.order_key.first() else {
        return Err(SqlError::new(
            SqlState::INTERNAL_ERROR,
            "a window with a RANGE has no order",
        ));
    };
    let reach = view.value(reach, position);
    let lies_before = |position: usize| {
        let key = comparable(view.row(position).column(order.column));
        match order.compare(key, reach) {
            Ordering::Less => true,
            Ordering::Equal => is_end,
            Ordering::Greater => false,
        }
    };
    let mut take = |wanted: bool| match (wanted, steps.checked_sub(1)) {
        (false, _) => Some(false),
        (true, Some(left)) => {
            *steps = left;
            Some(true)
        }
        (true, None) => None,
    };
    loop {
        let back = *edge > 0 && !lies_before(*edge - 1);
        match take(back) {
            None => return Ok(false),
            Some(true) => *edge -= 1,
            Some(false) => break,
        }
    }
    loop {
        let on = *edge < view.count() && lies_before(*edge);
        match take(on) {
            None => return Ok(false),
            Some(true) => *edge += 1,
            Some(false) => return Ok(true),
        }
    }
}

/// The number of rows or groups in a bound.
///
/// # Errors
/// 22004 for NULL, 22013 for a negative number.
pub fn offset(value: Datum<'_>, is_end: bool) -> Result<i128, SqlError> {
    let which = if is_end { "ending" } else { "starting" };
    match value {
        Datum::Null => {
            let message = format!("frame {which} offset must not be null");
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message))
        }
        value => match value.unwrap_int64() {
            ..0 => {
                let message = format!("frame {which} offset must not be negative");
                Err(SqlError::new(
                    SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE,
                    message,
                ))
            }
            rows => Ok(rows.into()),
        },
    }
}

/// The value of a column of order in the form that `frame_reach` returns.
pub fn comparable(key: Datum<'_>) -> Datum<'_> {
    match key {
        Datum::Int16(n) => Datum::Numeric(n.into()),
        Datum::Int32(n) => Datum::Numeric(n.into()),
        Datum::Int64(n) => Datum::Numeric(n.into()),
        Datum::Float32(n) => Datum::Float64(n.into()),
        Datum::Time(time) => Datum::Numeric(Numeric::from(time.0)),
        Datum::Date(date) => Datum::Timestamp(date.to_timestamp().unwrap_or(match date.0 {
            ..0 => PgTimestamp::NEG_INFINITY,
            0.. => PgTimestamp::INFINITY,
        })),
        other => other,
    }
}

/// The ranges of a frame that EXCLUDE leaves.
pub(super) fn parts(frame: Range, exclude: Exclude, position: usize, peers: Range) -> Parts {
    let (start, end) = frame;
    let (from, to) = match exclude {
        Exclude::NoOthers => (end, end),
        Exclude::CurrentRow => (position, position + 1),
        Exclude::Group | Exclude::Ties => peers,
    };
    let before = (start, from.clamp(start, end));
    let after = (to.clamp(start, end), end);
    let is_kept = exclude == Exclude::Ties && (start..end).contains(&position);
    let between = if is_kept {
        (position, position + 1)
    } else {
        (before.1, before.1)
    };
    [before, between, after]
}
