//! Strict serializability: some serial order of the transactions, which respects real time, must
//! give their answers, their errors and the final rows.
//!
//! The serial orders run on the server itself, with the statements as the sessions have sent them.
//! If a statement took a value from an earlier answer, equal answers prove that it would have been
//! the same statement. Transactions that were rolled back or ended with an ordinary error take part
//! as well, because their clients have seen their answers.
//!
//! The exceptions:
//! - A statement that got 40001, 40P01 or 55P03 is left out. So is its transaction, unless a
//!   savepoint has kept it alive.
//! - A queue read must only return rows that match ([`super::step::Step::pinned_statement`]).
//! - A foreign key accepts a parent that is newer than the snapshot.
//! - A COMMIT may report a violated constraint, if a statement of the serial run reports it.

use std::collections::BTreeMap;
use std::fmt::Write;

use anyhow::Result;

use super::case::Case;
use super::finding::{Finding, Rule};
use super::history::{Event, History};
use super::runner::{Runner, SerialRun};
use super::session::{Outcome, Scope, Statement};
use super::step::{Kind, QueueRead, Step};

const FOREIGN_KEY_VIOLATION: &str = "23503";
const RAISE_EXCEPTION: &str = "P0001";

/// Which transactions must have a place in the serial order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    All,
    Committed,
}

/// The serial runs of one case so far. Most of its interleavings need the same few.
#[derive(Default)]
pub struct SerialRuns(BTreeMap<Vec<Vec<Statement>>, SerialRun>);

impl SerialRuns {
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Looks for a serial order that explains a history, whose tables had `rows` in the end.
    pub async fn judge(
        &mut self,
        runner: &mut Runner,
        case: &Case,
        history: &History,
        rows: &str,
        coverage: Coverage,
    ) -> Result<Option<Finding>> {
        let transactions: Vec<Transaction> = (history.transactions().into_iter())
            .filter_map(Transaction::unless_aborted)
            .filter(|transaction| coverage == Coverage::All || transaction.has_committed())
            .collect();
        let mut detail = "no serial order gives these answers and rows".to_owned();
        for order in orders(transactions.iter().collect()) {
            let statements: Vec<_> = order.iter().map(|t| t.statements(case)).collect();
            if !self.0.contains_key(&statements) {
                let run = runner.serially(case.theme(), &statements).await?;
                self.0.insert(statements.clone(), run);
            }
            let Some(difference) = difference(case, &order, rows, &self.0[&statements]) else {
                return Ok(None);
            };
            let names: String = order.iter().map(|t| t.end().session_name()).collect();
            write!(detail, "\n  in the order {names}, {difference}")?;
        }
        Ok(Some(Finding::new(Rule::Serializability, detail)))
    }
}

/// The events of a transaction, without aborted statements. The last one has ended it.
struct Transaction<'a> {
    began: usize,
    events: Vec<&'a Event>,
}

impl<'a> Transaction<'a> {
    fn unless_aborted(mut events: Vec<&'a Event>) -> Option<Transaction<'a>> {
        let began = events.first()?.sent;
        if events.last()?.outcome.is_abort() {
            return None;
        }
        events.retain(|event| !event.outcome.is_abort());
        Some(Transaction { began, events })
    }

    fn end(&self) -> &'a Event {
        self.events.last().expect("an event has ended it")
    }

    fn has_committed(&self) -> bool {
        let end = self.end();
        end.outcome.state().is_none() && end.statement != Step::rollback().statement(0)
    }

    /// The SQLSTATE of the constraint that has failed its COMMIT. The error of a deferred trigger is
    /// no such refusal: the COMMIT of the serial run must report it, too.
    fn refusal(&self) -> Option<&str> {
        let end = self.end();
        let state = end
            .outcome
            .state()
            .filter(|state| *state != RAISE_EXCEPTION);
        state.filter(|_| end.statement.scope == Scope::End)
    }

