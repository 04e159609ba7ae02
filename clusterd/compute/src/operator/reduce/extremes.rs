//! `min` and `max`, and the output of a reduction that has any.
//!
//! The trace has a section for each of them in every group, in which the result comes first (see
//! `ordered`). So only the head of each section is loaded. If there are other aggregates, the row of their
//! results is section 0. Otherwise section 0 keeps its NULLs, so a group exists while that section has rows.
//!
//! ```text
//! count(*), min(v), max(v) of the values 3, 7, NULL        0: (3)    1: 3 7    2: 7 3
//! ```

use super::repeats::RecentUpdates;
use super::{GroupOutput, LastOutput, negative_group};
use crate::data::ordered::{self, OrderKey};
use crate::data::types::*;
use crate::operator::channel::{Edge, KeyedRows};
use crate::operator::groups::{GroupLogic, Head, maintain};
use crate::operator::keying::Keyer;
use crate::operator::outputs::Changes;
use crate::operator::row_mfp::View;
use crate::trace::footprint::{Footprint, NegativeCounter};
use plan::AggregateExpr;
use plan::agg::AggregateFunc;
use plan::lir::ReducePlan;
use repr::{Datum, Row, RowPacker, RowRef, SqlError};
use smallvec::SmallVec;

/// The number of a section has one byte.
pub const EXTREMES_MAX: usize = u8::MAX as usize;

pub fn is_extreme(aggregate: &AggregateExpr) -> bool {
    matches!(
        aggregate.func,
        AggregateFunc::Min(_) | AggregateFunc::Max(_)
    )
}

/// `keyed` is from [`ExtremeKeys`]. `sums` have the key and the results of the other aggregates.
pub fn with_extremes<'s>(
    mut keyed: KeyedRows<'s>,
    sums: Option<Rows<'s>>,
    plan: &ReducePlan,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Rows<'s>) {
    let aggregates = extremes_of(plan);
    let sections = usize::from(sums.is_some()) + aggregates.iter().flatten().count();
    if let Some(sums) = sums {
        keyed.push(key_sums(sums, plan.group_key.len()));
    }
    let logic = Extremes {
        aggregates,
        sections,
        order: OrderKey::default(),
        output: GroupOutput::new(plan),
        negative_counter: footprint.negative_counter(),
    };
    maintain(keyed, logic, footprint, name)
}

/// One item for each aggregate.
fn extremes_of(plan: &ReducePlan) -> Vec<Option<Extreme>> {
    let mut sections = usize::from(!plan.aggregates.iter().all(is_extreme));
    let extreme_of = |aggregate: &AggregateExpr| {
        let extreme = Extreme {
            section: sections,
            is_greatest: matches!(aggregate.func, AggregateFunc::Max(_)),
        };
        sections += usize::from(is_extreme(aggregate));
        is_extreme(aggregate).then_some(extreme)
    };
    plan.aggregates.iter().map(extreme_of).collect()
}

/// Turns rows of key and arguments into updates of the trace.
#[derive(Default)]
pub struct ExtremeKeys {
    key_arity: usize,
    /// Each with the column of its argument.
    extremes: Vec<(Extreme, usize)>,
    payload: RowPacker,
    order: OrderKey,
    recent: RecentUpdates,
}

impl ExtremeKeys {
    /// `positions` names the argument of each aggregate.
    pub fn new(plan: &ReducePlan, positions: &[usize]) -> ExtremeKeys {
        let key_arity = plan.group_key.len();
        let all = extremes_of(plan).into_iter().zip(positions);
        ExtremeKeys {
            key_arity,
            extremes: all
                .filter_map(|(extreme, at)| Some((extreme?, key_arity + at)))
                .collect(),
            ..ExtremeKeys::default()
        }
    }
}

impl Keyer for ExtremeKeys {
    fn add(&mut self, row: &View<'_, '_>, time: T, diff: WideDiff, out: &mut Updates) -> usize {
        let mut bytes = 0;

        for (extreme, column) in &self.extremes {
            let datum = row.value(*column);
            if extreme.section == 0 || !datum.is_null() {
                bytes += out.push_with(
                    |key| row.pack(0..self.key_arity, key),
                    |value| extreme.encode(datum, &mut self.order, &mut self.payload, value),
                    time,
                    diff,
                );
                self.recent.combine_last(out);
            }
        }
        bytes
    }
}

