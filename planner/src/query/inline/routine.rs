//! Calls that are not inlined as queries. A routine runs in one of three ways:
//!
//! | function | its body | who runs it |
//! |---|---|---|
//! | `routine` | needs no session | whoever evaluates the expression |
//! | `read_routine` | only reads | the session, once for equal arguments, in no order |
//! | `call_routine` | may do anything | the session, for one row after another |
//!
//! A dataflow can only use the first. The queries of a body become subqueries there.
//!
//! A set is an array of records with one field.

use super::overload::{self, Call};
use super::{BodyPlan, InlineMode};
use crate::hir::{Hir, HirScalar};
use crate::query::function::sequence_fn::count_routine_call;
use crate::query::{Ctx, Env, QueryContext};
use crate::routine::effects::{has_effects, may_send_notices, raises_notices};
use crate::routine::pure::{self, SetForm};
use crate::routine::{Signature, ValueType};
use crate::scope::Scope;
use crate::signature::described;
use crate::types::coerce::Typed;
use crate::types::fields::FieldNames;
use catalog::functions::{Language, TypeRef, UserFunction, Volatility};
use repr::{Feature, SqlError, SqlState, SqlType};
use syntax::ast::sql::{Function, FunctionArguments};
use syntax::error::unsupported_feature;

const UNDEFINED: [SqlState; 3] = [
    SqlState::UNDEFINED_TABLE,
    SqlState::UNDEFINED_FUNCTION,
    SqlState::UNDEFINED_OBJECT,
];

pub(super) fn check_is_function(qcx: &QueryContext<'_>, call: &Call) -> Result<(), SqlError> {
    let error = if call.function.is_procedure() {
        let message = format!(
            "{} is a procedure",
            described(qcx.session.catalog, &call.function)
        );
        SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .with_hint("To call a procedure, use CALL.")
    } else if call.function.as_aggregate().is_some() {
        let message = "aggregate functions are not allowed here";
        SqlError::new(SqlState::GROUPING_ERROR, message)
    } else if call.function.returns == TypeRef::Trigger {
        let message = "trigger functions can only be called as triggers";
        SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
    } else {
        return Ok(());
    };
    Err(error.at(call.at))
}

/// The result of `inline` if the body can take the place of the call. Otherwise the inner error is the
/// value of a call of the routine. `columns` is the column definition list.
pub(super) fn unless_inlined<T>(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    call: &Call,
    columns: Option<&[(String, SqlType)]>,
    inline: impl FnOnce() -> Result<T, SqlError>,
) -> Result<Result<T, Typed>, SqlError> {
    if !qcx.session.catalog.level.has(Feature::Routines) {
        return inline().map(Ok);
    }
    let (before, effects) = (qcx.sequence_use.get(), qcx.effects.borrow().len());
    let mut refusal = None;
    let is_recursive = qcx.inlining.is_in_body_of(&call.function);
    if is_recursive
        && qcx.inlining.pure_routine.is_none()
        && qcx.inlining.mode != InlineMode::Validation
    {
        // The outer call then runs as a routine, which may call itself.
        return Err(unsupported_feature(format!(
            "the recursive function {} here",
            call.function.name
        ))
        .with_hint("Write the recursion as WITH RECURSIVE.")
        .at(call.at));
    }
    let is_validated = qcx.inlining.mode == InlineMode::Validation;
    if call.function.is_of_level_2() && (is_validated || !is_recursive) {
        match inline() {
            // A subquery is evaluated once for all rows that give it the same values.
            Ok(_) if qcx.sequence_use.get().routines > before.routines => {}
            Err(error) if error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED => {
                refusal = Some(error)
            }
            // The writer's search path may lead to the name.
            Err(error)
                if ctx.clause.starts_with("DEFAULT") && UNDEFINED.contains(&error.sqlstate) => {}
            inlined => return inlined.map(Ok),
        }
        qcx.sequence_use.set(before);
        qcx.effects.borrow_mut().truncate(effects);
    }
    let value = routine_value(qcx, ctx, call, columns);
    value.map(Err).map_err(|error| refusal.unwrap_or(error))
}

fn signature_of(
    qcx: &QueryContext<'_>,
    call: &Call,
    columns: Option<&[(String, SqlType)]>,
) -> Signature {
    let (catalog, function) = (qcx.session.catalog, &*call.function);
    let arguments = function.called_with().zip(&call.args);
    let arguments = arguments.map(|(parameter, value)| match parameter.ty {
        TypeRef::Record | TypeRef::Builtin(SqlType::AnyElement | SqlType::AnyArray) => {
            ValueType::of_value(qcx.collations(), value)
        }
        ref declared => ValueType::of_signature(catalog, declared, &call.element),
    });
    let mut signature = Signature::new(
        catalog,
        function,
        arguments.collect(),
        call.element.clone(),
        columns,
    );
    signature.collation = call.collation_in_body();
    signature
}

fn routine_value(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    call: &Call,
    columns: Option<&[(String, SqlType)]>,
) -> Result<Typed, SqlError> {
    let args = call.args.iter().map(|arg| arg.expr.clone()).collect();
    let value = value_of(
        qcx,
        ctx,
        &call.function,
        &signature_of(qcx, call, columns),
        args,
    );
    value
        .map(|value| call.with_names(value))
        .map_err(|error| error.at(call.at))
}

