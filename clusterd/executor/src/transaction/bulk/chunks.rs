//! The writes of large changes, computed in chunks by another scan of the table.

use host::block_in_place;
use repr::{Diff, Row, SqlError};
use session::statement::compiled::DmlKind;
use session::transaction::ROW_BYTES;
use session::transaction::bulk::{Bulk, Walk};
use state::command::Write;

/// Which rows are computed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Old,
    New,
}

pub(crate) struct Chunks<'a> {
    bulk: &'a Bulk,
    part: Part,
    walk: Walk,
    /// Approximate size of a chunk.
    bytes_max: usize,
    /// The next chunk replaces the whole table.
    truncate: bool,
    is_over: bool,
}

impl<'a> Chunks<'a> {
    /// The deletions. There are none if all rows change: then the new ones replace the table.
    pub fn of_old_rows(bulk: &'a Bulk, bytes_max: usize) -> Chunks<'a> {
        Chunks {
            part: Part::Old,
            truncate: false,
            is_over: bulk.is_all(),
            ..Chunks::of_new_rows(bulk, bytes_max)
        }
    }

    /// The new versions of the rows; none for a DELETE.
    pub fn of_new_rows(bulk: &'a Bulk, bytes_max: usize) -> Chunks<'a> {
        Chunks {
            bulk,
            part: Part::New,
            walk: bulk.walk(),
            bytes_max,
            truncate: bulk.is_all(),
            is_over: bulk.kind == DmlKind::Delete,
        }
    }

    /// The next chunk; `None` after the last one.
    pub fn next(&mut self) -> Result<Option<Write>, SqlError> {
        let Chunks {
            bulk,
            part,
            walk,
            bytes_max,
            truncate,
            is_over,
        } = self;
        let (mut updates, mut bytes, mut failed) = (vec![], 0, None);
        let update = |row: Row, diff: Diff| match part {
            Part::Old => Ok((row.iter().take_packed(bulk.arity).to_row(), -diff)),
            Part::New => Ok((bulk.new_rows.complete(bulk.new_row(&row))?, diff)),
        };
        while !*is_over && bytes < *bytes_max {
            *is_over = !block_in_place(|| {
                walk.go_on(|_, diff, changed| {
                    let changed = changed.transpose();
                    match changed.map(|row| row.and_then(|row| update(row, diff))) {
                        Some(Ok((row, diff))) => {
                            bytes += row.byte_len() + ROW_BYTES;
                            updates.push((row, diff));
                        }
                        Some(Err(error)) => failed = Some(error),
                        None => {}
                    }
                    bytes < *bytes_max
                })
            });
            if let Some(error) = failed.take() {
                return Err(error);
            }
        }
        Ok((!updates.is_empty()).then(|| Write {
            shard: bulk.shard.id(),
            updates,
            truncate: std::mem::take(truncate),
        }))
    }
}
