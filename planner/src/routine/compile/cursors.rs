//! Cursors. A cursor variable has the name of a cursor of the session.

use super::statements::constant;
use super::{Compiler, syntax_error};
use crate::routine::{Operation, Query, ResultUse, Source, StatementSource, Typing, WantedRows};
use plan::routine::Variable;
use repr::error::Result;
use repr::{SqlError, SqlState, SqlType};
use syntax::ast::plpgsql::{CursorArgument, CursorQuery, Target, VariableType};
use syntax::parse::Parsed;

/// A cursor that is declared with its query.
#[derive(Clone)]
pub(super) struct BoundCursor {
    scroll: Option<bool>,
    parameters: Vec<Variable>,
    query: Query,
}

impl Compiler {
    pub(super) fn declare_cursor(
        &mut self,
        name: &str,
        scroll: Option<bool>,
        declared: &[(String, VariableType)],
        query: &Parsed,
    ) -> Result<Variable> {
        let (outside, mut parameters) = (self.bindings.len(), vec![]);
        for (parameter, ty) in declared {
            let variable = self.declare(parameter, ty, None, Source::Null);
            self.bind(parameter, Some(name), variable);
            parameters.push(variable);
        }
        let cursor = BoundCursor {
            scroll,
            parameters,
            query: self.query(query)?,
        };
        self.bindings.truncate(outside);
        let variable = self.variable(name, Typing::Fixed, SqlType::Text.into());
        self.assign(variable, constant(name));
        self.cursors.insert(variable, cursor);
        Ok(variable)
    }

    fn cursor_variable(&mut self, names: &[String]) -> Result<Variable> {
        let target = self.known(names)?;
        if !target.fields.is_empty() {
            let message = "cursor variable must be a simple variable";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        Ok(target.variable)
    }

    /// Assigns the arguments of a bound cursor. Returns its query, and whether it scrolls.
    pub(super) fn bound_query(
        &mut self,
        cursor: &[String],
        arguments: &[CursorArgument],
    ) -> Result<(StatementSource, Option<bool>)> {
        let (variable, name) = (self.cursor_variable(cursor)?, cursor.join("."));
        let bound = self.cursors.get(&variable).cloned();
        let bound = bound.ok_or_else(|| syntax_error(format!("cursor \"{name}\" has no query")))?;
        let problem = match (bound.parameters.len(), arguments.len()) {
            (wanted, given) if wanted == given => None,
            (0, _) => Some(format!("cursor \"{name}\" has no arguments")),
            (_, 0) => Some(format!("cursor \"{name}\" has arguments")),
            (wanted, given) if wanted < given => {
                Some(format!("too many arguments for cursor \"{name}\""))
            }
            (_, _) => Some(format!("not enough arguments for cursor \"{name}\"")),
        };
        problem.map_or(Ok(()), |message| Err(syntax_error(message)))?;
        let mut assigned = vec![];
        for ((named, value), at_position) in arguments.iter().zip(&bound.parameters) {
            let name_of = |variable: &Variable| &self.variables[*variable as usize].name;
            let parameter = match named {
                None => *at_position,
                Some(named) => *(bound.parameters.iter().find(|of| name_of(of) == named))
                    .ok_or_else(|| {
                        syntax_error(format!(
                            "cursor \"{name}\" has no argument named \"{named}\""
                        ))
                    })?,
            };
            if assigned.contains(&parameter) {
                return Err(syntax_error(format!(
                    "value for parameter \"{}\" of cursor \"{name}\" specified more than once",
                    name_of(&parameter)
                )));
            }
            assigned.push(parameter);
            let value = self.value(value)?;
            self.assign(parameter, value);
        }
        Ok((StatementSource::Written(bound.query), bound.scroll))
    }

    pub(super) fn open(&mut self, cursor: &[String], query: &CursorQuery) -> Result<()> {
        let name = self.cursor_variable(cursor)?;
        let (source, scroll) = match query {
            CursorQuery::Bound(arguments) => self.bound_query(cursor, arguments)?,
            CursorQuery::Given { .. } if self.cursors.contains_key(&name) => {
                return Err(SqlError::syntax(Some("FOR")));
            }
            CursorQuery::Given { scroll, source } => (self.statement_source(source)?, *scroll),
        };
        let result = ResultUse::Cursor { name, scroll };
        self.operate(Operation::Run { source, result });
        Ok(())
    }

    pub(super) fn fetch(
        &mut self,
        cursor: &[String],
        direction: &str,
        written_count: Option<&Parsed>,
        targets: &[Target],
    ) -> Result<()> {
        let count = written_count.map(|_| self.temporary(SqlType::Int32));
        if let Some((count, written)) = count.zip(written_count) {
            let value = self.value(written)?;
            self.assign(count, value);
        }
        let (to, rows) = (self.untyped(), WantedRows::Any);
        let (verb, result) = match targets {
            [] => ("MOVE", ResultUse::Count),
            _ => ("FETCH", ResultUse::Row { to, rows }),
        };
        let source = StatementSource::Cursor {
            command: format!("{verb} {direction}"),
            count,
            cursor: self.cursor_variable(cursor)?,
        };
        self.operate(Operation::Run { source, result });
        self.assign_row(to, targets)
    }

    pub(super) fn close(&mut self, cursor: &[String]) -> Result<()> {
        let source = StatementSource::Cursor {
            command: "CLOSE".to_owned(),
            count: None,
            cursor: self.cursor_variable(cursor)?,
        };
        let result = ResultUse::Nothing;
        self.operate(Operation::Run { source, result });
        Ok(())
    }
}
