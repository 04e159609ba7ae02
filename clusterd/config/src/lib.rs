//! The configuration of one process: flags > environment > file > defaults, validated once.
//!
//! At start-up, the command line is parsed into [`StartArgs`], merged with the file, and validated
//! into a [`Config`], which is passed down.
//!
//! What this is not: no subcommands (crate `cli`), and no settings of SQL sessions (crate
//! `session`).

#![forbid(unsafe_code)]

mod size;

pub use size::SizeFlag;

use anyhow::{Context, Result, bail, ensure};
use catalog::size::ReplicaSize;
use clap::{Args, ValueEnum};
use repr::{Level, Network};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::net::ToSocketAddrs;
use std::path::PathBuf;
use tls::issue;

/// The default of `--log-filter`. `raft_inner` logs an error when openraft is called while its node
/// stops, so it is off; a core task that ends by itself is reported by crate `raft`, with the
/// reason.
const LOG_FILTER: &str = "info,openraft=error,openraft::raft::raft_inner=off";

// The groups of flags in `--help`.
const NODE: &str = "Node";
const ACCESS: &str = "Access";
const MESH: &str = "Mesh";
const POOL: &str = "Pool nodes";
const RESOURCES: &str = "Memory, disk and threads";

/// Every flag also exists as an environment variable (`CLUSTERD_DATA_DIR`) and as a key of the TOML
/// file (`data-dir`).
#[derive(Clone, Debug, Default, Args, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub struct StartArgs {
    /// Directory of this node's tables, views and log.
    #[arg(long, env = "CLUSTERD_DATA_DIR", help_heading = NODE)]
    pub data_dir: Option<PathBuf>,
    /// Address of the Postgres wire protocol.
    #[arg(long, env = "CLUSTERD_SQL_ADDR", value_parser = listen_addr)]
    #[arg(help_heading = NODE)]
    #[serde(deserialize_with = "listen_addr_of_file")]
    pub sql_addr: Option<SocketAddr>,
    /// Address of the console, SQL over HTTP, metrics and health checks.
    #[arg(long, env = "CLUSTERD_HTTP_ADDR", value_parser = listen_addr)]
    #[arg(help_heading = NODE)]
    #[serde(deserialize_with = "listen_addr_of_file")]
    pub http_addr: Option<SocketAddr>,
    /// Host names under which POST /sql answers besides localhost, separated by commas. Other names
    /// are refused, because a web page could use them to read the database of its visitor (DNS
    /// rebinding). Without this option all names are accepted on addresses other than loopback.
    #[arg(long, env = "CLUSTERD_HTTP_HOSTS", value_delimiter = ',')]
    #[arg(help_heading = ACCESS)]
    pub http_hosts: Option<Vec<String>>,
    /// Origins whose web pages may use POST /sql, GET /subscribe and GET /live with a token, such as
    /// `https://app.example.com`, separated by commas.
    #[arg(long, env = "CLUSTERD_HTTP_ORIGINS", value_delimiter = ',')]
    #[arg(help_heading = ACCESS)]
    pub http_origins: Option<Vec<String>>,
    /// UDP address for connections from other nodes. They must show a certificate of the
    /// environment, so it may be public.
    #[arg(long, env = "CLUSTERD_MESH_ADDR", value_parser = listen_addr)]
    #[arg(help_heading = MESH)]
    #[serde(deserialize_with = "listen_addr_of_file")]
    pub mesh_addr: Option<SocketAddr>,
    /// Address at which other nodes reach this one, if it is not --mesh-addr: host:port.
    #[arg(long, env = "CLUSTERD_ADVERTISE_ADDR", help_heading = MESH)]
    pub advertise_addr: Option<String>,
    /// The zone of this node, such as a data centre or a rack. Voters, copies of parts and replicas
    /// are spread over zones. An empty name means that the zone is unknown.
    #[arg(long, env = "CLUSTERD_ZONE", help_heading = MESH)]
    pub zone: Option<String>,
    /// Without --zone: the Kubernetes Node whose label topology.kubernetes.io/zone is the zone.
    #[arg(long, env = "CLUSTERD_ZONE_FROM_NODE", help_heading = MESH)]
    pub zone_from_node: Option<String>,
    /// Prefer this node as a voter and as the leader of ENV.
    #[arg(long, env = "CLUSTERD_PREFER_LEADER", help_heading = MESH)]
    pub prefer_leader: bool,
    /// Mesh addresses of nodes to form or join an environment with, separated by commas; a name may
    /// resolve to several. Later, nodes that have moved are searched for there.
    #[arg(long, env = "CLUSTERD_JOIN", value_delimiter = ',')]
    #[arg(help_heading = MESH)]
    pub join: Option<Vec<String>>,
    /// Form a new environment as soon as exactly this number of nodes with the same --join-token
    /// are connected.
    #[arg(long, env = "CLUSTERD_BOOTSTRAP_EXPECT", help_heading = MESH)]
    pub bootstrap_expect: Option<u32>,
    /// A token printed by `clusterd token new`.
    #[arg(long, env = "CLUSTERD_JOIN_TOKEN", hide_env_values = true)]
    #[arg(help_heading = MESH)]
    pub join_token: Option<String>,
    /// A file with the token. Unlike a flag it is not visible to other users of the machine. A new
    /// node waits for the file, and tries again when it changes.
    #[arg(long, env = "CLUSTERD_JOIN_TOKEN_FILE", help_heading = MESH)]
    pub join_token_file: Option<PathBuf>,
    /// What a node does that was removed from its environment, or whose --join-token-file is refused:
    /// exit, or wait and tell the reason at /readyz, so that it is not restarted in a loop.
    #[arg(long, env = "CLUSTERD_ON_REMOVAL", help_heading = MESH)]
    pub on_removal: Option<OnRemoval>,
    /// What starts the nodes of CLUSTERs that have a SIZE: none, process or kubernetes. Give all core
    /// nodes the same.
    #[arg(long, env = "CLUSTERD_ORCHESTRATOR", help_heading = POOL)]
    pub orchestrator: Option<OrchestratorKind>,
    /// Where `--orchestrator process` keeps its nodes, the same for all core nodes. By default,
    /// clusterd-pool beside the data directory.
    #[arg(long, env = "CLUSTERD_ORCHESTRATOR_DIR", help_heading = POOL)]
    pub orchestrator_dir: Option<PathBuf>,
    /// A further label of the objects that `--orchestrator kubernetes` creates: KEY=VALUE. May be repeated.
    #[arg(long, env = "CLUSTERD_ORCHESTRATOR_LABEL", value_delimiter = ',')]
    #[arg(help_heading = POOL)]
    pub orchestrator_label: Option<Vec<String>>,
    /// A SIZE for CLUSTERs, such as `big:memory=8GB,workers=4,cpu=4,disk=20GB,processes=1`. May be
    /// repeated, or separated by semicolons. Replaces the default sizes.
    #[arg(long, env = "CLUSTERD_REPLICA_SIZE", value_delimiter = ';')]
    #[arg(help_heading = POOL)]
    pub replica_size: Option<Vec<SizeFlag>>,
    /// How many pool nodes the replicas of all CLUSTERs may have, at most 100. Those that are being
    /// replaced come on top.
    #[arg(long, env = "CLUSTERD_POOL_NODES_MAX", help_heading = POOL)]
    pub pool_nodes_max: Option<u32>,
    /// Set by `--orchestrator process` for the nodes that it starts.
    #[arg(long, env = "CLUSTERD_SERVICE_DIR", hide = true)]
    #[serde(skip)]
    pub service_dir: Option<PathBuf>,
    /// Certificate of the SQL and HTTP ports in PEM form, followed by those of intermediate
    /// authorities. Read again when it changes. By default, the node uses one that it has issued
    /// with the environment's authority, which `clusterd ca export` prints.
    #[arg(long, env = "CLUSTERD_TLS_CERT", help_heading = ACCESS)]
    pub tls_cert: Option<PathBuf>,
    /// The private key of --tls-cert in PEM form.
    #[arg(long, env = "CLUSTERD_TLS_KEY", help_heading = ACCESS)]
    pub tls_key: Option<PathBuf>,
    /// Certificates of authorities in PEM form: SQL clients may show a certificate that one of them
    /// has signed.
    #[arg(long, env = "CLUSTERD_TLS_CLIENT_CA", help_heading = ACCESS)]
    pub tls_client_ca: Option<PathBuf>,
    /// Further host names and IP addresses in the certificate that the node issues, separated by
    /// commas. It always has the machine's host name, localhost and the addresses of the ports.
    #[arg(long, env = "CLUSTERD_TLS_NAMES", value_delimiter = ',')]
    #[arg(help_heading = ACCESS)]
    pub tls_names: Option<Vec<String>>,
    /// Networks of load balancers that send a header of the PROXY protocol, version 2, with the
    /// client's address, on the SQL and HTTP ports: 10.0.0.0/8, separated by commas. Connections
    /// from there are refused without one.
    #[arg(long, env = "CLUSTERD_PROXY_PROTOCOL_FROM", value_delimiter = ',')]
    #[arg(help_heading = ACCESS)]
    pub proxy_protocol_from: Option<Vec<Network>>,
    /// Networks of reverse proxies whose X-Forwarded-For and X-Forwarded-Proto are believed on the
    /// HTTP port: 10.0.0.0/8, separated by commas.
    #[arg(long, env = "CLUSTERD_FORWARDED_HEADERS_FROM", value_delimiter = ',')]
    #[arg(help_heading = ACCESS)]
    pub forwarded_headers_from: Option<Vec<Network>>,
    /// Directory of the Unix socket, or `none`. By default /var/run/postgresql and /tmp, where psql
    /// looks without -h, as far as the node may write there.
    #[arg(long, env = "CLUSTERD_SOCKET_DIR", help_heading = NODE)]
    pub socket_dir: Option<PathBuf>,
    /// A file whose first line becomes the password of the role clusterd, unless that has one.
    #[arg(long, env = "CLUSTERD_PASSWORD_FILE", help_heading = ACCESS)]
    pub password_file: Option<PathBuf>,
    /// Directory below which superusers may read and write files with COPY. Without it, they may
    /// not. The data directory is always excluded.
    #[arg(long, env = "CLUSTERD_FILES_DIR", help_heading = NODE)]
    pub files_dir: Option<PathBuf>,
    /// Timely workers per replica of a new CLUSTER.
    #[arg(long, env = "CLUSTERD_WORKERS", help_heading = RESOURCES)]
    pub workers: Option<u32>,
    /// Memory that this process may use, such as 4GB. Before it exceeds the limit, it gives up the
    /// newest view or query. By default, four fifths of the memory of the machine or of its control
    /// group; several nodes on one machine should get a share each.
    #[arg(long, env = "CLUSTERD_MEMORY_LIMIT", help_heading = RESOURCES)]
    pub memory_limit: Option<String>,
    /// Memory for blocks of tables and views on disk, such as 1GB. By default, a quarter of the memory
    /// limit.
    #[arg(long, env = "CLUSTERD_CACHE_BYTES", help_heading = RESOURCES)]
    pub cache_bytes: Option<String>,
    /// Size at which a table moves from memory to disk. By default, a sixteenth of the memory limit,
    /// and at most 128MB.
    #[arg(long, env = "CLUSTERD_TAIL_BYTES", help_heading = RESOURCES)]
    pub tail_bytes: Option<String>,
    /// The smallest tables on disk, up to this size in total, are on all nodes, and the others on
    /// three. By default, 4GB. The value of ENV's leader counts.
    #[arg(long, env = "CLUSTERD_EVERYWHERE_BYTES", help_heading = RESOURCES)]
    pub everywhere_bytes: Option<String>,
    /// Memory for the state of views, beyond which it moves to disk. By default, between a quarter and
    /// half of the memory limit, as far as it is free.
    #[arg(long, env = "CLUSTERD_VIEW_MEMORY_BYTES", help_heading = RESOURCES)]
    pub view_memory_bytes: Option<String>,
    /// Disk space for the state of views; 0 keeps it in memory. By default, half of the space that
    /// other files leave.
    #[arg(long, env = "CLUSTERD_VIEW_DISK_BYTES", help_heading = RESOURCES)]
    pub view_disk_bytes: Option<String>,
    /// Least time between two checkpoints, from which large views resume after a restart; 0 turns them
    /// off.
    #[arg(long, env = "CLUSTERD_CHECKPOINT_SECONDS", help_heading = RESOURCES)]
    pub checkpoint_seconds: Option<u32>,
    /// Election time-outs: lan for round trips up to 150 ms, dev for a busy laptop, or wan for up to
    /// 600 ms.
    #[arg(long, env = "CLUSTERD_ELECTION", help_heading = MESH)]
    pub election: Option<String>,
    /// How long a node continues to serve after SIGTERM while /readyz returns 503, so that a load
    /// balancer stops sending clients. A second SIGTERM ends the wait.
    #[arg(long, env = "CLUSTERD_DRAIN_SECONDS", help_heading = NODE)]
    pub drain_seconds: Option<u32>,
    /// Threads that decode what sources receive, 1 to 64. Each source uses one at a time. By
    /// default a quarter of the processors.
    #[arg(long, env = "CLUSTERD_CONNECTOR_THREADS", help_heading = RESOURCES)]
    pub connector_threads: Option<u32>,
    /// For how many seconds a node without contact to the others answers stale reads of roles that
    /// are no superusers: it does not hear what is revoked.
    #[arg(long, env = "CLUSTERD_STALE_RIGHTS_SECONDS")]
    #[arg(help_heading = ACCESS)]
    pub stale_rights_seconds: Option<u32>,
    /// Filter of log lines, in the syntax of tracing's EnvFilter.
    #[arg(long, env = "CLUSTERD_LOG_FILTER", help_heading = NODE)]
    pub log_filter: Option<String>,
    /// Announce no higher feature level than this. While any node does, the environment stays
    /// compatible with older releases, and nodes can be downgraded.
    #[arg(long, env = "CLUSTERD_HOLD_LEVEL", help_heading = MESH)]
    pub hold_level: Option<u32>,
    /// Accept clients from anywhere without TLS, and trust them until the role clusterd has a
    /// password: anyone who can reach the node has full access.
    #[arg(long, env = "CLUSTERD_INSECURE", help_heading = ACCESS)]
    pub insecure: bool,
    /// Accept this node's clock although it is more than 30 days ahead of the environment's time
    /// and no other node can confirm it: for a single node that was off for so long.
    #[arg(long, env = "CLUSTERD_TRUST_CLOCK", help_heading = MESH)]
    pub trust_clock: bool,
    /// Let no view answer a query that does not name it, unless a role, a database or a session sets
    /// clusterd.view_matching.
    #[arg(long, env = "CLUSTERD_NO_VIEW_MATCHING", help_heading = NODE)]
    pub no_view_matching: bool,
    /// For tests: allows POST /faults on the HTTP port to delay and drop messages between nodes,
    /// and to falsify this node's clock.
    #[arg(long, env = "CLUSTERD_FAULT_INJECTION", hide = true)]
    pub fault_injection: bool,
    /// TOML file with these settings.
    #[arg(long, env = "CLUSTERD_CONFIG", help_heading = NODE)]
    #[serde(skip)]
    pub config: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OrchestratorKind {
    None,
    Process,
    Kubernetes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OnRemoval {
    Exit,
    Wait,
}

/// Parses an address to listen on: `127.0.0.1:6875`, or a name of this host such as
/// `localhost:6875`.
fn listen_addr(text: &str) -> Result<SocketAddr, String> {
    let found = text.to_socket_addrs().map_err(|error| error.to_string())?;
    let found: Vec<SocketAddr> = found.collect();
    let first = found.iter().find(|at| at.is_ipv4()).or(found.first());
    first
        .copied()
        .ok_or_else(|| "the name has no address".to_owned())
}

fn listen_addr_of_file<'de, D>(field: D) -> Result<Option<SocketAddr>, D::Error>
where
    D: serde::Deserializer<'de>,
{
    let text = Option::<String>::deserialize(field)?;
    let at = text.as_deref().map(listen_addr).transpose();
    at.map_err(serde::de::Error::custom)
}

/// Validated configuration of a node.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Config {
    pub data_dir: PathBuf,
    pub sql_addr: SocketAddr,
    pub http_addr: SocketAddr,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub http_hosts: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub http_origins: Vec<String>,
    pub mesh_addr: SocketAddr,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advertise_addr: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone_from_node: Option<String>,
    #[serde(skip_serializing_if = "is_false")]
    pub prefer_leader: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub join: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrap_expect: Option<u32>,
    /// Not shown, because it is a secret.
    #[serde(skip)]
    pub join_token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub join_token_file: Option<PathBuf>,
    pub on_removal: OnRemoval,
    pub orchestrator: OrchestratorKind,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orchestrator_dir: Option<PathBuf>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub orchestrator_label: Vec<String>,
    #[serde(skip_serializing_if = "size::are_default")]
    pub replica_size: Vec<SizeFlag>,
    pub pool_nodes_max: u32,
    #[serde(skip)]
    pub service_dir: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_cert: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_key: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_client_ca: Option<PathBuf>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tls_names: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub proxy_protocol_from: Vec<Network>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub forwarded_headers_from: Vec<Network>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub socket_dir: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files_dir: Option<PathBuf>,
    pub workers: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_limit: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cache_bytes: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tail_bytes: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub everywhere_bytes: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub view_memory_bytes: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub view_disk_bytes: Option<String>,
    pub checkpoint_seconds: u32,
    pub election: String,
    pub drain_seconds: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connector_threads: Option<u32>,
    pub stale_rights_seconds: u32,
    pub log_filter: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold_level: Option<u32>,
    pub insecure: bool,
    #[serde(skip_serializing_if = "is_false")]
    pub trust_clock: bool,
    #[serde(skip_serializing_if = "is_false")]
    pub no_view_matching: bool,
    #[serde(skip_serializing_if = "is_false")]
    pub fault_injection: bool,
}

