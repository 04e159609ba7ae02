//! `clusterd demo`: starts several nodes on this machine for a first look.

use super::client::{self, RoleArgs};
use anyhow::{Context, Result, bail, ensure};
use bootstrap::Token;
use clap::Args;
use host::{Disk, Host, Memory, OpenMode, RealDisk};
use node::replica::memory::default_limit;
use serde::{Deserialize, Serialize};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

/// Maximum number of nodes; more would not show anything new.
const NODES_MAX: u32 = 9;
/// Time for the nodes to form an environment.
const FORM_WITHIN: Duration = Duration::from_secs(60);
/// Interval at which nodes are polled.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// Time for the nodes to stop before they are killed.
const STOP_WITHIN: Duration = Duration::from_secs(30);

const MEMORY_LIMIT: &str = "CLUSTERD_MEMORY_LIMIT";

/// Sample objects. Each statement does nothing if its object already exists.
const SHOWN: [&str; 2] = [
    "CREATE SOURCE IF NOT EXISTS ticks FROM LOAD GENERATOR COUNTER (TICK INTERVAL '100ms')",
    "CREATE MATERIALIZED VIEW IF NOT EXISTS ticks_by_digit AS SELECT counter % 10 AS digit, count(*) AS ticks FROM ticks GROUP BY counter % 10",
];

#[derive(Clone, Debug, Args)]
pub struct DemoArgs {
    /// How many nodes to start.
    #[arg(long, default_value_t = 3)]
    pub nodes: u32,
    /// Over how many of them each replica is spread. A new demo has 1 by default.
    #[arg(long)]
    pub processes: Option<u32>,
    /// Where to keep their data. By default, a temporary directory that is removed at the end.
    #[arg(long)]
    pub data_dir: Option<PathBuf>,
    #[command(flatten)]
    ports: PortArgs,
}

/// Each port is the first free one from these numbers on. A demo that is restarted with the same
/// --data-dir keeps its ports.
#[derive(Clone, Copy, Debug, Args)]
struct PortArgs {
    /// SQL port of the first node; the others get the next free ones.
    #[arg(long, default_value_t = 6875)]
    sql_port: u16,
    /// HTTP port of the first node.
    #[arg(long, default_value_t = 7875)]
    http_port: u16,
    /// Port of the first node for traffic between nodes (UDP).
    #[arg(long, default_value_t = 2100)]
    mesh_port: u16,
}

/// The addresses of the nodes, stored in a file so that a restarted demo uses them again.
#[derive(Serialize, Deserialize)]
struct Places {
    nodes: Vec<Place>,
}

/// The addresses and directory of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Place {
    name: String,
    data_dir: PathBuf,
    sql: SocketAddr,
    http: SocketAddr,
    mesh: SocketAddr,
}

impl Place {
    /// The command that restarts this node, one of `nodes`. Everything else is in its data
    /// directory.
    fn start_line(&self, nodes: usize) -> String {
        let binary = std::env::current_exe();
        let binary = binary.map_or("clusterd".to_owned(), |path| path.display().to_string());
        let limit = memory_limit(nodes).map(|limit| format!(" --memory-limit {limit}"));
        format!(
            "{binary} --data-dir {} --sql-addr {} --http-addr {} --mesh-addr {} --orchestrator process{}",
            self.data_dir.display(),
            self.sql,
            self.http,
            self.mesh,
            limit.unwrap_or_default()
        )
    }
}

struct Node {
    place: Place,
    process: Child,
}

