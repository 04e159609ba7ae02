//! A page's WebSocket for SQL. It passes requests on, sends replies, and notices a lost client.

use crate::auth;
use crate::client::Client;
use crate::dispatch::Jobs;
use crate::protocol::Reply;
use crate::watch::Watches;
use axum::Extension;
use axum::extract::{self, State};
use axum::response::Response;
use futures::StreamExt;
use host::within;
use repr::SqlError;
use repr::error::Result;
use serde::Deserialize;
use session::Session;
use session::adapter::SessionStart;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_tungstenite::tungstenite::Message;
use web::websocket::{self, WebSocket, violation};
use web::{Ready, RouteState};

const REQUEST_BYTES_MAX: usize = 1 << 20;
const HEARTBEAT_EVERY: Duration = Duration::from_secs(2);
/// A client that reads nothing for so long, or does not answer a ping, loses its sessions and locks.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
pub struct SocketParams {
    database: Option<String>,
}

/// Also accepts a client that it refuses, because a script cannot read the answer to a handshake.
pub async fn upgrade(
    Ready(adapter): Ready,
    State(site): State<RouteState>,
    Extension(shared): Extension<Arc<Watches>>,
    extract::Query(SocketParams { database }): extract::Query<SocketParams>,
    request: extract::Request,
) -> Response {
    let permit = site.stream_permit(&request);
    let ticket = auth::ticket(&adapter, request.headers());
    let start = SessionStart {
        database,
        ..web::anonymous_start(&request)
    };
    let host = adapter.host().clone();
    websocket::accept(
        &host,
        "console-socket",
        request,
        REQUEST_BYTES_MAX,
        async move |mut stream| {
            let served = async {
                let _permit = permit?;
                let (client, session) = Client::admit(Arc::clone(&adapter), ticket?, start).await?;
                serve(&mut stream, Arc::new(client), session, shared).await
            };
            let last = served
                .await
                .err()
                .map(|error| Reply::closed(&error).encode());
            websocket::close(adapter.host(), &mut stream, last).await;
        },
    )
}

/// `Ok`: the client has left.
async fn serve(
    stream: &mut WebSocket,
    client: Arc<Client>,
    session: Session,
    shared: Arc<Watches>,
) -> Result<()> {
    let clock = &*client.adapter.host().clock;
    let mut stopping = client.adapter.stopping().clone();
    let (outbox, mut replies) = mpsc::channel(2);
    let (mut jobs, mut editor_ended) = Jobs::new(Arc::clone(&client), session, outbox, shared);
    let mut heartbeat = clock.sleep(HEARTBEAT_EVERY);
    let (mut ping, mut awaits_pong) = (clock.sleep(ANSWER_WITHIN), false);
    let mut next = Some(Message::from(hello(&client).encode()));
    loop {
        if let Some(message) = next
            && !matches!(
                within(clock, ANSWER_WITHIN, websocket::send(stream, message)).await,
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
        client.adapter.env().node(),
        client.adapter.env().storage().view(),
    );
    let sql_port = state
        .members()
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
