//! The Postgres wire protocol. Each connection has one task, which also runs its statements.
//!
//! Crate pgwire defines the messages to the client, and [`frame`] decodes those of the client. The
//! message loop is our own, so that all results up to a Sync are sent with one write to the socket,
//! a pipeline of Executes shares one implicit transaction, and a statement can be cancelled at any
//! await.

mod backup;
mod batch;
mod cohort;
pub mod copy;
pub mod errors;
pub mod frame;
mod keepalive;
mod lookahead;
pub mod rows;
pub mod startup;
pub mod stream;
pub mod writer;

use crate::proxy::Endpoints;
use crate::run::cached::run_cached;
use crate::run::commit::finish_pipeline;
use crate::run::portal::{may_wait_for_sync, put_portal, run_portal, take_portal};
use crate::run::rollback::abandon_pipeline;
use crate::run::speculation;
use crate::script::run_simple;
use crate::script::sequence::{StatementSequence, Step};
use bytes::{Bytes, BytesMut};

use executor::prepare::parse_held;
use executor::transaction::block::{begin_pipeline, fail_transaction};
use executor::transaction::durable_locks::settle_locks;
use executor::transaction::rejection::with_domain;
use frame::{Message, Target};
use host::{BoxFuture, after};
use keepalive::Keepalive;
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    BindComplete, CloseComplete, ParseComplete, PortalSuspended,
};
use pgwire::messages::response::TransactionStatus;
use pgwire::messages::startup::{
    Authentication, BackendKeyData, NegotiateProtocolVersion, SecretKey,
};
use repr::error::Result;
use repr::{Network, SqlError, SqlState};
use session::adapter::{Account, Adapter, SessionStart};
use session::limits::{may_still_fail, start_clock};
use session::login::places::SessionPlaces;
use session::login::pre_auth::PreAuthPermit;
use session::registry::CancelHandle;
use session::rights::without_hidden_values;
use session::socket::ClientSocket;
use session::statement::cursor::cannot_be_run;
use session::statement::output::{Output, RowSet};
use session::statement::portal::{self, Portal, close_portal, close_portals};
use session::statement::prepared::Prepared;
use session::{Session, limits};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use stream::{Reader, Stream};
use tls::Tls;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use writer::Writer;

/// How long a client may take to log in, TLS handshake included. The time in which it waits for the
/// node does not count.
const LOGIN_WITHIN: Duration = Duration::from_secs(10);

