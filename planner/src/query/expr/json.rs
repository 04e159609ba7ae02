//! JSON in queries: subscripts, aggregates, functions in FROM.

use super::array::wrong_part;
use super::literal::unknown_text;
use crate::func::{self, json};
use crate::hir::HirScalar;
use crate::query::expr::array::assign_array_part;
use crate::query::expr::domain::declared_value;
use crate::query::expr::plan_expr;
use crate::query::function::catalog_fn::text_variadic;
use crate::query::function::populate::row_with_domains;
use crate::query::function::table_function::{Returns, TableCall};
use crate::query::function::{collected, function_args, order_code};
use crate::query::{Ctx, Env, QueryContext, needs};
use crate::scope::Scope;
use crate::types::cast::{self, CastContext};
use crate::types::coerce::{CoerceError, Typed};
use crate::types::fields::FieldNames;
use crate::types::resolve_type;
use plan::TableFunc;
use plan::mir::ColumnOrder;
use plan::scalar::func::{JsonRows, RecordColumn};
use repr::{Datum, SqlError, SqlState, SqlType};
use syntax::ast::position;
use syntax::ast::sql::{
    AccessExpr, DataType, Expr, FunctionArg, FunctionArgExpr, Spanned, Subscript, Value,
};
use syntax::error::unsupported_feature;
use syntax::name::Name;

/// The aggregates that make one JSON value of many rows.
pub(crate) fn is_json_aggregate(name: &str) -> bool {
    matches!(
        name,
        "json_agg" | "jsonb_agg" | "json_object_agg" | "jsonb_object_agg"
    )
}

/// Fails for the constructors and queries of SQL/JSON that PostgreSQL has from version 16 on.
pub(crate) fn refuse_newer(name: &str) -> Result<(), SqlError> {
    let instead = match name {
        "json_array" | "json_scalar" | "json_serialize" => "json_build_array and to_json",
        "json_arrayagg" | "json_objectagg" => "json_agg and json_object_agg",
        "json_exists" | "json_query" | "json_value" => {
            "jsonb_path_exists, jsonb_path_query and the operator ->>"
        }
        _ => return Ok(()),
    };
    Err(unsupported_feature(format!("the function {name}")).with_hint(format!("Use {instead}.")))
}

/// The names of the arguments of functions that are often called with names.
pub(crate) fn parameters(function: &str) -> Option<&'static [&'static str]> {
    Some(match function {
        "jsonb_path_exists"
        | "jsonb_path_match"
        | "jsonb_path_query"
        | "jsonb_path_query_array"
        | "jsonb_path_query_first" => &["target", "path", "vars", "silent"],
        "jsonb_set" => &["jsonb_in", "path", "replacement", "create_if_missing"],
        "jsonb_set_lax" => &[
            "jsonb_in",
            "path",
            "replacement",
            "create_if_missing",
            "null_value_treatment",
        ],
        "jsonb_insert" => &["jsonb_in", "path", "replacement", "insert_after"],
        _ => return None,
    })
}

/// The default of an omitted argument; `None` if the argument is required.
pub(crate) fn default_of(parameter: &str) -> Option<Typed> {
    let bool = |value| Some(Typed::bool(HirScalar::bool(value)));
    match parameter {
        "vars" => Some(unknown_text("{}")),
        "null_value_treatment" => Some(unknown_text("use_json_null")),
        "create_if_missing" => bool(true),
        "silent" | "insert_after" => bool(false),
        "years" | "months" | "weeks" | "days" | "hours" | "mins" | "secs" => {
            let zero = HirScalar::literal(Datum::Int32(0), SqlType::Int32);
            Some(Typed::new(zero, SqlType::Int32))
        }
        _ => None,
    }
}

/// Fails if a row is not what the definition after AS says.
fn check_row(types: &[SqlType], defined: &[(String, SqlType)]) -> Result<(), SqlError> {
    let detail = if types.len() != defined.len() {
        let attributes = if types.len() == 1 {
            "attribute"
        } else {
            "attributes"
        };
        format!(
            "Returned row contains {} {attributes}, but query expects {}.",
            types.len(),
            defined.len()
        )
    } else {
        let mut pairs = (1..).zip(types.iter().zip(defined));
        let Some((place, (ty, (_, wanted)))) = pairs.find(|(_, (ty, (_, d)))| !ty.same_base(d))
        else {
            return Ok(());
        };
        format!(
            "Returned type {} at ordinal position {place}, but query expects {}.",
            ty.base_name(),
            wanted.base_name()
        )
    };
    let message = "function return row and query-specified return row do not match";
    Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_detail(detail))
}

