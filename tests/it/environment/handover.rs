//! Replicas and nodes that go while clients read: others have taken over before.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use harness::mesh::Mesh;
use harness::sql::{Target, error_text, sqlstate};
use harness::{Launch, Server, Sql};

use crate::support::node::{Node, binary, column, patient, run};
use crate::support::wait::until;

/// Building the view anew takes longer, with a test binary on the machines that run tests.
const GAP_MAX: Duration = Duration::from_secs(3);
const PATIENCE: Duration = Duration::from_secs(90);
/// Written before the view is made: it takes a while to build.
const ROWS: u64 = 60_000;

async fn must(sql: &Sql, statement: &str) {
    let done = sql.run(statement).await;
    done.unwrap_or_else(|error| panic!("{statement}: {error:?}"));
}

async fn soon(sql: &Sql, query: &str, expected: &str) {
    let started = Instant::now();
    loop {
        let found = column(sql, query).await;
        if found == expected {
            return;
        }
        let waited = started.elapsed();
        assert!(waited < PATIENCE, "{query}: {found}, not {expected}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// A view that takes longer to build than reads may wait.
async fn view_in(sql: &Sql, cluster: &str) {
    must(sql, "create table t (a int, b int)").await;
    let rows = format!("insert into t select g, g % 500 from generate_series(1, {ROWS}) g");
    must(sql, &rows).await;
    let view = format!(
        "create materialized view m in cluster {cluster} as \
         select t.b, count(distinct t.a) as n, max(t.a + u.a) as x, min(u.a) as y from t join t u on t.a = u.a + 1 group by t.b"
    );
    must(sql, &view).await;
    assert_eq!(column(sql, READ).await, read_gives());
}

const READ: &str = "select n from m where b = 7";

fn read_gives() -> String {
    (ROWS / 500).to_string()
}

/// The nodes; a case that fails shows what they printed.
struct Nodes(Mesh);

impl Nodes {
    async fn form(dir: &Path) -> Nodes {
        let mesh = Mesh::form_with(&binary(), dir, 3, patient).await;
        Nodes(mesh.expect("a mesh"))
    }
}

impl std::ops::Deref for Nodes {
    type Target = Mesh;

    fn deref(&self) -> &Mesh {
        &self.0
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- the nodes printed (end):\n{}", self.0.output_ends());
        }
    }
}

/// Reads all the time until it is ended.
struct Reader {
    stop: Arc<AtomicBool>,
    task: tokio::task::JoinHandle<(u64, Duration)>,
}

impl Reader {
    fn start(target: Target) -> Reader {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let read = async move {
            let sql = target.connect().await.expect("a session");
            let (mut reads, mut longest) = (0, Duration::ZERO);
            let mut last = Instant::now();
            while !stopped.load(Ordering::Relaxed) {
                let answer = sql.one(READ).await;
                let answer = answer.unwrap_or_else(|error| panic!("{}", error_text(&error)));
                assert_eq!(answer, read_gives());
                longest = longest.max(last.elapsed());
                last = Instant::now();
                reads += 1;
            }
            (reads, longest)
        };
        Reader {
            stop,
            task: tokio::spawn(read),
        }
    }

    /// No read failed, and none came much later than the one before.
    async fn end(self) {
        self.stop.store(true, Ordering::Relaxed);
        let (reads, longest) = self.task.await.expect("no read fails");
        println!("{reads} reads, longest gap {longest:?}");
        assert!(reads > 0 && longest < GAP_MAX, "{reads} reads, {longest:?}");
    }
}

/// Number of replicas that still leave, and of those that stay and can answer from everything.
const STATE: &str = "select count(*) filter (where leaves), count(*) filter (where hydrated and not leaves) \
     from mz_internal.mz_replica_statuses where cluster_id = (select id from mz_clusters where name = 'one')";

fn host_of(cluster: &str) -> String {
    format!(
        "select r.node_id from mz_cluster_replicas r join mz_clusters c on c.id = r.cluster_id where c.name = '{cluster}'"
    )
}

#[test]
#[ignore = "slow"]
fn the_only_replica_leaves_a_drained_node_when_another_has_taken_over() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mesh = Nodes::form(dir.path()).await;
        let sql = mesh.sql(0).await.expect("a session");
        must(&sql, "create cluster one (replication factor 1)").await;
        view_in(&sql, "one").await;
        soon(&sql, STATE, "0|1").await;
        let shown = "show cluster replicas where cluster = 'one'";
        let host = column(&sql, &host_of("one")).await;
        assert_eq!(
            column(&sql, shown).await,
            format!("one|r1|1 workers|{host}|t|t|1|{{{host}}}|NULL")
        );
        let drained: u64 = host.parse().expect("a node");
        let place = mesh.place(drained).expect("a node of the three");
        let staying: Vec<usize> = (0..3).filter(|other| *other != place).collect();
        let sql = mesh.sql(staying[0]).await.expect("a session");
        let readers = mesh.targets().into_iter().map(Reader::start);
        let readers: Vec<Reader> = readers.collect();

        must(&sql, &format!("alter node {drained} drain")).await;
        // Nobody takes it away while it serves.
        let timed = mesh.sql(staying[0]).await.expect("a session");
        must(&timed, "set statement_timeout = '100ms'").await;
        // While the drained node hands ENV over, the time may end before the statement begins.
        until("DROP NODE says what it has waited for", async || {
            let early = timed.run(&format!("drop node {drained}")).await;
            let early = early.expect_err("others have not taken over");
            assert_eq!(sqlstate(&early), "57014");
            format!("{early:?}").contains("was not removed")
        })
        .await;
        // The state before the successor looks like the one after it.
        let successors = format!(
            "select count(*) from ({}) h where node_id <> {drained}",
            host_of("one")
        );
        soon(&sql, &successors, "1").await;
        soon(&sql, STATE, "0|1").await;
        // Reads go on at the one that has taken over.
        soon(&sql, READ, &read_gives()).await;
        for reader in readers {
            reader.end().await;
        }

        let readers = staying.iter().map(|place| mesh.targets()[*place].clone());
        let readers: Vec<Reader> = readers.map(Reader::start).collect();
        must(&sql, "set statement_timeout = '60s'").await;
        must(&sql, &format!("drop node {drained}")).await;
        for reader in readers {
            reader.end().await;
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_cluster_moves_to_the_nodes_of_its_placement_while_its_view_is_read() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mesh = Nodes::form(dir.path()).await;
        let sql = mesh.sql(0).await.expect("a session");
        let (here, away, third) = (mesh.id(0), mesh.id(1), mesh.id(2));
        must(&sql, &format!("create cluster one (placement ({away}))")).await;
        view_in(&sql, "one").await;
        soon(&sql, STATE, "0|1").await;
        assert_eq!(column(&sql, &host_of("one")).await, away.to_string());
        let readers = mesh.targets().into_iter().map(Reader::start);
        let readers: Vec<Reader> = readers.collect();
        let moved = format!("alter cluster one set (placement (n{third}))");
        must(&sql, &moved).await;
        soon(&sql, &host_of("one"), &third.to_string()).await;
        soon(&sql, STATE, "0|1").await;
        for reader in readers {
            reader.end().await;
        }
        let named = "select placement::text from mz_clusters where name = 'one'";
        assert_eq!(column(&sql, named).await, format!("{{{third}}}"));
        let text = column(&sql, "show create cluster one").await;
        let option = format!(", PLACEMENT ({third}))");
        assert!(text.ends_with(&option), "{text}");

        // More replicas than nodes that are named: they wait until any node will do.
        must(&sql, "alter cluster one set (replication factor 2)").await;
        let hosts = format!("{} order by 1", host_of("one"));
        soon(&sql, &hosts, &format!("{third} NULL")).await;
        let last = format!("drop node {third}");
        assert_eq!(sql.state(&last).await, "55000");
        must(&sql, "alter cluster one reset (placement)").await;
        soon(&sql, STATE, "0|2").await;
        let unknown = "alter cluster one set (placement (9))";
        assert_eq!(sql.state(unknown).await, "42704");
        let both = format!("alter cluster one set (placement ({here}, {away}, {away}))");
        must(&sql, &both).await;
        let (low, high) = (here.min(away), here.max(away));
        soon(&sql, &hosts, &format!("{low} {high}")).await;
        soon(&sql, STATE, "0|2").await;
    });
}

