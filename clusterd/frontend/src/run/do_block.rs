//! DO: runs a block of PL/pgSQL.
//!
//! The statements run like those that clients send, in the transaction of the DO statement.
//! Variables are their parameters (`variables`). A block with exception handlers is a savepoint:
//! when one of them catches an error, what the block has done is undone first.
//!
//! A conflict that the server reports (40001) is no ordinary error. Code for PostgreSQL does not
//! expect it where PostgreSQL would wait, so `WHEN OTHERS` would turn it into a lost write. Only a
//! handler that names it catches it, and only if the DO cannot run again (`retry`). `WHEN OTHERS`
//! does not catch an outage either: in PostgreSQL, that would end the connection.

mod loops;
mod plans;
mod raise;
mod retry;
mod variables;

use crate::run;
use crate::run::rollback::undo_subtransaction;
use crate::run::speculation::{self, Next, Verdict};
use executor::prepare::{parse_held, prepare_statement};
use executor::transaction::block::{begin_pipeline, fail_transaction};
use executor::transaction::rejection::text_of;
use executor::transaction::savepoint::{begin_subtransaction, end_subtransaction};
use host::Instant;
use planner::plans::DdlPlan;
use planner::{Plan, Variable};
use plans::StatementCache;
use repr::error::{ErrorKind, Result};
use repr::{Datum, Row, SqlError, SqlState, SqlType};
use retry::RetryPermit;
use session::request::speculation::Speculation;
use session::statement::output::{Output, RowSet};
use session::statement::params::Params;
use session::statement::prepared::{Prepared, Source};
use session::statement::repeatability::is_query_or_write;
use session::transaction::{TransactionBlock as Transaction, controls_transaction};
use session::{Session, limits};
use std::pin::{Pin, pin};
use std::sync::Arc;
use syntax::ast::{
    BlockStatement, Command, Condition, Destination, Handler, PlpgsqlBlock, Statement, Target,
};
use syntax::parse::Parsed;
use variables::{Fields, Slot, Variables};

/// Clients cannot name it, because it is not an identifier of theirs.
const SAVEPOINT: &str = " DO";

type Running<'s, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 's>>;

/// The state of a running DO statement.
#[derive(Default)]
struct Frame {
    variables: Variables,
    plans: StatementCache,
    /// How often loops have run their statements.
    iterations: u64,
    /// How many rows the last statement has returned or changed.
    row_count: i64,
    /// The errors whose handlers are running.
    caught: Vec<(SqlError, ErrorOrigin)>,
    /// The origin of the error that is on its way to a handler.
    origin: ErrorOrigin,
    /// Only a single DO has one. It ends when the code raises an error itself, or does something
    /// that a rollback may not undo.
    retry: Option<RetryPermit>,
}

impl Frame {
    /// Whether the DO would run again if it ended with a conflict now.
    fn can_retry(&self, session: &Session) -> bool {
        self.retry
            .as_ref()
            .is_some_and(|permit| permit.holds(session))
    }

