//! View matching: answers parts of a query from views that the query does not name.
//!
//! Following Goldstein and Larson, a subplan is described by its inputs, conjuncts and outputs
//! ([`block`]), and an aggregation also by its keys and aggregates ([`groups`]). Any other operator is
//! an input, and is compared structurally ([`unify`]). A view can replace some inputs if the query has
//! all its conjuncts, and the rest of the query can be computed from its columns ([`cover`]).
//!
//! ```text
//! view v:   SELECT customer, status, sum(amount) total FROM orders GROUP BY 1, 2
//!
//! Reduce by customer: sum(amount)              Project customer, total
//!   Filter status = $1 (orders)        ->        Filter status = $1 (v)
//! ```
//!
//! A query is tried in up to three forms. As it was lowered, equal outer joins and subqueries are
//! equal subtrees. After the logical rewrites, a correlated subquery is an aggregation over a join.
//! After eager aggregation, an aggregation over an outer join has become one of a single relation.
//!
//! A plan may be run with other parameters and settings later, so a match that depends on these
//! comes with [`Guard`]s, which each execution tests.

mod block;
mod cover;
mod description;
mod groups;
mod guard;
mod periods;
mod unify;

pub use description::Description;
pub use guard::Guard;

use crate::access::catalog::OptimizerCatalog;
use crate::delta::{ChangedTable, add_changes, is_outdated_view};
use crate::optimize::select::{
    SelectExec, SelectOptions, SelectPath, optimize_over_changes, optimize_select,
};
use crate::transform::dependent_joins::dependent_joins;
use crate::transform::eager_aggregation::aggregate_all_early;
use crate::transform::inline_views::{KeepViews, inline_views};
use crate::transform::pipeline::logical;
use block::{Block, Hoisted};
use cover::{Attempt, Replacement};
use groups::Groups;
use plan::guard::without_panic;
use plan::mir::{Id, JoinImplementation};
use plan::{Finishing, Mir, ScalarExpr};
use planner::mir::{expr, visit_scalars};
use repr::{ClusterId, GlobalId, ShardId, SqlError};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// The most plans of one query. Each further one is for executions that the guards exclude so far.
const PLANS_MAX: usize = 4;
/// The pairings of inputs that are tried for one query, with all views.
const PAIRINGS_MAX: usize = 2_000;

/// The operators and expressions of a query, times the views that it is compared with.
const COMPARED_NODES_MAX: usize = 8_000;

/// Why a view cannot answer a query. A later reason means that more of the view has matched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mismatch {
    Inputs,
    TooLarge,
    Volatile,
    Outdated,
    Grouped,
    Condition,
    Column,
    Policy,
    Having,
    Aggregate,
    RollUp,
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Mismatch::Inputs => "the query does not combine its relations in the same way",
            Mismatch::TooLarge => "it or the query is too large to be compared",
            Mismatch::Volatile => "it reads the time, or calls a routine",
            Mismatch::Outdated => "its stored plan is that of an older release",
            Mismatch::Grouped => "it has groups, and the query has none",
            Mismatch::Condition => "it has a condition that the query lacks",
            Mismatch::Column => "it lacks a column that the query needs",
            Mismatch::Policy => "a policy reads a column that it lacks",
            Mismatch::Having => "its HAVING clause may leave out groups that the query needs",
            Mismatch::Aggregate => "it lacks an aggregate that the query needs",
            Mismatch::RollUp => "an aggregate of the query cannot be combined from its groups",
        })
    }
}

/// A plan of a query that reads views where its table plan reads tables.
#[derive(Debug)]
pub struct MatchedPlan {
    pub exec: SelectExec,
    /// The query with the views in their places, from which `exec` was made.
    pub rewritten: Mir,
    /// The views that the query does not name.
    pub views: BTreeSet<GlobalId>,
    /// The plan is right for an execution if all of these hold.
    pub guards: Vec<Guard>,
    /// Whether a view spares an aggregation.
    pub is_grouped: bool,
    /// The tables whose changes by the transaction the plan adds to its views.
    pub changed: BTreeMap<ShardId, ChangedTable>,
}

/// The outcome of [`match_views`].
#[derive(Debug, Default)]
pub struct Matches {
    /// The best plan first.
    pub plans: Vec<MatchedPlan>,
    /// The reasons against the views, if there is no plan.
    pub mismatches: BTreeMap<GlobalId, Mismatch>,
}

