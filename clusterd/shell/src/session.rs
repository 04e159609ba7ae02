//! Runs statements on one node, and moves to another when the connection is lost.
//!
//! A statement is sent at most once: the shell cannot know whether it writes. Nor is it sent to a new
//! connection if the lost one had a transaction or other state, because it would mean something else
//! there. `UPDATE t` would commit at once, or find another `t`.

use crate::connection::{self, Column, Connection, Row, TransactionStatus};
use crate::error::{Error, Report, Result, tell};
use crate::interrupt::Interrupts;
use crate::password;
use crate::target::{Node, Target};
use bytes::BytesMut;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use std::io::IsTerminal;
use std::time::Duration;
use syntax::scan::{Token, Tokens};

/// After this time without a message, the rows that have arrived are shown.
const PAUSE: Duration = Duration::from_millis(200);

/// A part of the answer to a query.
pub enum Event<'a> {
    Columns(Vec<Column>),
    Row(Row),
    /// The end of one statement, with its command tag.
    Complete(&'a str),
    /// COPY TO STDOUT begins.
    CopyOut,
    CopyData(&'a [u8]),
    /// All messages that have arrived have been passed on.
    Drained,
    /// The server has sent nothing for a moment.
    Pause,
}

/// Takes the answer to a query, and supplies its COPY data.
pub trait Exchange {
    fn handle(&mut self, event: Event<'_>) -> Result<()>;

    /// Appends data for COPY FROM STDIN, or nothing at their end.
    fn read_copy_data(&mut self, _data: &mut Vec<u8>) -> Result<()> {
        Err(Error::Input("this command has no data for COPY".to_owned()))
    }
}

pub struct Session {
    target: Target,
    interrupts: Interrupts,
    connection: Option<Connection>,
    /// The index of the current node in the target, or of the next one to try.
    node: usize,
    /// A statement may have left state in the connection.
    may_have_state: bool,
    lost: Option<LostState>,
}

/// State that ended with a connection, and keeps statements from running on the next one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LostState {
    /// Statements are refused until the transaction's end, as in a failed one.
    Transaction,
    /// One statement is refused.
    Session,
}

impl Session {
    pub async fn open(target: Target, interrupts: Interrupts) -> Result<Session> {
        let mut session = Session {
            target,
            interrupts,
            connection: None,
            node: 0,
            may_have_state: false,
            lost: None,
        };
        session.connect().await?;
        Ok(session)
    }

    pub fn target(&self) -> &Target {
        &self.target
    }

    pub fn node(&self) -> &Node {
        &self.target.nodes[self.node]
    }

    pub fn status(&self) -> TransactionStatus {
        match &self.connection {
            _ if self.lost == Some(LostState::Transaction) => TransactionStatus::Failed,
            Some(connection) => connection.status(),
            None => TransactionStatus::Idle,
        }
    }

    pub async fn close(self) {
        if let Some(connection) = self.connection {
            if connection.status() != TransactionStatus::Idle {
                tell("The open transaction was rolled back.");
            }
            connection.close().await;
        }
    }

    /// Sends a query once, and passes its answer to `exchange`.
    pub async fn run(&mut self, sql: &str, exchange: &mut dyn Exchange) -> Result<()> {
        if self.interrupts.was_pressed() {
            return Err(Error::Interrupted);
        }
        let mut connection = self.working_connection(sql).await?;
        self.may_have_state |= may_leave_state(sql);
        let (interrupts, cancel) = (&self.interrupts, connection.canceller(&self.target));
        let statement = Statement {
            connection: &mut connection,
            target: &self.target,
            interrupts,
            exchange,
        };
        let running = interrupts.cancellable(statement.run(sql), cancel);
        let outcome = interrupts.unless_abandoned(running).await;
        let cause = match outcome {
            Some(Err(Error::Transport(cause))) => cause,
            None => "the shell has closed it after Ctrl-C".to_owned(),
            // The shell exits, and has not read the rest of the answer.
            Some(Err(error @ Error::Output(_))) => return Err(error),
            Some(outcome) => {
                self.connection = Some(connection);
                return outcome;
            }
        };
        self.forget(&connection);
        if begins_with(sql, &["begin", "start"]) {
            self.lost = Some(LostState::Transaction);
        }
        let node = connection.node().to_string();
        Err(Error::OutcomeUnknown { node, cause })
    }

    /// The rows of a query with a small result.
    pub async fn rows(&mut self, sql: &str) -> Result<Vec<Row>> {
        let mut rows = vec![];
        self.run(sql, &mut rows).await?;
        Ok(rows)
    }

    /// Takes the connection, or a new one if the node has closed it since the last statement.
    async fn working_connection(&mut self, sql: &str) -> Result<Connection> {
        if let Some(mut connection) = self.connection.take() {
            match connection.why_closed().await {
                None => self.connection = Some(connection),
                Some(cause) => {
                    let node = connection.node();
                    tell(format_args!("The connection to {node} was lost: {cause}"));
                    self.forget(&connection);
                }
            }
        }
        if self.connection.is_none() {
            self.connect().await?;
            tell(format_args!("Now connected to {}.", self.node()));
        }
        self.check_lost_state(sql)?;
        Ok(self.connection.take().expect("it is connected"))
    }

    fn check_lost_state(&mut self, sql: &str) -> Result<()> {
        let is_partial = || Tokens::new(sql).any(|token| token.is_any(&["to", "chain"]));
        let reason = match self.lost.take() {
            None => return Ok(()),
            Some(LostState::Session) => {
                "the session's settings, temporary objects and prepared statements ended with the connection"
            }
            Some(LostState::Transaction)
                if begins_with(sql, &["rollback", "abort"]) && !is_partial() =>
            {
                return Ok(());
            }
            Some(LostState::Transaction) => {
                self.lost = Some(LostState::Transaction);
                "the transaction and the session's settings ended with the connection; ROLLBACK goes on without them"
            }
        };
        Err(Error::StateLost(reason))
    }

    fn forget(&mut self, connection: &Connection) {
        let may_have_state = std::mem::take(&mut self.may_have_state);
        self.lost = self.lost.or(match connection.status() {
            TransactionStatus::Open | TransactionStatus::Failed => Some(LostState::Transaction),
            TransactionStatus::Idle => may_have_state.then_some(LostState::Session),
        });
        self.node = (self.node + 1) % self.target.nodes.len();
    }

    /// Tries each node once.
    async fn connect(&mut self) -> Result<()> {
        let mut failures = vec![];
        for _ in 0..self.target.nodes.len() {
            let opening = Connection::open(&self.target, self.node());
            let opened = self.interrupts.unless_abandoned(opening).await;
            match opened.ok_or(Error::Interrupted)? {
                Ok(connection) => {
                    self.connection = Some(connection);
                    return Ok(());
                }
                Err(Error::NoPassword) => return Err(Error::NoPassword),
                Err(error) => {
                    failures.push(format!("{}: {error}", self.node()));
                    if matches!(error, Error::Server(report) if report.refuses_login()) {
                        break;
                    }
                }
            }
            self.node = (self.node + 1) % self.target.nodes.len();
        }
        Err(Error::Connect(failures.join("\nor to ")))
    }
}

/// A query whose answer is being read.
struct Statement<'a> {
    connection: &'a mut Connection,
    target: &'a Target,
    interrupts: &'a Interrupts,
    exchange: &'a mut dyn Exchange,
}

