//! A transaction depends on the key ranges that it has visited, narrowed by its conditions, and on the
//! columns that it has used.

use crate::concurrency::write_locks::{OK, interleaved, must};
use crate::support::node::{Node, run};

const LOG: &str = "insert into log values (1)";

const STORES: &str = "
    create table store (id int primary key, region int, tax int, total int);
    create table log (n int);
    create materialized view taxes as select region, max(tax) as tax from store group by region";

#[test]
fn only_changes_of_used_columns_conflict() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(STORES).await, node.sql().await);
        let reset = "delete from store; insert into store values (1, 1, 7, 0), (2, 1, 8, 0)";
        let set = |column: &str| format!("update store set {column} = {column} + 5 where id = 1");
        let (total, tax, region) = (set("total"), set("tax"), set("region"));
        let delete = "delete from store where id = 1";
        for (query, harmless, conflicting) in [
            ("select tax from store where id = 1", &*total, &*tax),
            ("select from store where id = 1", &tax, delete),
            (
                "select id from store where id = 1 and tax < 9",
                &total,
                &tax,
            ),
            ("select tax from store where region = 1", &total, &region),
            ("select id from store order by tax", &total, &tax),
            ("select sum(tax) from store", &total, &tax),
            (
                "select count(*) from store",
                &tax,
                "insert into store values (3)",
            ),
            (
                "select a.id from store a join store b using (region)",
                &tax,
                &region,
            ),
            ("select tax from taxes where region = 1", &total, &tax),
            (
                "select s from store s where id = 1",
                "update store set tax = tax",
                &total,
            ),
        ] {
            for (write, state) in [(harmless, OK), (conflicting, "40001")] {
                must(&a, reset).await;
                let got = interleaved(&a, &b, [query, write, LOG]).await;
                assert_eq!(got, state, "{query}; {write}");
            }
        }
    });
}

#[test]
fn the_first_rows_of_a_small_table_do_not_depend_on_later_ones() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(STORES).await, node.sql().await);
        for rows in [5, 20, 200] {
            let reset = format!(
                "delete from store; insert into store select generate_series(1, {rows}) * 2"
            );
            for query in [
                "select min(id) from store",
                "select id from store where id > 2 order by id limit 2",
                "select (select min(id) from store where id > n) from (values (1), (2)) v (n)",
            ] {
                for (write, state) in [
                    ("insert into store values (9999)", OK),
                    ("insert into store values (1), (3)", "40001"),
                ] {
                    must(&a, &reset).await;
                    let got = interleaved(&a, &b, [query, write, LOG]).await;
                    assert_eq!(got, state, "{rows} rows: {query}; {write}");
                }
            }
        }
    });
}

#[test]
fn an_update_keeps_the_other_columns_that_were_changed_after_its_block_has_read_the_row() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(STORES).await, node.sql().await);
        must(&a, "insert into store values (1, 1, 7, 0)").await;
        let steps = [
            "select tax from store where id = 1",
            "update store set total = 30",
            "update store set tax = 8 where id = 1",
        ];
        assert_eq!(interleaved(&a, &b, steps).await, OK);
        let row = a.one("select s::text from store s").await;
        assert_eq!(row.unwrap(), "(1,1,8,30)");
    });
}

#[test]
fn conditions_and_visited_ranges_narrow_each_other() {
    run(async {
        let node = Node::start();
        let setup = "create table t (id int primary key, tenant int, deleted date, v int);
            insert into t select g, 1, null, 0 from generate_series(1, 3000) g;
            create table p (id int primary key, t int); insert into p select id, id from t;
            create table line (o int, n int, v int, primary key (o, n));
            insert into line select id % 3, id, 0 from t;
            create table log (n int)";
        let (a, b) = (node.sql_after(setup).await, node.sql().await);
        let change = |id| {
            format!(
                "update t set v = v + 1 where id = {id}; update line set v = v + 1 where o = 2 and n = {id}"
            )
        };
        for query in [
            "select v from p join t on t.id = p.t where p.id = 20 and deleted is null",
            "select v from t, (values (20), (21)) x (i) where id = i and tenant = 1",
            "select v from t where id >= 20 order by id limit 5",
            "select v from line where o = 2 and n >= 20 order by n limit 5",
            "select v from line where o = 2 and n <= 20 order by n desc limit 5",
        ] {
            for (id, state) in [(2900, OK), (20, "40001")] {
                let got = interleaved(&a, &b, [query, &change(id), LOG]).await;
                assert_eq!(got, state, "{query}; {id}");
            }
        }
    });
}
