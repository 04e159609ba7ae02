//! Recent uses of keys by foreign keys.
//!
//! A transaction that refers to a key of another table and one that removes this key write to
//! different tables. To find out that they conflict, each commit leaves a note for the keys that it
//! refers to or removes, and the later transaction of the two looks for it. So this needs neither
//! the rows of the tables nor an index on the referencing columns.
//!
//! Notes are needed only as long as a transaction may have read the tables before them.

use std::collections::BTreeMap;
use std::sync::Arc;

use repr::{GlobalId, Row, ShardId, Timestamp};
use serde::{Deserialize, Serialize};

use super::State;
use crate::command::{Check, Outcome};

/// Notes are spread over this many lists, so that a commit copies only a small part of them.
const LISTS: usize = 256;

#[derive(Clone, Debug, Default)]
pub(super) struct KeyUses {
    /// Empty or [`LISTS`] lists, sorted by hash. Notes that are too old to matter may be missing.
    keys: Arc<Vec<Arc<Vec<KeyUse>>>>,
    tables: Arc<BTreeMap<ShardId, TableUse>>,
}

/// When a key was last used.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct KeyUse {
    hash: u64,
    times: Times,
}

/// When any key of a table was last used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct TableUse {
    any: Times,
    /// Uses by transactions that did not list their keys.
    all: Times,
}

/// The timestamps of the last commits that used something. 0: none has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Times {
    referenced: Timestamp,
    removed: Timestamp,
}

/// What a transaction does with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Use {
    Refers,
    Removes,
}

impl Times {
    fn note(&mut self, used: Use, ts: Timestamp) {
        match used {
            Use::Refers => self.referenced = ts,
            Use::Removes => self.removed = ts,
        }
    }

    /// The last use that conflicts with this one.
    fn against(self, used: Use) -> Timestamp {
        match used {
            Use::Refers => self.removed,
            Use::Removes => self.referenced,
        }
    }

    fn last(self) -> Timestamp {
        self.referenced.max(self.removed)
    }
}

/// A use of a key, or of more keys than are listed, by a transaction that has read the tables at
/// `since`.
struct Used<'a> {
    used: Use,
    shard: ShardId,
    constraint: GlobalId,
    key: Option<&'a Row>,
    since: Timestamp,
}

impl<'a> Used<'a> {
    fn of(check: &'a Check) -> Option<Used<'a>> {
        let (used, (shard, constraint, key, since)) = match check {
            Check::KeyReferenced {
                shard,
                constraint,
                key,
                since,
            } => (Use::Refers, (shard, constraint, key, since)),
            Check::KeyRemoved {
                shard,
                constraint,
                key,
                since,
            } => (Use::Removes, (shard, constraint, key, since)),
            Check::ShardUnchanged { .. }
            | Check::KeyUnchanged { .. }
            | Check::CatalogUnchanged { .. }
            | Check::RightsUnchanged { .. }
            | Check::SchemaNamed { .. }
            | Check::SequenceUnchanged { .. }
            | Check::RowsUnchanged { .. }
            | Check::ColumnsUnchanged { .. }
            | Check::KeyExists { .. }
            | Check::Locks(_)
            | Check::KeyKept { .. }
            | Check::Proven(_)
            | Check::Loaded(_)
            | Check::LocksHeld { .. } => return None,
        };
        Some(Used {
            used,
            shard: *shard,
            constraint: *constraint,
            key: key.as_ref(),
            since: *since,
        })
    }

    /// Nodes compare the outcomes that depend on this hash, so it must never change.
    fn hash(&self, key: &Row) -> u64 {
        let bytes = key.as_ref().as_bytes();
        xxhash_rust::xxh3::xxh3_64_with_seed(bytes, self.constraint.0)
    }
}

impl KeyUses {
    fn list(hash: u64) -> usize {
        (hash % LISTS as u64) as usize
    }

    fn find(&self, hash: u64) -> Times {
        let list = self.keys.get(Self::list(hash));
        let found = list.and_then(|list| {
            let at = list.binary_search_by_key(&hash, |key| key.hash).ok()?;
            Some(list[at].times)
        });
        found.unwrap_or_default()
    }

    fn note(&mut self, used: &Used<'_>, ts: Timestamp, floor: Timestamp) {
        let tables = Arc::make_mut(&mut self.tables);
        let table = tables.entry(used.shard).or_default();
        table.any.note(used.used, ts);
        let Some(key) = used.key else {
            table.all.note(used.used, ts);
            return;
        };
        let hash = used.hash(key);
        let lists = Arc::make_mut(&mut self.keys);
        lists.resize_with(LISTS, Arc::default);
        let list = Arc::make_mut(&mut lists[Self::list(hash)]);
        if list.len() == list.capacity() {
            list.retain(|key| key.times.last() > floor);
        }
        match list.binary_search_by_key(&hash, |key| key.hash) {
            Ok(at) => list[at].times.note(used.used, ts),
            Err(at) => {
                let mut times = Times::default();
                times.note(used.used, ts);
                list.insert(at, KeyUse { hash, times });
            }
        }
    }

    /// The notes that matter to transactions that have read at `floor` or later.
    pub(super) fn keys_after(&self, floor: Timestamp) -> impl Iterator<Item = KeyUse> {
        let keys = self.keys.iter().flat_map(|list| list.iter().copied());
        keys.filter(move |key| key.times.last() > floor)
    }

    pub(super) fn tables(&self) -> &BTreeMap<ShardId, TableUse> {
        &self.tables
    }

    /// Adds notes from a snapshot, in their order there.
    pub(super) fn restore_keys(&mut self, keys: Vec<KeyUse>) {
        let lists = Arc::make_mut(&mut self.keys);
        lists.resize_with(LISTS, Arc::default);
        for key in keys {
            Arc::make_mut(&mut lists[Self::list(key.hash)]).push(key);
        }
    }

    pub(super) fn restore_tables(&mut self, tables: BTreeMap<ShardId, TableUse>) {
        self.tables = Arc::new(tables);
    }
}

impl State {
    /// Refuses a use of a key if a conflicting one was committed after `since`. Other checks pass.
    pub(super) fn check_key_use(&self, check: &Check) -> Result<(), Outcome> {
        let Some(used) = Used::of(check) else {
            return Ok(());
        };
        if !self.shards.contains_key(&used.shard) {
            return Err(Outcome::CatalogMoved);
        }
        let table = self.key_uses.tables.get(&used.shard);
        let table = table.copied().unwrap_or_default();
        let is_older = |times: Times| times.against(used.used) <= used.since;
        let passes = is_older(table.any)
            || match used.key {
                None => false,
                // Notes from before the floor may be gone.
                Some(key) => {
                    used.since >= self.read_floor
                        && is_older(table.all)
                        && is_older(self.key_uses.find(used.hash(key)))
                }
            };
        passes.then_some(()).ok_or(Outcome::Conflict {
            shard: Some(used.shard),
        })
    }

    /// Notes the uses of keys by a transaction that commits at `ts`.
    pub(super) fn note_key_uses(&mut self, checks: &[Check], ts: Timestamp) {
        for used in checks.iter().filter_map(Used::of) {
            self.key_uses.note(&used, ts, self.read_floor);
        }
    }
}
