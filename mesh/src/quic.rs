//! The transport over QUIC.
//!
//! Each node has one UDP socket. A lane to a peer is one QUIC connection, made by the side that
//! sends the requests (`link`) and accepted by the side that answers them (`serve`). So the
//! lanes share no congestion window, no flow control and no buffer, and the two directions fail
//! independently. On a connection, small messages are frames on one long-lived stream (`frame`,
//! `queue`), and all that are queued are written at once. Large messages, and streams of the
//! transport, are QUIC streams (`pump`).
//!
//! A peer is authenticated by a certificate of the environment's authority (`tls`). Then both sides
//! exchange and check their identities (`hello`). Only the control lane sends frequent keep-alives
//! (`liveness`).

mod config;
mod exchange;
mod frame;
mod hello;
mod link;
mod liveness;
mod peers;
mod priorities;
mod pump;
mod queue;
mod runtime;
mod seek;
mod serve;
pub(crate) mod tls;

use std::collections::HashMap;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use host::{BoxFuture, Host};
use protocol::{Kind, Lane};
use quinn::{
    ClientConfig, Connecting, ConnectionError, ConnectionId, ConnectionIdGenerator, Endpoint,
    EndpointConfig, Incoming, ServerConfig,
};
use repr::{Level, NodeId};
use ring::hmac;
use socket2::SockRef;
use tokio::sync::watch;

use crate::ca::Credentials;
use crate::join::{JoinEndpoint, JoinHandler};
use crate::local::{self, SharedRegistry};
use crate::pre_auth::PreAuthLimiter;
use crate::reach::{self, Families};
use crate::registry::Registry;
use crate::{CallError, CallHandler, Caller, LinkStats, Message, Stream, StreamHandler, Transport};

pub(crate) use config::limit_pre_auth;
pub use config::{Limits, QuicConfig, Timing};
use hello::Rejection;
pub(crate) use hello::{CLOSED_MALFORMED, CLOSED_REJECTED, CLOSED_STOPPING};
use link::Link;
use liveness::Watchdog;
pub use peers::AdmittedKeys;
use peers::Peers;
pub use tls::TlsError;

/// How long closing waits until the peers are told.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// Receive buffer of the socket, if the system allows that much. All lanes share it, and one burst
/// of a full lane overflows the usual 208 KiB, which drops Raft's packets as well.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;

/// Why a transport cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot listen for other nodes on {address}/udp: {source}")]
    Bind {
        address: SocketAddr,
        #[source]
        source: io::Error,
    },
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Key(#[from] crate::ca::CaError),
    #[error("this node's certificate is not for {0}")]
    OtherNode(crate::NodeName),
}

/// Shared by links and sessions.
struct Shared {
    host: Host,
    config: QuicConfig,
    endpoint: Endpoint,
    /// For new connections.
    configs: Mutex<(ServerConfig, ClientConfig)>,
    bound: SocketAddr,
    families: Families,
    registry: SharedRegistry,
    peers: Peers,
    watchdog: Watchdog,
    links: Mutex<Links>,
    /// The join endpoint, for nodes without a certificate.
    join_endpoint: JoinEndpoint,
    /// Set when a peer refuses this node because it was removed from the environment.
    removal: watch::Sender<Option<String>>,
}

#[derive(Default)]
struct Links {
    links: HashMap<(NodeId, Lane), Arc<Link>>,
    closed: bool,
}

/// A [`Transport`] over QUIC. [`Transport::close`] ends it.
pub struct QuicTransport {
    shared: Arc<Shared>,
}

impl QuicTransport {
    /// Binds the socket and listens. Handlers should be registered right after: until then peers
    /// are refused with "nothing handles".
    ///
    /// # Errors
    /// If the address is in use, or the credentials do not fit each other or the identity.
    pub fn start(config: QuicConfig, host: Host) -> Result<QuicTransport, StartError> {
        let bind = |source| StartError::Bind {
            address: config.bind,
            source,
        };
        let socket = reach::bind(config.bind).map_err(bind)?;
        QuicTransport::start_on(socket, config, host)
    }

