//! What the catalog says of connections and sources, as the crate `connect` wants it.

use crate::error::{Result, SqlError};
use crate::node::keys::Keeper;
use connect::postgres::{Column, Limits, Source, Table, Upstream};
use connect::{Tls, TlsMode};
use planner::statement::postgres_source;
use protocol::compute::Epoch;
use repr::{GlobalId, NodeId};
use state::catalog::external::{Connection, ConnectionValue, External};
use state::catalog::rules::UpstreamColumn;
use state::catalog::{Catalog, Item, ItemKind};
use state::command::{Gateway, Session};
use state::{NodeStatus, State};
use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

const POSTGRES_PORT: u16 = 5432;

/// What it takes to reach other systems from this node.
#[derive(Clone, Copy)]
pub(crate) struct Outside<'a> {
    pub state: &'a State,
    pub node: NodeId,
    /// Simulated nodes have none.
    pub keys: Option<&'a Arc<Keeper>>,
}

/// One run of a source, as the row of the source names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunnerId {
    /// Environment and generation. Epochs of different ones cannot be compared.
    pub era: (u128, u64),
    /// That of the CLUSTER's leader that has started it.
    pub epoch: Epoch,
    /// The session of its commits. The next number is that of its copies.
    pub session: Session,
}

impl RunnerId {
    pub fn parse(text: &str) -> Option<RunnerId> {
        let (environment, rest) = text.split_once('.')?;
        let numbers: Option<Vec<u64>> = rest.split('.').map(|n| n.parse().ok()).collect();
        let [generation, incarnation, term, node, start, number] = numbers?[..] else {
            return None;
        };
        let gateway = Gateway {
            node: NodeId(node),
            incarnation: start,
        };
        Some(RunnerId {
            era: (u128::from_str_radix(environment, 16).ok()?, generation),
            epoch: Epoch { incarnation, term },
            session: Session { gateway, number },
        })
    }

    pub fn era_of(state: &State) -> (u128, u64) {
        (state.environment(), state.generation())
    }

    /// Copies have a session of their own, so that other commits do not drop their chunks.
    pub fn copy_session(&self) -> Session {
        Session {
            number: self.session.number + 1,
            ..self.session
        }
    }
}

impl fmt::Display for RunnerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RunnerId {
            era: (environment, generation),
            epoch: Epoch { incarnation, term },
            session: Session { gateway, number },
        } = self;
        let (node, start) = (gateway.node.0, gateway.incarnation);
        write!(
            f,
            "{environment:x}.{generation}.{incarnation}.{term}.{node}.{start}.{number}"
        )
    }
}

/// The replication slot of a source. The name is not stored: an environment that was restored from
/// a backup must not use the slot of the one that was backed up.
pub(crate) fn slot(state: &State, source: GlobalId) -> String {
    format!("clusterd_{:032x}_{}", state.environment(), source.0)
}

/// Hosts and ports of all nodes.
fn own_addresses(outside: Outside<'_>) -> Vec<(String, u16)> {
    let split = |address: &str| {
        let (host, port) = address.rsplit_once(':')?;
        Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
    };
    let mut own = vec![];
    let nodes = outside.state.nodes().values();
    for node in nodes.filter(|node| node.status != NodeStatus::Removed) {
        let mesh: Option<(String, u16)> = split(&node.mesh_addr);
        let for_clients = [&node.sql_addr, &node.http_addr];
        for (host, port) in for_clients.into_iter().filter_map(|address| split(address)) {
            if !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
                own.push((host, port));
                continue;
            }
            // It listens on all addresses of its machine.
            own.extend(mesh.iter().map(|(host, _)| (host.clone(), port)));
            if node.id == outside.node {
                own.push((Ipv4Addr::UNSPECIFIED.to_string(), port));
            }
        }
        own.extend(mesh);
    }
    own
}

