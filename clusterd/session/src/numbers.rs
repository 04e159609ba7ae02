//! A session's sequence state: `currval`, `lastval`, and the numbers that its running statement has
//! taken.
//!
//! A statement that runs again uses the same numbers again, so that conflicts leave no gaps, unless
//! it has to come after a transaction with later numbers.
//!
//! A *series* consists of consecutive statements of one speculation that depend on no other
//! transaction, such as INSERTs of values. They have all arrived, and follow nobody, so each may use
//! numbers that an earlier one has drawn. A series draws ahead, the more the longer it lasts, and gives
//! the spare numbers back when it ends.

use crate::adapter::Adapter;
use crate::adapter::sequences::{Draw, Numbers};
use crate::transaction::Transaction;
use catalog::grants::Privileges;
use catalog::{Catalog, SequencePosition};
use fault_injection::Bug;
use repr::{GlobalId, SqlError, SqlState};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// `nextval` needs one of these.
pub const NEXT: Privileges = Privileges::USAGE.and(Privileges::UPDATE);
/// `currval` and `lastval` need one of these.
pub const CURRENT: Privileges = Privileges::USAGE.and(Privileges::SELECT);

/// A series draws ahead once this many of its statements have used a sequence. It then draws the
/// following multiple of the numbers that they have used.
const STATEMENTS_BEFORE_DRAWING_AHEAD: u64 = 2;
const AHEAD_PER_USED: u64 = 3;

/// How far a sequence has come, as this session sees it.
pub fn sequence_position(
    adapter: &Adapter,
    txn: &Transaction,
    id: GlobalId,
) -> Option<SequencePosition> {
    if let Some(own) = txn.sequences().position(id) {
        return Some(own);
    }
    let view = adapter.env().storage().view();
    let value = view.sequence(id)?;
    Some(adapter.sequences().position(id, value))
}

#[derive(Default)]
pub struct SessionNumbers {
    /// The numbers got last, by sequence.
    current: BTreeMap<GlobalId, i64>,
    /// The sequence that has given a number last.
    last: Option<GlobalId>,
    /// The value of `last` when the running statement began.
    last_before: Option<GlobalId>,
    /// The entries of `current` that the running statement has changed, as they were before.
    current_before: Vec<(GlobalId, Option<i64>)>,
    /// The sequences that the running transaction has created.
    uncommitted: BTreeSet<GlobalId>,
    /// The numbers that the running statement has taken.
    taken: Vec<StatementNumbers>,
    /// How many more numbers its rows are expected to use, if they come from ENV's leader.
    expected: BTreeMap<GlobalId, u64>,
    /// The number of the next statements that execute the same INSERT.
    repetitions: u64,
    /// The tables that the series writes, if the last statement that was admitted belongs to one.
    series: Option<BTreeSet<GlobalId>>,
    /// The last consecutive numbers of each sequence that the session has drawn and kept since its last
    /// speculation began.
    drawn: BTreeMap<GlobalId, Numbers>,
}

/// The values of `currval` and `lastval`.
#[derive(Clone)]
pub struct LastNumbers {
    current: BTreeMap<GlobalId, i64>,
    last: Option<GlobalId>,
}

struct StatementNumbers {
    sequence: GlobalId,
    unused: VecDeque<Numbers>,
    used: Vec<Numbers>,
    /// The earlier statements of the series that have used the sequence, and the count of their numbers.
    earlier_statements: u64,
    earlier_numbers: u64,
}

impl StatementNumbers {
    fn pass_to_next_statement(&mut self) {
        self.earlier_statements += u64::from(!self.used.is_empty());
        self.earlier_numbers += self.used.drain(..).map(|used| used.count).sum::<u64>();
    }

    fn wanted_ahead(&self) -> u64 {
        if self.earlier_statements < STATEMENTS_BEFORE_DRAWING_AHEAD {
            return 0;
        }
        self.earlier_numbers.saturating_mul(AHEAD_PER_USED)
    }

