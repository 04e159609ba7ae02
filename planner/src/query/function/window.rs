//! Window functions, and the windows that they look through.

use super::ARGUMENT;
use super::table_function::is_table_function;
use crate::func::{self, AggregateCall};
use crate::hir::{ColumnRef, Hir, HirScalar, HirWindow};
use crate::query::expr::json::{is_json_aggregate, json_aggregate};
use crate::query::expr::{self, plan_expr};
use crate::query::function::catalog_fn::call_function;
use crate::query::function::{
    function_args, min_by, null_treatment, ordered_aggregate, regression,
};
use crate::query::order::column_order;
use crate::query::{Ctx, QueryContext};
use crate::types::cast::{CastContext, cast_context};
use crate::types::coerce::Typed;
use crate::types::equality::{check_equality, check_order};
use plan::mir::ColumnOrder;
use plan::window::{Bound, Frame, FrameUnits, Operand};
use plan::{WindowExpr, WindowFunc};
use repr::error::Cause;
use repr::{ColumnType, SqlError, SqlState, SqlType};
use syntax::ast::Span;
use syntax::ast::position;
use syntax::ast::sql::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArgumentList, FunctionArguments, NamedWindowDefinition, NamedWindowExpr, Spanned,
    WindowFrame, WindowFrameBound, WindowFrameUnits, WindowSpec, WindowType,
};
use syntax::error::unsupported_feature;
use syntax::parse::fold;

/// Whether window functions may stand in an expression.
#[derive(Clone, Copy)]
pub(crate) enum Windows<'e> {
    /// Window functions are allowed, and may use these named windows.
    Allowed(&'e [Window]),
    /// Inside the arguments of another window function.
    Nested,
    Refused,
}

/// The window of a window function.
#[derive(Clone)]
pub(crate) struct Window {
    /// Empty if it is one function's own.
    name: String,
    partition_by: Vec<HirScalar>,
    order_by: Vec<(Typed, ColumnOrder)>,
    frame: Frame<HirScalar>,
    /// The frame was written down, not just the usual one.
    has_frame: bool,
}

fn windowing(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::WINDOWING_ERROR, message)
}

fn no_window(name: &str) -> SqlError {
    SqlError::new(
        SqlState::UNDEFINED_OBJECT,
        format!("window \"{name}\" does not exist"),
    )
}

fn find<'w>(windows: &'w [Window], name: &str) -> Option<&'w Window> {
    windows.iter().find(|w| w.name == name)
}

/// The names of the windows that may be used here.
fn allowed<'e>(ctx: &Ctx<'e>, at: usize) -> Result<&'e [Window], SqlError> {
    let refused = match (ctx.windows, ctx.clause) {
        (Windows::Allowed(windows), _) => return Ok(windows),
        (Windows::Nested, _) => windowing("window function calls cannot be nested"),
        (Windows::Refused, ARGUMENT) => {
            let message = "aggregate function calls cannot contain window function calls";
            SqlError::new(SqlState::GROUPING_ERROR, message).with_cause(Cause::WindowInAggregate)
        }
        (Windows::Refused, clause) => {
            let place = match clause {
                "JOIN/ON" => "JOIN conditions",
                "FROM" => "functions in FROM",
                "EXECUTE" => "EXECUTE parameters",
                "window ROWS" | "window RANGE" | "window GROUPS" => "window definitions",
                clause => clause,
            };
            windowing(format!("window functions are not allowed in {place}"))
        }
    };
    Err(refused.at(at))
}

