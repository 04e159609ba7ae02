//! Functions that the planner itself knows: of the session, the catalog, and with rules of their
//! own for their arguments.

use crate::func;
use crate::hir::HirScalar;
use crate::plans::Effect;
use crate::query::function::enum_fn::enum_function;
use crate::query::function::lock_fn::lock_function;
use crate::query::function::sequence_fn::sequence_function;
use crate::query::function::sql_function::function_in_sql;
use crate::query::inline::InlineMode;
use crate::query::row_security::Reader;
use crate::query::select::project_set::refuse_table_functions;
use crate::query::{Ctx, QueryContext};
use crate::session::SessionView;
use crate::types::cast::{self, CastContext};
use crate::types::coerce::Typed;
use crate::types::equality::check_comparison;
use plan::scalar::{SECOND_DRAW, Unmaterializable};
use repr::{Datum, SqlError, SqlState, SqlType};
use syntax::error::unsupported_feature;
use syntax::similar::did_you_mean_setting;

/// A number for one call in the text, of one of the two that are drawn for a statement.
fn random_call(qcx: &QueryContext<'_>, draw: u32) -> HirScalar {
    let call = qcx.random_calls.get();
    qcx.random_calls.set(call + 1);
    HirScalar::Unmaterializable(Unmaterializable::Random { call: call | draw })
}

/// `format`, `concat` and `concat_ws` with VARIADIC before their last argument.
pub(crate) fn text_variadic(
    qcx: &QueryContext<'_>,
    name: &str,
    mut args: Vec<Typed>,
    array: Typed,
    at: usize,
) -> Result<Typed, SqlError> {
    if !array.is_unknown() && array.ty.element().is_none() {
        let message = "VARIADIC argument must be an array";
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(array.position));
    }
    // The elements in the text in which they are shown: see `text_form`.
    let array = match array.ty.element() {
        Some(SqlType::Bool | SqlType::Char(_) | SqlType::Inet) => {
            Typed::new(text_form(qcx, array)?, SqlType::Text)
        }
        Some(_) | None => array,
    };
    let texts = SqlType::Text.array_of();
    let array = qcx.coercer().coerce(array, &texts, CastContext::Explicit)?;
    let func = match (name, args.len()) {
        ("format", 1) => "text_format_array",
        ("concat", 0) => {
            let nothing = HirScalar::literal(Datum::String(""), SqlType::Text);
            args.push(Typed::new(nothing, SqlType::Text));
            "array_to_text"
        }
        ("concat_ws", 1) => "array_to_text",
        _ => return Err(unsupported_feature("VARIADIC after other values").at(at)),
    };
    let first = args.remove(0);
    let first = qcx
        .coercer()
        .coerce(first, &SqlType::Text, CastContext::Implicit)?;
    let args = match func {
        "array_to_text" => vec![array, first],
        _ => vec![first, array],
    };
    func::exact(func, args, SqlType::Text).map(|t| t.at(at))
}

/// Functions that are called without parentheses: `current_date`.
pub(crate) fn bare_function(
    qcx: &QueryContext<'_>,
    name: &str,
    at: usize,
) -> Result<Option<Typed>, SqlError> {
    let session = |value: Unmaterializable| {
        let ty = value.typ().ty;
        Typed::new(HirScalar::Unmaterializable(value), ty).at(at)
    };
    Ok(Some(match name {
        "current_timestamp" => session(Unmaterializable::Now),
        "current_date" => now_as(qcx, &SqlType::Date)?.at(at),
        "localtimestamp" => now_as(qcx, &SqlType::Timestamp(None))?.at(at),
        "localtime" => now_as(qcx, &SqlType::Time)?.at(at),
        "current_time" => now_as(qcx, &SqlType::TimeTz(None))?.at(at),
        "current_user" | "current_role" | "user" => session(Unmaterializable::CurrentUser),
        "session_user" => session(Unmaterializable::SessionUser),
        "current_catalog" => session(Unmaterializable::CurrentDatabase),
        "current_schema" => session(Unmaterializable::CurrentSchema),
        _ => return Ok(None),
    }))
}