/// Plans a query over those of the `views` that can answer parts of it. If the transaction has
/// `written` to tables, the plans add that to these views, and to those that the query names.
///
/// # Errors
/// As [`optimize_select`].
pub fn match_views(
    (mir, finishing): (Mir, &Finishing),
    views: &[Arc<Description>],
    written: &BTreeSet<ShardId>,
    catalog: &dyn OptimizerCatalog,
    options: &SelectOptions,
) -> Result<Matches, SqlError> {
    let plan = |rewritten: Mir, used: Used| -> Result<Option<MatchedPlan>, SqlError> {
        let (mut mir, finishing) = (rewritten.clone(), finishing.clone());
        let Some(changed) = add_changes(&mut mir, written, catalog) else {
            return Ok(None);
        };
        let exec = match changed.is_empty() {
            true => Some(optimize_select(mir, finishing, catalog, options)?),
            false => optimize_over_changes(mir, finishing, catalog, options)?,
        };
        let exec = exec.filter(|exec| !matches!(exec.path, SelectPath::Dataflow { .. }));
        Ok(exec.map(|exec| MatchedPlan {
            exec,
            rewritten,
            views: used.views,
            guards: used.guards,
            is_grouped: used.is_grouped,
            changed,
        }))
    };
    without_panic(|| {
        let mut search = Search::new(mir, views, catalog, options.cluster)?;
        let mut named = search.mir.depends_on().into_iter();
        let as_written = named.any(|id| is_outdated_view(id, written, catalog));
        let as_written = as_written.then(|| search.mir.clone());
        let mut plans: Vec<MatchedPlan> = vec![];
        let is_settled =
            |plans: &[MatchedPlan]| plans.last().is_some_and(|of| of.guards.is_empty());
        for _ in 0..PLANS_MAX {
            let Some((mir, used)) = search.next_rewrite()? else {
                break;
            };
            plans.extend(plan(mir, used)?);
            if is_settled(&plans) {
                break;
            }
        }
        if let Some(mir) = as_written.filter(|_| !is_settled(&plans)) {
            plans.extend(plan(mir, Used::default())?);
        }
        let mismatches = match plans.is_empty() {
            true => search.mismatches,
            false => BTreeMap::new(),
        };
        Ok(Matches { plans, mismatches })
    })
}

/// The guards under which the view can answer a part of the query, if it can.
///
/// # Errors
/// As [`optimize_select`].
pub fn guards_of_match(
    mir: Mir,
    view: Description,
    catalog: &dyn OptimizerCatalog,
    cluster: ClusterId,
) -> Result<Option<Vec<Guard>>, SqlError> {
    let views = [Arc::new(view)];
    without_panic(|| {
        let mut search = Search::new(mir, &views, catalog, cluster)?;
        Ok(search.next_rewrite()?.map(|(_, used)| used.guards))
    })
}

/// The forms in which a query is compared with the views.
#[derive(Clone, Copy)]
enum Form {
    Lowered,
    Logical,
    Aggregated,
}

/// The search for the rewrites of one query.
struct Search<'a> {
    catalog: &'a dyn OptimizerCatalog,
    /// The views that no rewrite has used yet.
    views: Vec<&'a Description>,
    /// The query in the latest of `forms`.
    mir: Mir,
    forms: Vec<Hoisted>,
    /// The query has joins, or limits that may turn out to limit nothing.
    may_change_shape: bool,
    pairings_left: Cell<usize>,
    mismatches: BTreeMap<GlobalId, Mismatch>,
}

/// The views of one rewrite.
#[derive(Default)]
struct Used {
    views: BTreeSet<GlobalId>,
    guards: Vec<Guard>,
    is_grouped: bool,
}

impl<'a> Search<'a> {
    fn new(
        mir: Mir,
        views: &'a [Arc<Description>],
        catalog: &'a dyn OptimizerCatalog,
        cluster: ClusterId,
    ) -> Result<Self, SqlError> {
        let (mir, _) = inline_views(mir, catalog, KeepViews::Everything { cluster })?;
        let (mut has_groups, mut may_change_shape, mut nodes) = (false, false, 0);
        mir.visit(&mut |node| {
            has_groups |= matches!(node, Mir::Reduce { .. });
            may_change_shape |= matches!(node, Mir::Join { .. } | Mir::TopK { .. });
            nodes += 1;
            visit_scalars(node, &mut |e| nodes += expr::size(e));
        });
        let all = views.iter().map(Arc::as_ref);
        let (mut views, grouped): (Vec<_>, Vec<_>) =
            all.partition(|view| has_groups || !view.is_grouped());
        let too_many = views.split_off(views.len().min(COMPARED_NODES_MAX / nodes));
        let mismatches = grouped.iter().map(|of| (of.id(), Mismatch::Grouped));
        let mismatches = mismatches.chain(too_many.iter().map(|of| (of.id(), Mismatch::TooLarge)));
        Ok(Search {
            catalog,
            views,
            mir,
            forms: vec![],
            may_change_shape,
            pairings_left: Cell::new(PAIRINGS_MAX),
            mismatches: mismatches.collect(),
        })
    }

