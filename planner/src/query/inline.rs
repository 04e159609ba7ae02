//! Calls of users' functions. If the body is one query in SQL, it takes the place of each call, so
//! that later stages, and dataflows, never see one.
//!
//! ```text
//! f(x) = SELECT x + 1                      f(a)        a + 1
//! g(x) = SELECT v FROM t WHERE k = x       g(a)        (SELECT v FROM t WHERE k = a LIMIT 1)
//! h(x) = the same, RETURNS SETOF           FROM h(a)   LATERAL (SELECT v FROM t WHERE k = a)
//! ```
//!
//! [`overload`] chooses the function, [`body`] plans its query, [`result`] casts the columns to
//! what it returns, and [`arguments`] puts the arguments in. A body that is not one query, or that
//! would mean something else in the place of its call, runs as a [`routine`].

mod aggregate;
mod arguments;
pub(crate) mod body;
mod overload;
pub(crate) mod result;
pub(crate) mod routine;

pub(super) use arguments::{by_name as argument_named, by_number as argument_numbered};

use super::expr::subquery::array_of_rows;
use super::expr::{self, record};
use super::from::{Item, alias_scope, in_lateral, rows_from};
use super::function::table_function::table_call;
use super::order::input::{as_source, number_rows};
use super::select::project_set::no_table_function;
use super::{Ctx, Env, PlannedQuery, QueryContext, as_relation, concrete_outputs, desc_scope};
use crate::hir::{ColumnRef, Hir, HirScalar};
use crate::routine::{Signature, ValueType};
use crate::scope::{Scope, ScopeColumn, ascending};
use crate::types::coerce::Typed;
use catalog::functions::{TypeRef, UserFunction};
use overload::Call;
use plan::mir::ColumnOrder;
use repr::Feature;
use repr::{Datum, GlobalId, RelationDesc, SqlError, SqlState, SqlType};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use syntax::ast::sql::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, TableAlias, TableFactor,
};
use syntax::error::unsupported_feature;
use syntax::parse::fold;

/// The planner's state for inlining functions.
#[derive(Default)]
pub(crate) struct Inlining {
    pub mode: InlineMode,
    /// Calls in the clauses that see groups must differ from their bodies written out: see
    /// [`with_opaque_calls`].
    are_calls_opaque: Cell<bool>,
    /// The functions that are being expanded, the outermost first.
    stack: Vec<GlobalId>,
    /// How many of them are SECURITY DEFINER.
    pub definers: usize,
    /// The function whose body is planned, with what stands for each of its arguments.
    frame: Option<(Arc<UserFunction>, Vec<Typed>)>,
    /// The routine whose body is planned as an expression.
    pub pure_routine: Option<Signature>,
    /// Whether the plan is that of a dataflow, which cannot ask a session for the result of a call.
    pub is_maintained: Cell<bool>,
    /// The number of routines that were planned for the outermost call.
    pub routines: Rc<Cell<usize>>,
    /// Whether the rows of a routine that may have an order were planned without it.
    pub has_dropped_order: Rc<Cell<bool>>,
}

impl Inlining {
    pub(super) fn is_in_body(&self) -> bool {
        !self.stack.is_empty()
    }

    pub fn is_in_body_of(&self, function: &UserFunction) -> bool {
        self.stack.contains(&function.id)
    }
}

/// The purpose for which a text is planned.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum InlineMode {
    /// A stored definition, which must mean the same in every session.
    #[default]
    Definition,
    /// A statement that runs now. String bodies use the session's search path.
    Statement,
    /// The text is only checked. The functions that it calls need not work yet.
    Validation,
}

/// The rows of a body, and what the function returns for each.
struct BodyPlan {
    hir: Hir,
    order: Vec<(ColumnOrder, SqlType)>,
    value: Typed,
}

/// Plans a SELECT. With grouping sets it matters which expressions are equal: `half(k)` and `k / 2`
/// are two keys, and one is NULL in the sets of the other. An opaque call binds all its arguments
/// and the id of its function as operands, so only the same call equals it.
pub(super) fn with_opaque_calls<T>(
    qcx: &QueryContext<'_>,
    has_sets: bool,
    plan: impl Fn() -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let opaque = &qcx.inlining.are_calls_opaque;
    let outside = opaque.replace(has_sets && !qcx.session.catalog.functions.is_empty());
    let planned = match plan() {
        // Views and functions of release 0.3.0 may group by a call and select its body, or the
        // reverse.
        Err(error)
            if (qcx.stored || qcx.inlining.is_in_body())
                && [SqlState::GROUPING_ERROR, SqlState::INVALID_COLUMN_REFERENCE]
                    .contains(&error.sqlstate)
                && opaque.replace(false) =>
        {
            plan()
        }
        planned => planned,
    };
    opaque.set(outside);
    planned
}

