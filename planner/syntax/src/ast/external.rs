//! Statements about secrets and connections.

use super::{ObjectKind, WithOption};
use sqlparser::ast::{Expr, Ident, ObjectName};

#[derive(Clone, Debug, PartialEq)]
pub enum ExternalStatement {
    CreateSecret {
        name: ObjectName,
        if_not_exists: bool,
        value: Box<Expr>,
    },
    CreateConnection {
        name: ObjectName,
        if_not_exists: bool,
        /// The word after TO, in lower case.
        to: String,
        options: Vec<WithOption>,
        with: Vec<WithOption>,
    },
    Alter {
        kind: ObjectKind,
        name: ObjectName,
        if_exists: bool,
        change: ExternalChange,
    },
    /// `VALIDATE CONNECTION name`
    Validate(ObjectName),
}

#[derive(Clone, Debug, PartialEq)]
pub enum ExternalChange {
    /// The new value of a secret.
    Value(Box<Expr>),
    /// Options of a connection, and what comes after WITH.
    Options {
        set: Vec<WithOption>,
        reset: Vec<WithOption>,
        with: Vec<WithOption>,
    },
    Name(Ident),
    Owner(Ident),
    Schema(Ident),
}
