//! A query with a fitting index reads about as many rows as it returns: from tables and views, on
//! any node. The reference interpreter, which reads no index and no view, gives the expected rows.

use harness::Sql;

use crate::support::mesh::form;
use crate::support::node::{Node, all, column, refusal, run};
use crate::support::plans::rows_read;
use crate::support::wait::{soon, until};

const SETUP: &[&str] = &[
    "create table customers (id int primary key, name text not null, code char(6), doc jsonb, tags int[])",
    "create table orders (id int primary key, customer int not null, at timestamp, amount float8, status text)",
    "insert into customers
     select i, 'n' || md5(i::text), case when i % 100 > 0 then i::text end,
            jsonb_build_object('tag', 't' || i, 'k' || i, true), array[i, i + 1]
     from generate_series(1, 1200) i",
    "insert into orders
     select i, i * 7919 % 1000 + 1, timestamp '2026-01-01' + i * interval '1 min',
            case i when 1 then 'NaN' when 2 then 'Infinity' when 3 then null else i * 1047 % 9973 / 10.0::float8 end,
            case when i % 100 = 0 then 'open' else 'done' end
     from generate_series(1, 4000) i",
    "create index on orders (customer, at)",
    "create index on orders (at)",
    "create index on orders (amount)",
    "create index on orders (id) where status = 'open'",
    "create index on customers (code)",
    "create index on customers (upper(name))",
    "create index on customers ((doc ->> 'tag'), id)",
    "create index on customers (name) where id % 100 = 7",
    "create index on customers ((id / 100), code)",
    "create index on customers using gin ((doc - 'tag')) where id > 5",
    "create index on customers using gin (doc)",
    "create index on customers using gin (tags)",
    "create materialized view spend as select customer, sum(id) total, count(*) n from orders group by 1",
    "create index on spend (total)",
    "create index on spend (n)",
    "create materialized view wide as
     select o.id, o.customer, o.at, o.amount, c.name from orders o join customers c on c.id = o.customer",
    "create index on wide (customer, at)",
    "create index on wide (at)",
    "create index on wide (name)",
    "create index on wide (amount)",
];

/// No query of [`SELECTIVE`] reads more rows. The smallest relation has six times as many.
const ROWS_READ_MAX: u64 = 200;

