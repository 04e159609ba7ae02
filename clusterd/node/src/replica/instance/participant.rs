//! Any process but the first: joins the instances that it is invited to, and obeys their orders.

use super::exchange::{self, AcceptQueue};
use super::{InstanceError, OrderStream, Result, clean_up, start_process};
use crate::replica::ReplicaContext;
use crate::replica::checkpoints::{OpenCheckpoints, ShareWriter};
use crate::replica::health::HEARTBEAT_EVERY;
use crate::replica::process::Process;
use fault_injection::Bug;
use mesh::Stream;
use protocol::Command;
use protocol::checkpoints::CheckpointId;
use protocol::instance::{FromProcess, InstanceId, ProcessOrder, ToProcess};
use repr::NodeId;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::mpsc;

pub async fn run(
    context: Arc<ReplicaContext>,
    mut invitations: mpsc::Receiver<(InstanceId, Stream)>,
    mut accept_queue: AcceptQueue,
) {
    let node = context.topology.nodes[0];
    let mut next = invitations.recv().await;
    while let Some((instance, stream)) = next.take() {
        let error = tokio::select! {
            biased;
            later = invitations.recv() => {
                next = later;
                InstanceError::Superseded { node }
            }
            Err(error) = run_instance(&context, instance, stream, &mut accept_queue) => error,
        };
        clean_up(&context, &error).await;
        if next.is_none() {
            next = invitations.recv().await;
        }
    }
}

async fn run_instance(
    context: &ReplicaContext,
    instance: InstanceId,
    stream: Stream,
    accept_queue: &mut AcceptQueue,
) -> Result<Infallible> {
    let first = OrderStream::new(context.topology.nodes[0], stream);
    let checkpoints = accept(context, &first).await?;
    let streams = exchange::connect(context, instance, accept_queue).await?;
    let (process, links) = start_process(context, checkpoints, |_| {})?;
    let writer = ShareWriter::new(
        &context.env,
        context.checkpoints.as_ref(),
        &process.0.handle,
    );
    first.send(&FromProcess::Connected).await?;
    tokio::select! {
        biased;
        ended = obey(context, &first, &process.0) => ended,
        ended = exchange::carry(context, links, streams) => ended,
        ended = write_checkpoints(writer, &first) => ended,
    }
}

/// Returns the checkpoints of this process, and the one that all resume from. Copies may take long, so only
/// the end of the stream or a later invitation ends the wait.
async fn accept(
    context: &ReplicaContext,
    first: &OrderStream,
) -> Result<(OpenCheckpoints, Option<CheckpointId>)> {
    loop {
        let open = context.open_checkpoints();
        let checkpoints = open
            .iter()
            .map(|(id, checkpoint)| (*id, checkpoint.summary()))
            .collect();
        first
            .send(&FromProcess::Accepted {
                suspects: context.admission.suspects(),
                checkpoints,
            })
            .await?;
        match first.recv().await? {
            ToProcess::Connect(common) => {
                let own = open
                    .keys()
                    .copied()
                    .max_by_key(|id| open[id].time())
                    .filter(|_| Bug::ProcessesResumeApart.is_active());
                return Ok((open, own.or(common)));
            }
            ToProcess::Copy(node, call) => {
                if let Some(mut offer) = context.request_checkpoint(node, call).await {
                    context.copy_checkpoint(&mut offer).await;
                }
            }
            ToProcess::Order { .. } | ToProcess::Heartbeat { .. } | ToProcess::Keep(_) => {
                return Err(first.out_of_order());
            }
        }
    }
}

async fn write_checkpoints(mut writer: ShareWriter, first: &OrderStream) -> Result<Infallible> {
    loop {
        let (id, checkpoint) = writer.captured().await;
        let is_durable = writer.write(id, checkpoint).await;
        first.send(&FromProcess::Written { id, is_durable }).await?;
    }
}

async fn obey(
    context: &ReplicaContext,
    first: &OrderStream,
    process: &Process,
) -> Result<Infallible> {
    // The later of the two log indexes at the last heartbeat.
    let mut due = 0;
    loop {
        match first.recv().await? {
            ToProcess::Order { order, applied } => {
                if let ProcessOrder::Command { numbered, .. } = &order
                    && matches!(numbered.command, Command::CreateDataflow { .. })
                {
                    catch_up(context, applied).await;
                }
                process.obey(order);
            }
            ToProcess::Heartbeat { applied } => {
                let own = context.storage.view().applied();
                let mut both = [(context.transport.node(), own), (first.node, applied)].into_iter();
                report_lag(
                    context,
                    both.find_map(|(node, applied)| (applied < due).then_some(node)),
                );
                due = own.max(applied);
            }
            ToProcess::Keep(id) => context
                .checkpoints
                .iter()
                .for_each(|store| store.keep_only(id)),
            ToProcess::Connect(_) | ToProcess::Copy(..) => return Err(first.out_of_order()),
        }
    }
}

async fn catch_up(context: &ReplicaContext, index: u64) {
    loop {
        tokio::select! {
            biased;
            _ = context.storage.wait_applied(index) => return,
            () = context.host.clock.sleep(HEARTBEAT_EVERY) => report_lag(context, Some(context.transport.node())),
        }
    }
}

fn report_lag(context: &ReplicaContext, lagging: Option<NodeId>) {
    context
        .health
        .set_waiting(lagging.map(|node| format!("node {} is behind the log", node.0)));
}
