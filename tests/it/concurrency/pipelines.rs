//! Pipelines and query strings through a follower, which runs them before it has asked the leader.

use std::time::{Duration, Instant};

use harness::mesh::Mesh;
use harness::mesh::link::Link;
use harness::wire::{Message, Raw, cstr, frame};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::concurrency::locks::{SOON, waiting};
use crate::concurrency::write_locks::must;
use crate::support::mesh::form;
use crate::support::node::{Node, binary, column, patient, run};
use crate::support::wait::soon;

const TABLE: &str = "create table t (k int primary key, v int check (v >= 0)); \
                     insert into t select k, 0 from generate_series(1, 100) k";
const FAILED_SPECULATIONS: &str = "clusterd_failed_speculations_total";

fn parse(name: &str, text: &str) -> Vec<u8> {
    frame(b'P', &[cstr(name), cstr(text), vec![0, 0]].concat())
}

/// Binds a statement without parameters, describes it and executes it.
fn execute(name: &str) -> Vec<u8> {
    let bind = frame(b'B', &[cstr(""), cstr(name), vec![0; 6]].concat());
    [bind, frame(b'D', b"P\0"), frame(b'E', &[0; 5])].concat()
}

fn unnamed(text: &str) -> Vec<u8> {
    [parse("", text), execute("")].concat()
}

fn add(key: u32) -> String {
    format!("update t set v = v + 1 where k = {key}")
}

fn send(raw: &mut Raw, messages: &[u8]) {
    raw.bytes(&[messages, &frame(b'S', &[])].concat())
        .expect("a connection");
}

fn pipeline(raw: &mut Raw, messages: &[u8]) -> Vec<Message> {
    send(raw, messages);
    raw.until(b'Z').expect("an answer")
}

/// The number of completed statements, and the SQLSTATEs of the errors.
fn summary(answers: &[Message]) -> (usize, Vec<String>) {
    let with_tag = |tag| answers.iter().filter(move |answer| answer.tag == tag);
    let states = with_tag(b'E').filter_map(|error| error.field(b'C'));
    (with_tag(b'C').count(), states.collect())
}

/// The places of ENV's leader and of a follower.
async fn places(mesh: &Mesh) -> (usize, usize) {
    let leader = mesh.roles(0, None).await.expect("a leader").env_leader;
    let leader = mesh.place(leader).expect("a node of the mesh");
    (leader, (leader + 1) % 3)
}

fn connect(mesh: &Mesh, place: usize) -> Raw {
    Raw::session(mesh.node(place).sql_addr()).expect("a session")
}

#[test]
#[ignore = "slow"]
fn a_hundred_statements_share_their_round_trips_and_leave_no_gaps() {
    const ROUND_TRIP: Duration = Duration::from_millis(200);
    run(async {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mesh = Mesh::form_over(&binary(), dir.path(), 3, Link::default(), patient).await;
        let mesh = mesh.expect("a mesh");
        let (leader, follower) = places(&mesh).await;
        let sql = mesh.sql(leader).await.expect("a session");
        must(
            &sql,
            &format!("{TABLE}; create table numbered (id serial, v int)"),
        )
        .await;
        let mut raw = connect(&mesh, follower);
        mesh.relay().set_all(Link::default().delay(ROUND_TRIP / 2));
        let updates = Vec::from_iter((1..=100).flat_map(|key| unnamed(&add(key))));
        let inserts = unnamed("insert into numbered (v) values (1)").repeat(100);
        for before in [
            "",
            "begin",
            "set clusterd.isolation = 'read committed'; begin",
        ] {
            for messages in [&updates, &inserts] {
                raw.query(before).expect("an answer");
                let began = Instant::now();
                assert_eq!(summary(&pipeline(&mut raw, messages)), (100, vec![]));
                // A statement at a time would take a hundred.
                assert!(
                    began.elapsed() < 40 * ROUND_TRIP,
                    "{before}: {:?}",
                    began.elapsed()
                );
                raw.query("commit").expect("an answer");
            }
        }
        assert_eq!(column(&sql, "select sum(v) from t").await, "300");
        let next = "insert into numbered (v) values (1) returning id";
        assert_eq!(column(&sql, next).await, "301");
    });
}