    /// The best rewrite with the views that are left. One that spares an aggregation is worth a later
    /// form of the query.
    fn next_rewrite(&mut self) -> Result<Option<(Mir, Used)>, SqlError> {
        let mut best = None;
        let forms = [Form::Lowered, Form::Logical, Form::Aggregated];
        for (at, form) in forms.into_iter().enumerate() {
            let has_grouped = self.views.iter().any(|view| view.is_grouped());
            let may_help = match form {
                Form::Lowered => !self.views.is_empty(),
                Form::Logical => self.may_change_shape && (has_grouped || best.is_none()),
                Form::Aggregated => has_grouped,
            };
            if !may_help {
                break;
            }
            if at == self.forms.len() {
                self.add_form(form)?;
            }
            let mut rewriter = Rewriter {
                query: &self.forms[at],
                views: &self.views,
                pairings_left: &self.pairings_left,
                mismatches: &mut self.mismatches,
                used: Used::default(),
            };
            let Some(mir) = rewriter.rewrite() else {
                continue;
            };
            if rewriter.used.is_grouped {
                best = Some((mir, rewriter.used));
                break;
            }
            best.get_or_insert((mir, rewriter.used));
        }
        if let Some((_, used)) = &best {
            self.views.retain(|view| !used.views.contains(&view.id()));
        }
        Ok(best)
    }

    fn add_form(&mut self, form: Form) -> Result<(), SqlError> {
        let check = || self.catalog.check();
        match form {
            Form::Lowered => {}
            Form::Logical => self.mir = logical(dependent_joins(self.mir.take()), &check)?,
            Form::Aggregated => {
                aggregate_all_early(&mut self.mir);
                self.mir = logical(self.mir.take(), &check)?;
            }
        }
        self.forms.push(Hoisted::new(self.mir.clone()));
        Ok(())
    }
}

/// Replaces the largest parts of one form of a query that views can answer.
struct Rewriter<'a> {
    query: &'a Hoisted,
    views: &'a [&'a Description],
    pairings_left: &'a Cell<usize>,
    mismatches: &'a mut BTreeMap<GlobalId, Mismatch>,
    used: Used,
}

impl Rewriter<'_> {
    fn rewrite(&mut self) -> Option<Mir> {
        let mir = self.query.rebuilt(&mut |part| self.replace_in(part));
        // Later rewrites rely on the shape around such a join, which a replacement may have changed.
        let mut has_dependent = false;
        mir.visit(&mut |node| has_dependent |= is_dependent_join(node));
        (!self.used.views.is_empty() && !has_dependent).then_some(mir)
    }

    fn replace_in(&mut self, node: &mut Mir) {
        // A binding is replaced where it is defined, once for all its readers.
        if let Mir::Get {
            id: Id::Local(_), ..
        } = node
        {
            return;
        }
        let is_replaced = self.replace_block(node, None);
        if let Mir::Reduce {
            input,
            group_key,
            aggregates,
        } = node
            && !is_replaced
        {
            // The view need not have the other columns of the input.
            let arguments = aggregates.iter_mut().map(|aggregate| &mut aggregate.expr);
            let read = group_key.iter_mut().chain(arguments).collect();
            if !self.replace_block(input, Some(read)) {
                return self.replace_below(input);
            }
        }
        self.replace_below(node);
    }

    /// Continues with the inputs of a block, or of the operator that it consists of.
    fn replace_below(&mut self, node: &mut Mir) {
        if matches!(node, Mir::Recursive { .. }) || is_dependent_join(node) {
            return;
        }
        let is_block = block::is_linear_or_join(node);
        for child in node.children_mut() {
            if is_block && block::is_linear_or_join(child) {
                self.replace_below(child);
            } else {
                self.replace_in(child);
            }
        }
    }

    /// Puts the best view into the block at `node`. If only the expressions `read` are needed of its
    /// rows, these become its columns.
    fn replace_block(&mut self, node: &mut Mir, read: Option<Vec<&mut ScalarExpr>>) -> bool {
        let block = Block::of(node, self.query);
        let block = match &read {
            Some(read) => block.and_then(|block| block.select(read.iter().map(|e| &**e))),
            None => block,
        };
        let Some(block) = block else { return false };
        let inputs = block.inputs.iter().enumerate();
        let groups =
            inputs.filter_map(|(at, input)| Some((at, Groups::of(&input.plan, self.query)?)));
        let groups = Vec::from_iter(groups);
        let mut best: Option<(Replacement, &Description)> = None;
        for view in self.views {
            let attempt = Attempt {
                view,
                query: self.query,
                guards: &self.used.guards,
                pairings_left: self.pairings_left,
            };
            match attempt.replace(&block, &groups) {
                Ok(found) if best.as_ref().is_none_or(|(of, _)| found.rank < of.rank) => {
                    best = Some((found, view));
                }
                Ok(_) => {}
                Err(mismatch) => {
                    let known = self.mismatches.entry(view.id()).or_insert(mismatch);
                    *known = mismatch.max(*known);
                }
            }
        }
        let Some((replacement, view)) = best else {
            return false;
        };
        *node = replacement.plan;
        for (column, e) in read.into_iter().flatten().enumerate() {
            *e = ScalarExpr::Column(column);
        }
        self.used.views.insert(view.id());
        self.used.guards = replacement.guards;
        self.used.is_grouped |= view.is_grouped();
        true
    }
}

fn is_dependent_join(node: &Mir) -> bool {
    matches!(
        node,
        Mir::Join {
            implementation: JoinImplementation::Dependent { .. },
            ..
        }
    )
}