const SELECTIVE: &[&str] = &[
    "select total from spend order by total desc limit 10",
    "select min(at), max(at) from wide",
    "select * from wide where id > 700 order by id limit 20",
    "select id from wide where at between '2026-01-02 10:00' and '2026-01-02 10:30' order by 1",
    "select id from wide where customer = 7 order by at desc limit 3",
    "select id from wide where (customer, at) > (7, '2026-01-02') order by customer, at limit 9",
    "select id from wide where name like 'nab%' order by 1",
    "select amount from wide order by amount nulls first limit 3",
    "select amount from wide order by amount desc nulls last limit 3",
    "select id from wide where amount >= 'Infinity' order by 1",
    "select id from wide where amount is null",
    "select id from wide where customer in (3, 5, null) order by 1",
    "select exists (select from wide where customer > 500)",
    "select c.name, s.total from customers c join spend s on s.customer = c.id where c.id = 7",
    "select c.id, s.total from customers c left join spend s on s.customer = c.id
     where c.id > 300 order by c.id limit 20",
    "select id from orders where status = 'open' and id > 300 order by id limit 20",
    "select id from orders where id = 7 or customer = 7 order by 1",
    "select id from orders where amount < '-Infinity' or amount = 'NaN'",
    "select id from customers where code is null order by 1",
    "select id from customers where code between '17 ' and '171' order by 1",
    "select id from customers where upper(name) like 'NAB%' order by 1",
    r#"select id from customers where doc @> '{"tag": "t7"}'"#,
    "select id from customers where doc ? 'k7'",
    "select id from customers where doc ->> 'tag' = 't7'",
    "select id from customers order by doc ->> 'tag' desc limit 3",
    "select id from customers where id % 100 = 7 order by name",
    "select id from customers where doc - 'tag' ? 'k70' and id > 9",
    "select id from customers where code = '17'",
    "select id from customers where (id / 100, code) > (11, '1190') or id / 100 = 3 and code is null order by 1",
    "select o.id from orders o join customers c on upper(c.name) = 'N' || upper(md5(o.id::text)) where o.id < 4 order by 1",
    "select (select n from spend order by n limit 1)",
    "select id from wide where customer > 6 order by customer, id desc limit 1",
    "select id from orders where customer > 6 order by customer, id desc limit 1",
    "select id from customers where tags && array[7, 70] order by 1",
    "select o.id, c.name from orders o join customers c on c.id = o.customer order by o.at desc limit 10",
    "select id, (select count(*) from orders where customer = c.id) from customers c
     where id > 300 order by id limit 10",
    "select id, (select o.id from orders o where o.id <= c.id * 3 order by o.id desc limit 1)
     from customers c where id between 900 and 910 order by 1",
    // Any value that is fixed when a scan opens can bound it.
    "select id from orders where at < now() - interval '1000 years'",
    "select id from orders where at > (select max(at) - interval '5 min' from orders) order by 1",
    "select id from customers where doc ?| array['k7', 'k70'] order by 1",
    "select id from customers where doc ?& array['k7', 'tag']",
    "select o.id from customers c join orders o on o.id between c.id and c.id + 3 where c.id < 4 order by 1",
    "select o.id from customers c join orders o on o.id = any (c.tags) where c.id < 4 order by 1",
    "select b.id from customers a join customers b on b.tags && a.tags where a.id = 7 order by 1",
    "select o.id from customers c left join orders o on o.customer = c.id and o.at < (select max(at) from orders)
     where c.id < 4 order by 1",
    // LIMIT stops the operators below it.
    "select id, row_number() over (order by id) from orders order by id limit 5",
    "select id from orders order by at fetch first 5 rows with ties",
    "select count(*) from orders where id in (select id from orders order by at limit 10)",
    "select c.id, (select json_agg(id order by id) from orders where customer = c.id) from customers c
     order by id limit 10",
    // Joins that add no rows stop with the page, although few of the first rows come through.
    "select id from customers c where exists (select from orders where customer = c.id)
     and not exists (select from orders where customer = c.id and id > 3500) and id > 40 order by id limit 10",
    "select o.id from orders o join customers c on c.id = o.customer where c.name < 'n4' order by o.at desc limit 15",
    "select id from customers c where exists (select from orders where customer = c.id
       and at > (select at from orders where id = 3000)) order by id limit 25",
    "select id from customers c where id between 7 and 9 and exists (select from orders where customer = c.id
       and at < (select at from orders where id = 500)) order by name limit 5",
    "select id from customers c where id = (select customer from orders where id = 9)
     and exists (select from orders where customer = c.id) order by code limit 5",
];

const UNSELECTIVE: &[&str] = &[
    "select customer % 3, count(*), sum(id), max(at), avg(id), count(distinct name) from wide group by 1 order by 1",
    "select count(*), max(id) from wide where id % 7 = 8",
    "select count(*) from wide w join spend s using (customer) where s.total > w.id * 3",
    "select id from wide where id % 1000 = 0 order by at desc limit 3",
    "select customer from spend order by n, customer desc limit 2 offset 5",
    "select count(*) from customers where doc @> '{}'",
    "select count(*) from orders where status = 'done'",
    "with recursive r (id) as (select 7 union select w.customer from r join wide w using (id)) select count(*) from r",
];

/// Queries do not wait for an arrangement if they have another way.
async fn until_indexes_are_built(sql: &Sql) {
    for (rows, index) in [
        ("spend where total < 0", "spend_total_idx"),
        ("spend where n < 0", "spend_n_idx"),
        ("wide where customer < 0", "wide_customer_at_idx"),
        ("wide where at < '2000-01-01'", "wide_at_idx"),
        ("wide where name < 'a'", "wide_name_idx"),
        ("wide where amount < 0", "wide_amount_idx"),
    ] {
        let explain = format!("explain select * from {rows}");
        until(index, async || column(sql, &explain).await.contains(index)).await;
    }
}

