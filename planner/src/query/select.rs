//! SELECT.

mod group;
pub(super) mod grouping_sets;
pub(crate) mod locking;
mod order_statistics;
pub(crate) mod project_set;
pub(crate) mod qualify;

use super::expr::subquery::column_type;
use super::function::window::{Windows, expand_windows};
use super::inline::with_opaque_calls;
use super::order::column_order;
use super::order::input::{expands_rows, observes_order};
use super::{Ctx, Env, PlannedQuery, QueryContext};
use crate::hir::{ColumnRef, Hir, HirScalar};
use crate::query::expr::record::all_fields;
use crate::query::expr::{self, find_columns, plan_column, plan_expr};
use crate::query::from;
use crate::query::function::window::named_windows;
use crate::query::mentions::keep::keep_columns;
use crate::query::mentions::{mention_column, mention_output};
use crate::query::order::input::number_rows;
use crate::query::order::{named_output, output_at};
use crate::query::with::recursive::fresh_cte;
use crate::scope::{Scope, ScopeColumn, ascending};
use crate::types::coerce::Typed;
use crate::types::declared::written_name;
use crate::types::equality::{check_equality, check_order};
use crate::types::scale::fixed_scale;
use group::Grouping;
use grouping_sets::GroupInput;
use plan::mir::ColumnOrder;
use project_set::LateOutputs;
use repr::{ColumnOrigin, ColumnType, Datum, SqlError, SqlState, SqlType};
use syntax::ast::position;
use syntax::ast::sql::{
    BinaryOperator, Distinct, Expr, GroupByExpr, Ident, OrderByExpr, Select, SelectItem,
    SelectItemQualifiedWildcardKind, SetExpr, Spanned,
};
use syntax::error::unsupported_feature;
use syntax::parse::fold;

/// A term of ORDER BY or DISTINCT ON: an output column or an expression over the query's rows.
enum Term {
    Output(usize),
    Expr(Typed),
}

pub(super) fn select(
    qcx: &QueryContext<'_>,
    select: &Select,
    order_by: &[OrderByExpr],
    env: Env<'_>,
    in_order: bool,
) -> Result<PlannedQuery, SqlError> {
    let has_sets = grouping_sets::has_sets(&select.group_by);
    with_opaque_calls(qcx, has_sets, || {
        plan_clauses(qcx, select, order_by, env, in_order)
    })
}

