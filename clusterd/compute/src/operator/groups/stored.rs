//! The rows of one group as the trace has them, for states that do not keep all their rows.

use crate::data::key::Key;
use crate::data::types::{T, WideDiff};
use crate::operator::state_trace::StateTrace;
use crate::pace::Stall;
use crate::trace::TraceBatch;
use crate::trace::chunks::Selection;
use crate::trace::key_reader::KeyReader;
use repr::{Row, RowRef};

/// One of the two states of a group whose difference is being emitted.
#[derive(Clone, Copy)]
pub enum Version {
    /// The rows whose output has been emitted.
    Old,
    New,
}

pub trait StoredRows {
    /// Reads the rows from `start` on, in the order of their bytes.
    fn open(&self, version: Version, start: Row) -> Box<dyn RowCursor>;
}

pub trait RowCursor {
    /// Shows further rows with their counts until `see` returns false or no row is left. Deleted rows may be among
    /// them, with the count zero. Returns false if the steps end before.
    fn read_while(
        &mut self,
        steps: &mut usize,
        see: &mut dyn FnMut(RowRef<'_>, WideDiff) -> bool,
    ) -> Result<bool, Stall>;
}

/// A group in the middle of a pass.
pub struct GroupRows<'a> {
    pub key: &'a Key,
    pub trace: &'a StateTrace,
    /// Changes that are not in the trace yet.
    pub changes: &'a TraceBatch,
    /// Each version has the changes up to its time. `None`: it has none of them.
    pub old_time: Option<T>,
    pub new_time: Option<T>,
}

impl StoredRows for GroupRows<'_> {
    fn open(&self, version: Version, start: Row) -> Box<dyn RowCursor> {
        let time = match version {
            Version::Old => self.old_time,
            Version::New => self.new_time,
        };
        let selection = || Selection::ValuesFrom(self.key.clone(), start.clone());
        Box::new(TraceCursor {
            reader: self.trace.read_with(time.map(|_| self.changes), selection),
            key: self.key.clone(),
            start: Some(start),
            time: time.unwrap_or(T::MAX),
        })
    }
}

struct TraceCursor {
    reader: KeyReader,
    key: Key,
    /// `None` once a row has been read.
    start: Option<Row>,
    time: T,
}

impl RowCursor for TraceCursor {
    fn read_while(
        &mut self,
        steps: &mut usize,
        see: &mut dyn FnMut(RowRef<'_>, WideDiff) -> bool,
    ) -> Result<bool, Stall> {
        let from = (self.key.as_ref(), self.start.as_ref().map(Row::as_ref));
        let mut has_read = false;
        let is_done = self.reader.read_while(from, steps, |row, updates| {
            has_read = true;
            let applied = updates.iter().filter(|(time, _)| *time <= self.time);
            see(
                row,
                applied.fold(WideDiff::ZERO, |sum, (_, diff)| sum + *diff),
            )
        });
        self.start.take_if(|_| has_read);
        is_done
    }
}
