//! DO: runs a block of PL/pgSQL.
//!
//! The statements run like those that clients send, in the transaction of the DO statement. Variables are their parameters ([`variables`]). A block with
//! exception handlers is a savepoint: when one of them catches an error, what the block has done is undone first.

mod loops;
mod raise;
mod variables;

use crate::adapter::prepare::params::Params;
use crate::adapter::prepare::statements::Source;
use crate::adapter::run::output::{Output, RowSet};
use crate::adapter::session::Session;
use crate::adapter::transaction::Block as Transaction;
use crate::adapter::transaction::block::controls_transaction;
use planner::Variable;
use repr::error::Result;
use repr::{Datum, Row, SqlError, SqlState, SqlType};
use std::pin::{Pin, pin};
use std::sync::Arc;
use syntax::ast::{Block, BlockStatement, Command, Destination, Handler, Statement, Target};
use syntax::parse::Parsed;
use variables::{Fields, Slot, Variables};

/// Clients cannot name it, because it is not an identifier of theirs.
const SAVEPOINT: &str = " DO";

type Running<'s, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 's>>;

/// What a running DO statement knows.
struct Frame {
    variables: Variables,
    /// How many rows the last statement has returned or changed.
    row_count: i64,
    /// The errors whose handlers are running.
    caught: Vec<SqlError>,
}

/// What comes after a statement.
enum Flow {
    Next,
    /// EXIT or CONTINUE of the loop or block with this label, or of the innermost loop.
    Leave {
        goes_on: bool,
        label: Option<String>,
    },
    Return,
}

impl Session {
    pub(crate) fn run_do<'s>(&'s mut self, block: &'s Block) -> Running<'s, Output> {
        Box::pin(async move {
            let is_alone = self.txn.block == Transaction::Auto;
            self.begin_pipeline();
            let limit = self.context.settings.statement_timeout();
            let mut frame = Frame {
                variables: Variables::default(),
                row_count: 0,
                caught: vec![],
            };
            let running = self.cancel.running(limit);
            let done = match self.run_block(block, &mut frame).await {
                Ok(Flow::Leave { .. }) => Err(no_loop()),
                done => done.map(drop),
            };
            drop(running);
            if is_alone {
                if done.is_err() {
                    self.fail_transaction();
                }
                let ended = self.finish_pipeline().await;
                done.and(ended)?;
            } else {
                done?;
            }
            Ok(Output::Complete("DO".to_owned()))
        })
    }

