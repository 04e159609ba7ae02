//! A client of GET /live that keeps the results of its queries, and checks the rules of the protocol.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;

use futures::{SinkExt, StreamExt};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{self, Message};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use crate::{Answer, TextRow};

#[derive(Debug, thiserror::Error)]
pub enum LiveError {
    #[error("the socket is closed")]
    Closed,
    #[error(transparent)]
    Socket(#[from] tungstenite::Error),
    /// Without an id, the socket has failed.
    #[error("{} {} {}", error.code, error.message, error.detail.as_deref().unwrap_or_default())]
    Failure {
        id: Option<usize>,
        error: SqlFailure,
    },
    #[error("the server breaks the protocol: {0}")]
    Protocol(String),
}

#[derive(Debug, Default, Deserialize)]
pub struct SqlFailure {
    pub code: String,
    pub message: String,
    pub detail: Option<String>,
    pub hint: Option<String>,
}

/// The sum of a subscription's changes.
#[derive(Clone, Default)]
pub struct RowCounts(BTreeMap<TextRow, i64>);

impl RowCounts {
    /// # Errors
    /// If a row is removed that is not there.
    pub fn apply(&mut self, mut changes: Vec<Change>) -> Result<(), LiveError> {
        changes.sort_by_key(|change| change.diff < 0);
        for Change { diff, row, .. } in changes {
            let mut entry = match self.0.entry(row) {
                Entry::Occupied(entry) => entry,
                Entry::Vacant(entry) => entry.insert_entry(0),
            };
            *entry.get_mut() += diff;
            match entry.get() {
                0 => drop(entry.remove()),
                ..0 => {
                    return Err(LiveError::Protocol(format!(
                        "{:?} is removed too often",
                        entry.key()
                    )));
                }
                1.. => {}
            }
        }
        Ok(())
    }

    /// The rows in the order of their texts.
    pub fn answer(&self) -> Answer {
        Answer::new(
            self.0
                .iter()
                .flat_map(|(row, count)| std::iter::repeat_n(row.clone(), *count as usize))
                .collect(),
        )
    }
}

#[derive(Clone, Debug, Deserialize)]
pub struct Change {
    pub diff: i64,
    pub row: TextRow,
    pub key: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Reply {
    r#type: String,
    id: Option<usize>,
    resumed: bool,
    token: String,
    timestamp: String,
    changes: Vec<Change>,
    synced: Vec<u64>,
    error: SqlFailure,
}

#[derive(Default)]
struct Subscription {
    request: Value,
    rows: RowCounts,
    /// The token and the timestamp of `rows`.
    resume: Option<(String, u64)>,
    /// The token of the last `start` on this socket.
    started: Option<String>,
    replaces_rows: bool,
    pending: Vec<Change>,
}

/// The messages up to a `progress`.
#[derive(Debug, Default)]
pub struct Progress {
    pub timestamp: u64,
    pub is_synced: bool,
    pub changes: Vec<Change>,
    /// For each `start`, whether it has resumed.
    pub starts: Vec<bool>,
}

pub struct LiveClient {
    socket: WebSocketStream<TcpStream>,
    subscriptions: BTreeMap<usize, Subscription>,
    next_id: usize,
    syncs: u64,
    timestamp: u64,
}

impl LiveClient {
    /// `auth` has the fields of the first message.
    pub async fn connect(at: SocketAddr, auth: Value) -> Result<LiveClient, LiveError> {
        let stream = TcpStream::connect(at)
            .await
            .and_then(|stream| stream.set_nodelay(true).map(|()| stream))
            .map_err(tungstenite::Error::Io)?;
        let config = WebSocketConfig::default().read_buffer_size(4096);
        LiveClient::over(
            client_async_with_config(format!("ws://{at}/live"), stream, Some(config))
                .await?
                .0,
            auth,
        )
        .await
    }

    /// The same after a handshake of the caller's own.
    pub async fn over(
        socket: WebSocketStream<TcpStream>,
        mut auth: Value,
    ) -> Result<LiveClient, LiveError> {
        let mut client = LiveClient {
            socket,
            subscriptions: BTreeMap::new(),
            next_id: 0,
            syncs: 0,
            timestamp: 0,
        };
        auth["type"] = "auth".into();
        client.send(auth).await?;
        client.receive().await?;
        Ok(client)
    }

    /// Continues all subscriptions on a new socket.
    pub async fn reconnect(&mut self, at: SocketAddr, auth: Value) -> Result<(), LiveError> {
        self.socket = LiveClient::connect(at, auth).await?.socket;
        let requests = Vec::from_iter(self.subscriptions.values_mut().map(|of| {
            of.started = None;
            of.request["resume"] = of
                .resume
                .as_ref()
                .map(|(token, time)| json!({ "token": token, "timestamp": time.to_string() }))
                .into();
            of.request.clone()
        }));
        self.send(json!({ "type": "subscribe", "subscriptions": requests }))
            .await
    }

