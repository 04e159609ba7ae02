//! Row-level security where PostgreSQL cannot tell what is right: dataflows, subscriptions,
//! history, concurrency and access paths.

use futures::TryStreamExt;
use harness::Sql;

use crate::support::node::{Node, all, column, refusal, run};

const SETUP: &str = "
    create role app login;
    grant create on schema public to app;
    grant create on cluster quickstart to app;
    alter default privileges grant all on tables to app;
    create schema auth;
    create function auth.uid() returns int language sql stable
        as $$ select (current_setting('request.jwt.claims', true)::jsonb ->> 'sub')::int $$;
    create table auth.members (usr int, team int, primary key (usr, team));
    create table cards (id int primary key, team int not null, title text unique);
    create index by_team on cards (team);
    insert into auth.members values (1, 10), (2, 20);
    insert into cards values (1, 10, '1'), (2, 20, 'secret');
    alter table cards enable row level security;
    create policy of_team on cards to app
        using (team in (select team from auth.members where usr = auth.uid()))";

/// A session of user 1.
async fn member(node: &Node) -> Sql {
    let sql = node
        .server
        .target()
        .connect_as("app", None)
        .await
        .expect("a session");
    all(&sql, &[r#"set request.jwt.claims = '{"sub": 1}'"#]).await;
    sql
}

/// The next change of cursor `c`, without its time.
async fn next_change(sql: &Sql) -> String {
    let row = column(sql, "fetch 1 c").await;
    row.split_once('|').expect("a time").1.to_owned()
}

#[test]
fn hidden_rows_raise_no_errors() {
    run(async {
        let node = Node::start();
        let (admin, app) = (node.sql_after(SETUP).await, member(&node).await);
        let negated = "alter policy of_team on cards
            using (not exists (select from auth.members m where m.team = cards.team and usr = 2))";
        for policy in [
            "select 1",
            negated,
            "alter policy of_team on cards using (team = 10)",
        ] {
            all(&admin, &[policy]).await;
            for execution in ["auto", "interpreter", "dataflow"] {
                all(&app, &[&format!("set clusterd.execution = '{execution}'")]).await;
                for query in [
                    "select id from cards where title::int = 1",
                    "select a.id from cards a join cards b on a.title::int = b.id",
                    "select b.id from cards a join cards b using (team) where a.title::int <= b.id",
                    "select sum(title::int) from cards",
                    "select g from cards, generate_series(1, title::int) g",
                    "select id from cards where repeat(title, (id - 1) * 2000000000) = ''",
                ] {
                    assert_eq!(
                        column(&app, query).await,
                        "1",
                        "{policy}, {execution}: {query}"
                    );
                }
            }
        }
    });
}

#[test]
fn every_path_applies_the_policies() {
    run(async {
        let node = Node::start();
        let (admin, app) = (node.sql_after(SETUP).await, member(&node).await);
        all(
            &admin,
            &[
                "create view mine with (security_invoker) as table cards",
                "create index on mine (id)",
                "create policy updates on cards for update using (true)",
                "create policy keeps on cards as restrictive for delete using (false)",
            ],
        )
        .await;
        assert_eq!(column(&app, "select id from mine").await, "1");
        assert_eq!(
            column(&app, "update cards set team = team returning id").await,
            "1"
        );
        let merge = "merge into cards using (values (1)) v (k) on id = k when matched then delete";
        assert_eq!(app.state(merge).await, "42501");
        let copied = app
            .client()
            .copy_out("copy cards (id) to stdout")
            .await
            .expect("COPY");
        let copied: Vec<_> = copied.try_collect().await.expect("rows");
        assert_eq!(copied.concat(), b"1\n");
    });
}

#[test]
fn a_subscription_follows_memberships() {
    run(async {
        let node = Node::start();
        let (admin, app) = (node.sql_after(SETUP).await, member(&node).await);
        all(
            &admin,
            &["create view mine with (security_invoker) as table cards"],
        )
        .await;
        for relation in ["cards", "mine", "(select * from cards order by id limit 5)"] {
            all(
                &app,
                &[
                    "begin",
                    &format!("declare c cursor for subscribe {relation}"),
                ],
            )
            .await;
            assert_eq!(next_change(&app).await, "1|1|10|1");
            all(
                &admin,
                &[
                    "create table other (); drop table other",
                    "delete from auth.members where usr = 1",
                ],
            )
            .await;
            assert_eq!(next_change(&app).await, "-1|1|10|1");
            all(&admin, &["insert into auth.members values (1, 10)"]).await;
            assert_eq!(next_change(&app).await, "1|1|10|1");
            all(&app, &["rollback"]).await;
        }
    });
}

#[test]
fn other_policies_end_subscriptions_and_transactions() {
    run(async {
        let node = Node::start();
        let admin = node.sql_after(SETUP).await;
        let (subscriber, reader, writer) = (
            member(&node).await,
            member(&node).await,
            member(&node).await,
        );
        let changes = [
            "create policy more on cards as restrictive using (id < 100)",
            "create or replace function auth.uid() returns int language sql return 1",
            "alter role app bypassrls",
            "alter role app nobypassrls",
        ];
        for (round, change) in changes.into_iter().enumerate() {
            let declare = "declare c cursor for subscribe cards with (snapshot = false)";
            all(&subscriber, &["begin", declare]).await;
            all(&reader, &["begin", "table cards"]).await;
            all(
                &admin,
                &[
                    change,
                    &format!("insert into cards values ({round} + 10, 10)"),
                ],
            )
            .await;
            assert_eq!(subscriber.state("fetch 1 c").await, "0A000", "{change}");
            assert_eq!(reader.state("table cards").await, "40001", "{change}");
            all(&subscriber, &["rollback"]).await;
            all(&reader, &["rollback"]).await;
        }
        all(&admin, &["alter role app bypassrls"]).await;
        all(&writer, &["begin", "insert into cards values (3, 20)"]).await;
        all(&admin, &["alter role app nobypassrls"]).await;
        assert_eq!(writer.state("commit").await, "40001");

        // A transaction with DDL is planned again at COMMIT.
        all(&admin, &["alter role app bypassrls"]).await;
        all(
            &writer,
            &[
                "begin",
                "create table own ()",
                "update cards set title = 'x' where id = 2",
            ],
        )
        .await;
        all(&admin, &["alter role app nobypassrls"]).await;
        assert_eq!(writer.state("commit").await, "40001");
    });
}

#[test]
fn a_write_conflicts_with_the_deletion_of_its_membership() {
    run(async {
        let node = Node::start();
        let (admin, app) = (node.sql_after(SETUP).await, member(&node).await);
        // A smaller table would be scanned, and checked as a whole.
        all(
            &admin,
            &["insert into auth.members select n, n from generate_series(100, 1100) n"],
        )
        .await;
        for (deleted, outcome) in [(2, "00000"), (1, "40001")] {
            all(
                &app,
                &[
                    "begin",
                    &format!("insert into cards values ({deleted} + 10, 10)"),
                ],
            )
            .await;
            all(
                &admin,
                &[&format!("delete from auth.members where usr = {deleted}")],
            )
            .await;
            assert_eq!(app.state("commit").await, outcome);
        }
    });
}

#[test]
fn materialized_views_have_policies_of_their_own() {
    run(async {
        let node = Node::start();
        let (admin, app) = (node.sql_after(SETUP).await, member(&node).await);
        all(
            &admin,
            &[
                "create view mine with (security_invoker) as table cards",
                "create materialized view totals as select team, count(*) from mine group by 1",
            ],
        )
        .await;
        assert_eq!(column(&app, "table totals").await, "");
        all(
            &admin,
            &["create policy p on totals for select using (team = 20)"],
        )
        .await;
        for execution in ["interpreter", "dataflow", "auto"] {
            all(&app, &[&format!("set clusterd.execution = '{execution}'")]).await;
            assert_eq!(column(&app, "table totals").await, "20|1", "{execution}");
        }
        let shown = column(&admin, "show create materialized view totals").await;
        assert!(shown.contains("WITH (row_security=true) AS"), "{shown}");
        // pg_dump writes these options, but no ENABLE for a materialized view.
        all(&admin, &["create materialized view late with (row_security = false) as select team from totals", "alter materialized view late enable row level security"]).await;
        let options =
            "select reloptions from pg_class where relname in ('totals', 'late') group by 1";
        assert_eq!(column(&admin, options).await, "{row_security=true}");
        assert_eq!(
            admin.state("create policy q on totals for delete").await,
            "42809"
        );

        all(
            &app,
            &[
                "create view own as table cards",
                "create view later as select 1 as id",
                "create materialized view kept as table later",
            ],
        )
        .await;
        for statement in [
            "create materialized view copied as table cards",
            "create materialized view copied as table mine",
            "create materialized view copied as table totals",
            "create index on own (id)",
            "create or replace view later as select id from cards",
            "create or replace materialized view kept as select id from cards",
        ] {
            assert_eq!(app.state(statement).await, "42501", "{statement}");
        }

        // The owner of a view loses the right to all rows.
        all(&admin, &["alter table cards disable row level security"]).await;
        all(
            &app,
            &[
                "create materialized view copied as table cards",
                "create index on own (id)",
            ],
        )
        .await;
        all(&admin, &["alter table cards enable row level security"]).await;
        assert_eq!(app.state("table copied").await, "42501");
        assert_eq!(
            column(&app, "select id from own where id in (1, 2)").await,
            "1"
        );
    });
}

#[test]
fn errors_plans_and_history_show_no_hidden_values() {
    run(async {
        let node = Node::start();
        let (admin, app) = (node.sql_after(SETUP).await, member(&node).await);
        let duplicate = app
            .run("insert into cards values (3, 10, 'secret')")
            .await
            .expect_err("a duplicate");
        let duplicate = duplicate.as_db_error().expect("an error of the server");
        assert_eq!(
            (duplicate.code().code(), duplicate.detail()),
            ("23505", None)
        );

        all(
            &admin,
            &[
                "create materialized view numbers as select team, title::int from cards",
                "create policy p on numbers using (title > 0)",
            ],
        )
        .await;
        assert!(refusal(&admin, "table numbers").await.contains("secret"));
        for statement in [
            "table numbers",
            "begin; declare c cursor for table numbers; fetch all c",
            "begin; declare c cursor for subscribe numbers; fetch 2 c",
            "begin; set local clusterd.execution = 'dataflow'; subscribe numbers",
            "begin; set local clusterd.execution = 'interpreter'; table numbers",
        ] {
            let refused = refusal(&app, statement).await;
            assert!(
                refused.starts_with("22P02") && !refused.contains("secret"),
                "{statement}: {refused}"
            );
            all(&app, &["rollback"]).await;
        }

        let query = "select * from cards where team = 20";
        assert!(
            column(&admin, &format!("explain {query}"))
                .await
                .contains("estimate=")
        );
        assert!(
            !column(&app, &format!("explain {query}"))
                .await
                .contains("estimate=")
        );
        assert_eq!(
            app.state(&format!("explain analyze {query}")).await,
            "42501"
        );
        let past = format!(
            "select id from cards as of {}",
            column(&admin, "select mz_now()").await
        );
        let refused = refusal(&app, &past).await;
        assert!(
            refused.starts_with("22023: cannot read an earlier time"),
            "{refused}"
        );
    });
}

#[test]
fn policies_keep_lookups() {
    run(async {
        let node = Node::start();
        let admin = node.sql_after(SETUP).await;
        // Only a superuser's session sees the access paths under a policy.
        let app = node
            .sql_after(r#"set role app; set request.jwt.claims = '{"sub": 1}'"#)
            .await;
        all(
            &admin,
            &[
                "insert into auth.members select n, n from generate_series(100, 2100) n",
                "insert into cards select n, n / 2 from generate_series(200, 4200) n",
            ],
        )
        .await;
        // A restricted role gets no EXPLAIN ANALYZE, but a view with a barrier has the same plan.
        all(&admin, &[r#"set request.jwt.claims = '{"sub": 100}'"#]).await;
        for condition in [
            "team in (select team from auth.members where usr = auth.uid())",
            "exists (select from auth.members where team = cards.team and usr = auth.uid())",
        ] {
            let view = "create or replace view v with (security_barrier) as select * from cards";
            all(
                &admin,
                &[
                    &format!("alter policy of_team on cards using ({condition})"),
                    &format!("{view} where {condition}"),
                ],
            )
            .await;
            for query in [
                "select * from v where title::int > 0 and id > 0",
                "select * from v order by id desc limit 20",
                "select team, count(*) from v group by team",
            ] {
                assert_eq!(
                    column(&app, &format!("explain {query}")).await,
                    column(
                        &app,
                        &format!("explain {}", query.replace(" v ", " cards "))
                    )
                    .await
                );
                let plan = column(&admin, &format!("explain analyze {query}")).await;
                assert!(
                    plan.contains("members by members_pkey")
                        && plan.contains("cards by by_team (read=2)")
                        && !plan.contains("Scan")
                        && !plan.contains("cards_pkey"),
                    "{plan}"
                );
            }
        }
        all(
            &admin,
            &["alter policy of_team on cards using (team = auth.uid())"],
        )
        .await;
        let plan = column(
            &app,
            "explain physical plan for select title::int from cards where id = 1",
        )
        .await;
        assert!(plan.starts_with("Table lookup"), "{plan}");
    });
}

#[test]
fn policies_need_level_3_and_survive_a_crash() {
    run(async {
        let held = Node::start_with(|launch| launch.args(&["--hold-level", "2"]));
        let admin = held
            .sql_after("create table t (a int); drop policy if exists p on t")
            .await;
        for statement in [
            "create policy p on t",
            "alter table t enable row level security",
            "create view v with (security_invoker) as table t",
            "create view v as select row_security_active('t')",
        ] {
            assert_eq!(admin.state(statement).await, "0A000", "{statement}");
        }

        let mut node = Node::start();
        node.sql_after(SETUP).await;
        node.crash();
        assert_eq!(
            column(&member(&node).await, "select id from cards").await,
            "1"
        );
    });
}