#[test]
#[ignore = "slow"]
fn a_cluster_gets_other_workers_while_its_views_are_read() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql().await;
        must(&sql, "create cluster one (workers 1)").await;
        view_in(&sql, "one").await;
        soon(&sql, STATE, "0|1").await;
        let readers = [(); 2].map(|()| Reader::start(node.server.target()));
        must(&sql, "alter cluster one set (workers 2)").await;
        let shown = "show cluster replicas where cluster = 'one'";
        soon(&sql, shown, "one|r1|2 workers|1|t|t|1|{1}|NULL").await;
        for reader in readers {
            reader.end().await;
        }
        let refused = sql.state("alter cluster one set (workers 65)").await;
        assert_eq!(refused, "22023");
        // In one statement with another number of replicas; the second waits for a node.
        must(
            &sql,
            "alter cluster one set (workers 1, replication factor 2)",
        )
        .await;
        let all = "one|r1|1 workers|1|t|t|1|{1}|NULL \
             one|r2|1 workers|NULL|NULL|NULL|1|NULL|waiting for nodes: 1 needed, 0 free";
        soon(&sql, shown, all).await;
        // What leaves does so after a restart, too.
        must(&sql, "alter cluster one set (workers 3)").await;
        node.crash();
        let sql = node.sql().await;
        let all = "one|r1|3 workers|1|t|t|1|{1}|NULL \
             one|r2|3 workers|NULL|NULL|NULL|1|NULL|waiting for nodes: 1 needed, 0 free";
        soon(&sql, shown, all).await;
        assert_eq!(column(&sql, READ).await, read_gives());
    });
}

