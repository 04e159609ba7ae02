//! Deletions by position, for [`state::Command::StageDeletes`]: they take very little space in the
//! log.

use crate::transaction::ROW_BYTES;
use crate::transaction::row_access::{CoveredBy, RowAccess};
use repr::{Diff, Row, RowRef, Timestamp};
use table_engine::shard::Shard;

/// A chunk of deletions ends when this many consecutive rows are kept. The next chunk starts after
/// them.
const GAP_ROWS: u32 = 1024;

/// Collects positions during a scan of a table.
#[derive(Default)]
struct DeletePositions {
    /// The previous row of the scan, deleted or not.
    before: Vec<u8>,
    /// Where the first deletion is found: see [`place_of`].
    first: Option<Row>,
    /// Number of consecutive rows that are deleted, then kept, then deleted, and so on.
    runs: Vec<u32>,
    bytes: usize,
}

/// The shortest prefix of the row's columns that sorts after the previous row: searching for it
/// finds this row.
fn place_of(before: &[u8], row: RowRef<'_>) -> Row {
    let columns = |n| row.iter().take_packed(n);
    let tells = |part: &RowRef<'_>| part.as_bytes() > before || part.byte_len() == row.byte_len();
    let mut parts = (1..).map(columns);
    parts.find(tells).expect("at last the whole row").to_row()
}

impl DeletePositions {
    fn add(&mut self, row: RowRef<'_>, goes: bool) {
        if self.first.is_none() && goes {
            self.first = Some(place_of(&self.before, row));
        }
        self.before.clear();
        self.before.extend_from_slice(row.as_bytes());
        if self.first.is_none() {
            return;
        }
        let is_run_of_going = self.runs.len() % 2 == 1;
        match self.runs.last_mut() {
            Some(run) if is_run_of_going == goes => *run += 1,
            Some(_) | None => self.runs.push(1),
        }
        self.bytes += ROW_BYTES + if goes { row.byte_len() } else { 0 };
    }

    fn is_full(&self, chunk_bytes: usize) -> bool {
        let stays = self.runs.len().is_multiple_of(2);
        self.bytes >= chunk_bytes || stays && self.runs.last().is_some_and(|run| *run >= GAP_ROWS)
    }

    /// Returns the deletions since the last call, if there are any.
    fn finish(&mut self) -> Option<(Row, Vec<u32>)> {
        let mut runs = std::mem::take(&mut self.runs);
        self.bytes = 0;
        if runs.len().is_multiple_of(2) {
            runs.pop();
        }
        Some((self.first.take()?, runs))
    }
}

/// Removes deletions from `updates`, which must be sorted, and returns them as positions in the
/// shard at time `at`. A deletion of only some copies of a row cannot be expressed by position, so
/// it stays in `updates`.
pub fn take_deletions(
    shard: &Shard,
    at: Timestamp,
    updates: &mut Vec<(Row, Diff)>,
    chunk_bytes: usize,
) -> Vec<(Row, Vec<u32>)> {
    let Some(mut cursor) = shard.read(CoveredBy::Nothing).memory_cursor(at) else {
        return vec![];
    };
    let (mut gone, mut kept): (Vec<_>, Vec<_>) = std::mem::take(updates)
        .into_iter()
        .partition(|(_, diff)| *diff < 0);
    let layout = shard.layout();
    if !layout.is_plain() {
        for (row, _) in &mut gone {
            *row = layout.stored(row.as_ref()).to_row();
        }
        gone.sort_unstable();
    }
    let mut gone = gone.into_iter().peekable();
    let (mut places, mut found) = (DeletePositions::default(), vec![]);

    while gone.peek().is_some()
        && let Some((stored, copies)) = cursor.next_stored()
    {
        while let Some(other) = gone.next_if(|(row, _)| row.as_ref() < stored) {
            kept.push(other);
        }
        let goes = gone.next_if(|(row, diff)| row.as_ref() == stored && *diff == -copies);
        places.add(stored, goes.is_some());
        if places.is_full(chunk_bytes) {
            found.extend(places.finish());
        }
    }
    found.extend(places.finish());
    kept.extend(gone);
    *updates = kept;
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::Datum;

    fn places(goes: impl Fn(u32) -> bool) -> Vec<(u32, Vec<u32>)> {
        let (mut places, mut chunks) = (DeletePositions::default(), vec![]);
        let mut finish = |places: &mut DeletePositions| {
            if let Some((first, runs)) = places.finish() {
                chunks.push((first.column(0).unwrap_int32() as u32, runs));
            }
        };
        for n in 0..3000 {
            let row = Row::pack_slice(&[Datum::Int32(n as i32)]);
            places.add(row.as_ref(), goes(n));
            if places.is_full(256 << 10) {
                finish(&mut places);
            }
        }
        finish(&mut places);
        chunks
    }

    #[test]
    fn runs_of_deleted_rows_begin_and_end_with_one() {
        assert_eq!(places(|_| false), []);
        assert_eq!(places(|_| true), [(0, vec![3000])]);
        assert_eq!(places(|n| n == 2999), [(2999, vec![1])]);
        assert_eq!(
            places(|n| (3..5).contains(&n) || n == 9),
            [(3, vec![2, 4, 1])]
        );
        let apart = places(|n| n == 1 || n == 2000);
        assert_eq!(apart, [(1, vec![1]), (2000, vec![1])]);
    }
}
