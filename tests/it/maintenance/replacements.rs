//! CREATE OR REPLACE MATERIALIZED VIEW: the view and all that reads it switch at one timestamp, or
//! nothing changes.

mod subscribers;

use std::sync::atomic::{AtomicBool, Ordering};

use harness::Sql;
use tokio_postgres::NoTls;

use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, all, column, refusal, run, views_in_memory};
use crate::support::wait::soon;

/// `m` with readers of every kind, in two CLUSTERs.
const SETUP: &str = "create table t (id int primary key, n int not null);
    insert into t values (1, 10), (2, 20), (3, 30);
    create cluster other (workers 2);
    create materialized view m as select id, n from t;
    create view plain as select id, n from m;
    create index on_plain on plain (n);
    create index on_m in cluster other on m (n);
    create materialized view here as select sum(n) as n from plain;
    create materialized view there in cluster other as select sum(n) as n from m";

/// Pairs of its rows take minutes to count.
const LARGE: &str = "create table large (a int);
    insert into large select generate_series(1, 20000)";
const ENDLESS: &str = "select id, n + (select count(*) from large x, large y, large z
    where x.a + y.a <> z.a)::int + 1 as n from t";

const DATAFLOWS: &str = "select sum(dataflows) from mz_internal.mz_replica_statuses";

fn replace(query: &str) -> String {
    format!("create or replace materialized view m as {query}")
}

/// The sum of `n` by the view and by each of its readers, in one transaction.
async fn sums(sql: &Sql) -> String {
    let reads = "begin read only;
        select sum(n) from m; select sum(n) from plain; table here; table there;
        set local cluster = other; select sum(m.n) from m join t using (id); commit";
    column(sql, reads).await
}

fn each(sum: i32) -> String {
    vec![sum.to_string(); 5].join(" ")
}

#[test]
fn readers_switch_together_while_rows_are_written() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql_after(SETUP).await;
        let (reader, writer) = (node.sql().await, node.sql().await);
        let is_over = AtomicBool::new(false);
        let replacing = async {
            for factor in 2..=4 {
                let query = format!("select id, n * {factor} as n from t");
                all(&sql, &[&replace(&query)]).await;
                assert_eq!(sums(&sql).await, each(60 * factor));
            }
            is_over.store(true, Ordering::Release);
        };
        let reading = async {
            let mut factor = 1;
            while !is_over.load(Ordering::Acquire) {
                let found = sums(&reader).await;
                let now = (factor..=4).find(|factor| found == each(60 * factor));
                factor = now.unwrap_or_else(|| panic!("{found} after factor {factor}"));
            }
        };
        let writing = async {
            while !is_over.load(Ordering::Acquire) {
                all(&writer, &["update t set n = n + id - 2"]).await;
            }
        };
        tokio::join!(replacing, reading, writing);
        node.crash();
        let sql = node.sql().await;
        all(&sql, &["insert into t values (4, 40)"]).await;
        assert_eq!(sums(&sql).await, each(400));
    });
}

#[test]
fn the_view_stays_the_same_object_and_gets_other_inputs() {
    run(async {
        let node = Node::start();
        let setup = "create role ann; create role bob; create table a (x int); create table b (x int);
            insert into b values (7); create cluster other (workers 1);
            create or replace materialized view m in cluster other with (retain history for '1 hour') as table a;
            create view below as table m; grant select on m to bob; grant select on b to ann;
            alter materialized view m owner to ann; comment on materialized view m is 'kept'";
        let sql = node.sql_after(setup).await;
        let about = "select oid, relowner, relacl, obj_description(oid, 'pg_class') from pg_class
            where relname = 'm'; show materialized views;
            select value from mz_internal.mz_history_retention_strategies where value::text <> '5000'";
        let before = column(&sql, about).await;
        all(
            &sql,
            &[&replace("select x, -x as y from b"), "drop table a"],
        )
        .await;
        assert_eq!(column(&sql, about).await, before);
        assert_eq!(column(&sql, "table m; table below").await, "7|-7 7");
        assert_eq!(sql.state("drop table b").await, "2BP01");
        let dumped = column(&sql, "select pg_get_viewdef('m'::regclass)").await;
        assert!(dumped.contains("public.b"), "{dumped}");

        // The same plan needs no new dataflow, so the history stays.
        let now = column(&sql, "select mz_now()").await;
        let same = "create or replace materialized view m with (retain history for '2 hours')
            as select x, -x as y from b";
        all(&sql, &[same]).await;
        let past = format!("select * from m as of {now}");
        assert_eq!(column(&sql, &past).await, "7|-7");
        assert!(column(&sql, about).await.ends_with(" 7200000"));
    });
}

