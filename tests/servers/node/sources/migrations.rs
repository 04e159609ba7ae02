//! Upstream migrations below views and sinks. `jepsen upstream` has them at random, under faults.

use super::application::Application;
use super::{refused, status};
use crate::support::node::{Node, all, column, refusal, run};
use crate::support::part_checks::small_parts;
use crate::support::warnings::warnings_of;

const SALES: &str = "create type state as enum ('new', 'paid');
  create table sales (id int primary key, old text, n int, price numeric(6, 2), note varchar(5), state state, spare int);
  insert into sales select g, 'o', g, g, 'n', 'paid', -g from generate_series(1, 20) g;
  create table other (id int primary key); create table results.totals (k bigint primary key, n numeric, price numeric, note text, state text)";
const TOTALS: &str = "select id % 2 as k, sum(n + 1) as n, sum(price) as price, max(note || '') as note, max(state)::text as state from sales group by 1";
const ROWS: &str = "select * from sales order by id";
const WRITE: &str = "update sales set n = n + 1 where id < 3";

async fn shop(node: Node, options: &str) -> Application {
    let shop = Application::start(node, SALES, options).await;
    shop.here(&[
        "create index on sales (n)",
        &format!("create materialized view totals as {TOTALS}"),
        "create sink out from totals into postgres connection pg (table 'results.totals') key (k) envelope upsert",
    ])
    .await;
    soon_in_target(&shop).await;
    shop
}

async fn soon_in_target(shop: &Application) {
    let expected = column(&shop.upstream, &format!("{TOTALS} order by 1")).await;
    shop.soon(&shop.upstream, "table results.totals order by 1", &expected)
        .await;
}

/// Each migration is followed with this number of copies.
async fn follows(shop: &Application, copies: u64, migrations: &[&str]) {
    for migration in migrations {
        let before = shop.copies().await;
        shop.there(&[migration, WRITE]).await;
        shop.soon_same(ROWS).await;
        soon_in_target(shop).await;
        assert_eq!(shop.copies().await - before, copies, "{migration}");
    }
}

#[test]
fn migrations_that_keep_the_values_need_no_copy() {
    run(async {
        let shop = shop(Node::start(), ", auto add columns").await;
        let migrations = [
            "alter table sales drop old",
            "alter table sales rename spare to extra",
            "alter table sales alter note type varchar(9); update sales set note = '123456789' where id = 1",
            "alter table sales alter note type text, alter price type numeric(9, 2); update sales set price = 1234567 where id = 2",
            "alter type state add value 'it''s \"odd\"' before 'paid'; commit; update sales set state = 'it''s \"odd\"' where id = 3",
            "update sales set n = 0; alter table sales add tags text[] default '{a,\"b c\"}', add empty int, add day date default '2020-02-29'",
            "begin; alter table sales drop n; delete from sales; rollback",
            "alter table sales alter n set not null",
            "alter table sales rename to purchases; update purchases set n = 5; alter table purchases rename to sales",
            "vacuum full other",
        ];
        follows(&shop, 0, &migrations).await;
        shop.soon_same("select min(state), sum(extra) from sales")
            .await;
        refused(
            &shop.sql,
            &[
                ("select old from sales", "42703"),
                ("alter type state add value 'own'", "42809"),
            ],
        )
        .await;
    });
}

#[test]
fn other_migrations_copy_the_table_again() {
    run(async {
        let shop = shop(Node::start(), ", auto add columns").await;
        shop.here(&[
            "create materialized view paid as select count(*) from sales where state = 'paid'",
        ])
        .await;
        let migrations = [
            "alter table sales alter n type int using n * 100; alter table sales alter n set default 0; reindex table sales",
            "alter table sales alter n type bigint, alter id type bigint; insert into sales (id, n) values (5000000000, 5000000000)",
            "alter table sales alter old type int using 7",
            "alter table sales add luck float8 default random()",
            "alter type state rename value 'paid' to 'done'",
            "create type s2 as enum ('done', 'lost'); alter table sales alter state type s2 using state::text::s2; drop type state; alter type s2 rename to state",
            "create table fresh (like sales including all); insert into fresh select * from sales where id <> 7;
             alter table sales rename to retired; alter table fresh rename to sales",
            "alter table sales drop constraint fresh_pkey, add number serial primary key",
        ];
        follows(&shop, 1, &migrations).await;
        assert_eq!(column(&shop.sql, "table paid").await, "19");
        shop.there(&["alter table sales rename n to x; alter table sales rename spare to n; alter table sales rename x to spare", WRITE]).await;
        shop.soon_same("select id, n, spare from sales order by id")
            .await;
        soon_in_target(&shop).await;
    });
}

