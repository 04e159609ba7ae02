//! ALTER COLUMN ... TYPE.
//!
//! Values that are stored in the same way stay where they are. For all other changes, whoever runs
//! the plan writes the rows anew.

use super::Draft;
use super::column::uses_column;
use crate::hir::HirScalar;
use crate::lower::lower_scalar;
use crate::names::Relation;
use crate::params::ParamTypes;
use crate::query::expr::domain::declared_value;
use crate::query::{self, QueryContext, scalar_for, stored_hir};
use crate::scope::Scope;
use crate::session::SessionView;
use crate::statement::ddl::alter::column::uses_own_column;
use crate::statement::ddl::alter::identity::own_identity;
use crate::statement::ddl::sequence::options::Options;
use crate::statement::ddl::sequence::text::sequence_of;
use crate::statement::definition::declared::column_collation;
use crate::statement::definition::stored::{independent_expr, plan_default};
use crate::statement::query::item_kind;
use crate::statement::{AlterSequencePlan, RowRules, StatementContext, plan_stored_expr};
use crate::types::DeclaredType;
use crate::types::cast::{CastContext, is_string};
use crate::types::coerce::{CoerceError, Typed};
use crate::types::declared::type_sql;
use catalog::rules::{GeneratedColumn, Part, Rule};
use catalog::{Catalog, ItemKind};
use repr::{SqlError, SqlState, SqlType};
use syntax::ast::position;
use syntax::ast::sql::{DataType, Expr, Ident, ObjectName, Spanned};

pub(super) fn set_type(
    scx: &StatementContext<'_>,
    draft: &mut Draft,
    column: &Ident,
    ty: &DataType,
    using: Option<&Expr>,
) -> Result<(), SqlError> {
    let at = draft.column(column)?;
    let place = position(column.span);
    let declared = scx.session.declared_type(ty);
    let DeclaredType { ty: new, domain } = declared.map_err(|e| e.at(place))?;
    crate::mir::level::check_type(&new, scx.session.catalog.level)?;
    let name = draft.table.columns[at].name.clone();
    if !draft.typed.insert(at) {
        let message = format!("cannot alter type of column \"{name}\" twice");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(place));
    }
    check_type_is_free(scx.session, draft, at)?;
    if own_identity(scx.session, draft, at).is_some() && !is_integer(&new) {
        let message = "identity column type must be smallint, integer, or bigint";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).at(place));
    }
    let old = draft.table.columns[at].ty.clone();
    // Constraints hold on if the values mean the same.
    let keeps_meaning =
        using.is_none() && (keeps_values(&old, &new) || is_integer(&old) && is_integer(&new));
    let is_in_rule = draft.rules.iter().any(|rule| match rule {
        Rule::Check(_) => false,
        Rule::ForeignKey(key) => !keeps_meaning && key.columns.contains(&at),
        Rule::Generated(GeneratedColumn { column, sql }) => {
            let computed = &draft.table.columns[*column];
            let is_of_index = computed.is_hidden() && computed.ty == computed.ty.without_typmod();
            let stays = is_of_index && is_string(&old) && keeps_values(&old, &new);
            !stays && (*column == at || uses_own_column(scx.session, draft, sql, at))
        }
        Rule::IndexPredicate { sql, .. } => {
            !keeps_meaning && uses_own_column(scx.session, draft, sql, at)
        }
        Rule::Domain { .. } | Rule::IndexOrder { .. } | Rule::Declared(_) => false,
    });
    let mut references = scx.session.catalog.rules.references_to(draft.item.id);
    let is_referenced = references.any(|(_, key)| key.referenced.contains(&at));
    if is_in_rule || is_referenced && !keeps_meaning {
        let message = "cannot alter type of a column that a foreign key, an index expression or a generated column uses";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .at(place)
            .with_hint("Drop what uses it, and make it again."));
    }
    draft
        .rules
        .retain(|rule| rule.domain().is_none_or(|(column, _)| column != at));
    draft
        .rules
        .extend(domain.map(|domain| Rule::Domain { column: at, domain }));
    if using.is_some() || domain.is_some() || !keeps_values(&old, &new) {
        let new = DeclaredType {
            ty: new.clone(),
            domain,
        };
        let value = new_values(scx.session, draft, at, &new, using)?;
        draft.retyped.push((at, value));
        if !draft.table.columns[at].nullable {
            draft.not_null.insert(at);
        }
    }
    if let Some(sequence) = own_identity(scx.session, draft, at) {
        let changed = AlterSequencePlan::new(sequence, &Options::default().of_type(new.clone()))?;
        draft.sequences.changed.push(changed);
    }
    retype_default(scx, draft, at, &new)?;
    draft.table.columns[at].ty = new;
    check_index_keys(scx.session, draft, at)
}

