//! A value is the same here whether it was copied or came through the log.

use connect::model::Database;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::*;

/// A type, and values as written upstream and as shown here.
type Case = (&'static str, &'static [(&'static str, &'static str)]);

#[rustfmt::skip]
const CASES: &[Case] = &[
    ("tinyint", &[("-128", "-128"), ("127", "127")]),
    ("tinyint unsigned", &[("255", "255")]),
    ("smallint", &[("-32768", "-32768")]),
    ("smallint unsigned", &[("65535", "65535")]),
    ("year", &[("0", "0"), ("1901", "1901"), ("2155", "2155")]),
    ("mediumint", &[("-8388608", "-8388608"), ("-1", "-1")]),
    ("mediumint unsigned", &[("16777215", "16777215")]),
    ("int", &[("-2147483648", "-2147483648")]),
    ("int(12) unsigned zerofill", &[("4294967295", "4294967295")]),
    ("bigint", &[("-9223372036854775808", "-9223372036854775808")]),
    ("bigint unsigned", &[("18446744073709551615", "18446744073709551615"), ("1", "1")]),
    ("decimal(10,2)", &[("-12345678.9", "-12345678.90"), ("0", "0.00"), ("-0.01", "-0.01")]),
    ("decimal(6,2) zerofill", &[("1.5", "1.50")]),
    ("decimal(9,9)", &[("-0.000000001", "-0.000000001")]),
    ("decimal(18,0)", &[("1000000000", "1000000000")]),
    ("decimal(65,30)", &[("-12345678901234567890123456789012345.000000000100000000020000000003", "-12345678901234567890123456789012345.000000000100000000020000000003")]),
    ("float", &[("1.2345678", "1.2345678"), ("-3.4e38", "-3.4e+38")]),
    ("float(7,2)", &[("1.256", "1.26")]),
    ("double", &[("0.1e0 + 0.2e0", "0.30000000000000004"), ("1e-300", "1e-300")]),
    ("bit(1)", &[("1", "1"), ("0", "0")]),
    ("bit(13)", &[("b'1000000000011'", "4099")]),
    ("bit(64)", &[("18446744073709551615", "18446744073709551615")]),
    ("date", &[("'0001-01-01'", "0001-01-01"), ("'9999-12-31'", "9999-12-31")]),
    ("time", &[("'-838:59:59'", "-838:59:59"), ("'838:59:59'", "838:59:59"), ("0", "00:00:00")]),
    ("time(1)", &[("'-00:00:00.1'", "-00:00:00.1"), ("'-01:02:03.9'", "-01:02:03.9")]),
    ("time(4)", &[("'-00:00:01.0001'", "-00:00:01.0001"), ("'25:00:00.9999'", "25:00:00.9999")]),
    ("time(6)", &[("'-100:00:00.000001'", "-100:00:00.000001"), ("'-00:00:01'", "-00:00:01")]),
    ("datetime", &[("'1000-01-01 00:00:00'", "1000-01-01 00:00:00")]),
    ("datetime(3)", &[("'2024-02-29 23:59:59.012'", "2024-02-29 23:59:59.012")]),
    ("datetime(6)", &[("'9999-12-31 23:59:59.999999'", "9999-12-31 23:59:59.999999")]),
    ("timestamp", &[("'1970-01-01 00:00:01'", "1970-01-01 00:00:01+00"), ("'2000-02-29 12:00:00'", "2000-02-29 12:00:00+00")]),
    ("timestamp(2)", &[("'2038-01-19 03:14:07.25'", "2038-01-19 03:14:07.25+00")]),
    ("char(5)", &[("' a  '", " a"), ("''", "")]),
    ("char(255)", &[("'😀 '", "😀")]),
    ("char(3) character set utf32", &[("'Ġ '", "Ġ")]),
    ("char(3) character set ucs2", &[("'ä† '", "ä†")]),
    ("varchar(10)", &[("'a  '", "a  "), ("'\\t\\\\''\"'", "\t\\'\"")]),
    ("varchar(300) character set latin1", &[("'ä€ÿ'", "ä€ÿ")]),
    ("varchar(9) character set utf16", &[("'a😀'", "a😀")]),
    ("varchar(9) character set utf16le", &[("'a😀'", "a😀")]),
    ("tinytext character set cp1251", &[("'Жук'", "Жук")]),
    ("text character set utf8mb3", &[("'日本'", "日本")]),
    ("mediumtext character set ascii", &[("'x'", "x")]),
    ("longtext", &[("''", "")]),
    ("binary(4)", &[("x'0100'", "\\x01000000"), ("x'20202020'", "\\x20202020"), ("''", "\\x00000000")]),
    ("varbinary(4)", &[("x'ff00'", "\\xff00")]),
    ("blob", &[("x'00fffe'", "\\x00fffe")]),
    ("longblob", &[("''", "\\x")]),
    ("enum('a','it''s (so), ok','😀')", &[("2", "it's (so), ok"), ("3", "😀"), ("'none'", "")]),
    ("set('x','y','z','1','2','3','4','5','last')", &[("'last,x'", "x,last"), ("''", "")]),
    ("enum('ä','ö') character set latin1", &[("'ö'", "ö")]),
    ("set('ä','ö') character set utf16", &[("3", "ä,ö")]),
];

