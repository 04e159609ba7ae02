//! The streams that carry timely's bytes: one for each pair of processes.

use super::link_error;
use super::{InstanceError, Result, in_time, lost, open};
use crate::replica::ReplicaContext;
use crate::replica::health::HEARTBEAT_EVERY;
use compute::{Incoming, Link, Outgoing};
use futures::StreamExt;
use futures::future::try_join_all;
use futures::stream::FuturesUnordered;
use host::BoxFuture;
use mesh::{Stream, StreamReceiver, StreamSender};
use protocol::Kind;
use protocol::Lane;
use protocol::instance::{ExchangeCall, InstanceId};
use repr::NodeId;
use std::collections::BTreeMap;
use std::convert::Infallible;
use tokio::sync::mpsc;

/// A stream that another process has opened.
pub struct InboundStream {
    pub node: NodeId,
    pub instance: InstanceId,
    pub stream: Stream,
}

pub type AcceptQueue = mpsc::Receiver<InboundStream>;

/// Opens streams to the processes with lower numbers, and waits for those of the higher ones.
pub async fn connect(
    context: &ReplicaContext,
    instance: InstanceId,
    accept_queue: &mut AcceptQueue,
) -> Result<BTreeMap<NodeId, Stream>> {
    let nodes = &context.topology.nodes;
    let (lower, higher) = (&nodes[..context.index], &nodes[context.index + 1..]);
    let call = ExchangeCall { instance };
    let opened = try_join_all(
        lower
            .iter()
            .map(|node| open(context, *node, Kind::EXCHANGE, &call)),
    )
    .await?;
    let mut streams: BTreeMap<_, _> = lower.iter().copied().zip(opened).collect();
    while let Some(&missing) = higher.iter().find(|node| !streams.contains_key(node)) {
        let next = async {
            accept_queue
                .recv()
                .await
                .ok_or_else(|| lost(missing, "closed"))
        };
        let inbound = in_time(context, missing, next).await?;
        if inbound.instance == instance && higher.contains(&inbound.node) {
            streams.entry(inbound.node).or_insert(inbound.stream);
        }
    }
    Ok(streams)
}

/// Moves frames until a stream is lost or this process halts.
pub async fn carry(
    context: &ReplicaContext,
    links: Vec<Link>,
    mut streams: BTreeMap<NodeId, Stream>,
) -> Result<Infallible> {
    let mut directions = FuturesUnordered::<BoxFuture<'_, _>>::new();
    for link in links {
        let node = context.topology.nodes[link.process];
        let stream = streams.remove(&node).expect("all processes are connected");
        directions.push(Box::pin(send(context, node, link.outgoing, stream.sender)));
        directions.push(Box::pin(receive(
            context,
            node,
            link.incoming,
            stream.receiver,
        )));
    }
    directions.push(Box::pin(watch_links(context)));
    directions.next().await.expect("there is another process")
}

/// Ends the instance if a link is silent although its node answers through a relay. A stream cannot
/// change its route, but those of the next instance take the relay. Without a relay a new instance
/// would be no better, so this one waits.
async fn watch_links(context: &ReplicaContext) -> Result<Infallible> {
    let (transport, clock) = (&*context.transport, &*context.host.clock);
    loop {
        clock.sleep(HEARTBEAT_EVERY).await;
        for node in context.health.silent_links(clock.now()) {
            // A ping without an answer makes the mesh look for a relay.
            let answers = mesh::ping(transport, clock, node, Lane::Bulk, HEARTBEAT_EVERY)
                .await
                .is_ok();
            let is_relayed = transport
                .stats()
                .iter()
                .any(|link| link.peer == node && link.via.is_some());
            if answers && is_relayed {
                // A node that has just come back is relayed to for a moment, while its link
                // recovers.
                clock.sleep(HEARTBEAT_EVERY).await;
                if context.health.silent_links(clock.now()).contains(&node) {
                    return Err(link_error(node, "it answers only through another node"));
                }
            }
        }
    }
}

async fn send(
    context: &ReplicaContext,
    node: NodeId,
    mut outgoing: Outgoing,
    sender: StreamSender,
) -> Result<Infallible> {
    let halted = |source| InstanceError::Halted {
        node: context.transport.node(),
        source,
    };
    let mut heartbeat = context.host.clock.sleep(HEARTBEAT_EVERY);
    loop {
        let frame = tokio::select! {
            biased;
            frame = outgoing.next() => frame.map_err(halted)?,
            () = &mut heartbeat => {
                heartbeat = context.host.clock.sleep(HEARTBEAT_EVERY);
                vec![]
            }
        };
        context.health.sent(frame.len());
        sender
            .send(frame.into())
            .await
            .map_err(|error| lost(node, error))?;
    }
}

async fn receive(
    context: &ReplicaContext,
    node: NodeId,
    mut incoming: Incoming,
    mut receiver: StreamReceiver,
) -> Result<Infallible> {
    let received = |bytes| {
        context
            .health
            .received(node, bytes, context.host.clock.now())
    };
    received(0);
    while let Some(frame) = receiver.next().await {
        let frame = frame.map_err(|error| lost(node, error))?;
        incoming
            .receive(&frame)
            .map_err(|source| InstanceError::Malformed { node, source })?;
        received(frame.len());
    }
    Err(lost(node, "closed"))
}
