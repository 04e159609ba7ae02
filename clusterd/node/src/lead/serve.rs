//! Serves other nodes: reads and subscriptions as the leader of a CLUSTER, commands and reads as
//! the host of a replica.

use super::error::{LeaderError, LeaderResult, to_failure};
use super::leadership::Lead;
use super::local_cluster::LocalCluster;
use super::local_replica::{peek_for_replica, peek_replica_of, peek_without_hold};
use super::{Clusters, PeekRequest, Rows, TransientQuery};
use crate::replica::checkpoints::copy;
use crate::replica::connection::NotAttached;
use crate::replica::feed::{FEED_BYTES_MAX, Feed};
use crate::replica::instance;
use crate::wire::{MessageReceiver, MessageSender};
use bytes::Bytes;
use host::BoxFuture;
use mesh::{CallHandler, Caller, Refusal as Refused, Request, Stream, StreamHandler};
use plan::lir::ExportKind;
use protocol::checkpoints::CopyCall;
use protocol::cluster::{
    self, CALL_BYTES_MAX, ClusterInfoCall, ClustersLed, ComputeCall, FeedCall, PeekAnswer,
    PeekCall, ReplicaMessage, RowsCall, SubscribeCall, SubscribeMessage,
};
use protocol::instance::{ExchangeCall, Invitation};
use protocol::operators::{AnalyzeAnswer, AnalyzeCall, MeasureCall};
use protocol::{Command, Kind, Lane, Numbered, PeekResponse, PeekRows, Refusal, Response};
use raft::InUse;
use repr::GlobalId;
use repr::codec::CodecError;
use repr::{ClusterId, NodeId};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::mpsc;

/// Maximum size of a replica's responses queued for a slow leader; beyond it, the leader's session
/// ends.
const RESPONSES_BYTES_MAX: usize = 512 << 20;

/// Registers the handlers for requests of other nodes.
pub(super) fn serve(clusters: &Arc<Clusters>) {
    let transport = &clusters.shared.transport;
    transport.serve_calls(
        Lane::Peek,
        Kind::PEEK,
        call(clusters, Clusters::answer_read),
    );
    transport.serve_calls(
        Lane::Control,
        Kind::CLUSTER_INFO,
        call(clusters, Clusters::answer_info),
    );
    transport.serve_calls(
        Lane::Control,
        Kind::CLUSTERS_LED,
        call(clusters, Clusters::answer_clusters_led),
    );
    transport.serve_calls(
        Lane::Control,
        Kind::LED_CLUSTERS,
        call(clusters, Clusters::answer_led_clusters),
    );
    transport.serve_calls(
        Lane::Control,
        Kind::BUILDS,
        call(clusters, Clusters::answer_builds),
    );
    transport.serve_calls(
        Lane::Control,
        Kind::PROCESSES,
        call(clusters, Clusters::answer_processes),
    );
    transport.serve_calls(
        Lane::Control,
        Kind::SEES_ENV,
        call(clusters, Clusters::answer_env_contact),
    );
    transport.serve_calls(
        Lane::Control,
        Kind::ORDERS,
        call(clusters, Clusters::answer_orders),
    );
    transport.serve_calls(
        Lane::Peek,
        Kind::MEASURE,
        call(clusters, Clusters::answer_measure),
    );
    transport.serve_calls(
        Lane::Peek,
        Kind::ANALYZE,
        call(clusters, Clusters::answer_analyze),
    );
    transport.serve_streams(
        Lane::Bulk,
        Kind::PEEK,
        stream(clusters, Clusters::send_kept_rows),
    );
    transport.serve_streams(
        Lane::Bulk,
        Kind::SUBSCRIBE,
        stream(clusters, Clusters::serve_subscriber),
    );
    transport.serve_streams(
        Lane::Control,
        Kind::COMPUTE,
        stream(clusters, Clusters::serve_replica),
    );
    transport.serve_streams(
        Lane::Bulk,
        Kind::COMPUTE,
        stream(clusters, Clusters::send_subscriptions_to_leader),
    );
    transport.serve_streams(
        Lane::Exchange,
        Kind::INSTANCE,
        stream_from(clusters, serve_invitation),
    );
    transport.serve_streams(
        Lane::Exchange,
        Kind::EXCHANGE,
        stream_from(clusters, serve_exchange),
    );
    transport.serve_streams(
        Lane::Bulk,
        Kind::COPY_CHECKPOINT,
        stream(clusters, serve_checkpoint),
    );
}