fn plan_clauses(
    qcx: &QueryContext<'_>,
    select: &Select,
    order_by: &[OrderByExpr],
    env: Env<'_>,
    in_order: bool,
) -> Result<PlannedQuery, SqlError> {
    refuse_extensions(select)?;
    let locks = locking::own_locks(qcx);
    let in_order = in_order && order_by.is_empty();
    let mut breaks_ties = !order_by.is_empty() && expands_rows(select);
    let is_observed = in_order || breaks_ties || observes_order(qcx.session.catalog, select);
    let outside = qcx.keeps_order.replace(is_observed);
    let from = from::from(qcx, &select.from, env);
    qcx.keeps_order.set(outside);
    let (mut hir, scope) = from?;
    hir = hir.filter(locking::update_policies(qcx, &locks, &scope)?);
    if let Some(selection) = &select.selection {
        let ctx = Ctx::new(&scope, env, "WHERE");
        let predicate = expr::boolean(qcx, &ctx, selection, "WHERE")?;
        hir = hir.filter(predicate.into_conjuncts());
    }
    let mut ctx = Ctx::new(&scope, env, "SELECT");
    ctx.aggregates = true;
    let windows = named_windows(qcx, &ctx, &select.named_window)?;
    ctx.windows = Windows::Allowed(&windows);
    ctx.table_functions = true;
    if select.projection.is_empty()
        && !qcx.stored
        && matches!(select.distinct, Some(Distinct::Distinct | Distinct::On(_)))
    {
        return Err(SqlError::syntax(Some("from")));
    }
    let is_star = |item: &&SelectItem| matches!(item, SelectItem::Wildcard(_));
    if let Some(star) = select.projection.iter().find(is_star)
        && select.from.is_empty()
    {
        let message = "SELECT * with no tables specified is not valid";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(position(star.span())));
    }
    let (items, mut typed) = select_list(qcx, &ctx, &select.projection)?;
    let origins: Vec<Option<ColumnOrigin>> = typed
        .iter()
        .map(|t| match t.expr {
            HirScalar::Column(ColumnRef { level: 0, index }) => scope.columns[index].origin,
            _ => None,
        })
        .collect();
    let outputs = qualify::Outputs {
        items: &items,
        typed: &typed,
    };
    let qualify = select.qualify.as_ref();
    let qualify = qualify.map(|condition| qualify::condition(qcx, &ctx, condition, outputs));
    let mut qualify = qualify.transpose()?;
    let seen = ctx.seen.take();
    let mut aggregated = ctx.aggregated.get();
    let mut having = match &select.having {
        None => None,
        Some(having) => {
            let mut ctx = Ctx::new(&scope, env, "HAVING");
            ctx.aggregates = true;
            let having = expr::boolean(qcx, &ctx, having, "HAVING")?;
            Some(having)
        }
    };
    let mut order_ctx = Ctx::new(&scope, env, "ORDER BY");
    order_ctx.aggregates = true;
    order_ctx.table_functions = true;
    order_ctx.windows = ctx.windows;
    let mut order_terms = vec![];
    for term in order_by {
        order_terms.push(plan_term(
            qcx,
            &order_ctx,
            &term.expr,
            (&items, &typed),
            "ORDER BY",
        )?);
    }
    let mut distinct_on = vec![];
    if let Some(Distinct::On(exprs)) = &select.distinct {
        for expr in exprs {
            distinct_on.push(plan_term(
                qcx,
                &order_ctx,
                expr,
                (&items, &typed),
                "DISTINCT ON",
            )?);
        }
    }
    let mut columns: Vec<ColumnType> = scope.types();
    let mut scales: Vec<Option<u16>> = scope.columns.iter().map(|c| c.scale).collect();
    let grouped = is_grouped(select);
    aggregated |= order_ctx.aggregated.get();
    let locked_keys = locking::lock_rows(qcx, &locks, select, &scope, &typed, aggregated, env)?;
    if scope.is_working && aggregated {
        let message = "aggregate functions are not allowed in a recursive query's recursive term";
        let at = typed.iter().find(|t| t.expr.has_aggregate());
        return Err(
            SqlError::new(SqlState::INVALID_RECURSION, message).at(at.map_or(0, |t| t.position))
        );
    }
    // Groups have none.
    let mut natural = vec![];
    let is_reduced = grouped || aggregated || having.is_some();
    if !is_reduced {
        natural.clone_from(&scope.order);
    } else {
        let mut group_ctx = Ctx::new(&scope, env, "GROUP BY");
        group_ctx.table_functions = true;
        let keys = group::group_exprs(qcx, &group_ctx, select, &items, &typed)?;
        let no_keys = keys.exprs.is_empty();
        let mut exprs: Vec<&HirScalar> = typed.iter().map(|t| &t.expr).collect();
        exprs.extend(having.iter().chain(&qualify));
        for term in order_terms.iter().chain(&distinct_on) {
            if let Term::Expr(t) = term {
                exprs.push(&t.expr);
            }
        }
        let mut all_seen = seen;
        for (column, at) in order_ctx.seen.take() {
            all_seen.entry(column).or_insert(at);
        }
        let mut grouping = Grouping::new(&scope, keys, &exprs, all_seen, qcx.session.catalog.level);
        for (i, t) in typed.iter_mut().enumerate() {
            match grouping.output(i) {
                Some(key) => t.expr = key,
                None => rewrite(&mut grouping, &mut t.expr)?,
            }
        }
        for condition in having.iter_mut().chain(&mut qualify) {
            rewrite(&mut grouping, condition)?;
        }
        for term in order_terms.iter_mut().chain(&mut distinct_on) {
            if let Term::Expr(t) = term {
                rewrite(&mut grouping, &mut t.expr)?;
            }
        }
        if grouping.keys.iter().any(HirScalar::has_table_func) {
            let mut keys: Vec<&mut HirScalar> = grouping.keys.iter_mut().collect();
            (hir, columns) = project_set::expand(hir, columns, &mut keys);
            scales.resize(columns.len(), None);
        }
        let key_types: Vec<ColumnType> = {
            let types = type_resolver(&columns, env);
            grouping.keys.iter().map(|k| k.typ(&types)).collect()
        };
        let key_scales = grouping
            .keys
            .iter()
            .map(|k| fixed_scale(k, &|c| scale_of(&scales, c)));
        let mut new_scales: Vec<Option<u16>> = key_scales.collect();
        let mut new_columns = key_types.clone();
        let aggregates = grouping.aggregates.iter();
        new_columns.extend(aggregates.map(|a| a.ty.clone()));
        hir = match grouping.sets {
            None => Hir::Reduce {
                input: Box::new(hir),
                group_key: grouping.keys,
                aggregates: grouping.aggregates,
                global: no_keys,
            },
            Some(sets) => {
                // Some groups have no value of a key.
                let keys = new_columns.iter_mut().take(key_types.len());
                keys.for_each(|ty| ty.nullable = true);
                new_columns.insert(0, SqlType::Int32.nullable(false));
                new_scales.insert(0, None);
                let grouped = GroupInput {
                    input: hir,
                    types: columns,
                    keys: grouping.keys,
                    key_types,
                    aggregates: grouping.aggregates,
                };
                grouped.by(&sets, fresh_cte(qcx))
            }
        };
        new_scales.resize(new_columns.len(), None);
        columns = new_columns;
        scales = new_scales;
        if let Some(having) = having {
            hir = hir.filter(having.into_conjuncts());
        }
    }
    let terms = order_terms.iter_mut().chain(&mut distinct_on);
    let terms = terms.filter_map(|term| match term {
        Term::Output(_) => None,
        Term::Expr(t) => Some(&mut t.expr),
    });
    let exprs = typed.iter_mut().map(|t| &mut t.expr).chain(terms);
    // The window of QUALIFY comes first, so it is directly below the filter, which can limit it.
    let exprs: Vec<&mut HirScalar> = qualify.iter_mut().chain(exprs).collect();
    let is_resorted = exprs.iter().any(|expr| has_sorted_window(expr));
    (hir, columns) = expand_windows(hir, columns, exprs.into_iter(), &natural);
    if let Some(condition) = qualify {
        hir = hir.filter(condition.into_conjuncts());
    }
    if is_resorted && !in_order {
        natural.clear();
    }
    scales.resize(columns.len(), None);
    // Set-returning functions multiply the rows.
    let returns_set = |term: &Term| match term {
        Term::Output(i) => typed[*i].expr.has_table_func(),
        Term::Expr(t) => t.expr.has_table_func(),
    };
    let is_late = !distinct_on.is_empty()
        && !order_terms.is_empty()
        && !order_terms.iter().chain(&distinct_on).any(returns_set);
    let (postponed, arguments) = if is_late {
        LateOutputs::take(&mut typed, &columns)
    } else {
        Default::default()
    };
    let terms = order_terms.iter_mut().chain(&mut distinct_on);
    let terms = terms.filter_map(|term| match term {
        Term::Expr(t) => Some(&mut t.expr),
        Term::Output(_) => None,
    });
    let mut exprs: Vec<&mut HirScalar> = typed.iter_mut().map(|t| &mut t.expr).collect();
    exprs.extend(terms);
    if exprs.iter().any(|e| e.has_table_func()) {
        let before = columns.len();
        (hir, columns) = project_set::expand(hir, columns, &mut exprs);
        let is_alone = columns.len() == before + 1;
        breaks_ties = !order_by.is_empty();
        let is_observed = in_order || breaks_ties || !natural.is_empty();
        if is_observed && is_alone && number_rows(qcx.session, &mut hir) {
            // The values of one row stay together.
            if breaks_ties && natural.is_empty() && !is_reduced {
                natural = scope.by_keys();
            }
            natural.push(ascending(columns.len()));
            columns.push(SqlType::Int64.nullable(false));
        }
        scales.resize(columns.len(), None);
    }
    if !order_by.is_empty() && distinct_on.is_empty() && !breaks_ties {
        natural.clear();
    }
    let arity = typed.len();
    typed.extend(arguments);
    typed.extend(locked_keys);
    let mut planned = finish_select(
        qcx,
        select,
        hir,
        columns,
        scales,
        items,
        typed,
        (order_by, order_terms, distinct_on),
        natural,
        env,
    )?;
    for (column, origin) in planned.scope.columns.iter_mut().zip(origins) {
        column.origin = origin;
    }
    planned.arity = arity;
    Ok(postponed.apply(planned))
}

