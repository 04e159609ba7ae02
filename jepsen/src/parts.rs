//! The options `--parts` and `--views-on-disk`: tables and views are on disk, however small they are.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;
use harness::mesh::Mesh;
use harness::{Launch, Server};

const WRITTEN: &str = "clusterd_part_written_bytes_total";
const READ: &str = "clusterd_part_block_reads_total{source=\"disk\"}";
const VIEW_READS: &str = "clusterd_view_block_reads_total";
const RESUMED: &str = "clusterd_dataflows_resumed_total";
/// A flood writes more than this in a second, and a trickle far less. With a much smaller tail, each
/// commit of a source would be a load for its size alone.
pub const SOURCE_TAIL_BYTES: usize = 128 << 10;
const FLOOD_CACHE_BYTES: &str = "16MB";

#[derive(Args)]
pub struct Parts {
    /// Keep even small tables in parts on disk, with a cache that is too small for them. The run
    /// fails unless parts were written and read.
    #[arg(long = "parts")]
    pub enabled: bool,
    /// Keep the state of even small views on disk, and take a checkpoint every second. The run fails unless
    /// such state was read.
    #[arg(long)]
    pub views_on_disk: bool,
    #[arg(skip)]
    view_read: AtomicBool,
    #[arg(skip)]
    resumed: AtomicBool,
    #[arg(skip)]
    written: AtomicBool,
    #[arg(skip)]
    read: AtomicBool,
}

impl Parts {
    /// Makes tables move to disk at `tail_bytes`. The settings are environment variables, which a
    /// release without parts ignores.
    pub fn launch(&self, mut launch: Launch, tail_bytes: usize) -> Launch {
        if self.views_on_disk {
            launch = launch
                .env("CLUSTERD_VIEW_MEMORY_BYTES", "0")
                .env("CLUSTERD_CHECKPOINT_SECONDS", "1");
        }
        if !self.enabled {
            return launch;
        }
        launch
            .env("CLUSTERD_TAIL_BYTES", &tail_bytes.to_string())
            .env("CLUSTERD_CACHE_BYTES", &(tail_bytes / 2).to_string())
            .env("CLUSTERD_EVERYWHERE_BYTES", "0")
    }

    /// The same for a node of a mesh that may follow a flood. The tail then has at least
    /// [`SOURCE_TAIL_BYTES`], and the cache holds the flooded table: a source looks up each key, and
    /// with a tiny cache it would wait for another node at each random one.
    pub fn launch_in_mesh(&self, launch: Launch, tail_bytes: usize, has_flood: bool) -> Launch {
        if !(self.enabled && has_flood) {
            return self.launch(launch, tail_bytes);
        }
        let launch = self.launch(launch, tail_bytes.max(SOURCE_TAIL_BYTES));
        launch.env("CLUSTERD_CACHE_BYTES", FLOOD_CACHE_BYTES)
    }

    /// Notes what a server has done with parts. Its counters end with its process.
    pub fn observe(&self, server: &Server) {
        if self.is_satisfied() && !self.views_on_disk {
            return;
        }
        let metrics = server.metrics().unwrap_or_default();
        for (name, seen) in [
            (WRITTEN, &self.written),
            (READ, &self.read),
            (VIEW_READS, &self.view_read),
            (RESUMED, &self.resumed),
        ] {
            seen.fetch_or(metrics.get(name).is_some_and(|count| *count > 0.0), Relaxed);
        }
    }

    /// With `--views-on-disk`, waits until a checkpoint covers all views.
    pub async fn wait_for_checkpoint(&self, server: &Server) -> Result<()> {
        if !self.views_on_disk {
            return Ok(());
        }
        let covered =
            "select bool_and(checkpoint_age_seconds is not null) from mz_internal.mz_view_storage";
        let (sql, began) = (server.target().connect().await?, Instant::now());
        while sql.rows(covered).await?.line() != "t" {
            ensure!(
                began.elapsed() < Duration::from_secs(60),
                "the views get no checkpoint"
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        // The metric of resumes lags behind a start.
        let resumed = sql
            .rows("select bool_or(resumed) from mz_internal.mz_view_storage")
            .await?;
        self.resumed.fetch_or(resumed.line() == "t", Relaxed);
        Ok(())
    }

    pub fn observe_mesh(&self, mesh: &Mesh) {
        (0..mesh.count()).for_each(|place| self.observe(mesh.node(place)));
    }

    pub fn check(&self) -> Result<()> {
        ensure!(
            self.is_satisfied(),
            "no parts were written and read: the run shows nothing about them"
        );
        if self.views_on_disk {
            ensure!(
                self.view_read.load(Relaxed),
                "no view was read from disk: the run shows nothing about them"
            );
            println!(
                "views have resumed from checkpoints: {}",
                self.resumed.load(Relaxed)
            );
        }
        Ok(())
    }

    fn is_satisfied(&self) -> bool {
        !self.enabled || (self.written.load(Relaxed) && self.read.load(Relaxed))
    }
}