fn now_as(qcx: &QueryContext<'_>, ty: &SqlType) -> Result<Typed, SqlError> {
    let now = HirScalar::Unmaterializable(Unmaterializable::Now);
    let now = Typed::new(now, SqlType::TimestampTz(None));
    let expr = qcx.coercer().coerce(now, ty, CastContext::Explicit)?;
    Ok(Typed::new(expr, ty.clone()))
}

/// Plans a call with its arguments typed.
pub(crate) fn call_function(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    name: &str,
    mut args: Vec<Typed>,
    at: usize,
) -> Result<Typed, SqlError> {
    if let Some(value) = session_function(qcx, ctx, name, &args, at)? {
        return Ok(value);
    }
    if let Some(value) = sequence_function(qcx, name, &args)? {
        return Ok(value);
    }
    if let Some(value) = lock_function(qcx, name, &args, at)? {
        return Ok(value);
    }
    if let Some(labels) = enum_function(qcx, name, &args, at)? {
        return Ok(labels);
    }
    if let Some(value) = function_in_sql(qcx, name, &args)? {
        return Ok(value.at(at));
    }
    match name {
        // Part of PostgreSQL's grammar.
        "coalesce" | "greatest" | "least" if args.is_empty() => {
            Err(SqlError::syntax(Some(")")).at(at + name.len() + "(".len()))
        }
        "coalesce" => {
            let parts = args.iter().map(|a| &a.expr);
            refuse_table_functions(qcx, parts, "COALESCE")?;
            unified(qcx, "coalesce", "COALESCE", args)
        }
        "greatest" | "least" => {
            let (func, place) = if name == "greatest" {
                ("greatest", "GREATEST")
            } else {
                ("least", "LEAST")
            };
            let ty =
                crate::types::common_type(&Vec::from_iter(args.iter().map(|arg| arg.ty.clone())));
            if let Some(ty) = ty
                && let Some(order) = qcx.collations().order(&args, &ty)?
            {
                let (values, ty) = qcx.coercer().unify(args, place)?;
                let pairs = values
                    .into_iter()
                    .map(|value| order.pair(Typed::new(value, ty.clone())));
                let extreme = unified(qcx, func, place, pairs.collect())?;
                return Ok(crate::types::text_order::TextOrder::value_of(
                    extreme.expr,
                    ty,
                ));
            }
            let extreme = unified(qcx, func, place, args)?;
            check_comparison(&extreme.ty)?;
            Ok(extreme)
        }
        "nullif" if args.len() == 2 => nullif(qcx, args, at),
        "current_timestamp" | "localtimestamp" | "current_time" | "localtime"
            if args.len() == 1 =>
        {
            let Some(Datum::Int32(digits @ 0..)) = args[0].expr.as_literal() else {
                return Err(SqlError::syntax(None).at(args[0].position));
            };
            let digits = crate::types::precision(Some(digits as u64))?;
            let ty = match name {
                "current_timestamp" => SqlType::TimestampTz(digits),
                "current_time" => SqlType::TimeTz(digits),
                "localtimestamp" => SqlType::Timestamp(digits),
                _ => digits.map_or(SqlType::Time, SqlType::TimeDigits),
            };
            Ok(now_as(qcx, &ty)?.at(at))
        }
        "gen_salt" => gen_salt(qcx, args, at),
        "row" => {
            let mut fields = vec![];
            for arg in args {
                fields.push(qcx.coercer().concrete(arg)?);
            }
            crate::query::expr::record(fields)
        }
        // Truncation of the second of two timestamps to midnight of today is `age` of one.
        "age" if args.len() == 1 => {
            let today = now_as(qcx, &SqlType::Date)?;
            let midnight =
                qcx.coercer()
                    .coerce(today, &SqlType::TimestampTz(None), CastContext::Implicit)?;
            let midnight = Typed::new(midnight, SqlType::TimestampTz(None));
            func::call(&qcx.coercer(), "age", vec![midnight, args.remove(0)], at)
        }
        "quote_literal" | "quote_nullable" if args.len() == 1 && !args[0].is_unknown() => {
            let arg = args.remove(0);
            let text = qcx
                .coercer()
                .coerce(arg, &SqlType::Text, CastContext::Explicit)?;
            let text = vec![Typed::new(text, SqlType::Text)];
            func::call(&qcx.coercer(), name, text, at)
        }
        // A fraction shows in bytes only.
        "pg_size_pretty" if matches!(args.as_slice(), [size] if matches!(size.ty, SqlType::Numeric(_))) =>
        {
            let coercer = qcx.coercer();
            let size = args.remove(0);
            let whole = func::call(&coercer, "trunc", vec![size.clone()], at)?;
            let whole = coercer.coerce(whole, &SqlType::Int64, CastContext::Explicit)?;
            let whole = vec![Typed::new(whole, SqlType::Int64)];
            let pretty = func::call(&coercer, name, whole, at)?;
            let unit = HirScalar::literal(Datum::String(" bytes"), SqlType::Text);
            let unit = Typed::new(unit, SqlType::Text);
            let bytes = func::binary(&coercer, "||", size.clone(), unit, at)?;
            let limit = HirScalar::literal(Datum::Int32(10 * 1024), SqlType::Int32);
            let limit = Typed::new(limit, SqlType::Int32);
            let magnitude = func::call(&coercer, "abs", vec![size], at)?;
            let is_small = func::binary(&coercer, "<", magnitude, limit, at)?;
            let expr = HirScalar::If {
                cond: Box::new(is_small.expr),
                then: Box::new(bytes.expr),
                els: Box::new(pretty.expr),
            };
            Ok(Typed::new(expr, SqlType::Text).at(at))
        }
        // Arguments of any type in their text form.
        "concat" | "concat_ws" | "format" => {
            let mut texts = vec![];
            for (i, arg) in args.into_iter().enumerate() {
                // The separator, or format, is a text like any other.
                let text = match (name, i) {
                    ("concat_ws" | "format", 0) => {
                        qcx.coercer()
                            .coerce(arg, &SqlType::Text, CastContext::Implicit)?
                    }
                    (_, _) => text_form(qcx, arg)?,
                };
                texts.push(Typed::new(text, SqlType::Text));
            }
            func::call(&qcx.coercer(), name, texts, at)
        }
        _ if name.starts_with("jsonb_path_") && name.ends_with("_tz") => {
            Err(unsupported_feature(format!("the function {name}")).at(at))
        }
        "show_limit" if !qcx.session.catalog.level.has(repr::Feature::TextSearch) => {
            Err(crate::mir::level::not_yet("function show_limit").at(at))
        }
        "get_current_ts_config" if args.is_empty() => Ok(Typed::new(
            func::text_search::default_configuration(qcx.session),
            SqlType::RegConfig,
        )
        .at(at)),
        "show_limit" if args.is_empty() => Ok(Typed::new(
            func::text_search::threshold("", SqlType::Float32),
            SqlType::Float32,
        )
        .at(at)),
        "ts_rewrite" if args.len() == 2 => {
            let hint = "Call ts_rewrite with a target and a substitute.";
            Err(unsupported_feature("ts_rewrite with the text of a query")
                .with_hint(hint)
                .at(at))
        }
        "timestamptz" if args.len() == 2 && matches!(args[1].ty, SqlType::TimeTz(_)) => {
            let date =
                qcx.coercer()
                    .coerce(args.remove(0), &SqlType::Date, CastContext::Implicit)?;
            let parts = vec![date, args.remove(0).expr];
            func::exact("datetimetz_timestamptz", parts, SqlType::TimestampTz(None))
        }
        "timestamp" | "timestamptz" if args.len() == 2 => {
            let (coercer, ty) = (qcx.coercer(), SqlType::Timestamp(None));
            let types: Vec<SqlType> = args.iter().map(|arg| arg.ty.clone()).collect();
            let mut parts = vec![];
            for (arg, ty) in args.into_iter().zip([SqlType::Date, SqlType::Time]) {
                let part = coercer.try_coerce(arg, &ty, CastContext::Implicit);
                parts.push(part.map_err(|_| func::no_function(name, &types, at))?);
            }
            cast_function(qcx, name, func::exact("datetime_timestamp", parts, ty)?, at)
        }
        // A type's name as a function is a cast, if no function has the name.
        _ if func::overloads(name).is_empty() && args.len() == 1 => {
            cast_function(qcx, name, args.remove(0), at)
        }
        _ => func::call(&qcx.coercer(), name, args, at),
    }
}

