//! A subscription follows the replacement of a materialized view ([`catalog::replacement`]).
//!
//! Its dataflow computes the old definition, so it is right only before the switch at time T. The
//! subscription then starts two dataflows: the old one again, for its rows at T - 1, and a new one
//! at T. The client gets the difference of their rows as the changes at T, and then the changes of
//! the new one. So the sum of its changes is the content at every time.
//!
//! ```text
//! old rows at T - 1: a, b     new rows at T: b, c     changes at T: -a, +c
//! ```
//!
//! The old rows are computed again because the gateway keeps no copy of what it has sent. Its lease
//! keeps them readable.

use super::dependencies::SubscriptionDependencies;
use crate::adapter::Adapter;
use crate::statement::output::RESULT_BYTES_MAX;
use host::TaskHandle;
use node::lead::SubscribeHandle;
use plan::Dataflow;
use plan::lir::ExportKind;
use protocol::SubscribeBatch;
use repr::error::Result;
use repr::{ClusterId, Diff, Row, SqlError, SqlState, Timestamp};
use state::State;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::oneshot;

type Updates = Vec<(Timestamp, Row, Diff)>;

/// The dataflow of a subscription from its beginning or a switch on, up to the next switch.
pub struct Stage {
    pub cluster: ClusterId,
    /// With its `as_of`, and the ids of the dataflows that it imports.
    pub dataflow: Dataflow,
    pub catalog_version: u64,
    pub dependencies: SubscriptionDependencies,
    /// Whether it depends on no table.
    pub is_constant: bool,
}

impl Stage {
    fn as_of(&self) -> Timestamp {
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
pub fn set_snapshot(dataflow: &mut Dataflow, is_wanted: bool) {
    for export in &mut dataflow.exports {
        if let ExportKind::Subscribe { with_snapshot, .. } = &mut export.kind {
            *with_snapshot = is_wanted;
        }
    }
}

/// Plans a subscription's query again.
pub trait Successors: Send + Sync {
    /// The stage that begins with the rows at the switch `at`.
    ///
    /// # Errors
    /// If the definitions of that time are no longer known.
    fn plan(&self, state: &State, at: Timestamp) -> Result<Stage>;
}

/// A stage that is running.
pub(super) struct Feed {
    pub handle: SubscribeHandle,
    pub stage: Stage,
}

impl Feed {
    pub async fn begin(adapter: &Adapter, stage: Stage) -> Result<Feed> {
        let (clusters, dataflow) = (&adapter.clusters, stage.dataflow.clone());
        let handle = clusters.subscribe(stage.cluster, dataflow, stage.catalog_version);
        let handle = handle.await?;
        Ok(Feed { handle, stage })
    }
}

/// A switch that was followed.
pub(super) struct Switched {
    /// The changes up to and including the switch.
    pub batch: SubscribeBatch,
    pub feed: Feed,
    /// Later changes that came with the new rows.
    pub rest: Option<SubscribeBatch>,
}

/// The difference is being computed in the background, so that waiting for it can be cancelled.
pub(super) struct PendingSwitch {
    done: oneshot::Receiver<Result<Switched>>,
    task: TaskHandle,
}

impl PendingSwitch {
    /// `before` has the old stage's changes before `from` that the client lacks. Those from there
    /// to the switch are computed again.
    pub fn begin(
        adapter: &Arc<Adapter>,
        old: &Stage,
        new: Stage,
        from: Timestamp,
        before: Updates,
    ) -> PendingSwitch {
        let mut dataflow = old.dataflow.clone();
        dataflow.as_of = Some(old.as_of().max(from.saturating_sub(1)));
        dataflow.until = Some(new.as_of());
        set_snapshot(&mut dataflow, true);
        let (own, cluster) = (Arc::clone(adapter), old.cluster);
        let follow = async move {
            let old = own
                .clusters
                .subscribe(cluster, dataflow, new.catalog_version);
            let (old, new) = (old.await?, Feed::begin(&own, new).await?);
            difference(old, new, from, before).await
        };
        let (sender, done) = oneshot::channel();
        let send = async move {
            let context = "following the replacement of a materialized view";
            // Fails if the subscription has ended.
            let _ = sender.send(follow.await.map_err(|error| error.with_context(context)));
        };
        let task = adapter.host.spawn.spawn("subscribe-switch", Box::pin(send));
        PendingSwitch { done, task }
    }

    /// Cancel-safe. Must not be called again after it has returned.
    pub async fn wait(&mut self) -> Result<Switched> {
        let done = (&mut self.done).await;
        done.unwrap_or_else(|_| Err(SqlError::shutdown()))
    }
}

impl Drop for PendingSwitch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Reads the old dataflow to its end, and the new one's first batch.
async fn difference(
    mut old: SubscribeHandle,
    mut new: Feed,
    from: Timestamp,
    mut updates: Updates,
) -> Result<Switched> {
    let at = new.stage.as_of();
    let mut counts: BTreeMap<Row, Diff> = BTreeMap::new();
    let mut bytes = 0;
    loop {
        let batch = next_batch(&mut old).await?;
        bytes += batch.byte_len() as u64;
        if bytes > RESULT_BYTES_MAX {
            let message = "the old rows of the subscription are too large";
            return Err(SqlError::new(
                SqlState::CONFIGURATION_LIMIT_EXCEEDED,
                message,
            ));
        }
        let changes = batch.updates?;
        host::block_in_place(|| {
            for (time, row, diff) in changes {
                updates.extend((time >= from).then(|| (time, row.clone(), diff)));
                let count = counts.entry(row).or_default();
                *count = count.wrapping_sub(diff);
            }
        });
        if batch.upper.is_none_or(|upper| upper >= at) {
            break;
        }
    }
    let first = next_batch(&mut new.handle).await?;
    let mut rows = first.updates?;
    let later = rows.split_off(rows.partition_point(|(time, _, _)| *time <= at));
    host::block_in_place(|| {
        for (_, row, diff) in rows {
            let count = counts.entry(row).or_default();
            *count = count.wrapping_add(diff);
        }
        let changed = counts.into_iter().filter(|(_, count)| *count != 0);
        updates.extend(changed.map(|(row, count)| (at, row, count)));
    });
    let rest = SubscribeBatch {
        lower: at + 1,
        upper: first.upper,
        updates: Ok(later),
    };
    Ok(Switched {
        batch: SubscribeBatch {
            lower: updates.first().map_or(at, |(time, _, _)| *time),
            upper: Some(at + 1),
            updates: Ok(updates),
        },
        feed: new,
        rest: (first.upper != Some(at + 1)).then_some(rest),
    })
}

async fn next_batch(handle: &mut SubscribeHandle) -> Result<SubscribeBatch> {
    let batch = handle.next().await;
    batch.unwrap_or_else(|| Err(SqlError::shutdown()))
}