    /// As [`QuicTransport::start`], on a socket that is already bound; `config.bind` is not used.
    ///
    /// # Errors
    /// If the socket cannot be used, or the credentials do not fit each other or the identity.
    pub fn start_on(
        socket: UdpSocket,
        config: QuicConfig,
        host: Host,
    ) -> Result<QuicTransport, StartError> {
        let peers = Peers::default();
        if let Some(keys) = config.admitted.clone() {
            peers.admitted.set(keys);
        }
        let (server, client) = configs(&config, &config.credentials, &peers)?;
        let bind = |source| StartError::Bind {
            address: config.bind,
            source,
        };
        let bound = socket.local_addr().map_err(bind)?;
        let families = Families::of(&socket).map_err(bind)?;
        if let Err(error) = SockRef::from(&socket).set_recv_buffer_size(SOCKET_BUFFER_BYTES) {
            tracing::debug!(%error, "cannot enlarge the receive buffer of the mesh socket");
        }
        let versions = config.versions.clone();
        let runtime = Arc::new(runtime::HostRuntime(host.spawn.clone()));
        let endpoint = Endpoint::new(
            endpoint_config(&config, &host),
            Some(server.clone()),
            socket,
            runtime,
        );
        let shared = Arc::new(Shared {
            endpoint: endpoint.map_err(bind)?,
            host,
            config,
            configs: Mutex::new((server, client)),
            bound,
            families,
            registry: Arc::new(Registry::default()),
            peers,
            watchdog: Watchdog::default(),
            links: Mutex::default(),
            join_endpoint: JoinEndpoint::new(versions),
            removal: watch::Sender::new(None),
        });
        let accept = accept_and_watch(shared.clone());
        shared.host.spawn.spawn("mesh-accept", Box::pin(accept));
        Ok(QuicTransport { shared })
    }

    /// Sets the handler of the join endpoint. Until then, nodes that want to join are told to try
    /// again.
    pub fn serve_joins(&self, handler: Arc<dyn JoinHandler>) {
        self.shared.join_endpoint.open(handler);
    }

    /// Sets the public keys with which the nodes of the environment were admitted. A node that
    /// shows a certificate for another key is refused, and so is one that is not among them.
    pub fn set_admitted(&self, keys: AdmittedKeys) {
        self.shared.peers.admitted.set(keys);
    }

    /// Shows another certificate of this node on new connections, and trusts other authorities.
    /// Connections stay.
    ///
    /// # Errors
    /// If the credentials do not fit each other or the identity.
    pub fn use_credentials(&self, credentials: &Credentials) -> Result<(), StartError> {
        let shared = &*self.shared;
        let (server, client) = configs(&shared.config, credentials, &shared.peers)?;
        shared.endpoint.set_server_config(Some(server.clone()));
        *shared.configs() = (server, client);
        Ok(())
    }

    /// Speaks this level's version of the protocol from now on: nodes of releases that lack the
    /// level are refused.
    pub fn use_level(&self, level: Level) {
        self.shared.config.versions.use_level(level);
    }

    /// The text with which a peer refused this node because it was removed from the environment;
    /// `None` until one has. All other peers will refuse it, too.
    pub fn removal(&self) -> watch::Receiver<Option<String>> {
        self.shared.removal.subscribe()
    }

    /// The address that it listens on. If port 0 was asked for, this tells the actual one.
    pub fn local_address(&self) -> SocketAddr {
        self.shared.bound
    }

    fn me(&self) -> Caller {
        let identity = &self.shared.config.identity;
        Caller {
            node: identity.name.node,
            incarnation: identity.incarnation,
        }
    }
}

/// For accepted and for own connections.
fn configs(
    config: &QuicConfig,
    credentials: &Credentials,
    peers: &Peers,
) -> Result<(ServerConfig, ClientConfig), StartError> {
    let own = tls::verified_name(&credentials.certificate, &credentials.trusted())?;
    if own != config.identity.name {
        return Err(StartError::OtherNode(config.identity.name));
    }
    let mut server =
        ServerConfig::with_crypto(Arc::new(tls::server_config(credentials, &peers.admitted)?));
    server.transport_config(Arc::new(config.quic(false)));
    let mut client = ClientConfig::new(Arc::new(tls::client_config(credentials, &peers.admitted)?));
    client.transport_config(Arc::new(config.quic(true)));
    Ok((server, client))
}