/// Plans a part of a call in a context of its own, then carries the effects over to the call's
/// context.
fn within<T>(
    ctx: &Ctx<'_>,
    change: impl FnOnce(&mut Ctx<'_>),
    plan: impl FnOnce(&Ctx<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let mut inner = Ctx {
        aggregated: ctx.aggregated.clone(),
        seen: ctx.seen.clone(),
        table_functions: false,
        ..*ctx
    };
    change(&mut inner);
    let planned = plan(&inner)?;
    ctx.aggregated.set(inner.aggregated.get());
    ctx.seen.replace(inner.seen.take());
    Ok(planned)
}

/// `name(...) OVER ...`
pub(super) fn window_function(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    function: &Function,
    over: &WindowType,
    name: String,
    at: usize,
) -> Result<Typed, SqlError> {
    let list = match &function.args {
        FunctionArguments::None => None,
        FunctionArguments::List(list) => Some(list),
        FunctionArguments::Subquery(_) => {
            return Err(unsupported_feature("a subquery in place of arguments").at(at));
        }
    };
    let args: &[FunctionArg] = list.map_or(&[], |list| &list.args);
    let is_star = matches!(args, [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)]);
    let typed = if is_star {
        vec![]
    } else {
        in_arguments(ctx, |inner| function_args(qcx, inner, args))?
    };
    let is_json = is_json_aggregate(&name);
    let is_aggregate = func::is_aggregate(&name) || is_json;
    if !is_aggregate && !func::is_window_function(&name) {
        if !is_table_function(&name) {
            call_function(qcx, ctx, &name, typed, at)?;
        }
        let message = format!(
            "OVER specified, but {name} is not a window function nor an aggregate function"
        );
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(at));
    }
    list.map_or(Ok(()), |list| check_list(list, at))?;
    if !is_aggregate {
        if function.filter.is_some() {
            let message = "FILTER is not implemented for non-aggregate window functions";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at));
        }
        let call = func::plan_window_function(&qcx.coercer(), &name, typed, at);
        let (func, args, ty) = call.map_err(|e| e.at(at))?;
        let func = null_treatment::applied(function, &name, func);
        let window = plan_window(qcx, ctx, over, function.name.span())?;
        let nullable = !matches!(
            func,
            WindowFunc::RowNumber
                | WindowFunc::Rank
                | WindowFunc::DenseRank
                | WindowFunc::PercentRank
                | WindowFunc::CumeDist
        );
        let expr = window.over(func, args, ty.clone().nullable(nullable));
        return Ok(Typed::new(expr, ty).at(at));
    }
    let filter = filter(qcx, ctx, function)?;
    if is_star != typed.is_empty() || (is_star && name != "count") {
        return Err(match name.as_str() {
            "count" => super::count_without_star(at),
            _ => func::no_function(&name, &[], at),
        });
    }
    let first = typed.first().map(|arg| &arg.ty);
    let collects = match name.as_str() {
        "array_agg" => filter.is_some() || matches!(first, Some(SqlType::Array(_))),
        "string_agg" => first == Some(&SqlType::Bytea),
        _ => false,
    };
    // Without keys the values stay in the order of the window.
    let call = if is_json {
        json_aggregate(qcx, &name, typed, false, vec![], filter, at)?
    } else if func::is_regression(&name) {
        regression::regression(qcx, &name, typed, false, filter, at)?
    } else if func::is_min_by(&name) {
        min_by::min_by(qcx, &name, typed, filter, min_by::Over::Frame, at)?
    } else if collects {
        ordered_aggregate(qcx, &name, typed, false, vec![], filter, at)?
    } else {
        let call = AggregateCall {
            name,
            args: typed,
            distinct: false,
            filter,
            position: at,
        };
        func::plan_aggregate(&qcx.coercer(), call, &|_| None)?
    };
    Ok(self::over(qcx, ctx, function, over, call)?.at(at))
}

/// Plans the arguments of a window function.
pub(crate) fn in_arguments<T>(
    ctx: &Ctx<'_>,
    plan: impl FnOnce(&Ctx<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let change = |inner: &mut Ctx<'_>| {
        // Outside of a select list the inner one is refused for the same reason as the outer one.
        if matches!(inner.windows, Windows::Allowed(_)) {
            inner.windows = Windows::Nested;
        }
    };
    within(ctx, change, plan).map_err(in_window_function)
}

pub(crate) fn check_list(list: &FunctionArgumentList, at: usize) -> Result<(), SqlError> {
    let message = match list.clauses.as_slice() {
        _ if list.duplicate_treatment == Some(DuplicateTreatment::Distinct) => {
            "DISTINCT is not implemented for window functions"
        }
        [] | [FunctionArgumentClause::IgnoreOrRespectNulls(_)] => return Ok(()),
        [FunctionArgumentClause::OrderBy(_)] => {
            "aggregate ORDER BY is not implemented for window functions"
        }
        _ => return Err(unsupported_feature("this clause of a window function").at(at)),
    };
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at))
}