/// Puts the results of the sums into section 0.
fn key_sums(sums: Rows<'_>, key_arity: usize) -> Edge<'_> {
    let order_key = ordered::section_start(0);
    Edge::by_key(sums)
        .keyed_by_prefix(key_arity, false)
        .transformed(move |updates| {
            for sums in std::mem::take(updates).iter() {
                updates.push_with(
                    |key| key.append_row(sums.key),
                    |value| {
                        value.append_row(order_key.as_ref());
                        value.append_row(sums.value);
                    },
                    sums.time,
                    sums.diff,
                );
            }
        })
}

#[derive(Clone, Copy)]
struct Extreme {
    section: usize,
    is_greatest: bool,
}

impl Extreme {
    /// The value is the payload only if the order key does not determine it. Of equal values, `min` is the
    /// least by its bytes, and `max` the greatest.
    #[inline(always)]
    fn encode(
        self,
        datum: &Datum<'_>,
        order: &mut OrderKey,
        payload: &mut RowPacker,
        out: &mut impl Append,
    ) {
        if ordered::pack_integer_key(self.section, datum, self.is_greatest, out) {
            return;
        }
        order.begin(self.section);
        order.push(datum, self.is_greatest, true);
        if !datum.is_null() && sort_key::is_decodable(*datum) {
            return order.finish(out);
        }
        payload.clear();
        payload.push(*datum);
        if self.is_greatest {
            order.push_inverted(payload.as_row_ref());
        }
        order.finish(out);
        out.append_row(payload.as_row_ref());
    }
}

struct Extremes {
    /// `None` for the next column of section 0.
    aggregates: Vec<Option<Extreme>>,
    sections: usize,
    order: OrderKey,
    output: GroupOutput,
    negative_counter: NegativeCounter,
}

#[derive(Default)]
struct Group {
    heads: SmallVec<Head, 1>,
    last_output: LastOutput,
}

impl Extremes {
    fn result(&mut self, state: &Group) -> LastOutput {
        self.finish(&state.heads)
            .transpose()
            .map_or(LastOutput::Nothing, Into::into)
    }

    /// `None` if the group does not exist.
    fn finish(&mut self, heads: &[Head]) -> Result<Option<Row>, SqlError> {
        let first = |section: usize| match heads.get(section).and_then(|head| head.iter().next()) {
            Some(entry) if entry.count.count()? < 0 => Err(negative_group(&self.negative_counter)),
            entry => Ok(entry.map(|entry| entry.row)),
        };
        let Some(mut sums) = first(0)?.map(|row| ordered::payload(row).iter()) else {
            return Ok(None);
        };
        let packer = &mut self.output.packer;
        packer.clear();
        for aggregate in &self.aggregates {
            let Some(extreme) = aggregate else {
                packer.extend_row(sums.take_packed(1));
                continue;
            };
            match first(extreme.section)?.map(|row| (row, ordered::payload(row))) {
                None => packer.push(Datum::Null),
                Some((row, value)) if value.is_empty() => {
                    self.order.unpack_first(row, extreme.is_greatest, packer)
                }
                Some((_, value)) => packer.extend_row(value),
            }
        }
        Ok(Some(packer.finish_row()))
    }
}

impl GroupLogic for Extremes {
    type State = Group;
    const COUNTS_COPIES: bool = false;

    fn apply_row(&mut self, state: &mut Group, row: RowRef<'_>, diff: WideDiff) {
        if state.heads.is_empty() {
            state.heads.reserve_exact(self.sections);
            state.heads.resize_with(self.sections, || Head::new(1));
        }
        state.heads[ordered::section(row)].add(row, diff);
    }

    fn heads(state: &mut Group) -> &mut [Head] {
        &mut state.heads
    }

    fn new_heads(&self) -> Option<(usize, usize)> {
        Some((self.sections, 1))
    }

    fn rows_needed(&self, _: &Row) -> usize {
        1
    }

    fn settle(&mut self, _key: &Row, state: &mut Group) -> bool {
        state.last_output = self.result(state);
        true
    }

    fn emit(&mut self, key: &Row, state: &mut Group, time: T, out: &mut Changes) {
        let now = self.result(state);
        self.output
            .change(key, &mut state.last_output, now, time, out);
    }

    fn heap_bytes(state: &Group) -> usize {
        let heads = usize::from(state.heads.spilled()) * size_of_val(&state.heads[..]);
        heads
            + state.heads.iter().map(Head::heap_bytes).sum::<usize>()
            + state.last_output.heap_bytes()
    }

    fn is_removable(state: &Group) -> bool {
        state.heads.iter().all(Head::is_empty)
    }
}
