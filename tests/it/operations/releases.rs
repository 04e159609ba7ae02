//! Data directories that older releases wrote open whole, on one node and on three;
//! tests/data/make.sh has made them. Views that were stored by older releases get the results of
//! this one.

use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use harness::mesh::Mesh;
use harness::server::http_request;
use harness::{Launch, Server, Sql, jwt, sqlstate};
use repr::Level;
use tempfile::TempDir;

use crate::support::command::printed;
use crate::support::node::{Node, all, binary, column, patient, run};
use crate::support::wait::{soon, until};

const HOLD: &str = "CLUSTERD_HOLD_LEVEL";

/// What a release has left in `tests/data`.
pub struct Release {
    pub version: &'static str,
    pub level: u32,
    /// Those that follow the queries of all releases.
    queries: &'static str,
    answers: &'static str,
}

const V0_2_0: Release = Release {
    version: "0.2.0",
    level: 1,
    queries: include_str!("../../data/0.2.0/queries.sql"),
    answers: include_str!("../../data/0.2.0/answers"),
};

/// Its tables are in parts.
const V0_3_0: Release = Release {
    version: "0.3.0",
    level: 2,
    queries: include_str!("../../data/0.3.0/queries.sql"),
    answers: include_str!("../../data/0.3.0/answers"),
};

const V0_4_0: Release = Release {
    version: "0.4.0",
    level: 3,
    queries: include_str!("../../data/0.4.0/queries.sql"),
    answers: include_str!("../../data/0.4.0/answers"),
};

/// Those of earlier feature levels.
pub const RELEASES: [Release; Level::NEWEST.0 as usize] = [
    Release {
        version: "0.1.0",
        level: 0,
        queries: "",
        answers: include_str!("../../data/0.1.0/answers"),
    },
    V0_2_0,
    V0_3_0,
    V0_4_0,
];

impl Release {
    /// A temporary directory with the folder of this name in it.
    pub fn unpack(&self, name: &str) -> TempDir {
        unpack(&format!("{}/{name}", self.version))
    }

    /// All queries answer what the release answered.
    pub async fn compare(&self, server: &Server) {
        let sql = session(server).await;
        let mut found = String::new();
        let queries = include_str!("../../data/queries.sql").lines();
        for query in queries.chain(self.queries.lines()) {
            let rows = sql.rows(query).await.expect(query);
            for row in rows.rows() {
                let values: Vec<&str> = row.iter().map(|v| v.as_deref().unwrap_or("")).collect();
                found += &values.join("|");
                found.push('\n');
            }
        }
        for (line, expected) in found.lines().zip(self.answers.lines()) {
            assert_eq!(line, expected, "release {}", self.version);
        }
        assert_eq!(found.lines().count(), self.answers.lines().count());
    }

    /// The node stays at the level of this release.
    pub fn hold(&self, launch: Launch) -> Launch {
        launch.env(HOLD, &self.level.to_string())
    }
}

/// A temporary directory with the content of an archive in `tests/data`.
pub fn unpack(name: &str) -> TempDir {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data");
    let path = root.join(format!("{name}.tar.zst"));
    let packed = File::open(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let stream = ruzstd::decoding::StreamingDecoder::new(packed).expect("zstd");
    let dir = tempfile::tempdir().expect("a directory");
    tar::Archive::new(stream).unpack(&dir).expect("unpacked");
    dir
}

/// The feature level that a node uses.
pub fn level(server: &Server) -> u32 {
    // As `clusterd` without a password: the data of 0.2.0 trust no other role.
    let request = "GET /metrics HTTP/1.0\r\nauthorization: Basic Y2x1c3RlcmQ6\r\n\r\n";
    let (_, metrics) = http_request(server.http_addr(), request).expect("metrics");
    let mut lines = metrics.lines();
    let level = lines.find_map(|line| line.strip_prefix("clusterd_feature_level "));
    level.expect(&metrics).parse().expect("a number")
}

/// The addresses are in the data: one at a time on a machine has them, `tests/data/make.sh`
/// included.
fn take_addresses() -> File {
    let path = std::env::temp_dir().join("clusterd-127.0.47.lock");
    let file = File::create(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    file.lock().expect("the addresses are free");
    file
}

/// Starts what was node `number` of three, at the addresses that the other nodes know.
fn one_of_three(dir: &Path, number: u8) -> Launch {
    let at = |port| SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 47, number)), port);
    Launch::new(binary(), dir.join("three").join(format!("node{number}")))
        .sql_addr(at(6875))
        .http_addr(at(6876))
        .mesh_addr(at(2100))
}