pub(crate) fn filter(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    function: &Function,
) -> Result<Option<HirScalar>, SqlError> {
    let change = |inner: &mut Ctx<'_>| {
        (inner.clause, inner.aggregates) = ("FILTER", false);
        inner.windows = Windows::Refused;
    };
    let plan = |filter| {
        within(ctx, change, |inner| {
            expr::boolean(qcx, inner, filter, "FILTER")
        })
    };
    function.filter.as_deref().map(plan).transpose()
}

/// Computes the aggregates in a value over the window's frames.
pub(crate) fn over(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    function: &Function,
    over: &WindowType,
    mut value: Typed,
) -> Result<Typed, SqlError> {
    plan_window(qcx, ctx, over, function.name.span())?.take_aggregates(&mut value.expr);
    Ok(value)
}

fn plan_window(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    over: &WindowType,
    function: Span,
) -> Result<Window, SqlError> {
    let windows = allowed(ctx, position(function))?;
    match over {
        WindowType::NamedWindow(ident) => {
            let name = fold(ident);
            let window = find(windows, &name).cloned();
            window.ok_or_else(|| no_window(&name).at(position(ident.span)))
        }
        WindowType::WindowSpec(spec) => window_of_spec(qcx, ctx, spec, function, windows, ""),
    }
}

/// The windows of a WINDOW clause. Each may extend those before it.
pub(crate) fn named_windows(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    definitions: &[NamedWindowDefinition],
) -> Result<Vec<Window>, SqlError> {
    let mut windows: Vec<Window> = vec![];
    for NamedWindowDefinition(ident, definition) in definitions {
        let NamedWindowExpr::WindowSpec(spec) = definition else {
            return Err(SqlError::syntax(Some(&ident.value)).at(position(ident.span)));
        };
        let name = fold(ident);
        if find(&windows, &name).is_some() {
            let message = format!("window \"{name}\" is already defined");
            return Err(windowing(message).at(qcx.clauses.window(ident.span).position));
        }
        let window = window_of_spec(qcx, ctx, spec, ident.span, &windows, &name)?;
        windows.push(window);
    }
    Ok(windows)
}

fn window_of_spec(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    spec: &WindowSpec,
    owner: Span,
    windows: &[Window],
    name: &str,
) -> Result<Window, SqlError> {
    let options = qcx.clauses.window(owner);
    let refused = |message: String| Err(windowing(message).at(options.position));
    let extended = match &spec.window_name.as_ref().map(fold) {
        None => None,
        Some(name) => {
            let found = find(windows, name);
            Some(found.ok_or_else(|| no_window(name).at(options.position))?)
        }
    };
    let definition = |inner: &mut Ctx<'_>| {
        (inner.clause, inner.windows) = ("window definitions", Windows::Refused);
    };
    let (mut order_by, mut partition_by) = within(ctx, definition, |inner| {
        let mut order_by = vec![];
        for (place, term) in spec.order_by.iter().enumerate() {
            let key = qcx
                .coercer()
                .concrete(crate::query::expr::plan_apart(qcx, inner, &term.expr)?)?;
            check_order(&key.ty, position(term.expr.span()))?;
            order_by.push((
                crate::func::sort_key(qcx.collations(), key)?,
                column_order(term, place)?,
            ));
        }
        let mut partition_by = vec![];
        for expr in &spec.partition_by {
            let key = qcx
                .coercer()
                .concrete(expr::plan_apart(qcx, inner, expr)?)?;
            check_equality(&key.ty, position(expr.span()))?;
            partition_by.push(key.expr);
        }
        Ok((order_by, partition_by))
    })?;
    if let Some(extended) = extended {
        let base = &extended.name;
        if !partition_by.is_empty() {
            return refused(format!(
                "cannot override PARTITION BY clause of window \"{base}\""
            ));
        }
        if !order_by.is_empty() && !extended.order_by.is_empty() {
            return refused(format!(
                "cannot override ORDER BY clause of window \"{base}\""
            ));
        }
        if extended.has_frame {
            let message = format!("cannot copy window \"{base}\" because it has a frame clause");
            let error = windowing(message).at(options.position);
            let is_plain = name.is_empty() && order_by.is_empty() && spec.window_frame.is_none();
            return Err(if is_plain {
                error.with_hint("Omit the parentheses in this OVER clause.")
            } else {
                error
            });
        }
        partition_by.clone_from(&extended.partition_by);
        if order_by.is_empty() {
            order_by.clone_from(&extended.order_by);
        }
    }
    let frame = match &spec.window_frame {
        None => Frame::default(),
        Some(frame) => Frame {
            exclude: options.exclude,
            ..plan_frame(qcx, ctx, frame, &order_by, options.position)?
        },
    };
    Ok(Window {
        name: name.to_owned(),
        partition_by,
        order_by,
        frame,
        has_frame: spec.window_frame.is_some(),
    })
}

