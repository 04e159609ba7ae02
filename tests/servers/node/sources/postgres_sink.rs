//! Sinks to PostgreSQL. `jepsen sink` has their takeovers.

use harness::Sql;

use super::{connected, refused};
use crate::sink_checks::{sink_status, soon_stalled};
use crate::support::node::{all, column, refusal, run};
use crate::support::wait::{PATIENCE, soon};

pub(super) const ROWS: &str = "select id, v from t order by id";

pub(super) fn sink(name: &str, from: &str, options: &str) -> String {
    format!(
        "create sink {name} from {from} into postgres connection pg ({options}) key (id) envelope upsert"
    )
}

pub(super) async fn soon_same(sql: &Sql, target: &Sql, query: &str) {
    let query = format!("select coalesce(md5(string_agg(q::text, ' ')), '') from ({query}) q");
    let expected = column(sql, &query).await;
    if let Err(error) = target
        .wait_for(&query, PATIENCE / 2, |found| found == expected)
        .await
    {
        panic!(
            "{error}: {}",
            column(
                sql,
                "select concat(status, error) from mz_internal.mz_sink_statuses"
            )
            .await
        );
    }
}

#[test]
fn the_table_follows_shifted_keys_crashes_and_other_views() {
    run(async {
        let (server, _, mut node, sql) = connected("").await;
        let target = server.target().connect().await.expect("a session");
        all(
            &sql,
            &[
                "create table base (id int primary key, v text)",
                "insert into base select g, repeat(g::text, 100) from generate_series(1, 9000) g",
                "create materialized view t as table base",
                &sink("s", "t", "table 't'"),
            ],
        )
        .await;
        for change in [
            "",
            "update base set id = id + 1",
            "update base set v = null where id % 3 = 0; delete from base where id > 100",
            "create or replace materialized view t as select id, v || '!' as v from base where id > 7",
        ] {
            all(&sql, &[change]).await;
            soon_same(&sql, &target, ROWS).await;
        }
        let untouched = "select xmin from t where id = 50";
        let written_by = column(&target, untouched).await;
        all(&sql, &["delete from base where id = 10"]).await;
        node.crash();
        let sql = node
            .sql_after("insert into base values (10, 'again')")
            .await;
        soon_same(&sql, &target, ROWS).await;
        all(
            &sql,
            &[
                "alter materialized view t rename to old",
                "create materialized view t as select v || '!' as v, id from base where id < 60",
                "alter sink s set from t",
                "drop materialized view old",
            ],
        )
        .await;
        soon_same(&sql, &target, ROWS).await;
        assert_eq!(column(&target, untouched).await, written_by);
        all(&sql, &["truncate base"]).await;
        soon_same(&sql, &target, ROWS).await;
        assert_eq!(column(&sql, &sink_status("type", "s")).await, "postgres");
    });
}

#[test]
fn the_commits_during_a_slow_write_go_into_the_next_one() {
    run(async {
        let (server, _, _node, sql) = connected("").await;
        let target = server.target().connect().await.expect("a session");
        all(
            &sql,
            &[
                "create table t (id int primary key, v int)",
                "insert into t values (0)",
                &sink("s", "t", "table 't'"),
            ],
        )
        .await;
        soon_same(&sql, &target, ROWS).await;
        let delay = "create function delay() returns trigger language plpgsql as 'begin perform pg_sleep(0.5); return null; end';
            create trigger delay after insert on t execute function delay()";
        all(&target, &[delay]).await;
        for id in 1..=1500 {
            all(&sql, &[&format!("insert into t values ({id})")]).await;
        }
        let written = column(&target, "select max(id) from t").await;
        soon_same(&sql, &target, ROWS).await;
        let later_writes = format!("select count(distinct xmin::text) from t where id > {written}");
        let later_writes: u32 = column(&target, &later_writes)
            .await
            .parse()
            .expect("a count");
        // One write was running, and the next may have begun before the feed had the last rows.
        assert!(later_writes <= 3, "{later_writes} transactions");
    });
}

#[test]
fn a_partitioned_tree_is_written_whole_and_filled_again() {
    run(async {
        let (server, _, _node, sql) = connected("").await;
        let target = server.target().connect().await.expect("a session");
        all(
            &target,
            &[
                "create table t (id int primary key, v int references t) partition by range (id)",
                "create table rest partition of t default",
            ],
        )
        .await;
        all(
            &sql,
            &[
                "create table t (id int primary key, v int)",
                "insert into t values (0)",
                &sink("s", "t", "table 't'"),
            ],
        )
        .await;
        soon_same(&sql, &target, ROWS).await;
        for (there, here) in [
            (
                "",
                "insert into t select g, 3000 from generate_series(1, 3000) g",
            ),
            ("truncate t", "insert into t values (-1)"),
        ] {
            all(&target, &[there]).await;
            all(&sql, &[here]).await;
            soon_same(&sql, &target, ROWS).await;
        }
    });
}

