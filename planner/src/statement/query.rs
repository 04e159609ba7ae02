//! Statements around queries: SELECT itself, SUBSCRIBE, EXPLAIN, cursors, prepared statements.

use super::StatementContext;
use super::row_steps::lower_in_steps;
use super::stages::has_session_calls;
use super::volatile_calls::lower_parts;
use crate::hir::{Hir, HirScalar};
use crate::lower::{lower, lower_scalar};
use crate::names::Relation;
use crate::params::ParamTypes;
use crate::plans::{
    AsOfPlan, ControlPlan, DdlPlan, DeclarePlan, DeclareSource, Effect, Envelope, ExplainPlan,
    FetchPlan, Plan, PreparePlan, QueryPlan, SelectPlan, SubscribePlan,
};
use crate::query::from::any_time::read_at_any_time;
use crate::query::function::sequence_fn::{reset_sequence_use, sequence_use};
use crate::query::inline::routine::procedure_call;
use crate::query::needs::note_read;
use crate::query::row_security::visible_rows;
use crate::query::select::locking::{allow_locks, take_locked_rows};
use crate::query::with::lower_with_ctes;
use crate::query::{self, QueryContext, QueryParts, relation_hir, root_in_order};
use crate::scope::Scope;
use crate::session::SessionView;
use crate::statement;
use crate::statement::rights::Columns;
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use catalog::ItemKind;
use plan::mir::ColumnOrder;
use plan::{Mir, ScalarExpr};
use repr::{SqlError, SqlState, SqlType};
use syntax::ast::OptionValue;
use syntax::ast::sql::{Expr, Function, Ident, Query};
use syntax::ast::{
    AsOf, CursorSource, Declare, Explain, ExplainStage, ExplainTarget, Fetch, ObjectKind, Prepare,
    QueryStatement, Subscribe, SubscribeRelation,
};
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::fold;

pub(super) fn select(
    scx: &StatementContext<'_>,
    statement: &QueryStatement,
    params: &mut ParamTypes,
) -> Result<SelectPlan, SqlError> {
    select_with(scx, statement, params, false)
}

/// A query that the session runs itself, so that it may lock rows.
pub(super) fn locking_select(
    scx: &StatementContext<'_>,
    statement: &QueryStatement,
    params: &mut ParamTypes,
) -> Result<SelectPlan, SqlError> {
    select_with(scx, statement, params, true)
}

fn select_with(
    scx: &StatementContext<'_>,
    statement: &QueryStatement,
    params: &mut ParamTypes,
    may_lock: bool,
) -> Result<SelectPlan, SqlError> {
    scx.with_queries(params, |planner| {
        if may_lock {
            allow_locks(planner);
        }
        if statement.as_of.is_some() {
            read_at_any_time(planner);
        }
        let mut parts = query::root(planner, &statement.query)?.into_parts(planner.collations())?;
        let locked = take_locked_rows(planner);
        let (mir, sequences) = match lower_parts(planner, &mut parts) {
            Ok((mir, calls)) if !sequence_use(planner).by_row || !has_session_calls(&mir) => {
                (mir, calls)
            }
            _ if sequence_use(planner).routines > 0 => {
                lower_with_routines(planner, &statement.query, &mut parts, locked.is_some())?
            }
            Err(_) if sequence_use(planner).by_row && locked.is_none() => {
                planner.take_effects();
                parts =
                    root_in_order(planner, &statement.query)?.into_parts(planner.collations())?;
                let (mir, steps) = lower_in_steps(planner, &mut parts)?;
                (mir, Some(Effect::Steps(steps)))
            }
            lowered => lowered?,
        };
        let as_of = as_of(planner, statement.as_of.as_ref())?;
        let locked = locked.map(|locked| locked.found_in(&mir));
        if let Some(locked) = &locked {
            if sequences.is_some() || as_of.is_some() || has_session_calls(&mir) {
                let what = match as_of {
                    Some(_) => "AS OF",
                    None => "nextval(), pg_notify(), pg_advisory_lock() or a volatile function",
                };
                let what = format!("{} with {what}", locked.clause);
                return Err(unsupported_feature(what));
            }
            parts.finishing.project = (0..locked.arity + locked.keys).collect();
        }
        Ok(SelectPlan {
            mir,
            finishing: parts.finishing,
            limit: parts.limit,
            offset: parts.offset,
            desc: parts.desc,
            as_of,
            effects: planner
                .take_effects()
                .into_iter()
                .chain(sequences)
                .chain(locked.map(Effect::Lock))
                .collect(),
        })
    })
}

