//! The first rows of an order that an index has: the others are not read.

use super::pipeline::{Pipeline, RowBuffer};
use super::search::ColumnConstraints;
use super::{Index, Next, Query};
use plan::agg::{AggregateExpr, AggregateFunc};
use plan::mfp::{Mfp, MfpPlan, MfpScratch};
use plan::mir::{ColumnOrder, Id, Mir};
use plan::scalar::ScalarExpr;
use repr::{GlobalId, Row, RowPacker, SqlError};

/// Smaller relations are read in whole.
const SMALL_ROWS: u64 = 256;
/// If more than one in so many rows was read in vain, all are read in their own order: that is
/// faster by row.
const TRIED: u64 = 8;

/// An index whose order begins like the one wanted.
struct Fit {
    index: Index,
    /// How many of its first columns have one value.
    equal: usize,
    /// How many of the next ones say what comes first.
    ordered: usize,
    backwards: bool,
}

impl<'q> Query<'q> {
    /// The first rows of an order, if an index gives them.
    pub fn first_of_index(
        &mut self,
        input: &Mir,
        order_key: &[ColumnOrder],
        limit: &Option<ScalarExpr>,
        offset: u64,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let limit = limit.as_ref();
        let Some(rows) = self.limit_of(Row::empty().as_ref(), limit)? else {
            return Ok(None);
        };
        let wanted = rows.saturating_add(offset);
        let Some(first) = self.read_first(input, order_key, wanted, false)? else {
            return Ok(None);
        };
        let first = Pipeline::of_rows(first);
        let types = input.types();
        self.top(&first, &types, &[], order_key, limit, offset)
            .map(Some)
    }

    /// The least and the greatest values of indexed columns, as the only row that such an
    /// aggregation has.
    pub fn extremes(
        &mut self,
        input: &Mir,
        aggregates: &[AggregateExpr],
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let mut packer = RowPacker::new();
        for aggregate in aggregates {
            let (desc, ty) = match &aggregate.func {
                AggregateFunc::Min(ty) => (false, ty),
                AggregateFunc::Max(ty) => (true, ty),
                _ => return Ok(None),
            };
            let ScalarExpr::Column(column) = aggregate.expr else {
                return Ok(None);
            };
            // Of equal values that are not identical a certain one is wanted.
            if ty.without_typmod().needs_key_canonical() {
                return Ok(None);
            }
            let order = ColumnOrder {
                column,
                desc,
                nulls_last: !desc,
            };
            let first = self.read_first(input, &[order], 1, true)?;
            match first.as_ref().and_then(|first| first.iter().next()) {
                Some((row, _)) => packer.push(row.column(column)),
                None => return Ok(None),
            }
        }
        let mut row = RowBuffer::new(&self.memory);
        row.push(packer.as_row_ref(), 1)?;
        Ok((!aggregates.is_empty()).then(|| Pipeline::of_rows(row)))
    }

    /// So many of the first rows, and all that the index does not tell apart from the last of them.
    fn read_first(
        &self,
        input: &Mir,
        order_key: &[ColumnOrder],
        wanted: u64,
        without_null: bool,
    ) -> Result<Option<RowBuffer>, SqlError> {
        let (block, base) = Mfp::extract_from(input);
        let Mir::Get {
            id: Id::Global(id), ..
        } = base
        else {
            return Ok(None);
        };
        let relations = self.env.relations;
        let size = relations.size(*id)?;
        if size < SMALL_ROWS || wanted == 0 || wanted.saturating_mul(TRIED) > size {
            return Ok(None);
        }
        let block = self.at_this_time(block);
        let known = ColumnConstraints::of(&block);
        let Some(Fit {
            index,
            equal,
            ordered,
            backwards,
        }) = self.fit(*id, &block, &known, order_key)
        else {
            return Ok(None);
        };
        let between = known.between(&index, equal, without_null);
        let by = relations.open(*id, &index)?;
        let plan = MfpPlan::with_ctx(block.clone(), self.env.ctx.clone());
        let (mut scratch, mut packer) = (MfpScratch::new(), RowPacker::new());
        let mut first = RowBuffer::new(&self.memory);
        let (mut count, mut read) = (0, 0);
        // The columns by which rows are told apart, of the last row that was wanted.
        let columns = &index.columns[equal..equal + ordered];
        let mut last: Option<Row> = None;
        by.scan(&between, backwards, &mut |row, diff| {
            let mut key = columns.iter().map(|c| row.column(*c));
            if last.as_ref().is_some_and(|last| last.iter().ne(&mut key)) {
                return Ok(Next::Enough);
            }
            read += 1;
            if read % 1024 == 0 {
                (self.env.limits.check)()?;
            }
            if read > size / TRIED + SMALL_ROWS || first.is_full() {
                return Ok(Next::Enough);
            }
            packer.clear();
            if plan.evaluate_into(row, &mut scratch, &mut packer)? {
                first.grow(packer.as_row_ref(), diff, 0)?;
                count += diff.unsigned_abs();
                if count >= wanted && last.is_none() {
                    last = Some(Row::pack(columns.iter().map(|c| row.column(*c))));
                }
            }
            Ok(Next::More)
        })?;
        let gave_up = read > size / TRIED + SMALL_ROWS || first.is_full();
        Ok((!gave_up).then_some(first))
    }

    /// The index that tells most about the order.
    fn fit(
        &self,
        id: GlobalId,
        block: &Mfp,
        known: &ColumnConstraints<'_>,
        order_key: &[ColumnOrder],
    ) -> Option<Fit> {
        let stored = |term: &ColumnOrder| block.projection[term.column];
        // A column that has one value orders nothing.
        let terms = order_key.iter();
        let mut terms = terms.filter(|term| !known.equal.contains_key(&stored(term)));
        let first = *terms.next()?;
        let like_first =
            |term: &&ColumnOrder| term.desc == first.desc && term.nulls_last != term.desc;
        let terms = std::iter::once(&first).chain(terms);
        let wanted: Vec<usize> = terms.take_while(like_first).map(stored).collect();
        let fits = self.env.relations.indexes(id).into_iter().map(|index| {
            let equal = known.equal_in(&index);
            let columns = index.columns[equal..].iter();
            let ordered = columns.zip(&wanted).take_while(|(l, r)| l == r).count();
            Fit {
                index,
                equal,
                ordered,
                backwards: first.desc,
            }
        });
        let fits = fits.filter(|fit| fit.ordered > 0);
        fits.max_by_key(|fit| (fit.equal, fit.ordered))
    }
}
