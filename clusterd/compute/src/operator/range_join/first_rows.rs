//! The insertions into a key whose trees are empty, as when a view is built.
//!
//! The larger side is entered first. It finds no partner yet, so its tree is built in bulk. The rows of the
//! other side are then matched as any changes are. If the time has deletions too, that is done for all
//! rows, because a deletion may cancel an insertion.

use super::pending::Pending;
use super::tree::{Entry, Order, Tally, Tree, TreeBuilder};
use crate::pace;

/// A run is sorted in one piece.
const RUN_ENTRIES_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct FirstRows {
    /// By side. All but the last run are full.
    runs: [Vec<Vec<Entry>>; 2],
    /// With its side.
    builder: Option<(usize, TreeBuilder)>,
}

impl FirstRows {
    pub fn add(&mut self, side: usize, entry: Entry, tally: &mut Tally) {
        tally.count(&entry.0, 1);
        match self.runs[side].last_mut() {
            Some(run) if run.len() < RUN_ENTRIES_MAX => run.push(entry),
            Some(_) | None => self.runs[side].push(vec![entry]),
        }
    }

    /// Moves some rows to a tree or to `pending`. Returns false if none were left.
    pub fn hand_over(
        &mut self,
        trees: &mut [Tree; 2],
        orders: [Order; 2],
        pending: &mut Pending,
        tally: &mut Tally,
    ) -> bool {
        if let Some((side, builder)) = &mut self.builder {
            if let Some(run) = self.runs[*side].pop() {
                builder.add_run(run, tally);
            } else if let Some(tree) = builder.build_leaf(tally) {
                trees[*side] = tree;
                self.builder = None;
            }
            return true;
        }
        let [left, right] = self
            .runs
            .each_ref()
            .map(|runs| (runs.len(), runs.last().map(Vec::len)));
        let side = usize::from(left < right);
        let Some(run) = self.runs[side].pop() else {
            return false;
        };
        if pending.is_empty() && trees.iter().all(Tree::is_empty) {
            let (_, builder) = self.builder.insert((side, TreeBuilder::new(orders[side])));
            builder.add_run(run, tally);
        } else {
            tally.steps += run.len();
            for (item, diff) in run {
                tally.count(&item, -1);
                pending.add((side, item), diff, tally);
            }
        }
        true
    }
}

impl Drop for FirstRows {
    fn drop(&mut self) {
        for runs in self.runs.iter_mut().filter(|runs| !runs.is_empty()) {
            pace::discard(std::mem::take(runs).into_iter().flatten());
        }
    }
}
