//! TLS on the SQL and HTTP ports: verifying a node, refusing clients, and replacing certificates.

pub(crate) mod client;
pub(crate) mod files;

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use harness::Launch;
use harness::wire::{Raw, startup};
use tokio_postgres::config::SslNegotiation;

use crate::support::command::{clusterd, printed};
use crate::support::mesh::form;
use crate::support::node::{Node, binary, run};
use crate::support::wait::{PATIENCE, said, until};
use client::{Tls, value};
use files::Authority;

/// The packet with which a client asks for TLS.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

/// An authority that no node has.
pub fn other_authority() -> Authority {
    Authority::new()
}

/// The authority of an environment, as a node exports it.
fn exported(node: &harness::Server) -> String {
    printed(&["ca", "export", "--sql-addr", &node.sql_addr().to_string()])
}

#[test]
fn clients_verify_a_node_by_the_exported_authority() {
    run(async {
        let node = Node::start();
        let at = node.server.sql_addr();
        let pem = exported(&node.server);
        let tls = Tls::trusting(&pem);
        for name in ["localhost", "127.0.0.1", "::1"] {
            let sql = tls.named(name).connect(at).await.expect(name);
            assert_eq!(value(&sql, "show ssl").await, "on");
        }
        let refused = tls.named("other.example").connect(at).await;
        assert!(refused.is_err(), "the certificate has no such name");
        let other = Tls::trusting(files::Authority::new().pem());
        assert!(other.connect(at).await.is_err(), "another authority");
        // The authority is part of the environment, the certificate is new at each start.
        let mut node = node;
        node.crash();
        assert_eq!(exported(&node.server), pem);
        assert!(tls.connect(at).await.is_ok());
        // Without verification and without TLS.
        assert!(node.server.target().connect().await.is_ok());
        let (status, _) = node.server.http("/readyz").expect("an answer");
        assert_eq!(status, 200);
        let answer = tls.get(node.server.http_addr(), "/readyz").await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    });
}

#[test]
fn tls_may_begin_without_a_request() {
    run(async {
        let node = Node::start();
        let at = node.server.sql_addr();
        let tls = Tls::trusting(&exported(&node.server));
        let direct = tls.negotiated(SslNegotiation::Direct);
        let sql = direct.speaking(&["postgresql"]).connect(at).await;
        assert_eq!(value(&sql.expect("a session"), "select 1").await, "1");
        // A client of another protocol may have been redirected to this port.
        for protocols in [&[][..], &["http/1.1"]] {
            let refused = direct.speaking(protocols).connect(at).await;
            assert!(refused.is_err(), "{protocols:?}");
        }
        // After a request the name is not needed.
        assert!(tls.speaking(&[]).connect(at).await.is_ok());
    });
}

#[test]
fn commands_verify_a_self_signed_certificate_by_its_common_name() {
    let file = |name: &str| harness::certificates::path(name).display().to_string();
    let (certificate, key) = (file("self_signed_v1.crt"), file("peer.key"));
    let node =
        Node::start_with(|launch| launch.args(&["--tls-cert", &certificate, "--tls-key", &key]));
    for (host, root, is_accepted) in [
        ("localhost", "self_signed_v1.crt", true),
        ("127.0.0.1", "self_signed_v1.crt", false),
        ("localhost", "self_signed.crt", false),
    ] {
        let at = format!("{host}:{}", node.server.sql_addr().port());
        let output = clusterd(&["node", "ls", "--sql-addr", &at, "--tls-ca", &file(root)]);
        assert_eq!(
            output.status.success(),
            is_accepted,
            "{host}, {root}: {output:?}"
        );
    }
}

#[test]
fn bytes_before_the_handshake_are_refused() {
    let node = Node::start();
    let at = node.server.sql_addr();
    let session = startup(&[("user", "clusterd")]);
    // Somebody has added them to the request.
    let mut raw = Raw::open(at).expect("a connection");
    raw.bytes(&[&SSL_REQUEST, &session[..]].concat())
        .expect("sent");
    let error = raw.read().expect("an error");
    assert_eq!(error.field(b'C').as_deref(), Some("08P01"));
    let text = error.field(b'M').expect("a text");
    assert_eq!(text, "received unencrypted data after SSL request");
    // They come later than the answer.
    let mut stream = TcpStream::connect(at).expect("a connection");
    let mut answer = [0];
    stream.write_all(&SSL_REQUEST).expect("a request");
    stream.read_exact(&mut answer).expect("an answer");
    assert_eq!(&answer, b"S");
    stream.write_all(&session).expect("sent");
    let mut rest = vec![];
    let _ = stream.read_to_end(&mut rest);
    // At most a TLS alert.
    assert!(rest.is_empty() || rest[0] == 0x15, "{rest:?}");
}

