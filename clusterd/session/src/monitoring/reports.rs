//! Asks all nodes for their sessions and records, and answers them. Below feature level 2 a node
//! asks only itself.

use crate::adapter::Adapter;
use crate::registry::{SessionInfo, slot_of_node, slot_of_pid};
use bytes::Bytes;
use futures::future::join_all;
use host::BoxFuture;
use mesh::{Message, Refusal, Request, Transport};
use protocol::cluster::{CALL_BYTES_MAX, decode, encode};
use protocol::locks::LockReport;
use protocol::monitoring::{
    Event, ExpiryReport, MonitorCall, RoundTrip, Sample, SessionReport, StatementKey,
    StatementReport, StorageReport, ViewStorageReport, ViewUsageReport,
};
use protocol::{Kind, Lane};
use repr::{Feature, GlobalId, NodeId};
use repr::{PgTimestamp, SqlError};
use serde::de::DeserializeOwned;
use state::NodeStatus;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A node that passes its health checks and takes longer is left out.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// The reports collected for the system relations of one query, by reporting node.
#[derive(Default)]
pub struct Reports {
    pub sessions: Vec<(NodeId, SessionReport)>,
    pub statements: Vec<(NodeId, StatementReport)>,
    pub samples: Vec<(NodeId, Sample)>,
    pub events: Vec<(NodeId, Event)>,
    pub expiry: Vec<(NodeId, ExpiryReport)>,
    pub writes: Vec<(NodeId, protocol::monitoring::WriteReport)>,
    pub round_trips: Vec<(NodeId, RoundTrip)>,
    pub storage: Vec<(NodeId, StorageReport)>,
    pub view_storage: Vec<(NodeId, ViewStorageReport)>,
    pub lags: BTreeMap<GlobalId, Duration>,
    pub locks: LockReport,
    /// By pid.
    pub transaction_starts: BTreeMap<i32, PgTimestamp>,
    pub view_errors: Vec<(GlobalId, SqlError)>,
    pub view_usage: Vec<(NodeId, ViewUsageReport)>,
    /// The statements that create views, each with the query that the view would serve.
    pub view_advice: Vec<(StatementKey, Advice)>,
}

/// A view that would serve a query.
#[derive(Clone, Debug)]
pub struct Advice {
    pub create_sql: String,
    pub rows_per_group: f64,
    /// The reasons for which the view would be costly to maintain.
    pub notices: Vec<String>,
}

/// The node that has not answered in time.
pub struct NoAnswer(pub NodeId);

/// The lists with which the nodes answer.
pub async fn collect<T: DeserializeOwned>(
    adapter: &Adapter,
    call: MonitorCall,
) -> Vec<(NodeId, T)> {
    let mut all = vec![];
    for (node, list) in ask_each::<Vec<T>>(adapter, nodes(adapter), call).await {
        all.extend(list.into_iter().flatten().map(|item| (node, item)));
    }
    all
}

/// Returns the nodes that have not confirmed it.
pub async fn reset_statements(adapter: &Adapter) -> Vec<NodeId> {
    let answers = ask_each::<()>(adapter, nodes(adapter), MonitorCall::ResetStatements).await;
    answers
        .into_iter()
        .filter_map(|(node, done)| done.is_none().then_some(node))
        .collect()
}

/// The session with this pid, if it exists.
///
/// # Errors
/// If a node that may have it does not answer.
pub async fn find_session(
    adapter: &Adapter,
    pid: i32,
) -> Result<Option<(NodeId, SessionReport)>, NoAnswer> {
    let mut nodes = nodes(adapter);
    nodes.retain(|node| slot_of_node(*node) == slot_of_pid(pid));
    let answers =
        ask_each::<Vec<SessionReport>>(adapter, nodes, MonitorCall::Sessions { pid: Some(pid) })
            .await;
    let mut missing = Ok(None);
    for (node, answer) in answers {
        match answer.map(|mut found| found.pop()) {
            Some(Some(session)) => return Ok(Some((node, session))),
            Some(None) => {}
            None => missing = Err(NoAnswer(node)),
        }
    }
    missing
}

/// Cancels a session's statement, or ends the session. Returns whether the session exists.
///
/// # Errors
/// If its node does not answer.
pub async fn signal(
    adapter: &Adapter,
    node: NodeId,
    pid: i32,
    terminate: bool,
) -> Result<bool, NoAnswer> {
    decoded(ask(adapter, node, MonitorCall::Signal { pid, terminate }).await).ok_or(NoAnswer(node))
}

fn nodes(adapter: &Adapter) -> Vec<NodeId> {
    let (state, own) = (adapter.env().storage().view(), adapter.gateway().node);
    let present = state
        .members()
        .nodes()
        .values()
        .filter(|node| node.status != NodeStatus::Removed);
    let others = present
        .map(|node| node.id)
        .filter(|node| *node != own && state.catalog().level.has(Feature::RemoteMonitoring));
    let mut nodes: Vec<NodeId> = others.chain([own]).collect();
    nodes.sort_unstable();
    nodes
}