async fn serve_checkpoint(clusters: Arc<Clusters>, call: CopyCall, stream: Stream) {
    if let Some(memory) = &clusters.shared.memory {
        copy::serve(&clusters.shared.env, memory.views().files(), call, stream).await;
    }
}

async fn serve_invitation(clusters: Arc<Clusters>, from: Caller, call: Invitation, stream: Stream) {
    let site = clusters.known_site(call.instance.cluster);
    let hosted = site.and_then(|site| site.hosted(call.instance.replica));
    match hosted
        .as_ref()
        .and_then(|hosted| hosted.supervisor.as_ref())
    {
        Some(supervisor) => supervisor.invited(from, call, stream).await,
        None => instance::decline(stream, "its copy of the log does not have the replica").await,
    }
}

async fn serve_exchange(clusters: Arc<Clusters>, from: Caller, call: ExchangeCall, stream: Stream) {
    if let Some(site) = clusters.known_site(call.instance.cluster)
        && let Some(hosted) = site.hosted(call.instance.replica)
        && let Some(supervisor) = &hosted.supervisor
    {
        supervisor.connected(from, call, stream);
    }
}

fn call<F>(
    clusters: &Arc<Clusters>,
    answer: impl Fn(Arc<Clusters>, Bytes) -> F + Send + Sync + 'static,
) -> Arc<dyn CallHandler>
where
    F: Future<Output = Result<Bytes, Refused>> + Send + 'static,
{
    let clusters = Arc::downgrade(clusters);
    let handler = move |request: Request| -> BoxFuture<'static, Result<Bytes, Refused>> {
        match clusters.upgrade() {
            Some(clusters) if !clusters.shared.is_stopping() => {
                Box::pin(answer(clusters, request.body))
            }
            Some(_) | None => Box::pin(std::future::ready(Err(Refused::Stopping))),
        }
    };
    Arc::new(handler)
}

/// Decodes the request of a stream. Malformed requests are refused.
fn stream<C, F>(
    clusters: &Arc<Clusters>,
    serve: impl Fn(Arc<Clusters>, C, Stream) -> F + Send + Sync + 'static,
) -> Arc<dyn StreamHandler>
where
    C: DeserializeOwned,
    F: Future<Output = ()> + Send + 'static,
{
    stream_from(clusters, move |clusters, _, call, stream| {
        serve(clusters, call, stream)
    })
}

/// The same, for a handler that needs the caller.
fn stream_from<C, F>(
    clusters: &Arc<Clusters>,
    serve: impl Fn(Arc<Clusters>, Caller, C, Stream) -> F + Send + Sync + 'static,
) -> Arc<dyn StreamHandler>
where
    C: DeserializeOwned,
    F: Future<Output = ()> + Send + 'static,
{
    let clusters = Arc::downgrade(clusters);
    let handler = move |request: Request, stream: Stream| -> BoxFuture<'static, ()> {
        let clusters = clusters.upgrade();
        let refusal = match clusters.filter(|clusters| !clusters.shared.is_stopping()) {
            None => Refused::Stopping,
            Some(clusters) => match cluster::decode(CALL_BYTES_MAX, &request.body) {
                Ok(call) => return Box::pin(serve(clusters, request.from, call, stream)),
                Err(error) => malformed(error),
            },
        };
        stream.refuse(refusal);
        Box::pin(std::future::ready(()))
    };
    Arc::new(handler)
}

/// The query that another node has sent.
fn transient_query(
    dataflow: Arc<plan::Dataflow>,
    ts: repr::Timestamp,
    arity: u64,
    bytes_max: u64,
    catalog_version: u64,
) -> TransientQuery {
    TransientQuery {
        dataflow,
        ts,
        arity: usize::try_from(arity).unwrap_or(usize::MAX),
        bytes_max,
        catalog_version,
        relaxed: false,
    }
}

