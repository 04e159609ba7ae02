//! Passwords: logins through each node, and the changes that end a session.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use harness::server::http_post_json;
use harness::{Sql, Target};
use tokio_postgres::NoTls;

use crate::support::command::printed;
use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, binary, column, refusal, run};

const SECRET: &str = "Geheim-4711 ü";
/// The part of [`SECRET`] that no escaping changes. Its digits alone also occur in the log's timestamps.
const SECRET_ASCII: &str = "Geheim-4711";
/// A session ends when its node hears of the change.
const SOON: Duration = Duration::from_secs(30);

/// Connects as a role, and returns the SQLSTATE of the refusal if there is one.
async fn enter(at: &Target, user: &str, password: Option<&str>) -> Result<Sql, String> {
    let connected = at.connect_as(user, password).await;
    connected.map_err(|error| harness::sqlstate(&error))
}

async fn ends(sql: &Sql) {
    let ended = async {
        while sql.run("select 1").await.is_ok() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(SOON, ended)
        .await
        .expect("the session ends");
}

#[test]
fn from_the_first_password_on_everybody_needs_one() {
    run(async {
        let node = Node::start();
        let (admin, other) = (node.sql().await, node.sql().await);
        let at = node.server.target();
        admin
            .run("create role ann superuser login")
            .await
            .expect("a role");
        let ann = enter(&at, "ann", None).await.expect("no passwords yet");
        let change = format!("alter role clusterd password '{SECRET}'");
        admin.run(&change).await.expect("a password");
        // The session that has changed it goes on, others of the role end.
        ends(&other).await;
        ends(&ann).await;
        assert_eq!(column(&admin, "select 1").await, "1");

        for (user, password) in [
            ("clusterd", None),
            ("clusterd", Some("geheim")),
            ("ann", None),
            ("ann", Some("")),
            ("nobody", Some(SECRET)),
        ] {
            // A client without a password gives up when it is asked for one.
            let refused = enter(&at, user, password).await.err().expect(user);
            let wanted = if password.is_some() {
                "28P01"
            } else {
                "connection"
            };
            assert_eq!(refused, wanted, "{user} {password:?}");
        }
        let sql = enter(&at, "clusterd", Some(SECRET)).await.expect("in");
        assert_eq!(column(&sql, "select current_user").await, "clusterd");
        let together = (0..32).map(|_| enter(&at, "clusterd", Some(SECRET)));
        for sql in futures::future::join_all(together).await {
            assert_eq!(column(&sql.expect("in"), "select 1").await, "1");
        }

        // Nothing that others can read has the password.
        let seen = "select string_agg(query, '') from pg_stat_activity";
        assert!(!column(&sql, seen).await.contains(SECRET_ASCII));
        assert!(!node.server.output().contains(SECRET_ASCII));
        let stored = "select left(rolpassword, 14) from pg_authid where rolname = 'clusterd'";
        assert_eq!(column(&sql, stored).await, "SCRAM-SHA-256$");
        let files = std::process::Command::new("grep")
            .args(["-ral", SECRET_ASCII])
            .arg(node.server.data_dir())
            .output()
            .expect("grep");
        assert_eq!(String::from_utf8_lossy(&files.stdout), "");

        sql.run("alter role clusterd password null")
            .await
            .expect("none");
        let refused = enter(&at, "ann", None).await.err();
        assert_eq!(refused.as_deref(), Some("connection"), "still closed");
        sql.run("create authentication rule 1 from '127.0.0.1' method trust")
            .await
            .expect("a rule");
        enter(&at, "ann", None).await.expect("trusted again");
    });
}

#[test]
fn http_asks_for_the_password_as_well() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let ask = |headers: &str| {
            let body = r#"{"query": "select current_user"}"#;
            let request = format!(
                "POST /sql HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/json\r\n{headers}content-length: {}\r\n\r\n{body}",
                body.len()
            );
            harness::server::http_request(node.server.http_addr(), &request).expect("an answer")
        };
        assert_eq!(ask("").0, 200);
        sql.run("alter role clusterd password 'a:b'")
            .await
            .expect("a password");
        assert_eq!(ask("").0, 401);
        // clusterd:wrong, and clusterd:a:b
        assert_eq!(ask("authorization: Basic Y2x1c3RlcmQ6d3Jvbmc=\r\n").0, 401);
        let (status, body) = ask("authorization: Basic Y2x1c3RlcmQ6YTpi\r\n");
        assert_eq!(status, 200, "{body}");
        assert!(body.contains("clusterd"), "{body}");
        let plain = http_post_json(node.server.http_addr(), "/sql", r#"{"query": "select 1"}"#);
        assert_eq!(plain.expect("an answer").0, 401);
    });
}