/// Maps the select list, sorts and removes duplicates.
#[allow(clippy::too_many_arguments)]
fn finish_select(
    qcx: &QueryContext<'_>,
    select: &Select,
    hir: Hir,
    columns: Vec<ColumnType>,
    scales: Vec<Option<u16>>,
    items: Vec<(Option<&Expr>, String)>,
    mut typed: Vec<Typed>,
    (order_by, order_terms, distinct_on): (&[OrderByExpr], Vec<Term>, Vec<Term>),
    natural: Vec<ColumnOrder>,
    env: Env<'_>,
) -> Result<PlannedQuery, SqlError> {
    if matches!(select.distinct, Some(Distinct::Distinct | Distinct::On(_))) || !order_by.is_empty()
    {
        // Sorted and distinct values need a type.
        for t in &mut typed {
            if t.is_unknown() {
                *t = qcx.coercer().concrete(t.clone())?;
            }
        }
    }
    let arity = typed.len();
    let is_distinct = matches!(select.distinct, Some(Distinct::Distinct));
    let columns_shown = typed.iter().map(|t| &t.expr);
    let columns_shown = columns_shown.filter(|e| matches!(e, HirScalar::Column(_)));
    let shown: Vec<HirScalar> = columns_shown.cloned().collect();
    let collation_of = |term: &Term| match term {
        Term::Output(i) => typed[*i].collation.clone(),
        Term::Expr(t) => t.collation.clone(),
    };
    let collations = Vec::from_iter(order_terms.iter().map(collation_of));
    let mut exprs: Vec<Typed> = typed;
    let mut place = |term: Term| -> Result<usize, SqlError> {
        match term {
            Term::Output(i) => Ok(i),
            Term::Expr(t) => {
                let t = qcx.coercer().concrete(t)?;
                match exprs.iter().position(|e| e.expr == t.expr) {
                    Some(i) => Ok(i),
                    None => {
                        exprs.push(t);
                        Ok(exprs.len() - 1)
                    }
                }
            }
        }
    };
    let mut order: Vec<ColumnOrder> = vec![];
    for (term, syntax) in order_terms.into_iter().zip(order_by) {
        let column = place(term)?;
        if column >= arity && is_distinct {
            let message = "for SELECT DISTINCT, ORDER BY expressions must appear in select list";
            return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
                .at(position(syntax.expr.span())));
        }
        order.push(column_order(syntax, column)?);
    }
    let mut on = vec![];
    for term in distinct_on {
        on.push(place(term)?);
    }
    // The order of the input, where ORDER BY leaves room for it.
    let mut inherited = vec![];
    for key in natural {
        let input = HirScalar::column(key.column);
        // DISTINCT keeps the order as far as it goes by the columns that are left.
        if is_distinct && !shown.contains(&input) {
            break;
        }
        let input = Typed::new(input, columns[key.column].ty.clone());
        let column = place(Term::Expr(input))?;
        inherited.push(ColumnOrder { column, ..key });
    }
    for (order, syntax) in order.iter().zip(order_by) {
        check_order(&exprs[order.column].ty, position(syntax.expr.span()))?;
    }
    let distinct = match &select.distinct {
        None | Some(Distinct::All) => vec![],
        Some(Distinct::Distinct) => (0..arity).collect(),
        Some(Distinct::On(_)) => on.clone(),
    };
    for column in distinct {
        check_equality(&exprs[column].ty, exprs[column].position)?;
    }
    if matches!(select.distinct, Some(Distinct::On(_))) {
        check_distinct_on(&on, &order)?;
    }
    // Columns alone need no Map.
    let types = type_resolver(&columns, env);
    let input_arity = columns.len();
    let (mut scalars, mut outputs, mut out_scope) = (vec![], vec![], Scope::default());
    for (i, t) in exprs.into_iter().enumerate() {
        let name = items
            .get(i)
            .map_or_else(|| "?column?".to_owned(), |(_, n)| n.clone());
        let nullable = t.expr.typ(&types).nullable;
        let scale = fixed_scale(&t.expr, &|c| scale_of(&scales, c));
        if t.names.are_known() {
            out_scope.field_names.push((i, t.names.clone()));
        }
        out_scope.columns.push(ScopeColumn {
            relation: None,
            name,
            ty: t.ty.clone().nullable(nullable),
            scale,
            origin: None,
            hidden: false,
            is_function_result: false,
            collation: t.collation.as_column(),
        });
        match t.expr {
            HirScalar::Column(ColumnRef { level: 0, index }) => outputs.push(index),
            expr => {
                outputs.push(input_arity + scalars.len());
                scalars.push(expr);
            }
        }
    }
    let mut hir = hir.map(scalars).project(outputs);
    if is_distinct {
        hir = hir.distinct();
    }
    hir = super::order::with_sort_keys(qcx, hir, &mut out_scope, &mut order, collations)?;
    match &select.distinct {
        None | Some(Distinct::All | Distinct::Distinct) => {}
        Some(Distinct::On(_)) => {
            let order_key = [order.as_slice(), &inherited].concat();
            // The groups are shown in the order of their columns.
            if !inherited.is_empty() {
                inherited = on.iter().copied().map(ascending).collect();
            }
            hir = Hir::TopK {
                input: Box::new(hir),
                group_key: on,
                order_key,
                limit: Some(HirScalar::literal(Datum::Int64(1), SqlType::Int64)),
                offset: None,
            };
        }
    }
    if order.is_empty() || !matches!(select.distinct, Some(Distinct::On(_))) {
        inherited.retain(|key| order.iter().all(|own| own.column != key.column));
        order.extend(inherited);
    }
    Ok(PlannedQuery::sorted(hir, out_scope, arity, order))
}

