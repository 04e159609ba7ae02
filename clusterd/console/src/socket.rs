//! The one WebSocket of a page. It starts a job for each request, and sends their replies.

use crate::client::Client;
use crate::editor::{self, Script};
use crate::job::Job;
use crate::protocol::{Reply, Request, RequestId};
use crate::watch::{self, Watches};
use crate::{auth, live};
use axum::Extension;
use axum::extract::{self, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use futures::{SinkExt, StreamExt};
use host::Clock;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use repr::error::Result;
use repr::{SqlError, SqlState};
use serde::Deserialize;
use session::Session;
use session::adapter::SessionStart;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use web::{Ready, Site};

const REQUEST_BYTES_MAX: usize = 1 << 20;
const WATCHES_MAX: usize = 32;
/// Subscriptions and single statements, each of which holds a session.
const STATEMENTS_MAX: usize = 4;
const HEARTBEAT_EVERY: Duration = Duration::from_secs(2);
/// A client that reads nothing for so long, or does not answer a ping, loses its sessions and locks.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
const CLOSE_WITHIN: Duration = Duration::from_secs(1);

type Stream = WebSocketStream<TokioIo<Upgraded>>;

/// What runs once for all sockets of this node that ask for it.
#[derive(Clone, Default)]
pub struct SharedWork {
    watches: Arc<Watches>,
    feeds: Arc<live::Feeds>,
}

#[derive(Deserialize)]
pub struct SocketParams {
    database: Option<String>,
}

/// Also accepts a client that it refuses, because a script cannot read the answer to a handshake.
pub async fn upgrade(
    Ready(adapter): Ready,
    State(site): State<Site>,
    Extension(shared): Extension<SharedWork>,
    extract::Query(SocketParams { database }): extract::Query<SocketParams>,
    mut request: extract::Request,
) -> Response {
    let response = match create_response_with_body(&request, axum::body::Body::empty) {
        Ok(response) => response,
        Err(error) => return (StatusCode::BAD_REQUEST, format!("{error}\n")).into_response(),
    };
    let permit = site.stream_permit(&request);
    let ticket = auth::ticket(&adapter, request.headers());
    let start = SessionStart {
        database,
        ..web::anonymous_start(&request)
    };
    let upgraded = hyper::upgrade::on(&mut request);
    let spawner = Arc::clone(&adapter.host.spawn);
    let task = async move {
        let Ok(io) = upgraded.await else {
            return;
        };
        let limit = Some(REQUEST_BYTES_MAX);
        let config = WebSocketConfig::default()
            .read_buffer_size(4096)
            .max_message_size(limit)
            .max_frame_size(limit);
        let mut stream =
            Stream::from_raw_socket(TokioIo::new(io), Role::Server, Some(config)).await;
        let served = async {
            let _permit = permit?;
            let (client, session) = Client::admit(Arc::clone(&adapter), ticket?, start).await?;
            serve(&mut stream, Arc::new(client), session, shared).await
        };
        let served = served.await;
        let goodbye = async {
            if let Err(error) = served {
                stream.feed(Reply::closed(&error).encode().into()).await?;
            }
            SinkExt::close(&mut stream).await
        };
        // The client may have left.
        let _ = within(&*adapter.host.clock, CLOSE_WITHIN, goodbye).await;
    };
    drop(spawner.spawn("console-socket", Box::pin(task)));
    response
}

/// `Ok`: the client has left.
async fn serve(
    stream: &mut Stream,
    client: Arc<Client>,
    session: Session,
    shared: SharedWork,
) -> Result<()> {
    let clock = &*client.adapter.host.clock;
    let mut stopping = client.adapter.stopping.clone();
    let (outbox, mut replies) = mpsc::channel(2);
    let (mut jobs, mut editor_ended) = Jobs::new(Arc::clone(&client), session, outbox, shared);
    let mut heartbeat = clock.sleep(HEARTBEAT_EVERY);
    let (mut ping, mut awaits_pong) = (clock.sleep(ANSWER_WITHIN), false);
    let mut next = Some(Message::from(hello(&client).encode()));
    loop {
        if let Some(message) = next
            && !matches!(
                within(clock, ANSWER_WITHIN, stream.send(message)).await,
                Some(Ok(()))
            )
        {
            return Ok(());
        }
        next = tokio::select! {
            biased;
            () = &mut heartbeat => {
                heartbeat = clock.sleep(HEARTBEAT_EVERY);
                if jobs.editor.is_busy() {
                    jobs.editor.repeat_cancel();
                } else if replies.is_empty() {
                    // Only between scripts: one may change the password of its own role.
                    client.local_login()?;
                }
                Some(Reply::Heartbeat.encode().into())
            }
            received = stream.next() => match received.transpose().map_err(violation)? {
                Some(Message::Text(text)) => {
                    jobs.handle(serde_json::from_str(&text).map_err(violation)?)?.map(Message::from)
                }
                Some(Message::Ping(_) | Message::Pong(_)) => {
                    awaits_pong = false;
                    None
                }
                Some(Message::Binary(_) | Message::Frame(_)) => return Err(violation("not text")),
                Some(Message::Close(_)) | None => return Ok(()),
            },
            () = &mut ping => {
                if std::mem::replace(&mut awaits_pong, true) {
                    return Ok(());
                }
                ping = clock.sleep(ANSWER_WITHIN);
                Some(Message::Ping(bytes::Bytes::new()))
            }
            reply = replies.recv() => reply.map(Message::from),
            ended = &mut editor_ended => return ended.unwrap_or(Ok(())),
            _ = stopping.wait_for(|stop| *stop) => return Err(SqlError::shutdown()),
        };
    }
}

fn hello(client: &Client) -> Reply {
    let (node, state) = (
        client.adapter.env.node(),
        client.adapter.env.storage().view(),
    );
    let sql_port = state
        .nodes()
        .get(&node)
        .and_then(|node| node.sql_addr.rsplit(':').next()?.parse().ok());
    Reply::Hello {
        user: client.user().to_owned(),
        database: client.database.clone(),
        node: node.0,
        version: env!("CARGO_PKG_VERSION"),
        sql_port,
    }
}

async fn within<T>(clock: &dyn Clock, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        () = clock.sleep(limit) => None,
    }
}

