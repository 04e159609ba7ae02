//! Checkpoints of replicas with several processes, and their copies on new replicas.

use super::*;
use crate::support::mesh::form_with;
use harness::mesh::Mesh;
use tempfile::TempDir;

/// The place of the node that is killed. Sessions use the first one.
const VICTIM: usize = 2;

/// Three nodes, and a session whose CLUSTER `c` has these options. They name nodes by place, as `#2`.
async fn with_cluster(options: &str, adjust: fn(Launch) -> Launch) -> (Mesh, Sql, TempDir) {
    let (mesh, dir) = form_with(3, adjust).await;
    let sql = mesh.sql(0).await.unwrap();
    let create = format!(
        "create cluster c (replication factor 1, {})",
        with_ids(&mesh, options)
    );
    all(&sql, &[&create, "set cluster = c", TABLES]).await;
    (mesh, sql, dir)
}

fn with_ids(mesh: &Mesh, text: &str) -> String {
    (0..3).fold(text.to_owned(), |text, place| {
        text.replace(&format!("#{place}"), &mesh.id(place).to_string())
    })
}

/// Waits until the processes have this many dataflows together, and the condition holds for all.
async fn await_all(sql: &Sql, dataflows: usize, condition: &str) {
    let query = format!(
        "select count(*), bool_and(({condition}) is true) from mz_internal.mz_view_storage"
    );
    soon(sql, &query, &format!("{dataflows}|t")).await;
}

const HAS_CHECKPOINT: &str = "checkpoint_age_seconds is not null";

#[test]
#[ignore = "slow"]
fn all_processes_resume_when_one_has_failed() {
    run(async {
        let (mut mesh, sql, _dir) =
            with_cluster("processes 2, workers 2, placement (#1, #2)", on_disk).await;
        create_views(&sql).await;
        await_all(&sql, 8, HAS_CHECKPOINT).await;
        mesh.node_mut(VICTIM).kill9();
        all(
            &sql,
            &["update events set amount = -amount where id % 7 = 0"],
        )
        .await;
        outlast_read_window(&sql).await;
        mesh.spawn(VICTIM).unwrap();
        await_all(&sql, 8, "resumed").await;
        all(&sql, &["delete from events where id % 3 = 0"]).await;
        assert_right(&sql).await;
    });
}

#[test]
#[ignore = "slow"]
fn processes_with_different_checkpoints_do_not_resume() {
    run(async {
        let (mut mesh, sql, dir) = with_cluster("processes 2, placement (#1, #2)", on_disk).await;
        // This keeps the older checkpoint usable.
        for table in ["events", "users"] {
            all(
                &sql,
                &[&format!(
                    "alter table {table} set (retain history for '1h')"
                )],
            )
            .await;
        }
        create_views(&sql).await;
        await_all(&sql, 8, HAS_CHECKPOINT).await;
        mesh.node_mut(VICTIM).kill9();
        let (views, saved) = (
            mesh.node(VICTIM).data_dir().join("views"),
            dir.path().join("saved"),
        );
        std::fs::create_dir(&saved).unwrap();
        for file in files_in(&views) {
            std::fs::copy(&file, saved.join(file.file_name().unwrap())).unwrap();
        }
        mesh.spawn(VICTIM).unwrap();
        await_all(&sql, 8, "resumed").await;
        let is_replaced_in = |views: &Path| {
            files_in(&saved).iter().all(|file| {
                file.extension().unwrap() != "checkpoint"
                    || !views.join(file.file_name().unwrap()).exists()
            })
        };
        until("the checkpoint is replaced", async || {
            is_replaced_in(&views)
        })
        .await;

        let other = mesh.node(1).data_dir().join("views");
        until("the other process has replaced it", async || {
            is_replaced_in(&other)
        })
        .await;

        mesh.node_mut(VICTIM).kill9();
        std::fs::remove_dir_all(&views).unwrap();
        std::fs::rename(saved, views).unwrap();
        mesh.spawn(VICTIM).unwrap();
        await_all(
            &sql,
            8,
            "not resumed and rebuild_reason like 'another process%'",
        )
        .await;
        assert_right(&sql).await;
    });
}

