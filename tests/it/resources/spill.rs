//! Queries that outgrow their memory use a temporary file, and leave nothing behind.

use harness::Sql;

use crate::support::node::{Node, all, column, refusal, run};
use crate::support::small_disk::node_on_small_disk;

/// The lowest limit that counts: queries spill at 1 MiB.
const LOW_MEMORY: &str = "set clusterd.memory_limit = '2MB'";
const SORT: &str = "select g, repeat('x', 1000) from generate_series(1, 4000) g order by g desc";
const FILE_BYTES: &str = "clusterd_temp_file_bytes";
const SPILLED_BYTES: &str = "clusterd_spilled_bytes_total";

/// Large enough for several threads. Half of `skewed` is 0, and `n` has equal values of two scales.
const SETUP: &str = "create table t (id int, k int, skewed int, n numeric, v text);
    insert into t select g, nullif(g * 7919 % 20011, g % 20011 / 4), case when g % 7 > 0 then g % 2 * g end,
        round(g % 15001, g % 2), repeat(md5((g % 30000)::text), 3) from generate_series(1, 34000) g;
    insert into t select * from t where id % 100 = 0";

const QUERIES: [&str; 22] = [
    "select * from t order by skewed desc nulls last, n",
    "select v from t order by n desc, k limit 20000 offset 777",
    "select id, v from t offset 5",
    "select id, v from (select * from t order by v, id limit 30000 offset 3) s",
    "select distinct v from t",
    "select distinct on (n) n, v, id from t order by n, v desc, id",
    "select n, count(*), sum(k), min(v), avg(id), array_agg(skewed) from t group by n",
    "select v, count(*) from t group by v limit 50 offset 20000",
    "select id % 50, md5(string_agg(v, ',' order by id)), count(distinct k) from t group by 1",
    "select count(distinct v), count(distinct n), count(distinct skewed), sum(id) from t",
    "select skewed, count(distinct v) from t group by skewed",
    "select v from t except all select v from t where id % 3 = 0",
    "select v, n from t intersect select v, n from t where id % 3 > 0",
    "select a.v, b.v from t a join t b on a.k = b.id",
    "select a.v, b.v, c.v from t a join t b on a.n = b.n join t c on c.id = b.k and c.v < a.v",
    "select a.v, b.v from t a join (select * from t where id > 3000) b on a.id - 1 = b.skewed",
    "select a.v, b.v from t a left join t b on a.v = b.v and a.skewed = b.id",
    "select a.v, b.v from t a full join t b on a.skewed = b.k",
    "select id from t a where not exists (select from t b where b.v = a.v and b.id = a.skewed)",
    "with w as materialized (select v, max(id) m from t group by v) select * from w a join w b on a.m = b.m + 1",
    "select id, rank() over w, lag(v) over w from t window w as (partition by k % 100 order by n, id)",
    "select v, 1 / (max(id) - 29999) from t group by v",
];

fn metric(node: &Node, name: &str) -> f64 {
    node.server.metrics().expect("metrics")[name]
}

/// The rows, sorted unless the query defines their order, or the SQLSTATE.
async fn answer(sql: &Sql, query: &str) -> Result<Vec<String>, String> {
    let answer = sql.rows(query).await.map_err(|e| harness::sqlstate(&e))?;
    let mut rows: Vec<_> = answer.rows().iter().map(|row| format!("{row:?}")).collect();
    if !query.contains("from t order by") {
        rows.sort();
    }
    Ok(rows)
}

#[test]
#[ignore = "slow"]
fn spilled_queries_answer_as_those_in_memory() {
    run(async {
        let node = Node::start();
        let (large, small) = (
            node.sql_after(SETUP).await,
            node.sql_after(LOW_MEMORY).await,
        );
        // A transaction that has changed the table cannot retry in a CLUSTER.
        for sql in [&large, &small] {
            all(sql, &["begin", "insert into t values (0)"]).await;
        }
        for query in QUERIES {
            let before = metric(&node, SPILLED_BYTES);
            let expected = answer(&large, query).await;
            assert_eq!(metric(&node, SPILLED_BYTES), before, "{query}");
            let found = answer(&small, query).await;
            assert!(found == expected, "{query}: {:?}", found.err());
            assert!(metric(&node, SPILLED_BYTES) > before, "{query}");
            assert_eq!(metric(&node, FILE_BYTES), 0.0, "{query}");
        }
    });
}

