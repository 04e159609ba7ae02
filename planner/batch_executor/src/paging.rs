//! The first rows of a plan with joins, groups or subqueries, without computing the others.
//!
//! The leading terms of the order are traced to a stored relation, the *driver*. Its n-th row in that
//! order gives a bound, and the plan is computed under the restriction that its rows do not come
//! after the bound. If that leaves enough rows, the first ones are among them. Otherwise n grows.
//!
//! ```text
//! SELECT .. FROM orders o JOIN customers c ON .. ORDER BY o.at DESC LIMIT 10
//!
//! the tenth newest order is from 10:41     ->     Filter o.at >= '10:41' (the whole plan)
//! ```
//!
//! The result is right for any bound, so the trace need not be exact, and ties are broken as
//! without pages. Each page is planned by cost, and contains the pages before it. They grow
//! geometrically, so together they cost a small multiple of the last.
//!
//! An outer join reads its left input several times. If the driver has conditions of its own, its rows
//! for the page are kept, so that these are tested only once.
//!
//! A selective condition on another relation leaves the pages nearly empty, but makes the whole plan
//! cheap. So before each large page the whole plan is tried, with as much work as that page needs.

mod drivers;

use super::access::Stored;
use super::expressions::{all_conditions, conditions, has_padding, over_input};
use super::first::{FirstRows, Term};
use super::kept_rows::KeptRows;
use super::pipeline::Pipeline;
use super::restriction::Restriction;
use super::scope::Scope;
use super::spill::spool::Materialized;
use super::subquery_values::has_bounded_rows;
use super::window::first_rows::output_order;
use super::{IndexKind, Next, PathChoice, Query};
use plan::mfp::Mfp;
use plan::mir::{ColumnOrder, Id, Mir};
use plan::scalar::ScalarExpr;
use repr::{Row, SqlError, SqlType};

/// A page has at least so many times the rows of the one before.
const GROWTH_MIN: u64 = 2;
/// The same after a page that gave no row.
const GROWTH_IF_EMPTY: u64 = 16;
/// A page that handles more rows than this for each of its driver's has scanned a relation.
const WORK_PER_ROW_MAX: u64 = 32;
/// The whole plan is tried before a page with so many times the wanted rows.
const SPARSE_FACTOR: u64 = 8;
/// A page has at most the driver's rows divided by this. Beyond that the whole plan is as cheap.
const DRIVER_PART_MAX: u64 = 8;
/// The same for a plan that computes subqueries or outer joins for each row.
const COSTLY_DRIVER_PART_MAX: u64 = 4;
/// The most terms of the order that a bound has.
const TERMS_MAX: usize = 4;
/// Each page computes the inner plans again, so the time is exponential in the nesting of pages.
const NESTING_MAX: usize = 2;

/// A relation whose columns give the leading terms of the order.
struct Driver<'q> {
    base: &'q Mir,
    /// The conditions that the plan has on the relation. Its output has a column for each term.
    block: Mfp,
    /// Whether an index has the order. Otherwise each bound takes a scan.
    is_indexed: bool,
}

/// Whether the plan has subqueries or outer joins, which are computed for all rows before the first
/// one comes out. A page is then worth a scan of its driver.
fn is_costly_by_row<'q>(plan: &'q Mir, scope: &Scope<'q>) -> bool {
    let (mut joins, mut buffers, mut open) = (false, false, vec![plan]);
    while let Some(node) = open.pop() {
        buffers |= matches!(node, Mir::Negate { .. } | Mir::Recursive { .. });
        buffers |=
            matches!(node, Mir::Get { id: Id::Local(id), .. } if scope.pending(*id).is_some());
        let is_join = matches!(node, Mir::Join { .. });
        joins |= is_join;
        // A subquery with one value is computed once, however many rows it is joined to.
        let inputs = node.children().into_iter();
        open.extend(inputs.filter(|input| !(is_join && has_bounded_rows(input, scope))));
    }
    joins && buffers
}

