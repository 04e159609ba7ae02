//! SUBSCRIBE: plans the subscription and starts it.
//!
//! The query becomes a `definition`, which needs no session, and a `shared_plan`. A `follower`
//! computes its changes from the streams of the node. For SUBSCRIBE, a `driver` runs that follower,
//! or a dataflow in its place. A socket runs the followers of its [`live`] queries itself.

mod definition;
mod driver;
mod envelope;
mod follower;
pub mod live;
mod query;
mod resume;
mod shared_plan;
mod small_delta;
mod sorted;
mod stages;
mod subscriber;
mod summary;

use crate::prepare;
use crate::prepare::authorize::check_usage;
use crate::query::past::{check_not_replaced, indexes_to_skip};
use crate::query::{as_of_time, chosen_view, evaluate_time};
use catalog::Item;
use definition::{Definition, Interval};
use driver::{Beginning, Bridge, DriverConfig};
use follower::STREAM_AGE_MAX_US;
use introspection::dataflows::CatalogNames;
use optimizer::optimize::bind_mir;
use plan::Mir;
use plan::explain::Names;
use planner::mir::time::reads_time;
use planner::plans::SubscribePlan;
use planner::statement::rights::Needs;
use query::Query;
use repr::error::Result;
use repr::{GlobalId, Notice, SqlError, SqlState};
use session::adapter::read_point::ReadPoint;
use session::adapter::subscriptions::Digest;
use session::statement::params::Params;
use session::statement::subscription::Subscription;
use session::statement::values::{StatementValues, with_values};
use session::subject::Resource;
use session::transaction::failure::Failure;
use session::{Attempt, rights};
use shared_plan::SharedPlan;
use stages::{KeptQuery, Stages, named_view};
use std::fmt::Write;
use std::sync::Arc;

pub use follower::Interruption;
pub use subscriber::Subscriber;

/// The forms of a query that a subscription may need, with the values of its statement.
struct BoundQuery {
    definition: Definition,
    shared: Option<SharedPlan>,
    kept: Result<KeptQuery>,
    /// Set if it is resumable.
    identity: Option<Digest>,
}

/// Starts a SUBSCRIBE.
pub async fn subscribe(
    attempt: &mut Attempt<'_>,
    plan: &SubscribePlan,
    needs: &Needs,
    params: &Params,
    point: &ReadPoint,
) -> Result<Subscription, Failure> {
    if attempt.txn.has_effects() {
        return Err(SqlError::unsupported(
            "SUBSCRIBE in a transaction that has written",
            "COMMIT first.",
        )
        .into());
    }
    let (catalog, mut plan) = (point.state.catalog(), plan.clone());
    let admission = rights::admission(
        attempt.context,
        attempt.txn,
        plan.mir.depends_on(),
        needs,
        point,
    )?;
    let (bound, looked_up) = with_values(attempt, catalog, |values| {
        let times = plan.as_of.iter_mut().map(|as_of| &mut as_of.time);
        for time in times.chain(&mut plan.up_to) {
            values.put_into_scalar(time);
        }
        check_usage(values.view.cluster(None)?.id, values.view)?;
        host::block_in_place(|| {
            prepare::preparer(attempt).limited(|| bind(attempt, &plan, params, point, values))
        })?
    });
    attempt.txn.read_catalog_if(looked_up);
    let BoundQuery {
        definition,
        shared,
        kept,
        identity,
    } = bound?;
    if let Some(token) = plan.resume {
        resume::check(attempt.adapter, token, identity).await?;
    }
    let interval @ Interval { as_of, up_to, .. } = interval(attempt, &plan, params, point)?;
    let names_past = plan.may_name_past() && as_of < point.ts;
    if names_past {
        definition.check_readable_in_past()?;
    }
    let fingerprint = identity.map(|identity| resume::fingerprint(&point.state, identity, as_of));
    if up_to == Some(as_of) {
        attempt.messages.notice(Notice::plain(format!(
            "the subscription is empty: AS OF and UP TO are the same time, {as_of}"
        )));
        return Ok(Subscription::new(
            attempt.adapter,
            &plan,
            (as_of, up_to),
            fingerprint,
            None,
        ));
    }
    attempt.adapter.env().wait_for_named_time(as_of).await?;
    // Taken before the tables are read, so that their history is not compacted in the meantime.
    let _lease = attempt.adapter.leases().subscribe(as_of);
    let may_be_wrong =
        |item: &Item| item.plan().is_some() && catalog.replans.may_be_wrong(item.id, catalog.level);
    let stages = Stages {
        adapter: Arc::clone(attempt.adapter),
        query: kept,
        view: named_view(&plan.mir, catalog),
        has_outdated_plan: catalog
            .with_inputs(definition.named.clone())
            .iter()
            .any(|item| may_be_wrong(item)),
        cluster: definition.cluster,
        types: plan.desc.types.clone(),
        format: definition.format,
        up_to,
    };
    // SUBSCRIBE has no time limit, but a user with a JWT must not get around that of its queries.
    let settings = &attempt.context.settings;
    let timeout = settings
        .statement_timeout()
        .filter(|_| settings.has_claims());
    let config = DriverConfig {
        subscriber: Subscriber::new(attempt, timeout),
        stages: Arc::new(stages),
        admission: Arc::new(admission.into()),
        envelope: plan.envelope.clone(),
        execution: attempt.context.execution(),
        interval,
        named: definition.named.clone(),
        _permit: attempt
            .subject()
            .map(|of| of.permit(Resource::Subscription))
            .transpose()?,
    };
    let beginning = begin(
        attempt,
        &config,
        &definition,
        shared.map(Arc::new),
        names_past,
        point,
    )
    .await?;
    Ok(Subscription::new(
        attempt.adapter,
        &plan,
        (as_of, up_to),
        fingerprint,
        Some(config.spawn(beginning)),
    ))
}

