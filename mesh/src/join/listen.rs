//! The join endpoint of a node that has no certificate yet.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use host::{Host, TaskHandle};
use quinn::{ClientConfig, Endpoint, EndpointConfig, IdleTimeout, ServerConfig, TransportConfig};
use repr::Level;

use super::dial::Offer;
use super::{
    IDLE_TIMEOUT, JoinConnection, JoinEndpoint, JoinError, JoinHandler, UNAUTHENTICATED_MAX, dial,
};
use crate::ca::{self, NodeKey};
use crate::pre_auth::PreAuthLimiter;
use crate::quic::{CLOSED_STOPPING, limit_pre_auth, tls};
use crate::reach::Families;
use crate::{StartError, Versions};

/// How long closing waits until the peers are told.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

/// Accepts connections of other nodes without a certificate, and connects to their join endpoints.
/// [`JoinListener::close`] frees the port for the transport.
pub struct JoinListener {
    endpoint: Endpoint,
    client: ClientConfig,
    host: Host,
    versions: Versions,
    families: Families,
    /// The protocol version in which a node is asked first.
    first_version: u16,
    /// By address: the protocol version of the next connection.
    next_versions: Mutex<BTreeMap<SocketAddr, Arc<AtomicU16>>>,
    accepting: TaskHandle,
}

impl JoinListener {
    /// Listens on `socket`, with a certificate that only proves possession of `key`.
    ///
    /// # Errors
    /// If the socket or the key cannot be used.
    pub fn start(
        socket: UdpSocket,
        key: &NodeKey,
        host: &Host,
        handler: Arc<dyn JoinHandler>,
    ) -> Result<JoinListener, StartError> {
        JoinListener::start_versions(socket, key, host, handler, Versions::default())
    }

    pub(crate) fn start_versions(
        socket: UdpSocket,
        key: &NodeKey,
        host: &Host,
        handler: Arc<dyn JoinHandler>,
        versions: Versions,
    ) -> Result<JoinListener, StartError> {
        let client = dial::client_config()?;
        let certificate = ca::self_signed(key)?;
        let mut server = ServerConfig::with_crypto(Arc::new(tls::join_server_config(certificate)?));
        let mut transport = TransportConfig::default();
        limit_pre_auth(&mut transport)
            .max_idle_timeout(IdleTimeout::try_from(IDLE_TIMEOUT).ok())
            .datagram_receive_buffer_size(None);
        server
            .transport_config(Arc::new(transport))
            .max_incoming(UNAUTHENTICATED_MAX);
        let bind = |source: io::Error| StartError::Bind {
            address: SocketAddr::from(([0, 0, 0, 0], 0)),
            source,
        };
        let families = Families::of(&socket).map_err(bind)?;
        let runtime = Arc::new(quinn::TokioRuntime);
        let endpoint = Endpoint::new(EndpointConfig::default(), Some(server), socket, runtime);
        let endpoint = endpoint.map_err(bind)?;
        let join_endpoint = Arc::new(JoinEndpoint::new(versions.clone()));
        join_endpoint.open(handler);
        let accept = accept(endpoint.clone(), join_endpoint, host.clone());
        let accepting = host.spawn.spawn("join-accept", Box::pin(accept));
        Ok(JoinListener {
            endpoint,
            client,
            host: host.clone(),
            first_version: versions.newest(),
            versions,
            families,
            next_versions: Mutex::default(),
            accepting,
        })
    }

    /// Asks other nodes in this level's protocol version first, as the release that brought the
    /// level does.
    pub fn held_at(mut self, level: Option<Level>) -> JoinListener {
        self.first_version = self.versions.of_level(level.unwrap_or(Level::NEWEST));
        self
    }

    /// The addresses of `name` (host:port), which may stand for one node or for many.
    ///
    /// # Errors
    /// If there is none that this node can send to.
    pub async fn look_up(&self, name: &str) -> Result<Vec<SocketAddr>, JoinError> {
        let found = self.families.look_up(name).await;
        found.map_err(JoinError::Unreachable)
    }

    /// Connects to the join endpoint at `address`. If that refuses the protocol version, the next
    /// connection speaks another one.
    ///
    /// # Errors
    /// If there is no answer, or one that violates the protocol.
    pub async fn dial(&self, address: SocketAddr) -> Result<JoinConnection, JoinError> {
        let client = self.client.clone();
        let (endpoint, host) = (&self.endpoint, &self.host);
        JoinConnection::dial(endpoint, client, address, host, self.offer(address)).await
    }

    fn offer(&self, address: SocketAddr) -> Offer {
        let locked = self.next_versions.lock();
        let mut next_versions = locked.unwrap_or_else(PoisonError::into_inner);
        let first = || Arc::new(AtomicU16::new(self.first_version));
        let next = next_versions.entry(address).or_insert_with(first).clone();
        let version = next.load(Ordering::Acquire);
        Offer {
            version,
            fallback: self.versions.after_refusal(version),
            next,
        }
    }

    /// Closes all connections, and stops using the socket, which others may hold, too.
    pub async fn close(&self) {
        self.endpoint
            .close(CLOSED_STOPPING, b"it has finished joining; try again");
        tokio::select! {
            biased;
            () = self.endpoint.wait_idle() => {}
            () = self.host.clock.sleep(CLOSE_TIMEOUT) => {}
        }
        self.leave_socket();
    }

    /// Moves the endpoint to another socket. A closed endpoint keeps receiving for seconds, until
    /// its connections are forgotten, and would refuse clients of the transport on the same port.
    fn leave_socket(&self) {
        // An endpoint receives on the last two sockets that it was given.
        for _ in 0..2 {
            let elsewhere = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0));
            if let Err(error) = elsewhere.and_then(|socket| self.endpoint.rebind(socket)) {
                tracing::warn!(%error, "the join endpoint keeps receiving on the mesh port for some seconds");
            }
        }
    }
}

impl Drop for JoinListener {
    fn drop(&mut self) {
        self.accepting.abort();
        self.endpoint.close(CLOSED_STOPPING, b"stopping");
        self.leave_socket();
    }
}

async fn accept(endpoint: Endpoint, join_endpoint: Arc<JoinEndpoint>, host: Host) {
    let strangers = PreAuthLimiter::new(UNAUTHENTICATED_MAX);
    while let Some(incoming) = endpoint.accept().await {
        let Some(place) = strangers.enter(incoming.remote_address().ip()) else {
            // The client tries again.
            incoming.ignore();
            continue;
        };
        let (join_endpoint, at) = (join_endpoint.clone(), host.clone());
        let receive = async move {
            let connected = async { incoming.accept()?.await };
            let connection = tokio::select! {
                biased;
                connected = connected => connected,
                () = at.clock.sleep(IDLE_TIMEOUT) => return,
                () = place.lost() => return,
            };
            drop(place);
            if let Ok(connection) = connection {
                join_endpoint.receive(&at, connection).await;
            }
        };
        drop(host.spawn.spawn("join-stranger", Box::pin(receive)));
    }
}
