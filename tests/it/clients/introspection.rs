//! The catalog queries of drivers, ORMs and tools get answers of the same shape as in
//! PostgreSQL 15.

use std::fmt::Write as _;

use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use crate::support::node::{Node, column, run};

const ASKED: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../tests/data/introspection.txt"
);

const SETUP: &str = "create table item (id int primary key, name text not null default 'x', price numeric(10,2), made timestamptz, tags text[], code varchar(20) unique);
    create table part (item_id int, no int, note text, primary key (item_id, no));
    create index part_note on part (note);
    create view cheap as select id, name from item where price < 5;
    create materialized view totals as select item_id, count(*) as n from part group by item_id;
    insert into item (id, name, price, tags) values (1, 'a', 1.5, array['q'])";

/// Words in braces, and the query that finds what stands for them.
const OIDS: [(&str, &str); 6] = [
    ("{item}", "select 'item'::regclass::oid"),
    ("{part}", "select 'part'::regclass::oid"),
    ("{part_note}", "select 'part_note'::regclass::oid"),
    ("{cheap}", "select 'cheap'::regclass::oid"),
    ("{totals}", "select 'totals'::regclass::oid"),
    (
        "{app}",
        "select oid from pg_database where datname = current_database()",
    ),
];

/// The columns with their types, and whether there are rows; or the error.
async fn shape(client: &Client, query: &str) -> String {
    let found = async {
        let columns = client.prepare(query).await?;
        let answer = client.simple_query(query).await?;
        let columns: Vec<String> = columns
            .columns()
            .iter()
            .map(|column| format!("{} {}", column.name(), column.type_().name()))
            .collect();
        let is_row = |message: &SimpleQueryMessage| matches!(message, SimpleQueryMessage::Row(_));
        let rows = if answer.iter().any(is_row) {
            "rows"
        } else {
            "no rows"
        };
        Ok(format!("{}; {rows}", columns.join(", ")))
    };
    found.await.unwrap_or_else(|e| harness::sql::error_text(&e))
}

#[test]
#[ignore = "slow"]
fn questions_of_clients_are_answered_as_postgres_does() {
    run(async {
        let node = Node::start();
        node.sql()
            .await
            .run("create database app")
            .await
            .expect("a database");
        let mut target = node.server.target();
        target.dbname = "app".to_owned();
        let sql = target.connect().await.expect("a session");
        for statement in SETUP.split(';') {
            let done = sql.run(statement).await;
            done.unwrap_or_else(|e| panic!("{statement}: {}", harness::sql::error_text(&e)));
        }
        let mut oids = vec![];
        for (word, query) in OIDS {
            oids.push((word, column(&sql, query).await));
        }
        let (client, connection) = target.config().connect(NoTls).await.expect("a session");
        let connection = tokio::spawn(connection);

        let text = std::fs::read_to_string(ASKED).expect("the list is checked in");
        let mut lines = text.lines().peekable();
        let (mut now, mut wrong) = (String::new(), String::new());
        let mut question = "";
        while let Some(line) = lines.next() {
            writeln!(now, "{line}").expect("a string");
            let Some(right) = line.strip_prefix("= ") else {
                question = line;
                continue;
            };
            let known = lines.next_if(|line| line.starts_with('!'));
            let mut query = question.to_owned();
            for (word, oid) in &oids {
                query = query.replace(word, oid);
            }
            // One of them empties the search path.
            client.batch_execute("reset all").await.expect("reset");
            let found = shape(&client, &query).await;
            if found != right {
                writeln!(now, "! {found}").expect("a string");
            }
            // PostgreSQL's answer is always right, also where the list allows another.
            let expected = known.map_or(right, |known| known.trim_start_matches("! "));
            if found != right && found != expected {
                writeln!(wrong, "{question}\n  has {expected}\n  now {found}").expect("a string");
            }
        }
        drop(client);
        connection.await.expect("a task").expect("a connection");
        if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
            std::fs::write(ASKED, now).expect("the list can be written");
        } else {
            assert!(wrong.is_empty(), "{wrong}");
        }
    });
}

/// Replicas count their memory ten times a second.
#[test]
fn materialized_views_and_indexes_have_sizes() {
    run(async {
        let node = Node::start();
        let setup = "create table t as select md5(g::text) as v from generate_series(1, 1000) g;
            create materialized view m as select * from t; create index in cluster quickstart on t (v);
            create index unarranged on t (v)";
        let sql = node.sql_after(setup).await;
        let sizes = "select least(pg_table_size('m'), pg_indexes_size('t')) > 32000";
        crate::support::wait::soon(&sql, sizes, "t").await;
        assert_eq!(
            column(&sql, "select pg_relation_size('unarranged') / 1000").await,
            "12"
        );
    });
}
