//! Changing the keys and columns of a shard that has rows.
//!
//! A batch has an index for each key. Making one takes about 100 ns per row, which is too long for
//! apply, and does not change the state. So apply only says which keys there are. An index is made
//! before the commit: by the session that checks whether the rows have distinct keys, and on other
//! nodes for `state::NewKeys`. Otherwise the thread that merges batches or the next write to the
//! table makes the index.

use std::sync::Arc;

use repr::{Diff, Row, Timestamp};

use super::batch::{Batch, hash_row_key};
use super::order::KeepRunning;
use super::{KeySpace, Layout, Shard};

/// Number of rows processed between two calls of a [`KeepRunning`].
const CHECK_ROWS: usize = 1 << 12;

/// The rows have distinct keys, or a key that more than one row has.
pub type Uniqueness = Result<(), Row>;

impl Batch {
    /// Builds and keeps the index for a key that the shard is about to get.
    pub fn prepare_index(&self, space: &KeySpace) {
        self.prepared(space).get_or_init(|| self.index(space));
    }
}

impl Shard {
    /// Whether the rows at `ts` have distinct keys in a key space. Makes the indexes for it.
    /// Returns `None` if the caller no longer waits.
    ///
    /// This check is for a session's private state: in the committed state, rows always have
    /// distinct keys.
    pub fn check_unique(
        &self,
        space: usize,
        ts: Timestamp,
        go_on: KeepRunning<'_>,
    ) -> Option<Uniqueness> {
        let checked = self.look_for_duplicate(space, ts, go_on);
        if !matches!(checked, Some(Ok(()))) {
            for batch in &self.batches {
                batch.forget_prepared(&self.spaces[space]);
            }
        }
        checked
    }

    fn look_for_duplicate(
        &self,
        number: usize,
        ts: Timestamp,
        go_on: KeepRunning<'_>,
    ) -> Option<Uniqueness> {
        let space = &self.spaces[number];
        let visible = |batch: &&Arc<Batch>| batch.time_min() <= ts && !batch.has_ended(ts);
        let mut indexed = vec![];
        for batch in self.batches.iter().filter(visible) {
            if !go_on() {
                return None;
            }
            indexed.push((batch, batch.index_of(number, space)));
        }
        let mut checked = 0usize;
        for (batch, _) in &indexed {
            for row in 0..batch.rows() {
                checked += 1;
                if checked.is_multiple_of(CHECK_ROWS) && !go_on() {
                    return None;
                }
                if batch.count_at(row, ts) <= 0 {
                    continue;
                }
                let Some(key) = space.key(batch.row(row)) else {
                    continue;
                };
                let hash = hash_row_key(key.as_ref());
                let counts = indexed.iter().flat_map(|(other, index)| {
                    let same = other.find_in(index, space, key.as_ref(), hash, ts);
                    same.map(|row| other.count_at(row, ts))
                });
                if counts.fold(0, Diff::wrapping_add) > 1 {
                    return Some(Err(key));
                }
            }
        }
        Some(Ok(()))
    }

    /// Replaces the keys, and adds columns at the end. The caller vouches that no two rows have the
    /// same key.
    pub fn change(&mut self, arity: usize, layout: Layout, spaces: Vec<KeySpace>) {
        for (_, earlier) in self
            .stored
            .iter_mut()
            .flat_map(|stored| &mut Arc::make_mut(stored).earlier)
        {
            Arc::make_mut(earlier).change(arity, layout.clone(), spaces.clone());
        }
        let spaces = spaces.into_iter().map(|space| space.stored_as(&layout));
        let spaces: Arc<[KeySpace]> = spaces.collect();
        (self.arity, self.layout) = (arity, layout);
        if self.spaces == spaces {
            return;
        }
        let gone = || self.spaces.iter().filter(|old| !spaces.contains(old));
        for batch in &mut self.batches {
            gone().for_each(|space| batch.forget_prepared(space));
            *batch = Arc::new(batch.with_keys(&self.spaces, &spaces));
        }
        self.spaces = spaces;
    }

    /// Makes the key indexes that are missing, so that the next write does not have to.
    pub fn make_indexes(&self) {
        for batch in &self.batches {
            for (space, keys) in self.spaces.iter().enumerate() {
                batch.index_of(space, keys);
            }
        }
    }
}
