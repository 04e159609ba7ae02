//! Binds the [parameters that come from settings and `now()`](session::statement::session_params).

use super::{Preparer, preparer};
use crate::blocking::block_in_place_if;
use repr::error::Result;
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::statement::session_params::SessionParams;
use session::statement::values::statement_time;
use std::borrow::Cow;
use std::sync::Arc;

/// All parameters of a plan: the client's, and those in its `session_params`. `None` if an
/// expression among them fails: the statement then needs a plan that is compiled without
/// `client_params`, which raises the error only if it evaluates the expression.
pub fn complete_params<'p>(
    attempt: &Attempt<'_>,
    session_params: Option<&Arc<SessionParams>>,
    client: &'p Params,
) -> Option<Cow<'p, Params>> {
    let Some(of) = session_params else {
        return Some(Cow::Borrowed(client));
    };
    let (settings, format) = (&attempt.context.settings, attempt.context.eval.format);
    let limited = || preparer(attempt).limited(|| of.evaluate(settings, format));
    let evaluate = || block_in_place_if(!of.are_cheap(), limited).ok()?;
    let cache = attempt.context.session_params();
    let mut params = cache.complete(of, settings.generation(), client, evaluate)?;
    of.set_times(&mut params, settings, format, || statement_time(attempt))?;
    Some(Cow::Owned(params))
}

/// The plan to run for the session's settings, and all its parameters.
pub fn bind_settings<'p>(
    attempt: &Attempt<'_>,
    prepared: Arc<Prepared>,
    client: &'p Params,
    point: &ReadPoint,
) -> Result<(Arc<Prepared>, Cow<'p, Params>)> {
    if let Some(params) = complete_params(attempt, prepared.compiled.session_params(), client) {
        return Ok((prepared, params));
    }
    let planner = Preparer {
        lifts_values: false,
        ..preparer(attempt)
    };
    let from = |sources| Ok(planner.plan(point, prepared.source.clone(), sources)?.0);
    let again = planner.seeing_own_writes(from, |again| &again.compiled, point)?;
    Ok((Arc::new(again), Cow::Borrowed(client)))
}
