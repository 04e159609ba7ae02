//! The reads that a locking query records.
//!
//! A locking clause makes a query no less safe: it records what the same query records without the
//! clause. There is one exception, the *queue read*, which asks for some matching rows rather than
//! for all of them. Of its locked input it records only the rows that it returns. Otherwise the
//! workers of a job queue would always conflict with each other and with producers.
//!
//! A query with SKIP LOCKED is a queue read. One with FOR [NO KEY] UPDATE and LIMIT may be one,
//! depending on what the transaction writes: see [`Transaction::settle_queue_reads`].
//!
//! FOR KEY SHARE lets others change the row's other columns. So it records only that the keys
//! exist, and if the query uses other columns, it locks as FOR SHARE.

use super::Table;
use crate::query::coarse::REPEATABLE_MAX;
use catalog::Catalog;
use catalog::lock_mode::RowLockMode;
use fault_injection::Bug;
use optimizer::optimize::{SelectExec, SelectPath, row_by_row};
use plan::Finishing;
use planner::statement::is_session_relation;
use repr::{Feature, GlobalId, Row, ShardId};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::context::Context;
use session::statement::params::Params;
use session::transaction::Transaction;
use session::transaction::reads::{
    Read, Reads, RepeatableQuery, Repetition, TakenRows, UncheckedRead,
};
use session::transaction::row_access::{CoveredBy, RowAccess};
use std::collections::BTreeSet;

/// Further queries with LIMIT are no queue reads.
const UNSETTLED_MAX: usize = 10_000;

/// The relation between the rows of a locking query and all matching rows.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum RowChoice {
    SkipsLocked,
    FillsLimit,
    /// There are fewer rows than the LIMIT allows, as in the last batch of a queue.
    PartialBatch,
    All,
}

impl RowChoice {
    /// For a query without SKIP LOCKED that has found so many rows.
    pub fn of(context: &Context, finishing: &Finishing, rows: usize) -> RowChoice {
        match finishing.limit {
            Some(limit) if rows as u64 >= limit => RowChoice::FillsLimit,
            _ if Bug::UnfilledLimitAsQueueRead.is_active() => RowChoice::FillsLimit,
            Some(_)
                if rows > 0
                    && !finishing.order_by.is_empty()
                    && !context.settings.asks_for_serializable() =>
            {
                RowChoice::PartialBatch
            }
            Some(_) | None => RowChoice::All,
        }
    }
}

/// How the reads of a locking query are recorded.
pub(super) struct LockingQuery<'a> {
    exec: &'a SelectExec,
    selection: RowChoice,
    recording: Recording,
    /// The query also reads a queue through a view or a subquery: see [`super::pinned`].
    needs_pinned_reads: bool,
}

#[derive(PartialEq)]
enum Recording {
    /// As without the clause.
    Plain,
    /// As without the clause, but the query is repeated if the checks fail.
    Repeatable,
    /// The keys that were found only have to go on existing.
    Existence,
    /// Of these tables, only the returned rows are recorded.
    Queue(Vec<ShardId>),
}