/// The value of a call, if it is one of a user's function.
pub(super) fn expression(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    written: &Function,
) -> Result<Option<Typed>, SqlError> {
    let FunctionArguments::List(list) = &written.args else {
        return Ok(None);
    };
    if let Some(value) = aggregate::call(qcx, ctx, written, list)? {
        return Ok(Some(value));
    }
    let Some(call) = overload::resolve(qcx, ctx, &written.name, &list.args, false)? else {
        return Ok(None);
    };
    let (name, at) = (&call.function.name, call.at);
    if written.over.is_some()
        || written.filter.is_some()
        || !written.within_group.is_empty()
        || list.duplicate_treatment.is_some()
        || !list.clauses.is_empty()
    {
        let message = format!("{name} is not a window function nor an aggregate function");
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(at));
    }
    routine::check_is_function(qcx, &call)?;
    if !call.function.returns_set {
        let value = routine::unless_inlined(qcx, ctx, &call, None, || scalar(qcx, ctx, &call))?;
        let value = value.unwrap_or_else(|value| value);
        return Ok(Some(
            value
                .collated(call.result_collation(qcx.session.catalog))
                .at(at),
        ));
    }
    qcx.last_table_function.set(at);
    if !ctx.table_functions {
        return Err(no_table_function(ctx, at));
    }
    let array = routine::unless_inlined(qcx, ctx, &call, None, || {
        let rows = body::plan(qcx, &call, true)?;
        check_subquery(qcx, ctx, &call)?;
        collected(qcx, arguments::into_rows(rows, &call))
    })?;
    let array = array.unwrap_or_else(|array| array);
    let names = array.names.clone();
    let element = table_call(qcx, "unnest", vec![array], at)?.into_value();
    let value = record::numbered(&element.named(names), 0)?;
    Ok(Some(
        value
            .collated(call.result_collation(qcx.session.catalog))
            .at(at),
    ))
}

/// The value for the first row of the body; NULL if it has none.
fn scalar(qcx: &QueryContext<'_>, ctx: &Ctx<'_>, call: &Call) -> Result<Typed, SqlError> {
    let rows = body::plan(qcx, call, true)?;
    let typed = rows.value.clone();
    let is_opaque =
        qcx.inlining.are_calls_opaque.get() && (ctx.aggregates || ctx.clause == "GROUP BY");
    let expr = match arguments::into_expression(&rows, call, is_opaque) {
        Some(expr) => {
            if rows.value.expr.has_subquery() {
                check_subquery(qcx, ctx, call)?;
            }
            expr
        }
        None => {
            check_subquery(qcx, ctx, call)?;
            let BodyPlan { hir, order, value } = arguments::into_rows(rows, call);
            let mut query = selected(hir, order, vec![value]);
            if !query.hir.at_most_one_row() {
                query.limit = Some(HirScalar::literal(Datum::Int64(1), SqlType::Int64));
            }
            HirScalar::Subquery(Box::new(as_relation(query)?.0), typed.ty.clone())
        }
    };
    Ok(Typed {
        expr,
        position: 0,
        ..typed
    })
}

/// Refuses a call that becomes a subquery where that cannot be evaluated, or means something else.
fn check_subquery(qcx: &QueryContext<'_>, ctx: &Ctx<'_>, call: &Call) -> Result<(), SqlError> {
    let (name, clause) = (&call.function.name, ctx.clause);
    if clause.starts_with("DEFAULT") && !qcx.session.catalog.level.has(Feature::QueriesInDefaults) {
        return Err(SqlError::needs_upgrade(
            "a default whose function runs a query",
        ));
    }
    if ["check", "column", "index"]
        .iter()
        .any(|word| clause.starts_with(word))
    {
        return Err(
            unsupported_feature(format!("the query of function {name} in {clause}"))
                .with_hint("Here a function has to be one expression, without FROM and subqueries.")
                .at(call.at),
        );
    }
    // A subquery is evaluated once for all rows that give it the same values.
    let has_rows = clause.starts_with("DEFAULT")
        || ctx
            .places()
            .any(|place| !place.ctx.scope.columns.is_empty());
    if has_rows
        && qcx.random_calls.get() > call.draws_before
        && qcx.inlining.mode != InlineMode::Validation
    {
        return Err(unsupported_feature(format!(
            "a random value for each row in the query of function {name}"
        ))
        .with_hint("Draw the value in a subquery in FROM, and pass its column.")
        .at(call.at));
    }
    Ok(())
}

