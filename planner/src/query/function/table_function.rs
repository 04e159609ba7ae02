//! Set-returning functions: which one a call means.

use crate::func;
use crate::hir::HirScalar;
use crate::query::QueryContext;
use crate::query::expr::json::{
    is_json_table_function, is_record_function, json_table_call, record_call,
};
use crate::query::function::lock_fn::listening_channels;
use crate::query::function::search_rows;
use crate::types::cast::{self, CastContext};
use crate::types::coerce::Typed;
use crate::types::fields::FieldNames;
use plan::TableFunc;
use repr::{Datum, Feature, SqlError, SqlState, SqlType};
use syntax::error::unsupported_feature;

/// A set-returning function with its arguments.
pub(crate) struct TableCall {
    pub func: TableFunc,
    pub args: Vec<HirScalar>,
    pub returns: Returns,
}

/// The shape of each row that a table function returns.
pub(crate) enum Returns {
    Value(SqlType),
    /// A value whose column in FROM has a name of its own.
    Named(&'static str, SqlType),
    /// Columns with names of their own.
    Columns(Vec<(String, SqlType)>),
}

impl Returns {
    pub fn columns(names: &[&str], types: Vec<SqlType>) -> Returns {
        let names = names.iter().map(|name| (*name).to_owned());
        Returns::Columns(names.zip(types).collect())
    }
}

impl TableCall {
    fn of_values(func: TableFunc, args: Vec<HirScalar>, ty: SqlType) -> TableCall {
        TableCall {
            func,
            args,
            returns: Returns::Value(ty),
        }
    }

