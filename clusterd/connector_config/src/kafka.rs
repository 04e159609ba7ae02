//! Kafka's brokers, schema registries, and the sources and sinks that use them.

use super::{Options, UpstreamContext};
use catalog::Sink;
use catalog::source::{KafkaSource, TableOrigin};
use connect::TlsMode;
use connect::sink::SinkInput;
use kafka::{Brokers, Registry, Sasl, Source, Table};
use repr::GlobalId;
use repr::error::Result;
use std::collections::BTreeMap;
use std::sync::Arc;

pub fn brokers(options: Options<'_>) -> Result<Brokers> {
    let addresses = options
        .text("broker")?
        .or(options.text("brokers")?)
        .unwrap_or_default();
    let uses_tls = options
        .text("security protocol")?
        .is_none_or(|protocol| protocol.ends_with("SSL"));
    let sasl = |mechanism| -> Result<Sasl> {
        Ok(Sasl {
            mechanism,
            username: options.required("sasl username")?,
            password: options.required("sasl password")?,
        })
    };
    Ok(Brokers {
        addresses: addresses
            .split(',')
            .map(|one| one.trim().to_owned())
            .collect(),
        tls: uses_tls
            .then(|| options.tls(TlsMode::VerifyFull))
            .transpose()?,
        sasl: options.text("sasl mechanisms")?.map(sasl).transpose()?,
        guard: options.guard(),
    })
}

pub fn registry(options: Options<'_>) -> Result<Registry> {
    let password = options.text("password")?.unwrap_or_default();
    Ok(Registry {
        url: options.required("url")?,
        login: options.text("username")?.map(|user| (user, password)),
        tls: options.tls(TlsMode::VerifyFull)?,
        guard: options.guard(),
    })
}

fn any_registry(
    outside: UpstreamContext<'_>,
    connection: Option<GlobalId>,
) -> Result<Option<Registry>> {
    connection
        .map(|id| registry(Options::by_id(outside, id)?))
        .transpose()
}

pub(super) fn source(
    outside: UpstreamContext<'_>,
    id: GlobalId,
    origin: &KafkaSource,
) -> Result<Source> {
    let mut tables = BTreeMap::new();
    for (item, upstream) in super::tables(outside.state.catalog(), id) {
        if let TableOrigin::Topic(topic) = &upstream.origin {
            let table = Table {
                decoding: topic.decoding.clone(),
                key_registry: any_registry(outside, topic.key_registry)?,
                value_registry: any_registry(outside, topic.value_registry)?,
                errors_into: topic.errors_into,
            };
            tables.insert(item.id, table);
        }
    }
    Ok(Source {
        brokers: brokers(Options::by_id(outside, origin.connection)?)?,
        topic: origin.topic.clone(),
        start: origin.start.clone(),
        tables,
        level: outside.state.catalog().level,
    })
}

pub fn progress_topic(options: Options<'_>, sink: &Sink) -> Result<String> {
    let shared = options.text("progress topic")?;
    Ok(shared.unwrap_or_else(|| format!("{}-progress", sink.topic.name)))
}

pub(super) fn sink(
    outside: UpstreamContext<'_>,
    id: GlobalId,
    sink: &Sink,
    feed: Arc<dyn SinkInput>,
) -> Result<kafka::Sink> {
    let options = Options::by_id(outside, sink.connection)?;
    Ok(kafka::Sink {
        brokers: brokers(options)?,
        topic: sink.topic.name.clone(),
        progress_topic: progress_topic(options, sink)?,
        id: super::sink_id(outside.state, id),
        partitions: sink.topic.partitions,
        replication_factor: sink.topic.replication_factor,
        compression: sink.topic.compression.clone(),
        columns: sink.sent.clone(),
        encoding: sink.encoding.clone(),
        has_portable_json: sink.options.has_portable_json,
        registry: any_registry(outside, sink.registry)?,
        feed,
    })
}
