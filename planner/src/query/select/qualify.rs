//! QUALIFY: a condition on the rows of a query after its window functions, and before its
//! set-returning functions, DISTINCT and ORDER BY.
//!
//! ```text
//! SELECT a, rank() OVER w AS r FROM t QUALIFY r <= 3
//!
//! Project a, r (Filter r <= 3 (Window r = rank() (t)))
//! ```
//!
//! That is the plan of a WHERE around a subquery, so the same rewrites apply.
//!
//! A name means a column of FROM if there is one, and else an item of the select list. A stored
//! text has to keep its meaning when a table gets a column that is named like such an item. So
//! there the item comes first, and a column that it would hide is stored with its relation.

use crate::hir::HirScalar;
use crate::mir::level::not_yet;
use crate::query::expr;
use crate::query::function::window::Windows;
use crate::query::mentions::mention_column;
use crate::query::order::named_output;
use crate::query::{Ctx, NameUse, QueryContext};
use crate::scope::ambiguous_column;
use crate::types::coerce::Typed;
use repr::{Feature, SqlError, SqlState};
use syntax::ast::position;
use syntax::ast::sql::{Expr, Ident, Spanned};
use syntax::name::quote;
use syntax::parse::fold;

/// The items of a select list: their syntax and names, and their values.
#[derive(Clone, Copy)]
pub(crate) struct Outputs<'e> {
    pub items: &'e [(Option<&'e Expr>, String)],
    pub typed: &'e [Typed],
}

/// Plans the condition. `ctx` is that of the select list, and learns of its aggregates and columns.
pub(super) fn condition(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    condition: &Expr,
    outputs: Outputs<'_>,
) -> Result<HirScalar, SqlError> {
    let at = position(condition.span());
    if !qcx.session.catalog.level.has(Feature::Qualify) {
        return Err(not_yet("QUALIFY").at(at));
    }
    let own = Ctx {
        clause: "QUALIFY",
        table_functions: false,
        outputs: Some(outputs),
        aggregated: ctx.aggregated.clone(),
        seen: ctx.seen.clone(),
        ..*ctx
    };
    let condition = expr::boolean(qcx, &own, condition, "QUALIFY")?;
    ctx.aggregated.set(own.aggregated.get());
    ctx.seen.replace(own.seen.take());
    if !has(&condition, is_window) && !outputs.typed.iter().any(|t| has(&t.expr, is_window)) {
        let message = "QUALIFY needs a window function in its condition or in the select list";
        let error = SqlError::new(SqlState::WINDOWING_ERROR, message);
        return Err(error.with_hint("Use WHERE or HAVING.").at(at));
    }
    Ok(condition)
}

/// The value of a name in QUALIFY that an item of the select list has.
pub(crate) fn output_value(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    ident: &Ident,
) -> Result<Option<Typed>, SqlError> {
    let Some(Outputs { items, typed }) = ctx.outputs else {
        return Ok(None);
    };
    let (name, at) = (fold(ident), position(ident.span));
    let Some(first) = items.iter().position(|(_, item)| *item == name) else {
        return Ok(None);
    };
    if !qcx.stored
        && let Some(column) = ctx.scope.column(&name).map_err(|e| e.at(at))?
    {
        if typed[first].expr == HirScalar::column(column) {
            return Ok(None);
        }
        return hidden_column(qcx, ctx, column, ident).map(Some);
    }
    let output = named_output(qcx, ident, items, typed, "QUALIFY")?;
    let value = typed[output.unwrap_or(first)].clone();
    let (state, what) = if value.expr.has_table_func() {
        (SqlState::FEATURE_NOT_SUPPORTED, "a set-returning function")
    } else if has(&value.expr, is_window) && !matches!(ctx.windows, Windows::Allowed(_)) {
        (SqlState::WINDOWING_ERROR, "a window function")
    } else if has(&value.expr, is_aggregate) && !ctx.aggregates {
        (SqlState::GROUPING_ERROR, "an aggregate function")
    } else {
        return Ok(Some(value.at(at)));
    };
    let message = format!("\"{name}\" contains {what}, which is not allowed here");
    Err(SqlError::new(state, message).at(at))
}

/// A column of FROM that is named like another item of the select list.
fn hidden_column(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    column: usize,
    ident: &Ident,
) -> Result<Typed, SqlError> {
    let (name, at) = (fold(ident), position(ident.span));
    if qcx.rewritten.is_some() {
        let qualified = ctx.scope.text_of(column, false);
        let Some(full_name) = qualified.filter(|text| *text != quote(&name)) else {
            let hint = "Give the item of the select list another name.";
            return Err(ambiguous_column(&name).with_hint(hint).at(at));
        };
        qcx.uses.borrow_mut().push(NameUse {
            start: at,
            end: ident.span.end.column as usize,
            full_name,
        });
    }
    mention_column(qcx, ctx.scope, column, std::slice::from_ref(ident));
    Ok(expr::plan_column(ctx, 0, column, at))
}

fn is_window(expr: &HirScalar) -> bool {
    matches!(expr, HirScalar::Window(_))
}

fn is_aggregate(expr: &HirScalar) -> bool {
    matches!(expr, HirScalar::Aggregate(_))
}

/// Whether the expression has such a call. The left side of IN, ANY or ALL lies in the subquery,
/// whose own calls have become operators.
fn has(expr: &HirScalar, is_call: fn(&HirScalar) -> bool) -> bool {
    fn search(expr: &mut HirScalar, is_call: fn(&HirScalar) -> bool) -> bool {
        is_call(expr) || (expr.nested_mut().into_iter()).any(|(part, _)| search(part, is_call))
    }
    search(&mut expr.clone(), is_call)
}
