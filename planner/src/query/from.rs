//! FROM: relations, derived tables, joins.

pub(crate) mod any_time;
mod asof;
pub(super) mod rows_from;

use super::order::view_order;
use super::row_security::visible_rows;
use super::{Ctx, Env, NameUse, OuterScopeKind, QueryContext};
use crate::builtin::terraform;
use crate::hir::{ColumnRef, Hir, HirScalar, JoinKind};
use crate::names::Relation;
use crate::query::expr::plan_expr;
use crate::query::mentions::keep::keep_natural;
use crate::query::mentions::{aliased_join, mention_column, mention_relation};
use crate::query::needs::{self, note_read};
use crate::query::order::input::as_source;
use crate::query::with::recursive::with_query;
use crate::query::with::statement_cte;
use crate::query::{concrete_outputs, plan_query};
use crate::scope::{RelationName, Scope, ScopeColumn, TABLEOID, ascending};
use crate::session::SessionView;
use crate::statement::definition::time_columns::with_read_time;
use crate::statement::rights::Columns;
use crate::types::coerce::Typed;
use crate::types::scale;
use catalog::{ItemKind, is_dropped};
use repr::error::Cause;
use repr::{ColumnOrigin, Datum, GlobalId, RelationDesc, SqlError, SqlState, SqlType};
use std::rc::Rc;
use syntax::ast::position;
use syntax::ast::sql::{
    Expr, Join, JoinConstraint, JoinOperator, ObjectName, TableAlias, TableFactor, TableWithJoins,
};
use syntax::error::unsupported_feature;
use syntax::name::{Name, quote};
use syntax::parse::fold;

/// A FROM item: with `lateral`, its level 1 are the columns of the items before it.
pub(super) struct Item {
    pub hir: Hir,
    pub scope: Scope,
    pub lateral: bool,
}

pub(super) fn from(
    qcx: &QueryContext<'_>,
    from: &[TableWithJoins],
    env: Env<'_>,
) -> Result<(Hir, Scope), SqlError> {
    // Each item nests the tree one level deeper.
    if from.len() > syntax::parse::lex::depth::CHAIN_MAX {
        return Err(SqlError::too_complex());
    }
    let mut result: Option<(Hir, Scope)> = None;
    for tree in from {
        result = Some(match result {
            None => join_tree(qcx, tree, env)?,
            Some((hir, scope)) => {
                let item = tree_item(qcx, tree, &scope, env)?;
                check_duplicates(&scope, &item.scope)?;
                let joined = Hir::Join {
                    left: Box::new(hir),
                    right: Box::new(item.hir),
                    on: vec![],
                    kind: JoinKind::Inner,
                    lateral: item.lateral,
                };
                (joined, scope.concat(item.scope))
            }
        });
    }
    Ok(result.unwrap_or_else(|| (Hir::unit(), Scope::default())))
}

/// A later item of a comma list, or joins in parentheses to the right of others: LATERAL items in
/// it may refer to `left`.
fn tree_item(
    qcx: &QueryContext<'_>,
    tree: &TableWithJoins,
    left: &Scope,
    env: Env<'_>,
) -> Result<Item, SqlError> {
    if tree.joins.is_empty() {
        return factor(qcx, &tree.relation, Some(left), env);
    }
    let ctx = Ctx::new(left, env, "FROM");
    let inner = Env {
        nearest: OuterScopeKind::Beside,
        ..Env::inside(&ctx)
    };
    let (mut hir, scope) = join_tree(qcx, tree, inner)?;
    let lateral = hir.outer_columns().iter().any(|c| c.level == 1);
    if !lateral {
        // A join like any other: no scope lies between its sides.
        hir.map_outer_columns(&mut |c| ColumnRef {
            level: c.level - 1,
            index: c.index,
        });
    }
    Ok(Item {
        hir,
        scope,
        lateral,
    })
}

pub(super) fn join_tree(
    qcx: &QueryContext<'_>,
    tree: &TableWithJoins,
    env: Env<'_>,
) -> Result<(Hir, Scope), SqlError> {
    qcx.nested(|| {
        let first = factor(qcx, &tree.relation, None, env)?;
        let (mut hir, mut scope) = (first.hir, first.scope);
        for join in &tree.joins {
            (hir, scope) = plan_join(qcx, hir, scope, join, env)?;
        }
        Ok((hir, scope))
    })
}

