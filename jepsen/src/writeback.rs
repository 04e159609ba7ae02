//! A disk that refuses writes for a while, and a loss of power after that.
//!
//! Pages of a file that cannot be written stay in memory and count as written: the sync fails, but
//! they can be read, the next sync succeeds, and the disk never gets them. The server ends when a
//! sync of its log fails; the next start finds such pages at the end of the log, and must have them
//! on disk before anybody relies on them. Each round, on a real ext4:
//! 1. Sessions write. The disk begins to refuse what the log has not written to yet, and they go on
//!    until the server ends by itself.
//! 2. The disk works again, and the server is started. What it shows now was read, and must stay.
//! 3. Sessions write again, or nobody does. The server is killed, and the machine loses power: what
//!    is in memory only is gone.
//! 4. The server is started over what the disk has.
//!
//! After both starts every row that was acknowledged or read must be there once and complete, and
//! one of unknown outcome once or not at all. A run in which no start has served a row that the
//! disk did not have shows nothing, and fails.
//!
//! With `--nodes`, [several nodes](mesh) share the disk.

mod disk;
mod mesh;
mod rows;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::{Launch, Server, files};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::mesh::conditions::Conditions;
use crate::offloading::Offloading;
use crate::parts::Parts;
use crate::topology::Topology;
use disk::Disk;
use rows::Rows;

/// Ends the server when this process has ended, however that was: its disk goes with it.
const END_WITH_THIS: [&str; 3] = ["setpriv", "--pdeathsig", "KILL"];
/// The server wants 128 MiB to be free beside four segments of its log, of 64 MiB each.
const DISK_BYTES: u64 = 512 << 20;
/// Checkpoints leave well over 1 GiB free for tables.
const DISK_WITH_VIEWS_BYTES: u64 = 2560 << 20;
/// Rows of each session while the disk works.
const ROWS: std::ops::Range<usize> = 0..20;
/// Enough rows per session to make the disk refuse a write: the server writes at most 256 KiB
/// ahead.
const ROWS_REFUSED: usize = 2000;
/// The server must end within this time after the sessions' connections broke.
const END_WITHIN: Duration = Duration::from_secs(10);
/// The server's message after a failed sync.
const SYNC_FAILED: &str = "cannot sync log file";
/// Longest load before the machine loses power, in milliseconds.
const LOAD_MS: std::ops::Range<u64> = 1..300;
/// With `--parts`. Most rows must still go through the log.
const TAIL_BYTES: usize = 256 << 10;

#[derive(Args)]
pub struct Options {
    #[arg(long)]
    binary: PathBuf,
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// The number of core nodes: one, or at least three.
    #[arg(long, default_value_t = 1)]
    nodes: usize,
    /// The nodes also follow a PostgreSQL server, whose load alternates between trickles and floods.
    #[arg(long)]
    source: bool,
    /// Where the machine does not permit mounts or loop devices, say so and end with status 0.
    #[arg(long)]
    where_permitted: bool,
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
    /// Whether any option asks for several nodes.
    fn is_mesh(&self) -> bool {
        self.nodes != 1
            || self.source
            || self.offloading.is_required
            || self.topology.has_zones()
            || self.topology.has_pool()
            || self.conditions.is_slow()
    }
}

pub async fn run(options: &Options) -> Result<()> {
    if options.is_mesh() {
        options.topology.validate(options.nodes, options.source)?;
    }
    let seed = options.seed.unwrap_or_else(rand::random);
    println!(
        "jepsen writeback: {} rounds, seed {seed} (replay with --seed {seed}; sizes and moments follow it, the interleaving does not)",
        options.rounds
    );
    let on_own_thread = || {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .build()?;
        runtime.block_on(check(options, seed))
    };
    // The disk is there for one thread and what it starts. The runtime's workers use no files.
    let result = tokio::task::block_in_place(|| {
        std::thread::scope(|scope| scope.spawn(on_own_thread).join())
    });
    let result = result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    result.with_context(|| format!("seed {seed}"))
}

