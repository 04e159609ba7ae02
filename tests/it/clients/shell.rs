//! `clusterd sql` with scripts and arguments. Module `interactive` has the tests at a terminal.

mod interactive;
mod terminal;

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use harness::ports::free_addr;

use crate::support::mesh::form;
use crate::support::node::{Node, all, binary, column, run};
use crate::support::wait::{soon, until};

const SLEEPING: &str = "select count(*) from pg_stat_activity where state = 'active' and query like 'select pg_sleep%'";

/// A shell that knows nothing of the user who runs the tests.
fn shell(nodes: &[SocketAddr]) -> Command {
    let nodes: Vec<String> = nodes.iter().map(SocketAddr::to_string).collect();
    let mut command = Command::new(binary());
    command.env_clear().env("CLUSTERD_HISTORY", "");
    command.args(["sql", "--sql-addr", &nodes.join(",")]);
    command
}

fn shell_of(node: &Node) -> Command {
    shell(&[node.server.sql_addr()])
}

fn spawn(command: &mut Command) -> Child {
    let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    piped.stderr(Stdio::piped()).spawn().expect("the shell")
}

fn send(child: &mut Child, input: impl AsRef<[u8]>) {
    let stdin = child.stdin.as_mut().expect("a pipe");
    // A shell that has failed does not read the rest.
    let _ = stdin.write_all(input.as_ref());
}

fn interrupt(child: &Child) {
    // SAFETY: kill(2) takes plain integers, and the child has not been waited for.
    unsafe { libc::kill(child.id().cast_signed(), libc::SIGINT) };
}

/// The exit code, standard output and standard error.
fn finish(child: Child) -> (i32, String, String) {
    let output = child.wait_with_output().expect("the shell ends");
    let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
    let code = output.status.code().expect("no signal");
    (code, text(output.stdout), text(output.stderr))
}

fn script(command: &mut Command, input: impl AsRef<[u8]>) -> (i32, String, String) {
    let mut child = spawn(command);
    send(&mut child, input);
    finish(child)
}

/// The output of a script that must succeed.
fn printed(command: &mut Command, input: &str) -> String {
    let (code, output, errors) = script(command, input);
    assert_eq!(code, 0, "{input}\n{errors}");
    output
}

fn assert_fails((code, _, errors): (i32, String, String), expected: i32, words: &str) {
    assert!(errors.contains(words), "{errors}");
    assert_eq!(code, expected, "{errors}");
}

#[test]
fn a_script_may_have_crlf_a_bom_dollar_quotes_and_copy_data() {
    let node = Node::start();
    let text = "\u{feff}create table t (id int primary key, note text);\r\n\
        do $body$ begin\r\n insert into t values (1, 'a;b'); end $body$;\r\n\
        copy t from stdin;\r\n2\t日本語;\r\n3\t\\N\r\n\\.\r\n\
        -- it's a comment;\r\nselect * from t\r\norder by id";
    let expected = "CREATE TABLE\nDO\nCOPY 2\n id |  note\n----+---------\n  1 | a;b\n  2 | 日本語;\n  3 |\n(3 rows)\n\n";
    assert_eq!(printed(&mut shell_of(&node), text), expected);

    let query = "select * from t where id > 1 order by id";
    let formatted = |format| printed(shell_of(&node).args(["--format", format]), query);
    assert_eq!(formatted("csv"), "id,note\n2,日本語;\n3,\n");
    let json = "{\"id\":2,\"note\":\"日本語;\"}\n{\"id\":3,\"note\":null}\n";
    assert_eq!(formatted("json"), json);
}

#[test]
fn the_first_error_ends_a_script_and_shows_its_place() {
    let node = Node::start();
    let text = "create table t (a int);\ncopy t from stdin;\n1\n\\.\n\nselect\n  'é', aa from t;\ndrop table t;";
    let failed = script(&mut shell_of(&node), text);
    let expected = "stdin:6: ERROR:  42703: column \"aa\" does not exist\nLINE 2:   'é', aa from t;\n               ^\nHINT:  ";
    assert_fails(failed, 1, expected);

    for (text, words) in [
        (&b"select 'a;\nselect 1;"[..], "unterminated quoted string"),
        (b"select 1;\n\xff\xfe", "stdin:2: the line is not UTF-8"),
        (b"select '\0';", "NUL"),
        (b"\\nope", r"there is no command \nope"),
        (b"\\restrict k\n\\copy t to /dev/null", "refused"),
        (b"copy t from stdin;\n2\nx\n\\.\n", "22P02"),
    ] {
        assert_fails(script(&mut shell_of(&node), text), 1, words);
    }
    let together = ["-c", "insert into t values (2); select 1 / 0"];
    assert_fails(script(shell_of(&node).args(together), ""), 1, "22012");
    let rows = printed(shell_of(&node).args(["-t", "-c", "table t"]), "");
    assert_eq!(rows, " 1\n");
}

