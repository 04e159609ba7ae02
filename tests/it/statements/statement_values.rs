//! Values that belong to the statement, not to rows: the time, the user, the time of the read.
//! Wherever they are written they are those of the statement that runs.

use futures::SinkExt;
use harness::Sql;

use crate::support::node::{Node, column, refusal, run};
use crate::support::wait::soon;

const SETUP: &str = "create table t (a int, at timestamptz default now(), who text default current_user, db text default current_database());
    create view w as select now() as n, current_user as u, current_database() as d, current_date as today, current_schema() as s;
    create view v as select u || '@' || d as who, n from w;
    insert into t (a) values (1)";

/// Whether each of the answers is `t`.
async fn all_true(sql: &Sql, queries: &[&str]) {
    for query in queries {
        assert_eq!(column(sql, query).await, "t", "{query}");
    }
}

#[test]
fn views_and_defaults_have_the_values_of_the_statement() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        all_true(
            &sql,
            &[
                "select n = now() and u = current_user and d = 'clusterd' and today = current_date and s = 'public' from w",
                "select who = current_user || '@clusterd' and n = now() from v",
                "select count(*) = 1 from t where at < (select n from v) and who = (select u from w)",
                "select exists (select 1 from w, lateral (select n) x where x.n = now())",
                "select count(*) = 1 from (select distinct n from v union select now()) x",
                "with c as (select * from v) select n = now() from c",
            ],
        )
        .await;
        let sink = sql
            .client()
            .copy_in("copy t (a) from stdin where at = now() and who = current_user")
            .await
            .expect("copy");
        futures::pin_mut!(sink);
        sink.send(bytes::Bytes::from_static(b"2\n"))
            .await
            .expect("data");
        assert_eq!(sink.finish().await.expect("the end"), 1);
        sql.run("update t set at = (select n from v), db = default where a = 2; insert into t select 3, n, u, d from w").await.expect("writes");
        assert_eq!(
            column(
                &sql,
                "insert into t (a) values (4) returning who || db || (at = now())"
            )
            .await,
            "clusterdclusterdtrue"
        );
        assert_eq!(
            column(&sql, "select distinct who || db from t").await,
            "clusterdclusterd"
        );

        // A prepared statement has new values each time, whatever it reads them through.
        sql.run("prepare p (timestamptz) as select n = $1 from v; prepare q as select n from v")
            .await
            .expect("prepare");
        assert_ne!(
            column(&sql, "execute q").await,
            column(&sql, "execute q").await
        );
        let query = "select n from v";
        assert_ne!(column(&sql, query).await, column(&sql, query).await);
        sql.run("begin").await.expect("begin");
        assert_eq!(column(&sql, "execute p (now())").await, "t");
        assert_eq!(column(&sql, "select n = now() from v").await, "t");
        sql.run("declare c cursor for select who, n = now() from v; declare s cursor for subscribe (select who from v)").await.expect("declare");
        assert_eq!(column(&sql, "fetch 1 c").await, "clusterd@clusterd|t");
        assert!(
            column(&sql, "fetch 1 s")
                .await
                .ends_with("|1|clusterd@clusterd")
        );
        sql.run("commit").await.expect("commit");
        let schemas = "select current_schema(), current_schemas(false)";
        sql.run("set search_path = pg_catalog")
            .await
            .expect("a path");
        assert_eq!(column(&sql, schemas).await, "pg_catalog|{pg_catalog}");
        assert_eq!(sql.state("create table x (a int)").await, "42501");
        sql.run("set search_path = pg_catalog, public; create table public_one (a int); select a from public.public_one")
            .await
            .expect("a table in the first schema that takes one");
        sql.run("reset search_path").await.expect("the path");
        assert_eq!(column(&sql, schemas).await, "public|{public}");
        for plan in ["raw", "decorrelated", "optimized", "physical"] {
            column(
                &sql,
                &format!("explain {plan} plan for select * from v, t where at < n"),
            )
            .await;
        }
    });
}

