//! A repository of backups in S3.

use std::io::{Read, copy};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::thread::spawn;

use harness::Launch;
use harness::s3::{ACCESS_KEY, S3, SECRET_KEY, Scripted};

use crate::support::command::failure;
use crate::support::node::{Node, all, binary, run};
use crate::support::part_checks::{assert_loaded, load, small_parts, text};

/// A proxy that stops forwarding in the middle of a part, and keeps the connection open.
fn stalling_proxy(server: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut server = TcpStream::connect(server).expect("S3 listens");
            let [from, mut to] =
                [&client, &server].map(|stream| stream.try_clone().expect("a descriptor"));
            spawn(move || copy(&mut from.take(30_000), &mut to));
            spawn(move || {
                copy(&mut server, &mut client)
                    .and_then(|_| client.shutdown(std::net::Shutdown::Both))
            });
        }
    });
    address
}

#[test]
fn backups_go_to_s3_and_come_back() {
    const URL: &str = "s3://data/nightly";
    run(async {
        let (s3, node) = (S3::start(), Node::start_with(small_parts));
        let through = |endpoint: SocketAddr, args: &[&str]| {
            Command::new(binary())
                .args(args)
                .env_clear()
                .env("AWS_ENDPOINT_URL", format!("http://{endpoint}"))
                .envs([
                    ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
                    ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
                ])
                .output()
                .expect("the binary runs")
        };
        let clusterd = |args: &[&str]| through(s3.address, args);
        let prints = |args: &[&str], words| {
            let output = clusterd(args);
            let said = String::from_utf8_lossy(&output.stdout);
            assert!(
                output.status.success() && said.contains(words),
                "{output:?}"
            );
        };
        let (sql, addr) = (node.sql().await, node.server.sql_addr().to_string());
        let backup = ["backup", "--sql-addr", &addr, "--to", URL, "--keep", "1"];
        load(&sql, "t").await;
        load(&sql, "u").await;
        let impatient = [&backup[..], &["--s3-timeout", "2s"]].concat();
        let error = failure(&through(stalling_proxy(s3.address), &impatient));
        assert!(error.contains("S3 did not answer within 2s"), "{error}");
        prints(&backup, "2 of 2 parts");
        all(&sql, &["drop table u"]).await;
        prints(&backup, "0 of 1 parts");
        let parts = s3.names("nightly/data");
        assert_eq!((s3.names("nightly/backups").len(), parts.len()), (1, 1));

        let part = format!("nightly/data/{}", parts[0]);
        let verify = || failure(&clusterd(&["restore", URL, "--verify"]));
        s3.put(&part, "something else");
        assert!(verify().contains("is damaged"));
        s3.delete(&part);
        assert!(verify().contains("does not exist"));
        prints(&backup, "1 of 1 parts");

        let dir = node.beside("new");
        prints(&["restore", URL, "--data-dir", text(&dir)], "To start it");
        let new = Launch::new(binary(), &dir).start().expect("ready");
        assert_loaded(&new.target().connect().await.expect("a session"), "t").await;
    });
}

#[test]
fn a_silent_s3_is_an_error() {
    run(async {
        let node = Node::start_with(small_parts);
        load(&node.sql().await, "t").await;
        let backup = [
            "backup",
            "--sql-addr",
            &node.server.sql_addr().to_string(),
            "--to",
        ];
        let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let endpoint = format!("http://{}", silent.local_addr().expect("an address"));
        let output = Command::new(binary())
            .args(backup)
            .args(["s3://data/x", "--s3-timeout", "100ms"])
            .env_clear()
            .envs([
                ("AWS_ENDPOINT_URL", &*endpoint),
                ("AWS_ACCESS_KEY_ID", "a"),
                ("AWS_SECRET_ACCESS_KEY", "b"),
            ])
            .output();
        let error = failure(&output.expect("the binary runs"));
        assert!(error.contains("S3 did not answer within 100ms"), "{error}");
    });
}

#[test]
fn a_backup_uses_the_web_identity_and_the_endpoints_of_its_environment() {
    let node = Node::start();
    let denied = |code: &str| {
        (
            403,
            String::new(),
            format!("<Error><Code>{code}</Code></Error>"),
        )
    };
    let sts = Scripted::start(move |request| {
        if !request.target.contains("WebIdentityToken=of-pod") {
            return denied("NoToken");
        }
        let keys = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
            <AccessKeyId>assumed</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
            <Expiration>2100-01-01T00:00:00Z</Expiration>\
            </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";
        (200, String::new(), keys.to_owned())
    });
    let s3 = Scripted::start(move |request| {
        let is_signed = ["credential=assumed/", "/eu-test-1/s3/"]
            .iter()
            .all(|part| request.headers.contains(part));
        denied(if is_signed {
            "SignedAsExpected"
        } else {
            "OtherSignature"
        })
    });
    std::fs::write(node.beside("token"), "of-pod").expect("a file");
    let output = Command::new(binary())
        .args([
            "backup",
            "--sql-addr",
            &node.server.sql_addr().to_string(),
            "--to",
            "s3://data/x",
        ])
        .env_clear()
        .env("AWS_ENDPOINT_URL", format!("http://{}", sts.address))
        .env("AWS_ENDPOINT_URL_S3", format!("http://{}", s3.address))
        .env("AWS_WEB_IDENTITY_TOKEN_FILE", node.beside("token"))
        .envs([
            ("AWS_ROLE_ARN", "role"),
            ("AWS_DEFAULT_REGION", "eu-test-1"),
        ])
        .output();
    let error = failure(&output.expect("the binary runs"));
    assert!(error.contains("SignedAsExpected"), "{error}");
}
