//! The bodies of DO and of routines in PL/pgSQL.
//!
//! An expression is a query for its value. All queries see the variables of the blocks around them,
//! except those whose text EXECUTE makes.

use crate::ast::FunctionType;
use crate::parse::Parsed;
use plan::routine::{Condition, Diagnostic, RaiseOption, Severity};
use repr::SqlState;
use sqlparser::ast::{AccessExpr, ObjectName};

#[derive(Clone, Debug, PartialEq)]
pub struct Body {
    pub block: Block,
    pub conflict: VariableConflict,
}

/// `#variable_conflict`: the meaning of a name that is both a variable and a column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VariableConflict {
    #[default]
    Error,
    UseVariable,
    UseColumn,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Block {
    pub label: Option<String>,
    pub declarations: Vec<Declaration>,
    pub statements: Vec<Statement>,
    /// If there are any, an error undoes what the block has done and goes to the first one that
    /// names it.
    pub handlers: Vec<Handler>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Declaration {
    pub name: String,
    pub line: u32,
    pub kind: DeclarationKind,
}

#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant)]
pub enum DeclarationKind {
    Variable {
        ty: VariableType,
        /// The parts of the name after COLLATE.
        collation: Option<Vec<String>>,
        is_constant: bool,
        not_null: bool,
        value: Option<Parsed>,
    },
    /// ALIAS FOR: the name of a variable, perhaps after its label.
    Alias(Vec<String>),
    Cursor {
        scroll: Option<bool>,
        parameters: Vec<(String, VariableType)>,
        query: Parsed,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum VariableType {
    Named(FunctionType),
    /// `relation%ROWTYPE`.
    RowOf(ObjectName),
    /// `name%TYPE`, of a variable, a field or a column.
    TypeOf(ObjectName),
}

/// A variable or one of its fields, perhaps after a label.
pub type Target = Vec<String>;

/// INTO. A single record takes the whole row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    pub targets: Vec<Target>,
    /// There has to be exactly one row.
    pub strict: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Handler {
    pub conditions: Vec<Condition>,
    pub statements: Vec<Statement>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Statement {
    pub line: u32,
    pub kind: StatementKind,
}

#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant)]
pub enum StatementKind {
    Null,
    Sql {
        source: Source,
        into: Option<Destination>,
    },
    /// PERFORM: the rows are counted.
    Perform(Parsed),
    Assign {
        target: Target,
        subscripts: Vec<AccessExpr>,
        /// The text of the whole assignment.
        text: String,
        value: Parsed,
    },
    If {
        /// Conditions, and what to do if one is true.
        branches: Vec<(Parsed, Vec<Statement>)>,
        otherwise: Vec<Statement>,
    },
    /// With a subject, the conditions compare the variable [`CASE_SUBJECT`].
    Case {
        subject: Option<Parsed>,
        branches: Vec<(Parsed, Vec<Statement>)>,
        otherwise: Option<Vec<Statement>>,
    },
    Loop(Loop),
    /// EXIT or CONTINUE, of the innermost loop if there is no label.
    Leave {
        goes_on: bool,
        label: Option<String>,
        when: Option<Parsed>,
    },
    Return(Option<Parsed>),
    ReturnNext(Option<Parsed>),
    ReturnQuery(Source),
    Diagnostics(Vec<(Target, DiagnosticItem)>),
    Raise(Raise),
    /// RAISE without anything: the error that a handler has caught goes on.
    RaiseAgain,
    Assert {
        condition: Parsed,
        message: Option<Parsed>,
    },
    Open {
        cursor: Target,
        query: CursorQuery,
    },
    /// FETCH, or MOVE if there are no targets.
    Fetch {
        cursor: Target,
        /// The words of SQL's FETCH before its count.
        direction: String,
        count: Option<Parsed>,
        targets: Vec<Target>,
    },
    Close(Target),
    /// COMMIT or ROLLBACK.
    EndTransaction {
        commits: bool,
        chain: bool,
    },
    Block(Block),
}

/// The variable for the value that a CASE statement compares.
pub const CASE_SUBJECT: &str = "case subject";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiagnosticItem {
    RowCount,
    /// PG_CONTEXT.
    CallStack,
    Stacked(Diagnostic),
}

/// A statement of SQL.
#[derive(Clone, Debug, PartialEq)]
pub enum Source {
    Written(Parsed),
    /// EXECUTE: the text of a statement with the values of its parameters.
    Execute {
        text: Parsed,
        using: Vec<Parsed>,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum CursorQuery {
    /// The query of the cursor's declaration.
    Bound(Vec<CursorArgument>),
    Given {
        scroll: Option<bool>,
        source: Source,
    },
}

/// The value for a parameter of a cursor, perhaps with its name.
pub type CursorArgument = (Option<String>, Parsed);

#[derive(Clone, Debug, PartialEq)]
pub struct Loop {
    pub label: Option<String>,
    pub kind: LoopKind,
    pub statements: Vec<Statement>,
}

#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant)]
pub enum LoopKind {
    Forever,
    While(Parsed),
    /// Declares an integer of its own.
    Range {
        variable: String,
        from: Parsed,
        to: Parsed,
        by: Option<Parsed>,
        reverse: bool,
    },
    Rows {
        targets: Vec<Target>,
        source: Source,
    },
    /// Declares a record of its own.
    Cursor {
        variable: String,
        cursor: Target,
        arguments: Vec<CursorArgument>,
    },
    Array {
        targets: Vec<Target>,
        slice: u32,
        array: Parsed,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub struct Raise {
    pub severity: Severity,
    /// The text before, between and after the values. Empty if the message is an option or the name
    /// of the condition.
    pub format: Vec<String>,
    pub values: Vec<Parsed>,
    /// The condition that is named, with its SQLSTATE.
    pub condition: Option<(String, SqlState)>,
    /// USING.
    pub options: Vec<(RaiseOption, Parsed)>,
}
