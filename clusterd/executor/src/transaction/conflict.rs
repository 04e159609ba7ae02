//! The error (40001) for a block that has conflicted over a table.

use crate::transaction::refresh::RefreshError;
use catalog::predicate::{Predicate, RowSelection};
use node::env::locks;
use repr::{ShardId, SqlError};
use session::Attempt;
use session::transaction::failure::Failure;
use state::State;
use state::command::Check;

const WAYS_OUT: &str = "Run the transaction again. To wait instead, lock the rows first with SELECT ... FOR UPDATE, or SET clusterd.isolation = 'read committed'.";

#[derive(Clone, Copy)]
enum ConflictKind {
    Row,
    Predicate,
    Table,
    ForeignKey,
    Write,
}

impl ConflictKind {
    fn of(check: &Check) -> Option<(ShardId, ConflictKind)> {
        Some(match check {
            Check::KeyUnchanged { shard, .. }
            | Check::KeyExists { shard, .. }
            | Check::KeyKept { shard, .. } => (*shard, ConflictKind::Row),
            Check::ColumnsUnchanged { shard, rows, .. } => match rows {
                RowSelection::Key { .. } => (*shard, ConflictKind::Row),
                RowSelection::Matching(of) if *of == [Predicate::default()] => {
                    (*shard, ConflictKind::Table)
                }
                RowSelection::Matching(_) => (*shard, ConflictKind::Predicate),
            },
            Check::RowsUnchanged { shard, .. } => (*shard, ConflictKind::Predicate),
            Check::ShardUnchanged { shard, .. } => (*shard, ConflictKind::Table),
            Check::KeyReferenced { shard, .. } | Check::KeyRemoved { shard, .. } => {
                (*shard, ConflictKind::ForeignKey)
            }
            Check::CatalogUnchanged { .. }
            | Check::SequenceUnchanged { .. }
            | Check::LocksHeld { .. }
            | Check::RightsUnchanged { .. }
            | Check::SchemaNamed { .. }
            | Check::Proven(_)
            | Check::Loaded(_)
            | Check::Locks(_) => return None,
        })
    }

    /// The conflict's label in metrics, and what the other transaction has done.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            ConflictKind::Row => (
                "row",
                "changed a row that this one has looked up by its key",
            ),
            ConflictKind::Predicate => (
                "predicate",
                "changed rows that match a condition of this one's queries",
            ),
            ConflictKind::Table => (
                "table",
                "changed the table, which this one has read as a whole",
            ),
            ConflictKind::ForeignKey => (
                "foreign key",
                "removed or referred to a key that this one refers to or removes",
            ),
            ConflictKind::Write => ("write", "changed or locked a row that this one changes"),
        }
    }
}

/// For a commit that was rejected because of this table.
pub fn at_commit(attempt: &Attempt<'_>, shard: ShardId) -> SqlError {
    let latest = attempt.adapter.env().storage().view();
    let mut checks = attempt.txn.checks();
    checks.retain(|check| ConflictKind::of(check).is_some_and(|(of, _)| of == shard));
    // This node may not have applied the other transaction yet.
    let failed = checks.iter().find(|check| latest.check(check).is_err());
    let kind = failed.or(checks.last()).and_then(ConflictKind::of);
    error(
        attempt,
        shard,
        kind.map_or(ConflictKind::Write, |(_, kind)| kind),
    )
}

/// For a statement that cannot work on the newest version of rows of this table.
pub fn at_statement(attempt: &Attempt<'_>, shard: ShardId, why: RefreshError) -> SqlError {
    let read = match why {
        RefreshError::Read(check) => ConflictKind::of(&check),
        RefreshError::Catalog => return Failure::CatalogMoved.into_error(),
        RefreshError::Storage(error) => return error,
        RefreshError::Other => None,
    };
    let (shard, kind) = read.unwrap_or((shard, ConflictKind::Write));
    error(attempt, shard, kind)
}

fn error(attempt: &Attempt<'_>, shard: ShardId, kind: ConflictKind) -> SqlError {
    let (env, (label, what)) = (attempt.adapter.env(), kind.words());
    let state = env.storage().view();
    locks::metrics(env).count_conflict(&state, shard, label);
    let table = table_name(&state, shard);
    let error = SqlError::conflict()
        .with_detail(format!(
            "Conflict on table \"{table}\" ({label}): another transaction has {what}."
        ))
        .with_cause(repr::error::Cause::Conflict(shard));
    if attempt.txn.status().is_read_committed() {
        error
    } else {
        error.with_hint(WAYS_OUT)
    }
}

pub(crate) fn table_name(state: &State, shard: ShardId) -> &str {
    let catalog = state.catalog();
    let item = catalog
        .items
        .owner_of(shard)
        .and_then(|id| catalog.item(id));
    item.map_or("", |item| &item.name)
}
