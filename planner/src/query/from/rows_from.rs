//! Functions in FROM: one, or several in step, with the columns that they return or that their
//! alias defines.

use super::{Item, alias_scope};
use crate::builtin::{self, keywords};
use crate::hir::{Hir, HirScalar};
use crate::names::Relation;
use crate::query::expr::json::{is_record_function, record_call};
use crate::query::expr::{self, record};
use crate::query::from::in_lateral;
use crate::query::function::call_args;
use crate::query::function::catalog_fn::call_function;
use crate::query::function::populate::{self, populated_rows};
use crate::query::function::table_function::{Returns, TableCall, is_table_function, table_call};
use crate::query::order::input::with_order_of_rows;
use crate::query::{Ctx, Env, QueryContext};
use crate::scope::{RelationName, Scope, ScopeColumn};
use crate::session::PG_CATALOG;
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use crate::types::collation::has_collation;
use crate::types::declared::declared_type;
use plan::TableFunc;
use plan::table_func::StepCall;
use repr::{Row, SqlError, SqlState, SqlType};
use std::rc::Rc;
use syntax::ast::position;
use syntax::ast::sql::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, Spanned, TableAlias,
};
use syntax::error::unsupported_feature;
use syntax::parse::fold;

/// A call in FROM as it is written.
pub(super) struct FromCall<'s> {
    name: String,
    at: usize,
    args: Args<'s>,
}

enum Args<'s> {
    Call(&'s [FunctionArg]),
    Exprs(&'s [Expr]),
}

/// The result of a function in FROM.
enum Rows {
    Set(TableCall),
    /// One value: a row of its own.
    Value(Typed),
    /// A relation of the catalog, or a constant one.
    Relation(Hir, Vec<(String, SqlType)>),
}

/// A column and its name; none is that of the item.
type Column = (Option<String>, SqlType);

/// The calls that a FROM item means: one, those of ROWS FROM, or an `unnest` for each of several
/// arrays.
pub(super) fn written<'s>(
    qcx: &QueryContext<'_>,
    name: &ObjectName,
    args: &'s [FunctionArg],
) -> Result<Vec<FromCall<'s>>, SqlError> {
    if qcx.clauses.is_rows_from(name) {
        let calls: Result<Vec<_>, _> = args.iter().map(|arg| inner_call(qcx, arg)).collect();
        return Ok(calls?.into_iter().flatten().collect());
    }
    let (name, at) = crate::query::function::function_name(name)?;
    if name == "unnest" && args.len() > 1 {
        let each = |arg| FromCall {
            name: name.clone(),
            at,
            args: Args::Call(std::slice::from_ref(arg)),
        };
        return Ok(args.iter().map(each).collect());
    }
    let args = Args::Call(args);
    Ok(vec![FromCall { name, at, args }])
}

/// A call inside ROWS FROM.
fn inner_call<'s>(
    qcx: &QueryContext<'_>,
    arg: &'s FunctionArg,
) -> Result<Vec<FromCall<'s>>, SqlError> {
    let FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Function(function))) = arg else {
        return Err(SqlError::syntax(Some(&arg.to_string())).at(position(arg.span())));
    };
    match &function.args {
        FunctionArguments::List(list) => written(qcx, &function.name, &list.args),
        FunctionArguments::None | FunctionArguments::Subquery(_) => {
            let error = unsupported_feature("this form of a call in ROWS FROM");
            Err(error.at(position(function.name.span())))
        }
    }
}

/// `unnest(a, b)`, which the library has a node for.
pub(super) fn unnest(arrays: &[Expr]) -> Vec<FromCall<'_>> {
    let each = |array: &'_ Expr| position(array.span()).saturating_sub("unnest(".len());
    let at = arrays.first().map_or(0, each);
    arrays
        .chunks(1)
        .map(|array| FromCall {
            name: "unnest".to_owned(),
            at,
            args: Args::Exprs(array),
        })
        .collect()
}

