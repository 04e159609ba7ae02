//! `--zone`: what is spread over zones, and what is shown about them.

use std::cell::Cell;

use harness::Launch;
use harness::mesh::Mesh;
use tempfile::TempDir;

use crate::support::command::{clusterd, failure, join_token};
use crate::support::node::{Node, all, binary, column, patient, run};
use crate::support::part_checks::{assert_loaded, load};
use crate::support::wait::{PATIENCE, said, soon, soon_at, until};

const ZONES: &str = "select zone, survives_loss from mz_internal.mz_zones order by 1";

fn in_zone(launch: Launch, zone: &str) -> Launch {
    launch.env("CLUSTERD_ZONE", zone)
}

async fn form_in(zones: &[&str], adjust: fn(Launch) -> Launch) -> (Mesh, TempDir) {
    let (dir, place) = (tempfile::tempdir().unwrap(), Cell::new(0));
    let locate = |launch| in_zone(adjust(launch), zones[place.replace(place.get() + 1)]);
    let mesh = Mesh::form_with(&binary(), dir.path(), zones.len(), locate).await;
    (mesh.unwrap_or_else(|error| panic!("{error}")), dir)
}

fn restart(node: &mut Node, change: impl FnOnce(Launch) -> Launch) {
    node.server.kill9();
    node.server = change(node.server.launch().clone()).start().unwrap();
}

#[test]
fn a_malformed_zone_is_refused() {
    for zone in ["eu west", "a,b", "a-", "$(ZONE)", &"z".repeat(64)] {
        let error = failure(&clusterd(&["config", "show", "--zone", zone]));
        assert!(error.contains("--zone takes up to 63 letters"), "{error}");
    }
}

#[test]
fn a_zone_waits_for_its_feature_level_and_outlasts_a_failed_lookup() {
    run(async {
        let mut node =
            Node::start_with(|launch| in_zone(launch, "a").env("CLUSTERD_HOLD_LEVEL", "3"));
        let shown = column(&node.sql().await, "show nodes").await;
        assert!(shown.ends_with("|core|NULL|NULL"), "{shown}");

        restart(&mut node, |launch| launch.env("CLUSTERD_HOLD_LEVEL", "4"));
        soon_at(&node.server, ZONES, "a|f").await;
        let shown = column(&node.sql().await, "show nodes where zone = 'a'").await;
        assert!(shown.ends_with("|core|a|f"), "{shown}");

        let without_zone = in_zone(node.server.launch().clone(), "");
        let outside_kubernetes =
            without_zone
                .clone()
                .wrapper(&["env", "-u", "KUBERNETES_SERVICE_HOST"]);
        restart(&mut node, |_| {
            outside_kubernetes.arg("--zone-from-node=host")
        });
        said(
            &node.server,
            "reading the zone of the Kubernetes Node failed",
        );
        assert_eq!(column(&node.sql().await, ZONES).await, "a|f");

        restart(&mut node, |_| without_zone);
        assert_eq!(column(&node.sql().await, ZONES).await, "NULL|NULL");
    });
}

#[test]
fn a_preferred_leader_gets_a_vote() {
    run(async {
        let (mut mesh, _dir) = form_in(&[""; 4], patient).await;
        let learner = "select node_id from mz_internal.mz_node_liveness where role = 'learner'";
        soon_at(mesh.node(0), learner, "4").await;
        let place = mesh.place(4).unwrap();
        mesh.node_mut(place).kill9();
        mesh.spawn_changed(place, |launch| launch.arg("--prefer-leader"))
            .unwrap();
        let votes = "select 4 = any(voters), cardinality(voters) from mz_internal.mz_groups where name = 'env'";
        soon_at(mesh.node(place), votes, "t|3").await;
    });
}

