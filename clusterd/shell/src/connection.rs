//! One connection to a node: TLS, the login, and messages in both directions.

use crate::error::{Error, Report, Result, tell};
use crate::target::{Node, Target};
use bytes::BytesMut;
use connect::postgres::login::{Login, LoginError, Privacy};
use connect::tls::TlsMode;
use fallible_iterator::FallibleIterator;
use postgres_protocol::message::backend::{DataRowBody, Header, Message, RowDescriptionBody};
use postgres_protocol::message::frontend;
use repr::SqlType;
use socket2::{SockRef, Socket, TcpKeepalive};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;

/// PostgreSQL's limit. A larger length comes from a server that speaks another protocol.
const MESSAGE_BYTES_MAX: i32 = 1 << 30;
const READ_BYTES: usize = 64 << 10;
/// The kernel probes a silent node at this interval, and gives up after three probes.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// It sends no probes while data is unacknowledged, so that gets the same time.
const UNACKNOWLEDGED_MAX: Duration = KEEPALIVE.saturating_mul(4);

pub struct Connection {
    node: Node,
    stream: Box<dyn Duplex>,
    /// Another handle of the stream's socket, if that is TCP.
    socket: Option<Socket>,
    input: BytesMut,
    /// The process id and the secret that a request to cancel must have.
    key: (i32, i32),
    status: TransactionStatus,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    Idle,
    Open,
    Failed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    pub name: String,
    pub type_oid: u32,
}

impl Column {
    pub fn is_number(&self) -> bool {
        use SqlType::{Float32, Float64, Int16, Int32, Int64, Numeric};
        matches!(
            SqlType::from_oid(self.type_oid, -1),
            Some(Int16 | Int32 | Int64 | Float32 | Float64 | Numeric { .. })
        )
    }
}

/// Values as text; `None` is NULL.
pub type Row = Vec<Option<String>>;

trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Duplex for T {}

impl Connection {
    pub async fn open(target: &Target, node: &Node) -> Result<Connection> {
        let opening = async {
            let (stream, privacy, socket) = reach(target, node).await?;
            let mut connection = Connection {
                node: node.clone(),
                stream,
                socket,
                input: BytesMut::new(),
                key: (0, 0),
                status: TransactionStatus::Idle,
            };
            connection.log_in(target, privacy).await?;
            Ok(connection)
        };
        let opened = timeout(target.connect_timeout, opening).await;
        opened.map_err(|_| Error::transport("it does not answer in time"))?
    }

    async fn log_in(&mut self, target: &Target, privacy: Privacy) -> Result<()> {
        let mut parameters = vec![
            ("user", target.user.as_str()),
            ("database", &target.database),
            ("client_encoding", "UTF8"),
        ];
        parameters.extend(target.settings.iter().map(|(key, value)| (*key, &**value)));
        let mut output = BytesMut::new();
        frontend::startup_message(parameters, &mut output).map_err(Error::transport)?;
        let password = target.password_for(&self.node)?;
        let mut login = Login::new(&target.user, password.as_deref(), privacy);
        loop {
            self.send(&output.split()).await?;
            let message = self.receive().await?;
            if let Message::ErrorResponse(body) = message {
                return Err(Error::Server(Box::new(Report::parse(body.fields())?)));
            }
            match login.answer(&message, &mut output) {
                Err(LoginError::NoPassword) => return Err(Error::NoPassword),
                answered => answered.map_err(Error::transport)?,
            }
            match message {
                Message::BackendKeyData(key) => self.key = (key.process_id(), key.secret_key()),
                Message::ReadyForQuery(_) => return Ok(()),
                _ => {}
            }
        }
    }

    /// Until the next query, the node may refuse data for any time, as it does when a COPY waits.
    pub fn allow_back_pressure(&self) -> Result<()> {
        self.limit_unacknowledged(None)
    }