/// How long an Execute waits for the next message, if that has not arrived yet. If it is a Sync,
/// the statement is a transaction of its own and is retried after a conflict; in a pipeline the
/// client would get the error. Drivers send both together, but they may arrive in two packets, and
/// the second may have to be retransmitted. This delays no result that a client may expect: before
/// a Sync or Flush PostgreSQL, too, sends results only when its buffer is full.
const SYNC_WITHIN: Duration = Duration::from_secs(1);

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum CloseReason {
    #[error("the client disconnected")]
    Io(#[from] std::io::Error),
    #[error("protocol violation: {0}")]
    Protocol(#[from] frame::ProtocolViolation),
    #[error("{0}")]
    Fatal(SqlError),
    #[error("closed")]
    Closed,
}

/// A client that connects, and the state of the server.
pub struct IncomingClient {
    /// `Err` while the node is starting, with the current stage.
    pub adapter: Result<Arc<Adapter>, String>,
    pub tls: Arc<Tls>,
    pub via: ClientTransport,
    /// Held until the client has logged in.
    pub pre_auth: PreAuthPermit,
    /// The session slots, of which the client takes one after login.
    pub places: Arc<SessionPlaces>,
}

/// The transport over which a client has connected.
pub enum ClientTransport {
    /// TCP, with the networks of the load balancers that report their clients' addresses.
    Tcp(Arc<[Network]>),
    /// Through the Unix socket that has this port in its name.
    Socket(Account, u16),
}

/// Serves one accepted socket until it closes.
pub fn serve(arrival: IncomingClient, stream: TcpStream) -> BoxFuture<'static, ()> {
    let session = Box::pin(async move {
        let entered = tokio::select! {
            biased;
            () = arrival.pre_auth.must_go() => None,
            entered = Box::pin(enter(&arrival, stream)) => entered,
        };
        drop(arrival);
        if let Some(AuthenticatedClient {
            connection,
            parameters,
            place,
        }) = entered
        {
            let (cancel, subject) = (
                Arc::clone(connection.session.cancel()),
                connection.session.subject().cloned(),
            );
            let served = std::pin::pin!(connection.run(parameters));
            tokio::select! {
                biased;
                () = session::subject::paced(subject, served) => {}
                () = cancel.overdue() => {}
            }
            drop(place);
        }
    });
    // The remaining work of a lone write is done after the client has its answer.
    Box::pin(host::inline_polling::settling(session))
}

/// A client that has logged in.
struct AuthenticatedClient {
    connection: Connection,
    parameters: startup::StartParameters,
    place: OwnedSemaphorePermit,
}

/// `None` if the client did not want a session, or was refused.
#[allow(
    clippy::disallowed_methods,
    reason = "a node that is starting has no clock yet"
)]
async fn enter(arrival: &IncomingClient, mut stream: TcpStream) -> Option<AuthenticatedClient> {
    let IncomingClient {
        adapter,
        tls,
        via,
        pre_auth,
        places,
    } = arrival;
    let began = tokio::time::Instant::now();
    let _ = stream.set_nodelay(true);
    let keepalive = Keepalive::start(&stream);
    let mut start = SessionStart::default();
    let opened = async {
        match via {
            ClientTransport::Tcp(proxies) => {
                let ends = Endpoints::of(&mut stream, proxies).await?;
                pre_auth.is_at(ends.client.ip());
                (start.client, start.port) = (Some(ends.client), Some(ends.server.port()));
            }
            ClientTransport::Socket(account, port) => {
                (start.account, start.port) = (Some(account.clone()), Some(*port));
            }
        }
        startup::open(stream, start.client.map(|_| &**tls)).await
    };
    let opened = tokio::time::timeout(LOGIN_WITHIN, opened).await.ok()?;
    let startup::Opened {
        mut stream,
        startup,
    } = match (opened, adapter) {
        (Ok(opened), _) => opened,
        // For example, one side rejected a certificate. Health probes only connect and close.
        (Err(error), Ok(adapter)) if error.kind() == std::io::ErrorKind::InvalidData => {
            adapter.note_failure(&start, &error.to_string());
            return None;
        }
        (Err(error), _) => {
            tracing::debug!(%error, "a client did not start a session");
            return None;
        }
    };
    let left = LOGIN_WITHIN.saturating_sub(began.elapsed());
    let parameters = match startup {
        Ok(startup::Startup::Session(parameters)) => parameters,
        Ok(startup::Startup::Cancel { pid, secret }) => {
            if let Ok(adapter) = adapter {
                adapter.cancel(pid, &secret).await;
            }
            return None;
        }
        Err(startup::Refusal { sqlstate, message }) => {
            return refuse(stream, SqlError::fatal(sqlstate, message)).await;
        }
    };
    let adapter = match adapter {
        Ok(adapter) => Arc::clone(adapter),
        Err(stage) => return refuse(stream, starting(stage.clone())).await,
    };
    start.long_key = parameters.minor >= startup::LONG_KEYS_SINCE;
    start.tcp = keepalive.system();
    start.encrypted = matches!(stream, Stream::Tls(_));
    start.socket = Some(ClientSocket::of(stream.tcp(), start.encrypted));
    start.cipher = stream.cipher();
    start.certified = stream.client_name();
    let login = async {
        take_parameters(&mut start, &parameters)?;
        let mut login = adapter.login().await?;
        Ok((
            adapter.needs_jwt(&login, &start) || adapter.needs_password(&mut login, &start)?,
            login,
        ))
    };
    let (needs_password, mut login) = match login.await {
        Ok(login) => login,
        Err(error) => return refuse(stream, error).await,
    };
    if needs_password {
        let binding = stream.channel_binding();
        let asked = async {
            if adapter.needs_jwt(&login, &start) {
                adapter
                    .ask_for_jwt(&mut login, &mut start, &mut stream)
                    .await
            } else {
                adapter
                    .ask_for_password(&mut login, &start, &mut stream, binding.as_deref())
                    .await
            }
        };
        match tokio::time::timeout(left, asked).await {
            Ok(Ok(Ok(()))) => {}
            Ok(Ok(Err(error))) => return refuse(stream, error).await,
            Ok(Err(_)) | Err(_) => return None,
        }
    }
    let role = login.catalog.role_by_name(&start.user);
    let place = places.enter(role.is_some_and(|role| role.superuser));
    let entered = place.and_then(|place| Ok((Session::enter(adapter, login, start)?, place)));
    let (session, place) = match entered {
        Ok(entered) => entered,
        Err(error) => return refuse(stream, error).await,
    };
    stream.unlimit();
    Some(AuthenticatedClient {
        connection: Connection::new(stream, keepalive, session),
        parameters,
        place,
    })
}

