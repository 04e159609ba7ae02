//! Repeats a job with a fault at its first disk operation, then at its second, and so on, until it
//! ends before the fault. After each round the table must have exactly its acknowledged rows, and
//! the nodes must settle.

use super::disk::Space;
use super::{
    CHECK_EVERY, MERGERS, check_copies, check_settled, newest_state, until_ok, until_settled,
};
use crate::nodes::{Result, Sim};
use crate::sql;
use host::sim::{CrashStyle, Faults};

/// With a tail of 4 KiB, so many rows are a load.
const LOAD_ROWS: u64 = 80;
/// So many go through the log.
const LOGGED_ROWS: u64 = 20;
/// A file is created, written, synced and renamed. With fewer operations, the job has not run.
const CALLS_MIN: u64 = 4;

#[derive(Clone, Copy)]
pub enum Job {
    Load,
    Flush,
    /// With the deletion of its inputs.
    Merge,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DiskFault {
    /// Of all nodes. The operations of the log count, too.
    PowerLoss,
    Full,
}

/// The operations are those of node `victim`. Statements run at node 1.
pub async fn run(sim: &mut Sim, job: Job, fault: DiskFault, victim: u64) -> Result<()> {
    sim.shared.may_stop(victim);
    let mut calls = 0;
    while round(sim, job, fault, victim, calls)
        .await
        .map_err(|error| format!("fault after {calls} operations: {error}"))?
    {
        calls += 1;
    }
    sim.shared.trace.note(&format!("swept {calls} operations"));
    if calls < CALLS_MIN {
        return Err(format!("the job has only {calls} operations").into());
    }
    Ok(())
}

/// Returns whether the fault has happened.
async fn round(sim: &mut Sim, job: Job, fault: DiskFault, victim: u64, calls: u64) -> Result<bool> {
    let before = prepare(sim, job).await?;
    let (disk, space) = (
        sim.node(victim)?.disk.clone(),
        sim.node(victim)?.space.clone(),
    );
    match fault {
        DiskFault::PowerLoss => disk.set_faults(Faults {
            calls_until_death: Some(calls),
            ..Faults::default()
        }),
        DiskFault::Full => *space.lock() = Space::Calls(calls),
    }
    sim.pauses.resume();
    let allowed = match job {
        Job::Flush | Job::Merge => vec![before],
        Job::Load => match &*ask(sim, 1, &insert(before, LOAD_ROWS)).await? {
            answer if answer.starts_with("INSERT") => vec![before + LOAD_ROWS],
            "error 53100" => vec![before],
            _ if disk.is_dead() => vec![before, before + LOAD_ROWS],
            other => return Err(other.into()),
        },
    };
    let has_happened = || disk.is_dead() || *space.lock() == Space::Full;
    until_ok(sim, CHECK_EVERY, || {
        if has_happened() {
            Ok(())
        } else {
            check_settled(sim)
        }
    })
    .await?;
    let has_happened = has_happened();
    if fault == DiskFault::PowerLoss {
        cycle_power(sim).await?;
    }
    let rows = check_rows(sim, victim, &allowed).await?;
    *space.lock() = Space::Unlimited;
    until_settled(sim).await?;
    check_rows(sim, victim, &[rows]).await?;
    expect(sim, "drop table swept", "DROP").await?;
    until_settled(sim).await?;
    Ok(has_happened)
}

/// Creates a table for which the job is due, but paused. Returns the number of its rows.
async fn prepare(sim: &Sim, job: Job) -> Result<u64> {
    expect(
        sim,
        "create table swept (k int primary key, v text)",
        "CREATE",
    )
    .await?;
    sim.pauses.pause(None, "flush");
    sim.pauses.pause(None, MERGERS);
    let (statements, rows) = match job {
        Job::Load => (0, 0),
        Job::Flush => (5, LOGGED_ROWS),
        Job::Merge => (4, LOAD_ROWS),
    };
    for done in 0..statements {
        expect(sim, &insert(done * rows, rows), "INSERT").await?;
    }
    Ok(statements * rows)
}

fn insert(after: u64, rows: u64) -> String {
    format!(
        "insert into swept select k, md5(k::text) from generate_series({after} + 1, {after} + {rows}) k"
    )
}

async fn cycle_power(sim: &mut Sim) -> Result<()> {
    let state = newest_state(sim)?;
    let ids: Vec<u64> = sim.nodes.keys().copied().collect();
    for id in &ids {
        sim.crash(*id, CrashStyle::PowerReordered).await?;
    }
    for id in ids {
        // Before a repair can hide a loss.
        check_copies(sim, &state, id)?;
        sim.start(id, None).await?;
    }
    let can_write = || {
        sim.running()
            .iter()
            .all(|(_, life)| life.env.files().pins().own().is_some())
    };
    sim.until("all have started", can_write).await
}

/// The table must have the keys from 1 to one of these numbers, each once.
async fn check_rows(sim: &Sim, id: u64, allowed: &[u64]) -> Result<u64> {
    let query = "select count(*), count(distinct k) filter (where v = md5(k::text)), coalesce(max(k), 0) from swept";
    let answer = ask(sim, id, query).await?;
    let found = allowed.iter().find(|n| answer == format!("{n}|{n}|{n}"));
    Ok(*found.ok_or_else(|| format!("{answer} instead of {allowed:?} rows"))?)
}

async fn ask(sim: &Sim, id: u64, text: &str) -> Result<String> {
    sim.within(sql::run(sim.shared.clone(), sim.life(id)?, text.to_owned()))
        .await
}

async fn expect(sim: &Sim, text: &str, tag: &str) -> Result<()> {
    match ask(sim, 1, text).await? {
        answer if answer.starts_with(tag) => Ok(()),
        answer => Err(format!("{text}: {answer}").into()),
    }
}
