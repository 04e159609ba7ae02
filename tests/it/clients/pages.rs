//! The subscriptions of an application's pages, for users who may have no dataflow.

use crate::clients::live::{code, subscribed};
use crate::support::node::{Node, all, column, refusal, run};
use harness::Sql;
use harness::jwt::{self, token};
use harness::live::{LiveClient, LiveError};
use harness::pages::{self, IDIOMS};
use serde_json::json;

async fn start(setup: &str) -> (Node, Sql) {
    let node = Node::start();
    let sql = node
        .sql_after(&format!("{}; {setup}", jwt::setup().join(";")))
        .await;
    (node, sql)
}

async fn page(node: &Node, user: usize, queries: &[&str]) -> LiveClient {
    subscribed(
        node.server.http_addr(),
        json!({ "token": token(user) }),
        queries,
        json!([]),
    )
    .await
}

async fn session(node: &Node, user: usize) -> Sql {
    node.server
        .target()
        .connect_as("app_user", Some(&token(user)))
        .await
        .expect("a session")
}

fn runs_by(node: &Node, method: &str) -> f64 {
    node.server.metrics().expect("the metrics")
        [&format!("clusterd_subscription_runs_total{{method=\"{method}\"}}")]
}

fn runs(node: &Node) -> f64 {
    runs_by(node, "delta") + runs_by(node, "refresh")
}

async fn assert_current(client: &mut LiveClient, id: usize, user: &Sql, query: &str) {
    client
        .sync()
        .await
        .unwrap_or_else(|error| panic!("{query}: {error}"));
    let mut rows = user.rows(query).await.expect("rows").rows().to_vec();
    rows.sort();
    assert_eq!(client.rows(id).rows().to_vec(), rows, "{query}");
}

#[test]
#[ignore = "slow"]
fn usual_pages_stay_current_and_ignore_the_writes_of_strangers() {
    run(async {
        let (node, sql) = start(&pages::schema(1_000, 20_000).join(";")).await;
        let mut costly = vec![];
        for idiom in IDIOMS {
            all(&sql, &[&idiom.setup()]).await;
            let query = idiom.query(pages::USER);
            let (mut client, user) = (
                page(&node, pages::USER, &[&query]).await,
                session(&node, pages::USER).await,
            );
            assert_current(&mut client, 0, &user, &query).await;
            assert!(!client.rows(0).line().is_empty(), "{}", idiom.name);

            let before = runs(&node);
            all(&sql, &[&pages::write_of(pages::STRANGER)]).await;
            client.sync().await.expect("progress");
            if runs(&node) > before {
                costly.push(idiom.name);
            }
            for write in [
                &pages::write_of(pages::USER),
                "update cards set points = points + 1, title = title || '.' where id in (select max(id) from cards)",
            ] {
                all(&sql, &[write]).await;
                assert_current(&mut client, 0, &user, &query).await;
            }
        }
        assert_eq!(costly, [""; 0]);
    });
}

#[test]
fn pages_and_totals_are_adjusted_unless_a_deletion_leaves_them_open() {
    run(async {
        let (node, sql) = start(
            "create table members (member int, team int, primary key (member, team));
             create table notes (id int primary key, team int not null, points int, title text);
             create index on notes (team);
             insert into members values (7, 1);
             alter table notes enable row level security;
             create policy own on notes using (team in (select team from members where member = user_id()));
             grant select on notes, members to app_user",
        ).await;
        let user = session(&node, 7).await;
        for query in [
            "select points, title from notes order by points desc nulls last limit 3",
            "select row_number() over (order by id), id from (select id from notes order by points desc nulls last, id limit 3) n",
            "select count(*), sum(points), count(points), max(points) from notes",
            "select id % 2, count(*), max(points) from notes group by 1 having count(*) > 1",
        ] {
            all(
                &sql,
                &[
                    "delete from notes",
                    "insert into notes select i, 1, i / 2 from generate_series(1, 60) i",
                ],
            )
            .await;
            // Equal subscribers share their steps, and with them the kept rows.
            let mut clients = [
                page(&node, 7, &[query]).await,
                page(&node, 7, &[query]).await,
            ];
            for (write, refreshes) in [
                ("insert into notes values (61, 1, 0)", 1.0),
                (
                    "insert into notes values (62, 1, 99), (63, 1, 99), (64, 1, null)",
                    0.0,
                ),
                ("update notes set points = 100 where id = 3", 0.0),
                ("delete from notes where id in (4, 64)", 0.0),
                ("delete from notes where points > 90", 1.0),
                ("insert into notes values (65, 2, 500), (66, 1, 98)", 0.0),
                ("insert into members values (7, 2)", 0.0),
                ("insert into notes values (67, 2, 501)", 0.0),
                ("delete from members where team = 2", 1.0),
            ] {
                let before = runs_by(&node, "refresh");
                all(&sql, &[write]).await;
                for client in &mut clients {
                    assert_current(client, 0, &user, query).await;
                }
                assert_eq!(
                    runs_by(&node, "refresh") - before,
                    refreshes,
                    "{query}: {write}"
                );
            }
        }
    });
}

