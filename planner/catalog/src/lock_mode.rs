//! The modes of locks: [`LockMode`] in the lock manager, and [`RowLockMode`] in locking clauses and
//! in the log.

use serde::{Deserialize, Serialize};

/// PostgreSQL's eight modes of table locks, and two for single statements. Locks on other objects
/// use some of the same modes: see [`RowLockMode::lock_mode`].
///
/// Modes are sent and stored by position. Nodes below feature level 3 know the first four.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LockMode {
    RowExclusive,
    Share,
    /// `Exclusive` for a row that a single statement changes. Single statements do not exclude each
    /// other: after a conflict they run again, and then share a commit.
    StatementUpdate,
    Exclusive,
    AccessShare,
    RowShare,
    ShareUpdateExclusive,
    ShareRowExclusive,
    AccessExclusive,
    /// `AccessExclusive` for a key that a single statement removes.
    StatementDelete,
}

/// A set of [`LockMode`]s.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LockModes(u16);

impl LockMode {
    pub const ALL: [LockMode; 10] = [
        LockMode::RowExclusive,
        LockMode::Share,
        LockMode::StatementUpdate,
        LockMode::Exclusive,
        LockMode::AccessShare,
        LockMode::RowShare,
        LockMode::ShareUpdateExclusive,
        LockMode::ShareRowExclusive,
        LockMode::AccessExclusive,
        LockMode::StatementDelete,
    ];

    /// The modes that no other session may hold at the same time.
    pub fn conflicts(self) -> LockModes {
        const fn set(modes: &[LockMode]) -> u16 {
            match modes {
                [] => 0,
                [first, rest @ ..] => 1 << *first as u16 | set(rest),
            }
        }
        use LockMode::*;
        const STATEMENTS: u16 = set(&[StatementUpdate, StatementDelete]);
        const ACCESS_SHARE: u16 = set(&[AccessExclusive, StatementDelete]);
        const ROW_SHARE: u16 = ACCESS_SHARE | set(&[Exclusive, StatementUpdate]);
        const ROW_EXCLUSIVE: u16 = ROW_SHARE | set(&[Share, ShareRowExclusive]);
        const SHARE: u16 =
            ROW_SHARE | set(&[RowExclusive, ShareUpdateExclusive, ShareRowExclusive]);
        const EXCLUSIVE: u16 = SHARE | set(&[Share, RowShare]);
        const ALL: u16 = set(&LockMode::ALL);
        LockModes(match self {
            AccessShare => ACCESS_SHARE,
            RowShare => ROW_SHARE,
            RowExclusive => ROW_EXCLUSIVE,
            ShareUpdateExclusive => ROW_EXCLUSIVE | 1 << ShareUpdateExclusive as u16,
            Share => SHARE,
            ShareRowExclusive => SHARE | ROW_EXCLUSIVE,
            Exclusive => EXCLUSIVE,
            AccessExclusive => ALL,
            StatementUpdate => EXCLUSIVE & !STATEMENTS,
            StatementDelete => ALL & !STATEMENTS,
        })
    }

    pub fn conflicts_with(self, other: LockMode) -> bool {
        self.conflicts().contains(other)
    }

    /// Whether this mode excludes every mode that `other` excludes.
    pub fn covers(self, other: LockMode) -> bool {
        other.conflicts().0 & !self.conflicts().0 == 0
    }

    /// Whether a table lock in this mode makes the table's writers wait.
    pub fn excludes_writers(self) -> bool {
        self.conflicts_with(LockMode::RowExclusive)
    }

    /// The name in `pg_locks`.
    pub fn name(self) -> &'static str {
        match self {
            LockMode::AccessShare => "AccessShareLock",
            LockMode::RowShare => "RowShareLock",
            LockMode::RowExclusive => "RowExclusiveLock",
            LockMode::ShareUpdateExclusive => "ShareUpdateExclusiveLock",
            LockMode::Share => "ShareLock",
            LockMode::ShareRowExclusive => "ShareRowExclusiveLock",
            LockMode::Exclusive | LockMode::StatementUpdate => "ExclusiveLock",
            LockMode::AccessExclusive | LockMode::StatementDelete => "AccessExclusiveLock",
        }
    }
}

