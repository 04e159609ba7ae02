//! ALTER COLUMN ... TYPE.
//!
//! Values that are stored in the same way stay where they are. For all other changes, whoever runs
//! the plan writes the rows anew.

use super::Draft;
use super::column::{computed_from, uses_column};
use crate::hir::HirScalar;
use crate::lower::lower_scalar;
use crate::names::Relation;
use crate::params::ParamTypes;
use crate::query::expr::domain::declared_value;
use crate::query::{self, QueryContext, scalar_for, stored_hir};
use crate::scope::Scope;
use crate::session::SessionView;
use crate::statement::ddl::alter::identity::own_identity;
use crate::statement::ddl::function::callers::{function_using_column, object_name};
use crate::statement::ddl::policy::dependencies::using_column;
use crate::statement::ddl::rules::generation_of;
use crate::statement::ddl::sequence::options::Options;
use crate::statement::ddl::sequence::text::sequence_of;
use crate::statement::ddl::trigger;
use crate::statement::definition::stored::{independent_expr, plan_default};
use crate::statement::query::item_kind;
use crate::statement::rights::name_of;
use crate::statement::{AlterSequencePlan, StatementContext};
use crate::types::DeclaredType;
use crate::types::cast::CastContext;
use crate::types::coerce::{CoerceError, Typed};
use crate::types::declared::type_sql;
use catalog::ItemKind;
use catalog::rules::{Part, Rule};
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
    check_generation(scx.session, draft, at, using.is_some())?;
    draft
        .rules
        .retain(|rule| rule.domain().is_none_or(|(column, _)| column != at));
    draft
        .rules
        .extend(domain.map(|domain| Rule::Domain { column: at, domain }));
    if using.is_some() || domain.is_some() || !old.widens_to(&new) {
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
    Ok(())
}

/// As in PostgreSQL, the inputs of a generated column keep their types, and its own values can only
/// be cast.
fn check_generation(
    session: &SessionView<'_>,
    draft: &Draft,
    column: usize,
    has_using: bool,
) -> Result<(), SqlError> {
    let name = &draft.table.columns[column].name;
    if has_using && generation_of(&draft.rules, column).is_some() {
        let message = "cannot specify USING when altering type of generated column";
        return Err(SqlError::new(SqlState::INVALID_COLUMN_DEFINITION, message)
            .with_detail(format!("Column \"{name}\" is a generated column.")));
    }
    let Some(user) = computed_from(session, draft, column).pop() else {
        return Ok(());
    };
    let user = &draft.table.columns[user].name;
    let message = "cannot alter type of a column used by a generated column";
    let detail = format!("Column \"{name}\" is used by generated column \"{user}\".");
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .with_detail(detail)
        .with_hint("Drop the generated column, and add it again."))
}

/// Views, policies, and bodies of functions that are not strings, keep the types that they were
/// made with.
fn check_type_is_free(
    session: &SessionView<'_>,
    draft: &Draft,
    column: usize,
) -> Result<(), SqlError> {
    let catalog = session.catalog;
    if let Some(policy) = using_column(catalog, draft.item.id, column).first() {
        let message = "cannot alter type of a column used in a policy definition";
        let policy = name_of(catalog, &catalog::Subject::Policy(*policy));
        let column = &draft.table.columns[column].name;
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_detail(format!("{policy} depends on column \"{column}\"")));
    }
    if let Some(trigger) =
        trigger::dependencies::using_column(catalog, draft.item.id, column).first()
    {
        let message = "cannot alter type of a column used in a trigger definition";
        let trigger = name_of(catalog, &catalog::Subject::Trigger(*trigger));
        let column = &draft.table.columns[column].name;
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_detail(format!("{trigger} depends on column \"{column}\"")));
    }
    if let Some(function) = function_using_column(catalog, draft.item.id, column) {
        let message = "cannot alter type of a column used by a function or procedure";
        let (function, column) = (
            object_name(catalog, function),
            &draft.table.columns[column].name,
        );
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_detail(format!("{function} depends on column \"{column}\"")));
    }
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
    if is_of_old_type || is_number(&expr) || old.ty.same_base(ty) || old.ty.widens_to(ty) {
        return Ok(());
    }
    let sql = match expr {
        Expr::Value(_) | Expr::Function(_) | Expr::Cast { .. } => default.sql.clone(),
        _ => format!("({})", default.sql),
    };
    let sql = format!("{sql}::{}", type_sql(scx.session.catalog, &old.ty));
    default.sql = independent_expr(scx.session, sql, &[], |planner, expr| {
        let typed = query::scalar(planner, expr, &Scope::default(), "DEFAULT expressions")?;
        planner.coercer().coerce(typed, ty, CastContext::Assignment)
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
        session: &SessionView<'_>,
        column: &Ident,
        collation: Option<&ObjectName>,
    ) -> Result<(), SqlError> {
        let (catalog, at) = (session.catalog, self.column(column)?);
        self.rules.retain(|rule| match rule {
            Rule::Declared(declared) => declared.part != Part::Column(at),
            Rule::Check(_)
            | Rule::Generated(_)
            | Rule::ForeignKey(_)
            | Rule::IndexPredicate { .. }
            | Rule::IndexOrder { .. }
            | Rule::Domain { .. } => true,
        });
        let mut domains = self.rules.iter().filter_map(Rule::domain);
        let domain = domains.find(|(of, _)| *of == at).map(|(_, domain)| domain);
        let declared = session.declared_collation(&self.table.columns[at].ty, domain, collation)?;
        self.rules
            .extend(declared.map(|collation| collation.into_rule(at)));
        let order = |rules| {
            let name = catalog::collation::collation_of(rules, at)
                .or(catalog.default_collation_of(self.item.id));
            name.filter(|name| !crate::types::collation::is_by_bytes(name))
        };
        // Generated columns and the keys of unique indexes may compare the column, so all rows are computed again.
        if order(&self.rules) != order(catalog.rules.of(self.item.id))
            && self.retyped.iter().all(|(retyped, _)| *retyped != at)
        {
            self.retyped.push((at, plan::ScalarExpr::Column(at)));
        }
        Ok(())
    }
}

fn is_integer(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Int16 | SqlType::Int32 | SqlType::Int64)
}
