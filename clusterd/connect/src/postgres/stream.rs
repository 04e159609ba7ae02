//! The stream of changes after the first copy.
//!
//! One loop reads the messages of the upstream server, and collects whole transactions while
//! earlier ones are being committed. It answers the server also while a commit takes long, and
//! tells it only of positions that are committed.

use std::future::pending;
use std::time::Duration;

use host::{BoxFuture, Instant};

use super::RunContext;
use super::received::{Ready, Received};
use super::standby::{self, StandbyRole};
use super::watch::UpstreamWatcher;
use super::wire::Connection;
use crate::batch::Written;
use crate::error::quote_name;
use crate::{Error, Lsn, Position, State, Target, gathering};

/// Interval of status updates. The server closes connections that are silent for
/// `wal_sender_timeout`, a minute by default.
const FEEDBACK_INTERVAL: Duration = Duration::from_secs(1);
/// After this time without messages, ask the server for its position.
const ASK_AFTER: Duration = Duration::from_secs(5);
/// After this time without an answer the connection is given up.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Without changes in the tables, the position is committed this often, so that the server need not
/// keep its log for us.
const IDLE_COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// A receiver that reports this as its flushed position is no synchronous standby.
const NO_POSITION: Lsn = Lsn(0);
/// The server's epoch, the year 2000, in microseconds since 1970.
const SERVER_EPOCH_US: u64 = 946_684_800_000_000;

#[derive(Clone, Copy)]
pub(super) enum StreamExtent<'a> {
    /// The stream ends at a snapshot, after which the tables' definitions have been compared.
    UpTo(Lsn),
    /// A table's definition is compared before its first change after an ALTER is committed: the
    /// ALTER may have changed the other rows without a message.
    Endless(&'a UpstreamWatcher<'a>),
}

/// Follows the changes after `position`, and moves it with each commit. An error
/// may also come from `watch`; what was received before is committed first.
pub(super) async fn stream(
    surroundings: RunContext<'_>,
    mut connection: Connection,
    position: &mut Position,
    extent: StreamExtent<'_>,
    mut watch: BoxFuture<'_, Error>,
) -> Result<(), Error> {
    let RunContext { source, clock, .. } = surroundings;
    let (end, watcher) = match extent {
        StreamExtent::UpTo(end) => (Some(end), None),
        StreamExtent::Endless(watcher) => (None, Some(watcher)),
    };
    let publication = quote_name(&source.publication).replace('\'', "''");
    let command = format!(
        "START_REPLICATION SLOT {} LOGICAL {} (proto_version '1', publication_names '{publication}')",
        quote_name(&source.slot),
        position.lsn
    );
    standby::begin(&mut connection, surroundings.status).await?;
    connection.copy_both(&command).await?;
    if end.is_none() {
        surroundings.status.send_modify(|status| {
            status.enter(State::Streaming);
            status.applied = position.lsn;
        });
    }
    let mut stream = Stream {
        surroundings,
        connection,
        watcher,
        received: Received::new(position.lsn, end),
        position: *position,
        committing: None,
        heard_at: clock.now(),
        committed_at: clock.now(),
    };
    let mut tick = clock.sleep(FEEDBACK_INTERVAL);
    let mut failed: Option<Error> = None;
    loop {
        let gathers_until = stream.gathers_until().filter(|_| failed.is_none());
        if stream.committing.is_none() && gathers_until.is_none() {
            stream.commit_next();
        }
        if stream.committing.is_none() && gathers_until.is_none() {
            if let Some(error) = failed {
                return Err(error);
            }
            if stream.received.is_at_end() {
                return Ok(());
            }
            stream.show_applied();
            stream.stage_next()?;
        }
        let is_reading = failed.is_none() && !stream.is_full();
        let step = tokio::select! {
            biased;
            committed = finished(&mut stream.committing) => {
                stream.committing = None;
                stream.committed(committed?);
                *position = stream.position;
                stream.send_status_update(false).await
            }
            () = &mut tick => {
                tick = clock.sleep(FEEDBACK_INTERVAL);
                stream.tick(is_reading).await
            }
            () = gathering::ended(gathers_until, surroundings.status, &**clock) => Ok(()),
            error = &mut watch, if failed.is_none() => Err(error),
            data = stream.connection.data(), if is_reading => match data {
                Ok(data) => stream.receive(&data).await,
                Err(error) => Err(error),
            },
        };
        failed = failed.or(step.err());
    }
}

