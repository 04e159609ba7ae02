//! Protocol messages that no driver would send. The server checks lengths before it allocates, and
//! survives every message.

use std::time::Duration;

use harness::wire::{Raw, cstr, frame, framed_as, startup};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::support::mesh::form;
use crate::support::node::{Node, alone, column, run};

/// How long a fuzzed connection may stay silent before the next one is tried.
const QUIET: Duration = Duration::from_millis(30);

/// The server still answers a new session.
fn lives(node: &mut Node, what: &str) {
    assert!(
        node.server.is_alive(),
        "the server died of {what}\n{}",
        node.server.output()
    );
    run(async {
        assert_eq!(
            column(&node.sql().await, "select 1").await,
            "1",
            "after {what}"
        )
    });
}

/// A seed from `FUZZ_SEED`, or a fresh one; printed, so that a failure can be replayed.
fn seed() -> u64 {
    let seed = std::env::var("FUZZ_SEED")
        .ok()
        .and_then(|s| s.parse().ok())
        .unwrap_or_else(rand::random);
    println!("replay with FUZZ_SEED={seed} cargo test -p clusterd --test it wire");
    seed
}

#[test]
fn malformed_startup_packets_are_survived() {
    let mut node = Node::start();
    let seed = seed();
    let mut rng = StdRng::seed_from_u64(seed);
    let mut packets: Vec<Vec<u8>> = vec![
        vec![],
        vec![0],
        vec![0, 0, 0, 0],
        vec![0, 0, 0, 4],
        vec![0, 0, 0, 8, 0, 3, 0, 0],
        vec![0xFF, 0xFF, 0xFF, 0xFF, 0, 3, 0, 0],
        vec![0x7F, 0xFF, 0xFF, 0xFF, 0, 3, 0, 0],
        [
            &8_u32.to_be_bytes()[..],
            &80_877_103_u32.to_be_bytes()[..],
            &8_u32.to_be_bytes()[..],
        ]
        .concat(),
        [
            &12_u32.to_be_bytes()[..],
            &80_877_102_u32.to_be_bytes()[..],
            &[0; 4][..],
        ]
        .concat(),
        [&8_u32.to_be_bytes()[..], &(99_u32 << 16).to_be_bytes()[..]].concat(),
        startup(&[]),
        startup(&[("user", "")]),
        startup(&[
            ("user", "clusterd"),
            ("database", "\u{0}"),
            ("options", "-c nosuch=1"),
        ]),
        startup(&[("user", &"x".repeat(100_000))]),
        b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n".to_vec(),
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03".to_vec(),
    ];
    let good = startup(&[("user", "clusterd"), ("database", "clusterd")]);
    packets.extend((0..good.len()).step_by(3).map(|n| good[..n].to_vec()));
    packets.extend((0..60).map(|_| random_bytes(&mut rng, 64)));
    for packet in packets {
        let mut raw = Raw::open(node.server.sql_addr()).expect("a connection");
        let _ = raw.bytes(&packet);
        let _ = raw.half_close();
        raw.drain(QUIET);
    }
    lives(
        &mut node,
        &format!("malformed startup packets, seed {seed}"),
    );
}

#[test]
fn malformed_messages_in_a_session_are_survived() {
    let alone = alone();
    let mut node = Node::start();
    let seed = seed();
    let mut rng = StdRng::seed_from_u64(seed);
    let before = node.server.resident_bytes().expect("resident memory");
    for round in 0..150 {
        let Ok(mut raw) = Raw::session(node.server.sql_addr()) else {
            panic!("no session in round {round}, seed {seed}")
        };
        for _ in 0..rng.random_range(1..6) {
            let message = bad_message(&mut rng);
            if raw.bytes(&message).is_err() {
                break;
            }
        }
        if rng.random_bool(0.5) {
            let _ = raw.bytes(&frame(b'S', &[]));
        }
        let _ = raw.half_close();
        raw.drain(QUIET);
    }
    let grown = node
        .server
        .resident_bytes()
        .expect("resident memory")
        .saturating_sub(before);
    assert!(
        grown < 512 << 20,
        "malformed messages cost {grown} bytes, seed {seed}"
    );
    drop(alone);
    lives(&mut node, &format!("malformed messages, seed {seed}"));
}

#[test]
fn a_transaction_is_begun_under_the_name_that_was_written() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    for begin in ["START TRANSACTION", "BEGIN"] {
        let answer = raw.query(&format!("{begin} READ ONLY")).expect("begin");
        assert_eq!(answer[0].body, cstr(begin));
        raw.query("rollback").expect("rollback");
    }
}

