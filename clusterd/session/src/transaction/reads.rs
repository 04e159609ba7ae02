//! What a transaction has read, as precisely as its commit can check it.

use crate::adapter::fair::Contended;
use crate::adapter::read_point::ReadPoint;
use catalog::predicate::Predicate;
use repr::{Row, ShardId};
use state::command::Check;
use std::collections::{BTreeMap, BTreeSet};

/// If the predicates on a table have more comparisons, the whole table counts as read.
const COMPARISONS_MAX: usize = 2_000;
/// A comparison with a larger value is left out: it would be written to the log.
const VALUE_BYTES_MAX: usize = 256;

#[derive(Clone, Debug, Default)]
pub struct ReadSet {
    /// Whole tables.
    pub shards: BTreeSet<ShardId>,
    pub keys: BTreeSet<(ShardId, u32, Row)>,
    /// Keys of which it only knows that they are taken.
    pub taken_keys: BTreeSet<(ShardId, u32, Row)>,
    ranges: BTreeMap<ShardId, Predicates>,
    /// A system relation was read.
    pub catalog: bool,
}

#[derive(Clone, Debug, Default)]
struct Predicates {
    all: BTreeSet<Predicate>,
    comparisons: usize,
}

impl ReadSet {
    /// Adds the rows that satisfy a predicate, including those that do not exist.
    pub fn add_rows(&mut self, shard: ShardId, mut predicate: Predicate) {
        predicate
            .clauses
            .retain(|clause| clause.iter().all(|c| c.value.byte_len() <= VALUE_BYTES_MAX));
        if predicate.clauses.is_empty() || self.shards.contains(&shard) {
            self.shards.insert(shard);
            return;
        }
        let known = self.ranges.entry(shard).or_default();
        let comparisons = predicate.comparisons().count();
        if known.all.insert(predicate) {
            known.comparisons += comparisons;
        }
        if known.comparisons > COMPARISONS_MAX {
            self.shards.insert(shard);
        }
    }

    pub fn extend(&mut self, other: ReadSet) {
        let ReadSet {
            shards,
            keys,
            taken_keys,
            ranges,
            catalog,
        } = other;
        self.shards.extend(shards);
        self.keys.extend(keys);
        self.taken_keys.extend(taken_keys);
        self.catalog |= catalog;
        for (shard, predicates) in ranges {
            (predicates.all.into_iter()).for_each(|predicate| self.add_rows(shard, predicate));
        }
    }

    /// The tables that were read otherwise than by keys.
    pub fn scanned(&self) -> impl Iterator<Item = &ShardId> {
        self.shards.iter().chain(self.ranges.keys())
    }

    /// Forgets such reads of a table, except those of `before`.
    pub fn restore_scans(&mut self, shard: ShardId, before: &ReadSet) {
        if !before.shards.contains(&shard) {
            self.shards.remove(&shard);
        }
        match before.ranges.get(&shard) {
            Some(predicates) => self.ranges.insert(shard, predicates.clone()),
            None => self.ranges.remove(&shard),
        };
    }

    /// The conditions under which the rows are still as they were at `point`.
    pub fn checks(&self, point: &ReadPoint) -> impl Iterator<Item = Check> {
        let since = point.ts;
        // No other transaction can have changed a table that this one has created.
        let existed = |shard: &ShardId| point.state.shard(*shard).is_some();
        let in_part = move |shard: &ShardId| existed(shard) && !self.shards.contains(shard);
        let shards = self.shards.iter().copied().filter(existed);
        let shards = shards.map(move |shard| Check::ShardUnchanged { shard, since });
        let keys = self.keys.iter().filter(move |key| in_part(&key.0)).cloned();
        let keys = keys.map(move |(shard, space, key)| Check::KeyUnchanged {
            shard,
            space,
            key,
            since,
        });
        let taken = self
            .taken_keys
            .iter()
            .filter(move |key| in_part(&key.0))
            .cloned();
        let taken = taken.map(|(shard, space, key)| Check::KeyExists { shard, space, key });
        let ranges = self.ranges.iter().filter(move |(shard, _)| in_part(shard));
        let ranges = ranges.map(move |(shard, predicates)| Check::RowsUnchanged {
            shard: *shard,
            predicates: predicates.all.iter().cloned().collect(),
            since,
        });
        shards.chain(keys).chain(taken).chain(ranges)
    }

    /// What a statement that has read the table queues for after a conflict: the key, if it has
    /// looked up only one, otherwise the whole table.
    pub fn contended(&self, shard: ShardId) -> Contended {
        let mut keys = self.keys.iter().filter(|(of, ..)| *of == shard);
        match (keys.next(), keys.next()) {
            (Some((_, space, key)), None) if self.scanned().all(|of| *of != shard) => {
                Contended::key(shard, *space, key)
            }
            (_, _) => Contended::table(shard),
        }
    }

    /// Everything that a statement with these reads may have to queue for.
    pub fn all_contended(&self) -> BTreeSet<Contended> {
        let keys = self.keys.iter().map(|(shard, ..)| shard);
        let catalog = self.catalog.then_some(Contended::CATALOG);
        let tables = self.scanned().chain(keys);
        tables
            .map(|shard| self.contended(*shard))
            .chain(catalog)
            .collect()
    }
}
