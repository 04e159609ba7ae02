//! Neither DROP NODE nor `clusterd recover` gives up the last copy of a part unasked.

use std::fs;

use harness::mesh::Mesh;
use harness::sql::error_text;

use crate::operations::recovery::{line, recover};
use crate::support::node::{all, binary, column, run};
use crate::support::part_checks::{
    assert_loaded, await_no_votes, files_in, flip, load, small_parts,
};
use crate::support::wait::until;

#[test]
fn recover_lists_the_tables_that_lack_parts() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mut mesh = Mesh::form_with(&binary(), dir.path(), 3, small_parts)
            .await
            .expect("a mesh");
        let parts = [0, 1].map(|place| mesh.node(place).data_dir().join("parts"));
        // A file in the place of the directory: this node gets no copies.
        fs::write(&parts[1], "").expect("a file");
        let sql = mesh.sql(0).await.expect("a session");
        for table in ["dropped", "truncated", "kept"] {
            load(&sql, table).await;
        }
        assert_loaded(&mesh.sql(1).await.expect("a session"), "kept").await;
        (0..3).for_each(|place| mesh.node_mut(place).kill9());
        fs::remove_file(&parts[1]).expect("a file");
        let (_, plan) = recover(&["plan"], &mesh, 1);
        assert!(plan.contains("clusterd.public.kept: 1 of 1"), "{plan}");

        let kept = files_in(&parts[0]).pop().expect("a part");
        fs::create_dir(&parts[1]).expect("a directory");
        fs::copy(&kept, parts[1].join(kept.file_name().expect("a name"))).expect("a copy");
        let unlisted = parts[1].join("0000000000000001-1-1-1.part");
        fs::write(&unlisted, "").expect("a file");
        let apply = [
            "apply",
            "--confirm",
            line(&plan, "environment"),
            "--allow-missing-parts",
        ];
        let (output, text) = recover(&apply[..3], &mesh, 1);
        assert!(
            !output.status.success()
                && text.contains("public.dropped")
                && !text.contains("public.kept"),
            "{text}"
        );
        let (output, text) = recover(&apply, &mesh, 1);
        assert!(output.status.success(), "{text}");

        mesh.spawn(1).expect("the binary runs");
        mesh.node_mut(1).wait_ready().expect("ready");
        let sql = mesh.sql(1).await.expect("a session");
        assert_eq!(sql.state("select max(v) from truncated").await, "58P01");
        all(
            &sql,
            &[
                "drop table dropped",
                "truncate truncated",
                "insert into truncated values (1)",
            ],
        )
        .await;
        assert_eq!(column(&sql, "select k from truncated").await, "1");
        load(&sql, "new").await;
        until("garbage is collected", async || !unlisted.exists()).await;
        assert_loaded(&sql, "kept").await;
        assert_loaded(&sql, "new").await;
    });
}

#[test]
fn a_node_with_the_only_copy_is_not_removed() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mut mesh = Mesh::form_with(&binary(), dir.path(), 3, small_parts)
            .await
            .expect("a mesh");
        let sql = mesh.sql(0).await.expect("a session");
        fs::write(mesh.node(0).data_dir().join("parts"), "").expect("a file");
        load(&mesh.sql(1).await.expect("a session"), "t").await;
        let [drop_1, drop_2] = [1, 2].map(|place| format!("drop node {}", mesh.id(place)));

        // A silent node goes at once, because another has its parts.
        mesh.node_mut(2).kill9();
        until("the node is removed", async || {
            sql.run(&drop_2).await.is_ok()
        })
        .await;

        all(&sql, &["set statement_timeout = '300ms'"]).await;
        let refusal = async || error_text(&sql.run(&drop_1).await.expect_err("the only copy"));
        let waits = "of clusterd.public.t that other nodes have yet to copy";
        until("it waits for copies", async || {
            refusal().await.contains(waits)
        })
        .await;
        await_no_votes(mesh.node(0), mesh.id(1)).await;
        mesh.node_mut(1).kill9();
        until("it is refused", async || {
            refusal().await.contains("may have the only copy")
        })
        .await;
        all(&sql, &["reset statement_timeout", "truncate t", &drop_1]).await;
    });
}

#[test]
fn a_node_with_the_only_intact_copy_repairs_another_before_it_goes() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mesh = Mesh::form_with(&binary(), dir.path(), 3, small_parts)
            .await
            .expect("a mesh");
        let sql = mesh.sql(0).await.expect("a session");
        load(&mesh.sql(2).await.expect("a session"), "t").await;
        crate::support::wait::soon(&sql, "select min(copies) from mz_internal.mz_parts", "3").await;
        for place in [0, 1] {
            files_in(&mesh.node(place).data_dir().join("parts"))
                .iter()
                .for_each(|file| flip(file));
        }
        all(&sql, &[&format!("drop node {}", mesh.id(2))]).await;
        assert_loaded(&sql, "t").await;
    });
}