/// As in PostgreSQL, the session goes on; the transaction does not.
#[test]
fn text_that_is_not_utf8_fails_its_statement_alone() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    let refused = |answer: &[harness::wire::Message]| {
        let error = answer.iter().find(|m| m.tag == b'E').expect("an error");
        let error = String::from_utf8_lossy(&error.body).into_owned();
        assert!(error.contains("C22021\0"), "{error:?}");
        assert!(error.contains("\"UTF8\": 0xff\0"), "{error:?}");
    };
    raw.send(b'Q', b"select '\xff'\0").expect("query");
    refused(&raw.until(b'Z').expect("an answer"));
    raw.send(b'P', b"\0select '\xff'\0\0\0").expect("parse");
    raw.send(b'E', &[0; 5]).expect("execute");
    raw.send(b'S', &[]).expect("sync");
    let answer = raw.until(b'Z').expect("an answer");
    refused(&answer);
    assert_eq!(answer.len(), 2, "nothing more up to the Sync: {answer:?}");
    raw.query("begin").expect("begin");
    raw.send(b'Q', b"select '\xff'\0").expect("query");
    let answer = raw.until(b'Z').expect("an answer");
    assert_eq!(answer.last().expect("its end").body, b"E");
    let answer = raw.query("rollback").expect("rollback");
    assert_eq!(answer.last().expect("its end").body, b"I");
}

fn random_bytes(rng: &mut StdRng, max: usize) -> Vec<u8> {
    (0..rng.random_range(0..=max))
        .map(|_| rng.random())
        .collect()
}

/// One message that is wrong in some way: its tag, its length, its body, or all of them.
fn bad_message(rng: &mut StdRng) -> Vec<u8> {
    const TAGS: &[u8] = b"QPBEDSCHXFdcfp";
    let tag = if rng.random_bool(0.8) {
        TAGS[rng.random_range(0..TAGS.len())]
    } else {
        rng.random()
    };
    let body = match rng.random_range(0..4) {
        0 => random_bytes(rng, 200),
        1 => bent(rng, &parse_body("", "select $1::int", &[23])),
        2 => bent(rng, &bind_body("", "", &[Some(b"1")])),
        _ => bent(rng, &cstr("select 1")),
    };
    match rng.random_range(0..6) {
        0 => framed_as(tag, rng.random(), &body),
        1 => framed_as(tag, rng.random_range(0..4), &body),
        2 => framed_as(tag, 0xFFFF_FFFF, &body),
        3 => framed_as(tag, body.len() as u32 + 4 + rng.random_range(1..100), &body),
        _ => frame(tag, &body),
    }
}

/// A copy with some bytes changed, some cut off, or some doubled.
fn bent(rng: &mut StdRng, body: &[u8]) -> Vec<u8> {
    let mut body = body.to_vec();
    match rng.random_range(0..3) {
        0 => body.truncate(rng.random_range(0..=body.len())),
        1 => body.extend_from_within(rng.random_range(0..body.len())..),
        _ => (0..3).for_each(|_| {
            let at = rng.random_range(0..body.len());
            body[at] = rng.random();
        }),
    }
    body
}

pub fn parse_body(name: &str, sql: &str, types: &[u32]) -> Vec<u8> {
    let mut body = cstr(name);
    body.extend(cstr(sql));
    body.extend((types.len() as u16).to_be_bytes());
    types.iter().for_each(|oid| body.extend(oid.to_be_bytes()));
    body
}

pub fn bind_body(portal: &str, statement: &str, values: &[Option<&[u8]>]) -> Vec<u8> {
    let mut body = cstr(portal);
    body.extend(cstr(statement));
    body.extend([0, 0]);
    body.extend((values.len() as u16).to_be_bytes());
    for value in values {
        match value {
            Some(bytes) => {
                body.extend((bytes.len() as u32).to_be_bytes());
                body.extend(*bytes);
            }
            None => body.extend(0xFFFF_FFFF_u32.to_be_bytes()),
        }
    }
    body.extend([0, 0]);
    body
}

/// Parse, Bind with these values, Execute, Sync: the tag sequence and the first SQLSTATE.
fn extended(
    raw: &mut Raw,
    sql: &str,
    types: &[u32],
    values: &[Option<&[u8]>],
) -> (String, Option<String>) {
    raw.send(b'P', &parse_body("", sql, types)).expect("parse");
    raw.send(b'B', &bind_body("", "", values)).expect("bind");
    raw.send(b'E', &[0, 0, 0, 0, 0]).expect("execute");
    raw.send(b'S', &[]).expect("sync");
    let messages = raw.until(b'Z').expect("an answer");
    let tags = messages
        .iter()
        .map(|m| m.tag as char)
        .filter(|t| *t != 'N' && *t != 'S')
        .collect();
    (
        tags,
        messages
            .iter()
            .find(|m| m.tag == b'E')
            .and_then(|m| m.field(b'C')),
    )
}