    /// Forgets the unused numbers, and returns the last consecutive ones.
    fn take_spare(&mut self) -> Option<(GlobalId, Numbers)> {
        (self.earlier_statements, self.earlier_numbers) = (0, 0);
        let join = |mut run: Numbers, next| if run.extend(next) { run } else { next };
        Some((self.sequence, self.unused.drain(..).reduce(join)?))
    }

    fn next(&mut self) -> Option<i64> {
        let numbers = self.unused.front_mut()?;
        let one = Numbers {
            count: 1,
            ..*numbers
        };
        numbers.count -= 1;
        match one.after() {
            Some(next) if numbers.count > 0 => numbers.first = next,
            _ => drop(self.unused.pop_front()),
        }
        if !self.used.last_mut().is_some_and(|last| last.extend(one)) {
            self.used.push(one);
        }
        Some(one.first)
    }
}

impl SessionNumbers {
    /// Called before the first attempt at a statement.
    pub fn begin_statement(&mut self) {
        if self.series.is_some() {
            (self.taken.iter_mut()).for_each(StatementNumbers::pass_to_next_statement);
        } else {
            self.taken.clear();
        }
        self.repetitions = self.repetitions.saturating_sub(1);
        self.expected.clear();
        self.current_before.clear();
        self.last_before = self.last;
    }

    /// The running statement, which writes `table`, begins a series or continues it. Returns the spare
    /// numbers if the table is new to the series: they were drawn before the table's lock was taken.
    pub fn join_series(&mut self, table: Option<GlobalId>) -> Vec<(GlobalId, Numbers)> {
        let tables = self.series.get_or_insert_default();
        if table.is_some_and(|table| tables.insert(table)) {
            return self.take_spare();
        }
        vec![]
    }

    /// Returns the spare numbers of the series, if there is one.
    pub fn end_series(&mut self) -> Vec<(GlobalId, Numbers)> {
        self.repetitions = 0;
        if Bug::SpareNumbersKept.is_active() || self.series.take().is_none() {
            return vec![];
        }
        self.take_spare()
    }

    fn take_spare(&mut self) -> Vec<(GlobalId, Numbers)> {
        let taken = self.taken.iter_mut();
        let spare = Vec::from_iter(taken.filter_map(StatementNumbers::take_spare));
        for (sequence, numbers) in &spare {
            if let Some(drawn) = self.drawn.get_mut(sequence) {
                drawn.count = drawn.count.saturating_sub(numbers.count);
            }
        }
        spare
    }

    /// The next `count` statements of a series use the same number of values each, so the first one can
    /// draw for all.
    pub fn announce_repetitions(&mut self, count: u64) {
        self.repetitions = count;
    }

    pub fn has_repetitions(&self) -> bool {
        self.repetitions > 0
    }

    /// Whether numbers of any sequence are left from an earlier statement or attempt.
    pub fn has_unused(&self) -> bool {
        self.taken.iter().any(|taken| !taken.unused.is_empty())
    }

    /// Returns the values to which the session [returns](Self::return_to) if the speculation fails.
    pub fn begin_speculation(&mut self) -> LastNumbers {
        self.drawn.clear();
        LastNumbers {
            current: self.current.clone(),
            last: self.last,
        }
    }

    /// Takes back statements whose answers the client has not seen.
    pub fn return_to(&mut self, LastNumbers { current, last }: LastNumbers) {
        (self.current, self.last) = (current, last);
    }

    /// Forgets the numbers of a speculation that has had no effect, and returns the last consecutive ones.
    pub fn discard_drawn(&mut self) -> Vec<(GlobalId, Numbers)> {
        self.taken.clear();
        let drawn = std::mem::take(&mut self.drawn).into_iter();
        drawn.filter(|(_, numbers)| numbers.count > 0).collect()
    }

    pub fn expect(&mut self, counts: BTreeMap<GlobalId, u64>) {
        self.expected = counts;
    }

