//! The stream of changes after a copy. One loop reads the log, and collects whole transactions
//! while those before them are being committed.

use std::future::pending;
use std::time::Duration;

use connect::batch::{Batch, Change, Written};
use connect::gathering;
use connect::recency::beside;
use connect::{Run, State, TableId};
use futures::FutureExt;
use host::{BoxFuture, Instant};
use mysql_async::binlog::events::Event;
use tokio::sync::watch::Sender;

use crate::cascades::Cascades;
use crate::error::Error;
use crate::log::Log;
use crate::received::Received;
use crate::server::{SILENCE_MAX, Session};
use crate::watch::{serve_recency, watch};
use crate::{BinlogPosition, Position, Source};

/// Whole transactions are gathered into one commit up to this size. While a commit runs and as much
/// is waiting, nothing is read from the socket.
pub(crate) const BATCH_BYTES: usize = 1 << 20;
/// Without changes in the tables, the position is committed this often, so that it does not stay in
/// a file that the server will delete.
const IDLE_COMMIT_INTERVAL: Duration = Duration::from_secs(10);
const TICK: Duration = Duration::from_secs(1);
/// Maximum number of events handled before the loop polls its commit again.
const EVENTS_AT_ONCE_MAX: usize = 1024;

/// Follows the changes after `position`, and moves it with each commit, until it has reached `end`.
/// Transactions received before an error are committed first.
pub(crate) async fn stream(
    source: &Source,
    run: Run<'_>,
    mut session: Session,
    ignores_case: bool,
    position: &mut Position,
    end: Option<&BinlogPosition>,
) -> Result<(), Error> {
    let clock = run.clock;
    let cascades = Cascades::read(&mut session, source).await?;
    // A runner that was replaced would take the log away from its successor, which has the same
    // server id.
    run.target.verify_claim().await?;
    let log = Log::follow(session, source.server_id, position).await?;
    if end.is_none() {
        run.status
            .send_modify(|status| status.enter(State::Streaming));
    }
    let applied = Sender::new(position.place.clone());
    let mut watching = match end {
        None => beside(
            watch(source, run, applied.subscribe()),
            serve_recency(source, run, &applied),
        )
        .boxed(),
        Some(_) => pending().boxed(),
    };
    let mut stream = Stream {
        source,
        run,
        log,
        received: Received::new(source, position, ignores_case, cascades),
        end,
        committing: None,
        heard_at: clock.now(),
        committed_at: clock.now(),
    };
    let mut tick = clock.sleep(TICK);
    let mut failed: Option<Error> = None;
    loop {
        let gathers_until = stream.gathers_until().filter(|_| failed.is_none());
        if stream.committing.is_none() && gathers_until.is_none() {
            stream.commit_next(position);
        }
        if stream.committing.is_none() && gathers_until.is_none() {
            match failed.take() {
                None => {}
                Some(Error::StagedRollback) => stream.rewind().await?,
                Some(error) => return Err(error),
            }
            if stream.is_at_end() {
                return Ok(());
            }
            // Nothing waits for a commit, so the tables have all that was received.
            let complete = &stream.received.complete().place;
            // The receivers are in this task, which would otherwise wake itself without end.
            applied.send_if_modified(|applied| {
                std::mem::replace(applied, complete.clone()) != *complete
            });
            stream.stage_next(position)?;
        }
        let is_reading = failed.is_none() && !stream.is_full();
        let step = tokio::select! {
            biased;
            committed = finished(&mut stream.committing) => {
                let (reached, written) = committed?;
                stream.committed(written);
                applied.send_replace(reached.place.clone());
                *position = reached;
                Ok(())
            }
            () = &mut tick => {
                tick = clock.sleep(TICK);
                stream.tick(is_reading)
            }
            () = gathering::ended(gathers_until, run.status, &**clock) => Ok(()),
            error = &mut watching, if failed.is_none() => Err(error),
            event = stream.log.next(), if is_reading => event.and_then(|event| stream.receive(&event)),
        };
        failed = failed.or(step.err());
    }
}

struct Stream<'a> {
    source: &'a Source,
    run: Run<'a>,
    log: Log,
    received: Received<'a>,
    end: Option<&'a BinlogPosition>,
    committing: Option<Committing<'a>>,
    /// When the server last sent something. Without changes it sends heartbeats.
    heard_at: Instant,
    committed_at: Instant,
}