fn malformed(error: CodecError) -> Refused {
    Refused::Malformed(error.to_string())
}

impl Clusters {
    /// Answers a read as the leader, or as the host of a replica.
    async fn answer_read(self: Arc<Self>, body: Bytes) -> Result<Bytes, Refused> {
        self.shared.env.group().note_use();
        let call = cluster::decode(CALL_BYTES_MAX, &body).map_err(malformed)?;
        let (call, query) = match call {
            PeekCall::WithQuery { call, query } => (*call, Some(query)),
            call @ (PeekCall::Export { .. }
            | PeekCall::Query { .. }
            | PeekCall::Replica { .. }
            | PeekCall::Direct { .. }
            | PeekCall::Share { .. }) => (call, None),
        };
        let without_read = || Refused::Malformed("a query needs a read of an export".into());
        let is_share = matches!(call, PeekCall::Share { .. });
        let answer = match call {
            PeekCall::Export {
                cluster,
                read,
                catalog_version,
            } => {
                let rows = match self.lead_of(cluster).await {
                    Err(error) => Err(error),
                    Ok((site, lead)) => {
                        let request = PeekRequest {
                            catalog_version,
                            ..site.mfps.request(read, query).map_err(malformed)?
                        };
                        lead.peek(&request).await
                    }
                };
                self.answer_of_leader(cluster, rows)
            }
            PeekCall::WithQuery { .. } => return Err(without_read()),
            PeekCall::Query { .. } if query.is_some() => return Err(without_read()),
            PeekCall::Query {
                cluster,
                dataflow,
                ts,
                arity,
                bytes_max,
                catalog_version,
            } => {
                let query = transient_query(dataflow, ts, arity, bytes_max, catalog_version);
                let rows = match self.lead_of(cluster).await {
                    Err(error) => Err(error),
                    Ok((_, lead)) => lead.query(&query).await,
                };
                self.answer_of_leader(cluster, rows)
            }
            PeekCall::Replica {
                cluster,
                replica,
                id,
                epoch,
                after,
                read,
            }
            | PeekCall::Share {
                cluster,
                replica,
                id,
                epoch,
                after,
                read,
            } => {
                let site = self.known_site(cluster);
                match site.and_then(|site| Some((site.process(replica)?, site))) {
                    None => PeekAnswer::Refused(Refusal::Stopping),
                    Some((process, site)) => {
                        let request = site.mfps.request(read, query).map_err(malformed)?;
                        let peek = peek_for_replica(id, epoch, after, &request);
                        let response = if is_share {
                            peek_without_hold(&self.shared, &process.handle, peek, &request).await
                        } else {
                            peek_replica_of(&self.shared, &process, peek, &request).await
                        };
                        self.answer_of_replica(cluster, response)
                    }
                }
            }
            PeekCall::Direct {
                cluster,
                plan_hash,
                read,
            } => match self.known_site(cluster) {
                None => PeekAnswer::Refused(Refusal::UnknownId),
                Some(site) => {
                    let request = PeekRequest {
                        plan_hash,
                        ..site.mfps.request(read, query).map_err(malformed)?
                    };
                    match site.peek_local_replica(&request).await {
                        Some(Ok(rows)) => self.answer_rows(cluster, rows),
                        Some(Err(error)) => PeekAnswer::Failed(to_failure(error)),
                        None => PeekAnswer::Refused(Refusal::UnknownId),
                    }
                }
            },
        };
        Ok(cluster::encode(&answer).into())
    }

    /// Answers with the figures of a replica on this node.
    async fn answer_measure(self: Arc<Self>, body: Bytes) -> Result<Bytes, Refused> {
        let MeasureCall {
            cluster,
            replica,
            dataflows,
        } = cluster::decode(CALL_BYTES_MAX, &body).map_err(malformed)?;
        let reports = match self.known_site(cluster) {
            Some(site) => site.measure_here(replica, &dataflows).await,
            None => None,
        };
        Ok(cluster::encode(&reports.unwrap_or_default()).into())
    }

