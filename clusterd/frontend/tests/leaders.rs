//! Tests with three nodes in one process, connected by an in-memory network: SQL on each of them,
//! and the effects of lost nodes and connections.

#![allow(
    clippy::disallowed_methods,
    reason = "tests have deadlines of their own"
)]

use catalog::DEFAULT_CLUSTER;
use catalog::session::Gateway;
use config::StartArgs;
use frontend::script::run_request;
use frontend::script::run_script;
use host::{BoxFuture, Clock, Host};
use mesh::{DetourTransport, Fault, FaultTransport, Faults, Scope, SimNet, Transport};
use node::env::commit::Committer;
use node::env::{Env, Machine};
use node::fatal::fatal_hook;
use node::lead::{ClusterDependencies, Clusters, PeekRequest};
use node::membership::{Neighbours, placement};
use node::raft_peers::{Groups, MeshPeers};
use plan::mir::{ColumnOrder, Id};
use plan::{Mfp, Mir, ScalarExpr};
use protocol::Lane;
use raft::{ENV_GROUP, Election, GroupClass, GroupConfig, Member, RaftGroup, Wal, WalConfig};
use repr::{ClusterId, ColumnType, Datum, Level, NodeId, Row, SqlState, SqlType};
use session::Session;
use session::adapter::read_point::ReadPoints;
use session::adapter::{Adapter, SessionStart};
use session::statement::output::Output;
use state::command::Command;
use state::{NodeOp, Outcome, Placement};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, MutexGuard, watch};

const PATIENCE: Duration = Duration::from_secs(60);

struct Node {
    id: NodeId,
    clusters: Arc<Clusters>,
    adapter: Arc<Adapter>,
    faults: Arc<Faults>,
    _stop: watch::Sender<bool>,
}

impl Node {
    /// Cuts the connection between the two nodes. `detours`: whether messages may go through the
    /// third node.
    fn cut(&self, other: &Node, detours: bool) {
        for (one, other) in [(self, other), (other, self)] {
            one.faults.allow_detours(detours);
            one.faults.cut(other.id, None);
        }
    }
}

#[test]
fn a_statement_outwaits_the_move_of_a_lost_replica() {
    // Electing a leader, placing the replica and connecting to it takes a few seconds.
    let rest = node::lead::PLACED_WITHIN.checked_sub(controller::placement::GRACE);
    assert!(rest.is_some_and(|rest| rest >= Duration::from_secs(15)));
}

/// Tests run one at a time, because they use process-wide counters.
static ALONE: Mutex<()> = Mutex::const_new(());

struct Nodes {
    _alone: MutexGuard<'static, ()>,
    net: SimNet,
    nodes: Vec<Node>,
    _dir: tempfile::TempDir,
}

fn start() -> SessionStart {
    SessionStart {
        user: "clusterd".to_owned(),
        ..SessionStart::default()
    }
}

/// A clock with faster monotonic time, so that waits of minutes take seconds.
struct Hurried {
    clock: Arc<dyn Clock>,
    times: u64,
}

impl Clock for Hurried {
    fn wall_us(&self) -> u64 {
        self.clock.wall_us()
    }

    fn now(&self) -> host::Instant {
        host::Instant::from_nanos(self.clock.now().as_nanos() * self.times)
    }

    fn boot_us(&self) -> u64 {
        self.clock.boot_us()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.clock.sleep(duration)
    }
}

async fn open_env(
    host: &Host,
    dir: &Path,
    transport: &Arc<dyn Transport>,
    groups: &Groups,
) -> (Arc<Wal>, Arc<Env>) {
    let wal = Wal::open(host, WalConfig::new(dir.join("wal")), fatal_hook()).expect("a log");
    let node = transport.node();
    let mut config = GroupConfig::new(
        ENV_GROUP,
        node.0,
        GroupClass::Env,
        dir.join("snapshots/env"),
    );
    config.election = Election::Dev;
    let files = storage::PartFiles::open(
        host,
        dir.join("parts"),
        storage::StorageConfig::for_memory(1 << 30),
    )
    .expect("a directory");
    let (machine, _, storage) = Machine::new(&files, host);
    let notes = machine.notes();
    let peers = MeshPeers::new(Arc::clone(transport), storage.clone());
    let group = RaftGroup::start(config, host, Arc::clone(&wal), machine, peers, fatal_hook());
    let group = group.await.expect("a group");
    groups.join(ENV_GROUP, group.responder());
    let env = Env::new(
        group,
        storage,
        files,
        notes,
        host.clone(),
        Arc::clone(transport),
    );
    (wal, env)
}