fn count(rows: &Materialized) -> u64 {
    match rows {
        Materialized::Memory(rows) => {
            let copies = rows.iter().map(|(_, diff)| diff.unsigned_abs());
            copies.fold(0, u64::saturating_add)
        }
        Materialized::Disk(run) => run.copies,
    }
}

impl<'q> Query<'q> {
    /// As [`Query::first_rows`], for a demand without groups.
    pub fn first_by_pages(
        &mut self,
        base: &'q Mir,
        block: &Mfp,
        only: &Restriction,
        first: &FirstRows,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let types = base.types();
        let terms = first.order.iter().take(TERMS_MAX).map_while(|term| {
            let expr = over_input(block, &term.expr)?;
            (!has_padding(&expr.typ(&types).ty)).then(|| term.with(expr))
        });
        let terms: Vec<Term> = terms.collect();
        self.paged(base, block, only, &terms, first.rows)
    }

    /// `terms` are over the columns of `base`.
    fn paged(
        &mut self,
        base: &'q Mir,
        block: &Mfp,
        only: &Restriction,
        terms: &[Term],
        wanted: u64,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        if self.page_nesting == NESTING_MAX {
            return Ok(None);
        }
        let (only, block) = only.below(block.clone());
        let Some(driver) = self.driver(base, &block, terms, &only)? else {
            return Ok(None);
        };
        let compute = |query: &mut Self, only: &Restriction| {
            query.page_nesting += 1;
            let rows = query.build_over(base, only, block.clone());
            query.page_nesting -= 1;
            let rows = query.ensure_consolidated(rows?)?;
            query.gather(&rows)
        };
        let terms = &terms[..driver.block.output_arity()];
        let base_types = base.types();
        let types: Vec<SqlType> = terms.iter().map(|of| of.expr.typ(&base_types).ty).collect();
        let (part, at_least) = match is_costly_by_row(base, &self.scope) {
            true => (COSTLY_DRIVER_PART_MAX, wanted),
            false => (DRIVER_PART_MAX, 0),
        };
        let rows_max = match Stored::of(driver.base) {
            _ if self.env.paths == PathChoice::Indexes => u64::MAX - 1,
            _ if self.env.paths == PathChoice::Narrowest && driver.is_indexed => u64::MAX - 1,
            Some(stored) if driver.is_indexed => {
                at_least.max(self.env.relations.size(stored.id)? / part)
            }
            Some(_) | None => at_least,
        };
        let selected = match Stored::of(driver.base) {
            Some(stored)
                if rows_max > 0 && (!driver.is_indexed || !driver.block.predicates.is_empty()) =>
            {
                Some(self.planner.best_access(stored, &driver.block, None)?.rows)
            }
            Some(_) | None => None,
        };
        // The first page would have all rows.
        if selected.is_some_and(|rows| rows <= wanted) && self.env.paths != PathChoice::Indexes {
            return Ok(None);
        }
        // Without an index for the order, even the first bound reads all of the driver's rows.
        let mut work = selected.filter(|_| !driver.is_indexed).unwrap_or(0) / DRIVER_PART_MAX;
        let (mut rows, outer) = (wanted, self.page_rows.len());
        let mut pages = || {
            while rows <= rows_max {
                if work / SPARSE_FACTOR >= wanted
                    && self.env.paths != PathChoice::Indexes
                    && let Some(all) = self.within_work(work, |query| compute(query, &only))?
                {
                    return Ok(Some(all.into_pipeline()));
                }
                let Some(last) = self.bound(&driver, terms, &types, rows)? else {
                    break;
                };
                let (mut up_to, before) = (only.clone(), self.runner.work());
                up_to.push_up_to(terms, &types, &last);
                let page = compute(self, &up_to)?;
                let growth = match count(&page) {
                    found if found >= wanted => return Ok(Some(page.into_pipeline())),
                    0 => GROWTH_IF_EMPTY,
                    found => GROWTH_MIN.max((wanted.saturating_mul(3) / 2).div_ceil(found)),
                };
                // A page that has scanned a relation must not be followed by many more.
                let spent = self.runner.work() - before;
                let has_scanned = spent / WORK_PER_ROW_MAX > rows;
                let mut next = rows.saturating_mul(growth);
                // The growth is a guess, so the largest page is tried before the whole plan.
                if rows.saturating_mul(GROWTH_MIN) <= rows_max {
                    next = next.min(rows_max);
                }
                rows = next.max(if has_scanned { spent } else { 0 });
                work = rows;
            }
            Ok(None)
        };
        let page = pages();
        self.page_rows.truncate(outer);
        page
    }

