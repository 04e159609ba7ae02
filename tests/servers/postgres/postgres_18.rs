//! What only newer servers have.

use crate::definitions::RunningSource;
use crate::server::{Server, execute, rows};
use crate::{Runner, fast_clock, soon, source};

#[tokio::test]
async fn a_new_expression_fails_its_table_also_while_the_source_is_away() {
    let server = Server::start_18("");
    let client = server.client().await;
    for name in ["a", "b", "unrevised", "excluded"] {
        execute(&client, &format!("create table {name} (id int primary key, g int generated always as (id * 2) stored); insert into {name} values (1)")).await;
    }
    execute(
        &client,
        "create publication p for all tables with (publish_generated_columns = stored)",
    )
    .await;
    let mut source = source(&server).await;
    for table in source.tables.values_mut() {
        match table.name.as_str() {
            "unrevised" => table.columns[1].revision = None,
            "excluded" => table.columns.truncate(1),
            _ => {}
        }
    }
    let mut followed = RunningSource::start(source.clone()).await;
    let set = |name: &str| format!("alter table {name} alter g set expression as (id * 3)");
    execute(&client, &set("excluded")).await;
    for name in ["unrevised", "a"] {
        followed
            .fails(&client, name, &set(name), "another generation expression")
            .await;
    }
    followed.runner.task.abort();
    execute(&client, &set("b")).await;
    execute(&client, "vacuum full b").await;
    followed.runner = Runner::start(&source, followed.database.access(), fast_clock());
    followed
        .fails(&client, "b", "", "another generation expression")
        .await;
    followed
        .follows(&client, "insert into excluded values (2)")
        .await;
}

#[tokio::test]
async fn an_infinite_interval_fails_only_its_table() {
    let server = Server::start_18("");
    let client = server.client().await;
    for name in ["copied", "streamed", "fine"] {
        execute(
            &client,
            &format!("create table {name} (id int primary key, v interval)"),
        )
        .await;
    }
    execute(
        &client,
        "insert into copied values (1, 'infinity'); create publication p for all tables",
    )
    .await;
    let mut followed = RunningSource::start(source(&server).await).await;
    followed.fails(&client, "copied", "", "in its copy").await;
    let both = "insert into fine values (1, '1 day'); insert into streamed values (1, '-infinity')";
    followed
        .fails(&client, "streamed", both, "in the transaction")
        .await;
    followed
        .follows(&client, "insert into fine values (2, '2 days')")
        .await;
}

#[tokio::test]
async fn timeouts_of_the_role_do_not_apply() {
    let server = Server::start_18("");
    let (client, writer) = (server.client().await, server.client().await);
    execute(
        &client,
        "create table t (id int primary key); create publication p for table t",
    )
    .await;
    let source = source(&server).await;
    execute(&client, "alter role postgres set transaction_timeout = 500; alter role postgres set lock_timeout = 1").await;
    execute(&writer, "begin; insert into t values (1)").await;
    let commit_late = async {
        let waits = "select from pg_stat_activity where backend_type = 'walsender' and wait_event = 'transactionid' and now() - query_start > '1 s'";
        soon("a long wait", async {
            while rows(&client, waits).await.is_empty() {}
        })
        .await;
        execute(&writer, "commit").await;
    };
    let (followed, ()) = tokio::join!(RunningSource::start(source), commit_late);
    followed.follows(&client, "insert into t values (2)").await;
}

#[tokio::test]
async fn slots_are_synchronized_to_standbys() {
    let server = Server::start_18("");
    let client = server.client().await;
    execute(
        &client,
        "create table t (id int primary key); create publication p for table t",
    )
    .await;
    let mut followed = RunningSource::start(source(&server).await).await;
    let slots = async || {
        rows(&client, "select from pg_replication_slots where failover")
            .await
            .len()
    };
    assert_eq!(slots().await, 1);
    // A slot that was made without the option.
    followed.runner.task.abort();
    let active = "select from pg_replication_slots where active";
    soon("the end", async {
        while !rows(&client, active).await.is_empty() {}
    })
    .await;
    execute(&client, "select pg_copy_logical_replication_slot('clusterd_1', 'older'), pg_drop_replication_slot('clusterd_1')").await;
    assert_eq!(slots().await, 0);
    followed.source.slot = "older".to_owned();
    followed.runner = Runner::start(&followed.source, followed.database.access(), fast_clock());
    followed.follows(&client, "insert into t values (1)").await;
    assert_eq!(slots().await, 1);
}
