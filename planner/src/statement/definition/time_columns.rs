//! Columns of a materialized view that are just `now()`: `SELECT now() AS refreshed_at, ...`.
//!
//! In PostgreSQL such a column tells how fresh the rows are. Here they are always current, so it is
//! the timestamp of the read. A dataflow cannot maintain that: all rows would change all the time.
//! It stores a constant instead, and each reader replaces the constant by its own timestamp. That
//! is right because the query only passes the value on, and has the same one in all rows.

use crate::hir::{Hir, HirScalar};
use crate::query::expr::record::before_star;
use crate::query::select::output_name;
use catalog::{Item, ItemKind};
use plan::scalar::Unmaterializable;
use repr::{SqlError, SqlType};
use syntax::ast::sql::{Expr, Ident, Query, SelectItem, SetExpr};
use syntax::parse::{parse_expr, parse_query};

const SPELLINGS: [&str; 3] = ["now()", "current_timestamp", "transaction_timestamp()"];

/// The positions of such columns in a relation.
pub(crate) fn time_columns(item: &Item) -> Result<Vec<usize>, SqlError> {
    let ItemKind::MaterializedView(view) = &item.kind else {
        return Ok(vec![]);
    };
    let text = view.query_sql.to_ascii_lowercase();
    if !text.contains("now") && !text.contains("_timestamp") {
        return Ok(vec![]);
    }
    let (mut query, _) = parse_query(&view.query_sql)?;
    Ok(positions(&select_lists(&mut query)))
}

/// Makes the query of a materialized view compute the rows as they are stored.
pub(super) fn store_constants(query: &mut Query) -> Result<(), SqlError> {
    let mut lists = select_lists(query);
    for column in positions(&lists) {
        let constant = parse_expr("'epoch'::timestamptz")?;
        for list in &mut lists {
            let item = &mut list[column];
            if let SelectItem::ExprWithAlias { expr, .. } = item {
                expr.clone_from(&constant);
            } else if let Some(name) = expression(item).and_then(output_name) {
                *item = SelectItem::ExprWithAlias {
                    expr: constant.clone(),
                    alias: Ident::with_quote('"', name),
                };
            }
        }
    }
    Ok(())
}

/// The stored rows of a relation as a reader sees them.
pub(crate) fn with_read_time(item: &Item, stored: Hir) -> Result<Hir, SqlError> {
    let columns = time_columns(item)?;
    if columns.is_empty() {
        return Ok(stored);
    }
    let time = vec![HirScalar::Unmaterializable(Unmaterializable::MzNow)];
    let time = HirScalar::call(
        "cast_mz_timestamp_to_timestamptz",
        time,
        SqlType::TimestampTz(None),
    );
    let arity = stored.arity();
    let outputs = (0..arity).map(|c| if columns.contains(&c) { arity } else { c });
    Ok(stored.map(vec![time]).project(outputs.collect()))
}

/// The select lists of all branches; none if a branch has no list of single expressions.
fn select_lists(query: &mut Query) -> Vec<&mut Vec<SelectItem>> {
    let (mut lists, mut branches) = (vec![], vec![&mut *query.body]);
    while let Some(branch) = branches.pop() {
        match branch {
            SetExpr::Select(select) => lists.push(&mut select.projection),
            SetExpr::Query(query) => branches.push(&mut query.body),
            SetExpr::SetOperation { left, right, .. } => {
                branches.extend([&mut **left, &mut **right])
            }
            _ => return vec![],
        }
    }
    let mut items = lists.iter().flat_map(|list| list.iter());
    if items.all(|item| expression(item).is_some_and(|expr| before_star(expr).is_none())) {
        lists
    } else {
        vec![]
    }
}

/// Where all lists have `now()`.
fn positions(lists: &[&mut Vec<SelectItem>]) -> Vec<usize> {
    let is_now = |expr: &Expr| {
        matches!(expr, Expr::Function(_))
            && SPELLINGS.contains(&&*expr.to_string().to_ascii_lowercase())
    };
    let has_now =
        |list: &[SelectItem], at: usize| list.get(at).and_then(expression).is_some_and(is_now);
    let columns = 0..lists.first().map_or(0, |list| list.len());
    columns
        .filter(|at| lists.iter().all(|list| has_now(list, *at)))
        .collect()
}

fn expression(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}
