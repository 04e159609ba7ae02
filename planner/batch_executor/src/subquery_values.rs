//! The values of subqueries that read no outer row, as bounds for the other inputs of their join.
//!
//! ```text
//! Filter at <= v                                  at <= 12500
//!   Join                                  ->
//!     posts LEFT JOIN users                       two spans, or a page that begins there
//!     v = (SELECT at FROM posts WHERE id = 7)
//! ```
//!
//! Such a subquery is computed first, and only once, however many pages read it. The conditions that
//! read its value become a restriction, which moves down to the indexes like any other.

use super::Query;
use super::anti::unarranged;
use super::expressions::{conditions, has_padding, is_constant, test};
use super::join::Classes;
use super::pipeline::Pipeline;
use super::restriction::Restriction;
use super::scope::Scope;
use super::spill::spool::Materialized;
use super::work::optional_result;
use plan::mfp::Mfp;
use plan::mir::{Id, Mir};
use plan::scalar::ScalarExpr;
use repr::{Row, SqlError, SqlType};
use std::collections::BTreeMap;

/// How deep [`has_bounded_rows`] looks: an aggregate without GROUP BY is two unions around a reduction.
const BOUND_DEPTH_MAX: usize = 8;

/// The members of a larger class of a join have too many pairs to be taken as conditions.
const CLASS_MEMBERS_MAX: usize = 4;

/// The rows of the subqueries that have been computed.
#[derive(Default)]
pub(super) struct Subqueries<'q>(Vec<(&'q Mir, Materialized)>);

/// Whether the plan has few rows however large its inputs are: a LIMIT, an aggregate without GROUP BY, a
/// scalar subquery. Keys save no work there, but its rows restrict the other inputs of a join.
pub(super) fn has_bounded_rows<'q>(plan: &'q Mir, scope: &Scope<'q>) -> bool {
    is_bounded(plan, scope, BOUND_DEPTH_MAX)
}

fn is_bounded<'q>(plan: &'q Mir, scope: &Scope<'q>, depth: usize) -> bool {
    let Some(depth) = depth.checked_sub(1) else {
        return false;
    };
    match unarranged(Mfp::base_of(unarranged(plan))) {
        Mir::Constant { rows, .. } => rows.as_ref().is_ok_and(|rows| rows.len() <= 1),
        Mir::Get {
            id: Id::Global(_), ..
        } => plan.keys().contains(&vec![]),
        Mir::Get {
            id: Id::Local(id), ..
        } => (scope.pending(*id)).is_some_and(|(value, outer)| is_bounded(value, outer, depth)),
        Mir::Let { id, value, body } => is_bounded(body, &scope.with_value(*id, value), depth),
        Mir::Reduce { group_key, .. } if group_key.is_empty() => true,
        Mir::TopK {
            group_key,
            limit: Some(_),
            ..
        } if group_key.is_empty() => true,
        Mir::Union { inputs } if has_default_row(inputs) => true,
        Mir::FlatMap { .. } | Mir::Recursive { .. } => false,
        base => (base.children().into_iter()).all(|input| is_bounded(input, scope, depth)),
    }
}

/// Whether a branch gives one row if the others give none, as that of a scalar subquery does.
fn has_default_row(branches: &[Mir]) -> bool {
    let bases = || branches.iter().map(Mfp::base_of);
    let is_one_row =
        |of: &Mir| matches!(of, Mir::Constant { rows: Ok(rows), .. } if rows.len() == 1);
    bases().any(is_one_row) && bases().any(|of| matches!(of, Mir::Negate { .. }))
        || bases().any(|of| matches!(of, Mir::Union { inputs } if has_default_row(inputs)))
}

/// The expression with the values of some columns; `None` if it reads none of them.
pub(super) fn with_values(
    e: &ScalarExpr,
    values: &BTreeMap<usize, ScalarExpr>,
) -> Option<ScalarExpr> {
    let (mut e, mut is_changed) = (e.clone(), false);
    e.visit_mut_post(&mut |e| {
        if let Some(value) = e.as_column().and_then(|column| values.get(&column)) {
            (*e, is_changed) = (value.clone(), true);
        }
    });
    is_changed.then_some(e)
}