#[test]
fn relations_are_listed_and_described() {
    let node = Node::start();
    let setup = "create table orders (id int primary key, amount numeric(10,2) not null default 0);
        create index by_amount on orders (amount);
        create materialized view \"it's\" as select sum(amount) from orders;";
    printed(&mut shell_of(&node), setup);
    let csv = |text| printed(shell_of(&node).args(["--format", "csv", "-t"]), text);
    assert_eq!(csv("\\dt"), "public,orders,table,clusterd\n");
    assert_eq!(csv("\\dm it'*"), "public,it's,materialized view,clusterd\n");
    assert_eq!(csv("\\dt order_"), "");
    assert!(csv("\\l").contains("clusterd,clusterd\n"));
    assert_eq!(csv("\\d").lines().count(), 2);
    let described = printed(&mut shell_of(&node), "\\d orders\n\\d \"it's\"");
    for part in [
        " amount | numeric(10,2) | not null | 0\n",
        "Constraint orders_pkey: PRIMARY KEY (id)\nIndex: CREATE INDEX by_amount",
        "Definition: select sum(amount)",
    ] {
        assert!(described.contains(part), "{described}");
    }
    let unknown = script(&mut shell_of(&node), "\\d nothing");
    assert_fails(unknown, 1, "there is no relation nothing");
}

#[test]
fn copy_uses_the_files_of_the_client() {
    let node = Node::start();
    let path = node.beside("my rows.csv");
    let file = format!("'{}'", path.display());
    let text = format!(
        "create table t as select g, repeat('x', 100) || e'\\n' as text from generate_series(1, 2000) g;
         \\copy t to {file} csv header\n\\copy t from {file} with (format csv, header)"
    );
    let output = printed(&mut shell_of(&node), &text);
    assert!(output.ends_with("COPY 2000\nCOPY 2000\n"), "{output}");

    let content = std::fs::read(&path).expect("the file");
    let mistaken = script(&mut shell_of(&node), format!("\\copy tt to {file}"));
    assert_fails(mistaken, 1, "42P01");
    assert_eq!(std::fs::read(&path).expect("the file"), content);
    let missing = script(&mut shell_of(&node), "\\copy t from /nonexistent");
    assert_fails(missing, 1, "cannot read /nonexistent");
    let unwritable = "\\copy (delete from t returning *) to /nonexistent/file";
    assert_fails(script(&mut shell_of(&node), unwritable), 1, "cannot write");

    let piped = ["-c", "copy t from stdin csv header"];
    assert_eq!(
        script(shell_of(&node).args(piped), content).1,
        "COPY 2000\n"
    );
    run(async {
        let copies = "select distinct count(*) from t group by g, text";
        assert_eq!(column(&node.sql().await, copies).await, "3");
    });
}

#[test]
#[cfg(target_os = "linux")]
fn a_write_that_has_committed_is_reported_although_its_output_fails() {
    let node = Node::start();
    let text = "create table t as select 1 as n;\n\\copy (delete from t returning n) to /dev/full";
    assert_fails(
        script(&mut shell_of(&node), text),
        1,
        "The statement has completed",
    );
    let rolled_back = "begin;\ninsert into t values (1);\n\\copy t to /dev/full";
    let (code, _, errors) = script(&mut shell_of(&node), rolled_back);
    assert!(code == 1 && !errors.contains("has completed"), "{errors}");

    let full = std::fs::File::create("/dev/full").expect("a device");
    let mut insert = shell_of(&node);
    insert
        .args(["-c", "insert into t values (2) returning n"])
        .stdout(full);
    let child = insert.stderr(Stdio::piped()).spawn().expect("the shell");
    assert_fails(finish(child), 1, "may have taken effect");
}

