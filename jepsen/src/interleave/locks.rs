//! The locks that a step may take, as docs/reference/locks.md lists them. They are an upper bound,
//! which is used only to decide whether a deadlock can be real.

/// The modes of the four locking clauses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowMode {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

impl RowMode {
    pub const ALL: [RowMode; 4] = [Self::KeyShare, Self::Share, Self::NoKeyUpdate, Self::Update];

    pub fn clause(self) -> &'static str {
        match self {
            Self::KeyShare => "for key share",
            Self::Share => "for share",
            Self::NoKeyUpdate => "for no key update",
            Self::Update => "for update",
        }
    }

    fn conflicts_with(self, other: RowMode) -> bool {
        match self {
            Self::KeyShare => other == Self::Update,
            Self::Share => matches!(other, Self::NoKeyUpdate | Self::Update),
            Self::NoKeyUpdate => other != Self::KeyShare,
            Self::Update => true,
        }
    }
}

/// The modes of table locks that the steps use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableMode {
    RowShare,
    RowExclusive,
    ShareUpdateExclusive,
    Share,
    ShareRowExclusive,
    Exclusive,
    AccessExclusive,
}

impl TableMode {
    /// The mode's name in LOCK TABLE.
    pub fn words(self) -> &'static str {
        match self {
            Self::RowShare => "row share",
            Self::RowExclusive => "row exclusive",
            Self::ShareUpdateExclusive => "share update exclusive",
            Self::Share => "share",
            Self::ShareRowExclusive => "share row exclusive",
            Self::Exclusive => "exclusive",
            Self::AccessExclusive => "access exclusive",
        }
    }

    fn conflicts_with(self, other: TableMode) -> bool {
        match self {
            Self::RowShare => matches!(other, Self::Exclusive | Self::AccessExclusive),
            Self::RowExclusive => !matches!(
                other,
                Self::RowShare | Self::RowExclusive | Self::ShareUpdateExclusive
            ),
            Self::ShareUpdateExclusive => !matches!(other, Self::RowShare | Self::RowExclusive),
            Self::Share => !matches!(other, Self::RowShare | Self::Share),
            Self::ShareRowExclusive => other != Self::RowShare,
            Self::Exclusive | Self::AccessExclusive => true,
        }
    }
}

/// Which rows of a table a step may lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rows {
    Key(u32),
    Any,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lock {
    Table(&'static str, TableMode),
    Row(&'static str, Rows, RowMode),
}

impl Lock {
    pub fn conflicts_with(self, other: Lock) -> bool {
        match (self, other) {
            (Lock::Table(table, mode), Lock::Table(other_table, other_mode)) => {
                table == other_table && mode.conflicts_with(other_mode)
            }
            (Lock::Row(table, rows, mode), Lock::Row(other_table, other_rows, other_mode)) => {
                let overlap = rows == other_rows || rows == Rows::Any || other_rows == Rows::Any;
                table == other_table && overlap && mode.conflicts_with(other_mode)
            }
            (Lock::Table(..), Lock::Row(..)) | (Lock::Row(..), Lock::Table(..)) => false,
        }
    }

    /// Whether a step can hold a part of this lock while it waits for the rest.
    pub fn is_divisible(self) -> bool {
        matches!(self, Lock::Row(_, Rows::Any, _))
    }
}
