//! The code of a DO statement.
//!
//! Expressions are queries for them. All queries see the variables of the blocks around them,
//! except those whose text EXECUTE makes.

use crate::parse::Parsed;
use repr::SqlState;

#[derive(Clone, Debug, PartialEq)]
pub struct PlpgsqlBlock {
    pub label: Option<String>,
    pub variables: Vec<Declaration>,
    pub statements: Vec<BlockStatement>,
    /// If there are any, an error undoes what the block has done and goes to the first one that
    /// names it.
    pub handlers: Vec<Handler>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Declaration {
    pub name: String,
    pub ty: VariableType,
    pub is_constant: bool,
    pub not_null: bool,
    /// The initial value.
    pub value: Option<Parsed>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum VariableType {
    /// Any row.
    Record,
    /// `t%ROWTYPE`. The queries are as for [`VariableType::Column`], but for all columns.
    Row { like: Parsed, declared: Parsed },
    Scalar {
        /// The only column of this query has the type.
        like: Parsed,
        written: String,
    },
    /// `t.a%TYPE`.
    Column {
        like: Parsed,
        /// This query returns an array with the name of the column's type, which may be a domain.
        declared: Parsed,
    },
}

/// Where a value goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub name: String,
    /// The field to assign, if the variable is a record.
    pub field: Option<String>,
}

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
    pub statements: Vec<BlockStatement>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// A code that ends with `000` stands for its whole class.
    Sqlstate(SqlState),
    /// Every error but a cancelled statement.
    Others,
}

impl Condition {
    pub fn catches(&self, sqlstate: SqlState) -> bool {
        match self {
            Condition::Sqlstate(code) => *code == sqlstate || *code == sqlstate.class(),
            Condition::Others => sqlstate != SqlState::QUERY_CANCELED,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant)]
pub enum BlockStatement {
    Null,
    Sql {
        statement: Parsed,
        into: Option<Destination>,
    },
    /// PERFORM: the rows are counted.
    Perform(Parsed),
    Execute {
        command: Command,
        into: Option<Destination>,
    },
    Assign {
        target: Target,
        value: Parsed,
    },
    If {
        /// Conditions, and what to do if one is true.
        branches: Vec<(Parsed, Vec<BlockStatement>)>,
        otherwise: Vec<BlockStatement>,
    },
    Loop(Loop),
    /// EXIT or CONTINUE, of the innermost loop if there is no label.
    Leave {
        goes_on: bool,
        label: Option<String>,
        when: Option<Parsed>,
    },
    Return,
    /// `GET DIAGNOSTICS target = ROW_COUNT`.
    RowCount(Target),
    Raise(Raise),
    /// RAISE without anything: the error that a handler has caught goes on.
    RaiseAgain,
    Block(PlpgsqlBlock),
}

/// EXECUTE: the text of a statement with the values of its parameters.
#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    pub text: Parsed,
    pub using: Vec<Parsed>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Loop {
    pub label: Option<String>,
    pub kind: LoopKind,
    pub statements: Vec<BlockStatement>,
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
        rows: Rows,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum Rows {
    Query(Parsed),
    Execute(Command),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Raise {
    pub severity: Severity,
    /// `%` stands for a value. None: the message is an option or the name of the condition.
    pub format: Option<String>,
    /// Queries for them.
    pub values: Vec<Parsed>,
    /// The condition that is named, with its SQLSTATE.
    pub condition: Option<(String, SqlState)>,
    /// USING.
    pub options: Vec<(RaiseOption, Parsed)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaiseOption {
    /// A SQLSTATE or the name of a condition.
    Errcode,
    Message,
    Detail,
    Hint,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    Debug,
    Log,
    Info,
    Notice,
    Warning,
    /// An error that ends the block.
    Exception,
}
