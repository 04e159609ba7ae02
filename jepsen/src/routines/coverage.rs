//! Counts how often each construct has begun to run, and how often it has ended without an error.
//!
//! A construct in an untaken branch must not count. So PostgreSQL's copy of each body has *probes*:
//! notices around each statement that name its constructs. clusterd's copy has none, because a
//! notice would change where a function can run. A client's step names its constructs in a comment.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Result, ensure};

use super::comparison::ProgramRun;
use super::markup::{Side, only_for};

/// The prefix of the notices of all probes.
pub const PROBE: &str = "probe ";
/// The prefix of a probe that reports the error which a handler has caught.
pub const CAUGHT: &str = "caught ";
const BEGUN: &str = "begun ";
const COMPLETED: &str = "completed ";
const SEPARATOR: &str = "+";

/// With fewer steps, the share of errors says nothing about the generator.
const JUDGED_STEPS_MIN: usize = 200;

pub fn begun_probe(constructs: &[&str]) -> String {
    probe(BEGUN, constructs)
}

pub fn completed_probe(constructs: &[&str]) -> String {
    probe(COMPLETED, constructs)
}

pub fn caught_probe() -> String {
    let probe = format!("raise notice '{PROBE}{CAUGHT}% %', sqlstate, sqlerrm; ");
    only_for(Side::Reference, &probe)
}

pub fn step_comment(constructs: &[&str]) -> String {
    let comment = format!("/*{}*/", constructs.join(SEPARATOR));
    only_for(Side::Reference, &comment)
}

fn probe(kind: &str, constructs: &[&str]) -> String {
    let constructs = constructs.join(SEPARATOR);
    let probe = format!("raise notice '{PROBE}{kind}{constructs}'; ");
    only_for(Side::Reference, &probe)
}

#[derive(Default)]
pub struct Coverage {
    programs: usize,
    steps: usize,
    /// The number of rows, counts and notices that were compared.
    lines: usize,
    constructs: BTreeMap<String, ConstructCounts>,
    /// The failed steps by SQLSTATE.
    errors: BTreeMap<String, usize>,
}

#[derive(Default)]
struct ConstructCounts {
    begun: usize,
    completed: usize,
}

impl Coverage {
    pub fn count(&mut self, run: &ProgramRun) {
        self.programs += 1;
        for (step, outcome) in &run.agreed {
            self.steps += 1;
            self.lines += outcome.lines.len();
            if let Some(state) = outcome.state() {
                *self.errors.entry(state.to_owned()).or_default() += 1;
            }
            let comment = step.strip_prefix("/*").and_then(|s| s.split_once("*/"));
            if let Some((constructs, _)) = comment {
                self.add(constructs, 1, outcome.error.is_none().into());
            }
            for probe in &outcome.probes {
                if let Some(constructs) = probe.strip_prefix(BEGUN) {
                    self.add(constructs, 1, 0);
                } else if let Some(constructs) = probe.strip_prefix(COMPLETED) {
                    self.add(constructs, 0, 1);
                }
            }
        }
    }

    /// Fails if the programs consist mostly of errors.
    pub fn check(&self) -> Result<()> {
        ensure!(
            self.steps < JUDGED_STEPS_MIN || self.failed_steps() * 3 < self.steps,
            "more than a third of the steps failed: the generator compares too little"
        );
        Ok(())
    }

    fn failed_steps(&self) -> usize {
        self.errors.values().sum()
    }

    fn add(&mut self, constructs: &str, begun: usize, completed: usize) {
        for name in constructs.split_terminator(SEPARATOR) {
            let counts = self.constructs.entry(name.to_owned()).or_default();
            counts.begun += begun;
            counts.completed += completed;
        }
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        writeln!(f, "{:44} {:>9} {:>9}", "construct", "begun", "completed")?;
        for (name, ConstructCounts { begun, completed }) in &self.constructs {
            writeln!(f, "{name:44} {begun:9} {completed:9}")?;
        }
        let (programs, steps, lines) = (self.programs, self.steps, self.lines);
        write!(f, "{programs} programs, {steps} equal steps, {lines} lines")?;
        write!(f, ", {} errors", self.failed_steps())?;
        (self.errors.iter()).try_for_each(|(state, count)| write!(f, ", {count} x {state}"))
    }
}