fn gen_salt(qcx: &QueryContext<'_>, args: Vec<Typed>, at: usize) -> Result<Typed, SqlError> {
    let types: Vec<SqlType> = args.iter().map(|arg| arg.ty.clone()).collect();
    let missing = || func::no_function("gen_salt", &types, at);
    if !matches!(args.len(), 1 | 2) {
        return Err(missing());
    }
    let mut parts = vec![random_call(qcx, 0), random_call(qcx, SECOND_DRAW)];
    for (arg, ty) in args.into_iter().zip([SqlType::Text, SqlType::Int32]) {
        let part = qcx.coercer().try_coerce(arg, &ty, CastContext::Implicit);
        parts.push(part.map_err(|_| missing())?);
    }
    func::exact("salt_of_random", parts, SqlType::Text)
}

/// The text in which a value is shown, which for some types is not that of a cast.
pub(crate) fn text_form(qcx: &QueryContext<'_>, arg: Typed) -> Result<HirScalar, SqlError> {
    match arg.ty {
        // With its padding.
        SqlType::Char(_) => cast::call("relabel", vec![arg.expr], SqlType::Text),
        // Without the prefix of a single host.
        SqlType::Inet => cast::call("cast_to_text", vec![arg.expr], SqlType::Text),
        // `t` or `f`.
        SqlType::Bool => cast::call("cast_to_text", vec![arg.expr], SqlType::Name),
        _ => qcx
            .coercer()
            .coerce(arg, &SqlType::Text, CastContext::Explicit),
    }
}

