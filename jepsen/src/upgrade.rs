//! An environment is brought to another release node by node, while clients of the other nodes read
//! and write.
//!
//! No statement of a client whose own node stays may fail, nothing acknowledged may be lost, and at
//! the end every node uses the newest features. The first node goes back to the old release once;
//! after the upgrade that must be refused. Without `--from` the nodes begin as ones of this binary
//! that are held at an older feature level.
//!
//! From level 2 on, writers wait instead of failing. An upgrade that begins there also runs under
//! pgbench's transaction, a job queue and serial INSERTs. ENV's leader is replaced last, as the
//! manual says. The guarantees of level 3 are tested at the end, and throughout an upgrade that
//! begins there.
//!
//! With `--source` the nodes follow a flooded PostgreSQL server throughout. The source must go on after
//! each step, and all nodes must end with the upstream rows.

mod applications;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use harness::mesh::Mesh;
use harness::{Launch, Server};
use tokio::task::block_in_place;

use crate::failover::probe::Probes;
use crate::failover::{Clients, report, set_up};
use crate::migrations::{self, MigrationLoad};
use crate::offloading::Offloading;
use crate::parts::Parts;
use crate::release::FeatureLevel;
use crate::source::bank::UpstreamBank;
use crate::workloads::Workload;
use crate::workloads::entries::Entries;
use applications::Applications;

const READY_WITHIN: Duration = Duration::from_secs(120);
/// Load before a node stops, and after it is back.
const AROUND: Duration = Duration::from_millis(1000);
const LEVEL: &str = "clusterd_feature_level";
/// Holds a node at a feature level, for releases that know the setting.
const HOLD: &str = "CLUSTERD_HOLD_LEVEL";
/// With `--parts`. The table must outgrow it in a few seconds.
const TAIL_BYTES: usize = 2 << 10;
/// The feature level from which writers of a row wait for each other.
const WRITERS_WAIT_FROM: u32 = 2;
/// The feature level from which ids increase, and write locks outlast a change of the leader.
const LEVEL_3: u32 = 3;
/// Runs differ by their timing, so one seed is enough for the source's load.
const SOURCE_SEED: u64 = 0;
/// The workloads that run once level 3 is in use.
const AT_LEVEL_3: [Workload; 3] = [Workload::Locking, Workload::Ids, Workload::Migrations];

#[derive(Args)]
pub struct Options {
    /// The release to go to.
    #[arg(long)]
    binary: PathBuf,
    /// The release to come from.
    #[arg(long)]
    from: Option<PathBuf>,
    /// Holds the nodes at this feature level before the upgrade. Default: 0, and with --from the
    /// newest level of that release.
    #[arg(long)]
    level: Option<u32>,
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Replaces the nodes by their numbers, and not ENV's leader last. Below level 3 this leaves out
    /// pgbench: nodes of 0.3.0 lose their write locks when the leader changes.
    #[arg(long)]
    any_order: bool,
    /// The nodes also follow a PostgreSQL server, whose load alternates between trickles and floods.
    #[arg(long)]
    source: bool,
    #[command(flatten)]
    clients: Clients,
    #[command(flatten)]
    parts: Parts,
    #[command(flatten)]
    offloading: Offloading,
}

impl Options {
    /// The workloads that run while the nodes are replaced.
    fn workloads(&self, old_level: u32) -> Vec<Workload> {
        if old_level < WRITERS_WAIT_FROM {
            Vec::new()
        } else if self.any_order && old_level < LEVEL_3 {
            vec![Workload::Jobs, Workload::Ids]
        } else {
            vec![Workload::Pgbench, Workload::Jobs, Workload::Ids]
        }
    }

    /// The node to replace next, of those that are left.
    async fn next_place(&self, mesh: &Mesh, left: &[usize]) -> Result<usize> {
        let leader = leader(mesh).await?;
        let mut places = left.iter().copied();
        let next = places.find(|place| self.any_order || *place != leader);
        Ok(next.unwrap_or(leader))
    }
}

/// A binary, and how it is started.
struct Release<'a> {
    binary: &'a Path,
    /// The newest feature level that it knows.
    newest: u32,
    /// The level that its nodes announce.
    level: u32,
}

