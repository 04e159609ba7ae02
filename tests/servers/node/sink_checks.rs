//! Helpers for the tests of all kinds of sinks.

use harness::{Launch, Server, Sql};

use crate::support::command::{back_up, printed};
use crate::support::node::{Node, binary};
use crate::support::wait::soon;

pub fn sink_status(column: &str, name: &str) -> String {
    format!("select {column} from mz_internal.mz_sink_statuses where name = '{name}'")
}

/// Waits until the sink `s` is stalled by an error with these words.
pub async fn soon_stalled(sql: &Sql, words: &str) {
    let shown = format!(
        "case when strpos(error, '{words}') > 0 then status else concat(status, ': ', error) end"
    );
    soon(sql, &sink_status(&shown, "s"), "stalled").await;
}

/// Waits until the sink `s` has a position without a request in flight.
pub async fn soon_reported(sql: &Sql) {
    soon(sql, &sink_status("position ~ '^[0-9]+$'", "s"), "t").await;
}

/// A node that was restored from a backup of `node` with these flags, and a session there.
pub async fn restored(node: &Node, flags: &[&str]) -> (Server, Sql) {
    let (file, dir) = (node.beside("backup"), node.beside("restored"));
    back_up(&node.server, &file);
    let [from, to] = [&file, &dir].map(|path| path.to_str().expect("a path"));
    let output = printed(&[&["restore", from, "--data-dir", to], flags].concat());
    assert!(output.contains("Sink \"s\""), "{output}");
    let server = Launch::new(binary(), dir).start().expect("a node");
    let sql = server.target().connect().await.expect("a session");
    (server, sql)
}
