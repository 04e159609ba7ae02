//! Set-returning functions in a select list: the rows are multiplied by what the functions return.
//!
//! Functions that stand side by side return their rows in step, padded with NULL. A function in an
//! argument of another one comes first, and the outer one is called for each of its rows
//! (PostgreSQL 15, 38.5.9).

use crate::hir::{ColumnRef, Hir, HirScalar};
use crate::query::{Ctx, PlannedQuery, QueryContext, rows_of};
use crate::scope::Scope;
use crate::types::coerce::Typed;
use crate::types::scale;
use plan::TableFunc;
use plan::scalar::func::JsonRows;
use plan::table_func::StepCall;
use repr::{ColumnType, SqlError, SqlState, SqlType};

/// Where the functions may be moved to.
const HINT: &str = "You might be able to move the set-returning function into a LATERAL FROM item.";

/// Applies the functions in these expressions, and lets the expressions refer to the columns that
/// they add.
pub(super) fn expand(
    mut hir: Hir,
    mut columns: Vec<ColumnType>,
    exprs: &mut [&mut HirScalar],
) -> (Hir, Vec<ColumnType>) {
    loop {
        let mut calls: Vec<HirScalar> = vec![];
        for expr in exprs.iter_mut() {
            take_innermost(expr, columns.len(), &returns_one_row, &mut calls);
        }
        if !calls.is_empty() {
            // Each has a value beside every row of the others.
            for call in calls {
                hir = in_step(hir, vec![call], &mut columns);
            }
            continue;
        }
        for expr in exprs.iter_mut() {
            take_innermost(expr, columns.len(), &|_| true, &mut calls);
        }
        if calls.is_empty() {
            return (hir, columns);
        }
        hir = in_step(hir, calls, &mut columns);
    }
}

/// Output columns with set-returning functions that are evaluated after DISTINCT ON has chosen its
/// rows. PostgreSQL does so if the query has an ORDER BY, and neither that nor DISTINCT ON calls
/// such a function.
#[derive(Default)]
pub(super) struct LateOutputs {
    /// The place of each, and its expression over the columns of the finished query.
    outputs: Vec<(usize, HirScalar)>,
}

impl LateOutputs {
    /// Leaves NULL in their places. Also returns what they read of the input's columns: that has to
    /// follow the select list as hidden columns.
    pub fn take(list: &mut [Typed], input: &[ColumnType]) -> (LateOutputs, Vec<Typed>) {
        let arity = list.len();
        let (mut outputs, mut read) = (vec![], vec![]);
        for (place, item) in list.iter_mut().enumerate() {
            if !item.expr.has_table_func() {
                continue;
            }
            let mut expr = std::mem::replace(&mut item.expr, HirScalar::null(item.ty.clone()));
            expr.map_columns(&mut |column| {
                if column.level > 0 {
                    return column;
                }
                let known = read.iter().position(|index| *index == column.index);
                let hidden = known.unwrap_or_else(|| {
                    read.push(column.index);
                    read.len() - 1
                });
                ColumnRef {
                    level: 0,
                    index: arity + hidden,
                }
            });
            outputs.push((place, expr));
        }
        let hidden = |index: usize| Typed::new(HirScalar::column(index), input[index].ty.clone());
        let hidden = read.into_iter().map(hidden).collect();
        (LateOutputs { outputs }, hidden)
    }

    /// Evaluates them for the rows of the query.
    pub fn apply(self, mut query: PlannedQuery) -> PlannedQuery {
        if self.outputs.is_empty() {
            return query;
        }
        let (places, mut exprs): (Vec<usize>, Vec<HirScalar>) = self.outputs.into_iter().unzip();
        let mut calls: Vec<&mut HirScalar> = exprs.iter_mut().collect();
        let (hir, columns) = expand(query.hir, query.scope.types(), &mut calls);
        let mut outputs: Vec<usize> = (0..query.scope.columns.len()).collect();
        for (i, place) in places.into_iter().enumerate() {
            outputs[place] = columns.len() + i;
            let column = &mut query.scope.columns[place];
            column.scale = scale::of_type(&column.ty.ty);
        }
        query.hir = hir.map(exprs).project(outputs);
        query
    }
}

