//! Binds the [parameters that come from settings](session::statement::setting_params).

use super::{Preparer, block_in_place_if, preparer};
use repr::error::Result;
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::statement::setting_params::SettingParams;
use std::borrow::Cow;
use std::sync::Arc;

/// All parameters of a plan: the client's, and those in its `setting_params`. `None` if an
/// expression over settings fails: the statement then needs a plan that is compiled without
/// `client_params`, which raises the error only if it evaluates the expression.
pub fn complete_params<'p>(
    attempt: &Attempt<'_>,
    setting_params: Option<&Arc<SettingParams>>,
    client: &'p Params,
) -> Option<Cow<'p, Params>> {
    let Some(of) = setting_params else {
        return Some(Cow::Borrowed(client));
    };
    let (settings, format) = (&attempt.context.settings, attempt.context.eval.format);
    let limited = || preparer(attempt).limited(|| of.evaluate(settings, format));
    let evaluate = || block_in_place_if(!of.are_cheap(), limited).ok()?;
    let cache = attempt.context.setting_params();
    cache
        .complete(of, settings.generation(), client, evaluate)
        .map(Cow::Owned)
}

/// The plan to run for the session's settings, and all its parameters.
pub fn bind_settings<'p>(
    attempt: &Attempt<'_>,
    prepared: Arc<Prepared>,
    client: &'p Params,
    point: &ReadPoint,
) -> Result<(Arc<Prepared>, Cow<'p, Params>)> {
    if let Some(params) = complete_params(attempt, prepared.compiled.setting_params(), client) {
        return Ok((prepared, params));
    }
    let planner = Preparer {
        lifts_settings: false,
        ..preparer(attempt)
    };
    let from = |sources| Ok(planner.plan(point, prepared.source.clone(), sources)?.0);
    let again = planner.seeing_own_writes(from, |again| &again.compiled, point)?;
    Ok((Arc::new(again), Cow::Borrowed(client)))
}
