//! SIGKILL at random moments under write load.
//!
//! Several sessions write through every path: single rows, rows of several megabytes, multi-row
//! statements, COPY, read-modify-write transactions, transfers, DDL. The server is killed, every
//! third time in the middle of a write to its log, and started again over its directory. Its data
//! is then compared with its earlier responses:
//! - acknowledged: there, exactly once, complete;
//! - refused, or never committed: not there;
//! - unknown (the connection broke at the commit): there completely, or not at all;
//! - every maintained view equals its query, asked of the interpreter.

mod load;
mod verify;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::sql::error_text;
use harness::{Launch, Server, Sql, files};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::parts::Parts;
use load::{Client, Record};

/// Creates the objects that the first round needs.
const SETUP: &str = "
    create table entry (client int, seq bigint, note text);
    create table batch (client int, seq bigint, n int, primary key (client, seq, n));
    create table large (client int, seq bigint, bytes int, body text);
    create table counter (k int primary key, v bigint not null);
    create table increment (k int, client int, seq bigint);
    create table account (id int primary key, balance bigint not null);
    create table leg (client int, seq bigint, account int, amount bigint);
    insert into counter select x, 0 from generate_series(0, 9) x;
    insert into account select x, 1000 from generate_series(0, 19) x;
    create materialized view v_entry as select client, count(*) as n, max(seq) as last from entry group by client;
    create materialized view v_batch as select client, seq, count(*) as n from batch group by client, seq;
    create materialized view v_counter as select c.k, c.v, count(i.client) as n from counter c left join increment i on i.k = c.k group by c.k, c.v;
    create materialized view v_account as select a.id, a.balance, sum(l.amount) as moved from account a left join leg l on l.account = a.id group by a.id, a.balance;
    create materialized view v_top as select client, seq, amount from leg order by amount desc, seq desc, client limit 10;
    create materialized view v_kinds as select distinct k from increment union all select min(balance)::int from account;
    create index v_entry_client on v_entry (client)";

/// How many sessions write.
const CLIENTS: usize = 8;
/// Every so many rounds the process dies in the middle of a write.
const CUT_EVERY: usize = 3;
/// How many bytes past the current end of the log the fatal write is cut.
const CUT_BEHIND: std::ops::RangeInclusive<u64> = 2 << 20..=8 << 20;
/// The same with `--parts`, where large rows bypass the log.
const CUT_BEHIND_PARTS: std::ops::RangeInclusive<u64> = 1..=64 << 10;
/// Nothing may have been written as far as that within this time; then the process is killed.
const CUT_WITHIN: Duration = Duration::from_secs(10);
/// A torn batch that counts.
const CUT_BYTES_MIN: u64 = 1 << 20;
/// Every so many rounds all tables are emptied.
const EMPTY_EVERY: usize = 3;
/// With `--parts`. Single rows go through the log, and batches are loads.
const TAIL_BYTES: usize = 4 << 10;

#[derive(Args)]
pub struct Options {
    #[arg(long)]
    binary: PathBuf,
    #[arg(long, default_value_t = 100)]
    rounds: usize,
    /// The data directory; a temporary one if not given. It is kept when given.
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Longest load of one round in milliseconds.
    #[arg(long, default_value_t = 1500)]
    load_ms_max: u64,
    #[arg(long)]
    seed: Option<u64>,
    #[command(flatten)]
    parts: Parts,
    /// The server is a PostgreSQL, whose views are not maintained: do not compare them. For testing
    /// this checker.
    #[arg(long)]
    plain: bool,
}

/// Totals for the last line.
#[derive(Default)]
struct Totals {
    acknowledged: usize,
    refused: usize,
    unknown: usize,
    unknown_applied: usize,
    longest_start: Duration,
    /// Starts that cut off a torn batch, and those where more than [`CUT_BYTES_MIN`] of it had been
    /// written.
    cuts: usize,
    large_cuts: usize,
}