impl<'q> Query<'q> {
    /// The conditions that the subqueries among the inputs of a join put on its other columns. `then`
    /// follows the join.
    pub fn restriction_by_subqueries(
        &mut self,
        inputs: &'q [Mir],
        classes: &Classes<'_>,
        then: &Mfp,
    ) -> Result<Restriction, SqlError> {
        let mut filter = conditions(then);
        for class in classes.members {
            // The join compares these types in another way than `=` does.
            let is_plain = |e: &ScalarExpr| {
                let ty = e.typ(&classes.types).ty;
                !has_padding(&ty) && !matches!(ty, SqlType::Record(_))
            };
            if class.len() <= CLASS_MEMBERS_MAX && class.iter().all(is_plain) {
                for (at, left) in class.iter().enumerate() {
                    filter.extend(
                        class[at + 1..]
                            .iter()
                            .map(|right| test("eq", vec![left.clone(), right.clone()])),
                    );
                }
            }
        }
        let mut values = BTreeMap::new();
        for (plan, columns) in inputs.iter().zip(&classes.columns) {
            let relates = |e: &ScalarExpr| {
                let (own, others): (Vec<_>, Vec<_>) =
                    e.support().into_iter().partition(|c| columns.contains(c));
                !own.is_empty() && !others.is_empty()
            };
            if filter.iter().any(relates)
                && let Some(literals) = self.subquery_literals(unarranged(plan))?
            {
                values.extend(columns.clone().zip(literals));
            }
        }
        let bound = filter.iter().filter_map(|e| with_values(e, &values));
        let bound = Mfp::identity(classes.types.len()).filter(bound);
        let mut only = self.restriction_by_marks(inputs, classes, &filter)?;
        for condition in conditions(&self.planner.at_this_time(bound)) {
            if !is_constant(&condition) {
                only.push_condition(condition);
            }
        }
        Ok(only)
    }

    /// The values of a subquery that reads no outer row, if it has exactly one row.
    pub fn subquery_literals(
        &mut self,
        plan: &'q Mir,
    ) -> Result<Option<Vec<ScalarExpr>>, SqlError> {
        if !has_bounded_rows(plan, &self.scope) {
            return Ok(None);
        }
        Ok(self.only_row(plan)?.map(|row| {
            let values = row.iter().zip(plan.types());
            values
                .map(|(value, of)| ScalarExpr::literal(value, of.ty))
                .collect()
        }))
    }

    /// A block over a join of one input with such subqueries, as a block over that input. Other plans stay
    /// as they are.
    pub fn with_subquery_values(
        &mut self,
        block: Mfp,
        base: &'q Mir,
    ) -> Result<(Mfp, &'q Mir), SqlError> {
        let Mir::Join {
            inputs,
            equivalences,
            ..
        } = unarranged(base)
        else {
            return Ok((block, base));
        };
        let large = inputs
            .iter()
            .filter(|input| !has_bounded_rows(input, &self.scope));
        let [large] = Vec::from_iter(large)[..] else {
            return Ok((block, base));
        };
        let (mut columns, arity) = (vec![], large.arity());
        for input in inputs {
            if std::ptr::eq(input, large) {
                columns.extend((0..arity).map(ScalarExpr::Column));
                continue;
            }
            match self.subquery_literals(unarranged(input))? {
                Some(literals) => columns.extend(literals),
                None => return Ok((block, base)),
            }
        }
        let mut then = Mfp::identity(columns.len())
            .filter(Classes::new(inputs, equivalences).equalities())
            .compose(block);
        let literals = columns
            .iter()
            .cloned()
            .enumerate()
            .filter(|(_, e)| is_constant(e));
        let literals = BTreeMap::from_iter(literals);
        then.visit_expressions_mut(&mut |e| {
            if let Some(bound) = with_values(e, &literals) {
                *e = bound;
            }
        });
        let (own, base) = Mfp::extract_from(unarranged(large));
        let outputs = arity..arity + columns.len();
        Ok((
            self.planner
                .at_this_time(own.map(columns).project(outputs).compose(then)),
            base,
        ))
    }

    /// The rows of a join's input, if [`Query::restriction_by_subqueries`] has computed them.
    pub fn computed_subquery(&self, plan: &Mir) -> Option<Pipeline<'q>> {
        Some(Pipeline::of_shared(self.subqueries.find(plan)?.clone()))
    }

    /// `None` unless the plan has exactly one row. An error is left to the join, which may not need
    /// the plan.
    fn only_row(&mut self, plan: &'q Mir) -> Result<Option<Row>, SqlError> {
        // In a recursion, the same plan has other rows in each round.
        if self.scope.is_in_recursion() {
            return Ok(None);
        }
        if self.subqueries.find(plan).is_none() {
            let rows = self.build(plan, &Restriction::NONE);
            let rows = rows.and_then(|rows| self.gathered(self.ensure_consolidated(rows)?));
            let rows = optional_result(rows)?;
            self.subqueries.0.extend(rows.map(|rows| (plan, rows)));
        }
        let Some(Materialized::Memory(rows)) = self.subqueries.find(plan) else {
            return Ok(None);
        };
        Ok((rows.rows.len() == 1 && rows.diffs.get(0) == 1).then(|| rows.rows.get(0).to_row()))
    }
}

impl Subqueries<'_> {
    fn find(&self, plan: &Mir) -> Option<&Materialized> {
        let found = self.0.iter().find(|(of, _)| std::ptr::eq(*of, plan));
        found.map(|(_, rows)| rows)
    }
}