fn is_false(value: &bool) -> bool {
    !value
}

const WORKERS_MAX: u32 = 64;
/// Even a node without data needs part of this.
const MEMORY_LIMIT_BYTES_MIN: u64 = 64 << 20;
const DRAIN_SECONDS_MAX: u32 = 3600;
/// Maximum number of founders of an environment; more nodes can join later.
const FOUNDERS_MAX: u32 = 16;
/// During a resize there are twice as many, and an environment has at most 256 nodes.
const POOL_NODES_MAX: u32 = 100;
/// Maximum number of addresses in --join.
const JOIN_MAX: usize = 64;
/// A zone has to fit into a label of Kubernetes.
const ZONE_BYTES_MAX: usize = 63;
const HOST_NAME_BYTES_MAX: usize = 253;

impl StartArgs {
    /// Combines flags, file and defaults, and validates the result.
    pub fn resolve(self) -> Result<Config> {
        let file = match &self.config {
            None => StartArgs::default(),
            Some(path) => {
                let text = std::fs::read_to_string(path)
                    .with_context(|| format!("reading {}", path.display()))?;
                toml::from_str(&text).with_context(|| format!("in {}", path.display()))?
            }
        };
        let data_dir = self.data_dir.or(file.data_dir);
        let data_dir = data_dir.unwrap_or_else(|| PathBuf::from("./clusterd-data"));
        // Either token flag on the command line overrides both token settings of the file.
        let (join_token, join_token_file) =
            if self.join_token.is_some() || self.join_token_file.is_some() {
                (self.join_token, self.join_token_file)
            } else {
                (file.join_token, file.join_token_file)
            };

        let config = Config {
            data_dir,
            sql_addr: self
                .sql_addr
                .or(file.sql_addr)
                .unwrap_or_else(|| SocketAddr::from(([127, 0, 0, 1], 6875))),
            http_addr: self
                .http_addr
                .or(file.http_addr)
                .unwrap_or_else(|| SocketAddr::from(([127, 0, 0, 1], 6876))),
            http_hosts: self.http_hosts.or(file.http_hosts).unwrap_or_default(),
            http_origins: self.http_origins.or(file.http_origins).unwrap_or_default(),
            mesh_addr: self
                .mesh_addr
                .or(file.mesh_addr)
                .unwrap_or_else(|| SocketAddr::from(([127, 0, 0, 1], 2100))),
            advertise_addr: self.advertise_addr.or(file.advertise_addr),
            // Kubernetes turns a missing label into an empty variable.
            zone: [self.zone, file.zone]
                .into_iter()
                .flatten()
                .find(|zone| !zone.is_empty()),
            zone_from_node: self.zone_from_node.or(file.zone_from_node),
            prefer_leader: self.prefer_leader || file.prefer_leader,
            join: self.join.or(file.join).unwrap_or_default(),
            bootstrap_expect: self.bootstrap_expect.or(file.bootstrap_expect),
            join_token,
            join_token_file,
            on_removal: self
                .on_removal
                .or(file.on_removal)
                .unwrap_or(OnRemoval::Exit),
            orchestrator: self
                .orchestrator
                .or(file.orchestrator)
                .unwrap_or(OrchestratorKind::None),
            orchestrator_dir: self.orchestrator_dir.or(file.orchestrator_dir),
            orchestrator_label: self
                .orchestrator_label
                .or(file.orchestrator_label)
                .unwrap_or_default(),
            replica_size: self
                .replica_size
                .or(file.replica_size)
                .unwrap_or_else(size::defaults),
            pool_nodes_max: self.pool_nodes_max.or(file.pool_nodes_max).unwrap_or(16),
            service_dir: self.service_dir,
            tls_cert: self.tls_cert.or(file.tls_cert),
            tls_key: self.tls_key.or(file.tls_key),
            tls_client_ca: self.tls_client_ca.or(file.tls_client_ca),
            tls_names: self.tls_names.or(file.tls_names).unwrap_or_default(),
            proxy_protocol_from: self
                .proxy_protocol_from
                .or(file.proxy_protocol_from)
                .unwrap_or_default(),
            forwarded_headers_from: self
                .forwarded_headers_from
                .or(file.forwarded_headers_from)
                .unwrap_or_default(),
            socket_dir: self.socket_dir.or(file.socket_dir),
            password_file: self.password_file.or(file.password_file),
            files_dir: self.files_dir.or(file.files_dir),
            workers: self.workers.or(file.workers).unwrap_or(1),
            memory_limit: self.memory_limit.or(file.memory_limit),
            cache_bytes: self.cache_bytes.or(file.cache_bytes),
            tail_bytes: self.tail_bytes.or(file.tail_bytes),
            everywhere_bytes: self.everywhere_bytes.or(file.everywhere_bytes),
            view_memory_bytes: self.view_memory_bytes.or(file.view_memory_bytes),
            view_disk_bytes: self.view_disk_bytes.or(file.view_disk_bytes),
            checkpoint_seconds: self
                .checkpoint_seconds
                .or(file.checkpoint_seconds)
                .unwrap_or(10),
            election: self
                .election
                .or(file.election)
                .unwrap_or_else(|| "lan".to_owned()),
            drain_seconds: self.drain_seconds.or(file.drain_seconds).unwrap_or(0),
            connector_threads: self.connector_threads.or(file.connector_threads),
            stale_rights_seconds: self
                .stale_rights_seconds
                .or(file.stale_rights_seconds)
                .unwrap_or(30),
            log_filter: self
                .log_filter
                .or(file.log_filter)
                .unwrap_or_else(|| LOG_FILTER.to_owned()),
            hold_level: self.hold_level.or(file.hold_level),
            insecure: self.insecure || file.insecure,
            trust_clock: self.trust_clock || file.trust_clock,
            no_view_matching: self.no_view_matching || file.no_view_matching,
            fault_injection: self.fault_injection || file.fault_injection,
        };
        config.check()?;
        Ok(config)
    }
}

