//! Definitions that the catalog keeps as SQL, planned again.

use super::time_columns::store_constants;
use crate::hir::{Hir, HirScalar};
use crate::lower::{lower, lower_scalar};
use crate::mir::level::scalar_at_level;
use crate::names::{Relation, item_desc};
use crate::query::from::any_time::read_at_any_time;
use crate::query::mentions::{Mentions, mention_scope};
use crate::query::row_security::Reader;
use crate::query::{
    self, QueryContext, desc_scope, ordered_relation, relation_hir, root_relation, scalar_for,
};
use crate::scope::Scope;
use crate::session::SessionView;
use crate::statement::ddl::sequence::column::next_number;
use crate::statement::ddl::sequence::text::sequence_of;
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use catalog::{Catalog, Item, ItemKind};
use plan::scalar::EvalCtx;
use plan::{Mir, ScalarExpr};
use repr::{ColumnOrigin, ColumnType, GlobalId, RelationDesc, SchemaId, SqlError, SqlType};
use repr::{Feature, RoleId};

/// The database of an item; none if there is no such item.
pub(super) fn database_of(catalog: &Catalog, id: GlobalId) -> &str {
    let schema = catalog
        .item(id)
        .and_then(|item| catalog.schemas.get(&item.schema));
    let database = schema.and_then(|s| catalog.databases.get(&s.database));
    database.map_or("", |d| d.name.as_str())
}