#[test]
#[ignore = "slow"]
fn pooled_replicas_move_apart_when_there_is_a_second_zone() {
    run(async {
        let sizes = "--replica-size=one:memory=1GB;two:memory=1GB,processes=2";
        let first = Node::start_with(|launch| {
            in_zone(patient(launch), "a").args(&["--orchestrator=process", sizes])
        });
        let sql = first.sql_after("drop cluster quickstart").await;
        let address = column(&sql, "select mesh_addr from mz_nodes").await;
        all(
            &sql,
            &["create cluster c (size 'one', replication factor 2)"],
        )
        .await;
        let replicas = "select string_agg(coalesce(zone, '?'), '') from mz_internal.mz_cluster_replica_processes
            join mz_internal.mz_zones on node = any(node_ids) group by replica_id order by 1";
        soon(&sql, replicas, "? ?").await;

        let token = join_token(&first.server, &[]);
        let _second = Node::start_with(|launch| {
            in_zone(patient(launch), "b").args(&["--join", &address, "--join-token", &token])
        });
        soon(&sql, replicas, "a b").await;
        // One of two zones has the majority.
        soon(&sql, ZONES, "a|f b|t").await;
        until("the metrics show it", async || {
            let metrics = first.server.metrics().unwrap();
            [
                metrics["clusterd_zones"],
                metrics["clusterd_critical_zones"],
            ] == [2.0, 1.0]
        })
        .await;

        all(
            &sql,
            &["alter cluster c set (size 'two', replication factor 1)"],
        )
        .await;
        let together = sql.wait_for(replicas, PATIENCE, |zones| ["aa", "bb"].contains(&zones));
        together.await.unwrap();
    });
}

/// The time that this takes is checked by the simulator, whose clock does not depend on the machine.
#[test]
#[ignore = "slow"]
fn nine_nodes_lose_a_zone_under_load() {
    run(async {
        let zones = ["a", "a", "a", "b", "b", "b", "c", "c", "c"];
        let (mut mesh, _dir) = form_in(&zones, |launch| {
            // Nine processes share the processors, so they get the longest time-outs.
            launch.args(&[
                "--election=wan",
                "--tail-bytes=64kB",
                "--everywhere-bytes=0",
            ])
        })
        .await;
        let leader = mesh
            .place(mesh.roles(0, None).await.unwrap().env_leader)
            .unwrap();
        let (lost, kept): (Vec<_>, Vec<_>) =
            (0..9).partition(|place| zones[*place] == zones[leader]);
        let (sql, writer) = (
            mesh.sql(kept[0]).await.unwrap(),
            mesh.sql(kept[5]).await.unwrap(),
        );
        soon(&sql, ZONES, "a|t b|t c|t").await;
        all(&sql, &["create table log (k int primary key)"]).await;
        for n in 1..=2 {
            let cluster = format!("create cluster c{n} (replication factor 2, processes {n})");
            let view = format!(
                "create materialized view m{n} in cluster c{n} as select count(*) from log"
            );
            all(&sql, &[&cluster, &view, &format!("table m{n}")]).await;
        }
        soon(&sql, ZONES, "a|t b|t c|t").await;
        mesh.wait_whole(PATIENCE).await.unwrap();

        let (written, is_over) = (Cell::new(0), Cell::new(false));
        let write = async {
            while !is_over.get() {
                let k = written.get() + 1;
                all(&writer, &[&format!("insert into log values ({k})")]).await;
                assert_eq!(column(&writer, "table m1").await, k.to_string());
                assert_eq!(column(&writer, "table m2").await, k.to_string());
                written.set(k);
            }
        };
        let lose = async {
            // The zone is lost right after it has written parts.
            for place in &lost {
                load(&mesh.sql(*place).await.unwrap(), &format!("t{place}")).await;
            }
            for place in &lost {
                mesh.node_mut(*place).kill9();
            }
            let before = written.get();
            until("writes go on", async || written.get() > before + 10).await;
            is_over.set(true);
        };
        tokio::join!(write, lose);
        load(&sql, "later").await;
        assert_loaded(&writer, "later").await;
        for place in &lost {
            assert_loaded(&sql, &format!("t{place}")).await;
        }
        assert_eq!(
            column(&sql, "select count(*) from log").await,
            written.get().to_string()
        );
        soon(
            &sql,
            "select bool_and(survives_loss) from mz_internal.mz_zones",
            "f",
        )
        .await;
    });
}
