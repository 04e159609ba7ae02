//! BACKUP: streams the environment's state at the statement's read point, in the format of backup
//! files.
//!
//! A thread writes the state while commits continue. A short queue limits its speed to that of the
//! client. The memory needed is that of the queue, and of old versions of tables that have changed
//! since the read point.

use crate::adapter::Adapter;
use crate::adapter::read_point::ReadPoint;
use bytes::Bytes;
use host::Host;
use node::backup::format::{Header, Sections};
use repr::error::Result;
use repr::{SqlError, SqlState};
use state::State;
use std::io;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// Maximum number of concurrent backups on one node: each occupies a thread, and keeps old versions
/// of tables in memory.
const BACKUPS_MAX: usize = 2;
/// Number of sections, of up to 256 KiB each, that are buffered for the client.
const SECTIONS_AHEAD: usize = 4;

/// Limits the number of concurrent backups on this node.
pub struct Backups(Arc<Semaphore>);

impl Default for Backups {
    fn default() -> Self {
        Backups(Arc::new(Semaphore::new(BACKUPS_MAX)))
    }
}

/// A backup that is being sent. Dropping it ends the work.
pub struct Backup {
    /// `None` marks the end. Without it, the backup is incomplete.
    sections: mpsc::Receiver<io::Result<Option<Bytes>>>,
}

pub fn backup(adapter: &Adapter, point: &ReadPoint) -> Result<Backup> {
    let backups = Arc::clone(&adapter.backups.0);
    let permit = backups.try_acquire_owned().map_err(|_| {
        let message = format!("this node writes {BACKUPS_MAX} backups already");
        SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message)
            .with_hint("Try again later, or use another node.")
    })?;
    Ok(Backup::of(point.state.for_backup(), &adapter.host, permit))
}

impl Backup {
    fn of(state: State, host: &Host, permit: OwnedSemaphorePermit) -> Backup {
        let (sender, sections) = mpsc::channel(SECTIONS_AHEAD);
        let work = move || {
            let _permit = permit;
            let emit = |section| {
                // The client has disconnected, or an error was reported to it.
                let gone = |_| io::ErrorKind::BrokenPipe.into();
                sender.blocking_send(Ok(Some(section))).map_err(gone)
            };
            let written = write(&state, emit);
            let _ = sender.blocking_send(written.map(|()| None));
        };
        host.spawn.spawn_blocking("backup", Box::new(work));
        Backup { sections }
    }

    /// Returns the next part of the file, or `None` at its end.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        let section = self.sections.recv().await;
        let section = section.unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()));
        section
            .map_err(|error| SqlError::internal(format!("the backup cannot be written: {error}")))
    }
}

fn write(state: &State, emit: impl FnMut(Bytes) -> io::Result<()>) -> io::Result<()> {
    let mut sections = Sections::begin(&Header::of(state), emit)?;
    state
        .write_snapshot(&mut sections)
        .map_err(io::Error::other)?;
    sections.finish()
}
