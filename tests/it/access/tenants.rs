//! Subscribers that log in by JWT, under a membership policy.

use harness::Sql;
use harness::jwt::{self, token};
use serde_json::json;

use crate::clients::live::{code, subscribed};
use crate::support::node::{Node, all, column, refusal, run};

const SETUP: &str = "create table members (usr int, team int);
    create index on members (usr);
    create table cards (id int primary key, team int not null, title text);
    create index on cards (team);
    insert into members values (1, 1), (2, 2);
    insert into cards values (1, 1, '10'), (2, 2, '20');
    create materialized view totals as select team, sum(title::int) as total from cards group by team;
    create view titles with (security_invoker) as select title from cards;
    alter table cards enable row level security;
    alter materialized view totals enable row level security;
    create policy member on cards using (team in (select team from members where usr = user_id()));
    create policy member on totals for select
        using (exists (select from members m where m.team = totals.team and usr = user_id()));
    grant select on members, cards, totals, titles to app_user;
    alter role app_user set idle_in_transaction_session_timeout = 0";

async fn start() -> (Node, Sql) {
    let node = Node::start();
    let sql = node.sql_after(&jwt::setup().join(";")).await;
    all(&sql, &[SETUP]).await;
    (node, sql)
}

async fn log_in(node: &Node) -> Sql {
    let target = node.server.target();
    let session = target.connect_as("app_user", Some(&token(1))).await;
    session.expect("a session")
}

#[test]
fn rows_come_and_go_with_a_membership_and_other_tenants_cost_nothing() {
    run(async {
        let (node, sql) = start().await;
        let queries = [
            "table titles",
            "select total from totals",
            "select id from cards order by id desc limit 1",
        ];
        let mut page = subscribed(
            node.server.http_addr(),
            json!({ "token": token(1) }),
            &queries,
            json!([]),
        )
        .await;
        let runs = || {
            node.server
                .metrics()
                .map(|all| {
                    ["delta", "refresh"].map(|method| {
                        all[&format!("clusterd_subscription_runs_total{{method=\"{method}\"}}")]
                            as u64
                    })
                })
                .expect("metrics")
        };
        for (change, rows, expected_runs) in [
            (
                "insert into cards values (3, 2, '1'); insert into members values (3, 1)",
                ["10", "10", "1"],
                [0, 0],
            ),
            (
                "update cards set title = '11' where id = 1",
                ["11", "11", "1"],
                [3, 1],
            ),
            (
                "insert into members values (1, 2)",
                ["1 11 20", "11 21", "3"],
                [3, 4],
            ),
            ("delete from members where usr = 1", ["", "", ""], [3, 7]),
            (
                "alter policy member on cards using (id = 2)",
                ["20", "", "2"],
                [3, 7],
            ),
        ] {
            all(&sql, &[change]).await;
            page.sync().await.expect("progress");
            assert_eq!([0, 1, 2].map(|id| page.rows(id).line()), rows, "{change}");
            assert_eq!(runs(), expected_runs, "{change}");
        }
    });
}

#[test]
fn the_error_of_a_view_shows_no_value_of_another_tenant() {
    run(async {
        let (node, sql) = start().await;
        let mut page = subscribed(
            node.server.http_addr(),
            json!({ "token": token(1) }),
            &["table totals"],
            json!([]),
        )
        .await;

        let session = log_in(&node).await;
        all(
            &session,
            &["begin; declare c cursor for subscribe totals; fetch 1 c"],
        )
        .await;
        all(&sql, &["insert into cards values (3, 2, 'secret')"]).await;
        let running = page.sync().await.expect_err("the view fails").to_string();
        page.subscribe(&[("table totals", json!([]))])
            .await
            .expect("sent");
        for error in [
            running,
            page.sync().await.expect_err("the view fails").to_string(),
            refusal(&session, "fetch 1 c").await,
        ] {
            assert!(
                error.starts_with("22P02") && !error.contains("secret"),
                "{error}"
            );
        }
    });
}

