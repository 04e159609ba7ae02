//! The state of a transaction: its snapshot, its own writes, and the conditions for its commit.
//!
//! What changes it is in `executor::transaction`.

mod attempt;

pub mod claims;
pub mod copied_keys;
pub mod failure;
pub mod history;
pub mod load;
pub mod notifications;
pub mod pending;
pub mod reads;
pub mod references;
pub mod round;
pub mod savepoint;
pub mod sequences;

use crate::adapter::read_point::ReadPoint;
use attempt::AttemptStart;

use claims::Claim;
use copied_keys::CopiedKeys;
use history::Steps;
use notifications::{Listening, Notifications};
use pending::Pending;
use plan::memory::Reservation;
use reads::{Read, ReadSet};
use references::References;
use repr::error::Result;
use repr::{Diff, GlobalId, Row, ShardId, SqlError, SqlState, Timestamp};
use savepoint::Savepoints;
use sequences::OwnSequences;
use state::command::{CatalogOp, Check, Write};
use state::{Shard, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use syntax::ast::{SnapshotId, Statement};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Block {
    /// Each statement is a transaction of its own.
    Auto,
    /// Several statements of one query string, or of one pipeline up to its Sync.
    Implicit,
    /// BEGIN ... COMMIT.
    Explicit,
}

/// Whether an autocommit statement has waited in a queue before this attempt, and for what.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Queued {
    #[default]
    No,
    /// It is this statement's turn: others that would change the same data wait.
    Alone,
    /// It is this statement's turn within a round. `shared`: earlier statements of the round have
    /// written, or later ones will read what this one writes.
    InRound { shared: bool },
}

/// State of a session's current transaction.
pub struct Transaction {
    pub block: Block,
    pub failed: bool,
    pub read_only: bool,
    /// Whether the current statement writes. Then its reads must be recorded even in autocommit
    /// mode.
    pub writing: bool,
    pub queued: Queued,
    /// Whether the last attempt failed because this node's state was too old.
    pub behind: bool,
    /// Set by the first statement that reads.
    pub read_point: Option<ReadPoint>,
    /// Whether that is no longer its first read point.
    pub has_moved: bool,
    /// Each statement gets a new read point, and what queries read is not checked at commit.
    pub read_committed: bool,
    /// It is a single statement that is run again if its commit is refused.
    pub is_retried: bool,
    /// The state at the read point with this transaction's own DDL and writes applied. If present,
    /// its statements read this state.
    pub scratch: Option<Arc<State>>,
    pub catalog_ops: Vec<CatalogOp>,

    /// What the block's statements have used of the catalog.
    pub history: Steps,
    /// Set while a statement runs again with the newest catalog: the operations that it had before.
    /// What it has read of tables is checked by S.
    pub replaying: Option<Vec<CatalogOp>>,
    /// The catalog version at which its changes were planned, if it is not that of the read point.
    pub planned_at: Option<u64>,
    /// Views and indexes created in this transaction. They can be read only after COMMIT, which
    /// starts their dataflows.
    pub unreadable: Arc<BTreeSet<GlobalId>>,
    /// Each savepoint has the writes before it. These are the later ones.
    pub writes: BTreeMap<ShardId, ShardWrites>,
    /// The size of all writes that are in memory.
    pub write_bytes: usize,
    pub savepoints: Savepoints,
    /// The memory that `writes` and `scratch` take.
    pub memory: Option<Reservation>,
    /// Set by its first load.
    pub loads: Option<load::LoadState>,
    /// The origin of the keys that a COPY FROM is writing, for error messages.
    pub copied: Option<CopiedKeys>,
    pub reads: ReadSet,
    /// Writes that the transaction has not locked yet.
    pub claims: Vec<Claim>,
    /// Set while an attempt runs that may be discarded.
    attempt: Option<AttemptStart>,
    pub sequences: OwnSequences,
    pub notifications: Notifications,
    /// LISTEN and UNLISTEN, in their order.
    pub listening: Vec<Listening>,
    /// Relations whose rows the running statement has computed: see
    /// [`planner::statement::is_session_relation`].
    pub given: BTreeMap<GlobalId, Arc<Vec<(Row, Diff)>>>,
    /// While the parts of a statement run: their changes, which none of them sees.
    pub pending: Option<Pending>,
    pub references: References,
    /// Its snapshots that others may use until it ends.
    pub exported: Vec<SnapshotId>,
    /// Start time of the block; `None` outside of a block.
    pub started: Option<repr::PgTimestamp>,
    /// Number of statements run so far.
    pub statements: u64,
}