fn size_flag(flag: &str, text: &Option<String>) -> Result<Option<u64>> {
    let size = text.as_deref().map(planner::bytes_of);
    ensure!(
        size.is_none_or(|size| size.is_some_and(|size| size < 1 << 60)),
        "--{flag} must be a size such as 64MB"
    );
    Ok(size.flatten())
}

impl Config {
    pub fn replica_sizes(&self) -> impl Iterator<Item = &ReplicaSize> {
        self.replica_size.iter().map(|flag| &flag.0)
    }

    pub fn has_orchestrator(&self) -> bool {
        self.orchestrator != OrchestratorKind::None
    }

    /// The address at which other nodes reach this one. `bound` is the address on which its mesh
    /// listens; it contains the actual port if port 0 was requested.
    pub fn advertised(&self, bound: SocketAddr) -> String {
        match &self.advertise_addr {
            Some(address) => address.clone(),
            None => bound.to_string(),
        }
    }

    /// The value of `--memory-limit` in bytes.
    pub fn memory_limit_bytes(&self) -> Option<u64> {
        planner::bytes_of(self.memory_limit.as_deref()?)
    }

    /// The values of `--cache-bytes`, `--tail-bytes` and `--everywhere-bytes`.
    pub fn storage_bytes(&self) -> Result<[Option<u64>; 3]> {
        Ok([
            size_flag("cache-bytes", &self.cache_bytes)?,
            size_flag("tail-bytes", &self.tail_bytes)?,
            size_flag("everywhere-bytes", &self.everywhere_bytes)?,
        ])
    }