/// Lowers a query that calls routines in other places than its select list, or sorts by them. Steps
/// come first, because they stop at LIMIT. Each try plans the query again.
fn lower_with_routines(
    planner: &QueryContext<'_>,
    query: &Query,
    parts: &mut QueryParts,
    is_locking: bool,
) -> Result<(Mir, Option<Effect>), SqlError> {
    let again = |in_order: bool| {
        planner.take_effects();
        reset_sequence_use(planner);
        let plan = if in_order { root_in_order } else { query::root };
        plan(planner, query)?.into_parts(planner.collations())
    };
    *parts = again(true)?;
    if !is_locking && let Ok((mir, steps)) = lower_in_steps(planner, parts) {
        return Ok((mir, Some(Effect::Steps(steps))));
    }
    *parts = again(false)?;
    if let Ok(lowered) = lower_parts(planner, parts) {
        return Ok(lowered);
    }
    *parts = again(false)?;
    let hir = std::mem::replace(&mut parts.hir, Hir::unit());
    Ok((lower_with_ctes(planner, hir)?, None))
}

/// CALL is a query for the signature and the arguments. The session then runs the procedure.
pub(super) fn call(
    scx: &StatementContext<'_>,
    call: &Function,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    scx.with_queries(params, |planner| {
        let (row, signature) = procedure_call(planner, call)?;
        let mir = lower_with_ctes(planner, row)?;
        let outputs = (!signature.outputs.is_empty()).then(|| signature.result.columns());
        Ok(Plan::Query(QueryPlan::Select(SelectPlan {
            finishing: plan::Finishing::trivial(mir.arity()),
            desc: repr::RelationDesc::from_columns(mir.types().into_iter().map(|ty| ("", ty))),
            mir,
            limit: None,
            offset: None,
            as_of: None,
            effects: vec![Effect::Call {
                outputs,
                places: signature.outputs,
            }],
        })))
    })
}

fn as_of(planner: &QueryContext<'_>, as_of: Option<&AsOf>) -> Result<Option<AsOfPlan>, SqlError> {
    let Some(as_of) = as_of else { return Ok(None) };
    Ok(Some(AsOfPlan {
        at_least: as_of.at_least,
        time: time(planner, &as_of.expr, "AS OF")?,
    }))
}

/// An expression without columns as an mz_timestamp.
fn time(
    planner: &QueryContext<'_>,
    expr: &Expr,
    clause: &'static str,
) -> Result<ScalarExpr, SqlError> {
    let typed = query::scalar(planner, expr, &Scope::default(), clause)?;
    let time = planner
        .coercer()
        .coerce(typed, &SqlType::MzTimestamp, CastContext::Explicit)?;
    lower_scalar(time, &[])
}

pub(super) fn plan_subscribe(
    scx: &StatementContext<'_>,
    subscribe: &Subscribe,
    params: &mut ParamTypes,
) -> Result<SubscribePlan, SqlError> {
    let (mut snapshot, mut progress) = (true, false);
    let (mut is_resumable, mut resume) = (false, None);
    for option in &subscribe.options {
        if option.name == "resume" {
            let token = match &option.value {
                Some(OptionValue::String(text)) => text,
                _ => "",
            };
            resume = Some(token.parse()?);
            continue;
        }
        let value = option.as_bool().ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("the option {} needs a boolean value", option.name),
            )
        })?;
        match option.name.as_str() {
            "snapshot" => snapshot = value,
            "progress" => progress = value,
            "resumable" => is_resumable = value,
            other => {
                return Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    format!("unrecognized SUBSCRIBE option \"{other}\""),
                ));
            }
        }
    }
    is_resumable |= resume.is_some();
    let mut plan = scx.with_queries(params, |planner| {
        if subscribe.as_of.is_some() || resume.is_some() {
            read_at_any_time(planner);
        }
        let Subscribed {
            mir,
            desc,
            order_by,
            with_sort_keys,
            scope,
        } = subscribed(scx.session, planner, &subscribe.relation)?;
        let as_of = as_of(planner, subscribe.as_of.as_ref())?;
        let up_to = subscribe
            .up_to
            .as_ref()
            .map(|e| time(planner, e, "UP TO"))
            .transpose()?;
        let sort_key = |column| {
            let value = scope.value_of(column, crate::hir::HirScalar::column(column));
            let order = planner.collations().order_of(&value)?;
            order
                .map(|order| crate::lower::lower_scalar(order.key(value).expr, &desc.types))
                .transpose()
        };
        let envelope = subscribe
            .envelope
            .as_ref()
            .map(|clause| Envelope::plan(clause, &desc, sort_key));
        Ok(SubscribePlan {
            envelope: envelope.transpose()?,
            mir,
            desc,
            order_by,
            with_sort_keys,
            snapshot: snapshot && resume.is_none(),
            progress: progress || is_resumable,
            is_resumable,
            resume,
            as_of,
            up_to,
            unconstrained: None,
        })
    })?;
    let inputs = scx.session.catalog.with_inputs(plan.mir.depends_on());
    if is_resumable || inputs.iter().any(|item| item.plan().is_some()) {
        let again = scx.with_queries(params, |planner| {
            read_at_any_time(planner);
            subscribed(scx.session, planner, &subscribe.relation)
        });
        plan.unconstrained = again.ok().map(|again| again.mir);
    }
    Ok(plan)
}

