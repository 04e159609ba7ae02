//! CREATE INDEX.

use super::rules::is_immutable;
use super::taken::free_name;
use super::view::empty_plan;
use crate::lower::lower_scalar;
use crate::names::{Relation, item_desc, visible_columns};
use crate::params::ParamTypes;
use crate::plans::{CreateIndexPlan, DdlPlan, Plan};
use crate::query::select::output_name;
use crate::query::{self, QueryContext, desc_scope};
use crate::session::SessionView;
use crate::statement::ddl::alter::index::create_unique_index;
use crate::statement::ddl::rules::{check_rules_known, index_predicate};
use crate::statement::ddl::taken::taken_names;
use crate::statement::ddl::view::check_materializable;
use crate::statement::definition::declared::{index_attributes, unique_rule};
use crate::statement::definition::method::is_method;
use crate::statement::definition::stored::independent_expr;
use crate::statement::definition::unique::follows_from_query;
use crate::types::equality::check_index;
use catalog::rules::Rule;
use catalog::{Index, IndexKey, Item, ItemKind};
use plan::ScalarExpr;
use repr::{Feature, GlobalId, Notice, RelationDesc, SqlError, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::sql::{Expr, Spanned};
use syntax::ast::{CreateIndex, position};
use syntax::error::unsupported_feature;
use syntax::name::{Name, quote};
use syntax::parse::fold;

pub(crate) fn create_index(
    session: &SessionView<'_>,
    create: &CreateIndex,
) -> Result<Plan, SqlError> {
    check_method(create)?;
    let on_name = Name::new(&create.on)?;
    let on = match session.resolve(&on_name)? {
        Relation::Item(item) => item,
        Relation::Builtin(builtin) => {
            let message = format!(
                "permission denied: \"{}\" is a system catalog",
                builtin.name
            );
            return Err(
                SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message).at(on_name.position)
            );
        }
    };
    session.guard()?.check_indexes(on)?;
    index_on(session, create, on, on_name.position)
}

pub(super) fn check_method(create: &CreateIndex) -> Result<(), SqlError> {
    match create
        .method
        .as_ref()
        .filter(|method| !is_method(&fold(method)))
    {
        Some(method) => {
            let message = format!("access method \"{}\" does not exist", fold(method));
            Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message).at(position(method.span)))
        }
        None => Ok(()),
    }
}

