//! Small tables in parts, and their files.

use std::path::{Path, PathBuf};

use harness::{Launch, Server, Sql};

use crate::support::node::{column, patient};
use crate::support::wait::soon_at;

pub fn small_parts(launch: Launch) -> Launch {
    patient(launch).args(&["--tail-bytes", "64kB"])
}

/// Makes a table whose rows are in parts when this returns, in one run, which is never merged.
pub async fn load(sql: &Sql, table: &str) {
    let create = format!("create table {table} (k int primary key, v text)");
    let insert = format!(
        "insert into {table} select g, md5(g::text) || md5('x' || g) from generate_series(1, 2000) g"
    );
    sql.run(&create).await.expect("a table");
    sql.run(&insert).await.expect("a load");
}

/// Reads every row of a table from [`load`].
pub async fn assert_loaded(sql: &Sql, table: &str) {
    let query = format!("select count(*) from {table} where v = md5(k::text) || md5('x' || k)");
    assert_eq!(column(sql, &query).await, "2000");
}

/// Waits until no group needs a draining node for its majority.
pub async fn await_no_votes(at: &Server, node: u64) {
    let groups = format!("select count(*) from mz_internal.mz_groups where {node} <> all(voters)");
    soon_at(at, &format!("{groups} and leader <> {node}"), "2").await;
}

/// Sorted; none if the directory is missing.
pub fn files_in(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut files: Vec<_> = entries.map(|entry| entry.path()).collect();
    files.sort();
    files
}

/// Changes one bit, or changes it back.
pub fn flip(file: &Path) {
    let mut bytes = std::fs::read(file).expect("a file");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(file, bytes).expect("a file");
}

pub fn text(path: &Path) -> &str {
    path.to_str().expect("a path")
}
