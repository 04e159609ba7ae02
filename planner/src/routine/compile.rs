//! From the syntax of a body to instructions.
//!
//! Whatever converts a value is an assignment. A statement puts its row into a temporary record, from
//! which its targets are assigned; RETURN assigns [`RESULT`]. A jump out of blocks and loops is
//! preceded by the instructions that end them.

mod blocks;
mod cursors;
mod loops;
mod returns;
mod sql_body;
mod statements;

use super::{
    Binding, DeclaredAs, Expression, Operation, Purpose, Query, Routine, Signature, Source, Target,
    TriggerValue, Typing, ValueType, VariableInfo, aggregate,
};
use crate::signature::described;
use crate::types::collation::Collation;
use catalog::Catalog;
use catalog::functions::{Language, Mode, TypeRef, UserFunction};
use cursors::BoundCursor;
use plan::routine::{
    Activity, Address, FIRST_ARGUMENT, FOUND, Instruction, Place, Program, RESULT, Variable,
};
use repr::error::Result;
use repr::{SqlError, SqlState, SqlType};
use returns::Returns;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use syntax::ast::plpgsql::{Body, VariableConflict};
use syntax::parse::Parsed;
use syntax::parse::plpgsql::{names_in, parse_body};

struct Compiler {
    program: Program,
    expressions: Vec<Expression>,
    operations: Vec<Operation>,
    variables: Vec<VariableInfo>,
    /// The names in scope, the innermost last.
    bindings: Vec<Binding>,
    /// The variables that a text may have named.
    named: BTreeSet<Variable>,
    cursors: BTreeMap<Variable, BoundCursor>,
    enclosing: Vec<Enclosing>,
    returns: Returns,
    /// The place of the next instruction.
    place: Place,
}

/// A construct around the statement that is being compiled.
enum Enclosing {
    /// A block or a loop. `exits` are the jumps to its end.
    Labeled {
        label: Option<String>,
        /// The beginning of the next iteration, if this is a loop.
        again: Option<Address>,
        exits: Vec<Address>,
    },
    /// The instruction has to run when the construct is left.
    EndsWith(Instruction),
}

pub fn compile_do(body: &Body) -> Result<Routine> {
    let name = "PL/pgSQL function inline_code_block".to_owned();
    let mut compiler = Compiler::new(name, Returns::of_do(), SqlType::Void.into());
    compiler.bind("found", None, FOUND);
    compiler.block(&body.block)?;
    compiler.end_of_body();
    Ok(compiler.finish(body.conflict, vec![]))
}

pub fn compile(catalog: &Catalog, function: &UserFunction, of: &Signature) -> Result<Routine> {
    if let Some(aggregate) = function.as_aggregate() {
        let mut routine = compile(
            catalog,
            &aggregate::as_function(catalog, function, aggregate),
            of,
        )?;
        routine.bound = function.support_functions().collect();
        let program = Arc::make_mut(&mut routine.program);
        program.name = format!("aggregate {}", described(catalog, function));
        program
            .instructions
            .iter_mut()
            .for_each(|(_, place)| place.activity = Activity::Nothing);
        return Ok(routine);
    }
    let name = match function.language {
        Language::Sql => format!("SQL function \"{}\"", function.name),
        Language::Plpgsql => format!("PL/pgSQL function {}", described(catalog, function)),
    };
    let mut compiler = Compiler::new(name, Returns::of(function), of.result.clone());
    compiler.program.returns_set = function.returns_set;
    let mut trigger_values = vec![];
    if function.returns == TypeRef::Trigger {
        trigger_values = compiler.trigger_variables(function, &of.result)?;
    }
    compiler.parameters(catalog, function, of);
    if function.language == Language::Sql {
        compiler.sql_body(function)?;
        return Ok(compiler.finish(VariableConflict::UseColumn, trigger_values));
    }
    compiler.bind("found", Some(&function.name), FOUND);
    let body = parse_body(&function.body.sql)?;
    compiler.block(&body.block)?;
    compiler.end_of_body();
    Ok(Routine {
        collation: of.collation.clone(),
        ..compiler.finish(body.conflict, trigger_values)
    })
}

impl Compiler {
    fn new(name: String, returns: Returns, result: ValueType) -> Compiler {
        let mut compiler = Compiler {
            program: Program {
                name,
                ..Program::default()
            },
            expressions: vec![],
            operations: vec![],
            variables: vec![],
            bindings: vec![],
            named: BTreeSet::new(),
            cursors: BTreeMap::new(),
            enclosing: vec![],
            returns,
            place: Place {
                line: 0,
                activity: Activity::Nothing,
            },
        };
        // FOUND, ROW_COUNT, RESULT and QUERIED.
        compiler.variable("found", Typing::Fixed, SqlType::Bool.into());
        compiler.temporary(SqlType::Int64);
        compiler.variable("", Typing::Fixed, result);
        compiler.untyped();
        compiler
    }

