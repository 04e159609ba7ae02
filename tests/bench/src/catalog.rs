//! What a large catalog costs: connecting, psql's `\d` and DDL among 5,000 objects, compared
//! with 50.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::{Launch, Server, Sql, Target};

use crate::goals::Goals;
use crate::measure::{load_average, median, must};

/// The catalog that the large one is compared with.
const OBJECTS_FEW: usize = 50;
/// How many times as long a step may take in the large catalog.
const RATIO_MAX: f64 = 2.0;
const TABLES_PER_TRANSACTION: usize = 100;

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value = "psql")]
    psql: PathBuf,
    /// Where the servers keep their data; must be a disk, not memory.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Of the large catalog. Half of them are tables, the others their sequences.
    #[arg(long, default_value_t = 5000)]
    objects: usize,
    /// How often each server does each step, in turns.
    #[arg(long, default_value_t = 51)]
    rounds: usize,
}

#[derive(Clone, Copy)]
enum Step {
    Connect,
    Psql(&'static str),
    Ddl,
}

const STEPS: [(&str, Step); 4] = [
    ("connect and `select 1`", Step::Connect),
    ("`psql -c '\\d t1'`", Step::Psql("\\d t1")),
    ("`psql -c '\\dt t1'`", Step::Psql("\\dt t1")),
    ("CREATE, ALTER and DROP TABLE", Step::Ddl),
];

pub async fn run(options: &Options) -> Result<()> {
    ensure!(
        options.rounds > 0 && options.objects >= OBJECTS_FEW,
        "nothing to measure"
    );
    let dir = tempfile::tempdir_in(options.dir.clone().unwrap_or_else(std::env::temp_dir))?;
    let servers = [
        start(&options.binary, &dir.path().join("few"), OBJECTS_FEW).await?,
        start(&options.binary, &dir.path().join("many"), options.objects).await?,
    ];
    let mut goals = Goals::default();
    let objects = options.objects;
    println!("| what | {OBJECTS_FEW} objects | {objects} objects | ratio | goal | load average |");
    println!("|---|---|---|---|---|---|");
    for (what, step) in STEPS {
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..options.rounds {
            for ((server, sql), times) in servers.iter().zip(&mut times) {
                let started = Instant::now();
                take(step, &server.target(), sql, &options.psql).await?;
                times.push(started.elapsed().as_secs_f64() * 1e3);
            }
        }
        let [few, many] = times.map(|mut times| median(&mut times));
        let ratio = many / few;
        let goal = goals.at_most(what, ratio, RATIO_MAX, "x");
        let load = load_average();
        println!("| {what} | {few:.2} ms | {many:.2} ms | {ratio:.2}x | {goal} | {load} |");
    }
    goals.finish()
}

/// A server with this many objects, and a session of it.
async fn start(binary: &Path, dir: &Path, objects: usize) -> Result<(Server, Sql)> {
    let server = Launch::new(binary, dir).alone().start()?;
    let sql = server.target().connect().await?;
    let columns = "id serial primary key, name text not null, made timestamptz default now()";
    let tables = (1..=objects / 2).map(|n| format!("create table t{n} ({columns});"));
    for statements in tables.collect::<Vec<_>>().chunks(TABLES_PER_TRANSACTION) {
        must(&sql, &statements.concat()).await?;
    }
    Ok((server, sql))
}

async fn take(step: Step, target: &Target, sql: &Sql, psql: &Path) -> Result<()> {
    match step {
        Step::Connect => must(&target.connect().await?, "select 1").await,
        Step::Psql(command) => ask(psql, target, command),
        Step::Ddl => {
            must(sql, "create table one_more (id int primary key)").await?;
            must(sql, "alter table one_more add column name text").await?;
            must(sql, "drop table one_more").await
        }
    }
}

/// Without TLS, whose handshake would hide a part of the difference.
fn ask(psql: &Path, target: &Target, command: &str) -> Result<()> {
    let output = Command::new(psql)
        .env("PGSSLMODE", "disable")
        .args(["-X", "-h", &target.host, "-p", &target.port.to_string()])
        .args(["-U", &target.user, "-c", command, &target.dbname])
        .output()
        .with_context(|| format!("running {}", psql.display()))?;
    ensure!(
        output.status.success() && String::from_utf8_lossy(&output.stdout).contains("t1"),
        "psql -c '{command}': {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
