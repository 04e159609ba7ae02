//! Authentication rules, access tokens, the Unix socket, and nodes that serve more than loopback.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use harness::server::{Server, http_request};
use harness::wire::{Raw, cstr, startup};
use harness::{Launch, Sql, Target, sqlstate};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_postgres::NoTls;

use crate::access::keys::found_in;
use crate::access::rights::all;
use crate::access::tls::client::Tls;
use crate::clients::proxies::{PROXY, connection, header};
use crate::support::mesh::form;
use crate::support::node::{Node, binary, column, refusal, run};
use crate::support::wait::{said, soon, until};

const HERE: Ipv4Addr = Ipv4Addr::LOCALHOST;
const OFFICE: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 5);
/// What a client without a password does when it is asked for one.
const GIVES_UP: &str = "connection";

/// "in", or the SQLSTATE of the refusal.
async fn try_over(stream: TcpStream, mut at: Target, who: &str, password: Option<&str>) -> String {
    let (user, database) = who.split_once('/').unwrap_or((who, "clusterd"));
    (at.user, at.dbname) = (user.to_owned(), database.to_owned());
    let mut config = at.config();
    if let Some(password) = password {
        config.password(password);
    }
    match config.connect_raw(stream, NoTls).await {
        Ok(_) => "in".to_owned(),
        Err(error) => sqlstate(&error),
    }
}

/// `who`: a role, and after a slash a database.
async fn try_from(from: Ipv4Addr, node: &Server, who: &str, password: Option<&str>) -> String {
    let stream = connection(from, node.sql_addr()).await;
    try_over(stream, node.target(), who, password).await
}

/// Status and body of a POST /sql.
fn post(at: SocketAddr, authorization: &str, query: &str) -> (u16, String) {
    let body = format!(r#"{{"query": "{query}", "database": "clusterd"}}"#);
    let request = format!(
        "POST /sql HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/json\r\nauthorization: {authorization}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    http_request(at, &request).expect("an answer")
}

fn metrics(at: SocketAddr, authorization: &str) -> u16 {
    let request = format!(
        "GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\nauthorization: {authorization}\r\n\r\n"
    );
    http_request(at, &request).expect("an answer").0
}

#[test]
#[cfg(target_os = "linux")]
fn the_lowest_matching_rule_decides_on_every_node() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let admin = mesh.sql(0).await.expect("a session");
        all(
            &admin,
            &[
                "alter role clusterd password 'x'",
                "create role staff",
                "create role ann login password 'a' in role staff",
                "create role bob login password 'b'",
                "create database shop",
                "create authentication rule 30 from '127.0.1.0/24' method reject",
                "create authentication rule 10 for role staff from '127.0.1.0/24' method trust",
                "create authentication rule 20 for role bob in database shop from '127.0.1.5' without tls method password",
                "create authentication rule 40 for role ann method certificate",
            ],
        )
        .await;
        let node = mesh.node(1);
        for (from, who, password, wanted) in [
            (OFFICE, "ann", None, "in"),
            (HERE, "ann", Some("a"), "28000"),
            (OFFICE, "bob/shop", Some("b"), "in"),
            (OFFICE, "bob/shop", Some("a"), "28P01"),
            (OFFICE, "bob/shop", None, GIVES_UP),
            (OFFICE, "bob", Some("b"), "28000"),
            (OFFICE, "nobody", None, "28000"),
            (HERE, "bob", Some("b"), "in"),
        ] {
            let got = try_from(from, node, who, password).await;
            assert_eq!(got, wanted, "{who} from {from}");
        }
        said(node, "authentication rule 30 (reject)");
        // ann:a and ann:b. Where a password does not count, it cannot be tried either.
        for credentials in ["Basic YW5uOmE=", "Basic YW5uOmI="] {
            let (_, body) = post(node.http_addr(), credentials, "select 1");
            assert!(body.contains("certificate authentication failed"), "{body}");
        }
        let rules = "select line_number, type, database, user_name, address, netmask, auth_method from pg_hba_file_rules order by 1";
        assert_eq!(
            column(&admin, rules).await,
            "10|host|{all}|{+staff}|127.0.1.0|255.255.255.0|trust \
             20|hostnossl|{shop}|{+bob}|127.0.1.5|255.255.255.255|scram-sha-256 \
             30|host|{all}|{all}|127.0.1.0|255.255.255.0|reject \
             40|all|{all}|{+ann}|all|NULL|cert"
        );
        for (statement, refused) in [
            ("create authentication rule 10 method trust", "42710"),
            ("create authentication rule one method trust", "42601"),
            ("create authentication rule 1 method md5", "42601"),
            ("create authentication rule 1 method peer", "22023"),
            (
                "create authentication rule 1 from local with tls method trust",
                "22023",
            ),
            (
                "create authentication rule 1 from '10.0.0.1/8' method trust",
                "22P02",
            ),
            (
                "create authentication rule 1 for role nobody method trust",
                "42704",
            ),
            (
                "create authentication rule 1 in database none method trust",
                "3D000",
            ),
            ("drop authentication rule 1", "42704"),
            ("set role bob; drop authentication rule 30", "42501"),
            (
                "set role bob; create authentication rule 1 method trust",
                "42501",
            ),
            ("set role bob; select * from pg_hba_file_rules", "42501"),
        ] {
            let found = refusal(&admin, statement).await;
            assert!(found.starts_with(refused), "{statement}: {found}");
        }

        // Nobody else can change whom a rule matches, for example to log in as a superuser.
        all(
            &admin,
            &[
                "create role boss createrole",
                "grant staff to boss with admin option",
                "alter database shop owner to boss",
            ],
        )
        .await;
        for statement in [
            "grant staff to clusterd",
            "grant ann to clusterd",
            "create role twin in role staff role clusterd",
            "revoke staff from ann",
            "drop role staff",
        ] {
            let found = refusal(&admin, &format!("set role boss; {statement}")).await;
            assert!(
                found.contains("whom an authentication rule matches"),
                "{statement}: {found}"
            );
        }
        all(&admin, &["set role boss"]).await;
        assert!(
            refusal(&admin, "drop database shop")
                .await
                .starts_with("42501")
        );
        all(&admin, &["reset role"]).await;

        // A rule goes with its role or database, instead of matching everybody.
        all(
            &admin,
            &[
                "drop role staff",
                "drop database shop",
                "drop authentication rule 40",
                "drop authentication rule if exists 40",
            ],
        )
        .await;
        let numbers = "select line_number from pg_hba_file_rules";
        assert_eq!(column(&admin, numbers).await, "30");
        let event =
            "select details from mz_audit_events where event_type = 'drop' and object_name = '10'";
        assert_eq!(
            column(&admin, event).await,
            "for role staff from 127.0.1.0/24 method trust"
        );
        assert_eq!(try_from(OFFICE, mesh.node(2), "ann", None).await, "28000");
        assert_eq!(try_from(HERE, mesh.node(2), "ann", Some("a")).await, "in");
    });
}

