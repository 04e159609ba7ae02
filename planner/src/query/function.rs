//! Function calls.

pub(crate) mod catalog_fn;
mod enum_fn;
mod hypothetical;
pub(crate) mod lock_fn;
mod min_by;
pub(super) mod null_treatment;
pub(super) mod populate;
mod regression;
mod search_rows;
pub(crate) mod sequence_fn;
mod sql_function;
pub mod table_function;
pub(super) mod window;
mod within_group;

use super::order::input::is_collector;
use super::{Ctx, QueryContext};
use crate::func::{self, AggregateCall};
use crate::hir::{HirAggregate, HirScalar};
use crate::names::is_system_schema;
use crate::query::expr::json::{json_aggregate, record_args, with_variadic};
use crate::query::expr::subquery::{array_subquery, scalar_subquery};
use crate::query::expr::{self, fields_of, plan_column, plan_expr, record, row_of};
use crate::query::select::grouping_sets::grouping_call;
use crate::query::select::project_set::no_table_function;
use crate::types::cast;
use crate::types::coerce::Typed;
use crate::types::equality::{check_equality, check_order};
use crate::types::missing::unsupported_function;
use crate::types::scale::fixed_scale;
use plan::AggregateFunc;
use plan::mir::ColumnOrder;
use repr::error::Cause;
use repr::{Datum, SqlError, SqlState, SqlType};
use syntax::ast::position;
use syntax::ast::sql::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArguments, ObjectName, ObjectNamePart, OrderByExpr, Spanned,
};
use syntax::ast::variadic_array;
use syntax::error::unsupported_feature;
use syntax::extension;
use syntax::parse::fold;
use window::Windows;

/// Functions whose arguments have names and defaults.
const DEFAULTS: [(&str, &[&str]); 1] = [(
    "make_interval",
    &["years", "months", "weeks", "days", "hours", "mins", "secs"],
)];

/// The parameters of a function whose arguments may be given by name.
fn parameters(function: &str) -> Option<&'static [&'static str]> {
    match function {
        "make_date" => Some(&["year", "month", "day"]),
        "make_time" => Some(&["hour", "min", "sec"]),
        "make_timestamp" => Some(&["year", "month", "mday", "hour", "min", "sec"]),
        "make_timestamptz" => Some(&["year", "month", "mday", "hour", "min", "sec", "timezone"]),
        function => super::expr::json::parameters(function),
    }
}

/// The clause of a context for the arguments of an aggregate.
pub(super) const ARGUMENT: &str = "an aggregate's argument";

/// The name of a function of the system's schemas, and its place.
pub(super) fn function_name(name: &ObjectName) -> Result<(String, usize), SqlError> {
    let mut parts = vec![];
    for part in &name.0 {
        match part {
            ObjectNamePart::Identifier(ident) => parts.push(ident),
            ObjectNamePart::Function(_) => {
                return Err(unsupported_feature("this form of a function's name"));
            }
        }
    }
    let at = parts.first().map_or(0, |i| position(i.span));
    match parts.as_slice() {
        [name] => Ok((fold(name), at)),
        [schema, name] if is_system_schema(&fold(schema)) => Ok((fold(name), at)),
        [_, schema, name] if is_system_schema(&fold(schema)) => Ok((fold(name), at)),
        [_, name] if extension::has_function(&fold(name)) => Ok((fold(name), at)),
        [.., schema, name] => {
            let message = format!("function {}.{}() does not exist", fold(schema), fold(name));
            let missing = || SqlError::new(SqlState::UNDEFINED_FUNCTION, message);
            Err(unsupported_function(&fold(name))
                .unwrap_or_else(missing)
                .at(at))
        }
        [] => Err(unsupported_feature("a function without a name")),
    }
}