impl<'a> LockingQuery<'a> {
    /// Also raises the modes of `tables` as far as the reads need it.
    pub fn new(
        txn: &Transaction,
        exec: &'a SelectExec,
        tables: &mut [Table<'_>],
        reads: &Reads,
        point: &ReadPoint,
        selection: RowChoice,
    ) -> LockingQuery<'a> {
        if txn.status().is_read_committed() || tables.is_empty() {
            return LockingQuery {
                exec,
                selection,
                recording: Recording::Plain,
                needs_pinned_reads: false,
            };
        }
        let catalog = txn.snapshot().view(point).0.catalog();
        let is_lookup = matches!(&exec.path, SelectPath::Lookup { .. });
        let skips = selection == RowChoice::SkipsLocked;
        let takes_first_rows = !is_lookup
            && selection != RowChoice::All
            && txn.reads().separate_count() < UNSETTLED_MAX;
        let is_queue = |table: &&Table<'_>| {
            (skips || takes_first_rows && table.mode >= RowLockMode::NoKeyUpdate)
                && table.key.is_some()
        };
        let queues: Vec<ShardId> = tables
            .iter()
            .filter(is_queue)
            .map(|table| table.shard)
            .collect();
        let is_read_twice = |table: &Table<'_>| {
            !table.of.is_alone
                || is_below_view(catalog, exec, table.of.table)
                    && !Bug::ViewInputAsQueueRead.is_active()
        };
        let needs_pinned_reads = tables.iter().filter(is_queue).any(is_read_twice);
        // Other parts of a statement may read the rows by the keys that this query returns.
        let is_whole_statement = txn.current().pending().is_none();
        let shares_keys = is_whole_statement
            && matches!(&*tables, [table] if uses_only_key(catalog, exec, table));
        let recording = match &*tables {
            _ if !queues.is_empty() => Recording::Queue(queues),
            [
                Table {
                    shard,
                    key: Some((key, _)),
                    ..
                },
            ] if is_lookup && shares_keys && reads.are_lookups_in(*shard, key.space) => {
                Recording::Existence
            }
            _ if !is_lookup && !skips && can_repeat(txn, exec, tables, point) => {
                Recording::Repeatable
            }
            _ => Recording::Plain,
        };
        // Below level 3, the log keeps others from changing any column of such a row.
        if !(shares_keys && matches!(recording, Recording::Existence | Recording::Repeatable))
            && catalog.level.has(Feature::TableLocks)
        {
            tables
                .iter_mut()
                .for_each(|table| table.mode = table.mode.max(RowLockMode::Share));
        }
        LockingQuery {
            exec,
            selection,
            recording,
            needs_pinned_reads,
        }
    }

    pub fn needs_pinned_reads(&self) -> bool {
        self.needs_pinned_reads
    }

    /// Without them, the query is no queue read.
    pub fn add_pinned_reads(&mut self, txn: &mut Transaction, pinned: Option<Reads>) {
        match pinned {
            Some(reads) => txn.reads_mut().add(reads),
            None => self.recording = Recording::Plain,
        }
    }

    /// Whether the rows must be the first ones when they are locked, although the commit may not check
    /// that.
    pub fn takes_first_rows(&self) -> bool {
        matches!(self.recording, Recording::Queue(_)) && self.selection == RowChoice::FillsLimit
    }

    /// Adds the reads to the transaction, after `rows` have been locked.
    pub fn record(
        self,
        attempt: &mut Attempt<'_>,
        tables: &[Table<'_>],
        mut reads: Reads,
        rows: &[Row],
        (finishing, params): (&Finishing, &Params),
        point: &ReadPoint,
    ) {
        let (txn, settings_hash) = (&mut *attempt.txn, attempt.context.hash);
        let repeatable = || RepeatableQuery {
            exec: self.exec.clone(),
            finishing: finishing.clone(),
            params: params.clone(),
            settings_hash,
            format: attempt.context.eval.format,
            answer: rows.to_vec(),
            repetition: Repetition::Complete,
        };
        // Other parts of the statement read these rows by their keys, and record nothing.
        if txn.current().pending().is_some() {
            tables
                .iter()
                .for_each(|table| reads.use_all_columns(table.shard));
        }
        match &self.recording {
            Recording::Plain => {}
            Recording::Repeatable => {
                return txn
                    .reads_mut()
                    .add_separate(Some(repeatable()), vec![], reads, point.ts);
            }
            Recording::Existence => {
                // The commit checks existence before it applies the transaction's own rows.
                let committed = txn.committed_shard(point, tables[0].shard);
                reads.reduce_to_existence(|space, key| {
                    committed.is_some_and(|table| {
                        table.read(CoveredBy::Nothing).has_key(space, key) == Ok(true)
                    })
                });
            }
            Recording::Queue(queues) => {
                let mut taken = taken_rows(tables, rows, self.selection == RowChoice::FillsLimit);
                let of_queues = reads.split_off(queues);
                for of in &taken {
                    let (shard, space) = (of.shard, of.space);
                    for key in of.keys.iter().cloned() {
                        reads.record(Read::Key { shard, space, key });
                    }
                }
                if self.selection == RowChoice::SkipsLocked {
                    txn.reads_mut()
                        .add_without_rows(of_queues, UncheckedRead::QueueRead);
                } else {
                    taken.retain(|of| queues.contains(&of.shard));
                    let query = can_repeat(txn, self.exec, tables, point).then(repeatable);
                    txn.reads_mut()
                        .add_separate(query, taken, of_queues, point.ts);
                }
            }
        }
        txn.reads_mut().add(reads);
    }
}