async fn token(sql: &Sql, statement: &str) -> String {
    format!("Bearer {}", column(sql, statement).await)
}

#[test]
#[ignore = "slow"]
fn a_token_stands_for_its_role_until_it_is_dropped() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let admin = mesh.sql(0).await.expect("a session");
        all(
            &admin,
            &[
                "alter role clusterd password 'x'",
                "create role app login",
                "create role ann login password 'a'",
                "create table t (a int)",
            ],
        )
        .await;
        let at = mesh.node(1).http_addr();
        let app = token(&admin, "create access token web for role app").await;
        let (status, body) = post(at, &app, "select current_user");
        assert!(status == 200 && body.contains(r#"[["app"]]"#), "{body}");
        assert!(post(at, &app, "select * from t").1.contains("42501"));
        assert_eq!(metrics(at, &app), 200);
        for wrong in [&format!("{app}x"), "Bearer of-another-system", "Bearer"] {
            assert_eq!(post(at, wrong, "select 1").0, 401, "{wrong}");
            assert_eq!(metrics(at, wrong), 401, "{wrong}");
        }
        let secret = app.strip_prefix("Bearer clusterd_").expect("a token");
        for node in [mesh.node(0), mesh.node(1)] {
            assert_eq!(found_in(node.data_dir(), secret.as_bytes()), 0);
            assert!(!node.output().contains(secret));
        }

        // A role makes and sees only its own, also by the extended protocol.
        let ann = mesh.node(2).target().connect_as("ann", Some("a")).await;
        let ann = ann.expect("a session");
        let own = ann.client().query_one("create access token web", &[]).await;
        let own = format!("Bearer {}", own.expect("a token").get::<_, &str>(0));
        assert_eq!(post(at, &own, "select 1").0, 200);
        let listed = "select role, name from mz_access_tokens order by 1";
        assert_eq!(column(&ann, listed).await, "ann|web");
        assert_eq!(column(&admin, listed).await, "ann|web app|web");
        for (statement, refused) in [
            ("create access token web", "42710"),
            ("create access token x for role app", "42501"),
            ("drop access token web for role app", "42501"),
            ("create access token x valid for 'soon'", "22"),
            ("drop access token x", "42704"),
            ("begin; create access token x", "25001"),
        ] {
            let found = refusal(&ann, statement).await;
            assert!(found.starts_with(refused), "{statement}: {found}");
        }
        all(&admin, &["alter role ann valid until '2000-01-01'"]).await;
        assert_eq!(post(at, &own, "select 1").0, 401);
        let short = "create access token short for role app valid for '1 second'";
        let short = token(&admin, short).await;
        until("it expires", async || post(at, &short, "select 1").0 == 401).await;

        // What runs with a token ends with it.
        all(&admin, &["select pg_advisory_lock(1)"]).await;
        let waits = app.clone();
        let waits = std::thread::spawn(move || post(at, &waits, "select pg_advisory_lock(1)"));
        soon(
            &admin,
            "select count(*) from pg_locks where not granted",
            "1",
        )
        .await;
        all(&admin, &["drop access token web for role app"]).await;
        let (_, body) = waits.join().expect("an answer");
        assert!(body.contains("57P01"), "{body}");
        assert_eq!(post(mesh.node(2).http_addr(), &app, "select 1").0, 401);
        let events = "select event_type, object_name, details from mz_audit_events where object_type = 'access token' order by id desc limit 1";
        assert_eq!(column(&admin, events).await, "drop|web|for app");
    });
}