/// Plans an index of the relation that is named at `on_position`.
pub(super) fn index_on(
    session: &SessionView<'_>,
    create: &CreateIndex,
    on: &Arc<Item>,
    on_position: usize,
) -> Result<Plan, SqlError> {
    let desc = item_desc(on).filter(|_| on.sequence().is_none());
    let Some(desc) = desc else {
        let message = format!("cannot create index on relation \"{}\"", on.name);
        let kind = match on.sequence() {
            Some(_) => "sequences",
            None => "indexes",
        };
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .at(on_position)
            .with_detail(format!("This operation is not supported for {kind}.")));
    };
    let (keys, exprs) = index_keys(session, create, on, &desc)?;
    for column in &create.included {
        if desc.position(&fold(column)).is_none() {
            let message = format!("column \"{}\" does not exist", fold(column));
            return Err(
                SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(position(column.span))
            );
        }
    }
    let name = match &create.name {
        None => index_name(session, create, on, &keys, &desc, "idx"),
        Some(name) => {
            let name = fold(name);
            if taken_names(session, on.schema).contains(&name) {
                let message = format!("relation \"{name}\" already exists");
                if !create.if_not_exists {
                    return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
                }
                return Ok(Plan::NoOp {
                    tag: "CREATE INDEX".to_owned(),
                    notices: vec![Notice::info(
                        SqlState::DUPLICATE_TABLE,
                        format!("{message}, skipping"),
                    )],
                });
            }
            name
        }
    };
    if create.unique {
        if !matches!(on.kind, ItemKind::MaterializedView(_)) {
            return create_unique_index(session, create, on, name, &keys, &exprs);
        }
        if !follows_from_query(on, &keys) {
            check_enforceable(session, create)?;
        }
    }
    let cluster = create.cluster.as_ref().map(fold);
    let cluster = match (&cluster, &on.kind) {
        // The index of a materialized view lives where the view does, unless told otherwise.
        (None, ItemKind::MaterializedView(view)) => view.plan.cluster,
        (name, _) => session.cluster(name.as_deref())?.id,
    };
    let mut item = Item {
        id: GlobalId(session.catalog.next_id),
        schema: on.schema,
        name,
        owner: session.role()?.id,
        create_sql: String::new(),
        depends_on: BTreeSet::from([on.id]),
        version: 1,
        kind: ItemKind::Index(Index {
            on: on.id,
            keys,
            plan: empty_plan(cluster),
        }),
    };
    item.create_sql = crate::statement::create_sql(session.catalog, &item);
    let mut added = vec![];
    if let Some(predicate) = &create.predicate {
        let sql = index_predicate(session, on, predicate)?;
        item.create_sql.push_str(&format!(" WHERE ({sql})"));
        let index = item.id;
        added.push(Rule::IndexPredicate { index, sql });
    }
    added.extend(index_order(session, create, item.id));
    let ItemKind::Index(index) = &item.kind else {
        return Err(SqlError::new(
            SqlState::INTERNAL_ERROR,
            "an index is something else",
        ));
    };
    added.extend(index_attributes(
        session,
        create,
        item.id,
        &index.keys,
        &desc,
    )?);
    if create.unique {
        check_rules_known(session, "a UNIQUE index of a view")?;
        added.push(unique_rule(item.id));
    }
    let rules = (!added.is_empty()).then(|| {
        let known = session.catalog.rules.of(on.id).iter();
        known.cloned().chain(added).collect()
    });
    if let ItemKind::View(view) = &on.kind {
        let mir = crate::statement::plan_stored_query(session.catalog, on.id, &view.query_sql)?;
        check_materializable(session, &mir)?;
    }
    Ok(Plan::Ddl(DdlPlan::CreateIndex(CreateIndexPlan {
        item,
        on: on.id,
        keys: exprs,
        rules,
        wants_arrangement: create.cluster.is_some() || create.keys.is_none(),
        notices: vec![],
    })))
}

/// The order of the keys, unless it is the usual one, or a node runs a release that does not know
/// it.
pub(super) fn index_order(
    session: &SessionView<'_>,
    create: &CreateIndex,
    index: GlobalId,
) -> Option<Rule> {
    let options = create.options.clone();
    let is_usual = options.iter().all(|option| *option == 0);
    let is_known = check_rules_known(session, "DESC").is_ok();
    (!is_usual && is_known).then_some(Rule::IndexOrder { index, options })
}

