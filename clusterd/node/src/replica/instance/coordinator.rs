//! Process 0: starts instances, and sends the orders.

use super::exchange::{self, AcceptQueue};
use super::{
    InstanceError, OrderStream, Result, build_id, clean_up, in_time, link_error, open,
    start_process,
};
use crate::replica::ReplicaContext;
use crate::replica::checkpoints::{OpenCheckpoints, OtherProcess};
use crate::replica::health::HEARTBEAT_EVERY;
use fault_injection::Bug;
use futures::future::{select_all, try_join_all};
use protocol::Kind;
use protocol::checkpoints::{CheckpointId, CheckpointSummary};
use protocol::instance::{FromProcess, InstanceId, Invitation, ToProcess};
use repr::NodeId;
use std::collections::BTreeMap;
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

/// The checkpoints that another process can resume from.
type CheckpointSummaries = BTreeMap<CheckpointId, CheckpointSummary>;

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
    let invited = try_join_all(others.map(|node| invite(context, *node, &invitation))).await?;
    let (others, summaries): (Vec<_>, Vec<_>) = invited.into_iter().unzip();
    let (open, common) = agree_on_checkpoint(context, &others, &summaries).await?;
    let (streams, _) = futures::try_join!(
        exchange::connect(context, invitation.instance, accept_queue),
        try_join_all(others.iter().map(|other| connect(context, other, common))),
    )?;
    let (queues, queued): (Vec<_>, Vec<_>) =
        others.iter().map(|_| mpsc::unbounded_channel()).unzip();
    let (writers, reports): (Vec<_>, Vec<_>) = queues.iter().cloned().map(link_writer).unzip();
    let (storage, admission) = (context.storage.clone(), context.admission.clone());
    let (process, links) = start_process(context, (open, common), move |order| {
        admission.note(order);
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
    let reports = others
        .iter()
        .zip(reports)
        .map(|(from, reports)| Box::pin(receive_reports(from, reports)));
    tokio::select! {
        biased;
        (ended, ..) = select_all(orders) => ended,
        ended = exchange::carry(context, links, streams) => ended,
        (ended, ..) = select_all(reports) => ended,
        never = process.0.take_checkpoints(&context.env, writers) => Ok(never),
    }
}

/// The checkpoints of this process, and the one that all resume from. If they have none in common, each
/// copies its share of another replica's.
async fn agree_on_checkpoint(
    context: &ReplicaContext,
    others: &[OrderStream],
    summaries: &[CheckpointSummaries],
) -> Result<(OpenCheckpoints, Option<CheckpointId>)> {
    let mut agreed = newest_common(context, summaries);
    let mut siblings = context.checkpoint_sources().into_iter();
    while agreed.1.is_none()
        && let Some(sibling) = siblings.next()
    {
        let Some(mut offer) = context
            .request_checkpoint(sibling.nodes[0], sibling.copy_call(None))
            .await
        else {
            continue;
        };
        for (other, node) in others.iter().zip(&sibling.nodes[1..]) {
            other
                .send(&ToProcess::Copy(*node, sibling.copy_call(Some(offer.id()))))
                .await?;
        }
        context.copy_checkpoint(&mut offer).await;
        let summaries = try_join_all(others.iter().map(|other| accepted(context, other))).await?;
        offer.finish(&context.env);
        agreed = newest_common(context, &summaries);
    }
    Ok(agreed)
}

fn newest_common(
    context: &ReplicaContext,
    others: &[CheckpointSummaries],
) -> (OpenCheckpoints, Option<CheckpointId>) {
    let mut open = context.open_checkpoints();
    let is_common = |id: &CheckpointId| {
        others.iter().all(|other| other.contains_key(id)) || Bug::ProcessesResumeApart.is_active()
    };
    let common = open.iter_mut().filter(|(id, _)| is_common(id));
    let newest = common
        .max_by_key(|(_, checkpoint)| checkpoint.time())
        .map(|(id, checkpoint)| {
            others
                .iter()
                .filter_map(|other| other.get(id))
                .for_each(|summary| checkpoint.restrict_to(summary));
            *id
        });
    (open, newest)
}

/// The link to the writer of the process with this queue, and the sender for its reports.
fn link_writer(
    queue: mpsc::UnboundedSender<ToProcess>,
) -> (OtherProcess, mpsc::UnboundedSender<(CheckpointId, bool)>) {
    let (reports, written) = mpsc::unbounded_channel();
    let keep = Box::new(move |id| drop(queue.send(ToProcess::Keep(id))));
    (OtherProcess { keep, written }, reports)
}

async fn receive_reports(
    from: &OrderStream,
    reports: mpsc::UnboundedSender<(CheckpointId, bool)>,
) -> Result<Infallible> {
    while let FromProcess::Written { id, is_durable } = from.recv().await? {
        // Without a receiver the instance has ended.
        let _ = reports.send((id, is_durable));
    }
    Err(from.out_of_order())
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
) -> Result<(OrderStream, CheckpointSummaries)> {
    let other = OrderStream::new(node, open(context, node, Kind::INSTANCE, invitation).await?);
    let summaries = in_time(context, node, accepted(context, &other)).await?;
    Ok((other, summaries))
}

async fn accepted(context: &ReplicaContext, other: &OrderStream) -> Result<CheckpointSummaries> {
    match other.recv().await? {
        FromProcess::Accepted {
            suspects,
            checkpoints,
        } => {
            suspects
                .into_iter()
                .for_each(|id| context.admission.suspect(id));
            Ok(checkpoints)
        }
        FromProcess::Declined { reason } => Err(InstanceError::Declined {
            node: other.node,
            reason,
        }),
        FromProcess::Connected | FromProcess::Written { .. } => Err(other.out_of_order()),
    }
}

async fn connect(
    context: &ReplicaContext,
    other: &OrderStream,
    checkpoint: Option<CheckpointId>,
) -> Result<()> {
    other.send(&ToProcess::Connect(checkpoint)).await?;
    match in_time(context, other.node, other.recv()).await? {
        FromProcess::Connected => Ok(()),
        FromProcess::Accepted { .. }
        | FromProcess::Declined { .. }
        | FromProcess::Written { .. } => Err(other.out_of_order()),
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