impl Statement<'_> {
    /// Reads up to ReadyForQuery, unless the connection or the output fails. If the exchange fails
    /// otherwise, the statement is cancelled, and the rest of its answer is discarded.
    async fn run(mut self, sql: &str) -> Result<()> {
        self.connection.send_query(sql).await?;
        let (mut outcome, mut next) = (Ok(()), None);
        let (mut is_drained, mut has_told, mut has_failed) = (false, false, false);
        loop {
            let message = match next.take() {
                Some(message) => Some(message),
                None if is_drained => {
                    let received = tokio::time::timeout(PAUSE, self.connection.receive()).await;
                    received.ok().transpose()?
                }
                None => self.connection.arrived().await?,
            };
            let was_drained = std::mem::replace(&mut is_drained, message.is_none());
            let event = match &message {
                None if was_drained => Event::Pause,
                None => Event::Drained,
                Some(Message::ReadyForQuery(_)) if self.interrupts.was_pressed() => {
                    return outcome.and(Err(Error::InterruptedLate));
                }
                Some(Message::ReadyForQuery(_)) => {
                    let has_ended = self.connection.status() == TransactionStatus::Idle;
                    if outcome.is_err() && !has_failed && has_ended {
                        tell(
                            "The statement has completed on the server, despite the following error.",
                        );
                    }
                    return outcome;
                }
                Some(Message::ErrorResponse(body)) => {
                    has_failed = true;
                    let mut report = Report::parse(body.fields())?;
                    if report.is_fatal() {
                        return Err(Error::transport(report));
                    }
                    // Standard error may be a log.
                    if std::io::stderr().is_terminal() || !password::may_be_in(sql) {
                        report.point_into(sql);
                    }
                    let is_requested = report.is_cancellation() && self.interrupts.was_pressed();
                    outcome = outcome.and(Err(match is_requested {
                        true => Error::Interrupted,
                        false => Error::Server(Box::new(report)),
                    }));
                    continue;
                }
                Some(Message::CopyInResponse(_)) => {
                    next = self.copy_in(&mut outcome).await?;
                    continue;
                }
                Some(Message::RowDescription(body)) => Event::Columns(connection::columns(body)?),
                Some(Message::DataRow(body)) => Event::Row(connection::row(body)?),
                Some(Message::CommandComplete(body)) => {
                    Event::Complete(body.tag().map_err(Error::transport)?)
                }
                Some(Message::CopyOutResponse(_)) => Event::CopyOut,
                Some(Message::CopyData(body)) => Event::CopyData(body.data()),
                Some(Message::CopyDone | Message::EmptyQueryResponse) => continue,
                Some(_) => return Err(Error::transport("it sent an unexpected message")),
            };
            // After Ctrl-C nothing is printed, because the rows in transit could take long.
            if self.interrupts.was_pressed() {
                if matches!(event, Event::Pause) && !std::mem::replace(&mut has_told, true) {
                    tell("Cancelling; another Ctrl-C closes the connection.");
                }
            } else if outcome.is_ok() {
                outcome = self.exchange.handle(event);
                match outcome {
                    Ok(()) => {}
                    Err(Error::Output(_)) => return outcome,
                    Err(_) => self.connection.canceller(self.target).await,
                }
            }
        }
    }

    /// Sends the data of COPY FROM STDIN. Returns the server's message if that has ended the COPY early.
    async fn copy_in(&mut self, outcome: &mut Result<()>) -> Result<Option<Message>> {
        self.connection.allow_back_pressure()?;
        let (mut data, mut output) = (vec![], BytesMut::new());
        loop {
            data.clear();
            if outcome.is_ok() {
                *outcome = self.exchange.read_copy_data(&mut data);
            }
            // Ctrl-C also ends the program that writes the data, so their end proves nothing.
            if outcome.is_ok() && self.interrupts.was_pressed() {
                *outcome = Err(Error::Interrupted);
            }
            let encoded = match outcome {
                Err(_) => frontend::copy_fail("the client has stopped", &mut output),
                Ok(()) if data.is_empty() => {
                    frontend::copy_done(&mut output);
                    Ok(())
                }
                Ok(()) => frontend::CopyData::new(&data[..]).map(|data| data.write(&mut output)),
            };
            encoded.map_err(Error::transport)?;
            self.connection.send(&output.split()).await?;
            let answer = self.connection.arrived().await?;
            if answer.is_some() || outcome.is_err() || data.is_empty() {
                return Ok(answer);
            }
        }
    }
}