/// Whether it is no set-returning function in PostgreSQL: `json_populate_record`.
fn returns_one_row(func: &TableFunc) -> bool {
    match func {
        TableFunc::Record { of } => {
            matches!(**of, TableFunc::Json(JsonRows::Record { set: false, .. }))
        }
        _ => false,
    }
}

/// Replaces the wanted calls without a call in their arguments by the columns that they become.
fn take_innermost(
    expr: &mut HirScalar,
    arity: usize,
    wanted: &dyn Fn(&TableFunc) -> bool,
    calls: &mut Vec<HirScalar>,
) {
    if let HirScalar::TableFunc { func, args, .. } = expr
        && wanted(func)
        && !args.iter().any(HirScalar::has_table_func)
    {
        let call = std::mem::replace(expr, HirScalar::bool(true));
        let index = calls.iter().position(|c| *c == call).unwrap_or_else(|| {
            calls.push(call);
            calls.len() - 1
        });
        *expr = HirScalar::column(arity + index);
        return;
    }
    for child in expr.children_mut() {
        take_innermost(child, arity, wanted, calls);
    }
}

/// Appends one column for each call.
fn in_step(input: Hir, calls: Vec<HirScalar>, columns: &mut Vec<ColumnType>) -> Hir {
    let (mut steps, mut all_args, mut types) = (vec![], vec![], vec![]);
    for call in calls {
        if let HirScalar::TableFunc { func, args, ty } = call {
            steps.push(StepCall {
                func,
                args: args.len(),
            });
            all_args.extend(args);
            types.push(ty.nullable(true));
        }
    }
    columns.extend(types.iter().cloned());
    let func = match steps.len() {
        1 => steps.remove(0).func,
        _ => TableFunc::InStep {
            calls: steps,
            ordinality: false,
        },
    };
    Hir::FlatMap {
        input: Box::new(input),
        func,
        args: all_args,
        types,
    }
}

/// The relation of a VALUES list of one row with set-returning functions; `columns` has one
/// expression for each column.
pub(crate) fn rows_of_functions(
    columns: Vec<Vec<HirScalar>>,
    types: Vec<SqlType>,
) -> Result<(Hir, Scope), SqlError> {
    let nulls = types.iter().map(|ty| vec![HirScalar::null(ty.clone())]);
    let (_, scope) = rows_of(nulls.collect(), types, 1)?;
    let mut exprs: Vec<HirScalar> = columns.into_iter().flatten().collect();
    let mut places: Vec<&mut HirScalar> = exprs.iter_mut().collect();
    let (hir, added) = expand(Hir::unit(), vec![], &mut places);
    let outputs = (added.len()..added.len() + exprs.len()).collect();
    Ok((hir.map(exprs).project(outputs), scope))
}

/// Whether one was called, even where it may not be.
pub(crate) fn calls_table_function(qcx: &QueryContext<'_>) -> bool {
    qcx.last_table_function.get() != 0
}

/// Why a set-returning function cannot stand in this clause.
pub(crate) fn no_table_function(ctx: &Ctx<'_>, at: usize) -> SqlError {
    let message = match ctx.clause {
        "FROM" => "set-returning functions must appear at top level of FROM".to_owned(),
        "JOIN/ON" => "set-returning functions are not allowed in JOIN conditions".to_owned(),
        crate::query::function::ARGUMENT => {
            let message = "aggregate function calls cannot contain set-returning function calls";
            return SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .at(at)
                .with_hint(HINT);
        }
        clause => format!("set-returning functions are not allowed in {clause}"),
    };
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at)
}

/// Refuses set-returning functions in what is not evaluated for every row: the branches of a CASE,
/// the arguments of COALESCE.
pub(crate) fn refuse_table_functions<'e>(
    qcx: &QueryContext<'_>,
    mut exprs: impl Iterator<Item = &'e HirScalar>,
    place: &str,
) -> Result<(), SqlError> {
    if exprs.any(HirScalar::has_table_func) {
        let message = format!("set-returning functions are not allowed in {place}");
        let at = qcx.last_table_function.get();
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .at(at)
            .with_hint(HINT))
    } else {
        Ok(())
    }
}
