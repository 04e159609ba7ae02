//! After a write, a transaction computes only those views again that the write can affect.

use crate::concurrency::write_locks::must;
use crate::support::node::{Node, column, run};

#[test]
fn a_view_over_other_tables_is_read_and_the_others_show_the_writes() {
    run(async {
        let node = Node::start();
        let setup = "create table sales (id int primary key, amount int); create table cart (id int primary key);
            insert into sales select g, 1 from generate_series(1, 1000) g;
            create materialized view revenue as select sum(amount) as total from sales;
            create materialized view items as select count(*) as items from cart;
            create materialized view summary as select total + items as sum from revenue, items";
        let sql = node.sql_after(setup).await;
        let all = "select concat_ws(' ', total, items, sum) from revenue, items, summary";
        // The second round uses the plans of the first one.
        for _ in 0..2 {
            must(&sql, "begin; insert into cart values (1)").await;
            assert_eq!(column(&sql, all).await, "1000 1 1001");
            let plan = column(&sql, "explain select * from revenue, items").await;
            assert!(plan.contains("cart") && !plan.contains("sales"), "{plan}");
            must(&sql, "delete from sales where id = 1").await;
            assert_eq!(column(&sql, all).await, "999 1 1000");
            must(&sql, "rollback").await;
            assert_eq!(column(&sql, all).await, "1000 0 1000");
        }
    });
}