impl<'a> Release<'a> {
    /// Asks a single node of the binary for its level.
    fn new(binary: &'a Path, held_at: Option<u32>) -> Result<Release<'a>> {
        let dir = tempfile::tempdir()?;
        let launch = Launch::new(binary, dir.path().join("data"));
        let newest = level(&block_in_place(|| launch.start())?)?;
        Ok(Release {
            binary,
            newest,
            level: held_at.map_or(newest, |held_at| held_at.min(newest)),
        })
    }

    fn launch(&self, launch: Launch) -> Launch {
        let launch = launch.binary(self.binary);
        launch.env(HOLD, &self.level.to_string())
    }
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(
        options.nodes >= 3,
        "with fewer than three nodes none can be stopped"
    );
    let old = match &options.from {
        Some(from) => Release::new(from, options.level)?,
        None => Release::new(&options.binary, options.level.or(Some(0)))?,
    };
    let new = Release::new(&options.binary, None)?;
    let dir = tempfile::tempdir()?;
    let as_old = |launch| {
        old.launch(
            options
                .parts
                .launch_in_mesh(launch, TAIL_BYTES, options.source),
        )
    };
    let mut mesh = Mesh::form_with(old.binary, dir.path(), options.nodes, as_old).await?;
    let done = upgrade(options, &mut mesh, &old, &new).await;
    if done.is_err() {
        println!("the nodes printed (end):\n{}", mesh.output_ends());
        println!("data is kept at {}", dir.keep().display());
    }
    done
}

async fn upgrade(
    options: &Options,
    mesh: &mut Mesh,
    old: &Release<'_>,
    new: &Release<'_>,
) -> Result<()> {
    wait_for_level(mesh, old.level).await?;
    set_up(mesh).await?;
    let bank = UpstreamBank::start_if(options.source, mesh, SOURCE_SEED).await?;
    let nodes = mesh.targets();
    let steps = replace_nodes(options, mesh, bank.as_ref(), old, new);
    UpstreamBank::check_beside(bank.as_ref(), nodes, steps).await?;
    options.parts.check()?;
    options.offloading.check()?;
    println!("OK: no statement failed, nothing was lost");
    Ok(())
}

async fn replace_nodes(
    options: &Options,
    mesh: &mut Mesh,
    bank: Option<&UpstreamBank>,
    old: &Release<'_>,
    new: &Release<'_>,
) -> Result<()> {
    let entries = Arc::new(Entries::default());
    let chosen = options.workloads(old.level);
    println!("workloads beside the probes: {chosen:?}");
    let applications = Applications::set_up(mesh, "during", &chosen).await?;
    let guarantees = if old.level < LEVEL_3 {
        FeatureLevel::Below3
    } else {
        FeatureLevel::From3
    };
    let replace = async |mesh: &mut Mesh, place: usize, release: &Release<'_>, level: u32| {
        let others: Vec<usize> = (0..mesh.count()).filter(|other| *other != place).collect();
        let running = applications.start(mesh, &others, guarantees).await?;
        let probes = Probes::start(&options.clients, mesh, &others, &entries).await?;
        tokio::time::sleep(AROUND).await;
        let leads = leader(mesh).await? == place;
        let stopped = Instant::now();
        stop(mesh, place)?;
        start(mesh, place, release).await?;
        wait_for_level(mesh, level).await?;
        tokio::time::sleep(AROUND).await;
        let seen = probes.stop(stopped).await?;
        println!(
            "node {} of {}{} to a release of level {}: {}; longest gap of a writer elsewhere {} ms",
            place + 1,
            mesh.count(),
            if leads { ", ENV's leader," } else { "" },
            release.level,
            report::volume(&seen),
            seen.write_gap.as_millis()
        );
        let errors: Vec<&String> = seen.read_errors.iter().chain(&seen.write_errors).collect();
        ensure!(
            errors.is_empty() && seen.unknown == 0,
            "statements failed: {errors:?}; {} with an unknown outcome",
            seen.unknown
        );
        running.finish().await?;
        check(mesh, &entries).await?;
        if let Some(bank) = bank {
            bank.catch_up(&mesh.sql(place).await?).await?;
        }
        options.parts.observe_mesh(mesh);
        anyhow::Ok(())
    };
    let mut left: Vec<usize> = (0..mesh.count()).collect();
    let first = options.next_place(mesh, &left).await?;
    replace(mesh, first, new, old.level).await?;
    replace(mesh, first, old, old.level).await?;
    while !left.is_empty() {
        let place = options.next_place(mesh, &left).await?;
        left.retain(|other| *other != place);
        let level = if left.is_empty() {
            new.level
        } else {
            old.level
        };
        replace(mesh, place, new, level).await?;
    }
    if new.level >= LEVEL_3 {
        check_level_3(mesh, &applications)
            .await
            .context("after the upgrade")?;
    }
    if let Some(bank) = bank {
        bank.follow_a_cycle(&mesh.sql(0).await?).await?;
    }
    options.offloading.observe(mesh).await?;
    if old.newest < new.level {
        stop(mesh, 0)?;
        is_refused(mesh, 0, old)?;
        start(mesh, 0, new).await?;
        check(mesh, &entries).await?;
    }
    Ok(())
}

