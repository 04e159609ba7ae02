//! Replaces an aggregation of a query by the groups of a view.
//!
//! The view must [cover](super::cover) the aggregation's input with only its keys as columns. Then
//! there are two cases:
//!
//! * **The same groups.** The query's keys and equalities determine one row of the view, and one of
//!   each input that is joined to it. That row has the result of any aggregate.
//! * **A roll-up.** Several rows of the view make one group. Their counts, exact sums, minima and
//!   maxima are combined. Sums of floats are not, because each is rounded already.

use super::Mismatch;
use super::block::{Block, Hoisted, Input};
use super::cover::{Attempt, Cover, Rank, Replacement, identical_columns};
use super::unify::{Unifier, is_value};
use crate::mir_mfp::select;
use crate::transform::default_row::{or_default_row, with_default_row};
use crate::transform::eager_aggregation::{Split, reduce_as};
use crate::transform::facts::equal_is_identical;
use crate::transform::scalars::{case, int8, numeric_call, to_numeric, unwidened};
use fault_injection::Bug;
use plan::agg::AggregateFunc;
use plan::{AggregateExpr, KnownFunc, Mir, ScalarExpr};
use planner::mir::expr;
use repr::ColumnType;
use std::collections::{BTreeMap, BTreeSet};

/// An aggregation. Its columns are its keys, followed by its aggregates.
#[derive(Debug)]
pub(super) struct Groups {
    /// The outputs are the keys.
    input: Block,
    /// Over the inputs of the block.
    aggregates: Vec<AggregateExpr>,
    /// The row for an empty input, if the aggregation has no GROUP BY.
    default_row: Option<Vec<ScalarExpr>>,
}

impl Groups {
    pub fn of(node: &Mir, plan: &Hoisted) -> Option<Groups> {
        let (reduce, default_row) = match with_default_row(node, &|node| plan.resolve(node)) {
            Some((reduce, row)) => (reduce, Some(row.to_vec())),
            None => (plan.resolve(node), None),
        };
        let Mir::Reduce {
            input,
            group_key,
            aggregates,
        } = reduce
        else {
            return None;
        };
        let arguments = aggregates.iter().map(|aggregate| &aggregate.expr);
        let mut input = Block::of(input, plan)?.select(group_key.iter().chain(arguments))?;
        let arguments = input.outputs.split_off(group_key.len());
        let with_argument = |(aggregate, argument): (&AggregateExpr, ScalarExpr)| {
            let counts_rows = aggregate.func == AggregateFunc::Count
                && !aggregate.distinct
                && matches!(
                    argument,
                    ScalarExpr::Column(_) | ScalarExpr::Literal(Ok(_), _)
                )
                && !argument.nullable(&input.types);
            // A known scale only makes a sum cheaper.
            let func = match &aggregate.func {
                AggregateFunc::SumDecimal { .. } => AggregateFunc::SumDecimal { scale: None },
                other => other.clone(),
            };
            match counts_rows {
                true => count_of_rows(),
                false => AggregateExpr {
                    func,
                    expr: argument,
                    distinct: aggregate.distinct,
                },
            }
        };
        let aggregates = aggregates
            .iter()
            .zip(arguments)
            .map(with_argument)
            .collect();
        Some(Groups {
            input,
            aggregates,
            default_row,
        })
    }

    pub fn key_count(&self) -> usize {
        self.input.outputs.len()
    }
}

fn count_of_rows() -> AggregateExpr {
    AggregateExpr {
        func: AggregateFunc::Count,
        expr: ScalarExpr::bool(true),
        distinct: false,
    }
}

impl Attempt<'_> {
    /// Replaces one of the block's `groups`, the inputs that are aggregations.
    pub fn replace_groups(
        self,
        block: &Block,
        groups: &[(usize, Groups)],
    ) -> Result<Replacement, Mismatch> {
        let mut mismatch = Mismatch::Inputs;
        let view = self.view.groups().ok_or(mismatch)?;
        for (at, query) in groups {
            let found = self.with_pairings(&view.input, &query.input, |pairing, unifier| {
                let pair = || GroupPair::new(self, (view, query), pairing, unifier.clone());
                let same = pair()?.with_same_groups(block, *at);
                same.or_else(|of| pair()?.rolled_up(block, *at).map_err(|also| also.max(of)))
            });
            match found {
                Ok(found) => return Ok(found),
                Err(further) => mismatch = mismatch.max(further),
            }
        }
        Err(mismatch)
    }
}

