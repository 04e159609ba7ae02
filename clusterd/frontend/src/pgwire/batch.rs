//! Batches: consecutive Parse, Bind, Describe and Execute messages that run as one speculation.
//!
//! A batch begins with a write, and ends before any other kind of message. Its answers stay in the
//! writer's buffer until they are validated. If that fails, its messages return to the input.

use super::frame::Message;
use super::lookahead::{self, Upcoming};
use super::{CloseReason, Connection};
use crate::run::speculation::{self, Next, Verdict};
use bytes::BytesMut;
use repr::SqlError;
use session::statement::compiled::Compiled;
use session::statement::prepared::Prepared;
use session::statement::repeatability::is_write;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;

/// The size of a batch's messages. The connection holds them twice.
const BYTES_MAX: usize = 256 * 1024;
/// A batch waits for further messages while they arrive within this part of a round trip.
const GAPS_PER_ROUND_TRIP: u32 = 8;
/// Limit on the executions of an INSERT that draw their numbers together.
const REPETITIONS_MAX: usize = 1_000;

/// The effects of a batch on the connection.
struct Batch {
    messages: BytesMut,
    answers_start: usize,
    unnamed_statement: Option<Arc<Prepared>>,
    /// The names of the statements that the batch has prepared.
    prepared: Vec<String>,
    /// Whether the batch has bound the unnamed portal. A portal from before the batch cannot run again.
    has_portal: bool,
}

impl Connection {
    /// Whether the next message begins a write, for which a batch can save a round trip. The group is
    /// asked last, because all sessions share its locks.
    pub(super) fn begins_batch(&self) -> bool {
        let Some((upcoming, ..=BYTES_MAX)) = lookahead::next(&self.input) else {
            return false;
        };
        let writes = match upcoming {
            Upcoming::Parse { text, .. } => lookahead::begins_with_write(text),
            Upcoming::Bind { statement } => (std::str::from_utf8(statement).ok())
                .and_then(|name| self.session.statements().find(name))
                .is_some_and(|bound| is_write(&bound.source.statement)),
            _ => false,
        };
        let plans_without_read_point =
            || matches!(upcoming, Upcoming::Parse { .. }) && self.session.txn().needs_read_point();
        writes
            && !self.skip_to_sync
            && (plans_without_read_point() || !lookahead::has_one_execute(&self.input))
            && !self.session.adapter().env().group().leads_alone()
    }

    /// Runs a batch. Returns false if no speculation is possible, and nothing has run.
    pub(super) async fn run_batch(&mut self) -> Result<bool, CloseReason> {
        self.gather().await?;
        self.send_notices()?;
        self.note_arrival(self.input.len(), self.input.len());
        match speculation::begin(&mut self.session).await {
            Ok(true) => {}
            Ok(false) => return Ok(false),
            Err(error) => return self.extended_error(error).map(|()| true),
        }
        let error = loop {
            let mut batch = Batch {
                messages: BytesMut::new(),
                answers_start: self.writer.position(),
                unnamed_statement: self.session.statements().find("").cloned(),
                prepared: vec![],
                has_portal: false,
            };
            if let Err(reason) = self.run_messages(&mut batch).await {
                if self.session.request().speculation().is_some() {
                    self.writer.truncate(batch.answers_start);
                }
                return Err(reason);
            }
            let error = self.withheld_error.take();
            let next = match self.input.first() {
                Some(b'S') => Next::Commit,
                Some(_) | None => Next::Continue,
            };
            match speculation::conclude(&mut self.session, error.as_ref(), next).await {
                Verdict::Valid => break error,
                Verdict::Again => {
                    self.take_back(&mut batch);
                    self.arrived_bytes += batch.messages.len();
                    batch.messages.extend_from_slice(&self.input);
                    self.input = batch.messages;
                }
                Verdict::Void(error) => {
                    self.take_back(&mut batch);
                    break Some(error);
                }
            }
        };
        if let Some(error) = error {
            self.extended_error(error)?;
            self.writer.flush().await?;
        }
        Ok(true)
    }

    /// Receives the messages that the client is still sending. It expects no answer before it has
    /// sent a Sync or a Flush.
    async fn gather(&mut self) -> Result<(), CloseReason> {
        let env = Arc::clone(self.session.adapter().env());
        let (clock, round_trip) = (&env.host().clock, env.long_round_trip().unwrap_or_default());
        let deadline = clock.now() + round_trip / 2;
        while self.input.len() < BYTES_MAX && !lookahead::awaits_answer(&self.input) {
            let gap = deadline
                .since(clock.now())
                .min(round_trip / GAPS_PER_ROUND_TRIP);
            self.input.reserve(8 * 1024);
            let count = tokio::select! {
                biased;
                count = self.reader.read_buf(&mut self.input) => count?,
                () = std::future::ready(()), if gap == Duration::ZERO => 0,
                () = clock.sleep(gap) => 0,
            };
            if count == 0 {
                break;
            }
        }
        Ok(())
    }

    async fn run_messages(&mut self, batch: &mut Batch) -> Result<(), CloseReason> {
        while let Some((upcoming, length)) = lookahead::next(&self.input) {
            let belongs = match upcoming {
                Upcoming::Parse { .. } | Upcoming::Bind { .. } | Upcoming::DescribeStatement => {
                    batch.messages.is_empty()
                        || batch.messages.len() + length <= BYTES_MAX && !self.writer.is_full()
                }
                Upcoming::DescribePortal | Upcoming::Execute => batch.has_portal,
                Upcoming::Other => false,
            };
            // With TLS, messages also arrive while a statement runs. They belong to the next request.
            let has_arrived = length <= self.arrived_bytes;
            let is_open = !self.skip_to_sync && self.session.request().speculation().is_some();
            if !belongs || !has_arrived || !is_open {
                break;
            }
            batch.messages.extend_from_slice(&self.input[..length]);
            let Some(message) = self.take_message()? else {
                break;
            };
            match &message {
                Message::Parse { name, .. } if self.session.statements().find(name).is_none() => {
                    batch.prepared.push(name.clone());
                }
                Message::Bind { statement, .. } => {
                    batch.has_portal = true;
                    self.announce_repetitions(statement);
                }
                _ => {}
            }
            self.handle(message).await?;
        }
        Ok(())
    }

    /// Lets an INSERT that is being bound draw the numbers for its following executions, too.
    fn announce_repetitions(&mut self, name: &str) {
        let Some(prepared) = self.session.statements().find(name) else {
            return;
        };
        if matches!(&prepared.compiled, Compiled::Dml(dml) if dml.draws_evenly())
            && !self.session.numbers().has_repetitions()
        {
            let (name, text) = (name.as_bytes(), prepared.source.text.as_bytes());
            let count = lookahead::executions(&self.input, name, text).take(REPETITIONS_MAX);
            let count = count.count() as u64;
            self.session.numbers_mut().announce_repetitions(count);
        }
    }

    fn take_back(&mut self, batch: &mut Batch) {
        self.writer.truncate(batch.answers_start);
        self.skip_to_sync = false;
        if batch.has_portal {
            self.session.portals_mut().remove("");
        }
        let statements = self.session.statements_mut();
        for name in &batch.prepared {
            statements.remove(name);
        }
        if let Some(unnamed) = batch.unnamed_statement.take() {
            statements.set(String::new(), unnamed);
        }
    }

    /// Keeps the error of a batch's message until the batch is validated, or returns it.
    pub(super) fn withhold(&mut self, error: SqlError) -> Option<SqlError> {
        if self.session.request().speculation().is_none() {
            return Some(error);
        }
        self.withheld_error = Some(error);
        None
    }
}
