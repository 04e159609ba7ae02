//! An advised view can be created as it is printed, and then answers its query.

use harness::Sql;

use super::{TABLES, answers, session};
use crate::concurrency::write_locks::must;
use crate::support::node::{Node, column, run};

const NONE: &str = "-- No view is advised: one serves the query already, or none was found that matches and has large groups.";

async fn advice(sql: &Sql, query: &str) -> String {
    let answer = sql.rows(&format!("explain (advice) {query}")).await;
    let answer = answer.unwrap_or_else(|error| panic!("{query}: {error:?}"));
    Vec::from_iter(answer.rows().iter().flatten().flatten().cloned()).join("\n")
}

#[test]
fn the_advised_view_answers_its_query() {
    run(async {
        let node = Node::start();
        let odd = r#"create table "a ""b""; --" ("x ""y""" int, "select" text);
            insert into "a ""b""; --" select i % 3, 'it''s' from generate_series(1, 90) i"#;
        let sql = session(&node, "always", &[TABLES, odd]).await;
        for query in [
            "select status, avg(amount) from orders where customer = 7 group by 1 having count(*) > 1 order by 2",
            "select date_trunc('month', at) m, sum(amount) total from orders
             where at >= '2026-01-02' and at < '2026-02-01' and status in ('paid', 'new') group by m",
            "select name, (select max(amount) from orders o where o.customer = c.id) from customers c where id < 3",
            "select c.id, c.name, count(o.id) from customers c left join orders o on o.customer = c.id group by c.id",
            "select count(*) filter (where amount > 1) from orders where id % 1000 = 5 /* few */",
            "select distinct status from orders",
            "select c.*, count(*) from customers c join orders o on o.customer = c.id group by c.id",
            r#"select max("select") from "a ""b""; --" where "x ""y""" = 1"#,
        ] {
            let (expected, script) = (column(&sql, query).await, advice(&sql, query).await);
            assert!(script.contains("CREATE MATERIALIZED VIEW"), "{query}: {script}");
            must(&sql, &script).await;
            assert!(answers(&sql, query).await, "{query}: {script}");
            let sorted = |rows: String| std::collections::BTreeSet::from_iter(rows.split(' ').map(str::to_owned));
            assert_eq!(sorted(column(&sql, query).await), sorted(expected), "{query}");
            assert_eq!(advice(&sql, query).await, NONE, "{query}");
            let view = column(&sql, "select quote_ident(name) from mz_internal.mz_view_usage").await;
            must(&sql, &format!("drop materialized view {view}")).await;
        }
        for query in [
            "select * from orders where customer = 7",
            "select id, sum(amount) from orders group by id",
            "select count(*) from orders where at between '2026-01-01 10:17' and '2026-01-09 10:17'",
            "select count(*) from orders where at > now() - interval '1 hour'",
        ] {
            assert_eq!(advice(&sql, query).await, NONE, "{query}");
        }
        assert_eq!(
            sql.state("explain (advice) delete from orders").await,
            "0A000"
        );
    });
}

#[test]
fn a_role_gets_advice_on_its_own_costly_statements() {
    run(async {
        let node = Node::start();
        let roles = "create role ann; create role bob; grant select on orders to ann, bob";
        let sql = session(&node, "always", &[TABLES, roles]).await;
        let query = "select sum(amount) from orders where customer = 7";
        let advised = "select advice from mz_internal.mz_view_advice join pg_stat_statements using (userid, queryid)
            where query like 'select sum(amount)%'";
        must(&sql, "set role ann").await;
        must(&sql, query).await;
        let create = column(&sql, advised).await;
        assert!(
            create.starts_with("CREATE MATERIALIZED VIEW public.orders_by_customer AS"),
            "{create}"
        );
        must(&sql, "set role bob").await;
        assert_eq!(
            column(&sql, "select count(*) from mz_internal.mz_view_advice").await,
            "0"
        );
        must(&sql, "reset role").await;
        assert_eq!(column(&sql, advised).await, create);
        must(&sql, &create).await;
        assert!(answers(&sql, query).await);
        assert_eq!(column(&sql, advised).await, "");
    });
}