    /// Starts queries with their parameters. Their ids count up from 0.
    pub async fn subscribe(&mut self, queries: &[(&str, Value)]) -> Result<(), LiveError> {
        let requests = queries
            .iter()
            .map(|(query, params)| json!({ "query": query, "params": params }));
        self.subscribe_with(requests.collect()).await
    }

    /// The same for requests with any fields but their ids.
    pub async fn subscribe_with(&mut self, fields: Vec<Value>) -> Result<(), LiveError> {
        let mut requests = vec![];
        for mut request in fields {
            request["id"] = self.next_id.into();
            requests.push(request.clone());
            self.subscriptions.insert(
                self.next_id,
                Subscription {
                    request,
                    ..Subscription::default()
                },
            );
            self.next_id += 1;
        }
        self.send(json!({ "type": "subscribe", "subscriptions": requests }))
            .await
    }

    pub async fn unsubscribe(&mut self, id: usize) -> Result<(), LiveError> {
        self.subscriptions.remove(&id);
        self.send(json!({ "type": "unsubscribe", "ids": [id] }))
            .await
    }

    pub async fn send(&mut self, message: Value) -> Result<(), LiveError> {
        Ok(self.socket.send(message.to_string().into()).await?)
    }

    pub async fn request_sync(&mut self) -> Result<(), LiveError> {
        self.syncs += 1;
        self.send(json!({ "type": "sync", "id": self.syncs })).await
    }

    /// Waits until all subscriptions include the writes that were acknowledged so far.
    pub async fn sync(&mut self) -> Result<Progress, LiveError> {
        self.request_sync().await?;
        let mut all = Progress::default();
        while !all.is_synced || !self.is_complete() {
            let Progress {
                timestamp,
                is_synced,
                changes,
                starts,
            } = self.progress().await?;
            (all.timestamp, all.is_synced) = (timestamp, all.is_synced || is_synced);
            all.changes.extend(changes);
            all.starts.extend(starts);
        }
        Ok(all)
    }

    /// Reads up to the next `progress`, and applies the changes.
    pub async fn progress(&mut self) -> Result<Progress, LiveError> {
        let mut progress = Progress::default();
        loop {
            let reply = self.receive().await?;
            match (
                reply.r#type.as_str(),
                reply.id.and_then(|id| self.subscriptions.get_mut(&id)),
            ) {
                ("start", Some(of)) => {
                    (of.started, of.replaces_rows, of.pending) =
                        (Some(reply.token), !reply.resumed, vec![]);
                    progress.starts.push(reply.resumed);
                }
                ("changes", Some(of)) => {
                    progress.changes.extend_from_slice(&reply.changes);
                    of.pending.extend(reply.changes);
                }
                ("progress", _) => {
                    self.advance(&reply.timestamp)?;
                    return Ok(Progress {
                        timestamp: self.timestamp,
                        is_synced: reply.synced.contains(&self.syncs),
                        ..progress
                    });
                }
                _ => {}
            }
        }
    }

    /// Whether the last `progress` covers all subscriptions.
    pub fn is_complete(&self) -> bool {
        self.subscriptions.values().all(|of| of.started.is_some())
    }

    pub fn rows(&self, id: usize) -> Answer {
        self.subscriptions[&id].rows.answer()
    }

    fn advance(&mut self, timestamp: &str) -> Result<(), LiveError> {
        let later = timestamp
            .parse()
            .ok()
            .filter(|time| *time >= self.timestamp);
        self.timestamp = later.ok_or_else(|| {
            LiveError::Protocol(format!("progress {timestamp} follows {}", self.timestamp))
        })?;
        for of in self.subscriptions.values_mut() {
            let Some(token) = &of.started else { continue };
            if std::mem::take(&mut of.replaces_rows) {
                of.rows = RowCounts::default();
            }
            of.rows.apply(std::mem::take(&mut of.pending))?;
            let resume = of.resume.get_or_insert_default();
            resume.0.clone_from(token);
            resume.1 = self.timestamp;
        }
        Ok(())
    }

    async fn receive(&mut self) -> Result<Reply, LiveError> {
        let Some(Message::Text(text)) = self.socket.next().await.transpose()? else {
            return Err(LiveError::Closed);
        };
        let reply: Reply =
            serde_json::from_str(&text).map_err(|error| LiveError::Protocol(error.to_string()))?;
        if reply.r#type == "failure" {
            return Err(LiveError::Failure {
                id: reply.id,
                error: reply.error,
            });
        }
        Ok(reply)
    }
}
