//! Applies seals, flushes and merges. Their results are checked by their sums, without reading them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::session::Gateway;
use fault_injection::Bug;
use parts::{Part, Run, Store, Sums};
use repr::{Feature, ShardId};
use table_engine::shard::{Forest, Shard, StoreHandle, TreeKey};
use table_engine::table::{LoadWriter, TableIndex};

use super::State;
use crate::Outcome;
use crate::command::{COMMAND_BYTES_MAX, Holders, PartOp};

/// A log entry must be able to delete a loaded row.
const ROW_BYTES_MAX: usize = COMMAND_BYTES_MAX - 1024;

/// The parts that an entry has named.
type AddedParts = Result<Vec<Arc<Part>>, Outcome>;

fn other_content() -> Outcome {
    Outcome::Invalid {
        reason: "the parts have another content than what they replace".to_owned(),
    }
}

impl State {
    /// Lets the readers of this state, and of those that follow from it, reach parts.
    pub fn attach(&mut self, store: Arc<dyn Store>) {
        self.store = StoreHandle(Some(store));
        let stored: Vec<_> = self
            .shards()
            .filter(|shard| shard.stored().is_some())
            .map(|shard| shard.id)
            .collect();
        for id in stored {
            for (_, earlier) in &mut Arc::make_mut(&mut self.shards[&id])
                .stored_mut(&self.store)
                .earlier
            {
                Arc::make_mut(earlier).stored_mut(&self.store);
            }
        }
    }

    /// The progress of sources and sinks stays in memory, because apply reads it.
    pub fn may_have_parts(&self, shard: ShardId) -> bool {
        let item = self
            .catalog
            .items
            .owner_of(shard)
            .and_then(|id| self.catalog.item(id));
        self.catalog.level.has(Feature::Parts) && item.is_some_and(|item| !item.has_progress())
    }

    /// The trees that a table should have: its rows, its other keys, and the indexes and foreign keys
    /// that no other tree serves.
    pub fn wanted_trees(&self, shard: &Shard) -> Vec<TreeKey> {
        let (mut keys, mut indexes) = (vec![TreeKey::Hashed], vec![]);
        if let Some(item) = self
            .catalog
            .items
            .owner_of(shard.id)
            .and_then(|id| self.catalog.item(id))
            && let Some(table) = item.as_table()
        {
            if let Some((_, primary)) = table
                .keys
                .iter()
                .zip(shard.key_spaces())
                .find(|(key, _)| key.kind.is_primary())
            {
                keys[0] = primary.tree_key().clone();
            }
            let declared = self.catalog.indexes_on(item.id);
            indexes
                .extend(declared.flat_map(|(item, _)| TableIndex::all_of(&self.catalog, item.id)));
            // The index of a TTL has the id of its table.
            indexes.extend(TableIndex::all_of(&self.catalog, item.id));
            let foreign_keys = self.catalog.rules.foreign_keys(item.id);
            indexes.extend(foreign_keys.map(|key| TableIndex::ordered_by(&key.columns)));
        }
        for space in shard.key_spaces() {
            if !keys.contains(space.tree_key()) {
                keys.push(space.tree_key().clone());
            }
        }
        let mut wanted = Vec::from_iter(indexes.iter().map(|index| index.tree_key(shard.layout())));
        // A key comes before those that it starts with, so that its tree serves them.
        wanted.sort_by_cached_key(|key| Reverse(key.columns()));
        for index in wanted {
            if !keys.iter().any(|key| key.starts_with(&index)) {
                keys.push(index);
            }
        }
        keys
    }

    /// The table and the tree of a part that can be derived from the table's rows.
    pub fn index_tree_of(&self, part: parts::PartId) -> Option<(ShardId, TreeKey)> {
        let shard = self.shard(self.parts().get(&part)?.shard)?;
        let tree = shard
            .forest()
            .index_trees()
            .iter()
            .find(|tree| tree.has_part(part))?;
        Some((shard.id, tree.key.clone()))
    }

    /// The trees that a flush or a load has to write.
    pub fn written_trees(&self, shard: &Shard) -> Vec<TreeKey> {
        if shard.has_parts() {
            shard.forest().keys()
        } else {
            self.wanted_trees(shard)
        }
    }