/// Pending changes of one shard.
#[derive(Clone, Debug, Default)]
pub struct ShardWrites {
    pub truncate: bool,
    /// Updates that are in parts.
    pub loads: Vec<state::shard::Forest>,
    pub updates: Vec<(Row, Diff)>,
    /// So many of the last `updates` are not in the scratch state yet: see
    /// `executor::transaction::unapplied`.
    pub unapplied: usize,
}

impl ShardWrites {
    pub fn into_write(self, shard: ShardId) -> Write {
        assert!(self.loads.is_empty(), "loads are taken first");
        Write {
            shard,
            updates: consolidate(self.updates),
            truncate: self.truncate,
        }
    }
}

impl Transaction {
    pub fn new(block: Block, read_only: bool) -> Self {
        Transaction {
            block,
            failed: false,
            read_only,
            writing: false,

            queued: Queued::No,
            behind: false,
            read_point: None,
            scratch: None,
            read_committed: false,
            is_retried: false,
            has_moved: false,
            claims: vec![],
            attempt: None,
            catalog_ops: vec![],
            history: Steps::default(),
            replaying: None,
            planned_at: None,
            unreadable: Arc::default(),
            writes: BTreeMap::new(),
            write_bytes: 0,
            savepoints: Savepoints::default(),
            memory: None,

            loads: None,
            copied: None,
            reads: ReadSet::default(),
            sequences: OwnSequences::default(),
            notifications: Notifications::default(),
            listening: vec![],
            given: BTreeMap::new(),
            pending: None,
            references: References::default(),

            exported: vec![],
            started: None,
            statements: 0,
        }
    }

    pub fn ts(&self) -> Option<Timestamp> {
        self.read_point.as_ref().map(|p| p.ts)
    }

