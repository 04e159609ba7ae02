//! CREATE SECRET: values that nobody can read.

use futures::TryStreamExt;

use crate::access::keys::found_in;
use crate::access::rights::all;
use crate::support::command::{clusterd, printed};
use crate::support::node::{Node, binary, column, refusal, run};
use crate::support::wait::{soon, until};

const WORD: &str = "correct horse";
const SECRETS: &str = "select name from mz_secrets order by name";

#[test]
fn a_secret_is_in_no_file_no_answer_and_no_log() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql().await;
        let activity = "select query from pg_stat_activity where query ilike 'create secret%' or query ilike 'alter secret%'";
        all(
            &sql,
            &[
                &format!("create secret s as '{WORD}'"),
                "create secret if not exists s as 'other'",
                &format!("create secret plain as decode(encode('{WORD}', 'hex'), 'hex')"),
                &format!("alter secret plain as '{WORD} '"),
                "begin",
                &format!("create secret in_block as '{WORD}'"),
                "create table t (a int)",
                "commit",
            ],
        )
        .await;
        assert_eq!(column(&sql, SECRETS).await, "in_block plain s");
        let other = node.sql().await;
        all(&other, &[&format!("alter secret s as '{WORD}'")]).await;
        assert_eq!(column(&sql, activity).await, "alter secret");
        let backup = sql.client().copy_out("backup to stdout").await;
        let parts: Vec<_> = backup.expect("a backup").try_collect().await.expect("rows");
        let backup = parts.concat();
        assert!(!backup.is_empty());
        assert!(memchr::memmem::find(&backup, WORD.as_bytes()).is_none());
        for (statement, refused) in [
            (
                "create secret s as 'x'",
                "42710: secret \"s\" already exists",
            ),
            ("create secret n as null", "22004: a secret cannot be null"),
            (
                "create secret n as (select 'x'::bytea from t)",
                "0A000: cannot use subquery in this place",
            ),
            (
                "create secret n as 7",
                "42846: cannot cast type integer to bytea",
            ),
            (
                "create secret n as repeat('x', 1000000)::bytea",
                "54000: a secret can have at most 524288 bytes",
            ),
            ("select * from s", "42P01: relation \"s\" does not exist"),
            ("drop secret gone", "42704: secret \"gone\" does not exist"),
            (
                "alter secret gone as 'x'",
                "42704: secret \"gone\" does not exist",
            ),
        ] {
            let found = refusal(&sql, statement).await;
            assert!(found.starts_with(refused), "{statement}: {found}");
        }

        // A new key encrypts them anew, and nothing is left of them after a restart.
        all(&sql, &["alter system rotate secrets key"]).await;
        soon(
            &sql,
            "select min(secrets_key) from mz_internal.mz_node_keys",
            "2",
        )
        .await;
        node.crash();
        let sql = node.sql().await;
        assert_eq!(column(&sql, SECRETS).await, "in_block plain s");
        assert_eq!(found_in(node.server.data_dir(), WORD.as_bytes()), 0);
        assert!(!node.server.output().contains(WORD));
        let events = "select event_type || ' ' || object_name from mz_audit_events where object_type = 'secret' order by id";
        let noted = "create public.s create public.plain alter public.plain create public.in_block alter public.s";
        assert_eq!(column(&sql, events).await, noted);
    });
}

#[test]
fn a_mistake_shows_no_secret_and_no_password() {
    run(async {
        let node = Node::start();
        let (sql, other) = (node.sql().await, node.sql().await);
        for statement in [
            "create secret s 'horse'",
            "create secret s as 'horse'::int",
            "create secret s as \"horse\"",
            "create secret s as 'horse",
            "create secret s as ('hor' || 'se')::uuid::text::bytea",
            "create role r password horse",
            "create role r password 'horse",
            "alter role clusterd pasword 'horse'",
            "do $$ begin create secret s 'horse'; end $$",
        ] {
            let error = sql.run(statement).await.expect_err(statement);
            let shown = format!("{error:?}");
            assert!(!shown.contains("horse"), "{statement}: {shown}");
            let seen = column(&other, "select string_agg(query, '') from pg_stat_activity").await;
            assert!(!seen.contains("horse"), "{statement}: {seen}");
        }
        let mut prepared = vec![];
        for text in ["create secret s as 'horse'", "select 1 as password, 2"] {
            prepared.push(sql.client().prepare(text).await.expect(text));
        }
        let listed = "select statement from pg_prepared_statements order by 1";
        assert_eq!(
            column(&sql, listed).await,
            "create secret select 1 as password, 2"
        );
    });
}