/// See the fields of [`SubscribePlan`].
struct Subscribed {
    scope: crate::scope::Scope,
    mir: plan::Mir,
    desc: repr::RelationDesc,
    order_by: Vec<ColumnOrder>,
    with_sort_keys: Option<(plan::Mir, Vec<ColumnOrder>)>,
}

fn subscribed(
    session: &SessionView<'_>,
    planner: &QueryContext<'_>,
    relation: &SubscribeRelation,
) -> Result<Subscribed, SqlError> {
    planner.inlining.is_maintained.set(true);
    let mut with_sort_keys = None;
    let (hir, desc, order_by, scope) = match relation {
        SubscribeRelation::Name(name) => {
            let name = Name::new(name)?;
            let relation = session.resolve(&name)?;
            let desc = relation.desc().map_err(|e| e.at(name.position))?;
            note_read(planner, relation.id(), &Columns::All);
            let (rows, scope) = visible_rows(planner, &relation, relation_hir(&relation, "")?)?;
            (rows, desc, vec![], scope)
        }
        SubscribeRelation::Query(query) => {
            let (hir, mut scope) = query::ordered_relation(planner, query)?;
            let order = std::mem::take(&mut scope.order);
            if order
                .iter()
                .any(|key| key.column >= scope.named_columns().arity())
            {
                with_sort_keys = Some((lower(hir.clone())?, order.clone()));
            } else if order.is_empty()
                && planner.inlining.has_dropped_order.get()
                && let Ok((hir, scope)) = query::relation_in_order(planner, query)
                && !scope.order.is_empty()
            {
                with_sort_keys = Some((lower(hir)?, scope.order));
            }
            let order = order.into_iter();
            let (hir, desc) = query::without_sort_keys((hir, scope.clone()));
            let order_by = order.take_while(|key| key.column < desc.arity()).collect();
            (hir, desc, order_by, scope)
        }
    };
    Ok(Subscribed {
        mir: lower(hir)?,
        desc,
        order_by,
        with_sort_keys,
        scope,
    })
}

pub(super) fn explain(
    scx: &StatementContext<'_>,
    explain: &Explain,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    let mut raw = None;
    let target = match &explain.target {
        ExplainTarget::Statement(statement) => {
            if let (ExplainStage::Raw, syntax::ast::Statement::Query(query)) =
                (explain.stage, statement.as_ref())
            {
                let hir = scx.with_queries(params, |p| Ok(query::root(p, &query.query)?.hir))?;
                raw = Some(Box::new(hir));
            }
            let plan = match statement::plan(scx, statement, params)? {
                Plan::Ddl(DdlPlan::CreateWithOptions { create, .. }) => {
                    Plan::Ddl(std::sync::Arc::unwrap_or_clone(create))
                }
                plan => plan,
            };
            if matches!(explain.stage, ExplainStage::Analyze(_))
                && !matches!(plan, Plan::Query(QueryPlan::Select(_)))
            {
                return Err(SqlError::unsupported(
                    "EXPLAIN ANALYZE of this statement",
                    "EXPLAIN ANALYZE takes a query that changes no rows, VIEW name, \
                     MATERIALIZED VIEW name or INDEX name.",
                ));
            }
            match plan {
                Plan::Ddl(DdlPlan::ReplaceMaterializedView(replace)) => {
                    Plan::Ddl(DdlPlan::CreateMaterializedView(replace.create))
                }
                Plan::Ddl(DdlPlan::CreateTableAs(create)) => {
                    Plan::Query(QueryPlan::Select(create.into_select()))
                }
                plan => plan,
            }
        }
        ExplainTarget::View(name) => explain_item(scx.session, name, ObjectKind::View)?,
        ExplainTarget::MaterializedView(name) => {
            explain_item(scx.session, name, ObjectKind::MaterializedView)?
        }
        ExplainTarget::Index(name) => explain_item(scx.session, name, ObjectKind::Index)?,
    };
    Ok(Plan::Query(QueryPlan::Explain(ExplainPlan {
        stage: explain.stage,
        format: explain.format,
        target: Box::new(target),
        raw,
    })))
}