    fn finish(mut self, conflict: VariableConflict, trigger_values: Vec<TriggerValue>) -> Routine {
        self.program.variables = self.variables.len() as u32;
        let is_text = self.variables[RESULT as usize].initial.ty == SqlType::Text;
        Routine {
            returns_any_record: self.returns.is_record() && is_text,
            bound: vec![],
            collation: Collation::Default,
            program: Arc::new(self.program),
            expressions: self.expressions,
            operations: self.operations,
            trigger_values,
            variables: self.variables,
            conflict,
        }
    }

    fn trigger_variables(
        &mut self,
        function: &UserFunction,
        row: &ValueType,
    ) -> Result<Vec<TriggerValue>> {
        let (names, mut values) = (names_in(&function.body.sql)?, vec![]);
        for (name, value) in TriggerValue::NAMED {
            if names.contains(name) {
                let variable = self.variable(name, Typing::Fixed, value.ty(row));
                self.bind(name, Some(&function.name), variable);
                values.push(value);
            }
        }
        Ok(values)
    }

    /// The parameters that have arguments are the variables from [`FIRST_ARGUMENT`] on.
    fn parameters(&mut self, catalog: &Catalog, function: &UserFunction, of: &Signature) {
        for (parameter, ty) in function.called_with().zip(&of.arguments) {
            let is_record = parameter.ty == TypeRef::Record;
            let typing = if is_record {
                Typing::Record
            } else {
                Typing::Fixed
            };
            self.variable(&parameter.name, typing, ty.clone().in_call(&of.collation));
        }
        let (mut arguments, mut inputs) = (FIRST_ARGUMENT.., vec![]);
        let is_sql = function.language == Language::Sql;
        let mut number = 0;
        for parameter in &function.parameters {
            let has_argument = parameter.mode.is_input() || function.is_procedure();
            let variable = match has_argument.then(|| arguments.next()).flatten() {
                Some(variable) => variable,
                None => {
                    let ty = ValueType::of_signature(catalog, &parameter.ty, &of.element);
                    self.variable(&parameter.name, Typing::Fixed, ty.in_call(&of.collation))
                }
            };
            if parameter.mode == Mode::Out && has_argument {
                self.assign(variable, Source::Null);
            }
            inputs.extend(parameter.mode.is_input().then_some(variable));
            if parameter.mode.is_output() {
                self.returns.add_output(variable);
            }
            if parameter.mode.is_input() || !is_sql {
                number += 1;
                self.bind(&format!("${number}"), Some(&function.name), variable);
                self.bind(&parameter.name, Some(&function.name), variable);
            }
        }
        if function.returns.is_polymorphic() {
            let zero = self.variable("$0", Typing::Fixed, of.result.clone());
            self.bind("$0", None, zero);
        }
        if function.options.is_strict && !inputs.is_empty() {
            let skip = self.jump_unless(Source::AnyNull(inputs));
            self.emit(Instruction::Return);
            self.land(skip);
        }
    }

    fn variable(&mut self, name: &str, typing: Typing, initial: ValueType) -> Variable {
        self.variables.push(VariableInfo {
            name: name.to_owned(),
            typing,
            initial: Arc::new(initial),
            is_constant: false,
            not_null: false,
        });
        (self.variables.len() - 1) as Variable
    }

    fn temporary(&mut self, ty: SqlType) -> Variable {
        self.variable("", Typing::Fixed, ty.into())
    }

    /// A temporary that takes the type of its value.
    fn untyped(&mut self) -> Variable {
        self.variable("", Typing::Any, ValueType::unassigned())
    }

    fn bind(&mut self, name: &str, label: Option<&str>, variable: Variable) {
        self.bindings.push(Binding {
            name: name.to_owned(),
            label: label.map(str::to_owned),
            variable,
        });
    }

    /// The variable or the field that these names mean.
    fn find(&mut self, names: &[String]) -> Option<Target> {
        let mut bindings = self.bindings.iter().rev();
        let (variable, fields) =
            bindings.find_map(|of| Some((of.variable, of.fields_in(names)?)))?;
        self.named.insert(variable);
        Some(Target {
            fields: fields.to_vec(),
            ..variable.into()
        })
    }

    fn known(&mut self, names: &[String]) -> Result<Target> {
        self.find(names)
            .ok_or_else(|| syntax_error(format!("\"{}\" is not a known variable", names.join("."))))
    }