#[test]
fn a_token_opens_no_time_before_its_subscription() {
    run(async {
        let (node, sql) = start().await;
        let history = node.sql_after("begin").await;
        let as_member = column(&history, "select mz_now() from cards limit 1").await;
        all(&sql, &["delete from members"]).await;
        let session = log_in(&node).await;
        let progress = column(
            &session,
            "begin; declare c cursor for subscribe cards with (resumable); fetch 1 c; commit",
        )
        .await;
        let genuine = progress.rsplit('|').next().expect("a token");
        let (time, fingerprint) = genuine.split_once('-').expect("a fingerprint");
        let resume =
            |token: &str| format!("subscribe cards with (resume = '{token}') up to {time}");
        assert_eq!(session.state(&resume(genuine)).await, "00000");
        let backdated = format!("{as_member}-1{}", &fingerprint[fingerprint.len() - 16..]);
        for forged in [
            &as_member,
            &format!("{as_member}-{fingerprint}"),
            &backdated,
        ] {
            assert_eq!(session.state(&resume(forged)).await, "22023", "{forged}");
        }
    });
}

#[test]
fn replacing_the_view_of_a_policy_ends_a_subscription() {
    run(async {
        let (node, sql) = start().await;
        all(
            &sql,
            &[
                "create view teams as select team from members",
                "grant select on teams to app_user",
                "alter policy member on cards using (team in (select team from teams))",
            ],
        )
        .await;
        let session = log_in(&node).await;
        all(
            &session,
            &["begin; declare c cursor for subscribe cards; fetch 2 c"],
        )
        .await;
        all(
            &sql,
            &[
                "create or replace view teams as select team from members where usr = 1",
                "insert into cards values (3, 2, '30')",
            ],
        )
        .await;
        assert_eq!(session.state("fetch 1 c").await, "0A000");
    });
}

#[test]
fn explain_shows_nothing_that_depends_on_hidden_rows() {
    run(async {
        let (node, sql) = start().await;
        all(
            &sql,
            &[
                "create view own with (security_barrier) as select * from cards where team = 1",
                "grant select on own to app_user",
                "set role app_user",
            ],
        )
        .await;
        let session = log_in(&node).await;
        for query in [
            "select * from cards where id > 1",
            "select * from own where id > 1",
        ] {
            let plan = column(&session, &format!("explain {query}")).await;
            assert!(
                !plan.contains("Search ") && !plan.contains("Scan "),
                "{plan}"
            );
            assert_eq!(
                session.state(&format!("explain analyze {query}")).await,
                "42501"
            );
        }
        let plan = column(&sql, "explain select * from own where id > 1").await;
        assert!(plan.contains("Search ") || plan.contains("Scan "), "{plan}");
    });
}

#[test]
fn subscribe_keeps_to_the_limits_of_the_session() {
    run(async {
        let (node, sql) = start().await;
        all(
            &sql,
            &[
                "create table big as select generate_series(1, 3000) as n",
                "grant select on big to app_user",
                "alter role app_user set statement_timeout = 0",
            ],
        )
        .await;
        let session = log_in(&node).await;
        all(&sql, &["alter table big set (retain history for '1h')"]).await;
        let time: u64 = column(&sql, "select mz_now()")
            .await
            .parse()
            .expect("a time");
        all(&sql, &["insert into big values (0)"]).await;
        let past = format!("subscribe big as of {time} up to {}", time + 1);
        for (statement, expected) in [
            (past.as_str(), "53400"),
            ("subscribe (select 1)", "00000"),
            (
                "subscribe (with recursive r (n) as (select 1 union select n from big join r using (n)) table r)",
                "53400",
            ),
            (
                "subscribe (select count(*) from big a, big b, big c where a.n + b.n <> c.n)",
                "53400",
            ),
            ("set statement_timeout = '200ms'", "00000"),
            (
                "subscribe (select max(md5(repeat('x', 1000000 + n))) from big)",
                "57014",
            ),
        ] {
            assert_eq!(session.state(statement).await, expected, "{statement}");
        }
    });
}

#[test]
fn as_of_does_not_set_back_the_time_of_an_indexed_barrier() {
    run(async {
        let (node, sql) = start().await;
        all(&sql, &["create table offers (until timestamptz) with (retain history for '1h')",
"create view valid with (security_barrier) as select * from offers where now() < until",
"create index on valid (until) with (retain history for '1h')", "grant select on valid to app_user"]).await;
        let time = column(&sql, "select mz_now()").await;
        let select = format!("select * from valid as of {time}");
        assert_eq!(sql.state(&select).await, "00000");
        for read in [select, format!("subscribe valid as of {time} up to {time}")] {
            assert_eq!(log_in(&node).await.state(&read).await, "22023");
        }
    });
}