#[test]
fn wrong_parameter_counts_and_values_are_errors_of_the_statement() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    let two = "select $1::int + $2::int";
    let bad = |state: &str| ("1EZ".to_owned(), Some(state.to_owned()));
    assert_eq!(extended(&mut raw, two, &[], &[Some(b"1")]), bad("08P01"));
    assert_eq!(
        extended(&mut raw, two, &[], &[Some(b"1"), Some(b"2"), Some(b"3")]),
        bad("08P01")
    );
    assert_eq!(extended(&mut raw, two, &[], &[]), bad("08P01"));
    assert_eq!(
        extended(&mut raw, two, &[], &[Some(b"1"), Some(b"x")]),
        bad("22P02")
    );
    assert_eq!(
        extended(&mut raw, "select $1::text", &[], &[Some(b"\xff\xfe")]),
        bad("22021")
    );
    assert_eq!(
        extended(&mut raw, two, &[], &[Some(b"1"), Some(b"2")]),
        ("12DCZ".to_owned(), None)
    );
    assert_eq!(
        extended(&mut raw, two, &[], &[None, Some(b"2")]),
        ("12DCZ".to_owned(), None)
    );
    assert_eq!(
        extended(&mut raw, "select 1/0", &[], &[]).1.as_deref(),
        Some("22012")
    );
    assert_eq!(
        extended(&mut raw, "select 1; select 2", &[], &[])
            .1
            .as_deref(),
        Some("42601")
    );
}

#[test]
fn unknown_statements_and_portals_are_named_by_their_codes() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    for (tag, body, state) in [
        (b'D', b"Snosuch\0".to_vec(), "26000"),
        (b'D', b"Pnosuch\0".to_vec(), "34000"),
        (b'E', b"nosuch\0\0\0\0\0".to_vec(), "34000"),
    ] {
        raw.send(tag, &body).expect("send");
        raw.send(b'S', &[]).expect("sync");
        let messages = raw.until(b'Z').expect("an answer");
        assert_eq!(
            messages[0].field(b'C').as_deref(),
            Some(state),
            "{} {body:?}",
            tag as char
        );
    }
    raw.send(b'C', b"Snosuch\0")
        .expect("closing what is not there is fine");
    raw.send(b'S', &[]).expect("sync");
    assert_eq!(raw.until(b'Z').expect("an answer")[0].tag, b'3');
}

#[test]
fn error_in_a_pipeline_skips_to_its_sync() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (v int)").expect("create");
    let mut bytes = Vec::new();
    for sql in [
        "insert into t values (1)",
        "select 1/0",
        "insert into t values (2)",
    ] {
        bytes.extend(frame(b'P', &parse_body("", sql, &[])));
        bytes.extend(frame(b'B', &bind_body("", "", &[])));
        bytes.extend(frame(b'E', &[0, 0, 0, 0, 0]));
    }
    bytes.extend(frame(b'S', &[]));
    raw.bytes(&bytes).expect("send");
    let messages = raw.until(b'Z').expect("an answer");
    assert_eq!(messages.iter().filter(|m| m.tag == b'E').count(), 1);
    let rows = raw.query("select count(*) from t").expect("count");
    assert_eq!(
        rows.iter().find(|m| m.tag == b'D').expect("a row").body,
        [0, 1, 0, 0, 0, 1, b'0']
    );
}

#[test]
fn portal_with_a_row_limit_suspends_and_goes_on() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("begin").expect("begin");
    raw.send(
        b'P',
        &parse_body("", "select x from generate_series(1, 5) x", &[]),
    )
    .expect("parse");
    raw.send(b'B', &bind_body("p", "", &[])).expect("bind");
    let execute = |rows: u32| [&cstr("p")[..], &rows.to_be_bytes()[..]].concat();
    for rows in [2, 2, 2] {
        raw.send(b'E', &execute(rows)).expect("execute");
    }
    raw.send(b'S', &[]).expect("sync");
    let tags: String = raw
        .until(b'Z')
        .expect("an answer")
        .iter()
        .map(|m| m.tag as char)
        .collect();
    assert_eq!(tags, "12DDsDDsDCZ");
}

/// A client may take its time between the parts of an answer: only what it waits for counts.
#[test]
fn statement_timeout_counts_for_each_part_of_a_portal() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("set statement_timeout = '2s'").expect("set");
    raw.query("begin").expect("begin");
    // More than is gathered before it is sent: the limit is looked at while rows are on their way.
    let rows = "select repeat('x', 1000) from generate_series(1, 1000) x";
    raw.send(b'P', &parse_body("", rows, &[])).expect("parse");
    raw.send(b'B', &bind_body("p", "", &[])).expect("bind");
    let mut part = |rows: u32| {
        let body = [&cstr("p")[..], &rows.to_be_bytes()[..]].concat();
        raw.send(b'E', &body).expect("execute");
        raw.send(b'S', &[]).expect("sync");
        let (tags, errors) = outline(&raw.until(b'Z').expect("an answer"));
        (tags.replace('D', ""), errors)
    };
    assert_eq!(part(1), ("12sZ".to_owned(), vec![]));
    let mut other = Raw::session(node.server.sql_addr()).expect("a session");
    let slept = other
        .query("select pg_sleep(2.1)")
        .expect("longer than that");
    assert_eq!(outline(&slept).0, "TDCZ");
    assert_eq!(part(0), ("CZ".to_owned(), vec![]));
}

