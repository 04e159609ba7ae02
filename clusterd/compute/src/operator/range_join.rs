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
//! All rows of a key are on one worker. The operator relies on the total order of time.

mod pending;
#[cfg(test)]
mod tests;
mod tree;

use crate::data::error_row;
use crate::data::types::*;
use crate::operator::arrange::map_to;
use crate::operator::groups::{GroupLogic, maintain};
use crate::operator::ok_err::{Changes, OkErr, row_by_row};
use crate::operator::reduce::compose;
use crate::operator::row_mfp::RowMfp;
use crate::trace::footprint::Footprint;
use pending::Pending;
use plan::lir::{Comparison, RangeJoin};
use plan::{Mfp, ScalarExpr};
use repr::{Datum, Row, RowPacker, RowRef, SqlError, SqlType};
use timely::dataflow::operators::Concatenate;
use tree::{Entry, Item, Order, Search, Tally, Tree};

/// The rows of the join; its errors are added to `errs`.
pub fn range_join<'s>(
    inputs: Vec<Rows<'s>>,
    plan: &RangeJoin,
    footprint: &Footprint,
    name: &str,
    errs: &mut Vec<Rows<'s>>,
) -> Rows<'s> {
    let scope = inputs[0].scope();
    let mut sides = vec![];
    for (side, rows) in inputs.into_iter().enumerate() {
        let mut splitter = Splitter::new(plan, side);
        let can_fail = splitter.whole.can_fail();
        let split = move |(row, time, diff): Update, out: &mut OkErr<KeyedUpdate>| {
            match splitter.split(row.as_ref()) {
                Ok(keyed) => out.oks.extend(keyed.map(|keyed| (keyed, time, diff))),
                Err(error) => out.push_err(&error, time, diff),
            }
            row.byte_len()
        };
        let (keyed, key_errs) = row_by_row(rows, &format!("Split {name}"), split);
        sides.push(keyed);
        errs.extend(can_fail.then_some(key_errs));
    }
    let both = scope.concatenate(sides);
    let (rows, join_errs) = maintain(both, Matcher::new(plan), footprint, name);
    errs.push(join_errs);
    rows
}

/// The columns of a side that the join's MFP reads.
fn payload_columns(plan: &RangeJoin, side: usize) -> Vec<usize> {
    let start = side * plan.arities[0];
    let read = plan.closure.demand();
    read.range(start..start + plan.arities[side])
        .map(|c| c - start)
        .collect()
}

/// Splits the rows of one side into key and value. The value is the side, the operands as
/// [`Item::operands`] has them, and the payload.
struct Splitter {
    side: usize,
    /// Key, operands and payload at once. The other MFPs tell which part has failed.
    whole: RowMfp,
    key_arity: usize,
    key: RowMfp,
    /// Each with whether NULL passes.
    operands: [Option<(RowMfp, bool)>; 2],
    payload: RowMfp,
    packer: RowPacker,
    footprint: Footprint,
}

impl Splitter {
    fn new(plan: &RangeJoin, side: usize) -> Splitter {
        let arity = plan.arities[side];
        let compiled = |mfp: Mfp| RowMfp::new(&mfp, &[arity]);
        let operand = |c: &Comparison| {
            let value = map_to(&c.operands[side..=side], arity);
            (compiled(value), c.null_passes[side])
        };
        let comparisons = [&plan.first, &plan.second];
        let payload_start = plan.keys[side].len() + comparisons.len();
        let absent = || ScalarExpr::null(SqlType::Bool);
        let operands =
            comparisons.map(|c| c.as_ref().map_or_else(absent, |c| c.operands[side].clone()));
        let payload = payload_columns(plan, side).into_iter();
        let parts = plan.keys[side].iter().cloned().chain(operands);
        let parts: Vec<_> = parts.chain(payload.map(ScalarExpr::Column)).collect();
        Splitter {
            footprint: Footprint::building(),
            side,
            whole: RowMfp::with_values(
                &compose(&Mfp::identity(arity), &parts),
                payload_start..payload_start,
            ),
            key_arity: plan.keys[side].len(),
            key: compiled(map_to(&plan.keys[side], arity)),
            operands: comparisons.map(|c| c.as_ref().map(operand)),
            payload: compiled(Mfp::identity(arity).project(payload_columns(plan, side))),
            packer: RowPacker::new(),
        }
    }

    /// `None` if the row can have no partner.
    fn split(&mut self, row: RowRef<'_>) -> Result<Option<(Row, Row)>, SqlError> {
        let (keys, packer) = (self.key_arity, &mut self.packer);
        let is_needed = |c: usize| c < keys || matches!(self.operands[c - keys], Some((_, false)));
        let split = self.whole.view(&[row], |parts| {
            if (0..keys + 2).any(|c| is_needed(c) && parts.is_null(c)) {
                return None;
            }
            packer.clear();
            parts.pack(0..keys, packer);
            let key = packer.finish_row();
            packer.push(Datum::Bool(self.side == 1));
            parts.pack(keys..keys + 2, packer);
            packer.push_inline(Datum::Null);
            parts.pack(keys + 2..parts.arity(), packer);
            Some((key, packer.finish_row()))
        });
        match split {
            Ok(split) => Ok(split.flatten()),
            Err(_) => self.split_failing(row),
        }
    }