fn cast_function(
    qcx: &QueryContext<'_>,
    name: &str,
    arg: Typed,
    at: usize,
) -> Result<Typed, SqlError> {
    // `field(row)` is `(row).field`. Not in definitions, whose text would not follow a RENAME.
    if let Some(i) = arg
        .names
        .fields()
        .iter()
        .position(|field| field.name == name)
        && arg.ty.fields().is_some_and(|types| i < types.len())
        && !qcx.stored
    {
        if qcx.rewritten.is_some() {
            let error = unsupported_feature("a field written as a function in a definition");
            return Err(error.with_hint("Write (row).field.").at(at));
        }
        return crate::query::expr::record::numbered(&arg, i);
    }
    let missing = || func::no_function(name, std::slice::from_ref(&arg.ty), at);
    let ty = SqlType::from_typname(name).ok_or_else(missing)?;
    // `text(row)` would hide a misspelled field.
    if !qcx.stored && arg.ty.fields().is_some() && cast::is_string(&ty) {
        return Err(missing());
    }
    let expr = qcx
        .coercer()
        .try_coerce(arg.clone(), &ty, CastContext::Explicit)
        .map_err(|e| match e {
            crate::types::coerce::CoerceError::NoCast { .. } => missing(),
            crate::types::coerce::CoerceError::Other(error) => error,
        })?;
    Ok(Typed::new(expr, ty))
}

fn unified(
    qcx: &QueryContext<'_>,
    func: &'static str,
    place: &str,
    args: Vec<Typed>,
) -> Result<Typed, SqlError> {
    let (args, ty) = qcx.coercer().unify(args, place)?;
    func::exact(func, args, ty)
}

/// `nullif(a, b)` compares as `=` does, and has the type that `a` is compared as.
fn nullif(qcx: &QueryContext<'_>, args: Vec<Typed>, at: usize) -> Result<Typed, SqlError> {
    let [left, right]: [Typed; 2] = args.try_into().expect("the caller counted");
    let left = match nullif_type(&left.ty, &right.ty) {
        Some(ty) => {
            let at = left.position;
            let value = qcx.coercer().coerce(left, &ty, CastContext::Implicit)?;
            Typed::new(value, ty).at(at)
        }
        None => qcx.coercer().concrete(left)?,
    };
    let ty = left.ty.clone();
    let mut operands = crate::query::expr::operands::Operands::default();
    let left = operands.add_typed(left);
    let equal = func::binary(&qcx.coercer(), "=", left.clone(), right, at)?;
    let value = HirScalar::If {
        cond: Box::new(equal.expr),
        then: Box::new(HirScalar::null(ty.clone())),
        els: Box::new(left.expr),
    };
    Ok(Typed::new(operands.around(value, &ty), ty))
}

