//! Real packets over slow and lossy links, and syncs that hang. The scripts of `tests/sim` check the
//! times, which a busy machine would distort here.

use futures::future::join_all;
use harness::Launch;
use harness::mesh::Mesh;
use harness::mesh::link::Link;
use tempfile::TempDir;

use crate::support::mesh::sessions;
use crate::support::node::{all, binary, column, patient, run};
use crate::support::wait::{said, soon, soon_at, until};

/// Three nodes with the table `docs`.
async fn form(link: Link, adjust: fn(Launch) -> Launch) -> (Mesh, TempDir) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mesh = Mesh::form_over(&binary(), dir.path(), 3, link, adjust).await;
    let mesh = mesh.unwrap_or_else(|error| panic!("{error}"));
    let sql = mesh.sql(0).await.expect("a session");
    all(&sql, &["create table docs (id int primary key, body text)"]).await;
    (mesh, dir)
}

/// The place of ENV's leader, and those of its followers.
async fn roles(mesh: &Mesh) -> [usize; 3] {
    let leader = mesh.roles(0, None).await.expect("a leader").env_leader;
    let leader = mesh.place(leader).expect("a node of the mesh");
    [leader, (leader + 1) % 3, (leader + 2) % 3]
}

fn status(mesh: &Mesh, place: usize, path: &str) -> (u16, String) {
    mesh.node(place).http(path).expect("an answer")
}

fn insert(first_id: u64, rows: u64, row_bytes: u64) -> String {
    format!(
        "insert into docs select {first_id} + i, repeat('x', {row_bytes}) from generate_series(0, {rows} - 1) i"
    )
}

#[test]
#[ignore = "slow"]
fn default_flags_form_serve_and_fail_over_at_150_ms() {
    form_serve_and_fail_over(150, |launch| launch);
}

#[test]
#[ignore = "slow"]
fn election_wan_forms_serves_and_fails_over_at_600_ms() {
    form_serve_and_fail_over(600, |launch| launch.args(&["--election", "wan"]));
}

fn form_serve_and_fail_over(round_trip_ms: u64, adjust: fn(Launch) -> Launch) {
    run(async {
        let (mut mesh, _dir) = form(Link::round_trip_ms(round_trip_ms), adjust).await;
        let sql = sessions(&mesh).await;
        let [leader, writer, reader] = roles(&mesh).await;
        let view = "create materialized view total as select count(*) from docs";
        all(&sql[writer], &[view, &insert(0, 1, 1)]).await;
        assert_eq!(column(&sql[reader], "table total").await, "1");
        mesh.node_mut(leader).kill9();
        soon(&sql[writer], "select count(*) from docs", "1").await;
        all(&sql[writer], &[&insert(1, 1, 1)]).await;
        assert_eq!(column(&sql[reader], "select count(*) from docs").await, "2");
    });
}

#[test]
#[ignore = "slow"]
fn a_link_beyond_the_limit_serves_and_is_named_with_its_remedy() {
    run(async {
        let (mesh, _dir) = form(Link::round_trip_ms(1), patient).await;
        let sql = sessions(&mesh).await;
        let links = "select count(*), min(remedy) from mz_internal.mz_slow_links";
        mesh.relay().set_all(Link::round_trip_ms(400));
        all(&sql[1], &[&insert(0, 1, 1)]).await;
        soon(&sql[2], links, "6|start all nodes with --election wan").await;
        said(mesh.node(0), "a link between nodes is too slow");
        mesh.relay().set_all(Link::round_trip_ms(1));
        assert_eq!(column(&sql[0], "select count(*) from docs").await, "1");
    });
}

#[test]
#[ignore = "slow"]
fn bulk_writes_cross_lossy_and_narrow_links_once() {
    run(async {
        let (mesh, _dir) = form(Link::round_trip_ms(1), patient).await;
        let sql = sessions(&mesh).await;
        let [leader, writer, reader] = roles(&mesh).await;
        let link = Link::round_trip_ms(20);
        let mut total = 0;
        for (link, rows, row_bytes) in [
            (link.loss(0.02), 1500, 1000),
            (link, 8000, 1000),
            (link.mbit_per_second(16.0), 1, 5_000_000),
        ] {
            mesh.relay().set_all(link);
            let sent = || mesh.relay().traffic(leader, reader).sent_bytes;
            let before = sent();
            all(&sql[writer], &[&insert(total, rows, row_bytes)]).await;
            total += rows;
            let count = column(&sql[reader], "select count(*) from docs").await;
            assert_eq!(count, total.to_string());
            let share = (sent() - before) as f64 / (rows * row_bytes) as f64;
            assert!(
                (1.0..1.3).contains(&share),
                "{share} times the rows over {link:?}"
            );
        }
        let huge = "insert into docs values (-1, repeat(repeat('x', 1000), 50000))";
        assert_eq!(sql[writer].state(huge).await, "54000");
        all(&sql[writer], &[&insert(total, 1, 1)]).await;
    });
}

#[test]
#[ignore = "slow"]
fn updates_of_one_row_share_commits_at_20_ms() {
    const CLIENTS: usize = 12;
    const UPDATES: usize = 15;
    run(async {
        let (mesh, _dir) = form(Link::round_trip_ms(20), patient).await;
        let sql = mesh.sql(0).await.expect("a session");
        all(&sql, &[&insert(0, 1, 0)]).await;
        let index = "select applied_index from mz_internal.mz_groups where cluster_id is null";
        let applied = async || {
            column(&sql, index)
                .await
                .parse::<usize>()
                .expect("an index")
        };
        let before = applied().await;
        let client = async |_| {
            let sql = mesh.sql(0).await.expect("a session");
            all(
                &sql,
                &["update docs set body = body || 'x' where id = 0"; UPDATES],
            )
            .await;
        };
        join_all((0..CLIENTS).map(client)).await;
        let (entries, updates) = (applied().await - before, CLIENTS * UPDATES);
        assert_eq!(
            column(&sql, "select length(body) from docs").await,
            updates.to_string()
        );
        assert!(
            entries < updates,
            "{entries} log entries for {updates} updates"
        );
    });
}

#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn a_leader_whose_disk_hangs_hands_over_and_is_not_ready() {
    run(async {
        let (mesh, _dir) = form(Link::default(), patient).await;
        let sql = sessions(&mesh).await;
        let [leader, one, other] = roles(&mesh).await;
        let leads = |place| status(&mesh, place, "/readyz?leader").0 == 200;
        assert_eq!([leader, one, other].map(leads), [true, false, false]);
        mesh.syncs().hang(leader);
        all(&sql[one], &[&insert(0, 1, 1)]).await;
        until("another node leads", async || leads(one) || leads(other)).await;
        all(&sql[other], &[&insert(1, 1, 1)]).await;
        until("the node names its disk", async || {
            let (code, reason) = status(&mesh, leader, "/readyz");
            code == 503 && reason.contains("the disk has not completed a write")
        })
        .await;
        until("the node refuses writes, and names its disk", async || {
            let refused = sql[leader]
                .run(&insert(1, 1, 1))
                .await
                .expect_err("no commit");
            let refused = refused.as_db_error().expect("an error of the server");
            refused.code().code() == "57P03"
                && refused
                    .detail()
                    .is_some_and(|detail| detail.contains("the disk"))
        })
        .await;
        said(mesh.node(leader), "the disk does not complete a write");
        mesh.syncs().release(leader);
        soon_at(mesh.node(leader), "select count(*) from docs", "2").await;
        until("the node is ready", async || {
            status(&mesh, leader, "/readyz").0 == 200
        })
        .await;
    });
}