/// A FROM item of functions, which may refer to the items before it.
pub(super) fn function_item(
    qcx: &QueryContext<'_>,
    calls: Vec<FromCall<'_>>,
    with_ordinality: bool,
    alias: Option<&TableAlias>,
    left: Option<&Scope>,
    env: Env<'_>,
) -> Result<Item, SqlError> {
    in_lateral(left, env, |env, lateral| {
        let scope = Scope::default();
        let ctx = Ctx::new(&scope, env, "FROM");
        let Some(first) = calls.first() else {
            return Err(SqlError::syntax(Some(")")));
        };
        let mut defined = alias.map_or(Ok(None), |alias| definitions(qcx, alias))?;
        if defined.is_some() && (calls.len() > 1 || with_ordinality) {
            let message = if with_ordinality {
                "WITH ORDINALITY cannot be used with a column definition list"
            } else {
                "ROWS FROM() with multiple functions cannot have a column definition list"
            };
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(first.at));
        }
        let (mut rows, mut populated, mut collations) = (vec![], None, vec![]);
        for call in &calls {
            let args = match call.args {
                Args::Call(args) => call_args(qcx, &ctx, &call.name, args, call.at)?,
                Args::Exprs(exprs) => expr::exprs(qcx, &ctx, exprs)?,
            };
            match args.first().filter(|rows| {
                rows.names.are_known()
                    && (call.name == "unnest" || call.name.contains("_populate_"))
            }) {
                Some(rows) => collations.extend(
                    rows.names
                        .fields()
                        .iter()
                        .map(|field| field.collation.clone()),
                ),
                None => collations.push(qcx.collations().of_all(&args)?.as_column()),
            }
            populated = populate::populated(qcx, &call.name, &args)?;
            if populated.is_some() && calls.len() > 1 {
                let what = format!("{}() of rows with domains in ROWS FROM", call.name);
                return Err(unsupported_feature(what)
                    .with_hint("Call it in a FROM item of its own.")
                    .at(call.at));
            }
            // The columns of these are what they look for.
            if is_record_function(&call.name) && calls.len() == 1 && !with_ordinality {
                let defined = defined.take().unwrap_or_default();
                let call = record_call(qcx, &call.name, args, defined, call.at)?;
                rows.push(Rows::Set(call));
                continue;
            }
            rows.push(rows_of_call(qcx, &call.name, args, call.at)?);
        }
        let is_alone = rows.len() == 1 && !with_ordinality;
        let whole = whole_values(&rows);
        let is_value = is_alone && rows.iter().all(Rows::is_value) && defined.is_none();
        let (mut hir, columns) = match (is_alone, defined) {
            (true, Some(defined)) => {
                let columns = alias.and_then(|a| a.columns.first());
                let at = columns.map_or(0, |c| position(c.name.span));
                defined_columns(qcx, rows.remove(0), defined, at)?
            }
            (true, None) => by_field(alone(rows.remove(0), first.at)?, &whole)?,
            (false, _) => by_field(in_step(rows, &calls, with_ordinality)?, &whole)?,
        };
        if let Some(populated) = &populated {
            hir = populated_rows(hir, populated)?;
        }
        let is_value = is_value && columns.len() == 1;
        let relation = alias.map_or_else(|| first.name.clone(), |a| fold(&a.name));
        let shared = Rc::new(RelationName {
            schema: None,
            name: relation.clone(),
        });
        // A function of one column passes on the collation of its arguments, and one of rows those of their fields.
        if columns.len() != collations.len() + usize::from(with_ordinality) {
            collations.clear();
        }
        let mut collations = collations.into_iter();
        let columns = columns.into_iter().map(|(name, ty)| ScopeColumn {
            collation: collations
                .next()
                .filter(|_| has_collation(&ty))
                .unwrap_or_default(),
            relation: Some(shared.clone()),
            name: name.unwrap_or_else(|| relation.clone()),
            ty: ty.nullable(true),
            scale: None,
            origin: None,
            hidden: false,
            is_function_result: is_value,
        });
        let scope = Scope {
            columns: columns.collect(),
            ..Scope::default()
        };
        let scope = match alias {
            Some(alias) => alias_scope(scope, &without_types(alias))?,
            None => scope,
        };
        let scope = with_order_of_rows(qcx, &mut hir, scope);
        Ok(Item {
            hir,
            scope,
            lateral,
        })
    })
}

