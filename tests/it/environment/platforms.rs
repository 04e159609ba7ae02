//! A mesh of two binaries: the one that cargo built, and the one under test. Under `.ci/run arm64`
//! they are for different processors, and must still agree on the state and its files.

use std::path::Path;

use harness::Sql;
use harness::mesh::Mesh;

use crate::support::mesh::sessions;
use crate::support::node::{all, binary, column, run};
use crate::support::part_checks::small_parts;
use crate::support::wait::{PATIENCE, until};

const ROWS_PER_NODE: usize = 1500;

const SCHEMA: [&str; 7] = [
    "create table item (id int primary key, name text unique, score float8, tags int[], doc jsonb)",
    "create index on item (score)",
    "create index on item (lower(name))",
    "create index on item (log(score))",
    "create index on item using gin (tags)",
    "create index on item using gin (doc)",
    "create materialized view by_tag as select tags[1] as tag, count(*), sum(score) from item group by 1",
];

#[test]
#[ignore = "slow"]
fn nodes_of_two_binaries_have_the_same_state() {
    run(async {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let formed = Mesh::form_with(Path::new(crate::BINARY), dir.path(), 1, small_parts).await;
        let mut mesh = formed.expect("a first node");
        let first = mesh.sql(0).await.expect("a session");
        all(&first, &SCHEMA).await;
        mesh.add_node(dir.path(), 0, small_parts)
            .await
            .expect("a second node");
        let added = mesh.add_node(dir.path(), 0, |launch| small_parts(launch).binary(binary()));
        let guest = added.await.expect("a third node");
        mesh.wait_whole(PATIENCE).await.expect("three voters");
        let sessions = sessions(&mesh).await;

        if let Ok(platform) = std::env::var("CLUSTERD_TEST_PLATFORM") {
            let version = column(&sessions[guest], "select version()").await;
            assert!(version.contains(&platform), "{version}");
        }

        // This schema has values of all common types, and views over them.
        for statement in include_str!("../../data/setup.sql").split_terminator(";\n") {
            all(&sessions[guest], &[statement]).await;
        }
        write_through_each(&sessions).await;
        for sql in &sessions {
            check_items(sql).await;
            for query in include_str!("../../data/queries.sql").lines() {
                assert_eq!(
                    column(sql, query).await,
                    column(&first, query).await,
                    "{query}"
                );
            }
        }

        let metric = |name| mesh.metric(guest, name).expect(name);
        assert!(metric("clusterd_part_block_reads_total") > 0.0);
        let applied = column(
            &first,
            "select applied_index from mz_internal.mz_groups where cluster_id is null",
        )
        .await;
        let applied: f64 = applied.parse().expect("an index");
        until("the hashes of the states agree", async || {
            metric("clusterd_env_verified_index") >= applied
        })
        .await;
    });
}

/// Each node loads rows into parts, and then deletes the even ones that another node has loaded.
async fn write_through_each(sessions: &[Sql]) {
    let ids = |place: usize| (place * ROWS_PER_NODE + 1, (place + 1) * ROWS_PER_NODE);
    for (place, sql) in sessions.iter().enumerate() {
        let (first, last) = ids(place);
        let insert = format!(
            "insert into item select g, 'Ä' || md5(g::text), g / 8.0, array[g % 10, -g], \
             jsonb_build_object('id', g) from generate_series({first}, {last}) g"
        );
        all(sql, &[&insert]).await;
    }
    for (place, sql) in sessions.iter().enumerate() {
        let (first, last) = ids((place + 1) % sessions.len());
        let delete = format!("delete from item where id between {first} and {last} and id % 2 = 0");
        all(sql, &[&delete]).await;
    }
}

/// Every index finds the odd rows of all writers, and none of the even ones.
async fn check_items(sql: &Sql) {
    all(sql, &["set enable_seqscan = off"]).await;
    for id in (1..=3 * ROWS_PER_NODE).step_by(75) {
        for condition in [
            format!("id = {id}"),
            format!("name = 'Ä' || md5('{id}')"),
            format!("score = {id} / 8.0"),
            format!("lower(name) = lower('Ä' || md5('{id}'))"),
            format!("log(score) = log({id} / 8::float8)"),
            format!("tags @> array[-{id}]"),
            format!(r#"doc @> '{{"id": {id}}}'"#),
        ] {
            let query = format!("select count(*) from item where {condition}");
            assert_eq!(column(sql, &query).await, (id % 2).to_string(), "{query}");
            let plan = column(sql, &format!("explain {query}")).await;
            assert!(!plan.contains("Scan public.item"), "{plan}");
        }
    }
    let group = "select count, sum from by_tag where tag = 1";
    assert_eq!(column(sql, group).await, "450|126337.5");
}