#[test]
fn a_missing_server_or_password_is_named() {
    let nowhere = free_addr();
    let refused = script(&mut shell(&[nowhere]), "");
    assert_fails(refused, 2, &format!("cannot connect to {nowhere}: "));

    let node = Node::start();
    printed(&mut shell_of(&node), "alter role clusterd password 'p@ss'");
    assert_fails(script(&mut shell_of(&node), ""), 2, "set PGPASSWORD");
    let wrong = script(shell_of(&node).env("PGPASSWORD", "pass"), "");
    assert_fails(wrong, 2, "28P01");
    let mistyped = "alter role clusterd pasword 'hunter2'";
    let (_, _, errors) = script(shell_of(&node).env("PGPASSWORD", "p@ss"), mistyped);
    assert!(
        errors.contains("ERROR") && !errors.contains("hunter2"),
        "{errors}"
    );
    let at = node.server.sql_addr();
    for mode in ["disable", "require"] {
        let url = format!("postgres://clusterd:p%40ss@{nowhere},{at}/clusterd?sslmode={mode}");
        let mut command = Command::new(binary());
        command.env_clear().args(["sql", &url, "-t"]);
        assert_eq!(printed(&mut command, "select current_user"), " clusterd\n");
    }
}

#[test]
fn a_closed_pipe_ends_an_endless_result_quietly() {
    let node = Node::start();
    let setup = "create source ticks from load generator counter (tick interval '10ms')";
    printed(&mut shell_of(&node), setup);
    let mut child = spawn(shell_of(&node).args(["--format", "csv", "-c", "subscribe ticks"]));
    let lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    let lines: Vec<String> = lines.take(30).map(|line| line.expect("a line")).collect();
    let is_header = |line: &&String| line.starts_with("mz_timestamp");
    assert_eq!(lines.iter().filter(is_header).count(), 1, "{lines:?}");
    assert_eq!(finish(child), (141, String::new(), String::new()));
}

#[test]
fn ctrl_c_ends_a_script_and_its_copy_stores_nothing() {
    let node = Node::start();
    run(async {
        let sql = node.sql_after("create table t (a int)").await;
        let mut child = spawn(shell_of(&node).args(["-c", "copy t from stdin"]));
        send(&mut child, "1\n2\n");
        let copying =
            "select count(*) from pg_stat_activity where query like 'copy%' and state = 'active'";
        soon(&sql, copying, "1").await;
        interrupt(&child);
        assert_eq!(finish(child).0, 130);
        assert_eq!(column(&sql, "select count(*) from t").await, "0");

        // Most of these statements are too short to be cancelled.
        let path = node.beside("long.sql");
        std::fs::write(&path, "insert into t values (1);\n".repeat(100_000)).expect("a file");
        let child = spawn(shell_of(&node).arg("-tf").arg(path));
        soon(&sql, "select count(*) > 10 from t", "t").await;
        interrupt(&child);
        assert_eq!(finish(child).0, 130);
        assert_eq!(column(&sql, "select count(*) < 100000 from t").await, "t");
    });
}

#[test]
fn a_script_moves_to_another_node_only_where_that_is_safe() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        let nodes = [0, 1].map(|place| mesh.node(place).sql_addr());
        let first = mesh.sql(0).await.expect("a session");
        all(&first, &["create table t (a int)"]).await;
        let begin = |name: &str, text: &str| {
            let mut child = spawn(shell(&nodes).env("PGAPPNAME", name));
            send(&mut child, text);
            child
        };
        let mut idle = begin("waits", "insert into t values (1);\nselect 'ready';\n");
        let mut in_transaction = begin("waits", "begin;\nselect 'ready';\n");
        let mut with_state = begin("waits", "set timezone = 'CET';\nselect 'ready';\n");
        let busy = begin("", "select pg_sleep(600);\ninsert into t values (2);\n");
        soon(&first, SLEEPING, "1").await;
        let ready = "select count(*) from pg_stat_activity
            where application_name = 'waits' and state like 'idle%' and query like '%ready%'";
        soon(&first, ready, "3").await;
        mesh.node_mut(0).kill9();
        assert_fails(finish(busy), 2, "It was not repeated.");

        let second = mesh.sql(1).await.expect("a session");
        until("writes succeed again", async || {
            second.run("delete from t where a = 0").await.is_ok()
        })
        .await;
        for child in [&mut idle, &mut in_transaction, &mut with_state] {
            send(child, "insert into t values (3);\n");
        }
        let (code, _, errors) = finish(idle);
        assert_eq!(code, 0, "{errors}");
        assert!(errors.contains(&format!("Now connected to {}.", nodes[1])));
        assert_fails(
            finish(in_transaction),
            2,
            "not run, because the transaction",
        );
        assert_fails(
            finish(with_state),
            2,
            "not run, because the session's settings",
        );
        assert_eq!(column(&second, "select a from t order by a").await, "1 3");
    });
}