    fn note_statement(&mut self, statement: &Statement) {
        if !is_query_or_write(statement) {
            self.retry = None;
        }
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ErrorOrigin {
    #[default]
    Server,
    Raise,
}

/// The control flow after a statement.
enum Flow {
    Next,
    /// EXIT or CONTINUE of the loop or block with this label, or of the innermost loop.
    Leave {
        goes_on: bool,
        label: Option<String>,
    },
    Return,
}

pub(crate) fn run_do<'s>(session: &'s mut Session, block: &'s PlpgsqlBlock) -> Running<'s, Output> {
    Box::pin(async move {
        let limit = session.context().settings.statement_timeout();
        let deadline = limit.map(|limit| session.adapter().host().clock.now() + limit);
        if session.txn().status().block() == Transaction::Auto {
            retry::run_alone(session, block, deadline).await?;
        } else {
            run_outermost(session, block, None, deadline).await.0?;
        }
        Ok(Output::Complete("DO".to_owned()))
    })
}

/// Runs the block, again if its speculation fails. Outside of a transaction block it begins an implicit
/// one, which may be committed already when this returns. Also returns whether the DO has kept `retry`.
async fn run_outermost(
    session: &mut Session,
    block: &PlpgsqlBlock,
    retry: Option<RetryPermit>,
    deadline: Option<Instant>,
) -> (Result<()>, bool) {
    let _running = session.cancel().running_until(deadline);
    let next = if session.txn().status().is_single() {
        Next::Commit
    } else {
        Next::Continue
    };
    let speculates = match speculation::begin(session).await {
        Ok(speculates) => speculates,
        Err(error) => return (Err(error), false),
    };
    loop {
        begin_pipeline(&mut session.attempt());
        let mut frame = Frame {
            retry: retry.clone(),
            ..Frame::default()
        };
        let done = match run_block(session, block, &mut frame).await {
            Ok(Flow::Leave { .. }) => Err(no_loop()),
            done => done.map(drop),
        };
        let can_retry = frame.can_retry(session);
        // RAISE may use the code of a cancel or a conflict, and is validated like any other answer.
        let (error, next) = match frame.origin {
            ErrorOrigin::Server => (done.as_ref().err(), next),
            ErrorOrigin::Raise => (None, Next::Continue),
        };
        drop(frame);
        if !speculates {
            return (done, can_retry);
        }
        match speculation::conclude(session, error, next).await {
            Verdict::Valid => return (done, can_retry),
            Verdict::Again => {}
            Verdict::Void(error) => return (Err(error), can_retry),
        }
    }
}

fn run_block<'s>(
    session: &'s mut Session,
    block: &'s PlpgsqlBlock,
    frame: &'s mut Frame,
) -> Running<'s, Flow> {
    Box::pin(async move {
        let outside = frame.variables.len();
        for declaration in &block.variables {
            variables::declare_variable(session, declaration, frame).await?;
        }
        let done = run_body(session, block, frame).await;
        frame.variables.truncate(outside);
        Ok(match done? {
            Flow::Leave {
                goes_on: false,
                label: Some(label),
            } if block.label.as_ref() == Some(&label) => Flow::Next,
            flow => flow,
        })
    })
}

async fn run_body(session: &mut Session, block: &PlpgsqlBlock, frame: &mut Frame) -> Result<Flow> {
    let PlpgsqlBlock {
        label: _,
        variables: _,
        statements,
        handlers,
    } = block;
    if handlers.is_empty() {
        return run_each(session, statements, frame).await;
    }
    begin_subtransaction(&mut session.attempt(), SAVEPOINT)?;
    let inside = frame.variables.len();
    let error = match run_each(session, statements, frame).await {
        Ok(flow) => {
            end_subtransaction(&mut session.attempt(), SAVEPOINT)?;
            return Ok(flow);
        }
        Err(error) => error,
    };
    let Some(handler) = handler_for(&error, handlers, session, frame) else {
        return Err(error);
    };
    let origin = std::mem::take(&mut frame.origin);
    if error.sqlstate == SqlState::QUERY_CANCELED {
        session.cancel().resume();
    }
    undo_subtransaction(session, SAVEPOINT)?;
    end_subtransaction(&mut session.attempt(), SAVEPOINT)?;
    frame.variables.truncate(inside);
    // The message is kept twice.
    let texts = [&error.detail, &error.hint].into_iter().flatten();
    let bytes = 2 * error.message.len() + texts.map(String::len).sum::<usize>();
    let _charge = session.kept().charge(bytes)?;
    frame
        .variables
        .push(Slot::text("sqlstate", error.sqlstate.as_str()));
    frame.variables.push(Slot::text("sqlerrm", &error.message));
    frame.caught.push((error, origin));
    let done = run_each(session, &handler.statements, frame).await;
    frame.caught.pop();
    frame.variables.truncate(inside);
    done
}

