//! Statements that are too long, too deep or too wide end in an error of their own session, never
//! in the end of the server.

use std::time::{Duration, Instant};

use harness::Sql;
use harness::sql::error_text;
use harness::wire::{Raw, cstr, frame};

use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, alone, column, run, run_alone};

/// What a bomb may come to: the answer, "too complex" / "too big", a syntax error, or out of memory
/// for the statement.
const GRACEFUL: [&str; 6] = ["00000", "54000", "54001", "54011", "53200", "42601"];

#[test]
#[ignore = "slow"]
fn deep_statements_are_refused_and_the_server_lives() {
    run(async {
        let mut node = Node::start();
        let deep = 50_000;
        let bombs = [
            format!("select {}1{}", "(".repeat(deep), ")".repeat(deep)),
            format!("select {}", "(".repeat(deep)),
            format!("select {}1", "- ".repeat(deep)),
            format!("select {} true", "not ".repeat(deep)),
            format!("select 1{}", " + 1".repeat(deep)),
            format!("select true{}", " and true".repeat(deep)),
            format!("select 'a'{}", " || 'a'".repeat(deep)),
            format!(
                "select {}1{}",
                "case when true then ".repeat(deep),
                " end".repeat(deep)
            ),
            format!("select {}1{}", "abs(".repeat(deep), ")".repeat(deep)),
            format!("select 1{}", "::int".repeat(deep)),
            format!(
                "{}select 1{}",
                "select * from (".repeat(5_000),
                ") t".repeat(5_000)
            ),
            format!("select 1{}", " union all select 1".repeat(5_000)),
            format!(
                "select * from (select 1 as a) t0{}",
                (1..2_000)
                    .map(|i| format!(" cross join (select 1 as a{i}) t{i}"))
                    .collect::<String>()
            ),
            format!("select array{}1{}", "[".repeat(deep), "]".repeat(deep)),
            format!("create table {}", "(".repeat(deep)),
            format!("{} select 1", "explain ".repeat(deep)),
        ];
        for bomb in bombs {
            let sql = node.sql().await;
            let state = sql.state(&bomb).await;
            assert!(
                node.server.is_alive(),
                "the server died of: {:.60}\n{}",
                bomb,
                node.server.output()
            );
            assert!(
                GRACEFUL.contains(&state.as_str()),
                "{state} for: {bomb:.60}"
            );
            assert_eq!(column(&node.sql().await, "select 1").await, "1");
        }
    });
}

#[test]
fn deep_views_are_refused_or_work() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (a int); create view v0 as select a from t")
            .await;
        for i in 1..200 {
            let state = sql
                .state(&format!(
                    "create view v{i} as select a + 1 as a from v{}",
                    i - 1
                ))
                .await;
            assert!(GRACEFUL.contains(&state.as_str()), "{state} at {i}");
        }
        let state = sql.state("select * from v199").await;
        assert!(
            GRACEFUL.contains(&state.as_str()) || state == "42P01",
            "{state}"
        );
    });
}

/// Views that read one another twice stand for plans that double at each step.
async fn doubling_views(sql: &Sql, name: &str, steps: usize, body: &str) {
    for i in 1..=steps {
        let below = format!("{name}{}", i - 1);
        let body = body.replace("below", &below);
        sql.run(&format!("create view {name}{i} as {body}"))
            .await
            .expect("view");
    }
}

#[test]
fn planning_holds_up_nobody_and_ends_with_the_statement() {
    run_alone(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table d (a int primary key);
                 create view w0 as select a from d;
                 create view h0 as select a, count(*) as n from d group by a",
            )
            .await;
        let twice = "select x.a from below x join below y on x.a = y.a";
        doubling_views(&sql, "w", 14, twice).await;
        for i in [6, 14] {
            let state = sql.state(&format!("select count(*) from w{i}")).await;
            assert_eq!(state, "54000", "joins of w{i}");
        }
        assert_eq!(column(&sql, "select count(*) from w4").await, "0");
        let apart = "select x.a, count(*) as n from below x join below y on x.a = y.n group by x.a";
        doubling_views(&sql, "h", 14, apart).await;
        assert_eq!(sql.state("select count(*) from h14").await, "54001");
        let started = Instant::now();
        let busy: Vec<_> = long_plans(&node, 3).await;
        let mut answers = 0;
        while busy.iter().any(|session| !session.is_finished()) {
            let asked = Instant::now();
            let other = node.sql().await;
            assert_eq!(column(&other, "select 1").await, "1");
            let (status, _) = node.server.http("/livez").expect("an answer");
            assert_eq!(status, 200);
            assert!(
                asked.elapsed() < Duration::from_secs(5),
                "{:?}",
                asked.elapsed()
            );
            answers += 1;
        }
        for session in busy {
            assert_eq!(session.await.expect("a session"), "57014");
        }
        assert!(answers > 0 && started.elapsed() < Duration::from_secs(30));
    });
}