fn plan_join(
    qcx: &QueryContext<'_>,
    left: Hir,
    left_scope: Scope,
    join: &Join,
    env: Env<'_>,
) -> Result<(Hir, Scope), SqlError> {
    let (kind, constraint) = match &join.join_operator {
        JoinOperator::Join(c) | JoinOperator::Inner(c) => (JoinKind::Inner, c),
        JoinOperator::CrossJoin(JoinConstraint::None) => (JoinKind::Inner, &JoinConstraint::None),
        JoinOperator::Left(c) | JoinOperator::LeftOuter(c) => (JoinKind::Left, c),
        JoinOperator::Right(c) | JoinOperator::RightOuter(c) => (JoinKind::Right, c),
        JoinOperator::FullOuter(c) => (JoinKind::Full, c),
        JoinOperator::AsOf { constraint, .. } => (JoinKind::Left, constraint),
        _ => return Err(unsupported_feature("this kind of JOIN")),
    };
    let is_cross = matches!(join.join_operator, JoinOperator::CrossJoin(_));
    let has_condition = asof::match_condition(join).is_some();
    if matches!(constraint, JoinConstraint::None) && !is_cross && !has_condition {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "JOIN needs ON, USING or NATURAL",
        ));
    }
    let mut right = factor(qcx, &join.relation, Some(&left_scope), env)?;
    check_duplicates(&left_scope, &right.scope)?;
    let (mut left, mut left_scope) = (left, left_scope);
    if matches!(kind, JoinKind::Left | JoinKind::Full) {
        (right.hir, right.scope) = witnessed(right.hir, right.scope);
    }
    if matches!(kind, JoinKind::Right | JoinKind::Full) {
        (left, left_scope) = witnessed(left, left_scope);
    }
    let shared = match constraint {
        JoinConstraint::Using(names) => {
            let mut columns = vec![];
            for name in names {
                columns.push(using_name(name)?);
            }
            Some(columns)
        }
        JoinConstraint::Natural => {
            let names = common_names(&left_scope, &right.scope);
            keep_natural(qcx, &join.relation, &names);
            Some(names)
        }
        JoinConstraint::UsingAlias(..) => {
            return Err(unsupported_feature("an alias after USING")
                .with_hint("Name the columns without it."));
        }
        JoinConstraint::On(_) | JoinConstraint::None => None,
    };
    let both = left_scope.clone().concat(right.scope.clone());
    let on = match (constraint, &shared) {
        (JoinConstraint::On(expr), _) => on_condition(qcx, expr, &both, env)?,
        (_, Some(names)) => using_condition(qcx, names, &left_scope, &right.scope)?,
        (_, None) => vec![],
    };
    let hir = if asof::is_asof(join) {
        let condition = asof::match_condition(join).map(|e| on_condition(qcx, e, &both, env));
        asof::plan(
            qcx,
            (left, right),
            kind,
            constraint,
            on,
            condition.transpose()?,
        )?
    } else {
        Hir::Join {
            left: Box::new(left),
            right: Box::new(right.hir),
            on,
            kind,
            lateral: right.lateral,
        }
    };
    let left_arity = left_scope.columns.len();
    let mut scope = both;
    let (left_null, right_null) = match kind {
        JoinKind::Inner => (false, false),
        JoinKind::Left => (false, true),
        JoinKind::Right => (true, false),
        JoinKind::Full => (true, true),
    };
    for (i, column) in scope.columns.iter_mut().enumerate() {
        column.ty.nullable |= if i < left_arity {
            left_null
        } else {
            right_null
        };
    }
    match shared {
        None => Ok((hir, scope)),
        // The sides differ in the last column, and the left one's value is shown.
        Some(names) if asof::is_asof(join) => {
            merge_columns(qcx, hir, scope, left_arity, &names, JoinKind::Left)
        }
        Some(names) => merge_columns(qcx, hir, scope, left_arity, &names, kind),
    }
}

fn on_condition(
    qcx: &QueryContext<'_>,
    expr: &Expr,
    both: &Scope,
    env: Env<'_>,
) -> Result<Vec<HirScalar>, SqlError> {
    let ctx = Ctx::new(both, env.without_items(), "JOIN/ON");
    let typed = plan_expr(qcx, &ctx, expr)?;
    Ok(qcx.coercer().boolean(typed, "JOIN/ON")?.into_conjuncts())
}

