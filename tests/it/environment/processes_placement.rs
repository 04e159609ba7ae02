//! Replicas of several processes: their placement and their introspection.

use harness::Sql;
use harness::sql::error_text;

use crate::support::mesh::form;
use crate::support::node::{Node, column, run};
use crate::support::wait::soon;

const PROCESSES: &str = "select replica, process, node, status \
    from mz_internal.mz_cluster_replica_processes where cluster = 'big' order by 1, 2";
const NODES: &str = "select replica, array_agg(node order by node)::text, max(reason) \
    from mz_internal.mz_cluster_replica_processes where cluster = 'big' group by 1 order by 1";

async fn must(sql: &Sql, statement: &str) {
    let done = sql.run(statement).await;
    done.unwrap_or_else(|error| panic!("{statement}: {}", error_text(&error)));
}

#[test]
fn a_replica_gets_all_its_nodes_or_says_why_it_waits() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let place = |id| mesh.place(id).expect("a node of the three");
        let sql = mesh.sql(place(1)).await.expect("a session");
        must(&sql, "create cluster big (placement (1))").await;
        must(
            &sql,
            "create table t (a int); insert into t values (1), (2)",
        )
        .await;
        must(
            &sql,
            "create materialized view m in cluster big as select sum(a) from t",
        )
        .await;
        soon(&sql, PROCESSES, "r1|0|1|running").await;
        // Other nodes are asked from the feature level on that PROCESSES needs.
        let running = "select count(*) from mz_internal.mz_cluster_replica_processes where status = 'running'";
        soon(&sql, running, "4").await;

        // The old replica serves while its successor has no nodes.
        must(&sql, "alter cluster big set (processes 2)").await;
        let waits = "leaving|{1}|NULL r1|{NULL,NULL}|waiting for nodes: 2 needed, 1 free";
        assert_eq!(column(&sql, NODES).await, waits);
        assert_eq!(column(&sql, "table m").await, "3");

        let hosts = format!("select replica, hosts from ({NODES}) n (replica, hosts)");
        must(&sql, "alter cluster big set (placement (1, 2))").await;
        soon(&sql, &hosts, "r1|{1,2}").await;
        assert_eq!(sql.state("drop node 2").await, "55000");
        must(&sql, "alter cluster big reset (placement)").await;
        assert_eq!(
            column(&sql, "show create cluster big").await,
            "big|CREATE CLUSTER big (PROCESSES 2, WORKERS 1, REPLICATION FACTOR 1)"
        );

        must(&sql, "alter node 2 drain").await;
        soon(&sql, &hosts, "r1|{1,3}").await;
        assert_eq!(column(&sql, "table m").await, "3");
        let series = |id| {
            let (_, metrics) = mesh.node(place(id)).http("/metrics").expect("metrics");
            metrics
                .matches("clusterd_replica_process_waiting{cluster=\"big\"")
                .count()
        };
        assert!(series(1) + series(3) > 0);
        must(&sql, "alter node 2 undrain").await;
        let voters =
            "select count(*) from mz_internal.mz_node_liveness where role in ('leader', 'voter')";
        soon(&sql, voters, "3").await;

        mesh.pause(place(3));
        let third = "select status, reason, arrangement_bytes \
            from mz_internal.mz_cluster_replica_processes where cluster = 'big' and node = 3";
        soon(&sql, third, "unreachable|node 3 does not answer|NULL").await;
        mesh.resume(place(3));
    });
}

#[test]
fn several_processes_need_feature_level_2() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--hold-level", "1"]));
        let sql = node.sql().await;
        assert_eq!(sql.state("create cluster big (processes 2)").await, "0A000");
        must(&sql, "create cluster big (processes 1)").await;
        assert_eq!(
            sql.state("alter cluster big set (processes 2)").await,
            "0A000"
        );
        soon(&sql, PROCESSES, "r1|0|1|running").await;
    });
}
