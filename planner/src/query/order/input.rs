//! The order of rows where no ORDER BY of their own query says it.
//!
//! PostgreSQL passes rows on in the order in which they come, and programs rely on it:
//! `select .. from (select .. order by y) x limit 1`, `json_agg(e) from unnest(a) e`. Nothing here
//! comes in an order by itself, so the columns that tell it are kept, hidden, in `Scope::order`.
//! LIMIT, DISTINCT ON, window functions, collecting aggregates, INSERT and the answer to the client
//! sort by them; the optimizer drops those that nobody reads.
//!
//! The order of a sorted subquery, WITH query or view is always passed on. Rows of functions and of
//! VALUES have to be numbered for it, and are only where something observes their order
//! (`in_order`, `keeps_order`).

use crate::hir::{Hir, HirScalar, HirWindow};
use crate::query::{PlannedQuery, QueryContext, as_relation};
use crate::scope::{Scope, ScopeColumn, ascending};
use crate::session::SessionView;
use catalog::Catalog;
use plan::mir::ColumnOrder;
use plan::table_func::StepCall;
use plan::window::{Bound, Exclude, FrameUnits};
use plan::{AggregateFunc, TableFunc, WindowFunc};
use repr::{Datum, Feature, SqlError, SqlType};
use syntax::ast::sql::{
    Distinct, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectNamePart, Query, Select,
    SelectItem, SetExpr, TableFactor, WindowType,
};
use syntax::parse::fold;

/// Whether the result of an aggregate shows the order of its rows.
pub(crate) fn is_collector(aggregate: &str) -> bool {
    matches!(aggregate, "array_agg" | "string_agg")
        || crate::query::expr::json::is_json_aggregate(aggregate)
}

/// Whether the order of the rows of FROM decides about the result. In a rare place that is
/// overlooked: then rows of functions go by their values.
pub(crate) fn observes_order(catalog: &Catalog, select: &Select) -> bool {
    let collects = |expr| collects(catalog, expr);
    matches!(select.distinct, Some(Distinct::On(_)))
        || select.qualify.as_ref().is_some_and(collects)
        || select.projection.iter().any(|item| match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                collects(expr)
            }
            _ => false,
        })
}

/// Whether FROM makes several rows of one, by a function or a lateral subquery. Their order decides
/// the ties of an ORDER BY.
pub(crate) fn expands_rows(select: &Select) -> bool {
    let joined = select.from.iter().flat_map(|tree| &tree.joins);
    let later = select.from.iter().skip(1).map(|tree| &tree.relation);
    later.chain(joined.map(|join| &join.relation)).any(|item| {
        matches!(
            item,
            TableFactor::Derived { lateral: true, .. }
                | TableFactor::Table { args: Some(_), .. }
                | TableFactor::Function { .. }
                | TableFactor::UNNEST { .. }
        )
    })
}

/// Whether the query takes some of its rows as they come.
pub(crate) fn is_cut(query: &Query) -> bool {
    query.order_by.is_none() && (query.limit_clause.is_some() || query.fetch.is_some())
}

/// Whether the query, or one of its WITH queries, observes the order of what it reads.
pub(crate) fn any_observes_order(catalog: &Catalog, query: &Query) -> bool {
    let ctes = query.with.iter().flat_map(|with| &with.cte_tables);
    let mut queries = std::iter::once(query).chain(ctes.map(|cte| &*cte.query));
    queries.any(
        |query| matches!(&*query.body, SetExpr::Select(select) if observes_order(catalog, select)),
    )
}

/// Lets the order of the input decide between the peers of a window, where that leaves its frames
/// as they are.
pub(crate) fn follow_input(call: &mut HirWindow, input: &[ColumnOrder]) {
    let reads_frame = match &call.func {
        WindowFunc::Rank
        | WindowFunc::DenseRank
        | WindowFunc::PercentRank
        | WindowFunc::CumeDist => return,
        WindowFunc::RowNumber | WindowFunc::Ntile | WindowFunc::Lag | WindowFunc::Lead => false,
        WindowFunc::IgnoreNulls(func) => func.reads_frame(),
        WindowFunc::FirstValue
        | WindowFunc::LastValue
        | WindowFunc::NthValue
        | WindowFunc::Aggregate(AggregateFunc::ArrayAgg { .. } | AggregateFunc::StringAgg) => true,
        WindowFunc::Aggregate(_) if call.frame.units == FrameUnits::Rows => true,
        WindowFunc::Aggregate(_) => return,
    };
    let frame = &mut call.frame;
    if input.is_empty() || matches!(frame.exclude, Exclude::Group | Exclude::Ties) {
        return;
    }
    if frame.units != FrameUnits::Rows {
        if reads_frame && !call.order_by.is_empty() {
            return;
        }
        // Either the frame is not read, or all rows are peers: it is the whole partition.
        (frame.units, frame.start, frame.end) =
            (FrameUnits::Rows, Bound::Unbounded, Bound::Unbounded);
    }
    let keys = input
        .iter()
        .map(|key| (HirScalar::column(key.column), *key));
    call.order_by.extend(keys);
}