async fn try_socket(dir: &Path, node: &Server, user: &str, password: Option<&str>) -> String {
    let mut config = tokio_postgres::Config::new();
    config.host_path(dir).port(node.sql_addr().port());
    config.user(user).dbname("clusterd");
    if let Some(password) = password {
        config.password(password);
    }
    let (client, connection) = match config.connect(NoTls).await {
        Ok(both) => both,
        Err(error) => return sqlstate(&error),
    };
    drop(tokio::spawn(connection));
    let who = "select current_user::text from pg_stat_activity where pid = pg_backend_pid() and client_addr is null";
    client.query_one(who, &[]).await.expect("a row").get(0)
}

#[test]
fn the_unix_socket_knows_the_account_and_lets_the_owner_in() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let (dir, own) = (dir.path(), whoami::username().expect("an account"));
        let path = dir.to_str().expect("a path");
        let mut node = Node::start_with(|launch| launch.args(&["--socket-dir", path]));
        said(&node.server, "every client on this machine has full access");
        let sql = node.sql().await;
        let create = "create role app login password 'a'";
        all(&sql, &[create, "alter role clusterd password 'x'"]).await;
        // A killed node leaves its socket behind.
        node.crash();
        let at = &node.server;
        assert_eq!(try_from(HERE, at, &own, None).await, GIVES_UP);
        assert_eq!(try_socket(dir, at, &own, None).await, own);
        assert_eq!(try_socket(dir, at, "app", None).await, GIVES_UP);
        assert_eq!(try_socket(dir, at, "app", Some("a")).await, "app");

        let sql = at.target().connect_as("clusterd", Some("x")).await;
        let rules = [
            "create authentication rule 1 for role app from local method peer",
            "create authentication rule 2 method reject",
        ];
        all(&sql.expect("a session"), &rules).await;
        assert_eq!(try_socket(dir, at, "app", Some("a")).await, "28000");
        assert_eq!(try_from(HERE, at, "clusterd", Some("x")).await, "28000");
        assert_eq!(try_socket(dir, at, "clusterd", None).await, "clusterd");
        node.server.terminate().expect("it ends");
        assert_eq!(std::fs::read_dir(dir).expect("a directory").count(), 0);
    });
}

