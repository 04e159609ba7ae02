//! Nodes whose addresses change, or are behind one name: a node that has moved is found again.

use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use harness::mesh::Mesh;
use harness::ports::free_udp_addr;
use harness::{Launch, Server, Sql, Target};

use crate::support::command::printed;
use crate::support::mesh::form;
use crate::support::node::{binary, column, patient, run};
use crate::support::small_disk::namespace;
use crate::support::wait::{PATIENCE, said, soon, until};

/// Inserts one number after another, at whichever node takes them, until it is told to stop. The
/// numbers up to the returned one were acknowledged.
async fn write(targets: Vec<Target>, stop: Arc<AtomicBool>) -> u64 {
    let (mut session, mut at, mut next) = (None::<Sql>, 0, 1);
    while !stop.load(Ordering::Relaxed) {
        let Some(sql) = &session else {
            at = (at + 1) % targets.len();
            session = targets[at].connect().await.ok();
            if session.is_none() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            continue;
        };
        let state = sql.state(&format!("insert into t values ({next})")).await;
        match state.as_str() {
            // What ended without an answer may be there already.
            "00000" | "23505" => next += 1,
            _ => session = None,
        }
    }
    next - 1
}

/// Moves nodes of a mesh of three while somebody writes, and looks whether all is there.
async fn under_load(work: impl AsyncFnOnce(&mut Mesh)) {
    let (mut mesh, _dir) = form(3).await;
    let sql = mesh.sql(0).await.expect("a session");
    sql.run("create table t (k int primary key)")
        .await
        .expect("a table");
    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write(mesh.targets(), Arc::clone(&stop)));
    let grows = async |mesh: &Mesh| {
        let sql = mesh.sql(1).await.expect("a session");
        let before: u64 = column(&sql, "select count(*) from t")
            .await
            .parse()
            .expect("a number");
        let grown = format!("select count(*) > {before} from t");
        soon(&sql, &grown, "t").await;
    };
    grows(&mesh).await;
    work(&mut mesh).await;
    grows(&mesh).await;
    stop.store(true, Ordering::Relaxed);
    let written = writer.await.expect("the writer ends");
    for place in 0..mesh.count() {
        let sql = mesh.sql(place).await.expect("a session");
        let all = format!("select count(*) from t where k <= {written}");
        assert_eq!(column(&sql, &all).await, written.to_string());
        let addresses = "select mesh_addr from mz_nodes order by id";
        let mut moved: Vec<(u64, SocketAddr)> = (0..mesh.count())
            .map(|place| (mesh.id(place), mesh.node(place).launch().mesh_address()))
            .collect();
        moved.sort_unstable();
        let moved: Vec<String> = moved.iter().map(|(_, at)| at.to_string()).collect();
        assert_eq!(column(&sql, addresses).await, moved.join(" "));
    }
}

#[test]
#[ignore = "slow"]
fn nodes_that_move_one_after_another_are_found_where_they_call_from() {
    run(under_load(async |mesh| {
        for place in 0..3 {
            mesh.node_mut(place).kill9();
            let moved = mesh.spawn_changed(place, |launch| launch.mesh_addr(free_udp_addr()));
            moved.expect("a process");
            mesh.wait_ready(PATIENCE).expect("it is back");
        }
    }));
}

#[test]
#[ignore = "slow"]
fn nodes_that_all_move_at_once_find_each_other_through_one_of_them() {
    run(under_load(async |mesh| {
        (0..3).for_each(|place| mesh.node_mut(place).kill9());
        let meeting_point = free_udp_addr();
        for place in 0..3 {
            let at = match place {
                0 => meeting_point,
                _ => free_udp_addr(),
            };
            let join = ["--join", &meeting_point.to_string()];
            let moved = mesh.spawn_changed(place, |launch| launch.mesh_addr(at).args(&join));
            moved.expect("a process");
        }
        mesh.wait_ready(PATIENCE).expect("all of them are back");
    }));
}

#[test]
#[ignore = "slow"]
fn a_wrong_advertised_address_is_corrected_by_a_restart() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        let right = mesh.node(2).launch().clone();
        // Somebody is there, and says nothing.
        let silent = UdpSocket::bind("127.0.0.1:0").expect("a socket");
        let silent = silent.local_addr().expect("its address").to_string();
        let sql = mesh.sql(0).await.expect("a session");
        let address = format!("select mesh_addr from mz_nodes where id = {}", mesh.id(2));
        for (launch, advertised) in [
            (right.clone().args(&["--advertise-addr", &silent]), silent),
            (right.clone(), right.mesh_address().to_string()),
        ] {
            mesh.node_mut(2).kill9();
            mesh.spawn_changed(2, |_| launch).expect("a process");
            mesh.wait_ready(PATIENCE).expect("it is back");
            soon(&sql, &address, &advertised).await;
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_node_that_is_off_is_no_news_every_second() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        mesh.node_mut(2).kill9();
        // While the environment was formed it may have been missed for another reason.
        let off = format!("node n{} cannot be reached: it does not answer", mesh.id(2));
        said(mesh.node(0), &off);
        let failed = || mesh.metric(0, "clusterd_mesh_requests_failed_total");
        let before = failed().unwrap_or_default();
        let tried_often = async || failed().is_some_and(|now| now > before + 100.0);
        until("it is tried again and again", tried_often).await;
        let output = mesh.node(0).output();
        assert_eq!(output.matches(&off).count(), 1, "{output}");
    });
}

