//! `--replica-size NAME:KEY=VALUE,...`

use std::collections::BTreeMap;
use std::str::FromStr;

use anyhow::{Context, Result, bail, ensure};
use catalog::PROCESSES_MAX;
use catalog::size::ReplicaSize;
use serde::{Deserialize, Serialize};

use crate::{MEMORY_LIMIT_BYTES_MIN, WORKERS_MAX};

/// A pool node stores the log, a snapshot, and what its sources are loading.
const DISK_BYTES_MIN: u64 = 20 << 30;
/// Views may take half of the disk, which is then at least ten times the memory that they may take.
const DISK_PER_MEMORY: u64 = 8;
const NAME_BYTES_MAX: usize = 63;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct SizeFlag(pub ReplicaSize);

pub(crate) fn defaults() -> Vec<SizeFlag> {
    let size = |name: &str, cpu_millis: u32| {
        let memory_bytes = (4 << 30) * u64::from(cpu_millis) / 1000;
        SizeFlag(ReplicaSize {
            name: name.to_owned(),
            processes: 1,
            workers: cpu_millis.div_ceil(1000),
            cpu_millis,
            memory_bytes,
            disk_bytes: default_disk_bytes(memory_bytes),
        })
    };
    vec![
        size("xsmall", 500),
        size("small", 1000),
        size("medium", 2000),
        size("large", 4000),
        size("xlarge", 8000),
    ]
}

fn default_disk_bytes(memory_bytes: u64) -> u64 {
    DISK_BYTES_MIN.max(memory_bytes.saturating_mul(DISK_PER_MEMORY))
}

pub(crate) fn are_default(sizes: &[SizeFlag]) -> bool {
    sizes == defaults()
}

impl FromStr for SizeFlag {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<SizeFlag> {
        const FORM: &str = "a size looks like big:memory=8GB,workers=4";
        let (name, pairs) = text.trim().split_once(':').context(FORM)?;
        ensure!(
            (1..=NAME_BYTES_MAX).contains(&name.len())
                && name
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)),
            "the name of a size has up to {NAME_BYTES_MAX} letters, digits, '-', '_' and '.'"
        );
        let mut values = BTreeMap::new();
        for pair in pairs.split(',') {
            let (key, value) = pair.trim().split_once('=').context(FORM)?;
            ensure!(values.insert(key, value).is_none(), "{key} is given twice");
        }
        let workers = count("workers", values.remove("workers"), WORKERS_MAX)?;
        let memory_bytes = bytes(values.remove("memory").context("a size needs memory")?)?;
        let size = ReplicaSize {
            name: name.to_owned(),
            processes: count("processes", values.remove("processes"), PROCESSES_MAX)?,
            workers,
            cpu_millis: values
                .remove("cpu")
                .map_or(Ok(workers * 1000), cpu_millis)?,
            memory_bytes,
            disk_bytes: values
                .remove("disk")
                .map_or(Ok(default_disk_bytes(memory_bytes)), bytes)?,
        };
        if let Some(key) = values.keys().next() {
            bail!("a size has memory, workers, cpu, disk and processes, but no {key:?}");
        }
        ensure!(
            size.node_memory_limit_bytes() >= MEMORY_LIMIT_BYTES_MIN,
            "a node cannot run with so little memory: give it at least 80MB"
        );
        Ok(SizeFlag(size))
    }
}

fn count(key: &str, text: Option<&str>, max: u32) -> Result<u32> {
    let count = text.map_or(Some(1), |text| text.parse().ok());
    count
        .filter(|n| (1..=max).contains(n))
        .with_context(|| format!("{key} must be between 1 and {max}"))
}

fn cpu_millis(text: &str) -> Result<u32> {
    let cores = text
        .parse::<f64>()
        .ok()
        .filter(|cores| (0.001..=1e6).contains(cores));
    Ok((cores.context("cpu must be a number of cores, such as 0.5")? * 1000.0).round() as u32)
}

fn bytes(text: &str) -> Result<u64> {
    planner::bytes_of(text)
        .filter(|bytes| (1 << 20..1 << 60).contains(bytes))
        .with_context(|| format!("{text:?} is no size such as 4GB"))
}

impl TryFrom<String> for SizeFlag {
    type Error = anyhow::Error;

    fn try_from(text: String) -> Result<SizeFlag> {
        text.parse()
    }
}

impl From<SizeFlag> for String {
    fn from(SizeFlag(size): SizeFlag) -> String {
        let ReplicaSize {
            name,
            processes,
            workers,
            cpu_millis,
            memory_bytes,
            disk_bytes,
        } = size;
        let cpu = f64::from(cpu_millis) / 1000.0;
        format!(
            "{name}:memory={memory_bytes},workers={workers},cpu={cpu},disk={disk_bytes},processes={processes}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_read_as_it_is_shown() {
        for size in defaults() {
            assert_eq!(
                String::from(size.clone()).parse::<SizeFlag>().unwrap(),
                size
            );
        }
        assert_eq!(
            "medium:memory=8GB, workers=2".parse::<SizeFlag>().unwrap(),
            defaults()[2]
        );
    }

    #[test]
    fn a_wrong_size_says_what_is_wrong() {
        for (text, word) in [
            ("a", "looks like"),
            ("a':memory=1GB", "name"),
            ("a:workers=2", "needs memory"),
            ("a:memory=10MB", "little memory"),
            ("a:memory=1GB,memory=2GB", "twice"),
            ("a:memory=1GB,cpu=NaN", "cores"),
            ("a:memory=1GB,processes=0", "processes"),
            ("a:memory=1GB,gpu=1", "gpu"),
        ] {
            let error = text.parse::<SizeFlag>().unwrap_err().to_string();
            assert!(error.contains(word), "{text}: {error}");
        }
    }
}