    /// As `split`, for a row whose key or operand fails.
    #[cold]
    fn split_failing(&mut self, row: RowRef<'_>) -> Result<Option<(Row, Row)>, SqlError> {
        let output = |mfp: &mut RowMfp| -> Result<Row, SqlError> {
            Ok(mfp.evaluate(&[row], 0)?.expect("it has no predicates").0)
        };
        let key = output(&mut self.key)?;
        if key.iter().any(|d| d.is_null()) {
            return Ok(None);
        }
        self.packer.clear();
        self.packer.push(Datum::Bool(self.side == 1));
        let mut failure = None;
        for operand in &mut self.operands {
            match operand
                .as_mut()
                .map(|(mfp, null_passes)| (output(mfp), *null_passes))
            {
                Some((Ok(value), false)) if value.column(0).is_null() => return Ok(None),
                Some((Ok(value), _)) => self.packer.extend_row(value.as_ref()),
                Some((Err(error), _)) => {
                    self.footprint.registry().note_failed_operand();
                    failure.get_or_insert_with(|| error_row::to_row(&error));
                    self.packer.push(Datum::Null);
                }
                None => self.packer.push(Datum::Null),
            }
        }
        let failure = failure.as_ref().map(Row::as_bytes);
        self.packer.push(failure.map_or(Datum::Null, Datum::Bytes));
        self.packer.extend_row(output(&mut self.payload)?.as_ref());
        Ok(Some((key, self.packer.finish_row())))
    }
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
    trees: [Tree; 2],
    /// Set from the first change at a time until all are matched.
    work: Option<Box<Work>>,
    /// Of the items in the trees and in `work`.
    bytes: usize,
}

#[derive(Default)]
struct Work {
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
            if let Some(mut probe) = work.probes.pop() {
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
                && other.failure() == item.failure()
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
        if trees[other].has_several() {
            trees[own].sort(order, &mut self.tally);
            trees[other].prepare_scan(self.orders[other], &mut self.tally);
        }
        let Some(leaf) = trees[other].only_leaf() else {
            trees[own].update(order, probe.item.clone(), probe.diff, &mut self.tally);
            return Some(probe);
        };
        self.emit_matches(&probe, leaf, time, out);
        trees[own].update(order, probe.item, probe.diff, &mut self.tally);
        None
    }

    fn emit_matches(&mut self, probe: &Probe, leaf: &[Entry], time: T, out: &mut Changes) {
        self.tally.steps += leaf.len();
        for (partner, count) in probe.search.matches(leaf, self.orders[1 - probe.side]) {
            self.emit_pair(probe, partner, time, probe.diff * *count, out);
        }
    }

    fn emit_pair(
        &mut self,
        probe: &Probe,
        partner: &Item,
        time: T,
        diff: WideDiff,
        out: &mut Changes,
    ) {
        let mut payloads = [probe.item.payload.as_ref(), partner.payload.as_ref()];
        let mut failures = [probe.item.failure(), partner.failure()];
        payloads.swap(0, probe.side);
        failures.swap(0, probe.side);
        let Some(failure) = failures[0].or(failures[1]) else {
            return self.closure.apply(&payloads, time, diff, out);
        };
        // At time 0, so that a temporal filter does not keep the error from being retracted.
        match self.closure.evaluate(&payloads, 0) {
            Ok(None) => {}
            Ok(Some(_)) => out.errs.push((failure.to_row(), time, diff)),
            Err(error) => out.push_err(&error, time, diff),
        }
    }
}

/// The inverse of [`Splitter`].
fn side_and_item(value: RowRef<'_>) -> (usize, Item) {
    let mut datums = value.iter();
    let side = usize::from(datums.next() == Some(Datum::TRUE));
    let operands = datums.take_packed(3).to_row();
    let payload = datums.remainder().to_row();
    (side, Item { payload, operands })
}

impl GroupLogic for Matcher {
    type State = Sides;

    fn apply_row(&mut self, state: &mut Sides, value: RowRef<'_>, diff: WideDiff) {
        self.with_tally(state, |matcher, state| {
            let work = state.work.get_or_insert_default();
            work.pending
                .add(side_and_item(value), diff, &mut matcher.tally);
        });
    }

    /// Matches nothing: that would compute the key's whole join again.
    fn load_row(&mut self, state: &mut Sides, value: RowRef<'_>, count: WideDiff) {
        let (side, item) = side_and_item(value);
        self.with_tally(state, |matcher, state| {
            matcher.tally.count(&item, 1);
            state.trees[side].update(matcher.orders[side], item, count, &mut matcher.tally);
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
        self.with_tally(state, |matcher, state| {
            matcher.match_pending(state, time, out, steps)
        })
    }

    fn heap_bytes(state: &Sides) -> usize {
        state.bytes
    }

    fn is_removable(state: &Sides) -> bool {
        state.trees.iter().all(Tree::is_empty)
    }
}
