//! Where rows and errors leave a loop.
//!
//! An egress keeps the changes of all rounds. When the last round of a time is complete, it sends
//! how their sum has changed. For errors it counts the rounds in which they change instead, so that
//! an error counts even if a later round takes it back.
//!
//! While the recursion exceeds a limit, the later rounds are out of date (see `limit`), and depend
//! on what happened before. Then the egress's output is empty: all replicas show the same, and
//! other operators get nothing of a recursion without end.

use super::history::{History, Place, RoundQueue};
use super::limit::{SizeBroadcast, size_of_row};
use super::operator::{Change, Logic, Output, Round, Time};
use crate::data::types::WideDiff;
use repr::Row;

/// The input with the errors of the limit. The other one has the changes to keep.
const FAILURES: usize = 1;

/// The outputs. An egress of errors has only the first.
const RESULT: usize = 0;
const CHANGES: usize = 1;
const SIZES: usize = 2;

/// After all rounds of a time.
const END: Round = 1 << 63;

#[derive(Default)]
pub struct Egress {
    /// Without keys.
    history: History,
    /// The size of the history, in an egress of rows.
    size: Option<SizeBroadcast>,
    /// Changes of the output that are not sent yet.
    unsent: RoundQueue,
    failures: WideDiff,
    is_hidden: bool,
    /// While the output is being hidden or shown again: the last entry that is done.
    swept: Option<Place>,
}

impl Egress {
    pub fn of_rows(peers: usize) -> Egress {
        Egress {
            size: Some(SizeBroadcast::new(peers)),
            ..Egress::default()
        }
    }

    pub fn of_errors() -> Egress {
        Egress::default()
    }

    /// Takes one more entry out of the output, or puts it back.
    fn sweep(&mut self) {
        let no_key = Row::empty();
        let Some((place, diff)) = self.history.of_key(&no_key, self.swept.take()).next() else {
            self.is_hidden = !self.is_hidden;
            return;
        };
        let diff = self.size.as_ref().map_or(WideDiff::ONE, |_| diff);
        let diff = if self.is_hidden { diff } else { -diff };
        self.unsent.add(END, place.1.clone(), diff);
        self.swept = Some(place.clone());
    }
}

impl Logic for Egress {
    fn accept(&mut self, input: usize, change: Change, out: &mut Output) {
        let (time, round) = change.time;
        out.notify_at((time, END));
        if input == FAILURES {
            self.failures += change.diff;
            return;
        }
        let place = (Row::empty(), change.row.clone(), round);
        let entries = WideDiff::from(self.history.add(place, change.diff));
        let diff = self.size.as_ref().map_or(entries, |_| change.diff);
        if !self.is_hidden {
            self.unsent.add(END, change.row.clone(), diff);
        }
        if let Some(size) = &mut self.size {
            size.add(entries * size_of_row(&change.row));
            out.push(CHANGES, change);
        }
    }

    fn flush(&mut self, time: Time, out: &mut Output) {
        if let Some(size) = &mut self.size {
            size.send(SIZES, time, out);
        }
    }

    fn complete(&mut self, time: Time, out: &mut Output) -> bool {
        if self.is_hidden != (self.failures != WideDiff::ZERO) {
            self.sweep();
            return false;
        }
        let Some((row, diff)) = self.unsent.pop(END) else {
            return true;
        };
        out.push(RESULT, Change::new(row, time, diff));
        false
    }

    fn bytes(&self) -> usize {
        self.history.bytes() + self.unsent.bytes()
    }
}