fn using_condition(
    qcx: &QueryContext<'_>,
    names: &[(String, usize)],
    left: &Scope,
    right: &Scope,
) -> Result<Vec<HirScalar>, SqlError> {
    let mut on = vec![];
    for (name, at) in names {
        let (l, r) = (
            using_column(left, name, "left", *at)?,
            using_column(right, name, "right", *at)?,
        );
        mention_column(qcx, left, l, &[]);
        mention_column(qcx, right, r, &[]);
        let typed = |i: usize, offset: usize, scope: &Scope| {
            Typed::new(
                HirScalar::column(i + offset),
                scope.columns[i].ty.ty.clone(),
            )
        };
        let offset = left.columns.len();
        let equal = crate::func::binary(
            &qcx.coercer(),
            "=",
            typed(l, 0, left),
            typed(r, offset, right),
            *at,
        )?;
        on.push(equal.expr);
    }
    Ok(on)
}

/// The columns of USING first, once each; the second of each pair stays reachable by its qualified
/// name.
fn merge_columns(
    qcx: &QueryContext<'_>,
    hir: Hir,
    mut scope: Scope,
    left_arity: usize,
    names: &[(String, usize)],
    kind: JoinKind,
) -> Result<(Hir, Scope), SqlError> {
    let arity = scope.columns.len();
    let mut merged = vec![];
    let mut scalars = vec![];
    for (name, at) in names {
        let find = |range: std::ops::Range<usize>| {
            range
                .into_iter()
                .find(|i| scope.columns[*i].name == *name && !scope.columns[*i].hidden)
        };
        let (Some(l), Some(r)) = (find(0..left_arity), find(left_arity..arity)) else {
            continue;
        };
        let typed = |i: usize| Typed::new(HirScalar::column(i), scope.columns[i].ty.ty.clone());
        let (mut args, ty) = qcx
            .coercer()
            .unify(vec![typed(l), typed(r)], "JOIN/USING")
            .map_err(|e| e.at(*at))?;
        // The column that has a value in every row, if it is of the common type; of equal ones
        // either.
        let is_common = |i: &usize| scope.columns[*i].ty.ty.same_base(&ty);
        let (plain, value) = match kind {
            JoinKind::Inner => ([l, r].into_iter().find(is_common), args.remove(0)),
            JoinKind::Left => (Some(l).filter(is_common), args.remove(0)),
            JoinKind::Right => (Some(r).filter(is_common), args.remove(1)),
            JoinKind::Full => (None, HirScalar::call("coalesce", args, ty.clone())),
        };
        scope.columns[l].hidden = plain != Some(l);
        scope.columns[r].hidden = plain != Some(r);
        merged.push(plain.unwrap_or(arity + scalars.len()));
        if plain.is_none() {
            // The merged column is a cast of one side's column, so GROUP BY of that column allows
            // it.
            let source = match kind {
                JoinKind::Inner | JoinKind::Left => Some(l),
                JoinKind::Right => Some(r),
                JoinKind::Full => None,
            };
            let cast = arity + scalars.len();
            scope
                .determined
                .extend(source.map(|c| (vec![c], vec![cast])));
            let [left, right] = [l, r].map(|side| &scope.columns[side].collation);
            let collation = match source {
                Some(side) => scope.columns[side].collation.clone(),
                None => qcx.collations().merge(left, right)?,
            };
            scalars.push((value, name.clone(), ty, collation));
        }
    }
    let mut exprs = vec![];
    for (expr, name, ty, collation) in scalars {
        exprs.push(expr);
        scope.columns.push(ScopeColumn {
            relation: None,
            name,
            ty: ty.nullable(true),
            scale: None,
            origin: None,
            hidden: false,
            is_function_result: false,
            collation,
        });
    }
    let total = arity + exprs.len();
    let rest = (0..total).filter(|i| !merged.contains(i));
    let outputs: Vec<usize> = merged.iter().copied().chain(rest).collect();
    Ok((
        hir.map(exprs).project(outputs.clone()),
        scope.permute(&outputs),
    ))
}