fn starting(stage: String) -> SqlError {
    SqlError::fatal(
        SqlState::CANNOT_CONNECT_NOW,
        "the database system is starting up",
    )
    .with_detail(stage)
    .with_hint("Try again, or connect to another node.")
}

/// Tells a client why it gets no session.
async fn refuse(stream: Stream, error: SqlError) -> Option<AuthenticatedClient> {
    let (_reader, socket) = stream.into_split();
    let mut writer = Writer::new(socket);
    // Errors are ignored: the client may have disconnected.
    let _ = writer.error(&error.into_fatal());
    let _ = writer.flush().await;
    None
}

fn take_parameters(start: &mut SessionStart, parameters: &startup::StartParameters) -> Result<()> {
    for (key, value) in &parameters.values {
        match key.as_str() {
            "user" => start.user = value.clone(),
            "database" => start.database = Some(value.clone()),
            "replication" if ["off", "false", "no", "0"].contains(&value.as_str()) => {}
            "replication" => {
                return Err(SqlError::fatal(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "replication connections are not supported",
                ));
            }
            "options" => {
                let settings = startup::parse_options(value).map_err(|e| {
                    SqlError::fatal(SqlState::INVALID_PARAMETER_VALUE, e.to_string())
                })?;
                start.settings.extend(settings);
            }
            _ => start.settings.push((key.clone(), value.clone())),
        }
    }
    if start.user.is_empty() {
        return Err(SqlError::fatal(
            SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            "no PostgreSQL user name specified in startup packet",
        ));
    }
    Ok(())
}

/// The protocol by which a statement was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Simple,
    Extended,
}

/// The connection of one client.
struct Connection {
    reader: Reader,
    keepalive: Keepalive,
    input: BytesMut,
    /// The bytes at the start of `input` that had arrived when the session's request began.
    arrived_bytes: usize,
    writer: Writer,
    session: Session,
    /// After an error in the extended protocol, everything up to the next Sync is ignored.
    skip_to_sync: bool,
    /// The error that has ended a [`batch`].
    withheld_error: Option<SqlError>,
    /// The client is idle: it got ReadyForQuery outside a transaction block and has sent no request
    /// since. Notifications are sent only in this state.
    rests: bool,
    cohort: cohort::Cohort,
}

impl Connection {
    pub fn new(stream: Stream, keepalive: Keepalive, session: Session) -> Self {
        let (reader, socket) = stream.into_split();
        Connection {
            reader,
            keepalive,
            input: BytesMut::with_capacity(8 * 1024),
            arrived_bytes: 0,
            writer: Writer::new(socket),
            session,
            skip_to_sync: false,
            withheld_error: None,
            rests: false,
            cohort: cohort::Cohort::default(),
        }
    }

    async fn run(mut self, parameters: startup::StartParameters) {
        let ended = match self.greet(&parameters).await {
            Ok(()) => self.serve().await,
            Err(error) => Err(error.into()),
        };
        let last_error = match ended {
            Ok(()) | Err(CloseReason::Closed | CloseReason::Io(_)) => None,
            Err(CloseReason::Protocol(violation)) => {
                Some(SqlError::fatal(violation.sqlstate, violation.message))
            }
            Err(CloseReason::Fatal(error)) => Some(error.into_fatal()),
        };
        if let Some(error) = last_error {
            let _ = self.writer.error(&error);
            let _ = self.writer.flush().await;
        }
        self.session.close().await;
    }

    async fn greet(&mut self, parameters: &startup::StartParameters) -> std::io::Result<()> {
        self.writer.encoding = self.session.settings().client_encoding();
        if let Some(spoken) = parameters.negotiated() {
            let options = parameters.unknown_options.clone();
            self.writer.message(Backend::NegotiateProtocolVersion(
                NegotiateProtocolVersion::new(spoken, options),
            ))?;
        }
        self.writer
            .message(Backend::Authentication(Authentication::Ok))?;
        for (name, value) in self.session.settings().reported().iter() {
            self.writer.parameter(name, value)?;
        }
        let key = self.session.key();
        let secret = SecretKey::Bytes(Bytes::copy_from_slice(key.secret.as_bytes()));
        let key = BackendKeyData::new(key.pid, secret);
        self.writer.message(Backend::BackendKeyData(key))?;
        self.send_notices()?;
        self.writer.ready(TransactionStatus::Idle)?;
        self.writer.flush().await
    }