fn rows_of_call(
    qcx: &QueryContext<'_>,
    name: &str,
    mut args: Vec<Typed>,
    at: usize,
) -> Result<Rows, SqlError> {
    if is_table_function(name) {
        return Ok(Rows::Set(table_call(qcx, name, args, at)?));
    }
    if args.is_empty()
        && let Some((hir, columns)) = relation_function(name)?
    {
        return Ok(Rows::Relation(hir, columns));
    }
    if let Some((_, columns)) = PARTITIONS.iter().find(|(function, _)| *function == name)
        && args.len() == 1
        && let Some(relation) = args.pop()
    {
        let class = SqlType::RegClass;
        qcx.coercer()
            .coerce(relation, &class, CastContext::Implicit)?;
        let columns = columns
            .iter()
            .map(|(name, ty)| ((*name).to_owned(), ty.clone()));
        let columns: NamedColumns = columns.collect();
        let types = columns.iter().map(|(_, ty)| ty.clone().nullable(true));
        let hir = Hir::Constant {
            rows: vec![],
            types: types.collect(),
        };
        return Ok(Rows::Relation(hir, columns));
    }
    let scope = Scope::default();
    let ctx = Ctx::new(&scope, Env::root(), "FROM");
    let value = call_function(qcx, &ctx, name, args, at)?;
    let value = qcx.coercer().concrete(value)?;
    Ok(Rows::Value(value))
}

/// The fields of the records that a function returns, as the alias defines them.
fn defined_columns(
    qcx: &QueryContext<'_>,
    rows: Rows,
    defined: Vec<(String, SqlType)>,
    at: usize,
) -> Result<(Hir, Vec<Column>), SqlError> {
    let (hir, mut columns) = relation(rows)?;
    let record = match (columns.len(), columns.pop()) {
        (1, Some((_, record @ SqlType::Record(_)))) => record,
        (1, _) => {
            let message =
                "a column definition list is only allowed for functions returning \"record\"";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
        }
        _ => {
            let message =
                "a column definition list is redundant for a function with OUT parameters";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
        }
    };
    let SqlType::Record(types) = &record else {
        return Err(SqlError::too_complex());
    };
    let mismatch = |detail: String| {
        let message = "function return row and query-specified return row do not match";
        SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_detail(detail)
    };
    if types.len() != defined.len() {
        let plural = if types.len() == 1 { "" } else { "s" };
        return Err(mismatch(format!(
            "Returned row contains {} attribute{plural}, but query expects {}.",
            types.len(),
            defined.len()
        )));
    }
    let value = Typed::new(HirScalar::column(0), record.clone());
    let (mut fields, mut columns) = (vec![], vec![]);
    for (i, (name, ty)) in defined.into_iter().enumerate() {
        let field = record::numbered(&value, i)?;
        if !field.ty.same_base(&ty) {
            return Err(mismatch(format!(
                "Returned type {} at ordinal position {}, but query expects {}.",
                field.ty.base_name(),
                i + 1,
                ty.base_name()
            )));
        }
        fields.push(qcx.coercer().coerce(field, &ty, CastContext::Implicit)?);
        columns.push((Some(name), ty));
    }
    let outputs = (1..=fields.len()).collect();
    Ok((hir.map(fields).project(outputs), columns))
}

impl Rows {
    /// Whether each row is one value without a name of its own.
    fn is_value(&self) -> bool {
        match self {
            Rows::Set(call) => !matches!(call.returns, Returns::Columns(_)),
            Rows::Value(_) => true,
            Rows::Relation(..) => false,
        }
    }
}

