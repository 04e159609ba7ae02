//! CREATE SEQUENCE, ALTER SEQUENCE, and the sequences of identity columns.

use sqlparser::ast::{DataType, Ident, ObjectName};

#[derive(Clone, Debug, PartialEq)]
pub struct CreateSequence {
    pub name: ObjectName,
    pub if_not_exists: bool,
    pub temporary: bool,
    pub options: Vec<SequenceOption>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct AlterSequence {
    pub name: ObjectName,
    pub if_exists: bool,
    pub change: SequenceChange,
}

#[derive(Clone, Debug, PartialEq)]
pub enum SequenceChange {
    Options(Vec<SequenceOption>),
    /// `OWNER TO role`.
    Owner(Ident),
    /// `SET SCHEMA schema`.
    Schema(Ident),
}

/// An option of a sequence, as written. Numbers may be too large.
#[derive(Clone, Debug, PartialEq)]
pub enum SequenceOption {
    As(DataType),
    Increment(String),
    /// `None`: NO MINVALUE; so for MAXVALUE.
    MinValue(Option<String>),
    MaxValue(Option<String>),
    Start(String),
    /// `None`: where the sequence starts.
    Restart(Option<String>),
    Cache(String),
    Cycle(bool),
    /// `None`: OWNED BY NONE.
    OwnedBy(Option<ObjectName>),
    /// `SEQUENCE NAME name`, which dumps have in identity columns.
    Name(ObjectName),
}
