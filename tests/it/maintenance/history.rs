//! RETAIN HISTORY: reads and subscriptions from before the read window.

use harness::Sql;

use crate::access::rights::all;
use crate::clients::events::Copy;
use crate::support::mesh::form;
use crate::support::node::{Node, column, refusal, run};
use crate::support::wait::{PATIENCE, soon, until};

/// `t` retains history, and its index does not. `u` has it only for the view, `w` only for the
/// index.
const SETUP: [&str; 11] = [
    "create table t (k int primary key, v text) with (retain history for '1h')",
    "create index t_v on t (v)",
    "create table u (k int, n int)",
    "create materialized view total with (retain history = for '1h') as select sum(n) as n from u",
    "create table w (k int)",
    "create view doubled as select 2 * k as k from w",
    "create index doubled_k on doubled (k) with (retain history for '1h')",
    "create table plain (k int)",
    "insert into t values (1, 'a'), (2, 'b')",
    "insert into u values (1, 10), (2, 20)",
    "insert into w values (4)",
];
const CHANGES: [&str; 5] = [
    "update t set v = 'c' where k = 1",
    "delete from t where k = 2",
    "update u set n = 11 where k = 1",
    "delete from u where k = 2",
    "truncate w",
];

async fn now(sql: &Sql) -> String {
    column(sql, "select mz_now()").await
}

/// Waits until a relation cannot be read at this time.
async fn forgets(sql: &Sql, relation: &str, then: &str) {
    let query = format!("select from {relation} as of {then}");
    until(&query, async || sql.state(&query).await == "22023").await;
}

/// Waits until everything that retains nothing has compacted the present.
async fn outlast_the_window(sql: &Sql) {
    let then = now(sql).await;
    forgets(sql, "plain", &then).await;
    let index = format!(
        "select read_frontier > {then}::mz_timestamp from mz_frontiers f join mz_indexes i on i.id = f.object_id where name = 't_v'"
    );
    soon(sql, &index, "t").await;
}

/// `then` is between [`SETUP`] and [`CHANGES`].
async fn check_past(sql: &Sql, then: &str) {
    for (query, expected) in [
        ("select * from t order by k", "1|a 2|b"),
        ("select k from t where v = 'b'", "2"),
        ("select n from total", "30"),
        ("select count(*) from u", "2"),
        ("select k from doubled", "8"),
        ("select v, n from t, total where v = 'a'", "a|30"),
    ] {
        soon(sql, &format!("{query} as of {then}"), expected).await;
    }
    let end = now(sql).await;
    for (query, expected) in [
        ("select v from t where v <> 'c'", "1|a 1|b -1|a -1|b"),
        ("select k from t where v = 'b'", "1|2 -1|2"),
        ("select n from total where n <> 31", "1|30 -1|30 1|11"),
        ("select k from doubled", "1|8 -1|8"),
    ] {
        let subscribe = format!("subscribe ({query}) as of {then} up to {end}");
        let changes = column(sql, &subscribe).await;
        let changes = changes.split(' ').filter_map(|row| row.split_once('|'));
        let changes: Vec<&str> = changes.map(|(_, change)| change).collect();
        assert_eq!(changes.join(" "), expected, "{subscribe}");
    }
}

/// Writes enough to the log for a snapshot.
async fn fill_the_log(sql: &Sql) {
    let fill =
        "create table filler as select g, repeat('x', 1000000) from generate_series(1, 36) g";
    all(sql, &[fill]).await;
}

