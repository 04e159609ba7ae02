//! Joins two lists of batches in pieces.
//!
//! One key may have more matches than fit in memory, and take longer than reads can wait: a cross
//! join has a single key. So each piece ends after a number of matches, even within a key.
//! Downstream operators consume it before the next one is produced, and a dropped dataflow produces
//! no more.
//!
//! This relies on the total order of time: a match is produced when the later of its two changes is
//! reached.

use super::side::{Edit, Side, SideReader};
use super::unread::ReadColumns;
use crate::data::key::KeyRef;
use crate::data::rows::RowContainer;
use crate::data::types::*;
use crate::operator::outputs::Changes;
use crate::operator::row_mfp::{ApplyToUpdate, RowMfp};
use crate::pace::is_piece_spent;
use crate::trace::RowBatch;
use differential_dataflow::trace::implementations::BatchContainer;
use repr::{Row, RowPacker, RowRef};
use std::collections::VecDeque;

/// Effort counted per match.
const MATCH_EFFORT: usize = 16;
/// Effort counted per key visited.
const KEY_EFFORT: usize = 4;
/// Bytes of output that count as one unit of effort.
const BYTES_PER_EFFORT: usize = 16;
/// Effort after which a piece ends, unless its size ends it before.
const PIECE_EFFORT: usize = 1 << 13;
/// Keys with at most this many matches are joined in one go: stopping within a key requires a copy
/// of its rows.
const MATCHES_AT_ONCE: usize = 1 << 11;

/// Fewer changes than this are not worth consolidating.
const FEW_CHANGES: usize = 10;

/// How matches are transformed.
pub struct Matching {
    /// Applied to (key, rest of the left row, rest of the right row).
    pub closure: RowMfp,
    /// What it reads of the rest of each row.
    pub left_read: ReadColumns,
    pub right_read: ReadColumns,
    /// Earlier times are advanced to this one.
    pub advance: T,
    /// Keys with NULL match nothing.
    pub skip_null_keys: bool,
}

impl Matching {
    fn emit(&mut self, parts: &[RowRef<'_>; 3], time: T, diff: WideDiff, out: &mut Changes) {
        let bytes = self.closure.apply(parts, time, diff, out);
        out.effort += MATCH_EFFORT + bytes / BYTES_PER_EFFORT;
    }
}

fn piece_is_done(out: &Changes) -> bool {
    out.ends_piece() || out.effort >= PIECE_EFFORT
}

/// Loads the first changes of a key from the fresh side and then from the other; returns
/// whether those were all. If the fresh changes cancel in the columns that are read, the other
/// side is left empty: it may have millions of values.
fn load_both<'a>(
    [(fresh, fresh_edits), (other, other_edits)]: [(&mut SideReader<'a>, &mut Vec<Edit<'a>>); 2],
    read: &ReadColumns,
    effort: &mut usize,
) -> bool {
    let fresh_ends = fresh.load(fresh_edits);
    let loaded = fresh_edits.len();
    read.consolidate(fresh_edits);
    *effort += KEY_EFFORT * (loaded - fresh_edits.len());
    if fresh_ends && fresh_edits.is_empty() {
        other_edits.clear();
        return true;
    }
    other.load(other_edits) && fresh_ends
}

/// The rest of a join of two lists of batches.
pub struct Walk {
    left: Side,
    right: Side,
    /// Which side has the new changes; the other one has the contents that they are joined with.
    is_left_fresh: bool,
    /// Finished pieces.
    ready: VecDeque<Changes>,
    /// The current key, if it has many matches.
    crossing: Option<CrossProduct>,
    /// Pairs of the current key that earlier pieces have produced, if it has few but costly
    /// matches.
    matched: usize,
    /// The columns of the current key.
    key: RowPacker,
}

impl Walk {
    /// No update of the fresh side is before `fresh_from`, so the other may be advanced to that time.
    pub fn new(
        [left, right]: [Vec<RowBatch>; 2],
        is_left_fresh: bool,
        fresh_from: T,
        matching: &Matching,
    ) -> Walk {
        let meet = |is_fresh| matching.advance.max(if is_fresh { 0 } else { fresh_from });
        Walk {
            left: Side::new(left, meet(is_left_fresh)),
            right: Side::new(right, meet(!is_left_fresh)),
            is_left_fresh,
            ready: VecDeque::new(),
            crossing: None,
            matched: 0,
            key: RowPacker::new(),
        }
    }

