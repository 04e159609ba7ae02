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
        /// What comes after WITH.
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
    /// Options of a connection.
    Set(Vec<WithOption>),
    Reset(Vec<WithOption>),
    Name(Ident),
    Owner(Ident),
    Schema(Ident),
}

/// Tables that another system fills.
#[derive(Clone, Debug, PartialEq)]
pub enum IngestStatement {
    /// `CREATE SOURCE ... FROM POSTGRES CONNECTION ...`
    Source {
        name: ObjectName,
        if_not_exists: bool,
        cluster: Option<Ident>,
        connection: ObjectName,
        publication: String,
        columns: ColumnWishes,
        tables: UpstreamTables,
    },
    /// `CREATE TABLE ... FROM SOURCE ...`
    Table {
        name: ObjectName,
        if_not_exists: bool,
        source: ObjectName,
        reference: ObjectName,
        columns: ColumnWishes,
    },
    /// `ALTER SOURCE ... REFRESH [TABLE ...]`
    Refresh {
        source: ObjectName,
        if_exists: bool,
        /// Empty: all.
        tables: Vec<ObjectName>,
    },
}

/// What happens to some columns of upstream tables.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ColumnWishes {
    /// TEXT COLUMNS
    pub text: Vec<ObjectName>,
    /// EXCLUDE COLUMNS
    pub excluded: Vec<ObjectName>,
}

/// The tables that a new source begins with.
#[derive(Clone, Debug, PartialEq)]
pub enum UpstreamTables {
    None,
    All,
    Schemas(Vec<Ident>),
    /// Each with its name here, if that is another one.
    Named(Vec<(ObjectName, Option<ObjectName>)>),
}