    /// The call in a select list, where each row is one value.
    pub fn into_value(self) -> Typed {
        let TableCall {
            func,
            args,
            returns,
        } = self;
        let (func, ty, names) = match returns {
            Returns::Value(ty) | Returns::Named(_, ty) => (func, ty, FieldNames::default()),
            Returns::Columns(columns) => {
                let record = TableFunc::Record { of: Box::new(func) };
                let (names, types): (Vec<String>, Vec<SqlType>) = columns.into_iter().unzip();
                let names = names.into_iter().map(|name| (name, FieldNames::default()));
                (record, SqlType::Record(types), FieldNames::new(names))
            }
        };
        let call = HirScalar::TableFunc {
            func,
            args,
            ty: ty.clone(),
        };
        Typed::new(call, ty).named(names)
    }
}

pub fn is_table_function(name: &str) -> bool {
    matches!(
        name,
        "generate_series"
            | "unnest"
            | "generate_subscripts"
            | "regexp_matches"
            | "regexp_split_to_table"
            | "string_to_table"
            | "_pg_expandarray"
            | "pg_options_to_table"
            | "aclexplode"
            | "mz_aclexplode"
            | "pg_partition_ancestors"
            | "pg_listening_channels"
            | "ts_token_type"
            | "ts_parse"
            | "ts_debug"
    ) || is_json_table_function(name)
        || is_record_function(name)
}

pub(crate) fn table_call(
    qcx: &QueryContext<'_>,
    name: &str,
    mut args: Vec<Typed>,
    at: usize,
) -> Result<TableCall, SqlError> {
    if is_record_function(name) {
        return record_call(qcx, name, args, vec![], at);
    }
    if is_json_table_function(name) {
        return json_table_call(qcx, name, args, at);
    }
    if let Some(rows) = search_rows::named(name, &args) {
        return search_rows::call(qcx, rows, args, at);
    }
    if let Some(texts) = func::citext::regex_arguments(&qcx.coercer(), name, &args)? {
        args = texts;
    }
    let types: Vec<SqlType> = args.iter().map(|a| a.ty.clone()).collect();
    let missing = || func::no_function(name, &types, at);
    let element_of = |arg: &Typed| match &arg.ty {
        SqlType::Unknown => {
            let message = format!("function {name}(unknown) is not unique");
            Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message).at(at).with_hint(
                    "Could not choose a best candidate function. You might need to add explicit type casts.",
                ))
        }
        ty => ty.element().ok_or_else(missing),
    };
    match (name, args.len()) {
        ("generate_series", 2 | 3) => generate_series(qcx, args, missing),
        ("unnest", 1) => {
            let mut arg = args.remove(0);
            if let SqlType::Multirange(kind) = arg.ty {
                arg = crate::func::exact(
                    "multirange_to_array",
                    vec![arg.expr],
                    SqlType::Range(kind).array_of(),
                )?;
            }
            let element = element_of(&arg)?;
            let func = TableFunc::Unnest {
                element: element.clone(),
            };
            Ok(TableCall::of_values(func, vec![arg.expr], element))
        }
        ("pg_listening_channels", 0) => {
            let channels = listening_channels(qcx)?;
            table_call(qcx, "unnest", vec![channels], at)
        }
        ("_pg_expandarray", 1) => {
            let arg = args.remove(0);
            let element = element_of(&arg)?;
            Ok(TableCall {
                func: TableFunc::ExpandArray {
                    element: element.clone(),
                },
                args: vec![arg.expr],
                returns: Returns::columns(&["x", "n"], vec![element, SqlType::Int32]),
            })
        }
        ("pg_options_to_table" | "aclexplode" | "mz_aclexplode", 1) => {
            let texts = SqlType::Text.array_of();
            let arg = qcx
                .coercer()
                .try_coerce(args.remove(0), &texts, CastContext::Implicit);
            let args = vec![arg.map_err(|_| missing())?];
            let (func, returns) = match name {
                "mz_aclexplode" if !qcx.session.catalog.level.has(Feature::AccessFunctions) => {
                    return Err(SqlError::needs_upgrade(name));
                }
                "aclexplode" | "mz_aclexplode" => (
                    TableFunc::AclExplode,
                    Returns::columns(
                        &["grantor", "grantee", "privilege_type", "is_grantable"],
                        vec![SqlType::Oid, SqlType::Oid, SqlType::Text, SqlType::Bool],
                    ),
                ),
                _ => (
                    TableFunc::OptionsToTable,
                    Returns::columns(
                        &["option_name", "option_value"],
                        vec![SqlType::Text, SqlType::Text],
                    ),
                ),
            };
            Ok(TableCall {
                func,
                args,
                returns,
            })
        }
        ("generate_subscripts", 2 | 3) => {
            let mut coerced = vec![];
            let types = [SqlType::Int32, SqlType::Bool];
            for (arg, ty) in args.drain(1..).zip(types) {
                coerced.push(qcx.coercer().coerce(arg, &ty, CastContext::Implicit)?);
            }
            let array = args.remove(0);
            array.ty.element().ok_or_else(missing)?;
            let backwards = coerced.drain(1..).next();
            coerced.insert(0, array.expr);
            let is = |word| {
                let given = backwards.as_ref().and_then(HirScalar::as_literal);
                given == Some(word)
            };
            let (func, args) = if backwards.is_none() || is(Datum::FALSE) {
                (TableFunc::GenerateSubscripts, coerced)
            } else if is(Datum::TRUE) {
                let bound = |f: &str| cast::call(f, coerced.clone(), SqlType::Int32);
                let step = HirScalar::literal(Datum::Int32(-1), SqlType::Int32);
                let args = vec![bound("array_upper")?, bound("array_lower")?, step];
                (TableFunc::GenerateSeriesInt32, args)
            } else {
                let what = "generate_subscripts with a direction that is not constant";
                return Err(unsupported_feature(what).at(at));
            };
            Ok(TableCall::of_values(func, args, SqlType::Int32))
        }
        ("regexp_matches", 2 | 3) => {
            let mut texts = vec![];
            for arg in args {
                let text = qcx
                    .coercer()
                    .try_coerce(arg, &SqlType::Text, CastContext::Implicit);
                texts.push(text.map_err(|_| missing())?);
            }
            let ty = SqlType::Text.array_of();
            Ok(TableCall::of_values(TableFunc::RegexGroups, texts, ty))
        }
        ("regexp_split_to_table" | "string_to_table", _) => {
            let inner = match name {
                "string_to_table" => "string_to_array",
                _ => "regexp_split_to_array",
            };
            let array = func::call(&qcx.coercer(), inner, args, at)?;
            table_call(qcx, "unnest", vec![array], at)
        }
        // There are no partitions, so it returns no rows, like unnest of NULL.
        ("pg_partition_ancestors", 1) => {
            let is_table = matches!(
                args[0].ty,
                SqlType::RegClass | SqlType::Oid | SqlType::Unknown
            );
            is_table.then_some(()).ok_or_else(missing)?;
            let func = TableFunc::Unnest {
                element: SqlType::RegClass,
            };
            let none = HirScalar::null(SqlType::RegClass.array_of());
            Ok(TableCall {
                func,
                args: vec![none],
                returns: Returns::Named("relid", SqlType::RegClass),
            })
        }
        _ => Err(missing()),
    }
}

