//! The system relations that cover all nodes, and `clusterd debug bundle`.

use crate::support::command::clusterd;
use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, all, binary, column, patient, refusal, run, run_alone};
use crate::support::wait::{soon, until};
use harness::Sql;
use harness::mesh::Mesh;
use std::time::{Duration, Instant};
use tokio_postgres::{AsyncMessage, NoTls};

#[test]
fn every_node_reports_on_the_whole_environment() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        let sqls = sessions(&mesh).await;
        let setup = [
            "create role app login",
            "create table t (k int primary key)",
            "insert into t values (1)",
            "create materialized view m as select count(*) from t",
        ];
        all(&sqls[0], &setup).await;
        let trips = "select count(round_trip_seconds) from mz_internal.mz_node_round_trips";
        soon(&sqls[0], trips, "6").await;
        statements_are_added_up(&sqls).await;
        waits_are_seen_and_cancelled_from_elsewhere(&mesh, &sqls).await;
        let sql = &sqls[0];
        let lag = "select lag_seconds from mz_internal.mz_object_lag";
        soon(sql, lag, "0").await;

        let pid = column(&sqls[2], "select pg_backend_pid()").await;
        mesh.node_mut(2).kill9();
        let (dead, events) = (mesh.id(2), "from mz_internal.mz_events");
        let stopped = format!(
            "select count(*) > 0 {events} where message like 'Node {dead} stopped answering%'"
        );
        soon(sql, &stopped, "t").await;
        soon(sql, trips, "2").await;
        assert_eq!(
            first_notice(&mesh, &format!("select pg_cancel_backend({pid})")).await,
            format!("could not send signal to process {pid}: node {dead} does not answer")
        );
        let once = format!(
            "select count(*) >= 2, count(*) = count(distinct message) {events} where kind = 'election'"
        );
        soon(sql, &once, "t|t").await;
        let sampled = "select count(distinct node_id) from mz_internal.mz_metrics_history
            where extract(epoch from occurred_at) % 10 = 0 and cpu_seconds > 0 and resident_bytes > 0 and disk_free_bytes > 0";
        soon(sql, sampled, "2").await;

        all(sql, &["set clusterd.isolation = 'stale serializable'"]).await;
        mesh.node_mut(1).kill9();
        assert_eq!(column(sql, sampled).await, "1");
        let own = "select count(distinct node_id) from mz_internal.mz_session_activity";
        assert_eq!(column(sql, own).await, "1");
    });
}

async fn first_notice(mesh: &Mesh, statement: &str) -> String {
    let config = mesh.node(0).target().config();
    let (client, mut connection) = config.connect(NoTls).await.expect("a session");
    tokio::select! {
        biased;
        message = std::future::poll_fn(|cx| connection.poll_message(cx)) => match message {
            Some(Ok(AsyncMessage::Notice(notice))) => notice.message().to_owned(),
            other => panic!("{other:?}"),
        },
        done = client.batch_execute(statement) => panic!("no notice: {done:?}"),
    }
}

#[test]
fn below_feature_level_2_a_node_reports_only_on_itself() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let held = |launch| patient(launch).args(&["--hold-level", "1"]);
        let mesh = Mesh::form_with(&binary(), dir.path(), 3, held)
            .await
            .expect("a mesh");
        let sqls = sessions(&mesh).await;
        let nodes = "select distinct node_id from mz_internal.mz_session_activity";
        assert_eq!(column(&sqls[0], nodes).await, mesh.id(0).to_string());
    });
}

#[test]
fn the_metric_of_hydrated_replicas_leaves_out_a_silent_node() {
    run_alone(async {
        let (mesh, _dir) = form(3).await;
        let sql = mesh.sql(0).await.expect("a session");
        // PROCESSES is refused until the nodes have agreed on the feature level.
        soon(&sql, "create cluster c (processes 3)", "").await;
        let hydrated = |place: usize| {
            let metrics = mesh.node(place).metrics().expect("metrics");
            metrics
                .get("clusterd_hydrated_replicas{cluster=\"c\"}")
                .copied()
        };
        let mut leader = None;
        until("it is hydrated", async || {
            leader = (0..3).find(|place| hydrated(*place) == Some(1.0));
            leader.is_some()
        })
        .await;
        let leader = leader.expect("found");
        // The leader has a connection of its own only with process 0.
        let other = format!(
            "select min(node) from mz_internal.mz_cluster_replica_processes
            where cluster = 'c' and process > 0 and node <> {}",
            mesh.id(leader)
        );
        let other = column(&sql, &other).await.parse().expect("an id");
        let silent = mesh.place(other).expect("a node");
        mesh.pause(silent);
        let paused = Instant::now();
        until("it is not", async || hydrated(leader) == Some(0.0)).await;
        let took = paused.elapsed();
        mesh.resume(silent);
        // Its connections time out later.
        assert!(took < Duration::from_secs(8), "{took:?}");
    });
}

async fn statements_are_added_up(sqls: &[Sql]) {
    all(&sqls[0], &["select k from t where k = 1"]).await;
    all(&sqls[1], &["SELECT k FROM t /* not cached */ WHERE k=-2"]).await;
    let prepared = sqls[2]
        .client()
        .query("select k from t where k = $1", &[&1_i32])
        .await;
    prepared.expect("rows");
    let counted = "select calls, rows from pg_stat_statements where query ilike 'select k from t%'";
    soon(&sqls[1], counted, "3|2").await;
    all(&sqls[2], &["select pg_stat_statements_reset()"]).await;
    soon(&sqls[0], counted, "").await;
}

