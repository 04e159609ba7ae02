//! Builds a tree from the bottom up, in short steps.
//!
//! The entries arrive in *runs*, each of which is sorted at once. A heap merges the runs into one leaf after
//! another. When a level has enough nodes for a parent, they become a node of the next level.
//!
//! ```text
//! runs (1 5 6) (2 3 4)      leaves (1 2) (3 4) (5 6)      tree [ [(1 2) (3 4)] [(5 6)] ]
//! ```

use super::{CHILDREN_MAX, Child, Entry, Item, LEAF_ITEMS_MAX, Node, Order, Tally, Tree};
use crate::pace;
use std::cmp::Ordering;
use std::collections::binary_heap::{BinaryHeap, PeekMut};
use std::mem::take;

/// New nodes have room to grow.
const LEAF_ITEMS: usize = LEAF_ITEMS_MAX * 3 / 4;
const CHILDREN: usize = CHILDREN_MAX * 3 / 4;

pub(in crate::operator::range_join) struct TreeBuilder {
    order: Order,
    runs: BinaryHeap<SortedRun>,
    /// The nodes that have no parent yet, by their height.
    levels: Vec<Vec<Child>>,
}

/// At least one entry, the least last. The run with the least entry is the greatest.
struct SortedRun {
    entries: Vec<Entry>,
    order: Order,
    /// The abbreviated key of the least entry, which the heap compares without a cache miss.
    least_key: i64,
}

impl TreeBuilder {
    pub fn new(order: Order) -> TreeBuilder {
        TreeBuilder {
            order,
            runs: BinaryHeap::new(),
            levels: vec![],
        }
    }

    /// The entries must be in the tally, and have positive multiplicities. No leaf may have been built.
    pub fn add_run(&mut self, mut entries: Vec<Entry>, tally: &mut Tally) {
        let order = self.order;
        tally.steps += entries.len();
        // The second sort takes one pass unless some abbreviated keys are equal.
        entries.sort_by_cached_key(|(item, _)| !order.abbreviated_key(item));
        entries.sort_by(|(a, _), (b, _)| order.against(a)(b));
        if let Some((least, _)) = entries.last() {
            self.runs.push(SortedRun {
                least_key: order.abbreviated_key(least),
                entries,
                order,
            });
        }
    }

    /// Returns the tree if that was its last leaf.
    pub fn build_leaf(&mut self, tally: &mut Tally) -> Option<Tree> {
        let entries = self.take_least(tally);
        let mut node = Node::Leaf(entries);
        let is_last = self.runs.is_empty();
        for level in &mut self.levels {
            level.push(into_child(node, self.order));
            if level.len() < CHILDREN && !is_last {
                return None;
            }
            node = Node::Inner(take(level));
        }
        if is_last {
            return Some(Tree { root: node });
        }
        self.levels.push(vec![into_child(node, self.order)]);
        None
    }

    /// The consolidated entries of the next leaf.
    fn take_least(&mut self, tally: &mut Tally) -> Vec<Entry> {
        let known = self.runs.peek().map_or(0, |run| run.entries.len());
        let mut leaf: Vec<Entry> = Vec::with_capacity(known.min(LEAF_ITEMS));
        while let Some(mut run) = self.runs.peek_mut() {
            let is_full = leaf.len() == LEAF_ITEMS;
            match leaf.last_mut() {
                Some((last, count)) if last == run.least() => {
                    tally.count(last, -1);
                    *count += run.pop().1;
                }
                Some(_) | None if is_full => break,
                Some(_) | None => leaf.push(run.pop()),
            }
            tally.steps += 1;
            if run.entries.is_empty() {
                PeekMut::pop(run);
            }
        }
        leaf.shrink_to_fit();
        leaf
    }
}

impl Drop for TreeBuilder {
    fn drop(&mut self) {
        if !self.runs.is_empty() {
            pace::discard(take(&mut self.runs).into_iter().flat_map(|run| run.entries));
            // A tree frees its nodes in pieces.
            for level in take(&mut self.levels) {
                drop(Tree {
                    root: Node::Inner(level),
                });
            }
        }
    }
}

fn into_child(node: Node, order: Order) -> Child {
    let least = match &node {
        Node::Leaf(entries) => &entries[0].0,
        Node::Inner(children) => &children[0].separator,
    };
    Child::new(least.clone(), node, order)
}

impl SortedRun {
    #[inline]
    fn least(&self) -> &Item {
        &self.entries.last().expect("a run has an entry").0
    }

    /// Frees memory as the tree takes more, because the tally counts each entry once.
    fn pop(&mut self) -> Entry {
        if self.entries.len().max(LEAF_ITEMS_MAX) < self.entries.capacity() / 2 {
            self.entries.shrink_to_fit();
        }
        if let [.., (next, _), _] = &self.entries[..] {
            self.least_key = self.order.abbreviated_key(next);
        }
        self.entries.pop().expect("a run has an entry")
    }
}

impl Ord for SortedRun {
    #[inline]
    fn cmp(&self, other: &SortedRun) -> Ordering {
        other
            .least_key
            .cmp(&self.least_key)
            .then_with(|| self.order.against(self.least())(other.least()))
    }
}

impl PartialOrd for SortedRun {
    #[inline]
    fn partial_cmp(&self, other: &SortedRun) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for SortedRun {
    fn eq(&self, other: &SortedRun) -> bool {
        self.least() == other.least()
    }
}

impl Eq for SortedRun {}