async fn check(options: &Options, seed: u64) -> Result<()> {
    let disk_bytes = if options.parts.views_on_disk {
        DISK_WITH_VIEWS_BYTES
    } else {
        DISK_BYTES
    };
    let disk = match Disk::make(disk_bytes * options.nodes as u64) {
        Err(why) if options.where_permitted => {
            let line = "!".repeat(100);
            println!(
                "{line}\nNOT RUN, NOTHING WAS CHECKED: this machine does not permit a disk that fails: {why:#}\nOnly the log's own tests (crate raft) have failed syncs here, on a simulated disk.\n{line}"
            );
            return Ok(());
        }
        made => made.context("no disk that can fail; this needs root and loop devices")?,
    };
    if options.is_mesh() {
        return mesh::check(options, seed, &disk).await;
    }
    let mut rng = StdRng::seed_from_u64(seed);
    let launch = Launch::new(&options.binary, disk.path().join("data")).wrapper(&END_WITH_THIS);
    let server = options.parts.launch(launch, TAIL_BYTES).start()?;
    let sql = server.target().connect().await?;
    for statement in rows::SETUP {
        sql.run(statement).await?;
    }
    let mut check = Check {
        server,
        rows: Rows::new(rng.random()),
        rng,
        from_memory: 0,
        disk,
    };
    for round in 1..=options.rounds {
        if let Err(error) = check.round(round, &options.parts).await {
            let server = &mut check.server;
            server.kill9();
            println!("the server printed (end):\n{}", server.output_end());
            println!("its files are kept at {}", check.disk.keep()?.display());
            return Err(error.context(format!("round {round}")));
        }
    }
    ensure!(
        check.from_memory > 0,
        "no start has served a row that the disk did not have: the run shows nothing"
    );
    options.parts.check()?;
    println!(
        "OK: {} failed syncs and losses of power, {} rows acknowledged or read, none lost; {} of them were served by a start when only memory had them before; seed {seed}",
        options.rounds,
        check.rows.kept(),
        check.from_memory
    );
    Ok(())
}

/// Ends in this order: the server before its disk.
struct Check {
    server: Server,
    rows: Rows,
    rng: StdRng,
    /// Rows that a start has served although the disk did not have them when it began.
    from_memory: usize,
    disk: Disk,
}

impl Check {
    async fn round(&mut self, round: usize, parts: &Parts) -> Result<()> {
        let before = self.rng.random_range(ROWS);
        self.rows.write(&self.server.target(), before).await?;
        parts.observe(&self.server);
        let pages = self.fail_a_sync().await?;
        let in_memory = self.rows.unknown_in(&pages);

        let settled = self.start().await.context("after a failed sync")?;
        parts.observe(&self.server);
        let from_memory = settled.intersection(&in_memory).count();
        self.from_memory += from_memory;
        parts.wait_for_checkpoint(&self.server).await?;

        let load = self.write_until_killed().await?;
        self.disk.lose_power()?;
        let started = Instant::now();
        self.start().await.context("after a loss of power")?;
        parts.observe(&self.server);
        println!(
            "round {round}: {} KiB of the log were in memory only, with {from_memory} rows that the next start served; power lost after {} ms of load; {} rows there after it, start {:.2} s",
            pages.len() / 1024,
            load.as_millis(),
            self.rows.kept(),
            started.elapsed().as_secs_f64()
        );
        Ok(())
    }

    /// Lets the disk refuse writes until the server has ended; the pages of its log that are in
    /// memory only then.
    async fn fail_a_sync(&mut self) -> Result<Vec<u8>> {
        // Pause the server: a block that it writes meanwhile could be mistaken for an unwritten
        // one.
        ensure!(self.server.pause(), "the server does not stand still");
        let (segment, _) = files::log_end(self.server.data_dir())?;
        let refused = self.disk.refuse(&segment)?;
        self.server.resume();
        self.rows.write(&self.server.target(), ROWS_REFUSED).await?;
        let ended = self.server.wait_exit(END_WITHIN);
        let told = self.server.wait_output(SYNC_FAILED, END_WITHIN);
        ensure!(
            ended.is_some() && told,
            "the server did not end by itself because a sync failed"
        );
        let pages = self.disk.only_in_memory(&refused)?;
        ensure!(!pages.is_empty(), "the disk has all of the log");
        self.disk.accept()?;
        Ok(pages)
    }

    /// Kills the server after a period of load or of idleness. After idleness, the log still ends
    /// where start-up read it to. Returns how long sessions wrote.
    async fn write_until_killed(&mut self) -> Result<Duration> {
        let Check {
            server, rows, rng, ..
        } = self;
        if rng.random_bool(0.3) {
            server.kill9();
            return Ok(Duration::ZERO);
        }
        let load = Duration::from_millis(rng.random_range(LOAD_MS));
        let target = server.target();
        let kill = async {
            tokio::time::sleep(load).await;
            server.kill9();
        };
        let (written, ()) = tokio::join!(rows.write(&target, usize::MAX), kill);
        written.map(|()| load)
    }

    /// Starts the server and compares; the rows whose outcome had been unknown and that are there.
    async fn start(&mut self) -> Result<BTreeSet<String>> {
        self.server.restart()?;
        let sql = self.server.target().connect().await?;
        self.rows.compare(&sql).await
    }
}
