//! Converts the catalog's connections, sources and sinks into the configuration of connectors.
//!
//! The life of a request: a DDL statement or a runner looks up a connection in the catalog.
//! [`Options`] reads its values and decrypts its secrets. The module for that kind of system, such
//! as [`postgres`], builds the connector's configuration from them.
//!
//! What this is not: no protocols of other systems (crate `connect` and those beside it), and it
//! runs no connector (`server::connector`).

#![forbid(unsafe_code)]

pub mod aws;
pub mod generator;
pub mod http;
#[cfg(feature = "kafka")]
pub mod kafka;
#[cfg(feature = "mysql")]
pub mod mysql;
pub mod postgres;
pub mod runner;

use catalog::external::{Connection, ConnectionValue, External, System};
use catalog::sink::SinkKind;
use catalog::source::{TableOrigin, UpstreamTable};
use catalog::{Catalog, Item, Origin};
use connect::sink::SinkInput;
use connect::{AddressFilter, Connector, Failure, Tls, TlsMode};
use host::Clock;
use node::membership::keys::KeyManager;
use repr::error::Result;
use repr::{Feature, GlobalId, NodeId, SqlError, SqlState};
use state::{NodeStatus, State};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// The context for connecting to external systems from this node.
#[derive(Clone, Copy)]
pub struct UpstreamContext<'a> {
    pub state: &'a State,
    pub node: NodeId,
    /// Simulated nodes have none.
    pub keys: Option<&'a Arc<KeyManager>>,
}

impl UpstreamContext<'_> {
    pub fn guard(&self) -> AddressFilter {
        AddressFilter {
            own: own_addresses(*self),
        }
    }

    /// The value of a secret.
    pub fn secret(&self, id: GlobalId) -> Result<Vec<u8>> {
        let keys = self
            .keys
            .ok_or_else(|| SqlError::internal("a node without keys"))?;
        let secret = self.state.catalog().externals.get(id);
        let secret = secret.ok_or_else(SqlError::conflict)?;
        let sealed = secret.as_secret().ok_or_else(SqlError::conflict)?;
        let name = &secret.name;
        keys.open(&secret.purpose(), sealed).map_err(|error| {
            SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("secret \"{name}\" cannot be read"),
            )
            .with_detail(error.to_string())
            .with_hint(format!(
                "Give it its value again: ALTER SECRET {name} AS ..."
            ))
        })
    }

    pub fn secret_text(&self, id: GlobalId) -> Result<String> {
        String::from_utf8(self.secret(id)?).map_err(|_| {
            let secret = self.state.catalog().externals.get(id);
            let name = secret.map_or("", |secret| &secret.name);
            SqlError::new(
                SqlState::CHARACTER_NOT_IN_REPERTOIRE,
                format!("secret \"{name}\" is not text"),
            )
        })
    }
}

/// The options of a connection, with its secrets in plain text.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    outside: UpstreamContext<'a>,
    connection: &'a Connection,
}

