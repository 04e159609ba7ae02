//! The modes of locks on rows and advisory keys.

use serde::{Deserialize, Serialize};

/// The kinds of row locks, the weakest first. An advisory lock is shared (`Share`) or exclusive
/// (`Update`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum LockMode {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

impl LockMode {
    pub const ALL: [LockMode; 4] = [
        LockMode::KeyShare,
        LockMode::Share,
        LockMode::NoKeyUpdate,
        LockMode::Update,
    ];

    /// The set with only this mode.
    pub fn bit(self) -> u8 {
        match self {
            LockMode::KeyShare => 1,
            LockMode::Share => 2,
            LockMode::NoKeyUpdate => 4,
            LockMode::Update => 8,
        }
    }

    /// The modes that another session must not hold at the same time, as a set.
    pub fn excludes(self) -> u8 {
        let [_, share, no_key_update, update] = LockMode::ALL.map(LockMode::bit);
        match self {
            LockMode::KeyShare => update,
            LockMode::Share => no_key_update | update,
            LockMode::NoKeyUpdate => share | no_key_update | update,
            LockMode::Update => u8::MAX,
        }
    }
}
