//! The states of groups that are too large to be loaded for each change.
//!
//! A state leaves the cache while its changes are applied, so none is evicted before its output has been
//! emitted.

use super::GroupLogic;
use super::table::Table;
use crate::pace;
use crate::trace::budget::{Account, Usage};
use crate::trace::resources::Resources;
use repr::Row;
use std::rc::Rc;

/// The cache offers only this fraction of itself for eviction, so that traces of a similar size go
/// first: the rows of a cached group are not read.
const EVICTED_PART: usize = 4;

pub struct GroupCache<L: GroupLogic> {
    table: Table<Box<L::State>>,
    groups: usize,
    /// Of the keys and the states.
    bytes: usize,
    /// See [`GroupLogic::unloadable_bytes`].
    unloadable_bytes: usize,
    account: Rc<Account>,
}

impl<L: GroupLogic> GroupCache<L> {
    pub fn new(resources: &Resources) -> Self {
        GroupCache {
            table: Table::new(),
            groups: 0,
            bytes: 0,
            unloadable_bytes: 0,
            account: resources.new_account(),
        }
    }

    pub fn take(&mut self, key: &Row) -> Option<Box<L::State>> {
        if self.groups == 0 {
            return None;
        }
        self.table
            .remove(key)
            .inspect(|state| self.subtract(key, state))
    }

    pub fn insert(&mut self, key: Row, state: Box<L::State>) {
        self.groups += 1;
        self.bytes += bytes_of::<L>(&key, &state);
        self.unloadable_bytes += L::unloadable_bytes(&state);
        self.table.insert(key, state);
    }

    fn subtract(&mut self, key: &Row, state: &L::State) {
        self.groups -= 1;
        self.bytes -= bytes_of::<L>(key, state);
        self.unloadable_bytes -= L::unloadable_bytes(state);
    }

    /// A page is much quicker to read again than its group. Returns whether that has freed enough for now.
    fn unload_pages(&mut self) -> bool {
        let (mut before, mut after) = (0, 0);
        for state in self.table.candidates() {
            before += L::heap_bytes(state);
            self.unloadable_bytes -= L::unloadable_bytes(state);
            L::unload(state);
            after += L::heap_bytes(state);
        }
        self.bytes = self.bytes - before + after;
        after < before - before / EVICTED_PART
    }

    /// Evicts small groups if the worker has asked for memory. `other_bytes` are those of the states that
    /// are not in the cache.
    pub fn account_memory(&mut self, other_bytes: usize) {
        if self.account.take_eviction() && !self.unload_pages() && self.groups > 1 {
            let cost = |(_, state): &(Row, Box<L::State>)| L::eviction_cost(state);
            let evicted = self.table.remove_light(cost);
            evicted
                .iter()
                .for_each(|(key, state)| self.subtract(key, state));
            pace::discard(evicted);
        }
        self.account.set(Usage {
            memory_bytes: self.table.bytes() + self.bytes + other_bytes,
            // The only group would be loaded again at the next change.
            evictable_bytes: if self.groups > 1 {
                self.bytes / EVICTED_PART
            } else {
                self.unloadable_bytes
            },
            ..Usage::default()
        });
    }
}

/// Keys count by their length, because their clones need not have the same capacity.
pub fn bytes_of<L: GroupLogic>(key: &Row, state: &L::State) -> usize {
    let key_bytes = if key.byte_len() < size_of::<Row>() {
        0
    } else {
        key.byte_len()
    };
    key_bytes + size_of::<L::State>() + L::heap_bytes(state)
}
