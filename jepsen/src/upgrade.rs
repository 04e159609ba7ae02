//! An environment is brought to another release node by node, while clients of the other nodes read
//! and write.
//!
//! No statement of a client whose own node stays may fail, nothing acknowledged may be lost, and at
//! the end every node uses the newest features. The first node goes back to the old release once;
//! after the upgrade that must be refused. Without `--from` the nodes begin as ones of this binary
//! that are held at an older feature level.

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
use crate::parts::Parts;
use crate::workloads::entries::Entries;

const READY_WITHIN: Duration = Duration::from_secs(120);
/// Load before a node stops, and after it is back.
const AROUND: Duration = Duration::from_millis(1000);
const LEVEL: &str = "clusterd_feature_level";
/// Holds a node at a feature level, for releases that know the setting.
const HOLD: &str = "CLUSTERD_HOLD_LEVEL";
/// With `--parts`. The table must outgrow it in a few seconds.
const TAIL_BYTES: usize = 2 << 10;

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
    #[command(flatten)]
    clients: Clients,
    #[command(flatten)]
    parts: Parts,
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
    let as_old = |launch| old.launch(options.parts.launch(launch, TAIL_BYTES));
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
    let entries = Arc::new(Entries::default());
    let last = mesh.count() - 1;
    let there_and_back = [(0, new), (0, old)].into_iter();
    for (place, release) in there_and_back.chain((0..=last).map(|place| (place, new))) {
        let others: Vec<usize> = (0..=last).filter(|other| *other != place).collect();
        let probes = Probes::start(&options.clients, mesh, &others, &entries).await?;
        tokio::time::sleep(AROUND).await;
        let stopped = Instant::now();
        stop(mesh, place)?;
        start(mesh, place, release).await?;
        wait_for_level(mesh, if place == last { new.level } else { old.level }).await?;
        tokio::time::sleep(AROUND).await;
        let seen = probes.stop(stopped).await?;
        println!(
            "node {} of {} to a release of level {}: {}; longest gap of a writer elsewhere {} ms",
            place + 1,
            mesh.count(),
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
        check(mesh, &entries).await?;
        options.parts.observe_mesh(mesh);
    }
    if old.newest < new.level {
        stop(mesh, 0)?;
        is_refused(mesh, 0, old)?;
        start(mesh, 0, new).await?;
        check(mesh, &entries).await?;
    }
    options.parts.check()?;
    println!("OK: no statement failed, nothing was lost");
    Ok(())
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
