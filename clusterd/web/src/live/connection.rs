//! Sends and receives the messages of one socket. Nothing is queued: a client that reads slowly
//! makes its own task wait.

use super::protocol::{Reply, Request};
use crate::websocket::{WebSocket, fragments, violation};
use futures::{FutureExt, SinkExt, StreamExt};
use host::{Clock, Instant, within};
use repr::error::Result;
use repr::{SqlError, SqlState};
use std::time::Duration;
use tokio_tungstenite::tungstenite::{Error, Message};

/// A client that takes no data for so long is disconnected.
const WRITE_WITHIN: Duration = Duration::from_secs(30);

pub struct Connection<'a> {
    socket: &'a mut WebSocket,
    clock: &'a dyn Clock,
    sent_at: Instant,
    has_unflushed: bool,
}

impl<'a> Connection<'a> {
    pub fn new(socket: &'a mut WebSocket, clock: &'a dyn Clock) -> Self {
        Connection {
            socket,
            clock,
            sent_at: clock.now(),
            has_unflushed: false,
        }
    }

    pub fn sent_at(&self) -> Instant {
        self.sent_at
    }

    /// `None` if the client has left. Cancel-safe.
    pub async fn receive(&mut self) -> Result<Option<Request>> {
        loop {
            return match self.socket.next().await {
                Some(Ok(Message::Text(text))) => Request::parse(&text).map(Some).map_err(violation),
                // The answers to pings would pile up for a client that does not read.
                Some(Ok(Message::Ping(_) | Message::Pong(_))) => {
                    write(self.clock, self.socket.flush()).await?;
                    continue;
                }
                Some(Ok(Message::Binary(_) | Message::Frame(_))) => Err(violation("not text")),
                Some(Err(error @ (Error::Capacity(_) | Error::Utf8(_)))) => Err(violation(error)),
                Some(Ok(Message::Close(_)) | Err(_)) | None => Ok(None),
            };
        }
    }

    /// A short message stays in the buffer until [`Connection::flush`].
    pub async fn send(&mut self, reply: Reply<'_>) -> Result<()> {
        self.has_unflushed = true;
        for fragment in fragments(reply.encode().into()) {
            write(self.clock, self.socket.feed(fragment)).await?;
        }
        Ok(())
    }

    pub async fn flush(&mut self) -> Result<()> {
        if std::mem::take(&mut self.has_unflushed) {
            write(self.clock, self.socket.flush()).await?;
            self.sent_at = self.clock.now();
        }
        Ok(())
    }
}

async fn write(
    clock: &dyn Clock,
    mut work: impl Future<Output = Result<(), Error>> + Unpin,
) -> Result<()> {
    // Most writes need no timer.
    let written = match (&mut work).now_or_never() {
        Some(written) => Some(written),
        None => within(clock, WRITE_WITHIN, work).await,
    };
    written.and_then(Result::ok).ok_or_else(|| {
        SqlError::fatal(
            SqlState::CONFIGURATION_LIMIT_EXCEEDED,
            "the client does not read",
        )
    })
}