#[test]
#[ignore = "slow"]
fn a_client_has_ten_seconds_to_start_its_session() {
    let node = Node::start();
    let began = Instant::now();
    let open = |bytes: &[u8]| {
        let mut stream = TcpStream::connect(node.server.sql_addr()).expect("a connection");
        stream.write_all(bytes).expect("sent");
        stream.set_read_timeout(Some(PATIENCE)).expect("a limit");
        stream
    };
    let half_hello = [0x16, 3, 1, 1, 0, 1, 0, 0];
    for mut stream in [&[][..], &[0, 0], &SSL_REQUEST, &half_hello].map(open) {
        let mut answer = vec![];
        match stream.read_to_end(&mut answer) {
            Ok(_) => {}
            Err(error) => assert_eq!(error.kind(), ErrorKind::ConnectionReset),
        }
        let after = began.elapsed();
        assert!(after > Duration::from_secs(9), "{after:?}");
        assert!(after < Duration::from_secs(30), "{after:?}");
    }
}

#[test]
fn statements_are_cancelled_over_tls_and_when_the_client_leaves() {
    run(async {
        let node = Node::start();
        let at = node.server.sql_addr();
        let tls = Tls::trusting(&exported(&node.server));
        let watch = node.sql().await;
        let sleeping = "select count(*) from pg_stat_activity where query = 'select pg_sleep(600)'";
        let sleeps = async |count: &str| {
            let found = watch.wait_for(sleeping, PATIENCE, |found| found == count);
            found.await.expect("another number of statements");
        };
        let sql = tls.connect(at).await.expect("a session");
        let cancel = sql.cancel_token();
        let sleep = tokio::spawn(async move {
            let error = sql.batch_execute("select pg_sleep(600)").await;
            error.expect_err("it was cancelled")
        });
        sleeps("1").await;
        tls.cancel(&cancel, at).await;
        let error = sleep.await.expect("no panic");
        assert_eq!(harness::sqlstate(&error), "57014");
        // It ends without a message.
        let sql = tls.connect(at).await.expect("a session");
        let sleep = tokio::spawn(async move { sql.batch_execute("select pg_sleep(600)").await });
        sleeps("1").await;
        tls.hang_up();
        sleeps("0").await;
        sleep.abort();
    });
}

#[test]
#[cfg(target_os = "linux")]
fn large_data_passes_in_both_directions() {
    run(async {
        let node = Node::start();
        let tls = Tls::trusting(&exported(&node.server));
        let sql = tls
            .connect(node.server.sql_addr())
            .await
            .expect("a session");
        let text = "x".repeat(3 << 20);
        let sent = value(&sql, &format!("select '{text}'")).await;
        assert!(sent == text);
        let rows = "select repeat('y', 1000) from generate_series(1, 20000)";
        let rows = sql.simple_query(rows).await.expect("rows");
        assert!(rows.len() > 20_000);
        // The session follows the settings of its socket.
        sql.batch_execute("set tcp_keepalives_idle = 30")
            .await
            .expect("set");
        let client = tls.local_addr().expect("a connection");
        until("the system follows", async || {
            let left = crate::clients::ports::keepalive_in(node.server.sql_addr(), client);
            left.is_some_and(|left| left <= Duration::from_secs(30))
        })
        .await;
    });
}

#[test]
#[ignore = "slow"]
fn replaced_files_are_used_and_wrong_ones_are_not() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let (cert, key) = (dir.path().join("cert.pem"), dir.path().join("key.pem"));
        let (first, second) = (Authority::new(), Authority::new());
        let write = |path: &std::path::Path, pem: &str| std::fs::write(path, pem).expect("written");
        let (old, new) = (first.issue("localhost"), second.issue("localhost"));
        write(&cert, &old.certificate);
        write(&key, &old.key);
        let flags = [
            ["--tls-cert", cert.to_str().expect("a path")],
            ["--tls-key", key.to_str().expect("a path")],
        ];
        let node = Node::start_with(|launch| launch.args(flags.as_flattened()));
        let at = node.server.sql_addr();
        let (old, new) = (
            (Tls::trusting(first.pem()), old),
            (Tls::trusting(second.pem()), new),
        );
        assert!(old.0.connect(at).await.is_ok() && new.0.connect(at).await.is_err());
        let open = old.0.connect(at).await.expect("a session");
        let expires =
            || node.server.metrics().expect("metrics")["clusterd_tls_certificate_expires_seconds"];
        assert_eq!(expires(), files::EXPIRES);
        let export = clusterd(&["ca", "export", "--sql-addr", &at.to_string()]);
        assert!(String::from_utf8_lossy(&export.stderr).contains("--tls-cert"));
        // Half of the new pair, and an incomplete file.
        let warning = "cannot be used: the previous ones stay in use";
        write(&cert, &new.1.certificate);
        node.server.signal(libc::SIGHUP);
        said(&node.server, warning);
        for _ in 0..3 {
            node.server.signal(libc::SIGHUP);
            assert!(old.0.connect(at).await.is_ok());
        }
        assert_eq!(node.server.output().matches(warning).count(), 1);
        write(&key, &new.1.key);
        // Without a signal.
        said(&node.server, "the TLS certificates were read again");
        assert!(new.0.connect(at).await.is_ok() && old.0.connect(at).await.is_err());
        let answer = new.0.get(node.server.http_addr(), "/livez").await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        assert_eq!(value(&open, "select 1").await, "1");
    });
}