    /// The values of `--view-memory-bytes` and `--view-disk-bytes`.
    pub fn view_bytes(&self) -> Result<[Option<u64>; 2]> {
        Ok([
            size_flag("view-memory-bytes", &self.view_memory_bytes)?,
            size_flag("view-disk-bytes", &self.view_disk_bytes)?,
        ])
    }

    /// The release that is announced to other nodes.
    pub fn announced_version(&self) -> String {
        let release = env!("CARGO_PKG_VERSION");
        match self.hold_level {
            Some(level) => Level(level).hold(release),
            None => release.to_owned(),
        }
    }

    /// A port for clients that does not listen on loopback, by its flag.
    pub fn public_port(&self) -> Option<(&'static str, SocketAddr)> {
        let ports = [
            ("--sql-addr", self.sql_addr),
            ("--http-addr", self.http_addr),
        ];
        ports.into_iter().find(|(_, at)| !at.ip().is_loopback())
    }

    /// Why the node cannot serve unless a role of its environment has a password.
    pub fn public_without_password(&self) -> Option<String> {
        let (flag, addr) = self.public_port()?;
        let has_way_in = self.password_file.is_some() || self.tls_client_ca.is_some();
        (!self.insecure && !has_way_in).then(|| {
            format!(
                "{flag} {addr} is not a loopback address, and no role has a password. Give --password-file, \
                 or --insecure if anyone who can reach it should have full access"
            )
        })
    }

