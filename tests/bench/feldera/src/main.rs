//! Nexmark queries on Feldera's engine, the crate `dbsp`, for `bench nexmark` to compare with.
//!
//! `feldera QUERY FILE` reads all events into memory, and then gives them to a circuit with one
//! worker. The values of a line in FILE are separated by tabs, and the first says what it is:
//!
//! * `phase`, and the milliseconds from one of its transactions to the next;
//! * `person`, `auction` or `bid`, and the columns of that table;
//! * `commit`, which ends a transaction.
//!
//! It prints a line for each phase, with the nanoseconds for which the engine's threads (the worker
//! and its mergers) have run. The rows of the result follow.

mod events;
mod queries;

use std::io::{BufWriter, Write};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use dbsp::{Runtime, mimalloc::MiMalloc};

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// The threads are idle if they work for less than a tenth of such a period.
const IDLE_PERIOD: Duration = Duration::from_millis(20);

fn main() -> Result<()> {
    let [_, name, path] = &Vec::from_iter(std::env::args())[..] else {
        bail!("usage: feldera QUERY FILE");
    };
    let query = queries::named(name).with_context(|| format!("there is no query {name}"))?;
    let phases = events::parse(&std::fs::read_to_string(path)?)?;
    let (mut engine, (inputs, result)) = Runtime::init_circuit(1, move |circuit| {
        let mut tables = queries::Tables::new(circuit);
        let result = query(&mut tables);
        Ok((tables.inputs, result))
    })?;
    let mut out = BufWriter::new(std::io::stdout().lock());
    for mut phase in phases {
        let before = time_when_idle()?;
        let mut due = Instant::now();
        for commit in &mut phase.commits {
            sleep(due.saturating_duration_since(Instant::now()));
            due += phase.tick;
            inputs.append(commit);
            engine.transaction()?;
        }
        writeln!(out, "{}", (time_when_idle()? - before).as_nanos())?;
    }
    for (row, count) in result() {
        for _ in 0..u64::try_from(count)? {
            writeln!(out, "{row}")?;
        }
    }
    Ok(out.flush()?)
}

/// The engine's time once its merges are done.
fn time_when_idle() -> Result<Duration> {
    loop {
        let before = engine_time()?;
        sleep(IDLE_PERIOD);
        let after = engine_time()?;
        if after - before < IDLE_PERIOD / 10 {
            return Ok(after);
        }
    }
}

/// How long all threads but the main one have run.
fn engine_time() -> Result<Duration> {
    let mut nanos = 0;
    for task in std::fs::read_dir("/proc/self/task")? {
        let task = task?.path();
        if !task.ends_with(std::process::id().to_string()) {
            let statistics = std::fs::read_to_string(task.join("schedstat"))?;
            let running = statistics.split(' ').next().context("empty schedstat")?;
            nanos += running.parse::<u64>()?;
        }
    }
    Ok(Duration::from_nanos(nanos))
}