/// One FROM item. `left` are the items before it in the same join.
fn factor(
    qcx: &QueryContext<'_>,
    factor: &TableFactor,
    left: Option<&Scope>,
    env: Env<'_>,
) -> Result<Item, SqlError> {
    // Rows that will be sorted by the left side's order keep their own within it.
    let outside = qcx.keeps_order.get();
    let is_sorted = left.is_some_and(|left| !left.order.is_empty());
    qcx.keeps_order.set(outside || is_sorted);
    let item = item(qcx, factor, left, env);
    qcx.keeps_order.set(outside);
    item
}

fn item(
    qcx: &QueryContext<'_>,
    factor: &TableFactor,
    left: Option<&Scope>,
    env: Env<'_>,
) -> Result<Item, SqlError> {
    if let Some(item) = super::inline::from_item(qcx, factor, left, env)? {
        return Ok(item);
    }
    match factor {
        TableFactor::Table {
            name,
            alias,
            args: None,
            with_ordinality: false,
            version: None,
            sample: None,
            ..
        } => {
            let name = Name::new(name)?;
            let (hir, scope) = named_relation(qcx, &name, env)?;
            let scope = match alias {
                Some(alias) => {
                    let table = scope.tables.first().map(|(_, id)| *id);
                    let mut scope = alias_scope(scope, alias)?;
                    let relation = scope.columns.first().and_then(|c| c.relation.clone());
                    scope.tables = relation.into_iter().zip(table).collect();
                    scope
                }
                None => scope,
            };
            if !matches!(hir, Hir::LocalGet { .. }) {
                mention_relation(qcx, &name, &scope, alias.as_ref());
            }
            Ok(Item {
                hir,
                scope,
                lateral: false,
            })
        }
        TableFactor::Table {
            name,
            alias,
            args: Some(args),
            with_ordinality,
            ..
        } => {
            let calls = rows_from::written(qcx, name, &args.args)?;
            rows_from::function_item(qcx, calls, *with_ordinality, alias.as_ref(), left, env)
        }
        TableFactor::Function {
            name,
            args,
            with_ordinality,
            alias,
            ..
        } => {
            let calls = rows_from::written(qcx, name, args)?;
            rows_from::function_item(qcx, calls, *with_ordinality, alias.as_ref(), left, env)
        }
        TableFactor::UNNEST {
            alias,
            array_exprs,
            with_ordinality,
            ..
        } => {
            let calls = rows_from::unnest(array_exprs);
            rows_from::function_item(qcx, calls, *with_ordinality, alias.as_ref(), left, env)
        }
        TableFactor::Derived {
            lateral,
            subquery,
            alias,
            sample: None,
        } => {
            let (left, env) = if *lateral {
                (left, env)
            } else {
                (None, env.without_items())
            };
            let in_order = qcx.keeps_order.get();
            in_lateral(left, env, |env, lateral| {
                let planned = plan_query(qcx, subquery, env, in_order)?;
                let planned = concrete_outputs(qcx, planned)?;
                let (hir, scope) = as_source(planned)?;
                // PostgreSQL asks for a name until version 15.
                let scope = match alias {
                    Some(alias) => alias_scope(scope, alias)?,
                    None => scope,
                };
                Ok(Item {
                    hir,
                    scope,
                    lateral,
                })
            })
        }
        TableFactor::NestedJoin {
            table_with_joins,
            alias,
        } => {
            let item = match left {
                Some(left) => tree_item(qcx, table_with_joins, left, env)?,
                None => {
                    let (hir, scope) = join_tree(qcx, table_with_joins, env)?;
                    Item {
                        hir,
                        scope,
                        lateral: false,
                    }
                }
            };
            let Item {
                mut hir,
                mut scope,
                lateral,
            } = item;
            if let Some(alias) = alias {
                // Under the new name a column of USING is there once.
                let visible: Vec<usize> = (0..scope.columns.len())
                    .filter(|i| !scope.columns[*i].hidden)
                    .collect();
                if visible.len() < scope.columns.len() {
                    hir = hir.project(visible.clone());
                    scope = scope.project(&visible);
                }
                scope = aliased_join(qcx, scope, alias)?;
            }
            Ok(Item {
                hir,
                scope,
                lateral,
            })
        }
        TableFactor::Table {
            sample: Some(_), ..
        } => Err(unsupported_feature("TABLESAMPLE")),
        _ => Err(unsupported_feature("this kind of FROM item")),
    }
}

