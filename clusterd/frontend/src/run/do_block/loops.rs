//! Loops of PL/pgSQL.

use super::variables::Slot;
use super::{Flow, Frame};
use crate::run::do_block;
use crate::run::do_block::{assign_row, run_command, run_each, run_statement, value_of, variables};
use repr::error::Result;
use repr::{Datum, Row, SqlError, SqlState, SqlType};
use session::Session;
use session::statement::output::Output;
use syntax::ast::{Loop, LoopKind, Rows};
use syntax::parse::Parsed;

/// Letting other tasks use the thread takes longer than a short iteration.
const ITERATIONS_PER_YIELD: u64 = 16;

pub(super) async fn run_loop(session: &mut Session, of: &Loop, frame: &mut Frame) -> Result<Flow> {
    let outside = frame.variables.len();
    let done = match &of.kind {
        LoopKind::Forever => loop {
            if let Some(flow) = run_iteration(session, of, frame).await? {
                break Ok(flow);
            }
        },
        LoopKind::While(condition) => loop {
            if !do_block::holds(session, condition, frame).await? {
                break Ok(Flow::Next);
            }
            if let Some(flow) = run_iteration(session, of, frame).await? {
                break Ok(flow);
            }
        },
        LoopKind::Range { .. } => run_range(session, of, frame).await,
        LoopKind::Rows { .. } => run_rows(session, of, frame).await,
    };
    frame.variables.truncate(outside);
    done
}

async fn run_range(session: &mut Session, of: &Loop, frame: &mut Frame) -> Result<Flow> {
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
    let mut at = bound(session, from, "lower bound", frame).await?;
    let end = bound(session, to, "upper bound", frame).await?;
    let by = match by {
        Some(by) => bound(session, by, "BY value", frame).await?,
        None => 1,
    };
    if by <= 0 {
        let message = "BY value of FOR loop must be greater than zero";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let mut found = false;
    let mut done = Flow::Next;
    let inside = frame.variables.len();
    let is_inside = |at: i32| if *reverse { at >= end } else { at <= end };
    while is_inside(at) {
        found = true;
        // The statements may change it, which does not change the next value.
        let value = Row::pack_slice(&[Datum::Int32(at)]);
        let slot = Slot::scalar(variable, value, SqlType::Int32);
        frame.variables.truncate(inside);
        frame.variables.push(slot);
        if let Some(flow) = run_iteration(session, of, frame).await? {
            done = flow;
            break;
        }
        let next = if *reverse {
            at.checked_sub(by)
        } else {
            at.checked_add(by)
        };
        match next {
            Some(next) => at = next,
            None => break,
        }
    }
    frame.variables.found(found);
    Ok(done)
}

async fn run_rows(session: &mut Session, of: &Loop, frame: &mut Frame) -> Result<Flow> {
    let LoopKind::Rows { targets, rows } = &of.kind else {
        return Ok(Flow::Next);
    };
    let output = match rows {
        Rows::Query(query) => run_statement(session, query, frame).await?,
        Rows::Execute(command) => run_command(session, command, frame).await?,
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
        assign_row(session, targets, Some(row), &rows, frame).await?;
        if let Some(flow) = run_iteration(session, of, frame).await? {
            done = flow;
            break;
        }
    }
    frame.variables.found(found);
    Ok(done)
}

/// Runs the statements of a loop once. `None`: it goes on.
async fn run_iteration(
    session: &mut Session,
    of: &Loop,
    frame: &mut Frame,
) -> Result<Option<Flow>> {
    session.cancel().check()?;
    frame.iterations += 1;
    if frame.iterations.is_multiple_of(ITERATIONS_PER_YIELD) {
        tokio::task::yield_now().await;
    }
    let is_own = |label: &Option<String>| label.is_none() || *label == of.label;
    Ok(match run_each(session, &of.statements, frame).await? {
        Flow::Next => None,
        Flow::Leave { goes_on, label } if is_own(&label) => {
            if goes_on {
                None
            } else {
                Some(Flow::Next)
            }
        }
        flow => Some(flow),
    })
}

async fn bound(
    session: &mut Session,
    query: &Parsed,
    what: &str,
    frame: &mut Frame,
) -> Result<i32> {
    let (value, ty) = value_of(session, query, frame).await?;
    let value = variables::cast(session, value, &ty, "integer", &mut frame.plans).await?;
    match value.column(0) {
        Datum::Int32(value) => Ok(value),
        _ => Err(SqlError::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            format!("{what} of FOR loop cannot be null"),
        )),
    }
}
