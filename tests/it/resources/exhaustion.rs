//! No statement or request takes a node's stack, memory or threads, or outlives its client.

use std::io::Write;
use std::net::TcpStream;

use harness::Sql;
use harness::server::http_post_json;
use harness::wire::{Raw, cstr, frame};

use crate::support::node::{Node, column, run, run_alone};
use crate::support::wait::soon;

const LIMIT_BYTES: u64 = 400 << 20;

/// Its queries may hold 100 MB.
pub fn small_node() -> Node {
    Node::start_with(|launch| launch.args(&["--memory-limit", "400MB"]))
}

/// The process has never had much more memory than its limit. The allocator gives freed memory back
/// with a delay.
pub fn check_peak(node: &Node, what: &str) {
    // Only Linux records the peak.
    let peak = node
        .server
        .peak_bytes()
        .or_else(|| node.server.resident_bytes());
    let peak = peak.expect("a running node");
    assert!(peak < LIMIT_BYTES * 3 / 2, "{peak} bytes after {what:.300}");
}

fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    (1..=count).map(item).collect::<Vec<_>>().join(", ")
}

#[test]
fn recursion_ends_before_the_stack_does() {
    run(async {
        let node = small_node();
        let sql = node.sql().await;
        let block = "do $$ begin execute current_setting('my.block'); end $$";
        let set = format!("select set_config('my.block', $b${block}$b$, false)");
        sql.run(&set).await.expect("set");
        let chain = list(5000, |n| format!("c{n} as (table c{})", n - 1));
        for deep in [
            block,
            &format!("with c0 as (select 1), {chain} table c5000"),
            &format!("select null::int{}", "[]".repeat(100_000)),
            &format!("select 1, 1{}", " union select 1,1".repeat(13_000)),
            &format!("select 1 from {}pg_am", "pg_am as on join ".repeat(990)),
            &format!("select 1 from {}pg_am", "pg_am as cross join ".repeat(990)),
            &format!("select 1 from {}pg_am", "union(1) join ".repeat(11_000)),
            &format!("select 1 from {}", list(2000, |n| format!("pg_am t{n}"))),
        ] {
            assert_eq!(sql.state(deep).await, "54001", "{deep:.60}");
        }
        let names = format!("select 1{}", " + and".repeat(5000));
        assert_eq!(sql.state(&names).await, "42601");
        let names = format!("select 1{}", (" + 1".repeat(900) + " + union").repeat(200));
        assert_eq!(sql.state(&names).await, "54001");
        // These are not nested.
        let joins = (0..110).map(|n| format!(" natural left join (select 1 a{n}) t{n}"));
        let flat = format!(
            "select count(*) from (select) t{}",
            joins.collect::<String>()
        );
        assert_eq!(column(&sql, &flat).await, "1");
    });
}

#[test]
fn a_block_ends_with_its_timeout_whatever_it_executes() {
    run(async {
        let node = small_node();
        let sql = node.sql_after("set statement_timeout = '300ms'").await;
        // Each level tries twice.
        let again = "execute current_setting('my.block');";
        let block = format!("do $$ begin {again} exception when others then {again} end $$");
        let set = format!("select set_config('my.block', $b${block}$b$, false)");
        sql.run(&set).await.expect("set");
        assert_eq!(sql.state(&block).await, "57014");
        let caught =
            "do $$ begin loop end loop; exception when sqlstate '57014' then perform 1; end $$";
        assert_eq!(sql.state(caught).await, "00000");
    });
}

#[test]
#[ignore = "slow"]
fn planning_counts_towards_memory_and_time() {
    run(async {
        let node = small_node();
        let sql = node.sql_after("create table t (a int)").await;
        // Each query is a row of two of the one before.
        let doubling = list(40, |n| {
            format!("c{n} as (select row(a, a) a from c{})", n - 1)
        });
        let doubling = format!("with c0 as (table t), {doubling} select 1 from c40");
        let long = format!("select 1 in ({})", list(600_000, |n| n.to_string()));
        for large in [&doubling, &long] {
            assert_eq!(sql.state(large).await, "53200", "{large:.60}");
            let prepared = sql.client().prepare(large).await.expect_err("too large");
            assert_eq!(harness::sqlstate(&prepared), "53200");
            check_peak(&node, large);
        }
        sql.run("set statement_timeout = 1").await.expect("set");
        for large in [&doubling, &long] {
            assert_eq!(sql.state(large).await, "57014", "{large:.60}");
        }
    });
}