pub(super) fn function(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    function: &Function,
) -> Result<Typed, SqlError> {
    if let Some(value) = super::inline::expression(qcx, ctx, function)? {
        return Ok(value);
    }
    let (name, at) = function_name(&function.name)?;
    super::expr::json::refuse_newer(&name).map_err(|e| e.at(at))?;
    null_treatment::check(qcx, function, &name).map_err(|e| e.at(at))?;
    if let Some(over) = &function.over {
        return window::window_function(qcx, ctx, function, over, name, at);
    }
    let list = match &function.args {
        FunctionArguments::None => None,
        FunctionArguments::Subquery(query) if name == "array" => {
            return array_subquery(qcx, ctx, query);
        }
        FunctionArguments::Subquery(query) => {
            // `f((SELECT ...))` with one pair of parentheses lost.
            let arg = scalar_subquery(qcx, ctx, query)?;
            return catalog_fn::call_function(qcx, ctx, &name, vec![arg], at);
        }
        FunctionArguments::List(list) => Some(list),
    };
    let args: &[FunctionArg] = list.map_or(&[], |l| &l.args);
    let distinct =
        list.is_some_and(|l| l.duplicate_treatment == Some(DuplicateTreatment::Distinct));
    if !function.within_group.is_empty() {
        if !qcx.stored && list.is_some_and(|l| !l.clauses.is_empty()) {
            let message = "cannot use multiple ORDER BY clauses with WITHIN GROUP";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
        }
        let call = within_group::Call {
            name: &name,
            args,
            order_by: &function.within_group,
            distinct,
            filter: function.filter.as_deref(),
            at,
        };
        return within_group::within_group(qcx, ctx, call);
    }
    if within_group::is_ordered_set(&name) {
        if args.len() == 1 + usize::from(name != "mode") {
            let message = format!("WITHIN GROUP is required for ordered-set aggregate {name}");
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(at));
        }
        let args = function_args(qcx, ctx, args)?;
        let types: Vec<SqlType> = args.into_iter().map(|a| a.ty).collect();
        return Err(func::no_function(&name, &types, at));
    }
    if name == "grouping" {
        return grouping_call(qcx, ctx, args, at);
    }
    if let Some((array, first)) = variadic(args) {
        return with_variadic(qcx, ctx, &name, first, array, at);
    }
    if func::is_aggregate(&name) || super::expr::json::is_json_aggregate(&name) {
        return aggregate(qcx, ctx, name, args, &AggregateClauses::of(function, at)?);
    }
    if func::is_window_function(&name) {
        let message = format!("window function {name} requires an OVER clause");
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(at));
    }
    let star = matches!(args, [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)]);
    let of_aggregates = match list {
        _ if star => Some(format!("{name}(*)")),
        _ if distinct => Some("DISTINCT".to_owned()),
        Some(list) if !list.clauses.is_empty() => Some("ORDER BY".to_owned()),
        _ => function.filter.as_ref().map(|_| "FILTER".to_owned()),
    };
    if let Some(what) = of_aggregates {
        // Report an unknown function first.
        if !table_function::is_table_function(&name) {
            let args = call_args(qcx, ctx, &name, if star { &[] } else { args }, at)?;
            catalog_fn::call_function(qcx, ctx, &name, args, at)?;
        }
        let message = format!("{what} specified, but {name} is not an aggregate function");
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(at));
    }
    if table_function::is_table_function(&name) {
        qcx.last_table_function.set(at);
        if !ctx.table_functions {
            return Err(no_table_function(ctx, at));
        }
        let args = call_args(qcx, ctx, &name, args, at)?;
        let populated = populate::populated(qcx, &name, &args)?;
        let call = table_function::table_call(qcx, &name, args, at)?
            .into_value()
            .at(at);
        return match populated {
            Some(populated) => populate::populated_value(qcx, call, &populated),
            None => Ok(call),
        };
    }
    if super::from::rows_from::returns_relation(&name) {
        let error = unsupported_feature(format!("{name}() outside of FROM"));
        return Err(error.with_hint("Write SELECT ... FROM it.").at(at));
    }
    if list.is_none()
        && let Some(value) = catalog_fn::bare_function(qcx, &name, at)?
    {
        return Ok(value);
    }
    let args = call_args(qcx, ctx, &name, args, at)?;
    catalog_fn::call_function(qcx, ctx, &name, args, at).map(|t| t.at(at))
}

