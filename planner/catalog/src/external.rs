//! Externals: what the environment needs to reach other systems, secrets and connections.
//!
//! Secrets and connections are not items, because they are not relations. The values of secrets are
//! encrypted with one of the environment's keys, which are not in the state: see `state::keys`.

use repr::{GlobalId, RoleId, SchemaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// A secret or a connection in a schema. Its id is its OID, like that of an item.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct External {
    pub id: GlobalId,
    pub schema: SchemaId,
    pub name: String,
    pub owner: RoleId,
    pub kind: ExternalKind,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ExternalKind {
    /// A value that statements can use and nobody can read.
    Secret(Sealed),
    Connection(Connection),
}

/// How to reach another system.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Connection {
    pub to: System,
    /// By their names in lower case. The planner knows which there are.
    pub options: BTreeMap<String, ConnectionValue>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum System {
    Postgres,
    MySql,
    Kafka,
    SchemaRegistry,
    Aws,
    /// From feature level 3 on.
    Http,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ConnectionValue {
    Text(String),
    Secret(GlobalId),
}

impl External {
    /// The purpose label under which a secret's value is encrypted, so that one secret cannot be
    /// substituted for another.
    pub fn purpose(&self) -> String {
        format!("secret {}", self.id.0)
    }

    pub fn as_secret(&self) -> Option<&Sealed> {
        match &self.kind {
            ExternalKind::Secret(value) => Some(value),
            ExternalKind::Connection(_) => None,
        }
    }

    pub fn as_connection(&self) -> Option<&Connection> {
        match &self.kind {
            ExternalKind::Connection(connection) => Some(connection),
            ExternalKind::Secret(_) => None,
        }
    }

    /// The secrets that a connection uses.
    pub fn secrets(&self) -> impl Iterator<Item = GlobalId> {
        let options = self.as_connection().into_iter();
        let values = options.flat_map(|connection| connection.options.values());
        values.filter_map(|value| match value {
            ConnectionValue::Secret(id) => Some(*id),
            ConnectionValue::Text(_) => None,
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Externals(BTreeMap<GlobalId, Arc<External>>);

impl Externals {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, id: GlobalId) -> Option<&Arc<External>> {
        self.0.get(&id)
    }

    pub fn by_name(&self, schema: SchemaId, name: &str) -> Option<&Arc<External>> {
        self.iter().find(|e| e.schema == schema && e.name == name)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<External>> {
        self.0.values()
    }

    /// The connections that use a secret.
    pub fn users_of(&self, secret: GlobalId) -> impl Iterator<Item = &Arc<External>> {
        self.iter()
            .filter(move |external| external.secrets().any(|id| id == secret))
    }

    pub fn put(&mut self, external: Arc<External>) {
        self.0.insert(external.id, external);
    }

    pub fn remove(&mut self, id: GlobalId) -> Option<Arc<External>> {
        self.0.remove(&id)
    }
}

/// A value that is encrypted with one of the environment's keys for secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The key's number.
    pub key: u32,
    pub bytes: Vec<u8>,
}

impl Sealed {
    /// The key of a value that a restore could not decrypt.
    pub const LOST: u32 = 0;

    /// Tells apart encrypted values, which may be large.
    pub fn fingerprint(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&self.bytes)
    }
}

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sealed({} bytes, key {})", self.bytes.len(), self.key)
    }
}
