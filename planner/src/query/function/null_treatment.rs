//! IGNORE NULLS and RESPECT NULLS, after the arguments of a call or after its parenthesis.

use crate::mir::level::not_yet;
use crate::query::QueryContext;
use plan::WindowFunc;
use plan::window::ValueFunc;
use repr::{Feature, SqlError, SqlState};
use syntax::ast::sql::{Function, FunctionArgumentClause, FunctionArguments, NullTreatment};

fn written(function: &Function) -> Option<NullTreatment> {
    let clauses = match &function.args {
        FunctionArguments::List(list) => list.clauses.as_slice(),
        FunctionArguments::None | FunctionArguments::Subquery(_) => &[],
    };
    match clauses.first() {
        Some(FunctionArgumentClause::IgnoreOrRespectNulls(treatment)) => Some(*treatment),
        Some(_) | None => function.null_treatment,
    }
}

fn ignoring_nulls(name: &str) -> Option<ValueFunc> {
    ValueFunc::ALL.into_iter().find(|func| func.name() == name)
}

/// Refuses a treatment of NULLs where the function has none.
pub(crate) fn check(
    qcx: &QueryContext<'_>,
    function: &Function,
    name: &str,
) -> Result<(), SqlError> {
    let Some(treatment) = written(function) else {
        return Ok(());
    };
    if ignoring_nulls(name).is_none() {
        let message = format!("function {name} does not take {treatment}");
        let hint = "Only lag, lead, first_value, last_value and nth_value do. \
                    Give an aggregate FILTER (WHERE ... IS NOT NULL).";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(hint));
    }
    if !qcx.session.catalog.level.has(Feature::IgnoreNulls) {
        return Err(not_yet(&treatment.to_string()));
    }
    Ok(())
}

/// The function that a checked call means, if it is `func` without a treatment.
pub(super) fn applied(function: &Function, name: &str, func: WindowFunc) -> WindowFunc {
    let ignores = written(function) == Some(NullTreatment::IgnoreNulls);
    let ignoring = ignoring_nulls(name).filter(|_| ignores);
    ignoring.map_or(func, WindowFunc::IgnoreNulls)
}
