//! The parts of a table, or of updates to it: one tree for its rows, and one for each index.

use std::sync::Arc;

use parts::PartId;
use parts::{Part, Run, Sums};
use repr::Timestamp;
use serde::{Deserialize, Serialize};

use super::TreeKey;

/// A log-structured merge tree. Its content is the sum of its runs, so their order does not matter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Tree {
    pub key: TreeKey,
    pub runs: Vec<Run>,
}

impl Tree {
    pub(crate) fn sums(&self) -> Sums {
        self.runs.iter().map(Run::sums).sum()
    }

    pub fn has_part(&self, id: PartId) -> bool {
        self.runs
            .iter()
            .flat_map(Run::parts)
            .any(|part| part.id == id)
    }

    pub fn bytes(&self) -> u64 {
        self.runs.iter().map(Run::bytes).sum()
    }
}

/// Trees with the same updates.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Forest {
    /// The first one has the rows.
    pub trees: Vec<Tree>,
}

impl Forest {
    pub fn is_empty(&self) -> bool {
        self.row_runs().is_empty()
    }

    pub fn row_runs(&self) -> &[Run] {
        self.trees.first().map_or(&[], |tree| &tree.runs)
    }

    pub fn row_key(&self) -> &TreeKey {
        self.trees
            .first()
            .map_or(&TreeKey::Hashed, |tree| &tree.key)
    }

    /// The trees that can be derived from the rows.
    pub fn index_trees(&self) -> &[Tree] {
        self.trees.get(1..).unwrap_or_default()
    }

    pub fn keys(&self) -> Vec<TreeKey> {
        self.trees.iter().map(|tree| tree.key.clone()).collect()
    }

    pub fn tree(&self, key: &TreeKey) -> Option<&Tree> {
        self.trees.iter().find(|tree| tree.key == *key)
    }

    pub fn parts(&self) -> impl Iterator<Item = &Arc<Part>> {
        self.trees
            .iter()
            .flat_map(|tree| &tree.runs)
            .flat_map(Run::parts)
    }

    pub fn has_deletions(&self) -> bool {
        self.row_runs()
            .iter()
            .flat_map(Run::parts)
            .any(|part| part.stats.deletions > 0)
    }

    pub fn sums(&self) -> Sums {
        self.trees.first().map(Tree::sums).unwrap_or_default()
    }

    /// Whether all trees that have an entry for each row count the same number of rows.
    pub fn is_consistent(&self) -> bool {
        let rows = self.sums().count;
        let mut complete = self.trees.iter().filter(|tree| !tree.key.is_sparse());
        !self.row_key().is_sparse() && complete.all(|tree| tree.sums().count == rows)
    }

    /// Whether `more` has all trees of this one.
    pub fn accepts(&self, more: &Forest) -> bool {
        self.is_empty()
            || more.is_empty()
            || self.row_key() == more.row_key()
                && self.trees.iter().all(|tree| more.tree(&tree.key).is_some())
    }

    /// Adds the runs of a forest that this forest [accepts](Forest::accepts). Returns the added
    /// parts.
    pub(crate) fn add(&mut self, more: &Forest) -> Vec<Arc<Part>> {
        if more.is_empty() {
            return vec![];
        }
        if self.is_empty() {
            self.clone_from(more);
            return self.parts().cloned().collect();
        }
        let mut taken = vec![];
        for tree in &mut self.trees {
            let runs = &more.tree(&tree.key).expect("the forest was accepted").runs;
            taken.extend(runs.iter().flat_map(Run::parts).cloned());
            tree.runs.extend_from_slice(runs);
        }
        taken
    }

    /// The same updates, all at this time.
    pub(crate) fn at(&self, ts: Timestamp) -> Forest {
        let at = |tree: &Tree| Tree {
            key: tree.key.clone(),
            runs: tree.runs.iter().map(|run| run.at(ts)).collect(),
        };
        Forest {
            trees: self.trees.iter().map(at).collect(),
        }
    }
}
