//! Loops, EXIT and CONTINUE.

use super::{Compiler, Enclosing, syntax_error};
use crate::routine::{Operation, ResultUse, Source, StatementSource, Typing, ValueType};
use plan::routine::{Instruction, Variable};
use repr::SqlType;
use repr::error::Result;
use syntax::ast::plpgsql::{Loop, LoopKind, Target};
use syntax::parse::Parsed;

impl Compiler {
    pub(super) fn any_loop(&mut self, of: &Loop) -> Result<()> {
        let (outside, label) = (self.bindings.len(), of.label.as_deref());
        let body = |compiler: &mut Compiler| compiler.statements(&of.statements);
        match &of.kind {
            LoopKind::Forever => self.repeat(label, |_| Ok(None), body)?,
            LoopKind::While(condition) => {
                let test = |compiler: &mut Compiler| {
                    let condition = compiler.value(condition)?;
                    Ok(Some(compiler.jump_unless(condition)))
                };
                self.repeat(label, test, body)?;
            }
            LoopKind::Range {
                variable,
                from,
                to,
                by,
                reverse,
            } => {
                self.begin_range([Some(from), Some(to), by.as_ref()], *reverse)?;
                let number = self.variable(variable, Typing::Fixed, SqlType::Int32.into());
                self.bind(variable, label, number);
                self.over_values(label, number, body)?;
            }
            LoopKind::Rows { targets, source } => {
                let (source, row) = (self.statement_source(source)?, self.untyped());
                self.over_rows(label, source, row, |compiler| {
                    compiler.assign_row(row, targets)?;
                    body(compiler)
                })?;
            }
            LoopKind::Cursor {
                variable,
                cursor,
                arguments,
            } => {
                let (source, _) = self.bound_query(cursor, arguments)?;
                let row = self.variable(variable, Typing::Record, ValueType::unassigned());
                self.bind(variable, label, row);
                self.over_rows(label, source, row, body)?;
            }
            LoopKind::Array {
                targets,
                slice,
                array,
            } => {
                let element = self.begin_array(array, *slice)?;
                self.over_values(label, element, |compiler| {
                    compiler.assign_element(element, targets)?;
                    body(compiler)
                })?;
            }
        }
        self.bindings.truncate(outside);
        Ok(())
    }

    fn begin_range(&mut self, written: [Option<&Parsed>; 3], is_reverse: bool) -> Result<()> {
        let variables = written.map(|_| self.temporary(SqlType::Int32));
        for (variable, bound) in variables.into_iter().zip(written) {
            let value = match bound {
                Some(bound) => self.value(bound)?,
                None => Source::Integer(1),
            };
            self.assign(variable, value);
        }
        let bounds = variables[0];
        self.emit(Instruction::BeginRange { bounds, is_reverse });
        Ok(())
    }

    /// Returns the variable for the elements.
    fn begin_array(&mut self, written: &Parsed, slice: u32) -> Result<Variable> {
        let (array, element, value) = (self.untyped(), self.untyped(), self.value(written)?);
        self.assign(array, value);
        let is_slice = slice > 0;
        self.assign(element, Source::ElementOf { array, is_slice });
        self.emit(Instruction::BeginArray { array, slice });
        Ok(element)
    }

    fn assign_element(&mut self, element: Variable, targets: &[Target]) -> Result<()> {
        let [only] = targets else {
            return self.assign_row(element, targets);
        };
        let target = self.target(only)?;
        self.assign(target, Source::Variable(element));
        Ok(())
    }

    /// A loop that gives each row of a statement to a record.
    pub(super) fn over_rows(
        &mut self,
        label: Option<&str>,
        source: StatementSource,
        to: Variable,
        body: impl FnOnce(&mut Compiler) -> Result<()>,
    ) -> Result<()> {
        let result = ResultUse::Loop { to };
        self.operate(Operation::Run { source, result });
        self.over_values(label, to, body)
    }

    /// The iterations and the end of a loop that has begun.
    fn over_values(
        &mut self,
        label: Option<&str>,
        to: Variable,
        body: impl FnOnce(&mut Compiler) -> Result<()>,
    ) -> Result<()> {
        let next = |of: &mut Compiler| Ok(Some(of.emit(Instruction::Next { to, otherwise: 0 })));
        self.ending_with(Instruction::EndLoop, |of| of.repeat(label, next, body))
    }

    /// `test` begins each iteration, and returns its jump to the end of the loop.
    fn repeat(
        &mut self,
        label: Option<&str>,
        test: impl FnOnce(&mut Compiler) -> Result<Option<u32>>,
        body: impl FnOnce(&mut Compiler) -> Result<()>,
    ) -> Result<()> {
        let start = self.here();
        self.labeled(label.map(str::to_owned), Some(start), |compiler| {
            let end = test(compiler)?;
            body(compiler)?;
            compiler.emit(Instruction::Jump(start));
            end.into_iter().for_each(|end| compiler.land(end));
            Ok(())
        })
    }

    pub(super) fn leave(
        &mut self,
        goes_on: bool,
        wanted: Option<&str>,
        when: Option<&Parsed>,
    ) -> Result<()> {
        let depth = self.enclosing.iter().rposition(|of| match (of, wanted) {
            (Enclosing::Labeled { label, .. }, Some(_)) => label.as_deref() == wanted,
            (Enclosing::Labeled { again, .. }, None) => again.is_some(),
            (Enclosing::EndsWith(_), _) => false,
        });
        let depth = depth.ok_or_else(|| {
            syntax_error(match (wanted, goes_on) {
                (Some(label), _) => format!(
                    "there is no label \"{label}\" attached to any block or loop enclosing this statement"
                ),
                (None, true) => "CONTINUE cannot be used outside a loop".to_owned(),
                (None, false) => "EXIT cannot be used outside a loop, unless it has a label".to_owned(),
            })
        })?;
        let condition = when.map(|condition| self.value(condition)).transpose()?;
        let stays = condition.map(|condition| self.jump_unless(condition));
        self.leave_from(depth + 1);
        let (mut destination, jump) = (0, self.here());
        if let Enclosing::Labeled { again, exits, .. } = &mut self.enclosing[depth] {
            match (goes_on, again) {
                (false, _) => exits.push(jump),
                (true, Some(again)) => destination = *again,
                (true, None) => {
                    let label = wanted.unwrap_or_default();
                    return Err(syntax_error(format!(
                        "block label \"{label}\" cannot be used in CONTINUE"
                    )));
                }
            }
        }
        self.emit(Instruction::Jump(destination));
        stays.into_iter().for_each(|stays| self.land(stays));
        Ok(())
    }
}
