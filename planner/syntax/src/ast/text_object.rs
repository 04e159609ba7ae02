//! Statements about collations and text search configurations.

use catalog::text_objects::TextObjectKind;
use sqlparser::ast::{Ident, ObjectName};

#[derive(Clone, Debug, PartialEq)]
pub enum TextObjectStatement {
    Create {
        kind: TextObjectKind,
        name: ObjectName,
        if_not_exists: bool,
        /// Each has a name in lower case, and a value with the parts of a qualified name. `FROM name` is an
        /// option, too.
        options: Vec<(String, Vec<String>)>,
    },
    Alter {
        kind: TextObjectKind,
        name: ObjectName,
        change: TextObjectChange,
    },
    Drop {
        kind: TextObjectKind,
        names: Vec<ObjectName>,
        if_exists: bool,
        cascade: bool,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum TextObjectChange {
    Rename(Ident),
    Owner(Ident),
    Schema(Ident),
    RefreshVersion,
    Mapping {
        /// The names of token types. None stands for all of them.
        tokens: Vec<Ident>,
        change: MappingChange,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum MappingChange {
    Add(Vec<ObjectName>),
    Set(Vec<ObjectName>),
    Replace { old: ObjectName, new: ObjectName },
    Drop { if_exists: bool },
}
