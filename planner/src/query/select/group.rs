//! GROUP BY, HAVING and aggregates.

use super::grouping_sets::{self, Sets};
use super::order_statistics::order_statistic;
use crate::hir::{ColumnRef, HirAggregate, HirScalar};
use crate::query::expr::plan_expr;
use crate::query::order::{named_output, output_at};
use crate::query::{Ctx, QueryContext};
use crate::scope::Scope;
use crate::types::coerce::Typed;
use crate::types::equality::check_equality;
use repr::{Datum, Feature, Level, SqlError, SqlState, SqlType};
use std::collections::{BTreeMap, BTreeSet};
use syntax::ast::position;
use syntax::ast::sql::Select;
use syntax::ast::sql::{Expr, GroupByExpr, Spanned};
use syntax::error::unsupported_feature;
use syntax::parse::fold;

/// The keys and aggregates of a query's Reduce, and the rewriting of expressions over its input to
/// ones over its output.
pub(super) struct Grouping<'s> {
    scope: &'s Scope,
    pub keys: Vec<HirScalar>,
    pub aggregates: Vec<HirAggregate>,
    /// The sets of keys that are grouped by, if there are several. The groups' first column is the
    /// number of their set then.
    pub sets: Option<Sets>,
    /// See [`GroupKeys::outputs`].
    outputs: Vec<Option<usize>>,
    /// Where columns were named, for messages.
    seen: BTreeMap<usize, usize>,
    level: Level,
}

/// The planned GROUP BY clause.
pub(super) struct GroupKeys {
    /// Each is over the query's FROM.
    pub exprs: Vec<HirScalar>,
    /// With several sets: the output column that each key is. Equal output columns are different
    /// keys, since a set may have one and lack the other.
    outputs: Vec<Option<usize>>,
    /// If there are several.
    sets: Option<Sets>,
}

pub(super) fn group_exprs(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    select: &Select,
    select_list: &[(Option<&Expr>, String)],
    typed: &[Typed],
) -> Result<GroupKeys, SqlError> {
    let exprs = match &select.group_by {
        GroupByExpr::Expressions(exprs, modifiers) if modifiers.is_empty() => exprs,
        GroupByExpr::Expressions(..) | GroupByExpr::All(_) => {
            return Err(unsupported_feature("this form of GROUP BY"));
        }
    };
    let mut keys: Vec<(HirScalar, Option<usize>)> = vec![];
    let mut add = |expr: &Expr| -> Result<usize, SqlError> {
        let key = group_key(qcx, ctx, expr, select_list, typed)?;
        let known = keys.iter().position(|k| *k == key);
        Ok(known.unwrap_or_else(|| {
            keys.push(key);
            keys.len() - 1
        }))
    };
    let mut items = vec![];
    for expr in exprs {
        items.push(grouping_sets::sets_of(expr, &mut add)?);
    }
    let mut sets = grouping_sets::product(items)?;
    if qcx.clauses.is_group_by_distinct(select) {
        let mut known = BTreeSet::new();
        sets.retain(|set| known.insert(set.iter().copied().collect::<BTreeSet<_>>()));
    }
    let (mut exprs, mut outputs): (Vec<_>, Vec<_>) = keys.into_iter().unzip();
    // One set of all keys is what GROUP BY is without sets.
    let is_plain = matches!(sets.as_slice(), [only] if only.len() == exprs.len());
    if is_plain {
        for expr in std::mem::take(&mut exprs) {
            if !exprs.contains(&expr) {
                exprs.push(expr);
            }
        }
        outputs.clear();
    }
    Ok(GroupKeys {
        exprs,
        outputs,
        sets: (!is_plain).then_some(sets),
    })
}

/// A key, and the output column that it is.
fn group_key(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    select_list: &[(Option<&Expr>, String)],
    typed: &[Typed],
) -> Result<(HirScalar, Option<usize>), SqlError> {
    let is_key = |e: &HirScalar| !e.has_aggregate() && !e.has_window();
    let named = match output_at(qcx, expr, typed.len(), "GROUP BY")? {
        // Older releases took `(1)` for a constant.
        Some(i) if qcx.stored && !is_key(&typed[i].expr) => None,
        Some(i) => Some(i),
        None => group_alias(
            qcx,
            ctx,
            crate::query::expr::unnested(expr),
            select_list,
            typed,
        )?,
    };
    let key = match named {
        Some(i) => typed[i].clone(),
        None => plan_expr(qcx, ctx, expr)?,
    };
    let output = named.or_else(|| typed.iter().position(|t| t.expr == key.expr));
    let key = qcx.coercer().concrete(key)?;
    if key.expr.has_aggregate() {
        let message = "aggregate functions are not allowed in GROUP BY";
        return Err(SqlError::new(SqlState::GROUPING_ERROR, message).at(position(expr.span())));
    }
    if key.expr.has_window() {
        let message = "window functions are not allowed in GROUP BY";
        return Err(SqlError::new(SqlState::WINDOWING_ERROR, message).at(position(expr.span())));
    }
    check_equality(&key.ty, position(expr.span()))?;
    Ok((key.expr, output))
}