#[test]
fn subscribers_with_and_without_deltas_share_their_kept_rows() {
    run(async {
        let (node, sql) =
            start("create table t (n int); insert into t select generate_series(1, 20)").await;
        let mut cursors = vec![];
        for execution in ["interpreter", "auto"] {
            let declare = "declare c cursor for subscribe (select 'total ' || sum(n) from t)";
            let cursor = node
                .sql_after(&format!("set clusterd.execution = '{execution}'"))
                .await;
            all(&cursor, &["begin", declare, "fetch 1 c"]).await;
            cursors.push(cursor);
        }
        for total in 211..215 {
            all(&sql, &["insert into t values (1)"]).await;
            for cursor in &cursors {
                let changes = column(cursor, "fetch 2 c with (timeout = '9s')").await;
                assert!(
                    changes.contains(&format!("|-1|total {}", total - 1)),
                    "{changes}"
                );
                assert!(changes.contains(&format!("|1|total {total}")), "{changes}");
            }
            cursors.reverse();
        }
    });
}

#[test]
fn rows_come_and_go_at_the_exact_times_of_a_policy() {
    run(async {
        let (node, sql) = start(
            "create table posts (id int primary key, at timestamptz not null, until timestamptz);
             create index on posts (at);
             alter table posts enable row level security;
             create policy shown on posts using (at <= now() and (until is null or until > now()) and at > now() - interval '1 month');
             grant select on posts to app_user",
        ).await;
        let mut client = page(&node, 7, &["select id from posts"]).await;
        let user = session(&node, 7).await;
        all(
            &user,
            &[
                "begin",
                "declare c cursor for subscribe (select id from posts)",
            ],
        )
        .await;
        all(&sql, &["insert into posts values (1, now() + '2s', now() + '2.001s'), (2, now() + '2.5s', null), (3, now() + '1 day', null)"]).await;
        let micros = |time| format!("(extract(epoch from {time}) * 1e6)::bigint");
        let expected = format!(
            "select {}, 1, id from posts where id < 3 union all select {}, -1, id from posts where id = 1 order by 1",
            micros("at"),
            micros("until")
        );
        assert_eq!(
            column(&user, "fetch 3 c with (timeout = '9s')").await,
            column(&sql, &expected).await
        );
        while client.rows(0).line() != "2" {
            client.progress().await.expect("progress");
        }
        client.sync().await.expect("progress");
        let before = runs(&node);
        all(
            &sql,
            &[
                "select pg_sleep(1.5)",
                "insert into posts values (4, now() + '1 day', null)",
            ],
        )
        .await;
        client.sync().await.expect("progress");
        assert_eq!(runs(&node), before, "no bound has passed");
    });
}

#[test]
#[ignore = "slow"]
fn a_costly_subscription_is_paced_until_it_needs_an_index() {
    run(async {
        let (node, sql) = start(
            "create table notes (id int primary key, owner int, points int);
             insert into notes select i, i % 1000, i from generate_series(1, 20000) i;
             grant select on notes to app_user",
        )
        .await;
        let query = "select id from notes where owner = user_id() order by points desc limit 1";
        let mut client = page(&node, 7, &[query]).await;
        all(&sql, &["insert into notes values (0, 7, 99999)"]).await;
        client.sync().await.expect("progress");
        assert_eq!(client.rows(0).line(), "0");
        all(
            &sql,
            &[
                "insert into notes select i, i % 1000, 0 from generate_series(20001, 260000) i",
                "delete from notes where id = 0",
            ],
        )
        .await;
        let Err(LiveError::Failure { error, .. }) = client.sync().await else {
            panic!("the subscription goes on");
        };
        assert_eq!(error.code, "53400");
        assert_eq!(
            error.hint.as_deref(),
            Some("Add the index that it lacks: CREATE INDEX ON notes (owner, points).")
        );
        all(&sql, &["create index on notes (owner, points)"]).await;
        assert_eq!(page(&node, 7, &[query]).await.rows(0).line(), "19007");
    });
}