pub(crate) fn is_json_table_function(name: &str) -> bool {
    matches!(
        name.strip_prefix("jsonb_")
            .or_else(|| name.strip_prefix("json_")),
        Some("each" | "each_text" | "array_elements" | "array_elements_text" | "object_keys")
    ) || name == "jsonb_path_query"
}

/// Functions whose columns are those of a definition after AS, or of a row that is given.
pub(crate) fn is_record_function(name: &str) -> bool {
    matches!(
        name.strip_prefix("jsonb_")
            .or_else(|| name.strip_prefix("json_")),
        Some("to_record" | "to_recordset" | "populate_record" | "populate_recordset")
    )
}

/// A function that returns the parts of a value.
pub(crate) fn json_table_call(
    qcx: &QueryContext<'_>,
    name: &str,
    args: Vec<Typed>,
    at: usize,
) -> Result<TableCall, SqlError> {
    if name == "jsonb_path_query" {
        return path_query(qcx, name, args, at);
    }
    let json = if name.starts_with("jsonb_") {
        SqlType::Jsonb
    } else {
        SqlType::Json
    };
    let text = name.ends_with("_text");
    let value = if text { SqlType::Text } else { json.clone() };
    let (rows, returns) = if name.contains("_each") {
        let returns = Returns::columns(&["key", "value"], vec![SqlType::Text, value]);
        (JsonRows::Each { text }, returns)
    } else if name.ends_with("_object_keys") {
        (JsonRows::Keys, Returns::Value(SqlType::Text))
    } else {
        (JsonRows::Elements { text }, Returns::Named("value", value))
    };
    Ok(TableCall {
        func: TableFunc::Json(rows),
        args: vec![json_argument(qcx, name, args, &json, at)?],
        returns,
    })
}

fn path_query(
    qcx: &QueryContext<'_>,
    name: &str,
    args: Vec<Typed>,
    at: usize,
) -> Result<TableCall, SqlError> {
    let types: Vec<SqlType> = args.iter().map(|a| a.ty.clone()).collect();
    let missing = || func::no_function(name, &types, at);
    let wanted = [
        SqlType::Jsonb,
        SqlType::JsonPath,
        SqlType::Jsonb,
        SqlType::Bool,
    ];
    if !(2..=wanted.len()).contains(&args.len()) {
        return Err(missing());
    }
    let mut coerced = vec![];
    for (arg, ty) in args.into_iter().zip(&wanted) {
        let arg = qcx.coercer().try_coerce(arg, ty, CastContext::Implicit);
        coerced.push(arg.map_err(|e| match e {
            CoerceError::NoCast { .. } => missing(),
            CoerceError::Other(error) => error,
        })?);
    }
    Ok(TableCall {
        func: TableFunc::Json(JsonRows::Path),
        args: coerced,
        returns: Returns::Value(SqlType::Jsonb),
    })
}

/// The only argument, as a value of this type.
fn json_argument(
    qcx: &QueryContext<'_>,
    name: &str,
    mut args: Vec<Typed>,
    json: &SqlType,
    at: usize,
) -> Result<HirScalar, SqlError> {
    let types: Vec<SqlType> = args.iter().map(|a| a.ty.clone()).collect();
    let missing = || func::no_function(name, &types, at);
    let value = match (args.pop(), args.is_empty()) {
        (Some(value), true) => value,
        (_, _) => return Err(missing()),
    };
    let value = qcx.coercer().try_coerce(value, json, CastContext::Implicit);
    value.map_err(|e| match e {
        CoerceError::NoCast { .. } => missing(),
        CoerceError::Other(error) => error,
    })
}