pub(super) fn value_of(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    function: &UserFunction,
    signature: &Signature,
    mut args: Vec<HirScalar>,
) -> Result<Typed, SqlError> {
    let mut result = signature.result.clone();
    if function.returns_set {
        let names = FieldNames::of_row([result.names]);
        result = ValueType::from(SqlType::Record(vec![result.ty]).array_of()).named(names);
    }
    if let Some(again) = pure::recursion(qcx, signature, &args, &result.ty) {
        return Ok(result.value(again));
    }
    let func = if qcx.inlining.mode == InlineMode::Validation {
        "read_routine"
    } else if ctx.clause.starts_with("DEFAULT") && may_send_notices(qcx.session.catalog, function) {
        // The plan of a default is stored, and the routines in stored plans send no notices.
        session_function(qcx, ctx, function)?
    } else {
        match pure::plan(qcx, function, signature, SetForm::Array) {
            Ok(pure) => return Ok(result.value(pure.call(args, result.ty.clone()))),
            Err(refusal) if qcx.inlining.is_maintained.get() => return Err(refusal),
            Err(_) => session_function(qcx, ctx, function)?,
        }
    };
    args.insert(0, signature.literal());
    Ok(result.value(HirScalar::call(func, args, result.ty.clone())))
}

/// The rows of a set-returning routine in a dataflow, in no order, as a subquery of the caller.
pub(super) fn maintained_rows(
    qcx: &QueryContext<'_>,
    call: &Call,
    columns: Option<&[(String, SqlType)]>,
) -> Result<Option<BodyPlan>, SqlError> {
    let function = &*call.function;
    if !qcx.inlining.is_maintained.get()
        || function.is_of_level_2()
        || qcx.inlining.is_in_body_of(function)
    {
        return Ok(None);
    }
    let signature = signature_of(qcx, call, columns);
    let pure = pure::plan(qcx, function, &signature, SetForm::Relation)
        .map_err(|error| error.at(call.at))?;
    let args = call.args.iter().map(|arg| arg.expr.clone()).collect();
    if may_order_rows(function) {
        qcx.inlining.has_dropped_order.set(true);
    }
    Ok(Some(BodyPlan {
        hir: pure.rows(qcx, args, &signature.result.ty)?,
        order: vec![],
        value: signature.result.value(HirScalar::column(0)),
    }))
}

/// Whether the body may have ORDER BY or RETURN NEXT.
fn may_order_rows(function: &UserFunction) -> bool {
    let mut words = function
        .body
        .sql
        .split(|c: char| !c.is_alphanumeric() && c != '_');
    words.any(|word| word.eq_ignore_ascii_case("order") || word.eq_ignore_ascii_case("next"))
}

/// The function by which the session is asked for the value.
fn session_function(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    function: &UserFunction,
) -> Result<&'static str, SqlError> {
    let (name, clause) = (&function.name, ctx.clause);
    if ["check", "column", "index", "trigger"]
        .iter()
        .any(|word| clause.starts_with(word))
    {
        return Err(unsupported_feature(format!(
            "a call of {name}, which runs statements, in {clause}"
        ))
        .with_hint("Here a function may only compute with its arguments."));
    }
    let is_volatile = function.options.volatility == Volatility::Volatile;
    let is_by_row = if clause.starts_with("DEFAULT") {
        true
    } else if qcx.inlining.mode == InlineMode::Statement {
        is_volatile || function.language == Language::Plpgsql && raises_notices(function)
    } else if has_effects(qcx.session.catalog, function) {
        return Err(unsupported_feature(format!(
            "the volatile function {name} in a view or a policy"
        ))
        .with_hint("If it neither writes nor draws random values, declare it STABLE."));
    } else {
        false
    };
    if !is_by_row {
        return Ok("read_routine");
    }
    count_routine_call(qcx);
    Ok("call_routine")
}

/// One row with the signature of a procedure and the arguments of CALL, and that signature.
pub(crate) fn procedure_call(
    qcx: &QueryContext<'_>,
    written: &Function,
) -> Result<(Hir, Signature), SqlError> {
    let scope = Scope::default();
    let ctx = Ctx::new(&scope, Env::root(), "CALL arguments");
    let args = match &written.args {
        FunctionArguments::List(list) => &list.args[..],
        FunctionArguments::None | FunctionArguments::Subquery(_) => &[],
    };
    let call = overload::resolve(qcx, &ctx, &written.name, args, false);
    let call = match call.map_err(|error| as_of_procedure(&error))? {
        Some(call) if call.function.is_procedure() => call,
        Some(call) => {
            let message = format!(
                "{} is not a procedure",
                described(qcx.session.catalog, &call.function)
            );
            let error = SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(call.at);
            return Err(error.with_hint("To call a function, use SELECT."));
        }
        None => {
            let message = format!("procedure {} does not exist", written.name);
            return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
        }
    };
    let outputs = call
        .function
        .called_with()
        .enumerate()
        .filter(|(_, of)| of.mode.is_output());
    let mut signature = signature_of(qcx, &call, None);
    signature.outputs = outputs
        .map(|(at, _)| call.places.iter().position(|to| *to == at))
        .collect();
    let values = call.args.into_iter().map(|arg| arg.expr);
    let row = Hir::unit().map([signature.literal()].into_iter().chain(values).collect());
    Ok((row, signature))
}

fn as_of_procedure(error: &SqlError) -> SqlError {
    match error.message.strip_prefix("function ") {
        Some(rest) => error.clone().with_message(format!("procedure {rest}")),
        None => error.clone(),
    }
}
