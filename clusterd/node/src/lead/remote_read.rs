//! Reads on other nodes: sends a read to a leader or a replica there, and decodes the answer.
//! `serve` is the other side.

use super::error::{LeaderError, LeaderResult, from_failure};
use super::{PeekRequest, Rows, Shared, TransientQuery};
use crate::wire::MessageReceiver;
use host::BoxFuture;
use mesh::{CallError, Message, Refusal as Refused};
use parking_lot::Mutex;
use plan::{Mfp, Mir};
use protocol::cluster::{self, CALL_BYTES_MAX, PeekAnswer, PeekCall, Read, RowsCall};
use protocol::{Kind, Lane, PeekResponse, PeekRows, Refusal};
use repr::codec::CodecError;
use repr::{ClusterId, NodeId, SqlError, SqlState};
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// A read may take long, because a view may have to be built or a query computed first. It is ended
/// by the statement's own time-out, or when the node stops answering pings.
const CALL_WITHIN: Duration = Duration::from_secs(24 * 3600);
/// Interval and time-out of pings to a node that has not answered yet.
const PROBE_EVERY: Duration = Duration::from_secs(1);
/// Time-out for opening the stream of a large answer.
const FETCH_WITHIN: Duration = Duration::from_secs(5);
/// Maximum number of cached MFPs. Prepared statements send the same one repeatedly.
const CACHED_MFPS_MAX: usize = 1024;

pub(crate) fn read_of(request: &PeekRequest) -> Read {
    Read {
        keys: request.keys.clone(),
        ..scan_of(request)
    }
}

/// The same without the request's keys.
pub(super) fn scan_of(request: &PeekRequest) -> Read {
    Read {
        export: request.export,
        keys: None,
        ts: request.ts,
        mfp: cluster::encode(&*request.mfp),
        limit: request.limit,
        bytes_max: request.bytes_max,
    }
}

/// The call for the request's read, with its query if it has one.
pub(super) fn with_query(call: PeekCall, request: &PeekRequest) -> PeekCall {
    match &request.query {
        None => call,
        Some(query) => PeekCall::WithQuery {
            call: Box::new(call),
            query: Arc::clone(query),
        },
    }
}

pub(super) fn query_call(cluster: ClusterId, query: &TransientQuery) -> PeekCall {
    PeekCall::Query {
        cluster,
        dataflow: Arc::clone(&query.dataflow),
        ts: query.ts,
        arity: query.arity as u64,
        bytes_max: query.bytes_max,
        catalog_version: query.catalog_version,
    }
}

/// MFPs received from other nodes, by their bytes. A prepared statement's is decoded only once.
#[derive(Default)]
pub struct MfpCache {
    known: Mutex<HashMap<Vec<u8>, Arc<Mfp>>>,
}

impl MfpCache {
    fn get(&self, bytes: Vec<u8>) -> Result<Arc<Mfp>, CodecError> {
        let mut known = self.known.lock();
        if let Some(mfp) = known.get(&bytes) {
            return Ok(Arc::clone(mfp));
        }
        let mfp: Arc<Mfp> = Arc::new(cluster::decode(CALL_BYTES_MAX, &bytes)?);
        if known.len() >= CACHED_MFPS_MAX {
            known.clear();
        }
        known.insert(bytes, Arc::clone(&mfp));
        Ok(mfp)
    }

    /// Converts a received read to a request. The fields that only the gateway needs are left
    /// empty.
    pub fn request(&self, read: Read, query: Option<Arc<Mir>>) -> Result<PeekRequest, CodecError> {
        let Read {
            export,
            keys,
            ts,
            mfp,
            limit,
            bytes_max,
        } = read;
        Ok(PeekRequest {
            export,
            plan_hash: 0,
            keys,
            ts,
            mfp: self.get(mfp)?,
            limit,
            query,
            bytes_max,
            catalog_version: 0,
            relaxed: false,
        })
    }
}

/// The answer of another node.
pub(crate) enum RemoteAnswer {
    Rows(Rows),
    Failed(SqlError),
    Refused(Refusal),
    NotLeader(Option<NodeId>),
    /// The node cannot be reached, or its answer cannot be decoded.
    NoAnswer,
}

/// Sends a read to another node and waits for the answer.
pub(crate) fn send_read<'a>(
    shared: &'a Shared,
    node: NodeId,
    call: &'a PeekCall,
) -> BoxFuture<'a, RemoteAnswer> {
    Box::pin(async move {
        let message = Message::new(Lane::Peek, Kind::PEEK, cluster::encode(call));
        match call_until_silent(shared, node, message).await {
            Ok(answer) => read_answer(shared, node, answer).await,
            Err(failed) => failed,
        }
    })
}