fn plan_frame(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    frame: &WindowFrame,
    order_by: &[(Typed, ColumnOrder)],
    at: usize,
) -> Result<Frame<HirScalar>, SqlError> {
    use WindowFrameBound::{CurrentRow, Following, Preceding};
    let current = CurrentRow;
    let (start, end) = (&frame.start_bound, frame.end_bound.as_ref());
    let wrong = match (start, end) {
        (Following(None), _) => Some("frame start cannot be UNBOUNDED FOLLOWING"),
        (Following(Some(_)), None) => {
            Some("frame starting from following row cannot end with current row")
        }
        (_, Some(Preceding(None))) => Some("frame end cannot be UNBOUNDED PRECEDING"),
        (CurrentRow, Some(Preceding(Some(_)))) => {
            Some("frame starting from current row cannot have preceding rows")
        }
        (Following(Some(_)), Some(Preceding(Some(_)) | CurrentRow)) => {
            Some("frame starting from following row cannot have preceding rows")
        }
        _ => None,
    };
    if let Some(message) = wrong {
        return Err(windowing(message).at(at));
    }
    let end = end.unwrap_or(&current);
    let has_offset = [start, end]
        .iter()
        .any(|bound| matches!(bound, Preceding(Some(_)) | Following(Some(_))));
    let units = match frame.units {
        WindowFrameUnits::Rows => FrameUnits::Rows,
        WindowFrameUnits::Range if has_offset && order_by.len() != 1 => {
            let message =
                "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column";
            return Err(windowing(message).at(at));
        }
        WindowFrameUnits::Range => FrameUnits::Range,
        WindowFrameUnits::Groups if order_by.is_empty() => {
            return Err(windowing("GROUPS mode requires an ORDER BY clause").at(at));
        }
        WindowFrameUnits::Groups => FrameUnits::Groups,
    };
    let bound = |bound: &WindowFrameBound, is_end: bool| -> Result<_, SqlError> {
        let (offset, is_following) = match bound {
            CurrentRow => return Ok(Bound::CurrentRow),
            Preceding(None) | Following(None) => return Ok(Bound::Unbounded),
            Preceding(Some(offset)) => (offset, false),
            Following(Some(offset)) => (offset, true),
        };
        let offset = frame_offset(qcx, ctx, offset, units, order_by)?;
        Ok(match (units, order_by) {
            (FrameUnits::Range, [(key, order)]) => {
                Bound::Reach(reach(key, order, offset, is_end, is_following))
            }
            (_, _) if is_following => Bound::Following(offset),
            (_, _) => Bound::Preceding(offset),
        })
    };
    Ok(Frame {
        units,
        start: bound(start, false)?,
        end: bound(end, true)?,
        ..Frame::default()
    })
}

/// How far a frame goes: the same for all rows.
fn frame_offset(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    offset: &Expr,
    units: FrameUnits,
    order_by: &[(Typed, ColumnOrder)],
) -> Result<HirScalar, SqlError> {
    let (name, clause) = match units {
        FrameUnits::Rows => ("ROWS", "window ROWS"),
        FrameUnits::Range => ("RANGE", "window RANGE"),
        FrameUnits::Groups => ("GROUPS", "window GROUPS"),
    };
    let at = position(offset.span());
    let definition = |inner: &mut Ctx<'_>| {
        (inner.clause, inner.aggregates) = (clause, false);
        inner.windows = Windows::Refused;
    };
    let typed = within(ctx, definition, |inner| plan_expr(qcx, inner, offset))?;
    let ty = match (units, order_by) {
        (FrameUnits::Range, [(key, _)]) => offset_type(&key.ty, &typed.ty).map_err(|e| e.at(at))?,
        (_, _) => SqlType::Int64,
    };
    let found = typed.ty.clone();
    let expr = match cast_context(&found, &ty) {
        Some(needed) if needed <= CastContext::Assignment => {
            qcx.coercer().coerce(typed, &ty, CastContext::Assignment)?
        }
        Some(_) | None => return Err(SqlError::wrong_type(name, &ty, &found).at(at)),
    };
    let mut has_variables = false;
    expr.visit_columns(&mut |c| has_variables |= c.level == 0);
    if has_variables {
        let message = format!("argument of {name} must not contain variables");
        return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message).at(at));
    }
    qcx.coercer().fold(expr)
}

