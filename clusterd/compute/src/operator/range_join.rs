//! Range joins: rows find their partners by a key and by up to two inequalities.
//!
//! A row is kept as its two *operands*, which the inequalities compare, and its *payload*: the
//! columns that the join's MFP reads. For each key, each side has a search tree (`tree.rs`). When a
//! time is complete, its changes are taken one after another: each is matched with the other side's
//! tree and entered into its own. A join is linear in each side, so that adds up to the change of
//! the join in any order.
//!
//! A row has *moved* if it is deleted and one with the same payload is inserted. The partners that
//! both have would be retracted and inserted again, so only the others are read. That is what a
//! changing scalar costs, and an interval that is cut short:
//!
//! ```text
//! a.x > b.mean, and the output is a.x
//!
//! time  a          b          read    output
//! 1     1 4 6 9    +5         6 9     +6 +9
//! 2                -5 +3      4       +4
//! ```
//!
//! A key has no trees while its rows are only inserted, and one side has a single row (`lists.rs`).
//!
//! All rows of a key are on one worker. The operator relies on the total order of time.

mod first_rows;
mod keys;
mod lists;
mod pending;
#[cfg(test)]
mod tests;
mod tree;

use crate::data::types::*;
use crate::operator::channel::KeyedRows;
use crate::operator::groups::{GroupLogic, maintain};
use crate::operator::outputs::Changes;
use crate::operator::row_mfp::{ApplyToUpdate, RowMfp};
use crate::trace::footprint::Footprint;
use first_rows::FirstRows;
use keys::side_and_item;
use lists::Lists;
use pending::Pending;
use plan::lir::RangeJoin;
use plan::scalar::func::deferred::decode_error;
use repr::{Row, RowRef};
use tree::{Entry, Item, ItemRef, Order, Search, Tally, Tree};

pub use keys::keying;

/// The rows of the join and its errors, given the outputs of [`keying`] for both sides.
pub fn range_join<'s>(
    sides: KeyedRows<'s>,
    plan: &RangeJoin,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Rows<'s>) {
    maintain(sides, Matcher::new(plan), footprint, name)
}

/// The columns of a side that the join's MFP reads.
fn payload_columns(plan: &RangeJoin, side: usize) -> Vec<usize> {
    let start = side * plan.arities[0];
    let read = plan.closure.demand();
    read.range(start..start + plan.arities[side])
        .map(|c| c - start)
        .collect()
}

struct Matcher {
    orders: [Order; 2],
    /// Over the two payloads.
    closure: RowMfp,
    tally: Tally,
}

/// The rows of one key.
#[derive(Default)]
struct Sides {
    /// `None` before the first row, and when the rows are in the trees.
    lists: Option<Box<Lists>>,
    trees: [Tree; 2],
    /// Set from the first change at a time until all are matched.
    work: Option<Box<Work>>,
    /// Of the items in the trees and in `work`.
    bytes: usize,
}

#[derive(Default)]
struct Work {
    /// They are handed over before any pending change is matched.
    first_rows: Option<Box<FirstRows>>,
    pending: Pending,
    /// Changes that are in their tree already, and whose partners are being read.
    probes: Vec<Probe>,
}

struct Probe {
    side: usize,
    item: Item,
    diff: WideDiff,
    search: Search,
}

impl Matcher {
    fn new(plan: &RangeJoin) -> Matcher {
        let read: Vec<usize> = plan.closure.demand().into_iter().collect();
        let mut closure = plan.closure.clone();
        closure.permute_input(&|c| read.partition_point(|r| *r < c), read.len());
        let widths = [0, 1].map(|side| payload_columns(plan, side).len());
        Matcher {
            orders: [0, 1].map(|side| Order::new(plan, side)),
            closure: RowMfp::new(&closure, &widths),
            tally: Tally::default(),
        }
    }

