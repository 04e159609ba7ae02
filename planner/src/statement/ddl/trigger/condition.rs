//! The WHEN clause of a trigger: an expression over the columns of the old row, followed by those of the
//! new one.

use crate::hir::HirScalar;
use crate::lower::lower_scalar;
use crate::names::item_desc;
use crate::params::ParamTypes;
use crate::query::mentions::Mentions;
use crate::query::{self, QueryContext, desc_scope};
use crate::scope::Scope;
use crate::session::SessionView;
use crate::statement::ddl::alter::names::with_new_names;
use crate::statement::ddl::rules::{generated_columns, without_parentheses};
use crate::statement::ddl::sequence::text::full_name;
use crate::statement::definition::shown::shown_in;
use crate::statement::definition::stored::{independent_expr, mentions_of_query, stored_planner};
use catalog::triggers::{Event, Timing, Trigger};
use catalog::{Catalog, Item};
use plan::ScalarExpr;
use repr::error::Result;
use repr::{SqlError, SqlState};
use syntax::ast::sql::Expr;
use syntax::parse::parse_expr;
use syntax::parse::stored::has_subquery;

/// Precedes the condition in [`as_query`].
const BEFORE_CONDITION: &str = " AS new WHERE ";

/// Checks a new condition, and returns the text that means the same to every session.
pub(super) fn stored_text(
    session: &SessionView<'_>,
    item: &Item,
    trigger: &Trigger,
    sql: &str,
) -> Result<String> {
    if has_subquery(sql)? {
        let message = "cannot use subquery in trigger WHEN condition";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let (scope, expr) = (scope(item), parse_expr(sql)?);
    let planner = QueryContext::new(session, ParamTypes::forbidden());
    let condition = boolean(&planner, &expr, &scope)?;
    if condition.has_subquery() {
        let hint = "Test the condition in the trigger's function.";
        return Err(SqlError::unsupported(
            "a function that reads tables in a trigger's WHEN condition",
            hint,
        ));
    }
    let condition = lower_scalar(condition, &scope.types())?;
    let (arity, generated) = (
        scope.types().len() / 2,
        generated_columns(session.catalog, item),
    );
    for column in condition.support() {
        let problem = match column.checked_sub(arity) {
            _ if !trigger.is_for_rows => {
                "statement trigger's WHEN condition cannot reference column values"
            }
            None if trigger.events.contains(&Event::Insert) => {
                "INSERT trigger's WHEN condition cannot reference OLD values"
            }
            Some(_) if trigger.events.contains(&Event::Delete) => {
                "DELETE trigger's WHEN condition cannot reference NEW values"
            }
            Some(new) if trigger.timing == Timing::Before && generated.contains(&new) => {
                "BEFORE trigger's WHEN condition cannot reference NEW generated columns"
            }
            Some(_) | None => continue,
        };
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, problem));
    }
    let text = without_parentheses(&expr).to_string();
    independent_expr(session, text, &scope.types(), |planner, expr| {
        boolean(planner, expr, &scope)
    })
}

pub(crate) fn plan(catalog: &Catalog, item: &Item, sql: &str) -> Result<ScalarExpr> {
    let scope = scope(item);
    stored_planner(catalog, item.id, |planner| {
        lower_scalar(boolean(planner, &parse_expr(sql)?, &scope)?, &scope.types())
    })
}

/// The condition as PostgreSQL prints it, with its outer parentheses.
pub fn shown(catalog: &Catalog, item: &Item, sql: &str) -> String {
    shown_in(catalog, &scope(item), sql).unwrap_or_else(|| format!("({sql})"))
}

pub(super) fn mentions(catalog: &Catalog, item: &Item, sql: &str) -> Result<Mentions> {
    mentions_of_query(catalog, item.id, &as_query(catalog, item, sql))
}

/// The text with the names that its columns, functions and types have in `after`.
pub(super) fn renamed(
    before: &Catalog,
    after: &Catalog,
    item: &Item,
    sql: &str,
    was: &Mentions,
) -> String {
    let query = with_new_names(before, after, &as_query(before, item, sql), was);
    // A quoted name of the table may contain any text.
    let skipped = after
        .item(item.id)
        .map_or(0, |now| 2 * full_name(after, now).len());
    let rest = query
        .get(skipped..)
        .and_then(|rest| rest.split_once(BEFORE_CONDITION));
    rest.map_or(sql, |(_, condition)| condition).to_owned()
}

/// A query in which the condition's names mean the same.
fn as_query(catalog: &Catalog, item: &Item, sql: &str) -> String {
    let table = full_name(catalog, item);
    format!("SELECT 1 FROM {table} AS old, {table}{BEFORE_CONDITION}{sql}")
}

fn scope(item: &Item) -> Scope {
    let mut desc = item_desc(item).unwrap_or_default();
    // BEFORE triggers fire before NOT NULL is checked.
    desc.types
        .iter_mut()
        .for_each(|column| column.nullable = true);
    let version = |name| desc_scope(&desc, None, name).collated_like(item.id);
    version("old").concat(version("new"))
}

fn boolean(planner: &QueryContext<'_>, expr: &Expr, scope: &Scope) -> Result<HirScalar> {
    let typed = query::scalar(planner, expr, scope, "trigger WHEN conditions")?;
    planner.coercer().boolean(typed, "WHEN")
}