#[test]
fn each_row_has_its_own_value_of_a_random_default() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (id uuid primary key default gen_random_uuid(), a int, r float8 default random(), at timestamptz default now())",
            )
            .await;
        sql.run("insert into t (a) values (1), (1); insert into t default values; insert into t (a) select 1 from generate_series(1, 5000)")
            .await
            .expect("writes");
        let sink = sql.client().copy_in("copy t (a) from stdin").await;
        let sink = sink.expect("copy");
        futures::pin_mut!(sink);
        let lines = bytes::Bytes::from_static(b"1\n1\n1\n");
        sink.send(lines).await.expect("data");
        assert_eq!(sink.finish().await.expect("the end"), 3);
        let counts = "select count(*), count(distinct id), count(distinct r), count(at) from t";
        assert_eq!(column(&sql, counts).await, "5006|5006|5006|5006");

        // What RETURNING shows is what is stored, also after a block that has made the table.
        let returned = column(&sql, "insert into t (a) select 2 returning id").await;
        assert_eq!(column(&sql, "select id from t where a = 2").await, returned);
        sql.run("begin; create table u (a int, id uuid default gen_random_uuid())")
            .await
            .expect("a block");
        let returned = column(&sql, "insert into u select 1 returning id").await;
        sql.run("commit").await.expect("commit");
        assert_eq!(column(&sql, "select id from u").await, returned);

        sql.run("prepare p as insert into u (a) values (2) returning id")
            .await
            .expect("prepare");
        assert_ne!(
            column(&sql, "execute p").await,
            column(&sql, "execute p").await
        );
    });
}

#[test]
fn what_is_maintained_refuses_values_of_a_statement() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        for statement in [
            "create materialized view m as select n from v",
            "create materialized view m as select a from t where who = current_user",
            "create index i on v (who)",
            "create default index on w",
        ] {
            let error = refusal(&sql, statement).await;
            assert!(
                error.contains("cannot materialize call to"),
                "{statement}: {error}"
            );
        }
        // Nor can a view that is maintained already come to depend on one.
        sql.run("create view x as select 1 as n; create materialized view m as select n from x")
            .await
            .expect("views");
        let error = refusal(
            &sql,
            "create or replace view x as select extract(year from now())::int as n",
        )
        .await;
        assert!(
            error.contains("cannot maintain this use of the current time"),
            "{error}"
        );
        // One that can be maintained is followed by what reads the view, through other views too.
        sql.run("create view y as select * from x; create materialized view z as select n + 1 as n from y").await.expect("views");
        sql.run("create or replace view x as select 5 as n")
            .await
            .expect("replaced");
        assert_eq!(column(&sql, "select m.n, z.n from m, z").await, "5|6");
        sql.run("create or replace view x as select null::int as n")
            .await
            .expect("replaced");
        assert_eq!(
            column(
                &sql,
                "select m.n is null, z.n is null, 1 in (select n from y) is null from m, z"
            )
            .await,
            "t|t|t"
        );
    });
}

#[test]
fn views_keep_their_columns_when_one_below_gets_more() {
    run(async {
        let mut node = Node::start();
        let sql = node
            .sql_after(
                "create table t (a int); insert into t values (1); create view x as select a from t;
                create view y as select * from x; create materialized view z as select *, 7 as b from y;
                create materialized view s as select x.* from x;
                create or replace view x as select a, a + 1 as b from t",
            )
            .await;
        let read = "select x.*, y.*, z.*, s.* from x, y, z, s";
        assert_eq!(column(&sql, read).await, "1|2|1|1|7|1");
        node.crash();
        let sql = node.sql().await;
        assert_eq!(column(&sql, read).await, "1|2|1|1|7|1");
        sql.run("insert into t values (2)").await.expect("a row");
        let read = "select y.a, z.b, s.a from y join z using (a) join s using (a) order by 1";
        assert_eq!(column(&sql, read).await, "1|7|1 2|7|2");
    });
}