/// The old dataflow stays in the catalog for some seconds, and cannot be built again.
#[test]
fn a_restart_does_not_miss_the_dropped_input_of_the_old_definition() {
    run(async {
        let mut node = Node::start();
        let setup = "create table a (x int); create table b (x int); insert into b values (7);
            create materialized view m as table a";
        let sql = node.sql_after(setup).await;
        all(&sql, &[&replace("table b"), "drop table a"]).await;
        node.crash();
        let sql = node.sql().await;
        assert_eq!(column(&sql, "table m").await, "7");
        let hydrated = "select hydrated from mz_internal.mz_hydration_statuses";
        soon(&sql, hydrated, "t").await;
        let (status, said) = node.server.http("/readyz?hydrated").expect("an answer");
        assert_eq!(status, 200, "{said}");
        assert!(!node.server.output().contains("a dataflow failed"));
    });
}

#[test]
fn a_replacement_that_is_refused_changes_nothing() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        let more = [
            "create unique index by_id on m (id)",
            "create materialized view inverse as select 100 / n as x from m",
            "create materialized view broken as select 1 / (id - 1) as x from m",
            "create role ann; grant create on schema public to ann; grant select on t to ann",
            "create table secret (id int primary key, n int)",
        ];
        all(&sql, &more).await;
        let good = replace("select id, n + 1 as n from t");
        for (statement, state, words) in [
            (replace("select id from t"), "42P16", "cannot drop"),
            (replace("select id, n::text from t"), "42P16", "data type"),
            (replace("select id, n as k from t"), "42P16", "name"),
            (replace("table m"), "42P17", "recursion"),
            (replace("table plain"), "42P17", "recursion"),
            (replace("table t union all table t"), "2BP01", "by_id"),
            (
                replace("select id, 1 / (n - 10) as n from t"),
                "22012",
                "\"m\"",
            ),
            (
                replace("select id, n - 10 as n from t"),
                "22012",
                "\"inverse\"",
            ),
            (
                good.replace(" m as", " m in cluster other as"),
                "0A000",
                "cluster",
            ),
            (
                good.replace(" m as", " t as"),
                "42809",
                "not a materialized view",
            ),
            (good.replace("materialized ", ""), "42809", "not a view"),
            (format!("begin; {good}"), "25001", "transaction block"),
            (format!("do $$ begin {good}; end $$"), "25001", "DO block"),
            (format!("set local role ann; {good}"), "42501", "owner"),
        ] {
            let said = refusal(&sql, &statement).await;
            assert!(said.starts_with(state) && said.contains(words), "{said}");
            all(&sql, &["rollback"]).await;
            assert_eq!(sums(&sql).await, each(60), "{statement}");
        }
        // The view reads with the rights of its owner.
        all(&sql, &["alter materialized view m owner to ann"]).await;
        assert_eq!(sql.state(&replace("table secret")).await, "42501");
        // A reader that fails already is no obstacle.
        all(&sql, &[&good]).await;
        assert_eq!(sums(&sql).await, each(63));
    });
}

