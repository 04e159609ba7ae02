//! Several nodes as one database, faults, and clients that go to another node with every operation.
//!
//! All workloads run at the same time; what each client asked and was answered is judged as it
//! comes, or at the end as one history. Between faults every node must answer again; at the end
//! every node must show all that was acknowledged, and hold nothing for statements that have ended.

pub mod conditions;
mod nemesis;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use harness::mesh::{Mesh, MeshError};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use crate::endpoint::Endpoint;
use crate::history;
use crate::history::check::{Verdict, analyze};
use crate::offloading::Offloading;
use crate::parts::Parts;
use crate::release::FeatureLevel;
use crate::release::LevelOption;
use crate::source::bank::UpstreamBank;
use crate::topology::Topology;
use crate::workloads::client::{Policy, Shared};
use crate::workloads::sockets;
use crate::workloads::{Workload, Workloads};
use conditions::Conditions;
use nemesis::{Field, Nemesis, processes};

/// Pause between two faults.
const SETTLE: Duration = Duration::from_millis(700);
/// An upgrade takes as long as five other faults, so by default only one of so many turns has one.
const TURNS_PER_UPGRADE: usize = 5;
/// How long what ended statements have left behind may stay.
const QUIET_WITHIN: Duration = Duration::from_secs(20);
/// How long the workloads may take to succeed again after the last fault.
const PROGRESS_WITHIN: Duration = Duration::from_secs(60);
/// Metrics that must be zero on every node when no statement runs.
const LEFT_BEHIND: [&str; 2] = ["clusterd_read_holds", "clusterd_pending_peeks"];
/// With `--parts`. The tables of the workloads are small.
const TAIL_BYTES: usize = 4 << 10;

#[derive(Args)]
pub struct Options {
    #[arg(long)]
    binary: PathBuf,
    /// The number of core nodes. 3 if not given; with --processes, enough for replicas of one process more.
    #[arg(long)]
    nodes: Option<usize>,
    /// The views have two replicas of so many processes.
    #[arg(long, conflicts_with_all = ["zones", "pool"])]
    processes: Option<usize>,
    /// The build that `upgrade` changes to, and from; a changed copy of the binary if not given.
    #[arg(long, requires = "processes")]
    other_binary: Option<PathBuf>,
    /// Faults follow each other for at least so long.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// So many faults, however long they take.
    #[arg(long, conflicts_with_all = ["seconds", "peace"])]
    faults: Option<usize>,
    /// Pauses, partitions and the time between faults are a quarter as long.
    #[arg(long)]
    brief: bool,
    /// Kinds of faults, separated by commas; all that suit the replicas if not given.
    #[arg(long, value_delimiter = ',')]
    nemesis: Vec<Nemesis>,
    /// Adds slow links and slow or hanging syncs to the default kinds of faults.
    #[arg(long, conflicts_with_all = ["nemesis", "peace"])]
    slow_faults: bool,
    /// The duration of each of those faults.
    #[arg(long, default_value_t = 8)]
    slow_seconds: u64,
    /// Where the nodes run, and so what cuts them off from each other.
    #[arg(long, value_enum, default_value_t = Network::Loopback)]
    network: Network,
    /// No faults at all, only clients.
    #[arg(long, conflicts_with = "nemesis")]
    peace: bool,
    /// Workloads, separated by commas; all if not given. Faults are judged by the tables of `bank`,
    /// so it is added unless there are none.
    #[arg(long, value_delimiter = ',')]
    workload: Vec<Workload>,
    #[command(flatten)]
    level: LevelOption,
    /// The nodes also follow a PostgreSQL server, whose load alternates between trickles and floods.
    #[arg(long)]
    source: bool,
    /// Clients of each workload.
    #[arg(long, default_value_t = 3)]
    clients: usize,
    /// Nodes with a majority must answer again within this after a fault, in milliseconds.
    #[arg(long, default_value_t = 2000)]
    recover_ms_max: u64,
    /// Where the nodes' data and a history that does not hold are kept; a temporary directory if
    /// not given.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// A new or empty directory for the history, its exports and the report.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    #[arg(long)]
    seed: Option<u64>,
    #[command(flatten)]
    parts: Parts,
    #[command(flatten)]
    offloading: Offloading,
    #[command(flatten)]
    topology: Topology,
    #[command(flatten)]
    conditions: Conditions,
}

