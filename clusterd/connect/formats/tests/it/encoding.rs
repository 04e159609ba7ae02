//! What sinks write.

use catalog::Column;
use catalog::topic::{Encoding, Envelope, SinkFormat};
use formats::{Encoder, Record, avro_format};
use repr::format::parse_datum;
use repr::{Datum, Diff, FormatCtx, NumericTypmod, Row, RowArena, SqlType};

use crate::{Table, decoding, fails, refused, registered};

pub fn encoder(
    columns: &[(&str, SqlType)],
    key: &[usize],
    format: SinkFormat,
    envelope: Envelope,
) -> Encoder {
    let column = |(name, ty): &(&str, SqlType)| Column {
        name: (*name).to_owned(),
        ty: ty.clone(),
        nullable: true,
    };
    let key = key.to_vec();
    let columns: Vec<_> = columns.iter().map(column).collect();
    let mut encoder = Encoder::new(
        &columns,
        &Encoding {
            key,
            format,
            envelope,
        },
    )
    .unwrap();
    encoder.set_schema_ids(Some(1), 2);
    encoder
}

/// A table that reads what a sink writes in Avro.
pub fn reader(encoder: &Encoder, envelope: Envelope) -> Table {
    let (key, value) = encoder.schemas().unwrap();
    let (key, value) = (registered(&key.unwrap()), registered(&value));
    let format = |schema| avro_format(schema, true).unwrap();
    let mut table = Table::new(decoding(Some(format(&key)), format(&value), envelope));
    table.decoder.add_schema(1, &key).unwrap();
    table.decoder.add_schema(2, &value).unwrap();
    table
}

fn numeric(precision: u16, scale: i16) -> SqlType {
    SqlType::Numeric(Some(NumericTypmod { precision, scale }))
}

fn pairs(
    key: &[usize],
    envelope: Envelope,
    updates: &[(i32, i32, Diff)],
) -> Result<Vec<String>, formats::Error> {
    let encoder = encoder(
        &[("k", SqlType::Int32), ("v", SqlType::Int32)],
        key,
        SinkFormat::Json,
        envelope,
    );
    let update = |&(k, v, diff): &(i32, i32, Diff)| (Row::pack([k, v].map(Datum::Int32)), diff);
    let text = |bytes: Option<Vec<u8>>| {
        bytes.map_or("-".into(), |bytes| {
            String::from_utf8(bytes).unwrap().replace('"', "")
        })
    };
    let records = encoder.encode(updates.iter().map(update).collect())?;
    Ok(records
        .into_iter()
        .map(|Record { key, value }| format!("{} {}", text(key), text(value)))
        .collect())
}

#[test]
fn upsert_writes_one_record_for_each_key() {
    let updates = [
        (1, 2, 1),
        (1, 1, -1),
        (2, 1, -1),
        (3, 1, 1),
        (3, 1, -1),
        (4, 1, 2),
        (4, 1, -1),
    ];
    assert_eq!(
        pairs(&[0], Envelope::Upsert, &updates).unwrap(),
        ["{k:1} {k:1,v:2}", "{k:2} -", "{k:4} {k:4,v:1}"]
    );
    for updates in [&[(7, 1, 1), (7, 2, 1)][..], &[(7, 1, 2)], &[(7, 1, -2)]] {
        refused(pairs(&[0], Envelope::Upsert, updates), "key (k)=(7)");
    }
}

#[test]
fn debezium_pairs_the_rows_of_a_key() {
    let update = [(1, 2, 1), (1, 1, -1)];
    assert_eq!(
        pairs(&[0], Envelope::Debezium, &update).unwrap(),
        ["{k:1} {before:{k:1,v:1},after:{k:1,v:2}}"]
    );
    assert_eq!(
        pairs(&[], Envelope::Debezium, &update).unwrap(),
        [
            "- {before:{k:1,v:1},after:null}",
            "- {before:null,after:{k:1,v:2}}"
        ]
    );
    assert_eq!(
        pairs(&[0], Envelope::Debezium, &[(1, 1, 3)]).unwrap(),
        ["{k:1} {before:null,after:{k:1,v:1}}"; 3]
    );
    refused(
        pairs(&[], Envelope::Debezium, &[(1, 1, Diff::MAX); 2]),
        "1 GiB",
    );
}