impl LockModes {
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn contains(self, mode: LockMode) -> bool {
        self.0 & 1 << mode as u16 != 0
    }

    pub fn insert(&mut self, mode: LockMode) {
        self.0 |= 1 << mode as u16;
    }

    pub fn remove(&mut self, mode: LockMode) {
        self.0 &= !(1 << mode as u16);
    }

    #[must_use]
    pub fn union(self, other: LockModes) -> LockModes {
        LockModes(self.0 | other.0)
    }

    /// Whether a request in this mode has to wait for a holder of these modes.
    pub fn blocks(self, mode: LockMode) -> bool {
        self.0 & mode.conflicts().0 != 0
    }

    pub fn iter(self) -> impl Iterator<Item = LockMode> {
        LockMode::ALL
            .into_iter()
            .filter(move |mode| self.contains(*mode))
    }
}

/// The kinds of row locks, the weakest first. An advisory lock is shared (`Share`) or exclusive
/// (`Update`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum RowLockMode {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

impl RowLockMode {
    pub const ALL: [RowLockMode; 4] = [
        RowLockMode::KeyShare,
        RowLockMode::Share,
        RowLockMode::NoKeyUpdate,
        RowLockMode::Update,
    ];

    /// The mode with the same conflicts in the lock manager.
    pub fn lock_mode(self) -> LockMode {
        match self {
            RowLockMode::KeyShare => LockMode::AccessShare,
            RowLockMode::Share => LockMode::Share,
            RowLockMode::NoKeyUpdate => LockMode::Exclusive,
            RowLockMode::Update => LockMode::AccessExclusive,
        }
    }

    /// The set with only this mode.
    pub fn bit(self) -> u8 {
        match self {
            RowLockMode::KeyShare => 1,
            RowLockMode::Share => 2,
            RowLockMode::NoKeyUpdate => 4,
            RowLockMode::Update => 8,
        }
    }

    /// The modes that another session must not hold at the same time, as a set.
    pub fn excludes(self) -> u8 {
        let [_, share, no_key_update, update] = RowLockMode::ALL.map(RowLockMode::bit);
        match self {
            RowLockMode::KeyShare => update,
            RowLockMode::Share => no_key_update | update,
            RowLockMode::NoKeyUpdate => share | no_key_update | update,
            RowLockMode::Update => u8::MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::LockMode::*;
    use super::*;

    #[test]
    fn table_modes_conflict_as_in_postgresql() {
        let modes = [
            AccessShare,
            RowShare,
            RowExclusive,
            ShareUpdateExclusive,
            Share,
            ShareRowExclusive,
            Exclusive,
            AccessExclusive,
        ];
        let row = |held: LockMode| -> String {
            let mark = |asked: &LockMode| {
                if held.conflicts_with(*asked) {
                    'X'
                } else {
                    '.'
                }
            };
            modes.iter().map(mark).collect()
        };
        let expected = [
            ".......X", "......XX", "....XXXX", "...XXXXX", "..XX.XXX", "..XXXXXX", ".XXXXXXX",
            "XXXXXXXX",
        ];
        assert_eq!(modes.map(row), expected);
    }

    #[test]
    fn conflicts_are_symmetric_and_those_of_row_modes_are_kept() {
        for (a, b) in LockMode::ALL
            .iter()
            .flat_map(|a| LockMode::ALL.map(|b| (*a, b)))
        {
            assert_eq!(a.conflicts_with(b), b.conflicts_with(a), "{a:?} {b:?}");
        }
        for (a, b) in RowLockMode::ALL
            .iter()
            .flat_map(|a| RowLockMode::ALL.map(|b| (*a, b)))
        {
            assert_eq!(
                a.lock_mode().conflicts_with(b.lock_mode()),
                a.excludes() & b.bit() != 0,
                "{a:?} {b:?}"
            );
        }
    }
}
