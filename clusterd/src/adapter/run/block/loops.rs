//! Loops of PL/pgSQL.

use super::variables::Slot;
use super::{Flow, Frame};
use crate::adapter::run::output::Output;
use crate::adapter::session::Session;
use repr::error::Result;
use repr::{Datum, Row, SqlError, SqlState, SqlType};
use syntax::ast::{Loop, LoopKind, Rows};
use syntax::parse::Parsed;

impl Session {
    pub(super) async fn run_loop(&mut self, of: &Loop, frame: &mut Frame) -> Result<Flow> {
        let outside = frame.variables.len();
        let done = match &of.kind {
            LoopKind::Forever => loop {
                if let Some(flow) = self.turn(of, frame).await? {
                    break Ok(flow);
                }
            },
            LoopKind::While(condition) => loop {
                if !self.holds(condition, frame).await? {
                    break Ok(Flow::Next);
                }
                if let Some(flow) = self.turn(of, frame).await? {
                    break Ok(flow);
                }
            },
            LoopKind::Range { .. } => self.run_range(of, frame).await,
            LoopKind::Rows { .. } => self.run_rows(of, frame).await,
        };
        frame.variables.truncate(outside);
        done
    }

    async fn run_range(&mut self, of: &Loop, frame: &mut Frame) -> Result<Flow> {
        let LoopKind::Range {
            variable,
            from,
            to,
            by,
            reverse,
        } = &of.kind
        else {
            return Ok(Flow::Next);
        };
        let mut at = self.bound(from, "lower bound", frame).await?;
        let end = self.bound(to, "upper bound", frame).await?;
        let by = match by {
            Some(by) => self.bound(by, "BY value", frame).await?,
            None => 1,
        };
        if by <= 0 {
            let message = "BY value of FOR loop must be greater than zero";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let mut found = false;
        let mut done = Flow::Next;
        let inside = frame.variables.len();
        let is_inside = |at: i32| match reverse {
            true => at >= end,
            false => at <= end,
        };
        while is_inside(at) {
            found = true;
            // The statements may change it, which does not change the next value.
            let value = Row::pack_slice(&[Datum::Int32(at)]);
            let slot = Slot::scalar(variable, value, SqlType::Int32);
            frame.variables.truncate(inside);
            frame.variables.push(slot);
            if let Some(flow) = self.turn(of, frame).await? {
                done = flow;
                break;
            }
            let next = match reverse {
                true => at.checked_sub(by),
                false => at.checked_add(by),
            };
            match next {
                Some(next) => at = next,
                None => break,
            }
        }
        frame.variables.found(found);
        Ok(done)
    }

    async fn run_rows(&mut self, of: &Loop, frame: &mut Frame) -> Result<Flow> {
        let LoopKind::Rows { targets, rows } = &of.kind else {
            return Ok(Flow::Next);
        };
        let output = match rows {
            Rows::Query(query) => self.run_statement(query, frame).await?,
            Rows::Execute(command) => self.run_command(command, frame).await?,
        };
        let Output::Rows(mut rows) = output else {
            return Err(SqlError::new(
                SqlState::INVALID_CURSOR_DEFINITION,
                "cannot open a query without rows as cursor",
            ));
        };
        let mut found = false;
        let mut done = Flow::Next;
        while let Some(row) = rows.next_row()? {
            found = true;
            self.assign_row(targets, Some(row), &rows, frame).await?;
            if let Some(flow) = self.turn(of, frame).await? {
                done = flow;
                break;
            }
        }
        frame.variables.found(found);
        Ok(done)
    }

    /// Runs the statements of a loop once. `None`: it goes on.
    async fn turn(&mut self, of: &Loop, frame: &mut Frame) -> Result<Option<Flow>> {
        self.cancel.check()?;
        tokio::task::yield_now().await;
        let is_own = |label: &Option<String>| label.is_none() || *label == of.label;
        Ok(match self.run_each(&of.statements, frame).await? {
            Flow::Next => None,
            Flow::Leave { goes_on, label } if is_own(&label) => match goes_on {
                true => None,
                false => Some(Flow::Next),
            },
            flow => Some(flow),
        })
    }

    async fn bound(&mut self, query: &Parsed, what: &str, frame: &Frame) -> Result<i32> {
        let (value, ty) = self.value_of(query, frame).await?;
        let value = self.cast(value, &ty, "integer").await?;
        match value.column(0) {
            Datum::Int32(value) => Ok(value),
            _ => Err(SqlError::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                format!("{what} of FOR loop cannot be null"),
            )),
        }
    }
}
