//! Text search and trigrams on the wire, on disk and beside older nodes. `tests/sql/text_search.slt` and
//! `tests/sql/trigrams.slt` have their answers.

use std::time::Duration;

use bytes::Bytes;
use futures::{SinkExt, TryStreamExt};

use crate::resources::nesting::state_within;
use crate::support::node::{Node, all, column, run};
use crate::support::plans::rows_read;

const SEARCHES: &[&str] = &[
    "words @@ to_tsquery('english', 'common & w77')",
    "words @@ to_tsquery('english', 'w77 | w78 & !common')",
    "words @@ to_tsquery('english', 'common <-> w199:*')",
    "words @@ to_tsquery('english', 'the')",
    "to_tsvector('simple', body) @@ websearch_to_tsquery('simple', 'w12 or w13')",
    "body like '%' || substr(md5('5'), 3, 9) || '%'",
    "body ilike '%COMMON W1234 %'",
    "'w1234' <<% body",
    // Each of these words is in more than 500 rows.
    "words @@ 'x1 & y2 & z3'",
    "words @@ 'x1 <-> y2 & z3 & (common | z4) & !w1'",
    "body like '% x1 y2 z3 %'",
];

#[test]
fn searches_read_few_rows_of_a_table_on_disk_after_a_restart() {
    let mut node = Node::start_with(|launch| launch.args(&["--tail-bytes", "16kB"]));
    run(async {
        let sql = node.sql().await;
        let statements = [
            "create table docs (id int primary key, body text,
               words tsvector generated always as (to_tsvector('english', body)) stored)",
            "create index on docs using gin (words)",
            "insert into docs select i, format('Common w%s x%s y%s z%s %s', i, i % 3, i % 4, i % 5, md5(i::text))
             from generate_series(1, 3000) i",
            "create index on docs using gin (to_tsvector('simple', body))",
            "create index on docs using gin (body gin_trgm_ops)",
            "create materialized view hits as select id from docs where words @@ 'w77 | w12'",
            "update docs set body = 'common w77' where id = 12",
"update docs set body = replace(body, 'y1', 'y2') where id < 200",
        ];
        all(&sql, &statements).await;
    });
    node.crash();
    run(async {
        let sql = node.sql().await;
        assert_eq!(column(&sql, "select * from hits order by 1").await, "12 77");
        for search in SEARCHES {
            let query = format!("select id from docs where {search} order by id");
            all(&sql, &["set clusterd.execution = 'interpreter'"]).await;
            let expected = column(&sql, &query).await;
            all(&sql, &["reset clusterd.execution"]).await;
            assert_eq!(column(&sql, &query).await, expected, "{query}");
            let (rows, plan) = rows_read(&sql, &query).await;
            assert!(rows < 500, "{query}: {plan}");
        }
    });
}

#[test]
fn a_configuration_of_a_user_serves_indexes_views_and_copies_of_its_database() {
    let mut node = Node::start_with(|launch| launch.args(&["--tail-bytes", "16kB"]));
    let session = async |node: &Node, database: &str| {
        let target = harness::Target {
            dbname: database.to_owned(),
            ..node.server.target()
        };
        target.connect().await.expect("a session")
    };
    run(async {
        let sql = node.sql_after("create database shop").await;
        let statements = [
            "create text search configuration plain (copy = french);
             alter text search configuration plain alter mapping for word with unaccent, french_stem;
             create collation numbers (provider = icu, locale = 'und-u-kn');
             create domain label as text collate numbers;
             create table docs (id int primary key, body label)",
            "insert into docs select i, 'Hôtel w' || i from generate_series(1, 3000) i",
            "create index on docs using gin (to_tsvector('plain', body))",
            "create materialized view hits as select count(*), max(body) from docs where to_tsvector('plain', body) @@ 'hotel'",
        ];
        all(&session(&node, "shop").await, &statements).await;
        all(
            &sql,
            &["create database copy template shop", "drop database shop"],
        )
        .await;
    });
    node.crash();
    run(async {
        let sql = session(&node, "copy").await;
        all(
            &sql,
            &[
                "insert into docs values (0, 'Hötels élysée')",
                "set default_text_search_config = plain",
            ],
        )
        .await;
        assert_eq!(
            column(&sql, "select * from hits").await,
            "3001|Hötels élysée"
        );
        all(&sql, &["prepare find(regconfig) as select id from docs where to_tsvector($1, body) @@ to_tsquery($1, 'Élysée')"]).await;
        assert_eq!(column(&sql, "execute find('plain')").await, "0");
        let query = "select id from docs where to_tsvector('plain', body) @@ to_tsquery('Élysée')";
        assert_eq!(column(&sql, query).await, "0");
        let (rows, plan) = rows_read(&sql, query).await;
        assert!(rows < 10, "{plan}");
        assert_eq!(sql.state("drop collation numbers").await, "2BP01");
        all(&sql, &["create role guest", "set role guest"]).await;
        for statement in [
            "create collation own from numbers",
            "alter text search configuration plain drop mapping for word",
            "comment on collation numbers is 'mine'",
            "drop collation numbers",
        ] {
            assert_eq!(sql.state(statement).await, "42501", "{statement}");
        }
    });
}

