//! The fault injector and the checkers that anyone can run against their own server.
//!
//! What this is: a SQL client that breaks things and then checks what a correct server must still
//! show. `kill9` kills the process under load, `flip` damages its files, `writeback` lets its disk
//! fail, `random` compares its ways of answering; `mesh`, `failover` and `cancel` do the same to
//! several nodes; `upgrade` brings them to another release while they serve; `migrations` alters a
//! table beside their writers; `source` breaks them while they follow a PostgreSQL server, and
//! `recovery` restores them meanwhile. `run` tests a deployment that it did not start, and `check` and `plant` work on saved histories. What
//! this is not: a part of the server; it links none of it.
//!
//! `interleave` breaks nothing: it runs small transactions in every order of their steps.
//! Nor does `false-conflicts`, which counts the blocks that fail although their reads still hold.
//! `routines` compares random functions, procedures and triggers with PostgreSQL's, and `cliffs` the rows
//! that random queries read. `matching` checks the views that answer queries which do not name them.
//!
//! Every run prints its seed and the arguments that replay it, and ends with exit status 0 only if
//! everything was checked and held.

/// `println!` that survives a closed output. Ctrl-C also ends the `tee` of `jepsen run | tee`, and a
/// panic then would leave the fault unhealed.
macro_rules! say {
    ($($argument:tt)*) => {{
        let line = format!($($argument)*) + "\n";
        let _ = std::io::Write::write_all(&mut std::io::stdout(), line.as_bytes());
    }};
}

mod access_path;
mod cancel;
mod cliffs;
mod deployment;
mod endpoint;
mod failover;
mod false_conflicts;
mod flip;
mod history;
mod interleave;
mod kill9;
mod matching;
mod mesh;
mod migrations;
mod notice_client;
mod offloading;
mod outage;
mod parts;
mod random;
mod release;
mod routines;
mod servers;
mod source;
mod topology;
mod upgrade;
mod workloads;
#[cfg(target_os = "linux")]
mod writeback;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use history::check::Verdict;

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Tests a running deployment for strict serializability, with your commands as faults. Exit
    /// status: 0 valid, 1 invalid, 2 unknown.
    Run(deployment::Options),
    /// Judges a saved history, with the same exit status.
    Check(history::commands::CheckOptions),
    /// Copies a saved history and makes one read stale, so that a checker has to reject it.
    Plant(history::commands::PlantOptions),
    /// SIGKILL at random moments under write load; nothing acknowledged may be lost, doubled or
    /// halved.
    Kill9(kill9::Options),
    /// Single flipped bits in durable files; each is refused with file and offset, or the data is
    /// exactly right.
    Flip(flip::Options),
    /// Failed syncs, then losses of power; nothing that was acknowledged or read may have been in
    /// memory only.
    #[cfg(target_os = "linux")]
    Writeback(writeback::Options),
    /// Statements that wait for another node end when they are cancelled, when their time is over,
    /// or when nobody answers.
    Cancel(cancel::Options),
    /// How long clients of other nodes wait when a leader dies or stops.
    Failover(failover::Options),
    /// Several nodes under faults, clients that change nodes with every operation, histories
    /// judged.
    Mesh(mesh::Options),
    /// Nodes of one release are replaced one by one by those of the next, under load.
    Upgrade(upgrade::Options),
    /// Migrations of a large table beside writers: each commits at its first attempt, and no write
    /// fails.
    Migrations(migrations::Options),
    /// Nodes fail while they follow a PostgreSQL server: nothing may be lost, repeated or seen in
    /// halves.
    Source(source::Options),
    /// Nodes and the target fail while a view is written back to PostgreSQL: the table there must
    /// always equal the view at one time.
    Sink(source::sink::Options),
    /// PostgreSQL is migrated at random below a source, views and a sink, while nodes fail: the
    /// sink's table must always have a state that the upstream had.
    Upstream(source::upstream::Options),
    /// A backup is restored and a majority is lost while a fast source runs: its tables must be those
    /// of one upstream transaction, and the source must go on.
    Recovery(source::recovery::Options),
    /// Random queries: the view, the interpreter and PostgreSQL must agree.
    Random(random::Options),
    /// Random functions, procedures and triggers: their results and the order of their calls must
    /// be PostgreSQL's.
    Routines(routines::Options),
    /// Small transactions in every order of their steps: each outcome must be that of a serial
    /// order.
    Interleave(interleave::Options),
    /// Random indexed queries beside random writes: a block must fail if its answer has changed,
    /// and overall no more often than in PostgreSQL.
    FalseConflicts(false_conflicts::Options),
    /// Random selective queries over random indexes: hardly any may read far more rows than in
    /// PostgreSQL.
    Cliffs(cliffs::Options),
    /// Compare the answers of matched views with those of the tables, for random queries and near misses.
    Matching(matching::Options),
}

#[tokio::main]
async fn main() -> ExitCode {
    let command = match Arguments::try_parse() {
        Ok(arguments) => arguments.command,
        Err(error) if error.use_stderr() => {
            // clap quotes the unexpected argument, which may be a URL with a password.
            eprint!("{}", endpoint::redact_urls(&error.to_string()));
            return Verdict::Unknown.into();
        }
        Err(help) => help.exit(),
    };
    // Where there is a verdict, an error must not look like "invalid".
    let failure = if matches!(
        command,
        Command::Run(_) | Command::Check(_) | Command::Plant(_)
    ) {
        Verdict::Unknown.into()
    } else {
        ExitCode::FAILURE
    };
    run(command).await.unwrap_or_else(|error| {
        eprintln!("FAILED: {error:#}");
        failure
    })
}

async fn run(command: Command) -> Result<ExitCode> {
    match command {
        Command::Run(options) => return Ok(deployment::run(&options).await?.into()),
        Command::Check(options) => return Ok(history::commands::check(&options)?.into()),
        Command::Plant(options) => history::commands::plant(&options),
        Command::Kill9(options) => kill9::run(&options).await,
        Command::Flip(options) => flip::run(&options).await,
        #[cfg(target_os = "linux")]
        Command::Writeback(options) => writeback::run(&options).await,
        Command::Cancel(options) => cancel::run(&options).await,
        Command::Failover(options) => failover::run(&options).await,
        Command::Mesh(options) => mesh::run(&options).await,
        Command::Upgrade(options) => upgrade::run(&options).await,
        Command::Migrations(options) => migrations::run(&options).await,
        Command::Upstream(options) => source::upstream::run(&options).await,
        Command::Recovery(options) => source::recovery::run(&options).await,
        Command::Sink(options) => source::sink::run(&options).await,
        Command::Source(options) => source::run(&options).await,
        Command::Random(options) => random::run(&options).await,
        Command::Routines(options) => routines::run(&options).await,
        Command::Interleave(options) => interleave::run(&options).await,
        Command::Matching(options) => matching::run(&options).await,
        Command::Cliffs(options) => cliffs::run(&options).await,
        Command::FalseConflicts(options) => false_conflicts::run(&options).await,
    }?;
    Ok(ExitCode::SUCCESS)
}