/// Sessions that plan for longer than they may.
async fn long_plans(node: &Node, count: usize) -> Vec<tokio::task::JoinHandle<String>> {
    let mut sessions = vec![];
    for _ in 0..count {
        let sql = node.sql_after("set statement_timeout = '200ms'").await;
        sessions.push(tokio::spawn(async move {
            sql.state("select count(*) from h9").await
        }));
    }
    sessions
}

/// A plan travels to the node that runs it, which may be the one that was asked or not.
#[test]
#[ignore = "slow"]
fn deep_plans_are_taken_or_refused_alike_at_every_node() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        for statement in [
            "create table t (k int primary key, v int)",
            "insert into t values (1, 1), (2, 2)",
            "create materialized view m as select k, v from t",
        ] {
            let done = sql[0].run(statement).await;
            done.unwrap_or_else(|e| panic!("{statement}: {}", harness::sql::error_text(&e)));
        }
        let union = |n: usize| {
            let term = |i: usize| format!("select k + {i} as k from t where v < {i}");
            let terms: Vec<String> = (0..n).map(term).collect();
            format!("select count(*) from ({}) u", terms.join(" union "))
        };
        let except = |n: usize| {
            let term = |i: usize| format!("select k + {i} as k from t where v < {i}");
            let terms: Vec<String> = (0..n).map(term).collect();
            format!("select count(*) from ({}) u", terms.join(" except "))
        };
        let sum = |n: usize| format!("select k{} from m", " + v".repeat(n));
        for statement in [10, 60, 100, 280]
            .into_iter()
            .flat_map(|n| [union(n), except(n), sum(n)])
        {
            let mut states = vec![];
            for session in &sql {
                states.push(session.state(&statement).await);
            }
            let what = format!("{statement:.60} ({} bytes)", statement.len());
            assert!(
                states.iter().all(|s| *s == states[0]),
                "{states:?} for {what}"
            );
            assert!(
                ["00000", "54001"].contains(&states[0].as_str()),
                "{states:?} for {what}"
            );
        }
        assert_eq!(column(&sql[0], &union(280)).await, "279");
        assert_eq!(sql[0].state(&except(280)).await, "54001");
        let view = format!("create materialized view deep as {}", except(280));
        assert_eq!(sql[1].state(&view).await, "54001");
        for session in &sql {
            assert_eq!(column(session, "select count(*) from m").await, "2");
        }
    });
}

#[test]
fn statement_over_the_size_limit_is_refused_without_being_read_into_memory() {
    run_alone(async {
        let node = Node::start();
        let before = node.server.resident_bytes().expect("resident memory");
        let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
        raw.bytes(&harness::wire::framed_as(b'Q', 0x7FFF_FFFF, b"select 1"))
            .expect("send");
        let message = raw.read().expect("an answer");
        assert_eq!(message.tag, b'E');
        let state = message.field(b'C').expect("a SQLSTATE");
        assert!(state == "54000" || state == "08P01", "{state}");
        let grown = node
            .server
            .resident_bytes()
            .expect("resident memory")
            .saturating_sub(before);
        assert!(
            grown < 256 << 20,
            "the claimed length alone cost {grown} bytes"
        );
        assert_eq!(column(&node.sql().await, "select 1").await, "1");
    });
}

