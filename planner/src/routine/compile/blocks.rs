//! Blocks: their declarations and their exception handlers.

use super::{Compiler, Enclosing};
use crate::routine::{DeclaredAs, Purpose, Source, Typing, ValueType};
use plan::routine::{Activity, Diagnostic, Handler, Instruction, Place, Variable};
use repr::error::Result;
use repr::{SqlError, SqlState, SqlType};
use syntax::ast::FunctionType;
use syntax::ast::plpgsql::{self, Block, Declaration, DeclarationKind, VariableType};
use syntax::parse::fold;

impl Compiler {
    pub(super) fn block(&mut self, block: &Block) -> Result<()> {
        let outside = self.bindings.len();
        for declaration in &block.declarations {
            self.declaration(declaration, block.label.as_deref())?;
        }
        self.labeled(block.label.clone(), None, |compiler| {
            if block.handlers.is_empty() {
                compiler.statements(&block.statements)
            } else {
                compiler.with_handlers(block)
            }
        })?;
        self.bindings.truncate(outside);
        Ok(())
    }

    /// Compiles a block or a loop that EXIT can leave.
    pub(super) fn labeled(
        &mut self,
        label: Option<String>,
        again: Option<u32>,
        inside: impl FnOnce(&mut Compiler) -> Result<()>,
    ) -> Result<()> {
        let exits = vec![];
        self.enclosing.push(Enclosing::Labeled {
            label,
            again,
            exits,
        });
        inside(self)?;
        if let Some(Enclosing::Labeled { exits, .. }) = self.enclosing.pop() {
            exits.into_iter().for_each(|exit| self.land(exit));
        }
        Ok(())
    }

    /// Compiles a construct that ends with this instruction, however it is left.
    pub(super) fn ending_with(
        &mut self,
        end: Instruction,
        inside: impl FnOnce(&mut Compiler) -> Result<()>,
    ) -> Result<()> {
        self.enclosing.push(Enclosing::EndsWith(end));
        inside(self)?;
        self.enclosing.pop();
        self.emit(end);
        Ok(())
    }

    fn with_handlers(&mut self, block: &Block) -> Result<()> {
        let number = self.program.handlers.len();
        self.program.handlers.push(vec![]);
        self.emit(Instruction::Try(number as u32));
        self.ending_with(Instruction::EndTry, |of| of.statements(&block.statements))?;
        let mut ends = vec![];
        for handler in &block.handlers {
            ends.push(self.jump());
            let (conditions, address) = (handler.conditions.clone(), self.here());
            self.program.handlers[number].push(Handler {
                conditions,
                address,
            });
            self.handler(handler, block.label.as_deref())?;
        }
        ends.into_iter().for_each(|end| self.land(end));
        Ok(())
    }

    fn handler(&mut self, handler: &plpgsql::Handler, label: Option<&str>) -> Result<()> {
        let outside = self.bindings.len();
        let parts = [
            ("sqlstate", Diagnostic::Sqlstate),
            ("sqlerrm", Diagnostic::Message),
        ];
        let reads = parts.map(|(name, item)| {
            let to = self.variable(name, Typing::Fixed, SqlType::Text.into());
            self.bind(name, label, to);
            (to, self.emit(Instruction::Diagnose { to, item }))
        });
        self.ending_with(Instruction::EndHandler, |of| {
            of.statements(&handler.statements)
        })?;
        // A routine that reads the text of an error cannot be maintained.
        for (variable, address) in reads {
            if !self.named.contains(&variable) {
                self.program.instructions[address as usize].0 = Instruction::Jump(address + 1);
            }
        }
        self.bindings.truncate(outside);
        Ok(())
    }

    fn declaration(&mut self, declaration: &Declaration, label: Option<&str>) -> Result<()> {
        let Declaration { name, line, kind } = declaration;
        self.place = Place {
            line: *line,
            activity: Activity::Initialization,
        };
        let variable = match kind {
            DeclarationKind::Variable {
                ty,
                collation,
                is_constant,
                not_null,
                value,
            } => {
                let value = value.as_ref().map(|value| self.value(value)).transpose()?;
                let variable =
                    self.declare(name, ty, collation.clone(), value.unwrap_or(Source::Null));
                let info = &mut self.variables[variable as usize];
                (info.is_constant, info.not_null) = (*is_constant, *not_null);
                variable
            }
            DeclarationKind::Alias(names) => {
                let target = self.find(names).filter(|target| target.fields.is_empty());
                target.map(|target| target.variable).ok_or_else(|| {
                    let message = format!("variable \"{}\" does not exist", names.join("."));
                    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
                })?
            }
            DeclarationKind::Cursor {
                scroll,
                parameters,
                query,
            } => self.declare_cursor(name, *scroll, parameters, query)?,
        };
        self.bind(name, label, variable);
        Ok(())
    }

    /// Adds a variable, and the instruction that gives it its type and its first value.
    pub(super) fn declare(
        &mut self,
        name: &str,
        ty: &VariableType,
        collation: Option<Vec<String>>,
        value: Source,
    ) -> Variable {
        let like = match ty {
            VariableType::TypeOf(name) => {
                let idents = name.0.iter().filter_map(|part| part.as_ident());
                self.find(&Vec::from_iter(idents.map(fold)))
            }
            VariableType::Named(_) | VariableType::RowOf(_) => None,
        };
        let typing = match (&like, ty) {
            (Some(like), _) if like.fields.is_empty() => {
                self.variables[like.variable as usize].typing
            }
            (_, VariableType::Named(FunctionType::Named(ty)))
                if ty.to_string().eq_ignore_ascii_case("record") =>
            {
                Typing::Record
            }
            (_, _) => Typing::Fixed,
        };
        let variable = self.variable(name, typing, ValueType::unassigned());
        let declared = like.map_or_else(|| DeclaredAs::Written(ty.clone()), DeclaredAs::Like);
        self.store(
            variable,
            value,
            Purpose::Declaration(variable, declared, collation),
        );
        variable
    }
}
