//! Plans the texts of a function: its body, and the defaults of its parameters.

use super::overload::Call;
use super::{BodyPlan, InlineMode, Inlining, arguments, result};
use crate::hir::{Hir, HirScalar};
use crate::params::ParamTypes;
use crate::query::order::input::as_source;
use crate::query::{Ctx, Env, PlannedQuery, QueryContext, needs, plan_query, retype, scalar_for};
use crate::scope::{Scope, ScopeColumn};
use crate::session::SessionView;
use crate::types::DeclaredType;
use crate::types::coerce::Typed;
use catalog::functions::{BodyForm, TypeRef, UserFunction};
use plan::scalar::EvalCtx;
use repr::{Feature, SqlError, SqlState, SqlType};
use std::rc::Rc;
use std::sync::Arc;
use syntax::ast::clauses::Clauses;
use syntax::ast::sql::Query;
use syntax::ast::{QueryStatement, Statement};

/// The query that a body is.
pub(crate) fn parse(sql: &str) -> Result<(Box<Query>, Clauses), SqlError> {
    let statements = syntax::parse::parse(sql)?;
    match statements.first().map(|first| &*first.statement) {
        Some(Statement::Query(QueryStatement { query, as_of: None })) if statements.len() == 1 => {
            Ok((query.clone(), statements[0].clauses.clone()))
        }
        Some(_) | None => Err(SqlError::needs_upgrade(
            "a function that is not one query without writes",
        )),
    }
}

/// Plans a body for no call in particular. The planner then knows what the text names.
pub(crate) fn validate(
    qcx: &mut QueryContext<'_>,
    function: &Arc<UserFunction>,
) -> Result<(), SqlError> {
    let element = SqlType::Text;
    let args = function.input_types().map(|declared| {
        let ty = result::concrete(qcx, declared, &element).ty;
        result::with_field_names(qcx, Typed::new(HirScalar::null(ty.clone()), ty), declared)
    });
    let call = Call {
        function: Arc::clone(function),
        args: args.collect(),
        element,
        draws_before: 0,
        at: 0,
        places: vec![],
        collation: Default::default(),
    };
    qcx.inlining.mode = InlineMode::Validation;
    qcx.reader = None;
    rows(qcx, &call, false).map(drop)
}

/// The rows of the body, with [placeholders](arguments) for the arguments.
pub(super) fn plan(
    qcx: &QueryContext<'_>,
    call: &Call,
    in_order: bool,
) -> Result<BodyPlan, SqlError> {
    let function = &call.function;
    let types = result::column_types(qcx, call);
    if qcx.inlining.mode == InlineMode::Validation
        && (function.returns != TypeRef::Record || !types.is_empty())
    {
        let columns = types
            .iter()
            .enumerate()
            .map(|(i, to)| Typed::new(HirScalar::column(i), to.ty.clone()));
        let value = result::value(qcx, call, columns.collect())?;
        // Not a literal, which a cast to a domain would check.
        let null = HirScalar::null(value.ty.clone());
        let expr = result::null_if(HirScalar::bool(true), null, &value.ty);
        return Ok(BodyPlan {
            hir: Hir::unit(),
            order: vec![],
            value: Typed { expr, ..value },
        });
    }
    inside(qcx, function, DefinitionPart::Body, |inner| {
        rows(inner, call, in_order)
    })
    .map_err(|e| e.at(call.at))
}

pub(super) fn default(
    qcx: &QueryContext<'_>,
    function: &UserFunction,
    sql: &str,
    to: &DeclaredType,
) -> Result<Typed, SqlError> {
    inside(qcx, function, DefinitionPart::Default, |inner| {
        plan_default(inner, sql, to)
    })
}

pub(crate) fn plan_default(
    qcx: &QueryContext<'_>,
    sql: &str,
    to: &DeclaredType,
) -> Result<Typed, SqlError> {
    let expr = syntax::parse::parse_expr(sql)?;
    let value = scalar_for(qcx, &expr, &Scope::default(), "DEFAULT expressions", &to.ty)?;
    result::cast(qcx, value, to)
}

/// A part of a function's definition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DefinitionPart {
    Body,
    /// The default of a parameter, which the caller evaluates.
    Default,
}