#[test]
fn protocol_violations_mid_copy_are_survived() {
    let mut node = Node::start();
    run(async {
        node.sql_after("create table t (v int)").await;
    });
    for junk in [
        frame(b'Q', &cstr("select 1")),
        frame(b'Z', &[]),
        framed_as(b'd', 0xFFFF_FFFF, &[]),
        vec![0; 40],
        frame(b'd', &[0xFF; 3000]),
    ] {
        let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
        raw.send(b'Q', &cstr("copy t from stdin")).expect("copy");
        raw.until(b'G').expect("CopyInResponse");
        let _ = raw.bytes(&junk);
        let _ = raw.half_close();
        raw.drain(QUIET);
    }
    lives(&mut node, "junk in a COPY");
    run(async {
        assert_eq!(
            column(&node.sql().await, "select count(*) from t").await,
            "0"
        )
    });
}

/// The tags of an answer without notices and parameter changes, and the SQLSTATEs in it.
fn outline(messages: &[harness::wire::Message]) -> (String, Vec<String>) {
    let told = messages.iter().filter(|m| m.tag != b'N' && m.tag != b'S');
    let errors = messages.iter().filter(|m| m.tag == b'E');
    (
        told.map(|m| m.tag as char).collect(),
        errors.filter_map(|m| m.field(b'C')).collect(),
    )
}

#[test]
fn portal_that_ran_gives_no_rows_and_one_without_rows_cannot_be_run_again() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (v int)").expect("create");
    let mut twice = |sql: &str| {
        raw.send(b'P', &parse_body("", sql, &[])).expect("parse");
        raw.send(b'B', &bind_body("", "", &[])).expect("bind");
        raw.send(b'E', &[0, 0, 0, 0, 0]).expect("execute");
        raw.send(b'E', &[0, 0, 0, 0, 0]).expect("execute");
        raw.send(b'S', &[]).expect("sync");
        let answer = raw.until(b'Z').expect("an answer");
        let done: Vec<_> = answer.iter().filter(|m| m.tag == b'C').collect();
        let tags = done.iter().map(|m| String::from_utf8_lossy(&m.body));
        let tags: Vec<_> = tags.map(|t| t.trim_end_matches('\0').to_owned()).collect();
        (outline(&answer), tags.join(", "))
    };
    let fine = |told: &str| (told.to_owned(), vec![]);
    assert_eq!(
        twice("select 7 union all select 8"),
        (fine("12DDCCZ"), "SELECT 2, SELECT 0".to_owned())
    );
    assert_eq!(
        twice("insert into t values (1) returning v"),
        (fine("12DCCZ"), "INSERT 0 1, INSERT 0 0".to_owned())
    );
    assert_eq!(twice(""), (fine("12IIZ"), String::new()));
    for sql in ["insert into t values (2)", "set application_name = 'x'"] {
        let ((told, errors), _) = twice(sql);
        assert_eq!((told.as_str(), errors), ("12CEZ", vec!["55000".to_owned()]));
    }
    let rows = raw.query("select v from t").expect("rows");
    assert_eq!(outline(&rows).0, "TDCZ", "the second insert was undone");
}

#[test]
fn portals_end_with_their_transaction() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    let mut ask = |messages: &[Vec<u8>]| {
        raw.bytes(&messages.concat()).expect("send");
        raw.send(b'S', &[]).expect("sync");
        outline(&raw.until(b'Z').expect("an answer"))
    };
    let parse = |sql: &str| frame(b'P', &parse_body("", sql, &[]));
    let bind = |portal: &str| frame(b'B', &bind_body(portal, "", &[]));
    let execute = |portal: &str, rows: u32| {
        let body = [&cstr(portal)[..], &rows.to_be_bytes()[..]].concat();
        frame(b'E', &body)
    };
    let fine = |told: &str| (told.to_owned(), vec![]);
    let refused = |told: &str, state: &str| (told.to_owned(), vec![state.to_owned()]);
    let begin = [parse("begin"), bind(""), execute("", 0)];
    let series = parse("select x from generate_series(1, 5) x");

    // A failed transaction gives no rows, of an old portal either.
    assert_eq!(ask(&begin), fine("12CZ"));
    assert_eq!(ask(&[series, bind("p"), execute("p", 2)]), fine("12DDsZ"));
    assert_eq!(ask(&[parse("nonsense")]), refused("EZ", "42601"));
    assert_eq!(ask(&[execute("p", 2)]), refused("EZ", "25P02"));
    // The portal of a COMMIT or ROLLBACK is gone as well: its name is free.
    let end = [parse("rollback"), bind("p"), execute("p", 0)];
    assert_eq!(ask(&end), refused("1EZ", "42P03"));
    let end = [parse("rollback"), bind("q"), execute("q", 0)];
    let again = [parse("select 1"), bind("q"), execute("q", 0), bind("p")];
    let both = [&end[..], &again[..]].concat();
    assert_eq!(ask(&both), fine("12C12DC2Z"));
}