impl Options {
    fn nodes(&self) -> usize {
        let enough = self
            .processes
            .map_or(3, |count| processes::REPLICAS * (count + 1));
        self.nodes.unwrap_or(enough)
    }

    fn kinds(&self) -> Vec<Nemesis> {
        if !self.nemesis.is_empty() {
            return self.nemesis.clone();
        }
        let all = Nemesis::value_variants().iter().copied();
        let is_added = |kind: &Nemesis| self.slow_faults && kind.is_slowness();
        all.filter(|kind| {
            kind.is_default(self.processes.is_some(), self.topology.has_zones()) || is_added(kind)
        })
        .collect()
    }

    /// Whether the run checks the progress of the nodes, for which it needs the tables of `bank`.
    fn checks_progress(&self) -> bool {
        !self.peace || self.conditions.is_slow()
    }

    fn workloads(&self, level: FeatureLevel) -> Vec<Workload> {
        let mut chosen = self.workload.clone();
        if chosen.is_empty() {
            chosen.extend(Workload::value_variants());
            chosen.retain(|workload| *workload != Workload::Views || self.processes.is_some());
            chosen
                .retain(|workload| *workload != Workload::Sockets || level != FeatureLevel::Below3);
        } else if self.checks_progress() {
            chosen.push(Workload::Bank);
        }
        chosen
    }

    /// Whether disks are set back, and so all of them at the end.
    fn sets_back(&self) -> bool {
        self.kinds().contains(&Nemesis::SetBack) && !self.peace
    }
}

/// What carries the packets between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Network {
    /// This machine's loopback; a wrapper in each node loses what is cut.
    Loopback,
    /// A network namespace for each node on one bridge; the kernel's packet filter drops what is
    /// cut. Needs root, iproute2 and nftables: without them the run fails.
    Namespaces,
    /// Namespaces, or loopback with a warning where the machine does not permit them.
    TryNamespaces,
}

pub async fn run(options: &Options) -> Result<()> {
    options.topology.validate(options.nodes(), options.source)?;
    ensure!(
        !options.topology.has_pool() || options.network == Network::Loopback,
        "pool nodes run only on loopback"
    );
    ensure!(
        options.nodes() >= processes::REPLICAS * options.processes.unwrap_or(1),
        "too few nodes for two replicas"
    );
    ensure!(
        !options.conditions.hangs_syncs()
            || !options.kinds().into_iter().any(Nemesis::delays_syncs),
        "--sync-hang-ms cannot be combined with faults that delay syncs"
    );
    options
        .out
        .as_deref()
        .map(history::create_dir)
        .transpose()?;
    let seed = options.seed.unwrap_or_else(rand::random);
    println!(
        "jepsen mesh: {} nodes, seed {seed} (replay with --seed {seed}; the faults follow it, the interleaving does not)",
        options.nodes()
    );
    let temporary = tempfile::tempdir()?;
    let dir = options
        .dir
        .clone()
        .unwrap_or_else(|| temporary.path().to_owned());
    let mut mesh = form(options, &dir).await?;
    let result = clients_and_faults(options, seed, &mut mesh, &dir).await;
    if result.is_err() {
        println!("the nodes printed (end):\n{}", mesh.output_ends());
        let kept = temporary.keep();
        println!(
            "data and histories are kept at {}",
            options.dir.as_ref().unwrap_or(&kept).display()
        );
    }
    result.with_context(|| format!("seed {seed}"))
}