/// They change more than a session gathers.
#[test]
#[ignore = "slow"]
fn large_tables_are_changed_as_a_whole() {
    run(async {
        let node = Node::start();
        let setup = "create table t (k int primary key, g int not null, v text);
            create materialized view mv as select g, count(*) as n, sum(k) as s, sum(length(v)) as l from t group by g;
            insert into t select n, n % 10, repeat('x', 100000) from generate_series(1, 600) as s(n)";
        let sql = node.sql_after(setup).await;
        let sums = "select count(*), sum(k), sum(length(v)) from t";
        let check = async |expected: &str| {
            assert_eq!(column(&sql, sums).await, expected);
            let view = "select coalesce(sum(n), 0), sum(s), sum(l) from mv";
            assert_eq!(column(&sql, view).await, expected, "by the view");
        };
        check("600|180300|60000000").await;
        for (statement, state) in [
            ("update t set k = 1", "23505"),
            ("update t set k = 10 where g <> 0", "23505"),
            ("update t set g = null where k > 10", "23502"),
            ("update t set g = 1 / (k - 599)", "22012"),
            ("delete from t where 1 / (k - 599) = 0", "22012"),
        ] {
            assert_eq!(sql.state(statement).await, state, "{statement}");
        }
        check("600|180300|60000000").await;
        for (statement, changed, expected) in [
            ("update t set k = k + 1", 600, "600|180900|60000000"),
            (
                "update t set k = -k, v = v || 'y' where g <> 0",
                540,
                "600|-144180|60000540",
            ),
            (
                "delete from t where g not in (0, 3)",
                480,
                "120|420|12000060",
            ),
        ] {
            assert_eq!(
                sql.count(statement).await.expect("changed"),
                changed,
                "{statement}"
            );
            check(expected).await;
        }
        let more = "insert into t select n, 0, repeat('x', 100000) from generate_series(1000, 1400) as s(n)";
        sql.run(more).await.expect("insert");
        assert_eq!(sql.count("delete from t").await.expect("deleted"), 521);
        check("0|NULL|NULL").await;
        assert_eq!(sql.state("insert into t values (1, 1, '')").await, "00000");
    });
}

/// A node whose queries may hold 200 MB, with a table of so many rows of 100 KB each, and another
/// one.
async fn large_table(rows: u32) -> (Node, Sql) {
    let node = Node::start_with(|launch| launch.args(&["--memory-limit", "800MB"]));
    let setup = "create table t (k int primary key, g int, v text);
        create table u (k int primary key, x int);
        insert into u select n, 2 * n from generate_series(1, 3000) n;
        create materialized view mv as select count(*) as n, sum(k) as k, sum(g) as g, sum(length(v)) as l from t";
    let sql = node.sql_after(setup).await;
    for from in (1..=rows).step_by(600) {
        let to = rows.min(from + 599);
        let wide = format!(
            "insert into t select n, n, repeat('x', 100000) from generate_series({from}, {to}) n"
        );
        sql.run(&wide).await.expect("insert");
    }
    (node, sql)
}

async fn check_sums(sql: &Sql, expected: &str) {
    let sums = "select count(*), sum(k), sum(g), sum(length(v)) from t";
    assert_eq!(column(sql, sums).await, expected);
    let view = "select n, k, g, l from mv";
    assert_eq!(column(sql, view).await, expected, "by the view");
}

async fn change(sql: &Sql, statement: &str, changed: u64) {
    let count = sql.count(statement).await;
    let count = count.unwrap_or_else(|e| panic!("{statement}: {}", error_text(&e)));
    assert_eq!(count, changed, "{statement}");
}

#[test]
#[ignore = "slow"]
fn updates_of_all_forms_may_change_more_than_queries_hold() {
    run(async {
        let (_node, sql) = large_table(1200).await;
        for (statement, state) in [
            ("update t set k = 1 from u where u.k = t.k", "23505"),
            (
                "update t set g = 1 / (x - 2400) from u where u.k = t.k",
                "22012",
            ),
            ("update t set g = 1 returning 1 / (k - 1200)", "22012"),
        ] {
            assert_eq!(sql.state(statement).await, state, "{statement}");
        }
        check_sums(&sql, "1200|720600|720600|120000000").await;
        change(&sql, "update t set g = x from u where u.k = t.k", 1200).await;
        check_sums(&sql, "1200|720600|1441200|120000000").await;
    });
}

/// On a node of its own: old versions of rows stay in memory for some seconds.
#[test]
#[ignore = "slow"]
fn updates_with_subqueries_or_returning_may_change_more_than_queries_hold() {
    run(async {
        let (_node, sql) = large_table(1200).await;
        let nested = "update t set g = (select x + 1 from u where u.k = t.k) where k > 800";
        change(&sql, nested, 400).await;
        check_sums(&sql, "1200|720600|1121200|120000000").await;
        let returning = "update t set g = k where k > 800 returning g - k";
        assert_eq!(column(&sql, returning).await, ["0"; 400].join(" "));
        check_sums(&sql, "1200|720600|720600|120000000").await;
    });
}

