//! LISTEN, UNLISTEN and NOTIFY.
//!
//! A notification is a part of the log entry of its transaction, and each node gives it to the
//! sessions that listen there ([`session::adapter::notification_hub`]). So they arrive in the order
//! of the commits.

use crate::transaction::snapshot::known_point;
use repr::error::Result;
use repr::{DatabaseId, SqlError, SqlState};
use session::Attempt;
use session::statement::output::Output;
use session::transaction::notifications::Listening;
use state::lock::Notification;

/// Names of channels are shorter than this, as names of tables are.
const CHANNEL_BYTES: usize = 64;
/// Payloads are shorter than this.
const PAYLOAD_BYTES: usize = 8000;

/// The database to which the session is connected. Channels and advisory locks belong to it.
pub(crate) fn own_database(attempt: &Attempt<'_>) -> Result<DatabaseId> {
    let name = &attempt.context.database;
    let point = known_point(attempt.adapter, attempt.txn);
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
pub fn notify(attempt: &mut Attempt<'_>, channel: String, payload: String) -> Result<()> {
    attempt
        .context
        .settings
        .check_no_jwt("send notifications")?;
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
    let (database, pid) = (own_database(attempt)?, attempt.key().pid);
    attempt.txn.notifications_mut().add(Notification {
        database,
        channel,
        payload,
        pid,
    })
}

/// LISTEN and UNLISTEN. In a block they take effect when it commits.
pub async fn listen(attempt: &mut Attempt<'_>, change: Listening) -> Result<Output> {
    if let Listening::To(_) = change {
        attempt
            .context
            .settings
            .check_no_jwt("listen for notifications")?;
    }
    let tag = match change {
        Listening::To(_) => "LISTEN",
        Listening::NoMore(_) => "UNLISTEN",
    };
    attempt.txn.add_listening(change);
    if attempt.txn.status().is_single() {
        let changes = attempt.txn.take_listening();
        let begun = begin_to_listen(attempt, &changes).await?;
        settle_listening(attempt, &changes, begun, true);
    }
    Ok(Output::Complete(tag.to_owned()))
}

/// Begins to listen to channels before the transaction commits, so that it gets its own
/// notifications, too. Returns those that are new.
pub async fn begin_to_listen(
    attempt: &mut Attempt<'_>,
    changes: &[Listening],
) -> Result<Vec<String>> {
    let channels = changes.iter().filter_map(|change| match change {
        Listening::To(channel) => Some(channel),
        Listening::NoMore(_) => None,
    });
    let notification_hub = attempt.adapter.notification_hub().clone();
    let known = notification_hub.channels(attempt.key().number);
    let new: Vec<String> = channels.filter(|c| !known.contains(c)).cloned().collect();
    if new.is_empty() {
        return Ok(new);
    }
    // Apply all earlier commits first: this session must not get their notifications.
    attempt.adapter.read_points().join().await?;
    let database = own_database(attempt)?;
    attempt.open_inbox();
    for channel in &new {
        notification_hub.listen(attempt.key().number, database, channel);
    }
    notification_hub.keep_while_listening(attempt.adapter.env().group().keep_in_use());
    Ok(new)
}

/// Completes the changes of a transaction that has committed, or takes back what it has begun.
pub fn settle_listening(
    attempt: &mut Attempt<'_>,
    changes: &[Listening],
    begun: Vec<String>,
    committed: bool,
) {
    let (notification_hub, number) = (attempt.adapter.notification_hub(), attempt.key().number);
    if !committed {
        for channel in begun {
            notification_hub.unlisten(number, Some(&channel));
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
        let own = notification_hub.channels(number).into_iter();
        let ended = own.filter(|own| ended.as_ref().is_none_or(|ended| ended == own));
        for channel in ended.filter(|channel| !later(channel)) {
            notification_hub.unlisten(number, Some(&channel));
        }
    }
}