    fn run_block<'s>(&'s mut self, block: &'s Block, frame: &'s mut Frame) -> Running<'s, Flow> {
        Box::pin(async move {
            let outside = frame.variables.len();
            for declaration in &block.variables {
                self.declare_variable(declaration, frame).await?;
            }
            let done = self.run_body(block, frame).await;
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

    async fn run_body(&mut self, block: &Block, frame: &mut Frame) -> Result<Flow> {
        let Block {
            label: _,
            variables: _,
            statements,
            handlers,
        } = block;
        if handlers.is_empty() {
            return self.run_each(statements, frame).await;
        }
        self.begin_subtransaction(SAVEPOINT)?;
        let inside = frame.variables.len();
        let error = match self.run_each(statements, frame).await {
            Ok(flow) => {
                self.end_subtransaction(SAVEPOINT)?;
                return Ok(flow);
            }
            Err(error) => error,
        };
        let catches = |handler: &&Handler| {
            let mut conditions = handler.conditions.iter();
            conditions.any(|condition| condition.catches(error.sqlstate))
        };
        let handler = handlers.iter().find(catches).filter(|_| !error.fatal);
        let Some(handler) = handler else {
            return Err(error);
        };
        if error.sqlstate == SqlState::QUERY_CANCELED {
            self.cancel.resume();
        }
        self.undo_subtransaction(SAVEPOINT)?;
        self.end_subtransaction(SAVEPOINT)?;
        frame.variables.truncate(inside);
        // The message is kept twice.
        let texts = [&error.detail, &error.hint].into_iter().flatten();
        let bytes = 2 * error.message.len() + texts.map(String::len).sum::<usize>();
        let _charge = self.kept.charge(bytes)?;
        frame
            .variables
            .push(Slot::text("sqlstate", error.sqlstate.as_str()));
        frame.variables.push(Slot::text("sqlerrm", &error.message));
        frame.caught.push(error);
        let done = self.run_each(&handler.statements, frame).await;
        frame.caught.pop();
        frame.variables.truncate(inside);
        done
    }

    async fn run_each(&mut self, statements: &[BlockStatement], frame: &mut Frame) -> Result<Flow> {
        for statement in statements {
            match self.run_one(statement, frame).await? {
                Flow::Next => {}
                flow => return Ok(flow),
            }
        }
        Ok(Flow::Next)
    }

    fn run_one<'s>(
        &'s mut self,
        statement: &'s BlockStatement,
        frame: &'s mut Frame,
    ) -> Running<'s, Flow> {
        Box::pin(async move {
            // A block may execute itself.
            plan::stack::check()?;
            self.cancel.check()?;
            match statement {
                BlockStatement::Null => {}
                BlockStatement::Sql { statement, into } => {
                    let output = self.run_statement(statement, frame).await?;
                    self.take_rows(output, into.as_ref(), frame).await?;
                    frame.variables.found(frame.row_count > 0);
                }
                BlockStatement::Perform(query) => {
                    let output = self.run_statement(query, frame).await?;
                    self.take_rows(output, None, frame).await?;
                    frame.variables.found(frame.row_count > 0);
                }
                BlockStatement::Execute { command, into } => {
                    let output = self.run_command(command, frame).await?;
                    self.take_rows(output, into.as_ref(), frame).await?;
                }
                BlockStatement::Assign { target, value } => {
                    let (value, ty) = self.value_of(value, frame).await?;
                    self.assign(target, value, &ty, frame).await?;
                }
                BlockStatement::If {
                    branches,
                    otherwise,
                } => {
                    let mut chosen = otherwise;
                    for (condition, statements) in branches {
                        if self.holds(condition, frame).await? {
                            chosen = statements;
                            break;
                        }
                    }
                    return self.run_each(chosen, frame).await;
                }
                BlockStatement::Loop(of) => return self.run_loop(of, frame).await,
                BlockStatement::Leave {
                    goes_on,
                    label,
                    when,
                } => {
                    let leaves = match when {
                        Some(condition) => self.holds(condition, frame).await?,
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
                    self.assign(target, count, &SqlType::Int64, frame).await?;
                }
                BlockStatement::Raise(raise) => self.raise(raise, frame).await?,
                BlockStatement::RaiseAgain => {
                    let caught = frame.caught.last().cloned();
                    return Err(caught.unwrap_or_else(|| {
                        let message =
                            "RAISE without parameters cannot be used outside an exception handler";
                        SqlError::new(
                            SqlState::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER,
                            message,
                        )
                    }));
                }
                BlockStatement::Block(block) => return self.run_block(block, frame).await,
            }
            Ok(Flow::Next)
        })
    }

    /// Runs a statement that sees the variables.
    async fn run_statement(&mut self, parsed: &Parsed, frame: &Frame) -> Result<Output> {
        let (names, values) = frame.variables.as_parameters();
        self.run_statement_with(parsed.clone(), names, values).await
    }

    /// Runs a statement with parameters, of which the first ones may have names.
    async fn run_statement_with(
        &mut self,
        parsed: Parsed,
        variables: Arc<[Variable]>,
        values: Vec<(Row, SqlType)>,
    ) -> Result<Output> {
        if is_refused(&parsed.statement) {
            return Err(SqlError::unsupported(
                "this statement in DO",
                "Transactions, COPY and SUBSCRIBE are statements of their own.",
            ));
        }
        self.txn.accepts(&parsed.statement)?;
        let (bytes, mut memory) = (values.iter().map(|(row, _)| row.byte_len()), None);
        // They are copies of the variables.
        self.memory.hold(&mut memory, 2 * bytes.sum::<usize>())?;
        let declared = values.iter().map(|(_, ty)| Some(ty.clone())).collect();
        let source = Source {
            variables,
            ..Source::new(parsed.statement, &parsed.text, declared)
        };
        let guard = self.guard();
        let prepared = guard.run(pin!(self.prepare_statement(source, false))).await;
        match prepared {
            Ok(prepared) => self.run(prepared, &Params::from(values)).await,
            Err(error) => {
                self.fail_transaction();
                Err(error)
            }
        }
    }

    /// Runs what EXECUTE names. It does not see the variables, only the values in USING.
    async fn run_command(&mut self, command: &Command, frame: &Frame) -> Result<Output> {
        let Some(text) = self.text_value(&command.text, frame).await? else {
            let message = "query string argument of EXECUTE is null";
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        };
        let (mut values, mut charges) = (vec![], vec![]);
        for value in &command.using {
            let (value, ty) = self.value_of(value, frame).await?;
            charges.push(self.kept.charge(value.byte_len())?);
            values.push((value, ty));
        }
        let mut output = Output::Empty;
        let (statements, _memory) = self.parse_held(&text)?;
        for parsed in statements {
            output = self
                .run_statement_with(parsed, Arc::default(), values.clone())
                .await?;
        }
        Ok(output)
    }

    /// Counts the rows of a result, and gives the first one to the variables after INTO.
    async fn take_rows(
        &mut self,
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
        self.assign_row(&into.targets, first, &rows, frame).await
    }

    /// The value of an expression with its type.
    async fn value_of(&mut self, query: &Parsed, frame: &Frame) -> Result<(Row, SqlType)> {
        let Output::Rows(mut rows) = self.run_statement(query, frame).await? else {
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

    async fn text_value(&mut self, query: &Parsed, frame: &Frame) -> Result<Option<String>> {
        let (value, ty) = self.value_of(query, frame).await?;
        let value = value.column(0);
        Ok((!value.is_null()).then(|| self.text_of(&ty, value)))
    }

    /// Whether a condition is true. NULL is not.
    async fn holds(&mut self, condition: &Parsed, frame: &Frame) -> Result<bool> {
        Ok(self.text_value(condition, frame).await?.as_deref() == Some("t"))
    }

    /// Assigns the columns of a row: all to a record, else one to each target. Without a row they get NULL.
    async fn assign_row(
        &mut self,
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
            return self.assign_record(target, fields, frame).await;
        }
        let mut fields = fields.into_iter();
        for target in targets {
            let (value, ty) = match fields.next() {
                Some((_, value, ty)) => (value, ty),
                None => (Row::pack_slice(&[Datum::Null]), SqlType::Text),
            };
            self.assign(target, value, &ty, frame).await?;
        }
        Ok(())
    }
}

fn no_loop() -> SqlError {
    let message = "EXIT cannot be used outside a loop, unless it has a label";
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

/// Statements that end the transaction, or whose result is a stream.
fn is_refused(statement: &Statement) -> bool {
    controls_transaction(statement)
        || matches!(statement, Statement::Copy(copy) if copy.streams())
        || matches!(statement, Statement::Backup | Statement::Subscribe(_))
}