impl<'a> Options<'a> {
    pub fn of(outside: UpstreamContext<'a>, external: &'a External) -> Result<Options<'a>> {
        let connection = external.as_connection();
        let connection =
            connection.ok_or_else(|| SqlError::internal("a secret is no connection"))?;
        Ok(Options {
            outside,
            connection,
        })
    }

    pub fn by_id(outside: UpstreamContext<'a>, connection: GlobalId) -> Result<Options<'a>> {
        let external = outside.state.catalog().externals.get(connection);
        Options::of(outside, external.ok_or_else(SqlError::conflict)?)
    }

    pub fn text(&self, name: &str) -> Result<Option<String>> {
        match self.connection.options.get(name) {
            None => Ok(None),
            Some(ConnectionValue::Text(text)) => Ok(Some(text.clone())),
            Some(ConnectionValue::Secret(id)) => self.outside.secret_text(*id).map(Some),
        }
    }

    /// An option that the planner requires.
    fn required(&self, name: &str) -> Result<String> {
        Ok(self.text(name)?.unwrap_or_default())
    }

    fn port(&self, default: u16) -> Result<u16> {
        let port = self.text("port")?.and_then(|port| port.parse().ok());
        Ok(port.unwrap_or(default))
    }

    fn ssl_mode(&self) -> Result<TlsMode> {
        Ok(match self.text("ssl mode")?.as_deref() {
            None | Some("disable" | "disabled") => TlsMode::Disable,
            Some("require" | "required") => TlsMode::Require,
            Some("verify-ca" | "verify_ca") => TlsMode::VerifyCa,
            Some(_) => TlsMode::VerifyFull,
        })
    }

    fn tls(&self, mode: TlsMode) -> Result<Tls> {
        let bytes = |name: &str| self.text(name).map(|text| text.map(String::into_bytes));
        Ok(Tls {
            mode,
            root_certificates: bytes("ssl certificate authority")?,
            client_certificate: bytes("ssl certificate")?,
            client_key: bytes("ssl key")?,
        })
    }

    pub fn guard(&self) -> AddressFilter {
        self.outside.guard()
    }

    /// Logs in to the other system, and does nothing there.
    pub async fn try_login(self, clock: &Arc<dyn Clock>) -> Result<()> {
        match self.connection.to {
            System::Postgres => {
                let upstream = postgres::upstream(self)?;
                connect::postgres::try_login(&upstream, clock)
                    .await
                    .map_err(to_sql_error)
            }
            System::Aws => aws::try_login(self).await,
            System::Http => Ok(http::receiver(self)?.try_connect(&**clock).await?),
            #[cfg(feature = "mysql")]
            System::MySql => ::mysql::try_login(&mysql::server(self)?, clock)
                .await
                .map_err(to_sql_error),
            #[cfg(not(feature = "mysql"))]
            System::MySql => Err(not_built("MySQL")),
            #[cfg(feature = "kafka")]
            System::Kafka => kafka::brokers(self)?
                .try_login()
                .await
                .map_err(to_sql_error),
            #[cfg(feature = "kafka")]
            System::SchemaRegistry => kafka::registry(self)?
                .try_login()
                .await
                .map_err(to_sql_error),
            #[cfg(not(feature = "kafka"))]
            System::Kafka | System::SchemaRegistry => Err(not_built("Kafka")),
        }
    }
}

/// The error for a connector that is a cargo feature.
#[cfg(not(all(feature = "kafka", feature = "mysql", feature = "objects")))]
pub fn not_built(what: &str) -> SqlError {
    SqlError::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        format!("this build of clusterd does not support {what}"),
    )
    .with_hint("Build it with: cargo build --release --features connectors")
}

/// Converts an error of the other system for the statement that has asked it.
pub fn to_sql_error(failure: impl Into<Failure>) -> SqlError {
    failure.into().into()
}

/// Hosts and ports of all nodes.
fn own_addresses(outside: UpstreamContext<'_>) -> Vec<(String, u16)> {
    let split = |address: &str| {
        let (host, port) = address.rsplit_once(':')?;
        Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
    };
    let mut own = vec![];
    let nodes = outside.state.members().nodes().values();
    for node in nodes.filter(|node| node.status != NodeStatus::Removed) {
        let mesh: Option<(String, u16)> = split(&node.mesh_addr);
        let for_clients = [&node.sql_addr, &node.http_addr];
        for (host, port) in for_clients.into_iter().filter_map(|address| split(address)) {
            if !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
                own.push((host, port));
                continue;
            }
            // The node listens on all addresses of its machine.
            own.extend(mesh.iter().map(|(host, _)| (host.clone(), port)));
            if node.id == outside.node {
                own.push((Ipv4Addr::UNSPECIFIED.to_string(), port));
            }
        }
        own.extend(mesh);
    }
    own
}

/// The size of the tables that a source can copy together. Without parts, they go through the log.
pub fn copy_bytes_max(catalog: &Catalog) -> u64 {
    if catalog.level.has(Feature::Parts) {
        u64::MAX
    } else {
        state::state::STAGED_BYTES_MAX
    }
}

