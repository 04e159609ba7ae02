//! Plans of statements about the session and its transaction.

use plan::ScalarExpr;
use repr::SqlType;
use std::sync::Arc;
use syntax::ast::clauses::Clauses;
use syntax::ast::{
    Discard, FetchDirection, SetValue, Statement, TransactionMode, TransactionScope,
};

/// A statement about the session or its transaction. It needs no read point.
// Shared behind an `Arc` once it is compiled: the size of the largest does not matter.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq)]
pub enum ControlPlan {
    /// SHOW of one setting; the session knows the value.
    ShowVariable {
        name: String,
    },
    /// SHOW ALL.
    ShowAll,
    SetVariable {
        name: String,
        value: SetValue,
        local: bool,
    },
    /// `None` resets all.
    ResetVariable {
        name: Option<String>,
    },
    SetTransaction {
        modes: Vec<TransactionMode>,
        scope: TransactionScope,
    },
    Begin {
        modes: Vec<TransactionMode>,
        tag: &'static str,
    },
    Commit {
        chain: bool,
    },
    Rollback {
        chain: bool,
    },
    Prepare(PreparePlan),
    Execute {
        name: String,
        args: Vec<ScalarExpr>,
    },
    Deallocate {
        name: Option<String>,
    },
    Fetch(FetchPlan),
    /// `None` closes all cursors.
    Close {
        name: Option<String>,
    },
    Discard(Discard),
    Savepoint {
        name: String,
    },
    ReleaseSavepoint {
        name: String,
    },
    RollbackTo {
        name: String,
    },
    /// Unsupported, but still ends the transaction.
    PrepareTransaction,
    Listen {
        channel: String,
    },
    /// `None`: all channels.
    Unlisten {
        channel: Option<String>,
    },
    Notify {
        channel: String,
        payload: String,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub struct PreparePlan {
    pub name: String,
    pub statement: Arc<Statement>,
    pub clauses: Clauses,
    /// The SQL text of the statement.
    pub text: String,
    pub declared: Vec<Option<SqlType>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct FetchPlan {
    pub name: String,
    pub direction: FetchDirection,
    pub is_move: bool,
    /// Microseconds to wait for rows of a SUBSCRIBE; `None`: as many as are there.
    pub timeout_us: Option<u64>,
}
