//! COPY: all or nothing, and a bad line is named.

use futures::SinkExt;
use harness::Sql;
use harness::wire::{Raw, cstr};
use tokio_postgres::Error;

use crate::support::node::{Node, column, refusal, run};

/// Sends one COPY FROM STDIN with this data; the row count.
async fn copy_in(sql: &Sql, statement: &str, data: &str) -> Result<u64, Error> {
    let sink = sql.client().copy_in(statement).await?;
    futures::pin_mut!(sink);
    for chunk in data.as_bytes().chunks(7) {
        sink.send(bytes::Bytes::copy_from_slice(chunk)).await?;
    }
    sink.finish().await
}

#[test]
fn text_and_csv_load_what_postgres_would_load() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (k int, v text, n numeric(6,2))")
            .await;
        let text = "1\ta\\tb\t1.5\n2\t\\N\t\\N\n3\tback\\\\slash\\n\t-0.005\n";
        assert_eq!(
            copy_in(&sql, "copy t from stdin", text)
                .await
                .expect("text"),
            3
        );
        let csv = "k,v,n\n4,\"quote \"\"q\"\", comma\",10\n5,,\n6,\"\",7\n";
        assert_eq!(
            copy_in(
                &sql,
                "copy t (k, v, n) from stdin with (format csv, header)",
                csv
            )
            .await
            .expect("csv"),
            3
        );
        let rows = column(&sql, "select k, v, n from t order by k").await;
        assert_eq!(
            rows,
            "1|a\tb|1.50 2|NULL|NULL 3|back\\slash\n|-0.01 4|quote \"q\", comma|10.00 5|NULL|NULL 6||7.00"
        );
    });
}

#[test]
fn a_block_reads_what_it_has_copied_into_a_table_without_keys() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (k int); insert into t values (1)")
            .await;
        let copy = async |data| copy_in(&sql, "copy t from stdin", data).await.expect(data);
        let execute = async |text| sql.client().batch_execute(text).await.expect(text);
        let rows = async || column(&sql, "select k from t order by k").await;
        execute("begin").await;
        copy("3\n2\n").await;
        copy("2\n").await;
        assert_eq!(rows().await, "1 2 2 3");
        copy("4\n").await;
        execute("savepoint s").await;
        copy("5\n").await;
        execute("rollback to s; release s").await;
        copy("6\n7\n").await;
        execute("delete from t where k in (2, 6)").await;
        copy("8\n").await;
        execute("commit").await;
        assert_eq!(rows().await, "1 3 4 7 8");
    });
}

#[test]
fn bad_line_is_named_and_nothing_is_loaded() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (k int primary key, v int); insert into t values (1000, 0)")
            .await;
        let cases = [
            ("1\t1\n2\tx\n3\t3\n", "22P02", "line 2"),
            ("1\t1\n2\n", "22P04", "line 2"),
            ("1\t1\n2\t2\t2\n", "22P04", "line 2"),
            ("1\t1\n2\t99999999999\n", "22003", "line 2"),
            ("1\t1\n\\N\t2\n", "23502", "line 2"),
        ];
        for (data, state, line) in cases {
            let error = copy_in(&sql, "copy t from stdin", data)
                .await
                .expect_err(data);
            let text = harness::sql::error_text(&error);
            assert_eq!(harness::sqlstate(&error), state, "{data:?}: {text}");
            assert!(text.contains(line), "{data:?}: no {line} in: {text}");
            assert_eq!(
                column(&sql, "select count(*) from t").await,
                "1",
                "{data:?} left rows behind"
            );
        }
    });
}

#[test]
fn lines_in_quotes_are_counted() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (k int, v text)").await;
        let data = "k,v\n2,\"a\nb\"\n3,\"\n\n\"\nx,c\n";
        let copy = "copy t from stdin (format csv, header)";
        let error = copy_in(&sql, copy, data).await.expect_err(data);
        let text = harness::sql::error_text(&error);
        assert!(text.ends_with("COPY t, line 7, column k: \"x\""), "{text}");
    });
}