/// The arguments of a function, some of which may have names.
pub(super) fn call_args(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    name: &str,
    args: &[FunctionArg],
    at: usize,
) -> Result<Vec<Typed>, SqlError> {
    if let Some((_, parameters)) = DEFAULTS.iter().find(|(function, _)| *function == name) {
        return args_with_defaults(qcx, ctx, name, parameters, args, at);
    }
    // The form is a word of its own.
    if name == "normalize"
        && let [
            value,
            FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Identifier(form))),
        ] = args
    {
        let mut args = vec![plan_expr(qcx, ctx, plain_arg(value)?)?];
        args.push(super::expr::literal::unknown_text(&form.value));
        return Ok(args);
    }
    if name == "row" {
        let mut fields = vec![];
        for arg in args {
            fields.extend(match arg {
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => {
                    fields_of(qcx, ctx, name)?
                }
                arg => record::expanded(qcx, ctx, std::slice::from_ref(plain_arg(arg)?))?,
            });
        }
        return Ok(fields);
    }
    let is_named = |arg: &FunctionArg| !matches!(arg, FunctionArg::Unnamed(_));
    match parameters(name) {
        Some(parameters) if args.iter().any(is_named) => {
            args_with_defaults(qcx, ctx, name, parameters, args, at)
        }
        Some(_) | None if super::expr::json::is_record_function(name) => {
            record_args(qcx, ctx, args)
        }
        Some(_) | None => function_args(qcx, ctx, args),
    }
}

/// Positional and named arguments. Omitted arguments get their defaults.
fn args_with_defaults(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    function: &str,
    parameters: &[&str],
    args: &[FunctionArg],
    at: usize,
) -> Result<Vec<Typed>, SqlError> {
    let refused = || {
        let message = format!("function {function} does not exist with these arguments");
        SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
            .with_hint(format!("Its arguments are {}.", parameters.join(", ")))
            .at(at)
    };
    let mut given: Vec<Option<Typed>> = vec![None; parameters.len()];
    let is_named = |arg: &FunctionArg| !matches!(arg, FunctionArg::Unnamed(_));
    if !args.is_sorted_by_key(is_named) {
        let message = "positional argument cannot follow named argument";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
    }
    for (place, arg) in args.iter().enumerate() {
        let (place, value) = match arg {
            FunctionArg::Named { name, arg, .. }
            | FunctionArg::ExprNamed {
                name: Expr::Identifier(name),
                arg,
                ..
            } => {
                let name = fold(name);
                let place = parameters.iter().position(|parameter| *parameter == name);
                let FunctionArgExpr::Expr(value) = arg else {
                    return Err(refused());
                };
                (place.ok_or_else(refused)?, value)
            }
            arg => (place, plain_arg(arg)?),
        };
        let place = given.get_mut(place).ok_or_else(refused)?;
        if place.replace(plan_expr(qcx, ctx, value)?).is_some() {
            return Err(refused());
        }
    }
    let mut values = vec![];
    for (value, parameter) in given.into_iter().zip(parameters) {
        values.push(match value {
            Some(value) => value,
            // The last one, of a function that also exists without it.
            None if *parameter == "timezone" => break,
            None => super::expr::json::default_of(parameter).ok_or_else(refused)?,
        });
    }
    Ok(values)
}

pub(super) fn function_args(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    args: &[FunctionArg],
) -> Result<Vec<Typed>, SqlError> {
    let mut typed = vec![];
    for arg in args {
        typed.push(match arg {
            // `f(t.*)` is `f(t)`.
            FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => {
                row_of(qcx, ctx, name)?
            }
            arg => plan_expr(qcx, ctx, plain_arg(arg)?)?,
        });
    }
    // JDBC's `{? = call f(?)}` is `f($1, $2)`, where the type of $1 says that it stands for the
    // result.
    typed.retain(|arg| !matches!(arg.expr, HirScalar::Param(_, SqlType::Void)));
    Ok(typed)
}

/// The parts of an aggregate's call that choose and order its rows.
pub(super) struct AggregateClauses<'a> {
    pub distinct: bool,
    order_by: &'a [OrderByExpr],
    filter: Option<&'a Expr>,
    at: usize,
}

type SortKeys = Vec<(Typed, ColumnOrder)>;