    /// A query with LIMIT is none if its transaction inserts into the table. With an unfilled LIMIT
    /// it is none either if the transaction leaves the table alone. Only a commit settles that.
    fn may_be_queue_read(&self, case: &Case, query: &Event) -> bool {
        let (table, limit, found) = match (case.step(query.id).queue_read(), query.outcome.count())
        {
            (QueueRead::Never, _) | (_, None) | (QueueRead::Limit { .. }, Some(0)) => return false,
            (QueueRead::SkipLocked, _) => return true,
            (QueueRead::Limit { table, rows }, Some(found)) => (table, rows, found),
        };
        let is_kept = |e: &&&Event| {
            e.statement.scope != Scope::Undone && e.outcome.count().is_some_and(|rows| rows > 0)
        };
        let steps = self.events.iter().filter(is_kept).map(|e| case.step(e.id));
        let writes = Vec::from_iter(steps.filter(|step| step.writes(table)));
        match writes.is_empty() {
            _ if !self.has_committed() => true,
            true => found >= limit,
            false => !writes.iter().all(|step| step.is_plain_insert()),
        }
    }

    fn statements(&self, case: &Case) -> Vec<Statement> {
        let statement = |e: &&Event| match self.may_be_queue_read(case, e) {
            true => case.step(e.id).pinned_statement(e.last, &e.outcome),
            false => case.step(e.id).statement(e.last),
        };
        let mut statements: Vec<Statement> = self.events.iter().map(statement).collect();
        if self.refusal().is_some() {
            statements.pop();
        }
        // The statement that has failed here may succeed in the serial run.
        if self.refusal().is_some() || self.end().statement.scope == Scope::Block {
            statements.push(Step::rollback().statement(0));
        }
        statements
    }

    /// How its outcomes differ from those of a serial run in which it precedes `later`.
    fn difference(&self, case: &Case, serial: &[Outcome], later: &[&Self]) -> Option<String> {
        let name = self.end().session_name();
        if let Some(state) = self.refusal() {
            let is_explained = serial.iter().any(|outcome| outcome.state() == Some(state));
            return (!is_explained).then(|| format!("no statement of {name} gets {state}"));
        }
        let mut pairs = self.events.iter().zip(serial);
        let (event, serial) = pairs.find(|(e, serial)| e.outcome.summary() != serial.summary())?;
        let has_newer_parent = case.step(event.id).kind() == Kind::RefersToParent
            && event.outcome.state().is_none()
            && serial.state() == Some(FOREIGN_KEY_VIOLATION)
            && later.iter().any(|t| t.has_created_parent(case, event));
        let (text, serial) = (&event.statement.text, serial.summary());
        (!has_newer_parent).then(|| format!("{name}'s `{text}` gives {serial}"))
    }

    fn has_created_parent(&self, case: &Case, before: &Event) -> bool {
        let creates_parent = |event: &&Event| {
            case.step(event.id).kind() == Kind::CreatesParent && event.outcome.state().is_none()
        };
        self.has_committed()
            && self.end().sent < before.answered
            && self.events.iter().any(creates_parent)
    }
}

/// All orders in which no transaction precedes one that had ended before it began. The given order
/// comes first.
fn orders<'t, 'a>(transactions: Vec<&'t Transaction<'a>>) -> Vec<Vec<&'t Transaction<'a>>> {
    if transactions.is_empty() {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for index in 0..transactions.len() {
        let mut rest = transactions.clone();
        let first = rest.remove(index);
        if rest.iter().all(|other| other.end().answered > first.began) {
            let prepend = |rest| [vec![first], rest].concat();
            all.extend(orders(rest).into_iter().map(prepend));
        }
    }
    all
}

fn difference(case: &Case, order: &[&Transaction], rows: &str, run: &SerialRun) -> Option<String> {
    let of_transaction =
        |index: usize| order[index].difference(case, &run.outcomes[index], &order[index + 1..]);
    let of_rows = || (run.rows != rows).then(|| format!("the rows in the end are {}", run.rows));
    (0..order.len()).find_map(of_transaction).or_else(of_rows)
}
