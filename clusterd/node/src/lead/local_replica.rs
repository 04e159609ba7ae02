//! Peeks at replicas on this node.

use super::evaluation::evaluate;
use super::local_cluster::LocalCluster;
use super::shares::peek_processes;
use super::{PeekRequest, Rows, Shared};
use crate::replica::HostedReplica;
use crate::replica::process::Process;
use compute::{ReplicaHandle, Snapshot, SnapshotError};
use protocol::{Epoch, Peek, PeekId, PeekResponse, PeekTarget, Refusal};
use repr::SqlError;
use std::sync::Arc;
use tokio::sync::oneshot;

impl LocalCluster {
    /// Reads from a replica on this node without asking the leader. `None`: no local replica can
    /// answer.
    ///
    /// The replica itself checks that it can be read at the timestamp. Its session knows whether it
    /// runs the plan for which the read was made.
    pub async fn peek_local_replica(
        &self,
        request: &PeekRequest,
    ) -> Option<Result<Rows, SqlError>> {
        let (process, epoch, after) = self.local_route(request, |_| true)?;
        let id = self.shared.peek_id();
        let peek = peek_for_replica(id, epoch, after, request);
        match peek_replica_of(&self.shared, &process, peek, request).await {
            PeekResponse::Rows(rows) => Some(Ok(rows.rows)),
            PeekResponse::Error(error) => Some(Err(error)),
            PeekResponse::Refused(_) => None,
        }
    }

    /// A suitable process on this node that runs the request's plan, with the epoch and the number of
    /// its last command.
    pub(super) fn local_route(
        &self,
        request: &PeekRequest,
        is_suitable: impl Fn(&Process) -> bool,
    ) -> Option<(Arc<Process>, Epoch, u64)> {
        let knows = |hosted: &Arc<HostedReplica>| {
            let process = hosted.process().filter(|process| is_suitable(process))?;
            let (epoch, after) = process.route(request.export, request.plan_hash)?;
            Some((process, epoch, after))
        };
        self.hosted.read().values().find_map(knows)
    }
}

/// Reads from the whole replica that a process of this node belongs to.
pub(super) async fn peek_replica_of(
    shared: &Shared,
    process: &Process,
    peek: Peek,
    request: &PeekRequest,
) -> PeekResponse {
    let Process {
        topology, handle, ..
    } = process;
    match topology.nodes.len() {
        1 => peek_without_hold(shared, handle, peek, request).await,
        _ => {
            Box::pin(peek_processes(
                shared,
                topology,
                Some(handle),
                peek,
                request,
            ))
            .await
        }
    }
}

/// Converts the request for a replica.
pub(super) fn peek_for_replica(
    id: PeekId,
    epoch: Epoch,
    after: u64,
    request: &PeekRequest,
) -> Peek {
    let PeekRequest {
        export,
        plan_hash: _,
        keys,
        ts,
        mfp,
        limit,
        query: _,
        bytes_max,
        catalog_version: _,
        relaxed: _,
    } = request;
    Peek {
        id,
        epoch,
        after,
        target: PeekTarget {
            id: *export,
            keys: keys.clone(),
        },
        ts: *ts,
        mfp: Arc::clone(mfp),
        limit: *limit,
        bytes_max: *bytes_max,
    }
}

/// The peek that asks a replica for a snapshot of all rows of the request's export.
pub(super) fn snapshot_request(
    id: PeekId,
    epoch: Epoch,
    after: u64,
    request: &PeekRequest,
) -> Peek {
    let mut peek = peek_for_replica(id, epoch, after, request);
    peek.target.keys = None;
    peek
}

/// The keys of a query have chosen the process. There it may read the rows of all workers.
fn without_keys_of_query(mut peek: Peek, request: &PeekRequest) -> Peek {
    peek.target.keys.take_if(|_| request.query.is_some());
    peek
}

/// Asks the workers of a replica for the snapshot that a peek reads.
pub(super) async fn take_snapshot(
    handle: &ReplicaHandle,
    peek: &Peek,
) -> Result<Snapshot, SnapshotError> {
    let (sender, receiver) = oneshot::channel();
    handle.snapshot(peek, Box::new(move |answer| drop(sender.send(answer))));
    // A peek is always answered, because a worker that stops refuses it.
    let stopping = Err(SnapshotError::Refused(Refusal::Stopping));
    receiver.await.unwrap_or(stopping)
}

/// Answers a peek for which the leader on this node has a hold. The leader cancels it.
pub(super) async fn peek_with_hold(
    shared: &Shared,
    handle: &ReplicaHandle,
    peek: Peek,
    request: &PeekRequest,
) -> PeekResponse {
    let peek = without_keys_of_query(peek, request);
    match take_snapshot(handle, &peek).await {
        Ok(snapshot) => evaluate(shared, handle, snapshot, peek, request.query.clone()).await,
        Err(failure) => failure.into(),
    }
}

/// Cancels a peek when dropped, unless it has been answered.
struct Unanswered<'a> {
    handle: Option<&'a ReplicaHandle>,
    id: PeekId,
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(handle) = self.handle {
            handle.forget_peek(self.id);
        }
    }
}

/// As [`take_snapshot`], for a peek for which this node has no hold. Dropping the future cancels the
/// peek.
pub(super) async fn snapshot_without_hold(
    handle: &ReplicaHandle,
    peek: &Peek,
) -> Result<Snapshot, SnapshotError> {
    let mut unanswered = Unanswered {
        handle: Some(handle),
        id: peek.id,
    };
    let answer = take_snapshot(handle, peek).await;
    unanswered.handle = None;
    answer
}

/// Answers a peek for which this node has no hold. Dropping the future cancels the peek.
pub(super) async fn peek_without_hold(
    shared: &Shared,
    handle: &ReplicaHandle,
    peek: Peek,
    request: &PeekRequest,
) -> PeekResponse {
    let peek = without_keys_of_query(peek, request);
    match snapshot_without_hold(handle, &peek).await {
        Ok(snapshot) => evaluate(shared, handle, snapshot, peek, request.query.clone()).await,
        Err(failure) => failure.into(),
    }
}
