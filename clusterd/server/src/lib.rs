//! Assembles a node. Only this crate knows all parts.
//!
//! Every start is a recovery: the data directory is opened, the log is read, and S is rebuilt from
//! its newest snapshot and the log after it. Then the SQL port already serves while the CLUSTERs'
//! dataflows are rebuilt from the catalog: reads of a view wait for its dataflow, reads of tables
//! do not.
//!
//! The life of a connection: `front` accepts it and passes it to crate `frontend` or `web`.
//!
//! What this is not: no command line and no handling of stop signals (crate `cli`).

use admission::EnvAdmission;
use anyhow::{Context, Result, anyhow};
use bootstrap::{DataDir, Member, MemberJoinHandler};
use catalog::session::Gateway;
use config::Config;
use descriptors::DescriptorBudget;
use environment::NodeAnnouncer;
use host::Host;
use listeners::{ClientListeners, Ports};
use mesh::{
    AdmittedKeys, DetourTransport, EnvironmentId, FaultTransport, Faults, NodeName, QuicConfig,
    QuicTransport, Timing, Transport,
};
use node::env::commit::Committer;
use node::fatal::fatal_hook;
use node::lead::{ClusterDependencies, Clusters};
use node::membership::keys::{self, KeyManager};
use node::membership::{Neighbours, leadership, leases, level, members, placement, seek};
use node::raft_peers::Groups;
use node::replica::memory::NodeMemory;
use parking_lot::Mutex;
use raft::{Election, Wal};
use removal::Removal;
use repr::Feature;
use session::adapter::read_point::ReadPoints;
use session::adapter::{Adapter, lease};
use socket::Socket;
use std::net::{SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::net::TcpSocket;
use tokio::sync::watch;
use web::faults::FaultInjectors;
use web::serving::StartupStatus;

mod admission;
mod certificate;
pub mod connector;
mod descriptors;
mod environment;
mod expiry;
pub mod generator;
mod join;
mod listeners;
mod location;
pub mod log;
mod passwords;
mod provision;
mod removal;
pub mod replan;
mod socket;
mod views;

pub use removal::Removed;

/// Time for sessions to end after SIGTERM.
const DRAIN: Duration = Duration::from_secs(5);
/// Time limit for returning unused sequence numbers to ENV.
const RETURN_WITHIN: Duration = Duration::from_secs(1);

/// A running node.
pub struct Server {
    adapter: Arc<Adapter>,
    wal: Arc<Wal>,
    transport: Arc<dyn Transport>,
    _data_dir: Arc<Mutex<DataDir>>,
    stop: watch::Sender<bool>,
    removal: Removal,
}

/// Information printed when the node serves.
pub struct Banner {
    pub data_dir: PathBuf,
    pub sql: std::net::SocketAddr,
    pub http: std::net::SocketAddr,
    /// The directory of a Unix socket.
    pub socket_dir: Option<PathBuf>,
    /// The first superuser; `None` on a pool node, which takes no clients.
    pub user: Option<String>,
}

/// The future of [`Server::start`].
pub type StartFuture = Pin<Box<dyn Future<Output = Result<(Server, Banner)>>>>;

impl Server {
    /// Starts a node and returns when it serves SQL.
    ///
    /// The future is boxed here, so that the code of the tasks that it starts is generated in this
    /// crate, and not in the caller's.
    pub fn start(config: Config) -> StartFuture {
        Box::pin(Server::start_parts(config))
    }

    async fn start_parts(config: Config) -> Result<(Server, Banner)> {
        if let Some(dir) = &config.service_dir {
            orchestrator::process::attach(dir).context("--service-dir")?;
        }
        let mut host = Host::real();
        let faults = config
            .fault_injection
            .then(|| FaultInjectors::inject(&mut host));
        // Ports come first: a port in use is the most frequent mistake, and should be found before
        // a long recovery.
        let mesh_socket = bind_mesh(&config)?;
        let ports = open_ports(&config, &host, faults.clone()).await?;
        let (tls, places) = (Arc::clone(&ports.tls), ports.places);
        let socket_dir = ports.sockets.first().map(|socket| socket.dir().to_owned());
        let first_password = passwords::read(&config)?;
        let serving = StartupStatus::default();
        let tell = serving.clone().log_progress(host.clone());
        drop(host.spawn.spawn("tell-start", Box::pin(tell)));
        let (stop, stopping) = watch::channel(false);
        let front = ClientListeners::open(&host, ports, serving.clone(), stopping.clone())?;
        let advertised = config.advertised(mesh_socket.local_addr()?);
        let mut member = join::join(&config, &host, &serving, &mesh_socket, &advertised).await?;
        let orchestrator =
            provision::open_orchestrator(&config, member.data_dir.identity().environment_id())?;
        let transport = start_mesh(&config, &host, &member, mesh_socket)?;
        // Other founders may need this node to join before ENV has a majority.
        let join_handler = MemberJoinHandler::new(&host, &member.data_dir)?;
        transport.serve_joins(join_handler.clone());
        let (quic, refusal) = (Arc::clone(&transport), transport.removal());
        let transport = with_detours(&config, &host, transport, faults.map(|faults| faults.mesh));
        let node = member.data_dir.identity().node_id();
        let gateway = Gateway {
            node,
            incarnation: member.data_dir.starts(),
        };
        let groups = Arc::new(Groups::default());
        let (wal, env) = environment::open(
            &config,
            &host,
            &serving,
            &member,
            (&transport, &groups),
            places.open_parts,
        )
        .await?;
        if config.trust_clock {
            env.clocks().trust_own();
        }
        groups.serve(&*transport);
        let (committer, commit_task) = Committer::new(Arc::clone(&env));
        drop(host.spawn.spawn("group-commit", commit_task));
        let addresses =
            members::follow_addresses(Arc::clone(&env), host.clone(), Arc::clone(&transport));
        drop(host.spawn.spawn("addresses", Box::pin(addresses)));
        let seek = seek::run(
            Arc::clone(&env),
            host.clone(),
            Arc::clone(&quic),
            config.join.clone(),
        );
        drop(host.spawn.spawn("seek", Box::pin(seek)));
        let admitted = keys::follow_admitted(
            env.storage().clone(),
            admitted_keys(&member),
            Arc::clone(&quic),
        );
        drop(host.spawn.spawn("admitted-keys", Box::pin(admitted)));
        let keys = KeyManager::new(
            Arc::clone(&env),
            host.clone(),
            Arc::clone(&quic),
            Arc::clone(&join_handler),
            &member.data_dir,
        )?;
        keys.serve(&*transport);
        let certificate = certificate::follow(
            Arc::clone(&tls),
            Arc::clone(&env),
            Arc::clone(&keys),
            host.clone(),
        );
        drop(host.spawn.spawn("certificate", Box::pin(certificate)));
        let level = level::follow(env.storage().clone(), quic);
        drop(host.spawn.spawn("level", Box::pin(level)));
        env.share_commits(committer.clone());
        env.serve();
        let location = location::Location::new(&config, gateway);
        let place = environment::NodeAnnouncement {
            gateway,
            mesh_addr: advertised,
            sql_addr: front.sql.to_string(),
            http_addr: front.http.to_string(),
            version: config.announced_version(),
            location: location.clone(),
        };
        let mut removal = Removal::new(&env, &host, refusal);
        let introduction = NodeAnnouncer {
            env: &env,
            host: &host,
            serving: &serving,
            keys: &keys,
        };
        tokio::select! {
            biased;
            error = removal.wait() => return Err(error),
            introduced = introduction.run(&mut member, place) => introduced?,
        }
        join_handler.admit_with(Arc::new(EnvAdmission {
            env: Arc::clone(&env),
            keys: Arc::clone(&keys),
            generation: member.data_dir.identity().generation(),
        }));
        drop(host.spawn.spawn("keys", Box::pin(Arc::clone(&keys).run())));
        let Member { data_dir, .. } = member;

        node::maintenance::start(&env, &host, gateway);
        let read_points = ReadPoints::new(Arc::clone(&env));
        let clusters = Clusters::start(ClusterDependencies {
            env: Arc::clone(&env),
            host: host.clone(),
            wal: Arc::clone(&wal),
            snapshots: data_dir.snapshots(),
            election: election(&config),
            transport: Arc::clone(&transport),
            groups: Arc::clone(&groups),
            memory: Some(NodeMemory::open(
                &host,
                data_dir.path(),
                config.memory_limit_bytes(),
                views::open(&config, &data_dir, env.files())?,
            )),
        });
        let neighbours = Neighbours::new(
            Arc::clone(&env),
            host.clone(),
            Arc::clone(&transport),
            stopping.clone(),
            fatal_hook(),
        );
        let place = placement::run(
            Arc::clone(&env),
            host.clone(),
            Arc::clone(&neighbours),
            Arc::clone(&clusters),
        );
        let move_leaders = leadership::run(Arc::clone(&env), Arc::clone(&clusters));
        let (adapter, forget_task) = Adapter::new(
            config.clone(),
            host.clone(),
            Arc::clone(&env),
            Arc::clone(&read_points),
            committer,
            clusters,
            Arc::clone(&neighbours),
            gateway,
            stopping,
        );
        adapter.set_keys(Arc::clone(&keys));
        let spawn = |name, future| drop(host.spawn.spawn(name, future));
        spawn("read-points", read_points.run());
        spawn("forget-sessions", Box::pin(forget_task));
        spawn("time", Box::pin(Arc::clone(&env).keep_time()));
        spawn("report", Box::pin(Arc::clone(&env).report()));
        spawn("neighbours", Box::pin(Arc::clone(&neighbours).run()));
        let keep_members = members::run(Arc::clone(&env), host.clone(), Arc::clone(&neighbours));
        spawn("members", Box::pin(keep_members));
        spawn(
            "raise-level",
            Box::pin(level::run(Arc::clone(&env), host.clone())),
        );
        let announce = location::announce(location, Arc::clone(&env), host.clone());
        spawn("location", Box::pin(announce));
        let end_leases = leases::run(Arc::clone(&env), host.clone(), neighbours);
        spawn("leadership", Box::pin(move_leaders));
        spawn("leases", Box::pin(end_leases));
        spawn("placement", Box::pin(place));
        spawn(
            "provision",
            Box::pin(provision::run(Arc::clone(&adapter), orchestrator)),
        );
        adapter.serve(&*transport);
        spawn(
            "monitoring",
            Box::pin(session::monitoring::run(Arc::clone(&adapter))),
        );
        let open = Arc::clone(&adapter);
        let keep = lease::keep(
            move |last_ts| open.leases().oldest(last_ts),
            Arc::clone(&env),
            gateway,
            Arc::clone(&host.clock),
        );
        spawn("lease", Box::pin(keep));
        spawn(
            "sources",
            Box::pin(crate::generator::run(Arc::clone(&adapter))),
        );
        spawn(
            "connectors",
            Box::pin(connector::run(
                Arc::clone(&adapter),
                connector::RunnerThreads::Own,
            )),
        );
        spawn("expiry", Box::pin(crate::expiry::run(Arc::clone(&adapter))));
        let refused = session::login::refused::run_reporter(Arc::clone(&adapter));
        spawn("refused-logins", Box::pin(refused));
        let follow_roles = session::login::follow_roles(Arc::clone(&adapter));
        spawn("roles", Box::pin(follow_roles));
        spawn(
            "replans",
            Box::pin(crate::replan::run(Arc::clone(&adapter))),
        );

        if let Some(password) = first_password {
            let set = Box::pin(passwords::set_first(Arc::clone(&adapter), password));
            if env.has_feature(Feature::AccessControl) {
                set.await
            } else {
                // The node has to serve until the others have started this release, too.
                spawn("first-password", set)
            }
        }
        passwords::check(&adapter)?;
        let data_dir = Arc::new(Mutex::new(data_dir));
        let mark = level::mark(env.storage().clone(), host.clone(), Arc::clone(&data_dir));
        drop(host.spawn.spawn("mark-level", Box::pin(mark)));

        let banner = Banner {
            data_dir: config.data_dir.clone(),
            sql: front.sql,
            http: front.http,
            socket_dir,
            user: Some(env.storage().view())
                .filter(|state| !state.members().is_pool_node(env.node()))
                .map(|state| passwords::first_superuser(state.catalog()).to_owned()),
        };
        certificate::renew(&tls, &env, &keys, &host);
        front.serve(Arc::clone(&adapter));
        Ok((
            Server {
                adapter,
                wal,
                transport,
                _data_dir: data_dir,
                stop,
                removal,
            },
            banner,
        ))
    }

    /// Waits until this node is no longer part of its environment, and returns advice for the user.
    /// The node must be stopped then.
    pub async fn removed(&self) -> anyhow::Error {
        self.removal.clone().wait().await
    }

    /// Makes /readyz return 503, and continues to serve for `--drain-seconds`.
    pub async fn drain(&self) {
        let config = self.adapter.config();
        let host = self.adapter.host();
        self.adapter.begin_draining();
        let seconds = config.drain_seconds;
        if seconds > 0 {
            tracing::info!(
                seconds,
                "draining: /readyz returns 503, statements are still served"
            );
            host.clock.sleep(Duration::from_secs(seconds.into())).await;
        }
    }

    /// Transfers leaderships, ends sessions with 57P01, stops the groups and closes the log.
    pub async fn stop(self) {
        self.adapter.begin_draining();
        let _ = self.stop.send(true);
        // Comes first, so that writers on other nodes need not wait for an election.
        tokio::join!(
            self.adapter.env().hand_over(),
            self.adapter.clusters().hand_over()
        );
        self.adapter.sessions().stop();
        let clock = &self.adapter.host().clock;
        let all_ended = async {
            while !self.adapter.sessions().known().is_empty() {
                clock.sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::select! {
            biased;
            () = all_ended => {}
            () = clock.sleep(DRAIN) => tracing::warn!("some sessions did not end in time"),
        }
        // Otherwise the numbers of sequences would have a gap.
        tokio::select! {
            biased;
            () = self.adapter.sequences().release_all() => {}
            () = clock.sleep(self.adapter.env().with_round_trips(RETURN_WITHIN)) => {}
        }
        self.adapter.clusters().shutdown().await;
        self.adapter.env().shutdown().await;
        self.transport.close("the node is stopping").await;
        self.wal.close();
    }
}

/// Keeps only the ports for clients open, to tell why this node does not serve. Never returns `Ok`.
pub async fn serve_refusal(config: &Config, reason: &str) -> Result<()> {
    let (host, serving) = (Host::real(), StartupStatus::default());
    serving.waits(reason);
    let (_stop, stopping) = watch::channel(false);
    ClientListeners::open(
        &host,
        open_ports(config, &host, None).await?,
        serving,
        stopping,
    )?;
    std::future::pending().await
}

/// Opens this node's UDP port.
fn bind_mesh(config: &Config) -> Result<UdpSocket> {
    let addr = config.mesh_addr;
    mesh::bind(addr).map_err(|error| cannot_bind("--mesh-addr", addr, error))
}

/// Starts the connections to other nodes.
fn start_mesh(
    config: &Config,
    host: &Host,
    member: &Member,
    socket: UdpSocket,
) -> Result<Arc<QuicTransport>> {
    let identity = member.data_dir.identity();
    let name = NodeName {
        environment: EnvironmentId(identity.environment_id()),
        node: identity.node_id(),
    };
    let identity = mesh::Identity {
        name,
        generation: identity.generation(),
        incarnation: member.data_dir.starts(),
        process: host.rng.next_u64(),
    };
    let mut quic = QuicConfig::new(config.mesh_addr, identity, member.credentials.clone());
    quic.timing = timing(config);
    quic.admitted = Some(admitted_keys(member));
    let transport = QuicTransport::start_on(socket, quic, host.clone())
        .with_context(|| format!("cannot listen on --mesh-addr {}", config.mesh_addr))?;
    Ok(Arc::new(transport))
}

/// The keys of the nodes that this one was told of when it was admitted.
fn admitted_keys(member: &Member) -> AdmittedKeys {
    let nodes = member.peers.nodes.iter();
    nodes
        .map(|(node, peer)| (*node, peer.public_key.clone()))
        .collect()
}

/// Adds detours around broken links to the transport, and fault injection if it is enabled.
fn with_detours(
    config: &Config,
    host: &Host,
    transport: Arc<QuicTransport>,
    faults: Option<Arc<Faults>>,
) -> Arc<dyn Transport> {
    let transport: Arc<dyn Transport> = match faults {
        None => transport,
        Some(faults) => Arc::new(FaultTransport::new(transport, faults, host.clone())),
    };
    let patience = timing(config).keep_alive;
    Arc::new(DetourTransport::new(transport, host.clone(), patience))
}

async fn open_ports(config: &Config, host: &Host, faults: Option<FaultInjectors>) -> Result<Ports> {
    let sql = bind("--sql-addr", config.sql_addr)?;
    let http = bind("--http-addr", config.http_addr)?;
    Ok(Ports {
        tls: Arc::new(certificate::open(config, host)?),
        sockets: Socket::open(config.socket_dir.as_deref(), sql.local_addr()?.port()).await?,
        sql,
        http,
        places: DescriptorBudget::take(config.memory_limit_bytes())?,
        http_hosts: config.http_hosts.clone(),
        http_origins: config.http_origins.clone(),
        proxies: config.proxy_protocol_from.clone().into(),
        http_proxies: config.forwarded_headers_from.clone().into(),
        faults,
    })
}

/// When a node fails, all its clients connect to the others at once.
const LISTEN_BACKLOG: u32 = 4096;

fn bind(flag: &str, addr: SocketAddr) -> Result<TcpListener> {
    let socket = if addr.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    };
    let bound = socket.and_then(|socket| {
        socket.set_reuseaddr(true)?;
        socket.bind(addr)?;
        socket.listen(LISTEN_BACKLOG)
    });
    bound.map_err(|error| cannot_bind(flag, addr, error))
}

fn cannot_bind(flag: &str, addr: SocketAddr, error: std::io::Error) -> anyhow::Error {
    match error.kind() {
        std::io::ErrorKind::AddrInUse => anyhow!(
            "{flag} {addr} is in use by another process: stop it, or choose another port with {flag}"
        ),
        _ => anyhow!(error).context(format!("cannot listen on {flag} {addr}")),
    }
}

fn timing(config: &Config) -> Timing {
    match election(config) {
        Election::Lan => Timing::lan(),
        Election::Dev => Timing::dev(),
        Election::Wan => Timing::wan(),
    }
}

fn election(config: &Config) -> Election {
    match config.election.as_str() {
        "dev" => Election::Dev,
        "wan" => Election::Wan,
        _ => Election::Lan,
    }
}
