//! CREATE, ALTER and DROP FUNCTION. Calls are planned in `query::inline`.

mod affected;
mod aggregate;
pub mod callers;
pub(super) mod cascade;
mod create;
pub(super) mod rename;
mod replace;

use super::alter::names::after_type_change;
use super::alter::owner::owner_named;
use super::drop::drop_all;
use super::temporary::check_permanent;
use super::types::target_schema;
use crate::plans::{DdlPlan, DropPlan, Plan};
use crate::session::SessionView;
use crate::signature::{described, full_name};
use crate::statement::StatementContext;
use crate::statement::rights::check_superuser;
use catalog::functions::{RoutineKind, UserFunction};
use catalog::rules::Rule;
use catalog::{Catalog, Item, Subject};
use repr::{Feature, GlobalId, Notice, SqlError, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::{
    Drop, FunctionChange, FunctionName, FunctionOption, FunctionStatement, ObjectKind,
    RoutineKeyword, SettingSource,
};
use syntax::parse::fold;

pub use affected::Affected;
pub use rename::follow_renames;

/// A statement about functions. Its privileges were checked when it was planned.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FunctionPlan {
    pub tag: &'static str,
    /// The function as it will be.
    pub function: Option<Arc<UserFunction>>,
    /// The function's callers, with their new texts or inputs.
    pub updates: Vec<Item>,
    pub rules: Vec<(GlobalId, Vec<Rule>)>,
    /// The views and indexes among `updates` that compute something else now.
    pub stale: BTreeSet<GlobalId>,
    /// The domains that do.
    pub domains: Vec<GlobalId>,
    pub drop: Option<DropPlan>,
}

pub(crate) fn function_statement(
    scx: &StatementContext<'_>,
    statement: &FunctionStatement,
) -> Result<Plan, SqlError> {
    let (tag, plan) = match statement {
        FunctionStatement::Create(create) => {
            let tag = match create.kind {
                RoutineKind::Procedure => "CREATE PROCEDURE",
                RoutineKind::Function | RoutineKind::Aggregate(_) => "CREATE FUNCTION",
            };
            (tag, create::create(scx, create)?)
        }
        FunctionStatement::CreateAggregate(create) => {
            ("CREATE AGGREGATE", aggregate::create(scx, create)?)
        }
        FunctionStatement::Alter { function, change } => {
            let tag = match function.keyword {
                RoutineKeyword::Function => "ALTER FUNCTION",
                RoutineKeyword::Procedure => "ALTER PROCEDURE",
                RoutineKeyword::Routine => "ALTER ROUTINE",
                RoutineKeyword::Aggregate => "ALTER AGGREGATE",
            };
            (tag, alter(scx, function, change)?)
        }
        FunctionStatement::Drop {
            if_exists,
            functions,
            cascade,
        } => {
            let tag = match functions.first().map(|first| first.keyword) {
                Some(RoutineKeyword::Procedure) => "DROP PROCEDURE",
                Some(RoutineKeyword::Routine) => "DROP ROUTINE",
                Some(RoutineKeyword::Aggregate) => "DROP AGGREGATE",
                Some(RoutineKeyword::Function) | None => "DROP FUNCTION",
            };
            let drop = plan_drop(scx.session, functions, *if_exists, *cascade)?;
            if drop.functions.is_empty() {
                return Ok(Plan::NoOp {
                    tag: tag.to_owned(),
                    notices: drop.notices,
                });
            }
            (
                tag,
                FunctionPlan {
                    drop: Some(drop),
                    ..FunctionPlan::default()
                },
            )
        }
    };
    Ok(Plan::Ddl(DdlPlan::Function(Box::new(FunctionPlan {
        tag,
        ..plan
    }))))
}

impl FunctionPlan {
    fn put(function: UserFunction) -> FunctionPlan {
        FunctionPlan {
            function: Some(Arc::new(function)),
            ..FunctionPlan::default()
        }
    }
}

fn with_function(catalog: &Catalog, function: &UserFunction) -> Catalog {
    let mut after = catalog.clone();
    after.functions.put(Arc::new(function.clone()));
    after
}

fn alter(
    scx: &StatementContext<'_>,
    name: &FunctionName,
    change: &FunctionChange,
) -> Result<FunctionPlan, SqlError> {
    let (session, before) = (scx.session, scx.session.catalog);
    let (old, guard) = (session.function(name)?, session.guard()?);
    guard.check_owner(Subject::Function(old.id))?;
    let mut new = UserFunction::clone(old);
    match change {
        FunctionChange::Options(_) if old.as_aggregate().is_some() => {
            return Err(is_aggregate(old));
        }
        FunctionChange::Options(options) => {
            set_options(session, &mut new, options)?;
            return replace::replace(scx, old, new);
        }
        FunctionChange::Owner(owner) => {
            new.owner = owner_named(session, owner)?;
            if new.owner != old.owner {
                guard.check_gives(new.schema, new.owner)?;
            }
            return Ok(FunctionPlan::put(new));
        }
        FunctionChange::Rename(to) => new.name = fold(to),
        FunctionChange::SetSchema(to) => {
            new.schema = target_schema(session, to)?;
            check_permanent(session.schema(&fold(to))?)?;
        }
    }
    guard.check_creates_in(new.schema)?;
    if before
        .functions
        .with_signature_of(&new)
        .is_some_and(|same| same.id != new.id)
    {
        return Err(duplicate(before, &new));
    }
    let after = with_function(before, &new);
    let (updates, rules) = after_type_change(before, &after, &full_name(before, old))?;
    Ok(FunctionPlan {
        updates,
        rules,
        ..FunctionPlan::put(new)
    })
}