/// The columns that an alias defines with their types; none if it only gives names.
pub(crate) fn definitions(
    qcx: &QueryContext<'_>,
    alias: &TableAlias,
) -> Result<Option<Vec<(String, SqlType)>>, SqlError> {
    if alias.columns.iter().all(|c| c.data_type.is_none()) {
        return Ok(None);
    }
    let define = |column: &syntax::ast::sql::TableAliasColumnDef| match &column.data_type {
        Some(ty) => Ok((fold(&column.name), declared_type(qcx, ty)?.plain()?)),
        None => Err(SqlError::syntax(Some(&column.name.value)).at(position(column.name.span))),
    };
    let columns: Vec<(String, SqlType)> = (alias.columns.iter())
        .map(define)
        .collect::<Result<_, _>>()?;
    for (i, (name, _)) in columns.iter().enumerate() {
        if columns[..i].iter().any(|(other, _)| other == name) {
            let message = format!("column name \"{name}\" specified more than once");
            let at = position(alias.columns[i].name.span);
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message).at(at));
        }
    }
    Ok(Some(columns))
}

pub(crate) fn without_types(alias: &TableAlias) -> TableAlias {
    let mut alias = alias.clone();
    alias.columns.iter_mut().for_each(|c| c.data_type = None);
    alias
}

/// For each column that the functions return, whether it is all that its function returns.
fn whole_values(rows: &[Rows]) -> Vec<bool> {
    let each = rows.iter().flat_map(|rows| match rows {
        Rows::Set(TableCall {
            returns: Returns::Columns(columns),
            ..
        })
        | Rows::Relation(_, columns) => vec![false; columns.len()],
        Rows::Set(_) | Rows::Value(_) => vec![true],
    });
    each.collect()
}

/// The columns with the fields in place of values of composite types that functions return.
fn by_field(
    (hir, columns): (Hir, Vec<Column>),
    whole: &[bool],
) -> Result<(Hir, Vec<Column>), SqlError> {
    let is_row =
        |i: usize, ty: &SqlType| whole.get(i) == Some(&true) && matches!(ty, SqlType::Composite(_));
    if !columns.iter().enumerate().any(|(i, (_, ty))| is_row(i, ty)) {
        return Ok((hir, columns));
    }
    let (mut fields, mut outputs, mut all) = (vec![], vec![], vec![]);
    let width = columns.len();
    for (i, (name, ty)) in columns.into_iter().enumerate() {
        if !is_row(i, &ty) {
            outputs.push(i);
            all.push((name, ty));
            continue;
        }
        let value = Typed::new(HirScalar::column(i), ty);
        for (place, field) in value.names.fields().iter().enumerate() {
            let Typed { expr, ty, .. } = record::numbered(&value, place)?;
            outputs.push(width + fields.len());
            fields.push(expr);
            all.push((Some(field.name.clone()), ty));
        }
    }
    Ok((hir.map(fields).project(outputs), all))
}

/// One function by itself.
fn alone(rows: Rows, at: usize) -> Result<(Hir, Vec<Column>), SqlError> {
    let (hir, columns) = relation(rows)?;
    if let [(None, SqlType::Record(_))] = columns.as_slice() {
        let message = "a column definition list is required for functions returning \"record\"";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
    }
    Ok((hir, columns))
}

fn relation(rows: Rows) -> Result<(Hir, Vec<Column>), SqlError> {
    Ok(match rows {
        Rows::Set(call) => {
            let columns = columns_of(call.returns);
            let hir = Hir::FlatMap {
                input: Box::new(Hir::unit()),
                func: call.func,
                args: call.args,
                types: nullable(&columns),
            };
            (hir, columns)
        }
        Rows::Value(value) => (Hir::unit().map(vec![value.expr]), vec![(None, value.ty)]),
        Rows::Relation(hir, columns) => {
            let named = columns.into_iter().map(|(name, ty)| (Some(name), ty));
            (hir, named.collect())
        }
    })
}

fn columns_of(returns: Returns) -> Vec<Column> {
    match returns {
        Returns::Value(ty) => vec![(None, ty)],
        Returns::Named(name, ty) => vec![(Some(name.to_owned()), ty)],
        Returns::Columns(columns) => {
            let columns = columns.into_iter();
            columns.map(|(name, ty)| (Some(name), ty)).collect()
        }
    }
}

fn nullable(columns: &[Column]) -> Vec<repr::ColumnType> {
    columns
        .iter()
        .map(|(_, ty)| ty.clone().nullable(true))
        .collect()
}