pub async fn run(options: &Options) -> Result<()> {
    let seed = options.seed.unwrap_or_else(rand::random);
    println!(
        "jepsen kill9: {} rounds, seed {seed} (replay with --seed {seed}; the moments of the kills follow it, the interleaving does not)",
        options.rounds
    );
    let mut rng = StdRng::seed_from_u64(seed);
    let temporary = tempfile::tempdir()?;
    let directory = options
        .data_dir
        .clone()
        .unwrap_or_else(|| temporary.path().join("data"));
    let launch = Launch::new(&options.binary, directory);
    let mut server = options.parts.launch(launch, TAIL_BYTES).start()?;
    let sql = connect(&server).await?;
    for statement in SETUP.split(';') {
        sql.run(statement)
            .await
            .map_err(|e| anyhow::anyhow!("{statement}: {}", error_text(&e)))?;
    }
    drop(sql);
    let mut clients: Vec<Client> = (0..CLIENTS)
        .map(|id| Client::new(id, rng.random()))
        .collect();
    let mut known = verify::Known::default();
    let mut totals = Totals::default();
    for round in 1..=options.rounds {
        if let Err(error) = one_round(
            &mut server,
            &mut clients,
            &mut known,
            &mut totals,
            &mut rng,
            options,
            round,
        )
        .await
        {
            if options.data_dir.is_none() {
                println!(
                    "the data directory is kept at {}",
                    temporary.keep().display()
                );
            }
            println!("the server printed (end):\n{}", server.output_end());
            return Err(error.context(format!("round {round}, seed {seed}")));
        }
        println!(
            "round {round}: {} acknowledged, {} refused, {} unknown of which {} applied; {} starts behind a torn batch, {} of them of more than 1 MiB; longest start {:.2} s",
            totals.acknowledged,
            totals.refused,
            totals.unknown,
            totals.unknown_applied,
            totals.cuts,
            totals.large_cuts,
            totals.longest_start.as_secs_f64()
        );
    }
    ensure!(
        totals.acknowledged > options.rounds * CLIENTS,
        "hardly anything was written: the run shows nothing"
    );
    ensure!(
        options.plain
            || options.parts.enabled
            || options.rounds < 10 * CUT_EVERY
            || totals.large_cuts > 0,
        "no start came behind a torn batch of more than 1 MiB: the run does not show that they are cut off"
    );
    options.parts.check()?;
    println!(
        "OK: {} rounds, {} writes acknowledged, none lost, none doubled, none halved, views equal; {} starts behind a torn batch, {} of them of more than 1 MiB; seed {seed}",
        options.rounds, totals.acknowledged, totals.cuts, totals.large_cuts
    );
    Ok(())
}

async fn connect(server: &Server) -> Result<Sql> {
    server
        .target()
        .connect()
        .await
        .context("connecting to a server that says it is ready")
}

async fn one_round(
    server: &mut Server,
    clients: &mut Vec<Client>,
    known: &mut verify::Known,
    totals: &mut Totals,
    rng: &mut StdRng,
    options: &Options,
    round: usize,
) -> Result<()> {
    let cut = !options.plain && round.is_multiple_of(CUT_EVERY);
    let records = load_until_killed(server, clients, rng, options, cut).await?;
    restart(server, totals, rng).await?;
    let sql = connect(server).await?;
    let found = verify::writes(&sql, known, &records).await?;
    if !options.plain {
        verify::views(&sql).await?;
    }
    options.parts.observe(server);
    for record in &records {
        match record.outcome {
            load::Outcome::Acknowledged => totals.acknowledged += 1,
            load::Outcome::Refused => totals.refused += 1,
            load::Outcome::Unknown => totals.unknown += 1,
        }
    }
    totals.unknown_applied += found;
    verify::empty(&sql, known, round.is_multiple_of(EMPTY_EVERY)).await
}

/// Lets all clients write for a random time, then kills the server. Returns the clients' records.
async fn load_until_killed(
    server: &mut Server,
    clients: &mut Vec<Client>,
    rng: &mut StdRng,
    options: &Options,
    cut: bool,
) -> Result<Vec<Record>> {
    let target = server.target();
    let tasks: Vec<_> = std::mem::take(clients)
        .into_iter()
        .map(|client| tokio::spawn(client.write_until_broken(target.clone())))
        .collect();
    tokio::time::sleep(Duration::from_millis(
        rng.random_range(20..options.load_ms_max.max(21)),
    ))
    .await;
    options.parts.observe(server);
    if cut {
        let behind = if options.parts.enabled {
            CUT_BEHIND_PARTS
        } else {
            CUT_BEHIND
        };
        let (_, end) = files::log_end(server.data_dir())?;
        server.limit_files(end + rng.random_range(behind))?;
        tokio::task::block_in_place(|| server.wait_exit(CUT_WITHIN));
        server.kill9();
    } else if rng.random_bool(0.1) {
        // A graceful stop now and then: the same promises hold.
        ensure!(
            server.terminate().is_some_and(|s| s.success()),
            "SIGTERM did not end the server cleanly:\n{}",
            server.output()
        );
    } else {
        server.kill9();
    }
    let mut records = Vec::new();
    for task in tasks {
        let (client, mut own) = task.await.context("a client task")??;
        records.append(&mut own);
        clients.push(client);
    }
    Ok(records)
}

/// Starts the server again, sometimes killing it while it recovers.
async fn restart(server: &mut Server, totals: &mut Totals, rng: &mut StdRng) -> Result<()> {
    let mut cut = 0;
    while rng.random_bool(0.25) {
        let mut early = server.spawn_again()?;
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..400))).await;
        early.kill9();
        cut = cut.max(cut_bytes(&early.output()));
    }
    let started = Instant::now();
    server.restart()?;
    totals.longest_start = totals.longest_start.max(started.elapsed());
    cut = cut.max(cut_bytes(&server.output()));
    totals.cuts += usize::from(cut > 0);
    totals.large_cuts += usize::from(cut > CUT_BYTES_MIN);
    Ok(())
}

/// How much a start says that it has cut off the end of the log.
fn cut_bytes(output: &str) -> u64 {
    let mut lines = output.lines();
    let line = lines.find(|line| line.contains("cut off the end of the log"));
    let bytes = line.and_then(|line| line.split("bytes=").nth(1));
    let digits = bytes.map(|rest| rest.split(|c: char| !c.is_ascii_digit()).next());
    digits.flatten().and_then(|n| n.parse().ok()).unwrap_or(0)
}
