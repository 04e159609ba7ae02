//! The results of routines that only read, for a plan that calls them anywhere.
//!
//! Evaluation never waits, but such a call may be repeated or left out. So a call without a result is
//! noted, and its row is dropped. When the plan has ended, the session computes the results and runs
//! the plan again, until no call is new. Only the rows of that last run count.
//!
//! A run ends early once it has noted a number of calls that grows from run to run. So a query with
//! LIMIT causes few calls that it does not need, and a large query runs only a few times.

use repr::error::{Cause, Result};
use repr::{Datum, Row, RowArena, SqlError};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

const FIRST_OPEN_MAX: usize = 16;
const OPEN_GROWTH: usize = 4;

/// Approximate memory of an entry, beside its rows.
const ENTRY_BYTES: usize = 96;

/// A call is a row: the signature of its routine, and then its arguments.
#[derive(Debug, Default)]
pub struct CallResults(Mutex<Calls>);

#[derive(Debug, Default)]
struct Calls {
    /// `None` for the open calls.
    results: HashMap<Row, Option<Result<Row>>>,
    open: Vec<Row>,
    bytes: usize,
}

impl CallResults {
    /// Takes the calls that have no result. The session has to [answer](Self::answer) each.
    pub fn take_open(&self) -> Vec<Row> {
        std::mem::take(&mut self.calls().open)
    }

    /// An error is raised only if the last run still makes the call.
    pub fn answer(&self, call: Row, result: Result<Row>) {
        let mut calls = self.calls();
        calls.bytes += ENTRY_BYTES + call.byte_len() + result.as_ref().map_or(0, Row::byte_len);
        calls.results.insert(call, Some(result));
    }

    pub fn bytes(&self) -> usize {
        self.calls().bytes
    }

    /// Whether the run may go on without the row that has this error.
    pub fn skips(&self, error: &SqlError) -> bool {
        error.cause == Some(Cause::Unanswered) && {
            let calls = self.calls();
            let answered = calls.results.len() - calls.open.len();
            calls.open.len() < FIRST_OPEN_MAX.max(answered * (OPEN_GROWTH - 1))
        }
    }

    pub(crate) fn get<'a>(&self, call: &[Datum<'_>], arena: &'a RowArena) -> Result<Datum<'a>> {
        let (call, mut calls) = (Row::pack_slice(call), self.calls());
        match calls.results.get(&call) {
            Some(Some(Ok(value))) => {
                return Ok(arena.make_datum(|packer| packer.extend_row(value.as_ref())));
            }
            Some(Some(Err(error))) => return Err(error.clone()),
            Some(None) => {}
            None => {
                calls.open.push(call.clone());
                calls.results.insert(call, None);
            }
        }
        Err(SqlError::internal("a call has no result yet").with_cause(Cause::Unanswered))
    }

    fn calls(&self) -> MutexGuard<'_, Calls> {
        // Each change is complete: a panic in between leaves nothing wrong.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
