//! Calls of functions by name, idempotency keys, and users who can do nothing else.

use crate::clients::live::code;
use crate::support::node::{Node, all, binary, column, patient, run};
use futures::future::join_all;
use harness::http::post_as;
use harness::http::post_text;
use harness::jwt::{self, token};
use harness::live::LiveClient;
use harness::mesh::Mesh;
use harness::mesh::link::Link;
use serde_json::{Value, json};
use std::cell::Cell;
use std::net::SocketAddr;
use std::process::Command;

const SCHEMA: &str = r#"
    create schema api;
    grant usage on schema api to app_user;
    create type stage as enum ('open', 'done');
    create table notes (id serial primary key, owner int not null, title text not null check (title <> ''), points int);
    create table counter (id int primary key, n int);
    insert into counter values (1, 0);
    alter table notes enable row level security;
    create policy own on notes using (owner = user_id());
    grant all on notes, notes_id_seq, counter to app_user;
    create function api.add(title text, points int default 1) returns int language sql
      as 'insert into notes (owner, title, points) values (user_id(), title, points) returning id';
    create function api.count_up() returns int language sql
      as 'with old as (select n from counter) update counter set n = (select n + 1 from old) returning n';
    create function api.large() returns text language sql as 'update counter set n = -1 returning repeat(''x'', 20000)';
    create function api.titles() returns table (title text) stable language sql
      as 'select title from notes order by points desc';
    create function api.mine() returns setof notes stable language sql as 'select * from notes';
    create function api.echo(a bigint, b boolean default false, c jsonb default null, d text[] default null,
      e stage default 'open', f timestamptz default null)
      returns text stable return concat_ws(' ', a, b, c, d, e, f);
    create function api."it's a ""name"".x"("an ""argument" int) returns int immutable return $1 + 1;
    create domain numbers as int[];
    create function api.length(list numbers) returns int immutable return cardinality(list);
    create function api.total(variadic int[]) returns int immutable return cardinality($1);
    create function api.twice(a int) returns int return a;
    create function api.twice(a text) returns int return 0;
    create function api.same(a anyelement) returns anyelement language sql as 'select a';
    create function public.secret() returns int return 42;
    drop authentication rule 100;
    create authentication rule 100 for role app_user in database clusterd
      method jwt (issuer 'tests', audience 'app', key secret signing_key, functions in (api))"#;

fn setup() -> String {
    format!("{}; {SCHEMA}", jwt::setup().join(";"))
}

async fn call(at: SocketAddr, user: usize, body: Value) -> String {
    post_as(at, "/call", &token(user), &body)
        .await
        .expect("an answer")
        .shown()
}

#[test]
fn arguments_are_checked_against_the_parameters() {
    run(async {
        let node = Node::start();
        node.sql_after(&setup()).await;
        for (function, args, expected) in [
            ("echo", json!({ "a": 1 }), "1 f open"),
            (
                "api.echo",
                json!(["9007199254740993", true]),
                "9007199254740993 t open",
            ),
            (
                "echo",
                json!({ "a": null, "e": "done", "c": { "k": ["'"] } }),
                r#"f {"k": ["'"]} done"#,
            ),
            (
                "echo",
                json!({ "a": 1, "c": "text", "d": ["a,\"\\", null, "NULL"] }),
                r#"1 f "text" {"a,\"\\",NULL,"NULL"} open"#,
            ),
            ("it's a \"name\".x", json!({ "an \"argument": 1 }), "2"),
            ("total", json!([[1, 2, 3]]), "3"),
            ("echo", json!({}), "22023"),
            ("echo", json!({ "a": 1, "z": 1 }), "22023"),
            ("total", json!([[1], 2]), "22023"),
            ("echo", json!({ "a": true }), "22023"),
            ("echo", json!({ "a": 1, "d": [1] }), "22023"),
            ("echo", json!({ "a": "1); drop table notes; --" }), "22P02"),
            ("echo", json!({ "a": 1, "e": "other" }), "22P02"),
            ("add", json!({ "title": "a\0b" }), "22021"),
            ("add", json!({ "title": "" }), "23514"),
            ("twice", json!([1]), "42725"),
            ("same", json!([1]), "0A000"),
            ("echo(1), secret", json!([]), "42883"),
            (&"f".repeat(1 << 20), json!([]), "42883"),
        ] {
            let body = json!({ "function": function, "args": args });
            assert_eq!(
                call(node.server.http_addr(), 7, body).await,
                expected,
                "{function:.40} {args}"
            );
        }
    });
}

