//! Compiles the bodies of DO, of functions, of procedures and of triggers.
//!
//! A body becomes a [`Routine`]: the instructions of a [`Program`], and the tables of the expressions
//! and operations that they name. That needs no catalog but for the signature.
//!
//! The types of variables are known only when their declarations run, and that of a record changes
//! with its value. So each expression and statement is planned when it is first reached, for the types
//! that its variables have then ([`expression`]). A routine whose expressions can all be planned in
//! advance, and need no session, becomes part of its caller's plan ([`pure`]). In a dataflow, so does one
//! that runs queries ([`relational`]).

mod aggregate;
mod compile;
mod convert;
pub mod effects;
pub mod expression;
pub(crate) mod pure;
mod relational;
mod signature;
pub mod trigger;
mod value_type;
pub(crate) mod vector_trigger;

use crate::types::collation::Collation;
use plan::routine::{Program, Variable};
use repr::{GlobalId, RelationDesc};
use std::sync::Arc;
use syntax::ast::plpgsql::{VariableConflict, VariableType};
use syntax::ast::sql::AccessExpr;
use syntax::parse::Parsed;

pub use compile::{compile, compile_do};
pub(crate) use convert::convert;
pub use signature::{Signature, TriggerValue};
pub use value_type::ValueType;

#[derive(Debug)]
pub struct Routine {
    pub program: Arc<Program>,
    pub expressions: Vec<Expression>,
    pub operations: Vec<Operation>,
    /// The arguments of a trigger function: the special variables that its body names.
    pub trigger_values: Vec<TriggerValue>,
    variables: Vec<VariableInfo>,
    conflict: VariableConflict,
    /// See [`Signature::collation`].
    collation: Collation,
    /// Whether the caller knows no type for its records, and gets their text.
    returns_any_record: bool,
    /// See [`RoutineScope::bound`].
    bound: Vec<GlobalId>,
}

#[derive(Debug)]
struct VariableInfo {
    /// Empty for a temporary of the compiler.
    name: String,
    typing: Typing,
    /// The variable's type before any declaration or assignment has run.
    initial: Arc<ValueType>,
    is_constant: bool,
    not_null: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Typing {
    /// Values are converted to the variable's type.
    Fixed,
    /// The variable takes the type of each row that it gets.
    Record,
    /// The same for any value.
    Any,
}

/// A name for a variable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binding {
    name: String,
    /// The label of the block that declares it, or the routine's name.
    label: Option<String>,
    pub variable: Variable,
}

/// A text in SQL, with the variables that it may name. The innermost come last.
#[derive(Clone, Debug)]
pub struct Query {
    pub parsed: Parsed,
    pub bindings: Vec<Binding>,
}

#[derive(Debug)]
pub struct Expression {
    source: Source,
    purpose: Purpose,
    /// The variables on whose types its plan depends.
    inputs: Vec<Variable>,
}

