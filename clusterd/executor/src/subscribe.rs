//! SUBSCRIBE: plans the subscription and starts it.

pub mod query;
mod resume;
mod stages;
pub mod start;

use crate::prepare;
use crate::prepare::authorize::check_usage;
use crate::query::past::{check_not_replaced, indexes_to_skip};
use crate::query::{as_of_time, chosen_view};
use catalog::Item;
use controller::desired::name_imports;
use optimizer::optimize::{ExportSpec, bind_dataflow_settings, bind_mir};
use planner::plans::SubscribePlan;
use query::{Query, is_constant};
use repr::error::Result;
use repr::{GlobalId, Notice, RowPacker, SqlError, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::rights;
use session::statement::params::Params;
use session::statement::subscription::changes::Changes;
use session::statement::subscription::dependencies::{SubscriptionDependencies, is_plain};
use session::statement::subscription::switch::{Stage, set_snapshot};
use session::statement::subscription::{Batch, Shape, Subscription};
use session::statement::values::{StatementValues, with_values};
use session::transaction::failure::Failure;
use stages::{KeptQuery, Stages, named_view};
use start::StoredRows;
use std::collections::VecDeque;
use std::sync::Arc;

/// Starts a SUBSCRIBE.
pub async fn subscribe(
    attempt: &mut Attempt<'_>,
    plan: &SubscribePlan,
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
    let catalog = Arc::clone(point.state.catalog());
    let admission = rights::admission(attempt.context, attempt.txn, plan.mir.depends_on(), point)?;
    let (named, is_plain) = (plan.mir.depends_on(), is_plain(&plan.mir, &catalog));
    let mut plan = plan.clone();
    let (_, looked_up) = with_values(attempt, &catalog, |values| {
        for mir in plan.unconstrained.iter_mut().chain([&mut plan.mir]) {
            values.put_into(mir);
        }
        let times = plan.as_of.iter_mut().map(|as_of| &mut as_of.time);
        times.chain(&mut plan.up_to).for_each(|time| {
            values.put_into_scalar(time);
        });
    });
    attempt.txn.read_catalog_if(looked_up);
    let bind = |mir| Arc::unwrap_or_clone(bind_mir(&Arc::new(mir), params));
    let unconstrained = plan.unconstrained.take().map(bind);
    let fingerprint = unconstrained
        .as_ref()
        .filter(|_| plan.is_resumable)
        .map(|query| {
            let hash = |values: &StatementValues<'_>| {
                prepare::preparer(attempt).limited(|| {
                    resume::fingerprint(query, &plan.desc, &attempt.context.settings, values)
                })?
            };
            host::block_in_place(|| with_values(attempt, &catalog, hash).0)
        })
        .transpose()?;
    let as_of = match (plan.resume, &plan.as_of) {
        (Some(token), _) => {
            resume::check(attempt.adapter, token, fingerprint).await?;
            token.time
        }
        (None, Some(as_of)) => as_of_time(attempt.context, as_of, params, point)?,
        (None, None) => point.ts,
    };
    let up_to = match &plan.up_to {
        None => None,
        Some(expr) => {
            let up_to = crate::query::evaluate_time(attempt.context, expr, params, point, "UP TO")?;
            if up_to < as_of {
                return Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!(
                        "subscription lower bound (`AS OF`) is greater than its upper bound \
                     (`UP TO`): {as_of} > {up_to}"
                    ),
                )
                .into());
            }
            Some(up_to)
        }
    };
    let mut subscription = Subscription {
        start: None,
        as_of,
        begin: as_of,
        batch: None,
        changes: None,
        desc: Arc::new(plan.output_desc()),
        order_by: plan.order_by.clone(),
        up_to,
        clock: Arc::clone(&attempt.adapter.host.clock),
        ready: VecDeque::new(),
        ready_bytes: 0,
        ended: false,
        failed: None,
        shape: Shape {
            progress: plan.progress,
            fingerprint,
            arity: plan.desc.types.len(),
            packer: RowPacker::new(),
        },
    };
    if up_to == Some(as_of) {
        attempt.messages.notice(Notice::plain(format!(
            "the subscription is empty: AS OF and UP TO are the same time, {as_of}"
        )));
        subscription.batch = Some(Batch {
            updates: vec![].into_iter(),
            upper: up_to,
        });
        return Ok(subscription);
    }
    attempt.adapter.env.wait_for_named_time(as_of).await?;
    let cluster = attempt.context.with_view(&catalog, |view| {
        let cluster = view.cluster(None)?.id;
        check_usage(cluster, view).map(|()| cluster)
    })?;
    let later = unconstrained.map(|query| {
        let inline = |values: &StatementValues<'_>| {
            prepare::preparer(attempt).limited(|| KeptQuery::new(query, cluster, values))?
        };
        host::block_in_place(|| with_values(attempt, &catalog, inline).0)
    });
    let cannot_follow = || {
        let what = "replacing a materialized view under this subscription";
        Err(SqlError::unsupported(what, "Start the subscription again."))
    };
    let inputs = catalog.with_inputs(named.clone());
    let may_be_wrong =
        |item: &Item| item.plan().is_some() && catalog.replans.may_be_wrong(item.id, catalog.level);
    let stages = Arc::new(Stages {
        adapter: Arc::clone(attempt.adapter),
        query: later.unwrap_or_else(cannot_follow),
        view: named_view(&plan.mir, &catalog),
        has_outdated_plan: inputs.iter().any(|item| may_be_wrong(item)),
        cluster,
        types: plan.desc.types.clone(),
        format: attempt.context.eval.format,
        up_to,
    });
    let inputs: Vec<GlobalId> = inputs.into_iter().map(|item| item.id).collect();
    if as_of > point.ts {
        let latest = attempt.adapter.env.storage().view();
        check_not_replaced(latest.catalog(), inputs.iter().copied(), point.ts)
            .map_err(|_| Failure::CatalogMoved)?;
    }
    if let Err(replaced) = check_not_replaced(&catalog, inputs, as_of) {
        let stage = stages.of_arrangement(&catalog, as_of, plan.snapshot)?;
        let (stage, lease) = (
            stage.ok_or(replaced)?,
            attempt.adapter.leases.subscribe(as_of),
        );
        let changes = Changes::begin(attempt.adapter, stage, stages, lease, admission);
        subscription.changes = Some(changes.await?);
        return Ok(subscription);
    }
    let query = Query {
        mir: bind(plan.mir),
        export: ExportSpec::Subscribe {
            id: attempt.adapter.transient_id(),
            types: plan.desc.types.clone(),
            with_snapshot: plan.snapshot,
        },
        cluster,
        skipped: indexes_to_skip(point, as_of),
        any_time: plan.as_of.is_some() || plan.resume.is_some(),
        is_past: up_to.is_some_and(|up_to| up_to <= point.ts),
    };
    let (planned, looked_up) = with_values(attempt, &catalog, |values| {
        host::block_in_place(|| {
            prepare::preparer(attempt).limited(|| query.plan(values, &point.state))
        })
    });
    attempt.txn.read_catalog_if(looked_up);
    let planned = planned??;
    let begin = planned.begin(as_of, point);
    subscription.begin = begin;
    let mut exec = planned.exec;
    chosen_view(attempt.adapter, attempt.txn, &exec.shards, begin, point)?;
    // Fixes the settings that affect the result: later changes in the session have no effect.
    bind_dataflow_settings(&mut exec.dataflow, &attempt.context.eval.format);
    // Taken before the tables are read, so that their history is not compacted in the meantime.
    let lease = attempt.adapter.leases.subscribe(begin);
    if plan.snapshot
        && let Some(kept) = StoredRows::find(&exec)
    {
        // A time chosen with AS OF may be later than the read point, so it needs the newest
        // state. For the read point itself its own state is used, because the newest one may
        // have compacted it.
        let state = match plan.as_of {
            Some(_) => attempt.adapter.env.storage().view(),
            None => Arc::clone(&point.state),
        };
        subscription.start = kept.read(&state, attempt.adapter, cluster, begin);
    }
    let mut dataflow = exec.dataflow;
    let is_constant = is_constant(&dataflow, &catalog);
    let dependencies = SubscriptionDependencies::new(named, is_plain, &dataflow, begin, &catalog);
    if subscription.start.is_some() {
        set_snapshot(&mut dataflow, false);
    }
    name_imports(&mut dataflow, |item| catalog.dataflow_of(item));
    dataflow.as_of = Some(begin);
    dataflow.until = up_to;
    let stage = Stage {
        cluster,
        dataflow,
        catalog_version: catalog.version,
        dependencies,
        is_constant,
    };
    let changes = Changes::begin(attempt.adapter, stage, stages, lease, admission);
    subscription.changes = Some(changes.await?);
    Ok(subscription)
}
