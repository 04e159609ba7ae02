//! The statements of a routine, and the destinations of their rows.

use super::cursor;
use super::frame::Frame;
use crate::prepare::{parse_held, prepare_statement, renewed};
use plan::routine::Variable;
use planner::plans::Effect;
use planner::routine::{
    Binding, Operation, Query, ResultUse, RoutineScope, StatementSource, ValueType, WantedRows,
};
use repr::error::Result;
use repr::{Datum, Row, RowPacker, SqlError, SqlState, SqlType};
use session::Attempt;
use session::limits::statement_limits;
use session::secrecy;
use session::statement::access::AccessMode;
use session::statement::compiled::Compiled;
use session::statement::output::{Output, RowSet};
use session::statement::params::Params;
use session::statement::prepared::{Prepared, Source};
use session::transaction::failure::Failure;
use std::pin::pin;
use std::sync::Arc;
use syntax::parse::Parsed;

/// The commands whose tags end with a number of rows.
const COUNTED: [&str; 7] = [
    "SELECT", "INSERT", "UPDATE", "DELETE", "MERGE", "FETCH", "MOVE",
];

/// A statement that has run, and its result.
type Ran = (Arc<Prepared>, Output);

impl Frame {
    pub(super) async fn operate(
        &mut self,
        attempt: &mut Attempt<'_>,
        number: usize,
    ) -> Result<(), Failure> {
        let routine = Arc::clone(&self.routine);
        let (source, result) = match &routine.operations[number] {
            Operation::Run { source, result } => (source, result),
            Operation::EndTransaction { commits, chain } => {
                return Ok(Box::pin(self.end_transaction(attempt, *commits, *chain)).await?);
            }
            Operation::CallStack { to } => {
                self.show_place(attempt, None);
                self.interpreter.set(
                    *to,
                    Row::pack_slice(&[Datum::String(&attempt.calls().describe())]),
                );
                return Ok(());
            }
        };
        if let ResultUse::Cursor { name, .. } = result {
            cursor::check_is_free(attempt, self.interpreter.get(*name))?;
        }
        let (prepared, output) = match source {
            StatementSource::Written(query) => self.run_written(attempt, number, query).await?,
            StatementSource::Execute { text, using } => {
                Box::pin(self.execute(attempt, *text, using)).await?
            }
            StatementSource::Cursor {
                command,
                count,
                cursor,
            } => {
                let text = cursor::statement(self, command, *count, *cursor)?;
                Box::pin(self.run_text(attempt, &text, &[], false)).await?
            }
        };
        let count = match output {
            Output::Rows(rows) => self
                .take_rows(attempt, number, &prepared, rows, result)
                .inspect_err(|error| self.note_strict_failure(error, source))?,
            Output::Complete(tag) => without_rows(&tag, result)?,
            Output::Empty => without_rows("", result)?,
            Output::CopyIn(_) | Output::CopyOut(_) | Output::Backup(_) | Output::Subscribe(_) => {
                return Err(
                    SqlError::internal("a statement of a routine streams its result").into(),
                );
            }
        };
        match result {
            ResultUse::Cursor { .. } => return Ok(()),
            ResultUse::Outputs { to, .. } if count.is_none() => {
                self.set_row(*to, Row::empty(), no_columns())
            }
            _ => {}
        }
        self.interpreter.set_row_count(count.unwrap_or(0));
        let tells_found = !matches!(source, StatementSource::Execute { .. })
            && !matches!(result, ResultUse::Loop { .. } | ResultUse::Outputs { .. });
        if let Some(count) = count.filter(|_| tells_found) {
            self.interpreter.set_found(count > 0);
        }
        Ok(())
    }

    /// A handler sees FOUND as INTO has left it when there were too many rows, or none.
    fn note_strict_failure(&mut self, error: &SqlError, source: &StatementSource) {
        let is_found = error.sqlstate == SqlState::TOO_MANY_ROWS;
        if matches!(source, StatementSource::Written(_))
            && (is_found || error.sqlstate == SqlState::NO_DATA_FOUND)
        {
            self.interpreter.set_found(is_found);
        }
    }

