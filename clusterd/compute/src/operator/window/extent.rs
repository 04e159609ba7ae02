//! How far from a row the functions of a window read.
//!
//! A distance is a number of rows (`lag`, ROWS), a number of groups of peers (GROUPS, and 0 for
//! whatever asks for peers), or the value that a RANGE offset reaches. A frame that starts at
//! UNBOUNDED PRECEDING adds no distance, because a checkpoint stands for the earlier rows. With
//! IGNORE NULLS a number of values may follow the distance (`lookahead.rs`).
//!
//! ```text
//! lag(v, 2), sum(v) OVER (ORDER BY t ROWS BETWEEN 1 PRECEDING AND 3 FOLLOWING)
//!
//! before: 2 rows     after: 3 rows
//! ```
//!
//! A [`Margin`] walks away from a row and ends at the first one that is too far. With RANGE offsets
//! that is right only if a later row never reaches less far than an earlier one. Months and changes
//! of daylight saving time can break that: see [`Extent::is_monotonic`].

use super::lookahead::Lookahead;
use super::order::Ordered;
use plan::lir::WindowPlan;
use plan::mir::ColumnOrder;
use plan::window::{
    Bound, Exclude, Frame, FrameUnits, Operand, ValueFunc, comparable, compare_keys, offset,
};
use plan::{WindowExpr, WindowFunc};
use repr::{Datum, Row};
use std::collections::BTreeSet;
use std::rc::Rc;

/// The distances of all functions of a window together.
#[derive(Default)]
pub(super) struct Extent {
    before: Distance,
    after: Distance,
    lookahead: Lookahead,
    /// The columns that say which value of the order a row reaches, on either side.
    reaches: Vec<usize>,
    /// The reaches whose rows a slice needs as its context.
    context_reaches: Vec<usize>,
    has_peers: bool,
    order_key: Vec<ColumnOrder>,
}

#[derive(Clone, Copy, Default)]
struct Distance {
    rows: usize,
    /// Counts only if a function asks for peers.
    groups: usize,
}

/// A distance in rows that covers any partition.
const UNLIMITED: usize = usize::MAX;

/// The most changed rows that are examined for values, before each slice.
const EXAMINED_ROWS_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Side {
    Before,
    After,
}

impl Extent {
    pub fn new(plan: &WindowPlan) -> Extent {
        let mut extent = Extent {
            order_key: plan.order_key.clone(),
            ..Extent::default()
        };
        plan.functions.iter().for_each(|expr| extent.add(expr));
        extent.context_reaches.clone_from(&extent.reaches);
        extent
    }

    /// Leaves the frames of these functions out of the context of slices.
    pub fn omit_context(&mut self, plan: &WindowPlan, numbers: &[usize]) {
        let mut others = Extent {
            order_key: self.order_key.clone(),
            ..Extent::default()
        };
        let kept = (0..plan.functions.len()).filter(|n| !numbers.contains(n));
        kept.for_each(|n| others.add(&plan.functions[n]));
        self.context_reaches = others.reaches;
    }

    pub fn is_limited(&self) -> bool {
        self.before.rows != UNLIMITED && self.after.rows != UNLIMITED
    }

    /// Whether a frame has a RANGE offset.
    pub fn has_reaches(&self) -> bool {
        !self.reaches.is_empty()
    }

    /// Whether a function reads the peers of a row.
    pub fn has_peers(&self) -> bool {
        self.has_peers
    }

    /// Whether a slice may begin between these two rows.
    pub fn may_separate(&self, earlier: &Ordered, later: &Ordered) -> bool {
        !self.has_peers || !self.are_peers(earlier, later)
    }

    pub fn are_peers(&self, left: &Ordered, right: &Ordered) -> bool {
        compare_keys(&self.order_key, left.row.as_ref(), right.row.as_ref()).is_eq()
    }

    /// Whether the values that two neighbours reach are in the order of the window.
    pub fn is_monotonic(&self, earlier: &Ordered, later: &Ordered) -> bool {
        self.reaches.iter().all(|c| {
            let order = self.order_key[0].compare(earlier.row.column(*c), later.row.column(*c));
            order.is_le()
        })
    }