fn index_keys(
    session: &SessionView<'_>,
    create: &CreateIndex,
    on: &Item,
    desc: &RelationDesc,
) -> Result<(Vec<IndexKey>, Vec<ScalarExpr>), SqlError> {
    let column_key = |c: usize| IndexKey {
        sql: quote(&desc.names[c]),
        column: Some(c),
    };
    let Some(syntax) = &create.keys else {
        let columns = desc
            .keys
            .first()
            .cloned()
            .unwrap_or_else(|| visible_columns(desc));
        let exprs = columns.iter().map(|c| ScalarExpr::Column(*c)).collect();
        return Ok((columns.into_iter().map(column_key).collect(), exprs));
    };
    let scope = desc_scope(desc, None, &on.name).collated_like(on.id);
    let planner = QueryContext::new(session, ParamTypes::forbidden()).with_mentions();
    let (mut keys, mut exprs) = (vec![], vec![]);
    for expr in syntax {
        let typed = query::scalar(&planner, expr, &scope, "index expressions")?;
        let typed = planner.coercer().concrete(typed)?;
        let at = position(expr.span());
        check_index(&typed.ty)?;
        if typed.expr.has_subquery() {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use subquery in index expression",
            )
            .at(at));
        }
        // The order of a UNIQUE index serves nothing, and its equality is the same in every collation.
        let order = planner.collations().order_of(&typed)?;
        let has_own_order = |column: usize| {
            let of_column = planner
                .collations()
                .order_of(&scope.value_of(column, crate::hir::HirScalar::column(column)));
            !create.unique && of_column.is_ok_and(|of_column| of_column != order)
        };
        let lowered = lower_scalar(typed.expr, &desc.types)?;
        if !is_immutable(&lowered, &desc.types) {
            let message = "functions in index expression must be marked IMMUTABLE";
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message).at(at));
        }
        // A function that returns its argument may be replaced.
        let has_call = !planner.take_mentions().calls.is_empty();
        keys.push(match &lowered {
            ScalarExpr::Column(c) if !has_call && !has_own_order(*c) => column_key(*c),
            _ => IndexKey {
                sql: independent_expr(session, canonical(expr), &desc.types, |planner, expr| {
                    let typed = query::scalar(planner, expr, &scope, "index expressions")?;
                    planner.coercer().concrete(typed).map(|typed| typed.expr)
                })?,
                column: None,
            },
        });
        exprs.push(lowered);
    }
    Ok((keys, exprs))
}

pub(super) fn index_name(
    session: &SessionView<'_>,
    create: &CreateIndex,
    on: &Item,
    keys: &[IndexKey],
    desc: &RelationDesc,
    label: &str,
) -> String {
    let column = |column: usize| desc.names[column].as_str();
    let keys = keys.iter().map(|key| match key.column {
        Some(place) => Ok(column(place)),
        None => Err(key.sql.as_str()),
    });
    let included: Vec<String> = create.included.iter().map(fold).collect();
    let included = included.iter().map(|name| Ok(name.as_str()));
    let parts = index_column_names(keys.chain(included));
    let taken = taken_names(session, on.schema);
    free_name(&on.name, Some(&parts.join("_")), label, |name| {
        taken.contains(name)
    })
}

/// Refuses a UNIQUE index that the dataflow of its view cannot check.
fn check_enforceable(session: &SessionView<'_>, create: &CreateIndex) -> Result<(), SqlError> {
    let what = "a UNIQUE index whose keys do not follow from the view's query";
    if !session.catalog.level.has(Feature::UniqueViewIndexes) {
        return Err(SqlError::needs_upgrade(what));
    }
    if !create.nulls_distinct {
        return Err(unsupported_feature(format!("NULLS NOT DISTINCT in {what}"))
            .with_hint("Index an expression such as coalesce(a, 0) in place of the column a."));
    }
    Ok(())
}

/// The column names of an index. A column keeps its name; an expression (`Err`) that is a call is
/// named after its function. Duplicate names are numbered.
pub fn index_column_names<'k>(keys: impl Iterator<Item = Result<&'k str, &'k str>>) -> Vec<String> {
    let mut names: Vec<String> = vec![];
    for key in keys {
        let name = key.map_or_else(
            |sql| {
                let expr = syntax::parse::parse_expr(sql).ok();
                let name = expr.as_ref().and_then(output_name);
                name.unwrap_or_else(|| "expr".to_owned())
            },
            str::to_owned,
        );
        let mut numbered = name.clone();
        for number in 1.. {
            if !names.contains(&numbered) {
                break;
            }
            numbered = format!("{name}{number}");
        }
        names.push(numbered);
    }
    names
}

/// An expression in parentheses, unless it is a call.
fn canonical(expr: &Expr) -> String {
    match expr {
        Expr::Function(_) | Expr::Nested(_) => expr.to_string(),
        other => format!("({other})"),
    }
}
