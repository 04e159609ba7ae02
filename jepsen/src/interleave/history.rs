//! The statements and answers of all sessions in one interleaving.

use std::fmt;

use super::case::{SESSIONS, StepId};
use super::session::{Outcome, Statement};

/// A step that was sent and answered. Its times count the sends and answers of the run.
pub struct Event {
    pub id: StepId,
    pub statement: Statement,
    /// The value that the statement took from the session's latest query.
    pub last: i64,
    pub sent: usize,
    pub answered: usize,
    /// Whether the server has reported that it waited for a lock.
    pub waited: bool,
    pub outcome: Outcome,
}

impl Event {
    pub fn session_name(&self) -> char {
        SESSIONS[self.id.session]
    }

    pub fn overlaps(&self, other: &Event) -> bool {
        self.sent < other.answered && other.sent < self.answered
    }
}

pub enum Ending {
    /// All steps were answered, and the tables then had these rows.
    State {
        rows: String,
        /// The rows that break the invariant of the theme.
        violations: Option<String>,
    },
    /// These statements were never answered.
    Hung(Vec<(StepId, Statement)>),
}

pub struct History {
    /// In the order of their answers.
    events: Vec<Event>,
    ending: Ending,
}

impl History {
    pub fn new(events: Vec<Event>, ending: Ending) -> History {
        History { events, ending }
    }

    pub fn events(&self) -> &[Event] {
        &self.events
    }

    pub fn ending(&self) -> &Ending {
        &self.ending
    }

    pub fn event(&self, id: StepId) -> Option<&Event> {
        self.events.iter().find(|event| event.id == id)
    }

    /// The events of each transaction that has ended, in the order of these ends. None is empty.
    pub fn transactions(&self) -> Vec<Vec<&Event>> {
        let mut open: [Vec<&Event>; SESSIONS.len()] = Default::default();
        let mut ended = Vec::new();
        for event in &self.events {
            let transaction = &mut open[event.id.session];
            transaction.push(event);
            if event.statement.scope.ends_transaction(&event.outcome) {
                ended.push(std::mem::take(transaction));
            }
        }
        ended
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let mut lines = Vec::new();
        for event in &self.events {
            let (name, statement) = (event.session_name(), &event.statement);
            let outcome = &event.outcome;
            if event.waited {
                lines.push((event.sent, format!("{name}: {statement}  -> waits")));
                lines.push((event.answered, format!("{name}: ...  -> {outcome}")));
            } else {
                lines.push((event.sent, format!("{name}: {statement}  -> {outcome}")));
            }
        }
        lines.sort();
        for (_, line) in lines {
            writeln!(f, "  {line}")?;
        }
        match &self.ending {
            Ending::State { rows, .. } => writeln!(f, "  in the end: {rows}"),
            Ending::Hung(statements) => statements.iter().try_for_each(|(id, statement)| {
                writeln!(f, "  {}: {statement}  -> no answer", SESSIONS[id.session])
            }),
        }
    }
}
