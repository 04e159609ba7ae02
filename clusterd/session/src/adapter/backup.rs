//! BACKUP: streams the environment's state at the statement's read point, in the format of backup
//! files.
//!
//! A thread writes the state while commits continue. A short queue limits its speed to that of the
//! client. The memory needed is that of the queue, of old versions of tails that have changed
//! since the read point, and of one part, which is checked before any of it is sent. No node deletes
//! a part while the thread has a reference to it.

use crate::Attempt;
use crate::adapter::read_point::ReadPoint;
use bytes::Bytes;
use host::Host;
use node::backup::format::{Header, PartFile, Sections};
use node::backup::{OMIT_PARTS, omitted_part};
use node::env::Env;
use node::env::transfer::read_intact;
use node::named::qualified_table;
use repr::error::Result;
use repr::{SqlError, SqlState};
use state::State;
use state::state::ListedPart;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use tokio::sync::{Semaphore, mpsc, oneshot};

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
    sections: mpsc::Receiver<Result<Option<Bytes>>>,
}

pub fn backup(attempt: &Attempt<'_>, point: &ReadPoint) -> Result<Backup> {
    let adapter = attempt.adapter;
    let backups = Arc::clone(&adapter.backups().0);
    let permit = backups.try_acquire_owned().map_err(|_| {
        let message = format!("this node writes {BACKUPS_MAX} backups already");
        SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message)
            .with_hint("Try again later, or use another node.")
    })?;
    let job = Job {
        env: Arc::clone(adapter.env()),
        host: adapter.host().clone(),
        omitted: attempt
            .context
            .settings
            .get(OMIT_PARTS)
            .unwrap_or_default()
            .to_owned(),
    };
    let state = point.state.for_backup();
    let (sender, sections) = mpsc::channel(SECTIONS_AHEAD);
    let work = move || {
        let _permit = permit;
        let emit = |section| {
            // The client has disconnected, or an error was reported to it.
            let gone = |_| io::ErrorKind::BrokenPipe.into();
            sender.blocking_send(Ok(Some(section))).map_err(gone)
        };
        let written = job.write(state, emit);
        let _ = sender.blocking_send(written.map(|()| None));
    };
    adapter
        .host()
        .spawn
        .spawn_blocking("backup", Box::new(work));
    Ok(Backup { sections })
}

impl Backup {
    /// Returns the next section of the file, or `None` at its end.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        let section = self.sections.recv().await;
        section.unwrap_or_else(|| Err(failed("its thread has ended")))
    }
}

struct Job {
    env: Arc<Env>,
    host: Host,
    /// The value of [`OMIT_PARTS`].
    omitted: String,
}

impl Job {
    fn write(&self, state: State, emit: impl FnMut(Bytes) -> io::Result<()>) -> Result<()> {
        let mut parts: Vec<ListedPart> = state.parts().values().cloned().collect();
        let list: Vec<_> = parts
            .iter()
            .map(|listed| PartFile::of(&listed.part))
            .collect();
        let mut sections = Sections::begin(&Header::of(&state), &list, emit).map_err(failed)?;
        state.write_snapshot(&mut sections).map_err(failed)?;
        // The rest may take hours. It keeps neither the tails nor the parts that the client has.
        let catalog = state.catalog().clone();
        drop(state);
        let omitted: BTreeSet<&str> = self.omitted.split(' ').collect();
        parts.retain(|listed| !omitted.contains(&*omitted_part(listed.part.id, listed.part.bytes)));
        for listed in parts {
            let pieces = self.read(&listed).map_err(|error| {
                let table = qualified_table(&catalog, listed.shard);
                let latest = self.env.storage().view();
                let is_replaced = latest.index_tree_of(listed.part.id).is_some()
                    || !latest.parts().contains_key(&listed.part.id);
                if is_replaced {
                    let detail = format!("A file of {table} is lost, but its rows are intact.");
                    let hint = "The file is being replaced. Repeat the backup later, or after \
                                REINDEX DATABASE.";
                    return error.with_detail(detail).with_hint(hint);
                }
                error.with_detail(format!(
                    "No node that answers has an intact copy of a part of {table}."
                ))
            })?;
            sections.part(listed.part.id, &pieces).map_err(failed)?;
        }
        sections.finish().map_err(failed)
    }

    fn read(&self, listed: &ListedPart) -> Result<Vec<Bytes>> {
        let (env, part) = (Arc::clone(&self.env), Arc::clone(&listed.part));
        let (sender, receiver) = oneshot::channel();
        let read = async move { drop(sender.send(read_intact(&env, &part).await)) };
        drop(self.host.spawn.spawn("backup-part", Box::pin(read)));
        receiver.blocking_recv().map_err(|_| SqlError::shutdown())?
    }
}

fn failed(error: impl std::fmt::Display) -> SqlError {
    SqlError::internal(format!("the backup cannot be written: {error}"))
}