/// The plan that made an existing object.
fn explain_item(
    session: &SessionView<'_>,
    name: &syntax::ast::sql::ObjectName,
    kind: ObjectKind,
) -> Result<Plan, SqlError> {
    let name = Name::new(name)?;
    let item = item_of_kind(session, &name, kind).map_err(|error| match session.find(&name) {
        Ok(Some(Relation::Item(item)))
            if item.plan().is_some() || item_kind(item) == ObjectKind::View =>
        {
            error.with_hint(format!(
                "Use EXPLAIN {}.",
                item_kind(item).name().to_uppercase()
            ))
        }
        _ => error,
    })?;
    match &item.kind {
        ItemKind::View(view) => {
            let mir = super::plan_stored_query(session.catalog, item.id, &view.query_sql)?;
            let desc = crate::names::item_desc(item).unwrap_or_default();
            Ok(Plan::Query(QueryPlan::Select(SelectPlan {
                finishing: plan::Finishing::trivial(mir.arity()),
                mir,
                limit: None,
                offset: None,
                desc,
                as_of: None,
                effects: vec![],
            })))
        }
        ItemKind::MaterializedView(view) => {
            let mir = super::plan_stored_query(session.catalog, item.id, &view.query_sql)?;
            Ok(Plan::Ddl(DdlPlan::CreateMaterializedView(
                crate::plans::CreateDataflowPlan {
                    desc: crate::names::item_desc(item).unwrap_or_default(),
                    item: item.as_ref().clone(),
                    mir,
                    has_row_security: session.catalog.security_of(item.id).is_enabled,
                },
            )))
        }
        ItemKind::Index(index) => {
            let mut keys = vec![];
            for key in &index.keys {
                keys.push(match key.column {
                    Some(column) => ScalarExpr::Column(column),
                    None => super::plan_stored_expr(session.catalog, index.on, &key.sql)?,
                });
            }
            Ok(Plan::Ddl(DdlPlan::CreateIndex(
                crate::plans::CreateIndexPlan {
                    item: item.as_ref().clone(),
                    on: index.on,
                    keys,
                    rules: None,
                    wants_arrangement: true,
                    notices: vec![],
                },
            )))
        }
        ItemKind::Table(_) | ItemKind::Source(_) | ItemKind::Sink(_) | ItemKind::Sequence(_) => {
            Err(unsupported_feature("EXPLAIN of this object"))
        }
    }
}

pub(super) fn declare(
    scx: &StatementContext<'_>,
    declare: &Declare,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    let scrolls = declare.scroll == Some(true);
    if scrolls && matches!(declare.source, CursorSource::Subscribe(_)) {
        return Err(unsupported_feature("a SCROLL cursor for SUBSCRIBE"));
    }
    let source = match &declare.source {
        CursorSource::Query(query) => {
            let select = locking_select(scx, query, params)?;
            let locked = select.effects.iter().find_map(Effect::locked_rows);
            if let Some(locked) = locked.filter(|_| declare.hold) {
                let what = format!("DECLARE CURSOR WITH HOLD ... {}", locked.clause);
                return Err(
                    unsupported_feature(what).with_detail("Holdable cursors must be READ ONLY.")
                );
            }
            DeclareSource::Select(Box::new(select))
        }
        CursorSource::Subscribe(subscribe) => {
            DeclareSource::Subscribe(Box::new(plan_subscribe(scx, subscribe, params)?))
        }
    };
    Ok(Plan::Query(QueryPlan::Declare(DeclarePlan {
        name: fold(&declare.name),
        hold: declare.hold,
        binary: declare.binary,
        scroll: declare.scroll,
        source,
    })))
}