/// Returns the plans of the selective queries.
async fn check_queries(sql: &Sql) -> String {
    until_indexes_are_built(sql).await;
    let (mut plans, mut wasteful) = (String::new(), vec![]);
    for query in SELECTIVE.iter().chain(UNSELECTIVE) {
        all(sql, &["set clusterd.execution = 'interpreter'"]).await;
        let expected = column(sql, query).await;
        all(sql, &["reset clusterd.execution"]).await;
        for setting in ["enable_seqscan", "enable_indexscan"] {
            all(sql, &[&format!("set {setting} = off")]).await;
            assert_eq!(column(sql, query).await, expected, "{setting}: {query}");
            all(sql, &[&format!("reset {setting}")]).await;
        }
        assert_eq!(column(sql, query).await, expected, "{query}");
        if SELECTIVE.contains(query) {
            let (rows, plan) = rows_read(sql, query).await;
            if rows > ROWS_READ_MAX {
                wasteful.push(format!("{query}\n{plan}"));
            }
            plans += &plan;
        }
    }
    assert!(wasteful.is_empty(), "{}", wasteful.join("\n\n"));
    plans
}

#[test]
fn queries_read_what_they_return() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        all(&sql, SETUP).await;
        assert!(!check_queries(&sql).await.contains("Fetch"));

        let most = "select distinct o.status from orders o join customers c on c.id = o.customer where c.code > ''";
        let (_, plan) = rows_read(&sql, most).await;
        assert!(!plan.contains("Search"), "a hash join is cheaper: {plan}");
        let few = "select c.id, max(o.at) from customers c join orders o on o.customer = c.id where c.id < 11 group by 1";
        let (rows, plan) = rows_read(&sql, few).await;
        assert_eq!(rows, 20, "{plan}");

        all(&sql, &["set enable_indexscan = off"]).await;
        let (rows, plan) = rows_read(&sql, "select id from wide where customer = 7").await;
        assert_eq!(rows, 4000, "{plan}");
    });
}

#[test]
#[ignore = "slow"]
fn tables_on_disk_and_several_workers_read_as_little() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--tail-bytes", "16kB"]));
        let sql = node
            .sql_after("create cluster two (workers 2); set cluster = two")
            .await;
        all(&sql, SETUP).await;
        check_queries(&sql).await;
    });
}

/// The rows that match are at the far end of the order, where an even spread would not put them.
#[test]
fn a_misleading_estimate_costs_at_most_a_second_scan() {
    run(async {
        let node = Node::start();
        let setup = "create table t (id int primary key, late bool);
             insert into t select g, g > 19990 from generate_series(1, 20000) g";
        let sql = node.sql_after(setup).await;
        let query = "select id from t where late order by id limit 2";
        assert_eq!(column(&sql, query).await, "19991 19992");
        let (rows, plan) = rows_read(&sql, query).await;
        assert!(rows <= 40_000, "{plan}");
    });
}

/// On average a kind has 2,000 facts and 6,667 tags. But the kinds of the query have 30,000 and 20.
#[test]
fn a_join_begins_with_the_key_that_has_few_partners() {
    run(async {
        let node = Node::start();
        let setup = "create table kinds (id int primary key, name text);
             insert into kinds select g, 'k' || g from generate_series(1, 20) g;
             create table facts (id int primary key, item int, kind int);
             insert into facts select g, g, case when g > 10000 then 1 else 2 + g % 19 end
               from generate_series(1, 40000) g;
             create table tags (id int primary key, item int, kind int);
             insert into tags select g, 2 * g, case when g % 1000 = 0 then 3 else 1 + g % 2 end
               from generate_series(1, 20000) g;
             create index on facts (kind); create index on facts (item);
             create index on tags (kind); create index on tags (item)";
        let sql = node.sql_after(setup).await;
        let query = "select count(*) from kinds a, facts f, tags t, kinds b
            where a.name = 'k1' and f.kind = a.id and f.item = t.item and t.kind = b.id and b.name = 'k3'";
        assert_eq!(column(&sql, query).await, "15");
        let (rows, plan) = rows_read(&sql, query).await;
        assert!(rows < 200, "{plan}");
    });
}

