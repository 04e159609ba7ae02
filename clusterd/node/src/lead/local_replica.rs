//! Peeks at replicas on this node.

use super::local_cluster::LocalCluster;
use super::shares::peek_processes;
use super::{PeekRequest, Rows, Shared};
use crate::replica::HostedReplica;
use crate::replica::process::Process;
use compute::ReplicaHandle;
use protocol::{Epoch, Peek, PeekId, PeekResponse, PeekTarget, Refusal};
use repr::error::Result;
use std::sync::Arc;
use tokio::sync::oneshot;

impl LocalCluster {
    /// Reads from a replica on this node without asking the leader. `None`: no local replica can
    /// answer.
    ///
    /// The replica itself checks that it can be read at the timestamp. Its session knows whether it
    /// runs the plan for which the read was made.
    pub async fn peek_local_replica(&self, request: &PeekRequest) -> Option<Result<Rows>> {
        let knows = |hosted: &Arc<HostedReplica>| {
            let process = hosted.process()?;
            let (epoch, after) = process.route(request.export, request.plan_hash)?;
            Some((process, epoch, after))
        };
        let (process, epoch, after) = self.hosted.read().values().find_map(knows)?;
        let id = self.shared.peek_id();
        let peek = peek_for_replica(id, epoch, after, request);
        match peek_replica_of(&self.shared, &process, peek, request).await {
            PeekResponse::Rows(rows) => Some(Ok(rows.rows)),
            PeekResponse::Error(error) => Some(Err(error)),
            PeekResponse::Refused(_) => None,
        }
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
        1 => peek_without_hold(handle, peek).await,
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

/// Sends a peek to the workers of a replica, and returns the future answer.
pub(super) fn send_peek(
    handle: &ReplicaHandle,
    peek: Peek,
) -> impl Future<Output = PeekResponse> + Send + use<> {
    let (sender, receiver) = oneshot::channel();
    handle.peek(peek, Box::new(move |answer| drop(sender.send(answer))));
    // A peek is always answered, because a worker that stops refuses it.
    async move {
        receiver
            .await
            .unwrap_or(PeekResponse::Refused(Refusal::Stopping))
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

/// Sends a peek for which this node has no hold, and waits for the answer. Dropping the future
/// cancels the peek.
pub(super) async fn peek_without_hold(handle: &ReplicaHandle, peek: Peek) -> PeekResponse {
    let mut unanswered = Unanswered {
        handle: Some(handle),
        id: peek.id,
    };
    let answer = send_peek(handle, peek).await;
    unanswered.handle = None;
    answer
}