#[test]
fn a_pipeline_that_meets_a_lock_or_an_error_answers_each_message_once() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let (leader, follower) = places(&mesh).await;
        let holder = mesh.sql(leader).await.expect("a session");
        must(&holder, TABLE).await;
        let mut raw = connect(&mesh, follower);
        let named = |key| {
            [
                parse(&format!("s{key}"), &add(key)),
                execute(&format!("s{key}")),
            ]
            .concat()
        };

        must(&holder, "begin; update t set v = 10 where k = 3").await;
        send(&mut raw, &Vec::from_iter((1..=5).flat_map(named)));
        waiting(&holder, 1).await;
        must(&holder, "commit").await;
        assert_eq!(summary(&raw.until(b'Z').expect("an answer")), (5, vec![]));
        assert_eq!(column(&holder, "select sum(v) from t").await, "15");
        assert!(mesh.metric(follower, FAILED_SPECULATIONS) > Some(0.0));

        let failing = |key| match key {
            55 => unnamed("update t set v = -1 where k = 55"),
            key => named(key),
        };
        let answers = pipeline(&mut raw, &Vec::from_iter((6..=100).flat_map(failing)));
        assert_eq!(summary(&answers), (49, vec!["23514".to_owned()]));
        assert_eq!(column(&holder, "select sum(v) from t").await, "15");
        // Statements that were prepared before the error exist, and later ones do not.
        let answers = pipeline(&mut raw, &[execute("s54"), execute("s56")].concat());
        assert_eq!(summary(&answers), (1, vec!["26000".to_owned()]));

        must(&holder, "begin; update t set v = 10 where k = 2").await;
        send(&mut raw, &[execute("s1"), execute("s2")].concat());
        waiting(&holder, 1).await;
        must(
            &holder,
            "select pg_cancel_backend(pid) from pg_locks where not granted",
        )
        .await;
        assert_eq!(summary(&raw.until(b'Z').expect("an answer")).1, ["57014"]);
        must(&holder, "rollback").await;
        assert_eq!(column(&holder, "select sum(v) from t").await, "15");
        // A follower does not wait until the leader has heard of a release.
        soon(&holder, "select count(*) from pg_locks", "0").await;
    });
}

#[test]
fn a_long_query_does_not_keep_the_earlier_locks_of_its_request_deferred() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let (leader, follower) = places(&mesh).await;
        let sql = mesh.sql(leader).await.expect("a session");
        must(&sql, TABLE).await;
        let endless = "select sum((i + j) % 7) from generate_series(1, 100000) i, generate_series(1, 100000) j";
        let mut raw = connect(&mesh, follower);
        send(&mut raw, &[unnamed(&add(1)), unnamed(endless)].concat());
        let first_free = "update t set v = v
            where k = (select k from t order by k limit 1 for update skip locked) returning k";
        let found = sql.wait_for(first_free, SOON, |k| k == "2").await;
        found.expect("a lock of the first row");
        let cancel =
            "select pg_cancel_backend(pid) from pg_stat_activity where query like 'select sum%'";
        sql.wait_for(cancel, SOON, |done| done == "t")
            .await
            .expect("a running query");
        assert_eq!(summary(&raw.until(b'Z').expect("an answer")).1, ["57014"]);
    });
}

#[test]
fn a_pipeline_that_fails_does_not_use_up_a_small_sequence() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let (leader, follower) = places(&mesh).await;
        let sql = mesh.sql(leader).await.expect("a session");
        let setup = "create sequence s maxvalue 100;
            create table numbered (id int default nextval('s') check (id <> 5), v int)";
        must(&sql, setup).await;
        let inserts = unnamed("insert into numbered (v) values (1)").repeat(100);
        let answers = pipeline(&mut connect(&mesh, follower), &inserts);
        assert_eq!(summary(&answers), (4, vec!["23514".to_owned()]));
        assert_eq!(column(&sql, "select nextval('s')").await, "6");
    });
}

#[test]
#[ignore = "slow"]
fn a_pipeline_may_write_more_than_its_session_can_hold() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let (_, follower) = places(&mesh).await;
        let mut raw = connect(&mesh, follower);
        let setup = "create table wide (v text); set clusterd.memory_limit = '32MB'";
        assert_eq!(summary(&raw.query(setup).expect("an answer")), (2, vec![]));
        raw.query("begin").expect("an answer");
        let inserts = unnamed("insert into wide values (repeat('x', 100000))").repeat(10);
        for _ in 0..50 {
            assert_eq!(summary(&pipeline(&mut raw, &inserts)), (10, vec![]));
        }
        assert_eq!(
            summary(&raw.query("commit").expect("an answer")),
            (1, vec![])
        );
        let sql = mesh.sql(follower).await.expect("a session");
        assert_eq!(column(&sql, "select count(*) from wide").await, "500");
    });
}

