//! Connects the processes of a replica, and connects them again when one has halted.
//!
//! [`protocol::instance`] has the steps. Process 0 (`coordinator`) begins each instance, and the
//! others (`participant`) wait for its invitation. On each node an instance is one future that owns
//! the streams and the process. Whatever ends it closes the streams, which ends it on the other nodes,
//! too. The CLUSTER's leader then finds an empty replica, as after the restart of a node.

mod coordinator;
mod exchange;
mod participant;

use super::ReplicaContext;
use super::build_id;
use super::checkpoints::OpenCheckpoints;
use super::process::ProcessGuard;
use crate::wire::{MessageReceiver, MessageSender};
use compute::{Halt, Link, MalformedMessage, ProcessConfig};
use exchange::InboundStream;
use host::{BoxFuture, TaskHandle};
use mesh::{Caller, Message, Stream};
use parking_lot::Mutex;
use protocol::checkpoints::CheckpointId;
use protocol::instance::{ExchangeCall, FromProcess, InstanceId, Invitation, ProcessOrder};
use protocol::{Kind, Lane, cluster};
use repr::NodeId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Time-out of each step of the start.
const STEP_WITHIN: Duration = Duration::from_secs(10);
/// Least time between two advances of the inputs, for each other process: the cost of progress
/// tracking grows with their number.
const ADVANCE_EVERY_PER_PEER: Duration = Duration::from_micros(500);
/// Streams that wait to be taken: more than those of two instances. Further ones are closed.
const QUEUED_STREAMS_MAX: usize = 64;

/// The task that keeps this node's process in an instance.
pub struct Supervisor {
    context: Arc<ReplicaContext>,
    task: TaskHandle,
    /// The start of process 0's node and the attempt of the newest invitation.
    newest: Mutex<(u64, u64)>,
    invitations: mpsc::Sender<(InstanceId, Stream)>,
    accept_queue: mpsc::Sender<InboundStream>,
}

/// Why an instance has ended, or has not started.
#[derive(Debug, thiserror::Error)]
enum InstanceError {
    #[error("no link to node {}: {reason}", node.0)]
    Link { node: NodeId, reason: String },
    #[error("the process on node {} has halted or cannot be reached", node.0)]
    Lost { node: NodeId },
    #[error("node {} declines: {reason}", node.0)]
    Declined { node: NodeId, reason: String },
    #[error("node {} sent {source}", node.0)]
    Malformed {
        node: NodeId,
        source: MalformedMessage,
    },
    #[error("the process on node {} halted: {source}", node.0)]
    Halted { node: NodeId, source: Halt },
    #[error("node {} cannot start its process: {source}", node.0)]
    Start {
        node: NodeId,
        source: std::io::Error,
    },
    #[error("process 0 on node {} starts again", node.0)]
    Superseded { node: NodeId },
}

type Result<T> = std::result::Result<T, InstanceError>;

fn link_error(node: NodeId, reason: impl Display) -> InstanceError {
    InstanceError::Link {
        node,
        reason: reason.to_string(),
    }
}

/// The stream's own error does not say why the other side has left. That node's status does.
fn lost(node: NodeId, error: impl Display) -> InstanceError {
    tracing::debug!(%node, %error, "a stream between processes has ended");
    InstanceError::Lost { node }
}

impl Supervisor {
    pub(super) fn start(context: &Arc<ReplicaContext>) -> Supervisor {
        let (invitations, invited) = mpsc::channel(QUEUED_STREAMS_MAX);
        let (accept_queue, inbound) = mpsc::channel(QUEUED_STREAMS_MAX);
        let first = context.topology.nodes[0].0;
        context.health.set_waiting(Some(format!(
            "node {first} has not connected the processes"
        )));
        let run: BoxFuture<'static, ()> = match context.index {
            0 => Box::pin(coordinator::run(Arc::clone(context), inbound)),
            _ => Box::pin(participant::run(Arc::clone(context), invited, inbound)),
        };
        let task = context.host.spawn.spawn("replica-instance", run);
        Supervisor {
            context: Arc::clone(context),
            task,
            newest: Mutex::default(),
            invitations,
            accept_queue,
        }
    }

    pub(super) fn stop(&self) {
        self.task.abort();
    }

    /// Takes a stream of [`Kind::INSTANCE`]. One that is declined leaves the running instance alone.
    pub async fn invited(&self, from: Caller, invitation: Invitation, stream: Stream) {
        let Invitation {
            instance,
            nodes,
            workers,
            build,
        } = invitation;
        let own = &self.context.topology;
        if (&nodes, workers, from.node) != (&own.nodes, own.workers, own.nodes[0]) {
            return decline(stream, "it knows another placement of the replica").await;
        }
        match build_id::get(&self.context.host).await {
            Ok(own) if own == build => {}
            Ok(own) => {
                let reason = format!(
                    "it runs build {own:016x} of clusterd, and node {} build {build:016x}",
                    from.node.0
                );
                return decline(stream, reason).await;
            }
            Err(error) => return decline(stream, error).await,
        }
        {
            let mut newest = self.newest.lock();
            if *newest < (from.incarnation, instance.attempt) {
                *newest = (from.incarnation, instance.attempt);
                return drop(self.invitations.try_send((instance, stream)));
            }
        }
        decline(stream, "it has seen a later instance").await;
    }

    /// Takes a stream of [`Kind::EXCHANGE`].
    pub fn connected(&self, from: Caller, call: ExchangeCall, stream: Stream) {
        drop(self.accept_queue.try_send(InboundStream {
            node: from.node,
            instance: call.instance,
            stream,
        }));
    }
}

