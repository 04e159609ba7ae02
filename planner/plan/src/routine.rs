//! Routines: the bodies of DO, of functions, of procedures and of triggers, as instructions over
//! numbered variables.
//!
//! The [`Interpreter`] runs a [`Program`] and does no I/O. It asks its caller for the value of each
//! expression, and for everything that needs a session. Expressions and such operations are only
//! numbers here; `planner::routine` has their tables.
//!
//! A routine that needs no session is part of a plan: see [`inline`].
//!
//! ```text
//! WHILE n > 1 LOOP n := n / 2; END LOOP;      0  JumpUnless n > 1, 3
//! RETURN n;                                   1  Assign n, n / 2
//!                                             2  Jump 0
//!                                             3  Assign RESULT, n
//!                                             4  Return
//! ```

pub mod answers;
mod formula;
pub(crate) mod inline;
mod interpreter;
mod raise;
mod value;

use repr::{SqlError, SqlState};
use serde::{Deserialize, Serialize};

pub use formula::Formula;
pub use inline::{InlineRoutine, RECURSION};
pub use interpreter::{Interpreter, Request, Rows, Unwinding};
pub use raise::{Diagnostic, Raise, RaiseOption, Severity};
pub use value::Value;

/// The number of a variable.
pub type Variable = u32;

/// The position of an instruction.
pub type Address = u32;

/// Whether the last statement has found or changed rows.
pub const FOUND: Variable = 0;
/// The number of those rows (int8).
pub const ROW_COUNT: Variable = 1;
/// The value that the routine returns, or adds to its set of rows.
pub const RESULT: Variable = 2;
/// The result of a query, before it is converted for its destination.
pub const QUERIED: Variable = 3;
/// The arguments of a call are the variables from this one on.
pub const FIRST_ARGUMENT: Variable = 4;

/// How deep calls may nest.
const DEPTH_MAX: usize = 256;

/// Stored in plans, so all enums in it are append-only.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// The routine as CONTEXT names it: `PL/pgSQL function f(integer)`.
    pub name: String,
    pub variables: u32,
    pub returns_set: bool,
    pub instructions: Vec<(Instruction, Place)>,
    /// The handlers of each block that has some, in their order.
    pub handlers: Vec<Vec<Handler>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Instruction {
    Assign {
        to: Variable,
        expression: u32,
    },
    /// As [`Instruction::Assign`], for a query that always has one row.
    AssignRow {
        to: Variable,
        expression: u32,
    },
    Jump(Address),
    /// Jumps if the condition is false or NULL.
    JumpUnless {
        expression: u32,
        to: Address,
    },
    /// Begins a loop over integers. Three variables from `bounds` on have the first one, the last
    /// one and the step.
    BeginRange {
        bounds: Variable,
        is_reverse: bool,
    },
    /// Begins a loop over the elements of an array, or over its slices of so many dimensions.
    BeginArray {
        array: Variable,
        slice: u32,
    },
    /// Takes the next value of the innermost loop, or jumps if there is none.
    Next {
        to: Variable,
        otherwise: Address,
    },
    /// Ends the innermost loop over values, and sets [`FOUND`].
    EndLoop,
    /// Begins a block with these handlers.
    Try(u32),
    EndTry,
    EndHandler,
    /// Reads a part of the error whose handler is running.
    Diagnose {
        to: Variable,
        item: Diagnostic,
    },
    Raise(Raise),
    /// Raises the error whose handler is running.
    RaiseAgain,
    /// An operation of the session.
    Operate(u32),
    /// Adds [`RESULT`] to the set that the routine returns.
    Emit,
    Return,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handler {
    pub conditions: Vec<Condition>,
    pub address: Address,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// A code that ends with `000` stands for its whole class.
    Sqlstate(SqlState),
    /// Every error but a cancelled statement and a failed assertion.
    Others,
}

/// Where in the text of its routine an instruction comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// From 1 on. In an SQL function, the number of the statement.
    pub line: u32,
    pub activity: Activity,
}

