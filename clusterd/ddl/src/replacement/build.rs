//! Waits for the dataflows of a replacement.
//!
//! A peek is answered when a dataflow is complete at its timestamp, and returns the error if the
//! dataflow has failed or a row cannot be computed. So the statement reads one row of each.

use catalog::replacement::Replacement;
use catalog::session::Session;
use catalog::{Catalog, ItemKind};
use planner::statement::rights::{Authorizer, Needs};
use repr::error::Result;
use repr::{GlobalId, SqlError, Timestamp};
use session::adapter::Adapter;
use session::adapter::view_errors::probe;
use std::time::Duration;

/// Dataflows that answer within this time have caught up with the writes made during their build.
const CAUGHT_UP_WITHIN: Duration = Duration::from_millis(250);
/// How often they are read at most.
const ROUNDS_MAX: usize = 5;
/// How long to wait for slower replicas after the first one has built the dataflows.
const REPLICAS_WITHIN: Duration = Duration::from_secs(60);
/// How long to wait for sinks to send the difference.
const SINKS_WITHIN: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Waits until the dataflows can take over. Returns false if the statement has to look at the
/// catalog again, because they were dropped or a read was too late.
///
/// # Errors
/// If the view cannot be read, or one of its readers that can be read now.
pub(super) async fn wait(
    adapter: &Adapter,
    session: Session,
    pending: &Replacement,
    catalog: &Catalog,
    view: GlobalId,
    role: &str,
) -> Result<bool> {
    let clock = &adapter.host().clock;
    // The view comes first: its errors are those of its readers, too.
    let mut plans: Vec<_> = pending.plans.iter().collect();
    plans.sort_by_key(|(item, _)| **item != view);
    let mut before = Duration::MAX;
    for _ in 0..ROUNDS_MAX {
        let (began, ts) = (clock.now(), adapter.read_points().join().await?.ts);
        for (item, next) in &plans {
            let Err(error) = probe(adapter, catalog, next.dataflow, &next.plan, ts).await else {
                continue;
            };
            let now = adapter.read_points().join().await?;
            let current = now.state.catalog().replacements.pending.get(&session);
            if error.is_compacted() || current != Some(pending) {
                return Ok(false);
            }
            let old = catalog.item(**item).ok_or_else(SqlError::conflict)?;
            if let Some(plan) = old.plan().filter(|_| old.id != view) {
                let served = probe(adapter, catalog, catalog.dataflow_of(old.id), plan, now.ts);
                if served.await.is_err_and(|error| !error.is_compacted()) {
                    continue;
                }
            }
            let name = &old.name;
            let context =
                format!("building \"{name}\" with the new definition; nothing was replaced");
            let error = visible_to(role, old.id, now.state.catalog(), error);
            return Err(error.with_context(context));
        }
        // If they are slower than the writes, each round would take a multiple of the one before.
        let took = clock.now().since(began);
        if took < CAUGHT_UP_WITHIN || took >= before {
            break;
        }
        before = took;
    }
    wait_for_replicas(adapter, pending).await;
    Ok(true)
}

/// The error of an object's dataflow, without its values unless the role may read the object.
fn visible_to(role: &str, object: GlobalId, catalog: &Catalog, error: SqlError) -> SqlError {
    let relation = match catalog.item(object).map(|item| &item.kind) {
        Some(ItemKind::Index(index)) => index.on,
        _ => object,
    };
    let reads = || {
        Authorizer::of(catalog, role)?.check_unrestricted(&Needs::of_reading([relation], catalog)?)
    };
    if reads().is_ok() {
        return error;
    }
    SqlError::new(
        error.sqlstate,
        "a dependent view fails with the new definition",
    )
    .with_detail("The cause is shown only to roles that may read that view.")
}

/// Gives the other replicas time to build the dataflows, so that one of them can be lost.
async fn wait_for_replicas(adapter: &Adapter, pending: &Replacement) {
    let clock = &adapter.host().clock;
    let began = clock.now();
    let is_new = |id| pending.plans.values().any(|next| next.dataflow == id);
    while clock.now().since(began) < REPLICAS_WITHIN {
        adapter.clusters().refresh_build_reports().await;
        let builds = adapter.clusters().reported_builds();
        if builds.iter().all(|of| of.hydrated || !is_new(of.dataflow)) {
            return;
        }
        clock.sleep(LOOK_EVERY).await;
    }
}

/// Gives sinks time to pass the switch or the SET FROM at `at`. Until then, their old inputs cannot
/// be dropped, which is often the next statement.
pub(crate) async fn wait_for_sinks(adapter: &Adapter, at: Timestamp) {
    let clock = &adapter.host().clock;
    let began = clock.now();
    let have_passed = || {
        let state = adapter.env().storage().view();
        let mut earlier = state.catalog().replans.earlier.iter();
        let mut sinks = state
            .catalog()
            .items
            .sources()
            .filter_map(|item| item.sink());
        state.last_ts() >= at
            && sinks.all(|sink| sink.as_of != at || state.unsent_relation(sink).is_none())
            && earlier.all(|(id, of)| of.until != at || state.unsent_from(*id).is_none())
    };
    while !have_passed() && clock.now().since(began) < SINKS_WITHIN {
        clock.sleep(LOOK_EVERY).await;
    }
}