#[test]
fn a_restricted_user_reaches_nothing_but_the_offered_functions() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(&setup()).await;
        all(&sql, &["create database other"]).await;
        let at = node.server.http_addr();
        for function in [
            "secret",
            "public.secret",
            "version",
            "pg_catalog.version",
            "user_id",
        ] {
            assert_eq!(call(at, 7, json!({ "function": function })).await, "42883");
        }
        for database in ["other", "missing"] {
            assert_eq!(
                call(at, 7, json!({ "function": "titles", "database": database })).await,
                "28000"
            );
        }
        let answer = post_as(at, "/sql", &token(7), &json!({ "query": "select 1" })).await;
        assert_eq!(answer.expect("an answer").shown(), "42501");
        let login = node
            .server
            .target()
            .connect_as("app_user", Some(&token(7)))
            .await;
        assert_eq!(
            login.err().as_ref().map(harness::sqlstate).as_deref(),
            Some("42501")
        );
        for (request, expected) in [
            (json!({ "query": "select 1" }), "42501"),
            (
                json!({ "query": "select 1", "function": "titles" }),
                "42501",
            ),
            (json!({ "function": "public.secret" }), "42883"),
            (json!({ "function": "add", "args": ["a"] }), "0A000"),
        ] {
            let mut client = LiveClient::connect(at, json!({ "token": token(7) }))
                .await
                .expect("a socket");
            client.subscribe_with(vec![request]).await.expect("sent");
            assert_eq!(code(client.sync().await), expected);
        }
        assert_eq!(column(&sql, "select count(*) from notes").await, "0");
    });
}

#[test]
fn a_subscription_to_a_function_has_its_order_and_follows_its_definition() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(&setup()).await;
        let at = node.server.http_addr();
        for (user, title, points) in [(7, "b", 30), (7, "a", 10), (8, "other", 99), (7, "c", 20)] {
            call(
                at,
                user,
                json!({ "function": "add", "args": [title, points] }),
            )
            .await;
        }
        assert_eq!(
            call(at, 7, json!({ "function": "titles" })).await,
            "b, c, a"
        );
        let mut client = LiveClient::connect(at, json!({ "token": token(7) }))
            .await
            .expect("a socket");
        client
            .subscribe_with(vec![json!({ "function": "titles", "sort_keys": true })])
            .await
            .expect("sent");
        let mut changes = client.sync().await.expect("rows").changes;
        changes.sort_by_key(|change| change.key.clone());
        assert_eq!(
            Vec::from_iter(
                changes
                    .iter()
                    .flat_map(|change| change.row.iter().flatten())
            ),
            ["b", "c", "a"]
        );

        // The keys tell nothing about the hidden column but its order.
        all(&sql, &["update notes set points = points + 1"]).await;
        assert!(client.sync().await.expect("progress").changes.is_empty());
        all(&sql, &["create or replace function api.titles() returns table (title text) stable language sql as 'select upper(title) from notes'"]).await;
        client.sync().await.expect("progress");
        assert_eq!(client.rows(0).line().replace([',', ' '], ""), "ABC");
        all(&sql, &["alter function api.titles set schema public"]).await;
        assert_eq!(code(client.sync().await), "42883");
    });
}