impl<'a> AggregateClauses<'a> {
    pub fn of(function: &'a Function, at: usize) -> Result<Self, SqlError> {
        let mut clauses = AggregateClauses {
            distinct: false,
            order_by: &[],
            filter: function.filter.as_deref(),
            at,
        };
        if let FunctionArguments::List(list) = &function.args {
            clauses.distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);
            for clause in &list.clauses {
                match clause {
                    FunctionArgumentClause::OrderBy(terms) => clauses.order_by = terms,
                    _ => return Err(unsupported_feature("this clause of an aggregate").at(at)),
                }
            }
        }
        Ok(clauses)
    }

    /// The sort keys and the filter. `shows_order`: the result depends on the order of the rows.
    pub fn plan(
        &self,
        qcx: &QueryContext<'_>,
        ctx: &Ctx<'_>,
        args: &[Typed],
        shows_order: bool,
    ) -> Result<(SortKeys, Option<HirScalar>), SqlError> {
        let (inner, of_filter) = (per_row(ctx, ARGUMENT), per_row(ctx, "FILTER"));
        let filter = self
            .filter
            .map(|f| expr::boolean(qcx, &of_filter, f, "FILTER"))
            .transpose()?;
        refuse_outer_aggregate(args, filter.as_ref(), self.at)?;
        ctx.aggregated.set(true);
        if self.distinct {
            for arg in args {
                check_equality(&arg.ty, arg.position)?;
            }
        }
        let mut keys = aggregate_order(qcx, &inner, args, self.distinct, self.order_by)?;
        if keys.is_empty() && !self.distinct && shows_order {
            // Several collections of one query belong together.
            let order = if ctx.scope.order.is_empty() {
                ctx.scope.by_keys()
            } else {
                ctx.scope.order.clone()
            };
            let order = order.into_iter();
            keys.extend(order.map(|key| (plan_column(&inner, 0, key.column, self.at), key)));
        }
        Ok((keys, filter))
    }
}

/// The context of a part of an aggregate's call, which is evaluated for each row.
fn per_row<'e>(ctx: &Ctx<'e>, clause: &'static str) -> Ctx<'e> {
    Ctx {
        aggregates: false,
        aggregated: Default::default(),
        table_functions: false,
        clause,
        windows: Windows::Refused,
        seen: Default::default(),
        ..*ctx
    }
}

/// Plans the arguments of the aggregate at this position.
pub(super) fn in_arguments<T>(
    ctx: &Ctx<'_>,
    at: usize,
    plan: impl FnOnce(&Ctx<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    plan(&per_row(ctx, ARGUMENT)).map_err(|e| match e.sqlstate {
        SqlState::GROUPING_ERROR if e.cause == Some(Cause::WindowInAggregate) => e,
        SqlState::GROUPING_ERROR => SqlError::new(
            SqlState::GROUPING_ERROR,
            "aggregate function calls cannot be nested",
        )
        .at(e.position.unwrap_or(at)),
        _ => e,
    })
}

pub(super) fn check_allows_aggregates(ctx: &Ctx<'_>, at: usize) -> Result<(), SqlError> {
    if ctx.aggregates {
        return Ok(());
    }
    let message = format!("aggregate functions are not allowed in {}", ctx.clause);
    Err(SqlError::new(SqlState::GROUPING_ERROR, message).at(at))
}

fn aggregate(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    name: String,
    args: &[FunctionArg],
    clauses: &AggregateClauses<'_>,
) -> Result<Typed, SqlError> {
    let (distinct, at) = (clauses.distinct, clauses.at);
    if !ctx.aggregates && ctx.clause != ARGUMENT && ctx.env.outer.is_some() {
        let inner = Ctx::new(ctx.scope, ctx.env, ARGUMENT);
        refuse_outer_aggregate(
            &function_args(qcx, &inner, args).unwrap_or_default(),
            None,
            at,
        )?;
    }
    check_allows_aggregates(ctx, at)?;
    let star = matches!(args, [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)]);
    if star && name != "count" {
        return Err(func::no_function(&name, &[], at));
    }
    if args.is_empty() {
        return Err(match name.as_str() {
            "count" => count_without_star(at),
            _ => func::no_function(&name, &[], at),
        });
    }
    let args = if star {
        vec![]
    } else {
        in_arguments(ctx, at, |inner| function_args(qcx, inner, args))?
    };
    let (mut keys, filter) = clauses.plan(qcx, ctx, &args, is_collector(&name))?;
    // DISTINCT sorts the values, as it does in PostgreSQL.
    if distinct
        && keys.is_empty()
        && is_collector(&name)
        && let Some(order) = qcx.collations().order_of(&args[0])?
    {
        keys.push((
            order.key(qcx.coercer().concrete(args[0].clone())?),
            crate::scope::ascending(0),
        ));
    }
    if super::expr::json::is_json_aggregate(&name) {
        return json_aggregate(qcx, &name, args, distinct, keys, filter, at);
    }
    if func::is_regression(&name) {
        return regression::regression(qcx, &name, args, distinct, filter, at);
    }
    if func::is_min_by(&name) {
        return min_by::min_by(qcx, &name, args, filter, min_by::Over::Group, at);
    }
    // The field names, if the array's elements are records.
    let names = match (name.as_str(), args.first()) {
        ("array_agg", Some(arg)) => arg.names.clone(),
        _ => Default::default(),
    };
    let keyed = match name.as_str() {
        "string_agg" => {
            let bytes = matches!(args.first(), Some(arg) if arg.ty == SqlType::Bytea);
            !keys.is_empty() || filter.is_some() || bytes
        }
        // Arrays are put together in the end.
        "array_agg" => {
            let arrays = matches!(args.first(), Some(arg) if matches!(arg.ty, SqlType::Array(_)));
            !keys.is_empty() || filter.is_some() || arrays
        }
        _ => false,
    };
    if keyed {
        let ordered = ordered_aggregate(qcx, &name, args, distinct, keys, filter, at)?;
        return Ok(ordered.named(names));
    }
    let scale = |expr: &HirScalar| {
        fixed_scale(expr, &|c| match c.level {
            0 => ctx.scope.columns[c.index].scale,
            _ => None,
        })
    };
    let call = AggregateCall {
        name,
        args,
        distinct,
        filter,
        position: at,
    };
    let value = func::plan_aggregate(&qcx.coercer(), call, &scale)?;
    Ok(value.named(names).at(at))
}

