//! A collection as the interpreter holds it.

use crate::memory::MemoryReservation;
use crate::scalar::eval::keep_least;
use repr::{Diff, Row, SqlError};
use std::rc::Rc;
use std::sync::Arc;

/// Rows with multiplicities, not necessarily consolidated, and the least error met on the way to
/// them.
#[derive(Clone)]
pub(super) struct Rows {
    pub rows: Arc<Vec<(Row, Diff)>>,
    pub error: Option<SqlError>,
    /// The reservation for the rows, unless the plan or the catalog owns them.
    pub held: Option<Rc<MemoryReservation>>,
}

impl Rows {
    pub fn new(rows: Vec<(Row, Diff)>) -> Rows {
        Rows {
            rows: Arc::new(rows),
            error: None,
            held: None,
        }
    }

    pub fn failed(error: SqlError) -> Rows {
        Rows {
            rows: Arc::new(vec![]),
            error: Some(error),
            held: None,
        }
    }

    pub fn consolidated(self) -> Rows {
        let sorted = self.rows.is_sorted_by(|(l, _), (r, _)| l < r)
            && self.rows.iter().all(|(_, diff)| *diff != 0);
        if sorted {
            return self;
        }
        let (mut rows, mut error) = (Arc::unwrap_or_clone(self.rows), self.error);
        if let Err(too_many) = consolidate(&mut rows) {
            keep_least(&mut error, too_many);
        }
        Rows {
            rows: Arc::new(rows),
            error,
            held: self.held,
        }
    }

    /// Without rows that come and go: an outer join subtracts what it has matched, and evaluating
    /// over rows that are not there could raise errors that nothing takes back.
    pub fn without_cancelled(self) -> Rows {
        if self.rows.iter().any(|(_, diff)| *diff <= 0) {
            self.consolidated()
        } else {
            self
        }
    }

    /// The rows with other multiplicities; `None` is for one that is out of range.
    pub fn map_diffs(self, f: impl Fn(Diff) -> Option<Diff>) -> Rows {
        let (mut rows, mut error) = (Arc::unwrap_or_clone(self.rows), self.error);
        rows.retain_mut(|(_, diff)| match f(*diff) {
            Some(new) => {
                *diff = new;
                new != 0
            }
            None => {
                keep_least(&mut error, SqlError::too_many_rows());
                false
            }
        });
        Rows {
            rows: Arc::new(rows),
            error,
            held: self.held,
        }
    }
}

/// Sorts by row bytes, adds up the multiplicities of each row and drops those that come to zero.
///
/// # Errors
/// 22003 if a row occurs too often. The others are there.
pub fn consolidate(rows: &mut Vec<(Row, Diff)>) -> Result<(), SqlError> {
    rows.sort_unstable_by(|(l, _), (r, _)| l.cmp(r));
    let mut result = Ok(());
    let (mut kept, mut next) = (0, 0);
    while next < rows.len() {
        let equal = rows[next..]
            .iter()
            .take_while(|(row, _)| *row == rows[next].0);
        let (count, sum) = equal.fold((0, 0), |(count, sum), (_, diff)| {
            (count + 1, sum + i128::from(*diff))
        });
        match Diff::try_from(sum) {
            Ok(0) => {}
            Ok(sum) => {
                rows.swap(kept, next);
                rows[kept].1 = sum;
                kept += 1;
            }
            Err(_) => result = Err(SqlError::too_many_rows()),
        }
        next += count;
    }
    rows.truncate(kept);
    result
}
