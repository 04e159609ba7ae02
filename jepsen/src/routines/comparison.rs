//! Runs a program on both servers up to the first difference, and shrinks a program that differs.

use std::fmt;

use anyhow::{Result, bail};
use futures::future::try_join;
use harness::Target;

use super::coverage::CAUGHT;
use super::markup::Side;
use super::program::Program;
use super::session::{Outcome, Session};

/// The classes of SQLSTATEs that show a fault of the generator if PostgreSQL reports them:
/// unsupported features, a missing RETURN, and errors of syntax or names.
const INVALID_CLASSES: [&str; 3] = ["0A", "2F", "42"];

/// The number of equal lines that a report shows before the first different one.
const CONTEXT_LINES: usize = 6;
/// The number of lines that a report shows of each answer.
const REPORTED_LINES_MAX: usize = 20;

pub struct Comparison {
    subject: Session,
    reference: Session,
}

/// One run of a program.
pub struct ProgramRun {
    /// The steps on which the servers agree, with PostgreSQL's texts and answers.
    pub agreed: Vec<(String, Outcome)>,
    pub difference: Option<Difference>,
}

pub struct Difference {
    step: String,
    subject: Outcome,
    reference: Outcome,
}

impl Comparison {
    pub async fn connect(subject: &Target, reference: &Target, job: u8) -> Result<Comparison> {
        Ok(Comparison {
            subject: Session::connect(subject, job).await?,
            reference: Session::connect(reference, job).await?,
        })
    }

    pub async fn run(&self, program: &Program) -> Result<ProgramRun> {
        try_join(self.subject.reset(), self.reference.reset()).await?;
        let (mut agreed, mut difference) = (Vec::new(), None);
        let steps = program.steps(Side::Subject).into_iter();
        for (step, probed) in steps.zip(program.steps(Side::Reference)) {
            let (mut subject, mut reference) =
                try_join(self.subject.send(&step), self.reference.send(&probed)).await?;
            if agreed.is_empty() && subject.error.is_none() && reference.error.is_none() {
                // The notices and tags of DDL are not the subject of this check.
                subject.lines.clear();
                reference.lines.clear();
            }
            if subject.lines != reference.lines {
                difference = Some(Difference {
                    step,
                    subject,
                    reference,
                });
                break;
            }
            agreed.push((probed, reference));
        }
        Ok(ProgramRun { agreed, difference })
    }

    /// Simplifies spans for as long as the program stays valid and differs with the same SQLSTATEs.
    pub async fn shrink(
        &self,
        mut program: Program,
        mut difference: Difference,
    ) -> Result<(Program, Difference)> {
        let mut has_shrunk = true;
        while std::mem::take(&mut has_shrunk) {
            let mut span = 0;
            while let Some(smaller) = program.simplified(span) {
                match self.difference_like(&smaller, &difference).await? {
                    Some(found) => (program, difference, has_shrunk) = (smaller, found, true),
                    None => span += 1,
                }
            }
        }
        Ok((program, difference))
    }

    async fn difference_like(
        &self,
        program: &Program,
        known: &Difference,
    ) -> Result<Option<Difference>> {
        if !program.is_complete() {
            return Ok(None);
        }
        let run = self.run(program).await?;
        let is_valid = run.check_validity().is_ok();
        Ok((run.difference).filter(|found| is_valid && found.states() == known.states()))
    }
}

impl ProgramRun {
    /// Fails if PostgreSQL has refused a part of the program, even if a handler has caught that.
    pub fn check_validity(&self) -> Result<()> {
        let agreed = self.agreed.iter().map(|(step, outcome)| (step, outcome));
        let different = self.difference.iter().map(|d| (&d.step, &d.reference));
        for (step, outcome) in agreed.chain(different) {
            let caught = outcome.probes.iter().filter_map(|p| p.strip_prefix(CAUGHT));
            let reported = outcome.error.iter().map(|error| error.message.as_str());
            let is_invalid = |error: &&str| INVALID_CLASSES.iter().any(|c| error.starts_with(c));
            if let Some(error) = caught.chain(reported).find(is_invalid) {
                bail!("the generator is at fault: PostgreSQL reports {error}\nin {step}");
            }
        }
        Ok(())
    }
}

impl Difference {
    fn states(&self) -> [Option<&str>; 2] {
        [self.subject.state(), self.reference.state()]
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let pairs = self.subject.lines.iter().zip(&self.reference.lines);
        let equal = pairs.take_while(|(left, right)| left == right).count();
        let skipped = equal.saturating_sub(CONTEXT_LINES);
        let step = self.step.lines().next().unwrap_or_default();
        write!(f, "-- The answers differ in line {} of: {step}", equal + 1)?;
        for (name, outcome) in [("PostgreSQL", &self.reference), ("clusterd", &self.subject)] {
            write!(f, "\n-- {name}:")?;
            let lines = outcome.lines.iter().zip(1..).skip(skipped);
            for (line, number) in lines.take(REPORTED_LINES_MAX) {
                write!(f, "\n-- {number:4}  {line}")?;
            }
            for line in outcome.error.iter().flat_map(|error| error.message.lines()) {
                write!(f, "\n--       {line}")?;
            }
        }
        Ok(())
    }
}