/// The sort keys of an aggregate, each with its direction. With DISTINCT they must be among the
/// arguments.
fn aggregate_order(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    args: &[Typed],
    distinct: bool,
    order_by: &[OrderByExpr],
) -> Result<Vec<(Typed, ColumnOrder)>, SqlError> {
    let mut keys = vec![];
    for term in order_by {
        let key = super::expr::plan_apart(qcx, ctx, &term.expr)?;
        if distinct && !args.iter().any(|arg| arg.expr == key.expr) {
            let message =
                "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
            return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
                .at(position(term.expr.span())));
        }
        let order = super::order::column_order(term, 0)?;
        let key = qcx.coercer().concrete(key)?;
        check_order(&key.ty, position(term.expr.span()))?;
        keys.push((
            if distinct && qcx.collations().order_of(&key)?.is_none() {
                key
            } else {
                crate::func::sort_key(qcx.collations(), key)?
            },
            order,
        ));
    }
    Ok(keys)
}

/// `array_agg` and `string_agg` with ORDER BY or FILTER, or of bytea: records of sort keys and
/// value are collected, then put in order.
pub(super) fn ordered_aggregate(
    qcx: &QueryContext<'_>,
    name: &str,
    args: Vec<Typed>,
    distinct: bool,
    keys: Vec<(Typed, ColumnOrder)>,
    filter: Option<HirScalar>,
    at: usize,
) -> Result<Typed, SqlError> {
    let is_string = name == "string_agg";
    if args.len() != if is_string { 2 } else { 1 } {
        let types: Vec<SqlType> = args.iter().map(|a| a.ty.clone()).collect();
        return Err(func::no_function(name, &types, at));
    }
    let mut fields = vec![];
    let mut spec = String::new();
    for (key, order) in keys {
        fields.push(key);
        spec.push_str(order_code(&order));
    }
    let mut values = vec![];
    let joined = match args[0].ty {
        SqlType::Bytea => SqlType::Bytea,
        _ => SqlType::Text,
    };
    for arg in args {
        let value = if is_string {
            let implicit = crate::types::CastContext::Implicit;
            Typed::new(
                qcx.coercer().coerce(arg, &joined, implicit)?,
                joined.clone(),
            )
        } else {
            qcx.coercer().concrete(arg)?
        };
        values.push(value);
    }
    let array_ty = array_of(&values[0].ty);
    fields.extend(values);
    let collected = collected(fields, distinct, filter)?;
    let spec = HirScalar::literal(Datum::String(&spec), SqlType::Text);
    let (func, ty) = match (is_string, joined) {
        (true, SqlType::Bytea) => ("bytes_ordered", SqlType::Bytea),
        (true, text) => ("string_ordered", text),
        (false, _) => ("array_ordered", array_ty),
    };
    func::exact(func, vec![collected, spec], ty).map(|t| t.at(at))
}

pub(super) fn count_without_star(at: usize) -> SqlError {
    let message = "count(*) must be used to call a parameterless aggregate function";
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(at)
}

