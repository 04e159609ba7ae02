//! The progress of COPY and of loads.

use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, all, column, run};
use crate::support::wait::soon;
use bytes::Bytes;
use futures::SinkExt;
use std::pin::pin;

const COPIES: &str = "select datname, relid::regclass, command, type, bytes_processed, bytes_total, tuples_processed, tuples_excluded
    from pg_stat_progress_copy";

#[test]
fn a_copy_is_seen_from_other_nodes_while_it_runs() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sqls = sessions(&mesh).await;
        let (copier, observer) = (&sqls[0], &sqls[1]);
        all(
            observer,
            &["create role app login", "create table t (k int)"],
        )
        .await;
        let app = mesh
            .node(1)
            .target()
            .connect_as("app", None)
            .await
            .expect("a session");

        let sink = copier
            .client()
            .copy_in("copy t from stdin where k > 1")
            .await;
        let mut sink = pin!(sink.expect("a COPY"));
        sink.send(Bytes::from("1\n2\n3\n")).await.expect("sent");
        soon(observer, COPIES, "clusterd|t|COPY FROM|PIPE|6|0|2|1").await;
        soon(&app, COPIES, &format!("clusterd{}", "|NULL".repeat(7))).await;
        sink.finish().await.expect("committed");
        soon(observer, COPIES, "").await;

        let _rows = copier
            .client()
            .copy_out("copy (subscribe t) to stdout")
            .await
            .expect("a COPY");
        let sent = "select relid, command, bytes_processed > 0, tuples_processed from pg_stat_progress_copy";
        soon(observer, sent, "0|COPY TO|t|2").await;
        all(
            observer,
            &["select pg_cancel_backend(pid) from pg_stat_progress_copy"],
        )
        .await;
        soon(observer, COPIES, "").await;
    });
}

#[test]
fn a_load_is_seen_until_its_statement_ends() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--tail-bytes", "256"]));
        let observer = node
            .sql_after("create role app login; create table t (k int primary key)")
            .await;
        let app = node
            .server
            .target()
            .connect_as("app", None)
            .await
            .expect("a session");
        let loader = node.sql().await;
        let loads = "select relid::regclass, phase, rows_written from mz_internal.mz_load_progress";

        let mut sink = pin!(
            loader
                .client()
                .copy_in("copy t from stdin")
                .await
                .expect("a COPY")
        );
        sink.send(Bytes::from("1\n".repeat(100)))
            .await
            .expect("sent");
        soon(&observer, loads, "t|reading|100").await;
        soon(&app, loads, "NULL|NULL|NULL").await;
        sink.finish().await.expect_err("a duplicate key");
        soon(&observer, loads, "").await;

        let next = format!("insert into t select generate_series(1, 1000); {loads}");
        assert_eq!(column(&loader, &next).await, "");
    });
}