#[rustfmt::skip]
const OF_MARIADB: &[Case] = &[
    ("json", &[("'{\"b\":  1}'", "{\"b\":  1}")]),
    ("uuid", &[("'123e4567-e89b-12d3-a456-426655440000'", "123e4567-e89b-12d3-a456-426655440000"), ("'f47ac10b-58cc-4372-a567-0e02b2c3d479'", "f47ac10b-58cc-4372-a567-0e02b2c3d479")]),
];

#[rustfmt::skip]
const OF_MYSQL: &[Case] = &[
    ("json", &[
        (r#"'{"b": [1, -70000, 18446744073709551615, true, null, "\\n\\"é"], "a": {}}'"#, r#"{"a": {}, "b": [1, -70000, 18446744073709551615, true, null, "\n\"é"]}"#),
        ("'[1.0, 0.5, 1e14, 1e15, 1234567890123456.0, 1.5e-7, -0.0]'", "[1.0, 0.5, 100000000000000.0, 1000000000000000, 1234567890123456, 0.00000015, 0.0]"),
        ("json_array(1.50, date '2020-01-02', time '-30:01:02.5', timestamp '2020-01-02 03:04:05', x'ff00')", r#"[1.50, "2020-01-02", "-30:01:02.500000", "2020-01-02 03:04:05.000000", "base64:type15:/wA="]"#),
        ("'null'", "null"),
    ]),
];

/// Inserts rows with these values, which have no key yet, before a copy and again after it. Returns
/// the rows here, which both ways have given.
async fn both_ways(schema: Schema<'_>, rows: &[String], text: &[&str]) -> Vec<Vec<Option<String>>> {
    let insert = |first: usize| {
        let rows: Vec<String> = (first..)
            .zip(rows)
            .map(|(id, row)| format!("({id}, {row})"))
            .collect();
        schema.execute(&format!("insert into t values {}", rows.join(", ")));
    };
    schema.execute("truncate t");
    insert(10_000);
    let source = schema.source_of([schema.found().await[0].select(text, &[]).expect("a table")]);
    let (_runner, database) = Runner::streaming(&source).await;
    insert(20_000);
    let id = id_of(&source, "t");
    let has = |database: &Database, count| {
        database.text(id).len() == count || database.failure(id).is_some()
    };
    soon(
        "the rows",
        database.until(|| has(&database, 2 * rows.len())),
    )
    .await;
    assert_eq!(database.failure(id), None);
    let all: Vec<Vec<Option<String>>> = database
        .text(id)
        .iter()
        .map(|row| row[1..].to_vec())
        .collect();
    let (copied, logged) = all.split_at(rows.len());
    for (copied, logged) in copied.iter().flatten().zip(logged.iter().flatten()) {
        assert_eq!(copied, logged);
    }
    schema.execute("delete from t");
    soon("no rows", database.until(|| has(&database, 0))).await;
    assert_eq!(database.failure(id), None);
    copied.to_vec()
}

fn create<'a>(server: &'a MariaDb, name: &'a str, types: &[&str]) -> Schema<'a> {
    let columns: Vec<String> = types
        .iter()
        .enumerate()
        .map(|(at, ty)| format!("c{at} {ty} null"))
        .collect();
    Schema::create(
        server,
        name,
        &format!(
            "create table t (id int primary key, {})",
            columns.join(", ")
        ),
    )
}

#[tokio::test]
async fn every_type_has_its_values() {
    let server = shared_server();
    let cases = [
        CASES,
        if server.is_mysql() {
            OF_MYSQL
        } else {
            OF_MARIADB
        },
    ]
    .concat();
    let types: Vec<&str> = cases.iter().map(|(ty, _)| *ty).collect();
    let schema = create(&server, "types", &types);
    let row = |at: usize| {
        let values = cases
            .iter()
            .map(|(_, values)| values.get(at).map_or("null", |value| value.0));
        Vec::from_iter(values).join(", ")
    };
    let rows: Vec<String> = (0..5).map(row).collect();
    for (at, row) in both_ways(schema, &rows, &[]).await.iter().enumerate() {
        for ((ty, values), found) in cases.iter().zip(row) {
            assert_eq!(
                found.as_deref(),
                values.get(at).map(|value| value.1),
                "{ty}"
            );
        }
    }
    let names: Vec<String> = (0..cases.len()).map(|at| format!("c{at}")).collect();
    both_ways(
        schema,
        &rows,
        &Vec::from_iter(names.iter().map(String::as_str)),
    )
    .await;
}

#[tokio::test]
async fn random_numbers_and_times_are_what_the_server_shows() {
    let server = shared_server();
    let types = [
        "decimal(30,11)",
        "time(3)",
        "time(5)",
        "datetime(5)",
        "timestamp(1)",
        "timestamp(6)",
    ];
    let schema = create(&server, "random", &types);
    let mut random = StdRng::seed_from_u64(1);
    let mut row = |_| {
        let mut number = |whole: std::ops::Range<i64>| {
            format!(
                "{}.{:06}",
                random.random_range(whole),
                random.random_range(0..1_000_000)
            )
        };
        let (time, moment) = (number(-3_000_000..3_000_000), number(1..2_147_483_000));
        let (time, moment) = (
            format!("sec_to_time({time})"),
            format!("from_unixtime({moment})"),
        );
        format!(
            "{}, {time}, {time}, {moment}, {moment}, {moment}",
            number(i64::MIN..i64::MAX)
        )
    };
    let rows: Vec<String> = (0..500).map(&mut row).collect();
    let found = both_ways(schema, &rows, &["c0", "c1", "c2", "c3", "c4", "c5"]).await;
    let inserts: Vec<String> = rows
        .iter()
        .enumerate()
        .map(|(id, row)| format!("({id}, {row})"))
        .collect();
    let sql = format!(
        "insert into t values {}; select c0, c1, c2, c3, c4, c5 from t order by id",
        inserts.join(", ")
    );
    assert_eq!(found, schema.rows(&sql));
}

#[tokio::test]
async fn every_byte_of_a_small_character_set_is_what_the_server_shows() {
    let server = shared_server();
    // With the bytes that mean nothing in them.
    let sets: [(&str, &[u8]); 8] = [
        ("latin1", &[]),
        ("latin2", &[]),
        ("latin5", &[]),
        ("latin7", &[]),
        ("koi8r", &[]),
        ("cp1250", &[0x81, 0x83, 0x88, 0x90, 0x98]),
        ("cp1251", &[0x98]),
        (
            "cp1257",
            &[
                0x81, 0x83, 0x88, 0x8a, 0x8c, 0x90, 0x98, 0x9a, 0x9c, 0x9f, 0xa1, 0xa5,
            ],
        ),
    ];
    let types = sets.map(|(name, _)| format!("text character set {name}"));
    let schema = create(&server, "charsets", &types.each_ref().map(String::as_str));
    let texts = sets.map(|(name, unused)| {
        let bytes = (0x20..=0xff).filter(|byte| !unused.contains(byte));
        format!(
            "_{name} x'{}'",
            String::from_iter(bytes.map(|byte| format!("{byte:02x}")))
        )
    });
    let found = both_ways(schema, &[texts.join(", ")], &[]).await;
    assert_eq!(found, schema.rows(&format!("select {}", texts.join(", "))));
}

#[tokio::test]
async fn large_values_arrive_whole() {
    let server = shared_server();
    let schema = create(&server, "large", &["longtext", "json"]);
    let row = "repeat('ab', 1500000), json_object('k', json_array(70000, repeat('x', 70000), 2.5))";
    let found = both_ways(schema, &[row.to_owned()], &[]).await;
    let json = format!("{{\"k\": [70000, \"{}\", 2.5]}}", "x".repeat(70_000));
    assert!(found == [[Some("ab".repeat(1_500_000)), Some(json)]]);
}

#[tokio::test]
async fn a_zero_date_is_an_error_unless_it_is_text() {
    let server = shared_server();
    let schema = create(
        &server,
        "zero",
        &["date", "datetime(2)", "timestamp", "point"],
    );
    let row = "'2020-00-05', 0, 0, point(1, 2)".to_owned();
    let found = both_ways(schema, &[row], &["c0", "C1", "c2", "c3"]).await;
    let point = "\\x000000000101000000000000000000f03f0000000000000040";
    let expected = [
        "2020-00-05",
        "0000-00-00 00:00:00.00",
        "0000-00-00 00:00:00",
        point,
    ];
    assert_eq!(found, [expected.map(|text| Some(text.to_owned()))]);

    let source = schema.source_of([schema.found().await[0]
        .select(&[], &["c3"])
        .expect("a table")]);
    let (_runner, logged) = Runner::streaming(&source).await;
    schema.execute("insert into t (id) values (1); insert into t (id, c2) values (2, 0)");
    let message = "table zero.t: column \"c2\" has a value that cannot be read here: 0000-00-00 is not a date";
    assert_has(&failure_of(&source, &logged, "t").await, message);
    assert_eq!(logged.text(id_of(&source, "t")).len(), 1);
    let copied = database_of(&source);
    let _runner = Runner::start(&source, copied.access());
    assert_has(&failure_of(&source, &copied, "t").await, message);
}
