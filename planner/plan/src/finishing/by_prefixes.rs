//! Sorts many rows with few reads of their values.
//!
//! A comparison of two rows reads memory in several places. So the rows are first sorted by a number for their first
//! key, which is kept beside each position. Where the numbers are equal, texts and bytes are sorted again by their
//! next eight bytes, and only small groups are compared in full.

use crate::mir::ColumnOrder;
use repr::{Datum, order_prefix};
use std::cmp::Ordering;

/// Up to this number of rows, comparing them is as fast as reading their numbers.
const COMPARED_ROWS_MAX: usize = 8;

/// `first` is the first term of the order that `compare` has, and `key` gives its value in a row.
pub(super) fn sort<'a>(
    positions: &mut [usize],
    first: &ColumnOrder,
    key: impl Fn(usize) -> Datum<'a>,
    compare: impl Fn(&usize, &usize) -> Ordering,
) {
    if positions.len() <= COMPARED_ROWS_MAX {
        return positions.sort_unstable_by(compare);
    }
    let mut numbered = Vec::from_iter(positions.iter().map(|at| (0, *at)));
    // Each group has rows whose keys agree in so many bytes.
    let mut groups = vec![(&mut numbered[..], 0)];
    while let Some((group, offset)) = groups.pop() {
        let mut has_more = false;
        for (number, at) in group.iter_mut() {
            let (prefix, continues) = prefix_at(key(*at), first, offset);
            (*number, has_more) = (prefix, has_more | continues);
        }
        group.sort_unstable_by_key(|(number, _)| *number);
        for ties in group.chunk_by_mut(|a, b| a.0 == b.0) {
            if has_more && ties.len() > COMPARED_ROWS_MAX {
                groups.push((ties, offset + size_of::<u64>()));
            } else {
                ties.sort_unstable_by(|a, b| compare(&a.1, &b.1));
            }
        }
    }
    positions
        .iter_mut()
        .zip(numbered)
        .for_each(|(position, (_, at))| *position = at);
}

/// The number for a value from this byte on, and whether the value has bytes after those of the number.
fn prefix_at(value: Datum<'_>, term: &ColumnOrder, offset: usize) -> (u64, bool) {
    let of_bytes = |bytes: &[u8]| {
        let rest = bytes.get(offset..).unwrap_or_default();
        (
            order_prefix(Datum::Bytes(rest)),
            rest.len() > size_of::<u64>(),
        )
    };
    let (prefix, continues) = match value {
        Datum::Null => return (if term.nulls_last { u64::MAX } else { 0 }, false),
        Datum::String(text) => of_bytes(text.as_bytes()),
        Datum::Bytes(bytes) => of_bytes(bytes),
        other => (order_prefix(other), false),
    };
    (if term.desc { !prefix } else { prefix }, continues)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_is_that_of_comparisons() {
        let bytes = Vec::from_iter(
            (0..600usize)
                .map(|n| [vec![[0, 255][n % 2]; n % 19], vec![(n % 7) as u8; n % 3]].concat()),
        );
        let texts = bytes.iter().map(|bytes| Datum::Bytes(bytes));
        let numbers =
            (0..100).map(|n| Datum::Int64([i64::MIN, i64::MAX, n % 5 - 2][n as usize % 3]));
        for mut values in [Vec::from_iter(texts), Vec::from_iter(numbers)] {
            values.extend([Datum::Null; 20]);
            for (desc, nulls_last) in [(false, false), (false, true), (true, false), (true, true)] {
                let term = ColumnOrder {
                    column: 0,
                    desc,
                    nulls_last,
                };
                let compare =
                    |a: &usize, b: &usize| term.compare(values[*a], values[*b]).then(b.cmp(a));
                let mut positions = Vec::from_iter(0..values.len());
                sort(&mut positions, &term, |at| values[at], compare);
                assert!(
                    positions.is_sorted_by(|a, b| compare(a, b).is_lt()),
                    "{term:?}"
                );
            }
        }
    }
}