/// The OID of the schema for temporary objects; 0 if the session has none.
fn own_temporary_schema(session: &SessionView<'_>) -> Typed {
    let own = session.temporary;
    let oid = own.and_then(|schema| u32::try_from(schema.id.0).ok());
    let literal = HirScalar::literal(Datum::Oid(oid.unwrap_or(0)), SqlType::Oid);
    Typed::new(literal, SqlType::Oid)
}

/// Whether it is the schema for temporary objects of another session.
fn is_other_temporary(qcx: &QueryContext<'_>, schema: Typed, at: usize) -> Result<Typed, SqlError> {
    let coercer = qcx.coercer();
    let schema = coercer.coerce(schema, &SqlType::Oid, CastContext::Implicit)?;
    let schema = Typed::new(schema, SqlType::Oid);
    let name = coercer.coerce(
        schema.clone(),
        &SqlType::RegNamespace,
        CastContext::Explicit,
    )?;
    let name = Typed::new(name, SqlType::RegNamespace);
    let name = coercer.coerce(name, &SqlType::Text, CastContext::Explicit)?;
    let pattern = HirScalar::literal(Datum::String("^pg_temp_[0-9]+$"), SqlType::Text);
    let pattern = Typed::new(pattern, SqlType::Text);
    let name = Typed::new(name, SqlType::Text);
    let is_temporary = func::binary(&coercer, "~", name, pattern, at)?;
    let own = own_temporary_schema(qcx.session);
    let is_other = func::binary(&coercer, "<>", schema, own, at)?;
    let value = HirScalar::If {
        cond: Box::new(is_temporary.expr),
        then: Box::new(is_other.expr),
        els: Box::new(HirScalar::literal(Datum::FALSE, SqlType::Bool)),
    };
    Ok(Typed::new(value, SqlType::Bool))
}

