//! The cost of PL/pgSQL: loops beside PostgreSQL 15, and writes with and without a trigger.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use harness::Target;

use crate::measure::{INSERT, median, must};
use crate::processor::process_time;
use crate::side_by_side::Pair;
use crate::{measure, oltp};

const CLIENTS: usize = 16;

/// The body of a FOR loop in a DO block.
struct Loop {
    what: &'static str,
    /// Makes the table `t`.
    setup: &'static str,
    body: &'static str,
    iterations: u32,
    /// The most processor time, as a multiple of PostgreSQL's.
    goal: f64,
}

const LOOPS: [Loop; 4] = [
    Loop {
        what: "arithmetic",
        setup: "create table t ()",
        body: "n := n + i * 2 % 7",
        iterations: 3_000_000,
        goal: 1.5,
    },
    Loop {
        what: "UPDATE by key",
        setup: "create table t (k int primary key, v int); insert into t select generate_series(1, 20000), 0",
        body: "update t set v = v + 1 where k = i",
        iterations: 20_000,
        goal: 1.5,
    },
    Loop {
        what: "INSERT with a random default",
        setup: "create table t (k uuid primary key default gen_random_uuid(), v int)",
        body: "insert into t (v) values (i)",
        iterations: 20_000,
        goal: 1.5,
    },
    Loop {
        what: "INSERT, then a read by index",
        setup: "create table t (k int primary key, v int); create index on t (v)",
        body: "insert into t values (i, i); select k into n from t where v = i",
        iterations: 20_000,
        goal: 2.0,
    },
];

const WRITTEN_TABLES: [&str; 4] = [
    "ins",
    "pgbench_accounts",
    "pgbench_tellers",
    "pgbench_branches",
];

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin")]
    pg_bin: PathBuf,
    #[arg(long, default_value_t = 7)]
    rounds: usize,
    /// Length of one pgbench run.
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// The part to measure; both if not given.
    #[arg(long, value_parser = ["loops", "triggers"])]
    only: Option<String>,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "nothing to measure");
    let mut pair = Pair::start(&options.binary, &options.pg_bin, None)?;
    let wanted = |name: &str| options.only.as_ref().is_none_or(|only| only == name);
    if wanted("loops") {
        loops(&mut pair, options).await?;
    }
    if wanted("triggers") {
        triggers(&mut pair, options).await?;
    }
    pair.goals.finish()
}

async fn loops(pair: &mut Pair, options: &Options) -> Result<()> {
    let sessions = pair.sessions().await?;
    let backend = sessions[0].one("select pg_backend_pid()").await?.parse()?;
    let pids = [backend, pair.clusterd_pid()];
    println!("| processor time of an iteration | PostgreSQL 15 | clusterd | ratio | goal |");
    println!("|---|---|---|---|---|");
    for case in LOOPS {
        let block = format!(
            "do $$ declare n bigint := 0; begin for i in 1..{} loop {}; end loop; end $$",
            case.iterations, case.body
        );
        let mut micros = [vec![], vec![]];
        for _ in 0..options.rounds {
            for ((sql, pid), micros) in sessions.iter().zip(pids).zip(&mut micros) {
                must(sql, "drop table if exists t").await?;
                must(sql, case.setup).await?;
                let before = process_time(pid)?;
                must(sql, &block).await?;
                let spent = process_time(pid)?.saturating_sub(before);
                micros.push(spent.as_secs_f64() * 1e6 / f64::from(case.iterations));
            }
        }
        let (what, [postgres, clusterd, ratio]) = (case.what, medians(micros));
        let goal = pair.goals.at_most(what, ratio, case.goal, "x");
        println!("| {what} | {postgres:.3} us | {clusterd:.3} us | {ratio:.2}x | {goal} |");
    }
    Ok(())
}

async fn triggers(pair: &mut Pair, options: &Options) -> Result<()> {
    let targets = [
        database(pair, "plain", false).await?,
        database(pair, "triggered", true).await?,
    ];
    let (program, script) = (pair.pgbench.clone(), pair.dir.join("insert.sql"));
    std::fs::write(&script, INSERT)?;
    let inserts = |target: &Target| {
        measure::pgbench(
            &program,
            target,
            &script,
            "prepared",
            CLIENTS,
            options.seconds,
        )
    };
    let transactions = |target: &Target| {
        let done = oltp::run_pgbench(&program, target, &CLIENTS.to_string(), options.seconds)?;
        ensure!(done.failed == 0.0, "{} transactions failed", done.failed);
        Ok(done.per_second)
    };
    let loads = [
        ("INSERT", &inserts as &dyn Fn(&Target) -> _),
        ("pgbench", &transactions),
    ];
    println!("| {CLIENTS} connections | no trigger | a trigger sets `updated_at` | ratio | goal |");
    println!("|---|---|---|---|---|");
    for (what, load) in loads {
        let mut rates = [vec![], vec![]];
        for _ in 0..options.rounds {
            for (target, rates) in targets.iter().zip(&mut rates) {
                rates.push(load(target)?);
            }
        }
        let [plain, triggered, ratio] = medians(rates);
        let goal = pair.goals.at_least(what, ratio, 0.9, "x");
        println!("| {what} | {plain:.0}/s | {triggered:.0}/s | {ratio:.2}x | {goal} |");
    }
    Ok(())
}

/// A database of clusterd whose tables have the column `updated_at`.
async fn database(pair: &Pair, name: &str, has_triggers: bool) -> Result<Target> {
    let [_, mut target] = pair.targets();
    must(&target.connect().await?, &format!("create database {name}")).await?;
    name.clone_into(&mut target.dbname);
    oltp::pgbench(&pair.pgbench, &target, &["-i", "-q", "-s", "10"])?;
    let sql = target.connect().await?;
    must(&sql, "create table ins (k int, v text)").await?;
    let function = "create function touch() returns trigger language plpgsql
        as 'begin new.updated_at := now(); return new; end'";
    must(&sql, function).await?;
    for table in WRITTEN_TABLES {
        must(
            &sql,
            &format!("alter table {table} add updated_at timestamptz"),
        )
        .await?;
        if has_triggers {
            let trigger = format!(
                "create trigger touch before insert or update on {table} for each row execute function touch()"
            );
            must(&sql, &trigger).await?;
        }
    }
    Ok(target)
}

/// The medians of two series, and that of their ratios in each round, because the speed of a machine drifts.
fn medians([mut first, mut second]: [Vec<f64>; 2]) -> [f64; 3] {
    let mut ratios = Vec::from_iter(
        second
            .iter()
            .zip(&first)
            .map(|(second, first)| second / first),
    );
    [median(&mut first), median(&mut second), median(&mut ratios)]
}
