//! Aggregates that pick values by their place in an order, and the output of a reduction that has any.
//!
//! The trace has a section for each order in every group (see `ordered`). For `min`, `max`, `min_by` and `max_by`
//! the result comes first, so only the head of the section is loaded. The sections of percentiles follow
//! those, and are loaded in pages (see `statistics`).
//!
//! Section 0 also tells whether the group exists. If there are other aggregates, it has the row of their
//! results. Otherwise it is that of a `min` or `max` and keeps its NULLs, or else it counts the rows that
//! section 1 leaves out.
//!
//! ```text
//! count(*), min(v), max(v) of the values 3, 7, NULL        0: (3)    1: 3 7    2: 7 3
//! their median alone                                       0: ()     1: 3 7
//! ```

use super::extremes::Extreme;
use super::repeats::RecentUpdates;
use super::statistics::{Ranked, order_record, sort_alike, value_in_row};
use super::{GroupOutput, LastOutput, negative_group};
use crate::data::ordered::{self, OrderKey};
use crate::data::types::*;
use crate::operator::channel::{Edge, KeyedRows};
use crate::operator::groups::{GroupLogic, Head, Pages, Sections, maintain};
use crate::operator::keying::Keyer;
use crate::operator::outputs::Changes;
use crate::operator::row_mfp::View;
use crate::trace::footprint::{Footprint, NegativeCounter};
use plan::AggregateExpr;
use plan::agg::{AggregateFunc, Statistic};
use plan::lir::ReducePlan;
use repr::{Datum, Row, RowPacker, RowRef, SqlError};
use smallvec::SmallVec;

/// Beside section 0. The number of a section has one byte.
pub const SECTIONS_MAX: usize = u8::MAX as usize;

/// The aggregate must not be one that keeps all values (see `sets`).
pub fn has_section(aggregate: &AggregateExpr) -> bool {
    matches!(
        aggregate.func,
        AggregateFunc::Min(_) | AggregateFunc::Max(_) | AggregateFunc::OrderStatistic(..)
    )
}

/// `keyed` is from [`SectionKeys`]. `sums` have the key and the results of the other aggregates.
pub fn with_sections<'s>(
    mut keyed: KeyedRows<'s>,
    sums: Option<Rows<'s>>,
    plan: &ReducePlan,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Rows<'s>) {
    if let Some(sums) = sums {
        keyed.push(key_sums(sums, plan.group_key.len()));
    }
    let logic = Picks {
        layout: Layout::of(&plan.aggregates),
        order: OrderKey::default(),
        output: GroupOutput::new(plan),
        negative_counter: footprint.negative_counter(),
    };
    maintain(keyed, logic, footprint, name)
}

/// The sections of a plan's groups.
struct Layout {
    /// One for each aggregate.
    picks: Vec<Pick>,
    heads: usize,
    paged: usize,
    /// Whether section 0 only counts the rows that section 1 leaves out.
    counts_omitted: bool,
}

/// Where the result of an aggregate is.
enum Pick {
    /// In the next column of section 0.
    Sum,
    Extreme(Extreme),
    /// In the first record of a section.
    First(usize, Statistic),
    /// In the pages with this number. Their section follows the heads.
    Ranked(usize, Ranked),
}

impl Layout {
    fn of(aggregates: &[AggregateExpr]) -> Layout {
        let is_statistic =
            |of: &AggregateExpr| matches!(of.func, AggregateFunc::OrderStatistic(..));
        let counts_omitted = aggregates.iter().all(is_statistic);
        let mut extremes = usize::from(counts_omitted || !aggregates.iter().all(has_section));
        let is_extreme = |of: &&AggregateExpr| has_section(of) && !is_statistic(of);
        let mut heads = extremes + aggregates.iter().filter(is_extreme).count();
        let (mut picks, mut paged) = (vec![], 0);
        let next = |counter: &mut usize| std::mem::replace(counter, *counter + 1);
        for aggregate in aggregates {
            picks.push(match &aggregate.func {
                AggregateFunc::Min(_) => Pick::Extreme(Extreme::least(next(&mut extremes))),
                AggregateFunc::Max(_) => Pick::Extreme(Extreme::greatest(next(&mut extremes))),
                AggregateFunc::OrderStatistic(first @ Statistic::Nth { index: 0, .. }, _) => {
                    Pick::First(next(&mut heads), first.clone())
                }
                AggregateFunc::OrderStatistic(statistic, _) => {
                    let earlier = picks.iter().zip(aggregates);
                    let alike = Vec::from_iter(earlier.filter_map(|(pick, other)| match pick {
                        Pick::Ranked(pages, _) if sort_alike(other, aggregate) => Some(*pages),
                        _ => None,
                    }));
                    let pages = alike.first().copied().unwrap_or_else(|| next(&mut paged));
                    Pick::Ranked(pages, Ranked::new(statistic, alike.len()))
                }
                _ => Pick::Sum,
            });
        }
        Layout {
            picks,
            heads,
            paged,
            counts_omitted,
        }
    }
}

/// Turns rows of key and arguments into updates of the trace.
#[derive(Default)]
pub struct SectionKeys {
    key_arity: usize,
    /// Each with the column of its argument.
    extremes: Vec<(Extreme, usize)>,
    /// Each with its section, and the column of its argument.
    statistics: Vec<(usize, Statistic, usize)>,
    counts_omitted: bool,
    payload: RowPacker,
    order: OrderKey,
    recent: RecentUpdates,
}