#[test]
fn metrics_ask_for_the_password_and_probes_do_not() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let get = |path: &str, headers: &str| {
            let request = format!(
                "GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n{headers}\r\n"
            );
            let answer = harness::server::http_request(node.server.http_addr(), &request);
            answer.expect("an answer")
        };
        assert_eq!(get("/metrics", "").0, 200);
        sql.run("create role ann superuser; create role bob superuser login")
            .await
            .expect("roles");
        sql.run("alter role clusterd password 'a:b'")
            .await
            .expect("a password");
        sql.run("alter role ann password 'x'; alter role bob password 'x'")
            .await
            .expect("passwords");
        let (status, body) = get("/metrics", "");
        assert_eq!(status, 401);
        assert!(!body.contains("clusterd_"), "{body}");
        // clusterd:wrong, ann:x and bob:x. ann may not log in.
        for (credentials, status) in [
            ("Y2x1c3RlcmQ6d3Jvbmc=", 401),
            ("YW5uOng=", 400),
            ("Ym9iOng=", 200),
        ] {
            let header = format!("authorization: Basic {credentials}\r\n");
            assert_eq!(get("/metrics", &header).0, status, "{credentials}");
        }
        for path in ["/livez", "/readyz"] {
            assert_eq!(get(path, "").0, 200, "{path}");
        }
    });
}

#[test]
fn commands_log_in_and_verify_the_node() {
    run(async {
        let node = Node::start();
        let at = node.server.sql_addr();
        let dir = tempfile::tempdir().expect("a directory");
        let file = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, text).expect("written");
            let mode = std::fs::Permissions::from_mode(0o600);
            std::fs::set_permissions(&path, mode).expect("closed to others");
            path.display().to_string()
        };
        let authority = printed(&["ca", "export", "--sql-addr", &at.to_string()]);
        let authority = file("ca", &authority);
        let other = file("other", crate::access::tls::other_authority().pem());
        let sql = node.sql().await;
        sql.run("alter role clusterd password 's:t'")
            .await
            .expect("a password");
        let asked = |env: [&str; 2], more: &[&str]| {
            let output = Command::new(binary())
                .args(["node", "ls", "--sql-addr", &at.to_string()])
                .args(more)
                .env_remove("PGPASSWORD")
                .env("PGPASSFILE", "/nonexistent")
                .env(env[0], env[1])
                .output()
                .expect("the binary runs");
            let error = String::from_utf8_lossy(&output.stderr).into_owned();
            (output.status.success(), error)
        };
        let right = file(
            "right",
            &format!("# nodes\n*:{}:*:clusterd:s\\:t\n", at.port()),
        );
        for env in [["PGPASSWORD", "s:t"], ["PGPASSFILE", &right]] {
            assert_eq!(asked(env, &[]), (true, String::new()));
            let verified = asked(env, &["--tls-ca", &authority]);
            assert_eq!(verified, (true, String::new()));
            let (done, error) = asked(env, &["--tls-ca", &other]);
            assert!(!done && error.contains("certificate"), "{error}");
        }
        let wrong = file("wrong", "*:1:*:*:s\\:t");
        for env in [["PGPASSWORD", "x"], ["PGPASSFILE", &wrong]] {
            let (done, error) = asked(env, &[]);
            assert!(!done && error.contains("set PGPASSWORD"), "{error}");
        }
        let open = std::fs::Permissions::from_mode(0o644);
        std::fs::set_permissions(&right, open).expect("open");
        let (done, error) = asked(["PGPASSFILE", &right], &[]);
        assert!(!done && error.contains("others may read it"), "{error}");
    });
}

