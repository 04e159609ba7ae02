//! Makes the syncs of a node slow, or lets them hang.
//!
//! The node loads `syncs.c` through `LD_PRELOAD`, so this works with every dynamically linked
//! build, also that of an earlier release. Reads and writes are not delayed. A delay belongs to a
//! place, and outlasts a restart of its node.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;

use crate::server::{Launch, Server};

const LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/syncs.so"));
const LIBRARY_NAME: &str = "syncs.so";

/// The delays of the syncs of all nodes, by place. Clones control the same nodes.
#[derive(Clone)]
pub struct Syncs {
    dir: Arc<TempDir>,
}

impl Syncs {
    pub(super) fn new() -> io::Result<Syncs> {
        let dir = Arc::new(tempfile::tempdir()?);
        std::fs::write(dir.path().join(LIBRARY_NAME), LIBRARY)?;
        Ok(Syncs { dir })
    }

    /// No sync of this node returns until [`Syncs::release`].
    pub fn hang(&self, place: usize) {
        self.delay(place, Duration::MAX);
    }

    /// Lets the waiting syncs of this node continue, and delays no further ones.
    pub fn release(&self, place: usize) {
        self.delay(place, Duration::ZERO);
    }

    /// Each sync of this node takes so much longer. This also applies to syncs that are waiting.
    pub fn delay(&self, place: usize, delay: Duration) {
        let micros = i64::try_from(delay.as_micros()).unwrap_or(i64::MAX);
        let next = self.path("next", place);
        std::os::unix::fs::symlink(micros.to_string(), &next)
            .and_then(|()| std::fs::rename(&next, self.path("delay", place)))
            .expect("the temporary directory is writable");
    }

    /// The number of this node's syncs that have been delayed, including those that are waiting.
    pub fn delayed(&self, place: usize) -> u64 {
        std::fs::metadata(self.path("counter", place)).map_or(0, |file| file.len())
    }

    pub(super) fn attach(&self, place: usize, launch: Launch) -> Launch {
        let variables = [
            ("LD_PRELOAD", self.dir.path().join(LIBRARY_NAME)),
            ("CLUSTERD_TEST_SYNC_DELAY", self.path("delay", place)),
            ("CLUSTERD_TEST_SYNC_COUNTER", self.path("counter", place)),
        ];
        variables.iter().fold(launch, |launch, (name, path)| {
            launch.env(name, &path.to_string_lossy())
        })
    }

    /// The loader skips a library that it cannot load, and the node then runs without delays.
    pub(super) fn check_loaded(node: &Server) -> io::Result<()> {
        let mapped = std::fs::read_to_string(format!("/proc/{}/maps", node.pid()))?;
        if mapped.contains(LIBRARY_NAME) {
            return Ok(());
        }
        Err(io::Error::other(
            "the node ignores LD_PRELOAD: it is linked statically, or TMPDIR is mounted with noexec",
        ))
    }

    fn path(&self, name: &str, place: usize) -> PathBuf {
        self.dir.path().join(format!("{name}{place}"))
    }
}
