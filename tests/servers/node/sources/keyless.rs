//! Tables without a key, under REPLICA IDENTITY FULL.

use super::{change, connected, connection, soon_equal, status};
use crate::support::node::{Node, all, column, refusal, run};
use crate::support::part_checks::small_parts;
use crate::support::wait::soon;

const SETUP: &str = "create table t (n numeric, j json, v text, hidden serial);
    alter table t replica identity full, alter v set storage external; create publication p for table t;
    insert into t values (1.0, '{ }'), (1.0, '{ }'), (1.0, '{ }'), (1.00, '{}'), (null, null)";
const SOURCE: &str = "create source s from postgres connection pg (publication 'p', exclude columns (t.hidden)) for all tables";
const ROWS: &str = "select string_agg(r || '*' || c, ' ' order by r) from (select concat(n, j, length(v)) r, count(*) c from t group by 1) g";

#[test]
fn equal_rows_are_counted() {
    run(async {
        let (server, upstream, _node, in_memory) = connected(SETUP).await;
        let node = Node::start_with(small_parts);
        let on_disk = node.sql_after(&connection("pg", &server)).await;
        for (here, there) in [
            (SOURCE, ""),
            (
                "",
                "delete from t where hidden in (1, 5); update t set n = 2 where hidden = 2",
            ),
            (
                "",
                "insert into t select g % 50, '[]', repeat('x', 9000) from generate_series(1, 600) g; update t set n = n + 1 where hidden % 3 = 0",
            ),
            (
                "alter source s refresh",
                "delete from t where hidden % 7 = 0",
            ),
            ("", "update t set n = 0 where hidden < 99"),
            (
                "",
                "truncate t restart identity; insert into t values (1), (1), (1); delete from t where hidden = 1",
            ),
        ] {
            change(&upstream, there).await;
            for sql in [&in_memory, &on_disk] {
                all(sql, &[here]).await;
                soon(sql, &status("status", "t"), "running").await;
                soon_equal(sql, &upstream, ROWS).await;
                assert_eq!(column(sql, &status("error is null", "s")).await, "t");
            }
        }
    });
}

#[test]
fn older_nodes_and_partitions_without_whole_rows_are_reasons_to_refuse() {
    run(async {
        let (server, upstream, _node, sql) = connected(SETUP).await;
        let held = Node::start_with(|launch| launch.args(&["--hold-level", "3"]));
        let error = refusal(&held.sql_after(&connection("pg", &server)).await, SOURCE).await;
        assert!(error.contains("table without a key"), "{error}");
        change(&upstream, "create table root (a int, b int) partition by list (a); alter table root replica identity full;
            create table part partition of root (primary key (a)) default;
            alter publication p add table root; alter publication p set (publish_via_partition_root)").await;
        let error = refusal(&sql, SOURCE).await;
        assert!(
            error.contains("identity of partition public.part"),
            "{error}"
        );
    });
}