#[test]
fn binary_values_are_those_of_postgresql() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (v tsvector, q tsquery); insert into t values ('a:1A,2 bc', '!a:*B <2> c')")
            .await;
        let stream = sql
            .client()
            .copy_out("copy t to stdout (format binary)")
            .await;
        let pieces: Vec<Bytes> = stream.expect("a COPY").try_collect().await.expect("data");
        let data = pieces.concat();
        let hex: String = data.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            hex,
            "5047434f50590aff0d0a0000000000000000000002000000110000000261000002c00100026263000000000000140000000402040002010000630002010104016100ffff"
        );
        let sink = sql
            .client()
            .copy_in("copy t from stdin (format binary)")
            .await;
        let mut sink = std::pin::pin!(sink.expect("a COPY"));
        sink.send(Bytes::from(data)).await.expect("sent");
        sink.finish().await.expect("loaded");
        assert_eq!(
            column(&sql, "select count(*) from t group by v, q").await,
            "2"
        );
    });
}

#[test]
fn text_search_waits_for_all_nodes_to_know_it() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--hold-level", "3"]));
        let sql = node
            .sql_after(
                "create table t (a text); create index on t using gin (a gin_trgm_ops); insert into t values ('birch')",
            )
            .await;
        for statement in [
            "create table u (a tsvector)",
            "create table u (a tsquery[])",
            "create table u (a regconfig)",
            "create view v as select to_tsvector('english', a) from t",
            "create view v as select show_limit()",
            "create index on t using gin (to_tsvector('english', a))",
            "create materialized view m as select a from t where to_tsvector('english', a) @@ 'birch'",
            "create materialized view m as select similarity(a, 'beech') from t",
        ] {
            assert_eq!(sql.state(statement).await, "0A000", "{statement}");
        }
        assert_eq!(
            column(&sql, "select a from t where a like '%irc%'").await,
            "birch"
        );
    });
}

#[test]
#[ignore = "slow"]
fn hostile_texts_take_linear_time() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        for (expression, expected) in [
            ("to_tsvector('a' || repeat(U&'\\0301', 500000))", "00000"),
            ("to_tsvector(repeat('the ', 12500000))", "00000"),
            ("to_tsvector(repeat('a-', 500000))", "00000"),
            ("to_tsvector(repeat('a.', 500000))", "00000"),
            ("to_tsvector(repeat('a_', 500000))", "00000"),
            ("to_tsvector(repeat('<a \"', 250000))", "00000"),
            ("to_tsvector(repeat('<!--', 250000))", "54000"),
            ("to_tsvector(repeat('/.', 500000))", "54000"),
            (
                "to_tsvector((select string_agg(md5(i::text), ' ') from generate_series(1, 50000) i))",
                "54000",
            ),
            (
                "to_tsquery(repeat('cat & (', 10000) || 'cat' || repeat(')', 10000))",
                "54001",
            ),
            ("websearch_to_tsquery(repeat('the ', 250000))", "00000"),
            (
                "ts_headline(repeat('cat dog ', 100000), 'cat & mouse')",
                "00000",
            ),
            (
                "similarity(repeat('ab ', 300000), repeat('ba ', 300000))",
                "00000",
            ),
        ] {
            let query = format!("select length(({expression})::text)");
            let state = state_within(&sql, Duration::from_secs(30), &query).await;
            assert_eq!(state, expected, "{expression}");
        }
    });
}