impl Exchange for Vec<Row> {
    fn handle(&mut self, event: Event<'_>) -> Result<()> {
        if let Event::Row(row) = event {
            self.push(row);
        }
        Ok(())
    }
}

fn begins_with(sql: &str, words: &[&str]) -> bool {
    Tokens::new(sql)
        .next()
        .is_some_and(|first| first.is_any(words))
}

/// Whether later statements may depend on state that `sql` leaves in its session. In doubt they do.
fn may_leave_state(sql: &str) -> bool {
    const STATEMENTS: [&str; 5] = ["set", "prepare", "declare", "listen", "do"];
    const WORDS: [&str; 6] = [
        "pg_temp",
        "set_config",
        "pg_advisory_lock",
        "pg_advisory_lock_shared",
        "pg_try_advisory_lock",
        "pg_try_advisory_lock_shared",
    ];
    let mut previous = Token::NONE;
    Tokens::new(sql).any(|token| {
        let before = std::mem::replace(&mut previous, token);
        before.is_any(&["", ";"]) && token.is_any(&STATEMENTS)
            || before.is_any(&["create", "replace", "local", "global", "into"])
                && token.is_any(&["temp", "temporary"])
            || token.is_any(&WORDS)
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn state_is_recognized_by_words() {
        for (sql, may_leave_state) in [
            ("update t set temp = 'pg_temp'", false),
            ("/* x */ SET search_path = a", true),
            ("select 1; set role r", true),
            ("create temp table t (a int)", true),
            ("select pg_catalog.set_config('a.b', '', false)", true),
        ] {
            assert_eq!(super::may_leave_state(sql), may_leave_state, "{sql}");
        }
    }
}