/// The kind of statement that CONTEXT names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Activity {
    Nothing,
    Initialization,
    ResultCast,
    SqlFunction,
    Assignment,
    If,
    Case,
    While,
    ForInteger,
    ForQuery,
    ForExecute,
    ForCursor,
    Foreach,
    Exit,
    Continue,
    Return,
    ReturnNext,
    ReturnQuery,
    Raise,
    Assert,
    Sql,
    Perform,
    Execute,
    Diagnostics,
    StackedDiagnostics,
    Open,
    Fetch,
    Move,
    Close,
    Call,
    Commit,
    Rollback,
}

impl Program {
    /// Replaces the destination of each jump, and the address of each handler.
    pub fn redirect(&mut self, new: impl Fn(Address) -> Address) {
        for (instruction, _) in &mut self.instructions {
            if let Instruction::Jump(to)
            | Instruction::JumpUnless { to, .. }
            | Instruction::Next { otherwise: to, .. } = instruction
            {
                *to = new(*to);
            }
        }
        for handler in self.handlers.iter_mut().flatten() {
            handler.address = new(handler.address);
        }
    }
}

impl Place {
    /// The line of CONTEXT for this place in a routine.
    pub fn describe(self, routine: &str) -> String {
        let line = self.line;
        let statement = match self.activity {
            Activity::Nothing => return routine.to_owned(),
            Activity::SqlFunction => return format!("{routine} statement {line}"),
            Activity::ResultCast => {
                return format!("{routine} while casting return value to function's return type");
            }
            Activity::Initialization => {
                let activity = "during statement block local variable initialization";
                return format!("{routine} line {line} {activity}");
            }
            Activity::Assignment => "assignment",
            Activity::If => "IF",
            Activity::Case => "CASE",
            Activity::While => "WHILE",
            Activity::ForInteger => "FOR with integer loop variable",
            Activity::ForQuery => "FOR over SELECT rows",
            Activity::ForExecute => "FOR over EXECUTE statement",
            Activity::ForCursor => "FOR over cursor",
            Activity::Foreach => "FOREACH over array",
            Activity::Exit => "EXIT",
            Activity::Continue => "CONTINUE",
            Activity::Return => "RETURN",
            Activity::ReturnNext => "RETURN NEXT",
            Activity::ReturnQuery => "RETURN QUERY",
            Activity::Raise => "RAISE",
            Activity::Assert => "ASSERT",
            Activity::Sql => "SQL statement",
            Activity::Perform => "PERFORM",
            Activity::Execute => "EXECUTE",
            Activity::Diagnostics => "GET DIAGNOSTICS",
            Activity::StackedDiagnostics => "GET STACKED DIAGNOSTICS",
            Activity::Open => "OPEN",
            Activity::Fetch => "FETCH",
            Activity::Move => "MOVE",
            Activity::Close => "CLOSE",
            Activity::Call => "CALL",
            Activity::Commit => "COMMIT",
            Activity::Rollback => "ROLLBACK",
        };
        format!("{routine} line {line} at {statement}")
    }
}

impl Condition {
    pub fn catches(self, sqlstate: SqlState) -> bool {
        match self {
            Condition::Sqlstate(code) => code == sqlstate || code == sqlstate.class(),
            Condition::Others => {
                ![SqlState::QUERY_CANCELED, SqlState::ASSERT_FAILURE].contains(&sqlstate)
            }
        }
    }
}

/// To be called before a call that has `depth` callers.
///
/// # Errors
/// 54001.
pub fn check_depth(depth: usize) -> Result<(), SqlError> {
    if depth >= DEPTH_MAX {
        let message = "stack depth limit exceeded";
        return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message)
            .with_detail(format!("Calls of routines nest at most {DEPTH_MAX} deep.")));
    }
    crate::stack::check()
}