/// Builds a node from its parts, as `server` does, but without ports. The time since other nodes
/// were last heard from is measured with the clock of `judge`.
#[allow(clippy::too_many_arguments, reason = "the parts of a node")]
fn put_together(
    host: &Host,
    judge: &Host,
    dir: &Path,
    transport: Arc<dyn Transport>,
    faults: Arc<Faults>,
    groups: Arc<Groups>,
    wal: Arc<Wal>,
    env: Arc<Env>,
) -> Node {
    let id = transport.node();
    let (stop, stopping) = watch::channel(false);
    let clusters = Clusters::start(ClusterDependencies {
        env: Arc::clone(&env),
        host: host.clone(),
        wal,
        snapshots: dir.join("snapshots"),
        election: Election::Dev,
        transport: Arc::clone(&transport),
        groups,
        memory: None,
    });
    let neighbours = Neighbours::new(
        Arc::clone(&env),
        judge.clone(),
        transport,
        stopping.clone(),
        fatal_hook(),
    );
    let read_points = ReadPoints::new(Arc::clone(&env));
    let (committer, commit_task) = Committer::new(Arc::clone(&env));
    let gateway = Gateway {
        node: id,
        incarnation: 1,
    };
    let args = StartArgs {
        data_dir: Some(dir.to_owned()),
        ..StartArgs::default()
    };
    let (adapter, forget) = Adapter::new(
        args.resolve().expect("a configuration"),
        host.clone(),
        Arc::clone(&env),
        Arc::clone(&read_points),
        committer,
        Arc::clone(&clusters),
        Arc::clone(&neighbours),
        gateway,
        stopping,
    );
    let spawn = |name, future| drop(host.spawn.spawn(name, future));
    spawn("read-points", read_points.run());
    spawn("group-commit", commit_task);
    spawn("forget-sessions", Box::pin(forget));
    spawn("time", Box::pin(Arc::clone(&env).keep_time()));
    spawn("neighbours", Box::pin(Arc::clone(&neighbours).run()));
    let place = placement::run(
        Arc::clone(&env),
        judge.clone(),
        neighbours,
        Arc::clone(&clusters),
    );
    spawn("placement", Box::pin(place));
    Node {
        id,
        clusters,
        adapter,
        faults,
        _stop: stop,
    }
}

impl Nodes {
    /// Makes different nodes lead ENV and the default CLUSTER. Returns the CLUSTER's leader, ENV's
    /// leader and the third node.
    async fn led_apart(&self) -> (&Node, &Node, &Node) {
        let first = &self.nodes[0];
        let env_leader = || first.adapter.env().leader().expect("ENV has a leader");
        let elsewhere = async || {
            let (leader, _) = self.leader(DEFAULT_CLUSTER, first).await;
            if leader.id == env_leader() {
                leader.clusters.hand_over().await;
            }
            leader.id != env_leader()
        };
        until("different nodes lead", elsewhere).await;
        let (leader, others) = self.leader(DEFAULT_CLUSTER, first).await;
        let (env, third): (Vec<&Node>, Vec<&Node>) =
            others.into_iter().partition(|node| node.id == env_leader());
        (leader, env[0], third[0])
    }

    /// Three nodes, all voters of ENV, and a replica of the first CLUSTER on each.
    async fn form() -> Nodes {
        Nodes::form_hurried(1).await
    }