#[test]
fn operands_are_bound_once_or_copied_up_to_a_limit() {
    run_alone(async {
        for (level, deep) in [("1", "54001"), ("2", "00000")] {
            let flags = ["--memory-limit", "400MB", "--hold-level", level];
            let node = Node::start_with(|launch| launch.args(&flags));
            let setup = "create table t (b bool); insert into t values (true)";
            let sql = node.sql_after(setup).await;
            for (before, after) in [
                ("nullif(", ", false)"),
                ("case ", " when false then false when true then true end"),
                ("(", " between symmetric true and true)"),
            ] {
                let query = |n| format!("select {}b{} v from t", before.repeat(n), after.repeat(n));
                assert_eq!(sql.state(&query(40)).await, deep, "{before}");
                let view = format!("create materialized view m as {}", query(6));
                sql.run(&view).await.expect("a view");
                assert_eq!(column(&sql, "table m").await, "t");
                sql.run("drop materialized view m").await.expect("drop");
                check_peak(&node, before);
            }
        }
    });
}

#[test]
#[ignore = "slow"]
fn large_rows_count_towards_memory() {
    run(async {
        let node = small_node();
        let setup = "create table t (n int primary key);
            insert into t select 30000000 + g from generate_series(1, 50) g";
        let sql = node.sql_after(setup).await;
        let texts = |size: &str| list(30, |n| format!("repeat('{}', {size})", n % 10));
        for large in [
            "select repeat('a', 250000000), repeat('b', 250000000), repeat('c', 250000000)"
                .to_owned(),
            format!("select {}", texts("30000000")),
            // Each level doubles the quotes of the text.
            format!("select {}' '{}", "row(".repeat(28), ")".repeat(28)),
            format!("select {} from t", texts("n")),
            format!("select {} from t order by n", texts("n")),
            format!(
                "select {} from (select repeat('a', n) v from t) s",
                list(100, |_| "v".to_owned())
            ),
            format!(
                "select {} from t",
                list(30, |n| format!("array[repeat('a', n + {n})]"))
            ),
            format!(
                "select {} from t",
                list(30, |n| format!("repeat('a', n + {n}) = ''")).replace(", r", " or r")
            ),
        ] {
            assert_eq!(sql.state(&large).await, "53200", "{large:.90}");
            check_peak(&node, &large);
        }
        let view = format!(
            "create materialized view m as select {} from t",
            list(30, |n| format!("repeat('a', n + {n}) c{n}"))
        );
        sql.run("delete from t where n > 30000001")
            .await
            .expect("delete");
        sql.run(&view).await.expect("a view");
        assert_eq!(sql.state("table m").await, "53200");
        check_peak(&node, &view);
    });
}

/// Runs statements until one is refused for lack of memory.
async fn fill(node: &Node, sql: &Sql, statement: impl Fn(usize) -> String) {
    for n in 0..100 {
        let statement = statement(n);
        let state = sql.state(&statement).await;
        check_peak(node, &statement);
        if state != "00000" {
            assert!(n > 2 && state == "53200", "{state} for {statement:.90}");
            return;
        }
    }
    panic!("never refused: {:.90}", statement(0));
}

#[test]
#[ignore = "slow"]
fn what_a_session_keeps_counts_towards_memory() {
    run(async {
        let node = small_node();
        let sql = node.sql().await;
        let value = "repeat('x', 10000000)";
        let set = |n| format!("select set_config('my.s{n}', {value}, false) is null");
        fill(&node, &sql, set).await;
        sql.run("reset all").await.expect("reset");
        let text = "x".repeat(900_000);
        fill(&node, &sql, |n| format!("prepare p{n} as select '{text}'")).await;
        sql.run("deallocate all").await.expect("deallocate");
        let variables = (0..50).map(|n| format!("v{n} text := {value};"));
        for large in [
            format!(
                "select count(set_config('my.s' || g, {value}, false)) from generate_series(1, 100) g"
            ),
            format!("do $$ begin loop raise notice '%', {value}; end loop; end $$"),
            format!(
                "do $$ begin execute 'select 1' using {}; end $$",
                list(100, |_| value.to_owned())
            ),
            format!(
                "do $$ begin raise '{}', {}; end $$",
                "% ".repeat(100),
                list(100, |_| value.to_owned())
            ),
            format!("select 1 /* é{} */", "\n".repeat(30_000_000)),
            format!(
                "do $$ declare {} begin end $$",
                variables.collect::<String>()
            ),
        ] {
            assert_eq!(sql.state(&large).await, "53200", "{large:.90}");
            check_peak(&node, &large);
        }
        let many = "begin; select count(set_config('my.t' || g, '', true)) from generate_series(1, 3000) g";
        sql.run(many).await.expect("settings");
        fill(&node, &sql, |_| {
            "savepoint s; set local my.a = '1';".repeat(30)
        })
        .await;
        sql.run("rollback").await.expect("rollback");
        // All of it was given back.
        assert_eq!(column(&sql, &set(0)).await, "f");
    });
}