/// Expressions of indexes must have a meaning for the new type.
fn check_index_keys(
    session: &SessionView<'_>,
    draft: &Draft,
    column: usize,
) -> Result<(), SqlError> {
    let (before, table) = (session.catalog, draft.item.id);
    let after = draft.catalog(before);
    for (item, index) in before.indexes_on(table) {
        let mut exprs = index.keys.iter().filter(|key| key.column.is_none());
        if uses_column(before, item, table, column) {
            exprs.try_for_each(|key| plan_stored_expr(&after, table, &key.sql).map(drop))?;
        }
    }
    Ok(())
}

/// Views have columns of the type that they were made with.
fn check_type_is_free(
    session: &SessionView<'_>,
    draft: &Draft,
    column: usize,
) -> Result<(), SqlError> {
    let catalog = session.catalog;
    let mut dependents = catalog.dependents_of(draft.item.id);
    let user = dependents.find(|item| {
        !matches!(item.kind, ItemKind::Index(_))
            && uses_column(catalog, item, draft.item.id, column)
    });
    let Some(view) = user else {
        return Ok(());
    };
    let message = "cannot alter type of a column used by a view or rule";
    Err(
        SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(format!(
            "rule _RETURN on {} {} depends on column \"{}\"",
            item_kind(view).name(),
            view.name,
            draft.table.columns[column].name
        )),
    )
}

/// The new value of a column over the columns that the table has.
fn new_values(
    session: &SessionView<'_>,
    draft: &Draft,
    column: usize,
    new: &DeclaredType,
    using: Option<&Expr>,
) -> Result<plan::ScalarExpr, SqlError> {
    let ty = &new.ty;
    let Some(table) = session.catalog.item(draft.item.id) else {
        return Err(SqlError::relation_not_found(&draft.item.name));
    };
    let (_, scope) = stored_hir(&Relation::Item(table), "")?;
    let planner = QueryContext::new(session, ParamTypes::forbidden());
    let old = &draft.table.columns[column];
    let typed = match using {
        Some(expr) => scalar_for(&planner, expr, &scope, "transform expressions", ty)?,
        None => Typed::new(HirScalar::column(column), old.ty.clone()),
    };
    if typed.expr.has_subquery() {
        let message = "cannot use subquery in transform expression";
        let at = using.map_or(0, |expr| position(expr.span()));
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at));
    }
    let value = planner.coercer();
    let value = value.try_coerce(typed, ty, CastContext::Assignment);
    let value = value.map_err(|error| match error {
        CoerceError::NoCast { .. } => no_cast(&old.name, ty, using.is_some()),
        CoerceError::Other(error) => error,
    })?;
    let value = declared_value(&planner, value, new)?;
    lower_scalar(value, &scope.types())
}

/// The default gives the value that it gave before, as one of the new type.
fn retype_default(
    scx: &StatementContext<'_>,
    draft: &mut Draft,
    column: usize,
    ty: &SqlType,
) -> Result<(), SqlError> {
    let old = draft.table.columns[column].clone();
    let mut defaults = draft.table.defaults.iter_mut();
    let Some(default) = defaults.find(|default| default.column == column) else {
        return Ok(());
    };
    if is_integer(ty) && sequence_of(&default.sql).is_some() {
        return Ok(());
    }
    let session = scx.session.for_stored_text();
    let planner = QueryContext::new(&session, ParamTypes::forbidden());
    let value = plan_default(&planner, scx.session, &default.sql, &old.ty)?;
    let value = Typed::new(value, old.ty.clone());
    let cast = planner.coercer();
    let cast = cast.try_coerce(value, ty, CastContext::Assignment);
    cast.map_err(|error| match error {
        CoerceError::NoCast { .. } => {
            let message = format!(
                "default for column \"{}\" cannot be cast automatically to type {}",
                old.name,
                ty.base_name()
            );
            SqlError::new(SqlState::DATATYPE_MISMATCH, message)
        }
        CoerceError::Other(error) => error,
    })?;
    let expr = syntax::parse::parse_expr(&default.sql)?;
    let own = query::scalar(&planner, &expr, &Scope::default(), "DEFAULT expressions")?;
    let is_of_old_type = own.ty.without_typmod() == old.ty;
    if is_of_old_type || is_number(&expr) || old.ty.same_base(ty) || keeps_values(&old.ty, ty) {
        return Ok(());
    }
    let sql = match expr {
        Expr::Value(_) | Expr::Function(_) | Expr::Cast { .. } => default.sql.clone(),
        _ => format!("({})", default.sql),
    };
    let sql = format!("{sql}::{}", type_sql(scx.session.catalog, &old.ty));
    default.sql = independent_expr(scx.session, sql, |planner, expr| {
        let typed = query::scalar(planner, expr, &Scope::default(), "DEFAULT expressions")?;
        planner
            .coercer()
            .coerce(typed, ty, CastContext::Assignment)?;
        Ok(())
    })?;
    Ok(())
}