    /// Like `form`, but silent nodes are given up `times` times sooner.
    async fn form_hurried(times: u64) -> Nodes {
        let _alone = ALONE.lock().await;
        let host = Host::real();
        let mut judge = host.clone();
        judge.clock = Arc::new(Hurried {
            clock: Arc::clone(&host.clock),
            times,
        });
        let net = SimNet::new(host.clone());
        let dir = tempfile::tempdir().expect("a directory");
        let ids = [1, 2, 3].map(NodeId);
        let mut opened = vec![];
        for id in ids {
            let faults = Arc::new(Faults::new());
            let transport = Arc::new(net.start(id, 1));
            let transport = FaultTransport::new(transport, Arc::clone(&faults), host.clone());
            let patience = mesh::Timing::lan().keep_alive;
            let transport = DetourTransport::new(Arc::new(transport), host.clone(), patience);
            let transport: Arc<dyn Transport> = Arc::new(transport);
            for peer in ids {
                transport.set_peer(peer, "");
            }
            let groups = Arc::new(Groups::default());
            let own = dir.path().join(id.0.to_string());
            let (wal, env) = open_env(&host, &own, &transport, &groups).await;
            groups.serve(&*transport);
            env.serve();
            opened.push((own, transport, faults, groups, wal, env));
        }
        let voters: BTreeMap<u64, Member> = ids
            .iter()
            .map(|id| {
                (
                    id.0,
                    Member {
                        addr: String::new(),
                    },
                )
            })
            .collect();
        for (.., env) in &opened {
            env.group().found(voters.clone()).await.expect("founded");
        }
        let first = &opened[0].5;
        until("ENV has a leader", async || {
            first.read_index().await.is_ok()
        })
        .await;
        let propose = async |command| {
            let outcomes = first.propose(&command).await.expect("committed");
            let refused = |outcome: &Outcome| matches!(outcome, Outcome::Invalid { .. });
            assert!(!outcomes.iter().any(refused), "{command:?}: {outcomes:?}");
        };
        propose(Command::Init {
            environment: 7,
            generation: mesh::Generation::FIRST.number,
            wall_us: first.wall_us(),
            superusers: vec!["clusterd".to_owned()],
        })
        .await;
        for node in ids {
            let mesh_addr = format!("n{node}");
            let admit = NodeOp::Admit {
                node,
                public_key: vec![node.0 as u8],
                mesh_addr,
                token_hash: None,
                wall_us: first.wall_us(),
            };
            propose(Command::Node(admit)).await;
        }
        for node in ids {
            let mesh_addr = format!("n{node}");

            propose(Command::GatewayStarted {
                gateway: Gateway {
                    node,
                    incarnation: 1,
                },
            })
            .await;
            let started = NodeOp::Started {
                node,
                incarnation: 1,
                mesh_addr,
                sql_addr: String::new(),
                http_addr: String::new(),
                version: env!("CARGO_PKG_VERSION").to_owned(),
            };
            propose(Command::Node(started)).await;
        }
        let nodes = opened
            .into_iter()
            .map(|(own, transport, faults, groups, wal, env)| {
                put_together(&host, &judge, &own, transport, faults, groups, wal, env)
            });
        let nodes = Nodes {
            _alone,
            net,
            nodes: nodes.collect(),
            _dir: dir,
        };
        until("each node has a replica", async || {
            nodes.replicas_ready(3).await
        })
        .await;
        until("each node votes", async || {
            nodes.nodes.iter().all(|node| node.clusters.are_formed())
        })
        .await;
        nodes
    }

    async fn replicas_ready(&self, count: usize) -> bool {
        let info = self.nodes[0].clusters.info(DEFAULT_CLUSTER).await;
        info.is_some_and(|info| info.replicas.iter().filter(|r| r.ready).count() == count)
    }

    /// The leader of a CLUSTER according to `asked`, and the other nodes.
    async fn leader(&self, cluster: ClusterId, asked: &Node) -> (&Node, Vec<&Node>) {
        let mut leader = None;
        until("the cluster has a leader", async || {
            leader = asked.clusters.info(cluster).await;
            leader.is_some()
        })
        .await;
        let id = leader.expect("just found").leader;
        let (leads, others): (Vec<_>, Vec<_>) = self.nodes.iter().partition(|node| node.id == id);
        (leads[0], others)
    }
}