/// Runs `f` in a session that sees names only with their schema, and has the default settings.
pub(crate) fn stored_session<T>(
    catalog: &Catalog,
    database: &str,
    f: impl FnOnce(&SessionView<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let eval = EvalCtx::default();
    let session = SessionView::of_stored(catalog, database, &eval);
    f(&session).map_err(without_position)
}

/// The position would be in a text that the user does not see.
fn without_position(mut error: SqlError) -> SqlError {
    error.position = None;
    error
}

/// [`stored_session`] for the text of a view.
pub(crate) fn stored_view_session<T>(
    catalog: &Catalog,
    view: GlobalId,
    f: impl FnOnce(&SessionView<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    stored_session(catalog, database_of(catalog, view), f)
}

/// The query of a view or a materialized view. Relations in it are named with their schema. Its
/// columns are those that the view was stored with, and have the same types: an older release may
/// have found others, and whatever reads the view relies on them.
pub fn plan_stored_query(catalog: &Catalog, id: GlobalId, sql: &str) -> Result<Mir, SqlError> {
    let view = catalog.item(id).and_then(|item| item_desc(item));
    let database = database_of(catalog, id);
    plan_as(
        catalog,
        database,
        sql,
        &view.unwrap_or_default(),
        ViewReadOptions {
            is_materialized: is_materialized(catalog, id),
            ..ViewReadOptions::default()
        },
    )
}

fn is_materialized(catalog: &Catalog, id: GlobalId) -> bool {
    catalog.item(id).is_some_and(|item| item.plan().is_some())
}

/// As [`plan_stored_query`]. The columns of a plain view are followed by the sort keys that are not
/// among them. `any_time`: for a statement with AS OF, whose plan must rely on no constraint.
/// `current_user`: the policies of its inputs apply as they do in a statement of this role.
pub fn plan_ordered_query(
    catalog: &Catalog,
    id: GlobalId,
    sql: &str,
    any_time: bool,
    current_user: Option<RoleId>,
) -> Result<Mir, SqlError> {
    let item = catalog.item(id);
    let is_plain = item.is_some_and(|item| matches!(item.kind, ItemKind::View(_)));
    let view = item.and_then(|item| item_desc(item)).unwrap_or_default();
    let reading = ViewReadOptions {
        with_sort_keys: is_plain,
        is_materialized: !is_plain,
        any_time,
        reader: item
            .filter(|_| is_plain)
            .zip(current_user)
            .map(|(item, role)| Reader::new(role).in_view(catalog, item)),
    };
    let mir = plan_as(catalog, database_of(catalog, id), sql, &view, reading)?;
    Ok(if catalog.security_of(id).is_barrier {
        Mir::Barrier {
            input: Box::new(mir),
        }
    } else {
        mir
    })
}

/// How a view is read: see [`plan_ordered_query`].
#[derive(Default)]
struct ViewReadOptions {
    reader: Option<Reader>,
    with_sort_keys: bool,
    is_materialized: bool,
    any_time: bool,
}

/// The text of a stored query with its stars written out: release 0.1.0 stored them. It means the
/// same when what it reads gets more columns.
pub fn stable_query(catalog: &Catalog, id: GlobalId, sql: &str) -> Result<String, SqlError> {
    let (query, clauses) = syntax::parse::parse_query(sql)?;
    stored_session(catalog, database_of(catalog, id), |session| {
        let planner = QueryContext::of_stored_definition(session).with_clauses(clauses);
        root_relation(&planner, &query)?;
        crate::statement::ddl::view::independent_text(sql, 1, &planner)
    })
}

/// For each column of a stored query, the column of a relation that it shows unchanged.
pub fn origins_of_query(
    catalog: &Catalog,
    id: GlobalId,
    sql: &str,
) -> Result<Vec<Option<ColumnOrigin>>, SqlError> {
    let (query, clauses) = syntax::parse::parse_query(sql)?;
    stored_session(catalog, database_of(catalog, id), |session| {
        let planner = QueryContext::of_stored(session).with_clauses(clauses);
        let planned = query::root(&planner, &query)?;
        Ok(planned.scope.columns[..planned.arity]
            .iter()
            .map(|column| column.origin)
            .collect())
    })
}

/// The objects that a stored query names.
pub fn mentions_of_query(catalog: &Catalog, id: GlobalId, sql: &str) -> Result<Mentions, SqlError> {
    let (query, clauses) = syntax::parse::parse_query(sql)?;
    stored_session(catalog, database_of(catalog, id), |session| {
        let planner = QueryContext::of_stored(session)
            .with_clauses(clauses)
            .with_mentions();
        planner
            .inlining
            .is_maintained
            .set(is_materialized(catalog, id));
        root_relation(&planner, &query)?;
        Ok(planner.take_mentions())
    })
}

/// The objects named by an expression over a relation's columns.
pub fn mentions_of_expr(catalog: &Catalog, on: GlobalId, sql: &str) -> Result<Mentions, SqlError> {
    let expr = syntax::parse::parse_expr(sql)?;
    let Some(item) = catalog.item(on) else {
        return Err(SqlError::relation_not_found(&on.to_string()));
    };
    let (_, scope) = relation_hir(&Relation::Item(item), "")?;
    stored_session(catalog, database_of(catalog, on), |session| {
        let planner = QueryContext::of_stored(session).with_mentions();
        mention_scope(&planner, &scope, 0..0, false);
        query::scalar(&planner, &expr, &scope, "index expressions")?;
        Ok(planner.take_mentions())
    })
}

/// As [`plan_stored_query`], for a materialized view that is about to be stored.
pub(crate) fn plan_query(catalog: &Catalog, database: &str, sql: &str) -> Result<Mir, SqlError> {
    plan_as(
        catalog,
        database,
        sql,
        &RelationDesc::default(),
        ViewReadOptions {
            is_materialized: true,
            ..ViewReadOptions::default()
        },
    )
}

fn plan_as(
    catalog: &Catalog,
    database: &str,
    sql: &str,
    stored: &RelationDesc,
    reading: ViewReadOptions,
) -> Result<Mir, SqlError> {
    lower(resolve_as(catalog, database, sql, stored, reading)?).map_err(without_position)
}

/// The query of a view, with its outer joins and subqueries as they were written.
pub(super) fn resolve_view(catalog: &Catalog, view: &Item, sql: &str) -> Result<Hir, SqlError> {
    let (database, stored) = (
        database_of(catalog, view.id),
        item_desc(view).unwrap_or_default(),
    );
    resolve_as(catalog, database, sql, &stored, ViewReadOptions::default())
}

fn resolve_as(
    catalog: &Catalog,
    database: &str,
    sql: &str,
    stored: &RelationDesc,
    reading: ViewReadOptions,
) -> Result<Hir, SqlError> {
    let (mut query, clauses) = syntax::parse::parse_query(sql)?;
    if reading.is_materialized && catalog.level.has(Feature::NowInViews) {
        store_constants(&mut query)?;
    }
    stored_session(catalog, database, |session| {
        let planner = QueryContext::of_stored(session)
            .with_clauses(clauses)
            .with_reader(reading.reader);
        planner.inlining.is_maintained.set(reading.is_materialized);
        if reading.any_time {
            read_at_any_time(&planner);
        }
        let (mut hir, scope) = ordered_relation(&planner, &query)?;
        let desc = scope.named_columns();
        let width = scope.columns.len();
        let columns = match stored.arity() > 0 && desc.arity() > stored.arity() {
            true => stored_columns(&desc, stored),
            false if reading.with_sort_keys => (0..width).collect(),
            false => (0..desc.arity()).collect(),
        };
        let types = columns.iter().map(|c| scope.columns[*c].ty.clone());
        let types: Vec<ColumnType> = types.collect();
        if !columns.iter().copied().eq(0..width) {
            hir = hir.project(columns);
        }
        cast_columns(&planner, hir, &types, &stored.types)
    })
}

/// The view's own columns where a star has come to stand for more: release 0.1.0 let views grow
/// below one.
fn stored_columns(desc: &RelationDesc, stored: &RelationDesc) -> Vec<usize> {
    let place = |name: &String| desc.names.iter().position(|n| n == name);
    let by_name: Option<Vec<usize>> = stored.names.iter().map(place).collect();
    by_name.unwrap_or_else(|| (0..stored.arity()).collect())
}

/// Casts the columns of a relation that have another type than wanted. Modifiers do not count.
fn cast_columns(
    planner: &QueryContext<'_>,
    hir: Hir,
    types: &[ColumnType],
    wanted: &[ColumnType],
) -> Result<Hir, SqlError> {
    let mut outputs: Vec<usize> = (0..types.len()).collect();
    let mut casts = vec![];
    for (i, (own, wanted)) in types.iter().zip(wanted).enumerate() {
        let is_row = matches!(wanted.ty, SqlType::Record(_));
        if is_row || own.ty.same_base(&wanted.ty) {
            continue;
        }
        let column = Typed::new(HirScalar::column(i), own.ty.clone());
        let coercer = planner.coercer();
        let cast = coercer.coerce(column, &wanted.ty, CastContext::Assignment)?;
        outputs[i] = types.len() + casts.len();
        casts.push(cast);
    }
    Ok(if casts.is_empty() {
        hir
    } else {
        hir.map(casts).project(outputs)
    })
}

/// Runs `f` with a planner for the stored expressions of an object in a schema.
pub(crate) fn schema_planner<T>(
    catalog: &Catalog,
    schema: SchemaId,
    f: impl FnOnce(&QueryContext<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let schema = catalog.schemas.get(&schema);
    let database = schema.and_then(|schema| catalog.databases.get(&schema.database));
    let database = database.map_or("", |database| database.name.as_str());
    stored_session(catalog, database, |session| {
        f(&QueryContext::of_stored(session))
    })
}

/// The objects named by the default of a column of type `ty`.
pub(crate) fn mentions_of_default(
    catalog: &Catalog,
    table: GlobalId,
    sql: &str,
    ty: &SqlType,
) -> Result<Mentions, SqlError> {
    let expr = syntax::parse::parse_expr(sql)?;
    stored_session(catalog, database_of(catalog, table), |session| {
        let planner = QueryContext::of_stored(session).with_mentions();
        let typed = scalar_for(
            &planner,
            &expr,
            &Scope::default(),
            "DEFAULT expressions",
            ty,
        )?;
        check_default_query(&planner, &typed.expr, (0, 0))?;
        let coercer = planner.coercer();
        coercer.coerce(typed, ty, CastContext::Assignment)?;
        Ok(planner.take_mentions())
    })
}

/// The objects named by an expression of type `ty` that belongs to an object in `schema`.
pub(crate) fn mentions_in_schema(
    catalog: &Catalog,
    schema: SchemaId,
    sql: &str,
    scope: &Scope,
    ty: &SqlType,
) -> Result<Mentions, SqlError> {
    let expr = syntax::parse::parse_expr(sql)?;
    schema_planner(catalog, schema, |planner| {
        let planner = QueryContext::of_stored(planner.session).with_mentions();
        let typed = scalar_for(&planner, &expr, scope, "stored expressions", ty)?;
        planner
            .coercer()
            .coerce(typed, ty, CastContext::Assignment)?;
        Ok(planner.take_mentions())
    })
}

/// Runs `f` with a planner for the stored expressions of a table.
pub(crate) fn stored_planner<T>(
    catalog: &Catalog,
    table: GlobalId,
    f: impl FnOnce(&QueryContext<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    stored_session(catalog, database_of(catalog, table), |session| {
        f(&QueryContext::of_stored(session))
    })
}

/// An expression over the columns of a relation: an index key.
pub fn plan_stored_expr(
    catalog: &Catalog,
    on: GlobalId,
    sql: &str,
) -> Result<ScalarExpr, SqlError> {
    stored_planner(catalog, on, |planner| plan_over(planner, on, sql))
}

/// As [`plan_stored_expr`], for the sort key of the expression in its collation. `None` if it is ordered by bytes.
///
/// # Errors
/// If the text cannot be planned, or has two collations.
pub fn plan_collation_key(
    catalog: &Catalog,
    on: GlobalId,
    sql: &str,
) -> Result<Option<ScalarExpr>, SqlError> {
    stored_planner(catalog, on, |planner| {
        let (value, types) = typed_over(planner, on, sql)?;
        let order = planner.collations().order_of(&value)?;
        order
            .map(|order| lower_scalar(order.key(value).expr, &types))
            .transpose()
    })
}

/// The collations of the columns of a view's query, as rules of the view.
///
/// # Errors
/// If the query cannot be planned, or a column has two collations.
pub fn view_collations(
    catalog: &Catalog,
    view: &catalog::Item,
) -> Result<Vec<catalog::rules::Rule>, SqlError> {
    let (query, clauses) = syntax::parse::parse_query(view.query_sql().unwrap_or_default())?;
    stored_session(catalog, database_of(catalog, view.id), |session| {
        let planner = QueryContext::of_stored(session).with_clauses(clauses);
        let (_, mut scope) = ordered_relation(&planner, &query)?;
        let (desc, stored) = (scope.named_columns(), item_desc(view).unwrap_or_default());
        if desc.arity() > stored.arity() {
            scope = scope.project(&stored_columns(&desc, &stored));
        }
        scope.columns.truncate(stored.arity());
        super::declared::collation_rules(planner.collations(), &scope)
    })
}

fn plan_over(planner: &QueryContext<'_>, on: GlobalId, sql: &str) -> Result<ScalarExpr, SqlError> {
    let (value, types) = typed_over(planner, on, sql)?;
    lower_scalar(value.expr, &types)
}

/// An expression over the columns of a relation, and their types.
fn typed_over(
    planner: &QueryContext<'_>,
    on: GlobalId,
    sql: &str,
) -> Result<(crate::types::coerce::Typed, Vec<ColumnType>), SqlError> {
    let expr = syntax::parse::parse_expr(sql)?;
    let Some(item) = planner.session.catalog.item(on) else {
        return Err(SqlError::relation_not_found(&on.to_string()));
    };
    let desc = item_desc(item).unwrap_or_default();
    let scope = desc_scope(&desc, None, Relation::Item(item).name()).collated_like(on);
    let typed = query::scalar(planner, &expr, &scope, "index expressions")?;
    Ok((planner.coercer().concrete(typed)?, desc.types))
}

/// The text of an expression that a definition keeps, as it means the same to every session. `plan`
/// plans it as it is used, over columns of these `types`. Every node must be able to evaluate it.
pub(crate) fn independent_expr<'a>(
    session: &'a SessionView<'a>,
    sql: String,
    types: &[ColumnType],
    plan: impl FnOnce(&QueryContext<'a>, &syntax::ast::sql::Expr) -> Result<HirScalar, SqlError>,
) -> Result<String, SqlError> {
    let planner = QueryContext::of_definition(session);
    // Places are those in this text, not in the statement.
    let value = plan(&planner, &syntax::parse::parse_expr(&sql)?)?;
    if !session.catalog.level.has_all_expressions() {
        scalar_at_level(&mut lower_scalar(value, types)?, session.catalog.level)?;
    }
    crate::statement::ddl::view::independent_text(&sql, 1, &planner)
}

/// A default that runs a query is computed once for all rows of a statement, so it cannot give each
/// row a value of its own. `before` are the planner's volatile calls before the default.
pub(crate) fn check_default_query(
    planner: &QueryContext<'_>,
    default: &HirScalar,
    before: (u32, usize),
) -> Result<(), SqlError> {
    if default.has_subquery() && planner.volatile_calls() != before {
        return Err(SqlError::unsupported(
            "a default with both a query and a random value or a sequence",
            "Compute the value in the INSERT.",
        ));
    }
    Ok(())
}

/// The default of a column, as a value of the column's type, in a statement that `statement` plans.
pub(crate) fn plan_default(
    statement: &QueryContext<'_>,
    session: &SessionView<'_>,
    sql: &str,
    ty: &repr::SqlType,
) -> Result<crate::hir::HirScalar, SqlError> {
    if let Some(sequence) = sequence_of(sql) {
        return next_number(statement, sequence, ty);
    }
    let expr = syntax::parse::parse_expr(sql)?;
    // Constants are what they were when the default was made; functions go by the session that runs
    // the plan.
    let eval = EvalCtx::default();
    let session = SessionView {
        eval: &eval,
        ..*session
    };
    let planner = QueryContext::of_stored(&session);
    planner.count_calls_from(statement);
    let typed = scalar_for(
        &planner,
        &expr,
        &Scope::default(),
        "DEFAULT expressions",
        ty,
    )?;
    check_default_query(&planner, &typed.expr, statement.volatile_calls())?;
    statement.count_calls_from(&planner);
    statement.add_needs(&planner.take_needs());
    planner
        .coercer()
        .coerce(typed, ty, crate::types::CastContext::Assignment)
        .map_err(|mut e| {
            e.position = None;
            e
        })
}
