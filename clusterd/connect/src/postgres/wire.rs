//! A connection to an upstream server: login, queries by text, COPY, and the two-way copy mode in
//! which replication runs.
//!
//! Connections for replication also run SQL, so one small client serves for all.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use fallible_iterator::FallibleIterator;
use host::Clock;
use postgres_protocol::IsNull;
use postgres_protocol::message::backend::{ErrorFields, Header, Message};
use postgres_protocol::message::frontend;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use super::login::{Login, Privacy};
use super::upstream::Upstream;
use crate::error::{Error, ServerError};
use crate::tls::{self, TlsMode};

/// Time for connecting, TLS and login together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for a query about the catalog or the state of the server.
const QUERY_TIMEOUT: Duration = Duration::from_secs(60);
/// A peer that has answered nothing for this long is gone.
const PEER_TIMEOUT: Duration = Duration::from_secs(30);
/// PostgreSQL sends a row of a table in one message, and allows 1 GiB for a value.
const MESSAGE_BYTES_MAX: usize = 256 << 20;
/// How much is read from the socket at once.
const READ_BYTES: usize = 64 << 10;
const BINARY_FORMAT: i16 = 1;

/// The settings that a pooler accepts at a login, and keeps apart for each of its clients.
const LOGIN_SETTINGS: &[(&str, &str)] = &[
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO, MDY"),
    ("TimeZone", "UTC"),
];
pub(super) const APPLICATION_NAME: &str = "clusterd";

/// Settings that the text forms of values depend on, and time limits that a long copy would hit.
/// They override the defaults of the role and the database.
pub(super) const TRANSACTION_SETTINGS: &[(&str, &str)] = &[
    ("IntervalStyle", "postgres"),
    ("extra_float_digits", "3"),
    ("bytea_output", "hex"),
    ("statement_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
    // The estimates for queries about the catalog are so high that each would be compiled.
    ("jit", "off"),
    // A policy for rows then causes an error instead of an incomplete copy.
    ("row_security", "off"),
    // From a login, PgBouncer would pass it on to clients that have no name.
    ("application_name", APPLICATION_NAME),
];

/// Further settings of a connection that has a session of its own.
const SESSION_SETTINGS: &[(&str, &str)] = &[
    ("search_path", "pg_catalog"),
    ("lock_timeout", "0"),
    ("idle_session_timeout", "0"),
    // A serializable transaction may wait for others, and a standby refuses it.
    ("default_transaction_isolation", "read committed"),
];

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// SQL and commands of replication. The server allows few of these (`max_wal_senders`), and
    /// only to roles with the right to replicate.
    Replication,
    /// SQL.
    Queries,
    /// SQL, maybe through a pooler that gives each transaction another session. The caller sets
    /// [`TRANSACTION_SETTINGS`] in each transaction, and leaves nothing in the session.
    Transactions,
}

/// A row of an answer, as text.
pub(super) type TextRow = Vec<Option<String>>;

trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Duplex for T {}

/// A connection after its login.
pub(super) struct Connection {
    stream: Box<dyn Duplex>,
    is_encrypted: bool,
    /// The server's major version.
    pub version: u32,
    /// The process id from the login. A pooler makes one up.
    process_id: i32,
    input: BytesMut,
    output: BytesMut,
    clock: Arc<dyn Clock>,
}

/// A message of the server that is not a mere notice.
enum Incoming {
    Known(Message),
    /// The connection is now in two-way copy mode.
    CopyBoth,
}

impl Connection {
    pub(super) async fn open(
        upstream: &Upstream,
        purpose: Purpose,
        clock: &Arc<dyn Clock>,
    ) -> Result<Connection, Error> {
        let opening = async {
            let stream = reach(upstream).await?;
            let mut connection = Connection::over(upstream, stream, clock.clone()).await?;
            connection.log_in(upstream, purpose).await?;
            if purpose == Purpose::Transactions {
                // These also matter between transactions, where only a session of our own can have them.
                let sql = format!(
                    "select set_config('idle_session_timeout', '0', false), set_config('application_name', '{APPLICATION_NAME}', false)
                     where pg_backend_pid() = {}",
                    connection.process_id
                );
                connection.query(&sql).await?;
            } else if connection.version >= 17 {
                // An older server would refuse a login with this setting.
                connection.query("set transaction_timeout = 0").await?;
            }
            Ok(connection)
        };
        within(&**clock, CONNECT_TIMEOUT, "connecting", opening).await
    }