/// Plans something that may refer to the items on its left, which are then level 1.
pub(super) fn in_lateral<T>(
    left: Option<&Scope>,
    env: Env<'_>,
    f: impl FnOnce(Env<'_>, bool) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    match left {
        None => f(env.lateral(), false),
        Some(left) => f(Env::inside(&Ctx::new(left, env, "FROM")), true),
    }
}

/// A WITH query, a relation of the catalog or a built-in one.
pub(super) fn named_relation(
    qcx: &QueryContext<'_>,
    name: &Name,
    env: Env<'_>,
) -> Result<(Hir, Scope), SqlError> {
    if name.schema.is_none()
        && let Some(found) = with_query(qcx, &name.name, name.position, env)?
    {
        return Ok(found);
    }
    if let Some(found) = statement_cte(qcx, name)?.or_else(|| transition_table(qcx, name)) {
        return Ok(found);
    }
    // The definition of a view must mean the same in every session.
    if qcx.rewritten.is_none()
        && !qcx.stored
        && let Some(builtin) = terraform::substitute(qcx.session, name)?
    {
        note_read(qcx, builtin.id, &Columns::ANY);
        let (hir, _) = relation_hir(&Relation::Builtin(builtin), builtin.schema)?;
        return Ok((hir, desc_scope(&builtin.desc, None, &name.name)));
    }
    let relation = needs::names(qcx).resolve(name)?;
    // A view depends on what it reads, but a sequence is read through a system relation.
    if let Relation::Item(item) = &relation
        && item.sequence().is_some()
        && qcx.rewritten.is_some()
    {
        return Err(unsupported_feature("a view that reads a sequence").at(name.position));
    }
    note_read(qcx, relation.id(), &Columns::ANY);
    let schema = name
        .schema
        .clone()
        .unwrap_or_else(|| schema_of(qcx.session, &relation));
    if name.position > 0 {
        qcx.uses.borrow_mut().push(NameUse {
            start: name.position,
            end: name.end,
            full_name: format!("{}.{}", quote(&schema), quote(relation.name())),
        });
    }
    let found = relation_hir(&relation, &schema).map_err(|e| e.at(name.position))?;
    Ok(match relation {
        Relation::Builtin(builtin) if builtin.kind == 'r' => {
            let (hir, mut scope) = with_tableoid(found, builtin.id);
            let relation = scope.columns.first().and_then(|c| c.relation.clone());
            scope.tables.extend(relation.map(|name| (name, builtin.id)));
            // Clients collect several columns of a catalog in arrays, which belong together.
            let has_oid = scope.columns.first().is_some_and(|c| c.name == "oid");
            if has_oid && qcx.keeps_order.get() {
                scope.order = vec![ascending(0)];
            }
            (hir, scope)
        }
        Relation::Builtin(_) => found,
        Relation::Item(item) => {
            let found = view_order::in_order(qcx, item, found);
            let found = if qcx.any_time.get() && item.sequence().is_none() {
                any_time::at_any_time(found)
            } else {
                found
            };
            visible_rows(qcx, &relation, found)?
        }
    })
}

fn schema_of(session: &SessionView<'_>, relation: &Relation<'_>) -> String {
    match relation {
        Relation::Builtin(builtin) => builtin.schema.to_owned(),
        Relation::Item(item) => {
            let schema = session.catalog.schemas.get(&item.schema);
            schema.map_or_else(String::new, |s| s.name.clone())
        }
    }
}

/// Reads a relation of the catalog.
pub fn relation_hir(relation: &Relation<'_>, schema: &str) -> Result<(Hir, Scope), SqlError> {
    if let Relation::Item(item) = relation
        && item.sequence().is_some()
    {
        return super::function::sequence_fn::sequence_relation(item, schema);
    }
    let (mut hir, scope) = stored_hir(relation, schema)?;
    if let Relation::Item(item) = relation {
        hir = with_read_time(item, hir)?;
    }
    let is_visible = |column: &usize| !scope.columns[*column].hidden;
    let visible: Vec<usize> = (0..scope.columns.len()).filter(is_visible).collect();
    Ok(if visible.len() == scope.columns.len() {
        (hir, scope)
    } else {
        (hir.project(visible.clone()), scope.project(&visible))
    })
}