/// PostgreSQL's error for a set-returning function in a window function.
fn in_window_function(error: SqlError) -> SqlError {
    let is_set = error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED
        && (error.message).starts_with("set-returning functions are not allowed");
    if !is_set {
        return error;
    }
    let message = "window function calls cannot contain set-returning function calls";
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .at(error.position.unwrap_or(0))
        .with_hint("You might be able to move the set-returning function into a LATERAL FROM item.")
}

/// The type that an offset has where the order is by a column of type `key`.
fn offset_type(key: &SqlType, offset: &SqlType) -> Result<SqlType, SqlError> {
    use SqlType::{Float64, Int16, Int32, Int64, Interval, Numeric};
    let types = match key.without_typmod() {
        Int16 => vec![Int16, Int32, Int64],
        Int32 => vec![Int32, Int16, Int64],
        Int64 => vec![Int64],
        SqlType::Float32 | Float64 => vec![Float64],
        Numeric(_) => vec![Numeric(None)],
        SqlType::Date
        | SqlType::Time
        | SqlType::Timestamp(_)
        | SqlType::TimestampTz(_)
        | Interval => vec![Interval],
        _ => vec![],
    };
    let unsupported = |of: String| {
        let message = format!("RANGE with offset PRECEDING/FOLLOWING is not supported for {of}");
        SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
    };
    let column = match key {
        SqlType::Varchar(_) => SqlType::Text.base_name(),
        key => key.base_name(),
    };
    if types.is_empty() {
        return Err(unsupported(format!("column type {column}")));
    }
    let is_same = |ty: &&SqlType| ty.same_base(offset);
    let converts = |ty: &&SqlType| cast_context(offset, ty) == Some(CastContext::Implicit);
    let mut found = types.iter().find(is_same);
    found = found.or_else(|| types.iter().find(converts));
    found.cloned().ok_or_else(|| {
        let offset = offset.base_name();
        unsupported(format!("column type {column} and offset type {offset}"))
            .with_hint("Cast the offset value to an appropriate type.")
    })
}

/// The last value that is in the frame of a row.
fn reach(
    key: &Typed,
    order: &ColumnOrder,
    offset: HirScalar,
    is_end: bool,
    is_following: bool,
) -> HirScalar {
    let (func, ty) = match &key.ty {
        SqlType::TimestampTz(_) => ("frame_reach_timestamptz", SqlType::TimestampTz(None)),
        SqlType::Date | SqlType::Timestamp(_) => ("frame_reach", SqlType::Timestamp(None)),
        SqlType::Interval | SqlType::IntervalOf(_) => ("frame_reach", SqlType::Interval),
        SqlType::Float32 | SqlType::Float64 => ("frame_reach", SqlType::Float64),
        _ => ("frame_reach", SqlType::Numeric(None)),
    };
    let flags = [is_end, is_following, order.desc].map(HirScalar::bool);
    let args = [key.expr.clone(), offset].into_iter().chain(flags);
    HirScalar::call(func, args.collect(), ty)
}

impl Window {
    fn over(&self, func: WindowFunc, args: Vec<HirScalar>, ty: ColumnType) -> HirScalar {
        let order_by = self.order_by.iter();
        HirScalar::Window(Box::new(HirWindow {
            func,
            args,
            partition_by: self.partition_by.clone(),
            order_by: order_by
                .map(|(key, order)| (key.expr.clone(), *order))
                .collect(),
            frame: self.frame.clone(),
            ty,
        }))
    }

    /// Turns the aggregates that a call was planned as into window functions. Aggregates in its
    /// arguments belong to the query.
    fn take_aggregates(&self, expr: &mut HirScalar) {
        if let HirScalar::Aggregate(aggregate) = expr {
            let func = WindowFunc::Aggregate(aggregate.func.clone());
            let ty = aggregate.ty.clone();
            let argument = std::mem::replace(&mut aggregate.expr, HirScalar::bool(true));
            *expr = self.over(func, vec![argument], ty);
            return;
        }
        for child in expr.children_mut() {
            self.take_aggregates(child);
        }
    }
}