fn handler_for<'a>(
    error: &SqlError,
    handlers: &'a [Handler],
    session: &Session,
    frame: &Frame,
) -> Option<&'a Handler> {
    let is_of_server = frame.origin == ErrorOrigin::Server;
    let is_conflict = is_of_server && retry::is_conflict(error);
    let is_outage = is_of_server
        && matches!(
            error.kind(),
            ErrorKind::Unreachable | ErrorKind::ShuttingDown | ErrorKind::UnknownOutcome
        );
    // The conflict may be due to an assumption that is not validated yet.
    let is_speculative =
        (session.request().speculation()).is_some_and(Speculation::needs_validation);
    if error.fatal || is_conflict && (is_speculative || frame.can_retry(session)) {
        return None;
    }
    let catches = |condition: &Condition| match condition {
        Condition::Others if is_conflict || is_outage => false,
        Condition::Others | Condition::Sqlstate(_) => condition.catches(error.sqlstate),
    };
    handlers
        .iter()
        .find(|handler| handler.conditions.iter().any(catches))
}

async fn run_each(
    session: &mut Session,
    statements: &[BlockStatement],
    frame: &mut Frame,
) -> Result<Flow> {
    for statement in statements {
        match run_one(session, statement, frame).await? {
            Flow::Next => {}
            flow => return Ok(flow),
        }
    }
    Ok(Flow::Next)
}

fn run_one<'s>(
    session: &'s mut Session,
    statement: &'s BlockStatement,
    frame: &'s mut Frame,
) -> Running<'s, Flow> {
    Box::pin(async move {
        // A block may execute itself.
        plan::stack::check()?;
        session.cancel().check()?;
        match statement {
            BlockStatement::Null => {}
            BlockStatement::Sql { statement, into } => {
                let output = run_statement(session, statement, frame).await?;
                take_rows(session, output, into.as_ref(), frame).await?;
                frame.variables.found(frame.row_count > 0);
            }
            BlockStatement::Perform(query) => {
                let output = run_statement(session, query, frame).await?;
                take_rows(session, output, None, frame).await?;
                frame.variables.found(frame.row_count > 0);
            }
            BlockStatement::Execute { command, into } => {
                let output = run_command(session, command, frame).await?;
                take_rows(session, output, into.as_ref(), frame).await?;
            }
            BlockStatement::Assign { target, value } => {
                let (value, ty) = value_of(session, value, frame).await?;
                variables::assign(session, target, value, &ty, frame).await?;
            }
            BlockStatement::If {
                branches,
                otherwise,
            } => {
                let mut chosen = otherwise;
                for (condition, statements) in branches {
                    if holds(session, condition, frame).await? {
                        chosen = statements;
                        break;
                    }
                }
                return run_each(session, chosen, frame).await;
            }
            BlockStatement::Loop(of) => return loops::run_loop(session, of, frame).await,
            BlockStatement::Leave {
                goes_on,
                label,
                when,
            } => {
                let leaves = match when {
                    Some(condition) => holds(session, condition, frame).await?,
                    None => true,
                };
                if leaves {
                    return Ok(Flow::Leave {
                        goes_on: *goes_on,
                        label: label.clone(),
                    });
                }
            }
            BlockStatement::Return => return Ok(Flow::Return),
            BlockStatement::RowCount(target) => {
                let count = Row::pack_slice(&[Datum::Int64(frame.row_count)]);
                variables::assign(session, target, count, &SqlType::Int64, frame).await?;
            }
            BlockStatement::Raise(raise) => raise::raise(session, raise, frame).await?,
            BlockStatement::RaiseAgain => return Err(raise::raise_again(frame)),
            BlockStatement::Block(block) => return run_block(session, block, frame).await,
        }
        Ok(Flow::Next)
    })
}

/// Runs a statement that sees the variables.
async fn run_statement(
    session: &mut Session,
    parsed: &Parsed,
    frame: &mut Frame,
) -> Result<Output> {
    frame.note_statement(&parsed.statement);
    let (names, values) = frame.variables.as_parameters();
    run_statement_with(session, parsed, names, values, &mut frame.plans).await
}

