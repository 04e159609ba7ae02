//! Commands of the binary that are not a node.

use std::path::Path;
use std::process::{Command, Output};

use harness::Server;

use crate::support::node::binary;

/// Runs one.
pub fn clusterd(args: &[&str]) -> Output {
    let output = Command::new(binary()).args(args).output();
    output.expect("the binary runs")
}

/// What one prints, which must succeed.
pub fn printed(args: &[&str]) -> String {
    let output = clusterd(args);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{args:?}: {error}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// All that a command has printed, which must have failed.
pub fn failure(output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "it has not failed: {text}");
    text.into_owned()
}

/// A token that lets a node in, made by a node that is in.
pub fn join_token(of: &Server, more: &[&str]) -> String {
    let sql_addr = of.sql_addr().to_string();
    printed(&[&["token", "new", "--sql-addr", &sql_addr][..], more].concat())
}

/// Has a running node write a backup.
pub fn back_up(server: &Server, out: &Path) -> String {
    let (addr, out) = (server.sql_addr().to_string(), out.display().to_string());
    printed(&["backup", "--sql-addr", &addr, "--out", &out])
}