#[test]
fn parameter_that_names_an_object_is_looked_up_when_the_statement_runs() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (c regclass)").expect("create");
    let insert = "insert into t values ($1)";
    let mut run = |name: &str| extended(&mut raw, insert, &[2205], &[Some(name.as_bytes())]);
    assert_eq!(run("t"), ("12CZ".to_owned(), None));
    assert_eq!(run("1259"), ("12CZ".to_owned(), None));
    assert_eq!(run("nosuch"), ("12EZ".to_owned(), Some("42P01".to_owned())));
    let rows = raw.query("select c from t where c = 't'::regclass or c = 'pg_class'::regclass");
    assert_eq!(outline(&rows.expect("rows")).0, "TDDCZ");
}

/// An INSERT that reads nothing needs no read point; one whose values come from the catalog does,
/// as the local catalog may be behind.
#[test]
fn insert_of_looked_up_values_takes_a_read_point() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (o oid, c regclass)")
        .expect("create");
    let rounds =
        || node.server.metrics().expect("metrics")["clusterd_read_point_batch_size_count"] as u64;
    let cases: [(&str, &str, Option<&[u8]>, u64); 4] = [
        ("plain", "insert into t (o) values ($1)", Some(b"1"), 0),
        ("name", "insert into t (c) values ($1)", Some(b"t"), 5),
        (
            "folded",
            "insert into t values ($1, 't'::regclass)",
            None,
            5,
        ),
        (
            "looked_up",
            "insert into t (c) values (to_regclass($1))",
            Some(b"t"),
            5,
        ),
    ];
    for (name, sql, value, wanted) in cases {
        raw.send(b'P', &parse_body(name, sql, &[])).expect("parse");
        raw.send(b'S', &[]).expect("sync");
        assert_eq!(outline(&raw.until(b'Z').expect("an answer")).0, "1Z");
        let before = rounds();
        for _ in 0..5 {
            // At once: without its Sync in sight the statement may be one of several, which share a
            // read point.
            let messages = [
                frame(b'B', &bind_body("", name, &[value])),
                frame(b'E', &[0; 5]),
                frame(b'S', &[]),
            ];
            raw.bytes(&messages.concat()).expect("send");
            assert_eq!(outline(&raw.until(b'Z').expect("an answer")).0, "2CZ");
        }
        assert_eq!(rounds() - before, wanted, "{sql}");
    }
}

#[test]
fn query_is_one_transaction_with_what_came_before_it_without_a_sync() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (v int)").expect("create");
    let mut after_insert = |query: &str| {
        let messages = [
            frame(b'P', &parse_body("", "insert into t values (1)", &[])),
            frame(b'B', &bind_body("", "", &[])),
            frame(b'E', &[0; 5]),
            frame(b'Q', &cstr(query)),
        ];
        raw.bytes(&messages.concat()).expect("send");
        outline(&raw.until(b'Z').expect("an answer"))
    };
    let undone = ("12CEZ".to_owned(), vec!["22012".to_owned()]);
    assert_eq!(after_insert("select 1/0"), undone);
    assert_eq!(after_insert("select 1; select 1/0").0, "12CTDCEZ");
    assert_eq!(after_insert("nonsense").0, "12CEZ");
    assert_eq!(after_insert("select v from t").0, "12CTDCZ");
    assert_eq!(after_insert("").0, "12CIZ");
    let rows = raw.query("select v from t").expect("rows");
    assert_eq!(outline(&rows).0, "TDDCZ", "the last two have stayed");
}

#[test]
fn query_does_not_end_the_skipping_to_a_sync() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (v int)").expect("create");
    let mut bytes = frame(b'P', &parse_body("", "select nonsense", &[]));
    bytes.extend(frame(b'Q', &cstr("insert into t values (1)")));
    bytes.extend(frame(
        b'P',
        &parse_body("", "insert into t values (2)", &[]),
    ));
    bytes.extend(frame(b'B', &bind_body("", "", &[])));
    bytes.extend(frame(b'E', &[0, 0, 0, 0, 0]));
    bytes.extend(frame(b'S', &[]));
    raw.bytes(&bytes).expect("send");
    let answer = raw.until(b'Z').expect("an answer");
    assert_eq!(
        outline(&answer),
        ("EZ".to_owned(), vec!["42703".to_owned()])
    );
    let rows = raw.query("select v from t").expect("rows");
    assert_eq!(outline(&rows).0, "TCZ", "nothing behind the error was run");
}

