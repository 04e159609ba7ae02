//! Clocks, medians, pgbench.

use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::{Sql, Target, sql::error_text};

/// Rows of the table and view that are looked up by key.
pub const KEYS: usize = 100_000;
/// Rows that one INSERT .. SELECT makes at most.
const ROWS_PER_INSERT: usize = 50_000;

/// The middle value.
pub fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

/// The value below which `percent` of the sorted values lie.
pub fn percentile(values: &mut [f64], percent: usize) -> f64 {
    values.sort_by(f64::total_cmp);
    values
        .get((values.len() * percent / 100).min(values.len().saturating_sub(1)))
        .copied()
        .unwrap_or(f64::NAN)
}

/// The load average of the last minute.
pub fn load_average() -> String {
    std::fs::read_to_string("/proc/loadavg")
        .ok()
        .and_then(|t| t.split_whitespace().next().map(str::to_owned))
        .unwrap_or_default()
}

/// Median of 200 appends of 128 bytes with fdatasync, in microseconds.
pub fn fdatasync_us(dir: &Path) -> Result<f64> {
    let path = dir.join("fdatasync.probe");
    let mut file = std::fs::File::create(&path)?;
    let mut times = Vec::new();
    for _ in 0..200 {
        let started = Instant::now();
        file.write_all(&[7; 128])?;
        file.sync_data()?;
        times.push(started.elapsed().as_secs_f64() * 1e6);
    }
    std::fs::remove_file(path)?;
    Ok(median(&mut times))
}

/// What a pgbench run has done.
pub struct Done {
    pub tps: f64,
    pub transactions: u64,
}

/// One pgbench run: transactions per second.
pub fn pgbench(
    program: &Path,
    target: &Target,
    script: &Path,
    mode: &str,
    clients: usize,
    seconds: u64,
) -> Result<f64> {
    counted_pgbench(program, target, script, mode, clients, seconds).map(|done| done.tps)
}

/// One pgbench run. A transaction that fails, with 40001 too, fails the run.
pub fn counted_pgbench(
    program: &Path,
    target: &Target,
    script: &Path,
    mode: &str,
    clients: usize,
    seconds: u64,
) -> Result<Done> {
    let load = Load {
        script,
        mode,
        clients,
        seconds,
        // PostgreSQL's default configuration has no TLS.
        tls: false,
    };
    load.run(program, target)
}

/// What pgbench is to do.
#[derive(Clone, Copy)]
pub struct Load<'a> {
    pub script: &'a Path,
    pub mode: &'a str,
    pub clients: usize,
    pub seconds: u64,
    pub tls: bool,
}

impl Load<'_> {
    pub fn run(self, program: &Path, target: &Target) -> Result<Done> {
        let Load {
            script,
            mode,
            clients,
            seconds,
            tls,
        } = self;
        let output = Command::new(program)
            .env("PGSSLMODE", if tls { "require" } else { "disable" })
            .args([
                "-h",
                &target.host,
                "-p",
                &target.port.to_string(),
                "-U",
                &target.user,
                "-n",
                "-M",
                mode,
            ])
            .args([
                "-c",
                &clients.to_string(),
                "-j",
                if clients > 1 { "2" } else { "1" },
                "-T",
                &seconds.to_string(),
                "-f",
            ])
            .arg(script)
            .arg(&target.dbname)
            .output()
            .with_context(|| format!("running {}", program.display()))?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(
            output.status.success(),
            "pgbench -M {mode} -c {clients}: {errors:.500}"
        );
        let figure = |name: &str| {
            let mut lines = text.lines();
            let figure = lines.find_map(|line| line.strip_prefix(name));
            let figure = figure.and_then(|figure| figure.split_whitespace().next());
            figure.with_context(|| format!("pgbench printed no \"{name}\":\n{text}{errors:.500}"))
        };
        // Version 15 counts what fails with 40001, and goes on.
        let failed = figure("number of failed transactions: ")?;
        ensure!(
            failed == "0",
            "pgbench -M {mode} -c {clients}: {failed} transactions failed"
        );
        Ok(Done {
            tps: figure("tps = ")?.parse()?,
            transactions: figure("number of transactions actually processed: ")?.parse()?,
        })
    }
}

/// Removes the files below a path from the page cache.
#[cfg(target_os = "linux")]
pub fn evict(path: &Path) -> Result<()> {
    if path.is_dir() {
        return std::fs::read_dir(path)?.try_for_each(|entry| evict(&entry?.path()));
    }
    // It may be a socket, or just have been deleted.
    if let Ok(file) = std::fs::File::open(path) {
        rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?;
    }
    Ok(())
}

#[cfg(not(target_os = "linux"))]
pub fn evict(_path: &Path) -> Result<()> {
    anyhow::bail!("this benchmark needs Linux, to empty the page cache")
}

/// Runs a statement that must succeed.
pub async fn must(sql: &Sql, text: &str) -> Result<()> {
    sql.run(text)
        .await
        .map_err(|e| anyhow::anyhow!("{text}: {}", error_text(&e)))
}

/// Fills a table from `generate_series(1, rows)`, in several transactions.
pub async fn fill(sql: &Sql, table: &str, row: &str, rows: usize) -> Result<()> {
    for first in (1..=rows).step_by(ROWS_PER_INSERT) {
        let last = (first + ROWS_PER_INSERT - 1).min(rows);
        must(
            sql,
            &format!("insert into {table} select {row} from generate_series({first}, {last}) x"),
        )
        .await?;
    }
    Ok(())
}

/// `kv`, and `kvm`, a materialized view over it with an index on its key.
pub async fn make_keys(sql: &Sql) -> Result<()> {
    must(sql, "create table kv (k int primary key, v text)").await?;
    fill(
        sql,
        "kv",
        "x, 'value number ' || x::text || ' of the table'",
        KEYS,
    )
    .await?;
    must(sql, "create materialized view kvm as select k, v from kv").await?;
    must(sql, "create index kvm_k on kvm (k)").await
}

/// The pgbench script of a point lookup.
pub const LOOKUP: &str = "\\set k random(1, 100000)\nSELECT v FROM kvm WHERE k = :k;\n";
/// The pgbench script of a durable single-row INSERT.
pub const INSERT: &str = "\\set k random(1, 1000000000)\nINSERT INTO ins VALUES (:k, 'xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx');\n";
/// The pgbench script of an object that is stored and read again.
pub const OBJECT: &str = "BEGIN;\nSAVEPOINT s;\nINSERT INTO customer (name) VALUES ('a name of some length') RETURNING id \\gset\nSELECT id, name, visits FROM customer WHERE id = :id;\nRELEASE SAVEPOINT s;\nCOMMIT;\n";
/// The pgbench script of an upsert.
pub const UPSERT: &str = "\\set k random(1, 100000)\nINSERT INTO tally VALUES (:k, 1) ON CONFLICT (k) DO UPDATE SET n = tally.n + 1;\n";
