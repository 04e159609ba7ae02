//! CLUSTERs with a SIZE, whose nodes come from `--orchestrator process`.

use std::cell::Cell;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use harness::mesh::Mesh;
use harness::{Launch, Sql, Target};

use crate::support::node::{Node, all, binary, column, patient, refusal, run};
use crate::support::wait::{soon, until};

const SIZES: &str =
    "--replica-size=one:memory=1GB;two:memory=1GB,processes=2;tiny:memory=1GB,disk=1MB";
const POOL: &str = "select count(*) from mz_nodes where kind = 'pool'";
const VIEW: [&str; 3] = [
    "create table t (k int primary key)",
    "insert into t select generate_series(1, 1000)",
    "create materialized view m in cluster c as select count(*) as n from t",
];

fn orchestrated(launch: Launch) -> Launch {
    patient(launch).args(&["--orchestrator=process", "--pool-nodes-max=4", SIZES])
}

/// The directories of all services.
fn services(pool: &Path) -> Vec<PathBuf> {
    let entries = |dir: &Path| {
        fs::read_dir(dir)
            .unwrap()
            .map(|entry| entry.unwrap().path())
    };
    entries(pool)
        .flat_map(|environment| entries(&environment))
        .filter(|path| path.is_dir())
        .collect()
}

fn is_running(service: &Path) -> bool {
    File::open(service.join("pid"))
        .unwrap()
        .try_lock_shared()
        .is_err()
}

async fn alter(sql: &Sql, options: &str) {
    all(
        sql,
        &[&format!(
            "alter cluster c set ({options}) with (wait until ready)"
        )],
    )
    .await;
}

#[test]
fn a_cluster_brings_its_nodes_and_takes_them_along() {
    run(async {
        let node = Node::start_with(|launch| orchestrated(launch).arg("--tail-bytes=1kB"));
        let pool = node.beside("clusterd-pool");
        let sql = node
            .sql_after("create cluster c (size 'one', replication factor 2)")
            .await;
        let keys = || fs::read(node.server.data_dir().join("secrets.key")).unwrap();
        let first_keys = keys();
        all(&sql, &VIEW).await;
        alter(&sql, "size 'one'").await;
        let roles = "select role from mz_internal.mz_node_liveness order by node_id";
        assert_eq!(column(&sql, roles).await, "leader learner learner");
        let address = column(&sql, "select sql_addr from mz_nodes where id = 2").await;
        assert!(
            Target::clusterd(address.parse().unwrap())
                .connect()
                .await
                .is_err()
        );
        assert_eq!(sql.state("alter node 1 drain").await, "55000");
        assert_eq!(sql.state("create cluster d (placement (2))").await, "22023");

        let (reader, is_resized) = (node.sql().await, Cell::new(false));
        let resize = async {
            alter(&sql, "size 'two', replication factor 1").await;
            is_resized.set(true);
        };
        let read = async {
            for k in (1001..).take_while(|_| !is_resized.get()) {
                all(&reader, &[&format!("insert into t values ({k})")]).await;
                assert_eq!(column(&reader, "table m").await, k.to_string());
            }
        };
        tokio::join!(resize, read);
        soon(&sql, "select id from mz_nodes order by 1", "1 4 5").await;

        alter(&sql, "replication factor 0").await;
        until("the nodes are deleted", async || services(&pool).is_empty()).await;
        assert_eq!(sql.state("table m").await, "55000");
        all(
            &sql,
            &[
                "delete from t where k > 7",
                "alter cluster c set (size 'one', replication factor 1)",
            ],
        )
        .await;
        assert_eq!(column(&sql, "table m").await, "7");

        all(&sql, &["drop cluster c cascade"]).await;
        until("the node is deleted", async || services(&pool).is_empty()).await;
        assert_eq!(column(&sql, POOL).await, "0");
        assert!(keys() == first_keys);
    });
}

#[test]
fn the_next_leader_finds_the_nodes_of_a_killed_one() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let pool = dir.path().join("clusterd-pool");
        let mut mesh = Mesh::form_with(&binary(), dir.path(), 3, orchestrated)
            .await
            .unwrap();
        let leader = mesh
            .place(mesh.roles(0, None).await.unwrap().env_leader)
            .unwrap();
        let sql = mesh.sql((leader + 1) % 3).await.unwrap();
        all(
            &sql,
            &["create cluster c (size 'one', replication factor 2)"],
        )
        .await;
        all(&sql, &VIEW).await;
        until("a node is being started", async || {
            !services(&pool).is_empty()
        })
        .await;
        mesh.node_mut(leader).kill9();
        soon(&sql, POOL, "2").await;
        alter(&sql, "size 'one'").await;
        assert_eq!(column(&sql, "table m").await, "1000");
        assert_eq!(services(&pool).len(), 2);
        let voters = "select max(node_id) from mz_internal.mz_cluster_voters union select max(node_id) from mz_internal.mz_node_liveness where role <> 'learner'";
        assert_eq!(column(&sql, voters).await, "3");
        drop(mesh);
        until("they end with the last core node", async || {
            !services(&pool).iter().any(|dir| is_running(dir))
        })
        .await;
    });
}