#[test]
fn duplicate_key_is_found_at_the_line_that_repeats_it() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (k int primary key, v text unique); insert into t values (1000, 'a')")
            .await;
        let cases = [
            ("1\tb\n1000\tc\n", "COPY t, line 2"),
            ("3\tb\n1\tc\n2\td\n1\te\n", "COPY t, line 4"),
            ("3\tb\n1\ta\n", "COPY t, line 2"),
            ("3\tb\n1\t\\N\n4\t\\N\n5\tb", "COPY t, line 4"),
            ("1000\tb\n1000\tc\n", "COPY t, line 1"),
        ];
        for (data, place) in cases {
            for (begin, end) in [("select 1", "select 1"), ("begin", "rollback")] {
                sql.run(begin).await.expect(begin);
                let error = copy_in(&sql, "copy t from stdin", data)
                    .await
                    .expect_err(data);
                let text = harness::sql::error_text(&error);
                assert_eq!(harness::sqlstate(&error), "23505", "{text}");
                assert!(text.ends_with(&format!("context: {place}")), "{text}");
                sql.run(end).await.expect(end);
            }
        }
        assert_eq!(column(&sql, "select k from t").await, "1000");
        // It is the COPY's context, not the transaction's.
        sql.run("begin").await.expect("begin");
        let copied = copy_in(&sql, "copy t from stdin", "1\tb\n").await;
        assert_eq!(copied.expect("copy"), 1);
        let error = refusal(&sql, "insert into t values (1, 'x')").await;
        assert!(!error.contains("COPY"), "{error}");
    });
}

#[test]
fn lines_that_end_unlike_the_first_are_refused() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (v text, w text)").await;
        let (text, csv) = ("copy t from stdin", "copy t from stdin (format csv)");
        let cases = [
            (text, "a\tb\nc\rd\te\n", "literal carriage return"),
            (text, "a\tb\r\nc\td\n", "literal newline"),
            (text, "a\tb\nc\td\r\n", "literal carriage return"),
            (csv, "a,b\nc,d\r\n", "unquoted carriage return"),
            (csv, "a,b\r\nc,d\n", "unquoted newline"),
        ];
        for (copy, data, what) in cases {
            let error = copy_in(&sql, copy, data).await.expect_err(data);
            let error = harness::sql::error_text(&error);
            let wanted = format!("22P04: {what} found in data; hint: ");
            assert!(error.starts_with(&wanted), "{error}");
            assert!(error.ends_with("context: COPY t, line 2"), "{error}");
        }
        for (copy, data) in [
            (text, "a\tb\r\nc\\rd\te\r\n"),
            (text, "a\tb\rc\\rd\te"),
            (csv, "a,b\rc\"\r\"d,e\r"),
            (csv, "a,b\nc\"\r\"d,e\n"),
        ] {
            sql.run("truncate t").await.expect("truncate");
            assert_eq!(copy_in(&sql, copy, data).await.expect(data), 2);
            assert_eq!(
                column(&sql, "select v, w from t order by v").await,
                "a|b c\rd|e"
            );
        }
    });
}

#[test]
fn bad_line_far_down_a_large_load_undoes_all_of_it() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (k int, v text)").await;
        let mut data = String::new();
        for k in 0..60_000 {
            data.push_str(&format!("{k}\t{:050}\n", k));
        }
        data.push_str("not a number\tx\n");
        let sink = sql
            .client()
            .copy_in("copy t from stdin")
            .await
            .expect("copy");
        futures::pin_mut!(sink);
        let mut sent = Ok(());
        for chunk in data.as_bytes().chunks(1 << 16) {
            sent = sink.send(bytes::Bytes::copy_from_slice(chunk)).await;
            if sent.is_err() {
                break;
            }
        }
        let error = match sent {
            Ok(()) => sink.finish().await.expect_err("the last line is bad"),
            Err(error) => error,
        };
        assert!(
            harness::sql::error_text(&error).contains("60001"),
            "{}",
            harness::sql::error_text(&error)
        );
        assert_eq!(column(&sql, "select count(*) from t").await, "0");
    });
}

#[test]
#[ignore = "slow"]
fn large_load_is_complete_and_survives_sigkill() {
    let mut node = Node::start();
    run(async {
        let sql = node.sql_after("create table t (k int primary key, v text); create materialized view mv as select count(*) as n, sum(k) as s from t").await;
        let data: String = (0..100_000).map(|k| format!("{k}\t{k:040}\n")).collect();
        let sink = sql
            .client()
            .copy_in("copy t from stdin")
            .await
            .expect("copy");
        futures::pin_mut!(sink);
        for chunk in data.as_bytes().chunks(1 << 16) {
            sink.send(bytes::Bytes::copy_from_slice(chunk))
                .await
                .expect("send");
        }
        assert_eq!(sink.finish().await.expect("finish"), 100_000);
        assert_eq!(
            column(&sql, "select n, s from mv").await,
            "100000|4999950000"
        );
    });
    node.crash();
    run(async {
        let sql = node.sql().await;
        assert_eq!(
            column(&sql, "select count(*), sum(k) from t").await,
            "100000|4999950000"
        );
        assert_eq!(
            column(&sql, "select n, s from mv").await,
            "100000|4999950000"
        );
    });
}