/// `json_to_record(value) AS t (a int, b text)`, and `json_populate_record(row, value)`. `defined`:
/// the name and type of each column as given after AS; without them the columns are those of the
/// row.
pub(crate) fn record_call(
    qcx: &QueryContext<'_>,
    name: &str,
    mut args: Vec<Typed>,
    defined: Vec<(String, SqlType)>,
    at: usize,
) -> Result<TableCall, SqlError> {
    let json = if name.starts_with("jsonb_") {
        SqlType::Jsonb
    } else {
        SqlType::Json
    };
    let mut columns = defined;
    // The members that are read, if they are not those of the columns.
    let mut members: Option<Vec<String>> = None;
    let mut base = None;
    if name.contains("_populate_") {
        if args.len() != 2 {
            let types: Vec<SqlType> = args.iter().map(|a| a.ty.clone()).collect();
            return Err(func::no_function(name, &types, at));
        }
        let row = args.remove(0);
        let types = row.ty.fields().unwrap_or_default();
        match &row.ty {
            ty @ SqlType::Record(_) if ty.has_domain() => {
                let what = format!("{name} of a type with attributes of a domain");
                return Err(unsupported_feature(what).at(row.position).with_hint(
                    "Name the columns, and cast them: json_to_record(value) AS t (a integer).",
                ));
            }
            _ if !types.is_empty() && row.names.fields().len() == types.len() => {
                let fields = row.names.fields().iter().map(|f| f.name.clone());
                if columns.is_empty() {
                    columns = fields.zip(types.iter().cloned()).collect();
                } else {
                    check_row(types, &columns).map_err(|e| e.at(at))?;
                    members = Some(fields.collect());
                }
            }
            ty if row.is_unknown() || ty.category() == 'P' => {
                if columns.is_empty() {
                    let message = format!("could not determine row type for result of {name}");
                    return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at).with_hint(
                            "Provide a non-null record argument, or call the function in the FROM clause using a column definition list.",
                        ));
                }
            }
            ty => {
                let message = format!("first argument of {name} must be a row type");
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                    .at(row.position)
                    .with_detail(format!("Its type is {}.", ty.base_name())));
            }
        }
        base = Some(row);
    }
    if columns.is_empty() {
        let message = "a column definition list is required for functions returning \"record\"";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
    }
    let mut args = vec![json_argument(qcx, name, args, &json, at)?];
    if let Some(row) = base {
        args.push(qcx.coercer().concrete(row)?.expr);
    }
    let record = columns
        .iter()
        .enumerate()
        .map(|(i, (name, ty))| RecordColumn {
            name: members.as_ref().map_or(name, |members| &members[i]).clone(),
            ty: ty.clone(),
        });
    let rows = JsonRows::Record {
        columns: record.collect(),
        set: name.ends_with("set"),
    };
    Ok(TableCall {
        func: TableFunc::Json(rows),
        args,
        returns: Returns::Columns(columns),
    })
}

/// `f(VARIADIC array)`, with other arguments before it.
pub(crate) fn with_variadic(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    name: &str,
    first: &[FunctionArg],
    array: &Expr,
    at: usize,
) -> Result<Typed, SqlError> {
    let mut first = function_args(qcx, ctx, first)?;
    let array = plan_expr(qcx, ctx, array)?;
    let ty = if name.starts_with("jsonb_") {
        SqlType::Jsonb
    } else {
        SqlType::Json
    };
    let operator = match name {
        "json_extract_path" | "jsonb_extract_path" => "#>",
        "json_extract_path_text" | "jsonb_extract_path_text" => "#>>",
        "json_build_array" | "jsonb_build_array" | "json_build_object" | "jsonb_build_object"
            if first.is_empty() =>
        {
            if !matches!(array.ty, SqlType::Array(_)) {
                let message = "VARIADIC argument must be an array";
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(array.position));
            }
            let (array, shape) = json::with_shape(&qcx.coercer(), array)?;
            let args = vec![array.expr, shape];
            let built = cast::call(&format!("{name}_of"), args, ty.clone())?;
            return Ok(Typed::new(built, ty).at(at));
        }
        "format" | "concat" | "concat_ws" => {
            return text_variadic(qcx, name, first, array, at);
        }
        _ => return Err(unsupported_feature("VARIADIC with this function").at(at)),
    };
    match (first.pop(), first.is_empty()) {
        (Some(value), true) => {
            let value = json_argument(qcx, name, vec![value], &ty, at)?;
            let value = Typed::new(value, ty);
            func::binary(&qcx.coercer(), operator, value, array, at)
        }
        (_, _) => Err(unsupported_feature("VARIADIC after other keys").at(at)),
    }
}

/// Arguments of which one may be `null::t`.
pub(crate) fn record_args(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    args: &[FunctionArg],
) -> Result<Vec<Typed>, SqlError> {
    let mut typed = vec![];
    for arg in args {
        let row = match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => row_as(qcx, ctx, expr)?,
            _ => None,
        };
        match row {
            Some(row) => typed.push(row),
            None => typed.extend(function_args(qcx, ctx, std::slice::from_ref(arg))?),
        }
    }
    Ok(typed)
}