    async fn serve(&mut self) -> std::result::Result<(), CloseReason> {
        loop {
            // The results of a pipeline are buffered until its end, unless the buffer is full.
            if self.writer.is_full() {
                self.writer.flush().await?;
            }
            self.keepalive.follow(self.session.settings(), &self.reader);
            let idle_limit = self.session.idle_limit();
            if !self.await_request(idle_limit).await? {
                return Ok(());
            }
            self.rests = false;
            if self.begins_batch() && Box::pin(self.run_batch()).await? {
                continue;
            }
            if let Some(message) = self.take_message()? {
                self.handle(message).await?;
            }
        }
    }

    async fn handle(&mut self, message: Message) -> std::result::Result<(), CloseReason> {
        match message {
            Message::Terminate => return Err(CloseReason::Closed),
            Message::Sync => self.sync().await?,
            Message::Flush => self.writer.flush().await?,
            // Late COPY messages after an error are discarded, as the protocol requires.
            Message::CopyData(_) | Message::CopyDone | Message::CopyFail(_) => {}
            // After an error everything up to the next Sync is ignored, even a Query: the
            // client may have sent it before it received the error.
            Message::Query(_)
            | Message::Parse { .. }
            | Message::Bind { .. }
            | Message::Describe(..)
            | Message::Execute { .. }
            | Message::Close(..)
            | Message::Password
            | Message::NotText { .. }
                if self.skip_to_sync => {}
            Message::Query(query) => self.query(&query).await?,
            Message::Parse {
                name,
                query,
                type_oids,
            } => self.parse(name, &query, &type_oids).await?,
            Message::Bind {
                portal,
                statement,
                param_formats,
                values,
                formats,
            } => {
                let bound = crate::run::portal::bind(
                    &mut self.session,
                    portal,
                    &statement,
                    &param_formats,
                    &values,
                    formats,
                );
                self.bound(bound)?;
            }
            Message::Describe(target, name) => self.describe(target, &name).await?,
            Message::Execute { portal, rows_max } => self.execute(portal, rows_max).await?,
            Message::Close(target, name) => self.close(target, &name)?,
            Message::NotText { simple, error } => {
                self.extended_error(error)?;
                // After a Query the client waits for ReadyForQuery and sends no Sync.
                if simple {
                    self.sync().await?;
                }
            }
            Message::Password => {
                return Err(CloseReason::Fatal(SqlError::fatal(
                    SqlState::PROTOCOL_VIOLATION,
                    "unexpected message from the client",
                )));
            }
        }
        Ok(())
    }

    /// As [`Connection::await_message`]. An idle client gets notifications while it waits.
    async fn await_request(
        &mut self,
        idle_limit: Option<Duration>,
    ) -> std::result::Result<bool, CloseReason> {
        loop {
            let inbox = self.session.inbox().cloned();
            let Some(inbox) = inbox.filter(|_| self.rests) else {
                return self.await_message(idle_limit).await;
            };
            tokio::select! {
                biased;
                arrived = self.await_message(idle_limit) => return arrived,
                () = inbox.news() => {}
            }
            self.send_notifications()?;
            self.writer.flush().await?;
        }
    }

    /// Sends the notifications that have arrived.
    fn send_notifications(&mut self) -> std::result::Result<(), CloseReason> {
        if let Some(inbox) = self.session.inbox() {
            for sent in inbox.take().map_err(CloseReason::Fatal)? {
                self.writer.notification(&sent);
            }
        }
        Ok(())
    }

    /// Tells the client that it may send its next request.
    async fn rest(&mut self) -> std::result::Result<(), CloseReason> {
        settle_locks(&mut self.session.attempt())
            .await
            .map_err(CloseReason::Fatal)?;
        self.send_notices()?;
        let status = self.session.set_idle();
        self.rests = status == TransactionStatus::Idle;
        if self.rests {
            self.send_notifications()?;
        }
        self.writer.ready(status)?;
        self.cohort.end_stage().await;
        self.writer.flush().await?;
        Ok(())
    }