#[test]
fn a_read_before_the_switch_never_has_the_new_rows() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        let (earlier, writer) = (node.sql().await, node.sql().await);
        all(&sql, &["create cluster third (workers 1)"]).await;
        all(&sql, &["alter table t set (retain history for '1 hour')"]).await;
        let before = column(&earlier, "begin; select mz_now()").await;
        all(&writer, &["begin; insert into t select 9, n from here"]).await;
        all(&sql, &[&replace("select id, -n as n from t")]).await;
        assert_eq!(sums(&earlier).await, each(60));
        assert_eq!(writer.state("commit").await, "40001");

        // The switch is the first time at which it can be read.
        let said = refusal(&sql, &format!("select * from m as of {before}")).await;
        let at = said
            .split("since ")
            .nth(1)
            .and_then(|rest| rest.split(';').next());
        let at: u64 = at.and_then(|at| at.parse().ok()).expect(&said);
        for cluster in ["quickstart", "other", "third"] {
            all(&sql, &[&format!("set cluster = {cluster}")]).await;
            for query in [
                "select sum(n) from m",
                "select sum(n) from plain",
                "select n from there",
                "select sum(m.n) from m join t using (id)",
            ] {
                let as_of = |ts| format!("{query} as of {ts}");
                assert_eq!(sql.state(&as_of(at - 1)).await, "22023", "{query}");
                assert_eq!(column(&sql, &as_of(at)).await, "-60", "{query}");
                let negated = format!("select -n from ({query}) q (n)");
                let subscribe = format!("subscribe ({negated}) as of {} up to {at}", at - 1);
                assert_eq!(sql.state(&subscribe).await, "22023", "{query}");
            }
        }
    });
}

#[test]
fn a_build_ends_with_its_statement_or_its_node() {
    run(async {
        let mut node = Node::start();
        let setup = "create table t (id int primary key, n int); insert into t values (1, 10);
            create materialized view m as table t";
        let sql = node.sql_after(&format!("{setup}; {LARGE}")).await;
        let endless = replace(ENDLESS);
        for way in ["cancel", "disconnect", "crash"] {
            let replacer = node.sql().await;
            let mut replaced = Box::pin(replacer.state(&endless));
            tokio::select! {
                state = &mut replaced => panic!("it has ended with {state}"),
                () = soon(&sql, DATAFLOWS, "2") => {}
            }
            assert_eq!(column(&sql, "table m").await, "1|10");
            if way == "cancel" {
                replacer
                    .cancel_token()
                    .cancel_query(NoTls)
                    .await
                    .expect("sent");
                assert_eq!(replaced.await, "57014");
            } else if way == "crash" {
                node.crash();
            } else {
                drop(replaced);
                drop(replacer);
            }
            let sql = node.sql().await;
            soon(&sql, DATAFLOWS, "1").await;
            assert_eq!(column(&sql, "table m").await, "1|10");
        }
    });
}

/// Changing `large` makes the slow statement build again, over no rows.
#[test]
fn a_replacement_takes_in_what_happens_during_its_build() {
    run(async {
        let node = Node::start();
        let setup = "create table t (id int primary key, n int); insert into t values (1, 10);
            create materialized view m as table t";
        let sql = node.sql_after(&format!("{setup}; {LARGE}")).await;
        let slow = node.sql().await;
        let meanwhile = async {
            soon(&sql, DATAFLOWS, "2").await;
            all(&sql, &[&replace("select id, n + 5 as n from t")]).await;
            all(&sql, &["create materialized view late as select n from m"]).await;
            assert_eq!(column(&sql, "table late").await, "15");
            all(&sql, &["truncate large", "alter table large add b int"]).await;
        };
        let endless = replace(ENDLESS);
        let (state, ()) = tokio::join!(slow.state(&endless), meanwhile);
        assert_eq!(state, "00000");
        assert_eq!(column(&sql, "table m; table late").await, "1|11 11");
    });
}