/// The guarantees of level 3 hold on nodes that have reached it without a restart. They also hold
/// for the tables of `earlier`, of whose sequences the nodes may still have ranges.
async fn check_level_3(mesh: &Mesh, earlier: &Applications) -> Result<()> {
    let new = Applications::set_up(mesh, "after", &AT_LEVEL_3).await?;
    let places: Vec<usize> = (0..mesh.count()).collect();
    println!("all nodes at the new level:");
    for applications in [earlier, &new] {
        let running = applications
            .start(mesh, &places, FeatureLevel::From3)
            .await?;
        tokio::time::sleep(2 * AROUND).await;
        running.finish().await?;
    }
    migrations::beside_writers(mesh, &MigrationLoad::SMALL).await
}

/// The place of ENV's leader.
async fn leader(mesh: &Mesh) -> Result<usize> {
    let id = mesh.roles(0, None).await?.env_leader;
    mesh.place(id)
        .context("ENV's leader is none of these nodes")
}

fn stop(mesh: &mut Mesh, place: usize) -> Result<()> {
    let ended = block_in_place(|| mesh.node_mut(place).terminate());
    ensure!(
        ended.is_some_and(|status| status.success()),
        "SIGTERM did not end the node at place {place} with status 0"
    );
    Ok(())
}

async fn start(mesh: &mut Mesh, place: usize, release: &Release<'_>) -> Result<()> {
    mesh.spawn_changed(place, |launch| release.launch(launch))?;
    block_in_place(|| mesh.wait_ready(READY_WITHIN))?;
    Ok(mesh.wait_whole(READY_WITHIN).await?)
}

/// A release that lacks the level in use must end, and say why.
fn is_refused(mesh: &mut Mesh, place: usize, release: &Release<'_>) -> Result<()> {
    mesh.spawn_changed(place, |launch| release.launch(launch))?;
    let node = mesh.node_mut(place);
    match block_in_place(|| node.wait_ready_within(READY_WITHIN)) {
        Err(error) if error.to_string().contains("use the program that wrote it") => Ok(()),
        Err(error) => bail!("the old release does not say why it cannot start: {error}"),
        Ok(()) => bail!("the old release serves at a feature level that it does not know"),
    }
}

/// Every node has all rows that were acknowledged.
async fn check(mesh: &Mesh, entries: &Entries) -> Result<()> {
    for place in 0..mesh.count() {
        let sql = mesh.sql(place).await?;
        let checked = entries.check(&sql).await;
        checked.with_context(|| format!("the node at place {place}"))?;
    }
    Ok(())
}

/// Until every node uses this level. None may use a higher one.
async fn wait_for_level(mesh: &Mesh, wanted: u32) -> Result<()> {
    let began = Instant::now();
    for place in 0..mesh.count() {
        loop {
            let found = level(mesh.node(place))?;
            if found == wanted {
                break;
            }
            ensure!(
                found < wanted && began.elapsed() < READY_WITHIN,
                "the node at place {place} uses feature level {found}, not {wanted}"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(())
}

/// The feature level that a node uses; releases without one are at 0.
fn level(node: &Server) -> Result<u32> {
    let metrics = node.metrics().context("reading the metrics")?;
    Ok(metrics.get(LEVEL).map_or(0, |level| *level as u32))
}
