//! LISTEN, UNLISTEN and NOTIFY.
//!
//! A notification is a part of the log entry of its transaction, and each node gives it to the sessions
//! that listen there ([`crate::adapter::mail`]). So they arrive in the order of the commits.

use crate::adapter::run::output::Output;
use crate::adapter::session::Session;
use crate::adapter::transaction::Block;
use crate::adapter::transaction::failure::Failure;
use crate::adapter::transaction::notifications::Listening;
use repr::error::Result;
use repr::{DatabaseId, SqlError, SqlState};
use state::lock::Notification;

/// Names of channels are shorter than this, as names of tables are.
const CHANNEL_BYTES: usize = 64;
/// Payloads are shorter than this.
const PAYLOAD_BYTES: usize = 8000;

impl Session {
    /// The database to which the session is connected. Channels and advisory locks belong to it.
    pub(crate) fn own_database(&self) -> Result<DatabaseId> {
        let name = &self.context.database;
        let point = self.known_point();
        let found = point.state.catalog().database_by_name(name);
        let found = found.map(|database| database.id);
        found.ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_CATALOG_NAME,
                format!("database \"{name}\" does not exist"),
            )
        })
    }

    /// Sends a notification when the transaction commits.
    pub(crate) fn notify(&mut self, channel: String, payload: String) -> Result<()> {
        let refused = |message| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        if channel.is_empty() {
            return refused("channel name cannot be empty");
        }
        if channel.len() >= CHANNEL_BYTES {
            return refused("channel name too long");
        }
        if payload.len() >= PAYLOAD_BYTES {
            return refused("payload string too long");
        }
        let database = self.own_database()?;
        self.txn.notifications.add(Notification {
            database,
            channel,
            payload,
            pid: self.key.pid,
        })
    }

    /// NOTIFY as a statement. Outside of a block it commits at once.
    pub(crate) async fn run_notify(
        &mut self,
        channel: &str,
        payload: &str,
    ) -> Result<Output, Failure> {
        self.notify(channel.to_owned(), payload.to_owned())?;
        if self.txn.block == Block::Auto {
            self.commit().await?;
        }
        Ok(Output::Complete("NOTIFY".to_owned()))
    }

    /// LISTEN and UNLISTEN. In a block they take effect when it commits.
    pub(crate) async fn listen(&mut self, change: Listening) -> Result<Output> {
        let tag = match change {
            Listening::To(_) => "LISTEN",
            Listening::NoMore(_) => "UNLISTEN",
        };
        self.txn.listening.push(change);
        if self.txn.block == Block::Auto {
            let changes = std::mem::take(&mut self.txn.listening);
            let begun = self.begin_to_listen(&changes).await?;
            self.settle_listening(&changes, begun, true);
        }
        Ok(Output::Complete(tag.to_owned()))
    }

    /// Begins to listen to channels before the transaction commits, so that it gets its own
    /// notifications, too. Returns those that are new.
    pub(crate) async fn begin_to_listen(&mut self, changes: &[Listening]) -> Result<Vec<String>> {
        let channels = changes.iter().filter_map(|change| match change {
            Listening::To(channel) => Some(channel),
            Listening::NoMore(_) => None,
        });
        let mail = self.adapter.mail.clone();
        let known = mail.channels(self.key.number);
        let new: Vec<String> = channels.filter(|c| !known.contains(c)).cloned().collect();
        if new.is_empty() {
            return Ok(new);
        }
        // What was committed before is not for this session, and this node has applied it now.
        self.adapter.read_points.join().await?;
        let database = self.own_database()?;
        self.inbox();
        for channel in &new {
            mail.listen(self.key.number, database, channel);
        }
        Ok(new)
    }

    /// Completes the changes of a transaction that has committed, or takes back what it has begun.
    pub(crate) fn settle_listening(
        &mut self,
        changes: &[Listening],
        begun: Vec<String>,
        committed: bool,
    ) {
        let (mail, session) = (&self.adapter.mail, self.key.number);
        if !committed {
            for channel in begun {
                mail.unlisten(session, Some(&channel));
            }
            return;
        }
        for (i, change) in changes.iter().enumerate() {
            let Listening::NoMore(ended) = change else {
                continue;
            };
            // LISTEN after UNLISTEN counts.
            let later = |channel: &String| {
                let mut later = changes[i..].iter();
                later.any(|change| matches!(change, Listening::To(to) if to == channel))
            };
            let own = mail.channels(session).into_iter();
            let ended = own.filter(|own| ended.as_ref().is_none_or(|ended| ended == own));
            for channel in ended.filter(|channel| !later(channel)) {
                mail.unlisten(session, Some(&channel));
            }
        }
    }
}