/// Several functions, or one whose rows are numbered.
fn in_step(
    rows: Vec<Rows>,
    calls: &[FromCall<'_>],
    ordinality: bool,
) -> Result<(Hir, Vec<Column>), SqlError> {
    let (mut steps, mut args, mut columns) = (vec![], vec![], vec![]);
    let alone = rows.len() == 1;
    for (rows, written) in rows.into_iter().zip(calls) {
        let (func, own, returned) = match rows {
            Rows::Set(call) => (call.func, call.args, columns_of(call.returns)),
            Rows::Value(value) => {
                let once = TableFunc::Once { width: 1 };
                (once, vec![value.expr], vec![(None, value.ty)])
            }
            Rows::Relation(..) => {
                let what = format!("{}() with other functions or WITH ORDINALITY", written.name);
                return Err(unsupported_feature(what)
                    .with_hint("Read it in a subquery: the order of its rows has no meaning.")
                    .at(written.at));
            }
        };
        steps.push(StepCall {
            func,
            args: own.len(),
        });
        args.extend(own);
        // The alias of the item names the column of its only function.
        let own_name = |name: Option<String>| {
            if alone {
                name
            } else {
                Some(name.unwrap_or_else(|| written.name.clone()))
            }
        };
        columns.extend(returned.into_iter().map(|(name, ty)| (own_name(name), ty)));
    }
    if ordinality {
        columns.push((Some("ordinality".to_owned()), SqlType::Int64));
    }
    let hir = Hir::FlatMap {
        input: Box::new(Hir::unit()),
        func: TableFunc::InStep {
            calls: steps,
            ordinality,
        },
        args,
        types: nullable(&columns),
    };
    Ok((hir, columns))
}

/// Functions without arguments that return what a view of the catalog shows.
const VIEWS: [(&str, &str); 5] = [
    ("pg_show_all_settings", "pg_settings"),
    ("pg_timezone_names", "pg_timezone_names"),
    ("pg_timezone_abbrevs", "pg_timezone_abbrevs"),
    ("pg_available_extensions", "pg_available_extensions"),
    (
        "pg_available_extension_versions",
        "pg_available_extension_versions",
    ),
];

/// PostgreSQL's functions on partitioned tables, with their columns. They return no rows, since no
/// table here is partitioned.
const PARTITIONS: [(&str, &[(&str, SqlType)]); 2] = [
    (
        "pg_partition_tree",
        &[
            ("relid", SqlType::RegClass),
            ("parentrelid", SqlType::RegClass),
            ("isleaf", SqlType::Bool),
            ("level", SqlType::Int32),
        ],
    ),
    ("pg_partition_ancestors", &[("relid", SqlType::RegClass)]),
];

/// Whether the function returns a relation, which only FROM can read.
pub(crate) fn returns_relation(name: &str) -> bool {
    let is_partition = PARTITIONS.iter().any(|(function, _)| *function == name);
    name == KEYWORDS || is_partition || VIEWS.iter().any(|(function, _)| *function == name)
}

const KEYWORDS: &str = "pg_get_keywords";

type NamedColumns = Vec<(String, SqlType)>;

fn relation_function(name: &str) -> Result<Option<(Hir, NamedColumns)>, SqlError> {
    if name == KEYWORDS {
        let columns = keywords::COLUMNS.map(|(name, ty)| (name.to_owned(), ty));
        let types = columns.iter().map(|(_, ty)| ty.clone().nullable(true));
        let hir = Hir::Constant {
            rows: keywords::rows().collect::<Vec<Row>>(),
            types: types.collect(),
        };
        return Ok(Some((hir, columns.to_vec())));
    }
    let Some((_, view)) = VIEWS.iter().find(|(function, _)| *function == name) else {
        return Ok(None);
    };
    let Some(view) = builtin::lookup(PG_CATALOG, view) else {
        return Ok(None);
    };
    let (hir, scope) = crate::query::relation_hir(&Relation::Builtin(view), PG_CATALOG)?;
    let columns = scope.columns.into_iter().map(|c| (c.name, c.ty.ty));
    Ok(Some((hir, columns.collect())))
}
