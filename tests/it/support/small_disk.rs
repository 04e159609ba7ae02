//! A node whose disk is soon full.
//!
//! The disk is a small tmpfs in a mount namespace of the server alone, which needs root or
//! unprivileged user namespaces. Where neither is allowed the case cannot run: it says so on the
//! terminal, and fails if `CLUSTERD_CI` is set.

use std::io::Write as _;
use std::process::Command;

use harness::{Launch, Sql};

use crate::support::node::Node;

/// The whole disk of the server.
const DISK_MB: usize = 384;

/// The `unshare` words that work here.
pub fn namespace() -> Option<Vec<&'static str>> {
    [vec!["unshare", "-m"], vec!["unshare", "-Urm"]]
        .into_iter()
        .find(|words| {
            let probe = Command::new(words[0])
                .args(&words[1..])
                .args(["sh", "-c", "mount -t tmpfs none /tmp"])
                .output();
            probe.is_ok_and(|output| output.status.success())
        })
}

/// Like [`namespace`], but reports that the case cannot run.
pub fn required_namespace() -> Option<Vec<&'static str>> {
    let words = namespace();
    if words.is_none() {
        // Not `eprintln!`: what a passed test prints is not shown.
        let _ = writeln!(
            std::io::stderr(),
            "NOT RUN: a full disk needs root or user namespaces, and this machine allows neither"
        );
        assert!(
            std::env::var_os("CLUSTERD_CI").is_none(),
            "the full-disk case has to run in CI"
        );
    }
    words
}

pub fn node_on_small_disk() -> Option<Node> {
    node_on_disk(DISK_MB, |launch| launch)
}

pub fn node_on_disk(size_mb: usize, change: fn(Launch) -> Launch) -> Option<Node> {
    let mut words = required_namespace()?;
    let script = format!(
        "d=$3; mkdir -p \"$d\" && mount -t tmpfs -o size={size_mb}m none \"$d\" && exec \"$@\""
    );
    words.extend(["sh", "-c", &script, "sh"]);
    Some(Node::start_with(|launch| change(launch).wrapper(&words)))
}

/// Inserts until the server refuses; its SQLSTATE and the number of acknowledged rows.
pub async fn fill(sql: &Sql) -> (String, usize) {
    for n in 0..4 * DISK_MB {
        let state = sql
            .state(&format!(
                "insert into big values ({n}, repeat('x', 500000) || {n})"
            ))
            .await;
        if state != "00000" {
            return (state, n);
        }
    }
    panic!("{} MB went onto a disk of {DISK_MB} MB", 2 * DISK_MB);
}
