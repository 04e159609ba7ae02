//! A second look at the server while changes stream: how far its log has come, and whether tables
//! were redefined without a trace in it.

use std::convert::Infallible;
use std::time::Duration;

use connect::recency::RecencyRound;
use connect::{Lag, Run};
use tokio::sync::watch::{Receiver, Sender};

use crate::error::Error;
use crate::position::file_number;
use crate::server::Session;
use crate::settings::LogStatus;
use crate::{BinlogPosition, Source, inspect};

/// How often it asks for the end of the log.
const INTERVAL: Duration = Duration::from_secs(1);
/// The table definitions are compared once in this number of intervals.
const TABLES_EVERY: u32 = 10;

/// Looks until something is wrong with a table. While the server is away it goes on: the stream
/// notices.
pub(crate) async fn watch(
    source: &Source,
    run: Run<'_>,
    mut applied: Receiver<BinlogPosition>,
) -> Error {
    loop {
        let Err(error) = look(source, run, &mut applied).await;
        if let Error::Table { .. } = error {
            return error;
        }
        tracing::debug!(%error, "cannot watch the upstream server");
        run.clock.sleep(INTERVAL * TABLES_EVERY).await;
    }
}

/// Answers [requests for recency](connect::recency).
pub(crate) async fn serve_recency(
    source: &Source,
    run: Run<'_>,
    applied: &Sender<BinlogPosition>,
) -> Infallible {
    let mut kept = None;
    loop {
        let round = RecencyRound::next(run.status).await;
        let catch_up = async {
            let mut session = match kept.take() {
                Some(session) => session,
                None => Session::open(&source.server, run.clock).await?,
            };
            let end = LogStatus::read(&mut session).await?.end;
            kept = Some(session);
            drop(
                applied
                    .subscribe()
                    .wait_for(|applied| applied.order() >= end.order())
                    .await
                    .expect("the sender is borrowed"),
            );
            Ok::<_, Error>(())
        };
        round.finish(catch_up.await, &**run.clock).await;
    }
}

async fn look(
    source: &Source,
    run: Run<'_>,
    applied: &mut Receiver<BinlogPosition>,
) -> Result<Infallible, Error> {
    let mut session = Session::open(&source.server, run.clock).await?;
    let mut lag = Lag::default();
    // The end of the log after a difference was seen. The stream gets there first: it applies what
    // came before, and may know the cause.
    let mut differs_at: Option<BinlogPosition> = None;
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
async fn distance(
    session: &mut Session,
    from: &BinlogPosition,
    to: &BinlogPosition,
) -> Result<u64, Error> {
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