/// Like [`relation_hir`], with dropped columns, which no name finds: for statements that write
/// rows.
pub fn stored_hir(relation: &Relation<'_>, schema: &str) -> Result<(Hir, Scope), SqlError> {
    if matches!(relation, Relation::Item(item) if item.sink().is_some()) {
        let message = format!("cannot open relation \"{}\"", relation.name());
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .with_detail("It is a sink.")
            .with_hint("mz_internal.mz_sink_statuses shows what it does."));
    }
    let desc = relation.stored_desc().map_err(|_| {
        SqlError::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("cannot open relation \"{}\"", relation.name()),
        )
        .with_detail("This operation is not supported for indexes.")
    })?;
    let mut scope = desc_scope(&desc, Some(schema), relation.name()).collated_like(relation.id());
    for (column, number) in scope.columns.iter_mut().zip(1..) {
        column.origin = Some(ColumnOrigin {
            relation: relation.id(),
            number,
        });
    }
    if let Relation::Item(item) = relation
        && !matches!(item.kind, ItemKind::View(_))
    {
        let name = scope.columns.first().and_then(|c| c.relation.clone());
        scope.tables.extend(name.map(|name| (name, item.id)));
    }
    if let Relation::Item(item) = relation
        && let ItemKind::Table(table) = &item.kind
    {
        let all: Vec<usize> = (0..desc.arity()).collect();
        for key in &table.keys {
            if key.kind.is_primary() && !key.kind.is_deferrable() {
                scope.determined.push((key.columns.clone(), all.clone()));
            }
        }
    }
    let hir = Hir::Get {
        id: relation.id(),
        types: desc.types,
        keys: desc.keys,
    };
    Ok((hir, scope))
}

/// A system table with the column `tableoid`, by which tools find descriptions. It has to be asked
/// for by its qualified name.
fn with_tableoid((hir, mut scope): (Hir, Scope), id: GlobalId) -> (Hir, Scope) {
    let oid = u32::try_from(id.0).unwrap_or(0);
    let relation = scope.columns.first().and_then(|c| c.relation.clone());
    scope.columns.push(ScopeColumn {
        relation,
        name: TABLEOID.to_owned(),
        ty: SqlType::Oid.nullable(false),
        scale: None,
        origin: None,
        hidden: true,
        is_function_result: false,
        collation: Default::default(),
    });
    let oid = HirScalar::literal(Datum::Oid(oid), SqlType::Oid);
    (hir.map(vec![oid]), scope)
}

/// The scope of one relation's columns.
pub fn desc_scope(desc: &RelationDesc, schema: Option<&str>, name: &str) -> Scope {
    let relation = Rc::new(RelationName {
        schema: schema.map(str::to_owned),
        name: name.to_owned(),
    });
    let columns = desc
        .columns()
        .map(|(name, ty)| ScopeColumn {
            relation: Some(relation.clone()),
            name: name.to_owned(),
            ty: ty.clone(),
            scale: scale::of_type(&ty.ty),
            origin: None,
            hidden: is_dropped(name),
            is_function_result: false,
            collation: Default::default(),
        })
        .collect();
    Scope {
        columns,
        ..Scope::default()
    }
}

/// Renames a FROM item and its first columns.
pub(super) fn alias_scope(scope: Scope, alias: &TableAlias) -> Result<Scope, SqlError> {
    renamed(scope, alias, "table")
}

/// The scope under a WITH query's name.
pub(super) fn cte_scope(scope: Scope, alias: &TableAlias) -> Result<Scope, SqlError> {
    renamed(scope, alias, "WITH query")
}

fn renamed(mut scope: Scope, alias: &TableAlias, kind: &str) -> Result<Scope, SqlError> {
    super::select::refuse_string_alias(&alias.name, position(alias.name.span))?;
    let name = fold(&alias.name);
    let visible = scope.columns.iter().filter(|c| !c.hidden).count();
    if alias.columns.len() > visible {
        let message = format!(
            "{kind} \"{name}\" has {visible} columns available but {} columns specified",
            alias.columns.len()
        );
        return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
            .at(position(alias.name.span)));
    }
    let relation = Rc::new(RelationName { schema: None, name });
    if let Some(typed) = alias.columns.iter().find(|c| c.data_type.is_some()) {
        let ty = typed.data_type.as_ref().map(ToString::to_string);
        return Err(SqlError::syntax(ty.as_deref()).at(position(typed.name.span)));
    }
    let mut names = alias.columns.iter();
    scope.witnesses.clear();
    scope.declared.clear();

    scope.tables.clear();
    for column in &mut scope.columns {
        if column.is_nameless() {
            continue;
        }
        column.relation = Some(relation.clone());
        if column.hidden {
            continue;
        }
        if let Some(renamed) = names.next() {
            column.name = fold(&renamed.name);
        }
    }
    Ok(scope)
}