#[test]
#[ignore = "slow"]
fn history_survives_a_snapshot_and_kill_9_until_it_is_reset() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql().await;
        all(&sql, &SETUP).await;
        let then = now(&sql).await;
        let mut copy = Copy::default();
        assert!(!copy.follow(node.server.http_addr(), "subscribe total", &[r#"["30"]"#]));
        all(&sql, &CHANGES).await;
        outlast_the_window(&sql).await;
        check_past(&sql, &then).await;

        fill_the_log(&sql).await;
        until("a snapshot", async || {
            let metrics = node.server.metrics().expect("metrics");
            metrics["clusterd_snapshot_bytes"] > 1e6
        })
        .await;
        node.crash();
        let (sql, at) = (node.sql().await, node.server.http_addr());
        check_past(&sql, &then).await;
        assert!(copy.follow(at, "subscribe total", &[r#"["11"]"#]));

        let resets = [
            "alter table t set (retain history for '1s')",
            "alter materialized view total reset (retain history)",
            "alter index doubled_k reset (retain history)",
        ];
        all(&sql, &resets).await;
        for relation in ["t", "total", "u", "doubled", "w"] {
            forgets(&sql, relation, &then).await;
        }
        all(&sql, &["alter table t set (retain history for '1h')"]).await;
        let gone = refusal(&sql, &format!("select from t as of {then}")).await;
        assert!(gone.contains("history has been compacted"), "{gone}");
    });
}

#[test]
#[ignore = "slow"]
fn history_survives_its_leaders_and_rebuilt_replicas() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        mesh.wait_whole(PATIENCE).await.expect("three nodes");
        let sql = mesh.sql(0).await.expect("a session");
        all(&sql, &SETUP).await;
        let then = now(&sql).await;
        let mut copy = Copy::default();
        let both = [r#"["1","a"]"#, r#"["2","b"]"#];
        assert!(!copy.follow(mesh.node(0).http_addr(), "subscribe t", &both));
        all(&sql, &CHANGES).await;
        outlast_the_window(&sql).await;

        // The CLUSTER's leader dies first. In the end every replica has been rebuilt.
        let roles = mesh.roles(0, Some("total")).await.expect("roles");
        let leader = roles.cluster_leader.expect("a leader");
        let first = mesh.place(leader).expect("a node");
        for killed in (first..first + 3).map(|place| place % 3) {
            mesh.node_mut(killed).kill9();
            let sql = mesh.sql((killed + 1) % 3).await.expect("a session");
            check_past(&sql, &then).await;
            mesh.spawn(killed).expect("a node");
            mesh.wait_ready(PATIENCE).expect("ready nodes");
            mesh.wait_whole(PATIENCE).await.expect("three nodes");
        }
        let at = mesh.node(first).http_addr();
        assert!(copy.follow(at, "subscribe t", &[r#"["1","c"]"#]));
    });
}

#[test]
fn the_setting_is_shown_and_checked() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int, v int) with (fillfactor = 70, retain history for '90 minutes');
                 create table copied with (retain history for '2 days') as select 1 as k;
                 create index i on t (k) with (retain history for '1h', fillfactor = 70) where v > 0;
                 create materialized view m with (retain history for '1500ms') as select k from t;
                 create source c from load generator counter with (retain history for '1 min');
                 create table if not exists t (k int) with (retain history for '1s');
                 create table plain (k int); create index plain_k on plain (k); create view v as select 1;
                 create materialized view reader as select a.k from plain a join plain b using (k);
                 create role app",
            )
            .await;
        let block = "begin; alter materialized view reader set (retain history = for '1h'); commit;
            begin; create table undone (k int) with (retain history for '1h'); alter table t reset (retain history); rollback";
        all(&sql, &[block]).await;
        let listed =
            "select relname, strategy, value from mz_internal.mz_history_retention_strategies
            join pg_class on id = 'u' || oid where relname <> 'c' order by 1";
        assert_eq!(
            column(&sql, listed).await,
            "copied|FOR|172800000 i|FOR|3600000 m|FOR|1500 plain|FOR|5000 plain_k|FOR|5000 reader|FOR|3600000 t|FOR|5400000"
        );
        // pg_dump writes these options, and PostgreSQL has to load them.
        let options = "select reloptions from pg_class where relname = 't'";
        assert_eq!(column(&sql, options).await, "{fillfactor=70}");

        for (object, shown) in [
            ("source c", "WITH (RETAIN HISTORY = FOR '1 minute')"),
            (
                "materialized view m",
                "WITH (RETAIN HISTORY = FOR '1500 milliseconds') AS ",
            ),
            ("index i", "WITH (RETAIN HISTORY = FOR '1 hour') WHERE "),
            ("table t", "WITH (RETAIN HISTORY = FOR '90 minutes')"),
        ] {
            let show = format!("show create {object}");
            let before = column(&sql, &show).await;
            let (_, create) = before.split_once('|').expect("two columns");
            assert!(create.contains(shown), "{create}");
            all(&sql, &[&format!("drop {object} cascade"), create]).await;
            assert!(column(&sql, &show).await.contains(shown), "{object}");
        }

        for (statement, state) in [
            ("alter table t set (retain history for '31 days')", "22023"),
            ("alter table t set (retain history for '-1h')", "22023"),
            ("alter table t set (retain history for 'long')", "22007"),
            ("alter table t set (retain history '1h')", "42601"),
            ("alter table t reset (retain history for '1h')", "42601"),
            (
                "create table x () with (retain history for '1h', retain history for '2h')",
                "42601",
            ),
            ("alter view v set (retain history for '1h')", "42809"),
            (
                "create view x with (retain history for '1h') as select 1",
                "42809",
            ),
            ("alter index t set (retain history for '1h')", "42809"),
            (
                "create unique index on t (k) with (retain history for '1h')",
                "0A000",
            ),
            ("alter table none reset (retain history)", "42P01"),
            ("alter table if exists none reset (retain history)", "00000"),
            (
                "explain create materialized view x with (retain history for '1h') as table t",
                "00000",
            ),
            ("drop index plain_k", "2BP01"),
            (
                "alter materialized view reader reset (retain history)",
                "00000",
            ),
            ("drop index plain_k", "00000"),
            ("set role app", "00000"),
            ("alter table t reset (retain history)", "42501"),
        ] {
            assert_eq!(sql.state(statement).await, state, "{statement}");
        }
    });
}
