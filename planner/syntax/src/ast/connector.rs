//! Statements about sources and sinks.

use super::WithOption;
use catalog::topic::{Envelope, Format, Included};
use catalog::webhook::{BodyFormat, HeaderFilter};
use sqlparser::ast::{Ident, ObjectName};

/// Relations that another system fills.
#[derive(Clone, Debug, PartialEq)]
pub enum IngestStatement {
    /// `CREATE SOURCE`, of one that has tables.
    Source {
        head: NewConnector,
        from: SourceFrom,
        columns: UpstreamColumnOptions,
        options: SourceOptions,
        tables: UpstreamTables,
    },
    /// `CREATE SOURCE ... FROM WEBHOOK`
    Webhook(NewConnector, WebhookClauses),
    /// `CREATE TABLE ... FROM SOURCE ...`
    Table(TableFromSource),
    /// `ALTER SOURCE`, where it asks the other system.
    Alter {
        source: ObjectName,
        if_exists: bool,
        change: SourceChange,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum SourceChange {
    /// `REFRESH [TABLE ...]`. Without tables: all.
    Refresh(Vec<ObjectName>),
    /// `SET (AUTO ADD ...)`
    Set(SourceOptions),
}

/// The options of a source from a database that concern whole tables.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SourceOptions {
    pub excluded_tables: Vec<ObjectName>,
    pub keeps_schemas: Option<bool>,
    pub keeps_collations: Option<bool>,
    pub adds_columns: Option<bool>,
    pub adds_tables: Option<bool>,
}

/// `[IF NOT EXISTS] name [IN CLUSTER cluster]`
#[derive(Clone, Debug, PartialEq)]
pub struct NewConnector {
    pub name: ObjectName,
    pub if_not_exists: bool,
    pub cluster: Option<Ident>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum SourceFrom {
    Postgres {
        connection: ObjectName,
        publication: String,
    },
    MySql(ObjectName),
    Kafka {
        connection: ObjectName,
        options: Vec<WithOption>,
        /// With these the statement also creates a table.
        messages: Option<Box<MessageClauses>>,
    },
    Generator {
        name: String,
        options: Vec<WithOption>,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub struct TableFromSource {
    pub name: ObjectName,
    pub if_not_exists: bool,
    pub source: ObjectName,
    pub reference: Option<ObjectName>,
    pub columns: UpstreamColumnOptions,
    pub messages: Option<Box<MessageClauses>>,
}

/// Options for individual columns of upstream tables.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UpstreamColumnOptions {
    /// TEXT COLUMNS
    pub text: Vec<ObjectName>,
    /// EXCLUDE COLUMNS
    pub excluded: Vec<ObjectName>,
}

/// The tables that a new source begins with.
#[derive(Clone, Debug, PartialEq)]
pub enum UpstreamTables {
    None,
    All,
    Schemas(Vec<Ident>),
    /// Each with its name here, if that is another one.
    Named(Vec<(ObjectName, Option<ObjectName>)>),
}

/// `FORMAT ... INCLUDE ... ENVELOPE ... ERRORS INTO ...`
#[derive(Clone, Debug, PartialEq)]
pub struct MessageClauses {
    pub key: Option<FormatClause<ObjectName>>,
    pub value: FormatClause<ObjectName>,
    pub included: Vec<(Included, Option<String>)>,
    pub envelope: Envelope,
    pub errors_into: Option<ObjectName>,
}

/// The format of keys or values. `R` names the connection to a schema registry.
#[derive(Clone, Debug, PartialEq)]
pub enum FormatClause<R> {
    Complete(Format),
    /// With a schema that is not checked yet.
    AvroSchema(String),
    AvroRegistry(R),
    /// With the name of a message type.
    ProtobufRegistry(R, Option<String>),
}

impl<R> FormatClause<R> {
    pub fn registry(&self) -> Option<&R> {
        match self {
            FormatClause::Complete(_) | FormatClause::AvroSchema(_) => None,
            FormatClause::AvroRegistry(registry) | FormatClause::ProtobufRegistry(registry, _) => {
                Some(registry)
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct WebhookClauses {
    pub body: BodyFormat,
    pub headers: Option<HeaderFilter>,
    /// A header, its column, and whether that has bytes.
    pub header_columns: Vec<(String, String, bool)>,
    pub deduplicate_by: Option<String>,
    /// The column of INCLUDE TIMESTAMP.
    pub timestamp: Option<String>,
    /// The variables, and the text of the condition.
    pub check: Option<(Vec<CheckVariable>, String)>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CheckVariable {
    pub name: String,
    pub value: CheckValue,
    pub is_bytes: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum CheckValue {
    Body,
    Headers,
    Secret(ObjectName),
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateSink {
    pub head: NewConnector,
    pub from: ObjectName,
    pub into: catalog::external::System,
    pub connection: ObjectName,
    pub options: Vec<WithOption>,
    pub key: Vec<Ident>,
    /// NOT ENFORCED: the key need not be known to be unique.
    pub is_key_trusted: bool,
    /// The format is Avro if there is a schema registry, and otherwise JSON.
    pub registry: Option<ObjectName>,
    pub envelope: Envelope,
    pub with: Vec<WithOption>,
}

/// The words after `ALTER SINK name`.
#[derive(Clone, Debug, PartialEq)]
pub enum SinkChange {
    SetFrom(ObjectName),
    Set(Vec<WithOption>),
    Reset(Vec<WithOption>),
    Pause,
    Resume,
    /// `SKIP CHANGE 'id'`
    Skip(String),
}
