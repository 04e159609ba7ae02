//! The term of each applied entry, remembered for longer than the entry itself: shows whether two
//! logs share their history.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::codec::{Reader, Writer};
use crate::wal::LogPos;

/// Terms remembered. Each election begins a new one.
const TERMS_MAX: usize = 4096;

/// The first entry of each term, in the order of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Terms {
    begins: Vec<LogPos>,
}

impl Terms {
    /// Notes the next applied entry.
    pub fn applied(&mut self, pos: LogPos) {
        if self.begins.last().is_some_and(|last| last.term == pos.term) {
            return;
        }
        if self.begins.len() == TERMS_MAX {
            self.begins.drain(..TERMS_MAX / 2);
        }
        self.begins.push(pos);
        assert!(
            self.begins.len() <= TERMS_MAX,
            "no more terms are kept than can be read back"
        );
    }

    /// The term of an applied entry; `None` if it is no longer remembered.
    pub fn at(&self, index: u64) -> Option<u64> {
        let later = self.begins.partition_point(|begin| begin.index <= index);
        Some(self.begins[later.checked_sub(1)?].term)
    }

    pub fn is_empty(&self) -> bool {
        self.begins.is_empty()
    }

    pub fn write(&self, w: &mut Writer) {
        w.count(self.begins.len());
        for begin in &self.begins {
            w.u64(begin.term);
            w.u64(begin.index);
        }
    }

    pub fn read(r: &mut Reader) -> Option<Terms> {
        let count = r.count(TERMS_MAX)?;
        let begin = |_| {
            Some(LogPos {
                term: r.u64()?,
                index: r.u64()?,
            })
        };
        let begins: Option<Vec<LogPos>> = (0..count).map(begin).collect();
        Some(Terms { begins: begins? })
    }
}

/// The terms of a running group.
#[derive(Debug, Default)]
pub(crate) struct Shared(Mutex<Terms>);

impl Shared {
    pub fn lock(&self) -> MutexGuard<'_, Terms> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// See [`Terms::at`].
    pub fn at(&self, index: u64) -> Option<u64> {
        self.lock().at(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pos(term: u64, index: u64) -> LogPos {
        LogPos { term, index }
    }

    #[test]
    fn the_term_of_each_entry_is_known_since_the_first_one() {
        let mut terms = Terms::default();
        assert_eq!(terms.at(9), None);
        for (term, index) in [(2, 10), (2, 11), (2, 12), (5, 13), (7, 14), (7, 15)] {
            terms.applied(pos(term, index));
        }
        let at: Vec<Option<u64>> = (9..=15).map(|index| terms.at(index)).collect();
        let (two, seven) = (Some(2), Some(7));
        assert_eq!(at, [None, two, two, two, Some(5), seven, seven]);
        let mut w = Writer::default();
        terms.write(&mut w);
        let mut r = Reader::new(&w.out.into());
        assert_eq!(Terms::read(&mut r), Some(terms));
    }

    #[test]
    fn the_oldest_terms_are_forgotten() {
        let mut terms = Terms::default();
        let many = 3 * TERMS_MAX as u64;
        for term in 1..=many {
            terms.applied(pos(term, 10 * term));
        }
        assert!(terms.begins.len() <= TERMS_MAX);
        assert_eq!(terms.at(10), None);
        assert_eq!(terms.at(10 * many - 1), Some(many - 1));
        assert_eq!(terms.at(10 * many), Some(many));
    }
}
