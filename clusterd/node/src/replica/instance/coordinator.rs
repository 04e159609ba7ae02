//! Process 0: starts instances, and sends the orders.

use super::exchange::{self, AcceptQueue};
use super::{
    InstanceError, OrderStream, Result, build_id, clean_up, in_time, link_error, open,
    start_process,
};
use crate::replica::ReplicaContext;
use crate::replica::health::HEARTBEAT_EVERY;
use futures::future::{select_all, try_join_all};
use protocol::Kind;
use protocol::instance::{FromProcess, InstanceId, Invitation, ToProcess};
use repr::NodeId;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;

/// Shortest and longest pause between attempts.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// An instance that has run for so long resets the pause.
const STABLE_AFTER: Duration = Duration::from_secs(10);
/// The instance ends when more orders wait for one process.
const QUEUED_ORDERS_MAX: usize = 100_000;

/// Counts the attempts of all replicas on this node.
static ATTEMPTS: AtomicU64 = AtomicU64::new(1);

pub async fn run(context: Arc<ReplicaContext>, mut accept_queue: AcceptQueue) {
    let clock = &context.host.clock;
    let mut pause = BACKOFF_MIN;
    loop {
        let began = clock.now();
        let Err(error) = run_instance(&context, &mut accept_queue).await;
        clean_up(&context, &error).await;
        if clock.now().since(began) >= STABLE_AFTER {
            pause = BACKOFF_MIN;
        }
        clock.sleep(pause).await;
        pause = (2 * pause).min(BACKOFF_MAX);
    }
}

async fn run_instance(
    context: &ReplicaContext,
    accept_queue: &mut AcceptQueue,
) -> Result<Infallible> {
    let invitation = new_invitation(context).await?;
    let others = invitation.nodes[1..].iter();
    let mut others = try_join_all(others.map(|node| invite(context, *node, &invitation))).await?;
    let (streams, _) = futures::try_join!(
        exchange::connect(context, invitation.instance, accept_queue),
        try_join_all(others.iter_mut().map(|other| connect(context, other))),
    )?;
    let (queues, queued): (Vec<_>, Vec<_>) =
        others.iter().map(|_| mpsc::unbounded_channel()).unzip();
    let (storage, standings) = (context.storage.clone(), context.standings.clone());
    let (_process, links) = start_process(context, move |order| {
        standings.note(order);
        let applied = storage.view().applied();
        for queue in &queues {
            // Without a receiver the instance has ended.
            let _ = queue.send(ToProcess::Order {
                order: order.clone(),
                applied,
            });
        }
    })?;
    let orders = others
        .iter()
        .zip(queued)
        .map(|(to, queued)| Box::pin(send_orders(context, to, queued)));
    tokio::select! {
        biased;
        (ended, ..) = select_all(orders) => ended,
        ended = exchange::carry(context, links, streams) => ended,
    }
}

async fn new_invitation(context: &ReplicaContext) -> Result<Invitation> {
    let (topology, node) = (&context.topology, context.transport.node());
    Ok(Invitation {
        instance: InstanceId {
            cluster: topology.cluster,
            replica: topology.replica,
            attempt: ATTEMPTS.fetch_add(1, Ordering::Relaxed),
            nonce: context.host.rng.next_u64(),
        },
        nodes: topology.nodes.clone(),
        workers: topology.workers,
        build: build_id::get(&context.host)
            .await
            .map_err(|source| InstanceError::Start { node, source })?,
    })
}

async fn invite(
    context: &ReplicaContext,
    node: NodeId,
    invitation: &Invitation,
) -> Result<OrderStream> {
    let mut other = OrderStream::new(node, open(context, node, Kind::INSTANCE, invitation).await?);
    match in_time(context, node, other.recv()).await? {
        FromProcess::Accepted { suspects } => {
            suspects
                .into_iter()
                .for_each(|id| context.standings.suspect(id));
            Ok(other)
        }
        FromProcess::Declined { reason } => Err(InstanceError::Declined { node, reason }),
        FromProcess::Connected => Err(other.out_of_order()),
    }
}

async fn connect(context: &ReplicaContext, other: &mut OrderStream) -> Result<()> {
    other.send(&ToProcess::Connect).await?;
    match in_time(context, other.node, other.recv()).await? {
        FromProcess::Connected => Ok(()),
        FromProcess::Accepted { .. } | FromProcess::Declined { .. } => Err(other.out_of_order()),
    }
}

async fn send_orders(
    context: &ReplicaContext,
    to: &OrderStream,
    mut queued: mpsc::UnboundedReceiver<ToProcess>,
) -> Result<Infallible> {
    let tick = || context.host.clock.sleep(HEARTBEAT_EVERY);
    let mut heartbeat = tick();
    loop {
        let message = tokio::select! {
            biased;
            () = &mut heartbeat => {
                heartbeat = tick();
                ToProcess::Heartbeat { applied: context.storage.view().applied() }
            }
            Some(order) = queued.recv() => order,
        };
        let overflow = async {
            while queued.len() <= QUEUED_ORDERS_MAX {
                tick().await;
            }
        };
        tokio::select! {
            biased;
            sent = to.send(&message) => sent?,
            () = overflow => return Err(link_error(to.node, "it does not take its orders")),
        }
    }
}
