//! A node accepts the TLS of psql wherever PostgreSQL does.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use harness::certificates::{path, pem};

use crate::support::node::{Node, run};

#[test]
fn psql_connects_with_certificates_of_version_1_and_any_server_name() {
    let file = |name: &str| path(name).display().to_string();
    let (certificate, key, root) = (file("v1.crt"), file("peer.key"), file("root.crt"));
    let flags = [
        "--tls-cert",
        &certificate,
        "--tls-key",
        &key,
        "--tls-client-ca",
        &root,
    ];
    let node = Node::start_with(|launch| launch.args(&flags));
    // Only its certificate lets a client in.
    run(async { drop(node.sql_after("alter role clusterd password 'x'").await) });
    let own_key = node.beside("client.key");
    std::fs::write(&own_key, pem("peer.key")).expect("a file");
    std::fs::set_permissions(&own_key, PermissionsExt::from_mode(0o600)).expect("a mode");
    let psql = |settings: &str, certificate: &str| {
        let settings = format!(
            "hostaddr=127.0.0.1 port={} user=clusterd sslrootcert='{root}' sslcert='{}' sslkey='{}' {settings}",
            node.server.sql_addr().port(),
            file(certificate),
            own_key.display()
        );
        let output = Command::new("psql")
            .args(["-Xw", "-c", "select 1", &settings])
            .output();
        let output = output.expect("psql is installed");
        (
            output.status.success(),
            String::from_utf8_lossy(&output.stderr).into_owned(),
        )
    };
    for version in ["TLSv1.2", "TLSv1.3"] {
        for (host, mode) in [
            ("localhost", "verify-full"),
            ("db:5432", "verify-ca"),
            ("node.1", "require"),
            ("-a..b", "require"),
        ] {
            let settings = format!("host={host} sslmode={mode} ssl_max_protocol_version={version}");
            assert_eq!(
                psql(&settings, "client_v1.crt"),
                (true, String::new()),
                "{settings}"
            );
        }
    }
    for certificate in ["expired.crt", "self_signed_v1.crt", "below_v1.crt"] {
        let (is_in, error) = psql("host=localhost sslmode=require", certificate);
        assert!(!is_in && error.contains("alert"), "{certificate}: {error}");
    }
}