/// Loopback hosts of nodes that have one name.
fn hosts<const N: usize>(last: [u8; N]) -> [Ipv4Addr; N] {
    last.map(|last| Ipv4Addr::new(127, 0, 0, last))
}

/// Writes the file of hosts that nodes see from their next start on: `pods` is the name of all of
/// these.
fn name_pods(dir: &Path, hosts: &[Ipv4Addr]) {
    let lines = hosts.iter().map(|host| format!("{host} pods\n"));
    let lines: String = lines.collect();
    std::fs::write(dir.join("hosts"), lines).expect("a file of hosts");
}

/// Founders that see a file of hosts in which `pods` is the name of all of them.
fn pods(dir: &Path) -> Option<Vec<Launch>> {
    let Some(mut words) = namespace() else {
        // Not `eprintln!`: what a passed test prints is not shown.
        let _ = writeln!(
            std::io::stderr(),
            "NOT RUN: a name for several nodes needs root or user namespaces, and this machine allows neither"
        );
        assert!(
            std::env::var_os("CLUSTERD_CI").is_none(),
            "this case has to run in CI"
        );
        return None;
    };
    let port = free_udp_addr().port();
    let hosts = hosts([31, 32, 33]);
    name_pods(dir, &hosts);
    let file = dir.join("hosts");
    let script = format!("mount --bind {} /etc/hosts && exec \"$@\"", file.display());
    words.extend(["sh", "-c", &script, "sh"]);
    let token = printed(&["token", "new"]);
    let launch = |host: Ipv4Addr| {
        patient(Launch::new(binary(), dir.join(host.to_string())))
            .wrapper(&words)
            .mesh_addr(SocketAddr::from((host, port)))
            .args(&["--join", &format!("pods:{port}"), "--bootstrap-expect", "3"])
            .args(&["--join-token", &token])
    };
    Some(hosts.map(launch).into())
}

#[test]
#[cfg(target_os = "linux")]
fn one_name_may_stand_for_all_founders_and_for_all_nodes_later() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let Some(pods) = pods(dir.path()) else {
            return;
        };
        let started = Instant::now();
        let spawn = |launch: &Launch| launch.spawn().expect("a process");
        let mut nodes: Vec<Server> = pods.iter().map(spawn).collect();
        for node in &mut nodes {
            node.wait_ready().unwrap_or_else(|error| panic!("{error}"));
        }
        assert!(started.elapsed() < PATIENCE);
        let sql = nodes[0].target().connect().await.expect("a session");
        let nodes =
            "select count(*), count(distinct mesh_addr) from mz_nodes where status = 'active'";
        assert_eq!(column(&sql, nodes).await, "3|3");
    });
}

/// Names keep old addresses for a while. They come first here: trying only some of the addresses
/// would find nobody.
#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn nodes_that_all_move_behind_one_name_find_each_other_there() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let Some(pods) = pods(dir.path()) else {
            return;
        };
        let spawn = |launch: &Launch| launch.spawn().expect("a process");
        let mut nodes: Vec<Server> = pods.iter().map(spawn).collect();
        for node in &mut nodes {
            node.wait_ready().unwrap_or_else(|error| panic!("{error}"));
        }
        let sql = nodes[0].target().connect().await.expect("a session");
        for statement in ["create table t (a int)", "insert into t values (7)"] {
            sql.run(statement).await.expect(statement);
        }
        nodes.iter_mut().for_each(Server::kill9);

        name_pods(dir.path(), &hosts([31, 32, 33, 34, 35, 36]));
        let spawn_at = |(launch, host): (&Launch, Ipv4Addr)| {
            let at = SocketAddr::from((host, launch.mesh_address().port()));
            spawn(&launch.clone().mesh_addr(at))
        };
        let moved = pods.iter().zip(hosts([34, 35, 36]));
        let mut nodes: Vec<Server> = moved.map(spawn_at).collect();
        for node in &mut nodes {
            node.wait_ready().unwrap_or_else(|error| panic!("{error}"));
        }
        let sql = nodes[2].target().connect().await.expect("a session");
        assert_eq!(column(&sql, "select a from t").await, "7");
    });
}