    async fn over(
        upstream: &Upstream,
        mut stream: TcpStream,
        clock: Arc<dyn Clock>,
    ) -> Result<Connection, Error> {
        let is_encrypted = upstream.tls.mode != TlsMode::Disable;
        let stream: Box<dyn Duplex> = if is_encrypted {
            let mut request = BytesMut::new();
            frontend::ssl_request(&mut request);
            stream.write_all(&request).await.map_err(Error::Lost)?;
            // Exactly one byte: more would come from somebody in between.
            if stream.read_u8().await.map_err(Error::Lost)? != b'S' {
                return Err(Error::NoTls);
            }
            Box::new(tls::encrypt(&upstream.tls, &upstream.host, stream).await?)
        } else {
            Box::new(stream)
        };
        Ok(Connection {
            stream,
            is_encrypted,
            version: 0,
            process_id: 0,
            input: BytesMut::new(),
            output: BytesMut::new(),
            clock,
        })
    }

    async fn log_in(&mut self, upstream: &Upstream, purpose: Purpose) -> Result<(), Error> {
        let names = [
            ("user", upstream.user.as_str()),
            ("database", &upstream.database),
        ];
        let mut parameters = [&names, LOGIN_SETTINGS].concat();
        if purpose != Purpose::Transactions {
            parameters.extend([TRANSACTION_SETTINGS, SESSION_SETTINGS].concat());
        }
        if purpose == Purpose::Replication {
            parameters.push(("replication", "database"));
        }
        frontend::startup_message(parameters, &mut self.output).map_err(invalid)?;
        self.flush().await?;
        let privacy = match self.is_encrypted {
            true => Privacy::Private,
            false => Privacy::Exposed,
        };
        let mut login = Login::new(&upstream.user, upstream.password.as_deref(), privacy);
        loop {
            let message = self.receive_known().await?;
            let answered = login.answer(&message, &mut self.output);
            answered.map_err(Error::Login)?;
            match message {
                Message::BackendKeyData(key) => self.process_id = key.process_id(),
                Message::ReadyForQuery(_) => return Ok(()),
                _ => self.flush().await?,
            }
        }
    }

    /// Runs one statement and returns its rows.
    pub(super) async fn query(&mut self, sql: &str) -> Result<Vec<TextRow>, Error> {
        let clock = self.clock.clone();
        within(&*clock, QUERY_TIMEOUT, "a query", self.query_unlimited(sql)).await
    }

    /// As [`Connection::query`], but waits for as long as it takes.
    pub(super) async fn query_unlimited(&mut self, sql: &str) -> Result<Vec<TextRow>, Error> {
        frontend::query(sql, &mut self.output).map_err(invalid)?;
        self.flush().await?;
        let mut rows = vec![];
        loop {
            match self.receive_known().await? {
                Message::DataRow(row) => {
                    let mut ranges = row.ranges();
                    let mut values = vec![];
                    while let Some(range) = next(&mut ranges)? {
                        let text = range.map(|range| {
                            let bytes = row.buffer().get(range).unwrap_or_default();
                            String::from_utf8_lossy(bytes).into_owned()
                        });
                        values.push(text);
                    }
                    rows.push(values);
                }
                Message::ReadyForQuery(_) => return Ok(rows),
                Message::RowDescription(_)
                | Message::CommandComplete(_)
                | Message::EmptyQueryResponse => {}
                _ => return Err(Error::Protocol("unexpected answer to a query".to_owned())),
            }
        }
    }

    /// Queues a statement whose parameters are in binary form.
    pub(super) fn queue(&mut self, sql: &str, params: &[BytesMut]) -> Result<(), Error> {
        frontend::parse("", sql, [], &mut self.output).map_err(invalid)?;
        let write = |param: &BytesMut, out: &mut BytesMut| {
            out.extend_from_slice(param);
            Ok(IsNull::No)
        };
        frontend::bind("", "", [BINARY_FORMAT], params, write, [], &mut self.output).map_err(
            |_| Error::Protocol("the parameters of a statement are too large".to_owned()),
        )?;
        frontend::execute("", 0, &mut self.output).map_err(invalid)
    }

    /// Starts the queued statements. [`Connection::row_counts`] waits for them.
    pub(super) async fn send_queued(&mut self) -> Result<(), Error> {
        frontend::sync(&mut self.output);
        self.flush().await
    }

    /// Runs the queued statements, and returns their [row counts](Connection::row_counts).
    pub(super) async fn run_queued(&mut self) -> Result<Vec<usize>, Error> {
        self.send_queued().await?;
        self.row_counts().await
    }

