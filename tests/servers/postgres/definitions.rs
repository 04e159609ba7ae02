//! Definitions upstream, and changes of them, after which the rows that are sent do not tell the
//! whole story.

use std::sync::Arc;

use connect::model::Database;
use connect::postgres::{Source, inspect};
use connect::{Error, State};
use repr::SqlType;
use tokio_postgres::Client;

use crate::server::{Server, execute, upstream};
use crate::{Runner, clock, database_of, fast_clock, soon, source, until_equal};

/// A source with all tables of publication `p`, which has copied them.
pub struct RunningSource {
    pub source: Source,
    pub database: Arc<Database>,
    pub runner: Runner,
}

impl RunningSource {
    pub async fn start(source: Source) -> RunningSource {
        let database = database_of(&source);
        let runner = Runner::start(&source, database.access(), fast_clock());
        runner
            .until("streaming", |status| status.state == State::Streaming)
            .await;
        RunningSource {
            source,
            database,
            runner,
        }
    }

    /// After these statements the table fails with this text, and keeps its rows.
    pub async fn fails(&mut self, client: &Client, name: &str, sql: &str, expected: &str) {
        let mut tables = self.source.tables.iter();
        let id = *tables.find(|(_, table)| table.name == name).expect(name).0;
        let database = &self.database;
        let before = database.text(id);
        execute(client, sql).await;
        soon(name, database.until(|| database.failure(id).is_some())).await;
        let failure = database.failure(id).expect("a failure");
        assert!(failure.contains(expected), "{name}: {failure}");
        assert_eq!(database.text(id), before, "{name}");
        self.source.tables.remove(&id);
    }

    /// The other tables follow these statements.
    pub async fn follows(&self, client: &Client, sql: &str) {
        execute(client, sql).await;
        until_equal(client, &self.source, &self.database).await;
        for id in self.source.tables.keys() {
            assert_eq!(self.database.failure(*id), None);
        }
    }
}

#[tokio::test]
async fn a_table_fails_if_its_key_has_not_held_within_a_transaction() {
    let server = Server::start("");
    let client = server.client().await;
    for name in ["moved", "twice", "nulls", "fine"] {
        execute(&client, &format!("create table {name} (id int primary key, v text); alter table {name} replica identity full; insert into {name} values (1, 'a'), (2, 'b'), (3, 'c')")).await;
    }
    execute(&client, "create publication p for all tables").await;
    let mut followed = RunningSource::start(source(&server).await).await;
    let without_key = |name: &str, sql: &str| {
        format!(
            "begin; alter table {name} drop constraint {name}_pkey, alter id drop not null; {sql}; alter table {name} add primary key (id); commit"
        )
    };
    for (name, sql, expected) in [
        ("moved", "update moved set id = id + 1", "the same key"),
        (
            "twice",
            "insert into twice values (1, 'x'); delete from twice where v = 'a'",
            "the same key",
        ),
        (
            "nulls",
            "insert into nulls values (null, 'x'); update nulls set id = 4 where id is null",
            "without its key",
        ),
    ] {
        followed
            .fails(&client, name, &without_key(name, sql), expected)
            .await;
    }
    followed
        .follows(
            &client,
            &without_key("fine", "update fine set id = id + 10"),
        )
        .await;
}