async fn session(server: &Server) -> Sql {
    server.target().connect().await.expect("a session")
}

#[test]
#[ignore = "slow"]
fn the_data_of_a_single_node_open_whole() {
    for release in RELEASES {
        run(async {
            let dir = release.unpack("one");
            let launch = Launch::new(binary(), dir.path().join("one/node1"));
            let mut server = launch.start().expect("ready");
            release.compare(&server).await;
            let sql = session(&server).await;
            assert_eq!(column(&sql, "select * from sales.nothing").await, "7");
            let wide = "select count(*), sum(length(t)) from wide";
            assert_eq!(column(&sql, wide).await, "20|302000");
            sql.run("insert into orders (id, customer) values (1001, 'customer 1')")
                .await
                .expect("a write");
            // Once more, over what this release has written.
            server.kill9();
            let server = server.spawn_again();
            let mut server = server.expect("a process");
            server.wait_ready().expect("ready");
            let sql = session(&server).await;
            let view = "select orders from revenue where customer = 'customer 1'";
            assert_eq!(column(&sql, view).await, "69");
        });
    }
}

#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn the_data_of_three_nodes_open_whole() {
    let _addresses = take_addresses();
    for release in RELEASES {
        run(async {
            let dir = release.unpack("three");
            let start = |number| {
                patient(one_of_three(dir.path(), number))
                    .spawn()
                    .expect("a process")
            };
            let mut servers = [1, 2, 3].map(start);
            for server in &mut servers {
                server.wait_ready().expect("ready");
            }
            for server in &servers {
                release.compare(server).await;
            }
            let sql = session(&servers[0]).await;
            sql.run("insert into sales.nothing values (8)")
                .await
                .expect("a write");
            let sql = session(&servers[2]).await;
            soon(&sql, "select * from sales.nothing", "8").await;
        });
    }
}

/// A release opens a directory only if this is at most its level, or 1.
fn format_of(data_dir: &Path) -> u32 {
    let text = std::fs::read_to_string(data_dir.join("identity.toml")).expect("an identity");
    let format = text.lines().find_map(|line| line.strip_prefix("format = "));
    format.expect("a format").parse().expect("a number")
}

#[test]
fn a_directory_stays_open_to_its_release_until_the_level_rises() {
    for release in [V0_2_0, V0_3_0, V0_4_0] {
        run(async {
            let dir = release.unpack("one");
            let data_dir = dir.path().join("one/node1");
            let launch = Launch::new(binary(), &data_dir);
            let held = release.hold(launch.clone()).start().expect("ready");
            release.compare(&held).await;
            assert_eq!(level(&held), release.level);
            assert_eq!(format_of(&data_dir), release.level);
            drop(held);
            let _server = launch.start().expect("ready");
            assert_eq!(format_of(&data_dir), Level::NEWEST.0);
        });
    }
}

#[test]
fn backups_of_releases_come_back_with_their_rules() {
    for release in [V0_2_0, V0_3_0, V0_4_0] {
        run(async {
            let dir = release.unpack("backup");
            let path = |name: &str| dir.path().join(name).display().to_string();
            let (file, data_dir) = (path("backup/file"), path("restored"));
            printed(&[
                "restore",
                &file,
                "--data-dir",
                &data_dir,
                "--without-secrets",
            ]);
            let server = Launch::new(binary(), &data_dir).start().expect("ready");
            release.compare(&server).await;
            rules_hold(&session(&server).await).await;
        });
    }
}

#[test]
fn the_rules_of_release_0_2_0_hold_in_its_data_directory() {
    run(async {
        let dir = V0_2_0.unpack("one");
        let launch = Launch::new(binary(), dir.path().join("one/node1"));
        let server = launch.start().expect("ready");
        rules_hold(&session(&server).await).await;
        let post = |key: &str| {
            let head = "POST /api/webhook/clusterd/public/pushes HTTP/1.0\r\ncontent-length: 2";
            let request = format!("{head}\r\nx-key: {key}\r\n\r\n{{}}");
            let answer = http_request(server.http_addr(), &request);
            answer.expect("an answer").0
        };
        assert_eq!(post("battery staple"), 200);
        assert_ne!(post("another secret"), 200);
    });
}