#[test]
fn roles_have_attributes_limits_and_settings() {
    run(async {
        let node = Node::start_with(|launch| launch.arg("--insecure"));
        let sql = node.sql().await;
        let at = node.server.target();
        for (statement, refused) in [
            ("create role r superuser login connection limit 1", ""),
            (
                "create role r superuser",
                "42710: role \"r\" already exists",
            ),
            (
                "create role pg_x superuser",
                "42939: role name \"pg_x\" is reserved",
            ),
            ("create user s superuser nologin", ""),
            (
                "create user u superuser login nologin",
                "42601: conflicting or redundant options",
            ),
            ("alter role r set timezone = 'Asia/Tokyo'", ""),
            (
                "alter role r set timezone = 'Nowhere'",
                "22023: invalid value for parameter \"TimeZone\": \"Nowhere\"",
            ),
            ("grant s to r", ""),
            (
                "grant r to s",
                "0LP01: role \"r\" is a member of role \"s\"",
            ),
            (
                "drop role clusterd",
                "55006: current user cannot be dropped",
            ),
            (
                "alter role clusterd nologin",
                "55000: role \"clusterd\" must stay a superuser with LOGIN",
            ),
            ("alter role clusterd connection limit 0", "55000: role"),
            (
                "alter role clusterd password 'x' valid until '2100-01-01'",
                "55000: role",
            ),
            ("create role p password 'x'", ""),
            (
                "alter role clusterd password ''",
                "22023: the password is empty",
            ),
            (
                "alter role clusterd password 'md5a4c9f8d1b6e7a4c9f8d1b6e7a4c9f8d1'",
                "22023: passwords that are stored as MD5 hashes",
            ),
            (
                "alter role clusterd password 'SCRAM-SHA-256$1'",
                "22023: malformed SCRAM verifier",
            ),
            ("alter role r set search_path = \"Sales\", public", ""),
            ("alter group s add user clusterd", ""),
            ("alter group s drop user clusterd", ""),
            (
                "alter role nobody login",
                "42704: role \"nobody\" does not exist",
            ),
        ] {
            let got = match sql.run(statement).await {
                Ok(_) => String::new(),
                Err(_) => refusal(&sql, statement).await,
            };
            assert!(
                got.starts_with(refused) && got.is_empty() == refused.is_empty(),
                "{statement}: {got}"
            );
        }
        let members = "select r.rolname, m.rolname from pg_auth_members a join pg_roles r on r.oid = roleid join pg_roles m on m.oid = member";
        assert_eq!(column(&sql, members).await, "s|r");

        let r = enter(&at, "r", None).await.expect("in");
        assert_eq!(column(&r, "show timezone").await, "Asia/Tokyo");
        assert_eq!(column(&r, "show search_path").await, "\"Sales\", public");
        let shown = "select rolconfig::text from pg_roles where rolname = 'r'";
        assert_eq!(
            column(&r, shown).await,
            r#"{"search_path=\"Sales\", public",timezone=Asia/Tokyo}"#
        );
        let more = enter(&at, "r", None).await.err();
        assert_eq!(more.as_deref(), Some("53300"));
        assert_eq!(enter(&at, "s", None).await.err().as_deref(), Some("28000"));
        r.run("create table of_r (id int)").await.expect("a table");
        assert!(refusal(&sql, "drop role r").await.starts_with("2BP01"));
        sql.run("alter role r nologin").await.expect("out");
        ends(&r).await;
        sql.run("alter table of_r owner to clusterd; drop role r, s")
            .await
            .expect("gone");
        assert_eq!(
            column(&sql, "select count(*) from pg_auth_members").await,
            "0"
        );
    });
}

#[test]
fn a_password_holds_at_every_node_at_once() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let first = sessions(&mesh).await;
        first[0]
            .run("alter role clusterd password 'admin'")
            .await
            .expect("a password");
        let mut sql = vec![];
        for at in mesh.targets() {
            let refused = enter(&at, "clusterd", None).await.err();
            assert_eq!(refused.as_deref(), Some("connection"));
            let entered = enter(&at, "clusterd", Some("admin")).await;
            sql.push(entered.expect("in"));
        }
        sql[0]
            .run("create role ann superuser login password 'first' valid until '2000-01-01'")
            .await
            .expect("a role");
        for at in mesh.targets() {
            let expired = enter(&at, "ann", Some("first")).await.err();
            assert_eq!(expired.as_deref(), Some("28P01"));
        }
        sql[1]
            .run("alter role ann password 'second' valid until 'infinity'")
            .await
            .expect("a password");
        let mut open = vec![];
        for at in mesh.targets() {
            let old = enter(&at, "ann", Some("first")).await.err();
            assert_eq!(old.as_deref(), Some("28P01"));
            open.push(enter(&at, "ann", Some("second")).await.expect("in"));
        }
        sql[2]
            .run("alter role ann password 'third'")
            .await
            .expect("a password");
        for session in &open {
            ends(session).await;
        }
    });
}

