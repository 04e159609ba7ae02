//! A subscription on its gateway: it receives contiguous batches, even if the leader changes.

use super::PLACED_WITHIN;
use super::error::{LeaderError, LeaderResult, from_failure};
use super::leader_search::{Leader, LeaderSearch};
use super::leadership::Transient;
use super::local_cluster::LocalCluster;
use super::queue::Receiver;
use crate::wire::MessageReceiver;
use controller::Resume;
use host::BoxFuture;
use host::TaskHandle;
use mesh::Message;
use plan::Dataflow;
use plan::lir::ExportKind;
use protocol::cluster::{self, SubscribeCall, SubscribeMessage};
use protocol::{Kind, Lane, SubscribeBatch};
use repr::error::Result;
use repr::{NodeId, SqlError, SqlState};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Maximum number of batches from another node that wait for the client; beyond it, the stream is
/// paused.
const WAITING_MAX: usize = 16;
const OPEN_WITHIN: Duration = Duration::from_secs(2);

/// A running subscription. Dropping it ends its dataflow.
pub struct SubscribeHandle {
    site: Arc<LocalCluster>,
    dataflow: Dataflow,
    catalog_version: u64,
    seen: Resume,
    source: Option<Source>,
    _in_use: raft::InUse,
}

/// The current source of batches.
enum Source {
    Here {
        batches: Receiver,
        _transient: Transient,
    },
    Elsewhere {
        batches: mpsc::Receiver<LeaderResult<SubscribeBatch>>,
        _pump: Pump,
    },
}

/// The task that reads batches from a stream.
struct Pump(TaskHandle);

impl Drop for Pump {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl SubscribeHandle {
    pub(super) async fn begin(
        site: Arc<LocalCluster>,
        dataflow: Dataflow,
        catalog_version: u64,
    ) -> Result<SubscribeHandle> {
        let mut handle = SubscribeHandle {
            seen: Resume::new(dataflow.as_of.unwrap_or(0)),
            _in_use: site.shared.env.group().keep_in_use(),
            site,
            dataflow,
            catalog_version,
            source: None,
        };
        let source = handle.site.unless_cut_off(handle.attach()).await?;
        handle.source = Some(source);
        Ok(handle)
    }

    /// The next batch; `None` when the node stops. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<SubscribeBatch>> {
        loop {
            if self.source.is_none() {
                match self.attach().await {
                    Ok(source) => self.source = Some(source),
                    Err(_) if self.site.shared.is_stopping() => return None,
                    Err(error) => return Some(Err(error)),
                }
            }
            let next = match &mut self.source {
                Some(source) => source.next().await,
                None => None,
            };
            match next {
                Some(Ok(batch)) => {
                    if let Some(batch) = self.seen.accept(batch) {
                        return Some(Ok(batch));
                    }
                }
                Some(Err(LeaderError::Sql(error))) => return Some(Err(error)),
                // The next leader continues after the delivered batches.
                Some(Err(LeaderError::NotLeader(_) | LeaderError::NoAnswer)) | None => {
                    self.source = None
                }
            }
        }
    }

    /// The dataflow for the changes that have not been delivered.
    fn rest(&self) -> Dataflow {
        let mut dataflow = self.dataflow.clone();
        dataflow.as_of = Some(self.seen.needed_from());
        for export in &mut dataflow.exports {
            if let ExportKind::Subscribe { with_snapshot, .. } = &mut export.kind {
                *with_snapshot &= self.seen.wants_snapshot();
            }
        }
        dataflow
    }

    /// Has the leader create the dataflow.
    fn attach(&self) -> BoxFuture<'_, Result<Source>> {
        Box::pin(async move {
            let rest = &self.rest();
            let begin = |leader| async move {
                match leader {
                    Leader::Here(lead) => {
                        let begun = lead.subscribe(rest, self.catalog_version).await;
                        begun.map(|(batches, _transient)| Source::Here {
                            batches,
                            _transient,
                        })
                    }
                    Leader::At(node) => self.open(node, rest).await,
                }
            };
            LeaderSearch::new(&self.site, PLACED_WITHIN)
                .send(begin)
                .await
        })
    }

    /// Opens a stream to a node that should be the leader. Its first message confirms that.
    async fn open(&self, node: NodeId, rest: &Dataflow) -> LeaderResult<Source> {
        let call = SubscribeCall {
            cluster: self.site.cluster,
            dataflow: Arc::new(rest.clone()),
            catalog_version: self.catalog_version,
        };
        let message = Message::new(Lane::Bulk, Kind::SUBSCRIBE, cluster::encode(&call));
        let shared = &self.site.shared;
        let stream = shared.transport.open(node, message, OPEN_WITHIN).await;
        let stream = stream.map_err(|error| match error {
            mesh::CallError::TooLong { .. } => LeaderError::Sql(SqlError::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                error.to_string(),
            )),
            _ => LeaderError::NoAnswer,
        })?;
        let mut messages = MessageReceiver::new(stream.receiver);
        if read(&mut messages).await?.is_some() {
            tracing::warn!(%node, "protocol error: a subscription's changes arrived before its start");
            return Err(LeaderError::NoAnswer);
        }
        let (sender, batches) = mpsc::channel(WAITING_MAX);
        // The remote side ends the stream when this sender is dropped.
        let hold = stream.sender;
        let pump = async move {
            let _hold = hold;
            loop {
                let batch = match read(&mut messages).await {
                    Ok(None) => continue,
                    Ok(Some(batch)) => Ok(batch),
                    Err(error) => Err(error),
                };
                let is_end = batch.is_err();
                if sender.send(batch).await.is_err() || is_end {
                    return;
                }
            }
        };
        let pump = shared.host.spawn.spawn("subscribe-pump", Box::pin(pump));
        Ok(Source::Elsewhere {
            batches,
            _pump: Pump(pump),
        })
    }
}

/// The next message of the leader; `None`: the subscription has started.
async fn read(messages: &mut MessageReceiver) -> LeaderResult<Option<SubscribeBatch>> {
    match messages.next().await {
        Some(Ok(SubscribeMessage::Begun)) => Ok(None),
        Some(Ok(SubscribeMessage::Batch(batch))) => Ok(Some(batch)),
        Some(Ok(SubscribeMessage::Failed(failure))) => Err(LeaderError::Sql(from_failure(failure))),
        Some(Ok(SubscribeMessage::NotLeader { leader })) => Err(LeaderError::NotLeader(leader)),
        Some(Err(error)) => {
            tracing::debug!(%error, "lost the stream of a subscription");
            Err(LeaderError::NoAnswer)
        }
        None => Err(LeaderError::NoAnswer),
    }
}

impl Source {
    async fn next(&mut self) -> Option<LeaderResult<SubscribeBatch>> {
        match self {
            Source::Here { batches, .. } => batches.next().await,
            Source::Elsewhere { batches, .. } => batches.recv().await,
        }
    }
}