#[test]
fn the_error_of_one_group_spares_the_readers_of_others() {
    run(async {
        let (node, sql) = start(
            "create table lines (owner int not null, amount int, cents int);
             insert into lines values (7, 2, 21), (8, 1, 1);
             create materialized view spent as select owner, sum(amount * cents) as total from lines group by owner;
             create index on spent (owner);
             create materialized view above as select owner, total + 1 as total from spent;
             alter materialized view spent enable row level security;
             create policy own on spent using (owner = user_id());
             grant select on spent to app_user",
        ).await;
        let query = "select total from spent";
        let (mut spared, mut culprit) = (
            page(&node, 7, &[query]).await,
            page(&node, 8, &[query]).await,
        );
        let cursor = session(&node, 7).await;
        all(
            &cursor,
            &["begin", "declare c cursor for subscribe spent", "fetch 1 c"],
        )
        .await;
        all(
            &sql,
            &[
                "insert into lines values (8, 50000, 50000)",
                "insert into lines values (7, 1, 1)",
            ],
        )
        .await;

        assert_eq!(column(&session(&node, 7).await, query).await, "43");
        assert_eq!(
            column(&sql, "select total from spent where owner = 7").await,
            "43"
        );
        assert_eq!(
            column(&sql, "select total from above where owner = 7").await,
            "44"
        );
        assert_eq!(session(&node, 8).await.state(query).await, "22003");
        for whole in [
            "select count(*) from spent",
            "select total from spent where owner > 0",
        ] {
            assert!(refusal(&sql, whole).await.starts_with("22003"));
        }
        spared.sync().await.expect("progress");
        assert_eq!(spared.rows(0).line(), "43");
        assert_eq!(page(&node, 7, &[query]).await.rows(0).line(), "43");
        assert_eq!(code(culprit.sync().await), "22003");
        assert!(
            column(&cursor, "fetch 2 c with (timeout = '9s')")
                .await
                .contains("|1|7|43")
        );
    });
}

/// The node's stream of the table begins after the error, so only a dataflow has the changes before it.
#[test]
fn a_subscriber_that_lags_behind_is_spared_the_error_of_another_group() {
    run(async {
        let (node, sql) = start(
            "create table lines (owner int not null, amount int, cents int) with (retain history for '1 hour');
             insert into lines values (7, 2, 21), (8, 1, 1);
             create materialized view spent with (retain history for '1 hour') as
               select owner, sum(amount * cents) as total from lines group by owner;
             alter materialized view spent enable row level security;
             create policy own on spent using (owner = user_id());
             grant select on spent to app_user",
        ).await;
        let before = column(&sql, "select mz_now() from spent limit 1").await;
        let writes = [
            "insert into lines values (8, 50000, 50000)",
            "insert into lines values (7, 1, 1)",
        ];
        all(&sql, &writes).await;
        let current = page(&node, 7, &["select total from spent"]).await;
        assert_eq!(current.rows(0).line(), "43");

        let declare = format!("declare c cursor for subscribe spent as of {before}");
        let (spared, culprit) = (session(&node, 7).await, session(&node, 8).await);
        all(&spared, &["begin", &declare]).await;
        all(&culprit, &["begin", &declare]).await;
        let mut changes = String::new();
        for _ in 0..3 {
            changes += &column(&spared, "fetch 1 c").await;
        }
        for change in ["|1|7|42", "|-1|7|42", "|1|7|43"] {
            assert!(changes.contains(change), "{changes}");
        }
        // The initial row may come before the error.
        let mut state = culprit.state("fetch 1 c").await;
        if state == "00000" {
            state = culprit.state("fetch 1 c").await;
        }
        assert_eq!(state, "22003");
    });
}