    /// Begins a request of all `buffered` bytes if the next message has arrived after the last request.
    fn note_arrival(&mut self, length: usize, buffered: usize) {
        if self.arrived_bytes < length {
            self.session.request_mut().begin();
            self.arrived_bytes = buffered;
        }
    }

    /// Removes the next message from the input, if all of it has arrived.
    fn take_message(&mut self) -> std::result::Result<Option<Message>, CloseReason> {
        let (encoding, buffered) = (self.session.settings().client_encoding(), self.input.len());
        let Some(message) = frame::next_message(&mut self.input, encoding)? else {
            return Ok(None);
        };
        let length = buffered - self.input.len();
        self.note_arrival(length, buffered);
        self.arrived_bytes -= length;
        // The message that ends a COPY counts as a further request, like one after a statement.
        let is_copy = matches!(message, Message::CopyData(_) | Message::CopyDone);
        let has_more = is_copy || !frame::ends_with_statement(&self.input);
        self.session.cancel().set_has_more(has_more);
        Ok(Some(message))
    }

    /// Waits for a complete message. Returns false if the client has closed the connection, and fails
    /// if none arrives within `idle_limit`. Cancel safe.
    async fn await_message(
        &mut self,
        idle_limit: Option<Duration>,
    ) -> std::result::Result<bool, CloseReason> {
        while frame::complete_length(&mut self.input)?.is_none() {
            let read = self.reader.read_buf(&mut self.input);
            let count = tokio::select! {
                biased;
                count = read => count?,
                () = self.session.cancel().stopped() => return Err(CloseReason::Fatal(self.session.cancel().stop_reason().into())),
                () = after(&*self.session.adapter().host().clock, idle_limit) => return Err(CloseReason::Fatal(self.session.idle_too_long())),
            };
            if count == 0 {
                return Ok(false);
            }
            self.cohort.end_stage().await;
        }
        Ok(true)
    }

    fn send_notices(&mut self) -> std::io::Result<()> {
        self.writer.encoding = self.session.settings().client_encoding();
        for notice in self.session.take_notices() {
            self.writer.notice(&notice)?;
        }
        for (name, value) in self.session.messages_mut().take_parameter_changes() {
            self.writer.parameter(name, &value)?;
        }
        Ok(())
    }

    /// Reports an error; a fatal one ends the connection.
    fn report(&mut self, error: SqlError) -> std::result::Result<(), CloseReason> {
        self.send_notices()?;
        if error.fatal {
            return Err(CloseReason::Fatal(error));
        }
        let error = without_hidden_values(&self.session.attempt(), error);
        self.writer.error(&with_domain(
            self.session.adapter(),
            self.session.txn(),
            error,
        ))?;
        Ok(())
    }

    // Simple protocol.

    async fn query(&mut self, sql: &str) -> std::result::Result<(), CloseReason> {
        self.session.set_active(sql);
        self.session.close_unnamed();
        let gone = client_closed(&mut self.reader, &mut self.input);
        let cancel = Arc::clone(self.session.cancel());
        let done =
            cancel_on_disconnect(gone, cancel, pin!(run_cached(&mut self.session, sql))).await;
        let done = match done {
            Some(Ok(output)) => self.send(output, &[], Protocol::Simple).await?,
            Some(Err(error)) => Err(error),
            None => Box::pin(self.query_statements(sql)).await?,
        };
        // The Query shares a transaction with earlier messages that no Sync has followed.
        let done = match done {
            Ok(()) => finish_pipeline(&mut self.session).await,
            Err(error) => {
                fail_transaction(&mut self.session.attempt());
                abandon_pipeline(&mut self.session);
                Err(error)
            }
        };
        if let Err(error) = done {
            self.report(error)?;
        }
        self.rest().await
    }