#[test]
fn a_definition_that_does_not_fit_in_memory_leaves_the_old_one() {
    run(async {
        let node = Node::start_with(views_in_memory);
        let setup = "create cluster small (workers 1, memory limit '2MB');
            create materialized view m in cluster small as select a, a as b from large where a = 1";
        let sql = node.sql_after(&format!("{LARGE}; {setup}")).await;
        let pairs = replace("select x.a, y.a as b from large x, large y");
        assert_eq!(sql.state(&pairs).await, "53200");
        assert_eq!(column(&sql, "table m").await, "1|1");
    });
}

#[test]
fn below_level_2_it_only_creates() {
    run(async {
        let node = Node::start_with(|launch| launch.env("CLUSTERD_HOLD_LEVEL", "1"));
        let sql = node.sql().await;
        all(
            &sql,
            &[&format!("begin; {}; commit", replace("select 1 as a"))],
        )
        .await;
        let said = refusal(&sql, &replace("select 2 as a")).await;
        assert!(
            said.starts_with("0A000") && said.contains("all nodes"),
            "{said}"
        );
    });
}

#[test]
#[ignore = "slow"]
fn a_replacement_and_its_subscriber_outlast_the_leader() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        let sqls = sessions(&mesh).await;
        let setup = "create table t (id int primary key, n int); insert into t values (1, 10);
            create materialized view m as table t";
        all(&sqls[0], &[setup, LARGE]).await;
        soon(&sqls[0], DATAFLOWS, "3").await;
        let roles = mesh.roles(0, Some("m")).await.expect("roles");
        let leader = roles.cluster_leader.and_then(|id| mesh.place(id));
        let leader = leader.expect("a leader of the cluster");
        let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
        let cursor = mesh.sql(other).await.expect("a session");
        let mut subscriber = subscribers::Subscriber::begin(cursor, "quickstart", "m").await;
        let meanwhile = async {
            soon(&sqls[other], DATAFLOWS, "6").await;
            mesh.node_mut(leader).kill9();
            let restart = "truncate large; alter table large add if not exists b int; select 1";
            soon(&sqls[other], restart, "1").await;
        };
        let endless = replace(ENDLESS);
        let (replaced, ()) = tokio::join!(sqls[one].run(&endless), meanwhile);
        replaced.unwrap_or_else(|error| panic!("{}", harness::sql::error_text(&error)));
        assert_eq!(column(&sqls[other], "table m").await, "1|11");
        assert_eq!(subscriber.changes(2).await, ["1:1|10", "-1:1|10 1:1|11"]);
    });
}

/// A subscriber that has got its first rows.
async fn subscriber(node: &Node, cluster: &str, relation: &str) -> subscribers::Subscriber {
    let mut subscriber = subscribers::Subscriber::begin(node.sql().await, cluster, relation).await;
    subscriber.changes(1).await;
    subscriber
}

#[test]
fn a_whole_row_gets_no_more_fields_under_a_subscriber() {
    run(async {
        let node = Node::start();
        let setup = "create table t (id int primary key, n int); insert into t values (1, 10);
            create cluster other (workers 1); create materialized view m as select id from t;
            create materialized view r as select m from m;
            create materialized view nested as select r from r";
        let sql = node.sql_after(setup).await;
        let wider = replace("table t");
        let mut ending = vec![];
        for (cluster, relation) in [("quickstart", "r"), ("other", "r"), ("other", "nested")] {
            ending.push(subscriber(&node, cluster, relation).await);
        }
        let mut own = subscriber(&node, "other", "(select m from m)").await;
        let before = column(&sql, "select mz_now()").await;
        all(&sql, &[&wider, "insert into t values (2, 20)"]).await;
        let end = before.parse::<u64>().expect("a timestamp") + 1;
        let past = format!("subscribe r as of {before} up to {end}");
        assert_eq!(sql.state(&past).await, "22023");
        assert_eq!(own.changes(1).await, ["1:(2)"]);
        for subscriber in ending {
            let said = subscriber.end().await;
            assert!(said.starts_with("0A000"), "{said}");
        }
    });
}