    /// Runs a statement of the body. The variables that it may name are its parameters.
    pub(super) async fn run_written(
        &mut self,
        attempt: &mut Attempt<'_>,
        number: usize,
        query: &Query,
    ) -> Result<Ran, Failure> {
        self.begin_effect(attempt, None)?;
        let type_of = |binding: &Binding| &self.types[binding.variable as usize];
        let params = self.params(query.bindings.iter().map(|binding| binding.variable));
        let known = self
            .plans
            .statement(number, query.bindings.iter().map(type_of));
        let new = match known {
            Some(known) => renewed(attempt, known)?.ok_or_else(|| Arc::clone(known)),
            None => {
                let scope = self
                    .routine
                    .scope(&query.bindings, &self.types, &self.tables);
                Ok(Box::pin(prepare(attempt, &query.parsed, scope, &params)).await?)
            }
        };
        let prepared = match new {
            Ok(new) => {
                let types = query.bindings.iter().map(type_of).cloned().collect();
                self.plans.set_statement(number, types, Arc::clone(&new));
                new
            }
            Err(known) => known,
        };
        let output = self.run_prepared(attempt, &prepared, &params, true).await?;
        Ok((prepared, output))
    }

    async fn execute(
        &mut self,
        attempt: &mut Attempt<'_>,
        text: Variable,
        using: &[Variable],
    ) -> Result<Ran, Failure> {
        let Datum::String(text) = self.interpreter.get(text) else {
            let message = "query string argument of EXECUTE is null";
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message).into());
        };
        let text = text.to_owned();
        self.run_text(attempt, &text, using, true).await
    }

    /// Runs the statements of a text, and returns the result of the last one. `is_shown`: the user has
    /// written the text, so errors quote it.
    async fn run_text(
        &mut self,
        attempt: &mut Attempt<'_>,
        text: &str,
        using: &[Variable],
        is_shown: bool,
    ) -> Result<Ran, Failure> {
        self.begin_effect(attempt, None)?;
        let (statements, _memory) = parse_held(attempt, text)?;
        let (params, mut last) = (self.params(using.iter().copied()), None);
        for parsed in &statements {
            let prepared = prepare(
                attempt,
                parsed,
                RoutineScope::without_variables(&self.tables),
                &params,
            )
            .await?;
            let output = self
                .run_prepared(attempt, &prepared, &params, is_shown)
                .await?;
            last = Some((prepared, output));
        }
        Ok(last.unwrap_or_else(|| (Arc::new(Prepared::empty()), Output::Empty)))
    }

    fn params(&self, variables: impl Iterator<Item = Variable>) -> Params {
        let value = |variable| {
            (
                self.interpreter.packed(variable),
                self.types[variable as usize].ty.clone(),
            )
        };
        Params::from(Vec::from_iter(variables.map(value)))
    }

    async fn run_prepared(
        &mut self,
        attempt: &mut Attempt<'_>,
        prepared: &Arc<Prepared>,
        params: &Params,
        is_shown: bool,
    ) -> Result<Output, Failure> {
        let text = &prepared.source.text;
        self.show_place(attempt, is_shown.then_some(text));
        // The values are copies of the variables.
        let (bytes, mut memory) = (params.iter().map(|(value, _)| value.byte_len()), None);
        attempt.memory.hold(&mut memory, 2 * bytes.sum::<usize>())?;
        let done = match AccessMode::of(&prepared.compiled)
            .writes
            .filter(|_| !attempt.calls().may_write())
        {
            Some(command) => {
                let message = format!("{command} is not allowed in a non-volatile function");
                Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).into())
            }
            None => {
                attempt
                    .calls()
                    .runner()?
                    .run(attempt, prepared, params)
                    .await
            }
        };
        done.map_err(|failure| match failure {
            Failure::Locking(_) => failure,
            _ if !is_shown || self.kind.is_sql => failure.into_error().into(),
            _ => failure
                .into_error()
                .within(format_args!("SQL statement \"{}\"", secrecy::stored(text)))
                .into(),
        })
    }

    /// Returns the number of rows, if it is known.
    fn take_rows(
        &mut self,
        attempt: &mut Attempt<'_>,
        number: usize,
        prepared: &Prepared,
        mut rows: RowSet,
        result: &ResultUse,
    ) -> Result<Option<i64>> {
        match result {
            ResultUse::Nothing => {
                let error = SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    "query has no destination for result data",
                );
                let hint = "If you want to discard the results of a SELECT, use PERFORM instead.";
                Err(error.with_optional_hint((!rows.is_of_write()).then(|| hint.to_owned())))
            }
            ResultUse::Count => rows
                .rest()
                .try_fold(0, |count, row| row.map(|_| count + 1))
                .map(Some),
            ResultUse::Row { to, rows: wanted } => {
                let first = only_row(&mut rows, *wanted)?;
                let (count, ty) = (
                    first.is_some().into(),
                    self.plans.row_type(number, &rows.desc),
                );
                let nulls = || Row::pack(std::iter::repeat_n(Datum::Null, rows.desc.arity()));
                self.set_row(*to, first.unwrap_or_else(nulls), ty);
                Ok(Some(count))
            }
            ResultUse::Loop { to } => {
                self.types[*to as usize] = self.plans.row_type(number, &rows.desc);
                let count = rows.is_in_memory().then(|| rows.remaining().len() as i64);
                let records = std::iter::from_fn(move || rows.next_row().transpose());
                self.interpreter
                    .begin_rows(Box::new(records.map(|row| row.map(|row| record(&row)))));
                Ok(count)
            }
            ResultUse::Cursor { name, scroll } => {
                let opened = cursor::open(
                    attempt,
                    self.interpreter.get(*name),
                    *scroll,
                    prepared,
                    rows,
                )?;
                self.interpreter
                    .set(*name, Row::pack_slice(&[Datum::String(&opened)]));
                Ok(None)
            }
            ResultUse::Outputs { to, writable } => {
                let ty = outputs_type(prepared, &rows, writable)?;
                self.set_row(*to, rows.next_row()?.unwrap_or_else(Row::empty), ty);
                Ok(Some(0))
            }
        }
    }

    fn set_row(&mut self, to: Variable, row: Row, ty: Arc<ValueType>) {
        self.interpreter.set(to, record(&row));
        self.types[to as usize] = ty;
    }
}