#[test]
fn tokens_of_release_0_4_0_log_in_unless_their_key_is_public() {
    run(async {
        let dir = V0_4_0.unpack("one");
        let launch = Launch::new(binary(), dir.path().join("one/node1"));
        let server = launch.start().expect("ready");
        let target = server.target();
        let user = target.connect_as("app_user", Some(&jwt::token(7))).await;
        let visible = "select count(*), min(title) from card_titles";
        assert_eq!(
            column(&user.expect("a session"), visible).await,
            "30|Card 107"
        );

        let mut claims = jwt::claims(7);
        claims["iss"] = "careless".into();
        let token = jwt::signed_with_secret(&claims, b"https://127.0.0.1:1/.well-known/jwks.json");
        let refused = target.connect_as("app_user", Some(&token)).await.err();
        assert_eq!(sqlstate(&refused.expect("a refusal")), "55000");
    });
}

/// The constraints, sequences and privileges of `tests/data/0.2.0/setup.sql`, and its views follow
/// writes.
async fn rules_hold(sql: &Sql) {
    for (statement, state) in [
        ("insert into people (name) values ('')", "23514"),
        ("insert into people (name, rank) values ('di', 0)", "23514"),
        ("insert into people (name) values ('ANN')", "23505"),
        (
            "insert into people (name, mood) values ('di', 'odd')",
            "22P02",
        ),
        ("insert into pets (owner) values (99)", "23503"),
        ("insert into pets (owner, age) values (1, 10)", "23514"),
        ("delete from tree where id = 2", "23503"),
        ("set local role reader; delete from pets", "42501"),
        ("set local role reader; select from people", "00000"),
    ] {
        assert_eq!(sql.state(statement).await, state, "{statement}");
    }
    let added =
        "insert into people (name) values ('di') returning id > 3, mood, rank, loud, ticket > 120";
    assert_eq!(column(sql, added).await, "t|ok|5|DI|t");
    all(sql, &["delete from people where name = 'ann'"]).await;
    let counts = "select (select count(*) from ranked), (select n from rolled where sets = 3), (select count(*) from oldest), (select count(*) from tags)";
    assert_eq!(column(sql, counts).await, "8|8|4|0");
    let asked = "select name, top from asked order by name";
    assert_eq!(column(sql, asked).await, "bob|10 cy|11 di|NULL");
}

/// The views of schema `wrong`, and their right rows.
const CORRECTED: &[(&str, &str)] = &[
    ("coalesced", "5"),
    ("summed", "60"),
    ("doubled", "120"),
    ("indexed", "3"),
    ("guarded", "1|2 2|0 3|0"),
    ("newest", "2"),
    ("expanded", "a|1 a|2"),
    ("grouped", "10|10 10|NULL"),
    ("parsed", "2020-01-01 10:00:00.2"),
];

#[test]
#[ignore = "slow"]
fn views_that_release_0_2_0_has_planned_wrongly_become_right() {
    run(async {
        let dir = V0_2_0.unpack("one");
        let launch = Launch::new(binary(), dir.path().join("one/node1"));
        let server = launch.start().expect("ready");
        let sql = session(&server).await;
        for (view, rows) in CORRECTED {
            let query = format!("select * from wrong.{view} v order by v");
            soon(&sql, &query, rows).await;
        }
        all(&sql, &["insert into wrong.t values (4, 'a', 40, '7')"]).await;
        assert_eq!(column(&sql, "select n from wrong.doubled").await, "200");
    });
}

