//! The read set: every row or absence behind a result, a count or an error, as precisely as the
//! commit can check it.
//!
//! A read that has reached the client is never removed. Work whose reads may not count, such as an
//! attempt that may be discarded, records them in a [scope](ReadSet::open_scope) of its own. A
//! scope that is never closed, because its statement has failed or was cancelled, counts in full.
//! [`UncheckedRead`] lists the only reasons for which an answered statement omits reads.

mod queue;
mod ranges;

use super::snapshot::PastSnapshot;
use crate::adapter::fair::ContentionKey;
use crate::adapter::read_point::ReadPoint;
use crate::statement::params::Params;
use crate::statement::prepared::Prepared;
use catalog::predicate::{Predicate, RowSelection};
use optimizer::optimize::{SelectExec, UsedColumns};
use plan::Finishing;
use ranges::Ranges;
use repr::{FormatCtx, GlobalId, Row, ShardId, Timestamp};
use state::command::Check;
use state::{Outcome, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use queue::TakenRows;

/// Something that a statement has learned.
pub enum Read {
    /// The row with this key in a key space, or its absence.
    Key {
        shard: ShardId,
        space: u32,
        key: Row,
    },
    /// As [`Read::Key`], but only some columns of the row.
    KeyColumns {
        shard: ShardId,
        space: u32,
        key: Row,
        columns: UsedColumns,
    },
    /// The existence of a row with this key, whatever its other columns are.
    Existence {
        shard: ShardId,
        space: u32,
        key: Row,
    },
    /// Some columns of the rows that satisfy a predicate, including those that do not exist.
    Rows {
        shard: ShardId,
        predicate: Predicate,
        columns: UsedColumns,
    },
    Table(ShardId),
    /// The definition of an object that was written to or read through.
    Definition {
        id: GlobalId,
        version: u64,
    },
    /// A system relation, or the absence of a name.
    Catalog,
}

/// The reasons for which reads are left out. `docs/reference/transactions.md` lists them.
#[derive(Clone, Copy, Debug)]
pub enum UncheckedRead {
    /// A locking query that takes some matching rows depends only on the rows that it has got.
    QueueRead,
    /// The statement finds its rows by the keys that a locking query of its own has returned.
    KeysOfLockedRows,
    /// The query has failed over a lock, which says nothing about the rows.
    LockError,
    /// The rows satisfy a constraint that every writer since has had to keep.
    EnforcedConstraint,
    /// The view's dataflow checks its UNIQUE index for later writes.
    UniqueIndexOfView,
    /// The level checks no reads. They were recorded for the validation of a speculation.
    ReadCommitted,
}

/// All reads of a transaction.
#[derive(Clone, Debug, Default)]
pub struct ReadSet {
    settled: Reads,
    /// The open scopes, the innermost last.
    scopes: Vec<Reads>,
}

/// Names an open scope.
#[derive(Debug)]
pub struct ReadScope(usize);

/// The reads of one scope.
#[derive(Clone, Debug, Default)]
pub struct Reads {
    tables: BTreeSet<ShardId>,
    keys: BTreeMap<(ShardId, u32, Row), UsedColumns>,
    existing_keys: BTreeSet<(ShardId, u32, Row)>,
    ranges: BTreeMap<ShardId, Ranges>,
    definitions: BTreeMap<GlobalId, u64>,
    catalog: bool,
    separate: Vec<SeparateRead>,
    /// A query has visited keys that no predicate describes.
    are_coarse: bool,
}

/// A query with its answer. Its predicates may cover more rows than it has, so if their
/// checks fail, the query is repeated: the same answer shows that nothing relevant has changed.
#[derive(Debug)]
pub struct RepeatableQuery {
    pub exec: SelectExec,
    pub finishing: Finishing,
    pub params: Params,
    /// The settings with which it has run. A query that reads others than `format`, or that is planned
    /// again, can be repeated only while they are the same.
    pub settings_hash: u64,
    pub format: FormatCtx,
    pub answer: Vec<Row>,
    pub repetition: Repetition,
}

/// How a query is repeated.
#[derive(Debug)]
pub enum Repetition {
    /// By its plan, however long that takes.
    Complete,
    /// By its plan, unless that handles many rows.
    Bounded,
    /// As [`Repetition::Bounded`], by a plan of the statement that reads tables instead of views.
    OnTables(Arc<Prepared>),
    /// By its plan, once, at the snapshot that it has read. That has writes of the transaction, which no later
    /// state would have as they were then. The run only narrows the reads.
    AtSnapshot(PastSnapshot),
}

/// The reads of one query, which are kept apart because they may still be replaced or
/// dropped.
#[derive(Clone, Debug)]
struct SeparateRead {
    /// `None` if the query cannot be repeated.
    query: Option<Arc<RepeatableQuery>>,
    reads: Reads,
    /// The last time at which the query gave its answer.
    answered_at: Timestamp,
    /// Not empty while the query may turn out to be a queue read. Its reads then stop no move of
    /// the transaction.
    taken: Vec<TakenRows>,
}

impl ReadSet {
    fn innermost(&mut self) -> &mut Reads {
        self.scopes.last_mut().unwrap_or(&mut self.settled)
    }

    fn all(&self) -> impl Iterator<Item = &Reads> + Clone {
        std::iter::once(&self.settled).chain(&self.scopes)
    }

    fn all_mut(&mut self) -> impl Iterator<Item = &mut Reads> {
        std::iter::once(&mut self.settled).chain(&mut self.scopes)
    }

    pub fn record(&mut self, read: Read) {
        self.innermost().record(read);
    }

    pub fn open_scope(&mut self) -> ReadScope {
        self.scopes.push(Reads::default());
        ReadScope(self.scopes.len() - 1)
    }

    /// Ends a scope. The caller [adds](ReadSet::add) its reads, unless nobody has learned anything
    /// from them.
    #[must_use]
    pub fn close_scope(&mut self, scope: ReadScope) -> Reads {
        let mut closed = self.scopes.drain(scope.0.min(self.scopes.len())..);
        let mut reads = closed.next().unwrap_or_default();
        closed.for_each(|inner| reads.extend(inner));
        reads
    }

    pub fn add(&mut self, reads: Reads) {
        self.innermost().extend(reads);
    }

    /// Adds reads to an open scope, or to none.
    pub(crate) fn add_to(&mut self, scope: Option<&ReadScope>, reads: Reads) {
        let scope = scope.and_then(|scope| self.scopes.get_mut(scope.0));
        scope.unwrap_or(&mut self.settled).extend(reads);
    }

    /// Adds only the reads of the catalog.
    pub fn add_without_rows(&mut self, reads: Reads, _why: UncheckedRead) {
        self.add(Reads {
            definitions: reads.definitions,
            catalog: reads.catalog,
            ..Reads::default()
        });
    }

    /// Ends a scope, and keeps only its reads of the catalog.
    pub fn close_without_rows(&mut self, scope: ReadScope, why: UncheckedRead) {
        let reads = self.close_scope(scope);
        self.add_without_rows(reads, why);
    }

    /// Adds the reads of a query that can be repeated, or that may be a queue read of the
    /// `taken` rows. The reads of these rows themselves are not part of `reads`.
    pub fn add_separate(
        &mut self,
        query: Option<RepeatableQuery>,
        taken: Vec<TakenRows>,
        mut reads: Reads,
        answered_at: Timestamp,
    ) {
        let innermost = self.innermost();
        innermost.definitions.append(&mut reads.definitions);
        innermost.catalog |= reads.catalog;
        innermost.separate.push(SeparateRead {
            query: query.map(Arc::new),
            reads,
            answered_at,
            taken,
        });
    }

    fn separate(&self) -> impl Iterator<Item = &SeparateRead> {
        self.all().flat_map(|reads| &reads.separate)
    }

    pub fn separate_count(&self) -> usize {
        self.all().map(|reads| reads.separate.len()).sum()
    }

    fn taken_rows(&self) -> impl Iterator<Item = &TakenRows> {
        self.separate().flat_map(|read| &read.taken)
    }

    /// Drops the reads of the queries whose tables were all used as queues. The others count in full.
    fn settle_queue_reads(&mut self, is_queue: impl Fn(&TakenRows) -> bool) {
        for reads in self.all_mut() {
            reads.separate.retain_mut(|read| {
                let taken = std::mem::take(&mut read.taken);
                taken.is_empty() || !taken.iter().all(&is_queue)
            });
            // Each check passes over the changed rows, so their number has to stay small.
            let unrepeatable = reads.separate.extract_if(.., |read| read.query.is_none());
            let merged = unrepeatable.reduce(|mut all, read| {
                all.reads.extend(read.reads);
                all.answered_at = all.answered_at.min(read.answered_at);
                all
            });
            reads.separate.extend(merged);
        }
    }

    /// Whether a query that has not filled its LIMIT would have other rows in a later state. That is
    /// harmless only if the query turns out to be a queue read.
    pub fn has_outdated_batch(&self, point: &ReadPoint, later: &State) -> bool {
        self.separate().any(|read| {
            read.taken.iter().any(|taken| !taken.fills_limit) && read.is_outdated(point, later)
        })
    }

    /// A table in which a locking query would have other rows at the transaction's own read point,
    /// because the transaction has moved while the query might have been a queue read.
    pub fn passed_change(&self, point: &ReadPoint) -> Option<ShardId> {
        let moved = self.separate().filter(|read| read.answered_at < point.ts);
        let mut checks = moved.flat_map(|read| read.checks(point));
        checks.find_map(|check| match point.state.check(&check) {
            Err(Outcome::Conflict { shard }) => shard,
            Ok(()) | Err(_) => None,
        })
    }

    /// Forgets that other tables were read in full. Only `read committed` may do that.
    pub(super) fn keep_only_tables(&mut self, kept: &BTreeSet<ShardId>) {
        self.all_mut()
            .for_each(|reads| reads.tables.retain(|table| kept.contains(table)));
    }

    fn repeatable(&self) -> impl Iterator<Item = (&SeparateRead, &Arc<RepeatableQuery>)> {
        let binding = self.separate().filter(|read| read.taken.is_empty());
        binding.filter_map(|read| Some((read, read.query.as_ref()?)))
    }

    pub fn has_repeatable(&self) -> bool {
        self.repeatable().next().is_some()
    }

    /// The tables that the repeatable queries read.
    pub fn repeatable_tables(&self) -> BTreeSet<ShardId> {
        let shards = self.repeatable().flat_map(|(_, query)| &query.exec.shards);
        shards.copied().collect()
    }

    /// The repeatable queries whose checks fail in a later state.
    pub fn outdated_queries(&self, point: &ReadPoint, later: &State) -> Vec<Arc<RepeatableQuery>> {
        let outdated = (self.repeatable()).filter(|(read, _)| read.is_outdated(point, later));
        outdated.map(|(_, query)| Arc::clone(query)).collect()
    }

    /// A query has given its answer again at a later time, with these reads.
    pub fn confirm(&mut self, query: &Arc<RepeatableQuery>, reads: Reads, answered_at: Timestamp) {
        if let Some(read) = self.reads_of(query) {
            (read.reads, read.answered_at) = (reads, answered_at);
        }
    }

    /// A query has given its answer again at its own snapshot, with these reads. They are final.
    pub fn narrow(&mut self, query: &Arc<RepeatableQuery>, reads: Reads) {
        if let Some(read) = self.reads_of(query) {
            (read.reads, read.query) = (reads, None);
        }
    }

    fn reads_of(&mut self, query: &Arc<RepeatableQuery>) -> Option<&mut SeparateRead> {
        let is_same = |own: &Arc<RepeatableQuery>| Arc::ptr_eq(own, query);
        let mut all = self.all_mut().flat_map(|reads| &mut reads.separate);
        all.find(|read| read.query.as_ref().is_some_and(is_same))
    }

    pub fn has_catalog(&self) -> bool {
        self.all().any(|reads| reads.catalog)
    }

    /// Whether the whole table counts as read.
    pub fn has_table(&self, shard: ShardId) -> bool {
        self.all().any(|reads| reads.tables.contains(&shard))
    }

    /// The objects whose definitions must stay, with their versions.
    pub fn definitions(&self) -> impl Iterator<Item = (GlobalId, u64)> {
        self.all()
            .flat_map(|reads| &reads.definitions)
            .map(|(id, version)| (*id, *version))
    }

    /// Replaces the definitions, for a transaction whose answers hold in a later catalog.
    pub fn set_definitions(&mut self, definitions: BTreeMap<GlobalId, u64>) {
        self.all_mut().for_each(|reads| reads.definitions.clear());
        self.settled.definitions = definitions;
    }

    /// Follows tables whose ids have changed because the transaction was planned again.
    pub fn renumber(&mut self, now: impl Fn(ShardId) -> ShardId) {
        for reads in self.all_mut() {
            reads.tables = reads.tables.iter().copied().map(&now).collect();
            let keys = std::mem::take(&mut reads.keys).into_iter();
            reads.keys = keys
                .map(|((shard, space, key), columns)| ((now(shard), space, key), columns))
                .collect();
        }
    }

    /// The tables that were read otherwise than by keys.
    pub fn scanned(&self) -> impl Iterator<Item = &ShardId> {
        self.all()
            .chain(self.separate().map(|read| &read.reads))
            .flat_map(|reads| reads.tables.iter().chain(reads.ranges.keys()))
    }

    /// The conditions under which the rows are still as they were at `point`.
    pub fn checks(&self, point: &ReadPoint) -> impl Iterator<Item = Check> {
        self.all().flat_map(move |reads| reads.checks(point))
    }

    /// The further conditions of the queries that may still turn out to be queue reads.
    pub(super) fn unsettled_checks(&self, point: &ReadPoint) -> impl Iterator<Item = Check> {
        let unsettled = self.separate().filter(|read| !read.taken.is_empty());
        unsettled.flat_map(move |read| read.checks(point))
    }

    /// As [`ReadSet::checks`], for the reads of one open scope.
    pub(super) fn scope_checks(
        &self,
        scope: &ReadScope,
        point: &ReadPoint,
    ) -> impl Iterator<Item = Check> {
        self.scopes
            .iter()
            .skip(scope.0)
            .flat_map(move |reads| reads.checks(point))
    }

    /// The data that a statement which has read the table queues for after a conflict: the key, if
    /// it has looked up only one, otherwise the whole table.
    pub fn contended(&self, shard: ShardId) -> ContentionKey {
        let mut keys = self
            .all()
            .flat_map(|reads| reads.keys.keys())
            .filter(|(of, ..)| *of == shard);
        match (keys.next(), keys.next()) {
            (Some((_, space, key)), None) if self.scanned().all(|of| *of != shard) => {
                ContentionKey::key(shard, *space, key)
            }
            (_, _) => ContentionKey::table(shard),
        }
    }

    /// Everything that a statement with these reads may have to queue for.
    pub fn all_contended(&self) -> BTreeSet<ContentionKey> {
        let keys = self
            .all()
            .flat_map(|reads| reads.keys.keys())
            .map(|(shard, ..)| shard);
        let catalog = self.has_catalog().then_some(ContentionKey::CATALOG);
        let tables = self.scanned().chain(keys);
        tables
            .map(|shard| self.contended(*shard))
            .chain(catalog)
            .collect()
    }
}

impl Reads {
    pub fn record(&mut self, read: Read) {
        match read {
            Read::Key { shard, space, key } => self.add_key((shard, space, key), UsedColumns::All),
            Read::KeyColumns {
                shard,
                space,
                key,
                columns,
            } => self.add_key((shard, space, key), columns),
            Read::Existence { shard, space, key } => {
                _ = self.existing_keys.insert((shard, space, key))
            }
            Read::Rows {
                shard,
                predicate,
                columns,
            } => self.add_rows(shard, predicate, columns),
            Read::Table(shard) => _ = self.tables.insert(shard),
            Read::Definition { id, version } => _ = self.definitions.insert(id, version),
            Read::Catalog => self.catalog = true,
        }
    }

    fn add_key(&mut self, key: (ShardId, u32, Row), columns: UsedColumns) {
        let known = self.keys.entry(key);
        known
            .and_modify(|known| known.merge(&columns))
            .or_insert(columns);
    }

    fn add_rows(&mut self, shard: ShardId, predicate: Predicate, columns: UsedColumns) {
        if self.tables.contains(&shard) {
            return;
        }
        let ranges = self.ranges.entry(shard).or_default();
        ranges.add(predicate, columns);
        if ranges.is_whole_table() {
            self.ranges.remove(&shard);
            self.tables.insert(shard);
        }
    }

    fn add_ranges(&mut self, shard: ShardId, ranges: Ranges) {
        for (predicate, columns) in ranges.into_reads() {
            self.add_rows(shard, predicate, columns);
        }
    }

    /// For the reads of one query, which has seen no other rows of the table than those that satisfy
    /// one of `visited`.
    pub fn restrict(&mut self, shard: ShardId, visited: &[Predicate]) {
        let mut ranges = self.ranges.remove(&shard).unwrap_or_default();
        if self.tables.remove(&shard) {
            ranges = Ranges::default();
            ranges.add(Predicate::default(), UsedColumns::All);
        }
        self.add_ranges(shard, ranges.within(visited));
    }

    pub fn note_coarse(&mut self) {
        self.are_coarse = true;
    }

    /// Whether the reads of one query cover far more rows than it has visited.
    pub fn are_coarse(&self) -> bool {
        self.are_coarse
    }

    /// Makes the reads of a table cover all columns of their rows.
    pub fn use_all_columns(&mut self, shard: ShardId) {
        let keys = self.keys.iter_mut().filter(|((of, ..), _)| *of == shard);
        keys.for_each(|(_, columns)| *columns = UsedColumns::All);
        for (predicate, _) in self.ranges.remove(&shard).unwrap_or_default().into_reads() {
            self.add_rows(shard, predicate, UsedColumns::All);
        }
    }

    fn extend(&mut self, other: Reads) {
        let Reads {
            tables,
            keys,
            existing_keys,
            ranges,
            definitions,
            catalog,
            separate,
            are_coarse,
        } = other;
        self.are_coarse |= are_coarse;
        self.tables.extend(tables);
        keys.into_iter()
            .for_each(|(key, columns)| self.add_key(key, columns));
        self.existing_keys.extend(existing_keys);
        self.definitions.extend(definitions);
        self.catalog |= catalog;
        self.separate.extend(separate);
        for (shard, ranges) in ranges {
            self.add_ranges(shard, ranges);
        }
    }

    /// Leaves out the rows of one table.
    pub fn omit_table(&mut self, shard: ShardId, _why: UncheckedRead) {
        self.tables.remove(&shard);
        self.ranges.remove(&shard);
        self.keys.retain(|(of, ..), _| *of != shard);
    }

    /// Moves the reads of the rows of some tables into a set of their own.
    pub fn split_off(&mut self, shards: &[ShardId]) -> Reads {
        let is_moved = |shard: &ShardId| shards.contains(shard);
        Reads {
            tables: self.tables.extract_if(.., is_moved).collect(),
            keys: self
                .keys
                .extract_if(.., |key, _| is_moved(&key.0))
                .collect(),
            ranges: self.ranges.extract_if(.., |of, _| is_moved(of)).collect(),
            ..Reads::default()
        }
    }

    /// Whether only lookups in this key space were recorded.
    pub fn are_lookups_in(&self, shard: ShardId, space: u32) -> bool {
        self.tables.is_empty()
            && self.ranges.is_empty()
            && self.keys.keys().all(|key| (key.0, key.1) == (shard, space))
    }

    /// For a query that has used nothing but keys: those that `exists` accepts only have to go on
    /// existing.
    pub fn reduce_to_existence(&mut self, exists: impl Fn(u32, &Row) -> bool) {
        let existing = self
            .keys
            .extract_if(.., |(_, space, key), _| exists(*space, key));
        self.existing_keys.extend(existing.map(|(key, _)| key));
    }

    /// The conditions under which the rows are still as they were at `point`.
    pub fn checks(&self, point: &ReadPoint) -> impl Iterator<Item = Check> {
        let binding = self.separate.iter().filter(|read| read.taken.is_empty());
        let separate = binding.flat_map(move |read| read.checks(point));
        self.own_checks(point, point.ts).chain(separate)
    }

    fn own_checks(&self, point: &ReadPoint, since: Timestamp) -> impl Iterator<Item = Check> {
        // No other transaction can have changed a table that this one has created.
        let existed = move |shard: &ShardId| point.state.shard(*shard).is_some();
        let in_part = move |shard: &ShardId| existed(shard) && !self.tables.contains(shard);
        let tables = self.tables.iter().copied().filter(existed);
        let tables = tables.map(move |shard| Check::ShardUnchanged { shard, since });
        let keys = self.keys.iter().filter(move |(key, _)| in_part(&key.0));
        let keys = keys.map(move |(key, columns)| match (key.clone(), columns) {
            ((shard, space, key), UsedColumns::All) => Check::KeyUnchanged {
                shard,
                space,
                key,
                since,
            },
            ((shard, space, key), UsedColumns::Only(columns)) => Check::ColumnsUnchanged {
                shard,
                rows: RowSelection::Key { space, key },
                columns: columns.to_vec(),
                since,
            },
        });
        let existing = self
            .existing_keys
            .iter()
            .filter(move |key| in_part(&key.0))
            .cloned();
        let existing = existing.map(|(shard, space, key)| Check::KeyExists { shard, space, key });
        let ranges = self.ranges.iter().filter(move |(shard, _)| in_part(shard));
        let ranges = ranges.flat_map(move |(shard, ranges)| ranges.checks(*shard, since));
        tables.chain(keys).chain(existing).chain(ranges)
    }
}

impl SeparateRead {
    fn checks(&self, point: &ReadPoint) -> impl Iterator<Item = Check> {
        self.reads.own_checks(point, self.answered_at)
    }

    fn is_outdated(&self, point: &ReadPoint, later: &State) -> bool {
        self.checks(point).any(|check| later.check(&check).is_err())
    }
}