/// The rows of a query as records, in one column.
pub(crate) fn as_records(
    qcx: &QueryContext<'_>,
    planned: PlannedQuery,
) -> Result<(PlannedQuery, ValueType), SqlError> {
    let arity = planned.arity;
    let (hir, scope) = as_source(concrete_outputs(qcx, planned)?)?;
    let type_of = |at: usize| scope.columns[at].ty.ty.clone();
    let values = (0..arity).map(|at| scope.value_of(at, HirScalar::column(at)));
    let values = Vec::from_iter(values);
    let names = scope.columns.iter().map(|column| column.name.clone());
    let ty = ValueType::record(
        names.zip(
            values
                .iter()
                .map(|value| ValueType::of_value(qcx.collations(), value)),
        ),
    );
    let order = scope
        .order
        .iter()
        .map(|key| (*key, type_of(key.column)))
        .collect();
    Ok((
        selected(hir, order, vec![ty.value(expr::record(values)?.expr)]),
        ty,
    ))
}

/// The query of these values over sorted rows.
fn selected(hir: Hir, order: Vec<(ColumnOrder, SqlType)>, values: Vec<Typed>) -> PlannedQuery {
    let (width, arity) = (hir.arity(), values.len());
    let types = values
        .iter()
        .map(|value| &value.ty)
        .chain(order.iter().map(|(_, ty)| ty));
    let scope = Scope {
        columns: types
            .map(|ty| ScopeColumn::nameless(ty.clone().nullable(true)))
            .collect(),
        field_names: values
            .iter()
            .map(|value| value.names.clone())
            .enumerate()
            .collect(),
        ..Scope::default()
    };
    let outputs = (width..width + arity).chain(order.iter().map(|(key, _)| key.column));
    let hir = hir
        .map(values.into_iter().map(|value| value.expr).collect())
        .project(outputs.collect());
    let keys = order
        .into_iter()
        .zip(arity..)
        .map(|((key, _), column)| ColumnOrder { column, ..key });
    PlannedQuery::sorted(hir, scope, arity, keys.collect())
}

/// The values as an array, in their order. Each is in a record, because it may be an array itself.
fn collected(qcx: &QueryContext<'_>, rows: BodyPlan) -> Result<Typed, SqlError> {
    let element = expr::record(vec![rows.value])?;
    array_of_rows(qcx, selected(rows.hir, rows.order, vec![element]))
}

/// The FROM item, if it is a call of a user's function.
pub(super) fn from_item(
    qcx: &QueryContext<'_>,
    factor: &TableFactor,
    left: Option<&Scope>,
    env: Env<'_>,
) -> Result<Option<Item>, SqlError> {
    let (name, args, alias, with_ordinality) = match factor {
        TableFactor::Table {
            name,
            args: Some(args),
            alias,
            with_ordinality,
            ..
        } => (name, &args.args, alias, *with_ordinality),
        TableFactor::Function {
            name,
            args,
            alias,
            with_ordinality,
            ..
        } => (name, args, alias, *with_ordinality),
        _ => return Ok(None),
    };
    if qcx.clauses.is_rows_from(name) {
        return refuse_rows_from(qcx, args).map(|()| None);
    }
    in_lateral(left, env, |env, lateral| {
        let scope = Scope::default();
        let ctx = Ctx::new(&scope, env, "FROM");
        let Some(call) = overload::resolve(qcx, &ctx, name, args, alias.is_none())? else {
            return Ok(None);
        };
        routine::check_is_function(qcx, &call)?;
        let defined =
            (alias.as_ref()).map_or(Ok(None), |alias| rows_from::definitions(qcx, alias))?;
        let (columns, in_order) = (defined.as_deref(), with_ordinality || qcx.keeps_order.get());
        let rows = if !call.function.returns_set {
            let value =
                routine::unless_inlined(qcx, &ctx, &call, columns, || scalar(qcx, &ctx, &call))?;
            let value = value.unwrap_or_else(|value| value);
            BodyPlan {
                hir: Hir::unit().map(vec![value.expr]),
                order: vec![],
                value: Typed {
                    expr: HirScalar::column(0),
                    ..value
                },
            }
        } else if !in_order && let Some(rows) = routine::maintained_rows(qcx, &call, columns)? {
            beside_caller(rows)
        } else {
            let inlined = || inlined_rows(qcx, &ctx, &call, in_order, with_ordinality);
            match routine::unless_inlined(qcx, &ctx, &call, columns, inlined)? {
                Ok(rows) => rows,
                Err(array) => elements(qcx, array, in_order)?,
            }
        };
        let (hir, scope) = with_columns(qcx, &call, rows, alias.as_ref(), with_ordinality)?;
        Ok(Some(Item {
            hir,
            scope,
            lateral,
        }))
    })
}

/// The rows of a set-returning function, as a FROM item.
fn inlined_rows(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    call: &Call,
    in_order: bool,
    with_ordinality: bool,
) -> Result<BodyPlan, SqlError> {
    let rows = body::plan(qcx, call, in_order)?;
    check_subquery(qcx, ctx, call)?;
    let rows = arguments::into_rows(rows, call);
    if with_ordinality {
        return elements(qcx, collected(qcx, rows)?, true);
    }
    Ok(beside_caller(rows))
}