/// Answers an invitation with the reason why this node does not take part.
pub async fn decline(stream: Stream, reason: impl Display) {
    let (sender, reason) = (MessageSender::new(stream.sender), reason.to_string());
    // Process 0 may have given up already.
    let _ = sender.send(&FromProcess::Declined { reason }).await;
    sender.finish();
}

/// The stream between process 0 and another one.
struct OrderStream {
    node: NodeId,
    sender: MessageSender,
    /// One task receives while others send.
    receiver: tokio::sync::Mutex<MessageReceiver>,
}

impl OrderStream {
    fn new(node: NodeId, stream: Stream) -> OrderStream {
        OrderStream {
            node,
            sender: MessageSender::new(stream.sender),
            receiver: MessageReceiver::new(stream.receiver).into(),
        }
    }

    async fn send(&self, message: &impl Serialize) -> Result<()> {
        self.sender
            .send(message)
            .await
            .map_err(|error| lost(self.node, error))
    }

    async fn recv<T: DeserializeOwned>(&self) -> Result<T> {
        let message = self
            .receiver
            .lock()
            .await
            .next()
            .await
            .ok_or_else(|| lost(self.node, "closed"))?;
        message.map_err(|error| lost(self.node, error))
    }

    fn out_of_order(&self) -> InstanceError {
        link_error(self.node, "unexpected message")
    }
}

async fn open(
    context: &ReplicaContext,
    node: NodeId,
    kind: Kind,
    call: &impl Serialize,
) -> Result<Stream> {
    let message = Message::new(Lane::Exchange, kind, cluster::encode(call));
    context
        .transport
        .open(node, message, STEP_WITHIN)
        .await
        .map_err(|error| link_error(node, error))
}

/// A step of the start that waits for this node.
async fn in_time<T>(
    context: &ReplicaContext,
    node: NodeId,
    step: impl Future<Output = Result<T>>,
) -> Result<T> {
    tokio::select! {
        biased;
        result = step => result,
        () = context.host.clock.sleep(STEP_WITHIN) => Err(link_error(node, "timed out")),
    }
}

fn start_process(
    context: &ReplicaContext,
    checkpoints: (OpenCheckpoints, Option<CheckpointId>),
    forward: impl Fn(&ProcessOrder) + Send + Sync + 'static,
) -> Result<(ProcessGuard, Vec<Link>)> {
    let (node, topology) = (context.transport.node(), &context.topology);
    let config = ProcessConfig {
        index: context.index,
        processes: topology.nodes.len(),
        name: format!("node {}", node.0),
        advance_every: ADVANCE_EVERY_PER_PEER * (topology.nodes.len() as u32 - 1),
        forward: Box::new(forward),
    };
    let (process, links) = context
        .start_process(config, checkpoints)
        .map_err(|source| InstanceError::Start { node, source })?;
    tracing::info!(cluster = %topology.cluster, replica = %topology.replica, process = context.index, "a replica's process is connected");
    Ok((process, links))
}

/// Records why an instance has ended, and waits until its memory is free for the next one.
async fn clean_up(context: &ReplicaContext, error: &InstanceError) {
    let (cluster, replica) = (context.topology.cluster, context.topology.replica);
    let is_news = context.health.set_waiting(Some(error.to_string()));
    if let Some(process) = context.process.swap(None) {
        tracing::warn!(%cluster, %replica, %error, "a replica's process has halted");
        context.health.halted(process.handle.busy_ns());
        let join = Box::new(move || process.handle.shutdown());
        if let Err(error) = context
            .host
            .spawn
            .spawn_blocking("replica-end", join)
            .join()
            .await
        {
            tracing::error!(%cluster, %replica, %error, "stopping a process failed");
        }
    } else if is_news {
        tracing::info!(%cluster, %replica, %error, "a replica's process waits");
    }
}