/// Whoever restarts one node after another waits for this before the next one.
#[test]
#[ignore = "slow"]
fn a_restarted_node_has_caught_up_when_it_has_built_what_others_have() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mut mesh = Nodes::form(dir.path()).await;
        let sql = mesh.sql(0).await.expect("a session");
        for statement in [
            "create table t (a int, b int)",
            "insert into t select g, g % 500 from generate_series(1, 30000) g",
            "create cluster everywhere (replication factor 3)",
            "create materialized view m in cluster everywhere as select a, max(b) as b from t group by a",
        ] {
            must(&sql, statement).await;
        }
        let built = "select count(*) from mz_internal.mz_hydration_statuses where hydrated";
        soon(&sql, built, "3").await;

        mesh.0.node_mut(2).kill9();
        mesh.0.spawn(2).expect("a process");
        until("the node has caught up", async || {
            matches!(mesh.node(2).http("/readyz?caught-up"), Ok((200, _)))
        })
        .await;
        let here = format!(
            "select h.hydrated from mz_internal.mz_hydration_statuses h \
             join mz_cluster_replicas r on r.id = h.replica_id where r.node_id = {}",
            mesh.id(2)
        );
        let sql = mesh.sql(2).await.expect("a session");
        assert_eq!(column(&sql, &here).await, "t");
    });
}

/// A node that is let in by a token.
async fn join(dir: &Path, sql: &Sql) -> Server {
    let token = sql.one("create join token").await.expect("a token");
    let addresses = "select string_agg(mesh_addr, ',') from mz_nodes";
    let addresses = sql.one(addresses).await.expect("addresses");
    let launch = Launch::new(binary(), dir).args(&["--join", &addresses, "--join-token", &token]);
    patient(launch)
        .start()
        .unwrap_or_else(|error| panic!("{error}"))
}

#[test]
fn a_node_that_has_just_joined_is_drained_and_removed_before_the_statement_ends() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mut mesh = Nodes::form(dir.path()).await;
        let sql = mesh.sql(0).await.expect("a session");
        must(&sql, "create cluster one (replication factor 4)").await;
        must(&sql, "create table t (a int)").await;
        must(
            &sql,
            "create materialized view m in cluster one as select count(*) as n from t",
        )
        .await;
        let mut fourth = join(&dir.path().join("fourth"), &sql).await;
        must(&sql, "alter node 4 drain").await;
        must(&sql, "set statement_timeout = '80s'").await;
        must(&sql, "drop node 4").await;
        // From now on it counts nowhere: one of the others may stop at once, whatever it led.
        let members = "select count(*) from mz_internal.mz_groups where members::text like '%4%'";
        for place in 0..3 {
            let here = mesh.sql(place).await.expect("a session");
            // The statement waits for the groups' leaders. Their followers may hear of it later.
            let led = format!("{members} and leader = {}", mesh.id(place));
            assert_eq!(column(&here, &led).await, "0");
        }
        fourth.kill9();
        mesh.0.node_mut(2).kill9();
        must(&sql, "insert into t values (1)").await;
        assert_eq!(column(&sql, "select n from m").await, "1");
        for place in 0..2 {
            soon(&mesh.sql(place).await.expect("a session"), members, "0").await;
        }
        // Once more it is removed already, and counts nowhere.
        assert_eq!(sql.state("drop node 4").await, "42704");
    });
}
