//! A node whose clock is set wrong while it runs.

use crate::support::node::{Node, column, run};
use harness::server::http_post;
use std::time::{Duration, Instant};

/// Timestamps may differ by so much from the time that has passed: a machine under load stalls.
const WRONG_MAX: Duration = Duration::from_secs(60);

#[test]
fn a_clock_that_is_three_hours_ahead_for_a_moment_moves_no_timestamp() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--fault-injection"]));
        let order = |line: &str| {
            let answer = http_post(node.server.http_addr(), "/faults", line);
            assert_eq!(answer.expect("an answer").0, 200, "{line}");
        };
        let sql = node.sql_after("create table t (a int)").await;
        let time = async || -> i64 {
            // A write has the time of its commit.
            sql.run("insert into t values (1)").await.expect("a write");
            let text = column(&sql, "select mz_now()").await;
            text.parse().expect("a timestamp")
        };
        let (before, begun) = (time().await, Instant::now());
        for ahead_ms in [10_800_000, -10_800_000] {
            order(&format!("clock ahead_ms={ahead_ms}"));
            let moved = Duration::from_micros(time().await.abs_diff(before));
            assert!(moved < begun.elapsed() + WRONG_MAX, "{moved:?}");
        }
        order("clear");
        let after = time().await;
        let moved = Duration::from_micros((after - before).unsigned_abs());
        assert!(
            after > before && moved < begun.elapsed() + WRONG_MAX,
            "{moved:?}"
        );
    });
}