    /// The state that statements of this transaction read, and the timestamp to read it at.
    pub fn view<'a>(&'a self, point: &'a ReadPoint) -> (&'a Arc<State>, Timestamp) {
        match &self.scratch {
            Some(scratch) => (scratch, scratch.last_ts()),
            None => (&point.state, point.ts),
        }
    }

    /// Discards the writes to tables that this transaction has dropped, and the numbers of its
    /// sequences. S applies DDL before writes, and would not find these tables. It still checks
    /// that they existed and were unchanged.
    pub fn forget_dropped(&mut self) {
        if let Some(scratch) = &self.scratch {
            self.sequences.forget_dropped(scratch.catalog());
            self.writes
                .retain(|shard, _| scratch.shard(*shard).is_some());
        }
    }

    /// Refuses all statements in a failed transaction, except those that end it or undo a part.
    pub fn accepts(&self, statement: &Statement) -> Result<()> {
        if self.failed && !ends_transaction(statement) {
            Err(failed_transaction())
        } else {
            Ok(())
        }
    }

    /// Refuses a statement that writes in a read-only transaction.
    pub fn check_writable(&self, statement: &str) -> Result<()> {
        if self.read_only {
            Err(SqlError::new(
                SqlState::READ_ONLY_SQL_TRANSACTION,
                format!("cannot execute {statement} in a read-only transaction"),
            ))
        } else {
            Ok(())
        }
    }

    /// Refuses a statement that cannot run in a transaction block. In an implicit transaction it
    /// must be the first.
    pub fn check_alone(&self, statement: &str) -> Result<()> {
        let alone = match self.block {
            Block::Auto => true,
            // Allowed, because often only a Sync follows, which has not been read yet.
            Block::Implicit => self.statements == 1,
            Block::Explicit => false,
        };
        if alone {
            return Ok(());
        }
        let message = format!("{statement} cannot run inside a transaction block");
        Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message))
    }

    /// Between statements: whether there is no transaction, or it has failed for good.
    pub fn has_ended(&self) -> bool {
        self.block == Block::Auto || self.failed && !self.savepoints.are_open()
    }

    pub fn has_effects(&self) -> bool {
        !self.writes.is_empty() || self.savepoints.have_writes() || !self.catalog_ops.is_empty()
    }

    /// Whether it has written or may still write. Then its reads are checked at commit.
    pub fn may_write(&self) -> bool {
        !self.read_only || self.has_effects() || self.savepoints.can_write()
    }

    /// Whether what this transaction has written is read before the commit, so that it needs a
    /// scratch state.
    pub fn is_read_back(&self) -> bool {
        self.block != Block::Auto
            || self.queued == Queued::InRound { shared: true }
            || self.references.read_own_writes()
            || self.loads.is_some()
    }

    /// Whether any of the shards has data that only this transaction sees, because it has written
    /// to the shard or created it.
    pub fn has_own(&self, shards: &BTreeSet<ShardId>, point: &ReadPoint) -> bool {
        let written = |state: &State, id| state.shard(id).map(|shard| shard.last_write());
        shards.iter().any(|s| {
            let scratch = self.scratch.as_ref();
            self.writes.contains_key(s)
                || scratch.is_some_and(|own| written(own, *s) != written(&point.state, *s))
        })
    }

    /// Makes the commit depend on something that a statement has learned.
    pub fn read(&mut self, read: Read) {
        self.reads.record(read);
    }

    pub fn read_tables(&mut self, tables: impl IntoIterator<Item = ShardId>) {
        tables
            .into_iter()
            .for_each(|shard| self.read(Read::Table(shard)));
    }

    pub fn read_catalog_if(&mut self, has_read: bool) {
        if has_read {
            self.read(Read::Catalog);
        }
    }

    /// Makes the commit depend on the version of an object at the read point. Objects that this
    /// transaction has created need no such check.
    pub fn rely_on(&mut self, point: &ReadPoint, id: GlobalId) {
        // S compares the versions before it applies this transaction's own DDL.
        if let Some(found) = point.state.catalog().item(id) {
            self.read(Read::Definition {
                id: found.id,
                version: found.version,
            });
        }
    }

    /// Whether the commit checks the version of the whole catalog.
    pub fn depends_on_catalog(&self) -> bool {
        self.reads.has_catalog() && !self.read_committed || !self.catalog_ops.is_empty()
    }

    /// The catalog version that must be unchanged at commit.
    pub fn catalog_version(&self) -> u64 {
        let read_at = self.read_point.as_ref().map(|p| p.state.catalog().version);
        self.planned_at.or(read_at).unwrap_or_default()
    }

    /// The conditions for the commit. A transaction without a read point has none.
    pub fn checks(&self) -> Vec<Check> {
        let Some(point) = &self.read_point else {
            return vec![];
        };

        let existed = |shard: &ShardId| point.state.shard(*shard).is_some();
        let references = self.references.checks(existed);
        let catalog = self.depends_on_catalog().then(|| Check::CatalogUnchanged {
            version: self.catalog_version(),
        });
        let numbers = self.sequences.checks();
        self.reads
            .checks(point)
            .chain(references)
            .chain(catalog)
            .chain(numbers)
            .collect()
    }

    /// The committed table, unless this transaction has created it or changed its definition.
    pub fn committed_shard<'a>(&self, point: &'a ReadPoint, id: ShardId) -> Option<&'a Arc<Shard>> {
        let is_same = |shard: &&Arc<Shard>| {
            self.view(point)
                .0
                .shard(id)
                .is_some_and(|own| own.is_defined_like(shard))
        };
        point
            .state
            .shard(id)
            .filter(|shard| self.catalog_ops.is_empty() || is_same(shard))
    }

    pub fn take_writes(&mut self) -> Vec<Write> {
        std::mem::take(&mut self.writes)
            .into_iter()
            .map(|(shard, writes)| writes.into_write(shard))
            .filter(|w| w.truncate || !w.updates.is_empty())
            .collect()
    }
}

