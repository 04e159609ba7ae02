//! Runs the interleavings of a case, applies the rules to each, and shrinks the first that fails.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::Result;

use super::case::{Case, Schedule};
use super::finding::{Finding, Rule};
use super::history::{Ending, Event, History};
use super::progress;
use super::runner::Runner;
use super::serial::{Coverage, SerialRuns};

/// The classes of the errors that steps provoke: data exceptions, violated constraints and RAISE.
const PROVOKED_CLASSES: [&str; 3] = ["22", "23", "P0"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Demands {
    /// Serializability, and no needless failures or waits.
    All,
    Serializable,
    /// Serializability of the transactions that commit, which is what PostgreSQL promises.
    SerializableCommits,
}

pub struct Checker {
    runner: Runner,
    demands: Demands,
}

impl Checker {
    pub fn new(runner: Runner, demands: Demands) -> Checker {
        Checker { runner, demands }
    }

    pub async fn check(&mut self, case: &Case) -> Result<(Tally, Option<Failure>)> {
        let (mut tally, mut serial) = (Tally::default(), SerialRuns::default());
        let mut failure = None;
        self.runner.prepare(case).await?;
        for schedule in case.schedules() {
            let history = self.runner.interleave(case, &schedule).await?;
            tally.count(&history);
            if let Some(finding) = self.judge(case, &history, &mut serial).await? {
                tally.count_finding();
                let found = Failure {
                    schedule,
                    setup: case.setup(),
                    history,
                    finding,
                };
                failure = Some(self.shrink(case, found).await?);
                break;
            }
            if self.demands == Demands::Serializable && progress::judge(case, &history).is_some() {
                tally.tolerated += 1;
            }
        }
        tally.serial_runs = serial.count();
        Ok((tally, failure))
    }

    async fn judge(
        &mut self,
        case: &Case,
        history: &History,
        serial: &mut SerialRuns,
    ) -> Result<Option<Finding>> {
        let (rows, violations) = match history.ending() {
            Ending::State { rows, violations } => (rows, violations),
            Ending::Hung(_) => {
                let detail = "no step is answered, and no deadlock is reported";
                return Ok(Some(Finding::new(Rule::Termination, detail)));
            }
        };
        if let Some(event) = history.events().iter().find(|e| has_unknown_error(e)) {
            let detail = event.outcome.to_string();
            return Ok(Some(Finding::new(Rule::KnownErrors, detail)));
        }
        if let Some(violations) = violations {
            return Ok(Some(Finding::new(Rule::Invariant, violations)));
        }
        let coverage = match self.demands {
            Demands::All | Demands::Serializable => Coverage::All,
            Demands::SerializableCommits => Coverage::Committed,
        };
        let anomaly = serial.judge(&mut self.runner, case, history, rows, coverage);
        Ok(match (anomaly.await?, self.demands) {
            (None, Demands::All) => progress::judge(case, history),
            (anomaly, _) => anomaly,
        })
    }

    /// Leaves out steps for as long as the same rule is broken.
    async fn shrink(&mut self, case: &Case, mut failure: Failure) -> Result<Failure> {
        let rule = failure.finding.rule();
        // Expectations name steps by their positions, and each hang takes long.
        if !case.expectations().is_empty() || rule == Rule::Termination {
            return Ok(failure);
        }
        let (mut case, mut schedule) = (case.clone(), failure.schedule.clone());
        let mut turn = 0;
        while turn < schedule.steps().len() {
            let smaller = case.without(&schedule, turn);
            turn += 1;
            let Some((smaller, shorter)) = smaller else {
                continue;
            };
            let history = self.runner.interleave(&smaller, &shorter).await?;
            let mut serial = SerialRuns::default();
            let finding = self.judge(&smaller, &history, &mut serial).await?;
            if let Some(finding) = finding.filter(|finding| finding.rule() == rule) {
                (failure.history, failure.finding) = (history, finding);
                (case, schedule, turn) = (smaller, shorter, 0);
            }
        }
        Ok(failure)
    }
}

fn has_unknown_error(event: &Event) -> bool {
    let is_provoked = |state: &str| PROVOKED_CLASSES.iter().any(|c| state.starts_with(c));
    !event.outcome.is_abort() && !event.outcome.state().is_none_or(is_provoked)
}

/// An interleaving that breaks a rule.
pub struct Failure {
    /// The schedule of the whole case. The history may have fewer steps.
    schedule: Schedule,
    setup: String,
    history: History,
    finding: Finding,
}

impl Failure {
    pub fn schedule(&self) -> &Schedule {
        &self.schedule
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let (finding, setup) = (&self.finding, &self.setup);
        let history = self.history.to_string();
        write!(f, "{finding}\nafter: {setup}\n{}", history.trim_end())
    }
}

/// Counts of the work that the checker has run.
#[derive(Default)]
pub struct Tally {
    interleavings: usize,
    serial_runs: usize,
    transactions: usize,
    waits: usize,
    /// By SQLSTATE.
    errors: BTreeMap<String, usize>,
    /// Interleavings with a needless failure or a missing wait, where lost locks excuse these.
    tolerated: usize,
    findings: u32,
}

impl Tally {
    pub fn findings(&self) -> u32 {
        self.findings
    }

    pub fn tolerated(&self) -> usize {
        self.tolerated
    }

    pub fn count_finding(&mut self) {
        self.findings += 1;
    }

    pub fn add(&mut self, other: &Tally) {
        let Tally {
            interleavings,
            serial_runs,
            transactions,
            waits,
            errors,
            tolerated,
            findings,
        } = other;
        self.interleavings += interleavings;
        self.serial_runs += serial_runs;
        self.transactions += transactions;
        self.waits += waits;
        for (state, count) in errors {
            *self.errors.entry(state.clone()).or_default() += count;
        }
        self.tolerated += tolerated;
        self.findings += findings;
    }

    fn count(&mut self, history: &History) {
        self.interleavings += 1;
        self.transactions += history.transactions().len();
        for event in history.events() {
            self.waits += usize::from(event.waited);
            if let Some(state) = event.outcome.state() {
                *self.errors.entry(state.to_owned()).or_default() += 1;
            }
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(
            f,
            "{} interleavings, {} serial runs, {} transactions, {} waits",
            self.interleavings, self.serial_runs, self.transactions, self.waits
        )?;
        for (state, count) in &self.errors {
            write!(f, ", {count} x {state}")?;
        }
        if self.tolerated > 0 {
            write!(f, ", {} with signs of lost locks", self.tolerated)?;
        }
        Ok(())
    }
}
