//! How far from a row the functions of a window read.
//!
//! A distance is a number of rows (`lag`, ROWS), a number of groups of peers (GROUPS, and 0 for
//! whatever asks for peers), or the value that a RANGE offset reaches. A frame that starts at
//! UNBOUNDED PRECEDING adds no distance, because a checkpoint stands for the earlier rows.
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

use crate::render::top_k::Ordered;
use plan::lir::WindowPlan;
use plan::mir::ColumnOrder;
use plan::window::{Bound, Exclude, Frame, FrameUnits, Operand, comparable, compare_keys, offset};
use plan::{WindowExpr, WindowFunc};
use repr::Datum;
use std::rc::Rc;

/// The distances of all functions of a window together.
#[derive(Default)]
pub(super) struct Extent {
    before: Distance,
    after: Distance,
    /// The columns that say which value of the order a row reaches, on either side.
    reaches: Vec<usize>,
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
        extent
    }

    pub fn is_limited(&self) -> bool {
        self.before.rows != UNLIMITED && self.after.rows != UNLIMITED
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

    /// Whether a RANGE offset of `reader` gets as far as a row on that side of it.
    fn reaches(&self, reader: &Ordered, side: Side, row: &Ordered) -> bool {
        self.reaches.iter().any(|c| {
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
            WindowFunc::FirstValue
            | WindowFunc::LastValue
            | WindowFunc::NthValue
            | WindowFunc::Aggregate(_) => {
                self.has_peers |= frame.units != FrameUnits::Rows
                    || matches!(frame.exclude, Exclude::Group | Exclude::Ties);
                if frame.end == Bound::Unbounded {
                    self.add_all();
                }
                self.add_bound(&frame.start, frame.units);
                self.add_bound(&frame.end, frame.units);
            }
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

/// A walk from a row, the anchor, over its neighbours on one side.
pub(super) struct Margin {
    anchor: Rc<Ordered>,
    /// Whether the neighbours read the anchor, or the anchor reads them.
    is_anchor_read: bool,
    /// Where the row that is read lies, seen from its reader.
    side: Side,
    previous: Rc<Ordered>,
    passed: Distance,
}

impl Margin {
    /// Over the rows on that side that may read the anchor.
    pub fn readers(anchor: &Rc<Ordered>, side: Side) -> Margin {
        let opposite = match side {
            Side::Before => Side::After,
            Side::After => Side::Before,
        };
        Margin {
            is_anchor_read: true,
            ..Margin::context(anchor, opposite)
        }
    }

    /// Over the rows on that side that the anchor may read.
    pub fn context(anchor: &Rc<Ordered>, side: Side) -> Margin {
        Margin {
            anchor: Rc::clone(anchor),
            is_anchor_read: false,
            side,
            previous: Rc::clone(anchor),
            passed: Distance::default(),
        }
    }

    /// Whether the next neighbour, which has this many copies, is within the margin.
    pub fn admits(&mut self, extent: &Extent, row: &Rc<Ordered>, copies: usize) -> bool {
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
        let (reader, read) = if self.is_anchor_read {
            (row, &self.anchor)
        } else {
            (&self.anchor, row)
        };
        is_near || extent.reaches(reader, self.side, read)
    }
}