/// The work of a source that has tables. `transaction_bytes_max` limits the changes that a MySQL
/// source keeps in memory.
pub fn source(
    outside: UpstreamContext<'_>,
    item: &Item,
    #[cfg_attr(not(feature = "mysql"), expect(unused_variables))] transaction_bytes_max: usize,
) -> Result<Arc<dyn Connector>> {
    match item.origin() {
        Some(Origin::Postgres(_)) => Ok(Arc::new(postgres::source(outside, item)?)),
        Some(Origin::Generator(origin)) => Ok(Arc::new(generator::source(
            outside.state.catalog(),
            item.id,
            origin,
        ))),
        #[cfg(feature = "mysql")]
        Some(Origin::MySql { connection }) => Ok(Arc::new(::mysql::Source {
            transaction_bytes_max,
            ..mysql::source(outside, item.id, *connection)?
        })),
        #[cfg(not(feature = "mysql"))]
        Some(Origin::MySql { .. }) => Err(not_built("MySQL")),
        #[cfg(feature = "kafka")]
        Some(Origin::Kafka(origin)) => Ok(Arc::new(kafka::source(outside, item.id, origin)?)),
        #[cfg(not(feature = "kafka"))]
        Some(Origin::Kafka(_)) => Err(not_built("Kafka")),
        Some(Origin::Counter { .. } | Origin::Webhook(_)) | None => {
            Err(SqlError::internal("a source without tables has no runner"))
        }
    }
}

/// The work of a sink.
pub fn sink(
    outside: UpstreamContext<'_>,
    item: &Item,
    feed: Arc<dyn SinkInput>,
) -> Result<Arc<dyn Connector>> {
    let sink = item.sink().ok_or_else(SqlError::conflict)?;
    match sink.kind() {
        SinkKind::Postgres(table) => Ok(Arc::new(connect::postgres::Sink::new(
            postgres::sink_table(outside, item.id, sink, table)?,
            feed,
        ))),
        SinkKind::Http => Ok(Arc::new(http::sink(outside, item, sink, feed)?)),
        #[cfg(feature = "kafka")]
        SinkKind::Kafka => Ok(Arc::new(kafka::sink(outside, item.id, sink, feed)?)),
        #[cfg(not(feature = "kafka"))]
        SinkKind::Kafka => Err(not_built("Kafka")),
    }
}

/// The name of a sink in other systems. It contains the id of the environment, so that a restored
/// one is not taken for the original.
pub fn sink_id(state: &State, sink: GlobalId) -> String {
    format!("clusterd-{:032x}-{}", state.environment(), sink.0)
}

/// A format that does not fit its schema or its envelope.
pub fn unfit(error: &formats::Error) -> SqlError {
    let sqlstate = if error.is_unsupported() {
        SqlState::FEATURE_NOT_SUPPORTED
    } else {
        SqlState::INVALID_PARAMETER_VALUE
    };
    SqlError::new(sqlstate, error.to_string()).with_optional_hint(error.hint())
}

/// The tables that a source writes.
pub fn tables(
    catalog: &Catalog,
    source: GlobalId,
) -> impl Iterator<Item = (&Arc<Item>, &UpstreamTable)> {
    let dependents = catalog.dependents_of(source);
    dependents.filter_map(|item| Some((item, catalog.rules.upstream_of(item.id)?)))
}

/// The tables that a source writes, each with the copy that it is to have. Tables of errors go with
/// the tables that fill them.
pub fn copies(catalog: &Catalog, source: GlobalId) -> BTreeMap<GlobalId, u64> {
    let tables = tables(catalog, source).filter(|(_, table)| table.origin != TableOrigin::Errors);
    tables.map(|(item, table)| (item.id, table.copy)).collect()
}

/// The columns of a table's primary key.
fn key_of(table: &Item) -> Vec<usize> {
    match &table.kind {
        catalog::ItemKind::Table(table) => table
            .keys
            .first()
            .map(|key| key.columns.clone())
            .unwrap_or_default(),
        _ => vec![],
    }
}