/// Runs a statement with parameters, of which the first ones may have names.
async fn run_statement_with(
    session: &mut Session,
    parsed: &Parsed,
    variables: Arc<[Variable]>,
    values: Vec<(Row, SqlType)>,
    plans: &mut StatementCache,
) -> Result<Output> {
    if is_refused(&parsed.statement) {
        return Err(SqlError::unsupported(
            "this statement in DO",
            "Transactions, COPY and SUBSCRIBE are statements of their own.",
        ));
    }
    session.txn().status().accepts(&parsed.statement)?;
    let (bytes, mut memory) = (values.iter().map(|(row, _)| row.byte_len()), None);
    // The values are copies of the variables.
    session
        .memory()
        .hold(&mut memory, 2 * bytes.sum::<usize>())?;
    let cached = plans.get(&mut session.attempt(), parsed, &variables, &values);
    if let Some(cached) = cached {
        let (Some(expression), Some(desc), Some(ts)) = (
            &cached.expression,
            &cached.prepared.desc,
            session.txn().snapshot().ts(),
        ) else {
            return run::run_nested(session, Arc::clone(&cached.prepared), &Params::from(values))
                .await;
        };
        let mut attempt = session.attempt();
        let evaluate = || plan::guarded(|| expression.evaluate(&values, ts, &attempt.context.eval));
        let row = limits::statement_limits(&attempt).compute(evaluate);
        let row = row.inspect_err(|_| fail_transaction(&mut attempt))?;
        return Ok(Output::Rows(RowSet::new(
            Arc::clone(desc),
            vec![row],
            "SELECT",
        )));
    }
    let declared = values.iter().map(|(_, ty)| Some(ty.clone())).collect();
    let source = Source {
        variables,
        ..Source::new(
            Arc::clone(&parsed.statement),
            parsed.clauses.clone(),
            &parsed.text,
            declared,
        )
    };
    let guard = limits::statement_limits(&session.attempt());
    let prepared = guard
        .run(pin!(prepare_statement(
            &mut session.attempt(),
            source,
            false
        )))
        .await;
    match prepared.and_then(check_can_be_undone) {
        Ok(prepared) => {
            let output =
                run::run_nested(session, Arc::clone(&prepared), &Params::from(values)).await?;
            plans.insert(&session.attempt(), prepared);
            Ok(output)
        }
        Err(error) => {
            fail_transaction(&mut session.attempt());
            Err(error)
        }
    }
}

/// Runs what EXECUTE names. It does not see the variables, only the values in USING.
async fn run_command(
    session: &mut Session,
    command: &Command,
    frame: &mut Frame,
) -> Result<Output> {
    let Some(text) = text_value(session, &command.text, frame).await? else {
        let message = "query string argument of EXECUTE is null";
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    };
    let (mut values, mut charges) = (vec![], vec![]);
    for value in &command.using {
        let (value, ty) = value_of(session, value, frame).await?;
        charges.push(session.kept().charge(value.byte_len())?);
        values.push((value, ty));
    }
    let mut output = Output::Empty;
    let (statements, _memory) = parse_held(&session.attempt(), &text)?;
    for parsed in statements {
        frame.note_statement(&parsed.statement);
        // The next execution has another syntax tree, so the plan is not kept.
        let plans = &mut StatementCache::default();
        output =
            run_statement_with(session, &parsed, Arc::default(), values.clone(), plans).await?;
    }
    Ok(output)
}

/// Counts the rows of a result, and gives the first one to the variables after INTO.
async fn take_rows(
    session: &mut Session,
    output: Output,
    into: Option<&Destination>,
    frame: &mut Frame,
) -> Result<()> {
    let mut rows = match output {
        Output::Rows(rows) => rows,
        Output::Complete(tag) => {
            let count = tag.rsplit(' ').next().and_then(|count| count.parse().ok());
            frame.row_count = count.unwrap_or(0);
            return match into {
                None => Ok(()),
                Some(_) => Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    "INTO used with a command that cannot return data",
                )),
            };
        }
        Output::Empty => {
            frame.row_count = 0;
            return Ok(());
        }
        Output::CopyIn(_) | Output::CopyOut(_) | Output::Backup(_) | Output::Subscribe(_) => {
            return Err(SqlError::internal("a statement in DO streams its result"));
        }
    };
    let Some(into) = into else {
        frame.row_count = rows
            .rest()
            .try_fold(0, |count, row| row.map(|_| count + 1))?;
        return Ok(());
    };
    let (first, second) = (rows.next_row()?, rows.next_row()?);
    if second.is_some() && (into.strict || rows.is_of_write()) {
        return Err(
            SqlError::new(SqlState::TOO_MANY_ROWS, "query returned more than one row")
                .with_hint("Make sure the query returns a single row, or use LIMIT 1."),
        );
    }
    if first.is_none() && into.strict {
        return Err(SqlError::new(
            SqlState::NO_DATA_FOUND,
            "query returned no rows",
        ));
    }
    frame.row_count = i64::from(first.is_some());
    assign_row(session, &into.targets, first, &rows, frame).await
}