/// How to reach the server of a connection, with its secrets in plain text.
pub(crate) fn upstream(outside: Outside<'_>, external: &External) -> Result<Upstream> {
    let connection = external.as_connection();
    let connection = connection.ok_or_else(|| SqlError::internal("a secret is no connection"))?;
    let keys = outside.keys;
    let keys = keys.ok_or_else(|| SqlError::internal("a node without keys"))?;
    let text = |name: &str| value(outside.state.catalog(), connection, name, keys);
    let bytes = |name: &str| Ok(text(name)?.map(String::into_bytes)) as Result<_>;
    let host = text("host")?.unwrap_or_default();
    let port = text("port")?.and_then(|port| port.parse().ok());
    let port = port.unwrap_or(POSTGRES_PORT);
    let mut upstream = Upstream::new(
        &host,
        port,
        &text("database")?.unwrap_or_default(),
        &text("user")?.unwrap_or_default(),
    );
    upstream.guard.own = own_addresses(outside);
    upstream.password = text("password")?;
    upstream.tls = Tls {
        mode: match text("ssl mode")?.as_deref() {
            None | Some("disable") => TlsMode::Disable,
            Some("require") => TlsMode::Require,
            Some("verify-ca") => TlsMode::VerifyCa,
            Some(_) => TlsMode::VerifyFull,
        },
        root_certificates: bytes("ssl certificate authority")?,
        client_certificate: bytes("ssl certificate")?,
        client_key: bytes("ssl key")?,
    };
    Ok(upstream)
}

fn value(
    catalog: &Catalog,
    connection: &Connection,
    name: &str,
    keys: &Keeper,
) -> Result<Option<String>> {
    let id = match connection.options.get(name) {
        None => return Ok(None),
        Some(ConnectionValue::Text(text)) => return Ok(Some(text.clone())),
        Some(ConnectionValue::Secret(id)) => *id,
    };
    let secret = catalog.externals.get(id).ok_or_else(SqlError::conflict)?;
    let sealed = secret.as_secret().ok_or_else(SqlError::conflict)?;
    let name = &secret.name;
    let plain = keys.open(&secret.purpose(), sealed).map_err(|error| {
        SqlError::new("55000", format!("secret \"{name}\" cannot be read"))
            .detail(error.to_string())
            .hint(format!(
                "Give it its value again: ALTER SECRET {name} AS ..."
            ))
    })?;
    let text = String::from_utf8(plain);
    let text = text.map_err(|_| SqlError::new("22021", format!("secret \"{name}\" is not text")));
    text.map(Some)
}

/// The source as its runner needs it.
pub(crate) fn source(outside: Outside<'_>, item: &Item) -> Result<Source> {
    let catalog = outside.state.catalog();
    let origin = postgres_source(item).ok_or_else(SqlError::conflict)?;
    let connection = catalog.externals.get(origin.connection);
    let connection = connection.ok_or_else(SqlError::conflict)?;
    Ok(Source {
        upstream: upstream(outside, connection)?,
        publication: origin.publication.clone(),
        slot: slot(outside.state, item.id),
        tables: tables(catalog, item.id),
        limits: Limits::default(),
    })
}

/// The tables that a source writes.
pub(crate) fn tables(catalog: &Catalog, source: GlobalId) -> BTreeMap<GlobalId, Table> {
    let fed = |item: &Arc<Item>| {
        let upstream = catalog.rules.upstream_of(item.id)?;
        let ItemKind::Table(table) = &item.kind else {
            return None;
        };
        let columns = table.columns.iter().zip(&upstream.columns);
        let columns = columns.map(|(column, UpstreamColumn { name, number, ty })| Column {
            name: name.clone(),
            number: *number,
            ty: column.ty.clone(),
            upstream_type: *ty,
        });
        let key = table.keys.first().map(|key| key.columns.clone());
        Some((
            item.id,
            Table {
                oid: upstream.oid,
                published_by: upstream.published_by,
                schema: upstream.schema.clone(),
                name: upstream.name.clone(),
                columns: columns.collect(),
                key: key.unwrap_or_default(),
            },
        ))
    };
    catalog.dependents_of(source).filter_map(fed).collect()
}

/// The tables that a source writes, each with the copy that it is to have.
pub(crate) fn copies(catalog: &Catalog, source: GlobalId) -> BTreeMap<GlobalId, u64> {
    let copy = |item: &Arc<Item>| Some((item.id, catalog.rules.upstream_of(item.id)?.copy));
    catalog.dependents_of(source).filter_map(copy).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runner_keeps_its_text() {
        let text = "ff00.1.2.3.4.5.6";
        let runner = RunnerId::parse(text).expect("a runner");
        let Epoch { incarnation, term } = runner.epoch;
        assert_eq!((runner.era, incarnation, term), ((0xff00, 1), 2, 3));
        assert_eq!(runner.session.gateway.node, NodeId(4));
        assert_eq!(runner.to_string(), text);
        assert_eq!(RunnerId::parse("ff00.1.2"), None);
    }
}