/// A lone node never speculates, so its answers are the reference.
#[test]
fn a_lagging_follower_answers_random_requests_like_a_lone_node() {
    run(async {
        let (node, (mesh, _dir)) = (Node::start(), form(3).await);
        let (leader, follower) = places(&mesh).await;
        let lone = || Raw::session(node.server.sql_addr()).expect("a session");
        let mut others = [lone(), connect(&mesh, leader)];
        let setup = "create table t (k int primary key, v int check (v >= 0)); \
                     create table child (k int references t on delete cascade)";
        for other in &mut others {
            assert_eq!(
                summary(&other.query(setup).expect("an answer")),
                (2, vec![])
            );
        }
        (mesh.order(follower, "set lane=raft direction=in delay_ms=15..15")).expect("a fault");
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..RANDOM_SESSIONS {
            // The follower is asked first: it would catch up while the lone node answers.
            let mut sessions = [connect(&mesh, follower), lone()];
            let mut sent = vec![];
            for _ in 0..2 {
                let change = random_write(&mut random);
                others
                    .iter_mut()
                    .for_each(|other| drop(other.query(&change).expect("an answer")));
                sent.push(format!("other session: {change}"));
                let mut requests = Vec::from_iter((0..2).map(|_| random_request(&mut random)));
                requests.push(Request::String(vec!["commit".to_owned()]));
                for request in requests {
                    sent.push(format!("{request:?}"));
                    let [got, expected] = sessions.each_mut().map(|raw| request.run(raw));
                    assert_eq!(got, expected, "{sent:#?}");
                }
            }
        }
        assert!(mesh.metric(follower, FAILED_SPECULATIONS) > Some(0.0));
    });
}

const RANDOM_SESSIONS: usize = 40;

#[derive(Debug)]
enum Request {
    String(Vec<String>),
    /// Each statement has a name, which may be empty or taken.
    Pipeline(Vec<(&'static str, String)>),
}

impl Request {
    /// The answers, without the positions and the objects that errors name.
    fn run(&self, raw: &mut Raw) -> Vec<String> {
        let answers = match self {
            Request::String(statements) => raw.query(&statements.join("; ")).expect("an answer"),
            Request::Pipeline(statements) => {
                let messages =
                    |(name, text): &(&str, String)| [parse(name, text), execute(name)].concat();
                pipeline(raw, &Vec::from_iter(statements.iter().flat_map(messages)))
            }
        };
        let shown = |answer: &Message| match answer.tag {
            b'E' => format!("error {:?}", answer.field(b'C')),
            b'T' => "description".to_owned(),
            tag => format!("{} {}", char::from(tag), answer.body.escape_ascii()),
        };
        answers.iter().map(shown).collect()
    }
}

fn random_request(random: &mut StdRng) -> Request {
    let count = random.random_range(1..6);
    let statements = Vec::from_iter((0..count).map(|_| random_statement(random)));
    if random.random() {
        return Request::String(statements);
    }
    let name = |text| {
        (
            ["a", "b", "c"]
                .get(random.random_range(0..24))
                .copied()
                .unwrap_or(""),
            text,
        )
    };
    Request::Pipeline(statements.into_iter().map(name).collect())
}

fn random_statement(random: &mut StdRng) -> String {
    const OTHERS: [&str; 11] = [
        "begin",
        "begin read only",
        "set clusterd.isolation = 'read committed'",
        "commit",
        "savepoint s",
        "rollback to s",
        "select * from t order by k",
        "select count(*) from child",
        "select count(*) from pg_class where relname = 't'",
        "select set_config('application_name', count(*)::text, false) from t",
        "select repeat('x', 30000) from t",
    ];
    match random.random_range(0..20) {
        0..6 => OTHERS[random.random_range(0..OTHERS.len())].to_owned(),
        6 | 7 => format!(
            "do $$ begin {}; begin {}; exception when others then raise notice '%', sqlstate; end; end $$",
            random_write(random),
            random_write(random)
        ),
        _ => random_write(random),
    }
}

fn random_write(random: &mut StdRng) -> String {
    let key = random.random_range(1..4);
    match random.random_range(0..10) {
        0 | 1 => add(key),
        2 => format!("update t set v = v - 1 where k = {key}"),
        3 => format!("update t set v = (select sum(v) % 7 from t) where k = {key}"),
        4 => format!("insert into t values ({key}, 0)"),
        5 | 6 => {
            format!("insert into t values ({key}, 1) on conflict (k) do update set v = t.v + 2")
        }
        7 => format!("delete from t where k = {key}"),
        8 => format!("insert into child values ({key})"),
        _ => "delete from child".to_owned(),
    }
}