#[test]
#[ignore = "slow"]
fn later_statements_of_a_block_see_its_large_changes() {
    run(async {
        let (_node, sql) = large_table(1200).await;
        for end in ["rollback", "commit"] {
            sql.run("begin").await.expect("begin");
            change(&sql, "update t set g = -g where k <= 600", 600).await;
            change(&sql, "update t set g = 0 where k = 600", 1).await;
            change(&sql, "delete from t where k = 1200", 1).await;
            let sum = "select sum(g) from t";
            assert_eq!(column(&sql, sum).await, "359400");
            sql.run("savepoint s").await.expect("savepoint");
            change(&sql, "delete from t", 1199).await;
            assert_eq!(column(&sql, sum).await, "NULL");
            sql.run("rollback to s").await.expect("rollback");
            sql.run(end).await.expect(end);
            let expected = match end {
                "commit" => "1199|719400|359400|119900000",
                _ => "1200|720600|720600|120000000",
            };
            check_sums(&sql, expected).await;
        }
    });
}

#[test]
#[ignore = "slow"]
fn deletes_of_all_forms_may_change_more_than_queries_hold() {
    run(async {
        let (_node, sql) = large_table(2400).await;
        let not_in = "delete from t where k not in (select k from u where k <> 2400)";
        change(&sql, not_in, 1).await;
        sql.run("begin").await.expect("begin");
        change(&sql, "delete from t where k > 1300", 1099).await;
        sql.run("rollback").await.expect("rollback");
        let returning =
            "delete from t using u where u.k = t.k and t.k > 1200 returning x - 2 * t.k";
        assert_eq!(column(&sql, returning).await, ["0"; 1199].join(" "));
        let rows = sql.rows("delete from t where k > 10 returning *").await;
        assert_eq!(rows.expect("rows").len(), 1190);
        let exists = "delete from t where exists (select from u where u.k = t.k)";
        change(&sql, exists, 10).await;
        check_sums(&sql, "0|NULL|NULL|NULL").await;
    });
}

#[test]
fn long_statements_below_the_limit_work() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (k int, v text)").await;
        let rows: Vec<String> = (0..5_000).map(|k| format!("({k}, 'value {k}')")).collect();
        assert_eq!(
            sql.count(&format!("insert into t values {}", rows.join(", ")))
                .await
                .expect("insert"),
            5_000
        );
        let long = "x".repeat(500_000);
        assert_eq!(
            column(&sql, &format!("select length('{long}')")).await,
            "500000"
        );
        let list: Vec<String> = (0..2_000).map(|k| k.to_string()).collect();
        assert_eq!(
            column(
                &sql,
                &format!("select count(*) from t where k in ({})", list.join(", "))
            )
            .await,
            "2000"
        );
    });
}

/// Each Describe of a few bytes is answered with 70 KB.
#[test]
#[ignore = "slow"]
fn answers_that_nobody_reads_are_not_gathered_in_memory() {
    let _alone = alone();
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    let columns: Vec<_> = (0..1600)
        .map(|n| format!("{n} as a_column_with_a_long_name_{n}"))
        .collect();
    let parse = [
        &cstr("wide")[..],
        &cstr(&format!("select {}", columns.join(", "))),
        &[0, 0],
    ];
    raw.send(b'P', &parse.concat()).expect("parse");
    raw.send(b'S', &[]).expect("sync");
    raw.until(b'Z').expect("an answer");
    let before = node.server.resident_bytes().expect("resident memory");
    let count = 3000;
    // They all fit into the socket's buffers.
    raw.bytes(&frame(b'D', &cstr("Swide")).repeat(count))
        .expect("describe");
    raw.send(b'S', &[]).expect("sync");
    raw.read().expect("the first answer");
    let after = node.server.resident_bytes().expect("resident memory");
    let rest = raw.until(b'Z').expect("the others");
    assert_eq!(rest.iter().filter(|m| m.tag == b'T').count(), count);
    let grown = after.saturating_sub(before);
    assert!(grown < 64 << 20, "{grown} bytes");
}

#[test]
fn too_many_columns_or_parameters_are_an_error() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let columns: Vec<String> = (0..5_000).map(|i| format!("c{i} int")).collect();
        assert_eq!(
            sql.state(&format!("create table wide ({})", columns.join(", ")))
                .await,
            "54011"
        );
        let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
        let mut parse = cstr("");
        parse.extend(cstr("select $70000::int"));
        parse.extend([0, 0]);
        raw.send(b'P', &parse).expect("parse");
        raw.send(b'S', &[]).expect("sync");
        let messages = raw.until(b'Z').expect("an answer");
        assert_eq!(messages[0].tag, b'E', "parameter 70000 was accepted");
    });
}