    /// The draws of a statement that needs a number of `sequence` now: that sequence first, and
    /// then the others of which it has fewer numbers than it expects to use.
    /// `spare_max` limits the numbers that a series draws ahead.
    pub fn draws(&self, sequence: GlobalId, spare_max: impl Fn(GlobalId) -> u64) -> Vec<Draw> {
        let draw = |id: GlobalId, least: u64| {
            let taken = self.taken.iter().find(|taken| taken.sequence == id);
            let unused = taken.iter().flat_map(|taken| &taken.unused);
            let unused: u64 = unused.map(|numbers| numbers.count).sum();
            let expected = self.expected.get(&id).copied().unwrap_or(0);
            let missing = expected.saturating_sub(unused).max(least);
            let repeated = missing.saturating_add(expected.saturating_mul(self.repetitions));
            let wanted = repeated.max(taken.map_or(0, StatementNumbers::wanted_ahead));
            let ahead = (wanted > missing).then(|| (wanted - missing).min(spare_max(id)));
            (missing > 0).then_some((id, missing + ahead.unwrap_or(0)))
        };
        let others = self.expected.keys().filter(|id| **id != sequence);
        let others = others.filter_map(|id| draw(*id, 0));
        draw(sequence, 1).into_iter().chain(others).collect()
    }

    /// Forgets what the statement has taken of a sequence that it has set itself.
    pub fn forget_taken(&mut self, sequence: GlobalId) {
        self.taken.retain(|taken| taken.sequence != sequence);
    }

    pub fn has_taken(&self) -> bool {
        !self.taken.is_empty()
    }

    /// Forgets the statement's numbers of each sequence that has given out others since.
    /// `last_drawn` tells the last number of a sequence.
    pub fn forget_overtaken(&mut self, last_drawn: impl Fn(GlobalId) -> Option<i64>) {
        self.taken.retain(|taken| {
            let own = taken.unused.back().or(taken.used.last());
            own.and_then(|own| own.after()?.checked_sub(own.increment))
                == last_drawn(taken.sequence)
        });
    }

    /// Called before another attempt.
    pub fn use_again(&mut self) {
        self.last = self.last_before;
        for (sequence, number) in self.current_before.drain(..) {
            match number {
                Some(number) => self.current.insert(sequence, number),
                None => self.current.remove(&sequence),
            };
        }
        for taken in &mut self.taken {
            for numbers in taken.used.drain(..).rev() {
                taken.unused.push_front(numbers);
            }
        }
    }

    /// Forgets unused numbers that were reserved before their sequence was set.
    pub fn forget_before(&mut self, set_at: impl Fn(GlobalId) -> Option<u64>) {
        for taken in &mut self.taken {
            let since = set_at(taken.sequence).unwrap_or(u64::MAX);
            taken.unused.retain(|numbers| numbers.set_at >= since);
        }
    }

    pub fn add(&mut self, sequence: GlobalId, numbers: Numbers) {
        if !(self.drawn.get_mut(&sequence)).is_some_and(|drawn| drawn.extend(numbers)) {
            self.drawn.insert(sequence, numbers);
        }
        let known = self.taken.iter_mut().find(|t| t.sequence == sequence);
        match known {
            Some(taken) => taken.unused.push_back(numbers),
            None => self.taken.push(StatementNumbers {
                sequence,
                unused: VecDeque::from([numbers]),
                used: vec![],
                earlier_statements: 0,
                earlier_numbers: 0,
            }),
        }
    }

    /// The next of the numbers that were taken.
    pub fn next(&mut self, sequence: GlobalId) -> Option<i64> {
        let taken = self.taken.iter_mut().find(|t| t.sequence == sequence)?;
        let number = taken.next()?;
        if let Some(expected) = self.expected.get_mut(&sequence) {
            *expected = expected.saturating_sub(1);
        }
        self.got(sequence, number);
        Some(number)
    }

    /// The session has got a number.
    pub fn got(&mut self, sequence: GlobalId, number: i64) {
        self.last = Some(sequence);
        self.set(sequence, number);
    }

    /// The running transaction has created the sequence.
    pub fn mark_uncommitted(&mut self, sequence: GlobalId) {
        self.uncommitted.insert(sequence);
    }