#[test]
fn values_keys_and_names_arrive_unchanged() {
    run(async {
        let (server, _, _node, sql) = connected("").await;
        let target = server.target().connect().await.expect("a session");
        let name = r#""t"";' -- \""#;
        let values = r#"E'a\tb\nc\r\\N\\.é' as "v"";", '\x005c'::bytea b, 'NaN'::float8 f, 0.1::real r, 1.50 n, 1.5::numeric(4, 2) m,
            'infinity'::date d, '0044-03-15 12:00+01 BC'::timestamptz z, '-1 mon 2 days -3 s'::interval i, '{"a": [1]}'::jsonb j, '{ }'::json s,
            '[0:1][1:1]={{"x y"},{NULL}}'::text[] a, 'ab'::char(3) c, B'101' t, '10.0.0.0/8'::cidr w, 'sad'::mood e, row(1, 'x')::pair p, true o"#;
        all(&sql, &["create type mood as enum ('sad')", "create type pair as (a int, b text)",
            "create table keys (id numeric, k text, unique nulls not distinct (id, k))",
            "insert into keys values (1.0, 'a'), (null, 'a'), (2, null), (null, null)",
            &format!("create materialized view {name} as select id, count(*), {values} from keys group by id"),
            &sink("s", name, &format!("table '{}'", name.replace('\'', "''"))),
            "create sink k from keys into postgres connection pg (table 'keys') key (k, id) not enforced envelope upsert"]).await;
        all(&target, &["set timezone = 'UTC'"]).await;
        for change in [
            "",
            "update keys set id = 1.00 where id = 1; insert into keys values (null, ''), (3, '')",
            "delete from keys where k is null",
        ] {
            all(&sql, &[change]).await;
            soon_same(&sql, &target, "table keys order by 1, 2").await;
            soon_same(&sql, &target, &format!("table {name} order by id")).await;
        }
        let shown = column(&sql, "select create_sql from mz_sinks where name = 's'").await;
        all(&sql, &["drop sink s"]).await;
        assert!(
            refusal(&sql, &shown).await.contains("is not empty"),
            "{shown}"
        );
    });
}

#[test]
fn binary_values_arrive_unchanged_and_updates_set_only_changed_columns() {
    run(async {
        let (server, _, _node, sql) = connected("").await;
        let target = server.target().connect().await.expect("a session");
        let insert = r#"insert into t values
            (1, true, -32768, '-0', 'NaN', 1.50, E'a\t\\Né', 'ab ', '\x005c', 'infinity', '-infinity',
                '0044-03-15 12:00+01 BC', '-1 mon 2 days -3 s', md5('')::uuid, '{"a": [1.0]}'),
            (2, false, 0, 0.1, '-inf', -1e60 / 7, '', '', '', '4713-01-01 BC', '294276-01-01', 'infinity', '0', null, 'null');
            insert into t (id, n) values (3, 'NaN'), (4, 0.000)"#;
        let create = "create table t (id bigint primary key, o bool, s smallint, r real, f float8, n numeric, v text,
            c varchar(3), b bytea, d date, p timestamp(3), z timestamptz, i interval, u uuid, j jsonb)";
        all(&sql, &[create, insert, &sink("s", "t", "table 't'")]).await;
        let guard = "create function fail() returns trigger language plpgsql as 'begin raise data_exception; end';
            create trigger fail before update of v on t execute function fail()";
        for (there, here) in [
            ("set timezone = 'UTC'", ""),
            ("", "update t set id = id + 1"),
            ("", "update t set id = -id"),
            (guard, "update t set n = n * 1.0, r = abs(r)"),
        ] {
            all(&target, &[there]).await;
            all(&sql, &[here]).await;
            soon_same(&sql, &target, "table t order by id").await;
        }
    });
}

#[test]
fn unfit_tables_and_loops_are_refused() {
    run(async {
        let (server, _, _node, sql) = connected("create table published (id int primary key, v numeric); create publication p for table published").await;
        let target = server.target().connect().await.expect("a session");
        all(
            &sql,
            &[
                "create table t (id int primary key, v numeric)",
                "insert into t values (1, 1), (2, 2)",
                "create source p from postgres connection pg (publication 'p')",
            ],
        )
        .await;
        for (table, expected) in [
            (
                "(id numeric(8, -2) primary key, v numeric)",
                "has type numeric(8,-2)",
            ),
            (
                "(id int primary key, v numeric, parent int references t on delete cascade)",
                "foreign key to itself",
            ),
            ("(id int primary key)", "has no column \"v\""),
            (
                "(id int primary key, v numeric(4, 2))",
                "has type numeric(4,2)",
            ),
            (
                "(id int, v numeric, primary key (id, v))",
                "no unique index",
            ),
            (
                "(id int primary key, v numeric, more int not null)",
                "needs a value",
            ),
            (
                "(id int primary key generated always as identity, v numeric)",
                "generates column",
            ),
            (
                "(id bigint primary key, v numeric unique, more int); insert into t values (1, 2), (2, 1), (3, 3)",
                "is not empty",
            ),
        ] {
            all(
                &target,
                &[&format!("drop table if exists t; create table t {table}")],
            )
            .await;
            let error = refusal(&sql, &sink("s", "t", "table 't'")).await;
            assert!(error.contains(expected), "{error}");
        }
        assert!(
            refusal(&sql, &sink("s", "t", "table 'published'"))
                .await
                .contains("is in publication")
        );
        assert_eq!(
            column(
                &target,
                "select count(*) from pg_class where relname = 'clusterd_sink_progress'"
            )
            .await,
            "0"
        );
        for change in [
            &sink("s", "t", "table 'public.t', replace rows"),
            "update t set v = 3 - v",
        ] {
            all(&sql, &[change]).await;
            soon_same(&sql, &target, ROWS).await;
        }
        all(&target, &["create publication everything for all tables"]).await;
        refused(
            &sql,
            &[
                (&sink("second", "t", "table 't', replace rows"), "42710"),
                (&sink("second", "t", "table 'missing.t'"), "55000"),
                (&sink("second", "t", "table 'a.b.c'"), "42601"),
                ("alter table t drop constraint t_pkey", "2BP01"),
                (
                    "alter table t rename id to k; alter table t drop constraint t_pkey",
                    "2BP01",
                ),
                (
                    &sink("second", "t", "table 'u'").replace("upsert", "debezium"),
                    "0A000",
                ),
                (
                    "create source back from postgres connection pg (publication 'everything')",
                    "55000",
                ),
            ],
        )
        .await;
    });
}

