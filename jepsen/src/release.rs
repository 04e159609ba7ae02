//! Differences between the releases that `jepsen` may be pointed at.

use anyhow::{Context, Result};
use clap::Args;
use harness::{Sql, sqlstate};
use tokio_postgres::Error;

/// Ends with [`UNKNOWN_SETTING`] before release 0.4.0, where SERIALIZABLE permits stale reads.
pub const FALLBACK_PROBE: &str = "show clusterd.stale_read_fallback";
pub const UNKNOWN_SETTING: &str = "42704";

/// Whether the node of this session makes SERIALIZABLE strict while a majority answers.
pub async fn has_strict_serializable(sql: &Sql) -> Result<bool, Error> {
    match sql.run(FALLBACK_PROBE).await {
        Ok(()) => Ok(true),
        Err(error) if sqlstate(&error) == UNKNOWN_SETTING => Ok(false),
        Err(error) => Err(error),
    }
}

/// Begins a transaction that reads the node's own state, without asking a majority.
pub fn begin_stale(has_strict_serializable: bool) -> &'static str {
    if has_strict_serializable {
        "begin; set local clusterd.isolation = 'stale serializable'"
    } else {
        "begin isolation level serializable"
    }
}

/// The feature level, as far as it decides what the workloads may demand of the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeatureLevel {
    Below3,
    /// Numbers of sequences increase across nodes, rows have four lock modes, and DDL locks tables.
    From3,
}

/// The option `--assume-level-3`.
#[derive(Args)]
pub struct LevelOption {
    /// Demand the guarantees of feature level 3 also of nodes that are below it, to see the checks
    /// fail.
    #[arg(long)]
    assume_level_3: bool,
}

impl LevelOption {
    /// The level of the environment, by the versions that its members announce.
    pub async fn resolve(&self, sql: &Sql) -> Result<FeatureLevel> {
        if self.assume_level_3 {
            return Ok(FeatureLevel::From3);
        }
        let query = "select version from mz_catalog.mz_nodes where status <> 'removed'";
        let members = sql.rows(query).await.context(query)?;
        let mut versions = members.rows().iter().map(|row| row[0].as_deref());
        if versions.all(|version| version.is_some_and(allows_level_3)) {
            return Ok(FeatureLevel::From3);
        }
        say!(
            "NOT CHECKED below feature level 3: the order of ids, false deadlocks, conflicts of migrations"
        );
        Ok(FeatureLevel::Below3)
    }
}

/// A node with `--hold-level 2` announces a version such as `0.4.0+level.2`.
fn allows_level_3(version: &str) -> bool {
    let (release, held_at) = version.split_once("+level.").unwrap_or((version, "3"));
    let numbers: Vec<u32> = release.split('.').map_while(|n| n.parse().ok()).collect();
    numbers >= vec![0, 4] && held_at.parse().is_ok_and(|level: u32| level >= 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_3_needs_release_0_4_and_no_lower_hold() {
        for version in ["0.4.0", "0.10.1", "1.0.0", "0.5.0+level.3"] {
            assert!(allows_level_3(version), "{version}");
        }
        for version in ["", "0.3.0", "0.3.9+level.1", "0.4.0+level.2"] {
            assert!(!allows_level_3(version), "{version}");
        }
    }
}