/// Finds the types of columns: those of the current relation, or of enclosing queries.
fn type_resolver<'t>(
    columns: &'t [ColumnType],
    env: Env<'t>,
) -> impl Fn(ColumnRef) -> ColumnType + 't {
    move |c| match (c.level, env.outer) {
        (0, _) => columns[c.index].clone(),
        (level, Some(outer)) => column_type(outer, level - 1, c.index),
        (_, None) => SqlType::Unknown.nullable(true),
    }
}

/// The select list with `*` expanded: the syntax (of items that have one) and the output name of
/// each, and the expressions.
#[allow(clippy::type_complexity)]
pub(super) fn select_list<'s>(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    items: &'s [SelectItem],
) -> Result<(Vec<(Option<&'s Expr>, String)>, Vec<Typed>), SqlError> {
    let (mut names, mut typed) = (vec![], vec![]);
    for item in items {
        match item {
            SelectItem::UnnamedExpr(expr) => {
                if let Some(fields) = all_fields(qcx, ctx, expr)? {
                    for (name, field) in fields {
                        names.push((None, name));
                        typed.push(field);
                    }
                    continue;
                }
                let name = output_name(expr).unwrap_or_else(|| "?column?".to_owned());
                mention_output(qcx, expr, &name);
                names.push((Some(expr), name));
                typed.push(plan_expr(qcx, ctx, expr)?);
            }
            SelectItem::ExprWithAlias { expr, alias } => {
                refuse_string_alias(alias, super::expr::position_after(expr))?;
                names.push((Some(expr), fold(alias)));
                typed.push(plan_expr(qcx, ctx, expr)?);
            }
            SelectItem::Wildcard(star) => {
                let visible: Vec<usize> = (0..ctx.scope.columns.len())
                    .filter(|i| !ctx.scope.columns[*i].hidden)
                    .collect();
                let at = position(star.wildcard_token.0.span);
                keep_columns(qcx, ctx.scope, &visible, at, star);
                (visible.iter()).for_each(|c| mention_column(qcx, ctx.scope, *c, &[]));
                add_columns(ctx, visible.into_iter(), at, &mut names, &mut typed);
            }
            SelectItem::QualifiedWildcard(
                SelectItemQualifiedWildcardKind::ObjectName(name),
                star,
            ) => {
                if let Some(record) = super::expr::record_variable(qcx, ctx, name)? {
                    let fields = record.names.fields().iter();
                    names.extend(fields.map(|field| (None, field.name.clone())));
                    typed.extend(super::inline::result::fields(&record)?);
                    continue;
                }
                let (place, mut columns, at) = find_columns(ctx, name)?;
                let scope = place.ctx.scope;
                // Only 0.1.0 stored a star that names could replace. Its views have the columns of
                // USING first, and the plans that read them depend on that.
                let has_name = |column: &usize| scope.text_of(*column, false).is_some();
                if qcx.stored && !qcx.inlining.is_in_body() && columns.iter().all(has_name) {
                    columns.sort_unstable();
                }

                keep_columns(qcx, scope, &columns, at, star);
                for index in columns {
                    mention_column(qcx, scope, index, &[]);
                    names.push((None, scope.columns[index].name.clone()));
                    typed.push(plan_column(place.ctx, place.level, index, at));
                }
            }
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(_), _)
            | SelectItem::ExprWithAliases { .. } => {
                return Err(
                    unsupported_feature("this kind of select list item").at(position(item.span()))
                );
            }
        }
    }
    Ok((names, typed))
}