/// Each of these took all memory, or its thread for as long as it liked.
#[test]
#[ignore = "slow"]
fn a_call_that_would_be_too_much_is_refused() {
    const MEMORY_MAX: u64 = 1536 << 20;
    const TOO_LARGE: &[&str] = &["54000"];
    const TOO_MUCH: &[&str] = &["53200", "54000"];
    run_alone(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (id int primary key);
                 insert into t select g from generate_series(1, 3000) g",
            )
            .await;
        let before = node.server.resident_bytes().expect("resident memory");
        for (call, states) in [
            (
                "'a' ~ repeat('vxx.0.0-rc.4 (5b079d80c)', 400000)",
                &["2201B"][..],
            ),
            (
                "regexp_replace('a', repeat('(\\w)', 50000), '')",
                &["2201B"],
            ),
            ("string_agg(repeat('x', 1000000), '') from t", TOO_MUCH),
            (
                "string_agg(repeat('x', 1000000), '') from generate_series(1, 3000)",
                TOO_MUCH,
            ),
            ("string_to_array(repeat('a', 100000000), null)", TOO_LARGE),
            (
                "regexp_matches(repeat('a', 100000000), '((((((((a{200}))))))))', 'g')",
                TOO_LARGE,
            ),
            (
                "regexp_replace(repeat('a', 1000), '.*', repeat('\\&', 100000000))",
                TOO_LARGE,
            ),
            (
                "regexp_match(repeat('a', 100000000), '((((((((a*))))))))')",
                TOO_LARGE,
            ),
            ("format('%1$200000000s%1$200000000s', 'a')", TOO_LARGE),
            ("to_char(1, repeat('9', 100000000))", TOO_LARGE),
            (
                "quote_literal(quote_literal(repeat('''', 100000000)))",
                TOO_LARGE,
            ),
        ] {
            let state = sql.state(&format!("select {call}")).await;
            assert!(states.contains(&state.as_str()), "{state} for {call}");
            let after = node.server.resident_bytes().expect("resident memory");
            let grown = after.saturating_sub(before);
            assert!(grown < MEMORY_MAX, "{grown} bytes after {call}");
        }
        let large = "select length(repeat('x', 100000000)), 'cab' ~ repeat('(a|b|c)', 3)";
        assert_eq!(column(&sql, large).await, "100000000|t");
    });
}

/// No query takes the memory that views have.
#[test]
fn queries_hold_a_part_of_the_nodes_memory() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--memory-limit", "512MB"]));
        let sql = node.sql().await;
        // One partition of a window cannot spill.
        let wide = |rows| {
            format!("select lag(repeat('x', 1000) || g) over () from generate_series(1, {rows}) g")
        };
        assert_eq!(sql.state(&wide(150_000)).await, "53200");
        assert_eq!(sql.state(&wide(30_000)).await, "00000");
    });
}

/// What takes long by itself ends in its middle.
#[test]
fn a_long_call_ends_with_its_statement() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("set statement_timeout = '300ms'").await;
        let started = Instant::now();
        for long in [
            "select repeat('a', 3000000) like '%' || repeat('a', 1000000) || '_b%'",
            "select regexp_count(repeat('A', 3000000), '.*[^A-Z]|[A-Z]')",
        ] {
            assert_eq!(sql.state(long).await, "57014", "{long}");
        }
        let took = started.elapsed();
        assert!(took < Duration::from_secs(20), "{took:?}");
    });
}

#[test]
#[ignore = "slow"]
fn a_limit_holds_before_the_size_of_the_answer_is_counted() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (id int primary key, n int);
                 insert into t select g, 12001 - g from generate_series(1, 12000) g;
                 create materialized view m as select id, n, n / 6000 as half from t;
                 create view wide as select *, repeat('x', 100000) || id as w from m",
            )
            .await;
        // All rows together are more than an answer may have.
        for (rest, id) in [
            ("from t limit 1", "1"),
            ("from t order by n limit 1", "12000"),
            ("from t order by n offset 1000 limit 1", "11000"),
            (
                "from (select g as id from generate_series(1, 12000) g) s order by id desc limit 1",
                "12000",
            ),
            (
                "from t join (select n as m from t) u on id = m order by n limit 1",
                "12000",
            ),
            ("from m order by n limit 1", "12000"),
            ("from m order by half desc, n offset 1 limit 1", "6001"),
        ] {
            let query = format!("select repeat('x', 100000) || id {rest}");
            let row = column(&sql, &query).await;
            assert_eq!(row.trim_start_matches('x'), id, "{rest}");
        }
        let row = column(&sql, "select w from wide order by id desc limit 1").await;
        assert_eq!(row.trim_start_matches('x'), "12000");
    });
}