/// The lines of EXPLAIN that say how the changes of a subscription are computed.
pub fn explain(attempt: &Attempt<'_>, plan: &SubscribePlan, point: &ReadPoint) -> Result<String> {
    let catalog = point.state.catalog();
    let shared = with_values(attempt, catalog, |values| {
        bind(attempt, plan, &Params::default(), point, values)
    })
    .0?
    .shared;
    let reason = shared.as_ref().map_or(
        Some("it reads the catalog"),
        SharedPlan::reason_for_dataflow,
    );
    if let Some(reason) = reason {
        return Ok(format!(
            "Subscription: a dataflow of its own, because {reason}\n"
        ));
    }
    let mut text = "Subscription: shared\n".to_owned();
    let has_summary = shared.as_ref().is_some_and(|plan| plan.summary.is_some());
    for input in shared.iter().flat_map(|plan| &plan.inputs) {
        let method = match (&input.delta, has_summary) {
            (Some(_), false) => "delta",
            (Some(_), true) => {
                "adjustment or refresh, or a dataflow of its own if that reads many rows"
            }
            (None, _) => "refresh, or a dataflow of its own if that reads many rows",
        };
        let _ = writeln!(
            text,
            "  changes of {}: {method}",
            CatalogNames(catalog).object(input.id).unwrap_or_default()
        );
    }
    Ok(text)
}

fn bind(
    attempt: &Attempt<'_>,
    plan: &SubscribePlan,
    params: &Params,
    point: &ReadPoint,
    values: &StatementValues<'_>,
) -> Result<BoundQuery> {
    let catalog = point.state.catalog();
    let bind = |query: &mut Mir| {
        values.put_into_subscription(query);
        *query = Arc::unwrap_or_clone(bind_mir(&Arc::new(query.take()), params));
    };
    let definition = Definition::new(plan, catalog, values, bind)?;
    // A table that loses a constraint ends the subscription, but a materialized view is followed.
    let reads_only_tables = catalog
        .with_inputs(definition.named.clone())
        .iter()
        .all(|item| item.plan().is_none());
    let mut lasting = plan
        .unconstrained
        .clone()
        .or_else(|| reads_only_tables.then(|| plan.mir.clone()));
    lasting.iter_mut().for_each(bind);
    let identity = lasting
        .as_ref()
        .filter(|_| plan.is_resumable)
        .map(|query| resume::identity(query, &plan.desc, &attempt.context.settings, values));
    let cannot_follow = || {
        SqlError::unsupported(
            "replacing a materialized view under this subscription",
            "Start the subscription again.",
        )
    };
    Ok(BoundQuery {
        identity: identity.transpose()?,
        kept: lasting
            .ok_or_else(cannot_follow)
            .and_then(|query| KeptQuery::new(query, definition.cluster, values)),
        shared: SharedPlan::new(
            definition.clone(),
            attempt.context.execution(),
            attempt.adapter,
            &point.state,
        )?,
        definition,
    })
}