fn duplicate(catalog: &Catalog, function: &UserFunction) -> SqlError {
    let message = format!("function {} already exists", described(catalog, function));
    SqlError::new(SqlState::DUPLICATE_FUNCTION, message)
}

fn is_aggregate(function: &UserFunction) -> SqlError {
    let message = format!("\"{}\" is an aggregate function", function.name);
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
}

fn set_options(
    session: &SessionView<'_>,
    function: &mut UserFunction,
    written: &[FunctionOption],
) -> Result<(), SqlError> {
    let options = &mut function.options;
    for option in written {
        match option {
            FunctionOption::Strict(is) => options.is_strict = *is,
            FunctionOption::Volatility(volatility) => options.volatility = *volatility,
            FunctionOption::Parallel(parallel) => options.parallel = *parallel,
            FunctionOption::Leakproof(is) => {
                if *is {
                    check_superuser(session, "define a leakproof function")?;
                }
                options.is_leakproof = *is;
            }
            FunctionOption::Cost(cost) => options.cost = Some(*cost),
            FunctionOption::Rows(rows) if function.returns_set => options.rows = Some(*rows),
            FunctionOption::Rows(_) => {
                let message = "ROWS is not applicable when function does not return a set";
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            FunctionOption::SecurityDefiner(is) => options.is_definer = *is,
            FunctionOption::ResetAll => (options.search_path, options.settings) = (None, vec![]),
            FunctionOption::Set(name, source) => {
                options.settings.retain(|(other, _)| other != name);
                let value = source
                    .as_ref()
                    .map(|source| setting_value(session, name, source));
                options
                    .settings
                    .extend(value.transpose()?.map(|value| (name.clone(), value)));
            }
            FunctionOption::SearchPath(path) => options.search_path.clone_from(path),
            FunctionOption::CurrentSearchPath => {
                options.search_path = Some(session.search_path.to_vec())
            }
        }
    }
    if !function.is_of_level_2() && !session.catalog.level.has(Feature::Routines) {
        return Err(SqlError::needs_upgrade(
            "a routine that is more than a query",
        ));
    }
    Ok(())
}

/// The value of a SET clause.
fn setting_value(
    session: &SessionView<'_>,
    name: &str,
    source: &SettingSource,
) -> Result<String, SqlError> {
    if ["role", "session_authorization"].contains(&name) || name.starts_with("transaction_") {
        return Err(SqlError::unsupported(
            &format!("a function that sets {name}"),
            "Use SECURITY DEFINER for another role, and BEGIN for the modes of a transaction.",
        ));
    }
    let value = match source {
        SettingSource::Values(values) => values.join(", "),
        SettingSource::Current => session.settings.get(name).unwrap_or_default(),
    };
    session.settings.check(name, &value).map(|()| value)
}

fn plan_drop(
    session: &SessionView<'_>,
    names: &[FunctionName],
    if_exists: bool,
    cascade: bool,
) -> Result<DropPlan, SqlError> {
    // The dependents of functions are dropped like those of a view.
    let kind = ObjectKind::View;
    let (mut plan, guard) = (DropPlan::new(kind), session.guard()?);
    for name in names {
        match session.function(name) {
            Ok(function)
                if function.as_aggregate().is_some()
                    && name.keyword == RoutineKeyword::Function =>
            {
                return Err(is_aggregate(function)
                    .with_hint("Use DROP AGGREGATE to drop aggregate functions."));
            }
            Ok(function) => {
                if guard.check_owner(Subject::Schema(function.schema)).is_err() {
                    guard.check_owner(Subject::Function(function.id))?;
                }
                plan.functions.insert(function.id);
            }
            // No function has a type that is missing or not supported.
            Err(error)
                if if_exists
                    && !matches!(
                        error.sqlstate,
                        SqlState::AMBIGUOUS_FUNCTION
                            | SqlState::INSUFFICIENT_PRIVILEGE
                            | SqlState::WRONG_OBJECT_TYPE
                    ) =>
            {
                plan.notices
                    .push(Notice::plain(format!("{}, skipping", error.message)));
            }
            Err(error) => return Err(error),
        }
    }
    let drop = Drop {
        kind,
        if_exists,
        names: vec![],
        cascade,
        force: false,
    };
    drop_all(session, &drop, plan, vec![], &[])
}