    fn check_mesh(&self) -> Result<()> {
        for (flag, address) in self
            .join
            .iter()
            .map(|address| ("--join", address))
            .chain(self.advertise_addr.iter().map(|a| ("--advertise-addr", a)))
        {
            ensure!(
                is_host_and_port(address),
                "{flag} must be host:port, not {address:?}"
            );
        }
        ensure!(
            self.join.len() <= JOIN_MAX,
            "--join takes {JOIN_MAX} addresses at most"
        );
        ensure!(
            self.join_token.is_none() || self.join_token_file.is_none(),
            "give either --join-token or --join-token-file"
        );
        // A member needs no token any more.
        let reads_token =
            self.join_token_file.is_some() && !self.data_dir.join(bootstrap::IDENTITY).exists();
        if self.join.is_empty() {
            ensure!(
                self.bootstrap_expect.is_none() && self.join_token.is_none() && !reads_token,
                "--bootstrap-expect and --join-token belong to --join, which says where the other nodes are"
            );
            return Ok(());
        }
        ensure!(
            self.advertise_addr.is_some() || !self.mesh_addr.ip().is_unspecified(),
            "--mesh-addr {} stands for every address of this machine: set --advertise-addr to the one that other nodes can reach",
            self.mesh_addr
        );
        if let Some(expect) = self.bootstrap_expect {
            ensure!(
                (1..=FOUNDERS_MAX).contains(&expect),
                "--bootstrap-expect must be between 1 and {FOUNDERS_MAX}; more nodes join later"
            );
        }
        Ok(())
    }