#[test]
fn a_key_belongs_to_one_user_and_one_call() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(&format!(
                "alter default privileges grant all on tables to public; {}",
                setup()
            ))
            .await;
        let at = node.server.http_addr();
        let add = async |user, title: &str, key: &str| {
            call(
                at,
                user,
                json!({ "function": "add", "args": [title], "idempotency_key": key }),
            )
            .await
        };
        // These also create the table at the same time.
        let twins = join_all((0..8).map(|_| add(7, "first", "k"))).await;
        assert!(
            twins.iter().all(|id| *id == twins[0] && id.len() == 1),
            "{twins:?}"
        );
        assert_eq!(add(7, "second", "k").await, "22023");
        assert_ne!(add(8, "first", "k").await, twins[0]);
        assert_eq!(add(7, "", "failed").await, "23514");
        assert!(add(7, "third", "failed").await.len() < 3);
        for key in ["", &"k".repeat(256)] {
            assert_eq!(add(7, "fourth", key).await, "22023");
        }
        assert_eq!(
            call(
                at,
                7,
                json!({ "function": "large", "idempotency_key": "l" })
            )
            .await,
            "54000"
        );
        assert_eq!(
            column(&sql, "select count(*), (select n from counter) from notes").await,
            "3|0"
        );

        let answers = "select count(*) from clusterd_internal.call_answers";
        assert_eq!(column(&sql, answers).await, "3");
        all(
            &sql,
            &[
                "grant usage on schema clusterd_internal to app_user",
                "set role app_user",
            ],
        )
        .await;
        assert_eq!(column(&sql, answers).await, "0");
        all(
            &sql,
            &[
                "reset role",
                "alter table clusterd_internal.call_answers owner to app_user",
            ],
        )
        .await;
        assert_eq!(add(7, "fifth", "k5").await, "55000");
    });
}

#[test]
#[ignore = "slow"]
fn contended_mutations_take_effect_once_across_a_failover() {
    const CLIENTS: usize = 4;
    const CALLS: usize = 15;
    run(async {
        let dir = tempfile::tempdir().expect("a folder");
        let mut mesh = Mesh::form_over(&binary(), dir.path(), 3, Link::round_trip_ms(20), patient)
            .await
            .expect("a mesh");
        all(&mesh.sql(0).await.expect("a session"), &[&setup()]).await;
        let leader = mesh
            .place(mesh.roles(0, None).await.expect("a leader").env_leader)
            .expect("a node");
        let addresses = [0, 1, 2].map(|place| mesh.node(place).http_addr());
        let (mesh, done) = (std::cell::RefCell::new(&mut mesh), Cell::new(0));
        let client = async |user: usize| {
            let mut numbers = vec![];
            for key in 0..CALLS {
                let body = json!({ "function": "count_up", "idempotency_key": key.to_string() });
                // Each call goes to all nodes at once, as after lost answers.
                let answers = loop {
                    let token = token(user);
                    let answers =
                        join_all(addresses.map(|at| post_as(at, "/call", &token, &body))).await;
                    let answers =
                        Vec::from_iter(answers.into_iter().flatten().filter(|of| of.status == 200));
                    if !answers.is_empty() {
                        break answers;
                    }
                };
                assert!(
                    answers.iter().all(|of| of.shown() == answers[0].shown()),
                    "{answers:?}"
                );
                numbers.push(answers[0].shown().parse::<usize>().expect("a number"));
                if done.replace(done.get() + 1) == CLIENTS * CALLS / 2 {
                    mesh.borrow_mut().node_mut(leader).kill9();
                }
            }
            numbers
        };
        let mut numbers = join_all((0..CLIENTS).map(client)).await.concat();
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(1..=CLIENTS * CALLS));
        let sql = mesh
            .into_inner()
            .sql((leader + 1) % 3)
            .await
            .expect("a session");
        assert_eq!(
            column(&sql, "select n from counter").await,
            (CLIENTS * CALLS).to_string()
        );
    });
}

#[test]
fn types_are_generated_for_the_functions_that_can_be_called() {
    run(async {
        let node = Node::start();
        node.sql_after(&setup()).await;
        let address = node.server.sql_addr().to_string();
        let types = |schema| {
            Command::new(binary())
                .args(["types", "--sql-addr", &address, "--schema", schema])
                .output()
                .expect("it runs")
        };
        let output = types("api");
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("api.twice is left out"),
            "{output:?}"
        );
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            include_str!("../../data/functions.ts.txt")
        );
        assert!(!types("missing").status.success());
    });
}

