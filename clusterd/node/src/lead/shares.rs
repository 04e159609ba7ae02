//! Peeks at a replica of several processes: a lookup goes to the owners of its keys, a scan to all.
//!
//! The shares need not come from one instance. Each is right by itself, because a replica's
//! processes always own the same keys.

use super::local_replica::peek_without_hold;
use super::remote_read::{scan_of, send_read, with_query};
use super::{PeekRequest, Shared};
use crate::replica::Topology;
use compute::{PartialAnswer, ReplicaHandle};
use fault_injection::Bug;
use futures::StreamExt;
use futures::future::Either;
use futures::stream::FuturesUnordered;
use protocol::cluster::{PeekCall, Read};
use protocol::{Peek, PeekResponse};

/// `local`: the replica's process on this node; `request`: what `peek` was made from. Dropping the
/// future cancels the peek.
pub(super) async fn peek_processes(
    shared: &Shared,
    topology: &Topology,
    local: Option<&ReplicaHandle>,
    mut peek: Peek,
    request: &PeekRequest,
) -> PeekResponse {
    let mut asked = FuturesUnordered::new();
    // Encoded once, and only if some share leaves this node.
    let mut scan = None;
    for (process, keys) in topology
        .shape()
        .process_shares(peek.target.keys.take().as_deref())
    {
        let node = topology.nodes[process];
        if let Some(handle) = local.filter(|_| node == shared.node) {
            let mut share = peek.clone();
            share.target.keys = keys;
            asked.push(Either::Left(peek_without_hold(
                shared, handle, share, request,
            )));
        } else {
            let scan = scan.get_or_insert_with(|| scan_of(request)).clone();
            let call = PeekCall::Share {
                cluster: topology.cluster,
                replica: topology.replica,
                id: peek.id,
                epoch: peek.epoch,
                after: peek.after,
                read: Read { keys, ..scan },
            };
            let call = with_query(call, request);
            asked.push(Either::Right(async move {
                send_read(shared, node, &call).await.into_replica_response()
            }));
        }
    }
    // The caller of a query combines the rows of all processes, so none may be cut off.
    peek.limit = peek.limit.filter(|_| request.query.is_none());
    let mut answer = PartialAnswer::new(&peek);
    while !answer.is_refused()
        && let Some(share) = asked.next().await
    {
        answer.add(share);
        if Bug::PeekSkipsProcesses.is_active() {
            break;
        }
    }
    answer.finish()
}