#[test]
fn mz_now_is_the_time_of_the_read() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (a int); insert into t values (1); create view w as select mz_now() as n; create materialized view m as select a from t")
            .await;
        for (query, answer) in [
            ("select mz_now() as of 150", "150"),
            (
                "select * from (values (100), (200)) x (c) where mz_now() >= c as of 150",
                "100",
            ),
            ("select n from w as of 150", "150"),
            (
                "select count(*) from (values (100), (200)) x (c) group by mz_now() >= c order by 1 as of 150",
                "1 1",
            ),
            (
                "select x.c from (values (150), (200)) x (c) join w on n = x.c as of 150",
                "150",
            ),
            (
                "select c from generate_series(1, 5) c limit mz_now()::text::int as of 3",
                "1 2 3",
            ),
        ] {
            assert_eq!(column(&sql, query).await, answer, "{query}");
        }
        // The same whatever answers: a table, a view's arrangement, a dataflow.
        sql.run("begin").await.expect("begin");
        let now = column(&sql, "select mz_now()").await;
        sql.run("commit").await.expect("commit");
        for from in ["t", "m", "t x join t y using (a)", "m x join t y using (a)"] {
            assert_eq!(
                column(&sql, &format!("select mz_now() from {from} as of {now}")).await,
                now,
                "{from}"
            );
        }
    });
}

#[test]
fn milliseconds_are_taken_for_what_they_are() {
    run(async {
        let node = Node::start();
        // Functions that are newer than the first release are used once the node has said that it
        // knows them.
        let computed =
            "select x::mz_timestamp from generate_series(1700000000000, 1700000000000) x";
        soon(&node.sql().await, computed, "1700000000000000").await;
        let sql = node
            .sql_after(
                "create table t (a int, until_ms bigint, n numeric, label text);
                 create materialized view live as select a from t where mz_now() <= until_ms;
                 create materialized view past as select a from t where mz_now() > n",
            )
            .await;
        sql.run("insert into t select a, ms, ms, ms::text from (select a, (extract(epoch from now()) * 1000)::bigint + d as ms from (values (1, 3600000), (2, -3600000)) x (a, d)) y")
            .await
            .expect("rows");
        assert_eq!(column(&sql, "select a from live").await, "1");
        assert_eq!(column(&sql, "select a from past").await, "2");
        assert_eq!(
            column(&sql, "select a from t where mz_now() < label::mz_timestamp").await,
            "1"
        );
        for (query, answer) in [
            (
                "select 1700000000000::bigint::mz_timestamp",
                "1700000000000000",
            ),
            ("select 1700000000000.4::mz_timestamp", "1700000000000000"),
            ("select '1700000000000'::mz_timestamp", "1700000000000000"),
            ("select 1700000000000000::mz_timestamp", "1700000000000000"),
            (
                "select 999999999999::mz_timestamp, 10000000000000::mz_timestamp",
                "999999999999|10000000000000",
            ),
            ("select mz_now() as of 1700000000000", "1700000000000000"),
        ] {
            assert_eq!(column(&sql, query).await, answer, "{query}");
        }
        sql.run("create table m (at mz_timestamp); insert into m values (1700000000000), ('1700000000000')").await.expect("columns");
        assert_eq!(
            column(&sql, "select distinct at from m").await,
            "1700000000000000"
        );
    });
}

#[test]
fn subscriptions_that_can_have_no_rows_end() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (a int); insert into t values (1)")
            .await;
        let copied = async |statement: &str| {
            let stream = sql.client().copy_out(statement).await.expect("copy out");
            let chunks: Vec<bytes::Bytes> = futures::TryStreamExt::try_collect(stream)
                .await
                .expect("chunks");
            String::from_utf8(chunks.concat()).expect("text")
        };
        assert_eq!(
            copied("copy (subscribe t up to mz_now()) to stdout").await,
            ""
        );
        assert_eq!(
            copied("copy (subscribe t as of 7 up to 7) to stdout").await,
            ""
        );
        assert_eq!(
            copied("copy (subscribe t with (progress) as of 7 up to 7) to stdout").await,
            "7\tt\t\\N\t\\N\n"
        );
        sql.run("begin; declare c cursor for subscribe t as of 7 up to 7; declare d cursor for subscribe t").await.expect("declare");
        assert_eq!(column(&sql, "fetch all c").await, "");
        assert!(column(&sql, "fetch 1 d").await.ends_with("|1|1"));
        // Nothing more comes, and nothing is asked for.
        assert_eq!(column(&sql, "fetch 0 d").await, "");
        assert_eq!(column(&sql, "fetch forward 0 d").await, "");
        sql.run("move 0 d; commit").await.expect("the end");
    });
}
