//! The steps that every new row of a table passes before it is written, whichever statement writes
//! it: its generated columns are computed, and NOT NULL and CHECK constraints are checked.

use crate::Attempt;
use crate::context::Context;
use crate::statement::values::with_values;
use crate::transaction::references::violated;
use catalog::{Catalog, Item};
use optimizer::optimize::looks_into_catalog;
use plan::scalar::EvalCtx;
use planner::statement::{RowRules, RuleViolation};
use repr::error::{ConstraintNames, Result};
use repr::{Row, SqlError};
use std::sync::Arc;

/// The rules of one table, for the rows of one statement.
#[derive(Clone)]
pub struct NewRows {
    rules: Arc<RowRules>,
    table: Arc<Item>,
    catalog: Arc<Catalog>,
    ctx: EvalCtx,
}

/// `rules` are those of the statement's plan.
pub fn new_rows(
    context: &Context,
    rules: &Arc<RowRules>,
    table: &Arc<Item>,
    catalog: &Arc<Catalog>,
) -> NewRows {
    let ctx = if rules.exprs().any(looks_into_catalog) {
        context.eval_context(catalog)
    } else {
        context.eval.clone()
    };
    NewRows {
        rules: Arc::clone(rules),
        table: Arc::clone(table),
        catalog: Arc::clone(catalog),
        ctx,
    }
}

/// As [`new_rows()`], for rules that are not those of a compiled statement.
pub fn new_rows_by(
    attempt: &Attempt<'_>,
    mut rules: RowRules,
    table: &Arc<Item>,
    catalog: &Arc<Catalog>,
) -> NewRows {
    with_values(attempt, catalog, |values| {
        for expr in rules.exprs_mut() {
            values.put_into_scalar(expr);
        }
    });
    new_rows(attempt.context, &Arc::new(rules), table, catalog)
}

impl NewRows {
    /// Whether rows are stored as they are given.
    pub fn changes_nothing(&self) -> bool {
        self.rules.changes_nothing()
    }

    /// Whether every row without a NULL passes unchanged.
    pub fn only_refuses_nulls(&self) -> bool {
        self.rules.exprs().next().is_none()
    }

    /// The row as it is stored, if it keeps all rules.
    pub fn pass(&self, row: Row) -> Result<Row> {
        self.check(self.complete(row)?)
    }

    /// As [`NewRows::pass`], for a row that is complete.
    pub fn check(&self, row: Row) -> Result<Row> {
        match self.rules.broken(&row, &self.ctx)? {
            None => Ok(row),
            Some(broken) => Err(self.refusal(broken, &row)),
        }
    }

    /// The CHECK constraint that a stored row violates, if there is one.
    pub fn violated_check(&self, row: &Row) -> Result<Option<&str>> {
        Ok(match self.rules.broken(row, &self.ctx)? {
            Some(RuleViolation::Check(name)) => Some(name),
            Some(RuleViolation::NotNull(_) | RuleViolation::Domain(_)) | None => None,
        })
    }

    /// The row as it is stored, without any check.
    pub fn complete(&self, row: Row) -> Result<Row, SqlError> {
        self.rules.complete(row, &self.ctx)
    }

    fn refusal(&self, broken: RuleViolation<'_>, row: &Row) -> SqlError {
        let columns = self.table.columns().unwrap_or_default();
        let text = |(datum, column): (repr::Datum<'_>, &catalog::Column)| {
            (!datum.is_null()).then(|| repr::format::to_text(&column.ty, datum, &self.ctx.format))
        };
        let values = row.iter().zip(columns);
        let values = values.filter(|(_, column)| !column.is_dropped());
        let values: Vec<_> = values.map(text).collect();
        let (column, constraint) = match broken {
            RuleViolation::NotNull(column) => (Some(columns[column].name.clone()), None),
            RuleViolation::Check(name) => (None, Some(name.to_owned())),
            // The constraint belongs to the domain, not to the table.
            RuleViolation::Domain(rule) => return rule.error(),
        };
        broken
            .error(&self.table, &values)
            .with_violated(ConstraintNames {
                column,
                constraint,
                ..violated(&self.catalog, &self.table)
            })
    }
}
