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
//! A selective condition on another relation leaves the pages nearly empty, but makes the whole plan
//! cheap. So before each large page the whole plan is tried, with as much work as that page needs.

use super::access::Stored;
use super::anti::unarranged;
use super::expressions::{
    can_fail, conditions, has_padding, is_constant, over_input, reads_only, substituted,
};
use super::first::{FirstRows, Term};
use super::join::Classes;
use super::pipeline::Pipeline;
use super::restriction::{Restriction, passes_through};
use super::scope::Scope;
use super::spill::spool::Materialized;
use super::{IndexKind, Next, PathChoice, Query};
use fault_injection::Bug;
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
/// The most terms of the order that a bound has.
const TERMS_MAX: usize = 4;
/// Each page computes the inner plans again, so the time is exponential in the nesting of pages.
const NESTING_MAX: usize = 2;
/// The most operators that are visited in search of drivers.
const VISITS_MAX: usize = 64;

/// A relation whose columns give the leading terms of the order.
struct Driver<'q> {
    base: &'q Mir,
    /// The conditions that the plan has on the relation. Its output has a column for each term.
    block: Mfp,
    /// Whether an index has the order. Otherwise each bound takes a scan.
    is_indexed: bool,
}

/// Searches a plan for drivers.
struct DriverSearch<'q> {
    found: Vec<(&'q Mir, Mfp)>,
    visits: usize,
}

impl<'q> DriverSearch<'q> {
    fn of(plan: &'q Mir, terms: Vec<ScalarExpr>, scope: &Scope<'q>) -> Vec<(&'q Mir, Mfp)> {
        let mut search = DriverSearch {
            found: vec![],
            visits: 0,
        };
        search.visit(plan, terms, scope);
        search.found
    }

    fn visit(&mut self, plan: &'q Mir, mut terms: Vec<ScalarExpr>, scope: &Scope<'q>) {
        self.visits += 1;
        if terms.first().is_none_or(is_constant) || self.visits > VISITS_MAX {
            return;
        }
        let (block, base) = Mfp::extract_from(plan);
        let base = unarranged(base);
        let below = terms.iter().map_while(|term| over_input(&block, term));
        // The operators above may drop the rows for which a term fails.
        let is_safe = |term: &ScalarExpr| !can_fail(term) || Bug::PageOrdersDroppedRows.is_active();
        let mut below: Vec<ScalarExpr> = below.take_while(is_safe).collect();
        terms.truncate(below.len());
        let keep_while = |terms: &mut Vec<ScalarExpr>, columns: &dyn Fn(usize) -> bool| {
            terms.truncate(terms.iter().take_while(|e| reads_only(e, columns)).count());
        };
        match base {
            Mir::Constant { .. }
            | Mir::Get {
                id: Id::Global(_), ..
            } if below.first().is_some_and(|first| !is_constant(first)) => {
                let arity = block.output_arity();
                let outputs = arity..arity + below.len();
                self.found.push((base, block.map(terms).project(outputs)));
            }
            Mir::Get {
                id: Id::Local(id), ..
            } => {
                if let Some((value, outer)) = scope.pending(*id) {
                    self.visit(value, below, outer);
                }
            }
            Mir::Let { id, value, body } => self.visit(body, below, &scope.with_value(*id, value)),
            Mir::Join {
                inputs,
                equivalences,
                ..
            } => {
                let classes = Classes::new(inputs, equivalences);
                for (at, input) in inputs.iter().enumerate() {
                    let own = below.iter().map_while(|term| classes.over_input(term, at));
                    self.visit(input, own.collect(), scope);
                }
            }
            Mir::Reduce {
                input, group_key, ..
            } => {
                keep_while(&mut below, &|column| column < group_key.len());
                let own = below.iter().map(|term| substituted(term, group_key));
                self.visit(input, own.collect(), scope);
            }
            // A page of a protected relation has mostly the rows of other users.
            Mir::Barrier { .. } => {}
            Mir::Constant { .. } | Mir::Get { .. } | Mir::Negate { .. } | Mir::Recursive { .. } => {
            }
            Mir::Project { .. }
            | Mir::Map { .. }
            | Mir::Filter { .. }
            | Mir::FlatMap { .. }
            | Mir::TopK { .. }
            | Mir::Threshold { .. }
            | Mir::Union { .. }
            | Mir::ArrangeBy { .. }
            | Mir::Window { .. } => {
                keep_while(&mut below, &|column| passes_through(base, column));
                for input in base.children() {
                    self.visit(input, below.clone(), scope);
                }
            }
        }
    }
}

