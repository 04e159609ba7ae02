//! Tables for the messages of a Kafka topic.

use super::WantedTables;
use crate::session::SessionView;
use crate::statement::connector::external::connection_to;
use crate::statement::ddl::temporary::check_permanent;
use catalog::external::System;
use catalog::topic::{Envelope, Included};
use repr::{GlobalId, SchemaId, SqlError};
use syntax::ast::sql::ObjectName;
use syntax::ast::{FormatClause, MessageClauses};
use syntax::name::Name;

/// A table for a topic. Its columns are known once the session has fetched the schemas.
#[derive(Clone, Debug, PartialEq)]
pub struct WantedTopic {
    pub into: (SchemaId, String),
    pub key: Option<FormatClause<GlobalId>>,
    pub value: FormatClause<GlobalId>,
    pub included: Vec<(Included, Option<String>)>,
    pub envelope: Envelope,
    /// A second new table, which receives the errors.
    pub errors_into: Option<(SchemaId, String)>,
}

impl WantedTopic {
    pub fn registries(&self) -> impl Iterator<Item = GlobalId> {
        let formats = self.key.iter().chain([&self.value]);
        formats.filter_map(FormatClause::registry).copied()
    }
}

pub(super) fn wanted_topic(
    session: &SessionView<'_>,
    into: (SchemaId, String),
    clauses: &MessageClauses,
) -> Result<WantedTables, SqlError> {
    let MessageClauses {
        key,
        value,
        included,
        envelope,
        errors_into,
    } = clauses;
    let placed = |name: &ObjectName| {
        let name = Name::new(name)?;
        let schema = session.schema_for(&name)?;
        check_permanent(schema).map(|()| (schema.id, name.name))
    };
    Ok(WantedTables::Topic(Box::new(WantedTopic {
        into,
        key: key.as_ref().map(|key| format(session, key)).transpose()?,
        value: format(session, value)?,
        included: included.clone(),
        envelope: *envelope,
        errors_into: errors_into.as_ref().map(placed).transpose()?,
    })))
}

fn format(
    session: &SessionView<'_>,
    format: &FormatClause<ObjectName>,
) -> Result<FormatClause<GlobalId>, SqlError> {
    let registry =
        |name| connection_to(session, System::SchemaRegistry, name).map(|found| found.id);
    Ok(match format {
        FormatClause::Complete(format) => FormatClause::Complete(format.clone()),
        FormatClause::AvroSchema(schema) => FormatClause::AvroSchema(schema.clone()),
        FormatClause::AvroRegistry(name) => FormatClause::AvroRegistry(registry(name)?),
        FormatClause::ProtobufRegistry(name, message) => {
            FormatClause::ProtobufRegistry(registry(name)?, message.clone())
        }
    })
}
