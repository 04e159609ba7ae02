//! Passes the changes of each round on to the next, within the limits of the recursion.
//!
//! Changes of the last allowed round are not passed on. If there are any, the recursion has not
//! ended.
//!
//! The *size* of a round is that of the rows that differ from the round before. Every worker is
//! told all sizes. If the rounds up to some round are too large together, the changes of that round
//! and of all later ones are held back, and the later rounds stay as they were. Once a write makes
//! the sum small enough, the changes are passed on, unless they have cancelled by then.
//!
//! ```text
//! limit 100    round   0    1    2    3
//! time 1       size    10   30   90         round 2 is held back: error
//! time 2       size    10   20   40   5     round 2 is passed on, and makes round 3
//! ```
//!
//! The first round that is held back is exact, because all before it were passed on. So whether
//! there is an error depends on the current inputs, not on their history.
//!
//! The plan's limit ends a cycle quickly, but large recursions that do end pass it, too. Those
//! mostly have few rounds, so the early rounds may be as large as the memory of the replica allows.
//! A worker that holds changes back reports the error itself, so one with less memory than the
//! others can cause an error, but no wrong rows.

use super::history::RoundQueue;
use super::operator::{Change, Logic, Output, Round, Time};
use crate::data::error_row;
use crate::data::types::{T, WideDiff};
use plan::mir::RecursionLimit;
use repr::{Row, SqlError};
use std::collections::BTreeMap;

/// The inputs. The third has the size of the loop's inputs.
const CHANGES: usize = 0;
const SIZES: usize = 1;

/// The outputs.
const NEXT_ROUND: usize = 0;
const FAILURES: usize = 1;

/// What a row counts in addition to its bytes. Results depend on it, so it must not change.
const ROW_OVERHEAD_BYTES: usize = 64;

/// The rounds that are limited by memory.
const EARLY_ROUNDS: Round = 10_000;
/// A loop takes about six times its size, and its result is arranged, too.
const MEMORY_PER_SIZE: u64 = 8;

pub fn size_of_row(row: &Row) -> WideDiff {
    WideDiff::from((ROW_OVERHEAD_BYTES + row.byte_len()) as i64)
}

/// Tells all workers how a size changes. As an operator, it does so for the size of its input.
pub struct SizeBroadcast {
    peers: usize,
    unsent: WideDiff,
}

impl SizeBroadcast {
    pub fn new(peers: usize) -> SizeBroadcast {
        let unsent = WideDiff::ZERO;
        SizeBroadcast { peers, unsent }
    }

    pub fn add(&mut self, bytes: WideDiff) {
        self.unsent += bytes;
    }

    pub fn send(&mut self, port: usize, time: Time, out: &mut Output) {
        let bytes = std::mem::take(&mut self.unsent);
        if bytes != WideDiff::ZERO {
            for worker in 0..self.peers {
                out.push(port, Change::for_worker(worker, time, bytes));
            }
        }
    }
}

impl Logic for SizeBroadcast {
    fn accept(&mut self, _: usize, change: Change, _: &mut Output) {
        self.add(change.diff * size_of_row(&change.row));
    }

    fn flush(&mut self, time: Time, out: &mut Output) {
        self.send(0, time, out);
    }
}

pub struct Limit {
    limit: RecursionLimit,
    early_size_max: i128,
    /// The changes that are not passed on yet.
    held: RoundQueue,
    /// Of the rounds that have changes.
    sizes: BTreeMap<Round, i128>,
    total_size: i128,
    input_size: WideDiff,
    /// At this time, the rounds before this one have this size.
    summed: (T, Round, i128),
    reported: Option<SqlError>,
}

impl Limit {
    pub fn new(limit: RecursionLimit, memory_bytes: u64) -> Limit {
        Limit {
            limit,
            early_size_max: (memory_bytes / MEMORY_PER_SIZE).into(),
            held: RoundQueue::default(),
            sizes: BTreeMap::new(),
            total_size: 0,
            input_size: WideDiff::ZERO,
            summed: (0, 0, 0),
            reported: None,
        }
    }

    /// The limit of the rounds up to this one together. It does not grow with the round.
    fn size_max(&self, round: Round) -> i128 {
        match self.limit {
            RecursionLimit::Implicit {
                rounds: _,
                bytes,
                input_factor,
            } => (self.input_size.get().max(0))
                .saturating_mul(input_factor.into())
                .saturating_add(bytes.into())
                .max(if round < EARLY_ROUNDS {
                    self.early_size_max
                } else {
                    0
                }),
            RecursionLimit::Unlimited
            | RecursionLimit::ReturnAt(_)
            | RecursionLimit::ErrorAt(_) => i128::MAX,
        }
    }

    /// Whether the rounds up to this complete one are too large.
    fn is_too_large(&mut self, (time, round): Time) -> bool {
        if !self.is_whole_too_large() {
            return false;
        }
        let (from, before) = match self.summed {
            (at, from, size) if at == time => (from, size),
            _ => (0, 0),
        };
        let sizes = self.sizes.range(from..round + 1).map(|(_, size)| size);
        self.summed = (time, round + 1, before + sizes.sum::<i128>());
        self.summed.2 > self.size_max(round)
    }

    fn is_whole_too_large(&self) -> bool {
        self.sizes
            .last_key_value()
            .is_some_and(|(last, _)| self.total_size > self.size_max(*last))
    }

    /// Brings the error up to date. Only the last one of a time is right; those before it cancel.
    fn report(&mut self, time: Time, out: &mut Output) {
        let last_round = self.limit.rounds().saturating_sub(1);
        let error = if self.is_whole_too_large() {
            Some(RecursionLimit::too_large())
        } else if self.sizes.contains_key(&last_round) {
            self.limit.too_many_rounds()
        } else {
            None
        };
        if error == self.reported {
            return;
        }
        for (error, diff) in [(&self.reported, -WideDiff::ONE), (&error, WideDiff::ONE)] {
            if let Some(error) = error {
                out.push(FAILURES, Change::new(error_row::to_row(error), time, diff));
            }
        }
        self.reported = error;
    }
}

impl Logic for Limit {
    fn accept(&mut self, input: usize, change: Change, out: &mut Output) {
        let round = change.time.1;
        out.notify_at(change.time);
        match input {
            CHANGES if round + 1 >= self.limit.rounds() => {}
            CHANGES => self.held.add(round, change.row, change.diff),
            SIZES => {
                self.total_size += change.diff.get();
                let size = self.sizes.entry(round).or_default();
                *size += change.diff.get();
                if *size == 0 {
                    self.sizes.remove(&round);
                }
            }
            _ => self.input_size += change.diff,
        }
    }

    fn complete(&mut self, (time, round): Time, out: &mut Output) -> bool {
        if !self.is_too_large((time, round)) {
            if let Some((row, diff)) = self.held.pop(round) {
                out.push(NEXT_ROUND, Change::new(row, (time, round + 1), diff));
                return false;
            }
            if let Some(next) = self.held.first_round() {
                out.notify_at((time, next));
            }
        }
        self.report((time, round + 1), out);
        true
    }

    fn bytes(&self) -> usize {
        self.held.bytes() + self.sizes.len() * 2 * size_of::<(Round, i128)>()
    }
}
