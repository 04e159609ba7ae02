//! A second look at the upstream server while changes stream: how far its log has come, and whether
//! the tables are still the same. A new type rewrites a table without a single message, and a
//! dropped one is just silent.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use host::Clock;

use super::inspect::{find_tables, number, one};
use super::source::Source;
use super::wire::{Connection, Purpose};
use crate::{Error, Lag, Lsn, StatusSender};

/// How often it asks for the end of the log.
const INTERVAL: Duration = Duration::from_secs(1);
/// The table definitions are compared once in this number of intervals.
const TABLES_EVERY: u32 = 10;

pub(super) const END_OF_LOG: &str = "select case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end";

/// Looks until something is wrong with the tables. While the server is away it goes on: the stream
/// notices.
pub(super) async fn watch(source: &Source, status: &StatusSender, clock: &Arc<dyn Clock>) -> Error {
    loop {
        let Err(error) = look(source, status, clock).await;
        if error.is_final() {
            return error;
        }
        tracing::debug!(
            error = error.with_causes(),
            "cannot watch the upstream server"
        );
        clock.sleep(INTERVAL * TABLES_EVERY).await;
    }
}

async fn look(
    source: &Source,
    status: &StatusSender,
    clock: &Arc<dyn Clock>,
) -> Result<Infallible, Error> {
    let mut connection = Connection::open(&source.upstream, Purpose::Queries, clock).await?;
    let mut lag = Lag::default();
    loop {
        for _ in 0..TABLES_EVERY {
            let end: Lsn = number(&one(connection.query(END_OF_LOG).await?)?, 0)?;
            status.send_modify(|status| {
                status.lag_bytes = end.0.saturating_sub(status.applied.0);
                lag.measure(status.applied, end, clock.wall_us(), status);
            });
            super::standby::look(&mut connection, status).await?;
            clock.sleep(INTERVAL).await;
        }
        source.check(&find_tables(&mut connection, &source.publication).await?)?;
    }
}