#[test]
#[ignore = "slow"]
fn statement_timeout_counts_while_a_statement_is_prepared_and_described() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (v int)").expect("create");
    let list: Vec<_> = (0..200_000).map(|n| n.to_string()).collect();
    let heavy = format!("select v from t where v in ({})", list.join(","));
    let mut ask = |tag: u8, body: &[u8]| {
        raw.send(tag, body).expect("send");
        if tag != b'Q' {
            raw.send(b'S', &[]).expect("sync");
        }
        outline(&raw.until(b'Z').expect("an answer"))
    };
    let cancelled = ("EZ".to_owned(), vec!["57014".to_owned()]);
    assert_eq!(ask(b'P', &parse_body("p", &heavy, &[])).0, "1Z");
    // Planned again by Describe, because the catalog moves.
    assert_eq!(ask(b'Q', &cstr("create table u (v int)")).0, "CZ");
    let begin = cstr("begin; set local statement_timeout = '20ms'");
    for (tag, body) in [(b'D', cstr("Sp")), (b'P', parse_body("q", &heavy, &[]))] {
        assert_eq!(ask(b'Q', &begin).0, "CCZ");
        assert_eq!(ask(tag, &body), cancelled);
        assert_eq!(ask(b'Q', &cstr("rollback")).0, "CZ");
    }
    assert_eq!(ask(b'D', &cstr("Sp")).0, "tTZ");
}

#[test]
fn sessions_that_idle_too_long_end() {
    let node = Node::start();
    for (begin, setting, state) in [
        ("begin", "idle_in_transaction_session_timeout", "25P03"),
        ("select 1", "idle_session_timeout", "57P05"),
    ] {
        let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
        raw.query(begin).expect("a statement");
        raw.query(&format!("set {setting} = '100ms'")).expect("set");
        let ended = raw.until(b'E').expect("an error");
        assert_eq!(outline(&ended).1, [state], "{setting}");
    }
}

#[test]
fn copy_that_waits_for_data_is_running_and_not_idle() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (v int)").expect("create");
    raw.query("set idle_in_transaction_session_timeout = '200ms'")
        .expect("set");
    let copy = |raw: &mut Raw| {
        raw.send(b'Q', &cstr("copy t from stdin")).expect("copy");
        raw.until(b'G').expect("CopyInResponse");
        raw.send(b'd', b"1\n").expect("data");
    };
    // A client that takes its time within a block is not idle ...
    raw.query("begin").expect("begin");
    copy(&mut raw);
    assert!(raw.is_quiet(Duration::from_millis(800)).expect("a socket"));
    raw.send(b'c', &[]).expect("CopyDone");
    assert_eq!(outline(&raw.until(b'Z').expect("an answer")).0, "CZ");
    assert_eq!(outline(&raw.query("commit").expect("commit")).0, "CZ");
    // ... but its statement has a limit, which needs no data to be noticed.
    raw.query("set statement_timeout = '300ms'").expect("set");
    copy(&mut raw);
    let answer = outline(&raw.until(b'Z').expect("an answer"));
    assert_eq!(answer, ("EZ".to_owned(), vec!["57014".to_owned()]));
    // What was on its way is dropped.
    raw.send(b'd', b"2\n").expect("data");
    raw.send(b'c', &[]).expect("CopyDone");
    raw.query("reset statement_timeout").expect("reset");
    let rows = raw.query("select v from t").expect("rows");
    assert_eq!(outline(&rows).0, "TDCZ", "only the first COPY has loaded");
}

#[test]
fn statement_that_must_be_alone_does_not_wait_for_its_sync() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create database d").expect("create");
    raw.send(b'P', &parse_body("", "drop database d", &[]))
        .expect("parse");
    raw.send(b'B', &bind_body("", "", &[])).expect("bind");
    raw.send(b'E', &[0; 5]).expect("execute");
    raw.send(b'H', &[]).expect("flush");
    assert_eq!(outline(&raw.until(b'C').expect("an answer")).0, "12C");
    raw.send(b'S', &[]).expect("sync");
    assert_eq!(outline(&raw.until(b'Z').expect("an answer")).0, "Z");
    // After another statement it is inside of a transaction.
    for second in ["drop database e", "discard all"] {
        let mut bytes = vec![];
        for statement in ["create database e", second] {
            bytes.extend(frame(b'P', &parse_body("", statement, &[])));
            bytes.extend(frame(b'B', &bind_body("", "", &[])));
            bytes.extend(frame(b'E', &[0; 5]));
        }
        bytes.extend(frame(b'S', &[]));
        raw.bytes(&bytes).expect("send");
        let (tags, states) = outline(&raw.until(b'Z').expect("an answer"));
        assert_eq!(
            (tags.as_str(), states),
            ("12C12EZ", vec!["25001".to_owned()])
        );
    }
}

