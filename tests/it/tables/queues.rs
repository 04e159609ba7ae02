//! The first row of a table on disk, after the rows before it were deleted.

use harness::Sql;

use crate::support::node::{Node, all, column, run};
use crate::support::wait::until;

const BLOCKS_MAX: f64 = 10.0;
const FIRST_ROW: &str = "select id from jobs order by id limit 1";
/// A tenth of the rows is too few for the ordinary merges.
const DELETE: &str = "delete from jobs where id <= 1000";

fn node_with_parts() -> Node {
    Node::start_with(|launch| launch.args(&["--tail-bytes", "4MB"]))
}

/// The rows are in parts, and the deletions of `DELETE` will stay in the tail.
async fn queue(node: &Node, options: &str) -> Sql {
    let setup = format!(
        "create table jobs (id int primary key, payload text) {options};
         insert into jobs select g, repeat('x', 400) from generate_series(1, 12000) g"
    );
    node.sql_after(&setup).await
}

/// The blocks that the node reads while it finds the first row.
async fn blocks_for_first_row(node: &Node, sql: &Sql) -> f64 {
    let blocks = || -> f64 {
        let metrics = node.server.metrics().expect("metrics").into_iter();
        let reads = metrics.filter(|(name, _)| name.starts_with("clusterd_part_block_reads_total"));
        reads.map(|(_, count)| count).sum()
    };
    let before = blocks();
    assert_eq!(column(sql, FIRST_ROW).await, "1001");
    blocks() - before
}

#[test]
#[ignore = "slow"]
fn vacuum_removes_the_deleted_rows() {
    run(async {
        let node = node_with_parts();
        let sql = queue(&node, "").await;
        all(&sql, &[DELETE]).await;
        assert!(blocks_for_first_row(&node, &sql).await > 2.0 * BLOCKS_MAX);
        all(&sql, &["vacuum jobs"]).await;
        let blocks = blocks_for_first_row(&node, &sql).await;
        assert!(blocks <= BLOCKS_MAX, "{blocks} blocks");
        assert_eq!(
            column(&sql, "select count(payload) from jobs").await,
            "11000"
        );
    });
}

#[test]
#[ignore = "slow"]
fn readers_have_the_deleted_rows_removed() {
    run(async {
        let node = node_with_parts();
        let sql = queue(&node, "").await;
        all(&sql, &[DELETE]).await;
        assert!(blocks_for_first_row(&node, &sql).await > 2.0 * BLOCKS_MAX);
        until("the first row costs few blocks", async || {
            blocks_for_first_row(&node, &sql).await <= BLOCKS_MAX
        })
        .await;
    });
}

#[test]
#[ignore = "slow"]
fn vacuum_leaves_retained_history() {
    run(async {
        let node = node_with_parts();
        let sql = queue(&node, "with (retain history for '1 hour')").await;
        let before = column(&sql, "select mz_now()").await;
        all(&sql, &[DELETE, "vacuum"]).await;
        assert_eq!(column(&sql, FIRST_ROW).await, "1001");
        let past = format!("select min(id), count(payload) from jobs as of {before}");
        assert_eq!(column(&sql, &past).await, "1|12000");
    });
}