/// `null::t` or `ROW(1, 'a')::t`, where a row type is wanted and `t` is a relation.
fn row_as(qcx: &QueryContext<'_>, ctx: &Ctx<'_>, expr: &Expr) -> Result<Option<Typed>, SqlError> {
    let Expr::Cast {
        expr: inner,
        data_type: data_type @ DataType::Custom(name, modifiers),
        ..
    } = expr
    else {
        return Ok(None);
    };
    if !modifiers.is_empty() || resolve_type(data_type).is_ok() {
        return Ok(None);
    }
    let name = Name::new(name)?;
    let Ok(relation) = needs::names(qcx).resolve(&name) else {
        return Ok(None);
    };
    // The stored text could come to mean another relation, or one with other columns.
    if qcx.rewritten.is_some() {
        return Err(unsupported_feature("a relation's row type in a definition")
            .at(name.position)
            .with_hint("Name the columns: json_to_record(value) AS t (a integer, b text)."));
    }
    let desc = relation.desc()?;
    let types: Vec<SqlType> = desc.types.iter().map(|ty| ty.ty.clone()).collect();
    let names = desc
        .names
        .iter()
        .map(|name| (name.clone(), FieldNames::default()));
    let collations = crate::routine::ValueType::of_rows(qcx.session.catalog, relation.id()).names;
    let names = FieldNames::new(names).collated(
        collations
            .fields()
            .iter()
            .map(|field| field.collation.clone()),
    );
    let with_domains = row_with_domains(qcx.session, &relation);
    let ty = (with_domains.clone()).unwrap_or_else(|| SqlType::Record(types.clone()));
    if matches!(&**inner, Expr::Value(value) if value.value == Value::Null) {
        return Ok(Some(
            Typed::new(HirScalar::null(ty.clone()), ty).named(names),
        ));
    }
    let row = plan_expr(qcx, ctx, inner)?;
    if row.names.fields().len() != types.len() {
        let message = format!("cannot cast type {} to {}", row.ty.base_name(), name.name);
        return Err(SqlError::new(SqlState::CANNOT_COERCE, message).at(row.position));
    }
    let mut fields = vec![];
    for (index, ty) in types.iter().enumerate() {
        let field = super::record::numbered(&row, index)?;
        let field = qcx.coercer().coerce(field, ty, CastContext::Explicit)?;
        fields.push(Typed::new(field, ty.clone()));
    }
    let row = super::record(fields)?.named(names);
    Ok(Some(match with_domains {
        Some(ty) => Typed::new(declared_value(qcx, row.expr, &ty.clone().into())?, ty),
        None => row,
    }))
}

/// Applies the remaining subscripts and fields to a `json` or `jsonb` value; `None` for other
/// types.
pub(super) fn json_part(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    value: &Typed,
    rest: &[AccessExpr],
) -> Result<Option<Typed>, SqlError> {
    match (&value.ty, rest.first()) {
        (SqlType::Json, Some(AccessExpr::Subscript(_))) => {
            let message = "cannot subscript type json because it does not support subscripting";
            Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(value.position))
        }
        (SqlType::Jsonb, Some(_)) => jsonb_subscripts(qcx, ctx, value.clone(), rest).map(Some),
        (_, _) => Ok(None),
    }
}

/// `j['a'][0]`
pub(super) fn jsonb_subscripts(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    value: Typed,
    steps: &[AccessExpr],
) -> Result<Typed, SqlError> {
    let mut args = vec![value.expr];
    for step in steps {
        args.push(match step {
            AccessExpr::Subscript(Subscript::Index { index }) => {
                let index = plan_expr(qcx, ctx, index)?;
                jsonb_subscript(qcx, index)?
            }
            AccessExpr::Subscript(Subscript::Slice { .. }) => {
                let message = "jsonb subscript does not support slices";
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(value.position));
            }
            AccessExpr::Dot(field) => {
                let message = format!(
                    "column notation .{field} applied to type jsonb, which is not a composite type"
                );
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(value.position));
            }
        });
    }
    let part = cast::call("jsonb_extract_path", args, SqlType::Jsonb)?;
    Ok(Typed::new(part, SqlType::Jsonb).at(value.position))
}

/// The value of a column after `SET column[steps] = new`.
pub fn assign_part(
    qcx: &QueryContext<'_>,
    column: Typed,
    name: &str,
    steps: &[AccessExpr],
    new: &Expr,
    scope: &Scope,
) -> Result<HirScalar, SqlError> {
    let ctx = Ctx::new(scope, Env::root(), "UPDATE");
    let at = position(new.span());
    if matches!(new, Expr::Identifier(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("default"))
    {
        let message = "cannot set an array element to DEFAULT";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at));
    }
    with_part(
        qcx,
        &ctx,
        column,
        name,
        steps,
        plan_expr(qcx, &ctx, new)?,
        at,
    )
}

