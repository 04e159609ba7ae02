//! The kinds of recursion, and their limits.

use super::{Id, Mir};
use repr::{SqlError, SqlState};
use serde::{Deserialize, Serialize};

/// How a [`Mir::Recursive`] combines its base and its step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RecursionKind {
    /// The rows of the base, then what the step makes of them, then what it makes of those, until
    /// it makes none. The step reads the rows found last. It runs also if the base has no rows.
    UnionAll,
    /// The same, but a row that equals one found before is left out.
    Union,
    /// Starts without rows. Each *round* replaces all rows by the base plus what the step makes of
    /// them, until a round changes nothing. An error in any round is an error of the result.
    Fixpoint(RecursionLimit),
}

impl Mir {
    /// Whether the plan is known to have no rows if the binding `id` has none.
    pub fn is_empty_without(&self, id: u64) -> bool {
        is_empty(self, &[id])
    }
}

/// `empty`: the bindings in scope that have no rows.
fn is_empty(mir: &Mir, empty: &[u64]) -> bool {
    match mir {
        Mir::Constant { rows, .. } => rows.as_ref().is_ok_and(Vec::is_empty),
        Mir::Get { id, .. } => matches!(id, Id::Local(id) if empty.contains(id)),
        Mir::Let { id, value, body } => {
            let mut inside = empty.to_vec();
            inside.retain(|other| other != id);
            if is_empty(value, empty) {
                inside.push(*id);
            }
            is_empty(body, &inside)
        }
        Mir::Project { input, .. }
        | Mir::Map { input, .. }
        | Mir::FlatMap { input, .. }
        | Mir::Filter { input, .. }
        | Mir::Reduce { input, .. }
        | Mir::TopK { input, .. }
        | Mir::Negate { input }
        | Mir::Threshold { input }
        | Mir::ArrangeBy { input, .. }
        | Mir::Barrier { input }
        | Mir::Window { input, .. } => is_empty(input, empty),
        Mir::Join { inputs, .. } => inputs.iter().any(|input| is_empty(input, empty)),
        Mir::Union { inputs } => inputs.iter().all(|input| is_empty(input, empty)),
        Mir::Recursive { id, base, step, .. } => {
            let mut inside = empty.to_vec();
            inside.push(*id);
            is_empty(base, empty) && is_empty(step, &inside)
        }
    }
}

/// When a fixpoint is given up. Stored in plans: append only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RecursionLimit {
    /// For a recursion that is known to end.
    Unlimited,
    /// The rows after this number of rounds are the result.
    ReturnAt(u64),
    /// Fails if the round with this number still changes something.
    ErrorAt(u64),
    /// The user has set none. As `ErrorAt(rounds)`. In a dataflow it is also an error if the
    /// changes of all rounds are larger than `bytes` plus `input_factor` times the inputs.
    Implicit {
        rounds: u64,
        bytes: u64,
        input_factor: u64,
    },
}

impl RecursionLimit {
    /// The default. A round that keeps groups reads their changes in all earlier rounds, so a
    /// recursion without end takes quadratic time to get here.
    pub const DEFAULT: RecursionLimit = RecursionLimit::implicit(10_000);
    /// The default for a step that is linear in the rows that it reads.
    pub const DEFAULT_LINEAR: RecursionLimit = RecursionLimit::implicit(100_000);

    /// Some hundred thousand small rows, whose state a small node can hold; and room for all
    /// ancestors of all members of a large hierarchy.
    const fn implicit(rounds: u64) -> RecursionLimit {
        RecursionLimit::Implicit {
            rounds,
            bytes: 32 << 20,
            input_factor: 32,
        }
    }

    /// The most rounds that run.
    pub fn rounds(self) -> u64 {
        match self {
            RecursionLimit::Unlimited => u64::MAX,
            RecursionLimit::ReturnAt(rounds)
            | RecursionLimit::ErrorAt(rounds)
            | RecursionLimit::Implicit { rounds, .. } => rounds,
        }
    }

    /// The error if the last of them changes something.
    pub fn too_many_rounds(self) -> Option<SqlError> {
        match self {
            RecursionLimit::Unlimited | RecursionLimit::ReturnAt(_) => None,
            RecursionLimit::ErrorAt(rounds) | RecursionLimit::Implicit { rounds, .. } => {
                let message = format!("recursive query exceeded the recursion limit {rounds}");
                Some(endless(message))
            }
        }
    }

    /// The error of a recursion whose changes are too large.
    pub fn too_large() -> SqlError {
        endless("recursive query exceeded the limit of its size".to_owned())
    }
}

fn endless(message: String) -> SqlError {
    SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message).with_hint(
        "Look for a cycle in the data. UNION, a CYCLE clause or a condition on the depth ends a \
         recursion; WITH MUTUALLY RECURSIVE (ERROR AT RECURSION LIMIT n) sets another limit.",
    )
}

/// As in EXPLAIN: empty, or with a blank in front.
impl std::fmt::Display for RecursionKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            RecursionKind::UnionAll => Ok(()),
            RecursionKind::Union => f.write_str(" distinct"),
            RecursionKind::Fixpoint(RecursionLimit::Unlimited) => f.write_str(" fixpoint"),
            RecursionKind::Fixpoint(RecursionLimit::ReturnAt(rounds)) => {
                write!(f, " fixpoint return_at={rounds}")
            }
            RecursionKind::Fixpoint(
                RecursionLimit::ErrorAt(rounds) | RecursionLimit::Implicit { rounds, .. },
            ) => write!(f, " fixpoint error_at={rounds}"),
        }
    }
}