    fn limit_unacknowledged(&self, time: Option<Duration>) -> Result<()> {
        let limit = |socket| host::os::set_tcp_user_timeout(&SockRef::from(socket), time);
        self.socket
            .as_ref()
            .map_or(Ok(()), limit)
            .map_err(Error::transport)
    }

    pub fn node(&self) -> &Node {
        &self.node
    }

    pub fn status(&self) -> TransactionStatus {
        self.status
    }

    /// Asks the node to cancel this connection's statement, over a connection of its own.
    pub fn canceller(&self, target: &Target) -> impl Future<Output = ()> + use<> {
        let (target, node) = (target.clone(), self.node.clone());
        let mut request = BytesMut::new();
        frontend::cancel_request(self.key.0, self.key.1, &mut request);
        async move {
            let sending = async {
                let (mut stream, ..) = reach(&target, &node).await?;
                stream.write_all(&request).await.map_err(Error::transport)?;
                stream.flush().await.map_err(Error::transport)?;
                // The node closes the connection when it has read the request.
                let _ = stream.read_u8().await;
                Ok::<_, Error>(())
            };
            if let Err(error) = sending.await {
                tell(format_args!("clusterd: cannot cancel: {error}"));
            }
        }
    }

    pub async fn send_query(&mut self, sql: &str) -> Result<()> {
        self.limit_unacknowledged(Some(UNACKNOWLEDGED_MAX))?;
        let mut output = BytesMut::new();
        let encoded = frontend::query(sql, &mut output);
        encoded.map_err(|_| Error::Input("the statement contains a NUL byte".to_owned()))?;
        self.send(&output).await
    }

    /// Reads while it writes, because a server that cannot send its notices does not receive either.
    pub async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        let (mut reader, mut writer) = tokio::io::split(&mut self.stream);
        let writing = async {
            writer.write_all(bytes).await?;
            writer.flush().await
        };
        let mut writing = std::pin::pin!(writing);
        loop {
            tokio::select! {
                biased;
                written = &mut writing => return written.map_err(Error::transport),
                read = read_into(&mut reader, &mut self.input) => read?,
            }
        }
    }

    /// The next message. Loses nothing when dropped while it waits.
    pub async fn receive(&mut self) -> Result<Message> {
        loop {
            if let Some(message) = self.buffered()? {
                return Ok(message);
            }
            read_into(&mut self.stream, &mut self.input).await?;
        }
    }

    /// The next message, if it has arrived.
    pub async fn arrived(&mut self) -> Result<Option<Message>> {
        tokio::select! {
            biased;
            message = tokio::task::unconstrained(self.receive()) => message.map(Some),
            () = std::future::ready(()) => Ok(None),
        }
    }

    /// The reason, if the node has closed the connection since the last statement.
    pub async fn why_closed(&mut self) -> Option<String> {
        Some(match self.arrived().await.transpose()? {
            Ok(Message::ErrorResponse(body)) => match Report::parse(body.fields()) {
                Ok(report) => report.to_string(),
                Err(error) => error.to_string(),
            },
            Ok(_) => "it sent an unexpected message".to_owned(),
            Err(error) => error.to_string(),
        })
    }

    /// Handles the messages that may come at any time, and returns the next other one.
    fn buffered(&mut self) -> Result<Option<Message>> {
        loop {
            let foreign = |_| Error::transport("it does not speak the Postgres protocol");
            let header = Header::parse(&self.input).map_err(foreign)?;
            if header.is_some_and(|header| header.len() > MESSAGE_BYTES_MAX) {
                return Err(foreign(std::io::ErrorKind::InvalidData.into()));
            }
            match Message::parse(&mut self.input).map_err(foreign)? {
                Some(Message::ParameterStatus(_)) => {}
                Some(Message::NoticeResponse(body)) => tell(Report::parse(body.fields())?),
                Some(Message::NotificationResponse(body)) => tell(format_args!(
                    "NOTIFY {}: {}",
                    body.channel().unwrap_or_default(),
                    body.message().unwrap_or_default()
                )),
                Some(Message::ReadyForQuery(body)) => {
                    self.status = match body.status() {
                        b'T' => TransactionStatus::Open,
                        b'E' => TransactionStatus::Failed,
                        _ => TransactionStatus::Idle,
                    };
                    return Ok(Some(Message::ReadyForQuery(body)));
                }
                other => return Ok(other),
            }
        }
    }

    pub async fn close(mut self) {
        let mut output = BytesMut::new();
        frontend::terminate(&mut output);
        // The node may be gone already.
        let _ = self.send(&output).await;
    }
}

