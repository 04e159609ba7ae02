//! Keys for secrets and certificates: where they are, and how they are replaced.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use harness::Launch;
use harness::ports::free_udp_addr;

use crate::support::command::join_token;
use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, binary, column, refusal, run};
use crate::support::wait::{soon, until};

const KEYS: &str = "select secrets_key, trusted_authority, certificate_authority from mz_internal.mz_node_keys order by node_id";

/// How often `bytes` are in the files of a directory and those below it, except in `mesh/`.
pub(crate) fn found_in(dir: &Path, bytes: &[u8]) -> usize {
    let entries = fs::read_dir(dir).expect("a directory");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let count = |path: std::path::PathBuf| match path.is_dir() {
        true if path.ends_with("mesh") => 0,
        true => found_in(&path, bytes),
        false => {
            let content = fs::read(&path).unwrap_or_default();
            memchr::memmem::find_iter(&content, bytes).count()
        }
    };
    paths.map(count).sum()
}

#[test]
fn the_authority_of_the_mesh_is_stored_encrypted_and_its_key_apart() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql().await;
        soon(&sql, KEYS, "1|1|1").await;
        let dir = node.server.data_dir().to_owned();
        let file = dir.join("secrets.key");
        let mode = fs::metadata(&file).expect("the key").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let text = fs::read_to_string(&file).expect("the key");
        let key = text.split('"').nth(1).expect("digits").to_owned();
        assert_eq!(key.len(), 64, "{text}");
        let bytes: Vec<u8> = (0..32)
            .map(|i| u8::from_str_radix(&key[2 * i..2 * i + 2], 16).expect("digits"))
            .collect();
        assert_eq!(found_in(&dir, key.as_bytes()), 1, "only in its own file");
        assert_eq!(found_in(&dir, &bytes), 0);
        assert!(!dir.join("mesh/ca.key.pem").exists());
        assert_eq!(found_in(&dir, b"PRIVATE KEY-----\n"), 0);
        let output = node.server.output();
        assert!(!output.contains(&key));

        // A restart keeps all of them; a user can replace them.
        node.crash();
        let sql = node.sql().await;
        assert_eq!(column(&sql, KEYS).await, "1|1|1");
        sql.run("alter system rotate secrets key")
            .await
            .expect("a key");
        soon(&sql, KEYS, "2|1|1").await;
        sql.run("alter system rotate mesh authority")
            .await
            .expect("one");
        soon(&sql, KEYS, "2|2|2").await;
        let in_block = refusal(&sql, "begin; alter system rotate secrets key").await;
        assert!(in_block.contains("25001"), "{in_block}");
        node.crash();
        let sql = node.sql().await;
        assert_eq!(column(&sql, KEYS).await, "2|2|2");
    });
}

