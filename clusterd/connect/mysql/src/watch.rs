//! A second look at the server while changes stream: how far its log has come, and whether tables were redefined without a trace in it.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use connect::{Run, Status};
use tokio::sync::watch::Receiver;

use crate::error::Error;
use crate::position::file_number;
use crate::server::Session;
use crate::settings::LogStatus;
use crate::{Place, Source, inspect};

/// How often it asks for the end of the log.
const INTERVAL: Duration = Duration::from_secs(1);
/// It compares the tables at every tenth of these.
const TABLES_EVERY: u32 = 10;
/// How many ends of the log are remembered while the tables are behind.
const ENDS_MAX: usize = 4096;

/// Looks until something is wrong with a table. While the server is away it goes on: the stream notices.
pub(crate) async fn watch(source: &Source, run: Run<'_>, mut applied: Receiver<Place>) -> Error {
    loop {
        let Err(error) = look(source, run, &mut applied).await;
        if let Error::Table { .. } = error {
            return error;
        }
        tracing::debug!(%error, "cannot watch the upstream server");
        let now = run.clock.wall_us();
        run.status
            .send_modify(|status| status.behind_since_us = status.behind_since_us.or(Some(now)));
        run.clock.sleep(INTERVAL * TABLES_EVERY).await;
    }
}

async fn look(
    source: &Source,
    run: Run<'_>,
    applied: &mut Receiver<Place>,
) -> Result<Infallible, Error> {
    let mut session = Session::open(&source.server, run.clock).await?;
    let mut lag = Lag::default();
    // The end of the log after a difference was seen. The stream gets there first: it applies what came before, and may know the cause.
    let mut differs_at: Option<Place> = None;
    loop {
        for _ in 0..TABLES_EVERY {
            let end = LogStatus::read(&mut session).await?.end;
            let applied = applied.borrow().clone();
            // The second look counts: during an ALTER TABLE the server may fail to list a table.
            if differs_at
                .take_if(|at| at.order() <= applied.order())
                .is_some()
            {
                inspect::check(&mut session, source).await?;
            }
            let bytes = distance(&mut session, &applied, &end).await?;
            run.status.send_modify(|status| {
                status.lag_bytes = bytes;
                lag.measure(applied.order(), end.order(), run.clock.wall_us(), status);
            });
            run.clock.sleep(INTERVAL).await;
        }
        if differs_at.is_none() {
            match inspect::check(&mut session, source).await {
                Err(Error::Table { .. }) => {
                    differs_at = Some(LogStatus::read(&mut session).await?.end)
                }
                other => other?,
            }
        }
    }
}

/// The bytes of the log between two places.
async fn distance(session: &mut Session, from: &Place, to: &Place) -> Result<u64, Error> {
    if from.order() >= to.order() {
        return Ok(0);
    }
    let mut bytes = to.offset;
    if from.file != to.file {
        let earlier = file_number(&from.file)..file_number(&to.file);
        for file in session.rows("show binary logs").await? {
            if earlier.contains(&file_number(file.text(0))) {
                bytes = bytes.saturating_add(file.number(1)?);
            }
        }
    }
    Ok(bytes.saturating_sub(from.offset))
}

/// Measures for how long the tables are behind, with this node's clock only.
#[derive(Default)]
struct Lag {
    /// Ends of the log that the tables have not reached, each with the time at which it was seen.
    ends: VecDeque<((u64, u64), u64)>,
    /// Whether it has measured before.
    is_begun: bool,
}

impl Lag {
    fn measure(&mut self, applied: (u64, u64), end: (u64, u64), now_us: u64, status: &mut Status) {
        if !self.is_begun && end > applied {
            // A run that was interrupted has been behind since then.
            self.ends
                .extend(status.behind_since_us.map(|since| (end, since)));
        }
        self.is_begun = true;
        self.ends.retain(|(end, _)| *end > applied);
        status.behind_since_us = self.ends.front().map(|(_, seen_us)| *seen_us);
        if self.ends.back().is_none_or(|(last, _)| *last < end) && self.ends.len() < ENDS_MAX {
            self.ends.push_back((end, now_us));
        }
    }
}