fn plan_term(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    expr: &Expr,
    (items, typed): (&[(Option<&Expr>, String)], &[Typed]),
    clause: &str,
) -> Result<Term, SqlError> {
    if let Some(column) = output_at(qcx, expr, items.len(), clause)? {
        return Ok(Term::Output(column));
    }
    // A bare name is first of all an output column's.
    if let Expr::Identifier(ident) = super::expr::unnested(expr)
        && let Some(column) = named_output(qcx, ident, items, typed, clause)?
    {
        return Ok(Term::Output(column));
    }
    Ok(Term::Expr(plan_expr(qcx, ctx, expr)?))
}

fn rewrite(grouping: &mut Grouping<'_>, expr: &mut HirScalar) -> Result<(), SqlError> {
    let taken = std::mem::replace(expr, HirScalar::bool(true));
    *expr = grouping.rewrite(taken)?;
    Ok(())
}

/// Whether a window sorts the rows anew.
fn has_sorted_window(expr: &HirScalar) -> bool {
    expr.any(&mut |part| {
        matches!(part, HirScalar::Window(w) if !w.partition_by.is_empty() || !w.order_by.is_empty())
    })
}

fn scale_of(scales: &[Option<u16>], c: ColumnRef) -> Option<u16> {
    match c.level {
        0 => scales.get(c.index).copied().flatten(),
        _ => None,
    }
}