fn session_function(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    name: &str,
    args: &[Typed],
    at: usize,
) -> Result<Option<Typed>, SqlError> {
    let session = |value: Unmaterializable| {
        let ty = value.typ().ty;
        Ok(Some(Typed::new(HirScalar::Unmaterializable(value), ty)))
    };
    match (name, args.len()) {
        // A loop may wait for the clock.
        ("clock_timestamp", 0)
            if qcx.params.borrow().scope.is_some()
                && qcx.inlining.mode == InlineMode::Statement =>
        {
            session(Unmaterializable::Clock)
        }
        // All of them are the time at which the transaction began: a statement never sees time
        // pass.
        ("now" | "transaction_timestamp" | "statement_timestamp" | "clock_timestamp", 0) => {
            session(Unmaterializable::Now)
        }
        ("mz_now", 0) => session(Unmaterializable::MzNow),
        ("current_database", 0) => session(Unmaterializable::CurrentDatabase),
        ("current_schema", 0) => session(Unmaterializable::CurrentSchema),
        ("current_user" | "user", 0) => session(Unmaterializable::CurrentUser),
        ("session_user", 0) => session(Unmaterializable::SessionUser),
        // All clients come by TCP, to the port that is the setting of this name.
        ("inet_server_port", 0) => {
            let port = Unmaterializable::Setting("port".to_owned());
            let port = Typed::new(HirScalar::Unmaterializable(port), SqlType::Text);
            let expr = qcx
                .coercer()
                .coerce(port, &SqlType::Int32, CastContext::Explicit)?;
            Ok(Some(Typed::new(expr, SqlType::Int32)))
        }
        ("random", 0) => {
            let drawn = random_call(qcx, 0);
            Ok(Some(Typed::new(drawn, SqlType::Float64)))
        }
        ("gen_random_uuid" | "uuid_generate_v4", 0) => {
            let drawn = vec![random_call(qcx, 0), random_call(qcx, SECOND_DRAW)];
            let uuid = cast::call("uuid_of_random", drawn, SqlType::Uuid)?;
            Ok(Some(Typed::new(uuid, SqlType::Uuid)))
        }
        ("version", 0) => session(Unmaterializable::Version),
        ("pg_backend_pid", 0) => session(Unmaterializable::BackendPid),
        ("current_schemas", 1) => {
            let implicit =
                qcx.coercer()
                    .coerce(args[0].clone(), &SqlType::Bool, CastContext::Implicit)?;
            match implicit.as_literal() {
                Some(Datum::Bool(include_implicit)) => {
                    session(Unmaterializable::CurrentSchemas { include_implicit })
                }
                _ => Err(
                    unsupported_feature("current_schemas of a value that is not constant").at(at),
                ),
            }
        }
        ("pg_typeof", 1) => {
            let oid = args[0].ty.oid();
            let literal = HirScalar::literal(Datum::Oid(oid), SqlType::RegType);
            // A set-returning function in the argument still makes its rows.
            let value = match &args[0].expr {
                set if set.has_table_func() => HirScalar::If {
                    cond: Box::new(HirScalar::call("is_null", vec![set.clone()], SqlType::Bool)),
                    then: Box::new(literal.clone()),
                    els: Box::new(literal),
                },
                _ => literal,
            };
            Ok(Some(Typed::new(value, SqlType::RegType)))
        }
        ("current_setting", 1 | 2) => current_setting(qcx, args, at),
        ("pg_client_encoding", 0) => {
            let value = qcx.session.settings.get("client_encoding");
            let value = value.unwrap_or_else(|| "UTF8".to_owned());
            let literal = HirScalar::literal(Datum::String(&value), SqlType::Name);
            Ok(Some(Typed::new(literal, SqlType::Name)))
        }
        ("pg_my_temp_schema", 0) => Ok(Some(own_temporary_schema(qcx.session))),
        ("pg_is_other_temp_schema", 1) => is_other_temporary(qcx, args[0].clone(), at).map(Some),
        ("set_config", 3) => set_config(qcx, ctx, args, at).map(Some),
        ("pg_sleep", 1) => pg_sleep(qcx, ctx, args, at).map(Some),
        // Only the effect is recorded here. The value comes from the function's SQL definition.
        ("pg_export_snapshot", 0) => {
            check_effect(ctx, name, at)?;
            qcx.effects.borrow_mut().push(Effect::ExportSnapshot);
            Ok(None)
        }
        _ => Ok(None),
    }
}

/// The value of a setting; a name that is not a constant is looked up when the call is evaluated.
fn current_setting(
    qcx: &QueryContext<'_>,
    args: &[Typed],
    at: usize,
) -> Result<Option<Typed>, SqlError> {
    let Some(name) = args[0].constant_text() else {
        return Ok(None);
    };
    let missing_ok = match args.get(1) {
        None => false,
        Some(flag) => {
            let flag = qcx
                .coercer()
                .coerce(flag.clone(), &SqlType::Bool, CastContext::Implicit)?;
            flag.as_literal() == Some(Datum::TRUE)
        }
    };
    let settings = qcx.session.settings;
    let lower = name.to_lowercase();
    let message = format!("unrecognized configuration parameter \"{name}\"");
    let error = SqlError::new(SqlState::UNDEFINED_OBJECT, message);
    let is_required = !missing_ok && settings.are_known();
    // The sessions that use a definition may have a custom setting that this one lacks.
    let is_read_now = !name.contains('.') || qcx.inlining.mode == InlineMode::Statement;
    if is_required && is_read_now && settings.get(&lower).is_none() {
        let error = error.at(at);
        return Err(match settings.similar(&lower) {
            Some(similar) => error.with_hint(did_you_mean_setting(&similar)),
            None => error,
        });
    }
    // The setting may have changed by the time the plan is reused or the view is read.
    let mut value = HirScalar::Unmaterializable(Unmaterializable::Setting(lower));
    let is_in_policy = qcx.reader.as_ref().is_some_and(Reader::is_in_policy);
    if is_required && name.contains('.') || is_in_policy && !missing_ok {
        // Another session that uses the plan may lack a custom setting.
        let missing = HirScalar::Literal(Err(error), SqlType::Text.nullable(true));
        value = HirScalar::call("coalesce", vec![value, missing], SqlType::Text);
    }
    Ok(Some(Typed::new(value, SqlType::Text)))
}

