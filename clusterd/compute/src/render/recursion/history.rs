//! The state of the operators of a loop: sums of changes, in ordered maps without zeros.

use super::operator::{PIECE, Round};
use crate::data::types::WideDiff;
use crate::pace;
use repr::Row;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Bound;

/// A key, a row and a round.
pub type Place = (Row, Row, Round);

/// The changes of a collection from round to round, summed over all times so far.
#[derive(Default)]
pub struct History(Sums<Place>);

/// What some changes of one key add to its rows in one round.
#[derive(Default)]
pub struct Part {
    pub rows: Vec<(Row, WideDiff)>,
    /// The earliest later round that one of the changes has.
    pub next: Option<Round>,
    /// How many changes were read.
    pub cost: usize,
    /// The last of them, if there may be more.
    pub last: Option<Place>,
}

impl History {
    /// Returns how the number of entries has changed: by -1, 0 or 1.
    pub fn add(&mut self, place: Place, diff: WideDiff) -> i64 {
        let heap_bytes = heap_bytes(&place.0) + heap_bytes(&place.1);
        self.0.add(place, heap_bytes, diff)
    }

    /// The changes of a key, by row and then by round; only those behind `after`, if it is given.
    pub fn of_key<'a>(
        &'a self,
        key: &'a Row,
        after: Option<Place>,
    ) -> impl Iterator<Item = (&'a Place, WideDiff)> {
        let first = || Bound::Included((key.clone(), Row::empty(), 0));
        let from = after.map_or_else(first, Bound::Excluded);
        let changes = self.0.sums.range((from, Bound::Unbounded));
        let changes = changes.take_while(move |((other, _, _), _)| other == key);
        changes.map(|(place, diff)| (place, *diff))
    }

    /// Reads a piece of what [`History::of_key`] returns.
    pub fn part(&self, key: &Row, round: Round, after: Option<Place>) -> Part {
        let mut part = Part::default();
        for (place, diff) in self.of_key(key, after).take(PIECE) {
            let (_, row, at) = place;
            part.cost += 1;
            if part.cost == PIECE {
                part.last = Some(place.clone());
            }
            if *at > round {
                part.next = part.next.into_iter().chain([*at]).min();
                continue;
            }
            match part.rows.last_mut() {
                Some((last, sum)) if last == row => *sum += diff,
                Some(_) | None => part.rows.push((row.clone(), diff)),
            }
        }
        part.rows.retain(|(_, sum)| *sum != WideDiff::ZERO);
        part
    }

    pub fn bytes(&self) -> usize {
        self.0.bytes()
    }
}

/// Rows that wait for their round.
#[derive(Default)]
pub struct RoundQueue(Sums<(Round, Row)>);

impl RoundQueue {
    pub fn add(&mut self, round: Round, row: Row, diff: WideDiff) {
        let heap_bytes = heap_bytes(&row);
        self.0.add((round, row), heap_bytes, diff);
    }

    pub fn first_round(&self) -> Option<Round> {
        self.0.sums.keys().next().map(|(round, _)| *round)
    }

    /// Removes a row of this round. No row may wait for an earlier one.
    pub fn pop(&mut self, round: Round) -> Option<(Row, WideDiff)> {
        let first = self.0.sums.first_entry()?;
        assert!(first.key().0 >= round, "a round was skipped");
        let ((_, row), diff) = (first.key().0 == round).then(|| first.remove_entry())?;
        self.0.heap_bytes -= heap_bytes(&row);
        Some((row, diff))
    }

    pub fn bytes(&self) -> usize {
        self.0.bytes()
    }
}

/// The same for equal rows, unlike the capacity of their buffers.
fn heap_bytes(row: &Row) -> usize {
    let is_inline = row.byte_len() < size_of::<Row>();
    if is_inline { 0 } else { row.byte_len() }
}

#[derive(Default)]
struct Sums<K: 'static> {
    sums: BTreeMap<K, WideDiff>,
    /// Of the rows in the keys.
    heap_bytes: usize,
}

impl<K: Ord> Sums<K> {
    fn add(&mut self, key: K, heap_bytes: usize, diff: WideDiff) -> i64 {
        match self.sums.entry(key) {
            Entry::Vacant(_) if diff == WideDiff::ZERO => 0,
            Entry::Vacant(entry) => {
                entry.insert(diff);
                self.heap_bytes += heap_bytes;
                1
            }
            Entry::Occupied(mut entry) => {
                *entry.get_mut() += diff;
                if *entry.get() != WideDiff::ZERO {
                    return 0;
                }
                entry.remove();
                self.heap_bytes -= heap_bytes;
                -1
            }
        }
    }

    /// The nodes of a B-tree are between a half and two thirds full.
    fn bytes(&self) -> usize {
        self.sums.len() * size_of::<(K, WideDiff)>() * 7 / 4 + self.heap_bytes
    }
}

impl<K> Drop for Sums<K> {
    fn drop(&mut self) {
        pace::discard(std::mem::take(&mut self.sums));
    }
}
