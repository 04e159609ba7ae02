//! RETURN, RETURN NEXT, RETURN QUERY, and the end of a body.

use super::statements::constant;
use super::{Compiler, syntax_error};
use crate::routine::{Purpose, Source, StatementSource};
use catalog::functions::{TypeRef, UserFunction};
use plan::routine::{Activity, Instruction, RESULT, Variable};
use repr::error::Result;
use repr::{SqlError, SqlState, SqlType};
use syntax::ast::plpgsql;
use syntax::parse::Parsed;

/// How a routine gives its result.
pub(super) struct Returns {
    kind: ResultKind,
    /// The output parameters.
    outputs: Vec<Variable>,
    /// Whether they are the fields of a record. Otherwise the only one is the value.
    is_record: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ResultKind {
    Do,
    Procedure,
    Void,
    Value,
    Trigger,
    Set,
}

impl Returns {
    pub(super) fn of_do() -> Returns {
        Returns {
            kind: ResultKind::Do,
            outputs: vec![],
            is_record: false,
        }
    }

    pub(super) fn of(function: &UserFunction) -> Returns {
        let kind = match function.returns {
            _ if function.is_procedure() => ResultKind::Procedure,
            _ if function.returns_set => ResultKind::Set,
            TypeRef::Builtin(SqlType::Void) => ResultKind::Void,
            TypeRef::Trigger => ResultKind::Trigger,
            _ => ResultKind::Value,
        };
        Returns {
            kind,
            outputs: vec![],
            is_record: function.returns == TypeRef::Record,
        }
    }

    pub(super) fn add_output(&mut self, variable: Variable) {
        self.outputs.push(variable);
    }

    pub(super) fn is_record(&self) -> bool {
        self.is_record
    }

    pub(super) fn is_of_do(&self) -> bool {
        self.kind == ResultKind::Do
    }

    /// The value that the output parameters have; `None` if there are none.
    fn of_outputs(&self) -> Option<Source> {
        let first = *self.outputs.first()?;
        Some(match self.is_record {
            true => Source::Row(self.outputs.clone()),
            false => Source::Variable(first),
        })
    }

    /// Why RETURN cannot have a value, if it cannot.
    fn refusal(&self) -> Option<SqlError> {
        let (sqlstate, place) = match self.kind {
            ResultKind::Procedure => (SqlState::SYNTAX_ERROR, "a procedure"),
            ResultKind::Set => (SqlState::DATATYPE_MISMATCH, "function returning set"),
            ResultKind::Do | ResultKind::Void => {
                (SqlState::DATATYPE_MISMATCH, "function returning void")
            }
            ResultKind::Value | ResultKind::Trigger if self.outputs.is_empty() => return None,
            ResultKind::Value | ResultKind::Trigger => {
                (SqlState::DATATYPE_MISMATCH, "function with OUT parameters")
            }
        };
        let error = SqlError::new(
            sqlstate,
            format!("RETURN cannot have a parameter in {place}"),
        );
        let hint =
            (self.kind == ResultKind::Set).then(|| "Use RETURN NEXT or RETURN QUERY.".to_owned());
        Some(error.with_optional_hint(hint))
    }
}

impl Compiler {
    pub(super) fn return_value(&mut self, value: Option<&Parsed>) -> Result<()> {
        let source = match (value, self.returns.refusal()) {
            (Some(_), Some(refusal)) => return Err(refusal),
            (None, None) => return Err(syntax_error("missing expression at or near \";\"")),
            (Some(value), None) => Some(self.value(value)?),
            (None, Some(_)) => self.implicit_result(),
        };
        source.into_iter().for_each(|source| self.result(source));
        self.leave_from(0);
        self.emit(Instruction::Return);
        Ok(())
    }

    fn implicit_result(&self) -> Option<Source> {
        match self.returns.kind {
            ResultKind::Do | ResultKind::Set => None,
            ResultKind::Void => Some(Source::Void),
            ResultKind::Procedure | ResultKind::Value | ResultKind::Trigger => {
                self.returns.of_outputs()
            }
        }
    }

    pub(super) fn end_of_body(&mut self) {
        self.place.activity = Activity::Nothing;
        if self.returns.refusal().is_none() {
            let routine = match self.returns.kind {
                ResultKind::Trigger => "trigger procedure",
                _ => "function",
            };
            let message = constant(&format!("control reached end of {routine} without RETURN"));
            self.fail(
                SqlState::FUNCTION_EXECUTED_NO_RETURN_STATEMENT,
                message,
                None,
            );
        }
        self.implicit_result()
            .into_iter()
            .for_each(|source| self.result(source));
        self.emit(Instruction::Return);
    }

    pub(super) fn return_next(&mut self, value: Option<&Parsed>) -> Result<()> {
        self.check_set("NEXT")?;
        let source = match (value, self.returns.of_outputs()) {
            (Some(value), None) => self.value(value)?,
            (None, Some(outputs)) => outputs,
            (None, None) => return Err(syntax_error("RETURN NEXT must have a parameter")),
            (Some(_), Some(_)) => {
                let message = "RETURN NEXT cannot have a parameter in function with OUT parameters";
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
            }
        };
        self.result(source);
        self.emit(Instruction::Emit);
        Ok(())
    }

    pub(super) fn return_query(&mut self, source: &plpgsql::Source) -> Result<()> {
        self.check_set("QUERY")?;
        let source = self.statement_source(source)?;
        self.emit_rows(source)
    }

    /// Adds the rows of a statement to the set.
    pub(super) fn emit_rows(&mut self, source: StatementSource) -> Result<()> {
        let row = self.untyped();
        self.over_rows(None, source, row, |compiler| {
            compiler.store(RESULT, Source::Variable(row), Purpose::ReturnedRow);
            compiler.emit(Instruction::Emit);
            Ok(())
        })
    }

    fn check_set(&self, keyword: &str) -> Result<()> {
        if self.returns.kind == ResultKind::Set {
            return Ok(());
        }
        let message = format!("cannot use RETURN {keyword} in a non-SETOF function");
        Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
    }
}