/// An aggregation of the query, whose input the groups of a view cover.
struct GroupPair<'a> {
    attempt: Attempt<'a>,
    view: &'a Groups,
    query: &'a Groups,
    cover: Cover,
    /// The query's keys, over the columns of the cover.
    keys: Vec<ScalarExpr>,
    used_aggregates: BTreeSet<usize>,
}

impl<'a> GroupPair<'a> {
    fn new(
        attempt: Attempt<'a>,
        (view, query): (&'a Groups, &'a Groups),
        pairing: &[usize],
        unifier: Unifier,
    ) -> Result<Self, Mismatch> {
        let (outputs, rows) = (&attempt.view.block().outputs, attempt.view.rows());
        let keys = view.input.outputs.iter().enumerate();
        let known = keys.filter(|(_, key)| is_exact(key, &view.input.types));
        let known = known.filter_map(|(at, key)| Some((key.clone(), column_of(outputs, at)?)));
        let known = known.collect();
        let mut cover = Cover::new(&view.input, &query.input, pairing, known, rows, unifier)?;
        let keys = (query.input.outputs.iter()).map(|key| cover.compute(&cover.of_query(key)));
        Ok(GroupPair {
            keys: keys.collect::<Option<_>>().ok_or(Mismatch::Column)?,
            attempt,
            view,
            query,
            cover,
            used_aggregates: BTreeSet::new(),
        })
    }

    /// The column of the view's aggregation that is an aggregate of the query.
    fn aggregate_column(&mut self, wanted: &AggregateExpr) -> Option<usize> {
        let (all, cover) = (&self.view.aggregates, &mut self.cover);
        let arguments = Vec::from_iter(all.iter().map(|of| cover.of_view(&of.expr)));
        let argument = cover.of_query(&wanted.expr);
        let is_same = |unifier: &mut Unifier, at: usize, constants| {
            (&all[at].func, all[at].distinct) == (&wanted.func, wanted.distinct)
                && unifier.same(&arguments[at], &argument, constants)
        };
        let at = (cover.unifier).find(all.len(), &mut self.used_aggregates, is_same)?;
        Some(self.view.key_count() + at)
    }

    /// The column of the view that has an aggregate of the query.
    fn stored(&mut self, wanted: &AggregateExpr) -> Option<ScalarExpr> {
        let column = self.aggregate_column(wanted)?;
        column_of(&self.attempt.view.block().outputs, column).map(ScalarExpr::Column)
    }

    /// Whether each group of the query is a single row of the cover.
    fn has_same_groups(&self) -> bool {
        let (inputs, outputs) = (self.cover.inputs(), &self.attempt.view.block().outputs);
        let types = Vec::from_iter(inputs.iter().flat_map(Mir::types));
        let view_key = (0..self.view.key_count()).map(|at| column_of(outputs, at));
        let Some(view_key) = view_key.collect::<Option<Vec<usize>>>() else {
            return false;
        };
        let is_comparable = |c: &usize| view_key.contains(c) || equal_is_identical(&types[*c].ty);
        let as_column = |e: &ScalarExpr| match unwidened(e) {
            ScalarExpr::Column(c) => Some(*c).filter(is_comparable),
            _ => None,
        };
        let conjuncts = self.cover.conjuncts().iter();
        let fixed = (conjuncts.clone()).filter_map(|e| match expr::as_call(e, KnownFunc::Eq)? {
            [column, value] if is_value(value) => as_column(column),
            _ => None,
        });
        let mut known = BTreeSet::from_iter(self.keys.iter().filter_map(as_column).chain(fixed));

        // Each rule says that some columns determine others.
        let mut rules: Vec<(Vec<usize>, Vec<usize>)> = vec![];
        for (a, b) in conjuncts.filter_map(|e| identical_columns(e, &types)) {
            rules.extend([(vec![a], vec![b]), (vec![b], vec![a])]);
        }
        let (mut start, mut keys_of_inputs) = (0, vec![]);
        for input in inputs {
            let mut keys = input.keys();
            keys.extend(keys_of_inputs.is_empty().then(|| view_key.clone()));
            keys.iter_mut().flatten().for_each(|c| *c += start);
            let columns = Vec::from_iter(start..start + input.arity());
            rules.extend(keys.iter().map(|key| (key.clone(), columns.clone())));
            keys_of_inputs.push(keys);
            start += input.arity();
        }
        while let Some(at) = (rules.iter()).position(|(of, _)| of.iter().all(|c| known.contains(c)))
        {
            known.extend(rules.swap_remove(at).1);
        }
        let is_known = |key: &Vec<usize>| key.iter().all(|c| known.contains(c));
        keys_of_inputs.iter().all(|keys| keys.iter().any(is_known))
    }