/// Runs `f` with a planner for a text of the function, and passes on what that has noted.
pub(crate) fn inside<T>(
    qcx: &QueryContext<'_>,
    function: &UserFunction,
    part: DefinitionPart,
    f: impl FnOnce(&mut QueryContext<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let Inlining { mode, stack, .. } = &qcx.inlining;
    let is_canonical = part == DefinitionPart::Default || function.body.form != BodyForm::String;
    if stack.contains(&function.id) {
        return Err(SqlError::new(
            SqlState::STATEMENT_TOO_COMPLEX,
            "stack depth limit exceeded",
        )
        .with_detail(format!("Function {} calls itself.", function.name))
        .with_hint("Functions are inlined. Write the recursion as WITH RECURSIVE."));
    }
    let (mut session, eval) = (*qcx.session, EvalCtx::default());
    let schema = session.catalog.schemas.get(&function.schema);
    let own_path = [schema.map_or("", |s| &s.name), "public"].map(str::to_owned);
    let is_definition = *mode == InlineMode::Definition;
    if is_definition {
        session = SessionView {
            search_path: &own_path,
            temporary: None,
            ..session.for_stored_text()
        };
    }
    if is_definition || is_canonical {
        session.eval = &eval;
    }
    if let Some(path) = &function.options.search_path {
        session.search_path = path;
    }
    let owner = session.catalog.role(function.owner);
    let definer = owner.filter(|_| function.options.is_definer && part == DefinitionPart::Body);
    if let Some(owner) = definer.filter(|_| !is_definition) {
        session.current_user = &owner.name;
    }
    let mut inner = QueryContext::new(&session, ParamTypes::forbidden());
    inner.stored = is_canonical;
    inner.reader =
        (qcx.reader.as_ref()).map(|reader| reader.in_function(definer.map(|owner| owner.id)));
    inner.inlining = Inlining {
        mode: *mode,
        is_maintained: qcx.inlining.is_maintained.clone(),
        has_dropped_order: Rc::clone(&qcx.inlining.has_dropped_order),
        routines: if stack.is_empty() {
            Rc::default()
        } else {
            Rc::clone(&qcx.inlining.routines)
        },
        stack: [&stack[..], &[function.id]].concat(),
        definers: qcx.inlining.definers + usize::from(definer.is_some()),
        ..Inlining::default()
    };
    // A definition has no role while its names are looked up, so they are checked afterwards.
    let has_unchecked_names = is_definition && !is_canonical;
    inner.mentions = (qcx.mentions.is_some() || has_unchecked_names).then(Default::default);
    inner.view_orders = qcx.view_orders.clone();
    inner.depth.set(qcx.depth.get());
    inner.any_time.set(qcx.any_time.get());
    inner.count_calls_from(qcx);
    let planned = f(&mut inner).map_err(|error| {
        let mut error = error.without_position();
        error
            .detail
            .get_or_insert_with(|| format!("In SQL function \"{}\".", function.name));
        error
    })?;
    qcx.count_calls_from(&inner);
    let (mut needed, mut named) = (inner.take_needs(), inner.take_mentions());
    if has_unchecked_names {
        named.look_up_own_names();
        let own = named
            .looked_up
            .iter()
            .filter(|(_, definer)| definer.is_none());
        own.for_each(|(id, _)| needed.look_up(*id));
    }
    if definer.is_some() {
        needed = needed.of_definer(session.catalog, function.id);
        named.set_definer(function.id);
    }
    needs::note_of_call(qcx, needed)?;
    if let Some(mentions) = &qcx.mentions {
        mentions.borrow_mut().add_inlined(named);
    }
    Ok(planned)
}

fn rows(qcx: &mut QueryContext<'_>, call: &Call, in_order: bool) -> Result<BodyPlan, SqlError> {
    qcx.inlining.frame = Some((Arc::clone(&call.function), arguments::placeholders(call)));
    let has_routines = qcx.session.catalog.level.has(Feature::Routines);
    let (query, clauses) =
        parse(&call.function.body.sql).map_err(|error| match error.sqlstate {
            SqlState::FEATURE_NOT_SUPPORTED if has_routines => SqlError::unsupported(
                &format!("a call of {} here", call.function.name),
                "A view, a policy or a subscription cannot call a function that writes.",
            ),
            _ => error,
        })?;
    qcx.clauses = clauses;
    let mut planned = over_row(
        qcx,
        &query,
        call.args.iter().map(|arg| arg.ty.clone()),
        in_order,
    )?;
    let (arity, types) = (planned.arity, result::column_types(qcx, call));
    for (at, column) in planned.scope.columns[..arity].iter_mut().enumerate() {
        if column.ty.ty == SqlType::Unknown {
            column.ty.ty = types.get(at).map_or(SqlType::Text, |to| to.ty.clone());
            planned.hir = retype(qcx, planned.hir, &[at], &column.ty.ty)?;
        }
    }
    let (hir, scope) = as_source(planned)?;
    let (hir, exprs) = match select_list(&hir) {
        Some(exprs) => (Hir::unit(), exprs),
        None => (hir, (0..arity).map(HirScalar::column).collect()),
    };
    let type_of = |column: usize| scope.columns[column].ty.ty.clone();
    let columns = exprs
        .into_iter()
        .enumerate()
        .map(|(at, expr)| Typed::new(expr, type_of(at)).named(scope.names_of(at)));
    let value = result::value(qcx, call, columns.collect())?;
    let order = scope
        .order
        .iter()
        .map(|key| (*key, type_of(key.column)))
        .collect();
    Ok(BodyPlan { hir, order, value })
}

/// Plans a query of a routine as a subquery of a row with these columns.
pub(crate) fn over_row(
    qcx: &QueryContext<'_>,
    query: &Query,
    columns: impl Iterator<Item = SqlType>,
    in_order: bool,
) -> Result<PlannedQuery, SqlError> {
    let row = Scope {
        columns: columns
            .map(|ty| ScopeColumn::nameless(ty.nullable(true)))
            .collect(),
        ..Scope::default()
    };
    plan_query(
        qcx,
        query,
        Env::inside(&Ctx::new(&row, Env::root(), "SELECT")),
        in_order,
    )
}

/// The expressions of a query that has no other clause.
pub(crate) fn select_list(hir: &Hir) -> Option<Vec<HirScalar>> {
    match hir {
        Hir::Map { input, scalars } if input.is_unit() => Some(scalars.clone()),
        Hir::Project { input, outputs } => {
            let exprs = select_list(input)?;
            Some(
                outputs
                    .iter()
                    .map(|column| exprs[*column].clone())
                    .collect(),
            )
        }
        _ => None,
    }
}
