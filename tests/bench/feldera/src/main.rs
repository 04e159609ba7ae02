//! Nexmark queries on Feldera's engine, the crate `dbsp`, for `bench nexmark` to compare with.
//!
//! `feldera QUERY FILE` reads all events into memory, and then gives them to a circuit with one
//! worker. The values of a line in FILE are separated by tabs, and the first says what it is:
//!
//! * `phase`, and the milliseconds from one of its transactions to the next;
//! * `person`, `auction` or `bid`, and the columns of that table;
//! * `commit`, which ends a transaction.
//!
//! `feldera QUERY FILE DIRECTORY CACHE_MIB BATCH_BYTES` turns on dbsp's storage: merged batches of
//! at least BATCH_BYTES go to DIRECTORY, and are read through a cache of CACHE_MIB.
//!
//! It prints a line for each phase, with three numbers: the nanoseconds for which the engine's
//! threads have run, the largest sample of the bytes of state in memory, and the final bytes of
//! state on disk. Both sizes are 0 without storage. The rows of the result follow.

mod events;
mod queries;

use std::io::{BufWriter, Write};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use dbsp::circuit::{CircuitConfig, CircuitStorageConfig, StorageConfig, StorageOptions};
use dbsp::{DBSPHandle, Runtime, mimalloc::MiMalloc};
use nix::time::ClockId;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// The threads are idle if they work for less than a tenth of such a period.
const IDLE_PERIOD: Duration = Duration::from_millis(20);
/// Not a multiple of the eight batches that dbsp merges at once, so samples cover that whole cycle.
const COMMITS_PER_SAMPLE: usize = 25;

fn main() -> Result<()> {
    let args = Vec::from_iter(std::env::args());
    let (name, path, storage) = match &args[..] {
        [_, name, path] => (name, path, None),
        [_, name, path, directory, cache_mib, batch_bytes] => {
            let storage = storage(directory, cache_mib.parse()?, batch_bytes.parse()?)?;
            (name, path, Some(storage))
        }
        _ => bail!("usage: feldera QUERY FILE [DIRECTORY CACHE_MIB BATCH_BYTES]"),
    };
    let has_storage = storage.is_some();
    let config = CircuitConfig::with_workers(1).with_storage(storage);
    let query = queries::named(name).with_context(|| format!("there is no query {name}"))?;
    let phases = events::parse(&std::fs::read_to_string(path)?)?;
    let (mut engine, (inputs, result)) = Runtime::init_circuit(config, move |circuit| {
        let mut tables = queries::Tables::new(circuit);
        let result = query(&mut tables);
        Ok((tables.inputs, result))
    })?;
    let mut out = BufWriter::new(std::io::stdout().lock());
    for mut phase in phases {
        let (mut nanos, mut memory_bytes, mut disk_bytes) = (0, 0, 0);
        // A sample would interrupt the pace of live commits.
        let is_sampled = has_storage && phase.tick.is_zero();
        let length = if is_sampled {
            COMMITS_PER_SAMPLE
        } else {
            usize::MAX
        };
        for commits in phase.commits.chunks_mut(length) {
            let before = time_when_idle()?;
            let mut due = Instant::now();
            for commit in commits {
                sleep(due.saturating_duration_since(Instant::now()));
                due += phase.tick;
                inputs.append(commit);
                engine.transaction()?;
            }
            nanos += (time_when_idle()? - before).as_nanos();
            if has_storage {
                let (memory, disk) = state_bytes(&mut engine)?;
                (memory_bytes, disk_bytes) = (memory.max(memory_bytes), disk);
            }
        }
        writeln!(out, "{nanos}\t{memory_bytes}\t{disk_bytes}")?;
    }
    for (row, count) in result() {
        for _ in 0..u64::try_from(count)? {
            writeln!(out, "{row}")?;
        }
    }
    Ok(out.flush()?)
}

/// Compression, filters and the use of the page cache keep dbsp's defaults.
fn storage(directory: &str, cache_mib: usize, batch_bytes: usize) -> Result<CircuitStorageConfig> {
    let config = StorageConfig {
        path: directory.to_owned(),
        cache: Default::default(),
    };
    let options = StorageOptions {
        cache_mib: Some(cache_mib),
        min_storage_bytes: Some(batch_bytes),
        ..StorageOptions::default()
    };
    Ok(CircuitStorageConfig::for_config(config, options)?)
}

/// The size of the state in memory and on disk. The worker computes it, so it must not be timed.
fn state_bytes(engine: &mut DBSPHandle) -> Result<(u64, u64)> {
    let profile = engine.retrieve_profile()?;
    let error = |item| anyhow!("the profile has {item:?} instead of a size");
    let memory = profile.total_used_bytes().map_err(error)?;
    let disk = profile.total_storage_size().map_err(error)?;
    // The totals count each operator twice, because the root of the profile holds their sum.
    Ok((memory.bytes / 2, disk.bytes / 2))
}

/// The engine's time once its merges are done.
fn time_when_idle() -> Result<Duration> {
    loop {
        let before = engine_time()?;
        sleep(IDLE_PERIOD);
        let after = engine_time()?;
        if after.saturating_sub(before) < IDLE_PERIOD / 10 {
            return Ok(after);
        }
    }
}

/// How long all threads but the calling one have run, also those that have ended.
fn engine_time() -> Result<Duration> {
    let own = Duration::from(ClockId::CLOCK_THREAD_CPUTIME_ID.now()?);
    let all = Duration::from(ClockId::CLOCK_PROCESS_CPUTIME_ID.now()?);
    Ok(all - own)
}
