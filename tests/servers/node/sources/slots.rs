//! The effects of a source's replication slot on the upstream server.

use harness::Sql;

use super::{connected, status};
use crate::support::node::{all, column, run};
use crate::support::wait::{said, soon};
use crate::support::warnings::warnings_of;

const SETUP: &str = "create table t (id int primary key, v text); create table unpublished (id int); create publication p for table t;
    create role cdc login replication; grant select on t to cdc";
const SOURCE: &str = "create source s from postgres connection pg (publication 'p') for all tables";
const SETTING: &str = "synchronous_standby_names";

async fn name_standbys(upstream: &Sql, names: &str) {
    all(
        upstream,
        &[
            &format!("alter system set {SETTING} = '{names}'"),
            "select pg_reload_conf()",
        ],
    )
    .await;
    soon(upstream, &format!("show {SETTING}"), names).await;
}

/// A query whether the slot has reached the present end of the log.
async fn has_caught_up(upstream: &Sql) -> String {
    let end = column(upstream, "select pg_current_wal_flush_lsn()").await;
    format!("select confirmed_flush_lsn >= '{end}' from pg_replication_slots")
}

#[test]
fn a_source_neither_delays_nor_releases_commits_that_wait_for_a_standby() {
    run(async {
        let (server, writer, node, sql) = connected(SETUP).await;
        let upstream = server.target().connect().await.expect("a session");
        name_standbys(&upstream, "*").await;
        all(&sql, &["alter connection pg set (user 'cdc')"]).await;
        assert!(warnings_of(&node, SOURCE).await.concat().contains(SETTING));
        soon(
            &sql,
            &status(&format!("status, hint ~ '{SETTING}'"), "s"),
            "running|t",
        )
        .await;
        said(&node.server, SETTING);

        let commit =
            tokio::spawn(async move { writer.batch_execute("insert into t values (1)").await });
        soon(&sql, "select id from t", "1").await;
        let is_confirmed = has_caught_up(&upstream).await;
        let later = column(&upstream, "select now() + '2.5 s'").await;
        soon(
            &upstream,
            &format!("select reply_time > '{later}' from pg_stat_replication"),
            "t",
        )
        .await;
        assert_eq!(column(&upstream, &is_confirmed).await, "f");
        assert!(!commit.is_finished());

        let standby = server.start_standby();
        commit.await.expect("no panic").expect("a commit");
        soon(&upstream, &is_confirmed, "t").await;
        assert!(node.server.pause());
        all(&upstream, &["insert into unpublished values (1)"]).await;
        let states =
            "select application_name, sync_state = 'sync' from pg_stat_replication order by 1";
        soon(&upstream, states, "clusterd|f pg_receivewal|t").await;
        node.server.resume();

        drop(standby);
        name_standbys(&upstream, "clusterd").await;
        all(&upstream, &["insert into unpublished values (2)"]).await;
        name_standbys(&upstream, "other").await;
        soon(&sql, &status("hint is null", "s"), "t").await;
    });
}

#[test]
fn a_failed_source_shows_the_log_that_its_slot_retains() {
    run(async {
        let (server, _, _node, sql) = connected(SETUP).await;
        let upstream = server.target().connect().await.expect("a session");
        all(&sql, &[SOURCE]).await;
        soon(&sql, &status("status", "s"), "running").await;
        let too_large = "insert into t values (1, repeat('x', 17 << 20))";
        all(
            &upstream,
            &["alter table t alter v set storage external", too_large],
        )
        .await;
        let shown = "status, hint ~ 'REFRESH.* slot retains [12][0-9] MB of log'";
        soon(&sql, &status(shown, "s"), "failed|t").await;
        let lag = "select lag_bytes > 17 << 20 from mz_internal.mz_source_statistics";
        assert_eq!(column(&sql, lag).await, "t");
    });
}
