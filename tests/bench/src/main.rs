//! Measurements that anyone can repeat: clusterd beside PostgreSQL 15, memory under endless
//! updates, time to come back, who is busy.
//!
//! What this is: a SQL client with a clock. Both servers run on loopback with their default
//! configuration, the rounds alternate (A B A B), the figure is the median, and the load average
//! and the median fdatasync of the same moment stand beside it. Ratios count, not absolute figures.
//! What this is not: the engine without SQL; `floor/` is that, as a package of its own. So is
//! `feldera/`, which has Nexmark queries on the crate `dbsp`.

mod access;
mod analytics;
mod busy;
mod careless;
mod catalog;
mod conflicts;
mod connect;
mod etcd;
mod expiry;
mod goals;
mod inserts;
#[cfg(target_os = "linux")]
mod instructions;
mod live;
mod matching;
mod measure;
mod memory;
mod mesh;
mod network;
mod nexmark;
mod oltp;
mod one_shot;
mod pages;
mod postgres;
mod processor;
mod reads;
mod recovery;
mod routines;
mod scale;
mod side_by_side;
mod spellings;
mod state;
mod steady;
mod storage;
mod tpcc;
mod views;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Point SELECT, durable INSERT, and update-to-visible against REFRESH, beside PostgreSQL 15.
    SideBySide(side_by_side::Options),
    /// pgbench's default script and sysbench's oltp_read_write, beside PostgreSQL 15.
    Oltp(oltp::Options),
    /// A workload derived from TPC-C, beside PostgreSQL 15 at SERIALIZABLE.
    Tpcc(tpcc::Options),
    /// Point SELECTs over TLS, and by a role that is no superuser.
    Access(access::Options),
    /// Queries that run once over a million rows, beside PostgreSQL 15.
    OneShot(one_shot::Options),
    /// The 22 queries of TPC-H, each asked once, beside PostgreSQL 15.
    Analytics(analytics::Options),
    /// INSERTs of 1,000 rows, as literals and as array parameters, beside PostgreSQL 15.
    Inserts(inserts::Options),
    /// Pages, ranges, joins and other reads of applications from tables and materialized views,
    /// beside PostgreSQL 15 with the same indexes.
    Reads(reads::Options),
    /// Loops in PL/pgSQL beside PostgreSQL 15, and writes with and without a trigger.
    Routines(routines::Options),
    /// Queries that views answer, or could, beside the same queries without matching.
    Matching(matching::Options),
    /// Many clients that increment one row, and transactions that change the catalog at the same
    /// time, beside PostgreSQL 15.
    Conflicts(conflicts::Options),
    /// Connecting, psql's \d and DDL in a catalog of 5,000 objects, compared with one of 50.
    Catalog(catalog::Options),
    /// A source: its first copy against pg_dump, its changes against a PostgreSQL subscriber, and
    /// the time until a commit is in a view.
    Connect(connect::Options),
    /// A webhook with a TTL takes rows: memory and disk must level off.
    Expiry(expiry::Options),
    /// Resident memory while a small table with two views is updated again and again.
    Memory(memory::Options),
    /// Time from start to the first answer over a directory that a killed server left.
    Recovery(recovery::Options),
    /// Busy time of every shared task while 128 connections read and a few write 500 rows a second.
    Busy(busy::Options),
    /// Durable writes, linearizable reads and the gap after a leader's death, beside etcd 3.4;
    /// three nodes each.
    Etcd(etcd::Options),
    /// Three nodes on links with delay, loss and limited bandwidth, beside etcd 3.4 and PostgreSQL 15. Needs root.
    Network(network::Options),
    /// Reads and writes beside a view that needs more memory than there is.
    Careless(careless::Options),
    /// Small steady work for an hour: memory, open files and disk must not grow.
    Steady(steady::Options),
    /// Three nodes: another gateway beside the leader, one CLUSTER's trouble beside another's
    /// reads, 64 CLUSTERs at rest.
    Mesh(mesh::Options),
    /// What a single-row update of a materialized view costs, at two sizes of the data and among
    /// many views.
    Views(views::Options),
    /// Other spellings of those views: they must have the same rows, and do about as much work.
    Spellings(spellings::Options),
    /// Instructions that the server executes for views, reads and writes, beside another release.
    #[cfg(target_os = "linux")]
    Instructions(instructions::Options),
    /// Events per processor second of the Nexmark queries, beside Feldera's engine.
    Nexmark(nexmark::Options),
    /// One replica on several nodes: capacity, speed, the division of work, latency, isolation and
    /// resizing. Large meshes: the cost of learners, of fast sources, and of idle CLUSTERs and views.
    Scale(scale::Options),
    /// Tables larger than memory: loads, reads, writes and a restart, beside PostgreSQL 15.
    Storage(storage::Options),
    /// Views larger than memory: each kind of operator is built, updated, read and restarted.
    State(state::Options),
    /// Subscriptions on sockets under a membership policy, beside PostgreSQL with LISTEN and a
    /// pool.
    Live(live::Options),
    /// Usual policies and pages at two sizes of the data, and beside a user who overloads the node.
    Pages(pages::Options),
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(Arguments::parse().command).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("FAILED: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(command: Command) -> Result<()> {
    match command {
        Command::SideBySide(options) => side_by_side::run(&options).await,
        Command::Oltp(options) => oltp::run(&options).await,
        Command::Tpcc(options) => tpcc::run(&options).await,
        Command::Access(options) => access::run(&options).await,
        Command::OneShot(options) => one_shot::run(&options).await,
        Command::Analytics(options) => analytics::run(&options),
        Command::Inserts(options) => inserts::run(&options).await,
        Command::Reads(options) => reads::run(&options).await,
        Command::Routines(options) => routines::run(&options).await,
        Command::Matching(options) => matching::run(&options).await,
        Command::Conflicts(options) => conflicts::run(&options).await,
        Command::Catalog(options) => catalog::run(&options).await,
        Command::Expiry(options) => expiry::run(&options).await,
        Command::Connect(options) => connect::run(&options).await,
        Command::Memory(options) => memory::run(&options).await,
        Command::Recovery(options) => recovery::run(&options).await,
        Command::Busy(options) => busy::run(&options).await,
        Command::Etcd(options) => etcd::run(&options).await,
        Command::Network(options) => network::run(&options).await,
        Command::Careless(options) => careless::run(&options).await,
        Command::Steady(options) => steady::run(&options).await,
        Command::Mesh(options) => mesh::run(&options).await,
        Command::Live(options) => live::run(&options).await,
        Command::Pages(options) => pages::run(&options).await,
        Command::Views(options) => views::run(&options).await,
        Command::Spellings(options) => spellings::run(&options).await,
        #[cfg(target_os = "linux")]
        Command::Instructions(options) => instructions::run(&options).await,
        Command::Scale(options) => scale::run(&options).await,
        Command::State(options) => state::run(&options).await,
        Command::Storage(options) => storage::run(&options).await,
        Command::Nexmark(options) => nexmark::run(&options).await,
    }
}
