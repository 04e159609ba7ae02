//! A SQL client for a running node.

use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use shell::password::{self, Login};
use std::future::poll_fn;
use std::path::PathBuf;
use std::time::Duration;
use tls::client::{Client as Tls, Encrypted};
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::{AsyncMessage, Client, Connection, SimpleQueryMessage, Socket};

/// Time within which a running node accepts a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The default SQL address of a node.
pub const SQL_ADDR: &str = "127.0.0.1:6875";

/// Which node to ask, and as whom.
#[derive(Clone, Debug, Args)]
pub struct ServerArgs {
    /// SQL address of a running node.
    #[arg(long, env = "CLUSTERD_SQL_ADDR", default_value = SQL_ADDR)]
    pub sql_addr: String,
    #[command(flatten)]
    pub role: RoleArgs,
}

impl ServerArgs {
    pub async fn connect(&self) -> Result<Client> {
        connect(&self.sql_addr, &self.role).await
    }

    /// The flags to add to a suggested command so that it uses the same node.
    pub fn at(&self) -> String {
        match self.sql_addr.as_str() {
            SQL_ADDR => String::new(),
            other => format!(" --sql-addr {other}"),
        }
    }
}

/// The role and database of the connection, and how the node is verified. The password comes from
/// where psql takes it.
#[derive(Clone, Debug, Args)]
pub struct RoleArgs {
    /// Role to connect as.
    #[arg(long, default_value = "clusterd")]
    pub user: String,
    /// Database to connect to.
    #[arg(long, default_value = "clusterd")]
    pub database: String,
    /// Verify the node: it has to show a certificate that an authority in this PEM file has signed
    /// for the host of --sql-addr. `clusterd ca export` prints the authority of an environment.
    #[arg(long, env = "CLUSTERD_TLS_CA")]
    pub tls_ca: Option<PathBuf>,
}

/// Connects to the node at `sql_addr` (host:port).
pub async fn connect(sql_addr: &str, role: &RoleArgs) -> Result<Client> {
    let (host, port) = sql_addr
        .rsplit_once(':')
        .and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)))
        .ok_or_else(|| anyhow!("--sql-addr must be host:port, not {sql_addr:?}"))?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let mut config = tokio_postgres::Config::new();
    config
        .host(host)
        .port(port)
        .user(&role.user)
        .dbname(&role.database)
        .application_name("clusterd")
        .connect_timeout(CONNECT_TIMEOUT)
        .ssl_mode(match role.tls_ca {
            Some(_) => SslMode::Require,
            None => SslMode::Prefer,
        });
    let password = password::find(&Login {
        host,
        port,
        database: &role.database,
        user: &role.user,
    })?;
    if let Some(password) = &password {
        config.password(password);
    }
    let tls = Tls::new(role.tls_ca.as_deref())?;
    let connecting = tokio::time::timeout(CONNECT_TIMEOUT, config.connect(tls)).await;
    let (client, connection) = connecting
        .with_context(|| format!("the node at {sql_addr} does not answer"))?
        .map_err(|error| login_failed(&error, &password).unwrap_or_else(|| in_words(error)))
        .with_context(|| format!("cannot connect to a node at {sql_addr}"))?;
    // The task ends when the client is dropped.
    drop(tokio::spawn(drive(connection)));
    Ok(client)
}

/// The node asks for a password, and there is none or a wrong one.
#[derive(Debug, thiserror::Error)]
#[error(
    "the node asks for the password of the role: set PGPASSWORD to it, or write it to ~/.pgpass"
)]
pub struct WrongPassword;

fn login_failed(error: &tokio_postgres::Error, password: &Option<String>) -> Option<anyhow::Error> {
    let is_missing = password.is_none() && error.as_db_error().is_none();
    let is_missing = is_missing && format!("{error:?}").contains("password missing");
    let is_wrong = error.code() == Some(&SqlState::INVALID_PASSWORD);
    (is_missing || is_wrong).then(|| anyhow!(WrongPassword))
}

/// Drives a connection, and prints notices as soon as they arrive.
async fn drive(mut connection: Connection<Socket, Encrypted>) {
    while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
        if let AsyncMessage::Notice(notice) = message {
            eprintln!("{}: {}", notice.severity(), notice.message());
        }
    }
}

/// Runs one statement and returns its rows as text. The first row contains the column names.
pub async fn query(client: &Client, sql: &str) -> Result<Vec<Vec<String>>> {
    let messages = client.simple_query(sql).await.map_err(in_words)?;
    let mut rows = Vec::new();
    for message in messages {
        match message {
            SimpleQueryMessage::RowDescription(columns) => {
                rows.push(columns.iter().map(|c| c.name().to_owned()).collect());
            }
            SimpleQueryMessage::Row(row) => {
                let text = |at| row.get(at).unwrap_or_default().to_owned();
                rows.push((0..row.len()).map(text).collect());
            }
            _ => {}
        }
    }
    Ok(rows)
}

/// Lets the session read the node's own state, so that it gets answers without a majority.
pub async fn allow_stale_reads(client: &Client) -> Result<()> {
    // This overrides the role's default, and is all that nodes before release 0.4.0 need.
    query(client, "SET default_transaction_isolation = 'serializable'").await?;
    let set = client.batch_execute("SET clusterd.isolation = 'stale serializable'");
    // Older nodes lack the value or the setting.
    let unknown = [
        SqlState::INVALID_PARAMETER_VALUE,
        SqlState::UNDEFINED_OBJECT,
    ];
    match set.await {
        Err(error) if error.code().is_some_and(|code| unknown.contains(code)) => Ok(()),
        done => done.map_err(in_words),
    }
}

/// Runs a statement that returns a single value.
pub async fn value(client: &Client, sql: &str) -> Result<String> {
    let mut rows = query(client, sql).await?.into_iter().skip(1);
    match (rows.next().as_deref(), rows.next()) {
        (Some([value]), None) => Ok(value.clone()),
        _ => bail!("the node did not answer {sql} with one value"),
    }
}

/// The error of a node that cannot reach a majority of the environment's voters or has not started
/// yet, with what it knows instead.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct Unavailable {
    text: String,
    pub detail: String,
}

/// Converts an error of the node to text, including detail and hint.
pub fn in_words(error: tokio_postgres::Error) -> anyhow::Error {
    let Some(db) = error.as_db_error() else {
        return anyhow!(error);
    };
    let mut text = db.message().to_owned();
    for more in [db.detail(), db.hint()].into_iter().flatten() {
        text.push_str(". ");
        text.push_str(more);
    }
    match db.code() {
        code if *code == SqlState::SYNTAX_ERROR => {
            anyhow!("{text} (is the node of an older version?)")
        }
        code if *code == SqlState::CANNOT_CONNECT_NOW => {
            let detail = db.detail().unwrap_or_default().to_owned();
            anyhow!(Unavailable { text, detail })
        }
        _ => anyhow!(text),
    }
}
