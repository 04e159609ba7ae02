//! Disks that are set back to older copies, as by a restored backup or a virtual machine's
//! snapshot.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use harness::files::copy_dir;
use harness::mesh::Mesh;
use harness::sqlstate;
use rand::seq::SliceRandom;

use super::{Field, READY_WITHIN, shown};

/// Between the copies of two disks, when all are set back.
const APART: Duration = Duration::from_secs(1);
/// All nodes are compared for so long after they were set back.
const COMPARE_FOR: Duration = Duration::from_secs(5);
/// The message of a node that keeps committed entries which the other nodes lack.
const KEEPS: &str = "is committed on this node";
/// A strict read that needs no part, because its table is empty: every node that serves answers it.
const CATALOG: &str =
    "select count(*), obj_description('marker'::regclass, 'pg_class') from marker";
const ROWS: &str = "select count(*), max(n) from pulse";
/// The SQLSTATEs of a part that no node has, or only a node that has ended. A node that cannot
/// serve at all says 57P03 too.
const MISSING_PART: [&str; 2] = ["58P01", "57P03"];

impl Field<'_> {
    /// Copies the disks of a minority, lets the clients work on, and sets those disks back: the
    /// others know better, and nothing is lost.
    pub(super) async fn set_back(&mut self) -> Result<String> {
        let mut places = self.all();
        places.shuffle(&mut self.rng);
        places.truncate(self.minority_size());
        for place in &places {
            copy(self.mesh, *place)?;
        }
        self.hold(Instant::now()).await;
        for place in &places {
            tokio::task::block_in_place(|| self.mesh.node_mut(*place).kill9());
        }
        let killed = Instant::now();
        let went_on = self.go_on(&self.others(&places), killed).await?;
        for place in &places {
            put_back(self.mesh, *place)?;
            self.mesh.spawn(*place)?;
        }
        let spawned = Instant::now();
        self.wait_ready()?;
        self.mesh.wait_whole(READY_WITHIN).await?;
        Ok(format!(
            "set the disks of {} back, the others went on after {went_on}, all had their votes again {} after the start",
            self.names(&places),
            shown(spawned.elapsed())
        ))
    }
}

/// Restores all disks from copies made one after another during writes. Later acknowledged writes
/// are lost, so this runs after all other checks. Each node that serves must answer like the
/// others, or keep its own data and report that.
pub async fn all(mesh: &mut Mesh) -> Result<String> {
    mesh.sql(0)
        .await?
        .run("create table marker (n int)")
        .await?;
    let mut writes = 0;
    for place in 0..mesh.count() {
        copy(mesh, place)?;
        let begun = Instant::now();
        let sql = mesh.sql(place).await?;
        while begun.elapsed() < APART {
            writes += 1;
            sql.run("insert into pulse values (1000000)").await?;
            sql.run(&format!("comment on table marker is '{writes}'"))
                .await?;
        }
    }
    for place in 0..mesh.count() {
        tokio::task::block_in_place(|| mesh.node_mut(place).kill9());
    }
    for place in 0..mesh.count() {
        put_back(mesh, place)?;
    }
    for place in 0..mesh.count() {
        mesh.spawn(place)?;
    }
    let spawned = Instant::now();
    let (mut catalogs, mut rows, mut compared) = (0, 0, None);
    while compared.is_none_or(|since: Instant| since.elapsed() < COMPARE_FOR) {
        let mut serving = Vec::new();
        for place in 0..mesh.count() {
            serving.extend(read(mesh, place).await);
        }
        catalogs += compare(serving.iter().map(|node| &node.catalog))?;
        rows += compare(serving.iter().filter_map(|node| node.rows.as_ref()))?;
        // Nodes without a vote may end as well, so those that serve need not be a majority of all.
        let alive = (0..mesh.count()).filter(|place| mesh.node_mut(*place).is_alive());
        if serving.len() * 2 > alive.count() {
            compared.get_or_insert_with(Instant::now);
        }
        if compared.is_none() && spawned.elapsed() > READY_WITHIN {
            bail!("no majority serves after all disks were set back");
        }
    }
    let mut kept = 0;
    for place in 0..mesh.count() {
        if mesh.node_mut(place).is_alive() {
            let waits = read(mesh, place).await.is_none();
            ensure!(!waits, "place {place} neither serves nor ends");
        } else {
            let output = mesh.node(place).output();
            ensure!(
                output.contains(KEEPS),
                "place {place} ended:\n{}",
                mesh.node(place).output_end()
            );
            kept += 1;
        }
    }
    ensure!(
        catalogs > 0,
        "no two nodes served together after all disks were set back: nothing was compared"
    );
    let rows = match rows {
        0 => format!(
            "parts are missing; new rows equal in {}",
            compare_new_rows(mesh).await?
        ),
        _ => format!("rows equal in {rows}"),
    };
    Ok(format!(
        "set all disks back: catalogs equal in {catalogs} comparisons; {rows}; {kept} nodes had more than the others, and keep it"
    ))
}