    /// Runs and measures a query as the leader.
    async fn answer_analyze(self: Arc<Self>, body: Bytes) -> Result<Bytes, Refused> {
        let AnalyzeCall {
            cluster,
            dataflow,
            ts,
            arity,
            bytes_max,
            catalog_version,
        } = cluster::decode(CALL_BYTES_MAX, &body).map_err(malformed)?;
        let query = transient_query(dataflow, ts, arity, bytes_max, catalog_version);
        let analyzed = match self.lead_of(cluster).await {
            Err(error) => Err(error),
            Ok((site, lead)) => site.analyze_here(&lead, &query).await,
        };
        let (rows, report) = match analyzed {
            Ok((rows, report)) => (Ok(rows), report),
            Err(error) => (Err(error), None),
        };
        let answer = self.answer_of_leader(cluster, rows);
        Ok(cluster::encode(&AnalyzeAnswer { answer, report }).into())
    }

    /// The leadership of a CLUSTER, if this node has it. Waits if this node does not know the
    /// CLUSTER yet.
    async fn lead_of(&self, cluster: ClusterId) -> LeaderResult<(Arc<LocalCluster>, Arc<Lead>)> {
        let site = self
            .site(cluster)
            .await
            .map_err(|_| LeaderError::NotLeader(None))?;
        match site.leading() {
            Some(lead) => Ok((site, lead)),
            None => Err(LeaderError::NotLeader(self.leader_elsewhere(&site))),
        }
    }

    fn leader_elsewhere(&self, site: &LocalCluster) -> Option<NodeId> {
        let leader = site.group()?.leader();
        leader.filter(|node| *node != self.shared.node)
    }

    fn answer_rows(&self, cluster: ClusterId, rows: Rows) -> PeekAnswer {
        let now = self.shared.host.clock.now();
        self.shared.kept.answer(cluster, rows, now)
    }

    fn answer_of_leader(&self, cluster: ClusterId, rows: LeaderResult<Rows>) -> PeekAnswer {
        match rows {
            Ok(rows) => self.answer_rows(cluster, rows),
            Err(LeaderError::NotLeader(leader)) => PeekAnswer::NotLeader { leader },
            Err(LeaderError::NoAnswer) => PeekAnswer::NotLeader { leader: None },
            Err(LeaderError::Sql(error)) => PeekAnswer::Failed(to_failure(error)),
        }
    }

    fn answer_of_replica(&self, cluster: ClusterId, response: PeekResponse) -> PeekAnswer {
        match response {
            PeekResponse::Rows(rows) => self.answer_rows(cluster, rows.rows),
            PeekResponse::Error(error) => PeekAnswer::Failed(to_failure(error)),
            PeekResponse::Refused(refusal) => PeekAnswer::Refused(refusal),
        }
    }

    /// Answers with this node's state as the CLUSTER's leader.
    async fn answer_info(self: Arc<Self>, body: Bytes) -> Result<Bytes, Refused> {
        let ClusterInfoCall { cluster } =
            cluster::decode(CALL_BYTES_MAX, &body).map_err(malformed)?;
        let site = self.known_site(cluster);
        let lead = site.and_then(|site| site.leading());
        Ok(cluster::encode(&lead.map(|lead| lead.info())).into())
    }

    async fn answer_clusters_led(self: Arc<Self>, _: Bytes) -> Result<Bytes, Refused> {
        let led = self.led().into_iter().collect();
        Ok(cluster::encode(&ClustersLed { led }).into())
    }

    async fn answer_builds(self: Arc<Self>, _: Bytes) -> Result<Bytes, Refused> {
        Ok(cluster::encode(&self.builds_here()).into())
    }

    async fn answer_processes(self: Arc<Self>, _: Bytes) -> Result<Bytes, Refused> {
        Ok(cluster::encode(&self.processes_here()).into())
    }