/// The value of an expression with its type.
async fn value_of(
    session: &mut Session,
    query: &Parsed,
    frame: &mut Frame,
) -> Result<(Row, SqlType)> {
    let Output::Rows(mut rows) = run_statement(session, query, frame).await? else {
        return Err(SqlError::internal("an expression has no value"));
    };
    let [ty] = &rows.desc.types[..] else {
        let count = rows.desc.types.len();
        let message = format!("query returned {count} columns");
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    };
    let ty = ty.ty.clone();
    let value = rows.next_row()?;
    if rows.next_row()?.is_some() {
        return Err(SqlError::new(
            SqlState::CARDINALITY_VIOLATION,
            "query returned more than one row",
        ));
    }
    let value = value.unwrap_or_else(|| Row::pack_slice(&[Datum::Null]));
    Ok((value, ty))
}

async fn text_value(
    session: &mut Session,
    query: &Parsed,
    frame: &mut Frame,
) -> Result<Option<String>> {
    let (value, ty) = value_of(session, query, frame).await?;
    let value = value.column(0);
    Ok((!value.is_null()).then(|| text_of(session.context(), &ty, value)))
}

/// Whether a condition is true. NULL is not.
async fn holds(session: &mut Session, condition: &Parsed, frame: &mut Frame) -> Result<bool> {
    Ok(text_value(session, condition, frame).await?.as_deref() == Some("t"))
}

/// Assigns the columns of a row: all to a record, else one to each target. Without a row they get
/// NULL.
async fn assign_row(
    session: &mut Session,
    targets: &[Target],
    row: Option<Row>,
    rows: &RowSet,
    frame: &mut Frame,
) -> Result<()> {
    let types = rows.desc.types.iter().map(|column| column.ty.clone());
    let fields = rows.desc.names.iter().cloned().zip(types);
    let fields: Fields = fields
        .enumerate()
        .map(|(n, (name, ty))| {
            let value = row.as_ref().map_or(Datum::Null, |row| row.column(n));
            (name, Row::pack_slice(&[value]), ty)
        })
        .collect();
    if let [target] = targets
        && frame.variables.is_record(target)
    {
        return variables::assign_record(session, target, fields, frame).await;
    }
    let mut fields = fields.into_iter();
    for target in targets {
        let (value, ty) = match fields.next() {
            Some((_, value, ty)) => (value, ty),
            None => (Row::pack_slice(&[Datum::Null]), SqlType::Text),
        };
        variables::assign(session, target, value, &ty, frame).await?;
    }
    Ok(())
}

fn no_loop() -> SqlError {
    let message = "EXIT cannot be used outside a loop, unless it has a label";
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

/// The replacement of a materialized view commits by itself: it would stay if the block failed.
fn check_can_be_undone(prepared: Arc<Prepared>) -> Result<Arc<Prepared>> {
    if let Some(Plan::Ddl(DdlPlan::ReplaceMaterializedView(_))) = prepared.compiled.plan() {
        let message = "CREATE OR REPLACE MATERIALIZED VIEW cannot run inside a DO block";
        return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
    }
    Ok(prepared)
}

/// Statements that end the transaction, or whose result is a stream.
fn is_refused(statement: &Statement) -> bool {
    controls_transaction(statement) || statement.streams()
}