type Committing<'a> = BoxFuture<'a, Result<(Position, Written), Error>>;

/// Waits for a commit; without one for ever.
async fn finished(committing: &mut Option<Committing<'_>>) -> Result<(Position, Written), Error> {
    match committing {
        Some(committing) => committing.await,
        None => pending().await,
    }
}

impl Stream<'_> {
    fn is_at_end(&self) -> bool {
        let complete = &self.received.complete().place;
        self.end.is_some_and(|end| complete.order() >= end.order())
    }

    /// Whether enough is waiting for the commit that runs, or all that is wanted.
    fn is_full(&self) -> bool {
        self.received.ready_bytes() >= gathering::batch_bytes(self.run.target, BATCH_BYTES)
            || self.received.has_piece()
            || self.is_at_end()
    }

    /// The time until which the next commit waits for more transactions, if it does.
    fn gathers_until(&self) -> Option<Instant> {
        let Run {
            target,
            status,
            clock,
        } = self.run;
        let until = gathering::waits_until(target, status, &**clock, self.received.ready_bytes())?;
        (self.committing.is_none() && !self.is_full()).then_some(until)
    }

    /// Begins to commit what there is after the committed position.
    fn commit_next(&mut self, committed: &Position) {
        if self.received.is_divided() {
            return;
        }
        let is_idle = self.run.clock.now().since(self.committed_at) >= IDLE_COMMIT_INTERVAL;
        let has_moved = self.received.complete() != committed;
        if self.received.ready_bytes() > 0 || (has_moved && (is_idle || self.is_at_end())) {
            let (changes, position) = self.received.take();
            let (source, target) = (self.source, self.run.target);
            self.committing = Some(Box::pin(async move {
                let batch = batch_of(source, changes)?;
                let written = batch.commit(target, position.to_string()).await?;
                Ok((position, written))
            }));
        }
    }

    /// Begins to stage a piece of a large transaction. All earlier transactions are committed.
    fn stage_next(&mut self, committed: &Position) -> Result<(), Error> {
        if self.received.has_piece() {
            let piece = batch_of(self.source, self.received.take_piece())?;
            let (target, position) = (self.run.target, committed.clone());
            self.committing = Some(Box::pin(async move {
                Ok((position, piece.stage(target).await?))
            }));
        }
        Ok(())
    }

    /// Drops the staged pieces of the open transaction, and reads it again.
    async fn rewind(&mut self) -> Result<(), Error> {
        self.run.target.unstage().await;
        self.received.rewind();
        let session = Session::open(&self.source.server, self.run.clock).await?;
        self.run.target.verify_claim().await?;
        self.log = Log::follow(session, self.source.server_id, self.received.complete()).await?;
        Ok(())
    }

    fn committed(&mut self, written: Written) {
        self.committing = None;
        self.committed_at = self.run.clock.now();
        self.run.status.send_modify(|status| {
            status.rows += written.rows;
            status.bytes += written.bytes;
        });
    }

    /// Takes in what has arrived, up to the size of a batch.
    fn receive(&mut self, first: &Event) -> Result<(), Error> {
        self.heard_at = self.run.clock.now();
        self.received.event(first)?;
        for _ in 1..EVENTS_AT_ONCE_MAX {
            if self.is_full() {
                break;
            }
            match self.log.next().now_or_never() {
                Some(event) => self.received.event(&event?)?,
                None => break,
            }
        }
        Ok(())
    }

    fn tick(&mut self, is_reading: bool) -> Result<(), Error> {
        let now = self.run.clock.now();
        if !is_reading {
            // Nobody listens, so silence means nothing.
            self.heard_at = now;
        }
        if now.since(self.heard_at) >= SILENCE_MAX {
            Err(Error::Timeout {
                seconds: SILENCE_MAX.as_secs(),
            })
        } else {
            Ok(())
        }
    }
}

fn batch_of(source: &Source, changes: Vec<(TableId, Change)>) -> Result<Batch, Error> {
    let mut batch = Batch::default();
    for (id, change) in changes {
        batch.add(id, || source.tables[&id].full_name(), change)?;
    }
    Ok(batch)
}