/// The origin of a value.
#[derive(Debug)]
enum Source {
    /// A query of one column.
    Query(Query),
    Null,
    /// The value of type void.
    Void,
    Integer(i32),
    Variable(Variable),
    /// A field of a record; NULL if it has too few.
    Field(Variable, usize),
    /// A row for the only target of INTO: all of it for a record, else its first field.
    RowOrField(Variable),
    /// The output of CALL for the argument at this position. If that is an input, the target stays.
    Output(Variable, usize),
    /// A record of the output parameters.
    Row(Vec<Variable>),
    /// Texts with the values of variables between them, and the text that stands for NULL.
    Format(Vec<String>, Vec<Variable>, &'static str),
    /// NULL, of the type of an array's elements or slices.
    ElementOf {
        array: Variable,
        is_slice: bool,
    },
    /// Whether one of the variables is NULL.
    AnyNull(Vec<Variable>),
}

/// The use of a value, which decides how it is converted.
#[derive(Debug)]
enum Purpose {
    /// The first value of a variable, which gets its type with it. The last part is the name after COLLATE.
    Declaration(Variable, DeclaredAs, Option<Vec<String>>),
    Assignment(Target),
    /// As an assignment to [`plan::routine::RESULT`], for a row that must match it exactly.
    ReturnedRow,
    Condition,
    /// The text that the type's output function gives.
    Text,
}

#[derive(Debug)]
enum DeclaredAs {
    Written(VariableType),
    /// `%TYPE` of a variable, or of one of its fields.
    Like(Target),
}

/// A variable, or a part of one.
#[derive(Clone, Debug)]
struct Target {
    variable: Variable,
    fields: Vec<String>,
    subscripts: Vec<AccessExpr>,
    /// The variables that the subscripts may name.
    bindings: Vec<Binding>,
}

/// A step that needs a session.
#[derive(Debug)]
#[allow(clippy::large_enum_variant)]
pub enum Operation {
    Run {
        source: StatementSource,
        result: ResultUse,
    },
    /// COMMIT or ROLLBACK.
    EndTransaction { commits: bool, chain: bool },
    /// Reads PG_CONTEXT.
    CallStack { to: Variable },
}

#[derive(Debug)]
pub enum StatementSource {
    Written(Query),
    Execute {
        text: Variable,
        using: Vec<Variable>,
    },
    /// FETCH, MOVE or CLOSE: these words, a count, and the name of the cursor.
    Cursor {
        command: String,
        count: Option<Variable>,
        cursor: Variable,
    },
}

/// The destination of a statement's rows.
#[derive(Debug)]
pub enum ResultUse {
    /// The statement must return none.
    Nothing,
    /// They are only counted.
    Count,
    /// A record takes the first one.
    Row { to: Variable, rows: WantedRows },
    /// A loop begins, whose values go to this record.
    Loop { to: Variable },
    /// A cursor is opened. The variable has its name, or gets one.
    Cursor {
        name: Variable,
        scroll: Option<bool>,
    },
    /// A record takes the outputs of CALL. Only the arguments at these positions are variables.
    Outputs { to: Variable, writable: Vec<usize> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WantedRows {
    Any,
    /// Any number of a query, but not several of a write.
    OneOfWrite,
    ExactlyOne,
}

/// The names that a text has from the routine in which it stands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoutineScope {
    /// `None` for a text that EXECUTE has made. Otherwise the variables are the parameters.
    pub(crate) variables: Option<Vec<(Binding, Arc<ValueType>)>>,
    pub(crate) access: VariableAccess,
    pub(crate) conflict: VariableConflict,
    pub(crate) tables: Arc<[TransitionTable]>,
    /// The support functions of an aggregate. Their names mean these functions, whatever overloads exist.
    pub(crate) bound: Vec<GlobalId>,
}

/// How a plan gets the values of variables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum VariableAccess {
    #[default]
    Parameters,
    /// The interpreter evaluates the plan.
    Direct,
    /// The text is a subquery of a row that has a column for each variable in its scope.
    OuterRow,
}

/// The rows that have fired a trigger, as a relation of the session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransitionTable {
    pub name: String,
    pub relation: GlobalId,
    /// The trigger's table.
    pub of: GlobalId,
    pub desc: RelationDesc,
}

impl Routine {
    /// The types of the variables when a call begins.
    pub fn initial_types(&self) -> Vec<Arc<ValueType>> {
        let all = self.variables.iter();
        all.map(|variable| Arc::clone(&variable.initial)).collect()
    }

    pub fn variable_name(&self, variable: Variable) -> &str {
        &self.variables[variable as usize].name
    }

    /// The scope in which a statement with these bindings is planned.
    pub fn scope(
        &self,
        bindings: &[Binding],
        types: &[Arc<ValueType>],
        tables: &Arc<[TransitionTable]>,
    ) -> RoutineScope {
        let typed = |of: &Binding| (of.clone(), Arc::clone(&types[of.variable as usize]));
        RoutineScope {
            variables: Some(bindings.iter().map(typed).collect()),
            access: VariableAccess::Parameters,
            conflict: self.conflict,
            bound: self.bound.clone(),
            tables: Arc::clone(tables),
        }
    }
}

impl RoutineScope {
    /// The scope of a text that EXECUTE has made.
    pub fn without_variables(tables: &Arc<[TransitionTable]>) -> RoutineScope {
        RoutineScope {
            tables: Arc::clone(tables),
            ..RoutineScope::default()
        }
    }
}

impl Binding {
    /// The names after those that mean this variable, if the first ones do.
    pub(crate) fn fields_in<'n>(&self, names: &'n [String]) -> Option<&'n [String]> {
        match names {
            [label, name, fields @ ..]
                if self.label.as_ref() == Some(label) && *name == self.name =>
            {
                Some(fields)
            }
            [name, fields @ ..] if *name == self.name => Some(fields),
            _ => None,
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }
}

impl Expression {
    pub fn inputs(&self) -> &[Variable] {
        &self.inputs
    }

    /// The query that the user has written, if there is one.
    pub fn query(&self) -> Option<&Query> {
        match &self.source {
            Source::Query(query) => Some(query),
            _ => None,
        }
    }
}

impl From<Variable> for Target {
    fn from(variable: Variable) -> Target {
        Target {
            variable,
            fields: vec![],
            subscripts: vec![],
            bindings: vec![],
        }
    }
}