pub(crate) fn is_grouped(select: &Select) -> bool {
    match &select.group_by {
        GroupByExpr::Expressions(exprs, _) => !exprs.is_empty(),
        GroupByExpr::All(_) => true,
    }
}

fn add_columns(
    ctx: &Ctx<'_>,
    columns: impl Iterator<Item = usize>,
    at: usize,
    names: &mut Vec<(Option<&Expr>, String)>,
    typed: &mut Vec<Typed>,
) {
    for index in columns {
        let column = &ctx.scope.columns[index];
        ctx.seen.borrow_mut().entry(index).or_insert(at);
        names.push((None, column.name.clone()));
        typed.push(ctx.scope.value_of(index, HirScalar::column(index)).at(at));
    }
}

/// DISTINCT ON takes the first row of each group, so the order has to begin with the group's
/// columns.
fn check_distinct_on(on: &[usize], order: &[ColumnOrder]) -> Result<(), SqlError> {
    let leading = &order[..order.len().min(on.len())];
    if leading.iter().all(|o| on.contains(&o.column)) {
        Ok(())
    } else {
        Err(SqlError::new(
            SqlState::INVALID_COLUMN_REFERENCE,
            "SELECT DISTINCT ON expressions must match initial ORDER BY expressions",
        ))
    }
}

/// The name that PostgreSQL gives an output column without an alias.
pub(crate) fn output_name(expr: &Expr) -> Option<String> {
    match column_name(expr)? {
        ColumnName::Own(name) | ColumnName::Type(name) => Some(name),
    }
}

/// A type's name gives way to that of a cast or CASE around it.
enum ColumnName {
    Own(String),
    Type(String),
}