/// The tenant has 8,000 facts of the kind, and only 4,000 tags are red.
#[test]
fn a_filter_counts_once_when_the_partners_of_a_key_are_counted() {
    run(async {
        let node = Node::start();
        let setup = "create table kinds (id int primary key, name text);
             insert into kinds values (0, 'rare'), (1, 'usual');
             create table facts (id int primary key, item int, tenant int, kind int);
             insert into facts select g, g, g % 11, sign(g % 100) from generate_series(1, 88000) g;
             create table tags (id int primary key, item int, red bool);
             insert into tags select g, g, g % 10 = 0 from generate_series(1, 40000) g;
             create index on facts (tenant, kind); create index on facts (item);
             create index on tags (red); create index on tags (item)";
        let sql = node.sql_after(setup).await;
        let query = "select count(*) from kinds k, facts f, tags t
            where k.name = 'usual' and f.kind = k.id and f.tenant = 7 and f.item = t.item and t.red";
        let (rows, plan) = rows_read(&sql, query).await;
        assert!(rows < 9_000, "{plan}");
    });
}

#[test]
fn outer_joins_scan_a_filtered_table_once() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        all(&sql, &SETUP[..4]).await;
        let query =
            "select o.id, c.tags, d.tags from orders o left join customers c on c.id = o.customer
            left join customers d on d.id = o.id where o.id::text like '%777' order by 1";
        let expected =
            "777|{64,65}|{777,778} 1777|{64,65}|NULL 2777|{64,65}|NULL 3777|{64,65}|NULL";
        assert_eq!(column(&sql, query).await, expected);
        let (rows, plan) = rows_read(&sql, query).await;
        assert!(rows < 4000 + 1200 + 500, "{plan}");
    });
}

#[test]
fn a_write_takes_a_batch_in_the_order_of_a_key() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        all(&sql, &SETUP[..4]).await;
        // A scan would reach the row whose divisor is zero.
        let batch = "select id from orders where id > 254 and 1 / (id - 3000) = 0 limit 3";
        let delete = format!(
            "with gone as (delete from orders where id in ({batch}) returning id) select * from gone order by 1"
        );
        assert_eq!(column(&sql, &delete).await, "255 256 257");
    });
}

#[test]
fn conditions_that_contradict_each_other_read_nothing() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        all(&sql, &SETUP[..4]).await;
        let query = "select count(*) from orders where status = 'done' and status = 'open'";
        assert_eq!(column(&sql, query).await, "0");
        let plan = column(&sql, &format!("explain analyze {query}")).await;
        assert!(!plan.contains("read="), "{plan}");
    });
}

#[test]
fn a_subquery_that_reads_no_outer_row_is_not_computed_for_each() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        all(&sql, &SETUP[..4]).await;
        for (subquery, count) in [
            ("select id from customers order by id limit 3", "3"),
            ("select count(*) from customers group by id % 2", "1"),
        ] {
            let query =
                format!("select count(*) from orders where status is null or id in ({subquery})");
            assert_eq!(column(&sql, &query).await, count);
            let (_, plan) = rows_read(&sql, &query).await;
            let rows = plan.split("rows=").skip(1).map(|text| {
                let digits = text.split(|c: char| !c.is_ascii_digit()).next();
                digits
                    .and_then(|of| of.parse::<u64>().ok())
                    .expect("a number")
            });
            assert!(rows.max() < Some(20_000), "{plan}");
        }
        let unneeded = "select count(*) from orders where status is not null
            or id in (select count(*) from customers group by 1 / (id - 7))";
        assert_eq!(column(&sql, unneeded).await, "4000");
    });
}