/// The keys of the returned rows, for each locked table that has a key.
fn taken_rows(tables: &[Table<'_>], rows: &[Row], fills_limit: bool) -> Vec<TakenRows> {
    let of_table = |table: &Table<'_>| {
        Some(TakenRows {
            shard: table.shard,
            space: table.key.as_ref()?.0.space,
            keys: rows
                .iter()
                .filter_map(|row| table.key_of(&row.unpack()))
                .collect(),
            fills_limit,
        })
    };
    tables.iter().filter_map(of_table).collect()
}

/// Whether the query locks FOR KEY SHARE, and uses no other columns than those of the locked key.
fn uses_only_key(catalog: &Catalog, exec: &SelectExec, table: &Table<'_>) -> bool {
    let mfp = match &exec.path {
        SelectPath::Lookup { mfp, .. } => Some(mfp.clone()),
        _ => exec.filtered_table().and_then(|(_, mir)| row_by_row(mir)),
    };
    let (Some(mfp), Some((key, _)), RowLockMode::KeyShare) = (mfp, &table.key, table.mode) else {
        return false;
    };
    let constraint = catalog
        .item(table.of.table)
        .and_then(|item| catalog::item::keys_of(item).get(key.space as usize));
    catalog.level.has(Feature::TableLocks)
        && constraint.is_some_and(|key| {
            mfp.demand()
                .iter()
                .all(|column| key.columns.contains(column))
        })
}

/// Whether the query also reads the table through a view.
fn is_below_view(catalog: &Catalog, exec: &SelectExec, table: GlobalId) -> bool {
    let view = |id: &GlobalId| catalog.item(*id).filter(|item| item.query_sql().is_some());
    let (mut views, mut seen) = (
        Vec::from_iter(exec.depends_on.iter().filter_map(view)),
        BTreeSet::new(),
    );
    while let Some(next) = views.pop() {
        if next.depends_on.contains(&table) {
            return true;
        }
        views.extend(
            next.depends_on
                .iter()
                .filter(|id| seen.insert(**id))
                .filter_map(view),
        );
    }
    false
}

/// Whether running the query again on committed rows shows that its answer still holds.
fn can_repeat(
    txn: &Transaction,
    exec: &SelectExec,
    tables: &[Table<'_>],
    point: &ReadPoint,
) -> bool {
    // Other parts of the statement may read rows by the keys in the answer. Only locked rows cannot
    // change.
    let is_locked = |shard: &ShardId| {
        let catalog = txn.snapshot().view(point).0.catalog();
        let is_only_use =
            |table: &Table<'_>| table.of.is_alone && !is_below_view(catalog, exec, table.of.table);
        tables
            .iter()
            .any(|table| table.shard == *shard && is_only_use(table))
    };
    txn.status().is_block()
        && txn.reads().separate_count() < REPEATABLE_MAX
        && !txn.has_own(&exec.shards, point)
        && !exec
            .depends_on
            .iter()
            .any(|id| id.is_system() || is_session_relation(*id))
        && (txn.current().pending().is_none() || exec.shards.iter().all(is_locked))
}
