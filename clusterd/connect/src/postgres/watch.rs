//! A second look at the upstream server while changes stream: how far its log has come, and whether the tables are still the same. A new type rewrites a table without a single
//! message, and a dropped one is just silent.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use host::Clock;

use super::inspect::{find_tables, number, one};
use super::source::Source;
use super::wire::{Connection, Purpose};
use crate::{Error, Lsn, Status, StatusSender};

/// How often it asks for the end of the log.
const INTERVAL: Duration = Duration::from_secs(1);
/// It compares the tables at every tenth of these.
const TABLES_EVERY: u32 = 10;
/// How many ends of the log are remembered while the tables are behind.
const ENDS_MAX: usize = 4096;

const END_OF_LOG: &str = "select case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end";

/// Looks until something is wrong with the tables. While the server is away it goes on: the stream notices.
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
            let end = number(&one(connection.query(END_OF_LOG).await?)?, 0)?;
            status.send_modify(|status| lag.measure(end, clock.wall_us(), status));
            clock.sleep(INTERVAL).await;
        }
        source.check(&find_tables(&mut connection, &source.publication).await?)?;
    }
}

/// Measures how far the tables are behind, with this node's clock only.
#[derive(Default)]
struct Lag {
    /// Ends of the log that the tables have not reached, each with the time at which it was seen.
    ends: VecDeque<(Lsn, u64)>,
    /// Whether it has measured before.
    is_begun: bool,
}

impl Lag {
    fn measure(&mut self, end: Lsn, now_us: u64, status: &mut Status) {
        self.ends.retain(|(end, _)| *end > status.applied);
        status.lag_bytes = end.0.saturating_sub(status.applied.0);
        // A run that was interrupted has been behind since then.
        let was_behind = status.behind_since_us.filter(|_| status.lag_bytes > 0);
        status.behind_since_us = self.ends.front().map(|(_, seen_us)| *seen_us);
        let is_new = self.ends.back().is_none_or(|(last, _)| *last < end);
        if is_new && self.ends.len() < ENDS_MAX {
            let seen_us = match self.is_begun {
                true => now_us,
                false => {
                    status.behind_since_us = was_behind;
                    was_behind.unwrap_or(now_us)
                }
            };
            self.ends.push_back((end, seen_us));
        }
        self.is_begun = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_the_age_of_the_oldest_end_that_is_not_reached() {
        let mut status = Status {
            behind_since_us: Some(1),
            ..Status::default()
        };
        let mut lag = Lag::default();
        let mut step = |now_us, end, applied| {
            status.applied = Lsn(applied);
            lag.measure(Lsn(end), now_us, &mut status);
            (status.lag_bytes, status.behind_since_us)
        };
        assert_eq!(step(10, 100, 50), (50, Some(1)));
        assert_eq!(step(11, 200, 90), (110, Some(1)));
        assert_eq!(step(12, 300, 150), (150, Some(11)));
        assert_eq!(step(13, 400, 350), (50, None));
        assert_eq!(step(14, 400, 400), (0, None));
    }
}
