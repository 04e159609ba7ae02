//! The handshake, the fragments and the end of a WebSocket.

use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::SinkExt;
use host::{Host, within};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use repr::{SqlError, SqlState};
use std::time::Duration;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message, Utf8Bytes};

const CLOSE_WITHIN: Duration = Duration::from_secs(1);
/// Buffers keep their size, and a node has thousands of sockets.
const READ_BUFFER_BYTES: usize = 1024;
const WRITE_BUFFER_BYTES: usize = 2048;
const FRAGMENT_BYTES: usize = 1 << 20;

pub type WebSocket = WebSocketStream<TokioIo<Upgraded>>;

/// Answers a handshake, and spawns a task for the socket.
pub fn accept<F: Future<Output = ()> + Send>(
    host: &Host,
    name: &'static str,
    mut request: Request,
    message_bytes_max: usize,
    serve: impl FnOnce(WebSocket) -> F + Send + 'static,
) -> Response {
    let response = match create_response_with_body(&request, Body::empty) {
        Ok(response) => response,
        Err(error) => return (StatusCode::BAD_REQUEST, format!("{error}\n")).into_response(),
    };
    let upgraded = hyper::upgrade::on(&mut request);
    let task = async move {
        let Ok(io) = upgraded.await else {
            return;
        };
        let limit = Some(message_bytes_max);
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BUFFER_BYTES)
            .write_buffer_size(WRITE_BUFFER_BYTES)
            .max_message_size(limit)
            .max_frame_size(limit);
        let socket = WebSocket::from_raw_socket(TokioIo::new(io), Role::Server, Some(config)).await;
        serve(socket).await;
    };
    drop(host.spawn.spawn(name, Box::pin(task)));
    response
}

/// Sends a message, and a long text in fragments.
pub async fn send(socket: &mut WebSocket, message: Message) -> Result<(), Error> {
    let Message::Text(text) = message else {
        return socket.send(message).await;
    };
    for fragment in fragments(text) {
        socket.send(fragment).await?;
    }
    Ok(())
}

/// The frames of a text message. The socket's buffer keeps the size of the largest frame, and no
/// memory limit counts it.
pub(crate) fn fragments(text: Utf8Bytes) -> impl Iterator<Item = Message> {
    let (mut rest, mut kind) = (Bytes::from(text), Some(Data::Text));
    std::iter::from_fn(move || {
        let opcode = OpCode::Data(kind?);
        let payload = rest.split_to(rest.len().min(FRAGMENT_BYTES));
        kind = (!rest.is_empty()).then_some(Data::Continue);
        Some(Message::Frame(Frame::message(
            payload,
            opcode,
            rest.is_empty(),
        )))
    })
}

/// Closes the socket after a last message.
pub async fn close(host: &Host, socket: &mut WebSocket, last: Option<String>) {
    let goodbye = async {
        if let Some(message) = last {
            socket.feed(message.into()).await?;
        }
        SinkExt::close(socket).await
    };
    // The client may have left.
    let _ = within(&*host.clock, CLOSE_WITHIN, goodbye).await;
}

/// For a message that the protocol does not have.
pub fn violation(reason: impl std::fmt::Display) -> SqlError {
    SqlError::fatal(
        SqlState::PROTOCOL_VIOLATION,
        format!("invalid message: {reason}"),
    )
}