    /// The view's HAVING clause and outputs become a view over the query's aggregation, which is the
    /// input `at` of `block`.
    fn with_same_groups(mut self, block: &Block, at: usize) -> Result<Replacement, Mismatch> {
        let (view, query, above) = (self.view, self.query, self.attempt.view.block());
        let exact_keys = (query.input.outputs.iter()).all(|key| is_exact(key, &query.input.types));
        if !exact_keys || !self.has_same_groups() {
            return Err(Mismatch::Inputs);
        }
        // Pairs of equal columns of the two aggregations: the view's and the query's.
        let mut equal = vec![];
        for (own, key) in self.keys.iter().enumerate() {
            if let ScalarExpr::Column(column) = key
                && let Some(ScalarExpr::Column(of_view)) = above.outputs.get(*column)
            {
                equal.push((*of_view, own));
            }
        }
        for (own, aggregate) in (query.key_count()..).zip(&query.aggregates) {
            equal.extend(self.aggregate_column(aggregate).map(|of| (of, own)));
        }
        let places = BTreeMap::from_iter(equal.iter().rev().copied());
        let translated = |e: &ScalarExpr| {
            let mut e = e.clone();
            let is_known = e.support().iter().all(|c| places.contains_key(c));
            is_known.then(|| e.permute(&|c| places[&c]))?;
            Some(e)
        };
        let having = (above.conjuncts.iter()).filter(|_| !Bug::MatchIgnoresHaving.is_active());
        let having: Vec<_> =
            (having.map(translated).collect::<Option<_>>()).ok_or(Mismatch::Having)?;

        // Each expression over the query's aggregation that is known, with its value in the cover.
        let mut known = Vec::from_iter((0..).map(ScalarExpr::Column).zip(self.keys.clone()));
        for (column, output) in above.outputs.iter().enumerate() {
            let copies = equal
                .iter()
                .filter(|(of, _)| *output == ScalarExpr::Column(*of));
            let same = copies.map(|(_, own)| ScalarExpr::Column(*own));
            let same = same.chain(translated(output));
            known.extend(same.map(|e| (e, ScalarExpr::Column(column))));
        }
        let (known, values): (Vec<_>, Vec<_>) = known.into_iter().unzip();
        let mut rows = select(self.cover.rows(), values);
        match (&view.default_row, &query.default_row) {
            (None, None) => {}
            (None, Some(_)) if !above.conjuncts.is_empty() => return Err(Mismatch::Having),
            (None, Some(default)) => {
                let mut row = known.clone();
                (row.iter_mut()).for_each(|e| expr::substitute(e, &|c| default[c].clone()));
                if !Bug::MatchLosesEmptyCount.is_active() {
                    rows = or_default_row(rows, row);
                }
            }
            (Some(of_view), Some(default))
                if self.cover.inputs().len() == 1
                    && self.cover.conjuncts().is_empty()
                    && matches!(self.cover.inputs()[0], Mir::Get { .. })
                    && equal.iter().all(|(of, own)| of_view[*of] == default[*own]) => {}
            (Some(_), _) => return Err(Mismatch::Column),
        }

        let input = Input {
            columns: 0..block.inputs[at].columns.len(),
            ..block.inputs[at].clone()
        };
        let over_groups = Block {
            inputs: vec![input],
            conjuncts: having,
            ..Block::default()
        };
        let rank = self.cover.rank(self.attempt.view);
        let (known, unifier) = (known.into_iter().zip(0..).collect(), self.cover.unifier);
        let replaced = Cover::new(&over_groups, block, &[at], known, &rows, unifier)
            .and_then(|cover| cover.into_replacement(self.attempt.view, block));
        match replaced {
            Ok(found) => Ok(Replacement { rank, ..found }),
            Err(Mismatch::Condition) => Err(Mismatch::Having),
            Err(_) => Err(Mismatch::Aggregate),
        }
    }