#[test]
fn client_that_gives_up_leaves_nothing() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (k int, v int)").await;
        let mut raw = harness::wire::Raw::session(node.server.sql_addr()).expect("a session");
        raw.send(b'Q', &harness::wire::cstr("copy t from stdin"))
            .expect("send");
        raw.until(b'G').expect("CopyInResponse");
        raw.send(b'd', b"1\t1\n").expect("send");
        raw.send(b'f', &harness::wire::cstr("changed my mind"))
            .expect("CopyFail");
        let answer = raw.until(b'Z').expect("an answer");
        assert_eq!(answer[0].field(b'C').as_deref(), Some("57014"));
        assert_eq!(column(&sql, "select count(*) from t").await, "0");
    });
}

#[test]
fn copy_out_writes_what_copy_in_reads() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (k int, v text); insert into t values (1, E'tab\\there'), (2, null), (3, ''), (4, E'back\\\\slash'), (5, 'comma, \"quote\"'); create table u (k int, v text)").await;
        for options in ["", " with (format csv)", " with (format csv, header)"] {
            let stream = sql
                .client()
                .copy_out(&format!("copy t to stdout{options}"))
                .await
                .expect("copy out");
            let chunks: Vec<bytes::Bytes> = futures::TryStreamExt::try_collect(stream)
                .await
                .expect("chunks");
            let text = String::from_utf8(chunks.concat()).expect("text");
            sql.run("delete from u").await.expect("delete");
            assert_eq!(
                copy_in(&sql, &format!("copy u from stdin{options}"), &text)
                    .await
                    .expect("copy in"),
                5
            );
            let (original, copied) = (
                sql.rows("select * from t").await.expect("rows"),
                sql.rows("select * from u").await.expect("rows"),
            );
            assert!(
                original.difference(&copied).is_none(),
                "{options}: {text}\n{}",
                original.difference(&copied).expect("checked")
            );
        }
    });
}

#[test]
fn a_header_matches_what_copy_out_has_written() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table h (\"a\\b\" int, \"c\td\" text); insert into h values (1, 'x')",
            )
            .await;
        let options = [
            ("header", "header match", "a\\\\b\tc\\td\n1\tx\n"),
            (
                "format csv, header, force_quote *",
                "format csv, header match",
                "a\\b,c\td\n\"1\",\"x\"\n",
            ),
        ];
        for (out, back, expected) in options {
            let text = copy_out(
                &sql,
                &format!("copy (select * from h limit 1) to stdout with ({out})"),
            )
            .await;
            assert_eq!(text, expected);
            let copy = format!("copy h from stdin with ({back})");
            assert_eq!(copy_in(&sql, &copy, &text).await.expect(back), 1);
        }
    });
}