async fn ask_each<T: DeserializeOwned>(
    adapter: &Adapter,
    nodes: Vec<NodeId>,
    call: MonitorCall,
) -> Vec<(NodeId, Option<T>)> {
    let answers = join_all(nodes.iter().map(|node| ask(adapter, *node, call))).await;
    nodes
        .into_iter()
        .zip(answers.into_iter().map(decoded))
        .collect()
}

fn ask(adapter: &Adapter, node: NodeId, call: MonitorCall) -> BoxFuture<'_, Option<Bytes>> {
    Box::pin(async move {
        if node == adapter.gateway().node {
            return Some(answer(adapter, call));
        }
        let message = Message::new(Lane::Peek, Kind::MONITOR, encode(&call));
        adapter
            .env()
            .request_report(node, message, ANSWER_WITHIN)
            .await
    })
}

fn decoded<T: DeserializeOwned>(answer: Option<Bytes>) -> Option<T> {
    decode(CALL_BYTES_MAX, &answer?).ok()
}

/// Registers the handler for other nodes.
pub(crate) fn serve(adapter: &Arc<Adapter>, transport: &dyn Transport) {
    let adapter = Arc::downgrade(adapter);
    let handle = move |request: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
        let adapter = adapter.clone();
        Box::pin(async move {
            let call = decode(CALL_BYTES_MAX, &request.body)
                .map_err(|error| Refusal::Malformed(error.to_string()))?;
            let adapter = adapter.upgrade().ok_or(Refusal::Stopping)?;
            Ok(answer(&adapter, call))
        })
    };
    transport.serve_calls(Lane::Peek, Kind::MONITOR, Arc::new(handle));
}

fn answer(adapter: &Adapter, call: MonitorCall) -> Bytes {
    let monitor = adapter.monitor();
    let sessions = adapter.sessions();
    Bytes::from(match call {
        MonitorCall::Sessions { pid: None } => encode(&session_reports(sessions.known())),
        MonitorCall::Sessions { pid: Some(pid) } => {
            encode(&session_reports(Vec::from_iter(sessions.find(pid))))
        }
        MonitorCall::TransactionStarts => {
            let start = |of: SessionInfo| Some((of.pid, of.activity.doing().transaction_start?));
            encode(&Vec::from_iter(
                sessions.known().into_iter().filter_map(start),
            ))
        }
        MonitorCall::Statements => encode(&monitor.statements.report()),
        MonitorCall::CostlyQueries => encode(&monitor.statements.costly_queries()),
        MonitorCall::ViewUsage => encode(&adapter.matched_views().report()),
        MonitorCall::Samples => encode(&monitor.history.report()),
        MonitorCall::Events => encode(&monitor.events.report()),
        MonitorCall::Expiry => encode(&*monitor.expiry.lock()),
        MonitorCall::Writes => encode(&adapter.committer().reports()),
        MonitorCall::RoundTrips => encode(&round_trips(adapter)),
        MonitorCall::ViewStorage => encode(&adapter.clusters().view_storage_here()),
        MonitorCall::Storage => encode(&vec![node::maintenance::status::of_node(adapter.env())]),
        MonitorCall::ResetStatements => {
            monitor.statements.reset();
            encode(&())
        }
        MonitorCall::Signal { pid, terminate } if terminate => encode(&sessions.end_by_pid(pid)),
        MonitorCall::Signal { pid, .. } => encode(&sessions.cancel_by_pid(pid)),
    })
}

fn session_reports(sessions: Vec<SessionInfo>) -> Vec<SessionReport> {
    let report = |session: SessionInfo| {
        let doing = session.activity.doing();
        SessionReport {
            pid: session.pid,
            user: session.user,
            database: session.database,
            client: session.client,
            encrypted: session.encrypted,
            cipher: session
                .cipher
                .map(|cipher| (cipher.version.to_owned(), cipher.name, cipher.bits)),
            backend_start: session.activity.backend_start,
            state: doing.state().to_owned(),
            application: doing.application,
            query_start: doing.query_start,
            state_change: doing.state_change,
            query: doing.query,
            query_id: doing.query_id,
            wait: doing.wait,
            copy: doing.copy.upgrade().map(|copy| copy.report()),
            load: doing.load,
        }
    };
    sessions.into_iter().map(report).collect()
}

fn round_trips(adapter: &Adapter) -> Vec<RoundTrip> {
    let trips = adapter
        .neighbours()
        .known()
        .into_iter()
        .map(|(peer, neighbour)| {
            let time = adapter
                .neighbours()
                .round_trip(peer, Lane::Control)
                .or(neighbour.round_trip);
            let time = time.filter(|_| neighbour.silent_since.is_none());
            RoundTrip {
                peer,
                seconds: time.map(|time| time.as_secs_f64()),
            }
        });
    trips.collect()
}