    /// Replaces the input `at` of `block` by an aggregation of the cover.
    fn rolled_up(mut self, block: &Block, at: usize) -> Result<Replacement, Mismatch> {
        let (view, query) = (self.view, self.query);
        if view.default_row.is_some() {
            return Err(Mismatch::Column);
        }
        if !self.attempt.view.block().conjuncts.is_empty() {
            return Err(Mismatch::Having);
        }
        let rows = self.cover.rows();
        let types = rows.types();
        let totals = query.aggregates.iter().map(|of| self.total(of, &types));
        let totals = totals.collect::<Result<_, _>>()?;
        let mut rows = reduce_as(rows, self.keys, totals, &query.aggregates);
        if let Some(default) = &query.default_row
            && !Bug::MatchLosesEmptyCount.is_active()
        {
            rows = or_default_row(rows, default.clone());
        }
        let rank = Rank {
            is_rolled_up: true,
            ..self.cover.rank(self.attempt.view)
        };
        let columns = (0..rows.arity()).map(|c| (ScalarExpr::Column(c), c));
        let (all, unifier) = (Block::default(), self.cover.unifier);
        let cover = Cover::new(&all, block, &[at], columns.collect(), &rows, unifier)?;
        let found = cover.into_replacement(self.attempt.view, block)?;
        Ok(Replacement { rank, ..found })
    }

    /// The aggregate over the cover that has the value of one of the query.
    fn total(
        &mut self,
        aggregate: &AggregateExpr,
        types: &[ColumnType],
    ) -> Result<AggregateExpr, Mismatch> {
        // It does not matter here for how many rows a row of the view stands.
        if aggregate.distinct
            && let Some(expr) = self.cover.compute(&self.cover.of_query(&aggregate.expr))
        {
            return Ok(AggregateExpr {
                expr,
                ..aggregate.clone()
            });
        }
        let split = Split::of(&AggregateExpr {
            distinct: aggregate.distinct && !Bug::DistinctCountRollsUp.is_active(),
            ..aggregate.clone()
        });
        let split = split.filter(|split| !matches!(split, Split::TwoStep(_)));
        let split = split.ok_or(Mismatch::RollUp)?;
        let partial = self.partial(&split, aggregate, types);
        Ok(split.total(partial.ok_or(Mismatch::Aggregate)?))
    }

    /// The result of an aggregate for the rows that one row of the cover stands for.
    fn partial(
        &mut self,
        split: &Split,
        aggregate: &AggregateExpr,
        types: &[ColumnType],
    ) -> Option<ScalarExpr> {
        let is_sum = matches!(split, Split::Sum);
        let typed = |e| {
            if is_sum {
                to_numeric(e, types)
            } else {
                Some(e)
            }
        };
        if let Some(value) = self.cover.compute(&self.cover.of_query(&aggregate.expr)) {
            if value.as_literal().is_some_and(|of| of.is_null()) {
                return typed(if let Split::Count = split {
                    int8(0)
                } else {
                    value
                });
            }
            let rows = self.stored(&count_of_rows());
            match (split, rows) {
                (Split::Idempotent(_), _) => return Some(value),
                (Split::Count, Some(rows)) => {
                    return Some(case(expr::is_not_null(value), rows, int8(0)));
                }
                (Split::Sum, Some(rows)) => {
                    return Some(numeric_call(
                        "decimal_mul",
                        vec![typed(value)?, typed(rows)?],
                    ));
                }
                _ => {}
            }
        }
        // FILTER clauses become such conditions.
        if let ScalarExpr::If { cond, then, els } = &aggregate.expr
            && let Some(cond) = self.cover.compute(&self.cover.of_query(cond))
        {
            let [then, els] = [then, els].map(|branch| {
                let of_branch = AggregateExpr {
                    expr: (**branch).clone(),
                    ..aggregate.clone()
                };
                self.partial(split, &of_branch, types)
            });
            if let Some((then, els)) = then.zip(els) {
                return Some(case(cond, then, els));
            }
        }
        typed(self.stored(aggregate)?)
    }
}

/// The position of an output that is this column.
fn column_of(outputs: &[ScalarExpr], column: usize) -> Option<usize> {
    (outputs.iter()).position(|output| *output == ScalarExpr::Column(column))
}

/// Whether all rows of a group have the value that its key shows.
fn is_exact(key: &ScalarExpr, types: &[ColumnType]) -> bool {
    equal_is_identical(&key.typ(types).ty) || expr::as_call(key, KnownFunc::KeyCanonical).is_some()
}