#[test]
fn sort_keys_have_the_order_of_the_query() {
    run(async {
        let (node, sql) = start(
            "create type size as enum ('small', 'medium', 'large');
             create table t (id int primary key, size size, list int[], name char(3), points int);
             insert into t select i, (enum_range(null::size))[i % 4], nullif(array[i % 3, 12 - i], '{0, 9}'), i % 2, i * 7 % 5
               from generate_series(1, 12) i;
             grant select on t to app_user",
        ).await;
        for order in [
            "size, id",
            "size desc, id",
            "list desc nulls last",
            "name, list nulls first",
            "points desc, id",
            "-id limit 3",
        ] {
            let query = format!("select id, size, list, name from t order by {order}");
            let mut client = page(&node, 7, &[]).await;
            client
                .subscribe_with(vec![json!({ "query": query, "sort_keys": true })])
                .await
                .expect("sent");
            let mut changes = client.sync().await.expect("rows").changes;
            changes.sort_by_key(|change| change.key.clone());
            let rows = Vec::from_iter(changes.into_iter().map(|change| change.row));
            assert_eq!(
                rows,
                sql.rows(&query).await.expect("rows").rows().to_vec(),
                "{order}"
            );
        }
    });
}

#[test]
fn a_subscriber_follows_a_replacement_without_a_dataflow() {
    run(async {
        let (node, sql) = start(
            "create table t (owner int, n int);
             insert into t values (7, 1), (8, 1);
             create materialized view totals as select owner, sum(n) as total from t group by owner;
             grant select on totals to app_user",
        )
        .await;
        let user = session(&node, 7).await;
        all(
            &user,
            &[
                "begin",
                "declare c cursor for subscribe (select total from totals where owner = 7)",
                "fetch 1 c",
            ],
        )
        .await;
        let bridges =
            || node.server.metrics().expect("the metrics")["clusterd_subscription_bridges_total"];
        let before = bridges();
        all(&sql, &["create or replace materialized view totals as select owner, sum(n * 10) as total from t group by owner"]).await;
        let changes = user
            .rows("fetch 2 c with (timeout = '9s')")
            .await
            .expect("rows")
            .rows()
            .to_vec();
        assert_eq!(changes[0][0], changes[1][0]);
        assert_eq!(
            Vec::from_iter(changes.iter().flat_map(|row| row[1..].iter().flatten())),
            ["-1", "1", "1", "10"]
        );
        assert_eq!(bridges(), before);
    });
}

#[test]
fn a_read_around_the_error_of_a_view_meets_no_row_that_the_view_lacks() {
    run(async {
        let (node, sql) = start(
            "create table docs (id int primary key, body text, a int);
             create table shown (id int primary key);
             insert into docs values (1, '1', 1), (2, 'secret', 1), (3, '3', 1);
             insert into shown values (1), (3);
             create materialized view squares as select id, body, a * a as square from docs join shown using (id);
             grant select on squares to app_user",
        ).await;
        all(&sql, &["update docs set a = 99999 where id = 3"]).await;
        let query = "select id, square from squares where id < 3 and body::int = 1";
        assert_eq!(column(&session(&node, 7).await, query).await, "1|1");
        assert_eq!(page(&node, 7, &[query]).await.rows(0).line(), "1|1");
    });
}

#[test]
fn a_page_below_a_membership_reads_only_its_rows() {
    run(async {
        let (_node, sql) = start(
            "create table members (member int, team int, primary key (member, team));
             create table cards (id int primary key, team int not null, stage int not null, at int not null);
             create index on cards (team, stage, at);
             insert into members values (7, 0);
             insert into cards select i, i % 2, 1, i from generate_series(1, 4000) i;
             create view visible with (security_barrier) as
               select * from cards where team in (select team from members where member = 7)",
        ).await;
        for condition in ["team = 0 and stage = 1", "stage = 1"] {
            let plan = column(&sql, &format!("explain analyze select id from visible where {condition} order by at desc limit 50")).await;
            assert!(
                plan.contains("cards by cards_team_stage_at_idx (estimate=50 read=51)")
                    && !plan.contains("Scan"),
                "{plan}"
            );
        }
    });
}