#[test]
fn an_access_that_expires_ends_for_a_subscriber() {
    run(async {
        let (node, sql) = start().await;
        all(&sql, &["create table shares (card int, until timestamptz)", "grant select on shares to app_user",
            "insert into shares values (2, now() + interval '1 hour')",
            "alter policy member on cards using (id in (select card from shares where now() < until))",
            "alter role app_user set clusterd.dataflows_max = 1"]).await;
        let auth = json!({ "token": token(1) });
        let mut page =
            subscribed(node.server.http_addr(), auth, &["table titles"], json!([])).await;
        assert_eq!(page.rows(0).line(), "20");
        let earlier = format!(
            "subscribe cards as of {}",
            column(&sql, "select mz_now()").await
        );
        all(
            &sql,
            &["update shares set until = now() + interval '100 ms'"],
        )
        .await;
        while !page.rows(0).line().is_empty() {
            page.progress().await.expect("progress");
        }
        all(
            &sql,
            &["alter policy member on cards using (now() < '2020-01-01')"],
        )
        .await;
        assert_eq!(log_in(&node).await.state(&earlier).await, "22023");
    });
}

#[test]
fn a_subscription_without_a_policy_waits_for_one() {
    run(async {
        let (node, sql) = start().await;
        all(&sql, &["drop policy member on cards"]).await;
        let session = log_in(&node).await;
        let first =
            "begin; declare c cursor for subscribe cards; fetch 1 c with (timeout = '50ms')";
        all(&session, &[first]).await;
        all(&sql, &["create policy everything on cards using (true)"]).await;
        assert_eq!(session.state("fetch 1 c").await, "0A000");
    });
}

#[test]
fn a_replacement_publishes_protected_rows_only_if_it_says_so() {
    run(async {
        let (_node, sql) = start().await;
        all(
            &sql,
            &["create materialized view open as select team from members"],
        )
        .await;
        all(
            &sql,
            &[
                "create view below as select team from members",
                "create materialized view above as select team from below",
            ],
        )
        .await;
        let function =
            "create or replace function teams() returns setof int language sql stable as";
        all(&sql, &[&format!("{function} 'select team from members'"), "create materialized view called as select * from teams()",
 "create materialized view summary with (row_security = false) as select max(team) as team from cards",
 "create materialized view shown with (row_security = false) as table summary"]).await;
        assert_eq!(
            sql.state(&format!("{function} 'select team from cards'"))
                .await,
            "42501"
        );
        assert_eq!(
            sql.state("create or replace materialized view shown as select team from cards")
                .await,
            "42501"
        );
        all(
            &sql,
            &[
                "create materialized view lower_view as select team from members",
                "create materialized view upper_view as table lower_view",
                "alter materialized view lower_view enable row level security",
            ],
        )
        .await;
        assert_eq!(
            sql.state("create or replace materialized view lower_view as select team from cards")
                .await,
            "42501"
        );
        let replace = "create or replace view below as select team from cards";
        assert_eq!(sql.state(replace).await, "42501");
        all(
            &sql,
            &[
                "alter materialized view above enable row level security",
                replace,
            ],
        )
        .await;
        for (options, expected) in [("", "42501"), ("with (row_security = false)", "00000")] {
            let replace = format!(
                "create or replace materialized view open {options} as select team from cards"
            );
            assert_eq!(sql.state(&replace).await, expected);
        }
    });
}

#[test]
fn a_socket_follows_the_meaning_of_its_names() {
    run(async {
        let (node, sql) = start().await;
        let setup = "create schema blue; create table blue.t as select 10 as n;
            create schema green; create table green.t as select 20 as n;
            grant usage on schema blue, green to app_user;
            grant select on blue.t, green.t to app_user;
            create function f(n int) returns int return n + 1";
        all(&sql, &[setup]).await;
        let auth = json!({ "token": token(1) });
        let mut page = subscribed(
            node.server.http_addr(),
            auth,
            &["select f(n) from blue.t"],
            json!([]),
        )
        .await;
        for (change, rows, starts) in [
            ("create table unrelated (n int)", "11", 1.0),
            (
                "create or replace function f(n int) returns int return n + 2",
                "12",
                2.0,
            ),
            (
                "alter schema blue rename to old; alter schema green rename to blue",
                "22",
                3.0,
            ),
        ] {
            all(&sql, &[change]).await;
            page.sync().await.expect("progress");
            assert_eq!(page.rows(0).line(), rows, "{change}");
            let metrics = node.server.metrics().expect("metrics");
            assert_eq!(
                metrics["clusterd_subscription_runs_total{method=\"start\"}"],
                starts
            );
        }
        all(&sql, &["revoke execute on function f from public"]).await;
        assert_eq!(code(page.sync().await), "42501");
    });
}
