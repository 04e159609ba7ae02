//! The system relations and metrics that describe parts.

use crate::support::node::{Node, all, binary, column, patient, run};
use crate::support::wait::{soon, until};
use harness::mesh::Mesh;

const SETUP: &[&str] = &[
    "create table t (k int primary key, u text unique, v int)",
    "create index by_v on t (v)",
    "insert into t select g, md5(g::text), g % 7 from generate_series(1, 1000) g",
];

#[test]
fn sizes_are_those_of_the_files_and_damage_is_shown() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--tail-bytes", "4kB"]));
        let sql = node.sql().await;
        all(&sql, SETUP).await;
        let trees = "select string_agg(sorted_by, ',' order by tree) from mz_internal.mz_parts";
        assert_eq!(column(&sql, trees).await, "k,u,v");
        let mut files = vec![];
        for tree in 0..3 {
            let name = column(
                &sql,
                &format!("select id from mz_internal.mz_parts where tree = {tree}"),
            )
            .await;
            files.push(node.server.data_dir().join("parts").join(name));
        }
        let [k, u, v] = [0, 1, 2].map(|tree| files[tree].metadata().expect("a file").len());
        let sizes = format!(
            "select pg_table_size('t'), pg_relation_size('t_pkey'), pg_relation_size('t_u_key'), pg_indexes_size('t') >= {u} + {v}"
        );
        assert_eq!(column(&sql, &sizes).await, format!("{k}|0|{u}|t"));
        let totals = "select disk_bytes, part_bytes = disk_bytes, trees, runs, min_copies, under_replicated_parts, pending_trees, damaged_parts
            from mz_internal.mz_table_storage, mz_internal.mz_node_storage";
        assert_eq!(
            column(&sql, totals).await,
            format!("{}|t|3|3|1|0|0|0", k + u + v)
        );

        all(&sql, &["select u from t where k = 1"; 2]).await;
        let reads = "select cache_bytes > 0, cache_hits > 0, disk_reads > 0, remote_reads from mz_internal.mz_node_storage";
        assert_eq!(column(&sql, reads).await, "t|t|t|0");

        std::fs::remove_file(&files[1]).expect("removed");
        soon(
            &sql,
            &format!("{trees} where damaged_node_ids = node_ids"),
            "u",
        )
        .await;
    });
}

#[test]
fn parts_of_a_dead_node_are_under_replicated() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let small = |launch| patient(launch).args(&["--tail-bytes", "4kB"]);
        let mut mesh = Mesh::form_with(&binary(), dir.path(), 3, small)
            .await
            .expect("a mesh");
        let sql = mesh.sql(0).await.expect("a session");
        all(&sql, SETUP).await;
        let copies = "select min_copies, under_replicated_parts, (select sum(parts) from mz_internal.mz_node_storage) from mz_internal.mz_table_storage";
        soon(&sql, copies, "3|0|9").await;
        mesh.node_mut(2).kill9();
        soon(&sql, copies, "2|3|6").await;
        until("the metric shows it", async || {
            mesh.metric(0, "clusterd_under_replicated_parts") == Some(3.0)
        })
        .await;
    });
}