/// Fills the table anew, as the manual advises for a lost part. Returns the number of comparisons.
async fn compare_new_rows(mesh: &mut Mesh) -> Result<usize> {
    let alive = Vec::from_iter((0..mesh.count()).filter(|place| mesh.node_mut(*place).is_alive()));
    let sql = mesh.sql(*alive.first().context("no node serves")?).await?;
    sql.run("truncate pulse; insert into pulse select generate_series(1, 1000)")
        .await?;
    let mut answers = vec![];
    for place in alive {
        answers.push(mesh.sql(place).await?.rows(ROWS).await?.line());
    }
    ensure!(answers.len() > 1, "no rows were compared");
    compare(answers.iter())
}

/// Fails unless all answers are equal. Returns the number of comparisons.
fn compare<'a>(answers: impl Iterator<Item = &'a String>) -> Result<usize> {
    let answers: Vec<_> = answers.collect();
    ensure!(
        answers.windows(2).all(|pair| pair[0] == pair[1]),
        "the nodes differ: {answers:?}"
    );
    Ok(answers.len().saturating_sub(1))
}

struct NodeContent {
    catalog: String,
    /// `None` if a part is missing. One that a copy of a disk lists may be too new for the earlier
    /// copies, and merged away in the later ones.
    rows: Option<String>,
}

/// A node's catalog and rows, if it answers queries.
async fn read(mesh: &Mesh, place: usize) -> Option<NodeContent> {
    let asked = async {
        let sql = mesh.sql(place).await.ok()?;
        let catalog = sql.rows(CATALOG).await.ok()?.line();
        let rows = match sql.rows(ROWS).await {
            Ok(answer) => Some(answer.line()),
            Err(error) if MISSING_PART.contains(&sqlstate(&error).as_str()) => {
                // Blame the part, not the node, only if strict reads succeed before and after.
                sql.run(CATALOG).await.ok()?;
                None
            }
            Err(_) => return None,
        };
        Some(NodeContent { catalog, rows })
    };
    tokio::time::timeout(super::TRY_WITHIN, asked).await.ok()?
}

/// Copies a node's disk. It stands still meanwhile: a copy of files that change would be no state
/// that the disk ever had.
fn copy(mesh: &Mesh, place: usize) -> Result<()> {
    let disk = mesh.node(place).data_dir();
    let copy = copy_of(disk);
    tokio::task::block_in_place(|| {
        mesh.pause(place);
        let copied = remove(&copy).and_then(|()| Ok(copy_dir(disk, &copy)?));
        mesh.resume(place);
        copied.context("copying a disk")
    })
}

fn put_back(mesh: &Mesh, place: usize) -> Result<()> {
    let disk = mesh.node(place).data_dir();
    remove(disk)?;
    std::fs::rename(copy_of(disk), disk).context("setting a disk back")
}

fn copy_of(disk: &Path) -> PathBuf {
    disk.with_extension("copy")
}

fn remove(dir: &Path) -> Result<()> {
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("removing {}", dir.display()))
        }
        _ => Ok(()),
    }
}