#[test]
fn a_restore_needs_the_key_and_an_old_key_opens_no_new_backup() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        all(&sql, &[&format!("create secret s as '{WORD}'")]).await;
        let path = |name: &str| node.beside(name).display().to_string();
        let key = node.server.data_dir().join("secrets.key");
        std::fs::copy(&key, path("old.key")).expect("a copy");
        let (at, key) = (
            node.server.sql_addr().to_string(),
            key.display().to_string(),
        );
        let back_up = |at: &str, name: &str| {
            let _ = std::fs::remove_file(path(name));
            printed(&["backup", "--sql-addr", at, "--out", &path(name)]);
        };
        // What it says if it fails.
        let restore = |name: &str, flags: &[&str]| {
            let _ = std::fs::remove_dir_all(path("new"));
            let words = ["restore", &path(name), "--data-dir", &path("new")];
            let output = clusterd(&[&words, flags].concat());
            (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned())
        };
        back_up(&at, "first");
        let refused = restore("first", &[]).expect("refused");
        assert!(refused.contains("--secrets-key"), "{refused}");
        assert!(!node.beside("new").exists());
        assert_eq!(restore("first", &["--without-secrets"]), None);

        all(&sql, &["alter system rotate secrets key"]).await;
        until("the secret is encrypted anew", async || {
            back_up(&at, "second");
            let refused = restore("second", &["--secrets-key", &path("old.key")]);
            refused.is_some_and(|text| text.contains("does not decrypt the secret \"s\""))
        })
        .await;
        for name in ["first", "second"] {
            assert_eq!(restore(name, &["--secrets-key", &key]), None);
        }

        // The new environment has a key of its own, and the value is encrypted with it.
        let new = harness::Launch::new(binary(), node.beside("new")).start();
        let new = new.expect("a node");
        let there = new.target().connect().await.expect("a session");
        all(&there, &["create secret more as 'x'"]).await;
        back_up(&new.sql_addr().to_string(), "third");
        std::fs::copy(new.data_dir().join("secrets.key"), path("new.key")).expect("a copy");
        drop(new);
        assert!(restore("third", &["--secrets-key", &key]).is_some());
        assert_eq!(restore("third", &["--secrets-key", &path("new.key")]), None);
    });
}

#[test]
fn secrets_have_owners_privileges_and_schemas() {
    run(async {
        let node = Node::start();
        let admin = node.sql().await;
        all(
            &admin,
            &[
                "create role ann login",
                "create role bob login",
                "create schema store",
                "grant create, usage on schema store to ann",
                "create secret store.s as 'x'",
                "comment on secret store.s is 'of the shop'",
                "grant usage on secret store.s to ann",
            ],
        )
        .await;
        let privileges = "select privileges::text from mz_secrets where name = 's'";
        assert_eq!(
            column(&admin, privileges).await,
            "{clusterd=U/clusterd,ann=U/clusterd}"
        );
        let ann = node.server.target().connect_as("ann", None).await;
        let ann = ann.expect("a session");
        all(&ann, &["create secret store.own as 'y'"]).await;
        for (statement, refused) in [
            (
                "alter secret store.s as 'z'",
                "42501: must be owner of secret s",
            ),
            ("drop secret store.s", "42501: must be owner of secret s"),
            (
                "create secret public.n as 'z'",
                "42501: permission denied for schema public",
            ),
        ] {
            assert_eq!(refusal(&ann, statement).await, refused, "{statement}");
        }
        let owns = refusal(&admin, "drop role ann").await;
        assert!(owns.starts_with("2BP01"), "{owns}");
        all(
            &admin,
            &[
                "reassign owned by ann to bob",
                "alter secret store.own rename to bobs",
                "alter secret store.bobs set schema public",
            ],
        )
        .await;
        assert_eq!(column(&admin, "show secrets").await, "bobs");
        assert_eq!(column(&admin, "show secrets from store").await, "s");
        let full = refusal(&admin, "drop schema store").await;
        assert!(full.starts_with("2BP01"), "{full}");
        all(
            &admin,
            &[
                "drop schema store cascade",
                "drop owned by ann, bob",
                "drop secret if exists bobs",
                "drop role ann, bob",
            ],
        )
        .await;
        assert_eq!(column(&admin, "select count(*) from mz_secrets").await, "0");
    });
}
