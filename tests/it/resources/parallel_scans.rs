//! Queries that several threads share keep their limits, and leave time for other sessions.

use std::time::{Duration, Instant};

use crate::support::node::{Node, all, column, run, run_alone};
use crate::support::wait::until;

/// Far below the time that a thread needs for one morsel of `ENDLESS`.
const PROMPT: Duration = Duration::from_secs(5);

const SETUP: &str = "create table t (id int primary key, v int);
    insert into t select g, g % 35000 from generate_series(1, 128000) g";
const ENDLESS: &str =
    "select count(*) from t a, t b where md5(repeat((a.id + b.id)::text, 250)) = ''";

/// Whether the node has started an additional thread for a query.
fn is_sharing(node: &Node) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.server.pid()));
    let mut threads = threads.expect("the node's threads").flatten();
    threads.any(|thread| {
        std::fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name.trim() == "query")
    })
}

#[test]
fn lookups_go_on_beside_a_scan_on_all_threads_until_its_timeout() {
    run_alone(async {
        let node = Node::start();
        let (scanner, other) = (node.sql_after(SETUP).await, node.sql().await);
        let timeout = Duration::from_secs(3);
        let setting = format!("set statement_timeout = {}", timeout.as_millis());
        all(&scanner, &[&setting]).await;
        let begun = Instant::now();
        let look_up = async {
            until("threads share the scan", async || is_sharing(&node)).await;
            for id in 1..=20 {
                let lookup = format!("select v from t where id = {id}");
                assert_eq!(column(&other, &lookup).await, id.to_string());
            }
            assert!(is_sharing(&node), "the lookups have waited for the scan");
        };
        let (state, ()) = tokio::join!(scanner.state(ENDLESS), look_up);
        assert_eq!(state, "57014");
        until("the threads end", async || !is_sharing(&node)).await;
        assert!(begun.elapsed() < timeout + PROMPT, "{:?}", begun.elapsed());
    });
}

/// The 35,000 values take 1.7 MB. How many of them two threads would both meet differs from run to run.
#[test]
fn distinct_values_that_fit_in_memory_once_are_kept_once() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        let query = "select sum(distinct v) from t";
        all(&sql, &["set clusterd.memory_limit = '2MB'"]).await;
        // A transaction that has changed the table cannot retry in a CLUSTER.
        all(&sql, &["begin", "insert into t values (0, 0)"]).await;
        for _ in 0..5 {
            assert_eq!(column(&sql, query).await, "612482500");
        }
        let larger = "select sum(distinct id) from t";
        assert_eq!(sql.state(larger).await, "53200");
    });
}