#[test]
fn old_replicas_serve_while_new_ones_get_no_nodes() {
    run(async {
        let node = Node::start_with(orchestrated);
        let (pool, away) = (node.beside("clusterd-pool"), node.beside("away"));
        let sql = node.sql_after("create cluster c").await;
        all(&sql, &VIEW).await;
        alter(&sql, "workers 1").await;
        fs::rename(&pool, &away).unwrap();
        let attempt = "alter cluster c set (size 'one') with (wait until ready (timeout '0s', on timeout 'rollback'))";
        assert!(refusal(&sql, attempt).await.contains("was rolled back"));
        let size = "select size from mz_clusters where name = 'c'";
        assert_eq!(column(&sql, size).await, "NULL");
        sql.client()
            .execute(&attempt.replace("rollback", "commit"), &[])
            .await
            .unwrap();
        assert_eq!(column(&sql, size).await, "one");
        until("the reason is shown", async || {
            column(&sql, "show cluster replicas")
                .await
                .contains("cannot list")
        })
        .await;
        assert_eq!(column(&sql, "table m").await, "1000");
        fs::rename(&away, &pool).unwrap();
        alter(&sql, "size 'one'").await;

        all(&sql, &["drop node 2"]).await;
        soon(&sql, "select id from mz_nodes order by 1", "1 3").await;
        all(&sql, &["alter cluster c reset (size)"]).await;
        soon(&sql, POOL, "0").await;
        assert_eq!(column(&sql, "table m").await, "1000");
    });
}

#[test]
fn sizes_that_cannot_work_are_refused() {
    run(async {
        let node = Node::start_with(orchestrated);
        let sql = node.sql_after("create table t as select repeat('x', 1000000) as x; create cluster c (size 'two', replication factor 0)").await;
        for (statement, expected) in [
            (
                "create cluster d (size 'huge')",
                "The sizes are: one, two, tiny.",
            ),
            ("create cluster d (size 'tiny')", "too small"),
            (
                "create cluster d (size 'one', placement (1))",
                "cannot have a PLACEMENT",
            ),
            ("create cluster d (availability zones = ['a'])", "0A000"),
            ("alter cluster c set (workers 2)", "cannot be combined"),
            (
                "alter cluster c set (replication factor 3)",
                "6 pool nodes, but the limit is 4",
            ),
            (
                "alter cluster c set (size 'one') with (wait until ready (timeout '-1s'))",
                "negative",
            ),
            (
                "begin; alter cluster c set (size 'one') with (wait until ready)",
                "25001",
            ),
        ] {
            let error = refusal(&sql, statement).await;
            assert!(error.contains(expected), "{statement}: {error}");
        }
    });
}

#[test]
fn without_an_orchestrator_a_size_is_workers_and_memory() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create cluster c (size 'medium', introspection interval = '1s')")
            .await;
        all(&sql, &VIEW).await;
        assert_eq!(column(&sql, "table m").await, "1000");
        let shape = "select c.workers, memory_limit_bytes = memory_bytes from mz_clusters c join mz_cluster_replica_sizes using (size)";
        assert_eq!(column(&sql, shape).await, "2|t");
        assert_eq!(
            column(&sql, "show create cluster c").await,
            "c|CREATE CLUSTER c (SIZE 'medium', REPLICATION FACTOR 1)"
        );
    });
}

#[test]
#[ignore = "slow"]
fn a_read_waits_for_a_killed_pool_node_which_cannot_be_recovered() {
    run(async {
        let mut node = Node::start_with(orchestrated);
        let sql = node.sql_after("create cluster c (size 'one')").await;
        all(&sql, &VIEW).await;
        alter(&sql, "size 'one'").await;
        let service = services(&node.beside("clusterd-pool")).remove(0);
        let kill = format!(
            "kill -9 {}",
            fs::read_to_string(service.join("pid")).unwrap()
        );
        assert!(
            Command::new("sh")
                .args(["-c", &kill])
                .status()
                .unwrap()
                .success()
        );
        assert_eq!(column(&sql, "table m").await, "1000");
        node.server.kill9();
        until("the pool node ends", async || !is_running(&service)).await;
        until("recover refuses it", async || {
            let plan = Command::new(binary())
                .args(["recover", "plan", "--data-dir"])
                .arg(service.join("data"))
                .output()
                .unwrap();
            String::from_utf8_lossy(&plan.stderr).contains("this is a pool node")
        })
        .await;
    });
}
