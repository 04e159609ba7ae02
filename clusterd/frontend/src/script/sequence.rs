//! The order in which the statements of a query string run, which includes the repetitions after a
//! failed speculation.

use crate::run::speculation::{self, Next, Verdict};
use repr::SqlError;
use repr::error::Result;
use session::Session;
use session::statement::repeatability::is_write;
use std::collections::VecDeque;
use syntax::parse::Parsed;

/// A speculation has at most this many statements, which limits the work that it can lose.
const STATEMENTS_MAX: usize = 1_000;

/// `M` is a position in the caller's answers.
pub(crate) struct StatementSequence<M> {
    waiting: VecDeque<Parsed>,
    /// The start of the answers of the running speculation, and its statements so far.
    speculation: Option<(M, Vec<Parsed>)>,
}

/// The action that the caller has to take after a statement.
pub(crate) enum Step<M> {
    Continue,
    /// Discard the answers from this position on. Their statements come again.
    Discard(M),
    /// Stop with the error, and discard the answers from the position on, if there is one.
    Fail(SqlError, Option<M>),
}

impl<M: Copy> StatementSequence<M> {
    pub fn new(statements: Vec<Parsed>) -> Self {
        StatementSequence {
            waiting: statements.into(),
            speculation: None,
        }
    }

    /// The next statement. `answers` is the end of the answers so far.
    pub async fn next(&mut self, session: &mut Session, answers: M) -> Result<Option<Parsed>> {
        let Some(next) = self.waiting.pop_front() else {
            return Ok(None);
        };
        // Without a write there is no lock to defer, and no commit that replaces the read point.
        let saves_round_trips = is_write(&next.statement)
            && (!self.waiting.is_empty() || session.txn().needs_read_point());
        if self.speculation.is_none() && saves_round_trips && speculation::begin(session).await? {
            self.speculation = Some((answers, vec![]));
        }
        if let Some((_, statements)) = &mut self.speculation {
            statements.push(next.clone());
        }
        Ok(Some(next))
    }

    /// Called when the statement has ended. `is_full`: its caller has to send the answers soon.
    pub async fn end_statement(
        &mut self,
        session: &mut Session,
        done: Result<()>,
        is_full: bool,
    ) -> Step<M> {
        let goes_on = |(_, statements): &mut (M, Vec<Parsed>)| {
            done.is_ok()
                && !is_full
                && !self.waiting.is_empty()
                && statements.len() < STATEMENTS_MAX
                && session.request().speculation().is_some()
        };
        if let Some((start, statements)) = self.speculation.take_if(|open| !goes_on(open)) {
            let next = if self.waiting.is_empty() {
                Next::Commit
            } else {
                Next::Continue
            };
            match speculation::conclude(session, done.as_ref().err(), next).await {
                Verdict::Valid => {}
                Verdict::Again => {
                    (statements.into_iter().rev()).for_each(|again| self.waiting.push_front(again));
                    self.speculation = Some((start, vec![]));
                    return Step::Discard(start);
                }
                Verdict::Void(error) => return Step::Fail(error, Some(start)),
            }
        }
        done.map_or_else(|error| Step::Fail(error, None), |()| Step::Continue)
    }
}