#[test]
#[cfg(target_os = "linux")]
fn a_public_address_needs_passwords_and_tls_unless_it_is_called_insecure() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let private = Launch::new(binary(), dir.path().join("data"));
        let everywhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, private.sql_address().port()));
        let public = private.clone().sql_addr(everywhere);
        let refusal = || public.start().map(drop).expect_err("refused").to_string();
        assert!(refusal().contains("--insecure"));
        assert!(!dir.path().join("data").exists());
        let node = private.start().expect("a node");
        // The first password does not depend on what sessions may do.
        let sql = node.target().connect().await.expect("a session");
        all(
            &sql,
            &["alter role all set default_transaction_read_only = on"],
        )
        .await;
        drop(node);
        assert!(refusal().contains("--password-file"), "also with data");

        let file = dir.path().join("password");
        std::fs::write(&file, "it's secret\n").expect("written");
        let flags = ["--password-file", file.to_str().expect("a path")];
        let node = public.clone().args(&flags).start().expect("a node");
        let at = private.sql_address();
        let enter = async |stream, password| {
            try_over(stream, Target::clusterd(at), "clusterd", password).await
        };
        let right = Some("it's secret");
        assert_eq!(enter(connection(HERE, at).await, None).await, GIVES_UP);
        assert_eq!(enter(connection(HERE, at).await, right).await, "in");
        let sql = Target::clusterd(at).connect_as("clusterd", right).await;
        all(
            &sql.expect("a session"),
            &[
                "set default_transaction_read_only = off",
                "alter role clusterd password 'new'",
            ],
        )
        .await;
        drop(node);

        // The file does not replace a password, and the address no longer needs the file.
        drop(public.clone().args(&flags).start().expect("a node"));
        let node = public.args(&["--proxy-protocol-from", "127.0.0.9"]).start();
        let node = node.expect("a node");
        let remote = async || {
            let mut stream = connection(PROXY, at).await;
            let header = header(Ipv4Addr::new(192, 0, 2, 7));
            stream.write_all(&header).await.expect("sent");
            stream
        };
        assert_eq!(enter(remote().await, Some("new")).await, "28000");
        said(&node, "the connection has no TLS");
        let mut config = Target::clusterd(at).config();
        let encrypted = config
            .password("new")
            .connect_raw(remote().await, Tls::trusting_all());
        assert!(encrypted.await.is_ok());
    });
}

/// The load balancer may be on the same machine, and so may whoever has got past it.
#[test]
fn a_node_behind_a_load_balancer_does_not_trust_loopback() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--proxy-protocol-from", "127.0.0.9"]));
        assert_eq!(
            try_from(HERE, &node.server, "clusterd", None).await,
            GIVES_UP
        );
        assert_eq!(node.server.http("/metrics").expect("an answer").0, 401);
    });
}

#[test]
fn scram_messages_out_of_order_are_refused() {
    run(async {
        let node = Node::start();
        all(&node.sql().await, &["alter role clusterd password 'x'"]).await;
        let first = b"n,,n=,r=abcdefghijklmnop";
        let length = u32::try_from(first.len()).expect("short").to_be_bytes();
        let initial = [&cstr("SCRAM-SHA-256")[..], &length, first].concat();
        let last = b"c=biws,r=abcdefghijklmnop,p=AAAA".to_vec();
        let query = cstr("select 1");
        for messages in [
            vec![(b'Q', &query)],
            vec![(b'p', &last)],
            vec![(b'p', &initial), (b'p', &initial)],
            vec![(b'p', &initial), (b'Q', &query)],
        ] {
            let mut raw = Raw::open(node.server.sql_addr()).expect("a connection");
            raw.bytes(&startup(&[("user", "clusterd")])).expect("sent");
            for (tag, body) in &messages {
                assert_eq!(raw.read().expect("a request").tag, b'R');
                raw.send(*tag, body).expect("sent");
            }
            let code = raw.read().expect("an answer").field(b'C');
            assert_eq!(code.as_deref(), Some("08P01"), "{messages:?}");
        }
        said(&node.server, "expected SASLResponse");
    });
}

#[test]
fn a_database_can_be_closed_to_new_sessions() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create database shop; alter database shop allow_connections false")
            .await;
        let enter = async || try_from(HERE, &node.server, "clusterd/shop", None).await;
        assert_eq!(enter().await, "55000");
        let open = "select datname from pg_database where datallowconn";
        assert_eq!(column(&sql, open).await, "clusterd");
        let own = refusal(&sql, "alter database clusterd allow_connections false").await;
        assert!(own.starts_with("22023"), "{own}");
        all(&sql, &["alter database shop with allow_connections = true"]).await;
        assert_eq!(enter().await, "in");
    });
}