    /// Whether one of these RANGE offsets of `reader` gets as far as a row on that side of it.
    fn reaches(&self, columns: &[usize], reader: &Ordered, side: Side, row: &Ordered) -> bool {
        columns.iter().any(|c| {
            let term = &self.order_key[0];
            let key = comparable(row.row.column(term.column));
            let order = term.compare(key, reader.row.column(*c));
            match side {
                Side::Before => order.is_ge(),
                Side::After => order.is_le(),
            }
        })
    }

    fn add(&mut self, expr: &WindowExpr) {
        let frame = &expr.frame;
        match &expr.func {
            WindowFunc::RowNumber => {}
            WindowFunc::Rank | WindowFunc::DenseRank => self.has_peers = true,
            WindowFunc::PercentRank | WindowFunc::CumeDist | WindowFunc::Ntile => self.add_all(),
            WindowFunc::Lag => self.add_shift(expr.args.get(1), -1),
            WindowFunc::Lead => self.add_shift(expr.args.get(1), 1),
            // It returns the first row of the partition, wherever that ends.
            WindowFunc::FirstValue if is_whole(frame) => {}
            WindowFunc::IgnoreNulls(ValueFunc::Lag) => self.add_lookahead(expr, -1),
            WindowFunc::IgnoreNulls(ValueFunc::Lead) => self.add_lookahead(expr, 1),
            WindowFunc::IgnoreNulls(ValueFunc::First | ValueFunc::Nth)
                if frame.end == Bound::Unbounded =>
            {
                self.add_lookahead(expr, 1);
                self.add_frame(frame);
            }
            WindowFunc::FirstValue
            | WindowFunc::LastValue
            | WindowFunc::NthValue
            | WindowFunc::IgnoreNulls(ValueFunc::First | ValueFunc::Last | ValueFunc::Nth)
            | WindowFunc::Aggregate(_) => {
                if frame.end == Bound::Unbounded {
                    self.add_all();
                }
                self.add_frame(frame);
            }
        }
    }

    /// Adds the bounds that are not UNBOUNDED.
    fn add_frame(&mut self, frame: &Frame) {
        self.has_peers |= frame.units != FrameUnits::Rows
            || matches!(frame.exclude, Exclude::Group | Exclude::Ties);
        self.add_bound(&frame.start, frame.units);
        self.add_bound(&frame.end, frame.units);
    }

    fn add_lookahead(&mut self, expr: &WindowExpr, sign: i64) {
        let (Some(argument), Some(count)) = (expr.args.first(), expr.constant_count()) else {
            return self.add_all();
        };
        if let Ok(values @ 1..) = usize::try_from(sign * count) {
            self.lookahead.add(argument, values);
        }
    }

    fn add_all(&mut self) {
        (self.before.rows, self.after.rows) = (UNLIMITED, UNLIMITED);
    }

    fn add_shift(&mut self, offset: Option<&Operand>, sign: i64) {
        let rows = match offset.map(constant) {
            None => sign,
            Some(Some(Datum::Int32(rows))) => sign * i64::from(rows),
            Some(Some(_) | None) => return self.add_all(),
        };
        let side = if rows < 0 { Side::Before } else { Side::After };
        self.widen(side, FrameUnits::Rows, rows.unsigned_abs() as usize);
    }

    fn add_bound(&mut self, bound: &Bound, units: FrameUnits) {
        let (side, operand) = match bound {
            Bound::Unbounded | Bound::CurrentRow => return,
            Bound::Reach(Operand::Column(c)) if !self.order_key.is_empty() => {
                return self.reaches.push(*c);
            }
            Bound::Reach(_) => return self.add_all(),
            Bound::Preceding(operand) => (Side::Before, operand),
            Bound::Following(operand) => (Side::After, operand),
        };
        let count = constant(operand).and_then(|count| offset(count, false).ok());
        match count.and_then(|count| usize::try_from(count).ok()) {
            Some(count) => self.widen(side, units, count),
            None => self.add_all(),
        }
    }

    fn widen(&mut self, side: Side, units: FrameUnits, count: usize) {
        let distance = match side {
            Side::Before => &mut self.before,
            Side::After => &mut self.after,
        };
        match units {
            FrameUnits::Rows => distance.rows = distance.rows.max(count),
            FrameUnits::Range | FrameUnits::Groups => distance.groups = distance.groups.max(count),
        }
    }
}

