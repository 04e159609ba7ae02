//! Top-k: the first rows of each group in a given order.
//!
//! The trace has all rows of a group in that order, because any may have to take the place of a deleted
//! one. Only the first are loaded (see `groups::Head`). When a time is complete, each group that changed
//! skips `offset` rows, takes `limit` rows, and emits the difference from its last output. Rows
//! that are equal in the plan's order are ordered by their bytes. So the output depends only on the
//! group's contents, and is the same on every replica.
//!
//! ```text
//! ORDER BY v LIMIT 2
//!
//! time  input       rows       output
//! 1     +4 +6 +9    4 6 9      +4 +6
//! 2     +1          1 4 6 9    +1 -6
//! 3     -4          1 6 9      -4 +6
//! ```
//!
//! The limit is evaluated over the group's key, so it must not refer to other columns. The operator
//! selects rows; it does not order its output. A change takes time in proportion to
//! `offset + limit`, or to the whole group if there is no limit, and each group is on one worker.

use crate::data::ordered::{self, OrderKey};
use crate::data::packed::{Entry, ListBuilder, PackedList, difference};
use crate::data::types::*;
use crate::operator::channel::KeyedRows;
use crate::operator::groups::{GroupLogic, Head, Sections, maintain};
use crate::operator::keying::{Keyer, Keying};
use crate::operator::outputs::Changes;
use crate::operator::reduce::compose;
use crate::operator::row_mfp::{RowMfp, View};
use crate::trace::footprint::Footprint;
use fault_injection::Bug;
use plan::lir::TopKPlan;
use plan::mir::ColumnOrder;
use plan::scalar::EvalCtx;
use plan::{Mfp, ScalarExpr, guarded};
use repr::{Datum, Diff, Row, RowArena, RowPacker, RowRef, SqlError, SqlState};
use std::hash::{BuildHasher, RandomState};

/// Heads are made for this limit if it is not a constant. A greater one costs a further read.
const USUAL_LIMIT: u64 = 16;

/// Derives the input of [`top_k`] from the output of an MFP.
pub fn keying(input: &Mfp, plan: &TopKPlan) -> Keying {
    let (key_arity, sorted) = (
        plan.group_key.len(),
        plan.order_key.iter().map(|term| term.column),
    );
    let columns = plan
        .group_key
        .iter()
        .copied()
        .chain(sorted)
        .chain(0..plan.arity);
    let mfp = compose(input, &Vec::from_iter(columns.map(ScalarExpr::Column)));
    let keys = OrderedKeys {
        key_arity,
        order: RowOrder::new(plan),
    };
    Keying::new(
        RowMfp::with_values(&mfp, key_arity..key_arity + plan.order_key.len()),
        vec![Box::new(keys)],
    )
}

/// The first rows per group, and the errors of the limit.
pub fn top_k<'s>(
    keyed: KeyedRows<'s>,
    plan: &TopKPlan,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Rows<'s>) {
    maintain(keyed, TopK::new(plan), footprint, name)
}

/// Reads the group's key, the values of the order, and the row.
struct OrderedKeys {
    key_arity: usize,
    order: RowOrder,
}

impl OrderedKeys {
    #[inline(always)]
    fn pack_order_key(&mut self, row: &View<'_, '_>, out: &mut impl Append) {
        if let [term] = &self.order.terms[..]
            && !Bug::TiesDifferByWorker.is_active()
            && ordered::pack_integer_key(0, row.value(self.key_arity), term.desc, out)
        {
            return;
        }
        let payload = self.key_arity + self.order.terms.len()..row.arity();
        let value = |at: usize, _| *row.value(self.key_arity + at);
        self.order
            .encode(value, |packer| row.pack(payload.clone(), packer))
            .finish(out);
    }
}

