//! A view that no single node can hold. Every node has all tables, so the view expands a small one.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use harness::mesh::Mesh;
use harness::{Launch, Sql};

use super::cluster::{Cluster, total};
use super::{MB, Options};
use crate::goals::Goals;
use crate::measure::{fill, must};

/// Makes 16 rows of 1 KB from each row of `seed`.
const WIDE: &str = "select k * 16 + g as id, repeat(md5((k * 16 + g + version)::text), 32) as payload \
    from seed, generate_series(0, 15) g";
const SEEDS_PER_MB: usize = 64;
const ROWS_PER_MB: usize = 1024;
const OUT_OF_MEMORY: &str = "53200";

/// Fills the table `seed`, and returns the statement that creates the view `wide` of this size.
pub async fn prepare_wide_view(sql: &Sql, mb: usize) -> Result<String> {
    must(
        sql,
        "create table seed (k bigint primary key, version bigint)",
    )
    .await?;
    fill(sql, "seed", "x, 0", mb * SEEDS_PER_MB).await?;
    Ok(format!("create materialized view wide as {WIDE}"))
}

pub async fn run(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let (limit, view_mb) = (
        format!("{}MB", options.memory_limit_mb),
        2 * options.memory_limit_mb,
    );
    println!("| a view of {view_mb} MB, nodes of {limit} | result | goal |");
    println!("|---|---|---|");
    for processes in [1, 4] {
        let limited =
            |launch: Launch| launch.args(&["--memory-limit", &limit, "--view-disk-bytes", "0"]);
        let dir = dir.join(processes.to_string());
        let mesh = Mesh::form_with(&options.binary, &dir, 4, limited).await?;
        let cluster = Cluster::create(&mesh, 0..processes, 1).await?;
        let create = prepare_wide_view(&cluster.sql, view_mb).await?;
        let built = cluster.build("wide", &create).await;
        let goal = match (processes, &built) {
            (1, Ok(_)) => goals.holds(OUT_OF_MEMORY, false),
            (1, Err(error)) => {
                goals.holds(OUT_OF_MEMORY, error.to_string().contains(OUT_OF_MEMORY))
            }
            _ => goals.holds("the right rows", built.is_ok()),
        };
        let result = match built {
            Ok(seconds) => {
                check_rows(&cluster.sql, view_mb * ROWS_PER_MB).await?;
                let bytes = total(&cluster.processes().await?, |p| p.arrangement_bytes);
                let peaks = (0..processes).filter_map(|place| mesh.node(place).peak_bytes());
                format!(
                    "right after {seconds:.1} s; arrangements of {:.0} MB, at most {:.0} MB resident in a node",
                    bytes / MB,
                    peaks.max().unwrap_or_default() as f64 / MB
                )
            }
            Err(error) => error.to_string().replace('\n', " "),
        };
        println!("| p = {processes} | {result} | {goal} |");
    }
    Ok(())
}

/// Counts all rows, and compares a sample with the definition: no node has room for all of them.
async fn check_rows(sql: &Sql, rows: usize) -> Result<()> {
    let count: usize = sql.one("select count(*) from wide").await?.parse()?;
    ensure!(count == rows, "the view has {count} rows instead of {rows}");
    let sample = |from: &str| format!("select * from {from} w where id % 499 = 0");
    let found = sql.rows(&sample("wide")).await?;
    let right = sql.rows(&sample(&format!("({WIDE})"))).await?;
    if let Some(difference) = found.difference(&right) {
        bail!("the view (<) is not its definition (>): {difference}");
    }
    Ok(())
}