/// Whatever a client closes before its Sync, and however its bytes are cut: an Execute alone is run
/// again when others were faster.
#[test]
fn a_single_execute_is_run_again_wherever_its_sync_arrives() {
    const EACH: usize = 50;
    let node = Node::start();
    let addr = node.server.sql_addr();
    let mut raw = Raw::session(addr).expect("a session");
    raw.query("create table t (k int primary key, v int)")
        .expect("create");
    raw.query("insert into t values (1, 0)").expect("insert");
    let cut = |raw: &mut Raw, bytes: &[u8]| raw.bytes(bytes).expect("send");
    std::thread::scope(|scope| {
        for client in 0..6 {
            scope.spawn(move || {
                let mut raw = Raw::session(addr).expect("a session");
                let update = "update t set v = v + 1 where k = 1";
                for _ in 0..EACH {
                    let mut bytes = frame(b'P', &parse_body("", update, &[]));
                    bytes.extend(frame(b'B', &bind_body("", "", &[])));
                    bytes.extend(frame(b'E', &[0; 5]));
                    if client % 2 == 0 {
                        bytes.extend(frame(b'C', &cstr("P")));
                    }
                    // The last message comes by itself, or its first byte still with the others.
                    let sync = frame(b'S', &[]);
                    let first = client % 3;
                    bytes.extend(&sync[..first]);
                    cut(&mut raw, &bytes);
                    cut(&mut raw, &sync[first..]);
                    let (tags, states) = outline(&raw.until(b'Z').expect("an answer"));
                    assert_eq!(states, Vec::<String>::new(), "{tags}");
                }
            });
        }
    });
    let rows = raw.query("select v from t").expect("rows");
    let row = rows.iter().find(|message| message.tag == b'D');
    let count = (6 * EACH).to_string();
    assert!(row.expect("a row").body.ends_with(count.as_bytes()));
}

/// Small packets would cost more than the statements.
#[test]
fn answers_of_a_pipeline_are_sent_together() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (k int)").expect("create");
    let sends = || node.server.metrics().expect("metrics")["clusterd_session_sends_total"] as u64;
    let before = sends();
    let mut bytes = vec![];
    for statement in ["insert into t values (1)", "select k from t", "select 2"] {
        bytes.extend(frame(b'P', &parse_body("", statement, &[])));
        bytes.extend(frame(b'B', &bind_body("", "", &[])));
        bytes.extend(frame(b'E', &[0; 5]));
    }
    bytes.extend(frame(b'S', &[]));
    raw.bytes(&bytes).expect("send");
    let answer = raw.until(b'Z').expect("an answer");
    assert_eq!(outline(&answer).0, "12C12DC12DCZ");
    assert_eq!(sends() - before, 1);
}

/// A start packet that asks for protocol 3.`minor`, and for an option of it.
fn startup_for(minor: u16, option: Option<&str>) -> Vec<u8> {
    let mut parameters = vec![("user", "clusterd"), ("database", "clusterd")];
    parameters.extend(option.map(|name| (name, "on")));
    let mut packet = startup(&parameters);
    packet[6..8].copy_from_slice(&minor.to_be_bytes());
    packet
}

#[test]
fn protocol_3_2_is_spoken_and_newer_ones_are_negotiated_down_to_it() {
    let node = Node::start();
    let (option, none) = (Some("_pq_.x"), None);
    // What is asked for, the version that the client is told, and the length of its cancel key.
    for (minor, option, told, key_bytes) in [
        (0, none, None, 4),
        (0, option, Some(196_608), 4),
        (2, none, None, 32),
        (9999, option, Some(196_610_u32), 32),
    ] {
        let mut raw = Raw::open(node.server.sql_addr()).expect("a connection");
        raw.bytes(&startup_for(minor, option)).expect("start");
        let greeting = raw.until(b'Z').expect("a session");
        let body = |tag| greeting.iter().find(|m| m.tag == tag).map(|m| &m.body);
        let mut expected = told.map(|version| version.to_be_bytes().to_vec());
        if let (Some(body), Some(option)) = (&mut expected, option) {
            body.extend(1_u32.to_be_bytes());
            body.extend(cstr(option));
        }
        assert_eq!(body(b'v'), expected.as_ref(), "3.{minor}");
        assert_eq!(body(b'K').map(Vec::len), Some(4 + key_bytes), "3.{minor}");
    }
}

/// A balancer may bring the request to any node.
#[test]
fn a_long_key_cancels_through_every_node() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let addrs = [0, 1].map(|place| mesh.node(place).sql_addr());
        let mut raw = Raw::open(addrs[0]).expect("a connection");
        raw.bytes(&startup_for(2, None)).expect("start");
        let greeting = raw.until(b'Z').expect("a session");
        let key = greeting.iter().find(|m| m.tag == b'K').expect("a key");
        let mut request = (8 + key.body.len() as u32).to_be_bytes().to_vec();
        request.extend(80_877_102_u32.to_be_bytes());
        request.extend(&key.body);
        for addr in addrs {
            raw.send(b'Q', &cstr("select pg_sleep(60)")).expect("query");
            // The statement has to run first.
            while raw.is_quiet(Duration::from_millis(50)).expect("a socket") {
                let mut other = Raw::open(addr).expect("a connection");
                other.bytes(&request).expect("cancel");
            }
            let answer = outline(&raw.until(b'Z').expect("an answer"));
            assert_eq!(answer.1, ["57014"], "through {addr}");
        }
    });
}

/// Table OID and column number of each field of a RowDescription.
fn origins(messages: &[harness::wire::Message]) -> Vec<(u32, u16)> {
    let description = messages.iter().find(|m| m.tag == b'T').expect("columns");
    let mut rest = &description.body[2..];
    let mut found = vec![];
    while let Some(end) = rest.iter().position(|b| *b == 0) {
        let field = &rest[end + 1..];
        let oid = u32::from_be_bytes([field[0], field[1], field[2], field[3]]);
        found.push((oid, u16::from_be_bytes([field[4], field[5]])));
        rest = &field[18..];
    }
    found
}

