//! The placement of CLUSTERs, and how it changes when nodes are drained, removed and added.

use std::path::Path;

use harness::sql::error_text;
use harness::{Launch, Server, Sql};

use crate::support::mesh::form;
use crate::support::node::{binary, column, refusal, run};
use crate::support::wait::soon;

async fn must(sql: &Sql, statement: &str) {
    let done = sql.run(statement).await;
    done.unwrap_or_else(|error| panic!("{statement}: {}", error_text(&error)));
}

/// Nodes with a replica of the CLUSTER that is ready, and how many it wants.
fn hosts(cluster: &str) -> String {
    format!(
        "select array_agg(r.node_id order by r.node_id)::text, count(*) from mz_cluster_replicas r \
         join mz_clusters c on r.cluster_id = c.id left join mz_internal.mz_replica_statuses s on s.replica_id = r.id \
         where c.name = '{cluster}' and coalesce(s.ready, r.node_id is null)"
    )
}

fn voters(cluster: &str) -> String {
    format!(
        "select array_agg(node_id order by node_id)::text from mz_internal.mz_cluster_voters \
         where cluster_id = (select id from mz_clusters where name = '{cluster}')"
    )
}

/// A node that is let in by a token.
fn join(dir: &Path, addresses: &str, token: &str) -> Server {
    let launch = Launch::new(binary(), dir)
        .arg("--join")
        .arg(addresses)
        .arg("--join-token")
        .arg(token);
    launch.start().unwrap_or_else(|error| panic!("{error}"))
}

#[test]
#[ignore = "slow"]
fn clusters_follow_the_nodes() {
    run(async {
        let (mesh, dir) = form(3).await;
        let sql = mesh.sql(1).await.expect("a session");
        soon(&sql, &hosts("quickstart"), "{1,2,3}|3").await;
        soon(&sql, &voters("quickstart"), "{1,2,3}").await;
        must(&sql, "create table t (a int)").await;
        must(&sql, "insert into t values (1), (2)").await;
        must(&sql, "create cluster two (replication factor 2)").await;
        must(&sql, "create cluster five (replication factor 5)").await;
        must(
            &sql,
            "create materialized view q as select count(*) as n from t",
        )
        .await;
        must(
            &sql,
            "create materialized view m in cluster two as select sum(a) as s from t",
        )
        .await;
        soon(&sql, &hosts("five"), "{1,2,3,NULL,NULL}|5").await;
        assert_eq!(column(&sql, "select n from q").await, "2");
        assert_eq!(column(&sql, "select s from m").await, "3");

        // Every node tells the same of what S holds, and each what it is itself.
        let nodes =
            "select array_agg(id order by id)::text, bool_and(status = 'active') from mz_nodes";
        let leaders =
            "select count(*) from mz_internal.mz_node_liveness where role = 'leader' and reachable";
        for place in 0..3 {
            let here = mesh.sql(place).await.expect("a session");
            assert_eq!(column(&here, nodes).await, "{1,2,3}|t");
            soon(&here, leaders, "1").await;
            let links = "select count(distinct node_id) from mz_internal.mz_mesh_links where connected and lane = 'raft'";
            soon(&here, links, "2").await;
        }

        // A fourth node takes what waits, then what a drained one has.
        let token = sql.one("create join token valid for '10 minutes'").await;
        let token = token.expect("a token");
        let addresses = sql
            .one("select string_agg(mesh_addr, ',') from mz_nodes")
            .await;
        let addresses = addresses.expect("addresses");
        let fourth = join(&dir.path().join("fourth"), &addresses, &token);
        let on_fourth = fourth.target().connect().await.expect("a session");
        soon(&sql, &hosts("five"), "{1,2,3,4,NULL}|5").await;
        assert_eq!(column(&on_fourth, "select s from m").await, "3");
        let used = "select used_by from mz_internal.mz_join_tokens where expires_at < now() + interval '20 minutes'";
        assert_eq!(column(&sql, used).await, "4");

        // The session is at a node that stays.
        let leaving = if mesh.id(1) == 3 { 2 } else { 3 };
        let staying: Vec<String> = (1..5)
            .filter(|n| *n != leaving)
            .map(|n| n.to_string())
            .collect();
        let staying = staying.join(",");
        let at = mesh.node(1).sql_addr().to_string();
        let id = leaving.to_string();
        let said = mesh.command(&["node", "drain", &id, "--sql-addr", &at]);
        let said = said.unwrap_or_else(|error| panic!("{error}"));
        assert!(
            said.contains(&format!("node {leaving} is draining")),
            "{said}"
        );
        soon(&sql, &hosts("quickstart"), &format!("{{{staying}}}|3")).await;
        soon(&sql, &voters("quickstart"), &format!("{{{staying}}}")).await;
        soon(
            &sql,
            &format!(
                "select count(*) from mz_internal.mz_cluster_voters where node_id = {leaving}"
            ),
            "0",
        )
        .await;
        assert_eq!(column(&sql, "select n from q").await, "2");
        // A balancer is told to send nobody there.
        let place = mesh.place(leaving).expect("one of the three");
        assert_eq!(mesh.node(place).http("/readyz").expect("readyz").0, 503);
        let said = mesh.command(&["node", "remove", &id, "--sql-addr", &at]);
        let said = said.unwrap_or_else(|error| panic!("{error}"));
        assert!(
            said.contains(&format!("node {leaving} is removed")),
            "{said}"
        );
        soon(&sql, &hosts("five"), &format!("{{{staying},NULL,NULL}}|5")).await;
        let status = format!("select status from mz_nodes where id = {leaving}");
        assert_eq!(column(&on_fourth, &status).await, "removed");
        let back = sql.state(&format!("alter node {leaving} undrain")).await;
        assert_eq!(back, "42704");
        must(&sql, "insert into t values (4)").await;
        assert_eq!(column(&on_fourth, "select s from m").await, "7");
        assert_eq!(column(&sql, "select n from q").await, "3");
    });
}

#[test]
#[ignore = "slow"]
fn drop_node_fails_before_a_lost_majority_and_after_undrain() {
    run(async {
        let (mut mesh, _dir) = form(5).await;
        let sql = mesh.sql(mesh.place(1).unwrap()).await.unwrap();
        must(&sql, "create cluster d (placement (4))").await;
        soon(&sql, &hosts("d"), "{4}|1").await;
        soon(
            &sql,
            "select count(*) from mz_internal.mz_node_liveness where role <> 'learner'",
            "5",
        )
        .await;
        for id in [2, 3] {
            mesh.node_mut(mesh.place(id).unwrap()).kill9();
        }
        soon(
            &sql,
            "select count(*) from mz_internal.mz_node_liveness where reachable",
            "3",
        )
        .await;
        // The successor of the replica on node 4 finds no node, so DROP NODE waits.
        for statement in [
            "alter cluster quickstart set (replication factor 0)",
            "alter cluster d set (placement (3))",
            "alter node 4 drain",
            "alter node 5 drain",
        ] {
            must(&sql, statement).await;
        }
        assert!(
            refusal(&sql, "drop node 5")
                .await
                .contains("could lose its majority")
        );
        let other = mesh.sql(mesh.place(1).unwrap()).await.unwrap();
        let undrain = async {
            soon(&other, "select count(*) from pg_stat_activity where query = 'drop node 4' and now() > query_start + interval '1s'", "1").await;
            must(&other, "alter node 4 undrain").await;
        };
        let (error, ()) = tokio::join!(refusal(&sql, "drop node 4"), undrain);
        assert!(error.contains("was undrained"), "{error}");
    });
}