impl SectionKeys {
    /// `positions` names the argument of each aggregate.
    pub fn new(plan: &ReducePlan, positions: &[usize]) -> SectionKeys {
        let layout = Layout::of(&plan.aggregates);
        let mut keys = SectionKeys {
            key_arity: plan.group_key.len(),
            counts_omitted: layout.counts_omitted,
            ..SectionKeys::default()
        };
        for (pick, at) in layout.picks.into_iter().zip(positions) {
            let column = keys.key_arity + at;
            match pick {
                Pick::Extreme(extreme) => keys.extremes.push((extreme, column)),
                Pick::First(section, statistic) => {
                    keys.statistics.push((section, statistic, column))
                }
                Pick::Ranked(pages, ranked) if !ranked.is_shared() => {
                    let statistic = ranked.statistic().clone();
                    keys.statistics
                        .push((layout.heads + pages, statistic, column))
                }
                Pick::Ranked(..) | Pick::Sum => {}
            }
        }
        keys
    }
}

impl Keyer for SectionKeys {
    fn add(&mut self, row: &View<'_, '_>, time: T, diff: WideDiff, out: &mut Updates) -> usize {
        let mut bytes = 0;
        for (extreme, column) in &self.extremes {
            let datum = row.value(*column);
            if extreme.section() == 0 || !datum.is_null() {
                bytes += out.push_with(
                    |key| row.pack(0..self.key_arity, key),
                    |value| extreme.encode(datum, &mut self.order, &mut self.payload, value),
                    time,
                    diff,
                );
                self.recent.combine_last(out);
            }
        }
        for (section, statistic, column) in &self.statistics {
            let record = row.value(*column);
            let is_kept = statistic.value_in(*record).is_some();
            if is_kept || self.counts_omitted && *section == 1 {
                bytes += out.push_with(
                    |key| row.pack(0..self.key_arity, key),
                    |value| {
                        if is_kept {
                            order_record(statistic, *section, *record, &mut self.order, value);
                        } else {
                            self.order.begin(0);
                            self.order.finish(value);
                        }
                    },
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

struct Picks {
    layout: Layout,
    order: OrderKey,
    output: GroupOutput,
    negative_counter: NegativeCounter,
}

#[derive(Default)]
struct Group {
    heads: SmallVec<Head, 1>,
    pages: Box<[Pages]>,
    last_output: LastOutput,
}

impl Group {
    fn has_no_rows(&self) -> bool {
        self.heads.iter().all(Head::is_empty) && self.pages.iter().all(Pages::is_empty)
    }
}

impl Picks {
    fn result(&mut self, state: &Group) -> LastOutput {
        self.finish(state)
            .transpose()
            .map_or(LastOutput::Nothing, Into::into)
    }

    /// `None` if the group does not exist.
    fn finish(&mut self, state: &Group) -> Result<Option<Row>, SqlError> {
        let first = |section: usize| match (state.heads.get(section))
            .and_then(|head| head.iter().next())
        {
            Some(entry) if entry.count.count()? < 0 => Err(negative_group(&self.negative_counter)),
            entry => Ok(entry.map(|entry| entry.row)),
        };
        let mut sums = match first(0)? {
            Some(row) => ordered::payload(row).iter(),
            None if self.layout.counts_omitted && !state.has_no_rows() => RowRef::default().iter(),
            None => return Ok(None),
        };
        let packer = &mut self.output.packer;
        packer.clear();
        for pick in &self.layout.picks {
            match pick {
                Pick::Sum => packer.extend_row(sums.take_packed(1)),
                Pick::Extreme(extreme) => match first(extreme.section())? {
                    Some(row) => extreme.decode(row, &mut self.order, packer),
                    None => packer.push(Datum::Null),
                },
                Pick::First(section, statistic) => {
                    let value = first(*section)?.and_then(|row| value_in_row(statistic, row));
                    packer.push(value.into())
                }
                Pick::Ranked(pages, ranked) => packer.push(ranked.value(&state.pages[*pages])?),
            }
        }
        Ok(Some(packer.finish_row()))
    }
}

impl GroupLogic for Picks {
    type State = Group;
    const COUNTS_COPIES: bool = false;

    fn apply_row(&mut self, state: &mut Group, row: RowRef<'_>, diff: WideDiff) {
        let Layout { heads, paged, .. } = self.layout;
        if state.heads.is_empty() {
            state.heads.reserve_exact(heads);
            state.heads.resize_with(heads, || Head::new(1));
            state.pages = (0..paged).map(|_| Pages::in_trace()).collect();
        }
        let section = ordered::section(row);
        match state.heads.get_mut(section) {
            Some(head) => head.add(row, diff),
            None => state.pages[section - heads].add(row, diff),
        }
    }

    fn sections(&self) -> Option<Sections> {
        Some(Sections {
            heads: self.layout.heads,
            head_rows: 1,
            has_pages: self.layout.paged > 0,
        })
    }

    fn heads(state: &mut Group) -> &mut [Head] {
        &mut state.heads
    }

    fn rows_needed(&self, _: &Row) -> usize {
        1
    }

    fn pages(state: &mut Group) -> &mut [Pages] {
        &mut state.pages
    }

    fn move_cursors(&self, state: &mut Group) {
        for pick in &self.layout.picks {
            if let Pick::Ranked(pages, ranked) = pick
                && let Some(pages) = state.pages.get_mut(*pages)
            {
                ranked.move_cursors(pages);
            }
        }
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
            + size_of_val(&*state.pages)
            + state.pages.iter().map(Pages::heap_bytes).sum::<usize>()
            + state.last_output.heap_bytes()
    }

    fn is_removable(state: &Group) -> bool {
        state.has_no_rows()
    }
}