fn generate_series(
    qcx: &QueryContext<'_>,
    args: Vec<Typed>,
    missing: impl Fn() -> SqlError,
) -> Result<TableCall, SqlError> {
    let coercer = qcx.coercer();
    let known = |f: fn(&SqlType) -> bool| args.iter().any(|a| f(&a.ty));
    let stepped = args.len() == 3;
    let (func, ty, step) = if known(|t| matches!(t, SqlType::TimestampTz(_))) {
        let ty = SqlType::TimestampTz(None);
        (TableFunc::GenerateSeriesTimestampTz, ty, SqlType::Interval)
    } else if known(|t| matches!(t, SqlType::Timestamp(_))) {
        let ty = SqlType::Timestamp(None);
        (TableFunc::GenerateSeriesTimestamp, ty, SqlType::Interval)
    } else if known(|t| matches!(t, SqlType::Date)) {
        let ty = SqlType::TimestampTz(None);
        (TableFunc::GenerateSeriesTimestampTz, ty, SqlType::Interval)
    } else if known(|t| matches!(t, SqlType::Float64 | SqlType::Float32)) {
        return Err(missing());
    } else if known(|t| matches!(t, SqlType::Numeric(_))) {
        let ty = SqlType::Numeric(None);
        (TableFunc::GenerateSeriesNumeric, ty.clone(), ty)
    } else if known(|t| matches!(t, SqlType::Int64)) {
        (
            TableFunc::GenerateSeriesInt64,
            SqlType::Int64,
            SqlType::Int64,
        )
    } else if args
        .iter()
        .all(|a| matches!(a.ty, SqlType::Int16 | SqlType::Int32 | SqlType::Unknown))
    {
        (
            TableFunc::GenerateSeriesInt32,
            SqlType::Int32,
            SqlType::Int32,
        )
    } else {
        return Err(missing());
    };
    if step == SqlType::Interval && !stepped {
        return Err(missing());
    }
    let mut coerced = vec![];
    for (i, arg) in args.into_iter().enumerate() {
        let target = if i == 2 { &step } else { &ty };
        coerced.push(coercer.coerce(arg, target, CastContext::Implicit)?);
    }
    if !stepped {
        let one = HirScalar::literal(Datum::Int32(1), SqlType::Int32);
        coerced.push(match ty {
            SqlType::Int32 => one,
            _ => coercer.coerce(Typed::new(one, SqlType::Int32), &ty, CastContext::Implicit)?,
        });
    }
    if func == TableFunc::GenerateSeriesTimestampTz {
        coerced.push(cast::call("session_time_zone", vec![], SqlType::Text)?);
    }
    Ok(TableCall::of_values(func, coerced, ty))
}