#[test]
fn a_recursion_reads_a_view_and_not_its_tables() {
    run(async {
        let node = Node::start();
        let setup = "create table t (k int, v int); insert into t select g % 2000, g from generate_series(1, 4000) g;
             create materialized view m as select k, min(v) / 2 as parent from t group by k";
        let sql = node.sql_after(setup).await;
        let query = "with recursive r (k) as (select 64 union select parent from r join m using (k) where k > 1)
                     select sum(k) from r";
        assert_eq!(column(&sql, query).await, "127");
        let (rows, plan) = rows_read(&sql, query).await;
        assert!(rows < 20 && !plan.contains("public.t"), "{plan}");
    });
}

#[test]
fn a_lookup_that_finds_no_row_conflicts_with_its_insertion() {
    run(async {
        let node = Node::start();
        let setup = "create table t (k int); insert into t select generate_series(2, 4000, 2); create index on t (k);
             create table wanted (k int); insert into wanted values (2), (3)";
        let (sql, other) = (node.sql_after(setup).await, node.sql().await);
        for (inserted, state) in [(5, "00000"), (3, "40001")] {
            all(&sql, &["begin"]).await;
            assert_eq!(
                column(&sql, "select k from wanted join t using (k)").await,
                "2"
            );
            all(&other, &[&format!("insert into t values ({inserted})")]).await;
            assert_eq!(
                sql.state("insert into wanted values (0); commit").await,
                state
            );
        }
    });
}

#[test]
#[ignore = "slow"]
fn views_on_other_nodes_send_only_the_rows_that_are_needed() {
    for cluster in ["placement (2)", "placement (2, 3), processes 2"] {
        run(async {
            let (mesh, _dir) = form(3).await;
            let sql = mesh.sql(mesh.place(1).expect("a node")).await;
            let sql = sql.expect("a session");
            soon(&sql, &format!("create cluster far ({cluster})"), "").await;
            all(&sql, &["set cluster = far"]).await;
            all(&sql, SETUP).await;
            assert!(check_queries(&sql).await.contains("Fetch public.wide"));

            all(
                &sql,
                &["create materialized view broken as select id, 1 / (id - 7) q from customers"],
            )
            .await;
            let of =
                |id| format!("select q from customers c join broken using (id) where c.id = {id}");
            assert_eq!(sql.state(&of(7)).await, "22012");
            assert_eq!(column(&sql, &of(8)).await, "1");
        });
    }
}

#[test]
fn writes_find_their_rows_by_indexes_and_see_their_own_changes() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        all(&sql, SETUP).await;
        let delete = r#"delete from customers where doc @> '{"tag": "t7"}'"#;
        let plan = column(&sql, &format!("explain {delete}")).await;
        assert!(
            plan.contains("Search public.customers by customers_doc_idx"),
            "{plan}"
        );
        let changes = [
            "begin",
            delete,
            "update customers set tags = '{7}' where id = 500",
            "update orders set status = 'open' where id = 1",
            "update orders set status = 'done' where id = 100",
        ];
        all(&sql, &changes).await;
        let tagged = "select id from customers where tags @> '{7}' order by 1";
        assert_eq!(column(&sql, tagged).await, "6 500");
        let open = "select id from orders where status = 'open' order by id limit 2";
        assert_eq!(column(&sql, open).await, "1 200");
        assert_eq!(
            column(&sql, "select id from wide where customer = 7").await,
            ""
        );
    });
}

#[test]
fn the_error_of_a_view_reaches_the_queries_that_may_need_its_row() {
    run(async {
        let node = Node::start();
        let setup =
            "create table t (id int primary key, n int); insert into t values (1, 1), (2, 0);
             create materialized view m as select id, 1 / n as q from t";
        let sql = node.sql_after(setup).await;
        for query in [
            "select * from m where id > 1",
            "select * from m order by id limit 1",
            "select * from t join m using (id) where t.n = 0",
        ] {
            assert!(refusal(&sql, query).await.starts_with("22012"), "{query}");
        }
        assert_eq!(column(&sql, "select * from m where id > 5").await, "");
    });
}