/// Values of `regclass` and its family are names wherever they are text, and names are read back.
#[test]
fn object_identifiers_are_written_and_read_by_name() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table \"Some Table\" (v int); create table t (c regclass, y regtype, p regproc, n regnamespace); insert into t values ('\"Some Table\"', 'integer', 'lower', 'public'), ('t', 'text[]', 'upper', 'pg_catalog'), (null, 0, null, null)")
            .await;
        let wanted =
            "\"Some Table\"|integer|lower|public t|text[]|upper|pg_catalog NULL|-|NULL|NULL";
        assert_eq!(column(&sql, "select * from t order by p").await, wanted);
        let text = copy_out(&sql, "copy (select * from t order by p) to stdout").await;
        assert_eq!(
            text,
            "\"Some Table\"\tinteger\tlower\tpublic\nt\ttext[]\tupper\tpg_catalog\n\\N\t-\t\\N\t\\N\n"
        );
        sql.run("delete from t").await.expect("delete");
        assert_eq!(
            copy_in(&sql, "copy t from stdin", &text)
                .await
                .expect("copy"),
            3
        );
        assert_eq!(column(&sql, "select * from t order by p").await, wanted);
        assert_eq!(
            copy_in(&sql, "copy t (c) from stdin", "nosuch\n")
                .await
                .map_err(|e| harness::sqlstate(&e)),
            Err("42P01".to_owned())
        );
        for (statement, tag, end) in [
            (
                "copy (subscribe (select c from t where n = 'public'::regnamespace)) to stdout",
                b'd',
                "\t\"Some Table\"\n",
            ),
            (
                "subscribe (select c from t where n = 'public'::regnamespace)",
                b'D',
                "\"Some Table\"",
            ),
        ] {
            let mut raw = harness::wire::Raw::session(node.server.sql_addr()).expect("a session");
            raw.send(b'Q', &harness::wire::cstr(statement))
                .expect("send");
            let answer = raw.until(tag).expect("a row");
            let row = String::from_utf8_lossy(&answer.last().expect("a row").body).into_owned();
            assert!(row.ends_with(end), "{statement}: {row:?}");
        }
        sql.run("begin; declare c cursor for subscribe (select c, y from t where c is not null)")
            .await
            .expect("declare");
        let fetched = sql.rows("fetch 2 c").await.expect("fetch");
        let mut fetched: Vec<_> = fetched
            .rows()
            .iter()
            .map(|row| format!("{:?}", &row[2..]))
            .collect();
        fetched.sort();
        assert_eq!(
            fetched,
            [
                "[Some(\"\\\"Some Table\\\"\"), Some(\"integer\")]",
                "[Some(\"t\"), Some(\"text[]\")]"
            ]
        );
        sql.run("rollback").await.expect("rollback");
        // What a block has made has its name there already.
        sql.run("begin; create table fresh (v int)")
            .await
            .expect("create");
        assert_eq!(column(&sql, "select 'fresh'::regclass").await, "fresh");
        sql.run("rollback").await.expect("rollback");
        let body = r#"{"query": "select c, y from t where y = 'integer'::regtype"}"#;
        let (status, answer) =
            harness::server::http_post_json(node.server.http_addr(), "/sql", body)
                .expect("an answer");
        assert_eq!(status, 200, "{answer}");
        assert!(
            answer.contains(r#"["\"Some Table\"","integer"]"#),
            "{answer}"
        );
    });
}

/// The text of one COPY TO STDOUT.
async fn copy_out(sql: &Sql, statement: &str) -> String {
    let stream = sql.client().copy_out(statement).await.expect("copy out");
    let chunks: Vec<bytes::Bytes> = futures::TryStreamExt::try_collect(stream)
        .await
        .expect("chunks");
    String::from_utf8(chunks.concat()).expect("text")
}

/// What does not fit into memory is computed while it is sent.
#[test]
#[ignore = "slow"]
fn answers_of_any_size_are_sent() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (a int); insert into t select * from generate_series(1, 12000)",
            )
            .await;
        let size = async |condition: &str| {
            let query = format!("select repeat('x', 100000) || a from t where {condition}");
            let copy = format!("copy ({query}) to stdout");
            let stream = sql.client().copy_out(&copy).await.expect("copy out");
            let add = |sum, chunk: bytes::Bytes| std::future::ready(Ok(sum + chunk.len()));
            futures::TryStreamExt::try_fold(stream, 0, add).await
        };
        let digits = 9 + 90 * 2 + 900 * 3 + 9000 * 4 + 2001 * 5;
        assert_eq!(
            size("a > 0").await.expect("all rows"),
            12000 * 100_001 + digits
        );
        let failed = size("1 / (12000 - a) >= 0")
            .await
            .expect_err("an error in the last row");
        assert_eq!(failed.code().map(|code| code.code()), Some("22012"));
        assert_eq!(column(&sql, "select count(*) from t").await, "12000");
    });
}

/// Otherwise psql would run the rows of a script as statements.
#[test]
fn the_error_of_a_statement_trigger_comes_after_the_request_for_rows() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    let create = "create table t (k int);
        create function refuse() returns trigger language plpgsql as $$ begin raise 'refused'; end $$;
        create trigger refuse before insert on t execute function refuse()";
    raw.query(create).expect("create");
    for rows in [&b""[..], b"1\n", b"x\n"] {
        raw.send(b'Q', &cstr("copy t from stdin")).expect("copy");
        raw.until(b'G').expect("CopyInResponse");
        raw.send(b'd', rows).expect("data");
        raw.send(b'c', &[]).expect("CopyDone");
        let answer = raw.until(b'Z').expect("an answer");
        assert_eq!(answer[0].field(b'C').as_deref(), Some("P0001"));
    }
}

