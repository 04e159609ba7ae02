//! COPY in binary format: the data that drivers send and read, and PostgreSQL's errors for
//! malformed data.

use crate::support::node::{Node, column, run};
use futures::{StreamExt, pin_mut};
use harness::wire::{Raw, cstr};
use tokio_postgres::binary_copy::{BinaryCopyInWriter, BinaryCopyOutStream};
use tokio_postgres::types::{ToSql, Type};

const HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";

#[test]
fn a_driver_reads_what_it_has_written() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int primary key, v text, f float8, b bytea, d int default 7)",
            )
            .await;
        let types = [Type::INT4, Type::TEXT, Type::FLOAT8, Type::BYTEA];
        let sink = sql
            .client()
            .copy_in("copy t (k, v, f, b) from stdin binary")
            .await;
        let writer = BinaryCopyInWriter::new(sink.expect("copy in"), &types);
        pin_mut!(writer);
        for k in 0..1_000i32 {
            let v = (k % 3 > 0).then(|| format!("é{k}"));
            let (f, b) = (f64::from(k), vec![0u8, 255]);
            let row: [&(dyn ToSql + Sync); 4] = [&k, &v, &f, &b];
            writer.as_mut().write(&row).await.expect("a row");
        }
        assert_eq!(writer.finish().await.expect("the end"), 1_000);
        assert_eq!(
            column(
                &sql,
                "select count(*), sum(k), count(v), sum(f), min(b::text), sum(d) from t"
            )
            .await,
            "1000|499500|666|499500|\\x00ff|7000"
        );
        for copy in [
            "copy t (k, v, f, b) to stdout (format binary)",
            "copy (select k, v, f, b from t order by k desc) to stdout with binary",
        ] {
            let stream = sql.client().copy_out(copy).await.expect("copy out");
            let rows = BinaryCopyOutStream::new(stream, &types);
            pin_mut!(rows);
            let (mut count, mut sum) = (0, 0);
            while let Some(row) = rows.next().await {
                let row = row.expect("a row");
                let (k, v): (i32, Option<&str>) = (row.get(0), row.get(1));
                assert_eq!(v.map(str::to_owned), (k % 3 > 0).then(|| format!("é{k}")));
                assert_eq!(row.get::<&[u8]>(3), [0, 255]);
                count += 1;
                sum += k;
            }
            assert_eq!((count, sum), (1_000, 499_500), "{copy}");
        }
    });
}