struct Stream<'a> {
    surroundings: RunContext<'a>,
    connection: Connection,
    watcher: Option<&'a UpstreamWatcher<'a>>,
    received: Received,
    /// The last committed position.
    position: Position,
    /// A commit, or the staging of a piece, which leaves the position as it is.
    committing: Option<Committing<'a>>,
    /// When the server last sent something.
    heard_at: Instant,
    committed_at: Instant,
}

type Committing<'a> = BoxFuture<'a, Result<Committed, Error>>;

struct Committed {
    lsn: Lsn,
    rows: u64,
    bytes: u64,
}

/// Waits for the commit in flight. Never resolves if there is none.
async fn finished(committing: &mut Option<Committing<'_>>) -> Result<Committed, Error> {
    match committing {
        Some(committing) => committing.await,
        None => pending().await,
    }
}

impl Stream<'_> {
    /// Whether to stop reading: a full batch or piece is waiting, or the end position is reached.
    fn is_full(&self) -> bool {
        let RunContext { source, target, .. } = self.surroundings;
        self.received.ready_bytes() >= gathering::batch_bytes(target, source.limits.batch_bytes)
            || self.received.has_piece(self.surroundings.source)
            || self.received.is_at_end()
    }

    /// The time until which the next commit waits for more transactions, if it does. The server's
    /// commits would wait with it if this is their synchronous standby.
    fn gathers_until(&self) -> Option<Instant> {
        let RunContext {
            target,
            status,
            clock,
            ..
        } = self.surroundings;
        let until = gathering::waits_until(target, status, &**clock, self.received.ready_bytes())?;
        let may_wait = self.committing.is_none()
            && !self.is_full()
            && self.standby_role() != StandbyRole::Required;
        may_wait.then_some(until)
    }

    /// Nothing waits for a commit, so the tables have all that was received.
    fn show_applied(&self) {
        let applied = self.received.complete();
        self.surroundings.status.send_if_modified(|status| {
            // Only requests for recency need a wake-up.
            std::mem::replace(&mut status.applied, applied) != applied
                && status.recency.has_open_request()
        });
    }

    /// Starts to commit the complete transactions received so far.
    fn commit_next(&mut self) {
        if self.received.is_divided() {
            return;
        }
        let RunContext { clock, target, .. } = self.surroundings;
        let is_idle = clock.now().since(self.committed_at) >= IDLE_COMMIT_INTERVAL
            || self.standby_role() == StandbyRole::Required;
        let has_moved = self.received.complete() > self.position.lsn;
        if self.received.ready_bytes() > 0 || (has_moved && (is_idle || self.received.is_at_end()))
        {
            let ready = self.received.take();
            let position = Position {
                lsn: ready.lsn,
                ..self.position
            };
            // A transaction that waits for this standby keeps its locks, for which a comparison may wait.
            let watcher = self.watcher.filter(|_| {
                !ready.redescribed.is_empty() && self.standby_role() != StandbyRole::Required
            });
            self.committing = Some(Box::pin(async move {
                if let Some(watcher) = watcher {
                    watcher.compare_after(&ready.redescribed).await?;
                }
                commit(target, ready, position).await
            }));
        }
    }

    /// Starts to stage a piece of a large transaction. All earlier transactions are committed.
    fn stage_next(&mut self) -> Result<(), Error> {
        let RunContext { source, target, .. } = self.surroundings;
        if self.received.has_piece(source) {
            let (piece, lsn) = (self.received.take_piece(source)?, self.position.lsn);
            self.committing = Some(Box::pin(async move {
                let Written { rows, bytes } = piece.stage(target).await?;
                Ok(Committed { lsn, rows, bytes })
            }));
        }
        Ok(())
    }

    fn committed(&mut self, committed: Committed) {
        self.position.lsn = committed.lsn;
        self.committed_at = self.surroundings.clock.now();
        self.surroundings.status.send_modify(|status| {
            status.applied = status.applied.max(committed.lsn);
            status.rows += committed.rows;
            status.bytes += committed.bytes;
        });
    }

    /// Takes in everything that has arrived, up to the size of a batch.
    async fn receive(&mut self, first: &[u8]) -> Result<(), Error> {
        let clock = self.surroundings.clock;
        self.heard_at = clock.now();
        let mut is_asked = self.take_in(first)?;
        while !self.is_full()
            && let Some(data) = self.connection.buffered_data()?
        {
            is_asked |= self.take_in(&data)?;
        }
        if is_asked {
            self.send_status_update(false).await
        } else {
            Ok(())
        }
    }

    /// Handles a message. Returns whether the server wants an answer.
    fn take_in(&mut self, data: &[u8]) -> Result<bool, Error> {
        match data {
            // Two WAL positions and the send time precede the message.
            [b'w', rest @ ..] if rest.len() >= 24 => {
                self.received
                    .message(self.surroundings.source, &rest[24..])?;
                Ok(false)
            }
            [b'k', rest @ ..] if rest.len() == 17 => {
                let (end, rest) = rest.split_first_chunk().expect("17 bytes");
                self.received.keepalive(Lsn(u64::from_be_bytes(*end)));
                Ok(rest[8] != 0)
            }
            _ => Err(Error::Protocol(
                "an unknown message of replication".to_owned(),
            )),
        }
    }

    async fn tick(&mut self, is_reading: bool) -> Result<(), Error> {
        let now = self.surroundings.clock.now();
        if !is_reading {
            // The connection is not being read, so the server's silence means nothing.
            self.heard_at = now;
        }
        let silence = now.since(self.heard_at);
        if silence >= SILENCE_MAX {
            return Err(Error::Timeout {
                what: "replication",
                seconds: SILENCE_MAX.as_secs(),
            });
        }
        let mut confirmation = None;
        self.surroundings.status.send_if_modified(|status| {
            confirmation = status.standby.next_confirmation(self.position.lsn);
            false
        });
        if let Some(released) = confirmation {
            // The update below withdraws the position in the same packet.
            self.queue_report(released, released, false)?;
        }
        self.send_status_update(silence >= ASK_AFTER).await
    }

    /// Reports the received and committed positions. With `ask`, requests an immediate reply.
    async fn send_status_update(&mut self, ask: bool) -> Result<(), Error> {
        let committed = match self.standby_role() {
            StandbyRole::Unlisted | StandbyRole::Required => self.position.lsn,
            StandbyRole::Eligible => NO_POSITION,
        };
        self.queue_report(self.received.complete(), committed, ask)?;
        self.connection.flush().await
    }

    fn standby_role(&self) -> StandbyRole {
        self.surroundings.status.borrow().standby.role()
    }

    fn queue_report(&mut self, received: Lsn, committed: Lsn, ask: bool) -> Result<(), Error> {
        let (received, committed) = (received.0.to_be_bytes(), committed.0.to_be_bytes());
        let wall = self.surroundings.clock.wall_us();
        let time = wall.saturating_sub(SERVER_EPOCH_US).to_be_bytes();
        let parts: [&[u8]; 6] = [
            b"r",
            &received,
            &committed,
            &committed,
            &time,
            &[u8::from(ask)],
        ];
        self.connection.queue_data(&parts.concat())
    }
}

async fn commit(target: &dyn Target, ready: Ready, position: Position) -> Result<Committed, Error> {
    let written = ready.batch.commit(target, position.to_string()).await?;
    Ok(Committed {
        lsn: position.lsn,
        rows: written.rows,
        bytes: written.bytes,
    })
}