async fn waits_are_seen_and_cancelled_from_elsewhere(mesh: &Mesh, sqls: &[Sql]) {
    let (holder, waiter, observer) = (&sqls[0], &sqls[1], &sqls[2]);
    let app = mesh
        .node(2)
        .target()
        .connect_as("app", None)
        .await
        .expect("a session");
    let holder_pid = column(holder, "select pg_backend_pid()").await;
    let pid = column(waiter, "select pg_backend_pid()").await;
    let wait = format!(
        "select node_id, wait_event, waiting_for, query from pg_stat_activity join mz_internal.mz_session_activity using (pid) where pid = {pid}"
    );
    let (cancel, node) = (format!("select pg_cancel_backend({pid})"), mesh.id(1));
    for (statement, event) in [
        ("begin; delete from t where k = 1", "tuple"),
        ("begin; select pg_advisory_xact_lock(1)", "advisory"),
    ] {
        all(holder, &[statement]).await;
        let observe = async {
            let expected =
                format!("{node}|{event}|a lock that session {holder_pid} holds|{statement}");
            soon(observer, &wait, &expected).await;
            soon(
                observer,
                "table mz_internal.mz_lock_waits",
                &format!("{pid}|{holder_pid}"),
            )
            .await;
            soon(
                &app,
                &wait,
                &format!("{node}|NULL|NULL|<insufficient privilege>"),
            )
            .await;
            assert_eq!(app.state(&cancel).await, "42501");
            assert_eq!(column(observer, &cancel).await, "t");
        };
        assert_eq!(tokio::join!(waiter.state(statement), observe).0, "57014");
        all(waiter, &["rollback"]).await;
        all(holder, &["rollback"]).await;
    }
}

#[test]
fn a_read_names_the_view_that_it_waits_for() {
    for (before, after, why) in [
        (1_000_000_000, 1, "is being built"),
        (1, 1_000_000_000, "is % s behind"),
    ] {
        run(async {
            let node = Node::start();
            let sql = node
                .sql_after(&format!(
                    "create table t (k int); insert into t values ({before})"
                ))
                .await;
            all(&sql, &["create materialized view slow as select count(*) from t, generate_series(1, k) n where md5(n::text) < '0001'"]).await;
            if before == 1 {
                all(&sql, &["table slow"]).await;
            }
            let reader = node
                .sql_after(&format!("insert into t values ({after})"))
                .await;
            let cancel = format!(
                "select pg_cancel_backend(pid) from mz_internal.mz_session_activity where waiting_for like 'materialized view slow, which {why}'"
            );
            assert_eq!(
                tokio::join!(reader.state("table slow"), soon(&sql, &cancel, "t")).0,
                "57014"
            );
            let lags = "select lag_seconds > 0 from mz_internal.mz_object_lag";
            if before == 1 {
                // A frontier that has just advanced counts as current until the next sample.
                soon(&sql, lags, "t").await;
            } else {
                assert_eq!(column(&sql, lags).await, "NULL");
            }
        });
    }
}

#[test]
fn subscribe_refuses_a_system_relation_by_name() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (k int); create view v as select id from mz_nodes")
            .await;
        for read in [
            "mz_nodes",
            "v",
            "(select k from t where k in (select id from v))",
        ] {
            let error = refusal(&sql, &format!("subscribe {read}")).await;
            let expected = "0A000: cannot subscribe to the system relation \"mz_catalog.mz_nodes\"";
            assert!(error.starts_with(expected), "{error}");
        }
    });
}

#[test]
fn a_bundle_has_no_values_and_names_what_it_lacks() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let planted = [
            "create role app login",
            "begin; create role other password 'planted'; rollback",
            "create secret s as 'planted'",
            "create table t (k bigint, v text default 'planted')",
            "insert into t values (987654321, $$planted$$) -- planted",
            "create materialized view revenue as select k + 987654321 as n from t where v = E'\\'planted'",
            "create view w as select 'planted' as p",
            "create unique index on t (k) where v <> 'planted'",
            "comment on table t is 'planted'",
            "create sequence q start 987654321",
            "select nextval('q'), pg_advisory_lock(987654321)",
            "do $$ begin perform 'planted'; end $$",
            "set application_name = planted",
        ];
        all(&sql, &planted).await;
        assert_eq!(sql.state("planted").await, "42601");
        let addr = node.server.sql_addr().to_string();
        for user in ["clusterd", "app"] {
            let out = node.beside(&format!("{user}.json")).display().to_string();
            let output = clusterd(&[
                "debug",
                "bundle",
                "--sql-addr",
                &addr,
                "--user",
                user,
                "--out",
                &out,
            ]);
            let said = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success(), "{said}");
            let text = std::fs::read_to_string(out).expect("the bundle");
            let leak = text
                .lines()
                .find(|line| line.contains("planted") || line.contains("987654321"));
            assert_eq!(leak, None);
            assert!(text.contains("revenue") && text.contains("+ $1"));
            assert_eq!(
                text.contains("insert into t values ($1, $2)"),
                user == "clusterd"
            );
            let refused = "could not read mz_catalog.mz_audit_events: permission denied for table mz_audit_events\n";
            assert_eq!(said, if user == "app" { refused } else { "" });
        }
    });
}