#[test]
fn certificates_of_clients_are_verified() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("clients.pem");
        let clients = Authority::new();
        std::fs::write(&path, clients.pem()).expect("written");
        let flags = ["--tls-client-ca", path.to_str().expect("a path")];
        let node = Node::start_with(|launch| launch.args(&flags));
        let at = node.server.sql_addr();
        let tls = Tls::trusting(&exported(&node.server));
        assert!(tls.connect(at).await.is_ok(), "without a certificate");
        let known = tls.showing(&clients.issue("ann"));
        assert!(known.connect(at).await.is_ok());
        let unknown = tls.showing(&Authority::new().issue("ann"));
        assert!(unknown.connect(at).await.is_err());
        said(&node.server, "invalid peer certificate");
        let expired = tls.showing(&clients.issue_until("ann", 2001));
        assert!(expired.connect(at).await.is_err());
        said(&node.server, "certificate expired");
        // A certificate for the role replaces its password.
        let sql = node.sql().await;
        sql.run("alter role clusterd password 'x'")
            .await
            .expect("a password");
        assert!(tls.connect(at).await.is_err() && known.connect(at).await.is_err());
        let own = tls.showing(&clients.issue("clusterd"));
        assert!(own.connect(at).await.is_ok());
        // A rule can ask for the password nevertheless.
        sql.run("create authentication rule 1 with tls method password")
            .await
            .expect("a rule");
        assert!(own.connect(at).await.is_err());
    });
}

#[test]
fn all_nodes_have_certificates_of_one_authority() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let pem = exported(mesh.node(0));
        let tls = Tls::trusting(&pem);
        for place in 0..3 {
            assert_eq!(exported(mesh.node(place)), pem);
            until("its certificate is of that authority", async || {
                tls.connect(mesh.node(place).sql_addr()).await.is_ok()
            })
            .await;
        }

        // It stays when its key is encrypted anew, and users can replace it.
        let open = tls
            .connect(mesh.node(1).sql_addr())
            .await
            .expect("a session");
        let how = "select version || ' ' || (cipher like 'TLS\\_%') || ' ' || (bits >= 128) from pg_stat_ssl where pid = pg_backend_pid()";
        assert_eq!(value(&open, how).await, "TLSv1.3 true true");
        let sql = mesh.sql(0).await.expect("a session");
        sql.run("alter system rotate secrets key")
            .await
            .expect("a key");
        let newest = "select min(secrets_key) from mz_internal.mz_node_keys";
        crate::support::wait::soon(&sql, newest, "2").await;
        assert_eq!(exported(mesh.node(2)), pem);
        sql.run("alter system rotate server authority")
            .await
            .expect("an authority");
        let new = Tls::trusting(&exported(mesh.node(2)));
        for place in 0..3 {
            let at = mesh.node(place).sql_addr();
            until("its certificate is of the new authority", async || {
                new.connect(at).await.is_ok()
            })
            .await;
            assert!(tls.connect(at).await.is_err());
        }
        assert_eq!(value(&open, "select 1").await, "1");
    });
}

#[test]
fn a_starting_node_answers_over_tls() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let token = printed(&["token", "new"]);
        let absent = harness::ports::free_udp_addr().to_string();
        let join = ["--bootstrap-expect", "2", "--join-token", &token, "--join"];
        let launch = Launch::new(binary(), dir.path().join("data"));
        let launch = launch.mesh_addr(harness::ports::free_udp_addr());
        let node = launch.args(&join).arg(absent).spawn().expect("a process");
        said(&node, "waiting for 1 of 2 founders");
        let tls = Tls::trusting_all();
        let error = tls.connect(node.sql_addr()).await;
        let state = harness::sqlstate(&error.expect_err("it does not serve yet"));
        assert_eq!(state, "57P03");
    });
}