    /// Has the tally count the bytes of one key during some work on it.
    fn with_tally<R>(
        &mut self,
        state: &mut Sides,
        work: impl FnOnce(&mut Matcher, &mut Sides) -> R,
    ) -> R {
        self.tally.bytes = state.bytes;
        let result = work(self, state);
        state.bytes = self.tally.bytes;
        result
    }

    /// Returns whether all changes have been matched.
    fn match_pending(
        &mut self,
        state: &mut Sides,
        time: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> bool {
        while let Some(work) = &mut state.work {
            if *steps == 0 {
                return false;
            }
            if let Some(rows) = &mut work.first_rows {
                if !rows.hand_over(
                    &mut state.trees,
                    self.orders,
                    &mut work.pending,
                    &mut self.tally,
                ) {
                    work.first_rows = None;
                }
            } else if let Some(mut probe) = work.probes.pop() {
                let (tree, order) = (&state.trees[1 - probe.side], self.orders[1 - probe.side]);
                if let Some(leaf) = probe.search.next_leaf(tree, order) {
                    self.emit_matches(&probe, leaf, time, out);
                    work.probes.push(probe);
                }
            } else if !self.begin_next(&mut state.trees, work, time, out) {
                state.work = None;
            }
            *steps = steps.saturating_sub(1 + std::mem::take(&mut self.tally.steps));
        }
        true
    }

    /// Enters the next change into its tree, and with it the other half of a move. Returns whether
    /// there was a change.
    fn begin_next(
        &mut self,
        trees: &mut [Tree; 2],
        work: &mut Work,
        time: T,
        out: &mut Changes,
    ) -> bool {
        work.pending.sort(&mut self.tally);
        let Some(((side, item), diff)) = work.pending.pop() else {
            return false;
        };
        let moved = work.pending.pop_if(|(other_side, other), other_diff| {
            (other_diff, *other_side, &other.payload) == (-diff, side, &item.payload)
                && other.as_ref().failure() == item.as_ref().failure()
        });
        let moved = moved.map(|((_, other), _)| (Search::new(&other, Some(&item)), other));
        let search = Search::new(&item, moved.as_ref().map(|(_, other)| other));
        let mut begin = |search, item, diff| {
            let probe = Probe {
                side,
                item,
                diff,
                search,
            };
            work.probes.extend(self.begin(trees, probe, time, out));
        };
        begin(search, item, diff);
        if let Some((search, item)) = moved {
            begin(search, item, -diff);
        }
        true
    }

    /// Enters a change into its tree. Returns it if its partners are in more than one leaf, and
    /// else matches it at once.
    fn begin(
        &mut self,
        trees: &mut [Tree; 2],
        probe: Probe,
        time: T,
        out: &mut Changes,
    ) -> Option<Probe> {
        let (own, other, order) = (probe.side, 1 - probe.side, self.orders[probe.side]);

        let Some(leaf) = trees[other].only_leaf() else {
            trees[own].update(order, &probe.item, probe.diff, &mut self.tally);
            return Some(probe);
        };
        self.emit_matches(&probe, leaf, time, out);
        trees[own].update(order, &probe.item, probe.diff, &mut self.tally);
        None
    }

    fn emit_matches(&mut self, probe: &Probe, leaf: &[Entry], time: T, out: &mut Changes) {
        self.tally.steps += leaf.len();
        for (partner, count) in probe.search.matches(leaf, self.orders[1 - probe.side]) {
            self.emit_pair(
                probe.side,
                [probe.item.as_ref(), partner.as_ref()],
                time,
                probe.diff * *count,
                out,
            );
        }
    }

    /// The first of the pair is of this side.
    #[inline]
    fn emit_pair(
        &mut self,
        side: usize,
        pair: [ItemRef<'_>; 2],
        time: T,
        diff: WideDiff,
        out: &mut Changes,
    ) {
        let (left, right) = (pair[side], pair[1 - side]);
        let payloads = [left.payload(), right.payload()];
        let Some(failure) = left.failure().or(right.failure()) else {
            self.closure.apply(&payloads, time, diff, out);
            return;
        };
        // At time 0, so that a temporal filter does not keep the error from being retracted.
        match self.closure.evaluate(&payloads, 0) {
            Ok(None) => {}
            Ok(Some(_)) => out.push_err(&decode_error(failure), time, diff),
            Err(error) => out.push_err(&error, time, diff),
        }
    }

    /// Adds a row to the lists if they take it. Otherwise the key has trees afterwards.
    #[inline]
    fn add_to_lists(
        &mut self,
        state: &mut Sides,
        value: RowRef<'_>,
        diff: WideDiff,
        is_new: bool,
    ) -> bool {
        if Matcher::is_removable(state) {
            state.lists = Some(Box::default());
        }
        if let Some(lists) = state.lists.take_if(|lists| !lists.add(value, diff, is_new)) {
            self.with_tally(state, |matcher, state| matcher.build_trees(state, &lists));
        }
        state.lists.is_some()
    }

    fn build_trees(&mut self, state: &mut Sides, lists: &Lists) {
        for side in [0, 1] {
            let [matched, new] = lists
                .items(side)
                .map(|items| items.map(|(item, count)| (item.to_item(), count)));
            state.trees[side] = Tree::new(matched.collect(), self.orders[side], &mut self.tally);
            for (item, diff) in new {
                self.add_change(state, side, item, diff);
            }
        }
    }

    fn add_change(&mut self, state: &mut Sides, side: usize, item: Item, diff: WideDiff) {
        let work = state.work.get_or_insert_default();
        if diff > WideDiff::ZERO && state.trees.iter().all(Tree::is_empty) {
            let rows = work.first_rows.get_or_insert_default();
            rows.add(side, (item, diff), &mut self.tally);
        } else {
            work.pending.add((side, item), diff, &mut self.tally);
        }
    }
}

impl GroupLogic for Matcher {
    type State = Sides;

    fn apply_row(&mut self, state: &mut Sides, value: RowRef<'_>, diff: WideDiff) {
        if self.add_to_lists(state, value, diff, true) {
            return;
        }
        let (side, item) = side_and_item(value);
        self.with_tally(state, |matcher, state| {
            matcher.add_change(state, side, ItemRef::new(item).to_item(), diff);
        });
    }

    /// Matches nothing: that would compute the key's whole join again.
    fn load_row(&mut self, state: &mut Sides, value: RowRef<'_>, count: WideDiff) {
        if self.add_to_lists(state, value, count, false) {
            return;
        }
        let (side, item) = side_and_item(value);
        let item = ItemRef::new(item).to_item();
        self.with_tally(state, |matcher, state| {
            matcher.tally.count(&item, 1);
            state.trees[side].update(matcher.orders[side], &item, count, &mut matcher.tally);
        });
    }

    fn emit(&mut self, key: &Row, state: &mut Sides, time: T, out: &mut Changes) {
        self.emit_part(key, state, time, out, &mut usize::MAX.clone());
    }

    fn emit_part(
        &mut self,
        _: &Row,
        state: &mut Sides,
        time: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> bool {
        if let Some(lists) = &mut state.lists {
            *steps = steps.saturating_sub(1);
            lists.take_new_pairs(|side, pair, diff| {
                *steps = steps.saturating_sub(1);
                if self.orders[side].passes(pair[0].operands(), pair[1].operands()) {
                    self.emit_pair(side, pair, time, diff, out);
                }
            });
            return true;
        }
        self.with_tally(state, |matcher, state| {
            matcher.match_pending(state, time, out, steps)
        })
    }

    fn heap_bytes(state: &Sides) -> usize {
        state.bytes + state.lists.as_ref().map_or(0, |lists| lists.heap_bytes())
    }

    fn is_removable(state: &Sides) -> bool {
        state.lists.is_none() && state.work.is_none() && state.trees.iter().all(Tree::is_empty)
    }
}
