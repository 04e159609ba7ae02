//! The SQL and HTTP ports of a node, which are open before it serves.
//!
//! A start may have to wait for other nodes or read a long log. Meanwhile SQL clients immediately
//! get the error that the node is starting, as from Postgres, and HTTP probes get 503, instead of
//! waiting in the listen backlog.

use super::descriptors::DescriptorBudget;
use super::socket::{self, Socket};
use frontend::pgwire::{self, ClientTransport, IncomingClient};
use host::Host;
use repr::Network;
use session::adapter::Adapter;
use session::login::places::SessionPlaces;
use session::login::pre_auth::PreAuthLimiter;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tls::Tls;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use web::faults::FaultInjectors;
use web::serving::StartupStatus;

/// Pause after a connection could not be accepted, most likely because the machine is out of file
/// descriptors or memory.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

pub(super) struct ClientListeners {
    pub sql: SocketAddr,
    pub http: SocketAddr,
    serving: StartupStatus,
}

/// Sockets and settings of the ports.
pub(super) struct Ports {
    pub sql: TcpListener,
    pub sockets: Vec<Socket>,
    pub http: TcpListener,
    pub places: DescriptorBudget,
    /// See [`web::RouteState::new`].
    pub http_hosts: Vec<String>,
    pub http_origins: Vec<String>,
    /// Load balancers that tell the addresses of their clients.
    pub proxies: Arc<[Network]>,
    /// Reverse proxies that send X-Forwarded-For.
    pub http_proxies: Arc<[Network]>,
    pub tls: Arc<Tls>,
    pub faults: Option<FaultInjectors>,
}

impl ClientListeners {
    /// Accepts connections on both ports from now on, until the server stops.
    pub fn open(
        host: &Host,
        ports: Ports,
        serving: StartupStatus,
        stopping: watch::Receiver<bool>,
    ) -> std::io::Result<ClientListeners> {
        let Ports {
            sql,
            sockets,
            http,
            places,
            http_hosts,
            http_origins,
            proxies,
            http_proxies,
            tls,
            faults,
        } = ports;
        let front = ClientListeners {
            sql: sql.local_addr()?,
            http: http.local_addr()?,
            serving: serving.clone(),
        };
        let site = web::RouteState::new(
            serving.clone(),
            http_hosts,
            http_origins,
            places.http,
            places.streams,
        );
        let mut router = web::router(site.clone()).merge(console::router(site));
        if let Some(faults) = faults {
            tracing::warn!(
                "fault injection is on: anyone who can reach the HTTP port can disconnect this node and falsify its clock"
            );
            router = router.merge(web::faults::router(faults));
        }
        let entrance = SqlListenerState {
            host: host.clone(),
            serving,
            tls: Arc::clone(&tls),
            pre_auth_limiter: PreAuthLimiter::new(places.pre_auth),
            sessions: Arc::new(SessionPlaces::new(places.sql)),
            stopping,
        };
        let sockets = sockets
            .into_iter()
            .map(|socket| Listener::Socket(socket, front.sql.port()));
        for listener in sockets.chain([Listener::Tcp(sql, Arc::clone(&proxies))]) {
            let accept = entrance.clone().accept(listener);
            drop(host.spawn.spawn("accept-sql", Box::pin(accept)));
        }
        let router = web::forwarded::believe(router, http_proxies);
        let answer = web::serve::run(host.clone(), (http, tls, proxies), router, places.http);
        drop(host.spawn.spawn("http", Box::pin(answer)));
        Ok(front)
    }

    /// Starts serving statements.
    pub fn serve(&self, adapter: Arc<Adapter>) {
        self.serving.serve(adapter);
    }
}

/// Where clients of the Postgres protocol connect.
enum Listener {
    /// With the load balancers that tell the addresses of their clients.
    Tcp(TcpListener, Arc<[Network]>),
    /// With the port in its name.
    Socket(Socket, u16),
}

impl Listener {
    /// The next connection, the address that it counts for, and how it has come.
    async fn accept(&self) -> std::io::Result<(TcpStream, IpAddr, ClientTransport)> {
        match self {
            Listener::Tcp(listener, proxies) => {
                let (stream, from) = listener.accept().await?;
                Ok((stream, from.ip(), ClientTransport::Tcp(Arc::clone(proxies))))
            }
            Listener::Socket(socket, port) => {
                let (stream, uid) = socket.accept().await?;
                let account = host::block_in_place(|| socket::account(uid));
                Ok((
                    stream,
                    Ipv4Addr::UNSPECIFIED.into(),
                    ClientTransport::Socket(account, *port),
                ))
            }
        }
    }
}

/// State shared by all listeners of the Postgres protocol.
#[derive(Clone)]
struct SqlListenerState {
    host: Host,
    serving: StartupStatus,
    tls: Arc<Tls>,
    pre_auth_limiter: Arc<PreAuthLimiter>,
    sessions: Arc<SessionPlaces>,
    stopping: watch::Receiver<bool>,
}

impl SqlListenerState {
    async fn accept(mut self, listener: Listener) {
        loop {
            let accepted = tokio::select! {
                biased;
                _ = self.stopping.wait_for(|stop| *stop) => return,
                accepted = listener.accept() => accepted,
            };
            let (stream, from, via) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "could not accept a connection");
                    self.host.clock.sleep(ACCEPT_AGAIN).await;
                    continue;
                }
            };
            let arrival = IncomingClient {
                adapter: self.serving.adapter().ok_or_else(|| self.serving.stage()),
                tls: Arc::clone(&self.tls),
                via,
                pre_auth: self.pre_auth_limiter.enter(from).await,
                places: Arc::clone(&self.sessions),
            };
            let session = pgwire::serve(arrival, stream);
            drop(self.host.spawn.spawn("session", session));
        }
    }
}
