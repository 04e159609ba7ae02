//! A source accepts the certificates that psql accepts, and no others.

use std::process::Command;

use connect::postgres::{Upstream, try_login};
use connect::{Error, Tls, TlsMode};
use harness::certificates::{path, pem};

use crate::clock;
use crate::server::Server;

/// A certificate, the one that the client trusts, and whether it is accepted with `verify-ca`, with
/// `verify-full` for localhost, and for 127.0.0.1.
const CASES: &[(&str, &str, [bool; 3])] = &[
    ("self_signed", "self_signed", [true, true, false]),
    ("self_signed", "root", [false; 3]),
    ("self_signed_v1", "self_signed_v1", [true, true, false]),
    ("self_signed_v1", "self_signed", [false; 3]),
    ("v1", "root", [true, true, false]),
    ("v1", "other", [false; 3]),
    ("v1", "v1", [false; 3]),
    ("below_root_v1", "root_v1", [true, true, false]),
    ("expired", "root", [false; 3]),
    ("common_name", "root", [true, true, false]),
    ("address", "root", [true; 3]),
    ("other_name", "root", [true, false, false]),
    ("for_clients", "root", [false; 3]),
    ("only_signs_certificates", "root", [false; 3]),
    ("critical", "root", [false; 3]),
    ("below_authority", "root", [true, true, false]),
    ("below_v1", "root", [false; 3]),
    ("below_no_authority", "root", [false; 3]),
    ("below_no_signer", "root", [false; 3]),
    ("too_deep", "root", [false; 3]),
];

fn show(server: &mut Server, certificate: &str, settings: &str) {
    server.stop();
    server.write_file("server.crt", &pem(&format!("{certificate}.crt")));
    server.write_file("server.key", &pem("peer.key"));
    server.write_file("postgresql.auto.conf", &format!("ssl = on\n{settings}"));
    server.boot();
}

fn upstream(server: &Server, host: &str, mode: TlsMode, root: Option<&str>) -> Upstream {
    Upstream {
        tls: Tls {
            mode,
            root_certificates: root.map(|root| pem(&format!("{root}.crt")).into()),
            ..Tls::default()
        },
        ..Upstream::new(host, server.port, "postgres", "postgres")
    }
}

async fn accepts(upstream: &Upstream) -> bool {
    match try_login(upstream, &clock()).await {
        Ok(()) => true,
        Err(Error::Tls(_)) => false,
        Err(error) => panic!("{}", error.with_causes()),
    }
}

fn psql_accepts(server: &Server, host: &str, mode: &str, root: &str) -> bool {
    let settings = format!(
        "host={host} hostaddr=127.0.0.1 port={} user=postgres sslmode={mode} sslrootcert='{}'",
        server.port,
        path(&format!("{root}.crt")).display()
    );
    let output = Command::new("psql")
        .args(["-X", "-c", "", &settings])
        .output();
    output.expect("psql is installed").status.success()
}

#[tokio::test]
async fn certificates_of_servers_count_as_for_psql() {
    let mut server = Server::start("");
    for (certificate, root, [by_authority, by_name, by_address]) in CASES {
        show(&mut server, certificate, "");
        let unverified = upstream(&server, "localhost", TlsMode::Require, None);
        assert!(accepts(&unverified).await, "{certificate}");
        for (host, mode, name, expected) in [
            ("localhost", TlsMode::Require, "require", by_authority),
            ("localhost", TlsMode::VerifyCa, "verify-ca", by_authority),
            ("localhost", TlsMode::VerifyFull, "verify-full", by_name),
            ("127.0.0.1", TlsMode::VerifyFull, "verify-full", by_address),
        ] {
            let ours = accepts(&upstream(&server, host, mode, Some(root))).await;
            let theirs = psql_accepts(&server, host, name, root);
            assert_eq!(
                [ours, theirs],
                [*expected; 2],
                "{certificate} by {root}, {name} for {host}"
            );
        }
    }
    // Name constraints are not evaluated for a common name, so it must not count.
    show(&mut server, "below_constrained", "");
    assert!(
        !accepts(&upstream(
            &server,
            "localhost",
            TlsMode::VerifyFull,
            Some("root")
        ))
        .await
    );
}

#[tokio::test]
async fn both_sides_may_have_version_1_with_either_version_of_tls() {
    let mut server = Server::start("");
    crate::server::execute(&server.client().await, "create role clusterd login").await;
    server.write_file("root.crt", &pem("root.crt"));
    server.write_file("pg_hba.conf", "hostssl all all 127.0.0.1/32 cert");
    for version in ["TLSv1.2", "TLSv1.3"] {
        let settings = format!("ssl_ca_file = 'root.crt'\nssl_max_protocol_version = '{version}'");
        show(&mut server, "v1", &settings);
        let mut upstream = upstream(&server, "localhost", TlsMode::VerifyFull, Some("root"));
        upstream.user = "clusterd".to_owned();
        upstream.tls.client_certificate = Some(pem("client_v1.crt").into());
        upstream.tls.client_key = Some(pem("peer.key").into());
        assert!(accepts(&upstream).await, "{version}");
        upstream.tls.client_certificate = Some(pem("root.crt").into());
        assert!(!accepts(&upstream).await, "the key is another one");
    }
}