/// A name that is no input column may be an output column's.
fn group_alias(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    select_list: &[(Option<&Expr>, String)],
    typed: &[Typed],
) -> Result<Option<usize>, SqlError> {
    let Expr::Identifier(ident) = expr else {
        return Ok(None);
    };
    match ctx.scope.column(&fold(ident)) {
        Ok(None) => named_output(qcx, ident, select_list, typed, "GROUP BY"),
        // Plan the name as an input column, which also reports any error.
        Ok(Some(_)) | Err(_) => Ok(None),
    }
}

/// Visits the columns that stand outside of aggregates and keys. Others must not become keys: at
/// the time of an AS OF clause the primary key may not determine them, and they would divide its
/// groups.
fn visit_ungrouped(expr: &HirScalar, keys: &[HirScalar], f: &mut dyn FnMut(ColumnRef)) {
    if matches!(expr, HirScalar::Aggregate(_)) || keys.contains(expr) {
        return;
    }
    if matches!(
        expr,
        HirScalar::Column(_) | HirScalar::Exists(_) | HirScalar::Subquery(..)
    ) {
        expr.visit_columns(f)
    } else {
        expr.visit_children(&mut |part| visit_ungrouped(part, keys, f), &mut |_| {})
    }
}

impl<'s> Grouping<'s> {
    /// `exprs` are all expressions that will be rewritten: the columns that they need and the key
    /// determines become part of the key.
    pub fn new(
        scope: &'s Scope,
        group_keys: GroupKeys,
        exprs: &[&HirScalar],
        seen: BTreeMap<usize, usize>,
        level: Level,
    ) -> Grouping<'s> {
        let GroupKeys {
            exprs: mut keys,
            outputs,
            mut sets,
        } = group_keys;
        // Only keys of all sets determine other columns in every group.
        let everywhere: Vec<bool> = (0..keys.len())
            .map(|key| sets.iter().flatten().all(|set| set.contains(&key)))
            .collect();
        let grouped = |keys: &[HirScalar], c: usize| {
            let key = keys.iter().position(|k| *k == HirScalar::column(c));
            key.is_some_and(|key| everywhere.get(key) != Some(&false))
        };
        for (key, determined) in &scope.determined {
            if !key.iter().all(|c| grouped(&keys, *c)) {
                continue;
            }
            let mut wanted = vec![];
            for expr in exprs {
                visit_ungrouped(expr, &keys, &mut |c| {
                    if c.level == 0 && determined.contains(&c.index) && !wanted.contains(&c.index) {
                        wanted.push(c.index);
                    }
                });
            }
            for column in wanted {
                if !keys.contains(&HirScalar::column(column)) {
                    let added = keys.len();
                    keys.push(HirScalar::column(column));
                    sets.iter_mut().flatten().for_each(|set| set.push(added));
                }
            }
        }
        Grouping {
            scope,
            keys,
            aggregates: vec![],
            sets,
            outputs,
            seen,
            level,
        }
    }

    /// The place of the first key among the groups' columns.
    fn first(&self) -> usize {
        usize::from(self.sets.is_some())
    }

    /// The number of a key. Among equal keys, the one with the first output column wins.
    fn key(&self, expr: &HirScalar) -> Option<usize> {
        let equal = (0..self.keys.len()).filter(|key| self.keys[*key] == *expr);
        equal.min_by_key(|key| self.outputs.get(*key).copied().flatten())
    }

    /// The column of the groups that an output column is, if it is a key of some sets.
    pub fn output(&self, column: usize) -> Option<HirScalar> {
        let key = self.outputs.iter().position(|o| *o == Some(column))?;
        Some(HirScalar::column(self.first() + key))
    }

    fn mask(&self, args: &[HirScalar]) -> Result<HirScalar, SqlError> {
        let mut keys = vec![];
        for arg in args {
            let Some(key) = self.keys.iter().position(|key| key == arg) else {
                let message = "arguments to GROUPING must be grouping expressions of the associated query level";
                let mut at = 0;
                arg.visit_columns(&mut |c| at = self.seen.get(&c.index).copied().unwrap_or(at));
                return Err(SqlError::new(SqlState::GROUPING_ERROR, message).at(at));
            };
            keys.push(key);
        }
        match &self.sets {
            Some(sets) => grouping_sets::mask(&keys, sets),
            None => Ok(HirScalar::literal(Datum::Int32(0), SqlType::Int32)),
        }
    }

    /// The expression over the Reduce's output.
    pub fn rewrite(&mut self, expr: HirScalar) -> Result<HirScalar, SqlError> {
        // A constant has its value also in sets that lack an equal key.
        if self.sets.is_some() && expr.as_literal().is_some() {
            return Ok(expr);
        }
        if let Some(i) = self.key(&expr) {
            return Ok(HirScalar::column(self.first() + i));
        }
        if let Some(statistic) =
            order_statistic(&expr).filter(|_| self.level.has(Feature::OrderStatistics))
        {
            return Ok(self.aggregate(statistic));
        }
        match expr {
            HirScalar::Grouping(args) => self.mask(&args),
            HirScalar::Column(ColumnRef { level: 0, index }) => Err(self.ungrouped(index, false)),
            HirScalar::Aggregate(aggregate) => Ok(self.aggregate(*aggregate)),
            mut nested @ (HirScalar::Exists(_) | HirScalar::Subquery(..)) => {
                self.rewrite_nested(&mut nested, 0)?;
                Ok(nested)
            }
            mut other => {
                for child in other.children_mut() {
                    let taken = std::mem::replace(child, HirScalar::bool(true));
                    *child = self.rewrite(taken)?;
                }
                Ok(other)
            }
        }
    }

    /// The column of the groups that has this aggregate.
    fn aggregate(&mut self, mut aggregate: HirAggregate) -> HirScalar {
        // A group has no order in which floats could be rounded one by one, as a window has.
        if let Some(exact) = aggregate
            .func
            .exact()
            .filter(|_| self.level.has(Feature::ExactFloatAggregates))
        {
            aggregate.func = exact;
        }
        let known = self.aggregates.iter().position(|a| *a == aggregate);
        let i = known.unwrap_or_else(|| {
            self.aggregates.push(aggregate);
            self.aggregates.len() - 1
        });
        HirScalar::column(self.first() + self.keys.len() + i)
    }

    /// Rewrites a part of a subquery, `depth` levels inside. It may name grouped columns of this
    /// query. It also has the left side of IN, ANY or ALL, and with it grouped expressions and
    /// aggregates of this query: those of the subquery itself have become operators.
    fn rewrite_nested(&mut self, expr: &mut HirScalar, depth: usize) -> Result<(), SqlError> {
        let is_own = matches!(expr, HirScalar::Aggregate(_) | HirScalar::Grouping(_));
        let mut keys = self.keys.iter();
        let may_be_key =
            keys.any(|key| std::mem::discriminant(key) == std::mem::discriminant(expr));
        let is_candidate = depth > 0 && (is_own || may_be_key);
        if let Some(outside) = is_candidate.then(|| expr.raised(depth)).flatten()
            && (is_own || reads_row(&outside) && self.key(&outside).is_some())
        {
            *expr = self.rewrite(outside)?.shifted(depth);
            return Ok(());
        }
        if let HirScalar::Column(ColumnRef { level, index }) = *expr
            && level == depth
        {
            return Err(self.ungrouped(index, true));
        }
        let mut parts = expr.nested_mut().into_iter();
        parts.try_for_each(|(part, deeper)| self.rewrite_nested(part, depth + deeper))
    }

    fn ungrouped(&self, index: usize, nested: bool) -> SqlError {
        let column = &self.scope.columns[index];
        let name = match &column.relation {
            Some(relation) => format!("{}.{}", relation.name, column.name),
            None => column.name.clone(),
        };
        let message = if nested {
            format!("subquery uses ungrouped column \"{name}\" from outer query")
        } else {
            format!(
                "column \"{name}\" must appear in the GROUP BY clause or be used in an aggregate function"
            )
        };
        let at = self.seen.get(&index).copied().unwrap_or(0);
        SqlError::new(SqlState::GROUPING_ERROR, message).at(at)
    }
}

fn reads_row(expr: &HirScalar) -> bool {
    let mut found = false;
    expr.visit_columns(&mut |c| found |= c.level == 0);
    found
}
