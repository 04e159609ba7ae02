//! The database's side, as this crate sees it.

use std::collections::BTreeSet;

use host::BoxFuture;
use repr::{Diff, GlobalId, Row};

use crate::{Failure, Gathering};

/// A table that a source writes.
pub type TableId = GlobalId;

/// The changes to one table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableChanges {
    pub table: TableId,
    /// First the table is emptied. Rows staged for it earlier are dropped.
    pub truncate: bool,
    /// Rows with their multiplicity, which is 1 or -1 if the table has a key. A
    /// removed row is exactly one that the table has.
    pub rows: Vec<(Row, Diff)>,
}

/// How far a source has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// The last committed position, in a form that only its connector knows; `None`: nothing was
    /// copied yet.
    pub position: Option<String>,
    /// The tables that have the rows of that position.
    pub copied: BTreeSet<TableId>,
    /// The tables that were given up. Tables in neither set have to be copied.
    pub failed: BTreeSet<TableId>,
}

/// Where changes go. Implemented by the database, and by a model in tests.
///
/// A source writes its tables alone. Its runner calls `claim` once, then the other methods, one at
/// a time; only calls of `stage` may overlap.
pub trait Target: Send + Sync {
    /// Takes over the source: from now on, all calls of earlier claims fail with
    /// [`TargetError::Deposed`]. Drops what they have staged.
    fn claim(&self) -> BoxFuture<'_, Result<Claim, TargetError>>;

    /// Succeeds only if nobody else had taken over the source before this call.
    fn verify_claim(&self) -> BoxFuture<'_, Result<(), TargetError>>;

    /// The rows with these primary keys, in the same order, after this source's last commit and the
    /// pieces since. Each key has the columns of the primary key in their order and is canonical
    /// ([`repr::Datum::key_canonical`]). If the rows are large, the answer is only for the first keys,
    /// at least one.
    fn lookup<'a>(
        &'a self,
        table: TableId,
        keys: &'a [Row],
    ) -> BoxFuture<'a, Result<Vec<Option<Row>>, TargetError>>;

    /// How often a table without a key has each of these rows, at the same point as a lookup.
    fn count_rows<'a>(
        &'a self,
        table: TableId,
        rows: &'a [Row],
    ) -> BoxFuture<'a, Result<Vec<Diff>, TargetError>>;

    /// Like [`Target::stage`], but lookups see the changes. This is how a large transaction arrives.
    fn stage_piece(&self, changes: Vec<TableChanges>) -> BoxFuture<'_, Result<(), TargetError>>;

    /// Hands over changes ahead of the next commit, which includes them, before its own. Until then
    /// nobody sees them. This is how a first copy arrives, which is too large for one call.
    fn stage(&self, changes: Vec<TableChanges>) -> BoxFuture<'_, Result<(), TargetError>>;

    /// Drops what was staged. No later commit includes it.
    fn unstage(&self) -> BoxFuture<'_, ()>;

    /// Commits changes and the new position in one transaction. From now on the tables `copied`
    /// count as copied. After an error nothing of it was, nor will be, committed. Only
    /// [`TargetError::Deposed`] may leave the outcome open: the next claim learns it.
    fn commit(
        &self,
        changes: Vec<TableChanges>,
        position: String,
        copied: Vec<TableId>,
    ) -> BoxFuture<'_, Result<(), TargetError>>;

    /// How the next commit should gather its changes, if at all. May be called at any time.
    fn gathering(&self) -> Option<Gathering> {
        None
    }

    /// Notes that the copied tables have caught up. Only for a source that copies in several commits.
    fn caught_up(&self) -> BoxFuture<'_, Result<(), TargetError>> {
        Box::pin(async { Ok(()) })
    }

    /// Notes that these tables do not follow the position any more. They keep their rows.
    ///
    /// For a [migration](crate::FailureKind::Migration), the database first tries to change the
    /// tables' definitions. If it does, it starts another runner, and this one is deposed.
    fn give_up<'a>(
        &'a self,
        tables: &'a [TableId],
        why: &'a Failure,
    ) -> BoxFuture<'a, Result<(), TargetError>>;
}

impl dyn Target + '_ {
    /// Repeats [`Target::lookup`] until all keys are answered.
    pub async fn lookup_all(
        &self,
        table: TableId,
        keys: &[Row],
    ) -> Result<Vec<Option<Row>>, TargetError> {
        let mut rows = vec![];
        while rows.len() < keys.len() {
            let more = self.lookup(table, &keys[rows.len()..]).await?;
            rows.extend(more);
        }
        Ok(rows)
    }
}

/// Why the database did not do what the runner asked for.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    /// Another runner has taken over the source, or this one has lost track of its commits.
    #[error("another runner has taken over the source")]
    Deposed,
    /// A retry may succeed: there is no majority, for example.
    #[error("cannot write to the tables of the source")]
    Unavailable(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A retry succeeds once there is space again.
    #[error("there is no room for the rows of the source")]
    Full(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A retry will never succeed, for example because a row is too large.
    #[error("the tables of the source do not take the changes")]
    Refused(#[source] Box<dyn std::error::Error + Send + Sync>),
}
