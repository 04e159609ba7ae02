//! Serves the join endpoint.

use std::net::SocketAddr;
use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use host::Host;
use quinn::{Connection, ConnectionError, SendStream};

use super::frame::{self, FrameError, Status};
use super::{
    ASK_WITHIN, Binding, CONNECTION_TIMEOUT, JoinHandler, JoinRequest, REQUESTS_MAX,
    UNAUTHENTICATED_MAX,
};
use crate::pre_auth::{PreAuthLimiter, PreAuthPermit};
use crate::quic::{CLOSED_MALFORMED, CLOSED_REJECTED, CLOSED_STOPPING};
use crate::{LogLimit, Versions};

/// The join endpoint of a node, with or without a certificate.
pub(crate) struct JoinEndpoint {
    versions: Versions,
    handler: RwLock<Option<Arc<dyn JoinHandler>>>,
    strangers: PreAuthLimiter,
    log_limit: LogLimit,
}

impl JoinEndpoint {
    pub(crate) fn new(versions: Versions) -> JoinEndpoint {
        JoinEndpoint {
            versions,
            handler: RwLock::default(),
            strangers: PreAuthLimiter::new(UNAUTHENTICATED_MAX),
            log_limit: LogLimit::default(),
        }
    }

    /// Sets the handler of all requests.
    pub(crate) fn open(&self, handler: Arc<dyn JoinHandler>) {
        *self.handler.write().unwrap_or_else(PoisonError::into_inner) = Some(handler);
    }

    fn handler(&self) -> Option<Arc<dyn JoinHandler>> {
        let handler = self.handler.read();
        handler.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Answers the requests of one client, until the connection ends.
    pub(crate) async fn receive(&self, host: &Host, connection: Connection) {
        let from = connection.remote_address();
        let Some(place) = self.strangers.enter(from.ip()) else {
            let reason = "too many nodes want to join at once; try again";
            return connection.close(CLOSED_STOPPING, reason.as_bytes());
        };
        let ended = tokio::select! {
            biased;
            ended = self.answer_all(host, &connection, &place) => ended,
            () = host.clock.sleep(CONNECTION_TIMEOUT) => Err(End::Refused("it took too long".to_owned())),
            () = place.lost() => {
                let reason = "too many nodes want to join at once, and this one was idle; try again";
                return connection.close(CLOSED_STOPPING, reason.as_bytes());
            }
        };
        match ended {
            Ok(()) => {}
            Err(End::Refused(reason)) => {
                self.log_refusal(host, from, &reason);
                connection.close(CLOSED_REJECTED, reason.as_bytes());
            }
            Err(End::Malformed(error)) => {
                let error = error.to_string();
                if self.allows(host, from, &error) {
                    tracing::warn!(%from, %error, "a node that wants to join was refused");
                }
                connection.close(CLOSED_MALFORMED, error.as_bytes());
            }
        }
    }

    fn allows(&self, host: &Host, from: SocketAddr, words: &str) -> bool {
        self.log_limit.allows(from.ip(), words, host.clock.now())
    }

    fn log_refusal(&self, host: &Host, from: SocketAddr, reason: &str) {
        if self.allows(host, from, reason) {
            tracing::info!(%from, %reason, "a node that wants to join was refused");
        }
    }

    async fn answer_all(
        &self,
        host: &Host,
        connection: &Connection,
        place: &PreAuthPermit,
    ) -> Result<(), End> {
        let from = connection.remote_address();
        let binding = Binding::of(connection);
        let binding =
            binding.ok_or_else(|| End::Refused("TLS exports no key material".to_owned()))?;
        for asked in 0.. {
            let request = tokio::select! {
                biased;
                request = self.next_request(connection, asked) => request?,
                () = host.clock.sleep(ASK_WITHIN) => return Err(End::Refused("it did not ask anything in time".to_owned())),
            };
            let (send, version, body) = match request {
                Ok(request) => request,
                Err(error) => {
                    self.log_client_refusal(host, from, &error);
                    return Ok(());
                }
            };
            let request = JoinRequest {
                from,
                binding,
                body,
            };
            place.set_busy(true);
            self.answer_one(host, send, version, request).await?;
            place.set_busy(false);
        }
        Ok(())
    }

    /// Reads a request: where to answer, its protocol version and its body. The inner error: the
    /// connection has ended.
    async fn next_request(
        &self,
        connection: &Connection,
        asked: usize,
    ) -> Result<Result<(SendStream, u16, Bytes), ConnectionError>, End> {
        let (send, mut recv) = match connection.accept_bi().await {
            Ok(_) if asked == REQUESTS_MAX => {
                return Err(End::Refused("too many requests".to_owned()));
            }
            Ok(accepted) => accepted,
            Err(error) => return Ok(Err(error)),
        };
        let admits = |theirs| self.versions.admits(theirs);
        let (version, status, body) =
            frame::read(&mut recv, self.versions.spoken(), &admits).await?;
        if status != Status::Request {
            return Err(FrameError::Status.into());
        }
        Ok(Ok((send, version, Bytes::from(body))))
    }

    async fn answer_one(
        &self,
        host: &Host,
        mut send: SendStream,
        version: u16,
        request: JoinRequest,
    ) -> Result<(), End> {
        let from = request.from;
        let Some(handler) = self.handler() else {
            let reason = "this node does not admit other nodes yet; try again";
            return Err(End::Refused(reason.to_owned()));
        };
        let (status, body) = match handler.answer(request).await {
            Ok(body) => (Status::Answer, body),
            Err(reason) => {
                self.log_refusal(host, from, &reason);
                (Status::Refusal, Bytes::from(reason))
            }
        };
        // In the protocol version of the request.
        frame::write(&mut send, version, status, &body).await?;
        Ok(())
    }

    /// Logs why a client refused this node.
    fn log_client_refusal(&self, host: &Host, from: SocketAddr, error: &ConnectionError) {
        if let ConnectionError::ApplicationClosed(close) = error
            && close.error_code == CLOSED_REJECTED
        {
            let reason = String::from_utf8_lossy(&close.reason);
            if self.allows(host, from, &reason) {
                tracing::warn!(%from, %reason, "a node that wants to join refused this one");
            }
        }
    }
}

/// Why a client is served no further.
enum End {
    Refused(String),
    Malformed(FrameError),
}

impl From<FrameError> for End {
    fn from(error: FrameError) -> End {
        match error {
            FrameError::Version { .. } | FrameError::Magic => End::Refused(error.to_string()),
            FrameError::Status
            | FrameError::TooLong(_)
            | FrameError::Truncated
            | FrameError::Lost => End::Malformed(error),
        }
    }
}
