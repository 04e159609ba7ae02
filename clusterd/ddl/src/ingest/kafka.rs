//! The tables of sources that read Kafka, and what is checked of a new sink.

use super::draft::Draft;
use catalog::Item;
use catalog::source::{KafkaSource, TableOrigin, TopicTable};
use catalog::topic::{Decoding, Format, Start};
use connector_config::kafka::{brokers, progress_topic, registry};
use connector_config::unfit;
use connector_config::{Options, UpstreamContext, to_sql_error};
use formats::{Encoder, Registered};
use planner::statement::{IngestPlan, NewTable, WantedTables};
use repr::error::Result;
use repr::{Feature, GlobalId, Notice, SqlError, SqlState};
use syntax::ast::FormatClause;

pub(super) async fn add_tables(
    draft: &mut Draft<'_>,
    outside: UpstreamContext<'_>,
    origin: &KafkaSource,
) -> Result<()> {
    let brokers = brokers(Options::by_id(outside, origin.connection)?)?;
    let partitions = brokers
        .partitions(&origin.topic)
        .await
        .map_err(to_sql_error)?;
    if let Start::Offsets(offsets) = &origin.start
        && offsets.len() > partitions
    {
        let message = format!(
            "START OFFSET has {} offsets, but the topic has {partitions} partitions",
            offsets.len()
        );
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    draft.copy_all_again();
    let WantedTables::Topic(wanted) = &draft.plan.tables else {
        return Ok(());
    };
    let key = match &wanted.key {
        Some(key) => Some(format(outside, key, format!("{}-key", origin.topic)).await?),
        None => None,
    };
    let decoding = Decoding {
        key,
        value: format(outside, &wanted.value, format!("{}-value", origin.topic)).await?,
        envelope: wanted.envelope,
        included: wanted.included.clone(),
    };
    let layout = formats::layout(&decoding).map_err(|error| unfit(&error))?;
    let errors = wanted.errors_into.clone().map(|into| NewTable {
        into,
        columns: kafka::error_columns(),
        key: vec![],
        origin: TableOrigin::Errors,
    });
    let table = TopicTable {
        decoding,
        key_registry: wanted
            .key
            .as_ref()
            .and_then(FormatClause::registry)
            .copied(),
        value_registry: wanted.value.registry().copied(),
        errors_into: errors.map(|errors| draft.create(errors)).transpose()?,
    };
    let table = NewTable {
        into: wanted.into.clone(),
        columns: layout.columns,
        key: layout.key,
        origin: TableOrigin::Topic(Box::new(table)),
    };
    draft.create(table).map(drop)
}

/// A format with its schema. That of a registry is the latest one of `subject`.
async fn format(
    outside: UpstreamContext<'_>,
    clause: &FormatClause<GlobalId>,
    subject: String,
) -> Result<Format> {
    let latest = async |connection: GlobalId| -> Result<Registered> {
        let registry = registry(Options::by_id(outside, connection)?)?;
        registry.latest(&subject).await.map_err(to_sql_error)
    };
    let level = outside.state.catalog().level;
    let format = match clause {
        FormatClause::Complete(format) => Ok(format.clone()),
        FormatClause::AvroSchema(text) => formats::avro_format(
            &Registered {
                text: text.clone(),
                references: vec![],
            },
            false,
        ),
        FormatClause::AvroRegistry(registry) => {
            formats::avro_format(&latest(*registry).await?, true)
        }
        FormatClause::ProtobufRegistry(registry, message) => {
            let schema = latest(*registry).await?;
            let format = formats::protobuf_format(&schema, message.as_deref());
            // An older node that takes over would compile the schema again.
            if format.is_ok()
                && !level.has(Feature::GoogleProtobufTypes)
                && !formats::is_protobuf_of_level_1(&schema)
            {
                return Err(SqlError::needs_upgrade("this Protobuf schema"));
            }
            format
        }
    };
    let format = format.map_err(|error| unfit(&error))?;
    Ok(if level.has(Feature::DebeziumTypes) {
        formats::typed(format)
    } else {
        format
    })
}

/// Tells the user that the name after CREATE SOURCE has gone to a table.
pub(super) fn notice(plan: &IngestPlan) -> Option<Notice> {
    match &plan.tables {
        WantedTables::Topic(table) if plan.is_new => Some(Notice::plain(format!(
            "table \"{}\" gets the messages; its source is called \"{}\"",
            table.into.1, plan.source.name
        ))),
        _ => None,
    }
}

pub(super) async fn check_sink(outside: UpstreamContext<'_>, item: &Item) -> Result<()> {
    let sink = item.sink().ok_or_else(SqlError::conflict)?;
    Encoder::new(&sink.sent, &sink.encoding).map_err(|error| unfit(&error))?;
    let options = Options::by_id(outside, sink.connection)?;
    let (topic, progress) = (&sink.topic.name, progress_topic(options, sink)?);
    if *topic == progress {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "a sink cannot write to its PROGRESS TOPIC",
        ));
    }
    for user in outside.state.catalog().dependents_of(sink.connection) {
        let Some(other) = user.sink().filter(|_| user.id != item.id) else {
            continue;
        };
        let taken = if *topic == progress_topic(options, other)? {
            Some(topic)
        } else {
            [topic, &progress]
                .into_iter()
                .find(|name| **name == other.topic.name)
        };
        if let Some(taken) = taken {
            let message = format!("sink {} already writes to the topic \"{taken}\"", user.name);
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message)
                .with_hint("Drop that sink first, or choose another topic."));
        }
    }
    brokers(options)?.try_login().await.map_err(to_sql_error)
}
