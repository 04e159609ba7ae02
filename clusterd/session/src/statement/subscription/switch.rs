//! A subscription follows the replacement of a materialized view ([`catalog::replacement`]).
//!
//! The subscription's dataflow computes the old definition, so it is right only before the switch
//! at time T. The client gets the [difference](super::difference) between the old rows at T - 1 and
//! the new ones at T as the changes at T, and then the changes of a new dataflow. So the sum of its
//! changes is the content at every time.
//!
//! ```text
//! old rows at T - 1: a, b     new rows at T: b, c     changes at T: -a, +c
//! ```
//!
//! The old rows are computed again because the gateway keeps no copy of what it has sent. Its lease
//! keeps them readable.

use super::dependencies::SubscriptionDependencies;
use super::difference::{Difference, Updates, in_cluster, on_gateway};
use crate::adapter::Adapter;
use crate::task::OwnedTask;
use catalog::Catalog;
use node::lead::SubscribeHandle;
use plan::Dataflow;
use plan::lir::ExportKind;
use protocol::SubscribeBatch;
use repr::error::Result;
use repr::{ClusterId, SqlError, Timestamp};
use state::State;
use std::sync::Arc;
use std::time::Duration;

/// After this time, the next subscription begins to follow a switch beside a slow one.
const TURN_MAX: Duration = Duration::from_secs(3);

/// The dataflow of a subscription from its beginning or a switch on, up to the next switch.
pub struct Stage {
    pub cluster: ClusterId,
    /// With its `as_of`, and the ids of the dataflows that it imports.
    pub dataflow: Dataflow,
    pub catalog_version: u64,
    pub dependencies: SubscriptionDependencies,
    /// Whether the query depends on no table.
    pub is_constant: bool,
}

impl Stage {
    pub(crate) fn as_of(&self) -> Timestamp {
        self.dataflow.as_of.unwrap_or(0)
    }

    /// The first time of which it sends changes.
    pub(super) fn first_change(&self) -> Timestamp {
        let mut kinds = self.dataflow.exports.iter().map(|export| &export.kind);
        let has_snapshot = kinds.any(|kind| {
            matches!(
                kind,
                ExportKind::Subscribe {
                    with_snapshot: true,
                    ..
                }
            )
        });
        self.as_of().saturating_add(u64::from(!has_snapshot))
    }
}

/// Decides whether a subscription's dataflow sends its rows at `as_of`.
fn set_snapshot(dataflow: &mut Dataflow, is_wanted: bool) {
    for export in &mut dataflow.exports {
        if let ExportKind::Subscribe { with_snapshot, .. } = &mut export.kind {
            *with_snapshot = is_wanted;
        }
    }
}

/// Plans a subscription's query again.
pub trait SubscriptionReplanner: Send + Sync {
    /// The stage that begins with the rows at the switch `at`.
    ///
    /// # Errors
    /// If the definitions of that time are no longer known.
    fn plan(&self, state: &State, at: Timestamp) -> Result<Stage>;

    /// How a CLUSTER computes the changes after `as_of`, up to and including the switch `at`.
    /// `None` if it cannot.
    fn difference(
        &self,
        catalog: &Catalog,
        as_of: Timestamp,
        with_snapshot: bool,
        at: Timestamp,
    ) -> Result<Option<Difference>>;
}

/// A stage that is running.
pub(super) struct RunningStage {
    pub handle: SubscribeHandle,
    pub stage: Stage,
}

impl RunningStage {
    pub async fn begin(adapter: &Adapter, stage: Stage) -> Result<RunningStage> {
        let (clusters, dataflow) = (adapter.clusters(), stage.dataflow.clone());
        let handle = clusters.subscribe(stage.cluster, dataflow, stage.catalog_version);
        let handle = handle.await?;
        Ok(RunningStage { handle, stage })
    }
}

/// A switch that was followed.
pub(super) struct CompletedSwitch {
    /// The changes up to and including the switch.
    pub batch: SubscribeBatch,
    pub feed: RunningStage,
    /// Later changes that came with the new rows.
    pub rest: Option<SubscribeBatch>,
}

impl CompletedSwitch {
    fn new(updates: Updates, feed: RunningStage, rest: Option<SubscribeBatch>) -> CompletedSwitch {
        let at = feed.stage.as_of();
        let batch = SubscribeBatch {
            lower: updates.first().map_or(at, |(time, _, _)| *time),
            upper: Some(at + 1),
            updates: Ok(updates),
        };
        CompletedSwitch { batch, feed, rest }
    }
}

/// The difference is being computed in the background, so that waiting for it can be cancelled.
pub(super) struct PendingSwitch(OwnedTask<Result<CompletedSwitch>>);

impl PendingSwitch {
    /// Follows the switch `at`. The old stage's changes from `from` on are computed again.
    pub fn begin(
        adapter: &Arc<Adapter>,
        state: &State,
        successors: &dyn SubscriptionReplanner,
        old: &Stage,
        from: Timestamp,
        at: Timestamp,
    ) -> Result<PendingSwitch> {
        let mut new = successors.plan(state, at)?;
        let as_of = old.as_of().max(from.saturating_sub(1));
        let difference = successors.difference(state.catalog(), as_of, from <= as_of, at)?;
        let mut dataflow = old.dataflow.clone();
        (dataflow.as_of, dataflow.until) = (Some(as_of), Some(at));
        set_snapshot(&mut dataflow, true);
        let (own, cluster) = (Arc::clone(adapter), old.cluster);
        let follow = async move {
            if let Some(difference) = difference
                && let Ok(updates) = in_cluster(&own, difference).await
            {
                set_snapshot(&mut new.dataflow, false);
                let feed = RunningStage::begin(&own, new).await?;
                return Ok(CompletedSwitch::new(updates, feed, None));
            }
            let old = own
                .clusters()
                .subscribe(cluster, dataflow, new.catalog_version);
            let (old, mut feed) = (old.await?, RunningStage::begin(&own, new).await?);
            let (updates, rest) = on_gateway(&own, old, &mut feed, from).await?;
            Ok::<_, SqlError>(CompletedSwitch::new(updates, feed, Some(rest)))
        };
        let follow = in_turn(Arc::clone(adapter), Box::pin(follow));
        Ok(PendingSwitch(OwnedTask::spawn(
            adapter.host(),
            "subscribe-switch",
            Box::pin(follow),
        )))
    }

    /// Cancel-safe. Must not be called again after it has returned.
    pub async fn wait(&mut self) -> Result<CompletedSwitch> {
        let context = "following the replacement of a materialized view";
        (&mut self.0)
            .await?
            .map_err(|error| error.with_context(context))
    }
}

/// All subscribers of a view reach its switch at once. They take turns, so that the node does not
/// hold all their rows together.
async fn in_turn<T>(adapter: Arc<Adapter>, mut work: impl Future<Output = T> + Unpin) -> T {
    let turn = adapter.switch_turn().lock().await;
    tokio::select! {
        biased;
        done = &mut work => return done,
        () = adapter.host().clock.sleep(TURN_MAX) => drop(turn),
    }
    work.await
}