    async fn answer_led_clusters(self: Arc<Self>, _: Bytes) -> Result<Bytes, Refused> {
        Ok(cluster::encode(&self.led_here()).into())
    }

    /// Sends the rows of an answer that was too large for one message.
    async fn send_kept_rows(self: Arc<Self>, call: RowsCall, stream: Stream) {
        // The other side sends nothing.
        let Stream { sender, receiver } = stream;
        drop(receiver);
        let sender = MessageSender::new(sender);
        if let Some(rows) = self.shared.kept.take(call.ticket)
            && let Err(error) = sender.send(&PeekRows { rows }).await
        {
            tracing::debug!(%error, "sending the rows of a large answer failed");
        }
        sender.finish();
    }

    async fn serve_subscriber(self: Arc<Self>, call: SubscribeCall, stream: Stream) {
        let Stream {
            sender,
            mut receiver,
        } = stream;
        let sender = MessageSender::new(sender);
        let feed = self.feed(call, &sender);
        // The gateway sends nothing; reading only detects that it has disconnected.
        tokio::select! {
            biased;
            _ = receiver.next() => return,
            end = feed => match end {
                Ok(()) => {}
                Err(error) => {
                    let last = match error {
                        LeaderError::Sql(error) => SubscribeMessage::Failed(to_failure(error)),
                        LeaderError::NotLeader(leader) => SubscribeMessage::NotLeader { leader },
                        LeaderError::NoAnswer => SubscribeMessage::NotLeader { leader: None },
                    };
                    // The gateway may have disconnected, so the result is ignored.
                    let _ = sender.send(&last).await;
                }
            },
        }
        sender.finish();
    }

    /// Sends batches until the gateway disconnects (`Ok`) or the subscription ends on this node.
    async fn feed(&self, call: SubscribeCall, sender: &MessageSender) -> LeaderResult<()> {
        let SubscribeCall {
            cluster,
            dataflow,
            catalog_version,
        } = call;
        let (_, lead) = self.lead_of(cluster).await?;
        let _in_use = self.shared.env.group().keep_in_use();
        let (mut batches, _until_done) = lead.subscribe(&dataflow, catalog_version).await?;
        drop(lead);
        if sender.send(&SubscribeMessage::Begun).await.is_err() {
            return Ok(());
        }
        while let Some(batch) = batches.next().await {
            if sender.send(&SubscribeMessage::Batch(batch?)).await.is_err() {
                return Ok(());
            }
        }
        Err(LeaderError::NotLeader(None))
    }

    /// Waits until this node has applied the `as_of` of a new dataflow: the leader may be ahead of
    /// this node.
    async fn catch_up(&self, command: &Command) {
        if let Command::CreateDataflow { dataflow, .. } = command
            && let Some(as_of) = dataflow.as_of
            && let Err(error) = self.shared.env.wait_for_time(as_of).await
        {
            tracing::debug!(%error, "the tables have not reached the as_of of a dataflow");
        }
    }

    /// Keeps this node in use while its replica feeds a subscriber.
    fn follow_subscriptions(&self, command: &Command, running: &mut BTreeMap<GlobalId, InUse>) {
        if let Command::CreateDataflow { id, dataflow, .. } = command
            && (dataflow.exports.iter())
                .any(|export| matches!(export.kind, ExportKind::Subscribe { .. }))
        {
            running.insert(*id, self.shared.env.group().keep_in_use());
        } else if let Command::AllowCompaction { id, frontier: None } = command {
            running.remove(id);
        }
    }

