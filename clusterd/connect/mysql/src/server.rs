//! An upstream server, and sessions with it.

use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use connect::{AddressFilter, Failure, Tls, TlsMode};
use futures::FutureExt;
use host::Clock;
use mysql_async::prelude::Queryable;
use mysql_async::{ClientIdentity, Conn, OptsBuilder, SslOpts, Value};

use crate::error::Error;

const LOGIN_TIME_MAX: Duration = Duration::from_secs(20);
/// After this time without an answer a connection is given up.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The largest packet that a server sends.
const PACKET_BYTES_MAX: usize = 1 << 30;
/// The most text in an answer about the server and its tables.
const ANSWER_BYTES_MAX: usize = 256 << 20;

/// No default of the server may change values, cut results, or end a session that waits for this
/// database.
const SESSION: &str = "set names utf8mb4, sql_mode = '', time_zone = '+00:00', autocommit = 1, sql_quote_show_create = 1, sql_big_selects = 1, \
    sql_select_limit = 18446744073709551615, lock_wait_timeout = 10, net_write_timeout = 3600, wait_timeout = 3600";

/// Where a server is, and how to log in.
#[derive(Clone)]
pub struct Server {
    pub host: String,
    pub port: u16,
    pub user: String,
    pub password: Option<String>,
    pub tls: Tls,
    pub guard: AddressFilter,
}