    async fn query_statements(
        &mut self,
        sql: &str,
    ) -> std::result::Result<Result<()>, CloseReason> {
        let (statements, _memory) = match parse_held(&self.session.attempt(), sql) {
            Ok(parsed) => parsed,
            Err(error) => return Ok(Err(error)),
        };
        if statements.is_empty() {
            self.writer.empty_query()?;
        }
        // Several statements in one string share an implicit transaction.
        let several = statements.len() > 1;
        self.send_notices()?;
        let mut statements = StatementSequence::new(statements);
        loop {
            let statement = match statements
                .next(&mut self.session, self.writer.position())
                .await
            {
                Ok(Some(statement)) => statement,
                Ok(None) => return Ok(Ok(())),
                Err(error) => return Ok(Err(error)),
            };
            if several {
                begin_pipeline(&mut self.session.attempt());
            }
            let gone = client_closed(&mut self.reader, &mut self.input);
            let cancel = Arc::clone(self.session.cancel());
            let done =
                cancel_on_disconnect(gone, cancel, pin!(run_simple(&mut self.session, statement)))
                    .await;
            let sent = match done {
                Ok(output) => self.send(output, &[], Protocol::Simple).await?,
                Err(error) => Err(error),
            };
            let is_full = self.writer.is_full();
            match (statements.end_statement(&mut self.session, sent, is_full)).await {
                Step::Continue => {}
                Step::Discard(start) => self.writer.truncate(start),
                Step::Fail(error, start) => {
                    start.inspect(|start| self.writer.truncate(*start));
                    return Ok(Err(error));
                }
            }
        }
    }

    /// Sends the result of one statement.
    async fn send(
        &mut self,
        output: Output,
        formats: &[i16],
        protocol: Protocol,
    ) -> std::result::Result<Result<()>, CloseReason> {
        self.send_notices()?;
        match output {
            Output::Complete(tag) => self.writer.complete(&tag)?,
            Output::Empty => self.writer.empty_query()?,
            Output::Rows(mut rows) => {
                self.writer.describe(&rows.desc, formats);
                let sent = self.send_rows(&mut rows, formats, usize::MAX).await?;
                if sent.is_ok() {
                    self.writer.complete(&rows.tag())?;
                }
                return Ok(sent);
            }
            Output::CopyIn(copy) => return Box::pin(self.copy_in(*copy)).await,
            Output::CopyOut(out) => return self.copy_out(*out).await,
            Output::Backup(backup) => return Box::pin(self.backup(backup)).await,
            Output::Subscribe(subscription) => {
                return self.subscribe(*subscription, formats, protocol).await;
            }
        }
        Ok(Ok(()))
    }

    /// Sends up to `max` rows. Whenever the buffer is full, it waits for the client (backpressure).
    async fn send_rows(
        &mut self,
        rows: &mut RowSet,
        formats: &[i16],
        max: usize,
    ) -> std::result::Result<Result<()>, CloseReason> {
        let context = self.session.format_context();
        let names = rows.names.clone();
        // A committed write must not be reported as failed because its RETURNING rows could not be
        // sent in time.
        let can_cancel = may_still_fail(self.session.txn(), rows);
        let _running = can_cancel.then(|| limits::mark_sending(&self.session));
        self.cohort.end_stage().await;
        for _ in 0..max {
            let row = match rows.next_row() {
                Ok(Some(row)) => row,
                Ok(None) => break,
                Err(error) => return Ok(Err(error)),
            };
            let row = (&row, &*rows.desc, formats);
            if let Err(error) = self.writer.data_row(row, &context, names.as_deref()) {
                return Ok(Err(error));
            }
            if let Err(error) = self.flush_if_full(can_cancel).await? {
                return Ok(Err(error));
            }
        }
        Ok(Ok(()))
    }

    /// Flushes the buffer if it is full. With `can_cancel` a cancel or timeout ends the wait; the
    /// client then receives the error after the data that is still in the buffer.
    async fn flush_if_full(&mut self, can_cancel: bool) -> std::io::Result<Result<()>> {
        if !self.writer.is_full() {
            return Ok(Ok(()));
        }
        if self.session.request().speculation().is_some()
            && let Err(error) = Box::pin(speculation::end(&mut self.session)).await
        {
            return Ok(Err(error));
        }
        if !can_cancel {
            return self.writer.flush().await.map(Ok);
        }
        // Printing may take long, and with a fast client the flush never waits.
        if let Err(error) = self.session.cancel().check() {
            return Ok(Err(error));
        }
        tokio::select! {
            biased;
            error = self.session.cancel().ended_early() => Ok(Err(error)),
            sent = self.writer.flush() => sent.map(Ok),
        }
    }

    // Extended protocol.

    /// Reports an error. In the extended protocol, messages are then ignored until the next Sync.
    fn extended_error(&mut self, error: SqlError) -> std::result::Result<(), CloseReason> {
        fail_transaction(&mut self.session.attempt());
        self.skip_to_sync = true;
        self.withhold(error)
            .map_or(Ok(()), |error| self.report(error))
    }

