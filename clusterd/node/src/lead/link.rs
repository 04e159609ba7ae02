//! The connection from a leader to one replica, on this node or another: it carries commands and
//! responses, and reconnects when it is lost.

use super::Shared;
use super::driver::{LeadEvent, LeadEvents};
use super::local_cluster::LocalCluster;
use crate::replica::Topology;
use crate::replica::connection::{NotAttached, Session};
use crate::replica::process::Process;
use crate::wire::{MessageReceiver, MessageSender};
use compute::ReplicaHandle;
use host::TaskHandle;
use mesh::{Message, Stream};
use protocol::cluster::{self, ComputeCall, FeedCall, ReplicaMessage};
use protocol::{Epoch, Kind, Lane, Numbered};
use repr::{NodeId, ReplicaId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Shortest and longest pause before reconnecting.
const BACKOFF_MIN: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// Time-out for opening a stream.
const OPEN_WITHIN: Duration = Duration::from_secs(2);

/// Keeps the connection open until it is dropped.
pub(super) struct Link {
    pub node: NodeId,
    task: TaskHandle,
}

/// Sends commands to a replica, in order. Commands in transit are lost with the connection.
pub enum Commands {
    Local(Session),
    Remote(mpsc::UnboundedSender<Numbered>),
}

/// Where reads of a replica are sent.
#[derive(Clone)]
pub enum Target {
    Local(ReplicaHandle),
    Remote(NodeId),
    /// Several processes, with the one on this node, if any.
    Processes(Arc<Topology>, Option<ReplicaHandle>),
}

impl Commands {
    pub fn send(&self, numbered: Numbered) {
        match self {
            // If the session has been replaced, its link reports that.
            Commands::Local(session) => drop(session.send(numbered)),
            Commands::Remote(orders) => drop(orders.send(numbered)),
        }
    }
}

impl Target {
    pub fn node(&self, shared: &Shared) -> NodeId {
        match self {
            Target::Local(_) => shared.node,
            Target::Remote(node) => *node,
            Target::Processes(topology, _) => topology.nodes[0],
        }
    }
}

/// The result of an attempt to connect.
enum End {
    /// The connection was established and then lost.
    Lost,
    /// The connection was not established.
    Refused,
    /// The replica follows a later leader.
    Superseded(Epoch),
}

/// The state of one link's task.
struct LinkTask {
    site: Arc<LocalCluster>,
    replica: ReplicaId,
    node: NodeId,
    epoch: Epoch,
    events: LeadEvents,
}

impl Link {
    pub fn open(
        site: &Arc<LocalCluster>,
        replica: ReplicaId,
        node: NodeId,
        epoch: Epoch,
        events: &LeadEvents,
    ) -> Link {
        let way = LinkTask {
            site: Arc::clone(site),
            replica,
            node,
            epoch,
            events: events.clone(),
        };
        let spawn = &site.shared.host.spawn;
        let task = spawn.spawn("replica-link", Box::pin(way.keep()));
        Link { node, task }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl LinkTask {
    async fn keep(self) {
        let clock = Arc::clone(&self.site.shared.host.clock);
        let mut pause = BACKOFF_MIN;
        for connection in 1.. {
            let end = if self.node == self.site.shared.node {
                self.here(connection).await
            } else {
                self.elsewhere(connection).await
            };
            match end {
                End::Superseded(by) => {
                    self.events.send(LeadEvent::Superseded { by });
                    return;
                }
                End::Lost => {
                    let replica = self.replica;
                    let lost = LeadEvent::Disconnected {
                        replica,
                        connection,
                    };
                    if !self.events.send(lost) {
                        return;
                    }
                    pause = BACKOFF_MIN;
                }
                End::Refused => pause = (pause * 2).min(BACKOFF_MAX),
            }
            clock.sleep(pause).await;
        }
    }

    fn report_connected(&self, connection: u64, orders: Commands, target: Target) {
        self.events.send(LeadEvent::Connected {
            replica: self.replica,
            connection,
            orders,
            target,
        });
    }

    /// Connects to a local replica. Its workers pass responses directly to the driver.
    async fn here(&self, connection: u64) -> End {
        let Some(process) = self.site.process(self.replica) else {
            return End::Refused;
        };
        let (events, replica) = (self.events.clone(), self.replica);
        let respond = move |response| {
            events.send(LeadEvent::Response {
                replica,
                connection,
                response,
            });
        };
        match process.attach(self.epoch, Arc::new(respond)) {
            Err(NotAttached::Stale(later)) => End::Superseded(later),
            Err(NotAttached::Ended) => End::Refused,
            Ok((session, replaced)) => {
                let target = self.target(Arc::clone(&process.topology), Some(&process));
                self.report_connected(connection, Commands::Local(session), target);
                // Resolves when the replica drops the session.
                let _ = replaced.await;
                End::Lost
            }
        }
    }

    /// A local process lasts as long as the session with process 0: both end with their instance.
    fn target(&self, topology: Arc<Topology>, local: Option<&Process>) -> Target {
        match (
            topology.nodes.len(),
            local.map(|process| process.handle.clone()),
        ) {
            (1, Some(handle)) if self.node == self.site.shared.node => Target::Local(handle),
            (1, _) => Target::Remote(self.node),
            (_, local) => Target::Processes(topology, local),
        }
    }

    /// Opens the stream that carries the changes of subscriptions.
    async fn open_feed(&self, session: u64) -> Option<Stream> {
        let call = FeedCall {
            cluster: self.site.cluster,
            replica: self.replica,
            session,
        };
        let message = Message::new(Lane::Bulk, Kind::COMPUTE, cluster::encode(&call));
        let transport = &self.site.shared.transport;
        match transport.open(self.node, message, OPEN_WITHIN).await {
            Ok(stream) => Some(stream),
            Err(error) => {
                tracing::debug!(replica = %self.replica, node = %self.node, %error, "cannot open the subscription stream of a replica");
                None
            }
        }
    }

    async fn elsewhere(&self, connection: u64) -> End {
        let call = ComputeCall {
            cluster: self.site.cluster,
            replica: self.replica,
            epoch: self.epoch,
        };
        let message = Message::new(Lane::Control, Kind::COMPUTE, cluster::encode(&call));
        let transport = &self.site.shared.transport;
        let stream = match transport.open(self.node, message, OPEN_WITHIN).await {
            Ok(stream) => stream,
            Err(error) => {
                tracing::debug!(replica = %self.replica, node = %self.node, %error, "cannot connect to a replica");
                return End::Refused;
            }
        };
        let sender = MessageSender::new(stream.sender);
        let mut receiver = MessageReceiver::new(stream.receiver);
        let session = match receiver.next().await {
            Some(Ok(ReplicaMessage::AttachedAs { session })) => session,
            Some(Ok(ReplicaMessage::Stale { epoch })) => return End::Superseded(epoch),
            Some(
                Ok(
                    ReplicaMessage::Attached
                    | ReplicaMessage::Unknown
                    | ReplicaMessage::Response(_),
                )
                | Err(_),
            )
            | None => return End::Refused,
        };
        let Some(feed) = self.open_feed(session).await else {
            return End::Refused;
        };
        // The remote side ends the stream when this sender is dropped.
        let _hold = feed.sender;
        let mut batches = MessageReceiver::new(feed.receiver);
        let (orders, mut waiting) = mpsc::unbounded_channel();
        let Some(topology) = self.site.topology(self.replica) else {
            return End::Refused;
        };
        let target = self.target(
            Arc::new(topology),
            self.site.process(self.replica).as_deref(),
        );
        self.report_connected(connection, Commands::Remote(orders), target);
        loop {
            tokio::select! {
                order = waiting.recv() => {
                    let Some(order) = order else { return End::Lost };
                    if sender.send(&order).await.is_err() {
                        return End::Lost;
                    }
                }
                message = receiver.next() => match message {
                    Some(Ok(ReplicaMessage::Response(response))) => {
                        let replica = self.replica;
                        self.events.send(LeadEvent::Response { replica, connection, response });
                    }
                    Some(Ok(ReplicaMessage::Stale { epoch })) => return End::Superseded(epoch),
                    Some(
                        Ok(
                            ReplicaMessage::Attached
                            | ReplicaMessage::AttachedAs { .. }
                            | ReplicaMessage::Unknown,
                        )
                        | Err(_),
                    )
                    | None => return End::Lost,
                },
                // Without this stream a subscription would wait for ever, so the whole connection
                // is restarted.
                message = batches.next() => {
                    let Some(Ok(ReplicaMessage::Response(response))) = message else {
                        return End::Lost;
                    };
                    let replica = self.replica;
                    self.events.send(LeadEvent::Response { replica, connection, response });
                }
            }
        }
    }
}
