//! The pool nodes that `--orchestrator process` has started for a mesh.
//!
//! Caveat: they take no clients and no orders, and they do not inherit the flags of the core nodes.
//! ENV's leader starts a killed one again within seconds.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::sql::{Sql, error_text};
use crate::{TextRow, process, server};

/// How long threads may take to stand still after a signal.
const STOPPED_WITHIN: Duration = Duration::from_secs(10);
const QUERY: &str = "select n.id, zone, http_addr, 'r' || replica_id || '-p' || process
  from mz_internal.mz_cluster_replica_processes join mz_nodes n on n.id = node
  join mz_internal.mz_zones on n.id = any(node_ids) where kind = 'pool' order by 1";

#[derive(Clone, Debug)]
pub struct PoolNode {
    pub id: u64,
    pub zone: Option<String>,
    http_addr: SocketAddr,
    /// The process holds the lock of this file, and has written its id there.
    pid_file: PathBuf,
}

/// The pool nodes that have a replica. `dir` is the orchestrator's directory.
pub(super) async fn list(sql: &Sql, dir: &Path) -> Result<Vec<PoolNode>, String> {
    let answer = sql.rows(QUERY).await.map_err(|error| error_text(&error))?;
    let read = |row: &TextRow| {
        let environment = std::fs::read_dir(dir).ok()?.next()?.ok()?.path();
        Some(PoolNode {
            id: row[0].as_deref()?.parse().ok()?,
            zone: row[1].clone(),
            http_addr: row[2].as_deref()?.parse().ok()?,
            pid_file: environment.join(row[3].as_deref()?).join("pid"),
        })
    };
    let nodes = answer.rows().iter();
    nodes
        .map(|row| read(row).ok_or_else(|| format!("no pool node {row:?} in {}", dir.display())))
        .collect()
}

impl PoolNode {
    /// The id of the running process.
    ///
    /// # Errors
    /// If the node does not run.
    pub fn pid(&self) -> io::Result<u32> {
        // After the process has ended, another one may have its id.
        let runs = File::open(&self.pid_file)?.try_lock_shared().is_err();
        let pid = std::fs::read_to_string(&self.pid_file)?.parse().ok();
        pid.filter(|_| runs)
            .ok_or_else(|| io::Error::other(format!("pool node {} does not run", self.id)))
    }

    /// The samples of `/metrics`.
    ///
    /// # Errors
    /// If the node does not answer.
    pub fn metrics(&self) -> io::Result<BTreeMap<String, f64>> {
        server::metrics_at(self.http_addr)
    }

    /// Sends SIGSTOP, and waits until every thread stands still.
    ///
    /// # Errors
    /// If the node does not run, or does not stop.
    pub fn pause(&self) -> io::Result<PausedPoolNode> {
        let paused = PausedPoolNode { pid: self.pid()? };
        paused.stop_with(libc::SIGSTOP, process::is_stopped)?;
        Ok(paused)
    }
}

/// A pool node that stands still. It goes on when this is dropped, or it would outlive its mesh.
pub struct PausedPoolNode {
    pid: u32,
}

impl PausedPoolNode {
    /// Sends SIGKILL, and waits until the process is gone.
    ///
    /// # Errors
    /// If it stays.
    pub fn kill9(self) -> io::Result<()> {
        // A process that has ended has no memory, also before it is reaped.
        let has_ended = |pid| process::resident_bytes(pid).is_none() && process::is_stopped(pid);
        let ended = self.stop_with(libc::SIGKILL, has_ended);
        std::mem::forget(self);
        ended
    }

    fn stop_with(&self, signal: libc::c_int, is_done: impl Fn(u32) -> bool) -> io::Result<()> {
        self.signal(signal);
        let deadline = Instant::now() + STOPPED_WITHIN;
        while !is_done(self.pid) {
            if Instant::now() > deadline {
                return Err(io::Error::other("a pool node does not stop"));
            }
            std::thread::yield_now();
        }
        Ok(())
    }

    fn signal(&self, signal: libc::c_int) {
        // SAFETY: kill(2) takes plain integers. The pid is that of a pool node, and a stopped process
        // does not end by itself.
        unsafe { libc::kill(self.pid.cast_signed(), signal) };
    }
}

impl Drop for PausedPoolNode {
    fn drop(&mut self) {
        self.signal(libc::SIGCONT);
    }
}