/// At level 0 plans name the functions of release 0.1.0, which took CET for a region with summer
/// time and sums of more than 38 digits for errors. Once the level has risen, the plans are made
/// again; until then the old ones answer.
#[test]
#[ignore = "slow"]
fn views_that_were_stored_at_an_older_level_become_right_while_they_are_read() {
    run(async {
        let mut node = Node::start_with(|launch| launch.env(HOLD, "0"));
        let sql = node
            .sql_after(
                "create table moments (t timestamptz, n numeric);
                 insert into moments values ('2024-07-01 12:00+00', 1);
                 create materialized view central as select t at time zone 'CET' as cet from moments;
                 create materialized view late as select count(*) as n from central where cet > '2024-07-01 13:30';
                 create materialized view total as select sum(n) as n from moments",
            )
            .await;
        let (cet, late) = ("select cet from central", "select n from late");
        let (old, new) = ("2024-07-01 14:00:00", "2024-07-01 13:00:00");
        assert_eq!(column(&sql, cet).await, old);
        assert_eq!(column(&sql, late).await, "1");

        let newer = node.server.launch().clone().env(HOLD, "1");
        node.server.kill9();
        node.server = newer.start().unwrap_or_else(|error| panic!("{error}"));
        let sql = node.sql().await;
        // A read that fails ends the test.
        until("the view is planned again", async || {
            let found = column(&sql, cet).await;
            assert!(found == old || found == new, "{found}");
            column(&sql, late).await;
            found == new
        })
        .await;
        until("what reads the view is planned again", async || {
            assert_eq!(column(&sql, cet).await, new);
            column(&sql, late).await == "0"
        })
        .await;

        sql.run("insert into moments values ('2024-01-01 12:00+00', 1e50)")
            .await
            .expect("a large number");
        assert_eq!(
            column(&sql, "select cet from central order by cet").await,
            format!("2024-01-01 13:00:00 {new}")
        );
        let sum = format!("1{}1", "0".repeat(49));
        soon(&sql, "select n from total", &sum).await;
    });
}

/// The first view in the order of creation cannot take over for an hour.
#[test]
#[ignore = "slow"]
fn a_view_that_retains_history_does_not_delay_the_replans_of_others() {
    run(async {
        let mut node = Node::start_with(|launch| V0_2_0.hold(launch));
        let sql = node
            .sql_after(
                "create table t (id int primary key, f float8);
                 insert into t values (1, -1e16), (2, 1), (3, 1e16);
                 create materialized view kept with (retain history for '1 hour') as select sum(f) from t;
                 create materialized view later as select sum(f) from t",
            )
            .await;
        assert_eq!(column(&sql, "table later").await, "0");
        let before = column(&sql, "select mz_now()").await;

        let newer = node.server.launch().clone().env(HOLD, "2");
        node.server.kill9();
        node.server = newer.start().unwrap_or_else(|error| panic!("{error}"));
        let sql = node.sql().await;
        soon(&sql, "table later", "1").await;
        let past = format!("select * from kept as of {before}");
        assert_eq!(column(&sql, &past).await, "0");
        all(
            &sql,
            &["alter materialized view kept reset (retain history)"],
        )
        .await;
        soon(&sql, "table kept", "1").await;
    });
}

/// ENV's leader has already examined the plans when the last node raises the level.
#[test]
#[ignore = "slow"]
fn views_become_right_after_an_upgrade_node_by_node() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let held = |launch| V0_2_0.hold(patient(launch));
        let mesh = Mesh::form_with(&binary(), dir.path(), 3, held).await;
        let mut mesh = mesh.unwrap_or_else(|error| panic!("{error}"));
        let table = "create table t (f float8); insert into t values (-1e16), (1), (1e16)";
        all(&mesh.sql(0).await.expect("a session"), &[table]).await;
        for place in 0..3 {
            mesh.node_mut(place).terminate();
            if place == 2 {
                let sql = mesh.sql(0).await.expect("a session");
                all(
                    &sql,
                    &["create materialized view m as select sum(f) from t"],
                )
                .await;
                assert_eq!(column(&sql, "table m").await, "0");
            }
            let newer = |launch: Launch| launch.env(HOLD, "2");
            mesh.spawn_changed(place, newer).expect("a process");
            mesh.wait_ready(Duration::from_secs(60)).expect("ready");
        }
        soon(&mesh.sql(0).await.expect("a session"), "table m", "1").await;
    });
}

#[test]
fn a_partial_index_of_level_2_serves_new_views() {
    run(async {
        let mut node = Node::start_with(|launch| launch.env("CLUSTERD_HOLD_LEVEL", "2"));
        node.sql_after(
            "create table b (kind text, ref text); insert into b values ('pay', '1');
            create index on b ((ref::int)) where kind = 'pay'",
        )
        .await;
        node.server.kill9();
        node.server = node
            .server
            .launch()
            .clone()
            .args(&["--hold-level", "3"])
            .start()
            .expect("a node");
        let sql = node.sql().await;
        until("the level has risen", async || {
            sql.run("create view v as table mz_internal.mz_view_errors")
                .await
                .is_ok()
        })
        .await;
        sql.run(
            "create materialized view m as select * from b where kind = 'pay' and ref::int = 1",
        )
        .await
        .unwrap();
        assert_eq!(column(&sql, "table m").await, "pay|1");
    });
}
