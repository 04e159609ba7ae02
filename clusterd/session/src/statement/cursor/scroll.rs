//! SCROLL cursors, which have all their rows at hand.

use crate::registry::CancelHandle;
use crate::statement::output::{RowSet, gather};
use plan::memory::{Pool, Reservation};
use plan::scalar::catalog_fns::CatalogFns;
use repr::error::Result;
use repr::{RelationDesc, Row};
use std::sync::Arc;
use syntax::ast::FetchDirection;

pub struct Scroll {
    pub desc: Arc<RelationDesc>,
    names: Option<Arc<dyn CatalogFns>>,
    rows: Vec<Row>,
    /// The number of the current row. Before the first it is 0, after the last one more than there
    /// are.
    at: usize,
    _reservation: Option<Reservation>,
}

/// The rows that a FETCH returns, by their numbers.
pub enum FetchRange {
    Onward(std::ops::Range<usize>),
    Back(std::ops::Range<usize>),
}

impl FetchRange {
    pub fn count(&self) -> usize {
        match self {
            FetchRange::Onward(rows) | FetchRange::Back(rows) => rows.len(),
        }
    }
}

impl Scroll {
    pub fn new(mut rows: RowSet, cancel: &CancelHandle, memory: &Arc<Pool>) -> Result<Scroll> {
        let (desc, names) = (Arc::clone(&rows.desc), rows.names.clone());
        let rows = gather(rows.rest(), cancel, memory)?;
        let bytes = rows.iter().map(|row| row.byte_len() + size_of::<Row>());
        let mut reservation = None;
        memory.hold(&mut reservation, bytes.sum())?;
        Ok(Scroll {
            desc,
            names,
            rows,
            at: 0,
            _reservation: reservation,
        })
    }

    pub fn fetch(&mut self, direction: FetchDirection) -> RowSet {
        let rows = match self.go(direction) {
            FetchRange::Onward(numbers) => numbers.map(|n| self.rows[n - 1].clone()).collect(),
            FetchRange::Back(numbers) => numbers.rev().map(|n| self.rows[n - 1].clone()).collect(),
        };
        let mut rows = RowSet::new(Arc::clone(&self.desc), rows, "FETCH");
        rows.names.clone_from(&self.names);
        rows
    }

    pub fn go(&mut self, direction: FetchDirection) -> FetchRange {
        let (at, end) = (self.at, self.rows.len() + 1);
        let count = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
        match direction {
            FetchDirection::Forward(0) => self.stop_at(at),
            FetchDirection::Forward(n) => {
                self.at = at.saturating_add(count(n)).min(end);
                FetchRange::Onward((at + 1).min(end)..(self.at + 1).min(end))
            }
            FetchDirection::All => self.go(FetchDirection::Forward(u64::MAX)),
            FetchDirection::Backward(0) => self.stop_at(at),
            FetchDirection::Backward(n) => {
                self.at = at.saturating_sub(count(n));
                FetchRange::Back(self.at.max(1)..at.max(1))
            }
            FetchDirection::BackwardAll => self.go(FetchDirection::Backward(u64::MAX)),
            FetchDirection::Absolute(n) if n < 0 => {
                self.stop_at(end.saturating_sub(count(n.unsigned_abs())))
            }
            FetchDirection::Absolute(n) => self.stop_at(count(n.unsigned_abs())),
            FetchDirection::Relative(n) if n < 0 => {
                self.stop_at(at.saturating_sub(count(n.unsigned_abs())))
            }
            FetchDirection::Relative(n) => self.stop_at(at.saturating_add(count(n.unsigned_abs()))),
        }
    }

    /// Goes to a row, and returns it if there is one.
    fn stop_at(&mut self, at: usize) -> FetchRange {
        let end = self.rows.len() + 1;
        self.at = at.min(end);
        if (1..end).contains(&self.at) {
            FetchRange::Onward(self.at..self.at + 1)
        } else {
            FetchRange::Onward(0..0)
        }
    }
}