    /// The number of rows that each of the sent statements has changed or returned.
    pub(super) async fn row_counts(&mut self) -> Result<Vec<usize>, Error> {
        let mut counts = vec![];
        loop {
            match self.receive_known().await? {
                Message::CommandComplete(body) => {
                    let count = body.tag().map_err(invalid)?.rsplit(' ').next();
                    counts.push(count.and_then(|count| count.parse().ok()).unwrap_or(0));
                }
                Message::ReadyForQuery(_) => return Ok(counts),
                Message::ParseComplete | Message::BindComplete | Message::DataRow(_) => {}
                _ => {
                    return Err(Error::Protocol(
                        "unexpected answer to a statement".to_owned(),
                    ));
                }
            }
        }
    }

    /// Skips the rest of an answer that has reported an error.
    pub(super) async fn recover(&mut self) -> Result<(), Error> {
        self.row_counts().await.map(drop)
    }

    /// Begins COPY ... FROM STDIN. Its data follows by [`Connection::send_data`].
    pub(super) async fn copy_in(&mut self, sql: &str) -> Result<(), Error> {
        frontend::query(sql, &mut self.output).map_err(invalid)?;
        self.flush().await?;
        match self.receive_known().await? {
            Message::CopyInResponse(_) => Ok(()),
            _ => Err(Error::Protocol("unexpected answer to COPY".to_owned())),
        }
    }

    /// Returns the number of rows that were stored.
    pub(super) async fn end_copy_in(&mut self) -> Result<usize, Error> {
        frontend::copy_done(&mut self.output);
        self.flush().await?;
        Ok(self.row_counts().await?.iter().sum())
    }

    /// Begins COPY ... TO STDOUT. Its data follows by [`Connection::copied`].
    pub(super) async fn copy_out(&mut self, sql: &str) -> Result<(), Error> {
        frontend::query(sql, &mut self.output).map_err(invalid)?;
        self.flush().await?;
        match self.receive_known().await? {
            Message::CopyOutResponse(_) => Ok(()),
            _ => Err(Error::Protocol("unexpected answer to COPY".to_owned())),
        }
    }

    /// The next line that COPY has written; `None` after the last one.
    pub(super) async fn copied(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            match self.receive_known().await? {
                Message::CopyData(data) => return Ok(Some(data.into_bytes())),
                Message::CopyDone | Message::CommandComplete(_) => {}
                Message::ReadyForQuery(_) => return Ok(None),
                _ => return Err(Error::Protocol("unexpected message in COPY".to_owned())),
            }
        }
    }

    /// Begins replication by a command.
    pub(super) async fn copy_both(&mut self, command: &str) -> Result<(), Error> {
        frontend::query(command, &mut self.output).map_err(invalid)?;
        self.flush().await?;
        match self.receive().await? {
            Incoming::CopyBoth => Ok(()),
            Incoming::Known(_) => {
                let text = "unexpected answer to START_REPLICATION";
                Err(Error::Protocol(text.to_owned()))
            }
        }
    }

    /// Sends data in copy mode.
    pub(super) async fn send_data(&mut self, data: &[u8]) -> Result<(), Error> {
        self.queue_data(data)?;
        self.flush().await
    }

    /// Queues data in copy mode until the next [`Connection::flush`].
    pub(super) fn queue_data(&mut self, data: &[u8]) -> Result<(), Error> {
        let message = frontend::CopyData::new(data).map_err(invalid)?;
        message.write(&mut self.output);
        Ok(())
    }

    /// The next data in two-way copy mode. Loses nothing when dropped while it waits.
    pub(super) async fn data(&mut self) -> Result<Bytes, Error> {
        loop {
            if let Some(data) = self.buffered_data()? {
                return Ok(data);
            }
            self.fill().await?;
        }
    }

    /// Data that has arrived already.
    pub(super) fn buffered_data(&mut self) -> Result<Option<Bytes>, Error> {
        match self.parse()? {
            None => Ok(None),
            Some(Incoming::Known(Message::CopyData(data))) => Ok(Some(data.into_bytes())),
            // The server ends replication when it stops.
            Some(_) => Err(Error::Lost(io::ErrorKind::UnexpectedEof.into())),
        }
    }

    async fn receive_known(&mut self) -> Result<Message, Error> {
        match self.receive().await? {
            Incoming::Known(message) => Ok(message),
            Incoming::CopyBoth => Err(Error::Protocol("unexpected copy mode".to_owned())),
        }
    }

    async fn receive(&mut self) -> Result<Incoming, Error> {
        loop {
            if let Some(message) = self.parse()? {
                return Ok(message);
            }
            self.fill().await?;
        }
    }

    async fn fill(&mut self) -> Result<(), Error> {
        self.input.reserve(READ_BYTES);
        match self.stream.read_buf(&mut self.input).await {
            Ok(0) => Err(Error::Lost(io::ErrorKind::UnexpectedEof.into())),
            Ok(_) => Ok(()),
            Err(error) => Err(Error::Lost(error)),
        }
    }

    /// The next message, if it has arrived as a whole. Reports of errors become errors; after one
    /// the connection needs [`Connection::recover`].
    fn parse(&mut self) -> Result<Option<Incoming>, Error> {
        loop {
            let Some(header) = Header::parse(&self.input).map_err(invalid)? else {
                return Ok(None);
            };
            let length = usize::try_from(header.len()).unwrap_or(usize::MAX);
            if length > MESSAGE_BYTES_MAX {
                let text = format!("a message of {length} bytes, at most {MESSAGE_BYTES_MAX}");
                return Err(Error::Protocol(text));
            }
            // CopyBothResponse, which the library does not know.
            if header.tag() == b'W' {
                if self.input.len() <= length {
                    return Ok(None);
                }
                self.input.advance(1 + length);
                return Ok(Some(Incoming::CopyBoth));
            }
            match Message::parse(&mut self.input).map_err(invalid)? {
                None => return Ok(None),
                Some(Message::ErrorResponse(body)) => {
                    return Err(Error::Server(Box::new(server_error(body.fields())?)));
                }
                Some(Message::ParameterStatus(body)) => {
                    if body.name().is_ok_and(|name| name == "server_version") {
                        self.version = major_version(body.value().map_err(invalid)?);
                    }
                }
                Some(Message::NoticeResponse(_) | Message::NotificationResponse(_)) => {}
                Some(message) => return Ok(Some(Incoming::Known(message))),
            }
        }
    }

    pub(super) async fn flush(&mut self) -> Result<(), Error> {
        let output = self.output.split();
        self.stream.write_all(&output).await.map_err(Error::Lost)?;
        self.stream.flush().await.map_err(Error::Lost)
    }
}

