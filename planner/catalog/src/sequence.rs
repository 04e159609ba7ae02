//! Sequences: their definitions, and how their numbers follow each other.
//!
//! A definition is an item of the catalog. The value that it has reached is not, because it changes
//! with the rows: see `state::State::sequence`.

use super::{Catalog, Column, Item, ItemKind};
use repr::{GlobalId, SqlType};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, LazyLock};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sequence {
    /// smallint, integer or bigint.
    pub ty: SqlType,
    pub start: i64,
    /// Never 0. A descending sequence has a negative one.
    pub increment: i64,
    pub min: i64,
    pub max: i64,
    /// How many numbers a node reserves at a time, at least.
    pub cache: i64,
    /// Whether the sequence wraps around at its limit.
    pub cycle: bool,
    /// The column with which it is dropped.
    pub owner: Option<SequenceOwner>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SequenceOwner {
    pub table: GlobalId,
    pub column: usize,
    /// The column is an identity column, and this sequence is part of it.
    pub identity: Option<Identity>,
}

/// Whether an INSERT may give an identity column a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Identity {
    /// Only with OVERRIDING SYSTEM VALUE.
    Always,
    ByDefault,
}

/// How far a sequence has come, as PostgreSQL shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SequencePosition {
    pub last_value: i64,
    /// Whether `last_value` was given out. Otherwise it is the next number.
    pub is_called: bool,
}

impl Sequence {
    /// The position of a new sequence, and after RESTART.
    pub fn beginning(&self) -> SequencePosition {
        SequencePosition {
            last_value: self.start,
            is_called: false,
        }
    }

    /// The next number; `None` if the sequence has ended.
    pub fn next(&self, position: SequencePosition) -> Option<i64> {
        let SequencePosition {
            last_value,
            is_called,
        } = position;
        if !is_called {
            return Some(last_value);
        }
        let next = last_value.checked_add(self.increment);
        let next = next.filter(|next| (self.min..=self.max).contains(next));
        let over = || {
            if self.increment > 0 {
                self.min
            } else {
                self.max
            }
        };
        next.or_else(|| self.cycle.then(over))
    }

    /// Whether the sequence has given out more numbers at `a` than at `b`, if it has not started
    /// over.
    pub fn is_beyond(&self, a: SequencePosition, b: SequencePosition) -> bool {
        if self.increment > 0 {
            (a.last_value, a.is_called) > (b.last_value, b.is_called)
        } else {
            (b.last_value, a.is_called) > (a.last_value, b.is_called)
        }
    }

    /// How many numbers there are from `first` on before the sequence ends or starts over, at most
    /// `wanted`.
    pub fn count_from(&self, first: i64, wanted: u64) -> u64 {
        let room = if self.increment > 0 {
            i128::from(self.max) - i128::from(first)
        } else {
            i128::from(first) - i128::from(self.min)
        };
        // The first number counts even if it lies outside: it is what the sequence was set to.
        let more = room.max(0) / i128::from(self.increment).abs().max(1);
        u64::try_from(more + 1).unwrap_or(u64::MAX).min(wanted)
    }

    /// Whether numbers can be made with this definition.
    pub fn is_sound(&self) -> bool {
        self.increment != 0
            && self.min < self.max
            && (self.min..=self.max).contains(&self.start)
            && self.cache > 0
    }

    /// The columns that a sequence has as a relation.
    pub fn columns() -> &'static [Column] {
        static COLUMNS: LazyLock<Vec<Column>> = LazyLock::new(|| {
            let column = |name: &str, ty| Column {
                name: name.to_owned(),
                ty,
                nullable: false,
            };
            vec![
                column("last_value", SqlType::Int64),
                column("log_cnt", SqlType::Int64),
                column("is_called", SqlType::Bool),
            ]
        });
        &COLUMNS
    }
}

impl Item {
    pub fn sequence(&self) -> Option<&Sequence> {
        match &self.kind {
            ItemKind::Sequence(sequence) => Some(sequence),
            ItemKind::Table(_)
            | ItemKind::View(_)
            | ItemKind::MaterializedView(_)
            | ItemKind::Index(_)
            | ItemKind::Source(_)
            | ItemKind::Sink(_) => None,
        }
    }
}

impl Catalog {
    /// The sequences that belong to columns of a table, in id order.
    pub fn sequences_of(
        &self,
        table: GlobalId,
    ) -> impl Iterator<Item = (&Arc<Item>, &Sequence, SequenceOwner)> {
        self.items.values().filter_map(move |item| {
            let sequence = item.sequence()?;
            let owner = sequence.owner.filter(|owner| owner.table == table)?;
            Some((item, sequence, owner))
        })
    }
}