#[test]
fn bad_sinks_are_refused() {
    let columns = [Column {
        name: "a".into(),
        ty: SqlType::Int32,
        nullable: false,
    }];
    let new = |key: &[usize], envelope| {
        Encoder::new(
            &columns,
            &Encoding {
                key: key.to_vec(),
                format: SinkFormat::Avro,
                envelope,
            },
        )
    };
    refused(new(&[], Envelope::Upsert).map(drop), "needs a key");
    refused(new(&[0], Envelope::None).map(drop), "UPSERT or DEBEZIUM");
    refused(new(&[1], Envelope::Upsert).map(drop), "does not exist");
    refused(new(&[0, 0], Envelope::Upsert).map(drop), "twice");
    let updates = vec![(Row::pack([Datum::Int32(1)]), 1)];
    refused(
        new(&[0], Envelope::Upsert).unwrap().encode(updates),
        "not registered",
    );
}

/// Writes one value of a type. Returns it in JSON, and as a table reads it from Avro.
#[allow(deprecated)]
fn both(ty: &SqlType, datum: Datum<'_>) -> (String, Result<String, formats::Error>) {
    let columns = [("k", SqlType::Int32), ("v", ty.clone())];
    let updates = vec![(Row::pack([Datum::Int32(1), datum]), 1)];
    let json = encoder(&columns, &[0], SinkFormat::Json, Envelope::Upsert).encode(updates.clone());
    let json = String::from_utf8(json.unwrap().remove(0).value.unwrap()).unwrap();
    serde_json::from_str::<serde_json::Value>(&json).unwrap();
    let read_back = |envelope| {
        let encoder = encoder(&columns, &[0], SinkFormat::Avro, envelope);
        let Record { key, value } = encoder.encode(updates.clone())?.remove(0);
        let schema = apache_avro::Schema::parse_str(&encoder.schemas().unwrap().1).unwrap();
        let mut body = &value.as_ref().unwrap()[5..];
        apache_avro::from_avro_datum(&schema, &mut body, None).unwrap();
        assert!(body.is_empty());
        let row = reader(&encoder, envelope).pair(key.as_deref(), value.as_deref());
        Ok(row.trim_start_matches("1 => 1|").to_owned())
    };
    assert_eq!(read_back(Envelope::Upsert), read_back(Envelope::Debezium));
    (
        json[r#"{"k":1,"v":"#.len()..json.len() - 1].to_owned(),
        read_back(Envelope::Upsert),
    )
}

#[test]
fn values_are_read_back() {
    use SqlType::*;
    let (settings, arena) = (FormatCtx::default(), RowArena::new());
    let parse = |ty: &SqlType, text| parse_datum(ty, text, &settings, &arena).unwrap();
    let wide = "-12345678901234567890123456789012345678901234567890.12";
    let numbers = [
        (Int16, "-7"),
        (Int64, "-9223372036854775808"),
        (Float32, "0.1"),
        (Float64, "1e+300"),
        (Oid, "4294967295"),
        (Jsonb, r#"{"a": [1.50]}"#),
        (Json, "[1,  2]"),
    ];
    for (ty, text) in numbers {
        assert_eq!(both(&ty, parse(&ty, text)), (text.into(), Ok(text.into())));
    }
    for (ty, text) in [
        (Float64, "NaN"),
        (numeric(5, 2), "-1.50"),
        (numeric(5, 2), "0.00"),
        (numeric(60, 2), wide),
        (numeric(3, -2), "1200"),
        (Numeric(None), "NaN"),
        (Text, "é\"\n"),
        (Char(Some(3)), "a  "),
        (Bytea, r"\x00ff"),
        (Date, "1969-12-31"),
        (Date, "-infinity"),
        (Date, "infinity"),
        (Time, "24:00:00"),
        (Timestamp(None), "1900-01-01 00:00:00.000001"),
        (Timestamp(None), "infinity"),
        (Timestamp(None), "-infinity"),
        (Interval, "1 mon 2 days"),
        (Uuid, "6ba7b810-9dad-11d1-80b4-00c04fd430c8"),
        (Inet, "10.0.0.1/8"),
        (MzTimestamp, "17"),
    ] {
        assert_eq!(
            both(&ty, parse(&ty, text)),
            (format!("{text:?}"), Ok(text.into()))
        );
    }
    for (ty, text, json, avro) in [
        (Bool, "t", "true", "t"),
        (
            TimestampTz(None),
            "2020-01-01 01:00+01",
            "\"2020-01-01 00:00:00+00\"",
            "2020-01-01 00:00:00",
        ),
        (Text.array_of(), "{a,NULL}", "[\"a\",null]", "{a,NULL}"),
        (Int32.array_of(), "{}", "[]", "{}"),
        (Int2Vector, "1 2", "[1,2]", "{1,2}"),
    ] {
        assert_eq!(both(&ty, parse(&ty, text)), (json.into(), Ok(avro.into())));
    }
    let inner = arena.make_datum(|packer| packer.push_record([Datum::Int32(1)]));
    let outer = arena.make_datum(|packer| packer.push_record([inner, Datum::Null]));
    assert_eq!(
        both(&Record(vec![Record(vec![Int32]), Text]), outer),
        (
            r#"{"f1":{"f1":1},"f2":null}"#.into(),
            Ok(r#"{"f1": {"f1": 1}, "f2": null}"#.into())
        )
    );
    for (ty, text, json) in [
        (Int32.array_of(), "{{1},{2}}", "[[1],[2]]"),
        (numeric(5, 2), "NaN", "\"NaN\""),
    ] {
        let (written, avro) = both(&ty, parse(&ty, text));
        assert_eq!(written, json);
        assert!(refused(avro, "Avro cannot hold").is_unsupported());
    }
}

#[test]
fn every_type_has_a_valid_schema() {
    for ty in SqlType::all() {
        assert_eq!(
            both(ty, Datum::Null),
            ("null".into(), Ok("NULL".into())),
            "{ty:?}"
        );
    }
}

#[test]
fn equal_keys_have_equal_bytes() {
    let encoder = encoder(
        &[("k", SqlType::Numeric(None))],
        &[0],
        SinkFormat::Avro,
        Envelope::Upsert,
    );
    let record = |text, diff| {
        let row = Row::pack([Datum::Numeric(repr::Numeric::parse(text).unwrap())]);
        encoder.encode(vec![(row, diff)]).unwrap().remove(0)
    };
    let Record { key, value } = record("1.0", 1);
    assert_eq!(key, record("1.00", -1).key);
    assert_eq!(
        reader(&encoder, Envelope::Upsert).pair(key.as_deref(), value.as_deref()),
        "1 => 1"
    );
}

#[test]
fn a_value_that_is_no_event_deletes_nothing() {
    let sink = |envelope| encoder(&[("k", SqlType::Int32)], &[0], SinkFormat::Avro, envelope);
    let mut table = reader(&sink(Envelope::Debezium), Envelope::Debezium);
    let mut other = sink(Envelope::Upsert);
    other.set_schema_ids(Some(1), 3);
    let schema = registered(&other.schemas().unwrap().1);
    table.decoder.add_schema(3, &schema).unwrap();
    let updates = vec![(Row::pack([Datum::Int32(1)]), 1)];
    let Record { key, value } = other.encode(updates).unwrap().remove(0);
    fails(
        table.pair(key.as_deref(), value.as_deref()),
        "field \"after\"",
    );
}

#[test]
fn names_are_made_valid_for_avro() {
    let columns = ["a b", "a_b", "1", "é", "a-b"].map(|name| (name, SqlType::Int32));
    let encoder = encoder(&columns, &[0], SinkFormat::Avro, Envelope::Upsert);
    apache_avro::Schema::parse_str(&encoder.schemas().unwrap().1).unwrap();
    assert_eq!(
        reader(&encoder, Envelope::Upsert).columns(),
        "a_b1 int4!, a_b int4, _1 int4, _ int4, a_b2 int4"
    );
}