#[test]
fn columns_of_an_answer_name_the_columns_that_they_are() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (a int, b text, c int)")
        .expect("create");
    let oid = raw.query("select 't'::regclass::oid").expect("an oid");
    let row = oid.iter().find(|m| m.tag == b'D').expect("a row");
    let t: u32 = String::from_utf8_lossy(&row.body[6..])
        .parse()
        .expect("a number");
    for (query, expected) in [
        (
            "select c, a + 1, b as x from t",
            vec![(t, 3), (0, 0), (t, 2)],
        ),
        (
            "select * from (select b, count(*) from t group by b) s order by 1",
            vec![(t, 2), (0, 0)],
        ),
        ("select a from t union all select c from t", vec![(0, 0)]),
        (
            "insert into t values (1, 'x', 2) returning c, a, a * 2",
            vec![(t, 3), (t, 1), (0, 0)],
        ),
        ("select relname from pg_class limit 1", vec![(1259, 2)]),
    ] {
        let found = origins(&raw.query(query).expect("rows"));
        assert_eq!(found, expected, "{query}");
    }
}

/// Drivers know by the routine that they may prepare the statement again.
#[test]
fn a_changed_result_type_is_told_as_postgres_tells_it() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("create table t (a int)").expect("create");
    raw.send(b'P', &parse_body("s", "select * from t", &[]))
        .expect("parse");
    raw.send(b'D', &cstr("Ss")).expect("describe");
    raw.send(b'S', &[]).expect("sync");
    raw.until(b'Z').expect("an answer");
    raw.query("drop table t").expect("drop");
    raw.query("create table t (a int, b int)").expect("create");
    raw.send(b'B', &bind_body("", "s", &[])).expect("bind");
    raw.send(b'E', &[0, 0, 0, 0, 0]).expect("execute");
    raw.send(b'S', &[]).expect("sync");
    let answer = raw.until(b'Z').expect("an answer");
    let error = answer.iter().find(|m| m.tag == b'E').expect("an error");
    let fields = b"CMR".map(|code| error.field(code));
    let expected = [
        "0A000",
        "cached plan must not change result type",
        "RevalidateCachedQuery",
    ];
    assert_eq!(fields, expected.map(|text| Some(text.to_owned())));
}

#[test]
fn text_is_in_the_character_set_of_the_client() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    raw.query("set client_encoding = 'win1250'").expect("set");
    let answer = raw
        .query("select pg_client_encoding()")
        .expect("an encoding");
    assert!(answer.iter().any(|m| m.body.ends_with(b"WIN1250")));
    // "Příliš" as a name, a literal, a parameter, in an error, and copied.
    let word = b"P\xf8\xedli\x9a";
    let query = [b"select '", &word[..], b"' as \"", word, b"\"\0"].concat();
    raw.send(b'Q', &query).expect("query");
    let answer = raw.until(b'Z').expect("an answer");
    assert!(answer[0].body[2..].starts_with(word), "{answer:?}");
    assert!(answer[1].body.ends_with(word), "{answer:?}");
    let parse = parse_body("", "select $1::text, length($1)", &[25]);
    raw.send(b'P', &parse).expect("parse");
    raw.send(b'B', &bind_body("", "", &[Some(word)]))
        .expect("bind");
    raw.send(b'E', &[0, 0, 0, 0, 0]).expect("execute");
    raw.send(b'S', &[]).expect("sync");
    let answer = raw.until(b'Z').expect("an answer");
    let row = answer.iter().find(|m| m.tag == b'D').expect("a row");
    let expected = [&[0, 2, 0, 0, 0, 6], &word[..], &[0, 0, 0, 1, b'6']].concat();
    assert_eq!(row.body, expected);
    raw.send(b'Q', &[b"select '", &word[..], b"'::int\0"].concat())
        .expect("query");
    let error = raw.until(b'Z').expect("an answer").remove(0);
    assert!(error.body.windows(word.len()).any(|w| w == word));
    let copy = [b"copy (select '", &word[..], b"') to stdout\0"].concat();
    raw.send(b'Q', &copy).expect("copy");
    let answer = raw.until(b'Z').expect("an answer");
    let line = answer.iter().find(|m| m.tag == b'd').expect("a line");
    assert_eq!(line.body, [&word[..], b"\n"].concat());
    // What the client cannot read is an error, not another text.
    let answer = raw.query("select chr(20013)").expect("an answer");
    let error = answer.iter().find(|m| m.tag == b'E').expect("an error");
    assert_eq!(error.field(b'C').as_deref(), Some("22P05"));
    for (name, state) in [("mule_internal", "0A000"), ("latin11", "22023")] {
        let answer = raw.query(&format!("set client_encoding = '{name}'"));
        assert_eq!(outline(&answer.expect("an answer")).1, [state]);
    }
}