#[test]
fn a_table_on_disk_follows_migrations_that_came_while_its_node_was_down() {
    run(async {
        let mut shop = shop(Node::start_with(small_parts), "").await;
        shop.there(&[
            "insert into sales select g, repeat('o', 40), g, 1 from generate_series(21, 4000) g",
        ])
        .await;
        soon_in_target(&shop).await;
        for migrations in [
            [
                "alter table sales rename spare to s1",
                "alter table sales rename s1 to s2",
            ],
            [
                "alter table sales drop old",
                "alter table sales alter id type bigint",
            ],
        ] {
            shop.node.server.kill9();
            shop.there(&[WRITE, migrations[0], WRITE, migrations[1], WRITE])
                .await;
            shop.node.crash();
            shop.sql = shop.node.sql().await;
            soon_in_target(&shop).await;
            shop.soon_same(ROWS).await;
        }
        assert_ne!(
            column(&shop.sql, "select count(*) from mz_internal.mz_parts").await,
            "0"
        );
    });
}

#[test]
fn the_readers_of_a_dropped_column_are_named_until_they_are_gone() {
    run(async {
        let shop = shop(Node::start(), "").await;
        shop.here(&[
            "create index by_price on sales (price)",
            "create policy cheap on sales using (price < 5)",
        ])
        .await;
        assert!(warnings_of(&shop.node, "table totals").await.is_empty());
        shop.there(&[
            "alter table sales drop price",
            WRITE,
            "insert into other values (1)",
        ])
        .await;
        shop.soon_same("table other").await;
        let error = column(&shop.sql, &status("status, error", "sales")).await;
        for words in [
            "failed|column \"price\"",
            "materialized view totals",
            "index by_price",
            "policy cheap",
        ] {
            assert!(error.contains(words), "{error}");
        }
        let incomplete = ["table \"sales\" is incomplete: it no longer follows its source"];
        for query in [
            "table totals",
            "begin; declare c cursor for subscribe totals",
        ] {
            assert_eq!(warnings_of(&shop.node, query).await, incomplete);
        }
        assert!(
            refusal(&shop.sql, "alter source s refresh table sales")
                .await
                .contains("view totals")
        );
        let without = TOTALS.replace("sum(price)", "0::numeric");
        shop.here(&[
            &format!("create or replace materialized view totals as {without}"),
            "drop index by_price",
            "drop policy cheap on sales",
        ])
        .await;
        shop.soon_same(ROWS).await;
        let expected = column(&shop.upstream, &format!("{without} order by 1")).await;
        shop.soon(&shop.upstream, "table results.totals order by 1", &expected)
            .await;
        assert!(warnings_of(&shop.node, "table totals").await.is_empty());
    });
}

#[test]
fn retained_history_keeps_the_stored_types() {
    run(async {
        let shop = shop(Node::start(), "").await;
        shop.here(&["alter materialized view totals set (retain history for '1 hour')"])
            .await;
        let then = format!(
            "select * from totals order by 1 as of {}",
            column(&shop.sql, "select mz_now() from totals limit 1").await
        );
        let before = column(&shop.sql, &then).await;
        shop.there(&["alter table sales alter n type bigint, alter old type bool using true, alter note type text", WRITE]).await;
        soon_in_target(&shop).await;
        assert_eq!(
            column(
                &shop.sql,
                "select pg_typeof(n), old from sales where id = 1"
            )
            .await,
            "integer|t"
        );
        assert_eq!(column(&shop.sql, &then).await, before);
        shop.here(&["alter table sales set (retain history for '1 hour')"])
            .await;
        shop.there(&["alter table sales alter spare type text", WRITE])
            .await;
        shop.soon(
            &shop.sql,
            &status("status, error ~ 'history'", "sales"),
            "failed|t",
        )
        .await;
    });
}

#[test]
fn partitions_come_and_go() {
    run(async {
        let schema = "create table hits (id serial, m int, primary key (id, m)) partition by list (m);
          create table h0 partition of hits for values in (0); create table h1 partition of hits for values in (1); insert into hits (m) values (1)";
        let site = Application::start(Node::start(), schema, "").await;
        for (migration, copies) in [
            (
                "create table h2 partition of hits for values in (2); insert into hits (m) values (2)",
                1,
            ),
            (
                "create table h3 (like hits); alter table hits attach partition h3 for values in (3)",
                1,
            ),
            (
                "create table h4 (like hits); insert into h4 values (1, 4); alter table hits attach partition h4 for values in (4)",
                2,
            ),
            ("alter table hits detach partition h1", 3),
            ("drop table h2", 4),
            ("truncate h0", 5),
        ] {
            site.there(&[migration, "insert into hits (m) values (0)"])
                .await;
            site.soon_same("table hits order by id, m").await;
            assert_eq!(site.copies().await, copies, "{migration}");
        }
    });
}

