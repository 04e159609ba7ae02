//! Which locking queries with LIMIT depend only on the rows that they return.

use crate::concurrency::write_locks::{OK, interleaved, must};
use crate::support::node::{Node, run};

const JOBS: &str = "create table job (id int primary key, lane int, running bool default false);
    create table log (n int)";
const RESET: &str = "delete from job; insert into job values (1, 1), (2, 2)";
const PRODUCE: &str = "insert into job values (9, 9)";

#[test]
fn the_last_entry_of_a_ledger_is_no_queue_read() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(JOBS).await, node.sql().await);
        let last = "select lane from job order by id desc limit 1 for update";
        for (write, state) in [
            ("insert into job values (10, 3)", "40001"),
            (
                "insert into job values (10, 3) on conflict do nothing",
                "40001",
            ),
            ("savepoint s; insert into job values (10, 3)", "40001"),
            (
                "insert into log values (1); savepoint s; insert into job values (10, 3); rollback to s",
                OK,
            ),
            ("update job set running = true where id = 2", OK),
        ] {
            must(&a, RESET).await;
            assert_eq!(
                interleaved(&a, &b, [last, PRODUCE, write]).await,
                state,
                "{write}"
            );
        }
        // An entry that is not the last one changes nothing.
        must(&a, RESET).await;
        let steps = [
            last,
            "insert into job values (0, 0)",
            "insert into job values (10, 3)",
        ];
        assert_eq!(interleaved(&a, &b, steps).await, OK);
    });
}

#[test]
fn a_partial_batch_is_a_queue_read_if_its_block_uses_it_up() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(JOBS).await, node.sql().await);
        let batch = "select id from job order by id limit 100 for update";
        let explicit = format!("set transaction isolation level serializable; {batch}");
        let finish = "delete from job where id in (1, 2)";
        for (query, write, state) in [
            (batch, finish, OK),
            (
                batch,
                "update job set running = true where id in (1, 2)",
                OK,
            ),
            (batch, "select", OK),
            (batch, "delete from job where id = 1", "40001"),
            (batch, "insert into log values (2)", "40001"),
            (
                batch,
                "delete from job where id in (1, 2); insert into job values (3, 3)",
                "40001",
            ),
            ("select id from job limit 100 for update", finish, "40001"),
            ("select id from job order by id for update", finish, "40001"),
            (
                "select id from job where id > 5 order by id limit 9 for update",
                finish,
                "40001",
            ),
            (&explicit, finish, "40001"),
        ] {
            must(&a, RESET).await;
            let got = interleaved(&a, &b, [query, PRODUCE, write]).await;
            assert_eq!(got, state, "{query}; {write}");
        }
    });
}

#[test]
fn a_block_without_writes_does_not_show_two_states_of_a_table() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(JOBS).await, node.sql().await);
        must(
            &a,
            &format!(
                "{RESET}; create table t (id int primary key, n int); insert into t values (1, 0)"
            ),
        )
        .await;
        let steps = [
            "select id from job order by id limit 100 for update",
            "insert into job values (9, 9); update t set n = 1",
            "select n from t where id = 1 for update",
        ];
        assert_eq!(interleaved(&a, &b, steps).await, "40001");
    });
}

#[test]
fn a_subquery_on_the_queue_is_checked_for_the_returned_rows() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(JOBS).await, node.sql().await);
        must(&a, "create index on job (lane)").await;
        let next = "select id from job j
            where not running and not exists (select from job o where o.lane = j.lane and o.running)
            order by id limit 1 for update";
        for query in [next.to_owned(), format!("{next} skip locked")] {
            for (other, state) in [
                (PRODUCE, OK),
                ("insert into job values (0, 1)", OK),
                ("insert into job values (9, 1, true)", "40001"),
            ] {
                must(&a, RESET).await;
                let start = "update job set running = true where id = 1";
                let got = interleaved(&a, &b, [&query, other, start]).await;
                assert_eq!(got, state, "{query}; {other}");
            }
        }
    });
}

#[test]
fn a_job_without_a_lane_depends_on_no_other_job() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(JOBS).await, node.sql().await);
        let next = "select id from job j where not running and not exists (
                select from job o where j.lane is not null and o.lane = j.lane and (o.running or o.id < j.id))
            order by id limit 1 for update skip locked";
        for (lane, other, state) in [
            ("null", "update job set running = true where id = 2", OK),
            ("null", "insert into job values (0, 1)", OK),
            ("1", "update job set running = true where id = 2", OK),
            ("1", "insert into job values (0, 1)", "40001"),
        ] {
            must(
                &a,
                &format!("{RESET}; update job set lane = {lane} where id = 1"),
            )
            .await;
            let got = interleaved(
                &a,
                &b,
                [next, other, "update job set running = true where id = 1"],
            )
            .await;
            assert_eq!(got, state, "lane {lane}; {other}");
        }
    });
}