pub fn columns(description: &RowDescriptionBody) -> Result<Vec<Column>> {
    let columns = description.fields().map(|field| {
        Ok(Column {
            name: field.name().to_owned(),
            type_oid: field.type_oid(),
        })
    });
    columns.collect().map_err(Error::transport)
}

pub fn row(body: &DataRowBody) -> Result<Row> {
    let text = |range| String::from_utf8_lossy(&body.buffer()[range]).into_owned();
    let values = body.ranges().map(|range| Ok(range.map(text)));
    values.collect().map_err(Error::transport)
}

async fn read_into(stream: &mut (impl AsyncRead + Unpin), input: &mut BytesMut) -> Result<()> {
    input.reserve(READ_BYTES);
    match stream.read_buf(input).await {
        Ok(1..) => Ok(()),
        Err(error) if error.kind() != std::io::ErrorKind::UnexpectedEof => {
            Err(Error::transport(error))
        }
        Ok(0) | Err(_) => Err(Error::transport("the server closed the connection")),
    }
}

async fn reach(target: &Target, node: &Node) -> Result<(Box<dyn Duplex>, Privacy, Option<Socket>)> {
    let Node { host, port } = node;
    if host.starts_with('/') {
        let stream = UnixStream::connect(format!("{host}/.s.PGSQL.{port}")).await;
        return Ok((
            Box::new(stream.map_err(Error::transport)?),
            Privacy::Private,
            None,
        ));
    }
    let opened = open_tcp(node, target.tls.mode != TlsMode::Disable).await;
    let opened = opened.map_err(Error::transport)?;
    let socket = Some(
        SockRef::from(&opened.0)
            .try_clone()
            .map_err(Error::transport)?,
    );
    match opened {
        (stream, b'S') => {
            let stream = connect::tls::encrypt(&target.tls, host, stream).await;
            let stream = stream.map_err(|error| match error {
                connect::Error::Tls(cause) => Error::transport(format_args!("TLS: {cause}")),
                other => Error::transport(other),
            })?;
            let privacy = tls::client::end_point(&stream).map_or(Privacy::Private, Privacy::Bound);
            Ok((Box::new(stream), privacy, socket))
        }
        (stream, b'N') if target.is_tls_optional => {
            let privacy = match stream.peer_addr() {
                Ok(peer) if peer.ip().is_loopback() => Privacy::Private,
                Ok(_) | Err(_) => Privacy::Exposed,
            };
            Ok((Box::new(stream), privacy, socket))
        }
        (_, b'N') => Err(Error::transport("it does not offer TLS")),
        (_, b'E') => Err(Error::transport("it accepts no connection at the moment")),
        _ => Err(Error::transport("it does not speak the Postgres protocol")),
    }
}

/// Returns the stream, and the server's answer to the request for TLS.
async fn open_tcp(node: &Node, wants_tls: bool) -> std::io::Result<(TcpStream, u8)> {
    let mut stream = TcpStream::connect((node.host.as_str(), node.port)).await?;
    stream.set_nodelay(true)?;
    let probes = TcpKeepalive::new()
        .with_time(KEEPALIVE)
        .with_interval(KEEPALIVE)
        .with_retries(3);
    SockRef::from(&stream).set_tcp_keepalive(&probes)?;
    if !wants_tls {
        return Ok((stream, b'N'));
    }
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    stream.write_all(&request).await?;
    let answer = stream.read_u8().await?;
    Ok((stream, answer))
}