    fn check_zone(&self) -> Result<()> {
        for (flag, name, bytes_max) in [
            ("--zone", &self.zone, ZONE_BYTES_MAX),
            (
                "--zone-from-node",
                &self.zone_from_node,
                HOST_NAME_BYTES_MAX,
            ),
        ] {
            let Some(name) = name else { continue };
            ensure!(
                name.len() <= bytes_max && is_label(name),
                "{flag} takes up to {bytes_max} letters and digits, with - _ or . between them, not {name:?}"
            );
        }
        Ok(())
    }

    fn check_tls(&self) -> Result<()> {
        ensure!(
            self.tls_cert.is_some() == self.tls_key.is_some(),
            "--tls-cert and --tls-key belong together: give both or neither"
        );
        ensure!(
            self.tls_cert.is_none() || self.tls_names.is_empty(),
            "--tls-names is for the certificate that the node issues, not for the one in --tls-cert"
        );
        for name in &self.tls_names {
            ensure!(
                issue::is_name(name),
                "--tls-names takes host names and IP addresses, not {name:?}"
            );
        }
        Ok(())
    }

    fn check_orchestrator(&self) -> Result<()> {
        ensure!(
            !self.has_orchestrator()
                || self.advertise_addr.is_some()
                || !self.mesh_addr.ip().is_unspecified(),
            "pool nodes cannot connect to --mesh-addr {}: set --advertise-addr",
            self.mesh_addr
        );
        ensure!(
            self.pool_nodes_max <= POOL_NODES_MAX,
            "--pool-nodes-max must be at most {POOL_NODES_MAX}"
        );
        for label in &self.orchestrator_label {
            ensure!(
                label
                    .split_once('=')
                    .is_some_and(|(key, _)| !key.is_empty()),
                "--orchestrator-label must be KEY=VALUE, not {label:?}"
            );
        }
        let mut names = std::collections::BTreeSet::new();
        for size in self.replica_sizes() {
            ensure!(
                names.insert(&size.name),
                "--replica-size defines {} twice",
                size.name
            );
        }
        Ok(())
    }