impl Drop for Node {
    fn drop(&mut self) {
        // The process may have ended already, which is fine.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub async fn run(args: DemoArgs) -> Result<()> {
    ensure!(
        (1..=NODES_MAX).contains(&args.nodes),
        "--nodes must be between 1 and {NODES_MAX}"
    );
    ensure!(
        args.processes.is_none_or(|n| (1..=args.nodes).contains(&n)),
        "--processes must be between 1 and the number of nodes, {}",
        args.nodes
    );
    let (dir, temporary) = match &args.data_dir {
        // The commands that are printed work in any directory.
        Some(dir) => (std::path::absolute(dir)?, false),
        None => (temporary_dir(), true),
    };
    let shown = demonstrate(&dir, &args).await;
    if temporary && is_in_use(&dir) {
        println!(
            "A node that was restarted by hand is still running: its data stay in {}",
            dir.display()
        );
    } else if temporary {
        let removed = std::fs::remove_dir_all(&dir);
        removed.with_context(|| format!("removing {}", dir.display()))?;
    }
    shown
}

fn temporary_dir() -> PathBuf {
    std::env::temp_dir().join(format!("clusterd-demo-{}", std::process::id()))
}

/// Whether a node that this process did not start is running in the directory.
fn is_in_use(dir: &Path) -> bool {
    let nodes = RealDisk.list_dirs(dir).unwrap_or_default();
    nodes.iter().any(|node| {
        let locked = RealDisk.lock(&dir.join(node).join(bootstrap::LOCK));
        locked.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    })
}

async fn demonstrate(dir: &Path, args: &DemoArgs) -> Result<()> {
    RealDisk
        .create_dir_all(dir)
        .with_context(|| format!("creating {}", dir.display()))?;
    let places = places(dir, args)?;
    let token = token(dir)?;
    println!("{} nodes in {}", args.nodes, dir.display());
    let start = |place: &Place| start(place, &places, &token);
    let mut nodes = places.iter().map(start).collect::<Result<Vec<Node>>>()?;
    let shown = async {
        let client = ready(&mut nodes).await?;
        if let Some(processes) = args.processes {
            spread(&client, processes).await?;
        }
        fill(&client).await?;
        print_hints(&nodes, args.processes.unwrap_or(1) as usize);
        attend(&mut nodes).await
    };
    let shown = tokio::select! {
        shown = shown => shown,
        stopped = stop_signal() => stopped,
    };
    stop(nodes).await;
    shown
}

/// The founders' token. It is stored in case the demo is restarted before its nodes have formed an
/// environment.
fn token(dir: &Path) -> Result<String> {
    let path = dir.join("token");
    if let Ok(token) = std::fs::read_to_string(&path) {
        return Ok(token);
    }
    let token = Token::bootstrap(&Host::real()).to_string();
    let file = RealDisk.open(&path, OpenMode::Truncate);
    let written = file.and_then(|file| file.write_at(0, token.as_bytes()));
    written.with_context(|| format!("writing {}", path.display()))?;
    Ok(token)
}

/// The addresses of an earlier demo in this directory, or free ports.
fn places(dir: &Path, args: &DemoArgs) -> Result<Vec<Place>> {
    let nodes = args.nodes;
    let path = dir.join("demo.toml");
    if let Ok(text) = std::fs::read_to_string(&path) {
        let known: Places =
            toml::from_str(&text).with_context(|| format!("in {}", path.display()))?;
        let count = known.nodes.len();
        ensure!(
            count == nodes as usize,
            "{} contains a demo of {count} nodes: give --nodes {count}, or another directory",
            dir.display()
        );
        return Ok(known.nodes);
    }
    let nodes = free_places(dir, args)?;
    let text = toml::to_string(&Places {
        nodes: nodes.clone(),
    })?;
    std::fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
    Ok(nodes)
}

/// Chooses free ports for each node.
fn free_places(dir: &Path, args: &DemoArgs) -> Result<Vec<Place>> {
    let PortArgs {
        sql_port,
        http_port,
        mesh_port,
    } = args.ports;
    let loopback = |port| SocketAddr::from(([127, 0, 0, 1], port));
    let tcp = |port: &u16| TcpListener::bind(loopback(*port)).is_ok();
    let udp = |port: &u16| UdpSocket::bind(loopback(*port)).is_ok();
    let count = args.nodes as usize;
    let sql: Vec<u16> = (sql_port..=u16::MAX).filter(tcp).take(count).collect();
    let http = (http_port..=u16::MAX).filter(|port| !sql.contains(port));
    let mut http = http.filter(tcp).map(loopback);
    let mut mesh = (mesh_port..=u16::MAX).filter(udp).map(loopback);
    let mut sql = sql.iter().copied().map(loopback);
    // Named with letters, because node numbers are assigned when the environment is formed.
    let place = |letter| {
        let name = format!("node-{letter}");
        let ports = (|| Some((sql.next()?, http.next()?, mesh.next()?)))();
        let (sql, http, mesh) = ports.context("this machine has no free ports")?;
        Ok(Place {
            data_dir: dir.join(&name),
            name,
            sql,
            http,
            mesh,
        })
    };
    ('a'..).take(count).map(place).collect()
}

/// Starts one node as a user would, except that its log goes to a file.
fn start(place: &Place, all: &[Place], token: &str) -> Result<Node> {
    let addresses: Vec<String> = all.iter().map(|place| place.mesh.to_string()).collect();
    let log_path = place.data_dir.with_extension("log");
    let log = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(&log_path);
    let log = log.with_context(|| format!("writing {}", log_path.display()))?;
    let binary = std::env::current_exe().context("looking for this program")?;
    let mut command = Command::new(binary);
    command
        .arg("start")
        .arg("--data-dir")
        .arg(&place.data_dir)
        .args(["--sql-addr", &place.sql.to_string()])
        .args(["--http-addr", &place.http.to_string()])
        .args(["--mesh-addr", &place.mesh.to_string()])
        .args(["--join", &addresses.join(",")])
        .args(["--bootstrap-expect", &all.len().to_string()])
        .args(["--orchestrator", "process"])
        .env("CLUSTERD_JOIN_TOKEN", token)
        .envs(memory_limit(all.len()).map(|limit| (MEMORY_LIMIT, limit)))
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        // Ctrl-C must reach only this process, which then stops the nodes in order.
        .process_group(0);
    let process = command.spawn().context("starting a node")?;
    Ok(Node {
        place: place.clone(),
        process,
    })
}

/// The memory limit of each node: the user's setting, or an equal share, because the nodes do not
/// know that they share a machine.
fn memory_limit(nodes: usize) -> Option<String> {
    if let Ok(said) = std::env::var(MEMORY_LIMIT) {
        return Some(said.replace(' ', ""));
    }
    let all = default_limit(&Memory::of_this_machine())?;
    let share = all / nodes as u64;
    Some(format!("{}MB", share >> 20))
}

/// Waits until every node answers a query; returns a connection to the first one.
async fn ready(nodes: &mut [Node]) -> Result<Client> {
    let role = RoleArgs {
        user: "clusterd".to_owned(),
        database: "clusterd".to_owned(),
        tls_ca: None,
    };
    let wait = async {
        let mut first = None;
        for node in nodes {
            let client = loop {
                check_alive(node)?;
                match client::connect(&node.place.sql.to_string(), &role).await {
                    Ok(client) if client::query(&client, "SELECT 1").await.is_ok() => break client,
                    Err(error) if error.is::<client::WrongPassword>() => return Err(error),
                    Ok(_) | Err(_) => {}
                }
                tokio::time::sleep(LOOK_AGAIN).await;
            };
            first.get_or_insert(client);
        }
        first.context("there are no nodes")
    };
    let waited = tokio::time::timeout(FORM_WITHIN, wait).await;
    waited.context("the nodes have not formed an environment in time; their logs say why")?
}

fn check_alive(node: &mut Node) -> Result<()> {
    if let Some(status) = node.process.try_wait()? {
        let log = node.place.data_dir.with_extension("log");
        let log = std::fs::read_to_string(log).unwrap_or_default();
        let last: Vec<&str> = log.lines().rev().take(5).collect();
        let last: Vec<&str> = last.into_iter().rev().collect();
        bail!("{} ended ({status}):\n{}", node.place.name, last.join("\n"));
    }
    Ok(())
}

/// Sets the processes of the default CLUSTER. A new environment refuses that until it has raised its
/// feature level.
async fn spread(client: &Client, processes: u32) -> Result<()> {
    let sql = format!("ALTER CLUSTER quickstart SET (PROCESSES {processes})");
    let until = tokio::time::Instant::now() + FORM_WITHIN;
    while let Err(error) = client.batch_execute(&sql).await {
        if error.code() != Some(&SqlState::FEATURE_NOT_SUPPORTED)
            || tokio::time::Instant::now() >= until
        {
            return Err(error).context(sql);
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
    Ok(())
}

async fn fill(client: &Client) -> Result<()> {
    for sql in SHOWN {
        client::query(client, sql)
            .await
            .with_context(|| sql.to_owned())?;
    }
    Ok(())
}

fn print_hints(nodes: &[Node], processes: usize) {
    for Node { place, process } in nodes {
        let pid = process.id();
        println!(
            "  {}  postgres://clusterd@{}/clusterd  http://{}/metrics  pid {pid}",
            place.name, place.sql, place.http
        );
    }
    let Some(first) = nodes.first() else {
        return;
    };
    let (ip, port) = (first.place.sql.ip(), first.place.sql.port());
    println!();
    println!(
        "The console is at http://{}/, and on every other node.",
        first.place.http
    );
    let addresses: Vec<SocketAddr> = nodes.iter().map(|node| node.place.sql).collect();
    println!("A source writes ten rows a second, and a view counts them. In another terminal:");
    println!("  {}", super::shell_line("clusterd", &addresses));
    println!("  \\live SELECT * FROM ticks_by_digit");
    println!("or: psql -h {ip} -p {port} -U clusterd clusterd -c 'SELECT * FROM ticks_by_digit'");
    if processes > 1 {
        println!("Each replica is spread over {processes} nodes. To see its processes:");
        println!("  SELECT * FROM mz_internal.mz_cluster_replica_processes;");
    }
    // Surviving the loss of a node takes a majority, and a second replica.
    if nodes.len() > 2 && nodes.len() >= 2 * processes {
        println!("To see the others continue, kill the node that the shell uses:");
        println!("  kill -9 {}", first.process.id());
        println!("and restart it in another terminal:");
        println!("  {}", first.place.start_line(nodes.len()));
    }
    println!();
    println!("Ctrl-C ends all of them.");
}

/// Returns when all nodes have ended. Nodes that were killed are reported, not restarted.
async fn attend(nodes: &mut [Node]) -> Result<()> {
    let count = nodes.len();
    let mut ended = vec![false; count];
    while ended.contains(&false) {
        for (node, ended) in nodes.iter_mut().zip(&mut ended) {
            if !*ended && let Some(status) = node.process.try_wait()? {
                *ended = true;
                println!("{} has ended ({status}). To restart it:", node.place.name);
                println!("  {}", node.place.start_line(count));
            }
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
    Ok(())
}

async fn stop_signal() -> Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate()).context("waiting for SIGTERM")?;
    // The terminal was closed; the nodes must not outlive it.
    let mut hang_up = signal(SignalKind::hangup()).context("waiting for SIGHUP")?;
    tokio::select! {
        _ = terminate.recv() => Ok(()),
        _ = hang_up.recv() => Ok(()),
        interrupted = tokio::signal::ctrl_c() => interrupted.context("waiting for SIGINT"),
    }
}

/// Stops the nodes with SIGTERM, and kills those that do not end in time.
async fn stop(mut nodes: Vec<Node>) {
    nodes.iter_mut().for_each(terminate);
    let ended = async {
        while nodes.iter_mut().any(is_running) {
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    };
    if tokio::time::timeout(STOP_WITHIN, ended).await.is_err() {
        eprintln!("clusterd: killing nodes that did not stop in time");
    }
}

fn is_running(node: &mut Node) -> bool {
    matches!(node.process.try_wait(), Ok(None))
}

fn terminate(node: &mut Node) {
    if is_running(node)
        && let Ok(pid) = libc::pid_t::try_from(node.process.id())
    {
        // SAFETY: kill(2) takes plain integers; the pid is that of our own child, which has not
        // been waited for.
        unsafe { libc::kill(pid, libc::SIGTERM) };
    }
}