#[test]
fn bad_data_is_located_and_loads_nothing() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (k int not null, v text)")
        .expect("create");
    let mut load = |data: &[u8], piece: usize| {
        raw.send(b'Q', &cstr("copy t from stdin (format binary)"))
            .expect("copy");
        let response = raw.until(b'G').expect("CopyInResponse");
        assert_eq!(response.last().expect("it").body, [1, 0, 2, 0, 1, 0, 1]);
        for data in data.chunks(piece) {
            raw.send(b'd', data).expect("data");
        }
        raw.send(b'c', &[]).expect("CopyDone");
        let answer = raw.until(b'Z').expect("an answer");
        let error = answer.iter().find(|m| m.tag == b'E');
        let told = error.map(|e| b"CMW".map(|code| e.field(code).unwrap_or_default()));
        let rows = raw.query("select k from t").expect("the session goes on");
        let rows = rows.iter().filter(|m| m.tag == b'D').count();
        raw.query("truncate t").expect("truncate");
        (told.map(|told| told.join("; ")), rows)
    };
    let row = b"\0\x02\0\0\0\x04\0\0\0\x01\0\0\0\x01a";
    let with = |rest: &[u8]| [HEADER, row, rest].concat();
    let cases: [(Vec<u8>, &str); 11] = [
        (
            b"1\ta\n".to_vec(),
            "22P04; COPY file signature not recognized; ",
        ),
        (
            HEADER[..13].to_vec(),
            "22P04; invalid COPY file header (missing flags); ",
        ),
        (
            with(b"\0\x01\0\0\0\0"),
            "22P04; row field count is 1, expected 2; COPY t, line 2",
        ),
        (
            with(&row[..9]),
            "22P04; unexpected EOF in COPY data; COPY t, line 2, column k",
        ),
        (
            with(&row[..14]),
            "22P04; unexpected EOF in COPY data; COPY t, line 2, column v",
        ),
        (
            with(b"\0\x02\xff\xff\xff\xf0"),
            "22P04; invalid field size; COPY t, line 2, column k",
        ),
        (
            with(b"\xff\xffx"),
            "22P04; received copy data after EOF marker; COPY t, line 2",
        ),
        (
            with(b"\0\x02\0\0\0\x05\0\0\0\x01x\xff\xff\xff\xff"),
            "22P03; incorrect binary data format; COPY t, line 2, column k",
        ),
        (
            with(b"\0\x02\0\0\0\x02\0\0\xff\xff\xff\xff"),
            "08P01; insufficient data left in message; COPY t, line 2, column k",
        ),
        (
            with(b"\0\x02\0\0\0\x04\0\0\0\x01\0\0\0\x01\xff"),
            "22021; invalid byte sequence for encoding \"UTF8\": 0xff; COPY t, line 2, column v",
        ),
        (
            with(b"\0\x02\xff\xff\xff\xff\xff\xff\xff\xff"),
            "23502; null value in column \"k\" of relation \"t\" violates not-null constraint; COPY t, line 2",
        ),
    ];
    for (data, wanted) in cases {
        for piece in [1, 1 << 20] {
            assert_eq!(load(&data, piece), (Some(wanted.to_owned()), 0));
        }
    }
    // PostgreSQL wants no trailer.
    for end in [&b"\xff\xff"[..], b""] {
        assert_eq!(load(&with(end), 3), (None, 1));
    }
}

#[test]
fn options_are_checked_like_postgres_does() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (k int, v text)").await;
        let cases = [
            (
                "t from stdin (format binary, delimiter ',')",
                "42601: cannot specify DELIMITER in BINARY mode",
            ),
            (
                "t from stdin (format binary, header)",
                "0A000: cannot specify HEADER in BINARY mode",
            ),
            (
                "t from stdin (format)",
                "42601: format requires a parameter",
            ),
            (
                "t to stdout (header match)",
                "0A000: cannot use \"match\" with HEADER in COPY TO",
            ),
            (
                "t from stdin (null E'\\t')",
                "0A000: COPY delimiter must not appear in the NULL specification",
            ),
            (
                "t from stdin (format csv, null '\"')",
                "0A000: CSV quote character must not appear in the NULL specification",
            ),
            (
                "t (k) from stdin (format csv, force_null (v))",
                "42P10: FORCE_NULL column \"v\" not referenced by COPY",
            ),
            (
                "t from stdin (format csv, force_not_null v)",
                "22023: argument to option \"force_not_null\" must be a list of column names",
            ),
            (
                "t to stdout (force_quote *)",
                "0A000: COPY force quote available only in CSV mode",
            ),
            (
                "t from stdin (freeze)",
                "55000: cannot perform COPY FREEZE because the table was not created or truncated in the current subtransaction",
            ),
        ];
        for (copy, wanted) in cases {
            let error = sql.run(&format!("copy {copy}")).await.expect_err(copy);
            let error = harness::sql::error_text(&error);
            assert!(error.starts_with(wanted), "{copy}: {error}");
        }
        for copy in [
            "t from stdin freeze",
            "t from stdin using delimiters ',' with null as 'x'",
        ] {
            sql.run("begin; truncate t").await.expect("truncate");
            let statement = format!("copy {copy}");
            let sink = sql.client().copy_in::<_, bytes::Bytes>(&statement);
            let sink = sink.await.expect(copy);
            pin_mut!(sink);
            assert_eq!(sink.finish().await.expect(copy), 0);
            sql.run("commit").await.expect("commit");
        }
    });
}