/// Whether the frame is written as the whole partition.
pub(super) fn is_whole(frame: &Frame) -> bool {
    frame.start == Bound::Unbounded
        && frame.end == Bound::Unbounded
        && frame.exclude == Exclude::NoOthers
}

pub(super) fn constant(operand: &Operand) -> Option<Datum<'_>> {
    match operand {
        Operand::Constant(value, _) => Some(value.column(0)),
        Operand::Column(_) => None,
    }
}

pub(super) fn value<'a>(operand: &'a Operand, row: &'a Row) -> Datum<'a> {
    match operand {
        Operand::Constant(value, _) => value.column(0),
        Operand::Column(c) => row.column(*c),
    }
}

/// A walk from a row, the anchor, over its neighbours on one side.
pub(super) struct Margin {
    anchor: Rc<Ordered>,
    /// Whether the neighbours read the anchor, or the anchor reads them.
    is_anchor_read: bool,
    /// Where the row that is read lies, seen from its reader.
    side: Side,
    previous: Rc<Ordered>,
    passed: Distance,
    /// Readers pass these values before the distance, the context after it.
    lookahead: Lookahead,
}

impl Margin {
    /// Over the rows before the first changed one that may read any of the changed ones.
    pub fn earlier_readers(
        extent: &Extent,
        first: &Rc<Ordered>,
        changed: &BTreeSet<Rc<Ordered>>,
    ) -> Margin {
        let mut margin = Margin::new(first, true, Side::After);
        // Whoever ignores NULLs is not affected by one, so a long run of them is not read again.
        let counts = |row: &Rc<Ordered>| extent.lookahead.counts(&row.row);
        if changed.len() > EXAMINED_ROWS_MAX || changed.iter().any(counts) {
            margin.lookahead = extent.lookahead.clone();
        }
        margin
    }

    /// Over the rows behind the anchor that may read it.
    pub fn later_readers(anchor: &Rc<Ordered>) -> Margin {
        Margin::new(anchor, true, Side::Before)
    }

    /// Over the rows on that side that the anchor may read.
    pub fn context(extent: &Extent, anchor: &Rc<Ordered>, side: Side) -> Margin {
        let mut margin = Margin::new(anchor, false, side);
        if side == Side::After {
            margin.lookahead = extent.lookahead.clone();
        }
        margin
    }

    fn new(anchor: &Rc<Ordered>, is_anchor_read: bool, side: Side) -> Margin {
        Margin {
            anchor: Rc::clone(anchor),
            is_anchor_read,
            side,
            previous: Rc::clone(anchor),
            passed: Distance::default(),
            lookahead: Lookahead::default(),
        }
    }

    /// Whether the next neighbour, which has this many copies, is within the margin.
    pub fn admits(&mut self, extent: &Extent, row: &Rc<Ordered>, copies: usize) -> bool {
        if self.lookahead.is_over() {
            return self.is_within_distance(extent, row, copies);
        }
        if self.is_anchor_read {
            self.lookahead.pass(&row.row, copies);
            // The distance begins at the last of the values.
            (self.anchor, self.previous) = (Rc::clone(row), Rc::clone(row));
        } else if !self.is_within_distance(extent, row, copies) {
            self.lookahead.pass(&row.row, copies);
        }
        true
    }

    fn is_within_distance(&mut self, extent: &Extent, row: &Rc<Ordered>, copies: usize) -> bool {
        let distance = match self.side {
            Side::Before => extent.before,
            Side::After => extent.after,
        };
        let mut is_near = self.passed.rows < distance.rows;
        self.passed.rows += copies;
        if extent.has_peers {
            self.passed.groups += usize::from(!extent.are_peers(&self.previous, row));
            self.previous = Rc::clone(row);
            is_near |= self.passed.groups <= distance.groups;
        }
        let (columns, reader, read) = if self.is_anchor_read {
            (&extent.reaches, row, &self.anchor)
        } else {
            (&extent.context_reaches, &self.anchor, row)
        };
        is_near || extent.reaches(columns, reader, self.side, read)
    }
}
