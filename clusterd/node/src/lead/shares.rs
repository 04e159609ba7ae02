//! Peeks at a replica of several processes: a lookup goes to the owners of its keys, a scan to all.
//!
//! The shares need not come from one instance. Each is right by itself, because a replica's
//! processes always own the same keys.

use super::Shared;
use super::local_replica::peek_without_hold;
use super::remote_read::send_read;
use crate::replica::Topology;
use compute::{PartialAnswer, ReplicaHandle};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use protocol::cluster::{self, PeekCall, Read};
use protocol::{Peek, PeekResponse};
use repr::NodeId;

/// `local`: the replica's process on this node. Dropping the future cancels the peek.
pub(super) async fn peek_processes(
    shared: &Shared,
    topology: &Topology,
    local: Option<&ReplicaHandle>,
    mut peek: Peek,
) -> PeekResponse {
    let mut asked = FuturesUnordered::new();
    for (process, keys) in topology
        .shape()
        .process_shares(peek.target.keys.take().as_deref())
    {
        let (node, mut share) = (topology.nodes[process], peek.clone());
        share.target.keys = keys;
        asked.push(async move {
            match local.filter(|_| node == shared.node) {
                Some(handle) => peek_without_hold(handle, share).await,
                None => send_share(shared, topology, node, share).await,
            }
        });
    }
    let mut answer = PartialAnswer::new(&peek);
    while !answer.is_refused()
        && let Some(share) = asked.next().await
    {
        answer.add(share);
    }
    answer.finish()
}

async fn send_share(
    shared: &Shared,
    topology: &Topology,
    node: NodeId,
    share: Peek,
) -> PeekResponse {
    let Peek {
        id,
        epoch,
        after,
        target,
        ts,
        mfp,
        limit,
        bytes_max,
    } = share;
    let read = Read {
        export: target.id,
        keys: target.keys,
        ts,
        mfp: cluster::encode(&*mfp),
        limit,
        bytes_max,
    };
    let call = PeekCall::Share {
        cluster: topology.cluster,
        replica: topology.replica,
        id,
        epoch,
        after,
        read,
    };
    send_read(shared, node, &call).await.into_replica_response()
}