/// Whether the plan has subqueries or outer joins, which are computed for all rows before the first
/// one comes out. A page is then worth a scan of its driver.
fn is_costly_by_row(plan: &Mir, scope: &Scope<'_>) -> bool {
    let (mut joins, mut buffers) = (false, false);
    plan.visit(&mut |node| {
        joins |= matches!(node, Mir::Join { .. });
        buffers |= matches!(node, Mir::Negate { .. } | Mir::Recursive { .. });
        buffers |=
            matches!(node, Mir::Get { id: Id::Local(id), .. } if scope.pending(*id).is_some());
    });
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
        let Some(driver) = self.driver(base, terms)? else {
            return Ok(None);
        };
        let terms = &terms[..driver.block.output_arity()];
        let base_types = base.types();
        let types: Vec<SqlType> = terms.iter().map(|of| of.expr.typ(&base_types).ty).collect();
        let rows_max = match Stored::of(driver.base) {
            _ if self.env.paths == PathChoice::Indexes => u64::MAX - 1,
            Some(stored) if driver.is_indexed => {
                self.env.relations.size(stored.id)? / DRIVER_PART_MAX
            }
            Some(_) | None => 0,
        };
        let rows_max = match is_costly_by_row(base, &self.scope) {
            true => rows_max.max(wanted),
            false => rows_max,
        };
        let (only, block) = only.below(block.clone());
        let compute = |query: &mut Self, only: &Restriction| {
            query.page_nesting += 1;
            let rows = query.build_over(base, only, block.clone());
            query.page_nesting -= 1;
            let rows = query.ensure_consolidated(rows?)?;
            query.gather(&rows)
        };
        let mut rows = wanted;
        while rows <= rows_max {
            if rows / SPARSE_FACTOR >= wanted
                && self.env.paths != PathChoice::Indexes
                && let Some(all) = self.within_work(rows, |query| compute(query, &only))?
            {
                return Ok(Some(all.into_pipeline()));
            }
            let before = self.runner.work();
            let Some(last) = self.bound(&driver, terms, &types, rows)? else {
                break;
            };
            let mut up_to = only.clone();
            up_to.push_up_to(terms, &types, &last);
            let page = compute(self, &up_to)?;
            let growth = match count(&page) {
                found if found >= wanted => return Ok(Some(page.into_pipeline())),
                0 => GROWTH_IF_EMPTY,
                found => GROWTH_MIN.max((wanted.saturating_mul(3) / 2).div_ceil(found)),
            };
            // A page that has scanned a relation must not be followed by many more.
            let work = self.runner.work() - before;
            let has_scanned = work / WORK_PER_ROW_MAX > rows;
            rows = rows
                .saturating_mul(growth)
                .max(if has_scanned { work } else { 0 });
        }
        Ok(None)
    }

    /// The first relation that has an index for the order, or else the first of all.
    fn driver(&self, base: &'q Mir, terms: &[Term]) -> Result<Option<Driver<'q>>, SqlError> {
        let exprs = terms.iter().map(|term| term.expr.clone()).collect();
        let mut drivers = vec![];
        for (base, block) in DriverSearch::of(base, exprs, &self.scope) {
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

    /// The terms of the driver's row at this position, from 1; `None` if it has fewer rows.
    fn bound(
        &mut self,
        driver: &Driver<'q>,
        terms: &[Term],
        types: &[SqlType],
        position: u64,
    ) -> Result<Option<Row>, SqlError> {
        let (first, all) = (demand(terms, position), Restriction::NONE);
        let rows = match Stored::of(driver.base) {
            Some(_) => self.first_rows(driver.base, &driver.block, &all, &first)?,
            None => None,
        };
        let rows = match rows {
            Some(rows) => rows,
            None => self.build_block(driver.base, driver.block.clone(), &all)?,
        };
        let rows = self.ensure_consolidated(rows)?;
        let order = terms.iter().enumerate().map(|(at, term)| term.on(at));
        let order: Vec<ColumnOrder> = order.collect();
        let types: Vec<_> = types.iter().map(|ty| ty.clone().nullable(true)).collect();
        let one = ScalarExpr::literal(repr::Datum::Int64(1), SqlType::Int64);
        let last = self.top(&rows, &types, &[], &order, Some(&one), position - 1)?;
        let mut found = None;
        self.run(&last, &mut |row, _| {
            found = Some(row.to_row());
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
        let Some(column) = self.paging_column(base) else {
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
    fn paging_column(&self, base: &'q Mir) -> Option<usize> {
        if !is_costly_by_row(base, &self.scope) {
            return None;
        }
        let mut candidates = vec![];
        for (column, ty) in base.types().iter().enumerate() {
            let drivers = DriverSearch::of(base, vec![ScalarExpr::Column(column)], &self.scope);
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
        candidates.into_iter().min().map(|(_, column)| column)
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