#[test]
fn the_rules_of_one_issuer_for_two_databases_have_their_own_options() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(&format!("{}; create database other", setup()))
            .await;
        let (at, other) = (
            node.server.http_addr(),
            json!({ "query": "select 5", "database": "other" }),
        );
        assert_eq!(
            post_as(at, "/sql", &token(7), &other)
                .await
                .expect("an answer")
                .shown(),
            "28000"
        );
        all(
            &sql,
            &[
                "create authentication rule 101 for role app_user in database other
            method jwt (issuer 'tests', audience 'app', key secret signing_key)",
                "drop authentication rule 100",
                "create authentication rule 100 for role app_user in database clusterd
            method jwt (issuer 'tests', audience 'app', key secret signing_key, max requests 9)",
            ],
        )
        .await;
        assert_eq!(
            post_as(at, "/sql", &token(7), &other)
                .await
                .expect("an answer")
                .shown(),
            "5"
        );
    });
}

#[test]
fn arguments_keep_their_digits_and_take_little_memory() {
    run(async {
        let node = Node::start();
        node.sql_after(&format!(
            "{}; create function api.exact(a numeric, b jsonb) returns text return a || ' ' || b;
            create function api.named(a regclass) returns text return a::text",
            setup()
        ))
        .await;
        let at = node.server.http_addr();
        let body = r#"{"function": "exact", "args": [12345678901234567890.10, [1.10]]}"#;
        let authorization = format!("Authorization: Bearer {}", token(7));
        let answer = post_text(at, "/call", &[&authorization], body)
            .await
            .expect("an answer");
        assert_eq!(answer.shown(), "12345678901234567890.10 [1.10]");
        assert_eq!(
            call(at, 7, json!({ "function": "named", "args": ["pg_class"] })).await,
            "0A000"
        );
        let deep = format!(
            r#"{{"function": "length", "args": [{}{}]}}"#,
            "[".repeat(100_000),
            "]".repeat(100_000)
        );
        let wide = format!(
            r#"{{"function": "length", "args": [{}0]}}"#,
            r#"{"":0},"#.repeat(600_000)
        );
        let before = node.server.resident_bytes().expect("the memory");
        for body in [deep, wide] {
            assert_eq!(
                post_text(at, "/call", &[&authorization], &body)
                    .await
                    .expect("an answer")
                    .shown(),
                "22023"
            );
        }
        assert!(node.server.resident_bytes().expect("the memory") < before + (64 << 20));
    });
}

#[test]
fn routines_that_are_not_inlined_keep_their_order() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(&setup()).await;
        all(&sql, &["insert into notes (owner, title, points) values (7, 'a', 2), (7, 'b', 1), (7, 'c', 3)",
            "create function api.definer() returns table (title text) stable security definer language sql
               as 'select title from notes order by points desc'",
            "create function api.block() returns setof text stable language plpgsql
               as 'begin return query select title from notes order by points desc; end'"]).await;
        for function in ["definer", "block"] {
            let mut client =
                LiveClient::connect(node.server.http_addr(), json!({ "token": token(7) }))
                    .await
                    .expect("a socket");
            client
                .subscribe_with(vec![json!({ "function": function, "sort_keys": true })])
                .await
                .expect("sent");
            let mut changes = client.sync().await.expect("rows").changes;
            changes.sort_by_key(|change| change.key.clone());
            assert_eq!(
                String::from_iter(changes.into_iter().flat_map(|change| change.row).flatten()),
                "cab",
                "{function}"
            );
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_user_stores_a_bounded_amount_of_answers() {
    run(async {
        let node = Node::start();
        let function =
            "create function api.long() returns text language sql as 'select repeat(''x'', 16000)'";
        node.sql_after(&format!(
            "{}; {function}",
            setup().replace("functions in", "max cpu percent 0, functions in")
        ))
        .await;
        let keyed = async |user, key: usize| {
            call(
                node.server.http_addr(),
                user,
                json!({ "function": "long", "idempotency_key": key.to_string() }),
            )
            .await
        };
        let mut key = 0;
        while keyed(7, key).await != "53400" {
            key += 1;
            assert!(key < 3000, "there is no limit");
        }
        assert!(key > 2000);
        assert_eq!(keyed(7, 0).await.len(), 16_000);
        assert_eq!(keyed(8, 0).await.len(), 16_000);
    });
}