    /// `truncates`: the load replaces all rows.
    pub fn load_writer(&self, id: ShardId, truncates: bool) -> parts::Result<LoadWriter> {
        let shard = self.shard(id).ok_or_else(repr::SqlError::conflict)?;
        let keys = if truncates {
            self.wanted_trees(shard)
        } else {
            self.written_trees(shard)
        };
        Ok(LoadWriter::new(
            self.store.get()?,
            shard,
            &keys,
            truncates,
            ROW_BYTES_MAX,
        ))
    }

    pub(super) fn part_op(&mut self, op: &PartOp) -> AddedParts {
        match op {
            PartOp::Seal { shard } => self.seal(*shard)?,
            PartOp::Flush {
                shard,
                sealed_at,
                forest,
                holders,
            } => return self.flush(*shard, *sealed_at, forest, holders),
            PartOp::Merge {
                shard,
                tree,
                inputs,
                outputs,
                holders,
            } => return self.replace_runs(*shard, tree, inputs, outputs, holders),
            PartOp::SetTrees {
                shard,
                keys,
                inputs,
                built,
                holders,
            } => return self.set_trees(*shard, keys, inputs, built, holders),
            PartOp::DropGenerations { shard } => self.drop_generations(*shard),
            PartOp::AddCopies { gateway, parts } => {
                self.check_running(*gateway)?;
                for id in parts {
                    if let Some(listed) = self.manifest.parts.get_mut(id) {
                        listed.holders.insert(gateway.node);
                    }
                }
            }
            PartOp::DropCopies { gateway, parts } => {
                self.check_running(*gateway)?;
                let placement = self.part_placement();
                let listed = parts.iter().filter_map(|id| self.parts().get(id));
                let spare: Vec<_> = listed
                    .filter(|listed| placement.is_spare_copy(listed, gateway.node))
                    .map(|listed| listed.part.id)
                    .collect();
                for id in &spare {
                    self.manifest.parts[id].holders.remove(&gateway.node);
                }
            }
            PartOp::Abandon {
                gateway,
                below,
                open,
            } => {
                self.check_running(*gateway)?;
                self.manifest.abandon(*gateway, *below, open);
            }
            PartOp::SetPolicy(policy) => Arc::make_mut(&mut self.manifest.rules)
                .policy
                .clone_from(policy),
            PartOp::SetFull { gateway, since } => {
                self.check_running(*gateway)?;
                let full = &mut Arc::make_mut(&mut self.manifest.rules).full;
                if let Some(since) = since {
                    full.insert(gateway.node, *since);
                } else {
                    full.remove(&gateway.node);
                }
            }
        }
        Ok(vec![])
    }

    fn check_running(&self, gateway: Gateway) -> Result<(), Outcome> {
        if self.sessions.is_over(gateway) {
            Err(self.stale())
        } else {
            Ok(())
        }
    }

    fn shard_if(
        &self,
        id: ShardId,
        holds: impl FnOnce(&Shard) -> bool,
    ) -> Result<Arc<Shard>, Outcome> {
        self.shard(id)
            .filter(|shard| holds(shard))
            .cloned()
            .ok_or_else(|| self.stale())
    }

    fn seal(&mut self, id: ShardId) -> Result<(), Outcome> {
        self.shard_if(id, |shard| {
            shard.sealed_at().is_none() && self.may_have_parts(id)
        })?;
        let shard = Arc::make_mut(&mut self.shards[&id]);
        shard.seal(self.applied, &self.store);
        Ok(())
    }

    fn flush(
        &mut self,
        id: ShardId,
        sealed_at: u64,
        forest: &Forest,
        holders: &Holders,
    ) -> AddedParts {
        let seal = self
            .shard_if(id, |shard| shard.forest().accepts(forest))?
            .header()
            .seal;
        let seal = seal
            .filter(|seal| seal.index == sealed_at)
            .ok_or_else(|| self.stale())?;
        // The hashes of batches are seeded by their shard, and those of parts are not.
        if !forest.is_consistent()
            || (Sums {
                hash: seal.sums.hash,
                ..forest.sums()
            }) != seal.sums
        {
            return Err(other_content());
        }
        self.check_new_parts(forest.parts(), holders)?;
        let shard = Arc::make_mut(&mut self.shards[&id]);
        let named = shard.replace_sealed(seal, forest, &self.store);
        self.manifest.add(id, &named, holders);
        Ok(named)
    }

