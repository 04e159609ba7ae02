//! A replica of several processes over real connections.

use crate::support::mesh::{form, form_with};
use crate::support::node::all;
use crate::support::node::{column, run, views_in_memory};
use crate::support::wait::{soon, until};
use harness::sql::error_text;
use std::time::{Duration, Instant};

#[test]
#[ignore = "slow"]
fn more_processes_make_room_for_a_view_that_was_disabled() {
    run(async {
        let (mesh, _dir) = form_with(3, views_in_memory).await;
        let sql = mesh.sql(0).await.expect("a session");
        let running = "select count(*) from mz_internal.mz_cluster_replica_processes where status = 'running'";
        soon(&sql, running, "3").await;
        for statement in [
            "create cluster big (workers 2, memory limit '10MB')",
            "set cluster = big",
            "create table t (k int primary key, unused int)",
            "insert into t select generate_series(1, 3000)",
            "create materialized view wide as select k, repeat(md5(k::text), 128) as v from t",
        ] {
            sql.run(statement).await.expect(statement);
        }
        until("the view is disabled", async || {
            let read = sql.run("select k from wide where k = 1").await;
            read.is_err_and(|error| error_text(&error).contains("is disabled after"))
        })
        .await;
        let reason = "select reason like 'out of memory%' from mz_internal.mz_cluster_replica_processes where cluster = 'big'";
        soon(&sql, reason, "t").await;
        sql.run("alter cluster big set (processes 3)")
            .await
            .expect("resized");
        let shares = "select count(*), bool_and(arrangement_bytes between 3e6 and 6e6 and sent_bytes > 1e6 and restarts = 0) \
            from mz_internal.mz_cluster_replica_processes where cluster = 'big'";
        soon(&sql, shares, "3|t").await;
        assert_eq!(
            column(
                &sql,
                "select count(*) from wide a join wide b on a.k = b.k + 1"
            )
            .await,
            "2999"
        );
        for place in 0..3 {
            let sql = mesh.sql(place).await.expect("a session");
            for k in 1..=6 {
                let lookup = format!("select length(v) from wide where k = {k}");
                assert_eq!(column(&sql, &lookup).await, "4096");
            }
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_broken_link_between_processes_is_relayed() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sql = mesh.sql(0).await.expect("a session");
        all(
            &sql,
            &[
                "create cluster big (processes 3)",
                "create table t (k int)",
                "create materialized view m in cluster big as select count(*) from t",
            ],
        )
        .await;
        soon(&sql, "table m", "0").await;
        mesh.cut(1, 2).expect("a cut");
        let began = Instant::now();
        all(&sql, &["insert into t select generate_series(1, 100)"]).await;
        soon(&sql, "table m", "100").await;
        // The connection itself would end after 30 s.
        assert!(began.elapsed() < Duration::from_secs(28));
    });
}
