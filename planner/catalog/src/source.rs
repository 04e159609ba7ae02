//! Sources, and the tables that they write.

pub mod tracking;

use super::Column;
use super::topic::{Decoding, Envelope, Start};
use super::webhook::Webhook;
use repr::{ClusterId, GlobalId, ShardId};
use serde::{Deserialize, Serialize};
use tracking::{MySqlTracking, PostgresTracking};

/// A source writes to its own shard, at timestamps assigned by ENV, like any other write.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Source {
    pub shard: ShardId,
    pub columns: Vec<Column>,
    pub cluster: ClusterId,
    pub origin: Origin,
}

/// Where the rows of a source come from. All but the first are used from feature level 1 on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Origin {
    /// A load generator. Adds one row `counter int8` per tick. With `max_cardinality`, only that
    /// many of the last rows are kept.
    Counter {
        tick_interval_us: u64,
        max_cardinality: Option<u64>,
    },
    /// A publication of a PostgreSQL server.
    Postgres(PostgresSource),
    /// The binary log of a MySQL server.
    MySql {
        connection: GlobalId,
    },
    Kafka(KafkaSource),
    /// A load generator with several tables.
    Generator(Generator),
    /// Requests to the HTTP port of any node.
    Webhook(Box<Webhook>),
}

impl Origin {
    /// Whether the source writes tables, and its own rows are a `state::progress::Progress`.
    pub fn has_tables(&self) -> bool {
        match self {
            Origin::Counter { .. } | Origin::Webhook(_) => false,
            Origin::Postgres(_)
            | Origin::MySql { .. }
            | Origin::Kafka(_)
            | Origin::Generator(_) => true,
        }
    }

    /// As SHOW SOURCES calls it.
    pub fn name(&self) -> &'static str {
        match self {
            Origin::Counter { .. } | Origin::Generator(_) => "load-generator",
            Origin::Postgres(_) => "postgres",
            Origin::MySql { .. } => "mysql",
            Origin::Kafka(_) => "kafka",
            Origin::Webhook(_) => "webhook",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PostgresSource {
    pub connection: GlobalId,
    pub publication: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KafkaSource {
    pub connection: GlobalId,
    pub topic: String,
    pub start: Start,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Generator {
    pub kind: GeneratorKind,
    pub tick_interval_us: Option<u64>,
    /// The number of ticks after which it stops.
    pub up_to: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum GeneratorKind {
    Auction,
    Tpch { scale_factor: f64 },
    Nexmark,
}

/// Says of a table that a source writes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpstreamTable {
    pub source: GlobalId,
    /// Which copy the table is to have. REFRESH counts it up.
    pub copy: u64,
    pub origin: TableOrigin,
}

/// The origin of the rows that a source writes into a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableOrigin {
    Postgres(PostgresTable),
    MySql(MySqlTable),
    Topic(Box<TopicTable>),
    /// The messages that another table cannot read.
    Errors,
    /// The table of a load generator with this name.
    Generated(String),
    /// With a revision for each column. Used from feature level 2 on.
    PostgresWithRevisions(PostgresTable, Vec<PostgresRevision>),
    /// These two are used from feature level 4 on. A column that was dropped has an empty name.
    TrackedPostgres(PostgresTable, Box<PostgresTracking>),
    TrackedMySql(MySqlTable, MySqlTracking),
}

impl TableOrigin {
    /// Whether the source never looks at a row again, so that others may delete it.
    pub fn is_append_only(&self) -> bool {
        match self {
            TableOrigin::Topic(table) => table.decoding.envelope == Envelope::None,
            TableOrigin::Errors => true,
            TableOrigin::Postgres(_)
            | TableOrigin::MySql(_)
            | TableOrigin::Generated(_)
            | TableOrigin::PostgresWithRevisions(..)
            | TableOrigin::TrackedPostgres(..)
            | TableOrigin::TrackedMySql(..) => false,
        }
    }

    /// The schema and the name of a database's table.
    pub fn reference(&self) -> Option<(&str, &str)> {
        match self {
            TableOrigin::Postgres(PostgresTable { schema, name, .. })
            | TableOrigin::PostgresWithRevisions(PostgresTable { schema, name, .. }, _)
            | TableOrigin::TrackedPostgres(PostgresTable { schema, name, .. }, _)
            | TableOrigin::MySql(MySqlTable { schema, name, .. })
            | TableOrigin::TrackedMySql(MySqlTable { schema, name, .. }, _) => Some((schema, name)),
            TableOrigin::Topic(_) | TableOrigin::Errors | TableOrigin::Generated(_) => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PostgresTable {
    /// The upstream OID, which tells whether the table is still the same one.
    pub oid: u32,
    /// The OID of what publishes it. It tells whether it was published without interruption.
    pub published_by: u32,
    pub schema: String,
    pub name: String,
    /// One for each column here.
    pub columns: Vec<PostgresColumn>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PostgresColumn {
    pub name: String,
    pub number: i16,
    /// The OID and the modifier of its type.
    pub ty: (u32, i32),
}

/// Tells whether ALTER TABLE has given a column other values, for which no rows are sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PostgresRevision {
    /// The OID of the expression of a generated column.
    pub expression: Option<u32>,
    /// The upstream transactions that have rewritten the column.
    pub rewrites: Vec<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MySqlTable {
    pub schema: String,
    pub name: String,
    /// For each column here its name and its type upstream.
    pub columns: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicTable {
    pub decoding: Decoding,
    /// Connections to the schema registries of keys and values.
    pub key_registry: Option<GlobalId>,
    pub value_registry: Option<GlobalId>,
    pub errors_into: Option<GlobalId>,
}