    /// As [`Compiler::known`], for a target that gets a value.
    fn target(&mut self, names: &[String]) -> Result<Target> {
        let target = self.known(names)?;
        let variable = &self.variables[target.variable as usize];
        if variable.is_constant {
            let message = format!("variable \"{}\" is declared CONSTANT", variable.name);
            return Err(SqlError::new(SqlState::ERROR_IN_ASSIGNMENT, message));
        }
        Ok(target)
    }

    /// The bindings that a text may use.
    fn bindings_in(&mut self, text: &str) -> Result<Vec<Binding>> {
        plan::budget::checkpoint();
        let names = names_in(text)?;
        let used = self.bindings.iter().filter(|of| names.contains(&of.name));
        let used = Vec::from_iter(used.cloned());
        self.named.extend(used.iter().map(|of| of.variable));
        Ok(used)
    }

    fn query(&mut self, parsed: &Parsed) -> Result<Query> {
        Ok(Query {
            bindings: self.bindings_in(&parsed.text)?,
            parsed: parsed.clone(),
        })
    }

    fn value(&mut self, parsed: &Parsed) -> Result<Source> {
        self.query(parsed).map(Source::Query)
    }

    fn expression(&mut self, source: Source, purpose: Purpose) -> u32 {
        let of_bindings =
            |bindings: &[Binding]| Vec::from_iter(bindings.iter().map(|of| of.variable));
        let mut inputs = match &source {
            Source::Query(query) => of_bindings(&query.bindings),
            Source::Null | Source::Void | Source::Integer(_) | Source::Format(..) => vec![],
            Source::Variable(variable)
            | Source::Field(variable, _)
            | Source::RowOrField(variable)
            | Source::Output(variable, _)
            | Source::ElementOf {
                array: variable, ..
            } => vec![*variable],
            Source::Row(variables) | Source::AnyNull(variables) => variables.clone(),
        };
        match &purpose {
            Purpose::Assignment(target) => {
                let is_fixed = self.variables[target.variable as usize].typing == Typing::Fixed;
                let is_part = !target.fields.is_empty() || !target.subscripts.is_empty();
                inputs.extend((is_fixed || is_part).then_some(target.variable));
                inputs.extend(of_bindings(&target.bindings));
            }
            Purpose::Declaration(_, DeclaredAs::Like(like), _) => inputs.push(like.variable),
            Purpose::Declaration(..)
            | Purpose::ReturnedRow
            | Purpose::Condition
            | Purpose::Text => {}
        }
        inputs.sort_unstable();
        inputs.dedup();
        self.expressions.push(Expression {
            source,
            purpose,
            inputs,
        });
        (self.expressions.len() - 1) as u32
    }

    fn store(&mut self, to: Variable, source: Source, purpose: Purpose) {
        let expression = self.expression(source, purpose);
        self.emit(Instruction::Assign { to, expression });
    }

    fn assign(&mut self, target: impl Into<Target>, source: Source) {
        let target = target.into();
        self.store(target.variable, source, Purpose::Assignment(target));
    }

    /// Evaluates an expression into a temporary, as text.
    fn text(&mut self, parsed: &Parsed) -> Result<Variable> {
        let (to, source) = (self.temporary(SqlType::Text), self.value(parsed)?);
        self.store(to, source, Purpose::Text);
        Ok(to)
    }

    fn operate(&mut self, operation: Operation) {
        self.operations.push(operation);
        self.emit(Instruction::Operate((self.operations.len() - 1) as u32));
    }

    fn emit(&mut self, instruction: Instruction) -> Address {
        self.program.instructions.push((instruction, self.place));
        self.here() - 1
    }

    fn here(&self) -> Address {
        self.program.instructions.len() as Address
    }

    /// A jump whose destination [`Compiler::land`] sets.
    fn jump(&mut self) -> Address {
        self.emit(Instruction::Jump(0))
    }

    fn jump_unless(&mut self, condition: Source) -> Address {
        let expression = self.expression(condition, Purpose::Condition);
        self.emit(Instruction::JumpUnless { expression, to: 0 })
    }

    /// Lets a jump go to the next instruction.
    fn land(&mut self, jump: Address) {
        let here = self.here();
        if let Instruction::Jump(to)
        | Instruction::JumpUnless { to, .. }
        | Instruction::Next { otherwise: to, .. } =
            &mut self.program.instructions[jump as usize].0
        {
            *to = here;
        }
    }

    /// Emits the instructions that end the constructs from this depth on.
    fn leave_from(&mut self, depth: usize) {
        for at in (depth..self.enclosing.len()).rev() {
            if let Enclosing::EndsWith(instruction) = self.enclosing[at] {
                self.emit(instruction);
            }
        }
    }

    fn result(&mut self, source: Source) {
        self.assign(RESULT, source);
    }
}

fn syntax_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}