/// A FROM item replaces the scope of its call, which has no columns, so outer columns are one level nearer.
fn beside_caller(mut rows: BodyPlan) -> BodyPlan {
    rows.hir.map_outer_columns(&mut |c| ColumnRef {
        level: c.level - 1,
        ..c
    });
    rows
}

fn refuse_rows_from(qcx: &QueryContext<'_>, args: &[FunctionArg]) -> Result<(), SqlError> {
    for arg in args {
        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Function(call))) = arg
            && overload::candidates(qcx, &call.name)?.is_some()
        {
            return Err(
                unsupported_feature(format!("function {} in ROWS FROM", call.name)).with_hint(
                    "Call it WITH ORDINALITY in a FROM item of its own, and join by the number.",
                ),
            );
        }
    }
    Ok(())
}

/// The rows of an array that [`collected`] or a routine has made. `in_order`: sorted by their number.
fn elements(qcx: &QueryContext<'_>, array: Typed, in_order: bool) -> Result<BodyPlan, SqlError> {
    let ty = array.ty.element();
    let ty = ty.ok_or_else(|| SqlError::internal("a set is no array"))?;
    let element = Typed::new(HirScalar::column(0), ty).named(array.names.clone());
    let unnest = table_call(qcx, "unnest", vec![array], 0)?;
    let mut hir = Hir::FlatMap {
        input: Box::new(Hir::unit()),
        func: unnest.func,
        args: unnest.args,
        types: vec![element.ty.clone().nullable(true)],
    };
    let is_numbered = in_order && number_rows(qcx.session, &mut hir);
    Ok(BodyPlan {
        hir,
        order: Vec::from_iter(is_numbered.then(|| (ascending(1), SqlType::Int64))),
        value: record::numbered(&element, 0)?,
    })
}

/// The relation that FROM sees: a column for the value, or one for each of its fields.
fn with_columns(
    qcx: &QueryContext<'_>,
    call: &Call,
    rows: BodyPlan,
    alias: Option<&TableAlias>,
    with_ordinality: bool,
) -> Result<(Hir, Scope), SqlError> {
    let BodyPlan { hir, order, value } = rows;
    let function = &call.function;
    let relation = alias.map_or_else(|| function.name.clone(), |alias| fold(&alias.name));
    let defined = alias.map_or(Ok(None), |alias| rows_from::definitions(qcx, alias))?;
    let is_anonymous = function.returns == TypeRef::Record && function.outputs().next().is_none();
    if is_anonymous != defined.is_some() {
        let need = if is_anonymous {
            "required"
        } else {
            "only allowed"
        };
        let message =
            format!("a column definition list is {need} for functions returning \"record\"");
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(call.at));
    }
    let is_value = value.ty.fields().is_none();
    let (mut names, mut values): (Vec<String>, _) = if let Some(defined) = defined {
        let (names, types): (_, Vec<_>) = defined
            .into_iter()
            .map(|(name, ty)| (name, ty.into()))
            .unzip();
        (
            names,
            result::cast_all(qcx, result::fields(&value)?, &types)?,
        )
    } else if is_value {
        let output = function.outputs().find(|p| !p.name.is_empty());
        (
            vec![output.map_or(&relation, |p| &p.name).clone()],
            vec![value.collated(call.result_collation(qcx.session.catalog))],
        )
    } else {
        (
            value
                .names
                .fields()
                .iter()
                .map(|f| f.name.clone())
                .collect(),
            result::fields(&value)?,
        )
    };
    if with_ordinality {
        let one = HirScalar::literal(Datum::Int64(1), SqlType::Int64);
        let number = order
            .first()
            .map_or(one, |(key, _)| HirScalar::column(key.column));
        names.push("ordinality".to_owned());
        values.push(Typed::new(number, SqlType::Int64));
    }
    let types = values.iter().map(|value| value.ty.clone().nullable(true));
    let named = desc_scope(
        &RelationDesc::from_columns(names.into_iter().zip(types)),
        None,
        &relation,
    );
    let collations = Vec::from_iter(values.iter().map(|value| value.collation.as_column()));
    let (hir, mut scope) = as_source(selected(hir, order, values))?;
    for ((column, named), collation) in scope.columns.iter_mut().zip(named.columns).zip(collations)
    {
        *column = ScopeColumn {
            collation,
            is_function_result: is_value && !with_ordinality,
            ..named
        };
    }
    match alias {
        Some(alias) => Ok((hir, alias_scope(scope, &rows_from::without_types(alias))?)),
        None => Ok((hir, scope)),
    }
}