fn interval(
    attempt: &Attempt<'_>,
    plan: &SubscribePlan,
    params: &Params,
    point: &ReadPoint,
) -> Result<Interval> {
    let as_of = match (plan.resume, &plan.as_of) {
        (Some(token), _) => token.time,
        (None, Some(as_of)) => as_of_time(attempt.context, as_of, params, point)?,
        (None, None) => point.ts,
    };
    let up_to = plan
        .up_to
        .as_ref()
        .map(|time| evaluate_time(attempt.context, time, params, point, "UP TO"))
        .transpose()?;
    if let Some(up_to) = up_to.filter(|up_to| *up_to < as_of) {
        let message = format!(
            "subscription lower bound (`AS OF`) is greater than its upper bound (`UP TO`): {as_of} > {up_to}"
        );
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(Interval {
        as_of,
        with_snapshot: plan.snapshot,
        up_to,
    })
}

/// Chooses between the node's streams and a dataflow, and starts that dataflow.
async fn begin(
    attempt: &Attempt<'_>,
    config: &DriverConfig,
    definition: &Definition,
    shared: Option<Arc<SharedPlan>>,
    names_past: bool,
    point: &ReadPoint,
) -> Result<Beginning, Failure> {
    let (catalog, latest, mut interval) = (
        point.state.catalog(),
        attempt.adapter.env().storage().view(),
        config.interval,
    );
    let as_of = interval.as_of;
    let inputs: Vec<GlobalId> = catalog
        .with_inputs(definition.named.clone())
        .into_iter()
        .map(|item| item.id)
        .collect();
    if as_of > point.ts {
        check_not_replaced(latest.catalog(), inputs.iter().copied(), point.ts)
            .map_err(|_| Failure::CatalogMoved)?;
    }
    let is_past = interval.up_to.is_some_and(|up_to| up_to <= point.ts);
    let plan = shared.clone().filter(|plan| {
        plan.reason_for_dataflow().is_none() && !is_past && !config.stages.has_outdated_plan
    });
    let mut start = None;
    let stage = if let Err(replaced) = check_not_replaced(catalog, inputs, as_of) {
        config
            .stages
            .of_arrangement(catalog, as_of, interval.with_snapshot)?
            .ok_or(replaced)?
    } else {
        let is_recent = as_of + STREAM_AGE_MAX_US > latest.last_ts();
        if let Some(plan) = plan
            .as_ref()
            .filter(|plan| is_recent && plan.since <= as_of && plan.is_current(latest.catalog()))
        {
            // A bridge may be needed later, and a dataflow can follow fewer comparisons with the time.
            // A subscriber cannot rewrite a policy, and so gets that error only if it needs the bridge.
            if reads_time(&plan.mir) && !plan.has_barrier() {
                let query =
                    definition.to_query(attempt.adapter, interval, indexes_to_skip(point, as_of));
                plan_dataflow(attempt, query, catalog)?;
            }
            return Ok(Beginning::Shared(Arc::clone(plan)));
        }
        // The newest state may have compacted the read point.
        start = shared.as_ref().and_then(|plan| {
            config.scan(
                plan,
                if as_of == point.ts {
                    &point.state
                } else {
                    &latest
                },
            )
        });
        interval.with_snapshot &= start.is_none();
        let query = Query {
            is_past,
            ..definition.to_query(attempt.adapter, interval, indexes_to_skip(point, as_of))
        };
        let planned = plan_dataflow(attempt, query, catalog)?;
        interval.as_of = planned.begin(as_of, point);
        chosen_view(
            attempt.adapter,
            attempt.txn,
            &planned.exec.shards,
            interval.as_of,
            point,
        )?;
        definition.stage_of(planned, interval)
    };
    drop(latest);
    // A trial now says nothing about the cost at a time of the client's choice.
    let permit = config
        .admit_dataflow(shared.as_ref().filter(|_| !names_past), point.ts)
        .await?;
    Ok(Beginning::Dataflow {
        bridge: Box::new(Bridge {
            changes: config.changes(stage).await?,
            plan,
            permit,
        }),
        begin: interval.as_of,
        start,
    })
}

/// Plans within the session's limits.
fn plan_dataflow(
    attempt: &Attempt<'_>,
    query: Query,
    catalog: &catalog::Catalog,
) -> Result<query::Planned> {
    host::block_in_place(|| {
        prepare::preparer(attempt).limited(|| query.plan(catalog, attempt.adapter))
    })?
}