const ENDLESS: &str = "select count(*) from generate_series(1, 1000000) a, generate_series(1, 1000000) b where a + b = 0";

/// Waits until the endless query runs, lets its client leave, and waits until it has ended.
async fn check_ends(sql: &Sql, leave: impl FnOnce()) {
    let running = "select count(*) from pg_stat_activity where query like '%a + b = 0%' and pid <> pg_backend_pid()";
    soon(sql, running, "1").await;
    leave();
    soon(sql, running, "0").await;
}

#[test]
fn a_query_that_only_computes_ends_when_its_client_leaves() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let simple = frame(b'Q', &cstr(ENDLESS));
        let extended = [
            frame(b'P', &[&[0][..], &cstr(ENDLESS), &[0, 0]].concat()),
            frame(b'B', &[0; 8]),
            frame(b'E', &[0; 5]),
            frame(b'S', &[]),
        ];
        let block = frame(
            b'Q',
            &cstr("do $$ begin loop /* a + b = 0 */ end loop; end $$"),
        );
        let flushed = [extended[..3].concat(), frame(b'H', &[])].concat();
        let copy = frame(b'Q', &cstr(&format!("copy ({ENDLESS}) to stdout")));
        for (request, farewell) in [
            (&flushed, vec![]),
            (&copy, frame(b'X', &[])),
            (&simple, vec![]),
            (&simple, frame(b'X', &[])),
            (&extended.concat(), vec![]),
            (&block, vec![]),
        ] {
            let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
            raw.bytes(request).expect("a request");
            check_ends(&sql, move || raw.bytes(&farewell).expect("a farewell")).await;
        }
        let at = node.server.http_addr();
        let body = format!(r#"{{"query": "{ENDLESS}"}}"#);
        let mut http = TcpStream::connect(at).expect("a connection");
        let head = format!("POST /sql HTTP/1.1\r\nhost: {at}\r\ncontent-type: application/json");
        write!(
            http,
            "{head}\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("a request");
        check_ends(&sql, move || drop(http)).await;
    });
}

#[test]
fn exponents_in_json_cost_no_more_than_the_text_is_long() {
    run_alone(async {
        let node = small_node();
        let sql = node
            .sql_after("create source s from webhook body format json")
            .await;
        let post = |body: &str| {
            let path = "/api/webhook/clusterd/public/s";
            http_post_json(node.server.http_addr(), path, body)
                .expect("an answer")
                .0
        };
        let array = format!("[{}]", list(18_000, |_| "1e131000".to_owned()));
        assert_eq!(post(&array), 413);
        assert_eq!(post(&"1e131000\n".repeat(18_000)), 413);
        assert_eq!(post(&"0.01e131073\n".repeat(60)), 413);
        assert_eq!(post("1e131000"), 200);
        assert_eq!(
            post(&format!("[{}]", list(5000, |_| "1.5e308".to_owned()))),
            200
        );
        let checked = "create source c from webhook body format text check (with (body) body::jsonb is not null)";
        sql.run(checked).await.expect("a source");
        let few = format!("[{}]", list(60, |_| "1e131000".to_owned()));
        let answer = http_post_json(
            node.server.http_addr(),
            "/api/webhook/clusterd/public/c",
            &few,
        );
        assert_eq!(answer.expect("an answer").0, 403);
        let largest = "select count(*) from s where body = '1e131000'";
        assert_eq!(column(&sql, largest).await, "1");
        assert_eq!(
            sql.state(&format!("select '{array}'::jsonb")).await,
            "54000"
        );
        sql.run("set statement_timeout = '100ms'")
            .await
            .expect("set");
        let numbers = array.replace('[', "{").replace(']', "}");
        assert_eq!(
            sql.state(&format!("select '{numbers}'::numeric[]")).await,
            "57014"
        );
        check_peak(&node, "long numbers");
    });
}