/// Its own dataflow cannot be built again without the index, so the gateway cannot subtract.
#[test]
fn the_cluster_of_a_view_computes_the_difference_for_its_subscribers() {
    run(async {
        let node = Node::start();
        let setup = "create table t (n int); insert into t values (1), (2), (2), (3);
            create cluster other (workers 2); create view v as select distinct n from t;
            create index i in cluster other on v (n); create materialized view m as table v";
        let sql = node.sql_after(setup).await;
        let mut subscriber = subscriber(&node, "other", "m").await;
        let new = replace("select n, 'x' as k from t where n > 1");
        all(&sql, &["drop index i", &new, "insert into t values (4)"]).await;
        assert_eq!(subscriber.changes(2).await, ["-1:1 1:2", "1:4"]);
    });
}

#[test]
fn a_subscriber_gets_the_changes_before_the_switch_if_an_old_input_is_dropped() {
    run(async {
        let node = Node::start();
        let setup = "create table a (n int); create table b (n int); insert into a values (1);
            create cluster other (workers 1); create materialized view m as table a";
        let sql = node.sql_after(setup).await;
        let mut behind =
            subscribers::Subscriber::computed_in(&node, "other", "(select -n from m)").await;
        let mut ahead = subscriber(&node, "quickstart", "(select -n from m)").await;
        all(&sql, &["insert into a values (2)"]).await;
        assert_eq!(behind.changes(2).await, ["1:-1", "1:-2"]);
        all(
            &sql,
            &[
                "alter cluster other set (replication factor 0)",
                &replace("table b"),
            ],
        )
        .await;
        assert_eq!(ahead.changes(2).await, ["1:-2", "-1:-1 -1:-2"]);
        all(
            &sql,
            &[
                "drop table a",
                "alter cluster other set (replication factor 1)",
            ],
        )
        .await;
        let said = behind.end().await;
        assert!(
            said.starts_with("0A000") && said.contains("\"a\" was dropped"),
            "{said}"
        );
    });
}

/// The subscription begins before the index has rows, so it does not read it.
#[test]
fn a_plain_view_that_had_an_index_keeps_its_definition_at_the_switch() {
    run(async {
        let node = Node::start();
        let setup = "create table t (n int) with (retain history for '1 hour');
            insert into t values (1);
            create materialized view m with (retain history for '1 hour') as table t;
            create view v as select n + 10 as n from m";
        let sql = node.sql_after(setup).await;
        let before = column(&sql, "select mz_now()").await;
        all(&sql, &["create index i on v (n)"]).await;
        let relation = format!("v with (progress) as of {before}");
        let mut subscriber = subscribers::Subscriber::declare(node.sql().await, &relation).await;
        assert_eq!(subscriber.changes(1).await, ["1:11"]);
        let other = "create or replace view v as select n + 20 as n from m";
        all(&sql, &["drop index i", other, "insert into t values (2)"]).await;
        assert_eq!(subscriber.changes(1).await, ["1:12"]);
        all(&sql, &[&replace("select n from t where n > 1")]).await;
        assert_eq!(subscriber.changes(1).await, ["-1:11"]);
    });
}

#[test]
fn a_subscriber_stays_while_its_view_is_constant() {
    run(async {
        let node = Node::start();
        let setup = "create table t (n int); insert into t values (1);
            create materialized view m as table t";
        let sql = node.sql_after(setup).await;
        let mut view = subscriber(&node, "quickstart", "m").await;
        let mut query = subscriber(&node, "quickstart", "(select n from m where n > 0)").await;
        for (definition, expected) in [
            ("select n from t where false", "-1:1"),
            ("select 5 as n", "1:5"),
            ("table t", "-1:5 1:1"),
        ] {
            all(&sql, &[&replace(definition)]).await;
            for subscriber in [&mut view, &mut query] {
                assert_eq!(subscriber.changes(1).await, [expected], "{definition}");
                subscriber.changes(0).await;
            }
        }
    });
}
