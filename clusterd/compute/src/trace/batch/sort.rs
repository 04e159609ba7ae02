//! Sorts byte strings like numbers, most significant digit first.
//!
//! Each string becomes one integer: its *digit* in the high bytes, and its index in the low ones. Only
//! strings with equal digits are sorted again, by the next digit. A digit begins at the first byte in which
//! those strings differ. So no comparison follows a pointer, and the time is bounded by the bytes however
//! similar the strings are.
//!
//! ```text
//! customer#0070...    digit 70...      the first 11 bytes are skipped
//! customer#0012...    digit 12...
//! ```
//!
//! No string may be a proper prefix of another, because a zero byte cannot be told from padding. Keys with
//! the same number of columns qualify, and so do rows: the encoding of a datum marks its end.

use repr::short_bytes::are_equal;
use std::ops::Range;

const WORD_BYTES: usize = size_of::<u64>();
/// Fewer items are quicker to sort by comparisons.
const RADIX_ITEMS_MIN: usize = 256;

/// Some strings in order. Each is known by its index.
pub struct StringOrder {
    items: Vec<u64>,
    /// The bytes of an item that hold the index.
    index_mask: u64,
    /// Items that are equal before an offset, and are still to be sorted.
    unsorted: Vec<(Range<usize>, usize)>,
}

impl StringOrder {
    /// For indexes below `count`.
    pub fn new(count: usize) -> StringOrder {
        let index_bits = (usize::BITS - count.leading_zeros()).next_multiple_of(8);
        StringOrder {
            items: vec![],
            index_mask: (1 << index_bits) - 1,
            unsorted: vec![],
        }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    #[inline]
    pub fn clear(&mut self) {
        self.items.clear();
    }

    #[inline]
    pub fn extend(&mut self, indexes: Range<usize>) {
        // Most ranges are too short for the vectorized loop of `Vec::extend`.
        for index in indexes {
            self.items.push(index as u64);
        }
    }

    /// Returns the places for [`StringOrder::at`].
    #[inline(always)]
    pub fn sort(&mut self, strings: &[&[u8]]) -> Range<usize> {
        if self.items.len() > 1 {
            self.sort_by_digits(strings);
        }
        0..self.items.len()
    }

    /// The index of the string at a place of the order, and whether the next string is equal.
    #[inline(always)]
    pub fn at(&self, place: usize, strings: &[&[u8]]) -> (usize, bool) {
        let (item, mask) = (self.items[place], self.index_mask);
        let index = (item & mask) as usize;
        let repeats = match self.items.get(place + 1) {
            // Equal strings have stayed together, so they have the same last digit.
            Some(next) if item ^ next <= mask => {
                are_equal(strings[index], strings[(next & mask) as usize])
            }
            Some(_) | None => false,
        };
        (index, repeats)
    }

    fn sort_by_digits(&mut self, strings: &[&[u8]]) {
        let mask = self.index_mask;
        let digit_bytes = mask.leading_zeros() as usize / 8;
        let string = |item: &u64| strings[(item & mask) as usize];
        let mut next = Some((0..self.items.len(), 0));
        while let Some((range, offset)) = next.take().or_else(|| self.unsorted.pop()) {
            let (mut start, items) = (range.start, &mut self.items[range]);
            let Some(offset) = first_difference(items.iter().map(string), offset) else {
                continue;
            };
            let mut longest = 0;
            for item in items.iter_mut() {
                longest = longest.max(string(item).len());
                *item = word(string(item), offset) & !mask | *item & mask;
            }
            if items.len() < RADIX_ITEMS_MIN {
                items.sort_unstable();
            } else {
                radix_sort(items, !mask);
            }
            if longest <= offset + digit_bytes {
                continue;
            }
            for tied in items.chunk_by(|a, b| a ^ b <= mask) {
                if tied.len() > 1 && string(&tied[0]).len() > offset + digit_bytes {
                    self.unsorted
                        .push((start..start + tied.len(), offset + digit_bytes));
                }
                start += tied.len();
            }
        }
    }
}

/// Sorts by the bytes of the mask, with a stable counting sort for each byte that varies, the lowest
/// first.
fn radix_sort(items: &mut [u64], mask: u64) {
    if items.is_sorted() {
        return;
    }
    let varying = items.iter().fold(0, |bits, item| bits | item ^ items[0]) & mask;
    let mut spare = vec![0; items.len()];
    let (mut from, mut to, mut is_in_spare) = (items, &mut spare[..], false);
    for shift in (0..u64::BITS).step_by(8) {
        let byte = |item: u64| usize::from((item >> shift) as u8);
        if byte(varying) == 0 {
            continue;
        }
        let (mut places, mut total) = ([0; 256], 0);
        for item in &*from {
            places[byte(*item)] += 1;
        }
        for place in &mut places {
            (*place, total) = (total, total + *place);
        }
        for item in &*from {
            let place = &mut places[byte(*item)];
            to[*place] = *item;
            *place += 1;
        }
        (from, to, is_in_spare) = (to, from, !is_in_spare);
    }
    if is_in_spare {
        to.copy_from_slice(from);
    }
}

/// The first offset at which strings differ that are equal before `from`; `None` if all are equal.
#[inline(always)]
fn first_difference<'a>(
    mut strings: impl Iterator<Item = &'a [u8]> + Clone,
    mut from: usize,
) -> Option<usize> {
    let first = strings.next()?;
    while from < first.len() {
        let (expected, mut differences) = (word(first, from), 0);
        for string in strings.clone() {
            differences |= word(string, from) ^ expected;
            if differences >> 56 != 0 {
                break;
            }
        }
        if differences != 0 {
            return Some(from + differences.leading_zeros() as usize / 8);
        }
        from += WORD_BYTES;
    }
    None
}

/// The bytes from an offset within the string on, padded with zeros.
#[inline(always)]
fn word(string: &[u8], offset: usize) -> u64 {
    let rest = &string[offset..];
    if let Some(word) = rest.first_chunk() {
        return u64::from_be_bytes(*word);
    }
    let padding = 8 * (WORD_BYTES - rest.len());
    // Loads that may overlap: a loop would be mispredicted whenever the length changes.
    match rest.first_chunk().zip(rest.last_chunk()) {
        Some((first, last)) => {
            u64::from(u32::from_be_bytes(*first)) << 32
                | u64::from(u32::from_be_bytes(*last)) << padding
        }
        None => {
            let byte = |at: usize| u64::from(rest[at]) << (56 - 8 * at);
            byte(0) | byte(rest.len() / 2) | byte(rest.len() - 1)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    #[test]
    fn similar_strings_sort_as_by_comparisons() {
        let mut random = Random(1);
        for count in (0..300).chain([70_000]) {
            let common = random.below(20);
            let owned = Vec::from_iter((0..count).map(|_| {
                let mut string = vec![0; common + random.below(20)];
                string.extend((0..random.below(4)).map(|_| [0, 1, 255][random.below(3)]));
                // The end is marked, as in a row.
                string.extend([7, 0]);
                string
            }));
            let strings = Vec::from_iter(owned.iter().map(Vec::as_slice));
            let mut order = StringOrder::new(count);
            order.extend(0..count);
            let mut expected = strings.clone();
            expected.sort_unstable();
            let repeats =
                (0..count).map(|at| (expected[at], expected.get(at + 1) == Some(&expected[at])));
            assert!(
                order
                    .sort(&strings)
                    .map(|place| order.at(place, &strings))
                    .map(|(index, repeats)| (strings[index], repeats))
                    .eq(repeats),
                "{count} strings"
            );
        }
    }
}