#[test]
#[ignore = "slow"]
fn a_checkpoint_stays_until_all_processes_have_written_the_next() {
    run(async {
        let (mut mesh, sql, dir) = with_cluster("processes 2, placement (#1, #2)", |launch| {
            launch.args(&["--checkpoint-seconds", "1"])
        })
        .await;
        // It stays in memory, so only checkpoints need the directory.
        all(
            &sql,
            &["create materialized view wide as select id, repeat(id::text, 9000) from events"],
        )
        .await;
        await_all(&sql, 2, HAS_CHECKPOINT).await;
        let second = "select node from mz_internal.mz_cluster_replica_processes where cluster = 'c' and process = 1";
        let second = mesh
            .place(column(&sql, second).await.parse().unwrap())
            .unwrap();
        let (views, saved) = (
            mesh.node(second).data_dir().join("views"),
            dir.path().join("saved"),
        );
        std::fs::rename(&views, &saved).unwrap();
        std::fs::write(&views, "no directory").unwrap();
        all(&sql, &["delete from events where id > 990"]).await;
        said(mesh.node(3 - second), "has not written its share");
        mesh.node_mut(second).kill9();
        std::fs::remove_file(&views).unwrap();
        std::fs::rename(saved, views).unwrap();
        mesh.spawn(second).unwrap();
        await_all(&sql, 2, "resumed").await;
        soon(&sql, "select count(*) from wide", "990").await;
    });
}

#[test]
#[ignore = "slow"]
fn a_new_replica_copies_a_checkpoint() {
    for (processes, before, after) in [(1, "#2", "#0"), (2, "#1, #2", "#0, #1")] {
        run(async {
            let (mesh, sql, _dir) = with_cluster(
                &format!("processes {processes}, placement ({before})"),
                on_disk,
            )
            .await;
            create_views(&sql).await;
            await_all(&sql, 4 * processes, HAS_CHECKPOINT).await;
            let moving = with_ids(&mesh, &format!("alter cluster c set (placement ({after}))"));
            all(
                &sql,
                &[
                    "update events set amount = -amount where id % 7 = 0",
                    &moving,
                ],
            )
            .await;
            await_all(&sql, 4 * processes, "resumed").await;
            all(&sql, &["delete from events where id % 3 = 0"]).await;
            assert_right(&sql).await;

            // Other workers have other keys.
            all(&sql, &["alter cluster c set (workers 3)"]).await;
            await_all(&sql, 4 * processes, "not resumed").await;
            assert_right(&sql).await;
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_damaged_copy_is_not_used_and_leaves_no_file() {
    run(async {
        let (mesh, sql, _dir) = with_cluster("placement (#2)", on_disk).await;
        create_views(&sql).await;
        await_all(&sql, 4, HAS_CHECKPOINT).await;
        let files_on = |place| files_in(&mesh.node(place).data_dir().join("views"));
        for file in files_on(2) {
            // An unused file may have been deleted since it was listed.
            if let Ok(mut file) = std::fs::File::options().write(true).open(file) {
                std::io::Write::write_all(&mut file, b"damage").unwrap();
            }
        }
        all(
            &sql,
            &[&with_ids(&mesh, "alter cluster c set (placement (#1))")],
        )
        .await;
        await_all(
            &sql,
            4,
            "not resumed and rebuild_reason like 'copying%failed%'",
        )
        .await;
        assert_right(&sql).await;
        all(&sql, &["drop table events cascade"]).await;
        until("no file is left", async || files_on(1).is_empty()).await;
    });
}

#[test]
#[ignore = "slow"]
fn a_replica_that_was_off_for_longer_than_its_history_is_rebuilt() {
    run(async {
        let (mut mesh, sql, _dir) = with_cluster("processes 2, placement (#1, #2)", on_disk).await;
        create_views(&sql).await;
        await_all(&sql, 8, HAS_CHECKPOINT).await;
        mesh.node_mut(VICTIM).kill9();
        // Each update adds at least 4 MB to the history.
        let note = "alter table events add column note text;
            update events set note = (select string_agg(md5(g::text), '') from generate_series(1, 2500) g) where id <= 50";
        let other = mesh.sql(0).await.unwrap();
        all(&other, &[note]).await;
        let written = column(&other, "select mz_now()").await;
        all(&other, &["update events set amount = amount + 1"; 22]).await;
        let is_forgotten = format!(
            "select read_frontier > {written} from mz_frontiers join mz_objects on id = object_id where name = 'events'"
        );
        soon(&other, &is_forgotten, "t").await;
        mesh.spawn(VICTIM).unwrap();
        assert_right(&sql).await;
        await_all(
            &sql,
            8,
            "not resumed and rebuild_reason ~ 'no longer kept|not available|has not resumed'",
        )
        .await;
    });
}