/// Threads look for the first 2,000 rows, and give up because their candidates take 2 MB.
#[test]
fn first_rows_that_do_not_fit_are_sorted_on_disk() {
    run(async {
        let node = Node::start();
        let setup = "create table t as select g from generate_series(1, 34000) g";
        let sql = node.sql_after(&format!("{setup}; {LOW_MEMORY}")).await;
        let query =
            "select g, repeat(g::text, 200) v from t order by v desc, g limit 2 offset 1998";
        let (before, rows) = (metric(&node, SPILLED_BYTES), answer(&sql, query).await);
        assert!(metric(&node, SPILLED_BYTES) > before);
        all(&sql, &["reset clusterd.memory_limit"]).await;
        assert!(rows.is_ok() && rows == answer(&sql, query).await);
    });
}

#[test]
fn a_cursor_keeps_its_file_which_counts_towards_temp_file_limit() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(LOW_MEMORY).await;
        let declare = format!("declare c cursor with hold for {SORT}");
        all(
            &sql,
            &["set temp_file_limit = '6MB'", &declare, "move 3000 in c"],
        )
        .await;
        let refused = refusal(&sql, SORT).await;
        assert!(
            refused.contains("exceeds temp_file_limit (6144kB)"),
            "{refused}"
        );
        assert!(column(&sql, "fetch c").await.starts_with("1000|x"));
        assert!(metric(&node, FILE_BYTES) > 4e6);
        all(&sql, &["close c", SORT, "set temp_file_limit = 0"]).await;
        assert_eq!(sql.state(SORT).await, "53400");
        assert_eq!(sql.state("set temp_file_limit = -2").await, "22023");
        all(&sql, &["set temp_file_limit = -1", SORT]).await;
        assert_eq!(metric(&node, FILE_BYTES), 0.0);
    });
}

#[test]
fn no_file_outlasts_a_timeout_or_a_crash() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql_after(LOW_MEMORY).await;
        all(&sql, &["set statement_timeout = '200ms'"]).await;
        while metric(&node, SPILLED_BYTES) == 0.0 {
            assert_eq!(sql.state(&SORT.replace("4000", "4000000")).await, "57014");
        }
        assert_eq!(metric(&node, FILE_BYTES), 0.0);
        let declare = format!("declare c cursor with hold for {SORT}");
        all(&sql, &["reset statement_timeout", &declare]).await;
        let dir = node.server.data_dir().join("tmp");
        let files = || std::fs::read_dir(&dir).expect("the directory").count();
        assert_eq!(files(), 0);
        // As after a kill between creating and unlinking.
        std::fs::write(dir.join("0.spill"), "").expect("a file");
        node.crash();
        assert_eq!(files(), 0);
    });
}

#[test]
fn explain_analyze_shows_what_has_spilled() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let explain = "explain analyze select distinct repeat('x', 1000) || g from generate_series(1, 3000) g";
        assert!(!column(&sql, explain).await.contains("pilled"));
        all(&sql, &[LOW_MEMORY]).await;
        let plan = column(&sql, explain).await;
        assert!(
            plan.contains("(spilled=") && plan.contains("Spilled: "),
            "{plan}"
        );
    });
}

#[test]
#[cfg(target_os = "linux")]
fn a_spill_leaves_room_for_the_log() {
    let Some(node) = node_on_small_disk() else {
        return;
    };
    run(async {
        let sql = node.sql_after(LOW_MEMORY).await;
        assert_eq!(sql.state(SORT).await, "53100");
        all(&sql, &["create table t as select 1"]).await;
    });
}