impl Keyer for OrderedKeys {
    fn add(&mut self, row: &View<'_, '_>, time: T, diff: WideDiff, out: &mut Updates) -> usize {
        let payload = self.key_arity + self.order.terms.len()..row.arity();
        let keys = 0..self.key_arity;
        out.push_with(
            |key| row.pack(keys, key),
            |value| {
                self.pack_order_key(row, value);
                row.pack(payload, value);
            },
            time,
            diff,
        )
    }

    fn is_one_to_one(&self) -> bool {
        true
    }
}

/// For a loop, which has no trace to refill a head from. Its updates have the group's key, and the row.
pub fn logic(plan: &TopKPlan) -> impl GroupLogic + use<> {
    TopK {
        order: Some(RowOrder::new(plan)),
        head_rows: usize::MAX,
        ..TopK::new(plan)
    }
}

pub fn keeps_all(plan: &TopKPlan) -> bool {
    plan.limit.is_none() && plan.offset == 0
}

/// How many rows of its group a change reads at most; `None` if the limit is not a constant.
pub fn rows_read(plan: &TopKPlan) -> Option<u64> {
    match plan.limit.as_ref().map(ScalarExpr::as_literal) {
        _ if keeps_all(plan) => Some(0),
        Some(None) => None,
        Some(Some(Datum::Int64(limit))) => Some(plan.offset.saturating_add(limit.max(0) as u64)),
        Some(Some(_)) | None => Some(u64::MAX),
    }
}

/// Gives rows their order keys.
struct RowOrder {
    terms: Vec<ColumnOrder>,
    key: OrderKey,
}

impl RowOrder {
    fn new(plan: &TopKPlan) -> RowOrder {
        RowOrder {
            terms: plan.order_key.clone(),
            key: OrderKey::default(),
        }
    }

    /// `value` gets the position of a term and its column.
    #[inline]
    fn encode<'a>(
        &mut self,
        value: impl Fn(usize, usize) -> Datum<'a>,
        pack_row: impl Fn(&mut RowPacker),
    ) -> &mut OrderKey {
        self.key.begin(0);
        for (at, term) in self.terms.iter().enumerate() {
            self.key
                .push(&value(at, term.column), term.desc, term.nulls_last);
        }
        if Bug::TiesDifferByWorker.is_active() {
            let mut row = RowPacker::new();
            pack_row(&mut row);
            self.key.push(
                &Datum::MzTimestamp(by_chance(row.as_row_ref())),
                false,
                true,
            );
        }
        &mut self.key
    }
}

/// Planted bug `h25`: an order that differs between workers.
fn by_chance(row: RowRef<'_>) -> u64 {
    thread_local! {
        static ORDER: RandomState = RandomState::new();
    }
    ORDER.with(|order| order.hash_one(row.as_bytes()))
}

struct TopK {
    /// `None`: rows have their order keys already.
    order: Option<RowOrder>,
    /// The rows that a new head is to keep.
    head_rows: usize,
    limit: Option<ScalarExpr>,
    offset: u64,
    ctx: EvalCtx,
    /// The output of the group that is being emitted.
    output: ListBuilder,
}

#[derive(Default)]
struct Group {
    /// `None` before the first row.
    head: Option<Head>,
    /// The output last emitted: rows with multiplicities, in order.
    output: PackedList,
    error: Option<SqlError>,
}

impl TopK {
    fn new(plan: &TopKPlan) -> TopK {
        TopK {
            order: None,
            head_rows: rows_read(plan)
                .unwrap_or(plan.offset.saturating_add(USUAL_LIMIT))
                .max(1) as usize,
            limit: plan.limit.clone(),
            offset: plan.offset,
            ctx: EvalCtx::default(),
            output: ListBuilder::default(),
        }
    }

