//! Subscribers that log in by JWT, under a membership policy.

use harness::Sql;
use harness::jwt::{self, token};
use serde_json::json;

use crate::clients::live::subscribed;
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
    grant select on members, cards, totals, titles to app_user";

async fn start() -> (Node, Sql) {
    let node = Node::start();
    let sql = node.sql_after(&jwt::setup().join(";")).await;
    all(&sql, &[SETUP]).await;
    (node, sql)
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
                [2, 1],
            ),
            (
                "insert into members values (1, 2)",
                ["1 11 20", "11 21", "3"],
                [2, 4],
            ),
            ("delete from members where usr = 1", ["", "", ""], [2, 7]),
            (
                "alter policy member on cards using (id = 2)",
                ["20", "", "2"],
                [2, 7],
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
        all(
            &sql,
            &["alter role app_user set idle_in_transaction_session_timeout = 0"],
        )
        .await;
        let session = node
            .server
            .target()
            .connect_as("app_user", Some(&token(1)))
            .await
            .expect("a session");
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
        let session = node
            .server
            .target()
            .connect_as("app_user", Some(&token(1)))
            .await
            .expect("a session");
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