#[test]
fn subqueries_run_only_for_the_rows_that_remain() {
    run(async {
        let node = Node::start();
        let setup =
            "create table t (id int primary key); insert into t select generate_series(0, 2000)";
        let sql = node.sql_after(setup).await;
        let joined =
            "select * from (select id, (select count(*) from t u where u.id = 1 / t.id) from t) x
                      join (select min(id) + 1 from t) b (id) using (id)";
        assert_eq!(column(&sql, joined).await, "1|1");
        let limited = "select id, (select count(*) from t u where u.id = 2000 / t.id)
                       from t order by id desc limit 1";
        assert_eq!(column(&sql, limited).await, "2000|1");
    });
}

#[test]
fn each_round_of_a_recursion_joins_its_own_rows() {
    run(async {
        let node = Node::start();
        let setup = "create table t (v int); insert into t values (1)";
        let sql = node.sql_after(setup).await;
        let query =
            "with recursive r (n) as (select 1 union select r.n + t.v from r, t where r.n < 5)
                     select * from r order by 1";
        assert_eq!(column(&sql, query).await, "1 2 3 4 5");
    });
}

#[test]
fn a_page_evaluates_no_expression_for_rows_that_a_join_drops() {
    run(async {
        let node = Node::start();
        let setup = "create table a (id int primary key, s text); create table b (id int primary key);
             insert into a select g, case when g % 50 = 0 then 'hidden' else g::text end from generate_series(1, 600) g;
             insert into b select g from generate_series(1, 600) g where g % 50 > 0";
        let sql = node.sql_after(setup).await;
        let from = "from a join b using (id) left join b c on c.id = a.id + 1";
        for (query, expected) in [
            (
                format!("select max(s::int) {from} where c.id is null"),
                "599",
            ),
            (
                format!("select a.id {from} order by s::int desc limit 2"),
                "599 598",
            ),
            (
                format!("select count(n) from (select s::int n, c.id {from} limit 2) x"),
                "2",
            ),
        ] {
            assert_eq!(column(&sql, &query).await, expected, "{query}");
        }
    });
}

#[test]
fn a_probe_by_a_range_is_counted_also_for_rare_outer_rows() {
    run(async {
        let node = Node::start();
        let setup = "create table a (id int primary key, owner int, is_open bool); create index on a (id) where is_open;
             create table b (id int primary key, owner int);
             insert into a select g, g, g between 101 and 140 and g % 128 > 0 from generate_series(1, 20000) g;
             insert into b select g, g % 500 from generate_series(1, 4000) g";
        let sql = node.sql_after(setup).await;
        let query =
            "select count(*) from a join b on b.owner = a.owner and b.id > a.id where is_open";
        let (rows, plan) = rows_read(&sql, query).await;
        assert!(rows < 5_000, "{plan}");
    });
}

#[test]
fn long_lists_and_nested_limits_take_no_product_of_their_sizes() {
    run(async {
        let node = Node::start();
        let setup = "create table t (a int, b int, c int); create index on t (a, b, c);
             insert into t select g, g, g from generate_series(1, 600) g; set statement_timeout = '20s'";
        let sql = node.sql_after(setup).await;
        let list = |count, item: fn(u32) -> String| Vec::from_iter((1..=count).map(item)).join(",");
        let (pairs, values) = (
            list(300, |i| format!("({i},{i})")),
            list(100_000, |i| i.to_string()),
        );
        let listed = format!(
            "select count(*) from t where (a, b) in ({pairs}) and c = any('{{{values}}}'::int[])"
        );
        assert_eq!(column(&sql, &listed).await, "300");

        let probed = format!(
            "select sum(m) from (select t.c, max(u.b) m from t join t u on u.a = t.c
             where u.b = any('{{{values}}}'::int[]) group by 1) x"
        );
        assert_eq!(column(&sql, &probed).await, "180300");

        let nested = (0..16).fold("select a from t".to_owned(), |inner, _| {
            format!("select t.a from t join ({inner}) s on t.b % 50 = s.a % 50 and t.a <= s.a order by 1 limit 3")
        });
        assert_eq!(column(&sql, &nested).await, "1 1 1");
    });
}