    fn replace_runs(
        &mut self,
        id: ShardId,
        key: &TreeKey,
        inputs: &[u64],
        outputs: &[Run],
        holders: &Holders,
    ) -> AddedParts {
        let mut forest = self.shard_if(id, Shard::has_parts)?.forest().clone();
        let tree = forest
            .trees
            .iter_mut()
            .find(|tree| tree.key == *key)
            .ok_or_else(|| self.stale())?;
        let old: Vec<Run> = tree
            .runs
            .extract_if(.., |run| inputs.contains(&run.fingerprint()))
            .collect();
        if old.len() != inputs.len() {
            return Err(self.stale());
        }
        // Parts that stay keep their identity, by which this node knows that they are in use.
        let mut dropped: BTreeMap<_, _> = old
            .iter()
            .flat_map(|run| &*run.0)
            .map(|listed| (listed.part.id, listed))
            .collect();
        let mut named = vec![];
        let mut intern = |listed: &parts::PartRef| {
            dropped.remove(&listed.part.id).cloned().unwrap_or_else(|| {
                named.push(Arc::clone(&listed.part));
                listed.clone()
            })
        };
        let new: Vec<Run> = outputs
            .iter()
            .filter(|run| !run.is_empty())
            .map(|run| run.0.iter().map(&mut intern).collect())
            .collect();
        if new.iter().map(Run::sums).sum::<Sums>() != old.iter().map(Run::sums).sum()
            && !Bug::MergeLosesRow.is_active()
        {
            return Err(other_content());
        }
        self.check_new_parts(&named, holders)?;
        tree.runs.extend(new);
        self.manifest
            .remove(dropped.values().map(|listed| &listed.part));
        self.manifest.add(id, &named, holders);
        self.set_forest(id, forest);
        Ok(named)
    }

    fn set_trees(
        &mut self,
        id: ShardId,
        keys: &[TreeKey],
        inputs: &[u64],
        built: &Forest,
        holders: &Holders,
    ) -> AddedParts {
        let shard = self.shard_if(id, |shard| {
            shard
                .forest()
                .row_runs()
                .iter()
                .map(Run::fingerprint)
                .eq(inputs.iter().copied())
        })?;
        let old = shard.forest();
        let kept = |key: &TreeKey| {
            old.tree(key)
                .filter(|_| keys.contains(key) && keys[0] == *old.row_key())
        };
        let trees = keys
            .iter()
            .map(|key| kept(key).or_else(|| built.tree(key)).cloned());
        let forest = Forest {
            trees: trees.collect::<Option<_>>().ok_or_else(|| self.stale())?,
        };
        if !forest.is_consistent() || forest.sums() != old.sums() {
            return Err(other_content());
        }
        let changed = |forest: &Forest| -> Vec<_> {
            let trees = forest.trees.iter().filter(|tree| kept(&tree.key).is_none());
            trees
                .flat_map(|tree| &tree.runs)
                .flat_map(Run::parts)
                .cloned()
                .collect()
        };
        let named = changed(&forest);
        self.check_new_parts(&named, holders)?;
        self.manifest.remove(&changed(old));
        self.manifest.add(id, &named, holders);
        self.set_forest(id, forest);
        Ok(named)
    }

    /// If all rows have cancelled out, so have the entries of the other trees.
    fn set_forest(&mut self, id: ShardId, mut forest: Forest) {
        if forest.is_empty() {
            self.manifest.remove(std::mem::take(&mut forest).parts());
        }
        Arc::make_mut(&mut self.shards[&id])
            .stored_mut(&self.store)
            .forest = forest;
    }

    pub(super) fn drop_generations(&mut self, id: ShardId) {
        let Some(since) = self
            .since(id)
            .filter(|_| !self.shards[&id].earlier().is_empty())
        else {
            return;
        };
        let stored = Arc::make_mut(&mut self.shards[&id]).stored_mut(&self.store);
        for (_, shard) in stored.earlier.extract_if(.., |(ended, _)| *ended <= since) {
            self.manifest.remove(shard.parts());
        }
    }
}