fn column_name(expr: &Expr) -> Option<ColumnName> {
    use syntax::ast::sql::AccessExpr;
    let own = |name: &str| Some(ColumnName::Own(name.to_owned()));
    let of_type = |ty: SqlType| {
        ColumnName::Type(match ty.without_typmod() {
            SqlType::Array(element) => element.typname(),
            ty => ty.typname(),
        })
    };
    match expr {
        Expr::Identifier(ident) => Some(ColumnName::Own(fold(ident))),
        Expr::CompoundIdentifier(parts) => parts.last().map(|p| ColumnName::Own(fold(p))),
        Expr::Function(function) => {
            Some(ColumnName::Own(fold(function.name.0.last()?.as_ident()?)))
        }
        Expr::Nested(inner) => column_name(inner),
        Expr::Collate { expr, .. } => column_name(expr),
        Expr::Cast {
            expr, data_type, ..
        } => match column_name(expr) {
            Some(ColumnName::Own(name)) => Some(ColumnName::Own(name)),
            Some(ColumnName::Type(_)) | None => match crate::types::resolve_type(data_type) {
                Ok(ty) => Some(of_type(ty)),
                Err(_) => written_name(data_type).map(ColumnName::Type),
            },
        },
        Expr::TypedString(typed) => match crate::types::resolve_type(&typed.data_type) {
            Ok(ty) => Some(of_type(ty)),
            Err(_) => written_name(&typed.data_type).map(ColumnName::Type),
        },
        Expr::Interval(_) => Some(of_type(SqlType::Interval)),
        Expr::Case { else_result, .. } => match else_result.as_deref().and_then(column_name) {
            Some(ColumnName::Own(name)) => Some(ColumnName::Own(name)),
            Some(ColumnName::Type(_)) | None => Some(ColumnName::Type("case".to_owned())),
        },
        Expr::Array(_) => own("array"),
        Expr::Exists { .. } => own("exists"),
        Expr::Tuple(_) => own("row"),
        Expr::Extract { .. } => own("extract"),
        Expr::Substring { .. } => own("substring"),
        Expr::Position { .. } => own("position"),
        Expr::BinaryOp {
            op: BinaryOperator::Overlaps,
            ..
        } => own("overlaps"),
        Expr::Overlay { .. } => own("overlay"),
        Expr::Ceil { .. } => own("ceil"),
        Expr::Floor { .. } => own("floor"),
        Expr::AtTimeZone { .. } => own("timezone"),
        Expr::Trim { trim_where, .. } => {
            use syntax::ast::sql::TrimWhereField;
            own(match trim_where {
                None | Some(TrimWhereField::Both) => "btrim",
                Some(TrimWhereField::Leading) => "ltrim",
                Some(TrimWhereField::Trailing) => "rtrim",
            })
        }
        Expr::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain.iter().rev().find_map(|a| match a {
                AccessExpr::Dot(Expr::Identifier(ident)) => Some(ColumnName::Own(fold(ident))),
                AccessExpr::Dot(_) | AccessExpr::Subscript(_) => None,
            });
            field.or_else(|| column_name(root))
        }
        Expr::Subquery(query) => first_column_name(&query.body),
        Expr::QualifiedWildcard(name, _) => Some(ColumnName::Own(fold(name.0.last()?.as_ident()?))),
        _ => None,
    }
}

/// A set operation's first column gets no name: stored views may refer to it as `?column?`.
fn first_column_name(body: &SetExpr) -> Option<ColumnName> {
    match body {
        SetExpr::Query(query) => first_column_name(&query.body),
        SetExpr::Values(_) => Some(ColumnName::Own("column1".to_owned())),
        SetExpr::Select(select) => match select.projection.first()? {
            SelectItem::UnnamedExpr(expr) => column_name(expr),
            SelectItem::ExprWithAlias { alias, .. } => Some(ColumnName::Own(fold(alias))),
            _ => None,
        },
        _ => None,
    }
}

/// The library takes a string after an expression or a table for its name.
pub(super) fn refuse_string_alias(alias: &Ident, at: usize) -> Result<(), SqlError> {
    match alias.quote_style {
        Some('\'') => Err(SqlError::syntax(Some(&alias.to_string())).at(at)),
        Some(_) | None => Ok(()),
    }
}

fn refuse_extensions(select: &Select) -> Result<(), SqlError> {
    if select.into.is_some() {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "SELECT ... INTO is not allowed here",
        ));
    }
    let extended = select.top.is_some()
        || select.exclude.is_some()
        || !select.lateral_views.is_empty()
        || select.prewhere.is_some()
        || !select.connect_by.is_empty()
        || !select.cluster_by.is_empty()
        || !select.distribute_by.is_empty()
        || !select.sort_by.is_empty()
        || select.value_table_mode.is_some();
    if extended {
        Err(unsupported_feature("this clause of SELECT"))
    } else {
        Ok(())
    }
}