    async fn sync(&mut self) -> std::result::Result<(), CloseReason> {
        if self.skip_to_sync {
            abandon_pipeline(&mut self.session);
        } else if let Err(error) = finish_pipeline(&mut self.session).await {
            self.report(error)?;
        }
        self.skip_to_sync = false;
        // Outside of a transaction block a Sync ends the transaction, and with it all portals.
        if self.session.status() == TransactionStatus::Idle {
            close_portals(self.session.portals_mut());
        }
        self.rest().await
    }

    async fn parse(
        &mut self,
        name: String,
        query: &str,
        type_oids: &[u32],
    ) -> std::result::Result<(), CloseReason> {
        self.session.set_active(query);
        let prepared =
            executor::prepare::named::prepare(&mut self.session.attempt(), name, query, type_oids)
                .await;
        match prepared {
            Ok(()) => Ok(self
                .writer
                .message(Backend::ParseComplete(ParseComplete::new()))?),
            Err(error) => self.extended_error(error),
        }
    }

    fn bound(&mut self, bound: Result<()>) -> std::result::Result<(), CloseReason> {
        match bound {
            Ok(()) => Ok(self
                .writer
                .message(Backend::BindComplete(BindComplete::new()))?),
            Err(error) => self.extended_error(error),
        }
    }

    async fn describe(
        &mut self,
        target: Target,
        name: &str,
    ) -> std::result::Result<(), CloseReason> {
        let described = match target {
            Target::Statement => self.describe_statement(name).await,
            Target::Portal => self.describe_portal(name),
        };
        match described {
            Ok(sent) => Ok(sent?),
            Err(error) => self.extended_error(error),
        }
    }

    async fn describe_statement(&mut self, name: &str) -> Result<std::io::Result<()>> {
        let prepared =
            executor::prepare::named::describe(&mut self.session.attempt(), name).await?;
        let oids = prepared
            .param_types
            .iter()
            .map(repr::SqlType::oid)
            .collect();
        let sent = self
            .writer
            .message(Backend::ParameterDescription(ParameterDescription::new(
                oids,
            )));
        Ok(sent.and_then(|()| send_description(&mut self.writer, &prepared, &[])))
    }

    fn describe_portal(&mut self, name: &str) -> Result<std::io::Result<()>> {
        // DECLARE also creates a portal with the name of the cursor.
        if let Some(cursor) = self.session.cursors().get(name) {
            let desc = cursor.desc();
            self.writer.describe(&desc, &[]);
            return Ok(Ok(()));
        }
        let portal = portal::portal(self.session.portals(), name)?;
        Ok(send_description(
            &mut self.writer,
            &portal.prepared,
            &portal.formats,
        ))
    }

    async fn execute(
        &mut self,
        name: String,
        rows_max: i32,
    ) -> std::result::Result<(), CloseReason> {
        let max = usize::try_from(rows_max)
            .ok()
            .filter(|n| *n > 0)
            .unwrap_or(usize::MAX);
        // Within a transaction block it does not matter whether a Sync follows.
        if self.session.txn().status().is_single() && !self.sync_follows(&name).await? {
            begin_pipeline(&mut self.session.attempt());
        }
        let mut portal = match take_portal(self.session.portals_mut(), &name) {
            Ok(portal) => portal,
            Err(error) => return self.extended_error(error),
        };
        let done = self.execute_portal(&name, &mut portal, max).await?;
        put_portal(&mut self.session, name, portal);
        if let Err(error) = done {
            self.extended_error(error)?;
            // Flush now: during COPY a client checks for errors while it sends data, and sends its
            // Sync only after all data.
            if self.withheld_error.is_none() {
                self.writer.flush().await?;
            }
        }
        Ok(())
    }

    /// Whether a Sync follows an Execute: then the statement is a transaction of its own and may be
    /// retried. Waits for the next message if it has not arrived yet.
    async fn sync_follows(&mut self, portal: &str) -> std::result::Result<bool, CloseReason> {
        loop {
            if let Some(follows) = frame::sync_follows(&self.input) {
                return Ok(follows);
            }
            if !may_wait_for_sync(self.session.portals(), portal) {
                return Ok(false);
            }
            let read = self.reader.read_buf(&mut self.input);
            let count = tokio::select! {
                biased;
                count = read => count?,
                () = self.session.cancel().stopped() => 0,
                () = self.session.adapter().host().clock.sleep(SYNC_WITHIN) => 0,
            };
            if count == 0 {
                return Ok(false);
            }
        }
    }

