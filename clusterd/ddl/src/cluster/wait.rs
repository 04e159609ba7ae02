//! ALTER CLUSTER ... WITH (WAIT UNTIL READY): commits the change, then waits for its replicas. The
//! change does not depend on the session, so it goes on if the wait is cancelled.

use crate::commit_alone;
use session::Attempt;
use session::transaction::failure::ReadConflict;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use executor::transaction::snapshot::statement_read_point;
use planner::plans::AlterClusterPlan;
use repr::Feature;
use repr::error::Result;
use repr::{ClusterId, Notice, SqlError, SqlState};
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::statement::output::Output;
use session::transaction::failure::Failure;
use state::State;
use state::command::CatalogOp;
use state::completeness::open_gaps;

use super::settings::ClusterSettings;
use super::{alter_cluster, change_ops, cluster};

const POLL_EVERY: Duration = Duration::from_millis(100);
const STAYS: &str = "The change stays in effect. SHOW CLUSTER REPLICAS shows its progress.";

pub(crate) async fn alter_and_wait(
    attempt: &mut Attempt<'_>,
    alter: &AlterClusterPlan,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let (adapter, catalog) = (Arc::clone(attempt.adapter), point.state.catalog());
    let known = cluster(catalog, alter.id)?;
    let old = ClusterSettings::of(known);
    let ops = alter_cluster(&adapter, attempt.messages, alter, catalog)?;
    // A cancel must not drop this future: its error has to say that the change stays.
    let _waiting = attempt.cancel.commit();
    if !commit(attempt, ops).await? {
        return Err(Failure::Conflict(ReadConflict::CATALOG));
    }
    let wait = alter.wait.unwrap_or_default();
    if wait.is_alone && known.replicas.is_empty() {
        let message = format!(
            "cluster \"{}\" has no replica that could build its views",
            known.name
        );
        return Err(Failure::Final(SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            message,
        )));
    }
    let is_ready = tokio::select! {
        biased;
        reason = attempt.cancel.ended_early() => Err(if wait.is_alone { reason } else { reason.with_hint(STAYS) }),
        is_ready = await_ready(&adapter, alter.id, wait.timeout_us) => is_ready,
    };
    if !is_ready.map_err(Failure::Final)? {
        let message = format!(
            "cluster \"{}\" is not ready: {}",
            known.name,
            reasons(&adapter, alter.id).await
        );
        let sqlstate = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;
        if wait.is_alone {
            return Err(Failure::Final(SqlError::new(sqlstate, message)));
        }
        if wait.rolls_back {
            let (new, was_sized_by_nodes) = (
                old.altered(alter, &adapter)?,
                point.state.members().is_sized_by_nodes(alter.id),
            );
            let detail = match roll_back(attempt, alter.id, (&old, &new), was_sized_by_nodes)
                .await?
            {
                None => "The change was rolled back.".to_owned(),
                Some(obstacle) => format!("The change was not rolled back, because {obstacle}."),
            };
            return Err(Failure::Final(
                SqlError::new(sqlstate, message).with_detail(detail),
            ));
        }
        attempt
            .messages
            .notice(Notice::warning(sqlstate, format!("{message}. {STAYS}")));
    }
    // A later COMMIT of the pipeline cannot plan this statement again.
    attempt.txn.catalog_changes_mut().history_mut().give_up();
    Ok(Output::Complete("ALTER CLUSTER".to_owned()))
}

/// As [`commit_alone`], and ends the lease of the read point.
async fn commit(attempt: &mut Attempt<'_>, ops: Vec<CatalogOp>) -> Result<bool, Failure> {
    let is_committed = ops.is_empty() || commit_alone(attempt, ops).await?;
    attempt.reset_transaction(attempt.txn.status().block());
    Ok(is_committed)
}

/// Returns false after the time-out.
async fn await_ready(adapter: &Adapter, id: ClusterId, timeout_us: Option<u64>) -> Result<bool> {
    let clock = &adapter.host().clock;
    let began = clock.now();
    while !is_ready(adapter, id).await? {
        if timeout_us.is_some_and(|us| clock.now().since(began) >= Duration::from_micros(us)) {
            return Ok(false);
        }
        clock.sleep(POLL_EVERY).await;
    }
    Ok(true)
}

/// Whether all replicas have built all dataflows from complete tables, and none is leaving.
async fn is_ready(adapter: &Adapter, id: ClusterId) -> Result<bool> {
    if adapter.env().read_index().await.is_err() {
        return Ok(false);
    }
    let state = adapter.env().storage().view();
    let dropped = || SqlError::new(SqlState::UNDEFINED_OBJECT, "the cluster was dropped");
    let cluster = state.catalog().clusters.get(&id).ok_or_else(dropped)?;
    if incomplete_table(&state, id).is_some() {
        return Ok(false);
    }
    let others = state
        .members()
        .core_nodes()
        .map(|node| node.id)
        .filter(|node| *node != adapter.env().node());
    let led = adapter
        .clusters()
        .progress(others.collect())
        .await
        .remove(&id);
    let led = led.filter(|led| led.catalog_version >= state.catalog().version);
    let replicas = led.into_iter().flat_map(|led| led.replicas);
    let built = BTreeSet::from_iter(
        replicas
            .filter(|of| of.ready && of.hydrated == of.dataflows)
            .map(|of| of.replica),
    );
    Ok(state.members().leaving(id).next().is_none()
        && cluster
            .replicas
            .iter()
            .all(|replica| built.contains(replica)))
}

/// Names an incomplete table that the CLUSTER's views and indexes read.
fn incomplete_table(state: &State, id: ClusterId) -> Option<String> {
    let own = state
        .catalog()
        .items
        .maintained()
        .filter(|item| item.cluster() == Some(id));
    let gaps = open_gaps(state, own.map(|item| item.id).collect());
    gaps.first().map(|gap| gap.message(state.catalog()))
}

async fn reasons(adapter: &Adapter, id: ClusterId) -> String {
    adapter.clusters().refresh_process_reports().await;
    node::lead::waiting_reasons(&adapter.clusters().reported_processes(), id)
        .or_else(|| incomplete_table(&adapter.env().storage().view(), id))
        .unwrap_or_else(|| "its replicas are being built".to_owned())
}

/// Restores the `old` settings, if the CLUSTER still has the `new` ones. Otherwise returns the
/// obstacle.
async fn roll_back(
    attempt: &mut Attempt<'_>,
    id: ClusterId,
    (old, new): (&ClusterSettings, &ClusterSettings),
    was_sized_by_nodes: bool,
) -> Result<Option<String>, Failure> {
    loop {
        let state = statement_read_point(attempt).await?.state;
        let catalog = state.catalog();
        let known = catalog.clusters.get(&id);
        let Some(known) = known.filter(|known| ClusterSettings::of(known) == *new) else {
            return Ok(Some("another one has followed".to_owned()));
        };
        if let Err(error) = old.check_pool(new, attempt.adapter, catalog) {
            return Ok(Some(error.message.clone()));
        }
        let mut ops = change_ops(attempt.adapter, catalog, known, old);
        ops.extend(
            (was_sized_by_nodes && catalog.level.has(Feature::SizeByNodes))
                .then_some(CatalogOp::SizeByNodes(id)),
        );
        if commit(attempt, ops).await? {
            return Ok(None);
        }
        attempt.cancel.check()?;
    }
}
