//! A repository of backups in S3.

use std::process::Command;

use harness::Launch;
use harness::s3::{ACCESS_KEY, S3, SECRET_KEY};

use crate::command::failure;
use crate::node::{Node, all, binary, run};
use crate::part_checks::{assert_loaded, load, small_parts, text};

#[test]
fn backups_go_to_s3_and_come_back() {
    const URL: &str = "s3://data/nightly";
    run(async {
        let (s3, node) = (S3::start(), Node::start_with(small_parts));
        let clusterd = |args: &[&str]| {
            Command::new(binary())
                .args(args)
                .env_clear()
                .env("AWS_ENDPOINT_URL", format!("http://{}", s3.address))
                .envs([
                    ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
                    ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
                ])
                .output()
                .expect("the binary runs")
        };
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