fn violation(reason: impl std::fmt::Display) -> SqlError {
    SqlError::fatal(
        SqlState::PROTOCOL_VIOLATION,
        format!("invalid message: {reason}"),
    )
}

/// All that runs for one socket.
struct Jobs {
    client: Arc<Client>,
    outbox: mpsc::Sender<String>,
    shared: SharedWork,
    watches: BTreeMap<RequestId, Job>,
    statements: BTreeMap<RequestId, Job>,
    editor: Job,
    scripts: mpsc::Sender<Script>,
}

impl Jobs {
    /// The receiver learns when the editor's session has ended.
    fn new(
        client: Arc<Client>,
        session: Session,
        outbox: mpsc::Sender<String>,
        shared: SharedWork,
    ) -> (Jobs, oneshot::Receiver<Result<()>>) {
        let ((scripts, queued), (end, ended)) = (mpsc::channel(1), oneshot::channel());
        let editor = Job::spawn(&client, &outbox, |job| async move {
            drop(end.send(editor::serve(&job, session, queued).await))
        });
        (
            Jobs {
                client,
                outbox,
                shared,
                watches: BTreeMap::new(),
                statements: BTreeMap::new(),
                editor,
                scripts,
            },
            ended,
        )
    }

    /// Returns the reply if it refuses the request.
    fn handle(&mut self, request: Request) -> Result<Option<String>> {
        let (client, outbox) = (&self.client, &self.outbox);
        self.statements.retain(|_, job| job.is_running());
        let refuse = |id, limit| {
            let message = format!("a page can have at most {limit} such requests at a time");
            Ok(Some(
                Reply::error(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)).to(id),
            ))
        };
        match request {
            Request::Watch { id, .. } if self.watches.len() >= WATCHES_MAX => {
                return refuse(id, WATCHES_MAX);
            }
            Request::Subscribe { id, .. } | Request::Query { id, .. }
                if self.statements.len() >= STATEMENTS_MAX =>
            {
                return refuse(id, STATEMENTS_MAX);
            }
            Request::Watch {
                id,
                query,
                every_ms,
            } => {
                let (shared, interval) = (
                    Arc::clone(&self.shared.watches),
                    Duration::from_millis(every_ms),
                );
                self.watches.insert(
                    id,
                    Job::spawn(client, outbox, |job| {
                        watch::serve(job, shared, id, query, interval)
                    }),
                );
            }
            Request::Subscribe { id, sql, shared } => {
                let feeds = if shared {
                    Arc::clone(&self.shared.feeds)
                } else {
                    Arc::default()
                };
                self.statements.insert(
                    id,
                    Job::spawn(client, outbox, |job| live::subscribe(job, feeds, id, sql)),
                );
            }
            Request::Query { id, query } => {
                self.statements.insert(
                    id,
                    Job::spawn(client, outbox, |job| editor::run_autonomous(job, id, query)),
                );
            }
            Request::Stop { id } => {
                self.watches.remove(&id);
                self.statements.remove(&id);
            }
            Request::Run { id, sql } => {
                self.editor.resume();
                self.scripts
                    .try_send(Script { id, sql })
                    .map_err(|_| violation("the editor cannot run statements now"))?;
            }
            Request::Cancel => self.editor.cancel(),
        }
        Ok(None)
    }
}
