//! ALTER COLUMN: SET and DROP DEFAULT, DROP EXPRESSION, SET and DROP NOT NULL.

use super::Draft;
use crate::session::SessionView;
use crate::statement::ddl::alter::identity::own_identity;
use crate::statement::ddl::rules::generation_of;
use crate::statement::ddl::sequence::text::identity_of;
use crate::statement::ddl::table::check_default;
use catalog::ColumnDefault;
use catalog::rules::Rule;
use repr::{Notice, SqlError, SqlState};
use syntax::ast::position;
use syntax::ast::sql::{Expr, Ident};

/// The default holds for new rows only.
pub(super) fn set_default(
    session: &SessionView<'_>,
    draft: &mut Draft,
    column: &Ident,
    value: Option<&Expr>,
) -> Result<(), SqlError> {
    let at = draft.column(column)?;
    check_has_default(session, draft, at, value.is_none())?;
    let mut domains = draft.rules.iter().filter_map(Rule::domain);
    let domain = domains.find_map(|(column, domain)| (column == at).then_some(domain));
    let sql = match value {
        Some(value) => check_default(session, value, &draft.table.columns[at], domain)?,
        None => None,
    };
    let defaults = &mut draft.table.defaults;
    defaults.retain(|default| default.column != at);
    defaults.extend(sql.map(|sql| ColumnDefault { column: at, sql }));
    defaults.sort_by_key(|default| default.column);
    Ok(())
}

/// Generated and identity columns have no default that could be changed.
fn check_has_default(
    session: &SessionView<'_>,
    draft: &Draft,
    column: usize,
    is_drop: bool,
) -> Result<(), SqlError> {
    let default = draft.default_of(column);
    let (what, instead) = if generation_of(&draft.rules, column).is_some() {
        ("a generated column", "DROP EXPRESSION")
    } else if identity_of(session.catalog, draft.item.id, default).is_some() {
        ("an identity column", "DROP IDENTITY")
    } else {
        return Ok(());
    };
    let message = format!(
        "column \"{}\" of relation \"{}\" is {what}",
        draft.table.columns[column].name, draft.item.name
    );
    let error = SqlError::new(SqlState::SYNTAX_ERROR, message);
    Err(if is_drop {
        error.with_hint(format!(
            "Use ALTER TABLE ... ALTER COLUMN ... {instead} instead."
        ))
    } else {
        error
    })
}

/// DROP EXPRESSION: a generated column becomes a plain one, and keeps its values.
pub(super) fn drop_expression(
    draft: &mut Draft,
    column: &Ident,
    if_exists: bool,
) -> Result<(), SqlError> {
    let at = draft.column(column)?;
    if generation_of(&draft.rules, at).is_none() {
        let message = format!(
            "column \"{}\" of relation \"{}\" is not a stored generated column",
            draft.table.columns[at].name, draft.item.name
        );
        if !if_exists {
            return Err(
                SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .at(position(column.span)),
            );
        }
        let notice = Notice::plain(format!("{message}, skipping"));
        draft.notices.push(notice);
        return Ok(());
    }
    let is_own = |rule: &Rule| matches!(rule, Rule::Generated(generated) if generated.column == at);
    draft.rules.retain(|rule| !is_own(rule));
    Ok(())
}

pub(super) fn set_not_null(
    session: &SessionView<'_>,
    draft: &mut Draft,
    column: &Ident,
    not_null: bool,
) -> Result<(), SqlError> {
    let at = draft.column(column)?;
    if not_null {
        forbid_null(draft, at);
        return Ok(());
    }
    if own_identity(session, draft, at).is_some() {
        let message = format!(
            "column \"{}\" of relation \"{}\" is an identity column",
            draft.table.columns[at].name, draft.item.name
        );
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    let primary = |key: &&catalog::KeyConstraint| key.kind.is_primary();
    let mut primary = draft.table.keys.iter().filter(primary);
    if primary.any(|key| key.columns.contains(&at)) {
        let name = &draft.table.columns[at].name;
        let message = format!("column \"{name}\" is in a primary key");
        return Err(
            SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message).at(position(column.span))
        );
    }
    draft.table.columns[at].nullable = true;
    draft.not_null.remove(&at);
    Ok(())
}

/// From now on the column has no NULL, which existing rows have to satisfy.
pub(super) fn forbid_null(draft: &mut Draft, column: usize) {
    let column_now = &mut draft.table.columns[column];
    if column_now.nullable {
        column_now.nullable = false;
        draft.not_null.insert(column);
    }
}