/// A function that acts may only be called once per statement, not once per row.
fn check_effect(ctx: &Ctx<'_>, name: &str, at: usize) -> Result<(), SqlError> {
    let once = ctx.scope.columns.is_empty()
        && ctx.places().nth(1).is_none()
        && matches!(ctx.clause, "SELECT" | "FROM");
    if once {
        Ok(())
    } else {
        Err(unsupported_feature(format!("{name} in a query over rows")).at(at))
    }
}

fn set_config(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    args: &[Typed],
    at: usize,
) -> Result<Typed, SqlError> {
    let local = qcx
        .coercer()
        .coerce(args[2].clone(), &SqlType::Bool, CastContext::Implicit)?;
    let constants = (
        args[0].constant_text(),
        args[1].constant_text(),
        local.as_literal(),
    );
    let (true, (Some(name), Some(value), Some(Datum::Bool(local)))) =
        (check_effect(ctx, "set_config", at).is_ok(), constants)
    else {
        return set_config_of_rows(qcx, args, local.clone());
    };
    qcx.effects.borrow_mut().push(Effect::SetConfig {
        name: name.to_lowercase(),
        value: value.to_owned(),
        local,
    });
    let literal = HirScalar::literal(Datum::String(value), SqlType::Text);
    Ok(Typed::new(literal, SqlType::Text))
}

/// Each row that is evaluated asks for a change.
fn set_config_of_rows(
    qcx: &QueryContext<'_>,
    args: &[Typed],
    local: HirScalar,
) -> Result<Typed, SqlError> {
    let mut all = vec![];
    for arg in &args[..2] {
        let text = qcx
            .coercer()
            .coerce(arg.clone(), &SqlType::Text, CastContext::Implicit)?;
        all.push(text);
    }
    all.push(local);
    func::exact("set_config_by_name", all, SqlType::Text)
}

fn pg_sleep(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    args: &[Typed],
    at: usize,
) -> Result<Typed, SqlError> {
    check_effect(ctx, "pg_sleep", at)?;
    let seconds =
        qcx.coercer()
            .coerce(args[0].clone(), &SqlType::Float64, CastContext::Implicit)?;
    let seconds = crate::lower::lower_scalar(seconds, &[])?;
    qcx.effects.borrow_mut().push(Effect::Sleep(seconds));
    let nothing = HirScalar::literal(Datum::String(""), SqlType::Void);
    Ok(Typed::new(nothing, SqlType::Void))
}

/// The type that the first argument of nullif takes from the second, if it does: where it has none,
/// and where an integer meets another kind of number.
fn nullif_type(left: &SqlType, right: &SqlType) -> Option<SqlType> {
    let integer = |ty: &SqlType| matches!(ty, SqlType::Int16 | SqlType::Int32 | SqlType::Int64);
    let float = |ty: &SqlType| matches!(ty, SqlType::Float32 | SqlType::Float64);
    let numeric = |ty: &SqlType| matches!(ty, SqlType::Numeric(_));
    match (left, right) {
        (SqlType::Unknown, SqlType::Unknown) => None,
        (SqlType::Unknown, right) => Some(right.without_typmod()),
        (left, right) if integer(left) && numeric(right) => Some(SqlType::Numeric(None)),
        (left, right) if (integer(left) || numeric(left)) && float(right) => Some(SqlType::Float64),
        _ => None,
    }
}

/// A call of a built-in function outside of any query.
pub(crate) fn call_builtin(
    qcx: &QueryContext<'_>,
    name: &str,
    args: Vec<Typed>,
) -> Result<Typed, SqlError> {
    let scope = crate::scope::Scope::default();
    call_function(
        qcx,
        &Ctx::new(&scope, crate::query::Env::root(), "CREATE AGGREGATE"),
        name,
        args,
        0,
    )
}
