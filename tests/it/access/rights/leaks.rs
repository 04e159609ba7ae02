//! Leaks of rows that the privilege matrix cannot test: through dataflows, state that outlives its
//! statement, and error messages.

use std::pin::pin;

use futures::SinkExt;
use harness::Sql;
use harness::server::http_post_json;
use harness::sql::error_text;

use super::all;
use crate::support::node::{Node, column, refusal, run};

const SETUP: &str = "create role app login; grant create on schema public to app;
    create table secret (a int); insert into secret values (4711);
    create table open (a int); insert into open values (1); grant select on open to app";

const DENIED: &str = "42501: permission denied for table secret";

async fn app(node: &Node) -> Sql {
    let session = node.server.target().connect_as("app", None).await;
    session.expect("a session")
}

#[test]
fn no_dataflow_reads_what_its_view_may_not() {
    run(async {
        let node = Node::start();
        let admin = node.sql_after(SETUP).await;
        let app = app(&node).await;
        all(
            &app,
            &[
                "create view of_secret as table secret",
                "create view of_passwords as select rolpassword from pg_authid",
                "create view harmless as table open",
                "create materialized view m as table harmless",
            ],
        )
        .await;
        for statement in [
            "create index on of_secret (a)",
            "create materialized view x as table of_secret",
            "create or replace view harmless as table secret",
            "declare c cursor with hold for subscribe of_secret",
            "declare c cursor with hold for subscribe (select a + 1 from of_secret)",
            "explain view of_secret",
        ] {
            let refused = refusal(&app, statement).await;
            assert_eq!(
                refused.split("; context").next(),
                Some(DENIED),
                "{statement}"
            );
        }
        for session in [&app, &admin] {
            assert_eq!(refusal(session, "table of_secret").await, DENIED);
            let refused = refusal(session, "table of_passwords").await;
            assert_eq!(refused, "42501: permission denied for table pg_authid");
        }
        for relation in ["pg_shadow", "pg_hba_file_rules", "mz_audit_events"] {
            let read = format!("create temp view x as table {relation}; table x");
            assert_eq!(app.state(&read).await, "42501", "{relation}");
        }

        // A materialized view goes on reading. Only superusers see its rows without its owner's
        // rights.
        all(&admin, &["revoke select on open from app"]).await;
        assert_eq!(app.state("table m").await, "42501");
        assert_eq!(column(&admin, "table m").await, "1");
        assert_eq!(
            app.state("create unique index on m ((a / 0))").await,
            "42501"
        );
    });
}

#[test]
fn a_dataflow_needs_usage_on_its_cluster_in_every_wrapper() {
    run(async {
        let node = Node::start();
        let admin = node.sql_after(SETUP).await;
        all(&admin, &["create cluster k"]).await;
        let app = app(&node).await;
        all(
            &app,
            &["set cluster = k; set clusterd.execution = dataflow"],
        )
        .await;
        let join = "select count(*) from open a join open b using (a)";
        for statement in [
            "subscribe open".to_owned(),
            "copy (subscribe open) to stdout".to_owned(),
            "begin; declare c cursor for subscribe open".to_owned(),
            format!("copy ({join}) to stdout"),
            format!("begin; declare c cursor for {join}"),
            format!("create table x as {join}"),
        ] {
            let denied = "42501: permission denied for cluster k";
            assert_eq!(refusal(&app, &statement).await, denied, "{statement}");
            all(&app, &["rollback"]).await;
        }
    });
}

#[test]
fn a_subscription_needs_what_it_began_with() {
    run(async {
        let node = Node::start();
        let admin = node.sql_after(SETUP).await;
        let (owner, subscriber) = (app(&node).await, app(&node).await);
        let cases: [(&str, &[&str], &str); 2] = [
            (
                "grant select on secret to app",
                &["create or replace view v as table open"],
                "revoke select on secret from app",
            ),
            (
                "alter table secret owner to app",
                &[],
                "alter table secret owner to clusterd",
            ),
        ];
        for (give, meanwhile, take) in cases {
            all(&admin, &[give]).await;
            all(&owner, &["create or replace view v as table secret"]).await;
            let subscribe = ["begin", "declare s cursor for subscribe v", "fetch 1 s"];
            all(&subscriber, &subscribe).await;
            all(&owner, meanwhile).await;
            all(&admin, &[take, "insert into secret values (4712)"]).await;
            let end = refusal(&subscriber, "fetch all s with (timeout = '20s')").await;
            assert_eq!(end, DENIED, "{take}");
            all(&subscriber, &["rollback"]).await;
        }
    });
}

#[test]
fn a_block_needs_no_more_after_rights_of_others_have_changed() {
    run(async {
        let node = Node::start();
        let admin = node.sql_after(SETUP).await;
        all(&admin, &["grant update on secret to app"]).await;
        let app = app(&node).await;
        all(&app, &["begin", "table open"]).await;
        all(&admin, &["create role other"]).await;
        all(&app, &["update secret set a = 1"]).await;
        all(&admin, &["revoke update on secret from app"]).await;
        assert_eq!(refusal(&app, "update secret set a = 2").await, DENIED);
    });
}