/// Prepares a relation for an outer join that may leave its rows out: each of its items gets a
/// column that tells.
fn witnessed(hir: Hir, mut scope: Scope) -> (Hir, Scope) {
    let mut markers = vec![];
    for (relation, witness) in scope.without_witness() {
        let column = witness.unwrap_or_else(|| {
            markers.push(HirScalar::bool(true));
            scope.columns.push(ScopeColumn {
                relation: None,
                name: String::new(),
                ty: SqlType::Bool.nullable(false),
                scale: None,
                origin: None,
                hidden: true,
                is_function_result: false,
                collation: Default::default(),
            });
            scope.columns.len() - 1
        });
        scope.witnesses.push((relation, column));
    }
    (hir.map(markers), scope)
}

/// Two FROM items cannot have the same name, unless both are relations of different schemas named
/// without an alias.
pub(crate) fn check_duplicates(left: &Scope, right: &Scope) -> Result<(), SqlError> {
    let same = |a: &RelationName, b: &RelationName| {
        a.name == b.name && (a.schema == b.schema || a.schema.is_none() || b.schema.is_none())
    };
    let taken = |relation: &&Rc<RelationName>| {
        let mut others = left.columns.iter().filter_map(|c| c.relation.as_ref());
        others.any(|other| same(other, relation))
    };
    let mut relations: Vec<&Rc<RelationName>> = right
        .columns
        .iter()
        .filter_map(|c| c.relation.as_ref())
        .collect();
    relations.dedup_by(|a, b| Rc::ptr_eq(a, b));
    match relations.into_iter().find(taken) {
        Some(relation) => Err(SqlError::new(
            SqlState::DUPLICATE_ALIAS,
            format!("table name \"{}\" specified more than once", relation.name),
        )
        .with_cause(Cause::DuplicateFromItem(relation.name.clone()))),
        None => Ok(()),
    }
}

fn using_name(name: &ObjectName) -> Result<(String, usize), SqlError> {
    let name = Name::new(name)?;
    Ok((name.name, name.position))
}

fn using_column(scope: &Scope, name: &str, side: &str, at: usize) -> Result<usize, SqlError> {
    let error = match scope.column(name) {
        Ok(Some(column)) => return Ok(column),
        Ok(None) => SqlError::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{name}\" specified in USING clause does not exist in {side} table"),
        ),
        Err(_) => SqlError::new(
            SqlState::AMBIGUOUS_COLUMN,
            format!("common column name \"{name}\" appears more than once in {side} table"),
        ),
    };
    Err(error.at(at))
}

fn common_names(left: &Scope, right: &Scope) -> Vec<(String, usize)> {
    let has = |scope: &Scope, name: &str| scope.columns.iter().any(|c| c.name == name && !c.hidden);
    left.columns
        .iter()
        .filter(|c| !c.hidden && has(right, &c.name))
        .map(|c| (c.name.clone(), 0))
        .collect()
}

/// The rows that have fired the trigger in whose function the text stands.
fn transition_table(qcx: &QueryContext<'_>, name: &Name) -> Option<(Hir, Scope)> {
    let params = qcx.params.borrow();
    let mut tables = params.scope.as_ref()?.tables.iter();
    let table = tables.find(|table| name.schema.is_none() && table.name == name.name)?;
    let rows = Hir::Get {
        id: table.relation,
        types: table.desc.types.clone(),
        keys: vec![],
    };
    let mut scope = desc_scope(&table.desc, None, &table.name);
    let stored = qcx
        .session
        .catalog
        .item(table.of)
        .and_then(|item| item.columns())
        .unwrap_or_default();
    for column in &mut scope.columns {
        if let Some(at) = stored.iter().position(|of| of.name == column.name) {
            column.collate_like(table.of, at);
        }
    }
    Some((rows, scope))
}