    fn check(&self) -> Result<()> {
        self.check_orchestrator()?;
        self.check_mesh()?;
        self.check_zone()?;
        self.check_tls()?;
        if let Some(dir) = &self.files_dir {
            ensure!(
                dir.is_dir(),
                "--files-dir {} is not a directory",
                dir.display()
            );
        }
        ensure!(
            (1..=WORKERS_MAX).contains(&self.workers),
            "--workers must be between 1 and {WORKERS_MAX}"
        );
        for origin in &self.http_origins {
            let host = origin.split_once("://").map_or("", |(_, host)| host);
            ensure!(
                !host.is_empty() && !host.contains(['/', '*', ' ']),
                "--http-origins {origin}: an origin is a scheme, a host and perhaps a port, without a path or wildcards"
            );
        }
        let limit = self.memory_limit_bytes();
        self.view_bytes()?;
        let [cache, tail, _] = self.storage_bytes()?;
        ensure!(
            limit.is_none() || cache.max(tail) < limit,
            "--cache-bytes and --tail-bytes must be less than --memory-limit"
        );
        ensure!(
            self.memory_limit.is_none() || limit >= Some(MEMORY_LIMIT_BYTES_MIN),
            "--memory-limit must be a size such as 4GB, and at least {}MB",
            MEMORY_LIMIT_BYTES_MIN >> 20
        );
        ensure!(
            self.connector_threads.is_none_or(|n| (1..=64).contains(&n)),
            "--connector-threads must be from 1 to 64"
        );
        ensure!(
            self.drain_seconds <= DRAIN_SECONDS_MAX,
            "--drain-seconds must be at most {DRAIN_SECONDS_MAX}"
        );
        if !["lan", "dev", "wan"].contains(&self.election.as_str()) {
            bail!(
                "--election must be lan, dev or wan, not {:?}",
                self.election
            );
        }
        // Only the log tells whether an existing environment has passwords.
        let is_founder = self.join.is_empty() || self.bootstrap_expect.is_some();
        if let Some(refusal) = self.public_without_password()
            && is_founder
        {
            ensure!(self.data_dir.join(bootstrap::IDENTITY).exists(), refusal);
        }
        Ok(())
    }
}

