//! One CREATE SOURCE takes a schema with the types and names that applications have.

use super::application::{Application, source};
use super::refused;
use crate::support::node::{Node, column, run};
use crate::support::warnings::warnings_of;

#[test]
fn ranges_and_vectors_keep_their_types() {
    run(async {
        let schema = "create table stays (nights daterange primary key, rooms int4multirange[], words tsvector);
          insert into stays values ('[2024-01-01,2024-01-09]', array['{[10,12),[1,3]}'::int4multirange], 'sea view'), ('empty', null, '')";
        let desk = Application::without_source(Node::start(), schema).await;
        assert_eq!(warnings_of(&desk.node, &source("")).await, [""; 0]);
        desk.there(&["update stays set nights = nights * '[2024-01-05,)'"])
            .await;
        desk.soon_same(
            "select lower(nights), rooms[1] @> 3, words @@ 'sea' from stays order by nights",
        )
        .await;
    });
}

#[test]
fn enums_and_citext_keep_their_meaning_and_one_warning_lists_other_types() {
    run(async {
        let schema = r#"create extension citext; create type urgency as enum ('low', 'medium', 'high'); create domain level as urgency;
          create table tickets (mail citext primary key, u urgency, us level[], plain urgency, spot point, fare money, title text collate "en-x-icu");
          insert into tickets values ('Ann@x', 'high', '{high,low}', 'high', '(1,2)', 1), ('bob@x', 'medium', '{medium}', 'medium', null, null)"#;
        let desk = Application::without_source(Node::start(), schema).await;
        // The second source finds the type that the first one has left.
        for _ in 0..2 {
            assert_eq!(
                warnings_of(&desk.node, &source(", text columns (tickets.plain)")).await,
                [
                    "columns of types that are not supported arrive as text: public.tickets.spot (point), public.tickets.fare (money)",
                    "text has the default collation of the database here, but another one upstream: en-x-icu"
                ]
            );
            desk.soon_same("select max(u), max(us), count(*) filter (where mail = 'ANN@X'), max(spot::text) from tickets").await;
            assert_eq!(
                column(
                    &desk.sql,
                    "select max(plain), pg_typeof(max(u)) from tickets"
                )
                .await,
                "medium|urgency"
            );
            desk.there(&["update tickets set mail = upper(mail)"]).await;
            desk.soon_same("select mail from tickets order by 1").await;
            desk.here(&["drop source s cascade"]).await;
        }
    });
}

#[test]
fn tables_can_keep_their_collations() {
    run(async {
        let schema = r#"create collation numbers (provider = icu, locale = '@colNumeric=yes');
          create collation caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
          create table trees (name text collate "sv-x-icu" primary key, plot text collate numbers, code text collate "C", tag text collate caseless);
          insert into trees values ('Birch', 'p10', 'b'), ('acorn', 'p9', 'C'), ('äpple', 'p100', 'a'), ('Zelkova', 'p1', 'D')"#;
        let desk = Application::without_source(Node::start(), schema).await;
        assert_eq!(
            warnings_of(&desk.node, &source(", keep collations, auto add columns")).await,
            [
                "text has the default collation of the database here, but another one upstream: und-u-ks-level2-x-icu (nondeterministic)"
            ]
        );
        for column in ["name", "plot", "code"] {
            desk.soon_same(&format!(
                "select string_agg({column}, ' ' order by {column}) from trees"
            ))
            .await;
        }
        desk.there(&[
            r#"alter table trees add later text collate "de-x-icu""#,
            "update trees set later = name",
        ])
        .await;
        desk.soon_same("select min(later), max(later) from trees")
            .await;
    });
}

#[test]
fn tables_can_keep_their_schemas_or_be_left_out() {
    run(async {
        let schema = "create schema eu; alter publication p add tables in schema eu; create type eu.kind as enum ('a');
          create table t (id int primary key); create table eu.t (id eu.kind primary key); insert into eu.t values ('a');
          create table log (line text); create table eu.log (line text)";
        let shop = Application::without_source(Node::start(), schema).await;
        let error = shop
            .sql
            .run(&source(", keep schemas"))
            .await
            .expect_err("no keys");
        let error = format!("{error:?}");
        assert!(
            error.contains("public.log") && error.contains("eu.log"),
            "{error}"
        );
        let all_options = source(", keep schemas, exclude tables (log, eu.log)");
        refused(
            &shop.sql,
            &[
                (&source(", exclude tables (log, eu.log)"), "42P07"),
                (
                    &source(", keep schemas, exclude tables (log, eu.log, lgo)"),
                    "55000",
                ),
            ],
        )
        .await;
        shop.here(&[
            "create role ann",
            "grant usage on connection pg to ann",
            "grant create on schema public to ann",
            "grant create on cluster quickstart to ann",
            "set role ann",
        ])
        .await;
        refused(
            &shop.sql,
            &[(&all_options, "42501: permission denied for database")],
        )
        .await;
        shop.here(&["reset role", &all_options]).await;
        shop.soon_same("select id = 'a'::eu.kind, (select count(*) from t) from eu.t")
            .await;
    });
}