    /// Serves a leader that has connected to a replica on this node.
    async fn serve_replica(self: Arc<Self>, call: ComputeCall, stream: Stream) {
        let ComputeCall {
            cluster,
            replica,
            epoch,
        } = call;
        let Stream { sender, receiver } = stream;
        let sender = MessageSender::new(sender);
        let site = self.known_site(cluster);
        let Some(process) = site.and_then(|site| site.process(replica)) else {
            let _ = sender.send(&ReplicaMessage::Unknown).await;
            return sender.finish();
        };
        let (responses, waiting) = mpsc::unbounded_channel();
        let backlog = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&backlog);
        let respond = move |response: Response| {
            let bytes = response_bytes(&response);
            // Beyond the limit, responses are dropped, and then the session ends: the writer checks
            // the count.
            if counted.fetch_add(bytes, Ordering::Relaxed) <= RESPONSES_BYTES_MAX {
                let _ = responses.send((bytes, response));
            }
        };
        let (feed, batches) = Feed::new(FEED_BYTES_MAX);
        let respond = move |response: Response| match response {
            Response::Subscribe { epoch, id, batch } => {
                if let Some(failed) = feed.push(epoch, id, batch) {
                    respond(failed);
                }
            }
            Response::Inventory { .. }
            | Response::Frontiers { .. }
            | Response::CommonFrontiers { .. }
            | Response::Checkpoints { .. }
            | Response::DataflowFailed { .. } => respond(response),
        };
        let (session, replaced) = match process.attach(epoch, Arc::new(respond)) {
            Ok(attached) => attached,
            Err(NotAttached::Stale(epoch)) => {
                let _ = sender.send(&ReplicaMessage::Stale { epoch }).await;
                return sender.finish();
            }
            Err(NotAttached::Ended) => {
                let _ = sender.send(&ReplicaMessage::Unknown).await;
                return sender.finish();
            }
        };
        let number = session.number();
        let _kept = process.keep_feed(number, batches);
        let mut orders = MessageReceiver::new(receiver);
        let read = async {
            let mut subscriptions = BTreeMap::new();
            while let Some(Ok(numbered)) = orders.next::<Numbered>().await {
                self.follow_subscriptions(&numbered.command, &mut subscriptions);
                self.catch_up(&numbered.command).await;
                if !session.send(numbered) {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            _ = replaced => {}
            () = read => {}
            () = write(&sender, number, waiting, &backlog) => {}
        }
    }

    /// Sends the changes of subscriptions to a leader, as long as its session lasts.
    async fn send_subscriptions_to_leader(self: Arc<Self>, call: FeedCall, stream: Stream) {
        let Stream {
            sender,
            mut receiver,
        } = stream;
        let sender = MessageSender::new(sender);
        let site = self.known_site(call.cluster);
        let process = site.and_then(|site| site.process(call.replica));
        let feed = async {
            let mut batches = process?.take_feed(call.session)?;
            while let Some(batch) = batches.next().await {
                sender.send(&ReplicaMessage::Response(batch)).await.ok()?;
            }
            Some(())
        };
        // The leader sends nothing; reading only detects that it has disconnected.
        tokio::select! {
            biased;
            _ = receiver.next() => {}
            _ = feed => {}
        }
        sender.finish();
    }
}

/// The size counted for a queued response.
fn response_bytes(response: &Response) -> usize {
    match response {
        Response::Subscribe { batch, .. } => batch.byte_len(),
        Response::Frontiers { frontiers, .. } => 64 + 24 * frontiers.len(),
        Response::CommonFrontiers { frontiers, .. } => 64 + 32 * frontiers.len(),
        Response::Inventory { dataflows, .. } => 64 + 40 * dataflows.len(),
        Response::DataflowFailed { .. } => 256,
        Response::Checkpoints { times, .. } => 64 + 16 * times.len(),
    }
}

/// Sends responses until the leader disconnects or is too slow.
async fn write(
    sender: &MessageSender,
    session: u64,
    mut waiting: mpsc::UnboundedReceiver<(usize, Response)>,
    backlog: &AtomicUsize,
) {
    let attached = ReplicaMessage::AttachedAs { session };
    if sender.send(&attached).await.is_err() {
        return;
    }
    while let Some((bytes, response)) = waiting.recv().await {
        let message = ReplicaMessage::Response(response);
        if sender.send(&message).await.is_err() {
            return;
        }
        if backlog.fetch_sub(bytes, Ordering::Relaxed) > RESPONSES_BYTES_MAX {
            tracing::warn!(
                "ending the session of a leader that reads a replica's responses too slowly"
            );
            return;
        }
    }
}