/// Computes the window functions of expressions over a query's rows, and puts the columns with
/// their values in their place. `order` is that of the rows.
pub(crate) fn expand_windows<'s>(
    mut hir: Hir,
    mut columns: Vec<ColumnType>,
    exprs: impl Iterator<Item = &'s mut HirScalar>,
    order: &[ColumnOrder],
) -> (Hir, Vec<ColumnType>) {
    let arity = columns.len();
    let mut calls: Vec<HirWindow> = vec![];
    exprs.for_each(|expr| take_calls(expr, 0, arity, &mut calls));
    if calls.is_empty() {
        return (hir, columns);
    }
    columns.extend(calls.iter().map(|call| call.ty.clone()));
    let mut windows: Vec<Vec<(usize, HirWindow)>> = vec![];
    for (i, mut call) in calls.into_iter().enumerate() {
        crate::query::order::input::follow_input(&mut call, order);
        let same = windows.iter_mut().find(|window| {
            let (_, first) = &window[0];
            first.partition_by == call.partition_by && first.order_by == call.order_by
        });
        match same {
            Some(window) => window.push((i, call)),
            None => windows.push(vec![(i, call)]),
        }
    }
    // The first window comes last: the rows are shown in its order, if in no other one.
    let mut places = vec![0; columns.len() - arity];
    let mut width = arity;
    for window in windows.into_iter().rev() {
        let values = width..width + window.len();
        for ((call, _), place) in window.iter().zip(values.clone()) {
            places[*call] = place;
        }
        let calls = window.into_iter().map(|(_, call)| call).collect();
        hir = through_window(hir, width, calls);
        width = values.end;
    }
    let outputs = (0..arity).chain(places).collect();
    (hir.project(outputs), columns)
}

/// `depth`: how far inside of subqueries the expression is. A call there is the left side of IN,
/// ANY or ALL.
fn take_calls(expr: &mut HirScalar, depth: usize, arity: usize, calls: &mut Vec<HirWindow>) {
    if let HirScalar::Window(_) = expr
        && let Some(HirScalar::Window(call)) = expr.raised(depth)
    {
        let known = calls.iter().position(|c| *c == *call);
        let place = known.unwrap_or_else(|| {
            calls.push(*call);
            calls.len() - 1
        });
        *expr = HirScalar::column(arity + place).shifted(depth);
        return;
    }
    for (part, deeper) in expr.nested_mut() {
        take_calls(part, depth + deeper, arity, calls);
    }
}

/// Appends the values of functions of one window to a relation of `width` columns.
fn through_window(hir: Hir, width: usize, calls: Vec<HirWindow>) -> Hir {
    let mut computed: Vec<HirScalar> = vec![];
    let mut column = |expr: HirScalar| match expr {
        HirScalar::Column(ColumnRef { level: 0, index }) => index,
        expr => {
            let known = computed.iter().position(|c| *c == expr);
            width
                + known.unwrap_or_else(|| {
                    computed.push(expr);
                    computed.len() - 1
                })
        }
    };
    let (mut partition_key, mut order_key) = (vec![], vec![]);
    let mut functions = vec![];
    for (i, call) in calls.into_iter().enumerate() {
        if i == 0 {
            partition_key.extend(call.partition_by.into_iter().map(&mut column));
            order_key.extend(call.order_by.into_iter().map(|(key, order)| ColumnOrder {
                column: column(key),
                ..order
            }));
        }
        let mut operand = |expr: HirScalar| match expr {
            HirScalar::Literal(Ok(value), ty) => Operand::Constant(value, ty),
            expr => Operand::Column(column(expr)),
        };
        functions.push(WindowExpr {
            func: call.func,
            args: call.args.into_iter().map(&mut operand).collect(),
            frame: call.frame.map(&mut operand),
        });
    }
    let (first, count) = (width + computed.len(), functions.len());
    let window = Hir::Window {
        input: Box::new(hir.map(computed)),
        partition_key,
        order_key,
        functions,
    };
    window.project((0..width).chain(first..first + count).collect())
}
