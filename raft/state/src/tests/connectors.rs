//! What the catalog keeps of sources and sinks has a stored format.

use catalog::external::System;
use catalog::sink::Topic;
use catalog::source::{Generator, GeneratorKind, KafkaSource, MySqlTable, TableOrigin, TopicTable};
use catalog::topic::{Decoding, Encoding, Envelope, Format, Included, SinkFormat, Start};
use catalog::webhook::{BodyFormat, Check, HeaderFilter, Variable, VariableValue, Webhook};
use catalog::{ItemKind, Origin, Sink};
use repr::{ClusterId, GlobalId, ShardId};
use xxhash_rust::xxh3::xxh3_64;

fn origins() -> Vec<Origin> {
    let connection = GlobalId(7);
    let kafka = |start| {
        Origin::Kafka(KafkaSource {
            connection,
            topic: "t".into(),
            start,
        })
    };
    let generator = |kind| {
        Origin::Generator(Generator {
            kind,
            tick_interval_us: Some(1),
            up_to: Some(2),
        })
    };
    let variable = |value| Variable {
        name: "v".into(),
        value,
        is_bytes: true,
    };
    let values = [
        VariableValue::Body,
        VariableValue::Headers,
        VariableValue::Secret(GlobalId(8)),
    ];
    let webhook = |body| {
        Origin::Webhook(Box::new(Webhook {
            body,
            headers: Some(HeaderFilter {
                only: vec!["a".into()],
                except: vec!["b".into()],
            }),
            header_columns: vec!["c".into()],
            deduplicate_by: Some("d".into()),
            check: Some(Check {
                variables: values.map(variable).into(),
                sql: "true".into(),
            }),
        }))
    };
    let mut all = vec![Origin::MySql { connection }];
    all.extend(
        [
            Start::Earliest,
            Start::Offsets(vec![3]),
            Start::Timestamp(4),
        ]
        .map(kafka),
    );
    all.extend(
        [
            GeneratorKind::Auction,
            GeneratorKind::Tpch { scale_factor: 0.5 },
            GeneratorKind::Nexmark,
        ]
        .map(generator),
    );
    all.extend(
        [
            BodyFormat::Bytes,
            BodyFormat::Text,
            BodyFormat::Json,
            BodyFormat::JsonArray,
        ]
        .map(webhook),
    );
    all
}

fn tables() -> Vec<TableOrigin> {
    let header = Included::Header {
        name: "h".into(),
        is_bytes: true,
    };
    let included = [
        Included::Key,
        Included::Partition,
        Included::Offset,
        Included::Timestamp,
        Included::Headers,
        header,
    ];
    let topic = |(key, value, envelope)| {
        let included = included
            .iter()
            .map(|part| (part.clone(), Some("n".into())))
            .collect();
        TableOrigin::Topic(Box::new(TopicTable {
            decoding: Decoding {
                key: Some(key),
                value,
                envelope,
                included,
            },
            key_registry: Some(GlobalId(1)),
            value_registry: Some(GlobalId(2)),
            errors_into: Some(GlobalId(3)),
        }))
    };
    let csv = Format::Csv {
        columns: vec!["a".into()],
        delimiter: b';',
    };
    let avro = Format::Avro {
        schema: "s".into(),
        is_framed: true,
    };
    let protobuf = Format::Protobuf {
        descriptors: vec![1],
        message: "m".into(),
        is_framed: false,
    };
    let mysql = MySqlTable {
        schema: "s".into(),
        name: "t".into(),
        columns: vec![("c".into(), "int".into())],
    };
    let mut all = vec![
        TableOrigin::MySql(mysql),
        TableOrigin::Errors,
        TableOrigin::Generated("bids".into()),
    ];
    all.extend(
        [
            (Format::Bytes, csv, Envelope::None),
            (Format::Text, avro, Envelope::Upsert),
            (Format::Json, protobuf, Envelope::Debezium),
        ]
        .map(topic),
    );
    all
}

fn sink(format: SinkFormat) -> ItemKind {
    ItemKind::Sink(Box::new(Sink {
        shard: ShardId(1),
        cluster: ClusterId(2),
        from: GlobalId(3),
        sent: catalog::progress::columns()[..1].to_vec(),
        connection: GlobalId(4),
        registry: Some(GlobalId(5)),
        topic: Topic {
            name: "t".into(),
            partitions: Some(6),
            replication_factor: Some(7),
            compression: Some("lz4".into()),
        },
        encoding: Encoding {
            key: vec![0],
            format,
            envelope: Envelope::Upsert,
        },
        options: catalog::sink::SinkOptions::with_snapshot(),
        as_of: 8,
    }))
}

#[test]
fn typed_formats_keep_their_bytes() {
    let formats = (
        Format::TypedJson,
        Format::TypedAvro {
            schema: "s".into(),
            is_framed: true,
        },
        Format::TypedProtobuf {
            descriptors: vec![1],
            message: "m".into(),
            is_framed: false,
        },
    );
    let bytes = repr::codec::encode(0, &formats);
    assert_eq!(bytes, [0, 6, 7, 1, b's', 1, 8, 1, 1, 1, b'm', 0]);
}

#[test]
fn all_kinds_of_connectors_keep_their_bytes() {
    let systems = [
        System::MySql,
        System::Kafka,
        System::SchemaRegistry,
        System::Aws,
    ];
    let all = (
        systems,
        origins(),
        tables(),
        [SinkFormat::Json, SinkFormat::Avro].map(sink),
    );
    let bytes = repr::codec::encode(0, &all);
    assert_eq!((bytes.len(), xxh3_64(&bytes)), (415, 3081025710886411061));
}

#[test]
fn the_sinks_and_the_ttl_of_level_3_keep_their_bytes() {
    let table = catalog::sink::MirrorTable {
        schema: "s".into(),
        name: "t".into(),
        replaces_rows: true,
    };
    let ttl = catalog::rules::Attribute::Ttl(catalog::rules::Ttl {
        column: 2,
        months: 1,
        us: 7,
    });
    let all = (
        System::Http,
        SinkFormat::JsonRequests,
        SinkFormat::Rows(table),
        ttl,
    );
    assert_eq!(
        repr::codec::encode(0, &all),
        [0, 5, 2, 3, 1, b's', 1, b't', 1, 9, 2, 1, 7]
    );
}

#[test]
fn the_options_of_sinks_keep_their_bytes() {
    use catalog::sink::{PreviousRelation, SinkOptions};
    let all = SinkOptions {
        has_snapshot: true,
        commit_interval_us: Some(11),
        request_bytes_max: Some(12),
        request_changes_max: Some(13),
        request_timeout_us: Some(14),
        has_portable_json: true,
        is_paused: true,
        is_key_enforced: true,
        skipped_change: Some("c".into()),
        previous: Some(PreviousRelation {
            id: GlobalId(15),
            arity: 16,
            as_of: 17,
        }),
        first_as_of: Some(18),
    };
    assert_eq!(
        repr::codec::encode(0, &all),
        [
            0, 2, 11, 0, 1, 11, 2, 12, 3, 13, 4, 14, 5, 6, 7, 1, b'c', 8, 15, 16, 17, 9, 10, 18
        ]
    );
    assert_eq!(
        repr::codec::encode(0, &(SinkOptions::default(), SinkOptions::with_snapshot())),
        repr::codec::encode(0, &(false, true))
    );
}
