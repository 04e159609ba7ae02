//! The build side of a hash join: buffered rows, found by their first columns.

use super::pipeline::RowBuffer;
use repr::{Diff, RowRef, SqlError};
use std::sync::Arc;

/// How many rows are put into buckets between two looks whether the query is to go on.
const CHECK_ROWS: usize = 1 << 16;
/// No further row.
const END: u32 = u32::MAX;

/// Rows that begin with a key. Those with a NULL in it are not there: they equal nothing.
pub(super) struct Lookup {
    key: usize,
    rows: Arc<RowBuffer>,
    /// The first row of each bucket; there are a power of two of them.
    first: Box<[u32]>,
    /// The next row of the same bucket, and the upper half of the hash of this one's key.
    next: Box<[(u32, u32)]>,
}

impl Lookup {
    /// What the table needs for each row, about. The buffer must have reserved it.
    pub const ROW_BYTES: usize = 2 * size_of::<u32>() + size_of::<(u32, u32)>();

    /// By their first `key` columns.
    pub fn new(
        rows: Arc<RowBuffer>,
        key: usize,
        check: &dyn Fn() -> Result<(), SqlError>,
    ) -> Result<Lookup, SqlError> {
        let count = rows.rows.len();
        if count >= END as usize {
            return Err(plan::memory::limit_exceeded(
                "A join has too many rows.".to_owned(),
            ));
        }
        let buckets = (count + count / 2).next_power_of_two();
        let mut first = vec![END; buckets];
        let mut next = vec![(END, 0); count];
        // The last one first: rows come back in their order.
        for at in (0..count).rev() {
            if at.is_multiple_of(CHECK_ROWS) {
                check()?;
            }
            let of_row = rows.rows.get(at).iter().take_packed(key);
            if of_row.iter().any(|value| value.is_null()) {
                continue;
            }
            let hash = of_row.hash64();
            let bucket = &mut first[hash as usize & (buckets - 1)];
            next[at] = (*bucket, (hash >> 32) as u32);
            *bucket = at as u32;
        }
        Ok(Lookup {
            key,
            rows,
            first: first.into(),
            next: next.into(),
        })
    }

    /// What follows the key in each row that has it, in the order of the rows.
    #[inline]
    pub fn find<'a>(&'a self, key: RowRef<'a>) -> impl Iterator<Item = (RowRef<'a>, Diff)> + 'a {
        let hash = key.hash64();
        let mut at = self.first[hash as usize & (self.first.len() - 1)];
        std::iter::from_fn(move || {
            while at != END {
                let row = at as usize;
                let (next, of_row) = self.next[row];
                at = next;
                if of_row != (hash >> 32) as u32 {
                    continue;
                }
                let found = self.rows.rows.get(row);
                // No packed value begins with another one.
                if found.as_bytes().starts_with(key.as_bytes()) {
                    let mut columns = found.iter();
                    columns.skip_n(self.key);
                    return Some((columns.remainder(), self.rows.diffs.get(row)));
                }
            }
            None
        })
    }
}