    /// Maximum number of output rows; `None`: no limit.
    fn limit(&self, key: &Row) -> Result<Option<u64>, SqlError> {
        let Some(expr) = &self.limit else {
            return Ok(None);
        };
        let arena = RowArena::new();
        let limit = match expr.as_literal() {
            Some(limit) => limit,
            None => guarded(|| expr.eval(&self.ctx, &key.unpack(), &arena))?,
        };
        match limit {
            Datum::Null => Ok(None),
            Datum::Int64(limit) => match u64::try_from(limit) {
                Ok(limit) => Ok(Some(limit)),
                Err(_) => Err(SqlError::new(
                    SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
                    "LIMIT must not be negative",
                )),
            },
            _ => Err(SqlError::internal("LIMIT has got a value of another type")),
        }
    }

    /// Sets `self.output` to the rows of a group. It has none if there is an error.
    fn select_or_fail(&mut self, key: &Row, state: &Group) -> Option<SqlError> {
        self.output.clear();
        self.select(key, state.head.as_ref()?)
            .err()
            .inspect(|_| self.output.clear())
    }

    /// Appends the first rows of a group to `self.output`.
    fn select(&mut self, key: &Row, rows: &Head) -> Result<(), SqlError> {
        if rows.is_empty() {
            return Ok(());
        }
        let mut skip = self.offset;
        let mut left = self.limit(key)?;
        for Entry { row, count, .. } in rows.iter() {
            if left == Some(0) {
                break;
            }
            let mut count = u64::try_from(count.count()?).map_err(|_| {
                SqlError::internal("a row to be limited has a negative multiplicity")
            })?;
            let skipped = count.min(skip);
            skip -= skipped;
            count -= skipped;
            if let Some(left) = &mut left {
                count = count.min(*left);
                *left -= count;
            }
            if count > 0 {
                self.output
                    .push(Entry::new(ordered::payload(row), (count as Diff).into()));
            }
        }
        Ok(())
    }
}

impl GroupLogic for TopK {
    type State = Group;
    const COUNTS_COPIES: bool = false;

    fn apply_row(&mut self, state: &mut Group, row: RowRef<'_>, diff: WideDiff) {
        let head = state.head.get_or_insert_with(|| Head::new(self.head_rows));
        match &mut self.order {
            Some(order) => head.add(
                order
                    .encode(
                        |_, column| row.column(column),
                        |packer| packer.extend_row(row),
                    )
                    .finish_row(row)
                    .as_ref(),
                diff,
            ),
            None => head.add(row, diff),
        }
    }

    fn heads(state: &mut Group) -> &mut [Head] {
        state.head.as_mut_slice()
    }

    fn sections(&self) -> Option<Sections> {
        Some(Sections {
            heads: 1,
            head_rows: self.head_rows,
            has_pages: false,
        })
    }

    /// One row at least, because only a group that exists has the error of its limit.
    fn rows_needed(&self, key: &Row) -> usize {
        let limit = self.limit(key).map_or(0, |limit| limit.unwrap_or(u64::MAX));
        self.offset.saturating_add(limit).max(1) as usize
    }

    fn settle(&mut self, key: &Row, state: &mut Group) -> bool {
        state.error = self.select_or_fail(key, state);
        state.output = self.output.list().into();
        true
    }

    fn emit(&mut self, key: &Row, state: &mut Group, time: T, out: &mut Changes) {
        let error = self.select_or_fail(key, state);
        if self.output.list() != state.output.list() {
            for (row, diff) in difference(state.output.list(), self.output.list()) {
                out.oks.push_row(row, time, diff);
            }
            state.output = self.output.list().into();
        }
        if error != state.error {
            if let Some(old) = &state.error {
                out.push_err(old, time, -WideDiff::ONE);
            }
            if let Some(new) = &error {
                out.push_err(new, time, WideDiff::ONE);
            }
            state.error = error;
        }
    }

    fn heap_bytes(state: &Group) -> usize {
        state.head.as_ref().map_or(0, Head::heap_bytes) + state.output.heap_bytes()
    }

    fn kept_bytes(&self) -> usize {
        self.output.heap_bytes()
    }

    fn is_removable(state: &Group) -> bool {
        state.head.as_ref().is_none_or(Head::is_empty)
    }
}