/// Adds up the multiplicities of equal rows, and drops rows whose sum is zero.
pub fn consolidate(mut updates: Vec<(Row, Diff)>) -> Vec<(Row, Diff)> {
    if updates.len() < 2 {
        updates.retain(|(_, d)| *d != 0);
        return updates;
    }
    sort_by_row(&mut updates);
    updates.dedup_by(|next, kept| {
        let same = next.0 == kept.0;
        if same {
            kept.1 += next.1;
        }
        same
    });
    updates.retain(|(_, d)| *d != 0);
    updates
}

/// Sorts updates by the bytes of their rows. This takes one pass if they are sorted already.
pub fn sort_by_row(updates: &mut [(Row, Diff)]) {
    if updates.is_sorted_by_key(|(row, _)| row.as_bytes()) {
        return;
    }
    // Most rows differ in their first bytes. Copies of those are compared without a cache miss.
    updates.sort_by_cached_key(|(row, _)| first_bytes(row));
    for run in updates.chunk_by_mut(|a, b| first_bytes(&a.0) == first_bytes(&b.0)) {
        run.sort_unstable_by(|a, b| a.0.as_bytes().cmp(b.0.as_bytes()));
    }
}

/// The first 16 bytes, filled up with zeros. If they differ, rows have the order of these numbers.
fn first_bytes(row: &Row) -> (u64, u64) {
    let bytes = row.as_bytes();
    let first = bytes.first_chunk().copied().unwrap_or_else(|| {
        let mut filled = [0; 16];
        filled[..bytes.len()].copy_from_slice(bytes);
        filled
    });
    let number = u128::from_be_bytes(first);
    ((number >> 64) as u64, number as u64)
}

/// Statements that begin, end or divide a transaction. They depend on nothing but the session.
pub fn controls_transaction(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Begin { .. }
            | Statement::Commit { .. }
            | Statement::Rollback { .. }
            | Statement::Savepoint { .. }
            | Statement::ReleaseSavepoint { .. }
            | Statement::RollbackTo { .. }
            | Statement::PrepareTransaction
    )
}

/// Statements that a failed transaction still accepts.
pub(crate) fn ends_transaction(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Commit { .. }
            | Statement::Rollback { .. }
            | Statement::RollbackTo { .. }
            | Statement::PrepareTransaction
    )
}

pub fn is_end_of_transaction(statements: &[syntax::parse::Parsed]) -> bool {
    statements.iter().all(|p| ends_transaction(&p.statement))
}

pub fn failed_transaction() -> SqlError {
    SqlError::new(
        SqlState::IN_FAILED_SQL_TRANSACTION,
        "current transaction is aborted, commands ignored until end of transaction block",
    )
}

/// Estimated overhead of a row in addition to its bytes.
pub const ROW_BYTES: usize = 16;

/// Stands between a deleted row and an inserted one in the changes of a statement: it changes
/// nothing.
pub fn gap() -> (Row, Diff) {
    (Row::empty(), 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::Datum;

    #[test]
    fn short_and_long_rows_are_sorted_by_their_bytes() {
        let text = |n: usize| format!("{}{}", "x".repeat(n % 23), n * 7919 % 100);
        let row = |n| Row::pack_slice(&[Datum::Int64(n as i64 % 3), Datum::String(&text(n))]);
        let mut updates: Vec<_> = (0..500).map(|n| (row(n), 1)).collect();
        sort_by_row(&mut updates);
        assert!(updates.is_sorted());
    }

    #[test]
    fn updates_that_cancel_are_not_written() {
        let row = |n| Row::pack_slice(&[Datum::Int32(n)]);
        let left = consolidate(vec![
            (row(1), 1),
            (row(2), 1),
            (row(1), -1),
            (row(3), 2),
            (row(2), 1),
        ]);
        assert_eq!(left, [(row(2), 2), (row(3), 2)]);
    }
}