    /// The first relation that has an index for the order, or else the first of all.
    fn driver(
        &mut self,
        base: &'q Mir,
        block: &Mfp,
        terms: &[Term],
        only: &Restriction,
    ) -> Result<Option<Driver<'q>>, SqlError> {
        let mut drivers = vec![];
        for (base, block) in self.driver_candidates(base, block, terms.to_vec(), only)? {
            let block = self.planner.at_this_time(block);
            let first = demand(&terms[..block.output_arity()], 1);
            let ordered = match (Stored::of(base), first.map(&|e| over_input(&block, e))) {
                (Some(stored), Some(first)) => self
                    .planner
                    .ordered_access(stored, &conditions(&block), &first, u64::MAX)?
                    .map(|ordered| ordered.fit.terms()),
                _ => None,
            };
            // Further terms would only make the restriction harder to move.
            let columns = ordered.filter(|terms| *terms > 0).unwrap_or(TERMS_MAX);
            let columns = 0..columns.min(block.output_arity());
            let driver = Driver {
                base,
                block: block.project(columns),
                is_indexed: ordered.is_some(),
            };
            if driver.is_indexed {
                return Ok(Some(driver));
            }
            drivers.push(driver);
        }
        Ok(drivers.into_iter().next())
    }

    /// The terms of the driver's row at this position, from 1; `None` if it has fewer rows. If the driver
    /// has conditions, the rows that were found are kept for the page.
    fn bound(
        &mut self,
        driver: &Driver<'q>,
        terms: &[Term],
        types: &[SqlType],
        position: u64,
    ) -> Result<Option<Row>, SqlError> {
        let (stored, all) = (Stored::of(driver.base), Restriction::NONE);
        let (mut block, mut first) = (driver.block.clone(), demand(terms, position));
        let known = stored.and_then(|stored| self.kept_rows(stored, &block));
        let is_filtered = !block.predicates.is_empty() && driver.is_indexed && known.is_none();
        let kept = stored.filter(|of| is_filtered && !self.env.relations.is_remote(of.id));
        if kept.is_some() {
            block.projection.extend(0..block.input_arity);
            first.with_ties = true;
        }
        let first_rows = match stored {
            Some(_) if known.is_none() => self.first_rows(driver.base, &block, &all, &first)?,
            Some(_) | None => None,
        };
        let (arity, has_all_rows) = (block.output_arity(), first_rows.is_none());
        let rows = match known.or(first_rows) {
            Some(rows) => rows,
            None => self.build_block(driver.base, block, &all)?,
        };
        let rows = self.ensure_consolidated(rows)?;
        let Some(stored) = kept else {
            return self.row_at(&rows, terms, position);
        };
        let rows = self.gathered(rows)?;
        let last = self.row_at(&Pipeline::of_shared(rows.clone()), terms, position)?;
        let mut up_to = Restriction::NONE;
        if let Some(last) = last.as_ref().filter(|_| !has_all_rows) {
            up_to.push_up_to(&first.order, types, last);
        }
        if let Some(conditions) = all_conditions(&up_to.filter(driver.block.clone())) {
            let columns = Mfp::identity(arity).project(terms.len()..arity);
            let rows = self.gather(&self.then(Pipeline::of_shared(rows), columns))?;
            (self.page_rows).push(KeptRows::new(stored.id, conditions, rows));
        }
        Ok(last)
    }

    /// The terms of the row at this position of their order. They are the first columns.
    fn row_at(
        &self,
        rows: &Pipeline<'_>,
        terms: &[Term],
        position: u64,
    ) -> Result<Option<Row>, SqlError> {
        let order = Vec::from_iter(terms.iter().enumerate().map(|(at, term)| term.on(at)));
        let one = ScalarExpr::literal(repr::Datum::Int64(1), SqlType::Int64);
        let last = self.top(rows, &[], &[], &order, Some(&one), position - 1)?;
        let mut found = None;
        self.run(&last, &mut |row, _| {
            found = Some(Row::pack(row.iter().take(terms.len())));
            Ok(Next::Enough)
        })?;
        Ok(found)
    }

    /// For a consumer that stops after so many rows, whichever they are. The rows come in the same
    /// order for any number, so that LIMIT and OFFSET without ORDER BY still give disjoint pages.
    pub fn build_for_any_rows(
        &mut self,
        base: &'q Mir,
        block: Mfp,
        only: &Restriction,
        rows: u64,
    ) -> Result<Pipeline<'q>, SqlError> {
        if let Some(stored) = Stored::of(base) {
            return self.read_any_rows(stored, only.filter(block), rows);
        }
        if let Some(terms) = output_order(base)
            && let Some(page) = self.paged(base, &block, only, &terms, rows)?
        {
            return Ok(page);
        }
        let Some(column) = self.paging_column(base)? else {
            let (only, block) = only.below(block);
            return self.build_demanded(base, &only, block, Some(rows));
        };
        // The rows are sorted by that column, which the block may not keep.
        let (arity, term) = (block.output_arity(), Term::of(&ascending(column)));
        let mut keyed = block;
        keyed.projection.push(column);
        let page = match self.paged(base, &keyed, only, &[term], rows)? {
            Some(page) => page,
            None => self.build_block(base, keyed, only)?,
        };
        let page = self.ensure_consolidated(page)?;
        let limit = i64::try_from(rows).ok().map(repr::Datum::Int64);
        let limit = limit.map(|rows| ScalarExpr::literal(rows, SqlType::Int64));
        let sorted = self.top(&page, &[], &[], &[ascending(arity)], limit.as_ref(), 0)?;
        Ok(self.then(sorted, Mfp::identity(arity + 1).project(0..arity)))
    }

    /// A column by which a plan without an order can be paged: a unique key of a relation, or else
    /// any column of a relation. `None` if the plan does not need pages to stop early.
    fn paging_column(&mut self, base: &'q Mir) -> Result<Option<usize>, SqlError> {
        if !is_costly_by_row(base, &self.scope) || output_order(base).is_some() {
            return Ok(None);
        }
        let (types, mut candidates) = (base.types(), vec![]);
        for (column, ty) in types.iter().enumerate() {
            let (block, terms) = (
                Mfp::identity(types.len()),
                vec![Term::of(&ascending(column))],
            );
            let drivers = self.driver_candidates(base, &block, terms, &Restriction::NONE)?;
            // System relations and lists of values are small, and their users expect their order.
            let driver = drivers.first().filter(|_| !has_padding(&ty.ty));
            let Some((stored, block)) =
                driver.and_then(|(of, block)| Some((Stored::of(of)?, block)))
            else {
                continue;
            };
            if stored.id.is_system() {
                continue;
            }
            let key = Vec::from_iter(over_input(block, &ScalarExpr::Column(0)));
            let indexes = self.env.relations.indexes(stored.id);
            let mut unique = indexes.iter().filter(|of| of.kind == IndexKind::Unique);
            candidates.push((!unique.any(|index| index.key.starts_with(&key)), column));
        }
        Ok(candidates.into_iter().min().map(|(_, column)| column))
    }
}

fn ascending(column: usize) -> ColumnOrder {
    ColumnOrder {
        column,
        desc: false,
        nulls_last: true,
    }
}

/// The demand for the first rows of a driver, whose columns are the terms.
fn demand(terms: &[Term], rows: u64) -> FirstRows {
    let order = terms.iter().enumerate();
    let order = order.map(|(at, term)| term.with(ScalarExpr::Column(at)));
    FirstRows {
        group: vec![],
        order: order.collect(),
        rows,
        with_ties: false,
    }
}