#[test]
#[ignore = "slow"]
fn keys_and_certificates_are_replaced_and_no_statement_fails() {
    run(async {
        let (mesh, dir) = form(3).await;
        let (first, dropped) = (
            mesh.place(1).expect("node 1"),
            mesh.place(3).expect("node 3"),
        );
        let sql = sessions(&mesh).await;
        let other = (0..3).find(|place| ![first, dropped].contains(place));
        let other = other.expect("node 2");
        soon(&sql[first], KEYS, "1|1|1 1|1|1 1|1|1").await;
        sql[first]
            .run("create table t (a int)")
            .await
            .expect("a table");

        let (drop_it, mut written) = (mesh.sql(first).await.expect("a session"), 0);
        let drop_it = tokio::spawn(async move { drop_it.run("drop node 3").await });
        until("all keys are replaced", async || {
            for place in [first, other] {
                let insert = format!("insert into t values ({written})");
                let done = sql[place].run(&insert).await;
                done.unwrap_or_else(|e| panic!("{}", harness::sql::error_text(&e)));
                written += 1;
            }
            drop_it.is_finished() && column(&sql[other], KEYS).await == "2|2|2 2|2|2"
        })
        .await;
        drop_it.await.expect("it ends").expect("it is dropped");
        let rows = column(&sql[other], "select count(*) from t").await;
        assert_eq!(rows, written.to_string());

        // A new node gets the new keys. An old token does not lead to the environment any more.
        let old_token = join_token(mesh.node(first), &[]);
        let replace = sql[first].run("alter system rotate mesh authority").await;
        replace.expect("a new authority");
        soon(&sql[first], KEYS, "2|3|3 2|3|3").await;
        let events = "select event_type, object_type, coalesce(object_name, details) from mz_audit_events where object_type <> 'table' order by id";
        assert_eq!(
            column(&sql[first], events).await,
            "drop|node|3 create|join token|NULL alter|system|rotate mesh authority"
        );
        let at = mesh.node(first).launch().mesh_address().to_string();
        let join = |name: &str, token: &str| {
            let launch = Launch::new(binary(), dir.path().join(name)).mesh_addr(free_udp_addr());
            launch.args(&["--join", &at, "--join-token", token])
        };
        let mut late = join("late", &old_token).spawn().expect("a process");
        crate::support::wait::said(&late, "ask for a new one");
        late.kill9();
        let token = join_token(mesh.node(other), &[]);
        let new = join("new", &token).start();
        let new = new.unwrap_or_else(|error| panic!("{error}"));
        soon(&sql[first], KEYS, "2|3|3 2|3|3 2|3|3").await;
        let there = new.target().connect().await.expect("a session");
        assert_eq!(column(&there, "select count(*) from t").await, rows);
    });
}

#[test]
#[ignore = "slow"]
fn a_new_authority_waits_for_open_tokens_and_a_removed_node_is_still_told() {
    run(async {
        let (mut mesh, dir) = form(3).await;
        let [first, dropped] = [1, 3].map(|node| mesh.place(node).expect("a node"));
        let sql = mesh.sql(first).await.expect("a session");
        soon(&sql, KEYS, "1|1|1 1|1|1 1|1|1").await;
        let token = join_token(mesh.node(first), &[]);
        mesh.node_mut(dropped).kill9();
        sql.run("drop node 3").await.expect("it is dropped");
        soon(&sql, KEYS, "2|1|1 2|1|1").await;
        let at = mesh.node(first).launch().mesh_address().to_string();
        let new = Launch::new(binary(), dir.path().join("new")).mesh_addr(free_udp_addr());
        let new = new.args(&["--join", &at, "--join-token", &token]).start();
        let _new = new.unwrap_or_else(|error| panic!("{error}"));
        soon(&sql, KEYS, "2|2|2 2|2|2 2|2|2").await;
        mesh.spawn(dropped).expect("a process");
        crate::support::wait::said(mesh.node(dropped), "was removed from the environment");
    });
}

/// A node that was off when keys were replaced gets them when it is back. Until then it is waited
/// for.
#[test]
#[ignore = "slow"]
fn a_node_that_was_off_gets_new_keys_and_certificates() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        let sql = mesh.sql(0).await.expect("a session");
        soon(&sql, KEYS, "1|1|1 1|1|1 1|1|1").await;
        mesh.node_mut(2).kill9();
        sql.run("alter system rotate secrets key")
            .await
            .expect("a key");
        sql.run("alter system rotate mesh authority")
            .await
            .expect("one");
        let two_have = "select count(*) from mz_internal.mz_node_keys where secrets_key = 2 and trusted_authority = 2 and certificate_authority = 1";
        soon(&sql, two_have, "2").await;
        mesh.spawn(2).expect("a process");
        soon(&sql, KEYS, "2|2|2 2|2|2 2|2|2").await;
        for place in 0..3 {
            mesh.node_mut(place).kill9();
            mesh.spawn(place).expect("a process");
            mesh.wait_ready(crate::support::wait::PATIENCE)
                .expect("it is back");
        }
        let sql = mesh.sql(0).await.expect("a session");
        assert_eq!(column(&sql, KEYS).await, "2|2|2 2|2|2 2|2|2");
    });
}