pub(super) fn fetch(session: &SessionView<'_>, fetch: &Fetch) -> Result<Plan, SqlError> {
    let timeout_us = match &fetch.timeout {
        None => None,
        Some(text) => {
            let planner = QueryContext::new(session, ParamTypes::forbidden());
            let literal = HirScalar::literal(repr::Datum::String(text), SqlType::Unknown);
            let typed = Typed::new(literal, SqlType::Unknown);
            let interval =
                planner
                    .coercer()
                    .coerce(typed, &SqlType::Interval, CastContext::Explicit)?;
            match interval.as_literal() {
                Some(repr::Datum::Interval(interval)) => {
                    u64::try_from(interval.justified_usecs()).ok()
                }
                _ => None,
            }
        }
    };
    Ok(Plan::Control(ControlPlan::Fetch(FetchPlan {
        name: fold(&fetch.name),
        direction: fetch.direction,
        is_move: fetch.is_move,
        timeout_us,
    })))
}

pub(super) fn prepare(scx: &StatementContext<'_>, prepare: &Prepare) -> Result<Plan, SqlError> {
    if matches!(&*prepare.statement, syntax::ast::Statement::Copy(copy) if !copy.streams()) {
        let error = unsupported_feature("PREPARE of COPY with a file or S3");
        return Err(error.with_hint("Run the COPY itself."));
    }
    let mut declared = vec![];
    for ty in &prepare.types {
        declared.push(Some(scx.session.plain_type(ty)?.without_typmod()));
    }
    Ok(Plan::Control(ControlPlan::Prepare(PreparePlan {
        name: fold(&prepare.name),
        statement: prepare.statement.as_ref().clone().into_shared(),
        clauses: scx.clauses.clone(),
        text: prepare.text.clone(),
        declared,
    })))
}

pub(super) fn execute(
    scx: &StatementContext<'_>,
    name: &Ident,
    args: &[Expr],
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    Ok(Plan::Control(ControlPlan::Execute {
        name: fold(name),
        args: arguments(scx, args, params)?,
    }))
}

/// The arguments of EXECUTE.
pub(super) fn arguments(
    scx: &StatementContext<'_>,
    args: &[Expr],
    params: &mut ParamTypes,
) -> Result<Vec<ScalarExpr>, SqlError> {
    scx.with_queries(params, |planner| {
        let mut lowered = vec![];
        for arg in args {
            let typed = query::scalar(planner, arg, &Scope::default(), "EXECUTE")?;
            // Constants without a type cross over as text.
            let typed = planner.coercer().concrete(typed)?;
            lowered.push(lower_scalar(typed.expr, &[])?);
        }
        Ok(lowered)
    })
}

/// The item of this name and kind; 42809 if it is of another kind.
pub(super) fn item_of_kind<'a>(
    session: &'a SessionView<'_>,
    name: &Name,
    kind: ObjectKind,
) -> Result<&'a std::sync::Arc<catalog::Item>, SqlError> {
    let missing = || {
        let message = match kind {
            ObjectKind::Table => format!("table \"{name}\" does not exist"),
            _ => format!("{} \"{name}\" does not exist", kind.name()),
        };
        let sqlstate = if kind == ObjectKind::Index {
            SqlState::UNDEFINED_OBJECT
        } else {
            SqlState::UNDEFINED_TABLE
        };
        SqlError::new(sqlstate, message).at(name.position)
    };
    let found = match session.find(name) {
        Ok(found) => found,
        Err(error) if error.sqlstate == SqlState::INVALID_SCHEMA_NAME => None,
        Err(error) => return Err(error),
    };
    match found {
        None => Err(missing()),
        Some(Relation::Builtin(_)) => Err(SqlError::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied: \"{}\" is a system catalog", name.name),
        )
        .at(name.position)),
        Some(Relation::Item(item)) if item_kind(item) == kind => Ok(item),
        Some(Relation::Item(item)) => {
            let message = format!("\"{}\" is not {}", item.name, with_article(kind));
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(name.position))
        }
    }
}

pub(super) fn with_article(kind: ObjectKind) -> String {
    let article = if kind == ObjectKind::Index { "an" } else { "a" };
    format!("{article} {}", kind.name())
}

/// The kind of an item.
pub(super) fn item_kind(item: &catalog::Item) -> ObjectKind {
    match &item.kind {
        ItemKind::Table(_) => ObjectKind::Table,
        ItemKind::View(_) => ObjectKind::View,
        ItemKind::MaterializedView(_) => ObjectKind::MaterializedView,
        ItemKind::Index(_) => ObjectKind::Index,
        ItemKind::Source(_) => ObjectKind::Source,
        ItemKind::Sink(_) => ObjectKind::Sink,
        ItemKind::Sequence(_) => ObjectKind::Sequence,
    }
}