/// The client that applications use, without help of the harness.
#[test]
fn a_driver_logs_in_by_scram() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        sql.run("alter role clusterd password 'x'")
            .await
            .expect("a password");
        let address = node.server.sql_addr();
        let with = |password: &str| {
            let config = format!(
                "host={} port={} user=clusterd dbname=clusterd password={password}",
                address.ip(),
                address.port()
            );
            async move { tokio_postgres::connect(&config, NoTls).await }
        };
        let (client, connection) = with("x").await.expect("in");
        drop(tokio::spawn(connection));
        let row = client.query_one("select 7", &[]).await.expect("a row");
        assert_eq!(row.get::<_, i32>(0), 7);
        assert!(with("y").await.is_err());
    });
}

#[test]
fn the_password_of_any_role_ends_trust_in_new_connections() {
    run(async {
        let mut node = Node::start();
        let (sql, other) = (node.sql().await, node.sql().await);
        let at = node.server.target();
        sql.run("create role app login password 'x'; drop role app")
            .await
            .expect("a role");
        assert_eq!(column(&other, "select 1").await, "1");
        node.crash();
        let refused = enter(&at, "clusterd", None).await.err();
        assert_eq!(refused.as_deref(), Some("connection"));
    });
}

#[test]
fn an_insecure_node_trusts_roles_without_a_password() {
    run(async {
        let node = Node::start_with(|launch| launch.arg("--insecure"));
        let sql = node.sql().await;
        let at = node.server.target();
        sql.run("create role app login password 'geheim'")
            .await
            .expect("a role");
        let refused = enter(&at, "app", None).await.err();
        assert_eq!(refused.as_deref(), Some("connection"));
        let refused = enter(&at, "app", Some("falsch")).await.err();
        assert_eq!(refused.as_deref(), Some("28P01"));
        let app = enter(&at, "app", Some("geheim")).await.expect("in");
        assert_eq!(column(&app, "select current_user").await, "app");
        enter(&at, "clusterd", None).await.expect("still open");
    });
}

#[test]
fn settings_of_databases_roles_and_both_apply_in_this_order() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let at = node.server.target();
        for statement in [
            "create role ann login",
            "create database d",
            "alter role all set work_mem = '1MB'",
            "alter database d set work_mem = '2MB'",
            "alter database d set timezone to 'Asia/Tokyo'",
            "alter database d set search_path = shop, public",
            "alter role ann set work_mem = '3MB'",
        ] {
            sql.run(statement).await.expect(statement);
        }
        let shown = async |user: &str, database: &str| {
            let mut at = at.clone();
            at.dbname = database.to_owned();
            let sql = at.connect_as(user, None).await.expect("a session");
            let both = "select current_setting('work_mem') || ' ' || current_setting('timezone')";
            column(&sql, both).await
        };
        assert_eq!(shown("clusterd", "clusterd").await, "1MB UTC");
        assert_eq!(shown("clusterd", "d").await, "2MB Asia/Tokyo");
        assert_eq!(shown("ann", "d").await, "3MB Asia/Tokyo");
        sql.run("alter role ann in database d set work_mem = '4MB'")
            .await
            .expect("a setting");
        assert_eq!(shown("ann", "d").await, "4MB Asia/Tokyo");
        let all = "select d.datname, r.rolname, setconfig from pg_db_role_setting left join pg_database d on d.oid = setdatabase left join pg_roles r on r.oid = setrole order by 1, 2";
        assert_eq!(
            column(&sql, all).await,
            "d|ann|{work_mem=4MB} d|NULL|{\"search_path=shop, public\",timezone=Asia/Tokyo,work_mem=2MB} NULL|ann|{work_mem=3MB} NULL|NULL|{work_mem=1MB}"
        );
        sql.run("alter database d reset all; drop role ann")
            .await
            .expect("gone");
        assert_eq!(shown("clusterd", "d").await, "1MB UTC");
    });
}
