//! COMMIT INTERVAL, SET FROM and restores of sinks to PostgreSQL and Kafka.

use std::time::Instant;

use harness::kafka::Broker;

use super::{connected, kafka, refused};
use crate::sink_checks::{restored, sink_status, soon_reported, soon_stalled};
use crate::support::node::{Node, all, column, run};
use crate::support::wait::soon;

const TABLE: &str = "create table t (id int primary key, v text); insert into t values (0)";
const MIRROR: &str =
    "create sink s from t into postgres connection pg (table 't') key (id) envelope upsert";
const IDS: &str = "select id from t order by 1";

#[test]
fn a_sink_commits_once_in_its_interval() {
    run(async {
        let (server, _, _node, sql) = connected("").await;
        let target = server.target().connect().await.expect("a session");
        let began = Instant::now();
        all(
            &sql,
            &[TABLE, &format!("{MIRROR} with (commit interval '1s')")],
        )
        .await;
        soon_reported(&sql).await;
        for id in 1..=100 {
            all(&sql, &[&format!("insert into t values ({id})")]).await;
        }
        soon(&target, "select count(*) from t", "101").await;
        let commits = column(&target, "select count(distinct xmin::text) from t").await;
        assert!(
            commits.parse::<u64>().expect("a count") <= began.elapsed().as_secs() + 1,
            "{commits}"
        );
        refused(
            &sql,
            &[
                ("alter sink s set (request timeout '1s')", "22023"),
                ("alter sink s skip change '0_0'", "0A000"),
            ],
        )
        .await;
    });
}

#[test]
fn a_restored_sink_takes_its_table_over_when_it_is_resumed() {
    run(async {
        let (server, _, node, old) = connected("").await;
        let target = server.target().connect().await.expect("a session");
        all(&old, &[TABLE, MIRROR]).await;
        soon_reported(&old).await;
        let (_copy, new) = restored(&node, &["--pause-sinks"]).await;
        all(&new, &["insert into t values (2)"]).await;
        all(&old, &["insert into t values (1)"]).await;
        soon(&target, IDS, "0 1").await;
        assert_eq!(column(&new, &sink_status("status", "s")).await, "paused");
        all(&new, &["alter sink s resume"]).await;
        soon(&target, IDS, "0 2").await;
        all(&old, &["insert into t values (3)"]).await;
        soon_stalled(&old, "belongs to another sink").await;
        all(&new, &["insert into t values (4)"]).await;
        soon(&target, IDS, "0 2 4").await;

        // Another relation does not give the table back to the original.
        let other = "create materialized view m as select * from t";
        all(
            &old,
            &["alter sink s pause", other, "alter sink s set from m"],
        )
        .await;
        soon(&old, &sink_status("status", "s"), "paused").await;
        all(&old, &["alter sink s resume"]).await;
        soon_stalled(&old, "belongs to another sink").await;
        all(&new, &["insert into t values (5)"]).await;
        soon(&target, IDS, "0 2 4 5").await;
    });
}

#[test]
fn a_sink_to_kafka_goes_on_after_set_from_and_after_a_restore() {
    run(async {
        let (broker, node) = (Broker::start(), Node::start());
        let sql = node.sql_after(&kafka::connection(&broker)).await;
        all(&sql, &[
            TABLE,
            // The snapshot has two pieces.
            "insert into t select g, repeat('x', 5000) from generate_series(1, 300) g",
            "create materialized view m as select * from t where id <= 2",
            "create sink s from t into kafka connection kc (topic 'out') key (id) format json envelope upsert",
        ]).await;
        soon_reported(&sql).await;
        all(&sql, &["create source back from kafka connection kc (topic 'out') key format json value format json envelope upsert"]).await;
        soon(&sql, "select count(*) from back", "301").await;
        all(&sql, &["alter sink s set from m"]).await;
        let ids = "select (data->>'id')::int from back order by 1";
        soon(&sql, ids, "0 1 2").await;
        let (_copy, new) = restored(&node, &[]).await;
        all(&new, &["update t set id = -1 where id = 1"]).await;
        soon(&sql, ids, "-1 0 2").await;
    });
}