    async fn execute_portal(
        &mut self,
        name: &str,
        portal: &mut Portal,
        max: usize,
    ) -> std::result::Result<Result<()>, CloseReason> {
        // This also applies to the remaining rows of a suspended portal.
        let statement = &portal.prepared.source.statement;
        if let Err(error) = self.session.txn().status().accepts(statement) {
            return Ok(Err(error));
        }
        if portal.done {
            return Ok(Err(cannot_be_run(name)));
        }
        let done = self.continue_portal(portal, max).await?;
        // Some of the portal's rows may be lost, and ROLLBACK TO may bring the transaction back.
        portal.done |= done.is_err();
        Ok(done)
    }

    /// Runs a portal, or sends more of its rows.
    async fn continue_portal(
        &mut self,
        portal: &mut Portal,
        max: usize,
    ) -> std::result::Result<Result<()>, CloseReason> {
        self.cohort.end_stage().await;
        self.session.set_active(&portal.prepared.source.text);
        if portal.rows.is_some() {
            // Each Execute has the full `statement_timeout`, as in PostgreSQL.
            start_clock(&mut self.session);
        } else {
            portal.params.fetch_rows = (max < usize::MAX).then_some(max as u64);
            let gone = client_closed(&mut self.reader, &mut self.input);
            let cancel = Arc::clone(self.session.cancel());
            let done =
                cancel_on_disconnect(gone, cancel, pin!(run_portal(&mut self.session, portal)))
                    .await;
            match done {
                Err(error) => return Ok(Err(error)),
                Ok(Output::Rows(rows)) => portal.rows = Some(rows),
                Ok(other) => {
                    // An empty query may be run again.
                    portal.done = !matches!(other, Output::Empty);
                    let formats = portal.formats.clone();
                    return self.send(other, &formats, Protocol::Extended).await;
                }
            }
        }
        self.send_notices()?;
        let Some(rows) = &mut portal.rows else {
            return Ok(Err(SqlError::internal("a portal without rows")));
        };
        rows.start_count();
        let sent = self.send_rows(rows, &portal.formats, max).await?;
        if sent.is_err() {
            return Ok(sent);
        }
        // The portal keeps the empty `RowSet`: another Execute returns no rows.
        if rows.sent() < max {
            self.writer.complete(&rows.tag())?;
        } else {
            self.writer
                .message(Backend::PortalSuspended(PortalSuspended::new()))?;
        }
        Ok(Ok(()))
    }

    fn close(&mut self, target: Target, name: &str) -> std::result::Result<(), CloseReason> {
        match target {
            Target::Statement => {
                self.session.statements_mut().remove(name);
            }
            Target::Portal => close_portal(self.session.portals_mut(), name),
        }
        Ok(self
            .writer
            .message(Backend::CloseComplete(CloseComplete::new()))?)
    }
}

/// Runs a statement, and cancels it if the client disconnects. A commit that was already sent
/// completes.
async fn cancel_on_disconnect<T>(
    gone: impl Future<Output = ()>,
    cancel: Arc<CancelHandle>,
    mut statement: impl Future<Output = T> + Unpin,
) -> T {
    tokio::select! {
        biased;
        done = &mut statement => return done,
        () = gone => cancel.hang_up(),
    }
    statement.await
}

/// The Sync that most drivers send together with an Execute.
const SYNC: &[u8] = &[b'S', 0, 0, 0, 4];

/// Resolves when the client has closed the connection. Never resolves if more than a Sync is
/// buffered: a client may send its last messages and close at once, and these messages must still
/// be processed.
async fn client_closed(reader: &mut Reader, input: &mut BytesMut) {
    let waits = input.is_empty() || &**input == SYNC;
    if waits && reader.is_at_end(input).await {
        return;
    }
    std::future::pending().await
}

fn send_description(
    writer: &mut Writer,
    prepared: &Prepared,
    formats: &[i16],
) -> std::io::Result<()> {
    match &prepared.desc {
        Some(desc) => {
            writer.describe(desc, formats);
            Ok(())
        }
        None => writer.message(Backend::NoData(NoData::new())),
    }
}