fn no_cast(column: &str, ty: &SqlType, has_using: bool) -> SqlError {
    let ty = ty.base_name();
    let (what, hint) = if has_using {
        (
            format!("result of USING clause for column \"{column}\""),
            "You might need to add an explicit cast.".to_owned(),
        )
    } else {
        (
            format!("column \"{column}\""),
            format!(
                "You might need to specify \"USING {}::{ty}\".",
                syntax::name::quote(column)
            ),
        )
    };
    let message = format!("{what} cannot be cast automatically to type {ty}");
    SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_hint(hint)
}

/// A number means the same as a default of any type that it can be.
fn is_number(expr: &Expr) -> bool {
    match expr {
        Expr::Value(value) => matches!(
            value.value,
            syntax::ast::sql::Value::Number(..) | syntax::ast::sql::Value::Boolean(_)
        ),
        Expr::UnaryOp { expr, .. } => is_number(expr),
        _ => false,
    }
}

impl Draft {
    /// A new type of a column has its usual collation, unless another one is given.
    pub(super) fn set_collation(
        &mut self,
        column: &Ident,
        collation: Option<&ObjectName>,
    ) -> Result<(), SqlError> {
        let at = self.column(column)?;
        self.rules.retain(|rule| match rule {
            Rule::Declared(declared) => declared.part != Part::Column(at),
            Rule::Check(_)
            | Rule::Generated(_)
            | Rule::ForeignKey(_)
            | Rule::IndexPredicate { .. }
            | Rule::IndexOrder { .. }
            | Rule::Domain { .. } => true,
        });
        if let Some(name) = collation {
            let declared = column_collation(at, &self.table.columns[at].ty, name)?;
            self.rules.extend(declared);
        }
        Ok(())
    }

    /// After all changes of types: CHECK constraints must have a meaning for the new types, and
    /// hold for the new values.
    pub(super) fn recheck(&mut self, after: &Catalog) -> Result<(), SqlError> {
        let names_one = |rule: &&Rule| match rule {
            Rule::Check(check) => check.columns.iter().any(|c| self.typed.contains(c)),
            Rule::Generated(_)
            | Rule::ForeignKey(_)
            | Rule::IndexPredicate { .. }
            | Rule::IndexOrder { .. }
            | Rule::Declared(_)
            | Rule::Domain { .. } => false,
        };
        let checks: Vec<Rule> = self.rules.iter().filter(names_one).cloned().collect();
        if checks.is_empty() {
            return Ok(());
        }
        if let Some(table) = after.item(self.item.id) {
            RowRules::planned(after, table, &checks, |_| false)?;
        }
        for rule in checks {
            if !self.checked.contains(&rule) {
                self.check_later(&rule);
            }
        }
        Ok(())
    }
}

fn is_integer(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Int16 | SqlType::Int32 | SqlType::Int64)
}

/// Whether every value of a type is stored in the same way as one of the other.
fn keeps_values(old: &SqlType, new: &SqlType) -> bool {
    fn no_shorter<T: PartialOrd + Copy>(old: &Option<T>, new: &Option<T>) -> bool {
        match (old, new) {
            (_, None) => true,
            (None, Some(_)) => false,
            (Some(old), Some(new)) => old <= new,
        }
    }
    match (old, new) {
        (SqlType::Varchar(_) | SqlType::Text, SqlType::Text) => true,
        (SqlType::Text, SqlType::Varchar(new)) => new.is_none(),
        (SqlType::Varchar(old), SqlType::Varchar(new)) => no_shorter(old, new),
        (SqlType::Numeric(_), SqlType::Numeric(None)) => true,
        (SqlType::Numeric(Some(old)), SqlType::Numeric(Some(new))) => {
            old.scale == new.scale && old.precision <= new.precision
        }
        (SqlType::Timestamp(old), SqlType::Timestamp(new))
        | (SqlType::TimestampTz(old), SqlType::TimestampTz(new)) => no_shorter(old, new),
        (old, new) => old == new,
    }
}
