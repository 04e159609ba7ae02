//! One query on dbsp: runs the program of `tests/bench/feldera`, which describes its input and
//! output.

use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tempfile::NamedTempFile;

use super::events::{Commit, TABLES};
use super::queries::Digest;
use super::state::{StateMemory, StateSize};
use super::{Phases, TICK};

pub struct Feldera {
    program: PathBuf,
    events: NamedTempFile,
}

impl Feldera {
    pub fn new(program: &Path, commits: &Phases<Vec<Commit>>) -> Result<Feldera> {
        ensure!(
            program.is_file(),
            "there is no {}: run `cargo build --release --manifest-path \
             tests/bench/feldera/Cargo.toml`, or pass --without-feldera",
            program.display()
        );
        let events = NamedTempFile::new()?;
        let mut file = BufWriter::new(events.reopen()?);
        for (commits, tick) in [(&commits.batches, Duration::ZERO), (&commits.live, TICK)] {
            writeln!(file, "phase\t{}", tick.as_millis())?;
            for commit in commits {
                write_commit(&mut file, commit)?;
            }
        }
        file.flush()?;
        let program = program.to_owned();
        Ok(Feldera { program, events })
    }

    /// The processor time of the engine's threads, the size of its state, and the result.
    pub fn run(
        &self,
        query: &str,
        memory: Option<StateMemory>,
    ) -> Result<(Phases<Duration>, StateSize, Digest)> {
        let mut command = Command::new(&self.program);
        command.arg(query).arg(self.events.path());
        let dir = tempfile::tempdir()?;
        if let Some(memory) = memory {
            command.arg(dir.path()).args(memory.feldera_args());
        }
        let output = command.output();
        let output = output.with_context(|| format!("running {}", self.program.display()))?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{query} on dbsp: {errors:.500}");
        let text = String::from_utf8(output.stdout)?;
        let mut lines = text.lines();
        let mut phase = || parse_phase(lines.next().unwrap_or_default());
        let ((batches, state), (live, _)) = (phase()?, phase()?);
        Ok((Phases { batches, live }, state, Digest::of(lines)))
    }
}

fn parse_phase(line: &str) -> Result<(Duration, StateSize)> {
    let [nanos, memory, disk] = Vec::from_iter(line.split('\t'))[..] else {
        bail!("dbsp printed {line:?} instead of three numbers: build its program again");
    };
    let state = StateSize {
        memory_bytes: memory.parse()?,
        disk_bytes: disk.parse()?,
    };
    Ok((Duration::from_nanos(nanos.parse()?), state))
}

fn write_commit(file: &mut impl Write, commit: &Commit) -> Result<()> {
    for (table, lines) in TABLES.iter().zip(&commit.lines) {
        for line in std::str::from_utf8(lines)?.lines() {
            writeln!(file, "{table}\t{line}")?;
        }
    }
    Ok(writeln!(file, "commit")?)
}