/// An aggregate that collects records of these fields, of the rows that pass the filter.
pub(super) fn collected(
    fields: Vec<Typed>,
    distinct: bool,
    filter: Option<HirScalar>,
) -> Result<HirScalar, SqlError> {
    let record = super::expr::record(fields)?;
    let expr = match filter {
        None => record.expr,
        Some(filter) => HirScalar::If {
            cond: Box::new(filter),
            then: Box::new(record.expr),
            els: Box::new(HirScalar::null(record.ty.clone())),
        },
    };
    let aggregate = HirAggregate {
        func: AggregateFunc::ArrayAgg {
            element: record.ty.clone(),
        },
        expr,
        distinct,
        ty: record.ty.array_of().nullable(true),
    };
    Ok(HirScalar::Aggregate(Box::new(aggregate)))
}

/// `a` or `d` for the direction, `l` or `f` for where NULLs go.
pub(super) fn order_code(order: &ColumnOrder) -> &'static str {
    match (order.desc, order.nulls_last) {
        (false, true) => "al",
        (false, false) => "af",
        (true, true) => "dl",
        (true, false) => "df",
    }
}

/// The type of an array of such values: of arrays it is one with another dimension.
pub(super) fn array_of(ty: &SqlType) -> SqlType {
    match ty.without_typmod() {
        array @ SqlType::Array(_) => array,
        element => element.array_of(),
    }
}

type Finish = Box<dyn FnOnce(HirScalar) -> Result<HirScalar, SqlError>>;

/// The input to collect so that an array of values can be put in order afterwards: the expression,
/// its type, and the last step.
pub(super) fn ordered_array(
    value: Typed,
    keys: Vec<Typed>,
    order_by: &[ColumnOrder],
) -> Result<(HirScalar, SqlType, Finish), SqlError> {
    // Values alone are collected in their own order.
    let natural = match (keys.as_slice(), order_by) {
        // Arrays are put together in the end.
        _ if matches!(value.ty, SqlType::Array(_)) => false,
        ([], _) => true,
        ([key], [order]) => key.expr == value.expr && !order.desc && order.nulls_last,
        _ => false,
    };
    if natural {
        return Ok((value.expr, value.ty, Box::new(Ok)));
    }
    let array_ty = array_of(&value.ty);
    let spec: String = order_by.iter().map(order_code).collect();
    let mut fields = keys;
    fields.push(value);
    let record = super::expr::record(fields)?;
    let finish = move |collected| {
        let spec = HirScalar::literal(Datum::String(&spec), SqlType::Text);
        cast::call("array_ordered", vec![collected, spec], array_ty)
    };
    Ok((record.expr, record.ty, Box::new(finish)))
}

/// The argument behind VARIADIC, and those before it.
fn variadic(args: &[FunctionArg]) -> Option<(&Expr, &[FunctionArg])> {
    let (last, first) = args.split_last()?;
    Some((variadic_array(last)?, first))
}

/// An argument without a name.
fn plain_arg(arg: &FunctionArg) -> Result<&Expr, SqlError> {
    match arg {
        _ if variadic_array(arg).is_some() => {
            Err(unsupported_feature("VARIADIC in this call").at(position(arg.span())))
        }
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Ok(expr),
        FunctionArg::Unnamed(FunctionArgExpr::Wildcard) => Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "syntax error at or near \"*\"",
        )),
        FunctionArg::Unnamed(
            FunctionArgExpr::QualifiedWildcard(_) | FunctionArgExpr::WildcardWithOptions(_),
        ) => Err(unsupported_feature("a row as an argument of a function")),
        FunctionArg::Named { .. } | FunctionArg::ExprNamed { .. } => {
            Err(unsupported_feature("named arguments of functions").at(position(arg.span())))
        }
    }
}

/// An aggregate that reads columns of an enclosing query and none of its own belongs to that query
/// (SQL:2016, 6.9; PostgreSQL 4.2.7), which is not supported.
pub(super) fn refuse_outer_aggregate(
    args: &[Typed],
    filter: Option<&HirScalar>,
    at: usize,
) -> Result<(), SqlError> {
    let (mut own, mut outer) = (false, false);
    for scalar in args.iter().map(|a| &a.expr).chain(filter) {
        scalar.visit_columns(&mut |c| match c.level {
            0 => own = true,
            _ => outer = true,
        });
    }
    if own || !outer {
        return Ok(());
    }
    let error = unsupported_feature("an aggregate function over columns of an outer query alone");
    Err(error
        .with_hint("It belongs to that outer query: compute it there, in a subquery in FROM.")
        .at(at))
}