/// Whether there is a collecting aggregate, or a window without ORDER BY.
fn collects(catalog: &Catalog, expr: &Expr) -> bool {
    let collects = |expr: &Expr| collects(catalog, expr);
    match expr {
        Expr::Function(function) => {
            let is_one = match function.name.0.last() {
                Some(ObjectNamePart::Identifier(name)) => {
                    let name = fold(name);
                    is_collector(&name)
                        || catalog
                            .functions
                            .named(&name)
                            .any(|of| of.as_aggregate().is_some())
                }
                Some(ObjectNamePart::Function(_)) | None => false,
            };
            let args = match &function.args {
                FunctionArguments::List(list) => list.args.as_slice(),
                FunctionArguments::None | FunctionArguments::Subquery(_) => &[],
            };
            let is_unsorted = match &function.over {
                Some(WindowType::WindowSpec(window)) => window.order_by.is_empty(),
                Some(WindowType::NamedWindow(_)) => true,
                None => false,
            };
            is_one
                || is_unsorted
                || args.iter().any(|arg| match arg {
                    FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) => collects(arg),
                    _ => false,
                })
        }
        Expr::Nested(inner)
        | Expr::Cast { expr: inner, .. }
        | Expr::UnaryOp { expr: inner, .. }
        | Expr::IsNull(inner)
        | Expr::IsNotNull(inner)
        | Expr::CompoundFieldAccess { root: inner, .. } => collects(inner),
        Expr::BinaryOp { left, right, .. } => collects(left) || collects(right),
        Expr::Case {
            conditions,
            else_result,
            ..
        } => {
            conditions.iter().any(|when| collects(&when.result))
                || else_result.as_deref().is_some_and(collects)
        }
        Expr::Array(array) => array.elem.iter().any(collects),
        Expr::Tuple(fields) => fields.iter().any(collects),
        _ => false,
    }
}

/// Adds a column with the number of each row to the rows of a function, if they have an order of
/// their own.
pub(crate) fn number_rows(session: &SessionView<'_>, hir: &mut Hir) -> bool {
    let Hir::FlatMap {
        func, args, types, ..
    } = hir
    else {
        return false;
    };
    if !has_order(func) || !session.catalog.level.has(Feature::MoreTableFunctions) {
        return false;
    }
    let args = args.len();
    let calls = match std::mem::replace(func, TableFunc::Repeat) {
        TableFunc::InStep { calls, .. } => calls,
        func => vec![StepCall { func, args }],
    };
    *func = TableFunc::InStep {
        calls,
        ordinality: true,
    };
    types.push(SqlType::Int64.nullable(false));
    true
}

/// The scope of a FROM item of functions, with the numbers of its rows if they matter.
pub(crate) fn with_order_of_rows(qcx: &QueryContext<'_>, hir: &mut Hir, mut scope: Scope) -> Scope {
    if qcx.keeps_order.get() && number_rows(qcx.session, hir) {
        scope.order = vec![ascending(scope.columns.len())];
        let number = SqlType::Int64.nullable(false);
        scope.columns.push(ScopeColumn::nameless(number));
    }
    scope
}

/// A query in FROM or WITH, with its order. Sort keys that are not among its columns follow them,
/// without names.
pub(crate) fn as_source(mut planned: PlannedQuery) -> Result<(Hir, Scope), SqlError> {
    let (arity, mut order) = (planned.arity, planned.order_by.clone());
    let limit = planned.limit.as_ref().and_then(HirScalar::as_literal);
    if limit == Some(Datum::Int64(1)) || planned.hir.at_most_one_row() {
        order.clear();
    }
    let mut outputs: Vec<usize> = (0..arity).collect();
    for key in &order {
        if !outputs.contains(&key.column) {
            outputs.push(key.column);
        }
    }
    planned.arity = planned.scope.columns.len();
    let (mut hir, scope) = as_relation(planned)?;
    if !outputs.iter().copied().eq(0..scope.columns.len()) {
        hir = hir.project(outputs.clone());
    }
    let mut scope = scope.project(&outputs);
    for column in &mut scope.columns[arity..] {
        column.hide();
    }
    let place = |column| outputs.iter().position(|output| *output == column);
    scope.order = order
        .into_iter()
        .filter_map(|key| {
            Some(ColumnOrder {
                column: place(key.column)?,
                ..key
            })
        })
        .collect();
    Ok((hir, scope))
}

/// Whether the rows of a function have an order that is not that of their values.
fn has_order(func: &TableFunc) -> bool {
    match func {
        TableFunc::Unnest { .. }
        | TableFunc::RegexpMatches
        | TableFunc::RegexGroups
        | TableFunc::Json(_)
        | TableFunc::ExpandArray { .. }
        | TableFunc::OptionsToTable
        | TableFunc::AclExplode
        | TableFunc::Periods
        | TableFunc::Search(_)
        | TableFunc::GenerateSeriesInt32
        | TableFunc::GenerateSeriesInt64
        | TableFunc::GenerateSeriesNumeric
        | TableFunc::GenerateSeriesTimestamp
        | TableFunc::GenerateSeriesTimestampTz
        | TableFunc::GenerateSubscripts => true,
        TableFunc::Record { of } => has_order(of),
        // With WITH ORDINALITY, the number is there for whoever wants it.
        TableFunc::InStep { ordinality, .. } => !ordinality,
        TableFunc::Once { .. } | TableFunc::Repeat => false,
    }
}