/// A client may send for hours.
#[test]
fn a_bad_row_is_told_while_the_client_still_sends() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (k int)").expect("create");
    raw.send(b'Q', &cstr("copy t from stdin")).expect("copy");
    raw.until(b'G').expect("CopyInResponse");
    raw.send(b'd', b"1\nx\n").expect("data");
    let answer = raw.until(b'Z').expect("an answer before the data's end");
    let error = answer.iter().find(|m| m.tag == b'E').expect("an error");
    assert_eq!(error.field(b'C').as_deref(), Some("22P02"));
    assert_eq!(
        error.field(b'W').as_deref(),
        Some("COPY t, line 2, column k: \"x\"")
    );
    // The server skips COPY messages that were sent before the client saw the error.
    raw.send(b'd', b"3\n").expect("data");
    raw.send(b'c', &[]).expect("CopyDone");
    let rows = raw.query("select k from t").expect("rows");
    assert_eq!(rows.iter().filter(|m| m.tag == b'D').count(), 0);
    assert_eq!(rows.iter().filter(|m| m.tag == b'Z').count(), 1);

    raw.query("create table n (k int not null)")
        .expect("create");
    raw.send(b'Q', &cstr("copy n from stdin")).expect("copy");
    raw.until(b'G').expect("CopyInResponse");
    raw.send(b'd', b"1\n\\N\nx\n").expect("data");
    let answer = raw.until(b'Z').expect("an answer before the data's end");
    let error = answer.iter().find(|m| m.tag == b'E').expect("an error");
    assert_eq!(
        error.field(b'C').as_deref(),
        Some("23502"),
        "the first bad line"
    );
    assert_eq!(error.field(b'W').as_deref(), Some("COPY n, line 2"));

    // In the extended protocol that is up to the Sync behind the data.
    let parse = [cstr(""), cstr("copy t from stdin"), vec![0, 0]].concat();
    raw.send(b'P', &parse).expect("parse");
    raw.send(b'B', &[0; 8]).expect("bind");
    raw.send(b'E', &[0; 5]).expect("execute");
    raw.send(b'H', &[]).expect("flush");
    raw.until(b'G').expect("CopyInResponse");
    raw.send(b'd', b"y\n").expect("data");
    raw.until(b'E').expect("an error before the data's end");
    raw.send(b'd', b"4\n").expect("data");
    raw.send(b'c', &[]).expect("CopyDone");
    raw.send(b'S', &[]).expect("sync");
    assert_eq!(raw.until(b'Z').expect("an answer").len(), 1);
}

#[test]
fn data_may_have_another_character_set() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (k int, v text)").expect("create");
    let mut load = |encoding: &str, data: &[u8]| {
        let copy = format!("copy t from stdin (encoding '{encoding}')");
        raw.send(b'Q', &cstr(&copy)).expect("copy");
        raw.until(b'G').expect("CopyInResponse");
        // Characters may be cut.
        for byte in data.chunks(1) {
            raw.send(b'd', byte).expect("data");
        }
        raw.send(b'c', &[]).expect("CopyDone");
        let answer = raw.until(b'Z').expect("an answer");
        let error = answer.iter().find(|m| m.tag == b'E');
        error.map(|error| b"CW".map(|code| error.field(code).unwrap_or_default()))
    };
    assert_eq!(load("WIN1250", b"1\tP\xf8\xedli\x9a\n"), None);
    // The second byte is a backslash, but for the character set.
    assert_eq!(load("sjis", b"2\t\x95\x5c\n"), None);
    assert_eq!(load("euc_tw", b"5\t\xc4\xe3\x8e\xa2\xa1\xa1\n"), None);
    let bad = load("windows-1250", b"3\tx\n4\t\x81\n");
    assert_eq!(bad, Some(["22P05", "COPY t, line 2"].map(str::to_owned)));
    let mut unload = |encoding: &str, k: i32| -> Vec<u8> {
        let query =
            format!("copy (select v from t where k = {k}) to stdout (encoding '{encoding}')");
        let answer = raw.query(&query).expect("rows");
        let data = answer.iter().find(|m| b"dE".contains(&m.tag));
        data.map(|m| m.body.clone()).unwrap_or_default()
    };
    assert_eq!(unload("UTF8", 1), "Příliš\n".as_bytes());
    assert_eq!(unload("latin2", 1), b"P\xf8\xedli\xb9\n");
    assert_eq!(unload("EUC_JP", 2), b"\xc9\xbd\n");
    assert_eq!(unload("JOHAB", 5), b"\xf3\xe9\xee\xd1\n");
    for (encoding, state) in [
        ("latin1", "22P05"),
        ("mule_internal", "42883"),
        ("x", "22023"),
    ] {
        let told = unload(encoding, 1);
        assert!(String::from_utf8_lossy(&told).contains(state), "{encoding}");
    }
}
