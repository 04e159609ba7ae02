//! CREATE UNIQUE INDEX: a table gets a key that is not a constraint.

use super::Draft;
use crate::names::item_desc;
use crate::plans::AlterLocking;
use crate::plans::{AddedColumn, Plan};
use crate::session::SessionView;
use crate::statement::ddl::alter::{self, finish_draft};
use crate::statement::ddl::index::index_order;
use crate::statement::ddl::rules::key::mark;
use crate::statement::ddl::rules::{check_rules_known, index_predicate, is_immutable};
use crate::statement::ddl::table::COLUMNS_MAX;
use crate::statement::definition::declared::index_attributes;
use catalog::lock_mode::LockMode;
use catalog::rules::{GeneratedColumn, Rule};
use catalog::{Column, IndexKey, Item, ItemKind, KeyConstraint, KeyConstraintKind};
use plan::ScalarExpr;
use repr::{Feature, SqlError, SqlState, SqlType};
use std::sync::Arc;
use syntax::ast::CreateIndex;
use syntax::error::unsupported_feature;

/// `exprs` are the keys over the columns of the table.
pub(crate) fn create_unique_index(
    session: &SessionView<'_>,
    create: &CreateIndex,
    on: &Arc<Item>,
    name: String,
    keys: &[IndexKey],
    exprs: &[ScalarExpr],
) -> Result<Plan, SqlError> {
    let ItemKind::Table(table) = &on.kind else {
        let what = "a UNIQUE index on anything but a table";
        return Err(unsupported_feature(what)
            .with_hint("An index that is not UNIQUE serves the same queries."));
    };
    check_rules_known(session, "CREATE UNIQUE INDEX")?;
    crate::statement::connector::ingest::check_not_upstream(session.catalog, on)?;
    if create.cluster.is_some() {
        return Err(unsupported_feature("a CLUSTER for a UNIQUE index")
            .with_hint("Every node has it, because writes need it."));
    }
    let mut draft = alter::draft(session, on, table);
    let id = draft.id();
    let types = item_desc(on).unwrap_or_default().types;
    let mut columns = vec![];
    for (key, expr) in keys.iter().zip(exprs) {
        if let Some(column) = key.column {
            columns.push(column);
            continue;
        }
        if !is_immutable(expr, &types) {
            let message = "functions in index expression must be marked IMMUTABLE";
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        columns.push(draft.hide(expr.typ(&types).ty, key.sql.clone())?);
    }
    if let Some(predicate) = &create.predicate {
        if !create.nulls_distinct && !session.catalog.level.has(Feature::PartialNullsNotDistinct) {
            return Err(SqlError::needs_upgrade(
                "NULLS NOT DISTINCT with a WHERE clause",
            ));
        }
        let sql = index_predicate(session, on, predicate)?;
        columns.push(draft.hide(SqlType::Bool, mark(&sql))?);
        draft.rules.push(Rule::IndexPredicate { index: id, sql });
    }
    draft.rules.extend(index_order(session, create, id));
    let desc = item_desc(on).unwrap_or_default();
    let attributes = index_attributes(session, create, id, keys, &desc)?;
    draft.rules.extend(attributes);
    // Hidden columns need a rewrite, which excludes writers throughout.
    draft.locking = if create.concurrently && draft.added.is_empty() {
        AlterLocking::ForLastPass
    } else {
        AlterLocking::First(LockMode::Exclusive)
    };
    draft.table.keys.push(KeyConstraint {
        name,
        id,
        kind: if create.nulls_distinct {
            KeyConstraintKind::Index
        } else if create.predicate.is_some() {
            KeyConstraintKind::PartialIndexNulls
        } else {
            KeyConstraintKind::IndexNulls
        },
        columns,
    });
    finish_draft(
        session,
        draft,
        syntax::ast::ObjectKind::Table,
        Some("CREATE INDEX"),
    )
}

impl Draft {
    /// Adds a hidden column with the values of an expression. Returns its position.
    fn hide(&mut self, ty: SqlType, sql: String) -> Result<usize, SqlError> {
        let column = self.table.columns.len();
        if column >= COLUMNS_MAX {
            let message = format!(
                "tables can have at most {COLUMNS_MAX} columns, including those for the expressions and the WHERE clauses of UNIQUE indexes"
            );
            return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
        }
        self.added.push(AddedColumn {
            differs: false,
            called: None,
            query: None,
            value: ScalarExpr::null(ty.clone()),
        });
        self.table.columns.push(Column::hidden(ty));
        let rule = Rule::Generated(GeneratedColumn { column, sql });
        self.rules.push(rule.clone());
        self.checked.push(rule);
        Ok(column)
    }
}
