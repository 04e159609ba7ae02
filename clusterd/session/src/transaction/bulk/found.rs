//! The rows of a table that a query over several relations has found for a DELETE or UPDATE.
//!
//! Instead of the rows, this holds a hash of 128 bits for each, and for an UPDATE the values that
//! change. So the size of the rows does not matter, and a scan of the table recognizes them.

use crate::statement::compiled::DmlKind;
use crate::transaction::ROW_BYTES;
use plan::memory::{Pool, Reservation};
use repr::{Datum, Diff, Row, RowPacker, RowRef, SqlError};
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// Number of rows that are added between two checks of the memory.
const ROWS_PER_CHECK: usize = 1 << 12;

/// The high and the low half of a row's hash.
type Hash = [u64; 2];

pub struct MatchedRows {
    /// Number of columns of the table.
    arity: usize,
    /// Drawn for each statement, so that nobody can prepare two rows with the same hash.
    seed: u64,
    rows: Rows,
    /// Size of the changed values.
    value_bytes: usize,
    pool: Arc<Pool>,
    reservation: Option<Reservation>,
}

enum Rows {
    /// With the number of copies, which may be the sum of several results.
    Deleted(HashMap<Hash, Diff>),
    /// For each changed column its position and its new value.
    Updated(HashMap<Hash, Row>),
}

impl MatchedRows {
    pub fn new(kind: DmlKind, arity: usize, pool: &Arc<Pool>) -> MatchedRows {
        MatchedRows {
            arity,
            seed: RandomState::new().hash_one(arity),
            rows: match kind {
                DmlKind::Update => Rows::Updated(HashMap::new()),
                DmlKind::Delete | DmlKind::Insert | DmlKind::Merge => Rows::Deleted(HashMap::new()),
            },
            value_bytes: 0,
            pool: Arc::clone(pool),
            reservation: None,
        }
    }

    fn hash(&self, row: RowRef<'_>) -> Hash {
        let hash = xxh3_128_with_seed(row.as_bytes(), self.seed);
        [(hash >> 64) as u64, hash as u64]
    }

    /// Adds a result of the query: the row, and for an UPDATE its new version after it.
    ///
    /// # Errors
    /// 53200 if the memory for queries does not suffice.
    pub fn add(&mut self, found: RowRef<'_>, copies: Diff) -> Result<(), SqlError> {
        let mut columns = found.iter();
        let old = columns.take_packed(self.arity);
        let hash = self.hash(old);
        let (count, entry_bytes) = match &mut self.rows {
            Rows::Deleted(rows) => {
                *rows.entry(hash).or_default() += copies;
                (rows.len(), size_of::<(Hash, Diff)>())
            }
            Rows::Updated(rows) => {
                let changes = changes(old, columns.take_packed(self.arity));
                self.value_bytes += changes.heap_bytes();
                rows.insert(hash, changes);
                (rows.len(), size_of::<(Hash, Row)>())
            }
        };
        if !count.is_multiple_of(ROWS_PER_CHECK) {
            return Ok(());
        }
        // A growing table exists twice for a moment.
        let bytes = count.next_power_of_two() * 2 * entry_bytes + self.value_bytes;
        self.pool.hold(&mut self.reservation, bytes)
    }

    /// What the statement makes of a row: see `RowChange::evaluate`.
    pub fn change(&self, row: RowRef<'_>) -> Option<Row> {
        match &self.rows {
            Rows::Deleted(rows) => {
                let copies = rows.get(&self.hash(row))?;
                (*copies > 0).then(|| row.to_row())
            }
            Rows::Updated(rows) => {
                let changes = rows.get(&self.hash(row))?;
                let mut columns = row.unpack();
                let old = columns.len();
                columns.extend_from_within(..);
                let mut changes = changes.iter();
                while let (Some(Datum::Int32(at)), Some(value)) = (changes.next(), changes.next()) {
                    columns[old + at as usize] = value;
                }
                Some(Row::pack_slice(&columns))
            }
        }
    }
}

/// The columns whose stored bytes differ.
fn changes(old: RowRef<'_>, new: RowRef<'_>) -> Row {
    let (mut old, mut new) = (old.iter(), new.iter());
    let mut packer = RowPacker::new();
    let mut at = 0;
    while !new.is_done() {
        let value = new.take_packed(1);
        if value.as_bytes() != old.take_packed(1).as_bytes() {
            packer.push(Datum::Int32(at));
            packer.extend(value.iter());
        }
        at += 1;
    }
    packer.finish_row()
}

/// What a row occupies while it is collected.
pub fn held_bytes(row: RowRef<'_>) -> usize {
    row.byte_len() + ROW_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(values: &[i32]) -> Row {
        Row::pack(values.iter().map(|n| Datum::Int32(*n)))
    }

    #[test]
    fn rows_are_recognized_and_changed_as_the_query_says() {
        let pool = Pool::new(usize::MAX);
        let mut updated = MatchedRows::new(DmlKind::Update, 3, &pool);
        let text = |t| Row::pack_slice(&[Datum::Int32(1), Datum::Null, Datum::String(t)]);
        let both = |old: &Row, new: &Row| Row::pack(old.iter().chain(new.iter()));
        let change = both(&text("a"), &text("b"));
        // What follows is for RETURNING.
        let found = Row::pack(change.iter().chain([Datum::Int32(9)]));
        updated.add(found.as_ref(), 1).unwrap();
        assert_eq!(updated.change(text("a").as_ref()), Some(change));
        assert_eq!(updated.change(text("b").as_ref()), None);

        let mut deleted = MatchedRows::new(DmlKind::Delete, 2, &pool);
        for (values, copies) in [([1, 1], 1), ([1, 2], 2), ([1, 1], -1)] {
            deleted.add(row(&values).as_ref(), copies).unwrap();
        }
        assert_eq!(deleted.change(row(&[1, 1]).as_ref()), None);
        assert_eq!(deleted.change(row(&[1, 2]).as_ref()), Some(row(&[1, 2])));
    }
}
