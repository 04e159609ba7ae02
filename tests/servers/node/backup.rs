//! A repository of backups in S3.

use std::io::{Read, copy};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::thread::spawn;

use harness::Launch;
use harness::s3::{ACCESS_KEY, S3, SECRET_KEY};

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