    pub fn next_piece(&mut self, matching: &mut Matching) -> Option<Changes> {
        if let Some(piece) = self.ready.pop_front() {
            return Some(piece);
        }
        let mut out = Changes::default();
        let (mut left, mut right) = (self.left.reader(), self.right.reader());
        let (mut lefts, mut rights) = (vec![], vec![]);
        loop {
            if let Some(crossing) = &mut self.crossing {
                if !crossing.is_loaded {
                    let left_ends = left.load(&mut lefts);
                    let right_ends = right.load(&mut rights);
                    crossing.load(&lefts, &rights);
                    out.effort += KEY_EFFORT * (lefts.len() + rights.len());
                    if left_ends && right_ends {
                        crossing.begin();
                        left.step_key();
                        right.step_key();
                    } else if piece_is_done(&out) {
                        return Some(out);
                    }
                    continue;
                }
                if !crossing.resume_work(matching, &mut out) {
                    return Some(out);
                }
                self.crossing = None;
            }
            if piece_is_done(&out) || !self.ready.is_empty() {
                self.ready.push_back(out);
                return self.ready.pop_front();
            }
            let (Some(left_key), Some(right_key)) = (left.key(), right.key()) else {
                return (out.effort > 0 || !out.is_empty()).then_some(out);
            };
            out.effort += KEY_EFFORT;
            match left_key.cmp(&right_key) {
                std::cmp::Ordering::Less => left.seek_key_of(&right),
                std::cmp::Ordering::Greater => right.seek_key_of(&left),
                std::cmp::Ordering::Equal => {
                    let key = left_key.decode(&mut self.key);
                    if !(matching.skip_null_keys && super::has_null(key)) {
                        let mut sides = [(&mut left, &mut lefts), (&mut right, &mut rights)];
                        let mut read = &matching.left_read;
                        if !self.is_left_fresh {
                            sides.reverse();
                            read = &matching.right_read;
                        }
                        if !load_both(sides, read, &mut out.effort) {
                            let mut crossing =
                                CrossProduct::new(key, left_key, left.batches(), right.batches());
                            crossing.load(&lefts, &rights);
                            self.crossing = Some(crossing);
                            continue;
                        }
                        if is_small(lefts.len(), rights.len()) {
                            let pairs = lefts
                                .iter()
                                .flat_map(|left| rights.iter().map(move |right| (left, right)));
                            for (
                                (left_value, left_time, left_diff),
                                (right_value, right_time, right_diff),
                            ) in pairs.skip(self.matched)
                            {
                                if is_piece_spent() {
                                    left.rewind_values();
                                    right.rewind_values();
                                    self.ready.push_back(out);
                                    return self.ready.pop_front();
                                }
                                let time = (*left_time).max(*right_time);
                                let diff = *left_diff * *right_diff;
                                matching.emit(
                                    &[key, *left_value, *right_value],
                                    time,
                                    diff,
                                    &mut out,
                                );
                                self.matched += 1;
                                if piece_is_done(&out) {
                                    self.ready.push_back(std::mem::take(&mut out));
                                }
                            }
                            self.matched = 0;
                        } else {
                            let mut crossing = CrossProduct::new(key, left_key, &[], &[]);
                            crossing.load(&lefts, &rights);
                            crossing.begin();
                            self.crossing = Some(crossing);
                        }
                    }
                    left.step_key();
                    right.step_key();
                }
            }
        }
    }
}

fn is_small(lefts: usize, rights: usize) -> bool {
    lefts.min(rights) < FEW_CHANGES && lefts.saturating_mul(rights) <= MATCHES_AT_ONCE
}

/// The cross product of a key with many matches: changes of both sides are processed in order of
/// time, and each is matched with the other side's content at that time.
struct CrossProduct {
    key: Row,
    /// Whether all changes have been loaded.
    is_loaded: bool,
    left: Edits,
    right: Edits,
    /// How many of the other side's values have been matched with the next change.
    met: usize,
}

