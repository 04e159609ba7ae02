//! Shows how much log the upstream server keeps for a source that has failed.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use host::Clock;

use super::Upstream;
use super::inspect::{number, text};
use super::watch::END_OF_LOG;
use super::wire::{Connection, Purpose};
use crate::error::quote_text;
use crate::{Error, StatusSender};

const INTERVAL: Duration = Duration::from_secs(10);

/// Keeps the size in the lag of the source, and after the hint of its failure.
pub async fn show_retained_log(
    upstream: &Upstream,
    slot: &str,
    status: &StatusSender,
    clock: &Arc<dyn Clock>,
) -> Infallible {
    let advice = status.borrow().hint.clone();
    loop {
        match measure(upstream, slot, clock).await {
            Ok(retained) => status.send_modify(|status| {
                let (bytes, size) = retained.unzip();
                let note = size.map(|size| format!("The replication slot retains {size} of log upstream until the source goes on or is dropped."));
                status.lag_bytes = bytes.unwrap_or(0);
                status.hint = advice.clone().into_iter().chain(note).reduce(|advice, note| format!("{advice} {note}"));
            }),
            Err(error) => tracing::debug!(slot, error = error.with_causes(), "cannot measure the retained log"),
        }
        clock.sleep(INTERVAL).await;
    }
}

/// The size in bytes and as text. `None` if the slot is gone or has lost its log.
async fn measure(
    upstream: &Upstream,
    slot: &str,
    clock: &Arc<dyn Clock>,
) -> Result<Option<(u64, String)>, Error> {
    let sql = format!(
        "select bytes, pg_size_pretty(bytes) from pg_replication_slots, pg_wal_lsn_diff(({END_OF_LOG}), restart_lsn) bytes
         where slot_name = {} and bytes >= 0",
        quote_text(slot)
    );
    let mut connection = Connection::open(upstream, Purpose::Queries, clock).await?;
    let rows = connection.query(&sql).await?;
    rows.first()
        .map(|row| Ok((number(row, 0)?, text(row, 1)?)))
        .transpose()
}