async fn form(options: &Options, dir: &Path) -> Result<Mesh, MeshError> {
    let (binary, nodes) = (&options.binary, options.nodes());
    let change = || {
        let locate = options.topology.launcher();
        move |launch| {
            locate(
                options
                    .parts
                    .launch_in_mesh(launch, TAIL_BYTES, options.source),
            )
        }
    };
    let is_slow =
        options.conditions.is_slow() || options.kinds().into_iter().any(Nemesis::is_slowness);
    let link = is_slow.then(conditions::ordinary_link).transpose()?;
    let on_loopback = async || match link {
        Some(link) => Mesh::form_over(binary, dir, nodes, link, change()).await,
        None => Mesh::form_with(binary, dir, nodes, change()).await,
    };
    let formed = match options.network {
        Network::Loopback => return on_loopback().await,
        Network::Namespaces | Network::TryNamespaces => {
            Mesh::form_in_namespaces(binary, dir, nodes, link, change()).await
        }
    };
    match formed {
        Err(MeshError::Namespaces(why)) if options.network == Network::TryNamespaces => {
            let line = "!".repeat(100);
            println!(
                "{line}\nNOT RUN IN NETWORK NAMESPACES, NO PACKET IS DROPPED BY THE KERNEL: {why}\nThe nodes run on loopback, and the fault wrapper cuts.\n{line}"
            );
            on_loopback().await
        }
        formed => formed,
    }
}

async fn clients_and_faults(
    options: &Options,
    seed: u64,
    mesh: &mut Mesh,
    dir: &Path,
) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(seed);
    if let Some(count) = options.processes {
        processes::set_up(mesh, count).await?;
    }
    for statement in ["create table pulse (n bigint)", "create role guest"] {
        mesh.sql(0).await?.run(statement).await.context(statement)?;
    }
    let level = options.level.resolve(&mesh.sql(0).await?).await?;
    let chosen = options.workloads(level);
    let mut workloads = Workloads::new(&chosen, "guest", seed);
    if chosen.contains(&Workload::Sockets) {
        workloads.set_balancer(sockets::prepare(mesh).await?);
    }
    let nodes = mesh
        .targets()
        .iter()
        .map(Endpoint::local)
        .collect::<Result<Vec<_>>>()?;
    workloads.set_up(&nodes).await?;
    let bank = UpstreamBank::start_if(options.source, mesh, seed).await?;
    options.topology.start_pool(mesh).await?;
    let shared = Shared::new(workloads.recorder(&nodes), nodes, Policy::OWN_NODES, level);
    let _hangs = options.conditions.start(mesh)?;
    let clients = workloads.start(&shared, options.clients);
    let targets = mesh.targets();
    let faults = faults(options, mesh, &shared, bank.as_ref(), dir, &mut rng);
    let faults = UpstreamBank::check_beside(bank.as_ref(), targets, faults).await;
    if faults.is_ok() && options.checks_progress() {
        workloads.wait_for_progress(&shared, PROGRESS_WITHIN).await;
    }
    workloads.stop(&shared, clients).await?;
    println!("operations: {}", shared.show_counts());
    let checked = match faults {
        Ok(()) => final_checks(options, mesh, &shared, &workloads).await,
        failed => failed,
    };
    if let Err(error) = &checked {
        shared.history.gap(format!("{error:#}"));
    }

    let history = shared.history.snapshot();
    let analysis = analyze(&history);
    analysis.print(&history);
    let is_valid = analysis.verdict() == Verdict::Valid;
    if options.out.is_some() || !is_valid {
        history.save(
            &analysis,
            options.out.as_deref().unwrap_or(&dir.join("history")),
        )?;
    }
    checked?;
    ensure!(is_valid, analysis.summary());
    if options.sets_back() {
        println!("{}", nemesis::set_back::all(mesh).await?);
    }
    let faults = history.faults.len();
    println!("OK: {faults} faults, nothing lost, nothing stale, nobody hung; seed {seed}");
    Ok(())
}

