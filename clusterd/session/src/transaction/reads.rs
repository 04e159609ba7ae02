//! The read set: every row or absence behind a result, a count or an error, as precisely as the
//! commit can check it.
//!
//! A read that has reached the client is never removed. Work whose reads may not count, such as an
//! attempt that may be discarded, records them in a [scope](ReadSet::open_scope) of its own. A
//! scope that is never closed, because its statement has failed or was cancelled, counts in full.
//! [`UncheckedRead`] lists the only reasons for which an answered statement omits reads.

use crate::adapter::fair::ContentionKey;
use crate::adapter::read_point::ReadPoint;
use crate::statement::params::Params;
use catalog::predicate::Predicate;
use optimizer::optimize::SelectExec;
use plan::Finishing;
use repr::{GlobalId, Row, ShardId, Timestamp};
use state::State;
use state::command::Check;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// If the predicates on a table have more comparisons, the whole table counts as read.
const COMPARISONS_MAX: usize = 2_000;
/// A comparison with a larger value is left out: it would be written to the log.
const VALUE_BYTES_MAX: usize = 256;

/// Something that a statement has learned.
pub enum Read {
    /// The row with this key in a key space, or its absence.
    Key {
        shard: ShardId,
        space: u32,
        key: Row,
    },
    /// The existence of a row with this key, whatever its other columns are.
    Existence {
        shard: ShardId,
        space: u32,
        key: Row,
    },
    /// The rows that satisfy a predicate, including those that do not exist.
    Rows {
        shard: ShardId,
        predicate: Predicate,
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
    keys: BTreeSet<(ShardId, u32, Row)>,
    existing_keys: BTreeSet<(ShardId, u32, Row)>,
    ranges: BTreeMap<ShardId, Predicates>,
    definitions: BTreeMap<GlobalId, u64>,
    catalog: bool,
    repeatable: Vec<RepeatableRead>,
}

#[derive(Clone, Debug, Default)]
struct Predicates {
    all: BTreeSet<Predicate>,
    comparisons: usize,
}

/// A locking query with its answer. Its predicates may cover more rows than it has, so if their
/// checks fail, the query is repeated: the same answer shows that nothing relevant has changed.
#[derive(Debug)]
pub struct RepeatableQuery {
    pub exec: SelectExec,
    pub finishing: Finishing,
    pub params: Params,
    /// The query can be repeated only with the same settings, such as the time zone.
    pub settings_hash: u64,
    pub answer: Vec<Row>,
}

#[derive(Clone, Debug)]
struct RepeatableRead {
    query: Arc<RepeatableQuery>,
    reads: Reads,
    /// The last time at which the query gave its answer.
    answered_at: Timestamp,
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

    /// Adds the reads of a query that can be repeated.
    pub fn add_repeatable(
        &mut self,
        query: RepeatableQuery,
        mut reads: Reads,
        answered_at: Timestamp,
    ) {
        let innermost = self.innermost();
        innermost.definitions.append(&mut reads.definitions);
        innermost.catalog |= reads.catalog;
        innermost.repeatable.push(RepeatableRead {
            query: Arc::new(query),
            reads,
            answered_at,
        });
    }

    /// Forgets that other tables were read in full. Only `read committed` may do that.
    pub(super) fn keep_only_tables(&mut self, kept: &BTreeSet<ShardId>) {
        self.all_mut()
            .for_each(|reads| reads.tables.retain(|table| kept.contains(table)));
    }

    pub fn repeatable_count(&self) -> usize {
        self.all().map(|reads| reads.repeatable.len()).sum()
    }

    /// The tables that the repeatable queries read.
    pub fn repeatable_tables(&self) -> BTreeSet<ShardId> {
        let all = self.all().flat_map(|reads| &reads.repeatable);
        all.flat_map(|read| read.query.exec.shards.iter().copied())
            .collect()
    }

    /// The repeatable queries whose checks fail in a later state.
    pub fn outdated_queries(&self, point: &ReadPoint, later: &State) -> Vec<Arc<RepeatableQuery>> {
        let all = self.all().flat_map(|reads| &reads.repeatable);
        let outdated =
            all.filter(|read| read.checks(point).any(|check| later.check(&check).is_err()));
        outdated.map(|read| Arc::clone(&read.query)).collect()
    }

    /// A query has given its answer again at a later time, with these reads.
    pub fn confirm(&mut self, query: &Arc<RepeatableQuery>, reads: Reads, answered_at: Timestamp) {
        let mut all = self.all_mut().flat_map(|reads| &mut reads.repeatable);
        if let Some(read) = all.find(|read| Arc::ptr_eq(&read.query, query)) {
            (read.reads, read.answered_at) = (reads, answered_at);
        }
    }

    pub fn has_catalog(&self) -> bool {
        self.all().any(|reads| reads.catalog)
    }

    /// Whether the whole table counts as read.
    pub fn has_table(&self, shard: ShardId) -> bool {
        self.all().any(|reads| reads.tables.contains(&shard))
    }

