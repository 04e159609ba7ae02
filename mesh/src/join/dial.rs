//! The client of a join endpoint.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use bytes::Bytes;
use host::Host;
use quinn::{
    ClientConfig, Connection, ConnectionError, Endpoint, IdleTimeout, TransportConfig,
    TransportErrorCode,
};
use rustls::pki_types::CertificateDer;

use super::frame::{self, FrameError, Status, is_of_another_version};
use super::{Binding, CONNECTION_TIMEOUT, IDLE_TIMEOUT, JoinError};
use crate::TlsError;
use crate::quic::{CLOSED_REJECTED, CLOSED_STOPPING, tls};

/// How long after the end of a stream without an answer the reason may arrive.
const REASON_WITHIN: Duration = Duration::from_secs(3);

/// The server name in TLS. It is not checked.
const SERVER_NAME: &str = "clusterd";

/// A connection to another node's join endpoint. Dropping it closes it.
pub struct JoinConnection {
    connection: Connection,
    binding: Binding,
    host: Host,
    offer: Offer,
}

/// The protocol version of a connection.
pub(super) struct Offer {
    pub version: u16,
    /// Becomes `next` if the other side refuses `version`.
    pub fallback: u16,
    /// The version of the next connection to this address.
    pub next: Arc<AtomicU16>,
}

/// QUIC settings of the client.
pub(super) fn client_config() -> Result<ClientConfig, TlsError> {
    let mut client = ClientConfig::new(Arc::new(tls::join_client_config()?));
    let mut transport = TransportConfig::default();
    transport
        .max_idle_timeout(IdleTimeout::try_from(IDLE_TIMEOUT).ok())
        .keep_alive_interval(Some(IDLE_TIMEOUT / 25))
        .max_concurrent_bidi_streams(0u32.into())
        .max_concurrent_uni_streams(0u32.into())
        .datagram_receive_buffer_size(None);
    client.transport_config(Arc::new(transport));
    Ok(client)
}

impl JoinConnection {
    pub(super) async fn dial(
        endpoint: &Endpoint,
        client: ClientConfig,
        address: SocketAddr,
        host: &Host,
        offer: Offer,
    ) -> Result<JoinConnection, JoinError> {
        let dialed = tokio::select! {
            biased;
            dialed = connect(endpoint, client, address) => dialed,
            () = host.clock.sleep(IDLE_TIMEOUT) => Err(JoinError::Unreachable("it does not answer".to_owned())),
        };
        let connection = dialed?;
        let binding = Binding::of(&connection);
        let binding = binding
            .ok_or_else(|| JoinError::Malformed("TLS exports no key material".to_owned()))?;
        Ok(JoinConnection {
            connection,
            binding,
            host: host.clone(),
            offer,
        })
    }

    pub fn binding(&self) -> Binding {
        self.binding
    }

    pub fn remote_address(&self) -> SocketAddr {
        self.connection.remote_address()
    }

    /// The certificate that the other side showed (DER). It has proven to have the key; who signed
    /// the certificate was not checked.
    pub fn certificate(&self) -> Option<Vec<u8>> {
        let identity = self.connection.peer_identity()?;
        let chain = identity.downcast::<Vec<CertificateDer<'static>>>().ok()?;
        Some(chain.first()?.to_vec())
    }

    /// Sends one request and waits for its answer.
    ///
    /// # Errors
    /// If there is no answer, or a refusal.
    pub async fn ask(&self, body: &[u8]) -> Result<Bytes, JoinError> {
        let asked = tokio::select! {
            biased;
            asked = self.exchange(body) => asked,
            () = self.host.clock.sleep(CONNECTION_TIMEOUT) => {
                return Err(JoinError::Unreachable("it does not answer the request".to_owned()));
            }
        };
        match asked {
            Ok((Status::Answer, body)) => Ok(body.into()),
            Ok((Status::Refusal, body)) => Err(JoinError::Refused(
                String::from_utf8_lossy(&body).into_owned(),
            )),
            Ok((Status::Request, _)) => Err(JoinError::Malformed(FrameError::Status.to_string())),
            Err(FrameError::Lost) => {
                let error = JoinError::from(self.connection.closed().await);
                if let JoinError::Refused(reason) = &error
                    && is_of_another_version(reason)
                {
                    self.offer
                        .next
                        .store(self.offer.fallback, Ordering::Release);
                }
                Err(error)
            }
            Err(error) => {
                self.reject(&error.to_string());
                Err(JoinError::Malformed(error.to_string()))
            }
        }
    }

    async fn exchange(&self, body: &[u8]) -> Result<(Status, Vec<u8>), FrameError> {
        let opened = self.connection.open_bi().await;
        let (mut send, mut recv) = opened.map_err(|_| FrameError::Lost)?;
        let version = self.offer.version;
        frame::write(&mut send, version, Status::Request, body).await?;
        let admits = |theirs| theirs == version;
        match frame::read(&mut recv, version, &admits).await {
            Ok((_, status, body)) => Ok((status, body)),
            // A node that refuses the request ends its stream, and then closes with the reason.
            Err(FrameError::Truncated) => tokio::select! {
                biased;
                _ = self.connection.closed() => Err(FrameError::Lost),
                () = self.host.clock.sleep(REASON_WITHIN) => Err(FrameError::Truncated),
            },
            Err(error) => Err(error),
        }
    }

    /// Closes the connection, and tells the other side why.
    pub fn reject(&self, reason: &str) {
        self.connection.close(CLOSED_REJECTED, reason.as_bytes());
    }
}

impl Drop for JoinConnection {
    fn drop(&mut self) {
        self.connection.close(CLOSED_STOPPING, b"");
    }
}

async fn connect(
    endpoint: &Endpoint,
    client: ClientConfig,
    address: SocketAddr,
) -> Result<Connection, JoinError> {
    let connecting = endpoint.connect_with(client, address, SERVER_NAME);
    let connecting = connecting.map_err(|error| JoinError::Unreachable(error.to_string()))?;
    Ok(connecting.await?)
}

impl From<ConnectionError> for JoinError {
    fn from(error: ConnectionError) -> JoinError {
        match error {
            ConnectionError::ApplicationClosed(close) => {
                let reason = String::from_utf8_lossy(&close.reason).into_owned();
                if close.error_code == CLOSED_STOPPING {
                    JoinError::Unreachable(format!("it ended the connection: {reason}"))
                } else {
                    JoinError::Refused(reason)
                }
            }
            ConnectionError::TimedOut => {
                JoinError::Unreachable("the connection timed out".to_owned())
            }
            ConnectionError::Reset => {
                JoinError::Unreachable("it has restarted, or had dropped the connection".to_owned())
            }
            // An endpoint that closes before its side of the handshake is complete sends no reason
            // (RFC 9000, 10.2.3).
            ConnectionError::ConnectionClosed(close)
                if close.error_code == TransportErrorCode::APPLICATION_ERROR =>
            {
                JoinError::Unreachable("it ended the connection during the handshake".to_owned())
            }
            ConnectionError::ConnectionClosed(close) => {
                JoinError::Malformed(format!("it violates the join protocol ({close})"))
            }
            error @ (ConnectionError::TransportError(_)
            | ConnectionError::LocallyClosed
            | ConnectionError::VersionMismatch
            | ConnectionError::CidsExhausted) => JoinError::Malformed(error.to_string()),
        }
    }
}
