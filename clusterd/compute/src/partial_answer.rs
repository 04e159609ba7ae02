//! Combines the answers of a replica's processes to one peek, within the peek's limits.

use protocol::compute::{Peek, PeekResponse, PeekRows, Refusal};
use repr::{Diff, Row, SqlError, SqlState};

/// The answers to the shares of a peek that the processes of a replica have given so far.
pub struct PartialAnswer {
    limit: Option<u64>,
    bytes_max: u64,
    rows: Vec<(Row, Diff)>,
    bytes: u64,
    error: Option<SqlError>,
    refusal: Option<Refusal>,
}

impl PartialAnswer {
    pub fn new(peek: &Peek) -> PartialAnswer {
        PartialAnswer {
            limit: peek.limit,
            bytes_max: peek.bytes_max,
            rows: vec![],
            bytes: 0,
            error: None,
            refusal: None,
        }
    }

    pub fn add(&mut self, share: PeekResponse) {
        match share {
            PeekResponse::Rows(mut part) => {
                self.bytes += part.rows.iter().map(|(row, _)| row_bytes(row)).sum::<u64>();
                if self.bytes <= self.bytes_max {
                    self.rows.append(&mut part.rows);
                }
            }
            PeekResponse::Error(error) => {
                if self.error.as_ref().is_none_or(|e| error < *e) {
                    self.error = Some(error);
                }
            }
            PeekResponse::Refused(refusal) => self.refusal = Some(refusal),
        }
    }

    /// One refusal refuses the peek, whatever the other shares say.
    pub fn is_refused(&self) -> bool {
        self.refusal.is_some()
    }

    /// Takes the answer to the whole peek.
    pub fn finish(&mut self) -> PeekResponse {
        match (self.refusal, self.error.take()) {
            (Some(refusal), _) => PeekResponse::Refused(refusal),
            (None, Some(error)) => PeekResponse::Error(error),
            (None, None) if self.bytes > self.bytes_max => {
                PeekResponse::Error(too_large(self.bytes_max))
            }
            (None, None) => {
                let mut rows = std::mem::take(&mut self.rows);
                if let Some(limit) = self.limit {
                    cut(&mut rows, limit);
                }
                PeekResponse::Rows(PeekRows { rows })
            }
        }
    }
}

/// What a row counts towards the answer's size limit.
pub fn row_bytes(row: &Row) -> u64 {
    row.byte_len() as u64 + 16
}

pub fn too_large(bytes_max: u64) -> SqlError {
    SqlError::new(
        SqlState::CONFIGURATION_LIMIT_EXCEEDED,
        format!("result is larger than {bytes_max} bytes"),
    )
    .with_hint("Add a filter or a limit, or read the result through a cursor.")
}

/// Truncates the rows to `limit`, counting multiplicities.
pub fn cut(rows: &mut Vec<(Row, Diff)>, limit: u64) {
    let mut left = limit;
    rows.retain_mut(|(_, count)| {
        let keep = (*count as u64).min(left);
        left -= keep;
        *count = keep as Diff;
        keep > 0
    });
}
