//! Sends the result of BACKUP: the bytes of a file, as in a binary COPY TO STDOUT.

use super::{CloseReason, Connection};
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::copy::{CopyDone, CopyOutResponse};
use repr::error::Result;
use session::adapter::backup::Backup;
use session::limits;
use std::time::Duration;

/// A backup is aborted if the client does not read a section within this time, because a backup
/// keeps old data in memory.
const TAKEN_WITHIN: Duration = Duration::from_secs(60);

impl Connection {
    pub(super) async fn backup(
        &mut self,
        mut backup: Backup,
    ) -> std::result::Result<Result<()>, CloseReason> {
        const BINARY: i8 = 1;
        let response = CopyOutResponse::new(BINARY, 0, vec![]);
        self.writer.message(Backend::CopyOutResponse(response))?;
        let _running = limits::mark_sending(&self.session);
        let clock = self.session.adapter().host().clock.clone();
        loop {
            let section = tokio::select! {
                biased;
                error = self.session.cancel().ended_early() => return Ok(Err(error)),
                section = backup.next() => section,
            };
            let sent = match section {
                Err(error) => Err(error),
                Ok(None) => break,
                Ok(Some(section)) => self.writer.copy_data(&section),
            };
            if let Err(error) = sent {
                return Ok(Err(error));
            }
            tokio::select! {
                biased;
                error = self.session.cancel().ended_early() => return Ok(Err(error)),
                sent = self.writer.flush() => sent?,
                () = clock.sleep(TAKEN_WITHIN) => {
                    tracing::warn!("backup aborted: the client has stopped reading");
                    return Err(CloseReason::Closed);
                }
            }
        }
        self.writer.message(Backend::CopyDone(CopyDone::new()))?;
        self.writer.complete("BACKUP")?;
        Ok(Ok(()))
    }
}