    pub fn committed(&mut self) {
        self.uncommitted.clear();
    }

    /// Forgets sequences that were rolled back: their ids will be used for other objects.
    pub fn forget_uncommitted(&mut self) {
        for id in std::mem::take(&mut self.uncommitted) {
            self.current.remove(&id);
            self.drawn.remove(&id);
            self.last.take_if(|last| *last == id);
        }
    }

    /// `setval` also sets the session's `currval`.
    pub fn set(&mut self, sequence: GlobalId, number: i64) {
        let before = self.current.insert(sequence, number);
        if self.current_before.iter().all(|(id, _)| *id != sequence) {
            self.current_before.push((sequence, before));
        }
    }

    /// The numbers of this attempt are valid if their sequences were not set after these log
    /// indexes.
    pub fn relied_on(&self) -> impl Iterator<Item = (GlobalId, u64)> {
        self.taken.iter().filter_map(|taken| {
            let set_at = taken.used.iter().map(|numbers| numbers.set_at).min()?;
            Some((taken.sequence, set_at))
        })
    }

    /// `currval`.
    ///
    /// # Errors
    /// 55000 if the session has not got a number of this sequence.
    pub fn current(&self, sequence: GlobalId, catalog: &Catalog) -> Result<i64, SqlError> {
        self.current.get(&sequence).copied().ok_or_else(|| {
            let item = catalog.item(sequence);
            let name = item.map_or_else(|| sequence.to_string(), |item| item.name.clone());
            let message =
                format!("currval of sequence \"{name}\" is not yet defined in this session");
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        })
    }

    /// The sequence that `lastval` is about.
    pub fn last_sequence(&self) -> Option<GlobalId> {
        self.last
    }

    /// `lastval`.
    ///
    /// # Errors
    /// 55000 if the session has not got a number, or if its sequence was dropped.
    pub fn last(&self, catalog: &Catalog) -> Result<i64, SqlError> {
        let last = self.last.filter(|id| catalog.item(*id).is_some());
        let number = last.and_then(|id| self.current.get(&id));
        number.copied().ok_or_else(|| {
            SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "lastval is not yet defined in this session",
            )
        })
    }

    /// DISCARD SEQUENCES.
    pub fn clear(&mut self) {
        *self = SessionNumbers::default();
    }

    /// Follows sequences whose ids have changed before they were committed.
    pub fn renumber(&mut self, ids: &BTreeMap<GlobalId, GlobalId>) {
        let now = |id: GlobalId| ids.get(&id).copied().unwrap_or(id);
        let current = std::mem::take(&mut self.current);
        self.current = current.into_iter().map(|(id, n)| (now(id), n)).collect();
        (self.last, self.last_before) = (self.last.map(now), self.last_before.map(now));
        self.current_before
            .iter_mut()
            .for_each(|(id, _)| *id = now(*id));
        let uncommitted = std::mem::take(&mut self.uncommitted);
        self.uncommitted = uncommitted.into_iter().map(now).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(first: i64, count: u64, set_at: u64) -> Numbers {
        Numbers {
            first,
            increment: 2,
            count,
            set_at,
        }
    }

    #[test]
    fn another_attempt_gets_the_same_numbers() {
        let id = GlobalId(5);
        let mut session = SessionNumbers::default();
        session.add(id, numbers(1, 2, 7));
        session.add(id, numbers(11, 2, 9));
        let mut attempt = || -> Vec<i64> {
            session.use_again();
            (0..3).map_while(|_| session.next(id)).collect()
        };
        assert_eq!(attempt(), [1, 3, 11]);
        assert_eq!(attempt(), [1, 3, 11]);
        let relied_on: Vec<_> = session.relied_on().collect();
        assert_eq!(relied_on, [(id, 7)]);
        session.use_again();
        session.forget_before(|_| Some(8));
        assert_eq!(session.next(id), Some(11));
        assert_eq!(
            session.last(&Catalog::default()).map_err(|e| e.sqlstate),
            Err(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE)
        );
    }
}
