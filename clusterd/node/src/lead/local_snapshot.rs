//! Snapshots of a replica on this node, which a statement reads itself.
//!
//! They go the first two ways of a peek (see `gateway`). Where a peek would go on to other nodes,
//! there is no snapshot, and the statement uses peeks instead.

use super::error::LeaderError;
use super::local_cluster::LocalCluster;
use super::local_replica::{snapshot_request, snapshot_without_hold};
use super::{Clusters, PeekRequest, Snapshot};
use crate::replica::process::Process;
use compute::SnapshotError;
use futures::FutureExt;
use repr::ClusterId;
use repr::error::Result;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// How long a statement waits for a local replica that is building the export, if there are others.
const BUILDING_WAIT: Duration = Duration::from_millis(10);
/// The same for one that has built it. Peeks may have to fetch the whole export, so they are no
/// remedy for a short lag.
const LAGGING_WAIT: Duration = Duration::from_millis(100);

impl Clusters {
    /// All rows of the request's export at its timestamp; its keys, MFP and limits are ignored.
    /// Dropping the future cancels the request.
    ///
    /// `None`: this node has no replica of one process, or another replica may answer sooner.
    pub async fn snapshot(
        &self,
        cluster: ClusterId,
        request: &PeekRequest,
    ) -> Result<Option<Snapshot>> {
        let site = self.site(cluster).await?;
        if !site.has_whole_replica() {
            return Ok(None);
        }
        let mut snapshot = pin!(site.route_snapshot(request));
        // Mostly the batches are published, and no timer is needed.
        match snapshot.as_mut().now_or_never() {
            Some(snapshot) => snapshot,
            None => Box::pin(site.wait_for_snapshot(snapshot, request)).await,
        }
    }
}

impl LocalCluster {
    /// Whether a replica of one process is placed on this node.
    fn has_whole_replica(&self) -> bool {
        let wanted = self.wanted();
        let wanted = wanted.borrow();
        let mut replicas = wanted.replicas.iter();
        replicas.any(|(id, node)| *node == self.shared.node && !wanted.processes.contains_key(id))
    }

    fn has_other_replicas(&self) -> bool {
        self.wanted().borrow().replicas.len() > 1
    }

    async fn route_snapshot(&self, request: &PeekRequest) -> Result<Option<Snapshot>> {
        if let Some(lead) = self.leading() {
            match lead.snapshot(request).await {
                Ok(snapshot) => return Ok(snapshot),
                Err(LeaderError::Sql(error)) => return Err(error),
                Err(LeaderError::NotLeader(_) | LeaderError::NoAnswer) => {}
            }
        }
        let is_whole = |process: &Process| process.topology.nodes.len() == 1;
        let Some((process, epoch, after)) = self.local_route(request, is_whole) else {
            return Ok(None);
        };
        let peek = snapshot_request(self.shared.peek_id(), epoch, after, request);
        match snapshot_without_hold(&process.handle, &peek).await {
            Ok(snapshot) => Ok(Some(snapshot)),
            Err(SnapshotError::Error(error)) => Err(error),
            Err(SnapshotError::Refused(_)) => Ok(None),
        }
    }

    /// Waits until the local replica answers, or waiting for it is no longer the best choice.
    async fn wait_for_snapshot(
        &self,
        snapshot: impl Future<Output = Result<Option<Snapshot>>>,
        request: &PeekRequest,
    ) -> Result<Option<Snapshot>> {
        let answer = async {
            tokio::select! {
                biased;
                snapshot = snapshot => snapshot,
                () = self.until_others_are_better(request) => Ok(None),
            }
        };
        if request.relaxed {
            self.unless_env_is_lost(answer).await
        } else if self.leading().is_some() {
            answer.await
        } else {
            self.unless_cut_off(answer).await
        }
    }

    async fn until_others_are_better(&self, request: &PeekRequest) {
        let clock = &self.shared.host.clock;
        clock.sleep(BUILDING_WAIT).await;
        let has_built = |process: &Arc<Process>| {
            let dataflow = process.handle.dataflows().get(request.export);
            dataflow.is_some_and(|dataflow| dataflow.is_complete)
        };
        if self.has_other_replicas() && !self.processes().iter().any(has_built) {
            return;
        }
        loop {
            clock.sleep(LAGGING_WAIT).await;
            if self.has_other_replicas() {
                return;
            }
        }
    }
}