/// Logs in to a server, and does nothing there.
///
/// # Errors
/// If it cannot be reached, refuses the login, or is too old.
pub async fn try_login(server: &Server, clock: &Arc<dyn Clock>) -> Result<(), Failure> {
    Session::open(server, clock).await?;
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flavor {
    MySql,
    MariaDb,
}

/// A connection that is logged in.
pub(crate) struct Session {
    /// Missing only after [`Session::into_connection`].
    connection: Option<Conn>,
    pub clock: Arc<dyn Clock>,
    pub flavor: Flavor,
    pub version: (u16, u16, u16),
}

/// A row of an answer. A null is empty.
pub(crate) struct TextRow(Vec<String>);

impl Session {
    pub(crate) async fn open(server: &Server, clock: &Arc<dyn Clock>) -> Result<Session, Error> {
        let connection = match within(clock, LOGIN_TIME_MAX, log_in(server)).await {
            Err(Error::Lost(cause)) => Err(Error::Connect {
                host: server.host.clone(),
                port: server.port,
                cause,
            }),
            other => other,
        }?;
        let mut session = Session {
            version: connection.server_version(),
            connection: Some(connection),
            clock: clock.clone(),
            flavor: Flavor::MySql,
        };
        let version = session.row("select version()").await?.text(0).to_owned();
        let (oldest, more) = if version.contains("MariaDB") {
            session.flavor = Flavor::MariaDb;
            ((10, 5, 0), "max_statement_time = 0")
        } else {
            (
                (8, 0, 3),
                "max_execution_time = 0, information_schema_stats_expiry = 0",
            )
        };
        if session.version < oldest {
            return Err(Error::Version(version));
        }
        session.rows(&format!("{SESSION}, {more}")).await?;
        Ok(session)
    }

    pub(crate) async fn rows(&mut self, sql: &str) -> Result<Vec<TextRow>, Error> {
        let clock = self.clock.clone();
        let connection = self.connection();
        let answer = async {
            let mut result = connection.query_iter(sql).await?;
            let (mut rows, mut bytes) = (vec![], 0);
            while let Some(row) = result.next().await? {
                let row: Vec<String> = row.unwrap().into_iter().map(text).collect();
                bytes += row
                    .iter()
                    .map(|text| text.len() + size_of::<String>())
                    .sum::<usize>();
                if bytes > ANSWER_BYTES_MAX {
                    return Err(Error::Protocol("an answer is too long"));
                }
                rows.push(TextRow(row));
            }
            Ok(rows)
        };
        within(&clock, SILENCE_MAX, answer).await
    }

    pub(crate) async fn row(&mut self, sql: &str) -> Result<TextRow, Error> {
        let row = self.rows(sql).await?.pop();
        row.ok_or(Error::Protocol("an answer has no row"))
    }

    pub(crate) fn connection(&mut self) -> &mut Conn {
        self.connection.as_mut().expect("a connection")
    }

    pub(crate) fn into_connection(mut self) -> Conn {
        self.connection.take().expect("a connection")
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // Left to itself, the library would spawn a task that reads the rest of a table, and keeps
        // its locks meanwhile.
        if let Some(connection) = self.connection.take() {
            let _ = AssertUnwindSafe(connection.disconnect())
                .catch_unwind()
                .now_or_never();
        }
    }
}

impl TextRow {
    pub(crate) fn text(&self, at: usize) -> &str {
        self.0.get(at).map_or("", String::as_str)
    }

    pub(crate) fn number<T: FromStr>(&self, at: usize) -> Result<T, Error> {
        let number = self.text(at).parse();
        number.map_err(|_| Error::Protocol("a value is not a number"))
    }
}

fn text(value: Value) -> String {
    match value {
        Value::Bytes(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        _ => String::new(),
    }
}

async fn log_in(server: &Server) -> Result<Conn, Error> {
    let addresses = server.guard.addresses(&server.host, server.port).await?;
    let addresses: Vec<IpAddr> = addresses.iter().map(|address| address.ip()).collect();
    // Without a handler for LOCAL INFILE, the library refuses a server that asks for a file.
    let options = OptsBuilder::default()
        .ip_or_hostname(server.host.as_str())
        .tcp_port(server.port)
        .resolved_ips(Some(addresses))
        .prefer_socket(false)
        .user(Some(server.user.as_str()))
        .pass(server.password.as_deref())
        .ssl_opts(tls_options(server)?)
        .max_allowed_packet(Some(PACKET_BYTES_MAX))
        .wait_timeout(Some(0));
    Ok(Conn::new(options).await?)
}

fn tls_options(Server { tls, host, .. }: &Server) -> Result<Option<SslOpts>, Error> {
    let verifying = || {
        let roots = tls.root_certificates.iter().map(|pem| pem.clone().into());
        SslOpts::default()
            .with_disable_built_in_roots(true)
            .with_root_certs(roots.collect())
    };
    let options = match tls.mode {
        TlsMode::Disable => return Ok(None),
        TlsMode::Require => SslOpts::default().with_danger_accept_invalid_certs(true),
        // The library knows the error about a name by the text "NotValidForName". rustls no longer
        // writes that, but it does write the name that was expected.
        TlsMode::VerifyCa => verifying()
            .with_danger_skip_domain_validation(true)
            .with_danger_tls_hostname_override(Some("NotValidForName")),
        TlsMode::VerifyFull => verifying(),
    };
    // For its errors, which are those of all connections.
    connect::tls::config(tls, host)?;
    let identity = tls.client_certificate.clone().zip(tls.client_key.clone());
    let identity = identity.map(|(chain, key)| ClientIdentity::new(chain.into(), key.into()));
    Ok(Some(options.with_client_identity(identity)))
}

/// Runs a call of the library for at most this long.
pub(crate) async fn within<T>(
    clock: &Arc<dyn Clock>,
    time: Duration,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    host::within(&**clock, time, caught(call))
        .await
        .ok_or(Error::Timeout {
            seconds: time.as_secs(),
        })?
}

/// Runs a call of the library, which panics on some malformed packets. The connection is not used
/// after an error.
pub(crate) async fn caught<T>(call: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let result = AssertUnwindSafe(call).catch_unwind().await;
    result.unwrap_or(Err(Error::Protocol("a packet is malformed")))
}

pub(crate) fn quote_name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

pub(crate) fn quote_text(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}