async fn prepare(
    attempt: &mut Attempt<'_>,
    parsed: &Parsed,
    scope: RoutineScope,
    params: &Params,
) -> Result<Arc<Prepared>> {
    let declared = params.iter().map(|(_, ty)| Some(ty.clone())).collect();
    let source = Source {
        scope: Some(Arc::new(scope)),
        ..Source::new(
            Arc::clone(&parsed.statement),
            parsed.clauses.clone(),
            &parsed.text,
            declared,
        )
    };
    statement_limits(attempt)
        .run(pin!(prepare_statement(attempt, source, false)))
        .await
}

/// Returns the number of rows that the command has changed, if it is one that counts them.
fn without_rows(tag: &str, result: &ResultUse) -> Result<Option<i64>> {
    let command = tag.trim_end_matches(|c: char| c.is_ascii_digit() || c == ' ');
    match result {
        ResultUse::Row { .. } => Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "INTO used with a command that cannot return data",
        )),
        ResultUse::Loop { .. } | ResultUse::Cursor { .. } => Err(SqlError::new(
            SqlState::INVALID_CURSOR_DEFINITION,
            format!("cannot open {command} query as cursor"),
        )),
        ResultUse::Nothing | ResultUse::Count | ResultUse::Outputs { .. } => {
            let count = tag.rsplit(' ').next().and_then(|count| count.parse().ok());
            Ok(count.filter(|_| COUNTED.contains(&command)))
        }
    }
}

fn only_row(rows: &mut RowSet, wanted: WantedRows) -> Result<Option<Row>> {
    let first = rows.next_row()?;
    let is_strict = wanted == WantedRows::ExactlyOne;
    if (is_strict || wanted == WantedRows::OneOfWrite && rows.is_of_write())
        && rows.next_row()?.is_some()
    {
        return Err(
            SqlError::new(SqlState::TOO_MANY_ROWS, "query returned more than one row")
                .with_hint("Make sure the query returns a single row, or use LIMIT 1."),
        );
    }
    if first.is_none() && is_strict {
        return Err(SqlError::new(
            SqlState::NO_DATA_FOUND,
            "query returned no rows",
        ));
    }
    Ok(first)
}

/// A record of the outputs of CALL. Each field is named by the position of its argument.
fn outputs_type(prepared: &Prepared, rows: &RowSet, writable: &[usize]) -> Result<Arc<ValueType>> {
    let places = match &prepared.compiled {
        Compiled::Select(select) if let [Effect::Call { places, .. }] = &select.effects[..] => {
            places
        }
        _ => return Err(SqlError::internal("the outputs are not those of CALL")),
    };
    let fields = rows.desc.columns().zip(places).map(|((name, column), place)| match place {
        Some(at) if writable.contains(at) => Ok((at.to_string(), column.ty.clone().into())),
        Some(_) | None => Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            format!("procedure parameter \"{name}\" is an output parameter but corresponding argument is not writable"),
        )),
    });
    Ok(Arc::new(ValueType::record(
        fields.collect::<Result<Vec<_>>>()?,
    )))
}

fn no_columns() -> Arc<ValueType> {
    Arc::new(SqlType::Record(vec![]).into())
}

/// A row as a value.
fn record(row: &Row) -> Row {
    let mut packer = RowPacker::new();
    packer.push_record(row.iter());
    packer.finish_row()
}