/// Checks the invariants that must hold at the end of a run.
async fn final_checks(
    options: &Options,
    mesh: &mut Mesh,
    shared: &Shared,
    workloads: &Workloads,
) -> Result<()> {
    nemesis::check_alive(mesh)?;
    for place in 0..mesh.count() {
        workloads
            .check(shared, place)
            .await
            .with_context(|| format!("place {place}"))?;
    }
    nothing_left_behind(mesh).await?;
    options.parts.observe_mesh(mesh);
    if options.peace {
        workloads.check_no_conflicts(shared);
    }
    options.parts.check()?;
    options.offloading.observe(mesh).await?;
    options.offloading.check()
}

/// Faults one after the other.
async fn faults(
    options: &Options,
    mesh: &mut Mesh,
    shared: &Arc<Shared>,
    bank: Option<&UpstreamBank>,
    dir: &Path,
    rng: &mut StdRng,
) -> Result<()> {
    let time = Duration::from_secs(options.seconds);
    let begun = Instant::now();
    if !options.checks_progress() {
        tokio::time::sleep(time).await;
        return Ok(());
    }
    let all = options.kinds();
    let mut other_build = options.other_binary.clone();
    if other_build.is_none() && all.contains(&Nemesis::Upgrade) {
        other_build = Some(processes::other_build(&options.binary, dir)?);
    }
    let mut field = Field {
        mesh,
        shared: Arc::clone(shared),
        rng: StdRng::seed_from_u64(rng.random()),
        recover_max: Duration::from_millis(options.recover_ms_max)
            + options.conditions.allowance()?,
        conditions: options.conditions,
        topology: options.topology,
        slow_time: Duration::from_secs(options.slow_seconds),
        pulses: 0,
        time_divisor: if options.brief { 4 } else { 1 },
        processes: options.processes,
        other_build,
        views_may_stall: false,
    };
    if options.peace {
        let longest = field.keep_going(&field.all(), time, Duration::ZERO).await?;
        println!("all nodes went on within {longest}");
        return Ok(());
    }
    let (mut faults, mut turns, mut turn) = (0, 0_usize, Vec::new());
    while options
        .faults
        .map_or(begun.elapsed() < time, |wanted| faults < wanted)
    {
        if turn.is_empty() {
            turn = all.clone();
            if options.nemesis.is_empty() && !turns.is_multiple_of(TURNS_PER_UPGRADE) {
                turn.retain(|kind| *kind != Nemesis::Upgrade);
            }
            turns += 1;
            turn.shuffle(rng);
        }
        let Some(nemesis) = turn.pop() else {
            bail!("no kind of fault is wanted")
        };
        tokio::time::sleep(SETTLE / field.time_divisor).await;
        options.parts.observe_mesh(field.mesh);
        if let Some(bank) = bank {
            bank.catch_up(&field.mesh.sql(0).await?).await?;
        }
        field.wait_recovered().await?;
        options.offloading.observe(field.mesh).await?;
        let (name, since) = (format!("{nemesis:?}"), shared.history.now());
        let done = field.strike(nemesis).await;
        shared.history.fault(
            &name,
            since,
            done.as_ref()
                .map_or_else(ToString::to_string, String::clone),
        );
        let done = done.context(name)?;
        println!("{:4} s: {done}", begun.elapsed().as_secs());
        faults += 1;
    }
    field.wait_recovered().await
}

/// Holds and peeks end with their statements.
async fn nothing_left_behind(mesh: &Mesh) -> Result<()> {
    let begun = Instant::now();
    for place in 0..mesh.count() {
        for metric in LEFT_BEHIND {
            loop {
                match mesh.metric(place, metric) {
                    Some(0.0) => break,
                    found => ensure!(
                        begun.elapsed() < QUIET_WITHIN,
                        "{metric} of place {place} is {found:?} although nobody asks anything"
                    ),
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
    Ok(())
}