fn is_host_and_port(address: &str) -> bool {
    address
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

fn is_label(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric();
    name.starts_with(is_plain)
        && name.ends_with(is_plain)
        && name.chars().all(|c| is_plain(c) || "-_.".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Cli {
        #[command(flatten)]
        start: StartArgs,
    }

    #[test]
    fn public_address_needs_the_spelled_out_flag() {
        let args = StartArgs {
            sql_addr: Some("0.0.0.0:6875".parse().unwrap()),
            ..Default::default()
        };
        assert!(
            args.clone()
                .resolve()
                .unwrap_err()
                .to_string()
                .contains("--insecure")
        );
        assert!(
            StartArgs {
                insecure: true,
                ..args
            }
            .resolve()
            .is_ok()
        );
    }

    #[test]
    fn a_clean_stop_logs_no_error_of_openraft() {
        use tracing::{Level, enabled, subscriber::with_default};
        let filter = tracing_subscriber::EnvFilter::new(LOG_FILTER);
        let log = tracing_subscriber::fmt().with_env_filter(filter).finish();
        with_default(log, || {
            assert!(!enabled!(target: "openraft::raft::raft_inner", Level::ERROR));
            assert!(enabled!(target: "openraft::core", Level::ERROR));
            assert!(enabled!(target: "mesh", Level::INFO));
        });
    }

    #[test]
    fn an_address_may_be_a_name() {
        let local = Ok("127.0.0.1:6875".parse().unwrap());
        assert_eq!(listen_addr("localhost:6875"), local);
        assert_eq!(listen_addr("127.0.0.1:6875"), local);
        let file: StartArgs = toml::from_str("sql-addr = 'localhost:6875'").unwrap();
        assert_eq!(file.sql_addr, local.ok());
        assert!(listen_addr("localhost").is_err());
    }

    #[test]
    fn a_memory_limit_is_a_size() {
        let limited = |size: &str| StartArgs {
            memory_limit: Some(size.to_owned()),
            ..Default::default()
        };
        let config = limited("2 GB").resolve().unwrap();
        assert_eq!(config.memory_limit_bytes(), Some(2 << 30));
        for wrong in ["2 apples", "", "1MB"] {
            let error = limited(wrong).resolve().unwrap_err().to_string();
            assert!(error.contains("--memory-limit"), "{wrong}: {error}");
        }
    }

    #[test]
    fn flags_win_over_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("c.toml");
        std::fs::write(&file, "workers = 3\nelection = \"dev\"\n").unwrap();
        let args = StartArgs {
            workers: Some(2),
            config: Some(file),
            ..Default::default()
        };
        let config = args.resolve().unwrap();
        assert_eq!((config.workers, config.election.as_str()), (2, "dev"));
    }

    #[test]
    fn unknown_keys_of_the_file_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("c.toml");
        std::fs::write(&file, "wrkers = 3\n").unwrap();
        assert!(
            StartArgs {
                config: Some(file),
                ..Default::default()
            }
            .resolve()
            .is_err()
        );
    }

    #[test]
    fn a_join_token_may_be_in_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");

        let args = StartArgs {
            join: Some(vec!["a:1".to_owned()]),
            join_token_file: Some(path.clone()),
            data_dir: Some(dir.path().to_owned()),
            ..Default::default()
        };
        let config = args.clone().resolve().unwrap();
        assert_eq!(config.join_token_file, Some(path));
        let both = StartArgs {
            join_token: Some("join_y".to_owned()),
            ..args.clone()
        };
        assert!(both.resolve().is_err());
        let args = StartArgs { join: None, ..args };
        assert!(args.clone().resolve().is_err());
        std::fs::write(dir.path().join(bootstrap::IDENTITY), "").unwrap();
        assert_eq!(args.resolve().unwrap().join_token, None);
    }

    #[test]
    fn tls_flags_are_validated() {
        let words = |line: &str| {
            let words = std::iter::once("clusterd").chain(line.split(' '));
            Cli::try_parse_from(words).unwrap().start.resolve()
        };
        let config = words("--tls-names db.example,*.db.example,10.0.0.7,::1 --tls-client-ca c");
        assert_eq!(config.unwrap().tls_names.len(), 4);
        assert!(words("--tls-cert c --tls-key k").is_ok());
        for (line, hint) in [
            ("--tls-cert c", "--tls-key"),
            ("--tls-key k", "--tls-cert"),
            ("--tls-cert c --tls-key k --tls-names a", "--tls-names"),
            ("--tls-names a:1", "a:1"),
            ("--tls-names a,,b", "--tls-names"),
            ("--tls-names https://a", "--tls-names"),
        ] {
            let error = words(line).unwrap_err().to_string();
            assert!(error.contains(hint), "{line}: {error}");
        }
    }

    #[test]
    fn load_balancers_are_networks() {
        let file = "proxy-protocol-from = ['10.0.0.0/8', 'fd00::1']";
        let args: StartArgs = toml::from_str(file).unwrap();
        let config = args.resolve().unwrap();
        let shown = toml::to_string(&config).unwrap();
        let wanted = r#"proxy-protocol-from = ["10.0.0.0/8", "fd00::1/128"]"#;
        assert!(shown.contains(wanted), "{shown}");
        let flag = ["clusterd", "--proxy-protocol-from", "10.0.0.1/8"];
        let error = Cli::try_parse_from(flag).unwrap_err().to_string();
        assert!(error.contains("the network is 10.0.0.0/8"), "{error}");
    }

    #[test]
    fn join_flags_are_validated() {
        let words = |line: &str| {
            let words = std::iter::once("clusterd").chain(line.split(' '));
            Cli::try_parse_from(words).unwrap().start.resolve()
        };
        let config = words("--join a:1,b:2 --bootstrap-expect 3 --join-token T").unwrap();
        assert_eq!(config.join, ["a:1", "b:2"]);
        assert_eq!(config.bootstrap_expect, Some(3));
        assert!(!toml::to_string(&config).unwrap().contains("token"));
        let bound = "127.0.0.1:7".parse().unwrap();
        assert_eq!(config.advertised(bound), "127.0.0.1:7");
        let config = words("--advertise-addr db1:2100").unwrap();
        assert_eq!(config.advertised(bound), "db1:2100");
        for (line, hint) in [
            ("--join a", "host:port"),
            ("--join a:1,:2", "host:port"),
            ("--advertise-addr a:70000", "host:port"),
            ("--join-token T", "--join"),
            ("--bootstrap-expect 3", "--join"),
            ("--join a:1 --bootstrap-expect 0", "--bootstrap-expect"),
            ("--join a:1 --mesh-addr 0.0.0.0:2100", "--advertise-addr"),
        ] {
            let error = words(line).unwrap_err().to_string();
            assert!(error.contains(hint), "{line}: {error}");
        }
        assert!(words("--mesh-addr 0.0.0.0:2100").is_ok());
    }
}