#[test]
fn errors_show_no_values_of_a_table_that_the_role_may_not_read() {
    run(async {
        let node = Node::start();
        let setup = "create role app login;
            create table t (a int, s text default 'hidden' check (a > 0), unique (a, s) deferrable initially deferred);
            insert into t values (1), (2); grant insert, update on t to app";
        node.sql_after(setup).await;
        let app = app(&node).await;
        let read = "insert into t select string_agg(s, ',')::int from t";
        let denied = "42501: permission denied for table t";
        assert_eq!(refusal(&app, read).await, denied);

        let duplicate =
            "23505: duplicate key value violates unique constraint \"t_a_s_key\"".to_owned();
        // The key is checked when the request ends, after its statements.
        let twice = "update t set a = 3; select 1";
        assert_eq!(refusal(&app, twice).await, duplicate);
        let extended = app.client().execute("update t set a = 3", &[]).await;
        assert_eq!(error_text(&extended.expect_err("a duplicate")), duplicate);
        let body = format!(r#"{{"user": "app", "database": "clusterd", "query": "{twice}"}}"#);
        let (_, answer) =
            http_post_json(node.server.http_addr(), "/sql", &body).expect("an answer");
        assert!(
            answer.contains("23505") && !answer.contains("hidden"),
            "{answer}"
        );

        let sink = app.client().copy_in("copy t (a) from stdin").await;
        let mut sink = pin!(sink.expect("a COPY"));
        sink.send(&b"0\n"[..]).await.expect("a row");
        let refused = error_text(&sink.finish().await.expect_err("a violation"));
        assert!(
            refused.starts_with("23514") && !refused.contains("hidden"),
            "{refused}"
        );
    });
}

#[test]
fn pg_database_owner_has_no_members_but_the_owner() {
    run(async {
        let node = Node::start();
        let admin = node.sql_after(SETUP).await;
        for statement in [
            "grant pg_database_owner to app",
            "create role x in role pg_database_owner",
            "grant app to pg_database_owner",
        ] {
            assert_eq!(admin.state(statement).await, "0A000", "{statement}");
        }
        let app = app(&node).await;
        all(&admin, &["alter table secret owner to pg_database_owner"]).await;
        let owner = "select tableowner from pg_tables where tablename = 'secret'";
        assert_eq!(column(&admin, owner).await, "pg_database_owner");
        assert_eq!(refusal(&app, "table secret").await, DENIED);
        all(&admin, &["alter database clusterd owner to app"]).await;
        assert_eq!(column(&app, "table secret").await, "4711");

        // Nodes of 0.2.0 would reject it.
        let held = Node::start_with(|launch| launch.args(&["--hold-level", "1"]));
        let admin = held.sql_after(SETUP).await;
        let give = "alter table secret owner to pg_database_owner";
        assert_eq!(admin.state(give).await, "0A000");
    });
}

#[test]
fn a_new_plan_needs_the_privileges_of_create_and_shows_no_foreign_values() {
    run(async {
        let node = Node::start();
        let admin = node.sql_after(SETUP).await;
        let app = app(&node).await;
        all(
            &app,
            &[
                "create materialized view suffix as select ''::text as s",
                "create materialized view own as select (a || s)::int from open, suffix",
            ],
        )
        .await;
        all(&admin, &["revoke select on open from app"]).await;
        let replace = "create or replace materialized view suffix as select 'x'::text as s";
        for statement in [replace, "alter materialized view own replan"] {
            assert_eq!(app.state(statement).await, "42501", "{statement}");
        }
        all(
            &admin,
            &[
                "drop materialized view own",
                "create materialized view other as select (a || s)::int from secret, suffix",
            ],
        )
        .await;
        let hidden = refusal(&app, replace).await;
        assert!(
            hidden.starts_with("22P02") && !hidden.contains("4711"),
            "{hidden}"
        );
        assert!(refusal(&admin, replace).await.contains("4711x"));
    });
}

#[test]
fn drop_owned_takes_a_schema_with_its_contents() {
    run(async {
        let node = Node::start();
        node.sql_after(
            "create role app; create schema s authorization app; set role app;
             create type s.e as enum ('a'); create table s.a (id int generated always as identity);
             create table s.b (e s.e); reset role; drop owned by app; drop role app; create schema s",
        ).await;
    });
}

#[test]
fn the_catalog_shows_that_everybody_may_use_the_schema_public() {
    run(async {
        let node = Node::start();
        let query = "select nspacl from pg_namespace where nspname = 'public'";
        assert_eq!(
            column(&node.sql().await, query).await,
            "{pg_database_owner=UC/pg_database_owner,=U/pg_database_owner}"
        );
    });
}