/// The number at the start of a text such as `17.2 (Debian 17.2-1)` or `18beta1`.
fn major_version(text: &str) -> u32 {
    let digits = text.split(|c: char| !c.is_ascii_digit()).next();
    digits.and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

/// Opens a socket to the first address that answers.
async fn reach(upstream: &Upstream) -> Result<TcpStream, Error> {
    let mut failed = Error::Resolve {
        host: upstream.host.clone(),
        source: io::ErrorKind::NotFound.into(),
    };
    for address in upstream
        .guard
        .addresses(&upstream.host, upstream.port)
        .await?
    {
        match TcpStream::connect(address).await.and_then(keep_alive) {
            Ok(stream) => return Ok(stream),
            Err(source) => failed = Error::Connect { address, source },
        }
    }
    Err(failed)
}

/// Has the kernel notice that the peer is gone.
fn keep_alive(stream: TcpStream) -> io::Result<TcpStream> {
    let socket = SockRef::from(&stream);
    let probes = TcpKeepalive::new()
        .with_time(PEER_TIMEOUT / 3)
        .with_interval(PEER_TIMEOUT / 6)
        .with_retries(4);
    socket.set_tcp_keepalive(&probes)?;
    host::os::set_tcp_user_timeout(&socket, Some(PEER_TIMEOUT))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Runs a future for a limited time.
pub(super) async fn within<T>(
    clock: &dyn Clock,
    limit: Duration,
    what: &'static str,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    host::within(clock, limit, work)
        .await
        .ok_or(Error::Timeout {
            what,
            seconds: limit.as_secs(),
        })?
}

fn invalid(error: io::Error) -> Error {
    Error::Protocol(error.to_string())
}

fn next<I: FallibleIterator<Error = io::Error>>(items: &mut I) -> Result<Option<I::Item>, Error> {
    items.next().map_err(invalid)
}

fn server_error(mut fields: ErrorFields<'_>) -> Result<ServerError, Error> {
    let mut error = ServerError::default();
    while let Some(field) = next(&mut fields)? {
        let value = String::from_utf8_lossy(field.value_bytes()).into_owned();
        match field.type_() {
            b'C' => error.sqlstate = value,
            b'M' => error.message = value,
            b'D' => error.detail = Some(value),
            b'H' => error.hint = Some(value),
            _ => {}
        }
    }
    Ok(error)
}