/// As [`assign_part`], for a variable of a routine.
pub(crate) fn assign_value_to_part(
    qcx: &QueryContext<'_>,
    variable: Typed,
    name: &str,
    steps: &[AccessExpr],
    value: Typed,
) -> Result<HirScalar, SqlError> {
    let scope = Scope::default();
    let ctx = Ctx::new(&scope, Env::root(), "UPDATE");
    with_part(qcx, &ctx, variable, name, steps, value, 0)
}

fn with_part(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    column: Typed,
    name: &str,
    steps: &[AccessExpr],
    value: Typed,
    at: usize,
) -> Result<HirScalar, SqlError> {
    match &column.ty {
        ty if *ty == SqlType::Jsonb || ty.element().is_some() => {}
        ty => {
            let message = format!(
                "cannot subscript type {} because it does not support subscripting",
                ty.base_name()
            );
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
    }
    if column.ty != SqlType::Jsonb {
        return assign_array_part(qcx, ctx, column, name, steps, value);
    }
    let value = qcx
        .coercer()
        .try_coerce(value, &SqlType::Jsonb, CastContext::Assignment)
        .map_err(|e| wrong_part(e, name, &SqlType::Jsonb))?;
    let (mut subscripts, mut expects_array) = (vec![], None);
    for step in steps {
        let AccessExpr::Subscript(Subscript::Index { index }) = step else {
            let message = "jsonb subscript does not support slices";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(at));
        };
        let index = plan_expr(qcx, ctx, index)?;
        expects_array.get_or_insert(matches!(index.ty, SqlType::Int16 | SqlType::Int32));
        subscripts.push(jsonb_subscript(qcx, index)?);
    }
    let expects_array = HirScalar::bool(expects_array == Some(true));
    let mut args = vec![column.expr, value, expects_array];
    args.extend(subscripts);
    cast::call("jsonb_assign", args, SqlType::Jsonb)
}

/// A subscript of `jsonb` as text.
pub(crate) fn jsonb_subscript(qcx: &QueryContext<'_>, index: Typed) -> Result<HirScalar, SqlError> {
    let at = index.position;
    match &index.ty {
        SqlType::Int16 | SqlType::Int32 => {
            qcx.coercer()
                .coerce(index, &SqlType::Text, CastContext::Explicit)
        }
        ty if cast::is_string(ty) => {
            qcx.coercer()
                .coerce(index, &SqlType::Text, CastContext::Implicit)
        }
        ty => {
            let message = format!("subscript type {} is not supported", ty.base_name());
            Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                .at(at)
                .with_hint("jsonb subscript must be coercible to either integer or text."))
        }
    }
}

/// `json_agg` and its relatives: records of sort keys and values are collected, then put in order
/// and together.
pub(crate) fn json_aggregate(
    qcx: &QueryContext<'_>,
    name: &str,
    mut args: Vec<Typed>,
    distinct: bool,
    keys: Vec<(Typed, ColumnOrder)>,
    filter: Option<HirScalar>,
    at: usize,
) -> Result<Typed, SqlError> {
    let is_object = name.ends_with("object_agg");
    let ty = if name.starts_with("jsonb") {
        SqlType::Jsonb
    } else {
        SqlType::Json
    };
    if args.len() != if is_object { 2 } else { 1 } {
        let types: Vec<SqlType> = args.iter().map(|a| a.ty.clone()).collect();
        return Err(func::no_function(name, &types, at));
    }
    let mut spec = String::new();
    let mut fields = vec![];
    for (key, order) in keys {
        fields.push(key);
        spec.push_str(order_code(&order));
    }
    let coercer = qcx.coercer();
    let mut finish = vec![HirScalar::literal(Datum::String(&spec), SqlType::Text)];
    match (args.pop(), args.pop()) {
        (Some(value), Some(key)) => {
            fields.push(Typed::new(json::key(&coercer, key)?, SqlType::Text));
            let value = json::to_json(&coercer, value, ty == SqlType::Jsonb)?;
            fields.push(Typed::new(value, ty.clone()));
        }
        (None, _) => return Err(func::no_function(name, &[], at)),
        // The values are sorted as what they are, and then made into JSON.
        (Some(value), None) => {
            let (value, shape) = json::with_shape(&coercer, value)?;
            fields.push(value);
            finish.push(shape);
        }
    }
    finish.insert(0, collected(fields, distinct, filter)?);
    func::exact(name, finish, ty).map(|t| t.at(at))
}