    /// Replaces the read of a whole table, which the running query has just recorded, by the ranges
    /// that the query has visited.
    pub fn narrow(&mut self, shard: ShardId, visited: Vec<Predicate>) {
        let reads = self.innermost();
        reads.tables.remove(&shard);
        visited
            .into_iter()
            .for_each(|predicate| reads.add_rows(shard, predicate));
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
                .map(|(shard, space, key)| (now(shard), space, key))
                .collect();
        }
    }

    /// The tables that were read otherwise than by keys.
    pub fn scanned(&self) -> impl Iterator<Item = &ShardId> {
        let repeated = self
            .all()
            .flat_map(|reads| &reads.repeatable)
            .map(|read| &read.reads);
        self.all()
            .chain(repeated)
            .flat_map(|reads| reads.tables.iter().chain(reads.ranges.keys()))
    }

    /// The conditions under which the rows are still as they were at `point`.
    pub fn checks(&self, point: &ReadPoint) -> impl Iterator<Item = Check> {
        self.all().flat_map(move |reads| reads.checks(point))
    }

    /// The same for the reads of one open scope.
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
            .flat_map(|reads| &reads.keys)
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
            .flat_map(|reads| &reads.keys)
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
            Read::Key { shard, space, key } => _ = self.keys.insert((shard, space, key)),
            Read::Existence { shard, space, key } => {
                _ = self.existing_keys.insert((shard, space, key))
            }
            Read::Rows { shard, predicate } => self.add_rows(shard, predicate),
            Read::Table(shard) => _ = self.tables.insert(shard),
            Read::Definition { id, version } => _ = self.definitions.insert(id, version),
            Read::Catalog => self.catalog = true,
        }
    }

    fn add_rows(&mut self, shard: ShardId, mut predicate: Predicate) {
        predicate
            .clauses
            .retain(|clause| clause.iter().all(|c| c.value.byte_len() <= VALUE_BYTES_MAX));
        if predicate.clauses.is_empty() || self.tables.contains(&shard) {
            self.tables.insert(shard);
            return;
        }
        let known = self.ranges.entry(shard).or_default();
        let comparisons = predicate.comparisons().count();
        if known.all.insert(predicate) {
            known.comparisons += comparisons;
        }
        if known.comparisons > COMPARISONS_MAX {
            self.tables.insert(shard);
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
            repeatable,
        } = other;
        self.tables.extend(tables);
        self.keys.extend(keys);
        self.existing_keys.extend(existing_keys);
        self.definitions.extend(definitions);
        self.catalog |= catalog;
        self.repeatable.extend(repeatable);
        for (shard, predicates) in ranges {
            (predicates.all.into_iter()).for_each(|predicate| self.add_rows(shard, predicate));
        }
    }

    /// Leaves out the rows of one table.
    pub fn omit_table(&mut self, shard: ShardId, _why: UncheckedRead) {
        self.tables.remove(&shard);
        self.ranges.remove(&shard);
        self.keys.retain(|(of, ..)| *of != shard);
    }

    /// Whether only lookups in this key space were recorded.
    pub fn are_lookups_in(&self, shard: ShardId, space: u32) -> bool {
        self.tables.is_empty()
            && self.ranges.is_empty()
            && self.keys.iter().all(|key| (key.0, key.1) == (shard, space))
    }

    /// For a query that has used nothing but keys: those that `exists` accepts only have to go on
    /// existing.
    pub fn reduce_to_existence(&mut self, exists: impl Fn(u32, &Row) -> bool) {
        self.existing_keys.extend(
            self.keys
                .extract_if(.., |(_, space, key)| exists(*space, key)),
        );
    }

    /// The conditions under which the rows are still as they were at `point`.
    pub fn checks(&self, point: &ReadPoint) -> impl Iterator<Item = Check> {
        let repeatable = self
            .repeatable
            .iter()
            .flat_map(move |read| read.checks(point));
        self.own_checks(point, point.ts).chain(repeatable)
    }

    fn own_checks(&self, point: &ReadPoint, since: Timestamp) -> impl Iterator<Item = Check> {
        // No other transaction can have changed a table that this one has created.
        let existed = move |shard: &ShardId| point.state.shard(*shard).is_some();
        let in_part = move |shard: &ShardId| existed(shard) && !self.tables.contains(shard);
        let tables = self.tables.iter().copied().filter(existed);
        let tables = tables.map(move |shard| Check::ShardUnchanged { shard, since });
        let keys = self.keys.iter().filter(move |key| in_part(&key.0)).cloned();
        let keys = keys.map(move |(shard, space, key)| Check::KeyUnchanged {
            shard,
            space,
            key,
            since,
        });
        let existing = self
            .existing_keys
            .iter()
            .filter(move |key| in_part(&key.0))
            .cloned();
        let existing = existing.map(|(shard, space, key)| Check::KeyExists { shard, space, key });
        let ranges = self.ranges.iter().filter(move |(shard, _)| in_part(shard));
        let ranges = ranges.map(move |(shard, predicates)| Check::RowsUnchanged {
            shard: *shard,
            predicates: predicates.all.iter().cloned().collect(),
            since,
        });
        tables.chain(keys).chain(existing).chain(ranges)
    }
}

impl RepeatableRead {
    fn checks(&self, point: &ReadPoint) -> impl Iterator<Item = Check> {
        self.reads.own_checks(point, self.answered_at.max(point.ts))
    }
}