/// One side's changes, and its values as of the changes processed so far.
#[derive(Default)]
struct Edits {
    values: RowContainer,
    /// Time, index in `values` and difference, sorted by time.
    edits: Vec<(T, usize, WideDiff)>,
    /// The next change.
    next: usize,
    /// The values that are present, with their multiplicities.
    present: Vec<(usize, WideDiff)>,
    /// The position of each value in `present`.
    places: Vec<usize>,
}

/// Marks a value in [`Edits::places`] that is not present.
const ABSENT: usize = usize::MAX;

impl Edits {
    /// Reserves room for the key's values in these batches: growing a list of a million values
    /// copies it, which would block the worker.
    fn with_room(key: KeyRef<'_>, batches: &[RowBatch]) -> Self {
        let of_key = batches.iter().map(|batch| batch.values_of(key));
        let (values, bytes) = of_key.fold((0, 0), |sum, of| (sum.0 + of.0, sum.1 + of.1));
        Edits {
            values: RowContainer::with_bytes(values, bytes),
            edits: Vec::with_capacity(values),
            present: Vec::with_capacity(values),
            ..Edits::default()
        }
    }

    /// Adds changes of more values.
    fn load(&mut self, edits: &[Edit<'_>]) {
        let mut last = None;
        for (value, time, diff) in edits {
            if last != Some(*value) {
                self.values.push_ref(*value);
                last = Some(*value);
            }
            self.edits.push((*time, self.values.len() - 1, *diff));
        }
    }

    /// Called when all changes are loaded.
    fn begin(&mut self) {
        self.edits.sort_by_key(|(time, _, _)| *time);
        self.places.resize(self.values.len(), ABSENT);
    }

    fn next_time(&self) -> Option<T> {
        self.edits.get(self.next).map(|(time, _, _)| *time)
    }

    /// Applies the next change to `present`.
    fn take(&mut self) {
        let (_, value, diff) = self.edits[self.next];
        self.next += 1;
        match self.places[value] {
            ABSENT => {
                self.places[value] = self.present.len();
                self.present.push((value, diff));
            }
            place => {
                self.present[place].1 += diff;
                if self.present[place].1 == WideDiff::ZERO {
                    self.places[value] = ABSENT;
                    self.present.swap_remove(place);
                    if let Some((moved, _)) = self.present.get(place) {
                        self.places[*moved] = place;
                    }
                }
            }
        }
    }
}

impl CrossProduct {
    /// For a key of these batches, which has these columns.
    fn new(columns: RowRef<'_>, key: KeyRef<'_>, left: &[RowBatch], right: &[RowBatch]) -> Self {
        CrossProduct {
            key: columns.to_row(),
            is_loaded: false,
            left: Edits::with_room(key, left),
            right: Edits::with_room(key, right),
            met: 0,
        }
    }

    fn load(&mut self, lefts: &[Edit<'_>], rights: &[Edit<'_>]) {
        self.left.load(lefts);
        self.right.load(rights);
    }

    fn begin(&mut self) {
        self.left.begin();
        self.right.begin();
        self.is_loaded = true;
    }

    /// Produces matches until the piece is full; returns whether all are produced.
    fn resume_work(&mut self, matching: &mut Matching, out: &mut Changes) -> bool {
        let key = self.key.as_ref();
        loop {
            let of_left = match (self.left.next_time(), self.right.next_time()) {
                (None, None) => return true,
                (Some(left), Some(right)) => left <= right,
                (left, _) => left.is_some(),
            };
            let (own, other) = if of_left {
                (&mut self.left, &self.right)
            } else {
                (&mut self.right, &self.left)
            };
            let (time, value, diff) = own.edits[own.next];
            let value = own.values.index(value);
            for (met, times) in &other.present[self.met..] {
                if piece_is_done(out) {
                    return false;
                }
                self.met += 1;
                let met = other.values.index(*met);
                let parts = if of_left {
                    [key, value, met]
                } else {
                    [key, met, value]
                };
                matching.emit(&parts, time, diff * *times, out);
            }
            own.take();
            self.met = 0;
            out.effort += 1;
            if piece_is_done(out) {
                return false;
            }
        }
    }
}