/// The key for stateless resets stays the same over restarts. So when a node has restarted, the
/// first packet that a peer sends to the old process is answered by a reset, and the peer learns of
/// the restart.
fn endpoint_config(config: &QuicConfig, host: &Host) -> EndpointConfig {
    let secret = hmac::Key::new(hmac::HMAC_SHA256, config.credentials.key.secret_der());
    let reset = hmac::sign(&secret, b"clusterd mesh: stateless reset");
    let mut endpoint =
        EndpointConfig::new(Arc::new(hmac::Key::new(hmac::HMAC_SHA256, reset.as_ref())));
    // quinn's default generator would not recognise connection ids of the old process, and send no
    // reset.
    let rng = host.rng.clone();
    endpoint.cid_generator(move || Box::new(RandomIds(rng.clone())));
    endpoint
}

/// Random connection ids.
struct RandomIds(Arc<dyn host::Rng>);

impl ConnectionIdGenerator for RandomIds {
    fn generate_cid(&mut self) -> ConnectionId {
        ConnectionId::new(&self.0.next_u64().to_le_bytes())
    }

    fn cid_len(&self) -> usize {
        size_of::<u64>()
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

/// Runs until the endpoint is closed.
async fn accept_and_watch(shared: Arc<Shared>) {
    tokio::select! {
        biased;
        () = accept(&shared) => {}
        never = shared.watchdog.run(&*shared.host.clock, &shared.config) => match never {},
    }
}

async fn accept(shared: &Arc<Shared>) {
    let strangers = PreAuthLimiter::new(shared.config.limits.unauthenticated_max);
    while let Some(incoming) = shared.endpoint.accept().await {
        if strangers.is_crowded() && !incoming.remote_address_validated() {
            // Cannot fail: the address is not validated.
            let _ = incoming.retry();
            continue;
        }
        let Some(place) = strangers.enter(incoming.remote_address().ip()) else {
            incoming.ignore();
            continue;
        };
        let session = serve::serve(shared.clone(), incoming, place);
        shared.host.spawn.spawn("mesh-session", Box::pin(session));
    }
}

impl Shared {
    fn configs(&self) -> std::sync::MutexGuard<'_, (ServerConfig, ClientConfig)> {
        self.configs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn client(&self, lane: Lane) -> ClientConfig {
        let mut client = self.configs().1.clone();
        let rng = self.host.rng.clone();
        if liveness::is_quiet(lane) {
            client
                .transport_config(Arc::new(self.config.quic_for_quiet(true)))
                .initial_dst_cid_provider(Arc::new(move || liveness::marked_id(&*rng)));
        } else if lane == Lane::Exchange {
            client
                .transport_config(Arc::new(self.config.quic_for_exchange(true)))
                .initial_dst_cid_provider(Arc::new(move || exchange::marked_id(&*rng)));
        }
        client
    }

    fn accept(&self, incoming: Incoming) -> Result<Connecting, ConnectionError> {
        let transport = if liveness::is_marked(&incoming) {
            self.config.quic_for_quiet(false)
        } else if exchange::is_marked(&incoming) {
            self.config.quic_for_exchange(false)
        } else {
            return incoming.accept();
        };
        let mut server = self.configs().0.clone();
        server.transport_config(Arc::new(transport));
        incoming.accept_with(Arc::new(server))
    }

    /// Notes that a peer refused this node because it was removed.
    fn note_removal(&self, reason: &str) {
        let first = |known: &mut Option<String>| {
            let is_first = known.is_none();
            known.get_or_insert_with(|| reason.to_owned());
            is_first
        };
        self.removal.send_if_modified(first);
    }

    fn links(&self) -> std::sync::MutexGuard<'_, Links> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The link to a peer's lane, which is created on first use.
    fn link(self: &Arc<Shared>, to: NodeId, lane: Lane) -> Result<Arc<Link>, CallError> {
        let mut links = self.links();
        if let Some(link) = links.links.get(&(to, lane))
            && !link.needs_replacing()
        {
            return Ok(link.clone());
        }
        if links.closed {
            return Err(CallError::Closed);
        }
        let link = Link::start(self, to, lane);
        links.links.insert((to, lane), link.clone());
        Ok(link)
    }

    /// Reconnects to `node` now, on the lanes that wait for their next attempt.
    fn kick(&self, node: NodeId) {
        let links = self.links();
        let of_node = Lane::ALL
            .iter()
            .filter_map(|lane| links.links.get(&(node, *lane)));
        of_node.for_each(|link| link.kick());
    }
}

impl Drop for QuicTransport {
    fn drop(&mut self) {
        // Closes at once, without waiting until the peers are told.
        drop(self.close("stopping"));
    }
}

impl Transport for QuicTransport {
    fn node(&self) -> NodeId {
        self.me().node
    }

    fn call(
        &self,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        if to == self.node() {
            let Shared { registry, host, .. } = &*self.shared;
            return local::call(registry, host, self.me(), message, timeout);
        }
        match self.shared.link(to, message.lane) {
            Ok(link) => Box::pin(link.call(message, timeout)),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    fn send(&self, to: NodeId, message: Message) -> Result<(), CallError> {
        if to == self.node() {
            let Shared { registry, host, .. } = &*self.shared;
            local::send(registry, host, self.me(), message);
            return Ok(());
        }
        self.shared.link(to, message.lane)?.send(message)
    }

    fn open(
        &self,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Stream, CallError>> {
        if to == self.node() {
            let Shared { registry, host, .. } = &*self.shared;
            let stream = local::open(registry, host, self.me(), message);
            return Box::pin(std::future::ready(Ok(stream)));
        }
        match self.shared.link(to, message.lane) {
            Ok(link) => Box::pin(link.open(message, timeout)),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    fn serve_calls(&self, lane: Lane, kind: Kind, handler: Arc<dyn CallHandler>) {
        self.shared.registry.serve_calls(lane, kind, handler);
    }

    fn serve_streams(&self, lane: Lane, kind: Kind, handler: Arc<dyn StreamHandler>) {
        self.shared.registry.serve_streams(lane, kind, handler);
    }

    fn set_peer(&self, node: NodeId, address: &str) {
        self.shared.peers.set_address(node, address);
        self.shared.kick(node);
    }

    fn remove_peer(&self, node: NodeId) {
        let reason = Rejection::Removed(node).to_string();
        self.shared.peers.remove(node);
        let mut links = self.shared.links();
        let of_node: Vec<_> = Lane::ALL
            .iter()
            .filter_map(|lane| links.links.remove(&(node, *lane)))
            .collect();
        drop(links);
        for link in of_node {
            let to = node;
            let reason = reason.clone();
            link.end(
                &CallError::Rejected {
                    to,
                    reason: reason.clone(),
                },
                &reason,
            );
        }
    }

    fn admits(&self, from: Caller) -> Result<(), String> {
        let checked = self.shared.peers.check_vouched(from);
        checked.map_err(|rejection| rejection.to_string())
    }

    fn stats(&self) -> Vec<LinkStats> {
        let links = self.shared.links();
        let linked = links.links.iter().map(|(key, link)| (*key, link.stats()));
        let mut all: std::collections::BTreeMap<_, _> = linked.collect();
        drop(links);
        for ((node, lane), counters) in self.shared.peers.all_counters() {
            all.entry((node, lane)).or_insert_with(|| {
                let mut stats = LinkStats::new(node, lane);
                counters.read_into(&mut stats);
                stats
            });
        }
        all.into_values().collect()
    }

    fn close(&self, reason: &str) -> BoxFuture<'static, ()> {
        let shared = self.shared.clone();
        let links: Vec<_> = {
            let mut links = shared.links();
            links.closed = true;
            links.links.drain().map(|(_, link)| link).collect()
        };
        for link in links {
            link.end(&CallError::Closed, reason);
        }
        shared.endpoint.close(CLOSED_STOPPING, reason.as_bytes());
        Box::pin(async move {
            tokio::select! {
                biased;
                () = shared.endpoint.wait_idle() => {}
                () = shared.host.clock.sleep(CLOSE_TIMEOUT) => {}
            }
        })
    }
}

#[cfg(test)]
mod tests;
