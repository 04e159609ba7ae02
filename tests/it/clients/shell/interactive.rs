//! The shell at a terminal.

use std::os::unix::fs::PermissionsExt;

use super::terminal::Terminal;
use super::{SLEEPING, shell, shell_of};
use crate::support::mesh::form;
use crate::support::node::{Node, all, column, run};
use crate::support::wait::{soon, until};

const PROMPT: &str = "clusterd=> ";
const CTRL_C: &str = "\x03";
const CTRL_D: &str = "\x04";
const UP: &str = "\x1b[A";
/// The editor turns bracketed paste off when it has read a line.
const LINE_READ: &str = "\x1b[?2004l";

/// Types a line, and returns the output up to the next prompt, which must be this one.
fn enter(terminal: &mut Terminal, keys: &str, prompt: &str) -> String {
    terminal.press(&format!("{keys}\r"));
    terminal.expect(LINE_READ);
    terminal.expect(prompt)
}

#[test]
fn statements_are_edited_completed_and_recalled() {
    let node = Node::start();
    let history = node.beside("history");
    let start = || {
        let mut command = shell_of(&node);
        command.env("CLUSTERD_HISTORY", &history);
        Terminal::start(command)
    };
    let terminal = &mut start();
    terminal.expect(PROMPT);
    enter(terminal, "create table invoices", "clusterd-> ");
    enter(terminal, "(remark text default 'a;", "clusterd'> ");
    assert!(enter(terminal, "');", PROMPT).contains("CREATE TABLE"));
    enter(terminal, "begin;", "clusterd=*> ");
    enter(terminal, "select 1 / 0;", "clusterd=!> ");
    enter(terminal, "rollback;", PROMPT);
    enter(terminal, "insert into inv\t values (e'\\x1b[2J');", PROMPT);
    enter(terminal, "\\x", PROMPT);
    enter(terminal, "\\tim\t", PROMPT);
    let shown = enter(terminal, "select rem\t from invoices;", PROMPT);
    assert!(shown.contains("remark | \\x1B[2J\r\n"), "{shown:?}");
    assert!(shown.contains("Time: "), "{shown:?}");
    enter(terminal, "alter role clusterd password", "clusterd-> ");
    enter(terminal, "'hunter2';", PROMPT);
    terminal.press(CTRL_D);
    assert_eq!(terminal.exit_code(), Some(0));

    let stored = std::fs::read_to_string(&history).expect("the history");
    assert!(!stored.contains("hunter2"), "{stored}");
    let mode = history.metadata().expect("a file").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let terminal = &mut start();
    terminal.expect("Password of clusterd: ");
    terminal.wait_for_hidden_input();
    terminal.press("hunter2\r");
    assert!(!terminal.expect(PROMPT).contains("hunter2"));
    assert!(enter(terminal, UP, PROMPT).contains(" \\x1B[2J\r\n(1 row)"));
}

#[test]
fn ctrl_c_cancels_and_an_error_discards_the_rest_of_pasted_text() {
    let node = Node::start();
    run(async {
        let sql = node.sql_after("create table t (a int)").await;
        let terminal = &mut Terminal::start(shell_of(&node));
        terminal.expect(PROMPT);
        enter(terminal, "select 'unclosed", "clusterd'> ");
        terminal.press(CTRL_C);
        terminal.expect(PROMPT);
        let pasted = "\x1b[200~select pg_sleep(600);\rinsert into t values (1);\x1b[201~\r";
        terminal.press(pasted);
        soon(&sql, SLEEPING, "1").await;
        terminal.press(CTRL_C);
        terminal.expect("The rest of the input was not run.");
        terminal.expect(PROMPT);
        soon(&sql, SLEEPING, "0").await;
        assert_eq!(column(&sql, "select count(*) from t").await, "0");

        // A node that hangs cannot cancel.
        enter(terminal, "begin;", "clusterd=*> ");
        terminal.press("select pg_sleep(600);\r");
        soon(&sql, SLEEPING, "1").await;
        assert!(node.server.pause());
        terminal.press(CTRL_C);
        terminal.expect("Cancelling");
        terminal.press(CTRL_C);
        terminal.expect("It was not repeated.");
        terminal.expect("clusterd=!> ");
        node.server.resume();
        // The second line is typed ahead.
        terminal.press("insert into t values (2);\rinsert into t values (3);\r");
        for _ in 0..2 {
            terminal.expect("not run, because the transaction");
        }
        terminal.expect("clusterd=!> ");
        enter(terminal, "rollback;", PROMPT);
        enter(terminal, "insert into t values (4);", PROMPT);
        assert_eq!(column(&sql, "table t").await, "4");
    });
}

#[test]
fn live_results_update_in_place_and_survive_their_node() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        let nodes = [0, 1].map(|place| mesh.node(place).sql_addr());
        let sql = mesh.sql(2).await.expect("a session");
        all(
            &sql,
            &["create table scores (name text primary key, points int)"],
        )
        .await;
        let terminal = &mut Terminal::start(shell(&nodes));
        terminal.expect(PROMPT);
        terminal.press("\\live select * from scores order by points desc;\r");
        terminal.expect("(0 rows; Ctrl-C ends)");
        all(&sql, &["insert into scores values ('ann', 9), ('bob', 10)"]).await;
        terminal.expect("\x1b[3A\x1b[J");
        terminal.expect(" bob  |     10\r\n ann  |      9\r\n(2 rows; Ctrl-C ends)");

        mesh.node_mut(0).kill9();
        terminal.expect(&format!("Now connected to {}.", nodes[1]));
        let more =
            "insert into scores select g, g from generate_series(11, 30) g on conflict do nothing";
        until("writes succeed again", async || sql.run(more).await.is_ok()).await;
        terminal.expect(" 23   |     23\r\n(22 rows, not all shown; Ctrl-C ends)");
        terminal.press(CTRL_C);
        terminal.expect(PROMPT);
        assert!(enter(terminal, "select 6 * 7;", PROMPT).contains("42"));
    });
}

#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn a_stalled_node_ends_a_statement_but_not_a_live_result() {
    use super::{assert_fails, finish, send, spawn};
    use std::io::{BufRead, BufReader};

    run(async {
        let (mesh, _dir) = form(3).await;
        let (stalled, sql) = (
            [mesh.node(0).sql_addr()],
            mesh.sql(2).await.expect("a session"),
        );
        let view = "create materialized view total as select sum(n) from t";
        all(&sql, &["create table t (n int)", view]).await;
        let terminal = &mut Terminal::start(shell(&stalled));
        terminal.expect(PROMPT);
        terminal.press("\\live total\r");
        terminal.expect("(1 row; Ctrl-C ends)");
        let mut script = spawn(&mut shell(&stalled));
        send(&mut script, "insert into t values (1);\n");
        let mut output = BufReader::new(script.stdout.take().expect("a pipe")).lines();
        assert_eq!(output.next().expect("a tag").expect("text"), "INSERT 0 1");

        mesh.pause(0);
        // The statement does not fit into the buffers of the connection.
        send(&mut script, format!("select '{}';\n", "x".repeat(12 << 20)));
        assert_fails(finish(script), 2, "may or may not have taken effect");
        mesh.resume(0);
        let more = "update t set n = 4242";
        until("writes succeed again", async || sql.run(more).await.is_ok()).await;
        terminal.expect("4242");
    });
}