async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !condition().await {
        assert!(began.elapsed() < PATIENCE, "in vain: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn rows(outputs: Vec<Output>) -> Vec<Row> {
    outputs
        .into_iter()
        .flat_map(|output| match output {
            Output::Rows(rows) => rows.remaining().to_vec(),
            Output::Complete(_) | Output::Empty => vec![],
            Output::CopyIn(_) | Output::CopyOut(_) | Output::Backup(_) | Output::Subscribe(_) => {
                panic!("rows are expected")
            }
        })
        .collect()
}

/// If a statement takes longer, the test fails.
const ANSWERED_WITHIN: Duration = Duration::from_secs(240);

async fn sql(node: &Node, text: &str) -> Vec<Row> {
    let answer = async {
        let login = node.adapter.admit(&start()).await?;
        run_request(&node.adapter, login, start(), text).await
    };
    match tokio::time::timeout(ANSWERED_WITHIN, answer).await {
        Ok(Ok(outputs)) => rows(outputs),
        Ok(Err(error)) => panic!("node {}: {text}: {error:?}", node.id),
        Err(_) => panic!("node {}: {text}: no answer", node.id),
    }
}

async fn number(node: &Node, text: &str) -> i64 {
    match sql(node, text).await[0].iter().next() {
        Some(Datum::Int64(n)) => n,
        other => panic!("{text} answered {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_is_read_through_every_node_and_survives_its_leader() {
    let nodes = Nodes::form().await;
    let [first, second, third] = &nodes.nodes[..] else {
        panic!("three")
    };
    sql(first, "create table t (k int primary key, v int)").await;
    sql(
        second,
        "create materialized view m as select count(*) as n, sum(v) as s from t",
    )
    .await;
    sql(third, "create default index on m").await;
    for (k, node) in nodes.nodes.iter().enumerate() {
        sql(node, &format!("insert into t values ({k}, 1)")).await;
        for reader in &nodes.nodes {
            assert_eq!(number(reader, "select n from m").await, k as i64 + 1);
            // This query needs a temporary dataflow, whichever node leads.
            assert_eq!(
                number(reader, "select count(*) from t a join m on a.v < m.n + 1").await,
                k as i64 + 1
            );
        }
    }
    let created = first.clusters.dataflows_created();
    let (leader, others) = nodes.leader(DEFAULT_CLUSTER, first).await;
    let mut subscriber = Session::start(Arc::clone(&others[0].adapter), start())
        .await
        .expect("a session");
    let declared = run_script(
        &mut subscriber,
        "begin; declare c cursor for subscribe (select n from m)",
    )
    .await;
    drop(declared.expect("declared"));
    let snapshot = rows(
        run_script(&mut subscriber, "fetch 1 c")
            .await
            .expect("fetched"),
    );
    assert_eq!(snapshot.len(), 1);
    nodes.net.crash(leader.id);
    // Reads take longer, but none fails.
    assert_eq!(number(others[0], "select n from m").await, 3);
    sql(others[1], "insert into t values (3, 1)").await;
    for reader in &others {
        assert_eq!(number(reader, "select n from m").await, 4);
        assert_eq!(
            number(reader, "select count(*) from t a join m on a.v < m.n + 1").await,
            4
        );
    }
    let changes = rows(
        run_script(&mut subscriber, "fetch 2 c with (timeout = '20s')")
            .await
            .expect("fetched"),
    );
    let changes: Vec<(i64, i64)> = changes
        .iter()
        .map(|row| {
            let datums: Vec<Datum<'_>> = row.iter().collect();
            match datums[..] {
                [Datum::MzTimestamp(_), Datum::Int64(diff), Datum::Int64(n)] => (n, diff),
                ref other => panic!("{other:?}"),
            }
        })
        .collect();
    let mut sorted = changes.clone();
    sorted.sort();
    assert_eq!(sorted, [(3, -1), (4, 1)], "no gap, nothing twice");
    assert_ne!(
        nodes.leader(DEFAULT_CLUSTER, others[0]).await.0.id,
        leader.id
    );
    assert_eq!(
        first.clusters.dataflows_created(),
        created,
        "no dataflow is rebuilt"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_with_one_replica_is_read_from_everywhere_and_handed_over() {
    let nodes = Nodes::form().await;
    let first = &nodes.nodes[0];
    sql(first, "create cluster c (replication factor 1)").await;
    sql(first, "create table t (k int, v text)").await;
    let large = "insert into t select n, repeat('x', 1000) from generate_series(1, 4000) as n";
    sql(first, large).await;
    sql(
        first,
        "create materialized view m in cluster c as select k, v from t",
    )
    .await;
    let cluster = nodes.nodes[0].adapter.env().storage().view();
    let cluster = cluster.catalog().cluster_by_name("c").expect("created").id;
    for reader in &nodes.nodes {
        // The result exceeds one message, both from the replica to the leader and from there to the
        // gateway.
        assert_eq!(sql(reader, "select * from m").await.len(), 4000);
        let own = "set cluster = c; select count(*) from m a join m b on a.k = b.k";
        assert_eq!(number(reader, own).await, 4000);
    }
    let created = first.clusters.dataflows_created();
    let (leader, others) = nodes.leader(cluster, first).await;
    let mut subscriber = Session::start(Arc::clone(&others[0].adapter), start())
        .await
        .expect("a session");
    let declared =
        "set cluster = c; begin; declare c cursor for subscribe (select count(*) from m)";
    drop(
        run_script(&mut subscriber, declared)
            .await
            .expect("declared"),
    );
    let snapshot = run_script(&mut subscriber, "fetch 1 c").await;
    assert_eq!(rows(snapshot.expect("fetched")).len(), 1);
    leader.clusters.hand_over().await;
    let (successor, _) = nodes.leader(cluster, others[0]).await;
    assert_ne!(successor.id, leader.id);
    sql(leader, "delete from t where k > 3000").await;
    for reader in &nodes.nodes {
        let count = "select count(*) from m";
        assert_eq!(number(reader, count).await, 3000);
    }
    let changes = run_script(&mut subscriber, "fetch 2 c with (timeout = '20s')").await;
    assert_eq!(rows(changes.expect("fetched")).len(), 2);
    assert_eq!(first.clusters.dataflows_created(), created);
    drop(
        run_script(&mut subscriber, "commit")
            .await
            .expect("committed"),
    );

    until("all holds are released", async || {
        let held = |node: &Node| {
            let sites = node.clusters.all_sites();
            let leads = sites.iter().filter_map(|site| site.leading());
            leads.map(|lead| lead.holds.outstanding()).sum::<usize>()
        };
        nodes.nodes.iter().map(held).sum::<usize>() == 0
    })
    .await;
    assert!(
        nodes
            .nodes
            .iter()
            .any(|node| node.clusters.stored_groups(cluster) > 0)
    );
    sql(first, "drop cluster c cascade").await;
    until("nothing of it stays", async || {
        nodes
            .nodes
            .iter()
            .all(|node| node.clusters.stored_groups(cluster) == 0)
    })
    .await;
}

/// The node without contact to ENV is elected with a catalog that lacks dataflows which replicas
/// already run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_elected_out_of_sight_of_the_environment_rebuilds_nothing_and_gives_way() {
    let nodes = Nodes::form().await;
    let first = &nodes.nodes[0];
    sql(first, "create table t (k int)").await;
    sql(first, "insert into t values (1)").await;
    let (leader, env, blind) = nodes.led_apart().await;
    blind.cut(env, false);
    let view = "create materialized view m as select count(*) as n from t";
    sql(leader, view).await;
    for reader in [leader, env] {
        assert_eq!(number(reader, "select n from m").await, 1);
    }
    let created = first.clusters.dataflows_created();
    let site = leader.clusters.known_site(DEFAULT_CLUSTER).expect("a site");
    site.hand_over_to(blind.id).await;
    let elected = site.group().expect("a member").leader();
    assert_eq!(elected, Some(blind.id));
    until("it transfers its leadership", async || {
        // On a busy machine ENV may elect another leader, which this node can reach.
        let sees = leader.adapter.env().leader() == Some(leader.id);
        let info = leader.clusters.info(DEFAULT_CLUSTER).await;
        info.is_some_and(|info| info.leader != blind.id || sees)
    })
    .await;
    sql(env, "insert into t values (2)").await;
    for reader in [leader, env] {
        assert_eq!(number(reader, "select n from m").await, 2);
    }
    // The replica on the disconnected node could not start the dataflow before, so it may be told
    // to again.
    let again = first.clusters.dataflows_created() - created;
    assert!(again <= 1, "{again} dataflows were rebuilt");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_cut_off_from_the_environment_alone_gives_way() {
    let nodes = Nodes::form().await;
    let first = &nodes.nodes[0];
    sql(first, "create table t (k int)").await;
    let (leader, env, bridge) = nodes.led_apart().await;
    leader.cut(env, false);
    let began = Instant::now();
    sql(bridge, "insert into t values (1)").await;
    sql(
        bridge,
        "create materialized view m as select count(*) as n from t",
    )
    .await;
    for reader in [bridge, env] {
        assert_eq!(number(reader, "select n from m").await, 1);
        // This query needs a leader whose state includes the insert.
        let own = "select count(*) from t a join t b on a.k = b.k";
        assert_eq!(number(reader, own).await, 1);
    }
    assert!(
        began.elapsed() < Duration::from_secs(20),
        "{:?}",
        began.elapsed()
    );
    assert_ne!(nodes.leader(DEFAULT_CLUSTER, bridge).await.0.id, leader.id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_that_does_not_see_the_leader_reaches_it_through_another_node() {
    let nodes = Nodes::form().await;
    let first = &nodes.nodes[0];
    sql(first, "create table t (k int)").await;
    sql(first, "insert into t values (1), (2)").await;
    let (leader, _, third) = nodes.led_apart().await;
    leader.cut(third, true);
    // This query needs a dataflow, and so the leader.
    let query = "select count(*) from t a join t b on a.k <> b.k";
    let began = Instant::now();
    assert_eq!(number(third, query).await, 2);
    let mut subscriber = Session::start(Arc::clone(&third.adapter), start())
        .await
        .expect("a session");
    let declared = "begin; declare c cursor for subscribe (select count(*) from t)";
    drop(
        run_script(&mut subscriber, declared)
            .await
            .expect("declared"),
    );
    let counted = |rows: Vec<Row>| {
        rows.last()
            .and_then(|row| row.iter().last().map(|n| n == Datum::Int64(2)))
    };
    let fetched = run_script(&mut subscriber, "fetch 1 c")
        .await
        .expect("fetched");
    assert_eq!(counted(rows(fetched)), Some(true));
    let took = began.elapsed();
    // Without a detour this would take a minute and a half.
    assert!(took < Duration::from_secs(20), "{took:?}");
}

/// The group's only member is lost before the others have joined: according to S most voters are
/// alive, but according to the group's log there is none.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_cannot_elect_a_leader_is_replaced_and_keeps_the_dataflows() {
    let nodes = Nodes::form_hurried(30).await;
    let first = &nodes.nodes[0];
    sql(first, "create table t (k int)").await;
    let view = "create materialized view m as select count(*) as n from t";
    sql(first, view).await;
    for node in &nodes.nodes {
        assert_eq!(number(node, "select n from m").await, 0);
    }
    let env_leader = first.adapter.env().leader().expect("ENV has a leader");
    let (mut others, lost): (Vec<&Node>, Vec<&Node>) = nodes
        .nodes
        .iter()
        .partition(|node| node.id == env_leader || node.id.0 % 3 + 1 == env_leader.0);
    others.sort_by_key(|node| node.id != env_leader);
    let ([env, other], [lost]) = (&others[..], &lost[..]) else {
        panic!("three nodes");
    };
    let created = first.clusters.dataflows_created();
    let before =
        env.adapter.env().storage().view().members().placements()[&DEFAULT_CLUSTER].incarnation;
    nodes.net.crash(lost.id);
    let placement = Placement {
        incarnation: before + 1,
        voters: [lost.id].into(),
        ..Placement::clone(
            &env.adapter.env().storage().view().members().placements()[&DEFAULT_CLUSTER],
        )
    };
    let cluster = DEFAULT_CLUSTER;
    let place = Command::Place { cluster, placement };
    drop(env.adapter.env().propose(&place).await.expect("committed"));
    until("another group leads", async || {
        let info = other.clusters.info(cluster).await;
        info.is_some_and(|info| info.epoch.incarnation > before + 1)
    })
    .await;
    sql(other, "insert into t values (1)").await;
    for reader in [env, other] {
        assert_eq!(number(reader, "select n from m").await, 1);
    }
    assert_eq!(first.clusters.dataflows_created(), created);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_relaxed_read_needs_neither_the_environment_nor_a_leader() {
    let nodes = Nodes::form().await;
    let first = &nodes.nodes[0];
    sql(first, "create cluster c (replication factor 1)").await;
    sql(first, "create table t (k int)").await;
    sql(first, "insert into t values (1), (2)").await;
    sql(
        first,
        "create materialized view m in cluster c as select k from t",
    )
    .await;
    for reader in &nodes.nodes {
        assert_eq!(number(reader, "select count(*) from m").await, 2);
    }
    let cluster = first.adapter.env().storage().view();
    let cluster = cluster.catalog().cluster_by_name("c").expect("created").id;
    let mut info = None;
    until("its leader knows the replica", async || {
        info = first.clusters.info(cluster).await;
        info.as_ref().is_some_and(|info| !info.replicas.is_empty())
    })
    .await;
    let info = info.expect("just seen");
    let elsewhere = |node: &&Node| node.id != info.leader && node.id != info.replicas[0].node;
    let gateway = nodes.nodes.iter().find(elsewhere).expect("three nodes");
    let mut session = Session::start(Arc::clone(&gateway.adapter), start())
        .await
        .expect("a session");
    let relaxed = "set clusterd.isolation = 'stale serializable'";
    drop(run_script(&mut session, relaxed).await.expect("set"));
    for lane in [Lane::Raft, Lane::Control, Lane::Bulk] {
        let scope = Scope {
            lane: Some(lane),
            ..Scope::default()
        };
        gateway.faults.set(scope, Fault::cut());
    }
    let read = run_script(&mut session, "select k from m").await;
    assert_eq!(rows(read.expect("read")).len(), 2);
}

/// A node without a replica asks the CLUSTER's leader for views. Without a leader, it computes them
/// from its own tables.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_relaxed_query_without_a_leader_is_computed_on_the_node_itself() {
    let nodes = Nodes::form().await;
    let first = &nodes.nodes[0];
    sql(first, "create table t (k int, v int)").await;
    sql(first, "create table u (k int, name text)").await;
    sql(
        first,
        "insert into t select n, n / 10 from generate_series(0, 99) n",
    )
    .await;
    sql(first, "insert into u values (1, 'one'), (2, 'two')").await;
    let wide = "insert into u select n, n || repeat('x', 100000) from generate_series(100, 160) n";
    sql(first, wide).await;
    let far = format!("create cluster far (placement ({}))", first.id.0);
    sql(first, &far).await;
    sql(
        first,
        "create materialized view sums in cluster far as select v, sum(k) as s from t group by v",
    )
    .await;
    sql(
        first,
        "create materialized view names in cluster far as select k, name from u",
    )
    .await;
    for reader in &nodes.nodes {
        assert_eq!(number(reader, "select count(*) from names").await, 63);
    }
    let gateway = &nodes.nodes[1];
    let mut session = Session::start(Arc::clone(&gateway.adapter), start())
        .await
        .expect("a session");
    let aggregate = "select v, count(*) from t group by v order by v limit 3";
    gateway.faults.set(Scope::default(), Fault::cut());
    let relaxed = "set clusterd.isolation = 'stale serializable'";
    drop(run_script(&mut session, relaxed).await.expect("set"));
    let read = run_script(&mut session, aggregate).await;
    assert_eq!(rows(read.expect("an aggregate")).len(), 3);
    let join = "select u.name, sums.s from u join sums on u.k = sums.v order by 1";
    let read = rows(run_script(&mut session, join).await.expect("a join"));
    let sums: Vec<String> = read.iter().map(|row| format!("{row:?}")).collect();
    assert_eq!(sums.len(), 2, "{sums:?}");
    assert!(
        sums[0].contains("145") && sums[1].contains("245"),
        "{sums:?}"
    );
    // A query that is too large for one node is refused.
    let endless = "select count(distinct a.name || b.name) from names a, names b";
    let Err(refused) = run_script(&mut session, endless).await else {
        panic!("it is answered")
    };
    assert_eq!(
        refused.sqlstate,
        SqlState::CONFIGURATION_LIMIT_EXCEEDED,
        "{refused:?}"
    );
    assert!(refused.hint.is_some(), "{refused:?}");
    // The statement time-out also applies while the leader is searched for.
    let short = "set statement_timeout = '100ms'";
    drop(run_script(&mut session, short).await.expect("set"));
    let Err(ended) = run_script(&mut session, join).await else {
        panic!("it is answered")
    };
    assert_eq!(ended.sqlstate, SqlState::QUERY_CANCELED, "{ended:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_node_leaves_the_groups_and_stays_out() {
    let nodes = Nodes::form().await;
    let [first, _, third] = &nodes.nodes[..] else {
        panic!("three")
    };
    sql(first, "alter node 3 drain").await;
    let site = third.clusters.known_site(DEFAULT_CLUSTER).expect("a site");
    until("it leaves", async || site.group().is_none()).await;
    for _ in 0..50 {
        assert!(site.group().is_none(), "it comes back");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(number(third, "select count(*) from mz_nodes").await, 3);
    sql(first, "alter node 3 undrain").await;
    until("it votes again", async || site.group().is_some()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_that_fails_leaves_no_implicit_transaction_open() {
    let nodes = Nodes::form().await;
    let adapter = Arc::clone(&nodes.nodes[0].adapter);
    let mut session = Session::start(adapter, start()).await.expect("a session");
    let created = run_script(&mut session, "create table t (k int)").await;
    drop(created.expect("created"));
    let failed = run_script(&mut session, "insert into t values (1); select 1/0");
    assert!(failed.await.is_err());
    assert!(session.txn().status().is_single());
    let left = run_script(&mut session, "select k from t").await;
    assert!(rows(left.expect("read")).is_empty());
    assert!(run_script(&mut session, "begin; select 1/0").await.is_err());
    assert!(!session.txn().status().is_single(), "a block stays open");
}

/// A view `m` of the numbers up to 20,000 in a new CLUSTER, with an index `i`.
async fn indexed_numbers(node: &Node, cluster_options: &str) -> ClusterId {
    for statement in [
        &format!("create cluster c ({cluster_options})"),
        "create table t (k bigint)",
        "insert into t select generate_series(1, 20000)",
        "create view m as select k * k / k as k from t",
        "create index i in cluster c on m (k)",
    ] {
        sql(node, statement).await;
    }
    let state = node.adapter.env().storage().view();
    state.catalog().cluster_by_name("c").expect("created").id
}

/// A read of the index `i` at the current time.
async fn read_of_index(node: &Node) -> PeekRequest {
    let now = sql(node, "select mz_now() from t limit 1").await;
    let Datum::MzTimestamp(ts) = now[0].column(0) else {
        panic!("{now:?}")
    };
    let state = node.adapter.env().storage().view();
    let catalog = state.catalog();
    let mut items = catalog.items.values();
    let index = items.find(|item| item.name == "i").expect("created");
    PeekRequest {
        export: catalog.dataflow_of(index.id),
        plan_hash: index.plan().expect("it is maintained").hash,
        keys: None,
        ts,
        mfp: Arc::new(Mfp::identity(1)),
        limit: None,
        query: None,
        bytes_max: 1 << 20,
        catalog_version: catalog.version,
        relaxed: false,
    }
}

/// The index's relation, as if it had this many columns.
fn relation_of(request: &PeekRequest, arity: usize) -> Mir {
    Mir::Get {
        id: Id::Global(request.export),
        types: vec![ColumnType::new(SqlType::Int64, true); arity],
        keys: vec![],
    }
}

/// The greatest number of each process that is asked.
async fn greatest(node: &Node, cluster: ClusterId, change: fn(&mut PeekRequest)) -> Vec<i64> {
    let mut request = read_of_index(node).await;
    request.query = Some(Arc::new(Mir::TopK {
        input: Box::new(relation_of(&request, 1)),
        group_key: vec![],
        order_key: vec![ColumnOrder {
            column: 0,
            desc: true,
            nulls_last: false,
        }],
        limit: Some(ScalarExpr::literal(Datum::Int64(1), SqlType::Int64)),
        offset: 0,
    }));
    request.limit = Some(1);
    change(&mut request);
    let rows = node
        .clusters
        .peek(cluster, request)
        .await
        .expect("answered");
    let numbers = rows.iter().map(|(row, _)| row.column(0).unwrap_int64());
    numbers.collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_node_of_a_replica_takes_snapshots_and_they_report_errors() {
    let nodes = Nodes::form().await;
    let first = &nodes.nodes[0];
    let cluster = indexed_numbers(first, "replication factor 1").await;
    assert_eq!(greatest(first, cluster, |_| {}).await, [20_000]);
    let info = first.clusters.info(cluster).await.expect("it has a leader");
    let host = nodes
        .nodes
        .iter()
        .find(|node| node.id == info.replicas[0].node);
    let host = host.expect("it is placed");
    // The leader changes between the rounds, so the replica's node does not lead in all of them.
    for _ in 0..3 {
        for node in &nodes.nodes {
            // Until a new leader has connected to the replica, its node has no snapshot either.
            let is_as_expected = async || {
                let request = read_of_index(node).await;
                let snapshot = node.clusters.snapshot(cluster, &request).await;
                let rows = snapshot.expect("no error").map(|snapshot| snapshot.rows());
                let expected = (node.id == host.id).then_some(20_000);
                assert!(rows.is_none() || rows == expected, "{rows:?}");
                rows == expected
            };
            until("the replica's node takes a snapshot", is_as_expected).await;
        }
        let (leader, _) = nodes.leader(cluster, first).await;
        leader.clusters.hand_over().await;
        assert_eq!(greatest(first, cluster, |_| {}).await, [20_000]);
    }
    sql(first, "insert into t values (0)").await;
    let request = read_of_index(host).await;
    let failed = host.clusters.snapshot(cluster, &request).await.err();
    assert_eq!(failed.map(|e| e.sqlstate), Some(SqlState::DIVISION_BY_ZERO));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peek_carries_its_query_from_every_node() {
    let nodes = Nodes::form().await;
    let cluster = indexed_numbers(&nodes.nodes[0], "replication factor 1").await;
    for node in &nodes.nodes {
        assert_eq!(greatest(node, cluster, |_| {}).await, [20_000]);
        let directly = |request: &mut PeekRequest| request.relaxed = true;
        assert_eq!(greatest(node, cluster, directly).await, [20_000]);
        let one_key = |request: &mut PeekRequest| {
            request.keys = Some(vec![Row::pack([Datum::Int64(5)])]);
        };
        assert_eq!(greatest(node, cluster, one_key).await, [20_000]);

        let request = read_of_index(node).await;
        let run = async |query, bytes_max| {
            let request = PeekRequest {
                query: Some(Arc::new(query)),
                bytes_max,
                ..request.clone()
            };
            let rows = node.clusters.peek(cluster, request).await;
            rows.map(|rows| rows.len()).map_err(|error| error.sqlstate)
        };
        let all = || relation_of(&request, 1);
        assert_eq!(run(all(), 1 << 20).await, Ok(20_000));
        assert_eq!(run(all(), 1 << 10).await, Err(SqlState::OUT_OF_MEMORY));
        let too_wide = relation_of(&request, 2);
        assert_eq!(run(too_wide, 1 << 20).await, Err(SqlState::INTERNAL_ERROR));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_results_of_a_query_on_several_processes_are_concatenated() {
    let nodes = Nodes::form().await;
    let env = &nodes.nodes[0].adapter.env();
    env.propose(&Command::Level(Level::NEWEST))
        .await
        .expect("committed");
    let cluster = indexed_numbers(&nodes.nodes[0], "replication factor 1, processes 2").await;
    for node in &nodes.nodes {
        let of_each = greatest(node, cluster, |_| {}).await;
        assert_eq!((of_each.len(), of_each.iter().max()), (2, Some(&20_000)));
        let one_key = |request: &mut PeekRequest| {
            request.keys = Some(vec![Row::pack([Datum::Int64(20_000)])]);
        };
        assert_eq!(greatest(node, cluster, one_key).await, [20_000]);
        let request = read_of_index(node).await;
        let snapshot = node.clusters.snapshot(cluster, &request).await;
        assert!(matches!(snapshot, Ok(None)));
    }
}