/// Sends a call that may take long, and decodes its answer.
pub(super) async fn call_until_silent<T: DeserializeOwned>(
    shared: &Shared,
    node: NodeId,
    message: Message,
) -> Result<T, RemoteAnswer> {
    let call = shared.transport.call(node, message, CALL_WITHIN);
    let answer = tokio::select! {
        biased;
        answer = call => answer,
        () = until_silent(shared, node, Lane::Peek) => Err(CallError::Deadline { to: node }),
    };
    let bytes = answer.map_err(|error| match error {
        CallError::TooLong { bytes, limit, .. } => RemoteAnswer::Failed(SqlError::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("a query of {bytes} bytes exceeds the limit of {limit} bytes between nodes"),
        )),
        CallError::Refused {
            refusal: Refused::Malformed(reason),
            ..
        } => RemoteAnswer::Failed(
            SqlError::new(
                SqlState::STATEMENT_TOO_COMPLEX,
                "the query is too complex for another node",
            )
            .with_detail(reason),
        ),
        error => {
            tracing::debug!(%error, %node, "a node did not answer a read");
            RemoteAnswer::NoAnswer
        }
    })?;
    cluster::decode(CALL_BYTES_MAX, &bytes).map_err(|error| {
        tracing::warn!(%error, %node, "cannot decode the answer to a read");
        RemoteAnswer::NoAnswer
    })
}

/// Resolves when the node stops answering pings. The mesh detects lost connections, but a network
/// may also drop only the request.
async fn until_silent(shared: &Shared, node: NodeId, lane: Lane) {
    let (transport, clock) = (&*shared.transport, &*shared.host.clock);
    loop {
        clock.sleep(PROBE_EVERY).await;
        let there = mesh::ping(transport, clock, node, lane, PROBE_EVERY);
        if there.await.is_err() {
            return;
        }
    }
}

pub(super) async fn read_answer(shared: &Shared, node: NodeId, answer: PeekAnswer) -> RemoteAnswer {
    match answer {
        PeekAnswer::Rows(rows) => RemoteAnswer::Rows(rows.rows),
        PeekAnswer::Kept { ticket } => fetch_rows(shared, node, ticket)
            .await
            .map_or(RemoteAnswer::NoAnswer, RemoteAnswer::Rows),
        PeekAnswer::Failed(failure) => RemoteAnswer::Failed(from_failure(failure)),
        PeekAnswer::Refused(refusal) => RemoteAnswer::Refused(refusal),
        PeekAnswer::NotLeader { leader } => RemoteAnswer::NotLeader(leader),
    }
}

/// Fetches the rows of a large answer. `None`: they are no longer available, and the read has to be
/// repeated.
async fn fetch_rows(shared: &Shared, node: NodeId, ticket: u64) -> Option<Rows> {
    let body = cluster::encode(&RowsCall { ticket });
    let message = Message::new(Lane::Bulk, Kind::PEEK, body);
    let stream = shared
        .transport
        .open(node, message, FETCH_WITHIN)
        .await
        .ok()?;
    let mut messages = MessageReceiver::new(stream.receiver);
    tokio::select! {
        biased;
        rows = messages.next::<PeekRows>() => Some(rows?.ok()?.rows),
        () = until_silent(shared, node, Lane::Bulk) => None,
    }
}

impl RemoteAnswer {
    /// For a request that only the leader can answer.
    pub fn into_leader_result(self) -> LeaderResult<Rows> {
        match self {
            RemoteAnswer::Rows(rows) => Ok(rows),
            RemoteAnswer::Failed(error) => Err(LeaderError::Sql(error)),
            RemoteAnswer::NotLeader(leader) => Err(LeaderError::NotLeader(leader)),
            RemoteAnswer::Refused(_) => Err(LeaderError::NotLeader(None)),
            RemoteAnswer::NoAnswer => Err(LeaderError::NoAnswer),
        }
    }

    /// For a peek that the leader has sent to a replica.
    pub fn into_replica_response(self) -> PeekResponse {
        match self {
            RemoteAnswer::Rows(rows) => PeekResponse::Rows(PeekRows { rows }),
            RemoteAnswer::Failed(error) => PeekResponse::Error(error),
            RemoteAnswer::Refused(refusal) => PeekResponse::Refused(refusal),
            RemoteAnswer::NotLeader(_) | RemoteAnswer::NoAnswer => {
                PeekResponse::Refused(Refusal::Stopping)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::GlobalId;

    #[test]
    fn equal_mfps_are_shared() {
        let cache = MfpCache::default();
        let request = PeekRequest {
            export: GlobalId(1),
            plan_hash: 0,
            keys: None,
            ts: 2,
            mfp: Arc::new(Mfp::identity(3)),
            limit: None,
            query: None,
            bytes_max: 4,
            catalog_version: 0,
            relaxed: false,
        };
        let first = cache.request(read_of(&request), None).unwrap();
        let second = cache.request(read_of(&request), None).unwrap();
        assert_eq!(*first.mfp, *request.mfp);
        assert!(Arc::ptr_eq(&first.mfp, &second.mfp));
        let broken = Read {
            mfp: vec![1, 250],
            ..read_of(&request)
        };
        assert!(cache.request(broken, None).is_err());
    }
}
