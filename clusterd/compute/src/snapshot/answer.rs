//! Answers a peek from a snapshot: finds its keys or scans, and applies its MFP and its limits.

use super::Snapshot;
use super::span::Span;
use crate::data::types::T;
use crate::operator::row_mfp::RowMfp;
use crate::partial_answer::{cut, row_bytes, too_large};
use plan::Mfp;
use protocol::compute::{Peek, PeekResponse, PeekRows, Refusal};
use repr::{Diff, Row, RowPacker, RowRef, SqlError};
use smallvec::SmallVec;

/// The keys that are looked up between two calls of `go_on`, and the rows that are evaluated.
const CHECK_EVERY: usize = 32;

/// The result of a peek so far.
struct Answer<'a> {
    peek: &'a Peek,
    transform: Transform<'a>,
    rows: Vec<(Row, Diff)>,
    count: u64,
    bytes: u64,
    /// The least error, so that it does not depend on the order of the rows.
    error: Option<SqlError>,
}

enum Transform<'a> {
    /// To compile an MFP would take longer than a lookup.
    Project(&'a [usize], RowPacker),
    Evaluate(Box<RowMfp>),
}

impl Snapshot {
    /// The answer to the peek for which the snapshot was taken. `go_on` is called now and then; if it
    /// returns false, the peek is refused as cancelled.
    pub fn answer(&self, peek: &Peek, go_on: &dyn Fn() -> bool) -> PeekResponse {
        let keys = peek.target.keys.as_deref();
        if keys.is_some_and(<[Row]>::is_empty) {
            return PeekResponse::Rows(PeekRows::default());
        }
        if !fits(&peek.mfp, self.arity()) {
            let error = SqlError::internal("a read does not fit the columns of its relation");
            return PeekResponse::Error(error);
        }
        let mut answer = Answer::new(peek);
        let mut seen = 0;
        let mut see = |row: RowRef<'_>, count| {
            answer.add(row, count);
            seen += 1;
            !answer.is_full() && (seen % CHECK_EVERY != 0 || go_on())
        };
        let has_ended = match keys {
            Some(keys) => self.look_up(keys, go_on, &mut see),
            None => self.scan_by_worker(go_on, &mut see),
        };
        match has_ended {
            Ok(false) if !answer.is_full() => PeekResponse::Refused(Refusal::Cancelled),
            Ok(_) => answer.into_response(),
            Err(error) => PeekResponse::Error(error),
        }
    }

    /// Shows the rows of these keys; returns whether it has reached their end.
    fn look_up(
        &self,
        keys: &[Row],
        go_on: &dyn Fn() -> bool,
        see: &mut dyn FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<bool, SqlError> {
        let mut keys: SmallVec<&Row, 4> = keys.iter().collect();
        keys.sort_unstable();
        keys.dedup();
        for (key, number) in keys.into_iter().zip(1..) {
            let owner = (self.workers.len() > 1).then(|| self.shape.local_worker_of(key.as_ref()));
            let span = Span::identical(key.as_ref());
            if !self.show_span(owner, &span, false, go_on, see)?
                || (number % CHECK_EVERY == 0 && !go_on())
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// As `look_up`, for all rows. A peek promises no order, so the workers' rows are not merged.
    fn scan_by_worker(
        &self,
        go_on: &dyn Fn() -> bool,
        see: &mut dyn FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<bool, SqlError> {
        for worker in self.workers.iter() {
            if !self.show_span(Some(worker.worker), &Span::all(), false, go_on, see)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Whether the MFP's input and output exist in rows of this many columns. It may come from a peer.
fn fits(mfp: &Mfp, arity: usize) -> bool {
    let columns = arity + mfp.expressions.len();
    mfp.input_arity == arity && mfp.projection.iter().all(|column| *column < columns)
}

impl<'a> Answer<'a> {
    fn new(peek: &'a Peek) -> Self {
        Answer {
            peek,
            transform: Transform::new(&peek.mfp),
            rows: vec![],
            count: 0,
            bytes: 0,
            error: None,
        }
    }

    fn add(&mut self, row: RowRef<'_>, count: Diff) {
        match self.transform.apply(row, self.peek.ts) {
            Ok(Some(row)) => {
                self.bytes += row_bytes(&row);
                self.count = self.count.saturating_add(count as u64);
                self.rows.push((row, count));
            }
            Ok(None) => {}
            Err(error) => {
                if self.error.as_ref().is_none_or(|least| error < *least) {
                    self.error = Some(error);
                }
            }
        }
    }

    /// Whether the rest of the arrangement cannot change the answer any more.
    fn is_full(&self) -> bool {
        let limit = self.peek.limit;
        self.bytes > self.peek.bytes_max || limit.is_some_and(|limit| self.count >= limit)
    }

    fn into_response(mut self) -> PeekResponse {
        if let Some(error) = self.error {
            return PeekResponse::Error(error);
        }
        if self.bytes > self.peek.bytes_max {
            return PeekResponse::Error(too_large(self.peek.bytes_max));
        }
        if let Some(limit) = self.peek.limit {
            cut(&mut self.rows, limit);
        }
        PeekResponse::Rows(PeekRows { rows: self.rows })
    }
}

impl<'a> Transform<'a> {
    fn new(mfp: &'a Mfp) -> Self {
        if mfp.expressions.is_empty() && mfp.predicates.is_empty() && mfp.temporal.is_empty() {
            Transform::Project(&mfp.projection, RowPacker::new())
        } else {
            Transform::Evaluate(Box::new(RowMfp::new(mfp, &[mfp.input_arity])))
        }
    }

    /// The output row, if there is one at `ts`.
    fn apply(&mut self, row: RowRef<'_>, ts: T) -> Result<Option<Row>, SqlError> {
        match self {
            Transform::Project(projection, packer) => {
                let mut columns: SmallVec<RowRef<'_>, 24> = SmallVec::new();
                let mut datums = row.iter();
                for column in projection.iter() {
                    while columns.len() <= *column {
                        columns.push(datums.take_packed(1));
                    }
                    packer.push_packed(columns[*column]);
                }
                Ok(Some(packer.finish_row()))
            }
            Transform::Evaluate(mfp) => {
                let output = mfp.evaluate(&[row], ts)?;
                Ok(output.and_then(|(row, presence)| (presence.from == ts).then_some(row)))
            }
        }
    }
}