#[tokio::test]
async fn a_rewritten_column_fails_its_table_and_other_rewrites_do_not() {
    let server = Server::start("");
    let client = server.client().await;
    execute(&client, "
        create table a (id int primary key, v int); create table b (like a including all); create table c (like a including all);
        create table parts (like a including all) partition by range (id); create table parts_1 partition of parts default;
        insert into a values (1, 1); insert into b table a; insert into c table a; insert into parts table a;
        create publication p for all tables with (publish_via_partition_root)").await;
    let before = "alter table c alter v type int using v + 1; alter table c add w int default 5; alter table c alter w drop default; create role other";
    execute(&client, before).await;
    let mut followed = RunningSource::start(source(&server).await).await;
    for sql in [
        "alter table c alter v set not null, add unique (v)",
        "vacuum full c",
        "reindex table c",
        "grant select (v) on c to public",
        "alter table c owner to other",
        "alter table c add x float8 default random()",
        "alter table c alter x type int",
        "truncate c; insert into c values (5, 5)",
    ] {
        followed.follows(&client, sql).await;
        // The source itself compares only now and then, and later statements remove the traces.
        let found = inspect(&upstream(&server), "p", &clock()).await;
        let found = found.expect("a publication");
        followed.source.check(&found.tables).expect(sql);
    }
    for (name, column) in [("a", "v"), ("b", "id"), ("parts", "v")] {
        let sql = format!("alter table {name} alter {column} type int using {column} * 2");
        followed.fails(&client, name, &sql, "was rewritten").await;
    }
    followed
        .follows(&client, "insert into c values (6, 6)")
        .await;
}

#[tokio::test]
async fn partitions_need_the_key_of_their_root() {
    let server = Server::start("");
    let client = server.client().await;
    for name in ["a", "b", "c"] {
        execute(
            &client,
            &format!(
                "
            create table {name} (id int primary key, v int not null) partition by range (id);
            create table {name}_all partition of {name} default partition by hash (id);
            create table {name}_1 partition of {name}_all for values with (modulus 1, remainder 0);
            create unique index {name}_v on {name}_1 (v); insert into {name} values (1, 1), (2, 2)"
            ),
        )
        .await;
    }
    execute(&client, "alter table c_1 replica identity full; create publication p for all tables with (publish_via_partition_root)").await;
    for identity in ["using index a_v", "nothing"] {
        execute(
            &client,
            &format!("alter table a_1 replica identity {identity}"),
        )
        .await;
        let found = inspect(&upstream(&server), "p", &clock())
            .await
            .expect("a publication");
        let error = found.tables[0].select(&[], &[]).expect_err(identity);
        assert!(
            matches!(&error, Error::PartitionIdentity { partition, .. } if partition == "public.a_1"),
            "{error}"
        );
    }
    execute(&client, "alter table a_1 replica identity default").await;
    let mut followed = RunningSource::start(source(&server).await).await;
    followed
        .fails(
            &client,
            "a",
            "alter table a_1 replica identity using index a_v",
            "partition public.a_1",
        )
        .await;
    let briefly = "alter table b_1 replica identity using index b_v; delete from b; alter table b_1 replica identity default";
    followed
        .fails(&client, "b", briefly, "without its key")
        .await;
    followed
        .follows(
            &client,
            "update c set id = 3 where id = 1; delete from c where id = 2",
        )
        .await;
}

#[tokio::test]
async fn domains_have_the_type_below_them_at_any_depth() {
    let server = Server::start("");
    let client = server.client().await;
    execute(&client, "
        create domain code as varchar(3); create domain code2 as code; create domain codes as code2[]; create domain codes2 as codes; create domain numbers as int[];
        create table t (id code2 primary key, a code[], b codes2, c numbers, d name);
        insert into t values ('x', '{a,NULL}', '{\"b c\"}', '{{1},{2}}', 'n'); create publication p for all tables").await;
    let followed = RunningSource::start(source(&server).await).await;
    let columns = &followed.source.tables[&repr::GlobalId(1)].columns;
    let types: Vec<_> = columns
        .iter()
        .map(|column| Some(column.ty.clone()))
        .collect();
    let expected = [(1043, 7), (1015, 7), (1015, 7), (1007, -1), (19, -1)];
    assert_eq!(
        types,
        expected.map(|(oid, modifier)| SqlType::from_oid(oid, modifier))
    );
    followed
        .follows(&client, "insert into t select 'y', a, b, c, d from t")
        .await;
    // An array of arrays is not one with two dimensions.
    execute(&client, "alter table t add e numbers[]").await;
    let found = inspect(&upstream(&server), "p", &clock())
        .await
        .expect("a publication");
    assert_eq!(found.tables[0].columns[5].ty, None);
}
