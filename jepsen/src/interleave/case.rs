//! A case: the steps of two or three sessions over the tables of one theme, and their schedules.

use std::fmt;
use std::str::FromStr;

use anyhow::{Result, ensure};

use super::session::Scope;
use super::step::Step;
use super::themes::Theme;
use crate::access_path::AccessPath;

/// The names of the sessions.
pub const SESSIONS: [char; 3] = ['A', 'B', 'C'];

/// A step of a case: its session, and its position among the steps of that session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StepId {
    pub session: usize,
    pub position: usize,
}

/// An outcome that a fixed case must have in its schedule, besides the rules for all cases.
#[derive(Clone, Debug)]
pub enum Expectation {
    /// The step waits for a lock.
    Waits(StepId),
    /// The step ends with this summary of an outcome.
    Gives(StepId, &'static str),
    /// No step fails.
    AllCommit,
    /// Exactly one step gets 40001.
    OneConflict,
}

#[derive(Clone)]
pub struct Case {
    name: String,
    theme: &'static Theme,
    sessions: Vec<Vec<Step>>,
    /// The only schedule that is run, if not all are.
    schedule: Option<Schedule>,
    expectations: Vec<Expectation>,
    read_committed: bool,
    /// Some of [`Theme::indexes`].
    indexes: Vec<&'static str>,
    access: AccessPath,
}

impl Case {
    pub fn new(name: String, theme: &'static Theme, sessions: Vec<Vec<Step>>) -> Case {
        Case {
            name,
            theme,
            sessions,
            schedule: None,
            expectations: Vec::new(),
            read_committed: false,
            indexes: Vec::new(),
            access: AccessPath::Cheapest,
        }
    }

    /// The case with only this schedule. Expectations hold only for the schedule that they came
    /// with.
    pub fn with_schedule(mut self, schedule: Schedule) -> Result<Case> {
        let turns = |session| schedule.0.iter().filter(|turn| **turn == session).count();
        let steps = |session| self.sessions.get(session).map_or(0, Vec::len);
        ensure!(
            (0..SESSIONS.len()).all(|session| turns(session) == steps(session)),
            "the schedule {schedule} does not name each session once for each of its steps"
        );
        if self.schedule.as_ref() != Some(&schedule) {
            self.expectations.clear();
        }
        self.schedule = Some(schedule);
        Ok(self)
    }

    pub fn expecting(mut self, expectation: Expectation) -> Case {
        self.expectations.push(expectation);
        self
    }

    pub fn read_committed(mut self) -> Case {
        self.read_committed = true;
        self
    }

    pub fn with_indexes(mut self, indexes: Vec<&'static str>, access: AccessPath) -> Case {
        (self.indexes, self.access) = (indexes, access);
        self
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn theme(&self) -> &'static Theme {
        self.theme
    }

    pub fn sessions(&self) -> &[Vec<Step>] {
        &self.sessions
    }

    pub fn step(&self, id: StepId) -> &Step {
        &self.sessions[id.session][id.position]
    }

    pub fn expectations(&self) -> &[Expectation] {
        &self.expectations
    }

    pub fn is_read_committed(&self) -> bool {
        self.read_committed
    }

    pub fn indexes(&self) -> &[&'static str] {
        &self.indexes
    }

    pub fn access(&self) -> AccessPath {
        self.access
    }

    /// The statements that precede the steps, for a report.
    pub fn setup(&self) -> String {
        let index = |index| format!("create index on {index}; ");
        let indexes: String = self.indexes.iter().map(index).collect();
        format!(
            "{indexes}{}; {}",
            self.theme.reset(),
            self.access.settings()
        )
    }

    pub fn schedules(&self) -> Vec<Schedule> {
        match &self.schedule {
            Some(schedule) => vec![schedule.clone()],
            None => Schedule::all(self.sessions.iter().map(Vec::len).collect()),
        }
    }

    /// The case and the schedule without one turn of the schedule, unless that turn ends a block.
    pub fn without(&self, schedule: &Schedule, turn: usize) -> Option<(Case, Schedule)> {
        let id = *schedule.steps().get(turn)?;
        let steps = &self.sessions[id.session];
        if steps[id.position].scope() == Scope::End && steps.len() > 1 {
            return None;
        }
        let (mut case, mut schedule) = (self.clone(), schedule.clone());
        case.sessions[id.session].remove(id.position);
        schedule.0.remove(turn);
        Some((case, schedule))
    }
}

/// An interleaving: for each turn, the session that sends its next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule(Vec<usize>);

impl Schedule {
    pub fn new(sessions: Vec<usize>) -> Schedule {
        Schedule(sessions)
    }

    /// All interleavings of sessions with these numbers of steps.
    fn all(steps: Vec<usize>) -> Vec<Schedule> {
        if steps.iter().all(|left| *left == 0) {
            return vec![Schedule(Vec::new())];
        }
        let mut all = Vec::new();
        for first in (0..steps.len()).filter(|session| steps[*session] > 0) {
            let mut rest = steps.clone();
            rest[first] -= 1;
            let prepend = |rest: Schedule| Schedule([vec![first], rest.0].concat());
            all.extend(Schedule::all(rest).into_iter().map(prepend));
        }
        all
    }

    pub fn steps(&self) -> Vec<StepId> {
        let mut sent = [0; SESSIONS.len()];
        let next = |&session: &usize| {
            let position = sent[session];
            sent[session] += 1;
            StepId { session, position }
        };
        self.0.iter().map(next).collect()
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        (self.0.iter()).try_for_each(|session| write!(f, "{}", SESSIONS[*session]))
    }
}

impl FromStr for Schedule {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Schedule, Self::Err> {
        let session = |letter| SESSIONS.iter().position(|name| *name == letter);
        let sessions: Option<Vec<usize>> = text.chars().map(session).collect();
        sessions.map(Schedule).ok_or("the sessions are A, B and C")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_interleaving_is_listed_once() {
        for (steps, count) in [(vec![4, 4], 70), (vec![3, 3, 3], 1680)] {
            let all = Schedule::all(steps);
            let distinct: BTreeSet<String> = all.iter().map(Schedule::to_string).collect();
            assert_eq!((all.len(), distinct.len()), (count, count));
        }
    }
}