#[test]
fn the_status_names_a_cause_and_the_sink_goes_on_without_it() {
    run(async {
        let (mut server, _, _node, sql) = connected("").await;
        let target = server.target().connect().await.expect("a session");
        all(
            &sql,
            &[
                "create table t (id int primary key, v numeric)",
                "insert into t values (1, 1), (2, 2)",
                &sink("s", "t", "table 't'"),
            ],
        )
        .await;
        soon_same(&sql, &target, ROWS).await;
        let change = "update t set v = v + 0.25 where id = 1";
        let full = "create function fail() returns trigger language plpgsql as 'begin raise disk_full; end';
            create trigger fail before update on t execute function fail()";
        let read_only = "set default_transaction_read_only = off; alter role postgres set default_transaction_read_only = on; commit;
            select pg_terminate_backend(pid, 5000) from pg_stat_activity where application_name = 'clusterd'";
        for (cause, words, remedy) in [
            (
                "alter table t alter v type int",
                "has type integer",
                "alter table t alter v type numeric",
            ),
            (
                "alter table t rename v to w",
                "has no column",
                "alter table t rename w to v",
            ),
            ("begin; lock t", "lock timeout", "commit"),
            (full, "disk_full", "drop function fail cascade"),
            (read_only, "read-only", "alter role postgres reset all"),
        ] {
            all(&target, &[cause]).await;
            all(&sql, &[change]).await;
            soon_stalled(&sql, words).await;
            all(&target, &[remedy]).await;
            soon_same(&sql, &target, ROWS).await;
        }
        // The row is mended here, not there.
        all(
            &target,
            &["alter table t add constraint positive check (v > 0)"],
        )
        .await;
        all(&sql, &["insert into t values (3, -1)"]).await;
        soon_stalled(&sql, "positive").await;
        all(&sql, &["update t set v = 3 where id = 3"]).await;
        for damage in [
            "",
            "delete from t",
            "alter table t drop v, add v numeric",
            "drop table t",
        ] {
            all(&target, &[damage]).await;
            all(&sql, &[change]).await;
            soon_same(&sql, &target, ROWS).await;
        }
        all(&sql, &["create role restricted; grant select on t to restricted; alter sink s owner to restricted",
"alter table t enable row level security; create policy one on t using (id in (select 1))", "alter sink s rename to r", "alter sink r rename to s", "delete from t where id = 2"]).await;
        soon_stalled(&sql, "row-level security").await;
        all(&sql, &["alter role restricted bypassrls"]).await;
        soon_same(&sql, &target, ROWS).await;
        server.stop();
        all(&sql, &[change]).await;
        soon_stalled(&sql, "cannot connect").await;
        server.boot();
        soon_same(
            &sql,
            &server.target().connect().await.expect("a session"),
            ROWS,
        )
        .await;
        soon(&sql, &sink_status("status", "s"), "running").await;
    });
}

#[test]
fn a_partitioned_table_gets_all_rows_or_none() {
    run(async {
        let (server, _, _node, sql) = connected("create table t (id int primary key, v int) partition by range (id);
            create table part partition of t default; create unique index on part (v);
            create function skip() returns trigger language plpgsql as 'begin return null; end';
            create trigger skip before insert on t for each row when (new.id = 2) execute function skip()").await;
        let target = server.target().connect().await.expect("a session");
        all(
            &sql,
            &[
                "create table t (id int primary key, v int)",
                "insert into t values (1, 1), (2, 2)",
                &sink("s", "t", "table 't'"),
            ],
        )
        .await;
        refused(&sql, &[(&sink("second", "t", "table 'part'"), "55000")]).await;
        soon_stalled(&sql, "1 rows instead of 2").await;
        all(&target, &["drop function skip cascade"]).await;
        for change in ["", "update t set v = 3 - v"] {
            all(&sql, &[change]).await;
            soon_same(&sql, &target, ROWS).await;
        }
    });
}