#[test]
fn new_columns_and_tables_are_taken_on_request() {
    run(async {
        let shop = shop(
            Node::start(),
            ", exclude columns (sales.old), exclude tables (other)",
        )
        .await;
        shop.there(&[
            "alter table sales add tax int not null default 7, add unwanted int",
            "update sales set tax = id where id < 5",
        ])
        .await;
        let wrong = [
            ("alter table sales add tax date", "42804"),
            ("alter table sales add none int", "55000"),
            ("alter table sales add n int", "42701"),
            ("alter table sales add tax int unique", "42809"),
        ];
        refused(&shop.sql, &wrong).await;
        shop.here(&["alter table sales add tax int not null default 7"])
            .await;
        shop.soon_same("select sum(tax) from sales").await;
        shop.here(&["alter source s set (auto add columns, auto add tables = true)"])
            .await;
        assert!(
            column(&shop.sql, "show create source s")
                .await
                .ends_with("AUTO ADD COLUMNS, AUTO ADD TABLES)")
        );
        shop.there(&["alter table other rename to hidden; alter table sales rename old to secret; alter table sales add more int default 1; create table refunds as table sales; alter table refunds add primary key (id)", WRITE]).await;
        shop.soon(&shop.sql, "show tables on s", "refunds sales")
            .await;
        shop.soon_same("select sum(s.more) from sales s join refunds using (id, state)")
            .await;
        refused(
            &shop.sql,
            &[
                ("select secret from sales", "42703"),
                ("select unwanted from sales", "42703"),
            ],
        )
        .await;
        // A statement here sees the next name of the excluded table before the source does.
        shop.there(&["alter table hidden rename to vault"]).await;
        shop.here(&["alter table sales add unwanted int"]).await;
        shop.there(&["create table fees (id int primary key); insert into fees values (1)"])
            .await;
        shop.soon(&shop.sql, "show tables on s", "fees refunds sales")
            .await;
        soon_in_target(&shop).await;
    });
}

#[test]
fn replacements_and_clusters_wait_for_a_copy() {
    run(async {
        let shop = shop(Node::start(), ", exclude tables (other)").await;
        shop.there(&["insert into other values (1)"]).await;
        // The copy waits for this transaction.
        let slow = shop.server.target().connect().await.expect("a session");
        all(&slow, &["begin", "insert into other values (2)"]).await;
        shop.here(&[
            "create table other from source s (reference other)",
            "create materialized view early as table other",
            "create materialized view n as select count(*) from sales",
        ])
        .await;
        let incomplete = "table \"other\" is incomplete: its source has not finished copying it";
        assert_eq!(warnings_of(&shop.node, "table early").await, [incomplete]);
        let error = refusal(
            &shop.sql,
            "alter cluster quickstart wait until ready (timeout '300ms')",
        )
        .await;
        assert!(error.contains(incomplete), "{error}");
        let replace = "create or replace materialized view n as select count(*) from other";
        let hasty = shop.node.sql_after("set statement_timeout = '1s'").await;
        assert_eq!(hasty.state(replace).await, "57014");
        let (replace, commit) = ([replace], ["commit"]);
        tokio::join!(shop.here(&replace), all(&slow, &commit));
        assert_eq!(column(&shop.sql, "table n").await, "2");
        shop.here(&["alter cluster quickstart wait until ready"])
            .await;
    });
}

#[test]
fn tables_from_feature_level_3_keep_their_types_and_follow_after_the_upgrade() {
    run(async {
        let held = Node::start_with(|launch| launch.arg("--hold-level=3"));
        let mut shop = shop(held, ", text columns (sales.state)").await;
        shop.there(&["alter table sales drop old", WRITE]).await;
        shop.soon(&shop.sql, &status("status", "sales"), "failed")
            .await;
        let newer = [
            ("alter source s refresh", "0A000"),
            (
                "create source plain from postgres connection pg (publication 'p') for tables (sales as copy)",
                "0A000: column \"state\"",
            ),
            ("alter source s set (auto add columns)", "0A000"),
        ];
        refused(&shop.sql, &newer).await;
        shop.node.server.kill9();
        let launch = shop
            .node
            .server
            .launch()
            .clone()
            .without_arg("--hold-level=3");
        shop.node.server = launch.start().expect("a node");
        shop.sql = shop.node.sql().await;
        soon_in_target(&shop).await;
        assert_eq!(shop.copies().await, 3);
        assert_eq!(
            column(&shop.sql, "select distinct pg_typeof(state) from sales").await,
            "text"
        );
    });
}

#[test]
fn a_rebuilt_table_is_followed_under_the_name_that_a_rename_has_given() {
    run(async {
        let site =
            Application::start(Node::start(), "create table users (id int primary key)", "").await;
        site.there(&["alter table users rename to accounts; insert into accounts values (1)"])
            .await;
        site.soon(&site.sql, "table users", "1").await;
        site.there(&["alter table accounts rename to retired; create table accounts (id int primary key); insert into accounts values (2)"]).await;
        site.soon(&site.sql, "table users", "2").await;
    });
}

#[test]
fn a_column_that_is_no_longer_generated_brings_its_values() {
    run(async {
        let schema = "create table t (id int primary key, twice int generated always as (2 * id) stored); insert into t values (1)";
        let site = Application::start(Node::start(), schema, ", auto add columns").await;
        site.there(&["alter table t alter twice drop expression; insert into t values (2, 0)"])
            .await;
        site.soon_same("table t order by id").await;
    });
}

#[test]
fn readers_get_no_null_for_a_value_that_a_new_type_cannot_read() {
    run(async {
        let schema = "create table t (id int primary key, deleted int, unread text); insert into t values (1, null, 'x'), (2, 5, 'x')";
        let site = Application::start(Node::start(), schema, "").await;
        site.here(&["create view live as select id from t where deleted is null"])
            .await;
        // The copy waits for this transaction.
        let slow = site.server.target().connect().await.expect("a session");
        all(&slow, &["begin", "select txid_current()"]).await;
        site.there(&["alter table t alter deleted type timestamptz using to_timestamp(deleted), alter unread type int using 0; update t set id = id"]).await;
        site.soon(&site.sql, "select unread from t where id = 1", "NULL")
            .await;
        assert_eq!(column(&site.sql, "table live").await, "1");
        all(&slow, &["commit"]).await;
        site.soon_same("select id, unread from t order by id").await;
    });
}

#[test]
fn views_show_a_retyped_column_with_its_new_type() {
    run(async {
        let schema =
            "create table t (id int primary key, n int, price int); insert into t values (1, 1, 1)";
        let site = Application::start(Node::start(), schema, "").await;
        site.here(&[
            "create view plain as select id, n, price from t",
            "create materialized view m as select * from plain",
            "create index on m (n)",
            "create materialized view top as select max(n) as n, min(price) as price from m",
        ])
        .await;
        site.there(&[
            "alter table t alter n type bigint, alter price type numeric",
            "update t set n = 5000000000, price = 1.25",
        ])
        .await;
        site.soon(&site.sql, "table top", "5000000000|1.25").await;
        let lookup = "select price, pg_typeof(n) from m where n = 5000000000";
        assert_eq!(column(&site.sql, lookup).await, "1.25|bigint");
    });
}

#[test]
fn a_blocked_table_does_not_hold_up_a_join_of_others() {
    run(async {
        let schema = "create table t (id int primary key); create table u (id int primary key, owner int);
            create table blocked (id int primary key, n int); insert into t values (1); insert into u values (7, 1)";
        let site = Application::start(Node::start(), schema, "").await;
        site.here(&[
            "create materialized view joined as select u.id, owner from u join t on t.id = owner",
            "create materialized view total as select sum(n) from blocked",
        ])
        .await;
        site.there(&[
            "alter table blocked alter n type text; alter table t alter id type uuid using md5(id::text)::uuid;
             alter table u alter owner type uuid using md5(owner::text)::uuid",
            "insert into blocked values (1); update u set id = 8",
        ])
        .await;
        let expected = column(&site.upstream, "table u").await;
        site.soon(&site.sql, "table joined", &expected).await;
    });
}

#[test]
fn views_follow_joined_columns_and_whole_rows_beside_other_ddl() {
    run(async {
        let schema = "create table t (id int primary key, n int, spare int); create table u (id int primary key, owner int);
            insert into t values (1, 5); insert into u values (7, 1)";
        let site = Application::start(Node::start(), schema, "").await;
        let query = "select u.id, n, to_jsonb(u) from u join t on t.id = owner";
        site.here(&["create index on u (owner)", &format!("create materialized view m as {query}"),
            "create sink out from m into postgres connection pg (table 'results.m') key (id) envelope upsert"]).await;
        site.there(&[&format!("create view m as {query}")]).await;
        let other = site.node.sql().await;
        let ddl = async {
            loop {
                all(&other, &["create temp table x ()", "drop table x"]).await;
            }
        };
        let retype = format!("drop view m; alter table t alter id type uuid using md5(id::text)::uuid, drop spare;
            alter table u alter owner type uuid using md5(owner::text)::uuid; create view m as {query}");
        let migrate = async {
            for migration in [&retype, "alter table u rename owner to holder"] {
                site.there(&[migration, "update u set id = id + 1"]).await;
                site.soon(
                    &site.upstream,
                    "table results.m",
                    &column(&site.upstream, "table m").await,
                )
                .await;
            }
        };
        tokio::select! {
            () = ddl => {}
            () = migrate => {}
        }
    });
}
